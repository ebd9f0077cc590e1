"""A replica, which is a stream with its consumers, behaves like ``refjs.reference``."""

from copy import copy, deepcopy
from dataclasses import replace
from typing import Final

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule, run_state_machine_as_test

from refjs import reference
from refjs.core.consumer.consumer import Applied, Consumer
from refjs.core.consumer.entries import (
    Acknowledge,
    AdvanceTime,
    ConsumerEntry,
    Deliver,
    ExhaustDeliveries,
    InProgress,
    Nak,
    Reset,
    Skip,
    Terminate,
)
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.replica.entries import CreateConsumer, DeleteConsumer, ForConsumer, GroupCodec, GroupEntry
from refjs.core.replica.outcomes import BatchStored, ConsumerGone, ConsumerMade, GroupOutcome, PublishOutcomes
from refjs.core.replica.replica import Replica
from refjs.core.stream.copied import Unexpected
from refjs.core.stream.entries import Configure, DeleteMessage, Expire, Purge, Skipped
from refjs.core.types.config import AckPolicy, ConsumerConfig, DeliverPolicy
from refjs.core.types.plain import encode_config
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.models.reference_bridge import Reply, to_core_config, to_publish_entry, to_reference_reply
from refjs.reference import retention
from refjs.reference.config import Retention
from refjs.reference.consumer import Consumer as ConsumerModel
from refjs.reference.message import Message
from tests.core.stream.stream_offers import SUBJECTS

T0: Final = 1_000 * SECOND
NAMES: Final = ("c1", "c2")
STARTS: Final = ("all", "all", "all", "new", "last", "last_per_subject", "by_start_sequence", "by_start_time")
FILTERS: Final = ((), (), (), ("a",), ("b.>",), ("b.x",), ("a", "b.y"), (">",))
RULES: Final = reference.StreamConfig(storage="memory", allow_rollup_hdrs=True)

stream_rules = st.builds(
    replace,
    st.just(RULES),
    max_msgs=st.sampled_from([-1, -1, 3]),
    max_msgs_per_subject=st.sampled_from([-1, -1, 2]),
    max_age=st.sampled_from([0, 0, 4 * SECOND]),
)
consumer_rules = st.builds(
    reference.ConsumerConfig,
    filter_subjects=st.sampled_from(FILTERS),
    deliver_policy=st.sampled_from(STARTS),
    opt_start_seq=st.integers(1, 6),
    ack_policy=st.sampled_from(["explicit", "explicit", "all", "none"]),
    ack_wait=st.sampled_from([SECOND, 3 * SECOND]),
    backoff=st.sampled_from([(), (), (SECOND, 2 * SECOND)]),
    max_deliver=st.sampled_from([-1, -1, 1, 2, 3]),
    max_ack_pending=st.sampled_from([-1, 1, 2, 10]),
)
choices = st.integers(0, 100)


def consumer_config_of(given: reference.ConsumerConfig) -> ConsumerConfig:
    """Return the server's configuration that corresponds to ``given``."""
    config = ConsumerConfig(
        deliver_policy=DeliverPolicy(given.deliver_policy),
        ack_policy=AckPolicy(given.ack_policy),
        ack_wait=given.ack_wait,
        backoff=list(given.backoff),
        max_deliver=given.max_deliver,
        max_ack_pending=given.max_ack_pending,
    )
    if len(given.filter_subjects) == 1:
        config.filter_subject = given.filter_subjects[0]
    else:
        config.filter_subjects = list(given.filter_subjects)
    if given.deliver_policy == "by_start_sequence":
        config.opt_start_seq = given.opt_start_seq
    if given.deliver_policy == "by_start_time":
        config.opt_start_time = given.opt_start_time
    return config


