"""Models a stream as a list of messages in sequence order.

A published message passes a series of checks, gets the next sequence number, and is appended to the list. A message can
be removed by a stream limit, a rollup, expiry, a purge, a delete request or the retention policy. A stream never reuses
a sequence number.

This module does not depend on consumers. The ``jetstream`` module notifies the consumers when messages are removed.
The calls into ``counters``, ``markers`` and ``schedules`` do nothing unless those features are used, and can be skipped
on a first reading.
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

from refjs.reference import counters, markers, schedules
from refjs.reference.config import StreamConfig
from refjs.reference.errors import BAD_REQUEST, SEALED, ApiError, first_error
from refjs.reference.message import Message
from refjs.reference.subjects import is_valid, matches


@dataclass(frozen=True)
class PubAck:
    """The reply to an accepted publish. For a duplicate, ``seq`` identifies the original message (STR-PUB-002)."""

    seq: int
    duplicate: bool = False
    val: int | None = None
    """The new total of a counter."""
    batch: str = ""
    count: int = 0
    """The number of messages in the batch that this ack confirms."""

    def __repr__(self) -> str:
        total = "" if self.val is None else f", val={self.val}"
        batch = f", batch={self.batch!r}, count={self.count}" if self.batch else ""
        return f"PubAck(seq={self.seq}, duplicate={self.duplicate}{total}{batch})"


class Accepted(NamedTuple):
    """A message that has taken a sequence, and what the rest of the server needs to know about it."""

    message: Message
    is_stored: bool
    rollup: str
    previous: int
    """The sequence of the previous message on the same subject, or 0."""


class StreamState(NamedTuple):
    """The ``state`` field of stream info (STR-INF-002)."""

    messages: int
    bytes: int
    first_seq: int
    last_seq: int
    num_deleted: int
    """The number of sequences between ``first_seq`` and ``last_seq`` that no longer have a message."""


class Stream:
    """The stored messages, the sequence counter and the duplicate window."""

    def __init__(self, config: StreamConfig) -> None:
        self.config = config
        self.messages: list[Message] = []
        self.last_seq = max(config.first_seq - 1, 0)
        """The last sequence number that the stream assigned.

        Removing the last message does not lower ``last_seq`` (STR-MDEL-004).
        """
        self.is_new = config.first_seq == 0
        """A new stream reports ``first_seq`` 0 until its first publish or purge (STR-CRT-008)."""
        self.last_msg_id = ""
        self.recent: list[Message] = []
        """The accepted messages that have a ``Nats-Msg-Id`` and are inside the duplicate window, including messages
        that were later removed.
        """
        self.accepted: list[Accepted] = []
        """The new messages of which the consumers have not been notified yet."""

    # -- reading ------------------------------------------------------------------------------------------------

    @property
    def first_seq(self) -> int:
        """The sequence of the oldest stored message (STR-LIM-011, STR-PRG-003).

        For a stream that has become empty, ``first_seq`` is the sequence that the next message will get.
        """
        if self.messages:
            return self.messages[0].seq
        return 0 if self.is_new else self.last_seq + 1

    def total_bytes(self) -> int:
        """Return the stored size of all messages (STR-INF-007)."""
        return sum(message.stored_size(self.config.storage) for message in self.messages)

    def matching(self, pattern: str) -> list[Message]:
        """Return the messages whose subject matches ``pattern``, oldest first."""
        return [message for message in self.messages if matches(pattern, message.subject)]

    def get(self, seq: int) -> Message:
        """Return a message that is known to be stored."""
        return next(message for message in self.messages if message.seq == seq)

    def find_last(self, subject: str) -> Message | None:
        """Return the newest message on exactly this subject, or None."""
        return next((message for message in reversed(self.messages) if message.subject == subject), None)

    def find_seq_at(self, time: int) -> int:
        """Return the first sequence that was stored at or after ``time``, or the next sequence (STR-SEQ-006)."""
        return next((message.seq for message in self.messages if message.timestamp >= time), self.last_seq + 1)

    def state(self) -> StreamState:
        """Return the counters that stream info reports."""
        count = len(self.messages)
        gaps = self.last_seq - self.first_seq + 1 - count if count else 0
        return StreamState(count, self.total_bytes(), self.first_seq, self.last_seq, gaps)

    # -- publishing ---------------------------------------------------------------------------------------------

    def publish(self, message: Message, *, has_interest: bool = True) -> PubAck | ApiError:
        """Store ``message``, whose ``seq`` must be the next sequence, or return the reason for rejecting it.

        The order of the publish checks matters, because the publisher receives only the error from the first check that
        fails (STR-PUB-007). A rejected message or a duplicate does not use up a sequence number (STR-SEQ-001).
        ``has_interest`` is false if the stream has interest retention and no consumer's filter matches the subject.
        """
        self._expire_old_msg_ids(message.timestamp)
        if error := self.check_size(message) or self._check_headers_before_dedup(message):
            return error
        if original := self.find_duplicate(message.header("Nats-Msg-Id"), message.timestamp):  # STR-CTR-003
            return PubAck(original, duplicate=True)
        error = self._check_last_msg_id(message) or self.check_rollup(message)
        if error := error or counters.check_missing(self.config, message):
            return error
        if error := counters.check_total(self.config, self.find_last(message.subject)):
            return error
        if error := self.check_size(self.rewrite(message)):  # The limit counts what the server adds (STR-CTR-005).
            return error
        if not has_interest:
            return self.store(message, has_interest=False)

        message = self.rewrite(message)
        if message.has_invalid_ttl():
            return ApiError(10165, "invalid per-message TTL")
        return self.check_discard_new(message) or self.store(message)

    def store(self, message: Message, *, has_interest: bool = True) -> PubAck:
        """Store a message that has passed all checks, and remove the messages that it displaces.

        If no consumer has interest, the message uses up a sequence number but is not stored (STR-SEQ-002).
        """
        rollup, previous = self._rollup_scope(message), self.find_last(message.subject)
        self._record_last_seq_and_msg_id(message)
        if has_interest:
            self.messages = [*self.messages, message]
            # The per-subject limit is applied before the stream-wide limits (STR-LIM-008).
            self.enforce_subject_limit(message.subject)
            self.enforce_stream_limits()
        if self.config.allow_rollup_hdrs and not self.config.deny_purge and (ended := schedules.find_ended(message)):
            self.remove(self.matching(ended))  # STR-SCH-010
        self.roll_up(message)  # A rollup needs no interest (STR-ROL-005).
        self.accepted = [*self.accepted, Accepted(message, has_interest, rollup, previous.seq if previous else 0)]
        return PubAck(message.seq, val=counters.read_total(message) if self.config.allow_msg_counter else None)

    def rewrite(self, message: Message) -> Message:
        """Return a published message as it is stored. Any other headers are stored unchanged (STR-ROL-003)."""
        if self.config.allow_msg_counter:
            return counters.add_increment(message, self.find_last(message.subject))
        return markers.raise_ttl(self.config, schedules.add_rollup(message))

    def check_size(self, message: Message) -> ApiError | None:
        """Reject a message if the stream is sealed, or if the message is too large."""
        if self.config.sealed:
            return SEALED
        return first_error(
            (0 < self.config.max_msg_size < message.size(), 10054, "message size exceeds maximum allowed"),
            (len(message.header_block()) >= 2**16, 10097, "header size exceeds maximum allowed of 64k"),
        )

    def _check_headers_before_dedup(self, message: Message) -> ApiError | None:
        """Run the checks that come before deduplication (STR-EXP-001, STR-TTL-003, STR-PUB-009, STR-SRC-011)."""
        config, has_ttl = self.config, message.ttl() or message.never_expires()
        is_elsewhere = message.header("Nats-Expected-Stream") not in ("", config.name)
        return (
            counters.check_increment(config, message)
            or first_error(
                (is_elsewhere, 10060, "expected stream does not match"),
                (has_ttl and not config.allow_msg_ttl, 10166, "per-message TTL is disabled"),
            )
            or self.check_expected_sequences(message)
            or schedules.check(config, self.messages, message)
            or first_error((message.header("Nats-Stream-Source"), 10227, "message stream source header is not allowed"))
        )

    def check_expected_sequences(self, message: Message) -> ApiError | None:
        """Check the headers for optimistic concurrency control, starting with the subject's (STR-EXP-005).

        ``Nats-Expected-Last-Subject-Sequence`` is compared with the sequence of the newest message that is still stored
        on the subject (STR-EXP-003, STR-EXP-004). ``Nats-Expected-Last-Sequence`` is compared with the stream's
        ``last_seq``, even if the message with that sequence has been removed (STR-EXP-002).
        """
        other_subject = message.header("Nats-Expected-Last-Subject-Sequence-Subject")
        if expected := message.header("Nats-Expected-Last-Subject-Sequence"):
            # A malformed pattern matches no message, unless a transform has stored exactly that subject (STR-TRF-006).
            is_malformed = other_subject and not is_valid(other_subject) and not self.find_last(other_subject)
            actual = 0 if is_malformed else self.last_seq_on(other_subject or message.subject)
            if not equals_number(expected, actual):
                return ApiError(10071, f"wrong last sequence: {actual}")
        elif other_subject:
            return ApiError(10193, "missing sequence for expected last sequence per subject")
        expected = message.header("Nats-Expected-Last-Sequence")
        if expected and not equals_number(expected, self.last_seq):
            return ApiError(10071, f"wrong last sequence: {self.last_seq}")
        return None

    def last_seq_on(self, pattern: str) -> int:
        """Return the sequence of the newest stored message whose subject matches ``pattern``, or 0.

        For the pattern ``>``, the result is 0 if the message at ``last_seq`` has been removed (STR-MGET-004).
        """
        newest = max((message.seq for message in self.matching(pattern)), default=0)
        return 0 if pattern == ">" and newest != self.last_seq else newest

    def _check_last_msg_id(self, message: Message) -> ApiError | None:
        """Compare the ``Nats-Expected-Last-Msg-Id`` header with the ID of the last accepted message.

        If the last accepted message had no ``Nats-Msg-Id``, its ID counts as an empty string (STR-EXP-006).
        """
        if message.header("Nats-Expected-Last-Msg-Id") not in ("", self.last_msg_id):
            return ApiError(10070, f"wrong last msg ID: {self.last_msg_id}")
        return None

    def _record_last_seq_and_msg_id(self, message: Message) -> None:
        """Record that ``message`` was accepted."""
        assert message.seq == self.last_seq + 1
        self.last_seq, self.is_new = message.seq, False
        self.last_msg_id = message.header("Nats-Msg-Id")
        if self.last_msg_id:  # STR-DUP-003
            self.recent = [*self.recent, message]

    def skip_to(self, last_seq: int) -> None:
        """Use up the sequences up to ``last_seq``, as a mirror does for the gaps in its origin."""
        if last_seq > self.last_seq:
            self.last_seq, self.is_new = last_seq, False

    # -- deduplication ------------------------------------------------------------------------------------------

    def find_duplicate(self, msg_id: str, now: int) -> int:
        """Return the sequence of the message that was accepted with this ID inside the duplicate window, or 0.

        Deduplication compares only the ``Nats-Msg-Id``, not the subject or the payload (STR-DUP-001). Publishing a
        duplicate does not extend the duplicate window for its ID (STR-DUP-002). An ID still counts as a duplicate after
        the original message is removed from the stream (STR-PRG-009).
        """
        inside = [message for message in self.recent if now - message.timestamp < self.config.window()]
        return next((message.seq for message in inside if message.header("Nats-Msg-Id") == msg_id), 0)

    def _expire_old_msg_ids(self, now: int) -> None:
        """Forget the message IDs that are older than the duplicate window.

        Increasing the duplicate window later does not restore forgotten message IDs (STR-DUP-006).
        """
        self.recent = [message for message in self.recent if now - message.timestamp < self.config.window()]

    # -- rollups ------------------------------------------------------------------------------------------------

    def check_rollup(self, message: Message) -> ApiError | None:
        """Check that the stream allows the message's ``Nats-Rollup`` header (STR-ROL-002)."""
        rollup = message.header("Nats-Rollup").lower()
        if rollup and (not self.config.allow_rollup_hdrs or self.config.deny_purge):
            return ApiError(10111, "rollup not permitted")
        if rollup not in ("", "sub", "all"):
            return ApiError(10111, f'rollup value invalid: "{rollup}"')
        return None

    def _rollup_scope(self, message: Message) -> str:
        """Return the scope of the message's rollup, or "". A copied message can have one that is not allowed here."""
        return "" if self.check_rollup(message) else message.header("Nats-Rollup").lower()

    def roll_up(self, message: Message) -> None:
        """Apply a ``Nats-Rollup`` header by removing earlier messages (STR-ROL-001).

        A rollup of "sub" removes the earlier messages on the same subject, and a rollup of "all" removes all earlier
        messages in the stream.
        """
        if rollup := self._rollup_scope(message):
            scope = self.matching(message.subject if rollup == "sub" else ">")
            self.remove([earlier for earlier in scope if earlier.seq < message.seq])

    # -- limits -------------------------------------------------------------------------------------------------

    def check_discard_new(self, message: Message) -> ApiError | None:
        """Reject a message that does not fit into a stream with ``discard="new"`` (STR-LIM-004, STR-LIM-005).

        If a subject has reached ``max_msgs_per_subject``, a new message replaces the subject's oldest message. A
        message that replaces an older message is accepted even if the stream has reached ``max_msgs``. A message that
        replaces an older message is also exempt from ``max_bytes`` if it is no larger than the older message
        (STR-LIM-006). Only stored messages count, so any removal makes room (STR-LIM-009).
        """
        config = self.config
        if config.discard != "new":
            return None
        same_subject = self.matching(message.subject)
        replaces = 0 < config.max_msgs_per_subject <= len(same_subject)
        if replaces and config.discard_new_per_subject and not self._rollup_scope(message):  # STR-LIM-007
            return ApiError(10077, "maximum messages per subject exceeded")
        if 0 < config.max_msgs <= len(self.messages) and not replaces:
            return ApiError(10077, "maximum messages exceeded")
        size = message.stored_size(config.storage)
        frees_enough = replaces and same_subject[0].stored_size(config.storage) >= size
        if 0 < config.max_bytes < self.total_bytes() + size and not frees_enough:
            return ApiError(10077, "maximum bytes exceeded")
        return None

    def enforce_subject_limit(self, subject: str) -> None:
        """Keep only a subject's newest ``max_msgs_per_subject`` messages, with any discard policy (STR-LIM-003)."""
        if self.config.max_msgs_per_subject > 0:
            self.remove(omit_newest(self.matching(subject), self.config.max_msgs_per_subject))

    def enforce_stream_limits(self) -> None:
        """With ``discard="old"``, remove the oldest messages until the stream is within its limits.

        Rules STR-LIM-001 and STR-LIM-002 describe the ``max_msgs`` and ``max_bytes`` limits. With ``discard="old"``,
        publishing a message that is larger than ``max_bytes`` empties the stream, and the new message is removed too
        (STR-SEQ-003).
        """
        config = self.config
        if config.discard == "old":
            while 0 < config.max_msgs < len(self.messages) or 0 < config.max_bytes < self.total_bytes():
                self.remove(self.messages[:1])

    def expires_at(self, message: Message) -> int | None:
        """Return when ``message`` expires: after ``max_age`` or its own TTL, whichever is shorter (STR-TTL-004).

        The TTL of a copied message takes effect only after the stream allows TTLs (STR-TTL-007).
        """
        honours_ttl = self.config.allow_msg_ttl
        ttl = message.ttl() if honours_ttl else 0
        lifetimes = [lifetime for lifetime in (self.config.max_age, ttl) if lifetime]
        return (
            message.timestamp + min(lifetimes) if lifetimes and not (honours_ttl and message.never_expires()) else None
        )

    def next_deadline(self) -> int | None:
        """Return when the next message expires."""
        return min((time for message in self.messages if (time := self.expires_at(message))), default=None)

    def expire(self, now: int) -> int:
        """Remove the expired messages, whatever the discard policy, and return their number (STR-LIM-010)."""
        self._expire_old_msg_ids(now)
        expired = [message for message in self.messages if (time := self.expires_at(message)) and time <= now]
        # The messages that exceed ``max_age`` come first, which decides the order of delete markers (STR-SDM-006).
        for message in sorted(expired, key=lambda message: not 0 < self.config.max_age <= now - message.timestamp):
            if self.remove([message]) and (marker := markers.build_marker(self.config, message, self.messages)):
                self._store_delete_marker(replace(marker, seq=self.last_seq + 1, timestamp=now), message)
        return len(expired)

    def _store_delete_marker(self, marker: Message, expired: Message) -> None:
        self.last_seq, self.messages = marker.seq, [*self.messages, marker]
        self.last_msg_id = ""  # STR-EXP-006
        self.enforce_stream_limits()
        self.accepted = [*self.accepted, Accepted(marker, is_stored=True, rollup="", previous=expired.seq)]

    def update(self, config: StreamConfig, now: int) -> int:
        """Apply new settings to the stored messages, and return the number of messages removed (STR-UPD-007).

        A stream update applies the per-subject limit after the stream-wide limits, whereas a publish applies the
        per-subject limit first. With ``discard="new"``, a stream can remain above a lowered ``max_msgs`` or
        ``max_bytes``.
        """
        self._expire_old_msg_ids(now)
        count, self.config = len(self.messages), config
        self.enforce_stream_limits()
        for message in self.messages:
            self.enforce_subject_limit(message.subject)
        self.expire(now)
        return count - len(self.messages)

    # -- purging and deleting -----------------------------------------------------------------------------------

    def purge(self, subject: str = "", seq: int = 0, keep: int = 0) -> int | ApiError:
        """Remove the messages that match ``subject``, and return their number (STR-PRG-002, STR-PRG-007).

        If ``seq`` is given, the purge keeps the message with that sequence and all later messages (STR-PRG-004). If
        ``keep`` is given, the purge keeps that number of the newest matching messages (STR-PRG-006).
        """
        if seq and keep:
            return BAD_REQUEST  # STR-PRG-001
        if self.config.sealed:  # STR-PRG-008
            return SEALED
        if self.config.deny_purge:
            return ApiError(10110, "stream purge not permitted")
        selected = [message for message in self.matching(subject or ">") if not seq or message.seq < seq]
        if subject in ("", ">") and not keep and seq != 1:
            # If an unfiltered purge has a ``seq`` beyond the end of the stream, the next message gets that sequence
            # (STR-PRG-005).
            self.last_seq, self.is_new = max(self.last_seq, seq - 1), False
        return self.remove(omit_newest(selected, keep))

    def delete(self, seq: int) -> ApiError | None:
        """Remove one message (STR-MDEL-003). Its sequence is never used again (STR-MDEL-006).

        If the message does not exist, the returned error depends on the stream's storage type (STR-MDEL-002).
        """
        if self.config.sealed:
            return SEALED
        if self.config.deny_delete:
            return ApiError(10057, "message delete not permitted")
        if self.remove([message for message in self.messages if message.seq == seq]):
            return None
        if self.config.storage == "file" and seq > self.last_seq:
            return ApiError(10057, "stream store EOF")
        if self.config.storage == "file" and seq < max(self.first_seq, 1):
            return ApiError(10057, "no message found")
        return ApiError(10043, f"sequence {seq} not found")

    def recover(self) -> None:
        """Rebuild the duplicate window after a restart, from the messages that are still stored (STR-DUP-004)."""
        self.recent = [message for message in self.messages if message.header("Nats-Msg-Id")]

    def remove(self, selected: list[Message]) -> int:
        """Remove the selected messages, and return their number. Every removal goes through this method."""
        seqs, count = {message.seq for message in selected}, len(self.messages)
        self.messages = [message for message in self.messages if message.seq not in seqs]
        return count - len(self.messages)


def omit_newest(messages: list[Message], count: int) -> list[Message]:
    """Return ``messages`` without the last ``count`` of them."""
    return messages[: max(len(messages) - count, 0)]


def equals_number(text: str, number: int) -> bool:
    """Return whether a header value is the decimal form of ``number``."""
    return text.lstrip("0") == str(number).lstrip("0")
