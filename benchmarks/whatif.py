"""Compares the simulator's model of nats-server with real runs: ``python -m benchmarks.whatif``.

Both sides play the same plans with the same clients, and the same function measures their histories. Each suite's
measurements are stored in a file beside this module, from which its table in ``docs/evidence/README.md`` is generated.
"""

import argparse
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from functools import partial
from operator import call
from pathlib import Path
from statistics import mean
from typing import Final, NamedTuple, final

import msgspec

from benchmarks.generated import put
from benchmarks.whatif_cases import CALIBRATION, VALIDATION, Combination
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.search.loop import play_each
from refjs.testing.peer import find_nats_server
from sim.histories.records import Failed, Mark, Marked, Observed
from sim.plans.actions import STREAM, AddStream
from sim.real.runner import RealRun, run_real
from sim.scenarios.scenario import collect_garbage, run
from sim.scenarios.whatif import whatif
from sim.search.workers import open_workers
from sim.whatif.failures import START_MS
from sim.whatif.impact import Impact, had_acks_before_failure, measure_failure_impact
from sim.whatif.trials import figure_or_infinity

PAGE: Final = Path(__file__).parents[1] / "docs" / "evidence" / "README.md"
SUITES: Final[dict[str, tuple[Combination, ...]]] = {"calibration": CALIBRATION, "validation": VALIDATION}
_REAL_START_MS: Final = 10_000
"""A real run's clock starts after the first election, so its failure can start earlier than a simulated one."""
_LAG_MAX: Final = SECOND
_ATTEMPTS: Final = 10


class _Figure(NamedTuple):
    """A figure of ``Impact``. A real run agrees with the model if it is within ``margin`` of the model's range."""

    title: str
    read: Callable[[Impact], float | None]
    margin: float
    digits: int
    unbounded: str

    def format(self, value: float | None) -> str:
        """Return one value as a table shows it."""
        return self.unbounded if value is None else f"{value:.{self.digits}f}"

    def sort(self, impacts: Sequence[Impact]) -> list[float | None]:
        """Return this figure of each run, from the smallest to the largest."""
        return sorted(map(self.read, impacts), key=figure_or_infinity)


_FIGURES: Final = (
    _Figure("publisher stall [s]", lambda impact: impact.stall_seconds, 1, 1, "endless"),
    _Figure("consumer stall [s]", lambda impact: impact.consumer_stall_seconds, 1, 1, "endless"),
    _Figure("lost", lambda impact: impact.lost, 0, 0, "all"),
)


@final
class Row(msgspec.Struct, frozen=True):
    """The impact of one failure in each real run and in each simulated run."""

    combination: Combination
    real: list[Impact] = []
    simulated: list[Impact] = []

    def agrees(self) -> bool:
        """Return whether every real stall and loss lies within the model's range, give or take the margin."""
        for figure in _FIGURES:
            model = [figure_or_infinity(each) for each in figure.sort(self.simulated)]
            real = [figure_or_infinity(each) for each in figure.sort(self.real)]
            if real[0] < model[0] - figure.margin or real[-1] > model[-1] + figure.margin:
                return False
        return True


@final
class Measurements(msgspec.Struct, frozen=True):
    """The content of a data file. ``repeated`` counts the real runs that were invalid and had to be repeated."""

    rows: list[Row]
    date: str = ""
    cores: int = 0
    load_average: float = 0.0
    first_seed: int = 0
    repeated: int = 0


class _Measured(NamedTuple):
    """One valid real run. ``repeated`` is the number of invalid runs before it."""

    combination: Combination
    impact: Impact
    repeated: int
    load_average: float


