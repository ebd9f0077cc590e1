"""The data for a run's report, in the layout that the page's scripts read. ``model.js`` declares the same fields.

Times are nanoseconds since the start of the run, and -1 marks an event that never happened. Repeated strings are stored
as indexes into ``names``, ``kinds`` or ``texts``, so a page with 100,000 events takes only a few megabytes.
"""

from typing import Final, final

import msgspec

from refjs.core.types.units import SECOND, Nanos
from refjs.support.terminal import escape_control_chars
from refjs.support.wording import format_count, join_with_and
from sim.analysis.fault_intervals import FaultInterval, fault_intervals
from sim.analysis.kills import KillKind, kill_kind
from sim.analysis.lanes import groups, lanes
from sim.analysis.outcomes import PublishOutcome, publish_outcomes
from sim.checkers.evidence import Evidence, collect
from sim.checkers.headline import describe_result
from sim.checkers.scope import summarise_checks, unchecked_reason
from sim.checkers.verdict import CheckResult, Kind
from sim.histories.history import History
from sim.histories.records import Began, Mark
from sim.plans.server_choice import describe_server
from sim.world.capture import Capture
from sim.world.world import NEVER

Row = tuple[int, ...]

_NOBODY: Final = Began("a run", 0, (), ())


@final
class Fault(msgspec.Struct, frozen=True):
    """A fault, with its interval, its server (empty for a network fault), a short label and further details."""

    begin: Nanos
    end: Nanos
    server: str
    text: str
    detail: str


@final
class ServerLane(msgspec.Struct, frozen=True):
    """One server's timeline in one Raft group, with the intervals in which the server was partitioned.

    ``spans`` has one row for each interval in which the server's role and term did not change: (begin, end, role,
    term). ``log`` has one row for each change to the server's log: (at, last, committed, applied).
    """

    spans: tuple[tuple[Nanos, Nanos, str, int], ...]
    cuts: tuple[tuple[Nanos, Nanos], ...]
    log: list[Row]


@final
class Property(msgspec.Struct, frozen=True):
    """The verdict on one property."""

    id: str
    title: str
    kind: Kind
    examined: int
    findings: tuple[str, ...]
    note: str
    word: str = ""
    """The verdict as a short label. An unchecked property is not labelled ``ok``, and ``note`` gives the reason."""


@final
class Content(msgspec.Struct, frozen=True):
    """All data that the report page shows.

    - A row of ``publishes`` is (client, invoked, completed, outcome, sequence, attempts, value).
    - A row of ``messages`` is (sent, arrived, source, target, kind, text).
    - A row of ``deliveries`` is (at, client, consumer, sequence, delivery, value).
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
    """The server timelines for each Raft group.

    If no leader was recorded, the report has a single group with an empty name, whose timelines show only when servers
    were up or down.
    """
    publishes: list[Row]
    messages: list[Row]
    deliveries: list[Row]
    verdict: Kind
    properties: list[Property]
    facts: str = ""
    """A one-line count of the run's servers, clients, publishes and faults, which also says which server ran."""
    summary: str = ""
    """A summary of how many properties were checked and how many were not."""
    headline: str = ""
    """The verdict in plain words."""


@final
class _Words:
    """A string table that assigns each distinct string an index."""

    __slots__ = ("_indexes",)

    def __init__(self) -> None:
        self._indexes: dict[str, int] = {}

    def intern_text(self, text: str) -> int:
        """Return the index of ``text``, appending it to the table if it is new."""
        return self._indexes.setdefault(text, len(self._indexes))

    def strings_in_index_order(self) -> list[str]:
        """Return all strings in index order."""
        return list(self._indexes)


def build_report_data(history: History, result: CheckResult, question: str = "") -> Content:
    """Build the report data for a run. Network messages and logs are included only if the run captured them."""
    evidence = collect(history)
    began = next(history.of(Began), _NOBODY)
    names, kinds, texts = _Words(), _Words(), _Words()
    capture, kills = history.capture, kill_kind(history)
    return Content(
        scenario=began.scenario,
        question=question,
        seed=began.seed,
        ended=evidence.ended_at,
        quiet=-1 if evidence.quiet_at is None else evidence.quiet_at,
        servers=evidence.servers,
        clients=began.clients,
        publishes=_build_publish_rows(evidence, names, texts),
        messages=[] if capture is None else _build_network_message_rows(capture, names, kinds, texts),
        deliveries=[
            (
                d.at,
                names.intern_text(d.client),
                names.intern_text(d.consumer),
                d.seq,
                d.delivery,
                texts.intern_text(d.value),
            )
            for d in evidence.delivered
        ],
        names=names.strings_in_index_order(),
        kinds=kinds.strings_in_index_order(),
        texts=texts.strings_in_index_order(),
        fates=[fate.value for fate in PublishOutcome],
        faults=[
            Fault(t.begin, t.end, t.server, str(t), _describe_fault_detail(t, kills))
            for t in fault_intervals(evidence, kills.words)
        ],
        groups={group: _build_server_lanes(evidence, group, capture) for group in groups(evidence) or [""]},
        verdict=result.kind,
        properties=[
            Property(v.property_id, v.title, v.kind, v.examined, v.findings, v.note or unchecked_reason(v), v.label)
            for v in result.verdicts
        ],
        facts=_summarize_run(evidence, began, capture, describe_server(history)),
        summary=summarise_checks(result),
        headline=describe_result(result),
    )


def _describe_fault_detail(fault: FaultInterval, kills: KillKind) -> str:
    if fault.mark is Mark.KILLED:
        return fault.detail or kills.explanation
    return "" if fault.detail == fault.what else fault.detail


def _summarize_run(evidence: Evidence, began: Began, capture: Capture | None, server: str) -> str:
    numbers = {
        "server": len(evidence.servers),
        "client": len(began.clients),
        "publish": sum(map(len, evidence.publishes.values())),
        "fault": len(fault_intervals(evidence)),
    }
    parts = [format_count(number, what) for what, number in numbers.items()]
    parts[0] += f" ({escape_control_chars(server)})" if server else ""
    if capture is not None:
        parts.append(format_count(len(capture.messages), "message"))
    return f"{join_with_and(parts)} in {evidence.ended_at / SECOND:.0f} s"


def _build_publish_rows(evidence: Evidence, names: _Words, texts: _Words) -> list[Row]:
    indexes = {fate: index for index, fate in enumerate(PublishOutcome)}
    rows: list[Row] = []
    for stream, publishes in evidence.publishes.items():
        for publish, fate in zip(publishes, publish_outcomes(evidence, stream), strict=True):
            ended = publish.effective_by if publish.effective_by < NEVER else -1
            reported = publish.seq, publish.attempts, texts.intern_text(publish.value)
            rows.append((names.intern_text(publish.client), publish.invoked, ended, indexes[fate], *reported))
    return sorted(rows, key=lambda row: row[1])


def _build_network_message_rows(capture: Capture, names: _Words, kinds: _Words, texts: _Words) -> list[Row]:
    """Return one row for each delivered copy of a network message, and one row for each lost message."""
    return [
        (
            m.sent,
            arrival,
            names.intern_text(m.source),
            names.intern_text(m.target),
            kinds.intern_text(m.frame.kind),
            index,
        )
        for m in capture.messages
        for index in (texts.intern_text(m.frame.text),)
        for arrival in m.arrivals or (-1,)
    ]


def _build_server_lanes(evidence: Evidence, group: str, capture: Capture | None) -> dict[str, ServerLane]:
    logs: dict[str, list[Row]] = {server: [] for server in evidence.servers}
    for position in capture.positions if capture is not None else ():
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
