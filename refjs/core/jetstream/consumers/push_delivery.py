"""Push delivery, which sends messages to the deliver subject while that subject has a subscriber (CON-PSH)."""

from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.consumer.consumer import Consumer
from refjs.core.engine.engine import Engine
from refjs.core.jetstream.consumers.delivery import (
    ACK_SUBJECT_TYPICAL,
    Decision,
    DeliveryService,
    delivered_size,
    idle_heartbeat,
    total_delivered_size,
)
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.jetstream.consumers.flow_control import FlowControl
from refjs.core.jetstream.consumers.reply_subjects import FLOW, outgoing_prefix
from refjs.core.types.config import AckPolicy
from refjs.core.types.message import Message, StoredMessage
from refjs.core.types.units import SECOND, Nanos, Subject
from refjs.core.wire import headers

_BATCHES_PER_TURN: Final = 4
_BITS: Final = 8
_BURST_ENDS_AFTER: Final = SECOND


@final
class PushDelivery(DeliveryService):
    """The delivery service of a push consumer."""

    def __init__(self, engine: Engine, account: Account, stream: str, consumer: Consumer, largest: int) -> None:
        self._engine = engine
        self._account = account
        self._stream = stream
        self._consumer = consumer
        self._group = consumer.config.deliver_group.encode()
        """The queue group that must be subscribed to the deliver subject before messages are pushed.

        A configuration update does not change the queue group of a running consumer (CON-CFG-021).
        """
        self._flow_control: FlowControl | None = None
        if consumer.config.flow_control:
            prefix = outgoing_prefix(FLOW, engine.options, account.name, stream, consumer.name)
            self._flow_control = FlowControl(prefix, engine.rng)
        self._last_sent: Nanos = engine.now
        self._burst_ends_at: Nanos = 0
        """The time at which to send a flow control request for the latest deliveries, or 0 if none is due."""
        self._had_no_subscriber = False
        """Whether the deliver subject had no subscriber when the consumer last tried to deliver messages."""
        self._more = False
        self._largest = largest
        """The maximum message size in bytes, which is also the burst size of the rate limit (CON-PSH-006)."""
        self._paid_at: Nanos = 0
        """The time at which the token bucket of the rate limit will be full again."""
        self._next_at: Nanos = 0
        """The earliest time at which the rate limit allows the next message."""

    def update_ack_subject_format(self, stream: str) -> None:
        if self._flow_control is not None:
            options, name = self._engine.options, self._consumer.name
            self._flow_control.prefix = outgoing_prefix(FLOW, options, self._account.name, stream, name)

    @property
    def target(self) -> Subject:
        """Return the consumer's deliver subject."""
        return self._consumer.config.deliver_subject.encode()

    def decide(self, order: DeliveryOrder) -> Decision:
        decision = Decision(order)
        target = self.target
        self._more = False
        if not self.active():
            self._had_no_subscriber = True
            return decision
        if self._had_no_subscriber:
            self._had_no_subscriber = False
            self._skip_missed_heartbeats()
            if self._burst_ends_at < self._engine.now:
                self._burst_ends_at = 0
        size, room = 0, None if self._flow_control is None else self._flow_control.remaining_window()
        rate_limit = self._consumer.config.rate_limit_bps
        count_max, size_max = order.limits.share(_BATCHES_PER_TURN), order.limits.size // _BATCHES_PER_TURN
        order.awaits_drain = order.is_blocked is not None and order.is_blocked(target)
        while (room is None or size < room) and self._next_at <= self._engine.now and not order.awaits_drain:
            message = order.peek()
            if message is None or (
                rate_limit and not self._try_consume_rate_limit_tokens(len(message.body), rate_limit)
            ):
                break
            if len(decision.messages) == count_max or size > size_max:
                self._more = True
                break
            order.take()
            decision.messages.append(message)
            size += delivered_size(message)
            most = 0 if rate_limit else min(order.max_run_length(), count_max - len(decision.messages))
            left = (size_max if room is None else min(room, size_max)) - size
            if most and left > 0:
                run = order.take_run(most, left, ACK_SUBJECT_TYPICAL)
                decision.messages += run
                size += total_delivered_size(run)
        decision.targets = [target] * len(decision.messages)
        if not decision.messages:
            self._request_ack_for_burst()
            self._send_heartbeat_if_idle(target)
        return decision

    def _try_consume_rate_limit_tokens(self, size: int, rate_limit: int) -> bool:
        """Return whether the rate limit allows sending ``size`` bytes now.

        If the bytes may be sent, they are deducted from the token bucket. If the rate limit blocks the message, the
        earliest time for sending the message is recorded.
        """
        now, at_once = self._engine.now, max(size, self._largest)
        paid_at = max(self._paid_at, now) + size * _BITS * SECOND // rate_limit
        self._next_at = paid_at - at_once * _BITS * SECOND // rate_limit
        if self._next_at > now:
            return False
        self._paid_at = paid_at
        return True

    def is_yielding(self) -> bool:
        # A consumer that feeds a mirror or source sends only one batch of messages per event loop turn.
        return self._more and self._consumer.config.sourcing

    def _skip_missed_heartbeats(self) -> None:
        """Skip the heartbeats that were due while the deliver subject had no subscriber (CON-PSH-003).

        Later heartbeats are still sent at their originally scheduled times.
        """
        interval = self._consumer.config.idle_heartbeat
        if interval:
            self._last_sent += (self._engine.now - self._last_sent) // interval * interval

    def _request_ack_for_burst(self) -> None:
        """Ask the client to acknowledge the last deliveries, without waiting for a slow heartbeat (CON-PSH-007)."""
        if self._burst_ends_at and self._burst_ends_at <= self._engine.now:
            self._burst_ends_at = 0
            if len(self._consumer.pending) and self._flow_control is not None and not self._flow_control.asked:
                self._send_flow_control_request()
                self._last_sent = self._engine.now

    def _send_heartbeat_if_idle(self, target: Subject) -> None:
        """Send an idle heartbeat if nothing has been sent for one heartbeat interval (CON-PSH-003)."""
        interval = self._consumer.config.idle_heartbeat
        if not interval or self._engine.now - self._last_sent < interval:
            return
        flow_control, extra = self._flow_control, []
        if flow_control is not None and flow_control.asked:
            extra.append((b"Nats-Consumer-Stalled", flow_control.asked))
        block = idle_heartbeat(self._consumer, self.scanned, extra)
        self._engine.router.post(self._account, target, b"", len(block), block)
        self._last_sent = self._engine.now
        if self._consumer.config.ack_policy is AckPolicy.FLOW_CONTROL and len(self._consumer.pending):
            self._send_flow_control_request()

    def send(self, stored: list[StoredMessage], outgoing: list[Message]) -> None:
        router, flow_control, config = self._engine.router, self._flow_control, self._consumer.config
        if stored:
            self._last_sent = self._engine.now
            has_slow_heartbeat = flow_control is not None and config.idle_heartbeat > _BURST_ENDS_AFTER
            if config.ack_policy is AckPolicy.FLOW_CONTROL and has_slow_heartbeat:
                self._burst_ends_at = self._engine.now + _BURST_ENDS_AFTER
        if flow_control is None or flow_control.try_add_sent(total_delivered_size(stored)):
            router.queue_run(self._account, outgoing, self._stream)
        else:  # The request follows the message that makes it due.
            for at, message in enumerate(stored):
                router.queue_server_message(self._account, outgoing[at], self._stream)
                if flow_control.add_sent_and_check_request_due(delivered_size(message)):
                    self._send_flow_control_request()
        self._request_ack_if_at_max_ack_pending()

    def _request_ack_if_at_max_ack_pending(self) -> None:
        """Send a flow control request if ``max_ack_pending`` blocks delivery (CON-PSH-007).

        Only a consumer with the ack policy ``flow_control`` sends a flow control request on reaching
        ``max_ack_pending``. Under the ``flow_control`` ack policy, the client acknowledges messages by responding to
        flow control requests.
        """
        config = self._consumer.config
        if config.ack_policy is AckPolicy.FLOW_CONTROL and len(self._consumer.pending) >= config.max_ack_pending:
            self._send_flow_control_request()

    def _send_flow_control_request(self) -> None:
        """Send a flow control request to the client, unless one is already outstanding."""
        if self._flow_control is not None and not self._flow_control.asked:
            block = headers.build(b"100 FlowControl Request", [])
            self._engine.router.post(self._account, self.target, self._flow_control.start_request(), len(block), block)

    def is_stalled_by_flow_control(self) -> bool:
        """Return whether delivery has stopped because the client has not answered a flow control request."""
        return self._flow_control is not None and self._flow_control.remaining_window() <= 0

    def give_back(self, decision: Decision, position: int) -> None:
        """Do nothing, because a push consumer has no pull request whose batch count must be restored."""

    def handle_flow_control_reply(self, subject: Subject) -> bool:
        """Handle a flow control response, and return whether it matches the outstanding request."""
        return self._flow_control is not None and self._flow_control.accept_response(subject)

    def next_deadline(self) -> Nanos | None:
        if self._more:
            return self._engine.now
        if self._next_at > self._engine.now:
            return self._next_at
        interval = self._consumer.config.idle_heartbeat
        return (self._burst_ends_at or self._last_sent + interval) if interval and self.active() else None

    def active(self) -> bool:
        return self._account.route(self.target).has_exact_subscription(self.target, self._group)

    def waiting_request_count(self) -> int:
        return 0

    def close(self, reason: str) -> None:
        """Do nothing, because push subscribers are not notified when their consumer stops (STR-DEL-002)."""
