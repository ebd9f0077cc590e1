"""One server's part of a Raft group: the Raft instance, the log adapter and the health of the replica.

The state machine proposes entries to ``GroupLog``, which encodes them for ``Raft``. ``Group`` queues committed entries
until the state machine takes them from the log.
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.cluster.groups.catch_up import CatchUp
from refjs.core.cluster.groups.group_bodies import GroupBodies
from refjs.core.cluster.groups.membership_change import CAUGHT_UP, MembershipProgress
from refjs.core.cluster.groups.memory_streams import MemoryStreamFiles
from refjs.core.cluster.groups.read_lease import ReadLease
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.groups.replica_work import ReplicaWork
from refjs.core.engine.options import FlowLimits
from refjs.core.engine.timers import FAR, Timer
from refjs.core.raft.durable_state import NO_PAST, NOBODY
from refjs.core.raft.messages import AppendAccepted, Entry, EntryKind, Message, Peers, Snapshot
from refjs.core.raft.node import Raft
from refjs.core.raft.recovery import learn_commit, record_removed_voters
from refjs.core.replica.entries import GroupEntry
from refjs.core.replica.locations import has_messages
from refjs.core.replica.replica import Replica
from refjs.core.storage.disk import DiskError, Unreadable
from refjs.core.storage.log import Codec, Log
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.message import StoredMessage
from refjs.core.types.steps import Steps
from refjs.core.types.units import MILLISECOND, Nanos, Seq, ServerId

_NOTICE_DELAY: Final = 15 * MILLISECOND
"""How long the followers of a stream may be unaware of a commit. In a busy stream, the next entry comes sooner."""
_JOURNAL_MAX: Final = 4096
"""The number of applied entries after which the sequence journal is written without waiting for its periodic flush."""
_PROPOSAL_OVERHEAD: Final = 256
_APPLIED_PER_COPIED: Final = 4
"""A compaction copies the unapplied entries. It must drop at least this many times their size."""


@final
class Group:
    """One Raft group on this server. The group's ``timer`` fires at Raft's next deadline."""

    __slots__ = (
        "_all_touched",
        "applying",
        "body_store",
        "catch_up",
        "committed",
        "contradicted_index",
        "dropped",
        "erased",
        "erasure_replies",
        "format_5_end",
        "has_changes",
        "index_at_start",
        "is_alone",
        "is_damage_logged",
        "is_paused",
        "lacks_quorum",
        "lacks_space",
        "lease",
        "led_since",
        "led_until",
        "memory_files",
        "name",
        "origin",
        "progress",
        "raft",
        "rescued_until",
        "revision",
        "settled",
        "snapshot",
        "state_health",
        "timer",
        "touched",
        "wanted",
        "was_leading",
        "work",
    )

    def __init__(  # noqa: PLR0915 - one per attribute
        self, name: str, raft: Raft, all_touched: list[Group], sizes: Sizes, flow: FlowLimits
    ) -> None:
        self.name, self.raft = name, raft
        self.catch_up = CatchUp(raft.state)
        self.timer = Timer(self._on_raft_timer)
        self.touched = False
        self.snapshot: Snapshot | None = None
        """The snapshot that the state machine must restore before it applies the entries in ``committed``."""
        self.committed: list[Entry] = []
        """The committed entries that the state machine has not taken yet."""
        self.has_changes = False
        """Whether the last call to ``Raft.ready`` returned committed entries or a snapshot."""
        self.applying = 0
        """The index of the first entry in the batch that is being applied."""
        self.index_at_start = 0
        """For the meta group, an index that covers all entries that this server can have applied before it started.
        It is 0 until such an index is known. The entries up to it are applied in separate batches from later ones.
        """
        self.format_5_end = (0, 0)
        """The index and the term of the last entry that this server logged in store format 5 or earlier."""
        self.dropped = False
        """Whether the group's stream was deleted, so that pending work for the group must be ignored."""
        self.led_since, self.led_until = 0, 0
        """When this server became leader, or 0 if it is not; and when it last lost leadership, or 0 if it never has."""
        self.lacks_quorum = False
        """Whether the quorum has been lost for long enough to report it to clients (``recovery.lost_quorums``)."""
        self.lacks_space = False
        """Whether this follower discards new messages because the server is over its limit (``storage_limits``)."""
        self.rescued_until: Nanos = 0
        """The time at which an operator's quorum override expires, or 0 if no override is active."""
        self.wanted: Peers = ()
        """The servers that the group should consist of when the current membership change completes."""
        self.origin: Peers = ()
        """The servers that held the stream before the current membership change."""
        self.revision = 0
        self.settled = 0
        """The latest revision of the assignment that this server has seen without a membership change in progress."""
        self.is_alone = False
        """Whether this voter has given up the only other voter, which the assignment removes (``quorum_override``)."""
        self.progress: MembershipProgress | None = None
        """The progress of the current membership change."""
        self.body_store: GroupBodies | None = None
        """The store for the stream's message bodies. The meta group has no body store."""
        self.memory_files: MemoryStreamFiles | None = None
        """The files of a memory stream, which are on the disk only while the group has other members."""
        self.erased: list[StoredMessage] = []
        """Securely deleted messages whose contents have not yet been erased from the disk."""
        self.erasure_replies: list[Callable[[], None]] = []
        """The callbacks that tell this leader's clients that those messages are overwritten."""
        self.state_health = ReplicaHealth.WHOLE
        """The health of the stored state, ignoring the log: ``WHOLE``, ``INCOMPLETE`` or ``BROKEN``."""
        self.contradicted_index = 0
        """The committed entry that a leader has contradicted, or 0. A snapshot resets it."""
        self.is_damage_logged = False
        """Whether the server has logged damage to this replica but has not yet logged its repair."""
        self.is_paused = False
        """Whether the stream is busy with a long job, so that its state may be behind Raft's applied index."""
        self.was_leading = False
        """Whether this server could act as leader when the group was last processed."""
        self.lease: ReadLease | None = None  # The meta group has none, and neither has an imitated release.
        self.work = ReplicaWork(sizes, flow)
        self._all_touched = all_touched

    @property
    def stream_body_store(self) -> GroupBodies:
        """The body store of a stream's group."""
        assert self.body_store is not None, "the meta group has no body store"
        return self.body_store

    @property
    def health(self) -> ReplicaHealth:
        """The overall health of this replica, which combines the health of its log, state and disk."""
        raft = self.raft
        if raft.halted:
            return ReplicaHealth.HALTED
        if raft.fenced and not self.state_health:
            return ReplicaHealth.FENCED
        return self.state_health

    def has_reclaimable_space(self) -> bool:
        """Return whether this replica still has disk space to reclaim, or files to compress or to copy."""
        body_store = self.body_store
        is_busy = body_store is not None and (body_store.gives_back or body_store.is_busy)
        is_busy = is_busy or (self.memory_files is not None and self.memory_files.is_copying)
        return is_busy and self.health <= ReplicaHealth.FENCED and self.work.download is None

    def is_backlog_undrained(self) -> bool:
        """Return whether the publishers that a full backlog has paused must still wait."""
        is_full = 2 * self.work.backlog_bytes > self.work.backlog_full or self.work.has_waiting_publishes()
        return is_full and self.raft.leads() and not self.dropped

    def has_long_unapplied_tail(self) -> bool:
        """Return whether a compaction would copy too many entries to the next log file, and so should wait."""
        state = self.raft.state
        tail = state.store.size_after(state.applied)
        is_large_share = (_APPLIED_PER_COPIED + 1) * tail > state.store.entries_size
        return tail > (self.work.backlog_full // 4 if is_large_share else self.work.backlog_full)

    def mark_damaged(self, damage: ReplicaHealth) -> bool:
        """Mark the replica's state as ``INCOMPLETE`` or ``BROKEN``. Return whether the state was intact before."""
        was_whole = not self.state_health
        self.state_health = max(self.state_health, damage)
        return was_whole

    def restore_two_voter_quorum(self) -> None:
        """Require the other voter for a quorum again, if it has been given up."""
        if self.is_alone:
            self.is_alone = False
            record_removed_voters(self.raft, ())

    def schedule_processing(self) -> None:
        """Schedule the group for processing, because it may have something to send, fsync or apply."""
        if not self.touched:
            self.touched = True
            self._all_touched.append(self)

    def schedule_transfer_or_repair(self) -> None:
        """Schedule the group for processing, because a snapshot transfer or a repair may be able to continue."""
        self.work.is_due = True
        self.schedule_processing()

    def schedule_if_work_pending(self) -> None:
        """Schedule the group for processing, unless the last event left nothing to send, fsync or apply.

        For example, a follower's acknowledgement causes no work if a majority has already stored the entries.
        """
        if self.wanted or not self.raft.is_idle():
            self.schedule_processing()

    def ready(self, now: Nanos = 0) -> tuple[list[Message], int]:
        """Queue Raft's committed entries, and return Raft's outgoing messages and its fsync request.

        Only a group with a lease needs ``now``.
        """
        ready = self.raft.ready(applies=not self.is_paused)
        lease, state = self.lease, self.raft.state
        if lease is not None and state.transfer_to:
            lease.note_transfer()
        if lease is not None and lease.promised_until:
            ready.messages = lease.hold_back_votes(ready.messages, now)
        self.has_changes = ready.snapshot is not None or len(ready.committed) > 0
        if ready.snapshot is not None:
            self.snapshot, self.committed = ready.snapshot, []
        if ready.committed:
            self.committed += [entry for entry in ready.committed if entry.kind is EntryKind.NORMAL]
        if self.lacks_space:  # the leader would answer an empty acknowledgement by resending the discarded data
            return [each for each in ready.messages if not isinstance(each, AppendAccepted) or each.match], ready.sync
        return ready.messages, ready.sync

    def assign_message_locations(self, committed: Entry, entry: GroupEntry) -> None:
        """Give each message of a committed entry its location on disk.

        Damage to a record loses every message in it. Messages therefore share a record only if another server has them.
        """
        if self.body_store is not None and has_messages(entry):
            self.body_store.assign_log_locations(committed, entry, shares=self.has_other_voters())
        if self.memory_files is not None:
            self.memory_files.note_entry(entry)

    def is_of_format_5(self, entry: Entry) -> bool:
        """Return whether an entry was logged in store format 5 or earlier. A new leader may have replaced the last."""
        index, term = self.format_5_end
        return entry.index <= index and entry.term <= term

    def pop_pending_snapshot(self) -> bytes | None:
        """Return and clear the pending snapshot, if any. Restoring a snapshot makes a damaged replica intact."""
        snapshot, self.snapshot = self.snapshot, None
        if snapshot is None:
            return None
        self.state_health, self.erased, self.erasure_replies = ReplicaHealth.WHOLE, [], []
        self.contradicted_index = 0
        return snapshot.data

    def compact_to_index_snapshot(self, replica: Replica, past_max: int) -> bytes:
        """Replace the applied entries of a stream's log with an index snapshot, and return that snapshot.

        Up to ``past_max`` bytes of the replaced entries stay on disk for lagging followers.
        """
        assert replica.encoded or not self.is_paused, "a snapshot needs the state after the last applied entry"
        raft, bodies = self.raft, self.stream_body_store
        # A log that starts with a full snapshot would keep a second copy of every message.
        past_max = NO_PAST if bodies.is_unused and self.has_other_voters() else past_max
        state = bodies.save_index_snapshot(replica, raft.state.applied)
        raft.compact(raft.state.applied, state, past_max, again=True)
        if raft.halted:
            raise DiskError(raft.halted)
        bodies.finish_index_snapshot()
        bodies.delete_unused_files()
        return state

    def learn_commit_from_journal(self) -> None:
        """Advance the commit index to the last entry that the sequence journal records as applied."""
        try:
            facts = self.stream_body_store.read_journal()
        except Unreadable:  # The next leader sends the commit index.
            return
        # Damage can have shortened the log, and the journal omits the empty entry with which each term begins.
        if index := max([each for each in facts if each <= self.raft.last_index], default=0):
            learn_commit(self.raft, index, facts[index].term)

    def snapshot_index(self) -> int:
        """Return the index of the last entry that the snapshot covers, or 0 if there is no snapshot."""
        snapshot = self.raft.state.snapshot
        return 0 if snapshot is None else snapshot.index

    def entries(self) -> int:
        """Return the number of entries applied since the last snapshot."""
        return self.raft.state.applied - self.snapshot_index()

    def can_checkpoint(self) -> bool:
        """Return whether a stream's replica has applied entries since its snapshot, and no repair needs them."""
        is_settled = self.health is ReplicaHealth.WHOLE and self.work.download is None and not self.dropped
        return is_settled and self.body_store is not None and self.entries() > 0

    def is_leaderless(self) -> bool:
        """Return whether the group has lost its quorum and has no leader.

        The result is always False if a disk failure has halted this server.
        """
        return self.lacks_quorum and not self.raft.leader and self.health is not ReplicaHealth.HALTED

    def exceeds_compaction_threshold(self, entries_max: int) -> bool:
        """Return whether the log has enough entries or bytes to consider compaction.

        If the stream's messages have not been moved from the snapshot to the body store yet, a replica is compacted
        immediately. A single replica waits for one applied entry, so that its old log can repair the new one.
        """
        if self.body_store is not None and self.body_store.is_unused:
            return self.entries() > 0 or self.has_other_voters()
        large = self.work.log_bytes if self.body_store is None else self.work.log_bytes // 8
        entries = self.entries()
        return entries >= entries_max or (entries > 0 and self.raft.state.store.entries_size >= large)

    def is_worth_a_snapshot(self, size: int) -> bool:
        """Return whether the log is large enough to justify a snapshot of a stream with ``size`` bytes.

        The compaction threshold grows with the snapshot's size, so large snapshots are written rarely. Each member of a
        group uses a different threshold so that the members do not all compact at the same time.
        """
        if self.body_store is not None and self.body_store.is_unused:
            return True
        raft = self.raft
        position = raft.peers.index(raft.me) if raft.me in raft.peers else 0
        if self.body_store is not None:
            sizes, checkpoint_size = self.body_store.sizes, self.body_store.checkpoint_size
            size = min(size, max(self.work.log_bytes // 4, 2 * sizes.scale_segment_size(size)))
            # Consumers and subjects can make the checkpoint of a small stream large. A small checkpoint costs little.
            if checkpoint_size >= sizes.inline_snapshot_bytes:
                size = max(size, sizes.segment_checkpoints * checkpoint_size)
        return 8 * raft.state.store.entries_size >= (4 + position) * size

    def has_other_voters(self) -> bool:
        """Return whether the group has other voters, which also store the committed entries."""
        peers = self.raft.peers
        return len(peers) != 1 or peers[0] != self.raft.me

    def other_members(self) -> list[ServerId]:
        """Return the other members of the group, including the learners."""
        return [each for each in self.raft.members.everybody() if each != self.raft.me]

    def turn(self) -> int:
        """Return this server's place in the order of early elections, which differs between groups."""
        peers = self.raft.peers
        return (peers.index(self.raft.me) + sum(self.name.encode())) % len(peers) if self.raft.me in peers else 0

    def is_moving_off_removed_server(self, server: ServerId, members: Peers) -> bool:
        """Return whether a stream is moving away from ``server`` and all its old servers have left the cluster.

        If none of a stream's old servers is in ``members``, the new replicas can copy the stream only from a removed
        server.
        """
        return server in self.origin and not any(each in members for each in self.origin)

    def transfer_leadership(self, now: Nanos) -> None:
        """Transfer leadership to a responsive voter whose replica appears to be intact and caught up.

        If there is no such voter, transfer leadership to any responsive voter.
        """
        raft, timeout = self.raft, 2 * self.raft.state.config.heartbeat
        others = {peer: each for peer, each in raft.state.progress.items() if now - each.heard_at <= timeout}
        members = [peer for peer in others if peer in raft.peers]
        successors = [
            peer for peer in members if not others[peer].asked and raft.commit - others[peer].match <= CAUGHT_UP
        ]
        chosen = successors or members
        if chosen:
            raft.transfer_leadership(max(chosen, key=lambda peer: others[peer].match), now)
            self.schedule_processing()

    def last_leader_contact_time(self) -> Nanos:
        """Return the last time at which this server was the leader or received a message from a leader."""
        return max(self.raft.state.heard_at, self.led_until)

    def _on_raft_timer(self, now: Nanos) -> None:
        self.raft.advance(now)
        self.catch_up.record_own_commit(now)
        self.schedule_processing()


@final
class GroupLog[E](Log[E]):
    """An adapter that presents a Raft group as a ``Log``, which hides replication from the state machine."""

    def __init__(self, group: Group, codec: Codec[E], locate: Callable[[Entry, E], None] | None = None) -> None:
        """Wrap ``group``. ``locate`` is called with each committed entry and its decoded form."""
        self._locate = locate
        self._group = group
        self._codec = codec
        group.work.backlog_bytes = 0
        self._own: dict[int, tuple[bytes, E]] = {}
        """The entries that this server proposed, cached by index so that they need not be decoded."""
        self._journal = None if group.body_store is None else group.body_store.journal
        self.has_journal = self._journal is not None
        self._terms: list[tuple[int, int]] = []
        """The first index and the term of each run of entries that is being applied, last run first."""

    def propose(self, entry: E) -> int:
        if self._group.state_health is ReplicaHealth.BROKEN:
            return 0
        data = self._codec.encode(entry)
        index = self._group.raft.propose(data)
        if index:
            group, self._own[index] = self._group, (data, entry)
            group.work.backlog_bytes += len(data) + _PROPOSAL_OVERHEAD
            if group.work.backlog_bytes > group.work.backlog_full:
                group.work.has_overfilled, self.is_overloaded = True, group.work.backlog_bytes > group.work.backlog_max
            group.schedule_processing()
        return index

    def take_committed(self) -> list[tuple[int, E]]:
        group = self._group
        committed: list[tuple[int, E]] = []
        if group.committed:
            entries, group.committed = group.committed, []
            group.applying = entries[0].index
            self.took_format_5 = group.is_of_format_5(entries[0])
            if self.took_format_5:
                old = [each for each in entries if group.is_of_format_5(each)]
                entries, group.committed = old, entries[len(old) :]
            elif group.applying <= group.index_at_start:
                old = [each for each in entries if each.index <= group.index_at_start]
                entries, group.committed = old, entries[len(old) :]
            self._terms = _term_start_indexes(entries)
            if group.state_health is not ReplicaHealth.BROKEN:
                committed = [(entry.index, self._decoded(entry)) for entry in entries]
        if self._own and not group.raft.leads():
            self._own, group.work.backlog_bytes = {}, 0
        if self.is_overloaded:
            self.is_overloaded = group.work.backlog_bytes > group.work.backlog_max
        return committed

    def _decoded(self, entry: Entry) -> E:
        data, own = self._own.pop(entry.index, (b"", None))
        if own is not None:
            self._group.work.backlog_bytes -= len(data) + _PROPOSAL_OVERHEAD
        decoded = own if own is not None and data is entry.data else self._codec.decode(entry.data)
        if self._locate is not None:
            self._locate(entry, decoded)
        return decoded

    def record_last_seq_change(self, index: int, before: Seq, after: Seq) -> None:
        terms = self._terms
        while len(terms) > 1 and terms[-2][0] <= index:
            terms.pop()
        if self._journal is not None:
            self._journal.pending.append((index, terms[-1][1], before, after))
            if len(self._journal.pending) >= _JOURNAL_MAX:
                self._group.stream_body_store.flush_journal()

    def needs_checkpoint(self) -> bool:
        group = self._group
        if group.has_other_voters() or not group.can_checkpoint():
            return False
        return group.stream_body_store.checkpoint_size <= group.stream_body_store.sizes.timed_checkpoint_bytes

    def begin_checkpoint(self) -> None:
        self._group.stream_body_store.plan_snapshot()
        self._group.schedule_processing()

    def request_compaction(self) -> None:
        self._group.work.is_compaction_due = True
        self._group.schedule_processing()

    def must_keep_entries_small(self) -> bool:
        return True

    def take_snapshot_to_restore(self) -> bytes | None:
        return self._group.pop_pending_snapshot()

    def erase(self, message: StoredMessage) -> Steps[None]:
        self._group.erased.append(message)  # The erasure needs a snapshot, which follows the batch of entries.
        yield from ()

    def call_when_erased(self, confirm: Callable[[], None]) -> None:
        if self._group.erased:
            self._group.erasure_replies.append(confirm)
        else:
            confirm()

    def set_paused(self, *, is_paused: bool) -> None:
        self._group.is_paused = is_paused

    def report_backlog(self, persists: Callable[[], bool]) -> None:
        self._group.work.has_overfilled, self._group.work.has_waiting_publishes = True, persists
        self._group.schedule_processing()

    def request_processing(self) -> bool:
        self._group.schedule_transfer_or_repair()
        return True

    def may_read(self, now: Nanos) -> bool:
        return self._group.lease is None or self._group.lease.may_read(now)

    def defer_read(self, retry: Callable[[], None], now: Nanos) -> None:
        assert self._group.lease is not None, "only a lease makes a read wait"
        self._group.lease.defer_read(retry, now)

    def count_deferred_reads(self) -> int:
        return 0 if self._group.lease is None else self._group.lease.count_deferred_reads()

    def hands_over(self) -> bool:
        raft = self._group.raft
        return raft.state.transfer_to != NOBODY and not raft.halted

    def leads(self) -> bool:
        group = self._group
        if not group.raft.leads() or group.committed or group.snapshot is not None:
            return False
        return group.state_health is not ReplicaHealth.BROKEN


def _term_start_indexes(entries: list[Entry]) -> list[tuple[int, int]]:
    """Return the first index and the term of each run of entries with the same term, last run first."""
    if entries[0].term == entries[-1].term:
        return [(entries[0].index, entries[0].term)]
    firsts = {entry.term: entry.index for entry in reversed(entries)}
    return [(index, term) for term, index in firsts.items()]


@final
class CommitNotices:
    """The groups whose followers get the commit index at the time ``due``, in one write for each route."""

    def __init__(self) -> None:
        self._groups: dict[Group, None] = {}
        self.due: Nanos = FAR

    def plan_notice(self, group: Group, now: Nanos) -> None:
        """Remember a group if this server leads it, and a follower does not know of the latest commit."""
        if group.raft.owes_commit_notice():
            if not self._groups:
                self.due = now + _NOTICE_DELAY
            self._groups[group] = None

    def send_notices(self) -> None:
        """Send the planned notices that are still needed."""
        groups, self._groups, self.due = self._groups, {}, FAR
        for group in groups:
            if not group.dropped and group.raft.announce_commit():
                group.schedule_processing()
