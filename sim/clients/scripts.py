"""Adapts conformance scripts for simulation by adding replicas and restarts, which must not change any response."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from fnmatch import translate
from functools import cache
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from refjs.conform.families import cases
from refjs.conform.matching import Json
from refjs.conform.traces.builder import Case
from refjs.conform.traces.compare import Observations, without_times
from refjs.conform.traces.consumer_traces import consumer_trace
from refjs.conform.traces.moments import moved
from refjs.conform.traces.stream_traces import stream_trace
from refjs.conform.traces.trace import REST, Request, Restart, Step, Trace, has_restarts
from sim.plans.actions import RECORDED_TRACES
from sim.plans.plan import BadPlanError

_RANDOM: Final = re.compile(r"random/(streams|consumers)/(\d{1,18})")
_SHORT_WAIT: Final = re.compile(rb'"(ack_wait|backoff|idle_heartbeat|priority_timeout|expires)":\[?\d{1,9}\D|-NAK ')
_HEARTBEAT: Final = "100 Idle Heartbeat"
_CONSUMING: Final = re.compile(rb'CONSUMER\.|"mirror"|"sources"')
CONFIGURING: Final = ("$JS.API.STREAM.CREATE.", "$JS.API.STREAM.UPDATE.")
_PULL: Final = "$JS.API.CONSUMER.MSG.NEXT."
_OVER: Final = re.compile(r"NATS/1\.0 [45]")
_BATCH: Final = re.compile(r'\A\d{1,9}\Z|(?<="batch":)\d{1,9}')
_IN_BATCHES: Final = re.compile(rb"Nats-Batch-|\$FI")
_IN_MEMORY: Final = re.compile(
    rb'\+NXT|"mem_storage":true|"persist_mode":"async"|pinned_client|"flow_control"|STREAM\.RESTORE|STREAM\.SNAPSHOT'
)
"""Matches requests that may create state which a server keeps only in memory."""
_OF_ONE_SERVER: Final = re.compile(rb'"async"|num_replicas|"placement"|\{@| 0 0 1 JAN|(LEADER|PEER|SERVER|META)\.')
"""Matches requests to which a cluster responds differently from a standalone server.

