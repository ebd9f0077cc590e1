"""The TLS layer delivers a client's data however it is split, and safely refuses garbage."""

import asyncio
import ssl
from collections.abc import Iterator
from itertools import cycle
from pathlib import Path
from typing import final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.configuration.options import TlsConfig
from refjs.server.layers.tls import TlsSettings
from refjs.server.layers.tls_layer import TlsLayer, TlsStart
from tests.support.certificates import Authority
from tests.support.layer_ends import Listener, Wire

pytestmark = pytest.mark.req("PRO-AUT-012")

STARTS = st.sampled_from(TlsStart)
SIZES = st.lists(st.integers(1, 400), min_size=1, max_size=6)
GREETING = b"INFO {} \r\n"


class Site:
    """A server's TLS settings, and a client context that trusts them."""

    def __init__(self, directory: Path) -> None:
        authority = Authority(directory)
        pair = authority.server()
        self.settings = TlsSettings(TlsConfig(cert_file=str(pair.cert_file), key_file=str(pair.key_file)))
        self.context = ssl.create_default_context(cafile=authority.ca_file)


@pytest.fixture(scope="module", name="site")
def _site(tmp_path_factory: pytest.TempPathFactory) -> Site:
    return Site(tmp_path_factory.mktemp("certificates"))


@final
class Peer:
    """An in-memory TLS client."""

    def __init__(self, context: ssl.SSLContext) -> None:
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.session = context.wrap_bio(self.incoming, self.outgoing, server_hostname="localhost")

    def shake(self) -> bool:
        """Continue the handshake, and return whether it is complete."""
        try:
            self.session.do_handshake()
        except ssl.SSLWantReadError:
            return False
        return True

    def shake_or_fail(self) -> bool:
        """Continue the handshake, and return whether it has completed or failed."""
        try:
            return self.shake()
        except ssl.SSLError:
            return True

    def heard(self) -> bytes:
        """Return the received plaintext."""
        try:
            return self.session.read(1 << 16)
        except ssl.SSLWantReadError:
            return b""


def deliver(layer: TlsLayer, wire: Wire, peer: Peer, sizes: Iterator[int]) -> None:
    """Pass the client's output to the server in chunks, and the server's output back to the client."""
    data = peer.outgoing.read()
    while data and not wire.closed:
        size = next(sizes)
        layer.data_received(data[:size])
        data = data[size:]
    peer.incoming.write(wire.written)
    wire.written = b""


@given(STARTS, SIZES, st.lists(st.binary(min_size=1, max_size=500), max_size=4))
def test_handshake_and_data_survive_any_chunking(
    site: Site, start: TlsStart, sizes: list[int], said: list[bytes]
) -> None:
    """However records are split into reads, the handshake succeeds and each side receives the other's data."""

    async def play() -> None:
        listener, wire, peer = Listener(), Wire(), Peer(site.context)
        layer, pieces = TlsLayer(listener, site.settings, start), cycle(sizes)
        layer.connection_made(wire)  # type: ignore[arg-type] # a transport by what it can do
        first = start is TlsStart.FIRST
        assert wire.written == (b"" if first else GREETING)
        wire.written = b""
        while not peer.shake():
            deliver(layer, wire, peer, pieces)
        for each in said:
            peer.session.write(each)
        deliver(layer, wire, peer, pieces)
        assert listener.heard == b"".join(said)
        assert listener.tls is not None
        layer.write(b"answer")
        peer.incoming.write(wire.written)
        assert peer.heard() == (GREETING if first else b"answer")
        layer.close()
        layer.connection_lost(None)

    asyncio.run(play())


@given(STARTS, st.lists(st.binary(max_size=60), max_size=6), st.booleans(), st.integers(0, 2000))
def test_garbage_leaks_no_plaintext(site: Site, start: TlsStart, noise: list[bytes], begun: bool, place: int) -> None:  # noqa: FBT001 (Hypothesis)
    """Garbage before, during or after the handshake at most closes the connection, and no plaintext is sent."""

    async def play() -> None:
        listener, wire, peer = Listener(), Wire(), Peer(site.context)
        layer = TlsLayer(listener, site.settings, start)
        layer.connection_made(wire)  # type: ignore[arg-type] # a transport by what it can do
        wire.written = b""
        while begun and not peer.shake_or_fail() and not wire.closed:
            hello = bytearray(peer.outgoing.read())
            if place < len(hello):
                hello[place] ^= 0x55
            layer.data_received(bytes(hello))
            peer.incoming.write(wire.written)
            wire.written = b""
            if not hello:
                break
        for part in noise:
            if part and not wire.closed:
                layer.data_received(part)
        layer.write(b"secret")
        if listener.tls is not None:
            assert b"secret" not in wire.written
        layer.connection_lost(None)

    asyncio.run(play())
