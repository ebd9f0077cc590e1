"""``whatif`` measures losses, stalls and duplicates, and simulates the settings that would change them."""

import json
from pathlib import Path
from typing import Final

import pytest

from refjs.cli.main import main
from refjs.core.types.units import SECOND
from refjs.support.release_names import NEWEST, REFJS
from sim.histories.history import History
from sim.histories.records import Completed, Delivered, Ended, Invoked, Outcome
from sim.whatif.failures import FAILURES, build_failure_plan
from sim.whatif.impact import Impact, measure_failure_impact
from sim.whatif.report import Study
from sim.whatif.settings import Consumer, Load, Provenance, Server, Settings
from sim.whatif.trials import Case, Spread, run_trial, summarise_impacts
from tests.sim.whatif.input_files import FILES
from tests.support.manual import sections

NATS: Final = Server(NEWEST)
SHORT: Final = Load(down_ms=2_000)


def test_stall_lasts_until_the_next_acknowledgement() -> None:
    """A publish that is given up does not end the stall, and each repeated delivery is a duplicate."""
    history = History()
    for number, (began, ended, outcome) in enumerate([(0, 50, "ok"), (51, 81, "unknown"), (82, 91, "ok")], 1):
        history.add(Invoked(began * SECOND, "p1", number, "ORDERS", f"m{number}"))
        history.add(Completed(ended * SECOND, "p1", number, Outcome(outcome), number))
    for consumer in ("a", "a", "a", "b", "b"):
        history.add(Delivered(92 * SECOND, "c", consumer, 1, 1, "m1"))
    assert measure_failure_impact(history) == Impact(None, 0.0, 40.0, 2, None)

    history.add(Invoked(92 * SECOND, "p1", 4, "ORDERS", "m4"))
    history.add(Ended(99 * SECOND, 0, 0))
    assert measure_failure_impact(history).stall_seconds is None


def test_unbounded_loss_ranks_as_the_worst() -> None:
    """None sorts after every number."""
    summary = summarise_impacts([Impact(lost, 0.0, 1.0, 0, 0) for lost in (None, 3, 7)])

    assert summary.lost == Spread(7, None)


def test_the_manual_lists_every_failure() -> None:
    """Each failure has a row in the table of simulated failures."""
    listed = sections("study-failures/what-if.md", "Simulated failures")

    assert [name for name in FAILURES if f"\n| `{name}` |" not in listed] == []


@pytest.mark.parametrize(("server", "seconds"), [(NATS, [180, 240, 150, 210]), (Server(REFJS), [240, 180, 210, 150])])
def test_the_first_seeds_cover_the_fsync_interval_evenly(server: Server, seconds: list[int]) -> None:
    """Seed 0 cuts the power just before the earliest time of an fsync."""
    settings = Settings(servers=1, num_replicas=1)
    plans = [build_failure_plan(FAILURES["power_one"], settings, Load(), server, seed) for seed in range(4)]

    assert [round(plan.faults[0].at_ms / 1_000) for plan in plans] == seconds


