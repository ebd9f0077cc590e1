"""The deliberate deviations from Raft that the unsafe switches of ``RaftRules`` turn on.

Imitated releases, the gallery and the model checker need them in the compiled core, whose functions cannot be patched.
A server without an unsafe switch has a plain ``State``, and never reaches the class in this module.
"""

from typing import final

from refjs.core.raft.config import RaftConfig, RaftRules
from refjs.core.raft.durable_state import Recovered, Store
from refjs.core.raft.messages import Members
from refjs.core.raft.state import State
from refjs.core.types.rng import Rng
from refjs.core.types.units import Nanos, ServerId


def create_state(config: RaftConfig, store: Store, recovered: Recovered, rng: Rng, now: Nanos) -> State:
    """Return the state of a starting server, which deviates from Raft only if ``config`` has an unsafe switch."""
    if config.rules == RaftRules(guard_empty_votes=config.rules.guard_empty_votes):
        return State(config, store, recovered, rng, now)
    return DeviatingState(config, store, recovered, rng, now)


@final
class DeviatingState(State):
    """The state of a server that breaks the rules that its switches name."""

    __slots__ = ()

    @property
    def acknowledged(self) -> int:
        return self.memory_log.last_index if self.config.rules.ack_before_sync else self.durable

    def note_unsynced(self, index: int) -> None:
        if not self.config.rules.ack_before_sync:
            super().note_unsynced(index)

    def request_hard_state_sync(self) -> int:
        return 0 if self.config.rules.vote_before_sync else super().request_hard_state_sync()

    def is_vote_available(self, candidate: ServerId) -> bool:
        return self.config.rules.double_vote or super().is_vote_available(candidate)

    def find_required_log_end(self) -> tuple[int, int]:
        return (0, 0) if self.config.rules.blind_vote else super().find_required_log_end()

    def may_commit_by_counting(self, index: int) -> bool:
        return super().may_commit_by_counting(index) or self.config.rules.count_old_terms

    def may_change_members(self, members: Members) -> bool:
        return self.config.rules.hasty_changes or super().may_change_members(members)

    def must_fence_after_damage(self) -> bool:
        return not self.config.rules.vote_with_hole and super().must_fence_after_damage()

    def cut_from(self, index: int) -> None:
        if self.config.rules.truncate_committed:
            self.commit = min(self.commit, index - 1)
            self.applied = min(self.applied, index - 1)
        super().cut_from(index)
