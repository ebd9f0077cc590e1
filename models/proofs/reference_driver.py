"""Puts the reference's ``JetStream`` into a given state, applies operations to it, and reads its state back."""

from typing import assert_never, final

from refjs import reference
from refjs.models.proofs import operations
from refjs.models.proofs.operations import ConsumerOperation, Operation, Reply
from refjs.models.proofs.stand_ins import build_payload
from refjs.models.proofs.state import Consumer, Message, MessageId, Pending, State, measure_overhead
from refjs.models.proofs.terms import split_numbers
from refjs.reference import consumer as rules
from refjs.reference import retention
from refjs.reference.config import ConsumerConfig, StreamConfig
from refjs.reference.message import Message as ReferenceMessage
from refjs.reference.stream import Stream


def list_headers(publish: operations.Publish) -> dict[str, str]:
    """Return the headers of a publish."""
    values = {
        "Nats-Msg-Id": publish.msg_id or None,
        "Nats-Expected-Last-Sequence": publish.expected_last_seq,
        "Nats-Expected-Last-Subject-Sequence": publish.expected_subject_seq,
        "Nats-Expected-Last-Subject-Sequence-Subject": publish.expected_subject or None,
    }
    return {name: str(value) for name, value in values.items() if value is not None}


def build_message(publish: operations.Publish, now: int) -> ReferenceMessage:
    """Return the message of a publish, without a sequence."""
    headers = tuple(list_headers(publish).items())
    return ReferenceMessage(0, now, publish.subject, build_payload(publish.payload), headers)


def build_stored_message(config: StreamConfig, message: Message) -> ReferenceMessage:
    """Return a message of this size. No operation reads the headers of a stored message, so it has none."""
    payload = build_payload(message.size - measure_overhead(config, message.subject))
    return ReferenceMessage(message.seq, message.time, message.subject, payload)


def to_reply(reply: reference.PubAck | reference.ApiError | int | None) -> Reply:
    """Convert a reply of the reference."""
    if isinstance(reply, reference.PubAck):
        return Reply(reply.seq, reply.duplicate)
    if isinstance(reply, reference.ApiError):
        return Reply(error=reply.err_code, description=split_numbers(reply.description))
    return Reply() if reply is None else Reply(purged=reply)


@final
class ReferenceDriver:
    """One stream of the reference, which starts empty."""

    def __init__(self, config: StreamConfig, now: int) -> None:
        self._server = reference.JetStream(now=now)
        self._server.stream = Stream(config)  # Validating the unknown settings would only split the path.

    def load_state(self, state: State) -> None:
        """Give the new stream this state."""
        server, stream = self._server, self._server.stream
        for each in state.consumers:
            consumer = self._add_consumer(each.name, each.config)
            consumer.next_seq, consumer.initial = each.next_seq, list(each.initial)
            consumer.delivered, consumer.ack_floor = each.delivered, each.ack_floor
            consumer.ack_pending = {pending.seq: rules.AckPending(*pending[1:]) for pending in each.pending}
            consumer.redelivery_queue, consumer.exhausted = list(each.due), set(each.exhausted)
        stream.messages = [build_stored_message(state.config, each) for each in state.messages]
        stream.last_seq, stream.is_new = state.last_seq, state.first_seq == 0
        stream.recent = [ReferenceMessage(e.seq, e.time, "", b"", (("Nats-Msg-Id", e.text),)) for e in state.ids]
        server._known = server.stored()

    def _add_consumer(self, name: str, config: ConsumerConfig) -> rules.Consumer:
        """Add a consumer without validating it, so that a pull can drive the ack policy ``flow_control`` too."""
        consumer = rules.Consumer(name, config, self._server.stream, self._server.now)
        return self._server._create_consumer_queue(consumer).consumer

    def apply(self, operation: Operation) -> Reply:
        """Apply an operation, and return its reply."""
        server = self._server
        match operation:
            case operations.Publish():
                payload = build_payload(operation.payload)
                return to_reply(server.publish(operation.subject, payload, list_headers(operation)))
            case operations.Delete():
                return to_reply(server.delete_message(operation.seq))
            case operations.Purge():
                return to_reply(server.purge(*operation))
            case operations.Wait():
                server.now += operation.duration
                server.fire_timers()
                return Reply()
            case _:
                return self._apply_to_consumer(operation)

    def _apply_to_consumer(self, operation: ConsumerOperation) -> Reply:
        server, name = self._server, operation.consumer
        match operation:
            case operations.CreateConsumer():
                self._add_consumer(name, operation.config)
                server.propagate()
            case operations.DeleteConsumer():
                return to_reply(server.delete_consumer(name))
            case operations.Pull():
                request = server.pull(name, operation.batch)
                server.abandon(request)
                return Reply(deliveries=tuple(request.messages))
            case operations.Ack():
                self._acknowledge(operation)
            case operations.Nak():
                latest = server.queues[name].consumer.delivered.consumer_seq
                server.nak(rules.Delivery(name, operation.seq, latest, 1, 0), operation.delay)
            case operations.InProgress():
                server.in_progress(rules.Delivery(name, operation.seq, 1, 1, 0))
            case _:
                assert_never(operation)
        return Reply()

    def _acknowledge(self, ack: operations.Ack) -> None:
        server, consumer = self._server, self._server.queues[ack.consumer].consumer
        if consumer.config.ack_policy == "flow_control":  # This is what the reply to a flow control request does.
            retention.after_ack(server.stream, server.consumers(), consumer.ack(ack.seq, ack.consumer_seq))
            server.propagate()
        else:
            (server.term if ack.terminates else server.ack)(
                rules.Delivery(ack.consumer, ack.seq, ack.consumer_seq, 1, 0)
            )

    def read_state(self) -> State:
        """Return the state, after asserting that ``load_state`` would build an equivalent stream from it."""
        server, stream = self._server, self._server.stream
        assert (server._known, server._unblocked, stream.accepted) == (server.stored(), [], [])
        assert not any(queue.requests for queue in server.queues.values())
        storage = stream.config.storage
        messages = tuple(Message(e.seq, e.timestamp, e.subject, e.stored_size(storage)) for e in stream.messages)
        ids = tuple(MessageId(each.header("Nats-Msg-Id"), each.seq, each.timestamp) for each in stream.recent)
        consumers = tuple(map(self._read_consumer, server.consumers()))
        positions = (server.now, stream.first_seq, stream.last_seq)
        return State(stream.config, *positions, messages, stream.total_bytes(), stream.next_deadline(), ids, consumers)

    def _read_consumer(self, consumer: rules.Consumer) -> Consumer:
        has_timers = consumer.config.ack_policy != "flow_control"
        return Consumer(
            consumer.name,
            consumer.config,
            consumer.next_seq,
            tuple(consumer.initial),
            consumer.delivered,
            consumer.ack_floor,
            tuple(
                Pending(seq, each.consumer_seq, each.num_delivered, each.deadline if has_timers else 0)
                for seq, each in consumer.ack_pending.items()
            ),
            tuple(consumer.redelivery_queue),
            tuple(sorted(consumer.exhausted)),
            len(consumer.undelivered()),
        )
