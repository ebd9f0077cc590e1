"""Campaign results survive interrupts, can be resumed, are stored as JSON lines or Parquet, and can come from Dask."""

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Generator, Iterable
from concurrent.futures import wait
from contextlib import suppress
from multiprocessing import active_children
from pathlib import Path
from threading import Event, Thread
from time import sleep
from types import FrameType

import pytest

from refjs.cli.main import main
from refjs.search.loop import play_each
from refjs.search.run import SearchRun
from refjs.support.wording import format_count
from sim.analysis.waits import longest_waits
from sim.checkers.verdict import Kind
from sim.histories.records import Ended, Mark, Marked
from sim.plans.server_choice import ServerChoice
from sim.search.campaigns.results import BadResultsError, Results, Row, code_digest
from sim.search.campaigns.runner import campaign, play
from sim.search.workers import open_workers
from tests.sim.histories import acked, history, led, unknown


def test_campaign_resumes_and_runs_only_missing_seeds(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A second campaign with more seeds and the same file runs only the missing seeds."""
    out = tmp_path / "runs.jsonl"
    assert main(["sim", "campaign", "raft_group", "--seeds", "2", "--jobs", "1", "--out", str(out)]) == 0
    assert main(["sim", "campaign", "raft_group", "--seeds", "3", "--jobs", "1", "--out", str(out), "--json"]) == 0
    reported = capsys.readouterr()

    assert "2 of 3 runs are already in" in reported.err
    assert [json.loads(line)["seed"] for line in reported.out.splitlines()[-3:]] == [0, 1, 2]
    assert len(out.read_text().splitlines()) == 3


def test_until_failure_stops_at_the_first_failing_run(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """With ``--until-failure``, a campaign continues until a run fails. Repeating it runs nothing new."""
    words = ["sim", "campaign", "power_failure", "--release", "nats-2.15", "--until-failure", "--jobs", "1", "--json"]
    assert [main([*words, "--out", str(tmp_path / "runs.jsonl")]) for _ in range(2)] == [1, 1]

    first, again = capsys.readouterr().out.splitlines()
    assert (first, json.loads(first)["kind"]) == (again, "safety")


def test_rows_are_printed_in_seed_order_as_runs_finish(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """A row is printed as soon as its run and all earlier ones have finished."""
    printed: list[int] = []

    def slow(name: str, seeds: Iterable[int], **_: object) -> Generator[Row]:
        assert list(seeds) == [0, 1, 2]
        for seed in (1, 0, 2):
            yield Row(name, seed, Kind.OK, (), "", "", 0, 0, 0.0, "")
            printed.append(capsys.readouterr().out.count("\n"))

    monkeypatch.setattr("sim.commands.campaign_command.campaign", slow)
    assert main(["sim", "campaign", "raft_group", "--seeds", "3", "--json"]) == 0
    assert printed == [0, 2, 1]


def test_longest_client_wait_and_leaderless_time_come_from_the_history() -> None:
    """A client waits until it gets a response or gives up. A group waits until it has a running leader again."""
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

    assert longest_waits(run) == (20, 20)
    assert longest_waits(history(acked(1, 1, 1, 4), Ended(9, 1, 1))) == (3, None)


@pytest.mark.long
def test_results_of_different_profiles_share_one_file(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Each row names its release release, and a run is skipped only if it has a row with the same release."""
    out = tmp_path / "runs.jsonl"
    usual = ["sim", "campaign", "power_failure", "--seed", "4", "--seeds", "1", "--jobs", "1", "--out", str(out)]
    other = [*usual, "--release", "nats-2.15"]

    assert [main([*words, "--json"]) for words in (usual, other, other)] == [0, 1, 1]
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [(row["release"], row["kind"]) for row in rows] == [(None, "ok"), *[("2.15.4", "safety")] * 2]
    assert len(out.read_text().splitlines()) == 2

    assert main(other) == 1
    assert "refjs sim shrink power_failure --seed 4 --release 2.15.4 --out small.yaml" in capsys.readouterr().out


def _take_interrupts() -> None:
    """Restore the default handling of Ctrl-C, which a shell's background jobs ignore."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)


def end(out: Path, words: list[str], *signals: signal.Signals) -> tuple[int, str]:
    """Run a campaign, signal it once ``out`` has a row, and return its exit code and stderr."""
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
                sleep(0.05)  # Wait for the first row.
            for number in signals:
                run.send_signal(number)
                sleep(0.1)
            _, reported = run.communicate(timeout=120)  # This waits for all workers, which hold stderr open.
        finally:
            run.kill()
    return run.returncode, reported


def test_interrupt_keeps_finished_runs_and_prints_resume_command(tmp_path: Path) -> None:
    """After Ctrl-C, every finished run is in the file, and the command that resumes the campaign is printed."""
    out = tmp_path / "runs.jsonl"
    words = ["--seeds", "100000", "--jobs", "1", "--release", "nats-2.15"]
    code, reported = end(out, words, signal.SIGINT)

    kept = len(out.read_text().splitlines())
    assert code == 130
    assert kept >= 1
    assert (
        f"Interrupted; {format_count(kept, 'run')} saved. To resume: refjs sim campaign raft_group --seeds 100000"
        in reported
    )
    assert "--release 2.15" in reported


def test_interrupt_while_a_run_is_saved_counts_that_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The reported number of saved runs equals the number of lines in the file."""
    out, add = tmp_path / "runs.jsonl", Results.add
    monkeypatch.setattr(Results, "add", lambda *args: (add(*args), signal.raise_signal(signal.SIGINT)))
    assert main(["sim", "campaign", "raft_group", "--seeds", "2", "--jobs", "1", "--out", str(out)]) == 130
    assert len(out.read_text().splitlines()) == 1
    assert "1 run saved" in capsys.readouterr().err


def test_workers_ignore_sigint(capfd: pytest.CaptureFixture[str]) -> None:
    """However early and often Ctrl-C reaches the workers, they finish their runs and print nothing."""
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


def test_sigint_is_deferred_inside_concurrent_futures() -> None:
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
        with SearchRun():
            with pytest.raises(KeyboardInterrupt):
                signal.raise_signal(number)
            signal.raise_signal(signal.SIGINT)
            signal.raise_signal(signal.SIGTERM)
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
    except KeyboardInterrupt:
        pytest.fail("a second signal interrupted the command")
    finally:
        signal.signal(signal.SIGINT, before)


def test_closing_a_campaign_starts_no_further_runs() -> None:
    """Closing a campaign waits only for the runs in progress, however many were to follow."""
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
def test_terminated_campaign_saves_its_runs_and_stops_its_workers(
    tmp_path: Path, signals: list[signal.Signals]
) -> None:
    """SIGTERM acts like Ctrl-C, and further signals change nothing. All processes end, and every run is saved."""
    out = tmp_path / "runs.jsonl"
    code, reported = end(out, ["--seeds", "1000", "--jobs", "2"], *signals)

    assert code == 130
    assert f"Interrupted; {format_count(len(out.read_text().splitlines()), 'run')} saved" in reported


@pytest.mark.parametrize("name", ["runs.jsonl", "runs.parquet"])
def test_two_campaigns_do_not_write_to_one_file(tmp_path: Path, name: str) -> None:
    """The second campaign is refused while the first one runs, and appends its rows afterwards."""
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

    assert list(Results(out).find_completed_runs("raft_group", range(3))) == [1, 2]


def test_truncated_last_row_is_dropped_and_the_file_is_appended_to(tmp_path: Path) -> None:
    """If a power failure cut the last line, the file is read up to that line, and new rows follow."""
    out = tmp_path / "runs.jsonl"
    with Results(out) as results:
        results.add(play("raft_group", 1))
    out.write_bytes(out.read_bytes() + b'{"scenario":"raft_gr')

    with Results(out) as results:
        assert list(results.find_completed_runs("raft_group", range(3))) == [1]
        results.add(play("raft_group", 2))
    assert list(Results(out).find_completed_runs("raft_group", range(3))) == [1, 2]


def test_rows_from_another_code_version_are_not_reused(tmp_path: Path) -> None:
    """Seeds that another version of the code ran are run again."""
    out = tmp_path / "runs.jsonl"
    with Results(out) as results:
        results.add(play("raft_group", 1))
    out.write_text(out.read_text().replace(code_digest(), "0123456789ab"))

    assert Results(out).find_completed_runs("raft_group", range(3)) == {}


def test_parquet_results_are_deduplicated_sorted_and_resumable(tmp_path: Path) -> None:
    """A Parquet file holds each run once, in order, and can be resumed like any other file."""
    parquet = pytest.importorskip("pyarrow.parquet")
    out = tmp_path / "runs.parquet"
    for seed, release in ((2, None), (1, None), (2, None), (1, "2.15.4")):
        with Results(out) as results:
            results.add(play("raft_group", seed, ServerChoice(release)))

    assert parquet.read_table(out).column("seed").to_pylist() == [1, 2, 1]
    assert parquet.read_table(out).column("release").to_pylist() == [None, None, "2.15.4"]
    assert Results(out).find_completed_runs("raft_group", range(3))[2].fingerprint == play("raft_group", 2).fingerprint
    assert [path.name for path in tmp_path.iterdir()] == ["runs.parquet"]


def test_parquet_without_pyarrow_is_refused_before_the_first_run(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without the packages for Parquet, a campaign fails at once instead of running seeds that it cannot save."""
    monkeypatch.delitem(sys.modules, "sim.search.campaigns.parquet", raising=False)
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
    """A file with other contents is neither read nor overwritten."""
    (tmp_path / name).write_text(text)

    with pytest.raises(BadResultsError, match=says):
        Results(tmp_path / name)
    assert (tmp_path / name).read_text() == text


def test_damaged_parquet_file_gets_a_clear_error(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """If the disk has lost a page, the error names the file and the problem."""
    pytest.importorskip("pyarrow")
    out = tmp_path / "runs.parquet"
    with Results(out) as results:
        results.add(play("raft_group", 1))
    data = out.read_bytes()
    out.write_bytes(data[:4] + bytes(200) + data[204:])

    assert main(["sim", "campaign", "raft_group", "--seeds", "1", "--out", str(out)]) == 2
    assert f"refjs sim: {out} does not contain campaign results: " in capsys.readouterr().err


@pytest.mark.slow
def test_dask_cluster_gives_the_same_results_as_a_local_run(capsys: pytest.CaptureFixture[str]) -> None:
    """A Dask cluster gives the same rows as a local run."""
    distributed = pytest.importorskip("distributed")
    with distributed.LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=None) as cluster:
        address = cluster.scheduler_address
        assert main(["sim", "campaign", "raft_group", "--seeds", "2", "--json", "--scheduler", address]) == 0
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]

    assert [row["fingerprint"] for row in rows] == [play("raft_group", seed).fingerprint for seed in (0, 1)]


@pytest.mark.slow
def test_application_and_exploration_run_on_a_dask_cluster(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """An application's first failure does not depend on the workers, even if two threads share a Dask worker."""
    distributed = pytest.importorskip("distributed")
    (tmp_path / "dice.py").write_text("import random\nasync def main(servers):\n    assert random.randrange(4)\n")
    app = ["sim", "app", f"{tmp_path}/dice.py:main", "--seed", "1", "--json"]
    explore = ["sim", "explore", "--scenario", "raft_fuzz", "--seed", "1", "--runs", "3", "--out", str(tmp_path)]
    with distributed.LocalCluster(n_workers=1, threads_per_worker=2, dashboard_address=None) as cluster:
        remote = ["--scheduler", cluster.scheduler_address]
        assert [main([*app, *workers]) for workers in ([], ["--jobs", "2"], remote)] == [1, 1, 1]
        assert len(set(capsys.readouterr().out.splitlines())) == 1
        assert main([*explore, *remote]) == 0
    assert "held in 3 runs" in capsys.readouterr().out


@pytest.mark.slow
def test_losing_the_dask_scheduler_raises_a_clear_error() -> None:
    """If the scheduler disappears, the campaign reports it instead of waiting for the remaining runs."""
    distributed = pytest.importorskip("distributed")
    with distributed.LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=None) as cluster:
        runs = campaign("raft_group", range(1, 500), scheduler=cluster.scheduler_address)
        next(runs)
        cluster.close()
        with pytest.raises(ConnectionError, match="is no longer reachable"):
            list(runs)


@pytest.mark.slow
def test_run_that_kills_its_dask_worker_raises_a_clear_error() -> None:
    """If memory is short, a run may kill the process that plays it. That is reported without a traceback."""
    distributed = pytest.importorskip("distributed")
    with (
        distributed.LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=None) as cluster,
        open_workers(os._exit, None, cluster.scheduler_address) as workers,
        pytest.raises(ConnectionError, match="a run killed the worker that tried it"),
    ):
        list(play_each(workers, [1]))


@pytest.mark.parametrize("address", ["nonsense", "127.0.0.1:8786", "http://127.0.0.1:8786"])
def test_malformed_scheduler_address_is_refused(capfd: pytest.CaptureFixture[str], address: str) -> None:
    """An address without a protocol that Dask supports gets a one-line error, and no connection is attempted."""
    pytest.importorskip("distributed")

    assert main(["sim", "campaign", "raft_group", "--seeds", "2", "--scheduler", address]) == 2
    says = f"refjs sim: a Dask scheduler address must have the form tcp://host:8786, not {address!r}"
    assert capfd.readouterr().err.strip() == says


@pytest.mark.long
def test_unreachable_dask_scheduler_gets_a_clear_error(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """An address at which no scheduler listens gets a one-line error."""
    pytest.importorskip("distributed")
    monkeypatch.setattr("refjs.search.dask_workers._CONNECT_SECONDS", 0.5)  # Dask retries until this timeout.

    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        address = f"tcp://127.0.0.1:{reserved.getsockname()[1]}"
        assert main(["sim", "campaign", "raft_group", "--seeds", "2", "--scheduler", address]) == 2
    assert capsys.readouterr().err.splitlines()[-1] == f"refjs sim: cannot connect to a Dask scheduler at {address}"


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
