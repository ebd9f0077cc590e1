"""Selects the few events of a failed run that explain the failure."""

import re
from collections import Counter
from typing import Final

from msgspec.structs import replace

from refjs.core.types.units import SECOND, Nanos
from refjs.sim_app.observation.records import Annotations, AppEvent, AppRan

LINES_MAX: Final = 10
_WORD: Final = re.compile(r"\w+(?:[-./]\w+)*")
LOCATION: Final = re.compile(r" \([^()]*:\d+\)$")
"""Matches the file and line at the end of a failure's message."""
_RARE_MAX: Final = 24
"""A word of the failure message identifies a message only if it occurs in at most this many events."""


def format_timeline(ran: AppRan, faults: list[tuple[Nanos, str]], *, is_whole: bool) -> list[str]:
    """Return the timeline of a run, given the time and the line of each fault."""
    lines = [each for each in faults if each[0] <= ran.ended_at]
    lines = lines if is_whole else lines[: LINES_MAX // 2]
    failures = [each for each in (ran.stall, "" if ran.outcome == "returned" else ran.detail) if each]
    endings = [f"FAILED {each}" for each in failures] or ["main returns" if ran.outcome == "returned" else "FAILED"]
    annotations = ran.annotations or Annotations()
    ran = replace(ran, events=tuple(_name_event(each, annotations.names.get(n)) for n, each in enumerate(ran.events)))
    if is_whole:
        events = [*annotations.expiries, *ran.events]
    else:
        count = LINES_MAX - len(endings) - len(lines)
        expiry = _select_expiry(annotations.expiries, ran.stall or ran.detail, _select_relevant_events(ran, count - 1))
        events = [*expiry, *_select_relevant_events(ran, count - len(expiry))]
    lines += [(each.at, f"{each.who} {each.text}") for each in events]
    lines.sort(key=lambda each: each[0])
    lines += [(ran.ended_at, each) for each in endings]
    return [f"{at / SECOND:8.3f} s  {what}" for at, what in lines]


def _name_event(event: AppEvent, connection: str | None) -> AppEvent:
    """Return an event under the name of its connection. A service keeps its own name too."""
    if connection in (None, event.who):
        return event
    return replace(event, who=connection if event.who == "app" else f"{event.who} ({connection})")


def _select_expiry(expiries: tuple[AppEvent, ...], failure: str, shown: list[AppEvent]) -> list[AppEvent]:
    """Return the last expiry of a key that the failure mentions, or else of a key that a shown event mentions."""
    for text in (failure, " ".join(each.text for each in shown)) if expiries else ():
        words = set(_WORD.findall(text))
        for expiry in reversed(expiries):
            subject = expiry.text.partition(" ")[0].removeprefix("$")
            if subject in words or subject.split(".", 2)[-1] in words:
                return [expiry]
    return []


def _select_relevant_events(ran: AppRan, count: int) -> list[AppEvent]:
    """Return the events that mention what the failure mentions, or else the unusual events and their neighbours."""
    # A key is a token of a subject, so the tokens count as words too.
    words = [set(_WORD.findall(f"{each.text} {each.text.replace('.', ' ')}")) for each in ran.events]
    frequency = Counter(word for each in words for word in each)
    named = _WORD.findall(LOCATION.sub("", ran.stall or ran.detail))
    keys = [word for word in named if 0 < frequency[word] <= _RARE_MAX and not word.isdigit() and not word.isalpha()]
    traffic = [index for index, each in enumerate(ran.events) if not each.text.startswith("logs: ")]
    keys = [key for key in keys if any(key in words[index] for index in traffic)] or keys
    chosen = [index for index, each in enumerate(words) if keys and keys[0] in each]
    unusual = [index for index, each in enumerate(ran.events) if each.is_unusual]
    if not set(chosen).isdisjoint(traffic):
        # Repeated attempts look alike, so keep the first and the last event with each text.
        texts = {ran.events[index].text: index for index in chosen}.values()
        firsts = {ran.events[index].text: index for index in reversed(chosen)}.values()
        ranked = [*sorted(firsts)[: count // 2], *sorted({*firsts}, reverse=True), *texts]
        ranked += traffic[-1:] if len(texts) == 1 else []  # One event alone does not show what contradicts it.
    else:
        near = [index + step for index in unusual[:1] for step in (0, -1, 1)]
        ranked = [*chosen[-3:], *traffic[-2:], *near, *reversed(unusual), *reversed(range(len(ran.events)))]
    distinct = [index for index in dict.fromkeys(ranked) if 0 <= index < len(ran.events)]
    return [ran.events[index] for index in sorted(distinct[:count])]
