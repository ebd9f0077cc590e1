"""``refjs sim app --exec`` on test suites: the run without faults, the levels, and the grouping of failures."""

import os
import shlex
import signal
import socket
import sys
from pathlib import Path

import pytest

from refjs.cli.main import main
from refjs.control.actions import Action
from refjs.control.rules import Rule
from refjs.core.types.units import MILLISECOND
from refjs.sim_app.exec import search
from refjs.sim_app.exec.plan import Intensity, Moment, ProgramPlan, restrict_moments
from tests.sim.app.applications import command

SUITE = r"""
import json, os, pathlib, socket, sys, time
url, counter = os.environ["NATS_URL"], pathlib.Path("runs")
run = len(counter.read_text()) if counter.exists() else 0
counter.write_text("x" * (run + 1))
link = socket.create_connection(("127.0.0.1", int(url.rpartition(":")[2])), timeout=10)
lines = link.makefile("rb")
link.sendall(b'CONNECT {"verbose":false}\r\nSUB _INBOX.a 1\r\n')
def ask(subject, body):
    link.sendall(b"PUB %b _INBOX.a %d\r\n%b\r\n" % (subject, len(body), body))
    return any(each.startswith(b"{") for each in lines)
def is_connected(seconds):
    link.settimeout(seconds)
    try:
        while link.recv(1000):
            link.sendall(b"PONG\r\n")
    except OSError as error:
        return isinstance(error, TimeoutError)
def report(test, is_ok):
    text = f"{test}_test.go:1: no luck in run {run}"
    for event in {"Action": "run"}, {"Action": "output", "Output": text}, {"Action": "pass" if is_ok else "fail"}:
        print(json.dumps(event | {"Package": "p", "Test": test}))
ask(b"$JS.API.STREAM.CREATE.S", b'{"name":"S"}')
began = time.monotonic()
report("publish", ask(b"S", b"1"))
exec(sys.argv[1])
"""
"""A client without retries or reconnects. It counts its runs, and its argument adds tests."""
RECONNECT = Rule(Action.RECONNECT, nth=1)


def run_suite(tests: str) -> list[str]:
    return ["--exec", shlex.join([sys.executable, "-S", "-c", SUITE, tests])]


