"""The transcript of one scenario, and the ways in which a scenario can end."""

from __future__ import annotations

import time
from collections import deque
from enum import StrEnum, unique
from typing import Final, final

from refjs.explain.rules.phrases import printable

_LINES_KEPT: Final = 200


@unique
class Harm(StrEnum):
    """Why a client fails a scenario."""

    LOSS = "loss"
    DISORDER = "disorder"
    WRONG_RESULT = "wrong result"
    STALL = "stall"
    SILENT_END = "silent end"
    HANG = "hang"
    BUSY_RETRY = "busy retry"
    LEAK = "leak"
    PROTOCOL = "protocol violation"
    DRIVER = "driver failure"


class FailedError(Exception):
    """The client has failed the scenario. The error message is one sentence."""

    def __init__(self, harm: Harm, sentence: str) -> None:
        super().__init__(sentence)
        self.harm = harm


class SkippedError(Exception):
    """The scenario says nothing about this client. The error message is the reason."""


class ReportedError(Exception):
    """The library has given up and has told the application, which passes the scenario."""


@final
class Transcript:
    """The first and the last frames, instructions and events of a scenario."""

    def __init__(self) -> None:
        self._began = time.monotonic()
        self._first: list[str] = []
        self._last = deque[str](maxlen=_LINES_KEPT)

    def add_line(self, source: str, line: str | bytes) -> None:
        """Append a line. ``source`` is ``client``, ``server``, ``suite``, ``driver`` or ``FAULT``."""
        lines = self._first if len(self._first) < _LINES_KEPT else self._last
        lines.append(f"{time.monotonic() - self._began:6.2f} s {source:6} {printable(line)}")

    def list_lines(self) -> list[str]:
        """Return the lines that were kept."""
        if len(self._last) == _LINES_KEPT:
            return [*self._first, "...", *self._last]
        return [*self._first, *self._last]
