"""No client reads a message that an unfinished purge, expiry or limit is about to remove."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from random import Random
from typing import Final

import pytest

from refjs.core.cluster.events import PeerLost
from refjs.core.jetstream.read_gate import ReadGate
from refjs.core.types.units import MILLISECOND, SECOND, ServerId
from refjs.core.wire import headers
from sim import SCENARIOS, Plan, run
from sim.checkers.online.stepped_removals import SteppedRemovals, judge_stepped_removals
from sim.cluster.small_sizes import small_sizes
from sim.plans.actions import AddConsumer, AddStream, Publish, Pull, Purge
from sim.world.setup import Setup
from tests.support.cluster_net import Client, ClusterNet

_COUNT: Final = 40
_ROLLUP: Final = headers.build(b"", [(b"Nats-Rollup", b"sub")])
_INTEREST: Final = {"retention": "interest", "allow_rollup_hdrs": True}


class _Scene:
    """An R3 stream with messages on ``s.a``, and two pull consumers: ``A`` for ``s.a``, and ``B`` for ``s.b``."""

    def __init__(self, seed: int, **config: object) -> None:
        self.net = ClusterNet(seed=seed, in_parts=True, haste=8)
        self.net.elect()
        self.config = {"name": "S", "subjects": ["s.*"], "num_replicas": 3, "allow_direct": True, **config}
        client = self.net.connect("n1")
        assert "config" in client.api("STREAM.CREATE.S", self.config)
        self.leader = self.net.elect("/S-")
        self.client: Client = self.net.connect(self.net.followers("/S-")[0])
        self.set_consumer("A", "s.a")
        self.set_consumer("B", "s.b")
        for number in range(_COUNT):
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

    def count_messages(self) -> int:
        self.net.run(SECOND)
        return int(self.client.api("STREAM.INFO.S")["state"]["messages"])

    def replace_leader(self) -> None:
        self.net.kill(self.leader)
        self.net.run(400 * MILLISECOND)
        for name in self.net.nodes:
            self.net.step(name, PeerLost(ServerId(self.leader)))
        self.net.elect("/S-")


def _purge(seed: int) -> tuple[_Scene, int]:
    scene = _Scene(seed)
    scene.ask("STREAM.PURGE.S", {"keep": 1})
    return scene, 1


def _lower_limit(seed: int) -> tuple[_Scene, int]:
    scene = _Scene(seed)
    scene.ask("STREAM.UPDATE.S", {**scene.config, Random(seed).choice(["max_msgs", "max_msgs_per_subject"]): 1})
    return scene, 1


def _delete_consumer(seed: int) -> tuple[_Scene, int]:
    scene = _Scene(seed, **_INTEREST)
    scene.ask("CONSUMER.DELETE.S.A")
    return scene, 0


def _expire(seed: int) -> tuple[_Scene, int]:
    scene = _Scene(seed, max_age=2 * SECOND)
    store = scene.net.stored(scene.leader, "S")
    assert store is not None
    scene.net.run_until(lambda: len(store) < _COUNT - 1, 5 * SECOND)
    return scene, 0


def _expire_without_leader(seed: int) -> tuple[_Scene, int]:
    scene = _Scene(seed, max_age=400 * MILLISECOND)
    scene.replace_leader()
    return scene, 0


_REMOVALS: Final = (_purge, _lower_limit, _delete_consumer, _expire, _expire_without_leader)


@pytest.fixture
def judge() -> Iterator[SteppedRemovals]:
    """Make the steps small, and judge the reads."""
    with small_sizes(), judge_stepped_removals() as judge:
        yield judge


@pytest.mark.req("STR-LIM-015")
@pytest.mark.parametrize("begin", _REMOVALS)
def test_reads_during_a_removal_wait_for_its_last_step(
    begin: Callable[[int], tuple[_Scene, int]], judge: SteppedRemovals
) -> None:
    """The judge sees no such message, the removal finishes, and every read gets a response."""
    scene, left = begin(1)
    inboxes = scene.read_for_a_while(Random(1), 40)

    assert scene.count_messages() == left
    assert judge.steps > 3
    unanswered = [inbox for inbox in inboxes if scene.client.answer(inbox) is None]
    assert len(unanswered) <= len(scene.client.messages), "a delivery has its stream's subject, and not the inbox"


@pytest.mark.parametrize("begin", _REMOVALS)
@pytest.mark.usefixtures("judge")
def test_judge_notices_a_server_whose_readers_do_not_wait(
    begin: Callable[[int], tuple[_Scene, int]], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each kind of removal fails the judge if the gate stays open."""
    monkeypatch.setattr(ReadGate, "close", lambda *_: None)
    scene, _ = begin(1)

    with pytest.raises(AssertionError, match=r"was read (during its removal|after it expired)"):  # noqa: PT012
        scene.read_for_a_while(Random(1), 40)
        scene.count_messages()


