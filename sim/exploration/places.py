"""Which places of the core a run comes by, and a few runs that together come by all.

A place is where a rule would make a fault (``sim.mutants.rules``): a statement, a part of a condition, a comparison
whose sides are equal.  Probes tell of them, and so this needs the core in Python.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from functools import cache, partial
from heapq import heapify, heappop, heappush
from multiprocessing import get_context
from os import cpu_count
from typing import Final, final

from msgspec.structs import replace

from refjs.conform.traces.run import try_here
from refjs.conform.traces.trace import Trace
from refjs.types.rng import Rng
from sim.clients.scripts import all_recorded
from sim.exploration.changes import fresh
from sim.exploration.corpus import Kept
from sim.exploration.search import Found, play
from sim.mutants.probes import Probes
from sim.mutants.reach import core_modules, faults_of
from sim.mutants.rules import RuleMutant
from sim.plans.plan import Plan
from sim.rounds import conversations
from sim.scenarios.anything import with_scripts

ENOUGH: Final = 6
"""So many runs are kept for each place, to choose from."""
TIMES: Final = 2
"""So many plans of the tour come by each place, where there are so many: one may do so without any effect."""
_FIRST_RENEWAL: Final = 32
_PLAYING: Final = ("scripts", "scripts_small")
_LEAST_SECONDS: Final = 0.05


@cache
def places() -> Sequence[RuleMutant]:
    """Return a fault for each place; those that change the same piece of code are one, but for a boundary."""
    faults = faults_of(core_modules())
    return list({(each.module, each.line, each.before, each.rule == "boundary"): each for each in faults}.values())


@final
class _Watch:
    """The probes of one process; those that have told enough are taken out now and then, for they cost time."""

    def __init__(self, enough: int) -> None:
        self._enough = enough
        self._times = Counter[str]()
        self._runs = 0
        self._stack = ExitStack()
        self._probes = self._put_in()

    def play(self, plan: Plan) -> Found:
        self._begin()
        found = play(plan)
        return replace(found, reached=frozenset() if found.failed else self._rare())

    def tells_news(self, trace: Trace) -> bool:
        """Tell whether one server in memory comes by a rare place in a trace; that takes a fifth of a run."""
        self._begin()
        try_here(trace)
        return bool(self._rare())

    def _rare(self) -> frozenset[str]:
        passed = frozenset(name for name in self._probes.take() if self._times[name] < self._enough)
        self._times.update(passed)
        return passed

    def _begin(self) -> None:
        self._runs += 1
        if self._runs >= _FIRST_RENEWAL and self._runs.bit_count() == 1:
            self._stack.close()
            self._probes = self._put_in()
        self._probes.take()

    def _put_in(self) -> Probes:
        probes = Probes([place for place in places() if self._times[place.name] < self._enough])
        self._stack.enter_context(probes.watching())
        return probes


@cache
def _watch() -> _Watch:
    return _Watch(ENOUGH)


def play_watched(plan: Plan) -> Found:
    """Run a plan; it has reached the places that it comes by, and that few runs of this process did before."""
    return _watch().play(plan)


def every_script(rng: Rng) -> list[Plan]:
    """Return a plan for each conversation, and a few for each recorded script that comes by a rare place."""
    parts = cpu_count() or 1
    with ProcessPoolExecutor(parts, mp_context=get_context("spawn")) as pool:
        names = [name for part in pool.map(partial(_rare_scripts, parts), range(parts)) for name in part]
    return [*conversations(), *(with_scripts(fresh(rng, [kind]), (name,)) for name in names for kind in _PLAYING)]


def _rare_scripts(parts: int, part: int) -> list[str]:
    watch = _Watch(1)
    return [script.name for script in all_recorded()[part::parts] if watch.tells_news(script.trace)]


def telling(kept: Sequence[Kept]) -> list[Plan]:
    """Return plans that come ``TIMES`` by each place of all; first the one that brings most in the least time."""
    times = Counter[str]()

    def worth(run: Kept) -> float:
        return sum(max(TIMES - times[place], 0) ** 2 for place in run.new) / (_LEAST_SECONDS + run.cpu_seconds)

    heap = [(-worth(run), number) for number, run in enumerate(kept)]
    heapify(heap)
    chosen: list[Plan] = []
    while heap:
        was, number = heappop(heap)
        now = worth(kept[number])
        if now and now < -was:  # others have brought some of it since
            heappush(heap, (-now, number))
        elif now:
            times.update(kept[number].new)
            chosen.append(replace(kept[number].plan, came_to=None))
    return chosen
