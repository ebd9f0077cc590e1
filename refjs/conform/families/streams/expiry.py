"""What ends with time: old messages, those with a TTL, markers and IDs; each case lasts about a second.

Ages are those of streams in memory: nats-server looks at files up to 300 ms late (STR-LIM-010).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from typing import Final

from refjs.conform.families.labels import label
from refjs.conform.families.script import Case, Object, Script
from refjs.conform.families.streams.retention import consumer, fetch
from refjs.conform.families.streams.shapes import STORAGES
from refjs.types.units import MILLISECOND, SECOND

_AGE: Final = 400 * MILLISECOND
_WINDOW: Final = 1000 * MILLISECOND
_SHORT_WINDOW: Final = 300 * MILLISECOND
_IN_WINDOW: Final = 500
"""More than half of the window is over then, and a busy machine still has time to ask."""
_SOON: Final = 150
_OVER: Final = 900
_TTL_OVER: Final = 1_500
_RETENTIONS: Final = ("limits", "interest", "workqueue")
_REMOVALS: Final[Mapping[str, tuple[str, Object | None]]] = {
    "nothing": ("STREAM.INFO.%S", None),
    "delete-first": ("STREAM.MSG.DELETE.%S", {"seq": 1}),
    "delete-last": ("STREAM.MSG.DELETE.%S", {"seq": 3}),
    "purge": ("STREAM.PURGE.%S", None),
    "purge-subject": ("STREAM.PURGE.%S", {"filter": "%.a"}),
}
_AGES: Final[Sequence[Object]] = (
    {"max_age": 0},
    {"max_age": 100 * MILLISECOND, "duplicate_window": 100 * MILLISECOND},
    {"max_age": 3600 * SECOND},
)
_WITH_AGE: Final[Sequence[Object]] = (
    {"discard": "new", "max_msgs": 3},
    {"max_msgs": 2},
    {"max_msgs_per_subject": 1},
    {"deny_delete": True, "deny_purge": True},
    {"allow_direct": True, "first_seq": 10},
    {"no_ack": True},
)
_TTLS: Final = ("1", "1s", "1999ms", "2", "never")


def cases() -> Iterator[Case]:
    """Yield the cases of ages, TTLs, markers and duplicate windows."""
    for retention, name in product(_RETENTIONS, _REMOVALS):
        yield _aged(retention, name)
    for config in _WITH_AGE:
        yield _aged_with(config)
    for change in _AGES:
        yield _age_changed(change)
    for ttl, storage in product(_TTLS, STORAGES):
        yield _with_ttl(ttl, storage, {})
        yield _with_ttl(ttl, storage, {"subject_delete_marker_ttl": SECOND})
        yield _with_ttl(ttl, storage, {"max_msgs_per_subject": 1})
    for name, storage in product(_REMOVALS, STORAGES):
        yield _window(name, storage)
    for window in (3600 * SECOND, 100 * MILLISECOND):
        yield _window_changed({"duplicate_window": window})
    yield from map(_window_grows_too_late, STORAGES)
    for ttl, place, storage in product(("1h", "never", "1s"), range(3), STORAGES):
        yield _ttl_beside_age(ttl, place, storage)
    yield _marked_by_age()


def _publish(script: Script, headers: Mapping[str, str] | None = None) -> None:
    for subject in ("%.a", "%.b", "%.a"):
        script.publish(subject, "x", headers=headers)


def _aged(retention: str, name: str) -> Case:
    script = Script()
    script.create(retention=retention, max_age=_AGE)
    consumer(script, "C")
    _publish(script)
    script.ask(*_REMOVALS[name])
    script.wait(_SOON)
    script.look()
    script.wait(_OVER)
    script.look()
    script.publish("%.a", "new")
    fetch(script, "C", 2)
    script.look()
    title = f"Messages of a stream with retention {retention} reach max_age after this: {name}."
    return script.case(f"expiry/age/{retention}/{name}", title, "STR-LIM-010", "STR-LIM-011", "STR-RET-008")


def _aged_with(config: Object) -> Case:
    script = Script()
    script.create(max_age=_AGE, **config)
    _publish(script)
    script.publish("%.b", "four")
    script.wait(_OVER)
    script.look()
    script.publish("%.a", "new")
    script.look()
    title = f"Messages of a stream with {label(config)} reach max_age."
    return script.case(f"expiry/age/{label(config)}", title, "STR-LIM-010", "STR-LIM-009", "STR-LIM-011")


def _age_changed(change: Object) -> Case:
    script = Script()
    script.create(max_age=_AGE)
    _publish(script)
    script.wait(_SOON)
    script.update(**change)
    script.look()
    script.wait(_OVER)
    script.look()
    script.update(max_age=_AGE)
    script.wait(_OVER)
    script.look()
    title = f"An update sets {label(change)} while messages grow old."
    return script.case(f"expiry/age/update/{label(change)}", title, "STR-UPD-007", "STR-LIM-010")


def _with_ttl(ttl: str, storage: str, config: Object) -> Case:
    script = Script()
    script.create(storage=storage, allow_msg_ttl=True, allow_rollup_hdrs=True, **config)
    script.publish("%.a", "old")
    script.publish("%.a", "x", headers={"Nats-TTL": ttl})
    script.publish("%.b", "x", headers={"Nats-TTL": ttl})
    script.publish("%.c", "stays")
    script.wait(_TTL_OVER)
    script.look()
    script.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.b"})
    script.publish("%.b", "new", headers={"Nats-Expected-Last-Subject-Sequence": "0"})
    script.look()
    title = f"Messages have the TTL {ttl} in a stream with {label(config)}, {storage}."
    rules = ("STR-TTL-004", "STR-SDM-001", "STR-SDM-004") if "subject_delete_marker_ttl" in config else ("STR-TTL-004",)
    return script.case(f"expiry/ttl/{ttl}/{label(config)}/{storage}", title, *rules, "STR-TTL-001")


def _ttl_beside_age(ttl: str, place: int, storage: str) -> Case:
    """Return the case of one message with a TTL among others, where the TTL is over long before or behind the age."""
    script = Script()
    script.create(storage=storage, allow_msg_ttl=True, max_age=3600 * SECOND if ttl == "1s" else _AGE)
    for number, subject in enumerate(("%.a", "%.b", "%.a")):
        script.publish(subject, "x", headers={"Nats-TTL": ttl} if number == place else None)
    script.wait(_TTL_OVER)
    script.look()
    title = f"One message of a stream with max_age has the TTL {ttl}, {storage}."
    return script.case(f"expiry/ttl-and-age/{ttl}/{place}/{storage}", title, "STR-LIM-010", "STR-TTL-004")


def _marked_by_age() -> Case:
    script = Script()
    script.create(max_age=_AGE, subject_delete_marker_ttl=SECOND)
    _publish(script)
    script.publish("%.k", "", headers={"KV-Operation": "PURGE", "Nats-Rollup": "sub"})
    script.wait(_OVER)
    script.look()
    script.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.a"})
    title = "The last message of each subject reaches max_age and leaves a marker."
    return script.case("expiry/markers", title, "STR-SDM-001", "STR-SDM-003")


def _window(name: str, storage: str) -> Case:
    script = Script()
    script.create(storage=storage, duplicate_window=_WINDOW)
    _publish(script, {"Nats-Msg-Id": "1"})
    script.publish("%.b", "two", headers={"Nats-Msg-Id": "2"})
    script.publish("%.b", "three", headers={"Nats-Msg-Id": "3"})
    script.ask(*_REMOVALS[name])
    script.wait(_IN_WINDOW)
    script.publish("%.a", "again", headers={"Nats-Msg-Id": "1"})
    script.wait(_OVER)
    script.publish("%.a", "later", headers={"Nats-Msg-Id": "1"})
    script.publish("%.a", "later", headers={"Nats-Msg-Id": "2"})
    script.look()
    title = f"IDs are repeated within duplicate_window and after it, {storage}, after this: {name}."
    return script.case(f"expiry/duplicates/{name}/{storage}", title, "STR-DUP-002", "STR-DUP-001", "STR-PRG-009")


def _window_changed(config: Object) -> Case:
    script = Script()
    script.create(duplicate_window=_SHORT_WINDOW)
    _publish(script, {"Nats-Msg-Id": "1"})
    script.update(**config)
    script.wait(_OVER)
    script.publish("%.a", "again", headers={"Nats-Msg-Id": "1"})
    script.look()
    title = f"An update sets {label(config)} while an ID is known."
    return script.case(f"expiry/duplicates/update/{label(config)}", title, "STR-DUP-006", "STR-DUP-002")


def _window_grows_too_late(storage: str) -> Case:
    script = Script()
    script.create(duplicate_window=_SHORT_WINDOW, storage=storage)
    _publish(script, {"Nats-Msg-Id": "1"})
    script.wait(_OVER)
    script.update(duplicate_window=100 * _SHORT_WINDOW, storage=storage)
    script.publish("%.a", "again", headers={"Nats-Msg-Id": "1"})
    script.look()
    title = "An ID whose window has passed does not come back when the window grows."
    return script.case(f"expiry/duplicates/update-too-late/{storage}", title, "STR-DUP-006")
