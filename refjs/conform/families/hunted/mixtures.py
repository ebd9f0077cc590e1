"""Test cases that use two stream features at once, in single publishes, in an atomic batch and across a copy.

Each feature works alone on most servers. The bugs are where one feature's code path forgets another feature.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations, product
from typing import Final, NamedTuple

from refjs.conform.families.consumers.requests import FAR, create_consumer, info
from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_SUBJECTS: Final = ("%.a", "%.b", "%.a", "%.c", "%.a")
_SCHEDULE: Final = {"Nats-Schedule": "@at 2099-01-01T00:00:00Z", "Nats-Schedule-Target": "%.t"}


class _Feature(NamedTuple):
    """The rule and the stream settings of a feature, and the headers that it adds to each of the messages."""

    rule: str
    config: Object
    headers: Sequence[Mapping[str, str]] = ({},) * len(_SUBJECTS)


def _header_variants(name: str, *values: str) -> list[Mapping[str, str]]:
    return [{name: value} if value else {} for value in values]


_FEATURES: Final[Mapping[str, _Feature]] = {
    "message IDs": _Feature("STR-DUP-001", {}, _header_variants("Nats-Msg-Id", "1", "2", "3", "4", "5")),
    "a duplicate": _Feature("STR-DUP-001", {}, _header_variants("Nats-Msg-Id", "1", "2", "3", "1", "4")),
    "TTLs": _Feature(
        "STR-TTL-001", {"allow_msg_ttl": True}, _header_variants("Nats-TTL", "1h", "never", "", "2h", "1h")
    ),
    "delete markers": _Feature(
        "STR-SDM-001",
        {"allow_msg_ttl": True, "subject_delete_marker_ttl": FAR},
        _header_variants("Nats-TTL", "10m", "2h", "10m", "", "never"),
    ),
    "counters": _Feature(
        "STR-CTR-001", {"allow_msg_counter": True}, _header_variants("Nats-Incr", "+1", "+2", "-4", "+8", "+16")
    ),
    "a subject rollup": _Feature(
        "STR-ROL-002", {"allow_rollup_hdrs": True}, _header_variants("Nats-Rollup", "", "", "sub", "", "")
    ),
    "a stream rollup": _Feature(
        "STR-ROL-002", {"allow_rollup_hdrs": True}, _header_variants("Nats-Rollup", "", "all", "", "", "")
    ),
    "schedules": _Feature("STR-SCH-001", {"allow_msg_schedules": True}, (_SCHEDULE, {}, _SCHEDULE, _SCHEDULE, {})),
    "expected sequences": _Feature(
        "STR-EXP-003", {}, _header_variants("Nats-Expected-Last-Subject-Sequence", "0", "0", "1", "0", "")
    ),
    "a full stream": _Feature("STR-LIM-004", {"max_msgs": 3, "discard": "new"}),
    "a full subject": _Feature(
        "STR-LIM-007", {"max_msgs_per_subject": 2, "discard": "new", "discard_new_per_subject": True}
    ),
    "one message per subject": _Feature("STR-LIM-006", {"max_msgs_per_subject": 1}),
    "a message limit": _Feature("STR-LIM-001", {"max_msgs": 2}),
    "a subject transform": _Feature("STR-TRF-001", {"subject_transform": {"src": "%.b", "dest": "%.a"}}),
    "republishing": _Feature("STR-RPB-001", {"republish": {"src": "%.>", "dest": "copy%.>"}}),
    "interest retention": _Feature("STR-RET-005", {"retention": "interest"}),
    "work-queue retention": _Feature("STR-RET-001", {"retention": "workqueue"}),
    "a first sequence": _Feature("STR-CFG-022", {"first_seq": 100}),
}
_WAITING: Final = frozenset({"a full stream", "a full subject"})
"""A copy with these features waits for free space, and retries at times that differ between servers."""
_MISCOUNTED: Final = "a stream rollup"
"""After this feature, nats-server can count a removed message as pending (docs/lists/nats-server-bugs.md)."""


def cases() -> Iterator[Case]:
    """Yield a case for each pair of features and each way in which a message can meet both."""
    for number, pair in enumerate(combinations(_FEATURES, 2)):
        yield _feature_pair_case(pair, STORAGES[number % 2], is_batch=False)
        yield _feature_pair_case(pair, STORAGES[1 - number % 2], is_batch=True)
    for number, (origin, copy, field) in enumerate(product(_FEATURES, _FEATURES, ("sources", "mirror"))):
        if _is_comparable(origin, copy, field):
            yield _mirror_or_source_case(origin, copy, field, STORAGES[number // 2 % 2])


def _is_comparable(origin: str, copy: str, field: str) -> bool:
    """Return whether a pair of features meets in a copy, and the copy's final status is predictable."""
    # The status of a source whose messages are refused or dropped differs in nats-server
    # (docs/lists/nats-server-bugs.md).
    drops = field == "sources" and (copy == "interest retention" or (copy == "counters" and origin != copy))
    meets = any(_FEATURES[origin].headers) and (bool(_FEATURES[copy].config) or copy == origin)
    return meets and not drops and copy not in _WAITING


