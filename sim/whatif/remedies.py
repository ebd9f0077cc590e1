"""Chooses the changes of settings to simulate, decides whether they helped, and explains the remaining figures."""

from collections.abc import Iterator
from itertools import cycle, islice
from typing import Final, NamedTuple

from msgspec.structs import replace

from refjs.core.types.units import MILLISECOND, MINUTE, SECOND
from sim.whatif.failures import Failure
from sim.whatif.inputs import WAIT_MAX
from sim.whatif.settings import Consumer, Layout, Load, Settings, format_short_duration
from sim.whatif.trials import Figure, Prediction, figure_or_infinity

_NOTICEABLE_SECONDS: Final = 0.1
_REPLICAS_MAX: Final = 5
_SPREAD_MIN: Final = 3
_AVAILABILITY: Final[tuple[Figure, ...]] = ("lost", "stall_seconds", "consumer_stall_seconds")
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
_NO_LEADER: Final = (
    "nats-server fsyncs a stream's Raft snapshot, but not the messages that it covers. A replica that has lost them "
    "waits for a leader, so the stream can stay without one if several replicas lose power."
)
_MAJORITY: Final = "A stream accepts no messages while half or more of its replicas are unavailable."
_EXPIRED: Final = "A retry is stored again if it arrives more than `duplicate_window` after the first copy."
_BLOCKED: Final = (
    "A consumer that has reached `max_ack_pending` delivers no new message until an acknowledgement arrives, which can "
    "take `ack_wait`. A limit above 1 lets new messages overtake a redelivery."
)
_ACK_PENDING: Final = 1_000
_SHORT_ACK_WAIT: Final = 5 * SECOND
_MARGINS: Final[dict[Figure, int]] = {
    "lost": 1,
    "stall_seconds": 3,
    "consumer_stall_seconds": 3,
    "duplicates": 2,
    "stored_twice": 1,
}
"""The smallest differences that count. Any change shifts the random delays, which can add a timeout or a duplicate."""
_RATIO: Final = 0.75
"""A figure must also fall to this fraction of its value."""


class Candidate(NamedTuple):
    """A change of settings, and the figures that it is meant to reduce."""

    text: str
    settings: Settings
    targets: tuple[Figure, ...]


def candidate_config_changes(failure: Failure, settings: Settings, load: Load, now: Prediction) -> list[Candidate]:
    """Return the changes that may reduce the predicted impact."""
    return [
        *_suggest_durability(failure, settings, now),
        *_suggest_replicas(failure, settings, now),
        *_suggest_spread(failure, settings),
        *_suggest_timing_settings(settings, load, now),
        *_suggest_consumer_limits(settings, load, now),
    ]


def find_improved_target_metrics(candidate: Candidate, before: Prediction, after: Prediction) -> tuple[Figure, ...]:
    """Return the targets that a change reduced. A change that loses more messages improves nothing."""
    if figure_or_infinity(after.lost.worst) > figure_or_infinity(before.lost.worst):
        return ()
    worse = find_reduced_metrics(after, before)
    return tuple(
        each for each in find_reduced_metrics(before, after) if each in candidate.targets and each not in worse
    )


def find_reduced_metrics(before: Prediction, after: Prediction) -> tuple[Figure, ...]:
    """Return the figures whose median or worst case is clearly smaller in ``after``."""
    found: list[Figure] = []
    for figure in _MARGINS:
        old, new = before.get_median_and_worst(figure), after.get_median_and_worst(figure)
        if _is_significantly_reduced(figure, old.median, new.median) or _is_significantly_reduced(
            figure, old.worst, new.worst
        ):
            found.append(figure)
    return tuple(found)


def _is_significantly_reduced(figure: Figure, old: float | None, new: float | None) -> bool:
    return new is not None and new <= min(figure_or_infinity(old) - _MARGINS[figure], figure_or_infinity(old) * _RATIO)


def _suggest_durability(failure: Failure, settings: Settings, now: Prediction) -> Iterator[Candidate]:
    names: list[str] = []
    if settings.storage == "memory":
        names.append("storage: file")
    if failure.cuts_power and settings.sync_interval:
        names.append("sync_interval: always")
    if names and now.lost.worst != 0:
        interval = 0 if failure.cuts_power else settings.sync_interval
        # The change also moves the failure, so only an endless stall can be said to depend on it.
        targets = _AVAILABILITY if now.stall_seconds.worst is None else _AVAILABILITY[:1]
        yield Candidate(", ".join(names), replace(settings, storage="file", sync_interval=interval), targets)


def _suggest_replicas(failure: Failure, settings: Settings, now: Prediction) -> Iterator[Candidate]:
    needed = failure.replicas_needed
    if now.lost.worst != 0 and 0 < needed <= settings.num_replicas:
        needed = _REPLICAS_MAX
    if settings.num_replicas < needed:
        more = f", servers: {needed}" if settings.servers < needed else ""
        servers, layout = max(needed, settings.servers), settings.layout
        zones = cycle(dict.fromkeys(layout.places))
        places = layout.places + tuple(islice(zones, servers - settings.servers))
        layout = replace(layout, places=places, holders=())
        if layout.spread and _count_sites(layout, layout.spread) < needed:
            more, layout = f"{more}, no unique_tag", replace(layout, spread="")
        yield Candidate(
            f"num_replicas: {needed}{more}",
            replace(settings, num_replicas=needed, servers=servers, layout=layout),
            _AVAILABILITY,
        )