A cluster reports replicas and leaders, and the clocks of its servers differ from the client's clock. The pattern also
matches message schedules that fire at midnight on 1 January. Every simulation starts at midnight on 1 January, so a
slow cluster restart could trigger a schedule set for that minute.
"""


class Script(NamedTuple):
    """A named conformance script, which is either a generated case or a random trace."""

    name: str
    trace: Trace


@cache
def generated() -> Mapping[str, Case]:
    """Return all generated cases, keyed by name."""
    return {case.name: case for case in cases()}


@cache
def kinds() -> Sequence[Sequence[str]]:
    """Return the names of the generated cases, grouped by title."""
    by_title: dict[str, list[str]] = {}
    for case in generated().values():
        by_title.setdefault(case.title, []).append(case.name)
    return list(by_title.values())


def similar_cases(name: str) -> Sequence[str]:
    """Return the names of all generated cases with the same title as case ``name``.

    If ``name`` is not a generated case, the returned list contains only ``name``.
    """
    return next((names for names in kinds() if name in names), [name])


def named(pattern: str) -> list[Script]:
    """Return the scripts whose names match a pattern. Raise ``BadPlanError`` if no script matches."""
    drawn = _RANDOM.fullmatch(pattern)
    if drawn is not None:
        return [Script(pattern, (stream_trace if drawn[1] == "streams" else consumer_trace)(0, int(drawn[2])))]
    if pattern in generated():
        return [Script(pattern, generated()[pattern].trace)]
    matches = re.compile(translate(pattern)).match
    found = [Script(name, case.trace) for name, case in generated().items() if matches(name)]
    if not found:
        raise BadPlanError(f"no script matches {pattern!r}: try 'streams/limits/*' or 'random/consumers/1'")
    return found


def all_recorded() -> list[Script]:
    """Return the scripts that have recorded responses: all generated cases and the first few random traces."""
    generated = [f"random/{kind}/{number}" for kind in ("streams", "consumers") for number in range(RECORDED_TRACES)]
    return [script for pattern in ("*", *generated) for script in named(pattern)]


def suits_a_cluster(trace: Trace) -> bool:
    """Return whether a cluster must respond to a trace exactly as a standalone server does."""
    return not has_restarts(trace) and _OF_ONE_SERVER.search(msgspec.json.encode(trace)) is None


def has_consumers(trace: Trace) -> bool:
    """Return whether a trace uses consumers, including the internal consumers of mirrors and sources."""
    return _CONSUMING.search(msgspec.json.encode(trace)) is not None


def has_a_mirror(trace: Trace) -> bool:
    """Return whether a trace creates a mirror, in which case either stream may respond to a direct get."""
    return b'"mirror"' in msgspec.json.encode(trace)


def has_short_waits(trace: Trace) -> bool:
    """Return whether a trace uses sub-second consumer timeouts, which makes the trace sensitive to delays."""
    return not has_restarts(trace) and _SHORT_WAIT.search(msgspec.json.encode(trace)) is not None


def configured(trace: Trace, config: Mapping[str, Json]) -> Trace:
    """Return a copy of the trace in which ``config`` overrides the configuration of every stream."""
    steps = [
        replace(step, json={**step.json, **config})
        if isinstance(step, Request) and step.subject.startswith(CONFIGURING) and isinstance(step.json, dict)
        else step
        for step in trace.steps
    ]
    return Trace(steps=steps, end=trace.end)


def rests(trace: Trace) -> list[int]:
    """Return the indexes of the script steps that assume the server has finished all background work."""
    return [
        position
        for position, step in enumerate(trace.steps)
        if isinstance(step, Request) and step.lane.startswith(REST)
    ]


def safe_restart_points(trace: Trace, heard: Observations) -> list[int]:
    """Return the positions in a script at which a server restart must not change any response.

    ``heard`` holds the responses from a run without restarts. A restart is safe if no pull request is waiting, no
    publish batch is open, and no memory-only state has been created.
    """
    written = [msgspec.json.encode(step) for step in trace.steps]
    batches = [position for position, step in enumerate(written) if _IN_BATCHES.search(step)]
    last = next((position for position, step in enumerate(written) if _IN_MEMORY.search(step)), len(written) - 1)
    waits = list(_waits(trace, heard))
    return [
        position
        for position, step in enumerate(trace.steps[: last + 1])
        if position
        and not (batches and batches[0] < position <= batches[-1])
        and not any(since < step.at <= until for since, until in waits)
    ]


def _waits(trace: Trace, heard: Observations) -> Iterator[tuple[int, int]]:
    """Yield the start and end time, in milliseconds, of each pull request's wait."""
    for step in trace.steps:
        if isinstance(step, Request) and step.subject.startswith(_PULL):
            actual = [each for each in heard.get(step.lane, ()) if isinstance(each, dict)]
            batch = _BATCH.search(step.text if step.json is None else msgspec.json.encode(step.json).decode())
            is_full = sum("reply" in each for each in actual) >= max(int(batch[0]) if batch else 1, 1)
            is_over = is_full or (bool(actual) and _OVER.match(str(actual[-1].get("headers"))) is not None)
            yield step.at, int(str(actual[-1]["at"])[1:]) if is_over else trace.end


def up_to(end: int, heard: Observations, expected: Observations) -> Observations:
    """Return the messages received by time ``end``, plus any expected messages that arrived late.

    Idle heartbeats have no recorded arrival time. An idle heartbeat is treated as late unless it is followed by a
    message that arrived on time.
    """
    kept: dict[str, list[Json]] = {}
    for lane, events in heard.items():
        missing = Counter(map(without_times, expected.get(lane, ())))
        late = [_is_after(end, event) for event in events]
        for at, event in reversed(list(enumerate(events))):
            late[at] |= _HEARTBEAT in str(event) and all(late[at + 1 :])
        missing.subtract(without_times(event) for event, is_late in zip(events, late, strict=True) if not is_late)
        for event, is_late in zip(events, late, strict=True):
            if not is_late or missing[without_times(event)] > 0:
                missing[without_times(event)] -= is_late
                kept.setdefault(lane, []).append(event)
    return {lane: kept.get(lane, []) for lane in heard if lane in kept or lane in expected}


def _is_after(end: int, event: Json) -> bool:
    at = str(event.get("at"))[1:] if isinstance(event, dict) else ""
    return at.isdigit() and int(at) > end


def with_pauses(trace: Trace, positions: Sequence[int], takes: int, *, restarts: bool) -> Trace:
    """Return a copy of the trace with a pause of ``takes`` milliseconds before each step in ``positions``.

    If ``restarts`` is true, the servers are restarted during each pause.
    """
    steps = list(trace.steps)
    for position in sorted(positions, reverse=True):
        at = steps[position].at
        restart = [Restart(at=at, takes=takes, kill=True)] if restarts else []
        steps[position:] = *restart, *(_later(step, at, takes) for step in steps[position:])
    return Trace(steps=steps, end=trace.end + takes * len(positions))


def _later(step: Step, since: int, delay: int) -> Step:
    return moved(replace(step, at=step.at + delay), lambda at: at + delay if at >= since else at)
