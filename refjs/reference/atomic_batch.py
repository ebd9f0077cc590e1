"""Atomic batches, of which a stream stores either all messages or none.

The server keeps the messages of an open batch aside. When the last message commits the batch, the server checks the
batch as a whole, and then stores the messages with consecutive sequences.
"""

import re
from dataclasses import dataclass
from typing import Final

from refjs.reference import counters, schedules
from refjs.reference.config import SECOND
from refjs.reference.errors import ApiError, first_error
from refjs.reference.message import Message
from refjs.reference.stream import Stream, equals_number

ID_LENGTH_MAX: Final = 64
TIMEOUT: Final = 10 * SECOND
API_LEVEL_REQUIRED: Final = 10185, "JetStream minimum api level required"
_API_LEVEL: Final = 5
_MESSAGES_MAX: Final = 1_000
_OPEN_MAX: Final = 50
_INCOMPLETE: Final = 10176, "atomic publish batch is incomplete"
_TOO_LARGE: Final = 10199, f"atomic publish batch is too large: {_MESSAGES_MAX}"


@dataclass
class OpenBatch:
    """The messages of a batch that is not committed yet."""

    messages: list[Message]
    deadline: int


class AtomicBatches:
    """The open batches of one stream, by batch ID."""

    def __init__(self) -> None:
        self.open: dict[str, OpenBatch] = {}

    def receive(self, stream: Stream, message: Message) -> list[Message] | ApiError:
        """Add a message to its batch, and return the whole batch if the message commits it (STR-BAT-001).

        The result is an empty list while the batch stays open (STR-BAT-002).
        """
        now, batch_id, commit = message.timestamp, message.header("Nats-Batch-Id"), message.header("Nats-Batch-Commit")
        self.open = {name: batch for name, batch in self.open.items() if now < batch.deadline}  # STR-BAT-011
        if error := stream.check_size(message) or self._precheck_batch_message(stream, message):
            return error
        # Any later error drops the batch.
        earlier = self.open.pop(batch_id, OpenBatch([], 0)).messages
        is_next = int(message.header("Nats-Batch-Sequence")) == len(earlier) + 1
        has_commit = "Nats-Batch-Commit" in dict(message.headers)
        if error := first_error(
            (has_commit and commit not in ("1", "eob"), 10200, "atomic publish batch commit is invalid"),
            (needs_newer_server(message), *API_LEVEL_REQUIRED),
            (not is_next or (commit == "eob" and not earlier), *_INCOMPLETE),
            (commit != "eob" and len(earlier) == _MESSAGES_MAX, *_TOO_LARGE),
        ):
            return error
        if (
            commit == "eob"
        ):  # The commit message is not stored, so the last stored message gets its header (STR-BAT-010).
            return [*earlier[:-1], earlier[-1].with_headers(("Nats-Batch-Commit", "1"))]
        if commit:
            return [*earlier, remove_api_level(message)]
        self.open[batch_id] = OpenBatch([*earlier, remove_api_level(message)], now + TIMEOUT)
        return []

    def _precheck_batch_message(self, stream: Stream, message: Message) -> ApiError | None:
        """Run the checks that leave an open batch unchanged (STR-BAT-004, STR-BAT-005, STR-BAT-016)."""
        batch_id, text = message.header("Nats-Batch-Id"), message.header("Nats-Batch-Sequence")
        sequence = int(text) if re.fullmatch("[0-9]+", text) and int(text) < 2**64 else None
        is_new, size = batch_id not in self.open, (sequence or 0) - (message.header("Nats-Batch-Commit") == "eob")
        return first_error(
            (not stream.config.allow_atomic, 10174, "atomic publish is disabled"),
            (len(batch_id) > ID_LENGTH_MAX, 10179, "atomic publish batch ID is invalid"),
            (sequence is None, 10175, "atomic publish sequence is missing"),
            (is_new and not 0 <= size <= _MESSAGES_MAX, *_TOO_LARGE),
            (is_new and sequence != 1, *_INCOMPLETE),
            (is_new and len(self.open) >= _OPEN_MAX, 10210, "atomic publish too many inflight"),
        )


def needs_newer_server(message: Message) -> bool:
    """Return whether ``Nats-Required-Api-Level`` asks for more than release 2.15 offers."""
    level = message.header("Nats-Required-Api-Level")
    return bool(level) and not (re.fullmatch("[+-]?[0-9]+", level) and int(level) <= _API_LEVEL)


