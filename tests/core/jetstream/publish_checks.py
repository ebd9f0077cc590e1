"""Checks that compare the messages that publishers sent with the messages that a stream stores (P5, P7, P10).

Each message is identified by its payload, so clients must not send the same payload twice. The checks also assume that
no message is removed from the stream. If a subject's newest message were deleted, two publishes with the same expected
last sequence could both succeed legitimately.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple


class Claim(NamedTuple):
    """A conditional publish that expected the last sequence to be ``last``.

    ``scope`` is the subject whose last sequence is checked, or an empty string if the condition covers the whole
    stream.
    """

    scope: str
    last: int
    stored: bool


def is_order_preserved(sent: Mapping[str, Sequence[str]], stored: Sequence[str]) -> bool:
    """Return whether the messages of each connection are stored in the order in which they were sent (P5)."""
    position = {payload: index for index, payload in enumerate(stored)}
    orders = ([position[payload] for payload in payloads if payload in position] for payloads in sent.values())
    return all(order == sorted(order) for order in orders)


def has_at_most_one_winner(claims: Sequence[Claim]) -> bool:
    """Return whether at most one of the publishes with the same expected sequence was stored (P7)."""
    winners = [(claim.scope, claim.last) for claim in claims if claim.stored]
    return len(set(winners)) == len(winners)


def is_each_batch_atomic(batches: Sequence[Sequence[str]], stored: Sequence[str]) -> bool:
    """Return whether each batch is either stored completely and contiguously, or not stored at all (P10)."""
    for batch in batches:
        found = [index for index, payload in enumerate(stored) if payload in batch]
        if found and [stored[index] for index in range(found[0], found[-1] + 1)] != list(batch):
            return False
    return True
