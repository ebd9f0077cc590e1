"""Compares the predictions of ``refjs sim whatif`` with real runs of nats-server: ``python -m benchmarks.whatif``.

Both sides play the same plans with the same clients, and the same function measures their histories. The measurements
are stored in ``benchmarks/whatif.json``, from which the table in ``docs/evidence/README.md`` is
generated.
"""

from __future__ import annotations

import argparse
import os
import shlex
import shutil
import sys
from collections.abc import Sequence
from datetime import UTC, datetime
from functools import partial
from operator import call
from pathlib import Path
from statistics import mean
from typing import Final, NamedTuple, final

import msgspec

from benchmarks.generated import put
from refjs.core.types.units import SECOND
from refjs.search.loop import play_each
from refjs.testing.peer import find_nats_server
from sim.histories.records import Observed
from sim.real.runner import run_real
from sim.scenarios.whatif import whatif
from sim.search.workers import open_workers
from sim.whatif.failures import FAILURES, build_failure_plan
from sim.whatif.impact import Impact, had_acks_before_failure, measure_failure_impact
from sim.whatif.report import COMPARED_RELEASE
from sim.whatif.settings import Consumer, Load, Settings
from sim.whatif.text import format_median_and_worst
from sim.whatif.trials import Case, Prediction, figure_or_infinity, run_trial, summarise_impacts

DATA: Final = Path(__file__).with_suffix(".json")
PAGE: Final = Path(__file__).parents[1] / "docs" / "evidence" / "README.md"
_START_MS: Final = 10_000
"""A real run's clock starts after the first election, so its failure can start earlier than a simulated one."""
_LAG_MAX: Final = SECOND
_ATTEMPTS: Final = 10
_MARGIN_SECONDS: Final = 0.5

CONFIGURATIONS: Final = {
    "R3": Settings(),
    "R1": Settings(num_replicas=1),
    "R3, memory": Settings(storage="memory"),
    "R3, `ack_wait` 1s": Settings(consumers=(Consumer(ack_wait=SECOND),)),
}


class Compared(NamedTuple):
    """One row of the comparison."""

    configuration: str
    failure: str

    @property
    def case(self) -> Case:
        """The case that the simulator runs for this row."""
        return Case(self.failure, CONFIGURATIONS[self.configuration], Load(), COMPARED_RELEASE)


COMPARED: Final = (
    *(Compared("R3", failure.name) for failure in FAILURES.values() if failure.is_compared),
    Compared("R1", "kill"),
    Compared("R3, memory", "kill_all"),
    Compared("R3, `ack_wait` 1s", "kill"),
)


@final
class Row(msgspec.Struct, frozen=True):
    """The impact of one failure in each real run and in each simulated run."""

    configuration: str
    failure: str
    real: list[Impact]
    simulated: list[Impact]


@final
class Measurements(msgspec.Struct, frozen=True):
    """The content of the data file. ``repeated`` counts the real runs that were invalid and had to be repeated."""

    date: str
    version: str
    cores: int
    load_average: float
    first_seed: int
    repeated: int
    rows: list[Row]


class Measured(NamedTuple):
    """One valid real run. ``repeated`` is the number of invalid runs before it."""

    row: Compared
    impact: Impact
    version: str
    repeated: int
    load_average: float


def measure(row: Compared, seed: int, server: Path) -> Measured:
    """Play a row's plan on real servers until a run is valid.

    A run is invalid if the harness lagged, if a publisher had not started, or if the final state could not be read.
    """
    case = row.case
    plan = build_failure_plan(FAILURES[row.failure], case.settings, case.load, case.release, seed, start_ms=_START_MS)
    for attempt in range(_ATTEMPTS):
        real = run_real(whatif(), seed, plan, start=f"{shlex.quote(str(server))} -c {{config}}")
        history = real.run.history
        if real.folder is not None:
            shutil.rmtree(real.folder)
        if real.lag_ns <= _LAG_MAX and had_acks_before_failure(history, plan) and any(history.of(Observed)):
            impact = measure_failure_impact(history)
            print(*row, seed, impact, file=sys.stderr)
            return Measured(row, impact, real.versions["n1"], attempt, os.getloadavg()[0])
        print(*row, seed, f"is repeated (lag {real.lag_ns / SECOND:.1f} s)", *real.notes, file=sys.stderr)
    raise SystemExit(f"{row.failure} had {_ATTEMPTS} invalid runs; try fewer --jobs")


