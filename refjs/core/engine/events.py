"""The union types of all events that ``Broker.step`` accepts and all effects that it returns.

The classes for frequent events and effects are designed to be cheap to instantiate (docs/decisions/0005).
"""

from dataclasses import field
from typing import final

from refjs.core.account.config import SecurityConfig
from refjs.core.account.connection_kind import ConnectionKind, Cookies, TlsState
from refjs.core.engine.announcement import Announcement
from refjs.core.engine.leaf_options import LeafRemoteOptions
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.server_quota import JetStreamBounds
from refjs.core.lazy_dataclass import dataclass
from refjs.core.storage.cipher import Keyring
from refjs.core.storage.disk import Disk
from refjs.core.types.log_line import LogLine
from refjs.core.types.units import ConnId, Nanos
from refjs.core.wire.leaf import LeafOperation
from refjs.core.wire.leaf_info import LeafInfo
from refjs.core.wire.operations import Operation


@final
@dataclass(slots=True)
class ConnectionOpened:
    """A client has connected from ``host:port``.

    ``tls`` is set if the TLS handshake took place before the server sent INFO (PRO-AUT-012).
    """

    conn: ConnId
    host: str
    port: int
    kind: ConnectionKind = ConnectionKind.CLIENT
    tls: TlsState | None = None
    cookies: Cookies | None = None


@final
@dataclass(slots=True)
class TlsEstablished:
    """The TLS handshake that followed the server's INFO has completed."""

    conn: ConnId
    tls: TlsState


@final
@dataclass(slots=True)
class ConnectionClosed:
    """A connection was closed, either by the client or by the application in response to ``CloseConnection``.

    ``reason`` is the text that monitoring shows.
    """

    conn: ConnId
    reason: str = "Client Closed"


@final
@dataclass(frozen=True, slots=True)
class OutputChanged:
    """The state of a write buffer that the socket has not emptied (docs/decisions/0037).

    Report it before the next turn if a socket does not take all of a ``Send``, and then regularly until ``unwritten``
    is 0. ``written`` counts the bytes that have ever left the buffer, and ``elapsed`` is the time since the previous
    report. An embedder that cannot count sets only ``is_full``, and must close slow consumers itself.

    ``peer`` is the name of the other server if the connection is a route.
    """

    conn: ConnId
    is_full: bool = False
    peer: str = ""
    unwritten: int = 0
    written: int = 0
    elapsed: Nanos = 0


@final
class Received:
    """The protocol operations that were parsed from one socket read on a client connection, in order."""

    __slots__ = ("conn", "operations")

    def __init__(self, conn: ConnId, operations: list[Operation]) -> None:
        self.conn = conn
        self.operations = operations


@final
@dataclass(slots=True)
class Announced:
    """The server's advertised addresses or lame duck status changed (PRO-INF-007, PRO-LIV-003).

    A server that enters lame duck mode shuts down JetStream first.
    """

    announcement: Announcement


@final
@dataclass(slots=True)
class SecurityChanged:
    """The users and accounts were reloaded (PRO-AUT-008). ``SecurityChanged`` does not occur in operator mode."""

    security: SecurityConfig


@final
@dataclass(slots=True)
class LimitsChanged:
    """The server's limits were reloaded (CFG-RLD-003). Sizes are in bytes, and the ping interval is in nanoseconds."""

    max_payload: int
    max_control_line: int
    max_connections: int
    ping_interval: Nanos
    ping_max: int
    bounds: JetStreamBounds = field(default_factory=JetStreamBounds)
    new_reply_subjects: bool | None = None
    """The new value of ``BrokerOptions.new_reply_subjects``, or None to keep the current value."""


@final
@dataclass(slots=True)
class OptionsChanged:
    """The configuration was reloaded. The broker takes every option in which ``new`` differs from ``old``."""

    old: BrokerOptions
    new: BrokerOptions


@final
@dataclass(slots=True)
class JetStreamSwitched:
    """JetStream was enabled with ``disk`` and the encryption ``keys``, or disabled if ``disk`` is None.

    Only a standalone server can enable or disable JetStream at run time (CFG-RLD-007).
    """

    disk: Disk | None
    keys: Keyring


