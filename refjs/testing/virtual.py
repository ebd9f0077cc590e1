"""A server without sockets, which has in-memory clients and a clock that only the caller advances.

Given the same seed and the same sequence of calls, a ``VirtualServer`` always sends the same bytes to its clients.
Timers fire in deadline order, no matter how far the clock is advanced in one call.
"""

from dataclasses import replace
from functools import partial
from typing import Final, final

from refjs.core.account.crypto import Crypto
from refjs.core.account.external_services import ExternalServices
from refjs.core.broker.broker import Broker
from refjs.core.engine.events import DiskFailed, DiskSynced, Event
from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.cipher import Keyring
from refjs.core.storage.disk import Disk, DiskError
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import ConnId, Nanos
from refjs.support.driver import EPOCH, Driver
from refjs.support.durations import Duration, nanoseconds
from refjs.support.release_names import build_api_profile

__all__ = ["EPOCH", "VirtualClient", "VirtualServer"]


@final
class VirtualClient:
    """An in-memory client connection that sends and receives raw protocol bytes."""

    def __init__(self, server: VirtualServer, conn: ConnId) -> None:
        self.conn: Final = conn
        self.closed = False
        """Whether the client or the server has closed the connection."""
        self.close_reason = ""
        """The reason the server closed the connection, or an empty string if the server did not close it."""
        self._server = server
        self._arrived: list[bytes] = []

    def send(self, data: bytes) -> None:
        """Deliver ``data`` to the server as if from one socket read. Do nothing if the connection is closed."""
        if not self.closed:
            self._server.feed(self.conn, data)

    def receive(self) -> bytes:
        """Return the bytes that the server has sent to this client since the previous call to ``receive``."""
        arrived = b"".join(self._arrived)
        self._arrived.clear()
        return arrived

    def close(self) -> None:
        """Close the connection from the client's side. Do nothing if the connection is already closed."""
        if not self.closed:
            self.closed = True
            self._server.leave(self.conn)

    def deliver(self, data: bytes) -> None:
        """Queue data from the server for the client to receive. Only ``VirtualServer`` should call this method."""
        self._arrived.append(data)

    def end(self, reason: str) -> None:
        """Mark the connection as closed by the server. Only ``VirtualServer`` should call this method."""
        self.closed = True
        self.close_reason = reason


@final
class VirtualServer(Driver[Broker, VirtualClient]):
    """A broker that runs in virtual time. ``now`` is the start time, and ``disk`` can be used to inject faults.

    ``release`` gives it the protocol and the API of an older nats-server.
    """

    def __init__(  # noqa: PLR0913 - one argument per injectable dependency
        self,
        options: BrokerOptions | None = None,
        *,
        now: Nanos = EPOCH,
        seed: int = 0,
        disk: Disk | None = None,
        keys: Keyring | None = None,
        crypto: Crypto | None = None,
        outside: ExternalServices | None = None,
        release: str = "",
    ) -> None:
        options, disk = BrokerOptions() if options is None else options, MemoryDisk() if disk is None else disk
        options = replace(options, profile=build_api_profile(release)) if release else options
        self._new_broker = partial(Broker, options, disk=disk, keys=keys, crypto=crypto, outside=outside)
        self._disk = disk
        self._seed = seed
        super().__init__(self._new_broker(now=now, seed=seed), now)

    def connect(self) -> VirtualClient:
        """Open a client connection. The server's INFO line is already waiting when ``connect`` returns."""
        client = VirtualClient(self, self.next_conn())
        self.accept(client)
        return client

    def advance(self, duration: Duration) -> None:
        """Advance the clock by ``duration``, such as ``"30s"``. A plain number means nanoseconds.

        Each timer that becomes due fires at its scheduled time.
        """
        self.advance_to(self.now + nanoseconds(duration))

    def restart(self) -> None:
        """Close every connection and start a new broker on the same disk."""
        for client in self.clients.values():
            client.end("Server Shutdown")
        self._seed += 1
        self.replace_broker(self._new_broker(now=self.now, seed=self._seed))

    def _sync_disk(self, ticket: int) -> Event:
        try:
            self._disk.sync_now()
        except DiskError as error:
            return DiskFailed(str(error))
        return DiskSynced(ticket)

    def _deliver_to_client(self, client: VirtualClient, data: bytes) -> None:
        client.deliver(data)

    def _disconnect_client(self, client: VirtualClient, reason: str) -> None:
        client.end(reason)
        self.leave(client.conn)  # Report the disconnect to the broker before executing its remaining effects.
