"""The matrix of the official clients. ``python -m tests.conform.clients.test_results_page`` prints it."""

from __future__ import annotations

import json
from pathlib import Path

from refjs.conform.clients.scenarios import select_scenarios

ROOT = Path(__file__).parents[3]
CLIENTS = {"go": "nats.go", "javascript": "nats.js", "python": "nats-py", "java": "jnats", "rust": "async-nats"}


def format_matrix() -> str:
    baselines = [json.loads((ROOT / "drivers" / each / "baseline.json").read_text()) for each in CLIENTS]
    failed = select_scenarios([name for each in baselines for name in each])
    rows = [["Scenario", *CLIENTS.values()], ["---"] * (1 + len(CLIENTS))]
    names = [each.name for each in select_scenarios([]) if each in failed]
    rows += [[f"`{name}`", *(each.get(name, "").partition(":")[0] for each in baselines)] for name in names]
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def test_page_lists_the_failures_in_the_drivers_baselines() -> None:
    """Every name in a baseline is a scenario."""
    assert format_matrix() in (ROOT / "docs/test-an-implementation/client-results.md").read_text()


if __name__ == "__main__":
    print(format_matrix(), end="")
