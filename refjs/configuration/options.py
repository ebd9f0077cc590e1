"""The server options, as set by flags and configuration files, with nats-server's defaults.

An empty string means that an option is unset. Durations are in nanoseconds and sizes are in bytes. Users and accounts
are defined in ``refjs.core.account.config``.
"""

from collections.abc import Iterator
from dataclasses import field
from enum import Enum, unique
from typing import Final, NamedTuple, final

from refjs.configuration.ports import ANY_HOST, DEFAULT_PORT
from refjs.core.account.config import NO_LIMIT, ConnectionType, Permissions, SecurityConfig
from refjs.core.engine.server_quota import DEFAULT_BATCH_LIMITS, BatchLimits
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import MINUTE, SECOND, Nanos
from refjs.support.release_names import REFJS

VERSION: Final = DEFAULT.release
"""The nats-server version that refjs emulates and reports to clients."""

MAX_PAYLOAD: Final = 1 << 20
MAX_CONTROL_LINE: Final = 4096
MAX_PENDING: Final = 64 << 20
MAX_CONNECTIONS: Final = 65_536


# -- TLS -------------------------------------------------------------------------------------------------------------


@final
@dataclass(frozen=True, slots=True)
class TlsConfig:
    """The TLS settings of a listener or of outbound connections (CFG-TOP-010).

    File paths are stored exactly as they appear in the configuration.
    """

    cert_file: str = ""
    key_file: str = ""
    ca_file: str = ""
    certificates: tuple[tuple[str, str], ...] = ()
    """The certificate and key file pairs from ``certs``, which replace the single ``cert_file`` and ``key_file``."""
    verify: bool = False
    """Whether the peer must present a certificate signed by a CA from ``ca_file`` or the system trust store."""
    verify_optional: bool = False
    """Whether a peer certificate is optional. A certificate that the peer does present is still verified."""
    verify_and_map: bool = False
    """Whether the verified client certificate also determines the user (PRO-AUT-005)."""
    insecure: bool = False
    """Whether outbound connections skip verification of the server's certificate."""
    timeout: Nanos = 2 * SECOND
    """The timeout for the TLS handshake."""
    cipher_suites: tuple[str, ...] = ()
    """The IANA names of the allowed cipher suites. An empty list selects the default cipher suites."""
    curve_preferences: tuple[str, ...] = ()
    """The allowed curves, named as in nats-server (``X25519``, ``CurveP256``). An empty list selects the defaults."""
    min_version: str = "1.2"
    pinned_certs: frozenset[str] = frozenset()
    """The hex SHA-256 hashes of the accepted public keys (DER). An empty set disables certificate pinning."""
    handshake_first: bool = False
    """Whether the TLS handshake happens before the server sends INFO (PRO-AUT-012)."""
    handshake_first_fallback: Nanos = 0
    """How long the server waits for a client to start TLS before it sends INFO unencrypted.

    A value of 0 means that the server never sends INFO before the TLS handshake. The setting ``handshake_first: auto``
    selects a delay of 50 ms.
    """
    connection_rate_limit: int = 0
    """The maximum number of TLS handshakes per second, or 0 for no limit."""

    def pairs(self) -> tuple[tuple[str, str], ...]:
        """Return all pairs of certificate file and key file."""
        return self.certificates or (((self.cert_file, self.key_file),) if self.cert_file else ())


# -- listeners -------------------------------------------------------------------------------------------------------


@final
@dataclass(frozen=True, slots=True)
class WebSocketConfig:
    """The WebSocket listener settings (CFG-WS-001).

    For WebSocket clients, credentials in the ``websocket`` block override the top-level ``authorization`` block.
    """

    host: str = ""
    port: int = 0
    """The WebSocket port, or 0 to disable the listener."""
    advertise: str = ""
    tls: TlsConfig | None = None
    same_origin: bool = False
    allowed_origins: tuple[str, ...] = ()
    compression: bool = False
    handshake_timeout: Nanos = 2 * SECOND
    headers: tuple[tuple[str, str], ...] = ()
    """Additional HTTP headers for the response to an upgrade request."""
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
    """The ping interval for WebSocket clients, or 0 to use the server's ping interval."""


