"""A working library passes, each kind of defect fails, and the reports say how to repeat a finding."""

import json
import shlex
import signal
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from refjs.cli.main import main
from refjs.conform.client.driver import Event, list_extensions
from refjs.conform.client.judge import Application
from refjs.conform.client.record import FailedError, Harm, ReportedError
from refjs.conform.client.scenarios import random_multi_fault_scenarios, read_faults, read_workloads, select_scenarios
from refjs.conform.client.session import Limits
from refjs.conform.client.suite import Suite
from refjs.search.budget import Budget
from tests.support.toolchains import build_driver
from tests.support.waiting import until
from tools.client_findings import CLIENTS

ROOT = Path(__file__).parents[2]
BROKEN = [sys.executable, str(Path(__file__).with_name("broken_driver.py"))]
SHORT = Limits(recovery=4, operation=3, cleanup=0.5)
DEFECTS = {
    "skips": (Harm.LOSS, "got m3 without m2"),
    "repeats": (Harm.DISORDER, "got m1 twice"),
    "invents": (Harm.WRONG_RESULT, "had not asked"),
    "stalls": (Harm.STALL, "m3 had not arrived"),
    "dawdles": (Harm.SLOW, "s without a fault; no heartbeat"),
    "quits": (Harm.GAVE_UP, "reported: too many reconnects"),
    "ends": (Harm.SILENT_END, "ended before m3"),
    "hangs": (Harm.HANG, "stop had neither succeeded nor failed"),
    "spins": (Harm.BUSY_RETRY, "made 30 requests"),
    "leaks": (Harm.LEAK, "still subscribes to orders"),
    "garbles": (Harm.PROTOCOL, "sent `PUB orders`"),
    "prints": (Harm.DRIVER, "write logs to standard error"),
    "crashes": (Harm.DRIVER, "exited with code 7: OverflowError: too much"),
}


@pytest.fixture(autouse=True)
def _keep_signal_handlers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("signal.signal", lambda *_: None)


def conform(*words: object) -> int:
    return main(["conform", "client", *map(str, words)])


def test_list_has_one_line_for_each_scenario_and_uses_every_fault(capsys: pytest.CaptureFixture[str]) -> None:
    """The manual describes every operation, every extension and every harm."""
    assert conform("--list", "--scenario=*") == 0
    names = [line.split()[0] for line in capsys.readouterr().out.splitlines()]
    assert len(set(names)) == len(names) >= 60
    assert {name.partition("/")[2] for name in names} == read_faults().keys()
    page = "".join(
        (ROOT / f"docs/test-an-implementation/{each}.md").read_text() for each in ("clients", "client-drivers")
    )
    operations = {step.op for each in read_workloads().values() for step in each.steps if step.op}
    operations |= {name for each in read_workloads().values() for name in list_extensions(each)}
    assert [each for each in (*operations, *Harm) if f"`{each}`" not in page] == []
    assert {harm for harm, _ in DEFECTS.values()} == set(Harm)


@pytest.mark.long
@pytest.mark.parametrize("defect", DEFECTS)
def test_defect_fails_with_its_own_harm(defect: str) -> None:
    """Another scenario of the same run is not affected."""
    scenarios = select_scenarios(["subscribe/disconnect", "connect/none"])
    limits = SHORT._replace(recovery=10, margin=1) if defect == "dawdles" else SHORT
    failed, other = Suite([*BROKEN, defect], 2, limits=limits).run_scenarios(scenarios)
    assert (failed.harm, other.verdict) == (DEFECTS[defect][0], "passed")
    assert DEFECTS[defect][1] in failed.reason


@pytest.mark.long
def test_nats_py_passes_the_quick_scenarios() -> None:
    """They have every kind of step and of effect."""
    quick = [
        *(f"request/{each}" for each in read_workloads()["request"].faults),
        "drain/none",
        "close/closed*",
        "buffer/closed*",
        *(f"subscribe/{each}" for each in ("lame_duck", "stale-connection", "split-frames")),
        *(f"publish/{each}" for each in ("overloaded-stream", "repeated-reply", "refused-publish", "leader-change")),
    ]
    quick += [
        "ack/lost-ack",
        "consumer-create/lose_reply",
        "kv-watch-ready/none",
        "kv-watch-stop/none",
        "next-long/none",
    ]
    quick += ["fetch/deleted*", "push-large/*reply", "kv-keys/none", "kv-update/con*", "object-put/none"]
    assert conform("--driver", shlex.join(build_driver("python")), *(f"--scenario={each}" for each in quick)) == 0


