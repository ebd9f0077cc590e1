"""Timers: the order in which they fire, and the release of those that will never fire."""

import gc
import weakref

import pytest

from refjs.core.engine.timers import Timer, Timers
from refjs.core.types.units import MINUTE, SECOND, Nanos


class Sleeper:
    """Records the times at which its timer fires."""

    def __init__(self) -> None:
        self.woken: list[Nanos] = []

    def ring(self, now: Nanos) -> None:
        self.woken.append(now)


@pytest.mark.req("PRO-LIV-001")
def test_due_timers_fire_once_and_cancelled_timers_never() -> None:
    """A timer fires once, at its most recently set deadline. A cleared or dropped timer does not fire."""
    timers, sleepers = Timers(), [Sleeper() for _ in range(4)]
    alarms = [Timer(sleeper.ring) for sleeper in sleepers]
    for index, timer in enumerate(alarms):
        timers.set(timer, (index + 1) * SECOND)
    timers.set(alarms[0], 5 * SECOND)
    timers.set(alarms[1], None)
    timers.cancel_and_release(alarms[2])
    assert timers.next_deadline() == 4 * SECOND
    timers.fire_due(4 * SECOND)
    timers.fire_due(9 * SECOND)
    assert [sleeper.woken for sleeper in sleepers] == [[9 * SECOND], [], [], [4 * SECOND]]
    assert timers.next_deadline() is None


@pytest.mark.long
def test_dropped_timers_release_their_owners_and_heap_slots() -> None:
    """A dropped timer releases its owner at once, and the heap slots of many dropped timers are reclaimed."""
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
        timers.cancel_and_release(timer)
    gc.collect()
    assert not any(owner() for owner in owners)
    assert len(timers._heap) <= 2100
    assert timers.next_deadline() == 2 * MINUTE
    timers.fire_due(2 * MINUTE)
    assert kept.woken == [2 * MINUTE]


def test_cleared_timers_release_most_of_their_owners() -> None:
    """A deleted consumer's distant deadline never reaches the top of the heap, and must not keep it in memory."""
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


def test_dropped_timer_cannot_be_set_again() -> None:
    """Setting a dropped timer has no effect, even after a heap sweep, and other timers keep their deadlines."""
    timers, rung = Timers(), list[Nanos]()
    timers.set(Timer(rung.append), 1000)
    alarms = [Timer(rung.append) for _ in range(9)]
    for timer in alarms:
        timers.set(timer, 50)
    timers.cancel_and_release(alarms[0])
    timers.set(alarms[0], 7)
    for timer in alarms[1:]:
        timers.cancel_and_release(timer)
    timers.fire_due(7)

    assert (rung, timers.next_deadline()) == ([], 1000)
