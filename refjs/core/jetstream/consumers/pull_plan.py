"""The rules that assign messages to pull requests and that end requests.

``plan`` decides which messages and statuses the waiting pull requests receive, and ``ConsumerHost`` sends them.
``plan`` itself sends no messages and proposes no log entries. ``plan`` changes only the queue of pull requests and the
delay state of a consumer with ``replay_policy="original"``. ``refjs.reference.pull`` is a simpler implementation of the
pull rules, and ``tests/core/jetstream/test_pull_plan.py`` compares the two implementations.

- A paused consumer delivers no messages (CON-PAU-002).
- Redeliveries come before new messages. ``max_ack_pending`` blocks only new messages (see ``delivery_order``).
- Pull requests are served round-robin, or in the order of the priority policy (CON-PUL-012, CON-PRI).
- A pull request loses its turn while the write buffer of its connection is full.
- A pull request is dropped if its inbox has no subscriber (CON-PUL-013) or if its pin ID is outdated.
- If a message exceeds a request's ``max_bytes``, that request ends and the next request is tried (CON-PUL-009).
- If no request can take a redelivery, the message moves to the back of the redelivery queue (CON-DLV-010). The
  redelivery queue is reordered only after a new event, such as the arrival of a pull request or a message.
- A ``no_wait`` request ends when no message is left to send (CON-PUL-007).
- A ``no_wait`` request with ``expires`` keeps waiting until it has received its first message (CON-PUL-008).
- A ``no_wait`` request also keeps waiting while ``max_ack_pending`` blocks delivery. A blocked ``no_wait`` request ends
  when any pull request of the consumer expires or needs a heartbeat. If the consumer is paused, other events, such as a
  new request or message, also end a blocked ``no_wait`` request (CON-PUL-020).
"""

from collections.abc import Callable
from typing import Final, final

from refjs.core.consumer.consumer import Consumer
from refjs.core.consumer.request_queue import UNBOUNDED, PullRequest, RoundRobin, WaitQueue
from refjs.core.jetstream.consumers.delivery import Changes, Decision
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.jetstream.consumers.priority_groups import Pin, PriorityGroups, effective_policy
from refjs.core.types.config import PriorityPolicy
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.message import StoredMessage
from refjs.core.types.rng import Rng
from refjs.core.types.units import Nanos, Subject
from refjs.core.wire import headers

_FEW_REQUESTS: Final = 16
"""A run of messages checks every waiting request, so runs are not used with more requests than this."""


@final
class Waiting:
    """The waiting pull requests of a consumer, together with the priority policy that orders them."""

    def __init__(
        self,
        consumer: Consumer,
        listens: Callable[[Subject], bool],
        rng: Rng,
        *,
        ack_prefix_size: int = 0,
        sizes: Sizes = DEFAULT_SIZES,
    ) -> None:
        self.queue = WaitQueue(sizes)
        self.pin = Pin()
        self.groups: PriorityGroups | None = None
        """The priority policy that selects the next request, or None if the consumer has no priority groups."""
        self.listens = listens
        """A function that returns whether an inbox has a subscriber."""
        self.ack_prefix_size = ack_prefix_size
        """The length in bytes of the fixed prefix of the consumer's ack subjects."""
        self._consumer = consumer
        self._rng = rng

    def apply_priority_policy(self) -> PriorityGroups | None:
        """Switch the request queue to the consumer's current priority policy, and return the priority groups.

        Return None if the consumer has no priority policy.
        """
        policy, groups = effective_policy(self._consumer, self.pin), self.groups
        if policy is PriorityPolicy.NONE:
            if groups is not None:
                self.groups = None
                self.queue.set_serving_order(RoundRobin())
            return None
        if groups is None or groups.policy is not policy:
            self.groups = PriorityGroups(self._consumer, self.queue, self.pin, self._rng)
        return self.groups

    def take_due(self, now: Nanos) -> list[PullRequest]:
        """Return the requests that have expired or need a heartbeat, and remove the expired requests from the queue."""
        due: list[PullRequest] = []
        request = self.queue.take_due(now)
        while request is not None:
            due.append(request)
            if 0 < request.expires <= now:
                self.queue.remove_request(request)
            request = self.queue.take_due(now)
        return due

    def unpin_client(self) -> None:
        """Unpin the pinned client."""
        if self.groups is not None:
            self.groups.release()
        self.pin.name = ""

    def drop_requests_without_interest(self) -> None:
        """Drop the requests whose inbox has no subscriber (CON-PUL-013)."""
        for request in self.queue.all():
            if not self.listens(request.reply):
                self.queue.remove_request(request)


