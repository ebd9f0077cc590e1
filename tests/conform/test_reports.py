"""What the reports say, and what happens if the server or the oracle itself breaks."""

import ast
import json
import re
import socket
import socketserver
import subprocess
import sys
import threading
from contextlib import suppress
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from refjs.cli.main import main
from refjs.conform import corpus, reproduce
from refjs.conform.connections.inprocess import EPOCH, BrokerLink, new_broker
from refjs.conform.connections.link import CANNOT_CONNECT, Arrival, Link
from refjs.conform.deviation import Deviation
from refjs.conform.hunting.cases import Need
from refjs.conform.hunting.hunt import Hunt
from refjs.conform.hunting.messages import Done, Message, Search, Stopped
from refjs.conform.hunting.scheduler import Scheduler
from refjs.conform.hunting.search import Searcher
from refjs.conform.language import vector
from refjs.conform.reports import failures, output, rules, scripts
from refjs.conform.reports.report import truncate_rule_text
from refjs.conform.reports.steps import describe_steps_to_failure
from refjs.conform.reports.terminal import list_details
from refjs.conform.running.interpreter import Failure, VectorRun
from refjs.conform.traces.play import play
from refjs.conform.traces.player import LOST
from refjs.conform.traces.trace import Request, Restart, Trace
from refjs.core.types.release_behaviour import DEFAULT
from refjs.support.exit_codes import Exit
from refjs.support.internal_error import InternalError
from refjs.testing import InProcessServer
from tests.conform import evening_server
from tests.conform.foreign import HARMFUL, HARMLESS, Change, Proxy, replacing
from tests.conform.helpers import disguised, failure_of
from tests.support.stream_scenario import Scenario

_ENDING = f"{sys.executable} -m tests.hunting.ending_server {{port}}"


def _run(tmp_path: Path, *words: str) -> tuple[int, dict[str, Any]]:
    """Run ``refjs conform``, and return its exit code and its JSON report."""
    code = main(["conform", *words, "--json", str(tmp_path / "report.json"), "--html", str(tmp_path / "report.html")])
    return code, json.loads((tmp_path / "report.json").read_text())


def _test_in(program: str) -> dict[str, Any]:
    """Return the value that a reproduction program passes to ``reproduce``."""
    [test] = [ast.literal_eval(node.value) for node in ast.parse(program).body if isinstance(node, ast.Assign)]
    return dict(test)


def _too_many_kept() -> Deviation:
    script = Scenario(max_msgs=1)
    script.publish(3)
    script.api("STREAM.INFO.%S")
    return failure_of(script.trace(), lambda heard: heard[0]["json"]["state"].update(messages=2))


def test_reproductions_preserve_special_characters_in_payloads() -> None:
    """A reproduction has the payload of the trace, whatever characters are in it."""
    script = Scenario()
    text = """'a' "b" {c} {{d}} <e> \\ \n \u2028"""
    script.publish(text=text)
    script.api("STREAM.MSG.GET.%S", {"seq": 1})
    failure = failure_of(script.trace(), lambda heard: heard[0]["json"]["message"].update(seq=2))
    assert _test_in(scripts.reproduction_script(failure, None))["trace"]["steps"][1]["text"] == text


@pytest.mark.long
def test_generated_repro_script_exits_one_only_on_the_faulty_server(tmp_path: Path) -> None:
    """The program also prints the actual value next to the expected one."""
    file = tmp_path / "shown.py"
    file.write_text(scripts.reproduction_script(_too_many_kept(), None))
    with evening_server.running() as faulty, InProcessServer() as correct:
        ran = [
            subprocess.run([sys.executable, file, each.url], capture_output=True, timeout=60, check=False)
            for each in (faulty, correct)
        ]
    assert [each.returncode for each in ran] == [1, 0]
    assert "`state.messages` was 2 in the response to STREAM.INFO. It should have been 1." in ran[0].stdout.decode()


