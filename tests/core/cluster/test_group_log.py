"""The log of a replicated group."""

from refjs.core.cluster.groups.group import Group, GroupLog
from refjs.core.engine.options import FlowLimits
from refjs.core.raft.config import RaftConfig, RaftRules
from refjs.core.raft.durable_state import NullStore, Recovered
from refjs.core.raft.messages import AppendEntries, Entry, EntryKind, InstallSnapshot, Members, Snapshot
from refjs.core.raft.node import Raft
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.rng import Rng
from refjs.core.types.units import SECOND, ServerId

A, B = ServerId("a"), ServerId("b")
LAZY = RaftRules(vote_before_sync=True, ack_before_sync=True)


class CountingCodec:
    """A codec for string entries that counts how many it decodes."""

    def __init__(self) -> None:
        self.decoded = 0

    def encode(self, entry: str) -> bytes:
        return entry.encode()

    def decode(self, data: bytes) -> str:
        self.decoded += 1
        return data.decode()


def opened(codec: CountingCodec, *peers: ServerId) -> tuple[Group, GroupLog[str]]:
    group = Group(
        "g",
        Raft.start(RaftConfig(A, peers, rules=LAZY), NullStore(), Recovered(), Rng(1), 0),
        [],
        Sizes(),
        FlowLimits(),
    )
    group.raft.advance(9 * SECOND)
    group.ready()
    return group, GroupLog(group, codec)


def test_leader_gets_its_committed_proposal_back_without_decoding() -> None:
    """A committed entry is returned once with its index, as the proposed object itself."""
    codec = CountingCodec()
    group, log = opened(codec, A)
    word = "word"
    index = log.propose(word)
    group.ready()
    committed = log.take_committed()
    assert committed == [(index, "word")]
    assert committed[0][1] is word
    assert log.take_committed() == []
    assert codec.decoded == 0


def test_log_leads_only_after_all_committed_entries_are_taken() -> None:
    """Until the owner takes the committed entries, its state is behind, so ``leads`` returns false."""
    group, log = opened(CountingCodec(), A)
    assert log.leads()
    log.propose("word")
    group.ready()
    assert not log.leads()
    log.take_committed()
    assert log.leads()


def test_a_follower_decodes_what_others_proposed() -> None:
    """Entries from another server are decoded, and Raft's internal entries are skipped."""
    codec = CountingCodec()
    group, log = opened(codec, A, B)
    entries = [Entry(1, 3, EntryKind.NOOP, b""), Entry(2, 3, EntryKind.NORMAL, b"word")]
    group.raft.step(AppendEntries(B, A, 3, 0, 0, 2, entries), 9 * SECOND)
    group.ready()
    assert log.take_committed() == [(2, "word")]
    assert codec.decoded == 1
    assert log.propose("no") == 0


def test_snapshot_replaces_committed_entries_not_yet_taken() -> None:
    """An arriving snapshot includes the committed entries that were not yet taken, so those are dropped."""
    group, log = opened(CountingCodec(), A, B)
    group.raft.step(AppendEntries(B, A, 3, 0, 0, 1, [Entry(1, 3, EntryKind.NORMAL, b"old")]), 9 * SECOND)
    group.ready()
    group.raft.step(InstallSnapshot(B, A, 3, Snapshot(5, 3, Members((A, B)), b"state")), 9 * SECOND)
    group.raft.step(AppendEntries(B, A, 3, 5, 3, 6, [Entry(6, 3, EntryKind.NORMAL, b"new")]), 9 * SECOND)
    group.ready()
    assert log.take_snapshot_to_restore() == b"state"
    assert log.take_snapshot_to_restore() is None
    assert log.take_committed() == [(6, "new")]
