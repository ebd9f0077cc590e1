"""A hub's message passes the imports and mappings of a leaf cluster once, although every leaf server has a link."""

from itertools import product
from typing import Final

import pytest

from refjs.core.account.config import (
    AccountConfig,
    MappingConfig,
    MapTarget,
    SecurityConfig,
    ServiceExport,
    ServiceImport,
    UserConfig,
)
from refjs.core.cluster.routes.events import PeerFound
from refjs.core.types.capability import REQUIRED_CAPABILITIES
from refjs.core.types.release_behaviour import profile
from refjs.core.types.units import MILLISECOND, ServerId
from tests.support.cluster_net import ClusterNet
from tests.support.scripted_links import ScriptedLink, hub_of

_IMPORTER: Final = AccountConfig(
    "A",
    users=(UserConfig("a", "a"),),
    service_imports=(ServiceImport("B", "help"),),
    mappings=(MappingConfig("old.help", (MapTarget("help"),)), MappingConfig("old.work", (MapTarget("work"),))),
)
_EXPORTER: Final = AccountConfig("B", users=(UserConfig("b", "b"),), service_exports=(ServiceExport("help"),))
_PATHS: Final = [(b"help", "b", "help"), (b"old.help", "b", "help"), (b"old.work", "a", "work")]
"""The subject that the hub uses, and the user and the subject that receive it."""


class _Hub:
    """A hub that is linked to every server, and that routes by the interest that it was sent (LEAF-MSG-001)."""

    def __init__(self, net: ClusterNet, account: str) -> None:
        self.links = [hub_of(net, name, account) for name in net.names]

    def publish(self, subject: bytes, chosen: int) -> None:
        """Send a request. A queue group gets it on the link ``chosen``, or else on the next one that has a member."""
        taken: set[bytes] = set()
        for link in self.links[chosen:] + self.links[:chosen]:
            wanted = [line.split()[2:3] for line in link.take() if line.split()[:2] == [b"LS+", subject]]
            queues = {queue for each in wanted for queue in each} - taken
            taken |= queues
            if queues:
                link.send(b"LMSG %b + reply %b 1" % (subject, b" ".join(sorted(queues))), b"x")
            elif [] in wanted:
                link.send(b"LMSG %b reply 1" % subject, b"x")


def _start_leaf_cluster(**options: object) -> ClusterNet:
    net = ClusterNet(security=SecurityConfig((_IMPORTER, _EXPORTER)), broker_options=options)
    net.run(5 * MILLISECOND)
    return net


def _list_messages(links: list[ScriptedLink]) -> list[bytes]:
    return [line.split()[1] for link in links for line in link.take() if line.startswith((b"LMSG", b"HMSG"))]


@pytest.mark.req("LEAF-CLU-001", "PRO-ACC-003", "PRO-ACC-005")
@pytest.mark.parametrize(("subject", "user", "target"), _PATHS)
def test_each_subscription_and_queue_group_gets_a_hubs_request_once(subject: bytes, user: str, target: str) -> None:
    """The servers of the members and the server that the hub chooses do not matter, and one reply returns."""
    for servers, chosen in product([("n1",), ("n1", "n2", "n3")], (0, 1)):
        net = _start_leaf_cluster()
        hub, members, plain = _Hub(net, "A"), [net.connect(name, user) for name in servers], net.connect("n3", user)
        for member in members:
            member.sub(target, "q")
        plain.sub(target)
        for link in hub.links:
            link.send(b"LS+ reply")
        hub.publish(subject, chosen)
        ((member, request),) = [(each, message) for each in members for message in each.messages]
        member.pub(request.reply.decode())
        assert (plain.take(), _list_messages(hub.links)) == ([b"x"], [b"reply"])


@pytest.mark.req("LEAF-CLU-001", "PRO-ACC-003")
@pytest.mark.parametrize("subject", [b"help", b"old.help"])
def test_request_from_one_hub_reaches_a_second_hub_once(subject: bytes) -> None:
    """A stream behind the second hub would otherwise store a publish once for each leaf server."""
    net = _start_leaf_cluster()
    first, second = _Hub(net, "A"), _Hub(net, "B")
    for link in second.links:
        link.send(b"LS+ help")
    first.publish(subject, 1)
    assert _list_messages(second.links) == [b"help"]


@pytest.mark.req("LEAF-CLU-001")
def test_subscribers_in_the_importing_account_still_get_their_own_copies() -> None:
    """Only the import is left to the chosen server."""
    net = _start_leaf_cluster()
    hub, clients = _Hub(net, "A"), [net.connect(name, "a") for name in net.names]
    for client in clients:
        client.sub("help")
    hub.publish(b"help", 0)
    assert [client.take() for client in clients] == [[b"x"]] * 3


@pytest.mark.req("LEAF-CLU-001")
@pytest.mark.parametrize("reason", ["older server", "imitation"])
def test_each_server_imports_its_own_copy_if_its_peers_do(reason: str) -> None:
    """A server of 0.6.0 imports every copy, so it must not get a second one over a route. So does nats-server."""
    net = _start_leaf_cluster(profile=profile("2.15.4")) if reason == "imitation" else _start_leaf_cluster()
    for name in net.names if reason == "older server" else ():
        net.step(name, PeerFound(ServerId("n2" if name == "n3" else "n3"), REQUIRED_CAPABILITIES))
    hub, members = _Hub(net, "A"), [net.connect(name, "b") for name in net.names]
    for member in members:
        member.sub("help", "q")
    hub.publish(b"help", 0)
    assert [member.take() for member in members] == [[b"x"]] * 3
