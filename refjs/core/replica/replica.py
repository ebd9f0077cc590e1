"""A stream with its consumers: the state machine to which every replica of a group applies its log.

This module is the only place that connects a stream to its consumers. A replica decides which consumers are interested
in a message, and updates the consumers when a pending message is removed. ``replica.retention`` decides which
acknowledged messages the stream removes.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final, assert_never, final

from refjs.core.consumer.consumer import Applied, Consumer, Delivery
from refjs.core.consumer.entries import Acknowledge, ConsumerEntry, Deliver, Reconfigure, Reset, Terminate
from refjs.core.consumer.snapshot import read_consumer, write_consumer_in_steps
from refjs.core.consumer.tally import ConsumerTally
from refjs.core.replica import consumer_changes, retention
from refjs.core.replica.entries import (
    Adopt,
    BeginRemoval,
    CreateConsumer,
    DeleteConsumer,
    ForConsumer,
    GroupEntry,
    LongRemoval,
    PublishBatch,
    Publishes,
    RareEntry,
    ReleaseForConsumer,
    RemoveUnneeded,
    RestorePart,
    decode_long_removal,
    encode_long_removal,
)
from refjs.core.replica.outcomes import (
    BatchStored,
    GroupOutcome,
    PublishOutcomes,
    Unfinished,
)
from refjs.core.replica.removal_notices import notify_consumers
from refjs.core.replica.store_opening import read_old_replica_checkpoint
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
    Stored,
    StreamEntry,
    TrimPerSubject,
    TrimRange,
)
from refjs.core.stream.expected_subjects import find_expected_wildcard, has_long_publish
from refjs.core.stream.incremental import walk_messages
from refjs.core.stream.message_index import VERSION as _INDEX_VERSION
from refjs.core.stream.schedules import target_subject
from refjs.core.stream.search import count_matching, find_next_message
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
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.message import StoredMessage
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.rule_set import RULES_7, RULES_8, RULES_11, RULES_12
from refjs.core.types.steps import Steps, call_between_steps, finish, sort_in_steps, split_into_chunks
from refjs.core.types.units import Nanos, Seq, Subject

_EVERYTHING: Final[list[Subject]] = [b">"]


def checkpoint_with_index(store: MessageStore, around: tuple[bytes, bytes], subjects: bytes) -> list[bytes]:
    """Return a checkpoint's parts from ``store``, ``checkpoint_prefix_and_suffix`` and ``encode_subjects``."""
    writer = Writer()
    writer.u64(_INDEX_VERSION)
    writer.write_raw_bytes(around[0])
    paging.save_all_and_write_index(store, writer)
    return [writer.to_bytes(), subjects, around[1]]  # The writer would copy these large parts twice.