@pytest.fixture(autouse=True)
def _work_in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def reconnects(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give every seed the same fault."""
    monkeypatch.setattr(search, "generate_faults", lambda *_, **__: (RECONNECT,))


@pytest.mark.long
@pytest.mark.usefixtures("reconnects")
def test_tests_that_fail_without_faults_are_left_out(capsys: pytest.CaptureFixture[str]) -> None:
    """The flaky test fails in only one run without faults. All seeds run, and their failures are one finding."""
    tests = "report('broken', False); report('flaky', run not in (1, 2, 9)); report('idle', is_connected(0.5))"

    code, result = command(capsys, *run_suite(tests), "--seeds", "2")

    assert (code, sorted(result["left_out"]), result["tests"]) == (1, ["p broken", "p flaky"], 2)
    assert [(each["test"], each["failed_seeds"], each["replays"]) for each in result["failures"]] == [
        ("p idle", [0, 1], [3, 3])
    ]
    assert "FAILED idle_test.go:1: no luck" in result["timeline"][-1]


@pytest.mark.long
@pytest.mark.parametrize(
    ("tests", "code", "failed"),
    [
        ("report('broken', False); sys.exit(run > 0)", 1, [""]),
        ("report('broken', False); sys.exit(2 if run else 1)", 1, [""]),
        ("report('broken', False); sys.exit(1)", 6, []),
        ("report('broken', False)", 0, []),
        ("report('broken', False); run or report('skipped', True)", 6, []),
        ("report('piped', not run)", 1, ["p piped"]),
        ("run and report('retried', False); report('retried', True)", 0, []),
        ("report('repeated', not run); report('repeated', True)", 1, ["p repeated"]),
    ],
)
def test_command_that_exits_with_an_error_never_passes(
    tests: str, code: int, failed: list[str], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Run 0 has no fault. A test that fails in it explains no new exit code, and a retry makes up for a failure."""
    monkeypatch.setattr(search, "REPLAYS", 1)
    Path("plan.yaml").write_text(ProgramPlan(faults=(Rule(Action.PAUSE, nth=1, duration=MILLISECOND),)).to_yaml())
    found, result = command(capsys, *run_suite(tests), "--plan", "plan.yaml")
    assert (found, [each["test"] for each in result["failures"]]) == (code, failed)


NODE_TESTS = r"""
import { once } from "node:events";
import { connect } from "node:net";
import test from "node:test";

const link = connect(new URL(process.env.NATS_URL).port, "127.0.0.1");
link.write('CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\nSUB _INBOX.a 1\r\n');
async function ask(subject, body) {
  link.write(`PUB ${subject} _INBOX.a ${body.length}\r\n${body}\r\n`);
  let reply = "";
  while (!/^H?MSG /m.test(reply)) reply += await once(link, "data");
  return reply;
}
test("unfinished", { todo: true }, () => { throw new Error("not written yet"); });
test("parent", async (t) => {
  await t.test("child", () => ask("$JS.API.STREAM.CREATE.S", '{"name":"S"}'));
  const reply = await ask("S", "1");
  link.destroy();
  if (/^HMSG /m.test(reply)) throw new Error("no responders");
});
"""


@pytest.mark.long
@pytest.mark.needs("node")
def test_failure_that_node_leaves_out_of_its_report_fails_the_command(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The JUnit file of node:test has the failure of a todo test, but not that of a parent test."""
    monkeypatch.setattr(search, "REPLAYS", 1)
    Path("a.test.mjs").write_text(NODE_TESTS)
    Path("plan.yaml").write_text(ProgramPlan(faults=(Rule(Action.REFUSE, nth=1),)).to_yaml())
    reporters = "--test-reporter=junit --test-reporter-destination=$REFJS_JUNIT"
    reporters += " --test-reporter=spec --test-reporter-destination=stdout"
    code, result = command(capsys, "--exec", f"node --test {reporters}", "--plan", "plan.yaml")
    assert (code, result["cause"], result["left_out"]) == (1, "Error: no responders (exit code 1)", {})


@pytest.mark.long
@pytest.mark.parametrize(("failing", "recurred"), [((1,), 0), ((1, 2, 12), 1)])
def test_failure_that_rarely_recurs_is_inconclusive(
    failing: tuple[int, ...], recurred: int, capsys: pytest.CaptureFixture[str]
) -> None:
    """The test fails by itself in some runs: with one or both seeds, and in at most one replay."""
    code, result = command(
        capsys, *run_suite(f"report('flaky', run not in {failing})"), "--seeds", "2", "--level", "mild"
    )
    assert (code, result["verdict"], result["replays"]) == (6, "inconclusive", [recurred, 3])


@pytest.mark.long
@pytest.mark.parametrize(("silence", "code"), [(0.3, 0), (1.2, 1)])
def test_mild_level_breaks_a_connection_only_in_a_long_silence(
    silence: float, code: int, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The client cannot reconnect, so its test fails if the fault happens."""
    monkeypatch.setattr(search, "REPLAYS", 1)
    tests = f"report('idle', is_connected({silence})); link.settimeout(5); ask(b'$JS.API.INFO', b'')"
    assert command(capsys, *run_suite(tests), "--level", "mild", "--seeds", "3", "--fail-fast")[0] == code


@pytest.mark.long
@pytest.mark.parametrize(("last_whole_run", "code"), [(1, 6), (2, 0)])
def test_search_is_inconclusive_if_most_seeds_skip_tests(
    last_whole_run: int, code: int, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The suite passes, but its later runs end before the second test."""
    monkeypatch.setattr(search, "generate_faults", lambda *_, **__: (Rule(Action.PAUSE, nth=1, duration=MILLISECOND),))
    found, result = command(capsys, *run_suite(f"run <= {last_whole_run} and report('late', True)"), "--seeds", "3")
    assert (found, result["ended_early"]) == (code, 3 - last_whole_run)


@pytest.mark.long
@pytest.mark.parametrize(("tests", "sentence"), [("sys.exit(1)", "fails on"), ("sys.exit(run > 0)", "sometimes fails")])
def test_command_that_fails_without_faults_is_a_usage_error(
    tests: str, sentence: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """No fault is to blame."""
    assert main(["sim", "app", *run_suite(tests), "--seeds", "1", "--level", "mild"]) == 2
    assert sentence in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.usefixtures("reconnects")
@pytest.mark.parametrize("busy", [b"SUB news 2\r\n", b"PUB $JS.API.CONSUMER.MSG.NEXT.S.C _INBOX.b 1\r\n1\r\n"])
def test_connection_that_waits_for_messages_is_not_broken(busy: bytes, capsys: pytest.CaptureFixture[str]) -> None:
    """A search in which no fault has happened does not pass."""
    script = SUITE.replace("began =", f"link.sendall({busy!r}); began =")
    words = "--exec", shlex.join([sys.executable, "-S", "-c", script, "report('idle', is_connected(0.3))"])
    code, result = command(capsys, *words, "--seeds", "1")
    assert (code, result["faults"], result["failures"]) == (6, 0, [])


@pytest.mark.long
def test_slow_server_delays_a_publish_and_loses_nothing(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only the test with a deadline fails."""
    monkeypatch.setattr(search, "REPLAYS", 1)
    Path("plan.yaml").write_text(
        ProgramPlan(faults=(Rule(Action.PAUSE, nth=1, duration=1_500 * MILLISECOND),)).to_yaml()
    )
    code, result = command(capsys, *run_suite("report('quick', time.monotonic() - began < 1.4)"), "--plan", "plan.yaml")
    assert (code, [each["test"] for each in result["failures"]]) == (1, ["p quick"])


@pytest.mark.long
@pytest.mark.usefixtures("reconnects")
def test_interrupt_prints_the_failures_so_far(capsys: pytest.CaptureFixture[str]) -> None:
    """The fourth run interrupts the search, after two seeds."""
    interrupt = f"run == 3 and (os.kill({os.getpid()}, {signal.SIGTERM:d}), time.sleep(30))"
    assert main(["sim", "app", *run_suite(f"{interrupt}; report('idle', is_connected(0.5))")]) == 130
    assert "failed: 1 of 2 tests failed under faults in 2 seeds" in capsys.readouterr().out
    assert Path("refjs-plan-1.yaml").exists()


@pytest.mark.long
def test_fixed_port_is_served_in_every_run_unless_it_is_in_use(capsys: pytest.CaptureFixture[str]) -> None:
    """The suite compares the port with its URL."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        words = [*run_suite(f"report('port', url.endswith(':{port}')); ask(b'S', b'2')"), "--port", str(port)]
        assert main(["sim", "app", *words]) == 2
        assert "stop the server that uses it" in capsys.readouterr().err
    code, result = command(capsys, *words, "--level", "mild", "--seeds", "2")
    assert (code, result["tests"]) == (0, 2)


def test_milder_levels_spare_api_requests() -> None:
    """Tests set up and clean up with API requests."""
    api, publish = Moment("api", 1, "S", (Action.DISCONNECT,)), Moment("publish", 1, "S", (Action.LOSE_REPLY,))
    assert [list(restrict_moments([api, publish], each)) for each in Intensity] == [
        [publish._replace(faults=(Action.PAUSE,))],
        [publish],
        [api, publish],
    ]
