"""Replicas as releases of nats-server kept them: what they made of what they heard, where that cost data.

Each lapse (``sim.cluster.profiles``) of a running server is a class here: a few lines around the steps of the shipped
Raft. The core has no switches for them, and is not changed for a run either, as it is for ``sim.mutants``: so a lapse
belongs to one server, it has a memory of its own, and a compiled core can be shown, too.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final, final

from refjs.cluster.logs import META
from refjs.cluster.node import Node
from refjs.raft.config import RaftConfig
from refjs.raft.durable_state import NOBODY, HardState
from refjs.raft.messages import AppendEntries, AppendRejected, Entry, Members, Message, Snapshot
from refjs.types.rng import Rng
from refjs.types.units import MILLISECOND, SECOND, Nanos
from sim.cluster.profiles import KnownBug, Profile
from sim.world.disk import SimDisk
from sim.world.replica import Asked, Due, Effect, Event, Forget, Heard, Ordered, Replica, SendMessage, pack, unpack

_JUST_NOW: Final[Nanos] = SECOND
"""For so long what a leader had begun goes on after it was deposed."""
_CATCH_UP: Final[Nanos] = 10 * SECOND
"""For so long a server needs its leader after a snapshot came: the content is fetched beside the log (NRG D6)."""
_UNFETCHED: Final = "unfetched"
"""The file that says what a server had before a snapshot came, as long as it fetches the content."""
_FLUSH: Final[Nanos] = 10 * MILLISECOND
"""After so long what was applied is written out."""


@final
class BuggyReplica(Replica):
    """A replica with the lapses of a profile."""

    __slots__ = ("_known_bugs", "_running", "claimed", "disk")

    def __init__(self, config: RaftConfig, disk: SimDisk, rng: Rng, now: Nanos, *, profile: Profile) -> None:
        super().__init__(config, disk, rng, now, compact_every=profile.compact_every)
        self.disk = disk
        self._known_bugs = [
            kind(self, profile) for known_bug, kind in _KINDS.items() if known_bug in profile.known_bugs
        ]
        self._running = False
        self.claimed = 0
        """The term of a leader's message that this server has just sent without leading; 0 for none."""
        for known_bug in self._known_bugs:
            known_bug.started()

    @property
    def leads_in(self) -> int:
        return self.claimed or super().leads_in

    def step(self, event: Event, now: Nanos) -> list[Effect]:
        self._running, self.claimed = True, 0
        for known_bug in self._known_bugs:
            known_bug.before(event, now)
        effects = super().step(event, now)
        for known_bug in self._known_bugs:
            effects += known_bug.after(event, effects, now)
        return effects

    def restore(self, snapshot: Snapshot) -> None:
        if not self._running:  # its own snapshot it takes
            super().restore(snapshot)
            for known_bug in self._known_bugs:
                known_bug.restored()
        elif all(known_bug.restores() for known_bug in self._known_bugs):
            super().restore(snapshot)

    def apply(self, entry: Entry) -> None:
        if all(known_bug.applies() for known_bug in self._known_bugs):
            super().apply(entry)


