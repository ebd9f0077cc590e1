"""Compares the state of a group's replicas field by field: with each other, with snapshots and with the disk.

State digests are computed from the server's own serialisation code, so a digest cannot reveal a field that the server
fails to serialise. This module reads each field of a replica directly. The comparisons add records to the history only
if they find a difference.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple, final
from zlib import crc32

from refjs.core.cluster.groups.group_bodies import GroupBodies, open_group_bodies, open_raft_log_file
from refjs.core.cluster.groups.logs import META
from refjs.core.consumer.consumer import Consumer
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.raft.durable_state import DiskStore, Recovered
from refjs.core.raft.messages import Entry, EntryKind
from refjs.core.raft.node import Raft
from refjs.core.replica.entries import GroupCodec
from refjs.core.replica.metadata_entries import AssignStream, read_assignments
from refjs.core.replica.replica import Replica
from refjs.core.replica.stream_files import StreamFiles
from refjs.core.storage.cipher import Keyring
from refjs.core.storage.memory import MemoryDisk
from refjs.core.stream.copied import MIRROR
from refjs.core.stream.origins import source_key
from refjs.core.stream.stream import Stream
from refjs.core.types.records import SequenceInfo
from refjs.core.types.units import Nanos, Seq
from refjs.support.wording import truncate_for_quote
from sim.checkers.online.committed_acks import CommittedAcks
from sim.histories.history import History
from sim.histories.records import AckConfirmed, Promised, Unequal, Unlogged
from sim.world.disk import SimDisk
from sim.world.world import NEVER

Facts = Mapping[str, object]
"""The fields of a replica's state, by name. All values are immutable and comparable."""

_CHECKED: Final = 4
"""The average number of a stream's messages that the invariant checks inspect per simulation step."""
_OVERHEAD: Final = 16
"""The fixed cost of one invariant check, expressed as the number of messages that take as long to inspect."""
_TEXT_MAX: Final = 200
_ABSENT: Final = "nothing"


class Store(NamedTuple):
    """The name, disk and encryption keys that a server starts with."""

    server: str
    disk: SimDisk
    keys: Keyring


class Promises(NamedTuple):
    """A stream's last sequence, and the time of the latest ack that any of its consumers received."""

    last_seq: Seq
    acknowledged: Nanos


def required_durable_state(replica: Replica) -> Promises:
    """Return the state that a server with ``sync_interval: always`` must have on disk before it replies."""
    heard = [consumer.ack_floor.last_active for consumer in replica.consumers.values()]
    return Promises(replica.stream.store.last_seq, max([0, *heard]))


