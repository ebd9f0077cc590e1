"""The response to a client's request for its own user information (EVT-REQ-005, PRO-ACC-009)."""

from refjs.core.account.config import Permissions, SubjectRule
from refjs.core.engine.client_info import redacted_login_user
from refjs.core.engine.connection import Connection
from refjs.core.types.json_members import Members
from refjs.core.types.units import SECOND, Nanos


def user_info_json(connection: Connection, now: Nanos) -> str:
    """Return a connection's user and account as JSON, along with any permissions and login expiry."""
    admitted = connection.admitted
    members = Members()
    members.text("user", redacted_login_user(connection))
    members.text("account", connection.account.name)
    members.text("account_name", connection.account.tag)
    if admitted is not None and admitted.by_callout:
        members.text("user_name", admitted.user)
    elif admitted is not None and admitted.claims is not None:
        members.add_string_if_set("user_name", admitted.claims.claims.name)
    if admitted is not None and admitted.permissions not in (None, Permissions()):
        members.add_raw_json("permissions", _permissions_json(admitted.permissions))
    if admitted is not None and admitted.expires is not None:
        members.number("expires", max(admitted.expires - now, 0) // SECOND * SECOND)
    return members.to_json()


def _permissions_json(permissions: Permissions) -> str:
    members = Members()
    members.add_raw_json("publish", _subject_rule_json(permissions.publish))
    members.add_raw_json("subscribe", _subject_rule_json(permissions.subscribe))
    if permissions.responses is not None:
        members.add_raw_json(
            "responses", f'{{"max":{permissions.responses.max_msgs},"ttl":{permissions.responses.expires}}}'
        )
    return members.to_json()


def _subject_rule_json(rule: SubjectRule) -> str:
    members = Members()
    members.add_strings_if_set("allow", list(rule.allow or ()))
    members.add_strings_if_set("deny", list(rule.deny))
    return members.to_json()
