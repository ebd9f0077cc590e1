"""Adapts conformance traces for simulation by adding replicas and restarts, which must not change any response."""

import re
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from fnmatch import translate
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple
from zipfile import ZipFile

import msgspec
from msgspec.structs import replace

from refjs.conform.generator.generate import CONSUMERS, STREAMS, generate_trace
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, has_message_or_id_expiry
from refjs.conform.traces.compare import Observations, arrival_time_ms, serialize_without_times
from refjs.conform.traces.moments import map_timestamps
from refjs.conform.traces.replication import map_stream_config
from refjs.conform.traces.run import refjs_replies_or_error
from refjs.conform.traces.stored import read_named_cases
from refjs.conform.traces.trace import (
    REST,
    Connect,
    Request,
    Restart,
    Send,
    Step,
    Subscribe,
    Trace,
    TraceError,
    Unsubscribe,
    decode,
    has_restarts,
)
from sim.plans.actions import RECORDED_TRACES, Play
from sim.plans.plan import BadPlanError
from sim.traces.lagging_mirrors import find_lagging_mirror_positions

ADDED: Final = "simulator"
"""The client of a restart that the simulator has added to a trace."""
STEP_DOWN: Final = "step down"
"""The prefix of the lanes of the step-down requests that the simulator adds to a trace."""

_RANDOM: Final = re.compile(r"random/(?:(streams|consumers)/)?(\d{1,18})")
_PRESETS: Final[Mapping[str | None, Mapping[str, bool]]] = {None: {}, "streams": STREAMS, "consumers": CONSUMERS}
_RECORDED: Final = re.compile(r"recorded/(streams|consumers)/(\d{1,18})")
_ARCHIVE: Final = Path(__file__).with_name("recorded_traces.zip")
"""Random traces that are stored, because recorded responses and the seed corpus need steps that never change."""
_TIMER: Final = re.compile(
    rb'"(ack_wait|backoff|idle_heartbeat|priority_timeout|expires|inactive_threshold|subject_delete_marker_ttl)":'
    rb'\[?[1-9]\d{0,9}\D|-NAK (\{\\"delay\\": ?\d{1,10}\}|\d{1,4}ms)|TTL":"\+?\ds?"|@every \d+m?s|'
    rb'(@at |"pause_until":")\{@\d{1,5}\}|"original"|"ack_policy":"flow_control"'
)
"""Matches requests that start a timer of less than ten seconds."""
_SHORT_WAIT: Final = re.compile(rb'"(ack_wait|backoff|idle_heartbeat|priority_timeout|expires)":\[?\d{1,9}\D|-NAK ')
_HEARTBEAT: Final = "100 Idle Heartbeat"
_CONSUMING: Final = re.compile(rb'CONSUMER\.|"mirror"|"sources"')
_COPYING: Final = re.compile(rb'"mirror"|"sources"')
CONFIGURING: Final = ("$JS.API.STREAM.CREATE.", "$JS.API.STREAM.UPDATE.")
_CREATE: Final = re.compile(r"\$JS\.API\.STREAM\.CREATE\.([^.*> ]+)")
_PULL: Final = "$JS.API.CONSUMER.MSG.NEXT."
_OVER: Final = re.compile(r"NATS/1\.0 [45]")
_BATCH: Final = re.compile(r'\A\d{1,9}\Z|(?<="batch":)\d{1,9}')
_IN_BATCHES: Final = re.compile(rb"Nats-Batch-|\$FI")
_IN_MEMORY: Final = re.compile(
    rb'\+NXT|"mem_storage":true|"persist_mode":"async"|pinned_client|"flow_control"|STREAM\.RESTORE|STREAM\.SNAPSHOT|'
    rb'^(?=.*"discard":"new").*"(mirror|sources)"'
)
"""Matches requests that may create state which a server keeps only in memory, such as a full mirror's retry timer."""
_HANDED_OVER: Final = re.compile(rb"\+NXT|pinned_client|\$FI")
_REFUSED_SUB: Final = re.compile(r"Permissions Violation for Subscription|maximum subscriptions exceeded")


