"""Pads a simulated client's payload to a size, and finds the value that a history records for any payload."""

from functools import lru_cache
from random import Random
from typing import Final

_PADDING_FOLLOWS: Final = b"\0\xffpadding\0"


def pad_value(value: bytes, size: int) -> bytes:
    """Return a payload of ``size`` bytes, or only the value if that leaves no room for padding."""
    room = size - len(value) - len(_PADDING_FOLLOWS)
    return value if room < 0 else b"".join((value, _PADDING_FOLLOWS, _draw_noise(size)[:room]))


@lru_cache(maxsize=4)
def _draw_noise(size: int) -> memoryview:
    """Return random bytes, because servers compress what they replicate."""
    return memoryview(Random(size).randbytes(size))


def read_value(payload: bytes) -> str:
    """Return a payload as text, without its padding."""
    end = payload.find(_PADDING_FOLLOWS)
    return (payload if end < 0 else payload[:end]).decode(errors="backslashreplace")
