"""Measures how long a consumer's workers had no new message to process while publishers were sending."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from sim.histories.history import History
from sim.histories.records import Delivered, Ended, Invoked
from sim.plans.actions import Action, Crash, Work

_IN_FLIGHT_NS: Final[Nanos] = 3 * SECOND
"""How long a consumer may have been waiting at the end of a run without counting as an endless stall."""


@final
class _Workers:
    """Tracks when a consumer's workers run out of new messages. A slow handler is not a stall."""

    def __init__(self, clients: Sequence[Action]) -> None:
        self._work = {each.client: each.work_ms * MILLISECOND for each in clients if isinstance(each, Work)}
        self._crashes = {each.client: each.at_ms * MILLISECOND for each in clients if isinstance(each, Crash)}
        self._done: dict[str, Nanos] = {}

    def queue_delivery_at_worker(self, record: Delivered) -> None:
        """Queue a message at the worker that received it."""
        done = max(record.at, self._done.get(record.client, 0)) + self._work.get(record.client, 0)
        crash = self._crashes.get(record.client, 0)
        self._done[record.client] = min(done, crash) if record.at < crash else done

    def measure_idle_time(self, start: Nanos, end: Nanos) -> Nanos:
        """Return how long all workers were idle in an interval. The wait for the first message does not count."""
        return max(0, end - max(start, *self._done.values())) if self._done else 0


def measure_consumer_stall(history: History, clients: Sequence[Action]) -> Nanos | None:
    """Return the longest stall of any consumer, or None if a consumer had not resumed by the end of the run."""
    longest = 0
    for consumer in {record.consumer for record in history.of(Delivered)}:
        stall = _longest_stall_of_consumer(history, consumer, _Workers(clients))
        if stall is None:
            return None
        longest = max(longest, stall)
    return longest


def _longest_stall_of_consumer(history: History, consumer: str, workers: _Workers) -> Nanos | None:
    undelivered: dict[str, Nanos] = {}
    since: Nanos | None = None  # The first publish after the last new delivery, even if its publisher gave up.
    longest = 0
    for record in history.records:
        if isinstance(record, Invoked):
            undelivered[record.value] = record.at
            since = record.at if since is None else since
        elif isinstance(record, Delivered) and record.consumer == consumer and record.value in undelivered:
            published = undelivered.pop(record.value)
            # A message that was lost in transit can return after the publishers have finished. It blocked nothing.
            if record.delivery == 1 or since is not None:
                start = published if since is None else min(published, since)
                longest = max(longest, workers.measure_idle_time(start, record.at))
            workers.queue_delivery_at_worker(record)
            since = None
        elif isinstance(record, Ended) and since is not None:
            return None if workers.measure_idle_time(since, record.at) > _IN_FLIGHT_NS else longest
    return longest
