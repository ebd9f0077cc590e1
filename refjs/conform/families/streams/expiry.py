"""Test cases for ``max_age``, message TTLs, delete markers and duplicate windows.

Each expiry test case runs for about a second. Most ``max_age`` cases use memory storage, because nats-server expires
messages in file storage up to 300 ms late (STR-LIM-010).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer
from refjs.conform.families.labels import label_stream_settings, label_value
from refjs.conform.families.streams.retention import add_single_pull_steps
from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.traces.builder import Case, Object, TraceBuilder
from refjs.core.types.units import MILLISECOND, SECOND

_AGE: Final = 400 * MILLISECOND
_WINDOW: Final = 1000 * MILLISECOND
_SHORT_WINDOW: Final = 300 * MILLISECOND
_IN_WINDOW: Final = 500
"""The time in milliseconds that a test case waits before it repeats a message ID within the duplicate window.

The wait lasts about half of the duplicate window, which leaves a margin for a busy machine.
"""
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
_REMOVING: Final = {
    "nothing": "a stream info request",
    "delete-first": "a deletion of the first message",
    "delete-last": "a deletion of the last message",
    "purge": "a full purge",
    "purge-subject": "a purge of one subject",
}
"""The phrase that describes each removal in the title of a test case."""


def cases() -> Iterator[Case]:
    """Yield the cases for ``max_age``, message TTLs, delete markers and duplicate windows."""
    for retention, name in product(_RETENTIONS, _REMOVALS):
        yield _max_age_case(retention, name)
    for config in _WITH_AGE:
        yield _max_age_with_config_case(config)
    for change in _AGES:
        yield _max_age_update_case(change)
    for ttl, storage in product(_TTLS, STORAGES):
        yield _ttl_case(ttl, storage, {})
        yield _ttl_case(ttl, storage, {"subject_delete_marker_ttl": SECOND})
        yield _ttl_case(ttl, storage, {"max_msgs_per_subject": 1})
    for name, storage in product(_REMOVALS, STORAGES):
        yield _duplicate_window_case(name, storage)
    for window in (3600 * SECOND, 100 * MILLISECOND):
        yield _duplicate_window_update_case({"duplicate_window": window})
    yield from map(_build_late_dedup_window_update_case, STORAGES)
    for ttl, location, storage in product(("1h", "never", "1s"), range(3), STORAGES):
        yield _ttl_and_max_age_case(ttl, location, storage)
    yield _max_age_delete_marker_case()


def _publish_messages(trace: TraceBuilder, headers: Mapping[str, str] | None = None) -> None:
    for subject in ("%.a", "%.b", "%.a"):
        trace.publish(subject, "x", headers=headers)


def _max_age_case(retention: str, name: str) -> Case:
    trace = TraceBuilder()
    trace.create(retention=retention, max_age=_AGE)
    create_consumer(trace)
    _publish_messages(trace)
    trace.ask(*_REMOVALS[name])
    trace.wait(_SOON)
    trace.request_stream_info()
    trace.wait(_OVER)
    trace.request_stream_info()
    trace.publish("%.a", "new")
    add_single_pull_steps(trace, "C", 2)
    trace.request_stream_info()
    title = f"Messages reach max_age in a stream with {retention} retention after {_REMOVING[name]}."
    return trace.case(f"expiry/age/{retention}/{name}", title, "STR-LIM-010", "STR-LIM-011", "STR-RET-008")


def _max_age_with_config_case(config: Object) -> Case:
    trace = TraceBuilder()
    trace.create(max_age=_AGE, **config)
    _publish_messages(trace)
    trace.publish("%.b", "four")
    trace.wait(_OVER)
    trace.request_stream_info()
    trace.publish("%.a", "new")
    trace.request_stream_info()
    title = f"Messages reach max_age in a stream with the settings {label_value(config)}."
    return trace.case(f"expiry/age/{label_value(config)}", title, "STR-LIM-010", "STR-LIM-009", "STR-LIM-011")


def _max_age_update_case(change: Object) -> Case:
    trace = TraceBuilder()
    trace.create(max_age=_AGE)
    _publish_messages(trace)
    trace.wait(_SOON)
    trace.update(**change)
    trace.request_stream_info()
    trace.wait(_OVER)
    trace.request_stream_info()
    trace.update(max_age=_AGE)
    trace.wait(_OVER)
    trace.request_stream_info()
    title = f"An update applies the settings {label_value(change)} before the stream's messages reach max_age."
    return trace.case(f"expiry/age/update/{label_value(change)}", title, "STR-UPD-007", "STR-LIM-010")


def _ttl_case(ttl: str, storage: str, config: Object) -> Case:
    trace = TraceBuilder()
    trace.create(storage=storage, allow_msg_ttl=True, allow_rollup_hdrs=True, **config)
    trace.publish("%.a", "old")
    trace.publish("%.a", "x", headers={"Nats-TTL": ttl})
    trace.publish("%.b", "x", headers={"Nats-TTL": ttl})
    trace.publish("%.c", "stays")
    trace.wait(_TTL_OVER)
    trace.request_stream_info()
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.b"})
    trace.publish("%.b", "new", headers={"Nats-Expected-Last-Subject-Sequence": "0"})
    trace.request_stream_info()
    title = f"Messages with the TTL {ttl!r} are published to a {storage} stream with {label_stream_settings(config)}."
    rules = ("STR-TTL-004", "STR-SDM-001", "STR-SDM-004") if "subject_delete_marker_ttl" in config else ("STR-TTL-004",)
    return trace.case(f"expiry/ttl/{ttl}/{label_value(config)}/{storage}", title, *rules, "STR-TTL-001")


def _ttl_and_max_age_case(ttl: str, location: int, storage: str) -> Case:
    """Build a case in which one of three messages has a TTL that is much shorter or longer than ``max_age``."""
    trace = TraceBuilder()
    trace.create(storage=storage, allow_msg_ttl=True, max_age=3600 * SECOND if ttl == "1s" else _AGE)
    for number, subject in enumerate(("%.a", "%.b", "%.a")):
        trace.publish(subject, "x", headers={"Nats-TTL": ttl} if number == location else None)
    trace.wait(_TTL_OVER)
    trace.request_stream_info()
    title = f"One message has the TTL {ttl!r} in a {storage} stream that also sets max_age."
    return trace.case(f"expiry/ttl-and-age/{ttl}/{location}/{storage}", title, "STR-LIM-010", "STR-TTL-004")


def _max_age_delete_marker_case() -> Case:
    trace = TraceBuilder()
    trace.create(max_age=_AGE, subject_delete_marker_ttl=SECOND)
    _publish_messages(trace)
    trace.publish("%.k", "", headers={"KV-Operation": "PURGE", "Nats-Rollup": "sub"})
    trace.wait(_OVER)
    trace.request_stream_info()
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.a"})
    title = "The last message of each subject reaches max_age and is replaced by a delete marker."
    return trace.case("expiry/markers", title, "STR-SDM-001", "STR-SDM-003")


def _duplicate_window_case(name: str, storage: str) -> Case:
    trace = TraceBuilder()
    trace.create(storage=storage, duplicate_window=_WINDOW)
    _publish_messages(trace, {"Nats-Msg-Id": "1"})
    trace.publish("%.b", "two", headers={"Nats-Msg-Id": "2"})
    trace.publish("%.b", "three", headers={"Nats-Msg-Id": "3"})
    trace.ask(*_REMOVALS[name])
    trace.wait(_IN_WINDOW)
    trace.publish("%.a", "again", headers={"Nats-Msg-Id": "1"})
    trace.wait(_OVER)
    trace.publish("%.a", "later", headers={"Nats-Msg-Id": "1"})
    trace.publish("%.a", "later", headers={"Nats-Msg-Id": "2"})
    trace.request_stream_info()
    title = (
        f"After {_REMOVING[name]}, a client repeats message IDs inside and outside the duplicate "
        f"window of a {storage} stream."
    )
    return trace.case(f"expiry/duplicates/{name}/{storage}", title, "STR-DUP-002", "STR-DUP-001", "STR-PRG-009")


def _duplicate_window_update_case(config: Object) -> Case:
    trace = TraceBuilder()
    trace.create(duplicate_window=_SHORT_WINDOW)
    _publish_messages(trace, {"Nats-Msg-Id": "1"})
    trace.update(**config)
    trace.wait(_OVER)
    trace.publish("%.a", "again", headers={"Nats-Msg-Id": "1"})
    trace.request_stream_info()
    title = f"An update applies the setting {label_value(config)} while a message ID is still in the duplicate window."
    return trace.case(f"expiry/duplicates/update/{label_value(config)}", title, "STR-DUP-006", "STR-DUP-002")


def _build_late_dedup_window_update_case(storage: str) -> Case:
    trace = TraceBuilder()
    trace.create(duplicate_window=_SHORT_WINDOW, storage=storage)
    _publish_messages(trace, {"Nats-Msg-Id": "1"})
    trace.wait(_OVER)
    trace.update(duplicate_window=100 * _SHORT_WINDOW, storage=storage)
    trace.publish("%.a", "again", headers={"Nats-Msg-Id": "1"})
    trace.request_stream_info()
    title = "Enlarging the duplicate window does not restore a message ID that has already expired."
    return trace.case(f"expiry/duplicates/update-too-late/{storage}", title, "STR-DUP-006")
