"""The public interface of one server in a Raft group.

The application passes incoming messages, the current time and proposals to the ``Raft`` object. After passing in one or
more inputs, the application calls ``ready`` to collect the resulting work:

    raft.step(message, now)  |  raft.advance(now)  |  raft.propose(data)  |  raft.synced(ticket, now)
    ready = raft.ready()     ->  snapshot to restore, entries to apply, messages to send, fsync to perform

The application must call ``ready()`` once after construction, and ``advance`` whenever ``next_deadline()`` is reached.
A disk error halts the server. A halted server stops sending and processing messages, and ``halted`` holds the reason.
"""

from typing import assert_never, final

from refjs.core.raft.config import RaftConfig
from refjs.core.raft.deviations import create_state
from refjs.core.raft.durable_state import NOBODY, Recovered, Store
from refjs.core.raft.election import (
    campaign,
    count_own_vote,
    may_campaign,
    on_request_vote,
    on_timeout_now,
    on_vote_reply,
)
from refjs.core.raft.encoding import encode_members
from refjs.core.raft.follower import on_append, on_snapshot, on_term_report, regain_vote
from refjs.core.raft.leader import (
    advance_commit,
    append_log_entry,
    check_quorum,
    hand_over,
    has_nothing_to_send,
    on_append_accepted,
    on_rejected,
    on_snapshot_progress,
    replicate_to_all_followers,
    send_commit_notices,
    send_heartbeats,
)
from refjs.core.raft.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRejected,
    Entry,
    EntryKind,
    InstallSnapshot,
    Members,
    Message,
    Peers,
    RequestVote,
    Snapshot,
    SnapshotHeld,
    TimeoutNow,
    VoteReply,
)
from refjs.core.raft.outbox import Ready
from refjs.core.raft.state import Role, State
from refjs.core.storage.disk import DiskError
from refjs.core.types.rng import Rng
from refjs.core.types.units import Nanos, ServerId


