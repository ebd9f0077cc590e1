"""The rules that move a consumer's ack floor (CON-POS-011).

The ack floor is the position up to which no acknowledgement is outstanding. In each function, ``floor`` is the ack
floor, ``delivered`` is the position of the latest delivery, and ``pending`` holds the unacknowledged messages.
"""

from refjs.core.consumer.pending import PendingSet
from refjs.core.types.records import SequenceInfo
from refjs.core.types.units import Seq


def move_on(floor: SequenceInfo, acked: Seq, delivered: SequenceInfo, pending: PendingSet) -> None:
    """Update the ack floor after one message leaves the set of unacknowledged messages.

    The ack floor advances only if no unacknowledged message remains, or if the message's consumer sequence immediately
    follows the ack floor.
    """
    lowest = pending.first()
    if lowest is None:
        floor.consumer_seq, floor.stream_seq = delivered.consumer_seq, delivered.stream_seq
    elif acked == floor.consumer_seq + 1:
        floor.consumer_seq, floor.stream_seq = lowest.consumer_seq - 1, lowest.seq - 1


def advance_after_ack_all(
    floor: SequenceInfo, acked: SequenceInfo, delivered: SequenceInfo, pending: PendingSet
) -> None:
    """Update the ack floor after an ack that also covers all earlier messages (CON-ACK-004).

    The ack floor moves to the position at which the acknowledged message was first delivered. If no unacknowledged
    message remains, the ack floor moves to the consumer's latest delivery.
    """
    reached = acked if pending.lowest_stream_seq() else delivered
    floor.consumer_seq, floor.stream_seq = reached.consumer_seq, reached.stream_seq


def advance_after_purge(floor: SequenceInfo, first_seq: Seq, delivered: SequenceInfo, pending: PendingSet) -> None:
    """Raise the ack floor after a purge of the messages below ``first_seq``.

    A filtered purge can leave unacknowledged messages below ``first_seq``. The ack floor never moves past an
    unacknowledged message that survived a purge.
    """
    lowest = pending.first()
    stream_seq = (first_seq if lowest is None else min(first_seq, lowest.seq)) - 1
    if floor.stream_seq < stream_seq:
        floor.stream_seq = stream_seq
        before = delivered.consumer_seq if lowest is None else lowest.consumer_seq - 1
        floor.consumer_seq = max(floor.consumer_seq, before)
