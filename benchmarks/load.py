"""Fills a stream quickly. Messages are prebuilt blocks of bytes, and the acknowledgements are only counted."""

from typing import Final

from benchmarks.client import Client

BLOCK: Final = 512
_WINDOW: Final = 4096
"""The number of publishes in flight, which is below what nats-server buffers before it refuses any."""
_STREAM: Final = "BENCH"
_PUBLISH: Final = b"PUB bench _INBOX.bench.acks 128\r\n%b\r\n" % (b"x" * 128)


def store_messages(port: int, storage: str, count: int) -> None:
    """Replace the stream's contents with ``count`` messages of 128 bytes. ``count`` is a multiple of ``BLOCK``."""
    with Client(port) as client:
        client.request(f"STREAM.CREATE.{_STREAM}", {"name": _STREAM, "subjects": ["bench"], "storage": storage})
        client.request(f"STREAM.PURGE.{_STREAM}", {})
        client.send(b"SUB _INBOX.bench.acks 2\r\n")
        sent = acknowledged = 0
        tail = b""
        while acknowledged < count:
            while sent < count and sent - acknowledged <= _WINDOW - BLOCK:
                client.send(_PUBLISH * BLOCK)
                sent += BLOCK
            arrived = tail + client.receive()
            acknowledged += arrived.count(b'"seq":')
            tail = arrived[-5:]


def count_stored(port: int) -> int:
    """Return the number of messages in the stream."""
    with Client(port) as client:
        state = client.request(f"STREAM.INFO.{_STREAM}", {})["state"]
    assert isinstance(state, dict)
    return int(state["messages"])
