"""The life cycle of pull requests: validation, queueing, heartbeats and expiry (CON-PUL).

The module ``pull_plan`` decides which message each request receives.
"""

import json
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.api_json.delivery_requests import PullDemand
from refjs.core.consumer.consumer import SHORTEST_WAIT_NS, Consumer
from refjs.core.consumer.request_queue import UNBOUNDED, PullRequest
from refjs.core.engine.engine import Engine
from refjs.core.jetstream.consumers.advisories import Advisories
from refjs.core.jetstream.consumers.delivery import Changes, Decision, DeliveryService, idle_heartbeat
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.jetstream.consumers.priority_groups import Pin, priority_options_of
from refjs.core.jetstream.consumers.pull_plan import Waiting, plan, status
from refjs.core.jetstream.consumers.reply_subjects import ACK, outgoing_prefix
from refjs.core.types.config import ConsumerConfig, PriorityPolicy
from refjs.core.types.message import Message, StoredMessage
from refjs.core.types.records import PinnedClient
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import SECOND, Nanos, Subject
from refjs.core.wire import headers

NEXT: Final = b"$JS.API.CONSUMER.MSG.NEXT."
REPEATED: Final = headers.build(b"", [(b"Refjs-Repeated", b"1")])
"""The header block of a pull request that is repeated after a leader change (``cluster.clients.pull_recovery``)."""
_PRIORITY_MAX: Final = 9


def pull_subject(stream: str, consumer: str) -> Subject:
    """Return the subject on which a consumer receives pull requests."""
    return NEXT + f"{stream}.{consumer}".encode()


def make_waiting_request(reply: Subject, demand: PullDemand, now: Nanos, *, ranked: bool) -> PullRequest:
    """Return the waiting request for a valid pull request that arrives at ``now``."""
    return PullRequest(
        reply,
        demand.batch,
        # A pull request with a negative ``expires`` value expires immediately.
        expires=max(now + demand.expires, 1) if demand.expires else 0,
        no_wait=demand.no_wait,
        bytes_left=demand.max_bytes or UNBOUNDED,
        heartbeat=max(demand.idle_heartbeat, SHORTEST_WAIT_NS) if demand.idle_heartbeat > 0 else 0,
        now=now,
        priority_options=priority_options_of(demand),
        ranked=ranked,
    )


def encode_remaining_request(request: PullRequest, now: Nanos) -> bytes:
    """Return the body of a pull request for what ``request`` is still waiting for."""
    options = request.priority_options
    expires = (request.expires - now or -1) if request.expires else 0
    fields: dict[str, object] = {
        "expires": expires,
        "max_bytes": max(request.bytes_left, 0),
        "no_wait": request.no_wait,
        # A heartbeat may take at most half of the time, and a client tolerates two intervals of silence.
        "idle_heartbeat": request.heartbeat if 2 * request.heartbeat <= expires else 0,
        "group": options.group,
        "min_pending": options.min_pending,
        "min_ack_pending": options.min_ack_pending,
        "id": options.pin,
        "priority": options.priority if options.group else 0,
    }
    given = {name: value for name, value in fields.items() if value}
    # A bare number is the only form that a consumer with priority groups accepts without a group.
    return json.dumps({"batch": request.batch, **given}).encode() if given else b"%d" % request.batch


def refusal_of(demand: PullDemand, config: ConsumerConfig) -> bytes:
    """Return the status that rejects an invalid pull request, or empty bytes if the request is valid.

    CON-PUL-003 and CON-PRI-001 define the order of the checks.
    """
    if demand.error:
        return b"400 Bad Request - %b" % demand.error.encode()
    if 0 < config.max_batch < demand.batch:
        return b"409 Exceeded MaxRequestBatch of %d" % config.max_batch
    if 0 < config.max_expires < demand.expires:
        return b"409 Exceeded MaxRequestExpires of %b" % format_duration(config.max_expires).encode()
    if 0 < config.max_bytes < demand.max_bytes:
        return b"409 Exceeded MaxRequestMaxBytes of %d" % config.max_bytes
    reason = _find_priority_conflict(demand, config) if demand.is_json else ""
    return b"400 Bad Request - %b" % reason.encode() if reason else b""


