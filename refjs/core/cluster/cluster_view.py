"""The JetStream API's interface to the cluster, for inspecting and changing placement and leadership (CLU)."""

from collections.abc import Callable
from typing import Final, final

from refjs.core.cluster.clients.leader_queries import LeaderQueries
from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import META, ClusterLogs
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.groups.replica_work import Topic
from refjs.core.cluster.placement import matches_tags
from refjs.core.cluster.recovery.quorum_override import begin_quorum_override
from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine.cluster_state import ConsumerList, GroupView, MemberView
from refjs.core.engine.cluster_view import ClusterView, ReplyCallback
from refjs.core.engine.options import BrokerOptions
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.jetstream.api.stream_moves import has_same_placement
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.types.config import Placement, StorageKind, StreamConfig
from refjs.core.types.group_names import public_stream_group_name
from refjs.core.types.peer_id import peer_id
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.records import DesiredInfo, GroupInfo, PeerInfo
from refjs.core.types.rule_set import RuleSet
from refjs.core.types.units import SECOND, Nanos, ServerId

_RECENT: Final[Nanos] = 5 * SECOND
_STATES: Final = {Role.LEADER: "LEADER", Role.FOLLOWER: "FOLLOWER"}


@final
class GroupedClusterView(ClusterView):
    """A cluster view based on this server's Raft groups and on the status that other servers report."""

    def __init__(
        self,
        options: BrokerOptions,
        logs: ClusterLogs,
        roster: Roster,
        leader_queries: LeaderQueries,
        begin_handover: Callable[[Group, ServerId], None],
    ) -> None:
        self._begin_handover = begin_handover
        self.options = options
        self._logs = logs
        self._roster = roster
        self._leader_queries = leader_queries
        self._dismissals: list[tuple[int, int, ServerId, Callable[[], None]]] = []
        """The term, log index, server and completion callback of each server removal that has not committed yet."""
        self.abandoned: list[str] = []
        """The Raft groups of streams whose restore from a backup failed, and which the meta leader must delete."""
        self.consumer_lists: dict[str, ConsumerList] = {}
        """The lists that ``accounts.consumer_lists`` maintains."""
        self.changed_consumers: list[tuple[str, str, str]] = []
        """The arguments of ``note_consumer`` in the current turn."""
        self._old_streams: set[str] | None = None
        """The groups of all streams that existed when this server first caught up with the metadata."""

    # -- queries --------------------------------------------------------------------------------------------------

    def groups(self) -> list[GroupView]:
        old = self._old_streams
        return [
            _group_monitoring_info(group, self._logs, self._roster, is_new=old is not None and name not in old)
            for name, group in self._logs.groups.items()
        ]

    def record_preexisting_streams(self, jetstream: JetStream | None) -> None:
        """Record which streams may be older than this process. Timestamps cannot tell, because clocks differ."""
        meta = self._logs.groups[META]
        if self._old_streams is None and jetstream is not None and meta.catch_up.is_current(self._logs.now):
            self._old_streams = {META, *[each.group for each in jetstream.assignments()]}

    def describe(self, assignment: AssignStream) -> GroupInfo:
        info = GroupInfo(self.options.cluster_name)
        group = self._logs.groups.get(assignment.group)
        if group is None:
            if self.all_offline(assignment):
                storage = decode_stream_config(assignment.config).storage
                info.group = public_stream_group_name(assignment.group, len(assignment.peers), storage)
                info.replicas = [PeerInfo(ServerId(each), current=False, offline=True) for each in assignment.peers]
            return info
        info.leader = group.raft.leader
        if len(assignment.replica_servers()) == 1:
            return info
        config = decode_stream_config(assignment.config)
        info.group = public_stream_group_name(assignment.group, len(assignment.peers), config.storage)
        info.leader_since = group.led_since
        info.traffic_account = self.options.security.system_account
        # A server that was removed from the cluster stays in the group until its replacement has caught up.
        servers = self._logs.groups[META].raft.members.everybody()
        info.replicas = [each for each in self.members(group.name) if each.name != info.leader and each.name in servers]
        if assignment.move is not None:
            listed, now = info.servers(), self._logs.now
            # A server that has left the group is listed until the metadata allows the next change (CLU-CHG-004).
            others = [ServerId(each) for each in assignment.replica_servers() if each not in listed and each in servers]
            info.replicas += [
                PeerInfo(each, current=False, offline=not self._roster.is_online(each, now)) for each in others
            ]
            info.replicas.sort(key=lambda peer: peer.name)
            info.desired = _build_desired_placement_info(assignment, group)
        return info

    def leader_of(self, assignment: AssignStream) -> str:
        group = self._logs.groups.get(assignment.group)
        return "" if group is None else group.raft.leader

    def without_leader(self) -> bool:
        return self._logs.groups[META].is_leaderless()

    def meta_leader(self) -> str:
        return self._logs.groups[META].raft.leader

    def note_consumer(self, account: str, stream: str, consumer: str) -> None:
        self.changed_consumers.append((account, stream, consumer))

    def last_consumers(self, assignment: AssignStream) -> ConsumerList | None:
        return self.consumer_lists.get(assignment.group)

    def leaderless(self, assignment: AssignStream) -> bool:
        group = self._logs.groups.get(assignment.group)
        return group is not None and group.is_leaderless()

    def damaged(self, assignment: AssignStream) -> bool:
        group = self._logs.groups.get(assignment.group)
        if group is None or assignment.replica_servers() != [group.raft.me]:
            return False
        return group.health is ReplicaHealth.FENCED

    def all_offline(self, assignment: AssignStream) -> bool:
        members = self._logs.groups[META].raft.members.everybody()  # A removed server may still be running.
        return not any(self.is_online(each) and each in members for each in assignment.replica_servers())

    def can_all_follow(self, rules: RuleSet) -> bool:
        roster = self._roster
        return all(roster.can_follow(each, rules) or not self.is_online(each) for each in roster.others)

    def is_online(self, server: str) -> bool:
        return self._roster.is_online(ServerId(server), self._logs.now)

    def members(self, group: str) -> list[PeerInfo]:
        known = self._logs.groups[group]
        return [self._peer_info(known, peer) for peer in sorted(known.raft.members.everybody())]

    def _peer_info(self, group: Group, peer: ServerId) -> PeerInfo:
        now, raft = self._logs.now, group.raft
        offline = not self._roster.is_online(peer, now)
        progress = raft.state.progress.get(peer)
        if progress is None:
            active = now - raft.state.heard_at if peer == raft.leader and peer != raft.me else 0
            return PeerInfo(peer, peer in (raft.me, raft.leader), offline, active)
        lag = max(0, raft.commit - progress.match)
        # A new peer is not reported as current until its promotion to voter commits, because until then the group may
        # still need its previous members.
        votes = peer in raft.state.members.members_at_index(raft.commit).voters
        return PeerInfo(peer, lag == 0 and votes and not offline, offline, now - progress.heard_at, lag)

    def ask(self, account: str, about: str, streams: list[str], reported: ReplyCallback) -> None:
        self._leader_queries.query_leaders(account, about, streams, reported, self._logs.now)

    def find(self, server: str) -> str:
        members = self._logs.groups[META].raft.members.everybody()
        return next((each for each in members if server and server in (each, peer_id(each))), "")

    # -- changes --------------------------------------------------------------------------------------------------

    def check_replicas(self, replicas: int) -> None:
        return None

    def check_servers(self, assignment: AssignStream, wanted: StreamConfig) -> ApiError | None:
        refused = self._check_max_bytes_increase(assignment, wanted)
        if refused is not None or has_same_placement(decode_stream_config(assignment.config), wanted):
            return refused
        chosen = self._logs.placement.choose_servers(wanted, self._servers_to_keep_after_update(assignment, wanted))
        return chosen if isinstance(chosen, ApiError) and not _only_drops_placement(assignment, wanted) else None

    def _check_max_bytes_increase(self, assignment: AssignStream, wanted: StreamConfig) -> ApiError | None:
        """Return an error if one of a stream's servers cannot reserve the increase in ``max_bytes`` (CLU-CHG-008)."""
        before, in_memory = decode_stream_config(assignment.config), wanted.storage is StorageKind.MEMORY
        growth = wanted.max_bytes - max(before.max_bytes, 0)
        for peer in assignment.peers if growth > 0 and has_same_placement(before, wanted) else []:
            status = self._roster.status(ServerId(peer))
            if status is not None and 0 <= (status.free_memory if in_memory else status.free_storage) < growth:
                return table.MEMORY_RESOURCES_EXCEEDED if in_memory else table.STORAGE_RESOURCES_EXCEEDED
        return None

    def _servers_to_keep_after_update(self, assignment: AssignStream, wanted: StreamConfig) -> list[str]:
        """Return the stream's current servers that may keep their replicas after a configuration update.

        If a stream update adds a placement tag, servers that have never reported their tags cannot keep their replicas.
        """
        before = (decode_stream_config(assignment.config).placement or Placement()).tags or []
        if all(tag in before for tag in (wanted.placement or Placement()).tags or []):
            return assignment.peers
        return [peer for peer in assignment.peers if self._roster.status(ServerId(peer)) is not None]

    def peers_after(self, assignment: AssignStream, wanted: StreamConfig) -> list[str]:
        complete = len(assignment.peers) == wanted.num_replicas
        if complete and has_same_placement(decode_stream_config(assignment.config), wanted):
            return []
        leader = self.leader_of(assignment)
        keep = sorted(self._servers_to_keep_after_update(assignment, wanted), key=lambda peer: peer != leader)
        chosen = self._logs.placement.choose_servers(wanted, keep)
        if isinstance(chosen, ApiError):
            return assignment.peers if _only_drops_placement(assignment, wanted) else []
        return assignment.peers if sorted(chosen) == sorted(assignment.peers) else chosen

    def hand_over(self, group: str, wish: Placement) -> ApiError | None:
        known = self._logs.groups[group]
        if known.raft.members.everybody() == (known.raft.me,):
            return None
        if known.raft.role is not Role.LEADER:  # this server has only just lost leadership
            return table.CLUSTER_NOT_AVAIL
        successor = self._choose_next_leader(known, wish)
        if isinstance(successor, ApiError):
            return successor
        self._begin_handover(known, successor)
        return None

    def hand_over_meta(self, wish: Placement) -> ApiError | None:
        return self.hand_over(META, wish)

    def quorum_override(self, quorum: int) -> int | ApiError:
        meta = self._logs.groups[META]
        before = meta.raft.state.members.quorum
        if not 1 <= quorum <= before:
            return table.CLUSTER_RESCUE.filled("raft: rescue quorum must be between 1 and current quorum")
        if meta.raft.leader:
            return table.CLUSTER_RESCUE.filled("raft: leader is known")
        begin_quorum_override(meta, quorum, self._logs.now)
        return before

    def _choose_next_leader(self, group: Group, wish: Placement) -> ServerId | ApiError:
        """Choose as next leader the voter with the longest log among those that match ``wish`` (CLU-CHG-006)."""
        raft, preferred = group.raft, wish.preferred
        if preferred and not self.find(preferred):
            return table.CLUSTER_NO_PEERS.filled(f'preferred server "{preferred}" not known')
        if preferred and self.find(preferred) == raft.me:
            return table.CLUSTER_NO_PEERS.filled(f'preferred server "{preferred}" is already leader')
        fit = [peer for peer in raft.peers if peer != raft.me and self._is_eligible_successor(peer, wish)]
        if not fit:
            return table.CLUSTER_NO_PEERS.filled("no replacement peer connected")
        fit.sort(key=lambda peer: peer < raft.me)  # Rotate through followers whose logs are equally long.
        return max(fit, key=lambda peer: raft.state.progress[peer].match)

    def _is_eligible_successor(self, peer: ServerId, wish: Placement) -> bool:
        status = self._roster.status(peer)
        if status is None or not self._roster.is_staying(peer, self._logs.now):
            return False
        preferred = not wish.preferred or peer == self.find(wish.preferred)
        return preferred and wish.cluster in ("", status.cluster) and matches_tags(wish.tags or [], status.tags)

    def abandon(self, assignment: AssignStream) -> None:
        group = self._logs.groups.get(assignment.group)
        if group is not None:
            self.abandoned.append(group.name)
            group.schedule_processing()

    def dismiss(self, server: str, done: Callable[[], None]) -> ApiError | None:
        meta = self._logs.groups[META]
        # An uncommitted removal has already taken its server out of the members, but it may still be undone.
        if meta.raft.state.members.last_change > meta.raft.commit:
            return table.CLUSTER_SERVER_MEMBER_CHANGE_INFLIGHT
        if server not in meta.raft.members.everybody():
            return table.CLUSTER_SERVER_NOT_MEMBER
        left = tuple(each for each in meta.raft.peers if each != server)
        if not left:
            return table.RAFT_GENERAL.filled("raft: cannot remove the last peer")
        learners = tuple(each for each in meta.raft.members.learners if each != server)
        index = meta.raft.change_peers(left, learners)
        if not index:
            return table.CLUSTER_SERVER_MEMBER_CHANGE_INFLIGHT
        self._dismissals.append((meta.raft.term, index, ServerId(server), done))
        meta.schedule_processing()
        return None

    def complete_server_removals(self) -> None:
        """Call the completion callback of each server removal that has committed.

        If a new leader has overwritten the log entry that removes a server, the removal's callback is never called. A
        leader that removes itself steps down when the removal commits.
        """
        if not self._dismissals:
            return
        raft = self._logs.groups[META].raft
        held = raft.state.memory_log.term_at
        waiting = [each for each in self._dismissals if each[0] in (raft.term, held(each[1]))]
        self._dismissals = [each for each in waiting if each[1] > raft.commit]
        for _, index, server, done in waiting:
            if index <= raft.commit:
                done()
                if server == raft.me:
                    self._logs.is_removed = True
                else:
                    self._logs.send(server, self._logs.groups[META], Topic.REMOVED, b"")


