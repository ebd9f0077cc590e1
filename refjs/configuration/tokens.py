"""The token types of a configuration file, and a cursor over the file's text."""

import re
from enum import Enum, unique
from typing import Final, NamedTuple, final

END: Final = "\0"
"""The sentinel character for the end of the file. A NUL byte in a file also ends the file."""

BLANKS: Final = " \t"
NEWLINES: Final = "\n\r"
_REST_OF_LINE: Final = re.compile(r"[^\n\r\0]*")
SPACES: Final = (
    f"{BLANKS}{NEWLINES}\v\f\x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a"
    "\u2028\u2029\u202f\u205f\u3000"
)
"""The whitespace characters that may surround a key in a configuration file.

Only spaces and tabs are skipped around a value, and any other whitespace becomes part of the value (CFG-GRM-001).
"""


@unique
class Kind(Enum):
    """The type of a token. A ``FAULT`` or ``END`` token is always the last token of a file."""

    KEY = "key"
    INCLUDE = "include"
    STRING = "string"
    BOOL = "bool"
    INTEGER = "integer"
    FLOAT = "float"
    DATE = "date"
    VARIABLE = "variable"
    MAP_START = "map start"
    MAP_END = "map end"
    ARRAY_START = "array start"
    ARRAY_END = "array end"
    FAULT = "fault"
    END = "end"


@final
class Token(NamedTuple):
    """A token and its position in the configuration file.

    ``column`` is the distance in bytes from the preceding newline character. Columns start at 0 on the first line of a
    file and at 1 on every later line.
    """

    kind: Kind
    text: str
    line: int
    column: int


@final
class Text:
    """A cursor over the characters of a file, which tracks the line number and the start of the current token."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._plain = text.isascii()
        self.position = 0
        self.line = 1
        self._line_start = 0
        self._start = 0
        self._start_of_its_line = 0

    def peek_char(self) -> str:
        """Return the next character without consuming it, or ``END`` at the end of the file."""
        return self._text[self.position] if self.position < len(self._text) else END

    def consume_char(self) -> str:
        """Consume and return the next character, or return ``END`` at the end of the file."""
        if self.position >= len(self._text):
            return END
        character = self._text[self.position]
        self.position += 1
        if character == "\n":
            self.line += 1
            self._line_start = self.position - 1
        return character

    def last_consumed_chars(self, count: int) -> str:
        """Return the last ``count`` characters that were consumed."""
        return self._text[self.position - count : self.position]

    def starts_with(self, word: str) -> bool:
        """Return whether the remaining text starts with ``word``."""
        return self._text.startswith(word, self.position)

    @property
    def is_at_end(self) -> bool:
        """Whether the cursor is at the end of the file."""
        return self.position >= len(self._text)

    def mark_token_start(self) -> None:
        """Start a new token at the current position."""
        self._start = self.position
        self._start_of_its_line = self._line_start

    def consume_match(self, pattern: re.Pattern[str]) -> str:
        """Consume and return the text that ``pattern`` matches at the cursor. The pattern must not match newlines."""
        found = pattern.match(self._text, self.position)
        if found is None:
            return ""
        self.position = found.end()
        return found[0]

    def skip_chars(self, characters: str) -> None:
        """Skip characters as long as they are in ``characters``."""
        while self.position < len(self._text) and self._text[self.position] in characters:
            self.consume_char()

    def skip_line(self) -> None:
        """Skip to the end of the current line without consuming the newline."""
        self.consume_match(_REST_OF_LINE)

    def current_token_text(self) -> str:
        """Return the characters that have been consumed since the start of the current token."""
        return self._text[self._start : self.position]

    def make_token(self, kind: Kind, text: str) -> Token:
        """Return a token that starts at the position recorded by the last call to ``mark_token_start``."""
        if self._plain:
            column = self._start - self._start_of_its_line
        else:
            column = len(self._text[self._start_of_its_line : self._start].encode())
        return Token(kind, text, self.line, column)


def format_char_for_error(character: str) -> str:
    """Format a character for an error message."""
    return "\\n" if character == "\n" else character
