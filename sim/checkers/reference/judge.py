"""Compares what a stream's leader does with each log entry with what the reference does.

The model starts from the leader's state, and then evolves on its own. The comparisons of ``online.replica_audit`` tie
the followers and each restarted server to that leader.
"""

from __future__ import annotations

from collections.abc import Container, Iterator
from contextlib import suppress
from functools import partial
from typing import Final, final

from refjs.core.broker.broker import Broker
from refjs.core.consumer.consumer import Applied, Consumer
from refjs.core.consumer.entries import Deliver
from refjs.core.engine.observer import Change
from refjs.core.replica.entries import ForConsumer, Publishes
from refjs.core.replica.outcomes import BatchStored, GroupOutcome, PublishOutcomes
from refjs.core.replica.replica import Replica
from refjs.core.storage.body_store import LostBodyError, UnreadableMessage
from refjs.core.stream.copied import Unexpected
from refjs.core.stream.entries import Duplicate, Publish, Refused, Removed, Stored
from refjs.core.types.config import AckPolicy
from sim.checkers.online.replica_audit import Auditor, Facts
from sim.checkers.reference.model import ModelConsumer, UnmodelledError
from sim.checkers.reference.replay import Replay, describe_message, describe_refusal
from sim.histories.records import REFERENCE, EntriesJudged
from sim.world.disk import SimDisk

MESSAGES_MAX: Final = 5_000
"""The size up to which a stream is judged. The reference keeps a plain list, so each entry costs time per message."""
_EVERY: Final = 16
"""The number of entries between two comparisons of all consumers, and between two attempts to start a model."""
_EVERY_FOR_BYTES: Final = 128


@final
class ReferenceJudge:
    """Judges the streams that one server leads."""

    def __init__(self, auditor: Auditor, disk: SimDisk) -> None:
        self._history = auditor.history
        self._auditor = auditor
        self._disk = disk
        self._entries = 0
        self._judged = 0
        self._replays: dict[str, tuple[int, Replay | None]] = {}
        """The model of each group, with the ``id`` of its replica. A reference to that would look like a leak."""

    def watch(self, broker: Broker) -> None:
        """Follow the server's new process."""
        self._replays = {}
        broker.engine.on_entry_applied = partial(self._follow_entry, broker)
        self.start_models(broker)

    def start_models(self, broker: Broker) -> None:
        """Give a model to each stream whose leadership the server has just taken, before it applies an entry."""
        for streams in () if broker.jetstream is None else broker.jetstream.streams.values():
            for host in streams.hosts.values():
                if host.leading and host.assignment.group not in self._replays and not host.pause.is_on:
                    self._start_model(host.assignment.group, host.replica)

    def record_totals(self) -> None:
        """Record how much of the server's work was judged."""
        if self._entries:
            self._history.add(EntriesJudged(self._history.now, self._disk.server, self._entries, self._judged))

    def _can_judge(self, replica: Replica) -> bool:
        # The judge reads messages, which must not use up the reads that a fault allows.
        return self._disk.is_healthy and self._disk.reads_left < 0 and len(replica.stream.store) <= MESSAGES_MAX

    def _start_model(self, group: str, replica: Replica) -> None:
        self._replays[group] = id(replica), None
        with suppress(UnmodelledError, LostBodyError, UnreadableMessage):
            self._replays[group] = id(replica), Replay(replica) if self._can_judge(replica) else None

    def _follow_entry(self, broker: Broker, change: Change) -> None:
        group, replica = change.assignment.group, change.replica
        host = None if broker.jetstream is None else broker.jetstream.local_replica_for_group(group)
        if host is None or not host.leading:
            self._replays.pop(group, None)
            return
        self._entries += 1
        known, replay = self._replays.get(group, (0, None))
        if known != id(replica) or replay is None:
            if known != id(replica) or change.position % _EVERY == 0:
                self._start_model(group, replica)
        elif not self._can_judge(replica) or not self._judge_entry(replay, change):
            self._start_model(group, replica)

    def _judge_entry(self, replay: Replay, change: Change) -> bool:
        """Record any differences. Return whether the model still has the state of the replica."""
        if isinstance(change.outcome, Unexpected):  # The copy was out of order, and changed nothing.
            return True
        try:
            results = replay.apply(change.entry)
        except UnmodelledError:
            return False
        self._judged += 1
        wrong = [each for each in _list_compared_values(change, replay, results) if each[1] != each[2]]
        for field, here, there in wrong:
            group, index = change.assignment.group, change.position
            self._auditor.record_differences(self._disk.server, group, index, {field: here}, REFERENCE, {field: there})
        return not wrong


