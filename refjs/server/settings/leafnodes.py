"""Parses the ``leafnodes`` block (CFG-LEAF-001)."""

import os
import re
from typing import Final

from refjs.configuration.options import LeafConfig, LeafRemote, LeafUser
from refjs.configuration.values import Location, Value
from refjs.core.account.claims.nkey import NkeyError, Role, decode_seed, is_public_key
from refjs.core.account.config import UserConfig
from refjs.core.types.quoting import go_quote
from refjs.core.types.units import SECOND, Nanos
from refjs.server.settings.addresses import read_leafnode_address
from refjs.server.settings.authorization import parse_auth_timeout
from refjs.server.settings.block import MAP, Block, Notes, format_value_like_go, go_type_name, wrong_type_message
from refjs.server.settings.cluster import compression, write_timeout
from refjs.server.settings.rights import parse_subjects
from refjs.server.settings.tls import parse_tls_config
from refjs.server.settings.urls import parse_url, redact_url
from refjs.support.redaction import REDACTED

_VERSION: Final = re.compile("([0-9]+)[.]([0-9]+)[.]([0-9]+)(-[0-9A-Za-z.-]+)?")
_OLDEST: Final = (2, 8)


def parse_leafnodes_block(value: Value | None, notes: Notes) -> LeafConfig | None:
    """Parse the ``leafnodes`` block."""
    if value is None:
        return None
    if not isinstance(value.content, dict):
        notes.add_error(value.location, f"Expected map to define a leafnode, got {go_type_name(value.content)}")
        return None
    block = Block(value, notes)
    where = read_leafnode_address(block)
    auth = _parse_authorization(block.take_field("authorization"), notes)
    remotes = block.take_field("remotes")
    dial_timeout = block.take_positive_duration("dial_timeout", default=0)
    write_timeout(block)
    config = LeafConfig(
        host=where.host or "",
        port=where.port,
        advertise=block.take_string("advertise", "leafnode_advertise"),
        no_advertise=block.take_bool("no_advertise"),
        user=auth.user,
        password=auth.password,
        nkey=auth.nkey,
        account=auth.account,
        users=auth.users,
        auth_timeout=auth.auth_timeout,
        tls=parse_tls_config(block.take_field("tls"), notes),
        remotes=() if remotes is None else _parse_remotes(remotes, notes, dial_timeout),
        reconnect=block.take_positive_duration(
            "reconnect", "reconnect_delay", "reconnect_interval", default=SECOND, called="reconnect"
        ),
        min_version=_parse_min_version(block),
        compression=compression(block),
        isolate_leafnode_interest=block.take_bool("isolate_leafnode_interest", "isolate"),
        write_deadline=block.take_duration("write_deadline"),
        ping_interval=block.take_duration("ping_interval"),
        ping_max=block.take_integer("ping_max"),
    )
    block.report_unknown_fields()
    return config


def _parse_min_version(block: Block) -> str:
    location = block.field_location("min_version", "minimum_version")
    version = block.take_string("min_version", "minimum_version")
    if not version:
        return ""
    parts = _VERSION.fullmatch(version)
    if parts is None:
        block.notes.add_error(location, "invalid leafnode's minimum version: invalid semver")
    elif (int(parts[1][:9]), int(parts[2][:9])) < _OLDEST:
        block.notes.add_error(location, "the minimum version should be at least 2.8.0")
    return version


# -- users ---------------------------------------------------------------------------------------------------


def _parse_authorization(value: Value | None, notes: Notes) -> LeafConfig:
    if value is None:
        return LeafConfig()
    if not isinstance(value.content, dict):
        notes.add_error(value.location, wrong_type_message(value, MAP))
        return LeafConfig()
    block = Block(value, notes)
    listed, key_at = block.take_field("users"), block.field_location("nkey")
    auth = LeafConfig(
        user=block.take_string("user", "username"),
        password=block.take_string("pass", "password"),
        nkey=block.take_string("nkey"),
        account=block.take_string("account"),
        users=() if listed is None else _parse_users(listed, notes),
        auth_timeout=parse_auth_timeout(block, "leafnode authorization")[0],
    )
    block.take_unsupported_switch("proxy_required")
    block.report_unknown_fields()
    if auth.nkey and not is_public_key(auth.nkey, Role.USER):
        notes.add_error(key_at, "Not a valid public nkey for leafnode authorization")
    if auth.user and auth.users:
        notes.add_error(value.location, "can not have a single user/pass and a users array")
    seen: set[str] = set()
    for user in auth.users:
        if user.name and user.name in seen:
            notes.add_error(value.location, f"duplicate user {go_quote(user.name)} detected in leafnode authorization")
        seen.add(user.name)
    return auth


def _parse_users(value: Value, notes: Notes) -> tuple[LeafUser, ...]:
    if not isinstance(value.content, list):
        notes.add_error(
            value.location, f"Expected users field to be an array, got {format_value_like_go(value.content)}"
        )
        return ()
    found: list[LeafUser] = []
    for entry in value.content:
        if not isinstance(entry.content, dict):
            notes.add_error(
                entry.location, f"Expected user entry to be a map/struct, got {format_value_like_go(entry.content)}"
            )
            continue
        block = Block(entry, notes)
        user = UserConfig(block.take_string("user", "username"), block.take_string("pass", "password"))
        found.append(LeafUser(user.name, user.password, "", block.take_string("account")))
        block.take_unsupported_switch("proxy_required")
        block.report_unknown_fields()
    return tuple(found)


