"""Generates stream configurations, consumer configurations and headers from tables of every option of the API.

Each table lists fragments of a configuration. A generator merges a random selection of fragments, and keeps a fragment
only if the server's own validation accepts the result. Every accepted combination can therefore occur. ``own`` in a
subject stands for the stream's name in lower case.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, TypeAlias

import msgspec

from refjs.core.api_json.consumer_requests import decode_consumer_create, set_name_from_subject
from refjs.core.api_json.stream_config_request import decode_stream_config
from refjs.core.consumer import config as consumer_rules
from refjs.core.errors.table import ApiError
from refjs.core.stream import config as stream_rules
from refjs.core.types.config import ConsumerConfig, StreamConfig
from refjs.core.types.profile import DEFAULT
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND
from sim.scenarios.field_generator import pick_one, shuffled

Config: TypeAlias = dict[str, object]
Headers: TypeAlias = dict[str, str]

TAG: Final = "any"
"""A placement tag that every server has."""
FEED: Final[Config] = {"name": "feed", "deliver_subject": "feed"}
"""The existing consumer through which a copy can read its origin."""
_EARLY: Final = "2026-01-01T00:00:02Z"
_LATE: Final = "2026-01-01T00:00:04Z"
_MS: Final = MILLISECOND


def _build_config_per_value(name: str, *values: object) -> tuple[Config, ...]:
    return tuple({name: value} for value in values)


def _build_config_per_flag(*names: str) -> tuple[Config, ...]:
    return tuple({name: True} for name in names)


NEUTRAL_STREAM_OPTIONS: Final[tuple[Config, ...]] = (
    *_build_config_per_flag("allow_direct", "allow_msg_ttl", "allow_batched", "deny_delete"),
    *_build_config_per_value("description", "varied"),
    *_build_config_per_value("metadata", {"owner": "sim"}),
    *_build_config_per_value("compression", "s2", "none"),
    *_build_config_per_value("max_consumers", 20),
    *_build_config_per_value("max_msg_size", 50_000),
    *_build_config_per_value(
        "republish", {"src": "own.>", "dest": "again.own.>"}, {"src": "own.0", "dest": "again", "headers_only": True}
    ),
)
"""The stream options that do not change what the checkers expect of ordinary publishes."""
STREAM_OPTIONS: Final[tuple[Config, ...]] = (
    *NEUTRAL_STREAM_OPTIONS,
    *_build_config_per_flag(
        "allow_rollup_hdrs", "allow_msg_ttl", "allow_msg_counter", "allow_atomic", "allow_msg_schedules"
    ),
    *_build_config_per_flag("deny_purge", "no_ack", "mirror_direct", "sealed"),
    *_build_config_per_value("retention", "limits", "interest", "workqueue"),
    *_build_config_per_value("storage", "file", "memory"),
    *_build_config_per_value("discard", "old", "new"),
    *_build_config_per_value("persist_mode", "default", "async"),
    *_build_config_per_value("max_msgs", 1, 7, -1),
    *_build_config_per_value("max_bytes", 400, 2_000),
    *_build_config_per_value("max_age", 300 * _MS, SECOND, 3 * SECOND),
    *_build_config_per_value("max_msgs_per_subject", 1, 3),
    *_build_config_per_value("max_msg_size", 120),
    *_build_config_per_value("max_consumers", 2),
    *_build_config_per_value("duplicate_window", 100 * _MS, SECOND),
    *_build_config_per_value("first_seq", 2, 1_000, 1 << 40),
    *_build_config_per_value("subject_delete_marker_ttl", SECOND),
    *_build_config_per_value("placement", {"tags": [TAG]}, {"cluster": "sim"}),
    *_build_config_per_value(
        "subject_transform", {"src": "own.*", "dest": "own.to.{{wildcard(1)}}"}, {"src": "own.0", "dest": "own.1"}
    ),
    *_build_config_per_value("consumer_limits", {"max_ack_pending": 5}, {"inactive_threshold": 3 * SECOND}),
    {"discard": "new", "discard_new_per_subject": True, "max_msgs_per_subject": 2},
    {"allow_msg_ttl": True, "max_age": SECOND},
    {"subject_delete_marker_ttl": 2 * SECOND, "max_age": 500 * _MS},
)
CHECKED_SOURCE_OPTIONS: Final[tuple[Config, ...]] = (
    *_build_config_per_value("filter_subject", "own.a", "own.*"),
    *_build_config_per_value("opt_start_seq", 5),
    *_build_config_per_value(
        "subject_transforms", [{"src": "own.a", "dest": "moved.a"}], [{"src": "own.*", "dest": "to.{{wildcard(1)}}"}]
    ),
)
"""The options of a mirror or source for which the checkers know which messages must be copied."""
SOURCE_OPTIONS: Final[tuple[Config, ...]] = (
    *CHECKED_SOURCE_OPTIONS[1:],
    *_build_config_per_value("filter_subject", "own.0"),
    *_build_config_per_value("subject_transforms", [{"src": "own.0", "dest": ""}, {"src": "own.1", "dest": "moved.1"}]),
    *_build_config_per_value("opt_start_time", _EARLY),
    *_build_config_per_value("external", {"api": "$JS.elsewhere.API", "deliver": "copies"}),
    *_build_config_per_value("consumer", FEED),
)
NEUTRAL_CONSUMER_OPTIONS: Final[tuple[Config, ...]] = (
    *_build_config_per_value("description", "varied"),
    *_build_config_per_value("metadata", {"owner": "sim"}),
    *_build_config_per_value("max_batch", 100),
    *_build_config_per_value("max_expires", 5 * SECOND),
    *_build_config_per_value("max_bytes", 1 << 20),
    *_build_config_per_value("sample_freq", "100%"),
    *_build_config_per_value("replay_policy", "instant"),
)
"""The consumer options that do not change what the checkers expect of deliveries."""
CONSUMER_OPTIONS: Final[tuple[Config, ...]] = (
    *NEUTRAL_CONSUMER_OPTIONS,
    *_build_config_per_flag("headers_only", "mem_storage", "sourcing"),
    *_build_config_per_value("deliver_policy", "all", "last", "new"),
    *_build_config_per_value("ack_policy", "none", "all", "explicit"),
    *_build_config_per_value("ack_wait", 100 * _MS, SECOND),
    *_build_config_per_value("max_deliver", 1, 2, 4),
    *_build_config_per_value("backoff", [100 * _MS], [200 * _MS, 600 * _MS]),
    *_build_config_per_value("filter_subject", "own.0", "own.*"),
    *_build_config_per_value("filter_subjects", ["own.0", "own.2"], ["own.1", "own.to.*"]),
    *_build_config_per_value("replay_policy", "original"),
    *_build_config_per_value("max_waiting", 1, 3),
    *_build_config_per_value("max_ack_pending", 1, 4, -1),
    *_build_config_per_value("max_batch", 4),
    *_build_config_per_value("inactive_threshold", 1_500 * _MS, 60 * SECOND),
    *_build_config_per_value("num_replicas", 1, 3),
    *_build_config_per_value("pause_until", _EARLY, _LATE),
    *_build_config_per_value("rate_limit_bps", 8_000),
    *_build_config_per_value("deliver_group", "clerks"),
    *_build_config_per_value("idle_heartbeat", 500 * _MS),
    *_build_config_per_value("priority_policy", "none"),
    {"direct": True, "durable_name": ""},
    {"durable_name": ""},
    {"flow_control": True, "idle_heartbeat": 500 * _MS},
    {"ack_policy": "flow_control", "max_ack_pending": 4, "ack_wait": 0},
    {"deliver_policy": "by_start_sequence", "opt_start_seq": 6},
    {"deliver_policy": "by_start_time", "opt_start_time": _EARLY},
    {"deliver_policy": "last_per_subject", "filter_subject": "own.>"},
    {"priority_policy": "overflow", "priority_groups": ["g"]},
    {"priority_policy": "prioritized", "priority_groups": ["g"]},
    {"priority_policy": "pinned_client", "priority_groups": ["g"], "priority_timeout": 500 * _MS},
)

_SCHEDULE: Final = {"Nats-Schedule-Target": "own.done"}
_BATCH: Final = {"Nats-Batch-Id": "b{turn}"}
HEADERS: Final[dict[str, tuple[tuple[Headers, ...], ...]]] = {
    "": (
        ({"Nats-Msg-Id": "id{turn}"}, {"Nats-Msg-Id": "id{turn}"}),
        ({"Nats-Msg-Id": "same"},),
        ({"Nats-Msg-Id": ""},),
        ({"Nats-Msg-Id": "last{turn}"}, {"Nats-Expected-Last-Msg-Id": "last{turn}"}),
        ({"Nats-Expected-Stream": "OWN"},),
        ({"Nats-Expected-Last-Sequence": "{last}"},),
        ({"Nats-Expected-Last-Sequence": "0"},),
        ({"Nats-Expected-Last-Subject-Sequence": "0"},),
        ({"Nats-Expected-Last-Subject-Sequence": "{last}", "Nats-Expected-Last-Subject-Sequence-Subject": "own.*"},),
        ({"Nats-Required-Api-Level": "1"},),
    ),
    "allow_rollup_hdrs": tuple(({"Nats-Rollup": value},) for value in ("sub", "all", "SUB")),
    "allow_msg_ttl": tuple(({"Nats-TTL": value},) for value in ("never", "Never", "1", "2s", "1.5s", "1h", "0")),
    "allow_msg_counter": tuple(({"Nats-Incr": value},) for value in ("+1", "-3", "0", "7", "+" + "9" * 30)),
    "allow_atomic": (
        (_BATCH | {"Nats-Batch-Sequence": "1"}, _BATCH | {"Nats-Batch-Sequence": "2", "Nats-Batch-Commit": "1"}),
        (_BATCH | {"Nats-Batch-Sequence": "1"}, _BATCH | {"Nats-Batch-Sequence": "2", "Nats-Batch-Commit": "eob"}),
        (_BATCH | {"Nats-Batch-Sequence": "1", "Nats-Batch-Commit": "1", "Nats-Msg-Id": "b{turn}"},),
        ({"Nats-Batch-Id": "open{turn}", "Nats-Batch-Sequence": "1"},),
    ),
    "allow_msg_schedules": (
        (_SCHEDULE | {"Nats-Schedule": "@every 1s"},),
        (_SCHEDULE | {"Nats-Schedule": f"@at {_LATE}"},),
        (_SCHEDULE | {"Nats-Schedule": "@at 2020-01-01T00:00:00Z", "Nats-Schedule-Source": "own.0"},),
        (_SCHEDULE | {"Nats-Schedule": "@hourly", "Nats-Schedule-Time-Zone": "UTC"},),
        (_SCHEDULE | {"Nats-Schedule": "*/2 * * * * *", "Nats-Schedule-Rollup": "sub"},),
        (_SCHEDULE | {"Nats-Schedule": "@every 2s", "Nats-Schedule-TTL": "1s"},),
        (_SCHEDULE | {"Nats-Schedule": "@every 1s", "Nats-Schedule-TTL": "never"},),
        ({"Nats-Schedule-Next": "purge", "Nats-Scheduler": "own.0"},),
    ),
}
"""For each stream option, the header sets that it enables. The headers in one tuple go on consecutive messages."""


def substitute_stream_name(value: object, stream: str) -> object:
    """Return a copy of a JSON value in which ``own`` is replaced with a stream's name."""
    text = msgspec.json.encode(value).replace(b"own.", stream.lower().encode() + b".").replace(b"OWN", stream.encode())
    return msgspec.json.decode(text)


