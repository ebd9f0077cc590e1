"""Describes a run in plain text for the terminal: the faults, their impact on clients, and the verdict.

An incident is a period in which at least one fault was continuously active. If a run has too many incidents to fit on
one screen, the description shows only the incidents in which clients waited longest.
"""

import re
from collections import Counter
from dataclasses import dataclass
from itertools import pairwise, takewhile
from typing import Final, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.support.wording import format_count, join_with_and
from sim.analysis.fault_intervals import FaultInterval, fault_intervals, merge_fault_intervals
from sim.analysis.flows import Flows
from sim.analysis.kills import kill_kind
from sim.analysis.lanes import Role, Span, groups, lanes
from sim.analysis.outcomes import PublishOutcome, classify_publishes
from sim.checkers.evidence import Evidence, collect
from sim.checkers.headline import describe_result
from sim.checkers.missing_messages import is_content_known
from sim.checkers.verdict import CheckResult, Kind
from sim.faults import Ambush, Bridge, Partition, Ring, describe
from sim.histories.history import History
from sim.histories.records import Began, Completed, Ended, Mark, Marked, Outcome, Quieted, Requested
from sim.plans.actions import Converse, Play, describe_action
from sim.plans.plan import Plan, plan_of
from sim.plans.server_choice import describe_server
from sim.world.world import NEVER

INCIDENTS_MAX: Final = 9
_FAULTS_NAMED: Final = 3
_LONG_NS: Final = SECOND
_RECOVERY_NS: Final = 20 * SECOND
"""How long a fault can still affect clients after the fault ends. The value allows time for two elections."""
_OUTCOMES_SHOWN: Final = (
    PublishOutcome.REMOVED,
    PublishOutcome.DUPLICATE,
    PublishOutcome.LOST,
    PublishOutcome.NOT_COPIED,
    PublishOutcome.TWICE,
    PublishOutcome.NOT_STORED,
    PublishOutcome.UNKNOWN,
    PublishOutcome.RECOVERED,
    PublishOutcome.REFUSED,
)
"""The publish outcomes that a run's description lists after the number of successful publishes."""
_VIOLATIONS_SHOWN: Final = 3
_PREDICATES: Final = (
    (r"slow|clogged", r"is \g<0>"),
    (r"emptied", "is being evacuated"),
    (r"asked to let (.*) go", r"is asked to give up \1"),
    (r"slow links", "has slow links"),
    (r"slow disk", "has a slow disk"),
    (r"disk full", "has a full disk"),
    (r"(room for|memory for|the tags?|a sync every|the same configuration).*", r"is reconfigured with \g<0>"),
    (r"all the room it had", "gets its original configuration back"),
    (r"writes go astray", "has misdirected writes"),
    (r"a new key", "is restarted with a new encryption key"),
    (r"lame duck", "enters lame duck mode"),
    (r"becomes (.*)", r"is switched to the release \1"),
    (r"clock set by (.*)", r"has its clock shifted by \1"),
    (r"clock drifts by (.*)", r"has a clock drift of \1"),
    (r"bits flipped in .*|\d+ files? truncated", r"has \g<0>"),
    (r"an old piece came back (in .*)", r"has stale data restored \1"),
    (r"slow client (.*)", r"client \1 is slow"),
    (r"asked to step down", r"the leader is \g<0>"),
    (r"whoever leads (.*)", r"the leader of \1"),
    (r"account with (.*)", r"the account has \1"),
    (r"rescued with .*", r"the cluster is \g<0>"),
    (r"members (.*)", r"the group's membership is changed to \1"),
)
"""Patterns that match a fault's ``Marked.detail``, each with the phrase that describes the fault to the user."""
_EVENTS: Final = {
    Mark.POWER_FAILED: "loses power",
    Mark.CUT: "is partitioned",
    Mark.WIPED: "loses its disk",
    Mark.EMPTIED: "loses the messages of a memory stream",
}
_REAL_EVENTS: Final = {
    Mark.STARTED: "is started",
    Mark.KILLED: "is killed",
    Mark.POWER_FAILED: "loses power",
    Mark.PAUSED: "is paused",
    Mark.RESUMED: "is resumed",
    Mark.HEALED: "is no longer cut off",
    Mark.WIPED: "has its store deleted",
    Mark.JOINED: "is added to the cluster",
    Mark.GONE: "will stay down",
    Mark.REMOVED: "is removed with SERVER.REMOVE",
    Mark.WEATHER: "the network becomes unreliable",
    Mark.CLEARED: "the network is reliable again",
}


@final
@dataclass(frozen=True, slots=True)
class Incident:
    """A period with active faults. ``cost`` measures the impact on publishers and is used to rank incidents."""

    begin: Nanos
    text: str
    cost: Nanos