def measure(combination: Combination, seed: int, server: Path) -> _Measured:
    """Play a combination on real servers until a run is valid."""
    plan = combination.build_plan(seed, _REAL_START_MS)
    for attempt in range(_ATTEMPTS):
        real = run_real(whatif(), seed, plan, start=f"{shlex.quote(str(server))} -c {{config}}")
        if real.folder is not None:
            shutil.rmtree(real.folder)
        flaw = _describe_flaw(real)
        if not flaw:
            impact = measure_failure_impact(real.run.history, plan.clients or ())
            print(*combination, seed, impact, file=sys.stderr)
            return _Measured(combination, impact, attempt, os.getloadavg()[0])
        print(*combination, seed, f"is repeated, because {flaw}", *real.notes, file=sys.stderr)
    raise SystemExit(f"{combination.failure} had {_ATTEMPTS} invalid runs; try fewer --jobs")


def _describe_flaw(real: RealRun) -> str:
    """Return why a real run is invalid, or an empty string. No reason depends on the run's stalls or losses."""
    history, plan = real.run.history, real.run.plan
    failed_at = min((fault.at_ms for fault in plan.faults), default=plan.end_ms) * MILLISECOND
    has_group = any(
        isinstance(each, AddStream) and each.stream == STREAM and each.replicas > 1 for each in plan.clients or ()
    )
    led = (each for each in history.of(Marked) if each.mark is Mark.LED and f"/{STREAM}-" in each.group)
    if real.lag_ns > _LAG_MAX:
        return f"its clients were {real.lag_ns / SECOND:.1f} s late"
    if not had_acks_before_failure(history, plan):
        return "a publisher had not started"
    if has_group and not any(each.at < failed_at for each in led):
        return "the leader was unknown when the failure began"
    return "" if any(history.of(Observed)) else "the final state could not be read"


def find_servers(given: Sequence[Path], releases: set[str]) -> dict[str, Path]:
    """Return the program of each release, among the ``given`` ones and the installed one."""
    servers: dict[str, Path] = {}
    for path in filter(None, [find_nats_server(), *given]):
        try:
            version = subprocess.run([path, "-v"], capture_output=True, text=True, check=False).stdout
        except OSError as error:
            raise SystemExit(f"cannot run {path}: {error.strerror}; give --server a nats-server program") from None
        servers[version.strip().rpartition(" v")[2]] = path.absolute()
    for release in sorted(releases - servers.keys()):
        raise SystemExit(f"nats-server {release} was not found; pass its path with --server")
    return servers


def measure_all(measured: Measurements, seeds: range, jobs: int, given: Sequence[Path]) -> Measurements:
    """Replace the real runs of every row. The runs mostly wait, so ``jobs`` of them run at once."""
    combinations = [row.combination for row in measured.rows]
    servers = find_servers(given, {each.release for each in combinations})
    # Each row's runs are spread over the whole time, in case the machine's load changes.
    plays = [partial(measure, each, seed, servers[each.release]) for seed in seeds for each in combinations]
    with open_workers(call, jobs) as workers:  # Threads would delay each other's clients.
        runs: list[_Measured] = list(play_each(workers, plays))
    return Measurements(
        [
            Row(row.combination, [each.impact for each in runs if each.combination == row.combination], row.simulated)
            for row in measured.rows
        ],
        date=datetime.now(UTC).date().isoformat(),
        cores=os.cpu_count() or 0,
        load_average=round(mean(each.load_average for each in runs), 1),
        first_seed=seeds.start,
        repeated=sum(each.repeated for each in runs),
    )


def simulate(combination: Combination, seed: int) -> Impact:
    """Simulate a combination once. The failure starts later if split votes have delayed the first election."""
    for start_ms in (START_MS, 3 * START_MS):
        collect_garbage()
        plan = combination.build_plan(seed, start_ms)
        history = run(whatif(), seed, plan).history
        if not any(history.of(Failed)) and had_acks_before_failure(history, plan):
            return measure_failure_impact(history, plan.clients or ())
    raise SystemExit(f"cannot simulate {combination} with seed {seed}")


