"""How a server reacts when the embedder reports that a peer has connected or disconnected."""

import pytest

from refjs.core.cluster.routes.events import PeerFound, PeerLost
from refjs.core.cluster.routes.messages import InterestSnapshot
from refjs.core.types.units import SECOND, ServerId
from tests.support.cluster_net import LATENCY, cluster


@pytest.mark.req("CLU-PUB-004")
def test_a_leader_that_is_gone_is_replaced_at_once() -> None:
    """Followers that are notified of the leader's broken connection do not wait for the heartbeat timeout."""
    net = cluster()
    gone = net.leader()
    net.kill(gone)
    for name in list(net.nodes):
        net.step(name, PeerLost(ServerId(gone)))
    assert net.run_until(lambda: net.leader() not in ("", gone), SECOND)


def test_one_lost_route_to_the_leader_does_not_depose_it() -> None:
    """One server's lost connection to the leader changes nothing while the others still hear from the leader."""
    net = cluster()
    leader = net.leader()
    net.step(net.followers()[0], PeerLost(ServerId(leader)))
    net.run(2 * SECOND)
    assert net.leader() == leader


def test_new_route_starts_with_an_interest_snapshot() -> None:
    """The interest snapshot is the first message on a new route, so a request over it can be answered at once."""
    net = cluster()
    asking, serving = net.connect("n1"), net.connect("n2")
    serving.sub("service")
    net.run(2 * SECOND)
    for name, other in (("n1", "n2"), ("n2", "n1")):
        net.step(name, PeerLost(ServerId(other)))
    net.sent.clear()
    for name, other in (("n2", "n1"), ("n1", "n2")):
        net.step(name, PeerFound(ServerId(other)))
    first = {source: message for source, target, message in reversed(net.sent) if {source, target} == {"n1", "n2"}}
    assert all(isinstance(message, InterestSnapshot) for message in first.values())
    net.run(LATENCY)
    inbox = asking.ask("service", b"?")
    assert net.run_until(lambda: bool(serving.messages), SECOND)
    serving.pub(serving.messages[0].reply.decode(), b"!")
    assert net.run_until(lambda: asking.answer(inbox) is not None, SECOND // 10)
