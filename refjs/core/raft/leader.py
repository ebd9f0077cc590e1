"""Leader rules: replicating the log to followers and advancing the commit index.

The leader sends entries only when the application calls ``Raft.ready``, so consecutive proposals are batched.
"""

from refjs.core.raft.durable_state import NOBODY
from refjs.core.raft.encoding import encode_members
from refjs.core.raft.memory_log import UNKNOWN
from refjs.core.raft.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRejected,
    Entry,
    EntryKind,
    InstallSnapshot,
    SnapshotHeld,
    TimeoutNow,
)
from refjs.core.raft.progress import Mode, Progress
from refjs.core.raft.snapshot_transfer import SnapshotTransfer
from refjs.core.raft.state import Role, State
from refjs.core.storage.disk import DiskError, Unreadable
from refjs.core.types.units import ServerId, next_beat


def lead(state: State) -> None:
    """Become leader, and append an entry in the new term so that entries from earlier terms can commit."""
    state.role, state.leader = Role.LEADER, state.config.me
    state.votes = {}
    state.heartbeat_at = next_beat(state.now, state.config.heartbeat)
    state.quorum_at = next_beat(state.now, state.config.quorum_check) if state.config.quorum_check else 0
    next_index = state.memory_log.last_index + 1
    others = [peer for peer in state.members.now.everybody() if peer != state.config.me]
    state.progress = {peer: Progress(next_index, state.now) for peer in others}
    # Put the group's membership in the first log entry, so that a new or wiped server can learn the membership from the
    # log.
    if state.memory_log.last_index == 0:
        state.lead_began = append_log_entry(state, EntryKind.PEERS, encode_members(state.members.now))
    else:
        state.lead_began = append_log_entry(state, EntryKind.NOOP, b"")


def append_log_entry(state: State, kind: EntryKind, data: bytes) -> int:
    """Append a new entry to the leader's log and return its index."""
    index = state.memory_log.last_index + 1
    state.write(Entry(index, state.term, kind, data))
    if kind is EntryKind.PEERS:
        _sync_progress_with_members(state)
    if state.acknowledged >= index:  # otherwise, the fsync of the entry advances the commit index
        advance_commit(state)
    return index


def _sync_progress_with_members(state: State) -> None:
    """Start tracking replication progress for new members, and stop tracking removed members."""
    known = state.progress
    state.progress = {}
    for peer in state.members.now.everybody():
        if peer != state.config.me:
            state.progress[peer] = known.get(peer) or Progress(state.memory_log.last_index, state.now)


def replicate_to_all_followers(state: State) -> None:
    """Send each follower its missing entries or snapshot chunks, as far as flow control allows."""
    window, window_bytes = state.config.window, state.config.window_bytes
    for peer, progress in state.progress.items():
        if progress.asked:
            _start_snapshot_transfer(state, progress)
        while progress.next <= state.memory_log.last_index and progress.can_send_entries(window, window_bytes):
            if not _replicate_to_follower(state, peer, progress):
                break
        if progress.snapshot_transfer is not None:
            _send_snapshot_chunks(state, peer, progress.snapshot_transfer)
        if state.config.prompt_commit and _needs_commit_index_update(state, progress):
            _send_heartbeat(state, peer, progress)
    state.offered = None


def has_nothing_to_send(state: State) -> bool:
    """Return whether ``replicate_to_all_followers`` has no entries, snapshot chunks or commit index updates to send."""
    last_index = state.memory_log.last_index
    for progress in state.progress.values():
        if progress.next <= last_index or progress.asked or progress.snapshot_transfer is not None:
            return False
        if state.config.prompt_commit and _needs_commit_index_update(state, progress):
            return False
    return True


def _needs_commit_index_update(state: State, progress: Progress) -> bool:
    """Return whether a follower has stored committed entries but has not been sent their commit index."""
    return progress.mode is Mode.REPLICATE and min(state.commit, progress.match) > progress.commit_sent


def send_commit_notices(state: State) -> bool:
    """Send the commit index to each follower that got committed entries without it. Return whether there was one."""
    has_sent = False
    for peer, progress in state.progress.items():
        is_uninformed = progress.mode is Mode.REPLICATE and min(state.commit, progress.next - 1) > progress.commit_sent
        # After a compacted entry, a heartbeat carries no commit index.
        if is_uninformed and state.memory_log.term_at(progress.next - 1) != UNKNOWN:
            _send_heartbeat(state, peer, progress)
            has_sent = True
    return has_sent


