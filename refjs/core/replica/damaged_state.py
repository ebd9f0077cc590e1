"""Recovery of a damaged stream that has no copy on another server, using the data that is still readable."""

from typing import Final

from refjs.core.replica.entries import GroupCodec
from refjs.core.replica.replica import Replica
from refjs.core.storage.codec import CorruptData, Reader
from refjs.core.stream.lost_totals import UNKNOWN_SUBJECT
from refjs.core.stream.snapshot import read_truncated_stream
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.units import Seq

_RANGES_MAX: Final = 50


def drop_lost_references(replica: Replica) -> str:
    """Remove all references to lost messages from the stream's message schedules and consumers.

    Return a description of the damage to the index, or an empty string if there was none.
    """
    stream, store = replica.stream, replica.stream.store
    if not store.lost:
        return f"{store.rebuilt} damaged index pages were rebuilt from the messages" if store.rebuilt else ""
    for seq in [seq for seq in stream.schedules.fired if seq not in store]:
        del stream.schedules.fired[seq]
    recount_consumer_pending(replica)
    stream.record_unknown_losses(store.lost)
    return f"its index is damaged: messages {format_ranges(store.lost)} are lost"


def recount_consumer_pending(replica: Replica) -> None:
    """Drop missing messages from every consumer and recompute ``num_pending``, after messages or entries were lost."""
    for consumer in replica.consumers.values():
        replica.reconcile_consumer(consumer)


def format_ranges(seqs: list[Seq]) -> str:
    """Format sorted sequences as ranges, such as "3, 5 to 9". A long list is cut short."""
    ranges: list[tuple[Seq, Seq]] = []
    for seq in seqs:
        ranges.append((ranges.pop()[0] if ranges and ranges[-1][1] == seq - 1 else seq, seq))
    shown = [f"{first} to {last}" if first < last else str(first) for first, last in ranges[:_RANGES_MAX]]
    return ", ".join(shown) + (f", and others up to {seqs[-1]}" if len(ranges) > _RANGES_MAX else "")


def rebuild_from_truncated_snapshot(
    data: bytes, entries: list[bytes], profile: ReleaseBehaviour, sizes: Sizes = DEFAULT_SIZES
) -> tuple[Replica, str]:
    """Rebuild a replica from the truncated snapshot ``data`` and the log ``entries`` that follow the snapshot.

    Return the replica and a description of the loss. Consumers are stored at the end of a snapshot, so a truncated
    snapshot has lost all of them. Only consumers that were created after the snapshot are recovered. Raise
    ``CorruptData`` if even the stream's configuration is unreadable.
    """
    reader = Reader(data)
    revision, restoring = reader.u64(), reader.read_bool()
    stream, lost = read_truncated_stream(reader, profile, sizes)
    last = stream.store.last_seq
    if stream.config.allow_msg_counter and lost <= last:
        stream.lost_totals.add(UNKNOWN_SUBJECT, last)
    replica = Replica(stream.config, stream.created, profile, None, sizes)
    replica.revision, replica.restoring, replica.stream = revision, restoring, stream
    codec = GroupCodec()
    for entry in entries:
        try:
            replica.apply(codec.decode(entry))
        except CorruptData:
            break
    replica.terminated.clear()
    return replica, f"messages {lost} to {last} and the stream's consumers are lost"
