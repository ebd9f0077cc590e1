"""Messages that a stream generates itself, for a schedule or for an expired message."""

import pytest

from refjs.core.stream.entries import Expire, Fire, Publish, Refused, Removed, Skipped, Stored
from refjs.core.stream.schedules import ONCE
from refjs.core.stream.stream import Stream
from refjs.core.types.config import StreamConfig
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.steps import finish
from refjs.core.types.units import SECOND
from refjs.core.wire.headers import build, get


def offer(subject: bytes, timestamp: int, *headers: tuple[bytes, bytes]) -> Publish:
    """Return a publish with some headers."""
    block = build(b"", headers) if headers else b""
    return Publish(subject, len(block), block + b"body", timestamp)


@pytest.mark.req("STR-SCH-005")
@pytest.mark.parametrize("wanted", [False, True])
@pytest.mark.parametrize("following", [ONCE, b"2030-01-01T00:00:00Z"])
def test_schedule_is_kept_until_its_last_firing(following: bytes, *, wanted: bool) -> None:
    """A firing always takes a sequence, but is stored only if there is interest. A removed schedule never fires."""
    stream = Stream(StreamConfig("S", subjects=["s", "t"], allow_msg_schedules=True), 0, DEFAULT)
    schedule = offer(b"s", SECOND, (b"Nats-Schedule", b"@every 5s"), (b"Nats-Schedule-Target", b"t"))
    assert isinstance(stream.publish(schedule, wanted=True), Stored)
    finish(stream.roll_up())
    outcome = stream.fire(Fire(1, following, 6 * SECOND), wanted=wanted)
    if wanted:
        assert isinstance(outcome, Stored)
        assert (outcome.message.subject, outcome.message.payload(), outcome.message.seq) == (b"t", b"body", 2)
    else:
        assert isinstance(outcome, Skipped)
        assert outcome.seq == 2
    stays = following != ONCE
    assert (1 in stream.store, stream.schedules.fired) == (stays, {1: 6 * SECOND} if stays else {})
    assert stream.timestamp == 6 * SECOND

    stream.remove(1)
    held = len(stream.store)
    for timestamp, now in ((9, 9), (7, 9)):  # The stream's time never moves back.
        outcome = stream.fire(Fire(1, following, timestamp * SECOND), wanted=wanted)
        assert isinstance(outcome, Removed)
        assert (outcome.count, len(stream.store), stream.store.last_seq, stream.timestamp) == (0, held, 2, now * SECOND)


@pytest.mark.req("STR-SDM-001", "STR-SDM-003")
@pytest.mark.parametrize(
    ("headers", "is_marked"),
    [
        ([], True),
        ([(b"KV-Operation", b"PUT")], True),
        ([(b"KV-Operation", b"PURGE")], False),
        ([(b"Nats-Marker-Reason", b"MaxAge")], False),
    ],
)
def test_expiry_of_a_subjects_last_message_leaves_a_marker(
    headers: list[tuple[bytes, bytes]], *, is_marked: bool
) -> None:
    """The last message of a subject leaves a marker when it expires, unless it is itself a marker or a KV purge."""
    config = StreamConfig(
        "S", subjects=["a"], max_age=5 * SECOND, allow_msg_ttl=True, subject_delete_marker_ttl=9 * SECOND
    )
    stream = Stream(config, 0, DEFAULT)
    for timestamp in (1, 2):
        stream.publish(offer(b"a", timestamp * SECOND, *headers), wanted=True)
    outcome = stream.apply(Expire(6 * SECOND))
    assert isinstance(outcome, Removed)
    assert (outcome.count, outcome.markers) == (1, [])
    outcome = stream.apply(Expire(7 * SECOND))
    assert isinstance(outcome, Removed)
    found = [get(message.headers(), b"Nats-Marker-Reason") for message in stream.store.messages()]
    assert (outcome.count, len(outcome.markers), found) == (1, int(is_marked), [b"MaxAge"] * is_marked)


@pytest.mark.req("STR-EXP-003", "STR-EXP-004")
@pytest.mark.parametrize(("named", "expected", "is_stored"), [(b"", 1, True), (b"b", 2, True), (b"b", 1, False)])
def test_expected_last_subject_sequence_can_name_another_subject(
    named: bytes, expected: int, *, is_stored: bool
) -> None:
    """The expected last sequence refers to the named subject, or to the message's own subject if none is named."""
    stream = Stream(StreamConfig("S", subjects=["*"]), 0, DEFAULT)
    for subject in (b"a", b"b"):
        stream.publish(offer(subject, 1), wanted=True)
    headers = [(b"Nats-Expected-Last-Subject-Sequence", b"%d" % expected)]
    if named:
        headers.append((b"Nats-Expected-Last-Subject-Sequence-Subject", named))
    outcome = stream.publish(offer(b"a", 2, *headers), wanted=True)
    assert isinstance(outcome, Stored if is_stored else Refused)
