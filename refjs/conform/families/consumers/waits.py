"""Test cases for consumer timers, including redeliveries and the expiry of pull requests, pauses and pins.

Every consumer timer fires at least 150 ms before or after any test step and any other timer. The 150 ms margin keeps
the test results stable on a busy machine.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from refjs.conform.families.consumers.requests import (
    FAR,
    create_consumer,
    delete,
    info,
    label_fields,
    ms,
    publish,
    pull,
)
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_OWNER: Final = "%S.C"
_INBOX: Final = "%d.C"
_WAITS: Final[Sequence[tuple[int, Object]]] = (
    (0, {"ack_wait": ms(300)}),
    (1, {"backoff": [ms(300)]}),
    (2, {"backoff": [ms(300), ms(700)]}),
)
"""The ack timeout settings to test, each paired with its number of backoff intervals.

A consumer's ``max_deliver`` must be at least its number of backoff intervals.
"""
_MOST: Final = (-1, 1, 2, 3)
_RETENTIONS: Final = ("limits", "workqueue", "interest")
_WAYS: Final = {"asks-late": "a later pull request", "waits": "a waiting pull request", "push": "a push subscriber"}
_LATE: Final = {"ack": "+ACK", "nak": "-NAK", "delay": '-NAK {"delay":2000000000}', "term": "+TERM", "working": "+WPI"}


def _do_nothing(trace: TraceBuilder) -> None:
    del trace


def _ack_one(trace: TraceBuilder) -> None:
    trace.ack(_OWNER, 1)


def _nak_first_delivery(trace: TraceBuilder) -> None:
    trace.ack(_OWNER, 0, "-NAK")


def _nak_with_delay(trace: TraceBuilder) -> None:
    trace.ack(_OWNER, 0, "-NAK 900ms")


def _ack_in_progress(trace: TraceBuilder) -> None:
    trace.wait(150)
    trace.ack(_OWNER, 0, "+WPI")


def _delete_first_message(trace: TraceBuilder) -> None:
    delete(trace, 1)


_ACTS: Final[Mapping[str, Callable[[TraceBuilder], None]]] = {
    "silence": _do_nothing,
    "one-acked": _ack_one,
    "refused": _nak_first_delivery,
    "refused-for-a-while": _nak_with_delay,
    "in-progress": _ack_in_progress,
    "deleted": _delete_first_message,
}


def cases() -> Iterator[Case]:
    """Yield redelivery cases for each way of not acknowledging a message, followed by cases for other timers."""
    for name, act in _ACTS.items():
        for least, limits in _WAITS:
            for most in _MOST:
                for way in _WAYS:
                    if most == -1 or most >= least:
                        yield _stored_after_redelivery_case(name, act, {**limits, "max_deliver": most}, way)
    yield from (_ack_after_ack_wait_case(name, nth) for name in _LATE for nth in (0, 1))
    for name, scene in _SCENES.items():
        trace = TraceBuilder()
        trace.create()
        rules = scene(trace)
        info(trace)
        yield trace.case(f"consumers/waits/{name}", _TITLES[name], *rules)


def _ack_after_ack_wait_case(name: str, nth: int) -> Case:
    trace = TraceBuilder()
    trace.create()
    create_consumer(trace, {"ack_wait": ms(600)})
    publish(trace, "ab")
    pull(trace, 2)
    trace.wait(800)
    trace.ack(_OWNER, nth, _LATE[name])
    trace.wait(60)
    pull(trace, 2, no_wait=True)
    info(trace)
    title = "A late acknowledgement takes effect if the message is due for redelivery but has not been redelivered yet."
    return trace.case(f"consumers/waits/answered-when-due/{name}/{nth}", title, "CON-ACK-005", "CON-ACK-010")


def _stored_after_redelivery_case(name: str, act: Callable[[TraceBuilder], None], config: Object, way: str) -> Case:
    """Build a case which checks that a message stays stored after it is redelivered or reaches ``max_deliver``."""
    retention = _RETENTIONS[len(label_fields(config) + way + name) % len(_RETENTIONS)]
    trace = TraceBuilder()
    trace.create(retention=retention)
    trace.subscribe_to_advisories()
    if way == "push":
        trace.subscribe(_INBOX)
        config = {**config, "deliver_subject": _INBOX}
    create_consumer(trace, config)
    publish(trace, "ab")
    if way != "push":
        pull(trace, 2 if way == "asks-late" else 9)
    act(trace)
    trace.wait(500)
    info(trace)
    if way == "asks-late":
        pull(trace, 2)
    trace.ack(_OWNER, 0)
    info(trace)
    trace.request_stream_info()
    name = f"consumers/waits/redelivery/{name}/{label_fields(config)}/{way}"
    title = f"An unacknowledged message is redelivered to {_WAYS[way]}, up to the max_deliver limit."
    return trace.case(name, title, "CON-ACK-010", "CON-ACK-011", "CON-ACK-012", "CON-POS-010")


# -- other timers


def _let_pull_expire(trace: TraceBuilder) -> tuple[str, ...]:
    create_consumer(trace)
    publish(trace, "a")
    pull(trace, 3, expires=ms(300))
    pull(trace, 1, expires=ms(300), max_bytes=1000)
    trace.wait(500)
    publish(trace, "a")
    return ("CON-PUL-006", "CON-PUL-004")


def _pull_with_heartbeats(trace: TraceBuilder) -> tuple[str, ...]:
    create_consumer(trace)
    pull(trace, 2, expires=ms(1000), idle_heartbeat=ms(400))
    trace.wait(600)
    publish(trace, "a")
    trace.wait(600)
    return ("CON-PUL-010", "CON-PUL-006")


def _pull_no_wait_with_expiry(trace: TraceBuilder) -> tuple[str, ...]:
    create_consumer(trace)
    pull(trace, 2, expires=ms(400), no_wait=True)
    pull(trace, 2, expires=ms(700), no_wait=True)
    trace.wait(200)
    publish(trace, "a")
    trace.wait(800)
    return ("CON-PUL-008", "CON-PUL-007")


def _wait_at_max_ack_pending(trace: TraceBuilder) -> tuple[str, ...]:
    create_consumer(trace, {"max_ack_pending": 1, "ack_wait": ms(400), "max_deliver": 2})
    publish(trace, "ab")
    pull(trace, 5, expires=FAR)
    trace.wait(1100)
    return ("CON-DLV-007", "CON-ACK-012")


def _ack_after_max_deliver(trace: TraceBuilder) -> tuple[str, ...]:
    create_consumer(trace, {"ack_wait": ms(300), "max_deliver": 1})
    publish(trace, "ab")
    pull(trace, 2)
    trace.wait(500)
    info(trace)
    for text in ("-NAK", "+WPI", "+ACK", "+TERM"):
        trace.ack(_OWNER, 0, text)
    return ("CON-ACK-016", "CON-ACK-012")


def _ack_all_after_ack_wait(trace: TraceBuilder) -> tuple[str, ...]:
    create_consumer(trace, {"ack_policy": "all", "ack_wait": ms(300)})
    publish(trace, "abc")
    pull(trace, 3)
    trace.wait(500)
    pull(trace, 1)
    trace.ack(_OWNER, -1)
    trace.ack(_OWNER, 1)
    return ("CON-ACK-004", "CON-ACK-014")


def _shorten_ack_wait(trace: TraceBuilder) -> tuple[str, ...]:
    create_consumer(trace, {"ack_wait": ms(900)})
    publish(trace, "a")
    pull(trace, 5)
    trace.wait(150)
    create_consumer(trace, {"ack_wait": ms(400)})
    trace.wait(500)
    return ("CON-CFG-034", "CON-ACK-010")


def _let_pull_pause_end(trace: TraceBuilder) -> tuple[str, ...]:
    trace.subscribe_to_advisories()
    publish(trace, "a")
    create_consumer(trace, {"pause_until": "{@600}"})
    pull(trace, 2)
    pull(trace, 1, expires=ms(250))
    trace.wait(300)
    info(trace)
    trace.wait(500)
    return ("CON-PAU-002", "CON-PAU-003")


def _let_push_pause_end(trace: TraceBuilder) -> tuple[str, ...]:
    trace.subscribe_to_advisories()
    trace.subscribe(_INBOX)
    create_consumer(trace, {"deliver_subject": _INBOX, "pause_until": "{@600}"})
    publish(trace, "ab")
    info(trace)
    trace.wait(700)
    return ("CON-PAU-002", "CON-PAU-003")


def _let_pin_expire(trace: TraceBuilder) -> tuple[str, ...]:
    trace.subscribe_to_advisories()
    grouped: Object = {"priority_policy": "pinned_client", "priority_groups": ["g"], "priority_timeout": ms(400)}
    create_consumer(trace, grouped)
    publish(trace, "ab")
    pull(trace, 1, group="g")
    pull(trace, 2, group="g")
    info(trace)
    trace.wait(650)
    publish(trace, "a")
    return ("CON-PRI-004", "CON-PRI-003")


def _keep_pin_alive(trace: TraceBuilder) -> tuple[str, ...]:
    trace.subscribe_to_advisories()
    grouped: Object = {"priority_policy": "pinned_client", "priority_groups": ["g"], "priority_timeout": ms(500)}
    create_consumer(trace, grouped)
    publish(trace, "ab")
    pull(trace, 1, group="g")
    pull(trace, 2, group="g")
    trace.wait(250)
    pull(trace, 1, group="g", id="{pin}")
    trace.wait(300)
    info(trace)
    trace.wait(400)
    return ("CON-PRI-004", "CON-PRI-003")


def _await_push_heartbeats(trace: TraceBuilder) -> tuple[str, ...]:
    lane = trace.subscribe(_INBOX)
    create_consumer(trace, {"deliver_subject": _INBOX, "idle_heartbeat": ms(400), "flow_control": True})
    publish(trace, "a")
    trace.wait(600)
    publish(trace, "b")
    trace.unsubscribe(lane)
    return ("CON-PSH-003",)


def _consume_from_start_time(trace: TraceBuilder) -> tuple[str, ...]:
    publish(trace, "ab")
    trace.wait(400)
    publish(trace, "ca")
    start: Object = {"deliver_policy": "by_start_time", "opt_start_time": "{@250}"}
    create_consumer(trace, start)
    create_consumer(trace, {**start, "filter_subject": "%.b"}, "D")
    create_consumer(trace, {**start, "filter_subject": "%.a"}, "E")
    pull(trace, 5, no_wait=True)
    pull(trace, 5, "E", no_wait=True)
    info(trace, "D", "E")
    return ("CON-POS-005", "CON-POS-009")


def _leave_consumers_inactive(trace: TraceBuilder) -> tuple[str, ...]:
    for name, config in {"C": {}, "D": {"inactive_threshold": ms(200)}, "E": {"inactive_threshold": FAR}}.items():
        create_consumer(trace, {**config, "durable_name": None if name == "E" else name}, name)
    trace.wait(1400)
    trace.ask("CONSUMER.NAMES.%S")
    return ("CON-INA-001", "CON-INA-002")


def _idle_with_waiting_pull(trace: TraceBuilder) -> tuple[str, ...]:
    create_consumer(trace, {"inactive_threshold": ms(400)})
    pull(trace, 1, expires=FAR)
    trace.wait(1500)
    trace.ask("CONSUMER.NAMES.%S")
    return ("CON-INA-001",)


def _let_messages_expire(trace: TraceBuilder) -> tuple[str, ...]:
    trace.ask("STREAM.CREATE.%T", {"name": "%T", "subjects": ["t%.>"], "storage": "memory", "max_age": ms(500)})
    for subject in ("t%.a", "t%.b"):
        trace.publish(subject, "x")
    config: Object = {"durable_name": "C", "ack_policy": "explicit"}
    trace.ask("CONSUMER.CREATE.%T.C", {"stream_name": "%T", "config": config})
    trace.ask("CONSUMER.MSG.NEXT.%T.C", {"batch": 1})
    trace.wait(1000)
    trace.ask("CONSUMER.INFO.%T.C")
    create_consumer(trace)
    return ("CON-PRG-004", "CON-PRG-005")


_SCENES: Final[Mapping[str, Callable[[TraceBuilder], tuple[str, ...]]]] = {
    "request-expires": _let_pull_expire,
    "request-has-heartbeats": _pull_with_heartbeats,
    "request-waits-for-the-first": _pull_no_wait_with_expiry,
    "room-comes-late": _wait_at_max_ack_pending,
    "late-ack": _ack_after_max_deliver,
    "late-ack-of-all": _ack_all_after_ack_wait,
    "new-ack-wait": _shorten_ack_wait,
    "pause-ends": _let_pull_pause_end,
    "pause-of-push-ends": _let_push_pause_end,
    "pin-ends": _let_pin_expire,
    "pin-is-kept": _keep_pin_alive,
    "push-heartbeats": _await_push_heartbeats,
    "start-time": _consume_from_start_time,
    "unused": _leave_consumers_inactive,
    "unused-but-asked": _idle_with_waiting_pull,
    "message-ages": _let_messages_expire,
}
_TITLES: Final = {
    "request-expires": "A pull request expires before its batch is complete.",
    "request-has-heartbeats": "A waiting pull request receives idle heartbeats until it expires.",
    "request-waits-for-the-first": "A pull request with both no_wait and expires waits for its first message.",
    "room-comes-late": "A message that reaches max_deliver no longer counts towards max_ack_pending.",
    "late-ack": "Acknowledgements arrive for a message that has already reached max_deliver.",
    "late-ack-of-all": "A consumer with ack policy all receives acks after ack_wait has elapsed.",
    "new-ack-wait": "An update shortens ack_wait while a message is pending.",
    "pause-ends": "A pull consumer resumes delivery when its pause ends.",
    "pause-of-push-ends": "A push consumer resumes delivery when its pause ends.",
    "pin-ends": "A pinned client loses its pin after priority_timeout elapses.",
    "pin-is-kept": "A pinned client keeps its pin by pulling before priority_timeout elapses.",
    "push-heartbeats": "An idle push consumer sends heartbeats.",
    "start-time": "Consumers start at a time that lies between two publishes.",
    "unused": "An unused consumer is deleted after its inactive_threshold elapses.",
    "unused-but-asked": "A waiting pull request keeps a consumer alive beyond its inactive_threshold.",
    "message-ages": "A consumer's pending and undelivered messages reach the stream's max_age.",
}
"""The title of the test case for each scenario."""
