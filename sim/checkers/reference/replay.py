"""Applies a stream's log entries to the reference, and returns the result that a replica must have."""

from dataclasses import replace
from typing import assert_never, final

from refjs.core.consumer.entries import (
    Acknowledge,
    AcknowledgeEach,
    ConfirmSent,
    ConsumerEntry,
    Deliver,
    Reconfigure,
    Reset,
    Terminate,
)
from refjs.core.replica.entries import (
    Adopt,
    BeginRemoval,
    CreateConsumer,
    DeleteConsumer,
    ForConsumer,
    GroupEntry,
    PublishBatch,
    Publishes,
    ReleaseForConsumer,
    RemoveUnneeded,
    RestorePart,
)
from refjs.core.replica.replica import Replica
from refjs.core.stream.copied import MIRROR, Copied, PassOver
from refjs.core.stream.entries import (
    Configure,
    DeleteMessage,
    Expire,
    Fire,
    MessageLost,
    Publish,
    Purge,
    PurgeRange,
    TrimPerSubject,
    TrimRange,
)
from refjs.core.types.plain import decode_consumer_config, decode_stream_config
from refjs.core.types.rule_set import RULES_12
from refjs.reference import counters, retention, schedules
from refjs.reference.atomic_batch import check_commit
from refjs.reference.config import StreamConfig
from refjs.reference.consumer import Consumer
from refjs.reference.errors import ApiError
from refjs.reference.message import Message
from refjs.reference.subjects import matches
from sim.checkers.reference import consumer_replay
from sim.checkers.reference.conversion import (
    convert_consumer_config,
    convert_message,
    convert_replica,
    convert_stream_config,
)
from sim.checkers.reference.model import ModelConsumer, ModelStream, UnmodelledError

_Step = PurgeRange | TrimRange | TrimPerSubject | ReleaseForConsumer | RemoveUnneeded
type _Change = (
    Fire | Expire | MessageLost | PassOver | Adopt | Configure | CreateConsumer | DeleteConsumer | BeginRemoval | _Step
)


def describe_refusal(code: int) -> str:
    """Return the result of a refused entry."""
    return f"error {code}"


def describe_message(seq: int, subject: bytes, body: bytes) -> tuple[int, bytes, bytes]:
    """Return the result of a stored message."""
    return seq, subject, body


