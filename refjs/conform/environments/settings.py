"""Changes the settings, the payload or the timers of a single step."""

import re
from collections.abc import Callable, Mapping
from typing import Final

from msgspec.structs import replace

from refjs.conform.generator.values import HOUR
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Object
from refjs.conform.traces.differences import CHANGING
from refjs.conform.traces.replication import map_stream_config
from refjs.conform.traces.stretch import map_durations
from refjs.conform.traces.trace import Request, Step, Trace
from refjs.core.types.units import SECOND

_CREATES_STREAM: Final = "$JS.API.STREAM.CREATE."
_CREATES_CONSUMER: Final = ("$JS.API.CONSUMER.CREATE.", "$JS.API.CONSUMER.DURABLE.CREATE.")
_LIMIT_FOR_SMALL_BLOCKS: Final = 120_000
"""nats-server gives a stream that is created with this ``max_bytes`` blocks of 32 kB, and an update keeps that size."""
_USUAL_BYTES: Final = 50
"""The approximate size of a stored message in a trace."""
_SMALL_LIMIT: Final = 10_000
_LONG: Final = 60 * SECOND
_LENGTHENING: Final = 30_000
"""A factor keeps the relations between durations, such as that between a heartbeat and an expiry."""
_TTL_HEADERS: Final = ("Nats-TTL", "Nats-Schedule-TTL")
_SHORT_TTL: Final = re.compile(r"\+?[1-9]\d?(\.\d+)?s?|\d{4}ms")
_SHORT_SCHEDULE: Final = re.compile(r"@every \d+m?s|\*(/\d)?( \*){5}")


def map_consumer_config(step: Step, change: Callable[[Object], Object]) -> Step:
    """Apply ``change`` to the configuration in a request that creates or updates a consumer."""
    if not isinstance(step, Request) or not step.subject.startswith(_CREATES_CONSUMER):
        return step
    if isinstance(step.json, dict) and isinstance(config := step.json.get("config"), dict):
        return replace(step, json={**step.json, "config": change(config)})
    return step


def omit_fields(config: Object, *names: str) -> Object:
    """Return a configuration without the given fields."""
    return {name: value for name, value in config.items() if name not in names}


def set_storage(step: Step, storage: str) -> Step:
    """Give a stream the storage type ``storage``. Only file storage has a persistence mode."""
    lacking = ("persist_mode",) if storage == "memory" else ()
    return map_stream_config(step, lambda config: {**omit_fields(config, *lacking), "storage": storage})


def fill_small_blocks(step: Step, size: int, *, is_new_stream: bool) -> list[Step]:
    """Return the steps that replace ``step`` if each message has ``size`` bytes, and each block holds only a few."""
    if not isinstance(step, Request):
        return [step]
    if not step.subject.startswith("$"):
        if "Nats-Incr" in step.headers or step.json is not None or len(step.text) * step.repeat >= size:
            return [step]
        text = step.text or "x"
        return [replace(step, text=text, repeat=size // len(text), copies=min(step.copies, 12))]
    step = replace(step, json=_scale_byte_limits(step.json, size))
    if not is_new_stream or not step.subject.startswith(_CREATES_STREAM) or not isinstance(step.json, dict):
        return [step]
    update = replace(step, lane=f"{CHANGING}_{step.lane}", subject=step.subject.replace("CREATE", "UPDATE", 1))
    return [replace(step, json={**step.json, "max_bytes": _LIMIT_FOR_SMALL_BLOCKS}), update]


def _scale_byte_limits(body: Json, size: int) -> Json:
    """Let each limit admit about as many messages as before."""
    if not isinstance(body, dict):
        return body
    scaled = {name: _scale_byte_limits(value, size) for name, value in body.items()}
    for name, value in body.items():
        if isinstance(value, int) and 0 < value < _SMALL_LIMIT and name in ("max_bytes", "max_msg_size"):
            scaled[name] = value * size // _USUAL_BYTES if name == "max_bytes" else value + size
    return scaled


def lengthen_timers(step: Step) -> Step:
    """Return a step whose timers fire long after the trace."""

    def keep_consumer(config: Object) -> Object:
        is_ephemeral = not config.get("durable_name") and not config.get("inactive_threshold")
        paced = ("replay_policy",) if config.get("replay_policy") == "original" else ()
        return omit_fields(config, *paced) | ({"inactive_threshold": HOUR} if is_ephemeral else {})

    step = map_durations(step, lambda each: each * _LENGTHENING if 0 < each < _LONG else each)
    step = _replace_headers(step, dict.fromkeys(_TTL_HEADERS, (_SHORT_TTL, "1h")))
    step = _replace_headers(step, {"Nats-Schedule": (_SHORT_SCHEDULE, "@every 1h")})
    return map_consumer_config(step, keep_consumer)


def starts_short_timer(trace: Trace) -> bool:
    """Return whether a trace may start a timer that fires within seconds."""
    return any(lengthen_timers(step) != step for step in trace.steps)


def shorten_timers(step: Step, short: int, defaults: Mapping[str, int]) -> Step:
    """Return a step whose timers of an hour or two fire after ``short`` ns or twice that.

    ``defaults`` has the durations that a stream or a consumer gets if the step sets none.
    """

    def add_defaults(config: Object, *names: str) -> Object:
        return {name: defaults[name] for name in names if name in defaults} | config

    def mark_with_ttl(config: Object) -> Object:  # A shorter TTL of a delete marker would be refused.
        return config | ({"subject_delete_marker_ttl": SECOND} if config.get("subject_delete_marker_ttl") else {})

    step = map_durations(step, lambda each: each * short // HOUR if _LONG <= each <= 2 * HOUR else each)
    step = _replace_headers(step, dict.fromkeys(_TTL_HEADERS, (re.compile("1h|3600"), "1s")))
    step = _replace_headers(step, {"Nats-Schedule": (re.compile("@every 1h"), "@every 1s")})
    step = map_stream_config(step, lambda config: mark_with_ttl(add_defaults(config, "max_age", "duplicate_window")))
    return map_consumer_config(step, lambda config: add_defaults(config, "ack_wait"))


def _replace_headers(step: Step, changes: Mapping[str, tuple[re.Pattern[str], str]]) -> Step:
    if not isinstance(step, Request) or step.headers.keys().isdisjoint(changes):
        return step
    new = {name: value for name, (old, value) in changes.items() if old.fullmatch(step.headers.get(name, ""))}
    return replace(step, headers=step.headers | new)
