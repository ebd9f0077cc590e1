"""The leaf node parser reads what the encoder writes, however it is split, and survives any other input."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.wire import encode, leaf
from refjs.core.wire.leaf import (
    ErrorGiven,
    InfoGiven,
    InterestBegan,
    InterestEnded,
    LeafMessage,
    LeafOperation,
    LeafParser,
)
from refjs.core.wire.leaf_info import LeafConnect, LeafInfo, SubjectList, parse_info, parse_leaf_connect
from refjs.core.wire.operations import Connect, Ignored, Ping, Pong, Violation
from tests.support.wire_ops import pieces

words = st.binary(min_size=1, max_size=8).map(lambda raw: bytes(byte for byte in raw if byte > 32) or b"x")
"""Subjects and queues that are not markers of the protocol itself."""

names = words.filter(lambda word: word not in {b"+", b"|"})
texts = st.text(st.characters(min_codepoint=48, max_codepoint=0x2FF), max_size=12)
subject_lists = st.builds(SubjectList, st.one_of(st.none(), st.lists(texts, min_size=1)), st.lists(texts))


def plain(operation: LeafOperation) -> tuple[object, ...]:
    """Return an operation as a tuple that compares by value."""
    match operation:
        case LeafMessage():
            address = (operation.subject, operation.reply, operation.queues)
            return ("LMSG", *address, operation.header_size, operation.body)
        case InterestBegan():
            return ("LS+", operation.subject, operation.queue, operation.weight)
        case InterestEnded():
            return ("LS-", operation.subject, operation.queue)
        case Connect():
            return ("CONNECT", operation.options)
        case InfoGiven():
            return ("INFO", operation.record)
        case ErrorGiven():
            return ("-ERR", operation.text)
        case Violation():
            return ("Violation", operation.text)
        case Ping() | Pong() | Ignored():
            return (type(operation).__name__,)


def fed(parts: list[bytes], max_payload: int = 1 << 20) -> list[tuple[object, ...]]:
    """Return what a fresh parser makes of ``parts``."""
    parser = LeafParser(max_payload)
    return [plain(operation) for part in parts for operation in parser.feed(part)]


@st.composite
def frames(draw: st.DrawFn) -> tuple[bytes, tuple[object, ...]]:
    """Return a frame of one server and what the other should see of it."""
    subject, queue = draw(names), draw(st.one_of(st.just(b""), names))
    kind = draw(st.sampled_from(["message", "began", "ended", "info", "err", "ping"]))
    if kind == "message":
        body = draw(st.binary(max_size=40))
        size = draw(st.integers(0, len(body)))
        reply, queues = draw(st.one_of(st.just(b""), names)), draw(st.lists(names, max_size=3))
        return leaf.message(subject, reply, queues, size, body), ("LMSG", subject, reply, queues, size, body)
    if kind == "began":
        weight = draw(st.integers(1, 9)) if queue else 1
        return leaf.encode_subscribe(subject, queue, weight), ("LS+", subject, queue, weight)
    if kind == "ended":
        return leaf.encode_unsubscribe(subject, queue), ("LS-", subject, queue)
    if kind == "info":
        return encode.info(b'{"a":1}'), ("INFO", b'{"a":1}')
    return (encode.PING, ("Ping",)) if kind == "ping" else (encode.err("Some Error"), ("-ERR", "Some Error"))


@pytest.mark.req("LEAF-OPS-001", "LEAF-OPS-002", "LEAF-OPS-003")
@given(st.lists(frames(), max_size=6), st.data())
def test_leaf_frames_round_trip_in_any_chunks(
    sent: list[tuple[bytes, tuple[object, ...]]], data: st.DataObject
) -> None:
    """Every frame is parsed back unchanged, however the bytes are split."""
    parts = data.draw(pieces(b"".join(frame for frame, _ in sent)))
    assert fed(parts) == [operation for _, operation in sent]


@pytest.mark.req("LEAF-OPS-005")
@given(
    st.one_of(
        st.binary(),
        st.lists(
            st.sampled_from(
                [
                    b"LS+ a",
                    b"LS- a q",
                    b"LMSG a 1",
                    b"LMSG a r 1",
                    b"LMSG a | 1",
                    b"HMSG a 2 3",
                    b"x",
                    b"\r\n",
                    b"\n",
                    b" ",
                    b"PING",
                ]
            )
        ).map(b"".join),
    ),
    st.data(),
)
def test_arbitrary_bytes_parse_the_same_in_any_chunks(whole: bytes, data: st.DataObject) -> None:
    """The result does not depend on how the bytes are split, and no operation follows a violation."""
    operations = fed([whole], max_payload=8)
    assert fed(data.draw(pieces(whole)), max_payload=8) == operations
    assert all(operation[0] != "Violation" for operation in operations[:-1])


@pytest.mark.req("LEAF-OPS-004", "LEAF-OPS-005")
@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (b"ls+ foo", ("LS+", b"foo", b"", 1)),
        (b"LS+ a b 0", ("LS+", b"a", b"b", 1)),
        (b"LS- foo q 1", ("LS-", b"foo", b"q")),
        (b"+OK", ("Ignored",)),
        (b"LS+", ("Violation", "Unknown Protocol Operation")),
        (b"LS+ a b", ("Violation", "")),
        (b"LS+ a b 1 2", ("Violation", "")),
        (b"LMSG foo", ("Violation", "")),
        (b"LMSG foo x", ("Violation", "")),
        (b"HMSG foo 30 20", ("Violation", "")),
        (b"LMSG foo a b 1", ("Violation", "")),
        (b"LMSG foo 1001", ("Violation", "Maximum Payload Violation")),
        (b"LMSG foo 1\r\nxyz", ("Violation", "Unknown Protocol Operation")),
        (b"LMSG foo + r 1\r\nx", ("LMSG", b"foo", b"r", [], 0, b"x")),
        (b"LMSG foo | 1\r\nx", ("LMSG", b"foo", b"", [], 0, b"x")),
        (b"MSG foo 1 1", ("Violation", "Unknown Protocol Operation")),
        (b"\x00\xff", ("Violation", "Unknown Protocol Operation")),
    ],
)
def test_unusual_lines_are_parsed_as_nats_server_parses_them(line: bytes, expected: tuple[object, ...]) -> None:
    """Each line is either accepted or closes the connection with the expected error text."""
    assert fed([line + b"\r\n"], max_payload=1000) == [expected]


@pytest.mark.req("LEAF-CON-001", "LEAF-CON-004")
@given(st.lists(texts, max_size=3), texts, texts, st.one_of(st.none(), subject_lists))
def test_leaf_info_round_trips(urls: list[str], name: str, account: str, imports: SubjectList | None) -> None:
    """A server parses the INFO that another server encodes."""
    said = LeafInfo("ID", name, "2.15.1")
    said.urls, said.account, said.imports = urls, account, imports
    heard = parse_info(said.encode())
    assert heard is not None
    assert (heard.server_name, heard.account, heard.urls) == (name, account, urls)
    expected = None if imports is None else (imports.allow, imports.deny)
    assert (None if heard.imports is None else (heard.imports.allow, heard.imports.deny)) == expected


@pytest.mark.req("LEAF-CON-002")
@given(texts, texts, st.lists(texts, max_size=3), st.sampled_from(["hub", "isolate"]))
def test_leaf_connect_round_trips(name: str, domain: str, deny: list[str], flag: str) -> None:
    """A server parses the CONNECT that a connecting server encodes."""
    said = LeafConnect()
    said.name, said.domain, said.deny_imports = name, domain, deny
    said.is_hub, said.isolate = flag == "hub", flag == "isolate"
    heard = parse_leaf_connect(said.encode())
    assert heard is not None
    assert (heard.name, heard.domain, heard.deny_imports) == (name, domain, deny)
    assert (heard.is_hub, heard.isolate) == (flag == "hub", flag == "isolate")


@given(st.binary(max_size=40))
def test_invalid_info_or_connect_parses_as_none(text: bytes) -> None:
    """Bytes that are not a JSON object are parsed as None, without an exception."""
    assert parse_info(text) is None or text.strip().startswith(b"{")
    assert parse_leaf_connect(text) is None or text.strip().startswith(b"{")
