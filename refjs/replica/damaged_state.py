"""Recovery of a damaged stream that has no copy on another server, using the data that is still readable."""

from __future__ import annotations

from refjs.replica.entries import GroupCodec
from refjs.replica.replica import Replica
from refjs.storage.codec import CorruptData, Reader
from refjs.stream.message_index import ROWS
from refjs.stream.search import count_from
from refjs.stream.snapshot import read_remains
from refjs.stream.store import MessageStore
from refjs.types.message import StoredMessage
from refjs.types.profile import Profile
from refjs.types.units import Seq


def go_on_without_lost(replica: Replica) -> str:
    """Remove all references to lost messages from the stream's message schedules and consumers.

    Return a description of the loss, or an empty string if no messages were lost.
    """
    stream, store = replica.stream, replica.stream.store
    if not store.lost:
        return ""
    for seq in [seq for seq in stream.schedules.fired if seq not in store]:
        del stream.schedules.fired[seq]
    recount(replica)
    return f"its index is damaged: messages {_ranges(store)} are lost"


def recount(replica: Replica) -> None:
    """Drop missing messages from every consumer and recompute ``num_pending``, after messages or entries were lost."""
    stream, store = replica.stream, replica.stream.store
    for consumer in replica.consumers.values():
        for seq in [*consumer.outstanding(), *consumer.first]:
            if seq not in store:
                consumer.removed(StoredMessage(seq, stream.timestamp, b"", 0, b""), stream.timestamp)
        consumer.num_pending = len(consumer.first) + count_from(store, consumer.filters, consumer.next_seq)


def _ranges(store: MessageStore) -> str:
    """Format the ranges of stream sequences that were lost with the damaged parts of the index."""
    ranges: list[tuple[Seq, Seq]] = []
    for first in store.lost:
        joins = ranges and ranges[-1][1] == first - 1
        begin = ranges.pop()[0] if joins else max(first, 1)
        ranges.append((begin, first + ROWS - 1))
    return ", ".join(f"{first} to {min(last, store.last_seq)}" for first, last in ranges)


def rebuild(data: bytes, entries: list[bytes], profile: Profile) -> tuple[Replica, str]:
    """Rebuild a replica from the truncated snapshot ``data`` and the log ``entries`` that follow the snapshot.

    Return the replica and a description of the loss. Consumers are stored at the end of a snapshot, so a truncated
    snapshot has lost all of them. Only consumers that were created after the snapshot are recovered. Raise
    ``CorruptData`` if even the stream's configuration is unreadable.
    """
    reader = Reader(data)
    revision, restoring = reader.u64(), reader.flag()
    stream, lost = read_remains(reader, profile)
    last = stream.store.last_seq
    replica = Replica(stream.config, stream.created, profile)
    replica.revision, replica.restoring, replica.stream = revision, restoring, stream
    codec = GroupCodec()
    for entry in entries:
        try:
            replica.apply(codec.decode(entry))
        except CorruptData:
            break
    replica.terminated.clear()
    return replica, f"messages {lost} to {last} and the stream's consumers are lost"
