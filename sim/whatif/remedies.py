"""Chooses the changes of settings that are worth simulating, and the rules that explain the remaining figures."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from refjs.types.units import MILLISECOND, MINUTE, SECOND
from sim.whatif.failures import Failure
from sim.whatif.inputs import WAIT_MAX
from sim.whatif.settings import Load, Settings, format_short_duration
from sim.whatif.trials import Prediction, size

_NOTICEABLE_SECONDS: Final = 0.1
_REPLICAS_MAX: Final = 5
_ACK_WAIT: Final = 30 * SECOND
_WINDOW: Final = 2 * MINUTE
_REDELIVERY: Final = (
    "A message is redelivered after `ack_wait` if its acknowledgement was lost. `max_ack_pending` limits the number of "
    "such messages. Only `max_deliver: 1` prevents redelivery, and it can leave a message unprocessed."
)
_UNSYNCED: Final = (
    "A power failure can destroy the messages that were acknowledged since the last fsync. `sync_interval` sets the "
    "time between fsyncs."
)
_MAJORITY: Final = "A stream accepts no messages while half or more of its replicas are unavailable."
_EXPIRED: Final = "A retry is stored again if it arrives more than `duplicate_window` after the first copy."


def changes_to_try(failure: Failure, settings: Settings, load: Load, now: Prediction) -> dict[str, Settings]:
    """Return the changed settings that may reduce the predicted impact, keyed by a description of the change."""
    return dict(
        (
            *_suggest_durability(failure, settings, now),
            *_suggest_replicas(failure, settings, now),
            *_suggest_timers(settings, load, now),
        )
    )


def _suggest_durability(failure: Failure, settings: Settings, now: Prediction) -> Iterator[tuple[str, Settings]]:
    names: list[str] = []
    if settings.storage == "memory":
        names.append("storage: file")
    if failure.cuts_power and settings.sync_interval:
        names.append("sync_interval: always")
    if names and now.lost.worst != 0:
        interval = 0 if failure.cuts_power else settings.sync_interval
        yield ", ".join(names), replace(settings, storage="file", sync_interval=interval)


def _suggest_replicas(failure: Failure, settings: Settings, now: Prediction) -> Iterator[tuple[str, Settings]]:
    needed = failure.replicas_needed
    if now.lost.worst != 0 and 0 < needed <= settings.num_replicas:
        needed = _REPLICAS_MAX
    if settings.num_replicas < needed:
        more = f", servers: {needed}" if settings.servers < needed else ""
        yield (
            f"num_replicas: {needed}{more}",
            replace(settings, num_replicas=needed, servers=max(needed, settings.servers)),
        )


def _suggest_timers(settings: Settings, load: Load, now: Prediction) -> Iterator[tuple[str, Settings]]:
    if now.stored_twice.worst:
        window = max(_WINDOW, 2 * load.down_ms * MILLISECOND + MINUTE)
        if settings.duplicate_window < window:
            yield f"duplicate_window: {format_short_duration(window)}", replace(settings, duplicate_window=window)
    # A worker needs this long for a full batch, which it gets if a backlog has built up.
    batch = load.batch * load.work_ms * MILLISECOND
    wait = min(WAIT_MAX, max(_ACK_WAIT, 2 * batch))
    short = [each for each in settings.consumers if each.ack_policy != "none" and each.ack_wait <= min(batch, wait - 1)]
    if now.duplicates.worst and short:
        longer = (replace(each, ack_wait=wait, backoff=()) if each in short else each for each in settings.consumers)
        without = ", no backoff" if any(each.backoff for each in short) else ""
        yield f"ack_wait: {format_short_duration(wait)}{without}", replace(settings, consumers=tuple(longer))


def rules(failure: Failure, settings: Settings, predictions: tuple[Prediction, ...]) -> list[str]:
    """Return the rules behind the stalls and duplicates of a failure, and behind a loss of unsynced writes."""
    found: list[str] = []
    has_unsynced_writes = settings.storage == "file" and settings.sync_interval != 0
    if failure.cuts_power and has_unsynced_writes and any(each.lost.worst != 0 for each in predictions):
        found.append(_UNSYNCED)
    stalls = any(size(each.stall_seconds.worst) > _NOTICEABLE_SECONDS for each in predictions)
    if stalls:
        found.append(failure.stall_rule if settings.num_replicas >= failure.replicas_needed else _MAJORITY)
    if any(each.duplicates.worst for each in predictions):
        found.append(_REDELIVERY)
    if any(each.stored_twice.worst for each in predictions):
        found.append(_EXPIRED)
    return found
