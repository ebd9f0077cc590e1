"""Validates WebSocket upgrade requests and builds the HTTP responses (CFG-WS-002).

The functions in this module perform no I/O. Header names are in lower case, because h11 normalizes them.
"""

import base64
import binascii
import hashlib
import re
from collections.abc import Iterator
from email.utils import formatdate
from http import HTTPStatus
from typing import Final, final
from urllib.parse import urlsplit

import h11

from refjs.configuration.options import WebSocketConfig
from refjs.core.account.connection_kind import Cookies
from refjs.core.lazy_dataclass import dataclass

_ACCEPT_SALT: Final = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
_KEY_SIZE: Final = 16
_VERSION: Final = "13"
_DEFLATE: Final = "permessage-deflate"
_LEAF_PATH: Final = b"/leafnode"
_MQTT_PATH: Final = b"/mqtt"
_COOKIE_VALUE: Final = re.compile(r"[ !#-:<-\[\]-~]*")
_PORTS: Final = {"http": 80, "https": 443}


@final
@dataclass(frozen=True, slots=True)
class Upgraded:
    """An accepted upgrade request. The connection becomes a WebSocket after ``response`` is sent."""

    response: bytes
    compressed: bool
    leaf: bool
    """Whether the peer is a leaf node rather than a client."""
    cookies: Cookies | None


@final
@dataclass(frozen=True, slots=True)
class Rejected:
    """A rejected upgrade request, with the HTTP status for the response and the reason for the log."""

    status: HTTPStatus
    reason: str


Verdict = Upgraded | Rejected


def accept_or_reject_upgrade(request: h11.Request, config: WebSocketConfig) -> Verdict:
    """Accept or reject a WebSocket upgrade request. The first check that fails determines the error."""
    headers = _Headers(request)
    if request.method != b"GET":
        return Rejected(HTTPStatus.METHOD_NOT_ALLOWED, "request method must be GET")
    path = request.target.partition(b"?")[0]
    if path.endswith(_MQTT_PATH):
        return Rejected(HTTPStatus.NOT_FOUND, "mqtt websocket endpoint not enabled")
    fault = _check_upgrade_headers(headers)
    if fault:
        return Rejected(HTTPStatus.BAD_REQUEST, fault)
    fault = _check_request_origin(headers, config)
    if fault:
        return Rejected(HTTPStatus.FORBIDDEN, f"origin not allowed: {fault}")
    compressed = config.compression and _asks_for_compression(headers)
    response = _build_upgrade_response(headers.first("sec-websocket-key"), config, compressed=compressed)
    return Upgraded(response, compressed, path.endswith(_LEAF_PATH), _read_auth_cookies(headers, config))


def rejection_response(status: HTTPStatus, *, head: bool = False) -> bytes:
    """Return the HTTP response for a rejected upgrade. The client may retry on the same connection.

    The response to a HEAD request has no body.
    """
    text = f"{status.phrase}\n"
    return (
        f"HTTP/1.1 {status} {status.phrase}\r\n"
        "Content-Type: text/plain; charset=utf-8\r\n"
        f"Sec-Websocket-Version: {_VERSION}\r\n"
        "X-Content-Type-Options: nosniff\r\n"
        f"Date: {formatdate(usegmt=True)}\r\n"
        f"Content-Length: {len(text)}\r\n\r\n{'' if head else text}"
    ).encode()


def malformed_request_response(status: HTTPStatus, detail: str = "") -> bytes:
    """Return the HTTP response for a malformed request. The connection is closed after this response."""
    words = f"{status} {status.phrase}{detail}"
    return f"HTTP/1.1 {words}\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n{words}".encode()


# -- checks ----------------------------------------------------------------------------------------------------------


@final
class _Headers:
    """The headers of a request, looked up by name."""

    def __init__(self, request: h11.Request) -> None:
        self._pairs = [(name.decode("latin-1"), value.decode("latin-1")) for name, value in request.headers]

    def iter_values(self, name: str) -> Iterator[str]:
        """Yield the value of every header named ``name``."""
        return (value for each, value in self._pairs if each == name)

    def first(self, name: str) -> str:
        """Return the value of the first header named ``name``, or an empty string if the header is missing."""
        return next(self.iter_values(name), "")

    def contains_token(self, name: str, word: str) -> bool:
        """Return whether ``word`` is one of the comma-separated values of the header ``name``."""
        return any(word == part.strip().lower() for value in self.iter_values(name) for part in value.split(","))


