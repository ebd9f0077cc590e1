"""For the same raw bytes, refjs and nats-server return the same bytes and close the same connections."""

import re
from collections.abc import Iterator
from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.conform.connections.inprocess import EPOCH, BrokerLink
from refjs.core.broker.broker import Broker
from refjs.core.engine.options import BrokerOptions
from refjs.testing.peer import RealServer
from tests.differential.wire_lines import CASES, PING, QUIET, conversations
from tests.support.raw_exchange import Answer, exchange

_CONN: Final = "client"


def ours(data: bytes) -> Answer:
    """Return what a refjs broker answers after INFO."""
    link = BrokerLink(Broker(BrokerOptions(jetstream=False), now=EPOCH, seed=1))
    link.open(_CONN)
    assert link.arrivals(link.now() + 1) != []
    link.send(_CONN, data)
    answer = Answer(b"", closed=False)
    for arrival in link.arrivals(link.now() + 1):
        answer = Answer(answer.data + (arrival.data or b""), closed=arrival.data is None)
    return answer


def in_plain_decimals(data: bytes) -> bytes:
    """Remove leading zeros from sizes. refjs sends plain decimals, whereas nats-server repeats ``02`` unchanged."""
    return re.sub(rb"(MSG [^\r\n]* )0+(?=\d)", rb"\1", re.sub(rb"(MSG [^\r\n]* )0+(?=\d+ )", rb"\1", data))


@pytest.fixture(scope="module")
def address() -> Iterator[tuple[str, int]]:
    """The address of nats-server."""
    with RealServer(jetstream=False) as server:
        yield server.host, server.port


@pytest.mark.peer
@pytest.mark.parametrize("cases", CASES)
def test_raw_protocol_lines_get_the_same_bytes_back(address: tuple[str, int], cases: list[bytes]) -> None:
    """For each byte string, both servers send the same bytes and agree on closing the connection."""
    different = []
    for case in cases:
        expected = ours(case)
        found = exchange(address, case, expected)
        if (in_plain_decimals(found.data), found.closed) != expected:
            different.append((case[:120], "real", found.data[:200], found.closed, "ours", expected))
    assert different == []


@pytest.mark.peer
@pytest.mark.req("PRO-OPS-001", "PRO-OPS-002", "PRO-OPS-011")
@given(conversation=conversations, quiet=st.booleans())
def test_random_protocol_conversations_get_the_same_bytes_back(
    address: tuple[str, int], conversation: bytes, *, quiet: bool
) -> None:
    """In a random conversation, both servers send the same bytes and close at the same point."""
    sent = (QUIET if quiet else b"") + conversation + PING
    expected = ours(sent)
    found = exchange(address, sent, expected)
    assert (in_plain_decimals(found.data), found.closed) == expected
