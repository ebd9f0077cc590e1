"""``refjs sim app --exec``, and the guarantees that an application can do without."""

import asyncio
import shlex
import sys
from pathlib import Path

import nats
import pytest

from refjs.cli.main import main
from refjs.control import Control
from refjs.control.actions import Action
from refjs.control.rules import Rule
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.units import SECOND
from refjs.sim_app.exec import search
from refjs.sim_app.exec.plan import (
    Moment,
    ProgramPlan,
    generate_faults,
)
from refjs.sim_app.exec.plan_file import load_program_plan
from tests.sim.app.applications import EXAMPLES, command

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
    (plan := tmp_path / "plan.yaml").write_text(ProgramPlan(faults=(fault,), release="refjs").to_yaml())

    code, result = command(capsys, "--exec", COMMAND, "--plan", str(plan), "--kill")

    assert (code, result["replays"]) == (1, [1, 1])
    assert SYMPTOMS[fault] in "\n".join(result["timeline"])
    assert len(result["timeline"]) <= 10


def test_plan_of_0_5_0_is_read_as_fault_rules(tmp_path: Path) -> None:
    """Saving it again changes its words, but not its rules."""
    plan = load_program_plan(RELEASED_PLAN)
    assert (plan.seed, plan.release, plan.without) == (7, "refjs", (Guarantee.FRESH_READS,))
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
    options = "--level", "severe", "--jobs", "3", "--fail-fast", "--out", str(tmp_path / "plan.yaml")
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


OWN_SETUP = """
import asyncio, os, sys
sys.modules["aiohttp"] = None
import nats
async def main():
    nc = await nats.connect(os.environ["NATS_URL"], user="shop", password="counter")
    assert (nc.connected_server_version.minor, len(os.environ["NATS_URLS"].split(","))) == (12, 3)
    assert (await nc.jetstream().publish("orders")).seq == 2
asyncio.run(main())
"""


@pytest.mark.long
def test_each_run_starts_with_the_configuration_and_the_snapshot(
    refjs_hub: Control, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The program creates no stream, and logs in to an account. The default faults are mild, so it needs no retry."""
    config, snapshot = tmp_path / "nats.conf", tmp_path / "shop.snapshot"
    config.write_text("accounts { SHOP { jetstream: enabled, users: [{user: shop, password: counter}] } }")

    async def fill(url: str) -> None:
        async with await nats.connect(url, user="shop", password="counter") as nc:
            await nc.jetstream().add_stream(name="ORDERS", subjects=["orders"], num_replicas=3)
            await nc.jetstream().publish("orders")

    with refjs_hub.create(size=3, frozen=True, config=config.read_text()) as server:
        asyncio.run(fill(server.url))
        server.snapshot("with_account")
        server.save("with_account", snapshot)
    options = "--config", str(config), "--snapshot", str(snapshot), "--release", "2.12", "--seeds", "2"

    code, result = command(capsys, "--exec", shlex.join([sys.executable, "-c", OWN_SETUP]), *options)

    assert (code, result["release"], result["faults"]) == (0, "2.12.8", 2)
    assert any("#8265" in each for each in result["known_bugs"])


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
        (["app.py", "--config", "nats.conf"], "--config applies only with --real, --checkout or --exec"),
        (["--exec", "true", "--config", __file__], "config is not valid"),
        (["--exec", "true", "--config", "missing.conf"], "missing.conf: No such file"),
        (["--exec", "true", "--snapshot", __file__], "the file is not a refjs snapshot"),
        (["app.py", "--kill"], "--kill applies only with --exec"),
    ],
)
def test_bad_input_gets_one_sentence(words: list[str], sentence: str, capsys: pytest.CaptureFixture[str]) -> None:
    """A command that never reaches the server does not pass."""
    assert main(["sim", "app", *words]) == 2
    assert sentence in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.parametrize("option", [(), ("--without", "fresh-reads"), ("--release", "2.12.8")])
def test_application_that_reads_its_writes_passes_only_on_refjs(
    option: tuple[str, ...], capsys: pytest.CaptureFixture[str]
) -> None:
    """It fails by default. With ``--release refjs`` it passes, and the result names the guarantee that it has used."""
    example = str(EXAMPLES / "read_after_write.py")
    assert main(["sim", "app", example, "--seeds", "1", "--release", "refjs"]) == 0
    assert "--without fresh-reads" in capsys.readouterr().out

    code, result = command(capsys, example, "--seeds", "5", *option)

    assert (code, "was written but not read" in result["timeline"][-1]) == (1, True)
