"""A pull request that came through a service import waits only as long as its client listens."""

from dataclasses import replace
from typing import Final

import pytest

from refjs.core.account.config import (
    AccountConfig,
    JetStreamLimits,
    ResponseType,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    UserConfig,
)
from refjs.core.types.units import MILLISECOND, SECOND
from tests.support.cluster_net import Client, ClusterNet, cluster
from tests.support.scripted_links import hub_of

_NEXT: Final = "$JS.API.CONSUMER.MSG.NEXT.S.C"
_THRESHOLD: Final = 20 * SECOND
_SUBJECTS: Final = {"direct": "next", "chained": "more"}


def _export(subject: str) -> tuple[ServiceExport, ...]:
    return (ServiceExport(subject, response=ResponseType.STREAM, response_threshold=_THRESHOLD),)


_SECURITY: Final = SecurityConfig(
    (
        AccountConfig(
            "owner", users=(UserConfig("owner", "owner"),), jetstream=JetStreamLimits(), service_exports=_export(_NEXT)
        ),
        AccountConfig(
            "direct",
            users=(UserConfig("direct", "direct"),),
            service_imports=(ServiceImport("owner", _NEXT, to="next"),),
            service_exports=_export("next"),
        ),
        AccountConfig(
            "chained",
            users=(UserConfig("chained", "chained"),),
            service_imports=(ServiceImport("direct", "next", to="more"),),
        ),
    )
)


def _start_pull(server: str, user: str) -> tuple[ClusterNet, Client, Client, bytes]:
    """Return a cluster whose consumer is on n1, its owner, and a worker with a waiting pull and its subscription."""
    net = cluster(security=_SECURITY)
    owner, worker = net.connect("n1", "owner"), net.connect(server, user)
    owner.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    net.crown("n1", "S")
    owner.api("CONSUMER.CREATE.S.C", {"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "none"}})
    sid = worker.sub("inbox.*")
    net.run(10 * MILLISECOND)
    worker.pub(_SUBJECTS[user], b"5", "inbox.1")
    net.run(10 * MILLISECOND)
    assert owner.api("CONSUMER.INFO.S.C")["num_waiting"] == 1
    return net, owner, worker, sid


def _list_reply_subjects(net: ClusterNet) -> list[bytes]:
    """Return the subscriptions on n1 for the replies to single imported requests."""
    accounts = net.nodes["n1"].broker.accounts.by_name.values()
    subjects = [each.subject for account in accounts for each in account.subscriptions()]
    return [each for each in subjects if each.startswith(b"_R_.") and not each.endswith(b".>")]


@pytest.mark.req("PRO-ACC-004")
@pytest.mark.parametrize("ending", ["unsubscribe", "disconnect", "threshold"])
@pytest.mark.parametrize(("server", "user"), [("n1", "direct"), ("n2", "direct"), ("n2", "chained")])
def test_message_goes_to_the_next_worker_if_an_imported_pull_has_no_receiver(
    server: str, user: str, ending: str
) -> None:
    """The client can leave, or the import can stop waiting for responses."""
    net, owner, worker, sid = _start_pull(server, user)
    if ending == "unsubscribe":
        worker.unsub(sid)
    elif ending == "disconnect":
        worker.leave()
    net.run(_THRESHOLD if ending == "threshold" else 10 * MILLISECOND)
    owner.store("s", b"job")
    owner.sub("other")
    owner.pub(_NEXT, b"1", "other")
    net.run(10 * MILLISECOND)
    assert owner.take() == [b"job"]


@pytest.mark.req("PRO-ACC-004")
@pytest.mark.parametrize("user", _SUBJECTS)
def test_imported_pull_keeps_waiting_if_its_client_subscribes_again(user: str) -> None:
    """A client that has moved to another server still gets its message, and no subscription outlives the request."""
    net, owner, worker, _ = _start_pull("n2", user)
    worker.leave()
    moved = net.connect("n3", user)
    moved.sub("inbox.1")
    net.run(10 * MILLISECOND)
    owner.store("s", b"job")
    net.run(10 * MILLISECOND)
    assert moved.take() == [b"job"]
    assert _list_reply_subjects(net) != []
    net.run(2 * _THRESHOLD + SECOND)
    assert _list_reply_subjects(net) == []


@pytest.mark.req("PRO-ACC-004", "LEAF-INT-001")
def test_hub_learns_that_an_imported_pull_has_lost_its_receiver() -> None:
    """The consumer is behind a leaf node connection, and only the request's own reply subject leads back."""
    subject = "$JS.hub.API.CONSUMER.MSG.NEXT.S.C"
    owner, direct, _ = _SECURITY.accounts
    owner = replace(owner, service_exports=_export(subject))
    direct = replace(direct, service_imports=(ServiceImport("owner", subject, to="next"),))
    net = cluster(security=SecurityConfig((owner, direct)))
    hub, worker = hub_of(net, "n1", "owner"), net.connect("n1", "direct")
    hub.send(b"LS+ " + subject.encode())
    hub.take()
    sid = worker.sub("inbox")
    worker.pub("next", b"1", "inbox")
    began = hub.take(builtin=True)[0]
    worker.unsub(sid)
    assert began.startswith(b"LS+ _R_.")
    assert hub.take(builtin=True) == [began.replace(b"LS+", b"LS-")]
