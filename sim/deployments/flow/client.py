"""A client that writes as fast as its socket allows, and reads as slowly as it is told to."""

import json
from typing import Any, final

from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire import client as wire
from refjs.core.wire.client import ClientParser, MsgReceived, PingReceived
from sim.deployments.leafnodes.servers import SiteServer
from sim.world.network import Network
from sim.world.tcp import TcpConnection


@final
class FlowClient:
    """A connection from the machine ``home`` to ``server``. It subscribes to the inboxes below ``name``."""

    def __init__(self, network: Network, name: str, home: str, server: SiteServer) -> None:
        self.name = name
        self.server = server
        self.bytes_per_second = -1
        """How fast the client reads: 0 if it has stopped, and -1 if it reads everything at once."""
        self.messages: list[MsgReceived] = []
        self.replies: dict[bytes, list[MsgReceived]] = {}
        self.is_closed = False
        self._world = network.world
        self._parser = ClientParser()
        self._requests = 0
        self._reads_at: Nanos = 0
        self._connection = TcpConnection(network, self, server.port, home, server.name)
        assert self._connection.downstream is not None, "the network must have bounded sockets"
        self._connection.downstream.is_read = self._is_reading
        self.send(wire.connect(b'{"verbose":false,"headers":true,"no_responders":true}'))
        self.send(wire.sub(b"_INBOX.%b.*" % name.encode(), b"inbox"))

    def _is_reading(self) -> bool:
        return self.is_closed or (self.bytes_per_second != 0 and self._world.now >= self._reads_at)

    def on_connected(self, _connection: TcpConnection) -> None:
        """Do nothing, because CONNECT is already on its way."""

    def on_data_received(self, _connection: TcpConnection, data: bytes) -> None:
        """Collect messages and replies, and answer pings."""
        if self.bytes_per_second > 0:
            self._reads_at = self._world.now + len(data) * SECOND // self.bytes_per_second
        for event in self._parser.feed(data):
            if isinstance(event, PingReceived):
                self.send(wire.PONG)
            elif isinstance(event, MsgReceived) and event.sid == b"inbox" and not event.reply:
                self.replies.setdefault(event.subject, []).append(event)
            elif isinstance(event, MsgReceived):
                self.messages.append(event)

    def on_disconnected(self, _connection: TcpConnection) -> None:
        """Record that the server has closed the connection."""
        self.is_closed = True

    def send(self, data: bytes) -> None:
        """Write protocol data."""
        self._connection.send(data)

    def subscribe(self, subject: str) -> None:
        """Collect the messages on ``subject`` in ``messages``."""
        self.send(wire.sub(subject.encode(), subject.encode()))

    def send_requests(self, subject: str, bodies: list[bytes], headers: bytes = b"") -> list[bytes]:
        """Send requests in one write, and return their inboxes."""
        inboxes = [b"_INBOX.%b.%d" % (self.name.encode(), self._requests + each) for each in range(len(bodies))]
        self._requests += len(bodies)
        target, pairs = subject.encode(), zip(bodies, inboxes, strict=True)
        self.send(
            b"".join([wire.hpub(target, headers, *each) if headers else wire.pub(target, *each) for each in pairs])
        )
        return inboxes

    def read_reply(self, inbox: bytes) -> dict[str, Any]:
        """Return the JSON of the first reply to a request, or an empty object if there is none."""
        replies = self.replies.get(inbox)
        reply: dict[str, Any] = json.loads(replies[0].payload or b"{}") if replies else {}
        return reply

    def disconnect(self) -> None:
        """Close the connection, whatever is unread."""
        self.is_closed = True
        self._connection.close_without_callback()