class NamedTrace(NamedTuple):
    """A named conformance trace, which is a generated case, a random trace or a trace file."""

    name: str
    trace: Trace
    is_recorded: bool = True
    """Whether the trace is part of refjs and has recorded responses."""


@cache
def generated_cases_by_name() -> Mapping[str, Case]:
    """Return all generated cases, keyed by name."""
    return {case.name: case for case in read_named_cases()}


@cache
def case_names_by_title() -> Sequence[Sequence[str]]:
    """Return the names of the generated cases, grouped by title."""
    by_title: dict[str, list[str]] = {}
    for case in generated_cases_by_name().values():
        by_title.setdefault(case.title, []).append(case.name)
    return list(by_title.values())


def cases_with_same_title(name: str) -> Sequence[str]:
    """Return the names of all generated cases with the same title as case ``name``.

    If ``name`` is not a generated case, the returned list contains only ``name``.
    """
    return next((names for names in case_names_by_title() if name in names), [name])


def traces_matching_name(action: Play, pattern: str) -> list[NamedTrace]:
    """Return the traces that one name of ``action`` selects. The action's own traces take precedence."""
    if pattern not in action.traces:
        return traces_matching(pattern)
    try:
        return [NamedTrace(pattern, decode(msgspec.json.encode(action.traces[pattern]), pattern), is_recorded=False)]
    except TraceError as error:
        raise BadPlanError(str(error).removesuffix(".")) from error


def is_randomly_generated(name: str) -> bool:
    """Return whether a trace is drawn by the generator, so that its steps depend on the version of refjs."""
    return _RANDOM.fullmatch(name) is not None


def traces_matching(pattern: str) -> list[NamedTrace]:
    """Return the traces whose names match a pattern. Raise ``BadPlanError`` if no trace matches."""
    if drawn := _RANDOM.fullmatch(pattern):
        return [NamedTrace(pattern, generate_trace(0, int(drawn[2]), _PRESETS[drawn[1]]).trace, is_recorded=False)]
    if (stored := _RECORDED.fullmatch(pattern)) and int(stored[2]) < RECORDED_TRACES:
        return [NamedTrace(pattern, decode(_read_archived_traces(stored[1])[int(stored[2])]))]
    if pattern in generated_cases_by_name():
        return [NamedTrace(pattern, generated_cases_by_name()[pattern].trace)]
    matches = re.compile(translate(pattern)).match
    found = [NamedTrace(name, case.trace) for name, case in generated_cases_by_name().items() if matches(name)]
    if not found:
        raise BadPlanError(f"no trace matches {pattern!r}: try 'streams/limits/*', 'random/1' or a .json file")
    return found


@cache
def _read_archived_traces(kind: str) -> Sequence[bytes]:
    with ZipFile(_ARCHIVE) as archive:
        return archive.read(kind).splitlines()


def list_recorded_traces() -> list[NamedTrace]:
    """Return the traces that have recorded responses: all generated cases and the stored random traces."""
    stored = [f"recorded/{kind}/{number}" for kind in ("streams", "consumers") for number in range(RECORDED_TRACES)]
    return [named for pattern in ("*", *stored) for named in traces_matching(pattern)]


def has_timers(trace: Trace) -> bool:
    """Return whether a trace starts a timer that can fire between its steps."""
    return has_message_or_id_expiry(trace) or _TIMER.search(msgspec.json.encode(trace)) is not None


def has_recurring_schedule(trace: Trace) -> bool:
    """Return whether a trace publishes a schedule that fires every few seconds."""
    return re.search(rb"@every \ds", msgspec.json.encode(trace)) is not None


def has_consumers(trace: Trace) -> bool:
    """Return whether a trace uses consumers, including the internal consumers of mirrors and sources."""
    return _CONSUMING.search(msgspec.json.encode(trace)) is not None


def has_mirrors_or_sources(trace: Trace) -> bool:
    """Return whether a trace creates a mirror or a stream with sources."""
    return _COPYING.search(msgspec.json.encode(trace)) is not None