# -- remotes ------------------------------------------------------------------------------------------------


def _parse_remotes(value: Value, notes: Notes, dial_timeout: Nanos) -> tuple[LeafRemote, ...]:
    if not isinstance(value.content, list):
        notes.add_error(value.location, f"Expected remotes field to be an array, got {go_type_name(value.content)}")
        return ()
    found: list[LeafRemote] = []
    for entry in value.content:
        if isinstance(entry.content, dict):
            found.append(_parse_remote(entry, notes, dial_timeout))
        else:
            shown = format_value_like_go(entry.content)
            notes.add_error(entry.location, f"Expected remote leafnode entry to be a map/struct, got {shown}")
    return tuple(found)


def _parse_remote(value: Value, notes: Notes, dial_timeout: Nanos) -> LeafRemote:
    block = Block(value, notes)
    denied_imports = block.take_field("deny_imports", "deny_import")
    denied_exports = block.take_field("deny_exports", "deny_export")
    _check_cluster_migrate_setting(block)
    needs_proxy = _parse_unsupported_proxy(block)
    remote = LeafRemote(
        urls=_parse_urls(block),
        account=block.take_string("account", "local"),
        credentials=_parse_credentials_path(block),
        nkey=_parse_nkey_seed(block),
        tls=parse_tls_config(block.take_field("tls"), notes, outgoing=True),
        hub=block.take_bool("hub"),
        deny_imports=() if denied_imports is None else parse_subjects(denied_imports, notes),
        deny_exports=() if denied_exports is None else parse_subjects(denied_exports, notes),
        no_randomize=block.take_bool("no_randomize", "dont_randomize"),
        compression=compression(block),
        websocket_compression=block.take_bool(
            "ws_compress", "ws_compression", "websocket_compress", "websocket_compression"
        ),
        websocket_no_masking=block.take_bool("ws_no_masking", "websocket_no_masking"),
        first_info_timeout=block.take_positive_duration("first_info_timeout", default=SECOND),
        disabled=block.take_bool("disabled") or needs_proxy,
        isolate=block.take_bool("isolate_leafnode_interest", "isolate"),
        request_isolation=block.take_bool("request_isolation"),
        ignore_discovered_servers=block.take_bool("ignore_discovered_servers"),
        dial_timeout=block.take_positive_duration("dial_timeout", default=dial_timeout),
    )
    block.report_unknown_fields()
    return remote


def _parse_credentials_path(block: Block) -> str:
    """Return the path of the credentials file, with a leading ``~`` and environment variables expanded."""
    path = block.take_file_path("credentials", "creds")
    return path if "\0" in path else os.path.expanduser(os.path.expandvars(path))  # noqa: PTH111 - works without a home directory


def _parse_urls(block: Block) -> tuple[str, ...]:
    urls: list[tuple[str, Location]] = []
    for name in ("url", "urls"):
        value = block.peek_field(name)
        if value is None:
            continue
        if isinstance(value.content, list):
            urls += block.take_strings_with_locations(name) or ()
            continue
        block.take_field(name)
        if isinstance(value.content, str):
            urls.append((value.content, value.location))
        else:
            shown = format_value_like_go(value.content)
            block.add_error(value, f"Expected remote leafnode url to be an array or string, got {shown}")
    for url, location in urls:
        if parse_url(url) is None:
            block.notes.add_error(location, f'error parsing leafnode url ["{redact_url(url)}"]')
    return tuple(url for url, _ in urls)


def _parse_nkey_seed(block: Block) -> str:
    value = block.take_field("nkey", "seed")
    if value is None:
        return ""
    if not isinstance(value.content, str):
        block.add_error(value, wrong_type_message(value, "string"))
        return ""
    try:
        decode_seed(value.content)
    except NkeyError:
        block.add_error(value, f"Remote leafnode nkey is not a valid seed: {go_quote(REDACTED)}")
    return value.content


def _check_cluster_migrate_setting(block: Block) -> None:
    """Validate the ``jetstream_cluster_migrate`` setting, which refjs does not support.

    In nats-server, ``jetstream_cluster_migrate`` moves stream leadership away from a leaf node that has lost its hub
    connection.
    """
    value = block.take_field("jetstream_cluster_migrate", "js_cluster_migrate")
    if value is not None and not isinstance(value.content, bool | dict):
        kind = go_type_name(value.content)
        block.notes.add_error_without_location(
            value.location, f"Expected boolean or map for jetstream_cluster_migrate, got {kind}"
        )
    elif value is not None and value.content is not False:
        block.notes.add_unsupported(value.location, "jetstream_cluster_migrate")


def _parse_unsupported_proxy(block: Block) -> bool:
    """Return whether a leaf node remote is configured to use a proxy.

    refjs does not support proxies. With ``--ignore_unsupported``, it disables such a remote instead of connecting to
    the hub directly.
    """
    value = block.take_field("proxy")
    if value is not None and not isinstance(value.content, dict):
        block.add_error(value, f"Expected proxy to be a map, got {go_type_name(value.content)}")
    elif value is not None and value.content:
        block.notes.add_unsupported(value.location, "a leafnode remote behind a proxy")
        return True
    return False