def predict(row: Row, seeds: int) -> Row:
    """Return the row with new predictions, from the seeds that ``refjs sim whatif --seeds`` would use."""
    return Row(row.combination, row.real, [simulate(row.combination, seed) for seed in range(seeds)])


def format_table(measured: Measurements) -> str:
    """Return the generated block of the documentation."""
    rows = measured.rows
    method = (
        f"{measured.date}: {len(rows[0].real)} real and {len(rows[0].simulated)} simulated runs for each row, on "
        f"{measured.cores} cores with a load average of {measured.load_average:.0f}. Invalid real runs that were "
        f"repeated: {measured.repeated}.\n**{sum(row.agrees() for row in rows)} of {len(rows)} rows agree.**"
    )
    titles = [
        "release",
        "stream",
        "failure",
        *(f"{each.title}, {side}" for each in _FIGURES for side in ("model", "real")),
    ]
    lines = [method, "", f"| {' | '.join(titles)} | agrees |", "|" + " --- |" * (len(titles) + 1)]
    for row in rows:
        case = row.combination
        cells = [case.release, case.configuration, f"`{case.failure}`, {case.down_seconds} s"]
        for figure in _FIGURES:
            model = figure.sort(row.simulated)
            cells.append(" to ".join(dict.fromkeys(map(figure.format, (model[0], model[-1])))))
            cells.append(", ".join(map(figure.format, figure.sort(row.real))))
        lines.append(f"| {' | '.join(cells)} | {'yes' if row.agrees() else '**no**'} |")
    return "\n".join([*lines, ""])


def load(suite: str) -> Measurements:
    """Return the stored measurements of a suite. A combination that has none yet gets an empty row."""
    path = _locate_data(suite)
    stored = msgspec.json.decode(path.read_bytes(), type=Measurements) if path.exists() else Measurements([])
    rows = {row.combination: row for row in stored.rows}
    return msgspec.structs.replace(stored, rows=[rows.get(each, Row(each)) for each in SUITES[suite]])


def _store(suite: str, measured: Measurements) -> None:
    data = msgspec.json.encode(measured).replace(b'{"combination"', b'\n{"combination"')
    _locate_data(suite).write_bytes(data + b"\n")


def _locate_data(suite: str) -> Path:
    return Path(__file__).with_name(f"whatif_{suite}.json")


def main(words: Sequence[str] | None = None) -> None:
    """Measure and simulate as requested, and rewrite the suite's data file and table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.whatif", description=__doc__)
    parser.add_argument("suite", choices=SUITES, help="the combinations to play")
    parser.add_argument("--real", type=int, default=0, metavar="N", help="measure N new real runs for each row")
    parser.add_argument("--first", type=int, default=1_000, metavar="SEED", help="the first seed of the real runs")
    parser.add_argument("--jobs", type=int, default=8, metavar="N", help="real runs at a time (default: 8)")
    parser.add_argument("--simulated", type=int, default=0, metavar="N", help="simulate N new runs for each row")
    parser.add_argument("--server", type=Path, action="append", default=[], help="a nats-server of another release")
    args = parser.parse_args(words)
    if args.simulated > 0:
        with open_workers(partial(predict, seeds=args.simulated), None) as workers:
            rows = list(play_each(workers, load(args.suite).rows, in_order=True))
        _store(args.suite, msgspec.structs.replace(load(args.suite), rows=rows))
    if args.real > 0:
        _store(
            args.suite, measure_all(load(args.suite), range(args.first, args.first + args.real), args.jobs, args.server)
        )
    measured = load(args.suite)
    if not all(row.real and row.simulated for row in measured.rows):
        print("The table is not written until each row has runs from both --real and --simulated.", file=sys.stderr)
        return
    PAGE.write_text(put(PAGE.read_text(encoding="utf-8"), args.suite, format_table(measured)), encoding="utf-8")
    print(format_table(measured))


if __name__ == "__main__":
    main()
