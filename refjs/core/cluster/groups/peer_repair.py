"""Starts the repair of a replica after its stream has met a read error."""

from typing import final

from refjs.core.cluster.groups.logs import ClusterLogs
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.engine.peer_repair import PeerRepair
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.replica.replica import Replica
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.storage.disk import Unreadable
from refjs.core.types.message import LostMessage


@final
class GroupRepair(PeerRepair):
    """Marks the Raft group of a stream as damaged, so that the group fetches the data from another replica."""

    def __init__(self, logs: ClusterLogs) -> None:
        self._logs = logs

    def request_lost_message(self, assignment: AssignStream, replica: Replica, loss: LostMessage) -> bool:
        group = self._logs.groups[assignment.group]
        if not group.has_other_voters():
            return False
        self._logs.start_segment_repair(group, replica, loss.seq)
        return True

    def fetch_from_peers(self, assignment: AssignStream, replica: Replica, error: UnreadableMessage) -> None:
        group = self._logs.groups[assignment.group]
        if group.has_other_voters() and not group.dropped:
            try:
                self._logs.start_segment_repair(group, replica, error.seq)
            except Unreadable as failure:  # Only the leader's snapshot can replace an index page.
                self._logs.report_disk_error(group, failure)

    def request_new_index(self, assignment: AssignStream, damage: str) -> None:
        self._logs.mark_damaged(self._logs.groups[assignment.group], damage, ReplicaHealth.BROKEN)

    def forget_read_errors(self, group: str) -> None:
        self._logs.unreadable.forget_group(group)
