"""Puts the core's ``Replica`` into a given state, applies operations to it, and reads its state back.

An operation becomes the log entries that the leader of a standalone server proposes for it.
"""

from typing import assert_never, final

from refjs.core.consumer import consumer as core
from refjs.core.consumer import entries
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.replica import entries as group_entries
from refjs.core.replica.replica import Replica
from refjs.core.stream import entries as stream_entries
from refjs.core.stream.store import stored_size_for_length
from refjs.core.types.message import StoredMessage
from refjs.core.types.records import SequenceInfo
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.rule_set import LATEST_RULES
from refjs.models.proofs import operations
from refjs.models.proofs.invariant import FLOW_CONTROL_WAIT
from refjs.models.proofs.operations import ConsumerOperation, Operation, Reply
from refjs.models.proofs.reference_driver import build_message, build_stored_message, to_reply
from refjs.models.proofs.stand_ins import encode_consumer_config
from refjs.models.proofs.state import Consumer, Message, MessageId, Pending, State
from refjs.models.reference_bridge import (
    to_core_config,
    to_core_consumer_config,
    to_publish_entry,
    to_reference_reply,
)
from refjs.reference.config import ConsumerConfig, StreamConfig
from refjs.reference.consumer import Delivery, SequencePair


@final
class CoreDriver:
    """One replica of the core, which starts empty."""

    def __init__(self, config: StreamConfig, now: int) -> None:
        self._config, self._now = config, now
        self._consumer_configs: dict[str, ConsumerConfig] = {}
        self._applied: list[tuple[str, core.Applied]] = []
        self._replica = Replica(to_core_config(config), 0, DEFAULT)

    def load_state(self, state: State, last_cleanup: int) -> None:
        """Give the new replica this state. ``last_cleanup`` is the window's lower bound on the times of its IDs."""
        stream = self._replica.stream
        for each in state.messages:
            payload = build_stored_message(state.config, each).payload
            stream.store.add(StoredMessage(each.seq, each.time, each.subject.encode(), 0, payload))
        stream.store.first_seq, stream.store.last_seq = state.first_seq, state.last_seq
        for text, seq, time in state.ids:
            stream.window.remember(text.encode(), seq, time)
        stream.window._oldest = last_cleanup
        for consumer in state.consumers:
            self._load_consumer(consumer)

    def _load_consumer(self, state: Consumer) -> None:
        start = core.Start(state.next_seq, state.num_pending, list(state.initial))
        consumer = core.Consumer(state.name, to_core_consumer_config(state.config), 0, start)
        consumer.delivered, consumer.ack_floor = SequenceInfo(*state.delivered), SequenceInfo(*state.ack_floor)
        for each in state.pending:
            never_ends = state.config.ack_policy == "flow_control"
            consumer.pending.add(each.seq, each.consumer_seq, FLOW_CONTROL_WAIT if never_ends else each.deadline)
            # The core omits a count of 1. Asking whether each unknown count is 1 would multiply the paths.
            if type(each.deliveries) is not int or each.deliveries > 1:
                consumer.deliveries[each.seq] = each.deliveries
        for seq in state.due:
            consumer.pending.queue(seq)
        for seq in state.exhausted:
            consumer.exhausted[seq], consumer.deliveries[seq] = None, state.config.max_deliver
        self._consumer_configs[state.name] = state.config
        self._replica.consumers[state.name] = consumer
        self._replica.index_consumer(consumer)

    def apply(self, operation: Operation) -> Reply:
        """Apply an operation, and return its reply."""
        consumers, self._applied, self._replica.terminated = self._replica.consumers, [], []
        for consumer in consumers.values():
            consumer.delivered.last_active = consumer.ack_floor.last_active = 0
        reply = self._apply_operation(operation)
        return reply._replace(activities=tuple(map(self._read_activity, consumers.values())))

    def _read_activity(self, consumer: core.Consumer) -> operations.Activity:
        applied = [each for name, each in self._applied if name == consumer.name]
        terminated = [each for name, each in self._replica.terminated if name == consumer.name and each]
        return operations.Activity(
            consumer.name,
            consumer.delivered.last_active,
            consumer.ack_floor.last_active,
            tuple(sorted((each.seq, each.consumer_seq, each.deliveries) for each in terminated)),
            tuple(sorted(seq for each in applied for seq in each.exhausted)),
            sum(each.freed for each in applied),
        )

    def _apply_operation(self, operation: Operation) -> Reply:
        match operation:
            case operations.Publish():
                return self._apply_to_stream(to_publish_entry(build_message(operation, self._now)))
            case operations.Delete():
                entry = stream_entries.DeleteMessage(operation.seq, timestamp=self._now)
                return self._apply_to_stream(entry)._replace(purged=0)
            case operations.Purge(pattern, seq, keep):
                return self._apply_to_stream(stream_entries.Purge(pattern.encode(), seq, keep, self._now))
            case operations.Wait():
                self._fire_timers(operation.duration)
                return Reply()
            case _:
                return self._apply_to_consumer(operation)

    def _apply_to_stream(self, entry: group_entries.GroupEntry) -> Reply:
        outcome = self._replica.apply(entry)
        assert isinstance(outcome, stream_entries.Outcome)
        return to_reply(to_reference_reply(outcome))

    def _apply_to_consumer(self, operation: ConsumerOperation) -> Reply:
        name, now = operation.consumer, self._now
        match operation:
            case operations.CreateConsumer():
                self._consumer_configs[name] = operation.config
                encoded = encode_consumer_config(to_core_consumer_config(operation.config))
                self._replica.apply(group_entries.CreateConsumer(name, encoded, now))
            case operations.DeleteConsumer():
                self._replica.apply(group_entries.DeleteConsumer(name))
            case operations.Pull():
                return Reply(deliveries=tuple(self._pull(self._replica.consumers[name], operation.batch)))
            case operations.Ack():
                kind = entries.Terminate if operation.terminates else entries.Acknowledge
                self._propose(name, kind(operation.seq, operation.consumer_seq, now, LATEST_RULES))
            case operations.Nak():
                self._propose(name, entries.Nak(operation.seq, operation.delay, now))
            case operations.InProgress():
                self._propose(name, entries.InProgress(operation.seq, now))
            case _:
                assert_never(operation)
        return Reply()

    def _propose(self, name: str, entry: entries.ConsumerEntry) -> core.Applied:
        applied = self._replica.apply(group_entries.ForConsumer(name, entry))
        assert isinstance(applied, core.Applied)
        self._applied.append((name, applied))
        return applied

    def _fire_timers(self, duration: int) -> None:
        self._now += duration
        self._replica.apply(stream_entries.Expire(self._now, rules=LATEST_RULES))
        for name in self._replica.consumers:
            for seq in self._propose(name, entries.AdvanceTime(self._now)).at_limit or ():
                self._propose(name, entries.ExhaustDeliveries(seq, self._now))

    def _pull(self, consumer: core.Consumer, batch: int) -> list[Delivery]:
        """Make passes as ``ConsumerHost`` does for one waiting request, until a pass changes nothing."""
        name, now, received = consumer.name, self._now, list[Delivery]()
        while len(received) < batch:
            order, seqs = DeliveryOrder(consumer, self._replica.stream.store, now), list[int]()
            while len(received) + len(seqs) < batch and (message := order.peek()) is not None:
                order.take()
                seqs.append(message.seq)
            for seq in order.exhausted:
                self._propose(name, entries.ExhaustDeliveries(seq, now))
            if seqs:
                made = self._propose(name, entries.Deliver(seqs, now, consumer.revision)).deliveries
                assert [each.seq for each in made] == seqs
                received += [Delivery(name, e.seq, e.consumer_seq, e.deliveries, e.pending) for e in made]
            elif not order.exhausted:
                has_moved = consumer.delivered.consumer_seq or consumer.ack_floor.stream_seq
                if not has_moved and order.scanned > consumer.delivered.stream_seq:
                    self._propose(name, entries.Skip(order.scanned + 1, now, consumer.revision))
                break
        return received

    def read_state(self) -> State:
        """Return the replica's state, after asserting that ``load_state`` would build an equivalent replica from it."""
        stream = self._replica.stream
        stream.check_invariants()
        self._check_indexes()
        store = stream.store
        messages = tuple(
            Message(
                each.seq,
                each.ts,
                each.subject.decode(),
                stored_size_for_length(store.storage, each.subject, each.header_size, each.size),
            )
            for each in store.messages()
        )
        ids = tuple(MessageId(text.decode(), seq, time) for text, (time, seq) in stream.window.items())
        consumers = tuple(map(self._read_consumer, self._replica.consumers.values()))
        positions = (self._now, store.first_seq, store.last_seq)
        return State(self._config, *positions, messages, store.bytes, stream.next_deadline(), ids, consumers)

    def _read_consumer(self, consumer: core.Consumer) -> Consumer:
        config = self._consumer_configs[consumer.name]
        pending = [
            Pending(seq, each.consumer_seq, consumer.deliveries.get(seq, 1), each.deadline)
            for seq, each in consumer.pending.items()
        ]
        if config.ack_policy == "flow_control":
            assert all(each.deadline >= FLOW_CONTROL_WAIT for each in pending)
            pending = [each._replace(deadline=0) for each in pending]
        consumer.check_invariants()
        assert not consumer.unconfirmed
        return Consumer(
            consumer.name,
            config,
            consumer.next_seq,
            tuple(consumer.first),
            SequencePair(consumer.delivered.consumer_seq, consumer.delivered.stream_seq),
            SequencePair(consumer.ack_floor.consumer_seq, consumer.ack_floor.stream_seq),
            tuple(pending),
            tuple(consumer.pending.iter_redelivery_queue()),
            tuple(sorted(consumer.exhausted)),
            consumer.num_pending,
        )

    def _check_indexes(self) -> None:
        """Assert that what the core derives from its messages, IDs and consumers agrees with them."""
        replica, stream = self._replica, self._replica.stream
        store, window, messages = stream.store, stream.window, list(stream.store.messages())
        assert store.first_ts == (messages[0].ts if messages else None)
        assert store.subjects.values.keys() == {each.subject for each in messages}
        assert sorted(chain.subject for chain in store.chains if chain) == sorted(store.subjects.values)
        for subject, chain in store.subjects.values.items():
            same = [each for each in messages if each.subject == subject]
            seqs = [each.seq for each in same]
            assert [chain.oldest_seq, *(each.newer_seq for each in same)] == [*seqs, 0]
            assert [*(each.older_seq for each in same), chain.newest_seq] == [0, *seqs]
            assert (chain.count, store.chains[chain.number]) == (len(same), chain)
            wanting = {each for each in replica.consumers.values() if each.wants(subject)}
            assert set(replica.consumers_for_subject(subject)) == wanting
        replica.tally.check_invariants([each.config for each in replica.consumers.values()])
        assert (stream.removed, stream.rollup, stream.expiry.aged, replica.strayed) == ([], None, 0, {})
        assert list(window.ages) == [text for text, _ in window.items()]
        assert window._is_ordered
        assert window._newest <= self._now
        assert window._oldest <= next((time for _, (time, _) in window.items()), self._now)
