"""Administrative operations on a cluster under load take effect and lose no acknowledged message."""

import json
from typing import Any

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.cluster.groups.logs import META
from refjs.core.cluster.routes.messages import GroupMessage
from refjs.core.raft.config import RaftRules
from refjs.core.types.units import MILLISECOND, MINUTE, SECOND, Nanos, ServerId
from tests.core.cluster.administered_stream import SECURITY, STREAM, create, hurry
from tests.support.cluster_net import Client, ClusterNet, cluster

TAGS = {name: [tag, f"only-{name}"] for name, tag in zip(("n1", "n2", "n3", "n4", "n5"), "aaabb", strict=True)}


@pytest.fixture
def net() -> ClusterNet:
    return cluster(size=5, tags=TAGS)


@pytest.fixture
def client(net: ClusterNet) -> Client:
    return net.connect("n1")


def update(client: Client, **config: object) -> Any:  # noqa: ANN401 - JSON
    return client.api("STREAM.UPDATE.S", {"name": "S", "subjects": ["s.>"], **config})


def members(client: Client) -> list[str]:
    """Return the servers that the stream's info lists as its replicas."""
    group = client.api("STREAM.INFO.S")["cluster"]
    return sorted([group["leader"], *(each["name"] for each in group.get("replicas", []))])


