"""Valid and invalid WebSocket bytes, as a client writes and reads them."""

import re
import struct
import zlib
from typing import Final

KEY: Final = "dGhlIHNhbXBsZSBub25jZQ=="
DEFLATE: Final = "permessage-deflate; client_no_context_takeover; server_no_context_takeover"
MASK: Final = b"\x01\x02\x03\x04"
TEXT, BINARY, CLOSE, PING, PONG = 1, 2, 8, 9, 10

_HEADERS: Final = {
    "Host": "localhost:80",
    "Upgrade": "websocket",
    "Connection": "Upgrade",
    "Sec-WebSocket-Key": KEY,
    "Sec-WebSocket-Version": "13",
}
_INFO: Final = re.compile(rb"[\x82\xc2](?:~..)?INFO \{.*?\} \r\n", re.DOTALL)
_DATE: Final = re.compile(rb"\r\nDate: [^\r]*")


def request(method: str = "GET", path: str = "/", version: str = "1.1", **changes: str | None) -> bytes:
    """Return an upgrade request. ``None`` omits a header, and underscores in names become dashes."""
    headers: dict[str, str | None] = dict(_HEADERS)
    headers.update((name.replace("_", "-"), value) for name, value in changes.items())
    lines = [f"{name}: {value}\r\n" for name, value in headers.items() if value is not None]
    return f"{method} {path} HTTP/{version}\r\n{''.join(lines)}\r\n".encode()


def frame(opcode: int, data: bytes = b"", *, masked: bool = True, final: bool = True, reserved: int = 0) -> bytes:
    """Return one frame. ``reserved`` holds the RSV bits in their positions (0x40 is RSV1)."""
    size = len(data)
    mask_bit = 0x80 if masked else 0
    head = bytes([(0x80 if final else 0) | reserved | opcode])
    if size < 126:
        head += bytes([mask_bit | size])
    elif size < 1 << 16:
        head += bytes([mask_bit | 126]) + struct.pack(">H", size)
    else:
        head += bytes([mask_bit | 127]) + struct.pack(">Q", size)
    return head + MASK + mask(data) if masked else head + data


def mask(data: bytes) -> bytes:
    """Return ``data`` masked with ``MASK``."""
    stream = MASK * (len(data) // 4 + 1)
    return (int.from_bytes(data, "big") ^ int.from_bytes(stream[: len(data)], "big")).to_bytes(len(data), "big")


def close(status: int, reason: bytes = b"") -> bytes:
    """Return a close frame."""
    return frame(CLOSE, struct.pack(">H", status) + reason)


def deflate(data: bytes) -> bytes:
    """Return ``data`` as permessage-deflate sends it."""
    packer = zlib.compressobj(wbits=-15)
    return (packer.compress(data) + packer.flush(zlib.Z_SYNC_FLUSH)).removesuffix(b"\0\0\xff\xff")


def inflate(data: bytes) -> bytes:
    """Return the decompressed payload of a permessage-deflate message."""
    return zlib.decompressobj(wbits=-15).decompress(data + b"\0\0\xff\xff")


def comparable(data: bytes) -> bytes:
    """Return a server's output without the parts that differ between any two servers."""
    return _DATE.sub(b"", _INFO.sub(b"<INFO>", data))


def frames(data: bytes) -> list[tuple[int, bytes]]:
    """Return the first byte and the payload of each of a server's frames. Compressed payloads are inflated."""
    found: list[tuple[int, bytes]] = []
    while data:
        first, size, start = data[0], data[1], 2
        if size == 126:
            size, start = struct.unpack(">H", data[2:4])[0], 4
        elif size == 127:
            size, start = struct.unpack(">Q", data[2:10])[0], 10
        payload, data = data[start : start + size], data[start + size :]
        found.append((first, inflate(payload) if first & 0x40 else payload))
    return found
