"""Plays traces on real clusters, and compares the replies with those of a standalone refjs.

Elections are slow, so many traces share a cluster. Their ``Operate`` steps concern only their own streams. A
``Disrupt`` step is a barrier, which traces with the same faults pass together. Traces without faults have a cluster of
their own, on which they start and end independently.
"""

import re
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from functools import partial
from typing import Final, NamedTuple, final

from refjs.conform.connections.link import SocketLink, TargetError
from refjs.conform.connections.paired_link import ON_CONTROL, PairedLink, generate_name_prefix
from refjs.conform.hunting.scheduler import FAST, Comparison
from refjs.conform.owned.operating import Operator, UnsettledError
from refjs.conform.owned.server_group import ServerGroup
from refjs.conform.traces.compare import Observations
from refjs.conform.traces.lockstep import Pace, Patience
from refjs.conform.traces.player import Recording
from refjs.conform.traces.replication import Fault, list_faults
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.stage import Performer, Stage
from refjs.conform.traces.trace import MARK, SERVERS, Disrupt, Operate, Request, Trace
from refjs.core.types.units import MILLISECOND, SECOND, Nanos

SHARING: Final = 14
"""The number of traces that pass the same faults together."""
_WITHOUT_FAULTS: Final = 26
"""The number of traces that send steps at once on the cluster without faults."""
_OPERATED_MAX: Final = 40
"""The limit that also counts the traces that wait for the servers of a stream to change."""
_NEW_BATCHES: Final = 2
_URGENT_BATCHES: Final = 4
"""The number of batches with faults that run at once, of new traces and of traces that confirm or shrink."""
_FAILED_MAX: Final = 8
_JOIN_SECONDS: Final = 3.0
"""How long after the first trace of a batch others may join it."""
_IDLE_SECONDS: Final = 0.01
_PATIENCE: Final = (
    Patience(60 * MILLISECOND, 2 * SECOND, 15 * MILLISECOND, reply=12 * SECOND, catch_up=500 * MILLISECOND),
    Patience(150 * MILLISECOND, 3 * SECOND, 40 * MILLISECOND, reply=12 * SECOND, catch_up=SECOND),
    Patience(400 * MILLISECOND, 5 * SECOND, 100 * MILLISECOND, reply=15 * SECOND, catch_up=2 * SECOND),
)
"""How long a trace waits, for each playback speed. The reply that creates a group may need an election timeout."""
_CREATES: Final = re.compile(
    r"\$JS\.API\.(?:STREAM\.(?:CREATE|RESTORE)|CONSUMER(?:\.DURABLE)?\.CREATE)\.(%\w+)\.?(\w*)"
)

Compare = Callable[[Trace, Observations, Recording], TraceDeviation | None]
"""A function that compares the expected replies to a trace with a recording."""
_Work = Callable[[Operator], str | None]
"""A function that operates a cluster. It returns a sentence if the cluster works, but its state is wrong."""


class ClusterCrashError(TargetError):
    """A server has crashed or hangs. ``suspects`` are the traces that were running on its cluster."""

    def __init__(self, log: str, suspects: Sequence[Trace], *, is_control: bool) -> None:
        super().__init__("A server of the cluster crashed or hung.")
        self.log, self.suspects, self.is_control = log, suspects, is_control


class _Play(NamedTuple):
    """A trace with the name prefix of one play, and the replies that it expects."""

    prefix: str
    trace: Trace
    speed: int
    expected: Observations
    faults: Sequence[Fault]


@final
class _Part(Performer):
    """Plays a trace in lockstep, and hands the steps that operate the cluster to ``submit``."""

    def __init__(self, play: _Play, submit: Callable[[_Work], Future[str | None]]) -> None:
        self.play = play
        self._pace = Pace(play.trace, play.prefix, play.expected, _PATIENCE[max(play.speed, FAST)])
        self.player = self._pace.player
        self._submit = submit
        self.step: Operate | Disrupt | None = None
        self._work: Future[str | None] | None = None
        self.is_unsettled = False
        self._consumers: dict[str, list[str]] = {}
        """The streams that the trace tries to create, each with the consumers."""
        for step in play.trace.steps:
            if isinstance(step, Request) and (found := _CREATES.match(step.subject)):
                names = self._consumers.setdefault(found[1].replace(MARK, play.prefix), [])
                names += [found[2]] if found[2] and found[2] not in names else []

    @property
    def is_at_barrier(self) -> bool:
        """Whether the trace waits for the fault of a ``Disrupt`` step."""
        return self.step is not None and self._work is None

    def pass_barrier(self, fault: Future[str | None]) -> None:
        """Continue as soon as ``fault`` has happened and the trace's streams have recovered."""

        def settle(operator: Operator) -> None:
            fault.result()
            for stream, consumers in self._consumers.items():
                operator.settle_stream(stream, consumers)

        self._work = self._submit(settle)

    def next_bytes_to_send(self, now: Nanos) -> bytes:
        if self.step is not None:
            if self._work is None or not self._work.done():
                return b""
            try:
                if problem := self._work.result():
                    self.player.record_outcome(self.step.lane, problem)
            except UnsettledError as error:
                self.player.record_outcome(self.step.lane, str(error))
                self.player.finished = self.is_unsettled = True
                return b""
            self.step = self._work = None
        count = len(self.player.recording.times)
        data = self._pace.next_bytes_to_send(now)
        step = self.play.trace.steps[count] if len(self.player.recording.times) > count else None
        if isinstance(step, Operate | Disrupt):
            self.step = step
        if isinstance(step, Operate):
            stream = step.stream.replace(MARK, self.play.prefix)
            if step.action == "compare":
                self._work = self._submit(lambda operator: operator.compare_replicas(stream))
            else:
                consumers = self._consumers.get(stream, ())
                self._work = self._submit(lambda operator: operator.operate(step, stream, consumers))
        return data