@final
class Auditor:
    """Compares replica states and records every difference in the history."""

    __slots__ = ("_due", "_first", "_logs", "_looks", "_steps", "history", "is_on")

    def __init__(self, history: History) -> None:
        self._logs: dict[str, CommittedAcks] = {}
        self.history = history
        self.is_on = True
        """Whether the simulator examines the state inside the servers. That never changes what they do."""
        self._first: dict[str, tuple[int, str, Facts]] = {}
        """For each group, the highest log index inspected, the first server seen at that index, and its state."""
        self._looks: dict[str, int] = {}
        self._steps: dict[tuple[str, str], int] = {}
        """For each server and group, the number of simulation steps since the replica's last invariant check."""
        self._due: dict[str, int] = {}
        """For each group, the inspection at which a snapshot is next verified: the 1st, 2nd, 4th and so on."""

    def record_committed_entries(self, group: str, entries: Sequence[Entry]) -> None:
        """Take note of the entries that a Raft group has newly committed."""
        if group != META:
            self._logs.setdefault(group, CommittedAcks()).add_entries(entries)

    def check_group_recovery(self, store: Store, group: str, raft: Raft, live: Replica | None) -> None:
        """Compare a group's log, hard state and replica with the state that the server would recover from disk now."""
        copy, server, state = copy_to_memory_disk(store.disk.files(f"{group}/")), store.server, raft.state
        position = open_raft_log_file(copy, group, store.keys).open_with_current_key()
        found, log = DiskStore(copy, group, position, state_elsewhere=group != META).recover(), state.memory_log
        stored = {entry.index: _entry_fields(entry) for entry in found.entries}
        first = log.base_index + 1 if found.snapshot is None else max(log.base_index, found.snapshot.index) + 1
        held = {entry.index: _entry_fields(entry) for entry in log.slice(first, log.last_index)}
        here = {"damage": "", "term and vote": state.hard_state, "log": tuple(held.items())}
        there = {"damage": found.damage, "term and vote": found.hard_state}
        there["log"] = tuple([(index, facts) for index, facts in stored.items() if index >= first])
        self.record_differences(server, group, log.last_index, here, "its disk", there)
        if live is not None and here["log"] == there["log"] and not found.damage:
            bodies = open_group_bodies(copy, group, *position, sizes=live.sizes)
            replica = _rebuild_from_log(bodies, found, live, state.applied)
            whole = _extract_fields_and_checksums(live), "its disk", _extract_fields_and_checksums(replica)
            self.record_differences(server, group, state.applied, *whole)

    def check_restart_log(self, store: Store, group: str, live: Replica) -> None:
        """Check that a memory stream with one replica would restart empty, with its durable consumers (CLU-REC-012)."""
        copy = copy_to_memory_disk(store.disk.files(f"{group}/"))
        position = open_raft_log_file(copy, group, store.keys).open_with_current_key()
        found = DiskStore(copy, group, position, state_elsewhere=True).recover()
        bodies = open_group_bodies(copy, group, *position, sizes=live.sizes)
        restarted = _rebuild_from_log(bodies, found, live, NEVER)
        kept = [each for each in live.consumers.values() if not (each.config.mem_storage or each.config.direct)]
        here = {"messages": 0, "configuration": live.stream.config, **_list_consumer_configs(kept)}
        there = {"messages": len(restarted.stream.store), "configuration": restarted.stream.config}
        there |= _list_consumer_configs(restarted.consumers.values())
        self.record_differences(store.server, group, live.stream.store.last_seq, here, "its disk", there)

    def forget_group(self, group: str) -> None:
        """Forget a group whose log starts again at an earlier index."""
        self._first.pop(group, None)

    def check_standalone_recovery(self, store: Store, host: StreamHost) -> None:
        """Compare a standalone server's stream with the state that the server would recover from disk now."""
        whole = (
            _extract_fields_and_checksums(host.replica),
            "its disk",
            _extract_fields_and_checksums(_recover_from_files(store, host, durable=False)),
        )
        self.record_differences(store.server, host.assignment.group, host.replica.stream.store.last_seq, *whole)

    def check_power_loss_durability(self, store: Store, host: StreamHost, reported: Promises) -> None:
        """Record a violation if a power failure would lose messages or acks that a standalone server has confirmed."""
        stored = required_durable_state(_recover_from_files(store, host, durable=True))
        who = self.history.now, store.server, host.assignment.group
        if stored.last_seq < reported.last_seq:
            self.history.add(Promised(*who, "stream", reported.last_seq, stored.last_seq))
        elif stored.acknowledged < reported.acknowledged:
            self.history.add(Promised(*who, "ack", reported.acknowledged, stored.acknowledged))

    def check_confirmed_acks_in_log(self) -> None:
        """Record each ack that a server confirmed but that is missing from the stream's Raft log."""
        by_stream: dict[str, list[dict[str, set[Seq]]]] = {}
        for settled in list(self.history.of(AckConfirmed)):
            stream, _, name = settled.consumer.partition("/")
            if stream not in by_stream:
                by_stream[stream] = [
                    log.list_acked_seqs() for group, log in self._logs.items() if f"/{stream}-" in group
                ]
            if by_stream[stream] and all(name in each and settled.seq not in each[name] for each in by_stream[stream]):
                self.history.add(Unlogged(self.history.now, settled.client, settled.consumer, settled.seq, settled.at))

    def check_invariants_if_due(self, server: str, group: str, replica: Replica) -> None:
        """Check a replica's invariants periodically.

        Small replicas are checked more often, to catch errors that last only a short time.
        """
        steps = self._steps.get((server, group), 0) + 1
        is_due = steps * _CHECKED >= _OVERHEAD + len(replica.stream.store)
        self._steps[server, group] = 0 if is_due else steps
        if is_due:
            replica.check_invariants()

    def compare_replica_states(self, server: str, group: str, index: int, state: Replica | JetStream) -> None:
        """Compare a server's state at the applied index ``index`` with the state of other servers at that index."""
        facts = comparable_fields(state)
        known = self._first.get(group)
        if known is None or known[0] < index:
            self._first[group] = index, server, facts
        elif known[0] == index:
            self.record_differences(server, group, index, facts, known[1], known[2])
        looks = self._looks[group] = self._looks.get(group, 0) + 1
        if looks >= self._due.get(group, 1):
            self._due[group] = 2 * looks
            self.check_snapshot_restore(server, group, index, state)
            if isinstance(state, Replica):
                state.check_invariants()

    def check_snapshot_restore(self, server: str, group: str, index: int, state: Replica | JetStream) -> None:
        """Check that restoring a snapshot of ``state`` gives the same state, unless a message is unreadable."""
        if isinstance(state, JetStream):
            restored = _assignment_fields_by_stream(read_assignments(state.snapshot()))
        elif any(message.find_loss() is not None for message in state.stream.store.messages()):
            return
        else:
            restored = comparable_fields(Replica.restore(state.snapshot(), state.profile, sizes=state.sizes))
        self.record_differences(server, group, index, comparable_fields(state), "", restored)

    def record_differences(self, server: str, group: str, index: int, here: Facts, other: str, there: Facts) -> None:
        """Record each field in which the state on ``server`` differs from that on ``other``."""
        for field in {**here, **there}:
            mine, theirs = here.get(field, _ABSENT), there.get(field, _ABSENT)
            if mine != theirs:
                reported = _format_difference(mine, theirs)
                self.history.add(Unequal(self.history.now, server, group, index, field, *reported, other))


