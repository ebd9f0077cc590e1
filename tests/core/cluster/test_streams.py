"""Replicated streams: what the clients of any server see, and what each server stores."""

import json
import re
from collections.abc import Callable
from typing import Any

import pytest

from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.raft.messages import AppendEntries
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.core.wire import headers
from tests.support.cluster_net import LATENCY, Client, ClusterNet, cluster

TRAVEL = 6 * LATENCY
CONFIG = {"name": "S", "subjects": ["s.>"], "num_replicas": 3}
STREAM = "/S-"
CODES = {"exists": 10058, "overlap": 10065, "missing": 10059, "peers": 10005}


@pytest.fixture
def net() -> ClusterNet:
    return cluster()


@pytest.fixture
def clients(net: ClusterNet) -> list[Client]:
    """Return a client of each server."""
    return [net.connect(name) for name in net.names]


def create(client: Client, **config: object) -> Any:  # noqa: ANN401 - JSON
    wanted = {**CONFIG, **config}
    return client.api(f"STREAM.CREATE.{wanted['name']}", wanted)


def ask(client: Client, endpoint: str, body: object) -> bytes:
    return client.ask(f"$JS.API.{endpoint}", b"" if body is None else json.dumps(body).encode())


def got(client: Client, inbox: bytes) -> Any:  # noqa: ANN401 - JSON
    answer = client.answer(inbox)
    return None if answer is None else json.loads(answer.payload)


def code(answer: Any) -> int:  # noqa: ANN401 - JSON
    found: int = answer["error"]["err_code"]
    return found


def stored(net: ClusterNet) -> list[dict[int, bytes]]:
    """Return the messages that each running server stores for the stream."""
    hosts = []
    for node in net.nodes.values():
        assert node.broker.jetstream is not None
        hosts += [each.hosts["S"] for each in node.broker.jetstream.streams.values() if "S" in each.hosts]
    return [{m.seq: m.body for m in host.replica.stream.store.messages()} for host in hosts]


def agree(net: ClusterNet, copies: int = 3) -> None:
    """Let the cluster settle, and assert that its invariants hold and that all replicas are equal."""
    net.run(3 * SECOND)
    net.check()
    digests = net.digests("S")
    assert len(digests) == copies
    assert len(set(digests)) == 1


# -- creating -----------------------------------------------------------------------------------------------------


@pytest.mark.req("CLU-MET-002", "CLU-MET-004", "STR-CRT-003")
def test_a_stream_is_created_at_any_server_and_answered_once(net: ClusterNet, clients: list[Client]) -> None:
    """Whichever server gets the request, the stream's first leader responds once and sends one advisory."""
    clients[0].sub("$JS.EVENT.ADVISORY.STREAM.>")
    for number, client in enumerate(clients):
        name = f"S{number}"
        answer = create(client, name=name, subjects=[f"{name}.>"])

        assert answer["did_create"]
        assert len(net.find_raft_groups(f"/{name}-")) == 3
    net.run(20 * SECOND)
    advisories = [each for payload in clients[0].take() if "action" in (each := json.loads(payload))]
    assert sorted((each["action"], each["stream"]) for each in advisories) == [("create", f"S{n}") for n in range(3)]


@pytest.mark.req("STR-CRT-003")
def test_identical_create_succeeds_and_conflicting_create_fails(clients: list[Client]) -> None:
    """An identical configuration succeeds again. A different one with the same name or subjects is rejected."""
    first = create(clients[0])
    again = create(clients[1])
    assert again["config"] == first["config"]
    assert again["created"] == first["created"]

    assert code(create(clients[2], max_msgs=5)) == CODES["exists"]
    assert code(create(clients[2], name="T", subjects=["s.x"])) == CODES["overlap"]


def test_concurrent_identical_creates_all_succeed(net: ClusterNet, clients: list[Client]) -> None:
    """Concurrent identical create requests make one stream, and every client gets a response."""
    inboxes = [ask(client, "STREAM.CREATE.S", CONFIG) for client in clients]
    net.run(5 * SECOND)

    answers = [got(client, inbox) for client, inbox in zip(clients, inboxes, strict=True)]
    assert all(answer is not None and "error" not in answer for answer in answers)
    assert len({group.name for group in net.find_raft_groups(STREAM).values()}) == 1


