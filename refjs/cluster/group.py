"""One group of servers as one of them takes part in it: its Raft, its log, and how its replica is kept.

An entry is proposed to the ``GroupLog``, which encodes it for ``Raft``.  What ``Raft`` has committed waits in the
``Group`` until the state machine takes it from the log again.
"""

from __future__ import annotations

from typing import Final, Generic, TypeVar, final

from refjs.cluster.group_bodies import GroupBodies
from refjs.cluster.membership_change import CAUGHT_UP, MembershipProgress
from refjs.cluster.replica_health import ReplicaHealth
from refjs.engine.timers import Timer
from refjs.raft.durable_state import NOBODY
from refjs.raft.messages import Entry, EntryKind, Message, Peers, Snapshot
from refjs.raft.node import Raft
from refjs.storage.log import Codec, Log
from refjs.types.message import StoredMessage
from refjs.types.units import Nanos, ServerId

E = TypeVar("E")

_LARGE: Final = 64 << 20
"""How many bytes of entries are many, however few they are."""
_LARGE_INDEX: Final = 16 << 20
"""Where the state that takes their place is small, whatever the stream holds."""


@final
class Group:
    """One Raft group on this server; its ``timer`` rings when Raft wants to go on."""

    __slots__ = (
        "_all_touched",
        "applying",
        "body_store",
        "committed",
        "dropped",
        "erased",
        "has_changes",
        "is_damage_logged",
        "lacks_quorum",
        "led_since",
        "led_until",
        "name",
        "origin",
        "progress",
        "raft",
        "rescued_until",
        "revision",
        "snapshot",
        "state_health",
        "timer",
        "touched",
        "wanted",
        "was_leading",
    )

    def __init__(self, name: str, raft: Raft, all_touched: list[Group]) -> None:
        self.name = name
        self.raft = raft
        self.timer = Timer(self._on_timeout)
        self.touched = False
        self.snapshot: Snapshot | None = None
        """The state that the log has yet to hand out, which goes before what is ``committed``."""
        self.committed: list[Entry] = []
        """The state machine's entries that the log has yet to hand out."""
        self.has_changes = False
        """Whether Raft had something committed, or a snapshot, when it was last asked what is ready."""
        self.applying = 0
        """The first of the entries that were committed together and are being applied."""
        self.dropped = False
        """Whether its stream was deleted: what is under way for it means nothing any more."""
        self.led_since: Nanos = 0
        """Since when this server leads; 0 where it does not."""
        self.led_until: Nanos = 0
        """When it ceased to lead; 0 where it never led."""
        self.lacks_quorum = False
        """Whether so long nothing was heard of a majority that clients should know (``recovery.lost_quorums``)."""
        self.rescued_until: Nanos = 0
        """When an operator's word ends that fewer than a majority will do; 0 where there is none."""
        self.wanted: Peers = ()
        """The members that the assignment of ``revision`` names, while the group is on its way to them."""
        self.origin: Peers = ()
        """Who kept the stream before."""
        self.revision = 0
        self.progress: MembershipProgress | None = None
        """Where that stands."""
        self.body_store: GroupBodies | None = None
        """Where the messages of a stream are; the metadata have none."""
        self.erased: list[StoredMessage] = []
        """Removed messages that no file may keep."""
        self.state_health = ReplicaHealth.WHOLE
        """What the disk has of the state alone: it is whole, ``INCOMPLETE`` or ``BROKEN``."""
        self.is_damage_logged = False
        """Whether the operator knows of damage, and not yet that it is healed."""
        self.was_leading = False
        """Whether it led, with a whole replica, when it was last followed: a change of that is work, too."""
        self._all_touched = all_touched

    @property
    def health(self) -> ReplicaHealth:
        """How this replica is, with its log and its disk."""
        raft = self.raft
        if raft.halted:
            return ReplicaHealth.HALTED
        if raft.fenced and not self.state_health:
            return ReplicaHealth.FENCED
        return self.state_health

    def gives_back(self) -> bool:
        """Tell whether the next turn is to go on with freeing the disk."""
        body_store = self.body_store
        return body_store is not None and body_store.gives_back and self.health <= ReplicaHealth.FENCED

    def lose(self, damage: ReplicaHealth) -> bool:
        """Note that the state is ``INCOMPLETE`` or ``BROKEN`` from now on; tell whether it had everything before."""
        was_whole = not self.state_health
        self.state_health = max(self.state_health, damage)
        return was_whole

    def touch(self) -> None:
        """Note that there may be something to send, sync or apply."""
        if not self.touched:
            self.touched = True
            self._all_touched.append(self)

    def touch_if_changed(self) -> None:
        """Touch the group after it was told something, unless nothing came of it.

        So it is most often when its leader hears that one more disk has what a majority had already.
        """
        if self.wanted or not self.raft.is_idle():
            self.touch()

    def ready(self) -> tuple[list[Message], int]:
        """Return, once, what is to be sent and the sync to ask for, and keep what is to be applied."""
        ready = self.raft.ready()
        self.has_changes = ready.snapshot is not None or len(ready.committed) > 0
        if ready.snapshot is not None:
            self.snapshot, self.committed = ready.snapshot, []
        if ready.committed:
            self.committed += [entry for entry in ready.committed if entry.kind is EntryKind.NORMAL]
        return ready.messages, ready.sync

    def take_snapshot(self) -> bytes | None:
        """Return, once, the state that is to be restored, where there is one: it makes the replica whole again."""
        snapshot, self.snapshot = self.snapshot, None
        if snapshot is None:
            return None
        self.state_health = ReplicaHealth.WHOLE
        return snapshot.data

    def entries(self) -> int:
        """Return how many entries were applied since the last snapshot."""
        snapshot = self.raft.state.snapshot
        return self.raft.state.applied - (snapshot.index if snapshot is not None else 0)

    def is_leaderless(self) -> bool:
        """Tell whether the group has no leader, as far as a server can tell whose own disk works."""
        return self.lacks_quorum and not self.raft.leader and self.health is not ReplicaHealth.HALTED

    def is_long(self, entries_max: int) -> bool:
        """Tell whether the log has many entries, or large ones, or any where the body store has nothing yet."""
        if self.body_store is not None and self.body_store.is_unused:
            return self.entries() > 0
        large = _LARGE if self.body_store is None else _LARGE_INDEX // 2
        return self.entries() >= entries_max or self.raft.state.store.entries_size >= large

    def is_worth_a_snapshot(self, size: int) -> bool:
        """Tell whether a long log is so beside a state of ``size`` bytes, too, which a snapshot writes as a whole.

        That way a large state is written seldom.  Each member has its own measure, so that not all are busy at once.
        """
        if self.body_store is not None and self.body_store.is_unused:
            return True
        raft = self.raft
        position = raft.peers.index(raft.me) if raft.me in raft.peers else 0
        size = size if self.body_store is None else min(size, _LARGE_INDEX)
        return 8 * raft.state.store.entries_size >= (4 + position) * size

    def has_others(self) -> bool:
        """Tell whether another server has all that was committed, too."""
        peers = self.raft.peers
        return len(peers) != 1 or peers[0] != self.raft.me

    def comes_from(self, server: ServerId, members: Peers) -> bool:
        """Tell whether the stream is still to be had of ``server``, which is no member any more, and of no member."""
        return server in self.origin and not any(each in members for each in self.origin)

    def step_aside(self, now: Nanos, *, for_any: bool) -> None:
        """Let a member lead that is there and whose replica is whole, as far as is known, or else ``for_any``."""
        raft, timeout = self.raft, 2 * self.raft.state.config.heartbeat
        others = {peer: each for peer, each in raft.state.progress.items() if now - each.heard_at <= timeout}
        members = [peer for peer in others if peer in raft.peers]
        successors = [
            peer for peer in members if not others[peer].asked and raft.commit - others[peer].match <= CAUGHT_UP
        ]
        chosen = successors or (members if for_any else [])
        if chosen:
            raft.transfer(max(chosen, key=lambda peer: others[peer].match), now)
            self.touch()

    def silent_since(self) -> Nanos:
        """Return when a leader was heard of last, or was here."""
        return max(self.raft.state.heard_at, self.led_until)

    def _on_timeout(self, now: Nanos) -> None:
        self.raft.advance(now)
        self.touch()


