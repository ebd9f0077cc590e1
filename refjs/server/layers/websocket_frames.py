"""Sans-I/O encoding and decoding of WebSocket frames, including pings and close frames (CFG-WS-003).

wsproto does the framing. As in nats-server, message boundaries are ignored, and the payloads of text and binary frames
form a single byte stream.
"""

import struct
import zlib
from collections.abc import Callable
from typing import Final, NamedTuple, final

from wsproto.extensions import Extension, PerMessageDeflate
from wsproto.frame_protocol import CloseReason, Frame, FrameDecoder, FrameProtocol, Opcode, ParseFailed, RsvBits

_SLICE: Final = 1 << 14
"""The number of compressed bytes to decompress in one step.

Deflate expands data at most about 1,000-fold, so a decompression bomb can use only a bounded amount of memory per step.
"""
_END_OF_MESSAGE: Final = b"\0\0\xff\xff"
"""The trailing bytes that a sender removes from each compressed message (RFC 7692, section 7.2.1)."""
_NOT_WORTH_DEFLATING: Final = 64
_REASON_MAX: Final = 123
_SAFE_MESSAGE: Final = 60 << 10
"""A size that has a 16-bit length, even after compression. nats.go limits longer frames by ``max_payload``."""
_LARGEST_MESSAGE: Final = 1 << 20
"""WebSocket libraries have limits of their own, whatever ``max_payload`` is."""

_FAULTS: Final = {
    "Invalid attempt to fragment control frame": "control frame does not have final bit set",
    "Control frame with payload len > 125": "control frame length bigger than maximum allowed of 125 bytes",
    "8-byte payload length with non-zero MSB": "invalid 64-bit payload length",
    "server received unexpected unmasked frame": "mask bit missing",
    "Reserved bit set unexpectedly": "compressed frame received without negotiated permessage-deflate",
}

_STATUS: Final = {
    "Authentication Timeout": CloseReason.POLICY_VIOLATION,
    "Authentication Failure": CloseReason.POLICY_VIOLATION,
    "Authentication Expired": CloseReason.POLICY_VIOLATION,
    "Credentials Revoked": CloseReason.POLICY_VIOLATION,
    "Maximum Connections Exceeded": CloseReason.POLICY_VIOLATION,
    "Maximum Account Connections Exceeded": CloseReason.POLICY_VIOLATION,
    "Maximum Subscriptions Exceeded": CloseReason.POLICY_VIOLATION,
    "Maximum Control Line Exceeded": CloseReason.POLICY_VIOLATION,
    "Bad Client Protocol Version": CloseReason.PROTOCOL_ERROR,
    "Maximum Message Payload Exceeded": CloseReason.MESSAGE_TOO_BIG,
    "Server Shutdown": CloseReason.GOING_AWAY,
    "Stale Connection": CloseReason.GOING_AWAY,
}
"""Maps the server's reasons for closing a connection to WebSocket close status codes.

If a reason is not in this table, the server closes the connection without a WebSocket close frame.
"""


def split_into_messages(data: bytes, max_payload: int = 0) -> list[bytes]:
    """Return the payloads of WebSocket messages that carry ``data``, and that are small enough for the peer."""
    size = min(max(max_payload, _SAFE_MESSAGE), _LARGEST_MESSAGE)
    return [data[start : start + size] for start in range(0, len(data) or 1, size)]


class ReceivedFrames(NamedTuple):
    """The result of decoding one chunk of WebSocket data: the payload, any reply frames, and whether to close."""

    data: bytes
    answer: bytes
    ended: bool
    fault: str
    """A description of the peer's WebSocket protocol violation, or an empty string if there was none."""


@final
class Frames:
    """The frame encoder and decoder for one WebSocket."""

    def __init__(self, *, compressed: bool, max_payload: Callable[[], int]) -> None:
        """Create the codec. ``max_payload`` returns the current limit on the decompressed size of a message."""
        inflate = [_Inflate(max_payload)] if compressed else []
        self._compressed = compressed
        self._decoder = FrameDecoder(client=False, extensions=[*inflate])
        self._plain = FrameProtocol(client=False, extensions=[])
        self._deflated = FrameProtocol(client=False, extensions=[_make_deflate_extension()])
        self._in_frame = False
        self._in_message = False

    def decode_received_bytes(self, data: bytes) -> ReceivedFrames:
        """Decode bytes that were received on the WebSocket.

        Do not call ``decode_received_bytes`` again after it has reported that the connection must close.
        """
        stream: list[bytes] = []
        answers: list[bytes] = []
        for start in range(0, len(data), _SLICE):
            self._decoder.receive_bytes(data[start : start + _SLICE])
            end = self._decode_frames(stream, answers)
            if end is not None:
                fault, close_reply = end
                return ReceivedFrames(b"".join(stream), b"".join([*answers, close_reply]), ended=True, fault=fault)
        return ReceivedFrames(b"".join(stream), b"".join(answers), ended=False, fault="")

    def _decode_frames(self, stream: list[bytes], answers: list[bytes]) -> tuple[str, bytes] | None:
        """Decode the buffered WebSocket frames.

        If the connection must close, return the error text and the close frame to send.
        """
        try:
            while (frame := self._decoder.process_buffer()) is not None:
                payload = frame.payload
                assert isinstance(payload, bytes), "the frame decoder must return the payload as bytes"
                if self._track_and_classify_data_frame(frame):
                    stream.append(payload)
                elif frame.opcode is Opcode.PING:
                    answers.append(bytes(self._plain.pong(payload)))
                elif frame.opcode is Opcode.CLOSE:
                    return _build_close_frame_reply(payload)
        except ParseFailed as error:
            return _build_protocol_error_reply(error)
        return None

    def encode_message(self, data: bytes, max_payload: Callable[[], int] = lambda: 0) -> bytes:
        """Encode ``data`` as binary WebSocket messages. ``max_payload`` returns the limit that the peer was told.

        If compression was negotiated, all but very small messages are compressed.
        """
        protocol = self._deflated if self._compressed and len(data) > _NOT_WORTH_DEFLATING else self._plain
        limit = max_payload() if len(data) > _SAFE_MESSAGE else 0
        return b"".join([protocol.send_data(each) for each in split_into_messages(data, limit)])

    def close_frame(self, reason: str) -> bytes:
        """Return the close frame for a close reason, or empty bytes if that reason has no close frame."""
        status = _STATUS.get(reason)
        return _build_close_frame(status, reason) if status is not None else b""

    def _track_and_classify_data_frame(self, frame: Frame) -> bool:
        """Return whether a frame, or part of a frame, carries data. Reject fragments that are out of order."""
        if frame.opcode.iscontrol():
            return False
        begins = not self._in_frame
        self._in_frame = not frame.frame_finished
        if begins and frame.opcode is Opcode.CONTINUATION and not self._in_message:
            raise ParseFailed("invalid continuation frame")
        if begins and frame.opcode is not Opcode.CONTINUATION and self._in_message:
            raise ParseFailed("new message started before final frame for previous message was received")
        self._in_message = not (frame.frame_finished and frame.message_finished)
        return True


