"""Test cases for the recipients, redeliveries and pending acks of push consumers, with each consumer option.

The push consumers in this module have such a long heartbeat interval that they never send a heartbeat. Heartbeats are
tested in the module ``waits``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from refjs.conform.families.consumers.requests import (
    FAR,
    create_consumer,
    delete,
    info,
    label_fields,
    publish,
    pull,
)
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_INBOX: Final = "%d.C"
_OWNER: Final = "%S.C"

OPTIONS: Final[tuple[Object, ...]] = (
    {},
    {"ack_policy": "all"},
    {"ack_policy": "none"},
    {"max_ack_pending": 1},
    {"max_ack_pending": 2},
    {"max_deliver": 1},
    {"max_deliver": 2},
    {"headers_only": True},
    {"filter_subject": "%.a"},
    {"filter_subjects": ["%.a", "%.c"]},
    {"deliver_policy": "last_per_subject", "filter_subject": "%.*"},
    {"deliver_policy": "new"},
    {"sample_freq": "100"},
    {"rate_limit_bps": 1 << 40},
    {"flow_control": True, "idle_heartbeat": FAR},
    {"mem_storage": True},
    {"backoff": [FAR]},
)


def _subscribe_before_create(trace: TraceBuilder, config: Object) -> str:
    trace.subscribe(_INBOX)
    create_consumer(trace, config)
    publish(trace, "ab")
    trace.ack(_OWNER, 1)
    return "CON-PSH-001"


def _subscribe_after_create(trace: TraceBuilder, config: Object) -> str:
    create_consumer(trace, config)
    info(trace)
    trace.subscribe(_INBOX)
    info(trace)
    trace.ack(_OWNER, 0)
    return "CON-PSH-002"


def _nak_messages(trace: TraceBuilder, config: Object) -> str:
    create_consumer(trace, config)
    trace.subscribe(_INBOX)
    trace.ack(_OWNER, 1, "-NAK")
    info(trace)
    trace.ack(_OWNER, -1, "-NAK")
    trace.ack(_OWNER, 0)
    return "CON-ACK-005"


def _terminate_messages(trace: TraceBuilder, config: Object) -> str:
    create_consumer(trace, config)
    trace.subscribe(_INBOX)
    trace.ack(_OWNER, 0, "+TERM")
    trace.ack(_OWNER, -1, "+TERM no")
    return "CON-ACK-008"


def _unsubscribe_and_resubscribe(trace: TraceBuilder, config: Object) -> str:
    create_consumer(trace, config)
    lane = trace.subscribe(_INBOX)
    trace.unsubscribe(lane)
    publish(trace, "ac")
    info(trace)
    trace.subscribe(_INBOX)
    return "CON-PSH-002"


def _delete_messages(trace: TraceBuilder, config: Object) -> str:
    create_consumer(trace, config)
    delete(trace, 2)
    trace.subscribe(_INBOX)
    delete(trace, 1)
    publish(trace, "a")
    return "CON-PRG-005"


def _subscribe_twice(trace: TraceBuilder, config: Object) -> str:
    trace.subscribe(_INBOX)
    trace.subscribe(_INBOX)
    create_consumer(trace, config)
    trace.subscribe("%d.*")
    publish(trace, "a")
    return "CON-PSH-001"


def _use_deliver_group(trace: TraceBuilder, config: Object) -> str:
    create_consumer(trace, {**config, "deliver_group": "g"})
    trace.subscribe(_INBOX)
    info(trace)
    trace.subscribe(_INBOX, "h")
    info(trace)
    trace.subscribe(_INBOX, "g")
    publish(trace, "a")
    return "CON-PSH-002"


def _change_deliver_subject(trace: TraceBuilder, config: Object) -> str:
    create_consumer(trace, config)
    trace.subscribe("%d.D")
    create_consumer(trace, {**config, "deliver_subject": "%d.D"})
    publish(trace, "a")
    create_consumer(trace, config)
    pull(trace)
    return "CON-CFG-037"


_SCENES: Final[Mapping[str, Callable[[TraceBuilder, Object], str]]] = {
    "subscribed-first": _subscribe_before_create,
    "subscribed-later": _subscribe_after_create,
    "refused": _nak_messages,
    "terminated": _terminate_messages,
    "left-and-back": _unsubscribe_and_resubscribe,
    "removed-meanwhile": _delete_messages,
    "two-subscribers": _subscribe_twice,
    "group": _use_deliver_group,
    "moved": _change_deliver_subject,
}
_EVENTS: Final = {
    "subscribed-first": "a client subscribes before the consumer is created",
    "subscribed-later": "a client subscribes after the consumer is created",
    "refused": "a client sends NAKs",
    "terminated": "a client terminates messages",
    "left-and-back": "a client unsubscribes and subscribes again",
    "removed-meanwhile": "undelivered and pending messages are deleted",
    "two-subscribers": "its deliver subject has several subscribers",
    "group": "it delivers to a queue group",
    "moved": "an update changes its deliver subject",
}
"""The phrase that describes each scenario in the title of a test case."""


def cases() -> Iterator[Case]:
    """Yield a case for each scenario with each consumer option."""
    for scene, act in _SCENES.items():
        for number, options in enumerate(OPTIONS):
            if not _hits_known_bug(scene, options):
                trace = TraceBuilder()
                trace.create(storage=("file", "memory")[number % 2])
                trace.subscribe_to_advisories()
                publish(trace, "abca")
                rule = act(trace, {"deliver_subject": _INBOX, **options})
                info(trace)
                title = f"A push consumer behaves correctly when {_EVENTS[scene]}."
                yield trace.case(
                    f"consumers/push/{scene}/{label_fields(options) or 'plain'}",
                    title,
                    rule,
                    "CON-PSH-001",
                    "CON-POS-010",
                )


def _hits_known_bug(scene: str, options: Object) -> bool:
    """Return whether the case hits a known nats-server bug when a pending or undelivered message is removed."""
    return scene == "removed-meanwhile" and (
        options.get("ack_policy") == "all" or options.get("deliver_policy") == "last_per_subject"
    )
