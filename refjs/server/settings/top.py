"""Converts a whole configuration file into ``ServerOptions``, reporting all errors at once (CFG-GRM-008)."""

import os
from dataclasses import replace
from typing import Final

from refjs.configuration.digest import compute_config_digest
from refjs.configuration.options import (
    MAX_CONTROL_LINE,
    MAX_PAYLOAD,
    MAX_PENDING,
    Limits,
    ServerOptions,
)
from refjs.configuration.parser import encoding_hint, parse_file
from refjs.configuration.ports import DEFAULT_PORT
from refjs.configuration.values import ConfigError, Location, Value
from refjs.core.account.config import (
    GLOBAL,
    SYSTEM,
    AccountConfig,
    JetStreamLimits,
    MappingConfig,
    SecurityConfig,
    UserConfig,
)
from refjs.core.types.quoting import go_quote
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import SECOND, Nanos
from refjs.server.settings.accounts import accounts
from refjs.server.settings.addresses import read_listen_address
from refjs.server.settings.authorization import Authorization, check_method_conflicts, parse_authorization_block
from refjs.server.settings.block import Block, Notes, go_type_name, iter_map_entries, wrong_type_message
from refjs.server.settings.cluster import parse_cluster_block, write_timeout
from refjs.server.settings.imports import check_imports_and_exports, expand_account_hashes
from refjs.server.settings.jetstream import JetStreamBlock, parse_jetstream_block
from refjs.server.settings.leafnodes import parse_leafnodes_block
from refjs.server.settings.listeners import parse_monitor_config, parse_websocket_config
from refjs.server.settings.mappings import parse_subject_mappings
from refjs.server.settings.operator import allowed_algorithms, operator_mode
from refjs.server.settings.tls import parse_tls_config
from refjs.server.settings.unsupported import Tolerance, check_support, record_unsupported_settings
from refjs.support.input_files import read_input_file

_INT32_MAX: Final = (1 << 31) - 1
_JWT_CONNECT_LINE: Final = 65_536
_NO_CLIENTS: Final = -1
"""The value that nats-server reports if ``max_connections`` is 0. Such a server refuses every client."""
_LAME_DUCK_MIN: Final = 30 * SECOND
_DEFAULTS: Final = Limits()
_FLAGS_NOT_DONE: Final = ("js_api_reply_v2",)
EMPTY: Final = "config has no values or is empty"
"""nats-server's warning for an empty configuration file."""
_JETSTREAM_TWICE: Final = "Duplicate 'store_dir' configuration"


def read_config(path: str, store_dir: str = "", parsed: dict[str, Value] | None = None) -> ServerOptions:
    """Return the options of ``parse_config``. Also raise ``ConfigError`` for a setting that is unsafe to ignore."""
    return check_support(parse_config(path, store_dir, parsed), Tolerance.HARMLESS)


def parse_config(path: str, store_dir: str = "", parsed: dict[str, Value] | None = None) -> ServerOptions:
    """Return the server options from the configuration file ``path``, whether or not refjs supports them all.

    Raise a ``ConfigError`` that lists every error in the configuration file. If ``store_dir`` was given on the command
    line, the configuration file must not set a store directory too. ``parsed`` is the content of the file, if the
    caller has already parsed it.
    """
    values = parse_file(path, os.environ) if parsed is None else parsed
    notes = Notes()
    options = _parse_server_options(values, path, notes)
    if store_dir and options.store_dir:
        notes.add_error(_source_location_of_store_dir(values), _JETSTREAM_TWICE)
    if notes:
        raise ConfigError(f"{notes.format_report()}{encoding_hint(read_input_file(path), path)}")
    _record_unsupported_certificate_mapping(options, Block(Value(values), notes))
    warnings = notes.format_report() if values else f"{path}: {EMPTY}"
    return replace(options, config_warnings=warnings, not_served=notes.not_served())