@final
class _Inflate(Extension):
    """Decompression for the WebSocket extension permessage-deflate, without context takeover.

    The wsproto library's own decompressor loses its state if a control frame arrives between the fragments of a
    message.
    """

    name = "permessage-deflate"

    def __init__(self, max_payload: Callable[[], int]) -> None:
        self._max_payload = max_payload
        self._room = 0
        """The number of further bytes that the current message may decompress to before it exceeds the size limit."""
        self._control = False
        self._message: zlib._Decompress | None = None
        """The decompressor for the current message, or None if the message is not compressed."""

    def enabled(self) -> bool:
        return True

    def offer(self) -> str:
        return ""

    def frame_inbound_header(
        self, proto: FrameDecoder | FrameProtocol, opcode: Opcode, rsv: RsvBits, payload_length: int
    ) -> CloseReason | RsvBits:
        self._control = opcode.iscontrol()
        if rsv.rsv1 and (self._control or opcode is Opcode.CONTINUATION):
            return CloseReason.PROTOCOL_ERROR
        if not self._control and opcode is not Opcode.CONTINUATION:
            self._message = zlib.decompressobj(-zlib.MAX_WBITS) if rsv.rsv1 else None
            self._room = self._max_payload()
        return RsvBits(rsv1=True, rsv2=False, rsv3=False)

    def frame_inbound_payload_data(self, proto: FrameDecoder | FrameProtocol, data: bytes) -> bytes | CloseReason:
        if self._control or self._message is None:
            return data
        try:
            inflated = self._message.decompress(data, self._room + 1)
        except zlib.error:
            return CloseReason.INVALID_FRAME_PAYLOAD_DATA
        self._room -= len(inflated)
        return inflated if self._room >= 0 else CloseReason.MESSAGE_TOO_BIG

    def frame_inbound_complete(self, proto: FrameDecoder | FrameProtocol, fin: bool) -> bytes | CloseReason | None:  # noqa: FBT001 - wsproto's signature
        if self._control or self._message is None or not fin:
            return None
        return self.frame_inbound_payload_data(proto, _END_OF_MESSAGE)


def _build_protocol_error_reply(error: ParseFailed) -> tuple[str, bytes]:
    """Return the log message and the close frame for a protocol violation."""
    text = str(error)
    if error.code is CloseReason.INVALID_FRAME_PAYLOAD_DATA:
        text = "flate: corrupt input"
    elif error.code is CloseReason.MESSAGE_TOO_BIG:
        text = "maximum payload exceeded"
    elif text == "error in extension":
        text = "control frame must not be compressed"
    elif text.startswith("Invalid opcode"):
        text = f"unknown opcode {int(text.rpartition(' ')[2], 16)}"
    fault = _FAULTS.get(text, text)
    return fault, _build_close_frame(error.code, fault)


def _make_deflate_extension() -> PerMessageDeflate:
    extension = PerMessageDeflate(client_no_context_takeover=True, server_no_context_takeover=True)
    extension.finalize("permessage-deflate")
    return extension


def _build_close_frame(status: int, reason: str) -> bytes:
    """Return a close frame."""
    payload = struct.pack(">H", status) + reason.encode()[:_REASON_MAX]
    return bytes((0x80 | Opcode.CLOSE, len(payload))) + payload


def _build_close_frame_reply(payload: bytes) -> tuple[str, bytes]:
    """Validate a close frame from the peer, and return any error text and the close frame to send in reply."""
    if not payload:
        return "", bytes((0x80 | Opcode.CLOSE, 0))
    if len(payload) == 1:
        fault = "close frame payload cannot be 1 byte"
        return fault, _build_close_frame(CloseReason.PROTOCOL_ERROR, fault)
    status = int.from_bytes(payload[:2], "big")
    if not _is_valid_close_status(status):
        fault = f"invalid close status code {status}"
        return fault, _build_close_frame(CloseReason.PROTOCOL_ERROR, fault)
    try:
        return "", _build_close_frame(status, payload[2:].decode())
    except UnicodeDecodeError:
        fault = "invalid utf8 body in close frame"
        return fault, _build_close_frame(CloseReason.INVALID_FRAME_PAYLOAD_DATA, fault)


def _is_valid_close_status(status: int) -> bool:
    """Return whether RFC 6455, section 7.4, allows this close status on the wire."""
    return status in range(1000, 1004) or status in range(1007, 1015) or status in range(3000, 5000)
