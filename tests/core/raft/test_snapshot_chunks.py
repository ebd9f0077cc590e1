"""Chunked snapshot transfer with lost, late and repeated chunks, and over a link slower than the resend timeout."""

from typing import Final

import pytest

from refjs.core.raft.config import RaftConfig
from refjs.core.raft.durable_state import NullStore, Recovered
from refjs.core.raft.encoding import encode
from refjs.core.raft.messages import (
    AppendAccepted,
    InstallSnapshot,
    Members,
    Message,
    RequestVote,
    Snapshot,
    SnapshotHeld,
)
from refjs.core.raft.node import Raft
from refjs.core.raft.progress import Mode
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, Nanos, ServerId
from tests.support.raft_net import Net

A, B, C = ServerId("a"), ServerId("b"), ServerId("c")
PART: Final = 8 * 1024
STATE: Final = bytes(range(256)) * 1024
"""A quarter of a megabyte, in which swapping two chunks of different lengths would be noticed."""


def lagging(state: bytes) -> Net:
    """Return a group led by ``a``, in which ``c`` lags so far behind that it needs a snapshot."""
    net = Net(part=PART)
    net.elect("a")
    for number in range(300):
        net.propose("a", b"%d" % number)
    net.settle(down="c")
    leader = net.rafts[A]
    leader.compact(leader.commit, state)
    return net


class ThinLine:
    """Delivers messages for ``c`` in order at ``rate`` bytes per second, and all other messages at once."""

    def __init__(self, net: Net, rate: int) -> None:
        self.net = net
        self.rate = rate
        self.carried = 0
        self.free_at: Nanos = 0
        self.queue: list[tuple[Nanos, Message]] = []
        self.campaigns = 0

    def run(self, duration: Nanos) -> None:
        """Let time pass."""
        net, end = self.net, self.net.now + duration
        while True:
            self._launch()
            timers = [(due, name) for name, raft in net.rafts.items() if (due := raft.next_deadline()) is not None]
            due, name = min(timers)
            if self.queue and self.queue[0][0] <= min(due, end):
                net.now, message = self.queue.pop(0)
                net.deliver(message)
            elif due <= end:
                net.fire(name)
            else:
                break
        net.now = end

    def _launch(self) -> None:
        while self.net.wire:
            message = self.net.wire.pop(0)
            self.campaigns += isinstance(message, RequestVote)
            if message.target != C:
                self.net.deliver(message)
                continue
            size = len(encode(message))
            self.carried += size
            self.free_at = max(self.free_at, self.net.now) + size * SECOND // self.rate
            self.queue.append((self.free_at, message))


