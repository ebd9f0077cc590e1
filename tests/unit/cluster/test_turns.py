"""What a turn of a server does, and what it does not do in vain."""

from __future__ import annotations

from refjs.cluster.events import PeerReceived, SendPeer, SyncsDone
from refjs.cluster.messages import GroupMessage
from refjs.engine.events import SyncDisk
from refjs.raft.messages import AppendAccepted, AppendEntries
from refjs.types.units import MILLISECOND
from tests.support.cluster_net import stocked_cluster


def test_a_copy_more_than_needed_makes_no_work() -> None:
    """A leader looks after its group when it proposes, and when that commits: not for what each disk has besides."""
    net = stocked_cluster()
    leader = net.leader("/S-")
    net.run(100 * MILLISECOND)
    node, client = net.nodes[leader], net.connect(leader)
    before = node.followed
    assert client.store("s", b"more")["seq"] == 11
    net.run(10 * MILLISECOND)
    assert node.followed - before == 2


def test_syncs_that_end_together_are_answered_together() -> None:
    """A follower accepts, in one turn and in their order, what several syncs have made durable."""
    net = stocked_cluster()
    leader, follower = net.leader("/S-"), net.followers("/S-")[0]
    client, node = net.connect(leader), net.nodes[follower]
    net.run(100 * MILLISECOND)
    net.loses = lambda _source, target, _message: target == follower
    before = len(net.sent)
    client.pub("s", b"one")
    client.pub("s", b"two")
    news = [
        message
        for _, target, message in net.sent[before:]
        if target == follower and isinstance(message, GroupMessage) and isinstance(message.message, AppendEntries)
    ]
    effects = [effect for message in news for effect in node.step(PeerReceived(message), net.now)]
    tickets = [effect.ticket for effect in effects if isinstance(effect, SyncDisk)]
    assert (len(news), len(tickets), len(effects)) == (2, 2, 2)
    reported = [effect.message for effect in node.step(SyncsDone(tickets), net.now) if isinstance(effect, SendPeer)]
    answers = [message.message for message in reported if isinstance(message, GroupMessage)]
    accepted = [answer.match for answer in answers if isinstance(answer, AppendAccepted)]
    last = net.groups("/S-")[follower].raft.last_index
    assert accepted == [last - 1, last]
