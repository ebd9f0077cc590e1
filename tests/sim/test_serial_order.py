"""The results of a stream's requests have a serial order, however many turns a purge, an expiry or a limit takes."""

import json
from collections.abc import Callable, Iterator
from dataclasses import replace
from random import Random
from typing import Any, Final

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.broker.broker import Broker
from refjs.core.cluster.groups.read_lease import ReadLease
from refjs.core.cluster.node import Node
from refjs.core.cluster.routes.events import PeerLost
from refjs.core.engine.events import SecurityChanged
from refjs.core.engine.options import BrokerOptions
from refjs.core.jetstream.api import leader_info
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.jetstream.streams.stream_pause import StreamPause
from refjs.core.jetstream.waiting_requests import WaitingRequests
from refjs.core.replica.entries import Adopt, BeginRemoval, DeleteConsumer, GroupEntry, LongRemoval, ReleaseForConsumer
from refjs.core.stream.entries import Purge as PurgeEntry
from refjs.core.stream.entries import PurgeRange, TrimRange
from refjs.core.types.plain import encode_config
from refjs.core.types.units import MILLISECOND, SECOND, ServerId
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import VirtualClient, VirtualServer
from sim import SCENARIOS, run
from sim.checkers.online.replica_audit import Auditor
from sim.checkers.reference.judge import ReferenceJudge
from sim.deployments.small_sizes import SHORT_TURNS, SMALL_SIZES
from sim.histories.history import History
from sim.histories.records import Unequal
from sim.plans.plan import parse_plan
from sim.world.disk import SimDisk
from sim.world.world import World
from tests.support.cluster_net import Client, ClusterNet
from tests.support.virtual_api import ask, enter, received

_EXPIRY_DURING_A_CHECK: Final = """
scenario: corruption_small
seed: 3397416617
setup: {servers: 3, weather: {jitter_ns: 100000}, shape: lan, routes_end: true, quicker: 8}
clients:
- {at_ms: 600, do: add_stream, stream: S1, config: {max_age: 200000000}}
- {at_ms: 600, do: add_consumer, stream: S1, consumer: d, config: {priority_policy: pinned_client,
   priority_groups: [g]}}
- {at_ms: 150, do: publish, client: p1, count: 15, every_ms: 50, ids: shared, stream: S1, subject: s1.a}
- {at_ms: 0, do: work, client: q2, batch: 2, work_ms: 300, nak_one_in: 7, nak_delay_ms: 2, stream: S1, consumer: d,
   nak_again: 1}
faults:
- {at_ms: 1869, fault: truncation, lasting_ms: 116, target: n1, files: streams, bytes_max: 15}
heal_ms: 2256
end_ms: 20256
"""
_COUNT: Final = 40
_PAGES: Final = ("JSZ", "VARZ", "HEALTHZ", "STATSZ", "RAFTZ", "CONNZ", "ROUTEZ", "SUBSZ", "LEAFZ", "ACCOUNTZ")
_ROLLUP: Final = headers.build(b"", [(b"Nats-Rollup", b"sub")])
_INTEREST: Final = {"retention": "interest", "allow_rollup_hdrs": True}
_IF_ABSENT: Final = headers.build(b"", [(b"Nats-Expected-Last-Subject-Sequence", b"0")])
_INCREMENT: Final = headers.build(b"", [(b"Nats-Incr", b"+1")])


