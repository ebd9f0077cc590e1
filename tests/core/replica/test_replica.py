"""Minimal regression tests of consumer rules, on a replica with one consumer."""

from dataclasses import replace

import pytest

from refjs.core.consumer.consumer import Applied, Consumer
from refjs.core.consumer.entries import (
    Acknowledge,
    AdvanceTime,
    ConsumerEntry,
    Deliver,
    ExhaustDeliveries,
    InProgress,
    Nak,
    Terminate,
)
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.jetstream.consumers.reply_subjects import parse_ack_numeric_tokens
from refjs.core.replica.entries import Adopt, CreateConsumer, ForConsumer, GroupEntry, RestorePart
from refjs.core.replica.replica import Replica
from refjs.core.stream.entries import DeleteMessage, Publish, Purge
from refjs.core.types.config import AckPolicy, ConsumerConfig, DeliverPolicy, Retention, StreamConfig
from refjs.core.types.message import StoredMessage
from refjs.core.types.plain import encode_config
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import SECOND, Nanos, Seq

T0 = 1_000 * SECOND
EXPLICIT = ConsumerConfig(ack_policy=AckPolicy.EXPLICIT, ack_wait=SECOND, max_deliver=-1)
ACK_ALL = replace(EXPLICIT, ack_policy=AckPolicy.ALL)


class Bench:
    """A replica with the consumer ``c`` and a fixed clock."""

    def __init__(self, subjects: str, config: ConsumerConfig, retention: Retention = Retention.LIMITS) -> None:
        """Create the consumer and publish a message on each of ``subjects``, one letter each."""
        stream = StreamConfig(name="S", subjects=[">"], retention=retention, duplicate_window=SECOND)
        self.replica = Replica(stream, T0, DEFAULT)
        self.create("c", config)
        for subject in subjects:
            self.replica.apply(Publish(subject.encode(), 0, b"", T0))

    @property
    def consumer(self) -> Consumer:
        return self.replica.consumers["c"]

    def create(self, name: str, config: ConsumerConfig) -> None:
        """Create or update a consumer."""
        self.replica.apply(CreateConsumer(name, encode_config(config), T0))

    def apply(self, entry: ConsumerEntry) -> Applied:
        """Apply an entry of the consumer."""
        applied = self.replica.apply(ForConsumer("c", entry))
        assert isinstance(applied, Applied)
        return applied

    def deliver(self, most: int, at: Nanos = T0) -> list[Seq]:
        """Deliver up to ``most`` messages in order, and return their sequences."""
        order = DeliveryOrder(self.consumer, self.replica.stream.store, at)
        seqs: list[Seq] = []
        while len(seqs) < most and (message := order.peek()) is not None:
            order.take()
            seqs.append(message.seq)
        for seq in order.exhausted:
            self.apply(ExhaustDeliveries(seq, at))
        return [delivery.seq for delivery in self.apply(Deliver(seqs, at, self.consumer.revision)).deliveries]

    def stored(self) -> list[Seq]:
        """Return the sequences in the stream."""
        return [message.seq for message in self.replica.stream.store.messages()]

    def pending(self) -> list[Seq]:
        """Return the sequences that are delivered but not acknowledged."""
        return [seq for seq, _ in self.consumer.pending.items()]

    def floor(self) -> tuple[Seq, Seq]:
        """Return the ack floor."""
        return self.consumer.ack_floor.consumer_seq, self.consumer.ack_floor.stream_seq


@pytest.mark.req("CON-ACK-012", "CON-POS-011")
def test_ack_floor_stays_below_a_message_past_max_deliver() -> None:
    """A message past ``max_deliver`` is not acknowledged, so later acks move the floor only once nothing is pending."""
    bench = Bench("aaaa", replace(EXPLICIT, max_deliver=1))
    bench.deliver(1)
    assert bench.apply(AdvanceTime(T0 + SECOND)).exhausted == [1]
    bench.deliver(3, at=T0 + SECOND)
    bench.apply(Acknowledge(2, 2, T0))
    bench.apply(Acknowledge(4, 4, T0))
    assert bench.floor() == (0, 0)
    bench.apply(Acknowledge(3, 3, T0))
    assert bench.floor() == (4, 4)


