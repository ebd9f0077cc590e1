"""Runs the servers of a deployment as processes of nats-server or refjs."""

import json
import signal
import time
import urllib.request
from collections.abc import Callable
from contextlib import closing
from typing import Any, Final, final

from refjs.conform.connections.link import Arrival, SocketLink
from refjs.core.types.units import Nanos
from refjs.testing.peer import ServerProcess
from tests.search.routes.client import Servers
from tests.search.routes.configuration import HOST, Configuration, Ports
from tests.search.routes.deployment import OWNER
from tests.support.leaf_sites import stable_ports
from tests.support.session import Session
from tests.support.waiting import until

_INTEREST_SECONDS: Final = 0.1
"""The wait for interest to reach the other servers, which no page reports."""


@final
class Processes(Servers):
    """A process of the given ``kind`` for each server."""

    def __init__(self, kind: Callable[..., ServerProcess], configuration: Configuration) -> None:
        self._configuration = configuration
        sites = configuration.deployment.sites
        free = stable_ports(4 * sum(site.size for site in sites))
        self._ports = {name: Ports(*(free.pop() for _ in Ports._fields)) for site in sites for name in site.servers}
        files = configuration.write_files(self._ports.__getitem__)
        self.servers = {
            name: kind(config=files[name], port=self._ports[name].clients, jetstream=index < site.stores)
            for site in sites
            for index, name in enumerate(site.servers)
        }
        self._link = SocketLink(self.servers[sites[0].servers[0]].url)
        self.ahead = time.time_ns() - self._link.now()
        try:
            for server in self.servers.values():
                server.launch()
            for server in self.servers.values():
                server.await_ready()
            until(self._is_connected, "the servers connect")
        except BaseException:
            self.stop()
            raise

    def _read_page(self, server: str, page: str) -> Any:  # noqa: ANN401 - JSON
        with urllib.request.urlopen(f"http://{HOST}:{self._ports[server].monitor}/{page}", timeout=30) as response:
            return json.load(response)

    def _is_connected(self) -> bool:
        deployment = self._configuration.deployment
        for position, site in enumerate(deployment.sites):
            remotes = 2 * len(deployment.list_hubs(position)) * self._configuration.has_leaf_connections
            for name in site.servers:
                peers = {each["remote_name"] for each in self._read_page(name, "routez")["routes"] or ()}
                hubs = [each for each in self._read_page(name, "leafz")["leafs"] or () if each["is_spoke"]]
                if (len(peers), len(hubs)) != (site.size - 1, remotes):
                    return False
        return True

    def reload(self, configuration: Configuration) -> None:
        self._configuration = configuration
        for name, text in configuration.write_files(self._ports.__getitem__).items():
            (self.servers[name].home / "server.conf").write_text(text, encoding="utf-8")
            self.servers[name].send_signal(signal.SIGHUP)
        servers = self.servers.values()
        until(lambda: all("Reloaded server configuration" in each.log for each in servers), "the servers reload", 10)
        until(self._is_connected, "the servers connect")
        time.sleep(_INTEREST_SECONDS)

    def await_jetstream(self) -> None:
        for site in self._configuration.deployment.sites:
            if site.stores > 1:
                login: dict[str, Any] = {"user": OWNER, "pass": OWNER}
                with closing(Session(self._ports[site.servers[0]].clients, **login)) as client:
                    _create_and_delete_stream(client, site.stores)
        time.sleep(_INTEREST_SECONDS)

    def stop(self) -> None:
        self._link.close_all()
        for server in self.servers.values():
            server.kill()
            server.close()

    def open(self, conn: str, server: str = "") -> None:
        self._link.connect_to_address(conn, (HOST, self._ports[server].clients))

    def send(self, conn: str, data: bytes) -> None:
        self._link.send(conn, data)

    def close(self, conn: str) -> None:
        self._link.close(conn)

    def close_all(self) -> None:
        self._link.close_all()

    def arrivals(self, until: Nanos) -> list[Arrival]:
        return self._link.arrivals(until)

    def now(self) -> Nanos:
        return self._link.now()


def _create_and_delete_stream(client: Session, replicas: int) -> None:
    config = {"name": "READY", "num_replicas": replicas}
    until(lambda: "config" in client.json("$JS.API.STREAM.CREATE.READY", config, 0.5), "a stream is created")
    assert client.json("$JS.API.STREAM.DELETE.READY").get("success")
