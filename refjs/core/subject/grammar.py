"""The reference definitions of subjects, wildcard patterns and subject matching.

The functions in this module implement the subject rules directly and operate on bytes. ``subject.interest`` and
``subject.index`` implement subject matching more efficiently and are tested against this module.

A subject is a list of tokens joined by dots. The token ``*`` matches exactly one token, and a final ``>`` matches one
or more tokens (PRO-SUB-001). Tokens such as ``a*`` and ``>x`` are not wildcards. Apart from the wildcard tokens, the
dot is the only byte with a special meaning in a subject (PRO-SUB-004).
"""

from typing import Final

from refjs.core.types.units import Subject

DOT: Final = b"."
ANY_TOKEN: Final = b"*"
ANY_REST: Final = b">"

# The byte values of the wildcard characters. Searching a bytes object for an integer is much faster than searching for
# a substring.
_STAR: Final = 42
_ANGLE: Final = 62

_JETSTREAM: Final = b"$JS"
_API: Final = b"API"
_SERVICES: Final = (_API, b"ACK", b"FC", b"SNAPSHOT", b"EVENT")
_ROUTED: Final = (b"_R_", b"_GR_", b"$GR")

_BLANKS: Final = (b" ", b"\t", b"\r", b"\n", b"\f")


def tokens(subject: Subject) -> list[bytes]:
    """Split ``subject`` into tokens. Consecutive dots produce an empty token."""
    return subject.split(DOT)


def has_wildcards(subject: Subject) -> bool:
    """Return whether ``subject`` contains a ``*`` token or ends with a ``>`` token (PRO-SUB-001)."""
    if _STAR not in subject and _ANGLE not in subject:
        return False
    parts = subject.split(DOT)
    return ANY_TOKEN in parts or parts[-1] == ANY_REST


def is_valid_pattern(subject: Subject) -> bool:
    """Return whether ``subject`` is a valid subscription subject (PRO-SUB-002).

    A valid subscription subject has no empty tokens and uses ``>`` only as its last token.
    """
    parts = subject.split(DOT)
    return b"" not in parts and ANY_REST not in parts[:-1]


def has_no_empty_tokens(subject: Subject) -> bool:
    """Return whether ``subject`` has no empty token, treating ``*`` and ``>`` as ordinary tokens (PRO-SUB-003)."""
    return subject != b"" and not subject.startswith(DOT) and not subject.endswith(DOT) and subject.find(b"..") < 0


def is_valid_literal(subject: Subject) -> bool:
    """Return whether ``subject`` is a valid literal, with no empty tokens and no wildcards (PRO-SUB-003)."""
    if _STAR not in subject and _ANGLE not in subject:
        return has_no_empty_tokens(subject)
    parts = subject.split(DOT)
    return b"" not in parts and ANY_TOKEN not in parts and ANY_REST not in parts


def is_valid_config_subject(subject: Subject) -> bool:
    """Return whether ``subject`` is a valid pattern without whitespace, as JetStream requires (PRO-SUB-004)."""
    return is_valid_pattern(subject) and not any(blank in subject for blank in _BLANKS)


def is_publishable(subject: Subject) -> bool:
    """Return whether a subject taken from a header is a valid literal that contains no whitespace."""
    return is_valid_literal(subject) and not any(blank in subject for blank in _BLANKS)


def is_server_handled_subject(subject: Subject) -> bool:
    """Return whether a server would treat a message on ``subject`` as a request, ack or reply (CON-CFG-020).

    Users must not be able to direct server output to the server's own API subjects, for example through
    ``deliver_subject``. A message that the server sent to its own API would be processed with the server's privileges.
    """
    parts = subject.split(DOT)
    if parts[0] != _JETSTREAM:
        return parts[0] in _ROUTED and len(parts) > 1
    return any(part in _SERVICES for part in parts[1:2]) or parts[2:3] == [_API]


def matches(pattern: Subject, literal: Subject) -> bool:
    """Return whether ``pattern`` matches ``literal`` (PRO-SUB-001).

    In ``literal``, the tokens ``*`` and ``>`` are treated as ordinary tokens. A literal with an empty token matches no
    pattern (PRO-SUB-003).
    """
    if len(pattern) > len(literal):  # A wildcard is no longer than a token, so a huge pattern costs nothing.
        return False
    given = literal.split(DOT)
    return b"" not in given and matches_tokens(pattern, given)


def matches_tokens(pattern: Subject, given: list[bytes]) -> bool:
    """Return whether ``pattern`` matches the tokens of a subject. An empty token counts like any other token."""
    wanted = pattern.split(DOT, len(given))
    if wanted[-1] == ANY_REST:
        if len(given) < len(wanted):
            return False
        wanted.pop()
    elif len(given) != len(wanted):
        return False
    return all(token in (given[index], ANY_TOKEN) for index, token in enumerate(wanted))


def patterns_overlap(first: Subject, second: Subject) -> bool:
    """Return whether at least one literal subject matches both patterns (PRO-SUB-009).

    Some requests are not validated first, so a pattern may have an empty token, or a ``>`` before its last token.
    """
    left, right = first.split(DOT), second.split(DOT)
    has_literal = _is_literal(left) or _is_literal(right)
    for one, other in zip(left, right, strict=False):
        if has_literal and ANY_REST in (one, other):
            return True
        if not one or not other or (one != other and _is_literal([one, other])):
            return False
    return len(left) == len(right) or ANY_REST in (left if len(left) < len(right) else right)


def is_subset(inner: Subject, outer: Subject) -> bool:
    """Return whether every literal subject that matches ``inner`` also matches ``outer``."""
    most = min(len(inner), len(outer)) + 1  # The shorter pattern has no more tokens than this.
    narrow, wide = inner.split(DOT, most), outer.split(DOT, most)
    for index, token in enumerate(wide):
        if index == len(narrow):
            return False
        if token == ANY_REST:
            return True
        if narrow[index] == ANY_REST or token not in (narrow[index], ANY_TOKEN):
            return False
    return len(narrow) == len(wide)


def _is_literal(parts: list[bytes]) -> bool:
    return ANY_TOKEN not in parts and ANY_REST not in parts
