"""The transforms of imports: reversible ones, in which every wildcard finds its place (PRO-ACC-002).

The importer sees what the exporter calls ``subject`` as ``to``.  Either side may write its wildcards as ``*``, which
count from left to right, or name those of the other side as ``$1`` or ``{{wildcard(1)}}``.
"""

from __future__ import annotations

import re
from typing import Final

from refjs.subject.grammar import ANY_REST, ANY_TOKEN, has_wildcards, is_valid_pattern
from refjs.subject.parts import Literal, Rest, Wildcard
from refjs.subject.transform import INVALID_DESTINATION, INVALID_SUBJECT, Transform, parse_transform
from refjs.types.units import Subject

_DIGITS_MAX: Final = 19
"""So many digits of an index suffice to know that there is no such wildcard."""

_REFERENCE: Final = re.compile(rb"\$([0-9]+)|\{\{[\t\n\f\r ]*[wW]ildcard[\t\n\f\r ]*\( *([0-9]+) *\)[\t\n\f\r ]*\}\}")


def as_pattern(subject: Subject) -> Subject:
    """Return ``subject`` with ``*`` in place of what names a wildcard of the other side."""
    return b".".join([ANY_TOKEN if _reference(token) else token for token in subject.split(b".")])


def parse_stream_import(subject: Subject, to: Subject) -> Transform | str:
    """Return how messages on ``subject`` are called ``to`` by the importer, or what is wrong with that.

    A subject without wildcards may be called anything.
    """
    if not has_wildcards(subject):
        return Transform(subject, to, [Literal(to)])
    if not is_valid_pattern(to):
        return INVALID_SUBJECT
    transform = parse_transform(subject, _numbered(to))
    if isinstance(transform, str):
        return transform
    used = 0
    for token, part in zip(to.split(b"."), transform.parts, strict=True):
        if isinstance(part, Wildcard):
            used += 1
        elif not isinstance(part, Literal | Rest):
            reason = "the only mapping function allowed for import transforms is {{Wildcard()}} in "
            return INVALID_DESTINATION + reason + token.decode("utf-8", "replace")
    if used < subject.split(b".").count(ANY_TOKEN):  # that one is used twice instead of another, is not seen
        reason = "not using all of the token wildcard(s) in "
        return INVALID_DESTINATION + reason + to.decode("utf-8", "replace")
    return transform


def parse_service_import(to: Subject, subject: Subject) -> Transform | str:
    """Return how a request that the importer sends on ``to`` reaches ``subject``, or what is wrong with that."""
    if as_pattern(subject) != subject:
        return parse_stream_import(as_pattern(to), subject)
    pattern = as_pattern(to)
    if not has_wildcards(subject):
        return Transform(pattern, subject, [Literal(subject)])
    there = parse_stream_import(subject, to)
    if isinstance(there, str):
        return there
    return parse_transform(pattern, _inverted(subject, to))


def _inverted(subject: Subject, to: Subject) -> Subject:
    """Return ``subject`` with each wildcard naming the one of ``to`` that stands for it."""
    named: dict[int, int] = {}
    index = 0
    for token in to.split(b"."):
        if token == ANY_TOKEN or _reference(token):
            index += 1
            named.setdefault(_reference(token) or index, index)
    count = 0
    tokens: list[bytes] = []
    for token in subject.split(b"."):
        count += token == ANY_TOKEN
        tokens.append(b"$%d" % named.get(count, count) if token == ANY_TOKEN else token)
    return b".".join(tokens)


def _numbered(subject: Subject) -> Subject:
    """Return ``subject`` with ``$1``, ``$2``... in place of its ``*``."""
    index = 0
    tokens: list[bytes] = []
    for token in subject.split(b"."):
        index += token == ANY_TOKEN
        tokens.append(b"$%d" % index if token == ANY_TOKEN else token)
    return b".".join(tokens)


def _reference(token: bytes) -> int:
    """Return the index of the wildcard that ``token`` names, 0 where it names none."""
    found = _REFERENCE.fullmatch(token)
    if found is None:
        return 0
    digits: bytes = found[1] or found[2]
    return int(digits.lstrip(b"0")[:_DIGITS_MAX] or b"0")


def prefixed(prefix: Subject, subject: Subject) -> Subject:
    """Return what the importer calls ``subject`` below ``prefix``."""
    return prefix + subject if prefix.endswith(b".") else prefix + b"." + subject


def imported_as(subject: Subject, to: Subject, prefix: Subject) -> Subject:
    """Return what the importer of a stream calls it, with wildcards as ``*`` (CFG-TOP-006)."""
    if prefix:
        return prefixed(prefix, subject)
    return to or subject


def interest_there(subject: Subject, to: Subject, wanted: Subject) -> Subject:
    """Return which part of ``subject``, imported as ``to``, a subscription to ``wanted`` is after.

    ``wanted`` and ``to`` have a subject in common; the answer is in the exporter's words.
    """
    met = _meet(as_pattern(to).split(b"."), wanted.split(b"."))
    positions = to.split(b".")
    named: dict[int, bytes] = {}
    index = 0
    for position, token in enumerate(positions):
        if token == ANY_TOKEN or _reference(token):
            index += 1
            named.setdefault(_reference(token) or index, met[position])
    rest = met[len(positions) - 1 :] if positions[-1] == ANY_REST else []
    count = 0
    tokens: list[bytes] = []
    for token in subject.split(b"."):
        count += token == ANY_TOKEN
        if token == ANY_REST:
            tokens += rest
        else:
            tokens.append(named.get(count, ANY_TOKEN) if token == ANY_TOKEN else token)
    return b".".join(tokens)


def _meet(one: list[bytes], other: list[bytes]) -> list[bytes]:
    """Return the pattern of what two patterns, which do meet, have in common."""
    tokens: list[bytes] = []
    for position, token in enumerate(one):
        if token == ANY_REST:
            return tokens + other[position:]
        if other[position] == ANY_REST:
            return tokens + one[position:]
        tokens.append(other[position] if token == ANY_TOKEN else token)
    return tokens
