"""The transport details of a connection: its listener, TLS session and cookies."""

from enum import Enum, unique
from typing import Final, final

from refjs.core.account.config import ConnectionType
from refjs.core.lazy_dataclass import dataclass


@unique
class ConnectionKind(Enum):
    """The types of inbound and outbound connections, named as in monitoring output (EVT-MON-003)."""

    CLIENT = "Client"
    WEBSOCKET = "WebSocket"
    LEAF = "Leafnode"
    """An inbound connection from a leaf node."""
    LEAF_WEBSOCKET = "Leafnode websocket"
    """An inbound WebSocket connection from a leaf node."""
    LEAF_REMOTE = "Leafnode remote"
    """An outbound leaf node connection to a hub."""


TYPES: Final = {
    ConnectionKind.CLIENT: ConnectionType.STANDARD,
    ConnectionKind.WEBSOCKET: ConnectionType.WEBSOCKET,
    ConnectionKind.LEAF: ConnectionType.LEAFNODE,
    ConnectionKind.LEAF_WEBSOCKET: ConnectionType.LEAFNODE_WS,
    ConnectionKind.LEAF_REMOTE: ConnectionType.LEAFNODE,
}
"""The name of each connection kind in a user's list of allowed connection types (PRO-AUT-009)."""

LEAF_KINDS: Final = frozenset((ConnectionKind.LEAF, ConnectionKind.LEAF_WEBSOCKET, ConnectionKind.LEAF_REMOTE))
"""The connection kinds that use the leaf node protocol."""


@final
@dataclass(frozen=True, slots=True)
class TlsState:
    """The details of a TLS session (PRO-AUT-005).

    The peer's subject, email addresses, DNS names and URIs are empty unless the peer has a verified certificate.
    """

    version: str
    """The TLS version, either ``1.2`` or ``1.3``."""
    cipher: str
    subject: str = ""
    """The distinguished name in nats-server's format, which is RFC 4514 with the standard attributes first."""
    subject_forms: tuple[str, ...] = ()
    """Three variants of the certificate's distinguished name, which are compared with the configured user names.

    The first variant is the complete distinguished name. The second variant omits the attributes that nats-server
    ignores, and the third variant omits the domain components.
    """
    emails: tuple[str, ...] = ()
    dns_names: tuple[str, ...] = ()
    uris: tuple[str, ...] = ()
    certificates: tuple[bytes, ...] = ()
    """The peer's certificate chain in DER format."""
    key_pin: str = ""
    """The hex-encoded SHA-256 hash of the public key in the peer's first certificate."""


@final
@dataclass(frozen=True, slots=True)
class Cookies:
    """The credentials in the cookies of a WebSocket request. A missing cookie is an empty string (CFG-WS-004)."""

    user: str = ""
    password: str = ""
    token: str = ""
    jwt: str = ""


def is_kind_allowed_by_jwt(kind: ConnectionKind, claimed: tuple[str, ...]) -> bool:
    """Return whether a JWT's allowed connection types include ``kind`` (PRO-AUT-009).

    Connection type names are compared case-insensitively. If the JWT lists no connection types, all types are allowed.
    """
    return not claimed or TYPES[kind].value in [each.upper() for each in claimed]
