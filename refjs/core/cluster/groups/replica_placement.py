"""Tracks which servers of a cluster hold which streams, and chooses the servers for further replicas."""

from collections.abc import Sequence
from contextlib import suppress
from typing import final

from refjs.core.cluster.groups.logs import META, ClusterLogs, joined_marker_file, last_unapplied_revision
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.placement import Candidate, choose, unique_tag_of
from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine.cluster_view import ReplicaPlacement
from refjs.core.errors.table import ApiError
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.storage.disk import NotAllowed, Unreadable
from refjs.core.types.config import StreamConfig
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.units import ServerId


@final
class ClusterPlacement(ReplicaPlacement):
    """Applies the rules of ``cluster.placement`` to the members of the meta group."""

    def __init__(self, options: ClusterOptions, logs: ClusterLogs, roster: Roster) -> None:
        self._options = options
        self._logs = logs
        self._roster = roster
        self._disk = logs.disk.disk_for_writes
        self._kept: dict[ServerId, tuple[int, int]] = {}
        """For each server, the total number of streams that it holds and the number of those that are replicated."""
        self.short: dict[str, list[ServerId]] = {}
        """The Raft groups of under-replicated streams, each with the servers that the stream was removed from.

        Only removals that this server has applied since it started are recorded.
        """

    def choose_servers(
        self, config: StreamConfig, keep: list[str], without: Sequence[str] = (), beside: Sequence[str] = ()
    ) -> list[str] | ApiError:
        spread, everybody = self._options.spread, self._placement_candidates()
        taken = [unique_tag_of(each, spread) for each in everybody if each.server in beside]
        return choose(config, [each for each in everybody if each.server not in without], keep, spread, taken)

    def _placement_candidates(self) -> list[Candidate]:
        """Return the cluster's members as candidates for stream placement."""
        candidates = []
        for server in self._logs.groups[META].raft.members.everybody():
            kept, replicated = self._kept.get(server, (0, 0))
            online = self._roster.is_staying(server, self._logs.now)
            candidates.append(Candidate(server, self._roster.status(server), online, kept, replicated))
        return candidates

    def count_assignment(self, assignment: AssignStream, delta: int) -> None:
        """Update the number of streams that each server holds."""
        shared = delta if len(assignment.peers) > 1 else 0
        for peer in map(ServerId, assignment.peers):
            kept, replicated = self._kept.get(peer, (0, 0))
            self._kept[peer] = kept + delta, replicated + shared
        if delta > 0 and assignment.revision > 1:  # a new stream always has all of its configured replicas
            self._track_under_replicated(assignment)

    def _track_under_replicated(self, assignment: AssignStream) -> None:
        if len(assignment.peers) >= decode_stream_config(assignment.config).num_replicas:
            self.short.pop(assignment.group, None)
            return
        members, before = self._logs.groups[META].raft.members.everybody(), self.short.get(assignment.group, [])
        had_it = [*before, *map(ServerId, assignment.replica_servers())]
        self.short[assignment.group] = [each for each in members if each in had_it and each not in assignment.peers]

    def has_earlier_replica(self, assignment: AssignStream) -> bool:
        with suppress(NotAllowed, Unreadable):  # ignore the file if it cannot be read
            since = self._disk.read(joined_marker_file(assignment)) if assignment.revision > 1 else b""
            return since.isdigit() and int(since) < assignment.revision
        return False

    def holds_replica(self, assignment: AssignStream, adopted: int | None = None) -> bool:
        if self._options.me in assignment.replica_servers():
            return True
        group = self._logs.groups.get(assignment.group)
        if adopted is None or group is None:
            return False
        try:
            placed = self._logs.placement_revision(assignment)
        except Unreadable:  # The file may show that the assignment is out of date.
            return True
        return assignment.should_server_keep_replica(
            self._options.me, max(adopted, last_unapplied_revision(group), placed)
        )