@pytest.mark.long
def test_pull_request_that_outlives_its_fetch_is_a_leak() -> None:
    """The request would take a message while nobody reads it."""
    (outcome,) = Suite([*BROKEN, "abandons"], 1, limits=SHORT).run_scenarios(select_scenarios(["ack/none"]))
    assert (outcome.harm, outcome.reason[:22]) == (Harm.LEAK, "The fetch had returned")


@pytest.mark.long
def test_driver_that_declares_nothing_gets_no_extension() -> None:
    """Neither a field that it would ignore nor a check that it cannot trigger counts as passed."""
    scenarios = select_scenarios(
        ["kv-update/none", "kv-update/conflict-in-flight", "subscribe-queue/none", "drain-iterate/none"]
    )
    outcomes = Suite([*BROKEN, "declares-nothing"], 2, limits=SHORT).run_scenarios(scenarios)
    assert [(each.label, each.reason) for each in outcomes] == [
        ("passed", ""),
        ("skipped", "the driver does not report `conflict`"),
        ("skipped", "the driver does not support `subscribe.queue`"),
        ("skipped", "the driver does not support `drain_consumer.iterator`"),
    ]


@pytest.mark.long
def test_options_set_the_limits_for_slow_and_for_stall(tmp_path: Path) -> None:
    """The finding's command keeps the option."""
    options = [
        "--driver",
        shlex.join([*BROKEN, "dawdles"]),
        "--scenario=subscribe/disconnect",
        "--json",
        tmp_path / "j",
    ]
    for option, verdict, harm in (("--slow-after", "slow", "slow"), ("--stall-after", "failed", "stall")):
        assert conform(*options, option, "2s") == 1
        (finding,) = json.loads((tmp_path / "j").read_text())["scenarios"]
        assert (finding["verdict"], finding["harm"]) == (verdict, harm)
        assert f"{option} 2s" in finding["command"]


@pytest.mark.long
def test_failure_of_combined_faults_is_shrunk_to_its_cause() -> None:
    """The driver leaks only after a reconnect."""
    scenarios = select_scenarios(["subscribe/split-frames+disconnect"])
    (outcome,) = Suite([*BROKEN, "leaks"], 3, limits=SHORT).run_scenarios(scenarios, shrinks=True)
    assert (outcome.scenario.name, outcome.harm) == ("subscribe/disconnect", Harm.LEAK)


def test_random_scenarios_follow_the_seed_and_can_be_selected_by_name() -> None:
    """A finding's command can therefore repeat any of them."""
    first, again, other = (list(random_multi_fault_scenarios(select_scenarios([]), seed, 50)) for seed in (1, 1, 2))
    assert first == again != other
    assert [select_scenarios([each.name])[0] for each in first] == first


