"""What ``refjs serve`` was asked to be: what flags and configuration files decide, with the defaults of nats-server.

An empty text is unset; durations are in ns and sizes in bytes.  Which users may connect, and as what, is told by
``refjs.account.config``.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import field
from enum import Enum, unique
from pathlib import Path
from typing import Final, NamedTuple, final

from refjs.account.config import NO_LIMIT, ConnectionType, Permissions, SecurityConfig
from refjs.engine.server_quota import DEFAULT_BATCH_LIMITS, BatchLimits
from refjs.lazy_dataclass import dataclass
from refjs.server.ports import ANY_HOST, DEFAULT_PORT
from refjs.types.profile import DEFAULT
from refjs.types.units import MINUTE, SECOND, Nanos

VERSION: Final = DEFAULT.release
"""The release whose behaviour is announced and followed."""

MAX_PAYLOAD: Final = 1 << 20
MAX_CONTROL_LINE: Final = 4096
MAX_PENDING: Final = 64 << 20
MAX_CONNECTIONS: Final = 65_536


# -- TLS -------------------------------------------------------------------------------------------------------------


@final
@dataclass(frozen=True, slots=True)
class TlsConfig:
    """How one listener, or one kind of outgoing connection, uses TLS (CFG-TOP-010); file names as configured."""

    cert_file: str = ""
    key_file: str = ""
    ca_file: str = ""
    certificates: tuple[tuple[str, str], ...] = ()
    """Several pairs of certificate and key file (``certs``), instead of one."""
    verify: bool = False
    """Whether the peer must show a certificate that ``ca_file`` (or the system) vouches for."""
    verify_optional: bool = False
    """Whether a peer may do without, and only what it shows is verified."""
    verify_and_map: bool = False
    """Whether that certificate names the user as well (PRO-AUT-005)."""
    insecure: bool = False
    """Whether, as a client, to accept any certificate."""
    timeout: Nanos = 2 * SECOND
    """Within which the handshake must be done."""
    cipher_suites: tuple[str, ...] = ()
    """By their IANA names; empty: the library's choice."""
    curve_preferences: tuple[str, ...] = ()
    """By the names of nats-server (``X25519``, ``CurveP256``); empty: the library's choice."""
    min_version: str = "1.2"
    pinned_certs: frozenset[str] = frozenset()
    """SHA-256 of the public keys (DER) of the certificates that are accepted, in hexadecimal; empty: any."""
    handshake_first: bool = False
    """Whether the handshake comes before INFO (PRO-AUT-012)."""
    handshake_first_fallback: Nanos = 0
    """After how long without a handshake INFO is sent after all; 0: never (``auto`` is 50 ms)."""
    connection_rate_limit: int = 0
    """Handshakes a second; 0: any number."""

    def pairs(self) -> tuple[tuple[str, str], ...]:
        """Return every pair of certificate and key file."""
        return self.certificates or (((self.cert_file, self.key_file),) if self.cert_file else ())


# -- listeners -------------------------------------------------------------------------------------------------------


@final
@dataclass(frozen=True, slots=True)
class WebSocketConfig:
    """The WebSocket listener (CFG-WS-001); its own credentials, where set, replace those of ``authorization``."""

    host: str = ANY_HOST
    port: int = 0
    """0: no listener."""
    advertise: str = ""
    tls: TlsConfig | None = None
    same_origin: bool = False
    allowed_origins: tuple[str, ...] = ()
    compression: bool = False
    handshake_timeout: Nanos = 2 * SECOND
    headers: tuple[tuple[str, str], ...] = ()
    """Further headers of the answer to an upgrade."""
    jwt_cookie: str = ""
    user_cookie: str = ""
    password_cookie: str = ""
    token_cookie: str = ""
    user: str = ""
    password: str = ""
    token: str = ""
    auth_timeout: Nanos = 0
    no_auth_user: str = ""
    ping_interval: Nanos = 0
    """0: as for other clients."""


@final
@dataclass(frozen=True, slots=True)
class LeafUser:
    """A user that may connect as a leaf, and into which account (empty: ``$G``)."""

    name: str = ""
    password: str = ""
    nkey: str = ""
    account: str = ""
    permissions: Permissions | None = None
    connection_types: frozenset[ConnectionType] = frozenset()


@final
@dataclass(frozen=True, slots=True)
class LeafRemote:
    """A hub to connect to; ``account`` is the local one that is joined to it (empty: ``$G``)."""

    urls: tuple[str, ...]
    """``nats-leaf://``, ``tls://``, ``nats://``, ``ws://`` or ``wss://``, credentials included."""
    account: str = ""
    credentials: str = ""
    """A file with a user's JWT and seed."""
    nkey: str = ""
    """A seed (``SU...``)."""
    tls: TlsConfig | None = None
    hub: bool = False
    """Whether we are the hub of the two, although we connect."""
    deny_imports: tuple[str, ...] = ()
    deny_exports: tuple[str, ...] = ()
    no_randomize: bool = False
    compression: str = ""
    """Empty: as the block says."""
    websocket_compression: bool = False
    websocket_no_masking: bool = False
    first_info_timeout: Nanos = SECOND
    disabled: bool = False
    isolate: bool = False
    request_isolation: bool = False
    ignore_discovered_servers: bool = False


