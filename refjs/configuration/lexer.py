"""Splits a configuration file into tokens for maps, arrays, keys and values (CFG-GRM-001).

The configuration lexer tolerates the same syntax mistakes as nats-server's lexer. An unquoted value that does not look
like a number is read as a string. The lexer silently ignores a stray ``/`` and an extra closing brace. The lexer tracks
nesting with an explicit stack, so nesting depth is unlimited.
"""

import re
from enum import Enum, unique
from typing import Final, final

from refjs.configuration.scalars import (
    EndError,
    FaultError,
    read_block_string,
    read_number_or_date,
    read_single_quoted_string,
    read_string_value,
    reject_unterminated_string,
)
from refjs.configuration.tokens import BLANKS, END, NEWLINES, SPACES, Kind, Text, Token, format_char_for_error

_SEPARATORS: Final = ":="
_PLAIN_KEY: Final = re.compile(f"[^{SPACES}:=\0]*")
_END_OF_INCLUDE: Final = frozenset(BLANKS + NEWLINES + ";}'" + END)
_NO_INCLUDE: Final = {
    "-": "start of a number",
    "{": "start of a map",
    "[": "start of an array",
    "(": "start of a block",
    "\\": "escape sequence",
    **dict.fromkeys(NEWLINES, "new line"),
    **dict.fromkeys("0123456789", "start of a number"),
}


@unique
class _In(Enum):
    """The kind of construct that encloses the lexer's current position."""

    TOP = "top-level"
    BRACES = "block-level"
    MAP = "map"
    ARRAY = "array"


_CLOSING: Final = {_In.MAP: "}", _In.ARRAY: "]"}
_ENDS_OF_VALUE: Final = {
    _In.TOP: NEWLINES + ",;}",
    _In.BRACES: NEWLINES + ",;",
    _In.MAP: NEWLINES + ",;/",
    _In.ARRAY: NEWLINES + ",/",
}


def tokenize(text: str) -> list[Token]:
    """Return the tokens of ``text``. The last token is ``END``, or ``FAULT`` after a syntax error."""
    return _Lexer(text).read_all_tokens()


