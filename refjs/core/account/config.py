"""Configuration records for accounts and users, which the I/O layer fills in and the core enforces.

Subjects are stored exactly as they were configured. Durations are in nanoseconds, and sizes are in bytes. A limit of
``NO_LIMIT`` means unlimited. Configuration files (CFG-TOP-005) and JWTs (PRO-AUT-004) are both parsed into the record
types in this module.
"""

from dataclasses import field, replace
from enum import StrEnum, unique
from typing import Final, final

from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.units import MINUTE, SECOND, Nanos

NO_LIMIT: Final = -1
GLOBAL: Final = "$G"
"""The default account for connections that are not assigned to another account (PRO-ACC-008)."""
SYSTEM: Final = "$SYS"
"""The default name of the system account, which carries the server's events and requests (PRO-ACC-007)."""


@unique
class ConnectionType(StrEnum):
    """The connection types to which a user can be restricted (PRO-AUT-009)."""

    STANDARD = "STANDARD"
    WEBSOCKET = "WEBSOCKET"
    LEAFNODE = "LEAFNODE"
    LEAFNODE_WS = "LEAFNODE_WS"
    MQTT = "MQTT"
    MQTT_WS = "MQTT_WS"
    IN_PROCESS = "IN_PROCESS"


# -- permissions -----------------------------------------------------------------------------------------------------


@final
@dataclass(frozen=True, slots=True)
class SubjectRule:
    """An allow list and a deny list of subjects, where the deny list takes precedence (PRO-PRM-001).

    If ``allow`` is None, all subjects are allowed. An entry in a subscribe rule may have the form ``"subject queue"``
    (PRO-PRM-005).
    """

    allow: tuple[str, ...] | None = None
    deny: tuple[str, ...] = ()


@final
@dataclass(frozen=True, slots=True)
class ResponseRule:
    """How many times, and for how long, a client may publish to a received message's reply subject (PRO-PRM-006)."""

    max_msgs: int = 1
    expires: Nanos = 2 * MINUTE


@final
@dataclass(frozen=True, slots=True)
class Permissions:
    """A user's publish and subscribe permissions."""

    publish: SubjectRule = field(default_factory=SubjectRule)
    subscribe: SubjectRule = field(default_factory=SubjectRule)
    responses: ResponseRule | None = None

    def without(self, *, publish: tuple[str, ...], subscribe: tuple[str, ...] = ()) -> Permissions:
        """Return a copy of the permissions that also denies the given subjects."""
        return replace(
            self,
            publish=replace(self.publish, deny=self.publish.deny + publish),
            subscribe=replace(self.subscribe, deny=self.subscribe.deny + subscribe),
        )


# -- users -----------------------------------------------------------------------------------------------------------


@final
@dataclass(frozen=True, slots=True)
class UserConfig:
    """A user, identified either by name and password (plain text or bcrypt) or by a public nkey."""

    name: str = ""
    password: str = ""
    nkey: str = ""
    permissions: Permissions | None = None
    connection_types: frozenset[ConnectionType] = frozenset()
    """The connection types that the user may use, or an empty set to allow all types."""


CALLOUT_REQUESTS: Final = "$SYS.REQ.USER.AUTH"
"""The subject of auth callout requests, which contain the credentials of connecting clients."""
CALLOUT_ANSWERS: Final = "$SYS._INBOX.>"


@final
@dataclass(frozen=True, slots=True)
class CalloutConfig:
    """The configuration of the auth callout service (PRO-AUT-006)."""

    issuer: str
    account: str
    auth_users: tuple[str, ...] = ()
    xkey: str = ""
    allowed_accounts: tuple[str, ...] = ()


# -- imports, exports and mappings -----------------------------------------------------------------------------------


@unique
class ResponseType(StrEnum):
    """Whether an exported service sends one response per request or several (PRO-ACC-003)."""

    SINGLETON = "Singleton"
    STREAM = "Stream"
    CHUNKED = "Chunked"


@final
@dataclass(frozen=True, slots=True)
class LatencyConfig:
    """The latency tracking settings of an exported service.

    Latency measurements are published on ``subject``. ``sampling`` is the percentage of requests to track, or 0 to
    track only the requests whose headers enable tracing.
    """

    subject: str
    sampling: int = 100


@final
@dataclass(frozen=True, slots=True)
class StreamExport:
    """A subject whose messages other accounts may import. If ``accounts`` is None, the export is public."""

    subject: str
    accounts: tuple[str, ...] | None = None
    account_token_position: int = 0
    token_required: bool = False
    """Whether an importing account needs an activation token, which only an account JWT can require."""


@final
@dataclass(frozen=True, slots=True)
class ServiceExport:
    """A subject to which other accounts may send requests. If ``accounts`` is None, the export is public."""

    subject: str
    accounts: tuple[str, ...] | None = None
    response: ResponseType = ResponseType.SINGLETON
    response_threshold: Nanos = 2 * MINUTE
    latency: LatencyConfig | None = None
    account_token_position: int = 0
    token_required: bool = False
    allow_trace: bool = False


@final
@dataclass(frozen=True, slots=True)
class StreamImport:
    """An import of the messages that ``account`` publishes on ``subject``.

    Imported messages are delivered on the subject ``to``, or on their original subject with ``prefix`` prepended. An
    import cannot set both ``to`` and ``prefix``.
    """

    account: str
    subject: str
    to: str = ""
    prefix: str = ""
    token: str = ""
    allow_trace: bool = False


