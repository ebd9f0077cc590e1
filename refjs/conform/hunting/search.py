"""One search of a hunt, in a process of its own: one kind of scripts, on one server."""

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
from refjs.conform.traces.builder import Case
from refjs.conform.traces.run import Finding
from refjs.conform.traces.trace import Trace
from refjs.types.profile import Profile, profile

_RESTARTING: Final = (1, 3, 5)
"""The slow-down at each speed for traces with restarts.  Most of them do not depend on time."""
_NICE: Final = 5
_FRESH: Final = 0.85
"""For so much of the time new scripts are tried; what is left is for what they have shown."""


class Search(NamedTuple):
    """What a search is to do, judged as which release and for how long.

    Where there is a ``command`` the search runs a server of its own by it, otherwise it goes to the one at ``url``.
    """

    need: Need
    url: str
    command: str
    release: str
    seed: int
    seconds: float


class Caught(NamedTuple):
    """A cause that was found: the smallest finding that shows it, and the script that led to it."""

    need: Need
    finding: Finding
    case: Case


class Fatal(NamedTuple):
    """The server ended, or answers no more; without a trace it could not be found out what ended it."""

    need: Need
    reason: str
    trace: Trace | None


class Through(NamedTuple):
    """All generated cases of a search were tried: what follows is random."""

    need: Need


class Done(NamedTuple):
    """The end of a search: how many traces were played, and how many findings each cause explains."""

    need: Need
    played: int
    explains: tuple[int, ...]


def search(task: Search, out: Connection) -> None:
    """Run ``task``.  Send ``Caught``, ``Fatal`` and ``Through`` as they occur, and ``Done`` at the end."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the hunt ends its searches itself
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    parent, end = os.getppid(), time.monotonic() + task.seconds
    fresh = time.monotonic() + _FRESH * task.seconds
    causes, played = Causes(), 0

    def is_over() -> bool:
        return time.monotonic() > end or os.getppid() != parent

    try:
        with OwnedServer(task.command, task.url or None) if task.command else nullcontext() as server:
            target = Target(server.url if server else task.url, profile(task.release))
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
    """Yield the generated cases, then random traces at a lower CPU priority than searches that still have cases."""
    yield from generated(task.need, release, task.seed)
    out.send(Through(task.need))
    if sys.platform != "win32":
        os.nice(_NICE)
    yield from at_random(task.need, task.seed)


def _is_alive(url: str) -> bool:
    """Tell whether the server greets clients; else this machine, or the server, was only too busy for a while."""
    try:
        check_alive(url)
    except TargetError:
        return False
    return True
