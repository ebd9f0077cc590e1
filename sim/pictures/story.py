"""A run told in sentences, for terminals: what befell the cluster, what it cost the clients, and how it ended.

A chapter is a stretch of time in which something was always broken.  Where there are more than fit on a screen, those
are told in which clients waited longest.
"""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass
from itertools import pairwise
from typing import Final, final

from refjs.types.units import MILLISECOND, SECOND, Nanos
from sim.analysis.disturbances import Trouble, stretches, troubles
from sim.analysis.fates import Became, fates, is_content_known
from sim.analysis.lanes import Role, Span, groups, lanes
from sim.checkers.evidence import Evidence, collect
from sim.checkers.scope import summary
from sim.checkers.verdict import Judgement, Kind
from sim.histories.history import History
from sim.histories.records import Began, Mark, Outcome
from sim.wording import counted, listed
from sim.world.world import NEVER

CHAPTERS_MAX: Final = 9
_TROUBLES_NAMED: Final = 3
_LONG_NS: Final = SECOND
_AFTERMATH_NS: Final = 20 * SECOND
"""How long after a fault clients may still suffer from it: two elections."""
_TOLD: Final = (
    Became.REMOVED, Became.DUPLICATE, Became.LOST, Became.TWICE, Became.UNKNOWN, Became.RECOVERED, Became.REFUSED,
)  # fmt: skip
"""What is told of publishes behind those that were kept."""
_BROKEN_TOLD: Final = 3
_PREDICATES: Final = (
    (r"slow|clogged|emptied|asked to let .* go", r"is \g<0>"),
    (r"slow links", "has slow links"),
    (r"slow disk", "has a slow disk"),
    (r"disk full", "has a full disk"),
    (r"(room for|memory for|the tags?|a sync every|the same configuration).*", r"has \g<0>"),
    (r"all the room it had", r"has \g<0> again"),
    (r"writes go astray", "has its writes go astray"),
    (r"a new key", "is restarted with a new key"),
    (r"lame duck", "retires as a lame duck"),
    (r"becomes (.*)", r"is replaced by a server of the release \1"),
    (r"clock set by (.*)", r"has its clock set by \1"),
    (r"clock drifts by (.*)", r"has a clock that drifts by \1"),
    (r"bits flipped in .*|\d+ files? truncated", r"has \g<0>"),
    (r"(an old piece) came (back in .*)", r"has \1 come \2"),
    (r"slow client (.*)", r"the client \1 is slow"),
    (r"asked to step down", r"the leader is \g<0>"),
    (r"whoever leads .*", r"\g<0>"),
    (r"account with (.*)", r"the account has \1"),
    (r"rescued with .*", r"the cluster is \g<0>"),
    (r"members (.*)", r"the group is to be kept by \1"),
)
"""What a history says of a fault (``Marked.detail``), and how a sentence about its server goes on."""


@final
@dataclass(frozen=True, slots=True)
class Chapter:
    """A stretch of trouble, and what it cost the publishers that met it, as a measure to compare."""

    begin: Nanos
    text: str
    cost: Nanos


def tell(history: History, judgement: Judgement) -> list[str]:
    """Return the story of a run, a paragraph each."""
    evidence = collect(history)
    chapters = _chapters(evidence)
    told = sorted(sorted(chapters, key=lambda chapter: -chapter.cost)[:CHAPTERS_MAX], key=lambda one: one.begin)
    lines = [_opening(history, evidence), *(chapter.text for chapter in told)]
    if len(told) < len(chapters):
        lines.append(f"{counted(len(chapters) - len(told), 'more time')} something broke, with less effect.")
    if evidence.quiet_at is not None:
        lines.append(f"{_at(evidence.quiet_at)} everything is mended.")
    return [*lines, _balance(evidence), _verdict(judgement)]


def _opening(history: History, evidence: Evidence) -> str:
    began = next(history.of(Began), None)
    name = f"{began.scenario}, seed {began.seed}: " if began is not None else ""
    publishers = {publish.client for publishes in evidence.publishes.values() for publish in publishes}
    founders = len(evidence.servers) - sum(mark.mark is Mark.JOINED for mark in evidence.marks)
    cast = f"{counted(founders, 'server')} and {counted(len(publishers), 'publisher')}"
    return f"{name}{cast}, for {_seconds(evidence.ended_at)}.{_led_first(history, evidence)}"


def _led_first(history: History, evidence: Evidence) -> str:
    """Say who led first; that no server did is known of a simulated cluster alone, and not where it took publishes."""
    first = next(iter(_leaders(evidence)), None)
    if first is not None:
        return f" {first[1]} is the first to lead, from {_seconds(first[0].begin)} on."
    if len(evidence.servers) == 1:
        return ""
    took = any(publish.outcome is Outcome.OK for publishes in evidence.publishes.values() for publish in publishes)
    is_simulated = any(began.plan for began in history.of(Began))
    return " No server ever leads." if is_simulated and not took else " Which server leads was not recorded."


def _chapters(evidence: Evidence) -> list[Chapter]:
    found, leaders = troubles(evidence), _leaders(evidence)
    bounds = [*stretches(found), (NEVER, NEVER)]
    return [_chapter(evidence, found, leaders, one, until) for one, (until, _) in pairwise(bounds)]


