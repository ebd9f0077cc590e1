"""The TCP connections of one real server, which the simulated network carries."""

from collections.abc import Callable
from typing import Final, final

from sim.nats_server.records import Kind, encode_record
from sim.world.tcp import Caller, Listener, TcpConnection

_REPORTED_BYTES: Final = 1 << 20
"""A reader reports its progress after this many bytes, which are a quarter of the window in ``go/net.go``."""
_FIRST_PORT: Final = 32_768
_PORTS: Final = 28_000

type Dial = Callable[[Caller, str], TcpConnection | None]
"""Opens a connection to an address, or returns None if no machine has that address."""


@final
class Sockets:
    """Translates between a process's records and its connections. ``post`` queues a record for the process.

    It is the ``Caller`` of the connections that the server opens.
    """

    def __init__(self, address: str, post: Callable[[bytes], None]) -> None:
        self.address = address
        self.has_power = True
        self.dial: Dial = lambda _caller, _address: None
        self.on_read: Callable[[TcpConnection, int], None] = lambda _connection, _size: None
        """Is called when the server has read more bytes of a connection, so that the other side may write again."""
        self.on_sent: Callable[[TcpConnection, bytes], None] | None = None
        self._post = post
        self._ports: set[int] = set()
        self._connections: dict[int, TcpConnection] = {}
        """The accepted connections have positive numbers, and the dialed ones have negative numbers."""
        self._accepted: dict[TcpConnection, int] = {}
        self._dialed: dict[TcpConnection, int] = {}
        self._opened = 0

    def handle_record(self, kind: int, number: int, value: int, data: bytes) -> None:
        """Carry out one of the server's records about a connection or a port."""
        if (connection := self._connections.get(number)) is not None and kind == Kind.DATA:
            (connection.send_to_client if number > 0 else connection.send)(data)
            if self.on_sent is not None:
                self.on_sent(connection, data)
        elif kind == Kind.LISTEN:
            (self._ports.add if value else self._ports.discard)(number)
        elif kind == Kind.CONNECT:
            self._dial_address(number, data.decode())
        elif connection is not None and kind == Kind.READ:
            self.on_read(connection, value)
        elif connection is not None and kind == Kind.CLOSE:
            self._close_connection(number)

    def report_read(self, connection: TcpConnection, size: int) -> None:
        """Tell the server that the other side of a connection has read ``size`` more bytes."""
        if number := self._accepted.get(connection) or self._dialed.get(connection):
            self._post(encode_record(Kind.READ, number, size))

    def close_dialed_connections(self) -> None:
        """Break the connections that this server has opened to other servers."""
        for number in list(self._dialed.values()):
            self._close_connection(number)
            self._post(encode_record(Kind.CLOSE, number))

    def drop_all(self, *, has_power: bool) -> None:
        """End all connections, because the process has ended. Without power, the peers are not told."""
        for number in list(self._connections):
            if has_power:
                self._close_connection(number)
            elif number > 0:
                self._forget_connection(number).drop_silently()
            else:
                self._forget_connection(number)
        self._ports.clear()

    def _dial_address(self, number: int, address: str) -> None:
        if (connection := self.dial(self, address)) is None:
            self._post(encode_record(Kind.CLOSE, number))
        else:
            self._connections[number], self._dialed[connection] = connection, number

    def _close_connection(self, number: int) -> None:
        connection = self._forget_connection(number)
        (connection.close_from_server if number > 0 else connection.close_without_callback)()

    def _forget_connection(self, number: int) -> TcpConnection:
        connection = self._connections.pop(number)
        del (self._accepted if number > 0 else self._dialed)[connection]
        return connection

    def _report_end(self, number: int | None) -> None:
        if number is not None:
            self._forget_connection(number)
            self._post(encode_record(Kind.CLOSE, number))

    def _choose_port(self) -> int:
        self._opened += 1
        return _FIRST_PORT + self._opened % _PORTS

    # -- the connections that the server has opened

    def on_connected(self, connection: TcpConnection) -> None:
        """Complete the server's attempt to connect."""
        if number := self._dialed.get(connection):
            self._post(encode_record(Kind.CONNECTED, number, data=f"{self.address}:{self._choose_port()}".encode()))

    def on_data_received(self, connection: TcpConnection, data: bytes) -> None:
        """Pass data to the server. After a power failure, the machine resets the connection instead."""
        if number := self._dialed.get(connection):
            self._post(encode_record(Kind.DATA, number, data=data))
        elif self.has_power:
            connection.close_without_callback()

    def on_disconnected(self, connection: TcpConnection) -> None:
        """Tell the server that the connection was refused or has ended."""
        self._report_end(self._dialed.get(connection))

    # -- the connections that others open

    def listen_at(self, port: int, peer_address: str) -> Listener:
        """Return the server's side of a connection from ``peer_address`` to ``port``."""
        return _Port(self, port, peer_address)

    def accept(self, connection: TcpConnection, port: int, peer_address: str) -> bool:
        """Accept a connection if the server listens. The kernel does that for a paused server too."""
        if port not in self._ports:
            return False
        peer = f"{peer_address}:{self._choose_port()}"
        self._connections[self._opened], self._accepted[connection] = connection, self._opened
        self._post(encode_record(Kind.CONNECT, self._opened, port, data=peer.encode()))
        return True

    def receive(self, connection: TcpConnection, data: bytes) -> None:
        """Pass the data of an accepted connection to the server."""
        self._post(encode_record(Kind.DATA, self._accepted[connection], data=data))

    def report_client_close(self, connection: TcpConnection) -> None:
        """Tell the server that the other side has closed an accepted connection."""
        self._report_end(self._accepted.get(connection))


@final
class _Port:
    def __init__(self, sockets: Sockets, port: int, peer_address: str) -> None:
        self._sockets = sockets
        self._port = port
        self._peer_address = peer_address

    def accept(self, connection: TcpConnection) -> bool:
        return self._sockets.accept(connection, self._port, self._peer_address)

    def received(self, connection: TcpConnection, data: bytes) -> None:
        self._sockets.receive(connection, data)

    def on_client_close(self, connection: TcpConnection) -> None:
        self._sockets.report_client_close(connection)

    def has_power(self) -> bool:
        return self._sockets.has_power


@final
class ReadingClient:
    """A client that reads all data as it arrives, and lets the server write more."""

    def __init__(self, caller: Caller, sockets: Sockets) -> None:
        self._caller = caller
        self._sockets = sockets
        self._unreported = 0

    def on_connected(self, connection: TcpConnection) -> None:
        """Tell the client that the connection is open."""
        self._caller.on_connected(connection)

    def on_data_received(self, connection: TcpConnection, data: bytes) -> None:
        """Pass data to the client."""
        self._unreported += len(data)
        if self._unreported >= _REPORTED_BYTES:
            self._sockets.report_read(connection, self._unreported)
            self._unreported = 0
        self._caller.on_data_received(connection, data)

    def on_disconnected(self, connection: TcpConnection) -> None:
        """Tell the client that the connection has ended."""
        self._caller.on_disconnected(connection)
