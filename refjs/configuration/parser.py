"""Parses configuration tokens into nested values, resolving variables and includes (CFG-GRM-004, CFG-GRM-005).

The parser assigns each value to the last key that it read, even if braces appear between the key and the value. If a
key is repeated, the last value wins.
"""

import math
import os
import re
from collections.abc import Mapping
from json import detect_encoding
from typing import Final, NamedTuple, final

from refjs.configuration.lexer import tokenize
from refjs.configuration.tokens import Kind, Token
from refjs.configuration.values import ConfigError, Content, Date, Location, ScaledInteger, Value

_SUFFIXES: Final = "kmgtpe"
_DIGITS: Final = re.compile("[0-9]+")
_LEAP_YEAR: Final = 2000
_TRUE: Final = frozenset(("true", "yes", "on"))
_INT64_LIMIT: Final = 1 << 63
_KEY: Final = "pk"
"""A dummy key, which lets the value of an environment variable be parsed as a ``key=value`` line."""

_SECRET_KEY: Final = re.compile("pass|token|secret|seed|key|(?:^|_)ek$", re.IGNORECASE)
_USUAL_VARIABLE: Final = re.compile("[A-Z][A-Z0-9_]*")
_STRUCTURE: Final = (Kind.KEY, Kind.INCLUDE, Kind.MAP_END, Kind.ARRAY_END)

_DEPTH_MAX: Final = 100
_FILES_MAX: Final = 20_000
_BYTES_MAX: Final = 64 << 20


@final
class _Budget:
    """What one configuration may still read. Repeated includes grow exponentially, so a depth limit is not enough."""

    def __init__(self) -> None:
        self.files = _FILES_MAX
        self.size = _BYTES_MAX

    def count_file_against_limits(self, path: str, size: int) -> None:
        """Count one read of a file. Raise ``ConfigError`` if it exceeds a limit."""
        self.files -= 1
        self.size -= size
        if self.files < 0:
            raise ConfigError(f"read {path}: the configuration expands to more than {_FILES_MAX:,} files")
        if self.size < 0:
            raise ConfigError(f"read {path}: the configuration with its includes is larger than {_BYTES_MAX >> 20} MiB")


class _Outer(NamedTuple):
    """The chain of included files and environment variables that the parser is currently expanding.

    The parser uses the chain to detect circular includes and circular variable references.
    """

    budget: _Budget
    files: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()


def parse_file(path: str, environment: Mapping[str, str]) -> dict[str, Value]:
    """Return the top-level map of a file. Raise ``ConfigError`` with nats-server's message on failure."""
    return _parse_file(path, environment, _Outer(_Budget()))


def parse_text(text: str, path: str, environment: Mapping[str, str]) -> dict[str, Value]:
    """Return the top-level map of ``text``. Includes are resolved relative to the directory of ``path``."""
    return _Parser(path, environment, _Outer(_Budget())).parse(text)


def _parse_file(path: str, environment: Mapping[str, str], outer: _Outer) -> dict[str, Value]:
    if path in outer.files:
        raise ConfigError(f"{path} includes itself")
    if len(outer.files) >= _DEPTH_MAX:
        raise ConfigError(f"includes are nested more than {_DEPTH_MAX} levels deep")
    try:
        with open(path, "rb") as file:  # noqa: PTH123 - Path alters the text
            data = file.read(outer.budget.size + 1)
    except IsADirectoryError:
        raise ConfigError(f"read {path}: is a directory") from None
    except OSError as error:
        raise ConfigError(f"open {path}: {(error.strerror or str(error)).lower()}") from None
    except ValueError:
        raise ConfigError(f"open {path}: invalid argument") from None
    outer.budget.count_file_against_limits(path, len(data))
    parser = _Parser(path, environment, outer._replace(files=(*outer.files, path)))
    try:
        return parser.parse(data.decode(errors="replace"))
    except ConfigError as error:
        raise ConfigError(f"{error}{encoding_hint(data, path)}") from None


def encoding_hint(data: bytes, path: str) -> str:
    """Return a hint for the user if a configuration file has a byte-order mark or is UTF-16 or UTF-32.

    Return an empty string if the file's encoding looks normal. Without the hint, the user would see a syntax error that
    does not mention the file's encoding.
    """
    encoding = detect_encoding(data)
    if encoding == "utf-8-sig":
        return f"\n{path} starts with a byte-order mark, which corrupts the first key: save it as UTF-8 without one"
    if encoding.startswith(("utf-16", "utf-32")):
        return f"\n{path} is saved as {encoding[:6].upper()}: save it as UTF-8"
    return ""