def settle(net: ClusterNet, client: Client, count: int, acked: int) -> int:
    """Publish until the stream has settled on ``count`` replicas, and return the new total of acknowledgements."""
    for _ in range(60):
        answer = client.store("s.a", b"x", timeout=2 * SECOND)
        if answer is not None and "seq" in answer:
            acked += 1
            assert answer["seq"] >= acked
        net.run(SECOND // 4)
        info = client.api("STREAM.INFO.S", timeout=SECOND)
        if info is not None and "desired" not in info["cluster"] and len(net.digests("S")) == count:
            return acked
    raise AssertionError("the stream does not arrive")


@pytest.mark.req("CLU-CHG-001", "CLU-REC-001")
@pytest.mark.parametrize("pace", [1, 7, 40])
def test_replicas_reported_as_current_survive_losing_the_leader(net: ClusterNet, client: Client, pace: int) -> None:
    """A new replica is reported as current once it is a voter, after which the stream's first server may be lost."""
    create(client, num_replicas=1)
    assert client.store("s.a", b"x")["seq"] == 1
    update(client, num_replicas=3)
    group = client.api("STREAM.INFO.S")["cluster"]
    while [each["current"] for each in group.get("replicas", [])] != [True, True]:
        net.run(pace * MILLISECOND)
        group = client.api("STREAM.INFO.S")["cluster"]
    net.kill(group["leader"])
    other = net.connect(group["replicas"][0]["name"])
    net.run(MINUTE)
    assert other.store("s.a", b"x") == {"stream": "S", "seq": 2}


@pytest.mark.req("CLU-CHG-001", "CLU-CHG-002", "CLU-INF-003")
def test_a_stream_is_scaled_up_and_down_under_load(net: ClusterNet, client: Client) -> None:
    """R1 to R3 to R5 to R1: each size is reached, equal on all replicas, with every acknowledged message."""
    create(client, num_replicas=1)
    acked = 0
    for replicas in (3, 5, 1, 3):
        answer = update(client, num_replicas=replicas)
        assert answer["config"]["num_replicas"] == replicas
        acked = settle(net, client, replicas, acked)
        net.run(2 * SECOND)
        assert len(members(client)) == replicas
        assert len(set(net.digests("S"))) == 1
        assert client.api("STREAM.INFO.S")["state"]["messages"] >= acked
    net.check()


@pytest.mark.req("CLU-CHG-001")
def test_back_to_back_scale_updates_end_with_the_last_replica_count(net: ClusterNet, client: Client) -> None:
    """An update that reverts one that is still in progress takes effect, like any later update."""
    create(client, num_replicas=3)
    asked = [hurry(client, num_replicas=replicas) for replicas in (1, 3)]
    net.run(2 * SECOND)
    for inbox, replicas in zip(asked, (1, 3), strict=True):
        answer = client.answer(inbox)
        assert answer is not None
        assert b'"num_replicas":%d,' % replicas in answer.payload
    settle(net, client, 3, 0)
    assert len(members(client)) == 3


@pytest.mark.req("CLU-CHG-003", "CLU-CHG-004", "CLU-PLC-001", "CLU-PLC-002")
def test_a_stream_moves_between_tags(net: ClusterNet, client: Client) -> None:
    """A new placement moves the stream with its messages. The same update cannot also scale it."""
    create(client, num_replicas=2, placement={"tags": ["a"]})
    assert set(members(client)) <= {"n1", "n2", "n3"}
    refused = update(client, num_replicas=1, placement={"tags": ["b"]})
    assert refused["error"]["err_code"] == 10123
    refused = update(client, num_replicas=2, placement={"tags": ["zz"]})
    assert refused["error"]["description"] == "no suitable peers for placement, tags not matched ['zz']"

    update(client, num_replicas=2, placement={"tags": ["b"]})
    acked = settle(net, client, 2, 0)
    assert members(client) == ["n4", "n5"]
    assert client.api("STREAM.INFO.S")["state"]["messages"] >= acked
    assert client.api("STREAM.CANCEL_MOVE.S")["error"]["err_code"] == 10129

    update(client, num_replicas=2, placement={"tags": ["a"]})
    assert client.api("STREAM.CANCEL_MOVE.S")["config"]["placement"] == {"tags": ["b"]}
    settle(net, client, 2, acked)
    assert members(client) == ["n4", "n5"]


@pytest.mark.req("CLU-CHG-006", "CLU-PUB-004")
def test_stepdown_transfers_to_the_preferred_server_or_gives_a_reason(net: ClusterNet, client: Client) -> None:
    """A leader hands over to the preferred server, or returns the reason why no server can take over."""
    create(client, num_replicas=3)
    leader = net.leader(STREAM)
    other = net.followers(STREAM)[0]

    def ask(**placement: object) -> Any:  # noqa: ANN401 - JSON
        return client.api("STREAM.LEADER.STEPDOWN.S", {"placement": placement})

    assert ask(preferred="zzz")["error"]["description"] == 'preferred server "zzz" not known'
    assert ask(preferred=leader)["error"]["description"] == f'preferred server "{leader}" is already leader'
    assert ask(tags=["nope"])["error"]["description"] == "no replacement peer connected"
    assert ask(preferred=other)["success"]
    assert net.run_until(lambda: net.leader(STREAM) == other, SECOND)
    assert client.store("s.a", b"x")["seq"] == 1
    assert client.api("STREAM.LEADER.STEPDOWN.T")["error"]["err_code"] == 10059
    assert client.api("CONSUMER.LEADER.STEPDOWN.S.c")["error"]["err_code"] == 10014


@pytest.mark.req("CLU-CHG-005", "CLU-CHG-007")
def test_peer_remove_replaces_a_follower_or_the_leader(net: ClusterNet, client: Client) -> None:
    """A server that is removed from a stream, even its leader, is replaced by a server that had no replica."""
    create(client, num_replicas=3)
    acked = 0
    for gone in (net.followers(STREAM)[0], net.leader(STREAM)):
        assert client.api("STREAM.PEER.REMOVE.S", {"peer": gone})["success"]
        acked = settle(net, client, 3, acked)
        assert gone not in members(client)
    assert client.api("STREAM.PEER.REMOVE.S", {})["error"]["err_code"] == 10003
    assert client.api("STREAM.PEER.REMOVE.S", {"peer": "zz"})["error"]["err_code"] == 10040
    update(client, num_replicas=5)
    settle(net, client, 5, acked)
    assert client.api("STREAM.PEER.REMOVE.S", {"peer": "n1"})["error"]["err_code"] == 10075


@pytest.mark.req("CLU-MET-006", "CLU-MET-007", "CLU-MET-009")
def test_removed_dead_server_can_rejoin_after_five_minutes() -> None:
    """A removed server's streams move to other servers. After five minutes it may rejoin."""
    net = cluster(size=4, security=SECURITY)
    client, admin = net.connect("n1", "a"), net.connect("n1", "s")
    create(client, num_replicas=3)
    dead = next(name for name in net.followers(STREAM) if name not in ("n1", net.leader()))
    net.kill(dead)
    net.run(6 * SECOND)

    assert admin.api("SERVER.REMOVE", {})["error"]["err_code"] == 10003
    assert admin.api("SERVER.REMOVE", {"peer": "zz"})["error"]["err_code"] == 10044
    assert admin.api("SERVER.REMOVE", {"peer": dead})["success"]
    settle(net, client, 3, 0)
    assert dead not in members(client)
    net.wipe_disk(dead)
    net.start(dead)
    net.run(MINUTE)
    assert dead not in net.find_raft_groups(META)[net.leader()].raft.peers
    removed = f"JetStream cluster server {dead} was removed; it can rejoin in 5m0s"
    assert {name for name, line in net.lines if line.text == removed} == {*net.names} - {dead}
    warned = [name for name, line in net.lines if "contact with a meta leader" in line.text]
    assert warned == [dead], "it says why nobody hears of it"
    net.run(4 * MINUTE + 20 * SECOND)
    assert dead in net.find_raft_groups(META)[net.leader()].raft.peers


@pytest.mark.req("EVT-ADV-012", "EVT-ADV-018", "EVT-GEN-004")
def test_a_new_leader_is_announced(net: ClusterNet, client: Client) -> None:
    """The advisory names the stream, its new leader and all replicas. An unreplicated stream has no advisory."""
    client.sub("$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.>")
    net.run(SECOND)
    create(client, num_replicas=3)
    client.api("STREAM.CREATE.O", {"name": "O", "subjects": ["o"]})
    other = net.followers(STREAM)[0]
    client.api("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": other}})
    net.run(2 * SECOND)

    said = [json.loads(payload) for payload in client.take()]
    assert [each["stream"] for each in said] == ["S", "S"]
    assert said[1]["leader"] == other
    assert list(said[1]) == ["type", "id", "timestamp", "stream", "leader", "replicas"]
    assert len(said[1]["replicas"]) == 3


