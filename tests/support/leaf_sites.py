"""A hub and a leaf, each standalone or a cluster, as server processes of refjs or nats-server."""

import json
import random
import socket
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Self

from refjs.support.processes.ports import reserve_port
from refjs.testing.peer import ServerProcess


def stable_ports(count: int) -> list[int]:
    """Return free ports below the ephemeral range, which no outgoing connection can take while a server is down."""
    ports: set[int] = set()
    while len(ports) < count:
        port = random.SystemRandom().randrange(12_000, 32_000)
        with suppress(OSError), socket.create_server(("127.0.0.1", port)):
            ports.add(port)
    return list(ports)


def page(server: ServerProcess, path: str) -> Any:  # noqa: ANN401 - any JSON
    """Return a monitoring page of ``server``."""
    with urllib.request.urlopen(f"{server.monitor_url}/{path}", timeout=60) as response:
        return json.load(response)


class Site:
    """``size`` servers with the JetStream domain ``name``. With a ``hub``, each has a remote to another hub server.

    A leaf server is configured with one URL, and discovers the other hub servers.
    """

    def __init__(
        self,
        kind: Callable[..., ServerProcess],
        name: str,
        size: int,
        hub: Site | None = None,
        *,
        is_named: bool = True,
    ) -> None:
        self.name = name
        self.replicas = size
        self._reservations = [reserve_port() for _ in range(3 * size)]  # No other test may take a server's ports.
        ports: list[int] = [each.getsockname()[1] for each in self._reservations]
        self.leaf_ports = ports[:size]
        routes = ",".join(f'"nats://127.0.0.1:{port}"' for port in ports[size : 2 * size])
        self.servers: list[ServerProcess] = []
        for index in range(size):
            lines = [f"server_name: {name}{index + 1}", f"jetstream {{ domain: {name} }}" if is_named else ""]
            if size > 1:
                listen = f'listen: "127.0.0.1:{ports[size + index]}", routes: [{routes}]'
                lines.append(f"cluster {{ {f'name: {name},' if is_named else ''} {listen} }}")
            if hub is None:
                lines.append(f'leafnodes {{ listen: "127.0.0.1:{ports[index]}" }}')
            else:
                url = f"nats://127.0.0.1:{hub.leaf_ports[index % hub.replicas]}"
                lines.append(f'leafnodes {{ reconnect: "100ms", remotes: [{{ url: "{url}" }}] }}')
            port = ports[2 * size + index]
            self.servers.append(kind("-m", "-1", config="\n".join(lines), port=port, jetstream=is_named))

    def __enter__(self) -> Self:
        try:
            for server in self.servers:
                server.launch()
            for server in self.servers:
                server.await_ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_exc: object) -> None:
        for server in self.servers:
            server.kill()
            server.close()
        for reservation in self._reservations:
            reservation.close()

    def is_connected(self) -> bool:
        """Return whether every running server has a route to each other running server."""
        running = [server for server in self.servers if server.running]
        peers = [{route["remote_name"] for route in page(server, "routez")["routes"] or ()} for server in running]
        return all(len(names) == len(running) - 1 for names in peers)

    def links(self) -> list[int]:
        """Return the number of leaf node connections of each running server."""
        return [page(server, "leafz")["leafnodes"] for server in self.servers if server.running]

    @property
    def log(self) -> str:
        """The logs of all servers."""
        return "\n".join(server.log for server in self.servers)
