"""One clustered server: a broker with replicated logs, which takes events and returns effects.

A clustered server runs the same broker as a standalone server. In a cluster, the broker's logs are replicated
(``cluster.groups.logs``), and its subscription interest is shared with other servers (``cluster.routes.interest``).
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, assert_never, final

from refjs.core.account.crypto import Crypto
from refjs.core.account.external_services import ExternalServices
from refjs.core.broker.broker import Broker
from refjs.core.broker.monitoring.pages import Answer
from refjs.core.cluster.accounts.shared_accounts import SharedAccounts
from refjs.core.cluster.clients.handover import Handovers
from refjs.core.cluster.clients.leader_queries import LeaderQueries, Responses
from refjs.core.cluster.clients.peer_outputs import PeerOutputs
from refjs.core.cluster.clients.peer_receipts import PeerReceipts
from refjs.core.cluster.cluster_view import GroupedClusterView
from refjs.core.cluster.disks.full_disk import free_space_and_hand_over
from refjs.core.cluster.disks.group_compaction import GroupCompaction
from refjs.core.cluster.disks.storage_limits import StorageLimits
from refjs.core.cluster.groups.group import CommitNotices, Group
from refjs.core.cluster.groups.logs import META, ClusterLogs
from refjs.core.cluster.groups.membership_change import MembershipProgress, Stage, reshape
from refjs.core.cluster.groups.peer_repair import GroupRepair
from refjs.core.cluster.groups.replica_placement import ClusterPlacement
from refjs.core.cluster.groups.replica_work import Topic
from refjs.core.cluster.groups.rules_in_force import RulesInForce, read_stored_rules
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.placement import DISK_FULL
from refjs.core.cluster.recovery.damaged_replicas import hand_over_if_jetstream_disabled, recover_damaged_replicas
from refjs.core.cluster.recovery.lost_quorums import LostQuorums
from refjs.core.cluster.recovery.membership_manager import MembershipManager
from refjs.core.cluster.recovery.quorum_override import QuorumOverride
from refjs.core.cluster.recovery.single_replica_recovery import SingleReplicaRecovery
from refjs.core.cluster.routes.events import (
    ClusterBootstrapped,
    NodeEffect,
    NodeEvent,
    PeerEvent,
    PeerFound,
    PeerLost,
    PeerReceived,
    PeersReceived,
    Retiring,
    SendPeer,
    SyncsDone,
)
from refjs.core.cluster.routes.flow import RouteFlow
from refjs.core.cluster.routes.interest import ClusterInterest, Key
from refjs.core.cluster.routes.messages import (
    AccountNote,
    GroupAbandoned,
    GroupMembersFinal,
    GroupMessage,
    HandoverNotice,
    InterestHeartbeat,
    InterestRequest,
    InterestSnapshot,
    InterestUpdate,
    LeaderQuery,
    LeaderReply,
    PeerMessage,
    ReplicaNote,
    ServerStatus,
)
from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine import tracing
from refjs.core.engine.events import (
    Announced,
    ConnectionClosed,
    DeadlineReached,
    DiskFailed,
    DiskSynced,
    JetStreamSwitched,
    LeafReceived,
    RareEvent,
    Received,
    Stopping,
    SyncDisk,
)
from refjs.core.engine.jobs import JobQueue, walk_values
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.process_info import ProcessInfo
from refjs.core.engine.router import RouteTo
from refjs.core.engine.turn import Turn
from refjs.core.jetstream.api.metadata_requests import MetadataRequests
from refjs.core.jetstream.consumers.pull_requests import NEXT
from refjs.core.jetstream.streams.leader_advisories import publish_metadata_leader
from refjs.core.raft.election_hints import handle_lost_connection, handle_new_connection
from refjs.core.raft.inspection import check_invariants
from refjs.core.raft.messages import AppendEntries, InstallSnapshot
from refjs.core.storage.cipher import Keyring, NoKeys
from refjs.core.storage.disk import Disk, DiskError
from refjs.core.types.config import Placement, StorageKind
from refjs.core.types.log_line import Level
from refjs.core.types.message import Message
from refjs.core.types.rng import Rng
from refjs.core.types.rule_set import RuleSet
from refjs.core.types.steps import Steps
from refjs.core.types.units import ConnId, Nanos, ServerId

_NOT_FOR_LATER: Final = (b"$", b"_")
"""The first characters of the subjects of services and inboxes, whose messages are useless after a delay."""


@final
class Node:
    """A clustered broker, which extends ``Broker``'s interface with messages from and to other servers."""

    __slots__ = (
        "_accounts", "_checks", "_cluster_view", "_commit_notices", "_compaction", "_handovers", "_interest",
        "_is_retiring", "_lagging", "_leader_queries", "_logs", "_lost_quorums", "_membership_manager", "_meta_leader",
        "_on_members_final", "_outgoing", "_peer_outputs", "_peer_receipts", "_quorum_override", "_roster",
        "_route_flow", "_rules_in_force", "_single_replica_recovery", "_storage_limits", "_ticket", "_tickets",
        "_wanted", "broker", "cluster", "followed",
    )  # fmt: skip

    def __init__(  # noqa: PLR0913 - one argument per injected dependency
        self,
        options: BrokerOptions,
        cluster: ClusterOptions,
        *,
        disk: Disk,
        now: Nanos,
        seed: int,
        crypto: Crypto | None = None,
        outside: ExternalServices | None = None,
        process: ProcessInfo | None = None,
        keys: Keyring | None = None,
    ) -> None:
        self.cluster, rng = cluster, Rng(seed)
        others = [server for server in cluster.servers if server != cluster.me]
        self._outgoing: list[SendPeer] = []
        """The queued messages to other servers, apart from Raft messages and routed client messages."""
        self._roster = Roster(cluster.me, others, self._build_server_status, self._outgoing, now)
        self._logs = ClusterLogs(cluster, disk, keys or NoKeys(), self._roster, rng.split(), now, options.sizes)
        placement = self._complete_logs(options)
        self._leader_queries = LeaderQueries(
            self._roster, self._outgoing, self._logs, self._answer_leader_query, self._try_admit_leader_query
        )
        self._lost_quorums = LostQuorums(self._logs, self._roster)
        self._cluster_view = GroupedClusterView(
            options, self._logs, self._roster, self._leader_queries, self._begin_handover
        )
        self._membership_manager = MembershipManager(self._logs, placement, self._roster, self._cluster_view)
        self._rules_in_force = RulesInForce(self._cluster_view, self._roster)
        self.broker = Broker(
            options,
            now=now,
            seed=rng.next64(),
            logs=self._logs,
            cluster_view=self._cluster_view,
            crypto=crypto,
            outside=outside,
            process=process,
        )
        self._cluster_view.options = self.broker.options  # A reload changes only the broker's copy.
        self._storage_limits: StorageLimits | None = None
        if (jetstream := self.broker.jetstream) is not None:
            self._cluster_view.rules = read_stored_rules(self._logs.groups[META])
            self._storage_limits = StorageLimits(self._logs, jetstream)
            MetadataRequests(self.broker.engine, jetstream, jetstream.streams, self._find_online_server_id)
        self._interest = self._watch_interest(others, rng.next64(), now)
        self._accounts = SharedAccounts(self.broker, self._roster, self._outgoing, self._cluster_view.consumer_lists)
        self._handovers = self._create_handovers()
        self._peer_receipts = PeerReceipts(self.broker.engine, self._roster)
        self._peer_outputs = PeerOutputs(self.broker.engine.outputs, self._roster)
        self._route_flow = RouteFlow(self.broker.engine, self._roster)
        self._single_replica_recovery = SingleReplicaRecovery(self._logs, self.broker.engine)
        self._quorum_override = QuorumOverride(self._logs, self.broker.engine)
        self._compaction = GroupCompaction(self._logs, cluster.compact_entries)
        self._checks = JobQueue(self.broker.engine.timers, self.broker.engine.turn)
        self.followed = 0
        """A counter that increases whenever a Raft group is processed, so that observers can detect changes."""
        self._ticket = 0
        self._tickets: dict[int, list[tuple[Group, int]]] = {}
        self._wanted: list[tuple[Group, int]] = []
        self._meta_leader = ""
        self._is_retiring = False
        self._on_members_final: list[GroupMembersFinal] = []
        self._lagging: list[Group] = []
        """The Raft groups that have more committed entries than one call to ``step`` can apply."""
        self._commit_notices = CommitNotices()

    def _complete_logs(self, options: BrokerOptions) -> ClusterPlacement:
        """Give the logs the parts that only a running member needs, and return their placement."""
        logs, placement = self._logs, ClusterPlacement(self.cluster, self._logs, self._roster)
        logs.flow, logs.peer_repair, logs.placement = options.flow, GroupRepair(logs), placement
        return placement

    def _create_handovers(self) -> Handovers:
        self.broker.engine.flow.is_input_held = lambda: self._handovers.is_active
        return Handovers(
            self.broker,
            self._logs,
            self._roster,
            self._outgoing,
            advertise=self._interest.send_changes_and_heartbeat,
            is_querying=self._leader_queries.has_pending,
        )

    def _watch_interest(self, others: list[ServerId], seed: int, now: Nanos) -> ClusterInterest:
        interest = ClusterInterest(self.cluster.me, seed, others, self.broker.accounts.by_name, self._outgoing, now)
        self.broker.accounts.watchers.append(interest)
        interest.detects_silence = not self.cluster.trusts_open_routes
        if self.cluster.routes_time_out:
            interest.outlasts_silence = self._should_keep_silent_peer_interest
            interest.silenced = self._fail_over_from_lost_peer
        return interest

    # -- turns --------------------------------------------------------------------------------------------------

    def step(self, event: NodeEvent, now: Nanos) -> list[NodeEffect]:
        """Handle ``event`` and return the resulting effects. ``now`` must never decrease between calls."""
        self._logs.now = now
        if self._handovers.is_active:
            self._handle_event_during_handover(event, now)
        else:
            self._handle_event(event, now)
        if now >= self._logs.timers.quiet_until:
            self._logs.timers.fire_due(now, Turn(self.broker.options.turn))  # The rest are due in the next turn.
        is_status_due = now >= self._roster.send_at
        if is_status_due:
            self._start_periodic_work(now)
        effects: list[NodeEffect] = []
        self._finish_event_processing(effects, now)
        if self._cluster_view.changed_consumers:
            self._accounts.consumer_lists.flush_consumer_reports(self._cluster_view.changed_consumers)
        router = self.broker.engine.router
        routed = self._take_routed_messages(now) if router.routed else None  # The flush may have to pause their sender.
        effects += self.broker.flush()
        if self._accounts.usage.changed:
            self._accounts.usage.send_changed_usage()
        if self._interest.has_changed or now >= self._interest.heartbeat_at:
            self._interest.send_changes_and_heartbeat(now)
        if is_status_due:
            self._roster.send_status(now)
        if self._outgoing:
            effects += self._outgoing
            self._outgoing.clear()
        if routed is not None:
            effects += routed
        if router.routed:
            effects += self._take_routed_messages(now)
        if self._wanted:
            self._request_fsync(effects)
        return effects

    def _take_routed_messages(self, now: Nanos) -> list[NodeEffect]:
        effects: list[NodeEffect] = []
        for routed in self.broker.engine.router.take_outbound_routed():
            if not self._route_flow.admit_message(routed):
                continue
            routed.sender = self.cluster.me
            effects.append(SendPeer(ServerId(routed.peer), routed))
            if self._accounts.backpressure.remote:
                self._accounts.backpressure.check_routed_message(routed)
            if routed.message.reply and routed.message.target.startswith(NEXT):
                self._handovers.pulls.track_routed_pull_request(routed, now)
        return effects

    def end(self) -> None:
        """Release most of the node's memory without waiting for garbage collection. Do not call ``step`` afterwards."""
        self._interest.drop_all_subscriptions()
        for group in self._logs.groups.values():
            group.raft.state.memory_log.free_memory()
        if self.broker.jetstream is not None:
            for streams in self.broker.jetstream.streams.values():
                for host in streams.hosts.values():
                    host.replica.stream.free_memory()

    def next_deadline(self) -> Nanos:
        """Return the time at which the node next needs a ``DeadlineReached`` event.

        A newly started node needs a ``DeadlineReached`` event immediately.
        """
        if self._logs.touched:
            return self._logs.now
        of_peers = min(self._interest.heartbeat_at, self._roster.send_at, self._commit_notices.due)
        of_timers = min(self.broker.engine.timers.earliest_deadline(), self._logs.timers.earliest_deadline())
        return min(of_peers, of_timers)

    def _handle_event(self, event: NodeEvent, now: Nanos) -> None:
        if isinstance(event, PeerReceived):  # under mypyc, isinstance is faster than a match statement
            self.broker.begin(now)
            self._receive_peer_message(event.message, now)
        elif isinstance(event, DiskSynced):
            self.broker.begin(now)
            self._on_fsync_done(event.ticket)
        elif isinstance(event, PeersReceived):
            self.broker.begin(now)
            for message in event.messages:
                self._receive_peer_message(message, now)
            if event.messages and isinstance(last := event.messages[-1], RouteTo):
                self._interest.record_sign_of_life(last.sender, now)
        elif isinstance(event, SyncsDone):
            self.broker.begin(now)
            for ticket in event.tickets:
                self._on_fsync_done(ticket)
        elif isinstance(event, (Received, DeadlineReached)):
            self.broker.take(event, now)
        else:
            self._dispatch_infrequent_event(event, now)

    def _handle_event_during_handover(self, event: NodeEvent, now: Nanos) -> None:
        self.broker.begin(now)
        if isinstance(event, (Received, LeafReceived, ConnectionClosed)):
            self._handovers.input.process_or_delay(event, now)
            return
        if isinstance(event, Stopping):
            self._handovers.flush_paused_input(now)
        self._handle_event(event, now)

    def _dispatch_infrequent_event(self, event: RareEvent | PeerEvent, now: Nanos) -> None:
        match event:
            case PeerFound() | PeerLost() | ClusterBootstrapped() | Retiring():
                self.broker.begin(now)
                self._handle_peer_or_lifecycle_event(event, now)
            case Announced():
                self._handle_server_info_change(event, now)
            case DiskFailed():
                self._logs.fault = event.reason
                self.broker.take(event, now)
            case Stopping():
                for group in self._logs.groups.values():  # A follower that loses its quorum still serves direct gets.
                    group.raft.send_heartbeats_now(now)
                    group.schedule_processing()
                self.broker.take(event, now)
                self._compact_at_shutdown()
            case JetStreamSwitched():
                raise AssertionError("JetStream cannot be enabled or disabled at run time in a cluster")
            case _:  # the broker handles all other events
                self.broker.take(event, now)

    def _compact_at_shutdown(self) -> None:
        if self.broker.jetstream is not None and not self._logs.fault:
            try:
                self._compaction.compact_at_shutdown(self.broker.jetstream)
            except DiskError as error:
                self._logs.fault = str(error)

    def _handle_peer_or_lifecycle_event(self, event: PeerEvent, now: Nanos) -> None:
        """Handle a peer becoming reachable or unreachable, the cluster's bootstrap, or this server's shutdown."""
        match event:
            case PeerFound():
                self._route_flow.forget_route(event.peer)
                self._interest.add_reachable_peer(event.peer)  # the snapshot must precede all other messages
                self._roster.add_reachable_peer(event.peer, event.capabilities)
                self._accounts.mark_peer_offline(
                    event.peer
                )  # the server may have restarted, so its next status starts afresh
                for group in self._logs.groups.values():
                    handle_new_connection(group.raft, event.peer, group.turn(), now)
                    group.schedule_processing()
            case PeerLost():
                self._on_peer_lost(event.peer, now)
            case ClusterBootstrapped():
                self._bootstrap_meta_group(event.members, now)
            case Retiring():
                self._begin_lame_duck_handover()
            case _:
                assert_never(event)

    def _handle_server_info_change(self, event: Announced, now: Nanos) -> None:
        """Pass an announcement on to clients, and transfer leadership if the server enters lame duck mode.

        A server in lame duck mode remains a member of its groups until it stops.
        """
        self.broker.take(event, now)
        if event.announcement.lame_duck:
            self._begin_lame_duck_handover()

    def _begin_lame_duck_handover(self) -> None:
        """Transfer leadership of all groups if possible, and stop accepting new streams."""
        self._is_retiring = True
        self._transfer_leaderships()

    def _transfer_leaderships(self) -> None:
        """Transfer leadership of each group that this server leads, if the group has a suitable successor."""
        for group in self._logs.groups.values():
            if group.raft.leads():
                self._cluster_view.hand_over(group.name, Placement())

    def _begin_handover(self, group: Group, successor: ServerId) -> None:
        if self.cluster.pauses_for_handover:
            self._handovers.begin(group, successor)
        else:
            group.raft.transfer_leadership(successor, self._logs.now)
            group.schedule_processing()

    def _receive_peer_message(self, message: PeerMessage, now: Nanos) -> None:
        if isinstance(message, GroupMessage):
            self._receive_raft_message(message, now)
        elif isinstance(message, RouteTo):
            self._receive_routed_message(message)
        elif isinstance(message, (InterestUpdate, InterestHeartbeat, InterestRequest, InterestSnapshot)):
            self._interest.receive(message, now)
            self._accounts.load_advertised_accounts(message)
            if isinstance(message, InterestSnapshot):  # The route is new, or has lost messages.
                self.broker.engine.receipts.lose_peer(message.sender)
                self._peer_outputs.forget_peer(message.sender)
        elif isinstance(message, ServerStatus):
            self._roster.receive(message, now)
            self._accounts.mark_peer_online(message.sender)
        elif isinstance(message, AccountNote):
            self._accounts.handle_peer_note(message)
        elif isinstance(message, ReplicaNote):
            self._dispatch_replica_note(message)
        elif isinstance(message, (LeaderQuery, LeaderReply)):
            self._leader_queries.receive(message)
        elif isinstance(message, HandoverNotice):
            self._handovers.receive(message)
        else:
            self._forward_membership_report(message)

    def _receive_routed_message(self, routed: RouteTo) -> None:
        account = self.broker.accounts.get(routed.account)
        if self._handovers.pulls.inboxes:
            self._handovers.pulls.track_delivery_or_status(routed)
        if self._interest.has_silent and _is_api_request(routed.message) and self._interest.is_silent(routed.sender):
            return  # The client may have repeated the request through another server long ago (CLU-RD-006).
        if account is not None and routed.traced is None:
            self.broker.engine.router.receive_routed(account, routed)
            if self.broker.engine.outputs.full:
                self._peer_outputs.report_if_blocked(account, routed)
        elif account is not None and routed.traced is not None:
            tracing.deliver_routed_traced_message(self.broker.engine, account, routed, routed.traced)

    def _dispatch_replica_note(self, note: ReplicaNote) -> None:
        if note.topic == Topic.SESSIONS.value:
            self._handovers.store_sessions_from_leader(note)
        elif note.topic in (Topic.RECEIPT_REQUEST.value, Topic.RECEIPT.value):
            self._peer_receipts.receive(note)
        elif note.topic in (Topic.OUTPUT_FULL.value, Topic.OUTPUT_DRAINED.value):
            self._peer_outputs.receive(note)
        elif note.topic in (Topic.LEASE_REQUEST.value, Topic.LEASE.value):
            self._logs.receive_lease_note(note)
        elif note.topic == Topic.REMOVED.value:
            self._logs.is_removed = True
        elif self._storage_limits is None or self._storage_limits.should_accept_replica_note(note):
            self._logs.queue_replica_note(note)

    def _receive_raft_message(self, received: GroupMessage, now: Nanos) -> None:
        """Deliver as much of a Raft message as the server has room for, and record the leader's commit index."""
        limits = self._storage_limits
        admitted: GroupMessage | None = received
        if limits is not None:
            is_snapshot = isinstance(received.message, InstallSnapshot) and limits.quota.disk.is_measured
            if is_snapshot or limits.quota.bounds_bytes or limits.quota.disk.is_low or limits.backlogs:
                admitted = limits.trim_raft_message_to_fit(received)
        if admitted is None:
            return
        self._logs.receive_raft_message(admitted)
        message = admitted.message
        if isinstance(message, AppendEntries) and (group := self._logs.groups.get(admitted.group)) is not None:
            group.catch_up.record_leader_commit(message, now)

    def _forward_membership_report(self, message: GroupMembersFinal | GroupAbandoned) -> None:
        """Pass a group leader's report to the membership manager."""
        jetstream = self.broker.jetstream
        if jetstream is None:
            return
        if isinstance(message, GroupMembersFinal):
            self._membership_manager.record_change_complete(jetstream, message)
        else:
            self._membership_manager.remove_failed_restore(jetstream, message)

    def _on_peer_lost(self, peer: ServerId, now: Nanos) -> None:
        """Stop routing to an unreachable server, and trigger elections in the groups that it led."""
        self._roster.mark_offline(peer)
        self._interest.lost(peer)
        self._route_flow.forget_route(peer)
        self._accounts.mark_peer_offline(peer)
        self._fail_over_from_lost_peer(peer)

    def _fail_over_from_lost_peer(self, peer: ServerId) -> None:
        self.broker.engine.receipts.lose_peer(peer)
        self._peer_outputs.forget_peer(peer)
        if not self.cluster.fails_over_at_once:
            return
        now = self._logs.now
        self._handovers.recover_pulls_from_peer(peer, now)
        for group in self._logs.groups.values():
            handle_lost_connection(group.raft, peer, now)
            group.schedule_processing()

    def _should_keep_silent_peer_interest(self, key: Key) -> bool:
        """Return whether an interest is a plain subscription that is neither an inbox nor part of JetStream."""
        account, subject, queue = key
        streams = None if self.broker.jetstream is None else self.broker.jetstream.streams.get(account)
        is_stored = streams is not None and streams.has_stream_subject(subject)
        return not (queue or is_stored or subject.startswith(_NOT_FOR_LATER))

    def _bootstrap_meta_group(self, members: tuple[ServerId, ...], now: Nanos) -> None:
        meta = self._logs.groups.get(META)
        if meta is not None and meta.raft.bootstrap_group(members, now):
            meta.schedule_processing()

    def _finish_event_processing(self, effects: list[NodeEffect], now: Nanos) -> None:
        """Do all work that the event has caused, including the steps of handovers."""
        if now >= self._commit_notices.due:
            self._commit_notices.send_notices()
        self._run_until_idle(effects)
        if self._logs.is_removed:
            self._stop_jetstream_after_removal()
            self._run_until_idle(effects)
        while self._handovers.is_active and self._handovers.advance(now):
            self._run_until_idle(effects)
        if self._accounts.backpressure.own:
            self._accounts.backpressure.report_drained_backlogs()
        if self._lagging:
            lagging, self._lagging = self._lagging, []
            for group in lagging:  # resume in the next call to ``step``, which is due immediately
                group.schedule_processing()

    def _run_until_idle(self, effects: list[NodeEffect]) -> None:
        """Run the broker and process the Raft groups until neither has any immediate work left."""
        logs = self._logs
        self.broker.run_until_idle()
        while logs.touched:
            touched = logs.touched.copy()
            logs.touched.clear()
            for group in touched:
                self._send_and_apply_for_group(group, effects)
            self._send_group_reports_to_meta_leader(effects)
            self._stop_jetstream_if_disk_failed()
            self.broker.run_until_idle()

    def _stop_jetstream_if_disk_failed(self) -> None:
        """Shut down JetStream on this server if a disk write has failed. Other servers take over (CLU-REC-006)."""
        if not self._logs.fault:
            return
        jetstream = self.broker.jetstream
        if jetstream is not None and not jetstream.ended:
            self.broker.engine.hooks.lose_disk(DiskError(self._logs.fault))

    def _stop_jetstream_after_removal(self) -> None:
        """Shut down JetStream (CLU-MET-007), unless a move still needs this server's copy of a stream."""
        jetstream, me = self.broker.jetstream, self.cluster.me
        if jetstream is None or jetstream.ended:
            return
        others = tuple([each for each in self._logs.groups[META].raft.members.everybody() if each != me])
        groups = self._logs.groups.values()
        if not any(each.is_moving_off_removed_server(me, others) and me in each.raft.peers for each in groups):
            self._logs.log(Level.ERROR, "JetStream is disabled until a restart, because this server was removed")
            self._logs.end()
            jetstream.shut_down()

    # -- groups -------------------------------------------------------------------------------------------------

    def _send_and_apply_for_group(self, group: Group, effects: list[NodeEffect]) -> None:
        """Send the pending messages of ``group`` and apply its committed entries."""
        self.followed += 1
        group.touched = False
        if group.dropped:
            return
        if group.wanted and group.raft.leads() and not group.is_paused:
            self._advance_membership(group)
        if group.work.has_overfilled:
            group.work.has_overfilled = False
            self._accounts.backpressure.report_full_backlog(group)
        messages, sync = group.ready(self._logs.now)
        if group.work.has_announced:
            messages = self._logs.repeat_or_drop_snapshot_offers(group, messages)
        if messages:
            effects += [SendPeer(m.target, GroupMessage(group.name, m)) for m in messages]
        if sync:
            self._wanted.append((group, sync))
        if self.broker.jetstream is not None:
            try:
                self._compaction.apply_and_compact(group, self.broker.jetstream)
            except DiskError as error:  # a partly applied entry is applied again when the log is next opened
                self._logs.report_disk_error(group, error)
        if group.raft.has_unapplied_entries() or (
            (group.has_reclaimable_space() or group.work.has_more) and not self._logs.fault
        ):
            self._lagging.append(group)
        if group.wanted and group.has_changes and group.raft.leads():
            group.schedule_processing()  # the applied entries may allow the membership change to continue
        self._commit_notices.plan_notice(group, self._logs.now)
        led_before = group.led_since
        self._logs.refresh_group_timer_and_state(group)
        if group.name == META:
            self._follow_up_metadata(group, has_led=led_before > 0)

    def _follow_up_metadata(self, meta: Group, *, has_led: bool) -> None:
        """React to the metadata that has just been applied, and to a change of the meta leader."""
        if self.broker.jetstream is not None:
            self._rules_in_force.raise_if_all_can_follow(meta, self.broker.jetstream, self._logs.now)
        self._accounts.load_accounts_with_streams()
        self._membership_manager.record_committed_members(meta)
        self._cluster_view.complete_server_removals()
        self._cluster_view.record_preexisting_streams(self.broker.jetstream)
        self._log_meta_leader(meta.raft.leader)
        if meta.led_since and not has_led:
            publish_metadata_leader(self.broker.engine, self.cluster.me, self._cluster_view.members(META))

    def _log_meta_leader(self, leader: ServerId) -> None:
        """Log the meta leader whenever it changes."""
        if leader == self._meta_leader:
            return
        self._meta_leader = leader
        if leader:
            text = f"JetStream cluster new metadata leader: {leader}/{self.broker.options.cluster_name}"
        else:
            text = "JetStream cluster no metadata leader"
        self._logs.log(Level.INFO, text)

    # -- members ------------------------------------------------------------------------------------------------

    def _advance_membership(self, group: Group) -> None:
        """Advance a group's membership change, and queue a report to the meta leader when the change is complete.

        The membership changes only if the stream's log and the metadata agree on the revision of the stream's
        assignment. Comparing the revisions prevents a leader with outdated metadata from undoing a later membership
        change. Because the revision is in the stream's log, the next leader also knows the current revision.
        """
        host = None if self.broker.jetstream is None else self.broker.jetstream.local_replica_for_group(group.name)
        if host is not None and host.replica.revision != group.revision:
            return
        if not self._logs.store_before_replicating(group):
            is_copying = group.memory_files is not None and group.memory_files.is_copying
            status = "writing the stream to disk" if is_copying else "waiting for disk space"
            group.progress = MembershipProgress(Stage.CATCHUP, status)
            return
        before, hand_over = group.progress, partial(self._begin_handover, group)
        group.progress = reshape(group.raft, group.wanted, self._logs.now, hand_over=hand_over)
        if group.progress.stage is Stage.META and (before is None or before.stage is not Stage.META):
            self._on_members_final.append(
                GroupMembersFinal(self.cluster.me, group.name, group.revision, group.raft.term)
            )

    def _send_group_reports_to_meta_leader(self, effects: list[NodeEffect]) -> None:
        """Report completed membership changes and abandoned stream restores to the meta leader."""
        if not self._on_members_final and not self._cluster_view.abandoned:
            return
        said: list[GroupMembersFinal | GroupAbandoned] = list(self._on_members_final)
        said += [GroupAbandoned(self.cluster.me, group) for group in self._cluster_view.abandoned]
        self._on_members_final, self._cluster_view.abandoned = [], []
        leader = self._logs.groups[META].raft.leader
        for message in said:
            if leader == self.cluster.me:
                self._forward_membership_report(message)
            elif leader:
                effects.append(SendPeer(leader, message))

    def _start_periodic_work(self, now: Nanos) -> None:
        self._accounts.run_periodic_sync(now)
        if not self.cluster.routes_time_out:  # A real route loses nothing while it is open, however slow it is.
            self._peer_receipts.give_up_ignored_questions()
        if not self._checks:
            self._checks.run(self._run_periodic_checks())

    def _run_periodic_checks(self) -> Steps[None]:
        """Report on the streams, and run each recovery policy in the order documented in ``cluster.recovery``."""
        yield from self._accounts.report_streams()
        yield from self._handovers.pulls.drop_stale_requests()
        jetstream, logs = self.broker.jetstream, self._logs
        if jetstream is None:
            return
        yield from self._membership_manager.reconcile_membership(jetstream)
        yield from self._lost_quorums.publish_advisories(jetstream)
        yield from self._single_replica_recovery.recover_damaged_streams(jetstream)
        yield from self._quorum_override.end_if_expired(jetstream)
        yield from recover_damaged_replicas(logs)
        yield from logs.flush_journals_and_retry()
        if self._storage_limits is not None:
            yield from self._storage_limits.recheck_lagging_streams()
        yield from hand_over_if_jetstream_disabled(logs, jetstream, self._roster)
        yield from free_space_and_hand_over(logs, self._roster)
        if logs.groups[META].catch_up.is_current(logs.now):
            yield from self._accounts.consumer_lists.drop_deleted_streams()
        for group in walk_values(logs.groups):
            if self._is_retiring and group.raft.leads():  # it may have won an election since it began to shut down
                self._cluster_view.hand_over(group.name, Placement())
            if group.wanted:
                group.progress = None  # resend the completion report in case it was lost
                group.schedule_processing()
            yield 1

    def _build_server_status(self) -> ServerStatus:
        """Return this server's current status report."""
        jetstream = self.broker.jetstream
        room = dict.fromkeys(StorageKind, 0) if jetstream is None else jetstream.free_space()
        return ServerStatus(
            self.cluster.me,
            self.broker.options.cluster_name,
            self.cluster.tags,
            free_storage=DISK_FULL if self._logs.disk.is_full else room[StorageKind.FILE],
            free_memory=room[StorageKind.MEMORY],
            leaving=self._is_retiring or jetstream is None or jetstream.ended,
            leader=ServerId("") if jetstream is None else self._logs.groups[META].raft.leader,
            asleep=[] if jetstream is None else jetstream.disabled_accounts_with_streams(),
        )

    def _find_online_server_id(self, server: str) -> str:
        """Return the ID of the server called ``server``, or an empty string if that server is offline."""
        source = self.broker.source
        if server == self.cluster.me:
            return source.server_id
        if not self._roster.is_online(ServerId(server), self._logs.now):
            return ""
        return next((route.server_id for route in source.process.routes() if route.name == server), server)

    def _answer_leader_query(self, account: str, about: str, send: Callable[[Responses], None]) -> None:
        """Answer another server's query with one response for each stream of ``account`` that this server leads."""
        if self.broker.jetstream is None:
            send([])
        else:
            self.broker.jetstream.answer_meta_leader_query(account, about, send)

    def _try_admit_leader_query(self, waiting: int) -> bool:
        """Return whether a client request may query the stream leaders while ``waiting`` queries are pending."""
        return self.broker.jetstream is None or self.broker.jetstream.queue.try_admit_read_request(waiting)

    def _request_fsync(self, effects: list[NodeEffect]) -> None:
        """Request a single fsync on behalf of all Raft groups that have written data during this step."""
        self._ticket += 1
        self._tickets[self._ticket] = self._wanted
        self._wanted = []
        effects.append(SyncDisk(self._ticket))

    def _on_fsync_done(self, ticket: int) -> None:
        for group, wanted in self._tickets.pop(ticket, []):
            if not group.dropped:
                self._logs.on_group_fsync_done(group, wanted)

    # -- queries ------------------------------------------------------------------------------------------------

    @property
    def max_payload(self) -> int:
        """The largest payload a client may send, in bytes."""
        return self.broker.max_payload

    @property
    def rules(self) -> RuleSet:
        """The rule set in force. The embedding application must refuse a peer that cannot follow it."""
        return self._cluster_view.rules

    @property
    def has_ever_joined_cluster(self) -> bool:
        """Whether this server is, or has been, a member of a JetStream cluster."""
        meta = self._logs.groups.get(META)
        return meta is not None and meta.raft.last_index > 0

    def page(self, name: str, query: Mapping[str, str], now: Nanos) -> Answer | None:
        """Return the HTTP response for a monitoring page, or None if the page does not exist (EVT-MON-001)."""
        self._logs.now = max(self._logs.now, now)
        return self.broker.page(name, query, now)

    def label(self, conn: ConnId) -> str:
        """Return the label that identifies a connection in log lines, or an empty string if it is unknown."""
        return self.broker.label(conn)

    def group(self, name: str) -> Group:
        """Return the Raft group called ``name``, which must exist on this server."""
        return self._logs.groups[name]

    def groups(self) -> list[Group]:
        """Return this server's Raft groups, for checkers and visualizations."""
        return list(self._logs.groups.values())

    def stream_replica_digests(self) -> dict[str, bytes]:
        """Return the digest of each local stream replica, by stream name.

        Replicas that have applied the same entries must have equal digests (R11).
        """
        jetstream = self.broker.jetstream
        assert jetstream is not None
        return {
            name: host.replica.digest()
            for streams in jetstream.streams.values()
            for name, host in streams.hosts.items()
        }

    def check_invariants(self) -> None:
        """Assert every invariant of the broker and of its groups."""
        self.broker.check_invariants()
        for group in self._logs.groups.values():
            check_invariants(group.raft)
            is_volatile = group.memory_files is not None and group.memory_files.is_in_memory
            assert not (is_volatile and group.other_members()), "a log that other servers copy must be on the disk"


def _is_api_request(message: Message) -> bool:
    return message.target.startswith(b"$JS.API.") and message.reply != b""
