"""The safety properties of a Raft group, checked from outside while a test drives it."""

from refjs.core.raft.inspection import check_invariants
from refjs.core.raft.messages import Entry
from refjs.core.raft.state import Role
from refjs.core.types.units import ServerId
from tests.support.raft_net import Net


class BrokenPropertyError(AssertionError):
    """A property of Raft does not hold."""


class Watch:
    """The four safety properties of the Raft paper, over the whole history of a ``Net``."""

    def __init__(self, net: Net) -> None:
        self.net = net
        self.leaders: dict[int, ServerId] = {}
        self.committed: dict[int, Entry] = {}
        self.committed_in: dict[int, int] = {}  # the term in which an index was first seen committed
        self.votes: dict[tuple[ServerId, int], ServerId] = {}

    def look(self) -> None:
        """Check the current state."""
        for name, raft in self.net.rafts.items():
            check_invariants(raft)
            self._one_vote(name)
            self._election_safety(name)
            self._state_machine_safety(name)
            self._whole_snapshot(name)
        self._log_matching()

    def forget_votes(self, name: ServerId) -> None:
        """Forget the votes of a server that has lost its disk. It may vote again in the same term."""
        self.votes = {key: vote for key, vote in self.votes.items() if key[0] != name}

    def _one_vote(self, name: ServerId) -> None:
        state = self.net.rafts[name].state
        hard_state = state.hard_state
        reported = state.open and state.hard_state_ticket <= state.outbox.synced
        if (
            hard_state.vote
            and reported
            and self.votes.setdefault((name, hard_state.term), hard_state.vote) != hard_state.vote
        ):
            raise BrokenPropertyError(f"{name} voted twice in term {hard_state.term}")

    def _election_safety(self, name: ServerId) -> None:
        raft = self.net.rafts[name]
        if raft.role is not Role.LEADER:
            return
        if self.leaders.setdefault(raft.term, name) != name:
            raise BrokenPropertyError(f"{name} and {self.leaders[raft.term]} lead term {raft.term}")
        for index, entry in self.committed.items():
            memory_log = raft.state.memory_log
            if (
                self.committed_in[index] < raft.term
                and index > memory_log.base_index
                and not (
                    memory_log.base_index < entry.index <= memory_log.last_index
                    and memory_log.entry(entry.index) == entry
                )
            ):
                raise BrokenPropertyError(f"{name} leads term {raft.term} without the committed entry {index}")

    def _state_machine_safety(self, name: ServerId) -> None:
        for entry in self.net.applied[name]:
            self.committed_in.setdefault(entry.index, self.net.rafts[name].term)
            if self.committed.setdefault(entry.index, entry) != entry:
                raise BrokenPropertyError(f"{name} applied another entry {entry.index} than was applied before")

    def _whole_snapshot(self, name: ServerId) -> None:
        state = self.net.rafts[name].state
        snapshot = None if state.snapshot is None else state.store.whole(state.snapshot)
        if snapshot is not None and snapshot.data != b"state %d" % snapshot.index:
            raise BrokenPropertyError(f"{name} has {snapshot.data!r} for the state after {snapshot.index}")

    def _log_matching(self) -> None:
        journals = [raft.state.memory_log for raft in self.net.rafts.values()]
        for number, one in enumerate(journals):
            for other in journals[:number]:
                first = max(one.base_index, other.base_index) + 1
                last = min(one.last_index, other.last_index)
                while last >= first and one.term_at(last) != other.term_at(last):
                    last -= 1
                if last >= first and one.slice(first, last) != other.slice(first, last):
                    raise BrokenPropertyError(f"two logs agree at {last} and differ before")
