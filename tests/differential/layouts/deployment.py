"""The running servers of one layout, behind one client port."""

import json
import signal
import time
import urllib.error
import urllib.request
from abc import ABC, abstractmethod
from contextlib import ExitStack
from functools import partial
from itertools import count, islice
from typing import Any, Final, final

from refjs.support.processes.ports import reserve_port
from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.layouts.catalogue import Auth, Layout, Mix, Restart
from tests.differential.layouts.forked import ForkedServer
from tests.differential.layouts.plan import Plan, Position
from tests.differential.layouts.relay import HOST, Destination, Relay
from tests.differential.layouts.service_client import CalloutService, upload
from tests.support.idle import await_idle
from tests.support.requester import Requester

_READY_SECONDS: Final = 60.0
_LINES_SHOWN: Final = 12
_USAGE_SECONDS: Final = 1.7
"""How long a request for account info is delayed. Cluster servers exchange their usage only every 1.5 seconds."""
_RELOADED: Final = "Reloaded server configuration"
_HTTP: Final = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Deployment(ABC):
    """One or more servers. A test connects to ``host`` and ``port``, as it would to a single server."""

    host: Final = HOST
    servers: dict[str, ServerProcess]
    """The server processes by name, for a test that needs a particular one."""
    _restarted = Restart.NONE

    @property
    @abstractmethod
    def port(self) -> int:
        """The port that clients connect to."""

    @abstractmethod
    def start(self) -> None:
        """Start the servers, and wait until they are connected and JetStream is available."""

    @abstractmethod
    def restart(self, which: Restart) -> None:
        """Restart ``n1`` or all servers, and wait as ``start`` does."""

    @abstractmethod
    def _configure(self, config: str) -> None:
        """Write the configuration files."""

    @property
    def url(self) -> str:
        """The URL that clients connect to."""
        return f"nats://{self.host}:{self.port}"

    @property
    def problems(self) -> str:
        """The last warnings, errors and tracebacks in the log of each server."""
        return "\n".join(
            f"{name}: {line}"
            for name, server in self.servers.items()
            for line in [line for line in server.log.splitlines() if "[INF]" not in line][-_LINES_SHOWN:]
        )

    def prepare(self, restart: Restart) -> None:
        """Get ready for the next test. Restart servers unless that has already happened."""
        if restart is not self._restarted:
            self._restarted = restart
            self.restart(restart)

    def await_idle(self) -> None:
        """Wait until the servers have finished all pending work."""
        await_idle([server.pid for server in self.servers.values() if server.running])

    def reload(self, config: str) -> None:
        """Replace the test's configuration, and reload every server."""
        self._configure(config)
        for server in self.servers.values():
            before = server.log.count(_RELOADED)
            server.send_signal(signal.SIGHUP)
            deadline = time.monotonic() + _READY_SECONDS
            while server.log.count(_RELOADED) == before:
                assert time.monotonic() < deadline and "Failed to reload" not in server.log, server.log  # noqa: PT018
                time.sleep(0.005)
        self.await_idle()

    def delete_streams(self) -> None:
        """Delete the streams that a client without credentials can see."""
        with Requester((self.host, self.port)) as requester:
            names = requester.ask("STREAM.NAMES").get("streams")
            for name in names if isinstance(names, list) else ():
                requester.ask(f"STREAM.DELETE.{name}")

    def close(self) -> None:
        """Kill the servers and delete their files."""
        for server in self.servers.values():
            server.kill()
            server.close()


@final
class Standalone(Deployment):
    """One server with exactly the test's configuration, to which clients connect directly."""

    def __init__(self, layout: Layout, config: str, *, jetstream: bool) -> None:
        self._server = (RealServer if layout.mix is Mix.ALL else ForkedServer)(config=config, jetstream=jetstream)
        self.servers = {"n1": self._server}

    @property
    def port(self) -> int:
        return self._server.port

    def start(self) -> None:
        self._server.start()

    def restart(self, which: Restart) -> None:
        self._server.restart()

    def _configure(self, config: str) -> None:
        (self._server.home / "server.conf").write_text(config, encoding="utf-8")


