"""Routing of service replies on ``_R_.<prefix>.<token>`` back to the requesting account (PRO-ACC-003).

A singleton response ends after one message. A streamed or chunked response ends with an empty message, unless a
consumer has delivered that message. Any pending response times out if no message arrives within the export's response
threshold.
"""

from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.config import ResponseType
from refjs.core.account.route import ServiceRoute
from refjs.core.broker.imports.reply_interest import RelayedInterest, ReplyWatch
from refjs.core.broker.imports.service_latency import (
    REQUEST_TIMEOUT,
    SERVICE_TIMEOUT,
    UNAVAILABLE,
    LatencyProbe,
    Responder,
)
from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.types.message import Message
from refjs.core.types.units import ConnId, Nanos, Subject

_TOKEN_SIZE: Final = 6
_HASH_SIZE: Final = 8
_ACKS: Final = b"$JS.ACK."


@final
class ExpectedReply:
    """A pending service reply, with its destination and timeout."""

    __slots__ = ("heard", "kind", "owner", "probe", "relayed", "reply", "subject", "threshold", "timer")

    def __init__(self, owner: Account, reply: Subject, kind: ResponseType, threshold: Nanos) -> None:
        self.owner = owner
        """The account that sent the service request.

        ``reply`` is the original reply subject in the requesting account.
        """
        self.reply = reply
        self.kind = kind
        self.threshold = threshold
        self.probe: LatencyProbe | None = None
        self.relayed: RelayedInterest | None = None
        self.subject: Subject = b""
        self.timer: Timer | None = None
        self.heard: Nanos = 0
        """The time of the most recent reply message, or the time of the request if there has been no reply."""


