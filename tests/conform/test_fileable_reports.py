"""A maintainer can file a report as it is: it names the harm, gives the verdict, and reproduces without refjs."""

from __future__ import annotations

import json
import os
import shlex
import socket
import subprocess
import sys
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
from refjs.conform.reports.scripts import other_forms
from refjs.conform.reports.steps import describe_steps_to_failure
from refjs.conform.running.run import AS_CONTROL, Outcome, Report, Verdict
from refjs.conform.scorecard import Result, scorecard_of
from refjs.conform.traces.builder import Case, TraceBuilder
from refjs.conform.traces.compare import Mismatch
from refjs.conform.traces.run import TraceDeviation
from refjs.conform.traces.trace import Disrupt, FormCluster, Operate, Request, Trace
from refjs.core.types.profile import DEFAULT
from refjs.search.confirmation import Counts, Side
from refjs.testing import InProcessServer
from tests.conform.foreign import HARMFUL, Proxy
from tests.conform.helpers import disguised, failure_of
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


def _run_program(source: str, argument: str) -> tuple[int, str]:
    """Run a program without site-packages, so that it cannot import refjs."""
    command = [sys.executable, "-I", "-S", "-c", source, argument]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=200, check=False)
    assert "Traceback" not in ran.stderr
    return ran.returncode, ran.stdout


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
        assert main(["conform", command, url, "--junit", str(path)]) == 3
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
    program = other_forms(replace(failure, severity=Severity.SECURITY), DEFAULT).program
    main_code = next(each for each in compile(program, "", "exec").co_consts if getattr(each, "co_name", "") == "main")
    assert (text in main_code.co_consts, "marker" in main_code.co_names, "\x1b" in program) == (True, False, False)


def test_program_for_a_vector_exits_with_1_only_on_the_faulty_server() -> None:
    """It needs neither refjs nor a client library, and deletes its stream."""
    [failure] = failures.of_vectors(disguised(["STR-DUP-001/1"], HARMFUL["duplicates not flagged"]), {})[:1]
    program = other_forms(failure, DEFAULT).program
    with InProcessServer() as server, Proxy(server.url, HARMFUL["duplicates not flagged"]) as faulty:
        results = [_run_program(program, each.url) for each in (faulty, server)]
    assert [code for code, _ in results] == [1, 0]
    assert "duplicate\n    got:      'nothing'\n    expected: True" in results[0][1]
    assert _run_program(program, server.url)[0] == 3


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
@pytest.mark.parametrize("name", ["sealed-markers", "mirror-skips-before-refusal"])
def test_program_with_a_kill_or_a_set_up_exits_with_1_only_on_nats_server(name: str, nats_server_binary: Path) -> None:
    """The program starts each server itself."""
    program = other_forms(_fail_known_trace(name), DEFAULT).program
    commands = shlex.quote(str(nats_server_binary)), f"{shlex.quote(sys.executable)} -m refjs serve"
    assert [_run_program(program, each)[0] for each in commands] == [1, 0]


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
    script = other_forms(_fail_known_trace("sealed-markers"), DEFAULT).commands
    ran = subprocess.run(["sh", "-c", script], env=environment, capture_output=True, text=True, timeout=60, check=True)
    assert "`config.deny_purge` was false" in script
    assert '"deny_purge":false' in ran.stdout.strip().splitlines()[-1]


@pytest.mark.slow
@pytest.mark.peer("2.15.4")
def test_program_for_a_cluster_performs_the_steps_that_the_report_names(nats_server_binary: Path) -> None:
    """The finding expects the leader n2 after n2 was killed, so a correct cluster shows the difference."""
    create = Request(at=0, lane="a", subject="$JS.API.STREAM.CREATE.%S", json={"name": "%S", "num_replicas": 3})
    lead = Operate(at=0, lane="b", action="lead", stream="%S", server="n2")
    info = Request(at=0, lane="i", subject="$JS.API.STREAM.INFO.%S")
    codes = []
    for faults in ([], [Disrupt(at=0, lane="c", fault="kill", server="n2")]):
        played = Trace(steps=[FormCluster(at=0), create, lead, *faults, info], end=0)
        failure = Deviation(rules=[], title="", trace=played, lane="i", place="[0].json.cluster.leader", expected="n2")
        codes.append(_run_program(other_forms(failure, DEFAULT).program, shlex.quote(str(nats_server_binary)))[0])
    assert codes == [0, 1]
    assert describe_steps_to_failure(failure)[2:4] == ["Make n2 the leader of stream S.", "Kill n2."]
