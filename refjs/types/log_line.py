"""A line for the operator's log, as every part of a server may have one to say."""

from __future__ import annotations

from enum import StrEnum, unique
from typing import final

from refjs.lazy_dataclass import dataclass


@unique
class Level(StrEnum):
    """The levels of nats-server's log lines."""

    TRACE = "TRC"
    DEBUG = "DBG"
    INFO = "INF"
    WARN = "WRN"
    ERROR = "ERR"
    FATAL = "FTL"


@final
@dataclass(slots=True)
class LogLine:
    """A line for the operator's log.

    ``text`` may contain names that clients chose.  Escape its control characters before you write it.
    """

    level: Level
    text: str
