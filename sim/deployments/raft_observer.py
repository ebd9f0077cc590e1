"""Inspects every Raft group after each step, and records the evidence that the Raft checkers need.

The observer stores each log as a running checksum per index, so comparing two log prefixes takes a single comparison. A
commit that is consistent with all earlier observations is recorded only periodically (see ``EVERY``). Votes, elections,
log truncations, commits without a durable quorum, and disagreements between logs are always recorded. The observer does
not influence the simulation, except by signalling events that can trigger a planned fault.
"""

from collections.abc import Callable, Sequence
from typing import Final, Protocol, final
from zlib import crc32

from refjs.core.raft.durable_state import HardState
from refjs.core.raft.inspection import check_invariants
from refjs.core.raft.messages import (
    AppendAccepted,
    AppendRejected,
    Entry,
    InstallSnapshot,
    Message,
    Peers,
    RequestVote,
    SnapshotHeld,
    TimeoutNow,
    VoteReply,
)
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from sim.histories.history import History
from sim.histories.records import CutBack, Elected, Logged, Mark, Promised, Summed, Unequal, Voted
from sim.world.cues import Cue, Cues

EVERY: Final = 32
"""The interval, in log entries, at which the observer records commits that show nothing unusual."""
_CHECKED: Final = 8
"""The average number of log entries whose invariants are checked per step."""
_KINDS: Final = 16
"""An upper bound on the number of entry kinds."""
_MASK: Final = (1 << 32) - 1
_NO_HARD_STATE: Final = HardState()


@final
class _Chain:
    """A summary of a Raft log, which stores each entry's term and a checksum of the log up to that entry."""

    __slots__ = ("sums", "terms")

    def __init__(self) -> None:
        self.terms = [0]
        self.sums = [0]

    @property
    def last(self) -> int:
        """The index of the last log entry."""
        return len(self.sums) - 1

    def index_term_checksum_at(self, index: int) -> tuple[int, int, int]:
        """Return the index, term and checksum that identify the log prefix ending at ``index``."""
        return index, self.terms[index], self.sums[index]

    def append_entries(self, entries: Sequence[Entry]) -> None:
        """Extend the checksum chain with newly appended entries."""
        for entry in entries:
            self.terms.append(entry.term)
            before = (self.sums[-1] + entry.term * _KINDS + entry.kind) & _MASK
            self.sums.append(crc32(entry.data, before))

    def truncate_after(self, index: int) -> None:
        """Discard all entries after ``index``."""
        del self.terms[index + 1 :]
        del self.sums[index + 1 :]

    def pad_with_unknown_entries(self, upto: int, term: int) -> None:
        """Extend this chain up to index ``upto`` with entries whose contents are unknown."""
        missing = upto - self.last
        self.terms.extend([term] * missing)
        self.sums.extend([self.sums[-1]] * missing)

    def extend_from(self, other: _Chain, upto: int) -> None:
        """Extend this chain with the entries of another chain, up to index ``upto``."""
        self.terms.extend(other.terms[self.last + 1 : upto + 1])
        self.sums.extend(other.sums[self.last + 1 : upto + 1])


@final
class Seen:
    """The most recently observed Raft state of one server in one group."""

    __slots__ = (
        "applied",
        "base",
        "chain",
        "commit",
        "committed",
        "contradicted",
        "due",
        "durable",
        "group",
        "hard_state",
        "leading",
        "name",
        "noted",
        "raft",
        "saved",
        "saved_by",
        "server",
        "syncing",
        "term",
        "unchecked",
    )

    def __init__(self, server: str, name: str, group: _Group) -> None:
        self.server = server
        self.name = name
        self.group = group
        self.raft: Raft | None = None
        self.chain = _Chain()
        self.term = 0  # the highest term in which the server has voted
        self.commit = 0
        self.committed = 0  # the highest index in the server's log that it knows to be committed
        self.contradicted = 0  # the committed entry that the server refuses to replace
        self.applied = 0
        self.base = 0  # the index of the server's latest snapshot
        self.noted = 0
        self.unchecked = 0  # the number of steps since the whole log was last checked
        self.leading = 0
        self.durable = 0
        self.syncing: dict[int, int] = {}  # the last log index that each running fsync covers
        self.hard_state = self.saved = _NO_HARD_STATE  # the latest hard state, and the hard state on disk
        self.saved_by = 0  # the number of the fsync that persisted ``saved``
        self.due: dict[int, int] = {}  # the commit index of each term when the server lost log entries

    def truncate_after(self, index: int) -> None:
        """Discard all observations of entries after ``index``."""
        self.chain.truncate_after(index)
        self.durable = min(self.durable, index)
        self.syncing = {number: min(upto, index) for number, upto in self.syncing.items()}