@pytest.mark.parametrize(
    ("second", "refusal"),
    [({**CONFIG, "max_msgs": 7}, "exists"), ({**CONFIG, "name": "T"}, "overlap")],
    ids=["another configuration", "the same subjects"],
)
def test_only_the_first_of_two_conflicting_creates_succeeds(
    net: ClusterNet, clients: list[Client], second: dict[str, object], refusal: str
) -> None:
    """If conflicting create requests are concurrent, all servers keep the first and reject the other."""
    first = ask(clients[0], "STREAM.CREATE.S", CONFIG)
    other = ask(clients[0], f"STREAM.CREATE.{second['name']}", second)
    net.run(5 * SECOND)

    assert "error" not in got(clients[0], first)
    assert code(got(clients[0], other)) == CODES[refusal]
    assert [client.api("STREAM.NAMES")["streams"] for client in clients] == [["S"]] * 3
    assert all(len(node.stream_replica_digests()) == 1 for node in net.nodes.values())


@pytest.mark.req("CLU-PLC-002")
def test_more_replicas_than_servers_is_rejected(clients: list[Client]) -> None:
    """A request for five replicas on three servers finds no suitable peers."""
    answer = create(clients[1], num_replicas=5)

    assert code(answer) == CODES["peers"]
    assert answer["error"]["description"].startswith("no suitable peers for placement")


@pytest.mark.req("CLU-RD-005")
def test_a_stream_that_does_not_exist_is_not_found_at_any_server(clients: list[Client]) -> None:
    """Whichever server gets a request for a missing stream, exactly one server responds at once."""
    for client in clients:
        for endpoint in ("STREAM.INFO.NO", "STREAM.DELETE.NO", "CONSUMER.NAMES.NO"):
            assert code(client.api(endpoint, timeout=100 * MILLISECOND)) == CODES["missing"]


# -- updating and deleting ----------------------------------------------------------------------------------------


def test_an_update_reaches_every_replica(net: ClusterNet, clients: list[Client]) -> None:
    """After an update through any server, every replica has the new configuration and enforces it."""
    create(clients[0])
    for number in range(5):
        clients[1].store("s.a", b"%d" % number)

    answer = clients[2].api("STREAM.UPDATE.S", {**CONFIG, "subjects": ["s.>", "t"], "max_msgs": 2})
    assert answer["config"]["max_msgs"] == 2
    net.run(TRAVEL)
    assert clients[1].store("t", b"5")["seq"] == 6

    agree(net)
    assert stored(net) == [{5: b"4", 6: b"5"}] * 3


def test_update_takes_effect_even_if_the_stream_leader_dies(net: ClusterNet, clients: list[Client]) -> None:
    """The stream's next leader applies a committed metadata update that the previous leader did not finish."""
    create(clients[0])
    leader = net.leader(STREAM)
    meta = net.leader()

    def loses(source: str, _target: str, message: object) -> bool:  # silences only the stream's group
        return source == leader and isinstance(message, GroupMessage) and STREAM in message.group

    net.loses = loses
    asker = next(client for client in clients if client.server != leader)
    ask(asker, "STREAM.UPDATE.S", {**CONFIG, "max_msgs": 3})
    net.run(2 * SECOND)
    net.kill(leader)
    net.elect(STREAM)
    if meta == leader:
        net.elect()
    net.run(SECOND)

    survivor = next(client for client in clients if not client.closed)
    assert survivor.api("STREAM.INFO.S")["config"]["max_msgs"] == 3
    net.start(leader)
    agree(net)


def test_concurrent_updates_converge_on_one_config(net: ClusterNet, clients: list[Client]) -> None:
    """After concurrent updates, all servers report the same configuration."""
    create(clients[0])
    for limit in range(1, 8):
        ask(clients[limit % 3], "STREAM.UPDATE.S", {**CONFIG, "max_msgs": limit})
        net.run(100_000)
    net.run(5 * SECOND)

    assert len({client.api("STREAM.INFO.S")["config"]["max_msgs"] for client in clients}) == 1
    agree(net)


@pytest.mark.req("STR-DEL-001")
def test_a_deleted_stream_leaves_nothing_behind(net: ClusterNet, clients: list[Client]) -> None:
    """After a delete, no server has the stream's group, its files or interest in its subjects."""
    create(clients[0])
    clients[0].store("s.a", b"x")
    group = net.find_raft_groups(STREAM)["n1"].name

    assert clients[2].api("STREAM.DELETE.S")["success"]
    net.run(3 * SECOND)

    assert net.find_raft_groups(STREAM) == {}
    assert [disk.list(group) for disk in net.disks.values()] == [[], [], []]
    answer = clients[1].request("s.a", b"y")
    assert answer is not None
    assert answer.headers.startswith(b"NATS/1.0 503")


