"""When a client with very many subscriptions disconnects, removing them does not block other clients."""

from refjs.core.engine.options import BrokerOptions
from refjs.testing.virtual import VirtualServer

COUNT = 5000


def test_many_subscriptions_are_removed_over_several_turns() -> None:
    """Each turn removes some subscriptions until none remain, and other clients are served in between."""
    server = VirtualServer(BrokerOptions(jetstream=False))
    server.finishes_work = False
    before = len(server.broker.accounts.default)
    client, other = server.connect(), server.connect()
    for each in (client, other):
        each.send(b'CONNECT {"verbose":false}\r\n')
    client.send(b"".join(b"SUB many.%d %d\r\n" % (number, number) for number in range(COUNT)))
    client.close()
    left = [len(server.broker.accounts.default) - before]
    while left[-1]:
        assert server.broker.next_deadline() == server.now
        other.receive()
        other.send(b"PUB many.%d 1\r\n!\r\nPING\r\n" % (COUNT // 2))
        assert other.receive() == b"PONG\r\n"
        left.append(len(server.broker.accounts.default) - before)
    assert left == [3000, 1000, 0]
    (gone,) = server.broker.clients.closed.list_oldest_first()
    assert gone.num_subs == COUNT


def test_few_subscriptions_are_removed_on_disconnect() -> None:
    """A client's few subscriptions are all removed in the turn in which it disconnects."""
    server = VirtualServer(BrokerOptions(jetstream=False))
    server.finishes_work = False
    before = len(server.broker.accounts.default)
    client = server.connect()
    client.send(b'CONNECT {"verbose":false}\r\nSUB a 1\r\nSUB b 2\r\n')
    client.close()
    assert len(server.broker.accounts.default) == before
