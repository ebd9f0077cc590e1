"""The exit code of ``make search`` tells a pass, a failed trace, an incomplete search and an interrupt apart."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable
from multiprocessing import get_context
from pathlib import Path
from types import SimpleNamespace
from typing import Final

import pytest

from refjs.conform.generator.generate import STREAMS
from refjs.conform.traces.trace import Trace
from tests import released_server
from tests.search import command, oracle
from tests.search.__main__ import main
from tests.search.in_process import Outcome
from tests.search.judge import Judge, Verdict
from tests.search.pairs import Pairs

# The workers are forked, so that they inherit the judges that a test has installed.
pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork.*:DeprecationWarning")

_DEFAULT: Final = ["reference", "simulator", "storage", "replay", "flips"]
_SAVED: Final = str(Path(__file__).with_name("found") / "replay-delivery.json")


def _accept_trace(played: Trace, _seed: int) -> Verdict:
    return Verdict(played)


def _reject_trace(played: Trace, _seed: int) -> Verdict:
    return Verdict(played, "The reply is wrong.", "wrong reply")


def _skip_trace(_played: Trace, _seed: int) -> Verdict:
    return Verdict(Trace(steps=[], end=0))


def _end_process(_played: Trace, _seed: int) -> Verdict:
    os._exit(9)


def _install_judge(monkeypatch: pytest.MonkeyPatch, name: str, decide: Callable[[Trace, int], Verdict]) -> None:
    monkeypatch.setitem(sys.modules, f"tests.search.{name}", SimpleNamespace(JUDGE=Judge(name, STREAMS, decide)))


def _run_search(monkeypatch: pytest.MonkeyPatch, *flags: str) -> int:
    monkeypatch.setattr(sys, "argv", ["search", "--minutes", "0", "--seed", "1", *flags])
    return main()


@pytest.fixture(autouse=True)
def _isolate_search(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Give the search an empty directory, judges that accept every trace, and neither Go nor nats-server."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("refjs.search.processes._CONTEXT", get_context("fork"))
    monkeypatch.setattr(released_server, "built_nats_server", lambda: tmp_path / "nats-server")
    monkeypatch.setenv("PATH", str(tmp_path))
    for name in _DEFAULT:
        _install_judge(monkeypatch, name, _accept_trace)


def test_default_search_without_failures_exits_with_0(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Only the four deterministic judges run, so the search does not need Go."""
    assert _run_search(monkeypatch) == 0
    lines = capsys.readouterr().out.splitlines()
    assert [line.partition(":")[0] for line in lines if "1 traces, 0 failures" in line] == _DEFAULT


def test_failed_trace_exits_with_1_even_if_another_judge_cannot_run(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """A process that dies does not take the other judges' results with it."""
    _install_judge(monkeypatch, "reference", _end_process)
    _install_judge(monkeypatch, "replay", _reject_trace)
    assert _run_search(monkeypatch) == 1
    output = capsys.readouterr().out
    assert "reference could not run: Its process ended with exit code 9.\n" in output
    assert "build/search/1/replay-0.json (--seed 0): The reply is wrong.\n" in output
    assert "nats-server" not in output


def test_judge_that_compares_no_step_exits_with_6(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The other judges pass, but that is no evidence about this judge's subject."""
    _install_judge(monkeypatch, "storage", _skip_trace)
    assert _run_search(monkeypatch) == 6
    assert "storage judged no trace.\n" in capsys.readouterr().out


@pytest.mark.parametrize("flags", [(), ("--judge", "storage", "--replay", _SAVED)], ids=["search", "replay"])
def test_judge_that_cannot_be_imported_does_not_exit_with_1(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], flags: tuple[str, ...]
) -> None:
    """An uncaught exception would exit with 1, as a failed trace does."""
    monkeypatch.setitem(sys.modules, "tests.search.storage", None)
    assert _run_search(monkeypatch, *flags) == (5 if flags else 6)
    assert "could not run: ModuleNotFoundError at " in "".join(capsys.readouterr())


@pytest.mark.parametrize(
    "flags", [("oracle",), ("reference-on-nats-server",), ("reference-on-nats-server", "--replay", _SAVED)]
)
def test_judge_that_needs_missing_go_exits_with_6(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], flags: tuple[str, ...]
) -> None:
    """The output gives the reason, and counts no failure."""
    assert _run_search(monkeypatch, "--judge", *flags) == 6
    last = next(line for line in capsys.readouterr().out.splitlines() if "could not run" in line)
    assert last.startswith(f"{flags[0]} could not run: ")
    assert last.endswith("Go, which builds it, is not installed.")


def test_hunt_without_a_report_exits_with_6(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The report of an earlier search with the same seed does not count."""
    monkeypatch.setattr(sys, "executable", "/usr/bin/true")
    (tmp_path / "oracle.json").write_text("{}", encoding="utf-8")
    assert command.report_outcomes([oracle.search(tmp_path / "nats-server", 1, 1, tmp_path)], tmp_path).code == 6


@pytest.mark.parametrize("name", ["oracle", "reference-on-nats-server"])
def test_difference_from_nats_server_is_reported_as_possibly_its_bug(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], name: str
) -> None:
    """The difference still fails the search."""
    assert command.report_outcomes([Outcome(name, 1, Pairs(), ["The reply is wrong."])], tmp_path).code == 1
    assert "may be a bug or a race in nats-server" in capsys.readouterr().out


@pytest.mark.parametrize(("decide", "code"), [(_accept_trace, 0), (_reject_trace, 1), (_skip_trace, 6)])
def test_replay_of_a_file_has_the_exit_codes_of_a_search(
    monkeypatch: pytest.MonkeyPatch, decide: Callable[[Trace, int], Verdict], code: int
) -> None:
    """A trace of which the judge compares no step does not pass."""
    _install_judge(monkeypatch, "replay", decide)
    assert _run_search(monkeypatch, "--judge", "replay", "--replay", _SAVED) == code


def test_replay_of_a_missing_file_exits_with_2(monkeypatch: pytest.MonkeyPatch) -> None:
    """The file is an invalid argument."""
    with pytest.raises(SystemExit, match=r"^2$"):
        _run_search(monkeypatch, "--judge", "replay", "--replay", "missing.json")


_ANNOUNCING_SEARCH: Final = """
import multiprocessing, signal, sys, time
from refjs.search import processes
from tests.search import in_process
from tests.search.__main__ import main
from tests.search.judge import Verdict

def announce_and_wait(*_):
    print("judging", flush=True)
    for _ in range(6_000):  # A signal that arrives just before a sleep is handled only after it.
        time.sleep(0.1)

signal.signal(signal.SIGINT, signal.default_int_handler)  # A background job inherits an ignored SIGINT.
processes._CONTEXT = multiprocessing.get_context("fork")
in_process.decide = lambda _judge, trace, _seed: Verdict(trace, "The reply is wrong.", "wrong reply")
in_process.shrunk = announce_and_wait
sys.exit(main())
"""


def test_ctrl_c_ends_the_workers_prints_their_failures_and_exits_with_130(tmp_path: Path) -> None:
    """A terminal signals the whole process group. A surviving worker would keep the pipes open."""
    with subprocess.Popen(
        [sys.executable, "-c", _ANNOUNCING_SEARCH, "--judge", "replay"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as search:
        assert search.stdout is not None
        assert "judging\n" in search.stdout
        os.killpg(search.pid, signal.SIGINT)
        output, errors = search.communicate(timeout=60)
    assert (search.returncode, "Traceback" in errors) == (130, False)
    assert "replay-0.json (--seed 0): The reply is wrong.\nfailed: a trace failed with replay\n" in output
