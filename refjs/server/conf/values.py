"""What a configuration file says: values that know where they stand."""

from __future__ import annotations

from typing import Final, NamedTuple, TypeAlias, final

from refjs.lazy_dataclass import dataclass


class Location(NamedTuple):
    """Where something stands; complaints about it begin so."""

    file: str
    line: int
    column: int

    def __str__(self) -> str:
        return f"{self.file}:{self.line}:{self.column}"


NOWHERE: Final = Location("", 0, 0)


@final
@dataclass(frozen=True, slots=True)
class Date:
    """A point in time, ``YYYY-MM-DDThh:mm:ssZ``."""

    text: str


@final
@dataclass(slots=True)
class Value:
    """A value, and the place of its key (of itself, in an array); ``used``: whether a variable refers to it."""

    content: Content
    location: Location = NOWHERE
    used: bool = False


Content: TypeAlias = str | int | float | bool | Date | list[Value] | dict[str, Value]


class ConfigError(Exception):
    """A configuration that cannot be used; the text is nats-server's, one line for each mistake."""
