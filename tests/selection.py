"""Selects the tests of ``make test``, which get the marker ``fast``. ``make test-more`` runs the others.

Each test function may use ``BUDGET`` seconds. ``durations.txt`` lists the functions that need more, with the time of
their slowest case. Of such a function, only as many cases are fast as fit into the budget. A function that is not
listed is fast, so a new test runs at once. ``make test-all WRITE=1`` measures the functions again.

The marker ``smoke`` adds a test whatever it costs. Each area of the product has one complete run with that marker.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

import pytest

BUDGET: Final = 0.25
FILE: Final = Path(__file__).with_name("durations.txt")
_ROOT: Final = Path(__file__).parents[1]
_HEADING: Final = (
    "# The seconds of the slowest case of each slow test function. `make test-all WRITE=1` writes this file.\n"
)
_NEVER_FAST: Final = ("slow", "interop", "needs", "peer")
"""A bare machine would skip the tests with the last two markers, or run them against an older nats-server."""


def read_durations(path: Path = FILE) -> dict[str, float]:
    """Return the time of the slowest case of each listed function."""
    rows = [line.split() for line in path.read_text(encoding="utf-8").splitlines() if not line.startswith("#")]
    return {function: float(seconds) for seconds, function in rows}


def pick_cases[Case](cases: Sequence[Case], slowest: float | None) -> Sequence[Case]:
    """Return the cases of one function that fit into the budget. They are spread evenly, so that they differ."""
    count = len(cases) if slowest is None else min(int(BUDGET / slowest), len(cases))
    return [cases[number * len(cases) // count] for number in range(count)]


def mark_fast_tests(items: Iterable[pytest.Item], durations: Mapping[str, float]) -> None:
    """Add the marker ``fast`` to the tests of ``make test``."""
    functions = defaultdict[str, list[pytest.Item]](list)
    for item in items:
        markers = {marker.name for marker in item.iter_markers()}
        if not markers.isdisjoint(_NEVER_FAST):
            continue
        if "smoke" in markers:
            item.add_marker(pytest.mark.fast)
        elif "long" not in markers:
            functions[_strip_parameters(item.nodeid)].append(item)
    for function, cases in functions.items():
        for item in pick_cases(cases, durations.get(function)):
            item.add_marker(pytest.mark.fast)


def write_durations(reports: Iterable[pytest.TestReport], path: Path = FILE) -> None:
    """Update the functions that ``reports`` cover, and drop those that no longer exist."""
    functions = defaultdict[str, dict[str, float]](lambda: defaultdict(float))
    for report in reports:
        if not any(marker in report.keywords for marker in (*_NEVER_FAST, "long")):
            functions[_strip_parameters(report.nodeid)][report.nodeid] += report.duration
    durations = {name: seconds for name, seconds in read_durations(path).items() if name not in functions}
    durations |= {name: max(cases.values()) for name, cases in functions.items() if sum(cases.values()) > BUDGET}
    rows = [f"{max(seconds, 0.001):.2g} {name}\n" for name, seconds in sorted(durations.items()) if is_defined(name)]
    path.write_text(_HEADING + "".join(rows), encoding="utf-8")


def write_times(reports: Iterable[pytest.TestReport], path: Path) -> None:
    """Write the seconds of each test with its set-up and teardown, the slowest first."""
    times = defaultdict[str, float](float)
    for report in reports:
        times[report.nodeid] += report.duration
    path.parent.mkdir(parents=True, exist_ok=True)
    rows = [f"{times[name]:.2f} {name}\n" for name in sorted(times, key=times.__getitem__, reverse=True)]
    path.write_text("".join(rows), encoding="utf-8")


def is_defined(function: str) -> bool:
    """Return whether the file of a listed function still has that name."""
    file, name, *_ = function.split("::")
    return (_ROOT / file).is_file() and name in (_ROOT / file).read_text(encoding="utf-8")


def _strip_parameters(nodeid: str) -> str:
    return nodeid.partition("[")[0]
