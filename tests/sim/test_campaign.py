"""Campaigns: results that outlive interrupts, are gone on with, stand in lines or Parquet, or come from a cluster."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Generator
from concurrent.futures import wait
from contextlib import suppress
from multiprocessing import active_children
from pathlib import Path
from threading import Event, Thread
from time import sleep
from types import FrameType

import pytest

from refjs.cli.main import main
from sim.analysis.waits import waits
from sim.campaigns.pool import termination_interrupts
from sim.campaigns.results import BadResultsError, Results, Row, code_digest
from sim.campaigns.runner import NoClusterError, campaign, play
from sim.checkers.verdict import Kind
from sim.histories.records import Ended, Mark, Marked
from sim.wording import counted
from sim.world.releases import Release
from tests.sim.histories import acked, history, led, unknown


def test_a_campaign_is_gone_on_with(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """More seeds with the same file run only what is missing."""
    out = tmp_path / "runs.jsonl"
    assert main(["sim", "campaign", "raft_group", "--seeds", "2", "--jobs", "1", "--out", str(out)]) == 0
    assert main(["sim", "campaign", "raft_group", "--seeds", "3", "--jobs", "1", "--out", str(out), "--json"]) == 0
    reported = capsys.readouterr()

    assert "2 of 3 runs are already in" in reported.err
    assert [json.loads(line)["seed"] for line in reported.out.splitlines()[-3:]] == [0, 1, 2]
    assert len(out.read_text().splitlines()) == 3


def test_a_campaign_ends_with_the_first_failure(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Without a number of seeds it goes on until a run fails; asked again it has nothing left to do."""
    words = ["sim", "campaign", "power_failure", "--profile", "nats-2.15", "--until-failure", "--jobs", "1", "--json"]
    assert [main([*words, "--out", str(tmp_path / "runs.jsonl")]) for _ in range(2)] == [3, 3]

    first, again = capsys.readouterr().out.splitlines()
    assert (first, json.loads(first)["kind"]) == (again, "safety")


