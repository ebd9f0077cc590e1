"""Subjects and wildcards.

A subject is a list of tokens separated by dots. In a pattern, ``*`` matches exactly one token. A final ``>`` matches
one or more tokens, so ``a.>`` matches ``a.b`` and ``a.b.c`` but not ``a``.
"""

from __future__ import annotations


def matches(pattern: str, subject: str) -> bool:
    """Return whether ``pattern`` matches ``subject``.

    If ``subject`` contains wildcards too, the result is whether ``pattern`` matches every subject that ``subject``
    matches.
    """
    outer, inner = pattern.split("."), subject.split(".")
    for wanted, token in zip(outer, inner, strict=False):
        if wanted == ">":
            return True
        if token == ">" or wanted not in ("*", token):  # noqa: S105 (a subject token is not a password)
            return False
    return len(outer) == len(inner)


def overlap(first: str, second: str) -> bool:
    """Return whether some subject matches both patterns."""
    left, right = first.split("."), second.split(".")
    for one, other in zip(left, right, strict=False):
        if ">" in (one, other):
            return True
        if one != other and "*" not in (one, other):
            return False
    return len(left) == len(right)
