"""The findings in the official clients. ``python -m tests.conform.clients.test_results_page`` prints their table."""

from __future__ import annotations

import json
from pathlib import Path

from refjs.conform.clients.findings import group_by_cause
from refjs.conform.clients.record import Harm
from refjs.conform.clients.scenarios import select_scenarios
from refjs.conform.clients.suite import Outcome
from refjs.conform.run import Verdict

ROOT = Path(__file__).parents[3]
CLIENTS = {
    "go/baseline.json": "nats.go",
    "go/baseline-legacy.json": "nats.go (older API)",
    "javascript/baseline.json": "nats.js",
    "javascript/baseline-legacy.json": "nats.js 2 (older API)",
    "python/baseline.json": "nats-py",
    "java/baseline.json": "jnats",
    "rust/baseline.json": "async-nats",
    "c/baseline.json": "nats.c",
    "nats-core/baseline.json": "nats-core",
}


def format_matrix() -> str:
    """Return one row for each harm and cause, with the number of scenarios in each library."""
    found: dict[str, dict[str, list[Outcome]]] = {}
    for path, client in CLIENTS.items():
        baseline = json.loads((ROOT / "drivers" / path).read_text())
        outcomes = [
            Outcome(scenario, Verdict.FAILED, Harm(baseline[scenario.name].partition(":")[0]), "", 0, [])
            for scenario in (select_scenarios(list(baseline)) if baseline else [])
        ]
        for finding in group_by_cause(outcomes):
            found.setdefault(finding.title, {})[client] = finding.outcomes
    rows = [["Finding", "Example", "Libraries, and their numbers of scenarios"], ["---"] * 3]
    for title, clients in sorted(
        found.items(), key=lambda pair: list(Harm).index(next(iter(pair[1].values()))[0].harm)
    ):
        example = next(iter(clients.values()))[0].scenario.name
        rows.append([title, f"`{example}`", ", ".join(f"{name}: {len(each)}" for name, each in clients.items())])
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def test_page_lists_the_failures_in_the_drivers_baselines() -> None:
    """Every name in a baseline is a scenario."""
    assert format_matrix() in (ROOT / "docs/test-an-implementation/client-results.md").read_text()


if __name__ == "__main__":
    print(format_matrix(), end="")