def _replicate_to_follower(state: State, peer: ServerId, progress: Progress) -> bool:
    """Send a follower the next batch of entries, or start a snapshot transfer if the entries were compacted.

    Return whether the leader may send the follower another batch.
    """
    prev_index = progress.next - 1
    prev_term = state.memory_log.term_at(prev_index)
    if prev_term == UNKNOWN or prev_index < state.memory_log.base_index:
        prev_term = _read_entry_term_from_disk(state, prev_index)
        entries = [] if prev_term == UNKNOWN else _read_entries(state, progress.next, state.config.batch_bytes)
        if not entries:
            _start_snapshot_transfer(state, progress)
            return False
    else:
        entries = state.memory_log.batch(progress.next, state.config.batch_entries, state.config.batch_bytes)
    message = AppendEntries(state.config.me, peer, state.term, prev_index, prev_term, state.commit, entries)
    state.send(message)
    progress.commit_sent = state.commit
    size = len(entries[0].data)
    progress.sent(entries[-1].index, size if size > state.config.batch_bytes else 0)
    return True


def _read_entry_term_from_disk(state: State, index: int) -> int:
    """Return the term of an entry that is no longer in memory, or ``UNKNOWN`` if it is not on disk either."""
    if index == 0:
        return 0
    if state.snapshot is not None and state.snapshot.index == index:
        return state.snapshot.term
    found = _read_entries(state, index, 0)
    return found[0].term if found else UNKNOWN


def _read_entries(state: State, first: int, size: int) -> list[Entry]:
    """Return stored entries, or none if the disk fails the read. The follower then gets a snapshot instead."""
    try:
        return state.store.read(first, size)
    except Unreadable:
        return []


def _start_snapshot_transfer(state: State, progress: Progress) -> None:
    """Start a snapshot transfer, or set ``snapshot_wanted`` if no snapshot can be sent."""
    try:
        whole = state.whole()
    except DiskError:
        state.snapshot_wanted = True
    else:
        progress.become_snapshot(SnapshotTransfer(whole, state.config.snapshot_part, renews=progress.asked))


def _send_snapshot_chunks(state: State, peer: ServerId, snapshot_transfer: SnapshotTransfer) -> None:
    """Send as many snapshot chunks as the flow control window allows."""
    for number in snapshot_transfer.next_chunks_to_send(state.config.snapshot_window):
        part = snapshot_transfer.part(number)
        state.send(InstallSnapshot(state.config.me, peer, state.term, part, number, snapshot_transfer.parts))


def _send_heartbeat(state: State, peer: ServerId, progress: Progress) -> None:
    """Send an empty AppendEntries message, which checks that the follower has all entries sent so far.

    If the previous entry was compacted or a snapshot is in flight, the heartbeat uses a previous index of 0, which
    matches every log.
    """
    prev_index = progress.next - 1
    prev_term = state.memory_log.term_at(prev_index)
    if prev_term == UNKNOWN or progress.mode is Mode.SNAPSHOT:
        prev_index = prev_term = 0
    commit = state.commit if prev_index else 0
    state.send(AppendEntries(state.config.me, peer, state.term, prev_index, prev_term, commit, []))
    progress.commit_sent = max(progress.commit_sent, min(commit, prev_index))


def send_heartbeats(state: State) -> None:
    """Send a heartbeat to every follower, and retry messages that may have been lost."""
    state.heartbeat_at = next_beat(state.now, state.config.heartbeat)
    for peer, progress in state.progress.items():
        if progress.snapshot_transfer is not None:
            _look_after_snapshot(state, progress, progress.snapshot_transfer)
        if progress.mode is Mode.REPLICATE and progress.next <= state.memory_log.base_index:
            progress.become_probe(progress.match + 1)  # the entries that the follower needs have been compacted
        if progress.mode is Mode.PROBE and progress.next <= state.memory_log.last_index:
            progress.waiting = False  # ``replicate_to_all_followers`` sends a probe, which serves as the heartbeat
        else:
            _send_heartbeat(state, peer, progress)


def _look_after_snapshot(state: State, progress: Progress, snapshot_transfer: SnapshotTransfer) -> None:
    """Resend the unacknowledged chunks of a stalled snapshot transfer.

    If the follower has stopped responding, abandon the transfer so that a later attempt uses the latest snapshot.
    """
    progress.beats += 1
    if progress.beats >= state.config.snapshot_beats:
        if state.now - progress.heard_at > 2 * state.config.heartbeat:
            progress.become_probe(progress.match + 1)
        else:
            progress.beats = 0
            snapshot_transfer.again()


