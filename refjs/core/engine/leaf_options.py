"""The leaf node settings that the core uses (CFG-LEAF-001)."""

from typing import final

from refjs.core.account.config import SecurityConfig
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.units import SECOND, Nanos


@final
@dataclass(frozen=True, slots=True)
class LeafOptions:
    """The settings of the leaf node listener, and the keepalive settings of all leaf node connections."""

    host: str = ""
    port: int = 0
    urls: tuple[str, ...] = ()
    """The ``host:port`` addresses at which leaf nodes can connect (LEAF-RMT-001)."""
    ws_urls: tuple[str, ...] = ()
    """The addresses at which leaf nodes can connect over WebSocket."""
    security: SecurityConfig | None = None
    """The users of the leaf node listener, or None if leaf nodes log in as the server's users (LEAF-AUT-001)."""
    account: str = ""
    """The account for incoming leaf nodes if no users are configured. An empty string means ``$G``."""
    auth_timeout: Nanos = 2 * SECOND
    min_version: str = ""
    isolate: bool = False
    tls_required: bool = False
    tls_verify: bool = False
    ping_interval: Nanos = 0
    """The interval between PINGs on inbound and outbound connections, or 0 for the server-wide interval."""
    ping_max: int = 0
    """The number of unanswered PINGs that makes a connection stale, or 0 for the server-wide number."""


@final
@dataclass(frozen=True, slots=True)
class LeafRemoteOptions:
    """The settings of one connection to a hub: the local account, subject restrictions and signed credentials."""

    account: str = ""
    """The local account to bind to the hub. An empty string means ``$G``."""
    deny_imports: tuple[str, ...] = ()
    deny_exports: tuple[str, ...] = ()
    is_hub: bool = False
    """Whether this server acts as the hub even though it initiated the connection."""
    isolate: bool = False
    """Whether to withhold the interest of other leaf nodes from the remote server."""
    request_isolation: bool = False
    """Whether to ask the remote server to withhold the interest of its other leaf nodes."""
    address: str = ""
    """The configured host and port, for use in log lines."""
    user: str = ""
    password: str = ""
    token: str = ""
    jwt: str = ""
    nkey: str = ""
    signature: str = ""
