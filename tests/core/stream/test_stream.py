"""Minimal regression tests of stream rules."""

from itertools import chain

import pytest

from refjs.core.storage.codec import Writer
from refjs.core.stream.entries import (
    Configure,
    DeleteMessage,
    Duplicate,
    Expire,
    Fire,
    MessageLost,
    Publish,
    Purge,
    PurgeRange,
    Refused,
    Skipped,
    Stored,
    StreamEntry,
    TrimPerSubject,
    TrimRange,
)
from refjs.core.stream.incremental import MissingSeqs
from refjs.core.types.config import Discard, StorageKind, StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.steps import finish
from refjs.core.types.units import SECOND
from refjs.core.wire import headers
from tests.core.stream.small_streams import T0, configure, publish, seqs, stream_of
from tests.support.stream_copies import copy_stream


@pytest.mark.req("STR-DUP-002")
def test_message_ids_expire_without_further_publishes() -> None:
    """When a stream expires messages, it also drops the IDs whose window has passed."""
    stream = stream_of(StreamConfig(duplicate_window=SECOND, max_age=5 * SECOND))
    publish(stream, b"a", stating={"Msg-Id": "1"})
    stream.apply(Expire(T0 + 5 * SECOND))
    assert (seqs(stream), [*stream.window.ages]) == ([], [])


@pytest.mark.req("STR-DUP-002", "STR-DUP-006")
def test_a_longer_window_does_not_bring_ids_back() -> None:
    """An ID whose window has passed stays forgotten when a longer window is configured."""
    stream = stream_of(StreamConfig(duplicate_window=SECOND))
    publish(stream, b"a", stating={"Msg-Id": "1"})
    configure(stream, StreamConfig(duplicate_window=60 * SECOND), at=T0 + 2 * SECOND)
    assert isinstance(publish(stream, b"a", at=T0 + 2 * SECOND, stating={"Msg-Id": "1"}), Stored)
    assert isinstance(publish(stream, b"a", at=T0 + 61 * SECOND, stating={"Msg-Id": "1"}), Duplicate)


@pytest.mark.req("STR-TTL-001", "STR-TTL-006")
def test_maximum_ttl_does_not_overflow_or_expire() -> None:
    """A message whose TTL extends beyond the largest time can be serialized, and does not expire."""
    stream = stream_of(StreamConfig(allow_msg_ttl=True))
    assert isinstance(publish(stream, b"a", stating={"TTL": "9223372036"}), Stored)
    stream.expiry.write(Writer())
    stream.apply(Expire((1 << 63) - 2))
    assert seqs(stream) == [1]


@pytest.mark.req("STR-LIM-006", "STR-UPD-007")
def test_discard_new_replaces_without_pruning() -> None:
    """Discard new above a lowered max_msgs replaces a full subject's oldest message, and removes nothing else."""
    stream = stream_of(StreamConfig(discard=Discard.NEW, max_msgs=10, max_msgs_per_subject=2))
    for subject in (b"a", b"a", b"b", b"b"):
        publish(stream, subject)
    configure(stream, StreamConfig(discard=Discard.NEW, max_msgs=2, max_msgs_per_subject=2))
    assert seqs(stream) == [1, 2, 3, 4]
    publish(stream, b"a")
    assert seqs(stream) == [2, 3, 4, 5]


@pytest.mark.req("STR-LIM-006")
def test_discard_new_counts_bytes_before_it_replaces() -> None:
    """Over ``max_bytes``, a full subject accepts a message only if the one that it replaces is at least as large."""
    stream = stream_of(StreamConfig(discard=Discard.NEW, max_bytes=100, max_msgs_per_subject=1))
    for subject in (b"a", b"b"):
        publish(stream, subject, 13)
    assert isinstance(publish(stream, b"a", 23), Stored)
    refused = publish(stream, b"a", 40)
    assert isinstance(refused, Refused)
    assert refused.error.text == "maximum bytes exceeded"
    assert isinstance(publish(stream, b"a", 23), Stored)


@pytest.mark.req("STR-LIM-006")
def test_max_bytes_of_one_rejects_every_message() -> None:
    """A stream that is limited to one byte accepts no message."""
    refused = publish(stream_of(StreamConfig(discard=Discard.NEW, max_bytes=1)), b"a")
    assert isinstance(refused, Refused)
    assert refused.error.text == "maximum bytes exceeded"