@final
@dataclass(frozen=True, slots=True)
class LeafUser:
    """A user that may connect as a leaf node, and the account that the user binds to (``$G`` if empty)."""

    name: str = ""
    password: str = ""
    nkey: str = ""
    account: str = ""
    permissions: Permissions | None = None
    connection_types: frozenset[ConnectionType] = frozenset()


@final
@dataclass(frozen=True, slots=True)
class LeafRemote:
    """A hub to connect to. ``account`` is the local account that is bound to the hub (``$G`` if empty)."""

    urls: tuple[str, ...]
    """The hub's URLs, with any credentials. The scheme is ``nats-leaf``, ``tls``, ``nats``, ``ws`` or ``wss``."""
    account: str = ""
    credentials: str = ""
    """The path of a credentials file that contains a user JWT and seed."""
    nkey: str = ""
    """A user nkey seed (``SU...``) for authenticating with the hub."""
    tls: TlsConfig | None = None
    hub: bool = False
    """Whether this server takes the hub role on a leaf node connection that it opens itself."""
    deny_imports: tuple[str, ...] = ()
    deny_exports: tuple[str, ...] = ()
    no_randomize: bool = False
    compression: str = ""
    """The compression mode of this leaf node remote, or an empty string to use the ``leafnodes`` block's mode."""
    websocket_compression: bool = False
    websocket_no_masking: bool = False
    first_info_timeout: Nanos = SECOND
    disabled: bool = False
    isolate: bool = False
    request_isolation: bool = False
    ignore_discovered_servers: bool = False
    dial_timeout: Nanos = 0
    """The time limit for opening the TCP connection, or 0 to use the operating system's limit."""


@final
@dataclass(frozen=True, slots=True)
class LeafConfig:
    """The leaf node settings (CFG-LEAF-001), which define the leaf node listener and the hubs to connect to.

    A ``port`` of 0 disables the leaf node listener.
    """

    host: str = ""
    port: int = 0
    advertise: str = ""
    no_advertise: bool = False
    user: str = ""
    password: str = ""
    nkey: str = ""
    account: str = ""
    """The account that inbound leaf nodes bind to if they log in as ``user`` or without credentials.

    An empty string selects the global account ``$G``.
    """
    users: tuple[LeafUser, ...] = ()
    auth_timeout: Nanos = 2 * SECOND
    tls: TlsConfig | None = None
    remotes: tuple[LeafRemote, ...] = ()
    reconnect: Nanos = SECOND
    """The delay between attempts to connect to a hub."""
    min_version: str = ""
    compression: str = ""
    """The compression mode, such as ``off``, ``accept`` or ``s2_auto``. An empty string means nats-server's default."""
    isolate_leafnode_interest: bool = False
    write_deadline: Nanos = 0
    """The write deadline for leaf node connections, or 0 to use the same deadline as for clients."""
    ping_interval: Nanos = 0
    ping_max: int = 0
    """If ``ping_interval`` or ``ping_max`` is not positive, the server-wide setting applies."""


@final
@dataclass(frozen=True, slots=True)
class ClusterConfig:
    """The cluster settings (CFG-CLS-001), which define the route listener and the routes to dial."""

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
    """The monitoring listener settings (CFG-TOP-009). A port of 0 disables the listener."""

    host: str = ""
    """The host for HTTP monitoring, or an empty string to use the same host as the client listener."""
    port: int = 0
    tls_host: str = ""
    tls_port: int = 0
    base_path: str = ""

    def addresses(self, host: str) -> Iterator[tuple[str, int]]:
        """Yield the host and port of the monitoring listener, if it is enabled. ``host`` is the default host."""
        if self.tls_port:
            yield self.tls_host or host, self.tls_port
        elif self.port:
            yield self.host or host, self.port


