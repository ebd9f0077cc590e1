"""The meta leader's duties: adding servers to the cluster, and moving replicas off servers that were removed."""

from dataclasses import replace
from typing import Final, final

from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import META, ClusterLogs
from refjs.core.cluster.groups.membership_change import reshape
from refjs.core.cluster.groups.replica_placement import ClusterPlacement
from refjs.core.cluster.routes.messages import GroupAbandoned, GroupMembersFinal
from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine.cluster_view import ClusterView
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.jetstream.api.stream_moves import make_move_entry
from refjs.core.raft.election_hints import handle_lost_connection
from refjs.core.replica.metadata_entries import AssignStream, FinalizeStream, RemoveStream
from refjs.core.types.log_line import Level
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.steps import Steps
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import MINUTE, Nanos, ServerId

ABSENCE: Final[Nanos] = 5 * MINUTE
"""How long a removed server must wait before it can rejoin the cluster (CLU-MET-009)."""


@final
class MembershipManager:
    """Manages the cluster's membership while this server is the meta leader.

    On a server that is not the meta leader, the membership manager only tracks which servers were removed.
    """

    def __init__(self, logs: ClusterLogs, placement: ClusterPlacement, roster: Roster, view: ClusterView) -> None:
        self._view = view
        self._logs = logs
        self._placement = placement
        self._roster = roster
        self._members: dict[ServerId, None] = {}
        self._removed: dict[ServerId, Nanos] = {}
        self._unknown_servers: dict[ServerId, None] = {}

    def reconcile_membership(self, jetstream: JetStream) -> Steps[None]:
        """Add new servers, move streams off removed servers, and add replicas to under-replicated streams."""
        meta = self._logs.groups[META]
        self._detect_and_drop_removed_servers(meta, self._logs.now)
        yield from self._prune_under_replicated(jetstream)
        # If an account has no JetStream on this server, its under-replicated streams are not tracked in ``short``.
        if meta.raft.leads() and (self._placement.short or jetstream.unserved_stream_assignments()):
            for known in jetstream.walk_assignments():
                self._complete(jetstream, known, self._logs.now)
                yield 1
        if meta.raft.leads():
            self._add_new_servers(meta, self._logs.now)
            for known in jetstream.walk_assignments():
                self._move_from_removed(jetstream, known, self._logs.now)
                yield 1

    def _add_new_servers(self, meta: Group, now: Nanos) -> None:
        voters, learners = meta.raft.peers, meta.raft.members.learners
        there = self._eligible_online_servers(now)
        wanted = tuple(sorted({*voters, *learners, *there}))  # a server omitted from this list would be removed
        if (wanted, ()) != (voters, learners):
            reshape(meta.raft, wanted, now, away=tuple([each for each in learners if each not in there]))
            meta.schedule_processing()

    def _complete(self, jetstream: JetStream, known: AssignStream, now: Nanos) -> None:
        """Add one replica to a stream if it is under-replicated and a suitable server exists.

        A stream is never placed back on a server that it was removed from, because the operator is draining that server
        (CLU-CHG-007). A stream without a quorum gets no replica, which could not catch up and would only make its
        server unhealthy.
        """
        short = self._placement.short
        if known.move is not None or (known.group not in short and known.account in jetstream.streams):
            return
        if 2 * sum([self._roster.is_online(ServerId(each), now) for each in known.peers]) > len(known.peers):
            away = [str(server) for server in self._members if not self._roster.is_staying(server, now)]
            chosen = self._choose_peers_with_added_replica(known, [*away, *short.get(known.group, [])])
            if chosen:
                jetstream.propose(make_move_entry(known, known.config, chosen, now))

    def _choose_peers_with_added_replica(self, known: AssignStream, unfit: list[str]) -> list[str]:
        """Return the stream's servers plus one new server, or an empty list if none is needed or available."""
        without = [server for server in unfit if server not in known.peers]
        if all(server in known.peers or server in without for server in self._members):
            return []
        config = decode_stream_config(known.config)
        if len(known.peers) >= config.num_replicas:
            return []
        chosen = self._placement.choose_servers(
            replace(config, num_replicas=len(known.peers) + 1), known.peers, without
        )
        return [] if isinstance(chosen, ApiError) or any(peer not in chosen for peer in known.peers) else chosen

    def _prune_under_replicated(self, jetstream: JetStream) -> Steps[None]:
        """Drop deleted streams and former cluster members from the record of under-replicated streams."""
        short = self._placement.short
        deleted = dict.fromkeys(short)
        for known in jetstream.walk_assignments() if short else ():
            deleted.pop(known.group, None)
            if known.group in short:
                short[known.group] = [each for each in short[known.group] if each in self._members]
            yield 1
        for group in deleted:
            short.pop(group, None)

    def record_committed_members(self, meta: Group) -> None:
        """Record the cluster's committed members as soon as they change.

        The periodic membership check alone would miss a server that is added and removed between two checks.
        """
        members = meta.raft.state.members
        if members.last_change <= meta.raft.commit:
            self._members.update(dict.fromkeys(members.now.everybody()))

    def _detect_and_drop_removed_servers(self, meta: Group, now: Nanos) -> None:
        members = dict.fromkeys(meta.raft.members.everybody())
        for gone in [server for server in self._members if server not in members]:
            self._removed[gone] = now
            text = f"JetStream cluster server {gone} was removed; it can rejoin in {format_duration(ABSENCE)}"
            self._logs.log(Level.INFO, text)
            for group in self._logs.groups.values():  # messages from the removed server are ignored from now on
                handle_lost_connection(group.raft, gone, now)
                group.schedule_processing()
        self._members = members

    def _eligible_online_servers(self, now: Nanos) -> list[ServerId]:
        """Return the online servers that are eligible to be members of the cluster."""
        there = [server for server in self._roster.others if self._can_host_streams(server, now)]
        return [server for server in there if now - self._removed.get(server, -ABSENCE) >= ABSENCE]

    def _can_host_streams(self, server: ServerId, now: Nanos) -> bool:
        """Return whether a server is online, is not leaving, and does not belong to another cluster.

        A server without JetStream always reports that it is leaving.
        """
        status = self._roster.status(server)
        if status is None or not self._roster.is_staying(server, now):
            return False
        if not self._roster.can_follow(server, self._view.rules):  # It connected just before the rule set was raised.
            return False
        if server in self._members or not status.leader or status.leader in self._members:
            return True
        if status.leader not in self._removed:  # a removed leader does not indicate a different cluster
            self._warn_foreign_server(server, status.leader)
        return False

    def _warn_foreign_server(self, server: ServerId, leader: str) -> None:
        """Log a warning, once, that ``server`` belongs to another cluster.

        Two clusters are never merged automatically, because only an operator can decide which cluster's metadata to
        keep.
        """
        if server not in self._unknown_servers:
            self._unknown_servers[server] = None
            text = (
                f"JetStream server {server} belongs to another cluster, led by {leader}: "
                "it can join only with an empty store"
            )
            self._logs.log(Level.WARN, text)

    def _move_from_removed(self, jetstream: JetStream, known: AssignStream, now: Nanos) -> None:
        """Move a stream off removed servers. It keeps fewer replicas if no replacement is available."""
        members = self._logs.groups[META].raft.members.everybody()
        left = [peer for peer in known.peers if peer in members]
        if left and len(left) < len(known.peers):
            jetstream.propose(make_move_entry(known, known.config, self._choose_replacement_peers(known, left), now))

    def _choose_replacement_peers(self, assignment: AssignStream, left: list[str]) -> list[str]:
        chosen = self._placement.choose_servers(decode_stream_config(assignment.config), left)
        return left if isinstance(chosen, ApiError) else chosen

    def record_change_complete(self, jetstream: JetStream, message: GroupMembersFinal) -> None:
        """Record in the metadata that a group has completed its membership change."""
        known = jetstream.assignment_for_group(message.group)
        if jetstream.leads() and known is not None and known.move is not None and known.revision == message.revision:
            jetstream.propose(FinalizeStream(known.account, known.name, known.group, known.revision, message.term))

    def remove_failed_restore(self, jetstream: JetStream, message: GroupAbandoned) -> None:
        """Remove a stream whose restore failed from the metadata (STR-RST-004)."""
        known = jetstream.assignment_for_group(message.group)
        if jetstream.leads() and known is not None and known.upload is not None:
            jetstream.propose(RemoveStream(known.account, known.name, known.group))
