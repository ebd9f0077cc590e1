"""Records of closed connections and the reasons why they closed, for monitoring (EVT-MON-010)."""

from collections import deque
from itertools import islice
from typing import Final, final

from refjs.core.account.closed_counts import Tally
from refjs.core.account.config import GLOBAL
from refjs.core.account.connection_kind import LEAF_KINDS, ConnectionKind
from refjs.core.account.subscription import Subscription
from refjs.core.engine.client_info import certificates_json, jwt_and_issuer, jwt_tags_of, redacted_login_user
from refjs.core.engine.connection import Connection
from refjs.core.storage.codec import Reader, Writer
from refjs.core.types.units import ConnId, Nanos

SLOW_CONSUMER: Final = "Slow Consumer"
STALE: Final = "Stale Connection"

_REASONS: Final = {
    "Authorization Violation": "Authentication Failure",
    "User Authentication Expired": "Authentication Expired",
    "User Authentication Revoked": "Credentials Revoked",
    "maximum connections exceeded": "Maximum Connections Exceeded",
    "maximum account active connections exceeded": "Maximum Account Connections Exceeded",
    "maximum subscriptions exceeded": "Maximum Subscriptions Exceeded",
    "maximum control line exceeded": "Maximum Control Line Exceeded",
    "Maximum Payload Violation": "Maximum Message Payload Exceeded",
    "Unknown Protocol Operation": "Protocol Violation",
    "invalid client protocol": "Bad Client Protocol Version",
    "no responders requires headers support": "No Responders Requires Headers",
    "Secure Connection - TLS Required": "TLS Handshake Failure",
}


def close_reason_for_error(text: str) -> str:
    """Return the reason that monitoring shows for a connection closed with ``-ERR 'text'`` (EVT-MON-010)."""
    return _REASONS.get(text, text)


_SUBSCRIPTIONS_MAX: Final = 64
"""The maximum number of subscriptions whose details are kept for each closed connection.

A closed connection's total number of subscriptions is recorded even if some details are omitted.
"""


def encode_connection_record(connection: Connection) -> bytes:
    """Encode the monitoring record of a connection that is closing.

    Call this function before the connection's subscriptions are removed.
    """
    options, tls, account = connection.options, connection.tls, connection.account
    out = Writer()
    out.u64(connection.id)
    out.text(connection.kind.value)
    out.u64s(
        [
            connection.port,
            connection.started,
            connection.active,
            connection.stopped,
            connection.rtt,
            connection.in_msgs,
            connection.in_bytes,
            connection.out_msgs,
            connection.out_bytes,
            len(connection.subs),
        ]
    )
    jwt, issuer_key = jwt_and_issuer(connection)
    out.texts(
        [
            connection.host,
            connection.label,
            connection.reason,
            options.name,
            options.lang,
            options.version,
            redacted_login_user(connection),
            jwt,
            issuer_key,
            account.name,
            account.tag,
            "" if tls is None else tls.version,
            "" if tls is None else tls.cipher,
            "" if tls is None else certificates_json(tls),
        ]
    )
    out.texts(jwt_tags_of(connection))
    out.write_bool(connection.connected and account.name != GLOBAL)
    out.blob(b"\n".join([_encode_subscription(s) for s in islice(connection.subs.values(), _SUBSCRIPTIONS_MAX)]))
    return out.to_bytes()


def is_record_of_connection(record: bytes, conn: ConnId) -> bool:
    """Return whether ``record`` belongs to the connection ``conn``, without decoding the whole record."""
    return Reader(record).u64() == conn


