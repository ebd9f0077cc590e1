"""Slows down a trace by multiplying all of its times and durations by a factor.

A slower trace is less sensitive to the scheduling delays of a busy machine.
"""

import re
from collections.abc import Callable, Collection
from typing import Final

import msgspec

from refjs.conform.language.matching import Json
from refjs.conform.traces.moments import map_timestamps
from refjs.conform.traces.trace import Ack, Request, Step, Trace
from refjs.core.types.units import MILLISECOND

_DURATIONS: Final = frozenset(
    {
        "ack_wait",
        "backoff",
        "duplicate_window",
        "expires",
        "idle_heartbeat",
        "inactive_threshold",
        "max_age",
        "max_expires",
        "priority_timeout",
    }
)
"""The request fields that hold durations in ns."""
_ALL_DURATIONS: Final = _DURATIONS | {"subject_delete_marker_ttl"}
"""The TTL of a marker is not stretched, because that of a message cannot be."""

_MILLISECONDS: Final = re.compile(r"(?<=-NAK )\d+(?=ms)")
_DELAY: Final = re.compile(r'(?:(?<="delay":)|(?<="delay": ))\d+')


def scale_trace_times(trace: Trace, factor: int) -> Trace:
    """Return ``trace`` with all times and durations multiplied by ``factor``."""
    return Trace(steps=[_scale_step_times(step, factor) for step in trace.steps], end=trace.end * factor)


def _scale_step_times(step: Step, factor: int) -> Step:
    step = map_timestamps(msgspec.structs.replace(step, at=step.at * factor), lambda at: at * factor)
    return map_durations(step, lambda duration: duration * factor, _DURATIONS)


def map_durations(step: Step, change: Callable[[int], int], names: Collection[str] = _ALL_DURATIONS) -> Step:
    """Apply ``change`` to the durations in the fields ``names`` of a request, or to the delay of an ack."""
    match step:
        case Request():
            return msgspec.structs.replace(step, json=_map_json_durations(step.json, change, names))
        case Ack():
            text = _MILLISECONDS.sub(lambda found: str(change(int(found[0]) * MILLISECOND) // MILLISECOND), step.text)
            return msgspec.structs.replace(step, text=_DELAY.sub(lambda found: str(change(int(found[0]))), text))
        case _:
            return step


def _map_json_durations(value: Json, change: Callable[[int], int], names: Collection[str], name: str = "") -> Json:
    if isinstance(value, dict):
        return {key: _map_json_durations(each, change, names, key) for key, each in value.items()}
    if isinstance(value, list):
        return [_map_json_durations(each, change, names, name) for each in value]
    return change(value) if name in names and isinstance(value, int) else value
