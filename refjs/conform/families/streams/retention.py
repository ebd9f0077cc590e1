"""Test cases for each retention policy, with messages that are acked, deleted or no longer of interest."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer
from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, Object, TraceBuilder

type Leaving = Callable[[TraceBuilder, Object], object]
"""A function that adds the steps that remove messages from a stream, given the stream's configuration."""

_RETENTIONS: Final = ("limits", "interest", "workqueue")
_MESSAGES: Final = ("%.a", "%.b", "%.a", "%.x.c")


def add_single_pull_steps(trace: TraceBuilder, name: str, count: int) -> None:
    """Fetch ``count`` messages with one pull request each.

    Each pull request asks for a single message, because the status that ends a larger batch differs between nats-server
    releases (CON-PUL-007).
    """
    for _ in range(count):
        trace.ask(f"CONSUMER.MSG.NEXT.%S.{name}", {"batch": 1, "no_wait": True})


def _make_fetch_and_ack_action(*steps: tuple[int, str]) -> Leaving:
    """Return an action that fetches three messages and then sends the acknowledgements listed in ``steps``."""

    def write(trace: TraceBuilder, _: Object) -> None:
        add_single_pull_steps(trace, "C", 3)
        for nth, text in steps:
            trace.ack("%S.C", nth, text)

    return write


def _make_request_action(endpoint: str, body: Json = None) -> Leaving:
    return lambda trace, _: trace.ask(endpoint, body)


def _make_stream_update_action(**changes: Json) -> Leaving:
    return lambda trace, config: trace.update(**{**config, **changes})


def _chain_actions(first: Leaving, second: Leaving) -> Leaving:
    def write(trace: TraceBuilder, config: Object) -> None:
        first(trace, config)
        second(trace, config)

    return write


LEAVING: Final[Mapping[str, Leaving]] = {
    "fetch": _make_fetch_and_ack_action(),
    "ack-first": _make_fetch_and_ack_action((0, "+ACK")),
    "ack-middle": _make_fetch_and_ack_action((2, "+ACK")),
    "ack-all": _make_fetch_and_ack_action(*((nth, "+ACK") for nth in range(3))),
    "ack-backwards": _make_fetch_and_ack_action(*((nth, "+ACK") for nth in (2, 1, 0))),
    "ack-twice": _make_fetch_and_ack_action((1, "+ACK"), (1, "+ACK")),
    "term": _make_fetch_and_ack_action((0, "+TERM"), (1, "+TERM why")),
    "in-progress": _make_fetch_and_ack_action((0, "+WPI")),
    "delete-first": _make_request_action("STREAM.MSG.DELETE.%S", {"seq": 1}),
    "delete-last": _make_request_action("STREAM.MSG.DELETE.%S", {"seq": 4}),
    "delete-pending": _chain_actions(
        _make_fetch_and_ack_action(), _make_request_action("STREAM.MSG.DELETE.%S", {"seq": 2})
    ),
    "ack-deleted": _chain_actions(
        _make_request_action("STREAM.MSG.DELETE.%S", {"seq": 2}), _make_fetch_and_ack_action((0, "+ACK"), (1, "+ACK"))
    ),
    "purge": _make_request_action("STREAM.PURGE.%S"),
    "purge-subject": _make_request_action("STREAM.PURGE.%S", {"filter": "%.a"}),
    "purge-up-to": _make_request_action("STREAM.PURGE.%S", {"seq": 3}),
    "purge-keep": _make_request_action("STREAM.PURGE.%S", {"keep": 1}),
    "purge-pending": _chain_actions(_make_fetch_and_ack_action(), _make_request_action("STREAM.PURGE.%S", {"keep": 1})),
    "rollup-subject": lambda trace, _: trace.publish("%.a", "r", headers={"Nats-Rollup": "sub"}),
    "rollup-all": lambda trace, _: trace.publish("%.a", "r", headers={"Nats-Rollup": "all"}),
    "delete-consumer": _make_request_action("CONSUMER.DELETE.%S.C"),
    "delete-consumer-pending": _chain_actions(
        _make_fetch_and_ack_action((0, "+ACK")), _make_request_action("CONSUMER.DELETE.%S.C")
    ),
    "narrow-filter": lambda trace, _: create_consumer(trace, {"filter_subject": "%.b"}),
    "max_msgs": _make_stream_update_action(max_msgs=2),
    "max_msgs_per_subject": _make_stream_update_action(max_msgs_per_subject=1),
    "other-subjects": _make_stream_update_action(subjects=["%.b"]),
    "to-limits": _make_stream_update_action(retention="limits"),
    "to-interest": _make_stream_update_action(retention="interest"),
    "to-workqueue": _make_stream_update_action(retention="workqueue"),
}
CONSUMERS: Final = {"one": (), "filtered": ("%.a",), "two": ("%.a", "%.b"), "none": None}
"""The filters of each set of consumers. An empty tuple means one unfiltered consumer, and None means no consumer."""
_CONSUMER_SETS: Final = {
    "one": "one unfiltered consumer",
    "filtered": "one filtered consumer",
    "two": "two filtered consumers",
    "none": "no consumers",
}
"""The phrase that describes each set of consumers in the title of a test case."""


