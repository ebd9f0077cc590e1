"""When memory is returned to the system after clients disconnect, on a simulated clock."""

import asyncio
import gc
import time
import weakref
from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import cast

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.server.machine.gauges import resident
from refjs.server.machine.memory import (
    MemoryTrimmer,
    collect_garbage_regularly,
    retain_freed_memory,
    return_free_memory_to_os,
)


class Loop:
    """A fake event loop with the two methods that the code uses."""

    def __init__(self) -> None:
        self.now = 0.0
        self.timers: list[tuple[float, Callable[[], None]]] = []

    def time(self) -> float:
        return self.now

    def call_later(self, delay: float, call: Callable[[], None]) -> None:
        self.timers.append((self.now + delay, call))

    def turn(self, until: float) -> None:
        """Advance the clock, and run the timers that are due."""
        while self.timers and min(self.timers)[0] <= until:
            due = min(self.timers)
            self.timers.remove(due)
            self.now = max(self.now, due[0])
            due[1]()
        self.now = until


class Scene:
    """A process in which each cleanup frees ``freed`` of 1000 bytes and lasts ``takes`` seconds."""

    def __init__(self, freed: int = 500) -> None:
        self.loop = Loop()
        self.tidied: list[float] = []
        self.freed = freed
        self.size = 1000
        self.takes = 0.0
        self.spent = 0.0
        self.tidier = MemoryTrimmer(
            cast("asyncio.AbstractEventLoop", self.loop), self.tidy, lambda: self.size, lambda: self.spent
        )

    def tidy(self) -> None:
        self.tidied.append(round(self.loop.now, 1))
        self.size -= self.freed
        self.spent += self.takes

    def leave(self, *times: float) -> None:
        for moment in times:
            self.loop.turn(moment)
            self.tidier.schedule_trim_on_disconnect()


@pytest.fixture
def frozen_heap() -> Iterator[None]:
    """Exclude the objects of the test session from collections, as a server does with its modules."""
    gc.freeze()
    yield
    gc.unfreeze()


@pytest.mark.usefixtures("frozen_heap")
def test_old_cycle_is_collected_within_a_minute_of_its_end() -> None:
    """A consumer or a stream is such a cycle. It has reached the oldest generation before it is deleted."""
    loop, scene = Loop(), Scene()
    collect_garbage_regularly(cast("asyncio.AbstractEventLoop", loop))
    loop.turn(100)
    ended = weakref.ref(scene)
    del scene
    gc.collect(1)
    assert ended() is not None
    loop.turn(160)
    assert ended() is None


def test_burst_of_disconnects_triggers_one_cleanup() -> None:
    """Memory is released once, shortly after the last disconnect."""
    scene = Scene()
    scene.leave(1.0, 1.1, 1.2, 1.3)
    scene.loop.turn(10)
    assert len(scene.tidied) == 1
    assert 1.5 <= scene.tidied[0] <= 1.7


@given(st.lists(st.sampled_from([0.001, 0.1, 0.3, 0.9]), min_size=1, max_size=10))
def test_stalls_during_a_burst_of_disconnects_cause_no_early_cleanup(stalls: list[float]) -> None:
    """The event loop handles one disconnect in each iteration, and a busy machine delays the timers that follow it."""
    scene = Scene()
    scene.leave(0)
    for stall in stalls:
        scene.tidier.schedule_trim_on_disconnect()
        scene.loop.now += stall
        scene.loop.turn(scene.loop.now)
    assert scene.tidied == []
    scene.loop.turn(scene.loop.now + 0.5)
    assert len(scene.tidied) == 1


def test_stall_during_a_cleanup_does_not_delay_the_next_cleanup() -> None:
    """A cleanup that waits 50 ms for the CPU would be followed by a pause of 10 s if waiting counted as its cost."""
    loop = Loop()
    trimmer = MemoryTrimmer(cast("asyncio.AbstractEventLoop", loop), lambda: time.sleep(0.05), lambda: 1000)
    trimmer.schedule_trim_on_disconnect()
    loop.turn(1)
    trimmer.schedule_trim_on_disconnect()
    [(due, _)] = loop.timers
    assert due < 10


def test_continuous_disconnects_trigger_a_cleanup_every_ten_seconds() -> None:
    """If a client disconnects every 100 ms, memory is still released every ten seconds."""
    scene = Scene(freed=0)
    scene.leave(*(number / 10 for number in range(250)))
    assert len(scene.tidied) == 2


@given(st.lists(st.tuples(st.sampled_from([0.001, 0.3, 4.0]), st.sampled_from([0, 100])), min_size=1, max_size=20))
def test_last_disconnect_is_followed_by_a_cleanup_however_slow_the_machine_is(steps: list[tuple[float, int]]) -> None:
    """Cleanups in the middle of a long burst may free nothing. That postpones the last one, but never cancels it."""
    scene = Scene()
    scene.takes = 0.01
    for stall, scene.freed in steps:
        scene.leave(scene.loop.now + stall)
    last = scene.loop.now
    scene.loop.turn(last + 101)
    assert scene.tidied[-1] >= round(last, 1)


def test_no_cleanup_without_disconnects() -> None:
    """No timer is set if no client has disconnected."""
    scene = Scene()
    scene.loop.turn(100)
    assert scene.tidied == []
    assert scene.loop.timers == []


def test_cleanups_back_off_when_they_free_nothing() -> None:
    """A cleanup of 10 ms is followed by a pause of one second. The pause doubles after one that frees nothing."""
    scene = Scene()
    scene.takes = 0.01
    for scene.freed in (100, 0, 0, 0, 100, 100):
        scene.leave(scene.loop.now)
        while scene.loop.timers:
            scene.loop.turn(min(scene.loop.timers)[0])
    pauses = [round(late - early, 1) for early, late in pairwise(scene.tidied)]
    assert pauses == [1.0, 2.0, 4.0, 8.0, 1.0]


def test_releasing_memory_keeps_live_objects_intact() -> None:
    """Releasing memory does not affect objects that are in use."""
    kept = [{"number": number} for number in range(1000)]
    return_free_memory_to_os()
    assert [each["number"] for each in kept] == list(range(1000))


def test_freed_memory_is_returned_despite_allocator_tuning() -> None:
    """After 100 MB of small allocations are freed, most of that memory is returned to the system."""
    retain_freed_memory()
    before = resident()
    pieces = [bytes(100_000) for _ in range(1_000)]
    held = resident() - before
    del pieces
    return_free_memory_to_os()
    assert resident() - before < held / 2
