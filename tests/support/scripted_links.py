"""Leaf nodes and hubs that a test plays line by line, attached to the servers of a ``ClusterNet``."""

import json
from itertools import count

from refjs.core.engine.events import ConnectionClosed, HubReached, LeafOpened, LeafReceived
from refjs.core.engine.leaf_options import LeafRemoteOptions
from refjs.core.types.units import MILLISECOND, ConnId
from refjs.core.wire.leaf import LeafParser
from refjs.core.wire.leaf_info import LeafInfo
from tests.support.cluster_net import ClusterNet

_NUMBERS = count(1_000_000)


class ScriptedLink:
    """The remote end of a leaf node connection to ``server``."""

    def __init__(self, net: ClusterNet, server: str) -> None:
        self.server = server
        self.conn = ConnId(next(_NUMBERS))
        self._net = net
        self._received = b""
        net.clients[server, self.conn] = self

    def receive(self, data: bytes) -> None:
        self._received += data

    def close(self) -> None:
        self._received += b"-ERR closed\r\n"

    def send(self, *lines: bytes) -> ScriptedLink:
        """Send ``lines``, and let their consequences reach all servers."""
        data = b"".join(line + b"\r\n" for line in lines)
        self._net.step(self.server, LeafReceived(self.conn, LeafParser().feed(data)))
        self._net.run(5 * MILLISECOND)
        return self

    def close_without_callback(self) -> None:
        """Close the connection, and let all servers learn of it."""
        del self._net.clients[self.server, self.conn]
        self._net.step(self.server, ConnectionClosed(self.conn))
        self._net.run(5 * MILLISECOND)

    def take(self, *, builtin: bool = False) -> list[bytes]:
        """Return the new interest, message and error lines. Only ``builtin`` includes those of built-in services."""
        self._net.run(5 * MILLISECOND)
        lines, self._received = self._received.split(b"\r\n"), b""
        wanted = [line for line in lines if line.startswith((b"LS", b"LMSG", b"HMSG", b"-ERR"))]
        return [line for line in wanted if builtin or not line.split()[1].startswith((b"$", b"_INBOX", b"_R_"))]


def leaf_of(net: ClusterNet, server: str, cluster: str, **fields: object) -> ScriptedLink:
    """Connect a leaf node of ``cluster`` to ``server``. ``fields`` are added to its CONNECT."""
    link = ScriptedLink(net, server)
    net.step(server, LeafOpened(link.conn, "leaf", 1))
    record = {"name": f"{cluster}-{server}", "cluster": cluster, "protocol": 3, **fields}
    return link.send(b"CONNECT " + json.dumps(record).encode())


def hub_of(net: ClusterNet, server: str, account: str = "") -> ScriptedLink:
    """Connect ``account`` on ``server`` to a hub server of the cluster ``hub``."""
    link, info = ScriptedLink(net, server), LeafInfo("hub", f"hub-{server}")
    info.cluster, info.client_id = "hub", 1
    net.step(server, HubReached(link.conn, "hub", 7422, LeafRemoteOptions(account=account), info))
    info.account = "HUB"
    return link.send(b"INFO " + info.encode())
