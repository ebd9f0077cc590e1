"""Counts the messages that wait for an acknowledgement or for a worker, over the time of a run."""

from collections import Counter
from collections.abc import Iterable
from itertools import accumulate

from refjs.core.types.units import Nanos
from sim.analysis.flows import Flows
from sim.analysis.losses import find_shortfall_of_consumer
from sim.world.world import NEVER

type Series = list[tuple[Nanos, int]]
"""The count after each change."""


def count_unacknowledged(flows: Flows) -> Series:
    """Count the messages that have arrived at a publisher, and have no result yet."""
    publishes = (each for found in flows.evidence.publishes.values() for each in found)
    return _count_overlaps((each.invoked, each.waited_until) for each in publishes)


def count_undelivered(flows: Flows, consumer: str) -> Series:
    """Count the acknowledged messages that no worker of a consumer has received yet, without those that none gets."""
    first = {flows.identify(each): each.at for each in reversed(flows.deliveries[consumer])}
    gone = set(find_shortfall_of_consumer(flows, consumer).gone)
    wanted = flows.select_wanted(consumer, flows.list_expected(consumer.partition("/")[0]))
    waits = ((each.effective_by, first.get(flows.identify(each), NEVER)) for each in wanted if each not in gone)
    return _count_overlaps(waits)


def _count_overlaps(waits: Iterable[tuple[Nanos, Nanos]]) -> Series:
    changes = Counter[Nanos]()
    for begin, end in waits:
        if begin < end:
            changes[begin] += 1
            changes[end] -= 1
    times = sorted(changes.keys() - {NEVER})
    return list(zip(times, accumulate(changes[each] for each in times), strict=True))
