"""A hub is unaffected by a leaf node that sends garbage."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.leafnode_net import End, Net

# fmt: off
WORDS = (
    b"LS+ a\r\n", b"LS- a\r\n", b"LS+ a q 3\r\n", b"LS+ a q 0\r\n", b"LS+ > w 99\r\n", b"LS- a q\r\n", b"LS+ a..b\r\n",
    b"LMSG a 1\r\nx\r\n", b"LMSG a + r q w 1\r\nx\r\n", b"LMSG a $JS.ACK.a@b 0\r\n\r\n",
    b"LMSG $JS.API.INFO r 0\r\n\r\n",
    b"HMSG a 12 13\r\nNATS/1.0\r\n\r\nx\r\n", b"HMSG a 1 1\r\nx\r\n", b"LMSG  1\r\n", b"PING\r\n", b"PONG\r\n",
    b"CONNECT {}\r\n",
    b'CONNECT {"name":"x","remote_account":"A"}\r\n', b'INFO {"connect_info":true}\r\n', b"INFO {\r\n",
    b"-ERR 'Loop detected for leafnode account=x'\r\n", b"+OK\r\n", b"LS+ $LDS.x\r\n", b"LMSG a.* 0\r\n\r\n",
)
# fmt: on


@pytest.mark.req("LEAF-OPS-001", "LEAF-OPS-004")
@given(st.booleans(), st.lists(st.one_of(st.sampled_from(WORDS), st.binary(max_size=8)), max_size=12))
def test_garbage_from_a_leaf_does_not_affect_hub_clients(domain: bool, noise: list[bytes]) -> None:  # noqa: FBT001 (drawn)
    """Whatever a leaf sends after CONNECT, the hub's clients still exchange messages and its invariants hold."""
    net = Net()
    hub = net.server("hub", "hub" if domain else "")
    here, there = hub.client(b"SUB mine 1"), hub.client()
    unknown = End(net.server("nobody"), hub.new_conn())
    net.attach(unknown, hub)
    for piece in (b"CONNECT {}\r\n", *noise):
        net.wire.append((unknown, piece))
        net.settle()
    here.take()
    there.send(b"PUB mine 1", b"x")
    assert here.take() == b"MSG mine 1 1\r\nx\r\n"
    hub.broker.check_invariants()
    if unknown.other is not None:
        net.lose(unknown.other)
    assert hub.broker.leafnodes.links == {}
    assert all(subscription.link is None for subscription in hub.broker.accounts.default.subscriptions())
