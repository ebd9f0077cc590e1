"""Consumers of replicated streams are served by the stream's leader, reachable from any server, and fail over."""

import json
from typing import Any, NamedTuple

import pytest

from refjs.core.engine.events import DeadlineReached
from refjs.core.raft.election_hints import step_down
from refjs.core.types.units import SECOND
from refjs.core.wire.client import MsgReceived
from tests.support.cluster_net import LATENCY, Client, ClusterNet, stocked_cluster

TRAVEL = 8 * LATENCY
STREAM = "/S-"
NEXT = "$JS.API.CONSUMER.MSG.NEXT.S.c"
ACK_WAIT = 5 * SECOND


class Delivered(NamedTuple):
    """The delivery metadata in an ack subject."""

    times: int
    seq: int
    consumer_seq: int
    pending: int


@pytest.fixture
def net() -> ClusterNet:
    """Return a cluster with the stream S of ten messages."""
    return stocked_cluster()


@pytest.fixture
def clients(net: ClusterNet) -> list[Client]:
    """Return a client of each server."""
    return [net.connect(name) for name in net.names]


def consume(client: Client, **config: object) -> Any:  # noqa: ANN401 - JSON
    wanted = {"durable_name": "c", "ack_policy": "explicit", "ack_wait": ACK_WAIT, **config}
    return client.api("CONSUMER.DURABLE.CREATE.S.c", {"stream_name": "S", "config": wanted})


def fetch(net: ClusterNet, client: Client, batch: int) -> list[MsgReceived]:
    """Pull up to ``batch`` messages without waiting."""
    inbox = f"pull.{client.server}.{net.now}"
    sid = client.sub(inbox)
    client.messages.clear()
    client.pub(NEXT, json.dumps({"batch": batch, "no_wait": True}).encode(), inbox)
    net.run(2 * TRAVEL + 20_000_000)
    client.unsub(sid)
    messages, client.messages = [each for each in client.messages if each.reply], []
    return messages


def numbers(message: MsgReceived) -> Delivered:
    count, seq, consumer_seq, _, pending = message.reply.split(b".")[-5:]
    return Delivered(int(count), int(seq), int(consumer_seq), int(pending))


def ack(client: Client, message: MsgReceived, word: bytes = b"+ACK") -> None:
    client.pub(message.reply.decode(), word)


def info(client: Client) -> Any:  # noqa: ANN401 - JSON
    return client.api("CONSUMER.INFO.S.c")


@pytest.mark.req("CLU-RD-001", "CLU-CON-001", "CON-API-012")
def test_a_consumer_is_created_and_seen_at_any_server(clients: list[Client]) -> None:
    """Creating, naming, listing and describing a consumer give the same result on every server."""
    made = consume(clients[0])
    assert made["num_pending"] == 10

    assert [consume(client)["created"] for client in clients] == [made["created"]] * 3
    assert [client.api("CONSUMER.NAMES.S")["consumers"] for client in clients] == [["c"]] * 3
    assert [info(client)["num_pending"] for client in clients] == [10] * 3
    assert [client.api("CONSUMER.LIST.S")["total"] for client in clients] == [1] * 3


@pytest.mark.req("CON-PUL-001", "CON-ACK-002")
def test_messages_are_pulled_and_acknowledged_through_any_server(net: ClusterNet, clients: list[Client]) -> None:
    """Each message is delivered once across the clients of all servers, and acks work through any server."""
    consume(clients[0])
    got = [message for client in clients for message in fetch(net, client, 4)]

    assert [numbers(message).seq for message in got] == list(range(1, 11))
    assert [message.payload for message in got] == [b"%d" % seq for seq in range(1, 11)]
    for number, message in enumerate(got):
        ack(clients[number % 3], message)
    net.run(TRAVEL)
    after = info(clients[1])
    assert (after["num_ack_pending"], after["ack_floor"]["stream_seq"], after["num_pending"]) == (0, 10, 0)