@final
class _Parser:
    """Builds configuration values from the tokens of one file or one environment variable."""

    def __init__(self, path: str, environment: Mapping[str, str], outer: _Outer) -> None:
        self._path = path
        self._environment = environment
        self._outer = outer
        self._top: dict[str, Value] = {}
        self._inside: list[dict[str, Value] | list[Value]] = [self._top]
        self._keys: list[Token] = []
        self._secret_end = 0, 0
        """The line and column at which the last secret would continue, if a separator in it has ended it early."""

    def parse(self, text: str) -> dict[str, Value]:
        """Return the top-level map."""
        open_key = False
        for token in tokenize(text):
            if token.kind is Kind.FAULT:
                raise ConfigError(f"Parse error on line {token.line}: '{token.text}'")
            if token.kind is Kind.END and open_key:
                raise ConfigError(f"config is invalid ({self._token_location(token)})")
            try:
                self._add_token_to_tree(token)
            except ConfigError:
                if not self._is_secret(token):
                    raise
                raise ConfigError(_describe_invalid_secret(token)) from None
            open_key = token.kind is Kind.KEY and token.text != "}"
        return self._top

    def _is_secret(self, token: Token) -> bool:
        """Return whether ``token`` is the value of a key such as ``password``, and so must not be quoted in errors."""
        if token.kind in _STRUCTURE or not self._keys or not _SECRET_KEY.search(self._keys[-1].text):
            return False
        return token.kind is not Kind.VARIABLE or self._would_reveal_secret(token.text[1:])

    def _would_reveal_secret(self, name: str) -> bool:
        """Return whether an error about the variable would quote its value, or a name that looks like a password."""
        return name in self._environment or _USUAL_VARIABLE.fullmatch(name) is None

    def _token_location(self, token: Token) -> Location:
        return Location(self._path, token.line, token.column)

    def _add_token_to_tree(self, token: Token) -> None:
        match token.kind:
            case Kind.KEY:
                self._keys.append(token)
            case Kind.INCLUDE:
                self._include_file(token)
            case Kind.MAP_START:
                self._inside.append({})
            case Kind.ARRAY_START:
                self._inside.append([])
            case Kind.MAP_END | Kind.ARRAY_END:
                self._add_to_map_or_array(self._inside.pop(), token)
            case Kind.VARIABLE:
                self._add_to_map_or_array(self._resolve_variable(token), token)
            case Kind.END | Kind.FAULT:
                pass
            case _:
                self._add_to_map_or_array(_parse_scalar(token), token)

    def _add_to_map_or_array(self, content: Content, token: Token) -> None:
        inside = self._inside[-1]
        if isinstance(inside, list):
            inside.append(Value(content, self._token_location(token)))
        else:
            is_secret, key = self._is_secret(token), self._keys.pop()
            value = inside[key.text] = Value(content, self._token_location(key))
            value.ends_secret = key.line == self._secret_end[0] and key.column <= self._secret_end[1]
            if is_secret or value.ends_secret:
                self._secret_end = token.line, token.column + len(token.text.encode()) + 1

    # -- includes and variables ------------------------------------------------------------------------------------

    def _include_file(self, token: Token) -> None:
        path = os.path.normpath(f"{os.path.dirname(self._path) or '.'}/{token.text}")  # noqa: PTH120 - Path alters the text
        try:
            included = _parse_file(path, self._environment, self._outer)
        except ConfigError as error:
            raise ConfigError(f"error parsing include file '{token.text}', {error}") from None
        inside = self._inside[-1]
        assert isinstance(inside, dict), "an include must be inside a map"
        inside.update(included)

    def _resolve_variable(self, token: Token) -> Content:
        name = token.text[1:]
        for inside in reversed(self._inside):
            if isinstance(inside, dict) and name in inside:
                inside[name].used = True
                return inside[name].content
        missing = f"variable reference for '{name}' on line {token.line}"
        if name not in self._environment:
            raise ConfigError(f"{missing} can not be found")
        if name in self._outer.variables:
            raise ConfigError(f"{missing} could not be parsed: variable reference cycle for '{name}'")
        outer = self._outer._replace(variables=(*self._outer.variables, name))
        parser = _Parser("", self._environment, outer)
        try:
            return parser.parse(f"{_KEY}={self._environment[name]}")[_KEY].content
        except ConfigError as error:
            raise ConfigError(f"{missing} could not be parsed: {error}") from None


def _describe_invalid_secret(token: Token) -> str:
    advice = "if it is a secret, put it in quotes"
    if token.kind is Kind.VARIABLE:
        return f"variable reference for '[REDACTED]' on line {token.line} can not be found or parsed: {advice}"
    return f"Parse error on line {token.line}: the value is an invalid number or date: {advice}"


def _parse_scalar(token: Token) -> Content:
    match token.kind:
        case Kind.BOOL:
            return token.text.lower() in _TRUE
        case Kind.INTEGER:
            return _parse_integer(token.text)
        case Kind.FLOAT:
            return _parse_float(token.text)
        case Kind.DATE:
            return _parse_date(token.text)
        case _:
            return token.text


def _parse_integer(text: str) -> int:
    digits = text.rstrip("iIbB")
    scale = 1
    if digits[-1].lower() in _SUFFIXES:
        power = _SUFFIXES.index(digits[-1].lower()) + 1
        scale = (1000 if digits == text else 1024) ** power
        digits = digits[:-1]
    if len(digits) > 20 or not -_INT64_LIMIT <= int(digits) < _INT64_LIMIT:  # noqa: PLR2004 - max int64 length
        raise ConfigError(f"integer '{digits}' is out of the range")
    if scale == 1:
        return int(digits)
    number = ScaledInteger((int(digits) * scale + _INT64_LIMIT) % (2 * _INT64_LIMIT) - _INT64_LIMIT)
    number.text = text
    return number


def _parse_date(text: str) -> Date:
    from datetime import UTC, datetime  # noqa: PLC0415 - few configuration files contain dates

    year, month, day, hour, minute, second = (int(digits) for digits in _DIGITS.findall(text))
    try:
        datetime(year or _LEAP_YEAR, month, day, hour, minute, second, tzinfo=UTC)
    except ValueError:
        raise ConfigError(f"expected Zulu formatted DateTime, but got '{text}'") from None
    return Date(text)


def _parse_float(text: str) -> float:
    number = float(text)
    if math.isinf(number):
        raise ConfigError(f"float '{text}' is out of the range")
    return number