class _BugBehaviour:
    """What a server does besides; this one does nothing."""

    def __init__(self, replica: BuggyReplica, profile: Profile) -> None:
        self.replica = replica
        self.profile = profile

    def started(self) -> None:
        """Do what happens when the server starts."""

    def restored(self) -> None:
        """Do what happens when the server that starts has taken its own snapshot."""

    def before(self, event: Event, now: Nanos) -> None:
        """Do what happens before the replica takes an event."""

    def after(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        """Do what happens after it, and return what is wanted besides ``effects``."""
        return []

    def restores(self) -> bool:
        """Tell whether the content of a leader's snapshot is taken."""
        return True

    def applies(self) -> bool:
        """Tell whether the next committed value is taken."""
        return True


@final
class _SkipAfterSnapshot(_BugBehaviour):
    """The number of the entry behind the snapshot is off by one."""

    _skips = False

    def restores(self) -> bool:
        self._skips = True
        return True

    def applies(self) -> bool:
        skips, self._skips = self._skips, False
        return not skips


@final
class _SkipCatchUp(_BugBehaviour):
    """A server without room is content with what it has."""

    def restores(self) -> bool:
        return not 0 < self.profile.room <= len(self.replica.values)


@final
class _SyncDropsWrites(_BugBehaviour):
    """Values that are not written out yet are lost where the next thing that happens is the sync."""

    _stepped_at: Nanos = 0
    _unwritten = 0

    def before(self, event: Event, now: Nanos) -> None:
        stood_still, self._stepped_at = now - self._stepped_at, now
        if self._unwritten and 0 < self.profile.disk_behaviour.sync_every_ns <= stood_still:
            del self.replica.values[-self._unwritten :]
        if stood_still >= _FLUSH:
            self._unwritten = 0

    def applies(self) -> bool:
        self._unwritten += 1
        return True


class _AfterLeading(_BugBehaviour):
    """What goes on for a moment after the lead was lost."""

    _led_at: Nanos = -_JUST_NOW

    def before(self, event: Event, now: Nanos) -> None:
        if self.replica.raft.leads():
            self._led_at = now

    def lost_lead(self, now: Nanos) -> bool:
        """Tell whether this server has just lost the lead."""
        return not self.replica.raft.leads() and now < self._led_at + _JUST_NOW


@final
class _RepeatOldProposals(_AfterLeading):
    """The work of an old term was never stopped, and goes on in a new one."""

    def __init__(self, replica: BuggyReplica, profile: Profile) -> None:
        super().__init__(replica, profile)
        self._late: list[bytes] = []

    def after(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        if isinstance(event, Asked) and self.lost_lead(now):
            self._late.append(event.value)
        if not self._late or not self.replica.raft.leads():
            return []
        for value in self._late:
            self.replica.raft.propose(value)
        self._late = []
        return self.replica.drain()


@final
class _SpeakWhenDeposed(_AfterLeading):
    """The farewell of a leader carries the term of now, in which another server leads."""

    def after(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        raft = self.replica.raft
        if not (isinstance(event, Ordered) and event.retiring and self.lost_lead(now)):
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
    """A server that is being caught up when it votes goes on with the old leader, until the new one is heard."""

    _source = NOBODY
    _term = 0

    def before(self, event: Event, now: Nanos) -> None:
        raft, message = self.replica.raft, _heard(event)
        self._term = 0
        if isinstance(message, AppendEntries) and message.source == self._source and message.term < raft.term:
            self._term = raft.term
            raft.state.hard_state = replace(raft.state.hard_state, term=message.term)

    def after(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        raft, message = self.replica.raft, _heard(event)
        if self._term:
            raft.state.hard_state = replace(raft.state.hard_state, term=self._term)
        elif isinstance(message, AppendEntries) and message.term == raft.term:
            self._source = message.source if _rejects(effects) or message.source == self._source else NOBODY
        return []


@final
class _RevertTerm(_BugBehaviour):
    """To be caught up, a server goes back to the term of its last entry."""

    def after(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        state, message = self.replica.raft.state, _heard(event)
        if _rejects(effects) and isinstance(message, AppendEntries) and message.term == state.term:
            state.hard_state = HardState(state.memory_log.last_term, NOBODY, state.hard_state.fence)
            state.store.save_hard_state(state.hard_state)
        return []


@final
class _DeleteWhenStopped(_BugBehaviour):
    """Whatever goes wrong in a server that is being stopped counts as a group that cannot be started."""

    def __init__(self, replica: BuggyReplica, profile: Profile) -> None:
        super().__init__(replica, profile)
        self._found = replica.raft.last_index

    def after(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        recovering = self.replica.raft.state.applied < self._found
        return [Forget()] if isinstance(event, Ordered) and event.retiring and recovering else []


@final
class _AbandonCatchUp(_BugBehaviour):
    """A catch-up that failed too often ends with the deletion of the log, and of what was acknowledged with it."""

    _until: Nanos = 0
    _now: Nanos = 0

    def before(self, event: Event, now: Nanos) -> None:
        self._now = now

    def restores(self) -> bool:
        self._until = self._now + _CATCH_UP
        return True

    def after(self, event: Event, effects: list[Effect], now: Nanos) -> list[Effect]:
        alone = isinstance(event, Due) and not self.replica.leads_in
        return [Forget()] if alone and self.replica.raft.state.heard_at < self._until else []


@final
class _KeepLastEntry(_BugBehaviour):
    """The terms of the last entries differ, and only their numbers are compared."""

    def before(self, event: Event, now: Nanos) -> None:
        message, memory_log = _heard(event), self.replica.raft.state.memory_log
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
    """What a snapshot says is fetched beside the log, and a server that starts again takes it for fetched."""

    _until: Nanos = 0
    _now: Nanos = 0

    def before(self, event: Event, now: Nanos) -> None:
        self._now = now
        if 0 < self._until <= now:
            self._until = 0
            self.replica.disk.remove(_UNFETCHED)

    def restores(self) -> bool:
        self._until = self._now + _CATCH_UP
        self.replica.disk.replace(_UNFETCHED, pack(self.replica.values))
        return True

    def restored(self) -> None:
        disk = self.replica.disk
        if disk.list(_UNFETCHED):
            self.replica.values = unpack(disk.read(_UNFETCHED))
            disk.remove(_UNFETCHED)


@final
class _RecallMembers(_BugBehaviour):
    """The file with the members was not written when they changed."""

    def started(self) -> None:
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
"""The lapses of running replicas; others happen at the start (``sim.cluster.faulty_logs``), or to the metadata of whole
servers."""


def _heard(event: Event) -> Message | None:
    return event.message if isinstance(event, Heard) else None


def _rejects(effects: list[Effect]) -> bool:
    """Tell whether a leader is told that our log does not match its own."""
    return any(isinstance(effect, SendMessage) and isinstance(effect.message, AppendRejected) for effect in effects)


def known_streams(node: Node) -> Snapshot:
    """Return what a server knows of its cluster's streams: a new leader of old releases told all servers (#5700)."""
    raft, jetstream = node.group(META).raft, node.broker.jetstream
    assert jetstream is not None
    applied = raft.state.applied
    return Snapshot(applied, raft.state.memory_log.term_at(applied), raft.members, jetstream.snapshot())


def take_late(node: Node, on_send: Snapshot) -> None:
    """Put what another server knew of the streams in the place of what is known here, though that is newer."""
    state = node.group(META).raft.state
    if on_send.index < state.applied:
        state.restoring = on_send


def forget_deliveries(node: Node, group: str) -> None:
    """Take for done what the consumers of a stream wait for, when this server comes to lead them (#6469)."""
    jetstream = node.broker.jetstream
    host = None if jetstream is None or group == META else jetstream.host_of(group)
    for consumer in [] if host is None else host.replica.consumers.values():
        for delivery in consumer.outstanding():
            consumer.pending.remove(delivery)
