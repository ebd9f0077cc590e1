"""Reproduces bugs of nats-server 2.15.4 that random traces have found. This file needs only the standard library.

Start ``nats-server -js -a 127.0.0.1 -p 4333 -sd DIR`` with an empty store, and run ``python upstream_bugs.py 4333``.
The exit code is 1 if the server shows a bug. ``--crash`` also restores backups while other streams are created.
"""

from __future__ import annotations

import argparse
import json
import socket
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

_CRASH_SECONDS: Final = 60
_CLIENTS: Final = 4


class Client:
    """A connection that sends one request at a time."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), timeout=10)
        self._lines = self._socket.makefile("rb")
        self.inbox = f"inbox{self._socket.getsockname()[1]}"
        self._socket.sendall(f'CONNECT {{"verbose":false,"headers":true}}\r\nSUB {self.inbox} 1\r\n'.encode())

    def close(self) -> None:
        """Close the connection."""
        self._lines.close()
        self._socket.close()

    def send(self, subject: str, payload: bytes, header: str = "", reply: str = "") -> None:
        """Publish a message with at most one header line."""
        block = f"NATS/1.0\r\n{header}\r\n\r\n".encode() if header else b""
        line = f"{'HPUB' if block else 'PUB'} {subject} {reply} {len(block) or ''} {len(block + payload)}\r\n"
        self._socket.sendall(line.encode() + block + payload + b"\r\n")

    def receive(self) -> bytes:
        """Return the header block and the payload of the next message."""
        while line := self._lines.readline():
            if line.startswith((b"MSG", b"HMSG")):
                return self._lines.read(int(line.split()[-1]) + 2)[:-2]
            if line.startswith(b"PING"):
                self._socket.sendall(b"PONG\r\n")
        raise ConnectionError("the server closed the connection")

    def ask(self, subject: str, payload: bytes = b"", header: str = "") -> bytes:
        """Send a request, and return the first reply."""
        self.send(subject, payload, header, self.inbox)
        return self.receive()

    def api(self, endpoint: str, **body: object) -> dict[str, Any]:
        """Send a JetStream API request, and return the response."""
        return json.loads(self.ask(f"$JS.API.{endpoint}", json.dumps(body).encode() if body else b""))

    def create(self, name: str, **config: object) -> dict[str, Any]:
        """Create a file stream on the subjects ``<name>.>``."""
        return self.api(f"STREAM.CREATE.{name}", name=name, subjects=[f"{name}.>"], **config)


def overflow_expected_sequence(client: Client) -> tuple[object, object]:
    """A publish that expects the last sequence 2^64 must be refused."""
    client.create("A")
    return "error" in json.loads(client.ask("A.a", b"x", f"Nats-Expected-Last-Sequence: {1 << 64}")), True


def read_high_sequence(client: Client) -> tuple[object, object]:
    """The third message after the first sequence 2^63 - 1 must get the sequence 2^63 + 1."""
    client.create("B", first_seq=(1 << 63) - 1, allow_rollup_hdrs=True)
    acks = [client.ask("B.a", b"x", header) for header in ("", "Nats-Rollup: sub", "")]
    return json.loads(acks[-1])["seq"], (1 << 63) + 1


def repeat_create_without_sources(client: Client) -> tuple[object, object]:
    """A create request that omits an empty list of sources must be idempotent."""
    client.create("C", sources=[])
    return client.create("C").get("error"), None


def read_last_beyond_end(client: Client) -> tuple[object, object]:
    """``multi_last`` must return the last message even if ``up_to_seq`` is beyond the end of the stream."""
    client.create("D", allow_direct=True)
    client.ask("D.a", b"x")
    reply = client.ask("$JS.API.DIRECT.GET.D", b'{"multi_last":["D.a","D.b"],"up_to_seq":5}')
    return reply.partition(b"\r\n")[0], b"NATS/1.0"


def break_counter(client: Client) -> tuple[object, object]:
    """An increment with an invalid ``Nats-Counter-Sources`` must not make the next increment fail."""
    client.create("E", allow_msg_counter=True)
    client.ask("E.a", header="Nats-Incr: 1\r\nNats-Counter-Sources: 1.5")
    return json.loads(client.ask("E.a", header="Nats-Incr: 1")).get("error"), None


BUGS: Final[tuple[Callable[[Client], tuple[object, object]], ...]] = (
    overflow_expected_sequence,
    read_high_sequence,
    repeat_create_without_sources,
    read_last_beyond_end,
    break_counter,
)
"""Each function returns the actual and the expected result."""


def restore_repeatedly(port: int, name: str) -> None:
    """Delete and restore a stream until the time is up. A restore reads the account's streams without their lock."""
    client, reader, end = Client(port), Client(port), time.monotonic() + _CRASH_SECONDS
    for number in range(50):  # More streams make the unprotected loop longer.
        client.create(f"{name}-{number}", storage="memory")
    config = client.create(name, storage="memory")["config"]
    client.api(f"STREAM.SNAPSHOT.{name}", deliver_subject=reader.inbox)
    archive = reader.receive()
    while time.monotonic() < end:
        client.api(f"STREAM.DELETE.{name}")
        subject = client.api(f"STREAM.RESTORE.{name}", config=config, state={})["deliver_subject"]
        client.ask(subject, archive)
        client.ask(subject)


def main() -> int:
    """Run the reproductions, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("port", type=int)
    parser.add_argument("--crash", action="store_true", help="try for a minute to crash the server")
    args, shown = parser.parse_args(), 0
    for bug in BUGS:
        actual, expected = bug(Client(args.port))
        shown += actual != expected
        print("ok " if actual == expected else "BUG", bug.__doc__, "" if actual == expected else f"Got: {actual}")
    try:
        with ThreadPoolExecutor(_CLIENTS) as pool:
            list(pool.map(lambda number: restore_repeatedly(args.port, f"R{number}"), range(_CLIENTS * args.crash)))
    except ConnectionError:
        shown += 1
        print("BUG The server crashed during concurrent restores. Its log has the stack.")
    return int(shown > 0)


if __name__ == "__main__":
    sys.exit(main())