@pytest.mark.req("CLU-MET-008")
def test_only_the_system_account_can_purge_an_account() -> None:
    """The system account can delete all streams of another account on every server. No other account can."""
    net = cluster(security=SECURITY)
    client, admin = net.connect("n1", "a"), net.connect("n2", "s")
    create(client, num_replicas=3)
    client.api("STREAM.CREATE.O", {"name": "O", "subjects": ["o"]})
    assert client.api("ACCOUNT.PURGE.A", timeout=SECOND) is None
    initiated = {"type": "io.nats.jetstream.api.v1.account_purge_response", "initiated": True}
    assert admin.api("ACCOUNT.PURGE.NO") == initiated
    assert client.api("STREAM.NAMES")["total"] == 2
    assert admin.api("ACCOUNT.PURGE.A") == initiated
    net.run(SECOND)
    assert client.api("STREAM.NAMES")["total"] == 0
    assert net.digests("S") == net.digests("O") == []


@pytest.fixture(name="tenants")
def _tenants() -> ClusterNet:
    """Return a cluster of five with the accounts A and B, and a system account."""
    accounts = [AccountConfig(name, users=(UserConfig(name, name),), jetstream=JetStreamLimits()) for name in "AB"]
    return cluster(size=5, tags=TAGS, security=SecurityConfig((*accounts, SECURITY.accounts[1])))