@final
class _Rig:
    """A cluster of the candidate and one of the control, which suffer the same faults. They start on first use."""

    def __init__(self, commands: Sequence[str]) -> None:
        self._groups = [ServerGroup.for_cluster(each, SERVERS) for each in commands]
        self._is_over = threading.Event()
        self._pool = ThreadPoolExecutor(len(commands) * (2 * _OPERATED_MAX + 1))
        self._stage: Stage | None = None
        self._server_work: list[Future[str | None]] = []
        self._is_suspect = False
        """Whether a step has failed, so that the clusters may not serve another batch."""
        self._failed_in_a_row = 0
        self.plays: dict[str, _Play] = {}
        self._parts: dict[str, _Part] = {}
        self._faults: Sequence[Fault] = ()
        self._passed = 0
        self._joinable_until = 0.0
        self.is_urgent = False
        """Whether the traces of the batch confirm or shrink a difference."""

    def _submit(self, group: ServerGroup, work: _Work) -> Future[str | None]:
        def run() -> str | None:
            with closing(Operator(group, self._is_over)) as operator:
                return work(operator)

        return self._pool.submit(run)

    def _work_on_servers(self, work: _Work) -> None:
        self._server_work = [self._submit(group, work) for group in self._groups]

    @property
    def is_broken(self) -> bool:
        """Whether so many plays have failed to settle that the cause is probably not in their own streams."""
        return self._failed_in_a_row >= _FAILED_MAX

    def is_operating(self, play: _Play) -> bool:
        """Return whether a play waits for the servers of a stream to change, which takes time but little CPU."""
        step = self._parts[play.prefix].step if play.prefix in self._parts else None
        return isinstance(step, Operate) and step.action not in ("lead", "compare")

    def can_take(self, play: _Play) -> bool:
        """Return whether a play may join the batch. One sequence of faults must begin with the other."""
        shared = min(len(play.faults), len(self._faults))
        is_open = not self._passed and time.monotonic() < self._joinable_until
        has_room = len(self.plays) < SHARING * (len(self._groups) if self.is_urgent else 1)
        return is_open and has_room and play.faults[:shared] == self._faults[:shared]

    def take(self, play: _Play) -> None:
        """Add a play, which starts as soon as the clusters are whole."""
        if not self.plays and (play.faults or self._stage is None or self.is_broken):
            self._prepare_batch()
            self.is_urgent = play.speed != FAST
        self.plays[play.prefix] = play
        self._faults = max(self._faults, play.faults, key=len)

    def _prepare_batch(self) -> None:
        self._faults, self._passed, self._joinable_until = (), 0, time.monotonic() + _JOIN_SECONDS
        # A cluster on which no play of the last batch ran may still be busy with that batch's fault.
        self._is_suspect |= any([each.exception() for each in self._server_work])  # noqa: C419 - waits for all
        self._server_work, self._failed_in_a_row = [], 0
        down = [name for name, server in self._groups[0].servers.items() if not server.running]
        if self._stage is None or self._is_suspect or len(down) > 1:
            if self._stage is not None:
                self._stage.link.close_all()
            self._stage, self._is_suspect = None, False
            self._work_on_servers(Operator.form_cluster)
        elif down:
            self._work_on_servers(lambda operator: operator.disrupt("start", down[0]))

    def advance(self) -> list[tuple[_Play, Recording]]:
        """Let the plays make progress, and return those that have ended."""
        try:
            ended = self._advance_plays()
        except TargetError:
            self._require_alive()
            raise
        is_calm = all(each.done() for each in self._server_work)
        has_exited = any(each.has_exited for group in self._groups for each in group.servers.values())
        if is_calm and (has_exited or any(part.is_unsettled or part.player.recording.errors for part in ended)):
            self._require_alive()
        for part in ended:
            self._is_suspect |= part.is_unsettled
            self._failed_in_a_row = self._failed_in_a_row + 1 if part.is_unsettled else 0
        return [(self.plays.pop(part.play.prefix), part.player.recording) for part in ended]

    def _advance_plays(self) -> list[_Part]:
        if not self._passed:
            if not all(each.done() for each in self._server_work):
                time.sleep(_IDLE_SECONDS)
                return []
            while self._server_work:
                self._server_work.pop().result()
        if self._stage is None:
            links = [SocketLink(group.server("").target) for group in self._groups]
            self._stage = Stage(PairedLink(*links) if links[1:] else links[0], time.time_ns() - time.monotonic_ns())
        for prefix in self.plays.keys() - self._parts.keys():
            group = self._groups[prefix.startswith(ON_CONTROL)]
            self._parts[prefix] = _Part(self.plays[prefix], partial(self._submit, group))
            self._stage.open_trace_connection(self._parts[prefix])
        ended = [self._parts.pop(each.prefix) for each in self._stage.advance_traces().values()]
        is_at_barrier = bool(self._parts) and all(part.is_at_barrier for part in self._parts.values())
        if is_at_barrier and all(each.done() for each in self._server_work):
            fault = self._faults[self._passed]
            self._passed += 1
            self._work_on_servers(lambda operator: operator.disrupt(*fault))
            for prefix, part in self._parts.items():
                part.pass_barrier(self._server_work[prefix.startswith(ON_CONTROL)])
        return ended

    def _require_alive(self) -> None:
        for group in self._groups:
            if (log := group.crash_log()) is not None:
                suspects = {id(play.trace): play.trace for play in self.plays.values()}
                raise ClusterCrashError(log, list(suspects.values()), is_control=group is not self._groups[0])

    def close(self) -> None:
        """Stop the servers."""
        self._is_over.set()
        self._pool.shutdown(cancel_futures=True)
        if self._stage is not None:
            self._stage.link.close_all()
        for group in self._groups:
            group.close()


