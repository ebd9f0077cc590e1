"""Holds the state of one client connection that a test vector opened. This module does no I/O."""

from collections import deque
from collections.abc import Iterator
from dataclasses import field
from typing import final

from refjs.core.lazy_dataclass import dataclass
from refjs.core.wire.client import (
    PONG,
    ClientParser,
    ErrReceived,
    InfoReceived,
    MsgReceived,
    PingReceived,
    PongReceived,
)
from refjs.support.frames import decode_utf8_lossless


@final
@dataclass(slots=True)
class Subscription:
    """A subscription, with a queue of the received messages that no step has consumed yet."""

    conn: str
    sid: bytes
    waiting: deque[tuple[int, MsgReceived]] = field(default_factory=deque)


@final
@dataclass(slots=True)
class Session:
    """The data received on a connection that no test step has consumed yet.

    If ``raw`` is True, the session only collects the received bytes. If ``raw`` is False, the session parses the
    protocol, replies to PING, counts PONGs, and stores errors and messages. ``greeting`` is the first line that the
    server sent, and ``info`` is the latest INFO object.
    """

    raw: bool = False
    server: str = ""
    received: bytes = b""
    unfinished: bytes = b""
    """The start of the line that the client is sending on a raw connection."""
    closed: bool = False
    size: int = 0
    """The total number of bytes received."""
    pongs: int = 0
    greeting: str = ""
    info: str = ""
    errors: list[str] = field(default_factory=list)
    by_sid: dict[bytes, Subscription] = field(default_factory=dict)
    _parser: ClientParser = field(default_factory=ClientParser)

    def read_initial_info(self, data: bytes, order: Iterator[int]) -> bytes:
        """Read the server's initial INFO line and pass any bytes that follow it to ``process_server_data``.

        If INFO arrives so late that the test has stopped waiting for it, responses may arrive in the same read as INFO.
        """
        self.received += data
        line, found, rest = self.received.partition(b"\r\n")
        if found:
            self.greeting = decode_utf8_lossless(line)
            self.info = self.greeting.removeprefix("INFO ")
            self.received = b""
            return self.process_server_data(rest, order)
        return b""

    def process_server_data(self, data: bytes, order: Iterator[int]) -> bytes:
        """Process bytes from the server and return the bytes to send in reply.

        ``order`` is a counter that gives each message its arrival number across all connections. Raises
        ``ProtocolError`` if the bytes are not valid NATS protocol.
        """
        if self.raw:
            self.received += data
            return b""
        answer = b""
        for event in self._parser.feed(data):
            match event:
                case MsgReceived():
                    if event.sid in self.by_sid:
                        self.by_sid[event.sid].waiting.append((next(order), event))
                case PingReceived():
                    answer += PONG
                case PongReceived():
                    self.pongs += 1
                case ErrReceived():
                    self.errors.append(event.text)
                case InfoReceived():
                    self.info = decode_utf8_lossless(event.json)
                case _:
                    pass  # Ignore +OK, which only tests on raw connections check.
        return answer
