"""Message schedules, which publish a message once, at an interval, or according to a cron pattern (STR-SCH).

A schedule is a stored message with a ``Nats-Schedule`` header, and each subject holds at most one schedule. When a
schedule is due, the leader proposes a ``Fire`` entry that includes the next firing time. Followers do not need a time
zone database, because only the leader computes firing times.
"""

from typing import Final, final

from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.storage.codec import Reader, Writer
from refjs.core.stream.cron import Cron, Offset, parse_cron, utc_offset
from refjs.core.stream.entries import Fire, Publish, with_body
from refjs.core.stream.expiry import INVALID, NO_TTL, parse_ttl
from refjs.core.stream.publish_headers import Conditions
from refjs.core.stream.store import MessageStore
from refjs.core.subject.grammar import is_publishable, matches
from refjs.core.types.config import StreamConfig
from refjs.core.types.message import LostMessage, StoredMessage
from refjs.core.types.time_text import TimeTextError, format_time, parse_duration, parse_time
from refjs.core.types.units import SECOND, Nanos, Seq, Subject
from refjs.core.wire.headers import CRLF, build, get, has_header, parse, with_headers

ONCE: Final = b"purge"
"""The value of ``Nats-Schedule-Next`` for a schedule that will not fire again."""

_PATTERN: Final = b"Nats-Schedule"
_TARGET: Final = b"Nats-Schedule-Target"
_SOURCE: Final = b"Nats-Schedule-Source"
_TTL: Final = b"Nats-Schedule-TTL"
_ROLLUP: Final = b"Nats-Schedule-Rollup"
_ROLLS_UP: Final = b"Nats-Rollup"
ZONE: Final = b"Nats-Schedule-Time-Zone"
_NEXT: Final = b"Nats-Schedule-Next"
_SCHEDULER: Final = b"Nats-Scheduler"
_LEFT_OUT: Final = (b"Nats-Schedule", b"Nats-Expected-")
_LEFT_OUT_WHOLE: Final = (b"Nats-Msg-Id", b"Nats-TTL", _ROLLS_UP)


@final
class Pattern:
    """The timing of a schedule: once ``at`` a given time, ``every`` so many nanoseconds, or by a ``cron`` pattern."""

    __slots__ = ("at", "cron", "every")

    def __init__(self, *, at: Nanos | None = None, every: Nanos = 0, cron: Cron | None = None) -> None:
        self.at = at
        self.every = every
        self.cron = cron

    def first_firing_time(self, stored: Nanos, offset: Offset) -> Nanos | None:
        """Return the first firing time of a schedule that was stored at the time ``stored``."""
        if self.at is not None:
            return self.at
        return _round_to_second(stored) + self.every if self.cron is None else self.cron.next_after(stored, offset)

    def next_firing_time(self, fired: Nanos, offset: Offset) -> Nanos | None:
        """Return the next time at which the schedule fires after ``fired``, or None if it never fires again.

        A schedule that missed several firing times does not fire once for each missed time.
        """
        if self.at is not None:
            return None
        return (
            _round_to_second(fired) + self.every
            if self.cron is None
            else self.cron.next_after(_round_to_second(fired), offset)
        )


