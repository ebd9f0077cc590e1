"""What waits for a new consumer, counted in parts before the consumer is made.

A consumer that begins in the middle of a stream, with a filter, has the messages behind counted that match.  Of a
million that takes as long as many requests; so the leader counts ahead (``stream.tally``), and the entry that makes the
consumer finds the figure.  Other replicas count behind that entry (``replica.late_counts``).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from refjs.consumer.consumer import patterns_of
from refjs.engine.timers import Alarm
from refjs.jetstream.streams.sweep import SweptStream
from refjs.replica.start_position import start_seq
from refjs.stream.search import begin_tally, is_much_to_count
from refjs.stream.tally import Tally
from refjs.types.config import ConsumerConfig, DeliverPolicy
from refjs.types.units import Nanos

_INSIDE: Final = (DeliverPolicy.BY_START_SEQUENCE, DeliverPolicy.BY_START_TIME)


@final
class _CountAhead:
    """One count under way; ``go_on`` is called when it is done."""

    def __init__(self, stream: SweptStream, tally: Tally, go_on: Callable[[], None]) -> None:
        self._stream = stream
        self._tally = tally
        self._go_on = go_on
        self._alarm = Alarm(self.count)

    def count(self, now: Nanos) -> None:
        """Count a part; nothing where another server leads by now, or the stream is gone."""
        if not self._stream.leading:
            return
        if self._stream.replica.stream.store.count_on(self._tally):
            self._stream.engine.timers.set(self._alarm, now + 1)
        else:
            self._go_on()


def count_ahead(stream: SweptStream, config: ConsumerConfig, go_on: Callable[[], None]) -> None:
    """Count what a new consumer of ``config`` will wait for, if that is much work, and then ``go_on`` and make it."""
    store, patterns = stream.replica.stream.store, patterns_of(config)
    if stream.engine.options.in_parts and config.deliver_policy in _INSIDE and patterns:
        seq = start_seq(stream.replica.stream, config, stream.stamp())
        if is_much_to_count(store, patterns, seq):
            _CountAhead(stream, begin_tally(store, patterns, seq), go_on).count(stream.engine.now)
            return
    go_on()
