"""Lists the IP addresses of this machine by calling ``getifaddrs`` in the C library.

Python's standard library cannot list interface addresses, and resolving the machine's host name often yields only
127.0.0.1. If the server advertised 127.0.0.1, remote clients would try to connect to their own machines.
"""

import ctypes
import socket
import sys
from typing import Final, final

_FAMILY: Final = slice(0, 2) if sys.platform == "linux" else slice(1, 2)
"""The bytes of a ``sockaddr`` structure that hold the address family.

On systems other than Linux, a ``sockaddr`` starts with a length byte.
"""
_ADDRESS_OFFSETS: Final = {int(socket.AF_INET): slice(4, 8), int(socket.AF_INET6): slice(8, 24)}


@final
class _Entry(ctypes.Structure):
    """The leading fields of ``struct ifaddrs``, which describes one address of a network interface."""


_Entry._fields_ = [
    ("next", ctypes.c_void_p),
    ("name", ctypes.c_char_p),
    ("flags", ctypes.c_uint),
    ("address", ctypes.c_void_p),
]


def own_addresses() -> list[str]:
    """Return the IPv4 and IPv6 addresses of all interfaces, or an empty list if they are unavailable."""
    try:
        library = ctypes.CDLL(None)
    except OSError, TypeError:  # Windows
        return []
    first = ctypes.c_void_p()
    if not hasattr(library, "getifaddrs") or library.getifaddrs(ctypes.byref(first)):
        return []
    found: dict[bytes, list[str]] = {}
    pointer = first.value
    while pointer:
        entry = _Entry.from_address(pointer)
        found.setdefault(entry.name, []).extend(_read_sockaddr(entry.address) if entry.address else ())
        pointer = entry.next
    library.freeifaddrs(first)
    return [address for addresses in found.values() for address in addresses]


def _read_sockaddr(pointer: int) -> list[str]:
    """Return the IP address in the ``sockaddr`` at ``pointer`` as a list, which is empty for a non-IP address."""
    family = int.from_bytes(ctypes.string_at(pointer, 2)[_FAMILY], sys.byteorder)
    bits = _ADDRESS_OFFSETS.get(family)
    return [] if bits is None else [socket.inet_ntop(family, ctypes.string_at(pointer, bits.stop)[bits])]
