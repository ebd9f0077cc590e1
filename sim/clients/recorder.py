"""Records a history from a real cluster, by running the simulator's clients while killing the stream leader.

The recorder works with any cluster that implements the JetStream API. At the end of a recording, the recorder connects
to each server in turn and reads that server's copy of the stream with direct gets.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from typing import Final, final

import msgspec

from refjs.types.units import SECOND, Nanos, Seq
from refjs.wire import headers
from refjs.wire.client import MsgReceived
from sim.clients.application import API_TIMEOUT_NS, RETRY_NS, Application
from sim.clients.real_time import Address, Live
from sim.clients.session import Answer, no_responders
from sim.clients.workload import Workload
from sim.histories.history import History
from sim.histories.records import Began, Ended, Mark, Observed, Placed, Quieted
from sim.plans.actions import STREAM, AddStream, clients_of, usual

KILL_AT_NS: Final[Nanos] = 5 * SECOND
DOWN_NS: Final[Nanos] = 4 * SECOND
QUIET_NS: Final[Nanos] = 22 * SECOND
"""How long clients keep running after the killed server restarts, which is longer than an election may take."""
READ_NS: Final[Nanos] = 60 * SECOND
"""The time limit for reading one server's copy of the stream."""


@final
@dataclass(frozen=True, slots=True)
class Servers:
    """A cluster's server addresses by name, with callbacks that kill and restart a server."""

    addresses: Mapping[str, Address]
    kill: Callable[[str], object]
    start: Callable[[str], None]


@final
class _Cluster(msgspec.Struct, frozen=True):
    leader: str = ""


@final
class _Info(msgspec.Struct, frozen=True):
    """The fields of a stream info response that the recorder reads."""

    cluster: _Cluster = _Cluster()


def record(servers: Servers, *, kills: int = 1) -> History:
    """Run clients against a three-replica stream, kill its leader ``kills`` times, and return the history."""
    live = Live(servers.addresses)
    history = History(live)
    names = tuple(servers.addresses)
    actions = (AddStream(0, config={"allow_direct": True}), *usual(every_ms=40, workers=2)[1:])
    force = Workload(Application(live, live, history, names), actions)
    history.add(Began("recorded", 0, names, clients_of(actions), force.consumers))
    try:
        force.start()
        nemesis = _Nemesis(servers, live, history)
        for number in range(kills):
            nemesis.inject_at(KILL_AT_NS + number * (DOWN_NS + KILL_AT_NS))
        live.run_until(KILL_AT_NS + kills * (DOWN_NS + KILL_AT_NS))
        nemesis.heal()
        history.add(Quieted(live.now))
        live.run_until(live.now + QUIET_NS)
        force.finish()
        live.run_until(live.now + 3 * SECOND)
        for name in names:
            _Reader(live, history, name).read()
        if len(names) == AddStream(0).replicas:
            history.add(Placed(live.now, STREAM, names))
        history.add(Ended(live.now, 0, 0))
    finally:
        live.close()
    return history


@final
class _Nemesis:
    """A fault injector that finds the stream leader and kills it."""

    def __init__(self, servers: Servers, live: Live, history: History) -> None:
        self._servers = servers
        self._live = live
        self._history = history
        self._down = ""
        app = Application(live, live, history, tuple(servers.addresses))
        self._session = app.session("nemesis", lambda: None)
        self._session.open()

    def inject_at(self, when: Nanos) -> None:
        """Kill whichever server is the stream leader at time ``when``, and restart that server later."""
        self._live.at(when, self._ask)

    def heal(self) -> None:
        """Restart the killed server, if any."""
        if self._down:
            self._history.mark(Mark.STARTED, self._down)
            self._servers.start(self._down)
            self._down = ""

    def _ask(self) -> None:
        subject = f"$JS.API.STREAM.INFO.{STREAM}".encode()
        self._session.request(subject, b"", self._kill, timeout_ns=API_TIMEOUT_NS)

    def _kill(self, answer: Answer) -> None:
        info = msgspec.json.decode(answer.payload, type=_Info) if isinstance(answer, MsgReceived) else _Info()
        if not info.cluster.leader:
            self._live.after(RETRY_NS, self._ask)
            return
        self._down = info.cluster.leader
        self._history.mark(Mark.KILLED, self._down)
        self._servers.kill(self._down)
        self._live.after(DOWN_NS, self.heal)


@final
class _Reader:
    """Reads one server's copy of the stream, one message at a time."""

    def __init__(self, live: Live, history: History, server: str) -> None:
        self._live = live
        self._history = history
        self._server = server
        self._messages: list[tuple[Seq, str]] = []
        self._done = False
        app = Application(live, live, history, (server,))
        self._session = app.session(f"reader-{server}", partial(self._next, 1))

    def read(self) -> None:
        """Read and record all of the server's messages. If the read times out, nothing is recorded."""
        self._session.open()
        self._live.run_until(self._live.now + READ_NS, unless=lambda: self._done)
        self._session.crash()
        if self._done:
            held = tuple(self._messages)
            digest = sha256(repr(held).encode()).hexdigest()
            last = held[-1][0] if held else 0
            self._history.add(Observed(self._live.now, self._server, STREAM, last, digest, held))

    def _next(self, seq: Seq) -> None:
        body = b'{"seq":%d,"next_by_subj":">"}' % seq
        subject = f"$JS.API.DIRECT.GET.{STREAM}".encode()
        self._session.request(subject, body, partial(self._take, seq), timeout_ns=API_TIMEOUT_NS)

    def _take(self, asked: Seq, answer: Answer) -> None:
        if not isinstance(answer, MsgReceived) or no_responders(answer):
            self._live.after(RETRY_NS, partial(self._next, asked))
            return
        found = headers.get(answer.headers, b"Nats-Sequence")
        if found is None:
            self._done = True
            return
        self._messages.append((int(found), answer.payload.decode()))
        self._next(int(found) + 1)
