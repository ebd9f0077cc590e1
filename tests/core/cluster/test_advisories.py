"""Leader election, quorum loss and API limit advisories, as sent to the affected account and the system account."""

import json
from itertools import pairwise
from typing import Any, Final

import pytest

from refjs.core.engine.events import LimitsChanged
from refjs.core.engine.server_quota import JetStreamBounds
from refjs.core.types.peer_id import peer_id
from refjs.core.types.units import MINUTE, SECOND
from tests.core.cluster.advisory_accounts import SECURITY
from tests.support.cluster_net import Client, ClusterNet, cluster

ADVISORY: Final = "$JS.EVENT.ADVISORY."
TYPE: Final = "io.nats.jetstream.advisory.v1."
STREAM: Final = "/S-"


class Listeners:
    """Two clients of ``server``, one in the account and one in the system account, that subscribe to ``events``."""

    def __init__(self, net: ClusterNet, server: str, *events: str) -> None:
        self.account, self.system = net.connect(server, "a"), net.connect(server, "s")
        for client in (self.account, self.system):
            for event in events:
                client.sub(f"{ADVISORY}{event}")
        net.run(SECOND)

    def take(self) -> list[dict[str, Any]]:
        """Return the advisories that the account received, asserting that the system account received the same."""
        reported, beside = _take(self.account), _take(self.system)
        assert [each.pop("account") for each in beside] == ["A"] * len(reported)
        assert beside == reported, "it is one event, told twice"
        return reported


def _take(client: Client) -> list[dict[str, Any]]:
    return [json.loads(payload) for payload in client.take()]


def _create(client: Client, stream: str = "S", replicas: int = 3, **config: object) -> None:
    body = {"name": stream, "subjects": [f"{stream}.>"], "num_replicas": replicas, **config}
    assert "error" not in client.api(f"STREAM.CREATE.{stream}", body)


def _consume(client: Client, name: str, stream: str = "S", **config: object) -> None:
    body = {"stream_name": stream, "config": {"name": name, "ack_policy": "explicit", **config}}
    assert "error" not in client.api(f"CONSUMER.CREATE.{stream}.{name}", body)


@pytest.mark.req("EVT-ADV-014", "EVT-GEN-004", "CLU-PLC-005", "CLU-REC-003")
def test_leaders_of_consumers_are_announced() -> None:
    """A replicated consumer's leader is announced before the creation advisory, and again at each leader change."""
    net = cluster(security=SECURITY)
    client = net.connect("n1", "a")
    _create(client)
    listeners = Listeners(net, "n2", "CONSUMER.LEADER_ELECTED.>")
    actions = net.connect(net.leader(STREAM), "a")
    actions.sub(f"{ADVISORY}CONSUMER.>")
    _consume(client, "d", durable_name="d")
    _consume(client, "one", durable_name="one", num_replicas=1)
    _consume(client, "short")
    net.run(SECOND)

    (made,) = listeners.take()
    assert list(made) == ["type", "id", "timestamp", "stream", "consumer", "leader", "replicas"]
    assert made["type"] == f"{TYPE}consumer_leader_elected"
    assert (made["stream"], made["consumer"], made["leader"]) == ("S", "d", net.leader(STREAM))
    assert [each["name"] for each in made["replicas"]] == net.names
    assert [each["type"].removeprefix(TYPE) for each in _take(actions)[:2]] == [
        "consumer_leader_elected",
        "consumer_action",
    ]

    other = net.followers(STREAM)[0]
    assert client.api("CONSUMER.LEADER.STEPDOWN.S.d", {"placement": {"preferred": other}})["success"]
    net.run(2 * SECOND)
    assert [(each["consumer"], each["leader"]) for each in listeners.take()] == [("d", other)]


