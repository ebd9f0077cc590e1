"""Runs traces against a server, and repeats each difference to confirm it. ``hunt`` and ``trace`` both use this.

A task is a generator that yields a ``Batch`` of traces, receives the differences that those traces revealed, and
decides which traces to play next. The ``Scheduler`` plays the traces of all tasks concurrently, because a trace spends
most of its time waiting.

With a control, a task receives the difference between the two servers. The control usually plays a trace only after
the candidate has differed from refjs.
"""

from collections.abc import Callable, Generator, Hashable, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import chain, count, starmap
from typing import Final, NamedTuple, Protocol, final

from refjs.conform.hunting.symptoms import Signature, difference_signature, features_of_steps, has_symptom
from refjs.conform.traces.control import has_candidate_behaviour
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Trace
from refjs.search.loop import Loop

UNTIMED: Final = -2
URGENT: Final = -1
FAST: Final = 0
SLOWER: Final = 1
SLOWEST: Final = 2
"""The speeds at which a trace is played.

At a slower speed, the result depends less on the server's internal scheduling. Shrinking takes many rounds, so it has
two speeds of its own. ``URGENT`` is like ``FAST``, but does not wait for new traces. ``UNTIMED`` also ignores the times
of the steps.
"""


class Batch(NamedTuple):
    """A list of traces to play at the same speed."""

    traces: Sequence[Trace]
    speed: int = FAST
    is_separate: bool = False
    """Whether the task receives the candidate's and then the control's difference from refjs, for each trace."""
    needs_control: Callable[[TraceDeviation], bool] | None = None
    """An optional filter on the candidate's difference from refjs. The control plays only the traces that it keeps."""


Contrast = Callable[[TraceDeviation | None, TraceDeviation | None], TraceDeviation | None]
"""A function that compares a play on the candidate with one on the control."""
type Task[_Result] = Generator[Batch, Sequence[TraceDeviation | None], _Result]


class Comparison(Protocol):
    """Plays traces concurrently on a server and compares the server's replies with the replies of refjs."""

    def has_room(self, speed: int = FAST) -> bool:
        """Return whether another trace may start at ``speed``."""

    def begin(self, trace: Trace, speed: int, *, on_control: bool = False) -> str:
        """Start playing a trace, and return the key that identifies the trace in the results of ``turn()``."""

    def turn(self) -> Mapping[str, TraceDeviation | None]:
        """Let the running traces make progress for a short time, and return the result of each trace that ended."""

    def close(self) -> None:
        """Abort the running traces and delete their streams."""


def confirm_difference(trace: Trace, speeds: Sequence[int]) -> Task[TraceDeviation | None]:
    """Play ``trace`` once at each of the given speeds to confirm that the server differs from refjs.

    Returns None as soon as one run shows no difference. If every run differs from refjs, the difference from the last
    run is returned. The difference is marked inconclusive unless the last two runs differ from refjs in the same way.
    """
    deviation, symptoms = None, list[Signature]()
    for speed in speeds:
        (deviation,) = yield Batch([trace], speed)
        if deviation is None:
            return None
        symptoms.append(difference_signature(deviation))
    assert deviation is not None
    return deviation if symptoms[-1] == symptoms[-2] else deviation._replace(inconclusive=True)


def play_until_on_time(
    trace: Trace, speed: int, needs_control: Callable[[TraceDeviation], bool] | None = None
) -> Task[tuple[TraceDeviation | None, int]]:
    """Play ``trace``, and slow it down while a busy machine makes it inconclusive. Also return the last speed."""
    while True:
        (found,) = yield Batch([trace], speed, needs_control=needs_control)
        if found is None or not found.inconclusive or speed == SLOWEST:
            return found, speed
        speed = max(speed + 1, SLOWER)


def count_plays(trace: Trace, symptom: Signature, speed: int) -> Task[TraceDeviation | None]:
    """Play ``trace`` on both servers in separate rounds, and return its difference if the counts prove it.

    The difference is inconclusive if the machine is too busy to play the trace on time.
    """
    found, speed = yield from play_until_on_time(trace, speed)
    if found is not None and found.inconclusive:
        return found
    if not has_symptom(found, symptom) or found.counts is None:
        return None
    counts = found.counts
    while counts.needs_round:
        plays = yield Batch([trace], speed, is_separate=True)
        on_candidate, on_control = (has_candidate_behaviour(found, each) for each in plays)
        counts = counts.add_round(on_candidate=on_candidate, on_control=on_control)
    return found._replace(counts=counts) if counts.is_proven else None


class _Play(NamedTuple):
    """One play of a trace on one server."""

    trace: Trace
    speed: int
    on_control: bool
    task: int
    """The sequence number of the task that this play belongs to. Plays of earlier tasks run first."""


class _Outcome(NamedTuple):
    deviation: TraceDeviation | None = None
    is_skipped: bool = False


type _Plays = Generator[list[_Play], Sequence[_Outcome], list[tuple[_Outcome, _Outcome]]]
"""Plays a batch, and returns the outcomes of the candidate and the control for each trace."""


