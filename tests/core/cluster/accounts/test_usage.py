"""An account's limits and counters apply to the whole cluster."""

import json
from pathlib import Path

import pytest

from refjs.core.account.config import AccountConfig, AccountLimits, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.cluster.accounts.notes import USAGE
from refjs.core.cluster.routes.messages import AccountNote
from refjs.core.engine.events import LeafOpened, LeafReceived
from refjs.core.types.units import SECOND, ConnId, ServerId
from refjs.core.wire.operations import Connect
from refjs.testing.identities import user_key, user_token
from tests.core.cluster.accounts.operator_net import TRAVEL, OperatorNet, User
from tests.support.cluster_net import ClusterNet, cluster

TOO_MANY = "maximum account active connections exceeded"


def limited(connections: int = -1, storage: int = -1) -> ClusterNet:
    """Return a cluster whose configured account has the user ``a`` and the given limits."""
    limits, jetstream = AccountLimits(max_connections=connections), JetStreamLimits(max_storage=storage)
    account = AccountConfig("A", users=(UserConfig("a", "a"),), limits=limits, jetstream=jetstream)
    return cluster(security=SecurityConfig((account,)))


def login(net: ClusterNet, server: str) -> User:
    """Connect the user ``a``, and wait until the other servers know about it."""
    user = User(net, server, user="a", **{"pass": "a"})
    net.run(TRAVEL)
    return user


@pytest.mark.req("CLU-ACC-002")
def test_the_connection_limit_counts_all_servers() -> None:
    """A server refuses a client while the account's connections on other servers fill the limit."""
    net = limited(2)
    first, _, third = (login(net, name) for name in net.names)
    assert (third.is_in, third.error) == (False, TOO_MANY)

    first.leave()
    net.run(TRAVEL)
    assert login(net, "n3").is_in


@pytest.mark.req("CLU-ACC-002")
def test_connection_count_is_correct_after_a_server_restart() -> None:
    """A restarted server's former connections no longer count, and that server learns the others' connections."""
    net = limited(2)
    login(net, "n1"), login(net, "n2")
    net.restart("n2")
    net.run(3 * SECOND)

    assert [login(net, "n2").is_in, login(net, "n2").is_in] == [True, False]


@pytest.mark.req("CLU-ACC-002")
def test_connections_over_the_limit_are_closed_after_a_partition() -> None:
    """Each side of a partition has the whole limit. After healing, only the newest connections are closed."""
    net = limited(3)
    users = [login(net, "n1"), login(net, "n2")]
    net.isolate("n1")
    net.run(10 * SECOND)
    users += [login(net, name) for name in ("n1", "n3", "n1", "n2")]
    assert all(user.is_in for user in users)

    net.heal()
    net.run(3 * SECOND)

    assert [user.error for user in users] == [""] * 3 + [TOO_MANY] * 3


@pytest.mark.req("CLU-ACC-002", "PRO-AUT-015")
def test_a_new_limit_closes_the_newest_connections(tmp_path: Path) -> None:
    """If a JWT introduces a limit, the cluster keeps exactly that many of the oldest connections."""
    site = OperatorNet(tmp_path)
    account = site.account()
    net = site.start()
    users = []
    for name in ("n1", "n1", "n2", "n3", "n1", "n2", "n3"):
        users.append(site.login(name, account))
        net.run(TRAVEL)

    site.push(site.jwt(account, {"conn": 3}))

    assert [user.closed for user in users] == [False] * 3 + [True] * 4


@pytest.mark.req("CLU-ACC-002")
def test_the_leaf_node_limit_counts_all_servers(tmp_path: Path) -> None:
    """With a limit of two leaf nodes, the third server refuses its first leaf node."""
    site = OperatorNet(tmp_path)
    account = site.account({"leaf": 2})
    net = site.start()
    for name in net.names:
        record = {"name": f"leaf-{name}", "jwt": user_token(user_key(), account, bearer_token=True)}
        net.step(name, LeafOpened(ConnId(7), "leaf", 1))
        net.step(name, LeafReceived(ConnId(7), [Connect(json.dumps(record).encode())]))
        net.run(TRAVEL)

    assert [len(node.broker.leafnodes.links) for node in net.nodes.values()] == [1, 1, 0]


@pytest.mark.req("CLU-ACC-003", "STR-ACC-002")
def test_the_storage_limit_counts_streams_on_other_servers() -> None:
    """Streams on different servers share the limit, and a purge on one server frees space on the others."""
    net = limited(storage=1_000)
    client = login(net, "n1")
    leaders = {client.api(f"STREAM.CREATE.{name}", {"name": name})["cluster"]["leader"] for name in "st"}
    assert len(leaders) == 2

    def fill(subject: str, most: int) -> int:
        stored = sum("error" not in client.store(subject, bytes(69)) for _ in range(most))  # 100 bytes each
        net.run(2 * SECOND + TRAVEL)
        return stored

    assert (fill("s", 7), fill("t", 7)) == (7, 3)
    client.api("STREAM.PURGE.s")
    net.run(2 * SECOND + TRAVEL)
    assert fill("t", 9) == 7


@pytest.mark.req("CLU-ACC-003")
def test_every_replica_reserves_space() -> None:
    """A stream reserves ``max_bytes`` once per replica against the account's limit."""
    client = login(limited(storage=3_000), "n1")
    wishes = {"A": (2_000, 3), "B": (900, 3), "C": (400, 1), "D": (300, 1)}
    answers = [
        client.api(f"STREAM.CREATE.{name}", {"name": name, "max_bytes": size, "num_replicas": replicas})
        for name, (size, replicas) in wishes.items()
    ]

    assert [each.get("error", {}).get("err_code") for each in answers] == [10047, None, 10047, None]


@pytest.mark.req("CLU-ACC-003")
def test_account_info_counts_the_requests_of_all_servers() -> None:
    """The API counters include the requests that stream leaders on other servers have answered."""
    net = limited()
    client = login(net, "n1")
    for name in "abc":
        client.api(f"STREAM.CREATE.{name}", {"name": name})
        client.api(f"CONSUMER.INFO.{name}.missing")
    net.run(2 * SECOND + TRAVEL)

    counted = client.api("INFO")["api"]
    assert (counted["total"], counted["errors"]) == (6, 3)


def test_invalid_account_state_from_a_peer_is_logged_and_ignored() -> None:
    """A truncated note or an unknown topic does not stop the server."""
    net = limited(1)
    net.deliver("n1", AccountNote(ServerId("n2"), 99, b"x"))
    net.deliver("n1", AccountNote(ServerId("n2"), USAGE, b"\x00\x00\x01"))

    assert sum("Invalid account state from n2" in line.text for _, line in net.lines) == 1
    assert login(net, "n1").is_in
