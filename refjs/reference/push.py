"""Models a push consumer, which sends its messages to a subject instead of waiting for pull requests.

A push consumer chooses, redelivers and tracks messages exactly as a pull consumer does. Only the condition for sending
differs: the deliver subject must have a subscriber, and flow control and the rate limit must leave room.
"""

from typing import Final

from refjs.reference.config import SECOND
from refjs.reference.consumer import Consumer, SequencePair
from refjs.reference.message import MAX_PAYLOAD
from refjs.reference.pubsub import FlowRequest, Heartbeat, PubSub
from refjs.reference.pull import PullQueue, PullRequest

_FIRST_WINDOW: Final = 2 * 2**20
_LARGEST_WINDOW: Final = 32 * 2**20


class PushQueue(PullQueue):
    """The delivery state of a push consumer. Its queue of pull requests is always empty."""

    def __init__(self, consumer: Consumer, pubsub: PubSub, now: int) -> None:
        super().__init__(consumer)
        self.pubsub = pubsub
        self.group = consumer.config.deliver_group
        """The queue group that counts as interest, which an update does not change (CON-CFG-021)."""
        self.was_bound = False
        self.last_sent = now
        """The start of the current heartbeat interval."""

        self.window = _FIRST_WINDOW
        self.unconfirmed_bytes = 0
        self.flow_request: FlowRequest | None = None
        """The flow control request that the client has not answered yet."""
        self.bytes_before_request = 0
        self.flow_request_due = 0

        limit = consumer.stream.config.max_msg_size
        self.burst = limit if limit > 0 else MAX_PAYLOAD
        self.bucket_full_at = 0
        """The time when the token bucket of the rate limit will be full again."""
        self.rate_wait_until = 0

    def add(self, request: PullRequest, now: int) -> None:
        """Reject a pull request (CON-PUL-019)."""
        request.status = "409 Consumer is push based"

    def has_client(self) -> bool:
        """Return whether the deliver subject has interest. A wildcard subscription does not count (CON-PSH-002)."""
        subject = self.consumer.config.deliver_subject
        return any((each.subject, each.queue) == (subject, self.group) for each in self.pubsub.subscriptions)

    def serve(self, now: int, *, woken: bool = True) -> None:
        """Send the available messages to the deliver subject, or a heartbeat if one is due (CON-PSH-001)."""
        interval, is_bound = self.consumer.config.idle_heartbeat, self.has_client()
        is_new_client, had_client, self.was_bound = is_bound and not self.was_bound, self.was_bound, is_bound
        if is_bound or had_client:  # The consumer is idle from the time when its last subscriber leaves (CON-PSH-005).
            self.idle_since = now
        if self.paused_until <= now:
            self.paused_until = 0
        if not is_bound:
            return
        if is_new_client and interval:  # Skip the heartbeats that were due without a subscriber.
            self.last_sent += (now - self.last_sent) // interval * interval
        if not self.paused_until:
            self._push_messages(now)
            if is_new_client:
                self.consumer.skip_unmatched()
        self._send_heartbeat_if_idle(now)

    def _push_messages(self, now: int) -> None:
        """Deliver messages while the flow control window has room (CON-PSH-004)."""
        consumer, config = self.consumer, self.consumer.config
        while self.unconfirmed_bytes < self.window and (seq := consumer.next_to_deliver(now)) is not None:
            if self._delay_or_charge_rate_limit(consumer.stream.get(seq).size(), now):
                return
            content, size = consumer.read_content(seq), consumer.measure_delivery(seq)
            self.pubsub.send(config.deliver_subject, content, consumer.deliver(seq, now))
            self.last_sent = now
            self.unconfirmed_bytes += size if config.flow_control else 0
            if self.unconfirmed_bytes > self.window // 2:
                self._send_flow_control_request()
            # Under this ack policy, the client can acknowledge only by answering a request (CON-PSH-007).
            if config.ack_policy == "flow_control":
                self.flow_request_due = now + SECOND if config.idle_heartbeat > SECOND else 0
                if consumer.is_full():
                    self._send_flow_control_request()

    def _delay_or_charge_rate_limit(self, size: int, now: int) -> bool:
        """Return whether ``rate_limit_bps`` delays a message, and otherwise deduct its size (CON-PSH-006)."""
        if rate := self.consumer.config.rate_limit_bps:
            full_at = max(self.bucket_full_at, now) + size * 8 * SECOND // rate
            self.rate_wait_until = full_at - max(size, self.burst) * 8 * SECOND // rate
            if self.rate_wait_until > now:
                return True
            self.bucket_full_at = full_at
        return False

    def _send_heartbeat_if_idle(self, now: int) -> None:
        """Send a heartbeat if the consumer has been idle for one interval (CON-PSH-003)."""
        consumer, config = self.consumer, self.consumer.config
        if self.flow_request_due == now and consumer.ack_pending and not self.flow_request:
            self._send_flow_control_request()
            self.last_sent = now
        if 0 < config.idle_heartbeat <= now - self.last_sent:
            heartbeat = Heartbeat(consumer.delivered, stalled=self.flow_request is not None)
            self.pubsub.send_control(config.deliver_subject, heartbeat)
            self.last_sent = now
            if config.ack_policy == "flow_control" and consumer.ack_pending:
                self._send_flow_control_request()

    def _send_flow_control_request(self) -> None:
        if self.flow_request is None:
            self.flow_request, self.bytes_before_request = FlowRequest(self.consumer.name), self.unconfirmed_bytes
            self.pubsub.send_control(self.consumer.config.deliver_subject, self.flow_request)

    def confirm(self, request: FlowRequest, last: SequencePair | None) -> list[int]:
        """Handle the reply to a flow control request, and return the stream sequences that it acknowledges."""
        if request is not self.flow_request:
            return []
        self.flow_request = None
        self.unconfirmed_bytes -= self.bytes_before_request
        self.window = min(2 * self.window, _LARGEST_WINDOW)
        if last is None or self.consumer.config.ack_policy != "flow_control":
            return []
        return self.consumer.ack(last.stream_seq, last.consumer_seq)

    def deadlines(self) -> list[int]:
        """Return the times at which the consumer's timers fire. The caller must ignore zeros and past times."""
        interval = self.consumer.config.idle_heartbeat
        heartbeat = self.last_sent + interval if interval and self.has_client() else 0
        return [*super().deadlines(), heartbeat, self.flow_request_due, self.rate_wait_until]
