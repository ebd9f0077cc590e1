"""The log line record through which any component writes to the server log."""

from enum import StrEnum, unique
from typing import final

from refjs.core.lazy_dataclass import dataclass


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
    """A line for the server log.

    ``text`` may contain names that clients chose. Escape control characters in ``text`` before writing the line.
    """

    level: Level
    text: str
