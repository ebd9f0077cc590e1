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
    rows: Sequence[Row], targets: Callable[[Row], Sequence[Target]], sizes: Sizes, repetitions: int
) -> Iterator[Row]:
    """Measure each row on its ``targets``, and yield it."""
    for (replicas, listeners), group in groupby(rows, _describe_servers):
        with ExitStack() as stack:
            sites: dict[Target, Site] = {}
            for row in group:
                for target in targets(row):
                    if target not in sites:
                        sites[target] = stack.enter_context(start_site(target, replicas, listeners=listeners))
                _measure_row(row, [sites[each] for each in targets(row)], sizes.build_load(row.variant), repetitions)
                yield row


def _measure_row(row: Row, sites: Sequence[Site], load: Load, repetitions: int) -> None:
    turns = [(site, _repeat_job(row.job, site, load)) for site in sites]
    for _, (site, rates) in product(range(repetitions), turns):
        if site.target.name not in row.figures.problems:
            try:
                row.figures.add(site.target.name, next(rates))
            except MeasurementError as error:
                row.figures.problems[site.target.name] = str(error)
    for site in sites:
        site.delete_streams()


def _repeat_job(job: Job, site: Site, load: Load) -> Iterator[float]:
    run = job.prepare(site, load, job.way)
    count, rate = _find_count(run, load) if job.has_count else (1, run(1))
    while True:
        yield rate
        rate = run(count)


def _find_count(run: Run, load: Load) -> tuple[int, float]:
    """Return a count that keeps this server busy for long enough, and its rate. Servers differ by a factor of 30.

    The count grows until the time grows with it, so that a fixed delay or one stall cannot decide the rate.
    """
    count, most, before = 2 * load.clients, load.stored // load.clients * load.clients, inf
    while True:
        rate = run(count)
        seconds = count / rate
        if count >= most or seconds >= max(_RUN_SECONDS / 2, _GROWTH_MIN / 2 * before):
            return count, rate
        count, before = min(count * min(max(round(_RUN_SECONDS / seconds), _GROWTH_MIN), _GROWTH_MAX), most), seconds
