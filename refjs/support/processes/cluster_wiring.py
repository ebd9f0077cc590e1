"""Assigns the ports of a cluster's servers on this machine, and writes the settings that connect them."""

import socket
from collections.abc import Callable, Iterable
from typing import Final, final

from refjs.support.processes.ports import reserve_port

_HOST: Final = "127.0.0.1"


@final
class ClusterWiring:
    """The ports and routes of the cluster ``name``. ``reserve`` returns a socket that is bound to a free port.

    A port stays reserved until ``close``. Otherwise another cluster could get a stopped server's route port, and would
    join this one.
    """

    def __init__(self, name: str, reserve: Callable[[], socket.socket] = reserve_port) -> None:
        self.name = name
        self._reserve = reserve
        self.proxy_ports: dict[str, int] = {}
        """For a server whose routes pass through a proxy, the port on which that proxy accepts them."""
        self._ports: dict[tuple[str, str], int] = {}
        self._reserved: list[socket.socket] = []

    def get_port(self, server: str, listener: str = "routes") -> int:
        """Return the port of one of a server's listeners. The first call reserves it."""
        if (server, listener) not in self._ports:
            self._reserved.append(self._reserve())
            self._ports[server, listener] = self._reserved[-1].getsockname()[1]
        return self._ports[server, listener]

    def get_address(self, server: str, listener: str = "routes") -> str:
        """Return the host and the port of a listener."""
        return f"{_HOST}:{self.get_port(server, listener)}"

    def get_advertised_address(self, server: str) -> str:
        """Return the address to which the other servers open their routes."""
        return f"{_HOST}:{self.proxy_ports.get(server) or self.get_port(server)}"

    def list_routes(self, members: Iterable[str]) -> list[str]:
        """Return the route URLs of ``members``."""
        return [f"nats://{self.get_advertised_address(each)}" for each in members]

    def build_cluster_block(self, server: str, members: Iterable[str]) -> dict[str, object]:
        """Return the ``cluster`` block of a server that opens routes to ``members``."""
        proxy = {"advertise": self.get_advertised_address(server)} if server in self.proxy_ports else {}
        return {"name": self.name, "listen": self.get_address(server), **proxy, "routes": self.list_routes(members)}

    def close(self) -> None:
        """Release the ports."""
        for reservation in self._reserved:
            reservation.close()
