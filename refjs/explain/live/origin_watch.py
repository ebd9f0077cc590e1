"""Watches mirrors and sources for a few seconds, until each has advanced or has shown that it has nothing to copy."""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, final

from refjs.core.types.units import SECOND, Nanos
from refjs.explain.live.fields import Fields
from refjs.explain.live.reader import Reader
from refjs.explain.live.second_look import Names, poll_infos, read_origin
from refjs.explain_rules.about_origins import STANDSTILL, find_backlog
from refjs.explain_rules.facts import Facts, Origin, StreamFacts, UnseenError

_WATCH: Final = STANDSTILL + SECOND
_JITTER: Final = SECOND // 4


@final
@dataclass
class _Doubt:
    """One origin of a stream, with the evidence that it still lacks."""

    stream: StreamFacts
    index: int
    first: Origin
    needs_advance: bool
    needs_heartbeat: bool
    heard_at: Nanos | None = None

    def update(self, info: Fields, now: Nanos, elapsed: Nanos) -> bool:
        """Put a newer report into the stream's facts, and return whether the doubt remains."""
        stream, later = self.stream, read_origin(self.first.source, info)
        has_grown = info["state"].get_integer("last_seq") > stream.contents.last_seq
        is_only_input = len(stream.origins) == 1 and not stream.config.subjects
        if self.first.position:  # It tells this source's progress from that of the stream's other inputs.
            has_grown, is_only_input = later.position != self.first.position, True
        if later.lag < self.first.lag or (has_grown and (is_only_input or not later.lag)):
            self.needs_advance = False
        if not later.is_silent:
            # Creating the consumer also counts as a contact, but that is repeated only after ten seconds.
            heard_at = (info.get_timestamp("ts") or now) - later.silent_for
            if self.heard_at is not None and heard_at - self.heard_at > _JITTER:
                self.needs_heartbeat = False
            self.heard_at = heard_at
        # If the stream grows, a rising lag may only mean a slow source. An unchanged lag means that it is stuck.
        is_still = self.needs_advance and (not has_grown or later.lag == self.first.lag)
        stream.origins[self.index] = later._replace(still_for=elapsed if is_still else 0)
        return self.needs_advance or self.needs_heartbeat or bool(later.error)


def _find_doubt(facts: Facts, stream: StreamFacts, index: int) -> _Doubt | None:
    origin = stream.origins[index]
    source, needs_advance, needs_heartbeat = origin.source, False, False
    if source.external:
        if origin.silent_for > STANDSTILL and not source.consumer:
            return None  # The silence is reported as it is.
        needs_heartbeat = not source.consumer
    elif (other := facts.stream(stream.account, source.name)) is None:
        needs_advance = True  # The stream may be deleted right after its origin.
    elif other.outage:
        return None
    needs_advance = needs_advance or find_backlog(facts, stream, origin) is not None
    is_open = needs_advance or needs_heartbeat or origin.error
    return _Doubt(stream, index, origin, needs_advance, needs_heartbeat) if is_open else None


def watch_origins(facts: Facts, reader: Reader, streams: Iterable[StreamFacts]) -> tuple[dict[str, Fields], list[str]]:
    """Update the origins of ``streams``.

    Return the infos of the streams that were created or deleted meanwhile, and the streams that remain unjudged.
    """
    doubts: dict[Names, list[_Doubt]] = {}
    for stream in streams:
        for index in range(len(stream.origins)) if not stream.outage else ():
            with suppress(UnseenError):
                if (doubt := _find_doubt(facts, stream, index)) is not None:
                    doubts.setdefault((stream.config.name,), []).append(doubt)
                    if not (source := doubt.first.source).external and not facts.stream(stream.account, source.name):
                        doubts.setdefault((source.name,), [])
    began, changed = reader.link.now(), dict[str, Fields]()
    watched_for = {names: 0 for names, each in doubts.items() if each}
    for names, info in poll_infos(reader, doubts, _WATCH):
        now = reader.link.now()
        is_missing_origin = names not in watched_for
        if is_missing_origin and not info:
            continue
        if is_missing_origin or not info:
            changed[names[0]] = info
        else:
            watched_for[names] = now - began
        doubts[names] = [each for each in doubts[names] if info and each.update(info, now, now - began)]
        if not doubts[names]:
            del doubts[names]
    return changed, [names[0] for names, each in doubts.items() if each and watched_for[names] < STANDSTILL]
