"""Validation of the subjects in JWT permissions, with nats-server's error messages (PRO-PRM-009)."""

from typing import Final

from refjs.core.account.config import Permissions
from refjs.core.types.quoting import go_quote

_SUBJECT_AND_QUEUE: Final = 2


def find_permission_errors(permissions: Permissions) -> list[str]:
    """Return all validation errors in a JWT's permissions.

    Permissions in configuration files are validated separately, with stricter rules.
    """
    found: list[str] = []
    subscribe, publish = permissions.subscribe, permissions.publish
    for entry in (*(subscribe.allow or ()), *subscribe.deny):
        found += _find_permission_entry_errors(entry, may_name_queue=True)
    for entry in (*(publish.allow or ()), *publish.deny):
        found += _find_permission_entry_errors(entry, may_name_queue=False)
    return found


def _find_permission_entry_errors(entry: str, *, may_name_queue: bool) -> list[str]:
    words = entry.split(" ")
    if len(words) > _SUBJECT_AND_QUEUE:
        return [f"Permission Subject {go_quote(entry)} contains too many spaces"]
    found = [fault for word in words for fault in _find_subject_errors(word)]
    if len(words) == _SUBJECT_AND_QUEUE and not may_name_queue:
        found.append(f"Permission Subject {go_quote(entry)} is not allowed to contain queue")
    return found


def _find_subject_errors(subject: str) -> list[str]:
    if not subject:
        return ["subject cannot be empty"]
    found: list[str] = []
    if subject.startswith(".") or subject.endswith("."):
        found.append(f"subject {go_quote(subject)} cannot start or end with a `.`")
    if ".." in subject:
        found.append(f"subject {go_quote(subject)} cannot contain consecutive `.`")
    return found
