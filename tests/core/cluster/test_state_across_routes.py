"""Counters and client details that must be right although a message crosses a route."""

import json
from typing import Any

import pytest

from refjs.core.account.config import (
    AccountConfig,
    JetStreamLimits,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    UserConfig,
)
from refjs.core.engine.events import SecurityChanged
from refjs.core.types.units import SECOND
from tests.core.cluster.advisory_accounts import SECURITY
from tests.support.cluster_net import Client, ClusterNet, cluster


def _page(net: ClusterNet, admin: Client, subject: str, server: str, **options: object) -> Any:  # noqa: ANN401 - JSON
    inbox = admin.ask(subject, json.dumps({"server_name": server, **options}).encode())
    net.run(SECOND // 10)
    answer = admin.answer(inbox)
    assert answer is not None
    return json.loads(answer.payload)


@pytest.mark.req("EVT-MON-012")
def test_routed_messages_are_counted() -> None:
    """A message that crosses a route counts as sent on one server and as received on the other."""
    net = cluster(security=SECURITY)
    publisher, subscriber, admin = net.connect("n1", "a"), net.connect("n2", "a"), net.connect("n3", "s")
    subscriber.sub("x")
    net.run(SECOND)
    publisher.pub("x", b"12345")
    net.run(SECOND)
    one, none = {"msgs": 1, "bytes": 5}, {"msgs": 0, "bytes": 0}
    for server, sent, received in (("n1", one, none), ("n2", none, one)):
        (figures,) = _page(net, admin, "$SYS.REQ.ACCOUNT.A.STATZ", server)["data"]["account_statz"]
        assert (figures["sent"]["routes"], figures["received"]["routes"]) == (sent, received)
        assert (figures["sent"]["msgs"], figures["received"]["msgs"]) == (1, 1)
    statsz = _page(net, admin, "$SYS.REQ.SERVER.PING", "n2")["statsz"]
    assert statsz["received"]["msgs"] > statsz["received_from_clients"]["msgs"] == 0
    assert statsz["active_accounts"] == 2, "the system account is always active"


@pytest.mark.req("EVT-REQ-006")
@pytest.mark.parametrize("silent", [False, True])
def test_subscribers_are_summed_over_the_cluster(*, silent: bool) -> None:
    """A request gets one response, with the sum of the servers that respond in time."""
    net = cluster(security=SECURITY)
    for server in ("n1", "n2", "n2", "n3"):
        net.connect(server, "s").sub("x.*")
    admin = net.connect("n1", "s")
    admin.sub("counted")
    net.run(SECOND)
    if silent:
        net.isolate("n3")
    admin.pub("$SYS.DEBUG.SUBSCRIBERS", b"x.1", "counted")
    net.run(SECOND)
    assert admin.take() == [b"3" if silent else b"4"]


@pytest.mark.req("EVT-ADV-001", "EVT-GEN-006")
def test_the_audit_names_a_client_of_another_server() -> None:
    """The server that responds to a request reports its client."""
    net = cluster(security=SECURITY)
    follower = net.followers()[0]
    client, listener = net.connect(follower, "a"), net.connect(follower, "a")
    listener.sub("$JS.EVENT.ADVISORY.API")
    net.run(SECOND)
    client.api("STREAM.NAMES")
    net.run(SECOND)
    (audit,) = map(json.loads, listener.take())
    assert audit["server"] == net.leader()
    details = audit.get("client", {})
    assert (details.get("user"), details.get("server")) == ("a", follower)
    assert details["cluster"]


@pytest.mark.req("STR-CRT-003", "STR-CRT-004")
def test_repeated_create_omits_did_create_and_checks_limits_in_order() -> None:
    """A cluster omits ``did_create``, and reports a stream's own limits and then its name before a lack of space."""
    limits = JetStreamLimits(max_memory=1000, memory_max_stream_bytes=2000)
    net = cluster(
        security=SecurityConfig(accounts=(AccountConfig("A", users=(UserConfig("a", "a"),), jetstream=limits),))
    )
    client = net.connect("n1", "a")

    def create(max_bytes: int) -> Any:  # noqa: ANN401 - JSON
        return client.api("STREAM.CREATE.S", {"name": "S", "storage": "memory", "max_bytes": max_bytes})

    assert create(2001)["error"]["err_code"] == 10122
    assert create(100)["did_create"]
    assert not {"did_create", "error"} & set(create(100))
    assert create(1001)["error"]["err_code"] == 10058


@pytest.mark.req("STR-INF-010")
def test_missing_stream_is_reported_before_an_invalid_body() -> None:
    """A missing stream is reported before a bad body, and a page beyond the last stream is an empty list."""
    client = cluster().connect("n1")
    for endpoint in ("INFO", "PURGE", "MSG.GET", "MSG.DELETE"):
        assert client.api(f"STREAM.{endpoint}.S", {"unknown": 1})["error"]["err_code"] == 10059
    assert client.api("CONSUMER.UNPIN.S.C", {"unknown": 1})["error"]["err_code"] == 10059
    assert client.api("STREAM.NAMES")["streams"] is None
    client.api("STREAM.CREATE.S", {"name": "S"})
    assert client.api("STREAM.NAMES", {"offset": 7})["streams"] == []


@pytest.mark.req("EVT-ADV-001")
def test_a_create_is_audited_whichever_server_hosts_the_stream() -> None:
    """Each create and update has one audit advisory, although the stream's leader sends the response."""
    net = cluster(security=SECURITY)
    client, listener = net.connect("n1", "a"), net.connect("n2", "a")
    listener.sub("$JS.EVENT.ADVISORY.API")
    net.run(SECOND)
    endpoints = [f"STREAM.{verb}.S{number}" for number in range(6) for verb in ("CREATE", "UPDATE")]
    leaders = {client.api(each, {"name": each[-2:]})["cluster"]["leader"] for each in endpoints}
    net.run(SECOND)
    assert leaders - {net.leader()}
    audits = [json.loads(each) for each in listener.take()]
    assert sorted((each["subject"][8:], each["client"]["user"]) for each in audits) == sorted(
        (each, "a") for each in endpoints
    )


@pytest.mark.req("PRO-ACC-004", "STR-API-012")
def test_a_request_outside_an_imported_api_has_no_responders() -> None:
    """While an account without JetStream imports another's API, other servers do not attract its other requests."""

    def security(*imports: ServiceImport) -> SecurityConfig:
        exporter = AccountConfig("A", jetstream=JetStreamLimits(), service_exports=(ServiceExport("$JS.API.>"),))
        return SecurityConfig(
            accounts=(exporter, AccountConfig("E", users=(UserConfig("e", "e"),), service_imports=imports))
        )

    net = cluster(security=security(ServiceImport("A", "$JS.API.INFO")))
    client = net.connect(net.followers()[0], "e")
    inbox = client.ask("$JS.API.STREAM.NAMES")
    net.run(SECOND)
    answer = client.answer(inbox)
    assert answer is not None
    assert answer.headers.startswith(b"NATS/1.0 503")
    for name in net.names:
        net.step(name, SecurityChanged(security()))
    net.run(SECOND)
    assert client.api("STREAM.NAMES")["error"]["err_code"] == 10039


@pytest.mark.req("STR-API-020")
def test_a_cluster_does_not_count_the_consumer_of_a_mirror() -> None:
    """The account info of a cluster counts only the consumers that clients can list."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"]})
    client.api("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S"}})
    client.store("s")
    net.run(5 * SECOND)
    assert client.api("STREAM.INFO.M")["state"]["messages"] == 1
    assert client.api("INFO")["consumers"] == 0
