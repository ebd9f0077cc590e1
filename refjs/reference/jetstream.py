"""Defines the ``JetStream`` class, which combines one stream, its consumers and a clock for use in a REPL.

Each public method of ``JetStream`` corresponds to a client operation. A method first applies the JetStream rules that
the other modules of this package implement. The method then calls ``propagate``, which notifies the consumers of
new and removed messages and serves the waiting pull requests.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Literal

from refjs.reference import consumer_validation, inactivity, reading, retention, schedules, stream_validation
from refjs.reference.atomic_batch import AtomicBatches, check_commit
from refjs.reference.config import ConsumerConfig, StreamConfig
from refjs.reference.consumer import Consumer, ConsumerInfo, Delivery, SequencePair
from refjs.reference.errors import CONSUMER_NOT_FOUND, ApiError, first_error
from refjs.reference.fast_batch import FastBatches, FastReply, FastStep
from refjs.reference.message import Message
from refjs.reference.pubsub import FlowRequest, PubSub, Subscription
from refjs.reference.pull import PullQueue, PullRequest
from refjs.reference.push import PushQueue
from refjs.reference.reading import DirectReply, GetRequest
from refjs.reference.republish import republish
from refjs.reference.stream import PubAck, Stream, StreamState


class JetStream:
    """A model of a standalone server with one stream. Time passes only when ``advance`` is called.

    The constructor raises ``ValueError`` if the server would refuse to create the stream.
    """

    def __init__(self, config: StreamConfig | None = None, now: int = 0) -> None:
        config = config or StreamConfig()
        if error := stream_validation.check_new_stream(config):
            raise ValueError(error.description)
        self.now = now
        self.stream = Stream(stream_validation.enable_implied(config))
        self.queues: dict[str, PullQueue] = {}
        """Each consumer and its waiting pull requests, keyed by consumer name."""
        self._known: list[int] = []
        """The sequences of the messages that the stream held when the consumers were last notified of removals."""
        self._new_subjects: list[str] = []
        """The subjects of the messages that have arrived since the consumers were last served."""
        self._unblocked: list[str] = []
        """The consumers that were at ``max_ack_pending`` when the stream removed a pending message (CON-DLV-010)."""

        # The further chapters of the guide explain the remaining attributes.
        self.pubsub = PubSub()
        self.atomic_batches = AtomicBatches()
        self.fast_batches = FastBatches(self._publish_fast_batch_message)
        self.scheduler = schedules.Scheduler()
        self.readers: list[Consumer] = []
        """The consumers through which mirrors and sources copy this stream."""
        self.idle_readers: dict[Consumer, int] = {}
        """The readers whose mirror or source was lost in a restart, and the time at which each is deleted."""
        self.identity = ""
        """A text that distinguishes this stream from a deleted stream with the same name."""
        self.on_change: Callable[[], None] = lambda: None

    def consumers(self) -> list[Consumer]:
        """Return all consumers, including those of mirrors and sources."""
        return [*(queue.consumer for queue in self.queues.values()), *self.readers]

    def has_interest(self, subject: str) -> bool:
        """Return whether the retention policy lets the stream store a new message on ``subject``."""
        return retention.has_interest(self.stream, self.consumers(), subject)

    # -- the stream ---------------------------------------------------------------------------------------------

    def publish(
        self, subject: str, payload: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> PubAck | ApiError | None:
        """Publish a message, and return the server's reply (STR-PUB-006, STR-PUB-012).

        The result is None if the message joins an open batch, or if the stream has ``no_ack`` (STR-CFG-017).
        """
        message = self._build_message(subject, payload, headers)
        reply = (
            self._publish_atomic_batch_message(message)
            if message.header("Nats-Batch-Id")
            else self._publish_one(message)
        )
        self.propagate()
        return None if self.stream.config.no_ack else reply

    def _build_message(self, subject: str, payload: bytes, headers: Mapping[str, str] | None) -> Message:
        subject = self.stream.config.transform(subject)
        message = Message(self.stream.last_seq + 1, self.now, subject, payload, tuple((headers or {}).items()))
        return message.without_headers("Nats-Request-Info")  # Only the server may identify a requester (STR-PUB-005).

    def _publish_one(self, message: Message) -> PubAck | ApiError:
        return self.stream.publish(message, has_interest=self.has_interest(message.subject))

    def stored(self) -> list[int]:
        """Return the sequences of the stored messages."""
        return [message.seq for message in self.stream.messages]

    def stream_state(self) -> StreamState:
        """Return the counters that a STREAM.INFO response reports."""
        return self.stream.state()

    def delete_message(self, seq: int) -> ApiError | None:
        """Delete one message."""
        error = self.stream.delete(seq)
        self.propagate()
        return error

    def purge(self, filter: str = "", seq: int = 0, keep: int = 0) -> int | ApiError:  # noqa: A002 (the API's name)
        """Purge the stream, and return the number of messages removed."""
        reply = self.stream.purge(filter, seq, keep)
        if not isinstance(reply, ApiError):
            self.notify_purged(filter)
            self.propagate()
        return reply

    def notify_purged(self, pattern: str) -> None:
        """Advance the consumers past the purged messages (CON-PRG-003).

        A purge is the only kind of message removal that changes a consumer's ``delivered`` position.
        """
        self._notify_consumers_of_removals(purged=True)
        for consumer in self.consumers():
            consumer.skip_purged(pattern)

    def check_update(self, config: StreamConfig) -> ApiError | None:
        """Return the reason why the stream cannot have these settings, or None."""
        limits = config.consumer_limits
        violated = sorted(
            consumer.name.partition(" ")[0]
            for consumer in self.consumers()  # The consumers of mirrors and sources count too (STR-MIR-015).
            if 0 < limits.max_ack_pending < consumer_validation.fill_defaults(consumer.config).max_ack_pending
            or 0 < limits.inactive_threshold < consumer.config.inactive_threshold
        )
        return stream_validation.check_stream_update(self.stream.config, config) or first_error(
            (violated, 10069, f"change to limits violates consumers: {', '.join(violated)}")
        )

    def update_stream(self, config: StreamConfig) -> ApiError | None:
        """Replace the stream's settings. A field that ``config`` omits returns to its default (STR-UPD-002).

        Existing consumers keep their settings (STR-UPD-012).
        """
        if error := self.check_update(config):
            return error
        old, config = self.stream.config, stream_validation.enable_implied(config)
        self.stream.update(stream_validation.with_sealed_settings(config) if config.sealed else config, self.now)
        self._notify_consumers_of_removals()
        if (old.retention, config.retention) == ("limits", "interest"):
            retention.after_switch_to_interest(self.stream, self.consumers())
        if not config.allow_atomic:  # STR-CFG-032
            self.atomic_batches.open.clear()
        if not config.allow_batched:  # STR-CFG-033
            self.fast_batches.open.clear()
        self.propagate()
        return None

    # -- consumers ----------------------------------------------------------------------------------------------

    def add_consumer(
        self, name: str, config: ConsumerConfig | None = None, action: Literal["", "create", "update"] = ""
    ) -> ApiError | None:
        """Create a consumer, or update the consumer that has this name. ``action`` allows only one of the two."""
        config = consumer_validation.inherit_defaults(config or ConsumerConfig(), self.stream.config)
        if queue := self.queues.get(name):  # Only a pause request changes the pause (CON-CFG-027).
            config = replace(config, pause_until=queue.consumer.config.pause_until)
        error = consumer_validation.check_consumer(config, self.stream.config.retention, self.stream.config)
        if error := error or self._check_existing_consumers(name, config, action):
            return error
        if queue is None:
            self._create_consumer_queue(Consumer(name, config, self.stream, self.now)).paused_until = (
                config.pause_until or 0
            )
            self.propagate()
            return None
        held, old = retention.held_for(self.stream, queue.consumer), queue.consumer.config
        queue.consumer.update(config)
        queue.idle_since = self.now
        if config.deliver_subject != old.deliver_subject:  # CON-PSH-008
            for seq in sorted(queue.consumer.ack_pending):
                queue.consumer.requeue(seq, self.now)
        retention.remove_unneeded(self.stream, self.consumers(), held)  # STR-RET-006
        self.fire_timers()  # If the update shortened the ack wait, some ack timers may have expired already.
        return None

    def _create_consumer_queue(self, consumer: Consumer) -> PullQueue:
        queue = PushQueue(consumer, self.pubsub, self.now) if consumer.config.deliver_subject else PullQueue(consumer)
        queue.idle_since, self.queues[consumer.name] = self.now, queue
        return queue

    def _check_existing_consumers(self, name: str, config: ConsumerConfig, action: str) -> ApiError | None:
        """Check a valid configuration against the existing consumers (CON-API-009, CON-API-010).

        The consumers of mirrors and sources do not count (STR-RET-009, CON-SRC-004).
        """
        others = [queue.consumer for other, queue in self.queues.items() if other != name]
        limit, fill = self.stream.config.max_consumers, consumer_validation.fill_defaults
        old = self.queues[name].consumer.config if name in self.queues else None
        error = first_error(
            (not old and action == "update", 10149, "consumer does not exist"),
            (not old and len(others) >= (limit if limit > 0 else 1000), 10026, "maximum consumers limit reached"),
            (old and action == "create" and fill(old) != fill(config), 10148, "consumer already exists"),
        )  # CON-CFG-036
        if not error and self.stream.config.retention == "workqueue":
            error = retention.check_work_queue(config, others, is_new=old is None)
        if error or not old:
            return error
        is_in_use = old.deliver_subject != config.deliver_subject and self.pubsub.find_receivers(old.deliver_subject)
        error = consumer_validation.check_consumer_update(old, config)
        return error or first_error((is_in_use, 10013, "consumer name already in use"))  # CON-CFG-037

    def delete_consumer(self, name: str) -> ApiError | None:
        """Delete a consumer, and end its waiting requests (CON-PUL-017)."""
        queue = self.queues.pop(name, None)
        if queue is None:
            return CONSUMER_NOT_FOUND
        queue.end_all("409 Consumer Deleted")
        retention.after_consumer_deleted(self.stream, self.consumers())
        self.propagate()
        return None

    def reset_consumer(self, name: str, seq: int = 0) -> None:
        """Reset an existing consumer to stream sequence ``seq``, even if ``Consumer.check_reset`` would refuse that."""
        queue = self.queues[name]
        held, waiting = retention.held_for(self.stream, queue.consumer), list(queue.requests)
        queue.consumer.reset(seq)
        retention.remove_unneeded(self.stream, self.consumers(), held)
        self.propagate()
        if (queue.has_client() or any(each.was_dismissed() for each in waiting)) and not queue.paused_until:
            queue.consumer.skip_unmatched()

    def pause_consumer(self, name: str, until: int) -> ApiError | None:
        """Pause a consumer until the time ``until``. A time in the past resumes the consumer (CON-PAU-001)."""
        queue = self.queues.get(name)
        if queue is None:
            return CONSUMER_NOT_FOUND
        before = queue.consumer.undelivered()
        if has_changed := (until or None) != queue.consumer.config.pause_until:
            queue.consumer.config, queue.idle_since = (
                replace(queue.consumer.config, pause_until=until or None),
                self.now,
            )
        queue.pause(until if until > self.now else 0, self.now, woken=has_changed)  # CON-PAU-004
        self._apply_ack_none_retention(queue.consumer, before)
        self.on_change()
        return None

    def unpin(self, name: str, group: str | None = None) -> ApiError | None:
        """Unpin the pinned client of a consumer (CON-PRI-004). If a group is given, it must exist (CON-PRI-005)."""
        if group is not None and not consumer_validation.is_group_name(group):
            return ApiError(*consumer_validation.INVALID_GROUP)
        if not (queue := self.queues.get(name)):
            return CONSUMER_NOT_FOUND
        if group is not None and group not in (queue.consumer.config.priority_groups or ()):
            return ApiError(10160, "Provided priority group does not exist for this consumer")
        before = queue.consumer.undelivered()
        queue.unpin(self.now)
        self._apply_ack_none_retention(queue.consumer, before)
        self.on_change()
        return None

    def consumer_info(self, name: str) -> ConsumerInfo | ApiError:
        """Return the counters that a CONSUMER.INFO response reports."""
        queue = self.queues.get(name)
        return queue.consumer.info(num_waiting=len(queue.requests)) if queue else CONSUMER_NOT_FOUND

    def pull(self, name: str, batch: int = 1, *, expires: int = 0, no_wait: bool = False) -> PullRequest:
        """Send a pull request. The returned object continues to receive messages while the request is waiting."""
        return self.send(name, PullRequest(batch, expires, no_wait))

    def send(self, name: str, request: PullRequest) -> PullRequest:
        """Send a ``PullRequest`` object, which can also set a byte limit, heartbeats and a priority."""
        queue = self.queues.get(name)
        if queue is None:
            request.status = "503"  # No responders (CON-PUL-016).
            return request
        before = queue.consumer.undelivered()
        queue.add(request, self.now)
        # A request that expires at once still makes the server look for a message for the other waiting requests.
        was_queued = request in queue.requests or (request.status == "408 Request Timeout" and queue.has_client())
        if (was_queued or request.was_dismissed()) and not queue.paused_until:
            queue.consumer.skip_unmatched()
        self._apply_ack_none_retention(queue.consumer, before)
        self.propagate()
        return request

    def abandon(self, request: PullRequest) -> None:
        """Unsubscribe from the inbox of a pull request, which removes it from the queue (CON-PUL-013, CON-PUL-018)."""
        for queue in self.queues.values():
            if request in queue.requests:
                queue.end(request, "")

    # -- acknowledgement ----------------------------------------------------------------------------------------

    def ack(self, delivery: Delivery) -> None:
        """Acknowledge a delivery (``+ACK``)."""
        if queue := self._find_ack_target_and_mark_active(delivery):
            was_full, pending = queue.consumer.is_full(), len(queue.consumer.ack_pending)
            seqs = queue.consumer.ack(delivery.stream_seq, delivery.consumer_seq)
            retention.after_ack(self.stream, self.consumers(), seqs)
            self.propagate(woken=[delivery.consumer] if was_full and len(queue.consumer.ack_pending) < pending else [])

    def term(self, delivery: Delivery) -> None:
        """Terminate a delivery (``+TERM``), which acts like an ack except that a server also sends an advisory.

        The model omits advisories, so it treats ``+TERM`` as an ack (CON-ACK-008).
        """
        self.ack(delivery)

    def nak(self, delivery: Delivery, delay: int = 0) -> None:
        """Request a redelivery (``-NAK``). The server ignores a nak at or below the ack floor (CON-ACK-005)."""
        if queue := self._find_ack_target_and_mark_active(delivery):
            consumer = queue.consumer
            if consumer.ack_floor.consumer_seq < delivery.consumer_seq <= consumer.delivered.consumer_seq + 1:
                consumer.nak(delivery.stream_seq, delay, self.now)
                self.propagate(woken=[delivery.consumer] if delivery.stream_seq in consumer.redelivery_queue else [])

    def in_progress(self, delivery: Delivery) -> None:
        """Request more time to process a delivery (``+WPI``)."""
        if queue := self._find_ack_target_and_mark_active(delivery):
            queue.consumer.in_progress(delivery.stream_seq, self.now)

    def ack_next(self, delivery: Delivery, request: PullRequest) -> PullRequest:
        """Acknowledge a delivery and send a pull request in one message (``+NXT``, CON-ACK-009)."""
        self.ack(delivery)
        return self.send(delivery.consumer, request)

    def _find_ack_target_and_mark_active(self, delivery: Delivery) -> PullQueue | None:
        """Return the consumer that handles any kind of ack for ``delivery``, or None (CON-ACK-001)."""
        queue = self.queues.get(delivery.consumer)
        if queue is None or queue.consumer.config.ack_policy not in ("explicit", "all"):
            return None
        queue.idle_since = self.now
        return queue

    # -- further chapters ---------------------------------------------------------------------------------------

    def subscribe(self, subject: str, queue: str = "") -> Subscription:
        """Subscribe to a deliver subject or to republished messages."""
        self.pubsub.subscriptions.append(subscription := Subscription(subject, queue))
        self.propagate()
        return subscription

    def unsubscribe(self, subscription: Subscription) -> None:
        """End a subscription."""
        self.pubsub.subscriptions.remove(subscription)
        self.propagate()

    def answer_flow_control(self, request: FlowRequest, last: SequencePair | None = None) -> None:
        """Reply to a flow control request. Under the ack policy ``flow_control``, ``last`` acknowledges messages."""
        if isinstance(queue := self.queues.get(request.consumer), PushQueue):
            retention.after_ack(self.stream, self.consumers(), queue.confirm(request, last))
            self.propagate()

    def get_message(self, request: GetRequest) -> Message | ApiError:
        """Read one stored message with ``STREAM.MSG.GET``."""
        return reading.get_message(self.stream, request)

    def get_directly(self, request: GetRequest) -> DirectReply:
        """Read stored messages with a direct get."""
        return reading.get_directly(self.stream, request)

    def _publish_atomic_batch_message(self, message: Message) -> PubAck | ApiError | None:
        """Add a message to its atomic batch, and store the whole batch if the message commits it (STR-BAT-003)."""
        batch = self.atomic_batches.receive(self.stream, message)
        if isinstance(batch, ApiError):
            return batch
        if not batch:
            return None
        batch = [replace(each, timestamp=self.now) for each in batch]
        if error := check_commit(self.stream, batch):
            return error
        for each in batch:
            self._store_validated_message(self.stream.rewrite(each) if self.has_interest(each.subject) else each)
        return PubAck(self.stream.last_seq, batch=message.header("Nats-Batch-Id"), count=len(batch))

    def publish_fast(
        self, step: FastStep, subject: str, payload: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> list[FastReply]:
        """Publish a message of a fast batch, and return the server's replies."""
        replies = self.fast_batches.receive(self.stream, self._build_message(subject, payload, headers), step)
        self.propagate()
        return replies

    def _publish_fast_batch_message(self, message: Message) -> PubAck | ApiError:
        """Publish a message. Without interest, added headers do not count towards ``max_msg_size`` (STR-FST-007)."""
        outcome = self._publish_one(message)
        has_grown_too_large = isinstance(outcome, ApiError) and outcome.err_code == 10054  # noqa: PLR2004
        if has_grown_too_large and not self.has_interest(message.subject):
            return self.stream.store(message, has_interest=False)
        return outcome

    def _fire_schedules(self) -> None:
        for schedule in self.scheduler.take_due(self.now):
            # An earlier firing may have removed the schedule, and a sealed stream never changes (STR-SCH-005).
            if schedule in self.stream.messages and not self.stream.config.sealed:
                message = schedules.build_message(schedule, self.stream.messages, self.now)
                self._store_validated_message(replace(message, subject=self.stream.config.transform(message.subject)))
        self.scheduler.set_timer(self.stream.messages, self.now)

    def _store_validated_message(self, message: Message) -> None:
        message = replace(message, seq=self.stream.last_seq + 1)
        self.stream.store(message, has_interest=self.has_interest(message.subject))
        self.process_accepted_messages()

    def start_reader_timer(self, reader: Consumer) -> None:
        """Delete the consumer of a lost mirror or source after its ``inactive_threshold``."""
        self.idle_readers[reader] = self.now + reader.config.inactive_threshold

    def remove_reader(self, reader: Consumer) -> None:
        """Delete the consumer of a mirror or source."""
        self.readers.remove(reader)
        self.idle_readers.pop(reader, None)
        retention.after_consumer_deleted(self.stream, self.consumers())
        self.propagate()

    def recover(self) -> None:
        """Continue after a restart, with only what the server has written to its disk.

        Messages keep their TTLs (STR-TTL-006). Consumers keep their positions and their unacknowledged messages
        (CON-POS-012), even if they are ephemeral (CON-POS-013), unless they have ``mem_storage`` (CON-CFG-024).
        """
        self.stream.recover()
        self.scheduler.recover(self.stream.messages, self.now)
        self.atomic_batches.open.clear()
        self.fast_batches.open.clear()
        for reader in self.idle_readers:
            self.start_reader_timer(reader)
        queues, self.queues = self.queues.values(), {}
        for old in queues:
            if not old.consumer.config.mem_storage:
                old.consumer.recover()
                queue = self._create_consumer_queue(old.consumer)
                queue.paused_until, queue.pins_issued = old.paused_until, old.pins_issued
        self.fire_timers()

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
        deadlines += [*map(inactivity.find_deadline, self.queues.values()), self.scheduler.timer]
        deadlines += self.idle_readers.values()
        return min((time for time in [*deadlines, self.stream.next_deadline() or 0] if time > self.now), default=None)

    def fire_timers(self) -> None:
        """Fire every timer that is due by ``now``. Messages expire first, and then each consumer's timers fire."""
        for queue in self.queues.values():  # An ack wait is due even if its message expires at the same time.
            inactivity.note_waiting_client(queue, self.now)
        self.stream.expire(self.now)
        self._fire_schedules()
        for reader in [reader for reader, deadline in self.idle_readers.items() if deadline <= self.now]:
            self.remove_reader(reader)
        for name, queue in list(self.queues.items()):
            self._notify_consumers_of_removals()
            if inactivity.check(queue, self.now):
                self.delete_consumer(name)
            elif name in self.queues:
                before = queue.consumer.undelivered()
                queue.on_time(self.now)
                self._apply_ack_none_retention(queue.consumer, before)
        self.propagate()

    # -- consequences -------------------------------------------------------------------------------------------

    def propagate(self, woken: list[str] | None = None) -> None:
        """Notify the consumers of new and removed messages, and serve their waiting requests (CON-PRG-008)."""
        self.process_accepted_messages()
        subjects, self._new_subjects = self._new_subjects, []
        woken, self._unblocked = [*(woken or []), *self._unblocked], []
        for name, queue in self.queues.items():
            before = queue.consumer.undelivered()
            queue.serve(self.now, woken=name in woken or any(map(queue.consumer.config.accepts, subjects)))
            self._apply_ack_none_retention(queue.consumer, before)
        self.on_change()

    def process_accepted_messages(self) -> None:
        """Handle the consequences of each new message."""
        accepted, self.stream.accepted = self.stream.accepted, []
        for each in accepted:
            self._new_subjects.append(each.message.subject)
            # A rollup affects consumers in the same way as a purge (STR-ROL-004).
            if each.rollup:
                self.notify_purged(each.message.subject if each.rollup == "sub" else "")
            if each.is_stored:
                republish(self.stream, self.pubsub, each)
            if each.is_stored and self.stream.config.allow_msg_schedules:
                self.scheduler.note_stored(each.message, self.stream.messages, self.now)
        self._notify_consumers_of_removals()

    def _apply_ack_none_retention(self, consumer: Consumer, undelivered_before: list[Message]) -> None:
        """With ``ack_policy="none"``, apply retention to the messages that were just delivered (STR-RET-007)."""
        if consumer.config.ack_policy == "none":
            retention.after_ack(self.stream, self.consumers(), [message.seq for message in undelivered_before])
            self._notify_consumers_of_removals()

    def _notify_consumers_of_removals(self, *, purged: bool = False) -> None:
        stored = self.stored()
        removed = [seq for seq in self._known if seq not in stored]
        self._known = stored
        for name, queue in self.queues.items():
            if not purged and queue.consumer.is_full() and queue.consumer.ack_pending.keys() & removed:
                self._unblocked.append(name)
            queue.consumer.on_removed(removed)
