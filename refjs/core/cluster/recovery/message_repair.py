"""Repairs a replica that cannot read some of its messages, by fetching them from the other replicas.

A message never changes, so any replica can supply it, and the repair needs no Raft entry. The replica asks for the
unreadable messages of one damaged segment, moves the segment's other messages out, and deletes the file.

A message is lost only after every other replica has answered that it has no readable copy. The leader then removes the
message with a ``MessageLost`` entry. While a replica is down, the message is neither delivered nor skipped.
"""

from itertools import islice
from typing import Final

from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import ClusterLogs
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.groups.replica_work import Topic
from refjs.core.cluster.recovery.salvage import salvage_broken_leader
from refjs.core.cluster.routes.messages import ReplicaNote
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.raft.durable_state import NO_PAST
from refjs.core.replica.damaged_state import format_ranges
from refjs.core.storage.body_store import DamagedPage, UnreadableMessage
from refjs.core.storage.codec import Reader, Writer
from refjs.core.storage.log_segments import IN_ENTRY
from refjs.core.stream import compaction, paging
from refjs.core.stream.entries import MessageLost
from refjs.core.stream.store import MessageStore
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND, Nanos, Seq, ServerId

_ASKED_MAX: Final = 1024
"""The number of messages in one request."""
_PATIENCE: Final[Nanos] = SECOND


def read_body_or_repair(logs: ClusterLogs, group: Group, host: StreamHost, seq: Seq) -> bytes | None:
    """Return the body of a message of this replica, or None. If the body is damaged, its repair begins.

    Raise ``UnreadableMessage`` if the disk fails the read, because this replica may then still have the message.
    """
    try:
        message = (host.replica.stream.store if group.work.remains is None else group.work.remains).get(seq)
    except DamagedPage as error:
        logs.mark_damaged(group, str(error), ReplicaHealth.BROKEN)
        return None
    loss = None if message is None else message.find_loss()
    if loss is not None:
        logs.start_segment_repair(group, host.replica, loss.seq)
    return None if message is None or loss is not None else message.body


def continue_repair(logs: ClusterLogs, group: Group, host: StreamHost) -> None:
    """Do the next step of repairing an ``INCOMPLETE`` replica."""
    work, store = group.work, host.replica.stream.store
    assert store.pages is not None
    paging.spill_to_disk(store)
    segment = next(iter(work.damaged_segments), 0)
    if segment and not work.damaged_segments[segment]:
        work.damaged_segments[segment], work.ask_at = True, 0
        seqs = compaction.seqs_in_segment(store, segment)
        work.unreadable |= {seq: set() for seq in seqs if not _is_readable(store, seq)}
    if not work.unreadable:
        work.unreadable = {seq: set() for seq in islice(store.pages.missing, _ASKED_MAX)}
    asked = list(islice(work.unreadable, _ASKED_MAX))
    # The disk may read a message again that it had failed to read.
    removed = [seq for seq in asked if seq not in store or (logs.now >= work.ask_at and _is_readable(store, seq))]
    for seq in removed:
        del work.unreadable[seq]
    if removed:
        host.resume_after_unreadable_message()
        work.is_due, work.has_more, work.ask_at = True, True, 0
    elif asked:
        work.is_due = True
        _request_bodies_if_due(logs, group, asked)
    else:
        _evacuate_damaged_segment(group, host, segment)


def _is_readable(store: MessageStore, seq: Seq) -> bool:
    message = store.get_existing_message(seq)
    try:
        return message.location != 0 and message.find_loss() is None
    except UnreadableMessage:
        return False


def _is_damaged(store: MessageStore, seq: Seq) -> bool:
    """Return whether this replica has no body for a message, or has read one that fails its checksum."""
    message = store.get_existing_message(seq)
    try:
        return message.location == 0 or message.find_loss() is not None
    except UnreadableMessage:
        return False


def _request_bodies_if_due(logs: ClusterLogs, group: Group, seqs: list[Seq]) -> None:
    if logs.now >= group.work.ask_at:
        group.work.ask_at, writer = logs.now + _PATIENCE, Writer()
        writer.u64s(seqs)
        for peer in group.other_members():
            logs.send(peer, group, Topic.BODY_REQUEST, writer.to_bytes())


