"""The leader's side: feeding followers and deciding what is committed.

Entries are sent when the embedder asks for what is ready, so that whatever was proposed together travels together.
"""

from __future__ import annotations

from refjs.raft.durable_state import NOBODY
from refjs.raft.encoding import encode_members
from refjs.raft.memory_log import UNKNOWN
from refjs.raft.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRejected,
    Entry,
    EntryKind,
    InstallSnapshot,
    SnapshotHeld,
    TimeoutNow,
)
from refjs.raft.progress import Mode, Progress
from refjs.raft.snapshot_transfer import SnapshotTransfer
from refjs.raft.state import Role, State
from refjs.storage.disk import DiskError
from refjs.types.units import ServerId, next_beat


def lead(state: State) -> None:
    """Begin the term that was won, with an entry of its own by which the earlier ones will commit."""
    state.role, state.leader = Role.LEADER, state.config.me
    state.votes = {}
    state.heartbeat_at = next_beat(state.now, state.config.heartbeat)
    state.quorum_at = next_beat(state.now, state.config.quorum_check) if state.config.quorum_check else 0
    next_index = state.memory_log.last_index + 1
    others = [peer for peer in state.members.now.everybody() if peer != state.config.me]
    state.progress = {peer: Progress(next_index, state.now) for peer in others}
    if state.memory_log.last_index == 0:  # a server that joins later, or lost its disk, learns the members from the log
        state.lead_began = append(state, EntryKind.PEERS, encode_members(state.members.now))
    else:
        state.lead_began = append(state, EntryKind.NOOP, b"")


def append(state: State, kind: EntryKind, data: bytes) -> int:
    """Put an entry of our own into the log; return its index."""
    index = state.memory_log.last_index + 1
    state.write(Entry(index, state.term, kind, data))
    if kind is EntryKind.PEERS:
        _track_members(state)
    if state.config.rules.ack_before_sync:  # else no server has stored it yet
        advance_commit(state)
    return index


def _track_members(state: State) -> None:
    """Feed exactly the members: who joins is fed from the base of our log on, who left no more."""
    known = state.progress
    state.progress = {}
    for peer in state.members.now.everybody():
        if peer != state.config.me:
            state.progress[peer] = known.get(peer) or Progress(state.memory_log.last_index, state.now)


def flush(state: State) -> None:
    """Send every follower what it lacks and may be sent now."""
    for peer, progress in state.progress.items():
        if progress.asked:
            _send_snapshot(state, progress)
        while progress.next <= state.memory_log.last_index and progress.ready(state.config.window):
            if not _send(state, peer, progress):
                break
        if progress.snapshot_transfer is not None:
            _send_parts(state, peer, progress.snapshot_transfer)
        if state.config.prompt_commit and _lacks_commit(state, progress):
            _send_beat(state, peer, progress)
    state.offered = None


def has_fed(state: State) -> bool:
    """Tell whether ``flush`` would send nothing: every follower was sent all there is, and waits for no snapshot."""
    last_index = state.memory_log.last_index
    for progress in state.progress.values():
        if progress.next <= last_index or progress.asked or progress.snapshot_transfer is not None:
            return False
        if state.config.prompt_commit and _lacks_commit(state, progress):
            return False
    return True


def _lacks_commit(state: State, progress: Progress) -> bool:
    """Tell whether a follower has stored more that is committed than it knows of."""
    return progress.mode is Mode.REPLICATE and min(state.commit, progress.match) > progress.commit_sent


def _send(state: State, peer: ServerId, progress: Progress) -> bool:
    """Send the next entries, or the snapshot where they are gone; tell whether there may be more to send."""
    prev_index = progress.next - 1
    prev_term = state.memory_log.term_at(prev_index)
    if prev_term == UNKNOWN or prev_index < state.memory_log.base_index:
        prev_term = _term_on_disk(state, prev_index)
        entries = [] if prev_term == UNKNOWN else state.store.read(progress.next, state.config.batch_bytes)
        if not entries:
            _send_snapshot(state, progress)
            return False
    else:
        entries = state.memory_log.batch(progress.next, state.config.batch_entries, state.config.batch_bytes)
    message = AppendEntries(state.config.me, peer, state.term, prev_index, prev_term, state.commit, entries)
    state.send(message)
    progress.commit_sent = state.commit
    progress.sent(entries[-1].index)
    return True


def _term_on_disk(state: State, index: int) -> int:
    """Return the term of an entry that is in memory no more, ``UNKNOWN`` where it is not on the disk either."""
    if index == 0:
        return 0
    if state.snapshot is not None and state.snapshot.index == index:
        return state.snapshot.term
    found = state.store.read(index, 0)
    return found[0].term if found else UNKNOWN


def _send_snapshot(state: State, progress: Progress) -> None:
    """Begin to send the snapshot, if there is one that can be sent, or say that it is wanted."""
    try:
        whole = state.whole()
    except DiskError:
        state.snapshot_wanted = True
    else:
        progress.install(SnapshotTransfer(whole, state.config.snapshot_part, renews=progress.asked))


def _send_parts(state: State, peer: ServerId, snapshot_transfer: SnapshotTransfer) -> None:
    """Send as much of a snapshot as may be under way."""
    for number in snapshot_transfer.take(state.config.snapshot_window):
        part = snapshot_transfer.part(number)
        state.send(InstallSnapshot(state.config.me, peer, state.term, part, number, snapshot_transfer.parts))


