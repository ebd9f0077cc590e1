"""The response of ``/healthz`` in each state of a clustered server."""

import json
from pathlib import Path
from typing import Final

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.groups.replica_health import ReplicaHealth
from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.engine.announcement import Announcement
from refjs.core.engine.events import Announced
from refjs.core.types.units import MILLISECOND, SECOND
from tests.core.cluster.accounts.operator_net import OperatorNet
from tests.support.cluster_net import ClusterNet, cluster, stocked_cluster

OK: Final = (200, "")
BEHIND: Final = (503, "JetStream stream '$G > S' is not current: group node unhealthy")


def unwell(net: ClusterNet) -> list[str]:
    """Return what the servers that are not healthy say."""
    pages = [node.page("healthz", {}, net.now) for node in net.nodes.values()]
    return [page.text for page in pages if page is not None and page.status != 200]


@pytest.mark.req("EVT-MON-007")
def test_servers_are_healthy_while_streams_are_created() -> None:
    """A stream that looks for its first leader is no ill health; one that still has none after a while is."""
    net = cluster()
    net.run(5 * SECOND)
    client = net.connect("n1")
    for number in range(5):
        config = {"name": f"S{number}", "subjects": [f"s{number}"], "num_replicas": 3}
        inbox = client.ask(f"$JS.API.STREAM.CREATE.S{number}", json.dumps(config).encode())
        while client.answer(inbox) is None:
            net.run(MILLISECOND)
            assert unwell(net) == []
    net.kill(net.followers("/S0-")[0])
    net.kill(net.leader("/S0-"))
    net.run(30 * SECOND)
    assert len(unwell(net)) >= 1


@pytest.mark.req("CLU-REC-008")
@pytest.mark.parametrize("compact_entries", [10_000, 20], ids=["log", "snapshot"])
def test_a_follower_that_was_cut_off_is_unhealthy_until_it_has_caught_up(compact_entries: int) -> None:
    """Contact with the leader is not enough, although the follower was healthy before and did not restart."""
    net = cluster(compact_entries=compact_entries, retain_entries=2)
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    net.crown("n1", "/S-")
    net.run(10 * SECOND)
    net.loses = lambda _source, target, sent: target == "n3" and isinstance(sent, GroupMessage) and sent.group != META
    for _ in range(60):
        client.store("s", bytes(50_000))
    net.run(3 * SECOND)
    assert (net.health("n3"), net.health("n3", "js-meta-only=1")) == (BEHIND, OK)
    net.loses = lambda _source, _target, _sent: False
    assert net.run_until(lambda: net.health("n3") == OK)
    store = net.stored("n3", "S")
    assert store is not None
    assert store.last_seq == 60


@pytest.mark.req("CLU-REC-008")
def test_servers_stay_healthy_while_a_stream_changes_its_leader() -> None:
    """Neither the old leader, the new leader nor the other follower reports 503 at any time."""
    net = stocked_cluster()
    client = net.connect("n1")
    net.run(12 * SECOND)
    for _ in range(4):
        before = net.leader("/S-")
        client.ask("$JS.API.STREAM.LEADER.STEPDOWN.S")
        assert not net.run_until(lambda: unwell(net) != [], 7 * SECOND), unwell(net)
        assert net.leader("/S-") != before


@pytest.mark.req("CLU-REC-008")
@pytest.mark.parametrize("with_leader", [True, False])
def test_a_replica_without_a_quorum_stays_unhealthy(*, with_leader: bool) -> None:
    """The last running replica of a stream reports 503 within seconds, and also after it has stepped down."""
    net = cluster()
    net.connect("n1").api("STREAM.CREATE.S", {"name": "S", "num_replicas": 2})
    net.run(12 * SECOND)
    pair = [net.leader("/S-"), net.followers("/S-")[0]]
    left, gone = pair if with_leader else reversed(pair)
    net.stop(gone)
    net.run(6 * SECOND)
    assert not net.run_until(lambda: net.health(left) != BEHIND, 70 * SECOND), net.health(left)


