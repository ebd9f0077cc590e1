"""Parsing and validation of the mapping functions in a subject transform's destination (STR-TRF-002).

A token of the form ``{{name(arguments)}}`` is parsed into a ``Call``. Resolving the ``Call`` against the source subject
produces either a ``Part`` or an error.
"""

import re
from collections.abc import Callable, Sequence
from typing import Final, final

from refjs.core.subject.parts import (
    Cut,
    Cutter,
    Part,
    Partition,
    Random,
    Split,
    Wildcard,
    slice_from_left,
    slice_from_right,
    split_from_left,
    split_from_right,
    take_left_bytes,
    take_right_bytes,
)

_INT32_MAX: Final = (1 << 31) - 1
_INT32_MIN: Final = -(1 << 31)
_INT64_MAX: Final = (1 << 63) - 1
_INT64_MIN: Final = -(1 << 63)
_UINT32: Final = (1 << 32) - 1
_DIGITS_MAX: Final = 19

_INDEX_AND_HOW: Final = 2  # The argument count of mapping functions that take a wildcard index and a size or delimiter.

_INTEGER: Final = re.compile(rb"[+-]?[0-9]+")
_COMMA: Final = re.compile(rb",[\t\n\f\r ]*")


def parse_integer(text: bytes) -> int | None:
    """Parse an optionally signed decimal 64-bit integer. Return None if ``text`` is not such an integer."""
    if _INTEGER.fullmatch(text) is None:
        return None
    digits = text.lstrip(b"+-").lstrip(b"0")
    if len(digits) > _DIGITS_MAX:
        return None
    number = -int(digits or b"0") if text.startswith(b"-") else int(digits or b"0")
    return number if _INT64_MIN <= number <= _INT64_MAX else None


@final
class Fault:
    """The reason why a destination token is invalid."""

    __slots__ = ("detail", "reason")

    def __init__(self, reason: str, detail: str = "") -> None:
        self.reason = reason
        self.detail = detail

    def text(self, token: bytes) -> str:
        """Return nats-server's error message for the invalid ``token`` (STR-TRF-005)."""
        text = f"{self.reason} in {token.decode('utf-8', 'replace')}"
        return f"{text}: {self.detail}" if self.detail else text


BAD_ARGUMENT: Final = Fault("function argument is invalid or in the wrong format")
TOO_FEW: Final = Fault("not enough arguments passed to the function")
TOO_MANY: Final = Fault("too many arguments passed to the function")
OUT_OF_RANGE: Final = Fault("wildcard index out of range")


@final
class WildcardPositions:
    """The token positions of the wildcards in a source subject. Wildcard indexes start at 1."""

    __slots__ = ("_of_index", "_wild")

    def __init__(self, source: Sequence[bytes]) -> None:
        self._of_index = [position for position, token in enumerate(source) if token == b"*"]
        self._wild = bool(self._of_index) or source[-1] == b">"

    @property
    def has_wildcards(self) -> bool:
        """Whether the source subject contains a ``*`` or ``>`` wildcard."""
        return self._wild

    def token_position(self, index: int) -> int | Fault:
        """Return the token position of a wildcard, or an error. An index below 1 selects the first token."""
        if not self._wild:
            return OUT_OF_RANGE
        if index > len(self._of_index):
            return Fault(OUT_OF_RANGE.reason, f"[{index}]")
        return self._of_index[index - 1] if index > 0 else 0


type Reader = Callable[[list[bytes], WildcardPositions], "Part | Fault"]
"""A callable that converts a mapping function's arguments to a ``Part`` or returns an error."""


def _parse_wildcard_call(arguments: list[bytes], positions: WildcardPositions) -> Part | Fault:
    if len(arguments) > 1:
        return TOO_MANY
    if arguments == [b""]:
        return TOO_FEW
    position = _parse_wildcard_position(arguments[0], positions)
    return position if isinstance(position, Fault) else Wildcard(position)


def _parse_partition_call(arguments: list[bytes], positions: WildcardPositions) -> Part | Fault:
    numbers = [parse_integer(argument.strip(b" ")) for argument in arguments]
    known = [number for number in numbers if number is not None]
    if len(known) < len(numbers) or known[0] > _INT32_MAX:
        return BAD_ARGUMENT
    found: list[int] = []
    for index in known[1:] if positions.has_wildcards else []:
        position = positions.token_position(index)
        if isinstance(position, Fault):
            return position
        found.append(position)
    return Partition(known[0], found)


