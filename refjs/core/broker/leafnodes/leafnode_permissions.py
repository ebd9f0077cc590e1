"""The subjects that may cross a leaf node connection in one direction (LEAF-PRM-001..004)."""

from typing import Final, final

from refjs.core.account.config import SubjectRule
from refjs.core.broker.leafnodes import loop_detection
from refjs.core.subject.grammar import has_wildcards, matches, patterns_overlap
from refjs.core.types.units import Subject
from refjs.core.wire.leaf_info import SubjectList

NEVER: Final = (b"$JS.API.>", b"$KV.>", b"$OBJ.>")
"""The JetStream subjects that do not cross a leaf node connection by default (LEAF-PRM-004)."""

_NEVER_PREFIXES: Final = tuple([each.removesuffix(b">") for each in NEVER])
_KNOWN_MAX: Final = 1 << 12


def is_blocked_by_default(subject: Subject) -> bool:
    """Return whether messages on ``subject`` are blocked from crossing a leaf node connection by default."""
    return subject.startswith(_NEVER_PREFIXES) and any(matches(never, subject) for never in NEVER)


@final
class LeafPermissions:
    """The subject permissions for one direction of a leaf node connection.

    By default, only the JetStream API, key-value and object store subjects are denied.
    """

    def __init__(self) -> None:
        self._allow: list[Subject] | None = None
        self._deny: list[Subject] = list(NEVER)
        self._known: dict[Subject, bool] = {}
        self._is_default = True

    def allow_jetstream(self) -> None:
        """Remove the default restriction, but keep all configured ones."""
        self._deny = self._deny[len(NEVER) :]

    def restrict_to_subjects(self, subjects: list[str]) -> None:
        """Allow only ``subjects`` to cross the link."""
        self._allow, self._is_default = [subject.encode() for subject in subjects], False

    def deny_subjects(self, subjects: list[str]) -> None:
        """Add ``subjects`` to the deny list."""
        self._deny += [subject.encode() for subject in subjects]
        self._is_default = self._is_default and not subjects

    def apply_allow_deny_lists(self, subjects: SubjectList | None) -> None:
        """Apply the allow and deny lists from the leaf node handshake, unless ``subjects`` is None."""
        if subjects is not None:
            if subjects.allow is not None:
                self.restrict_to_subjects(subjects.allow)
            self.deny_subjects(subjects.deny)

    def allows_subject(self, subject: Subject) -> bool:
        """Return whether a message on ``subject`` may cross the link."""
        if self._is_default and not subject.startswith(_NEVER_PREFIXES):  # Each ack has a new subject.
            return True
        known = self._known.get(subject)
        if known is None:
            if len(self._known) >= _KNOWN_MAX:
                self._known.clear()
            known = self._is_allowed(subject)
            self._known[subject] = known
        return known

    def _is_allowed(self, subject: Subject) -> bool:
        if subject.startswith(loop_detection.PREFIX):
            return True
        if self._allow is not None and not any(matches(pattern, subject) for pattern in self._allow):
            return False
        return not any(matches(pattern, subject) for pattern in self._deny)

    def allows_any_matching_subject(self, pattern: Subject) -> bool:
        """Return whether any subject that matches ``pattern`` may cross the leaf node connection.

        A pattern that contains wildcards is checked only against the allow list, not against the deny list.
        """
        if pattern.startswith(loop_detection.PREFIX):
            return True
        if self._allow is not None and not any(patterns_overlap(pattern, allowed) for allowed in self._allow):
            return False
        return has_wildcards(pattern) or not any(matches(denied, pattern) for denied in self._deny)


def rule_to_allow_deny_lists(rule: SubjectRule, *, responses: bool = False) -> SubjectList | None:
    """Convert a user's permission rule to the allow and deny lists that are sent to a leaf node in INFO.

    Queue names are removed from the allow and deny lists. Return None if the permission rule allows every subject.

    Response permissions (``allow_responses``) do not apply across a leaf node connection. A leaf node user who has
    response permissions but no allow list therefore cannot publish anything (LEAF-PRM-005).
    """
    if not rule.allow and not rule.deny and not responses:
        return None
    allow = [entry.split()[0] for entry in rule.allow or ()]
    return SubjectList(allow if allow or responses else None, [entry.split()[0] for entry in rule.deny])