def merge_random_options(
    rng: Rng, base: Config, options: Sequence[Config], stream: str, accepts: Callable[[Config], bool]
) -> Config:
    """Merge a random number of ``options`` for a stream into ``base``, except those that ``accepts`` rejects."""
    config, most = base, max(1, len(options) // pick_one(rng, (3, 6, 12)))
    for option in shuffled(rng, options)[: rng.between(1, most + 1)]:
        more = config | msgspec.convert(substitute_stream_name(option, stream), Config)
        if accepts(more):
            config = more
    return config


def stream_config_if_accepted(config: Config, old: StreamConfig | None = None) -> StreamConfig | None:
    """Return the configuration that results from a create request or an update of ``old``, or None if it is refused."""
    asked = decode_stream_config(msgspec.json.encode(config), DEFAULT)
    if isinstance(asked, ApiError) or (old is None and stream_rules.check_allowed_on_create(asked.config) is not None):
        return None
    filled = stream_rules.with_defaults(asked.config, DEFAULT, pedantic=False)
    if old is not None and not isinstance(filled, ApiError):
        filled = stream_rules.with_update(old, filled)
    return None if isinstance(filled, ApiError) else filled


def consumer_config_if_accepted(
    config: Config, stream: StreamConfig, old: ConsumerConfig | None = None
) -> ConsumerConfig | None:
    """Return the configuration that results from a create request or an update of ``old``, or None if it is refused."""
    asked = decode_consumer_create(msgspec.json.encode({"stream_name": stream.name, "config": config}), DEFAULT)
    if isinstance(asked, ApiError) or set_name_from_subject(asked, [stream.name, str(config["name"])]) is not None:
        return None
    filled = consumer_rules.with_defaults(asked.config, stream, DEFAULT, pedantic=False)
    if isinstance(filled, ApiError):
        return None
    error = consumer_rules.check(filled, stream) or consumer_rules.check_new(filled, stream, [])
    return None if error or (old is not None and consumer_rules.check_immutable_fields(old, filled)) else filled


def random_header_sets(rng: Rng, stream: StreamConfig) -> tuple[Headers, ...]:
    """Generate the headers of consecutive messages, with some special values for every feature that a stream allows."""
    chosen: list[tuple[Headers, ...]] = [({},)] * rng.below(4)
    for option, choices in HEADERS.items():
        is_allowed = not option or getattr(stream, option)
        chosen += shuffled(rng, choices)[: rng.between(1 if option else 0, 3) if is_allowed else rng.below(12) == 0]
    sets = [each for group in shuffled(rng, chosen) for each in group]
    if stream.allow_msg_counter:  # A counter stream rejects a message without an increment.
        sets = [{"Nats-Incr": "+2"} | each for each in sets or [{}]]
    elif len(sets) > 1 and rng.below(2):
        sets[0] = pick_one(rng, sets) | sets[0]
    return msgspec.convert(substitute_stream_name(sets, stream.name), tuple[Headers, ...])
