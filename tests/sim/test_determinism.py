"""A plan has the same event hash under any hash seed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from sim.histories.records import Mark, Marked
from tests.sim.determinism import short_run

ROOT = Path(__file__).parents[2]
SEEDS = int(os.environ.get("REFJS_DETERMINISM_SEEDS", "1000"))


def start(hash_seed: int) -> subprocess.Popen[str]:
    """Start a separate process that runs all seeds."""
    words = [sys.executable, "-m", "tests.sim.determinism", "0", str(SEEDS)]
    environment = {**os.environ, "PYTHONHASHSEED": str(hash_seed), "PYTHONPATH": str(ROOT)}
    return subprocess.Popen(words, cwd=ROOT, env=environment, stdout=subprocess.PIPE, text=True)


def hashes(running: subprocess.Popen[str]) -> list[str]:
    """The lines that a process prints, one for each seed."""
    reported, _ = running.communicate()
    assert running.returncode == 0
    return reported.splitlines()


@pytest.mark.slow
def test_runs_are_identical_under_two_hash_seeds() -> None:
    """Two processes with different hash seeds agree on the event hash of each of a thousand runs."""
    one, other = map(hashes, [start(1), start(2)])

    assert len(set(one)) == SEEDS
    assert [line for line, same in zip(one, other, strict=True) if line != same] == []


def test_compared_runs_include_elections_kills_and_partitions() -> None:
    """The short runs have leaders, crashes and partitions. Equal hashes of empty runs would prove nothing."""
    marks = {mark.mark for seed in range(10) for mark in short_run(seed).history.of(Marked)}

    assert marks >= {Mark.LED, Mark.DEPOSED, Mark.KILLED, Mark.CUT, Mark.STARTED}
