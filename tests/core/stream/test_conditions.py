"""Publish conditions are read correctly from the headers, however those are formatted."""

from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.stream.publish_headers import parse_publish_conditions
from refjs.core.wire import headers

NAMES: Final = st.sampled_from(
    [b"Nats-Msg-Id", b"Nats-Msg-Idea", b"Nats-Msg-Id ", b" Nats-Msg-Id", b"Nats-Rollup", b"Nats-Expected-Stream", b"X"]
)
LINES: Final = st.lists(
    st.tuples(NAMES, st.sampled_from([b":", b": ", b":  ", b" : ", b""]), st.text(" :aB\t", max_size=4)), max_size=4
)


@pytest.mark.req("STR-PUB-005")
@given(LINES, st.sampled_from([b"\r\n\r\n", b"\r\n", b""]))
def test_publish_conditions_match_the_parsed_headers(lines: list[tuple[bytes, bytes, str]], end: bytes) -> None:
    """The first of several equal headers counts, names are case-sensitive, and leading spaces are dropped."""
    block = b"NATS/1.0" + b"".join([b"\r\n" + name + colon + value.encode() for name, colon, value in lines]) + end
    conditions = parse_publish_conditions(block)
    assert (conditions is not None) == (b"\r\nNats-" in block)
    if conditions is not None:
        assert conditions.msg_id == (headers.get(block, b"Nats-Msg-Id") or b"")
        assert conditions.expected_stream == (headers.get(block, b"Nats-Expected-Stream") or b"")
        assert conditions.rollup == (headers.get(block, b"Nats-Rollup") or b"").lower()
