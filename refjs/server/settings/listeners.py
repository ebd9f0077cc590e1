"""Parses listen addresses and the monitoring and WebSocket settings (CFG-TOP-001, CFG-TOP-009, CFG-WS-001)."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from refjs.server.conf.values import Value
from refjs.server.options import MonitorConfig, WebSocketConfig
from refjs.server.ports import ANY_HOST
from refjs.server.settings.block import MAP, Block, Notes, bad_duration, conversion, entries, go_type
from refjs.server.settings.tls import tls
from refjs.types.digits import read_u64
from refjs.types.quoting import go_quote
from refjs.types.time_text import parse_duration
from refjs.types.units import SECOND, Nanos

_HOST: Final = re.compile(r"\[[^\[\]]*\]|[^\[\]:]*")
_HANDSHAKE_TIMEOUT: Final = 2 * SECOND
_ORIGINS: Final = ("allowed_origins", "allowed_origin", "allow_origins", "allow_origin", "origins", "origin")


class Address(NamedTuple):
    """A listen address. ``host`` is ``None`` if no host is configured."""

    host: str | None
    port: int


def address(block: Block, name: str) -> Address | None:
    """Parse a field that holds a port or ``host:port``. Return ``None`` if the field is missing or invalid."""
    value = block.take(name)
    if value is None:
        return None
    match value.content:
        case bool():
            pass
        case int():
            return Address(None, value.content)
        case str():
            host, colon, port = value.content.rpartition(":")
            if not colon or _HOST.fullmatch(host) is None:
                block.note(value, f"could not parse address string {go_quote(value.content)}")
                return None
            number = read_u64((port[1:] if port[:1] in ("+", "-") else port).encode())
            if number is None:
                block.note(value, f"could not parse port {go_quote(port)}")
                return None
            return Address(host.strip("[]"), -number if port.startswith("-") else number)
        case _:
            pass
    block.note(value, f"expected port or host:port, got {go_type(value.content)}")
    return None


def host_and_port(block: Block) -> Address:
    """Parse the ``host``, ``port`` and ``listen`` fields. ``listen`` overrides ``host`` and ``port``."""
    host, port = block.text("host", "net"), block.integer("port")
    listen = address(block, "listen")
    if listen is None:
        return Address(host or None, port)
    return Address(listen.host if listen.host is not None else host or None, listen.port)


def monitor(block: Block) -> MonitorConfig:
    """Parse the settings of the monitoring listeners."""
    port, tls_port = block.integer("http_port", "monitor_port"), block.integer("https_port")
    plain, secured = address(block, "http"), address(block, "https")
    return MonitorConfig(
        (plain.host or "") if plain is not None else "",
        plain.port if plain is not None else port,
        (secured.host or "") if secured is not None else "",
        secured.port if secured is not None else tls_port,
        _base_path(block.text("http_base_path")),
    )


def _base_path(path: str) -> str:
    return "/" + path.strip("/") if path.strip("/") else ""


def websocket(value: Value | None, notes: Notes) -> tuple[WebSocketConfig | None, bool]:
    """Parse the ``websocket`` block. Return the settings and whether ``no_tls`` is set."""
    if value is None:
        return None, False
    if not isinstance(value.content, dict):
        notes.add(value.location, f"Expected websocket to be a map, got {go_type(value.content)}")
        return None, False
    block = Block(value, notes)
    where = host_and_port(block)
    credentials = _credentials(block)
    no_tls = block.flag("no_tls")
    config = WebSocketConfig(
        host=where.host or ANY_HOST,
        port=where.port,
        advertise=block.text("advertise"),
        tls=tls(block.take("tls"), notes),
        same_origin=block.flag("same_origin"),
        allowed_origins=block.texts(*_ORIGINS, of="allowed origins") or (),
        compression=block.flag("compression", "compress"),
        handshake_timeout=_handshake_timeout(block),
        headers=_headers(block),
        jwt_cookie=block.text("jwt_cookie"),
        user_cookie=block.text("user_cookie"),
        password_cookie=block.text("pass_cookie"),
        token_cookie=block.text("token_cookie"),
        user=credentials.user,
        password=credentials.password,
        token=credentials.token,
        auth_timeout=credentials.timeout,
        no_auth_user=block.text("no_auth_user"),
        ping_interval=block.duration("ping_interval"),
    )
    block.finish()
    return config, no_tls


class _Credentials(NamedTuple):
    user: str = ""
    password: str = ""
    token: str = ""
    timeout: Nanos = 0


def _credentials(outer: Block) -> _Credentials:
    value = outer.take("authorization", "authentication")
    if value is None:
        return _Credentials()
    if not isinstance(value.content, dict):
        outer.note(value, conversion(value, MAP))
        return _Credentials()
    block = Block(value, outer.notes)
    limit = block.take("timeout")
    seconds: Nanos = 0
    if limit is not None and isinstance(limit.content, int | float) and not isinstance(limit.content, bool):
        seconds = int(limit.content * SECOND)
    found = _Credentials(block.text("user", "username"), block.text("pass", "password"), block.text("token"), seconds)
    block.finish()
    return found


def _handshake_timeout(block: Block) -> Nanos:
    value = block.take("handshake_timeout")
    if value is None:
        return _HANDSHAKE_TIMEOUT
    match value.content:
        case bool():
            pass
        case int():
            return value.content * SECOND
        case str():
            duration = parse_duration(value.content)
            if duration is None:
                block.note(value, bad_duration(value.content))
            return duration or _HANDSHAKE_TIMEOUT
        case _:
            pass
    block.note(value, f"error parsing handshake timeout: unsupported type {go_type(value.content)}")
    return _HANDSHAKE_TIMEOUT


def _headers(block: Block) -> tuple[tuple[str, str], ...]:
    value = block.take("headers")
    if value is None:
        return ()
    if not isinstance(value.content, dict):
        block.note(value, f"error parsing headers: unsupported type {go_type(value.content)}")
        return ()
    found: list[tuple[str, str]] = []
    for name, entry in entries(value):
        if isinstance(entry.content, str):
            found.append((name, entry.content))
        else:
            kind = go_type(entry.content)
            block.note(entry, f"error parsing header key {name}: unsupported type {kind}")
    return tuple(found)
