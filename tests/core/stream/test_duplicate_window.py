"""A message ID is remembered for exactly the duplicate window, to the nanosecond."""

from random import Random

import pytest

from refjs.core.stream.duplicate_window import DuplicateWindow


@pytest.mark.req("STR-DUP-001", "STR-DUP-002")
@pytest.mark.parametrize("seed", range(20))
def test_message_id_is_remembered_for_exactly_the_duplicate_window(seed: int) -> None:
    """The window starts at the message's timestamp, regardless of other insertions, expiries and lookups."""
    rng, window, now = Random(seed), DuplicateWindow(10), 0
    stored: dict[bytes, tuple[int, int]] = {}
    for seq in range(1, 200):
        now += rng.choice([0, 1, 1, 3, 9, 10, 11])
        if rng.random() < 0.5:
            window.forget(now)
        for msg_id in (b"a", b"b", b"c", b"d"):
            timestamp, known = stored.get(msg_id, (0, 0))
            assert window.find(msg_id, now) == (known if now < timestamp + 10 else 0)
        msg_id = rng.choice([b"a", b"b", b"c", b"d"])
        if not window.find(msg_id, now):
            window.remember(msg_id, seq, now)
            stored[msg_id] = now, seq
        window.check_invariants()


@pytest.mark.req("STR-DUP-002")
@pytest.mark.parametrize("seed", range(5))
def test_forgetting_drops_exactly_the_expired_ids(seed: int) -> None:
    """This holds even if timestamps are out of order, as in a restore, and if the window's length changes."""
    rng, window, now = Random(seed), DuplicateWindow(10), 100
    stored: dict[bytes, int] = {}
    for seq in range(1, 200):
        now += rng.choice([0, 0, 1, 3, 11])
        stored[b"%d" % seq] = timestamp = now - rng.choice([0] * 6 + [4, 12])
        window.remember(b"%d" % seq, seq, timestamp)
        window.window = rng.choice([window.window] * 9 + [0, 5, 10])
        window.forget(now)
        stored = {msg_id: at for msg_id, at in stored.items() if now - at < window.window}
        assert set(window.ages) == set(stored)
