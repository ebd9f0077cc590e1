"""Test cases in which a timer starts before two restarts and fires after them.

A batch of traces delays each restart by an unknown time, and a slower run does not scale message TTLs. The cases
therefore read the state only after the timer must have fired, and then once more after a third restart.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import FAR, create_consumer, info, ms, publish
from refjs.conform.families.hunted.steps import add_idle_restart_steps, add_single_pull_steps
from refjs.conform.traces.builder import Case, TraceBuilder

_TIMER: Final = 3000
_TTL: Final = {"Nats-TTL": "3s"}
_ENDS: Final = ((False, False, False), (True, True, True), (False, True, False), (True, False, True))
_BETWEEN: Final[Mapping[str, Callable[[TraceBuilder], object]]] = {
    "nothing": lambda _: None,
    "a publish": lambda trace: trace.publish("%.c", "between"),
    "a delete": lambda trace: trace.ask("STREAM.MSG.DELETE.%S", {"seq": 1}, ""),
    "a purge": lambda trace: trace.ask("STREAM.PURGE.%S", {"filter": "%.b"}, ""),
}
"""The requests between the first two restarts. A removal gets no reply, because the timer may have fired already."""


def _max_age_scenario(trace: TraceBuilder) -> Iterator[None]:
    trace.create(storage="file", max_age=ms(_TIMER))
    publish(trace, "aba")
    yield
    trace.publish("%.a", "x", headers={"Nats-Expected-Last-Subject-Sequence": "0"})


def _make_ttl_scenario(*, is_late: bool) -> Callable[[TraceBuilder], Iterator[None]]:
    def scene(trace: TraceBuilder) -> Iterator[None]:
        trace.create(storage="file", allow_msg_ttl=not is_late)
        publish(trace, "b")
        if is_late:
            trace.update(storage="file", allow_msg_ttl=True)
        for subject, headers in (("%.a", _TTL), ("%.d", {"Nats-TTL": "1h"}), ("%.b", _TTL), ("%.a", _TTL)):
            trace.publish(subject, "x", headers=headers)
        yield
        trace.publish("%.a", "x", headers={"Nats-Expected-Last-Subject-Sequence": "0"})

    return scene


def _duplicate_window_scenario(trace: TraceBuilder) -> Iterator[None]:
    trace.create(storage="file", duplicate_window=ms(_TIMER))
    for subject in "ab":
        trace.publish(f"%.{subject}", "x", headers={"Nats-Msg-Id": subject})
    yield
    for subject in "abb":
        trace.publish(f"%.{subject}", "x", headers={"Nats-Msg-Id": subject})


def _last_msg_id_scenario(trace: TraceBuilder) -> Iterator[None]:
    trace.create(storage="file", duplicate_window=ms(_TIMER))
    for subject in "ad":
        trace.publish(f"%.{subject}", "x", headers={"Nats-Msg-Id": subject})
    yield
    trace.publish("%.a", "x", headers={"Nats-Expected-Last-Msg-Id": "d"})


def _pause_deadline_scenario(trace: TraceBuilder) -> Iterator[None]:
    trace.create(storage="file")
    publish(trace, "daa")
    create_consumer(trace, {"filter_subject": "%.a", "ack_wait": FAR})
    trace.ask("CONSUMER.PAUSE.%S.C", {"pause_until": f"{{@{_TIMER}}}"})
    yield
    add_single_pull_steps(trace, 1)


def _max_deliver_scenario(trace: TraceBuilder) -> Iterator[None]:
    trace.create(storage="file")
    publish(trace, "daa")
    create_consumer(trace, {"filter_subject": "%.a", "ack_wait": ms(_TIMER), "max_deliver": 1})
    add_single_pull_steps(trace, 1)
    yield
    add_single_pull_steps(trace, 2)
    info(trace)


_TIMERS: Final[Mapping[str, tuple[Callable[[TraceBuilder], Iterator[None]], str]]] = {
    "Messages reach max_age": (_max_age_scenario, "STR-LIM-010"),
    "Messages reach their TTL": (_make_ttl_scenario(is_late=False), "STR-TTL-001"),
    "Messages reach a TTL that an update allowed": (_make_ttl_scenario(is_late=True), "STR-TTL-001"),
    "Message IDs are forgotten": (_duplicate_window_scenario, "STR-DUP-002"),
    "The last message ID outlasts the duplicate window": (_last_msg_id_scenario, "STR-EXP-006"),
    "A pause ends": (_pause_deadline_scenario, "CON-PAU-001"),
    "A message reaches max_deliver": (_max_deliver_scenario, "CON-ACK-012"),
}
"""Each scenario starts its timer, yields for the restarts, and then checks the result."""


def cases() -> Iterator[Case]:
    """Yield a case for each timer, each request between the restarts and each pattern of kills."""
    for (event, (scene, rule)), (between, send), kills in product(_TIMERS.items(), _BETWEEN.items(), _ENDS):
        trace = TraceBuilder()
        for _ in scene(trace):
            add_idle_restart_steps(trace, kill=kills[0])
            send(trace)
            add_idle_restart_steps(trace, kill=kills[1])
            trace.wait(_TIMER + 500)
            trace.request_stream_info()
            add_idle_restart_steps(trace, kill=kills[2])
            trace.request_stream_info()
        ends = ",".join("kill" if kill else "stop" for kill in kills)
        yield trace.case(f"deadlines/{event}/{between}/{ends}", f"{event} after several restarts.", rule, "STR-SEQ-004")
