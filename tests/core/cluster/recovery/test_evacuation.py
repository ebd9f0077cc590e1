"""Server evacuation and removal take effect, and stay in effect, while other changes are in progress."""

import pytest

from refjs.core.cluster.groups.logs import META
from refjs.core.types.units import MINUTE, SECOND
from tests.core.cluster.administered_stream import SECURITY, STREAM, create, hurry
from tests.support.cluster_net import cluster


@pytest.mark.req("CLU-MET-007")
def test_meta_leader_can_remove_itself() -> None:
    """A request to remove the meta leader is answered like a request to remove any other server."""
    net = cluster(security=SECURITY)
    gone = net.leader()
    assert net.connect(gone, "s").api("SERVER.REMOVE", {"peer": gone})["success"]
    assert gone not in net.find_raft_groups(META)[net.elect()].raft.peers


@pytest.mark.req("CLU-CHG-007")
def test_a_server_is_evacuated_while_its_stream_changes() -> None:
    """A server is evacuated although an update of its stream is not yet committed."""
    net = cluster(size=4, security=SECURITY)
    client, admin = net.connect(net.leader(), "a"), net.connect(net.leader(), "s")
    create(client, num_replicas=3)
    gone = net.followers(STREAM)[0]
    hurry(client, num_replicas=3, max_msgs=9)
    assert admin.api("SERVER.EVACUATE", {"peer": gone})["success"]
    net.run(20 * SECOND)
    assert gone not in net.find_raft_groups(STREAM)
    assert client.api("STREAM.INFO.S")["config"]["max_msgs"] == 9


@pytest.mark.req("CLU-CHG-007")
def test_two_servers_can_be_evacuated_concurrently() -> None:
    """A replica that leaves the first server does not move back when the second server is evacuated."""
    net = cluster(size=5, security=SECURITY)
    client, admin = net.connect(net.leader(), "a"), net.connect(net.leader(), "s")
    create(client, num_replicas=3)
    gone = sorted(net.find_raft_groups(STREAM))[:2]
    for name in gone:
        admin.ask("$JS.API.SERVER.EVACUATE", b'{"peer":"%b"}' % name.encode())
    net.run(20 * SECOND)
    assert sorted(net.find_raft_groups(STREAM)) == [name for name in net.names if name not in gone]


@pytest.mark.req("CLU-CHG-007", "CLU-MET-009")
def test_a_stream_does_not_return_to_an_evacuated_server() -> None:
    """A stream that is short of replicas gets its next one on a joining server, not on the evacuated server."""
    net = cluster(size=4, security=SECURITY)
    client, admin, late = net.connect(net.leader(), "a"), net.connect(net.leader(), "s"), net.followers()[-1]
    net.kill(late)
    net.run(6 * SECOND)
    admin.api("SERVER.REMOVE", {"peer": late})
    create(client, num_replicas=3)
    admin.api("SERVER.EVACUATE", {"peer": net.followers()[0]})
    net.run(20 * SECOND)
    kept = net.find_raft_groups(STREAM).keys()
    net.start(late)
    net.run(6 * MINUTE)
    assert net.find_raft_groups(STREAM).keys() == kept | {late}
