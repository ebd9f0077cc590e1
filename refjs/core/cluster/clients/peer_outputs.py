"""Tells the other servers which of this server's subscribers have a full write buffer (``engine.outputs``).

Otherwise, a consumer would deliver as fast as the route allows, and the subscriber's server would have to buffer the
messages or close the connection. A server that does not know these notes ignores them.
"""

from contextlib import suppress
from typing import final

from refjs.core.account.account import Account
from refjs.core.cluster.groups.replica_work import Topic
from refjs.core.cluster.routes.messages import ReplicaNote
from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine.outputs import Outputs
from refjs.core.engine.router import RouteTo
from refjs.core.storage.codec import CorruptData, Reader, Writer
from refjs.core.types.units import ServerId, Subject


@final
class PeerOutputs:
    """Sends a note when a routed message meets a full buffer, and another one when that buffer has drained."""

    def __init__(self, outputs: Outputs, roster: Roster) -> None:
        self._outputs = outputs
        self._roster = roster
        self._reported: dict[tuple[str, str, Subject], Account] = {}
        """The server, the account and the subject of each note that has not been withdrawn."""

    def report_if_blocked(self, account: Account, routed: RouteTo) -> None:
        """Ask the sender of a message to wait, if the subscribers on this server have no room."""
        key = (routed.sender, account.name, routed.message.target)
        if key not in self._reported and self._outputs.is_blocked(account, routed.message.target, here=True):
            self._reported[key] = account
            self._send_note(Topic.OUTPUT_FULL, key)
            self._outputs.call_when_drained(self._report_drained)

    def _report_drained(self) -> None:
        for key, account in list(self._reported.items()):
            if not self._outputs.is_blocked(account, key[2], here=True):
                del self._reported[key]
                self._send_note(Topic.OUTPUT_DRAINED, key)
        if self._reported:
            self._outputs.call_when_drained(self._report_drained)

    def _send_note(self, topic: Topic, key: tuple[str, str, Subject]) -> None:
        writer = Writer()
        writer.text(key[1])
        writer.blob(key[2])
        self._roster.send(ServerId(key[0]), ReplicaNote(self._roster.me, "", topic.value, writer.to_bytes()))

    def receive(self, note: ReplicaNote) -> None:
        """Record what another server has reported."""
        with suppress(CorruptData):
            reader = Reader(note.body)
            key = (str(note.sender), reader.text(), reader.blob())
            self._outputs.record_peer_change(key, is_full=note.topic == Topic.OUTPUT_FULL.value)

    def forget_peer(self, peer: str) -> None:
        """Forget the notes from and to a server whose route may have lost messages."""
        self._reported = {key: account for key, account in self._reported.items() if key[0] != peer}
        for key in [each for each in self._outputs.full_at_peers if each[0] == peer]:
            self._outputs.record_peer_change(key, is_full=False)