@final
class _Syncing:
    """An fsync in progress for all of a server's Raft groups. The disk calls this object when the fsync ends."""

    __slots__ = ("_done", "_hard_states", "_late", "_number")

    def __init__(self, number: int, all_seen: list[Seen], done: Callable[[], None]) -> None:
        self._number = number
        self._done = done
        self._late = [seen for seen in all_seen if seen.durable < seen.chain.last]
        for seen in self._late:
            seen.syncing[number] = seen.chain.last
        self._hard_states = [(seen, seen.hard_state) for seen in all_seen if seen.hard_state is not seen.saved]

    def __call__(self) -> None:
        for seen in self._late:
            seen.durable = max(seen.durable, seen.syncing.pop(self._number, 0))
        for seen, hard_state in self._hard_states:
            if self._number > seen.saved_by:  # fsyncs can complete out of order
                seen.saved, seen.saved_by = hard_state, self._number
        self._done()


@final
class _Group:
    """The observed state of a Raft group: its servers, and the longest log prefix known to be committed."""

    __slots__ = ("committed", "has_lost_log", "reached", "seen", "snapshots", "voters", "votes")

    def __init__(self) -> None:
        self.seen: dict[str, Seen] = {}
        self.committed = _Chain()
        self.has_lost_log = False
        """Whether the log that a server opens next may begin with a snapshot that nobody has committed."""
        self.reached: dict[int, int] = {}
        """The last committed index of each term."""
        self.voters: tuple[str, ...] = ()
        self.snapshots: set[int] = set()
        self.votes: dict[tuple[int, str], set[str]] = {}
        """The servers that have sent a vote, keyed by term and candidate."""


class Listener(Protocol):
    """Receives the messages that a server sends during a step, followed by the server's state after the step."""

    def on_send(self, group: str, message: Message) -> None:
        """Handle a Raft message that a server sends."""

    def after_raft_step(self, group: str, raft: Raft) -> None:
        """Handle a server's Raft state after a step."""


