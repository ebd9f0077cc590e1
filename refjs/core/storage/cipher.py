"""The ``Cipher`` and ``Keyring`` interfaces for encryption at rest."""

from typing import Protocol, final


class WrongKey(Exception):  # noqa: N818 - named after the condition
    """The stored data was written with a different key. ``str(error)`` is a one-sentence message for the operator."""


class Cipher(Protocol):
    """Authenticated encryption with one key.

    The ``context`` argument is associated data, which is authenticated but is not stored with the ciphertext.
    """

    def seal(self, data: bytes, context: bytes) -> bytes:
        """Encrypt ``data`` so that only ``open`` with the same key and ``context`` can decrypt it."""

    def open(self, sealed: bytes, context: bytes) -> bytes:
        """Decrypt ``sealed``. Raise ``WrongKey`` if the key or ``context`` differs, or if the data was modified."""


class Keyring(Protocol):
    """The encryption keys of a server. Each key has a name that does not reveal the key.

    An empty key name means that the data is not encrypted. New data is encrypted with the ``current`` key and stored
    under that key's name. Data that was encrypted with one of the ``former`` keys is still readable, and is rewritten
    with the current key.
    """

    @property
    def current(self) -> str:
        """The name of the key that encrypts new data."""

    @property
    def former(self) -> tuple[str, ...]:
        """The names of the previous keys that may have encrypted older data, with the most likely key first."""

    def cipher(self, key: str, purpose: str) -> Cipher | None:
        """Return the cipher for ``key`` and ``purpose``, or None if the data is not encrypted.

        ``purpose`` names the data to encrypt, for example one stream.
        """


@final
class NoKeys:
    """The keyring of a server that does not use encryption."""

    def __init__(self) -> None:
        self.current = ""
        self.former: tuple[str, ...] = ()

    def cipher(self, key: str, purpose: str) -> Cipher | None:
        """Return None, because no data is encrypted."""
        return None