@final
class Raft:
    """One server in a Raft group. Use ``Raft.start`` to create an instance."""

    __slots__ = ("halted", "state")

    def __init__(self, state: State) -> None:
        self.halted = ""
        self.state = state

    @classmethod
    def start(cls, config: RaftConfig, store: Store, recovered: Recovered, rng: Rng, now: Nanos) -> Raft:
        """Create a server that resumes from the state ``recovered`` from its store."""
        raft = Raft(create_state(config, store, recovered, rng, now))
        try:
            _init_store_and_fence_if_damaged(raft.state, recovered)
        except DiskError as error:
            halt_on_disk_error(raft, error)
        return raft

    @property
    def me(self) -> ServerId:
        """The name of this server."""
        return self.state.config.me

    @property
    def term(self) -> int:
        """The current term."""
        return self.state.term

    @property
    def role(self) -> Role:
        """The role of this server in the current term."""
        return self.state.role

    @property
    def leader(self) -> ServerId:
        """The leader of the current term, or an empty string if no leader is known."""
        return self.state.leader

    @property
    def peers(self) -> Peers:
        """The voting members of the group."""
        return self.state.members.peers

    @property
    def members(self) -> Members:
        """All members of the group, both voters and learners."""
        return self.state.members.now

    @property
    def commit(self) -> int:
        """The highest log index known to be committed."""
        return self.state.commit

    @property
    def last_index(self) -> int:
        """The index of the last log entry, which may be uncommitted."""
        return self.state.memory_log.last_index

    @property
    def fenced(self) -> bool:
        """Whether this server may have lost acknowledged entries, which restricts its voting until it recovers."""
        return self.state.fenced

    def leads(self) -> bool:
        """Return whether this server can accept proposals.

        A server accepts proposals only if it is the leader, has applied all entries from earlier terms, and is not
        transferring leadership.
        """
        state = self.state
        return state.role is Role.LEADER and state.applied >= state.lead_began and not state.transfer_to

    def step(self, message: Message, now: Nanos) -> None:
        """Process a message from another server."""
        assert message.target == self.me, f"{self.me} received a message addressed to {message.target}"
        if self.halted or not self.state.open:
            return
        self.state.now = now
        try:
            _dispatch_message(self.state, message)
        except DiskError as error:
            halt_on_disk_error(self, error)

    def advance(self, now: Nanos) -> None:
        """Run the election, heartbeat and other timers that are due at ``now``."""
        if self.halted:
            return
        state = self.state
        state.now = now
        try:
            if state.role is Role.LEADER:
                _advance_leader(state)
            elif now >= state.election_at and may_campaign(state):
                campaign(state)
        except DiskError as error:
            halt_on_disk_error(self, error)

    def next_deadline(self) -> Nanos | None:
        """Return the time at which ``advance`` must next be called, or None if no timer is running."""
        state = self.state
        if self.halted:
            return None
        if state.role is not Role.LEADER:
            return state.election_at if may_campaign(state) else None
        if not state.progress:
            return None
        due = state.heartbeat_at
        if state.config.quorum_check:
            due = min(due, state.quorum_at)
        return min(due, state.transfer_at) if state.transfer_to else due

    def propose(self, data: bytes) -> int:
        """Append ``data`` to the log and return its index, or return 0 if this server cannot accept proposals.

        A proposed entry is not guaranteed to commit, because a later leader may store a different entry at the same
        index.
        """
        if self.halted or not self.leads():
            return 0
        try:
            return append_log_entry(self.state, EntryKind.NORMAL, data)
        except DiskError as error:
            halt_on_disk_error(self, error)
            return 0

    def change_peers(self, peers: Peers, learners: Peers = ()) -> int:
        """Propose a membership change and return the entry's index, or return 0 if the change is rejected.

        A membership change is rejected if this server cannot accept proposals, if an earlier change is uncommitted, or
        if more than one voter would be added or removed.
        """
        state = self.state
        members = Members(tuple(sorted(peers)), tuple(sorted(learners)))
        if self.halted or not self.leads() or not state.may_change_members(members):
            return 0
        try:
            return append_log_entry(state, EntryKind.PEERS, encode_members(members))
        except DiskError as error:
            halt_on_disk_error(self, error)
            return 0

    def transfer_leadership(self, target: ServerId, now: Nanos) -> bool:
        """Start a leadership transfer to ``target``, and return whether the transfer started.

        The target server takes over as leader once its log is up to date. The old leader rejects proposals until the
        leadership transfer completes or ``transfer_timeout`` expires.
        """
        state = self.state
        if self.halted or not self.leads() or target not in state.progress or target not in state.members.peers:
            return False
        state.now = now
        state.transfer_to, state.transfer_at = target, now + state.config.transfer_timeout
        hand_over(state)
        return True

    def bootstrap_group(self, peers: Peers, now: Nanos) -> bool:
        """Bootstrap the group with ``peers`` as its initial voters, for servers that started without a membership.

        Return False if the server is halted or the group has already been bootstrapped.
        """
        state = self.state
        if self.halted or state.members.peers or state.memory_log.last_index:
            return False
        state.members.restore(Members(tuple(sorted(peers))))
        state.now = now
        if state.members.peers[0] == self.me:
            state.election_at = now
        return True

    def send_heartbeats_now(self, now: Nanos) -> None:
        """Send a heartbeat ahead of time, which tells the followers the commit index."""
        state = self.state
        if state.role is Role.LEADER and not self.halted:
            state.now = now
            send_heartbeats(state)

    def owes_commit_notice(self) -> bool:
        """Return whether this server leads, and has a commit index that no message has carried to some follower."""
        state = self.state
        for progress in state.progress.values():
            if progress.commit_sent < state.commit:
                return state.role is Role.LEADER
        return False

    def announce_commit(self) -> bool:
        """Send the commit index ahead of the next heartbeat, and return whether any follower needed it."""
        return self.state.role is Role.LEADER and not self.halted and send_commit_notices(self.state)

    def synced(self, ticket: int, now: Nanos) -> None:
        """Notify Raft that the fsync which it requested through ``Ready.sync`` has completed."""
        if self.halted:
            return
        state = self.state
        state.now = now
        opening = not state.open
        try:
            state.synced(ticket)
            if opening and state.open and state.hard_state.fence:
                state.store.truncate_from(state.memory_log.last_index + 1)
            if state.hard_state.fence:
                regain_vote(state)
            if state.role is not Role.LEADER:
                count_own_vote(state)
            advance_commit(state)
        except DiskError as error:
            halt_on_disk_error(self, error)

    def compact(self, index: int, data: bytes, past_max: int = 0, *, again: bool = False) -> None:
        """Compact the log by replacing the entries up to ``index`` with the snapshot ``data``.

        Up to ``past_max`` bytes of compacted entries stay on disk temporarily for lagging followers. If a snapshot
        already exists at ``index``, it is rewritten only if ``again`` is set or a follower needs a snapshot.
        """
        state = self.state
        assert index <= state.applied, "a snapshot must cover only applied entries"
        is_newer = index > (state.snapshot.index if state.snapshot else 0)
        if self.halted or not (is_newer or again or state.snapshot_wanted):
            return
        snapshot = Snapshot(index, state.memory_log.term_at(index), state.members.members_at_index(index), data)
        try:
            state.store.save_snapshot(
                snapshot, state.memory_log.slice(index + 1, state.memory_log.last_index), past_max
            )
        except DiskError as error:
            halt_on_disk_error(self, error)
            return
        state.snapshot, state.snapshot_wanted = state.store.kept(snapshot), False
        state.memory_log.compact(max(state.memory_log.base_index, _last_index_to_drop(state, index)))

    def has_unapplied_entries(self) -> bool:
        """Return whether some committed entries have not yet been returned by ``ready``."""
        return self.state.applied < self.state.commit and not self.halted

    def is_idle(self) -> bool:
        """Return whether this server is a leader with nothing to send, fsync or apply, so ``ready`` can be skipped."""
        state = self.state
        return (
            state.role is Role.LEADER
            and state.commit == state.applied
            and state.outbox.is_empty
            and has_nothing_to_send(state)
        )

    def ready(self, *, applies: bool = True) -> Ready:
        """Return the messages to send, the entries to apply and the fsync to perform, each only once.

        If the ``ready_bytes`` limit leaves some committed entries for a later call, ``has_unapplied_entries`` returns
        True. Without ``applies``, all of them are left.
        """
        state = self.state
        if not self.halted:
            try:
                state.store.flush()
                replicate_to_all_followers(state)
            except DiskError as error:
                halt_on_disk_error(self, error)
        if self.halted:
            return Ready(state.outbox.pop_ready()[0], 0, [], None)
        messages, ticket = state.outbox.pop_ready()
        snapshot, state.restoring = state.restoring, None
        if state.commit == state.applied or not applies:
            return Ready(messages, ticket, [], snapshot)
        committed = state.memory_log.slice(state.applied + 1, state.commit)
        if state.config.ready_bytes:
            committed = _truncate_entries_to_byte_limit(committed, state.config.ready_bytes)
        state.applied = committed[-1].index
        state.memory_log.compact(min(state.applied, state.store.spare(state.memory_log.base_index)))
        return Ready(messages, ticket, committed, snapshot)

    def halt(self, error: DiskError) -> None:
        """Halt this server because the disk has failed, even if this group has not seen a write error itself."""
        if not self.halted:
            halt_on_disk_error(self, error)


