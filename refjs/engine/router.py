"""Routing of published messages to clients, internal services and other servers.

For each message, the publisher's account provides a ``Route`` that lists the receivers of the message's subject. If a
message's receivers include queue groups or other servers, a ``Distribution`` object delivers the message. If all
receivers are local subscriptions outside queue groups, ``Router.publish`` delivers the message directly.

The server queues its own messages with ``Router.post``. The server's queued messages are delivered in order after the
current client operation. Queueing ensures that no internal service is called while another service is in the middle of
its work.

**Deferred proposals.** Every log entry has a fixed cost in memory, on disk and especially in replication. To reduce the
per-entry cost, a stream combines consecutive plain messages into one log entry. A consumer likewise combines
consecutive plain acknowledgements into one log entry. A stream or consumer calls ``defer`` to delay proposing a log
entry while it collects a batch. The router submits a deferred proposal before another service receives a message and
before the server sends any queued message. Clients therefore cannot observe that a proposal was deferred.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, TypeAlias, final

from refjs.account.account import Account
from refjs.account.route import AccountReceivers, Route
from refjs.account.subscription import AccountLink, Subscription
from refjs.engine.connection import Connection
from refjs.engine.message_trace import MessageTrace, without_trace
from refjs.types.message import Message
from refjs.types.rng import Rng
from refjs.types.units import ConnId, Subject
from refjs.wire import encode
from refjs.wire.encode import SIZE_LINES, SIZE_LINES_KEPT

if TYPE_CHECKING:
    from refjs.engine.observer import Observer
    from refjs.engine.request_info import RequestInfo

_Post: TypeAlias = "tuple[Account, Message]"


@final
class RouteTo:
    """A message to forward to the cluster server ``peer``, for the subscribers in ``account``.

    ``queues`` lists the queue groups to which the other server must deliver the message.
    """

    __slots__ = ("account", "message", "peer", "queues")

    def __init__(self, peer: str, account: str, message: Message, queues: list[bytes]) -> None:
        self.peer = peer
        self.account = account
        self.message = message
        self.queues = queues


@final
class Distribution:
    """The delivery of one message to every plain subscription on a route and to one member of each queue group.

    A queue group member on a leaf node receives the message only if no member in this cluster accepts it
    (LEAF-MSG-002). If the message came from another server, set ``link`` or ``from_peer`` before calling ``run``.
    """

    __slots__ = ("_account", "_links", "_message", "_peers", "_router", "from_peer", "link", "queues")

    def __init__(self, router: Router, account: str, message: Message) -> None:
        self.link: AccountLink | None = None
        """The leaf node connection on which the message arrived, if any."""
        self.queues: list[bytes] | None = None
        """The queue groups that should receive the message, or None for all queue groups."""
        self.from_peer = False
        """Whether the message came from another cluster server, which has already routed it to the other servers."""
        self._router = router
        self._account = account
        self._message = message
        self._peers: dict[str, list[bytes]] = {}
        self._links: dict[AccountLink, list[bytes]] = {}

    def run(self, route: Route) -> bool:
        """Deliver the message to the receivers on ``route``. Return whether any receiver got the message."""
        received = False
        for subscription in route.plain:
            if subscription.link is not None or subscription.peer:
                if self._reaches(subscription):
                    self._queues_for(subscription)
            elif self._router.give(subscription, self._message):
                received = True
        groups = route.groups_of(self._account, self._message.target) if self.from_peer else route.groups
        for group in groups:
            if self.queues is not None and group[0].queue not in self.queues:
                continue
            near = group
            if route.crosses or self.from_peer:
                near = [member for member in group if member.link is None and not (member.peer and self.from_peer)]
            if self._give_to_one(near) or self._forward([member for member in group if member.link is not None]):
                received = True
        if self._peers:
            message = self._message.sent_to(self._message.target)
            message.origin = None  # a local connection is meaningless on another server
            for peer, queues in self._peers.items():
                self._router.routed.append(RouteTo(peer, self._account, message, queues))
        for link, queues in self._links.items():
            link.carry(self._message, queues)
        return received or bool(self._peers or self._links)

    def _give_to_one(self, members: list[Subscription]) -> bool:
        """Deliver the message to one randomly chosen queue member, on any server in the cluster (PRO-DLV-002)."""
        for member in self._router.in_turn(members):
            if member.peer:
                self._queues_for(member).append(member.queue)
                return True
            if self._router.give(member, self._message):
                return True
        return False

    def _forward(self, members: list[Subscription]) -> bool:
        """Forward the message to one of the remote ``members``. Return whether any member was reachable."""
        able = [member for member in members if self._reaches(member)]
        if not able:
            return False
        chosen = self._router.in_turn(able)[0]
        queues = self._queues_for(chosen)
        if chosen.queue:
            queues.append(chosen.queue)
        return True

    def _reaches(self, member: Subscription) -> bool:
        if member.link is None:
            return not self.from_peer
        return member.link.takes(self._message.target, self.link)

    def _queues_for(self, member: Subscription) -> list[bytes]:
        if member.link is None:
            return self._peers.setdefault(member.peer, [])
        return self._links.setdefault(member.link, [])


@final
class Router:
    """Delivers messages, and tracks which connections have pending output."""

    def __init__(self, rng: Rng, write_logs: Callable[[], None]) -> None:
        """Create a router that calls ``write_logs`` before sending any of the server's own messages."""
        self.connections: dict[ConnId, Connection] = {}
        self.dirty: list[Connection] = []
        self.routed: list[RouteTo] = []
        """The messages to forward to subscribers on other servers."""
        self._rng = rng
        self.posts: list[_Post] = []
        """The messages that the next call to ``deliver_posts`` will publish."""
        self._write_logs = write_logs
        self.deferred: Callable[[], None] | None = None
        """The callback that proposes the log entry that a stream or consumer is still batching, or None."""
        self.requester: RequestInfo | None = None
        """The requester's details if the current message came through a service import (PRO-ACC-003)."""
        self.trace: MessageTrace | None = None
        """The trace of the current message if the message is being traced (PRO-TRC-001)."""
        self.speaker: Connection | None = None
        """The client whose operations are being processed, which internal services use to identify the requester."""
        self.observer: Observer | None = None
        """The receiver of reports about what the server does. Only a test server has an observer."""

    # -- internal publishing --------------------------------------------------------------------------------------

    def post(self, account: Account, target: Subject, reply: Subject, header_size: int, body: bytes) -> None:
        """Queue a message from the server itself, to be published on ``target`` after the current operation."""
        self.posts.append((account, Message(target, reply, header_size, body)))

    def post_message(self, account: Account, message: Message) -> None:
        """Queue ``message`` from the server itself, to be published after the current operation."""
        self.posts.append((account, message))

    def deliver_posts(self) -> None:
        """Deliver all messages that the server has queued, including messages that are queued during delivery.

        The JetStream logs are written before delivery, so a message never reports a change that has not been written.
        """
        if self.deferred is not None:
            self.propose_deferred()
        while self.posts:
            self._write_logs()
            posts, self.posts = self.posts, []
            for account, message in posts:
                self.publish(account, message)
            if self.deferred is not None:
                self.propose_deferred()

    def drop_posts(self) -> None:
        """Discard all messages that the server has queued, without delivering them."""
        self.posts.clear()

    def defer(self, propose: Callable[[], None]) -> None:
        """Store the callback ``propose``, so that a log entry can be proposed later as part of a batch.

        If another log entry has already been deferred, that entry is proposed first.
        """
        self.propose_deferred()
        self.deferred = propose

    def propose_deferred(self) -> None:
        """Propose the log entry that a stream or consumer has deferred, if there is one."""
        propose, self.deferred = self.deferred, None
        if propose is not None:
            propose()

    # -- routing --------------------------------------------------------------------------------------------------

    def publish(self, account: Account, message: Message) -> bool:
        """Deliver ``message`` to all receivers of its target subject. Return whether any receiver got the message."""
        route = account.route(message.target)
        if route.spreads:
            received = Distribution(self, account.name, message).run(route)
            return self.publish_cross_account(route, message) or received
        # The payload size and payload are the same in every subscriber's MSG frame, so encode them once.
        if len(route.plain) > 1 and not message.reply and not message.header_size:
            message.frame_end = encode.tail(b"", message.body)
        received = False
        for subscription in route.plain:
            if self.give(subscription, message):
                received = True
        return received

    def publish_cross_account(self, route: Route, message: Message) -> bool:
        """Deliver a message to the receivers in other accounts. Return whether any receiver got the message.

        A request that arrived through a service import goes only to the service and is not forwarded through stream
        exports (PRO-ACC-016).
        """
        cross_account = route.cross_account
        if cross_account is None:
            return False
        received, is_request = False, self.requester is not None
        for receivers in () if is_request else cross_account.accounts:
            if self._publish_in(receivers, message):
                received = True
        for group in cross_account.groups:
            parts = [part for part in group if not is_request or part.name == cross_account.home]
            for receivers in self._shuffled(parts) if parts else ():
                if self._publish_in(receivers, message):
                    received = True
                    break
        for service_route in cross_account.service_routes:
            if service_route.carry(message):
                received = True
        return received

    def _publish_in(self, receivers: AccountReceivers, message: Message) -> bool:
        """Deliver a message to the receivers in another account.

        A message trace records that the message was exported, but not who received it in the other account.
        """
        message = message.sent_to(receivers.subject)
        trace, route = self.trace, receivers.route
        if trace is None:
            return Distribution(self, receivers.name, message).run(route)
        trace.exported(receivers.name, receivers.subject)
        trace.hidden += 1
        untold = message.with_headers(without_trace(message.headers()))
        received = Distribution(self, receivers.name, untold).run(route)
        trace.hidden -= 1
        return received

    def receive_routed(self, account: Account, routed: RouteTo) -> None:
        """Deliver a message from another server to local subscribers and to one member of each listed queue group."""
        message = routed.message
        route = account.route(message.target)
        if not route.spreads:  # all subscriptions are local, and none is in a queue group
            for subscription in route.plain:
                self.give(subscription, message)
            return
        if route.cross_account is not None:
            for service_route in route.cross_account.service_routes:
                if service_route.answers:
                    service_route.carry(message)
        distribution = Distribution(self, account.name, message)
        distribution.queues = routed.queues
        distribution.from_peer = True
        distribution.run(route)

    def in_turn(self, members: list[Subscription]) -> list[Subscription]:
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

    def _shuffled(self, parts: list[AccountReceivers]) -> list[AccountReceivers]:
        """Return the accounts that share a queue group, in the order in which to try them for delivery.

        The first account is chosen at random, in proportion to its number of queue group members.
        """
        chosen = self._rng.below(sum(receivers.route.size() for receivers in parts))
        for index, receivers in enumerate(parts):
            chosen -= receivers.route.size()
            if chosen < 0:
                return [receivers, *parts[:index], *parts[index + 1 :]]
        return parts

    def take_routed(self) -> list[RouteTo]:
        """Return and clear the messages to forward to other servers."""
        routed, self.routed = self.routed, []
        return routed

    # -- delivering -----------------------------------------------------------------------------------------------

    def give(self, subscription: Subscription, message: Message) -> bool:
        """Deliver a message to a client or an internal service. Return whether the message counts as received."""
        sink = subscription.sink
        if sink is not None:
            if self.deferred is not None and not subscription.defers:
                self.propose_deferred()
            return sink(message)
        connection = subscription.client
        assert isinstance(connection, Connection), "a local subscription without a sink must belong to a client"
        options = connection.options
        if connection is message.origin and not options.echo:
            return False
        if self.trace is not None:
            self.trace.egress(connection.id, options.name, connection.account.name, subscription)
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
            self._write_plain(connection.out, subscription, message)
        if reply and connection.responder is not None:
            connection.responder.note_reply(reply)
        connection.out_msgs += 1
        connection.out_bytes += len(body)
        subscription.delivered += 1
        if 0 < subscription.max_msgs <= subscription.delivered:
            self.end(connection, subscription)
        return True

    def _write_plain(self, out: list[bytes], subscription: Subscription, message: Message) -> None:
        """Write a MSG frame without headers, reusing cached parts of the frame when possible."""
        subject = message.subject
        if subject is not subscription.head_subject and subject != subscription.head_subject:
            subscription.head_subject = subject
            subscription.head = b"MSG %b %b " % (subject, subscription.sid)
        out.append(subscription.head)
        payload = message.body[message.header_size :] if message.header_size else message.body
        if message.reply or message.frame_end:
            message.frame_end = message.frame_end or encode.tail(message.reply, payload)
            out.append(message.frame_end)
        else:
            size = len(payload)
            out.append(SIZE_LINES[size] if size < SIZE_LINES_KEPT else encode.size_line(size))
            out.append(payload)
            out.append(encode.CRLF)

    def end(self, connection: Connection, subscription: Subscription) -> None:
        """Remove a client's subscription."""
        if connection.subs.get(subscription.sid) is subscription:
            del connection.subs[subscription.sid]
            connection.account.unsubscribe(subscription)
