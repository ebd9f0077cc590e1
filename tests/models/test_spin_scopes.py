"""SPIN explores the specification to its end, reaches what its assertions are about, and refuses its mutants."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Final

import pytest

from refjs.models.__main__ import main
from refjs.models.specification import spin, spin_report, spin_scopes
from refjs.models.specification.spin_scopes import (
    LARGE,
    MUTANTS,
    SHARED,
    SPECIFICATION_ONLY,
    Edit,
    SharedScope,
    SpinMutant,
    SpinScope,
)

pytestmark = pytest.mark.needs("spin", "gcc")

SMALL: Final = SHARED[0].specification
PROBES: Final[dict[str, tuple[SpinScope, Edit]]] = {
    "an entry is overwritten behind a commit": (
        spin_scopes.OVERWRITING.specification,
        ("assert(common >= commit[s]);", "assert(common == length[s] || commit[s] == 0 || 4711 == 0);"),
    ),
    "voters change a second time": (
        spin_scopes.CHANGES,
        ("-> append(s, group)", "-> assert(voters_of(s) == FOUNDERS || 4711 == 0); append(s, group)"),
    ),
    "an ack is lost, and its message sent again": (
        spin_scopes.CONSUMER,
        ("assert(!confirmed[m]);", "assert(!acked[m] || 4711 == 0);"),
    ),
}
"""What must be possible in a scope, as an assertion that it is not; 4711 tells that one from all others."""
ENDED: Final = "State-vector 124 byte, depth reached 136, errors: 0\n    22071 states, stored\n"


@pytest.mark.parametrize("scope", SHARED, ids=lambda scope: scope.code.name)
def test_specification_and_code_reach_the_same_views(scope: SharedScope) -> None:
    """What SPIN finds in the specification is what the shipped functions reach, view by view, and exactly so many."""
    assert spin_report.compared_row(scope).verdict == "holds, with the same views"


@pytest.mark.parametrize(
    "scope",
    [*SPECIFICATION_ONLY, *(pytest.param(scope, marks=pytest.mark.slow) for scope in LARGE)],
    ids=lambda scope: scope.name,
)
def test_the_specification_keeps_its_promises(scope: SpinScope) -> None:
    """No state of a scope breaks a property, and there are exactly so many of them."""
    assert spin_report.specification_row(scope).verdict == "holds"


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_a_broken_rule_is_refused(mutant: SpinMutant) -> None:
    """Without one of its rules the specification breaks a property, in a scope that holds with it."""
    assert mutant.scope in {*SPECIFICATION_ONLY, *(shared.specification for shared in SHARED)}
    assert spin_report.mutant_row(mutant).verdict == f"breaks {mutant.property_id}"


@pytest.mark.parametrize("name", PROBES)
def test_what_is_asserted_is_reached(name: str) -> None:
    """A scope has the states that it is there for."""
    scope, edit = PROBES[name]
    assert "4711" in spin.explore(scope, [edit]).broken


def test_a_search_that_dies_has_no_verdict() -> None:
    """A step that blocks ends SPIN's search without a failed assertion, and that is not taken for "holds"."""
    with pytest.raises(spin.SpinError, match="block in d_step"):
        spin.explore(SMALL, [("term[s] = term[s] + 1;", "term[s] = term[s] + 1; (false);")])


@pytest.mark.parametrize(
    "said",
    [
        "",
        ENDED.replace("errors: 0", "errors: 1"),
        f"pan: out of memory\n{ENDED}",
        f"pan: reached -DMEMLIM bound\n{ENDED}",
        f"error: max search depth too small\n{ENDED}",
        f"Warning: Search not completed\n{ENDED}",
    ],
    ids=lambda said: said[:30],
)
def test_a_search_that_is_cut_short_has_no_verdict(said: str) -> None:
    """Only a search that came to its end without an error holds."""
    assert spin.found_in(ENDED) == spin.Explored(22_071, frozenset(), "")
    with pytest.raises(spin.SpinError, match="not complete"):
        spin.found_in(said)


def test_the_command_tells_another_count(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    """A scope with other states than it should have fails the command, and ``--json`` has its row."""
    monkeypatch.setattr(spin_report, "SHARED", ())
    monkeypatch.setattr(spin_report, "MUTANTS", ())
    monkeypatch.setattr(spin_report, "SPECIFICATION_ONLY", [replace(SMALL, states=700)])

    assert main(["--json", "spin"]) == 1
    [row] = json.loads(capsys.readouterr().out)
    assert (row["states"], row["verdict"], row["as_expected"]) == (668, "expected 700 states", False)


def test_the_command_refuses_what_it_would_ignore(capsys: pytest.CaptureFixture[str]) -> None:
    """The options of the other explorer are wrong usage with SPIN, and its help does not list them."""
    assert main(["--states", "5", "spin"]) == 2
    with pytest.raises(SystemExit):
        main(["spin", "--help"])
    assert "--states" not in capsys.readouterr().out
