"""A leader reads evicted entries from its disk, and a follower recovers a lost state from the leader."""

from typing import Final

import pytest

from refjs.core.raft.election_hints import step_down
from refjs.core.raft.messages import AppendEntries, InstallSnapshot, Message
from refjs.core.raft.progress import Mode
from refjs.core.raft.recovery import request_snapshot
from refjs.core.raft.snapshot_offers import offer_snapshot
from refjs.core.types.units import SECOND, ServerId
from tests.support.raft_net import Net

A, B, C = ServerId("a"), ServerId("b"), ServerId("c")
LARGE: Final = 64 << 10


def grown(down: str, count: int = 40) -> Net:
    """Return a group whose leader ``a`` has evicted most of its entries from memory while ``down`` was down."""
    net = Net()
    net.elect("a")
    for number in range(count):
        net.propose("a", b"%5d" % number + bytes(LARGE))
        net.settle(down=down)
    assert 0 < net.rafts[A].state.memory_log.base_index < net.rafts[A].commit
    return net


def kinds(messages: list[Message]) -> set[type[Message]]:
    return {type(message) for message in messages}


@pytest.mark.req("CLU-REC-001")
def test_memory_holds_the_newest_entries_only() -> None:
    """However long the log is, old applied entries are only on disk, and a restart recovers all of them."""
    net = grown(down="", count=100)
    for raft in net.rafts.values():
        memory_log = raft.state.memory_log
        assert (
            sum(len(entry.data) for entry in memory_log.slice(memory_log.base_index + 1, memory_log.last_index))
            < 40 * LARGE
        )
    net.crash(A)
    assert net.rafts[A].state.memory_log.base_index == 0
    assert net.rafts[A].last_index == net.rafts[B].last_index


@pytest.mark.req("CLU-REC-001")
def test_lagging_follower_catches_up_from_the_leaders_disk() -> None:
    """A follower that lacks evicted entries receives them as entries instead of a snapshot."""
    net = grown(down="c")
    net.fire("a")
    net.settle()
    net.run(5 * SECOND)
    assert net.data("c") == net.data("a")
    assert net.rafts[A].state.progress[C].mode is Mode.REPLICATE


def test_divergent_follower_is_repaired_from_the_leaders_disk() -> None:
    """A deposed leader's entries are replaced, although the new leader can compare them only with its disk."""
    net = Net()
    net.elect("c")
    for number in range(5):
        net.propose("c", b"never committed %d" % number)
    net.wire.clear()
    step_down(net.rafts[C], net.now)
    net.elect("a")
    net.wire.clear()
    for number in range(40):
        net.propose("a", b"%5d" % number + bytes(LARGE))
        net.settle(down="c")
    net.run(20 * SECOND)
    assert net.data("c") == net.data("a")


@pytest.mark.req("CLU-REC-001")
def test_leader_with_an_unreadable_log_sends_a_snapshot_instead() -> None:
    """If the entries are unreadable, the leader asks the embedder for a snapshot and sends that."""
    net = grown(down="c")
    leader = net.rafts[A]
    net.disks[A].overwrite("group/log", 0, bytes(len(net.disks[A].read("group/log"))))
    net.fire("a")
    net.settle()
    assert leader.state.snapshot_wanted
    offer_snapshot(leader, b"everything")
    net.run(5 * SECOND)
    assert net.rafts[C].commit == leader.commit
    assert not leader.state.snapshot_wanted


@pytest.mark.req("CLU-REC-006")
def test_follower_can_request_a_snapshot_without_losing_its_log() -> None:
    """A follower that requests a snapshot gets it, keeps its vote meanwhile and applies later entries once."""
    net = Net()
    leader = net.elect("a")
    for number in range(10):
        net.propose("a", b"%d" % number)
        net.settle()
    net.run(2 * SECOND)
    before = net.rafts[B].last_index, net.rafts[B].term
    request_snapshot(net.rafts[B], net.now)
    net.take(B)
    net.settle()
    assert leader.state.snapshot_wanted
    offer_snapshot(leader, b"0123456789")
    leader.propose(b"meanwhile")
    net.take(A)
    assert InstallSnapshot in kinds(net.wire)
    net.run(2 * SECOND)
    assert net.data("b") == [b"meanwhile"]
    assert (net.rafts[B].last_index, net.rafts[B].term) == (before[0] + 1, before[1])
    assert not net.rafts[B].fenced
    assert leader.state.progress[B].mode is Mode.REPLICATE
    net.propose("a", b"later")
    assert AppendEntries in kinds(net.wire)
    net.run(2 * SECOND)
    assert net.data("b") == [b"meanwhile", b"later"]
    net.crash(B)
    net.run(3 * SECOND)
    assert net.data("b") == [b"meanwhile", b"later"]