@final
@dataclass(frozen=True, slots=True)
class ServiceImport:
    """A service import, which forwards requests from the local subject ``to`` to ``subject`` in ``account``.

    If ``to`` is empty, the local subject is the same as the exporting account's subject.
    """

    account: str
    subject: str
    to: str = ""
    share: bool = False
    """Whether the service receives the requester's details in addition to its account name (PRO-ACC-003)."""
    token: str = ""


@final
@dataclass(frozen=True, slots=True)
class MapTarget:
    """One destination of a subject mapping, which receives ``weight`` percent of the messages.

    If ``cluster`` is set, the destination applies only to servers in that cluster.
    """

    subject: str
    weight: int = 100
    cluster: str = ""


@final
@dataclass(frozen=True, slots=True)
class MappingConfig:
    """A subject mapping, which redirects each message on ``source`` to one of ``targets`` (PRO-ACC-005)."""

    source: str
    targets: tuple[MapTarget, ...]


# -- limits ----------------------------------------------------------------------------------------------------------


@final
@dataclass(frozen=True, slots=True)
class AccountLimits:
    """An account's limits on connections, leaf nodes, subscriptions and payload size (PRO-ACC-006).

    The subscription and payload limits apply to each connection separately.
    """

    max_connections: int = NO_LIMIT
    max_subscriptions: int = NO_LIMIT
    max_payload: int = NO_LIMIT
    max_leafnodes: int = NO_LIMIT


@final
@dataclass(frozen=True, slots=True)
class JetStreamLimits:
    """An account's JetStream resource limits, with all sizes in bytes (CFG-JS-003).

    A negative value means unlimited. So does 0, except in ``max_memory`` and ``max_storage`` (STR-ACC-005).
    """

    max_memory: int = NO_LIMIT
    max_storage: int = NO_LIMIT
    max_streams: int = NO_LIMIT
    max_consumers: int = NO_LIMIT
    max_ack_pending: int = NO_LIMIT
    memory_max_stream_bytes: int = NO_LIMIT
    storage_max_stream_bytes: int = NO_LIMIT
    max_bytes_required: bool = False


@final
@dataclass(frozen=True, slots=True)
class AccountConfig:
    """The configuration of one account."""

    name: str
    nkey: str = ""
    users: tuple[UserConfig, ...] = ()
    stream_exports: tuple[StreamExport, ...] = ()
    service_exports: tuple[ServiceExport, ...] = ()
    stream_imports: tuple[StreamImport, ...] = ()
    service_imports: tuple[ServiceImport, ...] = ()
    mappings: tuple[MappingConfig, ...] = ()
    limits: AccountLimits = field(default_factory=AccountLimits)
    jetstream: JetStreamLimits | None = None
    """The account's JetStream limits, or None if JetStream is disabled for the account (CFG-JS-004)."""
    jetstream_tiers: tuple[tuple[str, JetStreamLimits], ...] = ()
    """JetStream limits per replication tier (``"R1"``, ``"R3"``), which only an account JWT can set."""
    default_permissions: Permissions | None = None
    trace_dest: str = ""
    """The subject that receives traces of messages whose ``traceparent`` header requests tracing (PRO-TRC-001)."""
    trace_sampling: int = 100
    """The percentage of messages with a sampled ``traceparent`` header that the server traces."""
    name_tag: str = ""
    """The human-readable name from the account JWT, for an account that is identified by a public key."""
    tags: tuple[str, ...] = ()
    issuer: str = ""
    """The operator key that signed the account JWT, if the account has a JWT."""
    token: str = ""
    """The encoded account JWT, exactly as received."""


@final
@dataclass(frozen=True, slots=True)
class TrustConfig:
    """The settings for operator mode, in which trusted operators sign account JWTs (CFG-TOP-008)."""

    operators: tuple[str, ...] = ()
    """The JWTs of the trusted operators."""
    trusted_keys: tuple[str, ...] = ()
    """The public keys of trusted operators, as an alternative to operator JWTs."""
    pinned_accounts: frozenset[str] = frozenset()
    """The public keys of the only accounts that may connect. An empty set allows all accounts."""
    default_sentinel: str = ""
    """The user JWT that the server uses for clients that present no JWT."""
    leaf_accounts: tuple[str, ...] = ()
    """The local accounts of the leaf node remotes, which the server loads without waiting for a client."""


@final
@dataclass(frozen=True, slots=True)
class SecurityConfig:
    """The configuration of users, accounts and authentication.

    By default, every client joins the global account ``$G`` (PRO-ACC-008).
    """

    accounts: tuple[AccountConfig, ...] = ()
    users: tuple[UserConfig, ...] = ()
    """The users of the ``$G`` account, including a single user set directly in the ``authorization`` block."""
    token: str = ""
    timeout: Nanos = 2 * SECOND
    """The time within which a client must send CONNECT if authentication is required (PRO-CON-010)."""
    default_permissions: Permissions | None = None
    no_auth_user: str = ""
    system_account: str = SYSTEM
    callout: CalloutConfig | None = None
    verify_and_map: bool = False
    """Whether the server identifies the user by the client certificate (PRO-AUT-005)."""
    trust: TrustConfig | None = None
    """The settings for operator mode, in which accounts and users come from JWTs instead of the configuration."""
    allowed_algorithms: tuple[str, ...] = ()
    """The names of the algorithms that JWTs may use. An empty tuple allows all (PRO-AUT-022)."""
    server_tags: tuple[str, ...] = ()
    """The server's tags, which auth callout requests include (PRO-AUT-006)."""
    requires_login: bool = False
    """Whether an ``authorization`` block without credentials for ``$G`` keeps anonymous clients out (PRO-ACC-015)."""
