"""Socket handling for inbound leaf node connections and outbound connections to hubs (LEAF-CON-001, 002)."""

import asyncio
from collections.abc import Callable
from typing import final

from refjs.core.account.connection_kind import ConnectionKind, TlsState
from refjs.core.engine.events import HubReached, LeafOpened, LeafReceived, TlsEstablished
from refjs.core.engine.leaf_options import LeafRemoteOptions
from refjs.core.types.units import Nanos
from refjs.core.wire.leaf import HUB_PAYLOAD_MAX, InfoGiven, LeafOperation, LeafParser
from refjs.core.wire.leaf_info import LeafInfo, parse_info
from refjs.server.connection import Host, SocketConnection


class _LeafSocket(SocketConnection):
    """The reading side of a connection between a leaf node and its hub."""

    def __init__(self, host: Host) -> None:
        super().__init__(host)
        self._parser = LeafParser(host.max_payload)

    def apply_current_limits(self) -> None:
        self._parser.max_payload = self._host.max_payload

    def _parse(self, data: bytes) -> list[LeafOperation]:
        return [] if self._closing else self._parser.feed(data)

    def _forward(self, operations: list[LeafOperation]) -> None:
        self._host.turn(LeafReceived(self._conn, operations))


@final
class LeafConnection(_LeafSocket):
    """An inbound leaf node connection, accepted on the leaf node port or the WebSocket port."""

    def __init__(self, host: Host, kind: ConnectionKind = ConnectionKind.LEAF) -> None:
        super().__init__(host)
        self._kind = kind
        self.tag = "lid_ws" if kind is ConnectionKind.LEAF_WEBSOCKET else "lid"

    def greet(self, tls: TlsState | None) -> None:
        self._host.turn(LeafOpened(self._conn, *self._peer, self._kind, tls))

    def secured(self, tls: TlsState) -> None:
        self._host.turn(TlsEstablished(self._conn, tls))

    def data_received(self, data: bytes) -> None:
        """Parse data from a leaf node, and pass all operations in the data to the broker as a single event."""
        operations = self._parse(data)
        if operations:
            if self._settings.tracer is not None:
                self._settings.tracer.trace_leaf_incoming(self._name, operations)
            self._forward(operations)


@final
class HubConnection(_LeafSocket):
    """An outbound leaf node connection to a hub.

    The hub sends INFO first, and this server replies with CONNECT after an optional TLS handshake. The future
    ``greeting`` is resolved with the hub's INFO. When the connection closes, the future ``over`` is resolved with the
    minimum delay before reconnecting.
    """

    tag = "lid"

    def __init__(self, host: Host) -> None:
        super().__init__(host)
        loop = asyncio.get_running_loop()
        self.greeting: asyncio.Future[LeafInfo] = loop.create_future()
        self.over: asyncio.Future[Nanos] = loop.create_future()
        self.learn: Callable[[LeafInfo], None] = lambda _: None
        """A callback that receives each INFO update, which lists the hub's alternative URLs."""
        self._retry_after: Nanos = 0
        self._joined = False
        self._early: list[LeafOperation] = []
        self.apply_current_limits()

    def apply_current_limits(self) -> None:
        least = 0 if self._settings.imitates_release else HUB_PAYLOAD_MAX
        self._parser.max_payload = max(self._host.max_payload, least)

    def greet(self, tls: TlsState | None) -> None:
        """Do nothing, because a leaf node must wait for the hub's INFO before it sends anything."""

    def secured(self, tls: TlsState) -> None:
        """Do nothing, because the leaf node starts TLS itself and need not be notified of the handshake."""

    def register_with_broker(self, remote: LeafRemoteOptions, info: LeafInfo, tls: TlsState | None) -> None:
        """Report the connection to the broker, which replies to the hub's INFO. ``tls`` is None without TLS."""
        self._joined = True
        self._host.turn(HubReached(self._conn, *self._peer, remote, info, tls))
        if self._early:
            self._host.turn(LeafReceived(self._conn, self._early))

    def data_received(self, data: bytes) -> None:
        """Parse data from the hub.

        The hub's first INFO resolves the future ``greeting``, and all other operations are passed to the broker.
        """
        operations = self._parse(data)
        if not operations:
            return
        if self._settings.tracer is not None:
            self._settings.tracer.trace_leaf_incoming(self._name, operations)
        if self._joined:
            if data.find(b"INFO ") >= 0:  # Searching the raw bytes for INFO is faster than checking each operation.
                self._learn_hub_urls_from_info(operations)
            self._forward(operations)
            return
        greeting = operations[0]
        if not self.greeting.done() and isinstance(greeting, InfoGiven):
            info = parse_info(greeting.record)
            if info is not None:
                self.greeting.set_result(info)
                operations = operations[1:]
        self._early += operations

    def _learn_hub_urls_from_info(self, operations: list[LeafOperation]) -> None:
        for operation in operations:
            info = parse_info(operation.record) if isinstance(operation, InfoGiven) else None
            if info is not None:
                self.learn(info)

    def close(self, reason: str, retry_after: Nanos = 0) -> None:
        self._retry_after = retry_after
        super().close(reason, retry_after)

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        if not self.greeting.done():
            self.greeting.set_exception(ConnectionResetError("connection closed before INFO"))
            self.greeting.exception()  # Mark the exception as retrieved, in case the caller has timed out.
        if not self.over.done():
            self.over.set_result(self._retry_after)
