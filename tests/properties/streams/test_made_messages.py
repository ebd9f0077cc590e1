"""What a stream stores of its own accord, for a schedule or for a message that grew too old, and when it does not."""

from __future__ import annotations

import pytest

from refjs.stream.entries import Expire, Fire, Publish, Refused, Removed, Skipped, Stored
from refjs.stream.schedules import ONCE
from refjs.stream.stream import Stream
from refjs.types.config import StreamConfig
from refjs.types.profile import DEFAULT
from refjs.types.units import SECOND
from refjs.wire.headers import build, get


def offer(subject: bytes, timestamp: int, *headers: tuple[bytes, bytes]) -> Publish:
    """Return a publish with some headers."""
    block = build(b"", headers) if headers else b""
    return Publish(subject, len(block), block + b"body", timestamp)


@pytest.mark.req("STR-SCH-005")
@pytest.mark.parametrize("wanted", [False, True])
@pytest.mark.parametrize("following", [ONCE, b"2030-01-01T00:00:00Z"])
def test_a_schedule_stays_until_it_has_fired_for_the_last_time(following: bytes, *, wanted: bool) -> None:
    """Its message is stored where a consumer wants it, and takes a sequence in any case; later nothing comes of it."""
    stream = Stream(StreamConfig("S", subjects=["s", "t"], allow_msg_schedules=True), 0, DEFAULT)
    schedule = offer(b"s", SECOND, (b"Nats-Schedule", b"@every 5s"), (b"Nats-Schedule-Target", b"t"))
    assert isinstance(stream.publish(schedule, wanted=True), Stored)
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
    for timestamp, now in ((9, 9), (7, 9)):  # time moves on, and never back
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
def test_the_last_message_of_a_subject_leaves_a_marker(headers: list[tuple[bytes, bytes]], *, is_marked: bool) -> None:
    """It does when it grows too old, unless it said itself that there is nothing on its subject."""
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
def test_a_condition_may_be_about_another_subject(named: bytes, expected: int, *, is_stored: bool) -> None:
    """The last sequence that is expected is that of the named subject, else of the message's own."""
    stream = Stream(StreamConfig("S", subjects=["*"]), 0, DEFAULT)
    for subject in (b"a", b"b"):
        stream.publish(offer(subject, 1), wanted=True)
    headers = [(b"Nats-Expected-Last-Subject-Sequence", b"%d" % expected)]
    if named:
        headers.append((b"Nats-Expected-Last-Subject-Sequence-Subject", named))
    outcome = stream.publish(offer(b"a", 2, *headers), wanted=True)
    assert isinstance(outcome, Stored if is_stored else Refused)
