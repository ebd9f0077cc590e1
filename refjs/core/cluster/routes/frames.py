"""The sans-IO route protocol, which consists of a text handshake followed by binary frames.

A frame is a four-byte big-endian length followed by that many bytes. Each frame contains either a ``codec``
message or a control message (a ping, a pong or an updated server description). The parser accepts arbitrary bytes.
Invalid input produces one ``RouteViolation``, after which the parser ignores all input.
"""

from collections.abc import Sequence
from typing import Final, final

from refjs.core.cluster.routes import codec
from refjs.core.cluster.routes.events import NodeEffect, SendPeer
from refjs.core.cluster.routes.hello import Hello, parse_hello
from refjs.core.cluster.routes.messages import GroupMessage, PeerMessage
from refjs.core.engine.events import Effect
from refjs.core.storage.codec import CorruptData
from refjs.core.types.units import ServerId

LINE_MAX: Final = 1 << 20
FRAME_MAX: Final = 1 << 30
"""The maximum frame size in bytes. The largest frames carry stream snapshots."""

_HEAD: Final = 4
_END: Final = b"\r\n"
_PING: Final = 0x70
_HELLO_UPDATE: Final = 0x72


@final
class Greeted:
    """The INFO line, which the server that accepted the connection sends first."""

    __slots__ = ("hello",)

    def __init__(self, hello: Hello) -> None:
        self.hello = hello


@final
class Answered:
    """The CONNECT line, which the server that opened the connection sends first."""

    __slots__ = ("hello",)

    def __init__(self, hello: Hello) -> None:
        self.hello = hello


@final
class Welcomed:
    """The remote server accepted this server's CONNECT line, and binary frames follow."""

    __slots__ = ()


@final
class RouteRefused:
    """The remote server rejected the route for the given reason."""

    __slots__ = ("reason",)

    def __init__(self, reason: str) -> None:
        self.reason = reason


@final
class RouteViolation:
    """The input violated the route protocol, so the parser reads no further input."""

    __slots__ = ("reason",)

    def __init__(self, reason: str) -> None:
        self.reason = reason


@final
class MessageBatch:
    """A batch of consecutive messages from another server, with their total size in bytes."""

    __slots__ = ("messages", "size")

    def __init__(self) -> None:
        self.messages: list[PeerMessage] = []
        self.size = 0


@final
class HelloUpdate:
    """The remote server sent updated information about itself."""

    __slots__ = ("hello",)

    def __init__(self, hello: Hello) -> None:
        self.hello = hello


@final
class RoutePing:
    """A keepalive request, to which the receiver responds with a ``RoutePong``."""

    __slots__ = ()


@final
class RoutePong:
    """The response to a ``RoutePing``."""

    __slots__ = ()


Operation = (
    Greeted | Answered | Welcomed | RouteRefused | RouteViolation | MessageBatch | HelloUpdate | RoutePing | RoutePong
)

WELCOME: Final = b"+OK\r\n"
PING: Final = b"\x00\x00\x00\x01\x70"
PONG: Final = b"\x00\x00\x00\x01\x71"


def encode_initial_info(hello: Hello) -> bytes:
    """Return the INFO line that the accepting server sends first."""
    return b"INFO " + hello.encode() + _END


def encode_connect_line(hello: Hello) -> bytes:
    """Return the CONNECT line that the connecting server sends in response to INFO."""
    return b"CONNECT " + hello.encode() + _END


def encode_handshake_error(reason: str) -> bytes:
    """Return the -ERR line that rejects a route handshake."""
    return f"-ERR '{reason}'\r\n".encode()


def encode_hello_update(hello: Hello) -> bytes:
    """Return the frame that carries this server's updated ``Hello``."""
    return _add_length_prefix(bytes((_HELLO_UPDATE,)) + hello.encode())


def frame(message: PeerMessage) -> bytes:
    """Encode ``message`` as a frame."""
    return _add_length_prefix(codec.encode(message))


def _add_length_prefix(content: bytes) -> bytes:
    return len(content).to_bytes(_HEAD, "big") + content


@final
class Outgoing:
    """The encoded frames (``pieces``) and the number of messages (``count``) to send to one remote server."""

    __slots__ = ("count", "is_only_raft", "pieces")

    def __init__(self) -> None:
        self.count = 0
        self.pieces: list[bytes] = []
        self.is_only_raft = True