@final
class _Lexer:
    """The lexer for one configuration file.

    Each step of the lexer reads one map entry or array element and the delimiter that follows it.
    """

    def __init__(self, text: str) -> None:
        self._text = Text(text)
        self._stack = [_In.TOP]
        self._tokens: list[Token] = []

    def read_all_tokens(self) -> list[Token]:
        """Return all tokens."""
        try:
            more = True
            while more:
                more = self._read_array_item() if self._stack[-1] is _In.ARRAY else self._read_map_item()
        except EndError as end:
            begun = self._text.make_token(Kind.END, "")
            self._tokens.append(begun._replace(column=begun.column + end.escaped))
        except FaultError as fault:
            self._text.mark_token_start()
            self._emit_token(Kind.FAULT, str(fault))
        return self._tokens

    def _emit_token(self, kind: Kind, text: str = "") -> None:
        self._tokens.append(self._text.make_token(kind, text))

    # -- items ----------------------------------------------------------------------------------------------------

    def _read_map_item(self) -> bool:
        """Read a key and its value, or the end of the map. Return False at the end of the file."""
        text, inside = self._text, self._stack[-1]
        text.skip_chars(SPACES)
        text.mark_token_start()
        first = text.peek_char()
        if first == END:
            self._emit_end_token_or_raise()
            return False
        if self._skip_comment():
            return True
        if first in _SEPARATORS:
            raise FaultError(f"Unexpected key separator '{first}'{'.' if inside is _In.MAP else ''}")
        if first == "}" and inside is not _In.TOP:
            text.consume_char()
            if inside is _In.MAP:
                self._close_map_or_array()
            else:
                self._close_braced_key_group()
            return True
        if first == "]" and inside is _In.MAP:
            raise FaultError("Unexpected array end ']' processing map.")
        if first == "{" and inside is not _In.MAP:
            text.consume_char()
            self._stack.append(_In.BRACES)
            return True
        if first == "/":
            if inside is not _In.MAP:
                raise FaultError("Unexpected EOF.")
            text.consume_char()
            text.mark_token_start()
            text.consume_char()  # After a stray slash, the next character always starts a key.
            self._read_bare_key()
            return True
        self._read_key()
        return True

    def _emit_end_token_or_raise(self) -> None:
        if self._stack[-1] is _In.MAP:
            raise FaultError("Unexpected EOF processing map.")
        if not self._text.is_at_end:
            raise FaultError("Unexpected EOF.")
        self._emit_token(Kind.END)

    def _read_array_item(self) -> bool:
        text = self._text
        text.skip_chars(SPACES)
        text.mark_token_start()
        if self._skip_comment():
            return True
        first = text.peek_char()
        if first in ",/":
            raise FaultError("Unexpected array value terminator ','.")
        if first == "]":
            text.consume_char()
            self._close_map_or_array()
            return True
        self._read_value()
        return True

    def _skip_comment(self) -> bool:
        """Skip a comment if one starts at the current position. Return whether a comment was skipped."""
        text = self._text
        if text.peek_char() == "#" or text.starts_with("//"):
            text.skip_line()
            return True
        return False

    # -- keys -----------------------------------------------------------------------------------------------------

    def _read_key(self) -> None:
        text = self._text
        first = text.peek_char()
        if first in "\"'":
            text.consume_char()
            text.mark_token_start()
            since = text.position
            while text.peek_char() != first:
                if text.peek_char() == END and self._stack[-1] is _In.MAP:
                    kind = "double quoted" if first == '"' else "quoted"
                    raise FaultError(f"Unexpected EOF processing {kind} map key.")
                reject_unterminated_string(text, since)
                text.consume_char()
            self._emit_token(Kind.KEY, text.current_token_text())
            text.consume_char()
            self._read_separator_and_value()
        else:
            self._read_bare_key()

    def _read_bare_key(self) -> None:
        text = self._text
        text.consume_match(_PLAIN_KEY)
        if text.current_token_text().lower() == "include" and not text.is_at_end and text.peek_char() in SPACES:
            self._read_include()
            return
        if text.peek_char() == END and self._stack[-1] is _In.MAP:
            raise FaultError("Unexpected EOF processing map key.")
        self._emit_token(Kind.KEY, text.current_token_text())
        self._read_separator_and_value()

    def _read_separator_and_value(self) -> None:
        """Skip the separator after a key, then read the value."""
        text = self._text
        text.skip_chars(SPACES)
        if text.peek_char() in _SEPARATORS:
            text.consume_char()
            text.skip_chars(SPACES if self._stack[-1] is _In.MAP else BLANKS)
        elif text.peek_char() == END and self._stack[-1] is not _In.MAP:
            return
        text.mark_token_start()
        self._read_value()

    def _read_include(self) -> None:
        text = self._text
        text.skip_chars(BLANKS)
        text.mark_token_start()
        first = text.peek_char()
        if first in _NO_INCLUDE:
            text.consume_char()
            raise FaultError(f"Expected include value but found {_NO_INCLUDE[first]}")
        if first in "\"'":
            text.consume_char()
            text.mark_token_start()
            while text.peek_char() != first:
                if text.consume_char() == END:
                    kind = "double quoted" if first == '"' else "quoted"
                    raise FaultError(f"Unexpected EOF in {kind} include")
            self._emit_token(Kind.INCLUDE, text.current_token_text())
            text.consume_char()
        else:
            while text.peek_char() not in _END_OF_INCLUDE:
                text.consume_char()
            self._emit_token(Kind.INCLUDE, text.current_token_text())
            if text.peek_char() == "'":
                text.consume_char()
        self._read_delimiter()

    # -- values ---------------------------------------------------------------------------------------------------

    def _read_value(self) -> None:
        text = self._text
        first = text.peek_char()
        if first in "{[":
            self._emit_token(Kind.MAP_START if first == "{" else Kind.ARRAY_START)
            text.consume_char()
            self._stack.append(_In.MAP if first == "{" else _In.ARRAY)
            return
        if first in NEWLINES:
            text.consume_char()
            raise FaultError("Expected value but found new line")
        if first == "'":
            self._tokens.append(read_single_quoted_string(text))
        elif first == "(":
            self._tokens.append(read_block_string(text))
        elif first == "," and self._stack[-1] is _In.MAP:
            raise FaultError('Unexpected map value terminator ",".')
        elif first == ".":
            raise FaultError("Floats must start with a digit")
        elif first in "-0123456789":
            self._tokens.append(read_number_or_date(text))
        else:
            self._tokens.append(read_string_value(text))
        self._read_delimiter()

    def _close_braced_key_group(self) -> None:
        """Handle the closing brace of a group of keys that is wrapped in braces but is not a map value.

        If the group is nested in another group, the next character must be a comma or another closing brace.
        """
        text = self._text
        self._stack.pop()
        while self._stack[-1] is _In.BRACES:
            text.skip_chars(SPACES)
            text.mark_token_start()
            if self._skip_comment():
                continue
            character = text.consume_char()
            if character == ",":
                return
            if character != "}":
                raise FaultError(
                    f"Expected a block-level to end with a '}}', but got '{format_char_for_error(character)}' instead."
                )
            self._stack.pop()

    def _close_map_or_array(self) -> None:
        """End the current map or array, and read the delimiter that follows its closing bracket."""
        self._emit_map_or_array_end()
        self._read_delimiter()

    def _emit_map_or_array_end(self) -> None:
        self._text.mark_token_start()
        self._emit_token(Kind.MAP_END if self._stack.pop() is _In.MAP else Kind.ARRAY_END)

    def _read_delimiter(self) -> None:
        """Read the delimiter after a value, such as a comma or the closing bracket of the enclosing map or array."""
        text = self._text
        while True:
            inside = self._stack[-1]
            text.skip_chars(BLANKS)
            text.mark_token_start()
            if self._skip_comment():
                continue
            character = text.peek_char()
            if character == END and inside is _In.TOP:
                return
            text.consume_char()
            if character == _CLOSING.get(inside):
                self._emit_map_or_array_end()
            elif character == "}" and inside is _In.BRACES:
                self._close_braced_key_group()
                return
            elif character in _ENDS_OF_VALUE[inside]:
                return
            elif character != "/" or inside not in (_In.TOP, _In.BRACES):
                raise FaultError(_format_delimiter_error(inside, character))


def _format_delimiter_error(inside: _In, found: str) -> str:
    match inside:
        case _In.TOP | _In.BRACES:
            wanted = f"a {inside.value} value to end with a new line, comment or EOF"
        case _In.MAP:
            wanted = 'a map value terminator "," or a map terminator "}"'
        case _:
            wanted = 'an array value terminator "," or an array terminator "]"'
    return f"Expected {wanted}, but got '{format_char_for_error(found)}' instead."
