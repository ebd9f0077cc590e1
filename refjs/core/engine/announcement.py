"""The connection details that the server advertises in INFO for each listener (PRO-INF-007)."""

from dataclasses import field
from typing import final

from refjs.core.account.connection_kind import ConnectionKind
from refjs.core.lazy_dataclass import dataclass


@final
@dataclass(frozen=True, slots=True)
class Endpoint:
    """A listener's advertised address, and whether TLS is required, verified or available."""

    host: str = ""
    port: int = 0
    tls_required: bool = False
    tls_verify: bool = False
    tls_available: bool = False


@final
@dataclass(frozen=True, slots=True)
class Announcement:
    """The server addresses that are advertised to clients and leaf nodes.

    If ``lame_duck`` is true, clients are asked to reconnect to another server (PRO-LIV-003).
    """

    client: Endpoint = field(default_factory=Endpoint)
    websocket: Endpoint = field(default_factory=Endpoint)
    connect_urls: tuple[str, ...] = ()
    ws_connect_urls: tuple[str, ...] = ()
    leafnode_urls: tuple[str, ...] = ()
    """The addresses at which leaf nodes can connect, or an empty tuple to keep advertising the previous addresses."""
    lame_duck: bool = False

    def endpoint(self, kind: ConnectionKind) -> Endpoint:
        """Return the listener that accepts connections of type ``kind``."""
        return self.websocket if kind is ConnectionKind.WEBSOCKET else self.client

    def elsewhere(self, kind: ConnectionKind) -> tuple[str, ...]:
        """Return the alternative addresses to advertise to a connection of type ``kind``."""
        return self.ws_connect_urls if kind is ConnectionKind.WEBSOCKET else self.connect_urls
