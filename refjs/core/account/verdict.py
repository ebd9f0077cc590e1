"""The possible results of authenticating a connection."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from refjs.core.account.config import NO_LIMIT, Permissions
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.units import Nanos

if TYPE_CHECKING:
    from refjs.core.account.claims.claim_token import UserClaims

VIOLATION: Final = "Authorization Violation"


@final
@dataclass(frozen=True, slots=True)
class Admitted:
    """A successful login, which assigns the connection to ``account`` with the given permissions and limits."""

    account: str
    user: str = ""
    """The user name or public key shown in monitoring output, or an empty string if no login was required."""
    permissions: Permissions | None = None
    max_payload: int = NO_LIMIT
    max_subscriptions: int = NO_LIMIT
    expires: Nanos | None = None
    """The time at which the login expires and the server closes the connection (PRO-AUT-004)."""
    claims: UserClaims | None = None
    """The claims in the user JWT that the client presented in operator mode, or that the auth callout returned."""
    by_callout: bool = False
    """Whether the auth callout service, rather than a configured user entry, authorized the login (PRO-AUT-006)."""
    has_default_permissions: bool = False
    """Whether the user JWT sets no permissions, so that the account's default permissions apply."""
    is_bearer: bool = False
    """Whether the client logged in with a bearer token."""


@final
@dataclass(frozen=True, slots=True)
class LoginRefused:
    """A failed login, after which the server sends ``-ERR 'text'`` and closes the connection (PRO-CON-011).

    ``reason`` is written to the server log. If ``reason`` is empty, the server logs the default authentication error,
    which names the rejected user.
    """

    text: str = VIOLATION
    reason: str = ""
    warning: str = ""
    """An additional warning for the server log."""


@final
@dataclass(frozen=True, slots=True)
class Undecided:
    """A login that is waiting for the auth callout service or for its account (PRO-AUT-006, PRO-AUT-021).

    The client's operations are buffered until the login is decided.
    """


@final
@dataclass(frozen=True, slots=True)
class Hashed:
    """A login that is waiting for a slow bcrypt password check.

    If ``password`` matches the hash ``digest``, the client receives the login result in ``granted``.
    """

    digest: bytes
    password: bytes
    granted: Admitted


Verdict = Admitted | LoginRefused | Undecided | Hashed
