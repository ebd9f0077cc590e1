"""Draws the configurations, states and operations of a scope from a source of inputs."""

from dataclasses import replace
from itertools import permutations
from string import ascii_lowercase
from typing import Final

from refjs.models.proofs import invariant
from refjs.models.proofs.inputs import Inputs, Number
from refjs.models.proofs.operations import (
    Ack,
    CreateConsumer,
    Delete,
    DeleteConsumer,
    InProgress,
    Nak,
    Operation,
    Publish,
    Pull,
    Purge,
    Wait,
)
from refjs.models.proofs.scopes import Scope
from refjs.models.proofs.state import Consumer, Message, MessageId, Pending, State
from refjs.reference.config import DEFAULT_ACK_WAIT, MILLISECOND, ConsumerConfig, StreamConfig
from refjs.reference.consumer import SequencePair

TICK: Final = 600 * MILLISECOND
"""The unit of the waits in a history. Every timer lies halfway between two ticks, so that a real clock is enough."""
_TIMERS: Final = (TICK // 2, TICK * 3 // 2)
_COUNTING: Final = (Pull, Nak, InProgress, Wait, Delete)
"""For these operations, the oldest pending message has its own case for a count of 1, which the core does not store."""
_NAMES: Final = ("c", "d")

ANY: Final = Number(0, (0, 1, 2, 3))
_POSITIVE: Final = Number(1, (1, 2, 3, 4))
_LIMIT: Final = Number(-1, (-1, -1, 1, 2, 3))
_ACK_WAIT: Final = Number(MILLISECOND, _TIMERS)
_DELAY: Final = Number(0, (0, 0, *_TIMERS))
_SETTINGS: Final = {
    "max_msgs": _LIMIT,
    "max_bytes": Number(-1, (-1, 44, 72, 102)),
    "max_msgs_per_subject": _LIMIT,
    "max_msg_size": Number(-1, (-1, 5)),
    "max_age": Number(0, (0, *_TIMERS)),
    "duplicate_window": Number(1, _TIMERS),
    "max_deliver": _LIMIT,
    "max_ack_pending": _LIMIT,
    "ack_wait": _ACK_WAIT,
}


def _draw_setting(inputs: Inputs, scope: Scope, name: str, default: int = -1, owner: str = "") -> int:
    return inputs.draw_number(f"{owner}{name}", _SETTINGS[name]) if name in scope.unknowns else default


def draw_stream_config(inputs: Inputs, scope: Scope) -> StreamConfig:
    """Return any stream configuration of the scope."""
    discard = inputs.choose(scope.discards)
    config = StreamConfig(
        retention=scope.retention,
        storage=scope.storage,
        discard="old" if discard == "old" else "new",
        discard_new_per_subject=discard == "new per subject",
        max_msgs=_draw_setting(inputs, scope, "max_msgs"),
        max_bytes=_draw_setting(inputs, scope, "max_bytes"),
        max_msgs_per_subject=_draw_setting(inputs, scope, "max_msgs_per_subject"),
        max_msg_size=_draw_setting(inputs, scope, "max_msg_size"),
        max_age=_draw_setting(inputs, scope, "max_age", 0),
        duplicate_window=_draw_setting(inputs, scope, "duplicate_window", 1),
    )
    if config.discard_new_per_subject:  # The server accepts this setting only with a limit.
        inputs.assume(invariant.ascend(0, config.max_msgs_per_subject))
    return config


def _draw_consumer_config(inputs: Inputs, scope: Scope, name: str) -> ConsumerConfig:
    filters, policy, owner = inputs.choose(scope.filters), inputs.choose(scope.ack_policies), f"{name}."
    backoff = tuple(
        inputs.draw_number(f"{owner}backoff {at}", _ACK_WAIT) for at in (1, 2) if "backoff" in scope.unknowns
    )
    return ConsumerConfig(
        filter_subject=filters[0] if len(filters) == 1 else "",
        filter_subjects=filters if len(filters) > 1 else (),
        ack_policy=policy,
        backoff=backoff,
        ack_wait=backoff[0] if backoff else _draw_setting(inputs, scope, "ack_wait", DEFAULT_ACK_WAIT, owner),
        max_deliver=_draw_setting(inputs, scope, "max_deliver", owner=owner),
        max_ack_pending=_draw_setting(inputs, scope, "max_ack_pending", owner=owner),
    )


def _list_names(used: list[str]) -> list[str]:
    """Return the names in use and one new name. Any other new name would behave like that one."""
    return [*dict.fromkeys(used), next(each for each in ascii_lowercase if each not in used)]


def _list_subjects(scope: Scope, messages: list[Message] | tuple[Message, ...]) -> list[str]:
    return list(scope.subjects) or _list_names([each.subject for each in messages])


def draw_state(inputs: Inputs, scope: Scope, size: int, kind: type[Operation]) -> State:
    """Return any state that satisfies the invariant, has at most ``size`` messages and IDs, and allows ``kind``."""
    config, number = draw_stream_config(inputs, scope), inputs.draw_number
    messages: list[Message] = []
    for at in range(inputs.choose(range(size + 1))):
        subject = inputs.choose(_list_subjects(scope, messages))
        messages.append(
            Message(number(f"seq {at}", ANY), number(f"time {at}", ANY), subject, number(f"size {at}", ANY))
        )
    ids = tuple(
        MessageId(ascii_lowercase[at], number(f"id {at} seq", ANY), number(f"id {at} time", ANY))
        for at in range(inputs.choose(range(size + 1)) if scope.has_ids else 0)
    )
    first_seq = messages[0].seq if messages else number("first_seq", ANY)
    total = sum(each.size for each in messages)
    state = State(config, number("now", ANY), first_seq, number("last_seq", ANY), tuple(messages), total, None, ids, ())
    inputs.assume(invariant.describe_stream(state))
    fewest = 1 if kind in (DeleteConsumer, Pull, Ack, Nak, InProgress) else 0
    count = inputs.choose(range(fewest, scope.consumers + (0 if kind is CreateConsumer else 1)))
    state = state._replace(
        consumers=tuple(_draw_consumer(inputs, scope, state, name, kind) for name in _NAMES[:count]),
        next_expiry=messages[0].time + config.max_age if messages and config.max_age else None,
    )
    inputs.assume(invariant.describe_retention(scope, state))
    return state


def _draw_consumer(inputs: Inputs, scope: Scope, state: State, name: str, kind: type[Operation]) -> Consumer:
    def number(field: str) -> int:
        return inputs.draw_number(f"{name}.{field}", ANY)

    config, next_seq = _draw_consumer_config(inputs, scope, name), number("next_seq")
    seqs: dict[str, list[int]] = {"done": [], "initial": [], "pending": [], "due": [], "exhausted": [], "ahead": []}
    options = ["done", "initial"] if "last_per_subject" in scope.deliver_policies else ["done"]
    if config.ack_policy != "none":
        options += ["pending", "due", "exhausted"] if scope.redelivers() else ["pending"]
    pending: list[Pending] = []
    for at, message in enumerate(state.messages):
        if config.accepts(message.subject):
            status = inputs.choose(options) if message.seq < next_seq else "ahead"
            seqs[status].append(message.seq)
            if status in ("pending", "due"):
                deliveries = 1
                if scope.redelivers() and (pending or kind not in _COUNTING):
                    deliveries = number(f"deliveries {at}")
                elif scope.redelivers() and inputs.choose((False, True)):
                    deliveries = number(f"deliveries {at}") + 2
                deadline = 0 if config.ack_policy == "flow_control" else number(f"deadline {at}")
                pending.append(Pending(message.seq, number(f"consumer_seq {at}"), deliveries, deadline))
    consumer = Consumer(
        name,
        config,
        next_seq,
        tuple(seqs["initial"]),
        SequencePair(number("delivered.consumer_seq"), number("delivered.stream_seq")),
        SequencePair(number("ack_floor.consumer_seq"), number("ack_floor.stream_seq")),
        tuple(pending),
        inputs.choose(list(permutations(seqs["due"]))),
        tuple(seqs["exhausted"]),
        len(seqs["initial"]) + len(seqs["ahead"]),
    )
    inputs.assume(invariant.describe_consumer(scope, state, consumer))
    return consumer


def draw_operation(inputs: Inputs, scope: Scope, state: State, kind: type[Operation]) -> Operation:
    """Return any operation of this kind. The caller must assume ``invariant.describe_operation``."""
    number = inputs.draw_number
    if kind is Publish:
        return _draw_publish(inputs, scope, state)
    if kind is Delete:
        return Delete(number("seq", _POSITIVE))
    if kind is Purge:
        pattern = inputs.choose(["", *_list_subjects(scope, state.messages)] if len(scope.subjects) != 1 else [""])
        if inputs.choose((False, True)):  # The server refuses a request that has both.
            return Purge(pattern, 0, number("keep", _POSITIVE))
        return Purge(pattern, number("seq", ANY), 0)
    if kind is Wait:
        return Wait(number("duration", Number(0, (TICK,))))
    if kind is CreateConsumer:
        name = inputs.choose_among_equals([each for each in _NAMES[: scope.consumers] if not state.find_consumer(each)])
        return CreateConsumer(name, _draw_start(inputs, scope, _draw_consumer_config(inputs, scope, name)))
    return _draw_consumer_operation(inputs, scope, inputs.choose_among_equals(state.consumers), kind)


def _draw_consumer_operation(inputs: Inputs, scope: Scope, consumer: Consumer, kind: type[Operation]) -> Operation:
    name, number = consumer.name, inputs.draw_number
    if kind is DeleteConsumer:
        return DeleteConsumer(name)
    if kind is Pull:
        return Pull(name, number("batch", _POSITIVE))
    if kind is Ack:
        terminates = InProgress in scope.operations and inputs.choose((False, True))
        return Ack(name, number("seq", _POSITIVE), number("consumer_seq", _POSITIVE), terminates)
    if kind is Nak:
        return Nak(name, number("seq", _POSITIVE), number("delay", _DELAY))
    return InProgress(name, number("seq", _POSITIVE))


def _draw_publish(inputs: Inputs, scope: Scope, state: State) -> Publish:
    subjects = _list_subjects(scope, state.messages)
    publish = Publish(inputs.choose(subjects), inputs.draw_number("payload", Number(0, (0, 5, 20))))
    if scope.has_ids:
        publish = publish._replace(msg_id=inputs.choose(["", *_list_names([each.text for each in state.ids])]))
    if scope.has_expectations and inputs.choose((False, True)):
        publish = publish._replace(expected_last_seq=inputs.draw_number("expected_last_seq", ANY))
    if scope.has_expectations and inputs.choose((False, True)):
        patterns = ["", "*", *subjects] if len(scope.subjects) != 1 else [""]
        expected = inputs.draw_number("expected_subject_seq", ANY)
        publish = publish._replace(expected_subject_seq=expected, expected_subject=inputs.choose(patterns))
    return publish


def _draw_start(inputs: Inputs, scope: Scope, config: ConsumerConfig) -> ConsumerConfig:
    if config.backoff and config.max_deliver > 0:  # CON-CFG-009
        inputs.assume(invariant.never_descend(len(config.backoff), config.max_deliver))
    policy = inputs.choose(scope.deliver_policies)
    return replace(
        config,
        deliver_policy=policy,
        opt_start_seq=inputs.draw_number("opt_start_seq", _POSITIVE) if policy == "by_start_sequence" else 0,
        opt_start_time=inputs.draw_number("opt_start_time", _POSITIVE) if policy == "by_start_time" else None,
    )
