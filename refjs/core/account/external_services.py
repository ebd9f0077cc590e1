"""The external services of a broker: JWT storage, server keys, time zones and the compression of backups.

The I/O layer implements the interfaces in this module with real files and cryptography. A broker that uses neither
operator mode nor auth callout gets stub implementations.
"""

from __future__ import annotations

from dataclasses import field
from typing import TYPE_CHECKING, Final, Protocol, final

from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.units import MINUTE, SECOND, Nanos

if TYPE_CHECKING:
    from refjs.core.storage.s2 import BlockCodec

NOT_SUPPORTED: Final = "operation not supported"
LOOKUP_TIMEOUT: Final[Nanos] = 19 * SECOND // 10


class ClaimStore(Protocol):
    """A store of account JWTs, keyed by the account's public key (CFG-TOP-008)."""

    writable: bool
    """Whether system requests may update and list the stored JWTs (EVT-REQ-006)."""

    complete: bool
    """Whether the store holds all accounts and can therefore serve lookups from other servers (EVT-REQ-006)."""

    deletes: bool
    """Whether system requests may delete stored JWTs."""

    interval: Nanos
    """How often a complete store compares its JWTs with those of other servers (PRO-AUT-021)."""

    timeout: Nanos
    """How long a writable store waits for other servers to supply a missing JWT (PRO-AUT-021)."""

    def load(self, account: str) -> str:
        """Return the JWT of an account, or an empty string if the account is unknown."""

    def save(self, account: str, token: str) -> str:
        """Store the JWT of an account. Return an error message, or an empty string on success."""

    def delete(self, account: str, request: str = "") -> str:
        """Delete the JWT of an account. Return an error message, or an empty string on success.

        A store that records deletions keeps the operator's signed ``request``, or the JWT if ``request`` is empty.
        """

    def load_deletion_record(self, account: str) -> str:
        """Return the record of an account's deletion, or an empty string if there is none."""

    def deleted(self) -> list[str]:
        """Return the accounts that have a record of a deletion, in a stable order."""

    def accounts(self) -> list[str]:
        """Return the accounts that have a stored JWT, in a stable order."""


@final
class MemoryClaims(ClaimStore):
    """The ``MEMORY`` resolver, which holds only the JWTs that the configuration preloads."""

    writable = False
    complete = False
    deletes = False
    interval = MINUTE
    timeout = LOOKUP_TIMEOUT

    def __init__(self, preload: tuple[tuple[str, str], ...] = ()) -> None:
        self._tokens = dict(preload)

    def replace(self, preload: tuple[tuple[str, str], ...]) -> None:
        """Replace all stored JWTs with ``preload``."""
        self._tokens = dict(preload)

    def load(self, account: str) -> str:
        return self._tokens.get(account, "")

    def save(self, account: str, token: str) -> str:
        return NOT_SUPPORTED

    def delete(self, account: str, request: str = "") -> str:
        return NOT_SUPPORTED

    def load_deletion_record(self, account: str) -> str:
        return ""

    def deleted(self) -> list[str]:
        return []

    def accounts(self) -> list[str]:
        return list(self._tokens)


class Identity(Protocol):
    """The server's signing key and encryption key (PRO-AUT-006)."""

    public: str
    """The server's public signing key, which starts with ``N``."""

    xkey: str
    """The server's public encryption key, which starts with ``X``, or an empty string if there is no such key."""

    def sign(self, message: bytes) -> bytes:
        """Return the server's Ed25519 signature of ``message``."""

    def encrypt_for_xkey(self, message: bytes, xkey: str) -> bytes:
        """Encrypt ``message`` so that only the owner of ``xkey`` can decrypt it."""

    def decrypt_from_xkey(self, box: bytes, xkey: str) -> bytes | None:
        """Decrypt a message from the owner of ``xkey``. Return None if decryption fails."""


@final
class NoIdentity(Identity):
    """A stub identity that has no keys and cannot sign or encrypt."""

    public = ""
    xkey = ""

    def sign(self, message: bytes) -> bytes:
        return bytes(64)

    def encrypt_for_xkey(self, message: bytes, xkey: str) -> bytes:
        return b""

    def decrypt_from_xkey(self, box: bytes, xkey: str) -> bytes | None:
        return None


class TimeZones(Protocol):
    """The IANA time zone database."""

    def offset(self, zone: str, now: Nanos) -> int | None:
        """Return the UTC offset of ``zone`` in seconds at time ``now``, or None if the zone is unknown."""


@final
class OnlyUtc(TimeZones):
    """A time zone database that contains only UTC."""

    def offset(self, zone: str, now: Nanos) -> int | None:
        return 0 if zone in ("", "UTC") else None


@final
@dataclass(frozen=True, slots=True)
class ExternalServices:
    """The set of external services that a broker uses."""

    claims: ClaimStore = field(default_factory=MemoryClaims)
    identity: Identity = field(default_factory=NoIdentity)
    zones: TimeZones = field(default_factory=OnlyUtc)
    block_codec: BlockCodec | None = None
    """What compresses backups, or None to leave them uncompressed."""
