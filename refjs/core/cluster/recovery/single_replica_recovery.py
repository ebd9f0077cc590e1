"""Recovery of single-replica streams with a damaged log, which resume from the data that is still readable.

If a single-replica stream loses data, no other server has a copy. A stream with several replicas is instead repaired
from the other replicas. The number of replicas is taken from the cluster metadata, because the membership in a damaged
log may be out of date. Before it resumes a damaged stream alone, the server waits long enough for any other leader of
the stream to make contact.
"""

from typing import Final, final

from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import META, ClusterLogs
from refjs.core.cluster.recovery.damaged_logs import members_at_index, read_surviving_entries, request_log_reports
from refjs.core.cluster.recovery.salvage import apply_readable_entries, read_intact_entries
from refjs.core.engine.engine import Engine
from refjs.core.engine.jobs import walk_values
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.raft.durable_state import Survivors
from refjs.core.raft.messages import EntryKind, Members, Snapshot
from refjs.core.raft.node import Raft
from refjs.core.raft.recovery import recover_as_sole_member
from refjs.core.replica.damaged_state import rebuild_from_truncated_snapshot
from refjs.core.replica.entries import GroupCodec
from refjs.core.replica.replica import Replica
from refjs.core.storage.codec import CorruptData
from refjs.core.storage.disk import DiskError
from refjs.core.stream.copied import PassOver
from refjs.core.types.log_line import Level
from refjs.core.types.steps import Steps
from refjs.core.types.units import SECOND, Nanos

TIMEOUT: Final[Nanos] = 10 * SECOND
"""How long to wait after startup for contact from another member of the group."""
_MESSAGE_MIN: Final = 14
"""The smallest number of bytes that a message takes in a log entry."""


@final
class SingleReplicaRecovery:
    """Recovers the damaged single-replica streams on one server."""

    def __init__(self, logs: ClusterLogs, engine: Engine) -> None:
        self._logs = logs
        self._engine = engine

    def recover_damaged_streams(self, jetstream: JetStream) -> Steps[None]:
        """Recover each stream that has a damaged log and no other replica to restore the log from."""
        for group in walk_values(self._logs.groups):
            if not self._logs.groups[META].raft.leader:
                return
            is_fenced, now = group.raft.fenced and not group.raft.halted, self._logs.now
            if is_fenced and group.name != META and now - group.last_leader_contact_time() >= TIMEOUT:
                try:
                    self._recover_stream(group, jetstream, now)
                except DiskError as error:
                    self._logs.report_disk_error(group, error)
                    group.schedule_processing()
            yield 1

    def _recover_stream(self, group: Group, jetstream: JetStream, now: Nanos) -> None:
        raft, host = group.raft, jetstream.local_replica_for_group(group.name)
        if host is None or raft.state.restoring is not None:
            return
        if host.assignment.replica_servers() != [raft.me]:
            request_log_reports(self._logs, group, host)
            return
        label, found = f"JetStream stream '{host.account.name} > {host.name}' resumes", read_surviving_entries(group)
        if raft.last_index or found.is_first_file or (found.damaged_bytes and self._is_all_data_in_first_log(group)):
            self._resume_skipping_log_damage(group, host, found, label, now)
            return
        rebuilt = self._rebuild_replica(raft)
        if rebuilt is None:  # leave the decision to the operator, who may have a backup
            return
        (replica, salvaged, lost), last = rebuilt, raft.state.store.last_found()
        more = f", and {last - salvaged.index} log entries" if last > salvaged.index else ""
        text = f"{label} from the readable part of its state: {lost}{more}"
        self._engine.log(Level.ERROR, f"{text}; the damaged file is kept next to the log")
        # The lost entries may have stored messages. Skip every stream sequence that the lost entries could have used,
        # so that no sequence is assigned twice.
        given = replica.stream.store.last_seq + max(0, last - salvaged.index)
        farewell = b"" if replica.stream.config.mirror is not None else GroupCodec().encode(PassOver(given))
        recover_as_sole_member(raft, farewell, now, salvaged)
        group.schedule_processing()

    def _is_all_data_in_first_log(self, group: Group) -> bool:
        """Return whether the journal describes the log's first file, and no segment can hold a message."""
        journal = group.stream_body_store.journal
        has_segments = any(".seg" in name.rpartition("/")[2] for name in self._logs.disk.list(f"{group.name}/"))
        # Each start appends the journal's records again, so only its end has to be readable.
        return not has_segments and journal.log_file_start_indexes() == [1] and journal.has_intact_end(1)

    def _resume_skipping_log_damage(
        self, group: Group, host: StreamHost, found: Survivors, label: str, now: Nanos
    ) -> None:
        """Resume a stream with the readable entries before and after the damage in its log."""
        raft, facts = group.raft, group.stream_body_store.read_journal()
        ends = [raft.state.memory_log.end, *[(each.term, each.index) for each in found.entries.values()]]
        term, last = max(ends + [(fact.term, index) for index, fact in facts.items()])
        if members_at_index(group, found.entries, last).everybody() != (raft.me,):
            return
        if not found.is_end_intact:
            last += 1  # The journal is written late, so the damaged end may hold entries that it does not know.
        entries = read_intact_entries(group) | found.entries
        state, loss = apply_readable_entries(group, host, entries, last, found.damaged_bytes // _MESSAGE_MIN + 1)
        text = f"{label} after losing {last - group.snapshot_index() - len(entries)} log entries: {loss}"
        self._engine.log(Level.ERROR, f"{text}; the damaged file is kept next to the log")
        recover_as_sole_member(raft, b"", now, Snapshot(last, term, Members((raft.me,)), state))
        if not raft.halted:
            group.stream_body_store.finish_index_snapshot()
        group.schedule_processing()

    def _rebuild_replica(self, raft: Raft) -> tuple[Replica, Snapshot, str] | None:
        """Rebuild a replica from the readable part of a damaged snapshot and the entries after it.

        Return the replica, its snapshot and a description of the loss, or None if nothing can be recovered.
        """
        remains = raft.state.store.remains()
        if remains is None:
            return None
        snapshot, entries = remains
        try:
            commands = [entry.data for entry in entries if entry.kind is EntryKind.NORMAL]
            replica, lost = rebuild_from_truncated_snapshot(
                snapshot.data, commands, self._engine.profile, self._engine.options.sizes
            )
        except CorruptData:
            return None
        newest = entries[-1] if entries else snapshot
        state = Snapshot(newest.index, newest.term, Members((raft.me,)), replica.snapshot())
        return replica, state, lost