def test_recreated_stream_is_empty(net: ClusterNet, clients: list[Client]) -> None:
    """A stream that reuses the name of a deleted stream has none of the old data on any replica."""
    create(clients[0])
    clients[0].store("s.a", b"old")
    old = net.find_raft_groups(STREAM)["n1"].name
    clients[0].api("STREAM.DELETE.S")
    create(clients[1])

    assert clients[2].store("s.a", b"new")["seq"] == 1
    agree(net)
    assert {group.name for group in net.find_raft_groups(STREAM).values()} != {old}
    assert stored(net) == [{1: b"new"}] * 3


def test_create_racing_a_delete_does_not_revive_the_stream(net: ClusterNet, clients: list[Client]) -> None:
    """A create request that is decided after a pending delete makes a new stream, not the old group."""
    create(clients[0])
    clients[0].store("s.a", b"old")
    old = net.find_raft_groups(STREAM)
    gone = ask(clients[0], "STREAM.DELETE.S", None)
    again = ask(clients[0], "STREAM.CREATE.S", CONFIG)
    net.run(5 * SECOND)

    assert got(clients[0], gone)["success"]
    assert got(clients[0], again)["state"]["messages"] == 0
    assert {each.name for each in old.values()}.isdisjoint(each.name for each in net.find_raft_groups(STREAM).values())


def test_a_server_that_was_away_learns_of_a_deletion(net: ClusterNet, clients: list[Client]) -> None:
    """A server that was down while a stream was deleted and recreated ends up with only the new stream."""
    create(clients[0])
    clients[0].store("s.a", b"old")
    away = net.followers()[0]
    net.kill(away)
    client = next(client for client in clients if not client.closed)
    if not net.leader(STREAM):
        net.elect(STREAM)
    client.api("STREAM.DELETE.S")
    create(client)
    client.store("s.a", b"new")
    net.start(away)
    net.run(12 * SECOND)

    agree(net)
    assert stored(net) == [{1: b"new"}] * 3
    assert len({name.split("/")[1] for name in net.disks[away].list("$G/")}) == 1


# -- looking ------------------------------------------------------------------------------------------------------


@pytest.mark.req("CLU-RD-001", "CLU-MET-002", "CLU-INF-004")
def test_every_server_gives_the_same_answers(net: ClusterNet, clients: list[Client]) -> None:
    """Names, lists, infos, messages and account statistics are the same through every server."""
    create(clients[0])
    for number in range(4):
        clients[number % 3].store(f"s.{number}", b"%d" % number)
    net.run(3 * SECOND)

    bodies: dict[str, object] = {
        "STREAM.NAMES": None,
        "STREAM.LIST": None,
        "STREAM.INFO.S": {"subjects_filter": ">"},
        "STREAM.MSG.GET.S": {"seq": 3},
        "INFO": None,
    }
    for endpoint, body in bodies.items():
        answers = [client.api(endpoint, body) for client in clients]
        assert all("error" not in answer for answer in answers)
        assert len({_timeless(answer) for answer in answers}) == 1
    assert clients[0].api("INFO")["streams"] == 1
    assert clients[0].api("STREAM.LIST")["streams"][0]["state"]["messages"] == 4
    leader = net.leader(STREAM)
    assert clients[0].api("STREAM.INFO.S")["cluster"]["leader"] == leader


def _timeless(answer: Any) -> str:  # noqa: ANN401 - JSON
    """Return a response without its timestamps and without the counters that a request changes."""
    without = {key: value for key, value in answer.items() if key not in {"ts", "api"}}
    for each in without.get("streams", []) if isinstance(without.get("streams"), list) else []:
        if isinstance(each, dict):
            each.pop("ts", None)
    return re.sub(r'"active": \d+', "", json.dumps(without))


# -- publishing ---------------------------------------------------------------------------------------------------


@pytest.mark.req("CLU-PUB-001", "CLU-PUB-005")
def test_publish_through_any_server_is_acked_and_stored_by_all(net: ClusterNet, clients: list[Client]) -> None:
    """Publishes through the leader and the followers get consecutive sequences, and all replicas store them."""
    create(clients[0])

    acks = [clients[number % 3].store("s.a", b"%d" % number)["seq"] for number in range(9)]
    assert acks == list(range(1, 10))
    agree(net)
    assert stored(net) == [{number + 1: b"%d" % number for number in range(9)}] * 3


