"""A stream whose leader's clock is behind the timestamps of its messages."""

import pytest

from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.time_text import parse_time
from refjs.core.types.units import MILLISECOND, MINUTE, SECOND
from refjs.core.wire import client as wire
from refjs.core.wire import headers
from refjs.testing.virtual import VirtualServer
from tests.support.cluster_net import cluster
from tests.support.virtual_api import ask, connect


@pytest.mark.req("STR-SCH-005", "STR-SEQ-006")
def test_scheduled_message_is_not_older_than_an_in_flight_publish() -> None:
    """Timestamps never decrease (P13), even if the previous publish was uncommitted when the schedule fired."""
    net = cluster()
    config = {"name": "S", "subjects": ["s.*"], "num_replicas": 3, "allow_msg_schedules": True}
    net.connect("n1").api("STREAM.CREATE.S", config)
    net.run(SECOND)
    for name in net.names:
        net.kill(name)
    net.set_clock_back(10 * MINUTE)
    for name in net.names:
        net.start(name)
    net.elect()
    client = net.connect(net.elect("/S-"))
    pairs = [(b"Nats-Schedule", b"@at 2020-01-01T00:00:00Z"), (b"Nats-Schedule-Target", b"s.fired")]
    client.request("s.schedule", block=headers.build(b"", pairs))
    net.run(245 * MILLISECOND)
    for _ in range(10):
        client.pub("s.plain")
        net.run(MILLISECOND)
    net.run(SECOND)

    messages = [client.api("STREAM.MSG.GET.S", {"seq": seq})["message"] for seq in range(2, 13)]
    assert "s.fired" in [message["subject"] for message in messages[1:-1]]
    times = [parse_time(message["time"]) for message in messages]
    assert times == sorted(times)


@pytest.mark.req("STR-SDM-001", "STR-SEQ-006")
def test_delete_marker_is_not_older_than_the_message_before_it() -> None:
    """A message also expires by a clock that was set back, and its marker is stamped after a later publish (P13)."""
    disk = MemoryDisk()
    server = VirtualServer(disk=disk)
    began, client = server.now, connect(server)
    config = {"name": "S", "subjects": ["s.*"], "max_age": SECOND, "subject_delete_marker_ttl": MINUTE}
    ask(client, "STREAM.CREATE.S", config)
    for subject, wait in ((b"s.first", 10), (b"s.second", 1_190), (b"s.third", 0)):  # expiry pauses after the first
        client.send(wire.pub(subject, b""))
        server.advance(wait * MILLISECOND)
    after = VirtualServer(now=began + 1_050 * MILLISECOND, disk=disk)
    after.advance(MILLISECOND)

    third, marker = (ask(connect(after), "STREAM.MSG.GET.S", {"seq": seq})["message"] for seq in (4, 5))
    assert isinstance(third, dict)
    assert isinstance(marker, dict)
    assert (third["subject"], marker["subject"]) == ("s.third", "s.second")
    assert parse_time(third["time"]) < parse_time(marker["time"])
