"""The witness: looks into the servers' Raft groups after every step, and notes what the judges of Raft need.

It knows every log only by a running checksum for each index, so that "the same up to here" is one comparison.  What
agrees with what is known already is noted now and then only (``EVERY`` entries); a vote, an election, a cut, a lack of
copies and every disagreement are noted always.  Nothing here feeds back into the run, but for the
cues that an ambush waits for.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, Protocol, final
from zlib import crc32

from refjs.raft.durable_state import HardState
from refjs.raft.messages import (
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
from refjs.raft.node import Raft
from refjs.raft.state import Role
from sim.histories.history import History
from sim.histories.records import CutBack, Elected, Logged, Mark, Promised, Summed, Unequal, Voted
from sim.world.cues import Cue, Cues

EVERY: Final = 32
"""How many entries lie between two notes that say nothing new."""
_CHECKED: Final = 8
"""How many entries of a log are checked for each step, on average."""
_KINDS: Final = 16
"""More than there are kinds of entries."""
_MASK: Final = (1 << 32) - 1
_NO_HARD_STATE: Final = HardState()


@final
class _Chain:
    """A log as checksums: for each index the entry's term, and the checksum of everything up to there."""

    __slots__ = ("sums", "terms")

    def __init__(self) -> None:
        self.terms = [0]
        self.sums = [0]

    @property
    def last(self) -> int:
        """The last index."""
        return len(self.sums) - 1

    def at(self, index: int) -> tuple[int, int, int]:
        """Return an index with its term and checksum, as histories name a log."""
        return index, self.terms[index], self.sums[index]

    def add(self, entries: Sequence[Entry]) -> None:
        """Add what was appended."""
        for entry in entries:
            self.terms.append(entry.term)
            before = (self.sums[-1] + entry.term * _KINDS + entry.kind) & _MASK
            self.sums.append(crc32(entry.data, before))

    def cut_to(self, index: int) -> None:
        """Forget all behind ``index``."""
        del self.terms[index + 1 :]
        del self.sums[index + 1 :]

    def extend_from(self, other: _Chain, upto: int) -> None:
        """Take from another log what lies behind our last index, up to ``upto``."""
        self.terms.extend(other.terms[self.last + 1 : upto + 1])
        self.sums.extend(other.sums[self.last + 1 : upto + 1])


