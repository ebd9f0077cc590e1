"""The reference judges what a stream's leader does with each log entry (P17)."""

from __future__ import annotations

from itertools import product

import pytest

from refjs.core.types.units import SECOND
from refjs.testing.virtual import VirtualServer
from sim.checkers.online.replica_audit import Auditor
from sim.checkers.reference.judge import ReferenceJudge
from sim.histories.history import History
from sim.histories.records import EntriesJudged, Unequal
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import run
from sim.world.disk import SimDisk
from sim.world.world import World
from tests.core.replica.test_damage import request
from tools.mutants.patch import Patch, apply_mutants, mutant_from_patch

pytestmark = pytest.mark.req("STR-RET-005")


class Judged:
    """A server with the interest stream ``S`` and the consumer ``c``, which the reference judges."""

    def __init__(self, ack_policy: str = "explicit") -> None:
        self.server, self.history, world = VirtualServer(), History(), World(0)
        self.client = self.server.connect()
        self.client.send(b'CONNECT {"verbose":false}\r\nSUB i 1\r\n')
        ReferenceJudge(Auditor(self.history), SimDisk(world, world.stream("disk"))).watch(self.server.broker)
        config = {"name": "S", "subjects": ["s.*"], "retention": "interest", "max_msgs": 3, "discard": "new"}
        request(self.server, b"$JS.API.STREAM.CREATE.S", config)
        self.add_consumer("c", ack_policy=ack_policy, ack_wait=SECOND)
        self.published = [request(self.server, subject, "m") for subject in (b"s.a", b"s.a", b"s.b", b"s.b")]

    def add_consumer(self, name: str, **config: object) -> None:
        """Create a durable consumer."""
        body = {"stream_name": "S", "config": {"durable_name": name, **config}}
        assert "error" not in request(self.server, b"$JS.API.CONSUMER.CREATE.S." + name.encode(), body)

    def pull(self, batch: int) -> None:
        """Let ``c`` deliver messages."""
        self.client.send(b"PUB $JS.API.CONSUMER.MSG.NEXT.S.c i 1\r\n%d\r\n" % batch)

    def answer(self, seq: int, consumer_seq: int, kind: bytes = b"+ACK") -> None:
        """Respond to a delivery of ``c``."""
        self.client.send(b"PUB $JS.ACK.S.c.1.%d.%d.0.0 %d\r\n%b\r\n" % (seq, consumer_seq, len(kind), kind))

    def list_differences(self) -> list[str]:
        """Return the fields that have differed from the reference."""
        return [each.field for each in self.history.of(Unequal)]


def work() -> list[str]:
    """Publish, refuse, deliver, delay, redeliver and retain messages, and return the fields that differed."""
    judged = Judged()
    judged.add_consumer("late", ack_policy="explicit", deliver_policy="last_per_subject", filter_subject="s.*")
    judged.pull(3)
    judged.answer(2, 2)
    judged.answer(1, 1, b'-NAK {"delay":5000000000}')
    judged.server.advance(SECOND // 2)
    judged.answer(3, 3, b"+WPI")
    judged.server.advance(2 * SECOND)
    judged.pull(1)
    return judged.list_differences()


def test_correct_server_agrees_with_the_reference() -> None:
    """The work of the next test raises no alarm without a planted bug."""
    assert work() == []


@pytest.mark.parametrize(
    ("function", "sound", "faulty", "field"),
    [
        ("Consumer.awaits", "seq in self.first", "False", "messages that AcknowledgeEach removed"),
        ("Consumer._deliver", "self.deliveries[seq] = count", "pass", "delivery counts of c after Deliver"),
        ("Consumer._deliver", "count, self.num_pending)", "count, 0)", "result of Deliver"),
        ("Consumer._put_off", "entry.timestamp + entry.delay", "entry.timestamp", "ack deadlines of c after Nak"),
        ("Consumer._extend", "entry.timestamp + self", "self.timestamp + self", "ack deadlines of c after InProgress"),
    ],
)
def test_consumer_bug_that_all_replicas_share_is_found(function: str, sound: str, faulty: str, field: str) -> None:
    """The first bug drops a message of an interest stream that a ``last_per_subject`` consumer still needs."""
    patch = Patch(module="refjs.core.consumer.consumer", function=function, sound=sound, faulty=faulty)
    with apply_mutants(mutant_from_patch(patch)):
        assert field in work()


def test_refusal_of_a_publish_that_has_room_is_found() -> None:
    """A client sees only an error, and nothing is lost."""
    faulty = "return Refused(table.STREAM_SEALED) if len(self.store) == 2 else None"
    patch = Patch(module="refjs.core.stream.stream", function="Stream.check_room", insert=faulty)
    with apply_mutants(mutant_from_patch(patch)):
        assert "result of Publish" in Judged().list_differences()


@pytest.mark.parametrize("delivered", [1, 2, 3])
def test_acks_from_before_a_reset_raise_no_false_alarm_under_ack_all(delivered: int) -> None:
    """Such an ack can pair any stream sequence with any consumer sequence."""
    for stale, is_first in product(product((1, 2, 3), repeat=2), (True, False)):
        judged = Judged("all")
        judged.pull(3)
        request(judged.server, b"$JS.API.CONSUMER.RESET.S.c", {"seq": 4 - delivered})
        judged.pull(delivered)
        for seq, consumer_seq in [stale, (4 - delivered, 1)][:: 1 if is_first else -1]:
            judged.answer(seq, consumer_seq)
        assert judged.list_differences() == []


@pytest.mark.long
@pytest.mark.parametrize("scenario", ["configurations", "retention", "standalone"])
def test_reference_judges_nearly_every_entry_of_a_run(scenario: str) -> None:
    """The model needs no entry for its start, apart from the one that creates the stream."""
    done = run(scenario_named(scenario), 3)
    totals = list(done.history.of(EntriesJudged))

    assert done.result.kind == "ok"
    assert sum(each.judged for each in totals) > 0.9 * sum(each.entries for each in totals)
