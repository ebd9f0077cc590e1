"""The reference judges what a stream's leader does with each log entry and each request."""

from itertools import product
from typing import Final

import pytest
from msgspec.structs import replace

from refjs.core.types.units import SECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import VirtualServer
from sim.checkers.online.replica_audit import Auditor
from sim.checkers.reference import judge
from sim.checkers.reference.judge import ReferenceJudge
from sim.checkers.verdict import Verdict
from sim.histories.history import History
from sim.histories.records import EntriesJudged, Unequal
from sim.plans.actions import AddConsumer, AddStream, Inspect, Publish, Work
from sim.plans.plan import Plan
from sim.scenarios.registry import scenario_named
from sim.scenarios.scenario import generate_plan, run
from sim.world.disk import SimDisk
from sim.world.setup import Setup
from sim.world.world import World
from tests.core.replica.api_requests import request
from tools.mutants.patch import Patch, apply_mutants, mutant_from_patch

pytestmark = pytest.mark.req("STR-RET-005")


class Judged:
    """A server with the interest stream ``S`` and the consumer ``c``, which the reference judges."""

    def __init__(self, ack_policy: str = "explicit") -> None:
        self.server, self.history, world = VirtualServer(), History(), World(0)
        self.client = self.server.connect()
        self.client.send(b'CONNECT {"verbose":false,"headers":true}\r\nSUB i 1\r\n')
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


_BATCH: Final = [(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"1"), (b"Nats-Batch-Commit", b"1")]
_STREAM: Final = {"name": "T", "subjects": ["t.*"], "allow_atomic": True, "allow_direct": True, "max_msg_size": 99}


def ask_for_everything() -> list[str]:
    """Send requests that must succeed and requests that must fail, and return the fields that differed."""
    judged = Judged()
    judged.pull(2)
    judged.add_consumer("new", ack_policy="explicit", deliver_policy="new")
    requests: list[tuple[str, object]] = [
        ("STREAM.CREATE.T", _STREAM),
        ("STREAM.CREATE.U", _STREAM | {"name": "U"}),
        ("STREAM.UPDATE.T", _STREAM | {"duplicate_window": SECOND}),
        ("STREAM.UPDATE.T", _STREAM | {"storage": "memory"}),
        ("CONSUMER.CREATE.T.d", {"stream_name": "T", "config": {"durable_name": "d", "max_deliver": 2}}),
        ("CONSUMER.CREATE.T.e", {"stream_name": "T", "config": {"durable_name": "e", "opt_start_seq": 2}}),
        *(("CONSUMER.INFO.S." + name, {}) for name in ("c", "missing")),
        *(("STREAM.MSG.GET.S", {"seq": seq}) for seq in (2, 9)),
        ("CONSUMER.RESET.S.new", {"seq": 1}),
        ("STREAM.INFO.S", {}),
        ("STREAM.PURGE.S", {"keep": 2}),
    ]
    for subject, body in requests:
        request(judged.server, b"$JS.API." + subject.encode(), body)
    for number, pairs in enumerate([_BATCH, _BATCH[:1], [(b"Nats-Msg-Id", b"a")], [(b"Nats-Msg-Id", b"a")]]):
        judged.client.send(wire.hpub(b"t.a", headers.build(b"", pairs), b"m", b"reply.%d" % number))
        judged.server.advance(2 * SECOND)
    judged.client.send(wire.pub(b"t.a", bytes(100), b"large") + wire.pub(b"$JS.API.DIRECT.GET.T.t.a", b"", b"get"))
    return judged.list_differences()


def test_correct_responses_and_refusals_raise_no_alarm() -> None:
    """The requests of the next test raise no alarm without a planted bug."""
    assert ask_for_everything() == []


_REFUSE: Final = "return request.reply_with_error(table.CLUSTER_NOT_AVAIL)"


@pytest.mark.parametrize(
    ("module", "function", "change", "field"),
    [
        ("jetstream.api.stream_api", "StreamApi.purge", _REFUSE, "refusal of $JS.API.STREAM.PURGE.S"),
        ("jetstream.api.stream_api", "StreamApi.get_message", _REFUSE, "refusal of $JS.API.STREAM.MSG.GET.S"),
        (
            *("jetstream.api.stream_api", "StreamApi._check_update_limits_and_moves"),
            *("return table.STREAM_SUBJECT_OVERLAP", "refusal of $JS.API.STREAM.UPDATE.T"),
        ),
        (
            *("jetstream.api.stream_api", "StreamApi._check_can_create_stream"),
            *("if config.allow_atomic: return table.MAXIMUM_STREAMS_LIMIT", "refusal of $JS.API.STREAM.CREATE.T"),
        ),
        (
            *("jetstream.api.consumer_api", "ConsumerApi._is_at_consumer_limit"),
            *("return config.max_deliver == 2", "refusal of $JS.API.CONSUMER.CREATE.T.d"),
        ),
        (
            *("jetstream.streams.admission", "check_file_message_size"),
            *("return table.STREAM_SEALED if b'Msg-Id' in message.body else None", "refusal of t.a"),
        ),
        ("jetstream.streams.batch_entries", "make_batch_entry", "return ApiError(400, 10003, '')", "refusal of t.a"),
        ("stream.stream", "Stream.state", ("messages=len(store)", "messages=0"), "stream info field messages"),
        (
            *("jetstream.consumers.consumer_info", "follower_consumer_info"),
            *(("len(consumer.pending)", "0"), "consumer info field num_ack_pending of c"),
        ),
        (
            *("jetstream.consumers.consumer_host", "ConsumerHost.info"),
            *(("consumer.num_pending", "0"), "num_pending sent in the info of c"),
        ),
        (
            *("jetstream.consumers.consumer_host", "ConsumerHost._build_message"),
            *(("delivery.pending", "0"), "num_pending sent in a delivery of c"),
        ),
        ("replica.start_position", "find_start", "config = ConsumerConfig()", "start of consumer new"),
        ("jetstream.streams.direct_get", "DirectGet._answer_with", "message = self._stream.store.get(1)", "get of t.a"),
        ("stream.duplicate_window", "DuplicateWindow.find", "return 1", "result of Publish"),
    ],
)
def test_wrong_response_is_found(module: str, function: str, change: str | tuple[str, str], field: str) -> None:
    """``change`` is a first line for the function, or a text and its replacement. No refusal here reaches the log."""
    where = Patch(module=f"refjs.core.{module}", function=function)
    if isinstance(change, str):
        patch = replace(where, insert=change)
    else:
        patch = replace(where, sound=change[0], faulty=change[1])
    with apply_mutants(mutant_from_patch(patch)):
        assert [each for each in ask_for_everything() if each.startswith(field)]


