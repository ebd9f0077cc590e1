"""A leaf whose remote is not a hub, or is not trusted, logs the error, retries, and keeps serving its clients."""

import asyncio
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.certificates import Authority
from tests.support.leafnode_sides import RefjsSide, connected

REFUSED = b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n"
FAILED = "Error trying to connect as leafnode to remote server"

Behaviour = Callable[[socket.socket], None]
BEHAVIOURS: dict[str, tuple[str, Behaviour]] = {
    "closes at once": ("nats-leaf", lambda peer: peer.close()),
    "says nothing": ("nats-leaf", lambda peer: peer.sendall(b"")),
    "says nonsense": ("nats-leaf", lambda peer: peer.sendall(b"\x00\xff\r\n" * 10)),
    "speaks HTTP": ("nats-leaf", lambda peer: peer.sendall(REFUSED)),
    "has no JSON": ("nats-leaf", lambda peer: peer.sendall(b"INFO {x\r\n")),
    "refuses the upgrade": ("ws", lambda peer: peer.sendall(REFUSED)),
    "answers no upgrade": ("ws", lambda peer: peer.sendall(b"\x00\xff" * 100)),
    "knows no TLS": ("wss", lambda peer: peer.sendall(b"INFO {}\r\n")),
}


@contextmanager
def peer(behaviour: Behaviour) -> Iterator[int]:
    """Yield the port of a listener that applies ``behaviour`` to every connection."""
    kept: list[socket.socket] = []

    def serve(listener: socket.socket) -> None:
        while True:
            try:
                connection, _ = listener.accept()
            except OSError:
                return
            kept.append(connection)
            behaviour(connection)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve, args=(listener,), daemon=True)
        thread.start()
        yield listener.getsockname()[1]
        listener.shutdown(socket.SHUT_RDWR)
        thread.join()
    for connection in kept:
        connection.close()


async def served(leaf: RefjsSide) -> None:
    """Check that a client of the leaf receives its own message."""
    async with connected(leaf) as client:
        subscription = await client.subscribe("own")
        await client.publish("own", b"x")
        assert (await subscription.next_msg(timeout=30)).data == b"x"


@pytest.mark.req("LEAF-RMT-001", "LEAF-RMT-002")
@pytest.mark.parametrize("name", BEHAVIOURS)
def test_leaf_keeps_serving_if_its_remote_is_not_a_hub(name: str) -> None:
    """The first failure is logged, and the leaf's clients are unaffected."""
    scheme, behaviour = BEHAVIOURS[name]
    with peer(behaviour) as port:
        remote = f'{{url: "{scheme}://127.0.0.1:{port}", first_info_timeout: "200ms"}}'
        text = f'server_name: leaf\nleafnodes: {{reconnect: "50ms", remotes: [{remote}]}}'
        with RefjsSide(text) as leaf:
            assert leaf.logs(f'{FAILED} "127.0.0.1:{port}" (attempt 1): '), leaf.log
            asyncio.run(served(leaf))
            assert "Leafnode connection created" not in leaf.log


@pytest.mark.req("LEAF-CON-001")
@pytest.mark.parametrize("first", [True, False], ids=["handshake-first", "after-info"])
def test_leaf_rejects_a_hub_with_an_untrusted_certificate(tmp_path: Path, *, first: bool) -> None:
    """The hub's certificate must come from an authority that the remote names."""
    server, others = Authority(tmp_path).server(), Authority(tmp_path, "others")
    how = f"handshake_first: {str(first).lower()}"
    pair = f'cert_file: "{server.cert_file}", key_file: "{server.key_file}"'
    trust = f'ca_file: "{others.ca_file}"'
    with RefjsSide(f'server_name: hub\nleafnodes: {{listen: "127.0.0.1:-1", tls: {{{pair}, {how}}}}}') as hub:
        remote = f'{{url: "nats-leaf://u:secret@127.0.0.1:{hub.leaf_port}", tls: {{{trust}, {how}}}}}'
        with RefjsSide(f"server_name: leaf\nleafnodes: {{remotes: [{remote}]}}") as leaf:
            assert leaf.logs("x509: certificate signed by unknown authority"), leaf.log
            assert "Leafnode connection created for account" not in leaf.log
