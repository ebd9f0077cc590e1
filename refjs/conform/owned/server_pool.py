"""Manages the servers for vectors that restart or reconfigure a server, or that need a cluster."""

import queue
from collections.abc import Mapping, Sequence
from types import TracebackType
from typing import Final, Self, final

from refjs.conform.connections.access import url_with_port_placeholder
from refjs.conform.connections.link import Arrival, Link, SocketLink, parse_url
from refjs.conform.language.matching import Json
from refjs.conform.language.vector import Need, Operation, Reload, Restart, Start, Stop, Vector
from refjs.conform.owned.configuration import UnsupportedError
from refjs.conform.owned.server import OwnedServer
from refjs.conform.owned.server_group import ServerGroup
from refjs.core.types.units import Nanos

NO_SETTING: Final = "not run: the adapter cannot express the vector's settings"

_AT_A_TIME: Final = 2
"""The number of vectors that may restart a server concurrently, each on its own server."""


@final
class ServerPool:
    """One shared server for ordinary vectors, plus dedicated servers for vectors that need to control a server.

    ``command`` and ``url`` have the same meaning as for ``OwnedServer``. Only one server can run if the start command
    does not accept a port and a storage directory. With only one server, the vectors that restart it run after all
    other vectors have finished.
    """

    def __init__(self, command: str, url: str | None = None) -> None:
        self._command = command
        self._server = OwnedServer(command, url)
        self._other_url = url_with_port_placeholder(url or "")
        self.apart = self._server.takes_address
        """Whether the vectors that need to control a server get dedicated servers."""
        self._racks = [ServerGroup({"": self._server})]
        self._free: queue.SimpleQueue[ServerGroup] = queue.SimpleQueue()
        self._clusters: dict[tuple[str, ...], queue.SimpleQueue[ServerGroup]] = {}
        if self.apart:
            self._racks += [ServerGroup({"": OwnedServer(command, self._other_url)}) for _ in range(_AT_A_TIME)]
        for group in self._racks[self.apart :]:
            self._free.put(group)

    def __enter__(self) -> Self:
        try:
            self._server.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        self.close()

    @property
    def url(self) -> str:
        """The URL of the shared server, including any credentials."""
        return self._server.target

    @property
    def max_concurrent_vectors(self) -> int:
        """The number of vectors that can restart a server at the same time."""
        return _AT_A_TIME if self.apart else 1

    def connect(self, vector: Vector) -> Link:
        """Reserve servers for the vector and return a ``Link`` to them. Block until servers are available."""
        if vector.servers and self.apart:
            free = self._clusters.setdefault(tuple(vector.servers), queue.SimpleQueue())
            return OwnedLink(self._acquire_cluster(vector.servers, free), free)
        return OwnedLink(self._free.get(), self._free)

    def crash_log(self) -> str | None:
        """Return the output of the first server that has crashed, or None if none has."""
        return next(filter(None, (group.crash_log() for group in self._racks)), None)

    def ensure_shared_server_running(self) -> None:
        """Start the shared server again if a vector that had to borrow it has left it stopped."""
        if not self.apart:
            self._racks[0].start_stopped_servers()

    def close(self) -> None:
        """Stop all servers and delete their stores."""
        for group in self._racks:
            group.close()

    def _acquire_cluster(self, names: Sequence[str], free: queue.SimpleQueue[ServerGroup]) -> ServerGroup:
        """Return an idle cluster with these server names, or create a new cluster if none is idle."""
        try:
            return free.get_nowait()
        except queue.Empty:
            group = ServerGroup.for_cluster(self._command, names, self._other_url)
            self._racks.append(group)
            return group


@final
class OwnedLink(Link):
    """A ``Link`` that connects to the servers of a ``group`` and can also start, stop, restart and reload them.

    ``close_all`` puts the server group back in the ``free`` queue, so that another vector can use it.
    """

    def __init__(self, group: ServerGroup, free: queue.SimpleQueue[ServerGroup]) -> None:
        self._rack = group
        self._free = free
        self._sockets = SocketLink(group.server("").target)
        self.login = self._sockets.login
        self._prepared = False

    def grants(self, need: Need) -> bool:
        return need is Need.RESTART or self._rack.server("").configurable

    def credentials(self, conn: str, /) -> Mapping[str, str]:
        return self._sockets.credentials(conn)

    def admit(self, vector: Vector) -> str:
        try:
            for step in vector.operations:
                if isinstance(step, Restart | Reload) and step.config is not None:
                    self._rack.server("").check_settings(step.config, "reload" if isinstance(step, Reload) else "start")
        except UnsupportedError:
            return NO_SETTING
        return super().admit(vector)

    def open(self, conn: str, server: str = "") -> None:
        self._start_servers_once()
        self._sockets.connect_to_address(conn, parse_url(self._rack.server(server).url))

    def operate(self, operation: Operation) -> None:
        if isinstance(operation, Restart) and operation.config is not None and not self._prepared:
            # Start the server with the requested configuration straight away, which avoids an extra restart.
            self._start_servers_once(operation.config)
            return
        self._start_servers_once()
        server = self._rack.server(operation.server)
        # If the operation fails, ``tainted`` stays set, so the servers are reset before their next use.
        self._rack.tainted = True
        match operation:
            case Restart():
                server.restart(kill=operation.kill, settings=operation.config)
            case Stop():
                server.stop(kill=operation.kill)
            case Start():
                server.start()
            case Reload():
                server.reload(operation.config)
        self._rack.tainted = server.configured

    def send(self, conn: str, data: bytes) -> None:
        self._sockets.send(conn, data)

    def close(self, conn: str) -> None:
        self._sockets.close(conn)

    def arrivals(self, until: Nanos) -> list[Arrival]:
        return self._sockets.arrivals(until)

    def now(self) -> Nanos:
        return self._sockets.now()

    def close_all(self) -> None:
        self._sockets.close_all()
        self._free.put(self._rack)

    def _start_servers_once(self, settings: Mapping[str, Json] | None = None) -> None:
        if not self._prepared:
            self._rack.start_stopped_servers(settings)
            self._prepared = True