@final
@dataclass(frozen=True, slots=True)
class LeafConfig:
    """The leaf node block (CFG-LEAF-001): the listener where ``port`` is not 0, and the hubs to connect to."""

    host: str = ANY_HOST
    port: int = 0
    advertise: str = ""
    no_advertise: bool = False
    user: str = ""
    password: str = ""
    nkey: str = ""
    account: str = ""
    """Where leaves end up that ``user`` or no credentials let in; empty: ``$G``."""
    users: tuple[LeafUser, ...] = ()
    auth_timeout: Nanos = 2 * SECOND
    tls: TlsConfig | None = None
    remotes: tuple[LeafRemote, ...] = ()
    reconnect: Nanos = SECOND
    """How long to wait before another attempt."""
    min_version: str = ""
    compression: str = ""
    """``off``, ``accept``, ``s2_auto`` and others; empty: nats-server's default."""
    isolate_leafnode_interest: bool = False
    write_deadline: Nanos = 0
    """0: as for clients."""


@final
@dataclass(frozen=True, slots=True)
class ClusterConfig:
    """The cluster block (CFG-CLS-001): the listener for routes, and the routes to make."""

    name: str = ""
    host: str = ANY_HOST
    port: int = 0
    routes: tuple[str, ...] = ()
    user: str = ""
    password: str = ""
    auth_timeout: Nanos = 2 * SECOND
    tls: TlsConfig | None = None
    advertise: str = ""
    no_advertise: bool = False
    connect_retries: int = 0
    connect_backoff: bool = False
    pool_size: int = 3
    accounts: tuple[str, ...] = ()
    permissions: Permissions | None = None
    compression: str = ""
    ping_interval: Nanos = 0
    ping_max: int = 0
    write_deadline: Nanos = 0


@final
@dataclass(frozen=True, slots=True)
class MonitorConfig:
    """The monitoring listeners (CFG-TOP-009); a port of 0 is none."""

    host: str = ""
    """Empty: the host of the clients' listener."""
    port: int = 0
    tls_host: str = ""
    tls_port: int = 0
    base_path: str = ""

    def addresses(self, host: str) -> Iterator[tuple[str, int]]:
        """Yield the host and the port of the listener, if there is one, for clients that are served on ``host``."""
        if self.tls_port:
            yield self.tls_host or host, self.tls_port
        elif self.port:
            yield self.host or host, self.port


# -- operator mode ---------------------------------------------------------------------------------------------------


@unique
class ResolverKind(Enum):
    """Where the claims of accounts come from (CFG-TOP-008)."""

    NONE = "none"
    MEMORY = "memory"
    URL = "url"
    FULL = "full"
    CACHE = "cache"


@final
@dataclass(frozen=True, slots=True)
class ResolverConfig:
    """The trusted operators, and where the claims of accounts come from."""

    operators: tuple[str, ...] = ()
    """JWTs of operators (the contents of the files, where files were named)."""
    trusted_keys: tuple[str, ...] = ()
    kind: ResolverKind = ResolverKind.NONE
    url: str = ""
    directory: str = ""
    allow_delete: bool = False
    hard_delete: bool = False
    interval: Nanos = MINUTE
    limit: int = 0
    ttl: Nanos = 0
    """After how long a cached JWT is forgotten; 0: never."""
    timeout: Nanos = 0
    """0: nats-server's default."""
    preload: tuple[tuple[str, str], ...] = ()
    """Pairs of account (``A...``) and JWT."""
    pinned_accounts: frozenset[str] = frozenset()
    tls: TlsConfig | None = None
    default_sentinel: str = ""

    @property
    def in_use(self) -> bool:
        """Whether operators are trusted, or claims kept."""
        return bool(self.operators or self.trusted_keys) or self.kind is not ResolverKind.NONE


# -- the server ------------------------------------------------------------------------------------------------------


class NotServed(NamedTuple):
    """A setting of nats-server that refjs does without, and where it stands; a flag has no place."""

    name: str
    location: str = ""

    def __str__(self) -> str:
        return f"{self.name} ({self.location})" if self.location else self.name


CIPHER_NAMES: Final = {"aes": "AES-GCM", "chacha": "ChaCha20-Poly1305"}
"""How the ciphers of ``JetStreamConfig`` are called in what the operator reads."""


