"""One server's node of a group that is Raft alone: a list of values, what it is told, and what it wants done."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, TypeAlias, assert_never, final

from refjs.cluster.membership_change import reshape
from refjs.raft.config import RaftConfig
from refjs.raft.durable_state import DiskStore
from refjs.raft.messages import Entry, EntryKind, Message, Snapshot
from refjs.raft.node import Raft
from refjs.raft.state import Role
from refjs.types.rng import Rng
from refjs.types.units import Nanos, ServerId
from sim.world.disk import SimDisk

GROUP: Final = "raft"


@final
@dataclass(slots=True)
class Heard:
    """A message from another replica arrived."""

    message: Message


@final
@dataclass(slots=True)
class Asked:
    """A proposer asks that ``value`` be appended; ``answer`` takes the index, or 0 and the leader."""

    value: bytes
    answer: Answer


@final
@dataclass(slots=True)
class Synced:
    """The disk has made durable what was written before ``ticket``."""

    ticket: int


@final
@dataclass(slots=True)
class Due:
    """The deadline has come."""


@final
@dataclass(slots=True)
class Ordered:
    """An operator wants the group to be kept by ``members``, or with none named, another leader.

    ``retiring`` says that this server is about to be stopped.
    """

    members: tuple[ServerId, ...] = ()
    retiring: bool = False


@final
@dataclass(slots=True)
class SendMessage:
    """Send a message to another replica."""

    message: Message


@final
@dataclass(slots=True)
class Sync:
    """Make durable what was written, then report ``Synced(ticket)``."""

    ticket: int


@final
@dataclass(slots=True)
class Reply:
    """Answer a proposer: with the index, or with 0 and the name of the leader, where known."""

    answer: Answer
    index: int
    leader: str


@final
@dataclass(slots=True)
class Forget:
    """Delete everything that the group has on this disk, and begin anew: only careless replicas want that."""


Answer: TypeAlias = Callable[[int, str], None]
Event: TypeAlias = Heard | Asked | Synced | Due | Ordered
Effect: TypeAlias = SendMessage | Sync | Reply | Forget


class Replica:
    """One server's node: Raft, and the values that it has applied."""

    __slots__ = ("_compact_every", "_pending", "raft", "values", "wanted")

    def __init__(self, config: RaftConfig, disk: SimDisk, rng: Rng, now: Nanos, *, compact_every: int) -> None:
        store = DiskStore(disk, GROUP)
        recovered = store.recover()
        self.values: list[tuple[int, bytes]] = []
        self.wanted: tuple[ServerId, ...] = ()
        """The members that the group is on its way to, where an operator has named some."""
        self._compact_every = compact_every
        self._pending: dict[int, Asked] = {}
        self.raft = Raft.start(config, store, recovered, rng, now)

    @property
    def leads_in(self) -> int:
        """The term in which this server speaks as the leader; 0 for none."""
        return self.raft.term if self.raft.role is Role.LEADER else 0

    def step(self, event: Event, now: Nanos) -> list[Effect]:
        """Take one event and return everything that Raft then wants done."""
        refused: list[Effect] = []
        match event:
            case Heard():
                self.raft.step(event.message, now)
            case Synced():
                self.raft.synced(event.ticket, now)
            case Due():
                self.raft.advance(now)
            case Asked():
                index = self.raft.propose(event.value)
                if index:
                    self._pending[index] = event
                else:
                    refused.append(Reply(event.answer, 0, self.raft.leader))
            case Ordered():
                self._apply_change(event, now)
            case _:
                assert_never(event)
        if self.wanted and self.raft.leads() and not self._unsafe_changes:
            reshape(self.raft, self.wanted, now)
        return refused + self.drain()

    def drain(self) -> list[Effect]:
        """Apply what was committed and return what is to be sent, synced and answered."""
        ready = self.raft.ready()
        effects: list[Effect] = [SendMessage(message) for message in ready.messages]
        if ready.sync:
            effects.append(Sync(ready.sync))
        if ready.snapshot is not None:
            self.restore(ready.snapshot)
            self._pending.clear()
        for entry in ready.committed:
            asked = self._pending.pop(entry.index, None)
            if entry.kind is EntryKind.NORMAL:
                self.apply(entry)
            if asked is not None:
                appended = entry.data is asked.value
                effects.append(Reply(asked.answer, entry.index if appended else 0, self.raft.leader))
        if ready.committed:
            self._compact(ready.committed[0].index, ready.committed[-1].index)
        return effects

    def restore(self, snapshot: Snapshot) -> None:
        """Take the values of a snapshot in the place of all that were there."""
        self.values = unpack(snapshot.data)

    def apply(self, entry: Entry) -> None:
        """Take one more value, which was committed."""
        self.values.append((entry.index, entry.data))

    def next_deadline(self) -> Nanos | None:
        """Return when Raft wants to be woken."""
        return self.raft.next_deadline()

    @property
    def _unsafe_changes(self) -> bool:
        """Whether members change when they are told to, and not step by step."""
        return self.raft.state.config.rules.hasty_changes

    def _apply_change(self, order: Ordered, now: Nanos) -> None:
        """Remember the members that are wanted; or hand over to the next leader."""
        self.wanted = order.members or self.wanted
        peers = self.raft.peers
        if order.members and self._unsafe_changes:
            self.raft.change_peers(order.members)
        if not order.members and self.raft.leads() and len(peers) > 1:
            self.raft.transfer(peers[(peers.index(self.raft.me) + 1) % len(peers)], now)

    def _compact(self, first: int, last: int) -> None:
        """Replace the log by a snapshot whenever so many more entries have been applied."""
        if last // self._compact_every > (first - 1) // self._compact_every:
            self.raft.compact(last, pack(self.values))


def pack(values: list[tuple[int, bytes]]) -> bytes:
    """Return values with their indexes as the data of a snapshot.

    The newest comes first, so that no snapshot begins as another one does, and parts of two do not fit together.
    """
    return b"\n".join(b"%d %b" % pair for pair in reversed(values))


def unpack(data: bytes) -> list[tuple[int, bytes]]:
    """Return what ``pack`` was given."""
    pairs = [line.split(b" ", 1) for line in reversed(data.splitlines())]
    return [(int(index), value) for index, value in pairs]
