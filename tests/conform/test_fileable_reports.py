"""A maintainer can file a report as it is: it names the harm, gives the verdict, and reproduces without refjs."""

import ast
import json
import os
import socket
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as ET

import pytest
from msgspec.structs import replace

from refjs.cli.main import main
from refjs.conform import corpus
from refjs.conform.deviation import Deviation, Severity
from refjs.conform.hunting.hunt import Hunt
from refjs.conform.hunting.known_differences import load_known_differences
from refjs.conform.language import vector
from refjs.conform.reports import failures
from refjs.conform.reports.coverage import Searched
from refjs.conform.reports.grouping import group_into_findings
from refjs.conform.reports.harm import describe_finding, describe_harm
from refjs.conform.reports.judgement import evaluate_results
from refjs.conform.reports.results import Results
from refjs.conform.reports.scripts import write_scripts
from refjs.conform.running.run import AS_CONTROL, Outcome, Report, Verdict
from refjs.conform.scorecard import Result, scorecard_of
from refjs.conform.traces.builder import Case, TraceBuilder
from refjs.conform.traces.compare import Mismatch
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Request, Trace
from refjs.core.types.release_behaviour import DEFAULT
from refjs.search.confirmation import Counts, Side
from refjs.testing.peer import RefjsServer
from tests.conform.helpers import failure_of
from tests.support import toolchains

_FORMATS = ("json", "junit", "html", "markdown", "badge")


def _observe_purge(endpoint: str, body: Any, edit: Callable[[Any], object], *, kill: bool = True) -> Deviation:  # noqa: ANN401
    builder = TraceBuilder()
    builder.create(storage="file")
    builder.publish("%.a")
    builder.ask("STREAM.PURGE.%S")
    if kill:
        builder.restart(kill=True)
    builder.ask(endpoint, body)
    return failure_of(builder.trace(), lambda heard: edit(heard[0]["json"]))


def _return_purged_message(*, kill: bool = True) -> Deviation:
    return _observe_purge("STREAM.INFO.%S", None, lambda info: info["state"].update(messages=1), kill=kill)


def _fail_at(played: Trace, mismatch: Mismatch, counts: Counts | None = None) -> Deviation:
    ours, theirs = ({mismatch.lane: [{"json": {"seq": each}}]} for each in (mismatch.ours, mismatch.theirs))
    finding = TraceDeviation(played, mismatch, ours, theirs, counts=counts)
    return failures.failures_from_trace_deviation(finding, Case("", "", (), played))[0]


def test_bug_that_three_requests_show_is_one_finding_with_its_harm_as_headline() -> None:
    """Stream info, a get and a later sequence all show that the purge was undone."""
    found = _observe_purge("STREAM.MSG.GET.%S", {"seq": 1}, lambda got: (got.pop("error"), got.update(message={})))
    first_seq = _observe_purge("STREAM.INFO.%S", None, lambda info: info["state"].update(first_seq=1))
    [finding] = group_into_findings([first_seq, found, _return_purged_message()])
    assert (describe_harm(finding), finding.severity) == (
        "Purged messages return after the server is killed.",
        Severity.DATA,
    )


def test_another_harm_after_the_same_steps_is_another_finding() -> None:
    """A wrong setting does not follow from messages that return."""
    setting = _observe_purge("STREAM.INFO.%S", None, lambda info: info["config"].update(max_msgs=7))
    assert len(group_into_findings([setting, _return_purged_message()])) == 2


def test_crashes_with_one_stack_trace_are_one_finding_also_with_a_control() -> None:
    """A run with a control has no reproductions, and must group its crashes nevertheless."""
    traces = [
        Trace(steps=[Request(at=0, lane="a", subject=f"$JS.API.{each}")], end=0) for each in ("INFO", "STREAM.LIST")
    ]
    crashes = [failures.failure_from_crash(each, "", "panic\n\ngoroutine 7\nf(0xc01)") for each in traces]
    judged = evaluate_results(Results(control="old", failures=crashes), {}, [], lambda found, _: found, strict=False)
    assert [len(each.failures) for each in judged.new] == [2]


def test_difference_from_a_control_names_the_server_that_has_each_value() -> None:
    """The control sent 1 and the candidate sent 2. A probable fix is worded as the control's failure."""
    played, mismatch = Trace(steps=[Request(at=0, lane="a", subject="%.a")], end=0), Mismatch("a", "[0].json.seq", 1, 2)
    regression, fix = (_fail_at(played, mismatch, Counts(side, 7, 1, 8)) for side in (Side.CONTROL, Side.CANDIDATE))
    assert describe_finding(regression).endswith("was 2 in the response to a publish. On the control, it was 1.")
    assert "candidate did this in 7 of 8 plays, and the control in 1 of 8" in regression.describe_plays()
    assert describe_finding(fix).startswith("On the control, a stream uses wrong sequence numbers. `seq` was 1 ")
    assert "control did this in 7 of 8 plays, and the candidate in 1 of 8" in fix.describe_plays()


