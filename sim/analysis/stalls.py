"""Measures how long publishers and workers made no progress, and how long they needed to recover from the faults."""

from collections import Counter
from collections.abc import Iterator, Sequence
from math import inf
from typing import Final, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from sim.analysis.fault_intervals import fault_intervals
from sim.analysis.flows import Flows
from sim.analysis.losses import find_shortfall_of_consumer, find_shortfall_of_copy
from sim.analysis.redundancy import Interval
from sim.checkers.evidence import Evidence, Publish
from sim.histories.records import Delivered, Sized
from sim.histories.unknown import UNKNOWN, Unknown
from sim.plans.actions import Action, Crash, Program, Work
from sim.plans.work_times import draw_work_time
from sim.world.world import NEVER

_IN_FLIGHT_NS: Final[Nanos] = 3 * SECOND
"""How long a client may have been waiting at the end of a run without counting as an endless stall."""


def measure_publish_stall(evidence: Evidence) -> float:
    """Return the longest time that a client with an open publish went without an acknowledgement, or ``inf``."""
    return max((end - begin for begin, end in _list_publisher_waits(evidence)), default=0)


def _list_publisher_waits(evidence: Evidence) -> Iterator[tuple[Nanos, float]]:
    """Yield the start and the end of each wait. A client's first one includes connecting, so it needs a fault.

    A wait starts with a publish, or with an ack while others are open. Abandoning a message does not end it.
    """
    events: list[tuple[Nanos, int, bool, str]] = []
    for publish in (each for publishes in evidence.publishes.values() for each in publishes):
        events.append((publish.invoked, 1, False, publish.client))
        if publish.waited_until < NEVER:
            events.append((publish.waited_until, -1, publish.acknowledged, publish.client))
    first_fault = min((each.begin for each in fault_intervals(evidence)), default=inf)
    connected, unanswered, waiting = set[str](), Counter[str](), dict[str, Nanos]()
    for at, change, is_ack, client in sorted(events):
        unanswered[client] += change
        if is_ack:
            since = waiting.pop(client, at)
            if client in connected or at > first_fault:
                yield since, at
            connected.add(client)
        if unanswered[client] > 0:
            waiting.setdefault(client, at)
    yield from ((since, inf) for since in waiting.values() if evidence.ended_at - since > _IN_FLIGHT_NS)


@final
class _Workers:
    """Tracks when a consumer's workers run out of new messages. A slow handler is not a stall."""

    def __init__(self, clients: Sequence[Action]) -> None:
        self._work = {each.client: each for each in clients if isinstance(each, Work)}
        self._crashes = {each.client: each.at_ms * MILLISECOND for each in clients if isinstance(each, Crash)}
        self._done: dict[str, Nanos] = {}

    def queue_delivery_at_worker(self, record: Delivered) -> None:
        """Queue a message at the worker that received it."""
        work = self._work.get(record.client)
        done = max(record.at, self._done.get(record.client, 0))
        done += 0 if work is None else draw_work_time(work, record.seq, record.delivery)
        crash = self._crashes.get(record.client, 0)
        self._done[record.client] = min(done, crash) if record.at < crash else done

    def measure_idle_time(self, start: Nanos, end: Nanos) -> Nanos:
        """Return how long all workers were idle in an interval. The wait for the first message does not count."""
        return max(0, end - max(start, *self._done.values())) if self._done else 0


def measure_consumer_stall(flows: Flows, clients: Sequence[Action]) -> float | Unknown:
    """Return the longest time for which all workers of a consumer were idle while publishers were sending.

    The history does not show when a user's own worker is busy, so its stall is unknown.
    """
    programs = {each.client for each in clients if isinstance(each, Program)}
    if any(record.client in programs for record in flows.evidence.delivered):
        return UNKNOWN
    return max((_measure_stall_of_consumer(flows, name, _Workers(clients)) for name in flows.deliveries), default=0)


