"""``VirtualServer`` responds like a real server, and its clock advances only on request."""

import json

from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.units import MINUTE, SECOND
from refjs.testing.virtual import EPOCH, VirtualClient, VirtualServer

CONNECT = b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\n'


def ask(client: VirtualClient, subject: str, value: object) -> dict[str, object]:
    """Send a JetStream request and return its answer."""
    body = json.dumps(value).encode()
    client.send(b"SUB in 9\r\nPUB $JS.API.%b in %d\r\n%b\r\nUNSUB 9\r\n" % (subject.encode(), len(body), body))
    answer: dict[str, object] = json.loads(client.receive().partition(b"\r\n")[2])
    return answer


def joined(server: VirtualServer) -> VirtualClient:
    """Return a client that has completed its handshake."""
    client = server.connect()
    client.send(CONNECT)
    client.receive()
    return client


def test_new_connection_gets_info_and_ping_gets_pong() -> None:
    """A new connection receives INFO, and a PING is answered with a PONG."""
    client = VirtualServer(BrokerOptions(server_name="one")).connect()
    info = client.receive()
    assert info.startswith(b'INFO {"server_id":')
    assert b'"server_name":"one"' in info
    client.send(CONNECT + b"PI")
    client.send(b"NG\r\n")
    assert client.receive().startswith(b"PONG\r\n")


def test_published_message_reaches_a_subscriber_once() -> None:
    """A message from one client arrives exactly once at another."""
    server = VirtualServer()
    alice, bob = joined(server), joined(server)
    bob.send(b"SUB news.* 1\r\n")
    alice.send(b"PUB news.today 2\r\nhi\r\n")
    assert bob.receive() == b"MSG news.today 1 2\r\nhi\r\n"
    assert bob.receive() == b""


def test_protocol_violation_closes_only_that_client() -> None:
    """A client that violates the protocol gets an error and is closed. Other clients are unaffected."""
    server = VirtualServer()
    good, bad = joined(server), joined(server)
    bad.send(b"NONSENSE\r\n")
    assert bad.receive() == b"-ERR 'Unknown Protocol Operation'\r\n"
    assert bad.closed
    assert bad.close_reason
    bad.send(b"PING\r\n")
    assert bad.receive() == b""
    good.send(b"PING\r\n")
    assert good.receive().startswith(b"PONG\r\n")


def test_messages_expire_only_as_the_clock_is_advanced() -> None:
    """A message stays until the clock passes its maximum age, and is then removed."""
    server = VirtualServer()
    client = joined(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "storage": "memory", "max_age": 10 * SECOND})
    client.send(b"PUB s 1\r\nx\r\n")

    def stored() -> object:
        state = ask(client, "STREAM.INFO.S", {})["state"]
        assert isinstance(state, dict)
        return state["messages"]

    server.advance(9 * SECOND)
    assert stored() == 1
    server.advance(2 * SECOND)
    assert stored() == 0
    assert server.now == EPOCH + 11 * SECOND


def test_client_that_ignores_pings_is_closed() -> None:
    """A client that answers no PING is closed within ten intervals."""
    server = VirtualServer(BrokerOptions(ping_interval=MINUTE, ping_max=2))
    client = joined(server)
    server.advance(10 * MINUTE)
    assert client.receive().count(b"PING\r\n") >= 1
    assert client.closed


def test_the_same_seed_gives_the_same_bytes() -> None:
    """Two servers with the same seed and input give the same output. Another seed gives different output."""

    def run(seed: int) -> bytes:
        server = VirtualServer(seed=seed)
        client = joined(server)
        said = [json.dumps(ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "storage": "memory"}))]
        said += [
            json.dumps(ask(client, "CONSUMER.CREATE.S", {"stream_name": "S", "config": {"ack_policy": "explicit"}}))
        ]
        return "".join(said).encode()

    assert run(1) == run(1)
    assert run(1) != run(2)


def test_restart_closes_clients_and_keeps_file_streams() -> None:
    """After a restart, clients are disconnected and a file stream still has its messages."""
    server = VirtualServer(disk=MemoryDisk())
    client = joined(server)
    ask(client, "STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "storage": "file"})
    client.send(b"PUB s 1\r\nx\r\n")
    server.restart()
    assert client.closed
    state = ask(joined(server), "STREAM.INFO.S", {})["state"]
    assert isinstance(state, dict)
    assert state["messages"] == 1
