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

    For a map entry, ``location`` is the position of the key. For an array element, ``location`` is the position of the
    element. ``used`` is true if the configuration refers to this value as a ``$variable``.
    """

    content: Content
    location: Location = NOWHERE
    used: bool = False


Content: TypeAlias = str | int | float | bool | Date | list[Value] | dict[str, Value]


class ConfigError(Exception):
    """The configuration is invalid. The message matches nats-server's and has one line per error."""