class ReplicaMachine(RuleBasedStateMachine):
    """Entries have the same effect on the model, on the replica, and on a twin that receives them as bytes."""

    def __init__(self) -> None:
        super().__init__()
        self.model = reference.JetStream(RULES, T0)
        self.replica = Replica(to_core_config(RULES), T0, DEFAULT)
        self.twin = self.replica
        self.watched: dict[str, Watch] = {}

    @initialize(
        drawn=stream_rules,
        policy=st.sampled_from(["limits", "interest", "workqueue"]),
        consumers=st.lists(consumer_rules, min_size=1, max_size=2),
        subjects=st.lists(st.sampled_from(SUBJECTS), max_size=6),
        early=st.booleans(),
    )
    def begin(
        self,
        drawn: reference.StreamConfig,
        policy: Retention,
        consumers: list[reference.ConsumerConfig],
        subjects: list[str],
        *,
        early: bool,
    ) -> None:
        """Start with a random stream that already has messages and consumers."""
        self.model = reference.JetStream(replace(drawn, retention=policy), T0)
        self.replica = Replica(to_core_config(self.model.stream.config), T0, DEFAULT)
        self.twin = self.replica.fork()
        for subject in subjects[: 0 if early else 3]:
            self.publish(subject, 1)
        for name, given in zip(NAMES, consumers, strict=False):
            self.create(name, given, len(subjects))
        for subject in subjects:
            self.publish(subject, 1)

    @property
    def consumers(self) -> dict[str, ConsumerModel]:
        """The consumers of the reference, by name."""
        return {consumer.name: consumer for consumer in self.model.consumers()}

    def apply(self, entry: GroupEntry) -> GroupOutcome:
        """Apply ``entry`` to the replica and, from its bytes, to the twin."""
        codec = GroupCodec()
        data = codec.encode(entry)
        assert codec.encode(codec.decode(data)) == data
        self.twin.apply(codec.decode(data))
        outcome = self.replica.apply(entry)
        if isinstance(outcome, Skipped) and outcome.purge is not None:
            self.apply(outcome.purge)  # The leader proposes this entry next.
        return outcome

    def answer(self, entry: GroupEntry) -> Reply:
        """Apply a stream entry, and return its reply."""
        outcome = self.apply(entry)
        assert not isinstance(
            outcome, Applied | BatchStored | ConsumerMade | ConsumerGone | Unexpected | PublishOutcomes
        )
        return to_reference_reply(outcome)

    def apply_to(self, name: str, entry: ConsumerEntry) -> Applied:
        """Apply an entry of one consumer."""
        applied = self.apply(ForConsumer(name, entry))
        assert isinstance(applied, Applied)
        return applied

    # -- the stream ---------------------------------------------------------------------------------------------

    @rule(
        subject=st.sampled_from(SUBJECTS), count=st.integers(1, 3), rollup=st.sampled_from(["", "", "", "sub", "all"])
    )
    def publish(self, subject: str, count: int, rollup: str = "") -> None:
        """Publish some messages on one subject."""
        for _ in range(count):
            self.model.now += 1
            headers = {"Nats-Rollup": rollup} if rollup else {}
            message = Message(0, self.model.now, subject, b"x", tuple(headers.items()))
            assert self.answer(to_publish_entry(message)) == self.model.publish(subject, b"x", headers)

    @rule(subject=st.sampled_from([None, None, "", ">", "a", "b.>"]), by=choices, keep=st.integers(0, 2))
    def take_away(self, subject: str | None, by: int, keep: int) -> None:
        """Delete a message, or purge many."""
        if subject is None:
            self.delete(by)
        else:
            self.purge(subject, by, keep)

    def delete(self, by: int) -> None:
        """Delete a stored message."""
        stored = self.model.stream.messages
        if stored:
            seq = stored[by % len(stored)].seq
            assert self.answer(DeleteMessage(seq)) == (self.model.delete_message(seq) or 1)

    def purge(self, subject: str, by: int, keep: int) -> None:
        """Purge everything, below a sequence that may be past the end, or all but the newest messages."""
        seqs = range(self.model.stream.first_seq, self.model.stream.last_seq + 4)
        wanted = (0, keep) if keep else (seqs[by % len(seqs)] if by % 3 else 0, 0)
        assert self.answer(Purge(subject.encode(), *wanted)) == self.model.purge(subject, *wanted)

    @rule(drawn=stream_rules, turn=st.booleans())
    def configure(self, drawn: reference.StreamConfig, *, turn: bool) -> None:
        """Update the stream. A work queue keeps its retention policy (STR-CFG-006)."""
        policy, before = self.model.stream.config.retention, len(self.model.stored())
        if turn and policy != "workqueue":
            policy = "interest" if policy == "limits" else "limits"
        config = replace(drawn, retention=policy)
        removed = self.answer(Configure(encode_config(to_core_config(config)), self.model.now))
        limited = copy(self.model.stream)
        assert removed == limited.update(config, self.model.now) <= before
        assert self.model.update_stream(config) is None

    # -- consumers ----------------------------------------------------------------------------------------------

    @rule(name=st.sampled_from(NAMES), drawn=consumer_rules, by=choices, removes=st.sampled_from([False, False, True]))
    def change(self, name: str, drawn: reference.ConsumerConfig, by: int, *, removes: bool) -> None:
        """Create a consumer, update it, or delete it."""
        if removes:
            self.remove(name)
        else:
            self.create(name, drawn, by)

    def create(self, name: str, drawn: reference.ConsumerConfig, by: int) -> None:
        """Create a consumer, or update the fields that an update may change (CON-CFG-033)."""
        known, now = self.consumers.get(name), self.model.now
        timestamps = [message.timestamp for message in self.model.stream.messages]
        given = replace(drawn, opt_start_time=[*timestamps, now, now + 1][by % (len(timestamps) + 2)])
        if self.model.stream.config.retention == "workqueue":
            filters = ("a",) if name == "c1" else ("b.>",)
            given = replace(given, filter_subjects=filters, deliver_policy="all", ack_policy="explicit")
        if known is not None:
            fixed = known.config
            given = replace(given, ack_policy=fixed.ack_policy, deliver_policy=fixed.deliver_policy)
            given = replace(given, opt_start_seq=fixed.opt_start_seq, opt_start_time=fixed.opt_start_time)
        given = replace(
            given,
            opt_start_seq=given.opt_start_seq if given.deliver_policy == "by_start_sequence" else 0,
            opt_start_time=given.opt_start_time if given.deliver_policy == "by_start_time" else None,
            filter_subjects=given.filter_subjects or ((">",) if given.deliver_policy == "last_per_subject" else ()),
            backoff=given.backoff[:1] if given.max_deliver == 1 else given.backoff,
        )
        self.apply(CreateConsumer(name, encode_config(consumer_config_of(given)), now))
        before = self.list_exhausted()
        assert self.model.add_consumer(name, given) is None
        if known is None:
            self.watched[name] = Watch(self.consumers[name])
        else:  # A shorter ack wait can make timers due. The reference fires them at once, and so does a leader.
            self.apply(Expire(now))
            self.fire_ack_timers(before)

    def remove(self, name: str) -> None:
        """Delete a consumer."""
        if name in self.consumers:
            self.apply(DeleteConsumer(name))
            self.model.delete_consumer(name)
            del self.watched[name]

    @rule(name=st.sampled_from(NAMES), by=choices)
    def reset(self, name: str, by: int) -> None:
        """Reset a consumer to its current position, or to any sequence up to the stream's next one."""
        if name in self.consumers:
            seq = by % (self.model.stream.last_seq + 2)
            skips = self.consumers[name].config.deliver_policy == "last_per_subject"
            to_latest = skips and self.model.stream.config.max_msgs_per_subject != 1
            self.apply_to(name, Reset(seq, self.model.now, to_latest=to_latest))
            self.model.reset_consumer(name, seq)
            self.watched[name] = Watch(self.consumers[name])

    @rule(name=st.sampled_from(NAMES), most=st.integers(1, 4))
    def deliver(self, name: str, most: int) -> None:
        """Deliver the next messages and give up exhausted ones. A delivery for another revision has no effect."""
        if name not in self.consumers:
            return
        model, consumer = self.consumers[name], self.replica.consumers[name]
        order, seqs = DeliveryOrder(consumer, self.replica.stream.store, self.model.now), list[int]()
        message = order.peek()
        while message is not None and len(seqs) < most:
            order.take()
            seqs.append(message.seq)
            message = order.peek()
        if not seqs and not model.undelivered():
            self.apply_to(name, Skip(self.model.stream.last_seq + 1, self.model.now, consumer.revision))
            model.skip_unmatched()
        self.watched[name].about_to_deliver(model, seqs)
        exhausted, deliveries = set(model.exhausted), list[reference.Delivery]()
        for _ in seqs:  # The core picks a batch before exhausted messages make room, so its batch can be shorter.
            seq = model.next_to_deliver(self.model.now)
            assert seq is not None
            deliveries.append(model.deliver(seq, self.model.now))
        if len(seqs) < most:
            assert model.next_to_deliver(self.model.now) is None or order.exhausted
        else:
            model.next_to_deliver(self.model.now)
        assert set(order.exhausted) == model.exhausted - exhausted
        if model.config.ack_policy == "none":
            retention.after_ack(self.model.stream, self.model.consumers(), seqs)
            self.model.propagate()  # Another consumer may have one of the removed messages pending.
        for seq in order.exhausted:
            assert self.apply_to(name, ExhaustDeliveries(seq, self.model.now)).exhausted == [seq]
        assert self.apply_to(name, Deliver(seqs, self.model.now, consumer.revision + 1)).deliveries == []
        applied = self.apply_to(name, Deliver(seqs, self.model.now, consumer.revision))
        assert [(name, d.seq, d.consumer_seq, d.deliveries, d.pending) for d in applied.deliveries] == deliveries
        self.watched[name].note(deliveries)

    @rule(name=st.sampled_from(NAMES), most=st.integers(1, 3), rounds=st.integers(1, 3))
    def neglect(self, name: str, most: int, rounds: int) -> None:
        """Deliver messages and leave them unacknowledged until the ack wait expires."""
        for _ in range(rounds):
            self.deliver(name, most)
            self.let_time_pass(3 * SECOND)

    # -- acknowledgements ---------------------------------------------------------------------------------------

    @rule(name=st.sampled_from(NAMES), by=choices, kind=st.sampled_from([Acknowledge, Acknowledge, Terminate]))
    def ack(self, name: str, by: int, kind: type[Acknowledge | Terminate]) -> None:
        """Acknowledge or terminate a delivery, perhaps again, perhaps late."""
        delivered = self.handle(name, by)
        if delivered is not None:
            self.settle(name, kind(delivered.stream_seq, delivered.consumer_seq, self.model.now))

    def handle(self, name: str, by: int) -> reference.Delivery | None:
        """Return a delivery of the consumer, usually a recent one. If nothing is pending, deliver first."""
        if name not in self.consumers:
            return None
        if not self.consumers[name].ack_pending:
            self.deliver(name, 2)
        handles = self.watched[name].deliveries
        return handles[-1 - min(by % 4 if by % 5 else by, len(handles) - 1)] if handles else None

    @rule(name=st.sampled_from(NAMES), ahead=st.integers(-2, 2), consumer_ahead=st.integers(-2, 2))
    def forge_ack(self, name: str, ahead: int, consumer_ahead: int) -> None:
        """Acknowledge a message that may never have been delivered."""
        if name in self.consumers:
            self.deliver(name, 1)
            delivered = self.consumers[name].delivered
            consumer_seq, seq = max(delivered[0] + consumer_ahead, 0), max(delivered[1] + ahead, 0)
            self.settle(name, Acknowledge(seq, consumer_seq, self.model.now))

    def settle(self, name: str, entry: Acknowledge | Terminate) -> None:
        """Apply an ack."""
        applied = self.apply_to(name, entry)
        expected = deepcopy(self.consumers[name]).ack(entry.seq, entry.consumer_seq)
        assert sorted(applied.removed) == expected
        self.model.ack(reference.Delivery(name, entry.seq, entry.consumer_seq, 0, 0))

    @rule(name=st.sampled_from(NAMES), by=choices, delay=st.sampled_from([None, 0, 0, 1, 2 * SECOND]))
    def refuse_or_extend(self, name: str, by: int, delay: int | None) -> None:
        """Nak a delivery, with or without a delay, or mark it as in progress."""
        delivered = self.handle(name, by)
        if delivered is None:
            return
        model = self.consumers[name]
        if delay is None:
            self.apply_to(name, InProgress(delivered.stream_seq, self.model.now))
            model.in_progress(delivered.stream_seq, self.model.now)
        else:
            self.apply_to(name, Nak(delivered.stream_seq, delay, self.model.now))
            model.nak(delivered.stream_seq, delay, self.model.now)

    # -- time ---------------------------------------------------------------------------------------------------

    @rule(passing=st.sampled_from([1, 500 * MILLISECOND, SECOND, 3 * SECOND]))
    def let_time_pass(self, passing: int) -> None:
        """Advance the clock for the stream and every consumer."""
        self.model.now += passing
        self.tell_time()

    @rule(name=st.sampled_from(NAMES))
    def wait_for_a_deadline(self, name: str) -> None:
        """Advance to the next ack deadline, and check that nothing is due a nanosecond earlier."""
        self.deliver(name, 1)
        deadlines = [due for c in self.consumers.values() for due in c.timers().values()]
        if deadlines and min(deadlines) > self.model.now:
            self.model.now = min(deadlines) - 1
            before = {name: list(consumer.redelivery_queue) for name, consumer in self.consumers.items()}
            self.tell_time()
            assert all(set(c.redelivery_queue) <= set(before[name]) for name, c in self.consumers.items())
            self.model.now += 1
            self.tell_time()

    def tell_time(self) -> None:
        """Apply the current time to the stream and every consumer."""
        now = self.model.now
        assert self.answer(Expire(now)) == copy(self.model.stream).expire(now)
        before = self.list_exhausted()
        self.model.fire_timers()
        self.fire_ack_timers(before)

    def list_exhausted(self) -> dict[str, set[int]]:
        """Return the sequences that have reached ``max_deliver`` in each consumer of the reference."""
        return {name: set(consumer.exhausted) for name, consumer in self.consumers.items()}

    def fire_ack_timers(self, before: dict[str, set[int]]) -> None:
        """Fire the core's timers, which must exhaust the messages that the reference has exhausted since ``before``."""
        now = self.model.now
        for name, consumer in self.consumers.items():
            applied = self.apply_to(name, AdvanceTime(now))
            # As a leader does, give up on each message whose last allowed delivery has timed out (CON-ACK-013).
            later = [
                seq for each in applied.at_limit for seq in self.apply_to(name, ExhaustDeliveries(each, now)).exhausted
            ]
            assert sorted([*applied.exhausted, *later]) == sorted(consumer.exhausted - before[name])

    @rule(which=st.booleans())
    def restore(self, *, which: bool) -> None:
        """Continue with a copy that was restored from a snapshot."""
        if which:
            self.replica = self.replica.fork()
        else:
            self.twin = self.replica.fork()

    # -- what holds after every step ------------------------------------------------------------------------------

    @invariant()
    def stream_agrees(self) -> None:
        """The stream has the model's messages, so retention removed exactly what it had to (W1, W2)."""
        state, model = self.replica.stream.state(), self.model.stream
        assert [m.seq for m in self.replica.stream.store.messages()] == [m.seq for m in model.messages]
        assert (state.first_seq, state.last_seq) == (model.first_seq, model.last_seq)

    @invariant()
    def consumers_agree(self) -> None:
        """Every consumer has the same state as its model."""
        assert sorted(self.replica.consumers) == sorted(self.consumers)
        for name, model in self.consumers.items():
            assert image_of(self.replica.consumers[name]) == image_of_model(model)

    @invariant()
    def promises_are_kept(self) -> None:
        """The externally visible behaviour satisfies C2, C3 and C5."""
        for name, watch in self.watched.items():
            watch.check(self.consumers[name])

    @invariant()
    def copies_agree(self) -> None:
        """The twin has the same digest, and every invariant holds in both."""
        self.replica.check_invariants()
        assert self.twin.digest() == self.replica.digest()