def on_snapshot_progress(state: State, reply: SnapshotHeld) -> None:
    """Record how many snapshot chunks a follower has received. ``replicate_to_all_followers`` sends more."""
    progress = _check_term_and_get_progress(state, reply.source, reply.term)
    if progress is not None:
        progress.heard_at = state.now
        snapshot_transfer = progress.snapshot_transfer
        if snapshot_transfer is None:
            progress.asked = progress.asked or reply.index == 0
        elif snapshot_transfer.snapshot.index == reply.index and snapshot_transfer.record_received_chunks(reply.held):
            progress.beats = 0
            if snapshot_transfer.renews and reply.held == snapshot_transfer.parts:
                progress.note_snapshot_installed(progress.match, state.memory_log.base_index)


def on_append_accepted(state: State, reply: AppendAccepted) -> None:
    """Handle a follower's acknowledgement that it has stored entries or a snapshot."""
    progress = _check_term_and_get_progress(state, reply.source, reply.term)
    if progress is None:
        return
    progress.heard_at, progress.fenced = state.now, reply.fenced
    snapshot_transfer = progress.snapshot_transfer
    if (
        snapshot_transfer is not None
        and not snapshot_transfer.renews
        and reply.match >= snapshot_transfer.snapshot.index
    ):
        progress.note_snapshot_installed(reply.match, state.memory_log.base_index)
        advance_commit(state)
        # The leader has no entries after the snapshot, so send a heartbeat to show the follower that it has caught up.
        if progress.next > state.memory_log.last_index:
            _send_heartbeat(state, reply.source, progress)
    elif progress.advance_match_index(reply.match):
        advance_commit(state)
    if state.transfer_to == reply.source:
        hand_over(state)


def on_rejected(state: State, reply: AppendRejected) -> None:
    """Handle a rejected AppendEntries message, which indicates a log mismatch or a newer term."""
    if reply.term > state.term:
        state.follow(reply.term, NOBODY)
        return
    progress = _check_term_and_get_progress(state, reply.source, reply.term)
    if progress is not None:
        progress.heard_at = state.now
        memory_log = state.memory_log
        hint = memory_log.agree_at(min(reply.hint_index, reply.prev_index), reply.hint_term)
        if hint == memory_log.base_index and memory_log.base_term > reply.hint_term:
            hint -= 1  # the logs conflict even at the base index, so older entries or a snapshot are needed
        elif 0 < hint == reply.prev_index < memory_log.base_index:
            hint -= 1  # the entry is no longer in memory, so step back without comparing terms
        progress.rejected(reply.prev_index, hint)


def _check_term_and_get_progress(state: State, source: ServerId, term: int) -> Progress | None:
    """Return the replication progress of the follower ``source``, or None if its response must be ignored.

    A follower's response is processed only if this server is the leader of the response's term. A response with a
    higher term makes this server step down.
    """
    if term > state.term:
        state.follow(term, NOBODY)
    if term < state.term or state.role is not Role.LEADER:
        return None
    return state.progress.get(source)


def advance_commit(state: State) -> None:
    """Advance the commit index to the last entry stored on a quorum, if that entry is from the current term.

    Committing an entry also commits all earlier entries (paper, 5.4.2).
    """
    if state.role is not Role.LEADER or state.commit == state.memory_log.last_index:
        return
    stored = [progress.match for peer, progress in state.progress.items() if peer in state.members.peers]
    if state.config.me in state.members.peers:
        stored.append(state.acknowledged)
    stored.sort()
    index = stored[-state.members.quorum]
    if index <= state.commit:
        return
    if state.may_commit_by_counting(index):
        state.commit = index
        if state.members.last_change <= index and state.config.me not in state.members.peers:
            state.follow(state.term, NOBODY)  # the leader's own removal has committed, so it steps down


def check_quorum(state: State) -> None:
    """Step down if no quorum has responded since the last check, because another leader may have been elected."""
    since = state.quorum_at - state.config.quorum_check
    state.quorum_at = next_beat(state.now, state.config.quorum_check)
    voters = [progress for peer, progress in state.progress.items() if peer in state.members.peers]
    heard = sum(1 for progress in voters if progress.heard_at >= since)
    if state.config.me in state.members.peers:
        heard += 1
    if heard < state.members.quorum:
        state.follow(state.term, NOBODY)


def hand_over(state: State) -> None:
    """Send TimeoutNow to the target of a leadership transfer once the target's log is up to date."""
    progress = state.progress.get(state.transfer_to)
    if progress is not None and progress.match == state.memory_log.last_index:
        state.send(TimeoutNow(state.config.me, state.transfer_to, state.term))
