"""Test cases for interest and work-queue retention, with overlapping and disjoint consumer filters."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import (
    create_consumer,
    delete,
    info,
    label_fields,
    ms,
    publish,
    pull,
)
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_C: Final = "%S.C"
_D: Final = "%S.D"
_A: Final[Object] = {"filter_subject": "%.a"}
_B: Final[Object] = {"filter_subject": "%.b"}

_INTERESTS: Final[Sequence[tuple[Object, Object]]] = (
    ({}, {}),
    (_A, _B),
    (_A, {"filter_subject": "%.*"}),
    (_A, {"filter_subjects": ["%.a", "%.c"]}),
    ({"filter_subjects": ["%.a", "%.b"]}, {"filter_subjects": ["%.b", "%.c"]}),
    ({"ack_policy": "all"}, {"ack_policy": "none"}),
    ({"ack_policy": "none", **_A}, _A),
    ({"max_deliver": 1}, {}),
    ({"deliver_policy": "new"}, {"deliver_policy": "last_per_subject", "filter_subject": "%.>"}),
)
_QUEUES: Final[Sequence[tuple[Object, Object]]] = (
    (_A, _B),
    (_A, {"filter_subjects": ["%.b", "%.c"]}),
    ({"filter_subjects": ["%.a", "%.c"]}, _B),
    ({"max_deliver": 1, **_A}, {"max_ack_pending": 1, **_B}),
)

_WIDE: Final[Sequence[Object]] = ({}, {"filter_subject": "%.*"}, {"filter_subjects": ["%.a", "%.c"]})
"""The consumer filters that trigger a nats-server bug when the subject ``%.a`` is purged.