@pytest.mark.req("STR-UPD-007", "STR-LIM-003")
@pytest.mark.parametrize("discard", list(Discard))
def test_lowered_subject_limit_prunes_under_either_discard_policy(discard: Discard) -> None:
    """Lowering max_msgs_per_subject prunes every subject at once, under discard new too."""
    stream = stream_of(StreamConfig(discard=discard))
    for subject in (b"a", b"b", b"a", b"b"):
        publish(stream, subject)
    configure(stream, StreamConfig(discard=discard, max_msgs_per_subject=1))
    assert seqs(stream) == [3, 4]


@pytest.mark.req("STR-UPD-007")
def test_pruning_does_not_depend_on_the_history_of_subjects() -> None:
    """A replica restored from a snapshot prunes as the original does: the stream's limits before each subject's."""
    stream = stream_of(StreamConfig())
    for subject in (b"a", b"b", b"b", b"a", b"a", b"a"):
        publish(stream, subject)
    stream.apply(Purge(b"", 2, 0))
    copy = copy_stream(stream)
    for replica in (stream, copy):
        configure(replica, StreamConfig(max_msgs=2, max_msgs_per_subject=1))
    assert seqs(stream) == seqs(copy) == [6]


@pytest.mark.req("STR-PRG-005")
def test_purge_with_the_full_wildcard_acts_like_an_unfiltered_purge() -> None:
    """A purge filtered by ``>`` moves the sequence space as one without a filter."""
    stream = stream_of(StreamConfig())
    publish(stream, b"a")
    stream.apply(Purge(b">", 10, 0))
    assert (stream.store.first_seq, stream.store.last_seq) == (10, 9)


@pytest.mark.req("STR-EXP-001", "STR-EXP-004", "STR-EXP-006")
@pytest.mark.parametrize(
    "name",
    ["Expected-Stream", "Expected-Last-Subject-Sequence-Subject", "Expected-Last-Msg-Id"],
)
def test_empty_expected_header_is_ignored(name: str) -> None:
    """An empty condition header is treated as absent."""
    stream = stream_of(StreamConfig())
    publish(stream, b"a", stating={"Msg-Id": "1"})
    assert isinstance(publish(stream, b"a", stating={name: ""}), Stored)


@pytest.mark.req("STR-EXP-002", "STR-TTL-002")
def test_header_numbers_with_thousands_of_digits_are_parsed() -> None:
    """A huge number in a header is rejected like any other invalid one, and zero padding is accepted."""
    stream = stream_of(StreamConfig(allow_msg_ttl=True))
    for name in ("Expected-Last-Sequence", "TTL"):
        assert isinstance(publish(stream, b"a", stating={name: "9" * 5000}), Refused)
    assert isinstance(publish(stream, b"a", stating={"Expected-Last-Sequence": "0" * 5000}), Stored)
    assert isinstance(publish(stream, b"a", stating={"TTL": "1." + "0" * 5000 + "s"}), Stored)


@pytest.mark.req("STR-SEQ-002", "STR-PUB-007")
def test_message_without_interest_skips_limit_and_ttl_checks() -> None:
    """A message without interest takes a sequence before limits and the TTL are checked."""
    stream = stream_of(StreamConfig(discard=Discard.NEW, max_msgs=1, allow_msg_ttl=True))
    publish(stream, b"a")
    block = headers.build(b"", [(b"Nats-TTL", b"soon")])
    assert isinstance(stream.publish(Publish(b"a", len(block), block, T0), wanted=False), Skipped)
    finish(stream.roll_up())


@pytest.mark.req("STR-DUP-001")
def test_check_predicts_a_duplicate_without_changing_the_window() -> None:
    """``check`` predicts the outcome of a publish, and leaves the duplicate window unchanged."""
    stream = stream_of(StreamConfig(duplicate_window=SECOND))
    publish(stream, b"a", stating={"Msg-Id": "1"})
    block = headers.build(b"", [(b"Nats-Msg-Id", b"1")])
    assert stream.check(Publish(b"a", len(block), block, T0 + SECOND)) is None
    assert isinstance(stream.check(Publish(b"a", len(block), block, T0 + SECOND - 1)), Duplicate)


@pytest.mark.req("STR-LIM-010")
def test_message_expires_exactly_at_max_age() -> None:
    """A message is removed exactly when its age reaches ``max_age``."""
    stream = stream_of(StreamConfig(max_age=SECOND))
    publish(stream, b"a")
    deadline = stream.next_deadline()
    assert deadline == T0 + SECOND
    stream.apply(Expire(deadline - 1))
    assert seqs(stream) == [1]
    stream.apply(Expire(deadline))
    assert seqs(stream) == []


