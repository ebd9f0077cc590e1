"""How the ack floor moves: the delivery, and the message, up to which nothing is pending (CON-POS-011).

``floor`` and ``delivered`` are places of a consumer, ``pending`` is what it waits to hear about.
"""

from __future__ import annotations

from refjs.consumer.pending import PendingSet
from refjs.types.records import SequenceInfo
from refjs.types.units import Seq


def move_on(floor: SequenceInfo, acked: Seq, delivered: SequenceInfo, pending: PendingSet) -> None:
    """Follow the end of a delivery: the floor moves where ``acked``, its consumer sequence, was the next above."""
    lowest = pending.first()
    if lowest is None:
        floor.consumer_seq, floor.stream_seq = delivered.consumer_seq, delivered.stream_seq
    elif acked == floor.consumer_seq + 1:
        floor.consumer_seq, floor.stream_seq = lowest.consumer_seq - 1, lowest.seq - 1


def move_through(floor: SequenceInfo, acked: SequenceInfo, delivered: SequenceInfo, pending: PendingSet) -> None:
    """Follow an ack of everything up to ``acked``, the first delivery of a message (CON-ACK-004)."""
    reached = acked if pending.lowest() else delivered
    floor.consumer_seq, floor.stream_seq = reached.consumer_seq, reached.stream_seq


def move_past_purged(floor: SequenceInfo, first_seq: Seq, delivered: SequenceInfo, pending: PendingSet) -> None:
    """Follow a purge of everything below ``first_seq``, or of some subjects there, which may leave pending messages."""
    lowest = pending.first()
    stream_seq = (first_seq if lowest is None else min(first_seq, lowest.seq)) - 1
    if floor.stream_seq < stream_seq:
        floor.stream_seq = stream_seq
        before = delivered.consumer_seq if lowest is None else lowest.consumer_seq - 1
        floor.consumer_seq = max(floor.consumer_seq, before)
