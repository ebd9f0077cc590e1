"""Repeating pull requests for a consumer's next leader, so that clients do not notice a leader change (CLU-CON-002).

A leader that steps down repeats its own waiting requests. A leader that fails cannot, so every server follows the
requests that it routes for its own clients. It counts the messages and statuses that it passes on to each inbox, and
therefore knows what the client is still waiting for. If the route to the leader closes, it requests that remainder.

When in doubt, a server assumes that the client waits for less. A client recovers from a request that was not repeated,
whereas a message that nobody waits for is not delivered again until ``ack_wait`` has passed.
"""

from collections import deque
from collections.abc import Callable
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.api_json.delivery_requests import decode_pull_request
from refjs.core.broker.broker import Broker
from refjs.core.cluster.groups.logs import ClusterLogs
from refjs.core.cluster.routes.roster import Roster
from refjs.core.consumer.request_queue import PullRequest
from refjs.core.engine.jobs import walk_values
from refjs.core.engine.router import RouteTo
from refjs.core.jetstream.consumers.pull_requests import NEXT, REPEATED, encode_remaining_request, make_waiting_request
from refjs.core.types.digits import parse_u64
from refjs.core.types.message import Message
from refjs.core.types.steps import Steps
from refjs.core.types.units import MILLISECOND, SECOND, Nanos, ServerId, Subject
from refjs.core.wire import headers

ELECTION_WAIT: Final[Nanos] = 2 * SECOND
"""How long a request waits for the next leader before the client gets the status ``409 Leadership Change``."""
_STATUS_WAIT: Final[Nanos] = 30 * SECOND
"""How long an expired request is followed if its final status does not arrive."""
_REQUESTS_MAX: Final = 1_024
"""The number of requests that are followed for one inbox."""

_DEPOSED: Final = headers.build(b"409 Leadership Change", [])
_NOT_FINAL: Final = (b"NATS/1.0 100", b"NATS/1.0 409 Batch Completed")
"""The statuses that end no request. The second one follows the last message of a request."""


@final
class _Inbox:
    """The open pull requests with one reply subject, oldest first. Each is paired with the leader that has it."""

    __slots__ = ("account", "reply", "requests", "stream", "subject")

    def __init__(self, account: Account, subject: Subject, reply: Subject) -> None:
        self.account = account
        self.subject = subject
        self.reply = reply
        self.stream = (account.name, subject[len(NEXT) :].partition(b".")[0])
        self.requests: deque[tuple[PullRequest, str]] = deque()

    def deduct_delivered(self, messages: int, size: int) -> None:
        """Count messages and bytes against the oldest requests.

        A delivery does not say which request it serves. Clients that share an inbox add up their requests too.
        """
        while self.requests and (messages or size):
            request = self.requests[0][0]
            taken = min(messages, request.batch)
            request.batch, messages = request.batch - taken, messages - taken
            taken = min(size, request.bytes_left) if request.bytes_left >= 0 else 0
            request.bytes_left, size = request.bytes_left - taken, size - taken if taken else 0
            if request.batch and request.bytes_left:
                return
            self.requests.popleft()

    def end_request_on_status(self, block: bytes) -> None:
        """Remove the request that the status in the header block ``block`` has ended."""
        messages = parse_u64(headers.get(block, b"Nats-Pending-Messages") or b"") or 0
        size = parse_u64(headers.get(block, b"Nats-Pending-Bytes") or b"") or 0
        if size or messages:
            self.deduct_delivered(0 if size else messages, size)
        elif block == _DEPOSED:
            self.requests.popleft()
        else:  # A leader refuses a request as soon as it arrives.
            self.requests.pop()


@final
class _Orphan:
    """A pull request that waits for the next leader until the time ``until``."""

    __slots__ = ("account", "request", "subject", "until")

    def __init__(self, account: Account, subject: Subject, request: PullRequest, until: Nanos) -> None:
        self.account = account
        self.subject = subject
        self.request = request
        self.until = until


