"""In operator mode, an account works on every server, whichever server its clients use."""

import json
from pathlib import Path

import pytest

from refjs.configuration.options import ResolverKind
from refjs.core.types.units import SECOND
from tests.core.cluster.accounts.operator_net import TRAVEL, OperatorNet

FULL, CACHE, MEMORY = ResolverKind.FULL, ResolverKind.CACHE, ResolverKind.MEMORY
RESOLVERS = pytest.mark.parametrize(
    "kinds", [(MEMORY,) * 3, (FULL,) * 3, (FULL, CACHE, CACHE)], ids=lambda k: k[1].name
)


@pytest.mark.req("CLU-ACC-001")
@RESOLVERS
def test_the_first_request_of_an_account_is_answered(tmp_path: Path, kinds: tuple[ResolverKind, ...]) -> None:
    """The meta leader answers a request that an account's first client sends to a follower right after its login."""
    site = OperatorNet(tmp_path, *kinds)
    account = site.account()
    net = site.start()
    net.crown("n3")
    client = site.login("n2", account)

    assert client.api("INFO")["streams"] == 0
    assert client.api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})["config"]["name"] == "S"
    assert client.store("S")["seq"] == 1
    net.run(TRAVEL)
    assert len(net.digests("S")) == 3


@pytest.mark.req("CLU-ACC-001")
@RESOLVERS
def test_streams_are_served_after_a_restart_without_a_login(tmp_path: Path, kinds: tuple[ResolverKind, ...]) -> None:
    """After all servers restart, a stream elects a leader although no client of its account has connected."""
    site = OperatorNet(tmp_path, *kinds)
    account = site.account()
    net = site.start()
    site.login("n1", account).api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    net.run(SECOND)
    for name in net.names:
        net.kill(name)
    for name in net.names:
        net.start(name)

    net.elect("/S-")
    assert len(net.digests("S")) == 3


@pytest.mark.req("CLU-ACC-001")
def test_a_silent_server_delays_only_the_first_login(tmp_path: Path) -> None:
    """If a server does not load an account, the first login waits one second and later logins do not wait."""
    site = OperatorNet(tmp_path)
    account = site.account()
    net = site.start()
    net.isolate("n3")
    began = net.now

    assert site.login("n1", account).is_in
    assert site.login("n1", account).is_in
    assert net.now - began == SECOND


@pytest.mark.req("CLU-ACC-001", "EVT-SYS-008", "PRO-ACC-003")
@RESOLVERS
def test_imports_cross_servers(tmp_path: Path, kinds: tuple[ResolverKind, ...]) -> None:
    """Stream and service imports work between servers, and the latency metric names a responder on another server."""
    site = OperatorNet(tmp_path, *kinds)
    tracked = {"subject": "svc", "type": "service", "service_latency": {"sampling": 100, "results": "latency"}}
    exporter = site.account(exports=[tracked, {"subject": "news", "type": "stream"}])
    imports: list[dict[str, object]] = [
        {"subject": "svc", "type": "service", "share": True},
        {"subject": "news", "type": "stream"},
    ]
    importer = site.account(imports=[{**each, "account": exporter.public} for each in imports])
    net = site.start()
    caller = site.login("n2", importer, name="caller")
    service, metrics = site.login("n1", exporter, name="service"), site.login("n3", exporter)
    caller.sub("news")
    service.sub("svc")
    metrics.sub("latency")
    net.run(TRAVEL)

    service.pub("news", b"!")
    inbox = caller.ask("svc")
    net.run(TRAVEL)
    service.pub(service.messages[0].reply.decode(), b"answer")
    net.run(TRAVEL)

    assert caller.take() == [b"!"]
    assert caller.answer(inbox) is not None
    (metric,) = map(json.loads, metrics.take())
    parties = [
        [metric[role][field] for field in ("name_tag", "server", "cluster")] for role in ("requestor", "responder")
    ]
    assert parties == [["caller", "n2", "test"], ["service", "n1", "test"]]


@pytest.mark.req("PRO-AUT-015")
def test_a_deleted_account_stops_exporting_and_keeps_its_streams(tmp_path: Path) -> None:
    """Importers can no longer write to a deleted account's stream, and a new JWT brings the stream back."""
    site = OperatorNet(tmp_path)
    exports = [{"subject": "S", "type": "service"}]
    owner = site.account(exports=exports)
    importer = site.account(imports=[{"subject": "S", "type": "service", "account": owner.public}])
    net = site.start()
    site.login("n1", owner).api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
    writer = site.login("n2", importer)
    assert writer.store("S")["seq"] == 1

    site.delete(owner)
    assert writer.store("S") is None

    site.push(site.jwt(owner, exports=exports))
    net.run(15 * SECOND)
    assert writer.store("S")["seq"] == 2
