"""Clients as no server wants them: noise, halves of things, readers that do not read, sockets that are gone.

Each vandal is one connection from beginning to end; what the server answers is of no interest here.  All chance comes
from the generator that is handed in.
"""

import asyncio
import socket
import struct
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from random import Random
from typing import Final

HELLO: Final = b'CONNECT {"verbose":false,"headers":true,"protocol":1}\r\n'

_LINES: Final = (
    b"PING\r\n", b"PONG\r\n", b"SUB vandal.> 1\r\n", b"SUB > 2\r\n", b"UNSUB 1 3\r\n", b"PUB vandal.a 5\r\nhello\r\n",
    b"HPUB vandal.b 12 14\r\nNATS/1.0\r\n\r\nhi\r\n", b"INFO {}\r\n", b"+OK\r\n", b"-ERR 'x'\r\n", HELLO,
    b"PUB vandal.c 1000000\r\n", b"SUB a..b 3\r\n", b'CONNECT {"verbose":"x"}\r\n', b"PUB $SYS.x 0\r\n\r\n",
)  # fmt: skip
_UPGRADE: Final = (
    b"GET / HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n"
)
_MASK: Final = b"\x01\x02\x03\x04"
_WAIT_SECONDS: Final = 0.2
_POLL_SECONDS: Final = 0.002
_TIMEOUT_SECONDS: Final = 10.0

Address = tuple[str, int]


async def noise(address: Address, rng: Random) -> None:
    """Random bytes, as many as the server takes."""
    reader, writer = await asyncio.open_connection(*address)
    for _ in range(rng.randrange(1, 20)):
        if writer.is_closing():
            break
        writer.write(rng.randbytes(rng.randrange(1, 2000)))
        await _drain_replies(reader)
    await _leave(writer, rng)


async def halves(address: Address, rng: Random) -> None:
    """Whole and cut lines, in pieces, with bytes flipped here and there; at some point the end."""
    reader, writer = await asyncio.open_connection(*address)
    writer.write(HELLO)
    for _ in range(rng.randrange(1, 40)):
        if writer.is_closing():
            break
        line = bytearray(rng.choice(_LINES))
        if _maybe(rng, 2):
            line[rng.randrange(len(line))] = rng.randrange(256)
        cut = rng.randrange(len(line) + 1) if _maybe(rng, 3) else len(line)
        writer.write(bytes(line[:cut]))
        if _maybe(rng, 3):
            await _drain_replies(reader)
    await _leave(writer, rng)


async def slow_reader(address: Address, rng: Random) -> None:
    """Subscribe to what everybody says, and read a little of it, or nothing."""
    connection = socket.socket()
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    connection.setblocking(False)  # noqa: FBT003 (the socket's own words)
    loop = asyncio.get_running_loop()
    try:
        await loop.sock_connect(connection, address)
        await loop.sock_sendall(connection, HELLO + b"SUB > 1\r\n")
        for _ in range(rng.randrange(5)):
            await asyncio.sleep(rng.random() * _WAIT_SECONDS)
            if _maybe(rng, 5):
                await asyncio.wait_for(loop.sock_recv(connection, 100), _WAIT_SECONDS)
        if _maybe(rng, 5):
            _reset_on_close(connection)
    finally:
        connection.close()


async def dropper(address: Address, rng: Random) -> None:
    """Vanish in the middle of a payload, without a farewell."""
    _, writer = await asyncio.open_connection(*address)
    size = rng.randrange(10, 1 << 20)
    writer.write(HELLO + b"PUB vandal.d %d\r\n" % size + bytes(rng.randrange(size)))
    await _leave(writer, rng)


async def http_client(address: Address, rng: Random) -> None:
    """Speak HTTP and WebSocket, more or less; to a port that speaks neither it is noise."""
    reader, writer = await asyncio.open_connection(*address)
    request = bytearray(_UPGRADE)
    if _maybe(rng, 3):
        request[rng.randrange(len(request))] = rng.randrange(256)
    writer.write(bytes(request))
    await _drain_replies(reader)
    for _ in range(rng.randrange(1, 20)):
        if writer.is_closing():
            break
        body = bytes(a ^ b for a, b in zip(rng.choice(_LINES), _MASK * 16, strict=False))
        first = rng.choice((0x82, 0x81, 0x02, 0x80, 0x89, 0x88, rng.randrange(256)))
        frame = bytes((first, 0x80 | len(body))) + _MASK + body
        writer.write(frame[: rng.randrange(len(frame))] if _maybe(rng, 2) else frame)
        if _maybe(rng, 5):
            await _drain_replies(reader)
    await _leave(writer, rng)


async def visitor(address: Address, rng: Random) -> None:
    """Connect and go, at once or a moment later."""
    _, writer = await asyncio.open_connection(*address)
    await asyncio.sleep(rng.random() * 0.01)
    await _leave(writer, rng)


BAD_CLIENTS: Final[Sequence[Callable[[Address, Random], Awaitable[None]]]] = (
    noise,
    halves,
    slow_reader,
    dropper,
    http_client,
    visitor,
)


async def run_bad_clients(addresses: Sequence[Address], rng: Random, seconds: float, *, at_once: int = 8) -> int:
    """Let ``at_once`` vandals at a time at the server's listeners for ``seconds``; return how many there were."""
    loop = asyncio.get_running_loop()
    end = loop.time() + seconds
    count = 0

    async def run_worker(chance: Random) -> None:
        nonlocal count
        while loop.time() < end:
            count += 1
            with suppress(OSError, TimeoutError):  # the server has closed first, which is its right
                await asyncio.wait_for(chance.choice(BAD_CLIENTS)(chance.choice(addresses), chance), _TIMEOUT_SECONDS)

    await asyncio.gather(*(run_worker(Random(rng.random())) for _ in range(at_once)))
    return count


def _maybe(rng: Random, of_ten: int) -> bool:
    return rng.randrange(10) < of_ten


async def _drain_replies(reader: asyncio.StreamReader) -> None:
    """Let the server answer, and throw the answer away."""
    with suppress(TimeoutError):
        await asyncio.wait_for(reader.read(1 << 16), _POLL_SECONDS)


async def _leave(writer: asyncio.StreamWriter, rng: Random) -> None:
    """Close with a farewell, or reset the connection."""
    connection = writer.get_extra_info("socket")
    if _maybe(rng, 5):
        _reset_on_close(connection)
        writer.transport.abort()
    else:
        writer.close()
    await asyncio.sleep(0)


def _reset_on_close(connection: socket.socket) -> None:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
