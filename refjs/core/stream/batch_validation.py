"""Validation of an atomic batch, before any of its messages is stored (STR-BAT-006, ADR-50).

Each message is checked as if the earlier messages of the batch had been stored. The first message that fails a check
causes the whole batch to be rejected.
"""

from typing import Final, final

from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.stream import counter, schedules
from refjs.core.stream.entries import Duplicate, Publish, Refused
from refjs.core.stream.expiry import INVALID, NO_TTL
from refjs.core.stream.publish_headers import ABSENT, Conditions, parse_publish_conditions
from refjs.core.stream.store import stored_size
from refjs.core.stream.stream import HEADERS_MAX, Stream
from refjs.core.types.config import Discard
from refjs.core.types.units import Subject

_LAST_MSG_ID: Final = "Nats-Expected-Last-Msg-Id"
_AFTER_SCHEDULES: Final = (table.STREAM_ROLLUP_FAILED.code, table.STREAM_STORE_FAILED.code)
"""The errors of the checks that follow those of a message's schedule headers (STR-BAT-015)."""


def check_batch(stream: Stream, messages: list[Publish], *, admits_rollups: bool = True) -> ApiError | None:
    """Return the error that prevents ``stream`` from storing ``messages`` as one batch, or None.

    Without ``admits_rollups``, a rollup on a full subject is refused, as it was in the logs of store format 6.
    """
    return _BatchChecker(stream, admits_rollups=admits_rollups).check_all(messages)


def check_schedule_conflicts(stream: Stream, messages: list[Publish]) -> ApiError | None:
    """Return the batch's first error if a schedule or a cancellation conflicts with an earlier message of the batch.

    A cancellation must not remove an ordinary message (STR-SCH-008), and a schedule must not replace any (STR-BAT-012).
    The leader asks this before it proposes the batch. Replicas cannot, because older logs contain such batches.
    """
    is_schedule: dict[Subject, bool] = {}
    for index, message in enumerate(messages if stream.config.allow_msg_schedules else []):
        block = message.body[: message.header_size]
        if not is_schedule.get(schedules.cancelled_schedule_subject(block), True):
            own = check_batch(stream, messages[: index + 1])
            if own is None or own.code in _AFTER_SCHEDULES:
                own = table.MESSAGE_SCHEDULES_SCHEDULER_INVALID
            return check_batch(stream, messages[:index]) or own
        if message.subject in is_schedule and schedules.needs_rollup_header(block):
            return check_batch(stream, [*messages[:index], schedules.with_rollup_header(message, Conditions([]))])
        is_schedule[message.subject] = schedules.has_schedule_pattern(block)
    return None


def check_counters(stream: Stream, messages: list[Publish]) -> ApiError | None:
    """Return the batch's first error if it increments a subject whose last message has no total (STR-CTR-002).

    The leader asks this before it proposes the batch. Replicas cannot, because older logs contain such batches.
    """
    for index, message in enumerate(messages if stream.config.allow_msg_counter else []):
        if broken := _check_counter_has_valid_total(stream, message):
            checker = _BatchChecker(stream, admits_rollups=True, checks_totals=True)
            return checker.check_all(messages[: index + 1]) or broken
    return None


def _check_counter_has_valid_total(stream: Stream, message: Publish) -> ApiError | None:
    """Reject an increment if the last message on its subject has no total."""
    last = stream.last_message_on_subject(message.subject) if stream.config.allow_msg_counter else None
    lost = stream.lost_totals.check_total(message.subject, last)
    if lost is None and last is not None and counter.value_from_message(last) is None:
        return table.MESSAGE_COUNTER_BROKEN
    return lost


def fast_batch_rejection(stream: Stream, message: Publish, outcome: Refused | Duplicate) -> Refused | Duplicate:
    """Return the outcome to report for a fast batch message that ``stream`` has just declined with ``outcome``.

    If there are several reasons, the order of an atomic batch's checks decides (STR-FST-007).
    """
    first = _BatchChecker(stream, admits_rollups=True, admits_last_msg_id=True, checks_totals=True).check(message)
    if first is None:
        return outcome
    if first.code != table.ATOMIC_PUBLISH_CONTAINS_DUPLICATE_MESSAGE.code:
        return Refused(first)
    conditions = parse_publish_conditions(message.body[: message.header_size])
    assert conditions is not None
    return Duplicate(stream.window.find(conditions.msg_id, message.timestamp))