class _Scene:
    """An R3 stream with messages on ``s.a``, and two pull consumers: ``A`` for ``s.a``, and ``B`` for ``s.b``."""

    def __init__(self, seed: int, max_storage: int = -1, **config: object) -> None:
        owner = AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits(max_storage=max_storage))
        security = SecurityConfig((owner, AccountConfig("SYS", users=(UserConfig("s", "s"),))), system_account="SYS")
        self.net = ClusterNet(seed=seed, haste=8, security=security, turn=SHORT_TURNS, sizes=SMALL_SIZES)
        self.net.elect()
        self.config = {"name": "S", "subjects": ["s.*"], "num_replicas": 3, "allow_direct": True, **config}
        client = self.net.connect("n1", "a")
        assert "config" in client.api("STREAM.CREATE.S", self.config)
        self.leader = self.net.elect("/S-")
        self.client: Client = self.net.connect(self.net.followers("/S-")[0], "a")
        self._at_follower = self.client
        self.net.crown(self.leader)
        self._at_leader = self.net.connect(self.leader, "a")
        self.set_consumer("A", "s.a")
        self.set_consumer("B", "s.b")
        for number in range(_COUNT):
            if "allow_msg_counter" in config:
                self.client.request("s.a", b"", _INCREMENT)
            else:
                assert self.client.store("s.a", b"%d" % number)["seq"]

    def set_consumer(self, name: str, subject: str) -> None:
        body = {
            "stream_name": "S",
            "config": {"durable_name": name, "filter_subject": subject, "ack_policy": "explicit"},
        }
        assert "config" in self.client.api(f"CONSUMER.CREATE.S.{name}", body)

    def ask(self, endpoint: str, body: object = None) -> bytes:
        return self.client.ask(f"$JS.API.{endpoint}", b"" if body is None else json.dumps(body).encode())

    def read_for_a_while(self, rng: Random, rounds: int) -> list[bytes]:
        """Send a random read every half millisecond, and return the inboxes."""
        inboxes = []
        for _ in range(rounds):
            endpoint, body = rng.choice(
                [
                    ("STREAM.MSG.GET.S", {"seq": _COUNT - 2}),
                    ("DIRECT.GET.S", {"seq": _COUNT - 2}),
                    ("DIRECT.GET.S", {"seq": 1, "batch": 2}),
                    ("CONSUMER.MSG.NEXT.S.A", {"batch": 2, "no_wait": True}),
                    ("CONSUMER.MSG.NEXT.S.A", {"batch": 1, "expires": 50 * MILLISECOND}),
                ]
            )
            inboxes.append(self.ask(endpoint, body))
            self.net.run(MILLISECOND // 2)
        return inboxes

    def run_into_pause(self) -> None:
        """Stop in the middle of an entry. A pause takes no time, so the client moves to the leader to meet it."""
        paused = self.net.nodes[self.leader].broker.engine.paused
        assert self.net.run_until(
            lambda: any(isinstance(each, StreamPause) and each.is_on for each in paused), 5 * SECOND
        )
        self.client = self._at_leader

    def count_messages(self) -> int:
        self.net.run(SECOND)
        return int(self.client.api("STREAM.INFO.S")["state"]["messages"])

    def replace_leader(self) -> None:
        self.client = self._at_follower
        self.net.kill(self.leader)
        self.net.run(400 * MILLISECOND)
        for name in self.net.nodes:
            self.net.step(name, PeerLost(ServerId(self.leader)))
        self.net.elect("/S-")


def _purge(seed: int) -> tuple[_Scene, int]:
    scene = _Scene(seed)
    scene.ask("STREAM.PURGE.S", {"keep": 1})
    scene.run_into_pause()
    return scene, 1


def _lower_limit(seed: int) -> tuple[_Scene, int]:
    scene = _Scene(seed)
    scene.ask("STREAM.UPDATE.S", {**scene.config, Random(seed).choice(["max_msgs", "max_msgs_per_subject"]): 1})
    scene.run_into_pause()
    return scene, 1


def _delete_consumer(seed: int) -> tuple[_Scene, int]:
    scene = _Scene(seed, **_INTEREST)
    scene.ask("CONSUMER.DELETE.S.A")
    scene.run_into_pause()
    return scene, 0


def _expire(seed: int) -> tuple[_Scene, int]:
    scene = _Scene(seed, max_age=2 * SECOND)
    scene.net.run(SECOND)
    scene.run_into_pause()
    return scene, 0


def _expire_without_leader(seed: int, max_storage: int = -1, **config: object) -> tuple[_Scene, int]:
    scene = _Scene(seed, max_storage, max_age=400 * MILLISECOND, **config)
    scene.replace_leader()
    return scene, 0


_REMOVALS: Final = (_purge, _lower_limit, _delete_consumer, _expire, _expire_without_leader)
_COUNTS: Final[dict[str, Callable[[_Scene], bytes]]] = {
    "list": lambda scene: scene.ask("STREAM.LIST"),
    "account info": lambda scene: scene.ask("INFO"),
    "repeated create": lambda scene: scene.ask("STREAM.CREATE.S", scene.config),
    "condition": lambda scene: scene.client.ask("s.a", b"", _IF_ABSENT.replace(b": 0", b": 99")),
}
"""The requests that see how many messages are stored. Each function returns the inbox."""


class _Judges:
    """The reference's judges of all servers in a test."""

    def __init__(self) -> None:
        self._history = History()
        self.of_broker: dict[Broker, ReferenceJudge] = {}

    def watch(self, broker: Broker) -> None:
        world = World(0)
        self.of_broker[broker] = ReferenceJudge(Auditor(self._history), SimDisk(world, world.stream("disk")))
        self.of_broker[broker].watch(broker)

    def take_findings(self) -> set[str]:
        found = {each.field for each in self._history.of(Unequal)}
        self._history.records.clear()
        return found


def _report_counts(*hosts: StreamHost) -> None:
    for host in hosts:
        assert host.engine.router.witness is not None
        host.engine.router.witness.on_stream_counted(host.assignment.group)


@pytest.fixture
def judge(monkeypatch: pytest.MonkeyPatch) -> Iterator[_Judges]:
    """Judge every server, also when it adds a stream's size to a total. No finding may be left at the end."""
    judges = _Judges()
    monkeypatch.setattr(ReadLease, "may_read", lambda *_: True)  # A read would otherwise outwait every pause.

    def call_after(owner: object, name: str, watch: Callable[..., object]) -> None:
        original = getattr(owner, name)

        def wrapper(*arguments: object, **named: object) -> object:
            result = original(*arguments, **named)
            watch(*arguments)
            return result

        monkeypatch.setattr(owner, name, wrapper)

    def end_turn(broker: Broker, *_rest: object) -> None:
        if broker in judges.of_broker:
            judges.of_broker[broker].start_models(broker)

    call_after(Broker, "__init__", lambda broker, *_: judges.watch(broker))
    call_after(Broker, "step", end_turn)
    call_after(Node, "step", lambda node, *_: end_turn(node.broker))
    call_after(leader_info, "answer_meta_query_for_stream", lambda host, _about: _report_counts(host))
    yield judges
    assert judges.take_findings() == set()


@pytest.mark.req("STR-LIM-015")
@pytest.mark.parametrize("begin", _REMOVALS)
@pytest.mark.usefixtures("judge")
def test_reads_during_a_removal_wait_for_its_end(begin: Callable[[int], tuple[_Scene, int]]) -> None:
    """The judge sees no such message, the removal finishes, and every read gets a response."""
    scene, left = begin(1)
    inboxes = scene.read_for_a_while(Random(1), 40)

    assert scene.count_messages() == left
    unanswered = [inbox for inbox in inboxes if scene.client.answer(inbox) is None]
    assert len(unanswered) <= len(scene.client.messages), "a delivery has its stream's subject, and not the inbox"


@pytest.mark.parametrize("begin", _REMOVALS)
def test_judge_notices_a_server_whose_readers_do_not_wait(
    begin: Callable[[int], tuple[_Scene, int]], judge: _Judges, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each kind of removal fails the judge if requests do not wait."""
    monkeypatch.setattr(WaitingRequests, "set_paused", lambda *_, **__: None)
    scene, _ = begin(1)
    scene.read_for_a_while(Random(1), 40)
    scene.count_messages()

    assert judge.take_findings() & {"read during a removal", "read after an expiry"}


@pytest.mark.req("STR-LIM-015")
@pytest.mark.parametrize("begin", _REMOVALS)
@pytest.mark.usefixtures("judge")
def test_counts_during_a_removal_wait_for_its_end(begin: Callable[[int], tuple[_Scene, int]]) -> None:
    """The judge sees no such count, and every request gets a response that lacks no stream."""
    scene, left = begin(1)
    inboxes = []
    for _ in range(3):
        inboxes += [(name, ask(scene)) for name, ask in _COUNTS.items()]
        scene.net.run(2 * MILLISECOND)

    assert scene.count_messages() == left
    for name, inbox in inboxes:
        answer = scene.client.answer(inbox)
        assert answer is not None, name
        assert b'"missing"' not in answer.payload


@pytest.mark.parametrize("count", ["list", "account info"])
def test_judge_notices_a_server_whose_counts_do_not_wait(
    count: str, judge: _Judges, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each kind of request fails the judge if requests do not wait."""
    monkeypatch.setattr(WaitingRequests, "set_paused", lambda *_, **__: None)
    scene, _ = _purge(1)
    _COUNTS[count](scene)
    scene.net.run(SECOND)

    assert "read during a removal" in judge.take_findings()


@pytest.mark.req("STR-LIM-015")
@pytest.mark.usefixtures("judge")
def test_new_leader_finishes_a_lowered_limit_before_it_serves_reads() -> None:
    """The old leader fails in the middle of the entry, and no read sees the half-trimmed stream."""
    scene, _ = _lower_limit(2)
    scene.replace_leader()
    scene.read_for_a_while(Random(2), 40)

    assert scene.count_messages() == 1


@pytest.mark.req("STR-LIM-015")
@pytest.mark.parametrize("fails", [False, True], ids=["same leader", "new leader"])
@pytest.mark.usefixtures("judge")
def test_lowered_limit_is_finished_although_a_later_update_lifts_it(*, fails: bool) -> None:
    """The second update neither lets readers in nor hides the first one from the next leader."""
    scene, _ = _lower_limit(2)
    scene.ask("STREAM.UPDATE.S", scene.config)
    scene.net.run(5 * MILLISECOND)
    if fails:
        scene.replace_leader()
    scene.read_for_a_while(Random(2), 40)

    assert scene.count_messages() == 1
    assert scene.client.api("STREAM.INFO.S")["config"]["max_msgs"] == -1


@pytest.mark.req("STR-LIM-015")
@pytest.mark.parametrize(
    ("config", "block", "body"),
    [
        ({}, _IF_ABSENT, b"new"),
        ({"discard": "new", "max_bytes": 2000}, b"", bytes(1800)),
        ({"max_storage": 6000}, b"", bytes(1800)),
        ({"allow_msg_counter": True}, _INCREMENT, b""),
    ],
    ids=["condition", "max_bytes", "account", "counter"],
)
@pytest.mark.usefixtures("judge")
def test_publish_does_not_meet_an_expired_message(config: dict[str, Any], block: bytes, body: bytes) -> None:
    """The message is stored as in an empty stream, although the expired ones are still waiting to be removed."""
    scene, _ = _expire_without_leader(3, **config)
    scene.net.run(2 * MILLISECOND)
    answer = scene.client.request("s.a", body, block)

    assert answer is not None
    assert {"val": "1"} | json.loads(answer.payload) == {"stream": "S", "seq": _COUNT + 1, "val": "1"}


@pytest.mark.req("STR-LIM-015")
@pytest.mark.parametrize("kind", ["purge", "update", "consumer"])
def test_new_leader_finishes_a_removal_that_0_6_0_has_begun(kind: str, judge: _Judges) -> None:
    """The old leader logs the first step and fails. No read sees the stream before the rest is removed."""
    scene = _Scene(1, **(_INTEREST if kind == "consumer" else {}))
    jetstream = scene.net.nodes[scene.leader].broker.jetstream
    assert jetstream is not None
    host, now = jetstream.streams["A"].hosts["S"], scene.net.now
    lowered = encode_config(replace(host.replica.stream.config, max_msgs=1))
    removals: dict[str, tuple[LongRemoval, GroupEntry]] = {
        "purge": (PurgeEntry(b"", 0, 1, now), PurgeRange(b"", 1, 5, now)),
        "update": (Adopt(lowered, host.replica.revision + 1, now), TrimRange(1, 5, now)),
        "consumer": (DeleteConsumer("A"), ReleaseForConsumer("A", 1, 5)),
    }
    host.propose(BeginRemoval(removals[kind][0]))
    host.propose(removals[kind][1])
    scene.net.run(100 * MILLISECOND)
    assert (len(host.replica.stream.store), judge.take_findings()) == (_COUNT - 4, {"entry"})
    scene.replace_leader()
    scene.read_for_a_while(Random(1), 40)

    assert scene.count_messages() == (kind != "consumer")


@pytest.mark.req("STR-ROL-005", "STR-LIM-015")
@pytest.mark.usefixtures("judge")
def test_publish_directly_after_a_rollup_without_interest_finds_its_subject_empty() -> None:
    """The second message arrives before the rollup is committed, and so before its purge is proposed."""
    scene = _Scene(4, allow_rollup_hdrs=True)
    assert scene.client.api("CONSUMER.DELETE.S.A")["success"]
    assert "config" in scene.client.api("STREAM.UPDATE.S", {**scene.config, **_INTEREST})
    scene.client.ask("s.a", b"summary", _ROLLUP)
    block = headers.build(
        b"", [(b"Nats-Expected-Last-Subject-Sequence", b"0"), (b"Nats-Expected-Last-Subject-Sequence-Subject", b"s.a")]
    )
    answer = scene.client.request("s.b", b"new", block)

    assert answer is not None
    assert json.loads(answer.payload) == {"stream": "S", "seq": _COUNT + 2}


@pytest.mark.req("STR-LIM-015")
@pytest.mark.usefixtures("judge")
def test_schedule_does_not_copy_a_message_that_is_being_purged() -> None:
    """The schedule is due between two steps. It then finds no message on its source, and uses its own body."""
    scene = _Scene(1, allow_msg_schedules=True)
    fields = (b"", b"@at 2000-01-01T00:00:00Z"), (b"-Target", b"s.b"), (b"-Source", b"s.a")
    scene.client.request("s.due", b"own", headers.build(b"", [(b"Nats-Schedule" + a, b) for a, b in fields]))
    scene.net.run(244 * MILLISECOND)
    scene.ask("STREAM.PURGE.S", {"filter": "s.a"})
    scene.net.run(SECOND)

    answer = scene.client.request("$JS.API.DIRECT.GET.S.s.b")
    assert answer is not None
    assert answer.payload == b"own"


@pytest.mark.req("STR-ROL-005", "STR-LIM-015")
@pytest.mark.usefixtures("judge")
def test_new_leader_completes_an_acknowledged_rollup() -> None:
    """The leader fails between a rollup without interest and its purge, and the old messages still disappear."""
    scene = _Scene(4, allow_rollup_hdrs=True)
    assert scene.client.api("CONSUMER.DELETE.S.A")["success"]
    assert "config" in scene.client.api("STREAM.UPDATE.S", {**scene.config, **_INTEREST})
    scene.client.ask("s.a", b"summary", _ROLLUP)
    store = scene.net.stored(scene.leader, "S", "A")
    assert store is not None
    scene.net.loses = lambda source, _target, _message: source == scene.leader and store.last_seq > _COUNT
    scene.net.run_until(lambda: store.last_seq > _COUNT, SECOND)
    assert len(store) == _COUNT
    scene.replace_leader()

    assert scene.count_messages() == 0


@pytest.mark.req("STR-LIM-015")
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.usefixtures("judge")
def test_random_requests_during_overlapping_removals_are_all_answered(seed: int) -> None:
    """The judge sees no read of a removed message, the publishes keep their order, and no stream stays paused."""
    rng = Random(seed)
    choices: list[dict[str, Any]] = [
        {"max_age": 350 * MILLISECOND},
        {"discard": "new", "max_msgs": _COUNT + 5},
        {"retention": "interest"},
    ]
    config = {name: value for each in choices if rng.random() < 0.5 for name, value in each.items()}
    scene = _Scene(seed, rng.choice((-1, 7000)), allow_rollup_hdrs=True, **config)
    publishes, others = [], []
    removals = [
        ("STREAM.PURGE.S", rng.choice(({"keep": 2}, {"filter": "s.a"}, {"seq": _COUNT - 5}))),
        ("STREAM.UPDATE.S", scene.config | {rng.choice(("max_msgs", "max_msgs_per_subject")): 3}),
        ("CONSUMER.DELETE.S.A", None),
    ]
    for _ in range(60):
        kind, count = rng.random(), rng.choice([name for name in _COUNTS if name != "repeated create"])
        if kind < 0.08:
            others.append(scene.ask(*rng.choice(removals)))
        elif kind < 0.6:
            block = rng.choice((b"", b"", b"", _IF_ABSENT, _ROLLUP))
            publishes.append(scene.client.ask(rng.choice(("s.a", "s.b", "s.c")), b"", block))
        else:
            others.append(_COUNTS[count](scene))
        scene.net.run(rng.choice((0, 0, 1, 2, 20)) * MILLISECOND // 2)
    scene.net.run(SECOND)

    assert all(scene.client.answer(each) for each in publishes + others)
    acks = [json.loads(each.payload) for each in map(scene.client.answer, publishes) if each is not None]
    stored = [each["seq"] for each in acks if "error" not in each]
    assert stored == sorted(stored)
    assert [node.broker.engine.paused for node in scene.net.nodes.values()] == [[]] * 3


def test_message_that_expires_during_an_expiry_check_may_be_delivered() -> None:
    """Message 14 expires between the proposal of a check and its commit, so a consumer may still receive it."""
    plan = parse_plan(_EXPIRY_DURING_A_CHECK)
    assert run(SCENARIOS["corruption"], plan.seed, plan).result.kind == "ok"


def _fill_standalone(max_age: int = 0, max_storage: int = -1) -> tuple[VirtualServer, VirtualClient]:
    """Return a standalone server with the streams ``S`` and ``T``, which got their messages at the same time."""
    owner = AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits(max_storage=max_storage))
    server = VirtualServer(BrokerOptions(security=SecurityConfig((owner,)), sizes=SMALL_SIZES))
    client = enter(server, "a", "SUB answer 1", "SUB later 2")
    for name in "ST":
        assert "config" in ask(client, f"STREAM.CREATE.{name}", {"name": name, "max_age": max_age})
    for _ in range(_COUNT):
        client.send(wire.pub(b"S", b"x") + wire.pub(b"T", b"x"))
        server.advance(1)
    return server, client


@pytest.mark.req("STR-LIM-015")
@pytest.mark.usefixtures("judge")
@pytest.mark.parametrize("was_disabled", [False, True])
def test_publish_to_a_full_account_waits_for_the_purge_of_another_stream(*, was_disabled: bool) -> None:
    """The message fits only after the purge. A standalone server's list waits too."""
    server, client = _fill_standalone(max_storage=-1 if was_disabled else 3000)
    for limits in (None, JetStreamLimits(max_storage=3000)) if was_disabled else ():
        owner = AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=limits)
        server.turn(SecurityChanged(SecurityConfig((owner,))))
    client.send(wire.pub(b"$JS.API.STREAM.PURGE.S", b'{"keep":1}') + wire.pub(b"T", bytes(1400), b"later"))
    client.send(wire.pub(b"$JS.API.STREAM.LIST", b"", b"answer"))
    server.advance(MILLISECOND)

    answers = {each.subject: json.loads(each.payload) for each in received(client)}
    assert answers[b"later"] == {"stream": "T", "seq": _COUNT + 1}
    assert answers[b"answer"]["streams"][0]["state"]["messages"] == 1


@pytest.mark.req("STR-LIM-015")
@pytest.mark.usefixtures("judge")
def test_monitoring_answers_while_a_removal_has_no_quorum() -> None:
    """A new leader loses its followers before it has removed the expired messages, and still answers the system."""
    scene, _ = _expire_without_leader(1)
    net, leader = scene.net, scene.net.leader("/S-")
    net.isolate(leader)
    system = net.connect(leader, "s")

    for request in [*(f"SERVER.PING.{each}" for each in _PAGES), "ACCOUNT.A.JSZ", "ACCOUNT.A.INFO"]:
        assert system.request(f"$SYS.REQ.{request}", timeout=MILLISECOND) is not None, request
    assert net.nodes[leader].broker.engine.paused


@pytest.mark.req("STR-LIM-015")
@pytest.mark.usefixtures("judge")
@pytest.mark.parametrize("begin", _REMOVALS)
def test_jsz_is_consistent_after_every_turn_of_a_removal(begin: Callable[[int], tuple[_Scene, int]]) -> None:
    """Each replica's figures fit together and only fall, and the requests do not change the result."""
    scene, left = begin(1)
    counts: dict[str, list[int]] = {name: [] for name in scene.net.nodes}

    def read_pages() -> bool:
        for name, node in scene.net.nodes.items():
            page = node.page("jsz", {"acc": "A", "consumers": "true"}, scene.net.now)
            assert page is not None
            (stream,) = json.loads(page.text)["account_details"][0]["stream_detail"]
            state = stream["state"]
            assert 0 <= state["messages"] <= state["last_seq"] - state["first_seq"] + 1
            assert all(0 <= each["num_pending"] <= _COUNT for each in stream["consumer_detail"])
            counts[name].append(state["messages"])
        return all(each[-1] == left for each in counts.values())

    assert scene.net.run_until(read_pages, SECOND)
    assert all(each[each.index(max(each)) :] == sorted(each[each.index(max(each)) :])[::-1] for each in counts.values())
    assert any(len(set(each)) > 3 for each in counts.values())
    assert scene.count_messages() == left