def has_subsecond_timeouts(trace: Trace) -> bool:
    """Return whether a trace uses sub-second consumer timeouts, which makes the trace sensitive to delays."""
    return not has_restarts(trace) and _SHORT_WAIT.search(msgspec.json.encode(trace)) is not None


def override_stream_configs(trace: Trace, config: Mapping[str, Json]) -> Trace:
    """Return a copy of the trace in which ``config`` overrides the configuration of every stream."""
    return replace(trace, steps=[map_stream_config(step, lambda own: {**own, **config}) for step in trace.steps])


def steps_needing_idle_server(trace: Trace) -> list[int]:
    """Return the indexes of the trace steps that assume the server has finished all background work."""
    return [
        position
        for position, step in enumerate(trace.steps)
        if isinstance(step, Request) and step.lane.startswith(REST)
    ]


def safe_restart_points(trace: Trace, heard: Observations, *, is_handover: bool = False) -> list[int]:
    """Return the positions in a trace at which a restart (or a step-down, if ``is_handover``) changes no response.

    ``heard`` holds the responses from a run without restarts. A restart is safe if no pull request is waiting, no
    publish batch is open, no mirror would skip sequences, and no memory-only state has been created. A handover keeps
    pull requests, pins and fast batches, but sends an extra heartbeat and checks the pin ID of each request again.
    """
    written = [msgspec.json.encode(step) for step in trace.steps]
    written = [_HANDED_OVER.sub(b"", each) for each in written] if is_handover else written
    batches = [position for position, step in enumerate(written) if _IN_BATCHES.search(step)]
    lost = (n for n, step in enumerate(trace.steps) if _IN_MEMORY.search(written[n]) or _is_affected_by_reconnect(step))
    last = min(next(lost, len(written) - 1), _find_deliver_group_change(trace))
    keeps_pulls = is_handover and not any(b"idle_heartbeat" in each for each in written)
    pulls = [step for step in trace.steps if isinstance(step, Request) and step.subject.startswith(_PULL)]
    waits = [_find_pull_wait_interval(each, heard, trace.end) for each in pulls if not keeps_pulls or _has_pin_id(each)]
    # A client that reconnects repeats a refused subscription, and gets the error again.
    refusals = [arrival_time_ms(each) for lane in heard.values() for each in lane if _REFUSED_SUB.search(str(each))]
    waits += [(at, trace.end) for at in refusals if at is not None and not is_handover]
    # The limit of an UNSUB counts the messages since the SUB, which a client that reconnects sends again.
    limited = {step.lane: step.at for step in trace.steps if isinstance(step, Unsubscribe) and step.max > 0}
    counted = [step for step in trace.steps if isinstance(step, Subscribe) and step.lane in limited]
    waits += [(step.at, limited[step.lane]) for step in counted if not is_handover]
    lagging = find_lagging_mirror_positions(trace)
    return [
        position
        for position, step in enumerate(trace.steps[: last + 1])
        if position
        and position not in lagging
        and not isinstance(step, Restart)
        and not (batches and batches[0] < position <= batches[-1])
        and not any(since < step.at <= until for since, until in waits)
    ]


def _find_deliver_group_change(trace: Trace) -> int:
    """Return the index of the first step that changes a consumer's ``deliver_group``, or the number of steps.

    The server ignores the new group until it restarts, so a restart after that step would change the deliveries.
    """
    groups: dict[str, Json] = {}
    for position, step in enumerate(trace.steps):
        config = step.json.get("config") if isinstance(step, Request) and isinstance(step.json, dict) else None
        if isinstance(config, dict) and (subject := config.get("deliver_subject")):
            group = config.get("deliver_group") or ""
            if groups.setdefault(str(subject), group) != group:
                return position
    return len(trace.steps)


def _is_affected_by_reconnect(step: Step) -> bool:
    """Return whether a step has an effect that the client does not restore, or repeats, when it reconnects."""
    is_verbose = isinstance(step, Connect) and bool(step.options.get("verbose"))
    return is_verbose or isinstance(step, Send) or (isinstance(step, Unsubscribe) and step.max > 0)