def describe_run(history: History, result: CheckResult) -> list[str]:
    """Return a plain-text description of a run as a list of paragraphs."""
    evidence, kills, plan = collect(history), kill_kind(history), plan_of(history)
    if any(began.real for began in history.of(Began)):
        ending = _summarize_publish_outcomes(evidence, plan), _describe_verdict(result)
        return [_describe_setup(history, evidence), *describe_real_run_steps(history), *ending]
    incidents = _describe_fault_periods(evidence, kills.words)
    reported = sorted(sorted(incidents, key=lambda incident: -incident.cost)[:INCIDENTS_MAX], key=lambda one: one.begin)
    lines = [_describe_setup(history, evidence), *(incident.text for incident in reported)]
    if len(reported) < len(incidents):
        lines.append(
            f"Not shown: {format_count(len(incidents) - len(reported), 'more fault period')} with less impact."
        )
    if evidence.quiet_at is not None and (plan is None or plan.faults):
        lines.append(f"{_format_time_prefix(evidence.quiet_at)} all faults are healed.")
    lines += [kills.explanation] if kills.explanation else []
    lines += describe_trace_steps(plan)
    return [*lines, _summarize_publish_outcomes(evidence, plan), _describe_verdict(result)]


def describe_real_run_steps(history: History) -> list[str]:
    """Return a line for each action, request, fault, damaged file and election of a real run, at its own time."""
    plan = plan_of(history) or Plan(0, 1)
    steps = [(action.at_ms * MILLISECOND, describe_action(action)) for action in plan.clients or ()]
    steps += [(f.at_ms * MILLISECOND, f"from now on, {f.words()}") for f in plan.faults if isinstance(f, Ambush)]
    for mark in history.of(Marked):
        steps += [
            (mark.at, text) for text in (_describe_real_run_event(mark, plan), *(f"  {f}" for f in mark.files)) if text
        ]
    requests = {each.operation: each for each in history.of(Requested)}
    for end in history.of(Completed):
        if request := requests.get(end.operation):
            result = {Outcome.OK: "succeeds", Outcome.FAIL: "fails"}.get(end.outcome, "has an unknown outcome")
            if end.error:
                result += f": {end.error}"
            steps.append((end.at, f"the request `{request.action}` for {request.target} {result}"))
    steps += [(each.at, "all faults are healed") for each in history.of(Quieted)]
    steps += [(each.at, "the replicas are read") for each in history.of(Ended)]
    return [f"{at / SECOND:7.3f} s  {text}" for at, text in sorted(steps, key=lambda step: step[0])]


def _describe_real_run_event(mark: Marked, plan: Plan) -> str:
    """Describe an event of a real run, or return an empty string if the event is not worth a line."""
    match mark.mark:
        case Mark.LED:
            return f"{mark.server} is seen to lead {mark.group} in term {mark.term}"
        case Mark.KILLED if mark.detail:
            return f"{mark.server} has exited"
        case Mark.CUT:
            causes = [f for f in plan.faults if isinstance(f, Partition | Bridge | Ring)]
            words = [describe(f).partition(": ")[2] for f in causes if f.at_ms * MILLISECOND == mark.at]
            return f"{mark.server} is cut off" + (f": {'; '.join(words)}" if words else " in both directions")
        case Mark.STRUCK:
            return f"{mark.server} {_describe_fault_detail(mark.server, mark.detail)}".strip()
        case Mark.MENDED if mark.detail != "lame duck":
            return f"this fault ends: {mark.server} {_describe_fault_detail(mark.server, mark.detail)}"
        case _:
            return f"{mark.server} {_REAL_EVENTS[mark.mark]}".strip() if mark.mark in _REAL_EVENTS else ""


def describe_trace_steps(plan: Plan | None) -> list[str]:
    """Return a line for each step of the traces that a shrunk plan plays in part."""
    excerpts = [each for each in (plan and plan.clients) or () if isinstance(each, Play) and each.steps]
    if not excerpts:
        return []
    from sim.traces.steps import describe_steps  # noqa: PLC0415 - the traces are slow to load

    return [f"{action.client}, {line}" for action in excerpts for line in describe_steps(action)]


def _describe_setup(history: History, evidence: Evidence) -> str:
    began = next(history.of(Began), None)
    name = f"{began.scenario}, seed {began.seed}: " if began is not None else ""
    publishers = {publish.client for publishes in evidence.publishes.values() for publish in publishes}
    founders = len(evidence.servers) - sum(mark.mark is Mark.JOINED for mark in evidence.marks)
    which = f" ({server})" if (server := describe_server(history)) else ""
    cast = f"{format_count(founders, 'server')}{which} and {format_count(len(publishers), 'publisher')}"
    return f"{name}{cast} ran for {_format_seconds(evidence.ended_at)}.{_describe_first_leader(history, evidence)}"


