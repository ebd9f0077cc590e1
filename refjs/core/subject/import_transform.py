"""Subject transforms for imports, which must use every wildcard so that they are reversible (PRO-ACC-002).

An import maps the exporter's ``subject`` to the importer's subject ``to``. Both subjects of an import may contain ``*``
wildcards, which are numbered from left to right. Either subject of an import may refer to the other subject's wildcards
as ``$1`` or ``{{wildcard(1)}}``.
"""

import re
from typing import Final

from refjs.core.subject.grammar import ANY_REST, ANY_TOKEN, has_wildcards, is_valid_pattern
from refjs.core.subject.parts import Literal, Rest, Wildcard
from refjs.core.subject.transform import INVALID_DESTINATION, INVALID_SUBJECT, Transform, parse_transform
from refjs.core.types.units import Subject

_DIGITS_MAX: Final = 19
"""The maximum number of digits that are parsed in a wildcard index. A 19-digit index is always out of range."""

_REFERENCE: Final = re.compile(rb"\$([0-9]+)|\{\{[\t\n\f\r ]*[wW]ildcard[\t\n\f\r ]*\( *([0-9]+) *\)[\t\n\f\r ]*\}\}")


def references_to_wildcards(subject: Subject) -> Subject:
    """Return ``subject`` with each wildcard reference, such as ``$1``, replaced by ``*``."""
    return b".".join([ANY_TOKEN if _parse_wildcard_reference(token) else token for token in subject.split(b".")])


def parse_stream_import(subject: Subject, to: Subject) -> Transform | str:
    """Return the transform from the exporter's ``subject`` to the importer's subject ``to``, or an error message.

    A subject without wildcards may be mapped to any subject.
    """
    if not has_wildcards(subject):
        return Transform(subject, to, [Literal(to)])
    if not is_valid_pattern(to):
        return INVALID_SUBJECT
    transform = parse_transform(subject, _wildcards_to_references(to))
    if isinstance(transform, str):
        return transform
    used = 0
    for token, part in zip(to.split(b"."), transform.parts, strict=True):
        if isinstance(part, Wildcard):
            used += 1
        elif not isinstance(part, Literal | Rest):
            reason = "the only mapping function allowed for import transforms is {{Wildcard()}} in "
            return INVALID_DESTINATION + reason + token.decode("utf-8", "replace")
    # Counting wildcard references does not detect a destination that repeats one wildcard and omits another.
    if used < subject.split(b".").count(ANY_TOKEN):
        reason = "not using all of the token wildcard(s) in "
        return INVALID_DESTINATION + reason + to.decode("utf-8", "replace")
    return transform


def parse_service_import(to: Subject, subject: Subject) -> Transform | str:
    """Return the transform from the importer's subject ``to`` to the service's ``subject``, or an error message."""
    if references_to_wildcards(subject) != subject:
        return parse_stream_import(references_to_wildcards(to), subject)
    pattern = references_to_wildcards(to)
    if not has_wildcards(subject):
        return Transform(pattern, subject, [Literal(subject)])
    there = parse_stream_import(subject, to)
    if isinstance(there, str):
        return there
    return parse_transform(pattern, _invert_transform(subject, to))


def _invert_transform(subject: Subject, to: Subject) -> Subject:
    """Return ``subject`` with each wildcard replaced by a reference to the corresponding wildcard in ``to``."""
    named: dict[int, int] = {}
    index = 0
    for token in to.split(b"."):
        if token == ANY_TOKEN or _parse_wildcard_reference(token):
            index += 1
            named.setdefault(_parse_wildcard_reference(token) or index, index)
    count = 0
    tokens: list[bytes] = []
    for token in subject.split(b"."):
        count += token == ANY_TOKEN
        tokens.append(b"$%d" % named.get(count, count) if token == ANY_TOKEN else token)
    return b".".join(tokens)


def _wildcards_to_references(subject: Subject) -> Subject:
    """Return ``subject`` with its ``*`` wildcards replaced by ``$1``, ``$2`` and so on."""
    index = 0
    tokens: list[bytes] = []
    for token in subject.split(b"."):
        index += token == ANY_TOKEN
        tokens.append(b"$%d" % index if token == ANY_TOKEN else token)
    return b".".join(tokens)


def _parse_wildcard_reference(token: bytes) -> int:
    """Return the index of the wildcard that ``token`` refers to, or 0 if the token is not a wildcard reference."""
    found = _REFERENCE.fullmatch(token)
    if found is None:
        return 0
    digits: bytes = found[1] or found[2]
    return int(digits.lstrip(b"0")[:_DIGITS_MAX] or b"0")


def with_prefix(prefix: Subject, subject: Subject) -> Subject:
    """Return ``subject`` with an import's ``prefix`` prepended."""
    return prefix + subject if prefix.endswith(b".") else prefix + b"." + subject


def importer_subject(subject: Subject, to: Subject, prefix: Subject) -> Subject:
    """Return the subject on which an importer receives a stream, given the import's options (CFG-TOP-006)."""
    if prefix:
        return with_prefix(prefix, subject)
    return to or subject


def exporter_subject(subject: Subject, to: Subject, wanted: Subject) -> Subject:
    """Return the subject in the exporting account that corresponds to an importer's subscription to ``wanted``.

    The import maps the exporting account's ``subject`` to the importing account's subject ``to``. The patterns
    ``wanted`` and ``to`` must overlap.
    """
    met = _intersect_patterns(references_to_wildcards(to).split(b"."), wanted.split(b"."))
    positions = to.split(b".")
    named: dict[int, bytes] = {}
    index = 0
    for position, token in enumerate(positions):
        if token == ANY_TOKEN or _parse_wildcard_reference(token):
            index += 1
            named.setdefault(_parse_wildcard_reference(token) or index, met[position])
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


def _intersect_patterns(one: list[bytes], other: list[bytes]) -> list[bytes]:
    """Return the intersection of two overlapping subject patterns."""
    tokens: list[bytes] = []
    for position, token in enumerate(one):
        if token == ANY_REST:
            return tokens + other[position:]
        if other[position] == ANY_REST:
            return tokens + one[position:]
        tokens.append(other[position] if token == ANY_TOKEN else token)
    return tokens
