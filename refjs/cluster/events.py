"""What can happen to a server of a cluster, and what it asks of its embedder, beyond a lone broker's events.

What there is for every message are hot records (docs/decisions/0005).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeAlias, final

from refjs.engine.events import Effect, Event
from refjs.lazy_dataclass import dataclass
from refjs.types.units import ServerId

if TYPE_CHECKING:
    from refjs.cluster.messages import PeerMessage


@final
class PeerReceived:
    """Another server's message arrived; it may have been lost, doubled or overtaken others on its way."""

    __slots__ = ("message",)

    def __init__(self, message: PeerMessage) -> None:
        self.message = message


@final
class PeersReceived:
    """Several messages arrived together, in this order; what follows from all of them follows once."""

    __slots__ = ("messages",)

    def __init__(self, messages: list[PeerMessage]) -> None:
        self.messages = messages


@final
class SyncsDone:
    """Several syncs are over together, each as ``DiskSynced`` says it; what follows from all of them follows once."""

    __slots__ = ("tickets",)

    def __init__(self, tickets: list[int]) -> None:
        self.tickets = tickets


@final
@dataclass(slots=True)
class PeerFound:
    """The server ``peer`` can be reached: one that is new, or one that was lost."""

    peer: ServerId


@final
@dataclass(slots=True)
class PeerLost:
    """The server ``peer`` cannot be reached any more, as far as the embedder can tell."""

    peer: ServerId


@final
@dataclass(slots=True)
class ClusterBootstrapped:
    """The servers ``members`` have agreed to be a JetStream cluster (``cluster.founding``)."""

    members: tuple[ServerId, ...]


@final
@dataclass(slots=True)
class Retiring:
    """The server will end in a moment: others are to lead what it leads (CLU-REC-005)."""


@final
class SendPeer:
    """Send ``message`` to the server ``peer``."""

    __slots__ = ("message", "peer")

    def __init__(self, peer: ServerId, message: PeerMessage) -> None:
        self.peer = peer
        self.message = message


PeerEvent: TypeAlias = PeerFound | PeerLost | ClusterBootstrapped | Retiring
NodeEvent: TypeAlias = Event | PeerReceived | PeersReceived | SyncsDone | PeerEvent
NodeEffect: TypeAlias = Effect | SendPeer
