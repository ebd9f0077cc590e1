"""Accounts are as isolated in a cluster as on one server, and their limits cover data on all servers."""

import json

import pytest

from refjs.core.account.config import (
    AccountConfig,
    JetStreamLimits,
    Permissions,
    SecurityConfig,
    SubjectRule,
    UserConfig,
)
from refjs.core.replica.metadata_entries import AssignStream, read_assignments
from refjs.core.types.config import StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.units import SECOND
from tests.compiled_core import needs_interpreted_core
from tests.support.call_counts import count_calls
from tests.support.cluster_net import LATENCY, Client, cluster

TRAVEL = 4 * LATENCY
SECURITY = SecurityConfig(
    accounts=(
        AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits(max_streams=1)),
        AccountConfig("B", users=(UserConfig("b", "b"),), jetstream=JetStreamLimits()),
        AccountConfig(
            "C",
            users=(
                UserConfig("c", "c"),
                UserConfig("d", "d", permissions=Permissions(subscribe=SubjectRule(deny=("x.no",)))),
            ),
        ),
        AccountConfig("$SYS", users=(UserConfig("s", "s"),)),
    )
)


@pytest.mark.req("PRO-ACC-001")
def test_routed_message_stays_in_its_account() -> None:
    """A message published on one server reaches the same account on other servers, and no other account."""
    net = cluster(security=SECURITY)
    publisher, same, other = net.connect("n1", "a"), net.connect("n2", "a"), net.connect("n2", "b")
    same.sub(">")
    other.sub(">")
    net.run(TRAVEL)
    publisher.pub("x", b"!")
    net.run(TRAVEL)
    assert (same.take(), other.take()) == ([b"!"], [])


@pytest.mark.req("PRO-PRM-004")
def test_subscribe_deny_applies_to_routed_messages() -> None:
    """A wildcard subscription receives messages from another server, except on denied subjects."""
    net = cluster(security=SECURITY)
    publisher, listener = net.connect("n1", "c"), net.connect("n2", "d")
    listener.sub("x.>")
    net.run(TRAVEL)
    publisher.pub("x.no", b"no")
    publisher.pub("x.yes", b"yes")
    net.run(TRAVEL)
    assert listener.take() == [b"yes"]


@pytest.mark.req("PRO-ACC-001", "CFG-JS-003", "CFG-JS-004")
def test_streams_of_a_cluster_belong_to_their_accounts() -> None:
    """Accounts can have streams of the same name, and each request is subject to its own account's limits."""
    net = cluster(security=SECURITY)
    net.run(2 * SECOND)
    a, b, c = (net.connect("n1", name) for name in "abc")
    for client in (a, b):
        answer = client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
        assert answer["config"]["name"] == "S"
    assert a.api("STREAM.CREATE.T", {"name": "T", "subjects": ["t"]})["error"]["err_code"] == 10027
    assert b.api("STREAM.CREATE.T", {"name": "T", "subjects": ["t"]})["config"]["name"] == "T"
    assert c.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})["error"]["err_code"] == 10039
    assert a.request("s", b"1") is not None
    assert a.api("STREAM.INFO.S")["state"]["messages"] == 1
    assert b.api("STREAM.INFO.S")["state"]["messages"] == 0


@pytest.mark.req("CFG-JS-003", "CLU-CON-004")
def test_concurrent_stream_creates_respect_max_streams() -> None:
    """Concurrent create requests through different servers do not exceed the account's stream limit."""
    net = cluster(security=SECURITY)
    net.run(2 * SECOND)
    clients = [net.connect(name, "a") for name in net.names]
    asked = []
    for number in range(6):
        client, body = clients[number % 3], json.dumps({"name": f"S{number}", "subjects": [f"s{number}"]}).encode()
        asked.append((client, client.ask(f"$JS.API.STREAM.CREATE.S{number}", body)))
    net.run(SECOND)
    answers = [client.answer(inbox) for client, inbox in asked]
    errors = [json.loads(each.payload).get("error", {}).get("err_code", 0) for each in answers if each is not None]
    assert sorted(errors) == [0, 10027, 10027, 10027, 10027, 10027]
    assert clients[0].api("STREAM.NAMES")["total"] == 1


@pytest.mark.req("STR-API-013")
@pytest.mark.parametrize("request_name", ["INFO", "STREAM.NAMES", "STREAM.INFO.S", "FOO"])
def test_system_account_request_gets_exactly_one_error(request_name: str) -> None:
    """As in nats-server, exactly one server answers that the system account has no JetStream."""
    net = cluster(security=SECURITY)
    net.run(2 * SECOND)
    admin = net.connect("n1", "s")
    admin.sub("answers")
    admin.pub(f"$JS.API.{request_name}", reply="answers")
    net.run(SECOND)
    assert [json.loads(answer)["error"]["err_code"] for answer in admin.take()] == [10039]


