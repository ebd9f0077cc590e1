"""Defines the ``JetStream`` class, which combines one stream, its consumers and a clock for use in a REPL.

Each public method of ``JetStream`` corresponds to a client operation. A method first applies the JetStream rules that
the other modules of this package implement. The method then calls ``_propagate``, which notifies the consumers of
removed messages and serves the waiting pull requests.
"""

from __future__ import annotations

from collections.abc import Mapping

from refjs.reference import retention
from refjs.reference.config import (
    ConsumerConfig,
    StreamConfig,
    check_consumer,
    check_consumer_update,
    check_stream,
    check_stream_update,
    seal,
)
from refjs.reference.consumer import Consumer, ConsumerInfo, Delivery
from refjs.reference.errors import CONSUMER_NOT_FOUND, ApiError
from refjs.reference.message import Message
from refjs.reference.pull import PullQueue, PullRequest
from refjs.reference.stream import PubAck, Stream, StreamState
from refjs.reference.subjects import matches


class JetStream:
    """A model of a standalone server with one stream. Time passes only when ``advance`` is called.

    The constructor raises ``ValueError`` if the server would refuse to create the stream.
    """

    def __init__(self, config: StreamConfig | None = None, now: int = 0) -> None:
        config = config or StreamConfig()
        if config.sealed:
            raise ValueError("stream configuration for create can not be sealed")
        if error := check_stream(config):
            raise ValueError(error.description)
        self.now = now
        self.stream = Stream(config)
        self.queues: dict[str, PullQueue] = {}
        """Each consumer and its waiting pull requests, keyed by consumer name."""
        self._known: list[int] = []
        """The sequences of the messages that the stream held when the consumers were last notified of removals."""

    def consumers(self) -> list[Consumer]:
        """Return all consumers."""
        return [queue.consumer for queue in self.queues.values()]

    # -- the stream ---------------------------------------------------------------------------------------------

    def publish(
        self, subject: str, payload: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> PubAck | ApiError:
        """Publish a message, and return the server's reply."""
        message = Message(self.stream.last_seq + 1, self.now, subject, payload, tuple((headers or {}).items()))
        has_interest = retention.has_interest(self.stream, self.consumers(), subject)
        reply = self.stream.publish(message, has_interest=has_interest)
        if reply == PubAck(message.seq):
            rollup = message.header("Nats-Rollup").lower()
            # A rollup affects consumers in the same way as a purge (STR-ROL-004).
            if rollup == "all" or (rollup == "sub" and has_interest):
                self.notify_purged(subject if rollup == "sub" else "")
            self._propagate(woken=[c.name for c in self.consumers() if c.config.accepts(subject)])
        return reply

    def stored(self) -> list[int]:
        """Return the sequences of the stored messages."""
        return [message.seq for message in self.stream.messages]

    def stream_state(self) -> StreamState:
        """Return the counters that a STREAM.INFO response reports."""
        return self.stream.state()

    def delete_message(self, seq: int) -> ApiError | None:
        """Delete one message."""
        error = self.stream.delete(seq)
        self._propagate()
        return error

    def purge(self, filter: str = "", seq: int = 0, keep: int = 0) -> int | ApiError:  # noqa: A002 (the API's name)
        """Purge the stream, and return the number of messages removed."""
        reply = self.stream.purge(filter, seq, keep)
        if not isinstance(reply, ApiError):
            self.notify_purged(filter)
            self._propagate()
        return reply

    def notify_purged(self, pattern: str) -> None:
        """Advance the consumers past the purged messages (CON-PRG-003).

        A purge is the only kind of message removal that changes a consumer's ``delivered`` position.
        """
        self._notify_removed()
        stream = self.stream
        for consumer in self.consumers():
            filters = consumer.config.filters() or (">",)
            if not pattern:
                consumer.on_purged(stream.first_seq)
            elif all(matches(pattern, each) for each in filters):  # The purge covers all of the consumer's subjects.
                left = stream.matching(pattern)
                consumer.on_purged(left[0].seq if left else stream.last_seq + 1)
            elif any(matches(pattern, each) or matches(each, pattern) for each in filters):
                consumer.on_purged(stream.first_seq)

    def update_stream(self, config: StreamConfig) -> ApiError | None:
        """Replace the stream's settings. A field that ``config`` omits returns to its default (STR-UPD-002)."""
        old = self.stream.config
        if error := check_stream_update(old, config):
            return error
        self.stream.update(seal(config) if config.sealed else config, self.now)
        self._notify_removed()
        if (old.retention, config.retention) == ("limits", "interest"):
            retention.after_switch_to_interest(self.stream, self.consumers())
        self._propagate()
        return None

    # -- consumers ----------------------------------------------------------------------------------------------

    def add_consumer(self, name: str, config: ConsumerConfig | None = None) -> ApiError | None:
        """Create a consumer, or update the consumer that has this name (CON-API-010)."""
        config, queue = config or ConsumerConfig(), self.queues.get(name)
        error = check_consumer(config, self.stream.config.retention)
        if not error and self.stream.config.retention == "workqueue":
            others = [consumer for consumer in self.consumers() if consumer.name != name]
            error = retention.check_work_queue(config, others, is_new=queue is None)
        if error := error or (check_consumer_update(queue.consumer.config, config) if queue else None):
            return error
        if queue is None:
            self.queues[name] = PullQueue(Consumer(name, config, self.stream, self.now))
            return None
        held = retention.held_for(self.stream, queue.consumer)
        queue.consumer.update(config)
        retention.remove_unneeded(self.stream, self.consumers(), held)  # STR-RET-006
        self.fire_timers()  # If the update shortened the ack wait, some ack timers may have expired already.
        return None

    def delete_consumer(self, name: str) -> ApiError | None:
        """Delete a consumer, and end its waiting requests (CON-PUL-017)."""
        queue = self.queues.pop(name, None)
        if queue is None:
            return CONSUMER_NOT_FOUND
        for request in list(queue.requests):
            queue.end(request, "409 Consumer Deleted")
        retention.after_consumer_deleted(self.stream, self.consumers())
        self._propagate()
        return None

    def reset_consumer(self, name: str, seq: int = 0) -> None:
        """Reset an existing consumer to stream sequence ``seq``.

        The model does not check the restrictions that the server places on a consumer reset (CON-RST-002).
        """
        queue = self.queues[name]
        held = retention.held_for(self.stream, queue.consumer)
        queue.consumer.reset(seq)
        retention.remove_unneeded(self.stream, self.consumers(), held)
        self._propagate()
        if queue.requests and not queue.paused_until:
            queue.consumer.skip_unmatched()

    def pause_consumer(self, name: str, until: int) -> ApiError | None:
        """Pause a consumer until the time ``until``. A time in the past resumes the consumer (CON-PAU-001)."""
        queue = self.queues.get(name)
        if queue is None:
            return CONSUMER_NOT_FOUND
        before = queue.consumer.undelivered()
        queue.pause(until if until > self.now else 0, self.now)
        self._ack_on_delivery(queue.consumer, before)
        return None

    def unpin(self, name: str) -> None:
        """Unpin the pinned client of an existing consumer (CON-PRI-004)."""
        queue = self.queues[name]
        before = queue.consumer.undelivered()
        queue.unpin(self.now)
        self._ack_on_delivery(queue.consumer, before)

    def consumer_info(self, name: str) -> ConsumerInfo | ApiError:
        """Return the counters that a CONSUMER.INFO response reports."""
        queue = self.queues.get(name)
        return queue.consumer.info(num_waiting=len(queue.requests)) if queue else CONSUMER_NOT_FOUND

    def pull(self, name: str, batch: int = 1, *, expires: int = 0, no_wait: bool = False) -> PullRequest:
        """Send a pull request. The returned object continues to receive messages while the request is waiting."""
        return self.send(name, PullRequest(batch, expires, no_wait))

    def send(self, name: str, request: PullRequest) -> PullRequest:
        """Send a ``PullRequest`` object, which can also set the fields for priority groups."""
        queue = self.queues.get(name)
        if queue is None:
            request.status = "503"  # No responders (CON-PUL-016).
            return request
        before = queue.consumer.undelivered()
        queue.add(request, self.now)
        # A request with a wrong pin ID waits until the server has found a message for it.
        has_waited = request in queue.requests or request.status == "423 Nats-Wrong-Pin-Id"
        if has_waited and not queue.paused_until:
            queue.consumer.skip_unmatched()
        self._ack_on_delivery(queue.consumer, before)
        self._propagate()
        return request

    # -- acknowledgement ----------------------------------------------------------------------------------------

    def ack(self, delivery: Delivery) -> None:
        """Acknowledge a delivery (``+ACK``)."""
        if queue := self.queues.get(delivery.consumer):
            was_full = queue.consumer.is_full()
            seqs = queue.consumer.ack(delivery.stream_seq, delivery.consumer_seq)
            retention.after_ack(self.stream, self.consumers(), seqs)
            self._propagate(woken=[delivery.consumer] if was_full and seqs else [])

    def term(self, delivery: Delivery) -> None:
        """Terminate a delivery (``+TERM``), which acts like an ack except that a server also sends an advisory.

        The model omits advisories, so it treats ``+TERM`` as an ack (CON-ACK-008).
        """
        self.ack(delivery)

    def nak(self, delivery: Delivery, delay: int = 0) -> None:
        """Request a redelivery (``-NAK``). The server ignores a nak at or below the ack floor (CON-ACK-005)."""
        if queue := self.queues.get(delivery.consumer):
            consumer = queue.consumer
            if consumer.ack_floor.consumer_seq < delivery.consumer_seq <= consumer.delivered.consumer_seq + 1:
                consumer.nak(delivery.stream_seq, delay, self.now)
                self._propagate(woken=[] if delay else [delivery.consumer])

    def in_progress(self, delivery: Delivery) -> None:
        """Request more time to process a delivery (``+WPI``)."""
        if queue := self.queues.get(delivery.consumer):
            queue.consumer.in_progress(delivery.stream_seq, self.now)

    # -- time ---------------------------------------------------------------------------------------------------

    def advance(self, duration: int) -> None:
        """Move the clock forward by ``duration`` nanoseconds, and fire each timer at its deadline."""
        if duration < 0:
            raise ValueError("the duration must not be negative")
        end = self.now + duration
        while self.now < end:
            self.now = min(self.next_deadline() or end, end)
            self.fire_timers()

    def next_deadline(self) -> int | None:
        """Return the time at which the next timer fires, or None if no timer is running."""
        deadlines = [time for queue in self.queues.values() for time in queue.deadlines()]
        return min((time for time in [*deadlines, self.stream.next_deadline() or 0] if time > self.now), default=None)

    def fire_timers(self) -> None:
        """Fire every timer that is due by ``now``. Messages expire first, and then each consumer's timers fire."""
        self.stream.expire(self.now)
        for queue in self.queues.values():
            self._notify_removed()
            before = queue.consumer.undelivered()
            queue.on_time(self.now)
            self._ack_on_delivery(queue.consumer, before)
        self._propagate()

    # -- consequences -------------------------------------------------------------------------------------------

    def _propagate(self, woken: list[str] | None = None) -> None:
        """Notify the consumers of removed messages, and serve their waiting requests."""
        self._notify_removed()
        for name, queue in self.queues.items():
            before = queue.consumer.undelivered()
            queue.serve(self.now, woken=name in (woken or []))
            self._ack_on_delivery(queue.consumer, before)

    def _ack_on_delivery(self, consumer: Consumer, undelivered_before: list[Message]) -> None:
        """With ``ack_policy="none"``, apply retention to the messages that were just delivered (STR-RET-007)."""
        if consumer.config.ack_policy == "none":
            retention.after_ack(self.stream, self.consumers(), [message.seq for message in undelivered_before])
            self._notify_removed()

    def _notify_removed(self) -> None:
        stored = self.stored()
        removed = [seq for seq in self._known if seq not in stored]
        self._known = stored
        for consumer in self.consumers():
            consumer.on_removed(removed)
