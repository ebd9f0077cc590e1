"""With the default options, a standalone server reports a change only after a background fsync has covered it."""

import json
from typing import final

import pytest

from refjs.core.broker.broker import Broker
from refjs.core.engine.events import DiskFailed, DiskSynced, Effect, Event, ReadingChanged, Stopping, SyncDisk
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.rng import Rng
from refjs.core.wire import client as wire
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.support.driver import EPOCH, Driver
from refjs.testing.virtual import VirtualServer
from sim.world.disk import Fate, SimDisk
from sim.world.world import World
from tests.support.message_loops import ENDLESS_PULL, LOOPS
from tests.support.virtual_api import ask, connect

pytestmark = pytest.mark.req("STR-SEQ-004", "CFG-JS-002")


@final
class SlowServer(Driver[Broker, str]):
    """A server with one client, whose fsyncs complete only when the test says so."""

    def __init__(self) -> None:
        self.disk = SimDisk(World(1), Rng(1))
        super().__init__(Broker(BrokerOptions(), now=EPOCH, seed=1, disk=self.disk), EPOCH)
        self.tickets: list[int] = []
        self.pauses: list[bool] = []
        self._parser, self._messages = ClientParser(), list[MsgReceived]()
        self.conn = self.next_conn()
        self.accept("client")
        self.feed(self.conn, wire.connect(b'{"verbose":false,"headers":true}') + wire.sub(b"to.*", b"1"))

    def _step_broker(self, event: Event) -> list[Effect]:
        effects = super()._step_broker(event)
        self.pauses += [each.is_paused for each in effects if isinstance(each, ReadingChanged)]
        self.tickets += [each.ticket for each in effects if isinstance(each, SyncDisk)]
        return [each for each in effects if not isinstance(each, SyncDisk)]

    def _deliver_to_client(self, client: str, data: bytes) -> None:
        self._messages += [each for each in self._parser.feed(data) if isinstance(each, MsgReceived)]

    def take(self) -> list[MsgReceived]:
        messages, self._messages = self._messages, []
        return messages

    def take_subjects(self) -> list[bytes]:
        return [each.subject for each in self.take()]

    def publish(self, subject: str, reply: str = "", body: bytes = b"x") -> None:
        self.feed(self.conn, wire.pub(subject.encode(), body, reply.encode()))

    def finish_fsyncs(self) -> None:
        while self.tickets:
            self.disk.sync_now()
            self.turn(DiskSynced(self.tickets.pop(0)))

    def create(self, endpoint: str, **body: object) -> None:
        self.publish(f"$JS.API.{endpoint}", "to.api", json.dumps(body).encode())
        self.finish_fsyncs()
        assert b'"error"' not in self.take()[0].payload

    def count_stored(self, stream: str) -> int:
        assert self.broker.jetstream is not None
        return len(self.broker.jetstream.streams["$G"].hosts[stream].replica.stream.store)


@pytest.fixture
def server() -> SlowServer:
    """Return a server with the file stream ``S`` and its pull consumer ``C``."""
    server = SlowServer()
    server.create("STREAM.CREATE.S", name="S", subjects=["s"])
    server.create("CONSUMER.CREATE.S.C", stream_name="S", config={"durable_name": "C", "ack_policy": "explicit"})
    return server


@pytest.mark.parametrize(
    ("subject", "body"),
    [
        ("s", b"x"),
        ("$JS.API.STREAM.CREATE.T", b'{"name":"T"}'),
        ("$JS.API.STREAM.UPDATE.S", b'{"name":"S","subjects":["s","t"]}'),
        ("$JS.API.STREAM.PURGE.S", b""),
        ("$JS.API.STREAM.DELETE.S", b""),
        ("$JS.API.CONSUMER.CREATE.S.D", b'{"stream_name":"S","config":{"durable_name":"D"}}'),
        ("$JS.API.CONSUMER.DELETE.S.C", b""),
    ],
)
def test_change_is_answered_only_after_its_fsync(server: SlowServer, subject: str, body: bytes) -> None:
    """Neither a publish nor an API request that changes something is answered before the fsync."""
    server.publish(subject, "to.answer", body)
    assert server.take_subjects() == []
    server.finish_fsyncs()
    assert server.take_subjects() == [b"to.answer"]


def test_one_fsync_serves_all_publishes_that_arrive_during_another(server: SlowServer) -> None:
    """A running fsync does not cover later publishes, and the next one covers all of them."""
    for number in range(50):
        server.publish("s", f"to.{number}")
    server.turn(DiskSynced(server.tickets.pop()))
    assert (server.take_subjects(), len(server.tickets)) == ([b"to.0"], 1)
    server.turn(DiskSynced(server.tickets.pop()))
    assert (server.take_subjects(), server.tickets) == ([b"to.%d" % number for number in range(1, 50)], [])


