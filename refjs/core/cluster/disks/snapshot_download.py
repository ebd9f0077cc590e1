"""Brings a follower up to date with a snapshot that it fetches in parts (docs/decisions/0035).

The leader's ``InstallSnapshot`` only announces the snapshot. The follower holds that message back, and builds a
checkpoint of its own from the parts (``replica.snapshot_parts``). It then gives Raft the message with that checkpoint
as its data. To Raft, this is a message that the network has delayed, so none of Raft's rules change.
"""

from functools import partial
from typing import Final

from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import ClusterLogs
from refjs.core.cluster.groups.part_window import PartWindow
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.groups.replica_work import IN_PARTS, Download, Topic
from refjs.core.cluster.recovery.damaged_logs import read_surviving_bodies
from refjs.core.cluster.recovery.message_repair import read_body_or_repair
from refjs.core.cluster.routes.messages import ReplicaNote
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.raft.follower import needs_snapshot
from refjs.core.raft.messages import InstallSnapshot, Snapshot
from refjs.core.raft.snapshot_offers import cancel_snapshot, list_snapshots_in_flight, offer_snapshot
from refjs.core.replica.snapshot_parts import Position, SnapshotBuilder, SnapshotSource
from refjs.core.storage.body_store import DamagedPage, LostBodyError, UnreadableMessage
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.stream.store import MessageStore
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND, Nanos, Seq, ServerId

_PATIENCE_MIN: Final[Nanos] = SECOND
_PATIENCE_MAX: Final[Nanos] = 8 * SECOND
"""The wait for a part doubles after each attempt, so that repeated parts do not flood a slow link."""
_IDLE_MAX: Final[Nanos] = 20 * SECOND
"""A snapshot that no follower has read for this long is dropped, because it keeps unused segments on disk."""


# -- the leader -------------------------------------------------------------------------------------------------------


def announce_snapshot(logs: ClusterLogs, group: Group, host: StreamHost) -> None:
    """Announce a snapshot. It is taken only when a follower asks for it, because the follower may be down."""
    if group.work.wants_source:
        _create_snapshot_source(logs, group, host)
    offer_snapshot(group.raft, IN_PARTS)
    group.work.has_announced = True
    group.schedule_processing()


def _create_snapshot_source(logs: ClusterLogs, group: Group, host: StreamHost) -> None:
    applied, work = group.raft.state.applied, group.work
    work.wants_source = False
    if applied not in work.sources:
        group.compact_to_index_snapshot(host.replica, host.replica.stream.store.bytes)
        work.sources[applied] = SnapshotSource(host.replica), logs.now
        group.stream_body_store.segments.usage.prevent_deletion()


def record_part_request(logs: ClusterLogs, group: Group, host: StreamHost, note: ReplicaNote) -> None:
    """Record which part of a snapshot a follower needs next. ``send_snapshot_parts`` answers the request."""
    raft, work = group.raft, group.work
    term, index, held, seq, offset = Reader(note.body).u64s()
    if term != raft.term or index not in list_snapshots_in_flight(raft) or group.state_health is ReplicaHealth.BROKEN:
        return
    if index == raft.state.applied:
        _create_snapshot_source(logs, group, host)
    if index not in work.sources:  # The stream has changed since the announcement.
        work.wants_source = True
        cancel_snapshot(raft, index)
        group.schedule_processing()
        return
    work.sources[index] = work.sources[index][0], logs.now
    window = work.windows.get(note.sender)
    if window is None or (window.term, window.index) != (term, index):
        window = work.windows[note.sender] = PartWindow(term, index, raft.state.config.heartbeat)
    window.record_request(Position(held, seq, offset), logs.now)


def send_snapshot_parts(logs: ClusterLogs, group: Group, host: StreamHost) -> None:
    """Send each follower one part, if its window has room. Further parts follow in the next turns."""
    raft, work = group.raft, group.work
    for follower, window in list(work.windows.items()):
        if window.term != raft.term or group.state_health is ReplicaHealth.BROKEN:
            del work.windows[follower]
            continue
        try:
            _send_next_part(logs, group, host, follower, window)
        except UnreadableMessage as error:  # The follower repeats its request.
            del work.windows[follower]
            host.engine.hooks.await_message(error)
        else:
            if window.find_part_to_send() is not None:
                work.is_due = work.has_more = True


def _send_next_part(logs: ClusterLogs, group: Group, host: StreamHost, follower: ServerId, window: PartWindow) -> None:
    position, config, writer = window.find_part_to_send(), group.raft.state.config, Writer()
    if position is None:
        return
    part, following = group.work.sources[window.index][0].read_part(
        position, config.snapshot_part * config.snapshot_window, partial(read_body_or_repair, logs, group, host)
    )
    writer.blob(_encode_position(window.term, window.index, position))
    writer.write_raw_bytes(part)
    logs.send(follower, group, Topic.PART, writer.to_bytes())
    window.record_sent(position, following, logs.now)


def _encode_position(term: int, index: int, position: Position) -> bytes:
    """Encode the request for a part. The part itself begins with the same bytes."""
    writer = Writer()
    writer.u64s([term, index, *position])
    return writer.to_bytes()


