"""A broker's startup options, as plain values derived from the command line and the configuration file."""

from dataclasses import field
from typing import final

from refjs.core.account.config import SecurityConfig
from refjs.core.engine.announcement import Announcement
from refjs.core.engine.leaf_options import LeafOptions
from refjs.core.engine.server_quota import JetStreamBounds
from refjs.core.engine.turn import TurnLimits
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.release_behaviour import UNIMITATED, ReleaseBehaviour
from refjs.core.types.units import MINUTE, SECOND, Nanos


@final
@dataclass(frozen=True, slots=True)
class FlowLimits:
    """When a server closes a connection or refuses a request, instead of holding more for it (docs/decisions/0037).

    A client can notice these limits. The threshold at which a sender only has to wait is ``Sizes.backlog_bytes``.
    """

    max_pending: int = 64 << 20
    """The unwritten bytes above which a client is a slow consumer (PRO-LIV-002)."""
    stalls_producers: bool = True
    """Whether a client that is close to ``max_pending`` briefly stalls its publishers."""
    write_deadline: Nanos = 10 * SECOND
    route_write_deadline: Nanos = 10 * SECOND
    leaf_write_deadline: Nanos = 10 * SECOND
    """How long a client, a route and a leaf node connection may leave their output unread."""
    held_bytes: int = 64 << 20
    """The bytes that the server holds for one route, one leaf node connection, or the open batches of one stream.

    Reads are refused at half of it. Publishes that could not be paused are refused at twice as much, and so are the
    messages of a loop of imports. A restore fails if its client sends more than this ahead.
    """
    held_during_login: int = 8 << 20
    """The bytes that a client or a leaf node may send while its login is pending."""
    imitates_release: bool = False
    """Whether the limits are nats-server's, which closes some clients that still read, and bounds no batch's size."""


@final
@dataclass(slots=True)
class BrokerOptions:
    """The broker's options. Sizes are in bytes, and durations are in nanoseconds."""

    server_name: str = "refjs"
    server_id: str = ""
    """The 56-character server ID in INFO, or an empty string to use the server name as the ID (PRO-INF-002)."""
    xkey: str = ""
    """The public encryption key (xkey) that the server advertises in INFO (PRO-AUT-006)."""
    host: str = "0.0.0.0"  # noqa: S104 - nats-server advertises this address by default
    port: int = 4222
    announcement: Announcement | None = None
    """The addresses to advertise in INFO instead of ``host`` and ``port``."""
    cluster_name: str = ""
    jetstream: bool = True
    domain: str = ""
    default_js_domains: tuple[tuple[str, str], ...] = ()
    """Pairs of an account and the domain to which the account's JetStream requests are sent (CFG-TOP-008)."""
    new_reply_subjects: bool = False
    """Whether ack and flow control reply subjects include the domain and the account (CON-DLV-002)."""
    profile: ReleaseBehaviour = field(default_factory=lambda: UNIMITATED)
    max_payload: int = 1 << 20
    max_control_line: int = 4096
    max_connections: int = 65_536
    max_closed_clients: int = 10_000
    """The maximum number of closed connections to keep for monitoring (EVT-MON-010)."""
    max_subscriptions: int = 0
    """The maximum number of subscriptions per connection, or 0 for no limit (PRO-LIV-004)."""
    max_sub_tokens: int = 0
    """The maximum number of tokens in a subscription's subject, or 0 for no limit (PRO-SUB-005)."""
    headers: bool = True
    """Whether messages may have headers (CFG-TOP-008)."""
    ping_interval: Nanos = 2 * MINUTE
    websocket_ping_interval: Nanos = 0
    """The ping interval for WebSocket clients, or 0 to use ``ping_interval`` (CFG-WS-001)."""
    ping_max: int = 2
    sync_interval: Nanos = 2 * MINUTE
    sync_always: bool = True
    """Whether a standalone server reports a change only after an fsync, and not just every ``sync_interval``."""
    timed_checkpoints: bool = True
    """Whether streams write checkpoints after a change and when idle. Their timers change nothing for clients."""
    replaces_unreadable_metadata: bool = False
    """Whether a metadata file that cannot be read is repaired like a damaged one. Otherwise, the start fails."""
    passwords_outside: bool = False
    """Whether the embedding application checks password hashes, through ``CheckPassword`` (docs/decisions/0014)."""
    bounds: JetStreamBounds = field(default_factory=JetStreamBounds)
    """The server-wide JetStream resource limits (CFG-JS-002)."""
    security: SecurityConfig = field(default_factory=SecurityConfig)
    websocket_security: SecurityConfig | None = None
    """The authentication settings for WebSocket clients, or None to use ``security`` (CFG-WS-005)."""
    leaf: LeafOptions = field(default_factory=LeafOptions)
    flow: FlowLimits = field(default_factory=FlowLimits)
    turn: TurnLimits = field(default_factory=TurnLimits)
    """How much work one turn may do before the other clients are served (docs/decisions/0030)."""
    sizes: Sizes = field(default_factory=Sizes)
    """The sizes of pages, caches, segments and steps. Only tests change them."""
    resumes_copying_slowly: bool = False
    """Whether a mirror or source recovers with the timeouts of nats-server. Only an imitated release sets this."""
