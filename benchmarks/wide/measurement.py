"""Plays each job with each load on all targets. The targets take turns, so that other load affects them alike."""

import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from itertools import groupby, product
from math import inf
from typing import Final, NamedTuple

from benchmarks.cases import Figures, MeasurementError, Target
from benchmarks.wide.jobs import JOBS, Job, Load, Run
from benchmarks.wide.site import Site, Way, start_site

_RUN_SECONDS: Final = 0.25
_GROWTH_MIN: Final = 3
_GROWTH_MAX: Final = 100

type _Rates = dict[str, float]
"""Operations per second, by the name of the target."""


class Variant(NamedTuple):
    """One column of the table."""

    replicas: int
    is_large: bool
    has_many_clients: bool

    def __str__(self) -> str:
        clients = "many" if self.has_many_clients else "one"
        return f"R{self.replicas} {'large' if self.is_large else 'small'} {clients}"


VARIANTS: Final = tuple(Variant(*each) for each in product((1, 3), (False, True), (False, True)))


class Sizes(NamedTuple):
    """What "small", "large" and "many" mean in one run."""

    small: int
    large: int
    many: int

    def build_load(self, variant: Variant) -> Load:
        """Return the load of a variant."""
        return Load(self.large if variant.is_large else self.small, self.many if variant.has_many_clients else 1)


def draw_sizes(seed: int) -> Sizes:
    """Return sizes to which nothing can have been tuned."""
    rng = random.Random(seed)
    return Sizes(rng.randint(60, 300), rng.randint(12_000, 48_000), rng.randint(16, 24))


class Row(NamedTuple):
    """A job in one variant, with its operations per second."""

    job: Job
    variant: Variant
    figures: Figures

    def __str__(self) -> str:
        return f"{self.job.name}, {self.variant}"


def list_rows() -> list[Row]:
    """Return all rows without figures. The rows that can share their servers are adjacent."""
    rows = [
        Row(job, variant, Figures())
        for job, variant in product(JOBS, VARIANTS)
        if (job.has_sizes or not variant.is_large)
        and (job.has_clients or not variant.has_many_clients)
        and (job.way is not Way.FOLLOWER or variant.replicas > 1)
    ]
    return sorted(rows, key=_describe_servers)


def _describe_servers(row: Row) -> tuple[int, bool]:
    return row.variant.replicas, row.job.way.needs_listeners


def measure_rows(
    rows: Sequence[Row], targets: Callable[[Row], Sequence[Target]], sizes: Sizes, repetitions: int, *, same_count: bool
) -> Iterator[Row]:
    """Measure each row on its ``targets``, and yield it.

    With ``same_count``, all targets do the same number of operations. That suits only targets of similar speed, because
    refjs and nats-server can differ by a factor of 30.
    """
    for (replicas, listeners), group in groupby(rows, _describe_servers):
        with ExitStack() as stack:
            sites: dict[Target, Site] = {}
            for row in group:
                for target in targets(row):
                    if target not in sites:
                        sites[target] = stack.enter_context(start_site(target, replicas, listeners=listeners))
                load = sizes.build_load(row.variant)
                _measure_row(row, [sites[each] for each in targets(row)], load, repetitions, same_count=same_count)
                yield row


def _measure_row(row: Row, sites: Sequence[Site], load: Load, repetitions: int, *, same_count: bool) -> None:
    groups = [sites] if same_count else [[site] for site in sites]
    for _, turn in product(range(repetitions), [_repeat_job(row, group, load) for group in groups]):
        for name, rate in next(turn).items():
            row.figures.add(name, rate)
    for site in sites:
        site.delete_streams()


def _repeat_job(row: Row, sites: Sequence[Site], load: Load) -> Iterator[_Rates]:
    """Yield the rates of each repetition, in which all ``sites`` use one count. A site that has failed is left out."""
    runs: dict[str, Run] = {}

    def run_on_each_site(count: int) -> _Rates:
        rates = {}
        for site in sites:
            if (name := site.target.name) not in row.figures.problems:
                try:
                    if name not in runs:
                        runs[name] = row.job.prepare(site, load, row.job.way)
                    rates[name] = runs[name](count)
                except MeasurementError as error:
                    row.figures.problems[name] = str(error)
        return rates

    count, rates = _find_count(run_on_each_site, load) if row.job.has_count else (1, run_on_each_site(1))
    while True:
        yield rates
        rates = run_on_each_site(count)


def _find_count(run: Callable[[int], _Rates], load: Load) -> tuple[int, _Rates]:
    """Return a count that keeps the fastest target busy for long enough, and the rates with that count.

    The count grows until the time grows with it, so that a fixed delay or one stall cannot decide the rate.
    """
    count, most, before = 2 * load.clients, load.stored // load.clients * load.clients, inf
    while rates := run(count):
        seconds = count / max(rates.values())
        if count >= most or seconds >= max(_RUN_SECONDS / 2, _GROWTH_MIN / 2 * before):
            break
        count, before = min(count * min(max(round(_RUN_SECONDS / seconds), _GROWTH_MIN), _GROWTH_MAX), most), seconds
    return count, rates
