"""nkeys, a text encoding of Ed25519 and X25519 keys that includes a role and a checksum (PRO-AUT-003).

An nkey is the unpadded base32 encoding of a prefix, a 32-byte key and a CRC-16. The prefix identifies the key's role,
and is one byte long for a public key and two bytes long for a seed. The prefix determines the first letters of the
nkey, so a user's public key starts with ``U`` and a user's seed starts with ``SU``.
"""

import base64
import binascii
import re
from enum import StrEnum, unique
from typing import Final


@unique
class Role(StrEnum):
    """The role of an nkey. Each value is the first letter of the encoded public key."""

    ACCOUNT = "A"
    CLUSTER = "C"
    SERVER = "N"
    OPERATOR = "O"
    USER = "U"
    CURVE = "X"


class NkeyError(ValueError):
    """The text is not a valid nkey of the expected type."""


KEY_SIZE: Final = 32
_CRC_SIZE: Final = 2
_BASE32: Final = re.compile("[A-Z2-7]+")
_ALPHABET: Final = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
_SEED: Final = _ALPHABET.index("S") << 3


def encode_public_key(role: Role, key: bytes) -> str:
    """Encode a 32-byte public key as an nkey."""
    assert len(key) == KEY_SIZE
    return _encode_with_crc(bytes([_prefix_byte(role)]) + key)


def encode_seed(role: Role, seed: bytes) -> str:
    """Encode a 32-byte seed as an nkey seed for ``role``."""
    assert len(seed) == KEY_SIZE
    code = _prefix_byte(role)
    return _encode_with_crc(bytes([_SEED | code >> 5, code << 3 & 0xFF]) + seed)


def decode_public_key(text: str) -> tuple[Role, bytes]:
    """Return the role and the 32 raw bytes of a public nkey. Raise ``NkeyError`` if the key is malformed."""
    data = _decode_with_crc(text)
    role = _role_of_prefix(data[0])
    if len(data) != 1 + KEY_SIZE:
        raise NkeyError("invalid public key")
    return role, data[1:]


def decode_seed(text: str) -> tuple[Role, bytes]:
    """Return the role and the 32 raw bytes of an nkey seed. Raise ``NkeyError`` if the seed is malformed."""
    data = _decode_with_crc(text)
    if len(data) != 2 + KEY_SIZE or data[0] & 0xF8 != _SEED:
        raise NkeyError("invalid seed")
    return _role_of_prefix((data[0] & 0x07) << 5 | data[1] >> 3), data[2:]


def is_public_key(text: str, role: Role) -> bool:
    """Return whether ``text`` is a well-formed public key for ``role``."""
    try:
        return decode_public_key(text)[0] is role
    except NkeyError:
        return False


def _prefix_byte(role: Role) -> int:
    return _ALPHABET.index(role.value) << 3


def _role_of_prefix(code: int) -> Role:
    letter = _ALPHABET[code >> 3]
    for role in Role:
        if role.value == letter and code & 0x07 == 0:
            return role
    raise NkeyError("invalid prefix byte")


def _encode_with_crc(data: bytes) -> str:
    checksum = binascii.crc_hqx(data, 0).to_bytes(_CRC_SIZE, "little")
    return base64.b32encode(data + checksum).decode().rstrip("=")


def _decode_with_crc(text: str) -> bytes:
    if _BASE32.fullmatch(text) is None:
        raise NkeyError("invalid encoding")
    try:
        raw = base64.b32decode(text + "=" * (-len(text) % 8))
    except binascii.Error as error:
        raise NkeyError("invalid encoding") from error
    if len(raw) <= 1 + _CRC_SIZE or base64.b32encode(raw).decode().rstrip("=") != text:
        raise NkeyError("invalid encoding")
    data, checksum = raw[:-_CRC_SIZE], raw[-_CRC_SIZE:]
    if binascii.crc_hqx(data, 0) != int.from_bytes(checksum, "little"):
        raise NkeyError("invalid checksum")
    return data
