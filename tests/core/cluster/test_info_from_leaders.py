"""The server that handles a request gathers the information that only the stream leaders have."""

import pytest

from refjs.core.types.units import SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster


@pytest.fixture
def net() -> ClusterNet:
    return cluster()


@pytest.fixture
def clients(net: ClusterNet) -> list[Client]:
    """Return a client of each server."""
    return [net.connect(name) for name in net.names]


@pytest.mark.req("STR-INF-013", "CLU-RD-001")
def test_stream_list_gathers_all_leaders_and_reports_missing_streams(net: ClusterNet, clients: list[Client]) -> None:
    """A list has each leader's stream info. A stream whose server is down is reported missing, after 4 s or at once."""
    for number in range(3):
        clients[0].api(f"STREAM.CREATE.S{number}", {"name": f"S{number}", "subjects": [f"s{number}"]})
    net.run(SECOND)
    answer = clients[1].api("STREAM.LIST")
    assert [each["config"]["name"] for each in answer["streams"]] == ["S0", "S1", "S2"]

    lost = next(each for each in answer["streams"] if each["cluster"]["leader"] != net.leader())
    gone = lost["cluster"]["leader"]
    net.kill(gone)
    client = next(client for client in clients if client.server != gone)
    answer = client.api("STREAM.LIST", timeout=6 * SECOND)
    assert answer["missing"] == [lost["config"]["name"]]
    assert len(answer["streams"]) == 2
    net.run(5 * SECOND)
    known = client.api("STREAM.LIST", timeout=SECOND // 10)
    assert (known["missing"], len(known["streams"])) == (answer["missing"], 3)
    assert [each["config"] for each in known["streams"] if "leader" not in each["cluster"]] == [lost["config"]]
    assert client.api("STREAM.NAMES")["streams"] == ["S0", "S1", "S2"]


@pytest.mark.req("STR-CFG-028")
def test_consumer_limits_below_an_existing_consumer_are_rejected(clients: list[Client]) -> None:
    """A stream's consumer limits may not drop below the settings of a consumer, whichever server hosts them."""
    for number in range(3):
        name = f"S{number}"
        stream = {"name": name, "subjects": [name]}
        clients[0].api(f"STREAM.CREATE.{name}", stream)
        consumer = {"durable_name": "C", "ack_policy": "explicit", "max_ack_pending": 500}
        clients[0].api(f"CONSUMER.CREATE.{name}.C", {"stream_name": name, "config": consumer})

        refused = clients[0].api(f"STREAM.UPDATE.{name}", stream | {"consumer_limits": {"max_ack_pending": 499}})
        granted = clients[0].api(f"STREAM.UPDATE.{name}", stream | {"consumer_limits": {"max_ack_pending": 500}})

        assert refused["error"]["description"] == "change to limits violates consumers: C"
        assert granted["config"]["consumer_limits"] == {"max_ack_pending": 500}
