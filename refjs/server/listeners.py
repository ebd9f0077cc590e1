"""The client listeners: their sockets, the TLS settings for new connections, and the related INFO fields.

The listening sockets are bound first, so that the server knows the actual ports before advertising them. The listeners
start accepting connections after the broker has been created. The client listeners are closed when the server enters
lame duck mode or shuts down.
"""

import asyncio
from typing import Final, final

from refjs.configuration.options import ServerOptions, TlsConfig
from refjs.configuration.ports import RANDOM_PORT
from refjs.core.engine.announcement import Announcement, Endpoint
from refjs.core.types.log_line import Level
from refjs.server.current_config import CurrentConfig
from refjs.server.event_loop import EventLoop
from refjs.server.handshake_rate import HandshakeRate, Rejected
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
from refjs.server.websocket_listener import WebSocketListener
lazy from refjs.server.layers import tls_layer

_EVERYBODY_FIRST: Final = 'Clients that are not using "TLS Handshake First" option will fail to connect'


@final
class ClientListener:
    """The TCP listener for clients, with or without TLS."""

    def __init__(self, current: CurrentConfig) -> None:
        """Bind the socket. Raise ``StartError`` if binding fails."""
        self._current = current
        options = current.options
        self._rate = HandshakeRate()
        try:
            self._socket = bind(options.host, options.port)
        except ListenError as error:
            where = at(options.host, 0 if options.port == RANDOM_PORT else options.port)
            raise StartError(f'Error listening on port: {where}, "{error}"') from error
        self.port = bound_port(self._socket)
        self._server: asyncio.Server | None = None

    @property
    def _options(self) -> ServerOptions:
        return self._current.options

    def advertised_endpoint(self) -> Endpoint:
        """Return the address and TLS requirements that INFO advertises (PRO-INF-002, PRO-AUT-012)."""
        host, port = self._options.host, self.port
        if self._options.client_advertise:
            host, port = split_address(self._options.client_advertise, self.port)
        tls = self._current.tls.clients
        if tls is None:
            return Endpoint(host, port)
        config, optional = tls.config, self._options.allow_non_tls
        verify = config.verify or config.verify_and_map
        return Endpoint(host, port, tls_required=not optional, tls_verify=verify, tls_available=optional)

    async def start_accepting(self, node: EventLoop, log: Log) -> None:
        """Start accepting client connections."""

        def accept() -> asyncio.Protocol:
            if not node.can_accept_connection():
                return RejectedConnection(log)
            client, tls = node.create_client_protocol(), self._current.tls.clients
            if tls is None:
                return client
            if not self._rate.try_admit(tls.config.connection_rate_limit, log):
                return Rejected(client)
            return tls_layer.TlsLayer(client, tls, self._tls_start_mode(tls.config))

        self._server = await asyncio.get_running_loop().create_server(
            accept, sock=open_port(self._socket), backlog=BACKLOG
        )
        log.write_info(f"Listening for client connections on {at(self._options.host, self.port)}")
        if (tls := self._current.tls.clients) is not None:
            needed = "available" if self._options.allow_non_tls else "required"
            log.write_info(f"TLS {needed} for client connections")
            if tls.config.handshake_first and not tls.config.handshake_first_fallback:
                log.write(Level.WARN, _EVERYBODY_FIRST)

    def urls(self) -> list[str]:
        """Return the listener's URLs for the file that ``--ports_file_dir`` creates."""
        return [f"nats://{address}" for address in addresses(self._options.host, self.port)]

    def advertised_client_addresses(self) -> tuple[str, ...]:
        """Return this server's client addresses, which the other servers in the cluster pass on to their clients."""
        options = self._options
        if options.client_advertise:
            return (at(*split_address(options.client_advertise, self.port)),)
        return advertised_addresses(options.host, self.port)

    def close(self) -> None:
        """Stop accepting connections."""
        if self._server is not None:
            self._server.close()
        else:
            self._socket.close()

    def _tls_start_mode(self, config: TlsConfig) -> tls_layer.TlsStart:
        if config.handshake_first:
            return tls_layer.TlsStart.FIRST
        return tls_layer.TlsStart.IF_ASKED if self._options.allow_non_tls else tls_layer.TlsStart.AFTER_GREETING


@final
class Listeners:
    """The TCP listener and the optional WebSocket listener for clients."""

    def __init__(self, current: CurrentConfig) -> None:
        """Bind the sockets. Raise ``StartError`` if a socket cannot be bound."""
        self.client = ClientListener(current)
        wanted = current.options.websocket
        try:
            self.websocket = WebSocketListener(current) if wanted is not None and wanted.port else None
        except StartError:
            self.client.close()
            raise

    def advertised_endpoints(self, *, lame_duck: bool = False) -> Announcement:
        """Return the client and WebSocket endpoints that INFO advertises."""
        websocket = self.websocket.advertised_endpoint() if self.websocket is not None else Endpoint()
        return Announcement(self.client.advertised_endpoint(), websocket, lame_duck=lame_duck)

    async def open(self, node: EventLoop, log: Log) -> None:
        """Start accepting client connections."""
        if self.websocket is not None:
            await self.websocket.start_accepting(node, log)
        await self.client.start_accepting(node, log)

    def names(self) -> tuple[str, ...]:
        """Return the names that ``/healthz`` uses for the listeners."""
        return ("server",) if self.websocket is None else ("server", "websocket")

    def connect_urls(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Return this server's TCP and WebSocket addresses, which its peers advertise to clients (PRO-INF-007)."""
        urls = self.client.advertised_client_addresses()
        return urls, () if self.websocket is None else self.websocket.advertised_addresses()

    def ports_file_urls(self) -> dict[str, list[str]]:
        """Return the listener URLs for the ports file, grouped by listener type."""
        ports = {"nats": self.client.urls()}
        if self.websocket is not None:
            ports["websocket"] = self.websocket.urls()
        return ports

    def close(self) -> None:
        """Stop accepting connections."""
        self.client.close()
        if self.websocket is not None:
            self.websocket.close()
