"""Builds the table of docs/lists/client-findings.md from the baselines beside the drivers."""

import json

from refjs.conform.client.findings import group_by_cause
from refjs.conform.client.record import Harm
from refjs.conform.client.scenarios import select_scenarios
from refjs.conform.client.suite import Outcome
from refjs.conform.running.run import Verdict
from tools.tidy import ROOT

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


def format_client_findings() -> str:
    """Return one row for each harm and cause, with the libraries that show it."""
    found: dict[str, dict[str, list[Outcome]]] = {}
    for path, client in CLIENTS.items():
        baseline = json.loads((ROOT / "drivers" / path).read_text())
        outcomes = [
            Outcome(scenario, Verdict.FAILED, Harm(baseline[scenario.name].partition(":")[0]), "", 0, [])
            for scenario in (select_scenarios(list(baseline)) if baseline else [])
        ]
        for finding in group_by_cause(outcomes):
            found.setdefault(finding.title, {})[client] = finding.outcomes
    rows = [["Finding", "Example", "Libraries"], ["---"] * 3]
    for title, clients in sorted(
        found.items(), key=lambda pair: [None, *Harm].index(next(iter(pair[1].values()))[0].harm)
    ):
        example = next(iter(clients.values()))[0].scenario.name
        rows.append([title, f"`{example}`", ", ".join(clients)])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)
