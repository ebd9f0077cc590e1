"""Options for monitoring pages, read from a URL query or from a request body (EVT-MON-011, EVT-REQ-002).

A monitoring page looks up each option by the name of its URL query parameter. If an option has a different name in a
JSON request body, the monitoring page passes that name as ``in_body``.
"""

import re
from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import Final, final

from refjs.core.api_json.fields import Record
from refjs.core.types.quoting import go_quote

_TRUE: Final = frozenset(("1", "t", "T", "true", "TRUE", "True"))
_FALSE: Final = frozenset(("0", "f", "F", "false", "FALSE", "False"))
_INTEGER: Final = re.compile("[+-]?[0-9]+")
_UNSIGNED: Final = re.compile("[0-9]+")
_DIGITS_MAX: Final = 20
_STATES: Final = {"": 0, "open": 0, "closed": 1, "any": 2, "all": 2}
OPEN: Final = 0
CLOSED: Final = 1
ALL: Final = 2


class BadOptionError(ValueError):
    """A monitoring option has an invalid value. Over HTTP, the error message is returned with status 400.

    ``unreadable`` is true if the value could not be parsed as the option's type.
    """

    def __init__(self, text: str, *, unreadable: bool = False) -> None:
        super().__init__(text)
        self.unreadable = unreadable


class PageOptions(ABC):
    """The options of a monitoring request.

    The getters return an empty string, False or 0 for an option that the request omits. Every getter raises
    ``BadOptionError`` if the option's value is invalid.
    """

    @abstractmethod
    def get_string(self, name: str, in_body: str = "") -> str:
        """Return the value of a string option."""

    @abstractmethod
    def get_bool(self, name: str, in_body: str = "") -> bool:
        """Return the value of a boolean option."""

    @abstractmethod
    def get_integer(self, name: str) -> int:
        """Return the value of an integer option."""

    @abstractmethod
    def get_unsigned_integer(self, name: str) -> int:
        """Return the value of a non-negative integer option."""

    @abstractmethod
    def get_body_only_string(self, name: str) -> str:
        """Return a string option that is available only in a request body."""

    @abstractmethod
    def get_body_only_strings(self, name: str) -> list[str]:
        """Return a string list option that is available only in a request body."""

    @abstractmethod
    def wants_subscription_details(self) -> bool:
        """Return whether the request asks for full subscription details."""

    @abstractmethod
    def get_connection_state(self) -> int:
        """Return the connection state filter, which is ``OPEN``, ``CLOSED`` or ``ALL``."""


@final
class UrlOptions(PageOptions):
    """Monitoring options from a URL query. If a query parameter is repeated, its first value is used."""

    def __init__(self, values: Mapping[str, str]) -> None:
        self._values = values

    def get_string(self, name: str, in_body: str = "") -> str:
        return self._values.get(name, "")

    def get_bool(self, name: str, in_body: str = "") -> bool:
        value = self.get_string(name)
        if not value or value in _FALSE:
            return False
        if name == "subs" and value.lower() == "detail":
            return True
        if value not in _TRUE:
            raise _bad_option_error("boolean", name, f"ParseBool: parsing {go_quote(value)}: invalid syntax")
        return True

    def get_integer(self, name: str) -> int:
        return self._parse_number(name, "int", "Atoi", -(1 << 63), (1 << 63) - 1)

    def get_unsigned_integer(self, name: str) -> int:
        return self._parse_number(name, "uint64", "ParseUint", 0, (1 << 64) - 1)

    def get_body_only_string(self, name: str) -> str:
        return ""

    def get_body_only_strings(self, name: str) -> list[str]:
        return []

    def wants_subscription_details(self) -> bool:
        return self.get_string("subs").lower() == "detail"

    def get_connection_state(self) -> int:
        value = self.get_string("state")
        if value.lower() not in _STATES:
            raise BadOptionError(f"Error decoding state for {value}", unreadable=True)
        return _STATES[value.lower()]

    def _parse_number(self, name: str, kind: str, function: str, low: int, high: int) -> int:
        value = self.get_string(name)
        if not value:
            return 0
        if (_UNSIGNED if low == 0 else _INTEGER).fullmatch(value) is None:
            raise _bad_option_error(kind, name, f"{function}: parsing {go_quote(value)}: invalid syntax")
        digits = value.lstrip("+-").lstrip("0") or "0"
        number = int(digits) if len(digits) <= _DIGITS_MAX else high + 1
        number = -number if value.startswith("-") else number
        if not low <= number <= high:
            raise _bad_option_error(kind, name, f"{function}: parsing {go_quote(value)}: value out of range")
        return number


@final
class BodyOptions(PageOptions):
    """Monitoring options from the JSON body of a system request.

    ``refjs.core.broker.monitoring.request_options`` has already validated the types of the JSON fields.
    """

    def __init__(self, record: Record) -> None:
        self._record = record

    def get_string(self, name: str, in_body: str = "") -> str:
        return self._record.get_string(in_body or name)

    def get_bool(self, name: str, in_body: str = "") -> bool:
        if name == "subs":
            return self._record.get_bool("subscriptions") or self.wants_subscription_details()
        return self._record.get_bool(in_body or name)

    def get_integer(self, name: str) -> int:
        return self._record.get_integer(name)

    def get_unsigned_integer(self, name: str) -> int:
        return self._record.get_integer(name)

    def get_body_only_string(self, name: str) -> str:
        return self._record.get_string(name)

    def get_body_only_strings(self, name: str) -> list[str]:
        return self._record.get_strings(name)

    def wants_subscription_details(self) -> bool:
        return self._record.get_bool("subscriptions_detail")

    def get_connection_state(self) -> int:
        return self._record.get_integer("state")


def _bad_option_error(kind: str, name: str, fault: str) -> BadOptionError:
    return BadOptionError(f"Error decoding {kind} for '{name}': strconv.{fault}", unreadable=True)
