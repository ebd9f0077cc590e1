"""How a broker was started: what flags and configuration decide, as plain values."""

from __future__ import annotations

from dataclasses import field
from typing import final

from refjs.account.config import SecurityConfig
from refjs.engine.announcement import Announcement
from refjs.engine.leaf_options import LeafOptions
from refjs.engine.server_quota import JetStreamBounds
from refjs.lazy_dataclass import dataclass
from refjs.types.profile import DEFAULT, Profile
from refjs.types.units import MINUTE, Nanos


@final
@dataclass(slots=True)
class BrokerOptions:
    """Sizes in bytes, durations in ns."""

    server_name: str = "refjs"
    server_id: str = ""
    """The 56 characters that INFO announces (PRO-INF-002); the server name where empty."""
    xkey: str = ""
    """The key of sealed boxes that INFO announces (PRO-AUT-006)."""
    host: str = "0.0.0.0"  # noqa: S104 - what nats-server announces by default
    port: int = 4222
    announcement: Announcement | None = None
    """What INFO tells instead of ``host`` and ``port``."""
    cluster_name: str = ""
    jetstream: bool = True
    domain: str = ""
    default_js_domains: tuple[tuple[str, str], ...] = ()
    """Pairs of account and the domain that its JetStream requests go to (CFG-TOP-008)."""
    new_reply_subjects: bool = False
    """Whether the subjects of acks and flow control that clients get name domain and account (CON-DLV-002)."""
    profile: Profile = field(default_factory=lambda: DEFAULT)
    max_payload: int = 1 << 20
    max_control_line: int = 4096
    max_connections: int = 65_536
    max_closed_clients: int = 10_000
    """How many connections are remembered that are gone (EVT-MON-010)."""
    max_subscriptions: int = 0
    """Of one connection; 0: any number (PRO-LIV-004)."""
    max_sub_tokens: int = 0
    """How many tokens a subscription may have; 0: any number (PRO-SUB-005)."""
    headers: bool = True
    """Whether messages may have headers (CFG-TOP-008)."""
    ping_interval: Nanos = 2 * MINUTE
    websocket_ping_interval: Nanos = 0
    """For those who come by WebSocket; 0: the same (CFG-WS-001)."""
    ping_max: int = 2
    sync_interval: Nanos = 2 * MINUTE
    sync_always: bool = False
    """Whether what is acknowledged is durable before (CFG-JS-002)."""
    passwords_outside: bool = False
    """Whether hashed passwords are checked by ``CheckPassword``, and not within the turn (docs/decisions/0014)."""
    in_parts: bool = False
    """The former name of ``incremental``.  Either one turns the option on."""
    bounds: JetStreamBounds = field(default_factory=JetStreamBounds)
    """What JetStream may take on this server (CFG-JS-002)."""
    security: SecurityConfig = field(default_factory=SecurityConfig)
    websocket_security: SecurityConfig | None = None
    """Who may connect by WebSocket; None: as by any other listener (CFG-WS-005)."""
    leaf: LeafOptions = field(default_factory=LeafOptions)
    incremental: bool = False
    """Whether large work is split into steps, so that other clients are served in between (docs/decisions/0030)."""