@pytest.mark.req("CLU-CHG-009", "ERR-10035", "ERR-10040", "ERR-10044", "ERR-10124", "EVT-REQ-007")
def test_system_account_or_owner_can_move_a_stream_and_cancel(tenants: ClusterNet) -> None:
    """Only the system account and the stream's owner can move a stream to another server or cancel the move."""
    client, unknown, admin = tenants.connect("n1", "A"), tenants.connect("n1", "B"), tenants.connect("n2", "s")
    create(client, num_replicas=3, placement={"tags": ["a"]})
    update(client, num_replicas=3)
    assert members(client) == ["n1", "n2", "n3"]

    def refusal(about: str, **body: object) -> int:
        answer = admin.api(f"ACCOUNT.STREAM.MOVE.{about}", body)
        assert answer["type"] == "io.nats.jetstream.api.v1.stream_update_response"
        return int(answer["error"]["err_code"])

    assert [refusal("NO.S"), refusal("A.NO"), refusal("A.S", server="zz")] == [10035, 10059, 10044]
    wishes: tuple[dict[str, object], ...] = ({"server": "n5"}, {"tags": ["zz"]}, {"name": "n1"})
    assert [refusal("A.S", **wish) for wish in wishes] == [10040, 10005, 10025]
    assert unknown.api("ACCOUNT.STREAM.MOVE.A.S", timeout=SECOND) is None
    assert admin.api("ACCOUNT.STREAM.CANCEL_MOVE.A.S")["error"]["err_code"] == 10129

    leader = tenants.leader(STREAM)
    answer = admin.api("ACCOUNT.STREAM.MOVE.A.S", {"server": leader, "tags": ["b"]})
    assert answer["config"]["name"] == "S"
    assert refusal("A.S") == 10124
    assert [refusal("A.S", server="zz"), refusal("A.S", server=leader)] == [10044, 10040]
    settle(tenants, client, 3, 0)
    moved = members(client)
    assert leader not in moved
    assert len({"n4", "n5"} & set(moved)) == 1

    assert client.api("ACCOUNT.STREAM.MOVE.A.S")["config"]["name"] == "S"
    back = client.api("ACCOUNT.STREAM.CANCEL_MOVE.A.S")
    assert back["type"] == "io.nats.jetstream.api.v1.stream_cancel_move_response"
    settle(tenants, client, 3, 1)
    assert members(client) == moved


@pytest.mark.req("CLU-CHG-007")
def test_evacuation_moves_replicas_except_those_pinned_by_tags(tenants: ClusterNet) -> None:
    """A server's replicas of all accounts move to other servers, except those that no other server may host."""
    client, other, admin = tenants.connect("n1", "A"), tenants.connect("n1", "B"), tenants.connect("n2", "s")
    create(client, num_replicas=3)
    create(other, num_replicas=5)
    gone = tenants.leader("A/S-")
    only = {"name": "O", "subjects": ["o"], "placement": {"tags": [f"only-{gone}"]}}
    assert client.api("STREAM.CREATE.O", only)["cluster"]["leader"] == gone
    assert admin.api("SERVER.EVACUATE")["error"]["err_code"] == 10003
    assert admin.api("SERVER.EVACUATE", {"peer": "zz"})["error"]["err_code"] == 10044
    assert admin.api("SERVER.EVACUATE", {"peer": gone})["success"]
    assert tenants.run_until(lambda: not tenants.nodes[gone].stream_replica_digests().keys() - {"O"})
    tenants.run(5 * SECOND)
    assert (len(members(client)), len(members(other))) == (3, 4)
    assert gone not in members(client) + members(other)
    assert client.api("STREAM.INFO.O")["cluster"]["leader"] == gone
    assert gone in tenants.find_raft_groups(META)[tenants.leader()].raft.peers


@pytest.mark.req("STR-INF-014")
def test_stream_info_lists_mirrors_as_alternates(client: Client) -> None:
    """A stream's info lists its mirrors in the cluster as alternates. A mirror or an unmirrored stream has none."""
    create(client)
    assert "alternates" not in client.api("STREAM.INFO.S")
    client.api("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S"}})
    client.api("STREAM.CREATE.C", {"name": "C", "sources": [{"name": "S"}]})
    info = client.api("STREAM.INFO.S")
    cluster_name = info["cluster"]["name"]
    assert info["alternates"] == [{"name": name, "cluster": cluster_name} for name in ("S", "M")]
    assert list(info)[-2:] == ["alternates", "ts"]
    assert "alternates" not in client.api("STREAM.INFO.M")