def halt_on_disk_error(raft: Raft, error: DiskError) -> None:
    """Stop permanently, because the in-memory state may no longer match the disk.

    A leader first sends TimeoutNow to the voter with the most up-to-date log.
    """
    raft.halted = str(error) or "the disk failed"
    state = raft.state
    state.outbox.clear()
    successors = [peer for peer in state.progress if peer in state.members.peers]
    if state.role is Role.LEADER and successors:
        successor = max(successors, key=lambda peer: state.progress[peer].match)
        state.outbox.send(TimeoutNow(raft.me, successor, state.term), 0)
    state.role, state.leader, state.progress = Role.FOLLOWER, NOBODY, {}


def _init_store_and_fence_if_damaged(state: State, recovered: Recovered) -> None:
    """Prepare the store at startup, and restrict this server's voting if the store is damaged.

    A restarted server always waits for an fsync before it takes part in the Raft protocol. The data that a restarted
    process reads may exist only in the page cache, where a power failure could still destroy it.
    """
    if recovered.fresh:
        state.store.create(is_new_group=recovered.is_new_group)
    elif recovered.hard_state_lost:
        state.fence_off_for_good()
    elif recovered.damage and state.must_fence_after_damage():
        state.fence_off()
    elif recovered.damage:
        state.store.truncate_from(state.memory_log.last_index + 1)
    state.opening_ticket = state.request_hard_state_sync()


