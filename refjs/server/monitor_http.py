"""Handles one HTTP/1 connection to the monitoring listener, responding to requests in order (EVT-MON-015).

As in nats-server, every method is treated like GET, except that a response to HEAD has no body.
"""

import asyncio
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from email.utils import formatdate
from http import HTTPStatus
from typing import Final, Protocol, final

import h11

from refjs.server.layers.http_requests import TOO_LARGE, RequestReader, split_header_values
from refjs.server.monitor import Reply

Answer = Callable[[str, str], Reply]
"""A function that returns the response for a request's path and query string, and its ``Host`` header."""

TIMEOUT_SECONDS: Final = 5.0
"""The timeout for receiving a request and for sending its response."""
_LINGER_SECONDS: Final = 0.5
_READ_SIZE: Final = 1 << 16
_BODY_MAX: Final = 1 << 18
"""The largest HTTP request body that the server reads and discards in order to keep the connection open."""
_ORIGIN: Final = re.compile(rb"[A-Za-z][A-Za-z0-9+.-]*://[^/?#]*")
"""Matches the scheme and host at the start of an absolute URL in an HTTP request line.

HTTP clients send an absolute URL when they believe that they are talking to a proxy (RFC 9112, section 3.2.2).
"""
_BAD_ESCAPE: Final = re.compile(rb"%(?![0-9A-Fa-f]{2})")
_HOST: Final = re.compile(rb"[A-Za-z0-9!$%&'()*+,.:;=\[\]_~-]*")
_ERROR_TEXTS: Final = {
    "Missing mandatory Host: header": ": missing required Host header",
    "Only Transfer-Encoding: chunked is supported": "",
}
_NOTHING: Final = Reply(HTTPStatus.OK, "", b"", shared=False)


class Mount(Protocol):
    """A handler for all paths that start with ``prefix``. Unlike monitoring, it sees the method, headers and body."""

    prefix: str

    def body_read_limit(self, headers: Mapping[str, str]) -> int:
        """Return the size of the largest body to read for a request with these headers."""

    async def handle_http_request(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes | None
    ) -> Reply:
        """Return the response to a request. ``body`` is None if it was not read completely."""


@final
class Malformed(Exception):  # noqa: N818 - the name describes the request
    """The HTTP request is malformed, so the connection must be closed."""

    def __init__(self, status: HTTPStatus, detail: str = "") -> None:
        super().__init__(detail)
        self.status = status
        self.detail = detail


async def serve_connection(
    answer: Answer,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    mount: Mount | None = None,
) -> None:
    """Serve the requests of one connection until either side closes the connection."""
    conversation = _HttpConnection(answer, reader, writer, mount)
    try:
        while await conversation.serve_next_request():
            pass
        await conversation.lingering_close()
    except TimeoutError:
        writer.transport.abort()
    except OSError:
        pass
    finally:
        writer.close()


