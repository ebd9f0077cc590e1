"""Incremental removals from a stream give the same result as a single pass over its messages."""

from collections.abc import Iterable
from random import Random

import pytest

from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.stream.entries import (
    Configure,
    DeleteMessage,
    Duplicate,
    MessageLost,
    Publish,
    Purge,
    PurgeRange,
    Refused,
    Removed,
    Skipped,
    Stored,
    StreamEntry,
    TrimPerSubject,
    TrimRange,
)
from refjs.core.stream.stream import Stream
from refjs.core.subject.grammar import matches
from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.steps import finish
from refjs.core.wire.headers import build
from tests.support.stream_copies import copy_stream

SUBJECTS = (b"a", b"b", b"a.b", b"a.c", b"b.a.c")


def filled(rng: Random) -> Stream:
    """Return a stream of forty messages, some of which have been deleted."""
    stream = Stream(StreamConfig("S"), 0, DEFAULT)
    for _ in range(40):
        stream.store.append(rng.choice(SUBJECTS), 0, b"x", 1)
    for seq in rng.sample(range(1, 41), 8):
        stream.apply(DeleteMessage(seq))
    return stream


def held(stream: Stream) -> list[tuple[int, bytes]]:
    """Return the sequence and the subject of each stored message."""
    return [(message.seq, message.subject) for message in stream.store.messages()]


def applied(stream: Stream, entries: Iterable[StreamEntry]) -> int:
    """Apply ``entries``, and return the number of removed messages, which must match what consumers are told."""
    count = 0
    stream.take_removed_messages()
    for entry in entries:
        outcome = stream.apply(entry)
        assert isinstance(outcome, Removed)
        count += outcome.count
        stream.check_invariants()
    assert len(stream.take_removed_messages()) == count
    return count


@pytest.mark.req("STR-PRG-002", "STR-PRG-004")
@pytest.mark.parametrize("seed", range(30))
def test_purge_in_ranges_equals_a_single_purge(seed: int) -> None:
    """With ranges of any size, matching messages are removed, newer messages stay, and the count is right."""
    rng = Random(seed)
    stream = filled(rng)
    pattern = rng.choice([b"", b">", b"a", b"a.*", b"*.a.>", b"none"])
    below, part, first = rng.choice([0, 17, 41]), rng.choice([1, 7, 100]), rng.choice([1, 9])
    end = below or stream.store.last_seq + 1
    before = held(stream)
    to_remove = [(seq, name) for seq, name in before if first <= seq < end and (not pattern or matches(pattern, name))]
    stream.store.append(b"a", 0, b"new", 2)
    parts = [PurgeRange(pattern, start, min(start + part, end), 3) for start in range(first, end, part)]

    whole = copy_stream(stream)
    assert applied(stream, parts) == len(to_remove)
    assert held(stream) == [each for each in [*before, (41, b"a")] if each not in to_remove]
    assert stream.timestamp == 3
    if first == 1:
        applied(whole, [Purge(pattern, end, 0, 3)])
        assert held(whole) == held(stream)


@pytest.mark.req("STR-PRG-006")
@pytest.mark.parametrize("seed", range(15))
def test_purge_with_keep_retains_the_newest_matches(seed: int) -> None:
    """``keep`` counts all matching messages together."""
    rng = Random(seed)
    stream, keep, pattern = filled(rng), rng.randint(1, 9), rng.choice([b"", b"a", b"*.*"])
    before = held(stream)
    matching = [each for each in before if not pattern or matches(pattern, each[1])]
    applied(stream, [Purge(pattern, 0, keep)])
    assert held(stream) == [each for each in before if each not in matching[:-keep]]


@pytest.mark.parametrize("seed", range(15))
def test_incremental_trim_keeps_the_newest_messages_per_subject(seed: int) -> None:
    """After all ranges are trimmed, each subject has its newest messages. A trim removes nothing outside its range."""
    rng = Random(seed)
    stream, keep, part = filled(rng), rng.randint(1, 4), rng.choice([3, 10, 100])
    before = held(stream)
    newest = [each for each in before if each in [other for other in before if other[1] == each[1]][-keep:]]
    last = stream.store.last_seq
    applied(stream, [TrimPerSubject(start, min(start + part, last + 1), keep, 5) for start in range(1, last + 1, part)])
    assert held(stream) == newest
    applied(stream, [MessageLost(newest[0][0], 9), TrimRange(newest[-2][0], last + 1, 7)])
    assert (held(stream), stream.timestamp) == (newest[1:-2], 9)


def _purged(error: str) -> ApiError:
    return table.STREAM_PURGE_FAILED.filled(error)


def _deleted(error: str) -> ApiError:
    return table.STREAM_MSG_DELETE_FAILED.filled(error)


