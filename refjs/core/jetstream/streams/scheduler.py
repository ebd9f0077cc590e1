"""The timer that fires a stream's message schedules on the stream leader (STR-SCH-005).

The scheduler has no replicated state. Each new leader rebuilds the scheduler from the stored schedules and the times
when they last fired.
"""

from collections.abc import Callable
from heapq import heapify, heappop, heappush
from typing import Final, final

from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.jetstream.disk_space import has_disk_space
from refjs.core.jetstream.streams.schedule_endings import choose_schedule_ending_rules
from refjs.core.jetstream.waiting_requests import WaitingRequests
from refjs.core.storage.body_store import LostBodyError, UnreadableMessage
from refjs.core.stream.cron import Offset
from refjs.core.stream.entries import Fire
from refjs.core.stream.schedules import (
    ZONE,
    find_loss,
    format_schedule_next,
    pattern_from_headers,
    target_subject,
    time_zone_name,
)
from refjs.core.stream.store import MessageStore
from refjs.core.stream.stream import Stream
from refjs.core.types.log_line import Level
from refjs.core.types.message import LostMessage, StoredMessage
from refjs.core.types.rule_set import ORIGINAL_RULES
from refjs.core.types.units import MILLISECOND, Nanos, Seq, Subject
from refjs.core.wire.headers import has_header, replace_value

_PACE: Final = 250 * MILLISECOND
"""The minimum delay between setting the scheduler's timer and firing a schedule (STR-SCH-006)."""