@final
class OnClusters(Comparison):
    """Plays traces on clusters that it starts. ``commands`` start the candidate, and the control if there is one."""

    def __init__(self, commands: Sequence[str], expect: Callable[[Trace], Observations], compare: Compare) -> None:
        self._commands = commands
        self._expect = expect
        self._compare = compare
        self._calm = _Rig(commands)
        self._disrupted = [_Rig(commands) for _ in range(_NEW_BATCHES + _URGENT_BATCHES)]
        self._queue: list[_Play] = []

    def has_room(self, speed: int = FAST) -> bool:
        return speed != FAST or sum(each.speed == FAST for each in self._queue) < SHARING

    def begin(self, trace: Trace, speed: int, *, on_control: bool = False) -> str:
        prefix = generate_name_prefix(on_control=on_control)
        self._queue.append(_Play(prefix, trace, speed, self._expect(trace), list_faults(trace)))
        return prefix

    def turn(self) -> Mapping[str, TraceDeviation | None]:
        # The plays that confirm or shrink a difference go first.
        queue, self._queue = sorted(self._queue, key=lambda each: each.speed == FAST), []
        for play in queue:
            rig = self._choose_rig(play)
            if rig is None:
                self._queue.append(play)
            else:
                rig.take(play)
        ended = [each for rig in (self._calm, *self._disrupted) if rig.plays for each in rig.advance()]
        return {play.prefix: self._compare(play.trace, play.expected, recording) for play, recording in ended}

    def _choose_rig(self, play: _Play) -> _Rig | None:
        """Return the rig on which a play can start. Neither new traces nor repeated ones get all of the room."""
        is_urgent = play.speed != FAST
        if not play.faults:
            if self._calm.is_broken and self._calm.plays:
                return None
            alike = [each for each in self._calm.plays.values() if (each.speed != FAST) == is_urgent]
            active = sum(not self._calm.is_operating(each) for each in alike)
            sides = len(self._commands) if is_urgent else 1
            return self._calm if active < _WITHOUT_FAULTS * sides and len(alike) < _OPERATED_MAX * sides else None
        # New traces join no urgent batch, because its next round would have to wait for the slowest of them.
        busy = [rig for rig in self._disrupted if rig.plays and rig.is_urgent == is_urgent]
        may_begin = len(busy) < (_URGENT_BATCHES if is_urgent else _NEW_BATCHES)
        idle = (rig for rig in self._disrupted if may_begin and not rig.plays)
        return next((rig for rig in busy if rig.can_take(play)), None) or next(idle, None)

    def close(self) -> None:
        self._queue.clear()
        for rig in (self._calm, *self._disrupted):
            rig.close()
