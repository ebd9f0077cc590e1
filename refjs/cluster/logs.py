"""The logs of a clustered server. Each log is replicated by a Raft group and stored on the local disk.

The logs of memory streams are also stored on disk. Otherwise, a server could restart with an empty log, vote, and cause
acknowledged messages to be lost (docs/divergences.md).
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, TypeVar, final

from refjs.cluster.group import Group, GroupLog
from refjs.cluster.group_bodies import bodies_of, log_of, revision_of
from refjs.cluster.messages import GroupMessage
from refjs.cluster.options import ClusterOptions
from refjs.cluster.placement import Candidate, choose, zone_of
from refjs.cluster.replica_health import ReplicaHealth
from refjs.cluster.roster import Roster
from refjs.engine.logs import Logs, fault_of
from refjs.engine.timers import Timers
from refjs.errors.table import ApiError
from refjs.raft.config import RaftConfig
from refjs.raft.durable_state import DiskStore
from refjs.raft.messages import Entry, EntryKind, Message, RequestVote
from refjs.raft.node import Raft
from refjs.replica.damaged_state import go_on_without_lost
from refjs.replica.entries import Adopt, GroupCodec, GroupEntry
from refjs.replica.metadata_entries import AssignStream, MetadataCodec, MetaEntry
from refjs.replica.replica import Replica
from refjs.storage.cipher import Keyring, WrongKey
from refjs.storage.disk import Disk, DiskError, NotAllowed, Unreadable
from refjs.storage.encrypted_log import EncryptedFile
from refjs.storage.log import ClosedLog, Codec, Log
from refjs.types.config import StreamConfig
from refjs.types.log_line import Level, LogLine
from refjs.types.plain import decode_stream_config
from refjs.types.profile import Profile
from refjs.types.rng import Rng
from refjs.types.units import SECOND, Nanos, ServerId

E = TypeVar("E")

_CLOCKS_DIFFER: Final[Nanos] = 5 * SECOND
"""The clock skew between servers that is tolerated when deciding whether a stream is new."""

META: Final = "_meta_"
"""The name of the meta group, which includes all servers and replicates the JetStream metadata."""

GROUPS_MAX: Final = 1_000
"""The maximum number of groups with buffered vote requests.

A limit is needed because requests for groups that this server has left are never consumed.
"""

_READY_BYTES: Final = 1 << 18
"""The bytes of a stream's log to apply per turn, which is at least as much as one turn can receive."""
LEFT: Final = "left.d/"
"""The directory that records which groups this server has left. The dot prevents a clash with account names."""


@final
class EarlyVotes:
    """Buffers each server's latest vote request for groups that are not yet open on this server.

    The first candidate of a new group requests votes immediately, and a group with empty logs needs a vote from every
    member. Buffering lets a slower server respond as soon as it has opened the group, instead of waiting seconds for
    the next request. Other Raft messages need no buffering, because they are resent promptly.
    """

    def __init__(self) -> None:
        self._waiting: dict[str, dict[ServerId, RequestVote]] = {}

    def leave(self, group: str, message: Message) -> None:
        """Buffer ``message`` for ``group`` if the message is a vote request."""
        if not isinstance(message, RequestVote):
            return
        if group not in self._waiting and len(self._waiting) == GROUPS_MAX:
            del self._waiting[next(iter(self._waiting))]
        self._waiting.setdefault(group, {})[message.source] = message

    def take(self, group: str) -> list[RequestVote]:
        """Return and clear the buffered vote requests for ``group``."""
        return list(self._waiting.pop(group, {}).values()) if self._waiting else []


