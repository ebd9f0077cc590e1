"""What happens to consumers when time passes: deliveries that are due again, requests, pauses and pins that end.

Each duration ends at least 150 ms away from any step and any other end, so that a busy machine changes nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from refjs.conform.families.consumers.requests import FAR, create_consumer, delete, info, ms, publish, pull, told
from refjs.conform.families.script import Case, Object, Script

_OWNER: Final = "%S.C"
_INBOX: Final = "%d.C"
_WAITS: Final[Sequence[tuple[int, Object]]] = (
    (0, {"ack_wait": ms(300)}),
    (1, {"backoff": [ms(300)]}),
    (2, {"backoff": [ms(300), ms(700)]}),
)
"""How long an ack may take; a consumer has at least as many deliveries as back-offs."""
_MOST: Final = (-1, 1, 2, 3)
_RETENTIONS: Final = ("limits", "workqueue", "interest")
_WAYS: Final = ("asks-late", "waits", "push")
_LATE: Final = {"ack": "+ACK", "nak": "-NAK", "delay": '-NAK {"delay":2000000000}', "term": "+TERM", "working": "+WPI"}


def _silence(script: Script) -> None:
    del script


def _one_acked(script: Script) -> None:
    script.ack(_OWNER, 1)


def _refused(script: Script) -> None:
    script.ack(_OWNER, 0, "-NAK")


def _refused_for_a_while(script: Script) -> None:
    script.ack(_OWNER, 0, "-NAK 900ms")


def _in_progress(script: Script) -> None:
    script.wait(150)
    script.ack(_OWNER, 0, "+WPI")


def _deleted(script: Script) -> None:
    delete(script, 1)


_ACTS: Final[Mapping[str, Callable[[Script], None]]] = {
    "silence": _silence,
    "one-acked": _one_acked,
    "refused": _refused,
    "refused-for-a-while": _refused_for_a_while,
    "in-progress": _in_progress,
    "deleted": _deleted,
}


def cases() -> Iterator[Case]:
    """Yield redeliveries by each way of not acknowledging, then all else that ends."""
    for name, act in _ACTS.items():
        for least, limits in _WAITS:
            for most in _MOST:
                for way in _WAYS:
                    if most == -1 or most >= least:
                        yield _redelivered(name, act, {**limits, "max_deliver": most}, way)
    yield from (_answered_when_due(name, nth) for name in _LATE for nth in (0, 1))
    for name, scene in _SCENES.items():
        script = Script()
        script.create()
        rules = scene(script)
        info(script)
        yield script.case(f"consumers/waits/{name}", f"Time passes: {name.replace('-', ' ')}.", *rules)


def _answered_when_due(name: str, nth: int) -> Case:
    script = Script()
    script.create()
    create_consumer(script, {"ack_wait": ms(600)})
    publish(script, "ab")
    pull(script, 2)
    script.wait(800)
    script.ack(_OWNER, nth, _LATE[name])
    script.wait(60)
    pull(script, 2, no_wait=True)
    info(script)
    title = "An answer counts that comes when its message is due again, and has not gone out."
    return script.case(f"consumers/waits/answered-when-due/{name}/{nth}", title, "CON-ACK-005", "CON-ACK-010")


def _redelivered(name: str, act: Callable[[Script], None], config: Object, way: str) -> Case:
    """Play on each retention by turns: what comes again, or was given up, is still there."""
    retention = _RETENTIONS[len(told(config) + way + name) % len(_RETENTIONS)]
    script = Script()
    script.create(retention=retention)
    script.listen()
    if way == "push":
        script.subscribe(_INBOX)
        config = {**config, "deliver_subject": _INBOX}
    create_consumer(script, config)
    publish(script, "ab")
    if way != "push":
        pull(script, 2 if way == "asks-late" else 9)
    act(script)
    script.wait(500)
    info(script)
    if way == "asks-late":
        pull(script, 2)
    script.ack(_OWNER, 0)
    info(script)
    script.look()
    name = f"consumers/waits/redelivery/{name}/{told(config)}/{way}"
    title = f"A message that is not acknowledged comes again, as often as it may: {way.replace('-', ' ')}."
    return script.case(name, title, "CON-ACK-010", "CON-ACK-011", "CON-ACK-012", "CON-POS-010")


# -- what else ends


def _request_expires(script: Script) -> tuple[str, ...]:
    create_consumer(script)
    publish(script, "a")
    pull(script, 3, expires=ms(300))
    pull(script, 1, expires=ms(300), max_bytes=1000)
    script.wait(500)
    publish(script, "a")
    return ("CON-PUL-006", "CON-PUL-004")


def _request_has_heartbeats(script: Script) -> tuple[str, ...]:
    create_consumer(script)
    pull(script, 2, expires=ms(1000), idle_heartbeat=ms(400))
    script.wait(600)
    publish(script, "a")
    script.wait(600)
    return ("CON-PUL-010", "CON-PUL-006")


def _request_waits_for_the_first(script: Script) -> tuple[str, ...]:
    create_consumer(script)
    pull(script, 2, expires=ms(400), no_wait=True)
    pull(script, 2, expires=ms(700), no_wait=True)
    script.wait(200)
    publish(script, "a")
    script.wait(800)
    return ("CON-PUL-008", "CON-PUL-007")


def _room_comes_late(script: Script) -> tuple[str, ...]:
    create_consumer(script, {"max_ack_pending": 1, "ack_wait": ms(400), "max_deliver": 2})
    publish(script, "ab")
    pull(script, 5, expires=FAR)
    script.wait(1100)
    return ("CON-DLV-007", "CON-ACK-012")


def _late_ack(script: Script) -> tuple[str, ...]:
    create_consumer(script, {"ack_wait": ms(300), "max_deliver": 1})
    publish(script, "ab")
    pull(script, 2)
    script.wait(500)
    info(script)
    for text in ("-NAK", "+WPI", "+ACK", "+TERM"):
        script.ack(_OWNER, 0, text)
    return ("CON-ACK-016", "CON-ACK-012")


def _late_ack_of_all(script: Script) -> tuple[str, ...]:
    create_consumer(script, {"ack_policy": "all", "ack_wait": ms(300)})
    publish(script, "abc")
    pull(script, 3)
    script.wait(500)
    pull(script, 1)
    script.ack(_OWNER, -1)
    script.ack(_OWNER, 1)
    return ("CON-ACK-004", "CON-ACK-014")


def _new_ack_wait(script: Script) -> tuple[str, ...]:
    create_consumer(script, {"ack_wait": ms(900)})
    publish(script, "a")
    pull(script, 5)
    script.wait(150)
    create_consumer(script, {"ack_wait": ms(400)})
    script.wait(500)
    return ("CON-CFG-034", "CON-ACK-010")


def _pause_ends(script: Script) -> tuple[str, ...]:
    script.listen()
    publish(script, "a")
    create_consumer(script, {"pause_until": "{@600}"})
    pull(script, 2)
    pull(script, 1, expires=ms(250))
    script.wait(300)
    info(script)
    script.wait(500)
    return ("CON-PAU-002", "CON-PAU-003")


def _pause_of_push_ends(script: Script) -> tuple[str, ...]:
    script.listen()
    script.subscribe(_INBOX)
    create_consumer(script, {"deliver_subject": _INBOX, "pause_until": "{@600}"})
    publish(script, "ab")
    info(script)
    script.wait(700)
    return ("CON-PAU-002", "CON-PAU-003")


def _pin_ends(script: Script) -> tuple[str, ...]:
    script.listen()
    grouped: Object = {"priority_policy": "pinned_client", "priority_groups": ["g"], "priority_timeout": ms(400)}
    create_consumer(script, grouped)
    publish(script, "ab")
    pull(script, 1, group="g")
    pull(script, 2, group="g")
    info(script)
    script.wait(650)
    publish(script, "a")
    return ("CON-PRI-004", "CON-PRI-003")


def _pin_is_kept(script: Script) -> tuple[str, ...]:
    script.listen()
    grouped: Object = {"priority_policy": "pinned_client", "priority_groups": ["g"], "priority_timeout": ms(500)}
    create_consumer(script, grouped)
    publish(script, "ab")
    pull(script, 1, group="g")
    pull(script, 2, group="g")
    script.wait(250)
    pull(script, 1, group="g", id="{pin}")
    script.wait(300)
    info(script)
    script.wait(400)
    return ("CON-PRI-004", "CON-PRI-003")


def _push_heartbeats(script: Script) -> tuple[str, ...]:
    lane = script.subscribe(_INBOX)
    create_consumer(script, {"deliver_subject": _INBOX, "idle_heartbeat": ms(400), "flow_control": True})
    publish(script, "a")
    script.wait(600)
    publish(script, "b")
    script.unsubscribe(lane)
    return ("CON-PSH-003",)


def _start_time(script: Script) -> tuple[str, ...]:
    publish(script, "ab")
    script.wait(400)
    publish(script, "ca")
    start: Object = {"deliver_policy": "by_start_time", "opt_start_time": "{@250}"}
    create_consumer(script, start)
    create_consumer(script, {**start, "filter_subject": "%.b"}, "D")
    create_consumer(script, {**start, "filter_subject": "%.a"}, "E")
    pull(script, 5, no_wait=True)
    pull(script, 5, "E", no_wait=True)
    info(script, "D", "E")
    return ("CON-POS-005", "CON-POS-009")


def _unused(script: Script) -> tuple[str, ...]:
    for name, config in {"C": {}, "D": {"inactive_threshold": ms(200)}, "E": {"inactive_threshold": FAR}}.items():
        create_consumer(script, {**config, "durable_name": None if name == "E" else name}, name)
    script.wait(1400)
    script.ask("CONSUMER.NAMES.%S")
    return ("CON-INA-001", "CON-INA-002")


def _unused_but_asked(script: Script) -> tuple[str, ...]:
    create_consumer(script, {"inactive_threshold": ms(400)})
    pull(script, 1, expires=FAR)
    script.wait(1500)
    script.ask("CONSUMER.NAMES.%S")
    return ("CON-INA-001",)


def _message_ages(script: Script) -> tuple[str, ...]:
    script.ask("STREAM.CREATE.%T", {"name": "%T", "subjects": ["t%.>"], "storage": "memory", "max_age": ms(500)})
    for subject in ("t%.a", "t%.b"):
        script.publish(subject, "x")
    config: Object = {"durable_name": "C", "ack_policy": "explicit"}
    script.ask("CONSUMER.CREATE.%T.C", {"stream_name": "%T", "config": config})
    script.ask("CONSUMER.MSG.NEXT.%T.C", {"batch": 1})
    script.wait(1000)
    script.ask("CONSUMER.INFO.%T.C")
    create_consumer(script)
    return ("CON-PRG-004", "CON-PRG-005")


_SCENES: Final[Mapping[str, Callable[[Script], tuple[str, ...]]]] = {
    "request-expires": _request_expires,
    "request-has-heartbeats": _request_has_heartbeats,
    "request-waits-for-the-first": _request_waits_for_the_first,
    "room-comes-late": _room_comes_late,
    "late-ack": _late_ack,
    "late-ack-of-all": _late_ack_of_all,
    "new-ack-wait": _new_ack_wait,
    "pause-ends": _pause_ends,
    "pause-of-push-ends": _pause_of_push_ends,
    "pin-ends": _pin_ends,
    "pin-is-kept": _pin_is_kept,
    "push-heartbeats": _push_heartbeats,
    "start-time": _start_time,
    "unused": _unused,
    "unused-but-asked": _unused_but_asked,
    "message-ages": _message_ages,
}
