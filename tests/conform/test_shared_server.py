"""The suite leaves a user's server as it found it."""

import re
import signal
import subprocess
import sys
from contextlib import suppress
from functools import partial
from typing import Any

import pytest

from refjs.cli.main import main
from refjs.conform import corpus, reproduce
from refjs.conform.check_server import run_vectors
from refjs.conform.connections.link import SocketLink, TargetError
from refjs.conform.generator.generate import ANY_SERVER, random_trace
from refjs.conform.language.matching import PatternError
from refjs.conform.language.vector import Message, Request
from refjs.conform.running.interpreter import VectorRun
from refjs.conform.running.leftovers import send_requests
from refjs.conform.running.shared_server import SUITE_SUBJECTS
from refjs.conform.traces.stored import read_corpus
from refjs.conform.traces.trace import encode
from refjs.support.exit_codes import Exit
from refjs.testing.peer import RefjsServer
from tests.support.toolchains import node
from tests.support.waiting import until
from tools.trace_corpus.subjects import collect_subjects, list_unknown_subjects, watch_subjects

_USERS_SUBJECTS = [f"{token}.>" for token in (*"abdehopqrstvw", "in", "svc", "push", "none", "plain", "$KV.config")]


def _request(server: RefjsServer, subject: str, body: Any = None) -> Any:  # noqa: ANN401 - JSON
    request = Request(subject=f"$JS.API.STREAM.{subject}", json=body or {}, expect=Message(json={"$as": "reply"}))
    return send_requests(partial(SocketLink, server.url), [request]).scope["reply"]


def _list_streams(server: RefjsServer) -> dict[str, int]:
    return {each["config"]["name"]: each["state"]["last_seq"] for each in _request(server, "LIST")["streams"]}


@pytest.mark.long
def test_every_message_of_the_tests_is_on_a_subject_of_the_suite() -> None:
    """A stream that passes the check of ``SUITE_SUBJECTS`` can store no message of a vector or a trace."""
    subjects: set[str] = set()
    for entry in corpus.load_vectors():
        if entry.vector.required_server_control is None:
            with suppress(PatternError):  # The watcher is a responder, which makes some steps fail.
                VectorRun(watch_subjects(subjects, "UNIQUE"), {"u": "UNIQUE"}).run(entry.vector)
    subjects |= collect_subjects(random_trace(1, number, ANY_SERVER) for number in range(30))
    # The server publishes below the prefixes of an external source. A renewal of the corpus checks all its traces.
    subjects |= collect_subjects(case.trace for case in read_corpus() if '"external":{"' in encode(case.trace))

    assert {"%.a", "$KV.%.k", "$JS.EVENT.ADVISORY.API"} <= subjects
    assert list_unknown_subjects(subjects) == []


@pytest.mark.parametrize(
    "subject", ["*.a", "*", "_INBOX.>", "$KV.*.k", "$JS.EVENT.ADVISORY.>", "$JS.SNAPSHOT.RESTORE.>", "$JS.ACK.*"]
)
def test_server_with_a_capturing_stream_is_refused(subject: str) -> None:
    """A stream that would store messages of the tests stops a run or a reproduction before its first test."""
    with RefjsServer() as server:
        assert "error" not in _request(server, "CREATE.USER", {"name": "USER", "subjects": [subject], "no_ack": True})

        with pytest.raises(TargetError, match=r"The stream USER on .* would store messages of the tests"):
            run_vectors(server.url, vectors=["PRO-DLV-*"])
        steps = [{"op": "connect"}, {"op": "pub", "subject": "{{u}}.a"}, {"op": "flush"}]
        test = {"symptom": ["", ""], "vector": {"id": "PRO-OPS-008/1", "title": "A publish", "steps": steps}}
        assert reproduce(test, [server.url]) == Exit.UNREACHABLE

        assert list(_list_streams(server)) == ["USER"]


@pytest.mark.long
@pytest.mark.parametrize("words", ["run --vector PRO-DLV-*", "hunt --random-only --budget 1s"])
def test_capturing_stream_is_found_with_the_login_of_the_flags(words: str, capsys: pytest.CaptureFixture[str]) -> None:
    """The check logs in as the tests do."""
    with RefjsServer("--user", "u", "--pass", "p") as server:
        config = {"name": "USER", "subjects": ["*.a"], "no_ack": True}
        create = Request(subject="$JS.API.STREAM.CREATE.USER", json=config, expect=Message())
        send_requests(partial(SocketLink, server.url.replace("//", "//u:p@")), [create])

        code = main(["conform", *words.split(), "--server", server.url, "--user", "u", "--password", "p"])

    assert (code, "The stream USER on `*.a` would store" in capsys.readouterr().err) == (Exit.UNREACHABLE, True)


@pytest.mark.long
@pytest.mark.parametrize(
    ("words", "number"),
    [
        ("run --vector CON-*", signal.SIGINT),
        ("trace --budget 60s", signal.SIGTERM),
        ("hunt --random-only --budget 60s", signal.SIGINT),
    ],
)
def test_interrupted_command_leaves_the_server_as_it_was(words: str, number: signal.Signals) -> None:
    """The user's stream gets no message, and is the only stream after an interrupt."""
    with RefjsServer() as server:
        _request(server, "CREATE.USER", {"name": "USER", "subjects": _USERS_SUBJECTS})
        command = [sys.executable, "-m", "refjs", "conform", *words.split(), "--server", server.url]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
            try:
                is_of_search = "hunt" in words
                until(lambda: sum("x0" in name or not is_of_search for name in _list_streams(server)) > 3, seconds=120)
            finally:
                process.send_signal(number)

        assert _list_streams(server) == {"USER": 0}


def test_javascript_runner_protects_the_same_subjects() -> None:
    """It cannot import the list, because it needs only Node.js."""
    listed = re.search(r"const SUITE_SUBJECTS = \[.*\n([^]]*)]", (corpus.VECTORS.parent / "runner.mjs").read_text())
    assert listed is not None
    assert set(re.findall('"([^"]+)"', listed[1])) == set(SUITE_SUBJECTS)


@pytest.mark.interop
@pytest.mark.parametrize(("subject", "code"), [("*.a", 3), ("$KV.*.k", 3), ("*", 3), ("orders.>", 0)])
def test_javascript_runner_refuses_a_capturing_stream(subject: str, code: int) -> None:
    """A stream on other subjects does not stop it."""
    with RefjsServer() as server:
        _request(server, "CREATE.USER", {"name": "USER", "subjects": [subject], "no_ack": True})
        files = [corpus.VECTORS.parent / "runner.mjs", server.url, corpus.VECTORS / "basics" / "delivery.json"]
        assert subprocess.run([node(), *map(str, files)], check=False).returncode == code
        assert _list_streams(server) == {"USER": 0}
