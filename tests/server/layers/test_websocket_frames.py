"""The WebSocket layer delivers valid frames however they are split, and survives invalid ones."""

import asyncio
import random
import tracemalloc
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.configuration.options import WebSocketConfig
from refjs.core.account.connection_kind import Cookies
from refjs.server.layers.transport import Upper
from refjs.server.layers.websocket_frames import Frames
from refjs.server.layers.websocket_layer import WebSocketLayer
from refjs.server.log.logs import Log
from tests.support.layer_ends import Listener, Wire
from tests.support.websocket_bytes import BINARY, CLOSE, DEFLATE, PING, TEXT, close, deflate, frame, frames, request

pytestmark = pytest.mark.req("CFG-WS-003")


@st.composite
def messages(draw: st.DrawFn) -> tuple[bytes, bytes]:
    """A stream of bytes, and frames that carry it: text or binary, fragmented, compressed and mixed with pings."""
    stream, sent = b"", b""
    for body in draw(st.lists(st.binary(max_size=300), max_size=6)):
        stream += body
        packed = draw(st.booleans())
        payload = deflate(body) if packed else body
        cuts = [0, *sorted(draw(st.lists(st.integers(0, len(payload)), max_size=3))), len(payload)]
        opcode = draw(st.sampled_from((TEXT, BINARY)))
        for index, (start, end) in enumerate(pairwise(cuts)):
            first, last = index == 0, index == len(cuts) - 2
            reserved = 0x40 if packed and first else 0
            sent += frame(opcode if first else 0, payload[start:end], final=last, reserved=reserved)
            if draw(st.booleans()):
                sent += frame(PING, b"x")
    return stream, sent


@given(messages(), st.lists(st.integers(0, 3000), max_size=8))
def test_data_survives_any_framing_compression_and_chunking(message: tuple[bytes, bytes], cuts: list[int]) -> None:
    """However a stream is framed, compressed and cut into reads, it arrives as it was, and every ping is answered."""
    stream, sent = message
    edges = [0, *sorted(min(cut, len(sent)) for cut in cuts), len(sent)]
    taken = Frames(compressed=True, max_payload=lambda: 1 << 20)
    received = [taken.decode_received_bytes(sent[start:end]) for start, end in pairwise(edges)]
    assert not any(each.ended for each in received)
    assert b"".join(each.data for each in received) == stream
    assert b"".join(each.answer for each in received) == b"\x8a\x01x" * sent.count(frame(PING, b"x"))


@given(st.binary(max_size=2000), st.booleans())
def test_outgoing_frame_is_compressed_only_if_negotiated(body: bytes, compressed: bool) -> None:  # noqa: FBT001 (Hypothesis passes it)
    """An outgoing frame carries the given payload, and is compressed only if compression was negotiated."""
    ((first, payload),) = frames(Frames(compressed=compressed, max_payload=lambda: 1 << 20).encode_message(body))
    assert payload == body
    assert first == (0xC2 if compressed and len(body) > 64 else 0x82)


@pytest.mark.parametrize("compressed", [False, True])
def test_large_output_is_split_into_messages_that_clients_accept(compressed: bool) -> None:  # noqa: FBT001 (pytest passes it)
    """nats.go closes the connection if a frame with a 64-bit length exceeds eight times ``max_payload``."""
    body = random.Random(1).randbytes(200_000)
    encoded = Frames(compressed=compressed, max_payload=lambda: 1 << 20).encode_message(body, lambda: 1024)
    sent = frames(encoded)
    assert b"".join(payload for _, payload in sent) == body
    assert {first for first, _ in sent} == {0xC2 if compressed else 0x82}
    assert max(len(payload) for _, payload in sent) < 65_000


def noise() -> st.SearchStrategy[bytes]:
    """Bytes that partly resemble valid frames."""
    piece = st.one_of(
        st.binary(max_size=40),
        st.builds(
            lambda opcode, body, final, bits, masked: frame(opcode, body, masked=masked, final=final, reserved=bits),
            st.sampled_from((0, TEXT, BINARY, CLOSE, PING, 3, 11)),
            st.one_of(st.binary(max_size=130), st.binary(max_size=50).map(deflate)),
            st.booleans(),
            st.sampled_from((0, 0x40, 0x20, 0x70)),
            st.sampled_from((True, True, True, False)),
        ),
        st.integers(0, 0xFFFF).map(close),
    )
    return st.lists(piece, max_size=12).map(b"".join)


@given(
    st.one_of(st.just(request(Sec_WebSocket_Extensions=DEFLATE)), st.just(request()), st.binary(max_size=200)), noise()
)
def test_arbitrary_handshake_and_frames_raise_no_exception(head: bytes, sent: bytes) -> None:
    """Arbitrary bytes in place of the HTTP request and the frames at most close the connection, and never raise."""

    async def play() -> None:
        listener, wire = Listener(), Wire()

        def welcome(*, leaf: bool, cookies: Cookies | None) -> Upper | None:
            return None if leaf or cookies is None else listener

        config = WebSocketConfig(compression=True, user_cookie="u")
        log = Log("/dev/null")
        layer = WebSocketLayer(config, welcome, log, set(), lambda: 1 << 20)
        layer.arrived(wire)
        for part in (head, *(sent[start : start + 50] for start in range(0, len(sent), 50))):
            if not wire.closed:
                layer.data_received(part)
        layer.connection_lost(None)
        log.close()
        assert not listener.reason or wire.closed

    asyncio.run(play())


def test_decompression_bomb_is_limited_to_max_payload() -> None:
    """A few bytes that inflate to many cost no more memory than ``max_payload``."""
    bomb = frame(BINARY, deflate(bytes(1 << 24)), reserved=0x40)
    taken = Frames(compressed=True, max_payload=lambda: 1 << 10)
    tracemalloc.start()
    try:
        received = taken.decode_received_bytes(bomb)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert (received.data, received.fault) == (b"", "maximum payload exceeded")
    assert peak < 1 << 20
