"""A fixed list of subject patterns that is matched in a time which does not depend on its length."""

from typing import Final, final

from refjs.core.subject.grammar import has_wildcards, is_valid_pattern, matches, patterns_overlap
from refjs.core.subject.interest import Interest
from refjs.core.types.units import Subject

_FEW: Final = 3
"""This many patterns are cheaper to compare one by one than to index."""


@final
class FilterSet:
    """The patterns of a consumer or a request. They need not be valid."""

    __slots__ = ("_literals", "_others", "_wildcards")

    def __init__(self, patterns: list[Subject]) -> None:
        self._literals: dict[Subject, None] | None = None
        self._wildcards: Interest[Subject] | None = None
        self._others = patterns
        if len(patterns) > _FEW:
            self._literals, self._wildcards, self._others = {}, Interest(), []
            for pattern in patterns:
                if not is_valid_pattern(pattern):
                    self._others.append(pattern)
                elif has_wildcards(pattern):
                    self._wildcards.insert(pattern, pattern)
                else:
                    self._literals[pattern] = None

    def matches(self, subject: Subject) -> bool:
        """Return whether one of the patterns matches ``subject``."""
        if self._literals is not None and subject in self._literals:
            return True
        if self._wildcards is not None and len(self._wildcards) and self._wildcards.find(subject)[0]:
            return True
        return bool(self._others) and any(matches(pattern, subject) for pattern in self._others)


def have_overlap(first: list[Subject], second: list[Subject]) -> bool:
    """Return whether a subject matches a pattern of each list, without comparing all pairs of valid patterns."""
    index: Interest[Subject] = Interest()
    invalid: list[Subject] = []
    for pattern in second:
        if is_valid_pattern(pattern):
            index.insert(pattern, pattern)
        else:
            invalid.append(pattern)
    for pattern in first:
        candidates = [*index.overlapping_patterns(pattern), *invalid] if is_valid_pattern(pattern) else second
        if any(patterns_overlap(pattern, other) for other in candidates):
            return True
    return False