def drop_unused_snapshots(group: Group, now: Nanos = 0) -> None:
    """Drop the leader's snapshots that are finished or idle at ``now``. Without ``now``, drop all of them."""
    work, in_flight = group.work, list_snapshots_in_flight(group.raft)
    for index, (_, read_at) in list(work.sources.items()):
        if not now or index not in in_flight or now - read_at > _IDLE_MAX:
            del work.sources[index]
            work.windows = {follower: each for follower, each in work.windows.items() if each.index != index}
            if not work.sources:
                group.stream_body_store.segments.usage.allow_deletion()
            if not now and index in in_flight:
                work.wants_source = True
                cancel_snapshot(group.raft, index)
                group.schedule_processing()


# -- the follower -----------------------------------------------------------------------------------------------------


def abandon_download(group: Group) -> None:
    """Discard the fetched parts, because the replica is about to change in another way."""
    download, group.work.download = group.work.download, None
    if download is not None:
        group.stream_body_store.roll_back_to_snapshot(download.checkpoint)


def start_or_retry_download(logs: ClusterLogs, group: Group, host: StreamHost) -> None:
    """Start fetching the snapshot that the leader has announced, or ask again for a part that has not arrived."""
    raft, work, offer = group.raft, group.work, group.work.offer
    if offer is None:
        return
    if not needs_snapshot(raft.state, offer):  # Raft ignores the data, and tells the leader to stop.
        work.offer = None
        raft.step(offer, logs.now)
        group.schedule_processing()
        return
    if work.download is None and not raft.has_unapplied_entries():
        # After a restart, the log may have committed entries that are not applied yet. They need not be fetched again.
        group.learn_commit_from_journal()
    if raft.has_unapplied_entries():
        work.is_due = True
        return
    if work.download is not None and work.download.index > offer.snapshot.index:
        abandon_download(group)  # The builder may have removed messages that an older snapshot still has.
    download = work.download or _begin_download(group, host, reuses_messages=True)
    if download.index != offer.snapshot.index:
        download.builder.resume_with_newer_snapshot()
        download.index, download.ask_at, download.patience = offer.snapshot.index, 0, _PATIENCE_MIN
    if logs.now >= download.ask_at:
        download.ask_at, download.patience = logs.now + download.patience, min(2 * download.patience, _PATIENCE_MAX)
        logs.send(offer.source, group, Topic.PART_REQUEST, _encode_part_request(offer, download))


def _begin_download(group: Group, host: StreamHost, *, reuses_messages: bool) -> Download:
    bodies, replica, checkpoint = group.stream_body_store, host.replica, b""
    # The checkpoint ends the journal that gives these messages their sequences.
    survivors = read_surviving_bodies(group, derives=replica.stream.can_read_or_rewrite_bodies())
    if group.state_health is not ReplicaHealth.BROKEN and group.raft.state.applied:
        checkpoint = group.compact_to_index_snapshot(replica, replica.stream.store.bytes)
    bodies.is_shared = True
    store = bodies.clone_store_from_snapshot(checkpoint, replica.profile) if checkpoint and reuses_messages else None
    if store is None or not len(store) or store.lost:
        bodies.mark_all_unused()  # The files stay until the next checkpoint, because the current one refers to them.
        store = MessageStore(replica.stream.config.storage, 0, bodies)
    download = group.work.download = Download(SnapshotBuilder(store, bodies.stream_bodies), checkpoint, survivors)
    return download


def _encode_part_request(offer: InstallSnapshot, download: Download) -> bytes:
    return _encode_position(offer.term, offer.snapshot.index, download.builder.position)


def _find_local_message_body(
    logs: ClusterLogs, group: Group, host: StreamHost, survivors: dict[Seq, bytes], seq: Seq
) -> bytes | None:
    """Return the follower's copy of a body that the leader cannot read."""
    body = read_body_or_repair(logs, group, host, seq)
    return survivors.get(seq) if body is None else body


def receive_snapshot_part(logs: ClusterLogs, group: Group, host: StreamHost, note: ReplicaNote) -> None:
    """Store a part from the leader, and install the snapshot after its last part."""
    offer, download, reader = group.work.offer, group.work.download, Reader(note.body)
    if offer is None or download is None or download.index != offer.snapshot.index:
        return
    if reader.blob() != _encode_part_request(offer, download) or not needs_snapshot(group.raft.state, offer):
        return
    builder, bodies = download.builder, group.stream_body_store
    download.ask_at, download.patience = 0, _PATIENCE_MIN
    try:
        builder.apply_part(
            reader.read_remaining(), partial(_find_local_message_body, logs, group, host, download.survivors)
        )
        bodies.rotate_segment_if_full()
        if not builder.is_complete:
            return
        state = bodies.save_downloaded_snapshot(builder.store, builder.finish(), group.raft.state.applied)
    except (CorruptData, LostBodyError, DamagedPage) as error:
        logs.queue_group_log_line(group, Level.WARN, f"{error}; fetching all messages from the leader")
        abandon_download(group)
        _begin_download(group, host, reuses_messages=False)
        return
    head, group.work.offer, group.work.download = offer.snapshot, None, None
    snapshot = Snapshot(head.index, head.term, head.members, state)
    group.raft.step(InstallSnapshot(offer.source, offer.target, offer.term, snapshot), logs.now)
    if not group.raft.halted:
        bodies.finish_index_snapshot()
    group.schedule_processing()
