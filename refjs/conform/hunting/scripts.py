"""Supplies the tests for ``refjs conform hunt``: first the generated cases in shuffled order, then random traces."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from enum import Enum, unique
from itertools import combinations, count, islice, zip_longest
from operator import itemgetter
from random import Random
from typing import Final

from refjs.conform.families import FAMILIES, hunted
from refjs.conform.families.needs import applies_to
from refjs.conform.hunting.symptoms import features
from refjs.conform.traces.builder import Case, needs_time
from refjs.conform.traces.consumer_traces import consumer_trace
from refjs.conform.traces.restart_traces import restart_trace
from refjs.conform.traces.stream_traces import depends_on_time, stream_trace
from refjs.conform.traces.trace import Restart, Trace, has_restarts, restarts_of, setups_of
from refjs.types.profile import DEFAULT, Profile

_GENERATED: Final = 3
"""The number of random candidate traces that are generated for each trace that is actually played."""
_BATCH: Final = 100
"""The number of consecutive traces with restarts that can share their restarts."""
_SIMILAR: Final = 3000
"""Traces whose durations differ by less than about this many ms run in the same batch."""


@unique
class Need(Enum):
    """The extra capability that a test case needs, which is real time, server restarts or nothing."""

    NOTHING = ""
    TIME = "time"
    RESTARTS = "restart"

    @property
    def description(self) -> str:
        """The words that tell these tests from the others, such as ``with restarts``."""
        return {"": "without timers", "time": "with timers", "restart": "with restarts"}[self.value]


@unique
class Part(Enum):
    """A part of the traces with restarts. Those traces mostly wait, so each part gets its own search and server."""

    ALL = ""
    STOPS = " that begin with a clean shutdown"
    KILLS = " that begin with a kill"
    SETUPS = " that configure the server"

    def includes(self, trace: Trace) -> bool:
        """Return whether ``trace`` belongs to this part."""
        if self is Part.ALL:
            return True
        if setups_of(trace):
            return self is Part.SETUPS
        return self is (Part.KILLS if restarts_of(trace)[0].kill else Part.STOPS)


def need_of(trace: Trace) -> Need:
    """Return whether ``trace`` needs server restarts, real time or only requests."""
    if has_restarts(trace):
        return Need.RESTARTS
    return Need.TIME if needs_time(trace) or depends_on_time(trace) else Need.NOTHING


def generated(need: Need, profile: Profile, seed: int, part: Part = Part.ALL) -> Iterator[Case]:
    """Yield the generated test cases that require ``need`` and apply to the given release, shuffled by ``seed``.

    Cases for different rules alternate, so that even a short search covers every rule. The cases with unusual inputs
    alternate with the far more numerous ordinary ones, because they resemble no vector.
    """
    ordinary = () if part is Part.SETUPS else (*FAMILIES, hunted.audits.cases)
    unusual = hunted.CONFIGURING if part is Part.SETUPS else [each for each in hunted.FAMILIES if each not in ordinary]
    orders: list[list[Case]] = []
    for families in (unusual, ordinary):
        needed = (case for family in families for case in family() if need_of(case.trace) is need)
        cases = [case for case in needed if part.includes(case.trace) and applies_to(case.trace, profile)]
        Random(seed).shuffle(cases)  # noqa: S311 - not a secret
        orders.append(_in_turns(_in_turns(cases, lambda case: case.title), lambda case: case.rules[0]))
    chosen = [case for pair in zip_longest(*orders) for case in pair if case is not None]
    yield from _in_batches(chosen) if need is Need.RESTARTS else chosen


def _in_batches(chosen: Iterable[Case]) -> list[Case]:
    """Reorder cases into runs with the same restarts and a similar duration. Each kind gets a run in turn."""
    groups: dict[tuple[tuple[Restart, ...], int], list[Case]] = {}
    for case in chosen:
        groups.setdefault((restarts_of(case.trace), case.trace.end // _SIMILAR), []).append(case)
    starts = range(0, max(map(len, groups.values()), default=0), _BATCH)
    return [case for start in starts for group in groups.values() for case in group[start : start + _BATCH]]


def _in_turns(chosen: Iterable[Case], kind: Callable[[Case], str]) -> list[Case]:
    """Interleave the cases so that the first case of every kind comes before the second case of any kind."""
    known = Counter[str]()
    turns: list[tuple[int, Case]] = []
    for case in chosen:
        turns.append((known[kind(case)], case))
        known[kind(case)] += 1
    return [case for _, case in sorted(turns, key=itemgetter(0))]


def at_random(need: Need, seed: int, profile: Profile = DEFAULT, part: Part = Part.ALL) -> Iterator[Case]:
    """Yield an endless sequence of random traces that require ``need``. The sequence depends only on ``seed``.

    Traces that use a feature that ``profile`` lacks are left out. Of every few candidates, the one that covers the most
    untested pairs of features, such as request fields and headers, is selected.
    """
    if part is Part.SETUPS:
        return
    met: set[frozenset[str]] = set()
    drawn = (trace for trace in _random_traces(need, seed, part) if applies_to(trace, profile))
    while True:
        choices = [(_meetings(trace), trace) for trace in islice(drawn, _GENERATED)]
        meetings, trace = max(choices, key=lambda choice: len(choice[0] - met))
        met |= meetings
        yield Case("", "", (), trace)


def _meetings(trace: Trace) -> set[frozenset[str]]:
    """Return every pair of features (requests, JSON fields, headers and acks) that occur together in ``trace``."""
    return {frozenset(pair) for pair in combinations(features(trace.steps), 2)}


def _random_traces(need: Need, seed: int, part: Part) -> Iterator[Trace]:
    for number in count():
        match need:
            case Need.NOTHING:
                trace = stream_trace(seed, number)
                if not depends_on_time(trace):
                    yield trace
            case Need.TIME:
                yield consumer_trace(seed, number)
                trace = stream_trace(seed, number)
                if depends_on_time(trace):
                    yield trace
            case Need.RESTARTS:
                # Bit 0 of the seed makes the first restart a kill, and bit 1 the second.
                turn = number // (_BATCH * _GENERATED)
                first = {Part.STOPS: 0, Part.KILLS: 1}.get(part, (seed + turn // 2) % 2)
                yield restart_trace(seed & ~3 | (turn + 1 - first) % 2 << 1 | first, number)
