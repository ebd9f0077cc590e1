"""A cluster serves requests while it is seconds old, and while a server is down, in lame duck mode or removed."""

import json
from typing import Any, Final

import pytest

from refjs.conform.clusters.actions import OWNER, Action, Layout, Verb, Via
from refjs.conform.clusters.operator import Operator
from refjs.conform.clusters.servers import Cores
from refjs.conform.owned.setups import SYSTEM
from refjs.conform.traces.setup import Account, Limits, Setup
from refjs.core.cluster.routes.events import Retiring
from refjs.core.cluster.routes.messages import GroupMembersFinal
from refjs.core.raft.config import RaftRules
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import MILLISECOND, SECOND
from tests.support.cluster_net import ClusterNet, cluster

GUARDED: Final = RaftRules(guard_empty_votes=True)
R3: Final = {"name": "S", "num_replicas": 3}


@pytest.mark.req("CLU-PUB-002")
@pytest.mark.parametrize("stopped", ["n1", "n2", "n3"])
def test_a_cluster_that_is_seconds_old_creates_a_stream_with_a_server_down(stopped: str) -> None:
    """The servers started on empty disks, and know without a clock that they cannot have lost the stream."""
    net = ClusterNet(rules=GUARDED, haste=10)
    began = net.now
    net.elect()
    net.run(20 * MILLISECOND)
    net.stop(stopped)
    client = net.connect(net.elect())
    assert net.now - began < 4 * SECOND
    assert client.api("STREAM.CREATE.S", R3)["config"]["num_replicas"] == 3
    assert client.store("S", b"x")["seq"] == 1


def strand_message(net: ClusterNet, user: str = "") -> tuple[str, str, str]:
    """Store a message that a follower lacks. Return the leader, the follower that has it, and the one that does not."""
    net.connect("n1", user).api("STREAM.CREATE.S", R3)
    leader, (holder, lagging) = net.leader("/S-"), net.followers("/S-")
    net.run(2 * SECOND)
    net.loses = lambda _, target, message: target == lagging and "/S-" in getattr(message, "group", "")
    assert net.connect(leader, user).store("S", b"x")["seq"] == 1
    return leader, holder, lagging


@pytest.mark.req("CLU-REC-001")
@pytest.mark.parametrize("is_loaded_late", [False, True])
def test_a_wiped_server_does_not_take_an_old_stream_for_a_new_one(*, is_loaded_late: bool) -> None:
    """Its vote would elect a replica that lacks a message, even if it opens the stream after later metadata."""
    net = cluster(rules=GUARDED)
    leader, wiped, lagging = strand_message(net)
    net.stop(wiped)
    net.wipe_disk(wiped)
    net.loses = lambda source, _, message: source == leader and "/S-" in getattr(message, "group", "")
    net.start_server_with_routes(wiped)
    jetstream = net.nodes[wiped].broker.jetstream
    assert jetstream is not None
    account = jetstream.streams["$G"].account
    if is_loaded_late:
        jetstream.on_account_removed(account)
    net.run(3 * SECOND)
    net.connect(leader).api("STREAM.CREATE.T", {"name": "T", "num_replicas": 3})
    if is_loaded_late:
        jetstream.on_account_added(account)
    net.stop(leader)
    net.run(40 * SECOND)
    assert net.leader("/S-") == ""
    net.loses = lambda *_: False
    net.start_server_with_routes(leader)
    net.elect("/S-")
    assert net.connect(lagging).store("S", b"y")["seq"] == 2


@pytest.mark.req("CLU-PLC-002", "CLU-REC-005")
def test_a_server_in_lame_duck_mode_gets_a_new_stream_only_if_it_is_needed() -> None:
    """A rolling update of three servers does not keep an R3 stream from being created, and the duck leads none."""
    net = cluster(rules=GUARDED)
    net.step("n3", Retiring())
    net.run(3 * SECOND)
    client = net.connect("n1")
    for number in range(6):
        small = client.api(f"STREAM.CREATE.R{number}", {"name": f"R{number}", "num_replicas": 2})["cluster"]
        assert "n3" not in (small["leader"], small["replicas"][0]["name"])
        assert client.api(f"STREAM.CREATE.S{number}", R3 | {"name": f"S{number}"})["cluster"]["leader"] != "n3"