def _round_to_second(time: Nanos) -> Nanos:
    """Round ``time`` to the nearest second."""
    return (time + SECOND // 2) // SECOND * SECOND


def parse_pattern(text: str, *, zoned: bool) -> Pattern | None:
    """Parse a ``Nats-Schedule`` value, or return None if it is invalid. Only a cron pattern may have a time zone."""
    word, _, rest = text.partition(" ")
    if word == "@at" and not zoned:
        try:
            return Pattern(at=parse_time(rest))
        except TimeTextError:
            return None
    if word == "@every" and not zoned:
        every = parse_duration(rest)
        return Pattern(every=every) if every is not None and every >= SECOND else None
    cron = parse_cron(text)
    return None if cron is None else Pattern(cron=cron)


def pattern_from_headers(block: bytes) -> Pattern | None:
    """Return the schedule pattern in a header block, or None if the block has no valid pattern."""
    text = get(block, _PATTERN)
    return parse_pattern(text.decode("utf-8", "replace"), zoned=has_header(block, ZONE)) if text else None


def target_subject(schedule: StoredMessage) -> Subject:
    """Return the subject on which a schedule publishes its messages."""
    return get(schedule.headers(), _TARGET) or b""


def time_zone_name(block: bytes) -> str:
    """Return the name of a schedule's time zone, or an empty string for UTC."""
    return (get(block, ZONE) or b"").decode("utf-8", "replace")


# -- checking a publish --------------------------------------------------------------------------------------------


def check(config: StreamConfig, store: MessageStore, entry: Publish) -> ApiError | None:
    """Return an error if the schedule headers of ``entry`` are invalid, checked in nats-server's order (STR-SCH-002).

    The leader checks that a schedule's time zone exists before it proposes the message to the log.
    """
    block = entry.body[: entry.header_size]
    # An empty time zone header means that the client left the header blank or that the leader did not recognize the
    # time zone.
    if get(block, _PATTERN) or get(block, ZONE) == b"":
        if not config.allow_msg_schedules:
            return table.MESSAGE_SCHEDULES_DISABLED
        error = _check_schedule(config, entry, block)
        if error is not None:
            return error
    if get(block, _NEXT) or get(block, _SCHEDULER):
        if not _is_valid_cancellation(entry.subject, block):
            return table.MESSAGE_SCHEDULES_SCHEDULER_INVALID
        if not config.allow_msg_schedules:
            return table.MESSAGE_SCHEDULES_DISABLED
        return (
            None
            if _may_hold_schedule(store, get(block, _SCHEDULER) or b"")
            else table.MESSAGE_SCHEDULES_SCHEDULER_INVALID
        )
    return None


def _check_schedule(config: StreamConfig, entry: Publish, block: bytes) -> ApiError | None:
    if get(block, ZONE) == b"":
        return table.MESSAGE_SCHEDULES_TIME_ZONE_INVALID
    if not get(block, _PATTERN):
        return None
    pattern = pattern_from_headers(block)
    if pattern is None or pattern.first_firing_time(entry.timestamp, utc_offset) is None:
        return table.MESSAGE_SCHEDULES_PATTERN_INVALID
    ttl = parse_ttl(get(block, _TTL))
    if ttl == INVALID:
        return table.MESSAGE_SCHEDULES_TTL_INVALID
    if get(block, _ROLLUP) not in (None, b"", b"sub"):
        return table.MESSAGE_SCHEDULES_ROLLUP_INVALID
    if ttl != NO_TTL and not config.allow_msg_ttl:
        return table.MESSAGE_TTL_DISABLED
    error = _check_schedule_subjects(config, entry.subject, get(block, _TARGET) or b"", get(block, _SOURCE) or b"")
    if error is not None:
        return error
    if (get(block, _ROLLS_UP) or b"sub").lower() != b"sub":
        return table.MESSAGE_SCHEDULES_ROLLUP_INVALID
    return None


def _check_schedule_subjects(
    config: StreamConfig, schedule: Subject, target: Subject, source: Subject
) -> ApiError | None:
    """Check that a schedule's own subject, target subject and optional source subject all differ.

    The target subject and the source subject of a schedule must also belong to the stream.
    """
    if target == schedule or not is_publishable(target):
        return table.MESSAGE_SCHEDULES_TARGET_INVALID
    if source and (source in (schedule, target) or not is_publishable(source)):
        return table.MESSAGE_SCHEDULES_SOURCE_INVALID
    if not _matches_stream_subjects(config, target):
        return table.MESSAGE_SCHEDULES_TARGET_INVALID
    return table.MESSAGE_SCHEDULES_SOURCE_INVALID if source and not _matches_stream_subjects(config, source) else None


def _matches_stream_subjects(config: StreamConfig, subject: Subject) -> bool:
    """Return whether ``subject`` matches one of the stream's subjects."""
    return any(matches(each.encode(), subject) for each in config.subjects)


def _is_valid_cancellation(subject: Subject, block: bytes) -> bool:
    """Return whether the headers are a valid request to cancel the schedule of another subject (STR-SCH-008)."""
    scheduler = get(block, _SCHEDULER) or b""
    return get(block, _NEXT) == ONCE and scheduler != subject and is_publishable(scheduler)


def _may_hold_schedule(store: MessageStore, scheduler: Subject) -> bool:
    """Return whether the last message on a subject is a schedule.

    Also return True if the subject has no messages or if its last message cannot be read from disk.
    """
    chain = store.subjects.get(scheduler)
    return chain is None or chain.newest.find_loss() is not None or has_schedule_pattern(chain.newest.headers())


def has_schedule_pattern(block: bytes) -> bool:
    """Return whether a message with these headers is a schedule."""
    return bool(get(block, _PATTERN))


def added_rollup_header_size(entry: Publish) -> int:
    """Return the size of the rollup header that the stream adds to ``entry``, or 0 if it adds none."""
    return len(_ROLLS_UP + b": sub" + CRLF) if needs_rollup_header(entry.body[: entry.header_size]) else 0


def needs_rollup_header(block: bytes) -> bool:
    """Return whether a message with these headers is a schedule to which the stream adds a rollup header."""
    return has_schedule_pattern(block) and not has_header(block, _ROLLS_UP)


def with_rollup_header(entry: Publish, conditions: Conditions) -> Publish:
    """Add a rollup header to a schedule, so that it replaces all other messages on its subject (STR-SCH-004)."""
    block = entry.body[: entry.header_size]
    if not get(block, _PATTERN):
        return entry
    # If the message already has an empty ``Nats-Rollup`` header, no rollup happens, because the first value of a
    # repeated header is used.
    if not has_header(block, _ROLLS_UP):
        conditions.rollup = b"sub"
    block = with_headers(block, [(_ROLLS_UP, b"sub")])
    return with_body(entry, len(block), block + entry.body[entry.header_size :])


def cancelled_schedule_subject(block: bytes) -> Subject:
    """Return the subject whose schedule a stored message cancels, or an empty string if it cancels no schedule."""
    return get(block, _SCHEDULER) or b"" if get(block, _NEXT) == ONCE else b""


# -- firing -----------------------------------------------------------------------------------------------------------


def format_schedule_next(time: Nanos | None, offset: int) -> bytes:
    """Format the ``Nats-Schedule-Next`` value for ``time``, in a time zone that is ``offset`` seconds ahead of UTC."""
    if time is None:
        return ONCE
    if offset == 0:
        return format_time(time).encode()
    minutes = abs(offset) // 60
    sign = "-" if offset < 0 else "+"
    shown = format_time(time + offset * SECOND).removesuffix("Z")
    return f"{shown}{sign}{minutes // 60:02}:{minutes % 60:02}".encode()


def _find_message_to_publish(store: MessageStore, schedule: StoredMessage) -> StoredMessage:
    """Return the message whose content a schedule publishes."""
    source = store.subjects.get(get(schedule.headers(), _SOURCE) or b"")
    return schedule if source is None else source.newest


def find_loss(store: MessageStore, schedule: StoredMessage) -> LostMessage | None:
    """Return an error if a schedule, or the message that it would publish, cannot be read from disk."""
    return schedule.find_loss() or _find_message_to_publish(store, schedule).find_loss()


def build_scheduled_message(store: MessageStore, schedule: StoredMessage, entry: Fire, *, reformats: bool) -> Publish:
    """Build the message that ``schedule`` publishes. ``reformats`` gives each header the form ``Name: value``."""
    block, origin = schedule.headers(), _find_message_to_publish(store, schedule)
    copied = build(b"", parse(origin.headers())) if reformats else origin.headers()
    kept = CRLF.join([line for line in copied.split(CRLF) if not _is_omitted_header(line.partition(b":")[0])])
    pairs = [(_SCHEDULER, schedule.subject), (_NEXT, entry.following)]
    ttl, rollup = get(block, _TTL), get(block, _ROLLUP)
    if ttl:
        pairs.append((b"Nats-TTL", ttl))
    if rollup:
        pairs.append((_ROLLS_UP, rollup))
    made = with_headers(kept, pairs)
    return Publish(entry.target or target_subject(schedule), len(made), made + origin.payload(), entry.timestamp)


def find_rollup_subject(schedule: StoredMessage, entry: Fire) -> Subject:
    """Return the subject that a firing of ``schedule`` rolls up, or an empty subject if it rolls up nothing."""
    rolls_up = schedule.find_loss() is None and get(schedule.headers(), _ROLLUP) == b"sub"
    return (entry.target or target_subject(schedule)) if rolls_up else b""


def _is_omitted_header(name: bytes) -> bool:
    return name.startswith(_LEFT_OUT) or name in _LEFT_OUT_WHOLE


@final
class Schedules:
    """The time at which each schedule in a stream last fired, by the sequence of the schedule message.

    A schedule that has never fired has a last firing time of 0.
    """

    def __init__(self) -> None:
        self.fired: dict[Seq, Nanos] = {}
        self._by_subject: dict[Subject, Seq] | None = None
        """The sequence of the schedule message on each subject, or None until the mapping is first needed."""

    def add(self, message: StoredMessage, store: MessageStore) -> None:
        """Record a new message, which can create, replace or cancel the schedule on its subject (STR-SCH-009)."""
        block = message.headers() if message.header_size else b""
        is_schedule = bool(get(block, _PATTERN))
        if is_schedule or (self.fired and not get(block, _NEXT)):
            if self._by_subject is None:
                known = [store.get(seq) for seq in sorted(self.fired)]
                self._by_subject = {each.subject: each.seq for each in known if each is not None}
            self.fired.pop(self._by_subject.pop(message.subject, 0), None)
            if is_schedule:
                self.fired[message.seq] = 0
                self._by_subject[message.subject] = message.seq

    def forget(self, message: StoredMessage) -> None:
        """Forget the schedule in a removed message, if the message was a schedule."""
        if self.fired.pop(message.seq, None) is not None and self._by_subject is not None:
            self._by_subject.pop(message.subject, None)

    def write(self, writer: Writer) -> None:
        """Append the canonical encoding of the schedules."""
        writer.u64(len(self.fired))
        for seq, timestamp in sorted(self.fired.items()):
            writer.u64(seq)
            writer.i64(timestamp)

    def read(self, reader: Reader) -> None:
        """Load the schedules that ``write`` encoded."""
        for _ in range(reader.count()):
            seq = reader.u64()
            self.fired[seq] = reader.i64()
