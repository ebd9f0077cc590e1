"""Implements the retention policies, which determine how consumers affect the messages in a stream.

- With ``limits`` retention, consumers have no effect on the stream, so an acknowledged message stays in the stream.
- With ``workqueue`` retention, each subject has at most one consumer, and a message stays until that consumer
  acknowledges it.
- With ``interest`` retention, a message stays only until every consumer with a matching filter has acknowledged it.

The stream's limits apply under all three retention policies, and can remove unacknowledged messages (STR-RET-008). A
message that reaches ``max_deliver`` does not count as acknowledged, so ``max_deliver`` never removes a message from the
stream (STR-RET-004).
"""

from refjs.reference.config import ConsumerConfig
from refjs.reference.consumer import Consumer
from refjs.reference.errors import ApiError
from refjs.reference.message import Message
from refjs.reference.stream import Stream
from refjs.reference.subjects import overlap


def has_interest(stream: Stream, consumers: list[Consumer], subject: str) -> bool:
    """Return whether a new message is stored. Only interest retention requires a matching consumer (STR-RET-005)."""
    return stream.config.retention != "interest" or any(consumer.config.accepts(subject) for consumer in consumers)


def remove_unneeded(stream: Stream, consumers: list[Consumer], candidates: list[Message]) -> None:
    """Remove from the stream each message in ``candidates`` that no consumer still needs."""
    stream.remove([message for message in candidates if not any(consumer.needs(message) for consumer in consumers)])


def after_ack(stream: Stream, consumers: list[Consumer], seqs: list[int]) -> None:
    """Remove acknowledged messages unless another consumer still needs them (STR-RET-001, STR-RET-005)."""
    if stream.config.retention != "limits":
        remove_unneeded(stream, consumers, [message for message in stream.messages if message.seq in seqs])


def held_for(stream: Stream, consumer: Consumer) -> list[Message]:
    """Return the messages that an interest stream keeps for this consumer.

    If the consumer's filter or position changes, the stream must check again whether each returned message is still
    needed.
    """
    return [message for message in stream.messages if stream.config.retention == "interest" and consumer.needs(message)]


def after_consumer_deleted(stream: Stream, remaining: list[Consumer]) -> None:
    """After a consumer is deleted, remove the messages that no other consumer of an interest stream needs.

    Rule STR-RET-006 describes this cleanup of an interest stream. A work-queue stream keeps the messages of a deleted
    consumer for the next consumer (STR-RET-003).
    """
    if stream.config.retention == "interest":
        remove_unneeded(stream, remaining, stream.messages)
        if not remaining:  # Deleting the last consumer of an interest stream has the same effect as a purge.
            stream.is_new = False


def after_switch_to_interest(stream: Stream, consumers: list[Consumer]) -> None:
    """Remove the messages that all matching consumers have acknowledged (STR-UPD-008).

    If a stream has no consumers when it switches to interest retention, all of its messages are removed. If the stream
    has consumers, a message that matches no consumer's filter stays until a consumer is deleted.
    """
    candidates = [m for m in stream.messages if not consumers or has_interest(stream, consumers, m.subject)]
    remove_unneeded(stream, consumers, candidates)


def check_work_queue(config: ConsumerConfig, others: list[Consumer], *, is_new: bool) -> ApiError | None:
    """Return the reason why a work queue rejects a new or updated consumer, or None (STR-RET-002)."""
    if is_new and config.ack_policy not in ("explicit", "flow_control"):
        return ApiError(10098, "workqueue stream requires explicit ack")
    if is_new and config.deliver_policy != "all":
        return ApiError(10101, "consumer must be deliver all on workqueue stream")
    if others and not config.filters():
        return ApiError(10099, "multiple non-filtered consumers not allowed on workqueue stream")
    taken = [pattern for other in others for pattern in other.config.filters() or (">",)]
    if any(overlap(mine, theirs) for mine in config.filters() for theirs in taken):
        return ApiError(10100, "filtered consumer not unique on workqueue stream")
    return None
