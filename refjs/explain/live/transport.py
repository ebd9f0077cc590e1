"""One client connection over TCP, TLS or WebSocket, which may pass through a SOCKS5 proxy."""

import ipaddress
import selectors
import socket
import ssl
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Final, NamedTuple, final
from urllib.parse import unquote, urlsplit

from refjs.conform.connections.access import Access, Address, TargetError
from refjs.conform.connections.link import CANNOT_CONNECT, Arrival, Link, describe_connection_error, read_socket
from refjs.conform.connections.tls_socket import TlsSocket
from refjs.core.types.units import SECOND, Nanos
from refjs.explain.live.fields import Fields
from refjs.explain.live.reader import UnreachableError
from refjs.support.input_files import check_input_file
from refjs.support.lazy_names import missing_extra_message

_READ_SIZE: Final = 1 << 18
_SOCKS_PORT: Final = 1080
_SOCKS_FIELD_MAX: Final = 255
_SOCKS_ADDRESS_SIZES: Final = {1: 4, 4: 16}


class Route(NamedTuple):
    """The way to a server, apart from its address and the login."""

    socks_proxy: str = ""
    websocket_path: str = ""
    ca: str = ""
    cert: str = ""
    key: str = ""

    def open_socket(self, address: Address, seconds: float) -> socket.socket:
        """Open a TCP connection, through the proxy if there is one. Raise ``OSError`` or ``TargetError``."""
        if not self.socks_proxy:
            return socket.create_connection(address, seconds)
        proxy, login = _parse_proxy_url(self.socks_proxy)
        try:
            sock = socket.create_connection(proxy, seconds)
        except (OSError, UnicodeError) as error:
            raise TargetError(
                f"{CANNOT_CONNECT} the SOCKS proxy {proxy[0]}:{proxy[1]}: {describe_connection_error(error)}."
            ) from None
        try:
            _open_socks_tunnel(sock, address, login)
        except BaseException:
            sock.close()
            raise
        return sock

    def build_tls_context(self) -> ssl.SSLContext:
        """Return a context that trusts the system's authorities and ``ca``."""
        context = ssl.create_default_context()
        context.sslsocket_class = TlsSocket
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # Official clients accept certificates without some extensions.
        if self.ca:
            check_input_file(self.ca)
            context.load_verify_locations(self.ca)
        if self.cert:
            for path in filter(None, (self.cert, self.key)):
                check_input_file(path)
            context.load_cert_chain(self.cert, self.key or None, password="")
        return context


def _parse_proxy_url(url: str) -> tuple[Address, list[bytes]]:
    with suppress(ValueError):
        parts = urlsplit(url)
        login = [unquote(each or "").encode() for each in (parts.username, parts.password)] if parts.username else []
        if (
            parts.scheme in ("socks5", "socks5h")
            and parts.hostname
            and all(len(each) <= _SOCKS_FIELD_MAX for each in login)
        ):
            return (parts.hostname, parts.port or _SOCKS_PORT), login
    raise TargetError("The SOCKS proxy is not valid. Write socks5://host:port, with an optional user:password@.")


def _open_socks_tunnel(sock: socket.socket, address: Address, login: list[bytes]) -> None:
    """Perform the handshakes of RFC 1928 and RFC 1929. The proxy resolves a host name.

    python-socks is not used, because it refuses a login that is not ASCII and ignores one without a password.
    """
    sock.sendall(b"\x05\x02\x00\x02" if login else b"\x05\x01\x00")
    method = _read_exactly(sock, 2)
    if method == b"\x05\x02" and login:
        sock.sendall(b"\x01" + b"".join(bytes([len(each)]) + each for each in login))
        if _read_exactly(sock, 2)[1]:
            raise TargetError("The SOCKS proxy refused its user and password.")
    elif method != b"\x05\x00":
        raise TargetError("The proxy needs a login, or does not speak SOCKS5.")
    try:
        packed = ipaddress.ip_address(address[0]).packed
        host = (b"\x01" if len(packed) == _SOCKS_ADDRESS_SIZES[1] else b"\x04") + packed
    except ValueError:
        name = address[0].encode("idna")[:_SOCKS_FIELD_MAX]
        host = b"\x03" + bytes([len(name)]) + name
    sock.sendall(b"\x05\x01\x00" + host + address[1].to_bytes(2))
    _, status, _, kind = _read_exactly(sock, 4)
    if status:
        raise ConnectionRefusedError(0, f"the SOCKS proxy could not connect to the server (status {status})")
    _read_exactly(sock, (_SOCKS_ADDRESS_SIZES.get(kind) or _read_exactly(sock, 1)[0]) + 2)


