"""The addresses of this machine, as the C library tells them.

The standard library only looks names up, and the machine's own mostly stands for 127.0.0.1: clients that come from
another machine were sent to themselves.
"""

from __future__ import annotations

import ctypes
import socket
import sys
from typing import Final, final

_FAMILY: Final = slice(0, 2) if sys.platform == "linux" else slice(1, 2)
"""Where a socket address has its family; but on Linux its length stands before that."""
_ADDRESS_OFFSETS: Final = {int(socket.AF_INET): slice(4, 8), int(socket.AF_INET6): slice(8, 24)}


@final
class _Entry(ctypes.Structure):
    """The beginning of ``struct ifaddrs``: one address of one interface."""


_Entry._fields_ = [
    ("next", ctypes.c_void_p),
    ("name", ctypes.c_char_p),
    ("flags", ctypes.c_uint),
    ("address", ctypes.c_void_p),
]


def own_addresses() -> list[str]:
    """Return the IPv4 and IPv6 addresses of each interface in turn; none where they cannot be had."""
    try:
        library = ctypes.CDLL(None)
    except (OSError, TypeError):  # Windows
        return []
    first = ctypes.c_void_p()
    if not hasattr(library, "getifaddrs") or library.getifaddrs(ctypes.byref(first)):
        return []
    found: dict[bytes, list[str]] = {}
    pointer = first.value
    while pointer:
        entry = _Entry.from_address(pointer)
        found.setdefault(entry.name, []).extend(_read(entry.address) if entry.address else ())
        pointer = entry.next
    library.freeifaddrs(first)
    return [address for addresses in found.values() for address in addresses]


def _read(pointer: int) -> list[str]:
    """Return the address at ``pointer`` in memory, if it is one of the Internet's."""
    family = int.from_bytes(ctypes.string_at(pointer, 2)[_FAMILY], sys.byteorder)
    bits = _ADDRESS_OFFSETS.get(family)
    return [] if bits is None else [socket.inet_ntop(family, ctypes.string_at(pointer, bits.stop)[bits])]