@pytest.mark.req("CLU-CON-003")
def test_an_ack_is_confirmed_when_a_quorum_has_it(net: ClusterNet, clients: list[Client]) -> None:
    """A synchronous ack is confirmed only after a quorum has stored it."""
    consume(clients[0])
    leader = net.leader(STREAM)
    client = next(client for client in clients if client.server == leader)
    first, second = fetch(net, client, 2)
    assert client.request(first.reply.decode(), b"+ACK") is not None

    net.isolate(leader)
    inbox = client.ask(second.reply.decode(), b"+ACK")
    net.run(SECOND)
    assert client.answer(inbox) is None
    net.heal()
    net.run(3 * SECOND)
    assert client.answer(inbox) is not None


@pytest.mark.req("CON-PUL-009", "CON-PUL-012")
@pytest.mark.parametrize(
    ("messages", "less", "status"), [(2, 1, b"NATS/1.0 409 Message Size Exceeds MaxBytes"), (1, 0, b"")]
)
def test_ack_that_cancels_a_redelivery_leaves_the_pull_budget_intact(
    net: ClusterNet, clients: list[Client], messages: int, less: int, status: bytes
) -> None:
    """If an ack overtakes a redelivery, the pull request keeps its full message count and byte limit."""
    consume(clients[0], max_ack_pending=1)
    leader = net.connect(clients[0].api("STREAM.INFO.S")["cluster"]["leader"])
    (first,) = fetch(net, leader, 1)
    leader.pub(first.reply.decode(), b"-NAK")
    net.run(TRAVEL)
    leader.sub("next")
    size = len(first.subject + first.reply + first.payload)
    leader.pub(first.reply.decode(), b"+ACK")
    leader.pub(NEXT, json.dumps({"batch": 2, "max_bytes": messages * size - less}).encode(), "next")
    net.run(TRAVEL)
    (second,) = leader.messages
    assert numbers(second).seq == 2
    leader.pub(second.reply.decode(), b"+ACK")
    net.run(TRAVEL)
    assert [message.headers.partition(b"\r\n")[0] for message in leader.messages[1:]] == [status] * less


@pytest.mark.req("CLU-CON-001", "CLU-CON-002", "CON-ACK-010")
def test_new_leader_resumes_from_the_consumers_state(net: ClusterNet, clients: list[Client]) -> None:
    """After a failover, acked messages stay acked, pending ones are redelivered with a higher count, then new ones."""
    consume(clients[0])
    first = fetch(net, clients[0], 5)
    for message in first[:2]:
        ack(clients[0], message)
    net.run(2 * SECOND)
    floor = info(clients[0])["ack_floor"]
    net.kill(net.leader(STREAM))
    net.elect(STREAM)
    net.run(ACK_WAIT + SECOND)

    client = next(client for client in clients if not client.closed)
    after = info(client)
    assert after["ack_floor"] == floor
    again = [numbers(message) for message in fetch(net, client, 20)]
    assert sorted((each.seq, each.times) for each in again) == [
        (3, 2), (4, 2), (5, 2), (6, 1), (7, 1), (8, 1), (9, 1), (10, 1),
    ]  # fmt: skip
    assert sorted(each.consumer_seq for each in again) == list(range(6, 14))


@pytest.mark.req("CLU-CON-002")
def test_the_ack_floor_never_moves_back(net: ClusterNet, clients: list[Client]) -> None:
    """The ack floor that clients see never decreases while successive leaders are killed with acks in flight."""
    consume(clients[0], ack_wait=2 * SECOND)
    floors = [0]
    for _ in range(4):
        client = next(client for client in clients if not client.closed)
        for message in fetch(net, client, 3):
            ack(client, message)
        net.run(TRAVEL)
        leader = net.elect(STREAM)
        net.kill(leader)
        net.elect(STREAM)
        net.start(leader)
        clients.append(net.connect(leader))
        net.elect()
        net.run(3 * SECOND)
        client = next(client for client in clients if not client.closed)
        floors.append(info(client)["ack_floor"]["stream_seq"])

    assert floors == sorted(floors)
    assert floors[-1] == 10
    assert len(set(net.digests("S"))) == 1


