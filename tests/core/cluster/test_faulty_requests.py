"""A cluster refuses faulty requests as nats-server 2.15.4 does, and a refused request changes nothing."""

import json
from typing import Final

import pytest

from refjs.core.account.config import AccountConfig, JetStreamLimits, SecurityConfig, UserConfig
from refjs.core.jetstream.api import api_service
from refjs.core.wire import headers
from tests.support.cluster_net import ClusterNet, cluster

_UNKNOWN: Final = "X"
"""A name that no stream, consumer, server or account has."""
_PEER: Final = {"peer": _UNKNOWN}
_CONFIG: Final = {"name": _UNKNOWN, "max_age": -1}
_CONSUMER: Final = {"stream_name": _UNKNOWN, "config": {"durable_name": _UNKNOWN, "ack_wait": -1}}
_OFFSET: Final = {"offset": "x"}
_PLACEMENT: Final = {"placement": {"cluster": _UNKNOWN}}

REQUESTS: Final[dict[str, object]] = {
    "INFO": None,
    "STREAM.CREATE.{stream}": _CONFIG,
    "STREAM.UPDATE.{stream}": _CONFIG,
    "STREAM.RESTORE.{stream}": {"config": _CONFIG, "state": {}},
    "STREAM.DELETE.{stream}": {"seq": 1},
    "STREAM.NAMES": {"subject": "S", "offset": 1},
    "STREAM.LIST": _OFFSET,
    "STREAM.INFO.{stream}": {"subjects_filter": ">"},
    "STREAM.PURGE.{stream}": {"seq": 1, "keep": 1},
    "STREAM.SNAPSHOT.{stream}": {"deliver_subject": "a..b"},
    "STREAM.MSG.GET.{stream}": {"seq": 1, "last_by_subj": "S"},
    "STREAM.MSG.DELETE.{stream}": {"seq": 1000},
    "STREAM.LEADER.STEPDOWN.{stream}": _PLACEMENT,
    "STREAM.PEER.REMOVE.{stream}": _PEER,
    "STREAM.PEER.EVACUATE.{stream}": _PEER,
    "STREAM.CANCEL_MOVE.{stream}": None,
    "CONSUMER.CREATE.{stream}.{consumer}": _CONSUMER,
    "CONSUMER.DURABLE.CREATE.{stream}.{consumer}": _CONSUMER,
    "CONSUMER.NAMES.{stream}": {"offset": 1},
    "CONSUMER.LIST.{stream}": _OFFSET,
    "CONSUMER.INFO.{stream}.{consumer}": {"seq": 1},
    "CONSUMER.DELETE.{stream}.{consumer}": {"seq": 1},
    "CONSUMER.PAUSE.{stream}.{consumer}": {"pause_until": 7},
    "CONSUMER.UNPIN.{stream}.{consumer}": {"group": _UNKNOWN},
    "CONSUMER.RESET.{stream}.{consumer}": {"seq": -1},
    "CONSUMER.LEADER.STEPDOWN.{stream}.{consumer}": _PLACEMENT,
    "CONSUMER.PEER.REMOVE.{stream}.{consumer}": _PEER,
    "CONSUMER.PEER.EVACUATE.{stream}.{consumer}": _PEER,
    "META.LEADER.STEPDOWN": _PLACEMENT,
    "META.RESCUE": {"quorum_needed": 99},
    "SERVER.REMOVE": _PEER,
    "SERVER.EVACUATE": _PEER,
    "ACCOUNT.PURGE.{account}": None,
    "ACCOUNT.STREAM.MOVE.{account}.{stream}": {"server": _UNKNOWN},
    "ACCOUNT.STREAM.CANCEL_MOVE.{account}.{stream}": None,
}
"""Each endpoint, with a body that is valid JSON and changes nothing."""
SECURITY: Final = SecurityConfig(
    (
        AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=JetStreamLimits()),
        AccountConfig("B", users=(UserConfig("b", "b"),)),
        AccountConfig("SYS", users=(UserConfig("s", "s"),)),
    ),
    system_account="SYS",
)
TOO_HIGH: Final = headers.build(b"", [(b"Nats-Required-Api-Level", b"99")])


