"""Message schedules: stored messages that make the server publish another message later.

``Nats-Schedule`` says when, and ``Nats-Schedule-Target`` says on which subject of the same stream. Each subject holds
at most one schedule.
"""

from dataclasses import replace
from datetime import UTC, tzinfo  # noqa: TID251 (only for the calendar, not for the clock)
from typing import Final
from zoneinfo import ZoneInfo

from refjs.reference import cron
from refjs.reference.config import MILLISECOND, SECOND, StreamConfig
from refjs.reference.errors import ApiError, first_error
from refjs.reference.message import Message
from refjs.reference.subjects import is_literal
from refjs.reference.time_text import format_time, parse_duration, parse_time

_ZONE: Final = "Nats-Schedule-Time-Zone"
_DISABLED: Final = 10188, "message schedules is disabled"
_BAD_TARGET: Final = 10190, "message schedules target is invalid"
_BAD_SOURCE: Final = 10203, "message schedules source is invalid"
_BAD_ROLLUP: Final = 10192, "message schedules invalid rollup"
_BAD_SCHEDULER: Final = 10212, "message schedules invalid scheduler"
_PACE: Final = 250 * MILLISECOND


def check(config: StreamConfig, stored: list[Message], message: Message) -> ApiError | None:
    """Check the headers that create or cancel a schedule (STR-SCH-002, STR-SCH-003)."""
    if _find_time_zone(message) is None:
        return ApiError(
            *((10223, "message schedules time zone is invalid") if config.allow_msg_schedules else _DISABLED)
        )
    error = _check_schedule(config, message) if message.header("Nats-Schedule") else None
    return error or _check_schedule_cancellation(config, stored, message)


def _check_schedule(config: StreamConfig, message: Message) -> ApiError | None:
    target, source = message.header("Nats-Schedule-Target"), message.header("Nats-Schedule-Source")
    ttl = Message(0, 0, "", b"", (("Nats-TTL", message.header("Nats-Schedule-TTL")),))
    return first_error(
        (not config.allow_msg_schedules, *_DISABLED),
        (find_due(message) is None, 10189, "message schedules pattern is invalid"),
        (ttl.has_invalid_ttl(), 10191, "message schedules invalid per-message TTL"),
        (message.header("Nats-Schedule-Rollup") not in ("", "sub"), *_BAD_ROLLUP),
        (ttl.header("Nats-TTL") and not config.allow_msg_ttl, 10166, "per-message TTL is disabled"),
        (target == message.subject or not is_literal(target), *_BAD_TARGET),
        (source and (source in (message.subject, target) or not is_literal(source)), *_BAD_SOURCE),
        (not config.captures(target), *_BAD_TARGET),
        (source and not config.captures(source), *_BAD_SOURCE),
        (message.header("Nats-Rollup").lower() not in ("", "sub"), *_BAD_ROLLUP),
    )


def _check_schedule_cancellation(config: StreamConfig, stored: list[Message], message: Message) -> ApiError | None:
    """Check a message that cancels the schedule on another subject (STR-SCH-008)."""
    subject = message.header("Nats-Scheduler")
    if not subject and not message.header("Nats-Schedule-Next"):
        return None
    newest = [each for each in stored if each.subject == subject][-1:]
    return first_error(
        (not find_ended(message) or subject == message.subject or not is_literal(subject), *_BAD_SCHEDULER),
        (not config.allow_msg_schedules, *_DISABLED),
        (newest and not newest[0].header("Nats-Schedule"), *_BAD_SCHEDULER),
    )


def add_rollup(message: Message) -> Message:
    """Make a schedule replace the earlier messages on its subject (STR-SCH-004)."""
    needs_rollup = message.header("Nats-Schedule") and not message.header("Nats-Rollup")
    return message.with_headers(("Nats-Rollup", "sub")) if needs_rollup else message


def find_ended(message: Message) -> str:
    """Return the subject whose schedule ``message`` removes, or "". The last firing also removes its schedule."""
    return message.header("Nats-Scheduler") if message.header("Nats-Schedule-Next") == "purge" else ""


