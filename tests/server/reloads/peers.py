"""Blocking peers that connect to the real listeners of a server."""

import hashlib
import json
import socket
import ssl
from functools import cache
from typing import Any, Final, final

from refjs.configuration.options import TlsConfig
from tests.server.reloads.generator import HOST
from tests.support.certificates import Pair
from tests.support.waiting import eventually

_PATIENCE: Final = 60.0


@cache
def make_context(certificate: Pair | None, *, is_old: bool = False) -> ssl.SSLContext:
    """Return a client's context, which accepts any server. An old client has only TLS 1.2."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if is_old:
        context.maximum_version = ssl.TLSVersion.TLSv1_2
    if certificate is not None:
        context.load_cert_chain(certificate.cert_file, certificate.key_file)
    return context


@final
class Peer:
    """A connection to any listener. It never raises an error for a refusal, but is then ``closed``."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection((HOST, port), _PATIENCE)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._received = b""
        self.closed = False
        self.info: dict[str, Any] = {}
        self.tls: tuple[object, ...] = ()
        """The server's certificate, the TLS version and the cipher suite."""
        self.delay_max = 0.0
        """How many seconds a response may take, because it comes from another server."""

    def start_tls(self, context: ssl.SSLContext) -> None:
        """Perform the handshake."""
        try:
            self._socket = secured = context.wrap_socket(self._socket)
        except TimeoutError:
            raise
        except OSError:
            self.closed = True
            return
        digest = hashlib.sha256(secured.getpeercert(binary_form=True) or b"").hexdigest()[:12]
        self.tls = (f"certificate {digest}", secured.version(), secured.cipher())

    def greet(self, tls: TlsConfig | None, context: ssl.SSLContext) -> None:
        """Read INFO and start TLS, in the order that the listener's ``tls`` block asks for."""
        is_first = tls is not None and tls.handshake_first and not tls.handshake_first_fallback
        if is_first:
            self.start_tls(context)
        line = self.read_until(b"\r\n")
        self.info = json.loads(line[5:]) if line.startswith(b"INFO ") else {}
        if self.info.get("tls_required") and not is_first:
            self.start_tls(context)

    def write(self, data: bytes) -> None:
        """Send ``data`` unless the connection is closed."""
        try:
            if not self.closed:
                self._socket.sendall(data)
        except OSError:
            self.closed = True

    def read_until(self, end: bytes) -> bytes:
        """Return what arrives up to and including ``end``, or until the connection closes."""
        while end not in self._received and not self.closed:
            try:
                data = self._socket.recv(1 << 16)
            except TimeoutError:
                raise
            except OSError:
                data = b""
            self._received += data
            self.closed = not data
        head, found, self._received = self._received.partition(end)
        return head + found

    def exchange(self, data: bytes = b"") -> list[bytes]:
        """Send ``data`` and a PING, and return the lines before the PONG, without INFO and the server's PINGs."""
        self.write(data + b"PING\r\n")
        lines = self.read_until(b"PONG\r\n").split(b"\r\n")
        for line in lines:
            if line == b"PING":
                self.write(b"PONG\r\n")
        return [line for line in lines if line not in (b"", b"PING", b"PONG") and not line.startswith(b"INFO ")]

    def request(self, subject: str, body: object = None, headers: bytes = b"") -> dict[str, Any]:
        """Return the JSON response to a request, or else the lines that have arrived within ``delay_max``."""
        data = headers + (b"" if body is None else json.dumps(body).encode())
        if self.delay_max:
            self.exchange()  # All peers share the reply subject, so another's response would end the wait.
        sizes = b"%d %d" % (len(headers), len(data))
        lines = self.exchange(b"HPUB %b reply %b\r\n%b\r\n" % (subject.encode(), sizes, data))
        lines += self.exchange()  # The server sends its response in the same turn, but after the first PONG.
        lines = lines or self.await_lines()
        found = [line for line in lines if line.startswith(b'{"')]
        return dict(json.loads(found[-1])) if found else {"lines": lines}

    def await_lines(self) -> list[bytes]:
        """Return the next lines, or nothing after ``delay_max``. A peer that has waited in vain does not wait again."""
        lines = eventually(self.exchange, lambda lines: lines or self.closed, self.delay_max)
        self.delay_max *= bool(lines)
        return lines

    def close(self) -> None:
        """Close the connection."""
        self.closed = True
        self._socket.close()
