"""Decoding of the nonce signature that a client sends in CONNECT (PRO-AUT-003)."""

import base64
import binascii
import re
from typing import Final

_URL: Final = re.compile(r"[A-Za-z0-9_-]*")
_STANDARD: Final = re.compile(r"[A-Za-z0-9+/]*={0,2}")


def decode_signature(text: str) -> bytes | None:
    """Decode unpadded URL-safe base64 or padded standard base64. Return None for any other input."""
    try:
        if _URL.fullmatch(text) is not None:
            return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
        if _STANDARD.fullmatch(text) is not None:
            return base64.b64decode(text)
    except binascii.Error:
        pass
    return None
