"""Operations for an application that supplies a leader's snapshots on demand instead of storing them in the log."""

from refjs.core.raft.messages import Snapshot
from refjs.core.raft.node import Raft


def offer_snapshot(raft: Raft, data: bytes) -> None:
    """Provide ``data``, a full snapshot at the last applied index, for followers that need a snapshot."""
    state = raft.state
    state.offered = Snapshot(
        state.applied, state.memory_log.term_at(state.applied), state.members.members_at_index(state.applied), data
    )
    state.snapshot_wanted = False


def list_snapshots_in_flight(raft: Raft) -> list[int]:
    """Return the indexes of the snapshots that this leader is sending."""
    transfers = [each.snapshot_transfer for each in raft.state.progress.values()]
    return [each.snapshot.index for each in transfers if each is not None]


def cancel_snapshot(raft: Raft, index: int) -> None:
    """Stop sending the snapshot at ``index``. The followers that needed it get a new one."""
    for progress in raft.state.progress.values():
        transfer = progress.snapshot_transfer
        if transfer is not None and transfer.snapshot.index == index:
            progress.asked = transfer.renews
            progress.become_probe(progress.match + 1)
