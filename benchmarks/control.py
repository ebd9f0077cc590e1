"""Measures how long a test server takes to start, and to restore a snapshot: ``python -m benchmarks.control``."""

from __future__ import annotations

import json
import socket
import statistics
import time
from collections.abc import Callable
from typing import Final
from urllib.parse import urlsplit

from refjs.control import Control, LocalHub
from refjs.core.wire import client
from refjs.support.core_build import CORE

STREAMS: Final = 100
MESSAGES: Final = 100_000
_ROUNDS: Final = 21


def fill(server: Control, storage: str) -> None:
    """Create the streams, and publish messages of 100 bytes on ten subjects in each."""
    with socket.create_connection(("127.0.0.1", urlsplit(server.url).port or 0)) as link, link.makefile("rb") as lines:
        link.sendall(client.connect(b'{"verbose":false}'))
        for index in range(STREAMS):
            config = json.dumps({"name": f"S{index}", "subjects": [f"s{index}.*"], "storage": storage}).encode()
            link.sendall(client.pub(b"$JS.API.STREAM.CREATE.S%d" % index, config, b"nobody"))
            messages = (client.pub(b"s%d.%d" % (index, each % 10), bytes(100)) for each in range(MESSAGES // STREAMS))
            link.sendall(b"".join(messages) + client.PING)
            while lines.readline() != client.PONG:
                pass


def report(name: str, action: Callable[[], object]) -> None:
    """Print the median real time and CPU time of ``action``, and delete each server that it creates."""
    real, cpu = [], []
    for _ in range(_ROUNDS):
        began = time.perf_counter(), time.process_time()
        created = action()
        real.append(time.perf_counter() - began[0])
        cpu.append(time.process_time() - began[1])
        if isinstance(created, Control):
            created.delete()
    print(f"{name:<44}{statistics.median(real) * 1000:8.1f} ms{statistics.median(cpu) * 1000:8.1f} ms of CPU")


def main() -> None:
    """Print the median of each measurement."""
    print(f"core {CORE}; median of {_ROUNDS}; a snapshot has {STREAMS} streams and {MESSAGES:,} messages")
    with LocalHub() as hub:
        report("new server", hub.create)
        report("new cluster of three", lambda: hub.create(size=3))
        for storage in ("file", "memory"):
            with hub.create() as server:
                fill(server, storage)
                server.snapshot("full")
            with hub.create(snapshot="full") as server:
                assert sum(each["messages"] for each in server.overview()["streams"]) == MESSAGES
                report(f"restore, {storage} storage", lambda: server.restore("full"))


if __name__ == "__main__":
    main()