@final
class Seen:
    """What was last seen of one server in one group."""

    __slots__ = (
        "applied",
        "base",
        "chain",
        "commit",
        "committed",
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
        self.term = 0  # the highest in which it gave its vote
        self.commit = 0
        self.committed = 0  # the most that this server knows to be committed, of what it has
        self.applied = 0
        self.base = 0  # the index of its last snapshot
        self.noted = 0
        self.unchecked = 0  # how many steps it has taken since its whole log was checked
        self.leading = 0
        self.durable = 0
        self.syncing: dict[int, int] = {}  # up to where each sync under way reaches
        self.hard_state = self.saved = _NO_HARD_STATE  # as it was last seen, and as the disk has it
        self.saved_by = 0  # the sync that has put it there
        self.due: dict[int, int] = {}  # what was committed in each term when its disk was found to lack something

    def cut_to(self, index: int) -> None:
        """Forget all behind ``index``."""
        self.chain.cut_to(index)
        self.durable = min(self.durable, index)
        self.syncing = {number: min(upto, index) for number, upto in self.syncing.items()}


@final
class _Syncing:
    """A sync under way, of all that a server has; called when it is done."""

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
            if self._number > seen.saved_by:  # of two syncs the earlier may end last
                seen.saved, seen.saved_by = hard_state, self._number
        self._done()


@final
class _Group:
    """What is known of a group: its servers, and the log that a server knew to be committed."""

    __slots__ = ("committed", "reached", "seen", "snapshots", "voters", "votes")

    def __init__(self) -> None:
        self.seen: dict[str, Seen] = {}
        self.committed = _Chain()
        self.reached: dict[int, int] = {}
        """The last index that was committed in each term."""
        self.voters: tuple[str, ...] = ()
        self.snapshots: set[int] = set()
        self.votes: dict[tuple[int, str], set[str]] = {}
        """By term and candidate, the servers that have told it their vote."""


class Listener(Protocol):
    """Hears what the witness sees: what a server tells, and then the server as its step has left it."""

    def on_send(self, group: str, message: Message) -> None:
        """Hear a message that a server of a group sends."""

    def looked(self, group: str, raft: Raft) -> None:
        """See a server's part of a group after a step."""


@final
class RaftObserver:
    """Watches every server's groups."""

    __slots__ = ("_asserts", "_cues", "_groups", "_history", "_of_server", "_syncs", "listener", "on_commit", "turned")

    def __init__(self, history: History, cues: Cues | None = None, *, asserts: bool = False) -> None:
        """Watch; where it ``asserts``, Raft is held to its own invariants while it runs, which costs time."""
        self._asserts = asserts
        self.on_commit: list[Callable[[str, Sequence[Entry]], None]] = []
        """Are told of entries that a group has just committed."""
        self.turned = 0
        """How often a server began or ended to lead a group, or opened one: as long as that stays, the leaders do."""
        self.listener: Listener | None = None
        """Hears, where there is one, what every server of a group tells and does."""
        self._history = history
        self._cues = cues or Cues()
        self._groups: dict[str, _Group] = {}
        self._of_server: dict[str, list[Seen]] = {}
        self._syncs = 0

    def join(self, server: str, name: str) -> Seen:
        """Begin to watch a server in a group, to which it did not belong before."""
        group = self._groups.get(name)
        if group is None:
            group = self._groups[name] = _Group()
        seen = group.seen[server] = Seen(server, name, group)
        self._of_server.setdefault(server, []).append(seen)
        return seen

    def look(self, seen: Seen, raft: Raft) -> bool:
        """Note what is new in a group of a server that took a step.

        Returns whether a digest of the group's state machine is wanted now, by ``sum_up``: another server has one of
        just this moment.
        """
        if self.listener is not None:
            self.listener.looked(seen.name, raft)
        if self._asserts:
            _hold_to_invariants(seen, raft)
        state = raft.state
        memory_log, chain = state.memory_log, seen.chain
        before = chain.last
        if seen.raft is not raft:
            self._restarted(seen, raft)
        elif memory_log.last_index != before or memory_log.last_term != chain.terms[-1]:
            self._follow(seen, raft)
        if state.snapshot is not None and state.snapshot.index > seen.base:
            seen.base = state.snapshot.index
            self._cues.give(Cue.COMPACTS_ITS_LOG if seen.base <= before else Cue.INSTALLS_A_SNAPSHOT, seen.server)
        if state.term < seen.term:
            seen.term = state.term
            self._history.add(Voted(self._history.now, seen.server, seen.name, state.term))
        if state.hard_state is not seen.hard_state:
            self._on_hard_state(seen, state.hard_state)
        leading = state.term if state.role is Role.LEADER else 0
        if leading != seen.leading:
            seen.leading = leading
            self.turned += 1
            if leading:
                self._cues.give(Cue.WINS, seen.server)
                self._elected(seen, leading, state.members.quorum)
        if state.commit != seen.commit:
            self._commit(seen, raft, before)
        return state.applied != seen.applied and self._applied(seen, raft)

    def _applied(self, seen: Seen, raft: Raft) -> bool:
        """Note that a server has applied more; return whether some server has a snapshot of just this moment."""
        state = raft.state
        seen.applied = state.applied
        snapshots = seen.group.snapshots
        if state.snapshot is not None and state.snapshot.index == state.applied:
            snapshots.add(state.applied)
            known, on_send = state.members.at(state.applied), state.snapshot.members
            if known != on_send and state.memory_log.base_index == state.applied:
                where = self._history.now, seen.server, seen.name, state.applied
                self._history.add(Unequal(*where, "members", str(known), str(on_send)))
        return state.applied in snapshots

    def left(self, seen: Seen) -> None:
        """Note that a server belongs to a group no more: should it come back, it begins with nothing, as any server."""
        del seen.group.seen[seen.server]
        self._of_server[seen.server].remove(seen)
        self._history.mark(Mark.LEFT, seen.server, group=seen.name)

    def on_send(self, name: str, message: Message) -> None:
        """Note the votes that a server gives: only what it tells binds it."""
        if self.listener is not None:
            self.listener.on_send(name, message)
        if isinstance(message, AppendAccepted):
            self._accepted(name, message)
        elif isinstance(message, VoteReply):
            if message.granted and not message.pre:
                self._cues.give(Cue.VOTES, message.source)
                self._voted(message.source, name, message.term, message.target)
        elif isinstance(message, RequestVote):
            if not message.pre:
                self._cues.give(Cue.CAMPAIGNS, message.source)
                self._voted(message.source, name, message.term, message.source)
        elif isinstance(message, AppendRejected):
            self._cues.give(Cue.REJECTS_ENTRIES, message.source)
        elif isinstance(message, InstallSnapshot):
            self._cues.give(Cue.SENDS_A_SNAPSHOT, message.source)
        elif isinstance(message, SnapshotHeld) and message.held:
            self._cues.give(Cue.HOLDS_PART_OF_A_SNAPSHOT, message.source)
        elif isinstance(message, TimeoutNow):
            self._cues.give(Cue.HANDS_OVER, message.source)

    def syncing(self, server: str, done: Callable[[], None]) -> Callable[[], None]:
        """Return ``done`` for a sync that begins now, after ``look``, so that its end is noticed."""
        self._syncs += 1
        return _Syncing(self._syncs, self._of_server.get(server, []), done)

    def sum_up(self, seen: Seen, raft: Raft, digest: str) -> None:
        """Note the digest of a group's state machine."""
        memory_log, applied = raft.state.memory_log, raft.state.applied
        is_restored = applied == memory_log.base_index
        self._history.add(Summed(self._history.now, seen.server, seen.name, applied, digest, is_restored))

    def _voted(self, server: str, name: str, term: int, vote: str) -> None:
        group = self._groups.get(name)
        seen = None if group is None else group.seen.get(server)
        if seen is not None:
            seen.term = max(seen.term, term)
        if group is not None:
            group.votes.setdefault((term, vote), set()).add(server)
        self._history.add(Voted(self._history.now, server, name, term, vote))
        if seen is not None and (seen.saved.term, seen.saved.vote) != (term, vote) and seen.saved.term <= term:
            self._history.add(Promised(self._history.now, server, name, "vote", term, seen.saved.term))

    def _accepted(self, name: str, message: AppendAccepted) -> None:
        """Note where a server tells that it has stored what its disk may still lose."""
        if message.fenced:
            self._cues.give(Cue.REFILLS_ITS_LOG, message.source)
        group = self._groups.get(name)
        seen = None if group is None else group.seen.get(message.source)
        if seen is not None and message.match > seen.durable:
            self._history.add(Promised(self._history.now, seen.server, name, "log", message.match, seen.durable))

    def _on_hard_state(self, seen: Seen, hard_state: HardState) -> None:
        """Note a new ballot, and where it ends a fence before the disk has what the fence stood for."""
        before, seen.hard_state = seen.hard_state, hard_state
        if not before.fence or hard_state.fence:
            return
        known = min(before.fence - 1, seen.chain.terms[-1])  # it promised nothing in later terms, or not yet again
        due = max((upto for term, upto in seen.due.items() if term <= known), default=0)
        if seen.durable < due:
            self._history.add(Promised(self._history.now, seen.server, seen.name, "fence", due, seen.durable))
        seen.due = {}

    def _restarted(self, seen: Seen, raft: Raft) -> None:
        """Begin anew with what a server's disk has kept; what no sync had covered may be gone."""
        self.turned += 1
        seen.raft, seen.commit, seen.applied, seen.leading, seen.syncing = raft, 0, 0, 0, {}
        seen.base = 0 if raft.state.snapshot is None else raft.state.snapshot.index
        agreed = self._agreed(seen, raft)
        if agreed < seen.durable:
            seen.due = seen.group.reached.copy()
        seen.cut_to(agreed)
        seen.committed = min(seen.committed, seen.chain.last)
        self._follow(seen, raft)

    def _follow(self, seen: Seen, raft: Raft) -> None:
        """Bring what is known of a log up to what it is, and note where it was cut back."""
        memory_log = raft.state.memory_log
        agreed = self._agreed(seen, raft)
        if agreed < seen.chain.last:
            leading = raft.state.term if seen.leading == raft.state.term else 0
            self._history.add(CutBack(self._history.now, seen.server, seen.name, agreed, seen.committed, leading))
            seen.cut_to(agreed)
            self._cues.give(Cue.CUTS_ITS_LOG, seen.server)
        elif agreed == memory_log.base_index:  # a snapshot may have taken the place of a longer log
            seen.cut_to(agreed)
        if agreed < memory_log.last_index:
            seen.chain.add(memory_log.slice(agreed + 1, memory_log.last_index))
            if raft.state.members.last_change > agreed:
                self._cues.give(Cue.CHANGES_MEMBERS, seen.server)

    def _agreed(self, seen: Seen, raft: Raft) -> int:
        """Return up to where a log is what it was; before its base it is what was committed."""
        memory_log, chain = raft.state.memory_log, seen.chain
        base, agreed = memory_log.base_index, min(chain.last, memory_log.last_index)
        if base > chain.last or (base and chain.terms[base] != memory_log.base_term):
            chain.cut_to(0)
            chain.extend_from(seen.group.committed, base)
            return base
        while agreed > base and chain.terms[agreed] != memory_log.term_at(agreed):
            agreed -= 1
        return agreed

    def _elected(self, seen: Seen, term: int, quorum: int) -> None:
        """Note what a new leader's log holds of what was committed in the terms before.

        A server may learn that it has won long after another one leads a later term.
        """
        chain, committed = seen.chain, seen.group.committed
        due = max((upto for known, upto in seen.group.reached.items() if known < term), default=0)
        index = min(chain.last, due)
        log = index, chain.sums[index], due, committed.sums[due]
        lacks = max(quorum - len({seen.server, *seen.group.votes.get((term, seen.server), ())}), 0)
        self._history.add(Elected(self._history.now, seen.server, seen.name, term, *log, lacks))

    def _commit(self, seen: Seen, raft: Raft, before: int) -> None:
        """Note a commit, where it says something new; the log ended at ``before`` when the step began."""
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
            self._cues.give(Cue.COMMITS, seen.server)
        agrees = group.committed.sums[index] == seen.chain.sums[index]
        voters: tuple[str, ...] = ()
        durable: tuple[str, ...] = ()
        if raft.state.role is Role.LEADER and is_first:  # else who had a copy then may have left with it
            copies = {each for each, other in group.seen.items() if _holds(other, index, seen.chain.sums[index])}
            voters, durable = _count(raft, before, copies)
            if raft.state.members.last_change > before:
                self._note_between(seen, raft, voters)
        changed = voters and (2 * len(durable) <= len(voters) or voters != group.voters)
        if changed or back or not agrees or index >= seen.noted + EVERY:
            seen.noted = index
            group.voters = voters or group.voters
            log = seen.chain.at(index)
            self._history.add(
                Logged(self._history.now, seen.server, seen.name, *log, committed=True, voters=voters, durable=durable)
            )

    def _note_between(self, seen: Seen, raft: Raft, voters: tuple[str, ...]) -> None:
        """Note the members by whom a leader counted for a part of this step only, before it counted by ``voters``."""
        members, group, chain = raft.state.members, seen.group, seen.chain
        index = members.last_change - 1
        if voters == group.voters or not group.voters or index <= raft.state.memory_log.base_index:
            return
        between = members.at(index).voters
        if between in (voters, group.voters):
            return
        while index - 1 > raft.state.memory_log.base_index and members.at(index - 1).voters == between:
            index -= 1  # to the entry that made them the members, which was committed before the next change
        copies = {each for each, other in group.seen.items() if _holds(other, index, chain.sums[index])}
        durable = tuple([each for each in between if each in copies])
        group.voters = between
        log = seen.server, seen.name, *chain.at(index)
        self._history.add(Logged(self._history.now, *log, committed=True, voters=between, durable=durable))


def _hold_to_invariants(seen: Seen, raft: Raft) -> None:
    """Check what a leader knows of its followers, and now and then everything: much is wrong for a few steps only."""
    memory_log = raft.state.memory_log
    seen.unchecked += 1
    if seen.unchecked * _CHECKED >= memory_log.last_index - memory_log.base_index:
        seen.unchecked = 0
        raft.check()
    for progress in raft.state.progress.values():
        progress.check(memory_log.last_index)


def _count(raft: Raft, before: int, copies: set[str]) -> tuple[Peers, Peers]:
    """Return by whose votes a leader has just committed, and which of them are among ``copies``.

    Members that changed in this very step may have changed before the commit or after it.
    """
    members = raft.state.members
    voters = raft.peers
    if members.last_change > before:
        earlier = members.at(members.last_change - 1).voters
        voters = earlier if 2 * len(copies & {*earlier}) > len(earlier) else voters
    return voters, tuple([each for each in voters if each in copies])


def _holds(seen: Seen, index: int, digest: int) -> bool:
    """Tell whether a server's disk has the log with ``digest`` up to ``index``."""
    return seen.durable >= index and seen.chain.sums[index] == digest
