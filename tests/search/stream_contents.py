"""Reads what a replica holds, in a form that the judges of damaged stores can compare."""

from typing import NamedTuple

from refjs.core.replica.replica import Replica
from refjs.core.types.units import Nanos, Seq


class Content(NamedTuple):
    """Everything that a client can read of a stored message."""

    subject: bytes
    timestamp: Nanos
    header_size: int
    body: bytes


def read_messages(replica: Replica) -> dict[Seq, Content]:
    """Return the messages whose bodies can be read."""
    readable = [each for each in replica.stream.store.messages() if each.find_loss() is None]
    return {each.seq: Content(each.subject, each.ts, each.header_size, each.body) for each in readable}


def read_unacked(replica: Replica) -> dict[str, set[Seq]]:
    """Return the messages that each consumer has not acknowledged, whether or not it has delivered them."""
    messages = list(replica.stream.store.messages())
    return {name: {m.seq for m in messages if each.needs_message(m)} for name, each in replica.consumers.items()}