def _suggest_spread(failure: Failure, settings: Settings) -> Iterator[Candidate]:
    layout, replicas = settings.layout, max(settings.num_replicas, _SPREAD_MIN)
    for spread in ("region", "zone") if failure.site else ():
        if _count_sites(layout, spread) >= replicas:
            if (spread, replicas, ()) != (layout.spread, settings.num_replicas, layout.holders):
                more = f"num_replicas: {replicas}, " if replicas > settings.num_replicas else ""
                changed = replace(settings, num_replicas=replicas, layout=replace(layout, spread=spread, holders=()))
                yield Candidate(f"{more}unique_tag: one replica per {spread}", changed, _AVAILABILITY)
            return


def _count_sites(layout: Layout, kind: str) -> int:
    return len({place.region if kind == "region" else place for place in layout.places})


def _suggest_timing_settings(settings: Settings, load: Load, now: Prediction) -> Iterator[Candidate]:
    if now.stored_twice.worst:
        window = max(_WINDOW, 2 * load.down_ms * MILLISECOND + MINUTE)
        if settings.duplicate_window < window:
            text = f"duplicate_window: {format_short_duration(window)}"
            yield Candidate(text, replace(settings, duplicate_window=window), ("stored_twice",))
    # A worker needs this long for a full batch, which it gets if a backlog has built up.
    batch = load.batch * load.work_ms * MILLISECOND
    wait = min(WAIT_MAX, max(_ACK_WAIT, 2 * batch))
    short = [each for each in settings.consumers if each.ack_policy != "none" and each.ack_wait <= min(batch, wait - 1)]
    if now.duplicates.worst and short:
        longer = (replace(each, ack_wait=wait, backoff=()) if each in short else each for each in settings.consumers)
        without = ", no backoff" if any(each.backoff for each in short) else ""
        text = f"ack_wait: {format_short_duration(wait)}{without}"
        yield Candidate(text, replace(settings, consumers=tuple(longer)), ("duplicates",))


def _find_ack_pending_limited_consumers(settings: Settings, now: Prediction) -> list[Consumer]:
    """Return the consumers with a low ``max_ack_pending``, if consumers stall for longer than publishers."""
    if not _is_significantly_reduced(
        "consumer_stall_seconds", now.consumer_stall_seconds.worst, now.stall_seconds.worst
    ):
        return []
    return [
        each for each in settings.consumers if each.ack_policy != "none" and 0 < each.max_ack_pending < _ACK_PENDING
    ]


def _suggest_consumer_limits(settings: Settings, load: Load, now: Prediction) -> Iterator[Candidate]:
    blocked, consumers = _find_ack_pending_limited_consumers(settings, now), settings.consumers
    targets: tuple[Figure, ...] = ("consumer_stall_seconds",)
    if blocked:
        raised = tuple(replace(each, max_ack_pending=_ACK_PENDING) if each in blocked else each for each in consumers)
        yield Candidate(f"max_ack_pending: {_ACK_PENDING}", replace(settings, consumers=raised), targets)
    # A shorter wait keeps the order of messages, but must leave time for a full batch.
    wait = max(_SHORT_ACK_WAIT, 2 * load.batch * load.work_ms * MILLISECOND)
    if slow := [each for each in blocked if each.ack_wait > wait]:
        shorter = tuple(replace(each, ack_wait=wait, backoff=()) if each in slow else each for each in consumers)
        without = ", no backoff" if any(each.backoff for each in slow) else ""
        text = f"ack_wait: {format_short_duration(wait)}{without}"
        yield Candidate(text, replace(settings, consumers=shorter), targets)


def rules_explaining_impact(
    failure: Failure, settings: Settings, predictions: tuple[Prediction, ...], helpful: list[str]
) -> list[str]:
    """Return the rules behind the stalls and duplicates of a failure, and behind a loss of unsynced writes.

    ``helpful`` has the changes that helped, which show whether ``max_ack_pending`` caused a stall.
    """
    found: list[str] = []
    has_unsynced_writes = settings.storage == "file" and settings.sync_interval != 0
    if failure.cuts_power and has_unsynced_writes and any(each.lost.worst != 0 for each in predictions):
        found.append(_UNSYNCED)
    if failure.cuts_power and has_unsynced_writes and any(each.stall_seconds.worst is None for each in predictions):
        found.append(_NO_LEADER)
    stalls = any(figure_or_infinity(each.stall_seconds.worst) > _NOTICEABLE_SECONDS for each in predictions)
    if stalls:
        found.append(failure.stall_rule if settings.num_replicas >= failure.replicas_needed else _MAJORITY)
    if any(text.startswith("max_ack_pending") for text in helpful):
        found.append(_BLOCKED)
    if any(each.duplicates.worst for each in predictions):
        found.append(_REDELIVERY)
    if any(each.stored_twice.worst for each in predictions):
        found.append(_EXPIRED)
    return found
