"""``refjs sim app --exec``, and the guarantees that an application can do without."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path

import pytest

from refjs.cli.main import main
from refjs.control.actions import Action
from refjs.control.rules import Rule
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.units import SECOND
from refjs.programs import search
from refjs.programs.plan import (
    Moment,
    ProgramPlan,
    generate_faults,
)
from refjs.programs.plan_file import load_program_plan
from tests.sim.app.test_applications import EXAMPLES, command

PROGRAM = """
import asyncio, os, pathlib, sys
sys.modules["aiohttp"] = None  # nats-py would spend most of its startup on this import.
import nats
async def main():
    pathlib.Path(os.environ["REFJS_STATE_DIR"], "started").touch(exist_ok=False)
    js = (await nats.connect(os.environ["NATS_URL"], allow_reconnect=False)).jetstream(timeout=1.5)
    leader = (await js.add_stream(name="S", num_replicas=3)).cluster.leader
    reader = await js.pull_subscribe("S", "c")
    assert not (await js.publish("S", b"order-1", headers={"Nats-Msg-Id": "1"})).duplicate, "it is a duplicate"
    await (await reader.fetch(1))[0].ack()
    assert (await js.stream_info("S")).cluster.leader == leader, "the leader has changed"
    await asyncio.sleep(0.1)
    if (await reader.consumer_info()).num_ack_pending:
        assert not await reader.fetch(1), "it came again"
asyncio.run(main())
"""
COMMAND = shlex.join([sys.executable, "-c", PROGRAM])
SYMPTOMS = {
    Rule(Action.LOSE_REPLY, nth=1): "timeout",
    Rule(Action.DROP, nth=1): "timeout",
    Rule(Action.REFUSE, nth=1): "no response from stream",
    Rule(Action.REFUSE, nth=1, error=10023): "insufficient resources",
    Rule(Action.COPY_FIRST, nth=1): "it is a duplicate",
    Rule(Action.DROP, "ack", nth=1): "it came again",
    Rule(Action.DISCONNECT, nth=1): "loses its connection",
    Rule(Action.HAND_OVER, nth=1): "the leader has changed",
    Rule(Action.CRASH_AFTER_WRITE, nth=1, duration=3 * SECOND): "on S with the ID 1: no response",
    Rule(Action.PAUSE_LEADER, nth=1, duration=3 * SECOND): "timeout",
    Rule(Action.KILL_PROGRAM, nth=1): "FileExistsError",
}
RELEASED_PLAN = Path(__file__).parents[2] / "release/runs/exec-0.5.0.yaml"
"""0.5.0 wrote this plan, which has each of its faults. ``PROGRAM`` reaches only the first."""


@pytest.mark.long
@pytest.mark.parametrize("fault", SYMPTOMS, ids=str)
def test_saved_fault_reaches_the_program(
    fault: Rule, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The program tolerates no fault, and the short timeline shows what it noticed."""
    monkeypatch.setattr(search, "REPLAYS", 1)
    (plan := tmp_path / "plan.yaml").write_text(ProgramPlan(faults=(fault,)).to_yaml())

    code, result = command(capsys, "--exec", COMMAND, "--plan", str(plan), "--kill")

    assert (code, result["replays"]) == (1, [1, 1])
    assert SYMPTOMS[fault] in "\n".join(result["timeline"])
    assert len(result["timeline"]) <= 10


def test_plan_of_0_5_0_is_read_as_fault_rules(tmp_path: Path) -> None:
    """Saving it again changes its words, but not its rules."""
    plan = load_program_plan(RELEASED_PLAN)
    assert (plan.seed, plan.without) == (7, (Guarantee.FRESH_READS,))
    assert [str(each) for each in plan.faults] == [
        "lose_reply on=publish nth=1",
        "drop on=api nth=11",
        "refuse on=publish nth=12",
        "copy_first on=publish nth=13",
        "drop on=ack nth=14",
        "disconnect on=delivery nth=15",
        "hand_over on=publish nth=16",
        "crash_after_write on=publish nth=17 duration=1.2s",
        "pause_leader on=publish nth=18 duration=3s",
        "kill_program on=publish nth=19",
        "pause on=publish nth=20 duration=45ms",
        "reconnect on=publish nth=21",
    ]
    (again := tmp_path / "plan.yaml").write_text(plan.to_yaml())
    assert load_program_plan(again) == plan


