"""Typed access to the fields of a configuration map.

Each configuration field is looked up by its name and aliases, and any field that is never looked up is reported as
unknown. Parsing continues after an error. All configuration errors are reported together, with their locations and
nats-server's wording (CFG-GRM-006, CFG-GRM-008).
"""

import re
from collections.abc import Iterator
from typing import Final, assert_never, final

from refjs.configuration.options import NotServed
from refjs.configuration.values import Content, Date, Location, ScaledInteger, Value
from refjs.core.types.quoting import go_quote
from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import SECOND, Nanos
from refjs.support.redaction import REDACTED, redact_secrets

MAP: Final = "map[string]interface {}"
ARRAY: Final = "[]interface {}"

_DURATION: Final = re.compile("[-+]?(?:[0-9]+(?:[.][0-9]*)?|[.][0-9]+)([^0-9.]*)")


@final
class Notes:
    """Collects the errors, warnings and unsupported settings found in a configuration."""

    def __init__(self) -> None:
        self._found: list[tuple[Location, str]] = []
        self._warnings: list[tuple[Location, str]] = []
        self._not_served: list[tuple[Location, str]] = []

    def __len__(self) -> int:
        return len(self._found)

    def add_error(self, location: Location, text: str) -> None:
        """Record an error at ``location``."""
        self._found.append((location, f"{location}: {text}"))

    def add_error_without_location(self, location: Location, text: str) -> None:
        """Record an error that nats-server reports without a location."""
        self._found.append((location, text))

    def add_warning(self, location: Location, text: str) -> None:
        """Record a warning, which does not prevent the server from starting."""
        self._warnings.append((location, f"{location}: {text}"))

    def add_unsupported(self, location: Location, name: str) -> None:
        """Record a setting that refjs does not support. ``refjs.server.settings.unsupported`` decides on it."""
        self._not_served.append((location, name))

    def not_served(self) -> tuple[NotServed, ...]:
        """Return the unsupported settings, sorted by location."""
        return tuple(dict.fromkeys(NotServed(name, str(location)) for location, name in sorted(self._not_served)))

    def extend(self, other: Notes) -> None:
        """Add the errors, warnings and unsupported settings from ``other``."""
        self._found += other._found
        self._warnings += other._warnings
        self._not_served += other._not_served

    def format_report(self) -> str:
        """Return all errors and warnings, one per line, sorted by location."""
        found = sorted(self._warnings + self._found, key=lambda found: found[0])
        return redact_secrets("\n".join(dict.fromkeys(text for _, text in found)))


