"""Runs a cluster of server processes on the local machine for tests and benchmarks.

The same test can run against refjs and against a released nats-server. A restarted server keeps its ports, name and
store directory.
"""

import weakref
from collections.abc import Callable
from contextlib import ExitStack
from typing import Self, final

from refjs.support.processes.cluster_wiring import ClusterWiring
from refjs.support.processes.ports import free_ports as free_ports  # noqa: PLC0414 - public under this name too
from refjs.testing.peer import RefjsServer, ServerProcess
from refjs.testing.route_proxy import RouteProxy


@final
class ClusterProcesses:
    """A fully connected cluster of server processes named ``n1``, ``n2`` and so on.

    If ``proxied`` is true, all route traffic passes through a ``RouteProxy``, which a test can use to create
    partitions. The ``RouteProxy`` is available as the attribute ``proxy``.
    """

    def __init__(
        self,
        kind: Callable[..., ServerProcess] = RefjsServer,
        size: int = 3,
        *args: str,
        jetstream: bool = True,
        config: str = "",
        proxied: bool = False,
    ) -> None:
        self._stack = ExitStack()
        names = [f"n{index + 1}" for index in range(size)]
        wiring = ClusterWiring("test")
        self._stack.callback(weakref.finalize(self, wiring.close))
        self.proxy = RouteProxy({name: wiring.get_port(name) for name in names}) if proxied else None
        wiring.proxy_ports = {} if self.proxy is None else self.proxy.ports
        self.routes = ",".join(wiring.list_routes(names))
        """The comma-separated route URLs, which an additional server can use to join the cluster."""
        self.servers: dict[str, ServerProcess] = {}
        for name in names:
            flags = ["--server_name", name, "--cluster_name", wiring.name, "--routes", self.routes, *args]
            flags += ["--cluster", f"nats://{wiring.get_address(name)}"]
            flags += ["--cluster_advertise", wiring.get_advertised_address(name)]
            self.servers[name] = kind(*flags, port=wiring.get_port(name, "clients"), jetstream=jetstream, config=config)

    def __enter__(self) -> Self:
        try:
            if self.proxy is not None:
                self._stack.enter_context(self.proxy)
            for server in self.servers.values():
                self._stack.callback(server.close)
                server.launch()
            for server in self.servers.values():
                server.await_ready()
        except BaseException:
            self._stack.close()
            raise
        return self

    def __exit__(self, *_exc: object) -> None:
        self._stack.close()

    @property
    def urls(self) -> list[str]:
        """The client URLs of all servers."""
        return [server.url for server in self.servers.values()]

    @property
    def log(self) -> str:
        """The logs of all servers, concatenated."""
        return "\n".join(f"--- {name}\n{server.log}" for name, server in self.servers.items())
