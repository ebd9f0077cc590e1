"""Records a history from a real cluster, by running the simulator's clients while killing the stream leader.

The recorder works with any cluster that implements the JetStream API. At the end of a recording, the recorder connects
to each server in turn and reads that server's copy of the stream with direct gets.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, final

import msgspec

from refjs.core.types.units import SECOND, Nanos
from refjs.core.wire.client import MsgReceived
from refjs.support.bad_input import BadInputError
from refjs.testing.sockets import Address
from sim.clients.application import API_TIMEOUT_NS, RETRY_NS, Application
from sim.clients.info_responses import Placement
from sim.clients.real_time import DirectDialer, Live
from sim.clients.replica_reader import ReplicaReader
from sim.clients.session import Answer
from sim.clients.workload import Workload
from sim.histories.history import History
from sim.histories.records import Began, Ended, Invoked, Mark, Placed, Quieted
from sim.plans.actions import STREAM, AddStream, client_names, default_workload
from sim.world.world import NEVER, World

KILL_AT_NS: Final[Nanos] = 5 * SECOND
DOWN_NS: Final[Nanos] = 4 * SECOND
_READY_NS: Final[Nanos] = 60 * SECOND
_NOT_FOUND: Final = 404
QUIET_NS: Final[Nanos] = 22 * SECOND
"""How long clients keep running after the killed server restarts, which is longer than an election may take."""


@final
@dataclass(frozen=True, slots=True)
class Servers:
    """A cluster's server addresses by name, with callbacks that kill and restart a server."""

    addresses: Mapping[str, Address]
    kill: Callable[[str], object]
    start: Callable[[str], None]


@final
class _Info(msgspec.Struct, frozen=True):
    """The fields of a stream info response that the recorder reads."""

    cluster: Placement = Placement()


@final
class _Streams(msgspec.Struct, frozen=True):
    """The fields of a response that say which streams exist."""

    streams: list[str] | None = None
    error: dict[str, object] = {}


def record(servers: Servers, *, kills: int = 1) -> History:
    """Run clients against a three-replica stream, kill its leader ``kills`` times, and return the history.

    Raise ``BadInputError`` if a stream of the cluster has the name or the subjects that the clients use.
    """
    _refuse_existing_streams(servers)
    live = Live(World(0))
    history = History(live)
    names = tuple(servers.addresses)
    actions = (AddStream(0, config={"allow_direct": True}), *default_workload(every_ms=40, workers=2)[1:])
    app = Application(live, DirectDialer(live, servers.addresses), history, names, epoch_ns=live.epoch_ns)
    force = Workload(app, actions)
    history.add(Began("recorded", 0, names, client_names(actions), force.consumers))
    try:
        force.start()
        nemesis = _Nemesis(servers, app)
        for number in range(kills):
            nemesis.inject_at(KILL_AT_NS + number * (DOWN_NS + KILL_AT_NS))
        live.run_until(KILL_AT_NS + kills * (DOWN_NS + KILL_AT_NS))
        nemesis.restart_killed_server()
        history.add(Quieted(live.now))
        live.run_until(live.now + QUIET_NS)
        force.stop_publishers()
        live.run_until(live.now + 3 * SECOND)
        wanted = range(1, sum(1 for _ in history.of(Invoked)) + 1)  # No publish is stored twice.
        readers = [ReplicaReader(replace(app, servers=(name,)), STREAM, wanted) for name in names]
        live.run_until(NEVER, unless=lambda: all(reader.has_finished for reader in readers))
        for observed in filter(None, [reader.close_and_return_replica(live.now) for reader in readers]):
            history.add(observed)
        if len(names) == AddStream(0).replicas:
            history.add(Placed(live.now, STREAM, names))
        history.add(Ended(live.now, 0, 0))
    finally:
        live.poller.close()
    return history


def _refuse_existing_streams(servers: Servers) -> None:
    """Wait until JetStream answers, and raise ``BadInputError`` if the clients would write into a user's stream."""
    live, subjects = Live(World(0)), f"{STREAM.lower()}.>"
    app = Application(
        live, DirectDialer(live, servers.addresses), History(live), tuple(servers.addresses), epoch_ns=live.epoch_ns
    )
    session = app.create_session("inspector", lambda: None)
    session.connect_with_retries()

    def request(subject: str, body: bytes, usual_error: int = 0) -> _Streams:
        while live.now < _READY_NS:
            answers: list[Answer] = []
            session.request(f"$JS.API.STREAM.{subject}".encode(), body, answers.append, timeout_ns=API_TIMEOUT_NS)
            live.run_until(_READY_NS, unless=partial(bool, answers))
            if answers and isinstance(answers[0], MsgReceived) and answers[0].payload:
                found = msgspec.json.decode(answers[0].payload, type=_Streams)
                if found.error.get("code", 0) in (0, usual_error):
                    return found
            live.run_until(live.now + RETRY_NS)
        raise BadInputError("JetStream did not list the cluster's streams within a minute, so nothing was recorded.")

    try:
        names = request("NAMES", msgspec.json.encode({"subject": subjects})).streams or []
        names += [] if request(f"INFO.{STREAM}", b"", _NOT_FOUND).error else [STREAM]
    finally:
        live.poller.close()
    if names:
        needed = f"The recording needs the stream {STREAM} on `{subjects}`"
        raise BadInputError(f"{needed}, which conflicts with the existing stream {names[0]}: use another cluster.")


@final
class _Nemesis:
    """A fault injector that finds the stream leader and kills it."""

    def __init__(self, servers: Servers, app: Application) -> None:
        self._servers = servers
        self._live = app.world
        self._history = app.history
        self._down = ""
        self._session = app.create_session("nemesis", lambda: None)
        self._session.connect_with_retries()

    def inject_at(self, when: Nanos) -> None:
        """Kill whichever server is the stream leader at time ``when``, and restart that server later."""
        self._live.at(when, self._request_stream_info)

    def restart_killed_server(self) -> None:
        """Restart the killed server, if any."""
        if self._down:
            self._history.mark(Mark.STARTED, self._down)
            self._servers.start(self._down)
            self._down = ""

    def _request_stream_info(self) -> None:
        subject = f"$JS.API.STREAM.INFO.{STREAM}".encode()
        self._session.request(subject, b"", self._kill_leader_or_retry_lookup, timeout_ns=API_TIMEOUT_NS)

    def _kill_leader_or_retry_lookup(self, answer: Answer) -> None:
        info = msgspec.json.decode(answer.payload, type=_Info) if isinstance(answer, MsgReceived) else _Info()
        if not info.cluster.leader:
            self._live.after(RETRY_NS, self._request_stream_info)
            return
        self._down = info.cluster.leader
        self._history.mark(Mark.KILLED, self._down)
        self._servers.kill(self._down)
        self._live.after(DOWN_NS, self.restart_killed_server)
