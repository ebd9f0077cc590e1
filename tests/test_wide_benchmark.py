"""The wide benchmark chooses how many operations each target does. These tests start no server."""

from collections import defaultdict
from collections.abc import Callable
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from benchmarks.cases import Figures, MeasurementError, Target
from benchmarks.wide import measurement
from benchmarks.wide.jobs import Job, Load, Run
from benchmarks.wide.measurement import Row, Sizes, Variant, measure_rows
from benchmarks.wide.site import Site, Way
from refjs.testing.peer import RefjsServer


@pytest.fixture(autouse=True)
def _start_no_servers(monkeypatch: pytest.MonkeyPatch) -> None:
    def start_site(target: Target, *_: object, **__: object) -> nullcontext[SimpleNamespace]:
        return nullcontext(SimpleNamespace(target=target, delete_streams=lambda: None))

    monkeypatch.setattr(measurement, "start_site", start_site)


def _measure(*, same_count: bool, **rates: Callable[[int], float]) -> tuple[dict[str, list[int]], Figures]:
    """Repeat a job three times on targets with these rates. Return the counts of each target, and the figures."""
    counts: dict[str, list[int]] = defaultdict(list)

    def prepare(site: Site, _load: Load, _way: Way) -> Run:
        def run(count: int) -> float:
            counts[site.target.name].append(count)
            return rates[site.target.name](count)

        return run

    row = Row(Job("job", prepare), Variant(1, is_large=False, has_many_clients=True), Figures())
    targets = [Target(name, RefjsServer) for name in rates]
    (row,) = measure_rows([row], lambda _: targets, Sizes(100, 20_000, 20), 3, same_count=same_count)
    return counts, row.figures


def _fail_above_100(count: int) -> float:
    if count > 100:
        raise MeasurementError("too many")
    return 1000


def test_targets_with_the_same_count_all_do_the_work_of_the_fastest() -> None:
    """The search for the count is shared too, so that the streams are equally large in every repetition."""
    alone, _ = _measure(same_count=True, fast=lambda _: 30_000)
    counts, figures = _measure(same_count=True, slow=lambda _: 10_000, fast=lambda _: 30_000)
    assert counts["slow"] == counts["fast"] == alone["fast"]
    assert figures.ratios("fast", "slow") == [3, 3, 3]


def test_slow_target_with_its_own_count_does_less_work() -> None:
    """It would otherwise take 30 times as long as the fast one."""
    counts, figures = _measure(same_count=False, slow=lambda _: 1000, fast=lambda _: 30_000)
    assert counts["slow"][-1] * 10 < counts["fast"][-1]
    assert figures.ratios("fast", "slow") == [30, 30, 30]


@pytest.mark.parametrize("same_count", [True, False])
def test_target_that_fails_is_left_out_and_the_other_is_measured(*, same_count: bool) -> None:
    """The figures say why it failed, and it gets no further run."""
    counts, figures = _measure(same_count=same_count, broken=_fail_above_100, sound=lambda _: 1000)
    assert (figures.problems, figures.taken) == ({"broken": "too many"}, {"sound": [1000] * 3})
    assert sum(count > 100 for count in counts["broken"]) == 1