def copy_to_memory_disk(files: Mapping[str, bytes]) -> MemoryDisk:
    """Return a new in-memory disk with copies of ``files``, because recovery may modify the files that it reads."""
    disk = MemoryDisk()
    for name, data in files.items():
        disk.append(name, data)
    return disk


def _recover_from_files(store: Store, host: StreamHost, *, durable: bool) -> Replica:
    """Return the replica that a standalone server would recover from a stream's files.

    If ``durable`` is true, recovery uses only the data that has been fsynced.
    """
    return open_stream_copy(store.disk.files(f"streams/{host.assignment.group}", durable=durable), store.keys, host)


def open_stream_copy(files: Mapping[str, bytes], keys: Keyring, host: StreamHost) -> Replica:
    """Return the replica of ``host`` that a standalone server would recover from ``files``."""
    live = host.replica
    copy = StreamFiles(copy_to_memory_disk(files), keys, host.assignment, sizes=live.sizes)
    return copy.open(live.stream.config, live.profile, set).replica


def _rebuild_from_log(body_store: GroupBodies, found: Recovered, live: Replica, upto: int) -> Replica:
    """Return the replica that a server would rebuild from the snapshot and log entries in ``found``."""
    codec = GroupCodec()
    if found.snapshot is None:
        replica = Replica(live.stream.config, live.stream.created, live.profile, body_store)
    else:
        replica = body_store.restore(found.snapshot.data, live.profile)
    for entry in found.entries:
        if entry.index <= upto and entry.kind is EntryKind.NORMAL:
            replica.apply(codec.decode(entry.data))
    return replica


def _list_consumer_configs(consumers: Iterable[Consumer]) -> Facts:
    return {f"consumer {each.name}": (each.config, each.created) for each in consumers}


def _extract_fields_and_checksums(replica: Replica) -> Facts:
    bodies = tuple([(message.seq, message.ts, crc32(message.body)) for message in replica.stream.store.messages()])
    return {**comparable_fields(replica), "contents": bodies}