@pytest.mark.req("STR-INF-003")
def test_a_new_stream_has_nothing_deleted() -> None:
    """A stream that never held a message lists no deleted sequence."""
    assert [*chain.from_iterable(MissingSeqs(stream_of(StreamConfig()).store).iter_batches())] == []


@pytest.mark.req("STR-ROL-001")
@pytest.mark.parametrize(("subject", "left"), [(b"a.*", [3, 4, 6]), (b"a.>", [4, 6]), (b"a.1", [1, 3, 4, 5, 6])])
def test_a_rollup_replaces_what_its_subject_matches(subject: bytes, left: list[int]) -> None:
    """A rollup on ``a.*`` replaces the messages on ``a.0`` and ``a.1``, but not those on ``a.0.x``."""
    stream = stream_of(StreamConfig(allow_rollup_hdrs=True))
    for known in (b"a.0", b"a.1", b"a.0.x", b"b.0", b"a.*"):
        publish(stream, known)
    publish(stream, subject, stating={"Rollup": "sub"})
    assert seqs(stream) == left
    stream.check_invariants()


LATER = T0 + 5 * SECOND
SEALED = StreamConfig(name="S", subjects=[">"], storage=StorageKind.MEMORY, sealed=True)


@pytest.mark.req("STR-LIM-010")
@pytest.mark.parametrize(
    "entry",
    [
        Publish(b"a", 0, b"", LATER),
        Expire(LATER),
        Purge(b"", 0, 0, LATER),
        DeleteMessage(1, LATER),
        MessageLost(1, LATER),
        PurgeRange(b"", 1, 2, LATER),
        TrimRange(1, 2, LATER),
        TrimPerSubject(1, 2, 1, LATER),
        Fire(1, b"", LATER),
        Configure(encode_config(SEALED), LATER),
    ],
    ids=lambda entry: type(entry).__name__,
)
def test_every_entry_advances_the_stream_time_monotonically(entry: StreamEntry) -> None:
    """A message stored after an entry is stamped no earlier than it, even by a leader whose clock is behind."""
    stream = stream_of(StreamConfig(max_age=60 * SECOND))
    publish(stream, b"a")
    stream.apply(entry)
    assert stream.timestamp == LATER
    entry.timestamp = T0 + SECOND
    stream.apply(entry)
    assert stream.timestamp == LATER
    assert copy_stream(stream).timestamp == LATER


@pytest.mark.req("STR-TTL-005", "STR-LIM-010")
@pytest.mark.parametrize("is_copied", [False, True])
@pytest.mark.parametrize("ages", ["-", "--", "1", "-1", "1-", "-1-2", "--12-3-", "12", "1--2"])
def test_never_expiring_message_does_not_block_later_expiry(ages: str, *, is_copied: bool) -> None:
    """With ``max_age``, each message expires at its own time, wherever the never-expiring messages are."""
    stream = stream_of(StreamConfig(max_age=10 * SECOND, allow_msg_ttl=True))
    for second, age in enumerate(ages):
        publish(stream, b"a", at=T0 + second * SECOND, stating={"TTL": "never"} if age == "-" else None)
    left = list(range(1, len(ages) + 1))
    for second, age in enumerate(ages):
        if is_copied:
            stream = copy_stream(stream)
        if age != "-":
            due = T0 + (10 + second) * SECOND
            assert stream.next_deadline() == due
            stream.apply(Expire(due - 1))
            assert seqs(stream) == left
            stream.apply(Expire(due))
            left.remove(second + 1)
        assert seqs(stream) == left
    assert stream.next_deadline() is None
    publish(stream, b"a", at=T0 + 60 * SECOND)
    assert stream.next_deadline() == T0 + 70 * SECOND


@pytest.mark.req("STR-TTL-004", "STR-TTL-005")
def test_earlier_of_ttl_and_max_age_applies() -> None:
    """A message with both a TTL and ``max_age`` expires when the first of the two has passed."""
    stream = stream_of(StreamConfig(max_age=10 * SECOND, allow_msg_ttl=True))
    for ttl in ("20", "5"):
        publish(stream, b"a", stating={"TTL": ttl})
    for due, left in ((5, [1]), (10, [])):
        assert stream.next_deadline() == T0 + due * SECOND
        stream.apply(Expire(T0 + due * SECOND))
        assert seqs(stream) == left
