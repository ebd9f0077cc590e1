"""The logs of a clustered server. Each log is replicated by a Raft group and stored on the local disk.

The Raft logs of replicated memory streams are also stored on disk. If such a log were kept only in memory, a restarted
server could vote with an empty log and lose acknowledged messages. For a single replica, see ``memory_streams``.
"""

from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final, final

from refjs.core.cluster.groups.early_messages import EarlyProbes, EarlyVotes
from refjs.core.cluster.groups.group import Group, GroupLog
from refjs.core.cluster.groups.group_bodies import open_group_bodies, open_raft_log_file, snapshot_assignment_revision
from refjs.core.cluster.groups.memory_streams import MemoryStreamFiles
from refjs.core.cluster.groups.read_lease import ReadLease
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.groups.replica_work import IN_PARTS, Topic
from refjs.core.cluster.groups.unreadable_replicas import UnreadableReplicas
from refjs.core.cluster.groups.waiting_founders import WaitingFounders
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.routes.messages import GroupMessage, ReplicaNote
from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine.jobs import walk_values
from refjs.core.engine.logs import Logs, build_unreadable_log, stream_open_error_text
from refjs.core.engine.options import FlowLimits
from refjs.core.engine.timers import Timers
from refjs.core.raft.config import RaftConfig
from refjs.core.raft.durable_state import DiskStore
from refjs.core.raft.election_hints import campaign_now, campaign_soon
from refjs.core.raft.follower import find_contradicted_commit
from refjs.core.raft.messages import AppendEntries, Entry, EntryKind, InstallSnapshot, Message
from refjs.core.raft.node import Raft
from refjs.core.raft.recovery import await_leader, follow_without_appending
from refjs.core.replica.damaged_state import drop_lost_references
from refjs.core.replica.entries import Adopt, GroupCodec, GroupEntry
from refjs.core.replica.metadata_entries import AssignStream, MetadataCodec, MetaEntry
from refjs.core.replica.replica import Replica
from refjs.core.replica.store_opening import find_format_5_end, open_store
from refjs.core.storage.body_store import SEGMENT_SHIFT
from refjs.core.storage.cipher import Keyring, WrongKey
from refjs.core.storage.disk import Disk, DiskError, NotAllowed, Unreadable
from refjs.core.storage.headroom import as_headroom_disk
from refjs.core.storage.log import ClosedLog, Log
from refjs.core.storage.store_format import MARKERS, STANDALONE_META
from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.log_line import Level, LogLine
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.rng import Rng
from refjs.core.types.steps import Steps, finish
from refjs.core.types.units import SECOND, Nanos, Seq, ServerId

_CLOCKS_DIFFER: Final[Nanos] = 5 * SECOND
"""The clock skew allowed for when a stream's creation time is compared with this server's start time."""

META: Final = "_meta_"
"""The name of the meta group, which includes all servers and replicates the JetStream metadata."""

LEFT: Final = "left.d/"
"""The directory that records which Raft groups this server has left.

The directory's name contains a dot so that it cannot clash with an account name.
"""