@final
class Replay:
    """The reference's state of one stream, which starts as that of ``replica``."""

    def __init__(self, replica: Replica) -> None:
        self.stream, self.consumers = convert_replica(replica)
        self.removed: list[int] = []
        """The sequences that the latest entry has removed."""
        self._revision, self._is_restoring = replica.revision, replica.restoring

    def apply(self, entry: GroupEntry) -> list[object]:
        """Return the entry's results: stored messages, deliveries, duplicates and refusals. Each is one element."""
        self.removed = []
        self.stream.marker_time = None
        if isinstance(entry, Expire | Adopt) and entry.rules >= RULES_12:
            self.stream.marker_time = entry.timestamp - (entry.lead if isinstance(entry, Expire) else 0)
        results = self._apply_entry(entry)
        self._notify_consumers()
        return results

    def _apply_entry(self, entry: GroupEntry) -> list[object]:
        match entry:
            case Publish():
                return self._publish(entry)
            case Publishes():
                return [result for each in entry.messages for result in self._publish(each)]
            case ForConsumer():
                consumer = self.consumers.get(entry.name)
                return [] if consumer is None else self._apply_to_consumer(consumer, entry.entry)
            case PublishBatch():
                return self._publish_batch([self._convert(each) for each in entry.messages])
            case Copied():
                return self._copy(entry)
            case Purge() | DeleteMessage():
                return self._remove_on_request(entry)
            case PurgeRange() if isinstance(refusal := self.stream.purge(seq=1), ApiError):  # This removes nothing.
                return [describe_refusal(refusal.err_code)]
            case RestorePart():
                return self._restore(entry)
            case _:
                self._change_state(entry)
                return self._notify_consumers()

    def _change_state(self, entry: _Change) -> None:
        match entry:
            case Fire():
                self._fire_schedule(entry)
            case Expire():
                self.stream.expire(entry.timestamp)
            case MessageLost():
                self._lose_message(entry.seq)
            case PassOver():
                self.stream.skip_to(entry.seq)
            case Adopt() | Configure():
                self._update_stream(entry)
            case CreateConsumer() | DeleteConsumer():
                self._change_consumers(entry)
            case PurgeRange() | TrimRange() | TrimPerSubject() | ReleaseForConsumer() | RemoveUnneeded():
                self._remove_in_range(entry)
            case BeginRemoval():
                pass
            case _:
                assert_never(entry)

    # -- messages -------------------------------------------------------------------------------------------------

    def _convert(self, entry: Publish) -> Message:
        return convert_message(self.stream.last_seq + 1, entry.timestamp, entry)

    def _has_interest(self, message: Message) -> bool:
        return retention.has_interest(self.stream, self._list_consumers(), message.subject)

    def _publish(self, entry: Publish) -> list[object]:
        message = self._convert(entry)
        reply = self.stream.publish(message, has_interest=self._has_interest(message))
        if isinstance(reply, ApiError):
            return [describe_refusal(reply.err_code)]
        return [f"a duplicate of {reply.seq}"] if reply.duplicate else self._notify_consumers()

    def _publish_batch(self, batch: list[Message]) -> list[object]:
        if error := check_commit(self.stream, batch):
            return [describe_refusal(error.err_code)]
        return [
            result
            for each in batch
            for result in self._store(self.stream.rewrite(each) if self._has_interest(each) else each)
        ]

    def _store(self, message: Message) -> list[object]:
        self.stream.store(replace(message, seq=self.stream.last_seq + 1), has_interest=self._has_interest(message))
        return self._notify_consumers()

    def _fire_schedule(self, entry: Fire) -> None:
        for schedule in [each for each in self.stream.messages if each.seq == entry.seq]:
            message = schedules.build_message(schedule, self.stream.messages, entry.timestamp)
            message = replace(message, subject=self.stream.config.transform(message.subject))
            message = replace(message, seq=self.stream.last_seq + 1)
            self.stream.store(message, has_interest=self._has_interest(message))

    def _copy(self, entry: Copied) -> list[object]:
        """Store the next message of an origin. The checker of P12 judges which message that is."""
        stream, message = self.stream, self._convert(entry.message)
        if entry.key == MIRROR and entry.seq <= stream.last_seq:
            return []
        if entry.key != MIRROR and (seq := stream.find_duplicate(message.header("Nats-Msg-Id"), message.timestamp)):
            return [f"a duplicate of {seq}"]
        if self._has_interest(message) and (error := stream.check_size(message) or stream.check_discard_new(message)):
            return [describe_refusal(error.err_code)]
        if stream.config.allow_msg_counter:
            last = stream.find_last(message.subject)
            if error := counters.check_missing(stream.config, message) or counters.check_total(stream.config, last):
                return [describe_refusal(error.err_code)]
            origin = message.header("Nats-Stream-Source").split(" ")  # STR-SRC-003
            try:
                message = counters.add_sourced(message, last, origin[0], origin[4])
            except (LookupError, ValueError, TypeError) as cause:
                raise UnmodelledError("an increment from a stream without counters") from cause
        stream.skip_to(entry.seq - 1 if entry.key == MIRROR else 0)
        return self._store(message)

    def _restore(self, entry: RestorePart) -> list[object]:
        """Add the messages of a backup, which no limit checks. The creation of the stream follows."""
        stream = self.stream
        if entry.consumers or stream.config.first_seq:
            raise UnmodelledError("a backup with consumers or with first_seq")
        stream.messages = [*stream.messages, *(convert_message(each.seq, each.ts, each) for each in entry.messages)]
        stream.skip_to(max([entry.last_seq, *(each.seq for each in entry.messages)]))
        stream.is_new, self._is_restoring = False, entry.more
        stream.last_msg_id = stream.messages[-1].header("Nats-Msg-Id") if stream.messages else ""
        return []

    def _lose_message(self, seq: int) -> None:
        if self.stream.config.allow_msg_counter:
            raise UnmodelledError("a lost total")
        self.stream.remove([each for each in self.stream.messages if each.seq == seq])

    def _notify_consumers(self) -> list[object]:
        """Tell the consumers of the latest changes to the stream, and return the messages that it has stored."""
        stream = self.stream
        accepted, removed, stream.accepted, stream.removed = stream.accepted, stream.removed, [], []
        self.removed += removed
        for consumer in self.consumers.values():
            if removed:
                consumer.on_removed(removed)
            for each in accepted:
                if each.rollup:  # STR-ROL-004
                    consumer.skip_purged(each.message.subject if each.rollup == "sub" else "")
        if any(each.rollup == "sub" and not each.is_stored for each in accepted):
            raise UnmodelledError("a rollup that a later entry completes")
        stored = [each.message for each in accepted if each.is_stored]
        return [
            describe_message(each.seq, each.subject.encode(), each.header_block() + each.payload) for each in stored
        ]

    # -- removals -------------------------------------------------------------------------------------------------

    def _remove_on_request(self, entry: Purge | DeleteMessage) -> list[object]:
        if isinstance(entry, DeleteMessage):
            error = self.stream.delete(entry.seq)
            return [] if error is None else [describe_refusal(error.err_code)]
        pattern = entry.subject.decode()
        reply = self.stream.purge(pattern, entry.seq, entry.keep)
        if isinstance(reply, ApiError):
            return [describe_refusal(reply.err_code)]
        self._notify_consumers()
        for consumer in self.consumers.values():
            consumer.skip_purged(pattern)
        return []

    def _remove_in_range(self, step: _Step) -> None:
        """Apply one step of a removal that 0.6.0 has logged."""
        stream = self.stream
        inside = [each for each in stream.messages if step.start <= each.seq < step.end]
        match step:
            case PurgeRange():
                stream.remove([each for each in inside if matches(step.subject.decode() or ">", each.subject)])
            case TrimRange():
                stream.remove(inside)
            case TrimPerSubject():
                for each in inside:
                    stream.remove(stream.matching(each.subject)[: -step.limit][:1])
            case ReleaseForConsumer():
                others = [each for each in self._list_consumers() if each.name != step.name]
                retention.remove_unneeded(stream, others, inside)
            case RemoveUnneeded():
                consumers = self._list_consumers()
                wanted = [m for m in inside if not consumers or any(c.config.accepts(m.subject) for c in consumers)]
                retention.remove_unneeded(stream, consumers, wanted)

    def _create_stream(self, config: StreamConfig) -> None:
        stream = self.stream
        if self._is_restoring:
            raise UnmodelledError("an interrupted restore")
        if stream.is_new or (stream.config.first_seq and stream.last_seq < stream.config.first_seq):
            self.stream = ModelStream(config)
        else:  # It has the messages of a backup.
            stream.config = config
            stream.recover()
            stream.used_ids = {each.header("Nats-Msg-Id") for each in stream.recent}

    def _update_stream(self, entry: Adopt | Configure) -> None:
        if isinstance(entry, Adopt):
            if not self._revision:
                self._create_stream(convert_stream_config(decode_stream_config(entry.config)))
            if entry.revision <= self._revision:
                return
            self._revision = entry.revision
        before = self.stream.config.retention
        self.stream.update(convert_stream_config(decode_stream_config(entry.config)), entry.timestamp)
        if (before, self.stream.config.retention) == ("limits", "interest"):
            retention.after_switch_to_interest(self.stream, self._list_consumers())

    # -- consumers ------------------------------------------------------------------------------------------------

    def _list_consumers(self) -> list[Consumer]:
        return list(self.consumers.values())

    def _change_consumers(self, entry: CreateConsumer | DeleteConsumer) -> None:
        if isinstance(entry, DeleteConsumer):
            if self.consumers.pop(entry.name, None) is not None and not entry.keeps_messages:
                retention.after_consumer_deleted(self.stream, self._list_consumers())
        elif entry.name in self.consumers:
            self._reposition(self.consumers[entry.name], Reconfigure(entry.config))
        else:
            config = convert_consumer_config(decode_consumer_config(entry.config))
            self.consumers[entry.name] = ModelConsumer(entry.name, config, self.stream, entry.timestamp)

    def _apply_to_consumer(self, consumer: ModelConsumer, entry: ConsumerEntry) -> list[object]:
        match entry:
            case Deliver():
                sent = consumer_replay.deliver(consumer, entry)
                if consumer.config.ack_policy == "none":  # STR-RET-007
                    seqs = [each[0] for each in sent if isinstance(each, tuple)]
                    retention.after_ack(self.stream, self._list_consumers(), seqs)
                return [*sent]
            case Acknowledge() | Terminate() | AcknowledgeEach() | ConfirmSent():
                retention.after_ack(self.stream, self._list_consumers(), consumer_replay.acknowledge(consumer, entry))
            case Reset() | Reconfigure():
                self._reposition(consumer, entry)
            case _:
                consumer_replay.reschedule(consumer, entry)
        return []

    def _reposition(self, consumer: ModelConsumer, entry: Reset | Reconfigure) -> None:
        held, old = retention.held_for(self.stream, consumer), consumer.config
        consumer.revision += 1
        if isinstance(entry, Reset):
            consumer.reset(entry.seq)
            consumer.unconfirmed.clear()
        else:
            consumer.update(convert_consumer_config(decode_consumer_config(entry.config)))
            for seq in sorted(consumer.ack_pending) if consumer.config.deliver_subject != old.deliver_subject else ():
                consumer.requeue(seq, 0)  # CON-PSH-008
        retention.remove_unneeded(self.stream, self._list_consumers(), held)
