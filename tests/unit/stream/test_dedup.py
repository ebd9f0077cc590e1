"""The duplicate window as it is written down again and again."""

from __future__ import annotations

from time import process_time

import pytest

from refjs.storage.codec import Reader, Writer
from refjs.stream.duplicate_window import DuplicateWindow


def written(window: DuplicateWindow) -> bytes:
    """Return what the window writes."""
    writer = Writer()
    window.write(writer)
    return writer.done()


@pytest.mark.req("STR-DUP-004")
@pytest.mark.parametrize("pause", [97, 400, 2600])
@pytest.mark.long
def test_a_window_is_written_as_if_for_the_first_time(pause: int) -> None:
    """However many IDs came and went since it was written last, it reads back as what it is."""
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
def test_an_id_has_a_window_of_its_own_behind_a_younger_one() -> None:
    """An ID may be stored again once its window has passed, though the times before it in a backup are later."""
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
def test_times_that_fell_pass_like_all_others(*, is_written: bool) -> None:
    """Each ID is known exactly as long as its own window lasts, in whatever order a backup's times stood."""
    timestamps = {b"a": 100, b"b": 50, b"c": 70, b"d": 70, b"e": 120, b"f": 1}
    window = DuplicateWindow(60)
    for seq, (msg_id, timestamp) in enumerate(timestamps.items(), 1):
        window.remember(msg_id, seq, timestamp)
        if is_written:
            window.forget(0)  # which is too early for any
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
def test_a_longer_window_brings_nothing_back_from_behind_a_younger_id() -> None:
    """What is forgotten stays so when the window grows, also where a younger ID of a backup stands before it."""
    window = DuplicateWindow(10)
    for seq, (msg_id, timestamp) in enumerate({b"young": 100, b"old": 50, b"at the edge": 91}.items(), 1):
        window.remember(msg_id, seq, timestamp)
    window.forget(101)
    window.window = 1000
    assert [window.find(msg_id, 101) for msg_id in (b"young", b"old", b"at the edge")] == [1, 0, 0]


@pytest.mark.req("STR-PRG-011")
def test_what_was_written_is_not_encoded_again() -> None:
    """Who purges a stream again and again has its state written each time, and holds nobody up by that."""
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