class Watch:
    """The view of a client that sees only the deliveries and the info of one consumer."""

    def __init__(self, model: ConsumerModel) -> None:
        self.deliveries: list[reference.Delivery] = []
        self.newest = 0
        self.counts: dict[int, int] = {}
        self.floor = model.ack_floor
        self.delivered = model.delivered

    def about_to_deliver(self, model: ConsumerModel, seqs: list[int]) -> None:
        """Check that new deliveries stay within max_ack_pending (C5)."""
        new = [seq for seq in seqs if seq not in model.ack_pending]
        limited = model.config.ack_policy != "none" and model.config.max_ack_pending > 0
        assert not new or not limited or len(model.ack_pending) + len(new) <= model.config.max_ack_pending

    def note(self, deliveries: list[reference.Delivery]) -> None:
        """Check that consumer sequences have no gaps (C2), and that new messages arrive in stream order (C1)."""
        for delivered in deliveries:
            self.deliveries.append(delivered)
            assert delivered.consumer_seq == len(self.deliveries)
            self.counts[delivered.stream_seq] = self.counts.get(delivered.stream_seq, 0) + 1
            assert delivered.num_delivered == self.counts[delivered.stream_seq]
            if delivered.num_delivered == 1:
                assert delivered.stream_seq > self.newest
                self.newest = delivered.stream_seq

    def check(self, model: ConsumerModel) -> None:
        """Check that the ack floor and position never decrease, and that the floor is below all pending (C3)."""
        assert model.ack_floor[0] >= self.floor[0]
        assert model.ack_floor[1] >= self.floor[1]
        assert model.delivered >= self.delivered
        assert all(seq > model.ack_floor[1] for seq in model.ack_pending)
        self.floor, self.delivered = model.ack_floor, model.delivered


