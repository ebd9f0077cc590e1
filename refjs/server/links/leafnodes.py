"""Manages the leaf node listener and the outbound connections to hubs (CFG-LEAF-001)."""

import asyncio
from typing import Final, final

from refjs.configuration.options import LeafConfig, LeafRemote, LeafUser, ServerOptions
from refjs.core.account.config import GLOBAL, AccountConfig, SecurityConfig, UserConfig
from refjs.core.engine.cluster_state import RemoteView
from refjs.core.engine.leaf_options import LeafOptions
from refjs.core.types.log_line import Level
from refjs.server.current_config import CurrentConfig
from refjs.server.event_loop import EventLoop
from refjs.server.listen import (
    BACKLOG,
    ListenError,
    StartError,
    addresses,
    at,
    bind,
    bound_port,
    open_port,
    split_address,
)
from refjs.server.log.logs import Log
from refjs.server.machine.descriptors import RejectedConnection
from refjs.server.settings.extension import find_refused_hub_domain
lazy from refjs.server.layers import tls_layer
lazy from refjs.server.links import leafnode_connection, leafnode_remote
lazy from refjs.server.links.leafnode_reload import RemoteKey, remote_key

_LOCAL: Final = ("127.", "[::1]")
UNCOMPRESSED: Final = ("", "off", "disabled", "accept")
"""The values of the leaf node ``compression`` setting that allow an uncompressed connection."""


@final
class LeafNodes:
    """A server's listener for inbound leaf nodes and its outbound connections to hubs.

    The constructor binds the listening socket, so that the server knows the actual port before advertising it.
    ``start_accepting_and_dialing`` starts accepting connections after the broker has been created.
    """

    def __init__(self, current: CurrentConfig) -> None:
        """Bind the socket. Raise ``StartError`` if binding fails or the configuration is invalid."""
        self._current = current
        config = self._config
        self.port = 0
        self._socket = None
        self._server: asyncio.Server | None = None
        self._running: dict[RemoteKey, leafnode_remote.HubRemote] = {}
        self.check(current.options)
        if config.port:
            try:
                self._socket = bind(config.host, config.port)
            except ListenError as error:
                raise StartError(f"Error listening on leafnode port: {config.port} - {error}") from error
            self.port = bound_port(self._socket)

    @property
    def _config(self) -> LeafConfig:
        return self._current.options.leafnodes or LeafConfig()

    def check(self, server: ServerOptions) -> None:
        """Raise ``StartError`` if a remote has a bad URL or an unknown account."""
        names = {GLOBAL, *(account.name for account in server.security.accounts)}
        for remote in (server.leafnodes or LeafConfig()).remotes:
            leafnode_remote.Urls(remote)
            if remote.account and remote.account not in names and not server.resolver.in_use:
                raise StartError(f'cannot find local account "{remote.account}" specified in leafnode remote')

    def options_for_broker(self) -> LeafOptions:
        """Return the leaf node options for the broker."""
        config = self._config
        host, port = config.host, self.port
        if config.advertise:
            host, port = split_address(config.advertise, self.port)
        reachable = addresses(host, port) if port else []
        seen = next((each for each in reachable if not each.startswith(_LOCAL)), *reachable[:1]) if reachable else ""
        tls = config.tls
        return LeafOptions(
            host=split_address(seen, port)[0] if seen else host,
            port=port,
            urls=(seen,) if seen and not config.no_advertise else (),
            security=_build_listener_auth_config(config),
            account=config.account,
            auth_timeout=config.auth_timeout,
            min_version=config.min_version,
            isolate=config.isolate_leafnode_interest,
            tls_required=tls is not None,
            tls_verify=tls is not None and (tls.verify or tls.verify_and_map),
            ping_interval=max(config.ping_interval, 0),
            ping_max=max(config.ping_max, 0),
        )

    async def start_accepting_and_dialing(self, node: EventLoop, log: Log) -> None:
        """Start accepting leaf nodes and connecting to the configured hubs."""
        for wanted in {self._config.compression, *(remote.compression for remote in self._config.remotes)}:
            if wanted not in UNCOMPRESSED:
                text = f'compression "{wanted}" is not supported by refjs, links are not compressed'
                log.write(Level.WARN, f"leafnodes: {text}")
        if self._socket is not None:
            node.takes_leafs = True

            def accept() -> asyncio.Protocol:
                if not node.can_accept_connection():
                    return RejectedConnection(log)
                conversation = leafnode_connection.LeafConnection(node)
                tls = self._current.tls.leafnodes
                if tls is None:
                    return conversation
                start = tls_layer.TlsStart.FIRST if tls.config.handshake_first else tls_layer.TlsStart.AFTER_GREETING
                return tls_layer.TlsLayer(conversation, tls, start, "leafnode connection")

            loop = asyncio.get_running_loop()
            self._server = await loop.create_server(accept, sock=open_port(self._socket), backlog=BACKLOG)
            log.write_info(f"Listening for leafnode connections on {at(self._config.host, self.port)}")
        self.reconcile_remotes(node)

    def reconcile_remotes(self, node: EventLoop) -> None:
        """Start or stop connecting to hubs, so that exactly the configured remotes are running (CFG-RLD-004)."""
        wanted = self._enabled_remotes()
        for key in [key for key in self._running if key not in wanted]:
            self._running.pop(key).stop()
        running = self._running
        self._running = {key: running.get(key) or self._start_remote(key, node) for key in wanted}

    def _enabled_remotes(self) -> dict[RemoteKey, LeafRemote]:
        return {remote_key(remote): remote for remote in self._config.remotes if not remote.disabled}

    def _start_remote(self, key: RemoteKey, node: EventLoop) -> leafnode_remote.HubRemote:
        remote = leafnode_remote.HubRemote(
            lambda: self._enabled_remotes()[key],
            self._config.reconnect,
            node,
            lambda: find_refused_hub_domain(self._current.options),
        )
        remote.start()
        return remote

    def remote_monitoring_views(self) -> list[RemoteView]:
        """Return the monitoring data for the leaf node remotes."""
        return [remote.monitoring_view() for remote in self._running.values()]

    def stop_accepting_and_dialing(self) -> None:
        """Stop accepting and dialing connections. Existing connections stay open."""
        for remote in self._running.values():
            remote.stop_reconnecting()
        if self._server is not None:
            self._server.close()
        elif self._socket is not None:
            self._socket.close()


def _build_listener_auth_config(config: LeafConfig) -> SecurityConfig | None:
    """Return the users defined for the leaf node listener, or None if no users are defined (LEAF-AUT-001)."""
    users = list(config.users)
    if config.user or config.nkey:
        users.append(LeafUser(config.user, config.password, config.nkey, config.account))
    if not users:
        return None
    by_account: dict[str, list[UserConfig]] = {}
    for user in users:
        known = UserConfig(user.name, user.password, user.nkey, user.permissions, user.connection_types)
        by_account.setdefault(user.account or GLOBAL, []).append(known)
    accounts = tuple(AccountConfig(name, users=tuple(known)) for name, known in by_account.items())
    return SecurityConfig(accounts, requires_login=True)