@pytest.mark.req("EVT-ADV-013", "EVT-ADV-014", "EVT-ADV-018", "CLU-REC-003")
@pytest.mark.parametrize("with_leader", [True, False], ids=["leader", "follower"])
def test_a_lost_quorum_is_announced(with_leader: bool) -> None:  # noqa: FBT001 - a parameter of pytest
    """The survivor sends the advisory after ten seconds, then at most every ten seconds until a quorum returns."""
    net = cluster(security=SECURITY)
    client = net.connect("n1", "a")
    _create(client)
    _create(client, "O", replicas=1)
    _consume(client, "d", durable_name="d")
    _consume(client, "short")
    left = net.strand(STREAM, with_leader=with_leader)
    killed_at = net.now
    listeners = Listeners(net, left, "*.QUORUM_LOST.>")

    net.run(8 * SECOND)
    assert listeners.take() == []
    told_at = []
    while net.now < killed_at + 60 * SECOND:
        net.run(SECOND // 2)
        reported = listeners.take()
        if reported:
            told_at.append(net.now - killed_at)
            stream, consumer = reported
            assert list(stream) == ["type", "id", "timestamp", "stream", "replicas"]
            assert stream["type"] == f"{TYPE}stream_quorum_lost"
            assert list(consumer) == ["type", "id", "timestamp", "stream", "consumer", "replicas"]
            assert (consumer["type"], consumer["consumer"]) == (f"{TYPE}consumer_quorum_lost", "d")
            assert [each["name"] for each in stream["replicas"] if not each.get("offline")] == [left]
    assert 10 * SECOND <= told_at[0] <= 12 * SECOND
    assert len(told_at) >= 3
    assert min(later - earlier for earlier, later in pairwise(told_at)) >= 10 * SECOND

    net.start(next(name for name in net.names if name != left))
    net.elect(STREAM)
    listeners.take()
    net.run(30 * SECOND)
    assert listeners.take() == []


@pytest.mark.req("EVT-ADV-013")
def test_no_quorum_lost_advisory_while_a_quorum_remains() -> None:
    """Neither the loss of one server in three nor a single-replica stream ever causes the advisory."""
    net = cluster(security=SECURITY)
    client = net.connect("n1", "a")
    _create(client)
    _create(client, "O", replicas=1)
    gone = next(name for name in net.names[1:] if name not in net.find_raft_groups("/O-"))
    net.kill(gone)
    listeners = Listeners(net, "n1", "*.QUORUM_LOST.>")
    net.run(60 * SECOND)
    assert listeners.take() == []


@pytest.mark.req("EVT-ADV-015")
def test_meta_leader_election_is_announced_to_the_system_account() -> None:
    """Only the system account receives the advisory, which has the meta leader's ID and the replicas."""
    net = cluster(security=SECURITY)
    admin, client = net.connect("n1", "s"), net.connect("n1", "a")
    for listener in (admin, client):
        listener.sub(f"{ADVISORY}DOMAIN.>")
    net.run(SECOND)
    other = net.followers()[0]
    assert admin.api("META.LEADER.STEPDOWN", {"placement": {"preferred": other}})["success"]
    net.run(2 * SECOND)

    (reported,) = _take(admin)
    assert list(reported) == ["type", "id", "timestamp", "leader", "replicas", "cluster"]
    assert reported["type"] == f"{TYPE}domain_leader_elected"
    assert (reported["leader"], reported["cluster"]) == (peer_id(other), "test")
    assert [each["name"] for each in reported["replicas"]] == net.names
    assert client.take() == []


def _limit(net: ClusterNet, changes: int, questions: int) -> None:
    """Set the limits of each server's API request queues."""
    bounds = JetStreamBounds(request_queue_limit=changes, info_queue_limit=questions)
    for name in net.names:
        net.step(name, LimitsChanged(1 << 20, 4096, 65_536, 2 * MINUTE, 2, bounds))


@pytest.mark.req("EVT-ADV-017", "STR-API-017")
def test_requests_beyond_the_limit_are_dropped() -> None:
    """Without a quorum, requests queue up to the limit, and an advisory reports how many were dropped."""
    net = cluster(security=SECURITY)
    _limit(net, 3, 0)
    leader = net.leader()
    admin, client = net.connect(leader, "s"), net.connect(leader, "a")
    admin.sub(f"{ADVISORY}API.>")
    client.sub(f"{ADVISORY}API.LIMIT_REACHED")
    net.isolate(leader)
    bodies = [json.dumps({"name": f"T{number}", "subjects": [f"t{number}"]}).encode() for number in range(10)]
    inboxes = [client.ask(f"$JS.API.STREAM.CREATE.T{number}", body) for number, body in enumerate(bodies)]
    net.run(SECOND)

    reported = _take(admin)
    assert list(reported[0]) == ["type", "id", "timestamp", "server", "dropped"]
    assert (reported[0]["type"], reported[0]["server"]) == (f"{TYPE}api_limit_reached", leader)
    assert sum(each["dropped"] for each in reported) == 7
    assert client.take() == []
    net.heal()
    net.run(5 * SECOND)
    assert [client.answer(inbox) is not None for inbox in inboxes] == [True] * 3 + [False] * 7
    _create(client, "T9")
    assert _take(admin) == []


@pytest.mark.req("EVT-ADV-017", "STR-API-017")
def test_queued_updates_of_one_stream_count_towards_the_limit() -> None:
    """Updates of one stream also queue only up to the limit, and later updates are accepted again."""
    net = cluster(security=SECURITY)
    _limit(net, 3, 0)
    client = net.connect(net.leader(), "a")
    _create(client)
    for _ in range(2):
        inboxes = [client.ask("$JS.API.STREAM.UPDATE.S", b'{"name":"S","subjects":["s"]}') for _ in range(10)]
        net.run(SECOND)
        assert [client.answer(inbox) is not None for inbox in inboxes] == [True] * 3 + [False] * 7


@pytest.mark.req("EVT-ADV-017", "STR-API-018")
def test_info_requests_beyond_their_own_limit_are_dropped() -> None:
    """Read-only requests have their own queue limit, and do not delay requests that make changes."""
    net = cluster(security=SECURITY)
    client, admin = net.connect(net.leader(), "a"), net.connect(net.leader(), "s")
    _create(client)
    other = net.followers()[0]
    client.api("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": other}})
    _limit(net, 100, 4)
    admin.sub(f"{ADVISORY}API.>")
    net.run(SECOND)
    net.isolate(other)
    for _ in range(10):
        client.ask("$JS.API.STREAM.LIST")
    _create(client, "T")
    assert sum(each["dropped"] for each in _take(admin)) == 6
