"""An independent model of consumer state, derived from a stream's Raft log by the specification's rules.

The model, called a ledger, reads the entries that the stream's Raft group has committed. For each consumer, the model
tracks the unacknowledged messages, their delivery counts and their redelivery deadlines (CON-ACK-001 to CON-ACK-012).
An independent model can detect a bug that affects all servers equally, which a comparison between servers would miss.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from typing import Final, final

from refjs.core.consumer.consumer import Consumer
from refjs.core.consumer.entries import (
    Acknowledge,
    AcknowledgeEach,
    ConsumerEntry,
    Deliver,
    InProgress,
    Nak,
    Reconfigure,
    Reset,
    Terminate,
)
from refjs.core.consumer.snapshot import read_consumer
from refjs.core.raft.messages import Entry, EntryKind
from refjs.core.replica.entries import (
    CreateConsumer,
    DeleteConsumer,
    ForConsumer,
    GroupCodec,
    Publishes,
    ReleaseForConsumer,
    RestorePart,
)
from refjs.core.replica.replica import Replica
from refjs.core.storage.codec import Reader
from refjs.core.stream.entries import Publish
from refjs.core.types.config import AckPolicy, ConsumerConfig, Retention
from refjs.core.types.plain import decode_consumer_config
from refjs.core.types.units import MILLISECOND, Nanos, Seq

_CODEC: Final = GroupCodec()

Difference = tuple[str, object, object]
"""A field name, the field's value on a server, and the value that the log implies."""


@final
class _Delivery:
    """A message that was delivered but not acknowledged."""

    __slots__ = ("consumer_seq", "count", "is_delayed", "until")

    def __init__(self, consumer_seq: int, until: Nanos) -> None:
        self.consumer_seq = consumer_seq
        """An upper bound on the consumer sequence of the first delivery."""
        self.count = 1
        self.is_delayed = False
        """Whether a client has sent a NAK that delays redelivery until the time ``until``."""
        self.until: Nanos | None = until
        """The time at which the ack wait expires, or None if redelivery is due immediately or the time is unknown."""


@final
class _ConsumerModel:
    """The expected state of one consumer that requires acks, derived from the stream's Raft log."""

    def __init__(self, config: ConsumerConfig) -> None:
        self.unacked: dict[Seq, _Delivery] = {}
        self._config = config
        self._revision = 0
        self._highest: Seq = 0
        self._deliveries = 0
        """The number of deliveries since the last reset, including those of messages that were removed meanwhile."""
        self._ack_floor = 0
        """A lower bound on the consumer sequence of the ack floor, under ack policy ``all``."""

    def apply_log_entry(self, entry: ConsumerEntry) -> None:
        """Apply a log entry. Entry types that do not affect unacknowledged messages are ignored."""
        match entry:
            case Deliver() if entry.revision == self._revision:
                for known in [self.unacked[seq] for seq in entry.repeats or [] if seq in self.unacked]:
                    known.until = None  # The ack wait starts again, unless the client has responded meanwhile.
                for seq in entry.seqs:
                    self._record_delivery(seq, entry.timestamp)
            case Acknowledge() | Terminate() if self._config.ack_policy is AckPolicy.ALL:
                self._ack_all_up_to(entry)
            case Acknowledge() | Terminate():
                self.unacked.pop(entry.seq, None)
            case AcknowledgeEach():
                for seq in entry.seqs:
                    self.unacked.pop(seq, None)
            case InProgress() if entry.seq in self.unacked:
                known = self.unacked[entry.seq]
                known.until, known.is_delayed = entry.timestamp + self._ack_wait_for_delivery(known.count), False
            case Nak() if entry.seq in self.unacked:
                known = self.unacked[entry.seq]
                grown = self._ack_wait_for_delivery(known.count) - self._ack_wait_for_delivery(1)
                known.until = entry.timestamp + entry.delay + grown if entry.delay > 0 else None
                known.is_delayed = entry.delay > 0
            case Reset():
                self.unacked.clear()
                self._revision, self._highest, self._deliveries, self._ack_floor = self._revision + 1, 0, 0, 0
            case Reconfigure():
                self.apply_config(decode_consumer_config(entry.config))
            case _:
                pass

    def apply_config(self, config: ConsumerConfig) -> None:
        """Apply a new consumer configuration, and mark the redelivery deadlines of unacked messages as unknown."""
        self._config = config
        self._revision += 1
        for known in self.unacked.values():
            known.until = None

    def _ack_all_up_to(self, entry: Acknowledge | Terminate) -> None:
        """Apply an ack under ack policy ``all`` (CON-ACK-003, CON-ACK-004).

        An ack from before a reset can name a delivery that has not happened yet, or one below the ack floor.
        """
        if entry.seq <= self._highest and self._ack_floor < entry.consumer_seq <= self._deliveries:
            if (acked := self.unacked.get(entry.seq)) is not None and acked.count == 1:
                self._ack_floor = min(entry.consumer_seq, acked.consumer_seq)
            self.unacked = {seq: known for seq, known in self.unacked.items() if seq > entry.seq}

    def _record_delivery(self, seq: Seq, timestamp: Nanos) -> None:
        self._deliveries += 1
        known = self.unacked.get(seq)
        if known is not None:
            known.count += 1
            known.until, known.is_delayed = timestamp + self._ack_wait_for_delivery(known.count), False
        elif seq > self._highest:  # A lower sequence belongs to a message that was already acknowledged.
            self._highest = seq
            self.unacked[seq] = _Delivery(self._deliveries, timestamp + self._ack_wait_for_delivery(1))

    def _ack_wait_for_delivery(self, count: int) -> Nanos:
        backoff = self._config.backoff
        return max(MILLISECOND, backoff[min(count, len(backoff)) - 1] if backoff else self._config.ack_wait)


