"""Decides which pull request receives each message, and when a pull request ends.

In a pull request, a client asks for up to ``batch`` messages. A pull request waits in a queue until it has received its
full batch, and then ends without a status message. If a pull request ends before its batch is full, the client receives
a status message. The waiting pull requests receive messages in turn, one message at a time.

The code for consumer pauses and priority policies is at the end of the file, and can be skipped on a first reading.
"""

from dataclasses import dataclass, field

from refjs.reference.consumer import Consumer, Delivery, SequencePair
from refjs.reference.message import Message
from refjs.reference.time_text import format_duration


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
    max_bytes: int = 0
    idle_heartbeat: int = 0
    group: str | None = ""
    """The request's priority group, or None if its body is only a number."""
    contents: list[Message] = field(default_factory=list)
    """The subject, headers and payload of each delivery in ``messages`` (CON-PUL-001)."""
    received_bytes: int = 0
    heartbeats: list[SequencePair] = field(default_factory=list)
    """The position that each idle heartbeat has reported."""
    next_heartbeat: int = 0

    def remaining(self) -> int:
        """Return the number of messages that the request still asks for. A batch of 0 counts as 1."""
        return max(self.batch, 1) - len(self.messages)

    def report_unused(self) -> tuple[int, int]:
        """Return the numbers of messages and bytes that a final status reports as pending (CON-PUL-004)."""
        counted_bytes = self.received_bytes if self.max_bytes > 0 else 0
        return self.batch - len(self.messages), self.max_bytes - counted_bytes

    def was_dismissed(self) -> bool:
        """Return whether the request has a status that the server sends only after it has found a message for it."""
        return self.status in ("423 Nats-Wrong-Pin-Id", "409 Message Size Exceeds MaxBytes")

    def is_complete(self) -> bool:
        """Return whether the request has received its whole batch, or exactly its ``max_bytes``."""
        return not self.remaining() or 0 < self.max_bytes == self.received_bytes

    def __repr__(self) -> str:
        state = self.status or ("complete" if self.is_complete() else "waiting")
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
        self.idle_since = 0
        """The start of the time that counts towards ``inactive_threshold``."""

    def has_client(self) -> bool:
        """Return whether a client is waiting for messages."""
        return bool(self.requests)

    def add(self, request: PullRequest, now: int) -> None:
        """Queue a pull request and deliver any available messages, or reject the request with a status message."""
        request.status = self._check_request_fields(request) or self._check_and_renew_pin(request, now)
        if not request.status:
            self.idle_since = now  # Only a valid request counts as activity (CON-INA-001).
            request.status = self.check(request)
        if request.status == "409 Exceeded MaxWaiting" and request.idle_heartbeat:
            request.status = ""  # The server drops the request, and the client notices the missing heartbeats.
        elif not request.status:
            self.join(request, now)

    def _check_request_fields(self, request: PullRequest) -> str:
        """Return the status that rejects a request whatever the consumer's state is, or "" (CON-PUL-015)."""
        config = self.consumer.config
        if request.idle_heartbeat > max(request.expires, 0) // 2:
            return "400 Bad Request - heartbeat value too large"
        if 0 < config.max_batch < request.batch:
            return f"409 Exceeded MaxRequestBatch of {config.max_batch}"
        if 0 < config.max_expires < request.expires:
            return f"409 Exceeded MaxRequestExpires of {format_duration(config.max_expires)}"
        if 0 < config.max_bytes < request.max_bytes:
            return f"409 Exceeded MaxRequestMaxBytes of {config.max_bytes}"
        return self._check_priority_fields(request)

    def check(self, request: PullRequest) -> str:
        """Return the status that rejects a new pull request, or "" to accept it.

        The checks follow rules CON-PUL-003, CON-PUL-007 and CON-PUL-011.
        """
        config = self.consumer.config
        available = len(self.consumer.undelivered()) + len(self.consumer.redelivery_queue)
        if status := self._check_request_fields(request):
            return status
        if request.no_wait and 0 < available < sum(other.batch - len(other.messages) for other in self.requests):
            return "408 Requests Pending"
        if request.no_wait and not available and not request.expires:
            return "404 No Messages"
        return "409 Exceeded MaxWaiting" if len(self.requests) >= config.waiting_limit() else ""

    def join(self, request: PullRequest, now: int) -> None:
        """Put an accepted pull request at the back of the queue, and deliver any available messages."""
        request.deadline = now + request.expires if request.expires else 0
        request.next_heartbeat = now + request.idle_heartbeat if request.idle_heartbeat > 0 else 0
        self.requests.append(request)
        self.serve(now)

    def serve(self, now: int, *, woken: bool = True) -> None:
        """End the expired pull requests, deliver the available messages, and then end the ``no_wait`` requests.

        ``woken`` is False if nothing has happened that would make the server look for messages again. ``woken`` affects
        the result only while the consumer is paused (CON-PUL-020) or has a priority policy (CON-DLV-010).
        """
        expired = [request for request in self.requests if request.expires and request.deadline <= now]
        is_due = bool(expired) or any(0 < request.next_heartbeat <= now for request in self.requests)
        for request in expired:
            self.end(request, "408 Request Timeout")  # CON-PUL-006
        pin_expired = bool(self.pin_id) and self.pin_deadline <= now
        if pin_expired:
            self.pin_id = ""
        if self.paused_until <= now:
            resumed, self.paused_until = self.paused_until > 0, 0
            self._deliver_messages(now, woken=woken or resumed or pin_expired or is_due)

        # A no_wait request keeps waiting if delivery is blocked by max_ack_pending or by the replay policy
        # (CON-PUL-008). The limit does not block a redelivery, even if the priority policy gives it to nobody.
        is_full = self.consumer.is_full() and (self.paused_until > 0 or not self.consumer.redelivery_queue)
        needs_acks = is_full and not is_due and not (woken and self.paused_until)
        blocked = needs_acks or self.consumer.replay_wait_until > now
        for request in list(self.requests):
            # A pull request that has both no_wait and expires waits until its first message arrives.
            if request.no_wait and not blocked and (request.messages or not request.expires):
                self.end(request, "404 No Messages")
            elif 0 < request.next_heartbeat <= now:  # CON-PUL-010
                request.heartbeats.append(self.consumer.delivered)
                request.next_heartbeat = now + request.idle_heartbeat

    def _deliver_messages(self, now: int, *, woken: bool) -> None:
        """Deliver messages one at a time to the waiting pull requests, in round-robin order (CON-PUL-012)."""
        consumer = self.consumer
        queued = consumer.redelivery_queue if consumer.config.priority_policy != "none" else []
        if not woken and queued and consumer.has_reached_max_deliver(queued[0]):
            return  # The server gives up on this message only at its next delivery attempt (CON-DLV-010).
        while self.requests and (seq := consumer.next_to_deliver(now)) is not None:
            request = self._choose_request(is_redelivery=seq in consumer.ack_pending)
            if request is None:  # The priority policy excludes every waiting request.
                if woken and seq in consumer.ack_pending:  # CON-DLV-010
                    consumer.redelivery_queue.append(consumer.redelivery_queue.pop(0))
                return
            woken, size = True, consumer.measure_delivery(seq)
            if 0 < request.max_bytes < request.received_bytes + size:  # CON-PUL-009
                self._end_request_over_max_bytes(request)
                if not self.requests and seq in consumer.ack_pending:  # CON-DLV-010
                    consumer.redelivery_queue.append(consumer.redelivery_queue.pop(0))
                continue
            request.contents.append(self._pin_client_and_add_header(request, consumer.read_content(seq), now))
            request.messages.append(consumer.deliver(seq, now))
            request.received_bytes += size
            request.next_heartbeat = now + request.idle_heartbeat if request.next_heartbeat else 0
            self._move_served_request_to_back(request)
            if request.is_complete():  # CON-PUL-005
                self.end(request, "409 Batch Completed" if request.received_bytes < request.max_bytes else "")

    def _move_served_request_to_back(self, served: PullRequest) -> None:
        """Move a pull request that has had its turn to the back of the queue.

        Pull requests that the priority policy skipped also move to the back, unless the policy is ``prioritized``
        (CON-PRI-008).
        """
        index = self.requests.index(served)
        skipped, rest = self.requests[:index], self.requests[index + 1 :]
        is_ranked = self.consumer.config.priority_policy == "prioritized"
        self.requests = [*skipped, *rest, served] if is_ranked else [*rest, *skipped, served]

    def _end_request_over_max_bytes(self, request: PullRequest) -> None:
        """End a request for which the next message is too large. The message goes to another request."""
        was_last = request is self.requests[-1] and self.consumer.config.priority_policy != "prioritized"
        self.end(request, "409 Message Size Exceeds MaxBytes")
        if was_last:  # CON-PRI-009
            self.requests = self.requests[1:] + self.requests[:1]

    def end(self, request: PullRequest, status: str) -> None:
        """Remove a pull request from the queue, and send a status message to its client."""
        self.requests.remove(request)
        request.status = status

    def end_all(self, status: str) -> None:
        """End every waiting request."""
        for request in list(self.requests):
            self.end(request, status)

    def deadlines(self) -> list[int]:
        """Return the times at which the consumer's timers fire. The caller must ignore zeros and past times."""
        times = [*self.consumer.timers().values(), *(request.deadline for request in self.requests)]
        times += [request.next_heartbeat for request in self.requests]
        return [*times, self.consumer.replay_wait_until, self.paused_until, self.pin_deadline if self.pin_id else 0]

    def on_time(self, now: int) -> None:
        """Handle the timers that have fired by ``now``."""
        consumer = self.consumer
        queued, pending, was_full = len(consumer.redelivery_queue), len(consumer.ack_pending), consumer.is_full()
        consumer.expire_ack_waits(now)
        makes_room = was_full and len(consumer.ack_pending) < pending  # A message has reached max_deliver.
        self.serve(now, woken=makes_room or len(consumer.redelivery_queue) > queued)

    # -- pausing and priority groups ----------------------------------------------------------------------------

    def pause(self, until: int, now: int, *, woken: bool = False) -> None:
        """Pause delivery until the time ``until``, or resume delivery if ``until`` is 0.

        The consumer's timers keep running while the consumer is paused (CON-PAU-002). A new pause ends the ``no_wait``
        requests that ``max_ack_pending`` blocks (CON-PUL-020). ``woken`` means that ``pause_until`` has changed, which
        makes the server look for messages even if both values are in the past.
        """
        changed, self.paused_until = until != self.paused_until, until
        self.serve(now, woken=woken or changed)

    def unpin(self, now: int) -> None:
        """Unpin the pinned client, so that the next pull request without a pin ID is pinned (CON-PRI-004)."""
        self.pin_id = ""
        self.serve(now)

    def _check_priority_fields(self, request: PullRequest) -> str:
        """Check that the request's fields suit the priority policy, and return an error status or "" (CON-PRI-001)."""
        policy, groups = self.consumer.config.priority_policy, self.consumer.config.priority_groups
        if groups is None or request.group is None:
            return ""
        problems = {
            "Not a Overflow Priority consumer": (request.min_pending or request.min_ack_pending)
            and policy != "overflow",
            "Not a Pinned Client Priority consumer": request.id and policy != "pinned_client",
            "Priority must be between 0 and 9": request.priority not in range(10),
            "Priority Group missing": groups and not request.group,
            "Invalid Priority Group": groups and request.group not in groups,
        }
        return next((f"400 Bad Request - {text}" for text, applies in problems.items() if applies), "")

    def _check_and_renew_pin(self, request: PullRequest, now: int) -> str:
        """Check the pin ID of a pull request, and return an error status or "" (CON-PRI-003).

        A pull request with the current pin ID extends the pin's timeout. A pull request with a different pin ID is
        rejected.
        """
        if self.pin_id and request.id:
            if request.id != self.pin_id:
                return "423 Nats-Pin-Id mismatch"
            self.pin_deadline = now + self.consumer.config.priority_timeout
        return ""

    def _choose_request(self, *, is_redelivery: bool) -> PullRequest | None:
        """Return the request that receives the next message (CON-PRI-002, CON-PRI-003, CON-PRI-007)."""
        match self.consumer.config.priority_policy:
            case "none":
                return self.requests[0]
            case "prioritized":
                return min(self.requests, key=lambda request: (request.group is None, request.priority))
            case "overflow":
                backlog = len(self.consumer.undelivered()) + is_redelivery
                return next(
                    (request for request in self.requests if self._meets_overflow_limit(request, backlog)), None
                )
            case "pinned_client":
                return self._choose_pinned_and_end_stale_pulls()

    def _meets_overflow_limit(self, request: PullRequest, backlog: int) -> bool:
        """Return whether a pull request may receive messages under the ``overflow`` priority policy.

        A pull request is eligible if it sets neither ``min_pending`` nor ``min_ack_pending``, or if the consumer has
        reached one of those thresholds.
        """
        if not request.min_pending and not request.min_ack_pending:
            return True
        return 0 < request.min_pending <= backlog or 0 < request.min_ack_pending <= len(self.consumer.ack_pending)

    def _choose_pinned_and_end_stale_pulls(self) -> PullRequest | None:
        """Return the pinned client's first pull request, or the first request without a pin ID if none is pinned."""
        for request in list(self.requests):
            if request.id == self.pin_id:
                return request
            if request.id:
                self.end(request, "423 Nats-Wrong-Pin-Id")
        return None

    def _pin_client_and_add_header(self, request: PullRequest, content: Message, now: int) -> Message:
        """Under the ``pinned_client`` policy, pin the request's client if none is pinned, and add the pin ID."""
        if self.consumer.config.priority_policy != "pinned_client":
            return content
        if not self.pin_id and request.group is not None:
            self.pins_issued += 1
            self.pin_id = request.id = f"pin-{self.pins_issued}"
            self.pin_deadline = now + self.consumer.config.priority_timeout
        return content.with_headers(("Nats-Pin-Id", self.pin_id))
