"""Mirrors and sources of replicated streams: the leader copies, and the next leader resumes where it stopped."""

import json
from base64 import b64decode
from typing import Final

import pytest

from refjs.core.types.units import SECOND
from tests.support.cluster_net import LATENCY, Client, ClusterNet, cluster

R3: Final = {"num_replicas": 3}


def create(client: Client, name: str, **config: object) -> None:
    """Create a stream."""
    answer = client.api(f"STREAM.CREATE.{name}", {"name": name, **R3, **config})
    assert answer is not None
    assert "error" not in answer, answer


def payloads(client: Client, name: str) -> list[str]:
    """Return the payloads in a stream, in order."""
    state = client.api(f"STREAM.INFO.{name}")["state"]
    found = [client.api(f"STREAM.MSG.GET.{name}", {"seq": seq}) for seq in range(1, state["last_seq"] + 1)]
    return [b64decode(each["message"]["data"]).decode() for each in found]


def publish(net: ClusterNet, client: Client, first: int, count: int) -> None:
    """Store numbered messages, each acknowledged."""
    for number in range(first, first + count):
        answer = client.store("o.a", b"%d" % number)
        while answer is None:  # the stream has no leader at the moment
            net.run(SECOND)
            answer = client.store("o.a", b"%d" % number)


@pytest.mark.req("STR-SRC-007", "STR-MIR-004", "STR-MIR-009")
@pytest.mark.parametrize("retention", ["limits", "workqueue"])
@pytest.mark.parametrize("ends", ["the leader that copies", "the leader of the origin"])
def test_mirror_and_source_resume_after_a_leader_failure(retention: str, ends: str) -> None:
    """No message is lost or duplicated when a leader fails during copying."""
    net = cluster(seed=7)
    client = net.connect("n1")
    create(client, "O", subjects=["o.*"], retention=retention)
    create(client, "M", mirror={"name": "O"})
    create(client, "S", sources=[{"name": "O"}])
    net.run(2 * SECOND)
    publish(net, client, 1, 20)
    leader = net.leader("O-" if ends == "the leader of the origin" else "M-")
    net.kill(leader)
    client = net.connect(next(iter(net.nodes)))
    net.run(10 * SECOND)
    publish(net, client, 21, 5)
    net.start(leader)
    publish(net, client, 26, 5)
    expected = [str(number) for number in range(1, 31)]
    net.run(30 * SECOND)
    assert payloads(client, "M") == expected
    assert payloads(client, "S") == expected
    for name in ("O", "M", "S"):
        assert len(set(net.digests(name))) == 1
    net.check()


@pytest.mark.req("STR-SRC-007")
def test_updating_a_source_in_flight_keeps_order_without_duplicates() -> None:
    """Messages that are in flight when an update changes their source are stored once and in order."""
    net = cluster(seed=7)
    client = net.connect("n1")
    create(client, "O", subjects=["o.*"])
    create(client, "S", sources=[{"name": "O"}])
    net.run(2 * SECOND)
    update = {"name": "S", **R3, "sources": [{"name": "O", "opt_start_seq": 1}]}
    asked = b""
    for number in range(1, 101):
        client.pub("o.a", b"%d" % number)
        net.run(LATENCY // 4)
        if number == 50:
            asked = client.ask("$JS.API.STREAM.UPDATE.S", json.dumps(update).encode())
    net.run(30 * SECOND)
    answer = client.answer(asked)
    assert answer is not None
    assert b'"error"' not in answer.payload
    assert payloads(client, "S") == [str(number) for number in range(1, 101)]
