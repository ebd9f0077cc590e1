"""The work that a server does in one turn, and the unnecessary work that it avoids."""

from refjs.core.cluster.routes.events import PeerReceived, SendPeer, SyncsDone
from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.engine.events import SyncDisk
from refjs.core.raft.messages import AppendAccepted, AppendEntries
from refjs.core.types.units import MILLISECOND
from tests.support.cluster_net import stocked_cluster


def test_acks_beyond_the_quorum_cause_no_extra_leader_work() -> None:
    """A leader processes its group at the proposal and at the commit, but not for each additional durable copy."""
    net = stocked_cluster()
    leader = net.leader("/S-")
    net.run(100 * MILLISECOND)
    node, client = net.nodes[leader], net.connect(leader)
    before = node.followed
    assert client.store("s", b"more")["seq"] == 11
    net.run(10 * MILLISECOND)
    assert node.followed - before == 2


def test_follower_acks_several_completed_syncs_in_one_turn() -> None:
    """A follower acknowledges the entries of several completed syncs in one turn and in order."""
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
    last = net.find_raft_groups("/S-")[follower].raft.last_index
    assert accepted == [last - 1, last]