@final
class Network(Deployment):
    """A cluster, or a hub with leaf nodes. Clients are connected to the servers in turn, beginning with a leaf."""

    def __init__(self, layout: Layout, config: str, *, jetstream: bool) -> None:
        self._layout, self._jetstream = layout, jetstream
        self._plan = Plan(layout, config, jetstream=jetstream)
        names = [f"n{n + 1}" for n in range(layout.hubs)] + [f"l{n + 1}" for n in range(layout.leaves)]
        with ExitStack() as reservations:  # No other test may take a port while its server restarts.
            ports = (reservations.enter_context(reserve_port()).getsockname()[1] for _ in count())
            self._positions = [Position(name, *islice(ports, 4)) for name in names]
            self.servers = {}
            for position in self._positions:
                is_real = layout.mix in (Mix.ALL, Mix.LEAF if position.is_leaf else Mix.HUB)
                kind = RealServer if is_real else ForkedServer
                self.servers[position.name] = kind("-c", "server.conf", port=position.client_port, jetstream=False)
            self._configure(config)
            self._reservations = reservations.pop_all()
        self._in_turn = sorted(self._positions, key=lambda each: (each.name[1:], not each.is_leaf))
        self._relay = Relay(
            [Destination(each.client_port, partial(self._rewrite, each)) for each in self._in_turn], self.await_idle
        )
        self._usage_is_stale = False

    @property
    def port(self) -> int:
        return self._relay.port

    def start(self) -> None:
        self._start(self._positions)
        if self._plan.uploads:
            upload(self._positions[1].client_port, self._plan.system_user, self._plan.uploads.values())
            self.await_idle()

    def restart(self, which: Restart) -> None:
        positions = self._positions if which is Restart.ALL else self._positions[:1]
        for position in reversed(positions):
            self.servers[position.name].stop()
        self._start(positions)

    def prepare(self, restart: Restart) -> None:
        super().prepare(restart)
        self._relay.accepted = 0

    def close(self) -> None:
        with self._reservations:
            self._relay.close()
            super().close()

    def await_ready(self) -> None:
        """Wait until all routes and leaf node connections are up, and each JetStream cluster has a leader."""
        deadline = time.monotonic() + _READY_SECONDS
        while missing := next(filter(None, map(self._missing, self._positions)), ""):
            assert time.monotonic() < deadline, f"{self._layout.name}: {missing}\n{self.problems}"
            time.sleep(0.05)

    def connect_next_to(self, name: str) -> None:
        """Connect the next client to the server ``name``. Later clients continue in turn from there."""
        self._relay.accepted = [each.name for each in self._in_turn].index(name)

    def page(self, name: str, path: str) -> Any:  # noqa: ANN401 - any JSON
        """Return a monitoring page of the server ``name`` as JSON, whatever its HTTP status."""
        port = next(each.monitor_port for each in self._positions if each.name == name)
        try:
            answer = _HTTP.open(f"http://{HOST}:{port}{path}", timeout=_READY_SECONDS)
        except urllib.error.HTTPError as error:
            answer = error
        with answer:
            return json.load(answer)

    def _rewrite(self, position: Position, data: bytes) -> bytes:
        asks_for_usage = b"API.INFO " in data
        if asks_for_usage and self._usage_is_stale and self._layout.hubs > 1:
            time.sleep(_USAGE_SECONDS)
        if b"PUB " in data:
            self._usage_is_stale = not asks_for_usage
        return self._plan.rewrite(position, data)

    def _configure(self, config: str) -> None:
        self._plan = Plan(self._layout, config, jetstream=self._jetstream)
        for position in self._positions:
            text = self._plan.config(position, self._positions)
            (self.servers[position.name].home / "server.conf").write_text(text, encoding="utf-8")

    def _start(self, positions: list[Position]) -> None:
        for position in positions:  # One by one, so that each finds the earlier ones at its first attempt.
            self.servers[position.name].start()
        self.await_ready()
        if self._layout.auth is Auth.CALLOUT and self._positions[-1] in positions:
            CalloutService(self._positions[-1].client_port, self._plan.security)
        self.await_idle()

    def _missing(self, position: Position) -> str:
        """Return why a server is not ready yet, or an empty string."""
        name = position.name
        peers = (self._layout.leaves if position.is_leaf else self._layout.hubs) - 1
        assert self.servers[name].running, f"{name} has exited\n{self.problems}"
        if peers and self.page(name, "/routez")["num_routes"] != peers:
            return f"{name} lacks a route"
        if position.is_leaf and self.page(name, "/leafz")["leafnodes"] != len(self._plan.linked_accounts):
            return f"{name} lacks a leaf node connection"
        if peers and self._plan.has_jetstream(position):
            meta = self.page(name, "/jsz").get("meta_cluster", {})
            current = [each for each in meta.get("replicas", ()) if each["current"] and not each.get("offline")]
            if not meta.get("leader") or (meta["leader"] == name and len(current) != peers):
                return f"the meta group is incomplete on {name}: {meta}"
            if (health := self.page(name, "/healthz"))["status"] != "ok":
                return f"{name} is not healthy: {health}"
        return ""