@pytest.mark.long
def test_plan_of_0_5_0_replays(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    """The result has the fault that happened, in today's words."""
    monkeypatch.setattr(search, "REPLAYS", 1)
    code, result = command(capsys, "--exec", COMMAND, "--plan", str(RELEASED_PLAN), "--kill")
    assert (code, result["plan"]["faults"]) == (1, [{"action": "lose_reply", "on": "publish", "nth": 1}])


@pytest.mark.parametrize(
    ("fault", "sentence"),
    [
        ("{action: lost_reply, nth: 1}", "action must be one of drop"),
        ("{action: drop}", "the field nth is missing"),
        ("{action: drop, nth: 1, stream: S}", 'there is no fault field "stream"'),
        ("{action: pause, nth: 1}", "pause needs a duration"),
        ("{action: lose_reply, on: delivery, nth: 1}", "lose_reply applies to messages from clients"),
        ("{fault: lost_reply, nth: 1}", "missing field `at`"),
    ],
)
def test_invalid_rule_in_a_plan_is_named(
    fault: str, sentence: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The sentence has the number of the fault."""
    (plan := tmp_path / "plan.yaml").write_text(f"faults: [{{action: drop, nth: 1}}, {fault}]")
    assert main(["sim", "app", "--exec", "true", "--plan", str(plan)]) == 2
    assert f"fault 2: {sentence}" in capsys.readouterr().err


@pytest.mark.long
def test_search_saves_a_plan_with_one_fault(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The program passes without faults."""
    options = "--jobs", "3", "--fail-fast", "--out", str(tmp_path / "plan.yaml")
    assert command(capsys, "--exec", COMMAND, *options)[0] == 1
    assert len(load_program_plan(tmp_path / "plan.yaml").faults) == 1


@pytest.mark.long
def test_command_that_does_not_end_is_a_liveness_failure(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The exit code is that of a stalled Python application."""
    (plan := tmp_path / "plan.yaml").write_text("faults: []")
    monkeypatch.setattr(search, "REPLAYS", 1)
    options = "--timeout", "4", "--plan", str(plan)
    code, result = command(capsys, "--exec", f"{COMMAND}; sleep 60", *options)
    assert (code, result["verdict"]) == (1, "liveness")
    assert result["timeline"][-1].endswith("had not ended after 4 s")


@pytest.mark.parametrize("may_kill", [False, True])
def test_generated_faults_kill_the_program_only_if_allowed(*, may_kill: bool) -> None:
    """Most faults hit the one publish, although the program polls a hundred times."""
    moments = [Moment("api", nth, "S", (Action.DISCONNECT,)) for nth in range(1, 101)]
    moments.append(Moment("publish", 1, "S", (Action.LOSE_REPLY,)))
    faults = [each for seed in range(100) for each in generate_faults(seed, moments, may_kill=may_kill)]
    assert any(each.action is Action.KILL_PROGRAM for each in faults) == may_kill
    assert sum(each.on == "publish" for each in faults) > len(faults) / 2


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        ([], "name either a Python application"),
        (["--exec", "true"], "did not use JetStream at NATS_URL"),
        (["--exec", "no-such-program"], "not found (exit code 127)"),
        (["--exec", "true", "--plan", __file__], "is not a valid plan for --exec"),
        (["--exec", "true", "--without", "luck"], "there is no guarantee 'luck'"),
        (["--exec", "true", "--port", "4222", "--jobs", "2"], "only one run at a time can use --port"),
        (["app.py", "--level", "mild"], "--level applies only with --exec"),
        (["app.py", "--kill"], "--kill applies only with --exec"),
    ],
)
def test_bad_input_gets_one_sentence(words: list[str], sentence: str, capsys: pytest.CaptureFixture[str]) -> None:
    """A command that never reaches the server does not pass."""
    assert main(["sim", "app", *words]) == 2
    assert sentence in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.parametrize("option", [("--without", "fresh-reads"), ("--release", "2.15")])
def test_application_that_reads_its_writes_fails_with_the_suggested_option(
    option: tuple[str, str], capsys: pytest.CaptureFixture[str]
) -> None:
    """It passes by default, and the result names the option."""
    example = str(EXAMPLES / "with_key_value.py")
    assert main(["sim", "app", example, "--seeds", "1"]) == 0
    assert " ".join(option) in capsys.readouterr().out

    code, result = command(capsys, example, "--seeds", "5", *option)

    assert (code, "was written but not read" in result["timeline"][-1]) == (1, True)