@final
class ClusterLogs(Logs):
    """Opens the logs of this server's Raft groups and manages the groups."""

    def __init__(
        self, options: ClusterOptions, disk: Disk, keys: Keyring, roster: Roster, rng: Rng, now: Nanos
    ) -> None:
        """Initialize without opening any group.

        Raise ``WrongKey``, without modifying any file, if a log needs an encryption key that is not available.
        """
        self._keys = keys
        self._roster = roster
        self._options = options
        self._began = now
        self._metadata_found = 0
        """The last index of the meta log that was on disk when this server started."""
        self._unapplied: list[Entry] = []
        """The meta log entries that were on disk at startup and have not yet been replaced by a snapshot."""
        self._disk = disk
        self._rng = rng
        self.now = now
        self.groups: dict[str, Group] = {}
        self.touched: list[Group] = []
        """The groups that may have something to send, fsync or apply.

        All groups hold a reference to this list, so clear it in place and never replace it.
        """
        self.timers = Timers()
        """The timers for the Raft deadlines of all groups."""
        self._early_votes = EarlyVotes()
        self._lines: list[LogLine] = []
        self.left_out: set[ServerId] = set()
        """If this server has been excluded from a meta group that has a leader, the other excluded servers."""
        self._kept: dict[ServerId, tuple[int, int]] = {}
        """For each server, its number of streams and its number of replicated streams."""
        self.short: dict[str, list[ServerId]] = {}
        """The groups with fewer replicas than configured, each with the servers that the stream was removed from.

        The server lists reflect only the metadata that this server has applied since it started.
        """
        self.fault = ""
        """The reason why the disk failed, or an empty string if the disk works."""
        self._use_keys()

    def _use_keys(self) -> None:
        """Re-encrypt all logs with the current key, so that previous keys are needed for only one startup."""
        try:
            names = [name for name in self._disk.list("") if not name.startswith(LEFT)]
            groups = {name.rpartition("/")[0] for name in names if "/log" in name}
        # A stream's directory is inaccessible, so re-encrypt each stream's log when it is opened instead.
        except (NotAllowed, Unreadable):
            groups = {META}
        logs = [log_of(self._disk, group, self._keys) for group in sorted(groups)]
        for use in (EncryptedFile.check, EncryptedFile.open_with_current_key):
            for log in logs:
                with suppress(NotAllowed, Unreadable):  # the error is reported when the log is opened
                    use(log)

    def open_meta(self) -> tuple[Log[MetaEntry], list[tuple[int, MetaEntry]]]:
        if self._disk.list("streams/"):
            self.log(Level.WARN, "JetStream streams that were stored in standalone mode are not served in cluster mode")
        log = self._open(META, [] if self._options.joins else self._options.servers, MetadataCodec())
        memory_log = self.groups[META].raft.state.memory_log
        self._metadata_found = memory_log.last_index
        self._unapplied = memory_log.slice(memory_log.base_index + 1, memory_log.last_index)
        return log, []

    def open_group(
        self, assignment: AssignStream, config: StreamConfig, profile: Profile
    ) -> tuple[Log[GroupEntry], Replica]:
        try:
            return self._open_group(assignment, config, profile)
        except (NotAllowed, Unreadable, WrongKey) as error:
            return self._closed(assignment, error), Replica(config, assignment.timestamp, profile)

    def _closed(self, assignment: AssignStream, error: Exception) -> Log[GroupEntry]:
        """Stay out of a group whose files are unusable, and leave the files untouched until the next restart."""
        text = f"JetStream stream {assignment.label} is offline on this server because its files are unusable: {error}"
        self.log(Level.ERROR, text)
        return ClosedLog(fault_of(error), hidden=True)

    def _open_group(
        self, assignment: AssignStream, config: StreamConfig, profile: Profile
    ) -> tuple[Log[GroupEntry], Replica]:
        files, is_initial_member = self._disk.list(f"{assignment.group}/"), self._is_initial_member(assignment)
        for name in files:
            with suppress(Unreadable):  # the other replicas can restore damaged data
                self._disk.read_part(name, 0, 1)
        if not files:
            self._disk.replace(_since(assignment), b"%d" % assignment.revision)
        servers = _servers(assignment.initial_members) if is_initial_member else []
        is_new = is_initial_member and not files and self._is_new(assignment)
        log = self._open(assignment.group, servers, GroupCodec(), is_new=is_new)
        group = self.groups[assignment.group]
        raft = group.raft
        if (
            not is_initial_member and raft.last_index == 0
        ):  # Existing files prove nothing, because the server may have crashed while creating them.
            raft.await_leader(assignment.term)
        begins = is_initial_member and raft.last_index == 0 and self._first_leader(assignment) == self._options.me
        if begins or not group.has_others():  # a group with one voter does not need to wait for an election timeout
            raft.campaign_now(self.now)
        self.follow(assignment)
        return log, Replica(config, assignment.timestamp, profile, group.body_store)

    def _is_initial_member(self, assignment: AssignStream) -> bool:
        """Return whether this server starts the group with the other initial members, rather than joining later.

        After a restart, the replayed metadata may date from before this server left the group. The other members may
        have voted and stored entries since then.
        """
        move, me = assignment.move, self._options.me
        is_past = self._revision(_since(assignment)) > assignment.revision
        comes = is_past or self._revision(_left(assignment.group)) > 0 or (move is not None and me not in move.origin)
        return me in assignment.initial_members and not comes

    def _is_new(self, assignment: AssignStream) -> bool:
        """Return whether the stream was created after this server started, so that none of its data can be lost.

        Metadata entries that were on disk at startup are certainly older than the startup, and later entries are newer.
        """
        meta = self.groups[META]
        is_younger = 0 < self._metadata_found < meta.applying
        return assignment.revision == 1 and (is_younger or assignment.timestamp > self._began + _CLOCKS_DIFFER)

    def restore(self, assignment: AssignStream, snapshot: bytes, profile: Profile) -> Replica:
        group = self.groups[assignment.group]
        assert group.body_store is not None, "every stream group must have a body store"
        replica = group.body_store.restore(snapshot, profile)
        if not group.has_others():
            lost = go_on_without_lost(replica)
            if lost:
                self.log(Level.ERROR, f"JetStream group {group.name}: {lost}")
        elif replica.stream.store.lost:
            self.note_damage(group, "its index is damaged", ReplicaHealth.BROKEN)
            return Replica(replica.stream.config, assignment.timestamp, profile, group.body_store)
        elif damage := group.body_store.check():
            self.note_damage(group, damage)
        return replica

    def note_damage(self, group: Group, damage: str, health: ReplicaHealth = ReplicaHealth.INCOMPLETE) -> None:
        """Record that the disk has lost part of a replica that the other replicas can restore."""
        if group.lose(health):
            self.log(Level.ERROR, f"JetStream group {group.name}: {damage}; requesting a snapshot from the leader")
            group.is_damage_logged = True
        group.touch()

    def gives_up(self, assignment: AssignStream) -> bool:
        group = self.groups[assignment.group]
        if group.has_others():
            self.note_damage(group, "a message is lost")
            group.step_aside(self.now, for_any=True)
        return group.health in (ReplicaHealth.INCOMPLETE, ReplicaHealth.BROKEN)

    def follow(self, assignment: AssignStream) -> None:
        group = self.groups.get(assignment.group)
        if group is None:  # the group's files are unusable
            return
        group.wanted = () if assignment.move is None else tuple(sorted(_servers(assignment.peers)))
        group.origin = () if assignment.move is None else tuple(_servers(assignment.move.origin))
        group.revision, group.progress = assignment.revision, None
        group.touch()

    def hear(self, message: GroupMessage) -> None:
        """Deliver a Raft message to its group. Buffer a vote request if the group is not open yet."""
        group = self.groups.get(message.group)
        if self._is_deaf(message.group, group, message.message.source):
            return
        if group is None or not group.raft.state.open:
            self._early_votes.leave(message.group, message.message)
        else:
            group.raft.step(message.message, self.now)
            group.touch_if_changed()

    def _is_deaf(self, name: str, group: Group | None, server: ServerId) -> bool:
        """Return whether to ignore Raft messages from ``server``.

        A server that was removed from the cluster may still act as a leader, so its messages are ignored. The same
        applies if this server was removed together with ``server``.
        """
        known = self.groups.get(META)
        if known is None:  # JetStream is disabled
            return False
        meta = known.raft
        if server in meta.peers or server in meta.members.learners:
            return server in self.left_out and name != META
        if group is None or name == META:
            return self._is_led(meta)
        return not group.comes_from(server, meta.members.everybody())

    def _is_led(self, meta: Raft) -> bool:
        """Return whether a known member is the meta leader, or may soon be elected.

        A lagging server may not know that the current leader is a member. The lagging server therefore accepts messages
        from any server once the known members have been silent for an election timeout.
        """
        if not meta.peers or meta.leader == meta.me:
            return len(meta.peers) > 0
        timeout = self._options.election_min if meta.leader else self._options.election_max + self._options.heartbeat
        return self.now < meta.state.heard_at + timeout and (not meta.leader or meta.leader in meta.peers)

    def group_synced(self, group: Group, ticket: int) -> None:
        """Report a completed fsync to a group, and deliver any vote requests that were buffered for the group."""
        group.raft.synced(ticket, self.now)
        for request in self._early_votes.take(group.name):
            group.raft.step(request, self.now)
        group.touch_if_changed()

    def _first_leader(self, assignment: AssignStream) -> str:
        """Return the server that starts a new group's first election. Hashing the group name spreads the leaders."""
        return assignment.initial_members[sum(assignment.group.encode()) % len(assignment.initial_members)]

    def _open(self, name: str, servers: list[ServerId], codec: Codec[E], *, is_new: bool = False) -> Log[E]:
        file, cipher = log_of(self._disk, name, self._keys).open_with_current_key()
        store = DiskStore(self._disk, name, (file, cipher), state_elsewhere=name != META)
        rules = self._options.rules
        # A server with an empty log may have lost its entries and could vote for a candidate that lacks them.
        if self._options.joins:
            rules = replace(rules, guard_empty_votes=True)
        config = RaftConfig(
            self._options.me,
            tuple(sorted(servers)),
            election_min=self._options.election_min,
            election_max=self._options.election_max,
            heartbeat=self._options.heartbeat,
            prevote=self._options.cautious,
            sticky=self._options.cautious,
            window=self._options.window,
            snapshot_part=self._options.snapshot_part,
            retain_entries=self._options.retain_entries,
            ready_bytes=0 if name == META else _READY_BYTES,
            # Prompt commits let a new stream's servers learn of the stream before its first election.
            prompt_commit=name == META,
            rules=rules,
        )
        recovered = store.recover()
        recovered.is_new_group = is_new or (recovered.is_new_group and len(servers) > 0)
        if recovered.repaired:
            self.log(Level.WARN, f"JetStream group {name}: {recovered.repaired}")
        is_damaged = recovered.damage != "" or recovered.hard_state_lost
        if is_damaged:
            damage = recovered.damage or "the stored term and vote are lost"
            self.log(Level.ERROR, f"JetStream group {name}: {damage}; this server cannot vote until it is healed")
        raft = Raft.start(config, store, recovered, self._rng.split(), self.now)
        group = Group(name, raft, self.touched)
        group.is_damage_logged = is_damaged
        if name != META:
            group.body_store = bodies_of(self._disk, name, file, cipher)
        self.groups[name] = group
        group.touch()
        return GroupLog(group, codec)

    def followed(self, group: Group) -> None:
        """Update a group's leadership times, timer and fault status after the group was processed."""
        if group.dropped:
            return
        if not group.raft.leads():
            group.led_until = self.now if group.led_since else group.led_until
            group.led_since = 0
        elif not group.led_since:
            group.led_since = self.now
        deadline = group.raft.next_deadline()
        if deadline != group.timer.deadline:
            self.timers.set(group.timer, deadline)
        self.fault = self.fault or group.raft.halted
        if group.is_damage_logged and group.health is ReplicaHealth.WHOLE:
            group.is_damage_logged = False
            self.log(Level.INFO, f"JetStream group {group.name} is healed")

    def end(self) -> None:
        """Halt all groups after a disk failure or shutdown, so that other servers take over leadership immediately."""
        for group in self.groups.values():
            group.raft.halt(DiskError(self.fault or "JetStream is shut down"))
            group.touch()

    def log(self, level: Level, text: str) -> None:
        """Queue a line for the server log."""
        self._lines.append(LogLine(level, text))

    def take_lines(self) -> list[LogLine]:
        """Return and clear the queued log lines."""
        lines, self._lines = self._lines, []
        return lines

    def drop_group(self, assignment: AssignStream) -> None:
        group = self.groups.pop(assignment.group, None)
        if group is not None:
            group.dropped = True
            self.timers.set(group.timer, None)
        self._remove_files(assignment.group, assignment.revision)

    def drop_deleted(self, known: set[str]) -> None:
        """Delete the files of groups that appear in the replaced meta entries but not in the meta snapshot.

        Files of other groups are kept, because they may belong to streams created after the snapshot.
        """
        base, codec = self.groups[META].raft.state.memory_log.base_index, MetadataCodec()
        replaced = [each for each in self._unapplied if each.index <= base and each.kind is EntryKind.NORMAL]
        self._unapplied = [each for each in self._unapplied if each.index > base]
        named = {codec.decode(each.data).group for each in replaced}
        for group in sorted(named - known - set(self.groups) - {""}):
            self._remove_files(group, 1)

    def _remove_files(self, group: str, revision: int) -> None:
        with suppress(NotAllowed, Unreadable):  # inaccessible files remain on disk as orphans
            files = self._disk.list(f"{group}/")
            if files:
                self._disk.replace(_left(group), b"%d" % revision)
            for name in files:
                self._disk.remove(name)
            # Without an fsync, a power failure could restore the files after the metadata has stopped referring to
            # them.
            if files:
                self._disk.sync_now()

    def forget_left(self) -> None:
        """Delete the records of groups that this server left, because the meta log can no longer replay that far."""
        for name in self._disk.list(LEFT):
            self._disk.remove(name)

    def _revision(self, name: str) -> int:
        """Return the revision stored in a file: 0 if the file is missing, or 1 if the file is damaged."""
        try:
            data = self._disk.read(name) or b"0"
        except Unreadable:
            return 1
        return int(data) if data.isdigit() else 1

    def choose(
        self, config: StreamConfig, keep: list[str], without: Sequence[str] = (), beside: Sequence[str] = ()
    ) -> list[str] | ApiError:
        spread, everybody = self._options.spread, self._candidates()
        taken = [zone_of(each, spread) for each in everybody if each.server in beside]
        return choose(config, [each for each in everybody if each.server not in without], keep, spread, taken)

    def _candidates(self) -> list[Candidate]:
        """Return the cluster's members as candidates for stream placement."""
        candidates = []
        for server in self.groups[META].raft.members.everybody():
            kept, replicated = self._kept.get(server, (0, 0))
            online = self._roster.online(server, self.now)
            candidates.append(Candidate(server, self._roster.status(server), online, kept, replicated))
        return candidates

    def count_assignment(self, assignment: AssignStream, delta: int) -> None:
        """Update the number of streams that each server holds."""
        shared = delta if len(assignment.peers) > 1 else 0
        for peer in map(ServerId, assignment.peers):
            kept, replicated = self._kept.get(peer, (0, 0))
            self._kept[peer] = kept + delta, replicated + shared
        if delta > 0 and assignment.revision > 1:  # a new stream always has all of its configured replicas
            self._note_short(assignment)

    def _note_short(self, assignment: AssignStream) -> None:
        if len(assignment.peers) >= decode_stream_config(assignment.config).num_replicas:
            self.short.pop(assignment.group, None)
            return
        members, before = self.groups[META].raft.members.everybody(), self.short.get(assignment.group, [])
        had_it = [*before, *_servers(assignment.holders())]
        self.short[assignment.group] = [each for each in members if each in had_it and each not in assignment.peers]

    def has_kept(self, assignment: AssignStream) -> bool:
        with suppress(NotAllowed, Unreadable):  # treat an unreadable file like a damaged revision
            since = self._disk.read(_since(assignment)) if assignment.revision > 1 else b""
            return since.isdigit() and int(since) < assignment.revision
        return False

    def keeps(self, assignment: AssignStream, adopted: int | None = None) -> bool:
        if self._options.me in assignment.holders():
            return True
        group = self.groups.get(assignment.group)
        if adopted is None or group is None:
            return False
        return max(adopted, _last_revision(group), self._revision(_since(assignment))) > assignment.revision


def _last_revision(group: Group) -> int:
    """Return the latest assignment revision in a group's unapplied entries or pending snapshot, or 0.

    After a restart, no entries are applied until the group has a leader, even if they were acknowledged. The snapshot
    has not been restored at that point either.
    """
    state, codec = group.raft.state, GroupCodec()
    begun_with = 0 if state.restoring is None else revision_of(state.restoring.data)
    held = state.memory_log.slice(state.applied + 1, state.memory_log.last_index)
    entries = [codec.decode(each.data) for each in held if each.kind is EntryKind.NORMAL]
    return max([entry.revision for entry in entries if isinstance(entry, Adopt)], default=begun_with)


def _since(assignment: AssignStream) -> str:
    """Return the name of the file that stores the revision at which this server received its replica."""
    return f"{assignment.group}/since"


def _left(group: str) -> str:
    """Return the name of the file that stores the revision at which this server left a group.

    The file is kept for as long as a restart could replay the earlier metadata.
    """
    return f"{LEFT}{group}"


def _servers(names: list[str]) -> list[ServerId]:
    return [ServerId(name) for name in names]
