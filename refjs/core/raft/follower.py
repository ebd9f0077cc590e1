"""Follower rules: accepting the leader's entries and snapshots, and recovering from data loss.

A server that may have lost acknowledged entries is *fenced*, which restricts its role in elections. A server is fenced
if its log is damaged or if it restarts with an empty disk.

**Damaged log.** A server with a gap in its log cannot know which entries it has acknowledged. A server with a damaged
log therefore moves to a new term, and it neither votes nor starts elections until its log is restored. Because the
damaged server does not vote, any later leader is elected by servers with intact logs and has every committed entry. The
damaged server regains its vote once it has stored a committed entry from the term that it moved to, or from a later
term. A log that contains a committed entry also contains all earlier committed entries.

**Empty disk.** A server that restarts with an empty disk has no record of its earlier acknowledgements. A server with
an empty log must therefore *catch up* if its group already has committed entries. The leader's commit index becomes the
server's catch-up target. Until its log reaches the catch-up target, the server starts no elections and votes only for
candidates whose logs reach the target. If a partly restored server could vote freely, it could help to elect a
candidate that lacks committed entries. If a server could not vote at all while catching up, the group might be unable
to replace a failed leader.

The leader itself may be out of date. The server therefore acknowledges no uncommitted entry until the other voters have
confirmed the leader's term (see ``term_inquiry``).

A founding member of a new group has lost no entries, so it keeps its vote even if the leader's first message arrives
late.
"""

from refjs.core.raft.durable_state import UNTIL_CAUGHT_UP, HardState
from refjs.core.raft.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRejected,
    InstallSnapshot,
    Message,
    Snapshot,
    SnapshotHeld,
    VoteReply,
)
from refjs.core.raft.snapshot_transfer import SnapshotParts
from refjs.core.raft.state import Role, State
from refjs.core.raft.term_inquiry import ask_for_terms, is_term_confirmed_by_voters, must_confirm_term, note_peer_term
from refjs.core.types.units import ServerId


def on_append(state: State, message: AppendEntries) -> None:
    """Handle an AppendEntries message, which carries log entries or serves as a heartbeat."""
    if not _accept_leader(state, message, message.prev_index):
        return
    memory_log = state.memory_log
    if memory_log.last_index == 0 and _may_lack_committed_entries(state, message):
        _fence_until_caught_up(state)
    if memory_log.base_index <= message.prev_index and memory_log.term_at(message.prev_index) != message.prev_term:
        hint = memory_log.agree_at(message.prev_index, message.prev_term)
        _send_append_rejected(state, message.source, message.prev_index, hint)
        return
    _take_entries(state, message)
    match = message.prev_index + len(message.entries)
    _advance_commit(state, min(message.commit, match))
    if state.hard_state.fence == UNTIL_CAUGHT_UP:
        match = _catch_up(state, message, match)
    _send_append_accepted(state, message.source, match)


def _may_lack_committed_entries(state: State, message: AppendEntries) -> bool:
    """Return whether the group may have committed entries that a server with an empty log lacks after ``message``."""
    if message.commit > (0 if message.prev_index else len(message.entries)):
        return True
    if message.prev_index or not message.entries or not state.config.rules.guard_empty_votes:
        return False
    # The sender may be a former leader, whose commit index is out of date. The group is certainly new only if this
    # server voted for the sender and the sender wrote the first entry, because that election was unanimous.
    return state.hard_state.vote != message.source or message.entries[0].term != message.term


def _accept_leader(state: State, message: Message, index: int) -> bool:
    """Accept the sender as leader unless its term is stale, and return whether to process the message."""
    if message.term < state.term:
        _send_append_rejected(state, message.source, index, 0)
        return False
    if message.term == state.term and state.role is Role.LEADER:
        return False  # two leaders in one term are possible only if a Raft rule is disabled
    state.follow(message.term, message.source)
    state.heard_at = state.now
    return True


def _send_append_accepted(state: State, leader: ServerId, match: int) -> None:
    accepted = AppendAccepted(state.config.me, leader, state.term, match, fenced=state.fenced)
    state.send_when_stored(accepted, match)


def _send_append_rejected(state: State, leader: ServerId, prev_index: int, hint: int) -> None:
    state.send(AppendRejected(state.config.me, leader, state.term, prev_index, hint, state.memory_log.term_at(hint)))


def _take_entries(state: State, message: AppendEntries) -> None:
    """Append the leader's entries, replacing any conflicting entries in the local log.

    If no entry conflicts, local entries beyond the end of the message are kept.
    """
    for entry in message.entries:
        if entry.index <= state.memory_log.base_index:
            continue
        if entry.index <= state.memory_log.last_index:
            if state.memory_log.term_at(entry.index) == entry.term:
                continue
            state.cut_from(entry.index)
        state.write(entry)


def find_contradicted_commit(state: State, message: AppendEntries) -> int:
    """Return the index of the first committed entry that differs from an entry that ``on_append`` would accept, or 0.

    Raft rules this out, unless other servers have lost durable data without noticing it.
    """
    memory_log = state.memory_log
    if message.prev_index >= state.commit or message.term < state.term:
        return 0
    if message.term == state.term and state.role is Role.LEADER:
        return 0
    if memory_log.base_index <= message.prev_index and memory_log.term_at(message.prev_index) != message.prev_term:
        return 0
    for entry in message.entries:
        if memory_log.base_index <= entry.index <= state.commit and memory_log.term_at(entry.index) != entry.term:
            return entry.index
    return 0