def _check_upgrade_headers(headers: _Headers) -> str:
    """Return an error message if the headers are not a valid WebSocket upgrade, and an empty string otherwise."""
    if not headers.first("host"):
        return "'Host' missing in request"
    if not headers.contains_token("upgrade", "websocket"):
        return "invalid value for header 'Upgrade'"
    if not headers.contains_token("connection", "upgrade"):
        return "invalid value for header 'Connection'"
    key = headers.first("sec-websocket-key")
    if not key:
        return "key missing"
    if not headers.contains_token("sec-websocket-version", _VERSION):
        return "invalid version"
    return "" if _is_valid_websocket_key(key) else "invalid websocket key"


def _is_valid_websocket_key(key: str) -> bool:
    try:
        return len(base64.b64decode(key, validate=True)) == _KEY_SIZE
    except binascii.Error, ValueError:
        return False


def _check_request_origin(headers: _Headers, config: WebSocketConfig) -> str:
    """Return an error message if the request's origin is not allowed, and an empty string otherwise.

    A request without an Origin header is allowed, because only browsers send that header.
    """
    origin = headers.first("origin") or headers.first("sec-websocket-origin")
    if not origin or not (config.same_origin or config.allowed_origins):
        return ""
    parts = _split_origin(origin)
    if parts is None:
        return f'parse "{origin}": invalid URI for request'
    scheme = "https" if config.tls is not None else "http"
    if config.same_origin and parts != _split_origin(f"{scheme}://{headers.first('host')}"):
        return "not same origin"
    if config.allowed_origins and parts not in [_split_origin(allowed) for allowed in config.allowed_origins]:
        return "not in the allowed list"
    return ""


def _split_origin(url: str) -> tuple[str, str, int] | None:
    """Return the scheme, host and port of a URL, or None if the URL is invalid."""
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError:
        return None
    scheme = parts.scheme.lower()
    if not scheme or not parts.hostname:
        return None
    return scheme, parts.hostname.lower(), port if port is not None else _PORTS.get(scheme, 0)


def _asks_for_compression(headers: _Headers) -> bool:
    offers = (offer for value in headers.iter_values("sec-websocket-extensions") for offer in value.split(","))
    return any(offer.partition(";")[0].strip().lower() == _DEFLATE for offer in offers)


def _read_auth_cookies(headers: _Headers, config: WebSocketConfig) -> Cookies | None:
    """Return the credentials from the configured cookies (CFG-WS-004).

    Browsers send every cookie of a site, including malformed cookies. ``http.cookies`` is unsuitable, because it stops
    at the first cookie that violates RFC 6265.
    """
    names = (config.user_cookie, config.password_cookie, config.token_cookie, config.jwt_cookie)
    if not any(names):
        return None
    jar: dict[str, str] = {}
    for header in headers.iter_values("cookie"):
        for pair in header.split(";"):
            name, _, value = pair.strip(" \t").partition("=")
            if len(value) > 1 and value[0] == value[-1] == '"':
                value = value[1:-1]
            if _COOKIE_VALUE.fullmatch(value):
                jar[name] = value  # If a cookie is repeated, the last value wins.
    user, password, token, jwt = (jar.get(name, "") if name else "" for name in names)
    return Cookies(user, password, token, jwt)


def _build_upgrade_response(key: str, config: WebSocketConfig, *, compressed: bool) -> bytes:
    accept = base64.b64encode(hashlib.sha1(key.encode("latin-1") + _ACCEPT_SALT).digest()).decode()  # noqa: S324 (RFC 6455)
    lines = [
        "HTTP/1.1 101 Switching Protocols",
        "Upgrade: websocket",
        "Connection: Upgrade",
        f"Sec-WebSocket-Accept: {accept}",
    ]
    if compressed:
        lines.append(f"Sec-WebSocket-Extensions: {_DEFLATE}; server_no_context_takeover; client_no_context_takeover")
    lines += [f"{name}: {value}" for name, value in config.headers]
    return "".join(f"{line}\r\n" for line in [*lines, ""]).encode("latin-1", "replace")
