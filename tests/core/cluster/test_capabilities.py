"""Servers announce their capabilities, and code can ask which servers have one."""

from __future__ import annotations

import json
from typing import get_args

import pytest

from refjs.core.cluster.events import PeerFound, PeerLost
from refjs.core.cluster.hello import Hello, incompatibility_reason, parse_hello
from refjs.core.consumer.entries import ConsumerEntry
from refjs.core.engine.cluster_view import ClusterView
from refjs.core.replica.entries import GroupEntry
from refjs.core.replica.metadata_entries import MetaEntry
from refjs.core.types.capability import ALL_CAPABILITIES, Capability
from refjs.core.types.units import ServerId
from refjs.core.wire import headers
from tests.support.cluster_net import ClusterNet, cluster

FORMAT = Capability.STORE_FORMAT_4
OURS = Hello("IDA", "a", "C")


def _hello(**fields: object) -> Hello:
    hello = parse_hello(
        json.dumps({"server_id": "IDB", "server_name": "b", "cluster": "C", "refjs_routes": 2, **fields}).encode()
    )
    assert hello is not None
    return hello


def _view(net: ClusterNet, name: str) -> ClusterView:
    return net.nodes[name].broker.engine.cluster_view


def test_a_server_of_0_2_0_joins_with_the_capabilities_that_it_has() -> None:
    """Version 0.2.0 announces no capabilities, and is known to read store format 4 and nothing newer."""
    theirs = _hello(version="2.15.3")
    assert theirs.capabilities == {FORMAT}
    assert incompatibility_reason(OURS, theirs) == ""


def test_a_server_of_0_1_0_is_refused_with_the_remedy() -> None:
    """Version 0.1.0 cannot read the log entries of store format 4, so its route is refused."""
    reason = incompatibility_reason(OURS, _hello(version="2.15.1"))
    assert reason.startswith('server "b" runs a version of refjs that is too old to form a cluster with "a"')
    assert "docs/run-the-server/upgrading.md" in reason


def test_capabilities_of_a_later_version_are_ignored() -> None:
    """A server that announces an unknown capability may join."""
    theirs = _hello(refjs_capabilities=[*(each.value for each in Capability), "from-a-later-version"])
    assert theirs.capabilities == ALL_CAPABILITIES
    assert incompatibility_reason(OURS, theirs) == ""


def test_a_server_has_the_capabilities_of_its_latest_handshake() -> None:
    """Capabilities are remembered while a server is down and replaced when it reconnects."""
    net = cluster()
    view = _view(net, "n1")
    net.step("n1", PeerLost(ServerId("n2")))
    assert view.understands("n2", FORMAT)
    net.step("n1", PeerFound(ServerId("n2"), frozenset()))
    assert not view.understands("n2", FORMAT)
    assert not view.all_understand(FORMAT)
    net.step("n1", PeerFound(ServerId("n2")))
    assert view.all_understand(FORMAT)
    assert not view.understands("never-seen", FORMAT)


def test_capability_check_covers_only_the_groups_members() -> None:
    """A server without a capability holds back only the groups that it is in or is about to join."""
    net = cluster()
    net.connect("n1").api("STREAM.CREATE.S", {"name": "S", "num_replicas": 2})
    leader = net.elect("/S")
    group, view = net.find_raft_groups("/S")[leader], _view(net, leader)
    (outsider,) = set(net.names) - set(group.raft.peers)
    net.step(leader, PeerFound(ServerId(outsider), frozenset()))
    assert view.all_understand(FORMAT, group.name)
    group.wanted = (*group.raft.peers, ServerId(outsider))
    assert not view.all_understand(FORMAT, group.name)
    assert not view.all_understand(FORMAT, "a group on other servers")


def test_the_kinds_of_log_entry_are_those_of_store_format_4() -> None:
    """A new kind of entry needs a capability and a new store format, or it stops older servers.

    See docs/internals/contributing.md.
    """
    assert [len(get_args(kinds)) for kinds in (MetaEntry, GroupEntry, ConsumerEntry)] == [4, 21, 12]


@pytest.mark.req("STR-LIM-007", "STR-BAT-014")
@pytest.mark.parametrize(("lacking", "code"), [(set(), None), ({Capability.STORE_FORMAT_7}, 10077)])
def test_a_batch_rolls_up_a_full_subject_only_if_all_replicas_read_format_7(
    lacking: set[Capability], code: int | None
) -> None:
    """A replica that runs 0.3.0 could not apply the entry, so the batch is refused as in that version."""
    net = cluster()
    client = net.connect("n1")
    limits = {"discard": "new", "discard_new_per_subject": True, "max_msgs_per_subject": 1}
    client.api(
        "STREAM.CREATE.S", {"name": "S", "num_replicas": 3, "allow_atomic": True, "allow_rollup_hdrs": True, **limits}
    )
    net.step(net.elect("/S"), PeerFound(ServerId(net.followers("/S")[0]), ALL_CAPABILITIES - lacking))
    client.store("S", b"first")
    batch = [(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"1"), (b"Nats-Batch-Commit", b"1")]
    answer = client.request("S", b"second", headers.build(b"", [*batch, (b"Nats-Rollup", b"sub")]))
    assert answer is not None
    assert json.loads(answer.payload).get("error", {}).get("err_code") == code