# -- operator mode ---------------------------------------------------------------------------------------------------


@unique
class ResolverKind(Enum):
    """The type of the account resolver, which provides account JWTs (CFG-TOP-008)."""

    NONE = "none"
    MEMORY = "memory"
    URL = "url"
    FULL = "full"
    CACHE = "cache"


@final
@dataclass(frozen=True, slots=True)
class ResolverConfig:
    """The trusted operators and the account resolver settings."""

    operators: tuple[str, ...] = ()
    """The JWTs of the trusted operators.

    If the configuration gives the path of a JWT file, this field holds the JWT from that file.
    """
    trusted_keys: tuple[str, ...] = ()
    kind: ResolverKind = ResolverKind.NONE
    url: str = ""
    directory: str = ""
    allow_delete: bool = False
    hard_delete: bool = False
    interval: Nanos = MINUTE
    limit: int = 0
    ttl: Nanos = 0
    """How long a JWT stays in the resolver's cache, or 0 if no TTL is configured."""
    timeout: Nanos = 0
    """The timeout for fetching an account JWT, or 0 for nats-server's default."""
    preload: tuple[tuple[str, str], ...] = ()
    """The preloaded accounts, as pairs of public key (``A...``) and JWT."""
    pinned_accounts: frozenset[str] = frozenset()
    tls: TlsConfig | None = None
    default_sentinel: str = ""

    @property
    def in_use(self) -> bool:
        """Whether trusted operators or an account resolver are configured."""
        return bool(self.operators or self.trusted_keys) or self.kind is not ResolverKind.NONE


# -- the server ------------------------------------------------------------------------------------------------------


class NotServed(NamedTuple):
    """A nats-server setting that refjs does not support, and the setting's location in the configuration file.

    The location is empty if the setting was given as a command-line flag.
    """

    name: str
    location: str = ""

    def __str__(self) -> str:
        return f"{self.name} ({self.location})" if self.location else self.name


CIPHER_NAMES: Final = {"aes": "AES-GCM", "chacha": "ChaCha20-Poly1305"}
"""The display names of the JetStream ciphers, for log lines and error messages."""


@final
@dataclass(frozen=True, slots=True)
class JetStreamConfig:
    """The settings of the ``jetstream`` block (CFG-JS-002), except for ``enabled`` and the store directory."""

    max_memory: int = NO_LIMIT
    """JetStream's memory limit. -1 selects nats-server's default, which is a fraction of the machine's memory."""
    max_storage: int = NO_LIMIT
    domain: str = ""
    extension_hint: str = ""
    """Whether a leaf node should extend its hub's JetStream instead of running its own (CLU-DOM-003)."""
    strict: bool = True
    sync_interval: Nanos = 2 * MINUTE
    sync_always: bool = False
    """Whether the configuration says ``sync_interval: always``."""
    defers_fsync: bool = False
    """Whether the configuration gives a duration as ``sync_interval``, so that acks do not wait for an fsync."""
    cipher: str = "chacha"
    """The cipher for stored data, which is used only if ``key`` is set (CFG-JS-005)."""
    key: str = field(default="", repr=False)
    prev_key: str = field(default="", repr=False)
    unique_tag: str = ""
    max_ack_pending: int = 0
    """The upper bound on any consumer's ``max_ack_pending``, or 0 for no limit."""
    max_ha_assets: int = 0
    max_request_batch: int = 0
    duplicate_window: Nanos = 0
    default_max_consumers: int = 0
    batches: BatchLimits = DEFAULT_BATCH_LIMITS
    request_queue_limit: int = 0
    """The maximum number of queued JetStream API requests in a cluster, or 0 for nats-server's default."""
    info_queue_limit: int = 0
    by_block: bool = False
    """Whether JetStream was enabled by a ``jetstream { ... }`` block, not by a flag or ``jetstream: enabled``."""


