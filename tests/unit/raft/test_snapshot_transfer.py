"""What a leader sends again of a snapshot when no answer says that it is installed."""

from __future__ import annotations

import pytest

from refjs.raft.messages import Members, Snapshot
from refjs.raft.snapshot_transfer import SnapshotTransfer


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize(("held", "again"), [(0, [0, 1, 2]), (2, [2]), (3, [2])])
def test_something_is_sent_again_whatever_the_follower_holds(held: int, again: list[int]) -> None:
    """One that had the state already says that it holds all parts; its acceptance, which follows, may be lost."""
    transfer = SnapshotTransfer(Snapshot(9, 1, Members(()), b"abc"), 1)
    assert list(transfer.take(8)) == [0, 1, 2]
    transfer.answered(held)
    transfer.again()

    assert list(transfer.take(8)) == again
