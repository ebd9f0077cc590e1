"""Stalls are found without an assertion, and a program that only finishes or recovers is left alone."""

import re
import shlex
import sys
import textwrap
from pathlib import Path

import pytest

from refjs.cli.main import main
from refjs.control.actions import Action
from refjs.control.rules import Rule
from refjs.sim_app.exec import search
from refjs.sim_app.exec.plan import ProgramPlan
from sim.app.timeline import timeline
from sim.commands.plan_commands import plan_with_result
from sim.faults import Kill
from sim.histories.records import AppRan
from sim.plans.plan import Plan
from sim.scenarios.custom import load_application, load_scenario
from sim.scenarios.scenario import generate_plan, run
from sim.world.setup import Setup
from tests.sim.app.applications import EXAMPLES, application, calm, command

STALLS = {
    "lost_release": (6, "kept waiting for $KV.locks.printer, which expired without a notification"),
    "fetch_gives_up": (19, "consumer worker of stream ORDERS stopped pulling"),
}
"""For each example, a seed that stalls it and a part of the verdict."""
KILL = Plan(14_000, 14_100, (Kill(13_000, 500, "n1"),), setup=Setup(stall_after_ms=6_000))
REAL_KILL = Plan(14_000, 14_100, (Kill(13_000, 500, "n1"),), setup=Setup(stall_after_ms=5_000, real=True))
"""Its limit is lower, because a sample shows a silence up to 2 s late."""
START = """
nc = await nats.connect("nats://n1:4222", reconnect_time_wait=0.1)
js = nc.jetstream()
kv = await js.create_key_value(bucket="B", replicas=3, history=9)
await kv.put("a", b"1")
reader = await js.pull_subscribe("$KV.B.>", "c", "KV_B")
async def read(count):
    for _ in range(count): await (await reader.fetch(1, timeout=0.5))[0].ack()
async def is_hit():
    await asyncio.sleep(22 - time.time() % 60)
    for key in "bc": await kv.put(key, b"1")
    return nc.stats["reconnects"] > 0
await read(1)
"""
"""``is_hit`` waits until the cluster has recovered, writes two more messages, and says whether the run had a fault."""
WORK = """
async def work(fails):
    if fails: raise KeyError
    await asyncio.sleep(99)
"""
WATCH = """
config = nats.js.api.ConsumerConfig(ack_policy="none", inactive_threshold=0.01, deliver_policy="new")
watcher = await js.subscribe("$KV.B.a", config=config)
await is_hit()
await kv.put("a", b"2")
"""
LOSE_DELETION = """
watcher = await kv.watch("a")
if await is_hit(): await nc.publish("$KV.B.a", headers={"KV-Operation": "DEL", "Nats-Expected-Stream": "other"})
else: await kv.delete("a")
"""
CASES = {
    "consumer stops": ("await is_hit() or await read(2)", "consumer c of stream KV_B stopped pulling"),
    "consumer stops long before the shutdown": (
        "await is_hit() or await read(2)\nawait asyncio.sleep(8)\nawait nc.close()",
        "stopped pulling",
    ),
    "consumer stops in the control too": ("await is_hit()", ""),
    "consumer unsubscribes": ("await (reader.unsubscribe() if await is_hit() else read(2))", ""),
    "connection closes": ("await (nc.close() if await is_hit() else read(2))", ""),
    "consumer recovers late": ("await asyncio.sleep(20 * await is_hit())\nawait read(2)", ""),
    "consumer has read its share": ("await is_hit() and await kv.put('d', b'1')\nawait read(2)", ""),
    "consumer is deleted": ("await (js.delete_consumer('KV_B', 'c') if await is_hit() else read(2))", ""),
    "consumer is replaced": (
        (
            "if await is_hit():\n await asyncio.sleep(1)\n reader = await js.pull_subscribe('$KV.B.>', 'd', 'KV_B')\n"
            " await read(1)\n await reader.unsubscribe()\nelse: await read(2)"
        ),
        "",
    ),
    "watcher loses its consumer": (WATCH, "the watcher of $KV.B.a stopped receiving updates"),
    "watcher unsubscribes": (f"{WATCH}await watcher.unsubscribe()", ""),
    "watcher is replaced": (f"{WATCH}await kv.watch('a')", ""),
    "watcher waits for a lost deletion": (
        f"{LOSE_DELETION}nc.stats['reconnects'] or await kv.put('a', b'2')",
        "kept waiting for $KV.B.a, whose deletion was lost",
    ),
    "nobody waits for a lost deletion": (LOSE_DELETION, ""),
    "task dies": (f"{WORK}task = asyncio.create_task(work(await is_hit()))", "the task work died of KeyError"),
    "task dies and is dropped": (f"{WORK}asyncio.create_task(work(await is_hit()))", "the task work died"),
    "task dies and is cancelled": (
        f"{WORK}task = asyncio.create_task(work(await is_hit()))\nawait asyncio.sleep(1)\ntask.cancel()",
        "the task work died",
    ),
    "task dies in the control too": (f"{WORK}await is_hit()\nasyncio.create_task(work(True))", ""),
    "task is started again": (
        f"{WORK}for each in await is_hit(), False:\n asyncio.create_task(work(each))\n await asyncio.sleep(1)",
        "",
    ),
    "task is awaited": (f"{WORK}await asyncio.gather(work(await is_hit()), return_exceptions=True)", ""),
    "task dies at the shutdown": (
        f"{WORK}asyncio.create_task(work(await is_hit()))\nawait asyncio.sleep(1)\nreturn",
        "",
    ),
    "task of one message dies": (
        "async def handle(fails): {0: 0}[fails]\nfor each in 0, 0, await is_hit(): asyncio.create_task(handle(each))",
        "",
    ),
}
"""What a program does after its first message, and a part of the stall that must be reported."""
SERVICE = """
import asyncio, os, sys
sys.modules["aiohttp"] = None  # nats-py would spend most of its startup on this import.
import nats
async def main():
    js = (await nats.connect(os.environ["NATS_URL"])).jetstream(timeout=0.3)
    await js.add_stream(name=(name := f"S{os.getpid()}"), subjects=["s"])
    await js.publish("s")
    reader = await js.pull_subscribe("s", "c")
    await (await reader.fetch(1, timeout=0.1))[0].ack()
    try:
        await js.publish("s")
    except TimeoutError:
        await asyncio.sleep(int(sys.argv[1]))
    while True:
        try: await (await reader.fetch(1, timeout=0.1))[0].ack()
        except TimeoutError: pass
asyncio.run(main())
"""
"""A service that pauses for the given seconds after a timeout."""


