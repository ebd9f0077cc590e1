"""Servers announce their capabilities, and all members of a cluster follow the same rules."""

import json
from typing import get_args

import pytest

from refjs.core.cluster.routes.events import ClusterBootstrapped, PeerFound
from refjs.core.cluster.routes.hello import Hello, incompatibility_reason, parse_hello
from refjs.core.consumer.entries import ConsumerEntry
from refjs.core.replica.entries import GroupEntry
from refjs.core.replica.metadata_entries import MetaEntry
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.capability import ALL_CAPABILITIES, REQUIRED_CAPABILITIES, Capabilities, Capability
from refjs.core.types.rule_set import LATEST_RULES, RULES_10, RULES_11, RULES_12
from refjs.core.types.units import SECOND, ServerId
from refjs.core.wire import headers
from tests.support.cluster_net import ClusterNet, cluster

OURS = Hello("IDA", "a", "C")


def _hello(**fields: object) -> Hello:
    hello = parse_hello(
        json.dumps({"server_id": "IDB", "server_name": "b", "cluster": "C", "refjs_routes": 2, **fields}).encode()
    )
    assert hello is not None
    return hello


@pytest.mark.parametrize("announced", [[], ["store-format-4", "message-origin", "handover", "reset-to-latest"]])
def test_a_server_before_0_4_0_is_refused_with_the_upgrade_path(announced: list[str]) -> None:
    """Versions 0.1.0 and 0.2.0 announce no capabilities, and 0.3.0 announces only some."""
    reason = incompatibility_reason(OURS, _hello(refjs_capabilities=announced))
    assert reason.startswith('server "b" runs a version of refjs before 0.4.0')
    assert "to 0.5.0 first, or stop all servers" in reason


def test_capabilities_of_a_later_version_are_ignored() -> None:
    """A server that announces an unknown capability may join."""
    theirs = _hello(refjs_capabilities=[*(each.value for each in Capability), "from-a-later-version"])
    assert theirs.capabilities == ALL_CAPABILITIES
    assert incompatibility_reason(OURS, theirs) == ""


def test_a_server_of_0_5_0_is_refused_only_by_a_cluster_that_has_adopted_rule_set_11() -> None:
    """Such a server could not apply the entries of that rule set."""
    theirs = _hello(refjs_capabilities=[each.value for each in REQUIRED_CAPABILITIES])
    assert incompatibility_reason(OURS, theirs, RULES_10) == ""
    assert incompatibility_reason(OURS, theirs, RULES_11).endswith('upgrade it to the version of "a"')


def test_a_server_of_0_6_0_is_refused_only_by_a_cluster_that_has_adopted_rule_set_12() -> None:
    """Such a server has every capability but the last."""
    theirs = _hello(refjs_capabilities=[each.value for each in ALL_CAPABILITIES - {Capability.STORE_FORMAT_12}])
    assert incompatibility_reason(OURS, theirs, RULES_11) == ""
    assert incompatibility_reason(OURS, theirs, RULES_12).endswith('upgrade it to the version of "a"')


def _list_rule_sets(net: ClusterNet) -> list[int]:
    return [node.rules for node in net.nodes.values()]


def _announce(net: ClusterNet, server: str, capabilities: Capabilities) -> None:
    for name in net.nodes:
        net.step(name, PeerFound(ServerId(server), capabilities))


def _start_mixed_cluster() -> ClusterNet:
    """Return a cluster in which n1 leads the metadata, and n3 has announced only the capabilities of 0.5.0."""
    net = ClusterNet(joins=True)
    for name in ("n1", "n2"):
        _announce(net, name, ALL_CAPABILITIES)
    _announce(net, "n3", REQUIRED_CAPABILITIES)
    for name in net.names:
        net.step(name, ClusterBootstrapped(tuple(ServerId(each) for each in net.names)))
    assert net.elect() == "n1"
    return net


def test_the_rule_set_rises_only_after_every_member_has_announced_it() -> None:
    """A member that is down, or has not connected since the start, may still run the older version."""
    net = _start_mixed_cluster()
    for name in net.names:
        net.kill(name)
    net.names.remove("n3")  # A server assumes that the servers in its options run this version.
    for name in net.names:
        net.start(name)
    net.run(30 * SECOND)
    assert net.leader()
    assert _list_rule_sets(net) == [RULES_10] * 2
    net.names.append("n3")
    net.start_server_with_routes("n3")
    net.run(5 * SECOND)
    assert _list_rule_sets(net) == [LATEST_RULES] * 3


def test_a_member_of_an_older_version_keeps_the_cluster_at_rule_set_10() -> None:
    """The rule set rises as soon as that member has returned with this version."""
    net = _start_mixed_cluster()
    net.run(5 * SECOND)
    assert _list_rule_sets(net) == [RULES_10] * 3
    _announce(net, "n3", ALL_CAPABILITIES)
    net.run(2 * SECOND)
    assert _list_rule_sets(net) == [LATEST_RULES] * 3


