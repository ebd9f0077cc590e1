"""Messages that say when others are stored: once, again and again, or by a clock (STR-SCH).

A schedule is a stored message with the header ``Nats-Schedule``; there is one a subject.  When it is due the leader
proposes to let it fire, and says in the entry when it fires next: only that needs the time zones of the world.
"""

from __future__ import annotations

from typing import Final, final

from refjs.errors import table
from refjs.errors.table import ApiError
from refjs.storage.codec import Reader, Writer
from refjs.stream.conditions import Conditions
from refjs.stream.cron import Cron, Offset, parse_cron, utc
from refjs.stream.entries import Fire, Publish
from refjs.stream.expiry import INVALID, NO_TTL, parse_ttl
from refjs.stream.store import MessageStore
from refjs.subject.grammar import is_publishable, is_valid_config_subject, is_valid_literal, matches
from refjs.types.config import StreamConfig
from refjs.types.message import LostMessage, StoredMessage
from refjs.types.time_text import TimeTextError, format_time, parse_duration, parse_time
from refjs.types.units import SECOND, Nanos, Seq, Subject
from refjs.wire.headers import build, get, has, parse, with_headers

ONCE: Final = b"purge"
"""What stands in the place of the next time where there is none."""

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
    """When a schedule fires: ``at`` a time, ``every`` so many ns, or by the clock."""

    __slots__ = ("at", "cron", "every")

    def __init__(self, *, at: Nanos | None = None, every: Nanos = 0, cron: Cron | None = None) -> None:
        self.at = at
        self.every = every
        self.cron = cron

    def first_after(self, stored: Nanos, offset: Offset) -> Nanos | None:
        """Return when a schedule that was ``stored`` then fires first."""
        if self.at is not None:
            return self.at
        return _whole(stored) + self.every if self.cron is None else self.cron.next_after(stored, offset)

    def next_after(self, fired: Nanos, offset: Offset) -> Nanos | None:
        """Return when it fires after it did; None: never again.  What was missed meanwhile is not made up for."""
        if self.at is not None:
            return None
        return _whole(fired) + self.every if self.cron is None else self.cron.next_after(_whole(fired), offset)


