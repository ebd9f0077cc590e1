"""Models a stream as a list of messages in sequence order.

A published message passes a series of checks, gets the next sequence number, and is appended to the list. A message can
be removed by a stream limit, a rollup, expiry, a purge, a delete request or the retention policy. A stream never reuses
a sequence number.

This module does not depend on consumers. The ``jetstream`` module notifies the consumers when messages are removed.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from refjs.reference.config import StreamConfig
from refjs.reference.errors import SEALED, ApiError
from refjs.reference.message import Message
from refjs.reference.subjects import matches


@dataclass(frozen=True)
class PubAck:
    """The reply to an accepted publish. For a duplicate, ``seq`` identifies the original message (STR-PUB-002)."""

    seq: int
    duplicate: bool = False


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
        """A new stream reports ``first_seq`` 0 until its first publish or purge."""
        self.last_msg_id = ""
        self.recent: list[Message] = []
        """The accepted messages that have a ``Nats-Msg-Id`` and are inside the duplicate window, including messages
        that were later removed.
        """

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
        self._forget_old_ids(message.timestamp)
        if error := self._check_message(message) or self.check_expected_sequences(message):
            return error
        if original := self.find_duplicate(message.header("Nats-Msg-Id"), message.timestamp):
            return PubAck(original, duplicate=True)
        if error := self._check_last_msg_id(message) or self._check_rollup(message):
            return error

        # If no consumer has interest, the publish succeeds and uses up a sequence number, but the message is not stored
        # (STR-SEQ-002).
        if not has_interest:
            self._take_sequence(message)
            if message.header("Nats-Rollup").lower() == "all":  # STR-ROL-005
                self.remove(self.messages)
            return PubAck(message.seq)

        if message.header("Nats-TTL") and not message.ttl() and not message.never_expires():
            return ApiError(10165, "invalid per-message TTL")
        if error := self.check_discard_new(message):
            return error
        self._take_sequence(message)
        self.messages = [*self.messages, message]
        # The per-subject limit is applied before the stream-wide limits (STR-LIM-008).
        self.enforce_subject_limit(message.subject)
        self.enforce_stream_limits()
        self.roll_up(message)
        return PubAck(message.seq)

    def _check_message(self, message: Message) -> ApiError | None:
        """Run the checks that do not depend on the stored messages."""
        if self.config.sealed:
            return SEALED
        if 0 < self.config.max_msg_size < message.size():
            return ApiError(10054, "message size exceeds maximum allowed")
        if message.header("Nats-Expected-Stream") not in ("", self.config.name):
            return ApiError(10060, "expected stream does not match")
        if (message.ttl() or message.never_expires()) and not self.config.allow_msg_ttl:
            return ApiError(10166, "per-message TTL is disabled")
        return None

    def check_expected_sequences(self, message: Message) -> ApiError | None:
        """Check the headers for optimistic concurrency control (STR-EXP-002 to STR-EXP-005).

        ``Nats-Expected-Last-Subject-Sequence`` is compared with the sequence of the newest message that is still stored
        on the subject. ``Nats-Expected-Last-Sequence`` is compared with the stream's ``last_seq``, even if the message
        with that sequence has been removed.
        """
        other_subject = message.header("Nats-Expected-Last-Subject-Sequence-Subject")
        if expected := message.header("Nats-Expected-Last-Subject-Sequence"):
            actual = self.last_seq_on(other_subject or message.subject)
            if not _is_number(expected, actual):
                return ApiError(10071, f"wrong last sequence: {actual}")
        elif other_subject:
            return ApiError(10193, "missing sequence for expected last sequence per subject")
        expected = message.header("Nats-Expected-Last-Sequence")
        if expected and not _is_number(expected, self.last_seq):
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

    def _take_sequence(self, message: Message) -> None:
        """Record that ``message`` was accepted."""
        assert message.seq == self.last_seq + 1
        self.last_seq, self.is_new = message.seq, False
        self.last_msg_id = message.header("Nats-Msg-Id")
        if self.last_msg_id:
            self.recent = [*self.recent, message]

    # -- deduplication ------------------------------------------------------------------------------------------

    def find_duplicate(self, msg_id: str, now: int) -> int:
        """Return the sequence of the message that was accepted with this ID inside the duplicate window, or 0.

        Deduplication compares only the ``Nats-Msg-Id``, not the subject or the payload (STR-DUP-001). Publishing a
        duplicate does not extend the duplicate window for its ID (STR-DUP-002). An ID still counts as a duplicate after
        the original message is removed from the stream (STR-PRG-009).
        """
        inside = [message for message in self.recent if now - message.timestamp < self.config.window()]
        return next((message.seq for message in inside if message.header("Nats-Msg-Id") == msg_id), 0)

    def _forget_old_ids(self, now: int) -> None:
        """Forget the message IDs that are older than the duplicate window.

        Increasing the duplicate window later does not restore forgotten message IDs (STR-DUP-006).
        """
        self.recent = [message for message in self.recent if now - message.timestamp < self.config.window()]

    # -- rollups ------------------------------------------------------------------------------------------------

    def _check_rollup(self, message: Message) -> ApiError | None:
        """Check that the stream allows the message's ``Nats-Rollup`` header (STR-ROL-002)."""
        rollup = message.header("Nats-Rollup").lower()
        if rollup and (not self.config.allow_rollup_hdrs or self.config.deny_purge):
            return ApiError(10111, "rollup not permitted")
        if rollup not in ("", "sub", "all"):
            return ApiError(10111, f'rollup value invalid: "{rollup}"')
        return None

    def roll_up(self, message: Message) -> None:
        """Apply a ``Nats-Rollup`` header by removing earlier messages (STR-ROL-001).

        A rollup of "sub" removes the earlier messages on the same subject, and a rollup of "all" removes all earlier
        messages in the stream.
        """
        if rollup := message.header("Nats-Rollup").lower():
            scope = self.matching(message.subject if rollup == "sub" else ">")
            self.remove([earlier for earlier in scope if earlier.seq < message.seq])

    # -- limits -------------------------------------------------------------------------------------------------

    def check_discard_new(self, message: Message) -> ApiError | None:
        """Reject a message that does not fit into a stream with ``discard="new"`` (STR-LIM-004 to STR-LIM-007).

        If a subject has reached ``max_msgs_per_subject``, a new message replaces the subject's oldest message. A
        message that replaces an older message is accepted even if the stream has reached ``max_msgs``. A message that
        replaces an older message is also exempt from ``max_bytes`` if it is no larger than the older message.
        """
        config = self.config
        if config.discard != "new":
            return None
        same_subject = self.matching(message.subject)
        replaces = 0 < config.max_msgs_per_subject <= len(same_subject)
        if replaces and config.discard_new_per_subject and not message.header("Nats-Rollup"):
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
            self.remove(self.matching(subject)[: -self.config.max_msgs_per_subject])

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
        """Return when ``message`` expires: after ``max_age`` or its own TTL, whichever is shorter (STR-TTL-004)."""
        lifetimes = [lifetime for lifetime in (self.config.max_age, message.ttl()) if lifetime]
        return message.timestamp + min(lifetimes) if lifetimes and not message.never_expires() else None

    def next_deadline(self) -> int | None:
        """Return when the next message expires."""
        return min((time for message in self.messages if (time := self.expires_at(message))), default=None)

    def expire(self, now: int) -> int:
        """Remove the expired messages, whatever the discard policy, and return their number (STR-LIM-010)."""
        self._forget_old_ids(now)
        return self.remove([message for message in self.messages if (time := self.expires_at(message)) and time <= now])

    def update(self, config: StreamConfig, now: int) -> int:
        """Apply new settings to the stored messages, and return the number of messages removed (STR-UPD-007).

        A stream update applies the per-subject limit after the stream-wide limits, whereas a publish applies the
        per-subject limit first. With ``discard="new"``, a stream can remain above a lowered ``max_msgs`` or
        ``max_bytes``.
        """
        self._forget_old_ids(now)
        count, self.config = len(self.messages), config
        self.enforce_stream_limits()
        for message in self.messages:
            self.enforce_subject_limit(message.subject)
        self.expire(now)
        return count - len(self.messages)

    # -- purging and deleting -----------------------------------------------------------------------------------

    def purge(self, subject: str = "", seq: int = 0, keep: int = 0) -> int | ApiError:
        """Remove the messages that match ``subject``, and return their number (STR-PRG-001 to STR-PRG-008).

        If ``seq`` is given, the purge keeps the message with that sequence and all later messages. If ``keep`` is
        given, the purge keeps that number of the newest matching messages.
        """
        if seq and keep:
            return ApiError(10003, "bad request")
        if self.config.sealed:
            return SEALED
        if self.config.deny_purge:
            return ApiError(10110, "stream purge not permitted")
        selected = [message for message in self.matching(subject or ">") if not seq or message.seq < seq]
        if subject in ("", ">") and not keep and seq != 1:
            # If an unfiltered purge has a ``seq`` beyond the end of the stream, the next message gets that sequence
            # (STR-PRG-005).
            self.last_seq, self.is_new = max(self.last_seq, seq - 1), False
        return self.remove(selected[:-keep] if keep else selected)

    def delete(self, seq: int) -> ApiError | None:
        """Remove one message (STR-MDEL-001 to STR-MDEL-004).

        If the message does not exist, the returned error depends on the stream's storage type.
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

    def remove(self, selected: list[Message]) -> int:
        """Remove the selected messages, and return their number. Every removal goes through this method."""
        seqs = {message.seq for message in selected}
        self.messages = [message for message in self.messages if message.seq not in seqs]
        return len(seqs)


def _is_number(text: str, number: int) -> bool:
    """Return whether a header value is the decimal form of ``number``."""
    return text.lstrip("0") == str(number).lstrip("0")
