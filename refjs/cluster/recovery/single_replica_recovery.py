"""Recovery of single-replica streams with a damaged log, which resume from the data that is still readable.

If a single-replica stream loses data, no other server has a copy. A stream with several replicas is instead repaired
from the other replicas. The number of replicas is taken from the cluster metadata, because the membership in a damaged
log may be out of date. Before it resumes a damaged stream alone, the server waits long enough for any other leader of
the stream to make contact.
"""

from __future__ import annotations

from typing import Final, final

from refjs.cluster.group import Group
from refjs.cluster.logs import META, ClusterLogs
from refjs.cluster.replica_health import ReplicaHealth
from refjs.engine.engine import Engine
from refjs.jetstream.api.jetstream import JetStream
from refjs.raft.messages import EntryKind, Members, Snapshot
from refjs.raft.node import Raft
from refjs.replica.damaged_state import rebuild
from refjs.replica.entries import GroupCodec
from refjs.replica.replica import Replica
from refjs.storage.codec import CorruptData
from refjs.stream.copied import PassOver
from refjs.types.log_line import Level
from refjs.types.units import SECOND, Nanos

TIMEOUT: Final[Nanos] = 10 * SECOND
"""How long to wait after startup for contact from another member of the group."""


@final
class SingleReplicaRecovery:
    """Recovers the damaged single-replica streams on one server."""

    def __init__(self, logs: ClusterLogs, engine: Engine) -> None:
        self._logs = logs
        self._engine = engine

    def look_after(self, jetstream: JetStream, now: Nanos) -> None:
        """Recover each stream that has a damaged log and no other replica to restore the log from."""
        if not self._logs.groups[META].raft.leader:
            return
        for group in list(self._logs.groups.values()):
            is_fenced = group.health is ReplicaHealth.FENCED
            if is_fenced and group.name != META and now - group.silent_since() >= TIMEOUT:
                self._go_on(group, jetstream, now)

    def _go_on(self, group: Group, jetstream: JetStream, now: Nanos) -> None:
        raft, host = group.raft, jetstream.host_of(group.name)
        if host is None or host.assignment.holders() != [raft.me]:
            return
        last, stream = raft.state.store.last_found(), host.replica.stream
        label = f"JetStream stream '{host.account.name} > {host.name}' resumes"
        applied, salvaged = raft.state.applied, None
        if raft.last_index:
            if raft.members.everybody() != (raft.me,):
                return
            text = f"{label} after losing {last - raft.last_index} log entries"
        else:
            found = self._rebuild(raft)
            if found is None:  # leave the decision to the operator, who may have a backup
                return
            replica, salvaged, lost = found
            applied, stream = salvaged.index, replica.stream
            more = f", and {last - applied} log entries" if last > applied else ""
            text = f"{label} from the readable part of its state: {lost}{more}"
        self._engine.log(Level.ERROR, f"{text}; the damaged file is kept next to the log")
        # The lost entries may have stored messages. Skip every stream sequence that the lost entries could have used,
        # so that no sequence is assigned twice.
        given = stream.store.last_seq + max(0, last - applied)
        farewell = b"" if stream.config.mirror is not None else GroupCodec().encode(PassOver(given))
        raft.recover_as_sole_member(farewell, now, salvaged)
        group.touch()

    def _rebuild(self, raft: Raft) -> tuple[Replica, Snapshot, str] | None:
        """Rebuild a replica from the readable part of a damaged snapshot and the entries after it.

        Return the replica, its snapshot and a description of the loss, or None if nothing can be recovered.
        """
        remains = raft.state.store.remains()
        if remains is None:
            return None
        snapshot, entries = remains
        try:
            commands = [entry.data for entry in entries if entry.kind is EntryKind.NORMAL]
            replica, lost = rebuild(snapshot.data, commands, self._engine.profile)
        except CorruptData:
            return None
        newest = entries[-1] if entries else snapshot
        state = Snapshot(newest.index, newest.term, Members((raft.me,)), replica.snapshot())
        return replica, state, lost