def _build_desired_placement_info(assignment: AssignStream, group: Group) -> DesiredInfo:
    """Return the target placement and the progress of a stream that is being moved or scaled (CLU-INF-003)."""
    move = assignment.move
    assert move is not None, "the stream must have a move in progress"
    before, after = decode_stream_config(move.config), decode_stream_config(assignment.config)
    desired = DesiredInfo(move.began, sorted(assignment.peers))
    if (before.num_replicas, before.placement) != (after.num_replicas, after.placement):
        desired.origin_replicas, desired.origin_placement = before.num_replicas, before.placement
    if group.progress is not None:
        desired.stage, desired.description = group.progress.stage, group.progress.description
    return desired


def _only_drops_placement(assignment: AssignStream, wanted: StreamConfig) -> bool:
    """Return whether an update removes a stream's placement, so that its present servers still do (CLU-CHG-004)."""
    known = decode_stream_config(assignment.config)
    return wanted.placement is None and known.placement is not None and wanted.num_replicas == known.num_replicas


def _group_monitoring_info(group: Group, logs: ClusterLogs, roster: Roster, *, is_new: bool) -> GroupView:
    """Return the monitoring view of a Raft group."""
    raft, now = group.raft, logs.now
    state = raft.state
    members = [_peer_monitoring_info(raft, peer, now) for peer in raft.peers if peer != raft.me]
    is_voter = raft.me in raft.peers and raft.me in state.members.members_at_index(raft.commit).voters
    return GroupView(
        name=group.name,
        state=_STATES.get(raft.role, "CANDIDATE"),
        leader=raft.leader,
        leader_since=group.led_since,
        size=len(raft.peers),
        quorum=state.members.quorum,
        rescued=state.members.lowered > 0,
        term=raft.term,
        vote=state.hard_state.vote,
        committed=raft.commit,
        applied=state.applied,
        first_index=state.memory_log.base_index + 1,
        last_index=raft.last_index,
        last_term=state.memory_log.last_term,
        log_bytes=state.store.entries_size,
        compacted_at=logs.meta_compacted_at if group.name == META else 0,
        is_member=raft.me in raft.peers,
        is_current=is_voter and group.catch_up.is_current(now) and _reaches_quorum(raft, roster, now),
        is_new=is_new,
        heals=group.health is not ReplicaHealth.WHOLE,
        lacks_space=group.lacks_space,
        fault=raft.halted,
        members=members,
    )


def _reaches_quorum(raft: Raft, roster: Roster, now: Nanos) -> bool:
    """Return whether a follower reaches a quorum. If not, it may follow a leader that the majority has replaced."""
    if not raft.leader or raft.leader == raft.me:  # ``CatchUp`` judges these cases by Raft's own messages.
        return True
    reached = [peer for peer in raft.peers if peer == raft.leader or roster.is_online(peer, now)]
    return len(reached) >= raft.state.members.quorum


def _peer_monitoring_info(raft: Raft, peer: ServerId, now: Nanos) -> MemberView:
    """Return the monitoring view of another member. Only the leader knows each member's replication progress."""
    progress = raft.state.progress.get(peer)
    if progress is None:
        return MemberView(peer, raft.state.heard_at if peer == raft.leader else 0, current=peer == raft.leader)
    return MemberView(peer, progress.heard_at, progress.match, current=now - progress.heard_at <= _RECENT)