@pytest.mark.req("PRO-ACC-001", "CLU-REC-001")
def test_account_named_left_keeps_its_streams_after_compaction() -> None:
    """An account's streams survive metadata compaction, even if its name matches one of the server's own files."""
    account = AccountConfig("left", users=(UserConfig("l", "l"),), jetstream=JetStreamLimits())
    net = cluster(size=1, compact_entries=5, security=SecurityConfig((account,)))
    client = net.connect("n1", "l")
    for number in range(6):
        client.api(f"STREAM.CREATE.S{number}", {"name": f"S{number}"})
        client.store(f"S{number}")
    net.restart("n1")
    net.elect("/S0-")
    assert net.connect("n1", "l").api("STREAM.INFO.S0")["state"]["messages"] == 1


def _cost_asleep(number: int) -> float:
    """Return the calls for each of ``number`` new streams of an account that this server does not serve."""
    net = cluster(size=1)
    jetstream = net.nodes["n1"].broker.jetstream
    assert jetstream is not None

    def assign() -> None:
        for each in range(number):
            config = encode_config(StreamConfig(name=f"S{each}", subjects=[f"s{each}"]))
            jetstream.propose(AssignStream("Z", f"S{each}", config, f"Z/S{each}-x", ["n1"], b"", net.now))
        net.run(SECOND)

    calls = count_calls(assign)
    assert len(read_assignments(jetstream.snapshot())) == number
    return calls / number


@pytest.mark.req("CLU-MET-002", "CFG-JS-004")
@needs_interpreted_core
def test_assigning_an_unserved_stream_takes_constant_time() -> None:
    """Recording a stream of an account without JetStream costs no more with many streams than with few."""
    assert _cost_asleep(1000) < 2 * _cost_asleep(100)


def _stored(client: Client, subject: str) -> int:
    """Return how many messages of 100 stored bytes each are accepted before one is rejected."""
    return next(number for number in range(100) if "error" in client.store(subject, bytes(69)))


@pytest.mark.req("STR-ACC-002")
def test_every_replica_counts_towards_account_storage() -> None:
    """Each replica counts in the account's reported usage and against its limit."""
    account = AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits(max_storage=1_000))
    client = cluster(security=SecurityConfig((account,))).connect("n1", "a")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    client.api("STREAM.CREATE.M", {"name": "M", "storage": "memory", "max_bytes": 500, "num_replicas": 3})

    assert _stored(client, "s") == 3
    reported = client.api("INFO")
    assert (reported["storage"], reported["reserved_memory"]) == (900, 1500)


@pytest.mark.req("STR-ACC-002")
def test_a_stream_is_held_to_the_limit_of_its_tier() -> None:
    """A tier's limit is per replica, and streams in other tiers do not count against it."""
    tiers = ("R1", JetStreamLimits(max_storage=200)), ("R3", JetStreamLimits(max_storage=500))
    account = AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits(), jetstream_tiers=tiers)
    client = cluster(security=SecurityConfig((account,))).connect("n1", "a")
    for name, replicas in (("s", 3), ("t", 1)):
        client.api(f"STREAM.CREATE.{name}", {"name": name, "num_replicas": replicas})

    assert (_stored(client, "s"), _stored(client, "t")) == (5, 2)


@pytest.mark.req("STR-API-021")
def test_a_consumer_counts_in_the_tier_of_its_own_replica_count() -> None:
    """Both consumers belong to a stream with three replicas."""
    tiers = ("R1", JetStreamLimits()), ("R3", JetStreamLimits())
    account = AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits(), jetstream_tiers=tiers)
    client = cluster(security=SecurityConfig((account,))).connect("n1", "a")
    client.api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    for name, replicas in (("C", 0), ("D", 1)):
        config = {"durable_name": name, "num_replicas": replicas}
        client.api(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})

    info = client.api("INFO")
    assert (info["consumers"], [each["consumers"] for each in info["tiers"].values()]) == (2, [1, 1])


@pytest.mark.req("CLU-CHG-008")
@pytest.mark.parametrize(
    ("change", "err_code"),
    [
        ({"num_replicas": 2}, 10120),
        ({"num_replicas": 2, "placement": {"tags": ["a"]}}, 10123),
        ({"num_replicas": 3, "placement": {"tags": ["a"]}, "max_bytes": 501}, 10047),
    ],
)
def test_an_update_is_checked_for_space_then_for_a_move_then_for_its_tier(
    change: dict[str, object], err_code: int
) -> None:
    """An update with several faults gets the error that nats-server gives first."""
    tiers = ("R1", JetStreamLimits(max_storage=200)), ("R3", JetStreamLimits(max_storage=500))
    account = AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits(), jetstream_tiers=tiers)
    client = cluster(security=SecurityConfig((account,))).connect("n1", "a")
    client.api("STREAM.CREATE.S", {"name": "S"})

    assert client.api("STREAM.UPDATE.S", {"name": "S", **change})["error"]["err_code"] == err_code