def _report_on(*verdicts: tuple[Verdict, str]) -> Report:
    [entry] = corpus.load_vectors([corpus.VECTORS / "basics" / "delivery.json"])
    outcomes = [Outcome(entry, verdict, reason) for verdict, reason in verdicts]
    return Report("it", corpus.Profile("1", DEFAULT.release, frozenset()), outcomes)


def test_vector_that_the_control_fails_too_is_not_called_excused() -> None:
    """No baseline is involved."""
    card = scorecard_of(_report_on((Verdict.PASSED, ""), (Verdict.EXPECTED, AS_CONTROL)), [])
    assert card.rows[0].result is Result.AS_CONTROL
    assert "In 1 of the failed vectors, the control fails in the same way." in card.as_markdown()


@pytest.mark.parametrize(
    ("traces", "flags", "is_failing", "verdict"),
    [(3, [], False, "inconclusive"), (300, ["--random-only"], False, "passed"), (300, [], True, "failed")],
)
def test_hunt_whose_vectors_all_pass_shows_its_verdict_and_no_full_score(  # noqa: PLR0913, PLR0917 (fixtures)
    traces: int,
    flags: list[str],
    is_failing: bool,  # noqa: FBT001
    verdict: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The vectors alone would give 1 of 1 levels and 100 %."""

    def hunt(self: Hunt, _seconds: float) -> None:
        self.results.url, self.results.verdicts = None, _report_on((Verdict.PASSED, ""))
        self.results.searches.append(Searched("without timers", 100, traces))
        self.results.failures += [_return_purged_message(kill=False)] if is_failing else []

    monkeypatch.setattr(Hunt, "run", hunt)
    main(["conform", "hunt", "nats://127.0.0.1:1", *flags, *(f"--{name}={tmp_path / name}" for name in _FORMATS)])
    texts = {"terminal": capsys.readouterr().out, **{name: (tmp_path / name).read_text() for name in _FORMATS}}
    reported = json.loads(texts.pop("json"))
    assert (reported["verdict"], reported["scorecard"]["percent"]) == (verdict, 99)
    for name, text in texts.items():
        assert f"{verdict.capitalize()}\\:" in text or f"{verdict.capitalize()}:" in text, name
        assert f"{traces} traces without timers" in text, name
        assert not any(each in text for each in ("100 %", "100%", "1 of 1 levels")), name
    root = ET.fromstring(texts["junit"])
    assert (root.get("errors"), root.get("failures")) == (str(int(verdict == "inconclusive")), str(int(is_failing)))
    assert all("." in each.attrib["classname"] for each in root.iter("testcase"))
    assert [each.get("message") for each in root.iter("failure")] == (
        ["Purged messages stay in the stream."] if is_failing else []
    )


@pytest.mark.parametrize("command", ["run", "hunt"])
def test_unreachable_server_gives_a_junit_file_with_an_error(command: str, tmp_path: Path) -> None:
    """The file replaces that of an earlier run, and has no password."""
    path = tmp_path / "verdicts.xml"
    path.write_text("old")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"nats://me:s3cret-word@127.0.0.1:{closed.getsockname()[1]}"
        assert main(["conform", command, url, "--junit", str(path), f"--markdown={tmp_path / 'md'}"]) == 3
    assert (tmp_path / "md").read_text().startswith("**Inconclusive.** No test ran. Cannot connect")
    assert (ET.parse(path).getroot().get("errors"), "s3cret" in path.read_text()) == ("1", False)


def test_vector_whose_capture_is_not_an_identifier_is_refused(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """No later step could refer to such a name."""
    steps = [{"op": "connect"}, {"op": "request", "subject": "a", "expect": {"text": {"$as": "marker(); name"}}}]
    path = tmp_path / "v.json"
    path.write_text(json.dumps({"id": "PRO-OPS-008/9", "title": "t", "requirements": ["PRO-OPS-008"], "steps": steps}))
    assert main(["conform", "validate", str(path)]) == 2
    assert "$as: the name must be" in capsys.readouterr().err


def test_text_of_a_vector_stays_text_in_its_reproductions() -> None:
    """Quotes, line breaks and escape characters in a title, a name or a payload run no code."""
    text = "'\"\n\x1b[2J$(marker); marker() #"
    steps = [
        {"op": "connect"},
        {"op": "sub", "sub": text, "subject": text},
        {"op": "request", "subject": "a", "text": text},
    ]
    test = vector.build_vector_from_json({"id": "A/1", "title": text, "requirements": ["A"], "steps": steps})
    failure = Deviation(rules=[], title=text, test=test, lane="steps[2]", place="(request)", expected=text, came=text)
    program = write_scripts(replace(failure, severity=Severity.SECURITY), None).reproduction
    nodes = list(ast.walk(ast.parse(program)))
    assert text in [each.value for each in nodes if isinstance(each, ast.Constant)]
    assert {each.id for each in nodes if isinstance(each, ast.Name)} == {"TEST", "SystemExit", "reproduce"}
    assert "\x1b" not in program


def _hunt_with_results(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, *found: Deviation) -> dict[str, str]:
    """Return the reports of a gate that has found these failures."""
    monkeypatch.setattr(Hunt, "run", lambda self, _: self.results.failures.extend(found))
    monkeypatch.setattr(
        "refjs.conform.hunting.command.examine_control",
        lambda results, _: setattr(results, "control_version", "2.99.1"),
    )
    (tmp_path / "known").write_text('{"fixed-long-ago": ""}')
    names = ("markdown", "html", "json", "junit")
    flags = [f"--{name}={tmp_path / name}" for name in names]
    assert main(["conform", "hunt", "--start=new", "--control=old", f"--baseline={tmp_path / 'known'}", *flags]) == 1
    return {name: (tmp_path / name).read_text() for name in names}


def test_markdown_report_has_each_finding_with_steps_and_a_short_reproduction(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The summary of a CI job is all that the author of a pull request sees."""
    played = Trace(steps=[Request(at=0, lane="a", subject="$JS.API.STREAM.LIST", json={"offset": -1})], end=0)
    crash = failures.failure_from_crash(played, "", "The process exited with code 2.\npanic: ```\n<img>")
    texts = _hunt_with_results(monkeypatch, tmp_path, crash, _return_purged_message())
    markdown = texts["markdown"]
    assert "#### 1. The server crashed after STREAM.LIST with offset -1." in markdown
    assert "#### 2. Purged messages return after the server is killed." in markdown
    assert "  4. Kill the server and start it again." in markdown
    assert "````text\nThe process exited with code 2.\npanic: ```\n<img>\n````" in markdown
    for finding in json.loads(texts["json"])["deviations"]:
        assert list(finding["scripts"]) == ["commands", "reproduction"]
        for script in finding["scripts"].values():
            assert script in markdown
            assert 0 < script.count("\n") < 25
    assert texts["html"].count("<button class=copy>") == 4


def test_every_report_names_the_control_and_the_unmatched_baseline_entries(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """JUnit has no place for baseline entries."""
    texts = _hunt_with_results(monkeypatch, tmp_path, _return_purged_message())
    reported = json.loads(texts.pop("json"))
    assert (reported["control"], reported["control_version"]) == ("old", "2.99.1")
    assert all("The control was old, version 2.99.1." in text for text in texts.values())
    assert reported["unmatched"] == ["fixed-long-ago"]
    assert all("fixed-long-ago" in texts[name] for name in ("markdown", "html"))


def _fail_known_trace(name: str) -> Deviation:
    known = next(each for each in load_known_differences() if each.id == name)
    lane, place, ours, theirs = known.symptoms[0]
    return Deviation(
        rules=[],
        title="",
        trace=known.trace,
        earlier=known.trace.steps,
        lane=lane,
        place=place,
        expected=ours,
        came=theirs,
    )


@pytest.mark.long
@pytest.mark.peer("2.15.4")
@pytest.mark.needs("go")
def test_commands_with_a_kill_print_the_wrong_value(nats_server_binary: Path, tmp_path: Path) -> None:
    """The last response has the value that the script's comment names."""
    (tmp_path / "nats-server").symlink_to(nats_server_binary)
    (tmp_path / "nats").symlink_to(toolchains.nats_command())
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    environment = {
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "PORT": str(port),
        "HOME": str(tmp_path),
        "TMPDIR": str(tmp_path),
    }
    script = write_scripts(_fail_known_trace("sealed-markers"), None).commands
    ran = subprocess.run(["sh", "-c", script], env=environment, capture_output=True, text=True, timeout=60, check=True)
    assert "`config.deny_purge` was false" in script
    assert '"deny_purge":false' in ran.stdout.strip().splitlines()[-1]


@pytest.mark.interop
def test_nats_commands_refuse_an_account_with_streams(tmp_path: Path) -> None:
    """The user's server has the port on which the script wants to start its own, and a stream on its subjects."""
    (tmp_path / "nats").symlink_to(toolchains.nats_command())
    (tmp_path / "nats-server").symlink_to("/bin/false")
    script = write_scripts(_fail_known_trace("sealed-markers"), None).commands
    with RefjsServer() as server:
        nats = [str(tmp_path / "nats"), "--no-context", "--server", server.url]
        subprocess.run([*nats, "stream", "add", "USER", "--subjects=bug_report.>", "--defaults"], check=True)
        environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "PORT": str(server.port), "TMPDIR": str(tmp_path)}
        ran = subprocess.run(["sh", "-c", script], env=environment, capture_output=True, text=True, check=False)
    assert (ran.returncode, ran.stdout.startswith("The account has streams")) == (3, True)
