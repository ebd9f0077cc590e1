"""Operations that return a server to its Raft group after it, or its peers, have lost data.

The paper assumes that stable storage is never lost. Most of these operations are therefore safe only if the caller
knows something that Raft cannot know, and their docstrings state that condition.
"""

from refjs.core.raft.durable_state import NOBODY, UNTIL_CAUGHT_UP, HardState
from refjs.core.raft.follower import regain_vote
from refjs.core.raft.leader import advance_commit
from refjs.core.raft.messages import AppendEntries, Entry, EntryKind, Members, Peers, Snapshot, SnapshotHeld
from refjs.core.raft.node import Raft, halt_on_disk_error
from refjs.core.raft.state import Role
from refjs.core.storage.disk import DiskError
from refjs.core.types.units import Nanos


def request_snapshot(raft: Raft, now: Nanos) -> None:
    """Request a snapshot from the leader because the local state machine has lost data.

    Call this function repeatedly until the snapshot arrives. Losing state machine data does not affect the server's
    Raft log or its right to vote.
    """
    state = raft.state
    state.now, state.renewing = now, True
    if state.leader and state.role is Role.FOLLOWER and not raft.halted:
        state.send(SnapshotHeld(raft.me, state.leader, state.term, 0, 0))


def follow_without_appending(raft: Raft, message: AppendEntries, now: Nanos) -> None:
    """Accept the sender as leader, but discard its entries, because they contradict a committed entry.

    The leader gets no reply, because it would answer any reply by sending the same entries again at once.
    """
    state = raft.state
    if raft.halted:
        return
    state.now = state.heard_at = now
    try:
        state.follow(message.term, message.source)
    except DiskError as error:
        halt_on_disk_error(raft, error)


def recover_as_sole_member(raft: Raft, data: bytes, now: Nanos, salvaged: Snapshot | None = None) -> None:
    """Discard the damaged part of the log and restart the group with this server as its only member.

    If ``data`` is not empty, it becomes the first new entry. If the whole log was lost, the snapshot ``salvaged``
    replaces the log. The caller must be certain that the group has no other members, because the membership in a
    damaged log may be out of date.
    """
    state = raft.state
    state.now = now
    try:
        if salvaged is not None:
            state.restore(salvaged)
        assert state.fenced and state.members.now == Members((raft.me,)), "not a fenced sole member"  # noqa: PT018
        state.store.truncate_from(state.memory_log.last_index + 1)
        state.set_hard_state(HardState(state.term + 1, raft.me, state.hard_state.fence))
        if data:
            state.write(Entry(state.memory_log.last_index + 1, state.term, EntryKind.NORMAL, data))
    except DiskError as error:
        halt_on_disk_error(raft, error)
    state.election_at = now
    resume_voting(raft, state.memory_log.end, now)


def extend_log(raft: Raft, snapshot: Snapshot | None, entries: list[Entry]) -> None:
    """Append ``entries``, which this fenced server had stored before its log was damaged.

    If some committed entries are lost on every server, ``snapshot`` takes their place and replaces the log.
    """
    state = raft.state
    assert state.fenced, "only a damaged log can be extended without a leader"
    term = max([state.term, 0 if snapshot is None else snapshot.term, *[entry.term for entry in entries]])
    try:
        if term > state.term:
            state.set_hard_state(HardState(term, NOBODY, state.hard_state.fence))
        if snapshot is not None:
            state.restore(snapshot)
        for entry in entries:
            state.write(entry)
    except DiskError as error:
        halt_on_disk_error(raft, error)


def resume_voting(raft: Raft, end: tuple[int, int], now: Nanos) -> None:
    """Let this fenced server vote for candidates whose logs reach the term and index ``end``.

    The caller must know that a log which reaches ``end`` has every committed entry. If this server's own log
    reaches ``end``, the server is no longer fenced once that log is durable.
    """
    state = raft.state
    if raft.halted or not state.fenced:
        return
    state.now, state.catch_up_target = now, end
    try:
        regain_vote(state)
    except DiskError as error:
        halt_on_disk_error(raft, error)


def await_leader(raft: Raft, term: int) -> None:
    """Withhold this server's vote until a leader of ``term`` or a later term has sent its commit index.

    Call this function when the server joins an existing group. A joining server must not vote immediately, because it
    may be a former member that has lost its state.
    """
    state = raft.state
    if state.fenced and state.term >= term:
        return
    vote = state.hard_state.vote if state.term >= term else NOBODY
    try:
        state.set_hard_state(HardState(max(state.term, term), vote, UNTIL_CAUGHT_UP))
    except DiskError as error:
        halt_on_disk_error(raft, error)


def learn_commit(raft: Raft, index: int, term: int) -> None:
    """Advance the commit index, because the application knows that the entry with this index and term committed."""
    if raft.state.memory_log.term_at(index) == term:
        raft.state.commit = max(raft.state.commit, index)


def lower_quorum(raft: Raft, quorum: int, now: Nanos) -> None:
    """Lower the quorum to ``quorum`` voters, because an operator has declared the other voters permanently lost.

    A ``quorum`` of 0 restores the normal majority quorum. If the supposedly lost voters are still running and have
    their own leader, lowering the quorum causes a split brain.
    """
    state = raft.state
    state.members.set_lowered_quorum(quorum)
    state.now = now
    if state.members.lowered and not state.leader:
        state.election_at = now
    advance_commit(state)


def record_removed_voters(raft: Raft, voters: Peers) -> None:
    """Record which ``voters`` an operator has permanently removed, replacing the previous list.

    An election among servers with empty logs does not wait for votes from removed voters.
    """
    raft.state.members.record_removed_voters(voters)