@final
class Scheduler:
    """Fires the message schedules of one stream.

    The ``propose`` callback appends the log entry that fires a schedule, and ``timestamp`` supplies the time for that
    entry. The ``stored_as`` callback applies the stream's subject transform. The ``lose`` callback is called for each
    message that cannot be read from disk. No schedule fires while the stream is paused.
    """

    def __init__(
        self,
        engine: Engine,
        propose: Callable[[Fire], None],
        timestamp: Callable[[], Nanos],
        stored_as: Callable[[Subject], Subject],
        lose: Callable[[LostMessage], None],
        waiting: WaitingRequests,
    ) -> None:
        self._waiting = waiting
        self._lose = lose
        self._engine = engine
        self._propose = propose
        self._timestamp = timestamp
        self._stored_as = stored_as
        self._due: list[tuple[Nanos, Seq]] = []
        self._waits_for: Nanos = 0
        """The due time for which the timer is set, or 0 if the timer is not set."""
        self._timer = Timer(self._fire_due_schedules)
        self._stream: Stream | None = None

    def start_serving(self, stream: Stream) -> None:
        """Load the schedules of ``stream`` and set the timer for the earliest schedule."""
        self._stream = stream
        self._due = []
        for seq in stream.schedules.fired:
            try:
                self._add_schedule(stream.store.get_existing_message(seq))
            except UnreadableMessage as error:  # The schedules are loaded again after the next retry.
                self._engine.hooks.await_message(error)
        heapify(self._due)
        self._set_timer()

    def clear_unknown_time_zone(self, block: bytes) -> bytes:
        """Replace an unknown time zone in a schedule's headers with an empty name.

        An empty time zone name is invalid on every server, so all replicas reject the message even if their time zone
        databases differ.
        """
        return replace_value(block, ZONE, b"") if self._has_unknown_time_zone(block) else block

    def _has_unknown_time_zone(self, block: bytes) -> bool:
        zone = time_zone_name(block) if has_header(block, ZONE) else ""
        return zone != "" and self._engine.zones.offset(zone, self._engine.now) is None

    def stop_serving(self) -> None:
        """Stop firing schedules and cancel the timer."""
        self._stream = None
        self._due = []
        self._waits_for = 0
        self._engine.timers.set(self._timer, None)

    def stored(self, message: StoredMessage) -> None:
        """Queue the next firing of a schedule that was just stored or has just fired."""
        if self._stream is not None and message.seq in self._stream.schedules.fired:
            self._add_schedule(message)
            self._set_timer()

    def _add_schedule(self, message: StoredMessage) -> None:
        assert self._stream is not None
        # If the schedule message cannot be read from disk, make the schedule due immediately, so that
        # ``_fire_schedule`` reports the lost message.
        if not _is_readable(message):
            heappush(self._due, (0, message.seq))
            return
        block = message.headers()
        pattern, offset = pattern_from_headers(block), self._build_utc_offset_function(block)
        if pattern is None:
            return
        if self._has_unknown_time_zone(block):
            text = f'JetStream stream "{self._stream.config.name}" has schedules that do not fire, because this server'
            self._engine.log_rate_limited(Level.ERROR, f'{text} does not know the time zone "{time_zone_name(block)}"')
            return
        fired = self._stream.schedules.fired[message.seq]
        due = pattern.next_firing_time(fired, offset) if fired else pattern.first_firing_time(message.ts, offset)
        if due is not None:
            heappush(self._due, (due, message.seq))

    def _build_utc_offset_function(self, block: bytes) -> Offset:
        """Return the UTC offset function for a schedule's time zone."""
        zone, zones = time_zone_name(block), self._engine.zones
        return lambda time: (zones.offset(zone, time) or 0) if zone else 0

    def _set_timer(self) -> None:
        """Set the timer for the earliest schedule, unless the timer is already set to fire by then."""
        stream = self._stream
        while self._due and stream is not None and self._due[0][1] not in stream.schedules.fired:
            heappop(self._due)
        if not self._due:
            self._waits_for = 0
            self._engine.timers.set(self._timer, None)
        elif not self._waits_for or self._due[0][0] < self._waits_for:
            self._waits_for = max(self._due[0][0], 1)
            self._engine.timers.set(self._timer, max(self._waits_for, self._engine.now + _PACE))

    def _fire_due_schedules(self, now: Nanos) -> None:
        self._waits_for = 0
        stream = self._stream
        while stream is not None and self._due and self._due[0][0] <= now:
            if self._waiting.must_wait:  # The schedule or its source may be among the messages that are being removed.
                self._waiting.add(lambda: self._fire_due_schedules(self._engine.now))
                return
            if not has_disk_space(self._engine, stream.config.storage, 0):
                break  # The timer tries again, and the schedule fires after there is room.
            _, seq = heappop(self._due)
            if seq in stream.schedules.fired and not stream.config.sealed:  # STR-SCH-005
                self._fire_schedule(stream.store, seq)
        self._set_timer()

    def _fire_schedule(self, store: MessageStore, seq: Seq) -> None:
        try:
            schedule = store.get_existing_message(seq)
            loss = find_loss(store, schedule)
        except UnreadableMessage as error:  # The schedules are loaded again after the next retry.
            self._engine.hooks.await_message(error)
            return
        if loss is not None:
            self._lose(loss)
            # A schedule can republish the last message of a source subject. If that message is unreadable, the schedule
            # still fires with the previous message on the source subject or with its own payload.
            if loss.seq == schedule.seq or self._stream is None:
                return
        block = schedule.headers()
        pattern, offset = pattern_from_headers(block), self._build_utc_offset_function(block)
        assert pattern is not None, "a schedule that is due must have a valid pattern"
        timestamp = self._timestamp()
        following = pattern.next_firing_time(timestamp, offset)
        ahead = 0 if following is None else offset(following)
        target = target_subject(schedule)
        stored_as = self._stored_as(target)
        renamed = stored_as if stored_as != target else b""
        rules = choose_schedule_ending_rules(self._engine) if following is None else ORIGINAL_RULES
        self._propose(Fire(schedule.seq, format_schedule_next(following, ahead), timestamp, renamed, rules=rules))


def _is_readable(message: StoredMessage) -> bool:
    """Return whether the body of a schedule can be read.

    A new leader loads its schedules directly after it applies log entries. At that point, a failed read raises
    ``LostBodyError``, which would make the replica rebuild the whole stream. Only this one schedule is lost.
    """
    try:
        return message.find_loss() is None
    except LostBodyError:
        return False
