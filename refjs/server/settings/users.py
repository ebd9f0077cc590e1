"""Parses the users of the ``authorization`` block and of accounts (CFG-TOP-004)."""

from dataclasses import replace
from typing import Final

from refjs.configuration.values import Value
from refjs.core.account.claims.nkey import Role, is_public_key
from refjs.core.account.config import ConnectionType, Permissions, UserConfig
from refjs.server.settings.block import Block, Notes, format_value_like_go
from refjs.server.settings.rights import parse_permissions

_TYPES: Final = {kind.value: kind for kind in ConnectionType}


def parse_users(value: Value, notes: Notes, *, bare: bool = False) -> tuple[UserConfig, ...]:
    """Parse an array of users.

    If ``bare`` is true and the value is not an array, the error is reported without a file location.
    """
    if not isinstance(value.content, list):
        note = notes.add_error_without_location if bare else notes.add_error
        note(value.location, f"Expected users field to be an array, got {format_value_like_go(value.content)}")
        return ()
    found: list[UserConfig] = []
    for entry in value.content:
        before = len(notes)
        if isinstance(entry.content, dict):
            user = _parse_user(entry, notes)
            found += [user] if len(notes) == before else []
        else:
            notes.add_error(
                entry.location, f"Expected user entry to be a map/struct, got {format_value_like_go(entry.content)}"
            )
    return tuple(found)


def _parse_user(value: Value, notes: Notes) -> UserConfig:
    block = Block(value, notes)
    anywhere = block.first_unparsed_location()
    name, password = block.take_string("user", "username"), block.take_string("pass", "password")
    key_at = block.field_location("nkey")
    nkey = block.take_string("nkey")
    rights = block.take_field("permissions", "permission", "authorization")
    user = UserConfig(
        name,
        password,
        nkey,
        None if rights is None else parse_permissions(rights, notes),
        connection_types(block),
    )
    block.take_unsupported_switch("proxy_required")
    well_typed = block.is_valid
    block.report_unknown_fields()
    if not well_typed:
        return user
    if nkey and not is_public_key(nkey, Role.USER):
        notes.add_error(key_at, "Not a valid public nkey for a user")
    elif nkey and (name or password):
        notes.add_error(anywhere, "Nkey users do not take usernames or passwords")
    elif not nkey and not name:
        notes.add_error(anywhere, "User entry requires a user")
    return user


def connection_types(block: Block) -> frozenset[ConnectionType]:
    """Parse the connection types that a user is allowed to use (PRO-AUT-009)."""
    aliases = ("allowed_connection_types", "connection_types", "clients")
    location = block.field_location(*aliases)
    names = [name.upper() for name in block.take_strings(*aliases, of="allowed connection types") or ()]
    unknown = [name for name in names if name not in _TYPES]
    if unknown:
        listed = " ".join(f'"{name}"' for name in unknown)
        block.notes.add_error(location, f"invalid connection types [{listed}]")
    return frozenset(_TYPES[name] for name in names if name in _TYPES)


def with_defaults(found: tuple[UserConfig, ...], default: Permissions | None) -> tuple[UserConfig, ...]:
    """Apply the default permissions to each user that has no permissions configured (PRO-PRM-008)."""
    if default is None:
        return found
    return tuple(user if user.permissions is not None else replace(user, permissions=default) for user in found)
