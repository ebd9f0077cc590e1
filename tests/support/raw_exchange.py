"""One raw connection: what a server sends in response to given bytes, and whether it closes the connection."""

import contextlib
import socket
import time
from typing import Final, NamedTuple

_GRACE_SECONDS: Final = 0.04  # The wait for output that should not come.
_TIMEOUT_SECONDS: Final = 30.0  # The wait for output that should come.


class Answer(NamedTuple):
    """The bytes that arrived after INFO, and whether the server closed the connection."""

    data: bytes
    closed: bool


def exchange(address: tuple[str, int], sent: bytes, expected: Answer) -> Answer:
    """Send the bytes on a new connection, and return the response.

    The expected response gets a long timeout. The client then closes its side, and the server sends what remains. A
    final PONG proves that the server has read everything. Without one, the server gets a moment to close first.
    """
    with socket.create_connection(address) as connection:
        while b"\r\n" not in connection.recv(1 << 16):
            pass
        with contextlib.suppress(ConnectionError):
            connection.sendall(sent)
        wanted = len(expected.data) + expected.closed
        answer = _read(connection, Answer(b"", closed=False), wanted, _TIMEOUT_SECONDS)
        if not answer.closed and not answer.data.endswith(b"PONG\r\n"):
            answer = _read(connection, answer, len(answer.data) + 1, _GRACE_SECONDS)
        if answer.closed:
            return answer
        with contextlib.suppress(OSError):
            connection.shutdown(socket.SHUT_WR)
        return Answer(_read(connection, answer, 1 << 62, _TIMEOUT_SECONDS).data, closed=False)


def _read(connection: socket.socket, before: Answer, wanted: int, seconds: float) -> Answer:
    """Read until there are ``wanted`` bytes or the time is over. The end of the connection counts as one byte."""
    data = before.data
    deadline = time.monotonic() + seconds
    while len(data) < wanted and (left := deadline - time.monotonic()) > 0:
        connection.settimeout(left)
        try:
            more = connection.recv(1 << 16)
        except TimeoutError:
            break
        except ConnectionError:
            more = b""
        if not more:
            return Answer(data, closed=True)
        data += more
    return Answer(data, closed=False)
