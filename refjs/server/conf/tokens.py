"""The tokens of a configuration file, and the text they are read from."""

from __future__ import annotations

import re
from enum import Enum, unique
from typing import Final, final

from refjs.lazy_dataclass import dataclass

END: Final = "\0"
"""What stands behind the last character; a NUL in a file ends it as well."""

BLANKS: Final = " \t"
NEWLINES: Final = "\n\r"
_REST_OF_LINE: Final = re.compile(r"[^\n\r\0]*")
SPACES: Final = (
    f"{BLANKS}{NEWLINES}\v\f\x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a"
    "\u2028\u2029\u202f\u205f\u3000"
)
"""What may stand around keys; a value has but ``BLANKS`` around it, and all else belongs to it (CFG-GRM-001)."""


@unique
class Kind(Enum):
    """What a token is; ``FAULT`` and ``END`` stand last."""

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
@dataclass(frozen=True, slots=True)
class Token:
    """One token; ``column`` counts bytes from the newline before it, hence from 0 on the first line and 1 on others."""

    kind: Kind
    text: str
    line: int
    column: int


@final
class Text:
    """The characters of a file, read one by one; knows the line it is on, and where the current token began."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._plain = text.isascii()
        self.position = 0
        self.line = 1
        self._line_start = 0
        self._start = 0
        self._start_of_its_line = 0

    def peek(self) -> str:
        """Return the next character without moving; ``END`` behind the last."""
        return self._text[self.position] if self.position < len(self._text) else END

    def next(self) -> str:
        """Return the next character and move behind it, but not beyond the end."""
        if self.position >= len(self._text):
            return END
        character = self._text[self.position]
        self.position += 1
        if character == "\n":
            self.line += 1
            self._line_start = self.position - 1
        return character

    def last_read(self, count: int) -> str:
        """Return the ``count`` characters read last."""
        return self._text[self.position - count : self.position]

    def follows(self, word: str) -> bool:
        """Tell whether ``word`` stands here."""
        return self._text.startswith(word, self.position)

    @property
    def ended(self) -> bool:
        """Whether nothing is left."""
        return self.position >= len(self._text)

    def begin(self) -> None:
        """Begin a token here."""
        self._start = self.position
        self._start_of_its_line = self._line_start

    def take(self, pattern: re.Pattern[str]) -> str:
        """Return what ``pattern``, which matches no newline, matches here, and move behind it."""
        found = pattern.match(self._text, self.position)
        if found is None:
            return ""
        self.position = found.end()
        return found[0]

    def skip(self, characters: str) -> None:
        """Move behind all of ``characters`` that follow."""
        while self.position < len(self._text) and self._text[self.position] in characters:
            self.next()

    def skip_line(self) -> None:
        """Move before the end of this line."""
        self.take(_REST_OF_LINE)

    def taken(self) -> str:
        """Return the characters of the current token so far."""
        return self._text[self._start : self.position]

    def token(self, kind: Kind, text: str) -> Token:
        """Return the token that began at ``begin``."""
        if self._plain:
            column = self._start - self._start_of_its_line
        else:
            column = len(self._text[self._start_of_its_line : self._start].encode())
        return Token(kind, text, self.line, column)


def shown(character: str) -> str:
    """Return a character as complaints show it."""
    return "\\n" if character == "\n" else character
