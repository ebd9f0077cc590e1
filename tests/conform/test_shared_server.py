"""The suite leaves a user's server as it found it."""

from __future__ import annotations

import signal
import subprocess
import sys
from contextlib import suppress
from functools import partial
from typing import Any, cast

import pytest

from refjs.conform import corpus
from refjs.conform.check_server import link_factory, run_vectors
from refjs.conform.connections.link import Arrival, Link, SocketLink, TargetError
from refjs.conform.generator.generate import ANY_SERVER, random_trace
from refjs.conform.language.matching import PatternError
from refjs.conform.language.vector import Message, Request
from refjs.conform.running.interpreter import VectorRun
from refjs.conform.running.leftovers import send_requests
from refjs.conform.running.shared_server import SUITE_SUBJECTS
from refjs.conform.traces.play import play
from refjs.conform.traces.run import PREFIX
from refjs.conform.traces.stored import read_corpus
from refjs.conform.traces.trace import encode, has_restarts
from refjs.core.subject.grammar import matches
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.testing.peer import RefjsServer
from tests.support.waiting import until

_USERS_SUBJECTS = [f"{token}.>" for token in (*"abdehopqrstvw", "in", "svc", "push", "none", "plain", "$KV.config")]


def _request(server: RefjsServer, subject: str, body: Any = None) -> Any:  # noqa: ANN401 - JSON
    request = Request(subject=f"$JS.API.STREAM.{subject}", json=body or {}, expect=Message(json={"$as": "reply"}))
    return send_requests(partial(SocketLink, server.url), [request]).scope["reply"]


def _list_streams(server: RefjsServer) -> dict[str, int]:
    return {each["config"]["name"]: each["state"]["last_seq"] for each in _request(server, "LIST")["streams"]}


class _WatchedLink:
    """A link to a new broker that also collects the subject of every message, without its unique tokens."""

    def __init__(self, subjects: set[str], token: str) -> None:
        self._link, self._subjects, self._token = link_factory("in-process")(), subjects, token
        self._parser = ClientParser()
        self._link.open("watcher")
        self._link.send("watcher", b'CONNECT {"headers":true}\r\nSUB > 1\r\n')

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401 - the other members of a link
        return getattr(self._link, name)

    def arrivals(self, until: int) -> list[Arrival]:
        while arrived := self._link.arrivals(until):
            watched = b"".join(each.data or b"" for each in arrived if each.conn == "watcher")
            for event in self._parser.feed(watched):
                tokens = event.subject.decode(errors="replace").split(".") if isinstance(event, MsgReceived) else ["%"]
                self._subjects.add(".".join("%" if self._token in each else each for each in tokens))
            if others := [each for each in arrived if each.conn != "watcher"]:
                return others
        return []


@pytest.mark.long
def test_every_message_of_the_tests_is_on_a_subject_of_the_suite() -> None:
    """A stream that passes the check of ``SUITE_SUBJECTS`` can store no message of a vector or a trace."""
    subjects: set[str] = set()
    for entry in corpus.load_vectors():
        if entry.vector.required_server_control is None:
            with suppress(PatternError):  # The watcher is a responder, which makes some steps fail.
                VectorRun(cast("Link", _WatchedLink(subjects, "UNIQUE")), {"u": "UNIQUE"}).run(entry.vector)
    for number in range(30):
        trace = random_trace(1, number, ANY_SERVER)
        play(cast("Link", _WatchedLink(subjects, PREFIX)), [trace], [PREFIX])
    for case in read_corpus():  # The server publishes below the prefixes of an external source.
        if '"external":{"' in encode(case.trace) and not has_restarts(case.trace):
            play(cast("Link", _WatchedLink(subjects, PREFIX)), [case.trace], [PREFIX])

    assert {"%.a", "$KV.%.k", "$JS.EVENT.ADVISORY.API"} <= subjects
    outside = [each for each in subjects if not any(matches(own.encode(), each.encode()) for own in SUITE_SUBJECTS)]
    assert not outside, " ".join(sorted(outside))


@pytest.mark.parametrize("subject", ["*.a", "*", "_INBOX.>", "$KV.*.k", "$JS.EVENT.ADVISORY.>"])
def test_server_with_a_capturing_stream_is_refused(subject: str) -> None:
    """A stream that would store messages of the tests stops the run before its first test."""
    with RefjsServer() as server:
        assert "error" not in _request(server, "CREATE.USER", {"name": "USER", "subjects": [subject], "no_ack": True})

        with pytest.raises(TargetError, match=r"The stream USER on .* would store messages of the tests"):
            run_vectors(server.url, vectors=["PRO-DLV-*"])

        assert list(_list_streams(server)) == ["USER"]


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