@pytest.mark.req("CLU-CHG-001")
def test_a_leader_that_missed_an_update_does_not_undo_it() -> None:
    """A stream leader whose metadata does not yet include the third replica removes no member."""
    net = cluster()
    client = net.connect("n2")
    create(client, num_replicas=3)
    net.crown("n2")
    net.crown("n1", STREAM)
    lost = {STREAM}
    net.loses = lambda source, target, message: (
        isinstance(message, GroupMessage) and any(part in message.group for part in lost) and "n1" in (source, target)
    )
    update(client, num_replicas=2)
    lost.add(META)
    assert net.run_until(lambda: net.leader(STREAM) != "n1" and net.leader(STREAM) != "", 40 * SECOND)
    update(client, num_replicas=3)
    net.run(30 * SECOND)
    lost.remove(STREAM)
    net.run(5 * SECOND)
    net.find_raft_groups(STREAM)[net.leader(STREAM)].raft.transfer_leadership(ServerId("n1"), net.now)
    net.run(5 * SECOND)
    lost.clear()
    net.run(30 * SECOND)
    assert {tuple(group.raft.peers) for group in net.find_raft_groups(STREAM).values()} == {("n1", "n2", "n3")}
    assert len(net.digests("S")) == 3


@pytest.mark.req("CLU-CHG-002", "CLU-PUB-002")
def test_a_stream_shrinks_while_a_server_is_down(net: ClusterNet, client: Client) -> None:
    """The dead server is removed first, so that the other two have a quorum for the remaining change."""
    create(client, num_replicas=3, placement={"tags": ["a"]})
    net.crown("n1")
    net.crown("n1", STREAM)
    net.kill("n3")
    net.run(6 * SECOND)
    update(client, num_replicas=1)
    net.run(5 * SECOND)
    assert members(client) == ["n1"]
    assert client.store("s.a")["seq"] == 1


@pytest.mark.req("CLU-CHG-005")
def test_removed_leader_hands_over_despite_a_fenced_follower(net: ClusterNet, client: Client) -> None:
    """A member that has lost its vote and cannot lead does not stop another member from taking over."""
    create(client, num_replicas=3, placement={"tags": ["!only-n1"]})
    sick, _, leader = members(client)
    hard_state = f"{net.find_raft_groups(STREAM)[sick].name}/ballot."
    net.kill(sick)
    for copy in "ab":
        net.disks[sick].replace(hard_state + copy, b"?")
    net.start(sick)
    net.crown(leader, STREAM)
    assert client.api("STREAM.PEER.REMOVE.S", {"peer": leader})["success"]
    assert net.run_until(lambda: net.leader(STREAM) not in ("", leader), 20 * SECOND)


@pytest.mark.req("CLU-CHG-004")
def test_cancelling_a_move_keeps_other_config_changes(client: Client) -> None:
    """Changes that an update makes during a move remain when the move is cancelled."""
    create(client, placement={"tags": ["a"]})
    update(client, placement={"tags": ["b"]})
    update(client, placement={"tags": ["b"]}, max_msgs=7)
    config = client.api("STREAM.CANCEL_MOVE.S")["config"]
    assert (config["max_msgs"], config["placement"]) == (7, {"tags": ["a"]})


@pytest.mark.req("CLU-CHG-009", "STR-UPD-002")
def test_move_does_not_revert_a_concurrent_update(net: ClusterNet) -> None:
    """An update takes effect even if a move was decided before the update was applied."""
    client = net.connect(net.leader())
    create(client)
    hurry(client, max_msgs=7)
    client.ask("$JS.API.ACCOUNT.STREAM.MOVE.$G.S")
    net.run(SECOND)
    assert client.api("STREAM.INFO.S")["config"]["max_msgs"] == 7


@pytest.mark.req("STR-UPD-003")
def test_update_is_validated_against_earlier_pending_updates(net: ClusterNet) -> None:
    """An irreversible change cannot be reverted by an update that is sent before the change is applied."""
    client = net.connect(net.leader())
    create(client)
    hurry(client, deny_delete=True)
    undone = hurry(client, deny_delete=False)
    net.run(SECOND)
    refused = client.answer(undone)
    assert refused is not None
    assert b'"err_code":10052' in refused.payload
    assert client.api("STREAM.INFO.S")["config"]["deny_delete"]


