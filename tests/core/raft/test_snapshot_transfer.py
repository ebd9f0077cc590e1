"""Which snapshot chunks a leader resends if no reply confirms the installation."""

import pytest

from refjs.core.raft.messages import Members, Snapshot
from refjs.core.raft.snapshot_transfer import SnapshotTransfer


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize(("held", "again"), [(0, [0, 1, 2]), (2, [2]), (3, [2])])
def test_resend_starts_at_the_first_missing_chunk_or_repeats_the_last(held: int, again: list[int]) -> None:
    """A follower that already had the state reports all chunks held, and its later acceptance may be lost."""
    transfer = SnapshotTransfer(Snapshot(9, 1, Members(()), b"abc"), 1)
    assert list(transfer.next_chunks_to_send(8)) == [0, 1, 2]
    transfer.record_received_chunks(held)
    transfer.again()

    assert list(transfer.next_chunks_to_send(8)) == again