@final
class PullRecovery:
    """The pull requests that this server may have to repeat."""

    def __init__(self, broker: Broker, logs: ClusterLogs, roster: Roster) -> None:
        self._broker = broker
        self._logs = logs
        """Has the cluster's time, which lags behind the broker's in a test server (docs/decisions/0032)."""
        self._roster = roster
        self.inboxes: dict[Subject, _Inbox] = {}
        self._by_stream: dict[tuple[str, bytes], dict[Subject, _Inbox]] = {}
        self.orphans: deque[_Orphan] = deque()
        self.retry_at: Nanos = 0
        """When to look for the orphans' leaders again. The interval grows, because a long wait has many turns."""
        self._orphaned_at: Nanos = 0
        self._last_body = b""
        self._last_demand = decode_pull_request(b"")

    # -- following requests ---------------------------------------------------------------------------------------

    def track_routed_pull_request(self, routed: RouteTo, now: Nanos) -> None:
        """Follow a pull request that this server routes, if it reaches one leader and its replies come back here."""
        message, account = routed.message, self._broker.accounts.get(routed.account)
        if account is None or not message.reply or _servers_serving_pulls(account, message.target) != [routed.peer]:
            return
        inbox = self.inboxes.get(message.reply)
        if inbox is not None and (inbox.account is not account or inbox.subject != message.target):
            self._forget_inbox(inbox)  # The deliveries of two consumers cannot be told apart.
            return
        if message.payload() != self._last_body:
            self._last_body, self._last_demand = message.payload(), decode_pull_request(message.payload())
        if self._last_demand.error or not _is_inbox_routed_via_here(account, message.reply):
            return
        if inbox is None:
            inbox = self.inboxes[message.reply] = _Inbox(account, message.target, message.reply)
            self._by_stream.setdefault(inbox.stream, {})[inbox.reply] = inbox
        request = make_waiting_request(message.reply, self._last_demand, now, ranked=False)
        request.batch = max(request.batch, 1)
        inbox.requests.append((request, routed.peer))
        if len(inbox.requests) > _REQUESTS_MAX:
            inbox.requests.popleft()

    def track_delivery_or_status(self, routed: RouteTo) -> None:
        """Count a message from another server, if it is a delivery or a status for a followed request."""
        message = routed.message
        inbox = self.inboxes.get(message.target)
        if inbox is None or inbox.account.name != routed.account:
            return
        if message.reply:
            inbox.deduct_delivered(1, len(message.subject) + len(message.reply) + len(message.body))
        elif not message.body.startswith(_NOT_FINAL):
            inbox.end_request_on_status(message.headers())
        if not inbox.requests:
            self._forget_inbox(inbox)

    def record_new_leader(self, account: str, stream: bytes, leader: str) -> None:
        """Record that a handover has moved the waiting requests of a stream's consumers to ``leader``."""
        for inbox in list(self._by_stream.get((account, stream), {}).values()):
            inbox.requests = deque([(request, leader) for request, _ in inbox.requests])
            if leader == self._roster.me:
                self._forget_inbox(inbox)

    def drop_stale_requests(self) -> Steps[None]:
        """Stop following the requests that have been abandoned, or that expired long ago."""
        for inbox in walk_values(self.inboxes):
            requests = inbox.requests
            while requests and 0 < requests[0][0].expires < self._logs.now - _STATUS_WAIT:
                requests.popleft()
            if not requests or not _is_inbox_routed_via_here(inbox.account, inbox.reply):
                self._forget_inbox(inbox)
            yield 1

    def _forget_inbox(self, inbox: _Inbox) -> None:
        del self.inboxes[inbox.reply]
        of_stream = self._by_stream[inbox.stream]
        del of_stream[inbox.reply]
        if not of_stream:
            del self._by_stream[inbox.stream]

    # -- repeating requests ---------------------------------------------------------------------------------------

    def requeue_pulls_of_lost_peer(self, server: ServerId, now: Nanos) -> None:
        """Queue the requests that ``server`` was serving, and drop its clients' requests, which it will repeat."""
        for inbox in list(self.inboxes.values()):
            for request, leader in inbox.requests:
                if leader == server:
                    self.queue_until_leader(inbox.account, inbox.subject, request, now)
            inbox.requests = deque([each for each in inbox.requests if each[1] != server])
            if not inbox.requests:
                self._forget_inbox(inbox)
        jetstream = self._broker.jetstream
        if jetstream is not None:
            for streams in jetstream.streams.values():
                for host in streams.hosts.values():
                    for consumer in host.consumers.values():
                        consumer.service.waiting_request_count()  # This drops requests whose inbox has no subscriber.

    def queue_until_leader(self, account: Account, subject: Subject, request: PullRequest, now: Nanos) -> None:
        """Queue the remainder of ``request`` until its consumer has a leader."""
        self.orphans.append(_Orphan(account, subject, request, now + ELECTION_WAIT))
        self.retry_at = self._orphaned_at = now

    def resend_orphaned_pulls(self, is_paused: Callable[[str, Subject], bool]) -> Steps[None]:
        """Repeat the queued requests that have a leader, and end those that have waited too long."""
        now = self._logs.now
        self.retry_at = now + max(MILLISECOND, (now - self._orphaned_at) // 4)
        for _ in range(len(self.orphans)):
            if not self.orphans:
                return
            orphan, now = self.orphans.popleft(), self._logs.now
            account, reply = orphan.account, orphan.request.reply
            leaders = _servers_serving_pulls(account, orphan.subject)
            if is_paused(account.name, orphan.subject):
                orphan.until = max(orphan.until, self.retry_at + ELECTION_WAIT // 2)
                self.orphans.append(orphan)
            elif len(leaders) == 1:
                message = Message(
                    orphan.subject, reply, len(REPEATED), REPEATED + encode_remaining_request(orphan.request, now)
                )
                self._broker.engine.router.queue_server_message(account, message)
            elif leaders or now >= orphan.until:
                self._send_leadership_change_status(orphan)
            else:
                self.orphans.append(orphan)
            yield 1

    def tell_clients_to_pull_again(self) -> None:
        """Tell the clients of all queued requests to pull again, because this server is about to stop."""
        for orphan in self.orphans:
            self._send_leadership_change_status(orphan)
        self.orphans.clear()

    def _send_leadership_change_status(self, orphan: _Orphan) -> None:
        self._broker.engine.router.post(orphan.account, orphan.request.reply, b"", len(_DEPOSED), _DEPOSED)


def _servers_serving_pulls(account: Account, subject: Subject) -> list[str]:
    """Return the servers that serve the pull requests on ``subject``. An empty name stands for this server."""
    members = account.route(subject).plain
    return [each.peer for each in members if each.subject == subject and (each.peer or each.sink is not None)]


def _is_inbox_routed_via_here(account: Account, inbox: Subject) -> bool:
    """Return whether the messages for ``inbox`` pass through this server. Every server has its own link to a hub."""
    route = account.route(inbox)
    if any(not each.peer and (each.link is None or not each.link.to_hub) for each in route.plain):
        return True
    others = route.cross_account
    return others is not None and any(each.answers and each.has_receiver(inbox) for each in others.service_routes)
