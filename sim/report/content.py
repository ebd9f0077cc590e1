"""What the report of a run shows, laid out as the page's script reads it (``model.js`` names the same fields).

Times are ns since the beginning of the run, -1 where something never came.  Names that stand often are given as
places in ``names``, ``kinds`` or ``texts``, so that 100,000 events stay a page of a few megabytes.
"""

from __future__ import annotations

from typing import Final, TypeAlias, final

import msgspec

from refjs.types.units import SECOND, Nanos
from sim.analysis.disturbances import troubles
from sim.analysis.fates import Became, fates
from sim.analysis.lanes import groups, lanes
from sim.checkers.evidence import Evidence, collect
from sim.checkers.scope import summary, why_not
from sim.checkers.verdict import Judgement, Kind
from sim.histories.history import History
from sim.histories.records import Began
from sim.wording import counted, listed
from sim.world.footage import Footage
from sim.world.world import NEVER

Row: TypeAlias = tuple[int, ...]

_NOBODY: Final = Began("a run", 0, (), ())


@final
class Fault(msgspec.Struct, frozen=True):
    """A fault: when, to which server (or the network, ""), and in words: a few, and what else is known."""

    begin: Nanos
    end: Nanos
    server: str
    text: str
    detail: str


@final
class ServerLane(msgspec.Struct, frozen=True):
    """A server in the eyes of one group: stretches (begin, end, role, term) and when its links were cut.

    ``log`` has a row for each change of its log: (at, last, committed, applied).
    """

    spans: tuple[tuple[Nanos, Nanos, str, int], ...]
    cuts: tuple[tuple[Nanos, Nanos], ...]
    log: list[Row]


@final
class Property(msgspec.Struct, frozen=True):
    """One property's verdict."""

    id: str
    title: str
    kind: Kind
    examined: int
    findings: tuple[str, ...]
    note: str
    word: str = ""
    """The verdict in a word, for what was not judged is not ``ok``; the note says why it was not."""


@final
class Content(msgspec.Struct, frozen=True):
    """Everything that the page shows.

    A row of ``publishes`` is (client, invoked, completed, fate, sequence, attempts, value); one of ``messages``
    is (sent, arrived, source, target, kind, text); one of ``deliveries`` is (at, client, consumer, sequence, delivery,
    value).
    """

    scenario: str
    question: str
    seed: int
    ended: Nanos
    quiet: Nanos
    servers: tuple[str, ...]
    clients: tuple[str, ...]
    names: list[str]
    kinds: list[str]
    texts: list[str]
    fates: list[str]
    faults: list[Fault]
    groups: dict[str, dict[str, ServerLane]]
    """By group; where no leader was recorded there is one without a name, for servers are up or down all the same."""
    publishes: list[Row]
    messages: list[Row]
    deliveries: list[Row]
    verdict: Kind
    properties: list[Property]
    facts: str = ""
    """Who took part, and how much happened, in a line."""
    summary: str = ""
    """What was judged, and what was not."""


@final
class _Words:
    """Gives each text its place in a list."""

    __slots__ = ("_places",)

    def __init__(self) -> None:
        self._places: dict[str, int] = {}

    def place(self, text: str) -> int:
        """Return where ``text`` stands, at the end where it is new."""
        return self._places.setdefault(text, len(self._places))

    def all(self) -> list[str]:
        """Return every text at its place."""
        return list(self._places)


def content(history: History, judgement: Judgement, question: str = "") -> Content:
    """Lay out a run; without footage there are no messages and no logs."""
    evidence = collect(history)
    began = next(history.of(Began), _NOBODY)
    names, kinds, texts = _Words(), _Words(), _Words()
    footage = history.footage
    return Content(
        scenario=began.scenario,
        question=question,
        seed=began.seed,
        ended=evidence.ended_at,
        quiet=-1 if evidence.quiet_at is None else evidence.quiet_at,
        servers=evidence.servers,
        clients=began.clients,
        publishes=_publishes(evidence, names, texts),
        messages=[] if footage is None else _messages(footage, names, kinds, texts),
        deliveries=[
            (d.at, names.place(d.client), names.place(d.consumer), d.seq, d.delivery, texts.place(d.value))
            for d in evidence.delivered
        ],
        names=names.all(),
        kinds=kinds.all(),
        texts=texts.all(),
        fates=[fate.value for fate in Became],
        faults=[
            Fault(t.begin, t.end, t.server, str(t), "" if t.detail == t.what else t.detail) for t in troubles(evidence)
        ],
        groups={group: _lanes(evidence, group, footage) for group in groups(evidence) or [""]},
        verdict=judgement.kind,
        properties=[
            Property(v.property_id, v.title, v.kind, v.examined, v.findings, v.note or why_not(v), v.word)
            for v in judgement.verdicts
        ],
        facts=_facts(evidence, began, footage),
        summary=summary(judgement),
    )


def _facts(evidence: Evidence, began: Began, footage: Footage | None) -> str:
    numbers = {
        "server": len(evidence.servers),
        "client": len(began.clients),
        "publish": sum(map(len, evidence.publishes.values())),
        "fault": len(troubles(evidence)),
    }
    parts = [counted(number, what) for what, number in numbers.items()]
    if footage is not None:
        parts.append(counted(len(footage.messages), "message"))
    return f"{listed(parts)} in {evidence.ended_at / SECOND:.0f} s"


def _publishes(evidence: Evidence, names: _Words, texts: _Words) -> list[Row]:
    places = {fate: place for place, fate in enumerate(Became)}
    rows: list[Row] = []
    for stream, publishes in evidence.publishes.items():
        for publish, fate in zip(publishes, fates(evidence, stream), strict=True):
            ended = publish.completed if publish.completed < NEVER else -1
            told = publish.seq, publish.attempts, texts.place(publish.value)
            rows.append((names.place(publish.client), publish.invoked, ended, places[fate], *told))
    return sorted(rows, key=lambda row: row[1])


def _messages(footage: Footage, names: _Words, kinds: _Words, texts: _Words) -> list[Row]:
    """Return a row for each copy that arrived, and one for each message that did not."""
    return [
        (m.sent, arrival, names.place(m.source), names.place(m.target), kinds.place(m.frame.kind), place)
        for m in footage.messages
        for place in (texts.place(m.frame.text),)
        for arrival in m.arrivals or (-1,)
    ]


def _lanes(evidence: Evidence, group: str, footage: Footage | None) -> dict[str, ServerLane]:
    logs: dict[str, list[Row]] = {server: [] for server in evidence.servers}
    for position in footage.positions if footage is not None else ():
        if position.group == group:
            logs[position.server].append((position.at, position.last, position.commit, position.applied))
    return {
        lane.server: ServerLane(
            tuple((span.begin, span.end, span.role.value, span.term) for span in lane.spans),
            lane.cuts,
            logs[lane.server],
        )
        for lane in lanes(evidence, group)
    }
