"""The parts of dialing that routes and leaf node remotes share: TLS server names and error texts."""

import ipaddress
import os
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from refjs.core.types.quoting import go_quote
from refjs.server.layers.tls import failure_text

_NAME_MISMATCH: Final = (62, 64)
"""OpenSSL's verification codes for a certificate that lacks the expected host name or IP address."""


def candidate_tls_server_names(host: str, configured: Iterable[str]) -> list[str]:
    """Return the names that the certificate of the server at ``host`` may have, in the order in which to try them.

    Servers advertise IP addresses, but certificates usually list host names only. A server at an IP address may
    therefore also present a certificate for one of the ``configured`` host names (CFG-CLS-002).
    """
    if not _is_ip_address(host):
        return [host]
    return [*dict.fromkeys(name for name in configured if name and not _is_ip_address(name)), host]


def _is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


async def try_each_tls_name[T](names: list[str], connect: Callable[[str], Awaitable[T]]) -> T:
    """Call ``connect`` with each TLS server name in turn, until the server's certificate matches one."""
    for name in names[:-1]:
        try:
            return await connect(name)
        except ssl.SSLCertVerificationError as error:
            if error.verify_code not in _NAME_MISMATCH:
                raise
    return await connect(names[-1])


def describe_dial_failure(host: str, where: str, error: Exception) -> str:
    """Return the log text for a failed attempt to connect to ``host`` at the address ``where``."""
    if isinstance(error, socket.gaierror):
        return f"lookup for host {go_quote(host)}: no such host"
    if isinstance(error, OverflowError):
        return f"dial tcp: address {where.rpartition(':')[2]}: invalid port"
    if isinstance(error, ssl.SSLError):
        return failure_text(error)
    if isinstance(error, OSError) and error.errno:
        return f"dial tcp {where}: connect: {os.strerror(error.errno).lower()}"
    return str(error) or "i/o timeout"
