"""Adjusts the timestamp placeholders in a trace, which stand for values such as a consumer's start time.

A timestamp placeholder has the form ``{@<ms since the trace began>}``.
"""

import re
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from refjs.conform.language.matching import Json
from refjs.conform.traces.trace import Request, Step

MOMENT: Final = re.compile(r"\{@(\d+)\}")


def map_timestamps(step: Step, move: Callable[[int], int]) -> Step:
    """Apply ``move`` to each timestamp placeholder in a step's body and headers. The step's own time is unchanged."""
    if not isinstance(step, Request) or (step.json is None and not step.headers):
        return step
    return msgspec.structs.replace(
        step, json=_shift_timestamps(step.json, move), headers=_shift_timestamps(dict(step.headers), move)
    )


def _shift_timestamps(value: Json, move: Callable[[int], int]) -> Json:
    if isinstance(value, dict):
        return {key: _shift_timestamps(each, move) for key, each in value.items()}
    if isinstance(value, list):
        return [_shift_timestamps(each, move) for each in value]
    if isinstance(value, str):
        return MOMENT.sub(lambda found: f"{{@{move(int(found[1]))}}}", value)
    return value


def add_restart_delays(delays: Sequence[tuple[int, int]], at: int) -> int:
    """Return the time ``at`` plus the delay that server restarts have caused by that time.

    ``delays`` holds pairs of a time and the delay that applies from that time onwards.
    """
    return at + next((delay for since, delay in reversed(delays) if since <= at), 0)