@pytest.mark.req("CLU-REC-001")
def test_slow_snapshot_transfer_completes_without_resends() -> None:
    """A snapshot that needs 20 s on the link takes little longer. Nothing is resent, and no server campaigns."""
    net = lagging(STATE)
    line = ThinLine(net, len(STATE) // 20)
    for number in range(25):
        net.propose("a", b"meanwhile %d" % number)
        line.run(SECOND)
    assert net.rafts[C].state.snapshot == net.rafts[A].state.snapshot
    assert net.data("c")[-1] == b"meanwhile 23"
    assert line.carried < 1.1 * len(STATE)
    assert line.campaigns == 0


@pytest.mark.req("CLU-REC-001")
def test_entries_written_during_a_transfer_need_no_second_snapshot() -> None:
    """A compacting leader keeps the entries after the snapshot in transit, as long as they are smaller than it."""
    net = lagging(STATE)
    leader = net.rafts[A]
    line = ThinLine(net, len(STATE) // 20)
    for number in range(25):
        for _ in range(20):
            net.propose("a", b"meanwhile %d" % number)
        line.run(SECOND)
        leader.compact(leader.commit, STATE)
    assert net.data("c")[-1].startswith(b"meanwhile")
    assert leader.state.progress[C].mode is Mode.REPLICATE
    assert line.carried < 1.1 * len(STATE)
    leader.compact(leader.commit, STATE + b"later")
    assert leader.state.memory_log.base_index == leader.commit - net.config(A).retain_entries


def test_entries_larger_than_the_snapshot_in_transit_are_not_retained() -> None:
    """If the new entries are larger than a snapshot, the follower gets the newer snapshot after the old one."""
    net = lagging(bytes(10 * PART))
    leader = net.rafts[A]
    net.fire("a")
    for _ in range(300):
        net.propose("a", bytes(PART // 2))
    net.settle(down="c")
    leader.compact(leader.commit, bytes(2 * PART))
    assert leader.state.progress[C].mode is Mode.SNAPSHOT
    assert leader.state.memory_log.base_index == leader.commit - net.config(A).retain_entries
    net.run(30 * SECOND)
    assert net.rafts[C].commit == leader.commit


def test_snapshot_chunks_in_flight_are_limited_to_the_window() -> None:
    """Chunks are sent as earlier ones are acknowledged."""
    net = lagging(STATE)
    net.fire("a")
    most = 0
    while net.wire:
        most = max(most, sum(isinstance(message, InstallSnapshot) for message in net.wire))
        net.deliver(net.wire.pop(0))
    assert most == net.config(A).snapshot_window
    assert net.rafts[C].state.snapshot == net.rafts[A].state.snapshot


@pytest.mark.parametrize("lost", [0, 5, 31])
def test_lost_snapshot_chunk_is_resent(lost: int) -> None:
    """After a few heartbeats, the leader resends the missing chunks instead of the whole snapshot."""
    net = lagging(STATE)
    parts = 0
    for _ in range(2 * net.config(A).snapshot_beats):
        net.fire("a")
        while net.wire:
            message = net.wire.pop(0)
            parts += isinstance(message, InstallSnapshot)
            if isinstance(message, InstallSnapshot) and message.part == lost and parts == lost + 1:
                continue
            net.deliver(message)
    assert net.rafts[C].state.snapshot == net.rafts[A].state.snapshot
    assert len(STATE) // PART < parts <= len(STATE) // PART + net.config(A).snapshot_window


def test_follower_restart_during_a_transfer_gets_the_whole_snapshot() -> None:
    """A follower loses its partial snapshot when it restarts, and the leader sends it again."""
    net = lagging(STATE)
    net.fire("a")
    for _ in range(60):
        net.deliver(net.wire.pop(0))
    assert net.rafts[C].state.gathering is not None
    net.crash(C)
    net.run(2 * net.config(A).snapshot_beats * SECOND)
    assert net.rafts[C].state.snapshot == net.rafts[A].state.snapshot
    assert net.rafts[C].commit == net.rafts[A].commit


def test_reordered_chunk_acks_cause_no_resends() -> None:
    """A late acknowledgement does not indicate a restart, so each chunk is sent once in any order of replies."""
    net = lagging(STATE)
    net.fire("a")
    parts = 0
    while net.wire:
        message = net.wire.pop()  # the last one first
        parts += isinstance(message, InstallSnapshot)
        net.deliver(message)
    assert parts == len(STATE) // PART
    assert net.rafts[C].state.snapshot == net.rafts[A].state.snapshot


def part(number: int, data: bytes, *, term: int = 1, index: int = 9) -> InstallSnapshot:
    return InstallSnapshot(A, B, term, Snapshot(index, 1, Members((A, B)), data), number, 3)


def follower() -> Raft:
    raft = Raft.start(RaftConfig(B, (A, B)), NullStore(), Recovered(), Rng(1), 0)
    raft.synced(raft.ready().sync, 0)
    raft.ready()
    return raft


def answers(raft: Raft, message: Message) -> list[Message]:
    raft.step(message, 0)
    ready = raft.ready()
    if ready.sync:
        raft.synced(ready.sync, 0)
    return [*ready.messages, *raft.ready().messages]


def test_snapshot_chunks_may_arrive_out_of_order_or_twice() -> None:
    """Each chunk is answered with the number of consecutive chunks held, and the final one like an append."""
    raft = follower()
    assert answers(raft, part(2, b"c")) == [SnapshotHeld(B, A, 1, 9, 0)]
    assert answers(raft, part(0, b"a")) == [SnapshotHeld(B, A, 1, 9, 1)]
    assert answers(raft, part(0, b"a")) == [SnapshotHeld(B, A, 1, 9, 1)]
    assert answers(raft, part(1, b"b")) == [AppendAccepted(B, A, 1, 9, fenced=True)]
    assert answers(raft, part(1, b"b")) == [SnapshotHeld(B, A, 1, 9, 3), AppendAccepted(B, A, 1, 9, fenced=True)]
    assert raft.state.snapshot == Snapshot(9, 1, Members((A, B)), b"abc")


def test_chunks_of_different_snapshots_are_not_mixed() -> None:
    """A chunk from another leader or of a later snapshot starts a new transfer."""
    raft = follower()
    answers(raft, part(0, b"a"))
    answers(raft, part(1, b"b"))
    assert answers(raft, part(2, b"C", index=10)) == [SnapshotHeld(B, A, 1, 10, 0)]
    assert answers(raft, part(2, b"C", term=2)) == [SnapshotHeld(B, A, 2, 9, 0)]
    answers(raft, part(0, b"A", term=2))
    assert answers(raft, part(1, b"B", term=2)) == [AppendAccepted(B, A, 2, 9, fenced=True)]
    assert raft.state.snapshot == Snapshot(9, 1, Members((A, B)), b"ABC")
