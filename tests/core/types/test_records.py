"""Records that the garbage collector does not track once the core is compiled (``tools/compiler/reuse.py``)."""

import gc
from types import FunctionType, ModuleType

from refjs.support.core_build import COMPILED
from refjs.testing.virtual import VirtualServer
from tools.compiler.reuse import RECORDS

STREAM = b'{"name":"S","subjects":["s.*"],"storage":"%b"}'
CONSUMER = b'{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}'


def busy_server(storage: bytes) -> VirtualServer:
    """A server with messages, deliveries that wait for acks, and a request that waits for messages."""
    server = VirtualServer()
    client = server.connect()
    client.send(b'CONNECT {"verbose":false,"headers":true}\r\nSUB in.* 1\r\n')
    for subject, body in (
        (b"$JS.API.STREAM.CREATE.S", STREAM % storage),
        (b"$JS.API.CONSUMER.CREATE.S.C", CONSUMER),
        *[(b"s.%d" % (number % 2), b"x") for number in range(10)],
        (b"$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch":20}'),
    ):
        client.send(b"PUB %b in.box %d\r\n%b\r\n" % (subject, len(body), body))
    assert client.receive().count(b"$JS.ACK.S.C.") == 10
    return server


def records() -> list[object]:
    """Return all records that the garbage collector tracks."""
    return [each for each in gc.get_objects() if type(each).__module__ in RECORDS and "__slots__" in vars(type(each))]


def leads_to_itself(record: object) -> bool:
    """Return whether ``record`` is reachable from its own referents."""
    seen: set[int] = set()
    ahead = gc.get_referents(record)
    while ahead:
        each = ahead.pop()
        if each is record:
            return True
        if id(each) not in seen and not isinstance(each, type | ModuleType):
            seen.add(id(each))
            ahead += each.__closure__ or () if isinstance(each, FunctionType) else gc.get_referents(each)
    return False


def test_no_record_is_part_of_a_reference_cycle() -> None:
    """A server's records of messages, entries and events are in no reference cycle, which nothing would free."""
    gc.collect()  # Earlier tests may have left servers with clients still connected.
    servers = [busy_server(storage) for storage in (b"memory", b"file")]
    found = records()
    assert bool(found) != COMPILED
    assert [type(record).__name__ for record in found if leads_to_itself(record)] == []
    assert servers
