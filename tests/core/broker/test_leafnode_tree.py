"""To their clients, brokers that leaf node connections join into a tree behave like one server."""

from dataclasses import dataclass, field

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.subject.grammar import matches
from tests.support.leafnode_net import Client, End, Net

PATTERNS = (b"a", b"b", b"a.b", b"*", b"a.*", b">", b"*.b")
SUBJECTS = (b"a", b"b", b"a.b", b"a.c", b"c")
QUEUES = (b"", b"", b"q", b"r")


@dataclass
class Player:
    """A client and its subscriptions, as a map from sid to pattern and queue."""

    client: Client
    wants: dict[bytes, tuple[bytes, bytes]] = field(default_factory=dict)
    last: int = 0


def received(player: Player) -> list[bytes]:
    """Return the sids of the messages delivered since the last call."""
    lines = player.client.take().split(b"\r\n")
    return [line.split(b" ")[2] for line in lines if line.startswith(b"MSG ")]


class Tree:
    """Brokers with two clients each. Every broker except the first is a leaf node of an earlier one."""

    def __init__(self, parents: list[int]) -> None:
        self.net = Net()
        self.servers = [self.net.server(f"s{number}") for number in range(len(parents) + 1)]
        self.parents = parents
        self.ends: list[End] = []
        for number, parent in enumerate(parents):
            end, _ = self.net.join(self.servers[number + 1], self.servers[parent])
            self.ends.append(end)
        self.players = [Player(server.client()) for server in self.servers for _ in range(2)]

    def relink(self, number: int) -> None:
        """Drop a link and reconnect it."""
        self.net.lose(self.ends[number])
        self.ends[number], _ = self.net.join(self.servers[number + 1], self.servers[self.parents[number]])

    def publish(self, player: Player, subject: bytes) -> None:
        """Publish a message, and check that it is delivered as on a single server."""
        player.client.send(b"PUB %b 1" % subject, b"x")
        groups: dict[bytes, int] = {}
        wanted: set[bytes] = set()
        for each in self.players:
            sids = received(each)
            for sid, (pattern, queue) in each.wants.items():
                if queue:
                    groups[queue] = groups.get(queue, 0) + sids.count(sid)
                    wanted |= {queue} if matches(pattern, subject) else set()
                else:
                    assert sids.count(sid) == matches(pattern, subject)
        assert {queue: count for queue, count in groups.items() if count} == dict.fromkeys(wanted, 1)


@pytest.mark.req("LEAF-INT-001", "LEAF-INT-002", "LEAF-MSG-001", "LEAF-MSG-002")
@given(st.data())
def test_a_tree_of_leafs_delivers_like_one_server(data: st.DataObject) -> None:
    """Each plain subscriber and each queue group gets each message once, even after links reconnect."""
    size = data.draw(st.integers(1, 3))
    tree = Tree([data.draw(st.integers(0, number)) for number in range(size)])
    for _ in range(data.draw(st.integers(1, 12))):
        player = data.draw(st.sampled_from(tree.players))
        action = data.draw(st.sampled_from(["sub", "sub", "unsub", "relink", "publish"]))
        if action == "sub":
            player.last += 1
            sid = b"%d" % player.last
            pattern, queue = data.draw(st.sampled_from(PATTERNS)), data.draw(st.sampled_from(QUEUES))
            player.wants[sid] = (pattern, queue)
            player.client.send(b" ".join(part for part in (b"SUB", pattern, queue, sid) if part))
        elif action == "unsub" and player.wants:
            sid = data.draw(st.sampled_from(sorted(player.wants)))
            del player.wants[sid]
            player.client.send(b"UNSUB " + sid)
        elif action == "relink":
            tree.relink(data.draw(st.integers(0, size - 1)))
        tree.publish(data.draw(st.sampled_from(tree.players)), data.draw(st.sampled_from(SUBJECTS)))
