"""The former name of a moved module resolves to the same module object, however Python looks it up."""

from __future__ import annotations

import importlib
import pickle
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

import sim
from sim.former_names import MOVED
from sim.plans import plan
from tests.tools.tidy import ROOT

PROGRAM: Final = """
import sys, warnings
from multiprocessing import get_context

warnings.simplefilter("ignore")
from sim.plan import Plan
from sim.scenario import run
from sim.scenarios.registry import SCENARIOS


def play(plan):
    return run(SCENARIOS["raft_group"], 1, plan).judgement.kind.value


if __name__ == "__main__":
    with get_context("spawn").Pool(1) as pool:
        print(pool.map(play, [Plan(heal_ms=5_000, end_ms=30_000)]))
"""


@pytest.mark.parametrize("former", MOVED)
def test_old_module_name_imports_the_new_module_with_a_warning(former: str) -> None:
    """An old name gives the moved module unchanged, and warns with the new import path."""
    sys.modules.pop(former, None)
    with pytest.warns(DeprecationWarning, match=f"{former} has moved: import from sim") as reported:
        module = importlib.import_module(former)
    assert module is importlib.import_module(MOVED[former].module)
    assert (module.__name__, module.__spec__ and module.__spec__.name) == (MOVED[former].module, MOVED[former].module)
    assert len(reported) == 1
    assert importlib.import_module(former) is module, "the second import says nothing"


def test_reloading_the_package_adds_no_second_import_hook() -> None:
    """A reloaded package still has exactly one finder for the old names."""
    finders = len(sys.meta_path)
    importlib.reload(sim.former_names)
    importlib.reload(sim)
    assert len(sys.meta_path) == finders


@pytest.mark.filterwarnings("ignore:sim.plan has moved")
def test_pickles_with_old_module_names_still_load() -> None:
    """A pickle with an old module name can be read, and new pickles use the new name."""
    assert pickle.loads(b"csim.plan\nPlan\n.") is plan.Plan
    assert b"sim.plans.plan" in pickle.dumps(plan.Plan)


def test_old_module_names_work_in_spawned_processes(tmp_path: Path) -> None:
    """A program that imports old names can pass work to freshly started processes."""
    (tmp_path / "program.py").write_text(PROGRAM)
    environment = {"PYTHONPATH": str(ROOT), "HOME": str(tmp_path)}
    done = subprocess.run(
        [sys.executable, "program.py"], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
    )
    assert (done.stderr, done.stdout) == ("", "['ok']\n")
