"""Streams that let go what their consumers are done with, whose filters overlap or not."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer, delete, info, ms, publish, pull, told
from refjs.conform.families.script import Case, Object, Script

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
"""Where a purge of ``%.a`` raises the ack floor above messages that stay pending."""
_KEEPS: Final = {"interest": "STR-RET-005", "workqueue": "STR-RET-001"}


def _in_order(script: Script) -> str:
    for nth in (0, 1):
        script.ack(_C, nth)
        script.ack(_D, nth)
    return "STR-RET-005"


def _backwards(script: Script) -> str:
    for consumer in (_C, _D):
        for nth in (-1, 0):
            script.ack(consumer, nth)
    return "STR-RET-005"


def _terminated(script: Script) -> str:
    script.ack(_C, 0, "+TERM")
    script.ack(_D, 0, "+TERM no")
    script.ack(_D, -1, "-NAK")
    return "CON-ACK-008"


def _given_up(script: Script) -> str:
    script.ack(_C, 0, "-NAK")
    pull(script, 1, no_wait=True)
    for nth in (0, 1, 2):
        script.ack(_D, nth)
    info(script)
    script.look()
    script.ack(_C, 0)
    return "CON-ACK-012"


def _one_deleted(script: Script) -> str:
    script.ack(_D, 0)
    script.ask("CONSUMER.DELETE.%S.C")
    publish(script, "a")
    return "STR-RET-006"


def _all_deleted(script: Script) -> str:
    script.ack(_C, 0)
    script.ask("CONSUMER.DELETE.%S.C")
    script.ask("CONSUMER.DELETE.%S.D")
    publish(script, "a")
    return "STR-RET-006"


def _created_again(script: Script) -> str:
    script.ack(_C, 0)
    script.ask("CONSUMER.DELETE.%S.C")
    create_consumer(script, _A)
    pull(script, 3)
    return "STR-RET-003"


def _removed(script: Script) -> str:
    delete(script, 1)
    script.ack(_C, 0)
    script.ack(_D, 0)
    delete(script, 4)
    return "CON-PRG-004"


def _purged_subject(script: Script) -> str:
    script.ask("STREAM.PURGE.%S", {"filter": "%.a"})
    script.ack(_C, -1)
    script.ack(_D, -1)
    return "CON-PRG-003"


def _next(script: Script) -> str:
    script.ack(_C, 0, "+NXT 1")
    script.ack(_D, -1, "+NXT")
    return "CON-ACK-009"


_SCENES: Final[Mapping[str, Callable[[Script], str]]] = {
    "in-order": _in_order,
    "backwards": _backwards,
    "terminated": _terminated,
    "given-up": _given_up,
    "one-deleted": _one_deleted,
    "all-deleted": _all_deleted,
    "created-again": _created_again,
    "removed": _removed,
    "purged-subject": _purged_subject,
    "next": _next,
}


def cases() -> Iterator[Case]:
    """Yield what consumers do to a stream of each retention; of two the first one takes two messages, the other all."""
    for number, acked in enumerate(product(range(3), repeat=3)):
        yield _one_of_three_goes(acked, ("memory", "file")[number % 2])
    yield _one_goes_behind_a_gap()
    yield from map(_given_up_under_all, range(3))
    for retention, settings in (("interest", _INTERESTS), ("workqueue", _QUEUES)):
        for first, second in settings:
            for scene, act in _SCENES.items():
                for storage in ("memory", "file"):
                    if not _is_wrong(scene, first, second):
                        script = Script()
                        script.create(retention=retention, storage=storage)
                        rule = _play(script, act, first, second)
                        kind = f"{retention}/{scene}/{told(first) or 'all'}/{told(second) or 'all'}/{storage}"
                        title = f"What consumers of {retention} retention still need stays: {scene.replace('-', ' ')}."
                        yield script.case(f"consumers/retention/{kind}", title, rule, _KEEPS[retention], "CON-POS-011")


def _one_goes_behind_a_gap() -> Case:
    script = Script()
    script.create(retention="interest")
    create_consumer(script)
    create_consumer(script, {}, "D")
    publish(script, "aaaa")
    pull(script, 3)
    script.ack(_C, 1)
    script.ack(_C, 2)
    script.ask("CONSUMER.DELETE.%S.D")
    script.rest()
    title = "With a consumer goes what the other one has acknowledged, also above its ack floor."
    return script.case("consumers/retention/one-goes-behind-a-gap", title, "STR-RET-006")


def _given_up_under_all(nth: int) -> Case:
    script = Script()
    script.create(retention="interest")
    create_consumer(script, {"ack_policy": "all", "max_deliver": 1, "ack_wait": ms(200)})
    publish(script, "aaaaa")
    pull(script, 3)
    script.wait(500)
    script.ack(_C, nth)
    script.wait(60)
    info(script)
    script.look()
    title = "What a consumer has given up that takes one answer for all stays in an interest stream."
    return script.case(f"consumers/retention/given-up-under-all/{nth}", title, "CON-ACK-016")


def _one_of_three_goes(acked: tuple[int, ...], storage: str) -> Case:
    """Return the case in which each of three consumers has acknowledged so many messages, and the last is deleted."""
    script = Script()
    script.create(retention="interest", storage=storage)
    for name in "CDE":
        create_consumer(script, {}, name)
    publish(script, "ab")
    for name, count in zip("CDE", acked, strict=True):
        pull(script, 2, name)
        for nth in range(count):
            script.ack(f"%S.{name}", nth)
    script.ask("CONSUMER.DELETE.%S.E")
    script.rest()
    info(script, "C", "D")
    title = "A deleted consumer takes with it what no other one of an interest stream needs, and no more."
    name = f"consumers/retention/interest/one-of-three-deleted/{''.join(map(str, acked))}/{storage}"
    return script.case(name, title, "STR-RET-006", "STR-RET-005")


def _play(script: Script, act: Callable[[Script], str], first: Object, second: Object) -> str:
    create_consumer(script, first)
    create_consumer(script, second, "D")
    publish(script, "abcba")
    pull(script, 2)
    pull(script, 9, "D")
    rule = act(script)
    info(script, "C", "D")
    script.look()
    return rule


def _is_wrong(scene: str, first: Object, second: Object) -> bool:
    """Tell whether nats-server is known to be at fault (docs/divergences.md)."""
    if scene == "purged-subject" and any(wide in (first, second) for wide in _WIDE):
        return True
    removes = scene in {"removed", "purged-subject"}
    return removes and any(
        config.get("ack_policy") == "all" or config.get("deliver_policy") == "last_per_subject"
        for config in (first, second)
    )
