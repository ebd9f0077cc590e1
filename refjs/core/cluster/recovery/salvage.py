"""Rebuilds a stream from its checkpoint and its readable log entries, if no other replica has more."""

from typing import NamedTuple, final

from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.group_bodies import GroupBodies
from refjs.core.cluster.groups.logs import ClusterLogs
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.raft.durable_state import NO_PAST
from refjs.core.raft.messages import Entry, EntryKind, Snapshot
from refjs.core.replica.damaged_replay import Replay
from refjs.core.replica.damaged_state import drop_lost_references, format_ranges
from refjs.core.replica.entries import GroupCodec
from refjs.core.replica.replica import Replica
from refjs.core.types.log_line import Level
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.rule_set import RULES_11
from refjs.core.types.steps import finish
from refjs.core.types.units import Seq


@final
class Salvaged(NamedTuple):
    """A checkpoint of the rebuilt stream, and a description of what was lost."""

    state: bytes
    loss: str


def read_intact_entries(group: Group) -> dict[int, Entry]:
    """Return the readable entries of a group's log after its snapshot."""
    state = group.raft.state
    index, entries = group.snapshot_index() + 1, dict[int, Entry]()
    while index <= state.memory_log.base_index:
        read = state.store.read(index, state.config.batch_bytes)
        entries |= {entry.index: entry for entry in read}
        index += max(len(read), 1)
    return entries | {each.index: each for each in state.memory_log.slice(index, state.memory_log.last_index)}


def apply_readable_entries(
    group: Group, host: StreamHost, entries: dict[int, Entry], last: int, hidden: int = 0
) -> Salvaged:
    """Apply the readable ``entries`` up to the index ``last`` to the group's checkpoint.

    The sequence journal keeps every message at its original sequence. If the journal does not cover a lost entry, the
    messages after that entry are dropped, and ``hidden`` more sequences are skipped, so that none is used twice.
    """
    bodies, checkpoint = group.stream_body_store, group.raft.state.store.checkpoint()
    facts, codec = bodies.read_journal(), GroupCodec()
    replica = _restore_or_create_replica(bodies, checkpoint, host)
    drop_lost_references(replica)
    replay = Replay(replica, host.assignment)
    if replica.stream.store.lost:
        replay.stop_trusting_state()
    for index in range(group.snapshot_index() + 1, last + 1):
        entry, fact = entries.get(index), facts.get(index)
        if entry is None:
            replay.skip_lost_entries()
        if fact is not None:
            is_restore = entry is None and host.assignment.upload is not None
            replay.resume_at(fact.after if entry is None else fact.before, is_restore=is_restore)
        if entry is not None and entry.kind is EntryKind.NORMAL:
            replica.applies_format_5 = group.is_of_format_5(entry)
            replay.apply_entry(codec.decode(entry.data), None if fact is None else fact.after)
    replay.finish(hidden)
    if host.engine.cluster_view.rules < RULES_11:  # An older server could not read this part of the checkpoint.
        replica.stream.lost_totals.seqs.clear()
    if replica.erased or bodies.segments.usage.is_erasing:
        bodies.mark_for_erasure(replica.erased)
        finish(bodies.move_messages_before_erase(replica.stream.store))
    group.work.lost = replica.stream.lost
    return Salvaged(bodies.save_index_snapshot(replica), _describe_lost_messages(sorted(replica.stream.lost)))


def _restore_or_create_replica(bodies: GroupBodies, checkpoint: bytes, host: StreamHost) -> Replica:
    assignment, profile = host.assignment, host.replica.profile
    if checkpoint:
        return bodies.restore(checkpoint, profile)
    bodies.clear()
    return Replica(decode_stream_config(assignment.config), assignment.timestamp, profile, bodies)


def _describe_lost_messages(lost: list[Seq]) -> str:
    return f"messages {format_ranges(lost)} are lost" if lost else "no message is lost"


def salvage_broken_leader(logs: ClusterLogs, group: Group, host: StreamHost) -> None:
    """Make a broken leader continue from what it can read, because no other replica is intact."""
    raft = group.raft
    state, loss = apply_readable_entries(group, host, read_intact_entries(group), raft.state.applied)
    raft.compact(raft.state.applied, state, NO_PAST, again=True)
    if raft.halted or raft.state.snapshot is None:
        return
    group.stream_body_store.finish_index_snapshot()
    logs.queue_group_log_line(group, Level.ERROR, f"no replica is intact, so the stream was rebuilt: {loss}")
    head = raft.state.snapshot
    raft.state.restoring = Snapshot(head.index, head.term, head.members, state)
    group.schedule_processing()
