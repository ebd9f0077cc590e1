"""Runs Raft alone in the simulator."""

import os
import subprocess
import sys
from pathlib import Path

from sim.scenarios.scenario import Run

ROOT = Path(__file__).parents[2]
FINGERPRINT = (
    "import sys; from sim.search.campaigns.runner import play; print(play(sys.argv[1], int(sys.argv[2])).fingerprint)"
)


def failed(outcome: Run) -> list[str]:
    """The findings of a run, with their properties."""
    return [f"{v.property_id}: {finding}" for v in outcome.result.verdicts for finding in v.findings]


def fingerprints(scenario: str, seed: int) -> list[str]:
    """The fingerprint of one run, found by two processes with different hash seeds."""
    return [
        subprocess.run(
            [sys.executable, "-c", FINGERPRINT, scenario, str(seed)],
            env={**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": str(ROOT)},
            cwd=ROOT,
            capture_output=True,
            text=True,
            check=True,
        ).stdout.strip()
        for hash_seed in ("1", "2")
    ]