@pytest.mark.req("CLU-MET-002", "STR-UPD-002")
def test_each_pipelined_update_takes_one_metadata_entry() -> None:
    """Each of many updates that are sent together takes exactly one entry in the metadata log."""
    net = cluster()
    client = net.connect(net.leader())
    create(client)
    metadata = net.find_raft_groups(META)[net.leader()].raft
    before = metadata.last_index
    asked = [hurry(client, max_msgs=number) for number in range(1, 21)]
    assert net.run_until(lambda: client.answer(asked[-1]) is not None)
    assert client.api("STREAM.INFO.S")["config"]["max_msgs"] == len(asked)
    assert metadata.last_index - before == len(asked)


@pytest.mark.req("CLU-MET-002", "CLU-CHG-004")
def test_metadata_is_the_same_where_the_account_lacks_jetstream() -> None:
    """A server on which the account has no JetStream rejects the same updates as the other servers."""
    net = cluster(security=SECURITY)
    client, other = net.connect(net.leader(), "a"), net.followers()[0]
    create(client, num_replicas=3)
    net.security = SecurityConfig((AccountConfig("A"), SECURITY.accounts[1]))
    net.restart(other)
    net.run(2 * SECOND)
    for replicas in (1, 3):
        hurry(client, num_replicas=replicas)
    net.run(5 * SECOND)
    known = [node.broker.jetstream for node in net.nodes.values()]
    assert len({jetstream.snapshot() for jetstream in known if jetstream is not None}) == 1


@pytest.mark.req("CLU-MET-007", "CLU-MET-009")
def test_stream_regains_its_replica_when_a_removed_server_returns() -> None:
    """A server that returns after its removal gets replicas of the streams that were left short."""
    net = cluster(security=SECURITY)
    client, admin, gone = net.connect(net.leader(), "a"), net.connect(net.leader(), "s"), net.followers()[0]
    create(client, num_replicas=3)
    net.kill(gone)
    net.run(6 * SECOND)
    admin.api("SERVER.REMOVE", {"peer": gone})
    settle(net, client, 2, 0)
    net.start(gone)
    net.run(6 * MINUTE)
    assert gone in members(client)


@pytest.mark.req("CLU-PUB-004")
def test_a_new_stream_has_a_leader_while_a_server_is_down() -> None:
    """Two of three servers are enough for a new stream, because they cannot have lost any of its data."""
    net = cluster(rules=RaftRules(guard_empty_votes=True))
    client, dead = net.connect(net.leader()), net.followers()[0]
    net.kill(dead)
    create(client, num_replicas=3)
    assert client.store("s.a", timeout=20 * SECOND)["seq"] == 1


@pytest.mark.req("CLU-MET-007")
def test_isolated_leader_does_not_confirm_a_server_removal() -> None:
    """A partitioned leader cannot remove a server, and does not report success."""
    net = cluster(size=5, security=SECURITY)
    net.crown("n1")
    admin = net.connect("n1", "s")
    net.isolate("n1")
    assert admin.api("SERVER.REMOVE", {"peer": "n5"}) is None
    net.run(30 * SECOND)
    net.heal()
    net.run(20 * SECOND)
    assert net.find_raft_groups(META)[net.leader()].raft.peers == ("n1", "n2", "n3", "n4", "n5")


@pytest.mark.req("CLU-MET-009")
@pytest.mark.parametrize("later", [0, SECOND])
def test_stream_regains_its_replica_despite_a_meta_leader_restart(later: Nanos) -> None:
    """The meta leader restarts just after it has admitted a server that a stream needs for a replica."""
    net = cluster(security=SECURITY)
    client, gone = net.connect(net.leader(), "a"), net.followers()[0]
    create(client, num_replicas=3)
    net.kill(gone)
    net.run(6 * SECOND)
    net.connect(net.leader(), "s").api("SERVER.REMOVE", {"peer": gone})
    net.run(6 * MINUTE)
    net.start(gone)
    assert net.run_until(lambda: gone in net.find_raft_groups(META)[net.leader()].raft.members.everybody())
    net.run(later)
    net.restart(net.leader())
    net.run(3 * MINUTE)
    assert len(net.find_raft_groups(STREAM)) == 3