def plan(order: DeliveryOrder, waiting: Waiting, changes: Changes) -> Decision:
    """Decide which messages and statuses to send to the waiting pull requests, given the recent events."""
    decision, queue = Decision(order), waiting.queue
    if len(queue) and not _must_wait_for_next_attempt(order, waiting, changes):
        is_over = _serve(decision, order, waiting)
        if is_over and not order.will_continue_without_client():
            _end_no_wait_requests(decision, order, waiting, changes)
        if (changes.request_due or changes.request_joined) and _must_drop_no_interest_requests(order.consumer, queue):
            waiting.drop_requests_without_interest()
        if (
            order.unserved_redelivery_seq()
            and not order.awaits_drain
            and _should_requeue_redelivery(decision, order, queue, changes)
        ):
            decision.put_back = order.unserved_redelivery_seq()
    return decision


def _must_wait_for_next_attempt(order: DeliveryOrder, waiting: Waiting, changes: Changes) -> bool:
    """Return whether the consumer must wait for a new event before it attempts another delivery (CON-DLV-010).

    A message that has reached ``max_deliver`` can become the first in the redelivery queue, because the message ahead
    of it was acknowledged or moved to the back. nats-server keeps such a message pending until an event, such as a new
    pull request, causes the next delivery attempt.
    """
    if waiting.groups is None or order.paused:
        return False
    consumer = order.consumer
    front = next(consumer.pending.iter_redelivery_queue(), 0)
    return front > 0 and consumer.is_exhausted(front) and not changes.should_retry_redelivery(consumer, order.store)


def _serve(decision: Decision, order: DeliveryOrder, waiting: Waiting) -> bool:
    """Assign messages to the waiting pull requests in turn.

    Return False if the limits of a turn or a full connection have left messages that could be assigned.
    """
    queue, groups = waiting.queue, waiting.groups
    heard: PullRequest | None = None
    tries_runs, skipped = groups is None, 0
    while True:
        message = order.peek() if len(queue) else None
        request = None if message is None else _drop_stale_pulls_and_peek_next(decision, order, waiting, heard)
        if message is None or request is None:
            return True
        if len(decision.messages) >= order.limits.work or order.size >= order.limits.size:
            return False
        if order.is_blocked is not None and order.is_blocked(request.reply):
            order.awaits_drain, skipped = True, skipped + 1
            if skipped >= len(queue) or not queue.skip_next_request():
                return False
            continue
        heard, skipped = request, 0
        size = _size(message, order, waiting) if request.bytes_left >= 0 else 0
        if 0 <= request.bytes_left < size:
            queue.drop_over_byte_limit(request)
            decision.dismissed = True
            decision.after.append((request.reply, status(b"409 Message Size Exceeds MaxBytes", request)))
            continue
        if groups is not None:
            _assign_pin(decision, groups, request, order.now)
        order.take()
        decision.messages.append(message)
        decision.targets.append(request.reply)
        decision.requests.append(request)
        decision.sizes.append(size)
        queue.serve(request, size)
        if request.bytes_left > 0 and not request.waiting:
            decision.after.append((request.reply, status(b"409 Batch Completed", request)))  # CON-PUL-005
        elif request.bytes_left == 0 and request.waiting:
            queue.remove_request(request)
        elif tries_runs and request.batch > order.store.delivery_run:
            tries_runs = _serve_run(decision, order, waiting)


def _serve_run(decision: Decision, order: DeliveryOrder, waiting: Waiting) -> bool:
    """Assign many messages at once, as ``_serve`` would one by one. Return False if the requests do not allow it.

    The last message of a request is left to ``_serve``, which ends the request.
    """
    most, queue = min(order.max_run_length(), order.limits.work - len(decision.messages)), waiting.queue
    if not most or order.size >= order.limits.size:
        return True
    requests = queue.all() if len(queue) <= _FEW_REQUESTS else []
    if not requests or not all(each.bytes_left < 0 and waiting.listens(each.reply) for each in requests):
        return False
    if order.is_blocked is not None and any(order.is_blocked(each.reply) for each in requests):
        return False
    most = min(most, (min([each.batch for each in requests]) - 1) * len(requests))
    if most >= order.store.delivery_run:
        messages = order.take_run(most, order.limits.size - order.size)
        served = queue.serve_in_turn(len(messages))
        decision.messages += messages
        decision.targets += [each.reply for each in served]
        decision.requests += served
        decision.sizes += [0] * len(messages)
    return True


