"""A replica's health changes as the table in ``docs/internals/storage.md`` says."""

from collections.abc import Callable
from typing import Final

import pytest

from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.engine.options import FlowLimits
from refjs.core.raft.config import RaftConfig
from refjs.core.raft.durable_state import HardState, NullStore, Recovered
from refjs.core.raft.messages import AppendEntries, Entry, EntryKind, InstallSnapshot, Members, Snapshot
from refjs.core.raft.node import Raft
from refjs.core.raft.recovery import extend_log, recover_as_sole_member, resume_voting
from refjs.core.storage.disk import DiskError
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, ServerId
from tools.tidy import ROOT

ME, OTHER = ServerId("a"), ServerId("b")
HELD: Final = [Entry(1, 1, EntryKind.NORMAL, b"one")]
ROWS: Final = [
    tuple(cell.strip() for cell in line.strip("|").split("|"))
    for line in (ROOT / "docs" / "internals" / "storage.md")
    .read_text()
    .partition("| from |")[2]
    .partition("\n\n")[0]
    .splitlines()[2:]
]


def started(*, damage: str = "", alone: bool = False) -> Group:
    """Return the group of a server that has started with one entry on its disk."""
    config = RaftConfig(ME, (ME,) if alone else (ME, OTHER))
    recovered = Recovered(HardState(1), entries=HELD, fresh=False, damage=damage)
    group = Group("g", Raft.start(config, NullStore(), recovered, Rng(1), 0), [], Sizes(), FlowLimits())
    sync(group)
    return group


def sync(group: Group) -> None:
    """Complete the sync of what the group has written."""
    _, ticket = group.ready()
    if ticket:
        group.raft.synced(ticket, SECOND)


def fill_the_log(group: Group) -> None:
    """Have the leader of a later term commit an entry after those that the server has."""
    entries = [Entry(2, 9, EntryKind.NORMAL, b"two")]
    group.raft.step(AppendEntries(OTHER, ME, 9, 1, 1, 2, entries), SECOND)
    sync(group)


def extend_the_log(group: Group) -> None:
    """Append an entry that another replica has supplied, and which ends the longest log."""
    extend_log(group.raft, None, [Entry(2, 1, EntryKind.NORMAL, b"two")])
    resume_voting(group.raft, (1, 2), SECOND)
    assert group.health is ReplicaHealth.FENCED, "the entry is not durable yet"
    sync(group)


def go_on_alone(group: Group) -> None:
    """Continue as the sole member, giving up the lost data."""
    recover_as_sole_member(group.raft, b"", SECOND)


def bring_the_state(group: Group) -> None:
    """Have the leader send a snapshot, and the state machine restore it."""
    group.raft.step(InstallSnapshot(OTHER, ME, 9, Snapshot(5, 9, Members((ME, OTHER)), b"state")), SECOND)
    sync(group)
    assert group.pop_pending_snapshot() == b"state"


HAPPENINGS: Final[dict[str, Callable[[Group], object]]] = {
    "the leader has replaced the missing entries": fill_the_log,
    "no other replica exists, so the stream continues with the remaining data": go_on_alone,
    "a majority is fenced, and its logs are repaired from each other": extend_the_log,
    "a message is lost": lambda group: group.mark_damaged(ReplicaHealth.INCOMPLETE),
    "the message index is lost": lambda group: group.mark_damaged(ReplicaHealth.BROKEN),
    "a snapshot arrives from the leader": bring_the_state,
    "a disk write fails": lambda group: group.raft.halt(DiskError("no space left")),
}


@pytest.mark.req("CLU-REC-001", "CLU-REC-006")
@pytest.mark.parametrize(("before", "happening", "after"), ROWS)
def test_health_transitions_match_the_documented_table(before: str, happening: str, after: str) -> None:
    """A group makes the transition in each row of the table."""
    state = ReplicaHealth[before.upper()]
    group = started(damage="a hole" if before == "fenced" else "", alone="continues" in happening)
    if state in (ReplicaHealth.INCOMPLETE, ReplicaHealth.BROKEN):
        assert group.mark_damaged(state)
    elif state is ReplicaHealth.HALTED:
        group.raft.halt(DiskError("no space left"))
    assert group.health is state
    if happening.startswith("the server"):
        group = started(damage="a hole" if "hole" in happening else "")
    else:
        HAPPENINGS[happening](group)
    assert group.health is ReplicaHealth[after.upper()]


def test_documented_table_enters_and_leaves_every_health_state() -> None:
    """The table has a transition into and out of every state."""
    names = {state.name.lower() for state in ReplicaHealth}
    assert {before for before, _, _ in ROWS} == {after for _, _, after in ROWS} == names


def test_broken_replica_stays_broken_when_it_loses_a_message() -> None:
    """Lesser damage does not replace greater damage, and only the first loss is reported as a change."""
    group = started()
    assert group.mark_damaged(ReplicaHealth.BROKEN)
    assert not group.mark_damaged(ReplicaHealth.INCOMPLETE)
    assert group.health is ReplicaHealth.BROKEN