def _publish_messages(trace: TraceBuilder, features: Sequence[_Feature], *, is_batch: bool = False) -> None:
    """Publish the messages. With ``is_batch``, all but the first one form an atomic batch."""
    for at, subject in enumerate(_SUBJECTS):
        headers = {name: value for feature in features for name, value in feature.headers[at].items()}
        if is_batch and at:
            headers |= {"Nats-Batch-Id": "b", "Nats-Batch-Sequence": str(at)}
            headers |= {"Nats-Batch-Commit": "1"} if at == len(_SUBJECTS) - 1 else {}
        trace.publish(subject, "" if "Nats-Incr" in headers else f"m{at}", headers=headers)


def _get_last_message_per_subject(trace: TraceBuilder, stream: str) -> None:
    for subject in ("%.a", "%.b", "%.c"):
        trace.ask(f"STREAM.MSG.GET.{stream}", {"last_by_subj": subject})


def _feature_pair_case(pair: tuple[str, str], storage: str, *, is_batch: bool) -> Case:
    first, second = features = [_FEATURES[name] for name in pair]
    trace = TraceBuilder()
    trace.subscribe("copy%.>")
    trace.create(storage=storage, allow_atomic=is_batch or None, **first.config | second.config)
    create_consumer(trace, {"filter_subject": "%.a", "ack_wait": FAR})
    _publish_messages(trace, features, is_batch=is_batch)
    trace.request_info_when_idle()
    _get_last_message_per_subject(trace, "%S")
    if _MISCOUNTED not in pair:
        info(trace)
    way = "An atomic batch" if is_batch else "A stream"
    name = f"mixtures/{'batch' if is_batch else 'single'}/{pair[0]}/{pair[1]}"
    rules = ("STR-BAT-001", first.rule, second.rule) if is_batch else (first.rule, second.rule)
    return trace.case(name, f"{way} combines {pair[0]} with {pair[1]}.", *rules)


def _mirror_or_source_case(origin: str, copy: str, field: str, storage: str) -> Case:
    trace = TraceBuilder()
    trace.create(storage=storage, **_FEATURES[origin].config)
    _publish_messages(trace, [_FEATURES[origin]])
    trace.subscribe("copy%.>")
    source: Object = {field: {"name": "%S"} if field == "mirror" else [{"name": "%S"}]}
    trace.create("%T", subjects=None, storage=storage, **source, **_FEATURES[copy].config)
    trace.request_info_when_idle("%T")
    _get_last_message_per_subject(trace, "%T")
    kind, rule = ("mirror", "STR-MIR-004") if field == "mirror" else ("stream with a source", "STR-SRC-001")
    title = f"A {kind} uses {copy}, and copies messages with {origin}."
    return trace.case(f"mixtures/{field}/{origin}/{copy}", title, rule, _FEATURES[copy].rule)
