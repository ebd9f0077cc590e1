"""Random values that an attacker must not be able to guess: nonces, reply inboxes and single-use keys.

A real server gets its secret random values from the operating system through its ``Crypto`` provider. An attacker
cannot predict a real server's secrets from earlier secrets or from the server's random seed. A broker that runs in
memory, in virtual time or in the simulator has no ``Crypto`` provider. A broker without a ``Crypto`` provider uses its
seeded random generator, so that runs are reproducible. A broker without a ``Crypto`` provider must not be exposed to
untrusted clients.
"""

import base64
from typing import Final, final

from refjs.core.account.crypto import Crypto
from refjs.core.types.rng import ALPHABET, Rng

_NONCE_BYTES: Final = 11
_NONCE_SIZE: Final = 15
"""The length of a nonce in base64 characters, without padding."""

_WORD: Final = 8
"""The number of bytes that the seeded random generator produces per call.

Generating a subject token also uses eight extra random bytes to make modulo bias negligible.
"""


TOKEN_SIZE: Final = 8
"""The length of the random subject token that matches responses to their request."""


@final
class Secrets:
    """Generates secrets from ``crypto``, or from ``rng`` if ``crypto`` provides no randomness."""

    __slots__ = ("_crypto", "_rng")

    def __init__(self, crypto: Crypto, rng: Rng) -> None:
        self._crypto = crypto
        self._rng = rng

    def new_nonce(self) -> str:
        """Return a new nonce of 15 base64 characters (PRO-INF-005)."""
        raw = self._crypto.random(_NONCE_BYTES)
        return base64.urlsafe_b64encode(raw).decode().rstrip("=") if raw else self._rng.token(_NONCE_SIZE).decode()

    def token(self, length: int) -> bytes:
        """Return a random subject token of ``length`` base62 characters."""
        raw = self._crypto.random(length + _WORD)
        if not raw:
            return self._rng.token(length)
        number = int.from_bytes(raw, "big")
        drawn: list[int] = []
        for _ in range(length):
            number, digit = divmod(number, len(ALPHABET))
            drawn.append(ALPHABET[digit])
        return bytes(drawn)

    def key(self, size: int) -> bytes:
        """Return a random key of ``size`` bytes. The size must be a multiple of eight."""
        words = size // _WORD
        return self._crypto.random(size) or b"".join([self._rng.next64().to_bytes(_WORD, "big") for _ in range(words)])
