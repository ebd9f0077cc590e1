"""Faults that somebody else has written down are explored for together, and told apart."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from sim.bad_input import BadInputError
from sim.exploration.planted import faults_in

ROOT = Path(__file__).parents[2]
HARMLESS = {"module": "refjs.cluster.membership_change", "sound": "removing peer {gone}", "faulty": "{gone} leaves"}
HARMFUL = {
    "module": "refjs.replica.replica",
    "sound": "assert consumer.num_pending == expected,",
    "faulty": "assert consumer.num_pending != expected,",
}


def written(folder: Path, *faults: object) -> Path:
    path = folder / "faults.json"
    path.write_text(json.dumps(faults))
    return path


def test_the_harmful_one_of_two_is_found_and_told_in_a_few_lines(tmp_path: Path) -> None:
    """Any consumer shows it, so the story has a stream and a consumer at most."""
    words = [str(written(tmp_path, HARMLESS, HARMFUL)), "--minutes", "0.05", "--shrink"]
    command = [sys.executable, "-m", "sim.exploration.planted", *words]
    ran = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    first, title, *story, last = ran.stdout.splitlines()

    assert (ran.returncode, ran.stderr) == (1, "")
    assert ", fault 2: " in first
    assert title.startswith("fault 2, refjs.replica.replica:Replica._check_consumer:")
    assert 2 <= len(story) <= 3
    assert last == "1 of 2 faults were found; not 1"


@pytest.mark.parametrize(
    ("faults", "says"),
    [
        ([{"module": "refjs.raft.node"}], "missing required field `sound`"),
        ([HARMFUL | {"module": "refjs.nowhere"}], "refjs.nowhere is no module"),
        ([HARMFUL | {"sound": "self"}], "times, and not once"),
        ([HARMFUL | {"faulty": "(("}], "is no list of faults"),
        ([HARMLESS | {"sound": "CAUGHT_UP: Final = 64", "faulty": "CAUGHT_UP = 1"}], "stands in no function"),
        ([HARMFUL, HARMFUL], "are in one function"),
    ],
)
def test_what_cannot_be_planted_gets_a_sentence(tmp_path: Path, faults: list[object], says: str) -> None:
    """Before anything runs."""
    with pytest.raises(BadInputError, match=says):
        faults_in(written(tmp_path, *faults))
