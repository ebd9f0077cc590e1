"""Starts, disrupts and stops the server processes of one cluster, or one standalone server."""

import signal
import threading
from collections.abc import Mapping, Sequence
from typing import Final, Self, final

from refjs.conform.connections.link import TargetError
from refjs.conform.language.matching import Json
from refjs.conform.owned.server import HOST, OwnedServer
from refjs.support.processes.cluster_wiring import ClusterWiring

CLUSTER: Final = "oracle"
PAUSE_SECONDS: Final = 10
"""Longer than an election timeout."""
_LAME_DUCK_SECONDS: Final = 8


@final
class ServerGroup:
    """A standalone server or a cluster, which starts on demand."""

    def __init__(self, servers: Mapping[str, OwnedServer]) -> None:
        self.servers = dict(servers)
        self.wiring = ClusterWiring(CLUSTER)
        self.tainted = False
        """Whether the servers must be reset before their next use."""

    @classmethod
    def for_cluster(cls, command: str, names: Sequence[str], url: str | None = None) -> Self:
        """Return stopped servers that form a cluster when they start. The arguments are those of ``OwnedServer``."""
        group = cls({})
        for name in names:
            # The reservation keeps other processes off the client port before the first start, and while it is down.
            own_url = url or f"nats://{group.wiring.get_address(name, 'clients')}"
            server = group.servers[name] = OwnedServer(command, own_url, name=name)
            routes = group.wiring.list_routes(each for each in names if each != name)
            # Adapters expect the host and the port as separate settings.
            server.join({"name": CLUSTER, "host": HOST, "port": group.wiring.get_port(name), "routes": routes})
        return group

    def server(self, name: str) -> OwnedServer:
        """Return the server with this name, or the first server if the name is empty."""
        found = self.servers.get(name or next(iter(self.servers)))
        if found is None:
            raise TargetError(f"The vector does not declare a server named {name}.")
        return found

    def crash_log(self) -> str | None:
        """Return the output of the first server that has crashed or hangs, or None if there is none."""
        return next(filter(None, (server.crash_log() for server in self.servers.values())), None)

    def start_stopped_servers(self, settings: Mapping[str, Json] | None = None) -> None:
        """Start all stopped servers in the group.

        If ``tainted`` is set or ``settings`` is given, the servers are first killed and their stores are deleted.
        """
        if self.tainted or settings is not None:
            for server in self.servers.values():
                server.forget()
        # If a server fails to start, ``tainted`` stays set, so the servers are reset before their next use.
        self.tainted = True
        stopped = [server for server in self.servers.values() if not server.answers()]
        for server in stopped:
            server.launch(settings)
        for server in stopped:
            server.await_greeting()
        self.tainted = settings is not None

    def stop_lame_duck(self, name: str) -> None:
        """Let a server in lame duck mode exit by itself, and kill it if it does not. It may ignore SIGTERM."""
        self.servers[name].await_exit(_LAME_DUCK_SECONDS)
        self.servers[name].stop(kill=True)

    def pause(self, name: str, is_over: threading.Event) -> None:
        """Suspend a server for ``PAUSE_SECONDS``, or until ``is_over`` is set."""
        self.servers[name].send_signal(signal.SIGSTOP)
        try:
            is_over.wait(PAUSE_SECONDS)
        finally:
            self.servers[name].send_signal(signal.SIGCONT)

    def close(self) -> None:
        """Stop all servers, and delete their stores."""
        for server in self.servers.values():
            if len(self.servers) > 1:  # A clean shutdown would first hand over every Raft group.
                server.forget()
            server.close()
        self.wiring.close()