@pytest.mark.req("CLU-CON-002", "CON-PUL-017")
def test_waiting_pull_gets_409_when_the_leader_steps_down(net: ClusterNet, clients: list[Client]) -> None:
    """A waiting pull request is answered 409 when its leader steps down, so that the client asks again."""
    consume(clients[0], deliver_policy="new")
    leader = net.leader(STREAM)
    client = next(client for client in clients if client.server != leader)
    client.sub("waiting")
    client.pub(NEXT, json.dumps({"batch": 1, "expires": 60 * SECOND}).encode(), "waiting")
    net.run(TRAVEL)

    step_down(net.find_raft_groups(STREAM)[leader].raft, net.now)
    net.find_raft_groups(STREAM)[leader].schedule_processing()
    net.step(leader, DeadlineReached())
    net.run(TRAVEL)

    assert [message.headers.split(b"\r\n")[0] for message in client.messages] == [b"NATS/1.0 409 Leadership Change"]


@pytest.mark.req("CLU-CON-002", "CON-PUL-017")
@pytest.mark.parametrize("batch", [1, 3, 20])
def test_pull_with_uncommitted_deliveries_gets_409_on_leader_loss(
    net: ClusterNet, clients: list[Client], batch: int
) -> None:
    """The leader has chosen messages for the request, but loses leadership before their delivery is committed."""
    consume(clients[0])
    leader = net.leader(STREAM)
    client = next(client for client in clients if client.server == leader)
    net.isolate(leader)
    client.sub("waiting")
    client.pub(NEXT, json.dumps({"batch": batch, "expires": 60 * SECOND}).encode(), "waiting")
    net.run(30 * SECOND)

    assert [message.headers.split(b"\r\n")[0] for message in client.messages] == [b"NATS/1.0 409 Leadership Change"]


@pytest.mark.req("CLU-CON-001", "CON-PSH-001", "CON-PSH-002")
def test_push_consumer_delivers_to_any_server_across_a_failover(net: ClusterNet, clients: list[Client]) -> None:
    """Messages are pushed to a subscriber on any server once it subscribes, and the next leader continues."""
    consume(clients[0], deliver_subject="push", ack_policy="none")
    net.run(SECOND)
    leader = net.leader(STREAM)
    listener = next(client for client in clients if client.server != leader)
    listener.sub("push")
    net.run(SECOND)
    assert [int(payload) for payload in listener.take()] == list(range(1, 11))

    net.kill(leader)
    net.elect(STREAM)
    net.run(SECOND)
    assert listener.store("s", b"11")["seq"] == 11
    net.run(SECOND)
    assert listener.take() == [b"11"]


@pytest.mark.req("CON-API-013")
def test_a_deleted_consumer_is_gone_from_every_replica(net: ClusterNet, clients: list[Client]) -> None:
    """After a delete through any server, no server knows the consumer, and pull requests get no responders."""
    consume(clients[0])
    assert clients[2].api("CONSUMER.DELETE.S.c")["success"]
    net.run(2 * SECOND)

    assert [info(client)["error"]["err_code"] for client in clients] == [10014] * 3
    answer = clients[1].request(NEXT, b"1")
    assert answer is not None
    assert answer.headers.startswith(b"NATS/1.0 503")
    assert len(set(net.digests("S"))) == 1


@pytest.mark.req("CON-INA-001")
def test_inactive_consumer_is_deleted_after_a_leader_change(net: ClusterNet, clients: list[Client]) -> None:
    """An unused consumer is deleted after its inactive threshold, which a new leader starts counting again."""
    consume(clients[0], inactive_threshold=10 * SECOND)
    net.kill(net.leader(STREAM))
    net.elect(STREAM)
    client = next(client for client in clients if not client.closed)
    net.run(5 * SECOND)
    assert "error" not in info(client)

    net.run(8 * SECOND)
    assert info(client)["error"]["err_code"] == 10014


