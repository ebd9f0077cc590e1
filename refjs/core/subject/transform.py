"""Subject transforms, which rewrite subjects from a source pattern to a destination (STR-TRF, PRO-ACC-005, ADR-30).

Account mappings, imports and stream transforms all use this module. In a destination, ``$1`` and ``{{wildcard(1)}}``
insert the token matched by the source's first ``*``. The other mapping functions compute new tokens from the matched
tokens. A final ``>`` inserts the tokens matched by the source's ``>``.
"""

from collections.abc import Sequence
from typing import Final, final

from refjs.core.subject.functions import Fault, WildcardPositions, is_function_call, parse_function_call, parse_integer
from refjs.core.subject.grammar import ANY_REST, ANY_TOKEN, is_valid_pattern, matches
from refjs.core.subject.parts import Literal, Part, Rest, Wildcard
from refjs.core.types.rng import Rng
from refjs.core.types.units import Subject

INVALID_SUBJECT: Final = "invalid subject"
INVALID_DESTINATION: Final = "invalid mapping destination: "
_MISPLACED: Final = Fault("invalid transform")
_UNKNOWN: Final = Fault("unknown function")
_BLANKS: Final = (b"\t", b"\n", b"\f", b"\r", b" ")


@final
class Transform:
    """A validated subject transform. Use ``parse_transform`` to create an instance."""

    __slots__ = ("destination", "parts", "source")

    def __init__(self, source: Subject, destination: Subject, parts: Sequence[Part]) -> None:
        self.source = source
        self.destination = destination
        self.parts = list(parts)

    def matches(self, subject: Subject) -> bool:
        """Return whether ``subject`` matches the transform's source pattern."""
        return matches(self.source, subject)

    def apply(self, subject: Subject, rng: Rng) -> Subject | None:
        """Return the transformed subject, or None if ``subject`` does not match the source pattern."""
        return self.rewrite_subject(subject, rng) if matches(self.source, subject) else None

    def rewrite_subject(self, subject: Subject, rng: Rng) -> Subject:
        """Transform a subject that matches the source pattern. The result may contain empty tokens (STR-TRF-006)."""
        tokens = subject.split(b".")
        return b".".join([part.render_tokens(tokens, rng) for part in self.parts])


def parse_transform(source: Subject, destination: Subject) -> Transform | str:
    """Parse a transform, or return nats-server's error message if it is invalid (STR-TRF-004, STR-TRF-005)."""
    parts = destination.split(b".")
    if wrong := _find_syntax_error(parts):
        return INVALID_DESTINATION + wrong
    if not is_valid_pattern(source) or ANY_TOKEN in parts:
        return INVALID_SUBJECT
    tokens = source.split(b".")
    if (tokens[-1] == ANY_REST) != (parts[-1] == ANY_REST):
        return INVALID_SUBJECT
    positions = WildcardPositions(tokens)
    resolved: list[Part] = []
    for token in parts:
        part = Rest(len(tokens) - 1) if token == ANY_REST else _parse_destination_token(token, positions)
        if isinstance(part, Fault):
            return INVALID_DESTINATION + part.text(token)
        resolved.append(part)
    return Transform(source, destination, resolved)


def _find_syntax_error(parts: list[bytes]) -> str:
    """Return the syntax error in a destination, or an empty string if the destination is well-formed."""
    for position, token in enumerate(parts):
        if not token:
            return _MISPLACED.reason
        if position and parts[position - 1] == ANY_REST:
            return _MISPLACED.text(token)
        if is_function_call(token):
            if parse_function_call(token) is None:
                return _UNKNOWN.text(token)
        elif any(blank in token for blank in _BLANKS):
            return _MISPLACED.reason
    return ""


def _parse_destination_token(token: bytes, positions: WildcardPositions) -> Part | Fault:
    if is_function_call(token):
        call = parse_function_call(token)
        assert call is not None, "a well-formed call must name a known function"
        return call.resolve_to_part(positions)
    index = parse_integer(token[1:]) if token.startswith(b"$") else None
    if index is None:
        return Literal(token)
    position = positions.token_position(index)
    return position if isinstance(position, Fault) else Wildcard(position)