@pytest.fixture(scope="module")
def net() -> ClusterNet:
    net = cluster(security=SECURITY)
    assert "error" not in net.connect("n1", "a").api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    return net


def error_code(net: ClusterNet, user: str, template: str, block: bytes = b"") -> int:
    subject, body = template.format(stream="S", consumer="C", account="A"), REQUESTS[template]
    payload = b"" if body is None else json.dumps(body).encode()
    reply = net.connect("n2", user).request(f"$JS.API.{subject}", payload, block)
    assert reply is not None
    return json.loads(reply.payload)["error"]["err_code"]


@pytest.mark.req("STR-API-011", "EVT-REQ-007")
@pytest.mark.parametrize("template", [each for each in REQUESTS if each.startswith(("META.", "SERVER.", "ACCOUNT."))])
def test_a_system_request_that_needs_a_higher_api_level_is_refused(net: ClusterNet, template: str) -> None:
    """The stream survives a refused purge of its account."""
    assert error_code(net, "s", template, TOO_HIGH) == 10185
    assert net.connect("n1", "a").api("STREAM.NAMES")["streams"] == ["S"]


@pytest.mark.req("STR-API-011", "STR-API-012")
@pytest.mark.parametrize(("endpoint", "code"), [("INFO", 10038), ("PAUSE", 10025), ("DELETE", None)])
def test_consumer_info_and_pause_check_the_body_before_the_api_level(
    net: ClusterNet, endpoint: str, code: int | None
) -> None:
    """The other requests first check the API level and the account."""
    template = f"CONSUMER.{endpoint}.{{stream}}.{{consumer}}"
    assert error_code(net, "a", template, TOO_HIGH) == (code or 10185)
    assert error_code(net, "b", template) == (code or 10039)


@pytest.mark.req("STR-API-012")
@pytest.mark.parametrize(
    "template", [each for each in REQUESTS if ".PEER." in each or each.startswith("STREAM.CANCEL")]
)
def test_a_change_of_peers_in_an_account_without_jetstream_is_refused(net: ClusterNet, template: str) -> None:
    """The error is not "stream not found"."""
    assert error_code(net, "b", template) == 10039


@pytest.mark.req("CLU-CHG-006")
@pytest.mark.parametrize(("replicas", "code"), [(1, None), (3, 10025)])
def test_a_step_down_reads_its_body_only_if_the_stream_is_replicated(replicas: int, code: int | None) -> None:
    """A stream with one replica has no election to hold."""
    client = cluster().connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "num_replicas": replicas})
    assert client.api("STREAM.LEADER.STEPDOWN.S", {"placement": 7}).get("error", {}).get("err_code") == code


@pytest.mark.req("CLU-CHG-006")
@pytest.mark.parametrize("placement", [7, {"cluster": "X"}, {}])
def test_a_step_down_of_an_r1_consumer_succeeds_and_keeps_the_stream_leader(placement: object) -> None:
    """The consumer has no election to hold, although its stream is replicated."""
    client = cluster().connect("n1")
    leader = client.api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})["cluster"]["leader"]
    client.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "num_replicas": 1}})
    assert client.api("CONSUMER.LEADER.STEPDOWN.S.C", {"placement": placement}).get("success")
    assert client.api("STREAM.INFO.S")["cluster"]["leader"] == leader


def test_an_unpin_of_a_missing_consumer_is_refused_before_its_body_is_read(net: ClusterNet) -> None:
    """A standalone server reports the missing body instead."""
    assert net.connect("n1", "a").api("CONSUMER.UNPIN.S.X")["error"]["err_code"] == 10014


def test_faulty_request_table_covers_every_api_endpoint() -> None:
    """The table of faulty requests covers every endpoint, including those of the system account."""
    served = {".".join(each.words) for each in (*api_service._FOR_META, *api_service._FOR_STREAM)}
    assert served <= {each.partition(".{")[0] for each in REQUESTS}
