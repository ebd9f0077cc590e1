"""Reads the scalar values of a configuration file: strings, booleans, numbers, dates and variables (CFG-GRM-002)."""

import re
from typing import Final

from refjs.configuration.tokens import BLANKS, END, NEWLINES, Kind, Text, Token, format_char_for_error

_END_OF_STRING: Final = frozenset(BLANKS + NEWLINES + ",;]}'" + END)
_END_OF_NUMBER: Final = frozenset(BLANKS + NEWLINES + ",;}" + END)
_PLAIN: Final = re.compile(r"[^ \t\n\r,;\]}'\\\0]+")
_PLAIN_IN_QUOTES: Final = re.compile(r'[^"\\\n\0]+')
"""Regular expressions that match characters without special meaning in unquoted and double-quoted strings."""
_BOOLEANS: Final = frozenset(("true", "yes", "on", "false", "no", "off"))
_ESCAPES: Final = {"t": "\t", "n": "\n", "r": "\r", '"': '"', "\\": "\\"}
_ALLOWED: Final = 'Only the following escape characters are allowed: \\xXX, \\t, \\n, \\r, \\", \\\\.'
_BCRYPT: Final = "$2a$"
_DIGITS: Final = frozenset("0123456789")
_ADDRESS: Final = frozenset("0123456789.:-")
_HEX: Final = re.compile("[0-9a-fA-F]{2}")
_DATE: Final = "0000-00-00T00:00:00Z"
_SUFFIX: Final = re.compile("[kKmMgGtTpPeE]")


class FaultError(Exception):
    """The configuration file has a syntax error."""


class EndError(Exception):
    """The configuration file ends inside a string, directly after the opening quote or an escape sequence.

    The lexer keeps the tokens that it read before the unterminated string. The end of the file is reported ``escaped``
    columns after the start of the unterminated string. ``escaped`` is the total length of the string's escape
    sequences, not counting the backslashes.
    """

    def __init__(self, escaped: int) -> None:
        super().__init__()
        self.escaped = escaped


def reject_unterminated_string(text: Text, since: int, escaped: int = 0) -> None:
    """Raise an error if the file ends inside a string.

    ``since`` is the position just after the opening quote or the last escape sequence.
    """
    if text.peek_char() == END:
        if text.is_at_end and text.position == since:
            raise EndError(escaped)
        raise FaultError("Unexpected EOF.")


def read_single_quoted_string(text: Text) -> Token:
    """Read a single-quoted string. Single-quoted strings have no escape sequences."""
    text.consume_char()
    text.mark_token_start()
    since = text.position
    while text.peek_char() != "'":
        reject_unterminated_string(text, since)
        text.consume_char()
    token = text.make_token(Kind.STRING, text.current_token_text())
    text.consume_char()
    return token


def read_block_string(text: Text) -> Token:
    """Read a block string in parentheses. The closing parenthesis must be on a line of its own."""
    text.consume_char()
    text.mark_token_start()
    while True:
        character = text.consume_char()
        if character == END:
            raise FaultError("Unexpected EOF processing block.")
        if character == ")" and text.current_token_text().endswith("\n)") and text.peek_char() in ("\n", END):
            return text.make_token(Kind.STRING, text.current_token_text()[:-1])


def read_string_value(text: Text) -> Token:
    """Read a double-quoted or unquoted string. An unquoted string may turn out to be a boolean or a variable."""
    in_quotes = text.peek_char() == '"'
    if in_quotes:
        text.consume_char()
    text.mark_token_start()
    return _read_rest_of_string(text, in_quotes=in_quotes)


def _read_rest_of_string(text: Text, *, in_quotes: bool) -> Token:
    parts: list[str] = []
    since = text.position
    escaped = 0
    plain = _PLAIN_IN_QUOTES if in_quotes else _PLAIN
    while True:
        parts.append(text.consume_match(plain))
        character = text.peek_char()
        if in_quotes:
            if character == '"':
                break
            reject_unterminated_string(text, since, escaped)
        elif character in _END_OF_STRING:
            break
        text.consume_char()
        if character == "\\":
            after = text.position
            character = _read_escape(text)
            since = text.position
            escaped += since - after
        parts.append(character)
    taken = "".join(parts)
    may_mean_more = not in_quotes and not escaped and text.peek_char() != "'"
    token = text.make_token(_classify_bare_word(taken) if may_mean_more else Kind.STRING, taken)
    if text.peek_char() in "\"'":
        text.consume_char()
    return token