def _describe_first_leader(history: History, evidence: Evidence) -> str:
    """Return a sentence that names the first leader.

    A history without leadership records does not prove that no leader existed. The text says that no leader was elected
    only if the history comes from the simulator and no publish was acknowledged.
    """
    first = next(iter(_leaders_of_first_stream(evidence)), None)
    if first is not None:
        return f" {first[1]} became the first leader at {_format_seconds(first[0].begin)}."
    if len(evidence.servers) == 1:
        return ""
    took = any(publish.outcome is Outcome.OK for publishes in evidence.publishes.values() for publish in publishes)
    is_simulated = any(began.plan for began in history.of(Began))
    return " No leader was ever elected." if is_simulated and not took else " Leadership was not recorded."


def _describe_fault_periods(evidence: Evidence, killed: str) -> list[Incident]:
    found, leaders = fault_intervals(evidence, killed), _leaders_of_first_stream(evidence)
    bounds = [*merge_fault_intervals(found), (NEVER, NEVER)]
    return [_describe_incident(evidence, found, leaders, one, until) for one, (until, _) in pairwise(bounds)]


def _describe_incident(
    evidence: Evidence,
    found: list[FaultInterval],
    leaders: list[tuple[Span, str]],
    stretch: tuple[Nanos, Nanos],
    until: Nanos,
) -> Incident:
    """Describe the faults that started within ``stretch`` and their effects up to the time ``until``."""
    begin, end = stretch
    sentences = [*_describe_damage(evidence, found, leaders, stretch), *_describe_elections(leaders, begin, until)]
    met = [
        publish
        for publishes in evidence.publishes.values()
        for publish in publishes
        if begin <= publish.waited_until and publish.invoked < min(until, end + _RECOVERY_NS)
    ]
    waits = [publish.effective_by - publish.invoked for publish in met if publish.outcome is Outcome.OK]
    unanswered = sum(publish.outcome is Outcome.UNKNOWN for publish in met)
    long = [wait for wait in waits if wait > _LONG_NS]
    if long:
        sentences.append(f"{format_count(len(long), 'publish')} took over 1 s (max {_format_seconds(max(long))}).")
    if unanswered:
        sentences.append(f"{format_count(unanswered, 'publish')} got no response.")
    return Incident(begin, " ".join(sentences), max(waits, default=0) + unanswered * _RECOVERY_NS)


def describe_fault_period(evidence: Evidence, period: tuple[Nanos, Nanos], killed: str) -> str:
    """Return the time at which a fault period began, its faults, and the writes that they destroyed."""
    faults, leaders = fault_intervals(evidence, killed), _leaders_of_first_stream(evidence)
    return " ".join(_describe_damage(evidence, faults, leaders, period))


def _describe_damage(
    evidence: Evidence, found: list[FaultInterval], leaders: list[tuple[Span, str]], period: tuple[Nanos, Nanos]
) -> list[str]:
    begin, end = period
    faults = [fault for fault in found if begin <= fault.begin <= end]
    sentences = [f"{_format_time_prefix(begin)} {_describe_faults(faults, leaders, begin)}."]
    if unsynced := _find_servers_that_lost_writes(evidence, begin, end):
        sentences.append(f"Writes that had not been fsynced are lost on {join_with_and(unsynced)}.")
    return sentences


def _find_servers_that_lost_writes(evidence: Evidence, begin: Nanos, end: Nanos) -> list[str]:
    failures = (mark for mark in evidence.marks if mark.mark is Mark.POWER_FAILED and begin <= mark.at <= end)
    return sorted({mark.server for mark in failures if re.fullmatch(r"[1-9]\d* writes lost", mark.detail)})


def _describe_elections(leaders: list[tuple[Span, str]], begin: Nanos, until: Nanos) -> list[str]:
    """Return sentences that name the leaders that were elected between ``begin`` and ``until``."""
    previous = next((server for span, server in reversed(leaders) if span.begin <= begin), None)
    elected = [
        (server, f"at {_format_seconds(span.begin)} (term {span.term})")
        for span, server in leaders
        if begin < span.begin < until
    ]
    again = [when for _, when in takewhile(lambda each: each[0] == previous, elected)]
    sentences = [f"{previous} leads again {join_with_and(again)}."] if again else []
    if successors := [f"{server} {when}" for server, when in elected[len(again) :]]:
        sentences.append(f"Leadership passes to {', then '.join(successors)}.")
    return sentences


