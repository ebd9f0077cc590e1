"""Draws stream configurations, consumer configurations and headers from every option of the API.

An option is a fragment of a configuration: a field, and the fields that it needs. The values come from
``refjs.conform.generator.values``. A generator merges a random selection of options, and keeps an option only if the
server's own validation accepts the result. Every accepted combination can therefore occur. ``own`` in a subject stands
for the stream's name in lower case.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Any, Final

import msgspec

from refjs.core.api_json import fields
from refjs.core.api_json.consumer_requests import CONSUMER_CONFIG, decode_consumer_create, set_name_from_subject
from refjs.core.api_json.fields import Struct
from refjs.core.api_json.stream_config_request import STREAM_CONFIG, decode_stream_config
from refjs.core.consumer import config as consumer_rules
from refjs.core.errors.table import ApiError
from refjs.core.stream import config as stream_rules
from refjs.core.types.config import ConsumerConfig, StreamConfig
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND
from sim.scenarios.field_generator import shuffled
from sim.world.choices import pick_one

Config = dict[str, object]
Headers = dict[str, str]

TAG: Final = "any"
"""A placement tag that every server has."""
FEED: Final[Config] = {"name": "feed", "deliver_subject": "feed"}
"""The existing consumer through which a copy can read its origin."""
_EARLY: Final = "2026-01-01T00:00:02Z"
_LATE: Final = "2026-01-01T00:00:04Z"
_OF_SIMULATION: Final[dict[str, tuple[object, ...]]] = {
    "placement": ({"tags": [TAG]}, {"cluster": "sim"}),
    "external": ({"api": "$JS.elsewhere.API", "deliver": "copies"},),
    "consumer": (FEED,),
    "opt_start_seq": (5, 6),
    "opt_start_time": (_EARLY,),
    "pause_until": (_EARLY, _LATE),
    "first_seq": (2, 1_000, 1 << 40),
    "rate_limit_bps": (8_000,),
    "max_consumers": (2, 20),
    "max_batch": (4, 100),
    "max_expires": (5 * SECOND,),
}
"""The values that refer to the simulated servers, clock and clients, or that a trace on a real server cannot use."""
_STRETCHES: Final = (1, 1, 3, 8)
"""The factors for a drawn duration. A trace ends within a second, but a plan has time for an election."""
_SUBJECT_TOKENS: Final = {
    b"%.x.": b"own.",
    b"%": b"own",
    b'.a"': b'.0"',
    b'.b"': b'.1"',
    b'.c"': b'.2"',
    b"{percent}": b"%",
}
"""Translates the subjects of a trace to those of a ``Vary`` client."""
_SET_BY_PLANS: Final = ("name", "subjects", "num_replicas", "mirror", "sources", "pedantic")
_NEUTRAL_FOR_STREAMS: Final = (
    "allow_direct", "allow_msg_ttl", "allow_batched", "deny_delete", "description", "metadata", "compression",
    "republish",
)  # fmt: skip
_NEUTRAL_FOR_CONSUMERS: Final = ("description", "metadata", "max_expires", "sample_freq")
_STREAM_COMBINATIONS: Final[tuple[Config, ...]] = (
    {"allow_msg_ttl": True, "max_age": SECOND},
    {"subject_delete_marker_ttl": 2 * SECOND, "max_age": 500 * MILLISECOND},
)
_FAVOURED_FOR_STREAMS: Final = ("max_age", "max_msgs", "retention", "allow_msg_ttl")
_FAVOURED_FOR_CONSUMERS: Final = ("max_deliver", "max_ack_pending", "backoff", "inactive_threshold", "filter_subjects")
"""The fields that start timers or remove messages. Each gets one more option."""
_CONSUMER_COMBINATIONS: Final[tuple[Config, ...]] = (
    {"durable_name": ""},
    {"durable_name": "", "direct": True},
    {"ack_policy": "flow_control", "max_ack_pending": 4, "ack_wait": 0},
    {"priority_policy": "pinned_client", "priority_groups": ["g"], "priority_timeout": 500 * MILLISECOND},
)
CHECKED_SOURCE_OPTIONS: Final[tuple[Config, ...]] = (
    {"filter_subject": "own.a"},
    {"filter_subject": "own.*"},
    {"opt_start_seq": 5},
    {"subject_transforms": [{"src": "own.a", "dest": "moved.a"}]},
    {"subject_transforms": [{"src": "own.*", "dest": "to.{{wildcard(1)}}"}]},
)
"""The options of a mirror or source for which the checkers know which messages must be copied."""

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


def draw_stream_options(rng: Rng) -> list[Config]:
    """Return options for each field of a stream. All fields but flags and texts get two."""
    kinds = {name: kind for name, kind in STREAM_CONFIG.fields.items() if name not in _SET_BY_PLANS}
    names = [*kinds, *(name for name, kind in kinds.items() if kind not in (fields.FLAG, fields.TEXT, fields.TEXT_MAP))]
    return [*_draw_options(rng, STREAM_CONFIG, [*names, *_FAVOURED_FOR_STREAMS]), *_STREAM_COMBINATIONS]


def draw_source_options(rng: Rng) -> list[Config]:
    """Return options for a mirror or a source. The last one also keeps a subject as it is."""
    table = STREAM_CONFIG.fields["mirror"]
    assert isinstance(table, Struct)
    transforms = [{"src": "own.0", "dest": ""}, {"src": "own.1", "dest": "moved.1"}]
    return [
        *_draw_options(rng, table, [name for name in table.fields if name != "name"]),
        {"subject_transforms": transforms},
    ]


def draw_consumer_options(rng: Rng) -> list[Config]:
    """Return options for each field of a consumer, and one for each value of a field with fixed words."""
    kinds = {
        name: kind
        for name, kind in CONSUMER_CONFIG.fields.items()
        if name not in ("name", "durable_name", "deliver_subject")
    }
    names = [name for name, kind in kinds.items() for _ in (kind.words if isinstance(kind, fields.Word) else [kind])]
    return [*_draw_options(rng, CONSUMER_CONFIG, [*names, *_FAVOURED_FOR_CONSUMERS]), *_CONSUMER_COMBINATIONS]


def draw_neutral_stream_options(rng: Rng) -> list[Config]:
    """Return stream options that do not change what the checkers expect of ordinary publishes."""
    return [*_draw_options(rng, STREAM_CONFIG, _NEUTRAL_FOR_STREAMS), {"max_consumers": 20}, {"max_msg_size": 50_000}]


def draw_neutral_consumer_options(rng: Rng) -> list[Config]:
    """Return consumer options that do not change what the checkers expect of deliveries."""
    harmless: list[Config] = [{"max_batch": 100}, {"max_bytes": 1 << 20}, {"replay_policy": "instant"}]
    return [*_draw_options(rng, CONSUMER_CONFIG, _NEUTRAL_FOR_CONSUMERS), *harmless]


def _draw_options(rng: Rng, table: Struct, names: Collection[str]) -> list[Config]:
    """Return an option for each name."""
    from refjs.conform.generator import values  # noqa: PLC0415 - it is slow to load, and few scenarios need it
    from refjs.conform.generator.draft import Draft, Option  # noqa: PLC0415

    draft = Draft(rng.below(1 << 32), 0, DEFAULT, {Option.BOUNDARIES: False, Option.TIME: True})

    def draw(name: str) -> Any:  # noqa: ANN401 - a JSON value
        if name in _OF_SIMULATION:
            return pick_one(rng, _OF_SIMULATION[name])
        value = values.draw_value(draft, name, table.fields[name])
        if table.fields[name] is fields.DURATION and isinstance(value, int):
            return value * pick_one(rng, _STRETCHES)
        return -1 if name.startswith("max_") and rng.below(10) == 0 else value

    options = [{name: draw(name)} | values.COMPANIONS.get(name, {}) for name in names]
    text = msgspec.json.encode(
        [each | {name: draw(name) for name in values.list_prerequisite_fields(each)} for each in options]
    )
    for token, translation in _SUBJECT_TOKENS.items():
        text = text.replace(token, translation)
    return msgspec.json.decode(text, type=list[Config])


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
