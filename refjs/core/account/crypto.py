"""The interface through which the I/O layer supplies cryptography to the core (PRO-AUT-002, PRO-AUT-003)."""

from typing import Protocol, final


class Crypto(Protocol):
    """The cryptographic operations that the core needs.

    The password and signature checks return False if their input is malformed.
    """

    def password_matches(self, digest: bytes, password: bytes) -> bool:
        """Return whether ``password`` matches the bcrypt hash ``digest`` (PRO-AUT-002)."""

    def signature_matches(self, key: bytes, message: bytes, signature: bytes) -> bool:
        """Return whether the Ed25519 ``signature`` of ``message`` matches the raw public ``key`` (PRO-AUT-003)."""

    def random(self, size: int) -> bytes:
        """Return ``size`` cryptographically secure random bytes, or empty bytes if no secure source is available."""


@final
class NoCrypto(Crypto):
    """A stub that rejects every password hash and signature, for brokers that need no cryptography."""

    def password_matches(self, digest: bytes, password: bytes) -> bool:
        return False

    def signature_matches(self, key: bytes, message: bytes, signature: bytes) -> bool:
        return False

    def random(self, size: int) -> bytes:
        return b""
