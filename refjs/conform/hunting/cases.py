"""Supplies the tests for ``refjs conform hunt``: the generated cases in shuffled order, and random traces."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import Enum, unique
from itertools import count, zip_longest
from operator import itemgetter
from random import Random
from typing import Final, final

from refjs.conform.families.needs import is_trace_applicable
from refjs.conform.generator.clusters import draw_faults, generate_cluster_trace
from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import ANY_SERVER, WITH_RESTARTS, Generated, generate_trace
from refjs.conform.generator.themes import draw_theme
from refjs.conform.hunting.on_clusters import SHARING
from refjs.conform.traces.builder import Case, has_message_or_id_expiry, has_pause
from refjs.conform.traces.compare import Observations, normalize_recording
from refjs.conform.traces.run import refjs_replies_or_error
from refjs.conform.traces.trace import Restart, Trace, has_restarts, needs_cluster, restarts_of, setups_of
from refjs.core.types.profile import DEFAULT, Profile

BATCH: Final = 100
"""The number of consecutive traces with restarts that can share their restarts."""
_PARTS: Final = 4
"""The number of parts that traces for a standalone server can have."""
_SIMILAR: Final = 3000
"""Traces whose durations differ by less than about this many ms run in the same batch."""


@unique
class Need(Enum):
    """The extra capability that a test case needs, which is real time, server restarts, a cluster or nothing."""

    NOTHING = ""
    TIME = "time"
    RESTARTS = "restart"
    CLUSTER = "cluster"

    @property
    def description(self) -> str:
        """The words that tell these tests from the others, such as ``with restarts``."""
        return {"": "without timers", "time": "with timers", "restart": "with restarts", "cluster": "on clusters"}[
            self.value
        ]

    @property
    def traces_for_a_pass(self) -> int:
        """The number of such traces that a hunt must examine in order to pass."""
        return 100 if self is Need.NOTHING else 20


STANDALONE: Final = (Need.NOTHING, Need.TIME, Need.RESTARTS)
"""The needs for which there are generated cases as well as random traces."""


@unique
class Part(Enum):
    """A part of the traces with restarts or on clusters. Those mostly wait, so each part gets its own search."""

    ALL = ""
    STOPS = " that begin with a clean shutdown"
    KILLS = " that begin with a kill"
    SETUPS = " that configure the server"
    FAULTS = " that disrupt servers"
    DEGRADED = " that are degraded"

    def includes_trace(self, trace: Trace) -> bool:
        """Return whether ``trace`` belongs to this part."""
        if self is Part.ALL:
            return True
        if setups_of(trace):
            return self is Part.SETUPS
        return self is (Part.KILLS if restarts_of(trace)[0].kill else Part.STOPS)


def restart_or_timing_requirement(trace: Trace) -> Need:
    """Return whether ``trace`` needs a cluster, server restarts, real time or only requests."""
    if needs_cluster(trace):
        return Need.CLUSTER
    if has_restarts(trace):
        return Need.RESTARTS
    return Need.TIME if has_pause(trace) or has_message_or_id_expiry(trace) else Need.NOTHING


def build_generated_cases(need: Need, profile: Profile, seed: int, part: Part = Part.ALL) -> Iterator[Sequence[Case]]:
    """Select the generated test cases that require ``need`` and apply to the given release, shuffled by ``seed``.

    The work takes seconds, so it is done in small steps. Only the last step yields any case.

    Cases for different rules alternate, so that even a short search covers every rule. The cases with unusual inputs
    alternate with the far more numerous ordinary ones, because they resemble no vector.
    """
    from refjs.conform.families import FAMILIES, hunted  # noqa: PLC0415 - the first random trace need not wait for it

    ordinary = () if part is Part.SETUPS else (*FAMILIES, hunted.audits.cases)
    unusual = hunted.CONFIGURING if part is Part.SETUPS else [each for each in hunted.FAMILIES if each not in ordinary]
    orders: list[list[Case]] = []
    for families in (unusual, ordinary):
        cases: list[Case] = []
        for case in (case for family in families for case in family()):
            is_needed = restart_or_timing_requirement(case.trace) is need and part.includes_trace(case.trace)
            if is_needed and is_trace_applicable(case.trace, profile):
                cases.append(case)
            yield ()
        Random(seed).shuffle(cases)  # noqa: S311 - not a secret
        orders.append(
            _interleave_by_kind(_interleave_by_kind(cases, lambda case: case.title), lambda case: case.rules[0])
        )
    chosen = [case for pair in zip_longest(*orders) for case in pair if case is not None]
    yield _batch_by_restarts_and_duration(chosen) if need is Need.RESTARTS else chosen


def _batch_by_restarts_and_duration(chosen: Iterable[Case]) -> list[Case]:
    """Reorder cases into runs with the same restarts and a similar duration. Each kind gets a run in turn."""
    groups: dict[tuple[tuple[Restart, ...], int], list[Case]] = {}
    for case in chosen:
        groups.setdefault((restarts_of(case.trace), case.trace.end // _SIMILAR), []).append(case)
    starts = range(0, max(map(len, groups.values()), default=0), BATCH)
    return [case for start in starts for group in groups.values() for case in group[start : start + BATCH]]


def _interleave_by_kind(chosen: Iterable[Case], kind: Callable[[Case], str]) -> list[Case]:
    """Interleave the cases so that the first case of every kind comes before the second case of any kind."""
    known = Counter[str]()
    turns: list[tuple[int, Case]] = []
    for case in chosen:
        turns.append((known[kind(case)], case))
        known[kind(case)] += 1
    return [case for _, case in sorted(turns, key=itemgetter(0))]


@final
class RandomCases:
    """An endless sequence of random traces that require ``need``. The sequence depends only on the arguments."""

    def __init__(
        self, need: Need, seed: int, profile: Profile = DEFAULT, part: Part = Part.ALL, lacking: Mapping[str, bool] = {}
    ) -> None:
        self._need = need
        self._seed = seed
        self._profile = profile
        self._part = part
        self._lacking = lacking
        self._latest: Generated | None = None

    def __iter__(self) -> Iterator[Case]:
        return self._draw_cluster_cases() if self._need is Need.CLUSTER else self._draw_standalone_cases()

    def _draw_cluster_cases(self) -> Iterator[Case]:
        """Yield traces for clusters. The traces of a batch have the same server faults, if the part has any."""
        for number in count():
            chance = Random(f"{self._seed}/{number // SHARING}")  # noqa: S311 - not a secret
            faults = draw_faults(chance) if self._part is Part.FAULTS else ()
            own = -1 - 2 * number - bool(faults)
            self._latest = generate_cluster_trace(
                self._seed, own, faults, self._lacking, self._profile, self._draw_theme(own)
            )
            yield Case("", "", (), self._latest.trace)

    def _draw_standalone_cases(self) -> Iterator[Case]:
        for number in count():
            # Each search has its own numbers, so that no two of them begin their traces in the same way.
            own = (number * len(STANDALONE) + STANDALONE.index(self._need)) * _PARTS + [*Part].index(self._part)
            fixed = {**self._generator_options_for_batch(number // BATCH), **self._lacking}
            self._latest = generate_trace(self._seed, own, fixed, self._profile, self._draw_theme(own))
            if has_restarts(self._latest.trace) == (self._need is Need.RESTARTS):
                yield Case("", "", (), self._latest.trace)

    def _draw_theme(self, number: int) -> frozenset[str]:
        return draw_theme(Random(f"{self._seed}/{number}/theme"))  # noqa: S311 - not a secret

    def _generator_options_for_batch(self, batch: int) -> Mapping[str, bool]:
        """Return the options that this kind of search decides. The traces of a batch share their restarts."""
        if self._need is not Need.RESTARTS:
            return {**ANY_SERVER, Option.TIME: self._need is Need.TIME}
        chance = Random(f"{self._seed}/{batch}")  # noqa: S311 - not a secret
        kills, kills_again = (bool(chance.getrandbits(1)) for _ in range(2))
        if self._part is Part.SETUPS:
            return {Option.ACCOUNTS: True, Option.KILL: kills, Option.SECOND_KILL: kills_again}
        kills = kills if self._part is Part.ALL else self._part is Part.KILLS
        return {**WITH_RESTARTS, Option.KILL: kills, Option.SECOND_KILL: kills_again}

    def expect(self, trace: Trace, profile: Profile) -> Observations:
        """Return the replies of refjs to ``trace``. Those to the latest random trace are already known."""
        latest = self._latest
        return (
            normalize_recording(latest.recording)
            if latest is not None and latest.trace is trace
            else refjs_replies_or_error(trace, profile)
        )
