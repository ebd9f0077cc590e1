"""The running servers of one target, and the ways in which a client reaches them."""

import asyncio
import re
from collections.abc import Awaitable, Iterator
from contextlib import ExitStack, contextmanager
from enum import Enum, unique
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, final

import nats
from nats.aio.client import Client

from benchmarks.cases import MeasurementError, Target
from benchmarks.disk_use import ask
from benchmarks.wide.nats_command import RUN_SECONDS, find_nats_command
from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import ServerProcess
from tests.support.certificates import Authority

_DOMAIN: Final = "hub"
_POLL_SECONDS: Final = 0.005
_WEBSOCKET_PORT: Final = re.compile(r"Listening for websocket clients on ws://[^:]+:(\d+)")
_LEAF_PORT: Final = re.compile(r"Listening for leafnode connections on [^:]+:(\d+)")


@unique
class Way(Enum):
    """How the client reaches the stream's leader."""

    DIRECT = "direct"
    FOLLOWER = "follower"
    TLS = "TLS"
    WEBSOCKET = "WebSocket"
    LEAF = "leaf node"

    @property
    def needs_listeners(self) -> bool:
        """Whether the servers need more than their default configuration."""
        return self not in (Way.DIRECT, Way.FOLLOWER)


@final
class Site:
    """A standalone server or a cluster, with a client that prepares the jobs and checks their results."""

    def __init__(self, target: Target, servers: dict[str, ServerProcess], folder: Path, stack: ExitStack) -> None:
        self.target = target
        self.servers = servers
        self.folder = folder
        self.replicas = len(servers)
        self.kept: set[str] = set()
        """The streams that several jobs read."""
        self._stack = stack
        self._runner = stack.enter_context(asyncio.Runner())
        self._leaves: dict[str, ServerProcess] = {}
        self._client = self.connect(next(iter(servers.values())))
        stack.callback(lambda: self.wait(self._client.close()))

    def wait[T](self, work: Awaitable[T]) -> T:
        """Return the result of ``work``. Raise ``MeasurementError`` if it fails or takes too long."""
        try:
            return self._runner.run(asyncio.wait_for(work, RUN_SECONDS))
        except (nats.errors.Error, TimeoutError) as error:
            raise MeasurementError(str(error) or f"not done after {RUN_SECONDS} s") from error

    def connect(self, server: ServerProcess) -> Client:
        """Return a new connection of the official Python client."""
        return self.wait(nats.connect(server.url, allow_reconnect=False))

    def ask(self, endpoint: str, **body: object) -> Any:  # noqa: ANN401 - JSON
        """Repeat a request to the JetStream API until it succeeds, and return the response."""
        return self.wait(ask(self._client, endpoint, body))

    def create_stream(self, name: str, **config: object) -> None:
        """Create a stream with one replica on each server."""
        self.ask(f"STREAM.CREATE.{name}", name=name, num_replicas=self.replicas, **config)

    def read_state(self, stream: str) -> dict[str, int]:
        """Return the state of a stream."""
        state: dict[str, int] = self.ask(f"STREAM.INFO.{stream}")["state"]
        return state

    def await_messages(self, stream: str, count: int) -> None:
        """Wait until the stream holds exactly ``count`` messages."""

        async def poll() -> None:
            while (await ask(self._client, f"STREAM.INFO.{stream}", {}))["state"]["messages"] != count:  # noqa: ASYNC110
                await asyncio.sleep(_POLL_SECONDS)

        self.wait(poll())

    def delete_streams(self) -> None:
        """Delete the streams that are not ``kept``."""
        for name in set(self.ask("STREAM.NAMES")["streams"] or ()) - self.kept:
            self.ask(f"STREAM.DELETE.{name}")

    def find_leader(self, stream: str = "") -> ServerProcess:
        """Return the server that leads the stream, or the first server if no stream is named."""
        if not stream or self.replicas == 1:
            return next(iter(self.servers.values()))
        return self.servers[self.ask(f"STREAM.INFO.{stream}")["cluster"]["leader"]]

    def build_command(self, way: Way, stream: str = "") -> list[str]:
        """Return the beginning of a ``nats`` command that reaches the leader of ``stream`` in this way."""
        server = self.find_leader(stream)
        match way:
            case Way.DIRECT:
                flags = [server.url]
            case Way.FOLLOWER:
                flags = [next(each.url for each in self.servers.values() if each is not server)]
            case Way.TLS:
                flags = [f"tls://localhost:{server.port}", "--tlsca", str(self.folder / "ca.pem")]
            case Way.WEBSOCKET:
                flags = [f"ws://{server.host}:{_WEBSOCKET_PORT.findall(server.log)[0]}"]
            case Way.LEAF:
                flags = [self._start_leaf(server).url, "--js-domain", _DOMAIN]
        return [str(find_nats_command()), "--no-context", "--timeout", f"{RUN_SECONDS}s", "--server", *flags]

    def _start_leaf(self, hub: ServerProcess) -> ServerProcess:
        """Return the leaf node of ``hub``. It is of the same program, and has no JetStream."""
        if hub.url not in self._leaves:
            remote = f"nats-leaf://{hub.host}:{_LEAF_PORT.findall(hub.log)[0]}"
            config = f'leafnodes {{ remotes: [{{ url: "{remote}" }}] }}'
            leaf = self._stack.enter_context(self.target.kind(config=config, jetstream=False))
            client = self.connect(leaf)
            self.wait(ask(client, "INFO", {}, prefix=f"$JS.{_DOMAIN}.API"))
            self.wait(client.close())
            self._leaves[hub.url] = leaf
        return self._leaves[hub.url]


@contextmanager
def start_site(target: Target, replicas: int, *, listeners: bool) -> Iterator[Site]:
    """Start ``replicas`` servers. With ``listeners``, they also accept TLS, WebSocket and leaf nodes."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="refjs-bench-")))
        domain = f"domain: {_DOMAIN}" if listeners else ""
        config = f"jetstream {{ sync_interval: {target.sync_interval}\n{domain} }}"
        if listeners:
            pair = Authority(folder).server()
            config += f"""
                tls {{ cert_file: "{pair.cert_file}", key_file: "{pair.key_file}" }}
                allow_non_tls: true
                websocket {{ listen: "127.0.0.1:-1", no_tls: true }}
                leafnodes {{ listen: "127.0.0.1:-1" }}"""
        if replicas == 1:
            servers = {"n1": stack.enter_context(target.start(config))}
        else:
            servers = stack.enter_context(ClusterProcesses(target.kind, replicas, config=config)).servers
        site = Site(target, servers, folder, stack)
        site.create_stream("READY")  # This succeeds once a cluster has a leader and knows all its servers.
        site.delete_streams()
        yield site