def find_due(schedule: Message, fired: int | None = None) -> int | None:
    """Return when a schedule fires next, or None. ``fired`` is the time of its last firing.

    A repeating schedule continues from its last firing, so it does not make up for missed ones (STR-SCH-007).
    """
    pattern, start = schedule.header("Nats-Schedule"), schedule.timestamp if fired is None else fired
    word, _, argument = pattern.partition(" ")
    rounded = (start + SECOND // 2) // SECOND * SECOND
    if word == "@at" and not schedule.header(_ZONE):
        return parse_time(argument) if fired is None else None
    if word == "@every" and not schedule.header(_ZONE):
        return rounded + parse_duration(argument) if parse_duration(argument) >= SECOND else None
    return cron.find_next(pattern, start if fired is None else rounded, _find_time_zone(schedule) or UTC)


def _find_time_zone(message: Message) -> tzinfo | None:
    """Return the schedule's time zone, or None if its name is empty or unknown."""
    if _ZONE not in dict(message.headers) or message.header(_ZONE) == "UTC":
        return UTC
    try:
        return ZoneInfo(message.header(_ZONE))
    except KeyError, ValueError, OSError:
        return None


def build_message(schedule: Message, stored: list[Message], now: int) -> Message:
    """Return the message that a schedule publishes at ``now``. The caller sets its sequence (STR-SCH-005)."""
    content = [schedule, *(each for each in stored if each.subject == schedule.header("Nats-Schedule-Source"))][-1]
    content = content.without_headers("Nats-Schedule*", "Nats-Expected-*", "Nats-Msg-Id", "Nats-TTL", "Nats-Rollup")
    due = find_due(schedule, fired=now)
    added = {
        "Nats-Scheduler": schedule.subject,
        "Nats-Schedule-Next": "purge" if due is None else format_time(due, _find_time_zone(schedule) or UTC),
        "Nats-TTL": schedule.header("Nats-Schedule-TTL"),
        "Nats-Rollup": schedule.header("Nats-Schedule-Rollup"),
    }
    content = content.with_headers(*((name, value) for name, value in added.items() if value))
    return replace(content, subject=schedule.header("Nats-Schedule-Target"), timestamp=now)


class Scheduler:
    """The active schedules of one stream, and the timer that fires them."""

    def __init__(self) -> None:
        self.due: dict[Message, int] = {}
        self.timer = 0
        self._timer_set_for: int | None = None

    def note_stored(self, message: Message, stored: list[Message], now: int) -> None:
        """Cancel the schedule on a new message's subject, and start the message's own schedule (STR-SCH-009)."""
        if message.header("Nats-Schedule") or not message.header("Nats-Schedule-Next"):
            self.due = {schedule: due for schedule, due in self.due.items() if schedule.subject != message.subject}
        if message in stored and (due := find_due(message)) is not None:
            self.due[message] = due
            self.set_timer(stored, now)

    def take_due(self, now: int) -> list[Message]:
        """Return the schedules that fire now, earliest first, and work out when each of them fires again."""
        if not 0 < self.timer <= now:
            return []
        self.timer, self._timer_set_for = 0, None
        firing = sorted((each for each in self.due if self.due[each] <= now), key=lambda m: (self.due[m], m.seq))
        for schedule in firing:
            del self.due[schedule]
            if (due := find_due(schedule, fired=now)) is not None:
                self.due[schedule] = due
        return firing

    def recover(self, stored: list[Message], now: int) -> None:
        """Set the timer again after a server restart, so that no schedule fires in the first 250 ms (STR-SCH-006)."""
        self.timer, self._timer_set_for = 0, None
        self.set_timer(stored, now)

    def set_timer(self, stored: list[Message], now: int) -> None:
        """Set the timer for the earliest schedule, but at least 250 ms ahead (STR-SCH-006)."""
        self.due = {schedule: due for schedule, due in self.due.items() if schedule in stored}
        earliest = min(self.due.values(), default=None)
        if earliest is not None and (self._timer_set_for is None or earliest < self._timer_set_for):
            self.timer, self._timer_set_for = max(earliest, now + _PACE), earliest