@pytest.mark.req("CON-ACK-016", "STR-RET-004")
@pytest.mark.parametrize("kind", [Acknowledge, Terminate])
def test_late_ack_after_max_deliver_removes_a_work_queue_message(kind: type[Acknowledge | Terminate]) -> None:
    """A work queue removes a message whose ack arrives after its deliveries were exhausted."""
    bench = Bench("aa", replace(EXPLICIT, max_deliver=1), Retention.WORK_QUEUE)
    bench.deliver(2)
    bench.apply(AdvanceTime(T0 + SECOND))
    assert bench.stored() == [1, 2]
    bench.apply(Nak(1, 0, T0))
    bench.apply(InProgress(1, T0))
    assert (bench.stored(), bench.pending()) == ([1, 2], [])
    assert bench.apply(kind(1, 1, T0)).removed == [1]
    assert bench.stored() == [2]


@pytest.mark.req("CON-ACK-008", "CON-ACK-004")
def test_term_under_ack_all_settles_all_below() -> None:
    """With ack policy all, +TERM settles everything up to its message."""
    bench = Bench("aaaa", ACK_ALL)
    bench.deliver(4)
    assert bench.apply(Terminate(2, 2, T0)).removed == [1, 2]
    assert (bench.pending(), bench.floor()) == ([3, 4], (2, 2))


@pytest.mark.req("CON-ACK-003", "CON-ACK-004")
@pytest.mark.parametrize(("seq", "consumer_seq"), [(2, 99), (9, 2), (9, 99)])
def test_ack_all_of_an_undelivered_sequence_settles_nothing(seq: Seq, consumer_seq: Seq) -> None:
    """With ack policy all, a forged ack moves nothing."""
    bench = Bench("aaa", ACK_ALL)
    bench.deliver(3)
    assert bench.apply(Acknowledge(seq, consumer_seq, T0)).removed == []
    assert (bench.pending(), bench.floor()) == ([1, 2, 3], (0, 0))


@pytest.mark.req("CON-ACK-004", "CON-ACK-012")
def test_ack_all_does_not_settle_messages_past_max_deliver() -> None:
    """With ack policy all, the ack of an exhausted message settles nothing, and later acks leave it stored."""
    bench = Bench("aaaa", replace(ACK_ALL, max_deliver=1), Retention.INTEREST)
    bench.deliver(3)
    bench.apply(AdvanceTime(T0 + SECOND))
    assert bench.apply(Acknowledge(2, 2, T0)).removed == []
    assert bench.floor() == (0, 0)
    bench.deliver(1, at=T0 + SECOND)
    assert bench.apply(Acknowledge(4, 4, T0)).removed == [4]
    assert bench.stored() == [1, 2, 3]


@pytest.mark.req("CON-PRG-007")
def test_deleting_a_message_under_ack_all_keeps_earlier_ones_pending() -> None:
    """With ack policy all, deleting a pending message leaves those below it pending."""
    bench = Bench("aaa", ACK_ALL)
    bench.deliver(3)
    bench.replica.apply(DeleteMessage(2))
    assert bench.pending() == [1, 3]


@pytest.mark.req("CON-PRG-002", "CON-ACK-012")
def test_purge_advances_the_ack_floor_over_messages_past_max_deliver() -> None:
    """A purge moves the floor to the last sequence before the first message that is still pending."""
    bench = Bench("aaaa", replace(EXPLICIT, max_deliver=1))
    bench.deliver(2)
    bench.apply(AdvanceTime(T0 + SECOND))
    bench.deliver(1, at=T0 + SECOND)
    bench.replica.apply(DeleteMessage(1))
    assert bench.floor() == (0, 0)
    bench.replica.apply(Purge(b"", 3, 0))
    assert bench.floor() == (2, 2)


@pytest.mark.req("STR-RET-006", "CON-CFG-035")
def test_filter_update_removes_messages_that_lose_all_interest() -> None:
    """With interest retention, a message is removed when its last consumer's filter no longer matches it."""
    bench = Bench("aab", replace(EXPLICIT, filter_subject="a"), Retention.INTEREST)
    bench.create("d", replace(EXPLICIT, filter_subject="b"))
    bench.deliver(1)
    bench.create("c", replace(EXPLICIT, filter_subject="b"))
    assert bench.stored() == []
    bench.replica.check_invariants()


