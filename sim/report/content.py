"""The data for a run's report, in the layout that the page's scripts read. ``model.js`` declares the same fields.

Times are nanoseconds since the start of the run, and -1 marks an event that never happened. Repeated strings are stored
as indexes into ``names``, ``kinds`` or ``texts``, so a page with 100,000 events takes only a few megabytes.
"""

import re
from bisect import bisect_right
from collections import defaultdict
from typing import Final, final

import msgspec

from refjs.core.types.units import SECOND, Nanos
from refjs.support.exit_codes import Exit
from refjs.support.terminal import escape_control_chars
from refjs.support.wording import format_count, join_with_and
from sim.analysis.fault_intervals import FaultInterval, count_faults, fault_intervals
from sim.analysis.flows import Flows
from sim.analysis.kills import KillKind, kill_kind
from sim.analysis.lanes import Downtimes, groups, lanes
from sim.analysis.outcomes import Outcomes, PublishOutcome, classify_publishes
from sim.checkers.evidence import Evidence, Publish, collect
from sim.checkers.headline import choose_exit_code_of_run, describe_result
from sim.checkers.scope import summarise_checks, unchecked_reason
from sim.checkers.verdict import FINDINGS_SHOWN, CheckResult, Kind, Verdict
from sim.histories.history import History
from sim.histories.records import Began, Mark, Outcome
from sim.plans.server_choice import describe_server
from sim.report.overview import describe_cause, describe_total_harm, find_repetition, sort_by_harm
from sim.world.capture import Capture
from sim.world.world import NEVER

Row = tuple[int, ...]

_NOBODY: Final = Began("a run", 0, (), ())
_TONES: Final = {Exit.PASSED: "good", Exit.FAILED: "bad"}


@final
class Fault(msgspec.Struct, frozen=True):
    """A fault, with its interval, its servers (empty for a network fault), a short label and further details."""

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
    omitted: int = 0
    """The number of violations beyond ``findings``."""


@final
class Content(msgspec.Struct, frozen=True):
    """All data that the report page shows.

    - A row of ``publishes`` is (client, invoked, completed, outcome, sequence, attempts, value).
    - A row of ``messages`` is (sent, arrived, source, target, kind, text).
    - A row of ``deliveries`` is (at, client, consumer, sequence, delivery, value, time of its publish).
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
    """The violated properties come first, starting with the one that the headline describes."""
    facts: str = ""
    """A one-line count of the run's servers, clients, publishes and faults, which also says which server ran."""
    summary: str = ""
    """A summary of how many properties were checked and how many were not."""
    headline: str = ""
    """The verdict in plain words."""
    tone: str = "open"
    """The colour of the verdict: ``good``, ``bad``, or ``open`` if the run is inconclusive."""
    harm: str = ""
    cause: str = ""
    command: str = ""
    """The command that repeats the run. ``plan`` is the file that it needs, and ``command_note`` is a remark on it."""
    plan: str = ""
    command_note: str = ""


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
    capture, kills, flows = history.capture, kill_kind(history), Flows(evidence)
    outcomes, repetition = classify_publishes(flows), find_repetition(began, evidence.plan)
    return Content(
        scenario=began.scenario,
        question=question,
        seed=began.seed,
        ended=evidence.ended_at,
        quiet=-1 if evidence.quiet_at is None else evidence.quiet_at,
        servers=evidence.servers,
        clients=began.clients,
        publishes=_build_publish_rows(outcomes, names, texts),
        messages=[] if capture is None else _build_network_message_rows(evidence, capture, names, kinds, texts),
        deliveries=_build_delivery_rows(flows, names, texts),
        names=names.strings_in_index_order(),
        kinds=kinds.strings_in_index_order(),
        texts=texts.strings_in_index_order(),
        fates=[fate.value for fate in PublishOutcome],
        faults=_build_faults(evidence, kills),
        groups={group: _build_server_lanes(evidence, group, capture) for group in groups(evidence) or [""]},
        verdict=result.kind,
        properties=[_build_property(v) for v in (*sort_by_harm(result), *(v for v in result.verdicts if v.ok))],
        facts=_summarize_run(evidence, began, describe_server(history)),
        summary=summarise_checks(result),
        headline=describe_result(result),
        tone=_TONES.get(choose_exit_code_of_run(result), "open"),
        harm=describe_total_harm(history, result, evidence, outcomes),
        cause=describe_cause(flows, result, outcomes, kills.words),
        command=repetition.command,
        plan=repetition.plan,
        command_note=repetition.note,
    )


