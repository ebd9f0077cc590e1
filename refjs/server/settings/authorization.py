"""Parses the ``authorization`` block, which defines a token, users or an auth callout (CFG-TOP-003)."""

from typing import Final, final

from refjs.configuration.values import Value
from refjs.core.account.claims.nkey import Role, is_public_key
from refjs.core.account.config import CalloutConfig, Permissions, UserConfig
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.quoting import go_quote
from refjs.core.types.units import SECOND, Nanos
from refjs.server.settings.block import MAP, Block, Notes, format_value_like_go, wrong_type_message
from refjs.server.settings.rights import parse_permissions
from refjs.server.settings.users import parse_users

DEFAULT_TIMEOUT: Final = 2 * SECOND
_TIMEOUT_HIGH: Final = 60 * SECOND


@final
@dataclass(frozen=True, slots=True)
class Authorization:
    """The settings of an ``authorization`` block."""

    user: str = ""
    password: str = ""
    token: str = ""
    timeout: Nanos = DEFAULT_TIMEOUT
    timeout_said: bool = False
    """Whether the authentication timeout was set explicitly.

    If no authentication timeout is configured, the server derives one from the TLS handshake timeout.
    """
    users: tuple[UserConfig, ...] = ()
    default_permissions: Permissions | None = None
    callout: CalloutConfig | None = None


def parse_authorization_block(value: Value | None, notes: Notes) -> Authorization:
    """Parse the ``authorization`` block."""
    if value is None:
        return Authorization()
    if not isinstance(value.content, dict):
        notes.add_error(value.location, wrong_type_message(value, MAP))
        return Authorization()
    block = Block(value, notes)
    limit, timeout_said = parse_auth_timeout(block, "authorization")
    listed, rights = (
        block.take_field("users"),
        block.take_field("default_permissions", "default_permission", "permissions"),
    )
    callout = block.take_field("auth_callout", "auth_hook")
    found = Authorization(
        block.take_string("user", "username"),
        block.take_string("pass", "password"),
        block.take_string("token"),
        limit,
        timeout_said,
        () if listed is None else parse_users(listed, notes),
        None if rights is None else parse_permissions(rights, notes),
        None if callout is None else _parse_callout(callout, notes),
    )
    block.take_unsupported_switch("proxy_required")
    block.report_unknown_fields()
    return found


def parse_auth_timeout(block: Block, where: str) -> tuple[Nanos, bool]:
    """Return the authentication timeout and whether it is configured. More than one minute causes a warning."""
    limit, value = block.take_timeout("timeout", DEFAULT_TIMEOUT, where=where)
    if value is not None and limit > _TIMEOUT_HIGH:
        shown = format_value_like_go(value.content)
        seconds = f"{limit // SECOND}.{limit % SECOND // 1_000:06d}"
        block.notes.add_warning(
            value.location,
            f'invalid use of field "timeout": timeout of {shown} ({seconds} seconds) is high, consider keeping it '
            "under 60 seconds. possibly caused by unquoted duration; use '1m' instead of 1m, for example",
        )
    return limit, value is not None


def check_method_conflicts(auth: Authorization, value: Value, notes: Notes, *, accounts: bool) -> None:
    """Report conflicting authentication methods. ``accounts`` is true if any account also defines users."""
    if auth.user and auth.token:
        notes.add_error(value.location, "Cannot have a user/pass and token")
    if auth.user and (auth.users or accounts):
        notes.add_error(value.location, "Can not have a single user/pass and a users array")
    if auth.token and auth.users:
        notes.add_error(value.location, "Can not have a token and a users array")


def _parse_callout(value: Value, notes: Notes) -> CalloutConfig | None:
    if not isinstance(value.content, dict):
        notes.add_error(
            value.location,
            f"Expected authorization callout to be a map/struct, got {format_value_like_go(value.content)}",
        )
        return None
    block = Block(value, notes, "Unknown field {} parsing authorization callout")
    anywhere = block.first_unparsed_location()
    account = block.take_string("account", "acc")
    issuer = _parse_callout_public_key(block, ("issuer",), Role.ACCOUNT, "user to be a valid public account nkey")
    xkey = _parse_callout_public_key(block, ("key", "xkey"), Role.CURVE, "xkey to be a valid public xkey")
    auth_users = _parse_name_list(block, ("auth_users", "users"), "auth_users")
    allowed = _parse_name_list(block, ("allowed_accounts",), "allowed accounts")
    well_typed = block.is_valid
    block.report_unknown_fields()
    if not well_typed:
        return None
    if issuer is None:
        notes.add_error(anywhere, "Authorization callouts require an issuer to be specified")
        return None
    if not auth_users:
        notes.add_error(anywhere, "Authorization callouts require authorized users to be specified")
    return CalloutConfig(issuer, account or "$G", auth_users, xkey or "", allowed)


def _parse_callout_public_key(block: Block, names: tuple[str, ...], role: Role, what: str) -> str | None:
    value = block.take_field(*names)
    if value is None:
        return None
    if not isinstance(value.content, str):
        block.add_error(value, wrong_type_message(value, "string"))
        return ""
    if not is_public_key(value.content, role):
        block.add_error(value, f"Expected callout {what}, got {go_quote(value.content)}")
    return value.content


def _parse_name_list(block: Block, names: tuple[str, ...], what: str) -> tuple[str, ...]:
    value = block.peek_field(*names)
    if value is not None and not isinstance(value.content, list):
        block.take_field(*names)
        block.add_error(value, f"Expected {what} field to be an array, got *conf.token")
        return ()
    return tuple(name for name, _ in block.take_strings_with_locations(*names) or ())