@final
class RaftObserver:
    """Observes the Raft groups of all servers."""

    __slots__ = ("_asserts", "_cues", "_groups", "_history", "_of_server", "_syncs", "listener", "on_commit", "turned")

    def __init__(self, history: History, cues: Cues | None = None, *, asserts: bool = False) -> None:
        """Create an observer. If ``asserts`` is true, Raft's internal invariants are also checked, which is slower."""
        self._asserts = asserts
        self.on_commit: list[Callable[[str, Sequence[Entry]], None]] = []
        """Callbacks that receive a group's newly committed entries."""
        self.turned = 0
        """A counter that increases whenever a server gains or loses leadership, or starts a Raft group."""
        self.listener: Listener | None = None
        """An optional listener that receives every server's Raft messages and state."""
        self._history = history
        self._cues = cues or Cues()
        self._groups: dict[str, _Group] = {}
        self._of_server: dict[str, list[Seen]] = {}
        self._syncs = 0

    def observe_new_member(self, server: str, name: str) -> Seen:
        """Start observing a server that has just joined a group."""
        group = self._groups.get(name)
        if group is None:
            group = self._groups[name] = _Group()
        seen = group.seen[server] = Seen(server, name, group)
        self._of_server.setdefault(server, []).append(seen)
        return seen

    def record_changes(self, seen: Seen, raft: Raft) -> bool:
        """Record the changes that a server's last step made to a Raft group.

        Return whether the caller should pass a hash of the state machine to ``record_state_digest``. The state
        machine's hash is needed if any server has taken a snapshot at the same applied index.
        """
        if self.listener is not None:
            self.listener.after_raft_step(seen.name, raft)
        if self._asserts:
            _check_invariants(seen, raft)
        state = raft.state
        memory_log, chain = state.memory_log, seen.chain
        before = chain.last
        if seen.raft is not raft:
            self._reset_after_restart(seen, raft)
        elif memory_log.last_index != before or memory_log.last_term != chain.terms[-1]:
            self._update_checksum_chain(seen, raft)
        if state.snapshot is not None and state.snapshot.index > seen.base:
            seen.base = state.snapshot.index
            self._cues.emit(Cue.COMPACTS_ITS_LOG if seen.base <= before else Cue.INSTALLS_A_SNAPSHOT, seen.server)
        if state.term < seen.term:
            seen.term = state.term
            self._history.add(Voted(self._history.now, seen.server, seen.name, state.term))
        if state.hard_state is not seen.hard_state:
            self._track_and_check_hard_state(seen, state.hard_state)
        leading = state.term if state.role is Role.LEADER else 0
        if leading != seen.leading:
            seen.leading = leading
            self.turned += 1
            if leading:
                self._cues.emit(Cue.WINS, seen.server)
                self._record_leader_completeness(seen, leading, state.members.quorum)
        if state.commit != seen.commit:
            self._record_commit(seen, raft, before)
        return state.applied != seen.applied and self._record_applied_index(seen, raft)

    def _record_applied_index(self, seen: Seen, raft: Raft) -> bool:
        """Record a new applied index, and return whether any server has a snapshot at that index."""
        state = raft.state
        seen.applied = state.applied
        snapshots = seen.group.snapshots
        if state.snapshot is not None and state.snapshot.index == state.applied:
            snapshots.add(state.applied)
            known, in_snapshot = state.members.members_at_index(state.applied), state.snapshot.members
            if known != in_snapshot and state.memory_log.base_index == state.applied:
                where = self._history.now, seen.server, seen.name, state.applied
                self._history.add(Unequal(*where, "members", str(known), str(in_snapshot)))
        return state.applied in snapshots

    def record_contradiction(self, seen: Seen, raft: Raft, index: int) -> None:
        """Record that a leader contradicts the server's committed entry at ``index``, unless ``index`` is 0.

        The server repairs its replica, so the run might otherwise show no trace of a bug in Raft.
        """
        if index and index != seen.contradicted:
            self._history.add(CutBack(self._history.now, seen.server, seen.name, index - 1, raft.commit, refused=True))
        seen.contradicted = index

    def record_member_left(self, seen: Seen) -> None:
        """Record that a server has left a group. If the server rejoins, it is treated as a new, empty member."""
        del seen.group.seen[seen.server]
        self._of_server[seen.server].remove(seen)
        self._history.mark(Mark.LEFT, seen.server, group=seen.name)

    def forget_log(self, seen: Seen) -> None:
        """Start afresh with a group whose only member has lost its log, which was in memory."""
        seen.group = self._groups[seen.name] = _Group()
        seen.group.seen[seen.server] = seen
        seen.chain, seen.durable, seen.committed, seen.noted, seen.syncing = _Chain(), 0, 0, 0, {}
        seen.group.has_lost_log = True

    def record_sent_vote_or_ack(self, name: str, message: Message) -> None:
        """Record each vote and log acknowledgement that a server sends.

        A vote or an acknowledgement must be durable only from the moment when the server sends it.
        """
        if self.listener is not None:
            self.listener.on_send(name, message)
        if isinstance(message, AppendAccepted):
            self._check_append_durable(name, message)
        elif isinstance(message, VoteReply):
            if message.granted and not message.pre:
                self._cues.emit(Cue.VOTES, message.source)
                self._record_vote(message.source, name, message.term, message.target)
        elif isinstance(message, RequestVote):
            if not message.pre:
                self._cues.emit(Cue.CAMPAIGNS, message.source)
                self._record_vote(message.source, name, message.term, message.source)
        elif isinstance(message, AppendRejected):
            self._cues.emit(Cue.REJECTS_ENTRIES, message.source)
        elif isinstance(message, InstallSnapshot):
            self._cues.emit(Cue.SENDS_A_SNAPSHOT, message.source)
        elif isinstance(message, SnapshotHeld) and message.held:
            self._cues.emit(Cue.HOLDS_PART_OF_A_SNAPSHOT, message.source)
        elif isinstance(message, TimeoutNow):
            self._cues.emit(Cue.HANDS_OVER, message.source)

    def wrap_sync_callback(self, server: str, done: Callable[[], None]) -> Callable[[], None]:
        """Wrap an fsync's ``done`` callback so that the observer sees the completion. Call ``record_changes`` first."""
        self._syncs += 1
        return _Syncing(self._syncs, self._of_server.get(server, []), done)

    def record_state_digest(self, seen: Seen, raft: Raft, digest: str) -> None:
        """Record the digest of a group's state machine."""
        memory_log, applied = raft.state.memory_log, raft.state.applied
        is_restored = applied == memory_log.base_index
        self._history.add(Summed(self._history.now, seen.server, seen.name, applied, digest, is_restored))

    def _record_vote(self, server: str, name: str, term: int, vote: str) -> None:
        group = self._groups.get(name)
        seen = None if group is None else group.seen.get(server)
        if seen is not None:
            seen.term = max(seen.term, term)
        if group is not None:
            group.votes.setdefault((term, vote), set()).add(server)
        self._history.add(Voted(self._history.now, server, name, term, vote))
        if seen is not None and (seen.saved.term, seen.saved.vote) != (term, vote) and seen.saved.term <= term:
            self._history.add(Promised(self._history.now, server, name, "vote", term, seen.saved.term))

    def _check_append_durable(self, name: str, message: AppendAccepted) -> None:
        """Record a violation if a follower acknowledges log entries that are not yet durable."""
        if message.fenced:
            self._cues.emit(Cue.REFILLS_ITS_LOG, message.source)
        group = self._groups.get(name)
        seen = None if group is None else group.seen.get(message.source)
        if seen is not None and message.match > seen.durable:
            self._history.add(Promised(self._history.now, seen.server, name, "log", message.match, seen.durable))

    def _track_and_check_hard_state(self, seen: Seen, hard_state: HardState) -> None:
        """Track a server's new Raft hard state, and record a violation if the server resumes voting too early.

        A server that has lost data must not vote until the previously committed entries are durable on its disk again.
        """
        before, seen.hard_state = seen.hard_state, hard_state
        if not before.fence or hard_state.fence:
            return
        known = min(before.fence - 1, seen.chain.terms[-1])  # the last term in which it may have acked entries
        due = max((upto for term, upto in seen.due.items() if term <= known), default=0)
        if seen.durable < due:
            self._history.add(Promised(self._history.now, seen.server, seen.name, "fence", due, seen.durable))
        seen.due = {}

    def _reset_after_restart(self, seen: Seen, raft: Raft) -> None:
        """Reset the observed state to the log that a restarted server recovered, which may lack unsynced entries."""
        self.turned += 1
        seen.raft, seen.commit, seen.applied, seen.leading, seen.syncing = raft, 0, 0, 0, {}
        seen.base = 0 if raft.state.snapshot is None else raft.state.snapshot.index
        if seen.group.has_lost_log:
            seen.group.has_lost_log = False
            seen.group.committed.pad_with_unknown_entries(seen.base, raft.state.memory_log.base_term)
        agreed = self._last_unchanged_index(seen, raft)
        if agreed < seen.durable:
            seen.due = seen.group.reached.copy()
        seen.truncate_after(agreed)
        seen.committed = min(seen.committed, seen.chain.last)
        self._update_checksum_chain(seen, raft)

    def _update_checksum_chain(self, seen: Seen, raft: Raft) -> None:
        """Update the checksum chain to match the server's log, and record any truncation."""
        memory_log = raft.state.memory_log
        agreed = self._last_unchanged_index(seen, raft)
        if agreed < seen.chain.last:
            leading = raft.state.term if seen.leading == raft.state.term else 0
            self._history.add(CutBack(self._history.now, seen.server, seen.name, agreed, seen.committed, leading))
            seen.truncate_after(agreed)
            self._cues.emit(Cue.CUTS_ITS_LOG, seen.server)
        elif agreed == memory_log.base_index:  # a snapshot may have replaced a longer log
            seen.truncate_after(agreed)
        if agreed < memory_log.last_index:
            seen.chain.append_entries(memory_log.slice(agreed + 1, memory_log.last_index))
            if raft.state.members.last_change > agreed:
                self._cues.emit(Cue.CHANGES_MEMBERS, seen.server)

    def _last_unchanged_index(self, seen: Seen, raft: Raft) -> int:
        """Return the last index up to which a log is unchanged since the previous observation.

        The compacted part of the log is assumed to equal the group's committed log.
        """
        memory_log, chain = raft.state.memory_log, seen.chain
        base, agreed = memory_log.base_index, min(chain.last, memory_log.last_index)
        if base > chain.last or (base and chain.terms[base] != memory_log.base_term):
            if seen.hard_state.fence and raft.peers == (raft.me,):
                # A single replica that recovers from damage also skips the entries that it may have lost.
                seen.group.committed.pad_with_unknown_entries(base, memory_log.base_term)
            chain.truncate_after(0)
            chain.extend_from(seen.group.committed, base)
            return base
        while agreed > base and chain.terms[agreed] != memory_log.term_at(agreed):
            agreed -= 1
        return agreed

    def _record_leader_completeness(self, seen: Seen, term: int, quorum: int) -> None:
        """Record whether a new leader's log contains all entries that were committed in earlier terms.

        Entries from later terms are ignored, because a delayed vote can elect a server after a later term already has a
        leader.
        """
        chain, committed = seen.chain, seen.group.committed
        due = max((upto for known, upto in seen.group.reached.items() if known < term), default=0)
        index = min(chain.last, due)
        log = index, chain.sums[index], due, committed.sums[due]
        lacks = max(quorum - len({seen.server, *seen.group.votes.get((term, seen.server), ())}), 0)
        self._history.add(Elected(self._history.now, seen.server, seen.name, term, *log, lacks))
        if index < due:  # R4 reports the missing entries. No recovering server can get them from this leader.
            for other in seen.group.seen.values():
                other.due = {known: min(upto, index) for known, upto in other.due.items()}

    def _record_commit(self, seen: Seen, raft: Raft, before: int) -> None:
        """Record an advance of the commit index in the history, unless the checkers do not need the record.

        ``before`` is the log's last index at the start of the step.
        """
        group, index = seen.group, raft.state.commit
        back = index < seen.commit
        seen.commit, seen.committed = index, max(seen.committed, index)
        is_first = index > group.committed.last
        if is_first:
            first = max(group.committed.last, raft.state.memory_log.base_index) + 1
            entries = raft.state.memory_log.slice(first, index) if self.on_commit else []
            for send in self.on_commit:
                send(seen.name, entries)
            group.committed.extend_from(seen.chain, index)
            group.reached[raft.term] = index
            self._cues.emit(Cue.COMMITS, seen.server)
        agrees = group.committed.sums[index] == seen.chain.sums[index]
        voters: tuple[str, ...] = ()
        durable: tuple[str, ...] = ()
        if raft.state.role is Role.LEADER and is_first:  # count copies now, before any server can leave
            copies = {
                each for each, other in group.seen.items() if _has_durable_entry(other, index, seen.chain.sums[index])
            }
            voters, durable = _find_commit_quorum(raft, before, copies)
            if raft.state.members.last_change > before:
                self._record_intermediate_voters(seen, raft, voters)
        changed = voters and (2 * len(durable) <= len(voters) or voters != group.voters)
        if changed or back or not agrees or index >= seen.noted + EVERY:
            seen.noted = index
            group.voters = voters or group.voters
            log = seen.chain.index_term_checksum_at(index)
            self._history.add(
                Logged(self._history.now, seen.server, seen.name, *log, committed=True, voters=voters, durable=durable)
            )

    def _record_intermediate_voters(self, seen: Seen, raft: Raft, voters: tuple[str, ...]) -> None:
        """Record the intermediate voter set if the leader changed the membership twice while processing one event."""
        members, group, chain = raft.state.members, seen.group, seen.chain
        index = members.last_change - 1
        if voters == group.voters or not group.voters or index <= raft.state.memory_log.base_index:
            return
        between = members.members_at_index(index).voters
        if between in (voters, group.voters):
            return
        while index - 1 > raft.state.memory_log.base_index and members.members_at_index(index - 1).voters == between:
            index -= 1  # walk back to the committed entry that created the intermediate voter set
        copies = {each for each, other in group.seen.items() if _has_durable_entry(other, index, chain.sums[index])}
        durable = tuple([each for each in between if each in copies])
        group.voters = between
        log = seen.server, seen.name, *chain.index_term_checksum_at(index)
        self._history.add(Logged(self._history.now, *log, committed=True, voters=between, durable=durable))


