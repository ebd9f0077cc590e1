"""JetStream encryption at rest, which implements ``Cipher`` with AES-GCM and ChaCha20-Poly1305.

A master key is derived from the configured encryption key with scrypt. Each stream's key is derived from the master key
with HKDF. HKDF also derives a short name for the master key, which identifies the files that were encrypted with that
key. Nonces are random. The authentication tag of each encrypted chunk also covers the chunk's position in the file.
"""

import os
from functools import lru_cache
from typing import Final, final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from refjs.core.storage.cipher import Cipher, WrongKey

AES: Final = "aes"
CHACHA: Final = "chacha"
_SALT: Final = b"refjs jetstream store 1"
_NONCE_SIZE: Final = 12
_KEY_SIZE: Final = 32
_NAME_SIZE: Final = 6


@final
class Aead:
    """The authenticated cipher for one stream and one key."""

    def __init__(self, kind: str, key: bytes) -> None:
        self._aead = AESGCM(key) if kind == AES else ChaCha20Poly1305(key)

    def seal(self, data: bytes, context: bytes) -> bytes:
        """Encrypt ``data``, using its storage location ``context`` as authenticated associated data."""
        nonce = os.urandom(_NONCE_SIZE)
        return nonce + self._aead.encrypt(nonce, data, context)

    def open(self, sealed: bytes, context: bytes) -> bytes:
        """Decrypt ``sealed``. Raise ``WrongKey`` if the data was encrypted with another key or ``context``."""
        try:
            return self._aead.decrypt(sealed[:_NONCE_SIZE], sealed[_NONCE_SIZE:], context)
        except (InvalidTag, ValueError) as error:
            raise WrongKey("the stored data cannot be decrypted") from error


@final
class ConfiguredKeys:
    """The encryption keys from the ``key`` and ``prev_key`` settings (CFG-JS-005).

    ``kind`` selects the cipher that encrypts newly written data.
    """

    def __init__(self, kind: str, key: str, prev_key: str = "") -> None:
        self._masters: dict[str, tuple[str, bytes]] = {}
        other = CHACHA if kind == AES else AES
        self.current = self._derive_and_register_key(kind, key)
        former = [self._derive_and_register_key(other, key)]
        if prev_key:
            former += [self._derive_and_register_key(kind, prev_key), self._derive_and_register_key(other, prev_key)]
        self.former = (*former, "")

    def cipher(self, key: str, purpose: str) -> Cipher | None:
        """Return a stream's cipher for the key named ``key``, or None if the name is empty (no encryption)."""
        if not key:
            return None
        kind, master = self._masters[key]
        return Aead(kind, _derive_subkey(master, f"{kind} {purpose}", _KEY_SIZE))

    def _derive_and_register_key(self, kind: str, key: str) -> str:
        master = _derive_master_key(key)
        name = f"{kind}-{_derive_subkey(master, f'{kind} name', _NAME_SIZE).hex()}"
        self._masters[name] = (kind, master)
        return name


@lru_cache(maxsize=4)
def _derive_master_key(key: str) -> bytes:
    return Scrypt(salt=_SALT, length=_KEY_SIZE, n=1 << 14, r=8, p=1).derive(key.encode())


def _derive_subkey(master: bytes, purpose: str, size: int) -> bytes:
    return HKDF(algorithm=SHA256(), length=size, salt=None, info=purpose.encode()).derive(master)