def test_seeds_spread_a_partition_over_the_leaders_quorum_check() -> None:
    """An isolated leader steps down 10 to 20 s later, depending on when its last check was."""
    plans = [build_failure_plan(FAILURES["partition"], Settings(), Load(), NATS, seed) for seed in range(100)]

    assert {plan.faults[0].at_ms // 1_000 % 10 for plan in plans} == set(range(10))


@pytest.mark.needs("go")
def test_the_command_reports_a_loss_and_simulates_its_remedy(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A power failure loses up to one interval of messages on nats-server, and none with ``always`` or on refjs."""
    config = tmp_path / "nats.conf"
    config.write_text('jetstream {sync_interval: "5s", key: hunter2}\ncluster {routes: ["nats://u:hunter2@a:1"]}')
    words = ["--failure", "power_all", "--seeds", "1", "--down", "1", "--jobs", "1", "--plans", str(tmp_path / "out")]

    assert main(["sim", "whatif", str(config), *words, "--json"]) == 0

    printed = capsys.readouterr().out
    (answer,) = json.loads(printed)["streams"][0]["failures"]
    assert 5 <= answer["nats_server"]["lost"]["worst"] <= 15
    assert answer["refjs"]["lost"] == {"median": 0, "worst": 0}
    assert [(each["change"], each["nats_server"]["lost"]["worst"]) for each in answer["changes"]] == [
        ("sync_interval: always", 0)
    ]
    assert "since the last fsync" in answer["rules"][0]
    assert json.loads(printed)["server"] == f"nats-server {NEWEST}"
    plan = tmp_path / "out" / "ORDERS-power_all.yaml"
    assert "hunter2" not in printed + plan.read_text()
    assert main(["sim", "run", "--plan", str(plan)]) == 1


@pytest.mark.needs("go")
def test_text_report_names_the_server_and_the_settings(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A standalone memory stream loses everything in a kill. Control characters in names are escaped."""
    stream = tmp_path / "stream.json"
    stream.write_text(json.dumps({"config": {"name": "S\x1b[2J", "storage": "memory", "max_msgs": 5}}))
    words = ["--failure", "kill", "--failure", "partition", "--seeds", "1", "--down", "1", "--jobs", "1"]

    assert main(["sim", "whatif", str(stream), *words]) == 0

    text = " ".join(capsys.readouterr().out.split())
    for expected in (
        f"These figures come from nats-server {NEWEST}, which ran in simulated time",
        "Stream S\\x1b[2J",
        "kill all / all",
        "With `storage: file`: lost messages 0 / 0",
        "With `num_replicas: 3, servers: 3`: lost messages 0 / 0",
        "so few servers or replicas: partition",
        "sync_interval 2m (default)",
        "stream.json: max_msgs",
    ):
        assert expected in text


@pytest.mark.parametrize(
    "words",
    [
        ["--failure", "flood"],
        ["--release", "2.9"],
        ["--checkout", "missing"],
        ["--checkout", ".", "--release", "2.12"],
        ["missing.conf"],
    ],
)
def test_bad_arguments_exit_with_code_2(words: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    """The error is one line."""
    assert main(["sim", "whatif", *words]) == 2
    assert len(capsys.readouterr().err.splitlines()) == 1


@pytest.mark.needs("go")
def test_only_nats_server_loses_a_replicated_memory_stream() -> None:
    """refjs keeps the Raft log of a memory stream on disk. One restart loses nothing on either server."""

    def lost(failure: str, server: Server) -> int | None:
        return run_trial(Case(failure, Settings(storage="memory"), SHORT, server), 0).impact.lost

    assert (lost("kill_all", NATS), lost("kill_all", Server(REFJS)), lost("kill", NATS)) == (None, 0, 0)


@pytest.mark.needs("go")
def test_a_short_ack_wait_is_named_as_the_cause_of_duplicates() -> None:
    """A worker needs longer for a batch than ``ack_wait`` allows, so a backlog is delivered repeatedly."""
    settings = Settings(servers=1, num_replicas=1, consumers=(Consumer(ack_wait=SECOND // 2),))

    report, _ = Study([FAILURES["worker_crash"]], SHORT, NATS, range(1)).run_trials_and_build_report(
        settings, Provenance()
    )

    (answer,) = report.failures
    (change,) = answer.changes
    assert change.change == "ack_wait: 30s"
    assert (change.nats_server.duplicates.worst or 0) <= 1 < (answer.nats_server.duplicates.worst or 0)


@pytest.mark.slow
@pytest.mark.needs("go")
@pytest.mark.parametrize(
    "settings",
    [
        Settings(servers=1, num_replicas=1, sync_interval=5 * SECOND),
        Settings(num_replicas=1, storage="memory", consumers=(Consumer(ack_policy="none", is_push=True),)),
        Settings(num_replicas=2, sync_interval=0, consumers=(Consumer(), Consumer(ack_policy="all"))),
        Settings(servers=5, sync_interval=5 * SECOND, duplicate_window=SECOND),
    ],
)
def test_every_failure_can_be_simulated(settings: Settings) -> None:
    """All failures and their remedies run for unusual configurations, and a replicated refjs stream loses nothing."""
    report, plans = Study(list(FAILURES.values()), SHORT, NATS, range(1)).run_trials_and_build_report(
        settings, Provenance()
    )

    assert {*plans, *report.not_applicable} == set(FAILURES)
    assert settings.num_replicas == 1 or all(each.refjs and each.refjs.lost.worst == 0 for each in report.failures)


@pytest.mark.needs("go")
def test_nats_server_needs_one_election_after_a_full_restart() -> None:
    """A real nats-server does not wait for a meta leader before its streams elect their own leaders."""
    stall = run_trial(Case("kill_all", Settings(), SHORT, NATS), 1).impact.stall_seconds

    assert stall is not None
    assert 2 + 4 <= stall <= 2 + 7


@pytest.mark.needs("go")
def test_lagging_replica_and_power_failure_lose_messages_with_the_first_seed() -> None:
    """The loss needs one outcome of an election, so a report must not leave that to chance."""
    assert run_trial(Case("power_lagging", Settings(sync_interval=10 * SECOND), Load(), NATS), 0).impact.lost


@pytest.mark.needs("go")
@pytest.mark.parametrize("seed", range(3))
def test_power_failure_keeps_the_old_content_of_an_encrypted_store(seed: int) -> None:
    """nats-server does not fsync the key of a store, but the operating system has long written it back."""
    settings = Settings("S", 1, 10 * SECOND, 1, server_config='{"jetstream": {"key": "k"}}')

    trial = run_trial(Case("power_one", settings, SHORT, NATS), seed)

    assert trial.impact.lost in range(31)
    assert not trial.crash


@pytest.mark.needs("go")
def test_servers_get_the_limits_of_the_file(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A change that the account's limits forbid is not suggested, and a stream that they forbid is an error."""
    config, stream = tmp_path / "nats.conf", tmp_path / "stream.json"
    config.write_text("accounts {A {jetstream {max_file: 0, max_mem: 1M}, users: [{user: a, password: hunter2}]}}")
    words = ["sim", "whatif", str(config), str(stream), "--failure", "kill", "--seeds", "1", "--jobs", "1"]

    stream.write_text(json.dumps({"config": {"name": "S", "storage": "memory"}}))
    assert main([*words, "--plans", str(tmp_path)]) == 0
    report = capsys.readouterr().out
    assert ("storage: file" in report, "num_replicas: 3" in report) == (False, True)
    assert "hunter2" not in report + (tmp_path / "S-kill.yaml").read_text()

    stream.write_text(json.dumps({"config": {"name": "S", "storage": "file"}}))
    assert main(words) == 2
    assert "insufficient storage" in capsys.readouterr().err


@pytest.mark.needs("go")
def test_helm_file_with_unset_variables_can_be_simulated() -> None:
    """Its only account has no JetStream, so the stream is in the global account."""
    assert main(["sim", "whatif", str(FILES / "helm.conf"), "--failure", "kill", "--seeds", "1", "--jobs", "1"]) == 0
