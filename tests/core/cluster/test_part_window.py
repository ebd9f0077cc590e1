"""The window of snapshot parts fills a long link in a few round trips, and never floods a slow one."""

from collections import deque

import pytest

from refjs.core.cluster.groups.part_window import PartWindow
from refjs.core.replica.snapshot_parts import Position
from refjs.core.types.units import MILLISECOND, SECOND, Nanos


def _transfer(parts: int, round_trip: Nanos, per_part: Nanos) -> tuple[Nanos, Nanos]:
    """Send parts over a link that needs ``per_part`` for each. Return the total time and the longest queue."""
    window, answers = PartWindow(1, 1, SECOND), deque([(0, 0)])
    now = free_at = longest = 0
    while answers:
        now, wanted = answers.popleft()
        window.record_request(Position(0, wanted, 0), now)
        while (position := window.find_part_to_send()) is not None and position.seq < parts:
            window.record_sent(position, Position(0, position.seq + 1, 0), now)
            free_at = max(free_at, now) + per_part
            longest = max(longest, free_at - now)
            answers.append((free_at + round_trip, position.seq + 1))
    return now, longest


def test_fast_link_with_a_long_round_trip_carries_30_mb_in_five_round_trips() -> None:
    """The 120 parts leave in windows that grow fourfold."""
    assert _transfer(120, 100 * MILLISECOND, MILLISECOND // 10)[0] < 550 * MILLISECOND


@pytest.mark.parametrize("round_trip", [1, 20, 100, 300])
@pytest.mark.parametrize("per_part", [2, 10, 30, 100, 124, 300, 900])
def test_slow_link_never_queues_parts_for_an_election_timeout(round_trip: int, per_part: int) -> None:
    """Heartbeats wait behind the parts. They wait at most one heartbeat interval, or for three slow parts."""
    _, longest = _transfer(300, round_trip * MILLISECOND, per_part * MILLISECOND)
    assert longest <= max(SECOND, 3 * per_part * MILLISECOND)
