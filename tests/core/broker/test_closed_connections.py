"""The server keeps little more of a closed connection than the monitoring endpoints show."""

import gc
import json
import tracemalloc

import pytest

from refjs.core.engine.options import BrokerOptions
from refjs.testing.virtual import VirtualServer

_CONNECT = (
    b'CONNECT {"verbose":false,"name":"client %d","lang":"python3","version":"2.9.0","user":"u","pass":"secret"}\r\n'
)


def _visit(server: VirtualServer, number: int, subscriptions: int) -> None:
    """Connect a client, subscribe and disconnect."""
    client = server.connect()
    client.send(_CONNECT % number)
    client.send(b"".join([b"SUB orders.%d.item.%d %d\r\n" % (number, n, n) for n in range(subscriptions)]))
    client.receive()
    client.close()


def _bytes_each(subscriptions: int, *, visits: int = 100) -> int:
    """Return the memory that the server retains for each closed connection, in bytes."""
    server = VirtualServer(BrokerOptions(jetstream=False))
    for number in range(10):
        _visit(server, number, subscriptions)
    gc.collect()
    tracemalloc.start()
    before, _ = tracemalloc.get_traced_memory()
    for number in range(100, 100 + visits):
        _visit(server, number, subscriptions)
    gc.collect()
    after, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    return (after - before) // visits


@pytest.mark.req("EVT-MON-010")
@pytest.mark.long
def test_closed_connection_retains_bounded_memory() -> None:
    """A closed connection retains under 800 bytes, plus 40 bytes for each of at most 64 subscriptions."""
    bare = _bytes_each(0)

    assert bare < 800
    assert _bytes_each(64) < bare + 64 * 40
    assert _bytes_each(128) < bare + 64 * 40


@pytest.mark.req("EVT-MON-010")
def test_closed_connection_record_references_no_live_objects() -> None:
    """The record of a closed connection does not keep the client's account alive."""
    server = VirtualServer(BrokerOptions(jetstream=False))
    _visit(server, 1, 3)
    gone = server.broker.clients.closed.list_oldest_first()[0]
    reachable = [getattr(gone, name) for name in dir(gone) if not name.startswith("__")]

    assert {type(value).__module__ for value in reachable} <= {"builtins", "refjs.core.account.connection_kind"}


@pytest.mark.req("EVT-MON-010")
def test_connz_lists_subscriptions_of_a_closed_connection() -> None:
    """Each subscription's subject, queue, ID, message count and limit are shown as they were at the close."""
    server = VirtualServer()
    client = server.connect()
    client.send(
        b'CONNECT {"verbose":false}\r\nSUB a.* workers x1\r\nUNSUB x1 7\r\nSUB caf\xc3\xa9 2\r\nPUB a.b 0\r\n\r\n'
    )
    client.close()
    answer = server.broker.page("connz", {"state": "closed", "subs": "detail"}, server.now)
    assert answer is not None
    shown = json.loads(answer.text)["connections"][0]["subscriptions_list_detail"]
    position = {"account": "$G", "account_tag": "$G", "cid": client.conn}

    assert shown == [
        {**position, "subject": "a.*", "qgroup": "workers", "sid": "x1", "msgs": 1, "max": 7},
        {**position, "subject": "caf\u00e9", "sid": "2", "msgs": 0},
    ]
