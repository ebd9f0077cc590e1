"""Parsed configuration values and their source locations."""

from __future__ import annotations

from typing import Final, NamedTuple, TypeAlias, final

from refjs.lazy_dataclass import dataclass


class Location(NamedTuple):
    """A position in a configuration file, used as the prefix of error messages."""

    file: str
    line: int
    column: int

    def __str__(self) -> str:
        return f"{self.file}:{self.line}:{self.column}"


NOWHERE: Final = Location("", 0, 0)


@final
@dataclass(frozen=True, slots=True)
class Date:
    """A timestamp in the format ``YYYY-MM-DDThh:mm:ssZ``."""

    text: str


@final
@dataclass(slots=True)
class Value:
    """A configuration value and its source location.

    ``location`` is the position of the key, or the position of the value itself for an array element. ``used`` is true
    if a variable refers to the value.
    """

    content: Content
    location: Location = NOWHERE
    used: bool = False


Content: TypeAlias = str | int | float | bool | Date | list[Value] | dict[str, Value]


class ConfigError(Exception):
    """The configuration is invalid. The message matches nats-server's and has one line per error."""
