"""What a stream leader decides about batches, and the acks that it sends for them.

The leader decides, because a rule that replicas apply cannot change in existing logs.
"""

from collections.abc import Callable
from typing import final

from refjs.core.errors.table import ApiError
from refjs.core.jetstream.consumers.acks import Answer
from refjs.core.jetstream.streams.fast_batches import Propose
from refjs.core.replica.entries import GroupEntry, PublishBatch
from refjs.core.replica.locations import publish_batch_boundaries
from refjs.core.replica.outcomes import BatchStored, GroupOutcome
from refjs.core.storage.log import Log
from refjs.core.stream.batch_validation import (
    check_counters,
    check_headers_against_config,
    check_schedule_conflicts,
    fast_batch_rejection,
)
from refjs.core.stream.entries import Duplicate, Publish, Refused, with_timestamp
from refjs.core.stream.store import stored_size
from refjs.core.stream.stream import Stream
from refjs.core.types.config import StorageKind
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.json_text import quote
from refjs.core.types.rule_set import ORIGINAL_RULES, RULES_7
from refjs.core.types.units import Nanos, Seq, Subject


def choose_entry_ends(log: Log[GroupEntry], messages: list[Publish], sizes: Sizes) -> list[int]:
    """Split consecutive plain messages into log entries, and return the end position of each entry."""
    size = sum([stored_size(StorageKind.FILE, each.subject, 0, each.body) for each in messages])
    if not log.can_accept_all_publishes(len(messages), size):
        return list(range(1, len(messages) + 1))
    return publish_batch_boundaries(messages, sizes) if log.must_keep_entries_small() else [len(messages)]


def make_batch_entry(stream: Stream, messages: list[Publish], timestamp: Nanos) -> PublishBatch | ApiError:
    """Return the log entry for an atomic batch that is committed at ``timestamp``, or an error that refuses it."""
    stamped = [with_timestamp(each, timestamp) for each in messages]
    entry = PublishBatch(stamped, rules=RULES_7 if stream.config.discard_new_per_subject else ORIGINAL_RULES)
    return check_schedule_conflicts(stream, stamped) or check_counters(stream, stamped) or entry


def propose_fast_message(
    stream: Callable[[], Stream], propose: Propose, message: Publish, answer: Answer, *, is_next: bool
) -> None:
    """Propose a fast batch message, and give ``answer`` the outcome that the checks of a batch would have.

    ``is_next`` means that no earlier answer is outstanding. Wrong headers are then refused at once, because an interest
    stream without a consumer would skip the message before it looks at the TTL.
    """

    def decided(outcome: GroupOutcome) -> None:
        answer(
            fast_batch_rejection(stream(), message, outcome) if isinstance(outcome, Refused | Duplicate) else outcome
        )

    error = check_headers_against_config(stream(), message) if is_next and message.header_size else None
    if error is None:
        propose(message, decided)
    else:
        decided(Refused(error))


@final
class BatchAcks:
    """Sends the final acks of one stream's batches. ``prefix`` is the start of each of the stream's publish acks."""

    def __init__(
        self, prefix: bytes, send: Callable[[Subject, bytes], None], send_error: Callable[[Subject, ApiError], None]
    ) -> None:
        self._prefix = prefix
        self._send = send
        self._send_error = send_error

    def reply_to_commit(self, reply: Subject, batch_id: bytes, outcome: GroupOutcome) -> None:
        """Reply to the publisher that committed an atomic batch (STR-BAT-003)."""
        if isinstance(outcome, Refused):
            self._send_error(reply, outcome.error)
        elif isinstance(outcome, BatchStored):
            self.acknowledge_batch(reply, batch_id, outcome.last_seq, outcome.count)

    def acknowledge_batch(
        self,
        reply: Subject,
        batch_id: bytes,
        last_seq: Seq,
        count: int,
        is_duplicate: bool = False,  # noqa: FBT001, FBT002 - a callback with positional arguments
    ) -> None:
        """Send the final ack for a whole batch."""
        marked = b',"duplicate": true' if is_duplicate else b""
        shown = quote(batch_id.decode(errors="replace")).encode()
        self._send(reply, b'%b%d%b,"batch":%b,"count":%d}' % (self._prefix, last_seq, marked, shown, count))
