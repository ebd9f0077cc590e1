"""Whole runs against real refjs and nats-server processes."""

import json
import re
import shlex
import sys
from contextlib import closing
from pathlib import Path
from threading import Event

import pytest

from refjs.cli.main import main
from refjs.core.types.units import SECOND
from refjs.support.release_names import NEWEST
from sim import faults as f
from sim.checkers.verdict import Kind
from sim.clients.info_responses import Placement
from sim.deployments.real.monitoring import Monitor, StreamDetail
from sim.histories.history import History, load
from sim.histories.records import Completed, Delivered, Invoked, Mark, Marked, Observed, Placed
from sim.plans.actions import AddConsumer, AddStream, Offer, Publish, Work, default_workload
from sim.plans.plan import Plan
from sim.real.fleet import Installation, ProcessFleet
from sim.real.processes import Supervisor
from sim.real.runner import run_real
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.whatif import whatif
from sim.world.releases import Release
from sim.world.setup import Setup
from tests.sim.real.refjs_command import REFJS, SERVE

ALONE = Setup(servers=1, sync_interval="always")
PUBLISHING = AddStream(0, replicas=1), Publish(0, "p1", 5, 10)
SLOW_START = """
import json, os, select, socket, sys, time
port = int(json.load(open(sys.argv[1]))["listen"].partition(":")[2])
with socket.create_server(("127.0.0.1", port)) as listener:
    accepted, end = [], time.monotonic() + 3.5
    while time.monotonic() < end:
        accepted += [listener.accept()[0]] if select.select([listener], [], [], 0.1)[0] else []
    waiting = len(accepted) - len(select.select(accepted, [], [], 0)[0])
with open(sys.argv[0] + ".count", "w") as file:
    file.write(str(waiting))
os.execv(sys.executable, [sys.executable, "-m", "refjs", "serve", "-c", sys.argv[1]])
"""
"""A server that accepts connections without greeting them, and counts those that stay open."""


