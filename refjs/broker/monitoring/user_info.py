"""The response to a client's request for its own user information (EVT-REQ-005, PRO-ACC-009)."""

from __future__ import annotations

from refjs.account.config import Permissions, SubjectRule
from refjs.engine.client_info import user_of
from refjs.engine.connection import Connection
from refjs.types.json_members import Members
from refjs.types.units import SECOND, Nanos


def user_info_json(connection: Connection, now: Nanos) -> str:
    """Return a connection's user and account as JSON, along with any permissions and login expiry."""
    admitted = connection.admitted
    members = Members()
    members.text("user", user_of(connection))
    members.text("account", connection.account.name)
    members.text("account_name", connection.account.tag)
    if admitted is not None and admitted.by_callout:
        members.text("user_name", admitted.user)
    elif admitted is not None and admitted.claims is not None:
        members.optional_text("user_name", admitted.claims.claims.name)
    if admitted is not None and admitted.permissions not in (None, Permissions()):
        members.raw("permissions", _permissions_json(admitted.permissions))
    if admitted is not None and admitted.expires is not None:
        members.number("expires", max(admitted.expires - now, 0) // SECOND * SECOND)
    return members.to_json()


def _permissions_json(permissions: Permissions) -> str:
    members = Members()
    members.raw("publish", _subject_rule_json(permissions.publish))
    members.raw("subscribe", _subject_rule_json(permissions.subscribe))
    if permissions.responses is not None:
        members.raw("responses", f'{{"max":{permissions.responses.max_msgs},"ttl":{permissions.responses.expires}}}')
    return members.to_json()


def _subject_rule_json(rule: SubjectRule) -> str:
    members = Members()
    members.optional_texts("allow", list(rule.allow or ()))
    members.optional_texts("deny", list(rule.deny))
    return members.to_json()
