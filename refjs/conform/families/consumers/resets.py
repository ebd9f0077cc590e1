"""Consumers that are reset, paused, listed, or that read a stream which copies another one."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer, delete, info, publish, pull, told
from refjs.conform.families.script import Case, Object, Script
from refjs.conform.matching import Json

_NEVER: Final = "0001-01-01T00:00:00Z"
_LATER: Final = "{@7200000}"
_STARTS: Final[Sequence[Object]] = (
    {},
    {"deliver_policy": "by_start_sequence", "opt_start_seq": 2},
    {"deliver_policy": "by_start_time", "opt_start_time": "{@0}"},
    {"deliver_policy": "last"},
    {"deliver_policy": "new"},
    {"ack_policy": "none"},
    {"filter_subject": "%.a"},
    {"max_deliver": 1},
    {"max_ack_pending": 2},
)
_TARGETS: Final[Sequence[Json]] = (None, {}, {"seq": 0}, {"seq": 1}, {"seq": 2}, {"seq": 4}, {"seq": -1}, {"seq": "1"})
_TIMES: Final[Sequence[Json]] = (
    *(None, {}, {"pause_until": _NEVER}, {"pause_until": "{@0}"}, {"pause_until": _LATER}, {"pause_until": 1}),
    {"pause_until": "soon"},
)
_PAGES: Final[Sequence[Json]] = (
    *(None, {}, {"offset": 0}, {"offset": 1}, {"offset": 2}, {"offset": 3}, {"offset": 9}, {"offset": -1}),
    *({"offset": "1"}, {"subject": "%.a"}, {"nothing_known": 1}),
)


def cases() -> Iterator[Case]:
    """Yield resets, pauses, pages of lists, then consumers of copies."""
    for start in _STARTS:
        for target in _TARGETS:
            yield _reset(start, target)
    yield _reset_behind_what_was_given_up()
    for first in _TIMES:
        for created in (None, _NEVER, "{@0}", _LATER):
            yield _paused(created, first)
    for page in _PAGES:
        yield _listed(page)
    for start in _STARTS:
        for kind in ("mirror", "sources"):
            yield _copied(kind, start)


def _reset(start: Object, target: Json) -> Case:
    script = Script()
    script.create()
    publish(script, "abaa")
    create_consumer(script, start)
    pull(script, 3)
    script.ack("%S.C", 0)
    script.ack("%S.C", 1, "-NAK")
    script.ask("CONSUMER.RESET.%S.C", target)
    info(script)
    pull(script, 2)
    script.ack("%S.C", -1)
    info(script)
    where = told({"to": target})
    name = f"consumers/resets/{told(start) or 'all'}/{where}"
    return script.case(name, "A consumer that is reset begins again where it is told to.", "CON-RST-001", "CON-RST-002")


def _paused(created: str | None, until: Json) -> Case:
    script = Script()
    script.create()
    script.listen()
    publish(script, "ab")
    create_consumer(script, {"pause_until": created})
    pull(script)
    script.ask("CONSUMER.PAUSE.%S.C", until)
    info(script)
    publish(script, "a")
    pull(script, 2)
    create_consumer(script, {"description": "d", "pause_until": _LATER})
    script.ask("CONSUMER.PAUSE.%S.C", {"pause_until": "{@0}"})
    info(script)
    name = f"consumers/pauses/{told({'created': created})}/{told({'paused': until})}"
    return script.case(
        name, "A consumer delivers nothing while it is paused.", "CON-PAU-001", "CON-PAU-002", "CON-CFG-027"
    )


def _listed(page: Json) -> Case:
    script = Script()
    script.create()
    script.ask("CONSUMER.NAMES.%S", page)
    for name in ("b", "C", "a"):
        create_consumer(script, {"filter_subject": f"%.{name}"}, name)
    script.ask("CONSUMER.NAMES.%S", page)
    script.ask("CONSUMER.LIST.%S", page)
    script.ask("CONSUMER.INFO.%S.C", page)
    script.ask("CONSUMER.DELETE.%S.C", page)
    script.ask("CONSUMER.DELETE.%S.a")
    script.ask("CONSUMER.NAMES.%S", page)
    script.ask("CONSUMER.NAMES.%T", page)
    name = f"consumers/lists/{told({'asked': page})}"
    return script.case(name, "Lists are sorted, and begin where they are asked to.", "CON-API-014", "CON-API-015")


def _copied(kind: str, start: Object) -> Case:
    """Read a stream that has copied another one; what is deleted in the origin stays there."""
    script = Script()
    script.create("%T")
    publish(script, "abab")
    origin: Json = {"name": "%T"}
    script.create(subjects=None, **{kind: origin if kind == "mirror" else [origin]})
    script.rest()
    delete(script, 2)
    create_consumer(script, start)
    pull(script, 3)
    script.ack("%S.C", 0)
    info(script)
    name = f"consumers/copies/{kind}/{told(start) or 'all'}"
    return script.case(name, f"A consumer reads a stream with {kind}.", "CON-POS-001", "CON-POS-009", "STR-MIR-001")


def _reset_behind_what_was_given_up() -> Case:
    script = Script()
    script.create()
    publish(script, "abab")
    create_consumer(script, {"max_deliver": 1})
    pull(script, 3)
    script.ack("%S.C", 0, "-NAK")
    info(script)
    script.ask("CONSUMER.RESET.%S.C")
    pull(script, 9, no_wait=True)
    title = "A consumer that is reset begins behind what it has given up, with what is still pending."
    return script.case("consumers/resets/behind-given-up", title, "CON-RST-001")
