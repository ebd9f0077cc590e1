"""Parsed configuration values and their source locations."""

from typing import Final, NamedTuple, final

from refjs.support.redaction import redact_secrets


class Location(NamedTuple):
    """A position in a configuration file, used as the prefix of error messages."""

    file: str
    line: int
    column: int

    def __str__(self) -> str:
        return f"{self.file}:{self.line}:{self.column}"


NOWHERE: Final = Location("", 0, 0)


@final
class Date(NamedTuple):
    """A timestamp in the format ``YYYY-MM-DDThh:mm:ssZ``."""

    text: str


@final
class ScaledInteger(int):
    """An integer with a size suffix. It keeps its text, because a duration setting reads ``2m`` as two minutes."""

    text: str


@final
class Value:
    """A configuration value and its source location.

    For a map entry, ``location`` is the position of the key. For an array element, ``location`` is the position of the
    element. ``used`` is true if the configuration refers to this value as a ``$variable``. ``ends_secret`` is true if
    the key directly follows an unquoted secret, so that it is probably the rest of that secret.
    """

    __slots__ = ("content", "ends_secret", "location", "used")

    def __init__(self, content: Content, location: Location = NOWHERE) -> None:
        self.content = content
        self.location = location
        self.used = False
        self.ends_secret = False


Content = str | int | float | bool | Date | list[Value] | dict[str, Value]


class ConfigError(Exception):
    """The configuration is invalid. The message matches nats-server's and has one line per error."""

    def __init__(self, text: str) -> None:
        super().__init__(redact_secrets(text))