def _parse_server_options(values: dict[str, Value], path: str, notes: Notes) -> ServerOptions:
    block = Block(Value(values), notes)
    where = read_listen_address(block)
    auth_at = block.take_field("authorization")
    auth = parse_authorization_block(auth_at, notes)
    secured = parse_tls_config(block.take_field("tls"), notes)
    security = _parse_security(block, auth_at, auth)
    if secured is not None:
        limit = security.timeout if auth.timeout_said else secured.timeout + SECOND
        security = replace(security, verify_and_map=secured.verify_and_map, timeout=limit)
    js = parse_jetstream_block(block.take_field("jetstream"), notes)
    socket, no_tls = parse_websocket_config(block.take_field("websocket", "ws"), notes)
    record_unsupported_settings(block)
    options = ServerOptions(
        host=where.host or "",
        port=where.port or DEFAULT_PORT,
        name=_parse_server_name(block),
        jetstream=js.enabled,
        store_dir=_parse_store_dir(block, js),
        debug=block.take_bool("debug"),
        trace=block.take_bool("trace") | block.has_unparsed_field("trace_verbose"),
        trace_system=block.take_bool("trace_verbose"),
        trace_headers=block.take_bool("trace_headers"),
        max_traced_size=block.take_integer("max_traced_msg_len"),
        log_file=block.take_file_path("logfile", "log_file"),
        log_time=block.take_bool("logtime", default=True),
        log_time_utc=block.take_bool("logtime_utc"),
        log_size_limit=block.take_integer("logfile_size_limit", "log_size_limit"),
        log_max_num=block.take_integer("logfile_max_num", "log_max_num"),
        pid_file=block.take_file_path("pidfile", "pid_file"),
        ports_file_dir=block.take_file_path("ports_file_dir"),
        config_file=path,
        config_digest=compute_config_digest(values),
        client_advertise=block.take_string("client_advertise"),
        tags=_parse_server_tags(block),
        metadata=_parse_string_map(block, "server_metadata", "parsing metadata"),
        no_header_support=block.take_bool("no_header_support"),
        no_fast_producer_stall=block.take_bool("no_fast_producer_stall"),
        default_js_domains=_parse_string_map(block, "default_js_domain", "default_js_domain config"),
        feature_flags=_parse_feature_flags(block),
        limits=_parse_limits(block),
        security=security,
        single_user=bool(auth.user),
        tls=secured,
        allow_non_tls=block.take_bool("allow_non_tls"),
        websocket=socket,
        websocket_no_tls=no_tls,
        leafnodes=parse_leafnodes_block(block.take_field("leafnodes", "leaf"), notes),
        cluster=parse_cluster_block(block.take_field("cluster"), notes),
        monitor=parse_monitor_config(block),
        resolver=operator_mode(block),
        js=js.config,
    )
    block.report_unknown_fields()
    return _raise_connect_limit_for_jwts(options)


def _raise_connect_limit_for_jwts(options: ServerOptions) -> ServerOptions:
    """Raise the default ``max_connect_line`` if clients log in with JWTs or through an auth callout (PRO-OPS-012)."""
    limits = options.limits
    is_default = not limits.max_connect_line and MAX_CONTROL_LINE <= limits.max_control_line < _JWT_CONNECT_LINE
    if is_default and DEFAULT.shows_connect_line and (options.resolver.in_use or options.security.callout is not None):
        return replace(options, limits=replace(limits, max_connect_line=_JWT_CONNECT_LINE))
    return options


# -- security ----------------------------------------------------------------------------------------------------------


def _parse_security(block: Block, auth_at: Value | None, auth: Authorization) -> SecurityConfig:
    notes = block.notes
    accounts_at = block.take_field("accounts")
    found = accounts(accounts_at, notes)
    in_accounts = any(account.users for account in found)
    if auth_at is not None:
        check_method_conflicts(auth, auth_at, notes, accounts=in_accounts)
    if accounts_at is not None:
        if auth.token and in_accounts:
            notes.add_error(accounts_at.location, "Can not have a token and accounts")
        found = tuple([expand_account_hashes(account, accounts_at.location, notes) for account in found])
        check_imports_and_exports(found, accounts_at.location, notes)
    for name in () if auth.callout is None else auth.callout.allowed_accounts:
        if name != "*" and name not in {account.name for account in found}:
            missing = f"auth_callout allowed account {go_quote(name)} not found in configured accounts"
            notes.add_error_without_location(block.location, missing)
    location = (
        accounts_at.location
        if accounts_at is not None and in_accounts
        else auth_at.location
        if auth_at
        else block.location
    )
    _check_duplicate_users(auth.users, found, location, notes)
    alone = (UserConfig(auth.user, auth.password),) if auth.user else ()
    return SecurityConfig(
        accounts=(
            *found,
            *_build_global_account_if_mapped(
                parse_subject_mappings(block.take_field("mappings", "maps"), notes), found
            ),
        ),
        users=alone or auth.users,
        token=auth.token,
        timeout=auth.timeout,
        default_permissions=auth.default_permissions,
        no_auth_user=block.take_string("no_auth_user"),
        system_account=_parse_system_account(block),
        callout=auth.callout,
        allowed_algorithms=allowed_algorithms(block),
        requires_login=auth_at is not None and not (alone or auth.users or auth.token),
    )


