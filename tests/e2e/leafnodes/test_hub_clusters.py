"""A leaf of a hub cluster discovers all hub servers, and reconnects to another if its server stops."""

import asyncio
import json
import re
import socket

import pytest

from refjs.testing.cluster import ClusterProcesses
from refjs.testing.peer import RealServer, RefjsServer, ServerProcess
from tests.support.waiting import until_async

Kind = type[RefjsServer] | type[RealServer]

KINDS = [
    pytest.param(RefjsServer, RefjsServer, id="refjs/refjs"),
    pytest.param(RefjsServer, RealServer, id="refjs/real", marks=pytest.mark.peer),
    pytest.param(RealServer, RefjsServer, id="real/refjs", marks=pytest.mark.peer),
]
"""The kinds of the hub and the leaf."""


@pytest.mark.req("LEAF-RMT-001", "LEAF-CON-001")
@pytest.mark.parametrize(("hub_kind", "leaf_kind"), KINDS)
@pytest.mark.long
def test_leaf_fails_over_to_a_hub_server_that_joined_later(hub_kind: Kind, leaf_kind: Kind) -> None:
    """A leaf that knows one hub server learns of another that joins, and reconnects there after the first stops."""
    listening = 'leafnodes { listen: "127.0.0.1:-1" }'
    with ClusterProcesses(hub_kind, 2, jetstream=False, config=listening) as cluster:
        first, second = cluster.servers.values()
        second.stop()
        asyncio.run(until_async(lambda: len(_told(first)) == 1, "the end of the second server"))
        remote = f'leafnodes {{ reconnect: "100ms", remotes: [{{ url: "leaf://{_told(first)[0]}" }}] }}'
        with leaf_kind(config=remote, jetstream=False) as leaf:
            assert leaf.wait_for_log("Leafnode connection created")
            second.start()
            asyncio.run(until_async(lambda: len(_told(first)) == len(cluster.servers), "the second server"))
            first.stop()
            created = "Leafnode connection created"
            asyncio.run(until_async(lambda: leaf.log.count(created) == len(cluster.servers), "the other hub"))


def _told(hub: ServerProcess) -> list[str]:
    """Return the leaf node URLs in the INFO of ``hub``."""
    found = re.search(r"Listening for leafnode connections on \S*:(\d+)", hub.log)
    assert found is not None
    with socket.create_connection((hub.host, int(found[1])), 5) as leaf:
        data = b""
        while not data.endswith(b"\r\n"):
            data += leaf.recv(1 << 16)
    urls = json.loads(data.removeprefix(b"INFO "))["leafnode_urls"]
    assert isinstance(urls, list)
    return urls