def _read_exactly(sock: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        if not (more := sock.recv(size - len(data))):
            raise TargetError("The SOCKS proxy closed the connection.")
        data += more
    return data


@final
class _WebSocket:
    """The framing of a WebSocket client. Creating it sends the request for the upgrade."""

    def __init__(self, sock: socket.socket, address: Address, path: str) -> None:
        try:
            import wsproto  # noqa: PLC0415 - only a WebSocket needs this library
            import wsproto.events  # noqa: PLC0415
        except ModuleNotFoundError:
            raise TargetError(missing_extra_message("A WebSocket URL", "explain", "wsproto")) from None
        self._events, self._errors = wsproto.events, wsproto.utilities.ProtocolError
        self._sock, self._framing = sock, wsproto.WSConnection(wsproto.ConnectionType.CLIENT)
        host = f"[{address[0]}]" if ":" in address[0] else address[0]
        try:
            sock.sendall(self._framing.send(self._events.Request(host=f"{host}:{address[1]}", target=path)))
        except Exception as error:
            if isinstance(error, OSError):
                raise
            raise TargetError("The path of the WebSocket URL is not valid.") from None

    def encode(self, data: bytes) -> bytes:
        try:
            return self._framing.send(self._events.BytesMessage(data))
        except self._errors:
            return b""  # The connection is closing, which the next read reports.

    def decode(self, data: bytes) -> bytes:
        """Return the payload in ``data``. Raise ``TargetError`` if the peer is not a WebSocket server."""
        payload = b""
        try:
            self._framing.receive_data(data)
            for event in self._framing.events():
                if isinstance(event, self._events.Message):
                    payload += event.data.encode() if isinstance(event.data, str) else event.data
                elif isinstance(event, self._events.Ping):
                    self._sock.sendall(self._framing.send(event.response()))
                elif isinstance(event, self._events.RejectConnection):
                    raise TargetError(f"The server refused the WebSocket with the HTTP status {event.status_code}.")
        except self._errors:
            raise TargetError("The server does not speak WebSocket. Check the port and the scheme.") from None
        return payload


@final
class ClientLink(Link):
    """A link with one connection. Like the official clients, it starts TLS if the server requires it."""

    def __init__(self, access: Access, route: Route, announced: tuple[Address, ...] = ()) -> None:
        self._access, self._route, self.login, self._announced = access, route, access.login, announced
        self._selector = selectors.DefaultSelector()
        self._sock: socket.socket | None = None
        self._websocket: _WebSocket | None = None
        self._greeting = b""

    def connect(self, address: Address, timeout: Nanos) -> None:
        """Connect, and wait for the server's INFO. Raise ``TargetError`` if that fails."""
        try:
            self._sock = self._route.open_socket(address, timeout / SECOND)
            self._sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._selector.register(self._shake_hands(self._sock, address), selectors.EVENT_READ)
        except (OSError, UnicodeError, TargetError) as error:
            if self._sock is not None:
                self._sock.close()
            self._sock = self._websocket = None
            if isinstance(error, TargetError):
                raise
            kind = TargetError if isinstance(error, ssl.SSLError | UnicodeError) else UnreachableError
            raise kind(f"{CANNOT_CONNECT} {address[0]}:{address[1]}: {describe_connection_error(error)}.") from None

    def _shake_hands(self, sock: socket.socket, address: Address) -> socket.socket:
        access, path, self.encrypted = self._access, self._route.websocket_path, False
        if access.tls_first or (path and access.tls):
            sock = self._start_tls(sock, address)
        if path:
            self._websocket = _WebSocket(sock, address, path)
        self._greeting = self._read_greeting(sock)
        info = Fields.from_json(self._greeting.partition(b"\r\n")[0].removeprefix(b"INFO"))
        if not path and not self.encrypted and (access.tls or info.get_integer("tls_required")):
            if not (info.get_integer("tls_required") or info.get_integer("tls_available")):
                raise TargetError("The server does not offer TLS. Use nats:// without TLS options.")
            sock = self._start_tls(sock, address)
        self.encrypted |= bool(path)  # A proxy in front of a WebSocket may have ended TLS, so INFO does not decide.
        if access.sign is not None:
            self.login = {**access.login, "sig": access.sign(info.get_string("nonce").encode())}
        return sock

    def _start_tls(self, sock: socket.socket, address: Address) -> socket.socket:
        context = self._access.tls or self._route.build_tls_context()
        host = address[0]
        with suppress(ValueError):
            # A cluster announces IP addresses, but its certificates usually hold the name that the user has given.
            if address in self._announced:
                ipaddress.ip_address(host)
                host = self._access.addresses[0][0]
        self._sock, self.encrypted = context.wrap_socket(sock, server_hostname=host), True
        return self._sock

    def _read_greeting(self, sock: socket.socket) -> bytes:
        data = b""
        while b"\r\n" not in data and len(data) < _READ_SIZE:
            try:
                more = sock.recv(_READ_SIZE)
            except TimeoutError:
                raise TimeoutError(0, "the server sent no INFO; it hangs, or it needs ws:// or --tlsfirst") from None
            if not more:
                raise ConnectionResetError(0, "the server closed the connection before it sent INFO")
            data += self._websocket.decode(more) if self._websocket else more
        return data

    def credentials(self, _conn: str, /) -> Mapping[str, str]:
        return self.login

    def send(self, _conn: str, data: bytes) -> None:
        if self._sock is not None:
            with suppress(OSError):  # The server closed the connection, which the next read reports.
                self._sock.sendall(self._websocket.encode(data) if self._websocket else data)

    def arrivals(self, until: Nanos) -> list[Arrival]:
        if self._greeting:
            greeting, self._greeting = self._greeting, b""
            return [Arrival("", greeting)]
        if self._sock is None or not self._selector.select(max(0, until - self.now()) / SECOND):
            return []
        try:
            data = read_socket(self._sock)
            if data and self._websocket:
                data = self._websocket.decode(data) or None
        except OSError:
            data = b""
        return [] if data is None else [Arrival("", data or None)]

    def now(self) -> Nanos:
        return time.monotonic_ns()

    def open(self, conn: str, server: str = "") -> None:
        raise AssertionError(f"this link has one connection, so it cannot open {conn} to {server}")

    def close_all(self) -> None:
        self.close()

    def close(self, _conn: str = "") -> None:
        if self._sock is not None:
            self._sock.close()
        self._selector.close()
