"""A client that plays conformance traces against simulated servers and checks their responses.

The expected responses come from a reference server, which is a single in-memory refjs server with no replication, disk
latency or restarts. The reference server's responses are in turn compared with recorded responses that were verified
against nats-server. Recorded responses exist for the generated test cases and the stored random traces (see
``sim.traces.recorded_digests`` and ``sim.traces.recorded_responses``).
"""

import json
from collections.abc import Sequence
from hashlib import sha256
from typing import Final, NamedTuple, final

import msgspec
from msgspec.structs import replace

from refjs.conform.connections.link import TargetError
from refjs.conform.hunting.cases import Need, restart_or_timing_requirement
from refjs.conform.traces.compare import ANY_TIME, Observations, compare_observations, normalize_recording
from refjs.conform.traces.play import play
from refjs.conform.traces.run import PREFIX, TOLERANCE, raw_refjs_recording, refjs_replies_or_error
from refjs.conform.traces.setup import jetstream_server_limits, security_config_of
from refjs.conform.traces.trace import Restart, Step, Trace, has_restarts, is_server_config_step
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from sim.clients.application import Application
from sim.clients.link import SimulatedLink
from sim.clients.requester import RunOverError
from sim.histories.records import VectorPlayed
from sim.plans.actions import TRACE_PREFIX, Ending, Play
from sim.plans.plan import BadPlanError
from sim.traces.adaptation import (
    ADDED,
    STEP_DOWN,
    NamedTrace,
    build_step_down_requests,
    drop_busy_pauses,
    has_consumers,
    has_mirrors_or_sources,
    has_recurring_schedule,
    has_subsecond_timeouts,
    has_timers,
    messages_received_by,
    override_stream_configs,
    safe_restart_points,
    steps_needing_idle_server,
    traces_matching_name,
    with_pauses,
)
from sim.traces.clusters import adapt_trace_to_cluster, as_standalone_responses, comparable_step_indexes
from sim.traces.differences import (
    first_difference,
    first_expiry_timer_shift_time,
    first_inactivity_timer_shift_time,
    first_timing_sensitive_time,
)
from sim.traces.recorded_digests import (
    load_recorded_digests,
    response_digest,
    strip_cluster_details,
    trace_digest_key,
)
from sim.traces.recorded_responses import load_trace_responses
from sim.traces.rules import is_allowed_difference
from sim.traces.steps import (
    WrongResponse,
    comparable_responses,
    describe_wrong_response,
    played_step_numbers,
    select_steps,
)
from sim.world.settings import TraceSettings
from sim.world.world import EPOCH_NS

_TOLERANCE_MS: Final = 30
_TOLERANCE_OF_EXACT_CLUSTERS_MS: Final = 120
_TOLERANCE_OF_CLUSTERS_MS: Final = 250
"""The timing tolerance for clusters, whose server clocks can be off by up to 100 ms."""
_RECOVERY_MS: Final = 3_000
"""The time allowed for a cluster to elect leaders after a restart, or to update mirrors and sources."""
_TRANSFER_MS: Final = 60
"""The time allowed for the leaders of all streams to step down."""
_FAILOVER_MS: Final = 400
"""The time allowed for replacing a killed leader, whose peers see its routes close, and for restarting it."""
_SPARE_MS: Final = 1_000
"""The time for a trace to connect and to clean up."""
_SURVIVING: Final = 3
"""The minimum number of replicas that a stream needs to survive the loss of one replica."""
_OF_LEADERS: Final = (Ending.KILL_LEADER, Ending.STEP_DOWN)
_ACCOUNT_INFO: Final = "$JS.API.INFO"
_UNREACHABLE: Final = "servers"
_PREFIXES: Final = 1_000_000
_REFERENCE: Final = "as on a single server without faults"
_RECORDED: Final = "as recorded"


class _Pair(NamedTuple):
    """Two versions of a trace: one for the reference server and one for the simulated servers."""

    baseline: Trace
    faulted: Trace
    restarts: Sequence[int] = ()
    """The indexes of the steps before which the simulator adds a fault."""


def expected_play_time_ms(action: Play, *, is_standalone: bool) -> int:
    """Return the time in ms that ``action`` needs for its traces if no additional request times out."""
    traces = [named.trace for pattern in action.scripts for named in traces_matching_name(action, pattern)]
    pauses = sum(
        action.restarts + len(action.restart_before) + sum(isinstance(each, Restart) for each in trace.steps)
        for trace in traces
    )
    return sum(_trace_duration(trace) + _SPARE_MS for trace in traces) + (0 if is_standalone else pauses * _RECOVERY_MS)


