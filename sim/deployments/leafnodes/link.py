"""A leaf node connection between two brokers in virtual time, which an experiment can cut and restore."""

from typing import Final, final

from refjs.core.engine.events import HubReached, LeafOpened, LeafReceived
from refjs.core.engine.leaf_options import LeafRemoteOptions
from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire.leaf import InfoGiven, LeafParser
from refjs.core.wire.leaf_info import parse_info
from refjs.testing.virtual import VirtualClient, VirtualServer
from sim.deployments.leaf_port import PORT

_RECONNECT: Final[Nanos] = SECOND
"""The time between a leaf node's attempts to connect, which is the default of the setting ``reconnect``."""
_HOST: Final = "127.0.0.1"


@final
class _End:
    """One server's end of a connection."""

    def __init__(self, server: VirtualServer) -> None:
        self.server = server
        self.socket = VirtualClient(server, server.next_conn())
        self.parser = LeafParser()
        server.register(self.socket)


@final
class LeafLink:
    """The network between a leaf node and its hub. It has no latency, and the leaf reconnects by itself."""

    def __init__(self, leaf: VirtualServer, hub: VirtualServer) -> None:
        self._leaf = leaf
        self._hub = hub
        self._is_up = True
        self._ends: tuple[_End, ...] = ()
        self._dial_at = leaf.now

    @property
    def is_connected(self) -> bool:
        """Whether the servers have a connection that carries data."""
        return self._is_up and bool(self._ends) and not any(end.socket.closed for end in self._ends)

    def cut(self, *, silently: bool = False) -> None:
        """Take the network down, and close the connection on both servers.

        If ``silently`` is true, the connection stays open instead. TCP then delivers the waiting data after
        ``restore``, unless a server has closed the connection as stale.
        """
        self._is_up = False
        if not silently:
            self._close()

    def restore(self) -> None:
        """Bring the network up again."""
        self._is_up = True

    def advance_to(self, time: Nanos) -> None:
        """Advance both servers to ``time``, and carry the data that their timers send on the way."""
        self.carry()
        while self._leaf.now < time:
            due = [self._leaf.broker.next_deadline(), self._hub.broker.next_deadline()]
            due.append(None if self._ends else self._dial_at)
            step = max(self._leaf.now, min([time, *(each for each in due if each is not None)]))
            self._leaf.advance_to(step)
            self._hub.advance_to(step)
            self.carry()

    def carry(self) -> None:
        """Connect if an attempt is due, and pass data in both directions until both servers are silent."""
        if not self._ends and self._leaf.now >= self._dial_at:
            self._dial_at = self._leaf.now + _RECONNECT
            if self._is_up:
                self._connect()
        while self._is_up and self._ends:
            one, other = self._ends
            moved = [_pass_data(one, other), _pass_data(other, one)]
            if one.socket.closed or other.socket.closed:
                self._close()
            if not any(moved):
                break

    def _connect(self) -> None:
        leaf, hub = self._ends = _End(self._leaf), _End(self._hub)
        self._hub.turn(LeafOpened(hub.socket.conn, _HOST, PORT))
        (greeting,) = leaf.parser.feed(hub.socket.receive())
        info = parse_info(greeting.record) if isinstance(greeting, InfoGiven) else None
        assert info is not None, "a hub must send INFO first"
        self._leaf.turn(HubReached(leaf.socket.conn, _HOST, PORT, LeafRemoteOptions(), info))

    def _close(self) -> None:
        for end in self._ends:
            end.socket.close()
        self._ends, self._dial_at = (), self._leaf.now + _RECONNECT


def _pass_data(source: _End, target: _End) -> bool:
    """Give the target what the source has sent, and return whether there was anything."""
    data = source.socket.receive()
    operations = target.parser.feed(data)
    if operations and not target.socket.closed:
        target.server.turn(LeafReceived(target.socket.conn, operations))
    return bool(data)
