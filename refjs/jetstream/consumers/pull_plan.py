"""Which message goes to which pull request, which is put back, and which requests are sent away.

``plan`` decides for one look, and the consumer's host carries it out.  It reads the consumer and the stream, says and
proposes nothing, and changes only the requests that wait, for they are served, and the pace of an original replay.
``refjs.models.pull_model`` has the same rules as plain lists, and ``tests/properties/test_pull_plan.py`` compares them.

1. Under a pause nothing goes out (CON-PAU-002).
2. What is due again goes before what is new, which waits for acks at ``max_ack_pending`` (``delivery_order``).
3. A message goes to the request whose turn it is: round-robin, or by the priority policy (CON-PUL-012, CON-PRI).
4. A request loses its turn where its inbox has no listener, or it names a client that is pinned no more (CON-PUL-013).
5. A request for which the message is too large is sent away, and the next one is asked (CON-PUL-009).
6. A message that is due again, and that no request may have, goes behind the others that are due (CON-DLV-010),
7. but only once something has changed since the last look.
8. Where nothing is left to send, requests that do not wait are sent away (CON-PUL-007), but not one with a time
9. that got nothing yet, nor any while only open acks stand in the way (CON-PUL-008):
10. these wait until a request is due or, under a pause, until anything has changed (CON-PUL-020).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from refjs.consumer.consumer import Consumer
from refjs.consumer.request_queue import UNBOUNDED, PullRequest, RoundRobin, WaitQueue
from refjs.jetstream.consumers.delivery import Changes, Decision
from refjs.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.jetstream.consumers.priority_groups import Pin, PriorityGroups, policy_of
from refjs.types.config import PriorityPolicy
from refjs.types.message import StoredMessage
from refjs.types.rng import Rng
from refjs.types.units import Nanos, Subject
from refjs.wire import headers

_BATCH_MAX: Final = 1000


@final
class Waiting:
    """The requests that wait for a consumer's messages, and by which rules they are served."""

    def __init__(
        self,
        consumer: Consumer,
        listens: Callable[[Subject], bool],
        rng: Rng,
        *,
        ack_prefix_size: int = 0,
    ) -> None:
        self.queue = WaitQueue()
        self.pin = Pin()
        self.groups: PriorityGroups | None = None
        """Says whose turn it is, where the consumer has priority groups."""
        self.listens = listens
        """Tells whether an inbox has a listener."""
        self.ack_prefix_size = ack_prefix_size
        """How many bytes an ack subject has before its numbers."""
        self._consumer = consumer
        self._rng = rng

    def follow_policy(self) -> PriorityGroups | None:
        """Serve by the priority policy that the consumer has now; return its groups, None where it has none."""
        policy, groups = policy_of(self._consumer, self.pin), self.groups
        if policy is PriorityPolicy.NONE:
            if groups is not None:
                self.groups = None
                self.queue.order(RoundRobin())
            return None
        if groups is None or groups.policy is not policy:
            self.groups = PriorityGroups(self._consumer, self.queue, self.pin, self._rng)
        return self.groups

    def take_due(self, now: Nanos) -> list[PullRequest]:
        """Return the requests whose heartbeat or end is due; those whose time is over do not wait any more."""
        due: list[PullRequest] = []
        request = self.queue.take_due(now)
        while request is not None:
            due.append(request)
            if 0 < request.expires <= now:
                self.queue.drop(request)
            request = self.queue.take_due(now)
        return due

    def unpin(self) -> None:
        """Pin no client any more."""
        if self.groups is not None:
            self.groups.release()
        self.pin.name = ""

    def drop_abandoned(self) -> None:
        """Forget the requests whose inbox has no listener (CON-PUL-013)."""
        for request in self.queue.all():
            if not self.listens(request.reply):
                self.queue.drop(request)


def plan(order: DeliveryOrder, waiting: Waiting, changes: Changes) -> Decision:
    """Decide what goes to the requests that wait, given the ``changes`` since the last look."""
    decision, queue = Decision(order), waiting.queue
    if len(queue):
        is_over = _serve(decision, order, waiting)
        if is_over and not order.will_go_on():
            _end_no_wait_requests(decision, order, waiting, changes)
        if (changes.request_due or changes.request_joined) and _needs_room(order.consumer, queue):
            waiting.drop_abandoned()
        if order.refused() and _goes_back(decision, order, queue, changes):
            decision.put_back = order.refused()
    return decision