def remove_api_level(message: Message) -> Message:
    """Return a batch message as it is stored."""
    name = "Nats-Required-Api-Level"
    return message.without_headers(name) if message.header(name) else message


def check_commit(stream: Stream, batch: list[Message]) -> ApiError | None:
    """Return the error of the first message that the stream cannot store, or None (STR-BAT-006)."""
    for position, message in enumerate(batch):
        if message.header("Nats-Expected-Last-Msg-Id"):  # STR-BAT-009
            return ApiError(10177, "atomic publish unsupported header used: Nats-Expected-Last-Msg-Id")
        if error := check_member(stream, batch[:position], message):
            return error
    return None


def check_member(stream: Stream, earlier: list[Message], message: Message) -> ApiError | None:
    """Check a message that follows ``earlier`` in a batch. The order differs from a single publish (STR-BAT-015)."""
    config, msg_id = stream.config, message.header("Nats-Msg-Id")
    is_duplicate = stream.find_duplicate(msg_id, message.timestamp) or msg_id in (
        m.header("Nats-Msg-Id") for m in earlier
    )
    return (
        counters.check_increment(config, message)
        or first_error(
            (message.header("Nats-Expected-Stream") not in ("", config.name), 10060, "expected stream does not match"),
            (message.header("Nats-TTL") and not config.allow_msg_ttl, 10166, "per-message TTL is disabled"),
            (message.has_invalid_ttl(), 10165, "invalid per-message TTL"),
            (msg_id and is_duplicate, 10201, "atomic publish batch contains duplicate message id"),
            (message.header("Nats-Stream-Source"), 10227, "message stream source header is not allowed"),
        )
        or counters.check_missing(config, message)
        or counters.check_total(config, stream.find_last(message.subject))
        or _check_expected_sequences(stream, earlier, message)
        or schedules.check(config, stream.messages, message)
        or schedules.check(config, [*stream.messages, *earlier], message)  # STR-SCH-008
        or _check_rollup(stream, earlier, schedules.add_rollup(message))
        or _check_room(stream, earlier, message)
    )


def _check_expected_sequences(stream: Stream, earlier: list[Message], message: Message) -> ApiError | None:
    """Allow an expected sequence only if the batch has not changed it yet (STR-BAT-007, STR-BAT-008)."""
    expected, last_seq = message.header("Nats-Expected-Last-Sequence"), stream.last_seq + len(earlier)
    subject = message.header("Nats-Expected-Last-Subject-Sequence-Subject") or message.subject
    is_written = subject in (each.subject for each in earlier)
    return first_error(
        (expected and not equals_number(expected, last_seq), 10071, f"wrong last sequence: {last_seq}"),
        (expected and earlier, 10164, "wrong last sequence"),
        (message.header("Nats-Expected-Last-Subject-Sequence") and is_written, 10164, "wrong last sequence"),
    ) or stream.check_expected_sequences(message)


def _check_rollup(stream: Stream, earlier: list[Message], message: Message) -> ApiError | None:
    """Reject a rollup that would remove a message of its own batch (STR-BAT-012)."""
    rollup = message.header("Nats-Rollup").lower()
    return stream.check_rollup(message) or first_error(
        (rollup == "sub" and message.subject in (each.subject for each in earlier), 10111, "batch rollup sub invalid"),
        (rollup == "all" and earlier, 10111, "batch rollup all invalid"),
    )


def _check_room(stream: Stream, earlier: list[Message], message: Message) -> ApiError | None:
    """With ``discard="new"``, require room for the whole batch, without counting replaced messages (STR-BAT-014)."""
    config, messages = stream.config, [*stream.messages, *earlier, message]
    if config.discard != "new":
        return None
    is_full = sum(each.subject == message.subject for each in messages) > config.max_msgs_per_subject
    return first_error(
        (0 < config.max_msgs < len(messages), 10077, "maximum messages exceeded"),
        (0 < config.max_bytes < sum(m.stored_size(config.storage) for m in messages), 10077, "maximum bytes exceeded"),
        (
            config.discard_new_per_subject and is_full and not message.header("Nats-Rollup"),
            *(10077, "maximum messages per subject exceeded"),
        ),
    )
