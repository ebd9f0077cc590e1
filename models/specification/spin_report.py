"""The ``refjs models spin`` command, which checks the Promela specification and prints a table of results."""

import json
import sys
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from typing import Final, final

from refjs.models.specification import spin
from refjs.models.specification.spin_scopes import (
    LARGE,
    MUTANTS,
    SHARED,
    SPECIFICATION_ONLY,
    SharedScope,
    SpinMutant,
    SpinScope,
)
from refjs.support.exit_codes import Exit

_HEADS: Final = {
    "compared": "specification compared with refjs",
    "alone": "specification only",
    "mutant": "mutants of the specification",
}
_NO_VERDICT: Final = 2
SEE_DOCS: Final = "See docs/internals/model-checking.md for the scopes, limits and assumptions."


@final
@dataclass(frozen=True, slots=True)
class Row:
    """The result of one SPIN search. ``kind`` is ``compared``, ``alone`` or ``mutant``."""

    kind: str
    scope: str
    states: int
    views: int | None
    verdict: str
    as_expected: bool


def compare_spec_with_code(shared: SharedScope) -> Row:
    """Explore a scope in both the specification and the code. Raise ``SpinError`` if SPIN fails."""
    scope, compared = shared.spin_scope, spin.compare_spec_and_code_states(shared)
    wrong = _describe_failure(scope, compared.specification)
    if not wrong and (compared.only_code or compared.only_specification):
        wrong = f"{len(compared.only_code):,} views only in refjs, {len(compared.only_specification):,} only in SPIN"
    if not wrong and compared.both != shared.views:
        wrong = f"expected {shared.views:,} views"
    states = compared.specification.states
    return Row("compared", scope.name, states, compared.both, wrong or "holds, with the same views", not wrong)


def explore_specification_only(scope: SpinScope) -> Row:
    """Explore a scope in the specification only. Raise ``SpinError`` if SPIN fails."""
    explored = spin.run_spin_search(scope)
    wrong = _describe_failure(scope, explored)
    return Row("alone", scope.name, explored.states, None, wrong or "holds", not wrong)


def run_mutant(mutant: SpinMutant) -> Row:
    """Explore the specification with an injected bug. Raise ``SpinError`` if SPIN fails."""
    explored = spin.run_spin_search(mutant.scope, mutant.edits)
    verdict = f"breaks {explored.broken}" if explored.broken else "holds"
    return Row("mutant", mutant.name, explored.states, None, verdict, explored.broken == mutant.property_id)


def _describe_failure(scope: SpinScope, explored: spin.Explored) -> str:
    if explored.broken:
        return f"breaks {explored.broken}"
    return "" if explored.states == scope.states else f"expected {scope.states:,} states"


def _run_checks_as_rows(*, full: bool) -> Iterator[Row]:
    yield from map(compare_spec_with_code, SHARED)
    yield from map(explore_specification_only, (*SPECIFICATION_ONLY, *LARGE) if full else SPECIFICATION_ONLY)
    yield from map(run_mutant, MUTANTS)


def run_spin_checks(*, full: bool, as_json: bool) -> int:
    """Run every SPIN check, print the results, and return the exit code.

    The exit code is 0 if all results are as expected, 1 if any result is unexpected, and 2 if SPIN is missing or fails.
    """
    if not spin.is_spin_installed():
        print(spin.HOW_TO_INSTALL, file=sys.stderr)
        return _NO_VERDICT
    rows: list[Row] = []
    try:
        for row in _run_checks_as_rows(full=full):
            if not as_json:
                _print_row(row, rows[-1].kind if rows else "")
            rows.append(row)
    except spin.SpinError as error:
        print(f"refjs models spin: SPIN did not finish: {error}", file=sys.stderr)
        return _NO_VERDICT
    wrong = [row.scope for row in rows if not row.as_expected]
    if as_json:
        print(json.dumps([asdict(row) for row in rows], indent=2))
    else:
        mutants = sum(row.kind == "mutant" for row in rows)
        print(f"\n{SEE_DOCS}\n{verdict_line(len(rows) - mutants, mutants, wrong)}")
    return Exit.FAILED if wrong else Exit.PASSED


def verdict_line(scopes: int, mutants: int, wrong: list[str]) -> str:
    """Return the final verdict line of a report. ``wrong`` names the scopes and mutants with unexpected results."""
    if wrong:
        return f"FAILED: {len(wrong)} of {scopes + mutants} had an unexpected result: {' | '.join(wrong)}"
    return f"ok: all {scopes} scopes hold, and all {mutants} mutants were detected"


def _print_row(row: Row, kind_before: str) -> None:
    if row.kind != kind_before:
        head = f"{_HEADS[row.kind]:<64} {'states':>10} {'' if row.views is None else 'views':>6}".rstrip()
        print(f"\n{head}" if kind_before else head)
    views = "" if row.views is None else f"{row.views:,}"
    mark = "" if row.as_expected else "  NOT AS EXPECTED"
    print(f"{row.scope:<64} {row.states:>10,} {views:>6}  {row.verdict}{mark}", flush=True)