@final
class Ledger:
    """The modelled state of a group's consumers at one index of the group's log."""

    def __init__(self) -> None:
        self.index = 0
        self._committed: deque[Entry] = deque()
        """Committed entries that are not applied yet, because the servers being compared may not have reached them."""
        self._models: dict[str, _ConsumerModel] = {}
        self._restored: set[str] = set()
        """The consumers that came from a backup. The log does not show how they reached their state."""
        self._is_whole = True
        self._acked: dict[str, set[Seq]] = {}
        """The acknowledged sequences of every consumer that ever existed."""
        self._removes = False
        """Whether any log entry may have removed unacknowledged messages."""
        self._is_copied = False
        """Whether a mirror or source has read the stream. Its acks remove a work queue's messages for all consumers."""

    def queue_committed_entries(self, entries: Sequence[Entry]) -> None:
        """Queue the entries that the group has newly committed."""
        last = self._committed[-1].index if self._committed else self.index
        if entries and entries[0].index != last + 1:
            self._is_whole = False
        if self._is_whole:
            self._committed.extend(entries)

    def is_ack_missing(self, name: str, seq: Seq) -> bool:
        """Return whether the log lacks an ack of sequence ``seq`` for the consumer ``name``."""
        while self._committed:
            self._apply_log_entry(self._committed.popleft())
        return self._is_whole and name in self._acked and seq not in self._acked[name]

    def differences_from_replica(self, index: int, replica: Replica) -> Iterator[Difference]:
        """Yield the differences between the consumer model and a replica that has applied the log up to ``index``."""
        while self._committed and self._committed[0].index <= index:
            self._apply_log_entry(self._committed.popleft())
        if not self._is_whole or self.index != index:
            return
        store, config = replica.stream.store, replica.stream.config
        limits = config.max_msgs, config.max_bytes, config.max_age, config.max_msgs_per_subject
        may_remove = (
            self._removes or any(limit > 0 for limit in limits) or config.allow_rollup_hdrs or config.allow_msg_ttl
        )
        may_remove = may_remove or (config.retention is Retention.WORK_QUEUE and self._is_copied)
        for name, model in self._models.items():
            consumer = replica.consumers.get(name)
            if consumer is None or not _can_model_consumer(consumer.config):
                continue
            stored = {seq: known for seq, known in model.unacked.items() if seq in store}
            if config.retention is not Retention.LIMITS and not may_remove and len(stored) < len(model.unacked):
                gone = tuple([seq for seq in model.unacked if seq not in stored])
                yield f"set of unacknowledged messages of {name} that the stream has removed", "none", gone
            yield from _find_differences_from_model(consumer, stored)

    def _apply_log_entry(self, entry: Entry) -> None:
        self.index = entry.index
        if entry.kind is not EntryKind.NORMAL:
            return
        match _CODEC.decode(entry.data):
            case Publish() | Publishes() | ReleaseForConsumer():
                pass
            case ForConsumer() as reported:
                if reported.name in self._models:
                    self._models[reported.name].apply_log_entry(reported.entry)
                    self._acked.setdefault(reported.name, set()).update(_seqs_acked_by_entry(reported.entry))
            case CreateConsumer() as created:
                config = decode_consumer_config(created.config)
                self._is_copied = self._is_copied or config.sourcing or config.direct
                if created.name in self._models:
                    self._models[created.name].apply_config(config)
                elif created.name not in self._restored:
                    self._models[created.name] = _ConsumerModel(config)
            case DeleteConsumer() as deleted:
                self._models.pop(deleted.name, None)
                self._restored.discard(deleted.name)
            case RestorePart() as part:
                self._restored.update(read_consumer(Reader(each)).name for each in part.consumers)
                self._removes = True
            case _:
                self._removes = True


def _can_model_consumer(config: ConsumerConfig) -> bool:
    """Return whether the independent consumer model can predict the state of a consumer with this configuration.

    The consumer model does not cover ack policy ``all`` combined with ``max_deliver``. Under ack policy ``all``, an ack
    of a later message does not acknowledge a message that has already reached ``max_deliver``.
    """
    return config.ack_policy is AckPolicy.EXPLICIT or (config.ack_policy is AckPolicy.ALL and config.max_deliver <= 0)


def _seqs_acked_by_entry(entry: ConsumerEntry) -> Sequence[Seq]:
    if isinstance(entry, AcknowledgeEach):
        return entry.seqs
    return [entry.seq] if isinstance(entry, Acknowledge | Terminate) else []


def _find_differences_from_model(consumer: Consumer, stored: dict[Seq, _Delivery]) -> Iterator[Difference]:
    """Yield the differences between a consumer and its model.

    Messages that reached ``max_deliver`` count as unacked.
    """
    pending = dict(consumer.pending.items())
    actual, expected = sorted({*pending, *consumer.exhausted}), sorted(stored)
    if actual != expected:
        yield f"set of unacknowledged messages of {consumer.name}", tuple(actual), tuple(expected)
        return
    due = set(consumer.pending.iter_redelivery_queue())
    for seq, known in stored.items():
        count = consumer.deliveries.get(seq, 1)
        if count != known.count:
            yield f"delivery count of message {seq} of {consumer.name}", count, known.count
        if known.is_delayed and known.until is not None and seq in due and consumer.timestamp < known.until:
            yield f"time at which message {seq} of {consumer.name} is due", consumer.timestamp, known.until
        if known.until is not None and seq in pending and seq not in due and pending[seq].deadline != known.until:
            yield f"ack wait of message {seq} of {consumer.name}", pending[seq].deadline, known.until
