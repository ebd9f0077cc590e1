"""Checkers for values reported to clients: P13 (timestamps) and P14 (stream counts)."""

from typing import Final

from refjs.core.types.units import MILLISECOND, Nanos, Seq
from refjs.support.wording import format_count
from sim.checkers.evidence import (
    Evidence,
    describe_delivery,
    describe_info_request,
    describe_reported_value,
)
from sim.checkers.reference.findings import list_differences
from sim.checkers.reference.model import STREAM_INFO
from sim.checkers.verdict import Finding, Verdict, format_violation, seconds, verdict_from_findings
from sim.histories.records import (
    Delivered,
    Mark,
    StreamInfoSeen,
)

P13: Final = "message timestamps never decrease along a stream, and a message's timestamp never changes"
P14: Final = "the message counts that servers report for a stream are correct"

_CLOCK_FAULTS_SHOWN: Final = 3


def check_timestamp_order(evidence: Evidence) -> Verdict:
    """P13: check that message timestamps never decrease in stream order, across the deliveries of all consumers."""
    findings: list[Finding] = []
    stored: dict[str, dict[Seq, Delivered]] = {}
    for delivered in evidence.delivered:
        if not delivered.stored:
            continue
        stream = delivered.consumer.partition("/")[0]
        first = stored.setdefault(stream, {}).setdefault(delivered.seq, delivered)
        if first.stored != delivered.stored and first.value == delivered.value:
            findings.append(
                _format_timestamp_violation(evidence, delivered, f"the same timestamp as at {seconds(first.at)}", first)
            )
    for messages in stored.values():
        before: Delivered | None = None
        for _, delivered in sorted(messages.items()):
            if before is not None and delivered.stored < before.stored:
                expected = f"a timestamp no earlier than that of {before.value} at sequence {before.seq}"
                findings.append(_format_timestamp_violation(evidence, delivered, expected, before))
            before = delivered
    return verdict_from_findings("P13", P13, findings, examined=sum(map(len, stored.values())))


def _format_timestamp_violation(evidence: Evidence, delivered: Delivered, expected: str, other: Delivered) -> Finding:
    """Return a violation for a timestamp that conflicts with that of ``other``, and name the run's clock faults."""
    gap = delivered.stored - other.stored
    actual = f"its timestamp was {abs(gap) / MILLISECOND:,.3f} ms {'later' if gap > 0 else 'earlier'}"
    actual += _describe_clock_faults(evidence, delivered.at)
    expected += f" ({seconds(other.stored)})"
    return format_violation(delivered.at, describe_delivery(delivered), expected=expected, actual=actual)


def _describe_clock_faults(evidence: Evidence, at: Nanos) -> str:
    """Return a clause that names the clock faults closest to the time ``at``, or an empty string if there were none."""
    faults = [mark for mark in evidence.clock_faults() if mark.mark is Mark.STRUCK]
    nearest = sorted(faults, key=lambda mark: abs(mark.at - at))[:_CLOCK_FAULTS_SHOWN]
    named = [f"{mark.server}'s {mark.detail} at {seconds(mark.at)}" for mark in faults if mark in nearest]
    named += ["..."] if len(faults) > len(named) else []
    return f"; the run had {format_count(len(faults), 'clock fault')} ({', '.join(named)})" if faults else ""


def check_stream_counts(evidence: Evidence) -> Verdict:
    """P14: check that a stream's reported counts are consistent, and equal the reference's in a simulated run."""
    findings = list_differences(evidence, STREAM_INFO)
    all_reports = evidence.of(StreamInfoSeen)
    for reports in all_reports:
        span = reports.last_seq - reports.first_seq + 1
        if reports.messages + reports.deleted != span and reports.last_seq:
            actual = f"{format_count(reports.messages, 'message')} and {format_count(reports.deleted, 'gap')}"
            findings.append(_format_wrong_info_violation(reports, f"messages and gaps to add up to {span}", actual))
        if reports.messages and reports.first_stored > reports.last_stored:
            actual = f"{seconds(reports.first_stored)} for the first and {seconds(reports.last_stored)} for the last"
            expected = "a first message that is no newer than the last"
            findings.append(
                _format_wrong_info_violation(reports, expected, actual + _describe_clock_faults(evidence, reports.at))
            )
    return verdict_from_findings("P14", P14, findings, examined=len(all_reports))


def _format_wrong_info_violation(info: StreamInfoSeen, expected: str, value: object) -> Finding:
    return format_violation(
        info.at, describe_info_request(info), expected=expected, actual=describe_reported_value(info, value)
    )
