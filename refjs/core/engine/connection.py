"""The broker's state for a client connection: its options, its subscriptions and its pending output."""

from collections.abc import Callable
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.config import NO_LIMIT
from refjs.core.account.connection_kind import ConnectionKind, Cookies, TlsState
from refjs.core.account.permissions import CompiledPermissions
from refjs.core.account.subscription import Subscription
from refjs.core.account.verdict import Admitted
from refjs.core.engine.output import Output
from refjs.core.types.message import Client
from refjs.core.types.units import MICROSECOND, MILLISECOND, ConnId, Nanos, Subject
from refjs.core.wire import encode
from refjs.core.wire.connect import ConnectOptions
from refjs.core.wire.operations import Operation

_PROTOCOL_VIOLATION: Final = "Protocol Violation"


@final
class Connection(Client):
    """The state of one connection.

    The output buffers in ``out`` are combined into one write after the broker has handled the current event.
    ``out_seen`` and ``payload_seen`` are the values of ``out_msgs`` and ``out_bytes`` as of the last write, and
    ``flushed`` counts the bytes of all writes. ``output`` is the embedder's write buffer, unless it is empty.

    ``excess`` counts the bytes that the connection has added to full backlogs since it was last paused. The operations
    in ``unhandled`` wait until it has room for their replies. ``slow_consumer`` is the log text if it is closed for not
    reading.
    """

    __slots__ = (
        "account",
        "active",
        "admitted",
        "asked",
        "barred",
        "closing",
        "connected",
        "cookies",
        "ended",
        "excess",
        "flushed",
        "greeted",
        "held",
        "held_size",
        "host",
        "id",
        "in_bytes",
        "in_msgs",
        "is_paused",
        "kind",
        "label",
        "literal",
        "max_payload",
        "max_subscriptions",
        "named",
        "nonce",
        "on_error",
        "options",
        "out",
        "out_bytes",
        "out_msgs",
        "out_seen",
        "output",
        "payload_seen",
        "pinged",
        "pings_out",
        "port",
        "reason",
        "responder",
        "rights",
        "rtt",
        "slow_consumer",
        "started",
        "stopped",
        "subs",
        "tls",
        "unhandled",
    )

    def __init__(  # noqa: PLR0915 - one statement per field
        self, conn: ConnId, host: str, port: int, account: Account, now: Nanos
    ) -> None:
        self.id = conn
        self.host = host
        self.port = port
        self.account = account
        self.kind = ConnectionKind.CLIENT
        self.tls: TlsState | None = None
        self.cookies: Cookies | None = None
        self.started = now
        self.options = ConnectOptions()
        self.subs: dict[bytes, Subscription] = {}
        self.out: list[bytes] = []
        self.connected = False
        self.admitted: Admitted | None = None
        """The result of authenticating the connection's last CONNECT."""
        self.barred = False
        """Whether the connection is blocked because it has not sent CONNECT or authentication is still pending."""
        self.held_size = 0
        self.held: list[Operation] | None = None
        """The operations queued while authentication is pending (PRO-AUT-006).

        ``asked`` holds the CONNECT options that are being authenticated.
        """
        self.asked: ConnectOptions | None = None
        self.rights: CompiledPermissions | None = None
        """The connection's publish and subscribe permissions, or None if it is unrestricted (PRO-PRM)."""
        self.responder: CompiledPermissions | None = None
        """The connection's permissions if they include ``allow_responses``, and otherwise None (PRO-PRM-006)."""
        self.max_payload = 0
        """The largest payload that the connection may publish, in bytes."""
        self.max_subscriptions = NO_LIMIT
        self.label = f"{f'[{host}]' if ':' in host else host}:{port} - cid:{conn}"
        """The connection's label in log lines. ``named`` is true once the label includes details from CONNECT."""
        self.named = False
        self.nonce = ""
        """The nonce that the server sent in INFO, or an empty string if it sent none (PRO-INF-005)."""
        self.literal: Subject = b""
        """The last valid publish subject from a client in pedantic mode, cached to avoid validating it again."""
        self.greeted = False
        """Whether the server has sent the INFO that follows the client's CONNECT and PING (PRO-INF-006)."""
        self.closing = ""
        self.pings_out = 0
        self.pinged: Nanos = 0
        self.rtt: Nanos = 0
        """The connection's round-trip time, or 0 if it has not been measured yet."""
        self.active: Nanos = now
        """The time at which the connection last published, subscribed or received a message."""
        self.in_msgs = self.in_bytes = 0
        self.out_msgs = self.out_bytes = 0
        self.out_seen = self.payload_seen = self.flushed = self.excess = 0
        self.output: Output | None = None
        self.slow_consumer, self.is_paused = "", False
        self.unhandled: list[Operation] = []
        self.ended = False
        """Whether the broker has finished closing a connection that was marked as ``closing``."""
        self.stopped: Nanos = 0
        """The time at which the connection closed. ``reason`` holds the cause."""
        self.reason = ""
        self.on_error: Callable[[Connection, str], None] | None = None
        """The callback that reports each ``-ERR`` to the server's observer, if the server has one."""

    def error(self, text: str) -> None:
        """Send ``-ERR 'text'`` and keep the connection open (PRO-OPS-015)."""
        self.out.append(encode.err(text))
        if self.on_error is not None:
            self.on_error(self, text)

    def close_with_error(self, text: str) -> None:
        """Close the connection, first sending ``-ERR 'text'`` unless ``text`` is empty (PRO-OPS-003)."""
        if text:
            self.error(text)
        self.closing = text or _PROTOCOL_VIOLATION

    def record_rtt(self, elapsed: Nanos) -> None:
        """Record the round-trip time. A time below one millisecond is rounded down to whole microseconds."""
        self.rtt = elapsed if elapsed >= MILLISECOND else elapsed - elapsed % MICROSECOND

    def send_ok_if_verbose(self) -> None:
        """Send ``+OK`` if the client is in verbose mode (PRO-OPS-009)."""
        if self.options.verbose:
            self.out.append(encode.OK)


@final
class LeafOrigin(Client):
    """The ``origin`` of the messages that arrive on the leaf node connection ``connection``."""

    __slots__ = ("connection", "is_hub", "remote_name")

    def __init__(self, connection: Connection, remote_name: str, *, is_hub: bool) -> None:
        self.connection = connection
        self.remote_name = remote_name
        self.is_hub = is_hub
        """Whether the remote server is a hub, which sends each server of this cluster its own copy of a message."""
