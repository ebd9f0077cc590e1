"""The oracle's scripts as simulated clients play them: with replicas, and restarts that must change nothing."""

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
"""What may leave something behind that a server does not keep on disk."""
_OF_ONE_SERVER: Final = re.compile(rb'"async"|num_replicas|"placement"|\{@| 0 0 1 JAN|(LEADER|PEER|SERVER|META)\.')
"""What a cluster answers otherwise: it has replicas and leaders, its clocks are not the client's, and
its restarts take long enough for a schedule of the year's first minute, in which runs begin."""


class Script(NamedTuple):
    """A generated case, or a random trace."""

    name: str
    trace: Trace


@cache
def generated() -> Mapping[str, Case]:
    """Return all generated cases by their names."""
    return {case.name: case for case in cases()}


@cache
def kinds() -> Sequence[Sequence[str]]:
    """Return the names of the generated cases; those with one title stand together."""
    by_title: dict[str, list[str]] = {}
    for case in generated().values():
        by_title.setdefault(case.title, []).append(case.name)
    return list(by_title.values())


def similar_cases(name: str) -> Sequence[str]:
    """Return the names of the cases that have the title of the named one; of any other script, its own."""
    return next((names for names in kinds() if name in names), [name])


def named(pattern: str) -> list[Script]:
    """Return the scripts that a pattern names; raise ``BadPlanError`` where it names none."""
    drawn = _RANDOM.fullmatch(pattern)
    if drawn is not None:
        return [Script(pattern, (stream_trace if drawn[1] == "streams" else consumer_trace)(0, int(drawn[2])))]
    if pattern in generated():
        return [Script(pattern, generated()[pattern].trace)]
    matches = re.compile(translate(pattern)).match
    found = [Script(name, case.trace) for name, case in generated().items() if matches(name)]
    if not found:
        raise BadPlanError(f"no script is called {pattern!r}: try 'streams/limits/*' or 'random/consumers/1'")
    return found


def all_recorded() -> list[Script]:
    """Return the scripts whose answers are recorded: the generated cases, and the first random traces of each kind."""
    generated = [f"random/{kind}/{number}" for kind in ("streams", "consumers") for number in range(RECORDED_TRACES)]
    return [script for pattern in ("*", *generated) for script in named(pattern)]


def suits_a_cluster(trace: Trace) -> bool:
    """Tell whether a cluster must answer a trace as one server does."""
    return not has_restarts(trace) and _OF_ONE_SERVER.search(msgspec.json.encode(trace)) is None


def has_consumers(trace: Trace) -> bool:
    """Tell whether something is delivered in a trace, to a client or to a stream that copies."""
    return _CONSUMING.search(msgspec.json.encode(trace)) is not None


def has_a_mirror(trace: Trace) -> bool:
    """Tell whether a stream mirrors another: chance may decide which of them answers a direct get."""
    return b'"mirror"' in msgspec.json.encode(trace)


def has_short_waits(trace: Trace) -> bool:
    """Tell whether a consumer waits for less than a second, so that much happens in a pause of a trace."""
    return not has_restarts(trace) and _SHORT_WAIT.search(msgspec.json.encode(trace)) is not None


def configured(trace: Trace, config: Mapping[str, Json]) -> Trace:
    """Return a trace whose streams are configured so, whatever it says itself."""
    steps = [
        replace(step, json={**step.json, **config})
        if isinstance(step, Request) and step.subject.startswith(CONFIGURING) and isinstance(step.json, dict)
        else step
        for step in trace.steps
    ]
    return Trace(steps=steps, end=trace.end)


def rests(trace: Trace) -> list[int]:
    """Return which steps are to find everything at rest."""
    return [
        position
        for position, step in enumerate(trace.steps)
        if isinstance(step, Request) and step.lane.startswith(REST)
    ]


def safe_restart_points(trace: Trace, heard: Observations) -> list[int]:
    """Return before which steps a restart must change nothing of what is ``heard``.

    There no pull waits, no batch is open, and nothing has been asked for that lives in memory alone.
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
    """Yield from when until when each pull waits, in ms."""
    for step in trace.steps:
        if isinstance(step, Request) and step.subject.startswith(_PULL):
            actual = [each for each in heard.get(step.lane, ()) if isinstance(each, dict)]
            batch = _BATCH.search(step.text if step.json is None else msgspec.json.encode(step.json).decode())
            is_full = sum("reply" in each for each in actual) >= max(int(batch[0]) if batch else 1, 1)
            is_over = is_full or (bool(actual) and _OVER.match(str(actual[-1].get("headers"))) is not None)
            yield step.at, int(str(actual[-1]["at"])[1:]) if is_over else trace.end


def up_to(end: int, heard: Observations, expected: Observations) -> Observations:
    """Return what was heard until ``end``, and of what came later that which was expected and still missing.

    A heartbeat has no time: where nothing follows it, it may have come later.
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
    """Return a trace with so many ms more before the steps at ``positions``; in them the servers may be restarted."""
    steps = list(trace.steps)
    for position in sorted(positions, reverse=True):
        at = steps[position].at
        restart = [Restart(at=at, takes=takes, kill=True)] if restarts else []
        steps[position:] = *restart, *(_later(step, at, takes) for step in steps[position:])
    return Trace(steps=steps, end=trace.end + takes * len(positions))


def _later(step: Step, since: int, delay: int) -> Step:
    return moved(replace(step, at=step.at + delay), lambda at: at + delay if at >= since else at)