def _truncate_entries_to_byte_limit(entries: list[Entry], bytes_max: int) -> list[Entry]:
    """Return the longest prefix of ``entries`` that fits in ``bytes_max`` bytes, but at least one entry."""
    size = 0
    for count, entry in enumerate(entries):
        size += len(entry.data)
        if size > bytes_max and count:
            return entries[:count]
    return entries


def _last_index_to_drop(state: State, index: int) -> int:
    """Return the last index to drop from memory when the log is compacted up to ``index``.

    Some compacted entries stay in memory for followers that are slightly behind. If a follower is still receiving an
    older snapshot, the leader keeps all entries after that snapshot, unless the entries are larger than the snapshot.
    If the leader discarded those entries, a follower on a slow link would need one snapshot after another and never
    catch up.
    """
    first = index - state.config.retain_entries
    for progress in state.progress.values():
        snapshot = progress.snapshot_transfer.snapshot if progress.snapshot_transfer is not None else None
        if snapshot is not None and state.memory_log.base_index <= snapshot.index < first:
            size = sum([len(entry.data) for entry in state.memory_log.slice(snapshot.index + 1, first)])
            if size <= len(snapshot.data):
                first = snapshot.index
    return first


def _advance_leader(state: State) -> None:
    if state.transfer_to and state.now >= state.transfer_at:
        state.transfer_to = NOBODY
        # The leadership transfer timed out. The state machine stopped acting as leader during the transfer, so it must
        # apply the whole log before it proposes entries again.
        state.lead_began = state.memory_log.last_index
    if state.now >= state.heartbeat_at:
        send_heartbeats(state)
    if state.config.quorum_check and state.now >= state.quorum_at:
        check_quorum(state)


def _dispatch_message(state: State, message: Message) -> None:
    if isinstance(message, AppendEntries):  # under mypyc, isinstance is faster than a match statement
        on_append(state, message)
    elif isinstance(message, AppendAccepted):
        on_append_accepted(state, message)
    else:
        _dispatch_rare_message(state, message)


def _dispatch_rare_message(
    state: State, message: AppendRejected | RequestVote | VoteReply | InstallSnapshot | SnapshotHeld | TimeoutNow
) -> None:
    match message:
        case AppendRejected():
            on_rejected(state, message)
        case RequestVote():
            on_request_vote(state, message)
        case VoteReply():
            on_vote_reply(state, message)
            on_term_report(state, message)
        case InstallSnapshot():
            on_snapshot(state, message)
        case SnapshotHeld():
            on_snapshot_progress(state, message)
        case TimeoutNow():
            on_timeout_now(state, message)
        case _:
            assert_never(message)
