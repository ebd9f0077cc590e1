"""No power failure loses, duplicates or reverts acknowledged data, on a standalone server or in a group."""

import json
import re
from dataclasses import replace
from functools import partial
from typing import Final, final

import pytest

from refjs.core.engine.options import BrokerOptions
from refjs.core.raft.config import RaftRules
from refjs.core.types.rng import Rng
from refjs.testing.virtual import VirtualServer
from sim.checkers.verdict import Kind
from sim.deployments.jetstream_cluster import JetStreamCluster
from sim.deployments.standalone_server import StandaloneServer
from sim.histories.records import Completed, Delivered, FloorSeen, Mark, Marked, Outcome
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import Deploy, run
from sim.search.campaigns.runner import campaign
from sim.world.disk import Fate, SimDisk
from sim.world.world import World
from tests.support.failing_disk import FailingDisk

_ACK: Final = re.compile(rb'"seq":(\d+)')
FATES: Final = tuple(Fate)


class PowerFailure(Exception):  # noqa: N818 - the name says what happened
    """The power has failed, so the server stops at once."""


@final
class Life:
    """One server that goes through several power failures, and everything that it has acknowledged."""

    def __init__(self, seed: int, options: BrokerOptions) -> None:
        self.rng = Rng(seed)
        self.platter = SimDisk(World(seed), self.rng.split())
        self.disk = FailingDisk(self.platter, PowerFailure())
        self.options = options
        self.acknowledged: dict[int, bytes] = {}
        self.erased: set[int] = set()
        self.sent = 0

    def run(self, failures: int) -> None:
        self._start(create=True)
        for _ in range(failures):
            self.disk.left = self.rng.below(40)
            try:
                server = self._start()
                while self.disk.left >= 0:
                    self._publish(server)
            except PowerFailure:
                self.disk.left = -1
                self.platter.fail_power(FATES[self.rng.below(len(FATES))])
            self._judge()

    def _start(self, *, create: bool = False) -> VirtualServer:
        server = VirtualServer(self.options, disk=self.disk)
        if create:
            self._ask(server, b"$JS.API.STREAM.CREATE.S", json.dumps({"name": "S", "subjects": ["s"]}).encode())
            self.disk.sync_now()
        return server

    def _ask(self, server: VirtualServer, subject: bytes, body: bytes) -> bytes:
        client = server.connect()
        client.receive()
        client.send(b'CONNECT {"verbose":false}\r\nSUB i 1\r\nPUB %b i %d\r\n%b\r\n' % (subject, len(body), body))
        answer = client.receive()
        client.close()
        return answer

    def _publish(self, server: VirtualServer) -> None:
        """Publish a few messages in one turn, and sometimes erase one, which may write a checkpoint."""
        client = server.connect()
        client.receive()
        bodies = [b"body %d" % (self.sent + number) for number in range(1 + self.rng.below(4))]
        self.sent += len(bodies)
        frames = [b"PUB s i.%b %d\r\n%b\r\n" % (body.split()[1], len(body), body) for body in bodies]
        client.send(b'CONNECT {"verbose":false}\r\nSUB i.* 1\r\n' + b"".join(frames))
        seqs = [int(seq) for seq in _ACK.findall(client.receive())]
        client.close()
        assert len(seqs) == len(bodies)
        assert not self.acknowledged.keys() & set(seqs), "a sequence was given twice"
        self.acknowledged.update(zip(seqs, bodies, strict=True))
        if self.rng.below(4) == 0:
            to_remove = seqs[0]
            self.erased.add(to_remove)
            self._ask(server, b"$JS.API.STREAM.MSG.DELETE.S", b'{"seq":%d}' % to_remove)

    def _judge(self) -> None:
        server = VirtualServer(self.options, disk=self.disk)
        jetstream = server.broker.jetstream
        assert jetstream is not None
        store = jetstream.streams["$G"].hosts["S"].replica.stream.store
        jetstream.check_invariants()
        held = {message.seq: message.body for message in store.messages() if message.seq not in self.erased}
        for seq, body in self.acknowledged.items():
            found = held.get(seq)
            assert seq in self.erased or found == body, f"message {seq} was acknowledged and is {found!r}"


def live(seeds: int, options: BrokerOptions) -> None:
    """Run one server for each seed, each with a few power failures."""
    for seed in range(seeds):
        Life(seed, options).run(4)


@pytest.mark.req("CFG-JS-002", "STR-SEQ-004")
@pytest.mark.parametrize("seeds", [25, pytest.param(500, marks=pytest.mark.slow)])
@pytest.mark.long
def test_acked_messages_survive_power_failures_by_default(seeds: int) -> None:
    """With the default options, a power failure at any write, torn or not, loses no acknowledged message."""
    live(seeds, BrokerOptions())


def test_periodic_fsync_loses_acked_messages_on_power_failure() -> None:
    """The same runs lose messages with nats-server's default, which shows that the check can fail."""
    with pytest.raises(AssertionError, match="was acknowledged and is"):
        live(60, BrokerOptions(sync_always=False))


@pytest.mark.req("CFG-JS-002", "STR-SEQ-001", "STR-DUP-001", "CON-ACK-002", "CLU-PUB-001", "CLU-REC-001")
@pytest.mark.parametrize("seeds", [6, pytest.param(500, marks=pytest.mark.slow)])
@pytest.mark.parametrize("name", ["standalone", "power_cuts"])
@pytest.mark.long
def test_power_cut_scenarios_violate_no_property(name: str, seeds: int) -> None:
    """Power fails during writes. No acknowledged message is lost or duplicated, and no ack floor decreases."""
    bad = [(row.seed, row.finding) for row in campaign(name, range(seeds), jobs=1) if row.kind is not Kind.OK]

    assert bad == []


@pytest.mark.parametrize("name", ["standalone", "power_cuts"])
@pytest.mark.long
def test_power_cuts_interrupt_writes_and_cause_retries(name: str) -> None:
    """In these runs, power fails with writes in flight, while messages are acknowledged, delivered and retried."""
    histories = [run(SCENARIOS[name], seed).history for seed in range(4)]
    failures = [mark for each in histories for mark in each.of(Marked) if mark.mark is Mark.POWER_FAILED]
    completed = [each for history in histories for each in history.of(Completed)]

    assert len(failures) >= 8
    assert any(not mark.detail.startswith("0 ") for mark in failures)
    assert any(each.outcome is Outcome.OK and each.attempts > 1 for each in completed)
    assert any(each.duplicate for each in completed)
    assert any(each.delivery > 1 for history in histories for each in history.of(Delivered))
    assert any(each.floor for history in histories for each in history.of(FloorSeen))


@pytest.mark.parametrize(
    ("name", "deploy", "found"),
    [
        ("standalone", partial(StandaloneServer, sync_always=False), "P3"),
        ("power_cuts", partial(JetStreamCluster, quicker=8, rules=RaftRules(ack_before_sync=True)), "R8"),
    ],
)
def test_power_cut_scenarios_detect_acks_before_sync(name: str, deploy: Deploy, found: str) -> None:
    """The checkers detect servers that acknowledge data before it is durable."""
    hasty = replace(SCENARIOS[name], deploy=deploy)
    violated = (v.property_id for seed in range(5) for v in run(hasty, seed).result.verdicts if not v.ok)

    assert found in violated
