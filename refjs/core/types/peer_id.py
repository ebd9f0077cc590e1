"""The short ID that identifies a server to its cluster peers."""

from hashlib import sha256
from string import ascii_lowercase, ascii_uppercase, digits
from typing import Final

_LETTERS: Final = digits + ascii_uppercase + ascii_lowercase
_SIZE: Final = 8


def peer_id(server: str) -> str:
    """Return the eight-character peer ID, which is a hash of the server's name (CLU-INF-005).

    The account hash in the newer ack subject format is computed in the same way as a peer ID (CON-DLV-002).
    """
    return "".join([_LETTERS[byte % len(_LETTERS)] for byte in sha256(server.encode()).digest()[:_SIZE]])
