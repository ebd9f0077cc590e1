"""Parses a user's publish and subscribe permissions (CFG-TOP-004, PRO-PRM-001)."""

from typing import Final

from refjs.configuration.values import Value
from refjs.core.account.config import Permissions, ResponseRule, SubjectRule
from refjs.core.subject.grammar import is_valid_pattern
from refjs.core.types.quoting import go_quote
from refjs.core.types.time_text import parse_duration
from refjs.server.settings.block import Block, Notes, format_value_like_go, go_type_name, invalid_duration_message

_DEFAULT_RULE: Final = ResponseRule()
_SUBJECT_AND_QUEUE: Final = 2


def parse_permissions(value: Value, notes: Notes, *, bare: bool = False) -> Permissions:
    """Parse a ``permissions`` block.

    If ``bare`` is true and the value is not a map, the error is reported without a file location.
    """
    if not isinstance(value.content, dict):
        note = notes.add_error_without_location if bare else notes.add_error
        note(value.location, f"Expected permissions to be a map/struct, got {format_value_like_go(value.content)}")
        return Permissions()
    block = Block(value, notes, "Unknown field {} parsing permissions")
    publish = _parse_subject_permissions(block.take_field("pub", "publish", "import"), notes, queues=False)
    subscribe = _parse_subject_permissions(block.take_field("sub", "subscribe", "export"), notes, queues=True)
    responses = _parse_allow_responses(block.take_field("allow_responses", "publish_allow_responses"), notes)
    block.report_unknown_fields()
    if responses is not None and publish.allow is None:
        # With ``allow_responses`` and no allow list, the user may only publish replies (PRO-PRM-006).
        publish = SubjectRule((), publish.deny)
    return Permissions(publish, subscribe, responses)


def _parse_subject_permissions(value: Value | None, notes: Notes, *, queues: bool) -> SubjectRule:
    if value is None:
        return SubjectRule()
    if not isinstance(value.content, dict):
        return SubjectRule(parse_subjects(value, notes, queues=queues, bare=True))
    block = Block(
        value, notes, "Unknown field name {} parsing subject permissions, only 'allow' or 'deny' are permitted"
    )
    allowed, denied = block.take_field("allow"), block.take_field("deny")
    block.report_unknown_fields()
    allow = None if allowed is None else parse_subjects(allowed, notes, queues=queues) or None
    deny = () if denied is None else parse_subjects(denied, notes, queues=queues)
    return SubjectRule(allow, deny)


def parse_subjects(value: Value, notes: Notes, *, queues: bool = False, bare: bool = False) -> tuple[str, ...]:
    """Parse a subject or a list of subjects. With ``queues``, each subject may be followed by a queue group name."""
    note = notes.add_error_without_location if bare else notes.add_error
    found: list[str] = []
    match value.content:
        case str():
            found.append(value.content)
        case list():
            for item in value.content:
                if isinstance(item.content, str):
                    found.append(item.content)
                else:
                    notes.add_error(item.location, "Subject in permissions array cannot be cast to string")
        case _:
            kind = go_type_name(value.content)
            note(value.location, f"Expected subject permissions to be a subject, or array of subjects, got {kind}")
    wrong = next(
        (wrong for wrong in (_find_permission_entry_error(entry, queues=queues) for entry in found) if wrong), ""
    )
    if wrong:
        note(value.location, wrong)
    return tuple(found)


def _find_permission_entry_error(entry: str, *, queues: bool) -> str:
    """Return an error message for an invalid permission entry, or an empty string if the entry is valid."""
    words = entry.split()
    if queues and len(words) == _SUBJECT_AND_QUEUE:
        subject, queue = words
        if not is_valid_pattern(queue.encode()):
            return f"queue {go_quote(queue)} is not a valid queue"
        return "" if is_valid_pattern(subject.encode()) else f"subject {go_quote(subject)} is not a valid subject"
    if words == [entry] and is_valid_pattern(entry.encode()):
        return ""
    return f"subject {go_quote(entry)} is not a valid subject"


def _parse_allow_responses(value: Value | None, notes: Notes) -> ResponseRule | None:
    if value is None:
        return None
    match value.content:
        case bool():
            return _DEFAULT_RULE if value.content else None
        case dict():
            return _parse_response_rule(value, notes)
        case _:
            notes.add_error(value.location, "error parsing response permissions, expected a boolean or a map")
            return None


def _parse_response_rule(value: Value, notes: Notes) -> ResponseRule:
    block = Block(value, notes, "Unknown field {} parsing permissions")
    most = block.take_integer("max", "max_msgs", "max_messages", "max_responses")
    expires = _DEFAULT_RULE.expires
    limit = block.take_field("expires", "expiration", "ttl")
    if limit is not None:
        if not isinstance(limit.content, str):
            block.add_error(limit, "error parsing expires, not a duration string")
        else:
            duration = parse_duration(limit.content)
            if duration is None:
                block.add_error(limit, f"error parsing expires: {invalid_duration_message(limit.content)}")
            else:
                expires = duration or expires
    block.report_unknown_fields()
    return ResponseRule(most or _DEFAULT_RULE.max_msgs, expires)
