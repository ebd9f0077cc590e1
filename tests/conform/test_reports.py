"""Reports of deviations: what they say, and what they are called."""

from __future__ import annotations

import argparse
import ast
import io
import json
import socket
import socketserver
import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
import pytest
from rich.console import Console

from refjs.cli.main import main
from refjs.conform import corpus
from refjs.conform.deviation import Deviation
from refjs.conform.link import CANNOT_CONNECT
from refjs.conform.matching import Json
from refjs.conform.reports.as_program import program_of
from refjs.conform.reports.as_vector import as_vector
from refjs.conform.reports.as_wire import wire_of
from refjs.conform.reports.attribution import ORIGINAL_PHRASES, rules_for
from refjs.conform.reports.baseline import with_current_ids
from refjs.conform.reports.output import add_report_flags, print_deviation, write_reports
from refjs.conform.reports.summary import identity, sentence
from tests.conform import evening_server
from tests.support.stream_scenario import Scenario

REFUSED: Final = {"type": "t", "error": {"err_code": 10059, "description": "no"}}


def _purged(position: str, expected: Json, actual: Json) -> Deviation:
    script = Scenario()
    script.publish(3)
    script.api("STREAM.PURGE.%S", {"keep": 1})
    script.api("STREAM.INFO.%S")
    trace = script.trace()
    lane = str(getattr(trace.steps[-1], "lane", ""))
    return Deviation(
        rules=["STR-PRG-006"],
        title="",
        trace=trace,
        lane=lane,
        place=position,
        expected=expected,
        came=actual,
        answer=[actual],
    )


PURGE: Final = _purged("[0].json.state.messages", 1, 3)


@pytest.mark.parametrize(
    ("deviation", "words"),
    [
        (PURGE, "In the STREAM.INFO response after STREAM.PURGE with keep 1, `state.messages` is 3 but should be 1."),
        (
            _purged(
                "[0].json",
                {"type": "t", "config": {}},
                {"type": "t", "error": {"err_code": 10059, "description": "no"}},
            ),
            "STREAM.INFO fails with 10059 no after STREAM.PURGE with keep 1, but it should succeed.",
        ),
    ],
)
def test_one_sentence_says_what_is_wrong(deviation: Deviation, words: str) -> None:
    """A deviation is told in a sentence: the request, what came, what should have come."""
    assert sentence(deviation) == words


def test_an_identity_outlives_a_run() -> None:
    """A deviation is called after its rule and what differs, not after names and numbers."""
    assert identity(PURGE) == "STR-PRG-006:STREAM.INFO:value:state.messages"


def test_scripts_keep_what_users_wrote() -> None:
    """A program and lines on the wire say what the trace says, whatever is in it."""
    script = Scenario()
    text = """'a' "b" {c} {{d}} <e> \\ \n \u2028"""
    script.publish(text=text)
    script.api("STREAM.MSG.GET.%S", {"seq": 1})
    lane = str(getattr(script.trace().steps[-1], "lane", ""))
    program = program_of(as_vector(script.trace(), checked={lane}))
    reported = [node.value for node in ast.walk(ast.parse(program)) if isinstance(node, ast.Constant)]
    assert text in reported or text.encode() in reported
    assert "<- MSG _INBOX." in wire_of(as_vector(script.trace()))


def test_a_program_says_what_a_server_does_otherwise(tmp_path: Path) -> None:
    """A deviation's program prints what came beside what should have come."""
    script = Scenario(max_msgs=1)
    script.publish(3)
    script.api("STREAM.INFO.%S")
    lane = str(getattr(script.trace().steps[-1], "lane", ""))
    file = tmp_path / "shown.py"
    file.write_text(program_of(as_vector(script.trace(), checked={lane})))
    with evening_server.running() as server:
        ran = subprocess.run([sys.executable, str(file), server.url], capture_output=True, timeout=60, check=True)
    assert "state.messages\n    got:      2\n    expected: 1" in ran.stdout.decode()


