"""The client's parser reads what the server's encoder writes."""

import operator

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.wire import client, encode
from tests.support.wire_ops import pieces

words = st.binary(min_size=1, max_size=8).map(lambda raw: bytes(byte for byte in raw if byte > 32) or b"x")
texts = st.text(st.characters(min_codepoint=32, max_codepoint=0x2FF), max_size=20)


def plain(event: client.ServerEvent) -> tuple[object, ...]:
    """Return an event as a tuple that compares by value."""
    match event:
        case client.MsgReceived():
            return ("MSG", event.subject, event.sid, event.reply, event.header_size, event.body)
        case client.InfoReceived():
            return ("INFO", event.json)
        case client.ErrReceived():
            return ("-ERR", event.text)
        case client.PingReceived() | client.PongReceived() | client.OkReceived():
            return (type(event).__name__,)


@st.composite
def frames(draw: st.DrawFn) -> tuple[bytes, tuple[object, ...]]:
    """Return a frame of the server and what the client should see of it."""
    kind = draw(st.sampled_from(["message", "info", "err", "ok", "ping", "pong"]))
    if kind == "message":
        subject, sid, reply = draw(words), draw(words), draw(st.one_of(st.just(b""), words))
        body = draw(st.binary(max_size=40))
        size = draw(st.integers(0, len(body)))
        return encode.message(subject, sid, reply, size, body), ("MSG", subject, sid, reply, size, body)
    if kind == "info":
        return encode.info(b'{"a":1}'), ("INFO", b'{"a":1}')
    if kind == "err":
        text = draw(texts)
        return encode.err(text), ("-ERR", text)
    return {
        "ok": (encode.OK, ("OkReceived",)),
        "ping": (encode.PING, ("PingReceived",)),
        "pong": (encode.PONG, ("PongReceived",)),
    }[kind]


@pytest.mark.req("PRO-OPS-007", "PRO-OPS-015", "PRO-INF-001")
@given(st.lists(frames(), max_size=6), st.data())
def test_client_parses_server_frames_in_any_chunks(
    sent: list[tuple[bytes, tuple[object, ...]]], data: st.DataObject
) -> None:
    """Every frame that the server encodes is parsed back unchanged, however the bytes are split."""
    parser = client.ClientParser()
    parts = data.draw(pieces(b"".join(frame for frame, _ in sent)))
    events = [plain(event) for part in parts for event in parser.feed(part)]
    assert events == [event for _, event in sent]


def read(parts: list[bytes]) -> list[tuple[object, ...]] | None:
    """Return the events of ``parts``, or None if they violate the protocol."""
    parser = client.ClientParser()
    try:
        return [plain(event) for part in parts for event in parser.feed(part)]
    except client.ProtocolError:
        return None


fragments = st.one_of(
    frames().map(operator.itemgetter(0)),
    st.sampled_from([b"MSG a 1 ", b"HMSG a 1 2 ", b"-ERR '", b"INFO ", b"3\r\n", b"18446744073709551616\r\n", b"\r\n"]),
    st.binary(max_size=8),
)


@given(st.lists(fragments, max_size=6).map(b"".join), st.data())
def test_arbitrary_bytes_parse_the_same_in_any_chunks(noise: bytes, data: st.DataObject) -> None:
    """Invalid bytes raise only ``ProtocolError`` and valid bytes give the same events, however they are split."""
    assert read(data.draw(pieces(noise))) == read([noise])