@final
class Block:
    """The fields of one configuration map. Keys are case-insensitive."""

    def __init__(
        self, value: Value, notes: Notes, unknown: str = "unknown field {}", *, types_at: Location | None = None
    ) -> None:
        """Wrap a map from the configuration file.

        If the location ``types_at`` is given, type errors are reported at ``types_at`` instead of at the invalid value.
        """
        assert isinstance(value.content, dict), "a block must be a map"
        self.location: Final = value.location
        self.notes: Final = notes
        self.before: Final = len(notes)
        """The number of configuration errors that had been recorded when parsing of this block began."""
        self._unknown = unknown
        self.types_at: Final = types_at
        self._fields = {key.lower(): (key, field) for key, field in value.content.items()}

    @property
    def is_valid(self) -> bool:
        """Whether no error has been found in this block so far."""
        return len(self.notes) == self.before

    def first_unparsed_location(self) -> Location:
        """Return the location of the first field that has not been parsed yet, or else the location of the block."""
        return min((field.location for _, field in self._fields.values()), default=self.location)

    def has_unparsed_field(self, *names: str) -> bool:
        """Return whether the block has a field with one of the given names that has not been parsed yet."""
        return any(name in self._fields for name in names)

    def field_location(self, *names: str) -> Location:
        """Return the location of the first field in ``names`` that is present, or else the location of the block."""
        return next((self._fields[name][1].location for name in names if name in self._fields), self.location)

    def last_element_location(self, name: str) -> Location:
        """Return the location of the last element of the array field ``name``.

        If the field is not an array, return the location of the field itself.
        """
        field = self._fields.get(name)
        if field is not None and isinstance(field[1].content, list) and field[1].content:
            return field[1].content[-1].location
        return self.field_location(name)

    def take_field(self, *names: str) -> Value | None:
        """Remove and return the field that has one of the given names.

        If the block contains the same setting under several aliases, the last occurrence wins.
        """
        found = self.pop_field_with_name(*names)
        return found[1] if found else None

    def pop_field_with_name(self, *names: str) -> tuple[str, Value] | None:
        """Remove the field with one of the given names, and return its lower-case name and its value."""
        fields = [(name, self._fields.pop(name)[1]) for name in names if name in self._fields]
        return max(fields, key=lambda field: field[1].location, default=None)

    def peek_field(self, *names: str) -> Value | None:
        """Return the field that ``take_field`` would return, without removing the field."""
        fields = [self._fields[name][1] for name in names if name in self._fields]
        return max(fields, key=lambda field: field.location, default=None)

    def add_error(self, value: Value, text: str) -> None:
        """Record an error at the location of ``value``."""
        self.notes.add_error(value.location, text)

    def add_wrong_type_error(self, value: Value, wanted: str) -> None:
        """Record an error for a value of the wrong type."""
        self.notes.add_error(self.types_at or value.location, wrong_type_message(value, wanted))

    def report_unknown_fields(self) -> None:
        """Report each field that was never parsed as an unknown field, unless it is referenced as a ``$variable``."""
        for key, value in self._fields.values():
            if not value.used:
                self.add_error(value, self._unknown.format(go_quote(REDACTED if value.ends_secret else key)))

    # -- typed fields ---------------------------------------------------------------------------------------------

    def take_string(self, *names: str, default: str = "") -> str:
        """Return the value of a string field."""
        value = self.take_field(*names)
        if value is None or isinstance(value.content, str):
            return default if value is None else str(value.content)
        self.add_wrong_type_error(value, "string")
        return default

    def take_file_path(self, *names: str) -> str:
        """Return the value of a string field that holds a file path."""
        location = self.field_location(*names)
        path = self.take_string(*names)
        if "\0" in path:
            self.notes.add_error(location, f"open {path}: invalid argument")
        return path

    def take_integer(self, *names: str, default: int = 0) -> int:
        """Return the value of an integer field."""
        value = self.take_field(*names)
        if value is None:
            return default
        if isinstance(value.content, int) and not isinstance(value.content, bool):
            return value.content
        self.add_wrong_type_error(value, "int64")
        return default

    def take_bool(self, *names: str, default: bool = False) -> bool:
        """Return the value of a boolean field."""
        value = self.take_field(*names)
        if value is None:
            return default
        if isinstance(value.content, bool):
            return value.content
        self.add_wrong_type_error(value, "bool")
        return default

    def take_unsupported_switch(self, *names: str) -> None:
        """Record a boolean field as an unsupported setting if it is true."""
        location = self.field_location(*names)
        if self.take_bool(*names):
            self.notes.add_unsupported(location, names[0])

    def take_duration(self, *names: str, default: Nanos = 0, called: str = "") -> Nanos:
        """Return the value of a duration field, such as ``"5s"``.

        The argument ``called`` replaces the field's name in error messages. An integer without a unit is interpreted as
        seconds and produces a warning (CFG-GRM-007).
        """
        found = self.pop_field_with_name(*names)
        if found is None:
            return default
        name, value = called or found[0], quote_scaled_integer(found[1])
        if isinstance(value.content, str):
            duration = parse_duration(value.content)
            if duration is not None:
                return duration
            self.add_error(value, f"error parsing {name}: {invalid_duration_message(value.content)}")
            return default
        self.notes.add_warning(
            value.location, f'invalid use of field "{name}": {name} should be converted to a duration'
        )
        if isinstance(value.content, int) and not isinstance(value.content, bool):
            return value.content * SECOND
        self.add_wrong_type_error(value, "int64")
        return default

    def take_positive_duration(self, *names: str, default: Nanos, called: str = "") -> Nanos:
        """Return the value of a duration field in which 0 or a negative duration selects the default."""
        return max(self.take_duration(*names, called=called), 0) or default

    def take_timeout(self, name: str, default: Nanos, *, where: str) -> tuple[Nanos, Value | None]:
        """Parse a timeout that is given in seconds or as a duration string. A timeout of 0 selects the default.

        Return the timeout together with the configuration field that set it, if there is such a field.
        """
        timeout, value = self._read_timeout(name, default, where)
        return (timeout, value) if timeout else (default, None)

    def _read_timeout(self, name: str, default: Nanos, where: str) -> tuple[Nanos, Value | None]:
        value = self.take_field(name)
        if value is None:
            return default, None
        value = quote_scaled_integer(value)
        match value.content:
            case bool() | list() | dict() | Date():
                self.add_error(value, f"error parsing {where} config, '{name}' wrong type")
                return default, None
            case int():
                return value.content * SECOND, value
            case float():
                return int(value.content * SECOND), value
            case str():
                duration = parse_duration(value.content)
                if duration is None:
                    self.add_error(
                        value, f"error parsing {where} config, '{name}' {invalid_duration_message(value.content)}"
                    )
                    return default, None
                return duration, value
            case _:
                assert_never(value.content)

    def take_strings(self, *names: str, of: str) -> tuple[str, ...] | None:
        """Return a field that holds a string or a list of strings, or ``None`` if the field is missing.

        The argument ``of`` is the description of the field that appears in error messages.
        """
        value = self.take_field(*names)
        if value is None:
            return None
        if isinstance(value.content, str):
            return (value.content,)
        if not isinstance(value.content, list):
            self.add_error(value, f"error parsing {of}: unsupported type {go_type_name(value.content)}")
            return None
        found: list[str] = []
        for item in value.content:
            if isinstance(item.content, str):
                found.append(item.content)
            else:
                self.add_error(item, f"error parsing {of}: unsupported type in array {go_type_name(item.content)}")
        return tuple(found)

    def strings_in_value(self, value: Value, *, of: str) -> list[str]:
        """Return the string or strings in ``value``, and record an error if the value has any other type.

        The argument ``of`` is the description of the field that appears in error messages.
        """
        if isinstance(value.content, str):
            return [value.content]
        if not isinstance(value.content, list):
            self.add_error(value, f"error parsing {of}: unsupported type {go_type_name(value.content)}")
            return []
        found = [item.content for item in value.content if isinstance(item.content, str)]
        if len(found) != len(value.content):
            self.add_error(value, f"error parsing {of}: unsupported type *conf.token where string is expected")
        return found

    def take_strings_with_locations(self, *names: str) -> tuple[tuple[str, Location], ...] | None:
        """Return the strings of an array field with their locations, or ``None`` if the field is missing."""
        value = self.take_field(*names)
        if value is None:
            return None
        if not isinstance(value.content, list):
            self.add_error(value, wrong_type_message(value, ARRAY))
            return None
        found: list[tuple[str, Location]] = []
        for item in value.content:
            if isinstance(item.content, str):
                found.append((item.content, item.location))
            else:
                self.add_error(item, wrong_type_message(item, "string"))
        return tuple(found)


