"""From a published message to all that receives it: clients, services of this server, other servers.

Each message takes the ``Route`` that its account has for its target.  A ``Distribution`` walks it where there are queue
groups or other servers, wherever the message comes from; where all receivers are plain subscriptions of this server,
``Router.publish`` hands it out itself.

What the server itself publishes goes through ``post``: it is delivered after the operation at hand, in order, so that
no service is entered while another is half-way through its work.

**Deferring.**  An entry of a log has its price, in memory, on disk and above all between servers, however little it
says.  So a stream takes the plain messages that come in a row as one entry, and a consumer the plain acknowledgements.
Each may ``defer`` its proposal until something else happens; since nothing may see that it is missing, it is made
before any other service gets a message, and before anything that was posted is delivered.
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
    from refjs.engine.request_info import RequestInfo

_Post: TypeAlias = "tuple[Account, Message]"


@final
class RouteTo:
    """Give a message of ``account`` to its subscribers on the server ``peer``; ``queues`` names the groups to serve."""

    __slots__ = ("account", "message", "peer", "queues")

    def __init__(self, peer: str, account: str, message: Message, queues: list[bytes]) -> None:
        self.peer = peer
        self.account = account
        self.message = message
        self.queues = queues


@final
class Distribution:
    """One message on its way to all on a route: every plain subscription, and one member of each queue group.

    Of a group, a member behind a leaf node connection gets it only where no other takes it (LEAF-MSG-002).
    Say where it comes from, where that is not this server, before it is distributed.
    """

    __slots__ = ("_account", "_links", "_message", "_peers", "_router", "from_peer", "link", "queues")

    def __init__(self, router: Router, account: str, message: Message) -> None:
        self.link: AccountLink | None = None
        """The leaf node connection that the message came over."""
        self.queues: list[bytes] | None = None
        """The groups that it is for; None means all of them."""
        self.from_peer = False
        """Whether another server of the cluster sent it, which has told the others itself."""
        self._router = router
        self._account = account
        self._message = message
        self._peers: dict[str, list[bytes]] = {}
        self._links: dict[AccountLink, list[bytes]] = {}

    def run(self, route: Route) -> bool:
        """Deliver to all on ``route``; return whether anything received the message."""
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
            message.origin = None  # which no other server knows
            for peer, queues in self._peers.items():
                self._router.routed.append(RouteTo(peer, self._account, message, queues))
        for link, queues in self._links.items():
            link.carry(self._message, queues)
        return received or bool(self._peers or self._links)

    def _give_to_one(self, members: list[Subscription]) -> bool:
        """Give the message to a random one of ``members``, wherever in the cluster it is (PRO-DLV-002)."""
        for member in self._router.in_turn(members):
            if member.peer:
                self._queues_for(member).append(member.queue)
                return True
            if self._router.give(member, self._message):
                return True
        return False

    def _forward(self, members: list[Subscription]) -> bool:
        """Let the message go to one of ``members``, which are elsewhere; return whether it can."""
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
    """Delivers messages; collects, for one turn, which connections have something to be written."""

    def __init__(self, rng: Rng, write_logs: Callable[[], None]) -> None:
        """Write what the turn has changed, by ``write_logs``, before anything that was posted tells of it."""
        self.connections: dict[ConnId, Connection] = {}
        self.dirty: list[Connection] = []
        self.routed: list[RouteTo] = []
        """What is for the subscribers of other servers."""
        self._rng = rng
        self.posts: list[_Post] = []
        """What is to be published at the next ``deliver_posts``."""
        self._write_logs = write_logs
        self.deferred: Callable[[], None] | None = None
        """Proposes what a service has deferred."""
        self.requester: RequestInfo | None = None
        """Who asked, where the message at hand came through an import (PRO-ACC-003)."""
        self.trace: MessageTrace | None = None
        """The trace of the message at hand, where it is traced (PRO-TRC-001)."""
        self.speaker: Connection | None = None
        """Whose operations are handled, where it is a client's turn: services may ask who asks them."""

    # -- what the server publishes --------------------------------------------------------------------------------

    def post(self, account: Account, target: Subject, reply: Subject, header_size: int, body: bytes) -> None:
        """Publish on ``target`` from inside the server, once the operation at hand is done."""
        self.posts.append((account, Message(target, reply, header_size, body)))

    def post_message(self, account: Account, message: Message) -> None:
        """Publish ``message`` from inside the server, once the operation at hand is done."""
        self.posts.append((account, message))

    def deliver_posts(self) -> None:
        """Deliver everything posted, and what is posted meanwhile; what it tells of is written to disk before."""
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
        """Deliver nothing of what was posted: it was not to be."""
        self.posts.clear()

    def defer(self, propose: Callable[[], None]) -> None:
        """Have ``propose`` called later, as the module says; what another service has deferred is proposed first."""
        self.propose_deferred()
        self.deferred = propose

    def propose_deferred(self) -> None:
        """Have proposed what a service has deferred."""
        propose, self.deferred = self.deferred, None
        if propose is not None:
            propose()

    # -- routing --------------------------------------------------------------------------------------------------

    def publish(self, account: Account, message: Message) -> bool:
        """Give ``message`` to all that receive on its target; return whether anything did."""
        route = account.route(message.target)
        if route.spreads:
            received = Distribution(self, account.name, message).run(route)
            return self.publish_cross_account(route, message) or received
        if len(route.plain) > 1 and not message.reply and not message.header_size:  # the same for all of them
            message.frame_end = encode.tail(b"", message.body)
        received = False
        for subscription in route.plain:
            if self.give(subscription, message):
                received = True
        return received

    def publish_cross_account(self, route: Route, message: Message) -> bool:
        """Give a message to all on ``route`` that are in other accounts; return whether anything received it.

        A request that another account has sent is for the service alone, and no message of a stream (PRO-ACC-016).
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
        """Give a message to those of another account, of which its trace says only that it went there."""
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
        """Deliver what another server routed here: to local receivers only, and one member of each named group."""
        message = routed.message
        route = account.route(message.target)
        if not route.spreads:  # then all are here, and none in a group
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
        """Return the members of a group, first the one to receive: each is as likely as it stands for many."""
        if len(members) <= 1:
            return members
        chosen = self._rng.below(sum([member.weight for member in members]))
        for index, member in enumerate(members):
            chosen -= member.weight
            if chosen < 0:
                return members[index:] + members[:index]
        return members

    def _shuffled(self, parts: list[AccountReceivers]) -> list[AccountReceivers]:
        """Return the parts of a group, first the one that has the member to receive: each is as likely."""
        chosen = self._rng.below(sum(receivers.route.size() for receivers in parts))
        for index, receivers in enumerate(parts):
            chosen -= receivers.route.size()
            if chosen < 0:
                return [receivers, *parts[:index], *parts[index + 1 :]]
        return parts

    def take_routed(self) -> list[RouteTo]:
        """Return, once, what is for the subscribers of other servers."""
        routed, self.routed = self.routed, []
        return routed

    # -- delivering -----------------------------------------------------------------------------------------------

    def give(self, subscription: Subscription, message: Message) -> bool:
        """Give a message to a client or a service; return whether it counts as received."""
        sink = subscription.sink
        if sink is not None:
            if self.deferred is not None and not subscription.defers:
                self.propose_deferred()
            return sink(message)
        connection = subscription.client
        assert isinstance(connection, Connection), "who is no service and no server is a client"
        options = connection.options
        if connection is message.origin and not options.echo:
            return False
        if self.trace is not None:
            self.trace.egress(connection.id, options.name, connection.account.name, subscription)
            if self.trace.only:
                return True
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
        """Write a frame without headers, from parts that are there already wherever that is possible."""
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
        """End a client's subscription."""
        if connection.subs.get(subscription.sid) is subscription:
            del connection.subs[subscription.sid]
            connection.account.unsubscribe(subscription)
