"""The stream state machine, whose state is the result of applying log entries in order (docs/decisions/0002).

``check`` predicts the outcome of a publish without changing the stream, and ``apply`` performs the change. The leader
may call ``check`` before proposing a message, to reject the message without writing to the log. A message that passes
``check`` can still be rejected by ``apply``, because other log entries may be applied in between.

A stream has no reference to its consumers. The caller passes ``wanted`` to indicate whether any consumer is interested
in a message, and calls ``take_removed_messages`` to find out which messages were removed.
"""

from typing import Final, assert_never, final

from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.storage.body_store import BodyStore
from refjs.core.stream import counter, schedules
from refjs.core.stream.counter_sources import build_increment, build_sourced_increment
from refjs.core.stream.dialects import choose_entry_profile
from refjs.core.stream.duplicate_window import DuplicateWindow, hash_msg_id, is_hashed_msg_id
from refjs.core.stream.entries import (
    Configure,
    DeleteMessage,
    Duplicate,
    Expire,
    Fire,
    MessageLost,
    Outcome,
    Publish,
    PublishOutcome,
    Purge,
    PurgeRange,
    Refused,
    Removed,
    Skipped,
    Stored,
    StreamEntry,
    TrimPerSubject,
    TrimRange,
    with_body,
)
from refjs.core.stream.expected_subjects import ExpectedSubjects
from refjs.core.stream.expiry import INVALID, NO_TTL, Expiry
from refjs.core.stream.incremental import walk_messages
from refjs.core.stream.limits import ENFORCEMENT_ORDER, Limit, find_limit_error, is_enforced
from refjs.core.stream.lost_totals import UNKNOWN_SUBJECT, LostTotals
from refjs.core.stream.markers import build_marker_headers, choose_marker_timestamp, is_delete_marker
from refjs.core.stream.publish_headers import ABSENT, Conditions, parse_publish_conditions
from refjs.core.stream.schedules import Schedules
from refjs.core.stream.search import list_matching_seqs, literal_prefix
from refjs.core.stream.sequence_limits import LAST_START, START_TOO_FAR
from refjs.core.stream.store import MessageStore
from refjs.core.subject.grammar import ANY_REST, has_wildcards, matches
from refjs.core.types.config import Discard, StorageKind, StreamConfig
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.message import StoredMessage
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.records import NEVER, StreamState
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.rule_set import RULES_6, RULES_9, RULES_10, RULES_11, RULES_12
from refjs.core.types.steps import Steps, finish, split_into_chunks
from refjs.core.types.units import SECOND, Nanos, Seq, Subject
from refjs.core.wire.headers import with_headers, without_headers

HEADERS_MAX: Final = 65_535
LOST_MAX: Final = 10_000
"""The maximum number of lost sequences that a stream remembers, which keeps its info response small."""
_EVERY_SUBJECT: Final = (b"", b">")
_ROLLUPS: Final = (b"", b"sub", b"all")


