"""Exports and imports over leaf node links: importers reach the streams and services behind a link.

The expected protocol lines were observed on nats-server 2.15.1.
"""

import pytest

from refjs.core.account.config import (
    AccountConfig,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    UserConfig,
)
from refjs.core.engine.events import DeadlineReached
from refjs.core.engine.leaf_options import LeafRemoteOptions
from refjs.core.engine.router import RouteTo
from refjs.core.types.message import Message
from tests.support.leafnode_net import End, Net, Server

_SHARED = SecurityConfig(
    accounts=(
        AccountConfig(
            "A",
            users=(UserConfig("a", "a"),),
            stream_exports=(StreamExport("pub.>"), StreamExport("w.*.*")),
            service_exports=(ServiceExport("s.>"),),
        ),
        AccountConfig(
            "B",
            users=(UserConfig("b", "b"),),
            stream_imports=(StreamImport("A", "pub.>", prefix="pre"), StreamImport("A", "w.*.*", to="t.$2.$1")),
            service_imports=(ServiceImport("A", "s.x", to="ask"),),
        ),
    )
)


def _joined(net: Net, user: str) -> tuple[Server, Server, End]:
    """Return a hub of the shared accounts, a leaf joined to the account of ``user``, and the leaf's end."""
    hub, leaf = net.server("hub", security=_SHARED), net.server("leaf")
    here, _ = net.join(leaf, hub, LeafRemoteOptions(user=user, password=user))
    return hub, leaf, here


def _told(end: End) -> set[bytes]:
    """Return the interest updates that ``end`` received since the last call, except for reply and ``$`` subjects."""
    lines = end.seen.split(b"\r\n")
    end.seen = b""
    return {line for line in lines if line.startswith((b"LS+", b"LS-")) and b"_R_." not in line and b" $" not in line}


@pytest.mark.req("PRO-ACC-002", "LEAF-INT-001")
def test_importer_receives_messages_from_the_exporters_leaf() -> None:
    """An importer's interest is sent to the leaf as the exporter's subjects, and matching messages arrive."""
    hub, leaf, here = _joined(Net(), "a")
    _told(here)
    b = hub.client(b"SUB pre.pub.one 1", b"SUB pre.*.two 2", b"SUB other 3", b"SUB pre.> q 4", b"SUB t.x.* 5", user="b")
    assert _told(here) == {b"LS+ pub.one", b"LS+ pub.two", b"LS+ pub.> q 1", b"LS+ w.*.x"}
    leaf.client(b"PUB pub.one 0", b"", b"PUB w.y.x 0", b"")
    assert sorted(b.take().split(b"\r\n\r\n")) == [
        b"",
        b"MSG pre.pub.one 1 0",
        b"MSG pre.pub.one 4 0",
        b"MSG t.x.y 5 0",
    ]
    b.send(b"UNSUB 1", b"UNSUB 2")
    assert _told(here) == {b"LS- pub.one", b"LS- pub.two"}


@pytest.mark.req("PRO-ACC-003", "LEAF-INT-001")
def test_leaf_client_can_call_an_imported_service() -> None:
    """A leaf of the importing account receives interest in the imported services, and gets their replies."""
    hub, leaf, here = _joined(Net(), "b")
    assert b"LS+ ask" in _told(here)
    a = hub.client(b"SUB s.> 1", user="a")
    asking = leaf.client(b"SUB _I.> 1", b"PUB ask _I.1 1", b"?")
    reply = a.take().split()[3]
    a.send(b"PUB " + reply + b" 1", b"!")
    assert asking.take() == b"MSG _I.1 1 1\r\n!\r\n"


@pytest.mark.req("PRO-ACC-003", "LEAF-INT-001")
def test_service_behind_a_leaf_answers_an_imported_request() -> None:
    """A request goes to a service behind a leaf of the exporting account, and the answer comes back."""
    hub, leaf, _ = _joined(Net(), "a")
    service = leaf.client(b"SUB s.x 1")
    b = hub.client(b"SUB _I.> 1", b"PUB ask _I.1 1", b"?", user="b")
    asked = service.take()
    assert b'Nats-Request-Info: {"acc":"$G"' in asked  # The leaf inserts its own account (LEAF-MSG-006).
    service.send(b"PUB " + asked.split()[3] + b" 1", b"!")
    assert b.take() == b"MSG _I.1 1 1\r\n!\r\n"


@pytest.mark.req("PRO-ACC-011", "LEAF-MSG-002")
@pytest.mark.parametrize("listens", [False, True])
def test_cross_account_queue_group_receives_a_routed_message(listens: bool) -> None:  # noqa: FBT001
    """A queue group with members in two accounts gets a routed message, whether or not a leaf also subscribes."""
    hub, leaf, _ = _joined(Net(), "a")
    member = hub.client(b"SUB pub.x crew 1", user="a")
    hub.client(b"SUB pre.pub.x crew 1", user="b")
    far = leaf.client(b"SUB pub.x 1") if listens else None
    routed = RouteTo("hub", "A", Message(b"pub.x", b"", 0, b"!"), [b"crew"])
    hub.broker.engine.router.receive_routed(hub.broker.accounts.by_name["A"], routed)
    hub.step(DeadlineReached())

    assert member.take() == b"MSG pub.x 1 1\r\n!\r\n"
    assert far is None or far.take() == b"MSG pub.x 1 1\r\n!\r\n"
