"""Plays traces on a server and compares the server's replies with the replies of refjs.

In lockstep mode, each step is sent after the replies to the previous step arrive. In timed mode, each step is sent at
its scheduled time. Restart mode also sends steps at scheduled times, and restarts the server when the trace requires
it.
"""

import re
import time
from abc import abstractmethod
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from itertools import pairwise
from statistics import median_low
from typing import Final, NamedTuple, final

from refjs.conform.connections.link import Link, SocketLink, TargetError
from refjs.conform.connections.paired_link import PairedLink, generate_name_prefix
from refjs.conform.hunting.cases import Need
from refjs.conform.hunting.on_clusters import OnClusters
from refjs.conform.hunting.scheduler import FAST, UNTIMED, Comparison, Scheduler
from refjs.conform.hunting.stalls import BUSY_TIMEOUT, has_api_response, require_api_responsive
from refjs.conform.owned import OwnedServer, setups
from refjs.conform.traces.compare import ANY_TIME, Observations, normalize_recording
from refjs.conform.traces.control import compare_with_control
from refjs.conform.traces.differences import first_mismatch_per_lane
from refjs.conform.traces.lockstep import Pace, Patience
from refjs.conform.traces.normalize import said
from refjs.conform.traces.play import Restarter, play
from refjs.conform.traces.player import LOST, TIMEOUTS, Player, Recording
from refjs.conform.traces.replay import replay_and_find_mismatch
from refjs.conform.traces.run import TraceDeviation, refjs_replies_or_error
from refjs.conform.traces.stage import Performer, Stage
from refjs.conform.traces.stretch import scale_trace_times
from refjs.conform.traces.trace import Request, Restart, Trace, restarts_of, setups_of
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour
from refjs.core.types.units import MILLISECOND, SECOND, Nanos

STRETCHED: Final = (3, 5, 8)
"""The factors by which a trace's delays are multiplied at the playback speeds ``FAST``, ``SLOWER`` and ``SLOWEST``."""
UNSTRETCHED: Final = (1, 1, 1)
"""Traces from files are not slowed down, because ``scale_trace_times`` cannot scale durations such as message TTLs."""
RESTARTING: Final = (1, 2, 3)
"""The factors for traces with restarts in a hunt. They are small, because few of those traces depend on timing."""
_PATIENCE: Final = (
    Patience(silence=25 * MILLISECOND, timeout=SECOND),
    Patience(silence=150 * MILLISECOND, timeout=4 * SECOND, pause=15 * MILLISECOND),
    Patience(silence=600 * MILLISECOND, timeout=15 * SECOND, pause=50 * MILLISECOND),
)
"""How long a trace in lockstep waits, for each playback speed.

The longest timeout exceeds the 10 s that nats-server waits before it retries a stream source.
"""
_CLEANUP: Final = 10 * SECOND
"""How long the server may take to delete the streams of aborted traces."""
_GREETING: Final = 10 * SECOND
_LATENESS: Final = 40 * MILLISECOND
"""If a step is sent more than this long after its scheduled time, the machine is considered overloaded.

A difference that is found on an overloaded machine is inconclusive.
"""
_EPHEMERAL_LIFE: Final = 4 * SECOND
_BATCH_LIFE: Final = 9 * SECOND
_ACK_WAIT: Final = 28 * SECOND
"""How long an idle ephemeral consumer, an open batch and a delivery are certain to outlast their default timers."""
_DUPLICATE_WINDOW: Final = 118 * SECOND
"""The same for a message ID. This is the only default timer that a trace for a cluster starts."""
_SLOW: Final = 30 * MILLISECOND
"""If most steps of a play in lockstep take longer than this, the machine is busy. Some steps always wait."""
_FEWEST: Final = 8
_STALL_CHECK_SECONDS: Final = 0.5
_AT_A_TURN: Final = 3
"""The maximum number of traces to start in one iteration of the scheduler.

Starting a trace takes time, because the trace is first played on refjs to get the expected replies.
"""
_SOON: Final = {
    "Nats-TTL": re.compile(r"\s*\+?(?!3600$|1h$)[\d.]*[1-9].*"),
    "Nats-Schedule": re.compile(r"@every (?!1h$).+|@at (?!2100|2020|x).+|(?!.*29 2)(\S+ ){5}\S+"),
}
"""For each header that starts a timer of at least a second, the values whose timer may fire during a trace."""
_SHARING: Final = 100
"""The maximum number of traces that are played together, so that one server restart serves all of them."""
_WAITING: Final = _SHARING
"""The maximum number of traces that wait for a batch with the same restarts."""
_OVERTAKEN: Final = 6
"""The interval, in batches, at which the trace that has waited longest goes first."""
_TRIES: Final = 3
"""The maximum number of attempts for a trace whose result is inconclusive because the machine is busy."""