After the purge, nats-server raises the consumer's ack floor above messages that are still pending.
"""
_KEEPS: Final = {"interest": "STR-RET-005", "workqueue": "STR-RET-001"}


def _ack_in_order(trace: TraceBuilder) -> str:
    for nth in (0, 1):
        trace.ack(_C, nth)
        trace.ack(_D, nth)
    return "STR-RET-005"


def _ack_in_reverse(trace: TraceBuilder) -> str:
    for consumer in (_C, _D):
        for nth in (-1, 0):
            trace.ack(consumer, nth)
    return "STR-RET-005"


def _terminate_messages(trace: TraceBuilder) -> str:
    trace.ack(_C, 0, "+TERM")
    trace.ack(_D, 0, "+TERM no")
    trace.ack(_D, -1, "-NAK")
    return "CON-ACK-008"


def _reach_max_deliver(trace: TraceBuilder) -> str:
    trace.ack(_C, 0, "-NAK")
    pull(trace, 1, no_wait=True)
    for nth in (0, 1, 2):
        trace.ack(_D, nth)
    info(trace)
    trace.request_stream_info()
    trace.ack(_C, 0)
    return "CON-ACK-012"


def _delete_one_consumer(trace: TraceBuilder) -> str:
    trace.ack(_D, 0)
    trace.ask("CONSUMER.DELETE.%S.C")
    publish(trace, "a")
    return "STR-RET-006"


def _delete_all_consumers(trace: TraceBuilder) -> str:
    trace.ack(_C, 0)
    trace.ask("CONSUMER.DELETE.%S.C")
    trace.ask("CONSUMER.DELETE.%S.D")
    publish(trace, "a")
    return "STR-RET-006"


def _recreate_consumer(trace: TraceBuilder) -> str:
    trace.ack(_C, 0)
    trace.ask("CONSUMER.DELETE.%S.C")
    create_consumer(trace, _A)
    pull(trace, 3)
    return "STR-RET-003"


def _delete_messages(trace: TraceBuilder) -> str:
    delete(trace, 1)
    trace.ack(_C, 0)
    trace.ack(_D, 0)
    delete(trace, 4)
    return "CON-PRG-004"


def _purge_subject(trace: TraceBuilder) -> str:
    trace.ask("STREAM.PURGE.%S", {"filter": "%.a"})
    trace.ack(_C, -1)
    trace.ack(_D, -1)
    return "CON-PRG-003"


def _ack_and_request_next(trace: TraceBuilder) -> str:
    trace.ack(_C, 0, "+NXT 1")
    trace.ack(_D, -1, "+NXT")
    return "CON-ACK-009"


_SCENES: Final[Mapping[str, Callable[[TraceBuilder], str]]] = {
    "in-order": _ack_in_order,
    "backwards": _ack_in_reverse,
    "terminated": _terminate_messages,
    "given-up": _reach_max_deliver,
    "one-deleted": _delete_one_consumer,
    "all-deleted": _delete_all_consumers,
    "created-again": _recreate_consumer,
    "removed": _delete_messages,
    "purged-subject": _purge_subject,
    "next": _ack_and_request_next,
}
_EVENTS: Final = {
    "in-order": "messages are acked in order",
    "backwards": "messages are acked in reverse order",
    "terminated": "messages are terminated",
    "given-up": "a message gets a NAK and a later ack",
    "one-deleted": "one consumer is deleted",
    "all-deleted": "both consumers are deleted",
    "created-again": "one consumer is deleted and recreated",
    "removed": "other messages are deleted",
    "purged-subject": "a subject is purged",
    "next": "messages are acked with +NXT",
}
"""The phrase that describes each scenario in the title of a test case."""


def cases() -> Iterator[Case]:
    """Yield cases in which consumers cause messages to be removed under interest and work-queue retention.

    In most cases, the first of two consumers pulls two messages and the second consumer pulls all messages.
    """
    for number, acked in enumerate(product(range(3), repeat=3)):
        yield _build_delete_third_consumer_case(acked, ("memory", "file")[number % 2])
    yield _build_delete_after_ack_gap_case()
    yield from map(_max_deliver_ack_all_case, range(3))
    for retention, settings in (("interest", _INTERESTS), ("workqueue", _QUEUES)):
        for first, second in settings:
            for scene, act in _SCENES.items():
                for storage in ("memory", "file"):
                    if not _hits_known_bug(scene, first, second):
                        trace = TraceBuilder()
                        trace.create(retention=retention, storage=storage)
                        rule = _add_two_consumer_scenario_steps(trace, act, first, second)
                        kind = (
                            f"{retention}/{scene}/{label_fields(first) or 'all'}/{label_fields(second) or 'all'}/"
                            f"{storage}"
                        )
                        title = (
                            f"A stream with {retention} retention and two consumers retains the correct messages when "
                            f"{_EVENTS[scene]}."
                        )
                        yield trace.case(f"consumers/retention/{kind}", title, rule, _KEEPS[retention], "CON-POS-011")


def _build_delete_after_ack_gap_case() -> Case:
    trace = TraceBuilder()
    trace.create(retention="interest")
    create_consumer(trace)
    create_consumer(trace, {}, "D")
    publish(trace, "aaaa")
    pull(trace, 3)
    trace.ack(_C, 1)
    trace.ack(_C, 2)
    trace.ask("CONSUMER.DELETE.%S.D")
    trace.request_info_when_idle()
    title = "Deleting a consumer removes the messages that the remaining consumer has acked, even above its ack floor."
    return trace.case("consumers/retention/one-goes-behind-a-gap", title, "STR-RET-006")


def _max_deliver_ack_all_case(nth: int) -> Case:
    trace = TraceBuilder()
    trace.create(retention="interest")
    create_consumer(trace, {"ack_policy": "all", "max_deliver": 1, "ack_wait": ms(200)})
    publish(trace, "aaaaa")
    pull(trace, 3)
    trace.wait(500)
    trace.ack(_C, nth)
    trace.wait(60)
    info(trace)
    trace.request_stream_info()
    title = "An interest stream keeps messages that reached max_deliver on a consumer with ack policy all."
    return trace.case(f"consumers/retention/given-up-under-all/{nth}", title, "CON-ACK-016")


def _build_delete_third_consumer_case(acked: tuple[int, ...], storage: str) -> Case:
    """Build a case that deletes the last of three consumers. ``acked`` gives each consumer's number of acks."""
    trace = TraceBuilder()
    trace.create(retention="interest", storage=storage)
    for name in "CDE":
        create_consumer(trace, {}, name)
    publish(trace, "ab")
    for name, count in zip("CDE", acked, strict=True):
        pull(trace, 2, name)
        for nth in range(count):
            trace.ack(f"%S.{name}", nth)
    trace.ask("CONSUMER.DELETE.%S.E")
    trace.request_info_when_idle()
    info(trace, "C", "D")
    title = "Deleting a consumer of an interest stream removes exactly the messages that no other consumer needs."
    name = f"consumers/retention/interest/one-of-three-deleted/{''.join(map(str, acked))}/{storage}"
    return trace.case(name, title, "STR-RET-006", "STR-RET-005")


def _add_two_consumer_scenario_steps(
    trace: TraceBuilder, act: Callable[[TraceBuilder], str], first: Object, second: Object
) -> str:
    create_consumer(trace, first)
    create_consumer(trace, second, "D")
    publish(trace, "abcba")
    pull(trace, 2)
    pull(trace, 9, "D")
    rule = act(trace)
    info(trace, "C", "D")
    trace.request_stream_info()
    return rule


def _hits_known_bug(scene: str, first: Object, second: Object) -> bool:
    """Return whether a scenario triggers a known nats-server bug with these consumers.

    See docs/lists/nats-server-bugs.md.
    """
    if scene == "purged-subject" and any(wide in (first, second) for wide in _WIDE):
        return True
    removes = scene in {"removed", "purged-subject"}
    return removes and any(
        config.get("ack_policy") == "all" or config.get("deliver_policy") == "last_per_subject"
        for config in (first, second)
    )
