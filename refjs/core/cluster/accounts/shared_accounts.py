"""The entry point through which a ``Node`` drives the components that share account state."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from refjs.core.broker.broker import Broker
from refjs.core.cluster.accounts.backpressure import Backpressure
from refjs.core.cluster.accounts.consumer_lists import ConsumerLists
from refjs.core.cluster.accounts.notes import NoteReceiver, Notes
from refjs.core.cluster.accounts.responders import RemoteResponders
from refjs.core.cluster.accounts.usage import ClusterUsage
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.routes.events import SendPeer
from refjs.core.cluster.routes.messages import AccountNote, InterestSnapshot, InterestUpdate, PeerMessage
from refjs.core.cluster.routes.roster import Roster
from refjs.core.engine.cluster_state import ConsumerList
from refjs.core.storage.codec import CorruptData, Reader
from refjs.core.types.log_line import Level
from refjs.core.types.steps import Steps
from refjs.core.types.units import Nanos, ServerId

if TYPE_CHECKING:
    from refjs.core.cluster.accounts.claim_sync import ClaimSync


@final
class SharedAccounts:
    """Tracks which servers can exchange notes, and passes their notes to the components."""

    def __init__(
        self, broker: Broker, roster: Roster, outgoing: list[SendPeer], lists: dict[str, ConsumerList]
    ) -> None:
        self._broker = broker
        self._roster = roster
        self._claimed = claimed = broker.identities.claimed
        self._notes = notes = Notes(roster.me, outgoing)
        self.usage = ClusterUsage(notes, broker)
        responders = RemoteResponders(notes, broker.engine, broker.sharing.answers)
        self.consumer_lists = ConsumerLists(notes, broker, lists)
        self.backpressure = Backpressure(notes, broker)
        self._receivers: list[NoteReceiver] = [self.usage, responders, self.consumer_lists, self.backpressure]
        self._sync: ClaimSync | None = None
        broker.accounts.add_watcher(self.usage)
        broker.accounts.add_watcher(responders)
        broker.connections_changed = self.usage.on_connections_changed
        if claimed is not None and broker.identities.lookups is not None:
            from refjs.core.cluster.accounts import claim_sync, loading  # noqa: PLC0415 - operator mode only

            broker.accounts.add_watcher(loading.FirstLogins(notes, broker.identities.lookups))
            if claimed.store.writable:
                self._sync = claim_sync.ClaimSync(notes, claimed, broker.identities.lookups, broker.engine)
                self._receivers.append(self._sync)

    def mark_peer_online(self, peer: ServerId) -> None:
        """Note that a server is online, because it has sent its status or a note."""
        if peer not in self._notes.peers:
            self._notes.peers[peer] = None
            for receiver in self._receivers:
                receiver.on_peer_online(peer)

    def mark_peer_offline(self, peer: ServerId) -> None:
        """Note that a server is offline, or that its route was replaced."""
        if peer in self._notes.peers:
            del self._notes.peers[peer]
            for receiver in self._receivers:
                receiver.on_peer_offline(peer)

    def handle_peer_note(self, note: AccountNote) -> None:
        """Handle a note from another server."""
        self.mark_peer_online(note.sender)
        try:
            for receiver in self._receivers:
                receiver.receive(note.sender, note.topic, Reader(note.body))
        except CorruptData as error:
            self._broker.engine.log_rate_limited(Level.ERROR, f"Invalid account state from {note.sender}: {error}")

    def load_advertised_accounts(self, message: PeerMessage) -> None:
        """In operator mode, load the accounts in which another server has advertised interest."""
        if self._claimed is not None and isinstance(message, (InterestUpdate, InterestSnapshot)):
            for interest in message.added if isinstance(message, InterestUpdate) else message.interest:
                if self._broker.accounts.get(interest.account) is None:
                    self._claimed.load_when_available(interest.account)

    def load_accounts_with_streams(self) -> None:
        """In operator mode, load the accounts that have streams in the cluster."""
        if self._claimed is not None and self._broker.jetstream is not None:
            for name in self._broker.jetstream.disabled_accounts_with_streams():
                self._claimed.load_when_available(name)

    def run_periodic_sync(self, now: Nanos) -> None:
        """Do the periodic work that is due whenever this server sends its status, except for ``report_streams``."""
        for peer in [peer for peer in self._notes.peers if not self._roster.is_online(peer, now)]:
            self.mark_peer_offline(peer)
        self.load_accounts_with_streams()
        if self._sync is not None:
            if not self._sync.has_delayed_logins:  # The timeout starts in the first turn, after the store has loaded.
                self._sync.delay_logins_until_synced(self._list_known_peers())
            self._sync.request_newer_jwts_if_due(now)

    def report_streams(self) -> Steps[None]:
        """Tell the other servers how the sizes and the consumers of this server's streams have changed."""
        yield from self.usage.measure_accounts()
        yield from self.consumer_lists.send_consumer_list_changes()

    def _list_known_peers(self) -> list[str]:
        """Return the other servers that have connected or are members of the meta group."""
        groups = self._broker.engine.cluster_view.groups()
        return [*self._roster.others, *[each.name for group in groups if group.name == META for each in group.members]]
