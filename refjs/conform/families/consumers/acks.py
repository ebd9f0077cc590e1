"""Test cases that send every kind of acknowledgement and then check the consumer's counters.

The acknowledgements arrive in order, out of order, twice, late, or for removed messages. Each scenario runs with
several combinations of ack policy and retention policy.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer, delete, info, publish, pull
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_TEXTS: Final[Mapping[str, str]] = {
    "ack": "+ACK",
    "empty": "",
    "ok": "+OK",
    "nak": "-NAK",
    "nak-json": '-NAK {"delay":3600000000000}',
    "nak-duration": "-NAK 1h",
    "nak-nonsense": "-NAK soon",
    "progress": "+WPI",
    "term": "+TERM",
    "term-reason": "+TERM too old",
    "next": "+NXT",
    "next-2": "+NXT 2",
    "next-json": '+NXT {"batch":2,"no_wait":true}',
    "unknown": "+ack",
}
_RULES: Final[Mapping[str, str]] = {
    "ack": "CON-ACK-001",
    "empty": "CON-ACK-001",
    "ok": "CON-ACK-001",
    "unknown": "CON-ACK-001",
    "nak": "CON-ACK-005",
    "nak-json": "CON-ACK-005",
    "nak-duration": "CON-ACK-005",
    "nak-nonsense": "CON-ACK-005",
    "progress": "CON-ACK-007",
    "term": "CON-ACK-008",
    "term-reason": "CON-ACK-008",
    "next": "CON-ACK-009",
    "next-2": "CON-ACK-009",
    "next-json": "CON-ACK-009",
}
_OWNER: Final = "%S.C"


def _ack_first_delivery(trace: TraceBuilder, text: str) -> None:
    trace.ack(_OWNER, 0, text)


def _ack_middle_delivery(trace: TraceBuilder, text: str) -> None:
    trace.ack(_OWNER, 1, text)


def _ack_last_delivery(trace: TraceBuilder, text: str) -> None:
    trace.ack(_OWNER, -1, text)


def _ack_twice(trace: TraceBuilder, text: str) -> None:
    trace.ack(_OWNER, 1, text)
    trace.ack(_OWNER, 1, text)


def _ack_in_reverse(trace: TraceBuilder, text: str) -> None:
    for nth in (2, 1, 0):
        trace.ack(_OWNER, nth, text)


def _ack_already_acked(trace: TraceBuilder, text: str) -> None:
    trace.ack(_OWNER, 1)
    trace.ack(_OWNER, 1, text)


def _ack_below_floor(trace: TraceBuilder, text: str) -> None:
    trace.ack(_OWNER, 0)
    trace.ack(_OWNER, 1)
    trace.ack(_OWNER, 0, text)


def _delete_message_then_ack(trace: TraceBuilder, text: str) -> None:
    delete(trace, 2)
    trace.ack(_OWNER, 1, text)


def _purge_messages_then_ack(trace: TraceBuilder, text: str) -> None:
    trace.ask("STREAM.PURGE.%S", {"seq": 3})
    trace.ack(_OWNER, 0, text)
    trace.ack(_OWNER, 2, text)


def _ack_via_first_delivery_subject(trace: TraceBuilder, text: str) -> None:
    """Respond to a redelivered message by using the ack subject of its first delivery."""
    trace.ack(_OWNER, 1, "-NAK")
    pull(trace)
    trace.ack(_OWNER, 1, text)


def _ack_last_after_redelivery(trace: TraceBuilder, text: str) -> None:
    """Respond to the last message after the first message has been redelivered."""
    trace.ack(_OWNER, 0, "-NAK")
    pull(trace)
    trace.ack(_OWNER, 2, text)


def _nak_then_ack_redelivery(trace: TraceBuilder, text: str) -> None:
    trace.ack(_OWNER, 1, "-NAK")
    pull(trace)
    trace.ack(_OWNER, -1, text)


_SCENES: Final[Mapping[str, Callable[[TraceBuilder, str], None]]] = {
    "first": _ack_first_delivery,
    "middle": _ack_middle_delivery,
    "last": _ack_last_delivery,
    "twice": _ack_twice,
    "backwards": _ack_in_reverse,
    "after-ack": _ack_already_acked,
    "behind-floor": _ack_below_floor,
    "deleted": _delete_message_then_ack,
    "purged": _purge_messages_then_ack,
    "redelivered": _ack_via_first_delivery_subject,
    "beside-redelivered": _ack_last_after_redelivery,
    "second-delivery": _nak_then_ack_redelivery,
}
_SETTINGS: Final[Sequence[Object]] = (
    {"retention": "limits", "ack_policy": "explicit"},
    {"retention": "limits", "ack_policy": "all"},
    {"retention": "limits", "ack_policy": "none"},
    {"retention": "workqueue", "ack_policy": "explicit"},
    {"retention": "interest", "ack_policy": "explicit"},
    {"retention": "interest", "ack_policy": "all"},
)
_ONCE: Final[Object] = {"retention": "limits", "ack_policy": "explicit", "max_deliver": 1}
"""The settings of a consumer that delivers each message only once."""
_OF_ONCE: Final = ("ack", "nak", "progress", "term")
_WHEN: Final = {
    "first": "for the first pending message",
    "middle": "for the second of three pending messages",
    "last": "for the last pending message",
    "twice": "twice for the same message",
    "backwards": "for three messages in reverse order",
    "after-ack": "for a message that was already acked",
    "behind-floor": "for a message below the ack floor",
    "deleted": "for a deleted message",
    "purged": "for a purged message and a remaining message",
    "redelivered": "for the first delivery of a redelivered message",
    "beside-redelivered": "for one message after another message was redelivered",
    "second-delivery": "for the second delivery of a message",
}
"""The phrase that describes each scenario in the title of a test case."""


def cases() -> Iterator[Case]:
    """Yield a case for each kind of acknowledgement in each scenario, alternating memory and file storage."""
    number = 0
    for scene, act in _SCENES.items():
        for kind, text in _TEXTS.items():
            for setting in _SETTINGS:
                if not _is_redundant_or_known_bug(scene, setting):
                    number += 1
                    yield _build_ack_case(scene, act, kind, text, setting, "file" if number % 2 else "memory")
    for scene, act in _SCENES.items():
        for kind in _OF_ONCE:
            yield _build_ack_case(scene, act, kind, _TEXTS[kind], _ONCE, "memory" if kind in {"ack", "nak"} else "file")


def _build_ack_case(
    scene: str, act: Callable[[TraceBuilder, str], None], kind: str, text: str, setting: Object, storage: str
) -> Case:
    trace = TraceBuilder()
    trace.create(retention=setting["retention"], storage=storage)
    create_consumer(trace, {name: value for name, value in setting.items() if name != "retention"})
    trace.subscribe_to_advisories()
    publish(trace, "abab")
    pull(trace, 3)
    act(trace, text)
    info(trace)
    pull(trace, 5)
    info(trace)
    trace.request_stream_info()
    once = "/once" if "max_deliver" in setting else ""
    name = f"consumers/acks/{scene}/{kind}/{setting['retention']}/{setting['ack_policy']}{once}"
    policy = "max_deliver 1" if once else f"ack policy {setting['ack_policy']}"
    title = f"A consumer with {policy} receives the ack payload {text!r} {_WHEN[scene]}."
    return trace.case(name, title, _RULES[kind], "CON-POS-011", "CON-POS-010")


def _is_redundant_or_known_bug(scene: str, setting: Object) -> bool:
    """Return whether to skip a scenario that is redundant or triggers a known nats-server bug (CON-PRG-007)."""
    if setting["ack_policy"] == "none":
        return scene not in {"first", "last"}
    return setting["ack_policy"] == "all" and scene in {"deleted", "purged"}