@pytest.mark.long
def test_the_command_reports_a_real_run(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The JSON lists what was not played, and the kept history gets the same verdict from ``check``."""
    plan = Plan(2_100, 3_500, (f.PowerFailure(2_000, 50, ("n1",)),), PUBLISHING, ALONE, "leader_crash")
    (tmp_path / "plan.yaml").write_text(plan.dump())
    kept = tmp_path / "kept"

    code = main(["sim", "run", "--plan", str(tmp_path / "plan.yaml"), "--start", REFJS, "--keep", str(kept), "--json"])

    report = json.loads(capsys.readouterr().out)
    assert report["verdict"] != "safety"  # On a busy machine, so short a run can miss a deadline.
    assert [each["instead"] for each in report["real"]["not_played"]] == ["a kill"]
    assert "R3" in report["not_judged"]
    assert {path.name for path in kept.iterdir()} == {"plan.yaml", "history.jsonl", "n1", "n1.conf", "n1.log"}
    assert [mark.mark for mark in load(kept / "history.jsonl").of(Marked)] == [Mark.KILLED, Mark.STARTED]
    assert main(["sim", "check", str(kept / "history.jsonl"), "--json"]) == code
    checked = json.loads(capsys.readouterr().out)
    assert checked["properties"] == report["properties"]
    assert checked["server"] == report["server"] == f"a server that announces {NEWEST}, in real time"
    assert main(["sim", "replay", str(kept / "history.jsonl")]) == 2


@pytest.mark.slow
def test_a_server_that_forgets_its_store_is_caught(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A wrapper that deletes the store at each start causes a violation, and the run's files are kept."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    start = shlex.join(["sh", "-c", f'rm -rf "${{0%.conf}}"; exec {SERVE} -c "$0"', "{config}"])
    plan = Plan(15_100, 18_000, (f.Kill(15_000, 50, "n1"),), PUBLISHING, ALONE)

    real = run_real(SCENARIOS["leader_crash"], 1, plan, start=start)

    assert {"P3", "M1"} <= {verdict.property_id for verdict in real.run.result.verdicts if not verdict.ok}
    assert real.folder is not None
    assert (real.folder / "n1.log").exists()


@pytest.mark.slow
def test_a_server_that_exits_is_a_violation(tmp_path: Path) -> None:
    """A server that does not start again after an upgrade is reported with the end of its log."""
    plan = Plan(6_000, 7_000, (f.Upgrade(3_000, 1_000, ("n1",), Release.REFJS, 100),), PUBLISHING, ALONE)
    broken = "sh -c 'echo unknown store format; exit 1' {config}"

    real = run_real(SCENARIOS["upgrade"], 1, plan, start=REFJS, upgrade_to=broken, keep=tmp_path)

    findings = [each for v in real.run.result.verdicts if v.property_id == "server" for each in v.findings]
    assert re.fullmatch(
        r"the run: expected every server to keep running, but at [\d.]+ s, "
        "n1 exited with code 1; its log ends with: unknown store format",
        findings[0],
    )


@pytest.mark.slow
@pytest.mark.parametrize("server", ["refjs", pytest.param("nats-server", marks=pytest.mark.peer)])
def test_a_partition_through_the_proxy_moves_the_leader(
    server: str, request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    """Another server leads while the leader is partitioned, and every replica is read at the end."""
    start = REFJS if server == "refjs" else f"{request.getfixturevalue('nats_server_binary')} -c {{config}}"
    plan = Plan(30_000, 60_000, (f.Partition(10_000, 20_000),), default_workload())

    run = run_real(SCENARIOS["partition_leader"], 1, plan, start=start, keep=tmp_path).run

    assert run.result.kind is Kind.OK
    marks = list(run.history.of(Marked))
    (cut,) = (mark for mark in marks if mark.mark is Mark.CUT)
    leaders = [mark for mark in marks if mark.mark is Mark.LED and "ORDERS" in mark.group]
    assert [mark.server for mark in leaders if mark.at < cut.at][-1] == cut.server
    assert any(cut.at < mark.at < 30e9 and mark.server != cut.server for mark in leaders)
    published = {each.operation for each in run.history.of(Invoked)}
    stored = {each.seq for each in run.history.of(Completed) if each.operation in published and each.seq}
    assert [{seq for seq, _ in copy.messages} for copy in run.history.of(Observed)] == [stored] * 3
    assert [placed.servers for placed in run.history.of(Placed)] == [("n1", "n2", "n3")]


@pytest.mark.slow
def test_clients_do_not_connect_to_a_server_that_is_still_starting(tmp_path: Path) -> None:
    """A server that listens long before it serves gets no connection except the probe's."""
    (tmp_path / "slow.py").write_text(SLOW_START)
    upgrade = f.Upgrade(2_000, 1_000, ("n1",), Release.REFJS, 100)
    slow = shlex.join([sys.executable, str(tmp_path / "slow.py"), "{config}"])
    plan = Plan(4_000, 5_000, (upgrade,), PUBLISHING, ALONE)

    run_real(SCENARIOS["upgrade"], 1, plan, start=REFJS, upgrade_to=slow, keep=tmp_path / "kept")

    assert (tmp_path / "slow.py.count").read_text() == "1"


@pytest.mark.slow
@pytest.mark.peer
def test_a_dead_server_is_removed_after_its_peers_have_restarted(nats_server_binary: Path, tmp_path: Path) -> None:
    """The removal succeeds although no running nats-server has seen the dead server's name."""
    faults = f.Replace(5_000, 25_000, "n2", 20_000), f.Kill(7_000, 500, "n1"), f.Kill(7_000, 500, "n3")
    plan = Plan(35_000, 70_000, faults, default_workload())

    run = run_real(SCENARIOS["replacement"], 1, plan, start=f"{nats_server_binary} -c {{config}}", keep=tmp_path).run

    assert [mark.server for mark in run.history.of(Marked) if mark.mark is Mark.REMOVED] == ["n2"]


@pytest.mark.slow
@pytest.mark.peer
def test_a_partition_cuts_a_leaf_node_off_from_its_hub(nats_server_binary: Path) -> None:
    """The hub's mirror gets nothing while the leaf node is cut off, and has every message in the end."""
    clients = (
        AddStream(0, replicas=1, leaf_node="leaf1"),
        AddStream(0, "COPY", 1, mirror="ORDERS"),
        AddConsumer(0, "COPY"),
        Publish(0, "p1", 30, 500),
        Work(0, "w1", stream="COPY"),
    )
    plan = Plan(15_001, 35_000, (f.Partition(8_000, 7_000, ("leaf1",)),), clients, Setup(1, leaf_nodes=1))

    history = run_real(whatif(), 1, plan, start=f"{shlex.quote(str(nats_server_binary))} -c {{config}}").run.history

    assert not [each for each in history.of(Delivered) if 9 * SECOND < each.at < 15 * SECOND]
    assert [each for each in history.of(Completed) if 9 * SECOND < each.at < 15 * SECOND]
    held = {(each.server, each.stream): each.last_seq for each in history.of(Observed)}
    assert held == {("leaf1", "ORDERS"): 30, ("n1", "COPY"): 30}


def test_the_leader_of_a_stream_with_one_replica_is_the_server_that_has_it() -> None:
    """Such a stream has no Raft group on nats-server, although the cluster has other groups."""
    with closing(Supervisor()) as supervisor:
        fleet = ProcessFleet(supervisor, Installation((), (), Path()), Plan(1, 2), Event())
        with closing(fleet.relay.poller):
            monitor = Monitor(fleet, History(fleet.live))
            monitor._record_leader_changes(fleet.all["n1"], {}, is_meta=True)
            monitor.streams = {"n1": {}, "n2": {"ORDERS": StreamDetail("ORDERS", cluster=Placement(leader="n2"))}}

            assert monitor.current_leader("ORDERS") == "n2"


@pytest.mark.long
def test_plan_of_an_experiment_prints_its_figures_on_processes_too(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Its verdict alone would hide the stall."""
    setup = Setup(servers=1, sync_interval="always", disk_bytes_per_second=10**8)
    clients = AddStream(0, replicas=1), Offer(0, "p1", 10, 2_000, 1_000)
    (tmp_path / "plan.yaml").write_text(
        Plan(3_000, 9_000, (f.Pause(1_500, 1_000, "n1"),), clients, setup, "whatif").dump()
    )
    for options in ([], ["--start", REFJS]):
        assert main(["sim", "run", "--plan", str(tmp_path / "plan.yaml"), *options]) == 0
        printed = capsys.readouterr().out
        assert "Figures: offered 10, acknowledged 10, refused 0" in printed
        assert float(re.findall(r" stall_seconds ([\d.]+)", printed)[0]) > 0.5
    assert "the speed of the disks" in printed
