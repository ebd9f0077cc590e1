"""Formats counts, lists and quoted text for the messages of all tools."""

import re
import unicodedata
from collections.abc import Iterable
from typing import Final

_QUOTED_MAX: Final = 400
_SIBILANTS: Final = ("s", "x", "ch", "sh")
_FLAG_OR_NOT_ASCII: Final = re.compile(r"\U0001f3f4[\U000e0030-\U000e007a]{3,7}\U000e007f|[^ -~]")
"""The flag of a region, such as Scotland, is spelled with invisible tag characters."""
_NEVER_SHOWN: Final = re.compile(r"[\u202a-\u202e\u2066-\u206f\ufeff\ufff9-\ufffb\U000e0000-\U000e007f]")
"""Matches bidirectional overrides and isolates, the byte order mark, and the characters that hide other text."""


def format_count(number: int, noun: str) -> str:
    """Format a number with a singular or plural noun, such as ``1 publish`` or ``2,000 deliveries``."""
    return f"{number:,} {noun if number == 1 else plural(noun)}"


def plural(noun: str) -> str:
    """Return the plural of a regular noun, or of a phrase that ends in a regular noun."""
    if noun.endswith("y") and noun[-2:-1] not in "aeiou":
        return f"{noun[:-1]}ies"
    return f"{noun}es" if noun.endswith(_SIBILANTS) else f"{noun}s"


def join_with_and(names: Iterable[str]) -> str:
    """Join one or more names into an English list, such as ``n1, n2 and n3``."""
    *most, last = names
    return f"{', '.join(most)} and {last}" if most else last


def truncate_for_quote(text: str, most: int = _QUOTED_MAX) -> str:
    """Return the first ``most`` characters of a text, followed by dots if it has more."""
    return text if len(text) <= most else f"{text[:most]}..."


def escape_non_printable(text: str, *, multiline: bool = False) -> str:
    """Escape the characters that are invisible, act on a terminal, reorder other text or are not allowed in XML.

    The spaces and joiners of all scripts are kept, and so are emoji. With ``multiline``, line feeds and tabs are too.
    """
    if text.isprintable():
        return text

    def escape(found: re.Match[str]) -> str:
        char = found[0]
        is_kept = len(char) > 1 or char.isprintable() or (multiline and char in "\n\t")
        return char if is_kept or _is_part_of_text(text, found.start()) else char.encode("unicode_escape").decode()

    return _FLAG_OR_NOT_ASCII.sub(escape, text)


def _is_part_of_text(text: str, index: int) -> bool:
    """Return whether a character that Python calls unprintable is a space, or serves the script beside it."""
    category = unicodedata.category(text[index])
    if category != "Cf" or _NEVER_SHOWN.match(text, index):
        return category == "Zs"
    # Between ASCII letters, an invisible character only makes two names look alike.
    return any(each.isprintable() and not each.isascii() for each in text[max(index - 1, 0) : index + 2])


def capitalise_first_letter(text: str) -> str:
    """Return ``text`` with its first letter in upper case."""
    return text[:1].upper() + text[1:]
