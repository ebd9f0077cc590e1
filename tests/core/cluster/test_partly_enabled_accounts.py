"""An account has JetStream on only some servers of a cluster, as during a rolling configuration reload."""

from typing import Final

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.engine.events import SecurityChanged
from refjs.core.types.units import SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster

STREAM: Final = "/S-"


def security(*, jetstream: bool) -> SecurityConfig:
    """Return a server configuration in which the account ``A`` has JetStream or does not."""
    limits = JetStreamLimits() if jetstream else None
    account = AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=limits)
    return SecurityConfig(accounts=(account, AccountConfig("$SYS", users=(UserConfig("s", "s"),))))


def sleep(net: ClusterNet, server: str) -> None:
    """Disable JetStream for the account on one server."""
    net.step(server, SecurityChanged(security(jetstream=False)))


def wake(net: ClusterNet, server: str) -> None:
    """Enable JetStream for the account on one server."""
    net.step(server, SecurityChanged(security(jetstream=True)))


@pytest.fixture
def net() -> ClusterNet:
    return cluster(size=4, security=security(jetstream=True))


@pytest.fixture
def client(net: ClusterNet) -> Client:
    """Return a client of ``n4`` that has created a stream with three replicas."""
    net.crown("n4")
    client = net.connect("n4", "a")
    assert "error" not in client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    return client


def settles(net: ClusterNet, client: Client) -> bool:
    """Return whether the stream's replicas reach their assigned servers."""
    net.run(30 * SECOND)
    return "desired" not in client.api("STREAM.INFO.S")["cluster"]


@pytest.mark.req("CLU-PUB-002", "CFG-RLD-002")
def test_leader_hands_over_when_its_account_loses_jetstream(net: ClusterNet, client: Client) -> None:
    """A server that may not serve a stream hands it over, and later applies the changes that it missed."""
    first = next(name for name in net.find_raft_groups(STREAM) if name != "n4")
    net.crown(first, STREAM)
    sleep(net, first)
    net.run(10 * SECOND)
    assert client.store("s")["seq"] == 1
    client.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 1})
    net.run(10 * SECOND)
    wake(net, first)
    assert settles(net, client)
    assert client.store("s")["seq"] == 2


@pytest.mark.req("CLU-CHG-005", "STR-DEL-001")
def test_moved_stream_is_removed_where_jetstream_is_disabled(net: ClusterNet, client: Client) -> None:
    """A stream that moves off a server on which its account has no JetStream is deleted there."""
    gone = next(name for name in net.find_raft_groups(STREAM) if name != "n4")
    sleep(net, gone)
    client.api("STREAM.PEER.REMOVE.S", {"peer": gone})
    assert settles(net, client)
    assert (gone in net.find_raft_groups(STREAM), net.disks[gone].list("A/")) == (False, [])


@pytest.mark.req("CLU-CHG-001", "CFG-RLD-002")
@pytest.mark.long
def test_stream_scales_if_the_meta_leader_has_the_account_disabled(net: ClusterNet, client: Client) -> None:
    """The meta leader manages all streams, whether or not it may serve them."""
    other = net.connect(next(name for name in net.find_raft_groups(STREAM) if name != "n4"), "a")
    client.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 1})
    sleep(net, "n4")
    assert settles(net, other)


@pytest.mark.req("CLU-PUB-002", "CLU-REC-001")
def test_healthy_server_leads_if_others_are_disabled_or_damaged() -> None:
    """The disabled server and the damaged server do not pass the leadership back and forth forever."""
    net = cluster(security=security(jetstream=True))
    net.crown("n3")
    client = net.connect("n3", "a")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    net.crown("n1", STREAM)
    net.nodes["n2"]._logs.mark_damaged(net.find_raft_groups(STREAM)["n2"], "its index is damaged", ReplicaHealth.BROKEN)
    sleep(net, "n1")
    net.run(30 * SECOND)
    assert net.leader(STREAM) == "n3"
    assert client.store("s")["seq"] == 1


@pytest.mark.req("STR-ACC-002", "CFG-RLD-002")
@pytest.mark.parametrize("meanwhile", [security(jetstream=False), SecurityConfig()], ids=["no JetStream", "no account"])
def test_reenabled_stream_uses_the_accounts_current_limits(meanwhile: SecurityConfig) -> None:
    """The limits that the account had before JetStream was disabled no longer apply."""
    net = cluster(size=1, security=security(jetstream=True))
    net.connect("n1", "a").api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    limited = AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits(max_storage=150))
    for config in (meanwhile, SecurityConfig((limited,))):
        net.step("n1", SecurityChanged(config))
        net.run(SECOND)
    client = net.connect("n1", "a")

    assert client.store("s", bytes(69))["seq"] == 1
    assert client.store("s", bytes(69))["error"]["err_code"] == 10002
