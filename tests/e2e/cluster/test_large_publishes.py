"""Real processes pause a publisher that outruns the cluster, instead of buffering its messages."""

import json
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, BinaryIO, Final

import pytest

from refjs.core.wire import client as wire
from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import ServerProcess

CHUNK: Final = bytes(128 << 10)
CHUNKS: Final = 1024


def connect(server: ServerProcess) -> tuple[socket.socket, BinaryIO]:
    link = socket.create_connection((server.host, server.port), timeout=60)
    link.sendall(wire.connect(b'{"verbose":false}') + wire.sub(b"r", b"1"))
    return link, link.makefile("rb")


def read_reply(lines: BinaryIO) -> Any:  # noqa: ANN401 - JSON
    while not (line := lines.readline()).startswith(b"MSG"):
        assert line, "the server closed the connection"
    return json.loads(lines.readline())


def create_stream(server: ServerProcess) -> str:
    """Create the stream ``S`` as soon as the cluster has formed, and return its leader."""
    for _ in range(40):
        link, lines = connect(server)
        with link, lines:
            link.settimeout(1)
            link.sendall(wire.pub(b"$JS.API.STREAM.CREATE.S", b'{"name":"S","num_replicas":3}', b"r"))
            try:
                if leader := read_reply(lines).get("cluster", {}).get("leader"):
                    return str(leader)
                lines.readline()  # This waits before the next attempt.
            except TimeoutError:
                pass
    raise AssertionError("the stream was not created")


def read_peak_memory(server: ServerProcess) -> int:
    status = Path(f"/proc/{server.pid}/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) << 10


@pytest.mark.long
@pytest.mark.req("STR-PUB-010")
@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_flood_through_a_follower_is_stored_in_bounded_memory() -> None:
    """All of 128 MiB are acknowledged, although the client never waits, and no server holds half of them."""
    with ClusterProcesses() as cluster, ThreadPoolExecutor(1) as reader:
        leader = create_stream(cluster.servers["n1"])
        before = {name: read_peak_memory(server) for name, server in cluster.servers.items()}
        link, lines = connect(next(server for name, server in cluster.servers.items() if name != leader))
        with link, lines:
            link.sendall(wire.pub(b"$JS.API.STREAM.INFO.S", b"", b"r"))
            read_reply(lines)  # The follower now knows the stream's interest.
            acks = reader.submit(lambda: [read_reply(lines).get("seq") for _ in range(CHUNKS)])
            for _ in range(CHUNKS):
                link.sendall(wire.pub(b"S", CHUNK, b"r"))
            assert acks.result() == list(range(1, CHUNKS + 1))
        growth = {name: read_peak_memory(server) - before[name] for name, server in cluster.servers.items()}
        assert max(growth.values()) < 64 << 20, growth
