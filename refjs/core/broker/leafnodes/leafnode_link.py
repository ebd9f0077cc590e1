"""The exchange of interest and messages over an established leaf node connection (LEAF-INT, LEAF-MSG).

A leaf node link connects one local account to one remote account. Each leaf node link watches the local account's
subscriptions and reports changes to the remote server. The ``cluster.routes.interest`` module does the same job for the
servers in a cluster. Interest changes are sent immediately, so a reply subscription always reaches the remote server
before the request that uses it.

The two ends of a link differ in a cluster. A hub server acts for its whole cluster (LEAF-CLU-002). A leaf server acts
only for itself, because every server of a leaf cluster has its own link (LEAF-CLU-001).

Service imports and subject mappings are the exception, because the hub cannot see the receivers behind them. All
servers of a leaf cluster advertise those subjects in one queue group. The server that the hub chooses handles the
message for the whole cluster. The subjects are also advertised outside the group, because every server needs its own
copy while the cluster still has a server of 0.6.0.
"""

from typing import Final, final

from refjs.core.account.subscription import ONE_SERVER, AccountLink, Subscription
from refjs.core.broker.leafnodes import loop_detection
from refjs.core.broker.leafnodes.leafnode_permissions import LeafPermissions
from refjs.core.engine.connection import Connection, LeafOrigin
from refjs.core.engine.engine import Engine
from refjs.core.engine.request_info import with_requester_account
from refjs.core.engine.router import Distribution
from refjs.core.types.message import Message
from refjs.core.types.rule_set import RULES_12
from refjs.core.types.units import Subject
from refjs.core.wire import leaf
from refjs.core.wire.leaf import InterestBegan, InterestEnded, LeafMessage

_ACKS: Final = b"$JS.ACK."
_ORIGINALLY: Final = b"@"
_TRACING_PROTOCOL: Final = 2


@final
class Neighbour:
    """The remote server of a leaf node connection."""

    __slots__ = ("account", "cluster", "domain", "is_hub", "isolated", "max_payload", "name", "protocol", "server_id")

    def __init__(self, name: str, server_id: str) -> None:
        self.name = name
        self.server_id = server_id
        self.cluster = ""
        self.domain = ""
        self.protocol = 0
        self.max_payload = 0
        """The size above which the remote server would close the connection, or 0 if that is unknown."""
        self.account = ""
        """The name of the remote account, if the remote server has reported it."""
        self.is_hub = False
        """Whether the remote server is the hub and this server is the leaf node."""
        self.isolated = False
        """Whether the interest of other leaf nodes is hidden from the remote server (LEAF-INT-003)."""