@final
class ClusterLogs(Logs):
    """Opens the logs of this server's Raft groups and manages the groups."""

    def __init__(  # noqa: PLR0913, PLR0917 - the logs need each of them before any is opened
        self, options: ClusterOptions, disk: Disk, keys: Keyring, roster: Roster, rng: Rng, now: Nanos, sizes: Sizes
    ) -> None:
        """Initialize without opening any group.

        Raise ``WrongKey``, without modifying any file, if a log needs an encryption key that is not available.
        """
        self.sizes = sizes
        self.flow = FlowLimits()
        self._keys = keys
        self._roster = roster
        self._options = options
        self._began = now
        self._unapplied: list[Entry] = []
        """The meta log entries that were on disk at startup and have not yet been replaced by a snapshot."""
        self.disk = as_headroom_disk(disk, sizes)
        self._convert_and_reencrypt_logs()
        self._disk = self.disk.disk_for_writes
        self._rng = rng
        self.now = now
        self.groups: dict[str, Group] = {}
        self.touched: list[Group] = []
        """The Raft groups that may have something to send, fsync or apply.

        Every group holds a reference to the ``touched`` list, so clear the list in place and never replace it.
        """
        self.timers = Timers()
        """The timers for the Raft deadlines of all groups."""
        self._early_votes = EarlyVotes()
        self._early_probes = EarlyProbes()
        self._founders = WaitingFounders()
        self._old_unopened: set[str] = set()
        """The groups of the streams that were not new when this server learnt of them, and that it could not open."""
        self.unreadable = UnreadableReplicas(self._disk)
        self.failed_reads = []
        self._lines: list[LogLine] = []
        self.left_out: set[ServerId] = set()
        """The other servers that are cut off from the meta leader together with this server.

        The ``left_out`` set is empty unless this server has no meta leader while other servers report one.
        """
        self.meta_compacted_at: Nanos = 0
        """The time at which this server last compacted the meta log, or 0 if it has not done so since it started."""
        self.fault = ""
        """The reason why the disk failed, or an empty string if the disk works."""
        self.is_removed = False
        """Whether an operator has removed this server from the cluster since it started."""

    def _convert_and_reencrypt_logs(self) -> None:
        """Give all logs the current format and the current key, so that the next start needs no previous key."""
        try:
            names = [name for name in self.disk.list("") if not name.startswith((LEFT, MARKERS, STANDALONE_META))]
            groups = {name.rpartition("/")[0] for name in names if "/log" in name}
        # Some stream's directory is inaccessible, so re-encrypt only the meta log now. Each stream's log is
        # re-encrypted when the stream is opened.
        except NotAllowed, Unreadable:
            groups = {META}
        logs = [open_raft_log_file(self.disk, group, self._keys, self.sizes) for group in sorted(groups)]
        for log in logs:
            with suppress(NotAllowed, Unreadable):  # the error is reported when the log is opened
                log.check()
        open_store(self.disk, has_raft_logs=bool(groups))
        for log in logs:
            with suppress(NotAllowed, Unreadable):
                log.open_with_current_key()

    def open_meta(self) -> tuple[Log[MetaEntry], list[tuple[int, MetaEntry]]]:
        if self._disk.list("streams/"):
            self.log(Level.WARN, "JetStream streams that were stored in standalone mode are not served in cluster mode")
        log = GroupLog(
            self._open_raft_group(META, [] if self._options.joins else self._options.servers), MetadataCodec()
        )
        meta = self.groups[META]
        memory_log = meta.raft.state.memory_log
        # A fenced log may end before the creation of a stream whose files this server has lost too.
        meta.index_at_start = 0 if meta.raft.fenced else memory_log.last_index
        self._unapplied = memory_log.slice(memory_log.base_index + 1, memory_log.last_index)
        return log, []

    def open_group(
        self, assignment: AssignStream, config: StreamConfig, profile: ReleaseBehaviour
    ) -> tuple[Log[GroupEntry], Replica]:
        self.unreadable.decide_repair(assignment.group, self.now)
        try:
            return self._open_stream_group(assignment, config, profile)
        except Unreadable as failure:
            self._forget_group(assignment.group)  # The next attempt opens the Raft log again.
            self.unreadable.record_closing(assignment.group, self.now)
            log = build_unreadable_log(str(failure))
        except (NotAllowed, WrongKey) as error:
            log = self._take_stream_offline(assignment, error)
        return log, Replica(config, assignment.timestamp, profile, None, self.sizes)

    def close_group(self, assignment: AssignStream) -> None:
        self._forget_group(assignment.group)
        self.unreadable.record_closing(assignment.group, self.now)
        self._disk.sync_now()  # Opening the log deletes the files that its newest snapshot does not need.

    def report_disk_error(self, group: Group, error: DiskError) -> None:
        """Handle an error that has interrupted a group's work. A read error affects only the group's own stream."""
        if not isinstance(error, Unreadable) or group.name == META:
            self.fault = str(error)
        elif self.unreadable.is_repairable(group.name) and group.state_health is not ReplicaHealth.BROKEN:
            self.mark_damaged(group, str(error), ReplicaHealth.BROKEN)
        else:
            group.dropped = True
            self.timers.set(group.timer, None)
            self.failed_reads.append((group.name, str(error)))

    def _take_stream_offline(self, assignment: AssignStream, error: Exception) -> Log[GroupEntry]:
        """Take a stream offline on this server because its files are unusable, and leave the files untouched.

        The server tries to open the stream's files again at the next restart.
        """
        text = (
            f"JetStream stream {assignment.log_label} is offline on this server because its files are unusable: {error}"
        )
        self.log(Level.ERROR, text)
        return ClosedLog(stream_open_error_text(error), hidden=True)

    def _open_stream_group(
        self, assignment: AssignStream, config: StreamConfig, profile: ReleaseBehaviour
    ) -> tuple[Log[GroupEntry], Replica]:
        files, is_initial_member = self._disk.list(f"{assignment.group}/"), self._is_initial_member(assignment)
        for name in files:
            with suppress(Unreadable):  # this read checks only the permissions
                self._disk.read_part(name, 0, 1)
        if not files:
            self._disk.replace(joined_marker_file(assignment), b"%d" % assignment.revision)
        servers = _to_server_ids(assignment.initial_members) if is_initial_member else []
        is_new = is_initial_member and not files and self._is_new_stream(assignment)
        is_memory = config.storage is StorageKind.MEMORY
        group = self._open_raft_group(assignment.group, servers, is_new=is_new, is_memory=is_memory)
        log = GroupLog(group, GroupCodec(), group.assign_message_locations)
        raft = group.raft
        last_term = raft.state.memory_log.last_term
        group.format_5_end = find_format_5_end(self._disk, assignment.group, raft.last_index, last_term)
        if (
            not is_initial_member and raft.last_index == 0
        ):  # Check the log rather than the files, because a crash may have left partly created files.
            await_leader(raft, assignment.term)
        is_first = (
            is_initial_member and self._choose_first_election_candidate(assignment, is_new=is_new) == self._options.me
        )
        begins = is_first and raft.last_index == 0
        if (
            begins or not group.has_other_voters()
        ):  # a group with one voter does not need to wait for an election timeout
            campaign_now(raft, self.now)
        else:
            campaign_soon(raft, group.turn(), self.now)
        if is_initial_member and raft.last_index == 0 and not is_new:
            self._founders.add(group, assignment, self.now)
        self._founders.forget_unopened_stream(assignment.group)
        self.follow_assignment(assignment)
        replica = Replica(config, assignment.timestamp, profile, group.body_store, self.sizes)
        if is_initial_member and not files and not is_new:
            self._report_lost_store(assignment, replica)
        return log, replica

    def _report_lost_store(self, assignment: AssignStream, replica: Replica) -> None:
        """Report that a stream has no files, if it is older than this process and has no other replica."""
        is_alone = assignment.initial_members == assignment.replica_servers() == [self._options.me]
        if is_alone and assignment.timestamp < self._began and replica.stream.config.storage is StorageKind.FILE:
            replica.stream.has_lost_store = True
            text = f"JetStream stream {assignment.log_label} has no files, so its messages are lost and it starts empty"
            self.log(Level.ERROR, text)

    def defer_opening(self, assignment: AssignStream) -> None:
        if self._options.me in assignment.initial_members and assignment.group not in self.groups:
            is_new = self._is_new_stream(assignment)
            self._founders.record_unopened_stream(assignment, is_new=is_new)
            if not is_new:
                self._old_unopened.add(assignment.group)

    def _is_initial_member(self, assignment: AssignStream) -> bool:
        has_left = self._read_revision_file(assignment.group, _left_marker_file(assignment.group)) > 0
        return assignment.is_founding_member(self._options.me, self.placement_revision(assignment), has_left=has_left)

    def _is_new_stream(self, assignment: AssignStream) -> bool:
        """Return whether the stream was created after this server started.

        A server cannot have lost any data of a stream that was created after the server started. A stream is known to
        be new if the meta log entry that creates it comes after ``index_at_start``.
        """
        meta = self.groups[META]
        if assignment.group in self._old_unopened:  # The entry that is being applied now says nothing about it.
            return False
        is_younger = 0 < meta.index_at_start < meta.applying
        return assignment.revision == 1 and (is_younger or assignment.timestamp > self._began + _CLOCKS_DIFFER)

    def restore(self, assignment: AssignStream, snapshot: bytes, profile: ReleaseBehaviour) -> Replica:
        group = self.groups[assignment.group]
        bodies, work = group.stream_body_store, group.work
        is_downloaded, bodies.downloaded, bodies.is_shared = (
            snapshot is bodies.downloaded,
            b"",
            group.has_other_voters(),
        )
        replica = bodies.restore(snapshot, profile)
        store = replica.stream.store
        replica.stream.count_lost(work.lost)
        work.lost, known = [], list(work.damaged_segments)
        work.clear_damage()
        # Without the lost messages, the entries after the snapshot could have other outcomes than they had at first.
        if store.lost:
            work.remains = store
            self.mark_damaged(group, "its index is damaged", ReplicaHealth.BROKEN)
            return Replica(replica.stream.config, assignment.timestamp, profile, bodies)
        if damage := drop_lost_references(replica):
            self.queue_group_log_line(group, Level.ERROR, damage)
        if bodies.segments.usage.is_erasing:
            group.raft.state.store.forget_past()  # A power failure can have undone the deletion of the old log files.
            bodies.resume_erasure(store)
        if group.has_other_voters():
            unrepaired = {number: "its repair is not finished" for number in known if number in bodies.segments.usage}
            for number, problem in (unrepaired if is_downloaded else bodies.segments.find_damage()).items():
                work.damaged_segments[number] = False
                self.mark_damaged(group, problem)
            self.fetch_missing_bodies(group, replica)
        return replica

    def mark_damaged(self, group: Group, damage: str, health: ReplicaHealth = ReplicaHealth.INCOMPLETE) -> None:
        """Record that this replica has lost data and must be restored from another replica."""
        if group.mark_damaged(health):
            is_local = health is ReplicaHealth.INCOMPLETE
            source = "of the damaged messages from the other replicas" if is_local else "from the leader"
            action = (
                f"requesting a snapshot {source}" if group.has_other_voters() else "continuing from what can be read"
            )
            self.queue_group_log_line(group, Level.ERROR, f"{damage}; {action}")
            group.is_damage_logged = True
        group.schedule_transfer_or_repair()

    def start_segment_repair(self, group: Group, replica: Replica, seq: Seq) -> None:
        """Start the repair of the segment in which a message cannot be read."""
        message = replica.stream.store.get(seq) if group.state_health is not ReplicaHealth.BROKEN else None
        if message is not None and seq not in group.work.unreadable:
            if message.location:
                group.work.damaged_segments[message.location >> SEGMENT_SHIFT] = False
            self.mark_damaged(group, f"message {seq} cannot be read")

    def fetch_missing_bodies(self, group: Group, replica: Replica) -> None:
        """Start fetching the messages whose bodies this replica does not have."""
        pages = replica.stream.store.pages
        if pages is not None and pages.missing and group.has_other_voters():
            self.mark_damaged(group, f"{len(pages.missing)} messages are missing")

    def send(self, peer: ServerId, group: Group, topic: Topic, body: bytes) -> None:
        """Send a note to another replica of ``group``."""
        self._send_to_replica(group.name, peer, topic, body)

    def _send_to_replica(self, group: str, peer: ServerId, topic: Topic, body: bytes) -> None:
        self._roster.send(peer, ReplicaNote(self._options.me, group, topic.value, body))

    def receive_lease_note(self, note: ReplicaNote) -> None:
        """Pass a note to the lease of its group."""
        group = self.groups.get(note.group)
        if group is not None and group.lease is not None and group.raft.state.open:
            group.lease.receive(note, self.now)

    def queue_replica_note(self, note: ReplicaNote) -> None:
        """Queue a note for its group, which handles it after applying the committed entries."""
        group = self.groups.get(note.group)
        is_open = group is not None and group.body_store is not None and group.raft.state.open and not group.raft.halted
        if group is not None and is_open and not self._should_ignore_server(note.group, group, note.sender):
            group.work.notes.append(note)
            group.schedule_transfer_or_repair()

    def repeat_or_drop_snapshot_offers(self, group: Group, messages: list[Message]) -> list[Message]:
        """Repeat each snapshot announcement with every heartbeat, and drop it once its transfer has ended."""
        adjusted: list[Message] = []
        for message in messages:
            progress = group.raft.state.progress.get(message.target)
            transfer = None if progress is None else progress.snapshot_transfer
            is_announced = transfer is not None and transfer.snapshot.data == IN_PARTS
            if not _is_snapshot_offer(message):
                adjusted.append(message)
            if transfer is not None and is_announced and isinstance(message, (AppendEntries, InstallSnapshot)):
                adjusted.append(InstallSnapshot(message.source, message.target, group.raft.term, transfer.snapshot))
        return adjusted

    def flush_journals_and_retry(self) -> Steps[None]:
        """Write the sequence journals, and retry the requests between replicas that have had no answer."""
        for group in walk_values(self.groups):
            if group.body_store is not None and not group.raft.halted:
                group.body_store.flush_journal()
                if group.work.offer is not None or group.work.sources or group.state_health:
                    group.schedule_transfer_or_repair()
            yield 1

    def prepare_restart(self) -> None:
        finish(self.flush_journals_and_retry())

    def follow_assignment(self, assignment: AssignStream) -> None:
        group = self.groups.get(assignment.group)
        if group is None:  # the group's files are unusable
            return
        self._founders.update_assignment(assignment)
        group.wanted = () if assignment.move is None else tuple(sorted(_to_server_ids(assignment.peers)))
        group.origin = () if assignment.move is None else tuple(_to_server_ids(assignment.move.origin))
        if group.revision != assignment.revision:
            group.restore_two_voter_quorum()
        group.revision, group.progress = assignment.revision, None
        group.settled = assignment.revision if assignment.move is None else group.settled
        group.work.is_due |= group.memory_files is not None  # The files may have to leave the disk.
        group.schedule_processing()

    def store_before_replicating(self, group: Group) -> bool:
        """Put a memory stream's files on the disk before its group grows. Return whether they are there."""
        files = group.memory_files
        if files is None or not files.is_in_memory or group.wanted == (self._options.me,):
            return True
        # ``progress`` shows that the last attempt found no room. It is cleared every few seconds.
        if group.progress is not None and not files.is_copying:
            return False
        self.disk.refresh_free_space()
        try:
            if files.measure_files() < self.disk.free - self.disk.margin:
                files.move_to_disk()
            else:
                files.abandon_copy()
        except DiskError as error:
            self.fault = str(error)
        return not files.is_in_memory

    def receive_raft_message(self, message: GroupMessage) -> None:
        """Deliver a Raft message to its group. Buffer a vote request or a probe if the group is not open yet."""
        group = self.groups.get(message.group)
        if self._should_ignore_server(message.group, group, message.message.source):
            return
        if group is None or not group.raft.state.open:
            self._early_votes.buffer_vote_request(message.group, message.message)
            if isinstance(message.message, AppendEntries):
                self._early_probes.buffer_probe(message.group, message.message)
                self.unreadable.record_leader_contact(message.group, self.now)
        elif isinstance(message.message, InstallSnapshot) and _is_snapshot_offer(message.message):
            known = group.work.offer
            if known is None or known.term <= message.message.term:
                group.work.offer = message.message
                group.schedule_transfer_or_repair()
        elif not (isinstance(message.message, AppendEntries) and self._refuse_contradiction(group, message.message)):
            if group.lease is not None and group.lease.promised_until:
                group.lease.end_promise_if_transfer(message.message)
            group.raft.step(message.message, self.now)
            group.schedule_if_work_pending()

    def _refuse_contradiction(self, group: Group, message: AppendEntries) -> bool:
        """Stop using the group's state if ``message`` contradicts a committed entry. Return whether it does.

        Only a snapshot beyond this server's commit index restores a stream. The metadata is not replaced, because the
        leader's version may lack streams, whose files this server would then delete.
        """
        index = find_contradicted_commit(group.raft.state, message)
        if not index:
            return False
        follow_without_appending(group.raft, message, self.now)
        if not group.contradicted_index:
            group.contradicted_index = index
            text = f"the leader {message.source} contradicts the committed entry {index}, so servers have lost data"
            if group.name == META:
                self.fault = self.fault or f"in the metadata log, {text}"
            else:
                self.queue_group_log_line(group, Level.ERROR, f"{text}; requesting a snapshot from the leader")
                group.mark_damaged(ReplicaHealth.BROKEN)
                group.is_damage_logged = True
        group.schedule_processing()
        return True

    def _should_ignore_server(self, name: str, group: Group | None, server: ServerId) -> bool:
        """Return whether to ignore Raft messages from ``server``.

        A server that was removed from the cluster may still act as a leader, so its Raft messages are ignored. If this
        server and the sender were removed from the cluster together, this server also ignores the sender's messages.
        """
        known = self.groups.get(META)
        if known is None:  # JetStream is disabled
            return False
        meta = known.raft
        if server in meta.peers or server in meta.members.learners:
            return server in self.left_out and name != META
        if group is None or name == META:
            return self._has_or_expects_leader(meta)
        return not group.is_moving_off_removed_server(server, meta.members.everybody())

    def _has_or_expects_leader(self, meta: Raft) -> bool:
        """Return whether a known cluster member is the meta leader or may soon be elected meta leader.

        A lagging server may not know yet that the current meta leader has joined the cluster. A server therefore
        accepts meta group messages from unknown servers once the known members have been silent for an election
        timeout.
        """
        if not meta.peers or meta.leader == meta.me:
            return len(meta.peers) > 0
        timeout = self._options.election_min if meta.leader else self._options.election_max + self._options.heartbeat
        return self.now < meta.state.heard_at + timeout and (not meta.leader or meta.leader in meta.peers)

    def on_group_fsync_done(self, group: Group, ticket: int) -> None:
        """Report a completed fsync to a group, and deliver any messages that were buffered for the group."""
        group.raft.synced(ticket, self.now)
        if self._early_votes.waiting or self._early_probes.waiting:
            for request in self._early_votes.pop_vote_requests(group.name):
                group.raft.step(request, self.now)
            self._early_probes.deliver_probe(group, self.now)
        group.schedule_if_work_pending()

    def _choose_first_election_candidate(self, assignment: AssignStream, *, is_new: bool) -> str:
        """Return the server that starts the first election of a new Raft group.

        The first candidate is chosen by hashing the group's name, which spreads stream leaders across the servers. An
        offline or leaving server is passed over, unless this server may just have started and not yet know of that.
        """
        members = assignment.initial_members
        first = sum(assignment.group.encode()) % len(members)
        order = _to_server_ids(members[first:] + members[:first])
        return next((each for each in order if is_new and self._roster.is_staying(each, self.now)), order[0])

    def _open_raft_group(
        self, name: str, servers: list[ServerId], *, is_new: bool = False, is_memory: bool = False
    ) -> Group:
        file, cipher = open_raft_log_file(self._disk, name, self._keys, self.sizes).open_with_current_key()
        memory_files = MemoryStreamFiles(self._disk, name, file, cipher, self.sizes) if is_memory else None
        store = DiskStore(
            memory_files or self._disk, name, (file, cipher), state_elsewhere=name != META, sizes=self.sizes
        )
        store.wal.is_replaceable = (
            self.replaces_unreadable_metadata if name == META else self.unreadable.is_repairable(name)
        )
        rules = self._options.rules
        # A server with an empty log may have lost its entries and could vote for a candidate that lacks them.
        if self._options.joins:
            rules = replace(rules, guard_empty_votes=True)
        config = RaftConfig(
            self._options.me,
            tuple(sorted(servers)),
            election_min=self._options.election_min,
            election_max=self._options.election_max,
            heartbeat=self._options.heartbeat,
            prevote=self._options.cautious,
            sticky=self._options.cautious,
            counter_campaign=self._options.counter_campaign,
            window=self._options.window,
            snapshot_part=max(self._options.snapshot_part, len(IN_PARTS)),
            retain_entries=self._options.retain_entries,
            ready_bytes=0 if name == META else self.sizes.append_bytes,
            batch_bytes=self.sizes.append_bytes,
            window_bytes=self.sizes.backlog_bytes,
            # The meta leader announces commits immediately, so that all replicas of a new stream exist before the
            # stream's first election.
            prompt_commit=name == META or self._options.prompt_commit,
            rules=rules,
        )
        recovered = store.recover()
        recovered.is_new_group = is_new or (recovered.is_new_group and len(servers) > 0)
        if recovered.repaired:
            self.log(Level.WARN, f"JetStream group {name}: {recovered.repaired}")
        is_damaged = recovered.damage != "" or recovered.hard_state_lost
        if is_damaged:
            damage = recovered.damage or "the stored term and vote are lost"
            self.log(Level.ERROR, f"JetStream group {name}: {damage}; this server cannot vote until it is healed")
        raft = Raft.start(config, store, recovered, self._rng.split(), self.now)
        group = Group(name, raft, self.touched, self.sizes, self.flow)
        group.is_damage_logged, group.work.replayed_to = is_damaged, raft.last_index
        if name != META:
            if self._options.confirms_reads:
                group.lease = ReadLease(
                    raft, self.timers, partial(self._send_to_replica, name), group.schedule_processing
                )
            group.memory_files = memory_files
            group.body_store = open_group_bodies(self._disk, name, file, cipher, store, self.sizes)
        self.groups[name] = group
        group.schedule_processing()
        return group

    def refresh_group_timer_and_state(self, group: Group) -> None:
        """Update a group's leadership times, timer and fault status after the group was processed."""
        if group.dropped:
            return
        if not group.raft.leads():
            if group.is_alone and group.raft.leader not in ("", self._options.me):
                group.restore_two_voter_quorum()
            group.led_until = self.now if group.led_since else group.led_until
            group.led_since = 0
        elif not group.led_since:
            group.led_since = self.now
        if group.name == META and not group.index_at_start and not group.raft.fenced:
            # The log was empty or damaged at startup. Raft lifts the fence once the log has every entry that was
            # committed by then, and sets no fence on a server that has voted in the cluster's first election.
            group.index_at_start = group.raft.last_index
        if self._founders.waiting or self._founders.unopened:
            self._founders.postpone_election(group, self.now)
            if group.name == META and group.catch_up.is_current(self.now):
                self._founders.allow_founder_elections(self.now)
        deadline = group.raft.next_deadline()
        if deadline != group.timer.deadline:
            self.timers.set(group.timer, deadline)
        self.fault = self.fault or group.raft.halted
        if group.is_damage_logged and group.health is ReplicaHealth.WHOLE:
            group.is_damage_logged = False
            self.log(Level.INFO, f"JetStream group {group.name} is healed")

    def end(self) -> None:
        """Halt all groups after a disk failure or shutdown, so that other servers take over leadership immediately."""
        for group in self.groups.values():
            group.raft.halt(DiskError(self.fault or "JetStream is shut down"))
            group.schedule_processing()

    def log(self, level: Level, text: str) -> None:
        """Queue a line for the server log."""
        self._lines.append(LogLine(level, text))

    def queue_group_log_line(self, group: Group, level: Level, text: str) -> None:
        """Queue a line about ``group`` for the server log."""
        self.log(level, f"JetStream group {group.name}: {text}")

    def take_lines(self) -> list[LogLine]:
        """Return and clear the queued log lines."""
        lines, self._lines = self._lines, []
        return lines

    def drop_group(self, assignment: AssignStream) -> None:
        self._founders.forget_unopened_stream(assignment.group)
        self._old_unopened.discard(assignment.group)
        self._forget_group(assignment.group)
        self._delete_group_files(assignment.group, assignment.revision)

    def _forget_group(self, name: str) -> None:
        group = self.groups.pop(name, None)
        if group is not None:
            group.dropped = True
            self.timers.set(group.timer, None)

    def drop_deleted_groups(self, known: set[str]) -> None:
        """Delete the files of streams that were deleted while this server was behind on the meta log.

        A stream counts as deleted if an old meta log entry names it but the newer meta snapshot does not. The files of
        other unknown streams are kept, because those streams may have been created after the meta snapshot.
        """
        base, codec = self.groups[META].raft.state.memory_log.base_index, MetadataCodec()
        replaced = [each for each in self._unapplied if each.index <= base and each.kind is EntryKind.NORMAL]
        self._unapplied = [each for each in self._unapplied if each.index > base]
        named = {codec.decode(each.data).group for each in replaced}
        for group in sorted(named - known - set(self.groups) - {""}):
            self._delete_group_files(group, 1)

    def _delete_group_files(self, group: str, revision: int) -> None:
        with suppress(NotAllowed, Unreadable):  # inaccessible files remain on disk as orphans
            files = self._disk.list(f"{group}/")
            if files:
                self._disk.replace(_left_marker_file(group), b"%d" % revision)
            for name in files:
                self._disk.remove(name)
            # Fsync the deletion. Otherwise, a power failure could bring back the files of a stream that is no longer in
            # the metadata.
            if files:
                self._disk.sync_now()

    def delete_left_group_markers(self) -> None:
        """Delete the files that record which Raft groups this server has left.

        The records of departed groups are needed only while a restart could replay old stream assignments from the meta
        log. Once the meta log has been compacted, the old stream assignments can no longer be replayed.
        """
        with suppress(Unreadable):  # the next compaction tries again
            for name in self._disk.list(LEFT):
                self._disk.remove(name)

    def placement_revision(self, assignment: AssignStream) -> int:
        """Return the revision of the assignment that placed the stream on this server, or 0 if there is none."""
        return self._read_revision_file(assignment.group, joined_marker_file(assignment))

    def _read_revision_file(self, group: str, name: str) -> int:
        """Return the revision number stored in the file ``name``: 0 if the file is missing, 1 if it is damaged."""
        try:
            data = self._disk.read(name) or b"0"
        except Unreadable:
            if not self.unreadable.is_repairable(group):
                raise
            return 1
        return int(data) if data.isdigit() else 1