def _evacuate_damaged_segment(group: Group, host: StreamHost, segment: int) -> None:
    """Move everything out of a damaged segment, and write a checkpoint that no longer needs it."""
    work = group.work
    if segment:
        del work.damaged_segments[segment]
        compaction.empty_segment(host.replica.stream.store, segment)
    group.compact_to_index_snapshot(host.replica, NO_PAST)
    group.stream_body_store.segments.remove_unused()
    if work.damaged_segments:
        work.is_due = work.has_more = True
    else:
        group.state_health = ReplicaHealth.WHOLE


def answer_body_request(logs: ClusterLogs, group: Group, host: StreamHost, note: ReplicaNote) -> None:
    """Answer another replica's request for messages."""
    found, lacking, size = dict[Seq, bytes](), list[Seq](), 0
    for seq in Reader(note.body).u64s():
        try:
            body = read_body_or_repair(logs, group, host, seq)
        except UnreadableMessage as error:  # To say that the message is lacking would let the leader remove it.
            host.engine.hooks.await_message(error)
            continue
        if body is not None:
            found[seq], size = body, size + len(body)
        # A replica that is behind or broken may still get the message from its log or from a snapshot.
        elif seq <= host.replica.stream.store.last_seq and group.state_health is not ReplicaHealth.BROKEN:
            lacking.append(seq)
        if size >= logs.sizes.write_bytes:
            break
    writer = Writer()
    writer.u64(group.raft.term)
    writer.write_bool(group.state_health is ReplicaHealth.BROKEN)
    writer.u64s(lacking)
    writer.u64s(list(found))
    writer.write_blob_list(list(found.values()))
    logs.send(note.sender, group, Topic.BODIES, writer.to_bytes())


def store_received_bodies(logs: ClusterLogs, group: Group, host: StreamHost, note: ReplicaNote) -> None:
    """Store the messages that another replica has sent, and give up those that no replica can read."""
    reader, work, store = Reader(note.body), group.work, host.replica.stream.store
    term, is_broken, lacking = reader.u64(), reader.read_bool(), reader.u64s()
    if group.state_health is ReplicaHealth.BROKEN:
        _hand_over_or_salvage(logs, group, host, note.sender, term=term, is_broken=is_broken)
    if group.state_health is not ReplicaHealth.INCOMPLETE or work.download is not None:
        return
    for seq, body in zip(reader.u64s(), reader.read_blob_list(), strict=True):
        message = store.get(seq) if seq in work.unreadable else None
        if message is not None and message.size == len(body):
            if message.location and not message.location & IN_ENTRY:
                group.stream_body_store.segments.usage.mark_all_unused_as_stray()
            compaction.replace_unreadable_body(store, seq, body)
            del work.unreadable[seq]
            work.ask_at = 0
    if not work.ask_at:
        host.resume_after_unreadable_message()
    lacking = [seq for seq in lacking if seq in work.unreadable and seq in store]
    for seq in lacking:
        work.unreadable[seq].add(note.sender)
    lost = [
        seq for seq in lacking if work.unreadable[seq].issuperset(group.other_members()) and _is_damaged(store, seq)
    ]
    if lost and host.leading:
        text = f"no replica can read the messages {format_ranges(sorted(lost))}, so they are lost"
        logs.queue_group_log_line(group, Level.ERROR, text)
        for seq in lost:
            work.unreadable[seq] = set()
            host.propose(MessageLost(seq, host.timestamp(), rules=host.engine.cluster_view.rules))


def ask_if_peers_broken(logs: ClusterLogs, group: Group) -> bool:
    """Ask, once in a broken leader's term, whether the other replicas are broken too. Return whether it asked now."""
    if group.work.broken_peers[0] == group.raft.term:
        return False
    group.work.broken_peers, group.work.ask_at = (group.raft.term, set()), 0
    _request_bodies_if_due(logs, group, [])
    return True


def _hand_over_or_salvage(
    logs: ClusterLogs, group: Group, host: StreamHost, peer: ServerId, *, term: int, is_broken: bool
) -> None:
    """Hand leadership to an intact replica. If there is none, continue from what this replica can read.

    Within this leader's term, no other replica can be repaired. The others therefore all take this replica's snapshot,
    and cannot diverge from it.
    """
    asked_in, broken = group.work.broken_peers
    if not group.raft.leads() or not term == asked_in == group.raft.term:
        return
    if not is_broken:
        group.raft.transfer_leadership(peer, logs.now)
        group.schedule_processing()
        return
    broken.add(peer)
    if broken.issuperset(group.other_members()):
        salvage_broken_leader(logs, group, host)
