"""The command ``refjs conform``: what it prints, what it writes, and its exit codes."""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

import pytest

from refjs.cli.main import main
from refjs.conform.connections.link import CANNOT_CONNECT
from refjs.support.exit_codes import Exit
from refjs.support.terminal import Progress
from refjs.testing import RefjsServer

GOOD: Final = "protocol/ping_before_connect"
FAILING: Final[dict[str, Any]] = {
    "id": "PRO-OPS-008/9",
    "title": "PING is answered with PUNG",
    "requirements": ["PRO-OPS-008"],
    "steps": [{"op": "open"}, {"op": "send", "text": "PING\r\n"}, {"op": "recv", "text": "PUNG\r\n"}],
}


@pytest.fixture(name="failing")
def failing_vector(tmp_path: Path) -> Path:
    """A vector that every server fails."""
    path = tmp_path / "failing.json"
    path.write_text(json.dumps(FAILING))
    return path


def test_run_with_only_passing_vectors_exits_zero(capsys: pytest.CaptureFixture[str]) -> None:
    """A run in which all vectors pass prints the scorecard and exits with 0."""
    assert main(["conform", "run", "in-process", "--vector", GOOD]) == Exit.PASSED
    assert "Passed 1 of 1 levels and 1 of 1 applicable vectors" in capsys.readouterr().out