def test_rows_are_printed_as_runs_end(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    """A row is there when its run and those before it are over, and not only at the end."""
    printed: list[int] = []

    def slow(name: str, seeds: list[int], **_: object) -> Generator[Row, None, None]:
        for seed in (1, 0, 2):
            assert seed in seeds
            yield Row(name, seed, Kind.OK, (), "", "", 0, 0, 0.0, "")
            printed.append(capsys.readouterr().out.count("\n"))

    monkeypatch.setattr("sim.commands.campaign_command.campaign", slow)
    assert main(["sim", "campaign", "raft_group", "--seeds", "3", "--json"]) == 0
    assert printed == [0, 2, 1]


def test_the_longest_waits_are_those_of_the_history() -> None:
    """A client waits until it is answered or gives up, and a group until it has another leader that is up."""
    run = history(
        led(5, "n1", 1),
        Marked(10, Mark.KILLED, "n1"),
        acked(1, 1, 12, 32),
        led(30, "n2", 2),
        Marked(40, Mark.PAUSED, "n2"),
        unknown(2, 41),
        Marked(45, Mark.RESUMED, "n2"),
        Ended(60, 1, 1),
    )

    assert waits(run) == (20, 20)
    assert waits(history(acked(1, 1, 1, 4), Ended(9, 1, 1))) == (3, None)


@pytest.mark.long
def test_a_file_holds_campaigns_under_several_releases(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Rows tell the release whose rules held, and only those of the same release are not run again."""
    out = tmp_path / "runs.jsonl"
    usual = ["sim", "campaign", "power_failure", "--first", "4", "--seeds", "1", "--jobs", "1", "--out", str(out)]
    other = [*usual, "--profile", "nats-2.15"]

    assert [main([*words, "--json"]) for words in (usual, other, other)] == [0, 3, 3]
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [(row["profile"], row["kind"]) for row in rows] == [(None, "ok"), *[("nats-2.15", "safety")] * 2]
    assert len(out.read_text().splitlines()) == 2

    assert main(other) == 3
    assert "refjs sim shrink power_failure --seed 4 --profile nats-2.15 --out small.yaml" in capsys.readouterr().out


def _take_interrupts() -> None:
    """Let Ctrl-C through, which whatever a shell starts in the background ignores."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)


def end(out: Path, words: list[str], *signals: signal.Signals) -> tuple[int, str]:
    """Run a campaign on ``raft_group`` that has a row in ``out`` when it gets the signals; return how it ended."""
    command = [sys.executable, "-m", "refjs", "sim", "campaign", "raft_group", *words, "--out", str(out)]
    with subprocess.Popen(
        command,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        preexec_fn=_take_interrupts,  # noqa: PLW1509 - nothing else runs in this process
    ) as run:
        try:
            while run.poll() is None and not (out.exists() and out.stat().st_size):
                sleep(0.05)  # until there is a row
            for number in signals:
                run.send_signal(number)
                sleep(0.1)
            _, reported = run.communicate(timeout=120)  # which all its processes hold open
        finally:
            run.kill()
    return run.returncode, reported


def test_an_interrupt_keeps_what_is_done_and_says_how_to_go_on(tmp_path: Path) -> None:
    """After Ctrl-C every finished run is in the file, and the command that does the rest is printed."""
    out = tmp_path / "runs.jsonl"
    words = ["--seeds", "100000", "--jobs", "1", "--profile", "nats-2.15"]
    code, reported = end(out, words, signal.SIGINT)

    kept = len(out.read_text().splitlines())
    assert code == 130
    assert kept >= 1
    assert (
        f"Interrupted; {counted(kept, 'run')} saved. To resume: refjs sim campaign raft_group --seeds 100000"
        in reported
    )
    assert "--profile nats-2.15" in reported


def test_workers_leave_interrupts_to_whoever_started_them(capfd: pytest.CaptureFixture[str]) -> None:
    """However early and often Ctrl-C reaches the other processes, they do their work, and say nothing."""
    struck: set[int | None] = set()
    over = Event()

    def strike() -> None:
        while not over.wait(0.01):
            for worker in active_children():
                struck.add(worker.pid)
                with suppress(ProcessLookupError):
                    os.kill(worker.pid or os.getpid(), signal.SIGINT)

    striker = Thread(target=strike)
    striker.start()
    try:
        rows = list(campaign("raft_group", range(2), jobs=2))
    finally:
        over.set()
        striker.join()

    assert sorted(row.seed for row in rows) == [0, 1]
    assert struck
    assert capfd.readouterr().err == ""


def test_no_interrupt_is_raised_while_a_lock_of_the_pool_may_be_held() -> None:
    """An interrupt inside ``concurrent.futures`` can leave a future locked, and then the pool never shuts down."""
    exposed: set[str] = set()

    def watch(frame: FrameType, event: str, _argument: object) -> None:
        is_in_a_future = event == "call" and frame.f_code.co_filename == wait.__code__.co_filename
        if is_in_a_future and signal.getsignal(signal.SIGINT) is signal.default_int_handler:
            exposed.add(frame.f_code.co_qualname)

    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    sys.setprofile(watch)
    try:
        rows = list(campaign("raft_group", range(1), jobs=2))
    finally:
        sys.setprofile(None)
        signal.signal(signal.SIGINT, before)

    assert len(rows) == 1
    assert exposed == set()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_only_the_first_signal_interrupts_a_command(number: signal.Signals) -> None:
    """A second signal must not interrupt the code that stops the workers and saves the results."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with termination_interrupts():
            with pytest.raises(KeyboardInterrupt):
                signal.raise_signal(number)
            signal.raise_signal(signal.SIGINT)
            signal.raise_signal(signal.SIGTERM)
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
    except KeyboardInterrupt:
        pytest.fail("a second signal interrupted the command")
    finally:
        signal.signal(signal.SIGINT, before)


def test_who_closes_a_campaign_waits_for_nothing_new() -> None:
    """The end of a campaign comes with that of the runs under way, however many were to follow."""
    before = os.times()
    runs = campaign("raft_group", range(1, 201), jobs=2)
    first = next(runs)
    runs.close()
    after = os.times()

    spent = after.children_user - before.children_user
    assert active_children() == []
    assert spent < 100 * first.cpu_seconds


@pytest.mark.parametrize("signals", [[signal.SIGTERM], [signal.SIGINT] * 3], ids=["terminated", "impatiently"])
@pytest.mark.long
def test_a_campaign_that_is_ended_keeps_what_is_done_and_leaves_nobody_behind(
    tmp_path: Path, signals: list[signal.Signals]
) -> None:
    """SIGTERM is taken for Ctrl-C, and more of them change nothing: all processes end, and every run is kept."""
    out = tmp_path / "runs.jsonl"
    code, reported = end(out, ["--seeds", "1000", "--jobs", "2"], *signals)

    assert code == 130
    assert f"Interrupted; {counted(len(out.read_text().splitlines()), 'run')} saved" in reported


@pytest.mark.parametrize("name", ["runs.jsonl", "runs.parquet"])
def test_two_campaigns_do_not_write_to_one_file(tmp_path: Path, name: str) -> None:
    """The second is refused while the first one runs, and goes on with its rows afterwards."""
    if name.endswith(".parquet"):
        pytest.importorskip("pyarrow")
    out = tmp_path / name
    early = Results(out)
    with Results(out) as results:
        results.add(play("raft_group", 1))
        with pytest.raises(BadResultsError, match="another campaign is writing to"), Results(out):
            pass
    with early:
        early.add(play("raft_group", 2))

    assert list(Results(out).done("raft_group", range(3))) == [1, 2]


def test_a_row_that_was_cut_short_is_run_again(tmp_path: Path) -> None:
    """A file whose last line the power failure cut is read up to there, and goes on behind it."""
    out = tmp_path / "runs.jsonl"
    with Results(out) as results:
        results.add(play("raft_group", 1))
    out.write_bytes(out.read_bytes() + b'{"scenario":"raft_gr')

    with Results(out) as results:
        assert list(results.done("raft_group", range(3))) == [1]
        results.add(play("raft_group", 2))
    assert list(Results(out).done("raft_group", range(3))) == [1, 2]


def test_rows_of_other_code_do_not_count(tmp_path: Path) -> None:
    """What another version found is run again."""
    out = tmp_path / "runs.jsonl"
    with Results(out) as results:
        results.add(play("raft_group", 1))
    out.write_text(out.read_text().replace(code_digest(), "0123456789ab"))

    assert Results(out).done("raft_group", range(3)) == {}


def test_results_stand_in_parquet(tmp_path: Path) -> None:
    """A Parquet file holds each run once, in order, and is gone on with as any other."""
    parquet = pytest.importorskip("pyarrow.parquet")
    out = tmp_path / "runs.parquet"
    for seed, profile in ((2, None), (1, None), (2, None), (1, Release.NATS_2_15)):
        with Results(out) as results:
            results.add(play("raft_group", seed, profile))

    assert parquet.read_table(out).column("seed").to_pylist() == [1, 2, 1]
    assert parquet.read_table(out).column("profile").to_pylist() == [None, None, "nats-2.15"]
    assert Results(out).done("raft_group", range(3))[2].fingerprint == play("raft_group", 2).fingerprint
    assert [path.name for path in tmp_path.iterdir()] == ["runs.parquet"]


def test_parquet_that_cannot_be_written_is_refused_before_the_first_run(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without the packages for Parquet a campaign says so at once, and does not run what it could not keep."""
    monkeypatch.delitem(sys.modules, "sim.campaigns.parquet", raising=False)
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    assert main(["sim", "campaign", "raft_group", "--seeds", "1", "--out", str(tmp_path / "runs.parquet")]) == 2
    said = capsys.readouterr()
    assert (
        said.err
        == 'refjs sim: Parquet needs the [campaign] extra: run pip install ".[campaign]" in a clone of the repository\n'
    )
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("name", "text", "says"),
    [
        ("runs.txt", '{"a": 1}\n', "must end in .jsonl or .parquet, not '.txt'"),
        ("bad.jsonl", '{"a": 1}\n', "does not contain campaign results"),
        ("notes.jsonl", "a line without its end", "does not contain campaign results"),
    ],
)
def test_a_file_that_cannot_hold_results_is_refused(tmp_path: Path, name: str, text: str, says: str) -> None:
    """What is something else is neither read nor overwritten."""
    (tmp_path / name).write_text(text)

    with pytest.raises(BadResultsError, match=says):
        Results(tmp_path / name)
    assert (tmp_path / name).read_text() == text


def test_a_damaged_parquet_file_gets_one_sentence(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Where the disk has lost a page, the file is named with what is wrong, and left as it is."""
    pytest.importorskip("pyarrow")
    out = tmp_path / "runs.parquet"
    with Results(out) as results:
        results.add(play("raft_group", 1))
    data = out.read_bytes()
    out.write_bytes(data[:4] + bytes(200) + data[204:])

    assert main(["sim", "campaign", "raft_group", "--seeds", "1", "--out", str(out)]) == 2
    assert f"refjs sim: {out} does not contain campaign results: " in capsys.readouterr().err


@pytest.mark.slow
def test_a_cluster_runs_a_campaign(capsys: pytest.CaptureFixture[str]) -> None:
    """A Dask cluster gives the rows that this machine gives."""
    distributed = pytest.importorskip("distributed")
    with distributed.LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=None) as cluster:
        address = cluster.scheduler_address
        assert main(["sim", "campaign", "raft_group", "--seeds", "2", "--json", "--scheduler", address]) == 0
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]

    assert [row["fingerprint"] for row in rows] == [play("raft_group", seed).fingerprint for seed in (0, 1)]


@pytest.mark.slow
def test_a_cluster_that_goes_away_gets_one_sentence() -> None:
    """What a scheduler leaves undone is told, not waited for."""
    distributed = pytest.importorskip("distributed")
    with distributed.LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=None) as cluster:
        runs = campaign("raft_group", range(1, 500), scheduler=cluster.scheduler_address)
        next(runs)
        cluster.close()
        with pytest.raises(NoClusterError, match="is no longer reachable"):
            list(runs)


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore")  # Dask leaves sockets of killed workers open
def test_a_run_that_ends_its_worker_gets_one_sentence() -> None:
    """Where memory is short a run may end each worker that plays it; that is told, and no traceback shown."""
    distributed = pytest.importorskip("distributed")
    from sim.campaigns.dask_cluster import on_cluster  # noqa: PLC0415 - which needs the package

    once = pytest.importorskip("dask").config.set({"distributed.scheduler.allowed-failures": 0})
    cluster = distributed.LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=None)
    with once, cluster, pytest.raises(ConnectionError, match="a run killed every worker that tried it"):
        list(on_cluster(os._exit, [1], cluster.scheduler_address))


@pytest.mark.parametrize("address", ["nonsense", "127.0.0.1:8786", "http://127.0.0.1:8786"])
def test_what_is_no_address_of_a_scheduler_is_refused(capfd: pytest.CaptureFixture[str], address: str) -> None:
    """An address without a protocol that Dask speaks gets one sentence, and nothing is tried."""
    pytest.importorskip("distributed")

    assert main(["sim", "campaign", "raft_group", "--seeds", "2", "--scheduler", address]) == 2
    says = f"refjs sim: a Dask scheduler address must have the form tcp://host:8786, not {address!r}"
    assert capfd.readouterr().err.strip() == says


@pytest.mark.long
def test_a_cluster_that_is_not_there_gets_one_sentence(capsys: pytest.CaptureFixture[str]) -> None:
    """An address at which no scheduler listens is told, in one line."""
    pytest.importorskip("distributed")

    assert main(["sim", "campaign", "raft_group", "--seeds", "2", "--scheduler", "tcp://127.0.0.1:9"]) == 2
    assert (
        capsys.readouterr().err.splitlines()[-1] == "refjs sim: cannot connect to a Dask scheduler at tcp://127.0.0.1:9"
    )


def test_a_campaign_runs_one_plan_with_every_seed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The results of two plans share a file without replacing each other, and a setting without effect is reported."""
    plan, out = tmp_path / "plan.yaml", tmp_path / "runs.jsonl"
    words = ["sim", "campaign", "--plan", str(plan), "--seeds", "2", "--jobs", "1", "--out", str(out)]
    text = "scenario: raft_group\nsetup: {quicker: 8, routes_end: true}\nheal_ms: 1\nend_ms: %d"
    for end_ms in (8_000, 9_000, 8_000):
        plan.write_text(text % end_ms)
        assert main(words) == 0

    rows = [json.loads(line) for line in out.read_text().splitlines()]
    assert [(row["seed"], row["simulated_ns"] // 10**9) for row in rows] == [(0, 8), (1, 8), (0, 9), (1, 9)]
    assert len({row["fingerprint"] for row in rows}) == 4
    notes = capsys.readouterr().err
    assert "2 of 2 runs are already in" in notes
    assert "`setup.routes_end` has no effect" in notes
    assert main(["sim", "campaign"]) == 2
