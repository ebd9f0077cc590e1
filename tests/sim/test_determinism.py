"""A plan has the same event hash under any hash seed, and on another minor release of Python."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from shutil import which

import pytest

from sim.histories.records import Mark, Marked
from tests.sim.determinism import short_run
from tests.support import missing_tools

ROOT = Path(__file__).parents[2]
SEEDS = int(os.environ.get("REFJS_DETERMINISM_SEEDS", "1000"))
OTHERS = ("python3.12", "python3.13", "python3.14", "python3.11")
NEEDED = "import msgspec, networkx, numpy, simpy, yaml, sys; print(*sys.version_info[:2])"


def start(python: str, hash_seed: int, count: int) -> subprocess.Popen[str]:
    """Start a separate process that runs ``count`` seeds."""
    words = [python, "-m", "tests.sim.determinism", "0", str(count)]
    environment = {**os.environ, "PYTHONHASHSEED": str(hash_seed), "PYTHONPATH": str(ROOT)}
    return subprocess.Popen(words, cwd=ROOT, env=environment, stdout=subprocess.PIPE, text=True)


def hashes(running: subprocess.Popen[str]) -> list[str]:
    """The lines that a process prints, one for each seed."""
    reported, _ = running.communicate()
    assert running.returncode == 0
    return reported.splitlines()


def other_python() -> str:
    """Return an interpreter of another minor release with the simulator's dependencies, or skip the test."""
    for name in (os.environ.get("REFJS_OTHER_PYTHON", ""), *OTHERS):
        path = which(name) if name else None
        if path is None:
            continue
        reported = subprocess.run([path, "-c", NEEDED], capture_output=True, text=True, check=False).stdout.split()
        if reported and reported != [str(part) for part in sys.version_info[:2]]:
            return path
    pytest.skip(missing_tools.reason("python"))


@pytest.mark.slow
def test_runs_are_identical_under_two_hash_seeds() -> None:
    """Two processes with different hash seeds agree on the event hash of each of a thousand runs.

    The second process also uses another Python, if ``REFJS_OTHER_PYTHON`` names one.
    """
    second = os.environ.get("REFJS_OTHER_PYTHON") or sys.executable
    one, other = map(hashes, [start(sys.executable, 1, SEEDS), start(second, 2, SEEDS)])

    assert len(set(one)) == SEEDS
    assert [line for line, same in zip(one, other, strict=True) if line != same] == []


@pytest.mark.slow
def test_runs_are_identical_on_another_python_version() -> None:
    """Another minor release of Python gives the same event hashes."""
    one, other = map(hashes, [start(python, 1, 50) for python in (sys.executable, other_python())])

    assert len(one) == 50
    assert one == other


def test_compared_runs_include_elections_kills_and_partitions() -> None:
    """The short runs have leaders, crashes and partitions. Equal hashes of empty runs would prove nothing."""
    marks = {mark.mark for seed in range(10) for mark in short_run(seed).history.of(Marked)}

    assert marks >= {Mark.LED, Mark.DEPOSED, Mark.KILLED, Mark.CUT, Mark.STARTED}
