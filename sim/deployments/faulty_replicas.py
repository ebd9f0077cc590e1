"""Raft replicas that reproduce runtime data-loss bugs from nats-server releases.

Each runtime bug listed in ``sim.deployments.profiles`` is a small class that hooks into the steps of the unmodified
Raft implementation. Unlike the bugs in ``tools.mutants``, the nats-server bugs need no patches or switches in the
production code. A bug that is implemented as a hook can be enabled on a single server, can keep its own state, and also
works in the compiled build.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final, final

from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.node import Node
from refjs.core.raft.config import RaftConfig
from refjs.core.raft.durable_state import NOBODY, HardState
from refjs.core.raft.messages import AppendEntries, AppendRejected, Entry, Members, Message, Snapshot
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from sim.deployments.profiles import KnownBug, Profile
from sim.world.disk import SimDisk
from sim.world.replica import (
    Asked,
    Due,
    Effect,
    Event,
    Forget,
    Heard,
    Ordered,
    Replica,
    SendMessage,
    decode_snapshot,
    encode_snapshot,
)

_JUST_NOW: Final[Nanos] = SECOND
"""How long a deposed leader continues the work that it started as leader."""
_CATCH_UP: Final[Nanos] = 10 * SECOND
"""How long a follower takes to fetch a snapshot's messages from the leader.

nats-server transfers the messages that a snapshot covers separately from the Raft log (NRG D6).
"""
_UNFETCHED: Final = "unfetched"
"""The file that holds a server's previous state while the server is still fetching a snapshot's content."""
_FLUSH: Final[Nanos] = 10 * MILLISECOND
"""The delay after which applied values are flushed to the store."""


@final
class BuggyReplica(Replica):
    """A Raft replica that exhibits the known bugs of the nats-server release that it emulates."""

    __slots__ = ("_known_bugs", "_running", "claimed", "disk")

    def __init__(self, config: RaftConfig, disk: SimDisk, rng: Rng, now: Nanos, *, profile: Profile) -> None:
        super().__init__(config, disk, rng, now, compact_every=profile.compact_every)
        self.disk = disk
        self._known_bugs = [
            kind(self, profile) for known_bug, kind in _KINDS.items() if known_bug in profile.known_bugs
        ]
        self._running = False
        self.claimed = 0
        """The term in which this server has just wrongly sent a message as leader, or 0 if it sent none."""
        for known_bug in self._known_bugs:
            known_bug.on_server_start()

    @property
    def leader_term(self) -> int:
        return self.claimed or super().leader_term

    def step(self, event: Event, now: Nanos) -> list[Effect]:
        self._running, self.claimed = True, 0
        for known_bug in self._known_bugs:
            known_bug.before_event(event, now)
        effects = super().step(event, now)
        for known_bug in self._known_bugs:
            effects += known_bug.after_event(event, effects, now)
        return effects

    def restore(self, snapshot: Snapshot) -> None:
        if not self._running:  # at startup, the server always restores its own snapshot
            super().restore(snapshot)
            for known_bug in self._known_bugs:
                known_bug.after_restore()
        elif all(known_bug.should_restore_snapshot() for known_bug in self._known_bugs):
            super().restore(snapshot)

    def apply(self, entry: Entry) -> None:
        if all(known_bug.should_apply_entry() for known_bug in self._known_bugs):
            super().apply(entry)


class _BugBehaviour:
    """The base class for simulated bugs. Each hook does nothing by default."""

    def __init__(self, replica: BuggyReplica, profile: Profile) -> None:
        self.replica = replica
        self.profile = profile

    def on_server_start(self) -> None:
        """Run when the server starts."""

    def after_restore(self) -> None:
        """Run after a starting server has restored its own snapshot."""

    def before_event(self, event: Event, now: Nanos) -> None:
        """Run before the replica processes an event."""

    def after_event(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        """Run after the replica processes an event, and return any effects to add to ``effects``."""
        return []

    def should_restore_snapshot(self) -> bool:
        """Return whether the replica should restore the content of a snapshot from the leader."""
        return True

    def should_apply_entry(self) -> bool:
        """Return whether the replica should apply the next committed value."""
        return True


@final
class _SkipAfterSnapshot(_BugBehaviour):
    """Simulates an off-by-one bug that skips the first log entry after a snapshot is installed."""

    _skips = False

    def should_restore_snapshot(self) -> bool:
        self._skips = True
        return True

    def should_apply_entry(self) -> bool:
        skips, self._skips = self._skips, False
        return not skips


@final
class _SkipCatchUp(_BugBehaviour):
    """Simulates a bug in which a server at its storage limit ignores the content of the leader's snapshot."""

    def should_restore_snapshot(self) -> bool:
        return not 0 < self.profile.room <= len(self.replica.values)