def split_local_and_peer_effects(effects: Sequence[NodeEffect]) -> tuple[list[Effect], dict[ServerId, Outgoing]]:
    """Split the effects of one ``Node.step`` call into local effects and encoded frames for each remote server."""
    here: list[Effect] = []
    batch: dict[ServerId, Outgoing] = {}
    last_target = codec.LastTarget()
    last: PeerMessage | None = None
    pieces: list[bytes] = []
    for effect in effects:
        if isinstance(effect, SendPeer):
            if effect.message is not last:  # a message for several servers is encoded only once
                last = effect.message
                pieces = codec.encode_as_buffers(last, last_target)
                pieces.insert(0, sum([len(piece) for piece in pieces]).to_bytes(_HEAD, "big"))
            outgoing = batch.get(effect.peer)
            if outgoing is None:
                outgoing = batch[effect.peer] = Outgoing()
            outgoing.count += 1
            outgoing.pieces += pieces
            outgoing.is_only_raft = outgoing.is_only_raft and isinstance(last, GroupMessage)
        else:
            here.append(effect)
    return here, batch


@final
class RouteParser:
    """An incremental parser for the route protocol, which accepts input split at any byte boundary."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._needed = 0
        """The number of bytes that the buffer must hold before its first frame is complete."""
        self._last_target = codec.LastTarget()
        self._framed = False
        self._over = False

    def feed(self, data: bytes) -> list[Operation]:
        """Parse the received bytes in ``data`` and return the protocol operations that are now complete."""
        if self._over:
            return []
        operations: list[Operation] = []
        if self._framed and not self._buffer:
            self._parse_frames(data, operations)
            return operations
        self._buffer += data
        if len(self._buffer) < self._needed:
            return operations
        while not self._framed and not self._over:
            operation = self._parse_handshake_line()
            if operation is None:
                return operations
            operations.append(operation)
        if self._framed:
            self._parse_frames(bytes(self._buffer), operations)
        return operations

    def _parse_handshake_line(self) -> Operation | None:
        """Parse the next handshake line, or return None if the line is incomplete."""
        end = self._buffer.find(_END)
        if end < 0 or end > LINE_MAX:
            return self._abort_with_violation("a handshake line is too long") if len(self._buffer) > LINE_MAX else None
        line = bytes(self._buffer[:end])
        del self._buffer[: end + len(_END)]
        verb, _, rest = line.partition(b" ")
        if verb in (b"INFO", b"CONNECT"):
            hello = parse_hello(rest)
            if hello is None:
                return self._abort_with_violation(f"malformed {verb.decode()} line")
            self._framed = verb == b"CONNECT" and hello.protocol != 0
            return Greeted(hello) if verb == b"INFO" else Answered(hello)
        if line == b"+OK":
            self._framed = True
            return Welcomed()
        if verb == b"-ERR":
            self._over = True
            return RouteRefused(rest.decode("utf-8", "replace").strip("'"))
        return self._abort_with_violation("the remote side did not send a route handshake")

    def _parse_frames(self, data: bytes, operations: list[Operation]) -> None:
        """Parse all complete frames and buffer the remaining bytes."""
        at, size = 0, len(data)
        batch: MessageBatch | None = None
        self._needed = 0
        while size - at >= _HEAD:
            length = data[at] << 24 | data[at + 1] << 16 | data[at + 2] << 8 | data[at + 3]
            if not 0 < length <= FRAME_MAX:
                operations.append(self._abort_with_violation(f"invalid frame length of {length} bytes"))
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
                    operations.append(self._abort_with_violation(str(error)))
                    return
                if batch is None:
                    batch = MessageBatch()
                    operations.append(batch)
                batch.messages.append(message)
                batch.size += length + _HEAD
            else:
                batch = None
                operations.append(self._parse_control_frame(content))
                if self._over:
                    return
            at = end
        self._buffer = bytearray(data[at:])

    def _parse_control_frame(self, content: bytes) -> Operation:
        if content == b"\x70":
            return RoutePing()
        if content == b"\x71":
            return RoutePong()
        if content[0] == _HELLO_UPDATE:
            hello = parse_hello(content[1:])
            return HelloUpdate(hello) if hello is not None else self._abort_with_violation("malformed hello update")
        return self._abort_with_violation(f"unknown frame type {content[0]}")

    def _abort_with_violation(self, reason: str) -> RouteViolation:
        self._over = True
        self._buffer = bytearray()
        return RouteViolation(reason)
