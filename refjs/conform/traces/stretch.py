"""Slows down a trace by multiplying all of its times and durations by a factor.

A slower trace is less sensitive to the scheduling delays of a busy machine.
"""

from __future__ import annotations

import re
from typing import Final

import msgspec

from refjs.conform.language.matching import Json
from refjs.conform.traces.moments import map_timestamps
from refjs.conform.traces.trace import Ack, Request, Step, Trace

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

_MILLISECONDS: Final = re.compile(r"(?<=-NAK )\d+(?=ms)")
_DELAY: Final = re.compile(r'(?:(?<="delay":)|(?<="delay": ))\d+')


def scale_trace_times(trace: Trace, factor: int) -> Trace:
    """Return ``trace`` with all times and durations multiplied by ``factor``."""
    return Trace(steps=[_scale_step_times(step, factor) for step in trace.steps], end=trace.end * factor)


def _scale_step_times(step: Step, factor: int) -> Step:
    step = map_timestamps(msgspec.structs.replace(step, at=step.at * factor), lambda at: at * factor)
    match step:
        case Request():
            return msgspec.structs.replace(step, json=_scale_json_durations(step.json, factor))
        case Ack():
            text = step.text
            for pattern in (_MILLISECONDS, _DELAY):
                text = pattern.sub(lambda found: str(int(found[0]) * factor), text)
            return msgspec.structs.replace(step, text=text)
        case _:
            return step


def _scale_json_durations(value: Json, factor: int, *, duration: bool = False) -> Json:
    if isinstance(value, dict):
        return {key: _scale_json_durations(each, factor, duration=key in _DURATIONS) for key, each in value.items()}
    if isinstance(value, list):
        return [_scale_json_durations(each, factor, duration=duration) for each in value]
    if duration and isinstance(value, int):
        return value * factor
    return value