def _parse_random_call(arguments: list[bytes], _positions: WildcardPositions) -> Part | Fault:
    if len(arguments) > 1:
        # If ``random`` has too many arguments, nats-server's error says that it has too few [observed 2.15.1].
        return TOO_FEW
    bound = parse_integer(arguments[0].strip(b" "))
    if bound is None or bound > _INT32_MAX:
        return BAD_ARGUMENT
    low = bound & _UINT32
    return Random(low if low <= _INT32_MAX else _UINT32 + 1 - low)


def _parse_split_call(arguments: list[bytes], positions: WildcardPositions) -> Part | Fault:
    if len(arguments) != _INDEX_AND_HOW:
        return TOO_FEW if len(arguments) < _INDEX_AND_HOW else TOO_MANY
    position = _parse_wildcard_position(arguments[0], positions)
    if position is BAD_ARGUMENT or b" " in arguments[1]:
        return BAD_ARGUMENT
    return position if isinstance(position, Fault) else Split(position, arguments[1])


@final
class _CutReader:
    """The argument parser for the mapping functions that differ only in where they cut a token."""

    def __init__(self, cutter: Cutter) -> None:
        self._cutter = cutter

    def parse_arguments(self, arguments: list[bytes], positions: WildcardPositions) -> Part | Fault:
        if len(arguments) != _INDEX_AND_HOW:
            return TOO_FEW if len(arguments) < _INDEX_AND_HOW else TOO_MANY
        position = _parse_wildcard_position(arguments[0], positions)
        size = parse_integer(arguments[1].strip(b" "))
        if position is BAD_ARGUMENT or size is None or not _INT32_MIN <= size <= _INT32_MAX:
            return BAD_ARGUMENT
        return position if isinstance(position, Fault) else Cut(self._cutter, position, size)


def _parse_wildcard_position(argument: bytes, positions: WildcardPositions) -> int | Fault:
    index = parse_integer(argument.strip(b" "))
    return BAD_ARGUMENT if index is None else positions.token_position(index)


@final
class _Function:
    """The syntax and the argument parser of one mapping function."""

    def __init__(self, spelling: bytes, reader: Reader) -> None:
        # The pattern is compiled on first use. Compiling all of them would add 2 ms to every start of a server.
        self.pattern = rb"\{\{[\t\n\f\r ]*" + spelling + rb"[\t\n\f\r ]*\((.*)\)[\t\n\f\r ]*\}\}"
        self.reader = reader


# If a token contains two mapping function calls, the function that is listed first here is used [observed 2.15.1].
_FUNCTIONS: Final = (
    _Function(b"[wW]ildcard", _parse_wildcard_call),
    _Function(b"[pP]artition", _parse_partition_call),
    _Function(b"[sS]plit[fF]rom[lL]eft", _CutReader(split_from_left).parse_arguments),
    _Function(b"[sS]plit[fF]rom[rR]ight", _CutReader(split_from_right).parse_arguments),
    _Function(b"[sS]lice[fF]rom[lL]eft", _CutReader(slice_from_left).parse_arguments),
    _Function(b"[sS]lice[fF]rom[rR]ight", _CutReader(slice_from_right).parse_arguments),
    _Function(b"[rR]ight", _CutReader(take_right_bytes).parse_arguments),
    _Function(b"[lL]eft", _CutReader(take_left_bytes).parse_arguments),
    _Function(b"[sS]plit", _parse_split_call),
    _Function(b"[rR]andom", _parse_random_call),
)


@final
class Call:
    """A call to a mapping function, parsed from a destination token."""

    __slots__ = ("_arguments", "_function")

    def __init__(self, function: _Function, arguments: list[bytes]) -> None:
        self._function = function
        self._arguments = arguments

    def resolve_to_part(self, positions: WildcardPositions) -> Part | Fault:
        """Resolve this mapping function call against the wildcards of the source subject.

        Return a ``Part`` that evaluates the call, or an error if the call's arguments are invalid.
        """
        return self._function.reader(self._arguments, positions)


def is_function_call(token: bytes) -> bool:
    """Return whether ``token`` has the syntax of a function call, whether or not the function exists."""
    return token.startswith(b"{{") and token.endswith(b"}}") and token != b"{{}}"


def parse_function_call(token: bytes) -> Call | None:
    """Parse the function call in ``token``. Return None if the token names no known function."""
    for function in _FUNCTIONS:
        found = re.search(function.pattern, token)
        if found is not None:
            return Call(function, _COMMA.split(found[1]))
    return None
