"""A node for Raft-only simulations, with its input events and output effects.

The replicated state machine is a plain list of values.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, assert_never, final

from refjs.core.cluster.groups.membership_change import reshape
from refjs.core.raft.config import RaftConfig
from refjs.core.raft.durable_state import DiskStore
from refjs.core.raft.messages import Entry, EntryKind, Message, Snapshot
from refjs.core.raft.node import Raft
from refjs.core.raft.state import Role
from refjs.core.types.rng import Rng
from refjs.core.types.units import Nanos, ServerId
from sim.world.disk import SimDisk

GROUP: Final = "raft"


@final
@dataclass(slots=True)
class Heard:
    """A message has arrived from another replica."""

    message: Message


@final
@dataclass(slots=True)
class Asked:
    """A client's request to append ``value`` to the log.

    The ``answer`` callback receives the value's log index, or 0 if the request is rejected, and the leader's name.
    """

    value: bytes
    answer: Answer


@final
@dataclass(slots=True)
class Synced:
    """The fsync identified by ``ticket`` has completed."""

    ticket: int


@final
@dataclass(slots=True)
class Due:
    """The node's timer deadline has been reached."""


@final
@dataclass(slots=True)
class Ordered:
    """An operator's request to change the membership, or to transfer leadership if ``members`` is empty.

    ``retiring`` is true if the server that receives the request is about to be stopped.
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
    """Fsync all previous writes, then deliver the event ``Synced(ticket)``."""

    ticket: int


@final
@dataclass(slots=True)
class Reply:
    """Reply to a client with its value's log index, or with 0 and the leader's name if the value was rejected."""

    answer: Answer
    index: int
    leader: str


@final
@dataclass(slots=True)
class Forget:
    """Delete the Raft group's data from disk and restart. Only a replica with a simulated bug requests this."""


Answer = Callable[[int, str], None]
Event = Heard | Asked | Synced | Due | Ordered
type Effect = SendMessage | Sync | Reply | Forget


class Replica:
    """One server's Raft node, together with the values that the node has applied."""

    __slots__ = ("_compact_every", "_pending", "raft", "values", "wanted")

    def __init__(self, config: RaftConfig, disk: SimDisk, rng: Rng, now: Nanos, *, compact_every: int) -> None:
        store = DiskStore(disk, GROUP)
        recovered = store.recover()
        self.values: list[tuple[int, bytes]] = []
        self.wanted: tuple[ServerId, ...] = ()
        """The target membership that an operator has requested, if any."""
        self._compact_every = compact_every
        self._pending: dict[int, Asked] = {}
        self.raft = Raft.start(config, store, recovered, rng, now)

    @property
    def leader_term(self) -> int:
        """The term in which this server acts as leader, or 0 if the server is not the leader."""
        return self.raft.term if self.raft.role is Role.LEADER else 0

    def step(self, event: Event, now: Nanos) -> list[Effect]:
        """Process one event and return the resulting effects."""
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
                self._change_members_or_leader(event, now)
            case _:
                assert_never(event)
        if self.wanted and self.raft.leads() and not self._skips_safe_membership_steps:
            reshape(self.raft, self.wanted, now)
        return refused + self.apply_and_take_effects()

    def apply_and_take_effects(self) -> list[Effect]:
        """Apply the committed entries, and return the pending messages, fsync requests and client replies."""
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
            self._compact_log_if_due(ready.committed[0].index, ready.committed[-1].index)
        return effects

    def restore(self, snapshot: Snapshot) -> None:
        """Replace all applied values with the values from a snapshot."""
        self.values = decode_snapshot(snapshot.data)

    def apply(self, entry: Entry) -> None:
        """Append the value of a committed entry to the list of applied values."""
        self.values.append((entry.index, entry.data))

    def next_deadline(self) -> Nanos | None:
        """Return the time of Raft's next timeout."""
        return self.raft.next_deadline()

    @property
    def _skips_safe_membership_steps(self) -> bool:
        """Whether membership changes are applied all at once, rather than in safe steps."""
        return self.raft.state.config.rules.hasty_changes

    def _change_members_or_leader(self, order: Ordered, now: Nanos) -> None:
        """Record the requested membership, or transfer leadership to the next peer if no members are given."""
        self.wanted = order.members or self.wanted
        peers = self.raft.peers
        if order.members and self._skips_safe_membership_steps:
            self.raft.change_peers(order.members)
        if not order.members and self.raft.leads() and len(peers) > 1:
            self.raft.transfer_leadership(peers[(peers.index(self.raft.me) + 1) % len(peers)], now)

    def _compact_log_if_due(self, first: int, last: int) -> None:
        """Compact the log into a snapshot after every ``compact_every`` applied entries."""
        if last // self._compact_every > (first - 1) // self._compact_every:
            self.raft.compact(last, encode_snapshot(self.values))


def encode_snapshot(values: list[tuple[int, bytes]]) -> bytes:
    """Serialise values and their log indexes as snapshot data.

    The newest value is serialised first, so that an older snapshot is never a prefix of a newer snapshot. If a bug
    mixes chunks from two snapshots, the restored data is then detectably wrong.
    """
    return b"\n".join(b"%d %b" % pair for pair in reversed(values))


def decode_snapshot(data: bytes) -> list[tuple[int, bytes]]:
    """Parse snapshot data produced by ``encode_snapshot`` into values and their log indexes."""
    pairs = [line.split(b" ", 1) for line in reversed(data.splitlines())]
    return [(int(index), value) for index, value in pairs]