@final
class _HttpConnection:
    def __init__(
        self,
        answer: Answer,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        mount: Mount | None,
    ) -> None:
        self._answer = answer
        self._mount = mount
        self._reader = reader
        self._writer = writer
        self._early = b""
        """The bytes that were received after the end of the previous request."""
        self._served = False
        self._ended = False

    async def serve_next_request(self) -> bool:
        """Serve the next request, and return whether the connection can be reused."""
        request = RequestReader(keeps_body=self._mount is not None)
        if self._served and not self._early:  # An idle connection has no timeout between requests.
            self._early = await self._reader.read(_READ_SIZE)
            if not self._early:
                return False
        self._served = True
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                is_whole = await self._read_request_and_body(request)
            if request.head is None:
                return False
            head, mount = request.head, self._mounted_handler_for_request(request.head)
            if mount is None:
                reply = self._build_reply(head)
            else:
                path, body = head.target.decode("ascii").partition("?")[0], b"".join(request.body or ())
                reply = await mount.handle_http_request(
                    head.method.decode("ascii"), path, _decode_headers(head), body if is_whole else None
                )
        except Malformed as fault:
            self._writer.write(_encode_error_response(fault))
            return False
        if self._writer.is_closing():  # The request has deleted its own test server.
            return False
        is_served = bool(reply.kind) or reply.status == HTTPStatus.OK
        stays = is_whole and is_served and _is_keep_alive(head)
        self._writer.write(_encode_response(reply, head, stays=stays))
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await self._writer.drain()
        self._early = request.bytes_after_request() if stays else b""
        return stays

    async def _read_request_and_body(self, request: RequestReader) -> bool:
        """Read an HTTP request and its body.

        Return False if the body is incomplete or too large, or if the client is waiting for ``100 Continue``.
        """
        try:
            request.parse_received_bytes(self._early)
            while not request.is_whole:
                if request.head is not None and not self._decide_body_read_and_send_100(request, request.head):
                    return False
                data = await self._reader.read(_READ_SIZE)
                if not data:
                    self._ended = True
                    return False
                request.parse_received_bytes(data)
        except h11.RemoteProtocolError as error:
            if request.head is None:
                raise _convert_parse_error(error) from error
            return False
        return True

    def _mounted_handler_for_request(self, head: h11.Request) -> Mount | None:
        mount = self._mount
        return mount if mount is not None and head.target.startswith(mount.prefix.encode()) else None

    def _decide_body_read_and_send_100(self, request: RequestReader, head: h11.Request) -> bool:
        """Return whether to read the rest of a request's body. Only a mounted handler asks for a withheld body."""
        mount = self._mounted_handler_for_request(head)
        if _is_body_too_large(request, _BODY_MAX if mount is None else mount.body_read_limit(_decode_headers(head))):
            return False
        if mount is not None and request.is_awaiting_100_continue:
            self._writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        return mount is not None or not request.is_awaiting_100_continue

    def _build_reply(self, head: h11.Request) -> Reply:
        """Validate the request line and headers, and return the response."""
        if not head.http_version.startswith(b"1."):
            raise Malformed(HTTPStatus.HTTP_VERSION_NOT_SUPPORTED, ": unsupported protocol version")
        if any(_HOST.fullmatch(value) is None for name, value in head.headers if name == b"host"):
            raise Malformed(HTTPStatus.BAD_REQUEST, ": malformed Host header")
        if any(value != b"100-continue" for value in split_header_values(head, b"expect")):
            return _NOTHING._replace(status=HTTPStatus.EXPECTATION_FAILED)
        if head.target == b"*":
            return _NOTHING if head.method == b"OPTIONS" else _NOTHING._replace(status=HTTPStatus.BAD_REQUEST)
        host = _decode_headers(head).get("host", "")
        if head.method == b"CONNECT":
            return self._answer("", host)  # An HTTP CONNECT request names a host instead of a page.
        target = head.target
        origin = _ORIGIN.match(target)
        if origin is not None:
            target = target[origin.end() :]
            target = target if target.startswith(b"/") else b"/" + target
        if not target.startswith(b"/") or _BAD_ESCAPE.search(target.partition(b"?")[0]):
            raise Malformed(HTTPStatus.BAD_REQUEST)
        return self._answer(target.decode("ascii"), host)

    async def lingering_close(self) -> None:
        """Half-close the connection and briefly discard any further data from the client.

        Closing a socket with unread data resets the connection, which could make the client lose the response.
        """
        if self._ended or self._writer.is_closing() or not self._writer.can_write_eof():
            return
        self._writer.write_eof()
        with suppress(TimeoutError):
            async with asyncio.timeout(_LINGER_SECONDS):
                while await self._reader.read(_READ_SIZE):
                    pass


def _decode_headers(head: h11.Request) -> dict[str, str]:
    return {name.decode("ascii"): value.decode("latin-1") for name, value in head.headers}


def _is_body_too_large(request: RequestReader, limit: int) -> bool:
    declared = [value for name, value in request.head.headers if name == b"content-length"] if request.head else []
    return request.body_size > limit or any(int(size) > limit for size in declared)


def _is_keep_alive(head: h11.Request) -> bool:
    """Return whether the connection stays open after this request (RFC 9112, section 9.3)."""
    wishes = split_header_values(head, b"connection")
    return b"close" not in wishes and (head.http_version != b"1.0" or b"keep-alive" in wishes)


def _encode_response(reply: Reply, head: h11.Request, *, stays: bool) -> bytes:
    """Encode a reply as an HTTP response."""
    is_old = head.http_version == b"1.0"
    lines = [f"HTTP/1.{0 if is_old else 1} {int(reply.status)} {HTTPStatus(reply.status).phrase}"]
    if reply.shared:
        lines.append("Access-Control-Allow-Origin: *")
    if reply.kind:
        lines.append(f"Content-Type: {reply.kind}")
    if reply.location:
        lines.append(f"Location: {reply.location}")
    if reply.status == HTTPStatus.NOT_FOUND:
        lines.append("X-Content-Type-Options: nosniff")
    lines += [*reply.headers, f"Date: {formatdate(usegmt=True)}", f"Content-Length: {len(reply.body)}"]
    if stays == is_old:  # Send a Connection header only to override the HTTP version's keep-alive default.
        lines.append(f"Connection: {'keep-alive' if stays else 'close'}")
    return "\r\n".join([*lines, "", ""]).encode("latin-1") + (b"" if head.method == b"HEAD" else reply.body)


def _convert_parse_error(error: h11.RemoteProtocolError) -> Malformed:
    """Convert an h11 parse error into the error that nats-server would return."""
    if error.error_status_hint == TOO_LARGE:
        return Malformed(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE)
    if error.error_status_hint == HTTPStatus.NOT_IMPLEMENTED:
        return Malformed(HTTPStatus.NOT_IMPLEMENTED)
    return Malformed(HTTPStatus.BAD_REQUEST, _ERROR_TEXTS.get(str(error), ""))


def _encode_error_response(fault: Malformed) -> bytes:
    words = f"{int(fault.status)} {fault.status.phrase}{fault.detail}"
    return f"HTTP/1.1 {words}\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n{words}".encode()
