"""Test cases in which steady traffic arrives while a timer runs, and which check the state after the timer has fired.

A server that restarts a timer on each message never fires it. No state is read within 150 ms of a deadline.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import FAR, create_consumer, info, ms, publish, pull
from refjs.conform.families.hunted.steps import add_single_pull_steps
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_TIMER: Final = 600
_GAP: Final = 100
_BEATS: Final = 9
"""The number of bursts of traffic, which together outlast the timer."""

_TRAFFIC: Final[Mapping[str, Callable[[TraceBuilder], object]]] = {
    "publishes": lambda trace: trace.publish("%.b", "x"),
    "publishes with IDs": lambda trace: trace.publish("%.b", "x", headers={"Nats-Msg-Id": trace.lane("id")}),
    "publishes with TTLs": lambda trace: trace.publish("%.b", "x", headers={"Nats-TTL": "1h"}),
    "refused publishes": lambda trace: trace.publish("%.b", "x", headers={"Nats-Expected-Stream": "OTHER"}),
    "purges of another subject": lambda trace: trace.ask("STREAM.PURGE.%S", {"filter": "%.c"}),
    "new consumers": lambda trace: create_consumer(trace, {"filter_subject": "%.c"}, trace.lane("D")),
}


def _max_age_scenario(trace: TraceBuilder) -> Iterator[None]:
    trace.create(max_age=ms(_TIMER))
    publish(trace, "a")
    yield
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.a"})
    trace.publish("%.a", "x", headers={"Nats-Expected-Last-Subject-Sequence": "0"})


def _make_ttl_scenario(storage: str) -> Callable[[TraceBuilder], Iterator[None]]:
    def scene(trace: TraceBuilder) -> Iterator[None]:
        trace.create(storage=storage, allow_msg_ttl=True)
        trace.publish("%.a", "x", headers={"Nats-TTL": "1s"})
        yield
        trace.wait(_TIMER // 2)  # A slower run does not scale a TTL, which must have passed at any speed.
        trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.a"})

    return scene


def _duplicate_window_scenario(trace: TraceBuilder) -> Iterator[None]:
    trace.create(duplicate_window=ms(_TIMER))
    trace.publish("%.a", "x", headers={"Nats-Msg-Id": "first"})
    yield
    for _ in range(2):
        trace.publish("%.a", "x", headers={"Nats-Msg-Id": "first"})


def _make_ack_wait_scenario(max_deliver: int) -> Callable[[TraceBuilder], Iterator[None]]:
    def scene(trace: TraceBuilder) -> Iterator[None]:
        trace.create()
        publish(trace, "a")
        create_consumer(trace, {"filter_subject": "%.a", "ack_wait": ms(_TIMER), "max_deliver": max_deliver})
        pull(trace)
        yield
        publish(trace, "a")
        add_single_pull_steps(trace, 2)
        info(trace)

    return scene


def _pull_expiry_scenario(trace: TraceBuilder) -> Iterator[None]:
    trace.create()
    create_consumer(trace, {"filter_subject": "%.a", "ack_wait": FAR, "max_waiting": 1})
    pull(trace, expires=ms(_TIMER))
    yield
    publish(trace, "a")
    pull(trace)


def _inactivity_scenario(trace: TraceBuilder) -> Iterator[None]:
    trace.create()
    create_consumer(trace, {"filter_subject": "%.a", "inactive_threshold": ms(_TIMER // 4)})
    yield
    trace.wait(2 * _TIMER)  # nats-server adds up to a second to the threshold.
    info(trace)
    create_consumer(trace, {"filter_subject": "%.a"})


_TIMERS: Final[Mapping[str, tuple[Callable[[TraceBuilder], Iterator[None]], str]]] = {
    "A message expires": (_max_age_scenario, "STR-LIM-010"),
    "A message in memory reaches its TTL": (_make_ttl_scenario("memory"), "STR-TTL-001"),
    "A message in a file reaches its TTL": (_make_ttl_scenario("file"), "STR-TTL-001"),
    "A message ID is forgotten": (_duplicate_window_scenario, "STR-DUP-002"),
    "A message is redelivered": (_make_ack_wait_scenario(2), "CON-ACK-010"),
    "A message reaches max_deliver": (_make_ack_wait_scenario(1), "CON-ACK-012"),
    "A pull request expires": (_pull_expiry_scenario, "CON-PUL-003"),
    "An idle consumer is deleted": (_inactivity_scenario, "CON-INA-001"),
}
"""Each scenario starts its timer, yields for the traffic, and then checks the result."""


_REARMING: Final[Mapping[str, tuple[Object, Mapping[str, str], str]]] = {
    "A message expires": ({"max_age": ms(_TIMER)}, {}, "STR-LIM-010"),
    "A message reaches its TTL": ({"allow_msg_ttl": True}, {"Nats-TTL": "1s"}, "STR-TTL-001"),
    "A schedule fires": (
        {"allow_msg_schedules": True},
        {"Nats-Schedule": "@at 2020-01-01T00:00:00Z", "Nats-Schedule-Target": "%.target"},
        "STR-SCH-001",
    ),
}
"""The stream settings and the headers with which every publish starts a timer, and the rule for that timer."""
_DENSE: Final = 140
"""The number of publishes without a pause, which together outlast the timer."""


def _rearmed_timer_case(event: str, storage: str) -> Case:
    """Build a case in which each publish starts the same kind of timer, at shorter intervals than a server's tick."""
    config, headers, rule = _REARMING[event]
    trace = TraceBuilder()
    trace.create(storage=storage, **config)
    trace.publish("%.first", "x", headers=headers)
    trace.wait(1)  # The pause makes a hunt play the case on schedule.
    for number in range(_DENSE):
        trace.publish(f"%.later{number}", "x", "", headers=headers)
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.first"})
    return trace.case(f"traffic/{event}/dense/{storage}", f"{event} on time while others follow closely.", rule)