@final
class Stream:
    """The state of one stream."""

    def __init__(
        self,
        config: StreamConfig,
        created: Nanos,
        profile: ReleaseBehaviour,
        body_store: BodyStore | None = None,
        sizes: Sizes = DEFAULT_SIZES,
    ) -> None:
        """Create an empty stream. If ``body_store`` is given, the stream moves older messages from memory to disk."""
        self.config = config
        self.takes_any = _takes_any(config)
        """Whether the stream's configuration allows skipping all publish checks for a message without headers."""
        self.created = created
        self.profile = profile
        self.store = MessageStore(config.storage, config.first_seq, body_store, sizes)
        self.expiry = Expiry(self.store, honours_ttl=config.allow_msg_ttl)
        self.schedules = Schedules()
        self.window = DuplicateWindow(config.duplicate_window, self.store.sizes)
        self.last_msg_id = b""
        self._erased_last_id = b""
        """The plain form of a concealed ``last_msg_id``, for error messages. It is never stored."""
        self.lost: list[Seq] = []
        """The most recent messages that were removed since the server started because no disk could read them."""
        self.lost_bytes = 0
        self.lost_totals = LostTotals()
        self.has_lost_store = False
        """Whether the server has found none of the stream's files at its start, so the lost sequences are unknown."""
        self.timestamp: Nanos = created
        self.removed: list[StoredMessage] = []
        """The messages that were removed since the last call of ``take_removed_messages``."""
        self.expected_subjects = ExpectedSubjects(self.store)
        self.rollup: Steps[Removed] | None = None
        """The removals of the latest message's rollup, which the caller must run before it applies another entry."""

    # -- publishing ---------------------------------------------------------------------------------------------

    def profile_for(self, entry: Publish) -> ReleaseBehaviour:
        """Return the release by whose rules ``entry`` was written. Nothing else may read ``profile`` for an entry."""
        return choose_entry_profile(entry.dialect, self.profile, self.config)

    def check(self, entry: Publish) -> PublishOutcome | None:
        """Return why a published message would be rejected or treated as a duplicate now, or None.

        The publish checks run in the order of rule STR-PUB-007, and assume that a consumer is interested in the
        message.
        """
        conditions = _parse_publish_headers(entry)
        return self._check_publish(entry, conditions) or self._check_storable(entry, conditions)

    def _check_publish(self, entry: Publish, conditions: Conditions | None) -> PublishOutcome | None:
        """Run the checks that apply to every publish, whether or not a consumer is interested in the message."""
        refused = self.check_sealed_and_size(entry) or self.check_increment(entry, conditions)
        if refused is not None or conditions is None:
            return refused
        return self._check_header_conditions(entry, conditions) or self.check_missing_increment(conditions)

    def check_sealed_and_size(self, entry: Publish) -> Refused | None:
        """Reject the message if the stream is sealed, or if the message or its headers are too large."""
        if self.config.sealed:
            return Refused(table.STREAM_SEALED)
        if 0 <= self.config.max_msg_size < len(entry.body):
            return Refused(table.STREAM_MESSAGE_EXCEEDS_MAXIMUM)
        if entry.header_size > HEADERS_MAX:
            return Refused(table.STREAM_HEADER_EXCEEDS_MAXIMUM)
        return None

    def check_stored_form(self, entry: Publish) -> ApiError | None:
        """Return an error if a message passes the header checks, but cannot be stored.

        That happens if its counter has no valid total, or if added headers make it exceed ``max_msg_size``.
        """
        conditions = _parse_publish_headers(entry)
        if conditions is None or self._check_publish(entry, conditions) is not None:
            return None
        stored = self._to_stored_form(entry, conditions)
        if isinstance(stored, Refused):
            return stored.error
        return table.STREAM_MESSAGE_EXCEEDS_MAXIMUM if 0 <= self.config.max_msg_size < len(stored.body) else None

    def check_increment(self, entry: Publish, conditions: Conditions | None) -> Refused | None:
        """Validate the message's counter increment, if any.

        A counter stream rejects a message without ``Nats-*`` headers.
        """
        if conditions is not None and conditions.increment and self.profile_for(entry).counters:
            has_payload = entry.header_size < len(entry.body)
            error = counter.check_increment_header(
                conditions, is_counter=self.config.allow_msg_counter, has_payload=has_payload
            )
            return None if error is None else Refused(error)
        return self.check_missing_increment(None) if conditions is None else None

    def check_missing_increment(self, conditions: Conditions | None) -> Refused | None:
        """Reject a message that has no increment if the stream is a counter stream."""
        if self.config.allow_msg_counter and (conditions is None or not conditions.increment):
            return Refused(table.MESSAGE_INCR_MISSING)
        return None

    def _check_storable(self, entry: Publish, conditions: Conditions | None) -> Refused | None:
        """Run the publish checks that apply only if the message will be stored.

        The size limit applies to the message as it will be stored, including any headers or payload that the server
        added.
        """
        if conditions is not None and 0 <= self.config.max_msg_size < len(entry.body):
            return Refused(table.STREAM_MESSAGE_EXCEEDS_MAXIMUM)
        if conditions is not None and conditions.ttl == INVALID and self.profile_for(entry).per_message_ttl:
            return Refused(table.MESSAGE_TTL_INVALID)
        return self.check_room(entry, rolls_up=self.can_bypass_subject_limit(entry, conditions))

    def _check_header_conditions(self, entry: Publish, wanted: Conditions) -> PublishOutcome | None:
        if wanted.expected_stream and wanted.expected_stream != self.config.name.encode():
            return Refused(table.STREAM_NOT_MATCH)
        if (
            wanted.ttl not in (NO_TTL, INVALID)
            and not self.config.allow_msg_ttl
            and self.profile_for(entry).per_message_ttl
        ):
            return Refused(table.MESSAGE_TTL_DISABLED)
        known = self.window.find(wanted.msg_id, entry.timestamp) if wanted.msg_id else 0
        if known and self.profile_for(entry).dup_before_expected:
            return Duplicate(known)
        refusal = self.check_sequences(entry, wanted)
        if refusal is not None:
            return refusal
        if wanted.scheduled and self.profile_for(entry).schedules:
            error = schedules.check(self.config, self.store, entry)
            if error is not None:
                return Refused(error)
        if wanted.source and self.profile_for(entry).refuses_stream_source:
            return Refused(table.MESSAGE_SOURCE_HDR_NOT_ALLOWED)
        if known:
            return Duplicate(known)
        if wanted.expected_last_msg_id and wanted.expected_last_msg_id != self.last_msg_id:
            return self._check_expected_last_msg_id(wanted.expected_last_msg_id) or self.check_rollup(wanted)
        return self.check_rollup(wanted)

    def _check_expected_last_msg_id(self, expected: bytes) -> Refused | None:
        """Reject an expected last message ID that differs from ``last_msg_id``, unless it is that ID in plain form."""
        if hash_msg_id(expected) == self.last_msg_id:
            return None
        shown = self._erased_last_id if is_hashed_msg_id(self.last_msg_id) else self.last_msg_id
        return Refused(table.STREAM_WRONG_LAST_MSG_ID.filled(shown.decode(errors="replace")))

    def check_sequences(self, entry: Publish, wanted: Conditions) -> Refused | None:
        """Check the expected last sequence of the subject and of the stream (STR-EXP)."""
        if wanted.expected_last_subject_seq != ABSENT:
            last = self.expected_subjects.find_last_seq(wanted.expected_subject or entry.subject)
            if last != wanted.expected_last_subject_seq:
                return Refused(table.STREAM_WRONG_LAST_SEQUENCE.filled(last))
        elif wanted.expected_subject and self.profile_for(entry).expected_subject_needs_sequence:
            return Refused(table.STREAM_EXPECTED_LAST_SEQ_PER_SUBJECT_INVALID)
        if wanted.expected_last_seq not in (ABSENT, self.store.last_seq):
            return Refused(table.STREAM_WRONG_LAST_SEQUENCE.filled(self.store.last_seq))
        return None

    def check_rollup(self, wanted: Conditions) -> Refused | None:
        """Reject a rollup if the stream does not allow rollups or the header value is invalid (STR-ROL-002)."""
        if not wanted.rollup:
            return None
        if not self.config.allow_rollup_hdrs or self.config.deny_purge:
            return Refused(table.STREAM_ROLLUP_FAILED.filled("rollup not permitted"))
        if wanted.rollup not in _ROLLUPS:
            text = wanted.rollup.decode(errors="replace")
            return Refused(table.STREAM_ROLLUP_FAILED.filled(f'rollup value invalid: "{text}"'))
        return None

    def can_bypass_subject_limit(self, entry: Publish, conditions: Conditions | None) -> bool:
        """Return whether the message is a rollup that is accepted even if its subject is at the limit (STR-LIM-007)."""
        return conditions is not None and conditions.rollup != b"" and self.profile_for(entry).rollup_passes_discard_new

    def check_room(self, entry: Publish, *, rolls_up: bool, in_batch: bool = False) -> Refused | None:
        """Return an error if ``entry`` would exceed a limit, or None. A ``discard: old`` stream always has room."""
        if self.config.discard is not Discard.NEW:
            return None
        return find_limit_error(self.config, self.store, entry, rolls_up=rolls_up, in_batch=in_batch)

    def takes_all(self, count: int, size: int) -> bool:
        """Return whether the stream is certain to accept ``count`` plain messages of ``size`` bytes in total."""
        config = self.config
        if self.takes_any or _has_per_message_checks(config) or config.discard_new_per_subject:
            return self.takes_any
        return not (0 < config.max_msgs < len(self.store) + count or 0 < config.max_bytes < self.store.bytes + size)

    # -- applying -----------------------------------------------------------------------------------------------

    def apply(self, entry: StreamEntry) -> Outcome:
        """Apply a committed entry. The outcome depends only on the stream's state and the entry."""
        return finish(self.apply_in_steps(entry))

    def apply_in_steps(self, entry: StreamEntry) -> Steps[Outcome]:
        """Do what ``apply`` does."""
        match entry:
            case Publish() | Fire():
                stored = (
                    self.publish(entry, wanted=True) if isinstance(entry, Publish) else self.fire(entry, wanted=True)
                )
                yield from self.roll_up()
                return stored
            case Expire():
                return (yield from self._expire_messages(entry))
            case Purge():
                return (yield from self._purge(entry))
            case PurgeRange():
                return self._purge_range(entry)
            case MessageLost():
                return self._remove_lost_message(entry)
            case TrimRange():
                return self._remove_seq_range(entry)
            case TrimPerSubject():
                return self._remove_oldest_over_subject_limit(entry)
            case DeleteMessage():
                return (yield from self._delete_message(entry))
            case Configure():
                return (yield from self._configure(entry))
            case _:
                assert_never(entry)

    def publish(self, entry: Publish, *, wanted: bool, checked: bool = False) -> PublishOutcome:
        """Apply a log entry for a published message.

        Under interest retention, ``wanted`` is false if no consumer is interested in the message. A message that no
        consumer is interested in consumes a sequence number but is not stored. If ``checked`` is true, the message was
        validated as part of its atomic batch and is not checked again. The caller must call ``roll_up`` afterwards.
        """
        if entry.timestamp > self.timestamp:  # noqa: PLR1730 - ``max`` would cost a call per message
            self.timestamp = entry.timestamp
        if self.window.ages:
            self.window.forget(entry.timestamp)
        if self.takes_any and wanted and not entry.header_size:
            return self._keep(entry, None)
        conditions = _parse_publish_headers(entry)
        outcome = None if checked else self._check_publish(entry, conditions)
        if outcome is not None:
            return outcome
        if not wanted:
            self._remember(conditions, self.store.last_seq + 1, entry.timestamp)
            self.remove_ended_schedule(entry)
            return self.skip(entry.subject, entry.timestamp, b"" if conditions is None else conditions.rollup)
        entry_stored = entry if conditions is None else self._to_stored_form(entry, conditions)
        if isinstance(entry_stored, Refused):
            return entry_stored
        refused = None if checked else self._check_storable(entry_stored, conditions)
        return self._keep(entry_stored, conditions) if refused is None else refused

    def skip(self, subject: Subject, timestamp: Nanos, rollup: bytes) -> Skipped:
        """Use up a sequence for a message that no consumer is interested in.

        If the message is a rollup, it still replaces the earlier messages (STR-ROL-005).
        """
        seq = self.store.skip(timestamp)
        if rollup == b"sub" and (has_wildcards(subject) or self.store.subjects.get(subject) is not None):
            # Older versions remove nothing here, and every version must apply an entry in the same way.
            return Skipped(seq, purge=Purge(subject, seq, 0, timestamp))
        if rollup == b"all":
            self.rollup = self._remove_matching(ANY_REST, seq)
        return Skipped(seq, empties=rollup == b"all")

    def _keep(self, entry: Publish, conditions: Conditions | None) -> Stored:
        """Store a message that has passed all checks, and remove the messages that it replaces."""
        message = self.store.append(entry.subject, entry.header_size, entry.body, entry.timestamp, entry.location)
        previous = message.older_seq
        self._remember(conditions, message.seq, entry.timestamp)
        rollup = b"" if conditions is None else conditions.rollup
        self.enforce_limits(message, rollup)
        if conditions is not None and conditions.scheduled and self.config.allow_msg_schedules:
            self._remove_schedule(schedules.cancelled_schedule_subject(message.headers()))
        return Stored(message, rollup, previous)

    def enforce_limits(self, message: StoredMessage, rollup: bytes) -> None:
        """Remove the older messages that exceed the limits after ``message`` is stored, and prepare its rollup."""
        if message.header_size:
            self.expiry.add(message)
        if self.config.allow_msg_schedules:
            self.schedules.add(message, self.store)
        if self.config.max_msgs_per_subject > 0:
            self._enforce_subject_limit(message.subject)
        while self._is_over_stream_limits():
            self._remove_oldest_message()
        if rollup:
            # If the rollup's subject has wildcards, it replaces the messages on all matching subjects.
            self.rollup = self._remove_matching(message.subject if rollup == b"sub" else ANY_REST, message.seq)

    def last_message_on_subject(self, subject: Subject) -> StoredMessage | None:
        """Return the last message on ``subject``, or None."""
        chain = self.store.subjects.get(subject)
        return None if chain is None else chain.newest

    def remove_ended_schedule(self, entry: Publish) -> None:
        """Remove the schedule that a copied or skipped message ends, if the stream allows rollups (STR-SCH-010)."""
        ends = entry.rules == RULES_10 or (entry.rules >= RULES_12 and self.config.allow_msg_schedules)
        if ends and self.config.allow_rollup_hdrs and not self.config.deny_purge:
            self._remove_schedule(schedules.cancelled_schedule_subject(entry.body[: entry.header_size]))

    def _remove_schedule(self, subject: Subject) -> None:
        """Remove the schedule on ``subject``. Do nothing if ``subject`` is empty (STR-SCH-006, STR-SCH-008)."""
        if not subject:
            return
        removal = self._remove_matching(subject, self.store.last_seq + 1)
        if self.rollup is None:
            finish(removal)
        else:
            self.rollup = _run_in_order(self.rollup, removal)

    def fire(self, entry: Fire, *, wanted: bool, reformats: bool = False) -> PublishOutcome | Removed:
        """Publish the message of the schedule at ``entry.seq``, unless the schedule has been removed.

        ``wanted`` is false if the stream has interest retention and no consumer is interested in the message.
        ``build_scheduled_message`` explains ``reformats``.
        """
        self.timestamp = max(self.timestamp, entry.timestamp)
        schedule = self.store.get(entry.seq) if entry.seq in self.schedules.fired else None
        if schedule is None:
            return Removed(0)
        self.schedules.fired[entry.seq] = entry.timestamp
        if wanted and schedules.find_loss(self.store, schedule) is None:
            made = schedules.build_scheduled_message(self.store, schedule, entry, reformats=reformats)
            return self._keep(made, _parse_publish_headers(made))
        # A message that cannot be built, because its content is unreadable, must not replace anything.
        replaced = b"" if wanted else schedules.find_rollup_subject(schedule, entry)
        if entry.rules >= RULES_10:
            self._remove_schedule(schedule.subject)
        elif entry.following == schedules.ONCE:
            self._remove_message(schedule)
        return self.skip(replaced, entry.timestamp, b"sub" if replaced else b"")

    def _to_stored_form(self, entry: Publish, conditions: Conditions) -> Publish | Refused:
        """Return ``entry`` in the form in which it is stored.

        A counter increment is stored with the counter's new total as its payload. A schedule message is stored with a
        rollup header. A message TTL that is shorter than the stream's delete marker TTL is raised to the delete marker
        TTL.
        """
        if conditions.increment and self.profile_for(entry).counters:
            return self._build_counter_total_message(entry, conditions.increment)
        if conditions.scheduled and self.config.allow_msg_schedules and not conditions.rollup:
            entry = schedules.with_rollup_header(entry, conditions)
        return self.raise_ttl(entry, conditions.ttl)

    def raise_ttl(self, entry: Publish, ttl: Nanos) -> Publish:
        """Return ``entry`` with its TTL raised to the delete marker TTL if ``ttl`` is shorter (STR-SDM-004)."""
        marker_ttl = self.config.subject_delete_marker_ttl
        if 0 < ttl < marker_ttl and self.config.max_msgs_per_subject != 1:
            return _copy_with_header(entry, b"Nats-TTL", b"%d" % (marker_ttl // SECOND))
        return entry

    def with_counter_total(self, entry: Publish) -> Publish:
        """Return the message that a counter increment would store. Return an invalid increment unchanged."""
        conditions = _parse_publish_headers(entry)
        if conditions is None or not conditions.increment or not self.profile_for(entry).counters:
            return entry
        if conditions.source:
            sourced = build_sourced_increment(self.last_message_on_subject(entry.subject), entry, self.lost_totals)
            return sourced if isinstance(sourced, Publish) else entry
        if self.check_increment(entry, conditions) is not None:
            return entry
        stored = self._build_counter_total_message(entry, conditions.increment)
        return stored if isinstance(stored, Publish) else entry

    def _build_counter_total_message(self, entry: Publish, increment: bytes) -> Publish | Refused:
        return build_increment(self.last_message_on_subject(entry.subject), entry, increment, self.lost_totals)

    def _remember(self, conditions: Conditions | None, seq: Seq, timestamp: Nanos) -> None:
        self.last_msg_id = b"" if conditions is None else conditions.msg_id
        if self.last_msg_id:
            self.window.remember(self.last_msg_id, seq, timestamp)

    def roll_up(self) -> Steps[None]:
        """Remove the messages that the latest message replaces, if it is a rollup."""
        rollup, self.rollup = self.rollup, None
        if rollup is not None:
            yield from rollup

    def _remove_matching(self, pattern: Subject, end: Seq, keep: int = 0) -> Steps[Removed]:
        """Remove the messages below ``end`` whose subject matches ``pattern``, except for the newest ``keep``."""
        store, before = self.store, len(self.store)
        if pattern == ANY_REST:
            left = before - store.count_messages_from(end) - keep
            for messages in walk_messages(store, 0, end):
                if left <= 0:
                    break
                left -= self._remove_messages(messages[:left]).count
                yield len(messages)
        else:
            seqs = yield from list_matching_seqs(store, pattern, end)
            for chunk in split_into_chunks(seqs[: max(len(seqs) - keep, 0)], store.sizes.chunk):
                yield self._remove_messages([store.get_existing_message(seq) for seq in chunk]).count
        return Removed(before - len(store))

    def _enforce_subject_limit(self, subject: Subject) -> None:
        """Remove the oldest messages on ``subject`` until ``max_msgs_per_subject`` is met (STR-LIM-003).

        The per-subject limit removes old messages regardless of the stream's discard policy.
        """
        limit, chain = self.config.max_msgs_per_subject, self.store.subjects.get(subject)
        while chain is not None and 0 < limit < chain.count:
            self._remove_message(chain.oldest)

    def _enforce_subject_limits(self) -> Steps[None]:
        """Enforce a new per-subject limit on every subject. No subject loses its last message."""
        limit, subjects = self.config.max_msgs_per_subject, self.store.subjects
        for chunk in subjects.scan(b">", self.store.sizes.chunk):
            for chain in [subjects.values[each] for each in chunk]:
                while 0 < limit < chain.count:
                    self._remove_message(chain.oldest)
                    yield 1
            yield 1

    def _is_over_stream_limits(self) -> bool:
        """Return whether ``discard: old`` must remove the oldest message (STR-LIM-001, STR-LIM-002)."""
        config, store = self.config, self.store
        return (
            0 < config.max_msgs < len(store) or 0 < config.max_bytes < store.bytes
        ) and config.discard is Discard.OLD

    def _remove_oldest_message(self) -> None:
        self._remove_message(self.store.get_existing_message(self.store.first_seq))

    def _expire_messages(self, entry: Expire | Configure) -> Steps[Removed]:
        """Remove the messages that exceed ``max_age``, and then those past their TTL (STR-SDM-006)."""
        timestamp, expiry, outcome = entry.timestamp, self.expiry, Removed(0, [])
        self.timestamp = max(self.timestamp, timestamp)
        yield from self.window.forget_in_steps(timestamp)
        find_next = expiry.find_oldest_past_max_age if entry.rules >= RULES_9 else expiry.next_too_old
        while (message := find_next(timestamp, self.config.max_age)) is not None:
            self._expire_message(message, entry, outcome)
            yield 1
        for seq in (yield from expiry.take_due_ttls(timestamp)):
            if (message := self.store.get(seq)) is not None:
                self._expire_message(message, entry, outcome)
            yield 1
        return outcome

    def _expire_message(self, message: StoredMessage, entry: Expire | Configure, outcome: Removed) -> None:
        self._remove_message(message)
        outcome.count += 1
        if self.config.subject_delete_marker_ttl:
            self._mark(message, entry, outcome.markers)

    def _mark(self, gone: StoredMessage, entry: Expire | Configure, markers: list[Stored]) -> None:
        """Store a delete marker if the expired message was the last message on its subject (STR-SDM-001)."""
        is_last = gone.subject not in self.store.subjects and gone.find_loss() is None
        if not is_last or is_delete_marker(gone.headers(), entry.rules):
            return
        block = build_marker_headers(self.config.subject_delete_marker_ttl)
        marker = self.store.append(gone.subject, len(block), block, choose_marker_timestamp(entry, self.store.last_ts))
        if entry.rules >= RULES_10:
            self.last_msg_id = b""
        self.expiry.add(marker)
        while self._is_over_stream_limits():
            self._remove_oldest_message()
        markers.append(Stored(marker, previous=gone.seq))

    def _check_purge_allowed(self) -> Refused | None:
        if self.config.sealed:
            return Refused(table.STREAM_SEALED)
        if self.config.deny_purge:
            return Refused(table.STREAM_PURGE_FAILED.filled("stream purge not permitted"))
        return None

    def _purge(self, entry: Purge) -> Steps[Outcome]:
        self.timestamp = max(self.timestamp, entry.timestamp)
        seq, refused = entry.seq, self._check_purge_allowed()
        if refused is not None:
            return refused
        if seq > LAST_START and self.is_emptied_by_purge(entry):
            return Refused(table.STREAM_PURGE_FAILED.filled(START_TOO_FAR))
        self.lost_totals.accept_purged(entry)
        if self.is_emptied_by_purge(entry):
            self.schedules = Schedules()
            self.expiry.on_all_messages_removed()
            return Removed(self.store.clear(seq))
        return (yield from self._remove_matching(entry.subject or ANY_REST, seq or self.store.last_seq + 1, entry.keep))

    def _purge_range(self, entry: PurgeRange) -> Outcome:
        self.timestamp = max(self.timestamp, entry.timestamp)
        return self._check_purge_allowed() or self._remove_messages(
            self._messages_in_range(entry.start, entry.end, entry.subject)
        )

    def _remove_lost_message(self, entry: MessageLost) -> Removed:
        self.timestamp = max(self.timestamp, entry.timestamp)
        before, message = self.store.bytes, self.store.get(entry.seq)
        if message is not None:
            if entry.rules >= RULES_11 and self.is_latest_total(message):
                self.lost_totals.add(message.subject, entry.seq)
            self._remove_message(message)
            self.count_lost([entry.seq], before - self.store.bytes)
        return Removed(1)

    def is_latest_total(self, message: StoredMessage) -> bool:
        """Return whether a stored message holds the current value of a counter."""
        chain = self.store.subjects.get(message.subject) if self.config.allow_msg_counter else None
        return chain is not None and chain.newest_seq == message.seq

    def record_unknown_losses(self, seqs: list[Seq]) -> None:
        """Record the loss of messages whose subjects are unknown."""
        self.count_lost(seqs)
        if self.config.allow_msg_counter:
            self.lost_totals.add(UNKNOWN_SUBJECT, max(seqs))

    def count_lost(self, seqs: list[Seq], size: int = 0) -> None:
        """Add messages of ``size`` bytes in total to the losses that STREAM.INFO reports (STR-INF-002)."""
        self.lost += seqs
        self.lost_bytes += size
        del self.lost[:-LOST_MAX]

    def _format_losses(self) -> str:
        lost = sorted({*self.lost, *self.lost_totals.seqs.values()}) if self.lost_totals.seqs else self.lost
        if lost:
            return f'"msgs":[{",".join(map(str, lost[-LOST_MAX:]))}],"bytes":{self.lost_bytes}'
        return '"msgs":null,"bytes":0' if self.has_lost_store else ""

    def _remove_seq_range(self, entry: TrimRange) -> Removed:
        self.timestamp = max(self.timestamp, entry.timestamp)
        return self._remove_messages(self._messages_in_range(entry.start, entry.end, b""))

    def _remove_oldest_over_subject_limit(self, entry: TrimPerSubject) -> Removed:
        self.timestamp = max(self.timestamp, entry.timestamp)
        count = 0
        for chain in self.store.subject_chains_between(entry.start, entry.end):
            if chain.count > entry.limit:
                self._remove_message(chain.oldest)
                count += 1
        return Removed(count)

    def _remove_messages(self, messages: list[StoredMessage]) -> Removed:
        """Remove ``messages``, which must be sorted oldest first.

        The stream's first sequence is updated only once, after all of the messages are removed.
        """
        is_first_among = bool(messages) and messages[0].seq == self.store.first_seq
        for message in messages:
            self._remove_message(message, more=True)
        if is_first_among:
            self.store.update_first_seq()
        return Removed(len(messages))

    def _messages_in_range(self, start: Seq, end: Seq, pattern: Subject) -> list[StoredMessage]:
        """Return the messages in ``[start, end)`` whose subject matches ``pattern``. An empty pattern matches all."""
        if pattern in _EVERY_SUBJECT:
            return self.store.messages_between(start, end, lambda _subject: True)
        beginning = literal_prefix(pattern)
        return self.store.messages_between(
            start, end, lambda subject: subject.startswith(beginning) and matches(pattern, subject)
        )

    def is_emptied_by_purge(self, entry: Purge) -> bool:
        """Return whether the purge removes every message, provided that the purge is not rejected."""
        is_whole = entry.subject in _EVERY_SUBJECT and not entry.keep
        return is_whole and (entry.seq == 0 or entry.seq > max(self.store.last_seq, 1))

    def _delete_message(self, entry: DeleteMessage) -> Steps[Outcome]:
        self.timestamp = max(self.timestamp, entry.timestamp)
        seq = entry.seq
        if self.config.sealed:
            return Refused(table.STREAM_SEALED)
        if self.lost_totals.accept_deleted(seq):
            return Removed(0)
        if self.config.deny_delete:
            return Refused(table.STREAM_MSG_DELETE_FAILED.filled("message delete not permitted"))
        message = self.store.get(seq)
        if message is None:
            return Refused(self._missing_message_error(seq))
        self._remove_message(message)
        if entry.erases and entry.rules >= RULES_6 and message.header_size:
            yield from self._hash_erased_msg_id(seq)
        return Removed(1)

    def _hash_erased_msg_id(self, seq: Seq) -> Steps[None]:
        """Replace the ID of an erased message with its hash, which still detects duplicates (STR-MDEL-001)."""
        msg_id, last = (yield from self.window.replace_id_with_hash(seq)), self.last_msg_id
        if last and not is_hashed_msg_id(last) and (last == msg_id or seq == self.store.last_seq):
            self.last_msg_id, self._erased_last_id = hash_msg_id(last), last

    def msg_id_seq_bounds(self) -> tuple[Seq, Seq]:
        """Return bounds on the sequences of the messages whose IDs are part of the stream's state, or zeros."""
        if self.window.ages:
            return self.window.lowest_seq(), self.store.last_seq
        return (1, self.store.last_seq) if self.last_msg_id else (0, 0)

    def can_read_or_rewrite_bodies(self) -> bool:
        """Return whether applying an entry may read a stored body, or store another body than was published."""
        config = self.config
        return config.allow_msg_counter or config.allow_msg_schedules or config.allow_msg_ttl

    def _missing_message_error(self, seq: Seq) -> ApiError:
        """Return the error for deleting a missing message, which depends on the storage type (STR-MDEL-002)."""
        if self.config.storage is StorageKind.FILE and seq > self.store.last_seq:
            return table.STREAM_MSG_DELETE_FAILED.filled("stream store EOF")
        if self.config.storage is StorageKind.FILE and (seq == 0 or seq < self.store.first_seq):
            return table.STREAM_MSG_DELETE_FAILED.filled("no message found")
        return table.SEQUENCE_NOT_FOUND.filled(seq)

    def _configure(self, entry: Configure) -> Steps[Outcome]:
        """Apply a new configuration, and remove the messages that exceed its limits (STR-UPD-007)."""
        before, old, self.timestamp = len(self.store), self.config, max(self.timestamp, entry.timestamp)
        yield from self.window.forget_in_steps(entry.timestamp)
        self.config = decode_stream_config(entry.config)
        self.takes_any = _takes_any(self.config)
        self.window.window = self.config.duplicate_window
        if self.config.allow_msg_ttl:
            yield from self.expiry.enable_message_ttls()
        markers: list[Stored] = []
        for limit in ENFORCEMENT_ORDER:
            if is_enforced(limit, old, self.config):
                markers += yield from self._enforce_limit(limit, entry)
        return Removed(before - len(self.store), markers)

    def _enforce_limit(self, limit: Limit, entry: Configure) -> Steps[list[Stored]]:
        """Remove the messages that exceed one limit, and return the delete markers that replace them."""
        match limit:
            case Limit.SIZE:
                while self._is_over_stream_limits():
                    self._remove_oldest_message()
                    yield 1
            case Limit.PER_SUBJECT:
                yield from self._enforce_subject_limits()
            case Limit.AGE:
                return (yield from self._expire_messages(entry)).markers
            case _:
                assert_never(limit)
        return []

    def remove(self, seq: Seq) -> None:
        """Remove the message at ``seq`` if it exists, for example after its last acknowledgement (STR-RET)."""
        message = self.store.get(seq)
        if message is not None:
            self._remove_message(message)

    def remove_all_messages(self) -> None:
        """Remove all messages in constant time, after the last consumer of an interest stream is deleted."""
        self.store.clear()
        self.expiry.on_all_messages_removed()
        self.schedules = Schedules()

    def _remove_message(self, message: StoredMessage, *, more: bool = False) -> None:
        self.store.remove(message, more=more)
        self.expiry.forget(message.seq)
        if self.schedules.fired:
            self.schedules.forget(message)
        self.removed.append(message)

    def lose(self, last_seq: Seq) -> None:
        """Advance the stream's last sequence to ``last_seq`` after messages were lost.

        The sequences of lost messages are never assigned to new messages.
        """
        if self.store.last_seq < last_seq:
            self.record_unknown_losses(list(range(max(self.store.last_seq, last_seq - LOST_MAX) + 1, last_seq + 1)))
            self.store.pass_over(last_seq)
            self.store.skip(self.timestamp)

    def free_memory(self) -> None:
        """Release the messages and the duplicate window of a stream that is no longer used."""
        self.store.free_memory()
        self.window = DuplicateWindow(self.window.window, self.store.sizes)

    def take_removed_messages(self) -> list[StoredMessage]:
        """Return and clear the list of messages removed since the last call, so that consumers can be updated."""
        removed, self.removed = self.removed, []
        return removed

    # -- queries -------------------------------------------------------------------------------------------------

    def next_deadline(self) -> Nanos | None:
        """Return the time at which the next message expires and an ``Expire`` entry is due, or None."""
        return self.expiry.next_deadline(self.config.max_age)

    def state(self) -> StreamState:
        """Return the stream's state for STREAM.INFO (STR-INF-002). The caller adds any optional details."""
        store = self.store
        return StreamState(
            messages=len(store),
            bytes=store.bytes,
            first_seq=store.first_seq,
            first_ts=NEVER if store.first_ts is None else store.first_ts,
            last_seq=store.last_seq,
            last_ts=NEVER if store.last_ts is None else store.last_ts,
            num_subjects=len(store.subjects),
            num_deleted=store.num_deleted,
            lost=self._format_losses(),
        )

    def subject_counts(self, pattern: Subject) -> dict[Subject, int]:
        """Return the number of messages on each stored subject that matches ``pattern`` (STR-INF-004)."""
        return {subject: chain.count for subject, chain in self.store.subjects.items_matching(pattern)}

    def check_invariants(self) -> None:
        """Assert the invariants of the stream, including that its limits hold (P8)."""
        config, store = self.config, self.store
        store.check_invariants()
        self.window.check_invariants()
        for _, chain in store.subjects.items_matching(b">"):
            assert config.max_msgs_per_subject <= 0 or chain.count <= config.max_msgs_per_subject
        if config.discard is Discard.OLD:
            assert config.max_msgs <= 0 or len(store) <= config.max_msgs
            assert config.max_bytes <= 0 or store.bytes <= config.max_bytes


def _takes_any(config: StreamConfig) -> bool:
    """Return whether a stream with ``config`` accepts every message that has no headers."""
    return not _has_per_message_checks(config) and config.discard is not Discard.NEW


def _has_per_message_checks(config: StreamConfig) -> bool:
    """Return whether a stream with ``config`` can reject a message without headers even if it has room."""
    return config.sealed or config.allow_msg_counter or config.max_msg_size >= 0


def _parse_publish_headers(entry: Publish) -> Conditions | None:
    return parse_publish_conditions(entry.body[: entry.header_size]) if entry.header_size else None


def _run_in_order(first: Steps[Removed], second: Steps[Removed]) -> Steps[Removed]:
    yield from first
    return (yield from second)


def _copy_with_header(entry: Publish, name: bytes, value: bytes) -> Publish:
    """Return ``entry`` with the header ``name`` set to ``value``."""
    block = with_headers(without_headers(entry.body[: entry.header_size], [name]), [(name, value)])
    return with_body(entry, len(block), block + entry.body[entry.header_size :])