def _list_compared_values(
    change: Change, replay: Replay, results: list[object]
) -> Iterator[tuple[str, object, object]]:
    entry, store, stream = change.entry, change.replica.stream.store, replay.stream
    inner = entry.entry if isinstance(entry, ForConsumer) else entry
    kind, repeats = type(inner).__name__, inner.repeats or () if isinstance(inner, Deliver) else ()
    yield f"result of {kind}", tuple(_list_results(change.outcome, repeats)), tuple(results)
    if not change.emptied:
        yield f"messages that {kind} removed", sorted(each.seq for each in change.removed), sorted(set(replay.removed))
    yield f"sequences after {kind}", (store.first_seq, store.last_seq), (stream.first_seq, stream.last_seq)
    yield f"number of messages after {kind}", len(store), len(stream.messages)
    names = [entry.name] if isinstance(entry, ForConsumer) else []
    if change.position % _EVERY == 0 or not isinstance(entry, Publish | Publishes | ForConsumer):
        names = [*change.replica.consumers | replay.consumers]
    if change.position % _EVERY_FOR_BYTES == 0 or len(store) < _EVERY:
        yield "bytes", store.bytes, stream.total_bytes()
    for name in names:
        here, there = (
            _describe_consumer(change.replica.consumers.get(name)),
            _describe_model(replay.consumers.get(name)),
        )
        for field in here or there:
            yield f"{field} of {name} after {kind}", here.get(field), there.get(field)


def _list_results(outcome: GroupOutcome, repeats: Container[int] = ()) -> list[object]:
    """Return the results in the form of ``Replay.apply``, which leaves out the repeated deliveries."""
    match outcome:
        case Stored():
            return [describe_message(outcome.message.seq, outcome.message.subject, outcome.message.body)]
        case PublishOutcomes():
            return [result for each in outcome.outcomes for result in _list_results(each)]
        case BatchStored():
            return [result for each in outcome.messages for result in _list_results(each)]
        case Removed():
            return [result for each in outcome.markers for result in _list_results(each)]
        case Duplicate():
            return [f"a duplicate of {outcome.seq}"]
        case Refused():
            return [describe_refusal(outcome.error.code)]
        case Applied():
            new = [each for each in outcome.deliveries if each.seq not in repeats]
            return [(each.seq, each.consumer_seq, each.deliveries, each.pending) for each in new]
        case _:
            return []


def _describe_consumer(consumer: Consumer | None) -> Facts:
    if consumer is None:
        return {}
    queued, delivered, floor = set(consumer.pending.iter_redelivery_queue()), consumer.delivered, consumer.ack_floor
    timed = () if consumer.config.ack_policy is AckPolicy.FLOW_CONTROL else consumer.pending.items()
    return {
        "last delivery": (delivered.consumer_seq, delivered.stream_seq),
        "ack floor": (floor.consumer_seq, floor.stream_seq),
        "num_pending": consumer.num_pending,
        "delivery counts": {seq: consumer.deliveries.get(seq, 1) for seq in consumer.pending.seqs()},
        "ack deadlines": {seq: each.deadline for seq, each in timed if seq not in queued},
        "messages at max_deliver": set(consumer.exhausted),
        "unconfirmed deliveries": set(consumer.unconfirmed),
    }


def _describe_model(consumer: ModelConsumer | None) -> Facts:
    if consumer is None:
        return {}
    return {
        "last delivery": tuple(consumer.delivered),
        "ack floor": tuple(consumer.ack_floor),
        "num_pending": len(consumer.undelivered()),
        "delivery counts": {seq: each.num_delivered for seq, each in consumer.ack_pending.items()},
        "ack deadlines": consumer.timers(),
        "messages at max_deliver": consumer.exhausted.copy(),
        "unconfirmed deliveries": set(consumer.unconfirmed),
    }