def quote_scaled_integer(value: Value) -> Value:
    """Return a duration setting as if ``2m`` had quotes. As a number, it would be 23 days (CFG-GRM-007)."""
    return Value(value.content.text, value.location) if isinstance(value.content, ScaledInteger) else value


def iter_map_entries(value: Value) -> Iterator[tuple[str, Value]]:
    """Yield the keys and values of a map."""
    if isinstance(value.content, dict):
        yield from value.content.items()


def wrong_type_message(value: Value, wanted: str) -> str:
    """Return the error message for a value of the wrong type. ``wanted`` is the Go name of the expected type."""
    return f"interface conversion: interface {{}} is {go_type_name(value.content)}, not {wanted}"


def go_type_name(content: Content) -> str:
    """Return the name of the Go type that nats-server would use for a configuration value."""
    match content:
        case bool():
            return "bool"
        case int():
            return "int64"
        case float():
            return "float64"
        case str():
            return "string"
        case Date():
            return "time.Time"
        case list():
            return ARRAY
        case dict():
            return MAP
        case _:
            assert_never(content)


def format_value_like_go(content: Content) -> str:
    """Format a value for an error message as nats-server does, but omit the contents of maps and arrays."""
    match content:
        case bool():
            return "true" if content else "false"
        case Date():
            return content.text
        case list():
            return "[]" if not content else "[...]"
        case dict():
            return "map[]" if not content else "map[...]"
        case _:
            return str(content)


def invalid_duration_message(text: str) -> str:
    """Return Go's error message for an invalid duration string."""
    position = 0
    while position < len(text):
        part = _DURATION.match(text, position)
        if part is None:
            break
        if not part[1]:
            return f"time: missing unit in duration {go_quote(text)}"
        if part[1] not in ("ns", "us", "\u00b5s", "\u03bcs", "ms", "s", "m", "h"):
            return f"time: unknown unit {go_quote(part[1])} in duration {go_quote(text)}"
        position = part.end()
    return f"time: invalid duration {go_quote(text)}"