def _classify_bare_word(bare: str) -> Kind:
    if bare.lower() in _BOOLEANS:
        return Kind.BOOL
    if bare.startswith("$") and not bare.startswith(_BCRYPT):
        return Kind.VARIABLE
    return Kind.STRING


def _read_escape(text: Text) -> str:
    character = text.consume_char()
    if character == "x":
        return _read_hex_escape(text)
    if character not in _ESCAPES:
        raise FaultError(f"Invalid escape character '{format_char_for_error(character)}'. {_ALLOWED}")
    return _ESCAPES[character]


def _read_hex_escape(text: Text) -> str:
    if text.consume_char() in NEWLINES or text.consume_char() in NEWLINES:
        raise FaultError("Expected two hexadecimal digits after '\\x', but hit end of line")
    digits = text.last_consumed_chars(2)
    if _HEX.fullmatch(digits) is None:
        raise FaultError(f"Expected two hexadecimal digits after '\\x', but got '{digits}'")
    return chr(int(digits, 16))


def read_number_or_date(text: Text) -> Token:
    """Read a number, a date, or a string that begins with a digit."""
    text.mark_token_start()
    negative = text.peek_char() == "-"
    if negative:
        text.consume_char()
        if text.peek_char() == ".":
            raise FaultError("Floats must start with a digit, not '.'.")
        if text.peek_char() not in _DIGITS:
            raise FaultError(f"Expected a digit but got '{format_char_for_error(text.consume_char())}'.")
    _skip_digits(text)
    character = text.peek_char()
    if character == ".":
        return _read_float_or_ip_address(text)
    if character == "-" and not negative:
        return _read_date(text)
    scaled = _read_size_suffix(text)
    if text.peek_char() in _END_OF_NUMBER or (negative and not scaled):
        return text.make_token(Kind.INTEGER, text.current_token_text())
    if not scaled:
        text.consume_char()
    return _finish_as_string(text)


def _finish_as_string(text: Text) -> Token:
    head = text.current_token_text()
    token = _read_rest_of_string(text, in_quotes=False)
    return Token(Kind.STRING, head + token.text, token.line, token.column)


def _skip_digits(text: Text) -> None:
    while text.peek_char() in _DIGITS:
        text.consume_char()


def _read_size_suffix(text: Text) -> bool:
    if not _SUFFIX.fullmatch(text.peek_char()):
        return False
    text.consume_char()
    if text.peek_char() in "iI":
        text.consume_char()
    if text.peek_char() in "bB":
        text.consume_char()
    return True


def _read_float_or_ip_address(text: Text) -> Token:
    text.consume_char()
    if text.peek_char() not in _DIGITS:
        raise FaultError(
            f"Floats must have a digit after the '.', but got '{format_char_for_error(text.consume_char())}' instead."
        )
    _skip_digits(text)
    if text.peek_char() != ".":
        return text.make_token(Kind.FLOAT, text.current_token_text())
    while text.peek_char() in _ADDRESS:
        text.consume_char()
    return text.make_token(Kind.STRING, text.current_token_text())


def _read_date(text: Text) -> Token:
    if len(text.current_token_text()) != len("YYYY"):
        raise FaultError("All ISO8601 dates must be in full Zulu form.")
    for wanted in _DATE[len("YYYY") :]:
        found = text.consume_char()
        if found not in (_DIGITS if wanted == "0" else wanted):
            name = "digit" if wanted == "0" else f"'{wanted}'"
            raise FaultError(
                f"Expected {name} in ISO8601 datetime, but found '{format_char_for_error(found)}' instead."
            )
    return text.make_token(Kind.DATE, text.current_token_text())