@pytest.mark.req("STR-LIM-015")
@pytest.mark.usefixtures("judge")
def test_new_leader_finishes_a_lowered_limit_before_it_serves_reads() -> None:
    """The old leader fails after the first steps, and no read sees the half-trimmed stream."""
    scene, _ = _lower_limit(2)
    store = scene.net.stored(scene.client.server, "S")
    assert store is not None
    scene.net.run_until(lambda: len(store) < _COUNT, SECOND)
    scene.replace_leader()
    scene.read_for_a_while(Random(2), 40)

    assert scene.count_messages() == 1


@pytest.mark.req("STR-LIM-015")
@pytest.mark.usefixtures("judge")
def test_conditional_publish_does_not_find_an_expired_message() -> None:
    """A key can be created again while its expired value is still waiting to be removed."""
    scene, _ = _expire_without_leader(3)
    block = headers.build(b"", [(b"Nats-Expected-Last-Subject-Sequence", b"0")])
    scene.net.run(2 * MILLISECOND)
    answer = scene.client.request("s.a", b"new", block)

    assert answer is not None
    assert json.loads(answer.payload) == {"stream": "S", "seq": _COUNT + 1}


@pytest.mark.req("STR-ROL-005", "STR-LIM-015")
@pytest.mark.usefixtures("judge")
def test_new_leader_completes_an_acknowledged_rollup() -> None:
    """The leader fails between a rollup without interest and its purge, and the old messages still disappear."""
    scene = _Scene(4, allow_rollup_hdrs=True)
    assert scene.client.api("CONSUMER.DELETE.S.A")["success"]
    assert "config" in scene.client.api("STREAM.UPDATE.S", {**scene.config, **_INTEREST})
    scene.client.ask("s.a", b"summary", _ROLLUP)
    store = scene.net.stored(scene.leader, "S")
    assert store is not None
    scene.net.loses = lambda source, _target, _message: source == scene.leader and store.last_seq > _COUNT
    scene.net.run_until(lambda: store.last_seq > _COUNT, SECOND)
    assert len(store) == _COUNT
    scene.replace_leader()

    assert scene.count_messages() == 0


def test_small_scenarios_run_the_judge(monkeypatch: pytest.MonkeyPatch) -> None:
    """A simulated consumer that reads during a purge passes, and fails if the gate stays open."""
    clients = AddStream(0), Publish(0, "p1", 60, 5), AddConsumer(12_000), Pull(14_000, "c1", 1), Purge(14_000, keep=1)
    plan = Plan(1, 40_000, (), clients, Setup(servers=3))
    assert run(SCENARIOS["fuzz_small"], 1, plan).result.kind == "ok", run(SCENARIOS["fuzz_small"], 1, plan).result

    monkeypatch.setattr(ReadGate, "close", lambda *_: None)
    assert "was read during its removal" in str(run(SCENARIOS["fuzz_small"], 1, plan).result)
