"""Encryption keys for simulated servers.

The simulated cipher is not secure, but like the real cipher it detects a wrong key or wrong associated data.
"""

from hashlib import blake2b, shake_128
from typing import Final, final

from refjs.core.storage.cipher import Cipher, WrongKey

_TAG: Final = 16


@final
class Keys:
    """A ``refjs.core.storage.cipher.Keyring`` that holds a server's current and former keys, and starts empty."""

    def __init__(self) -> None:
        self.current = ""
        self.former: tuple[str, ...] = ()

    def rotate_key(self) -> None:
        """Rotate to a new key, which is used for all further writes."""
        self.former = (self.current, *self.former)
        self.current = f"{len(self.former):08x}"

    def cipher(self, key: str, purpose: str) -> Cipher | None:
        """Return the cipher for ``key``, or ``None`` if ``key`` is empty."""
        return _Cipher(f"{key} {purpose} ".encode()) if key else None


@final
class _Cipher:
    def __init__(self, key: bytes) -> None:
        self._key = key

    def seal(self, data: bytes, context: bytes) -> bytes:
        return self._xor_with_keystream(data, context) + self._auth_tag(data, context)

    def open(self, sealed: bytes, context: bytes) -> bytes:
        data = self._xor_with_keystream(sealed[:-_TAG], context)
        if self._auth_tag(data, context) != sealed[-_TAG:]:
            raise WrongKey("the stored data was encrypted with another key")
        return data

    def _xor_with_keystream(self, data: bytes, context: bytes) -> bytes:
        mask = shake_128(self._key + context).digest(len(data))
        return (int.from_bytes(data) ^ int.from_bytes(mask)).to_bytes(len(data))

    def _auth_tag(self, data: bytes, context: bytes) -> bytes:
        return blake2b(self._key + context + data, digest_size=_TAG).digest()
