"""A server without sockets and without waiting: one broker, clients in memory, time that moves when told to.

The same seed and the same calls give the same bytes.  What happens at a deadline happens in the order of deadlines,
however far time is moved at once.
"""

from __future__ import annotations

from functools import partial
from typing import Final, final

from refjs.account.crypto import Crypto
from refjs.account.external_services import ExternalServices
from refjs.broker.broker import Broker
from refjs.conform.driver import EPOCH, Driver
from refjs.engine.options import BrokerOptions
from refjs.storage.cipher import Keyring
from refjs.storage.disk import Disk
from refjs.storage.memory import MemoryDisk
from refjs.testing.durations import Duration, nanoseconds
from refjs.types.units import ConnId, Nanos

__all__ = ["EPOCH", "VirtualClient", "VirtualServer"]


@final
class VirtualClient:
    """One connection: bytes are sent as a client would, and taken as they would arrive."""

    def __init__(self, server: VirtualServer, conn: ConnId) -> None:
        self.conn: Final = conn
        self.closed = False
        """Whether the connection has ended, from either side."""
        self.close_reason = ""
        """Why the server closed it; empty where it did not."""
        self._server = server
        self._arrived: list[bytes] = []

    def send(self, data: bytes) -> None:
        """Let ``data`` reach the server as one read; nothing happens on a closed connection."""
        if not self.closed:
            self._server.feed(self.conn, data)

    def receive(self) -> bytes:
        """Return, once, what the server has sent since the last call."""
        arrived = b"".join(self._arrived)
        self._arrived.clear()
        return arrived

    def close(self) -> None:
        """Close from the client's side; nothing happens where it is closed already."""
        if not self.closed:
            self.closed = True
            self._server.leave(self.conn)

    def deliver(self, data: bytes) -> None:
        """Take what the server sends (called by the server)."""
        self._arrived.append(data)

    def end(self, reason: str) -> None:
        """Learn that the server closed the connection (called by the server)."""
        self.closed = True
        self.close_reason = reason


@final
class VirtualServer(Driver[Broker, VirtualClient]):
    """A broker in virtual time; ``disk`` may be one that fails, ``now`` is the time at the start."""

    def __init__(  # noqa: PLR0913 - every seam
        self,
        options: BrokerOptions | None = None,
        *,
        now: Nanos = EPOCH,
        seed: int = 0,
        disk: Disk | None = None,
        keys: Keyring | None = None,
        crypto: Crypto | None = None,
        outside: ExternalServices | None = None,
    ) -> None:
        options, disk = BrokerOptions() if options is None else options, MemoryDisk() if disk is None else disk
        self._new_broker = partial(Broker, options, disk=disk, keys=keys, crypto=crypto, outside=outside)
        self._seed = seed
        super().__init__(self._new_broker(now=now, seed=seed), now)

    def connect(self) -> VirtualClient:
        """Open a connection; its INFO has arrived on return."""
        client = VirtualClient(self, self.next_conn())
        self.accept(client)
        return client

    def advance(self, duration: Duration) -> None:
        """Move time forward by ``duration``, such as ``"30s"``; a bare number is in nanoseconds.

        Each timer that expires on the way fires at its own time.
        """
        self.advance_to(self.now + nanoseconds(duration))

    def restart(self) -> None:
        """End every connection and start a new broker on the same disk."""
        for client in self.clients.values():
            client.end("Server Shutdown")
        self._seed += 1
        self.replace_broker(self._new_broker(now=self.now, seed=self._seed))

    def _deliver(self, client: VirtualClient, data: bytes) -> None:
        client.deliver(data)

    def _disconnect(self, client: VirtualClient, reason: str) -> None:
        client.end(reason)
        self.leave(client.conn)  # the broker learns of it before the turn's remaining effects are performed