def _build_global_account_if_mapped(
    found: tuple[MappingConfig, ...], accounts: tuple[AccountConfig, ...]
) -> tuple[AccountConfig, ...]:
    """Return the global account ``$G`` if the configuration has top-level subject mappings."""
    if not found:
        return ()
    explicit = any(account.jetstream is not None for account in accounts)
    return (AccountConfig(GLOBAL, mappings=found, jetstream=None if explicit else JetStreamLimits()),)


def _check_duplicate_users(
    users: tuple[UserConfig, ...], found: tuple[AccountConfig, ...], location: Location, notes: Notes
) -> None:
    """Report duplicate users across all accounts and the ``authorization`` block."""
    seen: set[str] = set()
    for user in [*users, *(user for account in found for user in account.users)]:
        name, kind = (user.nkey, "nkey") if user.nkey else (user.name, "user")
        if name and name in seen:
            notes.add_error(location, f"Duplicate {kind} {go_quote(name)} detected")
        seen.add(name)


def _record_unsupported_certificate_mapping(options: ServerOptions, top: Block) -> None:
    """Record each ``verify_and_map`` that would only verify, because refjs maps certificates only for all clients."""
    websocket = None if options.security.verify_and_map else options.websocket
    for config, names, whom in (
        (options.leafnodes, ("leafnodes", "leaf"), "leaf nodes"),
        (options.cluster, ("cluster",), "routes"),
        (websocket, ("websocket", "ws"), "WebSocket clients only"),
    ):
        if config is not None and config.tls is not None and config.tls.verify_and_map:
            top.notes.add_unsupported(top.field_location(*names), f"verify_and_map for {whom}")


def _parse_system_account(block: Block) -> str:
    value = block.take_field("system_account", "system")
    if value is None:
        return SYSTEM
    if isinstance(value.content, str):
        return value.content or SYSTEM
    block.add_error(value, "system account name must be a string")
    return SYSTEM


# -- other settings ------------------------------------------------------------------------------------------------


def _parse_server_name(block: Block) -> str:
    location = block.field_location("server_name")
    name = block.take_string("server_name")
    if " " in name:
        block.notes.add_error(location, "server name cannot contain spaces")
    return name


def _source_location_of_store_dir(values: dict[str, Value]) -> Location:
    """Return the location of the JetStream store directory setting in the file."""
    top = Block(Value(values), Notes())
    js = top.take_field("jetstream")
    names = ("store_dir", "storedir", "store")
    if js is not None and isinstance(js.content, dict) and Block(js, Notes()).has_unparsed_field(*names):
        return Block(js, Notes()).field_location(*names)
    return top.field_location("store_dir", "storedir")


def _parse_store_dir(block: Block, js: JetStreamBlock) -> str:
    location = block.field_location("store_dir", "storedir")
    found = block.take_file_path("store_dir", "storedir")
    if found and js.store_dir and js.store_at is not None:
        block.notes.add_error(max(location, js.store_at), _JETSTREAM_TWICE)
    return found or js.store_dir


def _parse_server_tags(block: Block) -> tuple[str, ...]:
    value = block.take_field("server_tags")
    if value is None:
        return ()
    named = block.strings_in_value(value, of="tags")
    return tuple(dict.fromkeys(tag.strip().lower() for tag in named if tag.strip()))


def _parse_string_map(block: Block, name: str, what: str) -> tuple[tuple[str, str], ...]:
    value = block.take_field(name)
    if value is None:
        return ()
    if not isinstance(value.content, dict):
        block.add_error(value, f"error {what}: unsupported type {go_type_name(value.content)}")
        return ()
    found: list[tuple[str, str]] = []
    for key, entry in iter_map_entries(value):
        if isinstance(entry.content, str):
            found.append((key, entry.content))
        else:
            block.add_error(entry if name == "server_metadata" else value, wrong_type_message(entry, "string"))
    return tuple(found)


