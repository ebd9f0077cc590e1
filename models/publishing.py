"""What holds between what publishers sent and what a stream keeps, judged from both lists alone (P5, P7, P10).

A message is told by its payload, which no client sends twice.  Nothing is removed from the streams that are judged
here: a subject whose newest message was deleted could accept the same expectation again, and rightly so.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple


class Claim(NamedTuple):
    """A publish that expected ``last`` to be the last sequence of ``scope`` (empty: of the stream)."""

    scope: str
    last: int
    stored: bool


def keeps_the_order(sent: Mapping[str, Sequence[str]], stored: Sequence[str]) -> bool:
    """Tell whether what each connection sent is stored in the order of its sending (P5)."""
    position = {payload: index for index, payload in enumerate(stored)}
    orders = ([position[payload] for payload in payloads if payload in position] for payloads in sent.values())
    return all(order == sorted(order) for order in orders)


def one_wins(claims: Sequence[Claim]) -> bool:
    """Tell whether of those who expected the same at most one was stored (P7)."""
    winners = [(claim.scope, claim.last) for claim in claims if claim.stored]
    return len(set(winners)) == len(winners)


def whole_or_not_at_all(batches: Sequence[Sequence[str]], stored: Sequence[str]) -> bool:
    """Tell whether each batch stands in the stream as one piece, or is not there (P10)."""
    for batch in batches:
        found = [index for index, payload in enumerate(stored) if payload in batch]
        if found and [stored[index] for index in range(found[0], found[-1] + 1)] != list(batch):
            return False
    return True


PROPERTY_IDS: Final = {"P5": keeps_the_order, "P7": one_wins, "P10": whole_or_not_at_all}