class ServiceReplies:
    """The service reply routes of all accounts, keyed by account name."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._routes: dict[str, ServiceReplyRoute] = {}
        self._measured: dict[ConnId, dict[ExpectedReply, ServiceReplyRoute]] = {}
        self._watches: dict[Account, ReplyWatch] = {}
        self._hash = b""
        self.answering = False
        """Whether the message being routed is a service reply.

        A service reply is never forwarded as a request, even if its subject matches a service import.
        """

    def get_or_create_reply_route(self, account: Account) -> ServiceReplyRoute:
        """Return the route that carries service replies from ``account`` to requesters, creating it if necessary."""
        route = self._routes.get(account.name)
        if route is None:
            prefix = b"_R_.%b." % self._engine.secrets.token(_TOKEN_SIZE)
            route = ServiceReplyRoute(self._engine, self, account, prefix)
            self._routes[account.name] = route
        return route

    def relay_interest(self, exporter: Account, expected: ExpectedReply) -> None:
        """Give a pending reply its own subscription in ``exporter``, which lasts while the requester listens."""
        owner = expected.owner
        route = self._routes.get(owner.name)
        earlier = None if route is None else route.find_pending_reply(expected.reply)
        if earlier is not None and earlier.relayed is None:  # The request has passed another import before this one.
            self.relay_interest(owner, earlier)
        if owner not in self._watches:
            self._watches[owner] = ReplyWatch(owner)
        expected.relayed = RelayedInterest(
            exporter, expected.subject, expected.reply, None if earlier is None else earlier.relayed
        )
        self._watches[owner].add(expected.relayed)

    def stop_relaying_interest(self, expected: ExpectedReply) -> None:
        """End the subscription of a reply that is no longer pending, if it has one."""
        if expected.relayed is not None:
            self._watches[expected.owner].remove(expected.relayed)

    def latency_reply_suffix(self) -> bytes:
        """Return the suffix that is added to a request's reply subject if the request's latency is tracked."""
        self._hash = self._hash or self._engine.rng.token(_HASH_SIZE)
        return b".%b.T" % self._hash

    def track_latency_request(self, expected: ExpectedReply, route: ServiceReplyRoute) -> None:
        """Register a request whose latency is tracked, so that it can be cancelled if the requester disconnects."""
        if expected.probe is not None and expected.probe.requester.connection is not None:
            self._measured.setdefault(expected.probe.requester.connection.id, {})[expected] = route

    def stop_tracking_latency(self, expected: ExpectedReply) -> None:
        """Remove a request from the table of requests whose latency is tracked."""
        if expected.probe is not None and expected.probe.requester.connection is not None:
            conn = expected.probe.requester.connection.id
            waiting = self._measured.get(conn, {})
            waiting.pop(expected, None)
            if not waiting:
                self._measured.pop(conn, None)

    def cancel_requests_of_client(self, conn: ConnId) -> None:
        """Cancel the latency-tracked requests of a client that has disconnected."""
        for expected, route in list(self._measured.get(conn, {}).items()):
            route.abandon_and_report_failure(expected, REQUEST_TIMEOUT)


@final
class ServiceReplyRoute(ServiceRoute):
    """Forwards the replies from one account's exported services to the accounts that sent the requests."""

    answers = True

    def __init__(self, engine: Engine, replies: ServiceReplies, account: Account, prefix: Subject) -> None:
        self._engine = engine
        self._replies = replies
        self._account = account
        self._prefix = prefix
        self._pull_prefix = prefix[:-1] + b"P."
        self._expected: dict[Subject, ExpectedReply] = {}

    @property
    def reply_wildcard(self) -> Subject:
        """The wildcard subject that matches the reply subjects of this route, except those of pull requests."""
        return self._prefix + b">"

    @property
    def pull_wildcard(self) -> Subject:
        """The wildcard subject that matches the reply subjects of pull requests. It must not be advertised."""
        return self._pull_prefix + b">"

    def __len__(self) -> int:
        return len(self._expected)

    def find_pending_reply(self, subject: Subject) -> ExpectedReply | None:
        """Return the reply that is expected on ``subject``, or None."""
        return self._expected.get(subject)

    def expect(self, expected: ExpectedReply, *, is_pull: bool = False) -> Subject:
        """Register a pending reply, and return the subject on which the service should reply."""
        subject = (self._pull_prefix if is_pull else self._prefix) + self._engine.secrets.token(_TOKEN_SIZE)
        if expected.probe is not None:
            subject += self._replies.latency_reply_suffix()
        expected.subject = subject
        expected.heard = self._engine.now
        expected.timer = Timer(_Timeout(self, expected).on_timeout)
        self._expected[subject] = expected
        self._engine.timers.set(expected.timer, self._engine.now + expected.threshold)
        self._replies.track_latency_request(expected, self)
        if is_pull:
            self._replies.relay_interest(self._account, expected)
        return subject

    def record_remote_responder(self, subject: Subject, responder: Responder) -> None:
        """Record the client of another server whose reply on ``subject`` is about to arrive."""
        expected = self._expected.get(subject)
        if expected is not None and expected.probe is not None:
            expected.probe.remote_responder = responder

    def cancel_for_no_responders(self, expected: ExpectedReply) -> None:
        """Cancel a pending reply because the request had no responders."""
        if expected.subject in self._expected:
            self.abandon_and_report_failure(expected, UNAVAILABLE)

    def abandon_and_report_failure(self, expected: ExpectedReply, status: int) -> None:
        """Stop waiting for a service reply, and publish a metric with ``status`` if latency tracking is enabled."""
        self._remove_pending_reply(expected)
        if expected.probe is not None:
            expected.probe.publish_failure(status)

    def _remove_pending_reply(self, expected: ExpectedReply) -> None:
        del self._expected[expected.subject]
        self._replies.stop_tracking_latency(expected)
        self._replies.stop_relaying_interest(expected)
        assert expected.timer is not None, "a pending reply must have a timer"
        self._engine.timers.cancel_and_release(expected.timer)

    def expire_pending_reply(self, expected: ExpectedReply) -> None:
        """Stop waiting for a service reply if no message has arrived within the export's response threshold.

        If a message did arrive within the response threshold, the reply timer is restarted [observed 2.15.1].
        """
        now = self._engine.now
        if now - expected.heard >= expected.threshold:
            self.abandon_and_report_failure(expected, SERVICE_TIMEOUT)
        elif expected.timer is not None:
            self._engine.timers.set(expected.timer, now + expected.threshold)

    def has_receiver(self, target: Subject) -> bool:
        expected = self._expected.get(target)
        return expected is not None and expected.owner.has_interest(expected.reply)

    def forward_message(self, message: Message) -> bool:
        expected = self._expected.get(message.target)
        if expected is None:
            return False
        is_last = not message.body and not message.reply.startswith(_ACKS)
        if expected.kind is ResponseType.SINGLETON or is_last:
            self._remove_pending_reply(expected)
        else:
            expected.heard = self._engine.now
        if expected.probe is not None:
            expected.probe.publish_latency(message.origin)
        owner = expected.owner
        reply = message.reply
        if reply and not reply.startswith(_ACKS):
            back = ExpectedReply(self._account, reply, expected.kind, expected.threshold)
            reply = self._replies.get_or_create_reply_route(owner).expect(back)
        there = expected.reply
        if owner.mappings is not None:
            there = owner.mappings.map_subject(there, self._engine.rng)
        answer = message.with_routing_subject(there)
        answer.reply = reply
        before, self._replies.answering = self._replies.answering, True
        received = self._engine.router.publish(owner, answer)
        self._replies.answering = before
        return received


@final
class _Timeout:
    """The timer callback that checks whether a pending reply has timed out."""

    def __init__(self, route: ServiceReplyRoute, expected: ExpectedReply) -> None:
        self._route = route
        self._expected = expected

    def on_timeout(self, now: Nanos) -> None:
        self._route.expire_pending_reply(self._expected)