def _has_pin_id(pull: Request) -> bool:
    return isinstance(pull.json, dict) and bool(pull.json.get("id"))


def _find_pull_wait_interval(pull: Request, heard: Observations, end: int) -> tuple[int, int]:
    """Return the start and end time, in milliseconds, of a pull request's wait."""
    actual = [each for each in heard.get(pull.lane, ()) if isinstance(each, dict)]
    batch = _BATCH.search(pull.text if pull.json is None else msgspec.json.encode(pull.json).decode())
    is_full = sum("reply" in each for each in actual) >= max(int(batch[0]) if batch else 1, 1)
    is_over = is_full or (bool(actual) and _OVER.match(str(actual[-1].get("headers"))) is not None)
    return pull.at, int(str(actual[-1]["at"])[1:]) if is_over else end


def messages_received_by(end: int, heard: Observations, expected: Observations) -> Observations:
    """Return the messages received by time ``end``, plus any expected messages that arrived late.

    Idle heartbeats have no recorded arrival time. An idle heartbeat is treated as late unless it is followed by a
    message that arrived on time.
    """
    kept: dict[str, list[Json]] = {}
    for lane, events in heard.items():
        missing = Counter(map(serialize_without_times, expected.get(lane, ())))
        late = [_arrived_after(end, event) for event in events]
        for at, event in reversed(list(enumerate(events))):
            late[at] |= _HEARTBEAT in str(event) and all(late[at + 1 :])
        missing.subtract(
            serialize_without_times(event) for event, is_late in zip(events, late, strict=True) if not is_late
        )
        for event, is_late in zip(events, late, strict=True):
            if not is_late or missing[serialize_without_times(event)] > 0:
                missing[serialize_without_times(event)] -= is_late
                kept.setdefault(lane, []).append(event)
    return {lane: kept.get(lane, []) for lane in heard if lane in kept or lane in expected}


def _arrived_after(end: int, event: Json) -> bool:
    return (arrival_time_ms(event) or 0) > end


def with_pauses(
    trace: Trace, positions: Sequence[int], takes: int, fill: Callable[[int], Sequence[Step]] = lambda _: ()
) -> Trace:
    """Return a copy of the trace with a pause of ``takes`` milliseconds before each step in ``positions``.

    ``fill`` returns the steps with which the pause before a position begins.
    """
    steps = list(trace.steps)
    for position in sorted(positions, reverse=True):
        at = steps[position].at
        steps[position:] = *fill(position), *(_delay_step(step, at, takes) for step in steps[position:])
    return Trace(steps=steps, end=trace.end + takes * len(positions))


def drop_busy_pauses(trace: Trace, positions: Sequence[int], takes: int) -> list[int]:
    """Return the positions whose pause has no message on the reference server. A client that is away would miss it."""
    kept = sorted(positions)
    while kept:
        heard = refjs_replies_or_error(with_pauses(trace, kept, takes))
        arrivals = [at for lane in heard.values() for each in lane if (at := arrival_time_ms(each)) is not None]
        starts = {position: trace.steps[position].at + number * takes for number, position in enumerate(kept)}
        busy = [position for position, start in starts.items() if any(start <= at < start + takes for at in arrivals)]
        if not busy:
            break
        kept.remove(busy[0])
    return kept


def build_step_down_requests(trace: Trace, position: int) -> list[Step]:
    """Return a step-down request for each stream that a trace has created before ``position``."""
    requests = [step for step in trace.steps[:position] if isinstance(step, Request)]
    streams = dict.fromkeys((step.account, found[1]) for step in requests if (found := _CREATE.fullmatch(step.subject)))
    return [
        Request(
            at=trace.steps[position].at,
            account=account,
            lane=f"{STEP_DOWN} {position} {number}",
            subject=f"$JS.API.STREAM.LEADER.STEPDOWN.{name}",
        )
        for number, (account, name) in enumerate(streams)
    ]


def _delay_step(step: Step, since: int, delay: int) -> Step:
    return map_timestamps(replace(step, at=step.at + delay), lambda at: at + delay if at >= since else at)
