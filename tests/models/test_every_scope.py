"""The command explores each scope with the model that the scope belongs to."""

import json
import re

import pytest

from refjs.models import command, membership_small, workers
from refjs.models.__main__ import main
from refjs.models.all_scopes import LARGE_SCOPES, MUTANTS, SCOPES, EveryScope, qualified_scope_name
from refjs.models.command import explore_scope

FIRST = {type(scope): (scope, property_id) for scope, property_id in reversed(MUTANTS)}


@pytest.mark.parametrize(("scope", "property_id"), FIRST.values(), ids=lambda each: type(each).__module__)
def test_each_model_detects_its_first_mutant(scope: EveryScope, property_id: str) -> None:
    """The first mutant of each model violates the expected property, and its row reports that."""
    row = explore_scope(scope, property_id)
    assert row.as_expected
    assert row.violation is not None
    assert row.scope == qualified_scope_name(scope)


@pytest.mark.parametrize(
    ("expected", "code", "verdict"),
    [
        ("R9", 0, "ok: all 1 scopes hold, and all 1 mutants were detected"),
        ("R1", 1, "FAILED: 1 of 2 had an unexpected result: members, two voters change at once"),
    ],
)
def test_last_output_line_matches_the_exit_code(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], expected: str, code: int, verdict: str
) -> None:
    """The last line agrees with the exit code, and names each scope with an unexpected result."""
    monkeypatch.setattr(command, "SCOPES", membership_small.SCOPES)
    monkeypatch.setattr(command, "MUTANTS", [(membership_small.MUTANTS[0], expected)])

    assert main([]) == code
    assert capsys.readouterr().out.splitlines()[-1] == verdict


def test_search_that_stops_at_its_limit_is_inconclusive(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """It has found no violation, so it has not failed."""
    monkeypatch.setattr(command, "SCOPES", membership_small.SCOPES)
    monkeypatch.setattr(command, "MUTANTS", [])

    assert main(["--states", "2"]) == 6
    assert capsys.readouterr().out.splitlines()[-1].startswith("inconclusive: 1 of 1 searches did not finish")


def test_a_long_run_reports_its_progress(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    """Progress lines go to stderr, so the JSON on stdout stays valid."""
    monkeypatch.setattr(command, "SCOPES", membership_small.SCOPES)
    monkeypatch.setattr(command, "MUTANTS", [])
    monkeypatch.setattr(workers, "PROGRESS_SECONDS", 0.005)  # Starting a worker process takes longer than this.

    assert main(["--json"]) == 0
    printed = capsys.readouterr()
    assert len(json.loads(printed.out)) == 1
    assert re.match(r"refjs models: 0 of 1 explorations finished \(0:\d\d\)\n", printed.err)


def test_scope_and_mutant_titles_are_unique() -> None:
    """No two scopes or mutants have the same title."""
    titles = [qualified_scope_name(scope) for scope in (*SCOPES, *LARGE_SCOPES, *(scope for scope, _ in MUTANTS))]
    assert len(set(titles)) == len(titles)
