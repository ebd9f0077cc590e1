"""The WebSocket listener, which serves browsers and other clients that use NATS over WebSocket (CFG-WS-001)."""

import asyncio
from dataclasses import replace
from typing import Final, final

from refjs.configuration.options import ServerOptions, WebSocketConfig
from refjs.core.account.config import SecurityConfig, UserConfig
from refjs.core.account.connection_kind import ConnectionKind, Cookies
from refjs.core.engine.announcement import Endpoint
from refjs.core.types.log_line import Level
from refjs.server.client_connection import ClientConnection
from refjs.server.current_config import CurrentConfig
from refjs.server.event_loop import EventLoop
from refjs.server.layers.transport import Upper
from refjs.server.listen import (
    BACKLOG,
    ListenError,
    StartError,
    addresses,
    advertised_addresses,
    at,
    bind,
    bound_port,
    open_port,
    split_address,
)
from refjs.server.log.logs import Log
from refjs.server.machine.descriptors import RejectedConnection
lazy from refjs.server.layers import tls_layer, websocket_layer
lazy from refjs.server.links import leafnode_connection

_UNSAFE: Final = "Websocket not configured with TLS. DO NOT USE IN PRODUCTION!"


def websocket_auth_config(options: ServerOptions) -> SecurityConfig | None:
    """Return the authentication settings of the ``websocket`` block, or None if the block has none (CFG-WS-005).

    For WebSocket clients, the authentication settings in the ``websocket`` block replace the server-wide settings.
    """
    config = options.websocket
    if config is None or not (config.user or config.token or config.no_auth_user):
        return None
    if config.no_auth_user:
        return replace(options.security, no_auth_user=config.no_auth_user)
    users = (UserConfig(config.user, config.password),) if config.user else ()
    return SecurityConfig(users=users, token=config.token)


@final
class WebSocketListener:
    """The WebSocket listener. The constructor binds the socket, but does not accept connections yet."""

    def __init__(self, current: CurrentConfig) -> None:
        """Bind the socket. Raise ``StartError`` if binding fails."""
        self._current = current
        config = self._config
        try:
            self._socket = bind(config.host, config.port)
        except ListenError as error:
            raise StartError(f"Unable to listen for websocket connections: {error}") from error
        self.port = bound_port(self._socket)
        self._server: asyncio.Server | None = None
        self._waiting: set[websocket_layer.WebSocketLayer] = set()
        """The connections that have not completed the WebSocket upgrade yet."""

    @property
    def _config(self) -> WebSocketConfig:
        config = self._current.options.websocket
        assert config is not None, "a reload cannot remove the websocket block"
        return config

    def advertised_endpoint(self) -> Endpoint:
        """Return the address and TLS requirements that INFO advertises to WebSocket clients (PRO-AUT-012)."""
        config = self._config.tls
        if config is None:
            return Endpoint(self._config.host, self.port)
        verify = config.verify or config.verify_and_map
        return Endpoint(self._config.host, self.port, tls_required=True, tls_verify=verify, tls_available=True)

    async def start_accepting(self, node: EventLoop, log: Log) -> None:
        """Start accepting WebSocket connections."""

        def welcome(*, leaf: bool, cookies: Cookies | None) -> Upper | None:
            if leaf:
                return (
                    leafnode_connection.LeafConnection(node, ConnectionKind.LEAF_WEBSOCKET)
                    if node.takes_leafs
                    else None
                )
            return ClientConnection(node, ConnectionKind.WEBSOCKET, cookies)

        def accept() -> asyncio.Protocol:
            if not node.can_accept_connection():
                return RejectedConnection(log)
            layer = websocket_layer.WebSocketLayer(self._config, welcome, log, self._waiting, lambda: node.max_payload)
            tls = self._current.tls.websocket
            return layer if tls is None else tls_layer.TlsLayer(layer, tls, tls_layer.TlsStart.FIRST, http=True)

        self._server = await asyncio.get_running_loop().create_server(
            accept, sock=open_port(self._socket), backlog=BACKLOG
        )
        log.write_info(f"Listening for websocket clients on {self._scheme}://{at(self._config.host, self.port)}")
        if self._config.tls is None:
            log.write(Level.WARN, _UNSAFE)

    def urls(self) -> list[str]:
        """Return the listener's URLs for the file that ``--ports_file_dir`` creates."""
        return [f"{self._scheme}://{address}" for address in addresses(self._config.host, self.port)]

    def advertised_addresses(self) -> tuple[str, ...]:
        """Return this server's WebSocket addresses, which the other servers in the cluster pass on to their clients."""
        if self._config.advertise:
            return (at(*split_address(self._config.advertise, self.port)),)
        return advertised_addresses(self._config.host, self.port)

    def close(self) -> None:
        """Stop accepting connections, and close the connections that have not been upgraded yet."""
        for layer in list(self._waiting):
            layer.close()
        if self._server is not None:
            self._server.close()
        else:
            self._socket.close()

    @property
    def _scheme(self) -> str:
        return "ws" if self._config.tls is None else "wss"