def test_a_failure_is_shown_with_rule_step_and_difference(failing: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A failed vector is shown with the text of its rule, the step, and the expected and actual responses."""
    assert main(["conform", "run", "in-process", "--file", str(failing)]) == Exit.FAILED
    shown = capsys.readouterr().out
    assert "PRO-OPS-008: The server answers PING with PONG at any time" in shown
    assert "steps[2] (recv)" in shown
    assert '"PUNG\\r\\n"' in shown
    assert '"PONG\\r\\n"' in shown


def test_non_ascii_output_is_escaped_on_an_ascii_terminal(tmp_path: Path) -> None:
    """Characters that the terminal's encoding cannot represent are shown as escapes."""
    path = tmp_path / "failing.json"
    path.write_text(json.dumps({**FAILING, "title": "PING s'arr\u00eate ici"}))
    # A progress line would appear only on a busy machine.
    code = (
        "import runpy, refjs.support.terminal as t; t.QUIET_SECONDS = 3600; "
        "runpy.run_module('refjs', run_name='__main__')"
    )
    ran = subprocess.run(
        [sys.executable, "-c", code, "conform", "run", "in-process", "--file", str(path)],
        env={**os.environ, "PYTHONIOENCODING": "ascii"},
        capture_output=True,
        text=True,
        check=False,
        timeout=120,
    )
    assert (ran.returncode, ran.stderr) == (Exit.FAILED, "")
    assert "s'arr\\xeate ici" in ran.stdout


def test_verdicts_are_written_as_json_and_junit(failing: Path, tmp_path: Path) -> None:
    """The JSON report has the verdict, the difference and the transcript, and the JUnit report has the failure."""
    reported, suites = tmp_path / "v.json", tmp_path / "v.xml"
    arguments = ["--file", str(failing), "--json", str(reported), "--junit", str(suites)]
    assert main(["conform", "run", "in-process", *arguments]) == Exit.FAILED
    [vector] = json.loads(reported.read_text())["vectors"]
    assert vector["verdict"] == "failed"
    assert vector["failure"]["place"] == "steps[2]"
    assert vector["transcript"][-1] == "c > PONG\\r\\n"
    case = ET.parse(suites).find("testsuite/testcase")
    assert case is not None
    assert case.find("failure") is not None


def test_failure_listed_in_baseline_exits_zero(failing: Path, tmp_path: Path) -> None:
    """A failure that is listed in the baseline does not fail the run."""
    baseline = tmp_path / "baseline.json"
    baseline.write_text('{"PRO-OPS-008/9": "nobody says PUNG"}')
    assert main(["conform", "run", "in-process", "--file", str(failing), "--baseline", str(baseline)]) == Exit.PASSED


def test_a_written_baseline_excuses_the_same_run(tmp_path: Path) -> None:
    """Excusing one vector does not split a group that it also belongs to into deviations with new IDs."""
    shared = {"op": "request", "subject": "$JS.API.INFO", "expect": {"json": {"streams": 7}}}
    own = {"op": "request", "subject": "$JS.API.STREAM.NAMES", "expect": {"json": {"total": 7}}}
    words = ["conform", "run", "in-process"]
    for number in range(6):
        steps = [{"op": "connect"}, shared, *([] if number else [own])]
        (tmp_path / f"{number}.json").write_text(json.dumps({**FAILING, "id": f"PRO-OPS-008/{number}", "steps": steps}))
        words += ["--file", str(tmp_path / f"{number}.json")]
    baseline = tmp_path / "baseline"
    assert main([*words, "--write-baseline", str(baseline)]) == Exit.FAILED
    assert main([*words, "--baseline", str(baseline)]) == Exit.PASSED
    baseline.write_text(json.dumps({f"PRO-OPS-008/{number}": "known" for number in range(6)}))
    assert main([*words, "--baseline", str(baseline)]) == Exit.PASSED
    baseline.write_text('{"PRO-OPS-008/0": "known"}')
    assert main([*words, "--baseline", str(baseline)]) == Exit.FAILED


def test_baseline_that_is_written_again_keeps_the_reasons(tmp_path: Path) -> None:
    """A reason may be given for a failure or for its vector. A file with a syntax error is not replaced."""
    (tmp_path / "vector.json").write_text(json.dumps(FAILING))
    baseline = tmp_path / "baseline"
    words = ["conform", "run", "in-process", "--file", str(tmp_path / "vector.json"), "--write-baseline", str(baseline)]
    assert main(words) == Exit.FAILED
    (name,) = json.loads(baseline.read_text())
    for key in (name, *name.split("@")):
        baseline.write_text(json.dumps({key: "see our tracker", "PRO-OPS-008/99": "fixed"}))
        assert main(words) == Exit.FAILED
        assert json.loads(baseline.read_text()) == {name: "see our tracker"}
    baseline.write_text('{"a": "reason",}')
    assert (main(words), baseline.read_text()) == (Exit.INVALID, '{"a": "reason",}')


def test_failed_should_vector_exits_zero(tmp_path: Path) -> None:
    """A failed vector with the level SHOULD is only a deviation, and does not fail the run."""
    path = tmp_path / "should.json"
    path.write_text(json.dumps({**FAILING, "level": "SHOULD"}))
    assert main(["conform", "run", "in-process", "--file", str(path)]) == Exit.PASSED


@pytest.mark.parametrize(
    "arguments",
    [
        ["run"],
        ["run", "in-process", "--vector", "nothing/*"],
        ["run", "in-process", "--requirement", "XXX-000"],
        ["run", "in-process", "--baseline", "nowhere.json"],
        ["run", "in-process", "--file", "nowhere.json"],
        ["run", "in-process", "--verctor", "x"],
        ["validate", "nowhere.json"],
        ["compare"],
        ["nonsense"],
    ],
    ids=" ".join,
)
@pytest.mark.long
def test_usage_error_exits_two(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    """Wrong usage prints an error and exits with 2."""
    assert main(["conform", *arguments]) == Exit.INVALID
    assert capsys.readouterr().err.strip()


def test_unknown_option_error_names_the_subcommand(capsys: pytest.CaptureFixture[str]) -> None:
    """The error for an unknown option names the subcommand, and not just ``refjs``."""
    assert main(["conform", "run", "in-process", "--verctor", "x"]) == Exit.INVALID
    reported = (
        "refjs conform run: unrecognized arguments: --verctor x; run refjs conform run --help to list the options\n"
    )
    assert capsys.readouterr().err == reported


@pytest.mark.long
def test_in_process_target_accepts_only_known_releases(capsys: pytest.CaptureFixture[str]) -> None:
    """The in-process target behaves like the older release that is named. An unknown release is refused."""
    assert main(["conform", "run", "in-process:2.10.25", "--vector", "streams/publish_ack*"]) == Exit.PASSED
    assert "version 2.10.25" in capsys.readouterr().out
    assert main(["conform", "run", "in-process:1.0.0"]) == Exit.UNREACHABLE
    assert "there is no release" in capsys.readouterr().err


@pytest.mark.parametrize("url", ["http://127.0.0.1:1", "nats://", "nats://127.0.0.1:x"])
def test_invalid_server_url_exits_three(url: str, capsys: pytest.CaptureFixture[str]) -> None:
    """A URL that is not a valid NATS address prints an error and exits with 3."""
    assert main(["conform", "run", url]) == Exit.UNREACHABLE
    assert "address" in capsys.readouterr().err


@pytest.mark.long
def test_credentials_in_url_are_used_but_not_printed(capsys: pytest.CaptureFixture[str]) -> None:
    """The credentials in the URL are used but not shown. Without them, a server that requires a login is not tested."""
    with RefjsServer("--user", "shop", "--pass", "counter") as server:
        chosen = ["--requirement", "STR-DUP-001"]
        assert main(["conform", "run", f"nats://shop:counter@127.0.0.1:{server.port}", *chosen]) == Exit.PASSED
        assert "counter" not in capsys.readouterr().out
        assert main(["conform", "run", f"nats://127.0.0.1:{server.port}", *chosen]) == Exit.UNREACHABLE
        assert "requires a login" in capsys.readouterr().err


def test_unreachable_server_exits_three(capsys: pytest.CaptureFixture[str]) -> None:
    """If nothing listens on the port, the command prints an error and exits with 3."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))  # The port is bound but not listening, so connections are refused.
        port = taken.getsockname()[1]
        assert main(["conform", "run", f"nats://127.0.0.1:{port}"]) == Exit.UNREACHABLE
    assert CANNOT_CONNECT in capsys.readouterr().err


def test_run_without_results_leaves_report_files_unchanged(tmp_path: Path) -> None:
    """The check that reports are writable creates no empty file, and keeps an existing one."""
    new, existing = tmp_path / "new.xml", tmp_path / "existing.json"
    existing.write_text("{}")
    arguments = ["--file", str(tmp_path / "missing"), "--junit", str(new), "--write-baseline", str(existing)]
    assert main(["conform", "run", "in-process", *arguments]) == Exit.INVALID
    assert not new.exists()
    assert existing.read_text() == "{}"


@pytest.mark.long
def test_skipped_vectors_take_one_line(capsys: pytest.CaptureFixture[str]) -> None:
    """All skipped vectors are counted in one line, and ``--verbose`` lists each with its reason."""
    words = ["conform", "run", "in-process:2.10.25", "--vector", "STR-DIR-006/[12]"]
    assert main(words) == Exit.INCONCLUSIVE
    score, _, rest = capsys.readouterr().out.partition("No level was tested in full.\n")
    line, *verdict = rest.splitlines()
    assert "not tested" in score
    assert line == "Skipped 2 vectors that did not apply: 2 for other releases (--verbose lists them)."
    assert verdict == ["Examined 0 of 0 vectors.", "No test ran.", "Inconclusive: the run examined too little to pass."]
    assert main([*words, "--verbose"]) == Exit.INCONCLUSIVE
    assert capsys.readouterr().out.count(": applies only to 2.11 and later") == 2


@pytest.mark.parametrize("words", [["run", "in-process"], ["compare", "in-process", "in-process"]], ids=" ".join)
@pytest.mark.long
def test_progress_counts_each_vector(words: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    """The progress indicator advances once for each vector on each target."""
    steps: list[None] = []
    monkeypatch.setattr(Progress, "advance", lambda _: steps.append(None))
    assert main(["conform", *words, "--vector", GOOD]) == Exit.PASSED
    assert len(steps) == words.count("in-process")


@pytest.mark.smoke
def test_list_option_prints_vectors_without_a_server(capsys: pytest.CaptureFixture[str]) -> None:
    """``--list`` prints the selected vectors and needs no server."""
    assert main(["conform", "run", "--list", "--requirement", "STR-DUP-003"]) == Exit.PASSED
    assert capsys.readouterr().out.splitlines()[0].startswith("STR-DUP-003/1")


def test_list_option_rejects_an_unknown_release(capsys: pytest.CaptureFixture[str]) -> None:
    """The release selects the generated vectors, so ``--list`` checks it as a run does."""
    assert main(["conform", "run", "--list", "--release", "latest", "--requirement", "STR-DUP-003"]) == 2
    assert "there is no release 'latest'" in capsys.readouterr().err


def test_targets_are_compared_side_by_side(capsys: pytest.CaptureFixture[str]) -> None:
    """A comparison has a column for each target, under the name it was given."""
    assert main(["conform", "compare", "one=in-process", "in-process", "--vector", GOOD]) == Exit.PASSED
    shown = capsys.readouterr().out
    assert "one" in shown
    assert shown.count("1 of 1") == 4


def test_validate_counts_valid_files_and_names_invalid_ones(
    failing: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """``validate`` counts the files that fit the schema and names the others."""
    bad = tmp_path / "bad.json"
    bad.write_text("{}")
    assert main(["conform", "validate", str(failing)]) == Exit.PASSED
    assert main(["conform", "validate", str(failing), str(bad)]) == Exit.INVALID
    captured = capsys.readouterr()
    assert "Valid vector files: 1 of 2." in captured.out
    assert "bad.json" in captured.err
