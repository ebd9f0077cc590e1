"""The interface through which monitoring reads process information, which the sans-IO core cannot access.

If a broker does not run in a server process, monitoring describes a newly started server on a single-core machine.
"""

from dataclasses import field
from typing import Protocol, final

from refjs.core.engine.cluster_state import RemoteView, RouteView
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.units import Nanos


@final
@dataclass(frozen=True, slots=True)
class ServerFacts:
    """The server's configured and static properties. Times are nanoseconds since the Unix epoch."""

    started: Nanos = 0
    loaded: Nanos = 0
    """The time at which the configuration was last loaded."""
    digest: str = ""
    """The digest of the configuration file (``sha256:...``), or an empty string if there is no file."""
    build: str = ""
    """The build identifier that refjs reports in place of nats-server's git commit."""
    runtime: str = ""
    """The runtime version that refjs reports in place of nats-server's Go version."""
    cores: int = 1
    tags: tuple[str, ...] = ()
    metadata: tuple[tuple[str, str], ...] = ()
    feature_flags: tuple[tuple[str, bool], ...] = ()
    not_served: tuple[str, ...] = ()
    """The configured features that this server does not provide."""
    http_host: str = ""
    http_port: int = 0
    http_base_path: str = ""
    https_port: int = 0
    tls_required: bool = False
    tls_verify: bool = False
    tls_timeout: Nanos = 2_000_000_000
    certificate_ends: Nanos = 0
    """The expiry time of the client listener's TLS certificate, or 0 if there is no certificate."""
    max_connect_line: int = 0
    """The maximum length of a CONNECT line, or 0 if ``max_control_line`` applies."""
    max_pending: int = 64 << 20
    max_subscriptions: int = 0
    write_deadline: Nanos = 10_000_000_000
    max_memory: int = 0
    max_storage: int = 0
    store_dir: str = ""
    compress_ok: bool = False
    """The ``compress_ok`` monitoring field, which nats-server sets whenever JetStream is configured in a file."""
    blocks: tuple[tuple[str, str], ...] = ()
    """The configured ``cluster``, ``leaf`` and ``websocket`` blocks of ``/varz``, as pairs of name and JSON."""

    def varz_block(self, name: str) -> str:
        """Return the JSON of a ``/varz`` block, or an empty object if the block is not configured."""
        return dict(self.blocks).get(name, "{}")


@final
@dataclass(slots=True)
class ProcessFigures:
    """The current resource usage and state of the server process."""

    memory: int = 0
    """The process's memory usage in bytes."""
    cpu: int = 0
    """The process's CPU usage, in tenths of a percent of one core."""
    requests: dict[str, int] = field(default_factory=dict)
    """The number of HTTP requests for each monitoring page."""
    closed_listeners: tuple[str, ...] = ()
    """The configured listeners that accept no connections, because the server is starting or in lame duck mode."""


class ProcessInfo(Protocol):
    """Information about the process in which a broker runs."""

    def facts(self) -> ServerFacts:
        """Return the server's configured and static properties."""

    def figures(self) -> ProcessFigures:
        """Return the process's current resource usage."""

    def routes(self) -> list[RouteView]:
        """Return the route connections to the other servers of the cluster."""

    def remotes(self) -> list[RemoteView]:
        """Return the hubs that this server is configured to connect to."""


@final
class NoProcessInfo(ProcessInfo):
    """Default process information for a broker that does not run in a server process."""

    def __init__(self, started: Nanos) -> None:
        self._started = started

    def facts(self) -> ServerFacts:
        return ServerFacts(started=self._started, loaded=self._started)

    def figures(self) -> ProcessFigures:
        return ProcessFigures()

    def routes(self) -> list[RouteView]:
        return []

    def remotes(self) -> list[RemoteView]:
        return []
