"""Formats counts, lists and quoted text for the messages of all tools."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

_QUOTED_MAX: Final = 400
_SIBILANTS: Final = ("s", "x", "ch", "sh")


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


def escape_non_printable(text: str) -> str:
    """Escape the non-printable characters in ``text``, which XML may not allow."""
    if text.isprintable():
        return text
    return "".join(each if each.isprintable() else each.encode("unicode_escape").decode() for each in text)


def capitalise_first_letter(text: str) -> str:
    """Return ``text`` with its first letter in upper case."""
    return text[:1].upper() + text[1:]
