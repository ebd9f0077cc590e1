"""What the Raft groups of a server do while its disk is full or nearly full (STR-LIM-014, CLU-REC-011)."""

from functools import partial
from typing import Final

from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.group_bodies import GroupBodies
from refjs.core.cluster.groups.logs import ClusterLogs
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.placement import DISK_FULL
from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine.jobs import walk_values
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.raft.durable_state import NO_PAST
from refjs.core.replica.reclaim import Reclaimer, has_room_to_compress
from refjs.core.storage.headroom import HeadroomDisk
from refjs.core.stream.store import MessageStore
from refjs.core.types.steps import Steps
from refjs.core.types.units import Nanos, ServerId

_CHECKPOINTS: Final = 4
"""Even on a small disk, a log grows to this multiple of its checkpoint, which keeps checkpoint costs low."""


def attach_reclaimer_if_needed(disk: HeadroomDisk, group: Group, bodies: GroupBodies, jetstream: JetStream) -> bool:
    """Give a replica a ``Reclaimer`` for as long as it needs one, and return whether it has one."""
    host = jetstream.local_replica_for_group(group.name)
    if host is None or (bodies.reclaimer is not None and bodies.reclaimer.can_resume_normal_compaction(host.replica)):
        bodies.reclaimer = None
    elif bodies.reclaimer is None:
        bodies.reclaimer = Reclaimer(disk, bodies.segments, host.replica, lambda: group.raft.state.store.entries_size)
    return bodies.reclaimer is not None


def has_room_to_compact(disk: HeadroomDisk, group: Group) -> bool:
    """Return whether ordinary compaction may run. A log that begins with a full snapshot always shrinks by it."""
    return not disk.is_full or (group.body_store is not None and group.body_store.is_unused)


def can_compact_early(disk: HeadroomDisk, group: Group, size: int) -> bool:
    """Return whether a stream's log of ``size`` bytes, which is at least ``disk.file_max``, can be compacted early."""
    bodies = group.body_store
    if bodies is None or disk.is_full:
        return False
    return (
        size >= _CHECKPOINTS * bodies.checkpoint_size
        and group.entries() > 0
        and _has_room_for_unapplied_tail(disk, group)
    )


def has_room_for_secure_delete(disk: HeadroomDisk, group: Group, store: MessageStore) -> bool:
    """Return whether the disk has room to carry out a secure delete, including the checkpoint that it needs."""
    return (
        not disk.is_low or _has_room_for_unapplied_tail(disk, group)
    ) and group.stream_body_store.check_room_to_erase(store)


def _has_room_for_unapplied_tail(disk: HeadroomDisk, group: Group) -> bool:
    """Return whether there is room for the unapplied entries, which a compaction copies to the new log file."""
    state = group.raft.state
    tail = state.memory_log.slice(state.applied + 1, state.memory_log.last_index)
    return 2 * sum([len(entry.data) for entry in tail]) <= disk.free_bytes_including_reserve


def reclaim_and_compress_step(disk: HeadroomDisk, group: Group, jetstream: JetStream) -> None:
    """Do one step of freeing a replica's unused space, and one step of compression if there is room for it."""
    bodies, host = group.body_store, jetstream.local_replica_for_group(group.name)
    if bodies is None or bodies.reclaimer is None:
        return
    is_planned, bodies.gives_back, bodies.is_busy = bodies.gives_back, False, False
    if host is None or group.health > ReplicaHealth.FENCED:
        return
    if is_planned and not disk.is_low:  # The reclaimer stays until the next message, but the disk has room again.
        group.compact_to_index_snapshot(host.replica, NO_PAST)
    if not bodies.is_unused and _has_room_for_unapplied_tail(disk, group):
        bodies.reclaimer.reclaim_space_if_due(
            host.replica, partial(group.compact_to_index_snapshot, host.replica, NO_PAST)
        )
    if has_room_to_compress(disk):
        bodies.compress_segments_step(host.replica)
    else:
        bodies.segments.abort_compression()
    bodies.is_busy = (
        bodies.is_busy
        or bodies.is_unused
        or (bodies.reclaimer.needs_another_step and _has_room_for_unapplied_tail(disk, group))
    )


def free_space_and_hand_over(logs: ClusterLogs, roster: Roster) -> Steps[None]:
    """Make idle replicas free their space and finish erasures, and hand each stream to a server that has room."""
    for group in walk_values(logs.groups):
        if group.body_store is not None and group.body_store.segments.usage.is_erasing:
            group.schedule_transfer_or_repair()
        if group.body_store is not None and logs.disk.is_low:
            group.body_store.is_busy = True
            group.schedule_processing()
            if logs.disk.is_full and group.raft.leads():
                _hand_over_to_server_with_room(group, roster, logs.now)
        yield 1


def _hand_over_to_server_with_room(group: Group, roster: Roster, now: Nanos) -> None:
    progress = group.raft.state.progress
    roomy = [peer for peer in progress if peer in group.raft.peers and _has_room(roster, peer, now)]
    # Without a quorum that has room, the next leader would accept publishes that cannot commit.
    if 2 * len(roomy) > len(group.raft.peers):
        matches = [progress[peer].match for peer in roomy]
        group.raft.transfer_leadership(roomy[matches.index(max(matches))], now)


def _has_room(roster: Roster, server: ServerId, now: Nanos) -> bool:
    status = roster.status(server)
    return (
        status is not None and roster.is_online(server, now) and not status.leaving and status.free_storage != DISK_FULL
    )
