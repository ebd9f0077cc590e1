"""The events and effects that a clustered server has in addition to those of a standalone broker.

Events and effects that occur once per message are plain classes with slots, for speed (docs/decisions/0005).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from refjs.core.engine.events import Effect, Event
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.capability import ALL_CAPABILITIES, Capabilities
from refjs.core.types.units import ServerId

if TYPE_CHECKING:
    from refjs.core.cluster.routes.messages import PeerMessage


@final
class PeerReceived:
    """A message arrived from another server. Messages between servers may be lost, duplicated or reordered."""

    __slots__ = ("message",)

    def __init__(self, message: PeerMessage) -> None:
        self.message = message


@final
class PeersReceived:
    """A batch of messages arrived from other servers. One call to ``Node.step`` processes them all in order."""

    __slots__ = ("messages",)

    def __init__(self, messages: list[PeerMessage]) -> None:
        self.messages = messages


@final
class SyncsDone:
    """Several fsyncs completed. One call to ``Node.step`` handles each fsync like a ``DiskSynced`` event."""

    __slots__ = ("tickets",)

    def __init__(self, tickets: list[int]) -> None:
        self.tickets = tickets


@final
@dataclass(slots=True)
class PeerFound:
    """The server ``peer`` has become reachable, either for the first time or after a disconnection."""

    peer: ServerId
    capabilities: Capabilities = ALL_CAPABILITIES
    """The capabilities that the server announced in its route handshake."""


@final
@dataclass(slots=True)
class PeerLost:
    """The embedding application has detected that the server ``peer`` is no longer reachable."""

    peer: ServerId


@final
@dataclass(slots=True)
class ClusterBootstrapped:
    """The servers in ``members`` have agreed to form a JetStream cluster (see ``cluster.routes.bootstrap``)."""

    members: tuple[ServerId, ...]


@final
@dataclass(slots=True)
class Retiring:
    """The server is about to shut down and should transfer leadership of its groups (CLU-REC-005)."""


@final
class SendPeer:
    """Send ``message`` to the server ``peer``."""

    __slots__ = ("message", "peer")

    def __init__(self, peer: ServerId, message: PeerMessage) -> None:
        self.peer = peer
        self.message = message


PeerEvent = PeerFound | PeerLost | ClusterBootstrapped | Retiring
NodeEvent = Event | PeerReceived | PeersReceived | SyncsDone | PeerEvent
type NodeEffect = Effect | SendPeer
