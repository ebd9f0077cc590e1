"""The checkers that read what ``judge`` has recorded: P17, and C8, C10 and C12 for the state of consumers."""

from collections import Counter
from typing import Final

from refjs.support.wording import format_count, join_with_and
from sim.checkers.evidence import Evidence
from sim.checkers.reference.model import CONSUMER_INFO, NUM_PENDING, START, STREAM_INFO
from sim.checkers.verdict import Finding, Verdict, format_violation, verdict_from_findings
from sim.histories.records import REFERENCE, EntriesJudged, Unequal

P17: Final = "a stream's leader applies each log entry, and answers each request, as the reference does"
C8: Final = "each consumer starts at the message that its deliver policy specifies"
C10: Final = "the pending message counts that servers report for a consumer are correct"
C12: Final = "a consumer reports the deliveries and acks that it has made and received"
_OF_OTHER_PROPERTIES: Final = (START, NUM_PENDING, CONSUMER_INFO, STREAM_INFO)


def list_differences(evidence: Evidence, kind: str = "") -> list[Finding]:
    """Return the differences in one kind of response, or else those that belong to no other property than P17."""
    return [
        format_violation(
            each.at,
            f"{each.field} in {each.group}" + (f" at log index {each.index}" if each.index else ""),
            expected=f"{each.there} as in the reference",
            actual=f"{each.server} had {each.here}",
        )
        for each in evidence.of(Unequal)
        if each.other == REFERENCE
        if (each.field.startswith(kind) if kind else not each.field.startswith(_OF_OTHER_PROPERTIES))
    ]


def _count_responses(evidence: Evidence, *kinds: str) -> int:
    return sum(each.responses.get(kind, 0) for each in evidence.of(EntriesJudged) for kind in kinds)


def check_agrees_with_reference(evidence: Evidence) -> Verdict:
    """P17: check that no entry or request gave another result on a leader than in the reference."""
    totals, skipped = evidence.of(EntriesJudged), Counter[tuple[str, str]]()
    for each in totals:
        skipped.update({(each.stream, reason): count for reason, count in each.skipped.items()})
    gaps = [f"{format_count(count, 'entry')} of {stream} ({reason})" for (stream, reason), count in skipped.items()]
    note = f"not judged: {join_with_and(gaps)}" if gaps else ""
    examined = sum(each.judged for each in totals)
    return verdict_from_findings("P17", P17, list_differences(evidence), examined=examined, note=note)


def check_deliver_policy(evidence: Evidence) -> Verdict:
    """C8: check that each new consumer has the position and the backlog that the reference gives it."""
    return verdict_from_findings(
        "C8", C8, list_differences(evidence, START), examined=_count_responses(evidence, START)
    )


def check_pending_counts(evidence: Evidence) -> Verdict:
    """C10: check ``num_pending`` in each delivery and in each consumer info response."""
    examined = _count_responses(evidence, NUM_PENDING, CONSUMER_INFO)
    return verdict_from_findings("C10", C10, list_differences(evidence, NUM_PENDING), examined=examined)


def check_consumer_state(evidence: Evidence) -> Verdict:
    """C12: check the positions and the counts of unacknowledged messages in each consumer info response."""
    examined = _count_responses(evidence, CONSUMER_INFO)
    return verdict_from_findings("C12", C12, list_differences(evidence, CONSUMER_INFO), examined=examined)