@pytest.mark.req("CLU-PUB-001", "CLU-PUB-002")
def test_an_ack_waits_for_a_quorum(net: ClusterNet, clients: list[Client]) -> None:
    """A publish is acknowledged with one of two followers reachable. With none, it waits until one returns."""
    create(clients[0])
    leader = net.leader(STREAM)
    client = next(client for client in clients if client.server == leader)
    one, other = net.followers(STREAM)
    net.isolate(one)
    assert client.store("s.a", b"1")["seq"] == 1

    net.isolate(other)
    inbox = client.ask("s.a", b"2")
    net.run(3 * SECOND)
    assert client.answer(inbox) is None

    net.heal()
    net.run(3 * SECOND)
    assert got(client, inbox)["seq"] == 2
    agree(net)


@pytest.mark.req("CLU-PUB-003", "CLU-PUB-004")
def test_deposed_leaders_uncommitted_publishes_are_never_acked(net: ClusterNet, clients: list[Client]) -> None:
    """Publishes to a partitioned leader get no ack, even after a new leader's entries take their log indexes."""
    create(clients[0])
    leader = net.leader(STREAM)
    cut_off = next(client for client in clients if client.server == leader)
    others = [client for client in clients if client is not cut_off]
    net.isolate(leader)
    lost = [cut_off.ask("s.a", b"lost %d" % number) for number in range(5)]
    gone = ask(cut_off, "STREAM.PURGE.S", {})
    assert net.run_until(lambda: any(net.find_raft_groups(STREAM)[c.server].raft.leads() for c in others), 40 * SECOND)
    net.run(SECOND)
    kept = [others[0].store("s.a", b"kept %d" % number)["seq"] for number in range(7)]

    net.heal()
    net.run(15 * SECOND)

    assert [cut_off.answer(inbox) for inbox in [*lost, gone]] == [None] * 6
    assert kept == list(range(1, 8))
    agree(net)
    assert stored(net) == [{number + 1: b"kept %d" % number for number in range(7)}] * 3


@pytest.mark.req("CLU-PUB-006", "STR-DUP-001")
def test_duplicates_are_known_to_the_next_leader(net: ClusterNet, clients: list[Client]) -> None:
    """A message ID that one leader stored is a duplicate with the same sequence for its successor."""
    create(clients[0])
    assert clients[0].store("s.a", b"once", msg_id="id-1")["seq"] == 1
    net.kill(net.leader(STREAM))
    net.elect(STREAM)
    net.run(SECOND)

    client = next(client for client in clients if not client.closed)
    ack = client.store("s.a", b"once", msg_id="id-1")
    assert (ack["seq"], ack["duplicate"]) == (1, True)
    assert client.store("s.a", b"twice", msg_id="id-2")["seq"] == 2


@pytest.mark.req("CLU-PUB-006")
def test_msg_id_of_an_uncommitted_publish_can_be_reused(net: ClusterNet, clients: list[Client]) -> None:
    """The message ID of a publish that never committed may be used again."""
    create(clients[0])
    leader = net.leader(STREAM)
    cut_off = next(client for client in clients if client.server == leader)
    net.isolate(leader)
    cut_off.ask("s.a", b"lost", headers.build(b"", [(b"Nats-Msg-Id", b"id")]))
    net.run(40 * SECOND)
    net.heal()
    net.run(5 * SECOND)

    ack = cut_off.store("s.a", b"again", msg_id="id")
    assert (ack["seq"], ack.get("duplicate")) == (1, None)
    agree(net)


def test_refused_messages_take_no_sequence(net: ClusterNet, clients: list[Client]) -> None:
    """A message that the stream refuses is answered with the error and leaves no gap."""
    create(clients[0], max_msg_size=4)

    assert code(clients[1].store("s.a", b"too long")) == 10054
    assert clients[1].store("s.a", b"fits")["seq"] == 1
    agree(net)


def test_max_age_expires_messages_identically_on_every_replica(net: ClusterNet, clients: list[Client]) -> None:
    """All replicas expire messages at the same point, because the leader decides when."""
    create(clients[0], max_age=2 * SECOND, duplicate_window=SECOND)
    for number in range(3):
        clients[number].store("s.a", b"%d" % number)
        net.run(SECOND)

    agree(net)
    assert stored(net) == [{}] * 3