def _find_priority_conflict(demand: PullDemand, config: ConsumerConfig) -> str:
    """Return why a request conflicts with the consumer's priority policy, or an empty string (CON-PRI-001)."""
    policy = config.priority_policy
    if (demand.min_pending or demand.min_ack_pending) and policy is not PriorityPolicy.OVERFLOW:
        return "Not a Overflow Priority consumer"
    if demand.id and policy is not PriorityPolicy.PINNED_CLIENT:
        return "Not a Pinned Client Priority consumer"
    if not 0 <= demand.priority <= _PRIORITY_MAX:
        return f"Priority must be between 0 and {_PRIORITY_MAX}"
    if policy is PriorityPolicy.NONE:
        return ""
    if not demand.group:
        return "Priority Group missing"
    return "" if demand.group in config.priority_groups else "Invalid Priority Group"


@final
class PullRequests(DeliveryService):
    """The delivery service of a pull consumer."""

    def __init__(self, engine: Engine, account: Account, stream: str, consumer: Consumer, changes: Changes) -> None:
        self._engine = engine
        self._account = account
        self._stream = stream
        self._consumer = consumer
        self._changes = changes
        self._advisories = Advisories(engine, account, stream)
        self._waiting = Waiting(consumer, account.has_interest, engine.rng, sizes=engine.options.sizes)
        self.update_ack_subject_format(stream)
        self._queue = self._waiting.queue
        self.pin = self._waiting.pin
        self._last_move: Nanos = 0
        """The last time that a pull request was queued or received a message."""
        self.last_valid_request: Nanos = 0
        """When the latest valid request arrived. An invalid request does not count as activity (CON-INA-001)."""

    def update_ack_subject_format(self, stream: str) -> None:
        prefix = outgoing_prefix(ACK, self._engine.options, self._account.name, stream, self._consumer.name)
        self._waiting.ack_prefix_size = len(prefix)

    # -- accepting requests -------------------------------------------------------------------------------------

    def add_request(self, reply: Subject, demand: PullDemand) -> bool:
        """Queue a pull request, or reject it with a status (CON-PUL-003).

        Return whether the request was queued and can wait for messages.
        """
        refusal = refusal_of(demand, self._consumer.config)
        if refusal:
            self._send_status(reply, headers.build(refusal, []))
            return False
        groups = self._waiting.apply_priority_policy()
        if groups is not None and groups.has_wrong_pin(demand, self._engine.now):
            self._send_status(reply, headers.build(b"423 Nats-Pin-Id mismatch", []))
            return False
        self.last_valid_request = self._engine.now
        if demand.no_wait:
            refusal = self._choose_no_wait_rejection(demand)
            if refusal:
                self._send_status(reply, headers.build(refusal, []))
                return False
        if len(self._queue) >= self._consumer.config.max_waiting and self._engine.now - self._last_move >= SECOND:
            self._waiting.drop_requests_without_interest()
        if len(self._queue) >= self._consumer.config.max_waiting:
            if not (demand.idle_heartbeat and self._engine.profile.max_waiting_heartbeat_silent):
                self._send_status(reply, headers.build(b"409 Exceeded MaxWaiting", []))
            return False
        now = self._last_move = self._engine.now
        is_ranked = self._consumer.config.priority_policy is PriorityPolicy.PRIORITIZED
        self._queue.add(make_waiting_request(reply, demand, now, ranked=is_ranked))
        self._changes.request_joined = True
        return demand.expires != 0 or not demand.no_wait

    def _choose_no_wait_rejection(self, demand: PullDemand) -> bytes:
        """Return the status that rejects a ``no_wait`` request, or empty bytes (CON-PUL-007).

        A ``no_wait`` request without ``expires`` is rejected if no message is available. If some messages are
        available, a ``no_wait`` request is rejected when earlier requests are already waiting for more messages than
        that.
        """
        there = self._consumer.num_pending + self._consumer.pending.redelivery_queue_length() + len(self.repeats)
        if self._queue.wanted > there > 0:
            self._waiting.drop_requests_without_interest()
        if there:
            return b"408 Requests Pending" if self._queue.wanted > there else b""
        return b"" if demand.expires else b"404 No Messages"

    # -- serving ------------------------------------------------------------------------------------------------

    def decide(self, order: DeliveryOrder) -> Decision:
        due = self._end_expired_requests()
        if self.pin.name and self.pin.until <= self._engine.now:
            self._unpin_client(self.pin.group, "timeout")
            self._changes.pin_over = True
        self._waiting.apply_priority_policy()
        decision = plan(order, self._waiting, self._changes)
        for said in decision.before:
            if isinstance(said, PinnedClient):
                self._advisories.publish_pinned(self._consumer.name, said.group, said.pin)
            else:
                self._send_status(*said)
        if decision.messages:
            self._last_move = self._engine.now
        if due:
            self._send_heartbeats(due)
        return decision

    def _end_expired_requests(self) -> list[PullRequest]:
        """Send status 408 to the expired pull requests, and return all requests that expired or need a heartbeat."""
        due = self._waiting.take_due(self._engine.now)
        for request in due:
            self._changes.request_due = True
            if not request.waiting:
                self._send_status(request.reply, status(b"408 Request Timeout", request))
        return due

    def _send_heartbeats(self, due: list[PullRequest]) -> None:
        """Send an idle heartbeat to each request in ``due`` that is still waiting (CON-PUL-010)."""
        for request in due:
            if request.waiting:
                self._queue.schedule_heartbeat(request, self._engine.now)
                self.send_early_heartbeat(request.reply)

    def send(self, stored: list[StoredMessage], outgoing: list[Message]) -> None:
        start, target = 0, outgoing[0].target if outgoing else b""
        for at, message in enumerate(outgoing):
            if message.target != target:
                self._send_run(outgoing[start:at])
                start, target = at, message.target
        if outgoing:
            self._send_run(outgoing[start:] if start else outgoing)

    def _send_run(self, messages: list[Message]) -> None:
        self._engine.router.queue_run(self._account, messages, self._stream)
        self._queue.postpone_heartbeats(messages[0].target, self._engine.now)

    def give_back(self, decision: Decision, position: int) -> None:
        request = decision.requests[position]
        if not 0 < request.expires <= self._engine.now:
            self._queue.give_back(request, decision.sizes[position])

    def next_deadline(self) -> Nanos | None:
        waiting = self._queue.next_deadline()
        pinned = self.pin.until if self.pin.name else None
        return min(waiting, pinned) if waiting is not None and pinned is not None else waiting or pinned

    def has_no_waiting_requests(self) -> bool:
        return not len(self._queue)

    def active(self) -> bool:
        return any(self._account.has_interest(request.reply) for request in self._queue.all())

    def unpin_by_admin_request(self, group: str) -> None:
        """Unpin the pinned client at an administrator's request (CON-PRI-004)."""
        if self._waiting.apply_priority_policy() is not None:
            self._unpin_client(group, "admin")

    def _unpin_client(self, group: str, reason: str) -> None:
        """Unpin the pinned client, and publish an advisory with the reason."""
        self._waiting.unpin_client()
        self._advisories.publish_unpinned(self._consumer.name, group, reason)

    def pinned(self) -> PinnedClient | None:
        groups = self._waiting.apply_priority_policy()
        if groups is None or self._consumer.config.priority_policy is PriorityPolicy.NONE:
            return None
        return groups.state()

    def waiting_request_count(self) -> int:
        self._waiting.drop_requests_without_interest()
        self._changes.anything = True
        return len(self._queue)

    def pop_all_requests(self) -> list[PullRequest]:
        """Remove and return the waiting requests, which a handover sends to the next leader."""
        self._waiting.drop_requests_without_interest()
        return self._queue.pop_all_requests()

    def adopt_previous_leader_pin(self, pin: Pin) -> None:
        """Keep the client pinned that the previous leader had pinned, unless this leader has pinned another one."""
        if not self.pin.name:
            self.pin.name, self.pin.group, self.pin.since, self.pin.until = pin.name, pin.group, pin.since, pin.until
            self._waiting.groups = None  # The next use orders the requests for the new pin.

    def send_early_heartbeat(self, reply: Subject) -> None:
        """Send an idle heartbeat that is not due yet."""
        self._send_status(reply, idle_heartbeat(self._consumer, self.scanned))

    def notify_shutdown(self) -> None:
        last = {request.reply: request for request in self._queue.pop_all_requests()}
        for reply, request in last.items():
            self._send_status(reply, status(b"409 Server Shutdown", request))

    def close(self, reason: str) -> None:
        for request in self._queue.pop_all_requests():
            self._send_status(request.reply, headers.build(b"409 %b" % reason.encode(), []))

    def _send_status(self, reply: Subject, block: bytes) -> None:
        self._engine.router.queue_server_message(self._account, Message(reply, b"", len(block), block), self._stream)