def _trace_duration(trace: Trace) -> int:
    """Return how long a trace lasts on the reference server, including the waits for requests without a response."""
    try:
        return max(trace.end, raw_refjs_recording(trace, PREFIX).ended)
    except TargetError:
        return trace.end


@final
class TracePlayer:
    """A client that plays conformance traces one at a time."""

    def __init__(self, app: Application, action: Play, number: int) -> None:
        assert app.operator is not None, "traces are played only on simulated servers"
        self._app = app
        self._operator = app.operator
        self._action = action
        self._number = number
        self._began = 0
        """The simulated time at which the current trace sent its first step."""
        self._is_standalone = app.operator.is_standalone
        self._recovery_ms = 0 if self._is_standalone else _RECOVERY_MS
        self._tolerance = (
            _TOLERANCE_OF_EXACT_CLUSTERS_MS if app.operator.has_exact_clocks else _TOLERANCE_OF_CLUSTERS_MS
        )
        self._tolerance = _TOLERANCE_MS if self._is_standalone else self._tolerance
        self._is_set_up = False
        """Whether the servers run with the set-up of a trace."""

    def start(self) -> None:
        """Play the steps of every trace that apply to this deployment, and record each result."""
        action = self._action
        for pattern in action.scripts:
            named_traces = traces_matching_name(action, pattern)
            if (action.steps or action.restart_before) and len(named_traces) * len(action.scripts) > 1:
                raise BadPlanError(f"`play` at {action.at_ms} ms must name one trace if it has steps or restart_before")
            try:
                for named in named_traces:
                    self._play_trace(named)
            except RunOverError:
                return

    def _select_playable_steps(self, named: NamedTrace, numbers: Sequence[int]) -> Sequence[int]:
        """Return those of a trace's steps whose responses can be compared on this deployment."""
        if not named.is_recorded and has_mirrors_or_sources(
            named.trace
        ):  # Each fault replaces their consumers, which it counts.
            numbers = [n for n in numbers if getattr(named.trace.steps[n - 1], "subject", "") != _ACCOUNT_INFO]
        steps = select_steps(named.trace, numbers).steps
        if not self._operator.serves_only_traces:
            steps = steps[
                : next((position for position, step in enumerate(steps) if is_server_config_step(step)), len(steps))
            ]
        if self._is_standalone:
            return numbers[: len(steps)]
        trace = replace(named.trace, steps=steps)
        indexes = comparable_step_indexes(
            trace, self._action.replicas, has_exact_clocks=self._operator.has_exact_clocks
        )
        return [numbers[n] for n in indexes]

    def _play_trace(self, named: NamedTrace) -> None:
        world, wanted = self._app.world, played_step_numbers(named, self._action)
        numbers = self._select_playable_steps(named, wanted)
        if not numbers:
            return
        since, pair = world.now, self._build_reference_and_sim_traces(named, numbers)
        baseline, faulted, positions = pair
        restarts = bool(positions) or has_restarts(faulted)
        actual = strip_cluster_details(self._play_and_collect_responses(pair), restarts=restarts)
        known = None if positions else load_recorded_digests().get(trace_digest_key(baseline))
        wrong, count = None, len(numbers)
        if not self._is_standalone or known != response_digest(actual):  # skip the reference server on a match
            expected = strip_cluster_details(refjs_replies_or_error(baseline), restarts=restarts)
            if not self._is_standalone:
                actual = as_standalone_responses(
                    baseline, expected, messages_received_by(faulted.end, actual, expected), self._action.replicas
                )
            wrong, count = self._describe_difference(named, pair, expected, actual, known)
        if wrong is None and self._action.steps and len(wanted) < len(named.trace.steps):
            wrong = _compare_with_full_trace(named, wanted)
        said = sha256(json.dumps(actual).encode()).hexdigest()[:16]
        skipped = tuple(sorted({*wanted} - {*numbers[:count]}))
        record = VectorPlayed(world.now, self._action.client, named.name, since, said, skipped=skipped)
        if wrong is not None:
            record = replace(
                record,
                place=wrong.place,
                expected=wrong.expected,
                came=wrong.actual,
                request=wrong.request,
                failed_at=0 if wrong.at_ms is None else self._began + wrong.at_ms * MILLISECOND,
                restarts=tuple(sorted(numbers[position] for position in positions)),
            )
        self._app.history.add(record)

    def _describe_difference(
        self, named: NamedTrace, pair: _Pair, expected: Observations, actual: Observations, known: str | None
    ) -> tuple[WrongResponse | None, int]:
        """Describe how the simulated responses differ from the reference server's or from the recorded responses.

        ``known`` is the hash of the recorded responses. The description is None if the responses match. The second
        result is the number of steps that were compared.
        """
        baseline = pair.baseline
        count = len(baseline.steps)
        for lane, responses in ((_UNREACHABLE, actual), ("refjs", expected)):
            if lane in responses:
                return WrongResponse("the connection", "a server that works", str(responses[lane][0]), ""), count
        found = first_difference(baseline, expected, actual, self._tolerance)
        if found is None:
            return None if known in (None, response_digest(actual)) else _describe_recording_diff(named, actual), count
        restarts = bool(pair.restarts) or has_restarts(baseline)
        until = first_timing_sensitive_time(
            baseline, expected, restarts=restarts, has_exact_clocks=self._operator.has_exact_clocks
        )
        if pair.restarts and not (named.is_recorded and self._is_standalone):
            # The simulated latency adds to a timer's shift, so each of them gets half of the tolerance.
            for find_shift in (first_expiry_timer_shift_time, first_inactivity_timer_shift_time):
                until = min(until, find_shift(baseline, pair.faulted, min(self._tolerance // 2, TOLERANCE)))
        if is_allowed_difference(pair.faulted, found, is_recorded=known is not None):
            until = min(until, found.at)
        if until <= found.at:
            return None, sum(step.at < until for step in baseline.steps)
        return describe_wrong_response(named.trace, found.mismatch, actual, _REFERENCE), count

    def _build_reference_and_sim_traces(self, named: NamedTrace, numbers: Sequence[int]) -> _Pair:
        """Return two versions of a trace's steps, one for the reference server and one for the simulated servers.

        Pauses that let the cluster recover are inserted only into traces that do not depend on timing.
        """
        action, trace, whole = self._action, select_steps(named.trace, numbers), named.trace
        has_pauses = (
            named.is_recorded
            and restart_or_timing_requirement(whole) is Need.NOTHING
            and not has_subsecond_timeouts(whole)
        )
        is_timed = not has_pauses if named.is_recorded else has_timers(whole)
        if not self._is_standalone:
            trace = adapt_trace_to_cluster(self._extend_restarts_for_election(trace), action.replicas)
            trace = with_pauses(trace, steps_needing_idle_server(trace), _RECOVERY_MS) if has_pauses else trace
        pair = _Pair(trace, trace)
        keeps_memory = action.ending in _OF_LEADERS and action.replicas >= _SURVIVING
        is_possible = keeps_memory or (action.ending is not Ending.STEP_DOWN and (self._is_standalone or not is_timed))
        if is_possible and (action.restarts or action.restart_before):
            pair = self._insert_restarts(
                trace if keeps_memory else override_stream_configs(trace, {"storage": "file"}), numbers
            )
        if action.replicas == 1:
            return pair
        return pair._replace(faulted=override_stream_configs(pair.faulted, {"num_replicas": action.replicas}))

    def _extend_restarts_for_election(self, trace: Trace) -> Trace:
        """Return a trace whose own restarts last until the cluster has elected its leaders."""
        positions = [position + 1 for position, step in enumerate(trace.steps[:-1]) if isinstance(step, Restart)]
        trace = with_pauses(trace, positions, _RECOVERY_MS)
        steps = [
            replace(step, takes=step.takes + _RECOVERY_MS) if isinstance(step, Restart) else step
            for step in trace.steps
        ]
        recovery_ms = _RECOVERY_MS if isinstance(steps[-1], Restart) else 0
        return Trace(steps=steps, end=trace.end + recovery_ms)

    def _insert_restarts(self, trace: Trace, numbers: Sequence[int]) -> _Pair:
        steps_down = self._action.ending is Ending.STEP_DOWN
        quiet, rng = (
            safe_restart_points(trace, refjs_replies_or_error(trace), is_handover=steps_down),
            Rng(self._app.world.now),
        )
        positions = [quiet.pop(rng.below(len(quiet))) for _ in range(min(self._action.restarts, len(quiet)))]
        positions += [position for position in quiet if numbers[position] in self._action.restart_before]
        fails_over = self._action.ending is Ending.KILL_LEADER and self._action.replicas >= _SURVIVING
        takes = _TRANSFER_MS if steps_down else _FAILOVER_MS if fails_over else self._recovery_ms
        if fails_over and has_timers(trace):
            positions = drop_busy_pauses(trace, positions, takes)

        def fault(position: int) -> Sequence[Step]:
            if steps_down:
                return build_step_down_requests(trace, position)
            return [Restart(at=trace.steps[position].at, takes=takes, kill=True, client=ADDED)]

        return _Pair(with_pauses(trace, positions, takes), with_pauses(trace, positions, takes, fault), positions)

    def _servers_to_power_off(self, trace: Trace) -> Sequence[str]:
        """Return the servers that should lose power when the trace restarts the servers.

        If the trace uses consumers or asynchronous persistence, a standalone server is restarted without a power
        failure. A standalone server does not guarantee that their state survives a power failure.
        """
        servers = self._app.servers
        if self._action.ending is Ending.POWER:
            is_lax = has_consumers(trace) or b'"async"' in msgspec.json.encode(trace)
            return () if self._is_standalone and is_lax else servers
        if self._action.ending is Ending.LOST_DISK and self._action.replicas >= _SURVIVING:
            return [servers[Rng(self._app.world.now).below(len(servers))]]
        return ()

    def _play_and_collect_responses(self, pair: _Pair) -> Observations:
        """Play a trace against the simulated servers and return their responses."""
        link = SimulatedLink(self._app, self._action.client, {}, self._number, spreads=True)
        if self._is_set_up:
            self._operator.set_up(None)
            self._is_set_up = False
            link.restart_all_servers(self._recovery_ms * MILLISECOND)
        if has_recurring_schedule(pair.faulted):
            # Recurring schedules fire on whole seconds. The reference server begins a trace on a whole second too.
            link.wait_for_whole_second()
        trace = replace(pair.faulted, end=pair.faulted.end + (0 if self._is_standalone else _TOLERANCE_OF_CLUSTERS_MS))
        prefix = f"{TRACE_PREFIX}{link.now() // MILLISECOND % _PREFIXES:06d}"  # as long as on the reference server
        are_added = iter([step.client == ADDED for step in trace.steps if isinstance(step, Restart)])

        def restart(step: Restart) -> None:
            if step.setup is not None:
                self._operator.set_up(
                    TraceSettings(security_config_of(step.setup), jetstream_server_limits(step.setup))
                )
                self._is_set_up = True
            if next(are_added) and self._action.ending is Ending.KILL_LEADER:
                victims = self._operator.stream_leaders() or self._app.servers
                link.restart_server(victims[Rng(link.now()).below(len(victims))], step.takes * MILLISECOND)
            else:
                wipe = self._action.ending is Ending.LOST_DISK
                link.restart_all_servers(step.takes * MILLISECOND, self._servers_to_power_off(trace), wipe=wipe)

        if len(self._action.scripts) == 1:  # The trace deletes its streams before the final audit.
            self._app.world.after(trace.end * MILLISECOND, self._operator.compare_replicas)
        try:
            (recording,) = play(link, [trace], [prefix], EPOCH_NS, restart)
        except TargetError as error:
            return {_UNREACHABLE: [str(error)]}
        finally:
            link.close_all()
        self._began = recording.began - EPOCH_NS
        return {lane: heard for lane, heard in normalize_recording(recording).items() if not lane.startswith(STEP_DOWN)}


def _describe_recording_diff(named: NamedTrace, actual: Observations) -> WrongResponse:
    """Describe the first difference between a trace's responses and the recorded ones, whose digests differ."""
    responses = load_trace_responses(named)
    mismatch = None if responses is None else compare_observations(responses, actual, ANY_TIME)
    if mismatch is None:
        return WrongResponse("the responses", "the recorded digest", f"the digest {response_digest(actual)}", "")
    return describe_wrong_response(named.trace, mismatch, actual, _RECORDED)


def _compare_with_full_trace(named: NamedTrace, numbers: Sequence[int]) -> WrongResponse | None:
    """Compare the reference server's responses to some steps of a trace with the responses to the whole trace."""
    responses = load_trace_responses(named)
    if responses is None:
        return None
    heard = strip_cluster_details(
        refjs_replies_or_error(select_steps(named.trace, numbers)), restarts=has_restarts(named.trace)
    )
    expected, actual = comparable_responses(named.trace, numbers, responses, heard)
    mismatch = compare_observations(expected, actual, ANY_TIME)
    return None if mismatch is None else describe_wrong_response(named.trace, mismatch, actual, _RECORDED)
