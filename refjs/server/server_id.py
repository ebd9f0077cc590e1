"""A random server ID for a server that has no need for a signing key.

Using a random ID instead of generating a key pair saves startup time and memory.
"""

import os
from typing import NoReturn, final

from refjs.core.account.claims.nkey import KEY_SIZE, Role, encode_public_key


@final
class RandomIdentity:
    """An ``Identity`` with well-formed random public keys and no private keys (PRO-INF-002)."""

    def __init__(self) -> None:
        self.public = encode_public_key(Role.SERVER, os.urandom(KEY_SIZE))
        self.xkey = encode_public_key(Role.CURVE, os.urandom(KEY_SIZE))

    def sign(self, message: bytes) -> NoReturn:
        """Raise ``AssertionError``, because this identity has no private key.

        A server signs messages only for auth callouts, and a server with an auth callout uses ``ServerKeys`` instead of
        this class.
        """
        raise AssertionError(message)

    def encrypt_for_xkey(self, message: bytes, xkey: str) -> NoReturn:
        """Raise ``AssertionError``, because this identity has no private key."""
        raise AssertionError(message, xkey)

    def decrypt_from_xkey(self, box: bytes, xkey: str) -> NoReturn:
        """Raise ``AssertionError``, because this identity has no private key."""
        raise AssertionError(box, xkey)
