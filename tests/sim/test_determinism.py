"""The same plan has the same event hash: under any order of hashes, and on another minor release of Python."""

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
    """Begin to run ``count`` seeds in a process of its own."""
    words = [python, "-m", "tests.sim.determinism", "0", str(count)]
    environment = {**os.environ, "PYTHONHASHSEED": str(hash_seed), "PYTHONPATH": str(ROOT)}
    return subprocess.Popen(words, cwd=ROOT, env=environment, stdout=subprocess.PIPE, text=True)


def hashes(running: subprocess.Popen[str]) -> list[str]:
    """The lines that a process prints, one for each seed."""
    reported, _ = running.communicate()
    assert running.returncode == 0
    return reported.splitlines()


def other_python() -> str:
    """An interpreter of another minor release that has what the simulator needs, or the test is skipped."""
    for name in (os.environ.get("REFJS_OTHER_PYTHON", ""), *OTHERS):
        path = which(name) if name else None
        if path is None:
            continue
        reported = subprocess.run([path, "-c", NEEDED], capture_output=True, text=True, check=False).stdout.split()
        if reported and reported != [str(part) for part in sys.version_info[:2]]:
            return path
    pytest.skip(missing_tools.reason("python"))


@pytest.mark.slow
def test_a_thousand_plans_have_the_same_events_under_two_hash_seeds() -> None:
    """Two processes with different orders of hashes agree on the event hash of each of a thousand runs.

    The second has another Python, too, where ``REFJS_OTHER_PYTHON`` names one.
    """
    second = os.environ.get("REFJS_OTHER_PYTHON") or sys.executable
    one, other = map(hashes, [start(sys.executable, 1, SEEDS), start(second, 2, SEEDS)])

    assert len(set(one)) == SEEDS
    assert [line for line, same in zip(one, other, strict=True) if line != same] == []


def test_another_python_has_the_same_events() -> None:
    """Another minor release of Python comes to the same event hashes."""
    one, other = map(hashes, [start(python, 1, 50) for python in (sys.executable, other_python())])

    assert len(one) == 50
    assert one == other


def test_the_runs_that_are_compared_are_eventful() -> None:
    """The short runs see leaders, crashes and cuts: equal hashes of nothing would prove nothing."""
    marks = {mark.mark for seed in range(10) for mark in short_run(seed).history.of(Marked)}

    assert marks >= {Mark.LED, Mark.DEPOSED, Mark.KILLED, Mark.CUT, Mark.STARTED}
