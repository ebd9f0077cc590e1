"""The transcript of one scenario, and the ways in which a scenario can end."""

import time
from collections import deque
from enum import StrEnum, unique
from typing import Final, NamedTuple, final

from refjs.explain_rules.phrases import printable

_LINES_KEPT: Final = 200
_LINES_BEFORE_FAULT: Final = 50


@unique
class Harm(StrEnum):
    """Why a client does not pass a scenario."""

    LOSS = "loss"
    DISORDER = "disorder"
    WRONG_RESULT = "wrong result"
    STALL = "stall"
    SLOW = "slow"
    GAVE_UP = "gave up"
    SILENT_END = "silent end"
    HANG = "hang"
    BUSY_RETRY = "busy retry"
    LEAK = "leak"
    PROTOCOL = "protocol violation"
    DRIVER = "driver failure"


class Recovery(NamedTuple):
    """The seconds from the step ``fault`` until the workload's work was done, and what they are compared with."""

    seconds: float
    healthy: float
    """The same time without a fault, or 0 if that run did not finish."""
    heartbeat: float
    """The longest interval that the library asked for on the wire, or 0."""
    allowed: float

    def describe(self) -> str:
        """Describe the recovery time, the healthy run's time, the heartbeat and the limit."""
        healthy = f"{self.healthy:.1f} s without a fault" if self.healthy else "no healthy run to compare"
        heartbeat = f"heartbeat {self.heartbeat:g} s" if self.heartbeat else "no heartbeat"
        return f"{self.seconds:.1f} s ({healthy}; {heartbeat}; {self.allowed:.0f} s allowed)"


class FailedError(Exception):
    """The client has failed the scenario. The error message is one sentence."""

    def __init__(self, harm: Harm, sentence: str) -> None:
        super().__init__(sentence)
        self.harm = harm


class SkippedError(Exception):
    """The scenario says nothing about this client. The error message is the reason."""


class ReportedError(Exception):
    """The library has given up and has told the application, which is right only after a permanent fault."""


@final
class Transcript:
    """The first and the last frames, instructions and events of a scenario."""

    def __init__(self) -> None:
        self._began = time.monotonic()
        self._first: list[str] = []
        self._last = deque[str](maxlen=_LINES_KEPT)
        self._has_fault = False

    def add_line(self, source: str, line: str | bytes) -> None:
        """Append a line. ``source`` is ``client``, ``server``, ``suite``, ``driver`` or ``FAULT``."""
        if source == "FAULT" and not self._has_fault:  # The lines after the first fault matter most.
            self._has_fault, before = True, self.list_lines()
            self._first = before if not before[_LINES_BEFORE_FAULT:] else ["...", *before[-_LINES_BEFORE_FAULT:]]
            self._last.clear()
        lines = self._first if len(self._first) < _LINES_KEPT else self._last
        lines.append(f"{time.monotonic() - self._began:6.2f} s {source:6} {printable(line)}")

    def list_lines(self) -> list[str]:
        """Return the lines that were kept."""
        if len(self._last) == _LINES_KEPT:
            return [*self._first, "...", *self._last]
        return [*self._first, *self._last]
