"""Runs traces against a server, and repeats each difference to confirm it. ``hunt`` and ``trace`` both use this.

A task is a generator that yields a ``Batch`` of traces, receives the differences that those traces revealed, and
decides which traces to play next. The ``Scheduler`` plays the traces of all tasks concurrently, because a trace spends
most of its time waiting. With a control, each trace is played on both servers, and a task receives their difference.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, Protocol, TypeAlias, TypeVar, final

from refjs.conform.hunting.symptoms import Signature, difference_signature, features_of_steps, has_symptom
from refjs.conform.traces.control import has_candidate_behaviour
from refjs.conform.traces.run import Finding
from refjs.conform.traces.trace import Trace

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
_PAUSE: Final = 0.05
_NEW_EVERY: Final = 4
"""A new task starts after at most this many plays of running tasks, so that shrinking cannot starve the search."""


class Batch(NamedTuple):
    """A non-empty list of traces to play at the same speed."""

    traces: Sequence[Trace]
    speed: int = FAST
    is_separate: bool = False
    """Whether the task receives the candidate's and then the control's difference from refjs, for each trace."""


Contrast: TypeAlias = Callable[[Finding | None, Finding | None], Finding | None]
"""A function that compares a play on the candidate with one on the control."""
_Result = TypeVar("_Result")
Task: TypeAlias = Generator[Batch, Sequence[Finding | None], _Result]


class Comparison(Protocol):
    """Plays traces concurrently on a server and compares the server's replies with the replies of refjs."""

    def has_room(self, speed: int = FAST) -> bool:
        """Return whether another trace may start at ``speed``."""

    def begin(self, trace: Trace, speed: int, *, on_control: bool = False) -> str:
        """Start playing a trace, and return the key that identifies the trace in the results of ``turn()``."""

    def turn(self) -> Mapping[str, Finding | None]:
        """Let the running traces make progress for a short time, and return the result of each trace that ended."""

    def close(self) -> None:
        """Abort the running traces and delete their streams."""


def confirm_difference(trace: Trace, speeds: Sequence[int]) -> Task[Finding | None]:
    """Play ``trace`` once at each of the given speeds to confirm that the server differs from refjs.

    Returns None as soon as one run shows no difference. If every run differs from refjs, the difference from the last
    run is returned. The difference is marked inconclusive unless the last two runs differ from refjs in the same way.
    """
    finding, symptoms = None, list[Signature]()
    for speed in speeds:
        (finding,) = yield Batch([trace], speed)
        if finding is None:
            return None
        symptoms.append(difference_signature(finding))
    assert finding is not None
    return finding if symptoms[-1] == symptoms[-2] else finding._replace(inconclusive=True)


def play_until_on_time(trace: Trace, speed: int) -> Task[tuple[Finding | None, int]]:
    """Play ``trace``, and slow it down while a busy machine makes it inconclusive. Also return the last speed."""
    while True:
        (found,) = yield Batch([trace], speed)
        if found is None or not found.inconclusive or speed == SLOWEST:
            return found, speed
        speed = max(speed + 1, SLOWER)


def count_plays(trace: Trace, symptom: Signature, speed: int) -> Task[Finding | None]:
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


@final
class _Job:
    """A batch of traces that is being played, and the task that waits for the results."""

    def __init__(self, task: Task[None], batch: Batch) -> None:
        self.task = task
        self.batch = batch
        self.findings: dict[int, Finding | None] = {}
        self.skipped: set[int] = set()