def image_of(consumer: Consumer) -> dict[str, object]:
    """Return the complete state of a consumer as a comparable value."""
    return {
        "next": consumer.next_seq,
        "first": list(consumer.first),
        "delivered": (consumer.delivered.consumer_seq, consumer.delivered.stream_seq),
        "floor": (consumer.ack_floor.consumer_seq, consumer.ack_floor.stream_seq),
        "waiting": consumer.num_pending,
        "pending": {seq: (held.consumer_seq, held.deadline) for seq, held in consumer.pending.items()},
        "due": list(consumer.pending.iter_redelivery_queue()),
        "redelivered": len(consumer.deliveries),
        "given up": sorted(consumer.exhausted),
        "deadline": consumer.next_deadline(),
    }


def image_of_model(model: ConsumerModel) -> dict[str, object]:
    """Return the state of a model in the same form."""
    return {
        "next": model.next_seq,
        "first": model.initial,
        "delivered": model.delivered,
        "floor": model.ack_floor,
        "waiting": len(model.undelivered()),
        "pending": {seq: (held.consumer_seq, held.deadline) for seq, held in sorted(model.ack_pending.items())},
        "due": model.redelivery_queue,
        "redelivered": model.num_redelivered(),
        "given up": sorted(model.exhausted),
        "deadline": min(model.timers().values(), default=None),
    }