def cases() -> Iterator[Case]:
    """Yield a case for each way of removing messages, under each retention policy and each set of consumers."""
    for number, (name, leaving) in enumerate(LEAVING.items()):
        for index, (retention, consumers) in enumerate(product(_RETENTIONS, CONSUMERS)):
            yield _removal_case(name, leaving, retention, consumers, STORAGES[(number + index) % 2])
    for retention, storage in product(_RETENTIONS, STORAGES):
        yield _acked_by_both_case(retention, storage)
        yield _late_consumer_case(retention, storage)
        yield _ack_policy_case(retention, storage, "all")
        yield _ack_policy_case(retention, storage, "none")


def _create_consumers(trace: TraceBuilder, consumers: str) -> None:
    filters = CONSUMERS[consumers]
    if filters is None:
        return
    if not filters:
        create_consumer(trace)
    for name, subject in zip("CD", filters, strict=False):
        create_consumer(trace, {"filter_subject": subject}, name)


def _publish_messages(trace: TraceBuilder) -> None:
    for number, subject in enumerate(_MESSAGES):
        trace.publish(subject, str(number))


def _removal_case(name: str, leaving: Leaving, retention: str, consumers: str, storage: str) -> Case:
    trace = TraceBuilder()
    config: Object = {"retention": retention, "allow_rollup_hdrs": True, "storage": storage}
    trace.create(**config)
    _create_consumers(trace, consumers)
    _publish_messages(trace)
    leaving(trace, config)
    trace.request_stream_info()
    trace.publish("%.a", "next")
    trace.request_stream_info()
    if consumers != "none" and name != "purge-pending":  # purge-pending leaves a nondeterministic position.
        trace.ask("CONSUMER.INFO.%S.C")
    path = f"streams/retention/{retention}/{name}/{consumers}/{storage}"
    title = f"The operation {name!r} is applied to a stream with {retention} retention and {_CONSUMER_SETS[consumers]}."
    return trace.case(path, title, *_RULES[retention], "STR-INF-002")


_RULES: Final = {
    "limits": ("STR-RET-008", "STR-MDEL-004"),
    "interest": ("STR-RET-005", "STR-RET-006", "STR-SEQ-002"),
    "workqueue": ("STR-RET-001", "STR-RET-003"),
}


def _acked_by_both_case(retention: str, storage: str) -> Case:
    """Build a case in which two consumers ack the same messages, if the retention policy allows both consumers.

    Under interest retention, a message is removed only after the second ack.
    """
    trace = TraceBuilder()
    trace.create(storage=storage, retention=retention)
    create_consumer(trace)
    create_consumer(trace, None, "D")
    _publish_messages(trace)
    for name in "CD":
        add_single_pull_steps(trace, name, 3)
        trace.ack(f"%S.{name}", 0)
        trace.ack(f"%S.{name}", 2)
        trace.request_stream_info()
    trace.ask("CONSUMER.DELETE.%S.D")
    trace.request_stream_info()
    path = f"streams/retention/{retention}/two-acks/{storage}"
    return trace.case(
        path,
        f"Two consumers try to acknowledge the same messages in a stream with {retention} retention.",
        *_RULES[retention],
    )


def _late_consumer_case(retention: str, storage: str) -> Case:
    """Build a case in which messages are published before any matching consumer exists."""
    trace = TraceBuilder()
    trace.create(storage=storage, retention=retention)
    _publish_messages(trace)
    trace.request_stream_info()
    create_consumer(trace, {"filter_subject": "%.b"})
    _publish_messages(trace)
    add_single_pull_steps(trace, "C", 3)
    trace.ack("%S.C", -1)
    trace.request_stream_info()
    create_consumer(trace, {"filter_subject": "%.a"}, "D")
    add_single_pull_steps(trace, "D", 3)
    trace.request_stream_info()
    path = f"streams/retention/{retention}/late-consumer/{storage}"
    return trace.case(
        path,
        f"A consumer is created after messages were published to a stream with {retention} retention.",
        *_RULES[retention],
    )


def _ack_policy_case(retention: str, storage: str, policy: str) -> Case:
    """Build a case for ack policy ``all``, in which acks are cumulative, or ``none``, in which no ack is needed."""
    trace = TraceBuilder()
    trace.create(storage=storage, retention=retention)
    create_consumer(trace, {"ack_policy": policy})
    _publish_messages(trace)
    add_single_pull_steps(trace, "C", 3)
    trace.request_stream_info()
    trace.ack("%S.C", 1)
    trace.request_stream_info()
    trace.ask("CONSUMER.INFO.%S.C")
    path = f"streams/retention/{retention}/ack-policy-{policy}/{storage}"
    title = f"A consumer with ack policy {policy} reads from a stream with {retention} retention."
    return trace.case(path, title, *_RULES[retention], "STR-RET-007")