@final
class ClosedConnection:
    """The decoded record of a connection that closed at time ``stopped`` because of ``reason`` (EVT-MON-010)."""

    __slots__ = (
        "account",
        "account_tag",
        "active",
        "certificates",
        "has_account",
        "host",
        "id",
        "in_bytes",
        "in_msgs",
        "issuer_key",
        "jwt",
        "kind",
        "label",
        "lang",
        "lines",
        "name",
        "num_subs",
        "out_bytes",
        "out_msgs",
        "port",
        "reason",
        "rtt",
        "started",
        "stopped",
        "tags",
        "tls_cipher",
        "tls_version",
        "user",
        "version",
    )

    def __init__(self, record: bytes) -> None:
        """Decode a record that ``encode_connection_record`` encoded."""
        given = Reader(record)
        self.id = ConnId(given.u64())
        self.kind = ConnectionKind(given.text())
        (
            self.port,
            self.started,
            self.active,
            self.stopped,
            self.rtt,
            self.in_msgs,
            self.in_bytes,
            self.out_msgs,
            self.out_bytes,
            self.num_subs,
        ) = given.u64s()
        (
            self.host,
            self.label,
            self.reason,
            self.name,
            self.lang,
            self.version,
            self.user,
            self.jwt,
            self.issuer_key,
            self.account,
            self.account_tag,
            self.tls_version,
            self.tls_cipher,
            self.certificates,
        ) = given.texts()
        self.tags = given.texts()
        self.has_account = given.read_bool()
        """Whether the connection was bound to an account other than the global account."""
        self.lines = given.blob()
        """The closed connection's subscriptions, encoded one per line.

        If the connection had many subscriptions, the record has fewer lines than ``num_subs``.
        """

    def decode_subscriptions(self) -> list[Subscription]:
        """Return the closed connection's recorded subscriptions as standalone ``Subscription`` objects."""
        return [_decode_subscription(line) for line in self.lines.split(b"\n")] if self.lines else []


def _encode_subscription(subscription: Subscription) -> bytes:
    """Encode a subscription as one line of text.

    The subscription ID comes last because it can contain spaces on a leaf node connection. No field contains a newline.
    """
    s = subscription
    return b"%b %b %d %d %b" % (s.subject, s.queue, s.delivered, s.max_msgs, s.sid)


def _decode_subscription(line: bytes) -> Subscription:
    subject, queue, delivered, max_msgs, sid = line.split(b" ", 4)
    subscription = Subscription(subject, queue, sid=sid)
    subscription.delivered = int(delivered)
    subscription.max_msgs = int(max_msgs)
    return subscription


@final
class ClosedConnections:
    """The last ``limit`` closed connections, oldest first."""

    def __init__(self, limit: int) -> None:
        self._kept: deque[bytes] = deque(maxlen=limit)
        self.tally = Tally()
        """The traffic totals of all closed client connections. ``leaf_tally`` has the totals for leaf nodes."""
        self.leaf_tally = Tally()

    def __len__(self) -> int:
        return len(self._kept)

    def list_oldest_first(self) -> list[ClosedConnection]:
        """Return all recorded connections, oldest first."""
        return [ClosedConnection(record) for record in self._kept]

    def find(self, conn: ConnId) -> ClosedConnection | None:
        """Return the record of the closed connection ``conn``, or None, searching from newest to oldest."""
        return next(
            (ClosedConnection(record) for record in reversed(self._kept) if is_record_of_connection(record, conn)), None
        )

    def add(self, connection: Connection, reason: str, now: Nanos) -> None:
        """Record a connection that closed at time ``now``.

        Call this method before the connection's subscriptions are removed.
        """
        connection.stopped = now
        connection.reason = reason
        account = connection.account
        is_leaf = connection.kind in LEAF_KINDS
        for tally in (self.leaf_tally, account.leaf_tally) if is_leaf else (self.tally, account.tally):
            tally.in_msgs += connection.in_msgs
            tally.in_bytes += connection.in_bytes
            tally.out_msgs += connection.out_msgs
            tally.out_bytes += connection.out_bytes
            tally.slow_consumers += reason.startswith(SLOW_CONSUMER)
            tally.stale += reason == STALE
        self._kept.append(encode_connection_record(connection))
