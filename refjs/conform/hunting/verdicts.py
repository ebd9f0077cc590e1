"""The vectors of a hunt: one that ends the server must not make others fail, and those that restart it come late."""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from typing import Final, final

from refjs.conform.check_server import check_server, link_factory
from refjs.conform.corpus import Entry
from refjs.conform.interpreter import Failure
from refjs.conform.link import CANNOT_CONNECT
from refjs.conform.owned import OwnedServer
from refjs.conform.owned.server_pool import ServerPool
from refjs.conform.run import NO_TIME, Outcome, Report, Verdict, run
from refjs.conform.vector import Need

_JOBS: Final = 16
"""So many vectors run side by side: most of them wait."""
_ENDINGS: Final = 5
"""After so many vectors that end the server the others are not tried again."""
_CLOSED: Final = "the server closed the connection"
FATAL: Final = "the server ended"
"""What came where a vector ends the server."""
_SAMPLE: Final = 8
"""One vector in so many is in the first portion."""
_AT_ONCE: Final = 6
"""So many vectors that operate servers are a portion: a hunt looks up between them."""


def portions(entries: Sequence[Entry], *, owned: bool) -> Sequence[Sequence[Entry]]:
    """Return the vectors to begin with: first some of every kind, which are soon judged, then all others.

    Those that need an operator are left out where the server is ``owned``; else they are skipped anyway.
    """
    plain = [entry for entry in entries if entry.vector.need is None or not owned]
    return plain[::_SAMPLE], [entry for number, entry in enumerate(plain) if number % _SAMPLE]


@final
class Operated:
    """The vectors that restart, configure or stop the servers that ``command`` runs.

    Most of the time they wait for a server to start, so they are judged by and by, and share what servers they can.
    """

    def __init__(self, url: str, command: str, release: str, entries: Sequence[Entry]) -> None:
        self._url = url
        self._command = command
        self._release = release
        needs = list(Need)  # those that need most come last, and others find the servers as they are
        operated = (entry for entry in entries if entry.vector.need is not None)
        self._left = sorted(operated, key=lambda entry: needs.index(entry.vector.need or Need.RESTART))
        self._bench: ServerPool | None = None
        self.apart = not command or OwnedServer(command, url or None).takes_address
        """Whether these servers can run beside others that the command runs."""

    def __len__(self) -> int:
        """Return how many are still to be judged."""
        return len(self._left)

    def check_some(self) -> Report:
        """Judge the next ones, and what is not met twice: a start may have taken too long.

        Raises ``TargetError`` where no server can be started.
        """
        count = _AT_ONCE if self.apart else len(self._left)  # else they may leave no server for the next ones
        chosen, self._left = self._left[:count], self._left[count:]
        if self._bench is None:
            pool = ServerPool(self._command, None if self.apart else self._url)
            self._bench = pool.__enter__()
        report = self._check(chosen, self._bench)
        failed = [each.entry for each in report.outcomes if each.failure is not None]
        if failed and self.apart:
            again = {id(each.entry): each for each in self._check(failed, self._bench).outcomes}
            report.outcomes = [again.get(id(each.entry), each) for each in report.outcomes]
        return report

    def _check(self, entries: list[Entry], pool: ServerPool) -> Report:
        connect, salt = link_factory(pool.url), secrets.token_hex(8)
        return run(self._command, connect, entries, salt=salt, pool=pool, release=self._release)

    def close(self) -> list[Outcome]:
        """End the servers and return what was not judged."""
        if self._bench is not None:
            self._bench.close()
        left, self._left = self._left, []
        return [Outcome(entry, Verdict.SKIPPED, NO_TIME) for entry in left]


def check_vectors(url: str | None, command: str | None, entries: Sequence[Entry], release: str | None = None) -> Report:
    """Run ``entries`` and return the verdicts; where ``command`` runs the server, those that end it are found out.

    ``release`` is the one to judge by, where it is not the server's own.
    """
    report = check_server(url, list(entries), jobs=_JOBS, start=command, release=release)
    outcomes = {id(outcome.entry): outcome for outcome in report.outcomes}
    for _ in range(_ENDINGS if command else 0):
        lost = [each for each in outcomes.values() if each.failure is not None and not _says(each, FATAL)]
        if not any(_says(each, CANNOT_CONNECT) for each in lost):
            break
        # those whose connection was closed were under way, those that met no server mostly came too late
        suspects = sorted(lost, key=lambda each: (not _says(each, _CLOSED), _says(each, CANNOT_CONNECT)))
        fatal = next((each for each in suspects if _ends(url, command, each.entry)), None)
        if fatal is not None:
            assert fatal.failure is not None
            outcomes[id(fatal.entry)].failure = Failure(fatal.failure.location, fatal.failure.step, "an answer", FATAL)
        again = [each.entry for each in lost if each is not fatal]
        outcomes |= {
            id(each.entry): each
            for each in check_server(url, again, jobs=_JOBS, start=command, release=release).outcomes
        }
    report.outcomes = [outcomes[id(entry)] for entry in entries]
    return report


def _says(outcome: Outcome, what: str) -> bool:
    return outcome.failure is not None and outcome.failure.actual.startswith(what)


def _ends(url: str | None, command: str | None, entry: Entry) -> bool:
    """Run one vector twice on a server of its own: the second time there is none where the first has ended it."""
    report = check_server(url, [entry, entry], jobs=1, start=command)
    return _says(report.outcomes[1], CANNOT_CONNECT)
