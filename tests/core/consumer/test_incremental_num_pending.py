"""A replica that computes ``num_pending`` incrementally reaches the same state as one that computes it at once."""

from __future__ import annotations

from functools import cache
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from refjs.core.consumer.entries import Deliver, Reset
from refjs.core.replica.entries import CreateConsumer, DeleteConsumer, ForConsumer, GroupEntry
from refjs.core.replica.replica import Replica
from refjs.core.stream.entries import DeleteMessage, Publish, Purge
from refjs.core.stream.search import next_matching_message, start_registered_count
from refjs.core.types.config import AckPolicy, ConsumerConfig, DeliverPolicy, StorageKind, StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.profile import DEFAULT

_STEP: Final = 500
_MESSAGES: Final = 100
"""The messages are ``_STEP`` sequences apart, because the range of sequences is what makes a count take long."""
_SUBJECTS: Final = (b"a.x", b"a.y", b"b.x")


@cache
def _snapshot() -> bytes:
    replica = Replica(StreamConfig(name="S", subjects=["*.*"], storage=StorageKind.MEMORY), 0, DEFAULT)
    for number in range(1, _MESSAGES + 1):
        replica.stream.store.pass_over(number * _STEP)
        replica.apply(Publish(_SUBJECTS[number % 3], 0, b"", 1))
    return replica.snapshot()


def _create(pattern: str) -> CreateConsumer:
    config = ConsumerConfig(
        durable_name="C",
        ack_policy=AckPolicy.EXPLICIT,
        filter_subject=pattern,
        deliver_policy=DeliverPolicy.BY_START_SEQUENCE,
        opt_start_seq=3 * _STEP,
    )
    return CreateConsumer("C", encode_config(config), 2)


_seqs = st.integers(1, _MESSAGES).map(lambda number: number * _STEP)
_steps = st.one_of(
    st.sampled_from(["count", "deliver"]),
    st.sampled_from([_create("a.*"), _create("*.x"), DeleteConsumer("C"), Purge(b"", 0, 0, 2)]),
    st.builds(lambda seq: DeleteMessage(seq, 2), _seqs),
    st.builds(lambda subject: Publish(subject, 0, b"", 2), st.sampled_from(_SUBJECTS)),
    st.builds(lambda subject, seq: Purge(subject, seq, 0, 2), st.sampled_from([b"", b"a.*", *_SUBJECTS]), _seqs),
    st.builds(lambda seq: ForConsumer("C", Reset(seq, 2)), _seqs),
)


def _delivery(replica: Replica) -> GroupEntry:
    consumer = replica.consumers.get("C")
    message = (
        None if consumer is None else next_matching_message(replica.stream.store, consumer.filters, consumer.next_seq)
    )
    return ForConsumer("C", Deliver([] if message is None else [message.seq], 2, consumer.revision if consumer else 0))


@settings(max_examples=100, deadline=None)
@given(st.lists(_steps, max_size=10))
def test_incremental_num_pending_count_matches_immediate_count(steps: list[GroupEntry | str]) -> None:
    """Deliveries, removals, purges, resets and filter changes between the steps of a count do not affect the digest."""
    at_once, late = Replica.restore(_snapshot(), DEFAULT), Replica.restore(_snapshot(), DEFAULT)
    late.late_counts.are_allowed = True
    for replica in (at_once, late):
        replica.apply(_create("a.*"))
    assert late.late_counts.tallies
    for step in steps:
        if step != "count":
            entry = _delivery(at_once) if isinstance(step, str) else step
            at_once.apply(entry)
            late.apply(entry)
        elif late.late_counts.tallies:
            late.late_counts.advance_oldest_count(late.stream.store)

    assert late.digest() == at_once.digest()
    late.check_invariants()
    late.finish_pending_counts()
    assert late.digest() == at_once.digest()


def _progress(replica: Replica) -> object:
    """Return everything that finishing a count, or using up a tally, would change."""
    tallies = [*replica.late_counts.tallies.values(), *replica.stream.store.tallies]
    return [each.num_pending for each in replica.consumers.values()], [(each.next, each.count) for each in tallies]


@pytest.mark.parametrize("method", ["snapshot", "encode_state_without_bodies", "digest", "fork", "check_invariants"])
def test_inspecting_a_replica_does_not_change_it(method: str) -> None:
    """An unfinished count stays unfinished, even while ``num_pending`` is negative, and no tally is used up."""
    replica = Replica.restore(_snapshot(), DEFAULT)
    replica.late_counts.are_allowed = True
    replica.apply(_create("a.*"))
    replica.apply(_delivery(replica))
    consumer = replica.consumers["C"]
    for seq in (3 * _STEP, consumer.next_seq):  # These are the starts of the counts that an inspection makes.
        start_registered_count(replica.stream.store, consumer.filters, seq)
    assert consumer.num_pending == -1
    before = _progress(replica)

    getattr(replica, method)()

    assert _progress(replica) == before


def test_wrong_num_pending_fails_invariants_during_a_count() -> None:
    """A wrong ``num_pending`` is a violation even if the count is unfinished."""
    replica = Replica.restore(_snapshot(), DEFAULT)
    replica.late_counts.are_allowed = True
    replica.apply(_create("a.*"))
    replica.consumers["C"].num_pending += 1

    with pytest.raises(AssertionError):
        replica.check_invariants()