def test_reproduction_exit_code_identifies_its_own_symptom() -> None:
    """It exits with 1 for that symptom, with 0 on a correct server, and with 2 for another difference."""
    script = Scenario()
    for lane in ("first", "second"):
        script._builder.request(lane, "%.a", "x", {"Nats-Msg-Id": "1"})
    unflagged = failure_of(script.trace(), lambda heard: heard[0]["json"].pop("duplicate"))
    other = failure_of(script.trace(), lambda heard: heard[0]["json"].update(seq=2))
    tests = [_test_in(scripts.reproduction_script(each, None)) for each in (unflagged, other)]
    with (
        InProcessServer() as server,
        Proxy(server.url, HARMFUL["duplicates not flagged"], HARMLESS["wording"]) as faulty,
    ):
        assert [reproduce(test, [faulty.url]) for test in tests] == [1, 2]
        assert reproduce(tests[0], [server.url]) == 0
    assert reproduce(tests[0], [faulty.url]) == 3


def test_a_finding_is_reproduced_before_it_is_reported(tmp_path: Path) -> None:
    """Its program exits with 1 on the faulty server and with 0 on a correct one."""
    with InProcessServer() as server, Proxy(server.url, HARMFUL["duplicates not flagged"]) as faulty:
        code, report = _run(tmp_path, "run", faulty.url, "--vector", "STR-DUP-001/1")
        [finding] = report["deviations"]
        (tmp_path / "program.py").write_text(finding["scripts"]["reproduction"])
        ran = subprocess.run([sys.executable, tmp_path / "program.py", faulty.url], timeout=120, check=False)
        assert reproduce(_test_in(finding["scripts"]["reproduction"]), [server.url]) == 0
    assert (code, finding["reproduced"], ran.returncode) == (1, True, 1)


def test_unreproducible_failure_is_listed_as_unconfirmed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A failure that does not repeat still fails the run, but is not presented as a reproducible bug."""
    once = failures.of_vectors(disguised(["STR-DUP-001/1"], HARMFUL["duplicates not flagged"]), {})
    monkeypatch.setattr(failures, "of_vectors", lambda *_: once)
    code, report = _run(tmp_path, "run", "in-process", "--vector", "STR-DUP-001/1")
    assert (code, report["deviations"], [each["reproduced"] for each in report["unconfirmed"]]) == (1, [], [False])


def test_every_built_in_vector_can_be_embedded_in_a_reproduction() -> None:
    """Converting a vector back to JSON loses nothing."""
    for entry in corpus.load_vectors():
        test = scripts.reproduce_call_argument(Deviation(rules=[], title="", test=entry.vector), None)
        assert test is not None
        assert vector.build_vector_from_json(json.loads(json.dumps(test["vector"]))) == entry.vector


def test_vector_steps_are_described_in_plain_words() -> None:
    """The descriptions include reply subjects and literal lines, and have no placeholders or repeated sentences."""
    publish = {"op": "pub", "subject": "{{u}}.a", "text": "x"}
    steps = [
        {"op": "repeat", "times": 3, "steps": [{**publish, "text": "m{{i}}"}]},
        *[{**publish, "reply": "{{u}}-in"}] * 2,
        {"op": "recv", "line": {"$regex": r"-ERR '\$JS\.API'"}},
    ]
    test = vector.build_vector_from_json(
        {"id": "STR-API-001/1", "title": "t", "requirements": ["STR-API-001"], "steps": steps}
    )
    assert describe_steps_to_failure(Deviation(rules=[], title="", test=test)) == [
        "For i from 1 to 3: publish `m<i>` to test.a.",
        "Publish `x` to test.a, with the reply subject in (2 times).",
        "Expect `-ERR '$JS.API'`.",
    ]


def test_a_cluster_vector_has_a_reproduction() -> None:
    """The program needs a start command."""
    test = next(entry.vector for entry in corpus.load_vectors() if entry.vector.servers)
    failure = Deviation(rules=[], title="", test=test, lane="steps[2]")
    assert "--start" in scripts.reproduction_script(failure, None)


@pytest.mark.long
def test_a_crash_is_reported_with_the_log(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The report names the last request and shows the panic text, without the secrets of the start command."""
    steps = [{"op": "connect"}, {"op": "request", "subject": "$JS.API.INFO"}]
    described = {"id": "STR-API-001/1", "title": "INFO", "requirements": ["STR-API-001"], "steps": steps}
    (tmp_path / "v.json").write_text(json.dumps(described))
    code, report = _run(
        tmp_path, "run", "--start", f"env TOKEN=hunter2hunter2 {_ENDING}", "--file", str(tmp_path / "v.json")
    )
    [crash] = report["deviations"]
    assert (code, crash["fatal"], crash["sentence"]) == (1, True, "The server crashed after INFO.")
    assert crash["log"] == "The process exited with code 1.\npanic: asked for INFO with [REDACTED]"
    assert "panic: asked for INFO" in capsys.readouterr().out
    assert "panic: asked for INFO" in (tmp_path / "report.html").read_text()


