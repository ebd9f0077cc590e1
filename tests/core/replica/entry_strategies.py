"""Hypothesis strategies for the entries of a stream's log."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, final

from hypothesis import strategies as st

from refjs.core.consumer.entries import (
    Acknowledge,
    AcknowledgeEach,
    AdvanceTime,
    ConsumerEntry,
    Deliver,
    ExhaustDeliveries,
    InProgress,
    Nak,
    Skip,
    Terminate,
)
from refjs.core.jetstream.consumers.delivery_order import DeliveryOrder
from refjs.core.replica.entries import (
    CreateConsumer,
    DeleteConsumer,
    ForConsumer,
    GroupCodec,
    GroupEntry,
    PublishBatch,
    Publishes,
)
from refjs.core.replica.replica import Replica
from refjs.core.stream.copied import PassOver
from refjs.core.stream.entries import Configure, DeleteMessage, Expire, Fire, Publish, Purge
from refjs.core.types.config import AckPolicy, ConsumerConfig, Discard, Retention, StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.rule_set import ORIGINAL_RULES, RULES_10
from refjs.core.types.units import SECOND, Nanos, Seq
from refjs.core.wire import headers

CODEC: Final = GroupCodec()
names = st.sampled_from(["c", "d"])
subjects = st.sampled_from([b"a", b"b.x", b"b.y"])
seqs = st.integers(1, 8)
ticks = st.integers(0, 4).map(lambda tick: tick * SECOND)
"""The time since the previous entry. The timestamps of a group never decrease."""

stream_configs = st.builds(
    StreamConfig,
    name=st.just("S"),
    subjects=st.just([">"]),
    retention=st.sampled_from(Retention),
    max_msgs=st.sampled_from([-1, 3]),
    max_msgs_per_subject=st.sampled_from([-1, 1]),
    max_age=st.sampled_from([0, 5 * SECOND]),
    discard=st.sampled_from(Discard),
    duplicate_window=st.just(2 * SECOND),
    allow_rollup_hdrs=st.just(value=True),
    allow_msg_ttl=st.just(value=True),
    allow_msg_schedules=st.just(value=True),
    subject_delete_marker_ttl=st.sampled_from([0, SECOND]),
)
consumer_configs = st.builds(
    ConsumerConfig,
    ack_policy=st.sampled_from(AckPolicy),
    ack_wait=st.sampled_from([SECOND, 2 * SECOND]),
    max_deliver=st.sampled_from([-1, 1, 2]),
    filter_subject=st.sampled_from(["", "a", "b.>"]),
)
rule_sets = st.integers(ORIGINAL_RULES, RULES_10)
pairs = st.sampled_from([
    [],
    [(b"Nats-Msg-Id", b"1")],
    [(b"Nats-Rollup", b"sub")],
    [(b"Nats-TTL", b"1s")],
    [(b"Nats-TTL", b"never")],
    [(b"Nats-TTL", b"1s"), (b"Nats-Marker-Reason", b"")],
    [(b"Nats-Schedule", b"@every 1s"), (b"Nats-Schedule-Target", b"b.z"), (b"Nats-Schedule-Source", b"b.y")],
    [(b"Nats-Schedule-Next", b"purge"), (b"Nats-Scheduler", b"a")],
])  # fmt: skip


@final
@dataclass(frozen=True)
class Send:
    """Deliver up to ``most`` of the next messages."""

    name: str
    most: int
    now: Nanos

    def entry(self, replica: Replica) -> GroupEntry:
        """Return the entry that a leader in the state of ``replica`` proposes."""
        consumer, seqs = replica.consumers.get(self.name), list[Seq]()
        if consumer is None:
            return Expire(self.now)
        order = DeliveryOrder(consumer, replica.stream.store, self.now)
        while len(seqs) < self.most and (message := order.peek()) is not None:
            order.take()
            seqs.append(message.seq)
        return ForConsumer(self.name, Deliver(seqs, self.now, consumer.revision))


@st.composite
def messages(draw: st.DrawFn, now: int) -> Publish:
    """Draw a message with any of the headers."""
    block = headers.build(b"", draw(pairs))
    message = Publish(draw(subjects), len(block), block + b"x", now)
    message.rules = draw(rule_sets) if b"purge" in block else ORIGINAL_RULES
    return message


@st.composite
def consumer_entries(draw: st.DrawFn, now: int) -> ConsumerEntry:
    """Draw any entry that can be proposed to a consumer, whether or not it makes sense."""
    seq, other = draw(seqs), draw(seqs)  # A stream sequence and a consumer sequence.
    choices: list[ConsumerEntry] = [
        Acknowledge(seq, other, now),
        AcknowledgeEach([seq, other], now),
        Terminate(seq, other, now),
        Nak(seq, draw(ticks), now),
        InProgress(seq, now),
        AdvanceTime(now),
        ExhaustDeliveries(seq, now),
        Skip(seq, now, 0),
    ]
    return draw(st.sampled_from(choices))


Kind = Callable[[int], st.SearchStrategy[GroupEntry | Send]]
KINDS: Final[st.SearchStrategy[Kind]] = st.sampled_from([
    lambda now: st.builds(Send, names, st.integers(1, 3), st.just(now)),
    lambda now: st.builds(Send, names, st.integers(1, 3), st.just(now)),
    lambda now: st.builds(ForConsumer, names, consumer_entries(now)),
    messages,
    lambda now: st.builds(Publishes, st.lists(messages(now), min_size=1, max_size=3)),
    lambda now: st.builds(PublishBatch, st.lists(messages(now), min_size=1, max_size=3), rules=rule_sets),
    lambda now: st.builds(CreateConsumer, names, consumer_configs.map(encode_config), st.just(now)),
    lambda _: st.builds(DeleteConsumer, names, keeps_messages=st.booleans()),
    lambda now: st.builds(Purge, st.sampled_from([b"", b"a", b"b.>"]), seqs, st.just(0), st.just(now)),
    lambda now: st.builds(DeleteMessage, seqs, st.just(now)),
    lambda _: st.builds(PassOver, seqs),
    lambda now: st.builds(Expire, st.just(now), rules=rule_sets),
    lambda now: st.builds(Fire, seqs, st.sampled_from([b"purge", b"2030-01-01T00:00:00Z"]), st.just(now)),
    lambda now: st.builds(Fire, seqs, st.just(b"purge"), st.just(now), rules=st.just(RULES_10)),
    lambda now: st.builds(Configure, stream_configs.map(encode_config), st.just(now), rules=rule_sets),
])  # fmt: skip
"""Functions that build the strategy for an entry at a given time, so that only the chosen strategy is built."""


@st.composite
def entries(draw: st.DrawFn) -> list[GroupEntry | Send]:
    """Draw a group's log: consumers and messages first, then anything."""
    config = draw(consumer_configs)
    log: list[GroupEntry | Send] = [CreateConsumer("c", encode_config(config), 0)]
    log += [Publish(draw(subjects), 0, b"x", 0) for _ in range(draw(st.integers(0, 4)))]
    now = 0
    for _ in range(draw(st.integers(1, 12))):
        now += draw(ticks)
        log.append(draw(draw(KINDS)(now)))
    return log