@final
class LeafLink(AccountLink):
    """An established leaf node connection, over which two servers exchange subscription interest and messages."""

    def __init__(
        self, engine: Engine, connection: Connection, neighbour: Neighbour, services: tuple[Subject, ...]
    ) -> None:
        """Create a leaf node link for the connection's account.

        ``services`` lists the subject prefixes of the built-in services to advertise to the remote server.
        """
        traces = neighbour.protocol >= _TRACING_PROTOCOL
        super().__init__(connection.id, neighbour.name, to_hub=neighbour.is_hub, traces=traces)
        self.connection = connection
        self.client = connection
        self.neighbour = neighbour
        self.outgoing = LeafPermissions()
        self.incoming = LeafPermissions()
        self._origin = LeafOrigin(connection, neighbour.name, is_hub=neighbour.is_hub)
        self._engine = engine
        self._router = engine.router
        self._account = connection.account
        self._cluster_queue = b""
        """The queue group in which the servers of this leaf cluster advertise imports and mappings, if there is one."""
        if self.to_hub and engine.profile.corrects_faults and not engine.cluster_view.is_standalone:
            names = f"$LEAF.{engine.options.cluster_name}.{self._account.name}.{neighbour.account}"
            self._cluster_queue = "_".join(names.split()).encode(errors="replace")
        self._services = (loop_detection.PREFIX, *services)
        self._advertised: dict[tuple[Subject, bytes], int] = {}

    # -- local interest -------------------------------------------------------------------------------------------

    def begin(self) -> None:
        """Send the account's current subscriptions to the remote server, and start watching for changes."""
        for subscription in [*self._account.subscriptions(), *self._account.shadows]:
            self._update_advertised_interest(subscription, subscription.weight)
        for (subject, queue), weight in self._advertised.items():
            self._queue_outbound(leaf.encode_subscribe(subject, queue, weight))
        self._account.observers.append(self.advertise_subscription_change)
        self._account.shadow_observers.append(self.advertise_subscription_change)
        self._account.leafnodes[self.connection.id] = self.connection

    def end(self) -> None:
        """Stop advertising interest, and remove the remote server's subscriptions."""
        self._account.observers.remove(self.advertise_subscription_change)
        self._account.shadow_observers.remove(self.advertise_subscription_change)
        del self._account.leafnodes[self.connection.id]
        subscriptions, self.connection.subs = list(self.connection.subs.values()), {}
        self._account.remove_subscriptions(subscriptions)

    def advertise_subscription_change(self, subscription: Subscription, delta: int) -> None:
        """Advertise a subscription change to the remote server.

        Outside queue groups, the remote server is notified only of the first subscribe and the last unsubscribe on a
        subject. For a queue group, the remote server is notified of every change in the number of members.
        """
        if not self._update_advertised_interest(subscription, delta):
            return
        subject, queue = self._get_advertised_key(subscription)
        weight = self._advertised.get((subject, queue), 0)
        if weight == 0:
            self._queue_outbound(leaf.encode_unsubscribe(subject, queue))
        elif queue or weight == delta:
            self._queue_outbound(leaf.encode_subscribe(subject, queue, weight))

    def _update_advertised_interest(self, subscription: Subscription, delta: int) -> bool:
        """Update the subscriber count for a subject, and return whether the subscription is advertised remotely."""
        if not self._is_advertised(subscription):
            return False
        key = self._get_advertised_key(subscription)
        weight = self._advertised.get(key, 0) + delta
        if weight:
            self._advertised[key] = weight
        else:
            del self._advertised[key]
        return True

    def _get_advertised_key(self, subscription: Subscription) -> tuple[Subject, bytes]:
        return subscription.subject, self._cluster_queue if subscription.queue == ONE_SERVER else subscription.queue

    def _is_advertised(self, subscription: Subscription) -> bool:
        if subscription.queue == ONE_SERVER and not self._cluster_queue:
            return False
        if subscription.local and not subscription.subject.startswith(self._services):
            return False
        if subscription.peer and self.to_hub:
            return False
        if subscription.leaf_cluster is not None and not self._relays(subscription):
            return False
        return self.incoming.allows_any_matching_subject(subscription.subject)

    def _relays(self, subscription: Subscription) -> bool:
        """Return whether this link forwards a subscription of a leaf node or hub (LEAF-INT-002, LEAF-INT-003)."""
        link, cluster = subscription.link, self.neighbour.cluster
        if link is self or self.neighbour.isolated or (cluster and cluster == subscription.leaf_cluster):
            return False
        return not (self.to_hub and link is not None and link.to_hub)

    # -- remote interest ------------------------------------------------------------------------------------------

    def add_remote_interest(self, interest: InterestBegan) -> None:
        """Add a remote subscription, or update the member count of a remote queue group."""
        key = interest.subject + b" " + interest.queue
        known = self.connection.subs.get(key)
        if known is not None:
            if known.weight != interest.weight:
                self._account.set_subscriber_count(known, interest.weight)
            return
        subscription = Subscription(interest.subject, interest.queue, link=self, sid=key)
        subscription.weight = interest.weight
        subscription.leaf_cluster = self.neighbour.cluster
        self.connection.subs[key] = subscription
        self._account.subscribe(subscription)

    def remove_remote_interest(self, interest: InterestEnded) -> None:
        """Remove a remote subscription."""
        subscription = self.connection.subs.pop(interest.subject + b" " + interest.queue, None)
        if subscription is not None:
            self._account.unsubscribe(subscription)

    # -- messages -------------------------------------------------------------------------------------------------

    def may_forward(self, subject: Subject) -> bool:
        return self.outgoing.allows_subject(subject)

    def forward_message(self, message: Message, queues: list[bytes]) -> None:
        reply, output = message.reply, self.connection.output
        is_too_large = 0 < self.neighbour.max_payload < len(message.body)
        if is_too_large or (output is not None and output.is_overflowing()):
            from refjs.core.engine import undeliverable  # noqa: PLC0415 - rarely needed

            refuse = undeliverable.refuse_for_size if is_too_large else undeliverable.refuse_for_full_link
            refuse(self._engine, self._account, message, self.remote_name)
            return
        if message.subject != message.target and reply.startswith(_ACKS):
            # Append the message's original subject to the ack subject, for the remote server to restore (LEAF-MSG-003).
            reply = reply + _ORIGINALLY + message.subject
        self._queue_outbound(leaf.message(message.target, reply, queues, message.header_size, message.body))
        self.connection.out_msgs += 1
        self.connection.out_bytes += len(message.body)

    def deliver(self, message: LeafMessage, target: Subject) -> None:
        """Deliver a remote server's message to the receivers of ``target``.

        A message from a remote server normally goes only to the queue groups that it names. If a subject mapping
        changed the subject and the message names no queue groups, every matching queue group receives the message.
        """
        subject, reply = target, message.reply
        if reply.startswith(_ACKS) and _ORIGINALLY in reply[:-1]:
            reply, _, subject = reply.partition(_ORIGINALLY)
        published = Message(subject, reply, message.header_size, message.body)
        published.target = target
        published.origin = self._origin
        if reply and message.header_size:
            published = with_requester_account(published, self._account.name)
        queues = message.queues
        is_chosen = bool(queues) and self._cluster_queue in queues
        if is_chosen:
            queues = [each for each in queues if each != self._cluster_queue]
        if not (self._cluster_queue and self._is_left_to_one_server(message.subject, target)):
            self._distribute(published, queues if queues or target == message.subject else None)
        elif not self._is_mapped(message.subject):
            self._distribute(published, queues, with_imports=False)
            if is_chosen:
                self._import_for_cluster(published)
        elif is_chosen:
            published.origin = self._make_only_origin()
            self._distribute(published, queues or None)

    def _distribute(self, message: Message, queues: list[bytes] | None, *, with_imports: bool = True) -> None:
        route = self._account.route(message.target)
        distribution = Distribution(self._router, self._account.name, message)
        distribution.link = self
        distribution.leaf_cluster = self.neighbour.cluster
        distribution.queues = queues
        distribution.run(route)
        self._router.publish_cross_account(self._account, route, distribution, with_imports=with_imports)

    def _is_left_to_one_server(self, subject: Subject, target: Subject) -> bool:
        """Return whether a message meets an import or a mapping that only the server chosen by the hub may apply."""
        if self._is_mapped(subject):
            if subject.startswith(b"$JS."):  # Each server decides whether it answers a request for its domain.
                return False
        elif self._account.service_routes is None or self._account.route(target).cross_account is None:
            return False
        return self._engine.cluster_view.can_all_follow(RULES_12)

    def _is_mapped(self, subject: Subject) -> bool:
        return self._account.mappings is not None and self._account.mappings.applies_to(subject)

    def _import_for_cluster(self, message: Message) -> None:
        others = self._account.route(message.target).cross_account
        request = message.with_routing_subject(message.target)
        request.origin = self._make_only_origin()
        for service_route in () if others is None else others.service_routes:
            if not service_route.answers:
                service_route.forward_message(request)

    def _make_only_origin(self) -> LeafOrigin:
        """Return the origin of a message that no other server handles, and that may therefore use the routes."""
        return LeafOrigin(self.connection, self.remote_name, is_hub=False)

    def _queue_outbound(self, data: bytes) -> None:
        if not self.connection.out:
            self._router.dirty.append(self.connection)
        self.connection.out.append(data)
