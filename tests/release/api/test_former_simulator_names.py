"""The names that scenarios, functions and commands of the simulator had up to version 0.2.0 still work."""

from __future__ import annotations

from pathlib import Path

import pytest

import sim
from refjs.cli.main import main
from sim import SCENARIOS, analysis, run
from sim.former_names import RENAMED_SCENARIOS
from sim.scenarios.registry import scenario_named

FINGERPRINT = "4c6706682c73592451b09882088d19050825aa16c0d4df755e7732cfe41de54e"
"""The fingerprint that version 0.2.0 gives for ``raft_anything`` with seed 1."""


@pytest.mark.parametrize(("former", "current"), RENAMED_SCENARIOS.items())
def test_a_former_name_selects_the_same_scenario(former: str, current: str) -> None:
    """Both names can be looked up, and only the current one is listed."""
    assert scenario_named(former).plan is SCENARIOS[current].plan
    assert SCENARIOS[former].name == former
    assert [name for name in SCENARIOS if name in {former, current}] == [current]


def test_former_and_current_scenario_names_give_the_same_events() -> None:
    """The former name keeps its fingerprint, and the current name changes only the first record."""
    former, current = (run(SCENARIOS[name], 1).history for name in ("raft_anything", "raft_fuzz"))

    assert former.fingerprint() == FINGERPRINT
    assert former.records[1:] == current.records[1:]


def test_former_python_names_are_aliases() -> None:
    """Each former name is an alias of the current one."""
    outcome = run(SCENARIOS["raft_fuzz"], 1, film=True)

    assert (sim.judge, sim.draw_plan) == (sim.check_history, sim.generate_plan)
    assert (analysis.fates, analysis.Became) == (analysis.publish_outcomes, analysis.PublishOutcome)
    assert outcome.judgement is outcome.result
    assert outcome.history.footage is outcome.history.capture is not None


def test_commands_accept_former_names(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A history with a former scenario name replays, and ``judge`` prints what ``check`` prints."""
    path = tmp_path / "run.jsonl"
    run(SCENARIOS["raft_anything"], 1).history.save(path)

    assert main(["sim", "check", str(path), "--json"]) == 0
    checked = capsys.readouterr().out
    assert main(["sim", "judge", str(path), "--json"]) == 0
    assert capsys.readouterr().out == checked
    assert main(["sim", "replay", str(path)]) == 0