@pytest.mark.req("CON-PAU-003")
def test_a_new_leader_does_not_repeat_the_pause_advisory() -> None:
    """The new leader still announces the end of the pause."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", R3)
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C"}})
    client.sub("$JS.EVENT.ADVISORY.CONSUMER.PAUSE.>")
    assert client.api("CONSUMER.PAUSE.S.C", {"pause_until": "2023-11-14T22:14:00Z"})["paused"]
    assert client.api("CONSUMER.LEADER.STEPDOWN.S.C")["success"]
    net.run(3 * SECOND)
    assert [json.loads(each)["paused"] for each in client.take()] == [True]
    net.run(40 * SECOND)
    assert [json.loads(each)["paused"] for each in client.take()] == [False]


@pytest.mark.req("CLU-CHG-004", "CLU-INF-003")
def test_a_stream_can_move_as_soon_as_its_info_lists_fewer_servers() -> None:
    """The info lists the departing server until the metadata has recorded the end of the scale-down."""
    net = cluster(tags={name: ["a"] for name in ("n1", "n2", "n3")})
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", R3)
    net.crown("n1", "/S-")
    net.crown("n2")
    net.loses = lambda _source, _target, message: isinstance(message, GroupMembersFinal)
    client.api("STREAM.UPDATE.S", R3 | {"num_replicas": 2})
    net.run(SECOND)
    net.loses = lambda *_: False
    while len(client.api("STREAM.INFO.S")["cluster"]["replicas"]) > 1:
        net.run(20 * MILLISECOND)
    assert "error" not in client.api("STREAM.UPDATE.S", R3 | {"num_replicas": 2, "placement": {"tags": ["a"]}})


@pytest.mark.req("CLU-RD-002")
def test_a_stream_without_a_leader_can_be_created_again_after_an_update() -> None:
    """The remaining replica answers with the configuration in the metadata, which it cannot apply yet."""
    net = cluster()
    config = {"name": "S", "num_replicas": 2}
    net.connect("n1").api("STREAM.CREATE.S", config)
    left = net.followers("/S-")[0]
    net.stop(net.leader("/S-"))
    net.run(15 * SECOND)
    client = net.connect(left)
    client.api("STREAM.UPDATE.S", config | {"max_msgs": 5})
    assert client.api("STREAM.CREATE.S", config | {"max_msgs": 5})["config"]["max_msgs"] == 5


class Operated:
    """A cluster of cores with a system account."""

    def __init__(self, size: int = 3, owner: Account | None = None) -> None:
        layout = Layout(servers={f"n{number + 1}": () for number in range(size)})
        if owner is not None:
            layout = Layout(servers=layout.servers, setup=Setup(accounts=(owner,)))
        self.cores = Cores(layout, DEFAULT)
        self.operator = Operator(self.cores)
        self.wait(10)

    def wait(self, seconds: int) -> None:
        self.operator.receive_until(seconds * SECOND)

    def api(self, endpoint: str, body: Any = None, via: Via = Via.OWNER, entry: int = 0) -> Any:  # noqa: ANN401 - JSON
        action = Action(do=Verb.REQUEST, subject=f"$JS.API.{endpoint}", json=body, via=via, entry=entry)
        return self.operator.perform_action(action, "")

    def page(self, server: str, path: str) -> Any:  # noqa: ANN401 - JSON
        return self.cores.page(server, path)


@pytest.mark.req("CLU-MET-007")
@pytest.mark.parametrize("is_leader", [False, True])
def test_a_removed_server_turns_jetstream_off(*, is_leader: bool) -> None:
    """INFO, /jsz and /healthz say so, and its clients use the streams of the other servers."""
    servers = Operated()
    servers.api("STREAM.CREATE.S", R3)
    servers.cores.transfer_leadership({"": "n1" if is_leader else "n2", "S": "n1"})
    assert servers.api("SERVER.REMOVE", {"peer": "n1"}, Via.SYSTEM, entry=1)["success"]
    servers.wait(1)
    assert servers.page("n1", "/jsz")[1]["disabled"]
    status, health = servers.page("n1", "/healthz")
    assert (status, health["error"]) == (503, "JetStream not enabled (10076)")
    sessions = servers.operator._sessions
    infos = [json.loads(sessions[servers.operator.ensure_connection(name, SYSTEM)].info) for name in ("n1", "n3")]
    assert [each.get("jetstream") for each in infos] == [None, True]
    servers.wait(10)
    assert servers.operator.perform_action(Action(do=Verb.PUBLISH, subject="S"), "") == {"stream": "S", "seq": 1}
    assert [servers.page(name, "/healthz")[0] for name in ("n2", "n3")] == [200, 200]


@pytest.mark.req("CLU-CHG-008")
def test_a_stream_can_be_scaled_down_but_not_up_into_a_tier_that_has_reached_max_streams() -> None:
    """A scale-up is checked like a new stream, as in nats-server."""
    servers = Operated(owner=Account(name=OWNER, limits=Limits(max_streams=1), tier="R1,R3"))
    servers.api("STREAM.CREATE.S", R3)
    servers.api("STREAM.CREATE.T", {"name": "T"})
    assert servers.api("STREAM.UPDATE.T", R3 | {"name": "T"})["error"]["err_code"] == 10027
    assert servers.api("STREAM.UPDATE.S", {"name": "S"})["config"]["num_replicas"] == 1
    assert servers.api("STREAM.CREATE.U", {"name": "U"})["error"]["err_code"] == 10027


@pytest.mark.req("CLU-CHG-010")
def test_a_consumer_can_be_evacuated_from_a_server_that_its_stream_is_leaving() -> None:
    """The stream is moving to a server that is down, and the consumer follows when that server returns."""
    servers = Operated()
    group = servers.api("STREAM.CREATE.S", R3 | {"num_replicas": 2})["cluster"]
    servers.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C"}})
    (outsider,) = {"n1", "n2", "n3"} - {group["leader"], group["replicas"][0]["name"]}
    servers.operator.stop_server(outsider)
    servers.wait(10)
    assert "error" not in servers.api("ACCOUNT.STREAM.MOVE.A.S", {"server": group["leader"]}, Via.SYSTEM)
    assert servers.api("CONSUMER.PEER.EVACUATE.S.C", {"peer": group["leader"]}).get("success")
    servers.operator.perform_action(Action(do=Verb.START), outsider)
    servers.wait(10)
    after = servers.api("CONSUMER.INFO.S.C")["cluster"]
    assert {after["leader"], after["replicas"][0]["name"]} == {outsider, group["replicas"][0]["name"]}


@pytest.mark.req("CLU-MET-007", "CLU-REC-008")
def test_a_new_server_is_healthy_although_a_short_stream_has_no_quorum() -> None:
    """The stream gets its third replica on that server only after its quorum is back."""
    servers = Operated(4)
    servers.cores.tags |= dict.fromkeys(("n1", "n2", "n3"), ("a",))
    for name in servers.cores.tags:
        servers.cores.reload(name)
    servers.wait(3)
    servers.api("STREAM.CREATE.S", R3 | {"placement": {"tags": ["a"]}})
    servers.api("SERVER.REMOVE", {"peer": "n3"}, Via.SYSTEM)
    servers.operator.stop_server("n3")
    servers.wait(10)
    servers.operator.stop_server("n2", kill=True)
    servers.operator.perform_action(Action(do=Verb.ADD, tags=("a",)), "n5")
    servers.wait(30)
    assert servers.page("n5", "/healthz")[0] == 200
    servers.operator.perform_action(Action(do=Verb.START), "n2")
    servers.wait(30)
    group = servers.api("STREAM.INFO.S")["cluster"]
    assert sorted([group["leader"], *[each["name"] for each in group["replicas"]]]) == ["n1", "n2", "n5"]


@pytest.mark.req("CLU-RD-002")
def test_a_stream_without_a_leader_confirms_an_update() -> None:
    """The update takes effect once the quorum is back."""
    net = cluster()
    config, client = {"name": "S", "num_replicas": 2}, net.connect("n1")
    client.api("STREAM.CREATE.S", config)
    client.store("S", b"1")
    client.store("S", b"2")
    net.run(2 * SECOND)
    leader, (left,) = net.leader("/S-"), net.followers("/S-")
    net.stop(leader)
    net.run(15 * SECOND)
    client = net.connect(left)
    assert client.api("STREAM.UPDATE.S", config | {"max_msgs": 1})["config"]["max_msgs"] == 1
    net.start_server_with_routes(leader)
    net.run(10 * SECOND)
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 1


@pytest.mark.req("CLU-RD-004", "CLU-MET-007")
def test_a_stream_whose_only_server_was_removed_is_reported_as_offline() -> None:
    """That server still runs, but it answers nothing."""
    servers = Operated()
    holder = servers.api("STREAM.CREATE.S", {"name": "S"})["cluster"]["leader"]
    servers.api("SERVER.REMOVE", {"peer": holder}, Via.SYSTEM)
    servers.wait(10)
    for entry in range(3):
        assert servers.api("STREAM.INFO.S", entry=entry)["error"]["err_code"] == 10118
        assert servers.api("STREAM.PURGE.S", entry=entry)["error"]["code"] in (500, 503)


@pytest.mark.req("CLU-CHG-004", "CLU-CHG-009")
@pytest.mark.parametrize("by_update", [True, False])
def test_a_scale_up_that_waits_for_a_stopped_server_does_not_block_a_move(*, by_update: bool) -> None:
    """The move takes the stream to a server that has joined since."""
    tags = {"n1": ["a", "b"], "n2": ["a", "b"], "n3": ["a"], "n4": ["a", "b"]}
    net = cluster(tags=tags)
    net.stop("n3")
    client = net.connect(net.elect())
    client.api("STREAM.CREATE.S", R3 | {"num_replicas": 2})
    assert "error" not in client.api("STREAM.UPDATE.S", R3)
    net.join()
    net.run(10 * SECOND)
    moved = ("STREAM.UPDATE.S", R3 | {"placement": {"tags": ["b"]}})
    assert "error" not in client.api(*(moved if by_update else ("ACCOUNT.STREAM.MOVE.$G.S", {"server": "n3"})))
    net.run(10 * SECOND)
    assert sorted(net.find_raft_groups("/S-")) == ["n1", "n2", "n4"]
    assert "desired" not in client.api("STREAM.INFO.S")["cluster"]


@pytest.mark.req("CLU-CHG-004")
@pytest.mark.parametrize("leader", ["n1", "n2", "n3"])
def test_an_update_that_keeps_the_servers_starts_no_move(leader: str) -> None:
    """Such a move would make the next one fail for a moment."""
    net = cluster(tags={name: ["a"] for name in ("n1", "n2", "n3")})
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", R3 | {"placement": {"tags": ["a"]}})
    net.crown(leader, "/S-")
    assert "desired" not in client.api("STREAM.UPDATE.S", R3)["cluster"]