def _measure_stall_of_consumer(flows: Flows, consumer: str, workers: _Workers) -> float:
    stream, separator, _ = consumer.partition("/")
    streams = [stream] if separator else list(flows.evidence.publishes)
    publishes = flows.select_wanted(consumer, [each for name in streams for each in flows.list_attempted(name)])
    events: list[Publish | Delivered] = [*publishes, *flows.deliveries[consumer]]
    undelivered: dict[str, Nanos] = {}
    since: Nanos | None = None  # The first publish after the last new delivery, even if its publisher gave up.
    longest = 0
    for event in sorted(events, key=lambda each: each.invoked if isinstance(each, Publish) else each.at):
        if isinstance(event, Publish):
            undelivered[event.value] = event.invoked
            since = event.invoked if since is None else since
        elif event.value in undelivered:
            published = undelivered.pop(event.value)
            # A message that was lost in transit can return after the publishers have finished. It blocked nothing.
            if event.delivery == 1 or since is not None:
                start = published if since is None else min(published, since)
                longest = max(longest, workers.measure_idle_time(start, event.at))
            workers.queue_delivery_at_worker(event)
            since = None
    if since is None:
        return longest
    end = flows.evidence.ended_at
    idle = workers.measure_idle_time(since, end) if flows.deliveries[consumer] else end - since
    return inf if idle > _IN_FLIGHT_NS else longest


def measure_recovery(flows: Flows, clients: Sequence[Action], shortages: Sequence[Interval]) -> float | Unknown:
    """Return the time from the end of the last fault until the clients, the replicas and the copies had caught up.

    By then, each waiting publisher has an acknowledgement. Each consumer and each copy has the messages that were
    acknowledged before the fault ended, unless they are gone. ``shortages`` are the times of reduced redundancy.
    """
    ends = [each.end for each in fault_intervals(flows.evidence)]
    ends += [(each.at_ms + each.lasting_ms) * MILLISECOND for each in clients if isinstance(each, Crash)]
    if not ends:
        return 0
    healed = max(ends)
    if healed >= flows.evidence.ended_at:
        return inf
    times: list[float | Unknown] = [end for begin, end in _list_publisher_waits(flows.evidence) if begin <= healed]
    times += [_find_catch_up_of_consumer(flows, name, healed) for name in flows.deliveries]
    times += [_find_catch_up_of_copy(flows, name, healed) for name in {each.copy for each in flows.origins}]
    times += [inf if end >= flows.evidence.ended_at else end for begin, end in shortages if begin <= healed]
    return max([healed, *times]) - healed


def _find_catch_up_of_consumer(flows: Flows, consumer: str, healed: Nanos) -> float | Unknown:
    stream = consumer.partition("/")[0]
    pending = find_shortfall_of_consumer(flows, consumer).pending
    if not flows.can_trace(stream):
        return UNKNOWN
    if any(each.effective_by <= healed for each in pending):
        return inf
    due = {flows.identify(each) for each in flows.list_expected(stream) if each.effective_by <= healed}
    first = {flows.identify(each): each.at for each in reversed(flows.deliveries[consumer])}
    return max((at for key, at in first.items() if key in due), default=healed)


def _find_catch_up_of_copy(flows: Flows, stream: str, healed: Nanos) -> float | Unknown:
    """Return the time of the first sample of the copy's counters that includes the messages."""
    pending = find_shortfall_of_copy(flows, stream).pending
    if not flows.can_trace(stream):
        return UNKNOWN
    if any(each.effective_by <= healed for each in pending):
        return inf
    later = {flows.identify(each) for each in flows.list_expected(stream) if each.effective_by > healed}
    seen = flows.find_seen(stream)
    # The copy's own limits may have removed the messages that were due, but not the later ones.
    due = [seq for key, seq in seen.items() if key not in later]
    needed = max(due, default=min(seen.values(), default=1) - 1)
    samples = (each.at for each in flows.evidence.of(Sized) if each.stream == stream and each.last_seq >= needed)
    return next(samples, inf)
