"""Reproduces nats-server's log recovery bugs: skipping corrupt entries, and discarding or fabricating snapshots.

Each recovery bug is simulated by modifying a server's files just before the server boots. The modified files use
refjs's storage format. The production code of refjs contains none of the simulated recovery bugs.
"""

from refjs.core.raft.durable_state import DiskStore
from refjs.core.raft.encoding import decode_entry, encode_entry, encode_snapshot
from refjs.core.raft.messages import Entry, EntryKind, Members, Peers, Snapshot
from refjs.core.storage.codec import CorruptData
from refjs.core.storage.records import FRAME_SIZE, OVERHEAD, parse_record, size_without_trailing_zeros
from refjs.core.storage.write_ahead_log import Recovery, Wal
from sim.deployments.profiles import KnownBug, Profile
from sim.world.disk import SimDisk


def inject_recovery_bugs(disk: SimDisk, group: str, peers: Peers, profile: Profile) -> None:
    """Before a server boots, modify a Raft log to reproduce the recovery bugs of the emulated release."""
    known_bugs = profile.known_bugs
    if not known_bugs:
        return
    name = f"{group}/log"
    before = disk.read(name)
    wal = Wal(disk, name)
    recovery = wal.recover()
    if recovery.repaired or (recovery.damage is not None and recovery.damage.at == 0):
        # refjs can repair a snapshot with one corrupt spot, but some nats-server releases discarded it.
        if KnownBug.FORGET_SNAPSHOTS in known_bugs:
            _rewrite_with_empty_snapshot(wal, before, peers)
    elif recovery.damage is not None and KnownBug.SKIP_HOLES in known_bugs:
        _replace_unreadable_with_noops(wal, recovery, before)
    if KnownBug.SNAPSHOT_UNAPPLIED in known_bugs:
        _replace_log_by_empty_snapshot(disk, group, peers)


def _rewrite_with_empty_snapshot(wal: Wal, data: bytes, peers: Peers) -> None:
    """Rewrite the log as an empty snapshot followed by the entries that are still readable."""
    entries = _decode_entries(_find_intact_records(data, 0, wal.salt_from_content(data)))
    if not entries:
        wal.replace_with_checkpoint(1, b"", [])
        return
    first = min(entries)
    members = Members(peers)
    checkpoint = encode_snapshot(Snapshot(first - 1, entries[first].term, members, b"")) if first > 1 else b""
    wal.replace_with_checkpoint(first, checkpoint, _fill_gaps_with_noops(entries, first))


def _replace_unreadable_with_noops(wal: Wal, recovery: Recovery, data: bytes) -> None:
    """Rewrite the log with no-op entries in place of the unreadable entries."""
    assert recovery.damage is not None
    found = {recovery.first_index + at: record for at, record in enumerate(recovery.records)}
    entries = _decode_entries(found | _find_intact_records(data, recovery.damage.at, wal.salt))
    if entries:
        wal.replace_with_checkpoint(
            recovery.first_index, recovery.checkpoint, _fill_gaps_with_noops(entries, recovery.first_index)
        )


def _fill_gaps_with_noops(entries: dict[int, Entry], first: int) -> list[bytes]:
    """Return the encoded entries starting at index ``first``, filling each gap with a no-op entry."""
    term = entries[min(entries)].term
    records: list[bytes] = []
    for index in range(first, max(entries) + 1):
        entry = entries.get(index) or Entry(index, term, EntryKind.NOOP, b"")
        term = entry.term
        records.append(encode_entry(entry))
    return records


def _find_intact_records(data: bytes, begin: int, salt: int) -> dict[int, bytes]:
    """Return all intact records at or after byte offset ``begin``, keyed by record number."""
    found: dict[int, bytes] = {}
    at, solid = begin, size_without_trailing_zeros(data)
    while at + OVERHEAD <= solid:
        record = parse_record(data, at, solid, salt)
        if record.size >= 0 and not record.problem:
            found[record.number] = data[at + FRAME_SIZE : at + FRAME_SIZE + record.size]
            at += record.size + OVERHEAD
        else:
            at += 1
    return found


def _decode_entries(records: dict[int, bytes]) -> dict[int, Entry]:
    return {
        index: entry for index, record in records.items() if (entry := _try_decode_entry(record, index)) is not None
    }


def _try_decode_entry(record: bytes, index: int) -> Entry | None:
    try:
        entry = decode_entry(record)
    except CorruptData:
        return None
    return entry if entry.index == index else None


def _replace_log_by_empty_snapshot(disk: SimDisk, group: str, peers: Peers) -> None:
    """Replace the entire log with an empty snapshot, if the log has never been compacted."""
    store = DiskStore(disk, group)
    recovered = store.recover()
    if recovered.entries and recovered.snapshot is None:
        last = recovered.entries[-1]
        store.save_snapshot(Snapshot(last.index, last.term, Members(peers), b""), [])
