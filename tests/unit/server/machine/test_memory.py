"""When memory is given back after connections have ended, on a clock that the test turns."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from itertools import pairwise
from typing import cast

from refjs.server.machine.gauges import resident
from refjs.server.machine.memory import MemoryTrimmer, give_back, keep_between_turns


class Loop:
    """The two methods of an event loop that are used."""

    def __init__(self) -> None:
        self.now = 0.0
        self.timers: list[tuple[float, Callable[[], None]]] = []

    def time(self) -> float:
        return self.now

    def call_later(self, delay: float, call: Callable[[], None]) -> None:
        self.timers.append((self.now + delay, call))

    def turn(self, until: float) -> None:
        """Let time pass, and ring what is due."""
        while self.timers and min(self.timers)[0] <= until:
            due = min(self.timers)
            self.timers.remove(due)
            self.now = due[0]
            due[1]()
        self.now = until


class Scene:
    """A process of which each tidying frees ``freed`` bytes of 1000, and takes ``takes`` seconds."""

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
        for time in times:
            self.loop.turn(time)
            self.tidier.left()


def test_a_crowd_is_waited_for() -> None:
    """Memory is given back once, when nobody has left for a moment."""
    scene = Scene()
    scene.leave(1.0, 1.1, 1.2, 1.3)
    scene.loop.turn(10)
    assert len(scene.tidied) == 1
    assert 1.5 <= scene.tidied[0] <= 1.7


def test_who_comes_and_goes_all_the_time_is_not_waited_for_forever() -> None:
    """Where somebody leaves every tenth of a second, memory is given back every ten seconds."""
    scene = Scene(freed=0)
    scene.leave(*(number / 10 for number in range(250)))
    assert len(scene.tidied) == 2


def test_nobody_leaves_nothing_is_done() -> None:
    """Without anybody who left no alarm is set."""
    scene = Scene()
    scene.loop.turn(100)
    assert scene.tidied == []
    assert scene.loop.timers == []


def test_little_time_is_spent_and_ever_less_where_it_is_in_vain() -> None:
    """A tidying of 10 ms is followed by none for a second; after one that freed nothing that doubles."""
    scene = Scene()
    scene.takes = 0.01
    for scene.freed in (100, 0, 0, 0, 100, 100):
        scene.leave(scene.loop.now)
        while scene.loop.timers:
            scene.loop.turn(min(scene.loop.timers)[0])
    pauses = [round(late - early, 1) for early, late in pairwise(scene.tidied)]
    assert pauses == [1.0, 2.0, 4.0, 8.0, 1.0]


def test_the_process_goes_on() -> None:
    """Giving back leaves what is in use as it is."""
    kept = [{"number": number} for number in range(1000)]
    give_back()
    assert [each["number"] for each in kept] == list(range(1000))


def test_what_is_kept_between_turns_can_still_be_given_back() -> None:
    """A hundred megabytes in small pieces go back to the system once they are free."""
    keep_between_turns()
    before = resident()
    pieces = [bytes(100_000) for _ in range(1_000)]
    held = resident() - before
    del pieces
    give_back()
    assert resident() - before < held / 2
