"""The state of one Raft server (Figure 2 of the Raft paper) and the basic operations on that state.

Raft's rules are functions on this state, defined in the ``election``, ``leader`` and ``follower`` modules. The only
subclass of ``State`` is in ``deviations``.
"""

from enum import StrEnum, unique

from refjs.core.raft.config import RaftConfig
from refjs.core.raft.durable_state import NOBODY, HardState, Recovered, Store
from refjs.core.raft.encoding import decode_members
from refjs.core.raft.memory_log import MemoryLog
from refjs.core.raft.messages import Entry, EntryKind, Members, Message, RequestVote, Snapshot
from refjs.core.raft.outbox import Outbox
from refjs.core.raft.progress import Progress
from refjs.core.raft.quorum import Membership, is_single_voter_change
from refjs.core.raft.snapshot_transfer import SnapshotParts
from refjs.core.storage.disk import DiskError
from refjs.core.types.digits import U64_MAX
from refjs.core.types.rng import Rng
from refjs.core.types.units import Nanos, ServerId


@unique
class Role(StrEnum):
    """A server's role in the current term."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class State:
    """The complete state of one Raft server, initialized from the state ``recovered`` from disk."""

    __slots__ = (
        "applied",
        "catch_up_leader",
        "catch_up_target",
        "commit",
        "config",
        "durable",
        "early",
        "election_at",
        "election_timeout",
        "gathering",
        "hard_state",
        "hard_state_ticket",
        "heard_at",
        "heartbeat_at",
        "is_new_group",
        "lead_began",
        "leader",
        "members",
        "memory_log",
        "now",
        "offered",
        "opening_ticket",
        "outbox",
        "progress",
        "quorum_at",
        "renewing",
        "reported_terms",
        "restoring",
        "rng",
        "role",
        "snapshot",
        "snapshot_wanted",
        "store",
        "transfer_at",
        "transfer_to",
        "unsynced",
        "votes",
    )

    def __init__(self, config: RaftConfig, store: Store, recovered: Recovered, rng: Rng, now: Nanos) -> None:
        self.config = config
        self.store = store
        self.rng = rng
        self.now = now
        # Persistent state, which survives a restart.
        self.hard_state = recovered.hard_state
        self.snapshot = None if recovered.snapshot is None else store.kept(recovered.snapshot)
        self.snapshot_wanted = False
        """Whether a follower needs a snapshot but the store has no snapshot that can be sent."""
        self.offered: Snapshot | None = None
        """A full snapshot that the application provided for the next snapshot transfers."""
        self.memory_log = _memory_log_from_recovery(recovered)
        self.members = _recover_membership(config, recovered)
        # Volatile state, which is reset by a restart.
        self.role = Role.FOLLOWER
        self.leader = NOBODY
        self.commit = self.applied = self.memory_log.base_index
        self.restoring = recovered.snapshot  # the snapshot that the state machine has not yet restored
        self.gathering: SnapshotParts | None = None  # the snapshot chunks received from the leader so far
        self.renewing = False  # whether the state machine has lost data and is waiting for the leader's snapshot
        self.is_new_group = recovered.is_new_group
        """Whether the log is empty because the group was just created, rather than because data was lost."""
        self.catch_up_target = (0, 0)
        """The term and index that this server's log must reach to recover from a disk loss.

        The catch-up target is (0, 0) until the server receives a commit index from a leader.
        """
        self.catch_up_leader = NOBODY  # the leader that sent the catch-up target
        self.reported_terms: dict[ServerId, tuple[int, bool]] = {}
        """The term of each server that has answered since a disk loss, and whether that server has also lost data."""
        # Durability tracking.
        self.outbox = Outbox()
        self.durable = self.memory_log.last_index
        self.unsynced: list[tuple[int, int]] = []  # each pending fsync, with the last log index it covers
        self.hard_state_ticket = 0
        self.opening_ticket = 0  # the startup fsync, which must complete before any message is handled
        # Election and leader state. ``early`` holds a vote request that was deferred because the leader still seemed
        # active. The state's fingerprint omits the deferred vote request.
        self.early: RequestVote | None = None
        self.votes: dict[ServerId, bool] = {}  # for each granted vote, whether the voter may have lost its log
        self.progress: dict[ServerId, Progress] = {}
        self.lead_began = 0  # the index that a leader must apply before it accepts proposals
        self.transfer_to = NOBODY
        # Timers.
        self.heard_at = self.election_at = self.heartbeat_at = self.quorum_at = self.transfer_at = now
        self.election_timeout: Nanos = 0  # randomized for each new leader and each election
        self._raise_term_to_last_log_term()
        self.reset_election()

    def _raise_term_to_last_log_term(self) -> None:
        """Raise the current term to the term of the last log entry if necessary.

        A crash can preserve a log entry but lose the record of the term in which the entry was written. If the record
        of a term never became durable, the server cannot have sent a vote in that term.
        """
        if self.memory_log.last_term > self.hard_state.term:
            self.hard_state = HardState(self.memory_log.last_term, NOBODY, self.hard_state.fence)

    @property
    def term(self) -> int:
        """The current term."""
        return self.hard_state.term

    @property
    def fenced(self) -> bool:
        """Whether this server may have lost acknowledged entries, which restricts its voting (see ``follower``)."""
        return self.hard_state.fence != 0

    @property
    def open(self) -> bool:
        """Whether the startup fsync has completed, so that the server can take part in the protocol."""
        return self.opening_ticket <= self.outbox.synced

    @property
    def acknowledged(self) -> int:
        """The highest log index that this server may acknowledge as stored."""
        return self.durable

    def is_vote_available(self, candidate: ServerId) -> bool:
        """Return whether this server has voted for nobody but ``candidate`` in the current term (paper, 5.2)."""
        return self.hard_state.vote in (NOBODY, candidate)

    def find_required_log_end(self) -> tuple[int, int]:
        """Return the term and index that a candidate's log must reach to get this server's vote (paper, 5.4.1)."""
        return max(self.memory_log.end, self.catch_up_target)

    def may_commit_by_counting(self, index: int) -> bool:
        """Return whether the entry at ``index`` is from the current term, so that a quorum commits it (Figure 8)."""
        return self.memory_log.term_at(index) == self.term

    def may_change_members(self, members: Members) -> bool:
        """Return whether the previous change has committed, and ``members`` differs by at most one voter."""
        return self.members.last_change <= self.commit and is_single_voter_change(self.members.now, members)

    def must_fence_after_damage(self) -> bool:
        """Return whether a damaged log restricts voting. A server in term 0 has never voted or acknowledged."""
        return self.term > 0

    def request_hard_state_sync(self) -> int:
        """Request an fsync of the term and the vote, and return the ticket for which messages must wait."""
        return self.outbox.ticket()

    def whole(self) -> Snapshot:
        """Return a full snapshot to send to a follower. Raise ``DiskError`` if no full snapshot is available."""
        if self.offered is not None:
            return self.offered
        if self.snapshot is None:
            raise DiskError("no snapshot has been taken yet")
        return self.store.whole(self.snapshot)

    def reset_election(self) -> None:
        """Restart the election timer with a new random timeout."""
        self.election_timeout = self.rng.between(self.config.election_min, self.config.election_max)
        self.election_at = self.now + self.election_timeout

    def set_hard_state(self, hard_state: HardState) -> None:
        """Store a new term, vote or voting restriction, and hold later messages until the change is durable."""
        assert hard_state.term >= self.hard_state.term, "the current term must not decrease"
        self.hard_state = hard_state
        self.store.save_hard_state(hard_state)
        self.hard_state_ticket = self.request_hard_state_sync()

    def follow(self, term: int, leader: ServerId) -> None:
        """Become a follower in ``term``. ``leader`` is the term's leader, or ``NOBODY`` if the leader is unknown."""
        if term > self.hard_state.term:
            self.set_hard_state(HardState(term, NOBODY, self.hard_state.fence))
            self.gathering = None
        if self.role is Role.LEADER or (leader and leader != self.leader):
            self.reset_election()
        elif leader:  # the leader is unchanged, so reuse the random timeout instead of generating one per message
            self.election_at = self.now + self.election_timeout
        if self.role is not Role.FOLLOWER:
            self.role = Role.FOLLOWER
            self.votes, self.progress, self.transfer_to = {}, {}, NOBODY
        self.leader, self.early, self.snapshot_wanted = leader, None, False

    def send(self, message: Message) -> None:
        """Send ``message`` once the current term and vote are durable."""
        self.outbox.send(message, self.hard_state_ticket)

    def send_when_stored(self, message: Message, index: int) -> None:
        """Send ``message`` once the term, the vote and the log up to ``index`` are durable."""
        after = self.hard_state_ticket
        if index > self.acknowledged:
            after = max(after, self._ticket_of(index))
        self.outbox.send(message, after)

    def _ticket_of(self, index: int) -> int:
        """Return the number of the pending fsync that will make the log durable up to ``index``."""
        for ticket, last_index in self.unsynced:
            if last_index >= index:
                return ticket
        raise AssertionError("every written entry must have a pending fsync ticket")

    def write(self, entry: Entry) -> None:
        """Append ``entry`` to the log, both in memory and in the store."""
        self.memory_log.append(entry)
        self.store.append(entry)
        if entry.kind is EntryKind.PEERS:
            self.members.record_change(entry.index, decode_members(entry.data))
        self.note_unsynced(entry.index)

    def note_unsynced(self, index: int) -> None:
        """Record that the log was written up to ``index``, and request an fsync."""
        ticket = self.outbox.ticket()
        if self.unsynced and self.unsynced[-1][0] == ticket:
            del self.unsynced[-1]
        self.unsynced.append((ticket, index))

    def cut_from(self, index: int) -> None:
        """Delete the entry at ``index`` and all later entries, which must all be uncommitted."""
        assert index > self.commit, "committed entries must never be truncated"
        self.memory_log.truncate_from(index)
        self.store.truncate_from(index)
        self.members.truncate_from(index)
        self.durable = min(self.durable, index - 1)
        self.unsynced = [(ticket, min(last, index - 1)) for ticket, last in self.unsynced]

    def restore(self, snapshot: Snapshot) -> None:
        """Replace the whole log with ``snapshot``."""
        self.memory_log.restore(snapshot.index, snapshot.term)
        self.members.restore(snapshot.members)
        self.store.save_snapshot(snapshot, [])
        self.snapshot, self.restoring = self.store.kept(snapshot), snapshot
        self.gathering, self.renewing = None, False
        self.commit = self.applied = snapshot.index
        self.durable, self.unsynced = 0, []
        self.note_unsynced(snapshot.index)

    def renew(self, snapshot: Snapshot) -> None:
        """Replace the state machine's data with ``snapshot``, and keep the log entries after the snapshot."""
        assert self.applied <= snapshot.index <= self.memory_log.last_index
        self.store.save_snapshot(snapshot, self.memory_log.slice(snapshot.index + 1, self.memory_log.last_index))
        self.snapshot, self.restoring = self.store.kept(snapshot), snapshot
        self.gathering, self.renewing = None, False
        self.memory_log.compact(snapshot.index)
        self.applied = snapshot.index

    def synced(self, ticket: int) -> None:
        """Record that all writes covered by the fsync ``ticket`` are durable."""
        while self.unsynced and self.unsynced[0][0] <= ticket:
            self.durable = self.unsynced[0][1]
            del self.unsynced[0]
        self.outbox.release_after_sync(ticket, self.term)

    def fence_off(self) -> None:
        """Move to a new term and stop voting, because this server may have lost entries that it acknowledged."""
        self.set_hard_state(HardState(self.term + 1, NOBODY, self.term + 1))

    def fence_off_for_good(self) -> None:
        """Stop this server from voting until an operator replaces it, because the record of its last vote is lost."""
        self.set_hard_state(HardState(self.term, NOBODY, U64_MAX))

    def fork(self, store: Store) -> State:
        """Return an independent copy of the state that writes to ``store``."""
        copy = type(self)(self.config, store, Recovered(hard_state=self.hard_state), self.rng.fork(), self.now)
        copy.rng.state = self.rng.state
        copy.hard_state, copy.snapshot, copy.memory_log, copy.members = (
            self.hard_state,
            self.snapshot,
            self.memory_log.fork(),
            self.members.fork(),
        )
        copy.role, copy.leader, copy.commit, copy.applied = self.role, self.leader, self.commit, self.applied
        copy.snapshot_wanted, copy.renewing, copy.catch_up_target = (
            self.snapshot_wanted,
            self.renewing,
            self.catch_up_target,
        )
        copy.is_new_group = self.is_new_group
        copy.catch_up_leader, copy.reported_terms = self.catch_up_leader, self.reported_terms.copy()
        copy.restoring, copy.outbox, copy.durable = self.restoring, self.outbox.fork(), self.durable
        copy.gathering = None if self.gathering is None else self.gathering.fork()
        copy.unsynced, copy.hard_state_ticket = self.unsynced.copy(), self.hard_state_ticket
        copy.early = self.early
        copy.opening_ticket, copy.votes = self.opening_ticket, self.votes.copy()
        copy.progress = {peer: progress.fork() for peer, progress in self.progress.items()}
        copy.lead_began, copy.transfer_to = self.lead_began, self.transfer_to
        copy.heard_at, copy.election_at, copy.heartbeat_at = self.heard_at, self.election_at, self.heartbeat_at
        copy.quorum_at, copy.transfer_at, copy.election_timeout = (
            self.quorum_at,
            self.transfer_at,
            self.election_timeout,
        )
        return copy

    def fingerprint(self) -> tuple[object, ...]:
        """Return a hashable value that identifies the Raft state, excluding timers and messages already sent."""
        done = self.outbox.synced
        return (
            self.hard_state.term,
            self.hard_state.vote,
            self.hard_state.fence,
            self.memory_log.fingerprint(),
            self.members.now,
            self.members.lowered,
            self.members.given_up,
            self.role,
            self.leader,
            self.commit,
            self.applied,
            self.durable,
            tuple((ticket - done, index) for ticket, index in self.unsynced),
            max(0, self.hard_state_ticket - done),
            max(0, self.opening_ticket - done),
            tuple(sorted(self.votes.items())),
            tuple((peer, progress.fingerprint()) for peer, progress in self.progress.items()),
            self.lead_began,
            self.transfer_to,
            self.catch_up_target,
            tuple(sorted(self.reported_terms.items())),
            () if self.gathering is None else self.gathering.fingerprint(),
        )

    def check(self) -> None:
        """Assert the invariants that must hold between steps."""
        self.memory_log.check()
        assert self.memory_log.last_term <= self.term, "no entry's term may exceed the current term"
        assert self.applied <= self.commit <= self.memory_log.last_index, "expected applied <= commit <= last index"
        assert self.durable <= self.memory_log.last_index, "the durable index must be within the log"
        assert self.unsynced == sorted(self.unsynced), "pending fsync tickets must be in order"
        assert (self.role is Role.LEADER) == (self.leader == self.config.me), "role and leader ID must agree"
        assert self.role is Role.LEADER or not self.progress, "only a leader may track replication progress"
        assert self.role is not Role.LEADER or self.lead_began > 0, "a leader must start its term with an entry"
        assert self.role is Role.FOLLOWER or not self.fenced, "a fenced server must be a follower"
        for progress in self.progress.values():
            progress.check(self.memory_log.last_index)


def _memory_log_from_recovery(recovered: Recovered) -> MemoryLog:
    snapshot = recovered.snapshot
    if snapshot is None:
        return MemoryLog(0, 0, list(recovered.entries))
    return MemoryLog(snapshot.index, snapshot.term, list(recovered.entries))


def _recover_membership(config: RaftConfig, recovered: Recovered) -> Membership:
    members = Membership(Members(config.peers) if recovered.snapshot is None else recovered.snapshot.members)
    for entry in recovered.entries:
        if entry.kind is EntryKind.PEERS:
            members.record_change(entry.index, decode_members(entry.data))
    return members
