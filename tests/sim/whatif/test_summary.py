"""The report starts with its answer, includes consumer stalls, and suggests only changes that help."""

import re
from pathlib import Path
from random import Random

import pytest

from refjs.cli.main import main
from refjs.core.types.units import SECOND
from refjs.support.release_names import NEWEST
from sim.histories.history import History
from sim.histories.records import Completed, Delivered, Ended, Invoked, Outcome
from sim.plans.actions import Work
from sim.plans.plan import Plan
from sim.whatif import trials
from sim.whatif.failures import FAILURES
from sim.whatif.impact import Impact, measure_failure_impact
from sim.whatif.report import Study
from sim.whatif.settings import Consumer, Load, Provenance, Server, Settings
from sim.whatif.trials import Case, Trial, figure_or_infinity


@pytest.mark.needs("go")
def test_default_report_starts_with_a_summary_and_omits_refjs(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The first paragraph has the loss, both stalls, the remedy and the assumptions."""
    config = tmp_path / "nats.conf"
    config.write_text('jetstream {sync_interval: "5s"}')
    words = ["--failure", "power_one", "--seeds", "1", "--down", "1", "--jobs", "1"]

    assert main(["sim", "whatif", str(config), *words]) == 0

    summary, table, *_ = capsys.readouterr().out.split("\n\n")
    assert len(summary.splitlines()) <= 12
    for expected in ("Lost messages: up to", "Publisher stall", "Consumer stall", "sync_interval: always", "assumed"):
        assert expected in " ".join(summary.split())
    assert re.search(r"lost messages in power_one from ([5-9]|1[0-5]) to 0", summary)
    assert "refjs" not in summary + table


def test_random_outcomes_yield_only_suggestions_that_help(monkeypatch: pytest.MonkeyPatch) -> None:
    """A suggestion reduces a figure that its setting controls, and loses no more messages."""
    rng = Random(0)

    def draw_trial(case: Case, seed: int) -> Trial:
        impact = Impact(rng.choice([0, 9, None]), 0.0, rng.choice([5.5, 6.0, 20.0, None]), rng.choice([1, 9]), 0)
        return Trial(case, seed, Plan(1, 2), impact)

    monkeypatch.setattr(trials, "run_trial", draw_trial)
    study = Study(list(FAILURES.values()), Load(), Server(NEWEST), range(1))
    for _ in range(30):
        settings = Settings(num_replicas=rng.choice([1, 3]), consumers=(Consumer(ack_wait=SECOND),))
        for answer in study.run_trials_and_build_report(settings, Provenance())[0].failures:
            for change in (*answer.changes, *answer.rejected_changes):
                old, new = answer.nats_server, change.nats_server
                loses_less = figure_or_infinity(new.lost.worst) < figure_or_infinity(old.lost.worst)
                helps = {
                    "ack_wait": figure_or_infinity(new.duplicates.worst) < figure_or_infinity(old.duplicates.worst),
                    "sync_interval": loses_less
                    or (old.stall_seconds.worst, bool(new.stall_seconds.worst)) == (None, True),
                    "num_replicas": loses_less
                    or figure_or_infinity(new.stall_seconds.worst) + 1 < figure_or_infinity(old.stall_seconds.worst),
                }[change.change.partition(":")[0]]
                assert not (change.change.startswith("sync_interval") and change.worsens)
                assert (change in answer.changes) == (
                    helps and figure_or_infinity(new.lost.worst) <= figure_or_infinity(old.lost.worst)
                )


def test_crash_of_nats_server_is_a_warning_and_its_plan_is_saved(monkeypatch: pytest.MonkeyPatch) -> None:
    """The run with the crash is the worst one, although another run has lost more."""

    def crash_with_seed_1(case: Case, seed: int) -> Trial:
        return Trial(case, seed, Plan(1, 2, seed=seed), Impact(2 - seed, 0.0, 1.0, 0, 0), "n2 exited" * (seed == 1))

    monkeypatch.setattr(trials, "run_trial", crash_with_seed_1)
    study = Study([FAILURES["kill"]], Load(), Server(NEWEST), range(3))

    report, plans = study.run_trials_and_build_report(Settings(), Provenance())

    assert (report.warnings, plans["kill"].seed) == (("In kill with seed 1, n2 exited.",), 1)


@pytest.mark.parametrize(("unread", "lost", "warning"), [(1, 5, "is left out"), (2, None, "counts as `all`")])
def test_unreadable_stream_counts_as_lost_only_if_no_run_shows_the_loss(
    monkeypatch: pytest.MonkeyPatch, unread: int, lost: int | None, warning: str
) -> None:
    """A stream without a leader answers no direct get. The report names the rule and the remedy of its stall."""

    def stall_forever(case: Case, seed: int) -> Trial:
        impact = Impact(None, 0.0, None, 0, None) if seed < unread else Impact(5, 1.0, 9.0, 0, 0)
        return Trial(case, seed, Plan(1, 2), impact if case.settings.sync_interval else Impact(0, 0.0, 9.0, 0, 0))

    monkeypatch.setattr(trials, "run_trial", stall_forever)
    study = Study([FAILURES["power_all"]], Load(), Server(NEWEST), range(2), includes_refjs=False)

    report, _ = study.run_trials_and_build_report(Settings(), Provenance())

    (answer,) = report.failures
    assert (answer.nats_server.lost.worst, answer.changes[0].improves) == (lost, ("lost", "stall_seconds"))
    assert report.warnings[0].endswith(f"after {unread} of 2 runs. That loss is unknown, and {warning}.")
    assert any("Raft snapshot" in rule for rule in answer.rules)


def test_random_pause_in_deliveries_is_measured_as_the_consumer_stall() -> None:
    """The time between publishes is no stall, and neither is the time that a worker spends on a message."""
    for seed in range(60):
        rng = Random(seed)
        pause, work = rng.choice([None, rng.randrange(50)]), rng.choice([0, 70])
        history = History()
        for number, at in enumerate((0, 100, 160), 1):
            history.add(Invoked(at * SECOND, "p1", number, "ORDERS", f"m{number}"))
            history.add(Completed(at * SECOND, "p1", number, Outcome.OK, number))
            history.add(Delivered(at * SECOND, "other", "healthy", number, 1, f"m{number}"))
            if (delay := pause if number == 3 else 0) is not None:
                history.add(Delivered((at + delay) * SECOND, "w", "c", number, 1, f"m{number}"))
        history.add(Ended(300 * SECOND, 0, 0))

        stall = measure_failure_impact(history, (Work(0, "w", 1, 1_000 * work),)).consumer_stall_seconds

        assert stall == (None if pause is None else max(0, pause - (10 if work else 0))), seed


@pytest.mark.needs("go")
def test_crash_with_max_ack_pending_of_one_stalls_only_the_consumer() -> None:
    """The crashed worker's message blocks the consumer until ``ack_wait`` expires. It has one in half the runs."""
    settings = Settings(servers=1, num_replicas=1, consumers=(Consumer(max_ack_pending=1),))
    study = Study([FAILURES["worker_crash"]], Load(work_ms=400), Server(NEWEST), range(4))

    (answer,) = study.run_trials_and_build_report(settings, Provenance())[0].failures

    assert figure_or_infinity(answer.nats_server.stall_seconds.worst) < 0.1
    assert answer.nats_server.consumer_stall_seconds.worst == pytest.approx(30, abs=1)
    assert [change.change for change in answer.changes] == ["max_ack_pending: 1000", "ack_wait: 8s"]


@pytest.mark.parametrize("size", [[], ["--servers", "1"]], ids=["inferred", "given"])
def test_report_suggests_the_servers_flag_only_if_it_was_not_passed(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], size: list[str]
) -> None:
    """A single server cannot be partitioned, so the report skips that failure."""
    config = tmp_path / "nats.conf"
    config.write_text("jetstream {}")
    words = ["--failure", "partition", "--failure", "kill", "--seeds", "1", "--down", "1", "--jobs", "1"]

    assert main(["sim", "whatif", str(config), *words, *size, "--release", "refjs"]) == 0

    report = " ".join(capsys.readouterr().out.split())
    assert "Not possible with so few servers or replicas: partition." in report
    assert ("pass `--servers`" in report) == (not size)