@pytest.mark.parametrize("compact_entries", [10_000, 3], ids=["log", "snapshot"])
def test_a_restarted_server_has_the_rule_set_before_it_reaches_another_server(compact_entries: int) -> None:
    """The rule set is read from the metadata log or its snapshot. A server without a store gets it from the leader."""
    net = cluster(compact_entries=compact_entries, retain_entries=0)
    assert net.nodes[net.leader()].rules == LATEST_RULES
    for number in range(8):
        net.connect("n1").api(f"STREAM.CREATE.S{number}", {"name": f"S{number}"})
    wiped = net.followers()[0]
    net.kill(wiped)
    net.disks[wiped] = MemoryDisk()
    net.start(wiped)
    net.run(10 * SECOND)
    for name in net.names:
        net.kill(name)
    net.start(wiped)
    assert _list_rule_sets(net) == [LATEST_RULES]


def test_the_kinds_of_log_entry_are_those_of_the_current_store_format() -> None:
    """A new kind of entry needs a capability and a new store format, or it stops older servers.

    See docs/internals/contributing.md.
    """
    assert [len(get_args(kinds)) for kinds in (MetaEntry, GroupEntry, ConsumerEntry)] == [5, 22, 13]


@pytest.mark.req("STR-LIM-007", "STR-BAT-014")
def test_a_batch_rolls_up_a_full_subject_while_a_server_has_not_returned() -> None:
    """A server that has not connected since the restart of the cluster does not count as an older version."""
    net = cluster()
    client = net.connect("n1")
    limits = {"discard": "new", "discard_new_per_subject": True, "max_msgs_per_subject": 1}
    client.api(
        "STREAM.CREATE.S", {"name": "S", "num_replicas": 3, "allow_atomic": True, "allow_rollup_hdrs": True, **limits}
    )
    net.run(SECOND)
    for name in net.names:
        net.kill(name)
    for name in ("n1", "n2"):
        net.start(name)
    net.run(30 * SECOND)
    client = net.connect("n1")
    client.store("S", b"first")
    batch = [(b"Nats-Batch-Id", b"b"), (b"Nats-Batch-Sequence", b"1"), (b"Nats-Batch-Commit", b"1")]
    answer = client.request("S", b"second", headers.build(b"", [*batch, (b"Nats-Rollup", b"sub")]))
    assert answer is not None
    assert json.loads(answer.payload).get("error", {}).get("err_code") is None


@pytest.mark.req("STR-MIR-007")
def test_a_former_mirror_detects_the_retry_of_a_copied_message() -> None:
    """A replicated mirror remembers message IDs."""
    net = cluster()
    client, block = net.connect("n1"), headers.build(b"", [(b"Nats-Msg-Id", b"1")])
    config = {"name": "M", "num_replicas": 3, "duplicate_window": 3600 * 10**9}
    client.api("STREAM.CREATE.S", {"name": "S"})
    client.api("STREAM.CREATE.M", {**config, "mirror": {"name": "S"}})
    client.request("S", b"first", block)
    net.run(10**9)
    client.api("STREAM.UPDATE.M", config)
    answer = client.request("M", b"retry", block)
    assert answer is not None
    assert json.loads(answer.payload)["seq"] == 1


@pytest.mark.req("STR-SDM-003")
@pytest.mark.parametrize("max_age", [0, 10**9], ids=["update", "timer"])
def test_message_with_an_empty_marker_reason_leaves_a_marker(max_age: int) -> None:
    """The leader gives the expiry the current rules, whether a timer or an update causes it."""
    net = cluster()
    client = net.connect("n1")
    config = {"name": "S", "subject_delete_marker_ttl": 3600 * 10**9}
    client.api("STREAM.CREATE.S", {**config, "max_age": max_age})
    client.request("S", b"", headers.build(b"", [(b"Nats-Marker-Reason", b"")]))
    net.run(2 * 10**9)
    client.api("STREAM.UPDATE.S", {**config, "max_age": 10**9})
    assert client.api("STREAM.INFO.S")["state"]["last_seq"] == 2


@pytest.mark.req("STR-SCH-010")
def test_cancellation_without_interest_removes_the_schedule_on_all_replicas() -> None:
    """A follower that becomes the leader has applied the same rule."""
    net = cluster()
    client = net.connect("n1")
    config = {"name": "S", "subjects": ["s.*"], "num_replicas": 3, "retention": "interest", "allow_msg_schedules": True}
    client.api("STREAM.CREATE.S", config)
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "filter_subject": "s.a"}})
    follower = net.followers("/S")[0]
    client.request("s.a", b"", headers.build(b"", [(b"Nats-Schedule", b"@yearly"), (b"Nats-Schedule-Target", b"s.b")]))
    client.request("s.c", b"", headers.build(b"", [(b"Nats-Schedule-Next", b"purge"), (b"Nats-Scheduler", b"s.a")]))
    net.crown(follower, "/S")
    state = client.api("STREAM.INFO.S")["state"]
    assert (state["last_seq"], state["messages"]) == (2, 0)


@pytest.mark.req("STR-EXP-006")
def test_marker_clears_the_last_message_id_in_a_cluster() -> None:
    """A publish that expects the ID of the expired message is refused."""
    net = cluster()
    client = net.connect("n1")
    config = {"name": "S", "num_replicas": 3, "subject_delete_marker_ttl": 3600 * 10**9, "max_age": 10**9}
    client.api("STREAM.CREATE.S", config)
    client.request("S", b"", headers.build(b"", [(b"Nats-Msg-Id", b"1")]))
    net.run(2 * 10**9)
    answer = client.request("S", b"", headers.build(b"", [(b"Nats-Expected-Last-Msg-Id", b"1")]))
    assert answer is not None
    assert json.loads(answer.payload).get("error", {}).get("err_code") == 10070