@pytest.mark.req("STR-MIR-007")
@pytest.mark.parametrize(("lacking", "seq"), [(set(), 1), ({Capability.STORE_FORMAT_8}, 2)])
def test_a_mirror_remembers_message_ids_only_if_all_replicas_read_format_8(lacking: set[Capability], seq: int) -> None:
    """A replica that runs 0.3.0 could not apply the entry, so the former mirror stores the retry as in that version."""
    net = cluster()
    client, block = net.connect("n1"), headers.build(b"", [(b"Nats-Msg-Id", b"1")])
    config = {"name": "M", "num_replicas": 3, "duplicate_window": 3600 * 10**9}
    client.api("STREAM.CREATE.S", {"name": "S"})
    client.api("STREAM.CREATE.M", {**config, "mirror": {"name": "S"}})
    net.step(net.elect("/M"), PeerFound(ServerId(net.followers("/M")[0]), ALL_CAPABILITIES - lacking))
    client.request("S", b"first", block)
    net.run(10**9)
    client.api("STREAM.UPDATE.M", config)
    answer = client.request("M", b"retry", block)
    assert answer is not None
    assert json.loads(answer.payload)["seq"] == seq


@pytest.mark.req("STR-SDM-003")
@pytest.mark.parametrize("max_age", [0, 10**9], ids=["update", "timer"])
@pytest.mark.parametrize(
    ("lacking", "last_seq"), [(set(), 2), ({Capability.STORE_FORMAT_9, Capability.STORE_FORMAT_10}, 1)]
)
def test_empty_marker_reason_leaves_a_marker_only_if_all_servers_read_format_9(
    lacking: set[Capability], last_seq: int, max_age: int
) -> None:
    """The older server has no replica of the stream yet, but it must be able to read the log if it gets one."""
    net = cluster()
    client = net.connect("n1")
    config = {"name": "S", "subject_delete_marker_ttl": 3600 * 10**9}
    client.api("STREAM.CREATE.S", {**config, "max_age": max_age})
    leader = net.elect("/S")
    other = next(name for name in net.names if name != leader)
    net.step(leader, PeerFound(ServerId(other), ALL_CAPABILITIES - lacking))
    client.request("S", b"", headers.build(b"", [(b"Nats-Marker-Reason", b"")]))
    net.run(2 * 10**9)
    client.api("STREAM.UPDATE.S", {**config, "max_age": 10**9})
    assert client.api("STREAM.INFO.S")["state"]["last_seq"] == last_seq


@pytest.mark.req("STR-SCH-010")
@pytest.mark.parametrize(("lacking", "left"), [(set(), 0), ({Capability.STORE_FORMAT_10}, 1)])
def test_cancellation_without_interest_works_only_if_all_servers_read_format_10(
    lacking: set[Capability], left: int
) -> None:
    """A follower that becomes the leader has applied the same rule."""
    net = cluster()
    client = net.connect("n1")
    config = {"name": "S", "subjects": ["s.*"], "num_replicas": 3, "retention": "interest", "allow_msg_schedules": True}
    client.api("STREAM.CREATE.S", config)
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "filter_subject": "s.a"}})
    follower = net.followers("/S")[0]
    net.step(net.elect("/S"), PeerFound(ServerId(follower), ALL_CAPABILITIES - lacking))
    client.request("s.a", b"", headers.build(b"", [(b"Nats-Schedule", b"@yearly"), (b"Nats-Schedule-Target", b"s.b")]))
    client.request("s.c", b"", headers.build(b"", [(b"Nats-Schedule-Next", b"purge"), (b"Nats-Scheduler", b"s.a")]))
    net.crown(follower, "/S")
    state = client.api("STREAM.INFO.S")["state"]
    assert (state["last_seq"], state["messages"]) == (2, left)


@pytest.mark.req("STR-EXP-006")
@pytest.mark.parametrize(("lacking", "code"), [(set(), 10070), ({Capability.STORE_FORMAT_10}, None)])
def test_marker_clears_the_last_message_id_only_if_all_servers_read_format_10(
    lacking: set[Capability], code: int | None
) -> None:
    """An older replica would accept the publish, so the leader must accept it too."""
    net = cluster()
    client = net.connect("n1")
    config = {"name": "S", "num_replicas": 3, "subject_delete_marker_ttl": 3600 * 10**9, "max_age": 10**9}
    client.api("STREAM.CREATE.S", config)
    net.step(net.elect("/S"), PeerFound(ServerId(net.followers("/S")[0]), ALL_CAPABILITIES - lacking))
    client.request("S", b"", headers.build(b"", [(b"Nats-Msg-Id", b"1")]))
    net.run(2 * 10**9)
    answer = client.request("S", b"", headers.build(b"", [(b"Nats-Expected-Last-Msg-Id", b"1")]))
    assert answer is not None
    assert json.loads(answer.payload).get("error", {}).get("err_code") == code
