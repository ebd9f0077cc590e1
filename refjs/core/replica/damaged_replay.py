"""Replays the intact entries of a damaged log, so that each one keeps the outcome that clients were told.

Standalone servers and clusters share these rules. Both record the stream's last sequence after each entry.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import takewhile

from refjs.core.consumer.entries import Deliver
from refjs.core.replica.entries import Adopt, ForConsumer, GroupEntry, PublishBatch, Publishes
from refjs.core.replica.lost_updates import loosen_limits_if_update_is_lost
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.replica.replica import Replica
from refjs.core.stream.copied import MIRROR, Copied
from refjs.core.stream.copying import is_duplicate_copy
from refjs.core.stream.entries import Fire, MessageLost, Publish
from refjs.core.stream.search import next_matching_message
from refjs.core.stream.stream import Stream
from refjs.core.types.units import Seq


def skip_lost_entry(replica: Replica, updates: list[Adopt], latest: AssignStream | None) -> None:
    """Prepare a replica for the entries that follow a lost one, whatever the lost entry was.

    ``updates`` holds the updates that the log still has, and ``latest`` is the stream's assignment in the metadata.
    """
    replica.restoring = False  # A restore without its last part would count as interrupted, which empties the stream.
    if not replica.revision and updates and updates[0].revision > 1:
        replica.revision = 1  # The first update must not be mistaken for the creation of the stream.
    loosen_limits_if_update_is_lost(replica, updates, latest)


def rewind_unused_stream(replica: Replica, last_seq: Seq) -> None:
    """Reset an empty stream's last sequence to 0 if it is higher than ``last_seq``, which comes from the log.

    A log replay begins with an empty stream whose next sequence is the configured ``first_seq``. After a restore or an
    update, ``first_seq`` can be higher than the sequences of the messages in the log. The first log entry normally
    corrects the stream's sequence. If that entry is lost, the replay would drop every message below ``first_seq``.
    """
    stream, store = replica.stream, replica.stream.store
    if last_seq < store.last_seq == stream.config.first_seq - 1 and not len(store) and not replica.consumers:
        replica.stream = Stream(replace(stream.config, first_seq=0), stream.created, stream.profile, store.body_store)


def replay_entry_after_loss(replica: Replica, entry: GroupEntry, last_seq: Seq | None) -> None:
    """Apply an entry after earlier entries were lost, with the outcome that clients were told.

    ``last_seq`` is the stream's last sequence after the entry was first applied. Without it, a duplicate of a lost
    message would now be stored, or a conditional publish refused, and all later messages would change their sequence.
    ``last_seq`` is None if the log does not record it.
    """
    stream, messages = replica.stream, _messages_in_entry(entry)
    if isinstance(entry, ForConsumer):
        _restore_lost_deliveries(replica, entry)
    if last_seq is None:
        replica.apply(entry)
    elif isinstance(entry, Copied):
        _replay_copy(replica, entry, last_seq)
    elif messages:
        _replay_publishes(replica, messages, last_seq)
    elif stream.store.last_seq < last_seq or not isinstance(entry, Fire):
        stream.marker_seq_max = last_seq
        replica.apply(entry)
        stream.marker_seq_max = None


def _restore_lost_deliveries(replica: Replica, entry: ForConsumer) -> None:
    """Add the messages that a delivery would skip to ``entry``, because they would otherwise count as acknowledged."""
    consumer, delivery, store = replica.consumers.get(entry.name), entry.entry, replica.stream.store
    if consumer is None or not isinstance(delivery, Deliver) or delivery.revision != consumer.revision:
        return
    end, named = max(delivery.seqs, default=0), set(delivery.seqs)
    undelivered, seq = list(takewhile(lambda each: each <= end, consumer.first)), consumer.next_seq
    while seq <= end and (message := next_matching_message(store, consumer.filters, seq)) and message.seq <= end:
        undelivered.append(message.seq)
        seq = message.seq + 1
    if not named.issuperset(undelivered):
        delivery.seqs = sorted(named.union(undelivered))


def _replay_publishes(replica: Replica, messages: list[Publish], last_seq: Seq) -> None:
    store = replica.stream.store
    for position, message in enumerate(messages):
        if last_seq - store.last_seq == len(messages) - position:
            replica.apply_unchecked(message)
        elif store.last_seq < last_seq:
            replica.apply(message)
        else:
            store.add_stray(message.location)


def _replay_copy(replica: Replica, entry: Copied, last_seq: Seq) -> None:
    """Replay a message of a mirror or a source, even if the copy that preceded it is lost."""
    store = replica.stream.store
    if store.last_seq < last_seq:
        replica.apply_unchecked(entry)
    elif entry.seq <= store.last_seq if entry.key == MIRROR else is_duplicate_copy(replica.stream, entry.message):
        replica.apply(entry)  # This stores nothing, but it advances the position in the origin stream.
    else:
        store.add_stray(entry.message.location)


def drop_unreadable_totals(replica: Replica, entry: GroupEntry) -> list[Seq]:
    """Remove the unreadable counter totals that ``entry`` would add to, and return their sequences.

    The increments of ``entry`` are then added to the newest readable total. Otherwise, the replay would refuse them.
    """
    stream, lost = replica.stream, list[Seq]()
    for message in _messages_in_entry(entry) if stream.config.allow_msg_counter else ():
        while (last := stream.last_message_on_subject(message.subject)) is not None and last.find_loss() is not None:
            replica.apply(MessageLost(last.seq, stream.timestamp))
            lost.append(last.seq)
    return lost


def _messages_in_entry(entry: GroupEntry) -> list[Publish]:
    if isinstance(entry, (Publishes, PublishBatch)):
        return entry.messages
    message = entry.message if isinstance(entry, Copied) else entry
    return [message] if isinstance(message, Publish) else []