@pytest.mark.req("STR-MDEL-002")
@pytest.mark.parametrize(
    ("config", "entry", "error"),
    [
        (StreamConfig("S", sealed=True), Purge(b"", 0, 0, 9), table.STREAM_SEALED),
        (StreamConfig("S", sealed=True), DeleteMessage(3, 9), table.STREAM_SEALED),
        (StreamConfig("S", deny_purge=True), Purge(b"a", 0, 0, 9), _purged("stream purge not permitted")),
        (StreamConfig("S", deny_purge=True), PurgeRange(b"a", 1, 4, 9), _purged("stream purge not permitted")),
        (StreamConfig("S", deny_delete=True), DeleteMessage(3, 9), _deleted("message delete not permitted")),
        (StreamConfig("S"), DeleteMessage(5, 9), _deleted("stream store EOF")),
        (StreamConfig("S"), DeleteMessage(0, 9), _deleted("no message found")),
        (StreamConfig("S"), DeleteMessage(1, 9), _deleted("no message found")),
        (StreamConfig("S"), DeleteMessage(3, 9), table.SEQUENCE_NOT_FOUND.filled(3)),
        (StreamConfig("S", storage=StorageKind.MEMORY), DeleteMessage(5, 9), table.SEQUENCE_NOT_FOUND.filled(5)),
        (StreamConfig("S", storage=StorageKind.MEMORY), DeleteMessage(0, 9), table.SEQUENCE_NOT_FOUND.filled(0)),
    ],
)
def test_refused_purge_or_delete_removes_nothing(config: StreamConfig, entry: StreamEntry, error: ApiError) -> None:
    """The error gives the reason, and only the stream's timestamp changes."""
    stream = Stream(config, 0, DEFAULT)
    for _ in range(4):
        stream.store.append(b"a", 0, b"x", 1)
    for seq in (1, 3):
        stream.remove(seq)
    outcome = stream.apply(entry)
    assert isinstance(outcome, Refused)
    assert outcome.error == error
    assert (held(stream), stream.timestamp) == ([(2, b"a"), (4, b"a")], 9)


@pytest.mark.req("STR-MDEL-002")
def test_deleting_sequence_zero_of_a_new_stream_finds_no_message() -> None:
    """Sequence 0 is below the first sequence even if the stream has never had a message."""
    outcome = Stream(StreamConfig("S"), 0, DEFAULT).apply(DeleteMessage(0, 9))
    assert isinstance(outcome, Refused)
    assert outcome.error == _deleted("no message found")


@pytest.mark.parametrize("limit", [0, 1, 5])
def test_max_msg_size_is_an_inclusive_limit(limit: int) -> None:
    """A message of exactly the limit is stored, and one with a byte more is refused."""
    stream = Stream(StreamConfig("S", subjects=["a"], max_msg_size=limit), 0, DEFAULT)
    assert isinstance(stream.publish(Publish(b"a", 0, bytes(limit), 1), wanted=True), Stored)
    assert isinstance(stream.publish(Publish(b"a", 0, bytes(limit + 1), 1), wanted=True), Refused)


def test_config_update_reports_the_number_of_removed_messages() -> None:
    """An update reports how many messages it removed to meet its new limits."""
    for limits, count in ((StreamConfig("S", max_msgs=7), 25), (StreamConfig("S", max_msgs_per_subject=100), 0)):
        stream = filled(Random(1))
        assert applied(stream, [Configure(encode_config(limits), 9)]) == count


@pytest.mark.req("STR-ROL-005")
@pytest.mark.parametrize(("rollup", "left"), [(b"", [1, 2]), (b"sub", [1, 2]), (b"all", [])])
def test_message_without_interest_takes_a_sequence_but_is_not_stored(rollup: bytes, left: list[int]) -> None:
    """A rollup of the whole stream removes the other messages at once. A rollup of one subject needs a purge."""
    stream = Stream(StreamConfig("S", subjects=["*"], allow_rollup_hdrs=True), 0, DEFAULT)
    for subject in (b"a", b"b"):
        stream.publish(Publish(subject, 0, b"x", 1), wanted=True)
    block = build(b"", [(b"Nats-Rollup", rollup)]) if rollup else b""
    outcome = stream.publish(Publish(b"a", len(block), block, 1), wanted=False)
    finish(stream.roll_up())
    assert isinstance(outcome, Skipped)
    assert (outcome.seq, outcome.empties) == (3, not left)
    assert [seq for seq, _ in held(stream)] == left
    purge = outcome.purge and (outcome.purge.subject, outcome.purge.seq, outcome.purge.keep)
    assert purge == ((b"a", 3, 0) if rollup == b"sub" else None)


@pytest.mark.req("STR-LIM-001", "STR-LIM-002")
@pytest.mark.parametrize(
    ("config", "left"), [(StreamConfig("S", max_msgs=1), [2]), (StreamConfig("S", max_bytes=1), [])]
)
def test_max_msgs_and_max_bytes_of_one_are_enforced(config: StreamConfig, left: list[int]) -> None:
    """A stream with ``max_msgs`` 1 keeps the newest message, and one with ``max_bytes`` 1 keeps none."""
    config.subjects = ["a"]
    stream = Stream(config, 0, DEFAULT)
    for _ in range(2):
        stream.publish(Publish(b"a", 0, b"x", 1), wanted=True)
    assert [seq for seq, _ in held(stream)] == left


def test_message_without_interest_is_still_deduplicated() -> None:
    """A repeat is a duplicate of the sequence that the skipped message took. A deleted stream forgets all IDs."""
    stream = Stream(StreamConfig("S", subjects=["a"], duplicate_window=9), 0, DEFAULT)
    block = build(b"", [(b"Nats-Msg-Id", b"1")])
    stream.publish(Publish(b"a", 0, b"x", 1), wanted=True)
    for kind in (Skipped, Duplicate):
        outcome = stream.publish(Publish(b"a", len(block), block, 1), wanted=False)
        assert isinstance(outcome, kind)
        assert outcome.seq == 2
    stream.free_memory()
    assert (stream.store.is_gone, len(stream.window.ages)) == (True, 0)