def test_message_that_an_interest_stream_keeps_without_a_consumer_is_found() -> None:
    """The client gets the same ack in both cases."""
    patch = Patch(module="refjs.core.stream.stream", function="Stream.publish", insert="wanted = True")
    with apply_mutants(mutant_from_patch(patch)):
        judged = Judged()
        request(judged.server, b"$JS.API.CONSUMER.DELETE.S.c", {})
        request(judged.server, b"s.a", "m")
    assert "result of Publish" in judged.list_differences()


def test_refusal_of_a_counter_total_above_max_bytes_raises_no_alarm() -> None:
    """The increment fits into the stream, but the message with the total does not."""
    judged = Judged()
    config = {"name": "T", "subjects": ["t"], "allow_msg_counter": True, "max_bytes": 65}
    request(judged.server, b"$JS.API.STREAM.CREATE.T", config)
    judged.client.receive()
    judged.client.send(wire.hpub(b"t", headers.build(b"", [(b"Nats-Incr", b"1")]), b"", b"i"))

    assert b"10054" in judged.client.receive()
    assert judged.list_differences() == []


def judge_plan(plan: Plan) -> Verdict:
    """Return the verdict of P17 on a plan of ``fuzz``."""
    return next(each for each in run(scenario_named("fuzz"), 1, plan).result.verdicts if each.property_id == "P17")


@pytest.mark.parametrize("servers", [1, 3])
def test_message_dropped_before_a_last_per_subject_consumer_gets_it_is_found_in_a_run(servers: int) -> None:
    """Another consumer acknowledges the message, before the client of the ``last_per_subject`` consumer arrives."""
    clients = (
        *(AddStream(1_200, replicas=servers, config={"retention": "interest"}), AddConsumer(1_200), Inspect(0, "i1")),
        Publish(0, "p1", 3, subject="orders.a"),
        AddConsumer(3_000, consumer="d", config={"deliver_policy": "last_per_subject", "filter_subject": "orders.*"}),
        *(Work(4_000, "q1"), Work(5_000, "q2", consumer="d")),
    )
    plan = Plan(6_000, 9_000, (), clients, Setup(servers=servers, quicker=8))
    assert judge_plan(plan).ok

    patch = Patch("refjs.core.consumer.consumer", "seq in self.first", "False", function="Consumer.awaits")
    with apply_mutants(mutant_from_patch(patch)):
        assert "after Acknowledge in $G/ORDERS" in judge_plan(plan).findings[0]


def test_fuzz_often_starts_a_last_per_subject_consumer_late_on_an_interest_stream() -> None:
    """A consumer that is created together with its stream has no backlog to lose."""
    count = 0
    for seed in range(200):
        clients = generate_plan(scenario_named("fuzz"), seed).clients or ()
        since = {a.stream: a.at_ms for a in clients if isinstance(a, AddStream) and "interest" in a.config.values()}
        late = [a for a in clients if isinstance(a, AddConsumer) and a.at_ms > since.get(a.stream, a.at_ms)]
        count += any("last_per_subject" in each.config.values() for each in late)
    assert count >= 4


def test_entries_of_a_stream_that_is_too_large_are_reported_as_not_judged(monkeypatch: pytest.MonkeyPatch) -> None:
    """The verdict names the stream and the reason."""
    plan = Plan(3_000, 5_000, (), (AddStream(0, replicas=1), Publish(0, "p1", 10)), Setup(servers=1))
    assert judge_plan(plan).note == ""

    monkeypatch.setattr(judge, "MESSAGES_MAX", 3)
    assert judge_plan(plan).note == "not judged: 6 entries of ORDERS (more than 3 messages)"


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
    """The model needs no entry for its start."""
    done = run(scenario_named(scenario), 3)
    totals = list(done.history.of(EntriesJudged))

    assert done.result.kind == "ok"
    assert sum(each.judged for each in totals) > 0.9 * sum(each.entries for each in totals)
