"""What a hunt tries: the cases of the families first, in a mixed order, then random traces without an end."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from enum import Enum, unique
from itertools import combinations, count, islice
from operator import itemgetter
from random import Random
from typing import Final

from refjs.conform.families import cases
from refjs.conform.hunting.symptoms import features
from refjs.conform.traces.builder import Case, needs_time
from refjs.conform.traces.consumer_traces import consumer_trace
from refjs.conform.traces.restart_traces import restart_trace
from refjs.conform.traces.stream_traces import depends_on_time, stream_trace
from refjs.conform.traces.trace import Trace, has_restarts
from refjs.types.profile import Profile

_GENERATED: Final = 3
"""From so many random traces one is chosen."""


@unique
class Need(Enum):
    """What a case needs beside requests and answers."""

    NOTHING = ""
    TIME = "time"
    RESTARTS = "restart"


def need_of(trace: Trace) -> Need:
    """Return what ``trace`` needs."""
    if has_restarts(trace):
        return Need.RESTARTS
    return Need.TIME if needs_time(trace) or depends_on_time(trace) else Need.NOTHING


def generated(need: Need, profile: Profile, seed: int) -> Iterator[Case]:
    """Yield the cases that need this much and concern the release, in an order that ``seed`` gives.

    First there is one for each rule, then a second one, and so on: a hunt comes by every rule soon.
    """
    chosen = [case for case in cases(profile) if need_of(case.trace) is need]
    Random(seed).shuffle(chosen)  # noqa: S311 - not a secret
    yield from _in_turns(_in_turns(chosen, lambda case: case.title), lambda case: case.rules[0])


def _in_turns(chosen: Iterable[Case], kind: Callable[[Case], str]) -> list[Case]:
    """Return the first case of each kind, then the second ones, and so on."""
    known = Counter[str]()
    turns: list[tuple[int, Case]] = []
    for case in chosen:
        turns.append((known[kind(case)], case))
        known[kind(case)] += 1
    return [case for _, case in sorted(turns, key=itemgetter(0))]


def at_random(need: Need, seed: int) -> Iterator[Case]:
    """Yield random traces that need this much, the same for the same ``seed``, without an end.

    Of a few that were drawn it is each time the one that brings most together that has not met yet.
    """
    met: set[frozenset[str]] = set()
    drawn = _random_traces(need, seed)
    while True:
        choices = [(_meetings(trace), trace) for trace in islice(drawn, _GENERATED)]
        meetings, trace = max(choices, key=lambda choice: len(choice[0] - met))
        met |= meetings
        yield Case("", "", (), trace)


def _meetings(trace: Trace) -> set[frozenset[str]]:
    """Return what stands together in ``trace``: each two of the requests, members, headers and acks in it."""
    return {frozenset(pair) for pair in combinations(features(trace.steps), 2)}


def _random_traces(need: Need, seed: int) -> Iterator[Trace]:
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
                yield restart_trace(seed, number)
