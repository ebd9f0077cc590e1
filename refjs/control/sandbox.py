"""One test server: a standalone server or a cluster, with its own clock, faults and ports.

The members of a cluster exchange their messages in memory, and their disks are in memory too. After each event, the
sandbox runs its members until none has work left. The clock can therefore move whenever the clients are quiet.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from functools import partial
from heapq import heappop, heappush
from itertools import count
from typing import Final, final

from refjs.control import core_state
from refjs.control.actions import CRASHES, Action
from refjs.control.api import Api
from refjs.control.clock import TestClock
from refjs.control.conversation import Conversation, Watcher
from refjs.control.core_state import DataTimer
from refjs.control.disk import VolatileDisk
from refjs.control.fields import ControlError
from refjs.control.member import Member
from refjs.control.reactions import Reactions
from refjs.control.rules import Rule, Rules
from refjs.control.snapshot_file import Snapshot
from refjs.core.broker.broker import Broker
from refjs.core.cluster.routes import codec
from refjs.core.cluster.routes.events import PeerFound, PeerLost, PeerReceived, SendPeer
from refjs.core.cluster.weakening import list_stream_hosts
from refjs.core.engine.events import DeadlineReached
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.types.config import Placement, StorageKind
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND, Nanos, ServerId
from refjs.explain_rules import Recorder
from refjs.server.log.logs import Log
from refjs.support.known_bugs import StreamUsage
from refjs.support.release_names import NEWEST, list_missing_guarantees

_DRIFT_MAX: Final = 2 * MILLISECOND
"""While the clock is stopped, the real-time timers are corrected at most this often."""
_DRAIN_MAX: Final = 1000
"""The number of messages between members, and of fsyncs, after which the test server returns to its sockets."""
_RECOVERY: Final = 20 * SECOND
"""The time within which a cluster notices a fault and elects new leaders."""


@final
@dataclass
class Outage:
    """A server fault that is in force. ``repair`` undoes the fault for one of its servers."""

    kind: str
    members: list[Member]
    repair: Callable[[Member], None]
    timer: Callable[[], None] | None = None
    """The scheduled action that ends the fault, if the fault has a duration."""

    def __str__(self) -> str:
        return f"{self.kind} of {', '.join(member.name for member in self.members)}"

    @property
    def isolated_servers(self) -> list[Member]:
        """The servers that this fault cuts off from the others."""
        return self.members if self.kind == "partition" else []


def pause_members(members: list[Member]) -> Outage:
    """Suspend servers, and return the outage for ``begin_outage``."""
    for member in members:
        member.pauses += 1
    return Outage("pause", members, Member.resume)


def leader_of(members: list[Member], group: str) -> Member | None:
    """Return the leader of a group. A deposed leader may not know its state yet, so the highest term wins."""
    if len(members) == 1 and members[0].node is None:
        return members[0]
    leaders = [each for each in members if each.is_group_leader(group)]
    return max(leaders, key=lambda each: each.node.group(group).raft.term if each.node else 0, default=None)


@final
class Sandbox:
    """A test server. ``members`` holds its servers, and ``member.broker`` is the core of each."""

    def __init__(self, api: Api, identity: str, names: list[str], clock: TestClock, seed: int) -> None:
        self.api = api
        self.shared_log: Log | None = None
        """The log that receives the core's warnings and errors, if the members have no log of their own."""
        self.id = identity
        self.clock = clock
        self.seed = seed
        self.rng = Rng(seed)
        self.now, self._offset = clock.read()
        """The time of the event that is being handled."""
        self.release = NEWEST
        self.without = list(list_missing_guarantees(NEWEST))
        self.usage = StreamUsage()
        self.used_guarantees: set[Guarantee] = set()
        self.watcher: Watcher | None = None
        self.used_at = time.monotonic()
        self.expiry: asyncio.TimerHandle | None = None
        self.members = [Member(self, name) for name in names]
        self.rules = Rules()
        self.outages: dict[int, Outage] = {}
        self.reactions = Reactions(self)
        self.recorder = Recorder(lambda: self.now, self._list_urls)
        self.lock = asyncio.Lock()
        """Held by an operation that moves or replaces the clock."""
        self.is_closed = False
        self._recovers_until: Nanos = 0
        """The time until which a jump includes the timers of the cluster layer, such as election timeouts."""
        self._immediate: deque[Callable[[], None]] = deque()
        self._scheduled: list[tuple[Nanos, int, Callable[[], None]]] = []
        self._order = count()
        self._timer: asyncio.TimerHandle | None = None

    @property
    def internal_error(self) -> BaseException | None:
        """The internal error that has stopped one of the servers, if any."""
        failures = [member.server.failure for member in self.members]
        return next((each.exception() for each in failures if each.done()), None)

    def raise_if_stopped(self) -> None:
        """Raise ``ControlError`` if the test server has been deleted or has stopped after an internal error."""
        if self.is_closed:
            raise ControlError(f"the test server {self.id} has been deleted", 404)
        if self.internal_error is not None:
            raise ControlError(
                f"the test server {self.id} stopped after an internal error: {self.internal_error!r}", 500
            )

    def _list_urls(self) -> list[str]:
        return [member.url for member in self.members]

    def imitate(self, release: str, without: Collection[Guarantee] = ()) -> None:
        """Give up the guarantees that a parsed release lacks, and those in ``without``, before the cores start."""
        self.release, self.without[:] = release, list_missing_guarantees(release, without)

    def list_known_bugs(self) -> list[str]:
        """Return the bugs of the release that concern a stream which has existed since the last reset."""
        for host in self.leader_stream_hosts():
            self.usage.add_replica(host)
        return self.usage.list_known_bugs(self.release)

    def leader_stream_hosts(self) -> Iterator[StreamHost]:
        """Yield each stream that a running server leads."""
        for member in self.members:
            if member.is_running:
                yield from (host for host in list_stream_hosts(member.broker) if host.leading)

    @property
    def is_any_running(self) -> bool:
        """Whether any server is running."""
        return any(member.is_running for member in self.members)

    def reachable_clients(self) -> list[Conversation]:
        """Return the open client connections of the running servers."""
        return [each for member in self.members for each in member.conversations.values() if each.is_reachable]

    def raft_groups_by_stream(self) -> dict[str, tuple[str, list[Member]]]:
        """Return the name of the Raft group and the servers of each stream, by the stream's name."""
        cores = [member.broker.jetstream for member in self.members if member.is_up]
        return {
            each.name: (each.group, [one for one in self.members if one.node is None or one.name in each.peers])
            for core in cores
            if core is not None
            for each in core.assignments()
        }

    # -- running --------------------------------------------------------------------------------------------------

    def refresh_current_time(self, *, exactly: bool = False) -> Nanos:
        """Read the clock into ``now``, and keep the real-time timers in step with real time."""
        self.now, offset = self.clock.read()
        if abs(offset - self._offset) >= (1 if exactly else _DRIFT_MAX):
            for member in self.members:
                member.shift_real_timers(offset - self._offset)
            self._offset = offset
        return self.now

    def schedule_after_delay(self, delay: Nanos, action: Callable[[], None]) -> None:
        """Run ``action`` after ``delay`` on the test clock. Without a delay, it runs after the current event."""
        if delay:
            heappush(self._scheduled, (self.now + delay, next(self._order), action))
        else:
            self._immediate.append(action)

    def route(self, sender: Member, effect: SendPeer) -> None:
        """Pass a message to another member, unless a partition separates the two."""
        for receiver in self.members:
            if receiver.name == effect.peer and self._are_connected(sender, receiver):
                copy = codec.decode(codec.encode(effect.message))  # Members must share no state.
                event = PeerReceived(codec.restore_sender(copy, sender.name))
                self._immediate.append(partial(receiver.handle_or_queue_event, event))

    def _are_connected(self, one: Member, other: Member) -> bool:
        return all((one in each.isolated_servers) == (other in each.isolated_servers) for each in self.outages.values())

    def deliver_peer_messages(self) -> None:
        """Deliver the messages between members, and complete fsyncs, until nothing is left.

        A message that circulates between streams always leaves more to do, so the work of one call is limited.
        """
        for _ in range(_DRAIN_MAX):
            if not self._immediate:
                return
            self._immediate.popleft()()

    def finish_replication(self) -> None:
        """Deliver the messages between members, including those that an imitated release withholds from a follower."""
        self.deliver_peer_messages()
        for member in [each for each in self.members if each.weakening.delayed and each.is_running]:
            member.weakening.end_follower_lag()
            member.turn(DeadlineReached())
            self.deliver_peer_messages()

    def run(self) -> None:
        """Do all work that is due at ``now``, write the output to the sockets, and set the timer."""
        self._run_due_turns()
        while self._is_stream_busy():  # A test sees the result of a long operation, and none of its steps.
            self._run_due_turns()
        for member in self.members:
            member.flush()
        self._set_timer()

    def _run_due_turns(self) -> None:
        self.deliver_peer_messages()
        while self._scheduled and self._scheduled[0][0] <= self.now:
            heappop(self._scheduled)[2]()
            self.deliver_peer_messages()
        for member in self.members:
            due = member.next_timer_deadline()
            if due is not None and due <= self.now:
                member.turn(DeadlineReached())
                self.deliver_peer_messages()

    def _is_stream_busy(self) -> bool:
        """Return whether a stream is in the middle of a long operation that can continue without time passing."""
        if not any(each.is_running and each.broker.engine.paused for each in self.members):
            return False
        deadlines = [*map(Member.next_timer_deadline, self.members), *[each[0] for each in self._scheduled[:1]]]
        return any(due is not None and due <= self.now for due in deadlines)

    def run_pending_work(self) -> None:
        """Call ``run`` from outside an event, in such a way that an internal error stops only this test server."""
        self.members[0].server.event_loop.turn(DeadlineReached())

    @property
    def has_pending_work(self) -> bool:
        """Whether a member has more work to do at the current time."""
        deadlines = map(Member.next_timer_deadline, self.members)
        has_messages = bool(self._immediate) or any(each.is_running and each.weakening.delayed for each in self.members)
        return has_messages or any(due is not None and due <= self.now for due in deadlines)

    def _set_timer(self) -> None:
        deadlines = [due for due in map(Member.next_timer_deadline, self.members) if due is not None]
        deadlines += [each[0] for each in self._scheduled[:1]]
        deadlines += [self.now] if self._immediate else []
        if not deadlines or self.is_closed:
            return
        wait = min(deadlines) - self.now
        if wait > 0 and not self.clock.is_running:
            wait = max(wait, _DRIFT_MAX)  # If the deadline belongs to a data timer, it does not come closer.
        loop = asyncio.get_running_loop()
        if self._timer is not None:
            if self._timer.when() <= loop.time() + wait / SECOND:
                return
            self._timer.cancel()
        # uvloop rounds to milliseconds, and returns a handle without a time if the delay is rounded to 0.
        self._timer = loop.call_later(max(wait, MILLISECOND) / SECOND, self._run_pending_work_on_timer)

    def _run_pending_work_on_timer(self) -> None:
        self._timer = None
        self.run_pending_work()

    # -- moving the clock -----------------------------------------------------------------------------------------

    def list_data_and_fault_timers(self) -> list[DataTimer]:
        """Return all data timers, and the times at which delays and faults end."""
        found = [timer for host in self.leader_stream_hosts() for timer in core_state.stream_and_consumer_timers(host)]
        return found + [DataTimer(at, "fault") for at, _, _ in self._scheduled[:1]]

    def enable_cluster_recovery_timers(self) -> None:
        """Include the cluster layer in the next jumps, for as long as it may need to recover from a change."""
        self._recovers_until = self.now + _RECOVERY

    def next_cluster_timer_time(self) -> Nanos | None:
        """Return the time of the cluster layer's next timer, or None if a jump may skip those timers."""
        deadlines = [due for due in map(Member.next_cluster_timer_time, self.members) if due is not None]
        return min(deadlines) if deadlines and self.now < self._recovers_until else None

    def jump_clock_and_fire_timers(self, moment: Nanos) -> None:
        """Move the stopped clock to ``moment``, and fire the timers that are due then."""
        if self.now >= self._recovers_until:
            for member in self.members:
                member.lag += max(0, moment - self.now)
        self.clock.move_to(moment)
        self.refresh_current_time(exactly=True)
        self.run_pending_work()

    # -- faults of whole servers ----------------------------------------------------------------------------------

    def begin_outage(self, outage: Outage, duration: Nanos | None) -> int:
        """Register a fault that has begun, schedule its end if it has a duration, and return its ID."""
        identity = next(self.rules.ids)
        self.outages[identity] = outage
        self.enable_cluster_recovery_timers()
        if duration is not None:
            outage.timer = partial(self.end_outage, identity)
            self.schedule_after_delay(duration, outage.timer)
        return identity

    def end_outage(self, identity: int) -> None:
        """End a fault, unless it has ended already."""
        outage = self.outages.pop(identity, None)
        if outage is not None:
            self.enable_cluster_recovery_timers()
            self._scheduled = sorted(each for each in self._scheduled if each[2] is not outage.timer)
            for member in outage.members:
                outage.repair(member)

    def has_fault(self, member: Member, *kinds: str) -> bool:
        """Return whether a fault of one of the ``kinds`` affects ``member``."""
        return any(each.kind in kinds and member in each.members for each in self.outages.values())

    def restart_member_unless_killed(self, member: Member) -> None:
        """Restart a member that is down, unless another fault keeps it down."""
        if not self.has_fault(member, "kill", "power_failure"):
            member.restart()

    def kill_members(self, members: list[Member]) -> Outage:
        """Kill servers, and return the outage for ``begin_outage``."""
        for member in members:
            member.kill()
        return Outage("kill", members, self.restart_member_unless_killed)

    def disturb_server(self, rule: Rule, stream: str, own: str) -> None:
        """Apply a rule to the leader of ``stream``. ``own`` names the client's server, which stands in for none."""
        if rule.action is Action.CRASH_AFTER_WRITE:
            self.finish_replication()  # In a cluster, the write is complete after its replication.
        group, members = self.raft_groups_by_stream().get(stream, ("", []))
        leader = None if rule.action is Action.PAUSE else leader_of(members, group)
        victim = leader or next(each for each in self.members if each.name == own)
        if rule.action is not Action.HAND_OVER:
            outage = self.kill_members([victim]) if rule.action in CRASHES else pause_members([victim])
            self.begin_outage(outage, rule.duration)
        elif leader is not None and len(members) > 1:
            self.schedule_after_delay(0, partial(self._hand_over, leader, group))

    def _hand_over(self, leader: Member, group: str) -> None:
        if leader.is_running and leader.is_group_leader(group):
            leader.broker.engine.cluster_view.hand_over(group, Placement())
            leader.turn(DeadlineReached())

    # -- starting and stopping members ----------------------------------------------------------------------------

    def on_member_started(self, member: Member) -> None:
        """Introduce a member that has a new core to the other members."""
        self.recorder.attach_broker(member.broker)
        self.reactions.awaited.restart_reconnect_wait()
        self.enable_cluster_recovery_timers()
        self.schedule_after_delay(0, lambda: self.connect_routes(member))

    def connect_routes(self, member: Member) -> None:
        """Report the routes between ``member`` and the members that it can reach as established."""
        for other in self.members:
            if other is not member and other.is_up and member.is_up and self._are_connected(member, other):
                member.handle_or_queue_event(PeerFound(ServerId(other.name)))
                other.handle_or_queue_event(PeerFound(ServerId(member.name)))

    def on_member_stopped(self, member: Member) -> None:
        """Let the other members notice that their routes to ``member`` have closed."""
        self.recorder.detach_broker(member.name)
        running = {each.name for each in self.members if each.is_up}
        for host in list_stream_hosts(member.broker) if member.node is not None else ():
            if host.replica.stream.config.storage is StorageKind.MEMORY and running.isdisjoint(host.assignment.peers):
                self.used_guarantees |= {Guarantee.DURABLE_MEMORY} - {*self.without}
        self.enable_cluster_recovery_timers()
        for other in self.members:
            if other is not member and self._are_connected(member, other):
                self.schedule_after_delay(0, partial(other.handle_or_queue_event, PeerLost(ServerId(member.name))))

    def replace_clock_and_brokers(self, clock: TestClock, snapshot: Snapshot | None = None) -> None:
        """Replace the clock and all cores. Start with the data of ``snapshot``, or else with empty disks.

        If a core cannot start, the exception leaves the test server unchanged.
        """
        now, lag = clock.now(), _RECOVERY if len(self.members) > 1 else 0
        disks = [VolatileDisk(snapshot.disks[index] if snapshot else {}) for index in range(len(self.members))]
        cores = [member.create_broker(disk, now, lag) for member, disk in zip(self.members, disks, strict=True)]
        if snapshot is not None and isinstance(cores[0], Broker):  # A cluster has its memory streams on its disks.
            core_state.load_memory_streams(cores[0], snapshot.memory_streams)
        for member in self.members:
            member.kill()
        self._immediate.clear()
        self._scheduled.clear()
        self.outages.clear()
        self.rules.clear()
        self.used_guarantees.clear()
        self.usage = StreamUsage()
        self.reactions.clear()
        self.recorder = Recorder(lambda: self.now, self._list_urls)
        self.clock = clock
        self.now, self._offset = clock.read()
        for member, disk, core in zip(self.members, disks, cores, strict=True):
            member.disk, member.pauses, member.sync_time, member.write_time = disk, 0, 0, 0
            member.reset_disabled_guarantee_state()
            member.start(core, lag)
        self.run()
        self._run_until_leaders_elected()
        for disk in disks if Guarantee.SYNCED_ACKS in self.without else ():
            disk.sync()  # The cluster is older than the test.

    def _run_until_leaders_elected(self) -> None:
        """Run the cluster layer, whose clock starts in the past, until every Raft group has a leader."""
        nodes = [member.node for member in self.members if member.node is not None]
        while nodes and self.members[0].lag and not all(each.raft.leader for n in nodes for each in n.groups()):
            due = min(due for due in map(Member.next_cluster_timer_time, self.members) if due is not None)
            for member in () if self._immediate else self.members:  # No time passes while messages are on their way.
                member.lag = max(0, member.lag - max(0, due - self.now))
            self.run()

    async def close(self) -> None:
        """Stop all servers. A connection with a control request in progress is closed after the reply."""
        self.is_closed = True
        self.reactions.wake_waiter()
        for timer in filter(None, (self._timer, self.expiry)):
            timer.cancel()
        for member in self.members:
            if hasattr(member, "server"):  # The member's startup may have failed.
                await member.server.close()
