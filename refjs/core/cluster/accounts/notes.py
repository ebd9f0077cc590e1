"""The sending of ``AccountNote`` messages, and the interface of the components that receive them."""

from abc import ABC, abstractmethod
from typing import Final, final

from refjs.core.cluster.routes.events import SendPeer
from refjs.core.cluster.routes.messages import AccountNote
from refjs.core.storage.codec import Reader, Writer
from refjs.core.types.units import ServerId

USAGE: Final = 1
CLAIMS_DIGEST: Final = 2
CLAIMS_RECORD: Final = 3
RESPONDER: Final = 4
CONSUMERS: Final = 5
BACKLOG: Final = 6
CLAIMS_SENT: Final = 7
CONSUMERS_PART: Final = 8
"""The topics of notes. A server ignores a note whose topic it does not know."""


@final
class Notes:
    """Appends notes for other servers to ``outgoing``."""

    def __init__(self, me: ServerId, outgoing: list[SendPeer]) -> None:
        self.me = me
        self.peers: dict[ServerId, None] = {}
        """The servers that are online."""
        self._outgoing = outgoing

    def send(self, peers: list[ServerId], topic: int, body: Writer) -> None:
        """Send a note to those of ``peers`` that can receive it."""
        note = AccountNote(self.me, topic, body.to_bytes())
        self._outgoing += [SendPeer(peer, note) for peer in peers if peer in self.peers]


class NoteReceiver(ABC):
    """A component that exchanges notes with its counterparts on the other servers."""

    @abstractmethod
    def receive(self, sender: ServerId, topic: int, body: Reader) -> None:
        """Handle a note, or ignore it if the topic belongs to another component. Raise ``CorruptData`` if invalid."""

    def on_peer_online(self, peer: ServerId) -> None:
        """Handle a server that has come online. Earlier notes to and from that server may have been lost."""

    def on_peer_offline(self, peer: ServerId) -> None:
        """Handle a server that has gone offline."""
