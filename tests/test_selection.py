"""``make test`` gets the cases that fit into each function's budget, and ``make nightly`` gets every test once."""

from collections import Counter
from pathlib import Path

import pytest

from tests import selection
from tools import nightly

pytest_plugins = ["pytester"]

SAMPLE = """
import pytest

def test_new(): pass
def test_listed(): pass

@pytest.mark.smoke
@pytest.mark.long
def test_smoke(): pass

@pytest.mark.smoke
@pytest.mark.peer
def test_peer(): pass

@pytest.mark.parametrize("number", range(10))
def test_cases(number): pass
"""


@pytest.mark.filterwarnings("ignore::pytest.PytestUnknownMarkWarning")
def test_new_and_smoke_tests_are_fast_and_listed_ones_keep_their_budget(pytester: pytest.Pytester) -> None:
    """Two cases of a tenth of a second fit into the budget, and no case of a second does."""
    items = pytester.getitems(SAMPLE)
    file = items[0].nodeid.partition("::")[0]
    selection.mark_fast_tests(
        items, {f"{file}::test_{name}": 1.0 for name in ("listed", "smoke")} | {f"{file}::test_cases": 0.1}
    )
    fast = [item.name for item in items if item.get_closest_marker("fast")]
    assert fast == ["test_new", "test_smoke", "test_cases[0]", "test_cases[5]"]


def report(name: str, seconds: float) -> pytest.TestReport:
    """Return the report of a test in this file."""
    return pytest.TestReport(
        f"tests/test_selection.py::{name}", ("", 0, ""), {}, "passed", None, "call", duration=seconds
    )


def test_a_run_updates_only_the_functions_that_it_measured(tmp_path: Path) -> None:
    """A function that became quick or was deleted leaves the list, and one that did not run stays."""
    path = tmp_path / "durations.txt"
    path.write_text(
        "3 tests/test_selection.py::test_new\n4 tests/test_selection.py::test_listed\n5 tests/gone.py::test_it\n"
    )
    selection.write_durations(
        [report("test_new", 0.01), report("test_cases[0]", 0.1), report("test_cases[1]", 0.2)], path
    )
    assert selection.read_durations(path) == {
        "tests/test_selection.py::test_cases": 0.2,
        "tests/test_selection.py::test_listed": 4,
    }


def test_every_test_file_is_in_exactly_one_nightly_part() -> None:
    """No folder of a part is missing, and no file is left out or run twice."""
    counts = Counter[Path]()
    for part in nightly.PARTS:
        arguments = nightly.select_tests(part)
        ignored = [nightly.ROOT / each.removeprefix("--ignore=") for each in arguments if each.startswith("--")]
        for folder in nightly.PARTS[part]:
            files = list((nightly.ROOT / folder).rglob("test_*.py"))
            assert files, folder
            counts.update(path for path in files if not any(map(path.is_relative_to, ignored)))
    assert counts == Counter((nightly.ROOT / "tests").rglob("test_*.py"))


def test_unknown_nightly_part_is_refused_before_anything_runs(capsys: pytest.CaptureFixture[str]) -> None:
    """The error lists the parts."""
    with pytest.raises(SystemExit, match="2"):
        nightly.main(["models", "modles"])
    assert "'modles' is neither a path nor one of these parts: accounts, " in capsys.readouterr().err