@final
class Scheduler:
    """Plays the traces that tasks request, using one ``Comparison``. ``contrast`` is given if that has a control."""

    def __init__(self, comparison: Comparison, contrast: Contrast | None = None) -> None:
        self.played = 0
        """The number of finished plays, without those on the control."""
        self.abandoned = 0
        """The number of traces whose play a failure of the server has cut short."""
        self.contrast = contrast
        self._servers = 1 if contrast is None else 2
        self._comparison = comparison
        self._waiting: deque[tuple[_Job, int]] = deque()
        self._playing: dict[str, tuple[_Job, int]] = {}
        self._fatal: list[frozenset[str]] = []
        """The requests, fields and headers used by each trace that has crashed the server.

        A later trace is skipped if it uses everything that one of the crashing traces used.
        """

    def run(
        self,
        tasks: Iterator[Task[None]],
        is_over: Callable[[], bool] = lambda: False,
        must_wait: Callable[[], bool] = lambda: False,
    ) -> None:
        """Run ``tasks`` until all have finished or ``is_over`` returns True. No task starts while ``must_wait``."""
        has_more, turns = True, 0
        while not is_over():
            while True:
                if self._waiting and self._comparison.has_room(self._waiting[0][0].batch.speed):
                    self._start_trace(*self._waiting.popleft())
                    turns += 1
                    if turns % _NEW_EVERY:
                        continue
                if not has_more or not self._comparison.has_room(FAST) or must_wait():
                    break
                task = next(tasks, None)
                has_more = task is not None
                if task is not None:
                    self._start_new_task(task)
            if not self._playing:
                if not has_more and not self._waiting:
                    return
                time.sleep(0 if self._waiting else _PAUSE)
                continue
            for name, finding in self._comparison.turn().items():
                job, index = self._playing.pop(name)
                self.played += index % self._servers == 0
                self._record_result_and_resume(job, index, finding)

    def _start_new_task(self, task: Task[None]) -> None:
        """Start a task, and play its first trace ahead of the traces that wait."""
        waiting, self._waiting = self._waiting, deque()
        self.resume_task(task)
        new, self._waiting = self._waiting, waiting
        for _ in range(min(len(new), self._servers)):
            self._start_trace(*new.popleft())
        self._waiting += new

    def resume_task(self, task: Task[None], findings: Sequence[Finding | None] | None = None) -> None:
        """Start or resume ``task``, and queue the next batch of traces that the task yields.

        ``findings`` holds the results of the task's previous batch, and is None if the task has not started yet.
        """
        try:
            job = _Job(task, next(task) if findings is None else task.send(findings))
        except StopIteration:
            return
        # Confirming and shrinking go before new traces.
        queue = self._waiting.extend if job.batch.speed == FAST else self._waiting.extendleft
        queue((job, index) for index in range(len(job.batch.traces) * self._servers))

    def running(self) -> Sequence[Trace]:
        """Return the traces that have started and not ended."""
        plays = {(id(job), index // self._servers): job for job, index in self._playing.values()}
        return [job.batch.traces[position] for (_, position), job in plays.items()]

    def recover(self, comparison: Comparison, fatal: Trace | None) -> None:
        """Continue with a new ``comparison`` after a server failure.

        If the trace that crashed the server is known, the other running traces are played again. If the crashing trace
        is unknown, all running traces are dropped.
        """
        self.close()  # Delete the streams of the running traces, which still exist if the server was only busy.
        self._comparison = comparison
        playing, self._playing = list(self._playing.values()), {}
        if fatal is None:
            self.abandoned += sum(index % self._servers == 0 for _, index in playing)
            for job, index in playing:
                self._skip_trace(job, index)
        else:
            self.skip_similar_to_crash(fatal)
            self._waiting += playing

    def skip_similar_to_crash(self, fatal: Trace) -> None:
        """Skip the traces that resemble one that has crashed the server."""
        self._fatal.append(features_of_steps(fatal.steps))

    def close(self) -> None:
        """Abort the running traces and delete their streams."""
        self._comparison.close()

    def _start_trace(self, job: _Job, index: int) -> None:
        position, on_control = divmod(index, self._servers)
        trace = job.batch.traces[position]
        if self._fatal and any(map(features_of_steps(trace.steps).issuperset, self._fatal)):
            self._skip_trace(job, index)
        else:
            self._playing[self._comparison.begin(trace, job.batch.speed, on_control=on_control > 0)] = (job, index)

    def _skip_trace(self, job: _Job, index: int) -> None:
        job.skipped.add(index // self._servers)
        self._record_result_and_resume(job, index, None)

    def _record_result_and_resume(self, job: _Job, index: int, finding: Finding | None) -> None:
        job.findings[index] = finding
        if len(job.findings) < len(job.batch.traces) * self._servers:
            return
        # A play on one server proves nothing if the other one was skipped.
        found = [None if at // self._servers in job.skipped else job.findings[at] for at in sorted(job.findings)]
        if self.contrast is not None and not job.batch.is_separate:
            found = list(map(self.contrast, found[::2], found[1::2]))
        self.resume_task(job.task, found)
