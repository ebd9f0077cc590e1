"""The interface that all authentication methods implement (PRO-AUT-001)."""

from typing import Protocol

from refjs.core.account.verdict import Verdict
from refjs.core.engine.connection import Connection
from refjs.core.wire.connect import ConnectOptions


class Authenticator(Protocol):
    """Identifies a connection's user from its CONNECT options, connection details and TLS session."""

    required: bool
    """Whether a client must send CONNECT as its first operation, before the authentication timeout expires
    (PRO-CON-004, PRO-CON-010).
    """

    announced: bool
    """Whether the INFO message sets ``auth_required`` (PRO-INF-004)."""

    nonce: bool
    """Whether the INFO message contains a nonce for the client to sign (PRO-INF-005)."""

    def allows_login_without_connect(self) -> bool:
        """Return whether a client may skip CONNECT and be logged in as a default user (PRO-AUT-007)."""

    def decide(self, connection: Connection, options: ConnectOptions) -> Verdict:
        """Authenticate ``connection`` and return the result.

        If this method returns ``Undecided``, the final authentication result is passed to ``Logins.decide`` later.
        """
