"""A delayed server reads all pending data of each socket at once, and no event overtakes the end of a connection."""

from collections import deque

from refjs.core.cluster.routes.events import NodeEvent, PeerLost, PeersReceived, SyncsDone
from refjs.core.cluster.routes.messages import InterestRequest, PeerMessage
from refjs.core.engine.events import ConnectionClosed, DiskSynced, Received
from refjs.core.types.units import ConnId, ServerId
from refjs.core.wire.operations import Operation
from refjs.core.wire.parser import Parser
from sim.deployments.read_batching import pop_merged_event

ONE, OTHER = ConnId(1), ConnId(2)
PEER = ServerId("n2")


def published(subject: bytes) -> list[Operation]:
    return Parser().feed(b"PUB %b 0\r\n\r\n" % subject)


def test_queued_events_are_batched_by_kind_in_order() -> None:
    """Peer messages, one client's reads, and syncs are each batched. Another client gets its own turn."""
    reported: list[PeerMessage] = [InterestRequest(PEER) for _ in range(3)]
    first, second, others = published(b"a"), published(b"b"), Received(OTHER, published(b"c"))
    waiting = deque[NodeEvent](
        [
            PeersReceived(reported[:1]),
            Received(ONE, first),
            DiskSynced(1),
            others,
            PeersReceived(reported[1:]),
            DiskSynced(2),
            Received(ONE, second),
        ]
    )
    heard, read, synced, last = (pop_merged_event(waiting) for _ in range(4))

    assert isinstance(heard, PeersReceived)
    assert heard.messages == reported
    assert isinstance(read, Received)
    assert (read.conn, read.operations) == (ONE, first + second)
    assert isinstance(synced, SyncsDone)
    assert synced.tickets == [1, 2]
    assert isinstance(last, Received)
    assert (last.conn, len(waiting)) == (OTHER, 0)


def test_batching_stops_at_a_closed_connection() -> None:
    """Events after a disconnect may come from a new incarnation of that server or client."""
    for end in (PeerLost(PEER), ConnectionClosed(ONE)):
        late = PeersReceived([InterestRequest(PEER)])
        waiting = deque[NodeEvent]([PeersReceived([InterestRequest(PEER)]), end, late])
        pop_merged_event(waiting)

        assert list(waiting) == [end, late]