def _drop_stale_pulls_and_peek_next(
    decision: Decision, order: DeliveryOrder, waiting: Waiting, heard: PullRequest | None
) -> PullRequest | None:
    """Return the next pull request whose inbox has a subscriber (CON-PUL-013).

    The caller passes as ``heard`` a pull request whose inbox has already been checked for a subscriber.
    """
    queue, groups = waiting.queue, waiting.groups
    if groups is not None:
        groups.update_backlog_counts(order)
    request = queue.peek_next_request()
    while request is not None and request is not heard and not waiting.listens(request.reply):
        queue.remove_request(request)
        request = queue.peek_next_request()
    if groups is not None:
        for unknown in groups.take_requests_with_stale_pin():
            decision.dismissed = True
            queue.remove_request(unknown)
            decision.before.append((unknown.reply, status(b"423 Nats-Wrong-Pin-Id", unknown)))
    return request


def _assign_pin(decision: Decision, groups: PriorityGroups, request: PullRequest, now: Nanos) -> None:
    """Pin the client of ``request`` if no client is pinned, and record the pin ID for the message (CON-PRI-003)."""
    chosen = groups.pin_client_if_needed(request, now)
    if chosen is not None:
        decision.before.append(chosen)
    decision.pins.append(groups.current_pin_id())


def _should_requeue_redelivery(decision: Decision, order: DeliveryOrder, queue: WaitQueue, changes: Changes) -> bool:
    """Return whether to move a message that no pull request can take to the back of the redelivery queue.

    CON-DLV-010 specifies when the redelivery queue is reordered.
    """
    if decision.messages:
        # If pull requests are still waiting, the redelivery is tried again after the current batch is sent.
        return not len(queue)
    return changes.should_retry_redelivery(order.consumer, order.store)


def _size(message: StoredMessage, order: DeliveryOrder, waiting: Waiting) -> int:
    """Return the number of bytes that a message counts against a request's ``max_bytes`` (CON-PUL-009)."""
    body = as_headers_only(message)[1] if order.consumer.config.headers_only else message.body
    return len(message.subject) + waiting.ack_prefix_size + order.ack_numbers_size() + len(body)


def _should_hold_no_wait_requests(order: DeliveryOrder, changes: Changes) -> bool:
    """Return whether ``no_wait`` requests should keep waiting because ``max_ack_pending`` blocks delivery."""
    if changes.request_due or not order.is_at_max_ack_pending():
        return False
    return not (order.paused and changes.may_enable_delivery(order.consumer, order.store))


def _end_no_wait_requests(decision: Decision, order: DeliveryOrder, waiting: Waiting, changes: Changes) -> None:
    """Send a 404 status to the ``no_wait`` requests that have no reason to keep waiting (CON-PUL-007, CON-PUL-008)."""
    impatient = waiting.queue.no_wait()
    for_acks = bool(impatient) and _should_hold_no_wait_requests(order, changes)
    for request in impatient:
        if for_acks or (request.expires and not request.delivered):
            continue
        waiting.queue.remove_request(request)
        decision.after.append((request.reply, headers.build(b"404 No Messages", [])))


def _must_drop_no_interest_requests(consumer: Consumer, queue: WaitQueue) -> bool:
    """Return whether pull requests whose inbox has no subscriber must be dropped now.

    Abandoned pull requests count toward ``max_waiting`` and can therefore block new requests. An abandoned pull request
    can also make the consumer give up on a message too early, because the consumer checks ``max_deliver`` only while a
    request is waiting.
    """
    config = consumer.config
    return len(queue) >= config.max_waiting or (config.max_deliver > 1 and bool(consumer.deliveries))


def as_headers_only(message: StoredMessage) -> tuple[int, bytes]:
    """Return the header size and the body of a message as a ``headers_only`` consumer delivers it (CON-DLV-005)."""
    size = len(message.body) - message.header_size
    block = headers.with_headers(message.headers(), [(b"Nats-Msg-Size", b"%d" % size)])
    return len(block), block


def status(text: bytes, request: PullRequest) -> bytes:
    """Build a status message that reports the remaining messages and bytes of a pull request (CON-PUL-004)."""
    return headers.build(
        text,
        [
            (b"Nats-Pending-Messages", b"%d" % request.batch),
            (b"Nats-Pending-Bytes", b"%d" % (0 if request.bytes_left == UNBOUNDED else request.bytes_left)),
        ],
    )