@final
@dataclass(frozen=True, slots=True)
class Limits:
    """The per-client and server-wide limits (CFG-TOP-002)."""

    max_payload: int = MAX_PAYLOAD
    max_control_line: int = MAX_CONTROL_LINE
    max_connect_line: int = 0
    """The maximum length of a CONNECT line, or 0 if ``max_control_line`` applies."""
    max_pending: int = MAX_PENDING
    max_connections: int = MAX_CONNECTIONS
    max_subscriptions: int = 0
    """The maximum number of subscriptions per connection, or 0 for no limit."""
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
    """The options of one server. A port of -1 picks a free port."""

    host: str = ""
    """The host of the client listener. The server chooses the host of each listener that has none (CFG-CLI-017)."""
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
    """Whether each log line is a JSON object. JSON logging can only be enabled with the flag ``--log_json``."""
    release: str = ""
    """The server to behave like, such as ``2.12.8``. The default is refjs, or the newest release on a test server."""
    pid_file: str = ""
    ports_file_dir: str = ""
    # The following options come from the configuration file, although some also have a command-line flag.
    config_file: str = ""
    """The path of the configuration file as the user gave it, or an empty string if there is no file."""
    config_digest: str = ""
    """The hexadecimal digest of the configuration, prefixed with ``sha256:``."""
    config_warnings: str = ""
    """The warnings about the configuration file, one per line. The warnings are printed only at startup."""
    not_served: tuple[NotServed, ...] = ()
    """The configured settings that refjs does not support.

    With ``--strict``, the server refuses to start if any unsupported setting is configured (CFG-CLI-010).
    """
    client_advertise: str = ""
    tags: tuple[str, ...] = ()
    metadata: tuple[tuple[str, str], ...] = ()
    trace_system: bool = False
    """Whether the protocol trace includes the system account's connections (``-VV``)."""
    trace_headers: bool = False
    max_traced_size: int = 0
    """The maximum number of payload bytes to log per traced message, or 0 for no limit."""
    log_size_limit: int = 0
    log_max_num: int = 0
    no_header_support: bool = False
    no_fast_producer_stall: bool = False
    default_js_domains: tuple[tuple[str, str], ...] = ()
    """Pairs that map an account name to the JetStream domain that the account uses by default."""
    feature_flags: tuple[tuple[str, bool], ...] = ()
    limits: Limits = field(default_factory=Limits)
    security: SecurityConfig = field(default_factory=SecurityConfig)
    single_user: bool = False
    """Whether the configuration defines one user with ``user`` and ``password`` instead of a ``users`` list."""
    tls: TlsConfig | None = None
    """The TLS settings of the client listener."""
    allow_non_tls: bool = False
    websocket: WebSocketConfig | None = None
    websocket_no_tls: bool = False
    """Whether the WebSocket listener is explicitly allowed to run without TLS."""
    leafnodes: LeafConfig | None = None
    cluster: ClusterConfig | None = None
    monitor: MonitorConfig = field(default_factory=MonitorConfig)
    resolver: ResolverConfig = field(default_factory=ResolverConfig)
    js: JetStreamConfig = field(default_factory=JetStreamConfig)
    is_private: bool = False
    """Whether the server has chosen loopback for its clients, because it has no login, no cluster and no host."""

    @property
    def imitates_release(self) -> bool:
        """Whether the server behaves like a release of nats-server, without the guarantees of refjs."""
        return self.release not in ("", REFJS)

    def addresses(self) -> Iterator[tuple[str, int]]:
        """Yield the host and port of every listener."""
        yield from self.monitor.addresses(self.host)
        for other in (self.leafnodes, self.cluster, self.websocket):
            if other is not None and other.port:
                yield other.host, other.port
        yield self.host, self.port

    @property
    def new_reply_subjects(self) -> bool:
        """Whether ack and flow control subjects have the v2 format (CON-DLV-002)."""
        return dict(self.feature_flags).get("js_ack_fc_v2", False)
