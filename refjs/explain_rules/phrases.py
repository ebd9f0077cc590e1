"""Formatting of the names, durations and counts that appear in explanations."""

from collections.abc import Iterable
from typing import Final

from refjs.core.engine.connection import Connection
from refjs.core.types.units import MICROSECOND, MILLISECOND, SECOND, Nanos
from refjs.support.wording import escape_non_printable

TEXT_MAX: Final = 256
"""The number of characters of a client's text that the record keeps."""
_LISTED_MAX: Final = 5
_UNITS: Final = (
    (86_400 * SECOND, "d"),
    (3_600 * SECOND, "h"),
    (60 * SECOND, "min"),
    (SECOND, "s"),
    (MILLISECOND, "ms"),
    (MICROSECOND, "µs"),
)


def printable(value: bytes | str, limit: int = TEXT_MAX) -> str:
    """Return a client's text, shortened to ``limit`` characters and with unprintable characters escaped."""
    shown = value[: 4 * limit + 1].decode(errors="backslashreplace") if isinstance(value, bytes) else value
    return escape_non_printable(shown[:limit]) + ("…" if len(shown) > limit else "")


def backtick(value: bytes | str) -> str:
    """Return a name or a subject between backticks."""
    return f"`{printable(value)}`"


def describe_duration(duration: Nanos) -> str:
    """Return a duration in its largest unit, such as ``12 s`` or ``1.5 min``."""
    for size, unit in _UNITS:
        if duration >= size:
            return f"{round(duration / size, 1):g} {unit}"
    return f"{duration} ns" if duration > 0 else "0 s"


def join_first_few(items: Iterable[object]) -> str:
    """Return the first few distinct items, separated by commas."""
    distinct = [str(each) for each in dict.fromkeys(items)]
    rest = len(distinct) - _LISTED_MAX
    return ", ".join(distinct[:_LISTED_MAX]) + (f" and {rest:,} more" if rest > 0 else "")


def client_label(connection: Connection) -> str:
    """Return the name that a client gave in CONNECT, or its connection ID if it gave no name."""
    return printable(connection.options.name) or f"cid:{connection.id}"
