"""Plays a trace on a deployment, either through the drawn route or next to the streams."""

import re
from collections.abc import Callable, Mapping
from typing import Final, Protocol, final

from refjs.conform.connections.link import Arrival, Link
from refjs.conform.traces.compare import Observations, normalize_recording
from refjs.conform.traces.normalize import drop_heartbeats_before_messages, said
from refjs.conform.traces.play import play
from refjs.conform.traces.replication import add_replicas
from refjs.conform.traces.run import PREFIX
from refjs.conform.traces.trace import Request, Trace
from refjs.core.types.units import Nanos
from tests.search.routes.configuration import Configuration
from tests.search.routes.deployment import GUEST, OWNER, Change, Deployment

_PUBLISH: Final = re.compile(rb"^(H?PUB )(\S+)", re.MULTILINE)
_RELOAD: Final = "reload-the-servers"
"""The subject of a step that stands for the reload, and that no server receives."""


class Servers(Link, Protocol):
    """The running servers of a deployment. ``open`` takes the name of a server."""

    ahead: Nanos
    """The time by which the servers' clocks are ahead of ``now``."""

    def reload(self, configuration: Configuration) -> None:
        """Reload all servers, and wait until they have exchanged their interest."""

    def await_jetstream(self) -> None:
        """Wait until the home site can create streams."""

    def stop(self) -> None:
        """Stop all servers."""


type Start = Callable[[Configuration], Servers]


@final
class _Client(Link):
    """The connections of a trace. They spread over the servers of one site, and trigger the reload."""

    def __init__(self, servers: Servers, before: Configuration, after: Configuration, *, is_direct: bool) -> None:
        deployment = self._deployment = before.deployment
        account = OWNER if is_direct or deployment.importer is None else GUEST
        self.login: Mapping[str, str] = {"user": account, "pass": account}
        self._servers, self._is_direct, self._addressing, self._after = servers, is_direct, before, after
        self._opened = 0

    def adopt_new_subjects(self) -> None:
        """Use the subjects that are valid after the reload, unless the client is meant to keep the old ones."""
        if self._deployment.change is not Change.WITHDRAW:
            self._addressing = self._after

    def reload_servers(self) -> None:
        """Reload all servers."""
        self._servers.reload(self._after)
        self.adopt_new_subjects()

    def open(self, conn: str, server: str = "") -> None:
        sites = self._deployment.sites
        self._servers.open(
            conn, sites[self._deployment.home].servers[0] if self._is_direct else sites[0].choose_server(self._opened)
        )
        self._opened += 1

    def send(self, conn: str, data: bytes) -> None:
        if data.startswith(f"PUB {_RELOAD} ".encode()):
            self.reload_servers()
        else:
            self._servers.send(conn, data if self._is_direct else _PUBLISH.sub(self._address_publish, data))

    def _address_publish(self, found: re.Match[bytes]) -> bytes:
        subject = self._addressing.address_subject(found[2].decode(errors="surrogateescape"))
        return found[1] + subject.encode(errors="surrogateescape")

    def close(self, conn: str) -> None:
        self._servers.close(conn)

    def arrivals(self, until: Nanos) -> list[Arrival]:
        return self._servers.arrivals(until)

    def now(self) -> Nanos:
        return self._servers.now()

    def close_all(self) -> None:
        self._servers.close_all()


def play_trace(
    start: Start, deployment: Deployment, trace: Trace, *, is_direct: bool = False, skips_reload: bool = False
) -> Observations:
    """Start the servers, play ``trace``, and return the replies without the names of servers.

    With ``skips_reload``, the servers start with the files that they otherwise get from the reload.
    """
    before, after = (Configuration(deployment, trace, is_reloaded=each) for each in (False, True))
    played = add_replicas(trace) if deployment.is_replicated else trace
    if deployment.reload_percent and trace.steps and not skips_reload:
        at = deployment.count_steps_before_reload(trace)
        reload = Request(at=trace.steps[at].at, subject=_RELOAD)
        played = Trace(steps=[*played.steps[:at], reload, *played.steps[at:]], end=trace.end)
    servers = start(after if skips_reload else before)
    try:
        client = _Client(servers, before, after, is_direct=is_direct)
        if skips_reload:
            client.adopt_new_subjects()
        elif deployment.change is not Change.NOTHING and not deployment.reload_percent:
            client.reload_servers()
        servers.await_jetstream()
        # A closed route answers no request, so the player must not wait long for a response.
        (recording,) = play(client, [played], [PREFIX], servers.ahead, timeouts=0)
    finally:
        servers.stop()
    recording.is_clustered = True
    return said(drop_heartbeats_before_messages(normalize_recording(recording)))