def _whole(time: Nanos) -> Nanos:
    """Return the second next to ``time``."""
    return (time + SECOND // 2) // SECOND * SECOND


def parse_pattern(text: str, *, zoned: bool) -> Pattern | None:
    """Return what ``Nats-Schedule`` states, or None; only clocks have a zone."""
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


def pattern_of(block: bytes) -> Pattern | None:
    """Return when the message with these headers lets another one be stored; None where it is no schedule."""
    text = get(block, _PATTERN)
    return parse_pattern(text.decode("utf-8", "replace"), zoned=has(block, ZONE)) if text else None


def target_of(schedule: StoredMessage) -> Subject:
    """Return where a schedule has its messages stored."""
    return get(schedule.headers(), _TARGET) or b""


def zone_of(block: bytes) -> str:
    """Return the time zone that a schedule names; empty for UTC."""
    return (get(block, ZONE) or b"").decode("utf-8", "replace")


# -- what is asked of a publish ---------------------------------------------------------------------------------------


def check(config: StreamConfig, store: MessageStore, entry: Publish) -> ApiError | None:
    """Return why the headers of ``entry`` that concern schedules are refused, in nats-server's order (STR-SCH-002).

    Whether the world has the time zone is the leader's to ask, before it proposes.
    """
    block = entry.body[: entry.header_size]
    if get(block, _PATTERN) or get(block, ZONE) == b"":  # which is unknown, or none
        if not config.allow_msg_schedules:
            return table.MESSAGE_SCHEDULES_DISABLED
        error = _check_schedule(config, entry, block)
        if error is not None:
            return error
    if get(block, _NEXT) or get(block, _SCHEDULER):
        if not _names_another(entry.subject, block):
            return table.MESSAGE_SCHEDULES_SCHEDULER_INVALID
        if not config.allow_msg_schedules:
            return table.MESSAGE_SCHEDULES_DISABLED
        return None if _is_schedule(store, get(block, _SCHEDULER) or b"") else table.MESSAGE_SCHEDULES_SCHEDULER_INVALID
    return None


def _check_schedule(config: StreamConfig, entry: Publish, block: bytes) -> ApiError | None:
    if get(block, ZONE) == b"":
        return table.MESSAGE_SCHEDULES_TIME_ZONE_INVALID
    if not get(block, _PATTERN):
        return None
    pattern = pattern_of(block)
    if pattern is None or pattern.first_after(entry.timestamp, utc) is None:
        return table.MESSAGE_SCHEDULES_PATTERN_INVALID
    ttl = parse_ttl(get(block, _TTL))
    if ttl == INVALID:
        return table.MESSAGE_SCHEDULES_TTL_INVALID
    if get(block, _ROLLUP) not in (None, b"", b"sub"):
        return table.MESSAGE_SCHEDULES_ROLLUP_INVALID
    if ttl != NO_TTL and not config.allow_msg_ttl:
        return table.MESSAGE_TTL_DISABLED
    error = _check_subjects(config, entry.subject, get(block, _TARGET) or b"", get(block, _SOURCE) or b"")
    if error is not None:
        return error
    if (get(block, _ROLLS_UP) or b"sub").lower() != b"sub":
        return table.MESSAGE_SCHEDULES_ROLLUP_INVALID
    return None


def _check_subjects(config: StreamConfig, schedule: Subject, target: Subject, source: Subject) -> ApiError | None:
    """Tell whether the schedule, its target and its source, where it has one, are three subjects of the stream."""
    if target == schedule or not is_valid_literal(target):
        return table.MESSAGE_SCHEDULES_TARGET_INVALID
    if source and (source in (schedule, target) or not is_valid_literal(source)):
        return table.MESSAGE_SCHEDULES_SOURCE_INVALID
    if not _is_captured(config, target):
        return table.MESSAGE_SCHEDULES_TARGET_INVALID
    return table.MESSAGE_SCHEDULES_SOURCE_INVALID if source and not _is_captured(config, source) else None


def _is_captured(config: StreamConfig, subject: Subject) -> bool:
    """Tell whether ``subject`` is one that the stream stores."""
    return is_valid_config_subject(subject) and any(matches(each.encode(), subject) for each in config.subjects)


def _names_another(subject: Subject, block: bytes) -> bool:
    """Tell whether a client ends the schedule of another subject as it should (STR-SCH-008)."""
    scheduler = get(block, _SCHEDULER) or b""
    return get(block, _NEXT) == ONCE and scheduler != subject and is_publishable(scheduler)


def _is_schedule(store: MessageStore, scheduler: Subject) -> bool:
    """Tell whether the last message on a subject is a schedule, if there is any, and it can be read."""
    chain = store.subjects.get(scheduler)
    return chain is None or chain.newest.find_loss() is not None or bool(get(chain.newest.headers(), _PATTERN))


def rolled_up(entry: Publish, conditions: Conditions) -> Publish:
    """Return a schedule as it is stored: it takes the place of all else on its subject (STR-SCH-004)."""
    block = entry.body[: entry.header_size]
    if not get(block, _PATTERN):
        return entry
    if not has(block, _ROLLS_UP):  # an empty one stands before ours, and hides it
        conditions.rollup = b"sub"
    block = with_headers(block, [(_ROLLS_UP, b"sub")])
    return Publish(entry.subject, len(block), block + entry.body[entry.header_size :], entry.timestamp)


def ended_by(block: bytes) -> Subject:
    """Return the subject whose schedule a stored message ends; empty where it ends none."""
    return get(block, _SCHEDULER) or b"" if get(block, _NEXT) == ONCE else b""


# -- firing -----------------------------------------------------------------------------------------------------------


def next_text(time: Nanos | None, offset: int) -> bytes:
    """Return how a message says when its schedule fires next, by clocks that are ``offset`` seconds ahead of UTC."""
    if time is None:
        return ONCE
    if offset == 0:
        return format_time(time).encode()
    minutes = abs(offset) // 60
    sign = "-" if offset < 0 else "+"
    shown = format_time(time + offset * SECOND).removesuffix("Z")
    return f"{shown}{sign}{minutes // 60:02}:{minutes % 60:02}".encode()


def _origin_of(store: MessageStore, schedule: StoredMessage) -> StoredMessage:
    """Return the message whose content a schedule publishes."""
    source = store.subjects.get(get(schedule.headers(), _SOURCE) or b"")
    return schedule if source is None else source.newest


def find_loss(store: MessageStore, schedule: StoredMessage) -> LostMessage | None:
    """Return what the disk has lost of a schedule, or of the message that it would publish."""
    return schedule.find_loss() or _origin_of(store, schedule).find_loss()


def fired(store: MessageStore, schedule: StoredMessage, entry: Fire) -> Publish:
    """Return the message that ``schedule`` lets be stored."""
    block, origin = schedule.headers(), _origin_of(store, schedule)
    pairs = [pair for pair in parse(origin.headers()) if not _is_left_out(pair[0])]
    pairs += [(_SCHEDULER, schedule.subject), (_NEXT, entry.following)]
    ttl, rollup = get(block, _TTL), get(block, _ROLLUP)
    if ttl:
        pairs.append((b"Nats-TTL", ttl))
    if rollup:
        pairs.append((_ROLLS_UP, rollup))
    made = build(b"", pairs)
    return Publish(entry.target or target_of(schedule), len(made), made + origin.payload(), entry.timestamp)


def _is_left_out(name: bytes) -> bool:
    return name.startswith(_LEFT_OUT) or name in _LEFT_OUT_WHOLE


@final
class Schedules:
    """The schedules of a stream, by sequence, and when each fired last; 0: not yet."""

    def __init__(self) -> None:
        self.fired: dict[Seq, Nanos] = {}
        self._by_subject: dict[Subject, Seq] | None = None
        """Made when it is first needed."""

    def add(self, message: StoredMessage, store: MessageStore) -> None:
        """Note a message that was just stored: a schedule, or the end of that on its subject (STR-SCH-009)."""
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
        """Note that a message was removed."""
        if self.fired.pop(message.seq, None) is not None and self._by_subject is not None:
            self._by_subject.pop(message.subject, None)

    def write(self, writer: Writer) -> None:
        """Append the canonical encoding."""
        writer.u64(len(self.fired))
        for seq, timestamp in sorted(self.fired.items()):
            writer.u64(seq)
            writer.i64(timestamp)

    def read(self, reader: Reader) -> None:
        """Become what ``write`` wrote."""
        for _ in range(reader.count()):
            seq = reader.u64()
            self.fired[seq] = reader.i64()
