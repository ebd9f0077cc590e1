"""Interest propagation: each server tracks the subscriptions of the other servers to route messages to them.

A server sends each change to its subscriptions as a numbered update. A receiver that misses an update requests a full
interest snapshot. A periodic heartbeat reveals a lost final update and shows that the sender is alive. If a server is
silent for too long, its interest is dropped, so that requests to its subscribers fail with "no responders" instead of
timing out. If the routes report their own failure, the plain subscriptions of a silent server's clients are kept,
because a server that has only stood still receives their messages afterwards (CLU-RTE-007).

A hub server also advertises the subscriptions of its leaf nodes, with the name of each leaf node's cluster. The other
hub servers need that name to keep a leaf cluster's interest and messages from returning to it (LEAF-CLU-002).
"""

from collections.abc import Callable
from typing import Final, assert_never, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.cluster.routes.events import SendPeer
from refjs.core.cluster.routes.messages import (
    InterestHeartbeat,
    InterestRequest,
    InterestSnapshot,
    InterestUpdate,
    PeerInterest,
    PeerMessage,
)
from refjs.core.engine.accounts import AccountWatcher
from refjs.core.types.units import SECOND, Nanos, ServerId, Subject, next_beat

HEARTBEAT_INTERVAL: Final[Nanos] = 2 * SECOND
ASK_INTERVAL: Final[Nanos] = SECOND // 2
SILENCE_MAX: Final[Nanos] = 5 * SECOND

Key = tuple[str, Subject, bytes]
"""The identity of a subscription interest: the account, the subject and the queue group."""


@final
class Peer:
    """The subscription interest of a remote server, as of the last update received from that server."""

    __slots__ = ("asked_at", "birth", "heard", "is_silent", "known", "subscriptions", "version")

    def __init__(self) -> None:
        self.known = False
        self.is_silent = False
        """Whether the server has been silent, and has not sent its interest since. Its messages may be old."""
        self.birth = 0
        self.version = 0
        self.heard: Nanos = 0
        self.asked_at: Nanos = -HEARTBEAT_INTERVAL
        self.subscriptions: dict[Key, list[Subscription]] = {}
        """For each interest, one subscription for the server's own subscribers and one for each leaf cluster."""