@final
class _SyncDropsWrites(_BugBehaviour):
    """Simulates a bug that loses buffered writes if the periodic fsync runs before they are flushed."""

    _stepped_at: Nanos = 0
    _unwritten = 0

    def before_event(self, event: Event, now: Nanos) -> None:
        stood_still, self._stepped_at = now - self._stepped_at, now
        if self._unwritten and 0 < self.profile.disk_behaviour.sync_every_ns <= stood_still:
            del self.replica.values[-self._unwritten :]
        if stood_still >= _FLUSH:
            self._unwritten = 0

    def should_apply_entry(self) -> bool:
        self._unwritten += 1
        return True


class _AfterLeading(_BugBehaviour):
    """The base class for bugs that occur just after a server loses leadership."""

    _led_at: Nanos = -_JUST_NOW

    def before_event(self, event: Event, now: Nanos) -> None:
        if self.replica.raft.leads():
            self._led_at = now

    def has_just_lost_leadership(self, now: Nanos) -> bool:
        """Return whether this server lost leadership within the last second."""
        return not self.replica.raft.leads() and now < self._led_at + _JUST_NOW


@final
class _RepeatOldProposals(_AfterLeading):
    """Simulates a bug that resubmits proposals from an old term when the server becomes leader again."""

    def __init__(self, replica: BuggyReplica, profile: Profile) -> None:
        super().__init__(replica, profile)
        self._late: list[bytes] = []

    def after_event(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        if isinstance(event, Asked) and self.has_just_lost_leadership(now):
            self._late.append(event.value)
        if not self._late or not self.replica.raft.leads():
            return []
        for value in self._late:
            self.replica.raft.propose(value)
        self._late = []
        return self.replica.apply_and_take_effects()


@final
class _SpeakWhenDeposed(_AfterLeading):
    """Simulates a bug in which a deposed leader sends ``AppendEntries`` in the new term as it shuts down."""

    def after_event(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        raft = self.replica.raft
        if not (isinstance(event, Ordered) and event.retiring and self.has_just_lost_leadership(now)):
            return []
        self.replica.claimed = raft.term
        memory_log = raft.state.memory_log
        return [
            SendMessage(
                AppendEntries(raft.me, peer, raft.term, memory_log.last_index, memory_log.last_term, raft.commit, [])
            )
            for peer in raft.peers
            if peer != raft.me
        ]


@final
class _KeepOldCatchUp(_BugBehaviour):
    """Simulates a bug in which a follower keeps catching up from the old leader after voting in a new term.

    The follower stops accepting the old leader's entries once a message from the new leader arrives.
    """

    _source = NOBODY
    _term = 0

    def before_event(self, event: Event, now: Nanos) -> None:
        raft, message = self.replica.raft, _received_message(event)
        self._term = 0
        if isinstance(message, AppendEntries) and message.source == self._source and message.term < raft.term:
            self._term = raft.term
            raft.state.hard_state = replace(raft.state.hard_state, term=message.term)

    def after_event(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        raft, message = self.replica.raft, _received_message(event)
        if self._term:
            raft.state.hard_state = replace(raft.state.hard_state, term=self._term)
        elif isinstance(message, AppendEntries) and message.term == raft.term:
            self._source = (
                message.source if _has_append_rejection(effects) or message.source == self._source else NOBODY
            )
        return []


@final
class _RevertTerm(_BugBehaviour):
    """Simulates a bug that resets a follower's term to the term of its last log entry when catch-up starts."""

    def after_event(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        state, message = self.replica.raft.state, _received_message(event)
        if _has_append_rejection(effects) and isinstance(message, AppendEntries) and message.term == state.term:
            state.hard_state = HardState(state.memory_log.last_term, NOBODY, state.hard_state.fence)
            state.store.save_hard_state(state.hard_state)
        return []


@final
class _DeleteWhenStopped(_BugBehaviour):
    """Simulates a bug that mistakes a shutdown during recovery for a failed start and deletes the Raft data."""

    def __init__(self, replica: BuggyReplica, profile: Profile) -> None:
        super().__init__(replica, profile)
        self._found = replica.raft.last_index

    def after_event(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        recovering = self.replica.raft.state.applied < self._found
        return [Forget()] if isinstance(event, Ordered) and event.retiring and recovering else []


@final
class _AbandonCatchUp(_BugBehaviour):
    """Simulates a bug that deletes the log, including acknowledged entries, after repeated catch-up failures."""

    _until: Nanos = 0
    _now: Nanos = 0

    def before_event(self, event: Event, now: Nanos) -> None:
        self._now = now

    def should_restore_snapshot(self) -> bool:
        self._until = self._now + _CATCH_UP
        return True

    def after_event(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        alone = isinstance(event, Due) and not self.replica.leader_term
        return [Forget()] if alone and self.replica.raft.state.heard_at < self._until else []


@final
class _KeepLastEntry(_BugBehaviour):
    """Simulates a bug that keeps a conflicting last log entry, because it compares indexes but not terms."""

    def before_event(self, event: Event, now: Nanos) -> None:
        message, memory_log = _received_message(event), self.replica.raft.state.memory_log
        if not isinstance(message, AppendEntries) or not message.entries or not isinstance(event, Heard):
            return
        first, last = message.entries[0], memory_log.last_index
        if first.index == last > memory_log.base_index and first.term > memory_log.last_term:
            kept = memory_log.entry(last)
            entries = [Entry(last, first.term, kept.kind, kept.data), *message.entries[1:]]
            sender = message.source, message.target, message.term
            event.message = AppendEntries(*sender, message.prev_index, message.prev_term, message.commit, entries)


@final
class _QuitCatchUp(_BugBehaviour):
    """Simulates a bug that treats a partly fetched snapshot as complete after a restart."""

    _until: Nanos = 0
    _now: Nanos = 0

    def before_event(self, event: Event, now: Nanos) -> None:
        self._now = now
        if 0 < self._until <= now:
            self._until = 0
            self.replica.disk.remove(_UNFETCHED)

    def should_restore_snapshot(self) -> bool:
        self._until = self._now + _CATCH_UP
        self.replica.disk.replace(_UNFETCHED, encode_snapshot(self.replica.values))
        return True

    def after_restore(self) -> None:
        disk = self.replica.disk
        if disk.list(_UNFETCHED):
            self.replica.values = decode_snapshot(disk.read(_UNFETCHED))
            disk.remove(_UNFETCHED)


@final
class _RecallMembers(_BugBehaviour):
    """Simulates a bug that does not persist membership changes, so a restart restores the original members."""

    def on_server_start(self) -> None:
        state = self.replica.raft.state
        state.members.restore(Members(state.config.peers))


_KINDS: Final[Mapping[KnownBug, type[_BugBehaviour]]] = {
    KnownBug.SKIP_AFTER_SNAPSHOT: _SkipAfterSnapshot,
    KnownBug.SKIP_CATCH_UP: _SkipCatchUp,
    KnownBug.SYNC_DROPS_WRITES: _SyncDropsWrites,
    KnownBug.REPEAT_OLD_PROPOSALS: _RepeatOldProposals,
    KnownBug.SPEAK_WHEN_DEPOSED: _SpeakWhenDeposed,
    KnownBug.KEEP_OLD_CATCH_UP: _KeepOldCatchUp,
    KnownBug.REVERT_TERM: _RevertTerm,
    KnownBug.DELETE_WHEN_STOPPED: _DeleteWhenStopped,
    KnownBug.ABANDON_CATCH_UP: _AbandonCatchUp,
    KnownBug.KEEP_LAST_ENTRY: _KeepLastEntry,
    KnownBug.QUIT_CATCH_UP: _QuitCatchUp,
    KnownBug.RECALL_MEMBERS: _RecallMembers,
}
"""The class that simulates each nats-server bug that affects a running Raft replica.

Bugs that occur at startup are simulated in ``sim.deployments.faulty_logs``. Bugs that need a complete server are
simulated by the functions at the end of this module.
"""


def _received_message(event: Event) -> Message | None:
    return event.message if isinstance(event, Heard) else None


def _has_append_rejection(effects: list[Effect]) -> bool:
    """Return whether the effects include a rejection of the leader's entries because of a log mismatch."""
    return any(isinstance(effect, SendMessage) and isinstance(effect.message, AppendRejected) for effect in effects)


def snapshot_metadata(node: Node) -> Snapshot:
    """Return a snapshot of the node's stream metadata.

    In old nats-server releases, a new leader sent a snapshot of its stream metadata to all servers (nats-server #5700).
    """
    raft, jetstream = node.group(META).raft, node.broker.jetstream
    assert jetstream is not None
    applied = raft.state.applied
    return Snapshot(applied, raft.state.memory_log.term_at(applied), raft.members, jetstream.snapshot())


def restore_stale_metadata(node: Node, snapshot: Snapshot) -> None:
    """Overwrite the node's stream metadata with an older snapshot from another server."""
    state = node.group(META).raft.state
    if snapshot.index < state.applied:
        state.restoring = snapshot


def treat_pending_as_acked(node: Node, group: str) -> None:
    """Simulate nats-server bug #6469, in which a new leader treats all pending deliveries as acknowledged."""
    jetstream = node.broker.jetstream
    host = None if jetstream is None or group == META else jetstream.local_replica_for_group(group)
    for consumer in [] if host is None else host.replica.consumers.values():
        for delivery in list(consumer.unacked_seqs()):
            consumer.pending.remove(delivery)