def test_unsynced_message_is_not_reported_in_a_later_turn(server: SlowServer) -> None:
    """The ack of a duplicate, a get and a delivery wait for the fsync of the message that they report."""
    block = b"NATS/1.0\r\nNats-Msg-Id: 1\r\n\r\n"
    for reply in (b"to.first", b"to.duplicate"):
        server.feed(server.conn, b"HPUB s %b %d %d\r\n%b\r\n" % (reply, len(block), len(block), block))
    server.publish("$JS.API.STREAM.MSG.GET.S", "to.get", b'{"seq":1}')
    server.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", "to.pull", b"")
    assert server.take_subjects() == []
    server.finish_fsyncs()
    assert server.take_subjects() == [b"to.first", b"to.duplicate", b"to.get", b"s"]


def test_confirmation_of_an_ack_waits_but_the_next_delivery_does_not(server: SlowServer) -> None:
    """A consumer's next message does not depend on its previous ack."""
    server.publish("s")
    server.publish("s")
    server.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", "to.pull", b"")
    server.finish_fsyncs()
    server.publish(server.take()[0].reply.decode(), "to.confirmation", b"+ACK")
    server.publish("$JS.API.CONSUMER.MSG.NEXT.S.C", "to.pull", b"")
    assert server.take_subjects() == [b"s"]
    server.finish_fsyncs()
    assert server.take_subjects() == [b"to.confirmation"]


@pytest.mark.parametrize("config", [{"storage": "memory"}, {"persist_mode": "async"}])
def test_messages_that_promise_nothing_durable_do_not_wait(server: SlowServer, config: dict[str, str]) -> None:
    """Core NATS and the acks of memory and async streams overtake an ack that waits for an fsync."""
    server.create("STREAM.CREATE.T", name="T", subjects=["t"], **config)
    server.publish("s", "to.durable")
    server.publish("t", "to.volatile")
    server.publish("to.core")
    assert server.take_subjects() == [b"to.volatile", b"to.core"]


def test_mirror_copies_only_durable_messages(server: SlowServer) -> None:
    """A power failure could otherwise leave the mirror with a message whose sequence the origin uses again."""
    server.create("STREAM.CREATE.M", name="M", mirror={"name": "S"})
    server.advance_to(server.now + 10**9)
    server.finish_fsyncs()
    server.publish("s")
    assert server.count_stored("M") == 0
    server.finish_fsyncs()
    assert server.count_stored("M") == 1


def test_failed_fsync_sends_no_ack(server: SlowServer) -> None:
    """The waiting acks are dropped, and core NATS continues on the same connection."""
    server.publish("s", "to.ack")
    server.turn(DiskFailed("input/output error"))
    server.publish("to.core")
    server.turn(Stopping())
    assert server.take_subjects() == [b"to.core"]


def test_shutdown_syncs_and_sends_the_waiting_acks(server: SlowServer) -> None:
    """No ``DiskSynced`` event follows ``Stopping``."""
    server.publish("s", "to.ack")
    server.turn(Stopping())
    assert server.take_subjects() == [b"to.ack"]
    server.disk.fail_power(Fate.LOST)
    server.replace_broker(Broker(BrokerOptions(), now=server.now, seed=2, disk=server.disk))
    assert server.count_stored("S") == 1


@pytest.mark.req("PRO-DLV-010")
@pytest.mark.parametrize("name", ["sources", "pull"])
def test_message_loop_pauses_although_each_hop_has_its_own_turn(name: str) -> None:
    """A loop gets no new budget from an fsync, so it ends its run even if every fsync completes at once."""
    client = connect(VirtualServer(disk=SimDisk(World(1), Rng(1))))
    for endpoint, body in LOOPS[name].requests:
        assert "error" not in ask(client, endpoint, body)
    for consumer in LOOPS[name].pulled:
        client.send(wire.pub(f"$JS.API.CONSUMER.MSG.NEXT.S.{consumer}".encode(), ENDLESS_PULL, b"s.a"))
    client.send(wire.pub(b"s.a", b"x"))
    assert ask(client, "STREAM.DELETE.S")["success"]


def test_publisher_is_paused_while_the_disk_lags(server: SlowServer) -> None:
    """The embedder is told to stop reading during a slow fsync, and to read again after the next one."""
    for _ in range(4):
        server.publish("s", body=bytes(1 << 20))
    assert server.pauses == []
    for _ in range(4):
        server.publish("s", body=bytes(1 << 20))
    assert server.pauses == [True]
    server.finish_fsyncs()
    assert server.pauses == [True, False]


def test_consumer_that_no_restart_keeps_is_created_at_once(server: SlowServer) -> None:
    """Ordered consumers and key-value watchers have ``mem_storage``, and need no fsync."""
    server.publish("$JS.API.CONSUMER.CREATE.S.D", "to.answer", b'{"stream_name":"S","config":{"mem_storage":true}}')
    assert b'"error"' not in server.take()[0].payload
