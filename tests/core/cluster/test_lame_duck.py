"""A clustered server in lame duck mode stays connected for its clients, and hands over its leaderships."""

import pytest

from refjs.core.engine.announcement import Announcement
from refjs.core.engine.events import Announced
from refjs.core.types.units import SECOND
from tests.support.cluster_net import cluster


@pytest.mark.req("CLU-REC-005", "PRO-LIV-003")
def test_lame_duck_hands_over_leadership_at_once() -> None:
    """A lame duck's groups get new leaders before a heartbeat is missed. It never leads again, but keeps serving."""
    net = cluster()
    client = net.connect("n1")
    client.api("STREAM.CREATE.S", {"name": "S", "subjects": ["s"], "num_replicas": 3})
    client.store("s", b"1")
    retired = net.leader("/S-")
    net.step(retired, Announced(Announcement(lame_duck=True)))
    net.run(SECOND)
    client = net.connect(next(name for name in net.nodes if name != retired))
    assert client.store("s", b"2", timeout=SECOND)["seq"] == 2
    assert net.connect(retired).store("s", b"3", timeout=SECOND)["seq"] == 3
    for _ in range(3):
        net.run(20 * SECOND)
        assert retired not in (net.leader(), net.leader("/S-"))
        assert client.api("STREAM.LEADER.STEPDOWN.S")["success"]

    net.restart(retired)
    net.run(5 * SECOND)
    assert client.api("STREAM.INFO.S")["state"]["messages"] == 3
    assert len(net.digests("S")) == 3
    assert len(set(net.digests("S"))) == 1
    net.check()