@pytest.mark.long
def test_reports_show_the_finding_and_a_baseline_excuses_it(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The driver's text stays text in the terminal and on the page."""
    options = ["--driver", shlex.join([*BROKEN, "invents"]), "--scenario", "subscribe/none"]
    files = {name: tmp_path / name for name in ("json", "junit", "html", "markdown", "write-baseline")}

    assert conform(*options, *(f"--{name}={path}" for name, path in files.items())) == 1

    (finding,) = json.loads(files["json"].read_text())["scenarios"]
    assert any("client SUB orders" in line for line in finding["transcript"])
    assert ET.parse(files["junit"]).find(".//failure").get("type") == "wrong result"
    assert "<code>&lt;b&gt;" in files["html"].read_text()
    assert "0 of 1 applicable scenarios" in files["markdown"].read_text()
    assert "\x1b" not in capsys.readouterr().out
    assert main([*shlex.split(finding["command"])[1:], "--baseline", str(files["write-baseline"])]) == 0
    files["write-baseline"].write_text('{"subscribe/none": "see our tracker"}')
    assert conform(*options, f"--write-baseline={files['write-baseline']}") == 1
    assert json.loads(files["write-baseline"].read_text()) == {"subscribe/none": "see our tracker"}


def test_baseline_of_0_5_0_excuses_the_renamed_faults(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Random scenarios leave out the excused ones."""
    former = ["subscribe/lame-duck", "request/lost-reply", "ordered/recreate-lost-reply"]
    (path := tmp_path / "baseline.json").write_text(json.dumps(dict.fromkeys(former, "stall")))
    current = ["subscribe/lame_duck", "request/lose_reply", "ordered/recreate-unconfirmed", "consume/restart"]
    assert conform("--list", "--random=20", "--baseline", path, *(f"--scenario={each}" for each in current)) == 0
    assert {line.split()[0] for line in capsys.readouterr().out.splitlines()} == {"consume/restart"}


def test_spent_budget_plays_only_the_first_scenario() -> None:
    """No scenario starts after the budget is spent."""
    scenarios = select_scenarios(["*/none"])
    outcomes = Suite([*BROKEN, "skips"], 2, limits=SHORT).run_scenarios(scenarios, budget=Budget(0))
    assert [each.scenario for each in outcomes] == scenarios[:1] != scenarios


@pytest.mark.parametrize(("kind", "result"), [("error", ReportedError), ("notice", FailedError)])
def test_only_the_operations_own_error_excuses_its_end(
    kind: str, result: type[Exception], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The connection's error handler does not tell a watcher's reader that updates are missing."""
    application = Application([], is_exact=True)
    application.expected.append("m1")
    application.record_fault_start(is_permanent=False)
    with monkeypatch.context() as earlier:
        earlier.setattr("time.monotonic", lambda: -10.0)
        application.record_and_check_event(Event(kind, "unavailable"))
        application.record_and_check_event(Event("end"))
    with pytest.raises(result):
        application.has_all_messages()


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        ([], "Pass --driver"),
        (["--driver", "no-such-driver"], "Cannot start the driver no-such-driver"),
        (["--driver", "false"], "The driver exited with code 1."),
        (["--driver", "sh -c 'echo hello'"], "The driver printed `hello`, which is not an event"),
        (["--driver", "true", "--scenario", "consume/luck"], "No scenario matches 'consume/luck'"),
        (["--driver", "true", "--jobs", "0"], "--jobs must be from 1"),
    ],
)
def test_bad_input_gets_one_sentence(words: list[str], sentence: str, capsys: pytest.CaptureFixture[str]) -> None:
    """A driver that cannot even greet is not started for every scenario."""
    assert conform(*words) == 2
    assert sentence in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.needs("setsid")
def test_interrupt_during_scenarios_prints_no_traceback(tmp_path: Path) -> None:
    """The scenario ends before its test server does, although the driver's child delays that by seconds."""
    mark = tmp_path / "connecting"
    script = f"""echo '{{"event":"hello"}}'; read line && setsid sh -c 'touch "{mark}"; sleep 4'"""
    command = [sys.executable, "-m", "refjs", "conform", "client", "--driver", shlex.join(["sh", "-c", script])]
    with subprocess.Popen([*command, "--scenario", "consume/none"], stderr=subprocess.PIPE, text=True) as suite:
        until(mark.exists, "a scenario has begun", 30)
        suite.send_signal(signal.SIGTERM)
        assert "Traceback" not in suite.communicate(timeout=30)[1]
    assert suite.returncode == 130


@pytest.mark.slow
@pytest.mark.parametrize("path", CLIENTS)
def test_official_client_fails_only_the_scenarios_of_its_baseline(path: str) -> None:
    """The page of results is generated from the same baselines."""
    command = [*build_driver(path.partition("/")[0]), *(["legacy"] if "legacy" in path else [])]
    assert conform("--driver", shlex.join(command), "--baseline", ROOT / "drivers" / path) == 0