def _build_property(verdict: Verdict) -> Property:
    more = re.fullmatch(r"and (\d+) more", "".join(verdict.findings[FINDINGS_SHOWN:]))
    findings, omitted = (verdict.findings[:-1], int(more[1])) if more else (verdict.findings, 0)
    about = verdict.property_id, verdict.title, verdict.kind, verdict.examined
    return Property(*about, findings, verdict.note or unchecked_reason(verdict), verdict.label, omitted)


def _build_faults(evidence: Evidence, kills: KillKind) -> list[Fault]:
    """Return the faults. One that hits several servers for the same time gets one label."""
    alike = defaultdict[tuple[Nanos, Nanos, str], list[FaultInterval]](list)
    for fault in fault_intervals(evidence, kills.words):
        alike[fault.begin, fault.end, fault.what].append(fault)
    faults = []
    for (begin, end, what), found in alike.items():
        servers = join_with_and(dict.fromkeys(each.server for each in found))
        details = [_describe_fault_detail(each, kills) for each in found]
        if len(set(details)) > 1:
            details = [f"{each.server}: {text}" for each, text in zip(found, details, strict=True) if text]
        faults.append(Fault(begin, end, servers, f"{servers} {what}".strip(), "\n".join(dict.fromkeys(details))))
    return faults


def _describe_fault_detail(fault: FaultInterval, kills: KillKind) -> str:
    if fault.mark is Mark.KILLED:
        return fault.detail or kills.explanation
    return "" if fault.detail == fault.what else fault.detail


def _summarize_run(evidence: Evidence, began: Began, server: str) -> str:
    numbers = {
        "server": len(evidence.servers),
        "client": len(began.clients),
        "publish": sum(map(len, evidence.publishes.values())),
        "fault": count_faults(evidence),
    }
    parts = [format_count(number, what) for what, number in numbers.items()]
    parts[0] += f" ({escape_control_chars(server)})" if server else ""
    return f"{join_with_and(parts)} in {evidence.ended_at / SECOND:.0f} s"


def _build_publish_rows(outcomes: Outcomes, names: _Words, texts: _Words) -> list[Row]:
    indexes = {fate: index for index, fate in enumerate(PublishOutcome)}
    rows: list[Row] = []
    for publish, fate in outcomes.items():
        ended = publish.effective_by if publish.effective_by < NEVER else -1
        reported = publish.seq, publish.attempts, texts.intern_text(publish.value)
        rows.append((names.intern_text(publish.client), publish.invoked, ended, indexes[fate], *reported))
    return sorted(rows, key=lambda row: row[1])


def _build_delivery_rows(flows: Flows, names: _Words, texts: _Words) -> list[Row]:
    """Return a row for each delivery. Its publish is the last one with its payload and, if possible, its sequence."""
    sent = defaultdict[tuple[str, str, int], list[Nanos]](list)
    for stream in {consumer.partition("/")[0] for consumer in flows.deliveries}:
        for publish in filter(_may_store_message, flows.list_attempted(stream)):
            for seq in {publish.seq, 0}:
                sent[stream, publish.value, seq].append(publish.invoked)
    rows: list[Row] = []
    for each in flows.evidence.delivered:
        stream = each.consumer.partition("/")[0]
        times = sent.get((stream, each.value, each.seq)) or sent.get((stream, each.value, 0), [])
        published = times[before - 1] if (before := bisect_right(times, each.at)) else -1
        receiver = names.intern_text(each.client), names.intern_text(each.consumer)
        rows.append((each.at, *receiver, each.seq, each.delivery, texts.intern_text(each.value), published))
    return rows


def _may_store_message(publish: Publish) -> bool:
    return publish.outcome is not Outcome.FAIL and not (publish.duplicate and publish.attempts == 1)


def _build_network_message_rows(
    evidence: Evidence, capture: Capture, names: _Words, kinds: _Words, texts: _Words
) -> list[Row]:
    """Return one row for each delivered copy of a network message, and one row for each lost message."""
    downtimes = Downtimes(evidence)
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
        for arrival in downtimes.list_arrivals(m) or (-1,)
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
