"""Subjects and wildcards.

A subject is a list of tokens separated by dots. In a pattern, ``*`` matches exactly one token. A final ``>`` matches
one or more tokens, so ``a.>`` matches ``a.b`` and ``a.b.c`` but not ``a``.
"""

import re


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
    """Return whether some subject matches both patterns. PRO-SUB-009 also covers malformed patterns."""
    shorter, longer = sorted((first.split("."), second.split(".")), key=len)
    has_literal = any({"*", ">"}.isdisjoint(tokens) for tokens in (shorter, longer))
    for pair in map(set, zip(shorter, longer, strict=False)):
        if ">" in pair and has_literal:
            return True
        if "" in pair or len(pair - {"*", ">"}) > 1:
            return False
    return len(shorter) == len(longer) or ">" in shorter


def is_valid(pattern: str) -> bool:
    """Return whether no token is empty or contains whitespace, and only the last token is ``>``."""
    tokens = pattern.split(".")
    return all(tokens) and ">" not in tokens[:-1] and not re.search(r"[ \t\r\n\f]", pattern)


def is_literal(subject: str) -> bool:
    """Return whether ``subject`` is valid and has no wildcard."""
    return is_valid(subject) and not {"*", ">"} & set(subject.split("."))


def is_reserved(subject: str) -> bool:
    """Return whether the server would treat a message on ``subject`` as a request to itself."""
    return bool(re.match(r"\$JS\.(API|ACK|FC|SNAPSHOT|EVENT|[^.]+\.API)(\.|$)|(_R_|_GR_|\$GR)\.", subject))


def is_name(name: str) -> bool:
    """Return whether a stream may have this name."""
    return bool(re.fullmatch(r"[^ \t\r\n\f.*>/\\]+", name))
