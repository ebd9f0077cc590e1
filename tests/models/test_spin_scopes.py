"""SPIN explores the specification completely, reaches the states that its assertions cover, and rejects its mutants."""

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

SMALL: Final = SHARED[0].spin_scope
PROBES: Final[dict[str, tuple[SpinScope, Edit]]] = {
    "an entry is overwritten behind a commit": (
        spin_scopes.OVERWRITING.spin_scope,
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
"""States that a scope must reach, each as an assertion that it is unreachable. The number 4711 marks that assertion."""
ENDED: Final = "State-vector 124 byte, depth reached 136, errors: 0\n    22071 states, stored\n"


@pytest.mark.parametrize("scope", SHARED, ids=lambda scope: scope.code.name)
def test_specification_and_code_reach_the_same_states(scope: SharedScope) -> None:
    """The specification and the production code reach the same views, and the number of views is as expected."""
    assert spin_report.compare_spec_with_code(scope).verdict == "holds, with the same views"


@pytest.mark.parametrize(
    "scope",
    [*SPECIFICATION_ONLY, *(pytest.param(scope, marks=pytest.mark.slow) for scope in LARGE)],
    ids=lambda scope: scope.name,
)
def test_specification_properties_hold_in_every_scope(scope: SpinScope) -> None:
    """No state of a scope violates a property, and the number of states is as expected."""
    assert spin_report.explore_specification_only(scope).verdict == "holds"


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_each_specification_mutant_violates_its_property(mutant: SpinMutant) -> None:
    """Removing a rule makes the specification violate a property, in a scope that passes with the rule."""
    assert mutant.scope in {*SPECIFICATION_ONLY, *(shared.spin_scope for shared in SHARED)}
    assert spin_report.run_mutant(mutant).verdict == f"breaks {mutant.property_id}"


@pytest.mark.parametrize("name", PROBES)
def test_scopes_reach_the_states_they_are_meant_to_cover(name: str) -> None:
    """Each scope reaches the states for which it was written."""
    scope, edit = PROBES[name]
    assert "4711" in spin.run_spin_search(scope, [edit]).broken


def test_blocked_spin_search_is_an_error() -> None:
    """A step that blocks ends SPIN's search without a failed assertion, which must not be reported as "holds"."""
    with pytest.raises(spin.SpinError, match="block in d_step"):
        spin.run_spin_search(SMALL, [("term[s] = term[s] + 1;", "term[s] = term[s] + 1; (false);")])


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
def test_incomplete_spin_search_is_an_error(said: str) -> None:
    """A search passes only if it completed without an error."""
    assert spin.parse_verifier_output(ENDED) == spin.Explored(22_071, frozenset(), "")
    with pytest.raises(spin.SpinError, match="not complete"):
        spin.parse_verifier_output(said)


def test_unexpected_state_count_fails_the_command(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """A scope with an unexpected number of states fails the command, and ``--json`` includes its row."""
    monkeypatch.setattr(spin_report, "SHARED", ())
    monkeypatch.setattr(spin_report, "MUTANTS", ())
    monkeypatch.setattr(spin_report, "SPECIFICATION_ONLY", [replace(SMALL, states=700)])

    assert main(["--json", "spin"]) == 1
    [row] = json.loads(capsys.readouterr().out)
    assert (row["states"], row["verdict"], row["as_expected"]) == (668, "expected 700 states", False)


def test_spin_command_refuses_options_of_the_python_explorer(capsys: pytest.CaptureFixture[str]) -> None:
    """The options of the Python explorer are usage errors with SPIN, and its help does not list them."""
    assert main(["--states", "5", "spin"]) == 2
    with pytest.raises(SystemExit):
        main(["spin", "--help"])
    assert "--states" not in capsys.readouterr().out
