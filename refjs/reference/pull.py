"""Decides which pull request receives each message, and when a pull request ends.

In a pull request, a client asks for up to ``batch`` messages. A pull request waits in a queue until it has received its
full batch, and then ends without a status message. If a pull request ends before its batch is full, the client receives
a status message. The waiting pull requests receive messages in turn, one message at a time.

The code for consumer pauses and priority policies is at the end of the file, and can be skipped on a first reading.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from refjs.reference.consumer import Consumer, Delivery


@dataclass(eq=False, repr=False)
class PullRequest:
    """A pull request, and everything that its client has received so far (CON-PUL-002)."""

    batch: int = 1
    expires: int = 0
    """How long the pull request waits for messages, or 0 to wait indefinitely."""
    no_wait: bool = False
    min_pending: int = 0
    min_ack_pending: int = 0
    priority: int = 0
    id: str = ""
    """The pin ID of the client, under the ``pinned_client`` policy."""
    deadline: int = 0
    """The time when the pull request expires, or 0 if it never expires.

    ``PullQueue`` sets the deadline when it accepts the request.
    """
    messages: list[Delivery] = field(default_factory=list)
    status: str = ""
    """The status message that ended the request, if any."""

    def remaining(self) -> int:
        """Return the number of messages that the request still asks for. A batch of 0 counts as 1."""
        return max(self.batch, 1) - len(self.messages)

    def __repr__(self) -> str:
        state = self.status or ("waiting" if self.remaining() else "complete")
        return f"<received {[delivery.stream_seq for delivery in self.messages]}, {state}>"


class PullQueue:
    """The waiting pull requests of one consumer, in the order in which they will receive messages."""

    def __init__(self, consumer: Consumer) -> None:
        self.consumer = consumer
        self.requests: list[PullRequest] = []
        self.paused_until = 0
        self.pin_id = ""
        """The ID of the pinned client, or "" if no client is pinned."""
        self.pin_deadline = 0
        self.pins_issued = 0

    def add(self, request: PullRequest, now: int) -> None:
        """Queue a pull request and deliver any available messages, or reject the request with a status message."""
        is_too_large = 0 < self.consumer.config.max_batch < request.batch  # The server checks this before the pin.
        request.status = ("" if is_too_large else self._check_pin(request, now)) or self.check(request)
        if not request.status:
            self.join(request, now)

    def check(self, request: PullRequest) -> str:
        """Return the status that rejects a new pull request, or "" to accept it.

        The checks follow rules CON-PUL-003, CON-PUL-007 and CON-PUL-011.
        """
        config = self.consumer.config
        available = len(self.consumer.undelivered()) + len(self.consumer.redelivery_queue)
        if 0 < config.max_batch < request.batch:
            return f"409 Exceeded MaxRequestBatch of {config.max_batch}"
        if request.no_wait and 0 < available < sum(other.batch - len(other.messages) for other in self.requests):
            return "408 Requests Pending"
        if request.no_wait and not available and not request.expires:
            return "404 No Messages"
        return "409 Exceeded MaxWaiting" if len(self.requests) >= config.max_waiting else ""

    def join(self, request: PullRequest, now: int) -> None:
        """Put an accepted pull request at the back of the queue, and deliver any available messages."""
        request.deadline = now + request.expires if request.expires else 0
        self.requests.append(request)
        self.serve(now)

    def serve(self, now: int, *, woken: bool = True) -> None:
        """End the expired pull requests, deliver the available messages, and then end the ``no_wait`` requests.

        ``woken`` is False if nothing has happened that would make the server look for messages again. ``woken`` affects
        the result only while the consumer is paused (CON-PUL-020) or has a priority policy (CON-DLV-010).
        """
        expired = [request for request in self.requests if 0 < request.deadline <= now]
        for request in expired:
            self.end(request, "408 Request Timeout")  # CON-PUL-006
        pin_expired = bool(self.pin_id) and self.pin_deadline <= now
        if pin_expired:
            self.pin_id = ""
        if self.paused_until <= now:
            resumed, self.paused_until = self.paused_until > 0, 0
            self._deliver(now, woken=woken or resumed or pin_expired or bool(expired))

        # A no_wait request keeps waiting if delivery is blocked by max_ack_pending or by the replay policy
        # (CON-PUL-008). The limit does not block a redelivery, even if the priority policy gives it to nobody.
        is_full = self.consumer.is_full() and (self.paused_until > 0 or not self.consumer.redelivery_queue)
        needs_acks = is_full and not expired and not (woken and self.paused_until)
        blocked = needs_acks or self.consumer.replay_wait_until > now
        for request in list(self.requests):
            # A pull request that has both no_wait and expires waits until its first message arrives.
            if request.no_wait and not blocked and (request.messages or not request.expires):
                self.end(request, "404 No Messages")

    def _deliver(self, now: int, *, woken: bool) -> None:
        """Deliver messages one at a time to the waiting pull requests, in round-robin order (CON-PUL-012)."""
        consumer = self.consumer
        while self.requests and (seq := consumer.next_to_deliver(now)) is not None:
            request = self._choose(now, is_redelivery=seq in consumer.ack_pending)
            if request is None:  # The priority policy excludes every waiting request.
                if woken and seq in consumer.ack_pending:  # CON-DLV-010
                    consumer.redelivery_queue.append(consumer.redelivery_queue.pop(0))
                return
            woken = True
            request.messages.append(consumer.deliver(seq, now))
            self._move_to_back(request)

    def _move_to_back(self, served: PullRequest) -> None:
        """Move a pull request that received a message to the back of the queue, or remove it if its batch is full.

        Rule CON-PUL-005 describes this rotation of the queue. Pull requests that the priority policy skipped also move
        to the back, unless the policy is ``prioritized`` (CON-PRI-008).
        """
        index = self.requests.index(served)
        skipped, rest = self.requests[:index], self.requests[index + 1 :]
        self.requests = skipped + rest if self.consumer.config.priority_policy == "prioritized" else rest + skipped
        if served.remaining():
            self.requests.append(served)

    def end(self, request: PullRequest, status: str) -> None:
        """Remove a pull request from the queue, and send a status message to its client."""
        self.requests.remove(request)
        request.status = status

    def deadlines(self) -> list[int]:
        """Return the times at which the consumer's timers fire. The caller must ignore zeros and past times."""
        times = [*self.consumer.timers().values(), *(request.deadline for request in self.requests)]
        return [*times, self.consumer.replay_wait_until, self.paused_until, self.pin_deadline if self.pin_id else 0]

    def on_time(self, now: int) -> None:
        """Handle the timers that have fired by ``now``."""
        queued = len(self.consumer.redelivery_queue)
        self.consumer.expire_ack_waits(now)
        self.serve(now, woken=len(self.consumer.redelivery_queue) > queued)

    # -- pausing and priority groups ----------------------------------------------------------------------------

    def pause(self, until: int, now: int) -> None:
        """Pause delivery until the time ``until``, or resume delivery if ``until`` is 0.

        The consumer's timers keep running while the consumer is paused (CON-PAU-002). A new pause ends the ``no_wait``
        requests that ``max_ack_pending`` blocks (CON-PUL-020).
        """
        changed, self.paused_until = until != self.paused_until, until
        self.serve(now, woken=changed)

    def unpin(self, now: int) -> None:
        """Unpin the pinned client, so that the next pull request without a pin ID is pinned (CON-PRI-004)."""
        self.pin_id = ""
        self.serve(now)

    def _check_pin(self, request: PullRequest, now: int) -> str:
        """Check the pin ID of a pull request, and return an error status or "" (CON-PRI-003).

        A pull request with the current pin ID extends the pin's timeout. A pull request with a different pin ID is
        rejected.
        """
        if self.pin_id and request.id:
            if request.id != self.pin_id:
                return "423 Nats-Pin-Id mismatch"
            self.pin_deadline = now + self.consumer.config.priority_timeout
        return ""

    def _choose(self, now: int, *, is_redelivery: bool) -> PullRequest | None:
        """Return the request that receives the next message (CON-PRI-002, CON-PRI-003, CON-PRI-007)."""
        match self.consumer.config.priority_policy:
            case "none":
                return self.requests[0]
            case "prioritized":
                return min(self.requests, key=lambda request: request.priority)
            case "overflow":
                backlog = len(self.consumer.undelivered()) + is_redelivery
                return next((request for request in self.requests if self._overflows(request, backlog)), None)
            case "pinned_client":
                return self._choose_pinned(now)

    def _overflows(self, request: PullRequest, backlog: int) -> bool:
        """Return whether a pull request may receive messages under the ``overflow`` priority policy.

        A pull request is eligible if it sets neither ``min_pending`` nor ``min_ack_pending``, or if the consumer has
        reached one of those thresholds.
        """
        if not request.min_pending and not request.min_ack_pending:
            return True
        return 0 < request.min_pending <= backlog or 0 < request.min_ack_pending <= len(self.consumer.ack_pending)

    def _choose_pinned(self, now: int) -> PullRequest | None:
        """Return the pinned client's first pull request.

        If no client is pinned, the client of the first pull request without a pin ID becomes the pinned client.
        """
        for request in list(self.requests):
            if request.id == self.pin_id:
                if not self.pin_id:
                    self.pins_issued += 1
                    self.pin_id = request.id = f"pin-{self.pins_issued}"
                    self.pin_deadline = now + self.consumer.config.priority_timeout
                return request
            if request.id:
                self.end(request, "423 Nats-Wrong-Pin-Id")
        return None