def test_single_replica_stream_is_usable_from_every_server(net: ClusterNet, clients: list[Client]) -> None:
    """A stream on one server can be created, published to, read and deleted through any server."""
    answer = create(clients[0], num_replicas=1)
    assert answer["did_create"]
    (home,) = net.find_raft_groups(STREAM)

    assert [client.store("s.a", b"x")["seq"] for client in clients] == [1, 2, 3]
    infos = [client.api("STREAM.INFO.S") for client in clients]
    assert [(info["state"]["messages"], info["cluster"]["leader"]) for info in infos] == [(3, home)] * 3
    net.restart(home)
    net.elect(STREAM)
    net.run(3 * SECOND)
    elsewhere = next(client for client in clients if client.server != home)
    assert elsewhere.store("s.a", b"x")["seq"] == 4
    assert elsewhere.api("STREAM.DELETE.S")["success"]
    net.run(SECOND)
    assert net.find_raft_groups(STREAM) == {}


def test_streams_are_spread_over_the_servers(net: ClusterNet, clients: list[Client]) -> None:
    """Single-replica streams are placed on the servers that have the fewest streams."""
    for number in range(6):
        create(clients[0], name=f"S{number}", subjects=[f"s{number}"], num_replicas=1)
    net.run(SECOND)

    assert [len(node.stream_replica_digests()) for node in net.nodes.values()] == [2, 2, 2]


# -- how often something is sent ----------------------------------------------------------------------------------


def test_publishes_in_one_read_are_replicated_in_one_append(net: ClusterNet, clients: list[Client]) -> None:
    """One read becomes one entry, except for its first message, which checks for space. One packet carries both."""
    create(clients[0])
    leader = next(client for client in clients if client.server == net.leader(STREAM))
    net.run(SECOND)
    net.sent.clear()
    leader.send(b"".join(b"PUB s.a 1\r\n%d\r\n" % (number % 10) for number in range(50)))

    assert [len(message.entries) for message in _appends(net.sent)] == [2, 2]
    agree(net)
    assert leader.api("STREAM.INFO.S")["state"]["messages"] == 50


def _appends(sent: list[Any]) -> list[AppendEntries]:
    is_append: Callable[[Any], bool] = lambda m: isinstance(m, GroupMessage) and isinstance(m.message, AppendEntries)  # noqa: E731
    return [message.message for _, _, message in sent if is_append(message) and message.message.entries]


@pytest.mark.req("STR-SCH-005", "STR-SCH-007")
def test_message_schedule_continues_after_a_leader_change(net: ClusterNet, clients: list[Client]) -> None:
    """Scheduled messages are the same on all replicas, and the next leader resumes where the last one stopped."""
    create(clients[0], subjects=["s.>", "t"], allow_msg_schedules=True)
    block = headers.build(b"", [(b"Nats-Schedule", b"@every 5s"), (b"Nats-Schedule-Target", b"t")])
    assert clients[0].request("s.a", b"tick", block) is not None
    net.run(12 * SECOND)
    leader = net.leader(STREAM)
    net.kill(leader)
    net.run(20 * SECOND)
    net.start(leader)
    net.run(3 * SECOND)
    net.check()
    assert net.run_until(lambda: len(set(net.digests("S"))) == 1, 2 * SECOND)  # a tick may be on its way to followers
    assert len(net.digests("S")) == 3
    ticks = [body for body in stored(net)[0].values() if b"Nats-Scheduler: s.a" in body]
    assert 5 <= len(ticks) <= 8
    assert len(set(ticks)) == len(ticks)


@pytest.mark.req("STR-CRT-003")
def test_repeated_create_that_follows_an_uncommitted_deletion_creates_the_stream(net: ClusterNet) -> None:
    """The request is valid both before and after the deletion, so "stream not found" is never the right response."""
    client = net.connect(net.elect())
    assert "config" in client.api("STREAM.CREATE.S", CONFIG)
    client.ask("$JS.API.STREAM.DELETE.S")

    assert client.api("STREAM.CREATE.S", CONFIG).get("error") is None
    assert "config" in client.api("STREAM.INFO.S")


@pytest.mark.req("CON-SRC-005", "CON-RST-001")
def test_repeated_create_of_a_sourcing_consumer_selects_the_last_messages_again() -> None:
    """The request resets the consumer, and a reset applies ``last_per_subject`` again."""
    client = cluster().connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    config = {"durable_name": "C", "sourcing": True, "deliver_policy": "last_per_subject", "filter_subject": "s"}
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config})
    for _ in range(3):
        client.store("s", b"x")
    again = client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": config | {"description": "again"}})
    assert again["num_pending"] == 1
