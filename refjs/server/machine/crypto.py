"""Cryptography for the core, using bcrypt for passwords and libsodium for signatures (PRO-AUT-002, PRO-AUT-003)."""

import os
from importlib.util import find_spec
from typing import Final, final

# PyNaCl is imported on first use. Check now that PyNaCl is installed, so that a missing package fails at startup
# instead of at a client's login.
if find_spec("nacl") is None:
    raise ModuleNotFoundError("No module named 'nacl'", name="nacl")

_PASSWORD_MAX: Final = 72
"""The number of password bytes that bcrypt uses.

Like nats-server, refjs accepts a longer password and checks only its first 72 bytes.
"""


@final
class LibraryCrypto:
    """The implementation of the core's ``Crypto`` interface, based on bcrypt and PyNaCl."""

    def password_matches(self, digest: bytes, password: bytes) -> bool:
        """Return whether ``password`` matches the bcrypt hash ``digest``."""
        import bcrypt  # noqa: PLC0415 - most servers have no hashed passwords

        try:
            return bcrypt.checkpw(password[:_PASSWORD_MAX], b"$2b" + digest[3:])
        except ValueError:  # The digest is not a valid bcrypt hash.
            return False

    def signature_matches(self, key: bytes, message: bytes, signature: bytes) -> bool:
        """Return whether ``signature`` is a valid Ed25519 signature of ``message`` for the public key ``key``."""
        from nacl.exceptions import CryptoError  # noqa: PLC0415 - most servers never verify a signature
        from nacl.signing import VerifyKey  # noqa: PLC0415

        try:
            VerifyKey(key).verify(message, signature)
        except CryptoError, ValueError, TypeError:
            return False
        return True

    def random(self, size: int) -> bytes:
        """Return ``size`` random bytes from the operating system."""
        return os.urandom(size)
