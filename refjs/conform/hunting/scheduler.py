"""Plays traces on a server and confirms differences, for both the ``hunt`` and the ``trace`` command.

A task is a generator that yields a ``Batch`` of traces, receives the findings and decides what to play next. The
``Scheduler`` plays the traces of all tasks concurrently, because a trace spends most of its time waiting.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, Protocol, TypeAlias, TypeVar, final

from refjs.conform.hunting.symptoms import Symptom, features, symptom_of
from refjs.conform.traces.run import Finding
from refjs.conform.traces.trace import Trace

FAST: Final = 0
SLOWER: Final = 1
SLOWEST: Final = 2
"""The speeds at which a trace is played. A slower run depends less on the server's internal scheduling."""


class Batch(NamedTuple):
    """A non-empty list of traces to play at the same speed."""

    traces: Sequence[Trace]
    speed: int = FAST


_Result = TypeVar("_Result")
Task: TypeAlias = Generator[Batch, Sequence[Finding | None], _Result]


class Comparison(Protocol):
    """Plays traces concurrently on a server and compares the server's replies with the replies of refjs."""

    def has_room(self) -> bool:
        """Return whether another trace may start."""

    def begin(self, trace: Trace, speed: int) -> str:
        """Start a trace and return the key under which ``turn`` will report its result."""

    def turn(self) -> Mapping[str, Finding | None]:
        """Advance the running traces briefly, and return the result of each trace that has ended."""

    def close(self) -> None:
        """Abort the running traces and delete their streams."""


def confirm(trace: Trace, speeds: Sequence[int]) -> Task[Finding | None]:
    """Play ``trace`` at each speed and return the last difference, or None as soon as a run has no difference.

    The difference is marked inconclusive unless the last two runs show the same symptom.
    """
    finding, symptoms = None, list[Symptom]()
    for speed in speeds:
        (finding,) = yield Batch([trace], speed)
        if finding is None:
            return None
        symptoms.append(symptom_of(finding))
    assert finding is not None
    return finding if symptoms[-1] == symptoms[-2] else finding._replace(inconclusive=True)


@final
class _Job:
    """A batch that is being played, and the task that waits for it."""

    def __init__(self, task: Task[None], batch: Batch) -> None:
        self.task = task
        self.batch = batch
        self.findings: dict[int, Finding | None] = {}


@final
class Scheduler:
    """Runs tasks on one ``Comparison``. ``played`` counts the traces that have ended."""

    def __init__(self, comparison: Comparison) -> None:
        self.played = 0
        self._comparison = comparison
        self._waiting: deque[tuple[_Job, int]] = deque()
        self._playing: dict[str, tuple[_Job, int]] = {}
        self._fatal: list[frozenset[str]] = []
        """The features of each trace that has crashed the server. Traces with the same features are skipped."""

    def run(self, tasks: Iterator[Task[None]], is_over: Callable[[], bool] = lambda: False) -> None:
        """Run ``tasks`` until all have finished or ``is_over`` returns True."""
        while not is_over():
            while self._comparison.has_room():
                if self._waiting:
                    self._begin(*self._waiting.popleft())
                elif (task := next(tasks, None)) is not None:
                    self.resume(task)
                else:
                    break
            if not self._playing:
                return
            for name, finding in self._comparison.turn().items():
                self.played += 1
                self._record(*self._playing.pop(name), finding)

    def resume(self, task: Task[None], findings: Sequence[Finding | None] | None = None) -> None:
        """Start ``task``, or send it the ``findings`` of its last batch, and queue its next batch."""
        try:
            job = _Job(task, next(task) if findings is None else task.send(findings))
        except StopIteration:
            return
        self._waiting.extend((job, index) for index in range(len(job.batch.traces)))

    def running(self) -> Sequence[Trace]:
        """Return the traces that have started and not ended."""
        return [job.batch.traces[index] for job, index in self._playing.values()]

    def recover(self, comparison: Comparison, fatal: Trace | None) -> None:
        """Continue with a new ``comparison`` after a server failure.

        If the trace that crashed the server is known, the other running traces are played again. Otherwise, all running
        traces are dropped.
        """
        self.close()  # If the server was only busy, the streams of the running traces still exist.
        self._comparison = comparison
        playing, self._playing = list(self._playing.values()), {}
        if fatal is None:
            for job, index in playing:
                self._record(job, index, None)
        else:
            self._fatal.append(features(fatal.steps))
            self._waiting += playing

    def close(self) -> None:
        """Abort the running traces and delete their streams."""
        self._comparison.close()

    def _begin(self, job: _Job, index: int) -> None:
        trace = job.batch.traces[index]
        if any(parts <= features(trace.steps) for parts in self._fatal):
            self._record(job, index, None)
        else:
            self._playing[self._comparison.begin(trace, job.batch.speed)] = (job, index)

    def _record(self, job: _Job, index: int, finding: Finding | None) -> None:
        job.findings[index] = finding
        if len(job.findings) == len(job.batch.traces):
            self.resume(job.task, [job.findings[each] for each in sorted(job.findings)])