def _send_beat(state: State, peer: ServerId, progress: Progress) -> None:
    """Send no entries, but ask whether the log matches as far as was sent (anything matches index 0)."""
    prev_index = progress.next - 1
    prev_term = state.memory_log.term_at(prev_index)
    if prev_term == UNKNOWN or progress.mode is Mode.SNAPSHOT:
        prev_index = prev_term = 0
    commit = state.commit if prev_index else 0
    state.send(AppendEntries(state.config.me, peer, state.term, prev_index, prev_term, commit, []))
    progress.commit_sent = max(progress.commit_sent, min(commit, prev_index))


def beat(state: State) -> None:
    """Tell every follower that we lead, and try again what may have been lost."""
    state.heartbeat_at = next_beat(state.now, state.config.heartbeat)
    for peer, progress in state.progress.items():
        if progress.snapshot_transfer is not None:
            _look_after_snapshot(state, progress, progress.snapshot_transfer)
        if progress.mode is Mode.REPLICATE and progress.next <= state.memory_log.base_index:
            progress.probe(progress.match + 1)  # what it should have received by now is compacted
        if progress.mode is Mode.PROBE and progress.next <= state.memory_log.last_index:
            progress.waiting = False  # the probe that ``flush`` sends is the heartbeat
        else:
            _send_beat(state, peer, progress)


def _look_after_snapshot(state: State, progress: Progress, snapshot_transfer: SnapshotTransfer) -> None:
    """Send again what got lost of a snapshot; begin anew, with what there is by then, where no answer comes."""
    progress.beats += 1
    if progress.beats >= state.config.snapshot_beats:
        if state.now - progress.heard_at > 2 * state.config.heartbeat:
            progress.probe(progress.match + 1)
        else:
            progress.beats = 0
            snapshot_transfer.again()


def on_held(state: State, reply: SnapshotHeld) -> None:
    """Note how much of a snapshot a follower holds; ``flush`` sends the next parts."""
    progress = _progress(state, reply.source, reply.term)
    if progress is not None:
        progress.heard_at = state.now
        snapshot_transfer = progress.snapshot_transfer
        if snapshot_transfer is None:
            progress.asked = progress.asked or reply.index == 0
        elif snapshot_transfer.snapshot.index == reply.index and snapshot_transfer.answered(reply.held):
            progress.beats = 0
            if snapshot_transfer.renews and reply.held == snapshot_transfer.parts:
                progress.installed(progress.match, state.memory_log.base_index)


def on_accepted(state: State, reply: AppendAccepted) -> None:
    """Note that a follower has stored what we sent."""
    progress = _progress(state, reply.source, reply.term)
    if progress is None:
        return
    progress.heard_at, progress.fenced = state.now, reply.fenced
    snapshot_transfer = progress.snapshot_transfer
    if (
        snapshot_transfer is not None
        and not snapshot_transfer.renews
        and reply.match >= snapshot_transfer.snapshot.index
    ):
        progress.installed(reply.match, state.memory_log.base_index)
        advance_commit(state)
        if progress.next > state.memory_log.last_index:  # nothing follows that would say that this is all
            _send_beat(state, reply.source, progress)
    elif progress.accepted(reply.match):
        advance_commit(state)
    if state.transfer_to == reply.source:
        hand_over(state)


def on_rejected(state: State, reply: AppendRejected) -> None:
    """Note that a follower's log does not continue with what we sent, or that our term is over."""
    if reply.term > state.term:
        state.follow(reply.term, NOBODY)
        return
    progress = _progress(state, reply.source, reply.term)
    if progress is not None:
        progress.heard_at = state.now
        memory_log = state.memory_log
        hint = memory_log.agree_at(min(reply.hint_index, reply.prev_index), reply.hint_term)
        if hint == memory_log.base_index and memory_log.base_term > reply.hint_term:
            hint -= 1  # not even the base agrees: only the disk, or the snapshot, will do
        elif 0 < hint == reply.prev_index < memory_log.base_index:
            hint -= 1  # of what is in memory no more the terms are not compared here
        progress.rejected(reply.prev_index, hint)


def _progress(state: State, source: ServerId, term: int) -> Progress | None:
    """Return what we track of ``source``, or None where its answer is not for our leadership."""
    if term > state.term:
        state.follow(term, NOBODY)
    if term < state.term or state.role is not Role.LEADER:
        return None
    return state.progress.get(source)


def advance_commit(state: State) -> None:
    """Commit what a majority has stored, if it is of this term: then all before it is committed with it."""
    if state.role is not Role.LEADER or state.commit == state.memory_log.last_index:
        return
    stored = [progress.match for peer, progress in state.progress.items() if peer in state.members.peers]
    if state.config.me in state.members.peers:
        stored.append(state.acknowledged)
    stored.sort()
    index = stored[-state.members.quorum]
    if index <= state.commit:
        return
    if state.memory_log.term_at(index) == state.term or state.config.rules.count_old_terms:
        state.commit = index
        if state.members.last_change <= index and state.config.me not in state.members.peers:
            state.follow(state.term, NOBODY)  # we have led the group out of our own hands


def check_quorum(state: State) -> None:
    """Step down where no majority was heard of since the last check: another server may lead by now."""
    since = state.quorum_at - state.config.quorum_check
    state.quorum_at = next_beat(state.now, state.config.quorum_check)
    voters = [progress for peer, progress in state.progress.items() if peer in state.members.peers]
    heard = sum(1 for progress in voters if progress.heard_at >= since)
    if state.config.me in state.members.peers:
        heard += 1
    if heard < state.members.quorum:
        state.follow(state.term, NOBODY)


def hand_over(state: State) -> None:
    """Tell the chosen successor to campaign, as soon as it has everything."""
    progress = state.progress.get(state.transfer_to)
    if progress is not None and progress.match == state.memory_log.last_index:
        state.send(TimeoutNow(state.config.me, state.transfer_to, state.term))
