"""A follower's divergent log is repaired, wherever the leader's log was compacted (paper 5.3 and 7)."""

from dataclasses import replace

import pytest

from refjs.core.raft.durable_state import DiskStore, HardState
from refjs.core.raft.messages import AppendRejected, Entry, EntryKind, InstallSnapshot
from refjs.core.raft.node import Raft
from refjs.core.types.units import SECOND, ServerId
from tests.support.raft_net import Net

A, B, C = ServerId("a"), ServerId("b"), ServerId("c")
TERM = 20


class Parted(Net):
    """Three servers, of which ``b`` was partitioned with its own entries. Compacted entries are not kept in memory.

    Logs are given as the terms of their entries. With ``past``, the disk keeps the compacted entries.
    """

    def __init__(self, leaders: list[int], followers: list[int], *, past: bool) -> None:
        self.past = past
        super().__init__()
        for name, terms in {A: leaders, B: followers, C: leaders}.items():
            store = DiskStore(self.disks[name], "group")
            store.recover()
            for index, term in enumerate(terms, 1):
                store.append(Entry(index, term, EntryKind.NORMAL, b"%d.%d" % (index, term)))
            store.save_hard_state(HardState(TERM))
            store.flush()
            self.crash(name, keep=True)

    def start(self, name: ServerId) -> Raft:
        store = DiskStore(self.disks[name], "group", state_elsewhere=self.past)
        config = replace(self.config(name), retain_entries=0)
        raft = self.rafts[name] = Raft.start(config, store, store.recover(), self.rng.split(), self.now)
        self.take(name)
        return raft

    def lead(self, compacted: int) -> Raft:
        """Let ``a`` lead with the help of ``c``, and compact its log."""
        self.now += 10 * SECOND
        leader = self.rafts[A]
        leader.advance(self.now)
        self.take(A)
        self.settle(down="b")
        assert leader.leads()
        leader.compact(min(compacted, leader.commit), b"state", 1 << 20 if self.past else 0)
        return leader


@pytest.mark.parametrize("past", [False, True], ids=["", "with a past"])
@pytest.mark.parametrize("shared", [[], [1, 2]], ids=["nothing shared", "two shared"])
@pytest.mark.parametrize("own", [[], [3], [7], [3, 7], [5, 5, 5]], ids=str)
def test_divergent_follower_log_is_repaired_after_one_heartbeat(
    own: list[int], shared: list[int], *, past: bool
) -> None:
    """One heartbeat repairs a follower whose log diverges before, at or after the start of the leader's log."""
    for leaders in ([], [4], [6, 6], [4, 6], [4, 4, 8]):
        for compacted in range(1, len(shared + leaders) + 2):
            net = Parted(shared + leaders, shared + own, past=past)
            leader, follower = net.lead(compacted), net.rafts[B]
            assert leader.state.memory_log.base_index == compacted
            snapshots = rejected = 0
            net.fire("a")
            while net.wire:
                message = net.wire.pop(0)
                rejected += isinstance(message, AppendRejected)
                snapshots += isinstance(message, InstallSnapshot) and message.part == 0
                assert rejected <= len(shared + own) + 1
                net.deliver(message)
            mine, other = leader.state.memory_log, follower.state.memory_log
            assert other.end == mine.end
            base = max(mine.base_index, other.base_index)
            assert other.slice(base + 1, other.last_index) == mine.slice(base + 1, mine.last_index)
            assert leader.state.progress[B].match == leader.last_index
            assert snapshots == (not past and compacted > len(shared))  # otherwise entries are enough
