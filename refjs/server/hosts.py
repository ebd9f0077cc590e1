"""Chooses the host of each listener that the settings give none (CFG-CLI-017).

Such a listener accepts other machines only if they must log in, or if the server belongs to a cluster.
"""

import os
from dataclasses import replace
from typing import Final
lazy import ipaddress

from refjs.configuration.options import ServerOptions, TlsConfig
from refjs.configuration.ports import ANY_HOST, LOOPBACK
from refjs.configuration.values import ConfigError
from refjs.core.account.config import SecurityConfig
from refjs.core.broker.clients.static_users import has_only_system_users

HOST_VARIABLE: Final = "REFJS_DEFAULT_HOST"
"""The environment variable that names the host of every listener that has none. The container image sets it."""
HOW_TO_OPEN: Final = f"to accept other machines, require a login or pass -a {ANY_HOST}"


def is_loopback(host: str) -> bool:
    """Return whether ``host`` always refers to this machine."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.lower() == "localhost"


def choose_hosts(options: ServerOptions) -> ServerOptions:
    """Return ``options`` with a host for every listener. Monitoring uses the host of the client listener."""
    default = os.environ.get(HOST_VARIABLE) or (ANY_HOST if options.cluster and options.cluster.port else "")
    without_login = options.host or LOOPBACK
    websocket, leafnodes = options.websocket, options.leafnodes

    def choose(configured: str, tls: TlsConfig | None, *, has_login: bool) -> str:
        needs_certificate = tls is not None and (tls.verify or tls.verify_and_map)
        return configured or default or (ANY_HOST if has_login or needs_certificate else without_login)

    has_login = options.resolver.in_use or _requires_login(options.security)
    if websocket is not None:
        is_guarded = not websocket.no_auth_user and (has_login or bool(websocket.user or websocket.token))
        websocket = replace(websocket, host=choose(websocket.host, websocket.tls, has_login=is_guarded))
    if leafnodes is not None:
        is_guarded = has_login or bool(leafnodes.user or leafnodes.nkey or leafnodes.users)
        leafnodes = replace(leafnodes, host=choose(leafnodes.host, leafnodes.tls, has_login=is_guarded))
    host = choose(options.host, None if options.allow_non_tls else options.tls, has_login=has_login)
    is_private = not (options.host or default) and host == LOOPBACK
    return replace(options, host=host, websocket=websocket, leafnodes=leafnodes, is_private=is_private)


def _requires_login(security: SecurityConfig) -> bool:
    """Return whether a client without credentials is refused (PRO-AUT-007, PRO-ACC-015)."""
    has_credentials = security.users or security.token or any(each.users for each in security.accounts)
    return bool(has_credentials) and not security.no_auth_user and not has_only_system_users(security)


def choose_hosts_for_reload(running: ServerOptions, new: ServerOptions) -> ServerOptions:
    """Return ``new`` with hosts. A listener stays on loopback until a restart, even if the reload adds a login.

    Raise ``ConfigError`` if the reload would leave a listener open to other machines without a login or a host.
    """
    chosen = choose_hosts(new)

    def keep(bound: str, configured: str, wanted: str) -> str:
        if not configured and (bound, wanted) == (ANY_HOST, LOOPBACK):
            advice = f"restart the server, or keep a login, or set the host to {ANY_HOST}"
            raise ConfigError(f"config reload would let other machines connect without a login: {advice}")
        return bound if not configured and wanted == ANY_HOST and is_loopback(bound) else wanted

    websocket, leafnodes = chosen.websocket, chosen.leafnodes
    if websocket and new.websocket and running.websocket and running.websocket.port:
        websocket = replace(websocket, host=keep(running.websocket.host, new.websocket.host, websocket.host))
    if leafnodes and new.leafnodes and running.leafnodes and running.leafnodes.port:
        leafnodes = replace(leafnodes, host=keep(running.leafnodes.host, new.leafnodes.host, leafnodes.host))
    host = keep(running.host, new.host, chosen.host)
    return replace(chosen, host=host, websocket=websocket, leafnodes=leafnodes, is_private=running.is_private)


def with_default_host(options: ServerOptions, host: str) -> ServerOptions:
    """Return ``options`` with ``host`` for each listener of a test server that has no host or asks for any address."""

    def choose(configured: str) -> str:
        return host if configured in ("", ANY_HOST) else configured

    websocket, leafnodes, monitor = options.websocket, options.leafnodes, options.monitor
    return replace(
        options,
        host=choose(options.host),
        websocket=websocket and replace(websocket, host=choose(websocket.host)),
        leafnodes=leafnodes and replace(leafnodes, host=choose(leafnodes.host)),
        monitor=replace(monitor, host=monitor.host and choose(monitor.host)),
    )
