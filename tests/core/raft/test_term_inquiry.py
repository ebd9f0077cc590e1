"""A server that has lost its disk confirms its leader's term before it counts toward a quorum."""

import pytest

from refjs.core.raft.election_hints import step_down
from refjs.core.raft.messages import RequestVote, VoteReply
from refjs.core.types.units import SECOND
from tests.support.raft_disk_loss import SlowNet
from tests.support.raft_net import NAMES

A, B, C = NAMES[:3]
pytestmark = pytest.mark.req("CLU-REC-001")


def with_former_leader(*, entries: int) -> SlowNet:
    """Return a group in which ``a`` leads an old term, and ``c`` has lost an entry that it committed with ``b``."""
    net = SlowNet(3)
    net.elect("a")
    for _ in range(entries):
        net.propose("a", b"old")
    net.run(2 * SECOND)
    net.now += 10 * SECOND
    net.fire("b")
    net.settle(down="a")
    net.propose("b", b"acknowledged")
    net.settle(down="a")
    assert net.data("b")[-1] == b"acknowledged"
    net.wipe(C)
    return net


@pytest.mark.parametrize("entries", [0, 9])
def test_former_leader_commits_nothing_with_a_wiped_server(entries: int) -> None:
    """The wiped server copies the old entries, and follows the real leader once the partition ends."""
    net = with_former_leader(entries=entries)
    net.propose("a", b"conflicting")
    net.run(3 * SECOND, down="b")
    assert net.data("a") == net.data("c") == [b"old"] * entries

    net.run(30 * SECOND)
    assert net.data("a") == net.data("b") == net.data("c") == [*[b"old"] * entries, b"acknowledged"]
    assert not net.rafts[C].fenced


def test_wiped_server_does_not_elect_the_former_leader_that_refilled_it() -> None:
    """Its vote for that leader counts only in a unanimous election."""
    net = with_former_leader(entries=9)
    net.run(3 * SECOND, down="b")
    step_down(net.rafts[A], net.now)
    net.run(60 * SECOND, down="b")
    assert not net.rafts[A].leads()

    net.deliver(RequestVote(A, C, 9, net.rafts[A].last_index, 1, pre=True, transfer=False))
    assert [(each.granted, each.empty) for each in net.wire if isinstance(each, VoteReply)] == [(True, True)]


def test_withheld_entries_commit_as_soon_as_the_other_voter_answers() -> None:
    """The third server need not store the entry, and no heartbeat is needed."""
    net = SlowNet(3)
    net.elect("a")
    net.wipe(C)
    index = net.propose("a", b"new")
    net.run(2 * SECOND, down="b")
    assert net.rafts[A].commit < index == net.rafts[C].last_index

    net.deliver(RequestVote(C, B, 0, 0, 0, pre=True, transfer=False))
    net.settle()
    assert (net.rafts[A].commit, net.rafts[C].fenced) == (index, False)


def test_group_of_two_elects_a_leader_before_the_wiped_server_has_a_target() -> None:
    """The leader steps down after the first heartbeat, which fences the wiped server but gives it no entries."""
    net = SlowNet(2)
    net.elect("a")
    net.propose("a", b"kept")
    net.run(2 * SECOND)
    net.wipe(B)
    net.fire("a")
    net.deliver(net.wire.pop())
    step_down(net.rafts[A], net.now)
    assert net.rafts[B].fenced

    net.run(30 * SECOND)
    assert (net.data("b"), net.rafts[B].fenced) == ([b"kept"], False)