@pytest.mark.req(
    "CON-POS-001", "CON-POS-002", "CON-POS-003", "CON-POS-004", "CON-POS-005", "CON-POS-006", "CON-POS-007",
    "CON-POS-008", "CON-POS-009", "CON-POS-010", "CON-POS-011", "CON-POS-014", "CON-DLV-003", "CON-DLV-004",
    "CON-DLV-006", "CON-DLV-007", "CON-ACK-004", "CON-ACK-005", "CON-ACK-006", "CON-ACK-007", "CON-ACK-008",
    "CON-ACK-010", "CON-ACK-011", "CON-ACK-012", "CON-ACK-013", "CON-ACK-014", "CON-ACK-016", "CON-CFG-034",
    "CON-CFG-035", "CON-PRG-001", "CON-PRG-002", "CON-PRG-004", "CON-PRG-005", "STR-RET-001", "STR-RET-003",
    "STR-RET-004", "STR-RET-005", "STR-RET-006", "STR-RET-007", "STR-RET-008", "STR-UPD-008", "STR-ROL-004",
    "CON-RST-001", "CON-RST-003", "STR-ROL-005",
)  # fmt: skip
@pytest.mark.long
def test_replica_matches_the_reference_model() -> None:
    """After any operations, a stream, its consumers and their copies have the same state as the model."""
    run_state_machine_as_test(ReplicaMachine, settings=settings(stateful_step_count=30, report_multiple_bugs=False))


@pytest.mark.req("STR-RET-007", "CON-CFG-035")
def test_delivery_without_acks_removes_a_pending_message_that_another_filter_no_longer_matches() -> None:
    """The machine rarely combines a filter change with a second consumer that has the ack policy ``none``."""
    machine, explicit = ReplicaMachine(), reference.ConsumerConfig(ack_policy="explicit")
    machine.begin(RULES, "interest", [explicit, replace(explicit, ack_policy="none")], ["b.x"], early=True)
    machine.deliver("c1", 1)
    machine.create("c1", replace(explicit, filter_subjects=("a",)), 0)
    machine.deliver("c2", 1)

    assert machine.model.stored() == []
    machine.consumers_agree()
    machine.stream_agrees()
