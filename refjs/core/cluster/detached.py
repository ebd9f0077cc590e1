"""Serves a cluster member's single-replica streams if that member is started as a standalone server (CLU-REC-007).

A Raft group with one voter needs no other server, so such a stream runs from its usual files. The cluster finds every
change when the server rejoins. The cluster's metadata is only read, so these streams cannot be updated or deleted.
New streams are stored as on any standalone server.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, final

from refjs.core.account.crypto import Crypto
from refjs.core.account.external_services import ExternalServices
from refjs.core.broker.broker import Broker
from refjs.core.cluster.disks.group_compaction import GroupCompaction
from refjs.core.cluster.groups.group import Group
from refjs.core.cluster.groups.logs import META, ClusterLogs, last_unapplied_revision
from refjs.core.cluster.groups.rules_in_force import read_stored_rules
from refjs.core.cluster.options import ClusterOptions
from refjs.core.cluster.routes.messages import ServerStatus
from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine.events import Effect, Event
from refjs.core.engine.logs import LocalLogs
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.process_info import ProcessInfo
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api.jetstream import JetStream
from refjs.core.raft.messages import EntryKind
from refjs.core.replica.entries import GroupEntry
from refjs.core.replica.metadata_entries import (
    AssignStream,
    FinalizeStream,
    MetadataCodec,
    MetaEntry,
    ReassignStream,
    RemoveStream,
    read_assignments,
)
from refjs.core.replica.replica import Replica
from refjs.core.storage.cipher import Keyring
from refjs.core.storage.disk import Disk, DiskError
from refjs.core.storage.log import Log
from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.log_line import Level, LogLine
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.rng import Rng
from refjs.core.types.units import ConnId, Nanos, ServerId

if TYPE_CHECKING:
    from refjs.core.broker.monitoring.pages import Answer

_FIXED: Final = "the stream belongs to a cluster, and this server was started without it"
_NAMES_SHOWN: Final = 10


@final
class DetachedLogs(LocalLogs):
    """The logs of a standalone server, plus the Raft groups on its disk that have no other member."""

    def __init__(self, options: BrokerOptions, disk: Disk, keys: Keyring, rng: Rng, now: Nanos) -> None:
        accounts = [account.name for account in options.security.accounts]
        super().__init__(disk, options.server_name, keys, options.sizes, accounts=accounts)
        me = ServerId(options.server_name)
        self.member = ClusterOptions(me, [me], joins=True)
        self.cluster = ClusterLogs(
            self.member, self.disk, keys, Roster(me, [], _fail_on_status_request, [], now), rng, now, options.sizes
        )
        self.stored: list[AssignStream] = []
        """The cluster's streams that have files on this disk."""
        self.served: dict[tuple[str, str], AssignStream] = {}
        """The cluster's streams that this server serves, by account and name."""
        self._profile = options.profile
        self._opened: dict[str, tuple[Log[GroupEntry], Replica]] = {}

    def open_meta(self) -> tuple[Log[MetaEntry], list[tuple[int, MetaEntry]]]:
        log, held = self.open_standalone_meta()
        self.cluster.open_meta()
        self.cluster.take_lines()  # Its warning about standalone streams does not apply.
        meta = self.cluster.groups[META]
        meta.dropped = True
        histories = [each for each in _read_assignment_histories(meta) if self.disk.list(f"{each[0].group}/")]
        self.member.me = self._own_server_name_in_cluster(meta, histories)
        for history in histories:
            self.stored.append(history[-1])
            assignment = self._open_if_sole_member(history)
            if assignment is not None:
                held.append((0, assignment))
        return log, held

    def _own_server_name_in_cluster(self, meta: Group, histories: list[list[AssignStream]]) -> ServerId:
        """Return this server's name in the cluster, which the standalone configuration may omit.

        A server that has stored a single-replica stream since its first revision is the server that it was assigned to.
        """
        for history in histories:
            first = history[0]
            if len(first.initial_members) == 1 and self.cluster.placement_revision(first) == 1:
                return ServerId(first.initial_members[0])
        return meta.raft.me

    def _open_if_sole_member(self, history: list[AssignStream]) -> AssignStream | None:
        """Open a file stream's Raft group, and return its assignment if this server is the only member.

        The end of the meta log may be uncommitted, so the stream's own log decides which assignment is current.
        """
        me = self.member.me
        if not any(each.peers == [me] for each in history):
            return None
        first = next(each for each in history if me in each.replica_servers())
        config = decode_stream_config(first.config)
        if config.storage is StorageKind.MEMORY:
            return None
        opened = self.cluster.open_group(first, config, self._profile)
        group = self.cluster.groups.get(first.group)
        if group is None:
            return None
        revision = last_unapplied_revision(group)
        if not revision or group.raft.fenced or group.raft.members.everybody() != (me,):
            group.dropped = True
            return None
        group.wanted = ()
        self._opened[first.group] = opened
        return [each for each in history if each.revision <= max(revision, history[0].revision)][-1]

    def record_served_streams(self, jetstream: JetStream) -> None:
        """Record and log which streams are served. A standalone stream of the same name or subject takes precedence."""
        accepted = [each for each in jetstream.assignments() if each.group in self._opened]
        self.served = {(each.account, each.name): each for each in accepted}
        text = (
            f"JetStream found the store of a cluster member, and serves {len(accepted)} of its single-replica streams"
        )
        self.cluster.log(Level.WARN, f"{text}; they cannot be updated or deleted until the server rejoins its cluster")
        groups = {each.group for each in accepted}
        others = [each.log_label for each in self.stored if each.group not in groups]
        if others:
            more = f" and {len(others) - _NAMES_SHOWN} more" if len(others) > _NAMES_SHOWN else ""
            shown = ", ".join(others[:_NAMES_SHOWN])
            self.cluster.log(Level.WARN, f"JetStream streams that are not served in standalone mode: {shown}{more}")

    def close_group(self, assignment: AssignStream) -> None:
        if self.is_borrowed(assignment):  # Its Raft group can be opened only at startup.
            raise DiskError(f"stream {assignment.log_label} belongs to a cluster, and its files cannot be read")
        super().close_group(assignment)

    def is_borrowed(self, assignment: AssignStream) -> bool:
        return assignment.group in self._opened

    def check_metadata_change(self, entry: MetaEntry) -> ApiError | None:
        if (entry.account, entry.name) not in self.served:
            return None
        if isinstance(entry, RemoveStream):
            return table.STREAM_DELETE.filled(_FIXED)
        return table.STREAM_UPDATE.filled(_FIXED) if isinstance(entry, ReassignStream) and entry.update else None

    def open_group(
        self, assignment: AssignStream, config: StreamConfig, profile: ReleaseBehaviour
    ) -> tuple[Log[GroupEntry], Replica]:
        return self._opened.get(assignment.group) or super().open_group(assignment, config, profile)

    def restore(self, assignment: AssignStream, snapshot: bytes, profile: ReleaseBehaviour) -> Replica:
        return self.cluster.restore(assignment, snapshot, profile)

    def take_lines(self) -> list[LogLine]:
        return super().take_lines() + self.cluster.take_lines()

    def end(self) -> None:
        super().end()
        self.cluster.end()


