"""Alarms: who rings when, and that nothing is kept of those who never will."""

from __future__ import annotations

import gc
import weakref

import pytest

from refjs.engine.timers import Timer, Timers
from refjs.types.units import MINUTE, SECOND, Nanos


class Sleeper:
    """Notes when it is woken."""

    def __init__(self) -> None:
        self.woken: list[Nanos] = []

    def ring(self, now: Nanos) -> None:
        self.woken.append(now)


@pytest.mark.req("PRO-LIV-001")
def test_alarms_ring_in_the_order_of_their_deadlines() -> None:
    """What is due rings once, at its last deadline; what has none, or was dropped, does not ring."""
    timers, sleepers = Timers(), [Sleeper() for _ in range(4)]
    alarms = [Timer(sleeper.ring) for sleeper in sleepers]
    for index, timer in enumerate(alarms):
        timers.set(timer, (index + 1) * SECOND)
    timers.set(alarms[0], 5 * SECOND)
    timers.set(alarms[1], None)
    timers.drop(alarms[2])
    assert timers.next_deadline() == 4 * SECOND
    timers.fire_due(4 * SECOND)
    timers.fire_due(9 * SECOND)
    assert [sleeper.woken for sleeper in sleepers] == [[9 * SECOND], [], [], [4 * SECOND]]
    assert timers.next_deadline() is None


@pytest.mark.long
def test_nothing_is_kept_of_what_was_dropped() -> None:
    """Whoever owned a dropped alarm is free at once, and so are the places in the heap of many of them."""
    timers, kept = Timers(), Sleeper()
    stays = Timer(kept.ring)
    timers.set(stays, 2 * MINUTE)
    owners: list[weakref.ref[Sleeper]] = []
    for _ in range(10_000):
        sleeper = Sleeper()
        owners.append(weakref.ref(sleeper))
        timer = Timer(sleeper.ring)
        timers.set(timer, MINUTE)
        del sleeper
        timers.drop(timer)
    gc.collect()
    assert not any(owner() for owner in owners)
    assert len(timers._heap) <= 2100
    assert timers.next_deadline() == 2 * MINUTE
    timers.fire_due(2 * MINUTE)
    assert kept.woken == [2 * MINUTE]


def test_little_is_kept_of_alarms_without_a_deadline() -> None:
    """A deleted consumer's far deadline never comes to the front, and may not keep the consumer in memory."""
    timers, rung = Timers(), list[Nanos]()
    again = Timer(rung.append)
    timers.set(Timer(rung.append), SECOND)
    timers.set(again, MINUTE)
    timers.set(again, None)
    owners: list[weakref.ref[Sleeper]] = []
    for _ in range(1_000):
        sleeper = Sleeper()
        owners.append(weakref.ref(sleeper))
        timer = Timer(sleeper.ring)
        timers.set(timer, MINUTE)
        timers.set(timer, None)
    gc.collect()
    assert sum(owner() is not None for owner in owners) < 20
    timers.set(again, 2 * MINUTE)
    timers.fire_due(SECOND)
    timers.fire_due(2 * MINUTE)
    assert rung == [SECOND, 2 * MINUTE]


def test_a_dropped_alarm_cannot_be_set_again() -> None:
    """Nothing comes of it, also where the heap is swept afterwards: the others ring in their time."""
    timers, rung = Timers(), list[Nanos]()
    timers.set(Timer(rung.append), 1000)
    alarms = [Timer(rung.append) for _ in range(9)]
    for timer in alarms:
        timers.set(timer, 50)
    timers.drop(alarms[0])
    timers.set(alarms[0], 7)
    for timer in alarms[1:]:
        timers.drop(timer)
    timers.fire_due(7)

    assert (rung, timers.next_deadline()) == ([], 1000)
