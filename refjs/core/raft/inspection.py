"""Operations with which model checkers, the simulator and tests copy, compare and check a Raft server."""

from refjs.core.raft.durable_state import Store
from refjs.core.raft.node import Raft


def fork_server(raft: Raft, store: Store) -> Raft:
    """Return an independent copy of this server that writes to ``store``."""
    copy = Raft(raft.state.fork(store))
    copy.halted = raft.halted
    return copy


def fingerprint_server(raft: Raft) -> tuple[object, ...]:
    """Return a hashable value that identifies this server's state, excluding its timers."""
    return (raft.halted, *raft.state.fingerprint())


def check_invariants(raft: Raft) -> None:
    """Assert the invariants that must hold between calls."""
    if not raft.halted:
        raft.state.check()