@pytest.mark.req("CLU-PUB-004")
def test_a_new_stream_has_a_leader_right_after_a_restart() -> None:
    """A server that has just restarted and has the metadata can tell that a stream is new."""
    net = cluster(size=5, rules=RaftRules(guard_empty_votes=True))
    net.crown("n1")
    net.kill("n4")
    net.kill("n5")
    net.reconnect("n2")
    net.reconnect("n3")
    net.run(SECOND)
    client = net.connect("n1")
    create(client, num_replicas=5)
    assert client.store("s.a", timeout=30 * SECOND)["seq"] == 1


@pytest.mark.req("CLU-MET-007")
def test_a_removed_server_leaves_the_stream_info_at_once() -> None:
    """The stream's Raft group still has the server at that time."""
    net = cluster(security=SECURITY)
    client, gone = net.connect(net.leader(), "a"), net.followers()[0]
    create(client, num_replicas=3)
    net.stop(gone)
    net.run(SECOND)
    assert net.connect(net.leader(), "s").api("SERVER.REMOVE", {"peer": gone})["success"]
    assert gone not in members(client)


@pytest.mark.req("CLU-MET-006")
def test_repeated_step_downs_make_every_server_the_meta_leader() -> None:
    """Followers with equal logs take turns."""
    net, leaders = cluster(security=SECURITY), set[str]()
    for _ in range(3):
        assert net.connect("n1", "s").api("META.LEADER.STEPDOWN")["success"]
        net.run(SECOND)
        leaders.add(net.leader())
    assert leaders == set(net.names)


@pytest.mark.req("CLU-PLC-001")
def test_new_streams_do_not_wait_for_a_server_that_is_down() -> None:
    """The name of its group would make that server the first candidate of some stream."""
    net = cluster()
    net.stop(net.followers()[0])
    client = net.connect(net.leader())
    for name in "ABCDEFGHIJKL":
        assert client.api(f"STREAM.CREATE.{name}", {"name": name, "num_replicas": 3}, 100 * MILLISECOND)["did_create"]


@pytest.mark.req("CLU-REC-002")
@pytest.mark.parametrize("seed", range(3))
def test_a_stream_accepts_publishes_soon_after_all_servers_restart(seed: int) -> None:
    """Neither the meta group nor the stream waits for an election timeout, which is at least four seconds."""
    net = cluster(seed=seed)
    create(net.connect("n1"), num_replicas=3)
    for name in net.names:
        net.kill(name)
    for name in net.names:
        net.start_server_with_routes(name)
    net.run(3_600 * MILLISECOND)
    assert net.connect("n1").store("s.x", timeout=100 * MILLISECOND)["seq"] == 1


@pytest.mark.req("CLU-MET-008", "STR-DEL-001")
@pytest.mark.parametrize("is_purge", [False, True])
def test_deleted_stream_leaves_no_configuration_on_any_disk(*, is_purge: bool) -> None:
    """Every server compacts its metadata log soon after a deletion, even one that was down at the time."""
    net = cluster(security=SECURITY)
    absent = net.followers()[0]
    client, admin = net.connect(net.leader(), "a"), net.connect(net.leader(), "s")
    create(client, num_replicas=3, description="confidential")
    net.reconnect(absent)
    net.kill(absent)
    net.run(10 * SECOND)
    assert "error" not in (admin.api("ACCOUNT.PURGE.A") if is_purge else client.api("STREAM.DELETE.S"))
    net.run(12 * SECOND)
    net.start(absent)
    net.run(15 * SECOND)
    assert [name for disk in net.disks.values() for name in disk.list("") if b"confidential" in disk.read(name)] == []
