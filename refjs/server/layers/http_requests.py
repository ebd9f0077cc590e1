"""Parses HTTP/1 requests with h11.

Each request gets a new parser, because h11 does not support keep-alive for HTTP/1.0.
"""

import re
from typing import Final, final

import h11

TOO_LARGE: Final = 431
"""The HTTP status that h11 suggests when the request headers are too large."""
_HEAD_MAX: Final = 1 << 20
_BEYOND_ASCII: Final = re.compile(rb"[\x80-\xff]")


@final
class RequestReader:
    """Parses one HTTP request.

    The request body is discarded unless ``keeps_body`` is set. Any bytes after the body belong to the next request.
    """

    def __init__(self, *, keeps_body: bool = False) -> None:
        self._connection = h11.Connection(h11.SERVER, max_incomplete_event_size=_HEAD_MAX)
        self._in_first_line = True
        self.head: h11.Request | None = None
        """The request line and headers, or None until they have been received."""
        self.body_size = 0
        """The number of body bytes received so far."""
        self.body: list[bytes] | None = [] if keeps_body else None
        self.is_whole = False

    def parse_received_bytes(self, data: bytes) -> None:
        """Parse more bytes of the request. Raise ``h11.RemoteProtocolError`` if the request is malformed."""
        if not data:
            return  # h11 would treat empty data as the end of the connection.
        if self._in_first_line:
            # Percent-encode non-ASCII bytes in the URL. Some clients send them raw, but h11 enforces RFC 3986.
            line, end, rest = data.partition(b"\n")
            data = _BEYOND_ASCII.sub(lambda found: b"%%%02X" % found[0][0], line) + end + rest
            self._in_first_line = not end
        self._connection.receive_data(data)
        while not self.is_whole:
            event = self._connection.next_event()
            if isinstance(event, h11.Request):
                self.head = event
            elif isinstance(event, h11.Data):
                self.body_size += len(event.data)
                if self.body is not None:
                    self.body.append(event.data)
            elif isinstance(event, h11.EndOfMessage):
                self.is_whole = True
            else:
                return

    @property
    def is_awaiting_100_continue(self) -> bool:
        """Whether the client is waiting for ``100 Continue`` before it sends the request body."""
        return self._connection.they_are_waiting_for_100_continue

    def bytes_after_request(self) -> bytes:
        """Return the bytes that were received after the end of the request."""
        return self._connection.trailing_data[0]


def split_header_values(request: h11.Request, name: bytes) -> list[bytes]:
    """Return the comma-separated values of all headers named ``name``, in lower case."""
    found = [value for each, value in request.headers if each == name]
    return [part.strip().lower() for value in found for part in value.split(b",")]
