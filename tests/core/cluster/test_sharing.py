"""Exports and imports in a cluster: messages that cross accounts also cross servers."""

import pytest

from refjs.core.account.config import (
    AccountConfig,
    ResponseType,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    UserConfig,
)
from tests.support.cluster_net import LATENCY, NO_RESPONDERS, ClusterNet

_TRAVEL = 4 * LATENCY
_SHARED = SecurityConfig(
    accounts=(
        AccountConfig(
            "A",
            users=(UserConfig("a", "a"),),
            stream_exports=(StreamExport("pub.>"),),
            service_exports=(ServiceExport("svc"), ServiceExport("many", response=ResponseType.STREAM)),
        ),
        AccountConfig(
            "B",
            users=(UserConfig("b", "b"),),
            stream_imports=(StreamImport("A", "pub.>", prefix="pre"),),
            service_imports=(ServiceImport("A", "svc", to="ask"), ServiceImport("A", "many")),
        ),
    )
)


@pytest.fixture
def net() -> ClusterNet:
    return ClusterNet(3, security=_SHARED)


@pytest.mark.req("PRO-ACC-002")
def test_imported_streams_cross_servers(net: ClusterNet) -> None:
    """Importers on every server get a message once, under the imported subject."""
    a, near, far = net.connect("n1", "a"), net.connect("n1", "b"), net.connect("n2", "b")
    near.sub("pre.>")
    far.sub("pre.pub.*")
    net.run(_TRAVEL)
    a.pub("pub.x", b"1")
    net.run(_TRAVEL)

    assert [(m.subject, m.payload) for m in near.messages] == [(b"pre.pub.x", b"1")]
    assert [(m.subject, m.payload) for m in far.messages] == [(b"pre.pub.x", b"1")]


@pytest.mark.req("PRO-ACC-011")
def test_queue_group_spans_accounts_and_servers(net: ClusterNet) -> None:
    """If a queue group has members in two accounts on several servers, exactly one member gets each message."""
    publisher = net.connect("n1", "a")
    members = [net.connect(server, user) for server, user in (("n2", "a"), ("n3", "b"), ("n2", "b"))]
    for member, subject in zip(members, ("pub.x", "pre.pub.x", "pre.pub.*"), strict=True):
        member.sub(subject, "q")
    net.run(_TRAVEL)
    for number in range(60):
        publisher.pub("pub.x", b"%d" % number)
    net.run(_TRAVEL)
    taken = [member.take() for member in members]

    assert sorted(int(number) for each in taken for number in each) == list(range(60))
    assert all(taken)


@pytest.mark.req("PRO-ACC-003")
def test_a_service_on_another_server_answers(net: ClusterNet) -> None:
    """A request reaches a service on any server and gets one or many replies, or no responders at once."""
    service, asking = net.connect("n1", "a"), net.connect("n2", "b")
    nobody = asking.request("ask", b"?")
    assert nobody is not None
    assert nobody.headers.startswith(NO_RESPONDERS[:12])
    service.sub("svc")
    service.sub("many")
    asking.sub("_I.>")
    net.run(_TRAVEL)
    for subject, answers in (("ask", [b"1"]), ("many", [b"1", b"2"])):
        asking.pub(subject, b"?", f"_I.{subject}")
        net.run(_TRAVEL)
        reply = service.messages[-1].reply.decode()
        for answer in (b"1", b"2", b"", b"3"):
            service.pub(reply, answer)
        net.run(_TRAVEL)

        assert [each for each in asking.take() if each] == answers