@pytest.mark.req("CON-CFG-035", "CON-PRG-006")
@pytest.mark.parametrize("restored", [False, True])
def test_deleting_a_pending_message_outside_the_new_filter_clears_it(restored: bool) -> None:  # noqa: FBT001
    """A pending message that no longer matches the filter stops being pending when it is deleted."""
    bench = Bench("ab", replace(EXPLICIT, filter_subject="a"))
    bench.deliver(1)
    bench.create("c", replace(EXPLICIT, filter_subject="b"))
    assert bench.pending() == [1]
    if restored:
        bench.replica = bench.replica.fork()
    bench.replica.apply(DeleteMessage(1))
    assert bench.pending() == []
    bench.replica.check_invariants()


@pytest.mark.req("CON-CFG-035", "CON-POS-006")
def test_filter_update_recomputes_the_last_per_subject_start_list() -> None:
    """Messages in the initial last-per-subject list that do not match the new filter are not delivered."""
    bench = Bench("", EXPLICIT)
    for subject in (b"a", b"b", b"a"):
        bench.replica.apply(Publish(subject, 0, b"", T0))
    config = replace(EXPLICIT, deliver_policy=DeliverPolicy.LAST_PER_SUBJECT, filter_subjects=["a", "b"])
    bench.create("d", config)
    bench.create("d", replace(config, filter_subjects=["b"]))
    bench.replica.check_invariants()
    assert (list(bench.replica.consumers["d"].first), bench.replica.consumers["d"].num_pending) == ([2], 1)


@pytest.mark.req("CON-CFG-034", "CON-ACK-011")
@pytest.mark.parametrize("update", [replace(EXPLICIT, ack_wait=3 * SECOND), replace(EXPLICIT, backoff=[3 * SECOND])])
def test_updating_ack_wait_or_backoff_moves_pending_deadlines(update: ConsumerConfig) -> None:
    """A pending message waits as long as it would have under the new configuration."""
    bench = Bench("a", EXPLICIT)
    bench.deliver(1)
    bench.create("c", update)
    assert bench.consumer.next_deadline() == T0 + 3 * SECOND
    bench.create("c", EXPLICIT)
    assert bench.consumer.next_deadline() == T0 + SECOND


@pytest.mark.req("CON-DLV-006")
def test_replicas_redeliver_in_the_same_order() -> None:
    """A follower and a restored replica have the same redelivery queue as the leader."""
    bench = Bench("aa", EXPLICIT)
    follower = bench.replica.fork()
    entries: list[ConsumerEntry] = [
        Deliver([1, 2], T0, 0), Nak(1, 0, T0), Nak(2, 0, T0), Deliver([1, 2], T0, 0), Nak(2, 0, T0),
        Nak(1, 0, T0),
    ]  # fmt: skip
    for entry in entries:
        bench.apply(entry)
        follower.apply(ForConsumer("c", entry))
        DeliveryOrder(bench.consumer, bench.replica.stream.store, T0).peek()
        assert follower.digest() == bench.replica.digest() == bench.replica.fork().digest()
    assert bench.deliver(2) == [2, 1]


@pytest.mark.req("CON-CFG-035", "CON-POS-009")
def test_a_delivery_chosen_under_another_filter_is_dropped() -> None:
    """No message is skipped if a filter widens between choosing a delivery and committing it."""
    bench = Bench("ab", replace(EXPLICIT, filter_subject="b"))
    chosen = Deliver([2], T0, bench.consumer.revision)
    bench.create("c", EXPLICIT)
    assert bench.apply(chosen).deliveries == []
    assert bench.deliver(2) == [1, 2]
    bench.replica.check_invariants()


@pytest.mark.req("CON-POS-002", "CON-POS-006")
def test_start_of_last_policies_without_a_match_follows_nats_server() -> None:
    """With no match, ``last`` starts at the first message and ``last_per_subject`` at the last. Nothing is pending."""
    bench = Bench("aaaaaa", EXPLICIT)
    bench.replica.apply(Purge(b"", 4, 0))
    bench.create("l", replace(EXPLICIT, deliver_policy=DeliverPolicy.LAST, filter_subject="z"))
    bench.create("p", replace(EXPLICIT, deliver_policy=DeliverPolicy.LAST_PER_SUBJECT, filter_subject="z"))
    positions = [bench.replica.consumers[name].delivered.stream_seq for name in ("l", "p")]
    assert positions == [3, 5]
    bench.replica.check_invariants()