type Evaluate = Callable[[Recording], TraceDeviation | None]


class Target(NamedTuple):
    """A server under test, with the settings for comparing it with refjs."""

    url: str
    profile: ReleaseBehaviour = DEFAULT
    """The profile of the nats-server release that refjs imitates during the comparison."""
    restart: Restarter | None = None
    factors: Sequence[int] = STRETCHED
    at_first: int = 16
    """The initial number of timed traces that run concurrently.

    On a busy machine, the concurrency drops to as little as half, so that steps are still sent on time.
    """
    strict: bool = True
    """Whether differences that no official client acts on count as differences."""
    reset: Callable[[], None] | None = None
    """A function that starts the server with an empty store and its default settings."""
    expect: Callable[[Trace, ReleaseBehaviour], Observations] = refjs_replies_or_error
    """A function that returns the replies of refjs to a trace."""
    passed: Collection[str] = ()
    """The details of a response whose differences count only if nothing else differs. A hunt adds to them."""
    stall_timeout: Nanos = BUSY_TIMEOUT
    """How long the server may take to create a stream, before it counts as hung."""

    control: str = ""
    """The URL of a server that is known to be good, on which each trace is played too."""
    commands: Sequence[str] = ()
    """For traces that need clusters, the start command of the server, and that of the control if there is one."""

    def with_owned_server(self, *servers: OwnedServer) -> Target:
        """Return a copy that can restart and reconfigure the server, and the control if there is one."""

        def reset() -> None:
            for server in servers:
                server.reset()

        return self._replace(restart=make_restarter(*servers), reset=reset)

    def open_link(self) -> Link:
        """Return a link to the server, and to the control if there is one."""
        return PairedLink(SocketLink(self.url), SocketLink(self.control)) if self.control else SocketLink(self.url)

    def require_responsive(self) -> None:
        """Raise ``TargetError`` unless the server and the control send data on a new connection."""
        for url in filter(None, (self.url, self.control)):
            require_server_responsive(url)

    def make_scheduler(self, need: Need) -> Scheduler:
        """Return a scheduler for traces with ``need``, which compares the server with the control if there is one."""
        contrast = partial(compare_with_control, strict=self.strict, passed=self.passed)
        return Scheduler(self.comparison(need), contrast if self.control or self.commands[1:] else None)

    def compare_untimed(self, trace: Trace, ours: Observations, recording: Recording) -> TraceDeviation | None:
        """Compare a play in lockstep with the replies ``ours`` of refjs."""
        expected, actual = said(ours), said(normalize_recording(recording))
        found = first_mismatch_per_lane(
            trace, self.profile, expected, actual, ANY_TIME, strict=self.strict, passed=self.passed
        )
        if not found:
            return None
        is_late = is_reply_too_late(trace, recording, found[0].lane)
        return TraceDeviation(trace, found[0], expected, actual, is_late, found[1:])

    def comparison(self, need: Need) -> Comparison:
        """Return a new ``Comparison`` for traces that need a cluster, restarts, real time or none of them."""
        if need is Need.CLUSTER:
            return OnClusters(self.commands, lambda trace: self.expect(trace, self.profile), self.compare_untimed)
        if need is Need.RESTARTS:
            return _WithUntimed(self, Interrupted(self))
        if need is Need.TIME:
            return _WithUntimed(self, InTime(self, self.at_first, max(_FEWEST, self.at_first // 2)))
        return InSteps(self, InSteps.at_first, InSteps.at_first // 2)


def make_restarter(*servers: OwnedServer) -> Restarter:
    """Return a function that performs a ``Restart`` step on ``servers``.

    The function raises ``TargetError`` if a server has crashed, because a restart would hide the crash.
    """

    def restart(step: Restart) -> None:
        if any(server.crash_log() is not None for server in servers):
            raise TargetError("The server crashed or hung before a planned restart.")
        with ThreadPoolExecutor(len(servers)) as pool:
            list(pool.map(partial(setups.perform_restart, step=step), servers))

    return restart


def is_accepting_connections(url: str) -> bool:
    """Return whether the server still accepts connections, which distinguishes an overload from a crash."""
    try:
        require_server_responsive(url)
    except TargetError:
        return False
    return True


def require_server_responsive(url: str) -> None:
    """Raise ``TargetError`` unless the server at ``url`` sends data on a new connection."""
    link = SocketLink(url)
    try:
        link.open("new")
        arrivals = link.arrivals(link.now() + _GREETING)
        if not arrivals or arrivals[0].data is None:
            raise TargetError("The server no longer sends INFO to new connections.")
    finally:
        link.close_all()


def _wall_minus_monotonic_ns() -> Nanos:
    return time.time_ns() - time.monotonic_ns()


class _Try(NamedTuple):
    """One attempt at playing a trace. ``name`` identifies the trace and stays the same across retries."""

    name: str
    trace: Trace
    speed: int
    on_control: bool
    number: int = 1


class _Concurrent(Comparison):
    """Plays traces concurrently, each on its own connection.

    The number of concurrent traces starts at ``at_first`` and then adapts to the load, between ``fewest`` and
    ``at_once``.
    """

    at_once: int

    def __init__(self, target: Target, at_first: int, fewest: int) -> None:
        self._target = target
        self._stage = Stage(target.open_link(), _wall_minus_monotonic_ns())
        self._tries: dict[str, tuple[_Try, Evaluate, Player]] = {}
        self._room = float(at_first)
        self._fewest = fewest
        self._was_ever_slow = False
        self._begun = 0
        self._with_api: set[str] = set()
        """The URLs of the servers whose JetStream API has responded. Only those servers can stall."""
        self._next_check = 0.0

    @abstractmethod
    def _make_player_and_comparator(self, trace: Trace, speed: int, prefix: str) -> tuple[Performer, Evaluate]:
        """Return the object that plays ``trace`` and the function that compares the recorded replies with refjs."""

    @abstractmethod
    def _timing_shows_overload(self, recording: Recording) -> bool:
        """Return whether the timing of a finished trace shows that the machine is overloaded."""

    def has_running_trace(self) -> bool:
        """Return whether a trace has started and not ended."""
        return bool(self._tries)

    def has_room(self, speed: int = FAST) -> bool:
        """Slower plays mostly wait, so they have room of their own."""
        alike = sum((tried.speed > FAST) == (speed > FAST) for tried, *_ in self._tries.values())
        return self._begun < _AT_A_TURN and alike < self._room

    def _adjust_concurrency(self, recording: Recording) -> None:
        """Adjust the number of concurrent traces to the load on the machine.

        The concurrency rises quickly until the first trace runs slowly. After the first slow trace, the concurrency
        rises and falls only gradually.
        """
        if self._timing_shows_overload(recording):
            self._was_ever_slow = True
            self._room = max(self._fewest, self._room * (1 - 1 / (2 * self._room)))
        else:
            self._room = min(self.at_once, self._room + (1 / self._room if self._was_ever_slow else 1))

    def begin(self, trace: Trace, speed: int, *, on_control: bool = False) -> str:
        return self._start_trace(_Try("", trace, max(speed, FAST), on_control))

    def _start_trace(self, tried: _Try) -> str:
        self._begun += 1
        prefix = generate_name_prefix(on_control=tried.on_control)
        performer, evaluate = self._make_player_and_comparator(tried.trace, tried.speed, prefix)
        name = self._stage.open_trace_connection(performer)
        self._tries[name] = tried._replace(name=tried.name or name), evaluate, performer.player
        return name

    def turn(self) -> Mapping[str, TraceDeviation | None]:
        self._begun = 0
        ended = self._stage.advance_traces()
        if any(recording.errors[-1:] == [LOST] for recording in ended.values()):
            # Report a server crash once, instead of as a difference in each running trace.
            self._target.require_responsive()
        self._check_for_stall()
        deviations: dict[str, TraceDeviation | None] = {}
        for name, recording in ended.items():
            tried, evaluate, _ = self._tries.pop(name)
            deviation = evaluate(recording)
            if self._is_timing_telling(tried, deviation):
                self._adjust_concurrency(recording)
            if deviation is not None and deviation.inconclusive and tried.number < _TRIES:
                self._start_trace(tried._replace(number=tried.number + 1))
            else:
                deviations[tried.name] = deviation and self._judge_last_try(deviation)
        return deviations

    def _check_for_stall(self) -> None:
        """Raise ``StalledError`` if a response is overdue because the whole API has stalled."""
        if time.monotonic() < self._next_check:
            return
        overdue = set[str]()
        for tried, _, player in self._tries.values():
            url = self._target.control if tried.on_control else self._target.url
            if url in self._with_api or has_api_response(tried.trace, player.recording):
                self._with_api.add(url)
                overdue |= {url} if player.misses else set()
        for url in overdue:
            require_api_responsive(url, self._target.stall_timeout)
        self._next_check = time.monotonic() + _STALL_CHECK_SECONDS

    def _judge_last_try(self, deviation: TraceDeviation) -> TraceDeviation:
        """Return the result of a trace that is not tried again."""
        return deviation

    def _is_timing_telling(self, _tried: _Try, _deviation: TraceDeviation | None) -> bool:
        """Return whether the timing of a finished play says anything about the load on the machine."""
        return True

    def close(self) -> None:
        with suppress(TargetError):  # The server may already be down.
            self._stage.abort_and_clean_up(_CLEANUP)
        self._stage.link.close_all()


def is_reply_too_late(trace: Trace, recording: Recording, lane: str) -> bool:
    """Return whether the reply to the request ``lane`` came so late that a server timer may have fired first."""
    heard = recording.lanes.get(lane, [])
    if recording.is_clustered:
        return bool(heard) and heard[0].at > _DUPLICATE_WINDOW
    lasts = min((_min_timer_delay(step) for step in trace.steps if isinstance(step, Request)), default=_ACK_WAIT)
    return bool(heard) and heard[0].at > lasts


def _min_timer_delay(step: Request) -> Nanos:
    """Return how long it takes at least until a timer fires that ``step`` has started."""
    config = step.json.get("config") if isinstance(step.json, dict) and ".CONSUMER." in step.subject else None
    if any(soon.fullmatch(step.headers.get(name, "")) for name, soon in _SOON.items()):
        return SECOND
    if isinstance(config, dict) and not config.get("durable_name") and not config.get("inactive_threshold"):
        return _EPHEMERAL_LIFE
    return _BATCH_LIFE if "Nats-Batch-Id" in step.headers or step.lane.endswith("$FI") else _ACK_WAIT


@final
class InSteps(_Concurrent):
    """Plays traces that do not depend on time. Each step is sent after the replies to the previous step arrive."""

    at_first = 48
    at_once = 160

    def _timing_shows_overload(self, recording: Recording) -> bool:
        gaps = [later - earlier for earlier, later in pairwise(recording.times)]
        return bool(gaps) and median_low(gaps) * MILLISECOND > _SLOW

    def _judge_last_try(self, deviation: TraceDeviation) -> TraceDeviation:
        """Leave a late reply to the plays on the control, because a long trace can always outlast its own timer."""
        return deviation._replace(inconclusive=False) if self._target.control else deviation

    def _is_timing_telling(self, tried: _Try, deviation: TraceDeviation | None) -> bool:
        return tried.speed == FAST and deviation is None  # The other plays pause, or wait for a reply that never comes.

    def _make_player_and_comparator(self, trace: Trace, speed: int, prefix: str) -> tuple[Performer, Evaluate]:
        ours = self._target.expect(trace, self._target.profile)
        return Pace(trace, prefix, ours, _PATIENCE[speed]), partial(self._target.compare_untimed, trace, ours)


@final
class _OnSchedule(Performer):
    """Sends each step of a trace at its scheduled time."""

    def __init__(self, trace: Trace, prefix: str) -> None:
        self.player = Player(trace, prefix, checks=True)

    def next_bytes_to_send(self, now: Nanos) -> bytes:
        return self.player.start_next_step(now) if now >= self.player.next_step_time() else b""


def _compare_slowed_trace(
    target: Target, trace: Trace, speed: int, recording: Recording, *, jitter: bool
) -> TraceDeviation | None:
    """Compare the recording of a slowed-down trace with refjs. The returned deviation holds the original trace."""
    factor = target.factors[speed]
    jitter = jitter and speed != FAST
    deviation = replay_and_find_mismatch(
        scale_trace_times(trace, factor),
        recording,
        factor,
        target.profile,
        jitter=jitter and not target.control,  # The rounds on both servers show whether a difference is a race.
        strict=target.strict,
        passed=target.passed,
        masks=not target.control,
    )
    return deviation and deviation._replace(trace=trace)


@final
class InTime(_Concurrent):
    """Plays slowed-down traces on the server, and replays each on refjs with the send times that were recorded."""

    at_once = 300  # Traces with scheduled steps spend most of their time waiting.

    def _timing_shows_overload(self, recording: Recording) -> bool:
        return recording.late > self._target.factors[FAST] * _LATENESS

    def _make_player_and_comparator(self, trace: Trace, speed: int, prefix: str) -> tuple[Performer, Evaluate]:
        factor = self._target.factors[speed]

        def evaluate(recording: Recording) -> TraceDeviation | None:
            late = recording.late > factor * _LATENESS
            # If the steps were sent late, do not replay the trace on refjs with small timing variations. Small
            # variations cannot explain a late run, and the extra replays would delay the other running traces.
            deviation = _compare_slowed_trace(self._target, trace, speed, recording, jitter=not late)
            return deviation and deviation._replace(inconclusive=late)

        return _OnSchedule(scale_trace_times(trace, factor), prefix), evaluate


def play_without_comparing(
    target: Target, traces: Sequence[Trace], prefixes: Sequence[str] = (), timeouts: int = TIMEOUTS
) -> list[Recording]:
    """Play ``traces`` together without comparing the replies. Raise ``TargetError`` if the server fails meanwhile."""
    link, prefixes = target.open_link(), prefixes or [generate_name_prefix() for _ in traces]
    try:
        recordings = play(
            link,
            traces,
            prefixes,
            _wall_minus_monotonic_ns(),
            target.restart,
            checks=True,
            timeouts=timeouts,
            login=setups.connect_credentials,
        )
    finally:
        link.close_all()
    if any(LOST in each.errors for each in recordings):
        target.require_responsive()
    if target.reset is not None and any(map(setups_of, traces)):
        target.reset()
    return recordings


@final
class Interrupted(Comparison):
    """Plays traces that restart the server. The traces run in batches, so that one restart serves many traces.

    Each trace gets exactly the restarts that it asks for. A kill in place of a clean shutdown would hide the bugs in
    the files that only a clean shutdown writes.
    """

    def __init__(self, target: Target) -> None:
        self._target = target
        self._next: dict[str, tuple[Trace, int]] = {}
        self._batches = 0

    def has_room(self, speed: int = FAST) -> bool:
        return speed != FAST or len(self._next) < _WAITING

    def begin(self, trace: Trace, speed: int, *, on_control: bool = False) -> str:
        prefix = generate_name_prefix(on_control=on_control)
        self._next[prefix] = trace, speed
        return prefix

    def turn(self) -> Mapping[str, TraceDeviation | None]:
        target = self._target
        chosen = {prefix: self._next.pop(prefix) for prefix in self._choose_next_batch()}
        batch = {prefix: (trace, max(speed, FAST)) for prefix, (trace, speed) in chosen.items()}
        slower = [scale_trace_times(trace, target.factors[speed]) for trace, speed in batch.values()]
        recordings = play_without_comparing(target, slower, list(batch))
        return {
            each.prefix: _compare_slowed_trace(target, *batch[each.prefix], each, jitter=True) for each in recordings
        }

    def _choose_next_batch(self) -> list[str]:
        """Return the prefixes of the traces in the next batch. Their restart sequences must begin in the same way.

        Shrinking goes first, and then confirming. Among equals the quickest trace leads, and others of a similar
        duration join it. New traces join no batch that shrinks, because comparing them would delay its next round. At
        regular intervals a confirmation goes first instead, or the trace that has waited longest.
        """
        speeds = {prefix: speed for prefix, (_, speed) in self._next.items()}
        factors = self._target.factors
        durations = {prefix: trace.end * factors[max(speed, FAST)] for prefix, (trace, speed) in self._next.items()}
        self._batches += 1
        turn, leader = self._batches % _OVERTAKEN, next(iter(durations))
        if turn:
            confirms = turn == _OVERTAKEN // 2
            leader = min(
                speeds, key=lambda each: (speeds[each] == FAST, (speeds[each] > FAST) != confirms, durations[each])
            )
        first, limit = self._next[leader][0], 2 * durations[leader]
        longest, is_configured = restarts_of(first), bool(setups_of(first))
        chosen = [leader]
        for prefix, (trace, _) in self._next.items():
            own = restarts_of(trace)
            fits = own[: len(longest)] == longest[: len(own)] and bool(setups_of(trace)) == is_configured
            fits = fits and (speeds[leader] >= FAST or speeds[prefix] != FAST)
            if fits and prefix != leader and durations[prefix] <= limit and len(chosen) < _SHARING:
                chosen.append(prefix)
                longest = max(longest, own, key=len)
        return chosen

    def close(self) -> None:
        self._next.clear()


@final
class _WithUntimed(Comparison):
    """Plays traces at the speed ``UNTIMED`` in lockstep, and leaves all others to a slower comparison."""

    _MARK: Final = "untimed "

    def __init__(self, target: Target, slow: InTime | Interrupted) -> None:
        self._target = target
        self._slow = slow
        self._untimed: InSteps | None = None

    def has_room(self, speed: int = FAST) -> bool:
        if speed == UNTIMED:
            return self._untimed is None or self._untimed.has_room(speed)
        return self._slow.has_room(speed)

    def begin(self, trace: Trace, speed: int, *, on_control: bool = False) -> str:
        if speed != UNTIMED:
            return self._slow.begin(trace, speed, on_control=on_control)
        if self._untimed is None:
            self._untimed = InSteps(self._target, InSteps.at_once, _FEWEST)
        return self._MARK + self._untimed.begin(trace, speed, on_control=on_control)

    def turn(self) -> Mapping[str, TraceDeviation | None]:
        restarts = isinstance(self._slow, Interrupted)
        if self._untimed is not None and self._untimed.has_running_trace():
            ended = {self._MARK + name: deviation for name, deviation in self._untimed.turn().items()}
            return ended if restarts else {**ended, **self._slow.turn()}
        if restarts:  # The streams must be deleted before the server restarts.
            self._close_untimed_comparison()
        return self._slow.turn()

    def _close_untimed_comparison(self) -> None:
        if self._untimed is not None:
            self._untimed.close()
            self._untimed = None

    def close(self) -> None:
        self._close_untimed_comparison()
        self._slow.close()
