"""The server's signing key and encryption key, which are generated at every start."""

from typing import Final, final

from nacl.exceptions import CryptoError
from nacl.public import Box, PrivateKey, PublicKey
from nacl.signing import SigningKey

from refjs.core.account.claims.nkey import NkeyError, Role, decode_public_key, encode_public_key

_VERSION: Final = b"xkv1"
"""The version prefix of an encrypted message (a sealed box)."""


@final
class ServerKeys:
    """An ``Identity`` with newly generated signing and encryption keys.

    The public signing key ``public`` is also used as the server ID (PRO-INF-002).
    """

    def __init__(self) -> None:
        self._signing = SigningKey.generate()
        self._curve = PrivateKey.generate()
        self.public = encode_public_key(Role.SERVER, bytes(self._signing.verify_key))
        self.xkey = encode_public_key(Role.CURVE, bytes(self._curve.public_key))

    def sign(self, message: bytes) -> bytes:
        """Return the server's Ed25519 signature of ``message``."""
        return self._signing.sign(message).signature

    def encrypt_for_xkey(self, message: bytes, xkey: str) -> bytes:
        """Encrypt ``message`` so that only the owner of the public key ``xkey`` can decrypt it."""
        return _VERSION + bytes(self._make_xkey_encryption_box(xkey).encrypt(message))

    def decrypt_from_xkey(self, box: bytes, xkey: str) -> bytes | None:
        """Decrypt a message from the owner of the public key ``xkey``. Return None if decryption fails."""
        if not box.startswith(_VERSION):
            return None
        try:
            return self._make_xkey_encryption_box(xkey).decrypt(box.removeprefix(_VERSION))
        except CryptoError, ValueError, NkeyError:
            return None

    def _make_xkey_encryption_box(self, xkey: str) -> Box:
        role, key = decode_public_key(xkey)
        if role is not Role.CURVE:
            raise NkeyError("invalid curve key")
        return Box(self._curve, PublicKey(key))