@final
class Replica:
    """One replica's state of a stream and its consumers."""

    def __init__(
        self,
        config: StreamConfig,
        created: Nanos,
        profile: ReleaseBehaviour,
        body_store: BodyStore | None = None,
        sizes: Sizes = DEFAULT_SIZES,
    ) -> None:
        self.profile = profile
        self.stream = Stream(config, created, profile, body_store, sizes)
        self.sizes = self.stream.store.sizes
        self._chunk = self.sizes.chunk
        self.revision = 0
        """The revision of the configuration that this replica has applied, or 0 before the stream is created."""
        self.restoring = False
        """Whether a restore is in progress and more parts of the backup are expected."""
        self.positions = Positions()
        """The position up to which each mirrored or sourced stream has been copied."""
        self.consumers: dict[str, Consumer] = {}
        self.tally = ConsumerTally()
        self._interest: Interest[Consumer] = Interest()
        # Consumers with unacknowledged deliveries that no longer match their filters.
        self.strayed: dict[str, Consumer] = {}
        self.begun: dict[bytes, LongRemoval] = {}
        """The last entry of each removal that has begun and not finished, by its encoding."""
        self.encoded: tuple[bytes, bytes, bytes] | None = None
        """The parts of the next checkpoint that ``encode_ahead`` has made. The next entry discards them."""
        self.terminated: list[tuple[str, Delivery | None]] = []
        """The pending deliveries that ended because their message was removed from the stream.

        The leader drains the ``terminated`` list to publish advisories.
        """
        self.removals: list[StoredMessage] | None = None
        """The list that collects removed messages for an observer (``engine.observer``), or None."""
        self.erased: list[StoredMessage] = []
        """The securely deleted messages that must still be overwritten on disk."""
        self.unmatched_end: Seq = 0
        """The sequence below which a change to interest retention may have left messages. It is not stored."""
        self.is_emptied = False
        """Whether a purge has emptied the stream since the log was last flushed, even if new messages followed."""
        self.applies_format_5 = False
        """Whether the entries being applied were logged in store format 5 or earlier (``migration.old_entries``).

        Two rules of those versions have no rule set. Retention ignored the consumers of a subject with an empty
        token, and a schedule reformatted the headers of its message.
        """

    # -- applying -----------------------------------------------------------------------------------------------

    def apply(self, entry: GroupEntry) -> GroupOutcome:
        """Apply a committed entry. The outcome depends only on the replica's state and the entry."""
        outcome = self.start_entry(entry)
        return finish(outcome.steps) if isinstance(outcome, Unfinished) else outcome

    def start_entry(self, entry: GroupEntry) -> GroupOutcome | Unfinished:
        """Do what ``apply`` does, but leave it to the caller to run the steps of an entry that may take long."""
        self.encoded = None
        if isinstance(entry, Publish):
            if self.stream.window.ages and self.stream.window.has_many_expired(entry.timestamp):
                return Unfinished(self._forget_ids_and_apply(entry, entry.timestamp))
            if entry.header_size and find_expected_wildcard(entry):
                return Unfinished(self._search_and_publish(entry))
            outcome = self._publish(entry, rolls_up=False)
            return outcome if self.stream.rollup is None else Unfinished(self._roll_up(outcome))
        if isinstance(entry, Publishes):
            if entry.messages and self.stream.window.has_many_expired(entry.messages[0].timestamp):
                return Unfinished(self._forget_ids_and_apply(entry, entry.messages[0].timestamp))
            if has_long_publish(entry.messages) or len(self.consumers) > self._chunk:
                return Unfinished(self._search_and_publish_each(entry))
            return PublishOutcomes([self._publish(message) for message in entry.messages])
        if isinstance(entry, ForConsumer):
            return self._for_consumer(entry)
        if isinstance(entry, Copied):
            copied = self._copy(entry)
            if not isinstance(copied, Stored):
                self.stream.store.add_stray(entry.message.location)
            if self.stream.rollup is None or isinstance(copied, Unexpected):
                return copied
            return Unfinished(self._roll_up(copied))
        return Unfinished(self._apply_uncommon_entry(entry))

    def _forget_ids_and_apply(self, entry: Publish | Publishes, timestamp: Nanos) -> Steps[GroupOutcome]:
        yield from self.stream.window.forget_in_steps(timestamp)
        outcome = self.start_entry(entry)
        return (yield from outcome.steps) if isinstance(outcome, Unfinished) else outcome

    def _search_and_publish(self, entry: Publish) -> Steps[Outcome]:
        """Publish a message in steps, because a wildcard in its condition or a rollup can match many subjects."""
        outcome = yield from self.stream.expected_subjects.search_and_check(
            [entry], lambda: self._publish(entry, rolls_up=False)
        )
        return (yield from self._roll_up(outcome))

    def _search_and_publish_each(self, entry: Publishes) -> Steps[GroupOutcome]:
        outcomes: list[Outcome] = []
        for message in entry.messages:
            outcome = (yield from self._search_and_publish(message)) if message.header_size else self._publish(message)
            outcomes.append(outcome)
            if len(self.consumers) > self._chunk:
                yield retention.estimate_work(self._interest.match(message.subject))
        return PublishOutcomes(outcomes)

    def _apply_uncommon_entry(self, entry: RareEntry) -> Steps[GroupOutcome]:
        if self.begun:
            self._end_removal(entry)
        match entry:  # In compiled code, ``match`` is slower than ``isinstance``, so only rare entries use it.
            case PublishBatch():
                return (yield from self._publish_batch(entry))
            case Fire():
                return (yield from self._roll_up(self._fire_schedule(entry)))
            case PassOver():
                if entry.seq > self.stream.store.last_seq:
                    self.stream.store.pass_over(entry.seq + 1)
                    if entry.rules >= RULES_11:
                        self.positions.record_passed(entry.seq)
                return Removed(0)
            case Adopt():
                return (yield from self._adopt_config_if_newer(entry))
            case RestorePart():
                return (yield from self._apply_restore_part(entry))
            case Configure():
                return (yield from self._apply_stream_config(entry))
            case CreateConsumer():
                return (yield from consumer_changes.create_consumer(self, entry))
            case DeleteConsumer():
                return (yield from consumer_changes.delete_consumer(self, entry))
            case _:
                return (yield from self._apply_removal(entry))

    def _end_removal(self, entry: RareEntry) -> None:
        """Forget the begun removal of which ``entry`` is the last entry, if there is one."""
        if isinstance(entry, (Purge, DeleteConsumer, RemoveUnneeded)):
            last = DeleteConsumer(entry.name) if isinstance(entry, DeleteConsumer) else entry
            self.begun.pop(encode_long_removal(last), None)
        elif isinstance(entry, Adopt):  # It has a later timestamp than the entry that was announced.
            for key, announced in list(self.begun.items()):
                if isinstance(announced, Adopt) and announced.revision <= entry.revision:
                    del self.begun[key]

    def _apply_removal(
        self, entry: Removal | Expire | ReleaseForConsumer | RemoveUnneeded | BeginRemoval
    ) -> Steps[Outcome]:
        match entry:
            case BeginRemoval():
                self.begun[encode_long_removal(entry.last)] = entry.last
                return Removed(0)
            case Purge():
                return (yield from self._apply_purge(entry))
            case PurgeRange():
                return (yield from self._remove_purged_messages(entry))
            case Expire() | DeleteMessage() | MessageLost() | TrimRange() | TrimPerSubject():
                return (yield from self._remove_messages(entry))
            case ReleaseForConsumer():
                return (yield from self._remove_unneeded(entry, self.without(entry.name), unwanted=True))
            case RemoveUnneeded():
                interested = self.find_retaining_consumers
                return (yield from self._remove_unneeded(entry, interested, unwanted=not self.consumers))
            case _:
                assert_never(entry)

    def apply_unchecked(self, entry: Publish | Copied) -> None:
        """Store a message without its checks, because it was accepted before earlier entries were lost."""
        outcome = self._publish(entry, checked=True) if isinstance(entry, Publish) else self._copy(entry, checked=True)
        if isinstance(entry, Copied) and not isinstance(outcome, Stored):
            self.stream.store.add_stray(entry.message.location)
        if not isinstance(outcome, Unexpected):
            finish(self._roll_up(outcome))

    def _publish(self, entry: Publish, *, checked: bool = False, rolls_up: bool = True) -> Outcome:
        """Store a message. Without ``rolls_up``, the caller must run ``_roll_up``."""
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
        if stream.rollup is not None and rolls_up:
            finish(self._roll_up(outcome))
        return outcome

    def _notify_consumers_of_publish(self, outcome: Outcome, consumers: tuple[Consumer, ...]) -> None:
        """Update the consumers after a publish. Even a message that is not stored can remove others."""
        if isinstance(outcome, Stored):
            for consumer in consumers:
                consumer.stored(outcome.message)
        if self.stream.removed and self.stream.rollup is None:
            self._notify_consumers_of_removals(self.stream.take_removed_messages())

    def _roll_up(self, outcome: Outcome) -> Steps[Outcome]:
        """Finish a message that is a rollup, and return its ``outcome``. Consumers treat a rollup like a purge."""
        if self.stream.rollup is not None:
            yield from self.stream.roll_up()
            yield from self.report_removals()
            is_of_subject = isinstance(outcome, Stored) and outcome.rolled_up == b"sub"
            yield from self._notify_purged(
                outcome.message.subject if isinstance(outcome, Stored) and is_of_subject else b""
            )
        return outcome

    def _fire_schedule(self, entry: Fire) -> Outcome:
        schedule = self.stream.store.get(entry.seq)
        target = entry.target
        if not target and schedule is not None and schedule.find_loss() is None:
            target = target_subject(schedule)
        outcome = self.stream.fire(entry, wanted=self.would_retain_subject(target), reformats=self.applies_format_5)
        self._notify_consumers_of_publish(outcome, self.consumers_for_subject(target))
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
        return self.stream.config.retention is not Retention.INTEREST or bool(self.find_retaining_consumers(subject))

    def find_retaining_consumers(self, subject: Subject) -> tuple[Consumer, ...]:
        """Return the consumers for which the retention policy keeps a message on ``subject``."""
        return () if self.applies_format_5 and not has_no_empty_tokens(subject) else self.consumers_for_subject(subject)

    def _publish_batch(self, entry: PublishBatch) -> Steps[BatchStored | Refused]:
        error = yield from self.stream.expected_subjects.search_and_check(
            entry.messages, lambda: check_batch(self.stream, entry.messages, admits_rollups=entry.rules >= RULES_7)
        )
        if error is not None:
            for message in entry.messages:
                self.stream.store.add_stray(message.location)
            return Refused(error)
        outcomes: list[Outcome] = []
        for message in entry.messages:
            outcome = self._publish(message, checked=True, rolls_up=False)
            outcomes.append(outcome if self.stream.rollup is None else (yield from self._roll_up(outcome)))
            yield 1
        # Only an increment can still fail, if its counter lost its total after the leader's ``check_counters``.
        refusals = [outcome for outcome in outcomes if isinstance(outcome, Refused)]
        if len(refusals) == len(outcomes):
            return refusals[0]
        return BatchStored([outcome for outcome in outcomes if not isinstance(outcome, Refused)])

    def _notify_purged(self, pattern: Subject) -> Steps[None]:
        """Move consumers past the messages that a purge of ``pattern`` removed (CON-PRG-003).

        An empty ``pattern`` means that the purge applied to all subjects.
        """
        store, first_left = self.stream.store, 0
        for consumer in self.consumers.values():
            filters = consumer.filters or _EVERYTHING
            if not pattern:
                consumer.purged(store.first_seq)
            elif all(is_subset(each, pattern) for each in filters):
                if not first_left:
                    left = yield from find_next_message(store, [pattern], 0)
                    first_left = store.last_seq + 1 if left is None else left.seq
                consumer.purged(first_left)
                if not is_valid_pattern(pattern):  # An inner ``>`` moves the consumer past messages that stay.
                    consumer.num_pending = yield from count_matching(store, consumer.filters, consumer.next_seq)
            elif any(is_subset(each, pattern) or is_subset(pattern, each) for each in filters):
                consumer.purged(store.first_seq)
            yield len(filters)

    def _apply_to_stream(self, entry: StreamEntry, *, purged: bool = False) -> Steps[Outcome]:
        """Apply an entry, and report the removed messages in chunks, so that they are not all in memory at once."""

        def report() -> None:
            must_count_markers = self.consumers and not purged and self.stream.config.subject_delete_marker_ttl
            if len(self.stream.removed) >= self._chunk and not must_count_markers:
                self._notify_consumers_of_removals(self.stream.take_removed_messages(), purged=purged)

        return call_between_steps(self.stream.apply_in_steps(entry), report)

    def report_removals(self, *, purged: bool = False) -> Steps[None]:
        """Tell the consumers of the messages that the stream has removed."""
        removed = self.stream.take_removed_messages()
        removed.reverse()  # Each message is freed when it has been reported.
        while removed:
            self._notify_consumers_of_removals(removed[: -self._chunk - 1 : -1], purged=purged)
            del removed[-self._chunk :]
            yield self._chunk // 2 if self.consumers else 1
        yield from self.stream.expiry.drop_removed_ttls()

    def _notify_consumers_of_removals(self, removed: list[StoredMessage], *, purged: bool = False) -> None:
        if self.removals is not None:
            self.removals += removed
        if self.consumers:
            self.terminated += notify_consumers(
                removed, self.consumers_for_subject, self.strayed.values(), self.stream.timestamp, purged=purged
            )

    def _notify_consumers_of_markers(self, markers: list[Stored]) -> Steps[None]:
        """Notify the consumers of new delete markers, including those that a limit has already removed.

        ``report_removals`` reports the removal of such a marker, so the consumers must count it first.
        """
        for marker in markers:
            for consumer in self.consumers_for_subject(marker.message.subject):
                consumer.stored(marker.message)
            yield 1

    def _purge_all(self, entry: Purge) -> Steps[Outcome]:
        """Purge all messages. To keep this fast, consumers are notified only of their unacknowledged messages."""
        stream, consumers = self.stream, self.consumers.values()
        delivered, known = dict[Seq, None](), list[StoredMessage]()
        for consumer in consumers:
            for chunk in split_into_chunks(consumer.unacked_seqs(), self._chunk):
                delivered.update(dict.fromkeys(chunk))
                yield 1
            yield 1
        for seq in (yield from sort_in_steps(list(delivered), self.sizes)):
            if (message := stream.store.get(seq)) is not None:
                known.append(message)
            yield 1
        outcome = stream.apply(entry)
        if isinstance(outcome, Removed):
            stream.removed, known = known, []
            yield from self.report_removals(purged=True)
            for consumer in consumers:
                consumer.clear_backlog()
                yield 1
            self.is_emptied |= outcome.count > 0
            yield from self._notify_purged(entry.subject)
        return outcome

    def _apply_purge(self, entry: Purge) -> Steps[Outcome]:
        if self.stream.is_emptied_by_purge(entry):
            return (yield from self._purge_all(entry))
        outcome = yield from self._remove_purged_messages(entry)
        if isinstance(outcome, Removed):
            yield from self._notify_purged(entry.subject)
        return outcome

    def _remove_purged_messages(self, entry: Purge | PurgeRange) -> Steps[Outcome]:
        """Remove the messages that a purge selects, without moving the consumers forward."""
        outcome = yield from self._apply_to_stream(entry, purged=True)
        yield from self.report_removals(purged=True)
        if isinstance(outcome, Removed):
            self.is_emptied |= outcome.count > 0 and not len(self.stream.store)
        return outcome

    def _remove_messages(
        self, entry: Expire | DeleteMessage | MessageLost | TrimRange | TrimPerSubject
    ) -> Steps[Outcome]:
        to_remove = self.stream.store.get(entry.seq) if isinstance(entry, DeleteMessage) and entry.erases else None
        outcome = yield from self._apply_to_stream(entry)
        if to_remove is not None and isinstance(outcome, Removed):
            self.erased.append(to_remove)
        if isinstance(outcome, Removed):
            yield from self._notify_consumers_of_markers(outcome.markers)
        yield from self.report_removals()
        return outcome

    def _recreate_stream_if_unused(self, config: StreamConfig) -> None:
        """Recreate the stream with ``config`` if the stream is still empty and unused (STR-CFG-022).

        A server opens a replica with the current configuration from the metadata, but the replica's log may begin with
        a much older configuration.
        """
        stream = self.stream
        is_empty = len(stream.store) == 0 and stream.store.last_seq == max(stream.config.first_seq - 1, 0)
        if is_empty and not self.revision and not self.consumers and config != stream.config:
            self.stream = Stream(config, stream.created, self.profile, stream.store.body_store, self.sizes)
            self.stream.has_lost_store = stream.has_lost_store
            if stream.store.first_seq and not stream.config.first_seq and not config.first_seq:
                self.stream.store.pass_over(1)  # An empty backup has been restored, which starts at sequence 1.

    def _apply_restore_part(self, entry: RestorePart) -> Steps[Outcome]:
        if not self.restoring and self.stream.config.first_seq:  # Keep the backup's sequence numbers.
            self._recreate_stream_if_unused(replace(self.stream.config, first_seq=0))
        self.restoring = entry.more
        paging.allow_large_cache(self.stream.store, is_allowed=True)
        restore_messages(self.stream, entry.messages, entry.last_seq, entry.timestamp)
        if self.stream.config.mirror is not None:
            self.positions.set_mirror_position(self.stream.store.last_seq)
        elif self.stream.config.sources:
            self.positions.rebuild_from_headers(entry.messages, notes_times=entry.rules >= RULES_12)
        for encoded in entry.consumers:
            consumer = read_consumer(Reader(encoded))
            consumer.num_pending = yield from count_matching(self.stream.store, consumer.filters, consumer.next_seq)
            self.consumers[consumer.name] = consumer
            self.index_consumer(consumer)
            yield from self.track_unacked_outside_filters(consumer)
        return Removed(0)

    def _adopt_config_if_newer(self, entry: Adopt) -> Steps[Outcome]:
        if entry.revision <= self.revision:
            return Removed(0)
        if not self.revision:  # Set the initial configuration directly, to keep any restored messages.
            config = decode_stream_config(entry.config)
            self._recreate_stream_if_unused(config)
            self.stream.config = config
            paging.allow_large_cache(self.stream.store, is_allowed=False)
        if self.restoring:  # The server stopped in the middle of the restore.
            self.restoring = False
            self.stream.store.clear()
            self.positions = Positions()
        self.revision = entry.revision
        return (yield from self._apply_stream_config(Configure(entry.config, entry.timestamp, rules=entry.rules)))

    def _apply_stream_config(self, entry: Configure) -> Steps[Outcome]:
        before = self.stream.config.retention
        outcome = yield from self._apply_to_stream(entry)
        if isinstance(outcome, Removed):
            yield from self._notify_consumers_of_markers(outcome.markers)
        if retention.is_change_to_interest(before, self.stream.config.retention):
            self.unmatched_end = self.stream.store.last_seq + 1
        yield from retention.apply_policy_change(
            self.stream, before, self.find_retaining_consumers, has_consumers=bool(self.consumers)
        )
        yield from self.report_removals()
        return outcome

    def reconcile_consumer(self, consumer: Consumer) -> None:
        """Drop the missing messages from a consumer that was not told of every change, and recount ``num_pending``."""
        stream, store = self.stream, self.stream.store
        for seq in [*consumer.unacked_seqs(), *consumer.first]:
            if seq not in store:
                consumer.removed(StoredMessage(seq, stream.timestamp, b"", 0, b""), stream.timestamp)
        finish(consumer_changes.recount_pending(self, consumer))
        # If a consumer's deletion and creation were lost, it now has the deliveries of its successor.
        finish(self.track_unacked_outside_filters(consumer))

    def track_unacked_outside_filters(self, consumer: Consumer) -> Steps[None]:
        """Track ``consumer`` separately if it has unacknowledged messages that its filters no longer match."""
        if (yield from self._has_unacked_outside_filters(consumer)):
            self.strayed[consumer.name] = consumer

    def _has_unacked_outside_filters(self, consumer: Consumer) -> Steps[bool]:
        """Return whether a consumer has an unacknowledged delivery that its filters do not match."""
        for seq in consumer.unacked_seqs() if consumer.filters else ():
            if (message := self.stream.store.get(seq)) is not None and not consumer.wants(message.subject):
                return True
            yield 1
        return False

    def _remove_unneeded(
        self, entry: ReleaseForConsumer | RemoveUnneeded, interested: retention.Interested, *, unwanted: bool
    ) -> Steps[Removed]:
        """Remove the unneeded messages of one range. Those without a matching consumer stay, unless ``unwanted``."""
        store, before = self.stream.store, len(self.stream.store)
        end = max(entry.end, 1)
        for messages in walk_messages(store, entry.start, end, lambda each: unwanted or bool(interested(each))):
            retention.remove_acked(self.stream, messages, interested)
            yield self._chunk
        yield from self.report_removals()
        return Removed(before - len(store))

    def _for_consumer(self, entry: ForConsumer) -> Applied | Unfinished:
        consumer, change = self.consumers.get(entry.name), entry.entry
        if consumer is None:
            return Applied()
        if isinstance(change, Reconfigure):
            return Unfinished(consumer_changes.reconfigure_consumer(self, consumer, change))
        if isinstance(change, Reset):
            return Unfinished(consumer_changes.reset_consumer(self, consumer, change))
        if isinstance(change, (Acknowledge, Terminate)) and consumer.may_ack_many(self._chunk):
            return Unfinished(self._acknowledge_many(consumer, change))
        applied = consumer.apply(self._still_there(change))
        if applied.removed:
            retention.acknowledged(self.stream, applied.removed, self.find_retaining_consumers)
            self._notify_consumers_of_removals(self.stream.take_removed_messages())
        return applied

    def _acknowledge_many(self, consumer: Consumer, entry: Acknowledge | Terminate) -> Steps[Applied]:
        applied = Applied()
        yield from consumer.acknowledge_through(entry, applied)
        yield from retention.remove_unless_needed(self.stream, applied.removed, self.find_retaining_consumers)
        yield from self.report_removals()
        return applied

    def _still_there(self, entry: ConsumerEntry) -> ConsumerEntry:
        """Filter out of a ``Deliver`` entry any messages that the stream removed after the entry was proposed."""
        store = self.stream.store
        if isinstance(entry, Deliver) and not store.holds_all(entry.seqs):
            seqs = [seq for seq in entry.seqs if seq in store]
            return Deliver(seqs, entry.timestamp, entry.revision, entry.rules, entry.repeats)
        return entry

    def index_consumer(self, consumer: Consumer) -> None:
        """Let ``consumers_for_subject`` find the consumer by its current filters, and count it in ``tally``."""
        self.tally.count_consumer(consumer.config, 1)
        for pattern in consumer.filters or _EVERYTHING:
            self._interest.insert(pattern, consumer)

    def unindex_consumer(self, consumer: Consumer) -> None:
        """Undo ``index_consumer``."""
        self.tally.count_consumer(consumer.config, -1)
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

        If none of the others has a filter, they have no interest in a subject with an empty token.
        """

        def find_others(subject: Subject) -> tuple[Consumer, ...]:
            if not has_no_empty_tokens(subject) and not self.has_other_filters(name):
                return ()
            return tuple([each for each in self.find_retaining_consumers(subject) if each.name != name])

        return find_others

    def has_other_filters(self, name: str) -> bool:
        """Return whether a consumer other than ``name`` has a filter."""
        return any(each.filters for each in self.consumers.values() if each.name != name)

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
        finish(self._write_rest(writer))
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
    def restore(
        cls, data: bytes, profile: ReleaseBehaviour, body_store: BodyStore | None = None, sizes: Sizes = DEFAULT_SIZES
    ) -> Replica:
        """Build a replica from the snapshot ``data``, and keep its messages in ``body_store``."""
        reader = Reader(data)
        revision, restoring = reader.u64(), reader.read_bool()
        return cls._of(revision, read_stream(reader, profile, body_store, sizes), reader, restoring=restoring)

    def index(self) -> bytes:
        """Return a checkpoint of the replica that holds the disk locations of messages instead of their bodies.

        ``from_index_checkpoint`` rebuilds a replica from the checkpoint. Unlike ``snapshot``, the ``index`` method
        writes every message to disk.
        """
        return b"".join(self.encode_index_parts())

    def encode_index_parts(self) -> list[bytes]:
        """Do the same as ``index``, but do not join the parts, which would copy them."""
        before, after, subjects = self.encoded or finish(self._encode_parts())
        return checkpoint_with_index(self.stream.store, (before, after), subjects)

    def encode_ahead(self) -> Steps[None]:
        """Do the part of ``index`` that grows with the subjects, the message IDs and the consumers' deliveries."""
        if self.stream.store.pages is not None:
            yield from self.stream.store.pages.write_excess_pages()
        self.encoded = self.encoded or (yield from self._encode_parts())

    def _encode_parts(self) -> Steps[tuple[bytes, bytes, bytes]]:
        before, after = yield from self._encode_prefix_and_suffix()
        return before, after, (yield from paging.encode_subjects(self.stream.store))

    def checkpoint_prefix_and_suffix(self) -> tuple[bytes, bytes]:
        """Return the parts of a checkpoint before and after the index. They do not depend on this server's files."""
        return finish(self._encode_prefix_and_suffix()) if self.encoded is None else self.encoded[:2]

    def _encode_prefix_and_suffix(self) -> Steps[tuple[bytes, bytes]]:
        head, expiry = yield from encode_checkpoint_head_tail(self.stream)
        before, after = Writer(), Writer()
        before.u64(self.revision)
        before.write_bool(self.restoring)
        after.write_raw_bytes(expiry)
        yield from self._write_rest(after)
        return before.to_bytes() + head, after.take_bytes()

    @classmethod
    def from_index_checkpoint(cls, data: bytes, profile: ReleaseBehaviour, body_store: BodyStore) -> Replica:
        """Build a replica from the output of ``index``. Raise ``CorruptData`` if the index version is unknown."""
        reader = Reader(data)
        version = reader.u64()
        if not 1 <= version <= _INDEX_VERSION:
            raise CorruptData(f"unsupported index version {version} (the newest supported is {_INDEX_VERSION})")
        if version < _INDEX_VERSION:
            translated = read_old_replica_checkpoint(data, profile, body_store)
            replica = cls.from_index_checkpoint(translated, profile, body_store)
            for consumer in replica.consumers.values():
                if not consumer.filters:  # It was not told of the messages whose subject has an empty token.
                    replica.reconcile_consumer(consumer)
            return replica
        revision, restoring = reader.u64(), reader.read_bool()
        return cls._of(revision, read_stream_checkpoint(reader, profile, body_store), reader, restoring=restoring)

    def copy_to_body_store(self, body_store: BodyStore) -> tuple[Replica, list[str]]:
        """Copy the replica to ``body_store``. Return the copy and an error text for each unreadable message."""
        stream, lost = copy_to_body_store(self.stream, body_store)
        writer = Writer()
        finish(self._write_rest(writer))
        return self._of(self.revision, stream, Reader(writer.to_bytes()), restoring=self.restoring), lost

    def _write_rest(self, writer: Writer) -> Steps[None]:
        writer.u64(len(self.consumers))
        for name in sorted(self.consumers):
            yield from write_consumer_in_steps(writer, self.consumers[name], self.sizes)
        self.positions.encode_into(writer)
        if self.begun or self.stream.lost_totals.seqs:  # Without this part, servers of format 10 can read the state.
            writer.write_blob_list(list(self.begun))
        if self.stream.lost_totals.seqs:
            self.stream.lost_totals.encode_into(writer)

    @classmethod
    def _of(cls, revision: int, stream: Stream, reader: Reader, *, restoring: bool) -> Replica:
        """Build a replica from ``stream``, reading its consumers and mirror or source positions from ``reader``."""
        replica = cls(stream.config, stream.created, stream.profile, None, stream.store.sizes)
        replica.revision = revision
        replica.restoring = restoring
        replica.stream = stream
        for _ in range(reader.count()):
            consumer = read_consumer(reader)
            replica.consumers[consumer.name] = consumer
            replica.index_consumer(consumer)
            finish(replica.track_unacked_outside_filters(consumer))
        replica.positions = Positions.decode_from(reader)
        if not reader.at_end():
            replica.begun = {each: decode_long_removal(each) for each in reader.read_blob_list()}
        if not reader.at_end():
            stream.lost_totals.decode_from(reader)
        reader.end()
        return replica

    def digest(self) -> bytes:
        """Return a hash of the state. Replicas that have applied the same log prefix have the same hash (R11)."""
        return digest(self.snapshot())

    def fork(self) -> Replica:
        """Return an independent copy of the replica."""
        return Replica.restore(self.snapshot(), self.profile, None, self.sizes)

    def check_invariants(self) -> None:
        """Assert the invariants of the stream and its consumers, and their consistency. The replica does not change."""
        self.stream.check_invariants()
        self.tally.check_invariants([each.config for each in self.consumers.values()])
        for consumer in self.consumers.values():
            consumer.check_invariants()
            self._assert_consumer_invariants(consumer)

    def _assert_consumer_invariants(self, consumer: Consumer) -> None:
        store = self.stream.store
        assert consumer.delivered.stream_seq <= max(store.last_seq, consumer.next_seq - 1)
        assert all(store.get(seq) is not None for seq, _ in consumer.pending.items())
        assert all(seq in store for seq in consumer.unconfirmed)
        assert consumer.name in self.strayed or not finish(self._has_unacked_outside_filters(consumer))
        expected = len(consumer.first) + finish(count_matching(store, consumer.filters, consumer.next_seq))
        num_pending = consumer.num_pending
        assert num_pending == expected, (num_pending, expected)