@pytest.mark.req("STR-RET-001")
def test_acked_work_queue_message_is_removed_from_every_replica(net: ClusterNet, clients: list[Client]) -> None:
    """A work queue message is removed from every replica when it is acknowledged, and not before."""
    config = {"name": "W", "subjects": ["w"], "num_replicas": 3, "retention": "workqueue"}
    clients[0].api("STREAM.CREATE.W", config)
    durable = {"durable_name": "d", "ack_policy": "explicit"}
    clients[1].api("CONSUMER.DURABLE.CREATE.W.d", {"stream_name": "W", "config": durable})
    for number in range(3):
        clients[2].store("w", b"%d" % number)
    clients[1].sub("jobs")
    clients[1].pub("$JS.API.CONSUMER.MSG.NEXT.W.d", b"2", "jobs")
    net.run(SECOND)
    ack(clients[1], clients[1].messages[0])
    net.run(2 * SECOND)

    assert clients[0].api("STREAM.INFO.W")["state"]["messages"] == 2
    assert len(set(net.digests("W"))) == 1
    net.check()


@pytest.mark.req("CLU-CHG-001", "CLU-PLC-005")
@pytest.mark.parametrize(("retention", "replicas"), [("limits", 1), ("interest", 3), ("workqueue", 3)])
def test_scale_up_scales_single_replica_consumer_unless_retention_is_limits(
    net: ClusterNet, clients: list[Client], retention: str, replicas: int
) -> None:
    """The consumers of an interest or work queue stream must have as many replicas as the stream."""
    config = {"name": "W", "subjects": ["w"], "retention": retention}
    clients[0].api("STREAM.CREATE.W", config)
    durable = {"durable_name": "d", "ack_policy": "explicit", "num_replicas": 1}
    clients[0].api("CONSUMER.CREATE.W.d", {"stream_name": "W", "config": durable})
    clients[0].api("STREAM.UPDATE.W", {**config, "num_replicas": 3})
    net.run(5 * SECOND)
    shown = clients[0].api("CONSUMER.INFO.W.d")
    assert (shown["config"]["num_replicas"], 1 + len(shown["cluster"].get("replicas", ()))) == (replicas, replicas)


def race(net: ClusterNet, clients: list[Client], stream: dict[str, object], *configs: dict[str, str]) -> list[int]:
    """Create consumers of a new stream concurrently on all servers. Return the error codes, with 0 for success."""
    body = {"name": "R", "subjects": ["r.*"], "num_replicas": 3, **stream}
    assert "error" not in clients[0].api("STREAM.CREATE.R", body)
    asked = []
    for number, config in enumerate(configs):
        client = clients[number % len(clients)]
        wish = {"stream_name": "R", "config": {"ack_policy": "explicit", **config}, "action": "create"}
        asked.append((client, client.ask(f"$JS.API.CONSUMER.CREATE.R.{config['name']}", json.dumps(wish).encode())))
    net.run(SECOND)
    answers = [client.answer(inbox) for client, inbox in asked]
    return sorted(json.loads(each.payload).get("error", {}).get("err_code", 0) for each in answers if each is not None)


@pytest.mark.req("CLU-CON-004")
def test_concurrent_consumer_creates_respect_max_consumers(net: ClusterNet, clients: list[Client]) -> None:
    """With a limit of two consumers, two of six concurrent requests succeed and the others get an error."""
    named = [{"name": f"c{number}", "durable_name": f"c{number}"} for number in range(6)]
    assert race(net, clients, {"max_consumers": 2}, *named) == [0, 0, 10026, 10026, 10026, 10026]
    assert clients[0].api("CONSUMER.NAMES.R")["total"] == 2