def _parse_feature_flags(block: Block) -> tuple[tuple[str, bool], ...]:
    value = block.take_field("feature_flags")
    if value is None:
        return ()
    if not isinstance(value.content, dict):
        block.add_error(value, f"error parsing feature flags: unsupported type {go_type_name(value.content)}")
        return ()
    found: list[tuple[str, bool]] = []
    for key, entry in iter_map_entries(value):
        if isinstance(entry.content, bool) and entry.content and key in _FLAGS_NOT_DONE:
            block.notes.add_unsupported(entry.location, key)
        elif isinstance(entry.content, bool):
            found.append((key, entry.content))
        else:
            kind = go_type_name(entry.content)
            block.add_error(entry, f"error parsing feature flag {go_quote(key)}: expected bool, got {kind}")
    return tuple(found)


def _parse_limits(block: Block) -> Limits:
    write_timeout(block)
    return Limits(
        max_payload=_parse_int32(block, "max_payload") or MAX_PAYLOAD,
        max_control_line=_parse_int32(block, "max_control_line") or MAX_CONTROL_LINE,
        max_connect_line=_parse_max_connect_line(block),
        max_pending=block.take_integer("max_pending") or MAX_PENDING,
        max_connections=block.take_integer("max_connections", "max_conn", default=_DEFAULTS.max_connections)
        or _NO_CLIENTS,
        max_subscriptions=block.take_integer("max_subscriptions", "max_subs"),
        max_subject_tokens=_parse_max_sub_tokens(block),
        max_closed_clients=block.take_integer("max_closed_clients") or _DEFAULTS.max_closed_clients,
        ping_interval=block.take_duration("ping_interval") or _DEFAULTS.ping_interval,
        ping_max=block.take_integer("ping_max") or _DEFAULTS.ping_max,
        write_deadline=block.take_duration("write_deadline") or _DEFAULTS.write_deadline,
        lame_duck_duration=_parse_lame_duck_duration(block),
        lame_duck_grace_period=_parse_lame_duck_grace(block),
    )


def _parse_int32(block: Block, name: str) -> int:
    location = block.field_location(name)
    size = block.take_integer(name)
    if size > _INT32_MAX:
        block.notes.add_error(location, f"{name} value is too big")
    return size


def _parse_max_connect_line(block: Block) -> int:
    location = block.field_location("max_connect_line")
    size = _parse_int32(block, "max_connect_line")
    if size < 0:
        block.notes.add_error(location, "max_connect_line value cannot be negative")
    return size


def _parse_max_sub_tokens(block: Block) -> int:
    names = ("max_sub_tokens", "max_subscription_tokens")
    value = block.peek_field(*names)
    if value is None:
        return 0
    name = next(name for name in reversed(names) if block.peek_field(name) is value)
    most = block.take_integer(*names, default=1)
    if most <= 0:
        block.add_error(value, f"{name} value can not be negative")
    return most


def _parse_duration_string(block: Block, name: str, default: Nanos) -> Nanos:
    value = block.peek_field(name)
    if value is not None and not isinstance(value.content, str):
        block.take_field(name)
        block.add_wrong_type_error(value, "string")
        return default
    return block.take_duration(name, default=default)


def _parse_lame_duck_duration(block: Block) -> Nanos:
    location = block.field_location("lame_duck_duration")
    duration = _parse_duration_string(block, "lame_duck_duration", _DEFAULTS.lame_duck_duration)
    if duration < _LAME_DUCK_MIN:
        shown = format_duration(duration)
        block.notes.add_error(location, f"invalid lame_duck_duration of {shown}, minimum is 30 seconds")
    return duration


def _parse_lame_duck_grace(block: Block) -> Nanos:
    location = block.field_location("lame_duck_grace_period")
    period = _parse_duration_string(block, "lame_duck_grace_period", _DEFAULTS.lame_duck_grace_period)
    if period < 0:
        block.notes.add_error(location, "invalid lame_duck_grace_period, needs to be positive")
    return period or _DEFAULTS.lame_duck_grace_period
