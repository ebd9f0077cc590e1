"""Transferring the leadership of a Raft group without losing a request (CLU-PUB-009).

A leader that has begun a Raft leadership transfer serves nothing, and its successor serves only after the election. A
request that arrived in between would get no response. A handover closes that gap:

1. The leader sends ``PAUSE`` to every server. Each server delays its clients' messages for the group
   (``cluster.clients.paused_input``) and replies with ``PAUSED``.
2. A route keeps its order, so the leader has received every earlier request once it has all replies. The leader
   answers those requests, sends its pins and fast batches to the successor, and starts the Raft leadership transfer.
3. The next leader advertises its subscriptions and sends ``RESUME``. Each server then processes the delayed messages,
   and the old leader repeats the pull requests that were waiting (``cluster.clients.pull_recovery``).

A handover only delays publishes before they are routed. It never copies or resends one, so the safety of a group does
not depend on it. Each step has a timeout, after which the transfer proceeds and the servers resume.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from refjs.core.broker.broker import Broker
from refjs.core.cluster.clients.paused_input import PausedInput
from refjs.core.cluster.clients.pull_recovery import PullRecovery
from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import META, ClusterLogs
from refjs.core.cluster.groups.replica_work import Topic
from refjs.core.cluster.routes.events import SendPeer
from refjs.core.cluster.routes.messages import HandoverNotice, HandoverScope, HandoverStage, ReplicaNote
from refjs.core.cluster.routes.roster import Roster
from refjs.core.consumer.request_queue import PullRequest
from refjs.core.engine.jobs import JobQueue
from refjs.core.engine.timers import Timer
from refjs.core.jetstream.streams.sessions import adopt_pins_and_fast_batches, pack_sessions
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.subject.grammar import is_valid_literal
from refjs.core.types.log_line import Level
from refjs.core.types.steps import WHOLE_TURN, Steps, finish
from refjs.core.types.units import MILLISECOND, SECOND, Nanos, ServerId, Subject

REPLY_TIMEOUT: Final[Nanos] = 1500 * MILLISECOND
"""How long a leader waits for the other servers to pause."""
DRAIN_TIMEOUT: Final[Nanos] = 2500 * MILLISECOND
"""The time after which a leader starts the transfer even if it has not answered all requests."""
PAUSE_TIMEOUT: Final[Nanos] = 4 * SECOND
"""The longest pause, which covers ``DRAIN_TIMEOUT`` and a Raft leadership transfer that times out."""


@final
class _Departure:
    """A handover of a group that this server still leads. ``awaited`` lists the servers that have not paused yet."""

    def __init__(self, group: Group, successor: ServerId, awaited: list[ServerId], began: Nanos) -> None:
        self.group = group
        self.successor = successor
        self.awaited = dict.fromkeys(awaited)
        self.began = began


@final
class Handovers:
    """One server's part in all handovers. Outgoing messages are appended to ``outgoing``.

    ``advertise`` sends the pending changes of this server's subscriptions. ``is_querying`` returns whether an API
    request is waiting for responses from stream leaders.
    """

    def __init__(
        self,
        broker: Broker,
        logs: ClusterLogs,
        roster: Roster,
        outgoing: list[SendPeer],
        *,
        advertise: Callable[[Nanos], None],
        is_querying: Callable[[], bool],
    ) -> None:
        self._broker = broker
        self._logs = logs
        self._roster = roster
        self._outgoing = outgoing
        self._advertise = advertise
        self._is_querying = is_querying
        self.input = PausedInput(broker)
        self.pulls = PullRecovery(broker, logs, roster)
        self.is_active = False
        """Whether input must pass through ``input``, and ``advance`` must be called after each event."""
        self._departures: dict[str, _Departure] = {}
        self._paused_until: dict[str, Nanos] = {}
        self._sessions: dict[str, bytes] = {}
        """The sessions that this server continues if it is the next leader of a paused group."""
        self._has_resumed = False
        self._must_release = False
        """Whether the delayed input of a resumed group waits only for the repeated pull requests, which are older."""
        self._resending = JobQueue(broker.engine.timers, broker.engine.turn)
        self._timer = Timer(lambda _now: None)

    def begin(self, group: Group, successor: ServerId) -> None:
        """Hand ``group``, which this server leads, over to ``successor``."""
        now, others = self._logs.now, self._online_peers()
        scope = self._build_handover_scope(group)
        departure = self._departures.get(group.name)
        if departure is not None:
            departure.successor = successor
        elif scope is not None and group.raft.leads():
            self._departures[group.name] = _Departure(group, successor, others, now)
            self._pause_input(group.name, scope)
            self._send_notice(others, HandoverNotice(self._roster.me, HandoverStage.PAUSE, group.name, scope))
        else:
            self._transfer_leadership(group, successor)

    def receive(self, notice: HandoverNotice) -> None:
        """Handle another server's part of a handover."""
        if notice.stage is HandoverStage.PAUSE:
            self._pause_input(notice.group, notice.scope)
            self._send_notice([notice.sender], HandoverNotice(self._roster.me, HandoverStage.PAUSED, notice.group))
        elif notice.stage is HandoverStage.RESUME:
            self._resume_group_input(notice.group, notice.sender)
        elif notice.group in self._departures:
            self._departures[notice.group].awaited.pop(notice.sender, None)

    def store_sessions_from_leader(self, note: ReplicaNote) -> None:
        """Keep the sessions of a leader that has chosen this server as its successor."""
        if note.group in self._paused_until:
            self._sessions[note.group] = note.body

    def recover_pulls_from_peer(self, server: ServerId, now: Nanos) -> None:
        """Start recovering the pull requests that waited on an unreachable server."""
        self.pulls.requeue_pulls_of_lost_peer(server, now)
        self.is_active |= len(self.pulls.orphans) > 0

    def advance(self, now: Nanos) -> bool:
        """Take the steps that have become possible. Return whether they created work for the broker or for Raft.

        The broker and the Raft groups must be idle when this method is called.
        """
        has_work = self._transfer_drained_groups(now)
        for name, until in list(self._paused_until.items()):
            group = self._logs.groups.get(name)
            # A paused stream may still be starting its consumers.
            if group is not None and group.raft.leads() and not group.is_paused and name not in self._departures:
                has_work |= self._adopt_sessions(group)
                self._broadcast_and_resume_input(name, now)
            elif now >= until or self.input.is_full():
                self._resume_group_input(name)
        has_work |= self._resend_pulls_and_release_input(now)
        is_releasing = self._has_resumed or self._must_release
        self.is_active = bool(self._paused_until or self._departures or self.pulls.orphans or is_releasing)
        deadlines = [
            each.began + (REPLY_TIMEOUT if each.awaited else DRAIN_TIMEOUT) for each in self._departures.values()
        ]
        if self.pulls.orphans:
            deadlines.append(self.pulls.retry_at)
        self._logs.timers.set(self._timer, min([*deadlines, *self._paused_until.values()], default=None))
        return has_work

    def _resend_pulls_and_release_input(self, now: Nanos) -> bool:
        """Return whether any request was repeated or any input was released."""
        waiting = len(self.pulls.orphans)
        if not self._resending and (self._has_resumed or now >= self.pulls.retry_at):
            self._must_release, self._has_resumed = self._must_release or self._has_resumed, False
            if waiting:
                self._resending.run(self._resend_pulls())
                self._broker.engine.router.deliver_server_messages()
        if self._must_release and not self._resending:
            self._must_release = False
            self.input.release(now)
            return True
        return len(self.pulls.orphans) < waiting

    def _resend_pulls(self) -> Steps[None]:
        while self._broker.engine.consumer_stops:  # Until it is stopped, a consumer seems to have two leaders.
            yield WHOLE_TURN
        yield from self.pulls.resend_orphaned_pulls(self.input.is_subject_paused)

    def flush_paused_input(self, now: Nanos) -> None:
        """Process all delayed input, because this server is about to stop."""
        for name in list(self._paused_until):
            self._resume_group_input(name)
        if not self._broker.engine.consumer_stops:
            finish(self.pulls.resend_orphaned_pulls(self.input.is_subject_paused))
        self.pulls.tell_clients_to_pull_again()
        self.input.release(now)

    def _transfer_drained_groups(self, now: Nanos) -> bool:
        """Start the Raft leadership transfer of each group that has no requests left. Return whether any started."""
        has_started = False
        for name, departure in list(self._departures.items()):
            group = departure.group
            if departure.awaited and now >= departure.began + REPLY_TIMEOUT:
                silent = ", ".join(departure.awaited)
                self._logs.log(
                    Level.WARN, f"JetStream group {name}: the leader steps down without a reply from {silent}"
                )
                departure.awaited.clear()
            is_paused = not any(self._roster.is_online(each, now) for each in departure.awaited)
            if group.dropped:
                del self._departures[name]
                self._broadcast_and_resume_input(name, now)
            elif not group.raft.leads():
                del self._departures[name]
            elif (is_drained := is_paused and self._is_drained(group, now)) or now >= departure.began + DRAIN_TIMEOUT:
                del self._departures[name]
                host = self._stream_host_of(group)
                if not is_drained:
                    self._logs.log(
                        Level.WARN, f"JetStream group {name}: the leader steps down with requests in progress"
                    )
                if is_drained and host is not None and host.leading:
                    host.pause.read(self._send_sessions_and_transfer(group, host, departure.successor))
                else:
                    self._transfer_leadership(group, departure.successor)
                has_started = True
        return has_started

    def _send_sessions_and_transfer(self, group: Group, host: StreamHost, successor: ServerId) -> Steps[None]:
        """Send the pins and fast batches to the successor, and hold the pull requests until there is a next leader."""

        def hold_request(subject: Subject, request: PullRequest) -> None:
            self.pulls.queue_until_leader(host.account, subject, request, self._logs.now)
            self.is_active = True

        writer = Writer()
        writer.u64(group.raft.last_index)
        yield from pack_sessions(host, writer, hold_request)
        if group.raft.leads() and not group.dropped:
            if group.name in self._paused_until:  # This server continues if the transfer fails.
                self._sessions[group.name] = writer.to_bytes()
            self._logs.send(successor, group, Topic.SESSIONS, writer.to_bytes())
            self._transfer_leadership(group, successor)

    def _transfer_leadership(self, group: Group, successor: ServerId) -> None:
        group.raft.transfer_leadership(successor, self._logs.now)
        group.schedule_processing()

    def _adopt_sessions(self, group: Group) -> bool:
        """Continue the previous leader's sessions, unless another leader came in between. Return whether it had any."""
        host, data = self._stream_host_of(group), self._sessions.pop(group.name, b"")
        if host is not None and host.leading and data:
            with suppress(CorruptData):  # The clients then start new sessions, as they do after a failure.
                reader = Reader(data)
                if group.raft.state.lead_began <= reader.u64() + 1:
                    adopt_pins_and_fast_batches(host, reader)
        return len(data) > 0

    def _stream_host_of(self, group: Group) -> StreamHost | None:
        return None if self._broker.jetstream is None else self._broker.jetstream.local_replica_for_group(group.name)

    def _is_drained(self, group: Group, now: Nanos) -> bool:
        """Return whether this leader has answered every request that it has received for ``group``."""
        host = self._stream_host_of(group)
        is_sending = host is not None and len(host.leadership.sending) > 0
        if is_sending or group.raft.state.applied < group.raft.last_index:  # The successor would repeat a delivery.
            return False
        if group.name == META:
            return not self._is_querying()
        timers = self._broker.engine.timers  # Long work, such as a large purge, is due again in the next turn.
        return not timers.next_turn and timers.earliest_deadline() > now + 1

    def _build_handover_scope(self, group: Group) -> HandoverScope | None:
        """Return the messages that ``group`` serves, or None if this server does not serve the group's stream."""
        if group.name == META:
            return HandoverScope("", [], [])
        host = self._stream_host_of(group)
        if host is None:
            return None
        config = host.replica.stream.config
        names = [config.name]
        if config.mirror is not None and config.mirror_direct and config.mirror.name != config.name:
            names.append(config.mirror.name)  # The mirror also serves direct gets for its origin.
        literal = [name.encode() for name in names if is_valid_literal(name.encode())]
        return HandoverScope(host.account.name, literal, [subject.encode() for subject in config.subjects])

    def _pause_input(self, group: str, scope: HandoverScope) -> None:
        self._paused_until[group] = self._logs.now + PAUSE_TIMEOUT
        self.input.pause(group, scope)
        self.is_active = True

    def _resume_group_input(self, group: str, leader: str = "") -> None:
        scope = self.input.paused_scope_of(group)
        if leader and scope is not None and scope.streams:
            self.pulls.record_new_leader(scope.account, scope.streams[0], leader)
        self._sessions.pop(group, None)
        if self._paused_until.pop(group, None) is not None:
            self.input.unpause_group(group)
            self._has_resumed = True

    def _broadcast_and_resume_input(self, group: str, now: Nanos) -> None:
        self._advertise(now)  # The other servers must know this leader's subscriptions before they resume.
        self._send_notice(list(self._roster.others), HandoverNotice(self._roster.me, HandoverStage.RESUME, group))
        self._resume_group_input(group, self._roster.me)

    def _online_peers(self) -> list[ServerId]:
        return [each for each in self._roster.others if self._roster.is_online(each, self._logs.now)]

    def _send_notice(self, servers: list[ServerId], notice: HandoverNotice) -> None:
        self._outgoing += [SendPeer(each, notice) for each in servers]