def comparable_fields(state: Replica | JetStream) -> Facts:
    """Return the fields of a replica or of the metadata, without the messages, which the state digests cover."""
    if isinstance(state, JetStream):
        return _assignment_fields_by_stream(state.assignments())
    facts: dict[str, object] = {"revision": state.revision, "restore flag": state.restoring}
    facts["begun removals"] = tuple(state.begun)
    facts |= _comparable_stream_fields(state.stream)
    for key in (MIRROR, *map(source_key, state.stream.config.sources or ())):
        copied = state.positions.copied_position(key)
        facts[f"position in the origin {key}".strip()] = (
            None if copied is None else (copied.seq, copied.identity, copied.origin_time, copied.offset)
        )
    for name, consumer in state.consumers.items():
        facts |= {f"{field} of {name}": value for field, value in _comparable_consumer_fields(consumer).items()}
    return facts


def _comparable_stream_fields(stream: Stream) -> Facts:
    store, window = stream.store, stream.window
    return {
        "configuration": stream.config,
        "creation": stream.created,
        "time": stream.timestamp,
        "last message ID": stream.last_msg_id,
        "message IDs": tuple([(each, window.find(each, stream.timestamp)) for each in window.ages]),
        "duplicate window": window.window,
        "next expiry": stream.next_deadline(),
        "schedules": tuple(sorted(stream.schedules.fired.items())),
        "sequences": (store.first_seq, store.last_seq),
        "times of the first and last message": (store.first_ts, store.last_ts),
        "messages": len(store),
        "bytes": store.bytes,
        "subjects": len(store.subjects),
    }


def _comparable_consumer_fields(consumer: Consumer) -> Facts:
    return {
        "configuration": consumer.config,
        "creation": consumer.created,
        "time": consumer.timestamp,
        "revision": consumer.revision,
        "next sequence": consumer.next_seq,
        "last_per_subject backlog": tuple(consumer.first),
        "last delivery": _position_fields(consumer.delivered),
        "ack floor": _position_fields(consumer.ack_floor),
        "num_pending": consumer.num_pending,
        "pending acks": tuple([(seq, each.consumer_seq, each.deadline) for seq, each in consumer.pending.items()]),
        "redelivery queue": tuple(consumer.pending.iter_redelivery_queue()),
        "delivery counts": tuple(sorted(consumer.deliveries.items())),
        "messages at max_deliver": tuple(sorted(consumer.exhausted)),
        "unconfirmed deliveries": tuple([(seq, each.consumer_seq) for seq, each in consumer.unconfirmed.items()]),
    }


def _entry_fields(entry: Entry) -> tuple[int, int, int]:
    return entry.term, entry.kind, crc32(entry.data)


def _position_fields(position: SequenceInfo) -> tuple[int, int, Nanos]:
    return position.consumer_seq, position.stream_seq, position.last_active


def _assignment_fields_by_stream(assignments: list[AssignStream]) -> Facts:
    return {f"stream {each.account} > {each.name}": _assignment_fields(each) for each in assignments}


def _assignment_fields(each: AssignStream) -> tuple[object, ...]:
    """Return the fields of a stream assignment, except the creating client's reply address, which snapshots omit."""
    move = None if each.move is None else (tuple(each.move.origin), each.move.config, each.move.began)
    upload = None if each.upload is None else (each.upload.reply, each.upload.subject, each.upload.client)
    peers = tuple(each.peers), tuple(each.initial_members)
    return each.config, each.group, peers, each.timestamp, each.revision, each.term, move, upload


def _format_difference(mine: object, theirs: object) -> tuple[str, str]:
    """Format two values as text. If both values are tuples, their common prefix is omitted."""
    if isinstance(mine, tuple) and isinstance(theirs, tuple):
        same = next((i for i, (one, other) in enumerate(zip(mine, theirs, strict=False)) if one != other), None)
        after = min(len(mine), len(theirs)) if same is None else same
        mine, theirs = mine[after:], theirs[after:]
    return _format_value(mine), _format_value(theirs)


def _format_value(value: object) -> str:
    return truncate_for_quote(str(value), _TEXT_MAX)