@pytest.mark.long
@pytest.mark.parametrize("subject", ["INFO", "STREAM.LIST"])
def test_a_crash_without_a_known_trace_has_a_reproduction(
    subject: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The reproduction runs all the traces that were in progress. The run fails even if the crash does not repeat."""
    running = [
        Trace(steps=[Request(at=0, lane="a", subject=f"$JS.API.{each}")], end=9) for each in ("STREAM.NAMES", subject)
    ]

    def hunt(self: Hunt, _seconds: float) -> None:
        self.results.failures.append(
            failures.failure_from_crash(None, "", "The process exited with code 1.", suspects=running)
        )

    monkeypatch.setattr(Hunt, "run", hunt)
    code, report = _run(tmp_path, "hunt", "--start", _ENDING)
    [crash] = report["deviations"]
    assert (code, crash["reproduced"]) == (1, subject == "INFO")
    assert crash["sentence"].startswith("The server crashed while it served 2 traces.")
    with InProcessServer() as correct:
        assert reproduce(_test_in(crash["scripts"]["reproduction"]), [correct.url]) == 0


def test_failure_to_start_is_not_reported_as_a_crash() -> None:
    """The search says that it could not run."""
    sent: list[Message] = []
    Searcher(Search(Need.NOTHING, "", "false {port}", DEFAULT.release, 1, 1.0), sent.append).run()
    assert [type(each) for each in sent] == [Stopped, Done]


def test_a_search_reports_an_internal_error_and_continues(monkeypatch: pytest.MonkeyPatch) -> None:
    """Only the running traces are lost."""
    turns: list[None] = []

    def run(*_: object) -> None:
        turns.append(None)
        if len(turns) == 1:
            raise KeyError("9")

    monkeypatch.setattr(Scheduler, "run", run)
    sent: list[Message] = []
    Searcher(Search(Need.RESTARTS, "nats://127.0.0.1:1", "", DEFAULT.release, 1, 60.0), sent.append).run()
    assert ([type(each) for each in sent], len(turns)) == ([InternalError, Done], 2)
    assert str(sent[0]) == "refjs had an internal error while searching with restarts (KeyError: '9')."


@pytest.mark.parametrize(("overtime", "turns"), [(0.0, []), (60.0, [([], False)])])
def test_search_in_overtime_continues_its_tasks_and_starts_no_new_trace(
    monkeypatch: pytest.MonkeyPatch, overtime: float, turns: list[object]
) -> None:
    """The budget has ended before the search begins."""
    seen: list[object] = []
    monkeypatch.setattr(Scheduler, "run", lambda _, tasks, is_over, *_rest: seen.append((list(tasks), is_over())))
    task = Search(Need.RESTARTS, "nats://127.0.0.1:1", "", DEFAULT.release, 1, -1.0, overtime=overtime)
    Searcher(task, lambda _: None).run()
    assert seen == turns


def test_a_trace_may_lose_its_connection_while_it_waits_for_a_restart() -> None:
    """The other traces of the batch continue."""
    inner = BrokerLink(new_broker())
    dropped: list[str] = []

    class Dropping(Link):
        open, send, close, now = inner.open, inner.send, inner.close, inner.now

        def arrivals(self, until: int) -> list[Arrival]:
            if not dropped and inner.now() > EPOCH + 200_000_000:
                dropped.append("a")
                return [Arrival("a", None)]
            return inner.arrivals(min(until, inner.now() + 10_000_000))

    traces = [Trace(steps=[Restart(at=at)], end=600) for at in (0, 500)]
    first, second = play(Dropping(), traces, ["a", "b"], restart=lambda _: None)
    assert (first.errors, second.errors) == ([LOST], [])


@pytest.mark.parametrize("broken", ["write_scripts", "print_findings"])
def test_internal_error_while_reporting_still_writes_the_reports(
    tmp_path: Path, broken: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The files are written, every report mentions the error, and the exit code is not that of a finding."""

    def hunt(self: Hunt, _seconds: float) -> None:
        self.results.url = None
        self.results.failures.append(_too_many_kept())
        raise ValueError("in the hunt")

    monkeypatch.setattr(Hunt, "run", hunt)
    monkeypatch.setattr(output, broken, lambda *_, **__: 1 // 0)
    code, report = _run(tmp_path, "hunt", "nats://127.0.0.1:1")
    assert (code, len(report["deviations"]), len(report["internal_errors"])) == (Exit.INTERNAL_ERROR, 1, 2)
    assert bool(report["deviations"][0]["scripts"]["reproduction"]) == (broken == "print_findings")
    for text in (capsys.readouterr().out, (tmp_path / "report.html").read_text()):
        assert "internal error while hunting (ValueError: in the hunt)" in text
        assert "ZeroDivisionError" in text
        assert "Traceback" not in text


def test_cosmetic_difference_fails_the_run_only_with_strict(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Without ``--strict``, the difference is counted in one line and listed separately in the JSON report."""
    with InProcessServer() as server, Proxy(server.url, HARMLESS["wording"]) as foreign:
        words = ["run", foreign.url, "--vector", "CON-API-004/1"]
        code, report = _run(tmp_path, *words)
        assert (code, report["deviations"], len(report["imitation"]), report["counts"]["deviates"]) == (0, [], 1, 1)
        assert "in 1 way that no official client acts on" in capsys.readouterr().out
        code, report = _run(tmp_path, *words, "--strict")
    assert (code, [each["severity"] for each in report["deviations"]], report["counts"]["failed"]) == (
        1,
        ["imitation"],
        1,
    )


def test_html_report_has_filters_and_lists_skipped_vectors(tmp_path: Path) -> None:
    """Each finding has a level, a severity and a cause, and each of those has a filter button and a CSS rule."""
    changes = HARMFUL["duplicates not flagged"], HARMFUL["no max_payload"], HARMLESS["another INFO"]
    chosen = [f"--vector={each}" for each in ("STR-DUP-001/1", "PRO-INF-001/1", "CLU-PUB-004/2")]
    with InProcessServer() as server, Proxy(server.url, *changes) as faulty:
        _run(tmp_path, "run", faulty.url, *chosen)
    page = (tmp_path / "report.html").read_text()
    assert re.findall("<section><h2>(.*)</h2>", page)[:2] == ["Core", "Streams"]
    for classes in re.findall('class="finding (.*?)"', page):
        assert [name.partition("-")[0] for name in classes.split()] == ["level", "severity", "cause"]
        assert all(f"id={name}>" in page and f"#{name}:checked" in page for name in classes.split())
    assert "<li>1 vector needing --start with {config}." in page
    assert page.count("<script") == 1, "only the copy buttons have a script"


@pytest.mark.long
def test_report_on_a_naive_server_gives_rules_and_steps(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Each mistake is reported with its rule, its steps and its settings."""
    chosen = [f"--vector={rule}/[0-9]" for rule in ("STR-LIM-001", "STR-PRG-004", "STR-INF-006")]
    with evening_server.running() as server:
        code, report = _run(tmp_path, "run", server.url, *chosen, "--verbose")
    reported = capsys.readouterr().out
    assert code == 1
    assert (
        "STREAM.INFO failed with 404 stream not found. It should have failed with 10059 stream not found." in reported
    )
    assert re.search(r"\d\. Purge stream S with seq \d\.", reported)
    assert all(each["reproduced"] for each in report["deviations"])
    assert "<b>STR-LIM-001</b>" in (tmp_path / "report.html").read_text()
    quoted = re.findall(r"^  rule +([A-Z0-9-]+)[^:]*: (.*)$", reported, re.MULTILINE)
    assert [text for _, text in quoted] == [rules.rule_text(rule) for rule, _ in quoted]
    assert any(truncate_rule_text(text) != text for _, text in quoted), "--verbose must quote a long rule in full"


def test_entries_that_match_no_failure_are_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A baseline with the IDs of 0.2.0 opens and excuses nothing. The report names those IDs, and no current one."""
    old, file = json.loads(Path(__file__).with_name("baseline_0_2.json").read_text()), tmp_path / "known.json"
    words = ["conform", "run", "in-process", "--vector", "streams/create_unknown_field*", "--release", "2.11"]
    assert main([*words, "--write-baseline", str(file)]) == 1
    current = json.loads(file.read_text())
    for entries, code in ((old, 1), (current | old, 0)):
        file.write_text(json.dumps(entries))
        assert main([*words, "--baseline", str(file)]) == code
        named = capsys.readouterr().out.partition("match no failure of this run: ")[2].partition("\n")[0]
        assert named == f"{', '.join(list(old)[:5])}, and {len(old) - 5} more that --verbose lists."


@pytest.mark.parametrize(
    ("said", "sentence"),
    [
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "is not a NATS server"),
        (b"INFO " + b"x" * 3_000_000, "more than 1 MiB"),
        (b"INFO {nonsense\r\n", "is not a NATS server"),
    ],
    ids=["another protocol", "too much", "no JSON"],
)
def test_target_that_is_not_a_nats_server_exits_three(
    said: bytes, sentence: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """A target whose greeting is not a valid INFO ends the run with a clear error, however much it sends."""

    class Liar(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with suppress(OSError):
                self.request.sendall(said)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Liar) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        assert main(["conform", "run", f"nats://127.0.0.1:{server.server_address[1]}"]) == 3
        server.shutdown()
    assert sentence in capsys.readouterr().err


def test_vectors_are_not_run_after_the_server_disappears(capsys: pytest.CaptureFixture[str]) -> None:
    """Once the server is gone, the remaining vectors are counted in one sentence and do not fail."""
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def greet_until_the_first_vector() -> None:
            for is_last in (False, False, True):  # Two connections check the user's streams, and one the version.
                conn, _ = listener.accept()
                if is_last:
                    listener.close()
                with conn:
                    conn.sendall(b'INFO {"server_id":"X","version":"0.0.1","max_payload":1048576,"jetstream":true}\r\n')
                    conn.recv(1)

        url = f"nats://127.0.0.1:{listener.getsockname()[1]}"
        threading.Thread(target=greet_until_the_first_vector, daemon=True).start()
        assert main(["conform", "run", url, "--release", "2.15", "--vector", "ERR-*/[0-9]", "--jobs", "1"]) == 3
    said = capsys.readouterr()
    assert f"vectors did not run. {CANNOT_CONNECT} 127.0.0.1" in said.err
    assert "DEVIATION" not in said.out


def test_interrupted_run_reports_the_vectors_that_have_finished(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The failure is a finding, the others count as not run, and the score and the verdict have the same total."""
    started, run_vector = count(), VectorRun.run

    def run_until_interrupted(self: VectorRun, test: vector.Vector) -> Failure | None:
        if next(started) == 3:
            raise KeyboardInterrupt
        return run_vector(self, test)

    monkeypatch.setattr(VectorRun, "run", run_until_interrupted)
    with InProcessServer() as server, Proxy(server.url, HARMFUL["duplicates not flagged"]) as faulty:
        code, report = _run(tmp_path, "run", faulty.url, "--vector", "STR-DUP-*/?", "--jobs", "1")
    said, counts = capsys.readouterr().out, report["counts"]
    assert (code, report["verdict"], bool(report["deviations"])) == (Exit.INTERRUPTED, "failed", True)
    [total] = set(re.findall(r"of (\d+) (?:applicable )?vectors", said))
    assert f"Passed {counts['passed']} of {total} applicable vectors so far." in said
    assert f"Examined {counts['passed'] + counts['failed']} of {total} vectors." in said
    assert "after the interruption" in said


def test_server_with_blocked_and_skipped_vectors_gets_one_total(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The rows of the scorecard add up to the number in the score and in the verdict."""
    with InProcessServer() as server, Proxy(server.url, Change(replacing(rb"\AHMSG ", b"XMSG "))) as faulty:
        _, report = _run(tmp_path, "run", faulty.url, "--level", "headers")
    said, rows = capsys.readouterr().out, report["scorecard"]["levels"]
    assert "relying on a failed vector" in said
    total = sum(row["passed"] + row["failed"] + row["not_run"] for row in rows)
    assert re.findall(r"of (\d+) (?:applicable )?vectors", said) == [str(total)] * 2


def test_different_requests_of_the_built_in_vectors_have_different_steps() -> None:
    """A description that two requests share omits something, such as a header block or a name in the body."""
    described: dict[str, object] = {}
    for entry in corpus.load_vectors():
        for step in entry.vector.flat_steps:
            if isinstance(step, vector.Request):
                bare = replace(step, on="c", expect=vector.Message(), eventually=None, text=step.text or None)
                [text] = describe_steps_to_failure(
                    Deviation(rules=[], title="", test=replace(entry.vector, steps=[bare]))
                )
                assert described.setdefault(text, bare) == bare, text


def test_steps_say_what_each_variable_holds() -> None:
    """No step of a built-in vector has a template, or a variable that no earlier step has introduced."""
    for entry in corpus.load_vectors():
        text = " ".join(describe_steps_to_failure(Deviation(rules=[], title="", test=entry.vector)))
        assert not re.search(r"\{\{\w+\}\}", text), entry.path
        for name in re.findall(r"<(\w+)>", text):
            assert re.search(rf"as <{name}>|[Ff]or {name} from", text), entry.path


def test_steps_of_a_trace_have_its_names_and_explain_its_placeholders() -> None:
    """The name in the body of the restore is the cause of a bug in nats-server 2.12.0."""
    steps = [
        Request(at=0, lane="r", subject="$JS.API.STREAM.RESTORE.%S", json={"config": {"name": "%T"}}),
        Request(at=1, lane="u", subject="$JS.API.STREAM.UPDATE.%S", json={"name": "%T"}),
        Request(at=2, lane="got", subject="$JS.API.STREAM.MSG.GET.%S", json={"seq": 1}),
        Request(at=3, subject="$JS.API.DIRECT.GET.%S", json={"start_time": "{time got}"}),
    ]
    assert describe_steps_to_failure(Deviation(rules=[], title="", trace=Trace(steps=steps, end=2003))) == [
        "Request $JS.API.STREAM.RESTORE.S with config.name T.",
        "Update stream S with name T.",
        "Get a message from stream S with seq 1, and note the message's time as <time got>.",
        "Send a direct get to stream S with start_time <time got>, without a reply subject.",
        "Wait 2000 ms.",
    ]


@pytest.mark.parametrize(
    ("fields", "sides"),
    [
        ({"error": {"err_code": 10077}}, ("a response without an error", '{"error": {"err_code": 10077}}')),
        ({"duplicate": True}, ("no duplicate", '{"duplicate": true}')),
    ],
)
def test_expected_success_or_absence_is_put_in_words(fields: dict[str, Any], sides: tuple[str, str]) -> None:
    """The pattern for both is an empty object."""
    details = dict(
        list_details(Deviation(rules=[], title="", place="[0].json", expected={}, came=fields), verbose=True)
    )
    assert (*details["expected"], *details["got"]) == sides


@pytest.mark.long
def test_vector_that_crashes_the_candidate_is_reported_as_a_crash_also_with_a_control(tmp_path: Path) -> None:
    """The comparison of the two servers sees only a closed connection."""
    steps = [{"op": "connect"}, {"op": "request", "subject": "$JS.API.INFO"}]
    described = {"id": "STR-API-001/1", "title": "INFO", "requirements": ["STR-API-001"], "steps": steps}
    (tmp_path / "v.json").write_text(json.dumps(described))
    control = f"{sys.executable} -m refjs serve -a 127.0.0.1 -js -p {{port}} -sd {{store}}"
    _, report = _run(
        tmp_path,
        "run",
        "--start",
        f"env TOKEN=hunter2hunter2 {_ENDING}",
        "--control",
        control,
        "--file",
        str(tmp_path / "v.json"),
    )
    assert [each["headline"] for each in report["deviations"]] == ["The server crashed after INFO."]
    assert report["control_version"] == DEFAULT.release
