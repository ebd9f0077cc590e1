"""Random runs of a Raft group in which servers lose their disks while the network is partitioned."""

from dataclasses import replace

from refjs.core.raft.config import RaftConfig, RaftRules
from refjs.core.raft.election_hints import step_down
from refjs.core.raft.node import Raft
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, ServerId
from tests.support.raft_net import Net
from tests.support.raft_watch import Watch


class SlowNet(Net):
    """A new group whose leader sends two entries at a time, so that faults can interrupt a catch-up."""

    def __init__(self, size: int, seed: int = 1) -> None:
        super().__init__(size, rules=RaftRules(guard_empty_votes=True), seed=seed, part=64, is_new_group=True)

    def config(self, name: ServerId) -> RaftConfig:
        return replace(super().config(name), batch_entries=2, window=2, retain_entries=0)

    def wipe(self, name: ServerId) -> Raft:
        """Restart ``name`` with an empty disk. Its connections close, so its messages in flight are lost."""
        self.disks[name], self.durable[name] = MemoryDisk(), MemoryDisk()
        self.wire = [each for each in self.wire if name not in (each.source, each.target)]
        return self.crash(name, keep=True)


class DiskLossRun:
    """Injects random faults into a group, and checks Raft's safety properties after each message.

    Fewer than half of the servers lack their data at any time, so no committed entry may be lost.
    """

    def __init__(self, seed: int, size: int) -> None:
        self.rng, self.net = Rng(seed), SlowNet(size, seed)
        self.watch = Watch(self.net)
        self.apart: set[ServerId] = set()
        self.wiped: set[ServerId] = set()
        self.wipes = self.proposals = 0

    def play(self, steps: int) -> None:
        """Take ``steps`` random steps."""
        actions = [*[self._wait, self._deliver, self._propose] * 3, self._partition, self._wipe, self._disturb]
        for _ in range(steps):
            actions[self.rng.below(len(actions))]()
            self.watch.look()

    def heal(self) -> None:
        """End all faults, and check that every server votes again and stores a new entry."""
        self.net.run(60 * SECOND)
        index = self.net.propose(self.net.leader().me, b"after")
        self.net.run(2 * SECOND)
        self.watch.look()
        assert [(raft.commit, raft.fenced) for raft in self.net.rafts.values()] == [(index, False)] * len(
            self.net.names
        )

    def _pick(self) -> ServerId:
        return self.net.names[self.rng.below(len(self.net.names))]

    def _deliver(self, count: int = 0) -> None:
        wire = self.net.wire
        for _ in range(count or self.rng.between(1, 12)):
            if not wire:
                return
            message = wire.pop(0)
            if (message.source in self.apart) == (message.target in self.apart):
                self.net.deliver(message)
                self.watch.look()

    def _wait(self) -> None:
        """Fire the next few timers. The messages of the last one stay in flight."""
        for _ in range(self.rng.between(1, 6)):
            self._deliver(1_000)
            due = [(deadline, name) for name, raft in self.net.rafts.items() if (deadline := raft.next_deadline())]
            if due:
                self.net.fire(min(due)[1])

    def _propose(self) -> None:
        for raft in list(self.net.rafts.values()):
            self.proposals += 1
            self.net.propose(raft.me, b"%d" % self.proposals)

    def _partition(self) -> None:
        """Isolate a random minority, or move a server that has lost its disk to the other side."""
        if self.wiped and self.rng.below(2):
            self.apart ^= {min(self.wiped)}
        else:
            self.apart = {self._pick() for _ in range(len(self.net.names) // 2)}

    def _wipe(self) -> None:
        rafts, name = self.net.rafts, self._pick()
        self.wiped = {each for each in self.wiped if rafts[each].fenced or not rafts[each].last_index}
        if self.watch.committed and len(self.wiped | {name}) <= len(rafts) // 2:
            self.wiped.add(name)
            self.wipes += 1
            self.net.wipe(name)
            self.watch.forget_votes(name)
            self.apart ^= {name} if self.rng.below(2) else set()

    def _disturb(self) -> None:
        """Restart a server, compact its log, or make it step down."""
        raft, kind = self.net.rafts[self._pick()], self.rng.below(3)
        if kind == 0:
            self.net.crash(raft.me)
        elif kind == 1:
            raft.compact(raft.state.applied, b"state %d" % raft.state.applied)
        else:
            step_down(raft, self.net.now)
        self.net.take(raft.me)
