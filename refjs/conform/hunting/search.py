"""Implements a search process of ``refjs conform hunt``, which plays one kind of trace on one server."""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import nullcontext
from itertools import takewhile
from multiprocessing.connection import Connection
from typing import Final, NamedTuple

from refjs.conform.hunting.causes import Causes
from refjs.conform.hunting.comparisons import Target, check_alive, restarter
from refjs.conform.hunting.fatal import find_fatal
from refjs.conform.hunting.scheduler import Scheduler
from refjs.conform.hunting.scripts import Need, at_random, generated
from refjs.conform.hunting.triage import Triage
from refjs.conform.link import TargetError
from refjs.conform.owned import OwnedServer
from refjs.conform.selection import Selection
from refjs.conform.traces.builder import Case
from refjs.conform.traces.run import Finding
from refjs.conform.traces.trace import Trace
from refjs.types.profile import Profile, profile

_RESTARTING: Final = (1, 3, 5)
"""The factors by which traces with server restarts are slowed down at each playback speed.

The factors are small because most traces with restarts do not depend on timing.
"""
_NICE: Final = 5
_FRESH: Final = 0.85
"""The fraction of a search's time limit during which new traces start.

The rest of the time limit is reserved for minimising the traces that revealed differences.
"""


class Search(NamedTuple):
    """The parameters of a search process, including the expected nats-server release and the time limit.

    If ``command`` is set, the search process starts its own server with that command. If ``command`` is empty, the
    search process connects to ``url``.
    """

    need: Need
    url: str
    command: str
    release: str
    seed: int
    seconds: float
    selection: Selection = Selection()


class Caught(NamedTuple):
    """A message that reports a new bug, with its smallest reproduction and the test case that revealed it."""

    need: Need
    finding: Finding
    case: Case


class Fatal(NamedTuple):
    """A message that reports a server crash or hang. ``trace`` is None if the responsible trace is unknown."""

    need: Need
    reason: str
    trace: Trace | None


class Through(NamedTuple):
    """A message that reports that a search process has finished the generated cases and is starting random traces."""

    need: Need


class Done(NamedTuple):
    """The final message of a search process, with the number of traces played and of differences per bug."""

    need: Need
    played: int
    explains: tuple[int, ...]


def search(task: Search, out: Connection) -> None:
    """Search for bugs, and report the results to the parent process through the pipe ``out``.

    ``Caught``, ``Fatal`` and ``Through`` messages are sent during the search, and a ``Done`` message is sent at the
    end.
    """
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # The parent process handles Ctrl-C and stops the searches.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    parent, end = os.getppid(), time.monotonic() + task.seconds
    fresh = time.monotonic() + _FRESH * task.seconds
    causes, played = Causes(), 0

    def is_over() -> bool:
        return time.monotonic() > end or os.getppid() != parent

    try:
        with OwnedServer(task.command, task.url or None) if task.command else nullcontext() as server:
            target = Target(server.target if server else task.url, profile(task.release))
            if server is not None and task.need is Need.RESTARTS:
                target = target._replace(restart=restarter(server), factors=_RESTARTING)
            scheduler = Scheduler(target.comparison(task.need))
            triage = Triage(scheduler, causes, lambda cause, case: out.send(Caught(task.need, cause.finding, case)))
            cases = takewhile(lambda _: time.monotonic() < fresh, _cases(task, target.profile, out))
            while not is_over():
                try:
                    scheduler.run(map(triage.investigate, cases), is_over)
                    break
                except TargetError as error:
                    found: Trace | None = None
                    if not _is_alive(target.url):
                        if server is None:
                            raise
                        found = find_fatal(server, scheduler.running(), is_over)
                        out.send(Fatal(task.need, str(error), found))
                    scheduler.recover(target.comparison(task.need), found)
            scheduler.close()
            triage.finish()
            played = scheduler.played
    except TargetError as error:
        out.send(Fatal(task.need, str(error), None))
    out.send(Done(task.need, played, tuple(cause.explains for cause in causes)))


def _cases(task: Search, release: Profile, out: Connection) -> Iterator[Case]:
    """Yield the generated cases, then lower this process's CPU priority and yield random traces."""
    yield from task.selection.of_generated(generated(task.need, release, task.seed))
    out.send(Through(task.need))
    if sys.platform != "win32":
        os.nice(_NICE)
    yield from task.selection.of_random(at_random(task.need, task.seed))


def _is_alive(url: str) -> bool:
    """Return whether the server still accepts connections, which distinguishes an overload from a crash."""
    try:
        check_alive(url)
    except TargetError:
        return False
    return True
