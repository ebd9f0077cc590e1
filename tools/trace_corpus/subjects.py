"""Collects the subjects that the conformance tests use, and finds those that ``SUITE_SUBJECTS`` does not cover."""

from collections.abc import Iterable
from typing import Any, cast

from refjs.conform.check_server import link_factory
from refjs.conform.connections.link import Arrival, Link
from refjs.conform.running.shared_server import SUITE_SUBJECTS
from refjs.conform.traces.play import play
from refjs.conform.traces.run import PREFIX
from refjs.conform.traces.trace import Trace, has_restarts
from refjs.core.subject.grammar import matches_tokens
from refjs.core.wire.client import ClientParser, MsgReceived


class _WatchedLink:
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


def watch_subjects(subjects: set[str], token: str) -> Link:
    """Return a link to a new broker that adds each message's subject to ``subjects``, with ``%`` for unique tokens."""
    return cast("Link", _WatchedLink(subjects, token))


def collect_subjects(traces: Iterable[Trace]) -> set[str]:
    """Play the traces that need no restart, and return the subjects of their messages."""
    subjects: set[str] = set()
    for trace in traces:
        if not has_restarts(trace):
            play(watch_subjects(subjects, PREFIX), [trace], [PREFIX])
    return subjects


def list_unknown_subjects(subjects: Iterable[str]) -> list[str]:
    """Return the subjects that match no pattern in ``SUITE_SUBJECTS``."""
    return sorted(each for each in subjects if not _is_known(each.encode().split(b".")))


def _is_known(tokens: list[bytes]) -> bool:
    return any(matches_tokens(own.encode(), tokens) for own in SUITE_SUBJECTS)  # This accepts empty tokens.
