"""The ``refjs models prove`` command: check every obligation and every injected bug, and print the verdict."""

import ast
import inspect
import json
import re
import sys
from collections import Counter
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from refjs.models.proofs import steps
from refjs.models.proofs.bugs import BUGS
from refjs.models.proofs.findings import Finding, Outcome, prove_obligation, refute_bug
from refjs.models.proofs.lemmas import LEMMAS
from refjs.models.proofs.prover import Result, list_obligations
from refjs.models.proofs.theorems import THEOREMS
from refjs.models.workers import run_in_workers
from refjs.support.exit_codes import Exit

_NO_HISTORY: Final = "No history was found that breaks it. The state may be unreachable, and the invariant too weak."
_UNCONFIRMED: Final = "The theorem holds for these numbers without the stand-ins, so a stand-in is wrong."


class Request(NamedTuple):
    """The options of the command."""

    messages: int
    scope: str | None
    vectors: Path | None
    jobs: int | None
    as_json: bool


def list_unreached_claims(results: Iterable[Result]) -> list[str]:
    """Return each claim of a theorem or a lemma whose premises no path has satisfied."""
    reached = {claim for result in results for claim in result.claims}
    codes = [each.list_claims.__code__ for each in THEOREMS] + [each.list_claims.__code__ for each in LEMMAS]
    unreached: list[str] = []
    for code in codes:
        lines, first = inspect.getsourcelines(code)
        claims = [
            first + node.lineno - 1 for node in ast.walk(ast.parse("".join(lines))) if isinstance(node, ast.Yield)
        ]
        unreached += [f"{code.co_name}, line {line}" for line in claims if (code.co_name, line) not in reached]
    return unreached


def run_proofs(request: Request) -> int:
    """Run the command, and return its exit code."""
    obligations = list_obligations(request.messages).values()
    names = [each.name for each in obligations if request.scope in (None, each.scope and each.scope.name)]
    bugs = {number: bug for number, bug in enumerate(BUGS) if bug.obligation in names}
    calls = [partial(prove_obligation, name, request.messages) for name in names]
    calls += [partial(refute_bug, number, searches=request.vectors is not None) for number in bugs]
    outcomes = list(run_in_workers(calls, "obligations", interpreted=True, jobs=request.jobs))
    proofs, refutations = outcomes[: len(names)], dict(zip(bugs.values(), outcomes[len(names) :], strict=True))
    results = [each.result for each in proofs]
    failures = [f"{e.result.obligation} breaks {finding.theorem}" for e in proofs for finding in e.findings]
    failures += [f"no theorem rejects the bug: {bug.name}" for bug, each in refutations.items() if not each.findings]
    doubts = [f"{each.obligation}: {each.obstacle or 'no path'}" for each in results if each.obstacle or not each.paths]
    if request.scope is None and not failures:
        doubts += [f"no path reaches {each}" for each in list_unreached_claims(results)]
    titled = {e.result.obligation: e for e in proofs} | {bug.name: each for bug, each in refutations.items()}
    if request.vectors:
        _write_vectors(request.vectors, titled)
    if request.as_json:
        rows = [_describe_outcome(title, each, is_bug=title not in names) for title, each in titled.items()]
        print(
            json.dumps({"messages": request.messages, "failures": failures, "doubts": doubts, "rows": rows}, indent=2)
        )
    else:
        _print_proofs(proofs)
        print("\nOld bugs of nats-server, each put into both the core and the reference:" if bugs else "")
        for bug, each in refutations.items():
            print(f"  {bug.name}\n    {f'breaks {bug.theorem.name}' if each.findings else 'NOT DETECTED'}")
        print("See docs/internals/proofs.md for what is proved, and what is assumed.")
        print(_format_verdict(request, failures, doubts, len(bugs)))
    return Exit.FAILED if failures else Exit.INCONCLUSIVE if doubts else Exit.PASSED


def _format_verdict(request: Request, failures: list[str], doubts: list[str], bugs: int) -> str:
    if failures or doubts:
        return f"{'FAILED' if failures else 'inconclusive'}: {' | '.join(failures or doubts)}"
    what = f"all {len(THEOREMS)} theorems hold" if request.scope is None else f'the scope "{request.scope}" holds'
    return f"ok: {what} with --messages {request.messages}, and all {bugs} injected bugs were detected"


def _describe_outcome(title: str, outcome: Outcome, *, is_bug: bool) -> dict[str, object]:
    figures = {"paths": outcome.result.paths, "milliseconds": round(outcome.seconds * 1000)}
    return {"name": title, "is_bug": is_bug, **figures, "findings": [each._asdict() for each in outcome.findings]}


def _print_proofs(proofs: list[Outcome]) -> None:
    by_scope: dict[str, list[Outcome]] = {}
    for each in proofs:
        by_scope.setdefault(each.result.obligation.partition(":")[0], []).append(each)
    print(f"{'scope':<24} {'paths':>8} {'CPU seconds':>12}")
    for name, outcomes in [*by_scope.items(), ("total", proofs)]:
        print(f"{name:<24} {sum(e.result.paths for e in outcomes):>8,} {sum(e.seconds for e in outcomes):>12.1f}")
    made = Counter[str]()
    for (theorem, _), count in (claim for each in proofs for claim in each.result.claims.items()):
        made[theorem] += count
    broken = {found.theorem for each in proofs for found in each.result.counterexamples}
    print(f"\n{'theorem':<52} {'properties':<12} {'claims':>9}")
    rows = [(each.name, ", ".join(each.property_ids)) for each in THEOREMS]
    for name, properties in (*rows, *((each, "") for each in (steps.AGREEMENT, steps.INVARIANT, steps.NO_EXCEPTION))):
        if made[name]:
            print(f"{name:<52} {properties:<12} {made[name]:>9,}{'  FAILS' if name in broken else ''}")
    for each in proofs:
        for finding in each.findings:
            print(f"\n{each.result.obligation} breaks {finding.theorem}:", *_explain_finding(finding), sep="\n  ")


def _explain_finding(finding: Finding) -> list[str]:
    lines = [f"  {line}" for line in finding.counterexample]
    if not finding.is_confirmed:
        return [*lines, _UNCONFIRMED]
    if not finding.history:
        return [*lines, _NO_HISTORY]
    return [*lines, "This history breaks it too, and --vectors saves it:", *(f"  {line}" for line in finding.history)]


def _write_vectors(folder: Path, outcomes: dict[str, Outcome]) -> None:
    for title, outcome in outcomes.items():
        for finding in outcome.findings:
            path = folder / f"{re.sub(r'[^a-z0-9]+', '-', title.lower()).strip('-')}.json"
            if finding.vector:
                path.write_text(json.dumps(finding.vector, indent=2) + "\n", encoding="utf-8")
            advice = f"refjs conform run --file {path} --server URL" if finding.vector else _NO_HISTORY
            print(f"{title}: {advice}", file=sys.stderr)
