"""Parses the monitoring and WebSocket settings (CFG-TOP-009, CFG-WS-001)."""

from typing import Final, NamedTuple

from refjs.configuration.options import MonitorConfig, WebSocketConfig
from refjs.configuration.values import Value
from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import SECOND, Nanos
from refjs.server.settings.addresses import read_listen_address, read_monitor_addresses
from refjs.server.settings.block import (
    MAP,
    Block,
    Notes,
    go_type_name,
    invalid_duration_message,
    iter_map_entries,
    quote_scaled_integer,
    wrong_type_message,
)
from refjs.server.settings.tls import parse_tls_config

_HANDSHAKE_TIMEOUT: Final = 2 * SECOND
_ORIGINS: Final = ("allowed_origins", "allowed_origin", "allow_origins", "allow_origin", "origins", "origin")


def parse_monitor_config(block: Block) -> MonitorConfig:
    """Parse the settings of the monitoring listeners."""
    plain, secured = read_monitor_addresses(block)
    base_path = _normalize_base_path(block.take_string("http_base_path"))
    return MonitorConfig(plain.host or "", plain.port, secured.host or "", secured.port, base_path)


def _normalize_base_path(path: str) -> str:
    return "/" + path.strip("/") if path.strip("/") else ""


def parse_websocket_config(value: Value | None, notes: Notes) -> tuple[WebSocketConfig | None, bool]:
    """Parse the ``websocket`` block. Return the settings and whether ``no_tls`` is set."""
    if value is None:
        return None, False
    if not isinstance(value.content, dict):
        notes.add_error(value.location, f"Expected websocket to be a map, got {go_type_name(value.content)}")
        return None, False
    block = Block(value, notes)
    where = read_listen_address(block)
    credentials = _parse_websocket_authorization(block)
    no_tls = block.take_bool("no_tls")
    config = WebSocketConfig(
        host=where.host or "",
        port=where.port,
        advertise=block.take_string("advertise"),
        tls=parse_tls_config(block.take_field("tls"), notes),
        same_origin=block.take_bool("same_origin"),
        allowed_origins=block.take_strings(*_ORIGINS, of="allowed origins") or (),
        compression=block.take_bool("compression", "compress"),
        handshake_timeout=_parse_handshake_timeout(block),
        headers=_parse_websocket_headers(block),
        jwt_cookie=block.take_string("jwt_cookie"),
        user_cookie=block.take_string("user_cookie"),
        password_cookie=block.take_string("pass_cookie"),
        token_cookie=block.take_string("token_cookie"),
        user=credentials.user,
        password=credentials.password,
        token=credentials.token,
        auth_timeout=credentials.timeout,
        no_auth_user=block.take_string("no_auth_user"),
        ping_interval=block.take_duration("ping_interval"),
    )
    block.report_unknown_fields()
    return config, no_tls


class _Credentials(NamedTuple):
    user: str = ""
    password: str = ""
    token: str = ""
    timeout: Nanos = 0


def _parse_websocket_authorization(outer: Block) -> _Credentials:
    value = outer.take_field("authorization", "authentication")
    if value is None:
        return _Credentials()
    if not isinstance(value.content, dict):
        outer.add_error(value, wrong_type_message(value, MAP))
        return _Credentials()
    block = Block(value, outer.notes)
    limit, seconds = block.peek_field("timeout"), 0
    if limit is not None and isinstance(limit.content, int | float) and not isinstance(limit.content, bool):
        seconds = block.take_timeout("timeout", 0, where="websocket authorization")[0]
    block.take_field("timeout")  # nats-server ignores a value of any other type.
    found = _Credentials(
        block.take_string("user", "username"),
        block.take_string("pass", "password"),
        block.take_string("token"),
        seconds,
    )
    block.report_unknown_fields()
    return found


def _parse_handshake_timeout(block: Block) -> Nanos:
    value = block.take_field("handshake_timeout")
    if value is None:
        return _HANDSHAKE_TIMEOUT
    value = quote_scaled_integer(value)
    match value.content:
        case bool():
            pass
        case int():
            return max(value.content, 0) * SECOND or _HANDSHAKE_TIMEOUT
        case str():
            duration = parse_duration(value.content)
            if duration is None:
                block.add_error(value, invalid_duration_message(value.content))
            return max(duration or 0, 0) or _HANDSHAKE_TIMEOUT
        case _:
            pass
    block.add_error(value, f"error parsing handshake timeout: unsupported type {go_type_name(value.content)}")
    return _HANDSHAKE_TIMEOUT


def _parse_websocket_headers(block: Block) -> tuple[tuple[str, str], ...]:
    value = block.take_field("headers")
    if value is None:
        return ()
    if not isinstance(value.content, dict):
        block.add_error(value, f"error parsing headers: unsupported type {go_type_name(value.content)}")
        return ()
    found: list[tuple[str, str]] = []
    for name, entry in iter_map_entries(value):
        if isinstance(entry.content, str):
            found.append((name, entry.content))
        else:
            kind = go_type_name(entry.content)
            block.add_error(entry, f"error parsing header key {name}: unsupported type {kind}")
    return tuple(found)