_REMOVALS: Final[Mapping[str, tuple[Object, Callable[[TraceBuilder], object]]]] = {
    "max_age": ({"max_age": ms(2 * _TIMER)}, lambda trace: trace.wait(2 * _TIMER)),
    "max_msgs": ({"max_msgs": 1}, lambda trace: trace.publish("%.b", "x")),
    "a delete": ({}, lambda trace: trace.ask("STREAM.MSG.DELETE.%S", {"seq": 1})),
    "a purge": ({}, lambda trace: trace.ask("STREAM.PURGE.%S")),
}
"""The stream settings and the step for each way in which a stream loses its first message."""


def _max_deliver_removal_case(removal: str, retention: str) -> Case:
    """Build a case in which a consumer gives up on a message, and the stream removes the message later."""
    config, remove = _REMOVALS[removal]
    trace = TraceBuilder()
    trace.create(retention=retention, **config)
    create_consumer(trace, {"filter_subject": "%.a", "ack_wait": ms(_TIMER // 4), "max_deliver": 2})
    publish(trace, "a")
    for _ in range(3):
        add_single_pull_steps(trace, 1)
        trace.wait(_TIMER // 2)
    remove(trace)
    trace.wait(_GAP)
    trace.request_stream_info()
    info(trace)
    title = f"A consumer forgets a message that reached max_deliver after {removal} removes the message."
    return trace.case(f"traffic/given up/{removal}/{retention}", title, "CON-ACK-012")


def cases() -> Iterator[Case]:
    """Yield a case for each timer and each kind of traffic, and for each removal of a message after max_deliver."""
    yield from (_max_deliver_removal_case(*each) for each in product(_REMOVALS, ("limits", "workqueue", "interest")))
    yield from (_rearmed_timer_case(event, storage) for event, storage in product(_REARMING, ("memory", "file")))
    for (event, (scene, rule)), (kind, send) in product(_TIMERS.items(), _TRAFFIC.items()):
        trace = TraceBuilder()
        for _ in scene(trace):
            for _ in range(_BEATS):
                trace.wait(_GAP)
                send(trace)
        yield trace.case(f"traffic/{event}/{kind}", f"{event} on time during steady {kind}.", rule)
