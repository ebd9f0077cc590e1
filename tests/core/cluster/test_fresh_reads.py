"""A replica answers a get only if no newer write can have been acknowledged."""

import base64
import json
from dataclasses import replace
from random import Random

import pytest

from refjs.core.cluster.groups.replica_work import Topic
from refjs.core.cluster.routes.events import PeerLost
from refjs.core.cluster.routes.messages import ReplicaNote
from refjs.core.types.units import MILLISECOND, SECOND, ServerId
from tests.support.cluster_net import Client, ClusterNet, cluster

pytestmark = pytest.mark.req("CLU-RD-003")


def _start(replicas: int = 3, seed: int = 1) -> tuple[ClusterNet, str, Client]:
    """Return a cluster whose stream holds the value 0, the stream's leader, and a client of that server."""
    net = cluster(seed=seed)
    net.connect("n1").api("STREAM.CREATE.S", {"name": "S", "num_replicas": replicas, "allow_direct": True})
    leader = net.elect("/S-")
    client = net.connect(leader)
    assert client.store("S", b"0")["seq"] == 1
    return net, leader, client


def _ask(client: Client, endpoint: str = "DIRECT.GET") -> bytes:
    return client.ask(f"$JS.API.{endpoint}.S", b'{"last_by_subj":"S"}')


def _find_value(client: Client, inbox: bytes) -> bytes:
    answer = client.answer(inbox)
    payload = b"" if answer is None else answer.payload
    return base64.b64decode(json.loads(payload).get("message", {}).get("data", "")) if b"{" in payload else payload


def _has_requested_lease(net: ClusterNet) -> bool:
    return any(isinstance(each, ReplicaNote) and each.topic == Topic.LEASE_REQUEST for _, _, each in net.sent)


@pytest.mark.parametrize("seed", range(6))
def test_leader_that_is_cut_off_never_returns_a_replaced_value(seed: int) -> None:
    """The leader holds a lease at the cut. The followers notice the cut at once, or restart, and elect a successor."""
    rng, (net, leader, reader) = Random(seed), _start(seed=seed)
    followers, first = net.followers("/S-"), _ask(reader)
    net.run(rng.choice((3, 30, 60)) * MILLISECOND)
    assert _find_value(reader, first) == b"0"
    net.isolate(leader)
    for name in followers:
        net.step(name, PeerLost(ServerId(leader)))
    if seed % 2:
        net.restart(followers[seed // 2 % 2])
    writer, deadline = net.connect(followers[0]), net.now + 30 * SECOND
    while "seq" not in (writer.store("S", b"1", timeout=5 * MILLISECOND) or {}):
        assert net.now < deadline, "the followers have elected no leader"
        net.run(MILLISECOND)

    inboxes = []
    for pause in [MILLISECOND] * 20 + [SECOND] * 35:
        inboxes += [_ask(reader), _ask(reader, "STREAM.MSG.GET")]
        net.run(pause)
    assert {_find_value(reader, each) for each in inboxes} == {b""}


def test_steady_reads_wait_for_one_round_trip_only() -> None:
    """The leader renews its lease in advance, and asks nothing once the reads have ended."""
    net, _, client = _start()
    assert client.answer(_ask(client)) is None
    for _ in range(100):
        net.run(10 * MILLISECOND)
        assert _find_value(client, _ask(client)) == b"0"
    net.run(SECOND)
    assert _has_requested_lease(net)
    net.sent.clear()
    net.run(5 * SECOND)
    assert not _has_requested_lease(net)


def test_reads_are_answered_if_a_round_trip_outlasts_the_lease() -> None:
    """The answers still confirm the reads that arrived before the question."""
    net, _, client = _start()
    net.latency = 300 * MILLISECOND
    inboxes = []
    for _ in range(10):
        inboxes += [_ask(client), _ask(client, "STREAM.MSG.GET")]
        net.run(70 * MILLISECOND)
    net.run(SECOND)
    assert {_find_value(client, each) for each in inboxes} == {b"0"}


def test_promise_does_not_delay_a_step_down() -> None:
    """The leader gives up its lease, so the followers vote at once."""
    net, leader, client = _start()
    _ask(client)
    net.run(5 * MILLISECOND)
    assert client.api("STREAM.LEADER.STEPDOWN.S")["success"]
    assert net.run_until(lambda: net.leader("/S-") not in ("", leader), 30 * MILLISECOND)


@pytest.mark.parametrize(
    ("with_leader", "knows_commit", "value"), [(True, True, b"1"), (False, True, b"1"), (False, False, b"")]
)
def test_survivor_of_two_replicas_answers_if_it_has_applied_every_write(
    *, with_leader: bool, knows_commit: bool, value: bytes
) -> None:
    """A follower that has not learnt of the last commit would return the value before the acknowledged one."""
    net, leader, client = _start(replicas=2)
    (follower,) = net.followers("/S-")
    assert client.store("S", b"1")["seq"] == 2
    if knows_commit:
        net.run(SECOND)
    net.kill(follower if with_leader else leader)
    net.run(25 * SECOND)
    reader = net.connect(leader if with_leader else follower)
    inbox = _ask(reader)
    net.run(SECOND)
    assert _find_value(reader, inbox) == value


@pytest.mark.parametrize(("cut", "answered"), [(SECOND, 100), (5 * SECOND, 0)])
def test_reads_that_wait_for_a_quorum_are_bounded_in_number_and_time(cut: int, answered: int) -> None:
    """Of 200 reads from a route, 100 fit into ``held_bytes``, and the others are refused. A long cut drops them."""
    net, leader, _ = _start()
    client = net.connect(next(name for name in net.names if name != leader))
    net.run(SECOND)
    options = net.nodes[leader].broker.options
    options.flow = replace(options.flow, held_bytes=100 << 10)
    net.loses = lambda _source, _target, message: isinstance(message, ReplicaNote)
    inboxes = [_ask(client) for _ in range(200)]
    net.run(cut)
    net.loses = lambda *_: False
    net.run(SECOND)
    answers = [answer for each in inboxes if (answer := client.answer(each)) is not None]
    refusals = [each for each in answers if b" 429 " in each.headers or b"10167" in each.payload]
    assert (len(answers) - len(refusals), len(refusals)) == (answered, 100)
