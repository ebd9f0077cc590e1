"""Runs the test vectors for ``refjs conform hunt``.

If a vector crashes the server, the other vectors that failed are run again. Vectors that restart the server run last.
"""

import secrets
from collections.abc import Sequence
from dataclasses import replace
from itertools import groupby
from typing import Final, final

from refjs.conform.check_server import check_server, link_factory
from refjs.conform.connections.access import url_with_port_placeholder
from refjs.conform.connections.link import CANNOT_CONNECT
from refjs.conform.corpus import Entry
from refjs.conform.language.vector import Need
from refjs.conform.levels import needs_global_subjects
from refjs.conform.owned import OwnedServer
from refjs.conform.owned.server_pool import ServerPool
from refjs.conform.running.interpreter import CLOSED
from refjs.conform.running.run import LOST, NO_TIME, Outcome, Report, Verdict, run

_JOBS: Final = 16
"""The number of concurrent vectors. Vectors spend most of their time waiting."""
_CRASHES: Final = 10
"""The number of times that the vectors are resumed after the server has crashed."""
_SAMPLE: Final = 8
"""The first batch of vectors is a sample of every n-th vector, where n is this number."""
_AT_ONCE: Final = 6
"""The batch size for vectors that restart or reconfigure a server.

Between batches, the main process reads the results of the search processes.
"""


def split_into_sample_and_rest(entries: Sequence[Entry], *, owned: bool) -> Sequence[Sequence[Entry]]:
    """Split the vectors into two batches, a small sample from all areas and then the remaining vectors.

    If refjs starts the server (``owned``), both batches omit the vectors that restart or reconfigure it, which run
    later.
    """
    plain = [entry for entry in entries if entry.vector.required_server_control is None or not owned]
    areas = (list(group) for _, group in groupby(plain, lambda entry: entry.area))
    sample = {id(entry) for area in areas for entry in area[::_SAMPLE] if not needs_global_subjects(entry.vector)}
    return [entry for entry in plain if id(entry) in sample], [entry for entry in plain if id(entry) not in sample]


@final
class Operated:
    """The test vectors that restart, reconfigure or stop the servers that ``command`` starts.

    Vectors that restart a server spend most of their time waiting for it to start, so they run in batches and reuse
    servers.
    """

    def __init__(self, url: str, command: str, release: str, entries: Sequence[Entry]) -> None:
        self._url = url
        self._command = command
        self._release = release
        # Sort the vectors by the server setup that they need, so that simpler vectors run first and servers can be
        # reused.
        needs = list(Need)
        operated = (entry for entry in entries if entry.vector.required_server_control is not None)
        self._left = sorted(
            operated, key=lambda entry: needs.index(entry.vector.required_server_control or Need.RESTART)
        )
        self._bench: ServerPool | None = None
        self.apart = not command or OwnedServer(command, url or None).takes_address
        """Whether the start command can run several servers at the same time."""

    def __len__(self) -> int:
        """Return the number of vectors that have not run yet."""
        return len(self._left)

    def run_next_batch_with_retry(self) -> Report:
        """Run the next batch of vectors, and retry each failure once in case a server was slow to start.

        Raises ``TargetError`` if the server cannot be started.
        """
        # If only one server can run, run all vectors in one batch, because an earlier batch could leave that server
        # stopped.
        count = _AT_ONCE if self.apart else len(self._left)
        chosen, self._left = self._left[:count], self._left[count:]
        if self._bench is None:
            pool = ServerPool(self._command, url_with_port_placeholder(self._url) if self.apart else self._url)
            self._bench = pool.__enter__()
        report = self._run_vectors(chosen, self._bench)
        failed = [each.entry for each in report.outcomes if each.verdict is Verdict.FAILED]
        if failed and self.apart:
            again = {id(each.entry): each for each in self._run_vectors(failed, self._bench).outcomes}
            report.outcomes = [again.get(id(each.entry), each) for each in report.outcomes]
        return report

    def _run_vectors(self, entries: list[Entry], pool: ServerPool) -> Report:
        connect, salt = link_factory(pool.url), secrets.token_hex(8)
        return run(self._command, connect, entries, salt=salt, pool=pool, release=self._release)

    def close_and_skip_remaining(self) -> list[Outcome]:
        """Stop the servers and return a skipped outcome for each vector that has not run."""
        if self._bench is not None:
            self._bench.close()
        left, self._left = self._left, []
        return [Outcome(entry, Verdict.SKIPPED, NO_TIME) for entry in left]


def run_vectors_for_verdicts(
    url: str | None, command: str | None, entries: Sequence[Entry], release: str | None = None, jobs: int = _JOBS
) -> Report:
    """Run the vectors in ``entries`` and return the verdicts.

    If a server that ``command`` started crashes, the vectors that the crash may have affected run again. If ``release``
    is given, the server is checked against that release instead of the version that it reports.
    """

    def check(some: Sequence[Entry]) -> Report:
        return check_server(url, list(some), jobs=jobs, start=command, release=release)

    report = latest = check(entries)
    outcomes = {id(outcome.entry): outcome for outcome in report.outcomes}
    for _ in range(_CRASHES if command else 0):
        if not latest.lost and not any(_has_failure_prefix(each, CANNOT_CONNECT) for each in latest.outcomes):
            break
        # The vector that crashed the server lost its connection. Each such vector gets a server of its own.
        running = [each.entry for each in latest.outcomes if _has_failure_prefix(each, CLOSED)]
        affected = [each for each in latest.outcomes if each.reason == LOST or each.verdict is Verdict.FAILED]
        others = [each.entry for each in affected if not _has_failure_prefix(each, CLOSED)]
        outcomes |= {id(entry): check([entry]).outcomes[0] for entry in running}
        latest = check(others)
        outcomes |= {id(each.entry): each for each in latest.outcomes}
    return replace(report, outcomes=[outcomes[id(entry)] for entry in entries], lost=latest.lost)


def _has_failure_prefix(outcome: Outcome, what: str) -> bool:
    return any(failure.actual.startswith(what) for failure in outcome.failures)
