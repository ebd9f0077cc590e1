"""Runs an experiment for every combination of parameters and seeds, on all cores."""

from __future__ import annotations

import os
import pickle
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from io import BytesIO
from itertools import product
from operator import itemgetter
from types import LazyImportType, ModuleType
from typing import TYPE_CHECKING

import cloudpickle
import numpy as np

from refjs.search.loop import play_each
from refjs.support.terminal import Progress
from sim.experiments.experiment import Experiment
from sim.experiments.inputs import check_count
from sim.experiments.result import FIGURES, Result, build_table
from sim.experiments.runner import build_servers
from sim.scenarios.scenario import collect_garbage
from sim.search.workers import open_workers

if TYPE_CHECKING:
    import pandas as pd

type Columns = Callable[[Result], Mapping[str, object]]


def sweep(
    build: Callable[..., Experiment],
    /,
    *,
    seeds: int | Iterable[int] = 1,
    columns: Columns | None = None,
    jobs: int | None = None,
    **parameters: Iterable[object],
) -> pd.DataFrame:
    """Run ``build(**combination)`` for every combination of ``parameters`` with every seed, and return one row each.

    A number of ``seeds`` stands for 1 to that number. A row has the parameters, the seed, the figures, each program's
    return value, the values that ``columns`` takes from the result, ``reasons``, ``known_bugs``, and the server in
    ``ran_on``. An endless time is ``inf``, and an unknown value is ``pandas.NA``. ``jobs`` is the number of processes,
    by default one per core.
    """
    for name, values in parameters.items():
        given: object = values
        if isinstance(given, str) or not isinstance(given, Iterable):
            raise TypeError(f"give the values of {name} as a list, such as {name}=[{given!r}]")
    if jobs is not None:
        check_count("jobs", jobs)
    chosen = list(range(1, seeds + 1) if isinstance(seeds, int) else seeds)
    plain = [
        [each.item() if isinstance(each, np.generic) else each for each in values] for values in parameters.values()
    ]
    combinations = [dict(zip(parameters, values, strict=True)) for values in product(*plain)]
    if not (combinations and chosen):
        raise ValueError("the sweep has no runs; give at least one seed and one value of each parameter")
    built = [(each, _build_experiment(build, each)) for each in combinations]
    cases = [_pack((experiment, seed, columns, each)) for each, experiment in built for seed in chosen]
    jobs = min(len(cases), jobs or os.process_cpu_count() or 1)
    rows: list[dict[str, object]] = []
    with (
        _hide_main_module(),
        open_workers(_play_case, jobs) as workers,
        Progress("sweep", len(cases), unit="runs") as bar,
    ):
        for row in play_each(workers, cases, in_order=True):
            rows.append(pickle.loads(row))  # noqa: S301 - from this process's own workers
            bar.advance()
    names = list(dict.fromkeys(name for row in rows for name in row))
    return build_table(([row.get(name) for name in names] for row in rows), names)


def _build_experiment(build: Callable[..., Experiment], combination: Mapping[str, object]) -> Experiment:
    """Build an experiment and its server, so that a mistake and the build's progress show before the first run."""
    experiment: object = build(**combination)
    if not isinstance(experiment, Experiment):
        raise TypeError(f"the function of a sweep must return an Experiment, not {experiment!r:.60}")
    build_servers(experiment.plan())
    return experiment


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    def reducer_override(self, value: object) -> object:
        """Copy what a lazy import stands for, because a function's globals may hold one that is still unresolved."""
        if isinstance(value, LazyImportType):
            return itemgetter(0), ([value.resolve()],)
        return super().reducer_override(value)


def _pack(value: object) -> bytes:
    """Serialize a value with its functions, which a worker could not import from a notebook or a script."""
    try:
        _Pickler(packed := BytesIO()).dump(value)
    except (pickle.PicklingError, TypeError) as error:
        raise TypeError(f"a sweep copies each program and its result, but {error}; create that object inside") from None
    return packed.getvalue()


def _play_case(case: bytes) -> bytes:
    experiment, seed, columns, parameters = pickle.loads(case)  # noqa: S301 - from the parent process
    collect_garbage()
    try:
        result: Result = experiment.run(seed)
    except Exception as error:
        error.add_note(f"in the run with {', '.join(f'{k}={v!r}' for k, v in (parameters | {'seed': seed}).items())}")
        raise
    row = parameters | {"seed": seed}
    figures = {name: getattr(result, name) for name in FIGURES}
    about = {"reasons": result.reasons, "known_bugs": result.known_bugs, "ran_on": result.server}
    for part in (figures, result.returned, columns(result) if columns else {}, about):
        for name in row.keys() & part.keys():
            raise ValueError(f"the table would have two columns named {name!r}; rename the parameter or the program")
        row |= part
    return _pack(row)


@contextmanager
def _hide_main_module() -> Iterator[None]:
    """Keep new processes from executing the user's script, which would start the sweep again."""
    main, sys.modules["__main__"] = sys.modules["__main__"], ModuleType("__main__")
    try:
        yield
    finally:
        sys.modules["__main__"] = main