def measure_all(seeds: range, jobs: int) -> Measurements:
    """Run every row on real servers. The runs mostly wait, so ``jobs`` of them run at once."""
    server = find_nats_server()
    if server is None:
        raise SystemExit("nats-server is not installed")
    predicted = {(row.configuration, row.failure): row.simulated for row in load().rows} if DATA.exists() else {}
    # Each row's runs are spread over the whole time, in case the machine's load changes.
    plays = [partial(measure, row, seed, server) for seed in seeds for row in COMPARED]
    with open_workers(call, jobs) as workers:  # Threads would delay each other's clients.
        runs: list[Measured] = list(play_each(workers, plays))
    return Measurements(
        date=datetime.now(UTC).date().isoformat(),
        version=runs[0].version,
        cores=os.cpu_count() or 0,
        load_average=round(mean(run.load_average for run in runs), 1),
        first_seed=seeds.start,
        repeated=sum(run.repeated for run in runs),
        rows=[Row(*row, [run.impact for run in runs if run.row == row], predicted.get(row, [])) for row in COMPARED],
    )


def predict(row: Row, seeds: int) -> Row:
    """Return the row with new predictions, from the seeds that ``refjs sim whatif --seeds`` would use."""
    case = Compared(row.configuration, row.failure).case
    return msgspec.structs.replace(row, simulated=[run_trial(case, seed).impact for seed in range(seeds)])


def table(measured: Measurements) -> str:
    """Return the generated block of the documentation."""
    rows = measured.rows
    runs = sum(len(row.real) for row in rows)
    stalls, duplicates = (sum(_exceeding(row)[at] for row in rows) for at in (0, 1))
    method = (
        f"{measured.date}: {runs} runs of nats-server {measured.version}, against "
        f"{len(rows[0].simulated)} simulated runs for each row.\nThe machine had {measured.cores} cores and a load "
        f"average of {measured.load_average:.0f}. Invalid runs that were repeated: {measured.repeated}. "
        "Each cell is the median / the worst case."
    )
    titles = [f"{figure}, {side}" for figure in ("stall [s]", "duplicates", "lost") for side in ("model", "real")]
    titles.append("real runs")
    lines = [method, "", f"| stream | failure | {' | '.join(titles)} |", "| --- | --- |" + " ---: |" * len(titles)]
    for row in rows:
        lost, stall, repeats = zip(
            format_prediction_cells(summarise_impacts(row.simulated)),
            format_prediction_cells(summarise_impacts(row.real)),
            strict=True,
        )
        lines.append(
            f"| {' | '.join((row.configuration, f'`{row.failure}`', *stall, *repeats, *lost, str(len(row.real))))} |"
        )
    summary = (
        f"In {stalls} of the {runs} real runs, the stall was more than {_MARGIN_SECONDS} s longer than the model's "
        f"worst case.\nIn {duplicates} of them, there were more duplicates than in the model's worst case."
    )
    return "\n".join([*lines, "", summary, ""])


def _exceeding(row: Row) -> tuple[int, int]:
    """Return the number of real runs that exceeded the predicted worst stall, and the predicted most duplicates."""
    model = summarise_impacts(row.simulated)
    longest, most = (
        figure_or_infinity(model.stall_seconds.worst) + _MARGIN_SECONDS,
        figure_or_infinity(model.duplicates.worst),
    )
    return sum(figure_or_infinity(run.stall_seconds) > longest for run in row.real), sum(
        run.duplicates > most for run in row.real
    )


def load() -> Measurements:
    """Return the stored measurements."""
    return msgspec.json.decode(DATA.read_bytes(), type=Measurements)


def _store(measured: Measurements) -> None:
    DATA.write_bytes(msgspec.json.encode(measured).replace(b'{"configuration"', b'\n{"configuration"') + b"\n")


def format_prediction_cells(prediction: Prediction) -> tuple[str, str, str]:
    """Return the lost messages, the publisher stall and the duplicates, each as ``median / worst``."""
    return (
        format_median_and_worst(prediction, "lost"),
        format_median_and_worst(prediction, "stall_seconds"),
        format_median_and_worst(prediction, "duplicates"),
    )


def main(words: Sequence[str] | None = None) -> None:
    """Measure and simulate as requested, and rewrite the data file and the table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.whatif", description=__doc__)
    parser.add_argument("--real", type=int, default=0, metavar="N", help="measure N new real runs for each row")
    parser.add_argument("--first", type=int, default=1_000, metavar="SEED", help="the first seed of the real runs")
    parser.add_argument("--jobs", type=int, default=8, metavar="N", help="real runs at a time (default: 8)")
    parser.add_argument("--simulated", type=int, default=0, metavar="N", help="simulate N new runs for each row")
    args = parser.parse_args(words)
    if args.real > 0:
        _store(measure_all(range(args.first, args.first + args.real), args.jobs))
    measured = load()
    seeds = args.simulated or (0 if all(row.simulated for row in measured.rows) else 10)
    if seeds > 0:
        measured = msgspec.structs.replace(measured, rows=[predict(row, seeds) for row in measured.rows])
        _store(measured)
    PAGE.write_text(put(PAGE.read_text(encoding="utf-8"), "whatif", table(measured)), encoding="utf-8")
    print(table(measured))


if __name__ == "__main__":
    main()