def _describe_faults(fault_text: list[FaultInterval], leaders: list[tuple[Span, str]], begin: Nanos) -> str:
    """Describe overlapping faults. A fault that starts after ``begin`` gets its own time."""
    words = []
    named: set[str] = set()
    for fault in fault_text[:_FAULTS_NAMED]:
        leads = fault.server not in named and any(
            server == fault.server and span.begin < fault.begin <= span.end for span, server in leaders
        )
        named.add(fault.server)
        whom = f"{fault.server} (leader)" if leads else fault.server
        lasting = f" for {_format_seconds(fault.end - fault.begin)}" if fault.end > fault.begin else ""
        start = _format_seconds(fault.begin)
        when = "" if start == _format_seconds(begin) else f"at {start}, "
        words.append(when + f"{whom} {_format_fault_phrase(fault)}{lasting}".strip())
    more = len(fault_text) - _FAULTS_NAMED
    return "; ".join([*words, *([f"plus {format_count(more, 'more fault')}"] if more > 0 else [])])


def _format_fault_phrase(fault: FaultInterval) -> str:
    """Return a verb phrase for a fault on one server, or a complete clause for any other fault."""
    if fault.mark is Mark.WEATHER:
        return "the network is unreliable"
    if fault.mark is not Mark.STRUCK:
        return ("" if fault.server else "the cluster ") + _EVENTS.get(fault.mark, f"is {fault.what}")
    return _describe_fault_detail(fault.server, fault.what)


def _describe_fault_detail(server: str, detail: str) -> str:
    for pattern, said in _PREDICATES:
        if found := re.fullmatch(pattern, detail):
            return found.expand(said)
    return f"{'' if server else 'the cluster '}suffers a fault ({detail})"


def _summarize_publish_outcomes(evidence: Evidence, plan: Plan | None) -> str:
    """Return a summary of the publish outcomes and the deliveries."""
    became = Counter(classify_publishes(Flows(evidence)).values())
    if not became:
        has_traces = plan is not None and any(isinstance(each, Play | Converse) for each in plan.clients or ())
        return f"Nothing was published{' outside of traces' if has_traces else ''}.{_describe_deliveries(evidence)}"
    stored = became[PublishOutcome.ACKNOWLEDGED] + became[PublishOutcome.RETRIED]
    kept = (
        "acknowledged and stored"
        if is_content_known(evidence)
        else "acknowledged (the stored messages were not recorded)"
    )
    parts = [f"{stored:,} {kept}"] if stored else []
    parts += [f"{became[fate]:,} {_outcome_label(fate, became[fate])}" for fate in _OUTCOMES_SHOWN if became[fate]]
    times = [p.effective_by - p.invoked for ps in evidence.publishes.values() for p in ps if p.outcome is Outcome.OK]
    slowest = f" The slowest acknowledgement took {_format_duration(max(times))}." if times else ""
    return f"{format_count(became.total(), 'publish')}: {'; '.join(parts)}.{slowest}{_describe_deliveries(evidence)}"


def _outcome_label(fate: PublishOutcome, number: int) -> str:
    return "recognised as duplicates" if fate is PublishOutcome.DUPLICATE and number > 1 else fate.value


def _describe_deliveries(evidence: Evidence) -> str:
    if not evidence.delivered:
        return ""
    again = sum(record.delivery > 1 for record in evidence.delivered)
    return f" {format_count(len(evidence.delivered), 'delivery')}, {f'{again:,}' if again else 'none'} redelivered."


def _describe_verdict(result: CheckResult) -> str:
    broken = [verdict for verdict in result.verdicts if not verdict.ok]
    said = describe_result(result)
    sentences = [f"{verdict.property_id} is violated: {verdict.findings[0]}." for verdict in broken[:_VIOLATIONS_SHOWN]]
    if result.kind is Kind.ALLOWED_LOSS:
        sentences.append(
            f"No cluster could prevent this loss: {next(verdict.note for verdict in broken if verdict.note)}."
        )
    return " ".join([f"{said[0].upper()}{said[1:]}.", *sentences])


def _leaders_of_first_stream(evidence: Evidence) -> list[tuple[Span, str]]:
    """Return the leaders of the first stream's Raft group, in time order."""
    found = [
        (span, lane.server)
        for group in groups(evidence)[:1]
        for lane in lanes(evidence, group)
        for span in lane.spans
        if span.role is Role.LEADER
    ]
    return sorted(found, key=lambda pair: pair[0].begin)


def _format_seconds(duration: Nanos) -> str:
    return f"{duration / SECOND:.1f} s"


def _format_duration(duration: Nanos) -> str:
    """Format a duration, using milliseconds if it is shorter than one second."""
    if duration < MILLISECOND:
        return "less than 1 ms"
    return _format_seconds(duration) if duration >= SECOND else f"{duration // MILLISECOND} ms"


def _format_time_prefix(when: Nanos) -> str:
    return f"{_format_seconds(when)}:"
