"""Creates listening sockets, and formats addresses and listen errors as nats-server does."""

import os
import socket
from typing import Final

from refjs.configuration.ports import RANDOM_PORT

BACKLOG: Final = 1024
"""The backlog argument for ``listen``.

The backlog must also be passed to asyncio, which would otherwise reset it to 100.
"""
_PORT_MAX: Final = 65_535
_LOCAL: Final = ("127.", "[::1]", "[fe80:")
"""The prefixes of loopback and link-local addresses, which are of no use to other machines."""
_ANY: Final = frozenset(("0.0.0.0", "::", ""))  # noqa: S104 - only compared, not bound


class StartError(Exception):
    """The server cannot start. The message matches nats-server's fatal log line."""


class ListenError(Exception):
    """A listening socket could not be opened. The message gives the address and the reason, as in nats-server."""


def bind(host: str, port: int) -> socket.socket:
    """Return a bound socket, which refuses connections until it listens (CFG-CLI-015).

    Port -1 picks a free port, and ``0.0.0.0`` includes IPv6 if it is available. Accepted connections inherit
    TCP_NODELAY from the listener, because asyncio does not set that option on them.
    """
    wanted = 0 if port == RANDOM_PORT else port
    if not 0 <= wanted <= _PORT_MAX:
        raise ListenError(f"listen tcp: address {wanted}: invalid port")
    try:
        if host in _ANY:
            return _bind_address(socket.AF_INET6 if socket.has_dualstack_ipv6() else socket.AF_INET, ("", wanted))
        # Passing an ASCII host as bytes avoids loading the IDNA codec.
        # If a name such as localhost has several addresses, prefer the IPv4 address, because clients expect it.
        found = socket.getaddrinfo(host.encode() if host.isascii() else host, wanted, type=socket.SOCK_STREAM)
        family, _, _, _, address = min(found, key=lambda each: each[0] != socket.AF_INET)
        return _bind_address(family, address)
    except (socket.gaierror, ValueError) as error:
        raise ListenError(f"listen tcp: lookup {host}: no such host") from error
    except OSError as error:
        reason = os.strerror(error.errno or 0).lower()
        raise ListenError(f"listen tcp {at(host, wanted)}: bind: {reason}") from error


def _bind_address(family: socket.AddressFamily, address: tuple[object, ...]) -> socket.socket:
    listener = socket.socket(family)
    try:
        if os.name == "posix":  # On Windows, this option would let two servers share a port.
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        listener.bind(address)
    except OSError:
        listener.close()
        raise
    return listener


def open_port(listener: socket.socket) -> socket.socket:
    """Make a bound socket listen, and return it. Raise ``StartError`` if another server has opened the port meanwhile.

    uvloop would only log that error, and leave the server running without the listener.
    """
    try:
        listener.listen(BACKLOG)
    except OSError as error:
        where, reason = at(*listener.getsockname()[:2]), os.strerror(error.errno or 0).lower()
        raise StartError(f'Error listening on port: {where}, "listen tcp {where}: listen: {reason}"') from error
    return listener


def bound_port(listener: socket.socket) -> int:
    """Return the port that a listening socket is bound to."""
    port = listener.getsockname()[1]
    assert isinstance(port, int), "a TCP socket must have a port number"
    return port


def at(host: str, port: int) -> str:
    """Return ``host:port``, with brackets around an IPv6 host."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def split_address(text: str, port: int) -> tuple[str, int]:
    """Split ``host:port`` into host and port. ``port`` is the default if ``text`` contains no port."""
    host, colon, number = text.rpartition(":")
    if colon and number.isdecimal() and (":" not in host or host.startswith("[")):
        return host.removeprefix("[").removesuffix("]"), int(number)
    return text.removeprefix("[").removesuffix("]"), port


def addresses(host: str, port: int) -> list[str]:
    """Return the addresses of a listener. A wildcard host expands to all addresses of this machine."""
    if host not in _ANY:
        return [at(host, port)]
    from refjs.server.machine.interfaces import own_addresses  # noqa: PLC0415 - keeps startup fast

    found = own_addresses() or ["127.0.0.1"]
    return [at(each, port) for each in found if ":" not in each or socket.has_dualstack_ipv6()]


def advertised_addresses(host: str, port: int) -> tuple[str, ...]:
    """Return the addresses to advertise for a listener.

    A loopback address is advertised only if the listener has no other address.
    """
    found = addresses(host, port)
    return tuple([each for each in found if not each.startswith(_LOCAL)] or found[:1])
