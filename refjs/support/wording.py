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


def truncate_for_quote(text: str) -> str:
    """Return a request or a response as a text that is short enough to quote in a violation."""
    return text if len(text) <= _QUOTED_MAX else f"{text[:_QUOTED_MAX]}..."
