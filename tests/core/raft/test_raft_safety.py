"""Raft's safety properties hold under random network and disk behaviour."""

import os
from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.raft.config import RaftRules
from refjs.core.raft.inspection import fingerprint_server
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND
from tests.support.raft_disk_loss import DiskLossRun
from tests.support.raft_net import Net
from tests.support.raft_watch import Watch


class Chance:
    """Drives a ``Net``, choosing each step by one number."""

    def __init__(self, net: Net) -> None:
        self.net = net
        self.watch = Watch(net)
        self.proposals = 0
        self.actions = [*[self.deliver] * 10, *[self.finish] * 4, *[self.propose] * 3, self.lose, self.repeat]
        self.actions += [self.next_timer, self.next_timer, self.compact, self.rare]

    def step(self, choice: int) -> None:
        """Perform one action."""
        pick, kind = divmod(choice, len(self.actions))
        self.actions[kind](pick)
        self.watch.look()

    def deliver(self, pick: int) -> None:
        """Deliver one of the oldest messages."""
        if self.net.wire:
            self.net.deliver(self.net.wire.pop(pick % min(len(self.net.wire), 6)))

    def lose(self, pick: int) -> None:
        """Lose a message."""
        if self.net.wire:
            self.net.wire.pop(pick % len(self.net.wire))

    def repeat(self, pick: int) -> None:
        """Deliver a message and keep a copy of it in flight."""
        if self.net.wire:
            self.net.deliver(self.net.wire[pick % len(self.net.wire)])

    def finish(self, pick: int) -> None:
        """Complete a sync."""
        waiting = sorted(self.net.waiting)
        if waiting:
            self.net.finish_sync(waiting[pick % len(waiting)])

    def propose(self, _pick: int) -> None:
        """Propose an entry to every server that considers itself the leader."""
        self.proposals += 1
        for raft in list(self.net.rafts.values()):
            if raft.leads():
                self.net.propose(raft.me, b"%d" % self.proposals)

    def next_timer(self, pick: int) -> None:
        """Fire the earliest deadline, if few enough messages are in flight for time to pass."""
        if len(self.net.wire) > 2 * len(self.net.names):
            self.deliver(pick)
            return
        due = [(deadline, name) for name, raft in self.net.rafts.items() if (deadline := raft.next_deadline())]
        if due:
            self.net.fire(min(due)[1])

    def compact(self, pick: int) -> None:
        """Let a server replace its log with a snapshot."""
        raft = self.net.rafts[self.net.names[pick % len(self.net.names)]]
        if pick % 8 == 0:
            raft.compact(raft.state.applied, b"state %d" % raft.state.applied)
            self.net.take(raft.me)

    def rare(self, pick: int) -> None:
        """Cut the power of a server, or fire its deadline early."""
        name = self.net.names[pick % len(self.net.names)]
        if pick % 2:
            self.net.crash(name, keep=pick % 4 == 1)
        elif self.net.rafts[name].next_deadline() is not None:
            self.net.fire(name)


def driven(choices: list[int], *, size: int, rules: RaftRules | None = None, sync: bool = False) -> Chance:
    chance = Chance(Net(size, rules=rules, sync=sync))
    for choice in choices:
        chance.step(choice)
    return chance


CHOICE_MAX: Final = 23 * 120 - 1
CHOICES: Final = st.lists(st.integers(0, CHOICE_MAX), max_size=200)


@given(CHOICES, st.sampled_from([3, 5]))
def test_safety_holds_for_any_order_of_events(choices: list[int], size: int) -> None:
    """The four safety properties hold under loss, duplication, reordering, and crashes that drop unsynced writes."""
    driven(choices, size=size)


def long_run(seed: int, *, size: int, steps: int, rules: RaftRules | None = None) -> Chance:
    rng = Rng(seed)
    return driven([rng.below(CHOICE_MAX + 1) for _ in range(steps)], size=size, rules=rules)


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.long
def test_long_random_runs_stay_safe_and_commit_entries(seed: int, size: int) -> None:
    """Thousands of random events violate no property, and entries are still committed."""
    chance = long_run(seed, size=size, steps=3_000)
    assert len(chance.watch.committed) > 4
    assert len(chance.watch.leaders) > 2


@pytest.mark.parametrize("size", [3, 5])
def test_healed_group_elects_a_leader_and_converges(size: int) -> None:
    """After the faults stop, a group has a leader and equal logs within four election timeouts."""
    net = long_run(1, size=size, steps=1_000).net
    net.sync = True
    for name in list(net.waiting):
        net.finish_sync(name)
    net.run(36 * SECOND)
    leader = net.leader()
    assert leader.leads()
    net.propose(leader.me, b"after")
    net.run(3 * SECOND)
    assert len({raft.commit for raft in net.rafts.values()}) == 1
    assert all(raft.commit == leader.last_index for raft in net.rafts.values())


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize("size", [2, 3, 5])
def test_disk_losses_during_partitions_lose_no_committed_entry(size: int) -> None:
    """A minority may lose its disks at any time, and the group still recovers once the faults stop.

    ``REFJS_RAFT_SEEDS=FIRST:LAST`` plays other seeds.
    """
    first, last = map(int, os.environ.get("REFJS_RAFT_SEEDS", "0:20").split(":"))
    wipes = 0
    for seed in range(first, last):
        run = DiskLossRun(seed, size)
        run.play(200)
        run.heal()
        wipes += run.wipes
    assert wipes > last - first


def test_the_same_seed_gives_the_same_run() -> None:
    """Two runs with one seed end in the same state, including the messages in flight."""
    one, two = (long_run(7, size=3, steps=800) for _ in range(2))
    assert one.net.wire == two.net.wire
    for name in one.net.names:
        assert fingerprint_server(one.net.rafts[name]) == fingerprint_server(two.net.rafts[name])
        assert one.net.rafts[name].next_deadline() == two.net.rafts[name].next_deadline()


def many_runs(rules: RaftRules) -> None:
    for seed in range(30):
        long_run(seed, size=3, steps=2_000, rules=rules)


@pytest.mark.parametrize(
    "rules",
    [
        RaftRules(vote_before_sync=True),
        RaftRules(ack_before_sync=True),
        RaftRules(double_vote=True),
        RaftRules(blind_vote=True),
    ],
    ids=["vote-before-sync", "ack-before-sync", "double-vote", "blind-vote"],
)
@pytest.mark.long
def test_unsafe_raft_variants_are_detected(rules: RaftRules) -> None:
    """Within a few runs, the safety checker or an internal assertion catches a group that breaks a rule of Raft."""
    with pytest.raises(AssertionError):
        many_runs(rules)