@pytest.mark.req("CLU-REC-008")
def test_a_replica_that_has_lost_messages_is_unhealthy_until_it_is_repaired() -> None:
    """A complete Raft log does not make a replica healthy."""
    net = stocked_cluster()
    net.run(2 * SECOND)
    follower = net.followers("/S-")[0]
    net.find_raft_groups("/S-")[follower].mark_damaged(ReplicaHealth.INCOMPLETE)
    assert net.health(follower) == BEHIND
    assert net.run_until(lambda: net.health(follower) == OK, 10 * SECOND)


@pytest.mark.req("CLU-REC-008")
def test_a_server_is_unhealthy_while_a_stream_assigned_to_it_cannot_be_opened() -> None:
    """After a restart without the stream's account, or without JetStream in it, the server has no replica."""
    users = (UserConfig("a", "a"),)
    net = cluster(security=SecurityConfig(accounts=(AccountConfig("A", users=users, jetstream=JetStreamLimits()),)))
    net.connect("n1", "a").api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    disabled = "stream assignment error: JetStream not enabled for account (10039)"
    for name, error in [
        ("A", f"JetStream stream 'A > S' is not current: {disabled}"),
        ("B", 'JetStream can not lookup account "A": account missing'),
    ]:
        net.security = SecurityConfig(accounts=(AccountConfig(name, users=users),))
        net.reconnect("n3")
        net.run(3 * SECOND)
        assert [net.health("n3", query) for query in ("", "account=A", "account=A&stream=S")] == [(503, error)] * 3
        assert net.health("n3", "js-meta-only=1") == OK


@pytest.mark.req("EVT-MON-007")
def test_a_deleted_account_does_not_make_a_server_unhealthy(tmp_path: Path) -> None:
    """The streams of a deleted account stay in the metadata. Only a check that names the account reports them."""
    operator = OperatorNet(tmp_path)
    account = operator.account()
    net = operator.start()
    del operator.preload[account.public]
    operator.login("n1", account).api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    operator.delete(account)
    net.reconnect("n3")
    net.run(3 * SECOND)
    assert unwell(net) == []
    assert net.health("n3", f"account={account.public}") == (503, f'JetStream account "{account.public}" is expired')


@pytest.mark.req("EVT-MON-007")
@pytest.mark.parametrize("query", ["", "js-server-only=1", "js-enabled-only=1", "js-meta-only=1", "account=unknown"])
def test_a_server_in_lame_duck_mode_reports_500(query: str) -> None:
    """No option hides that the server accepts no clients."""
    net = cluster()
    net.step("n1", Announced(Announcement(lame_duck=True)))
    assert net.health("n1", query) == (500, "failed to be ready for connections after 1ms: server")


@pytest.mark.req("CLU-REC-008")
def test_a_restarted_server_that_reaches_only_a_cut_off_leader_is_unhealthy() -> None:
    """Two of five servers cannot know what the other three have committed."""
    net = cluster(size=5)
    net.connect("n1").api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 5})
    net.crown("n1")
    net.crown("n1", "/S-")
    net.run(12 * SECOND)
    net.cut |= {pair for one in ("n1", "n2") for other in ("n3", "n4", "n5") for pair in ((one, other), (other, one))}
    net.restart("n2")

    assert not net.run_until(lambda: net.health("n2") == OK, 25 * SECOND)
    net.heal()
    assert net.run_until(lambda: net.health("n2") == OK, 25 * SECOND)


@pytest.mark.req("CLU-REC-010")
@pytest.mark.parametrize(("replicas", "is_wiped"), [(1, True), (1, False), (3, True)])
def test_only_a_single_replica_that_has_lost_its_store_reports_a_loss(replicas: int, *, is_wiped: bool) -> None:
    """The lost sequences are unknown, so ``state.lost`` lists none."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": replicas})
    client.store("s", b"x")
    client.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s", "t"], "num_replicas": replicas})
    owner = net.leader("/S-")
    net.stop(owner)
    if is_wiped:
        net.wipe_disk(owner)
    net.start_server_with_routes(owner)
    net.run(30 * SECOND)

    state, is_lost = net.connect("n1").api("STREAM.INFO.S")["state"], is_wiped and replicas == 1
    assert (state["messages"], state.get("lost")) == ((0, {"msgs": None, "bytes": 0}) if is_lost else (1, None))
    assert sum("'$G > S' has no files, so its messages are lost" in str(line) for line in net.lines) == is_lost
