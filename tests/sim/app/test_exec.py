"""``refjs sim app --exec``, and the guarantees that an application can do without."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path

import pytest

from refjs.cli.main import main
from refjs.programs import search
from refjs.programs.plan import (
    MILD_FAULTS,
    FaultKind,
    Moment,
    ProgramFault,
    ProgramPlan,
    generate_faults,
    load_program_plan,
)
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
    FaultKind.LOST_REPLY: "timeout",
    FaultKind.LOST_REQUEST: "timeout",
    FaultKind.NO_RESPONDERS: "no response from stream",
    FaultKind.DUPLICATE: "it is a duplicate",
    FaultKind.REDELIVERY: "it came again",
    FaultKind.DISCONNECT: "loses its connection",
    FaultKind.STEP_DOWN: "the leader has changed",
    FaultKind.KILL_LEADER: "on S with the ID 1: no response",
    FaultKind.PAUSE_LEADER: "timeout",
    FaultKind.KILL_PROGRAM: "FileExistsError",
}


@pytest.mark.long
@pytest.mark.parametrize("kind", [each for each in FaultKind if each not in MILD_FAULTS])
def test_saved_fault_reaches_the_program(
    kind: FaultKind, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The program tolerates no fault, and the short timeline shows what it noticed."""
    monkeypatch.setattr(search, "REPLAYS", 1)
    fault = ProgramFault(kind, "ack" if kind is FaultKind.REDELIVERY else "publish", 1, 3_000)
    (plan := tmp_path / "plan.yaml").write_text(ProgramPlan(faults=(fault,)).to_yaml())

    code, result = command(capsys, "--exec", COMMAND, "--plan", str(plan), "--kill")

    assert (code, result["replays"]) == (1, [1, 1])
    assert SYMPTOMS[kind] in "\n".join(result["timeline"])
    assert len(result["timeline"]) <= 10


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
    moments = [Moment("api", nth, "S", (FaultKind.DISCONNECT,)) for nth in range(1, 101)]
    moments.append(Moment("publish", 1, "S", (FaultKind.LOST_REPLY,)))
    faults = [each for seed in range(100) for each in generate_faults(seed, moments, may_kill=may_kill)]
    assert any(each.fault is FaultKind.KILL_PROGRAM for each in faults) == may_kill
    assert sum(each.at == "publish" for each in faults) > len(faults) / 2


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