@pytest.mark.req("CLU-CON-004")
@pytest.mark.parametrize(
    ("stream", "names", "refusal"),
    [({}, "cc", 10148), ({"retention": "workqueue"}, "cd", 10099)],
    ids=["one name", "one work queue"],
)
def test_only_one_of_two_conflicting_concurrent_consumers_is_created(
    net: ClusterNet, clients: list[Client], stream: dict[str, object], names: str, refusal: int
) -> None:
    """Of two consumers that cannot coexist, one is created and the other request gets an error."""
    wishes = [{"name": name, "durable_name": name, "description": f"{position}"} for position, name in enumerate(names)]
    assert race(net, clients, stream, *wishes) == [0, refusal]


@pytest.mark.req("CLU-CON-004", "CON-API-013")
def test_immediately_recreated_consumer_starts_from_scratch(net: ClusterNet, clients: list[Client]) -> None:
    """Deliveries that the deleted consumer had in flight do not affect the new consumer."""
    consume(clients[0])
    leader = net.leader(STREAM)
    client = next(client for client in clients if client.server == leader)
    for message in fetch(net, client, 5):
        ack(client, message)
    net.run(SECOND)

    deleted = client.ask("$JS.API.CONSUMER.DELETE.S.c")
    wanted = {"durable_name": "c", "ack_policy": "explicit", "ack_wait": ACK_WAIT}
    made = client.ask(
        "$JS.API.CONSUMER.DURABLE.CREATE.S.c", json.dumps({"stream_name": "S", "config": wanted}).encode()
    )
    client.pub(NEXT, json.dumps({"batch": 3, "expires": SECOND}).encode(), "gone")
    client.sub("gone")
    client.pub(NEXT, json.dumps({"batch": 3, "expires": SECOND}).encode(), "gone")
    net.run(2 * SECOND)
    answers = [client.answer(inbox) for inbox in (deleted, made)]
    assert [b'"error"' in answer.payload for answer in answers if answer is not None] == [False, False]
    assert [numbers(message).seq for message in fetch(net, client, 10)] == list(range(1, 11))
    net.check()


@pytest.mark.req("CLU-CON-004", "CON-PAU-001")
def test_requests_for_one_consumer_are_validated_in_order(net: ClusterNet, clients: list[Client]) -> None:
    """An update right after a pause leaves the consumer paused, and a pause right after a delete finds no consumer."""
    consume(clients[0])
    client = next(client for client in clients if client.server == net.leader(STREAM))
    pause = json.dumps({"pause_until": "2033-01-01T00:00:00Z"}).encode()
    client.ask("$JS.API.CONSUMER.PAUSE.S.c", pause)
    assert consume(client, description="changed")["paused"]

    client.ask("$JS.API.CONSUMER.DELETE.S.c")
    answer = client.request("$JS.API.CONSUMER.PAUSE.S.c", pause)
    assert answer is not None
    assert json.loads(answer.payload)["error"]["err_code"] == 10014
    assert info(client)["error"]["err_code"] == 10014


@pytest.mark.req("CLU-INF-001", "CLU-PLC-005")
@pytest.mark.long
def test_consumer_info_lists_the_configured_number_of_replicas(clients: list[Client]) -> None:
    """The info lists the leader and the requested followers, and none for a single-replica or ephemeral consumer."""
    leader = clients[0].api("STREAM.INFO.S")["cluster"]["leader"]
    for config, others in (({"num_replicas": 0}, 2), ({"num_replicas": 3}, 2), ({"num_replicas": 2}, 1)):
        shown = consume(clients[0], **config)["cluster"]
        assert (shown["leader"], len(shown["replicas"])) == (leader, others)
        clients[0].api("CONSUMER.DELETE.S.c")
    assert consume(clients[0], num_replicas=1)["cluster"] == {"name": "test", "leader": leader}
    short = {"stream_name": "S", "config": {"name": "e", "ack_policy": "explicit"}}
    assert clients[0].api("CONSUMER.CREATE.S.e", short)["cluster"] == {"name": "test", "leader": leader}
