"""Theorems about the limits of a stream, and about its discard policy."""

from collections.abc import Sequence

from refjs.models.proofs.operations import Publish, Step, Wait
from refjs.models.proofs.state import Message, State, measure_overhead
from refjs.models.proofs.theorem import Claims, theorem
from refjs.reference.config import StreamConfig

MESSAGE_TOO_LARGE = 10054
STORE_FAILED = 10077


def fits(config: StreamConfig, messages: Sequence[Message]) -> bool:
    """Return whether ``messages`` are within ``max_msgs`` and ``max_bytes``."""
    return not (0 < config.max_msgs < len(messages) or 0 < config.max_bytes < sum(each.size for each in messages))


def build_message(state: State, publish: Publish) -> Message:
    """Return the message that a publish without headers would add."""
    size = measure_overhead(state.config, publish.subject) + publish.payload
    return Message(state.last_seq + 1, state.now, publish.subject, size)


def list_displaced(state: State, subject: str) -> list[Message]:
    """Return the oldest message on ``subject`` if the subject is full, and otherwise nothing."""
    same = state.list_on_subject(subject)
    return same[:1] if 0 < state.config.max_msgs_per_subject <= len(same) else []


def is_plain(config: StreamConfig, publish: Publish) -> bool:
    """Return whether a publish has no headers, and is within ``max_msg_size``."""
    return publish == Publish(publish.subject, publish.payload) and not 0 < config.max_msg_size < publish.payload


@theorem("P8")
def a_message_above_max_msg_size_is_refused(step: Step) -> Claims:
    """A message whose payload exceeds max_msg_size is refused."""
    before, publish, reply, _ = step
    if isinstance(publish, Publish) and 0 < before.config.max_msg_size < publish.payload:
        yield reply.error == MESSAGE_TOO_LARGE


@theorem("P8", "P9")
def a_stream_is_within_its_limits(step: Step) -> Claims:
    """A stream never exceeds its limits for messages, bytes and messages per subject, and reports its true size."""
    after = step.after
    yield fits(after.config, after.messages) and after.bytes == sum(each.size for each in after.messages)
    for each in after.messages:
        yield not 0 < after.config.max_msgs_per_subject < len(after.list_on_subject(each.subject))


@theorem("P3", "P8")
def discard_old_removes_only_the_oldest(step: Step) -> Claims:
    """With discard old, a full subject loses its oldest message, and then the stream loses as few as necessary."""
    before, publish, reply, after = step
    config = before.config
    if (
        isinstance(publish, Publish)
        and is_plain(config, publish)
        and config.discard == "old"
        and config.retention == "limits"
    ):
        displaced = list_displaced(before, publish.subject)
        rest = [*(each for each in before.messages if each not in displaced), build_message(before, publish)]
        longest = next(rest[start:] for start in range(len(rest) + 1) if fits(config, rest[start:]))
        yield not reply.error and list(after.messages) == longest


@theorem("P3", "P8")
def discard_new_refuses_what_does_not_fit(step: Step) -> Claims:
    """With discard new, a message is stored if it fits, and can displace only the oldest one of its full subject."""
    before, publish, reply, after = step
    config = before.config
    if isinstance(publish, Publish) and is_plain(config, publish) and config.discard == "new":
        new, displaced = build_message(before, publish), list_displaced(before, publish.subject)
        if displaced and config.discard_new_per_subject:
            yield reply.error == STORE_FAILED
        elif displaced and (new.size <= displaced[0].size or not 0 < config.max_bytes < before.bytes + new.size):
            yield new in after.messages and step.list_removed() == displaced
        elif not displaced and fits(config, [*before.messages, new]):
            yield after.messages == (*before.messages, new)
        else:
            yield reply.error == STORE_FAILED


@theorem("P3", "P8")
def a_message_expires_at_max_age(step: Step) -> Claims:
    """The timer is set for the oldest message's expiry, and removes exactly the messages that have reached max_age."""
    before, operation, _, after = step
    max_age = before.config.max_age
    if after.messages and max_age:
        yield after.next_expiry == after.messages[0].time + max_age
    if isinstance(operation, Wait):
        yield step.list_removed() == [each for each in before.messages if 0 < max_age <= after.now - each.time]