def on_snapshot(state: State, message: InstallSnapshot) -> None:
    """Handle a snapshot chunk, which the leader sends if it has compacted entries that this follower needs."""
    snapshot = message.snapshot
    if not _accept_leader(state, message, snapshot.index):
        return
    if state.memory_log.last_index == 0:
        _fence_until_caught_up(state)
    agrees = state.memory_log.term_at(snapshot.index) == snapshot.term
    if state.renewing and agrees and snapshot.index >= state.applied:
        _receive_requested_snapshot(state, message)
        return
    if snapshot.index > state.commit:
        if not agrees:
            whole = _store_snapshot_chunk(state, message)
            if whole is None:
                return
            is_requested = state.renewing
            state.restore(whole)
            if is_requested:  # The leader ends a requested transfer only after the last chunk is acknowledged.
                _ack_snapshot_chunks(state, message, message.parts)
        _advance_commit(state, snapshot.index)
    else:  # This follower does not need the snapshot. Acknowledge all chunks so that the leader stops sending them.
        _ack_snapshot_chunks(state, message, message.parts)
    _send_append_accepted(state, message.source, snapshot.index)


def needs_snapshot(state: State, message: InstallSnapshot) -> bool:
    """Return whether ``on_snapshot`` would use the data of ``message``."""
    snapshot = message.snapshot
    if message.term < state.term or (message.term == state.term and state.role is Role.LEADER):
        return False
    if state.memory_log.term_at(snapshot.index) == snapshot.term:
        return state.renewing and snapshot.index >= state.applied
    return snapshot.index > state.commit


def _receive_requested_snapshot(state: State, message: InstallSnapshot) -> None:
    """Collect a chunk of a requested snapshot, and replace the state machine once all chunks have arrived."""
    whole = _store_snapshot_chunk(state, message)
    if whole is not None:
        state.renew(whole)
        _advance_commit(state, whole.index)
        _ack_snapshot_chunks(state, message, message.parts)


def _ack_snapshot_chunks(state: State, message: InstallSnapshot, held: int) -> None:
    """Report to the leader how many chunks of its snapshot this follower has received."""
    state.send(SnapshotHeld(state.config.me, message.source, state.term, message.snapshot.index, held))


def _store_snapshot_chunk(state: State, message: InstallSnapshot) -> Snapshot | None:
    """Store a snapshot chunk, and return the snapshot if it is now complete.

    If chunks are still missing, report the progress to the leader and return None.
    """
    index, gathering = message.snapshot.index, state.gathering
    if gathering is None or (gathering.term, gathering.index) != (message.term, index):
        gathering = state.gathering = SnapshotParts(message.term, index)
    whole = gathering.add(message)
    if whole is None:
        _ack_snapshot_chunks(state, message, gathering.held)
    return whole


def _fence_until_caught_up(state: State) -> None:
    if not state.fenced and not state.is_new_group:
        state.set_hard_state(HardState(state.term, state.hard_state.vote, UNTIL_CAUGHT_UP))


def _catch_up(state: State, message: AppendEntries, match: int) -> int:
    """Record how far this server must catch up after a disk loss, and return the index that it may acknowledge.

    The catch-up target must cover every entry that this server may have helped to commit before it lost its disk. When
    an AppendEntries message matches the rebuilt log, the leader has already detected the data loss and no longer counts
    the follower's old acknowledgements. The first commit index that the leader sends is therefore a sufficient catch-up
    target, even though the commit index keeps rising. Any log with an entry from the current leader's term also
    contains all entries that earlier leaders committed.
    """
    if not match:
        return 0
    if message.term > state.catch_up_target[0]:
        state.catch_up_target, state.catch_up_leader = (message.term, message.commit), message.source
    note_peer_term(state, message.source, message.term, has_lost_data=False)
    if not is_term_confirmed_by_voters(state, message.term):
        ask_for_terms(state)
        return min(match, state.commit)
    regain_vote(state)
    return match


def on_term_report(state: State, reply: VoteReply) -> None:
    """Record the term that a voter reports. Once enough voters confirm the leader, acknowledge the stored entries."""
    if reply.granted or not must_confirm_term(state):
        return
    was_confirmed = is_term_confirmed_by_voters(state, state.term)
    note_peer_term(state, reply.source, reply.term, has_lost_data=reply.empty)
    if was_confirmed or not is_term_confirmed_by_voters(state, state.term):
        return
    regain_vote(state)
    # A log that ends with an entry of the leader's term is a prefix of the leader's log.
    if state.leader and state.memory_log.last_term == state.term:
        _send_append_accepted(state, state.leader, state.memory_log.last_index)


def _advance_commit(state: State, index: int) -> None:
    state.commit = max(state.commit, index)
    regain_vote(state)


def regain_vote(state: State) -> None:
    """Restore the voting rights of a server that lost data, once the recovered entries are durable.

    Restoring the vote before the recovered entries are fsynced would be unsafe. A power failure could then preserve the
    server's right to vote but lose the recovered entries.
    """
    if not state.fenced:
        return
    stored = state.acknowledged
    healed = state.memory_log.term_at(min(state.commit, stored)) >= state.hard_state.fence
    restored = (0, 0) < state.catch_up_target <= (state.memory_log.term_at(stored), stored)
    if healed or (restored and is_term_confirmed_by_voters(state, state.catch_up_target[0])):
        state.catch_up_target, state.reported_terms = (0, 0), {}
        state.set_hard_state(HardState(state.term, state.hard_state.vote, 0))