@pytest.mark.req("CON-POS-002")
def test_deliver_last_with_full_wildcard_starts_at_the_last_sequence() -> None:
    """``last`` with the filter ``>`` begins at the last sequence, even where its message was deleted."""
    bench = Bench("aaa", EXPLICIT)
    bench.replica.apply(DeleteMessage(3))
    bench.create("l", replace(EXPLICIT, deliver_policy=DeliverPolicy.LAST, filter_subject=">"))
    assert bench.replica.consumers["l"].num_pending == 0


@pytest.mark.req("CON-ACK-005")
def test_maximum_ack_wait_and_nak_delay_do_not_overflow() -> None:
    """A deadline beyond the largest 64-bit time is clamped to it, so the state can still be serialized."""
    bench = Bench("a", replace(EXPLICIT, ack_wait=(1 << 63) - 1))
    bench.deliver(1)
    bench.apply(Nak(1, (1 << 63) - 1, T0))
    assert bench.replica.fork().digest() == bench.replica.digest()


@pytest.mark.req("CON-DLV-002")
def test_huge_number_in_an_ack_subject_settles_nothing() -> None:
    """Numbers in an ack subject that are too large match no delivery."""
    position = parse_ack_numeric_tokens(b"1.1.%b.0.0" % (b"9" * 4000))
    assert position is not None
    bench = Bench("a", ACK_ALL)
    bench.deliver(1)
    assert bench.apply(Acknowledge(position.seq, position.consumer_seq, T0)).removed == []


@pytest.mark.req("CON-PRG-003", "CON-CFG-035")
def test_purge_of_the_new_filter_keeps_older_pending_messages() -> None:
    """The floor stays below a message of another subject, delivered before the filter changed."""
    bench = Bench("ab", replace(EXPLICIT, filter_subject="a"))
    bench.deliver(1)
    bench.create("c", replace(EXPLICIT, filter_subject="b"))
    bench.replica.apply(Purge(b"b", 0, 0))
    assert (bench.pending(), bench.floor()) == ([1], (0, 0))
    bench.replica.check_invariants()


FIRST = StreamConfig(name="S", subjects=[">"], duplicate_window=SECOND)


@pytest.mark.req("STR-CFG-022")
@pytest.mark.parametrize("restored", [False, True])
@pytest.mark.parametrize(
    ("born", "now"),
    [
        (FIRST, replace(FIRST, first_seq=10)),
        (replace(FIRST, first_seq=10), FIRST),
        (replace(FIRST, first_seq=10), replace(FIRST, first_seq=20)),
        (replace(FIRST, retention=Retention.INTEREST), FIRST),
    ],
)
def test_log_replay_is_independent_of_the_current_stream_config(
    born: StreamConfig, now: StreamConfig, *, restored: bool
) -> None:
    """A starting or joining server opens a replica with the latest configuration, and replays its whole log."""
    backup = [RestorePart([StoredMessage(3, T0, b"a", 0, b"")], 4, [], T0, more=False)] if restored else []
    log: list[GroupEntry] = [*backup, Adopt(encode_config(born), 1, T0), Publish(b"a", 0, b"", T0)]
    first, late = Replica(born, T0, DEFAULT), Replica(now, T0, DEFAULT)

    for entry in log:
        first.apply(entry)
        late.apply(entry)

        assert isinstance(entry, RestorePart) or late.snapshot() == first.snapshot()
    assert late.stream.store.last_seq == (5 if restored else max(born.first_seq, 1))


def test_the_outline_of_a_replica_covers_sequences_above_the_signed_range() -> None:
    """Sequences are unsigned 64-bit numbers, and the simulator compares replicas by their outlines."""
    replica = Replica(StreamConfig(name="S", subjects=[">"], first_seq=2**63), T0, DEFAULT)
    empty = replica.encode_state_without_bodies()
    replica.apply(Publish(b"a", 0, b"", T0))
    assert (2**63).to_bytes(8, "little") in replica.encode_state_without_bodies() != empty
