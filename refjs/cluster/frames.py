"""The route protocol, sans-IO: two lines of text by which servers meet, and from then on frames.

A frame is its length in four bytes (big-endian), and that much of ``cluster.codec``, or one of the few things that
servers tell each other about themselves.  Whatever bytes come give operations, or one ``RouteViolation``, which is the
end.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, TypeAlias, final

from refjs.cluster import codec
from refjs.cluster.events import NodeEffect, SendPeer
from refjs.cluster.hello import Hello, parse_hello
from refjs.cluster.messages import PeerMessage
from refjs.engine.events import Effect
from refjs.storage.codec import CorruptData
from refjs.types.units import ServerId

LINE_MAX: Final = 1 << 20
FRAME_MAX: Final = 1 << 30
"""In bytes; the largest are snapshots of streams."""

_HEAD: Final = 4
_END: Final = b"\r\n"
_PING: Final = 0x70
_PONG: Final = 0x71
_HELLO_UPDATE: Final = 0x72


@final
class Greeted:
    """The first line of who was connected to."""

    __slots__ = ("hello",)

    def __init__(self, hello: Hello) -> None:
        self.hello = hello


@final
class Answered:
    """The first line of who connected."""

    __slots__ = ("hello",)

    def __init__(self, hello: Hello) -> None:
        self.hello = hello


@final
class Welcomed:
    """The answer was good: frames follow."""

    __slots__ = ()


@final
class RouteRefused:
    """The other side will not have us, and says why."""

    __slots__ = ("reason",)

    def __init__(self, reason: str) -> None:
        self.reason = reason


@final
class RouteViolation:
    """What came is no route protocol; nothing more is read."""

    __slots__ = ("reason",)

    def __init__(self, reason: str) -> None:
        self.reason = reason


@final
class MessageBatch:
    """Messages for the node that came in a row, and how many bytes they took."""

    __slots__ = ("messages", "size")

    def __init__(self) -> None:
        self.messages: list[PeerMessage] = []
        self.size = 0


@final
class HelloUpdate:
    """What the other side says of itself has changed."""

    __slots__ = ("hello",)

    def __init__(self, hello: Hello) -> None:
        self.hello = hello


@final
class RoutePing:
    """Asks for a ``RoutePong``."""

    __slots__ = ()


@final
class RoutePong:
    """Answers a ``RoutePing``."""

    __slots__ = ()


Operation: TypeAlias = (
    Greeted | Answered | Welcomed | RouteRefused | RouteViolation | MessageBatch | HelloUpdate | RoutePing | RoutePong
)

WELCOME: Final = b"+OK\r\n"
PING: Final = b"\x00\x00\x00\x01\x70"
PONG: Final = b"\x00\x00\x00\x01\x71"


def greeting(hello: Hello) -> bytes:
    """Return the line with which who was connected to begins."""
    return b"INFO " + hello.encode() + _END


def answer(hello: Hello) -> bytes:
    """Return the line with which who connected answers."""
    return b"CONNECT " + hello.encode() + _END


def refusal(reason: str) -> bytes:
    """Return the line that ends a meeting."""
    return f"-ERR '{reason}'\r\n".encode()


def hello_update(hello: Hello) -> bytes:
    """Return the frame that tells what we are now."""
    return _framed(bytes((_HELLO_UPDATE,)) + hello.encode())


def frame(message: PeerMessage) -> bytes:
    """Return the frame of a message."""
    return _framed(codec.encode(message))


def _framed(content: bytes) -> bytes:
    return len(content).to_bytes(_HEAD, "big") + content


@final
class Outgoing:
    """What one turn has for one server: ``count`` messages, whose frames are ``pieces`` together."""

    __slots__ = ("count", "pieces")

    def __init__(self) -> None:
        self.count = 0
        self.pieces: list[bytes] = []


def split(effects: Sequence[NodeEffect]) -> tuple[list[Effect], dict[ServerId, Outgoing]]:
    """Part what a turn asks for: what is to be done here, and what each server is told."""
    here: list[Effect] = []
    batch: dict[ServerId, Outgoing] = {}
    last_target = codec.LastTarget()
    last: PeerMessage | None = None
    pieces: list[bytes] = []
    for effect in effects:
        if isinstance(effect, SendPeer):
            if effect.message is not last:  # else it goes to several servers
                last = effect.message
                pieces = codec.pieces_of(last, last_target)
                pieces.insert(0, sum([len(piece) for piece in pieces]).to_bytes(_HEAD, "big"))
            outgoing = batch.get(effect.peer)
            if outgoing is None:
                outgoing = batch[effect.peer] = Outgoing()
            outgoing.count += 1
            outgoing.pieces += pieces
        else:
            here.append(effect)
    return here, batch


@final
class RouteParser:
    """Reads what another server sends, however the network cut it."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._needed = 0
        """How long the buffer must be for its first frame to be there."""
        self._last_target = codec.LastTarget()
        self._framed = False
        self._over = False

    def feed(self, data: bytes) -> list[Operation]:
        """Take more bytes; return what is complete."""
        if self._over:
            return []
        operations: list[Operation] = []
        if self._framed and not self._buffer:
            self._frames(data, operations)
            return operations
        self._buffer += data
        if len(self._buffer) < self._needed:
            return operations
        while not self._framed and not self._over:
            operation = self._line()
            if operation is None:
                return operations
            operations.append(operation)
        if self._framed:
            self._frames(bytes(self._buffer), operations)
        return operations

    def _line(self) -> Operation | None:
        """Return the next line, None where it is not there yet."""
        end = self._buffer.find(_END)
        if end < 0 or end > LINE_MAX:
            return self._violated("a line is too long") if len(self._buffer) > LINE_MAX else None
        line = bytes(self._buffer[:end])
        del self._buffer[: end + len(_END)]
        verb, _, rest = line.partition(b" ")
        if verb in (b"INFO", b"CONNECT"):
            hello = parse_hello(rest)
            if hello is None:
                return self._violated(f"{verb.decode()} says nothing that can be read")
            self._framed = verb == b"CONNECT" and hello.protocol != 0
            return Greeted(hello) if verb == b"INFO" else Answered(hello)
        if line == b"+OK":
            self._framed = True
            return Welcomed()
        if verb == b"-ERR":
            self._over = True
            return RouteRefused(rest.decode("utf-8", "replace").strip("'"))
        return self._violated("this is no server of a cluster")

    def _frames(self, data: bytes, operations: list[Operation]) -> None:
        """Read all frames that are whole, and keep the rest."""
        at, size = 0, len(data)
        batch: MessageBatch | None = None
        self._needed = 0
        while size - at >= _HEAD:
            length = data[at] << 24 | data[at + 1] << 16 | data[at + 2] << 8 | data[at + 3]
            if not 0 < length <= FRAME_MAX:
                operations.append(self._violated(f"a frame of {length} bytes"))
                return
            end = at + _HEAD + length
            if end > size:
                self._needed = end - at
                break
            content = data[at + _HEAD : end]
            if content[0] < _PING:
                try:
                    message = codec.decode(content, self._last_target)
                except CorruptData as error:
                    operations.append(self._violated(str(error)))
                    return
                if batch is None:
                    batch = MessageBatch()
                    operations.append(batch)
                batch.messages.append(message)
                batch.size += length + _HEAD
            else:
                batch = None
                operations.append(self._rare(content))
                if self._over:
                    return
            at = end
        self._buffer = bytearray(data[at:])

    def _rare(self, content: bytes) -> Operation:
        if content == b"\x70":
            return RoutePing()
        if content == b"\x71":
            return RoutePong()
        if content[0] == _HELLO_UPDATE:
            hello = parse_hello(content[1:])
            return HelloUpdate(hello) if hello is not None else self._violated("news that say nothing that can be read")
        return self._violated(f"no frame begins with {content[0]}")

    def _violated(self, reason: str) -> RouteViolation:
        self._over = True
        self._buffer = bytearray()
        return RouteViolation(reason)