@final
class Scheduler:
    """Plays the traces that tasks request, using one ``Comparison``. ``contrast`` is given if that has a control."""

    def __init__(self, comparison: Comparison, contrast: Contrast | None = None) -> None:
        self.played = 0
        """The number of finished plays, without those on the control."""
        self.abandoned = 0
        """The number of traces whose play a failure of the server has cut short."""
        self.contrast = contrast
        self.awaiting_control = 0
        """The number of new traces that have differed from refjs, and whose play on the control has not ended."""
        self._comparison = comparison
        self._playing: dict[Hashable, _Play] = {}
        self._skipped: list[Hashable] = []
        self._blamed: Sequence[Trace] = ()
        self._suspects: Sequence[Trace] = ()
        self._fatal: list[frozenset[str]] = []
        """The requests, fields and headers used by each trace that has crashed the server.

        A later trace is skipped if it uses everything that one of the crashing traces used.
        """
        self._tasks = count()
        # A task that has begun earlier ends earlier, so that its result can explain the differences of later ones.
        self._loop = Loop[_Play, _Outcome](
            self, rank=lambda play: (play.speed != FAST or not play.on_control, play.task)
        )

    def run(
        self,
        tasks: Iterable[Task[None]],
        is_over: Callable[[], bool] = lambda: False,
        must_wait: Callable[[], bool] = lambda: False,
    ) -> None:
        """Run ``tasks`` until all have finished or ``is_over`` returns True. No task starts while ``must_wait``."""
        self._loop.run(map(self._play_on_each_server, tasks), is_over, must_wait)

    def add_task(self, task: Task[None]) -> None:
        """Start a task that follows up on a result."""
        self._loop.add_task(self._play_on_each_server(task))

    def _play_on_each_server(self, task: Task[None]) -> Generator[list[_Play], Sequence[_Outcome]]:
        with suppress(StopIteration):
            batch, number = next(task), next(self._tasks)
            while True:
                if self.contrast is None:
                    outcomes = yield [
                        _Play(trace, batch.speed, on_control=False, task=number) for trace in batch.traces
                    ]
                    batch = task.send([each.deviation for each in outcomes])
                    continue
                play = self._play_together if batch.needs_control is None else self._play_control_after_difference
                # A play on one server proves nothing if the other one was skipped.
                pairs = [
                    (None, None) if one.is_skipped or other.is_skipped else (one.deviation, other.deviation)
                    for one, other in (yield from play(batch, number))
                ]
                batch = task.send([*chain(*pairs)] if batch.is_separate else [*starmap(self.contrast, pairs)])

    def _play_together(self, batch: Batch, task: int) -> _Plays:
        """Play on both servers at once. That takes more CPU time, but a round waits only once."""
        outcomes = yield [_Play(trace, batch.speed, side, task) for trace in batch.traces for side in (False, True)]
        return list(zip(outcomes[::2], outcomes[1::2], strict=True))

    def _play_control_after_difference(self, batch: Batch, task: int) -> _Plays:
        assert batch.needs_control is not None
        outcomes = yield [_Play(trace, batch.speed, on_control=False, task=task) for trace in batch.traces]
        found = ((at, each.deviation) for at, each in enumerate(outcomes))
        differing = [at for at, each in found if each and not each.inconclusive and batch.needs_control(each)]
        self.awaiting_control += len(differing)
        played = yield [_Play(batch.traces[at], batch.speed, on_control=True, task=task) for at in differing]
        self.awaiting_control -= len(differing)
        of_control = dict(zip(differing, played, strict=True))
        return [(each, of_control.get(at, _Outcome())) for at, each in enumerate(outcomes)]

    def has_room(self, case: _Play | None = None) -> bool:
        """Tell the loop whether a play may start."""
        return not self._skipped and self._comparison.has_room(FAST if case is None else case.speed)

    def start(self, case: _Play) -> Hashable:
        """Start a play for the loop, unless its trace is blamed for a crash or resembles one that has caused one."""
        is_similar = self._fatal and any(map(features_of_steps(case.trace.steps).issuperset, self._fatal))
        if is_similar or case.trace in self._blamed:
            self._skipped.append(object())
            return self._skipped[-1]
        key = self._comparison.begin(case.trace, case.speed, on_control=case.on_control)
        self._playing[key] = case
        return key

    def collect(self) -> Mapping[Hashable, _Outcome]:
        """Give the loop the outcomes of the plays that have ended."""
        if self._skipped:
            return {self._skipped.pop(): _Outcome(is_skipped=True)}
        ended = self._comparison.turn()
        self.played += sum(not self._playing.pop(key).on_control for key in ended)
        return {key: _Outcome(deviation) for key, deviation in ended.items()}

    def running(self) -> Sequence[Trace]:
        """Return the traces that have started and not ended."""
        return list({id(play.trace): play.trace for play in self._playing.values()}.values())

    def recover(self, comparison: Comparison, fatal: Sequence[Trace], *, repeats: bool = False) -> None:
        """Continue with a new ``comparison`` after a server failure.

        The running traces are played again, apart from those in ``fatal``, which may have crashed the server. If no
        trace is blamed, those that were also running at the last such failure are dropped, unless ``repeats`` is set.
        """
        self.close()  # Delete the streams of the running traces, which still exist if the server was only busy.
        self._comparison, self._blamed = comparison, fatal
        if not fatal and not repeats:
            self._blamed = [each for each in self.running() if each in self._suspects]
            self._suspects = self.running()
            self.abandoned += len(self._blamed)
        self._skipped.clear()
        self._loop.requeue_running_cases()
        self._playing.clear()

    def skip_similar_to_crash(self, fatal: Trace) -> None:
        """Skip the traces that resemble one that has crashed the server."""
        self._fatal.append(features_of_steps(fatal.steps))

    def close(self) -> None:
        """Abort the running traces and delete their streams."""
        self._comparison.close()