@pytest.mark.long
def test_the_author_of_a_server_reads_what_to_do(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """What a server does wrong is told once, with its rule, and what it does not have in one line."""
    page = tmp_path / "report.html"
    chosen = [word for rule in ("STR-LIM-001", "STR-PRG-004", "STR-INF-006") for word in ("--vector", f"{rule}/[0-9]")]
    with evening_server.running() as server:
        assert main(["conform", "run", server.url, *chosen, "--html", str(page)]) == 1
    reported = capsys.readouterr().out
    assert "STREAM.INFO fails with 404 stream not found, but the error should be 10059 stream not found." in reported
    assert ", `purged` is" in reported
    assert "<script" not in page.read_text()
    assert "<b>STR-LIM-001</b>" in page.read_text()


def test_a_rule_is_found_by_what_a_script_speaks_of() -> None:
    """The rule of a purge that keeps messages comes first for a server that keeps too many."""
    assert PURGE.trace is not None
    assert rules_for(PURGE.trace, PURGE.lane, PURGE.place, 1, 3)[0] == "STR-PRG-006"


def test_a_baseline_survives_a_new_ranking_of_the_rules() -> None:
    """An entry without an exact match excuses one deviation for which its rule is still a candidate."""
    excused = {identity(PURGE): "known"}
    reranked, second, unrelated = (
        msgspec.structs.replace(PURGE, rules=rules)
        for rules in (["STR-PRG-001", "STR-PRG-006"], ["STR-PRG-002", "STR-PRG-006"], ["STR-LIM-001"])
    )
    assert with_current_ids(excused, [unrelated, reranked, second]) == {**excused, identity(reranked): "known"}
    assert with_current_ids(excused, [reranked, PURGE]) == excused


@pytest.mark.long
def test_a_baseline_from_release_0_2_excuses_the_same_deviations(tmp_path: Path) -> None:
    """The deviation IDs equal those that release 0.2.0 wrote for this server, despite the reworded catalogue."""
    stored, written = Path(__file__).with_name("baseline_0_2.json"), tmp_path / "written.json"
    globs = [*(f"STR-{group}-*/[0-9]" for group in ("BAT", "CRT", "CFG", "PRG")), "STR-FST-012/1"]
    flags = ["--baseline", str(stored), "--write-baseline", str(written), *(f"--vector={glob}" for glob in globs)]
    # This server accepts overlapping subjects, so in parallel one vector's stream could answer another's publish.
    with evening_server.running() as server:
        assert main(["conform", "run", server.url, "--jobs", "1", *flags]) == 0
    assert json.loads(written.read_text()) == json.loads(stored.read_text())


def test_the_ranking_knows_the_current_failure_messages() -> None:
    """If a failure message is reworded again, its entry in ``ORIGINAL_PHRASES`` must be updated to keep IDs stable."""
    files = ("interpreter.py", "matching.py", "link.py", "reports/differences.py")
    source = "".join((corpus.VECTORS.parent / name).read_text(encoding="utf-8") for name in files)
    assert [phrase for phrase in ORIGINAL_PHRASES if f'"{phrase}' not in source] == []


def test_only_what_is_new_fails(tmp_path: Path) -> None:
    """What a written baseline names fails no later run."""
    parser = argparse.ArgumentParser()
    add_report_flags(parser)
    console = Console(file=io.StringIO())
    kept = str(tmp_path / "known.json")
    print_deviation(console, PURGE)
    assert write_reports(parser.parse_args(["--write-baseline", kept]), [PURGE], target="it", console=console) == 1
    reported = str(tmp_path / "told.json")
    args = parser.parse_args(["--baseline", kept, "--json", reported])
    assert write_reports(args, [PURGE], target="it", console=console) == 0
    [deviation] = json.loads(Path(reported).read_text())["deviations"]
    assert deviation["excused"] == deviation["sentence"] == sentence(PURGE)


@pytest.mark.parametrize(
    ("said", "sentence"),
    [
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "is not a NATS server"),
        (b"INFO " + b"x" * 3_000_000, "more than 1 MiB"),
        (b"INFO {nonsense\r\n", "is not a NATS server"),
    ],
    ids=["another protocol", "too much", "no JSON"],
)
def test_what_is_no_nats_server_gets_a_sentence(said: bytes, sentence: str, capsys: pytest.CaptureFixture[str]) -> None:
    """A target that greets with anything else ends the run in a sentence, whatever and however much it says."""

    class Liar(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with suppress(OSError):
                self.request.sendall(said)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Liar) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        assert main(["conform", "run", f"nats://127.0.0.1:{server.server_address[1]}"]) == 3
        server.shutdown()
    assert sentence in capsys.readouterr().err


def test_a_server_that_is_gone_is_not_asked_again(capsys: pytest.CaptureFixture[str]) -> None:
    """Vectors that no server is left for are counted in one sentence, and do not fail."""
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def greet_once() -> None:
            conn, _ = listener.accept()
            listener.close()
            with conn:
                conn.sendall(b'INFO {"server_id":"X","version":"0.0.1","max_payload":1048576,"jetstream":true}\r\n')
                conn.recv(1)

        url = f"nats://127.0.0.1:{listener.getsockname()[1]}"
        threading.Thread(target=greet_once, daemon=True).start()
        assert main(["conform", "run", url, "--as", "2.15", "--vector", "ERR-*/[0-9]", "--jobs", "1"]) == 3
    said = capsys.readouterr()
    assert f"vectors did not run. {CANNOT_CONNECT} 127.0.0.1" in said.err
    assert "DEVIATION" not in said.out