@final
class ClusterInterest(AccountWatcher):
    """Advertises this server's interest to other servers, and adds their interest to the local accounts."""

    def __init__(
        self,
        me: ServerId,
        birth: int,
        others: list[ServerId],
        accounts: dict[str, Account],
        advertised: list[SendPeer],
        now: Nanos,
    ) -> None:
        """Start tracking the existing subscriptions.

        ``birth`` identifies this run of the server and must change with every restart. Outgoing messages are appended
        to the list ``advertised``.
        """
        self._me = me
        self._birth = birth
        self._accounts = accounts
        self._observers: dict[str, _Observer] = {}
        self._version = 0
        self._counts: dict[Key, int] = {}
        self._leaf_counts: dict[Key, dict[str, int]] = {}  # the part of each count that belongs to each leaf cluster
        self._changed: dict[Key, bool] = {}  # interest that was added (True) or removed (False) since the last update
        self._weight_changed: dict[Key, None] = {}  # interest whose size or leaf clusters changed since then
        self._peers = {other: Peer() for other in others}
        self.heartbeat_at = next_beat(now, HEARTBEAT_INTERVAL)
        """The time at which the next interest heartbeat is due."""
        self.has_changed = False
        """Whether this server has subscription changes that it has not yet sent to the other servers."""
        self._advertised = advertised
        self.has_silent = False
        """Whether any server has been silent, and has not sent its interest since."""
        self.detects_silence = True
        """Whether a silent server's interest is dropped before its route closes."""
        self.outlasts_silence: Callable[[Key], bool] = lambda _: False
        """Returns whether an interest of a silent server is kept."""
        self.silenced: Callable[[ServerId], None] = lambda _: None
        """Is called when a server has become silent."""
        for account in accounts.values():
            self.on_account_added(account)

    def drop_all_subscriptions(self) -> None:
        """Discard all subscriptions without notifying other servers, because this server has stopped."""
        self._counts, self._leaf_counts = {}, {}
        self._peers = {}
        for account in self._accounts.values():
            account.drop_all_subscriptions()

    # -- accounts -------------------------------------------------------------------------------------------------

    def on_account_added(self, account: Account) -> None:
        observer = _Observer(self, account)
        self._observers[account.name] = observer
        for subscription in account.subscriptions():
            self.update_local_interest(account, subscription, subscription.weight)
        account.observers.append(observer.on_subscription_change)
        for peer in self._peers.values():
            for (name, _, _), theirs in peer.subscriptions.items():
                if name == account.name:
                    account.add_subscriptions(theirs)

    def on_account_changed(self, account: Account) -> None:
        """Do nothing, because a change to an account's configuration does not affect its interest."""

    def on_account_removed(self, account: Account) -> None:
        account.observers.remove(self._observers.pop(account.name).on_subscription_change)
        for subscription in account.subscriptions():
            if subscription.peer:
                account.unsubscribe(subscription)
            self.update_local_interest(account, subscription, -subscription.weight)

    # -- local interest -------------------------------------------------------------------------------------------

    def update_local_interest(self, account: Account, subscription: Subscription, delta: int) -> None:
        """Adjust the number of local subscribers to a subject by ``delta``.

        Other servers are notified only when a subject gains its first subscriber or loses its last one. For a queue
        group, other servers are notified of every change in the number of members. A hub's interest is not
        advertised, because each server has its own connection to the hub (LEAF-CLU-001).
        """
        link = subscription.link
        if subscription.peer or subscription.local or (link is not None and link.to_hub):
            return
        key = (account.name, subscription.subject, subscription.queue)
        count = self._counts.get(key, 0) + delta
        if count:
            self._counts[key] = count
        else:
            del self._counts[key]
        self.has_changed = True
        if (delta > 0 and count == delta) or (delta < 0 and count == 0):
            self._queue_interest_change(key, began=delta > 0)
        if link is not None:
            self._update_leaf_interest_count(key, subscription.leaf_cluster or "", delta)
        if subscription.queue or link is not None or (self._leaf_counts and key in self._leaf_counts):
            self._weight_changed[key] = None

    def _update_leaf_interest_count(self, key: Key, cluster: str, delta: int) -> None:
        counts = self._leaf_counts.setdefault(key, {})
        counts[cluster] = counts.get(cluster, 0) + delta
        if not counts[cluster]:
            del counts[cluster]
        if not counts:
            del self._leaf_counts[key]

    def _queue_interest_change(self, key: Key, *, began: bool) -> None:
        """Record that interest in a subject began or ended. Two opposite unsent changes cancel each other."""
        if self._changed.get(key, began) is not began:
            del self._changed[key]
        else:
            self._changed[key] = began

    def send_changes_and_heartbeat(self, now: Nanos) -> None:
        """Send pending subscription changes to the other servers, and send a heartbeat if one is due."""
        self._send_interest_changes()
        if now >= self.heartbeat_at:
            self.heartbeat_at = next_beat(now, HEARTBEAT_INTERVAL)
            self._broadcast(InterestHeartbeat(self._me, self._birth, self._version))
            if self.detects_silence:
                self._drop_interest_of_silent_peers(now)

    def _send_interest_changes(self) -> None:
        self.has_changed = False
        if not (self._changed or self._weight_changed):
            return
        changed, weight_changed = self._changed, self._weight_changed
        self._changed, self._weight_changed = {}, {}
        advertised = changed | {key: True for key in weight_changed if key in self._counts}
        if not advertised:
            return
        self._version += 1
        if self._peers:
            self._broadcast(self._build_update(advertised))

    def _build_update(self, advertised: dict[Key, bool]) -> PeerMessage:
        if self._version == 1:  # this is the first update since this server started
            return self._build_snapshot()
        added = [self._build_advertised_interest(key) for key, began in advertised.items() if began]
        removed = [PeerInterest(*key) for key, began in advertised.items() if not began]
        return InterestUpdate(self._me, self._birth, self._version, added, removed)

    def _broadcast(self, message: PeerMessage) -> None:
        self._advertised += [SendPeer(other, message) for other in self._peers]

    def add_reachable_peer(self, server: ServerId) -> None:
        """Send a full interest snapshot to a newly reachable server.

        The interest snapshot must arrive before any request, so that the remote server can route the reply back to this
        server.
        """
        self._peers.setdefault(server, Peer())
        self._send_snapshot(server)

    def lost(self, server: ServerId) -> None:
        """Drop the interest of a server that is no longer reachable."""
        peer = self._peers.get(server)
        if peer is not None:
            self._drop_peer_interest(peer, list(peer.subscriptions))
            self._set_peer_silent_flag(peer, is_silent=False)

    # -- remote interest ------------------------------------------------------------------------------------------

    def receive(
        self, message: InterestUpdate | InterestHeartbeat | InterestRequest | InterestSnapshot, now: Nanos
    ) -> None:
        """Handle an interest update, heartbeat, snapshot or snapshot request from another server."""
        peer = self._peers.get(message.sender)
        if peer is None:
            return
        peer.heard = now
        if isinstance(message, InterestUpdate):  # under mypyc, isinstance is faster than a match statement
            self._apply_update(message.sender, peer, message, now)
        elif isinstance(message, InterestHeartbeat):
            if not peer.known or message.birth != peer.birth or message.version != peer.version:
                self._request_snapshot(message.sender, peer, now)
        elif isinstance(message, InterestSnapshot):
            self._replace_peer_interest(message.sender, peer, message)
        elif isinstance(message, InterestRequest):
            self._send_snapshot(message.sender)
        else:
            assert_never(message)

    def _send_snapshot(self, server: ServerId) -> None:
        # Send pending changes before the snapshot. If a subscription in the snapshot were still pending, an unsubscribe
        # would cancel the pending change, and the remote server would never be notified.
        self._send_interest_changes()
        self._advertised.append(SendPeer(server, self._build_snapshot()))

    def _build_snapshot(self) -> InterestSnapshot:
        interest = [self._build_advertised_interest(key) for key in self._counts]
        return InterestSnapshot(self._me, self._birth, self._version, interest)

    def _build_advertised_interest(self, key: Key) -> PeerInterest:
        """Return the interest to advertise for ``key``. A queue group's interest includes its member count."""
        name, subject, queue = key
        count = self._counts[key]
        counts = self._leaf_counts.get(key) if self._leaf_counts else None
        if counts is None:
            return PeerInterest(name, subject, queue, count if queue else 1)
        own = count - sum(counts.values())
        leaves = tuple([(cluster, weight if queue else 1) for cluster, weight in counts.items()])
        return PeerInterest(name, subject, queue, own if queue else min(own, 1), leaves)

    def _apply_update(self, sender: ServerId, peer: Peer, update: InterestUpdate, now: Nanos) -> None:
        same_life = peer.known and update.birth == peer.birth
        if same_life and update.version <= peer.version:
            return
        if not same_life or update.version > peer.version + 1:
            self._request_snapshot(sender, peer, now)
            return
        peer.version = update.version
        for interest in update.removed:
            self._remove(peer, interest.key())
        self._add_remote_interest(sender, peer, update.added)

    def _request_snapshot(self, other: ServerId, peer: Peer, now: Nanos) -> None:
        """Request a full interest snapshot, unless one was requested within the last ``ASK_INTERVAL``."""
        if now - peer.asked_at >= ASK_INTERVAL:
            peer.asked_at = now
            self._advertised.append(SendPeer(other, InterestRequest(self._me)))

    def _replace_peer_interest(self, sender: ServerId, peer: Peer, snapshot: InterestSnapshot) -> None:
        """Replace the recorded interest of a remote server with ``snapshot``.

        If a delayed snapshot dates from before the remote server restarted, the next heartbeat reveals the mismatch and
        a new snapshot is requested.
        """
        if peer.known and snapshot.birth == peer.birth and snapshot.version < peer.version:
            return
        peer.known, peer.birth, peer.version = True, snapshot.birth, snapshot.version
        peer.asked_at = -HEARTBEAT_INTERVAL
        if peer.is_silent:
            self._set_peer_silent_flag(peer, is_silent=False)
        if peer.subscriptions:
            wanted = {interest.key() for interest in snapshot.interest}
            for key in [key for key in peer.subscriptions if key not in wanted]:
                self._remove(peer, key)
        self._add_remote_interest(sender, peer, snapshot.interest)

    def _add_remote_interest(self, sender: ServerId, peer: Peer, wanted: list[PeerInterest]) -> None:
        """Record a remote server's subscriptions, including those in accounts that do not exist locally."""
        new: dict[str, list[Subscription]] = {}
        for interest in wanted:
            key = interest.key()
            known = peer.subscriptions.get(key)
            if known is None:
                peer.subscriptions[key] = subscriptions = _interest_to_subscriptions(sender, interest)
                new.setdefault(interest.account, []).extend(subscriptions)
            else:
                self._install_subscriptions(new)  # ``wanted`` may list a key twice
                peer.subscriptions[key] = self._update_subscriptions(
                    key[0], known, _interest_to_subscriptions(sender, interest)
                )
        self._install_subscriptions(new)

    def _update_subscriptions(
        self, name: str, known: list[Subscription], wanted: list[Subscription]
    ) -> list[Subscription]:
        """Change the subscriptions for one interest from ``known`` to ``wanted``, without a gap in the interest."""
        account = self._accounts.get(name)
        if account is None:
            return wanted
        old = {subscription.leaf_cluster: subscription for subscription in known}
        for index, subscription in enumerate(wanted):
            kept = old.pop(subscription.leaf_cluster, None)
            if kept is None:
                account.subscribe(subscription)
            else:
                account.set_subscriber_count(kept, subscription.weight)
                wanted[index] = kept
        for subscription in old.values():
            account.unsubscribe(subscription)
        return wanted

    def _install_subscriptions(self, new: dict[str, list[Subscription]]) -> None:
        """Move the subscriptions in ``new`` into their accounts."""
        for name, subscriptions in new.items():
            account = self._accounts.get(name)
            if account is not None:
                account.add_subscriptions(subscriptions)
        new.clear()

    def _remove(self, peer: Peer, key: Key) -> None:
        subscriptions = peer.subscriptions.pop(key, None)
        account = self._accounts.get(key[0])
        if subscriptions is not None and account is not None:
            for subscription in subscriptions:
                account.unsubscribe(subscription)

    def record_sign_of_life(self, server: str, now: Nanos) -> None:
        """Record that ``server`` is sending. On a slow route, its heartbeats can be far behind its messages."""
        peer = self._peers.get(ServerId(server))
        if peer is not None:
            peer.heard = now

    def is_silent(self, server: str) -> bool:
        """Return whether a server has been silent, and has not sent its interest since."""
        peer = self._peers.get(ServerId(server))
        return peer is not None and peer.is_silent

    def _drop_interest_of_silent_peers(self, now: Nanos) -> None:
        for server, peer in self._peers.items():
            if peer.known and now - peer.heard > SILENCE_MAX:
                self._drop_peer_interest(peer, [key for key in peer.subscriptions if not self.outlasts_silence(key)])
                self._set_peer_silent_flag(peer, is_silent=True)
                self.silenced(server)

    def _set_peer_silent_flag(self, peer: Peer, *, is_silent: bool) -> None:
        peer.is_silent = is_silent
        self.has_silent = any(each.is_silent for each in self._peers.values())

    def _drop_peer_interest(self, peer: Peer, keys: list[Key]) -> None:
        peer.known = False
        gone: dict[str, list[Subscription]] = {}
        for key in keys:
            gone.setdefault(key[0], []).extend(peer.subscriptions.pop(key))
        for name, subscriptions in gone.items():
            account = self._accounts.get(name)
            if account is not None:
                account.remove_subscriptions(subscriptions)


def _interest_to_subscriptions(sender: ServerId, interest: PeerInterest) -> list[Subscription]:
    """Return the subscriptions that represent one interest of the server ``sender``."""
    subscriptions: list[Subscription] = []
    if interest.weight:
        subscriptions.append(Subscription(interest.subject, interest.queue, peer=sender))
        subscriptions[0].weight = interest.weight
    for cluster, weight in interest.leaves:
        subscription = Subscription(interest.subject, interest.queue, peer=sender)
        subscription.weight, subscription.leaf_cluster = weight, cluster
        subscriptions.append(subscription)
    return subscriptions


@final
class _Observer:
    """Forwards one account's subscription changes to ``ClusterInterest``."""

    def __init__(self, interest: ClusterInterest, account: Account) -> None:
        self._interest = interest
        self._account = account

    def on_subscription_change(self, subscription: Subscription, delta: int) -> None:
        self._interest.update_local_interest(self._account, subscription, delta)
