"""Reading well-formed and malformed header blocks, and building new ones."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.wire import headers

LINE = b"NATS/1.0\r\n"
names = st.text("ABCdef-", min_size=1, max_size=6).map(str.encode)
values = st.text("abc :=.", max_size=8).map(lambda text: text.lstrip(" ").encode())
pair_lists = st.lists(st.tuples(names, values), max_size=5)


@pytest.mark.req("STR-PUB-005")
@pytest.mark.parametrize(
    ("block", "value"),
    [
        (LINE + b"Id: a\r\n\r\n", b"a"),
        (LINE + b"Id:a\r\n\r\n", b"a"),
        (LINE + b"Id:   a  \r\n\r\n", b"a  "),
        (LINE + b"Id:\ta\r\n\r\n", b"\ta"),
        (LINE + b"Id:\r\nId: b\r\n\r\n", b""),
        (LINE + b"Id: a\r\nId: b\r\n\r\n", b"a"),
        (LINE + b"X: Id: a\r\nId: b\r\n\r\n", b"b"),
        (LINE + b"XId: a\r\nId-X: c\r\nId: b\r\n\r\n", b"b"),
        (LINE + b"\r\nId: a\r\n\r\n", b"a"),
        (LINE + b"Id: a", b"a"),
        (LINE + b"Id: a\r", b"a\r"),
        (LINE + b"Id: a\n\n", b"a\n\n"),
        (b"x\r\nId: a\r\n\r\n", b"a"),
        (LINE + b"Id", None),
        (LINE + b"id: a\r\n\r\n", None),
        (LINE + b" Id: a\r\n\r\n", None),
        (LINE + b"Id : a\r\n\r\n", None),
        (b"Id: a\r\n\r\n", None),
        (b"NATS/1.0\nId: a\r\n\r\n", None),
        (b"", None),
    ],
)
def test_header_lookup_matches_nats_server(block: bytes, value: bytes | None) -> None:
    """As in nats-server, a header is CRLF, the name, a colon and the value up to the next CRLF."""
    assert headers.get(block, b"Id") == value
    assert headers.has_header(block, b"Id") == (value is not None)


@pytest.mark.req("PRO-DLV-007")
@given(pair_lists)
def test_built_headers_round_trip_through_parse(pairs: list[tuple[bytes, bytes]]) -> None:
    """Parsing a built block gives the pairs back, in order and with repetitions, and ``get`` finds the first."""
    block = headers.build(b"", pairs)
    assert headers.parse(block) == pairs
    assert headers.with_headers(headers.build(b"", pairs[:2]), pairs[2:]) == block
    for name, _ in pairs:
        assert headers.get(block, name) == next(value for other, value in pairs if other == name)


@given(pair_lists, names)
def test_without_removes_every_header_with_the_name(pairs: list[tuple[bytes, bytes]], name: bytes) -> None:
    """Removing a name leaves the other headers unchanged. Removing the last header leaves no block."""
    left = [(other, value) for other, value in pairs if other != name]
    shorter = headers.without_headers(headers.build(b"", pairs), [name])
    assert shorter == (headers.build(b"", left) if left or not pairs else b"")


@given(st.lists(st.sampled_from([b"\r\n", b"A:", b"B:", b"x", b"\n", LINE]), max_size=8).map(b"".join))
def test_without_removes_the_header_from_malformed_blocks(block: bytes) -> None:
    """A removed header cannot be found afterwards, whatever bytes the publisher sent."""
    assert headers.get(headers.without_headers(block, [b"A"]), b"A") is None


@pytest.mark.req("PRO-DLV-007", "PRO-DLV-008")
@pytest.mark.parametrize("status", [b"", b"503", b"100 Idle Heartbeat"])
def test_status_line_round_trips(status: bytes) -> None:
    """A block has the status that it was built with."""
    assert headers.status_text(headers.build(status, [(b"A", b"b")])) == status
    assert headers.get(headers.build(status, [(b"A", b"b")]), b"A") == b"b"


def test_bare_status_is_encoded_as_in_nats_server() -> None:
    """A bare status is its line and an empty line, as in nats-server's responses to pull requests."""
    assert headers.build(b"404 No Messages", []) == b"NATS/1.0 404 No Messages\r\n\r\n"
    assert headers.with_headers(b"", [(b"A", b"b")]) == b"NATS/1.0\r\nA: b\r\n\r\n"


@pytest.mark.req("STR-PUB-004")
@pytest.mark.parametrize(
    ("block", "stored"),
    [
        (b"NATS/1.0 503\r\n\r\n", b""),
        (b"NATS/1.0 \r\n\r\n", b""),
        (b"NATS/1.0\r\n\r\n", b"NATS/1.0\r\n\r\n"),
        (b"NATS/1.0  \r\nA: b\r\n\r\n", b"NATS/1.0\r\nA: b\r\n\r\n"),
        (b"NATS/1.0503\r\nA: b\r\n\r\n", b"NATS/1.0\r\nA: b\r\n\r\n"),
        (b"nats/1.0 503\r\nA: b\r\n\r\n", b"nats/1.0 503\r\nA: b\r\n\r\n"),
    ],
)
def test_without_status_strips_the_status_line(block: bytes, stored: bytes) -> None:
    """The first line is reduced to the version. A block with nothing else becomes empty."""
    assert headers.without_status(block) == stored