def check_headers_against_config(stream: Stream, message: Publish) -> ApiError | None:
    """Return an error if a batch message's headers contradict the stream's configuration, whatever the stream holds."""
    conditions = parse_publish_conditions(message.body[: message.header_size])
    return None if conditions is None else _check_expected_stream_and_ttl(stream, message, conditions)


def _check_expected_stream_and_ttl(stream: Stream, message: Publish, conditions: Conditions) -> ApiError | None:
    """Check the expected stream name and the TTL of a batch message against the stream's configuration.

    If the stream does not allow per-message TTLs, a message with any TTL gets the "TTL disabled" error, even if the
    TTL is invalid (STR-TTL-003).
    """
    if conditions.expected_stream and conditions.expected_stream != stream.config.name.encode():
        return table.STREAM_NOT_MATCH
    if conditions.ttl != NO_TTL and stream.profile_for(message).per_message_ttl:
        if not stream.config.allow_msg_ttl:
            return table.MESSAGE_TTL_DISABLED
        if conditions.ttl == INVALID:
            return table.MESSAGE_TTL_INVALID
    return None


@final
class _BatchChecker:
    """Checks a batch message by message, and tracks the effect that the earlier messages would have on the stream."""

    def __init__(
        self, stream: Stream, *, admits_rollups: bool, admits_last_msg_id: bool = False, checks_totals: bool = False
    ) -> None:
        self._stream = stream
        self._admits_rollups = admits_rollups
        self._admits_last_msg_id = admits_last_msg_id
        self._checks_totals = checks_totals
        self._count = 0
        self._bytes = 0
        self._written: dict[Subject, int] = {}
        self._ids: set[bytes] = set()

    def check_all(self, messages: list[Publish]) -> ApiError | None:
        """Return the error of the first message that fails a check, or None."""
        for message in messages:
            error = self.check(message)
            if error is not None:
                return error
        return None

    def check(self, message: Publish) -> ApiError | None:
        """Return the error that prevents ``message`` from following the earlier messages of the batch, or None."""
        error = self._check_message(message, parse_publish_conditions(message.body[: message.header_size]))
        self._count += 1
        self._written[message.subject] = self._written.get(message.subject, 0) + 1
        self._bytes += self._stored_size(message)
        return error

    def _check_message(self, message: Publish, conditions: Conditions | None) -> ApiError | None:
        """Validate one message of an atomic batch.

        The checks run in the order of rule STR-BAT-015, which differs from the order of the checks for a single
        publish.
        """
        stream = self._stream
        if conditions is not None and conditions.expected_last_msg_id and not self._admits_last_msg_id:
            return table.ATOMIC_PUBLISH_UNSUPPORTED_HEADER_BATCH.filled(_LAST_MSG_ID)
        error = self._check_sealed_and_header_size(message) or _error_of_refusal(
            stream.check_increment(message, conditions)
        )
        if error is None and conditions is not None:
            error = (
                _check_expected_stream_and_ttl(stream, message, conditions)
                or self._check_id(message, conditions)
                or self._check_source_header(message, conditions)
                or _error_of_refusal(stream.check_missing_increment(conditions))
                or (_check_counter_has_valid_total(stream, message) if self._checks_totals else None)
                or self._check_expected_last_seqs(message, conditions)
                or self._check_schedule(message, conditions)
                or self._check_rollup(message, conditions)
            )
        rolls_up = stream.can_bypass_subject_limit(message, conditions)
        # The totals of the batch decide which limit is reported, so they are checked first (STR-BAT-014).
        error = error or self._check_room(message, is_exempt=rolls_up and self._admits_rollups)
        return error or _error_of_refusal(stream.check_room(message, rolls_up=rolls_up, in_batch=True))

    def _check_sealed_and_header_size(self, message: Publish) -> ApiError | None:
        """Reject the message if the stream is sealed or the headers are too large.

        The total size of the message was already checked when the message arrived (STR-BAT-005).
        """
        if self._stream.config.sealed:
            return table.STREAM_SEALED
        return table.STREAM_HEADER_EXCEEDS_MAXIMUM if message.header_size > HEADERS_MAX else None

    def _check_id(self, message: Publish, conditions: Conditions) -> ApiError | None:
        """Check that the message ID is not already in the batch or in the duplicate window (STR-BAT-009)."""
        if conditions.msg_id:
            if conditions.msg_id in self._ids or self._stream.window.find(conditions.msg_id, message.timestamp):
                return table.ATOMIC_PUBLISH_CONTAINS_DUPLICATE_MESSAGE
            self._ids.add(conditions.msg_id)
        return None

    def _check_source_header(self, message: Publish, conditions: Conditions) -> ApiError | None:
        refused = conditions.source and self._stream.profile_for(message).refuses_stream_source
        return table.MESSAGE_SOURCE_HDR_NOT_ALLOWED if refused else None

    def _check_expected_last_seqs(self, message: Publish, conditions: Conditions) -> ApiError | None:
        """Check the expected last sequence of the stream, and then of the subject (STR-BAT-007, STR-BAT-008).

        The expected sequences are checked as if the earlier messages of the batch had already been stored.
        """
        expected = conditions.expected_last_seq
        running = self._stream.store.last_seq + self._count
        if expected not in (ABSENT, running):
            return table.STREAM_WRONG_LAST_SEQUENCE.filled(running)
        if self._count and expected != ABSENT:
            return table.STREAM_WRONG_LAST_SEQUENCE_CONSTANT
        compared = conditions.expected_subject or message.subject
        if conditions.expected_last_subject_seq != ABSENT and compared in self._written:
            return table.STREAM_WRONG_LAST_SEQUENCE_CONSTANT
        return _error_of_refusal(self._stream.check_sequences(message, conditions))

    def _check_schedule(self, message: Publish, conditions: Conditions) -> ApiError | None:
        if not conditions.scheduled or not self._stream.profile_for(message).schedules:
            return None
        return schedules.check(self._stream.config, self._stream.store, message)

    def _check_rollup(self, message: Publish, conditions: Conditions) -> ApiError | None:
        """Check that a rollup does not remove any message of its own batch (STR-BAT-012)."""
        refused = self._stream.check_rollup(conditions)
        if refused is not None:
            return refused.error
        if conditions.rollup == b"sub" and message.subject in self._written:
            return table.STREAM_ROLLUP_FAILED.filled("batch rollup sub invalid")
        if conditions.rollup == b"all" and self._count:
            return table.STREAM_ROLLUP_FAILED.filled("batch rollup all invalid")
        return None

    def _check_room(self, message: Publish, *, is_exempt: bool) -> ApiError | None:
        """Under ``discard: new``, reject a message if earlier messages of the batch fill the stream (STR-LIM-004)."""
        config, store = self._stream.config, self._stream.store
        if config.discard is not Discard.NEW:
            return None
        chain = store.subjects.get(message.subject)
        held = (0 if chain is None else chain.count) + self._written.get(message.subject, 0)
        if 0 < config.max_msgs <= len(store) + self._count:
            return table.STREAM_STORE_FAILED.filled("maximum messages exceeded")
        if 0 < config.max_bytes < store.bytes + self._bytes + self._stored_size(message):
            return table.STREAM_STORE_FAILED.filled("maximum bytes exceeded")
        if config.discard_new_per_subject and held >= config.max_msgs_per_subject and not is_exempt:
            return table.STREAM_STORE_FAILED.filled("maximum messages per subject exceeded")
        return None

    def _stored_size(self, message: Publish) -> int:
        return stored_size(self._stream.config.storage, message.subject, message.header_size, message.body)


def _error_of_refusal(refused: Refused | None) -> ApiError | None:
    return None if refused is None else refused.error
