"""A stream with its consumers: the state machine to which every replica of a group applies its log.

This module is the only place that connects a stream to its consumers. A replica decides which consumers are interested
in a message, and updates the consumers when a pending message is removed. ``replica.retention`` decides which
acknowledged messages the stream removes.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from dataclasses import replace
from typing import Final, assert_never, final

from refjs.core.consumer.consumer import Applied, Consumer, Delivery, Start, patterns_of
from refjs.core.consumer.entries import ConsumerEntry, Deliver, Reconfigure, Reset
from refjs.core.consumer.snapshot import read_consumer, write_consumer
from refjs.core.replica import retention
from refjs.core.replica.entries import (
    Adopt,
    CreateConsumer,
    DeleteConsumer,
    ForConsumer,
    GroupEntry,
    PublishBatch,
    Publishes,
    RareEntry,
    ReleaseForConsumer,
    RemoveUnneeded,
    RestorePart,
)
from refjs.core.replica.incremental import LateCounts
from refjs.core.replica.outcomes import BatchStored, ConsumerGone, ConsumerMade, GroupOutcome, PublishOutcomes
from refjs.core.replica.start_position import find_start, start_seq_if_count_is_slow
from refjs.core.storage.body_store import BodyStore
from refjs.core.storage.codec import CorruptData, Reader, Writer, digest
from refjs.core.stream import paging
from refjs.core.stream.batch_validation import check_batch
from refjs.core.stream.copied import MIRROR, Copied, PassOver, Positions, Unexpected
from refjs.core.stream.copying import copy
from refjs.core.stream.entries import (
    Configure,
    DeleteMessage,
    Expire,
    Fire,
    MessageLost,
    Outcome,
    Publish,
    Purge,
    PurgeRange,
    Refused,
    Removal,
    Removed,
    Skipped,
    Stored,
    TrimPerSubject,
    TrimRange,
)
from refjs.core.stream.message_index import VERSION as _INDEX_VERSION
from refjs.core.stream.schedules import target_subject
from refjs.core.stream.search import count_matching_from, is_count_expensive, last_per_subject, next_matching_message
from refjs.core.stream.snapshot import (
    copy_to_body_store,
    encode_checkpoint_head_tail,
    read_stream,
    read_stream_checkpoint,
    restore_messages,
    write_stream,
    write_without_bodies,
)
from refjs.core.stream.store import MessageStore
from refjs.core.stream.stream import Stream
from refjs.core.subject.grammar import has_no_empty_tokens, is_subset, is_valid_pattern
from refjs.core.subject.interest import Interest
from refjs.core.types.config import Retention, StreamConfig
from refjs.core.types.message import StoredMessage
from refjs.core.types.plain import decode_consumer_config, decode_stream_config
from refjs.core.types.profile import Profile
from refjs.core.types.rules_level import RULES_7, RULES_8
from refjs.core.types.units import Nanos, Subject

_EVERYTHING: Final[list[Subject]] = [b">"]
_INDEX_VERSION_OF_0_3_0: Final = 3


def checkpoint_with_index(store: MessageStore, around: tuple[bytes, bytes]) -> bytes:
    """Build a checkpoint from the index of ``store`` and the result of ``Replica.checkpoint_prefix_and_suffix``."""
    writer = Writer()
    writer.u64(_INDEX_VERSION)
    writer.write_raw_bytes(around[0])
    paging.save_all_and_write_index(store, writer)
    return writer.to_bytes() + around[1]


@final
class Replica:
    """One replica's state of a stream and its consumers."""

    def __init__(
        self, config: StreamConfig, created: Nanos, profile: Profile, body_store: BodyStore | None = None
    ) -> None:
        self.profile = profile
        self.stream = Stream(config, created, profile, body_store)
        self.revision = 0
        """The revision of the stream's configuration that this replica has applied, or 0 before the stream is created.
        """
        self.restoring = False
        """Whether a restore is in progress and more parts of the backup are expected."""
        self.positions = Positions()
        """The position up to which each mirrored or sourced stream has been copied."""
        self.consumers: dict[str, Consumer] = {}
        self._interest: Interest[Consumer] = Interest()
        # Consumers with unacknowledged deliveries that no longer match their filters.
        self._strayed: dict[str, Consumer] = {}
        self.late_counts = LateCounts()
        self.terminated: list[tuple[str, Delivery | None]] = []
        """The pending deliveries that ended because their message was removed from the stream.

        The leader drains the ``terminated`` list to publish advisories.
        """
        self.removals: list[StoredMessage] | None = None
        """The list that collects removed messages for an observer (``engine.observer``), or None."""
        self.erased: list[StoredMessage] = []
        """The securely deleted messages that must still be overwritten on disk."""
        self.is_emptied = False
        """Whether a purge has emptied the stream since the log was last flushed, even if new messages followed."""
        self.applies_format_5 = False
        """Whether the entries being applied were logged in store format 5 or earlier (``storage.store_format``).

        Two rules of those versions have no rules level. Retention ignored the consumers of a subject with an empty
        token, and a schedule reformatted the headers of its message.
        """

    # -- applying -----------------------------------------------------------------------------------------------

    def apply(self, entry: GroupEntry) -> GroupOutcome:
        """Apply a committed entry. The outcome depends only on the replica's state and the entry."""
        if isinstance(entry, Publish):
            return self._publish(entry)
        if isinstance(entry, Publishes):
            return PublishOutcomes([self._publish(message) for message in entry.messages])
        if isinstance(entry, ForConsumer):
            return self._for_consumer(entry)
        if isinstance(entry, Copied):
            outcome = self._copy(entry)
            if not isinstance(outcome, Stored):
                self.stream.store.add_stray(entry.message.location)
            return outcome
        return self._apply_uncommon_entry(entry)

    def _apply_uncommon_entry(self, entry: RareEntry) -> GroupOutcome:
        match entry:  # In compiled code, ``match`` is slower than ``isinstance``, so only rare entries use it.
            case PublishBatch():
                return self._publish_batch(entry)
            case Fire():
                return self._fire_schedule(entry)
            case PassOver():
                if entry.seq > self.stream.store.last_seq:
                    self.stream.store.pass_over(entry.seq + 1)
                return Removed(0)
            case Adopt():
                return self._adopt_config_if_newer(entry)
            case RestorePart():
                return self._apply_restore_part(entry)
            case Configure():
                return self._apply_stream_config(entry)
            case CreateConsumer():
                return self._create_consumer(entry)
            case DeleteConsumer():
                return self._delete_consumer(entry)
            case _:
                return self._apply_removal(entry)

    def _apply_removal(self, entry: Removal | Expire | ReleaseForConsumer | RemoveUnneeded) -> Outcome:
        match entry:
            case Purge():
                return self._apply_purge(entry)
            case PurgeRange():
                return self._remove_purged_messages(entry)
            case Expire() | DeleteMessage() | MessageLost() | TrimRange() | TrimPerSubject():
                return self._remove_messages(entry)
            case ReleaseForConsumer():
                return self._release_consumer_messages(entry)
            case RemoveUnneeded():
                return self._remove_no_interest_messages(entry)
            case _:
                assert_never(entry)

    def apply_unchecked(self, entry: Publish | Copied) -> None:
        """Store a message without its checks, because it was accepted before earlier entries were lost."""
        if isinstance(entry, Publish):
            self._publish(entry, checked=True)
        elif not isinstance(self._copy(entry, checked=True), Stored):
            self.stream.store.add_stray(entry.message.location)

    def _publish(self, entry: Publish, *, checked: bool = False) -> Outcome:
        stream = self.stream
        consumers = self.consumers_for_subject(entry.subject) if self.consumers else ()
        wanted = bool(consumers) or stream.config.retention is not Retention.INTEREST
        if self.applies_format_5:
            wanted = self.would_retain_subject(entry.subject)
        outcome = stream.publish(entry, wanted=wanted, checked=checked)
        if not isinstance(outcome, Stored):
            stream.store.add_stray(entry.location)
        if self.consumers or stream.removed:
            self._notify_consumers_of_publish(outcome, consumers)
        return outcome

    def _notify_consumers_of_publish(self, outcome: Outcome, consumers: tuple[Consumer, ...]) -> None:
        """Update the consumers after a publish. Even a message that is not stored can remove others."""
        if isinstance(outcome, Stored):
            self._notify_consumers_of_stored(outcome, consumers)
        elif isinstance(outcome, Skipped):
            self._notify_consumers_of_removals()
            if outcome.empties:
                self._notify_purged(b"")

    def _notify_consumers_of_stored(self, outcome: Stored, consumers: tuple[Consumer, ...]) -> None:
        for consumer in consumers:
            consumer.stored(outcome.message)
        self._notify_consumers_of_removals()
        if outcome.rolled_up:
            self._notify_purged(outcome.message.subject if outcome.rolled_up == b"sub" else b"")

    def _fire_schedule(self, entry: Fire) -> Outcome:
        schedule = self.stream.store.get(entry.seq)
        target = entry.target
        if not target and schedule is not None and schedule.find_loss() is None:
            target = target_subject(schedule)
        outcome = self.stream.fire(entry, wanted=self.would_retain_subject(target), reformats=self.applies_format_5)
        if isinstance(outcome, Stored):
            self._notify_consumers_of_stored(outcome, self.consumers_for_subject(target))
        else:
            self._notify_consumers_of_removals()
        return outcome

    def _copy(self, entry: Copied, *, checked: bool = False) -> Outcome | Unexpected:
        """Store a message from an origin stream. Each message is stored exactly once and in order (P12)."""
        message, stream = entry.message, self.stream
        if not checked and not self.positions.is_next_to_copy(entry):
            return Unexpected()
        seq = entry.seq if entry.key == MIRROR else 0
        if seq and seq <= stream.store.last_seq:  # A purge skipped this sequence (STR-PRG-005).
            self.positions.record_last_copied(entry)
            return Removed(0)
        consumers = self.consumers_for_subject(message.subject)
        wanted = self.would_retain_subject(message.subject)
        outcome = copy(stream, message, seq, wanted=wanted, remembers_id=entry.rules >= RULES_8, checked=checked)
        if not isinstance(outcome, Refused):
            self.positions.record_last_copied(entry)
        self._notify_consumers_of_publish(outcome, consumers)
        return outcome

    def would_retain_subject(self, subject: Subject) -> bool:
        """Return whether the retention policy would store a message on ``subject``, given the consumers (STR-RET)."""
        return self.stream.config.retention is not Retention.INTEREST or bool(self._find_retaining_consumers(subject))

    def _find_retaining_consumers(self, subject: Subject) -> tuple[Consumer, ...]:
        """Return the consumers for which the retention policy keeps a message on ``subject``."""
        return () if self.applies_format_5 and not has_no_empty_tokens(subject) else self.consumers_for_subject(subject)

    def _publish_batch(self, entry: PublishBatch) -> BatchStored | Refused:
        error = check_batch(self.stream, entry.messages, admits_rollups=entry.rules >= RULES_7)
        if error is not None:
            for message in entry.messages:
                self.stream.store.add_stray(message.location)
            return Refused(error)
        outcomes = [self._publish(message, checked=True) for message in entry.messages]
        # Only an increment can still fail, if its counter lost its total after the leader's ``check_counters``.
        refusals = [outcome for outcome in outcomes if isinstance(outcome, Refused)]
        if len(refusals) == len(outcomes):
            return refusals[0]
        return BatchStored([outcome for outcome in outcomes if not isinstance(outcome, Refused)])

    def _notify_purged(self, pattern: Subject) -> None:
        """Move consumers past the messages that a purge of ``pattern`` removed (CON-PRG-003).

        An empty ``pattern`` means that the purge applied to all subjects.
        """
        store = self.stream.store
        for consumer in self.consumers.values():
            filters = consumer.filters or _EVERYTHING
            if not pattern:
                consumer.purged(store.first_seq)
            elif all(is_subset(each, pattern) for each in filters):
                left = next_matching_message(store, [pattern], 0)
                consumer.purged(store.last_seq + 1 if left is None else left.seq)
                if not is_valid_pattern(pattern):  # An inner ``>`` moves the consumer past messages that stay.
                    self.late_counts.cancel_count(consumer)
                    consumer.num_pending = count_matching_from(store, consumer.filters, consumer.next_seq)
            elif any(is_subset(each, pattern) or is_subset(pattern, each) for each in filters):
                consumer.purged(store.first_seq)

    def _notify_consumers_of_removals(self, *, purged: bool = False) -> None:
        removed = self.stream.take_removed_messages()
        if self.removals is not None:
            self.removals += removed
        for message in removed:
            if self.late_counts.tallies:
                self.late_counts.adjust_for_removal(message)
            for consumer in self._find_removal_affected_consumers(message.subject):
                delivery = consumer.removed(message, self.stream.timestamp, purged=purged)
                if delivery is not None:  # A None delivery causes no advisory (CON-PRG-004).
                    self.terminated.append((consumer.name, delivery if consumer.wants(message.subject) else None))

    def _notify_consumers_of_markers(self, markers: list[Stored]) -> None:
        """Notify the consumers of new delete markers, including those that a limit has already removed.

        ``_notify_consumers_of_removals`` reports the removal of such a marker, so the consumers must count it first.
        """
        for marker in [stored.message for stored in markers]:
            for consumer in self.consumers_for_subject(marker.subject):
                consumer.stored(marker)

    def _purge_all(self, entry: Purge) -> Outcome:
        """Purge all messages. To keep this fast, consumers are notified only of their unacknowledged messages."""
        stream, consumers = self.stream, self.consumers.values()
        delivered = sorted({seq for consumer in consumers for seq in consumer.unacked_seqs()})
        known = [message for seq in delivered if (message := stream.store.get(seq)) is not None]
        outcome = stream.apply(entry)
        if isinstance(outcome, Removed):
            stream.removed += known
            self._notify_consumers_of_removals(purged=True)
            for consumer in consumers:
                consumer.clear_backlog()
                self.late_counts.cancel_count(consumer)
            self.is_emptied |= outcome.count > 0
            self._notify_purged(entry.subject)
        return outcome

    def _apply_purge(self, entry: Purge) -> Outcome:
        if self.stream.is_emptied_by_purge(entry):
            return self._purge_all(entry)
        outcome = self._remove_purged_messages(entry)
        if isinstance(outcome, Removed):
            self._notify_purged(entry.subject)
        return outcome

    def _remove_purged_messages(self, entry: Purge | PurgeRange) -> Outcome:
        """Remove the messages that a purge selects, without moving the consumers forward."""
        outcome = self.stream.apply(entry)
        self._notify_consumers_of_removals(purged=True)
        if isinstance(outcome, Removed):
            self.is_emptied |= outcome.count > 0 and not len(self.stream.store)
        return outcome

    def _remove_messages(self, entry: Expire | DeleteMessage | MessageLost | TrimRange | TrimPerSubject) -> Outcome:
        to_remove = self.stream.store.get(entry.seq) if isinstance(entry, DeleteMessage) and entry.erases else None
        outcome = self.stream.apply(entry)
        if to_remove is not None and isinstance(outcome, Removed):
            self.erased.append(to_remove)
        if isinstance(outcome, Removed):
            self._notify_consumers_of_markers(outcome.markers)
        self._notify_consumers_of_removals()
        return outcome

    def _recreate_stream_if_unused(self, config: StreamConfig) -> None:
        """Recreate the stream with ``config`` if the stream is still empty and unused (STR-CFG-022).

        A server opens a replica with the current configuration from the metadata, but the replica's log may begin with
        a much older configuration.
        """
        stream = self.stream
        is_empty = len(stream.store) == 0 and stream.store.last_seq == max(stream.config.first_seq - 1, 0)
        if is_empty and not self.revision and not self.consumers and config != stream.config:
            self.stream = Stream(config, stream.created, self.profile, stream.store.body_store)
            if stream.store.first_seq and not stream.config.first_seq and not config.first_seq:
                self.stream.store.pass_over(1)  # An empty backup has been restored, which starts at sequence 1.

    def _apply_restore_part(self, entry: RestorePart) -> Outcome:
        if not self.restoring and self.stream.config.first_seq:  # Keep the backup's sequence numbers.
            self._recreate_stream_if_unused(replace(self.stream.config, first_seq=0))
        self.restoring = entry.more
        restore_messages(self.stream, entry.messages, entry.last_seq, entry.timestamp)
        if self.stream.config.mirror is not None:
            self.positions.set_mirror_position(self.stream.store.last_seq)
        elif self.stream.config.sources:
            self.positions.rebuild_from_headers(entry.messages)
        for encoded in entry.consumers:
            consumer = read_consumer(Reader(encoded))
            consumer.num_pending = count_matching_from(self.stream.store, consumer.filters, consumer.next_seq)
            self.consumers[consumer.name] = consumer
            self._index_consumer(consumer)
            self.track_unacked_outside_filters(consumer)
        return Removed(0)

    def _adopt_config_if_newer(self, entry: Adopt) -> Outcome:
        if entry.revision <= self.revision:
            return Removed(0)
        if not self.revision:  # Set the initial configuration directly, to keep any restored messages.
            config = decode_stream_config(entry.config)
            self._recreate_stream_if_unused(config)
            self.stream.config = config
        if self.restoring:  # The server stopped in the middle of the restore.
            self.restoring = False
            self.stream.store.clear()
            self.positions = Positions()
        self.revision = entry.revision
        return self._apply_stream_config(Configure(entry.config, entry.timestamp, rules=entry.rules))

    def _find_removal_affected_consumers(self, subject: Subject) -> list[Consumer]:
        """Return the consumers that can be affected by the removal of a message on ``subject``."""
        strayed = [consumer for consumer in self._strayed.values() if not consumer.wants(subject)]
        return [*self.consumers_for_subject(subject), *strayed]

    def _apply_stream_config(self, entry: Configure) -> Outcome:
        before = self.stream.config.retention
        outcome = self.stream.apply(entry)
        if isinstance(outcome, Removed):
            self._notify_consumers_of_markers(outcome.markers)
        retention.apply_policy_change(
            self.stream, before, self._find_retaining_consumers, has_consumers=bool(self.consumers)
        )
        self._notify_consumers_of_removals()
        return outcome

    def _create_consumer(self, entry: CreateConsumer) -> ConsumerMade:
        consumer = self.consumers.get(entry.name)
        if consumer is None:
            config = decode_consumer_config(entry.config)
            seq = (
                start_seq_if_count_is_slow(self.stream, config, entry.timestamp) if self.late_counts.are_allowed else 0
            )
            start = Start(seq, 0, []) if seq else find_start(self.stream, config, entry.timestamp)
            consumer = Consumer(entry.name, config, entry.timestamp, start)
            if seq:
                self.late_counts.start_pending_count(self.stream.store, consumer)
            self.consumers[entry.name] = consumer
            self._index_consumer(consumer)
        else:
            self._reconfigure_consumer(consumer, Reconfigure(entry.config))
        return ConsumerMade(consumer)

    def _reconfigure_consumer(self, consumer: Consumer, entry: Reconfigure) -> Applied:
        filters = consumer.filters
        stays = patterns_of(decode_consumer_config(entry.config)) == filters
        kept = [] if stays else retention.messages_kept_for_consumer(self.stream, consumer)
        self._unindex_consumer(consumer)
        applied = consumer.apply(entry)
        self._index_consumer(consumer)
        if consumer.filters != filters:
            self._apply_filter_change(consumer)
            retention.remove_acked(self.stream, kept, self._find_retaining_consumers)
            self._notify_consumers_of_removals()
        return applied

    def _reset_consumer(self, consumer: Consumer, entry: Reset) -> Applied:
        kept = retention.messages_kept_for_consumer(self.stream, consumer)
        applied = consumer.apply(entry)
        if entry.to_latest:
            store = self.stream.store
            latest = [seq for seq in last_per_subject(store, consumer.filters) if seq >= consumer.next_seq]
            if latest:
                consumer.first, consumer.next_seq = OrderedDict.fromkeys(latest), store.last_seq + 1
        self._recount_pending(consumer)
        self._strayed.pop(consumer.name, None)
        retention.remove_acked(self.stream, kept, self._find_retaining_consumers)
        self._notify_consumers_of_removals()
        return applied

    def _apply_filter_change(self, consumer: Consumer) -> None:
        """Recompute ``num_pending`` after a filter change. Earlier deliveries remain valid (CON-CFG-035)."""
        store = self.stream.store
        first = [message for seq in consumer.first if (message := store.get(seq)) is not None]
        consumer.first = OrderedDict.fromkeys([each.seq for each in first if consumer.wants(each.subject)])
        self._recount_pending(consumer)
        self.track_unacked_outside_filters(consumer)

    def _recount_pending(self, consumer: Consumer) -> None:
        """Recompute the consumer's ``num_pending``. A follower may count a large stream in the background."""
        store, late = self.stream.store, self.late_counts
        late.cancel_count(consumer)
        consumer.num_pending = len(consumer.first)
        if late.are_allowed and is_count_expensive(store, consumer.filters, consumer.next_seq):
            late.start_pending_count(store, consumer)
        else:
            consumer.num_pending += count_matching_from(store, consumer.filters, consumer.next_seq)

    def reconcile_consumer(self, consumer: Consumer) -> None:
        """Drop the missing messages from a consumer that was not told of every change, and recount ``num_pending``."""
        stream, store = self.stream, self.stream.store
        for seq in [*consumer.unacked_seqs(), *consumer.first]:
            if seq not in store:
                consumer.removed(StoredMessage(seq, stream.timestamp, b"", 0, b""), stream.timestamp)
        consumer.num_pending = len(consumer.first) + count_matching_from(store, consumer.filters, consumer.next_seq)
        # If a consumer's deletion and creation were lost, it now has the deliveries of its successor.
        self.track_unacked_outside_filters(consumer)

    def finish_pending_counts(self) -> None:
        """Finish all background counts of ``num_pending``, so that every consumer's value is exact."""
        self.late_counts.finish_all_counts(self.stream.store)

    def track_unacked_outside_filters(self, consumer: Consumer) -> None:
        """Track ``consumer`` separately if it has unacknowledged messages that its filters no longer match."""
        if self._has_unacked_outside_filters(consumer):
            self._strayed[consumer.name] = consumer

    def _has_unacked_outside_filters(self, consumer: Consumer) -> bool:
        """Return whether a consumer has an unacknowledged delivery that its filters do not match."""
        store = self.stream.store
        delivered = [message for seq in consumer.unacked_seqs() if (message := store.get(seq)) is not None]
        return not all(consumer.wants(message.subject) for message in delivered)

    def _release_consumer_messages(self, entry: ReleaseForConsumer) -> Removed:
        store, before = self.stream.store, len(self.stream.store)
        messages = store.messages_between(entry.start, entry.end, lambda _subject: True)
        retention.remove_acked(self.stream, messages, self.without(entry.name))
        self._notify_consumers_of_removals()
        return Removed(before - len(store))

    def _remove_no_interest_messages(self, entry: RemoveUnneeded) -> Removed:
        """Remove the messages in one sequence range that no consumer needs, when switching to interest retention."""
        before, all_go = len(self.stream.store), not self.consumers
        messages = self.stream.store.messages_between(
            entry.start, entry.end, lambda each: all_go or bool(self._find_retaining_consumers(each))
        )
        retention.remove_acked(self.stream, messages, self._find_retaining_consumers)
        self._notify_consumers_of_removals()
        return Removed(before - len(self.stream.store))

    def _delete_consumer(self, entry: DeleteConsumer) -> ConsumerGone:
        name = entry.name
        consumer = self.consumers.pop(name, None)
        if consumer is None:
            return ConsumerGone(found=False)
        self._unindex_consumer(consumer)
        self._strayed.pop(name, None)
        self.late_counts.cancel_count(consumer)
        # ``without`` visits every consumer.
        if self.stream.config.retention is Retention.INTEREST and not entry.keeps_messages:
            retention.consumer_deleted(self.stream, self.without(name), was_last=not self.consumers)
        self._notify_consumers_of_removals()
        return ConsumerGone(found=True)

    def _for_consumer(self, entry: ForConsumer) -> Applied:
        consumer = self.consumers.get(entry.name)
        if consumer is None:
            return Applied()
        if isinstance(entry.entry, Reconfigure):
            return self._reconfigure_consumer(consumer, entry.entry)
        if isinstance(entry.entry, Reset):
            return self._reset_consumer(consumer, entry.entry)
        applied = consumer.apply(self._still_there(entry.entry))
        if applied.removed:
            retention.acknowledged(self.stream, applied.removed, self._find_retaining_consumers)
            self._notify_consumers_of_removals()
        return applied

    def _still_there(self, entry: ConsumerEntry) -> ConsumerEntry:
        """Filter out of a ``Deliver`` entry any messages that the stream removed after the entry was proposed."""
        store = self.stream.store
        if isinstance(entry, Deliver) and not store.holds_all(entry.seqs):
            seqs = [seq for seq in entry.seqs if seq in store]
            return Deliver(seqs, entry.timestamp, entry.revision, entry.rules, entry.repeats)
        return entry

    def _index_consumer(self, consumer: Consumer) -> None:
        for pattern in consumer.filters or _EVERYTHING:
            self._interest.insert(pattern, consumer)

    def _unindex_consumer(self, consumer: Consumer) -> None:
        for pattern in consumer.filters or _EVERYTHING:
            self._interest.remove(pattern, consumer)

    # -- queries -------------------------------------------------------------------------------------------------

    def consumers_for_subject(self, subject: Subject) -> tuple[Consumer, ...]:
        """Return the consumers whose filters match ``subject``, without duplicates."""
        if not self.consumers:
            return ()
        consumers = self._interest.match(subject)
        if not consumers and b"" in subject.split(b"."):  # A transform can store a subject that no pattern matches.
            return tuple([each for each in self.consumers.values() if not each.filters])
        return consumers if len(consumers) < 2 else tuple(dict.fromkeys(consumers))  # noqa: PLR2004

    def consumers_overlapping_filters(self, filters: list[Subject]) -> list[Consumer]:
        """Return the consumers that share a subject with ``filters``. An empty list of filters selects all."""
        found = [each for pattern in filters or _EVERYTHING for each in self._interest.overlapping_items(pattern)]
        return list(dict.fromkeys(found))

    def without(self, name: str) -> retention.Interested:
        """Return a function that lists the consumers interested in a subject, excluding the consumer ``name``.

        The returned function is optimized to be called for a very large number of subjects, and lists the consumers in
        no particular order.
        """
        others = tuple([each for each in self.consumers.values() if each.name != name])
        if not any(each.filters for each in others):
            return lambda subject: others if has_no_empty_tokens(subject) else ()
        return lambda subject: tuple([each for each in self._find_retaining_consumers(subject) if each.name != name])

    def snapshot(self) -> bytes:
        """Return the whole state as canonical bytes.  The replica does not change."""
        return self._encode_state(write_stream)

    def encode_state_without_bodies(self) -> bytes:
        """Return the state as canonical bytes without the message bodies, which may be on disk."""
        return self._encode_state(write_without_bodies)

    def _encode_state(self, write: Callable[[Writer, Stream], None]) -> bytes:
        writer = Writer()
        writer.u64(self.revision)
        writer.write_bool(self.restoring)
        write(writer, self.stream)
        self._write_rest(writer)
        return writer.to_bytes()

    @staticmethod
    def config_revision_in_snapshot(data: bytes) -> int:
        """Return the stream's configuration revision from ``data``, which is a full snapshot of a replica."""
        return Reader(data).u64()

    @staticmethod
    def config_revision_in_checkpoint(data: bytes) -> int:
        """Return the stream's configuration revision from ``data``, which is a checkpoint from ``index``."""
        reader = Reader(data)
        reader.u64()
        return reader.u64()

    @classmethod
    def restore(cls, data: bytes, profile: Profile, body_store: BodyStore | None = None) -> Replica:
        """Build a replica from the snapshot ``data``, and keep its messages in ``body_store``."""
        reader = Reader(data)
        revision, restoring = reader.u64(), reader.read_bool()
        return cls._of(revision, read_stream(reader, profile, body_store), reader, restoring=restoring)

    def index(self) -> bytes:
        """Return a checkpoint of the replica that holds the disk locations of messages instead of their bodies.

        ``from_index_checkpoint`` rebuilds a replica from the checkpoint. Unlike ``snapshot``, the ``index`` method
        writes every message to disk and finishes all background counts of ``num_pending``.
        """
        return checkpoint_with_index(self.stream.store, self.checkpoint_prefix_and_suffix())

    def checkpoint_prefix_and_suffix(self) -> tuple[bytes, bytes]:
        """Return the parts of a checkpoint before and after the index. They do not depend on this server's files."""
        self.finish_pending_counts()
        (head, expiry), before, after = encode_checkpoint_head_tail(self.stream), Writer(), Writer()
        before.u64(self.revision)
        before.write_bool(self.restoring)
        self._write_rest(after)
        return before.to_bytes() + head, expiry + after.to_bytes()

    @classmethod
    def from_index_checkpoint(cls, data: bytes, profile: Profile, body_store: BodyStore) -> Replica:
        """Build a replica from the output of ``index``. Raise ``CorruptData`` if the index version is unknown."""
        reader = Reader(data)
        version = reader.u64()
        if not 1 <= version <= _INDEX_VERSION:
            raise CorruptData(f"unsupported index version {version} (the newest supported is {_INDEX_VERSION})")
        revision, restoring = reader.u64(), reader.read_bool()
        stream = read_stream_checkpoint(reader, profile, body_store, version=version)
        replica = cls._of(revision, stream, reader, restoring=restoring)
        for consumer in replica.consumers.values():
            # Up to 0.3.0, such a consumer was not told of the messages whose subject has an empty token.
            if version <= _INDEX_VERSION_OF_0_3_0 and not consumer.filters:
                replica.reconcile_consumer(consumer)
        return replica

    def copy_to_body_store(self, body_store: BodyStore) -> tuple[Replica, list[str]]:
        """Copy the replica to ``body_store``. Return the copy and an error text for each unreadable message."""
        stream, lost = copy_to_body_store(self.stream, body_store)
        writer = Writer()
        self._write_rest(writer)
        return self._of(self.revision, stream, Reader(writer.to_bytes()), restoring=self.restoring), lost

    def _write_rest(self, writer: Writer) -> None:
        writer.u64(len(self.consumers))
        for name in sorted(self.consumers):
            consumer = self.consumers[name]
            write_consumer(writer, consumer, self.late_counts.num_pending(self.stream.store, consumer))
        self.positions.encode_into(writer)

    @classmethod
    def _of(cls, revision: int, stream: Stream, reader: Reader, *, restoring: bool) -> Replica:
        """Build a replica from ``stream``, reading its consumers and mirror or source positions from ``reader``."""
        replica = cls(stream.config, stream.created, stream.profile)
        replica.revision = revision
        replica.restoring = restoring
        replica.stream = stream
        for _ in range(reader.count()):
            consumer = read_consumer(reader)
            replica.consumers[consumer.name] = consumer
            replica._index_consumer(consumer)
            replica.track_unacked_outside_filters(consumer)
        replica.positions = Positions.decode_from(reader)
        reader.end()
        return replica

    def digest(self) -> bytes:
        """Return a hash of the state. Replicas that have applied the same log prefix have the same hash (R11)."""
        return digest(self.snapshot())

    def fork(self) -> Replica:
        """Return an independent copy of the replica."""
        return Replica.restore(self.snapshot(), self.profile)

    def check_invariants(self) -> None:
        """Assert the invariants of the stream and its consumers, and their consistency. The replica does not change."""
        self.stream.check_invariants()
        for consumer in self.consumers.values():
            consumer.check_invariants(is_counting=consumer in self.late_counts.tallies)
            self._assert_consumer_invariants(consumer)

    def _assert_consumer_invariants(self, consumer: Consumer) -> None:
        store = self.stream.store
        assert consumer.delivered.stream_seq <= max(store.last_seq, consumer.next_seq - 1)
        assert all(store.get(seq) is not None for seq, _ in consumer.pending.items())
        assert all(seq in store for seq in consumer.unconfirmed)
        assert consumer.name in self._strayed or not self._has_unacked_outside_filters(consumer)
        expected = len(consumer.first) + count_matching_from(
            store, consumer.filters, consumer.next_seq, use_tally=False
        )
        num_pending = self.late_counts.num_pending(store, consumer)
        assert num_pending == expected, (num_pending, expected)
