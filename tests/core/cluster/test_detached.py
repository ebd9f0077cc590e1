"""A cluster member that is started as a standalone server serves its single-replica streams, and rejoins with them."""

import json
from typing import Any

import pytest

from refjs.core.cluster.detached import DetachedMember
from refjs.core.engine.events import ConnectionOpened, DeadlineReached, Event, Received, Send
from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.cipher import NoKeys
from refjs.core.storage.disk import Disk, DiskError
from refjs.core.types.log_line import LogLine
from refjs.core.types.units import SECOND, ConnId, Nanos
from refjs.core.wire import client as wire
from refjs.core.wire.client import ClientParser, MsgReceived
from refjs.core.wire.parser import Parser
from tests.support.cluster_net import ClusterNet, cluster
from tests.support.failing_disk import FailingDisk

pytestmark = pytest.mark.req("CLU-REC-007")


class Alone:
    """A standalone server on a member's disk, with one client."""

    def __init__(self, disk: Disk, now: Nanos, name: str = "unnamed") -> None:
        self.now = now
        self.log: list[str] = []
        self.member = DetachedMember(BrokerOptions(server_name=name), disk=disk, keys=NoKeys(), now=now, seed=1)
        self._step(ConnectionOpened(ConnId(1), "127.0.0.1", 1))
        self._step(Received(ConnId(1), Parser().feed(wire.connect(b'{"verbose":false}') + wire.sub(b"r", b"1"))))

    def _step(self, event: Event) -> bytes:
        effects = self.member.step(event, self.now)
        self.log += [each.text for each in effects if isinstance(each, LogLine)]
        return b"".join(each.data for each in effects if isinstance(each, Send))

    def ask(self, subject: str, body: object = None) -> MsgReceived | None:
        payload = b"" if body is None else json.dumps(body).encode()
        data = self._step(Received(ConnId(1), Parser().feed(wire.pub(subject.encode(), payload, b"r"))))
        data += self._step(DeadlineReached())
        return next((each for each in ClientParser().feed(data) if isinstance(each, MsgReceived)), None)

    def json(self, subject: str, body: object = None) -> Any:  # noqa: ANN401 - JSON
        answer = self.ask(subject, body)
        return None if answer is None else json.loads(answer.payload)


def _filled(compact_entries: int = 10_000) -> tuple[ClusterNet, str]:
    """Return a cluster with the streams ONE and THREE, and the stopped server that holds ONE."""
    net = cluster(compact_entries=compact_entries)
    client = net.connect("n1")
    for name, replicas in (("THREE", 3), ("ONE", 1)):
        created = client.api(f"STREAM.CREATE.{name}", {"name": name, "subjects": [name], "num_replicas": replicas})
    client.api("STREAM.UPDATE.ONE", {"name": "ONE", "subjects": ["ONE", "more"]})
    client.api(
        "CONSUMER.CREATE.ONE.C",
        {"stream_name": "ONE", "config": {"name": "C", "durable_name": "C", "ack_policy": "explicit"}},
    )
    for number in range(5):
        assert client.store("ONE", b"%d" % number)["seq"] == number + 1
    holder: str = created["cluster"]["leader"]
    net.kill(holder)
    return net, holder


@pytest.mark.parametrize("compact_entries", [10_000, 2])
def test_changes_made_in_standalone_mode_survive_rejoining(compact_entries: int) -> None:
    """Publishes and acknowledgements survive a restart and the return, whether or not the logs were compacted."""
    net, holder = _filled(compact_entries)
    alone = Alone(net.disks[holder], net.now)
    assert alone.json("$JS.API.STREAM.NAMES")["streams"] == ["ONE"]
    assert alone.json("$JS.API.STREAM.NAMES", {"subject": "more"})["streams"] == ["ONE"]
    assert "JetStream streams that are not served in standalone mode: '$G > THREE'" in alone.log
    assert alone.ask("THREE") is None
    assert alone.json("more", "alone")["seq"] == 6
    delivery = alone.ask("$JS.API.CONSUMER.MSG.NEXT.ONE.C", 1)
    assert delivery is not None
    assert alone.ask(delivery.reply.decode()) is not None
    alone.member.broker.check_invariants()
    assert Alone(net.disks[holder], net.now).json("ONE", "again")["seq"] == 7
    net.start(holder)
    net.run(10 * SECOND)
    client = net.connect(holder)
    assert client.store("ONE")["seq"] == 8
    assert client.store("THREE")["seq"] == 1
    assert client.api("CONSUMER.INFO.ONE.C")["ack_floor"]["stream_seq"] == 1
    assert client.api("STREAM.UPDATE.ONE", {"name": "ONE", "max_msgs": 3})["state"]["messages"] == 3


def test_standalone_member_cannot_change_cluster_metadata() -> None:
    """A stream of the cluster cannot be updated or deleted. New streams are stored apart from the cluster's."""
    net, holder = _filled()
    alone = Alone(net.disks[holder], net.now)
    config = {"name": "ONE", "subjects": ["ONE", "more"]}
    assert alone.json("$JS.API.STREAM.CREATE.ONE", config)["state"]["messages"] == 5
    assert alone.json("$JS.API.STREAM.UPDATE.ONE", {**config, "max_msgs": 1})["error"]["err_code"] == 10069
    assert alone.json("$JS.API.STREAM.DELETE.ONE")["error"]["err_code"] == 10050
    assert "error" not in alone.json("$JS.API.STREAM.CREATE.NEW", {"name": "NEW"})
    assert alone.json("NEW")["seq"] == 1
    jetstream = alone.member.broker.jetstream
    assert jetstream is not None
    assert b"ONE" not in jetstream.snapshot()
    again = Alone(net.disks[holder], net.now)
    assert [again.json(name)["seq"] for name in ("NEW", "ONE")] == [2, 6]


def test_a_moved_stream_is_served_by_its_new_server() -> None:
    """After a scale-down, only the remaining server serves the stream. It needs its name to recognize the stream."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    client.store("S")
    client.api("STREAM.UPDATE.S", {"name": "S", "num_replicas": 1})
    net.run(5 * SECOND)
    holder = client.api("STREAM.INFO.S")["cluster"]["leader"]
    acks = {name: Alone(net.disks[name].fork(), net.now, name).json("S") for name in net.names}
    assert {name: ack["seq"] for name, ack in acks.items() if ack} == {holder: 2}


def test_nothing_is_acknowledged_without_an_fsync() -> None:
    """If the fsync fails, the publish gets no acknowledgement and JetStream stops."""
    net, holder = _filled()
    disk = _FailingSync(net.disks[holder])
    alone = Alone(disk, net.now)
    disk.fails = True
    assert alone.ask("ONE") is None
    assert any("JetStream cannot write" in line for line in alone.log)


class _FailingSync(FailingDisk):
    fails = False

    def sync_now(self) -> None:
        if self.fails:
            raise DiskError("sync: input/output error")
