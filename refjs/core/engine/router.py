"""Routing of published messages to clients, internal services and other servers.

For each message, the publisher's account provides a ``Route`` that lists the receivers of the message's subject. If a
message's receivers include queue groups or other servers, a ``Distribution`` object delivers the message. If all
receivers are local subscriptions outside queue groups, ``Router.publish`` delivers the message directly.

The server queues its own messages with ``Router.post``. The server's queued messages are delivered in order after the
current client operation. Queueing ensures that no internal service is called while another service is in the middle of
its work. If those messages form a loop, ``engine.backlog`` spreads the loop over several turns.

**Deferred proposals.** Every log entry has a fixed cost in memory, on disk and especially in replication. To reduce the
per-entry cost, a stream combines consecutive plain messages into one log entry. A consumer likewise combines
consecutive plain acknowledgements into one log entry. A stream or consumer calls ``defer_proposal`` to delay proposing
a log entry while it collects a batch. The router submits a deferred proposal before another service receives a message
and before the server sends any queued message. Clients therefore cannot observe that a proposal was deferred.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, final

from refjs.core.account.account import Account
from refjs.core.account.closed_counts import Tally
from refjs.core.account.route import AccountReceivers, Route
from refjs.core.account.subscription import AccountLink, Subscription
from refjs.core.engine.backlog import SHORT_CHAIN, Backlog
from refjs.core.engine.connection import Connection, LeafOrigin
from refjs.core.engine.decider import ANY_LEADER, Decider, decider_from_queue_groups
from refjs.core.engine.flow_control import FlowControl
from refjs.core.engine.fsync_gate import ANY_STREAM, NO_STREAM, FsyncGate, Post
from refjs.core.engine.message_trace import (
    LEAF,
    NOT_FOLLOWED,
    NOT_SUPPORTED,
    PUBLISH_DENIED,
    SUBSCRIBE_DENIED,
    MessageTrace,
    Party,
    is_tracing_disabled,
    with_hop_header,
)
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.types.message import Message
from refjs.core.types.rng import Rng
from refjs.core.types.units import ConnId, Subject
from refjs.core.wire import encode
from refjs.core.wire.encode import SIZE_LINES, SIZE_LINES_KEPT

if TYPE_CHECKING:
    from refjs.core.engine.observer import Observer, Witness
    from refjs.core.engine.request_info import RequestInfo

_API: Final = b"$JS.API."


@final
class RouteTo:
    """A message to forward to the cluster server ``peer``, for the subscribers in ``account``.

    ``queues`` lists the queue groups to which the other server must deliver the message.
    """

    __slots__ = ("account", "client", "leaf_cluster", "message", "peer", "queues", "sender", "traced")

    def __init__(self, peer: str, account: str, message: Message, queues: list[bytes]) -> None:
        self.peer = peer
        self.account = account
        self.message = message
        self.queues = queues
        self.sender = ""
        """The server that routed the message. The name is not encoded, because the route identifies that server."""
        self.leaf_cluster = ""
        """The leaf cluster that the message came from and must not return to, or an empty string."""
        self.traced: TracedHop | None = None
        self.client = ""
        """The details of the client that sent this API request as JSON, if an advisory needs them (EVT-ADV-001)."""


@final
class TracedHop:
    """The deliveries (``parts``) that a traced message requires of one cluster server (see ``engine.tracing``)."""

    __slots__ = ("parts", "sender")

    def __init__(self, sender: str, parts: list[RouteTo]) -> None:
        self.sender = sender
        self.parts = parts


@final
class Distribution:
    """The delivery of one message to every plain subscription on a route and to one member of each queue group.

    A queue group member on a leaf node receives the message only if no member in this cluster accepts it
    (LEAF-MSG-002). If the message came from another server, set ``link`` or ``from_peer``, ``leaf_cluster`` and
    ``queues`` before calling ``run``.
    """

    __slots__ = (
        "_exporter",
        "_links",
        "_peers",
        "_router",
        "account",
        "from_peer",
        "leaf_cluster",
        "link",
        "message",
        "queues",
    )

    def __init__(self, router: Router, account: str, message: Message) -> None:
        self.message = message
        self.link: AccountLink | None = None
        """The leaf node connection on which the message arrived, if any."""
        self.leaf_cluster = ""
        """The name of the leaf cluster or hub cluster that the message came from, or an empty string."""
        self.queues: list[bytes] | None = None
        """The queue groups that should receive the message, or None for all queue groups."""
        self.from_peer = False
        """Whether the message came from another cluster server, which has already routed it to the other servers."""
        self._router = router
        self.account = account
        self._exporter: Distribution | None = None
        self._peers: dict[str, list[bytes]] = {}
        self._links: dict[AccountLink, list[bytes]] = {}

    def copy_for_receivers(self, receivers: AccountReceivers) -> Distribution:
        """Return the delivery of the same message to ``receivers``, which are usually in an importing account."""
        distribution = Distribution(self._router, receivers.name, self.message.with_routing_subject(receivers.subject))
        distribution.queues, distribution._exporter = self.queues, self
        if receivers.name == self.account:
            distribution.link, distribution.leaf_cluster = self.link, self.leaf_cluster
        return distribution

    def run(self, route: Route) -> bool:
        """Deliver the message to the receivers on ``route``. Return whether any receiver got the message."""
        received = False
        origin = self.message.origin
        stays = self.from_peer or (isinstance(origin, LeafOrigin) and origin.is_hub)  # whether routes are ruled out
        for subscription in route.plain:
            if subscription.leaf_cluster is not None:
                self._add_leaf_or_hub_receiver(subscription, stays=stays)
            elif subscription.peer:
                if not stays:
                    self._add_remote_and_get_queue_groups(subscription)
            elif self._router.deliver_to_subscription(subscription, self.message):
                received = True
        groups = route.queue_groups_of(self.account, self.message.target) if self.from_peer else route.groups
        for group in groups:
            if self.queues is not None and group[0].queue not in self.queues:
                continue
            near = group
            if route.crosses or stays:
                near = [member for member in group if member.leaf_cluster is None and not (member.peer and stays)]
            if self._deliver_to_queue_member(near) or self._forward_to_leaf_queue_member(group, stays=stays):
                received = True
        if self._peers:
            self._send_to_peers()
        if self._links:
            self._send_to_leaf_links()
        return received or bool(self._peers or self._links)

    def _add_leaf_or_hub_receiver(self, subscription: Subscription, *, stays: bool) -> None:
        """Add the receiver for a plain subscription of a leaf node or hub, if the message may go there."""
        if self._can_forward_to(subscription, stays=stays):
            self._add_remote_and_get_queue_groups(subscription)
        elif self._router.trace is not None:
            self._trace_leaf_permission_denial(self._router.trace, subscription)

    def _deliver_to_queue_member(self, members: list[Subscription]) -> bool:
        """Deliver the message to one randomly chosen queue member, on any server in the cluster (PRO-DLV-002)."""
        for member in self._router.order_queue_group_members(members):
            if member.peer:
                self._add_remote_and_get_queue_groups(member).append(member.queue)
            elif not self._router.deliver_to_subscription(member, self.message):
                continue
            self._record_chosen_member(member)
            return True
        return False

    def _forward_to_leaf_queue_member(self, group: list[Subscription], *, stays: bool) -> bool:
        """Forward the message to one member of ``group`` outside this cluster. Return whether any was reachable."""
        able = [
            member for member in group if member.leaf_cluster is not None and self._can_forward_to(member, stays=stays)
        ]
        if not able:
            return False
        chosen = self._router.order_queue_group_members(able)[0]
        self._add_remote_and_get_queue_groups(chosen).append(chosen.queue)
        self._record_chosen_member(chosen)
        return True

    def _record_chosen_member(self, member: Subscription) -> None:
        if self.message in self._router.chosen_members:
            self._router.chosen_members[self.message] = member

    def _can_forward_to(self, member: Subscription, *, stays: bool) -> bool:
        """Return whether the message may go to a subscription of a leaf node or hub."""
        link = member.link
        if self._would_loop_back(member):
            return False
        return not stays if link is None else link.may_forward(self.message.target)

    def _would_loop_back(self, member: Subscription) -> bool:
        """Return whether the leaf node or hub of ``member`` has sent the message or gets it from another server."""
        if self.leaf_cluster and member.leaf_cluster == self.leaf_cluster:
            return True
        link = member.link
        return link is not None and (link is self.link or (self.from_peer and link.to_hub))

    def _add_remote_and_get_queue_groups(self, member: Subscription) -> list[bytes]:
        if member.link is None:
            return self._peers.setdefault(member.peer, [])
        return self._links.setdefault(member.link, [])

    def _send_to_peers(self) -> None:
        router = self._router
        if router.addressed is self.message:
            for queues in self._peers.values():
                queues.append(router.addressee.as_queue_group())
        message = self.message.with_routing_subject(self.message.target)
        message.origin = None  # a local connection is meaningless on another server
        describe = router.describe_client
        is_api = router.trace is None and message.target.startswith(_API)
        client = describe(self.account, self.message) if describe is not None and is_api else ""
        for peer, queues in self._peers.items():
            routed = RouteTo(peer, self.account, message, queues)
            routed.client = client
            routed.leaf_cluster = self.leaf_cluster
            if router.trace is None:
                router.routed.append(routed)
            else:
                self._queue_traced_for_peer(router.trace, routed)

    def _send_to_leaf_links(self) -> None:
        for link, queues in self._links.items():
            if self._router.trace is None:
                link.forward_message(self.message, queues)
            else:
                self._send_traced_to_link(self._router.trace, link, queues)

    # -- traced messages ------------------------------------------------------------------------------------------

    def _queue_traced_for_peer(self, trace: MessageTrace, routed: RouteTo) -> None:
        """Add a delivery to the traced message for its peer, which is sent when the trace ends (PRO-TRC-002)."""
        if is_tracing_disabled(self.message):
            if not trace.only:
                self._router.routed.append(routed)
            return
        first = self._exporter or self
        whole = self._router.traced_hops.get((routed.peer, first))
        if whole is None:
            whole = RouteTo(routed.peer, first.account, first.message, [])
            self._router.traced_hops[routed.peer, first] = whole
        if whole.traced is None:
            whole.traced = TracedHop("", [])
        whole.traced.parts.append(routed)

    def _send_traced_to_link(self, trace: MessageTrace, link: AccountLink, queues: list[bytes]) -> None:
        """Send a traced message over a link, unless the remote server would deliver a trace-only message."""
        message, is_followed = self.message, link.traces and not is_tracing_disabled(self.message)
        if not is_tracing_disabled(message):
            error = "" if link.traces else NOT_SUPPORTED if trace.only else NOT_FOLLOWED
            hop = trace.record_server_egress(Party(LEAF, link.conn, link.remote_name), self.account, error)
            message = with_hop_header(message, hop)
        if is_followed or not trace.only:
            link.forward_message(message, queues)

    def _trace_leaf_permission_denial(self, trace: MessageTrace, member: Subscription) -> None:
        link = member.link
        if link is not None and not self._would_loop_back(member) and not is_tracing_disabled(self.message):
            error = PUBLISH_DENIED if link.to_hub else SUBSCRIBE_DENIED
            trace.record_server_egress(Party(LEAF, link.conn, link.remote_name), self.account, error)


@final
class Router:
    """Delivers messages, and tracks which connections have pending output."""

    def __init__(  # noqa: PLR0915 - one statement per attribute
        self,
        rng: Rng,
        write_logs: Callable[[], None],
        on_read_error: Callable[[UnreadableMessage], None],
        backlog: Backlog,
        fsyncs: FsyncGate,
    ) -> None:
        """Create a router that calls ``write_logs`` before sending any of the server's own messages.

        ``on_read_error`` receives the error of a service that could not read a stream, so that the other receivers and
        the client's next operations are served.
        """
        self._on_read_error = on_read_error
        self.connections: dict[ConnId, Connection] = {}
        self.dirty: list[Connection] = []
        self.routed: list[RouteTo] = []
        """The messages to forward to subscribers on other servers."""
        self.chosen_members: dict[Message, Subscription | None] = {}
        """The member of a queue group that has got each delivery which awaits a receipt (CON-DLV-011)."""
        self.route_traffic: dict[str, Tally] = {}
        """The messages that were sent to and received from other servers, by account (EVT-MON-012)."""
        self._rng = rng
        self.posts: list[Post] = []
        """The messages that the next call to ``deliver_server_messages`` will publish."""
        self.flow: FlowControl = fsyncs.flow
        self.fsyncs = fsyncs
        self._write_logs = write_logs
        self._backlog = backlog
        self._depth = 0
        """The position of the current message in its chain of internal messages, or 0 if it came from outside."""
        self.deferred: Callable[[], None] | None = None
        """The callback that proposes the log entry that a stream or consumer is still batching, or None."""
        self.requester: RequestInfo | None = None
        """The requester's details if the current message came through a service import (PRO-ACC-003)."""
        self.trace: MessageTrace | None = None
        """The trace of the current message if the message is being traced (PRO-TRC-001)."""
        self.traced_hops: dict[tuple[str, Distribution], RouteTo] = {}
        """The copies of the traced message that go to other servers when its trace ends."""
        self.speaker: Connection | None = None
        """The client whose operations are being processed, which internal services use to identify the requester."""
        self.remote_speaker = ""
        """The ``RouteTo.client`` of the routed message that is being delivered."""
        self.describe_client: Callable[[str, Message], str] | None = None
        """Returns the client details that another server needs for the advisory about an API request."""
        self.addressed: Message | None = None
        self.addressee = ANY_LEADER
        """The latest message that was passed to ``address``, and its decider."""
        self._routed_queues: list[bytes] | None = None
        """The queue groups of the routed message that is being delivered."""
        self.observer: Observer | None = None
        """The receiver of reports about what the server does. Only a test server has an observer."""
        self.witness: Witness | None = None
        """Only a simulated server has a witness, which judges its responses."""

    # -- internal publishing --------------------------------------------------------------------------------------

    def post(self, account: Account, target: Subject, reply: Subject, header_size: int, body: bytes) -> None:
        """Queue a message from the server itself, to be published on ``target`` after the current operation."""
        self.flow.replied += len(body)
        self.queue_server_message(account, Message(target, reply, header_size, body))

    def post_unheld(self, account: Account, target: Subject, reply: Subject, header_size: int, body: bytes) -> None:
        """Queue a message that confirms nothing about JetStream, and therefore waits for no fsync."""
        self.flow.replied += len(body)
        self.posts.append((account, Message(target, reply, header_size, body), NO_STREAM))

    def queue_server_message(self, account: Account, message: Message, stream: str = ANY_STREAM) -> None:
        """Queue ``message`` like ``post``. ``stream`` names the only stream whose messages it depends on."""
        if self.witness is not None:
            self.witness.on_response(account.name, message)
        self.posts.append((account, message, stream))

    def queue_run(self, account: Account, messages: list[Message], stream: str = ANY_STREAM) -> None:
        """Queue a consumer's deliveries, which all have the same target and a reply subject."""
        if self.witness is not None:
            for message in messages:
                self.witness.on_response(account.name, message)
        if messages:
            self.posts.append((account, messages if len(messages) > 1 else messages[0], stream))

    def deliver_server_messages(self) -> None:
        """Deliver all messages that the server has queued, including messages that are queued during delivery.

        The JetStream logs are written before delivery, so a message never reports a change that has not been written.
        A message that also needs an fsync waits for ``deliver_synced_messages``.
        """
        if self.deferred is not None:
            self.propose_deferred()
        if not self.posts:
            return
        before = self._depth
        while self.posts:
            self._write_logs()
            self._depth += 1
            posts, self.posts = self.posts, []
            if self.fsyncs.needed > self.fsyncs.synced:
                posts = self.fsyncs.hold_unsynced(posts, self._depth)
            for account, message, _ in posts:
                if isinstance(message, Message):
                    self.publish(account, message)
                else:
                    self._publish_run(account, message)
            if self.deferred is not None:
                self.propose_deferred()
        self._depth = before

    def deliver_synced_messages(self, ticket: int) -> None:
        """Deliver the messages that have waited for the fsync ``ticket``, and then the messages that they cause."""
        deepest = 0
        for depth, (account, message, _) in self.fsyncs.release_synced(ticket):
            self._depth, deepest = depth, max(depth, deepest)
            if isinstance(message, Message):
                self.publish(account, message)
            else:
                self._publish_run(account, message)
        self._depth = deepest  # A loop of messages must not get a new budget from each fsync.
        self.deliver_server_messages()
        self._depth = 0

    def deliver_backlog(self) -> None:
        """Deliver as many of the delayed messages, and of the messages that they cause, as the turn's budget allows."""
        self.deliver_server_messages()
        self._depth = SHORT_CHAIN
        while (hop := self._backlog.pop_hop_within_budget()) is not None:
            subscription, message, requester = hop
            if subscription.is_active and subscription.sink is not None:
                if not subscription.defers:
                    self.propose_deferred()
                self.requester = requester
                try:
                    subscription.sink(message)
                except UnreadableMessage as error:
                    self._on_read_error(error)
                self.requester = None
        self.deliver_server_messages()
        self._depth = 0

    def discard_server_messages(self) -> None:
        """Discard all messages that the server has queued, without delivering them."""
        self.posts.clear()
        self.fsyncs.discard_held()

    def defer_proposal(self, propose: Callable[[], None]) -> None:
        """Store the callback ``propose``, so that a log entry can be proposed later as part of a batch.

        If another log entry has already been deferred, that entry is proposed first.
        """
        self.propose_deferred()
        self.deferred = propose

    def propose_deferred(self) -> None:
        """Propose the log entry that a stream or consumer has deferred, if there is one."""
        propose, self.deferred = self.deferred, None
        if propose is not None:
            try:
                propose()
            except UnreadableMessage as error:
                self._on_read_error(error)

    # -- routing --------------------------------------------------------------------------------------------------

    def publish(self, account: Account, message: Message) -> bool:
        """Deliver ``message`` to all receivers of its target subject. Return whether any receiver got the message."""
        route = account.route(message.target)
        if route.spreads:
            distribution = Distribution(self, account.name, message)
            received = distribution.run(route)
            return self.publish_cross_account(account, route, distribution) or received
        # The payload size and payload are the same in every subscriber's MSG frame, so encode them once.
        if len(route.plain) > 1 and not message.reply and not message.header_size:
            message.frame_end = encode.encode_msg_suffix(b"", message.body)
        received = False
        for subscription in route.plain:
            if self.deliver_to_subscription(subscription, message):
                received = True
        return received

    def _publish_run(self, account: Account, messages: list[Message]) -> None:
        """Call ``publish`` for each message, or write them all at once if they go to one ordinary subscription."""
        route = account.route(messages[0].target)
        is_simple = not route.spreads and len(route.plain) == 1 and self.trace is None and self.observer is None
        client = route.plain[0].client if is_simple and not route.plain[0].max_msgs else None
        if not isinstance(client, Connection) or client.responder is not None:
            for message in messages:
                self.publish(account, message)
            return
        account.matches += len(messages) - 1
        if not client.out:
            self.dirty.append(client)
        subscription, out, size = route.plain[0], client.out, 0
        for message in messages:
            body, header_size = message.body, message.header_size
            size += len(body)
            if header_size and client.options.headers:
                out.append(encode.hmsg(message.subject, subscription.sid, message.reply, header_size, body))
            else:
                payload = body[header_size:] if header_size else body
                out.append(encode.msg(message.subject, subscription.sid, message.reply, payload))
        client.out_msgs += len(messages)
        client.out_bytes += size
        subscription.delivered += len(messages)

    def publish_cross_account(
        self, account: Account, route: Route, source: Distribution, *, with_imports: bool = True
    ) -> bool:
        """Continue a delivery in ``account`` with the other accounts. Return whether any receiver got the message.

        A request that arrived through a service import goes only to the service and is not forwarded through stream
        exports (PRO-ACC-016). Without ``with_imports``, the message passes no service import.
        """
        cross_account = route.cross_account
        if cross_account is None:
            return False
        received, is_request = False, self.requester is not None
        for receivers in () if is_request else cross_account.accounts:
            if self._deliver_in_account(account, receivers, source):
                received = True
        for group in cross_account.groups:
            parts = [part for part in group if not is_request or part.name == cross_account.home]
            for receivers in self._shuffle_queue_group_accounts(parts) if parts else ():
                if self._deliver_in_account(account, receivers, source):
                    received = True
                    break
        for service_route in cross_account.service_routes:
            if (with_imports or service_route.answers) and service_route.forward_message(source.message):
                received = True
        return received

    def _deliver_in_account(self, account: Account, receivers: AccountReceivers, source: Distribution) -> bool:
        """Deliver a message that was published in ``account`` to the receivers in one account."""
        distribution, trace, subject = source.copy_for_receivers(receivers), self.trace, source.message.target
        if trace is None or (receivers.name, receivers.subject) == (account.name, subject):
            return distribution.run(receivers.route)
        if all(each.peer for members in [receivers.route.plain, *receivers.route.groups] for each in members):
            return distribution.run(receivers.route)  # The import appears in the traces of the other servers.
        trace.begin_stream_import(account, subject, receivers.name, receivers.subject)
        received = distribution.run(receivers.route)
        trace.end_stream_import()
        return received

    def find_api_request_decider(self, message: Message) -> Decider | None:
        """Return the decider of the API request that a service is receiving, or None if this server may name one.

        Only the server of a client or leaf node may. A hub sends its request to several servers.
        """
        if self._depth or self.trace is not None:
            return ANY_LEADER
        if self._routed_queues is not None:
            return decider_from_queue_groups(self._routed_queues)
        origin = message.origin
        is_first = (
            not origin.is_hub if isinstance(origin, LeafOrigin) else origin is not None or self.requester is not None
        )
        return None if is_first else ANY_LEADER

    def address(self, message: Message, decider: Decider) -> None:
        """Name the decider in the copies of the API request that a service is receiving."""
        self.addressed, self.addressee = message, decider

    def forward_to_decider(self, account: Account, message: Message, server: str) -> None:
        """Send a routed API request to the other servers again, with a new decider."""
        queue = Decider(server, is_passed_on=True).as_queue_group()
        members = account.route(message.target).plain
        for peer in dict.fromkeys([each.peer for each in members if each.peer and each.leaf_cluster is None]):
            routed = RouteTo(peer, account.name, message, [queue])
            routed.client = self.remote_speaker
            self.routed.append(routed)

    def receive_routed(self, account: Account, routed: RouteTo) -> None:
        """Deliver a message from another server to local subscribers and to one member of each listed queue group."""
        self.remote_speaker, self._routed_queues = routed.client, routed.queues
        self._deliver_routed_message(account, routed)
        self.remote_speaker, self._routed_queues = "", None

    def _deliver_routed_message(self, account: Account, routed: RouteTo) -> None:
        message = routed.message
        traffic = self._get_or_create_route_stats(account.name)
        traffic.in_msgs += 1
        traffic.in_bytes += len(message.body)
        route = account.route(message.target)
        if routed.queues and decider_from_queue_groups(routed.queues).is_passed_on:
            for subscription in route.plain:
                if subscription.local and subscription.sink is not None:
                    self.deliver_to_subscription(subscription, message)
            return
        if not route.spreads:  # all subscriptions are local, and none is in a queue group
            for subscription in route.plain:
                self.deliver_to_subscription(subscription, message)
            return
        if route.cross_account is not None:
            for service_route in route.cross_account.service_routes:
                if service_route.answers:
                    service_route.forward_message(message)
        distribution = Distribution(self, account.name, message)
        distribution.queues, distribution.leaf_cluster = routed.queues, routed.leaf_cluster
        distribution.from_peer = True
        distribution.run(route)

    def order_queue_group_members(self, members: list[Subscription]) -> list[Subscription]:
        """Return a queue group's members in the order in which to try them for delivery.

        The first member is chosen at random, in proportion to the number of subscribers that it represents.
        """
        if len(members) <= 1:
            return members
        chosen = self._rng.below(sum([member.weight for member in members]))
        for index, member in enumerate(members):
            chosen -= member.weight
            if chosen < 0:
                return members[index:] + members[:index]
        return members

    def _shuffle_queue_group_accounts(self, parts: list[AccountReceivers]) -> list[AccountReceivers]:
        """Return the accounts that share a queue group, in the order in which to try them for delivery.

        The first account is chosen at random, in proportion to its number of queue group members.
        """
        chosen = self._rng.below(sum(receivers.route.size() for receivers in parts))
        for index, receivers in enumerate(parts):
            chosen -= receivers.route.size()
            if chosen < 0:
                return [receivers, *parts[:index], *parts[index + 1 :]]
        return parts

    def take_outbound_routed(self) -> list[RouteTo]:
        """Return and clear the messages to forward to other servers."""
        routed, self.routed = self.routed, []
        for each in routed:
            traffic = self._get_or_create_route_stats(each.account)
            traffic.out_msgs += 1
            traffic.out_bytes += len(each.message.body)
        return routed

    def _get_or_create_route_stats(self, account: str) -> Tally:
        traffic = self.route_traffic.get(account)
        if traffic is None:
            traffic = self.route_traffic[account] = Tally()
        return traffic

    # -- delivering -----------------------------------------------------------------------------------------------

    def deliver_to_subscription(self, subscription: Subscription, message: Message) -> bool:  # noqa: C901, PLR0912 - a helper would cost a call per message
        """Deliver a message to a client or an internal service. Return whether the message counts as received."""
        sink = subscription.sink
        if sink is not None:
            if self.witness is not None:
                self.witness.on_request(message)
            is_skipped = self.trace is not None and self.trace.only and not subscription.stores
            if is_skipped or (
                self._depth and self._backlog.queue_if_over_budget(subscription, message, self.requester, self._depth)
            ):
                return True
            if self.deferred is not None and not subscription.defers:
                self.propose_deferred()
            try:
                return sink(message)
            except UnreadableMessage as error:
                self._on_read_error(error)
                return True
        connection = subscription.client
        assert isinstance(connection, Connection), "a local subscription without a sink must belong to a client"
        options = connection.options
        if connection is message.origin and not options.echo:
            return False
        if self.trace is not None:
            self.trace.record_client_egress(connection.id, options.name, connection.account.name, subscription)
            if self.trace.only:
                return True
        if self.observer is not None:
            self.observer.delivered(connection, message)
        if not connection.out:
            self.dirty.append(connection)
        body, header_size, reply = message.body, message.header_size, message.reply
        if header_size and options.headers:
            connection.out.append(encode.hmsg(message.subject, subscription.sid, reply, header_size, body))
        else:
            self._write_msg_frame(connection.out, subscription, message)
        if reply and connection.responder is not None:
            connection.responder.grant_reply_permission(reply)
        connection.out_msgs += 1
        connection.out_bytes += len(body)
        subscription.delivered += 1
        if 0 < subscription.max_msgs <= subscription.delivered:
            self.end(connection, subscription)
        return True

    def _write_msg_frame(self, out: list[bytes], subscription: Subscription, message: Message) -> None:
        """Write a MSG frame without headers, reusing cached parts of the frame when possible."""
        subject = message.subject
        if subject is not subscription.head_subject and subject != subscription.head_subject:
            subscription.head_subject = subject
            subscription.head = b"MSG %b %b " % (subject, subscription.sid)
        out.append(subscription.head)
        payload = message.body[message.header_size :] if message.header_size else message.body
        if message.reply or message.frame_end:
            message.frame_end = message.frame_end or encode.encode_msg_suffix(message.reply, payload)
            out.append(message.frame_end)
        else:
            size = len(payload)
            out.append(SIZE_LINES[size] if size < SIZE_LINES_KEPT else encode.encode_size_and_crlf(size))
            out.append(payload)
            out.append(encode.CRLF)

    def end(self, connection: Connection, subscription: Subscription) -> None:
        """Remove a client's subscription."""
        if connection.subs.get(subscription.sid) is subscription:
            del connection.subs[subscription.sid]
            connection.account.unsubscribe(subscription)