@final
@dataclass(frozen=True, slots=True)
class JetStreamConfig:
    """The jetstream block (CFG-JS-002), but for ``enabled`` and the directory."""

    max_memory: int = NO_LIMIT
    """-1: nats-server's choice, a part of what the machine has."""
    max_storage: int = NO_LIMIT
    domain: str = ""
    extension_hint: str = ""
    """Whether a leaf's JetStream and its hub's shall be one (CLU-DOM-003)."""
    strict: bool = True
    sync_interval: Nanos = 2 * MINUTE
    sync_always: bool = False
    cipher: str = "chacha"
    """Of what is stored, where there is a ``key`` (CFG-JS-005)."""
    key: str = field(default="", repr=False)
    prev_key: str = field(default="", repr=False)
    unique_tag: str = ""
    max_ack_pending: int = 0
    """Of any consumer; 0: no limit."""
    max_ha_assets: int = 0
    max_request_batch: int = 0
    duplicate_window: Nanos = 0
    default_max_consumers: int = 0
    batches: BatchLimits = DEFAULT_BATCH_LIMITS
    request_queue_limit: int = 0
    """How many requests to the API may wait for the cluster; 0: nats-server's default."""
    info_queue_limit: int = 0
    by_block: bool = False
    """Whether a block of a file says all this, and not a flag or a word alone."""


@final
@dataclass(frozen=True, slots=True)
class Limits:
    """What every client, or the server as a whole, may take (CFG-TOP-002)."""

    max_payload: int = MAX_PAYLOAD
    max_control_line: int = MAX_CONTROL_LINE
    max_pending: int = MAX_PENDING
    max_connections: int = MAX_CONNECTIONS
    max_subscriptions: int = 0
    """Of one connection; 0: any number."""
    max_subject_tokens: int = 0
    max_closed_clients: int = 10_000
    ping_interval: Nanos = 2 * MINUTE
    ping_max: int = 2
    write_deadline: Nanos = 10 * SECOND
    lame_duck_duration: Nanos = 2 * MINUTE
    lame_duck_grace_period: Nanos = 10 * SECOND


@final
@dataclass(frozen=True, slots=True)
class ServerOptions:
    """One server process; a port of -1 takes a free one."""

    host: str = ANY_HOST
    port: int = DEFAULT_PORT
    name: str = ""
    jetstream: bool = False
    store_dir: str = ""
    debug: bool = False
    trace: bool = False
    log_file: str = ""
    log_time: bool = True
    log_time_utc: bool = False
    log_json: bool = False
    """Whether each line of the log is a JSON object; only a flag of refjs says so."""
    pid_file: str = ""
    ports_file_dir: str = ""
    # What follows is told by configuration files, some of it by flags as well.
    config_file: str = ""
    """As it was named; empty where there is none."""
    config_digest: str = ""
    """``sha256:`` and the digest in hexadecimal."""
    config_warnings: str = ""
    """What the file gives reason to warn of, a line each; only told when the server starts."""
    not_served: tuple[NotServed, ...] = ()
    """What was asked for and refjs does without; a strict server does not start then (CFG-CLI-010)."""
    client_advertise: str = ""
    tags: tuple[str, ...] = ()
    metadata: tuple[tuple[str, str], ...] = ()
    trace_system: bool = False
    """Whether the system account's connections are traced as well (``-VV``)."""
    trace_headers: bool = False
    max_traced_size: int = 0
    """How many bytes of a traced message are shown; 0: all."""
    log_size_limit: int = 0
    log_max_num: int = 0
    no_header_support: bool = False
    no_fast_producer_stall: bool = False
    default_js_domains: tuple[tuple[str, str], ...] = ()
    """Pairs of account and the domain that its JetStream requests go to."""
    feature_flags: tuple[tuple[str, bool], ...] = ()
    limits: Limits = field(default_factory=Limits)
    security: SecurityConfig = field(default_factory=SecurityConfig)
    single_user: bool = False
    """Whether the one user of ``security`` was told by ``user`` and ``password``, and not in a list."""
    tls: TlsConfig | None = None
    """Of the clients' listener."""
    allow_non_tls: bool = False
    websocket: WebSocketConfig | None = None
    websocket_no_tls: bool = False
    """Whether the WebSocket listener may do without TLS, which must be said."""
    leafnodes: LeafConfig | None = None
    cluster: ClusterConfig | None = None
    monitor: MonitorConfig = field(default_factory=MonitorConfig)
    resolver: ResolverConfig = field(default_factory=ResolverConfig)
    js: JetStreamConfig = field(default_factory=JetStreamConfig)

    def addresses(self) -> Iterator[tuple[str, int]]:
        """Yield the host and the port of every listener, the one for clients last: who is let in finds all others."""
        yield from self.monitor.addresses(self.host)
        for other in (self.leafnodes, self.cluster, self.websocket):
            if other is not None and other.port:
                yield other.host, other.port
        yield self.host, self.port

    @property
    def jetstream_dir(self) -> Path:
        """Where JetStream keeps its files (CFG-CLI-006)."""
        base = Path(self.store_dir) if self.store_dir else Path(os.environ.get("TMPDIR") or "/tmp") / "nats"  # noqa: S108 (nats-server's)
        return base / "jetstream"