def _check_invariants(seen: Seen, raft: Raft) -> None:
    """Check Raft's invariants: follower progress on every step, and the whole log periodically.

    Raft's invariants must be checked often, because many violations disappear again after a few steps.
    """
    memory_log = raft.state.memory_log
    seen.unchecked += 1
    if seen.unchecked * _CHECKED >= memory_log.last_index - memory_log.base_index:
        seen.unchecked = 0
        check_invariants(raft)
    for progress in raft.state.progress.values():
        progress.check(memory_log.last_index)


def _find_commit_quorum(raft: Raft, before: int, copies: set[str]) -> tuple[Peers, Peers]:
    """Return the voter set that the leader used for its latest commit, and the voters that hold a durable copy.

    If the membership changed in the same step as the commit, the commit may have used either the old or the new voter
    set.
    """
    members = raft.state.members
    voters = raft.peers
    if members.last_change > before:
        earlier = members.members_at_index(members.last_change - 1).voters
        voters = earlier if 2 * len(copies & {*earlier}) > len(earlier) else voters
    return voters, tuple([each for each in voters if each in copies])


def _has_durable_entry(seen: Seen, index: int, digest: int) -> bool:
    """Return whether a server's log is durable up to ``index`` and has the checksum ``digest`` at that index."""
    return seen.durable >= index and seen.chain.sums[index] == digest