def _chapter(
    evidence: Evidence,
    found: list[Trouble],
    leaders: list[tuple[Span, str]],
    stretch: tuple[Nanos, Nanos],
    until: Nanos,
) -> Chapter:
    """Tell of what began in ``stretch``, and of what happened because of it before ``until``."""
    begin, end = stretch
    befell = [trouble for trouble in found if begin <= trouble.begin <= end]
    sentences = [f"{_at(begin)} {_befell(befell, leaders)}."]
    after = [(span, server) for span, server in leaders if begin < span.begin < until]
    if after:
        names = [f"{server} (term {span.term}, from {_seconds(span.begin)})" for span, server in after]
        sentences.append(f"Then {listed(names)} {'leads' if len(after) == 1 else 'lead'}.")
    met = [
        publish
        for publishes in evidence.publishes.values()
        for publish in publishes
        if begin <= publish.ended and publish.invoked < min(until, end + _AFTERMATH_NS)
    ]
    waits = [publish.completed - publish.invoked for publish in met if publish.outcome is Outcome.OK]
    unanswered = sum(publish.outcome is Outcome.UNKNOWN for publish in met)
    long = [wait for wait in waits if wait > _LONG_NS]
    if long:
        sentences.append(f"{counted(len(long), 'publish')} waited longer than a second, up to {_seconds(max(long))}.")
    if unanswered:
        sentences.append(f"{counted(unanswered, 'publish')} got no answer.")
    return Chapter(begin, " ".join(sentences), max(waits, default=0) + unanswered * _AFTERMATH_NS)


def _befell(befell: list[Trouble], leaders: list[tuple[Span, str]]) -> str:
    words = []
    named: set[str] = set()
    for trouble in befell[:_TROUBLES_NAMED]:
        leads = trouble.server not in named and any(
            server == trouble.server and span.begin < trouble.begin <= span.end for span, server in leaders
        )
        named.add(trouble.server)
        whom = f"{trouble.server}, which leads" if leads else trouble.server
        lasting = f" for {_seconds(trouble.end - trouble.begin)}" if trouble.end > trouble.begin else ""
        if trouble.mark is Mark.STRUCK:
            words.append(f"{whom}{',' * leads} {_predicate(trouble)}{lasting}".strip())
        else:
            whom = f"{whom}{',' * leads} is" if whom else "there is"
            words.append(f"{whom} {trouble.what}{lasting}")
    more = len(befell) - _TROUBLES_NAMED
    return "; ".join([*words, *([f"and {counted(more, 'more fault')} before all is well"] if more > 0 else [])])


def _predicate(trouble: Trouble) -> str:
    """Say what befell a server as the rest of its sentence, and what befell no single one as a whole sentence."""
    for detail, said in _PREDICATES:
        if found := re.fullmatch(detail, trouble.what):
            return found.expand(said)
    return f"is struck: {trouble.what}" if trouble.server else f"the cluster is struck: {trouble.what}"


def _balance(evidence: Evidence) -> str:
    """Count what became of the publishes, and of their deliveries."""
    became = Counter(fate for stream in evidence.publishes for fate in fates(evidence, stream))
    if not became:
        return f"Nothing was published.{_deliveries(evidence)}"
    stored = became[Became.ACKNOWLEDGED] + became[Became.RETRIED]
    kept = "acknowledged and kept" if is_content_known(evidence) else "acknowledged (nothing says what was kept)"
    parts = [f"{stored:,} {kept}"] if stored else []
    parts += [f"{became[fate]:,} {_of_many(fate, became[fate])}" for fate in _TOLD if became[fate]]
    times = [p.completed - p.invoked for ps in evidence.publishes.values() for p in ps if p.outcome is Outcome.OK]
    slowest = f" The slowest answer took {_exactly(max(times))}." if times else ""
    return f"{counted(became.total(), 'publish')}: {'; '.join(parts)}.{slowest}{_deliveries(evidence)}"


def _of_many(fate: Became, number: int) -> str:
    return "recognised as duplicates" if fate is Became.DUPLICATE and number > 1 else fate.value


def _deliveries(evidence: Evidence) -> str:
    if not evidence.delivered:
        return ""
    again = sum(record.delivery > 1 for record in evidence.delivered)
    return f" {counted(len(evidence.delivered), 'delivery')}, {f'{again:,}' if again else 'none'} repeated."


def _verdict(judgement: Judgement) -> str:
    broken = [verdict for verdict in judgement.verdicts if not verdict.ok]
    said = summary(judgement)
    sentences = [f"{verdict.property_id} does not hold: {verdict.findings[0]}." for verdict in broken[:_BROKEN_TOLD]]
    if judgement.kind is Kind.ALLOWED_LOSS:
        sentences.append(f"No cluster could prevent that: {next(verdict.note for verdict in broken if verdict.note)}.")
    return " ".join([*sentences, f"{said[0].upper()}{said[1:]}."])


def _leaders(evidence: Evidence) -> list[tuple[Span, str]]:
    """Return the leaders of the streams' group, in order."""
    found = [
        (span, lane.server)
        for group in groups(evidence)[:1]
        for lane in lanes(evidence, group)
        for span in lane.spans
        if span.role is Role.LEADER
    ]
    return sorted(found, key=lambda pair: pair[0].begin)


def _seconds(duration: Nanos) -> str:
    return f"{duration / SECOND:.1f} s"


def _exactly(duration: Nanos) -> str:
    """Return how long something took; what is short is told in milliseconds."""
    if duration < MILLISECOND:
        return "less than 1 ms"
    return _seconds(duration) if duration >= SECOND else f"{duration // MILLISECOND} ms"


def _at(when: Nanos) -> str:
    return f"At {_seconds(when)}"