@final
class GroupLog(Log[E], Generic[E]):
    """The log of a group's state machine, which does not know that it is not alone."""

    def __init__(self, group: Group, codec: Codec[E]) -> None:
        self._group = group
        self._codec = codec
        self._own: dict[int, tuple[bytes, E]] = {}
        """What this server proposed, so that it need not be decoded."""

    def propose(self, entry: E) -> int:
        if self._group.state_health is ReplicaHealth.BROKEN:
            return 0
        data = self._codec.encode(entry)
        index = self._group.raft.propose(data)
        if index:
            self._own[index] = (data, entry)
            self._group.touch()
        return index

    def take_committed(self) -> list[tuple[int, E]]:
        group = self._group
        committed: list[tuple[int, E]] = []
        if group.committed:
            entries, group.committed = group.committed, []
            group.applying = entries[0].index
            if group.state_health is not ReplicaHealth.BROKEN:
                committed = [(entry.index, self._decoded(entry)) for entry in entries]
        if self._own and not group.raft.leads():
            self._own = {}
        return committed

    def _decoded(self, entry: Entry) -> E:
        data, own = self._own.pop(entry.index, (b"", None))
        return own if own is not None and data is entry.data else self._codec.decode(entry.data)

    def take_snapshot(self) -> bytes | None:
        return self._group.take_snapshot()

    def erase(self, message: StoredMessage) -> None:
        self._group.erased.append(message)

    def hands_over(self) -> bool:
        raft = self._group.raft
        return raft.state.transfer_to != NOBODY and not raft.halted

    def leads(self) -> bool:
        group = self._group
        if not group.raft.leads() or group.committed or group.snapshot is not None:
            return False
        return group.state_health is not ReplicaHealth.BROKEN
