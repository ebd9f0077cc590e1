"""For a client with very many subscriptions, adding and removing each one has a constant cost."""

import pytest

from refjs.testing.virtual import VirtualClient, VirtualServer
from tests.compiled_core import needs_interpreted_core
from tests.support.call_counts import count_calls

_FEW, _MANY = 200, 2000
_CLOSING_MAX, _SUBSCRIBING_MAX = 30, 75
"""The most function calls allowed for each subscription, which is 20% above the most expensive pattern."""


def _client(server: VirtualServer) -> VirtualClient:
    client = server.connect()
    client.send(b'CONNECT {"verbose":false}\r\n')
    client.receive()
    return client


def _cost(pattern: bytes, number: int) -> tuple[float, float]:
    """Return the calls per subscription to add ``number`` subscriptions of one client, and to remove them."""
    server = VirtualServer()
    others = _client(server)
    others.send(b"SUB a.* 1\r\nSUB > 2\r\n")
    client = _client(server)
    lines = b"".join([b"SUB %b %d\r\n" % (pattern.replace(b"N", b"%d" % n), n) for n in range(number)])
    begin = count_calls(lambda: client.send(lines))
    end = count_calls(client.close)
    return begin / number, end / number


@needs_interpreted_core
@pytest.mark.parametrize("pattern", [b"N", b"orders.N.item", b"same", b"x.N.*", b"N.>", b"*.N"])
def test_subscription_cost_does_not_grow_with_their_number(pattern: bytes) -> None:
    """The calls to add or remove a subscription are bounded, and grow by at most 5% with ten times as many."""
    begin_few, end_few = _cost(pattern, _FEW)
    begin_many, end_many = _cost(pattern, _MANY)

    assert begin_many <= begin_few * 1.05
    assert end_many <= end_few * 1.05
    assert begin_many < _SUBSCRIBING_MAX
    assert end_many < _CLOSING_MAX


def test_disconnect_keeps_other_clients_identical_subscriptions() -> None:
    """When a client with subscriptions of every kind disconnects, another client's identical ones still work."""
    server = VirtualServer()
    staying, leaving = _client(server), _client(server)
    lines = b"SUB a.b 1\r\nSUB a.* 2\r\nSUB a.> 3\r\nSUB a.b.c 4\r\nSUB a 5\r\nSUB a.b workers 6\r\n"
    staying.send(lines)
    leaving.send(lines + b"SUB a.b.c.d 7\r\nSUB b.* 8\r\n")
    leaving.close()
    staying.send(b"PUB a.b 0\r\n\r\nPUB a.b.c 0\r\n\r\nPUB a 0\r\n\r\nPUB b.x 0\r\n\r\n")
    received = [line.split()[1:3] for line in staying.receive().split(b"\r\n") if line.startswith(b"MSG")]

    assert sorted(received) == sorted(
        [[b"a.b", sid] for sid in (b"1", b"2", b"3", b"6")] + [[b"a.b.c", b"3"], [b"a.b.c", b"4"], [b"a", b"5"]]
    )