def last_unapplied_revision(group: Group) -> int:
    """Return the latest revision of the stream's assignment that is stored but not yet applied, or 0.

    After a restart, a replica applies no log entries until its group has a leader, even if the entries were
    acknowledged. A restarted replica may not have restored its snapshot yet either, so the snapshot is searched too.
    """
    state, codec = group.raft.state, GroupCodec()
    begun_with = 0 if state.restoring is None else snapshot_assignment_revision(state.restoring.data)
    held = state.memory_log.slice(state.applied + 1, state.memory_log.last_index)
    entries = [codec.decode(each.data) for each in held if each.kind is EntryKind.NORMAL]
    return max([entry.revision for entry in entries if isinstance(entry, Adopt)], default=begun_with)


def _is_snapshot_offer(message: Message) -> bool:
    """Return whether ``message`` announces a snapshot to fetch in parts (``cluster.disks.snapshot_download``)."""
    return isinstance(message, InstallSnapshot) and message.parts == 1 and message.snapshot.data == IN_PARTS


def joined_marker_file(assignment: AssignStream) -> str:
    """Return the name of the file that records which assignment revision placed the stream on this server."""
    return f"{assignment.group}/since"


def _left_marker_file(group: str) -> str:
    """Return the name of the file that records which assignment revision removed this server from ``group``.

    The record of leaving a group is kept for as long as a restart could replay older assignments from the meta log.
    """
    return f"{LEFT}{group}"


def _to_server_ids(names: list[str]) -> list[ServerId]:
    return [ServerId(name) for name in names]
