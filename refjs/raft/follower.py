"""The follower's side: taking the leader's entries and snapshots, and healing.

A server whose log has a hole cannot know what it once acknowledged.  It therefore begins a new term, in which it has
no vote, and never votes nor campaigns before it is healed.  The leader of that term or a later one was elected without
it, by servers that had kept their promises, and so holds everything that was committed before.  When the healing
server learns that an entry of such a term is committed, its own log holds all of that again.

A server that comes back with an empty disk does not know that it has promised anything.  One that begins with nothing
in a group that has committed something is therefore *refilled*: before it holds all that its leader knows to be
committed it never campaigns, and votes only for a server that holds all of that.  Otherwise it could, half full, elect
a server that lags, too; and without any vote a group would have no leader where its own is lost in the meantime.
One that has been there since its group began has lost nothing, however late it hears of it, and needs no refill.
"""

from __future__ import annotations

from refjs.raft.durable_state import UNTIL_CAUGHT_UP, HardState
from refjs.raft.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRejected,
    InstallSnapshot,
    Message,
    Snapshot,
    SnapshotHeld,
)
from refjs.raft.snapshot_transfer import SnapshotParts
from refjs.raft.state import Role, State
from refjs.types.units import ServerId


def on_append(state: State, message: AppendEntries) -> None:
    """Take the leader's entries, or just its regards."""
    if not _follow(state, message, message.prev_index):
        return
    memory_log = state.memory_log
    if memory_log.last_index == 0 and message.commit > (0 if message.prev_index else len(message.entries)):
        _begin_catch_up(state)
    if memory_log.base_index <= message.prev_index and memory_log.term_at(message.prev_index) != message.prev_term:
        hint = memory_log.agree_at(message.prev_index, message.prev_term)
        _reject(state, message.source, message.prev_index, hint)
        return
    _take_entries(state, message)
    match = message.prev_index + len(message.entries)
    _commit(state, min(message.commit, match))
    if state.hard_state.fence == UNTIL_CAUGHT_UP and match:
        _catch_up(state, message)
    _accept(state, message.source, match)


def _follow(state: State, message: Message, index: int) -> bool:
    """Recognise the sender as leader of its term; tell whether it is one to follow."""
    if message.term < state.term:
        _reject(state, message.source, index, 0)
        return False
    if message.term == state.term and state.role is Role.LEADER:
        return False  # two leaders in one term: only a broken rule can bring this about
    state.follow(message.term, message.source)
    state.heard_at = state.now
    return True


def _accept(state: State, leader: ServerId, match: int) -> None:
    accepted = AppendAccepted(state.config.me, leader, state.term, match, fenced=state.fenced)
    state.send_when_stored(accepted, match)


def _reject(state: State, leader: ServerId, prev_index: int, hint: int) -> None:
    state.send(AppendRejected(state.config.me, leader, state.term, prev_index, hint, state.memory_log.term_at(hint)))


def _take_entries(state: State, message: AppendEntries) -> None:
    """Make our log equal to the leader's as far as the message goes; what lies behind it and agrees is kept."""
    for entry in message.entries:
        if entry.index <= state.memory_log.base_index:
            continue
        if entry.index <= state.memory_log.last_index:
            if state.memory_log.term_at(entry.index) == entry.term:
                continue
            state.cut_from(entry.index)
        state.write(entry)


def on_snapshot(state: State, message: InstallSnapshot) -> None:
    """Take the state machine itself, because the leader no longer has the entries that we lack."""
    snapshot = message.snapshot
    if not _follow(state, message, snapshot.index):
        return
    if state.memory_log.last_index == 0:
        _begin_catch_up(state)
    agrees = state.memory_log.term_at(snapshot.index) == snapshot.term
    if state.renewing and agrees and snapshot.index >= state.applied:
        _renew(state, message)
        return
    if snapshot.index > state.commit:
        if not agrees:
            whole = _gather(state, message)
            if whole is None:
                return
            state.restore(whole)
        _commit(state, snapshot.index)
    else:  # we may have asked for it, and it is there by now
        _hold(state, message, message.parts)
    _accept(state, message.source, snapshot.index)


def _renew(state: State, message: InstallSnapshot) -> None:
    """Take the state machine that we asked for, once it is complete."""
    whole = _gather(state, message)
    if whole is not None:
        state.renew(whole)
        _commit(state, whole.index)
        _hold(state, message, message.parts)


def _hold(state: State, message: InstallSnapshot, held: int) -> None:
    """Tell the leader how many parts we hold of its snapshot."""
    state.send(SnapshotHeld(state.config.me, message.source, state.term, message.snapshot.index, held))


def _gather(state: State, message: InstallSnapshot) -> Snapshot | None:
    """Return the snapshot where this was the part that lacked, else tell the leader what we hold of it."""
    index, gathering = message.snapshot.index, state.gathering
    if gathering is None or (gathering.term, gathering.index) != (message.term, index):
        gathering = state.gathering = SnapshotParts(message.term, index)
    whole = gathering.add(message)
    if whole is None:
        _hold(state, message, gathering.held)
    return whole


def _begin_catch_up(state: State) -> None:
    if not state.fenced and not state.is_new_group:
        state.set_hard_state(HardState(state.term, state.hard_state.vote, UNTIL_CAUGHT_UP))


def _catch_up(state: State, message: AppendEntries) -> None:
    """Learn what was committed, with our help perhaps, before our disk was lost; end the refill once it is here.

    The leader knows by now that we had nothing, or its message would not continue our log: so it counts nothing more on
    what we stored before, and the first that it tells will do: more is committed all the time.  What earlier leaders
    have committed is in every log that has an entry of its term.
    """
    if message.term > state.catch_up_target[0]:
        state.catch_up_target = (message.term, message.commit)
    regain_vote(state)


def _commit(state: State, index: int) -> None:
    state.commit = max(state.commit, index)
    regain_vote(state)


def regain_vote(state: State) -> None:
    """End the fence once the disk has all that it stands for.

    Not before: a ballot may be durable at once, and what was appended to the log only with the next sync.
    """
    if not state.fenced:
        return
    stored = state.acknowledged
    healed = state.memory_log.term_at(min(state.commit, stored)) >= state.hard_state.fence
    restored = (0, 0) < state.catch_up_target <= (state.memory_log.term_at(stored), stored)
    if healed or restored:
        state.catch_up_target = (0, 0)
        state.set_hard_state(HardState(state.term, state.hard_state.vote, 0))