def _read_assignment_histories(meta: Group) -> list[list[AssignStream]]:
    """Return the successive assignments of each stream in the meta log, whether or not the entries are committed."""
    state, codec = meta.raft.state, MetadataCodec()
    known = read_assignments(b"" if state.restoring is None else state.restoring.data)
    histories = {each.group: [each] for each in known}
    for stored in state.memory_log.slice(state.applied + 1, state.memory_log.last_index):
        if stored.kind is not EntryKind.NORMAL:
            continue
        entry = codec.decode(stored.data)
        history = histories.get(entry.group)
        if history is None:
            if isinstance(entry, AssignStream):
                histories[entry.group] = [entry]
        elif isinstance(entry, ReassignStream) and entry.update and entry.basis in (0, history[-1].revision):
            history.append(entry.resulting_assignment(history[-1]))
        elif isinstance(entry, FinalizeStream) and entry.completes_move_of(history[-1]):
            history.append(history[-1].with_move_completed(entry.term))
    return list(histories.values())


def _fail_on_status_request() -> ServerStatus:
    raise AssertionError("a standalone server has no peers to report to")


@final
class DetachedMember:
    """A standalone broker that also drives the Raft groups of ``DetachedLogs``. It has the interface of ``Broker``.

    As in a cluster, an entry is fsynced before it is applied. The fsync blocks, and covers all entries of one turn.
    """

    def __init__(  # noqa: PLR0913 - one argument per injected dependency
        self,
        options: BrokerOptions,
        *,
        disk: Disk,
        keys: Keyring,
        now: Nanos,
        seed: int,
        crypto: Crypto | None = None,
        outside: ExternalServices | None = None,
        process: ProcessInfo | None = None,
    ) -> None:
        rng = Rng(seed)
        self._disk = disk
        self._logs = logs = DetachedLogs(options, disk, keys, rng.split(), now)
        self._compaction = GroupCompaction(logs.cluster, logs.member.compact_entries)
        self.broker = Broker(
            options, now=now, seed=rng.next64(), disk=disk, logs=logs, crypto=crypto, outside=outside, process=process
        )
        assert self.broker.jetstream is not None, "a server with a store must have JetStream"
        self.broker.engine.cluster_view.rules = read_stored_rules(logs.cluster.groups[META])  # It may rejoin.
        logs.record_served_streams(self.broker.jetstream)
        self._run_until_idle(now)

    def step(self, event: Event, now: Nanos) -> list[Effect]:
        """Handle ``event`` and return the resulting effects. ``now`` must never decrease between calls."""
        self.broker.take(event, now)
        self._run_until_idle(now)
        return self.broker.flush()

    def _run_until_idle(self, now: Nanos) -> None:
        cluster = self._logs.cluster
        cluster.now = now
        self.broker.run_until_idle()
        backlog = self.broker.engine.backlog
        while cluster.touched and not backlog.is_spent:  # Groups that stay touched make the next turn due at once.
            backlog.end_worker_round()
            jetstream = self.broker.jetstream
            if jetstream is None or jetstream.ended or self.broker.engine.logs is not self._logs:
                cluster.touched.clear()  # JetStream was disabled by a disk error or by a reload.
                return
            try:
                self._apply_and_sync_groups(jetstream)
            except DiskError as error:
                cluster.fault = str(error)
            if cluster.fault:
                self.broker.engine.hooks.lose_disk(DiskError(cluster.fault))
            cluster.timers.fire_due(now)  # This starts the election of a group that has just been opened.
            self.broker.run_until_idle()

    def _apply_and_sync_groups(self, jetstream: JetStream) -> None:
        """Apply the committed entries of the touched groups, and fsync their new entries."""
        cluster = self._logs.cluster
        touched = [group for group in cluster.touched if not group.dropped]
        cluster.touched.clear()
        waiting: list[tuple[Group, int]] = []
        for group in touched:
            group.touched = False
            _, ticket = group.ready()
            if ticket:
                waiting.append((group, ticket))
            self._compaction.apply_and_compact(group, jetstream)
            if group.raft.has_unapplied_entries() or group.has_reclaimable_space():
                group.schedule_processing()
            cluster.refresh_group_timer_and_state(group)
        if waiting:
            self._disk.sync_now()
        for group, ticket in waiting:
            cluster.on_group_fsync_done(group, ticket)
            group.schedule_processing()

    def next_deadline(self) -> Nanos | None:
        """Return the time at which the next ``DeadlineReached`` event is due, or None if no timer is set."""
        return self.broker.engine.now if self._logs.cluster.touched else self.broker.next_deadline()

    @property
    def max_payload(self) -> int:
        """The largest payload a client may send, in bytes."""
        return self.broker.max_payload

    def page(self, name: str, query: Mapping[str, str], now: Nanos) -> Answer | None:
        """Return the HTTP response for a monitoring page, or None if the page does not exist."""
        return self.broker.page(name, query, now)

    def label(self, conn: ConnId) -> str:
        """Return the label that identifies a connection in log lines, or an empty string if it is unknown."""
        return self.broker.label(conn)