@final
@dataclass(slots=True)
class Stopping:
    """The server is about to stop and should publish its shutdown event (EVT-SYS-006)."""


@final
@dataclass(slots=True)
class PasswordChecked:
    """The result of a connection's ``CheckPassword`` effect."""

    conn: ConnId
    matches: bool


@final
@dataclass(slots=True)
class Reloaded:
    """The result of a ``Reload(ticket)`` effect. ``error`` is the reason if the configuration was rejected."""

    ticket: int
    error: str


@final
class DeadlineReached:
    """The time returned by ``Broker.next_deadline()`` has been reached."""

    __slots__ = ()


@final
class DiskSynced:
    """All data written before the effect ``SyncDisk(ticket)`` is now durable."""

    __slots__ = ("ticket",)

    def __init__(self, ticket: int) -> None:
        self.ticket = ticket


@final
@dataclass(slots=True)
class DiskFailed:
    """An fsync failed because of ``reason``. No ``DiskSynced`` event follows for this or any later fsync."""

    reason: str


@final
@dataclass(slots=True)
class LeafOpened:
    """A server connected to the leaf node port. ``tls`` is set if the TLS handshake preceded INFO."""

    conn: ConnId
    host: str
    port: int
    kind: ConnectionKind = ConnectionKind.LEAF
    tls: TlsState | None = None


@final
@dataclass(slots=True)
class HubReached:
    """The server has connected to a hub as a leaf node and has received the hub's INFO.

    ``remote`` holds the settings for the CONNECT that this server sends to the hub.
    """

    conn: ConnId
    host: str
    port: int
    remote: LeafRemoteOptions
    info: LeafInfo
    tls: TlsState | None = None


@final
@dataclass(slots=True)
class LeafReceived:
    """The protocol operations that were parsed from one socket read on a leaf node connection, in order."""

    conn: ConnId
    operations: list[LeafOperation]


RareEvent = (
    ConnectionOpened
    | TlsEstablished
    | ConnectionClosed
    | OutputChanged
    | Announced
    | SecurityChanged
    | LimitsChanged
    | OptionsChanged
    | JetStreamSwitched
    | DiskFailed
    | Stopping
    | Reloaded
    | PasswordChecked
    | LeafOpened
    | HubReached
    | LeafReceived
)
Event = Received | DeadlineReached | DiskSynced | RareEvent


@final
@dataclass(slots=True, init=False)
class Send:
    """Write ``data`` to the connection. Each ``Broker.step`` call returns at most one ``Send`` per connection."""

    conn: ConnId
    data: bytes

    def __init__(self, conn: ConnId, data: bytes) -> None:
        self.conn = conn
        self.data = data


@final
@dataclass(slots=True)
class CloseConnection:
    """Flush and close the connection, and then report ``ConnectionClosed``.

    ``reason`` is the text that monitoring shows. If the connection leads to a hub, wait at least ``retry_after`` before
    reconnecting. If ``slow_consumer`` is set, log that text and discard the output instead of flushing it.
    """

    conn: ConnId
    reason: str
    retry_after: Nanos = 0
    slow_consumer: str = ""


@final
@dataclass(frozen=True, slots=True)
class ReadingChanged:
    """Stop reading from the connection, or read from it again. What has been read already may still be reported."""

    conn: ConnId
    is_paused: bool


@final
@dataclass(slots=True, init=False)
class SyncDisk:
    """Fsync all data written so far, and then report ``DiskSynced(ticket)`` or ``DiskFailed``."""

    ticket: int

    def __init__(self, ticket: int) -> None:
        self.ticket = ticket


@final
@dataclass(slots=True)
class CheckPassword:
    """Check ``password`` against the hash ``digest`` in the background, and then report ``PasswordChecked``.

    The broker emits ``CheckPassword`` only if ``BrokerOptions.passwords_outside`` is set (PRO-AUT-002).
    """

    conn: ConnId
    digest: bytes
    password: bytes


@final
@dataclass(slots=True)
class Reload:
    """Reload the configuration, and then report ``Reloaded(ticket)`` (EVT-REQ-004)."""

    ticket: int


type Effect = Reload | Send | CloseConnection | ReadingChanged | SyncDisk | CheckPassword | LogLine
