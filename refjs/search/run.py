"""One run of a command that searches: its budget, its progress display, and what an interrupt does to it."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Self, final

from refjs.search.budget import Budget
from refjs.search.signals import handle_signals
from refjs.search.verdict import Verdict
from refjs.support.exit_codes import Exit
from refjs.support.terminal import Progress


@final
class SearchRun:
    """A context manager around a search and its report. ``seconds`` is the budget.

    Ctrl-C and SIGTERM end the block of ``playing``. Further signals are ignored, so that the workers can stop and the
    report is complete.
    """

    def __init__(self, seconds: float | None = None) -> None:
        self.budget = Budget(seconds)
        self.is_interrupted = False
        self._began = time.monotonic()
        self._signals = handle_signals(self._interrupt_once)

    def __enter__(self) -> Self:
        self._signals.__enter__()
        return self

    def __exit__(self, *_: object) -> None:
        self._signals.__exit__(None, None, None)

    @property
    def elapsed_seconds(self) -> float:
        """The time since the run began."""
        return time.monotonic() - self._began

    @contextmanager
    def playing(self, description: str, total: int | None = None, *, unit: str = "") -> Iterator[Progress]:
        """Show the progress of the block. After an interrupt, continue behind the block."""
        try:
            with Progress(description, total, unit=unit) as progress:
                yield progress
        except KeyboardInterrupt:
            self.is_interrupted = True

    def conclude(self, verdict: Verdict, examined: str) -> Verdict:
        """Return the final verdict. An interrupted search does not pass. ``examined`` is a count such as ``3 runs``."""
        if not self.is_interrupted:
            return verdict
        unfinished = Verdict.inconclusive(f"the search was interrupted after {examined}")
        return (verdict if verdict.is_failure else unfinished)._replace(code=Exit.INTERRUPTED)

    def _interrupt_once(self, _number: int, _frame: object) -> None:
        if not self.is_interrupted:
            self.is_interrupted = True
            raise KeyboardInterrupt
