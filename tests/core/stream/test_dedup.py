"""The duplicate window, and its repeated serialization."""

from time import process_time

import pytest

from refjs.core.storage.codec import Reader, Writer
from refjs.core.stream.duplicate_window import DuplicateWindow
from refjs.core.types.steps import finish


def written(window: DuplicateWindow) -> bytes:
    """Return the serialized window."""
    writer = Writer()
    finish(window.write(writer))
    return writer.to_bytes()


@pytest.mark.req("STR-DUP-004")
@pytest.mark.parametrize("pause", [97, 400, 2600])
@pytest.mark.long
def test_window_round_trips_after_repeated_serialization(pause: int) -> None:
    """However many IDs were added and expired since the last serialization, the window reads back unchanged."""
    window = DuplicateWindow(2500)
    for now in range(1, 8001):
        window.forget(now)
        window.remember(b"%d" % now, now, now)
        if now % pause == 0:
            again = DuplicateWindow.read(Reader(written(window)))
            known = range(max(now - 2499, 1), now + 1)
            assert [again.find(b"%d" % seq, now) for seq in known] == list(known)
            assert written(again) == written(window)
    window.forget(20_000)
    assert written(window) == written(DuplicateWindow(2500))


@pytest.mark.req("STR-DUP-002", "STR-RST-003")
def test_older_id_expires_even_behind_a_newer_one() -> None:
    """An ID may be stored again after its window has passed, even if earlier IDs in a backup have later timestamps."""
    window = DuplicateWindow(10)
    window.remember(b"young", 1, 100)
    window.remember(b"old", 2, 50)
    assert written(window)
    assert window.find(b"old", 101) == 0
    window.remember(b"old", 3, 101)
    again = DuplicateWindow.read(Reader(written(window)))
    assert [again.find(msg_id, 102) for msg_id in (b"young", b"old")] == [1, 3]


@pytest.mark.req("STR-DUP-002", "STR-RST-003")
@pytest.mark.parametrize("is_written", [False, True])
def test_ids_with_out_of_order_timestamps_expire_on_time(*, is_written: bool) -> None:
    """Each ID is known for exactly its own window, whatever the order of the timestamps in a backup."""
    timestamps = {b"a": 100, b"b": 50, b"c": 70, b"d": 70, b"e": 120, b"f": 1}
    window = DuplicateWindow(60)
    for seq, (msg_id, timestamp) in enumerate(timestamps.items(), 1):
        window.remember(msg_id, seq, timestamp)
        if is_written:
            window.forget(0)  # too early for any ID to expire
            again = DuplicateWindow.read(Reader(written(window)))
            assert {each: again.find(each, 121) for each in timestamps} == {
                each: window.find(each, 121) for each in timestamps
            }
    window.remember(b"f", 7, 121)  # stored again, once its first window had passed
    timestamps[b"f"] = 121
    for now in range(121, 182):
        window.forget(now)
        window.check_invariants()
        known = {msg_id for msg_id, timestamp in timestamps.items() if now - timestamp < 60}
        assert {msg_id for msg_id in timestamps if window.find(msg_id, now)} == known == set(window.ages)
        again = DuplicateWindow.read(Reader(written(window)))
        assert (written(again), again.ages) == (written(window), window.ages)


@pytest.mark.req("STR-DUP-006", "STR-RST-003")
def test_longer_window_does_not_revive_ids_behind_a_newer_one() -> None:
    """An expired ID stays expired when the window grows, even if a newer ID from a backup precedes it."""
    window = DuplicateWindow(10)
    for seq, (msg_id, timestamp) in enumerate({b"young": 100, b"old": 50, b"at the edge": 91}.items(), 1):
        window.remember(msg_id, seq, timestamp)
    window.forget(101)
    window.window = 1000
    assert [window.find(msg_id, 101) for msg_id in (b"young", b"old", b"at the edge")] == [1, 0, 0]


@pytest.mark.req("STR-PRG-011")
def test_second_serialization_reuses_the_cached_encoding() -> None:
    """Every purge writes the stream's state, so repeated purges must not block the server."""
    window = DuplicateWindow(1 << 60)
    for number in range(50_000):
        window.remember(b"message %d" % number, number, 1_700_000_000_000_000_000 + number)
    began = process_time()
    first = written(window)
    between = process_time()
    assert written(window) == first
    assert process_time() - between < (between - began) / 5


def test_an_id_that_expired_and_returned_is_encoded_again() -> None:
    """The cached encoding of an ID is not used for a later message with the same ID."""
    window = DuplicateWindow(10)
    window.remember(b"id", 1, 100)
    written(window)
    window.forget(110)
    window.remember(b"id", 2, 110)
    assert DuplicateWindow.read(Reader(written(window))).find(b"id", 110) == 2