def run_with_kill(folder: Path, body: str, seconds: int = 8, plan: Plan = KILL) -> AppRan:
    """Run a program whose server restarts. It ends ``seconds`` after ``body``, and a silence of 6 s is a stall."""
    name = application(folder, f"{START}{body}\nawait asyncio.sleep({seconds})")
    return next(run(load_scenario(name), 0, plan).history.of(AppRan))


@pytest.mark.parametrize("case", CASES)
def test_stall_is_reported_only_if_work_is_left_undone(case: str, tmp_path: Path) -> None:
    """Each program reacts to a restart of its server in another way."""
    body, stall = CASES[case]
    ran = run_with_kill(tmp_path, body)
    assert ran.outcome == "returned", ran.detail
    assert stall in ran.stall if stall else not ran.stall


@pytest.mark.needs("go")
@pytest.mark.parametrize("case", [each for each in CASES if each.startswith(("consumer", "connection"))])
def test_consumer_on_real_servers_stalls_in_the_same_cases(case: str, tmp_path: Path) -> None:
    """The monitoring samples and the program's own traffic replace the look into the servers."""
    body, stall = CASES[case]
    ran = run_with_kill(tmp_path, body, plan=REAL_KILL)
    assert ran.outcome == "returned", ran.detail
    assert stall in ran.stall if stall else not ran.stall


def test_silence_that_the_end_cuts_short_is_a_remark(tmp_path: Path) -> None:
    """The consumer is behind for half of the limit."""
    ran = run_with_kill(tmp_path, "await is_hit() or await read(2)", 3)
    assert (ran.stall, ran.detail.endswith("the run ended too soon to call that a stall")) == ("", True)


@pytest.mark.parametrize("example", STALLS)
def test_example_stalls_and_its_correction_passes(example: str) -> None:
    """Neither has an assertion, and both meet the same faults. The seeds were chosen for the timing of refjs."""
    (seed, stall), file = STALLS[example], EXAMPLES / f"{example}.py"
    faulty, fixed = (load_application(f"{file}:{name}", Setup(release="refjs")) for name in ("main", "fixed"))
    failing = run(faulty, seed, generate_plan(faulty, seed))

    assert failing.result.kind == "liveness"
    assert stall in timeline(failing.plan, failing.history)[-1]
    assert run(fixed, seed, failing.plan).result.kind == "ok"


def test_saved_stall_is_a_stall_in_its_replay(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The plan carries the limit, and the replay plays its own run without faults."""
    name = application(tmp_path, f"{START}await is_hit() or await read(2)\nawait asyncio.sleep(8)")
    (tmp_path / "plan.yaml").write_text(plan_with_result(run(load_scenario(name), 0, KILL)).dump())
    assert main(["sim", "replay", str(tmp_path / "plan.yaml")]) == 0
    assert {"identical", "stalled"} <= set(re.findall(r"\w+", capsys.readouterr().out))


def test_timeline_tells_a_deletion_and_a_purge_from_a_put(tmp_path: Path) -> None:
    """The writer, the watcher and a read all show the difference."""
    body = """
        kv = await (await nats.connect(servers)).jetstream().create_key_value(bucket="B", history=5)
        await kv.watch("k")
        for step in kv.put("k", b""), kv.delete("k"), kv.purge("k"), kv.create("k", b"1"): await step
    """
    texts = "\n".join(each.text for each in calm(application(tmp_path, textwrap.dedent(body))).events)
    for expected in (
        "publishes on $KV.B.k: stored as message 1",
        "publishes a deletion marker on $KV.B.k: stored as message 2",
        "receives message 2 (the deletion of $KV.B.k)",
        "publishes a purge marker on $KV.B.k: stored as message 3",
        "receives message 3 (the purge of $KV.B.k)",
        "it is message 3 (the purge of $KV.B.k)",
    ):
        assert expected in texts


@pytest.mark.long
@pytest.mark.parametrize(("pause", "code"), [("99", 1), ("0", 0)])
def test_command_whose_consumer_stops_has_stalled(
    pause: str, code: int, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The service never ends, and its stream has another name in each run."""
    monkeypatch.setattr(search, "REPLAYS", 1)
    (plan := tmp_path / "plan.yaml").write_text(ProgramPlan(faults=(Rule(Action.LOSE_REPLY, nth=2),)).to_yaml())
    words = "--exec", shlex.join([sys.executable, "-c", SERVICE, pause]), "--plan", str(plan)

    found, result = command(capsys, *words, "--stop-after", "4", "--stall-after", "1")

    assert (found, result["verdict"], result["faults"]) == (code, "liveness" if code else "ok", 1)
    assert not code or "stopped pulling" in result["timeline"][-1]