def _serve(decision: Decision, order: DeliveryOrder, waiting: Waiting) -> bool:
    """Give each request in turn a message; return whether no message is left, or no request that may have the next."""
    queue, groups = waiting.queue, waiting.groups
    heard: PullRequest | None = None
    while True:
        message = order.peek() if len(queue) else None
        request = None if message is None else _whose_turn(decision, order, waiting, heard)
        if message is None or request is None:
            return True
        if len(decision.messages) == _BATCH_MAX:
            return False
        heard = request
        size = _size(message, order, waiting) if request.bytes_left >= 0 else 0
        if 0 <= request.bytes_left < size:
            queue.refuse(request)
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
            decision.after.append((request.reply, status(b"409 Batch Completed", request)))  # (CON-PUL-005)
        elif request.bytes_left == 0 and request.waiting:
            queue.drop(request)


def _whose_turn(
    decision: Decision, order: DeliveryOrder, waiting: Waiting, heard: PullRequest | None
) -> PullRequest | None:
    """Return the request that is next; ``heard`` is known to have a listener (CON-PUL-013)."""
    queue, groups = waiting.queue, waiting.groups
    if groups is not None:
        groups.look(order)
    request = queue.head()
    while request is not None and request is not heard and not waiting.listens(request.reply):
        queue.drop(request)
        request = queue.head()
    if groups is not None:
        for unknown in groups.take_unpinned_requests():
            decision.dismissed = True
            queue.drop(unknown)
            decision.before.append((unknown.reply, status(b"423 Nats-Wrong-Pin-Id", unknown)))
    return request


def _assign_pin(decision: Decision, groups: PriorityGroups, request: PullRequest, now: Nanos) -> None:
    """Pin the client of ``request`` where none is pinned, and let the next message say which one is (CON-PRI-003)."""
    chosen = groups.choose_pinned(request, now)
    if chosen is not None:
        decision.before.append(chosen)
    decision.pins.append(groups.pinned_name())


def _goes_back(decision: Decision, order: DeliveryOrder, queue: WaitQueue, changes: Changes) -> bool:
    """Tell whether the message that no request may have goes behind the others that are due (CON-DLV-010)."""
    if decision.messages:
        return not len(queue)  # else the next look, right after this delivery, finds it again
    return changes.are_any(order.consumer, order.store)


def _size(message: StoredMessage, order: DeliveryOrder, waiting: Waiting) -> int:
    """Return what a message counts against a request's ``max_bytes`` (CON-PUL-009)."""
    body = without_payload(message)[1] if order.consumer.config.headers_only else message.body
    return len(message.subject) + waiting.ack_prefix_size + order.ack_numbers_size() + len(body)


def _may_wait_for_acks(order: DeliveryOrder, changes: Changes) -> bool:
    """Tell whether only open acks stand in the way, and nothing has happened that ends the wait for them."""
    if changes.request_due or not order.is_full():
        return False
    return not (order.paused and changes.any_relevant(order.consumer, order.store))


def _end_no_wait_requests(decision: Decision, order: DeliveryOrder, waiting: Waiting, changes: Changes) -> None:
    """Answer the requests that do not wait for messages, or not any longer (CON-PUL-007, CON-PUL-008)."""
    impatient = waiting.queue.no_wait()
    for_acks = bool(impatient) and _may_wait_for_acks(order, changes)
    for request in impatient:
        if for_acks or (request.expires and not request.delivered):
            continue
        waiting.queue.drop(request)
        decision.after.append((request.reply, headers.build(b"404 No Messages", [])))


def _needs_room(consumer: Consumer, queue: WaitQueue) -> bool:
    """Tell whether deserted requests matter now: to those that come, and to messages that only a request gives up."""
    config = consumer.config
    return len(queue) >= config.max_waiting or (config.max_deliver > 1 and bool(consumer.deliveries))


def without_payload(message: StoredMessage) -> tuple[int, bytes]:
    """Return the header size and the body with which a message goes out where only headers do (CON-DLV-005)."""
    size = len(message.body) - message.header_size
    block = headers.with_headers(message.headers(), [(b"Nats-Msg-Size", b"%d" % size)])
    return len(block), block


def status(text: bytes, request: PullRequest) -> bytes:
    """Return a status that says how much of the request is left open (CON-PUL-004)."""
    return headers.build(
        text,
        [
            (b"Nats-Pending-Messages", b"%d" % request.batch),
            (b"Nats-Pending-Bytes", b"%d" % (0 if request.bytes_left == UNBOUNDED else request.bytes_left)),
        ],
    )
