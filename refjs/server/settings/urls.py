"""Parses server URLs, including their credentials, with the same rules as Go (CFG-LEAF-001, CFG-CLS-001)."""

import re
import socket
from typing import Final, final
from urllib.parse import unquote

from refjs.core.lazy_dataclass import dataclass

_BAD_ESCAPE: Final = re.compile("%(?![0-9a-fA-F]{2})")
_QUERY: Final = re.compile("[?][^#]*")
_CONTROL: Final = re.compile("[\x00-\x1f\x7f]")
_SCHEME: Final = re.compile("([a-zA-Z][a-zA-Z0-9+.-]*):")
_USER: Final = re.compile(r"[A-Za-z0-9._:~!$&'()*+,;=%@-]*")
_HOST: Final = re.compile(r"(?:[^ \\^`{|}%\[]|%25|%[89a-fA-F][0-9a-fA-F])*")
_PORT: Final = re.compile("(?::([0-9]*))?")
_ZONE: Final = "%25"


@final
@dataclass(frozen=True, slots=True)
class Url:
    """A server's address and credentials. ``port`` is 0 if the URL has no port, and is not range-checked."""

    scheme: str
    host: str = ""
    port: int = 0
    user: str = ""
    password: str | None = None
    """The password, or ``None`` if the URL has only a user name.

    A user name without a password is treated as an authentication token.
    """


def parse_url(text: str) -> Url | None:
    """Parse a URL, or return ``None`` if the URL is invalid. A bare path is a valid URL without a host."""
    text = text.strip()
    if _BAD_ESCAPE.search(_QUERY.sub("", text, count=1)) or _CONTROL.search(text) or text.startswith(":"):
        return None
    said = _SCHEME.match(text)
    scheme, rest = (said[1].lower(), text[said.end() :]) if said is not None else ("", text)
    if not rest.startswith("//"):
        path = re.split("[/?#]", rest, maxsplit=1)[0]
        return Url(scheme) if scheme or ":" not in path else None
    user, at, address = re.split("[/?#]", rest[2:], maxsplit=1)[0].rpartition("@")
    where = _split_host_port(address)
    if where is None or _USER.fullmatch(user) is None:
        return None
    name, colon, password = user.partition(":")
    return Url(scheme, *where, user=unquote(name), password=unquote(password) if at and colon else None)


def parse_server_url(text: str) -> Url | None:
    """Parse a server URL. An address without a scheme defaults to ``nats://``."""
    return parse_url(text if "://" in text else f"nats://{text}")


def redact_url(text: str) -> str:
    """Return a URL, even a malformed one, with ``xxxxx`` in place of its password or token."""
    credentials, at, address = text.rpartition("@")
    if not at:
        return text
    scheme = _SCHEME.match(credentials)
    start = scheme.end() + 2 if scheme is not None and credentials.startswith("//", scheme.end()) else 0
    user, colon, _ = credentials[start:].partition(":")
    return f"{credentials[:start]}{user + colon if colon else ''}xxxxx@{address}"


def _split_host_port(text: str) -> tuple[str, int] | None:
    """Split ``host:port`` into host and port, or return ``None`` if the address is invalid."""
    if text.startswith("["):
        inside, _, after = text[1:].rpartition("]")
        host, _, zone = inside.partition(_ZONE)
        port = _PORT.fullmatch(after)
        if port is None or not _is_ipv6(host) or "%" in host:
            return None
        return (f"{host}%{unquote(zone)}" if zone else host), _parse_port_digits(port[1])
    host, colon, digits = text.rpartition(":") if ":" in text else (text, "", "")
    if _HOST.fullmatch(host) is None or (colon and not re.fullmatch("[0-9]*", digits)):
        return None
    return unquote(host), _parse_port_digits(digits)


def _is_ipv6(text: str) -> bool:
    try:
        socket.inet_pton(socket.AF_INET6, text)
    except OSError, ValueError:
        return False
    return True


def _parse_port_digits(digits: str | None) -> int:
    return int(digits[:9]) if digits else 0
