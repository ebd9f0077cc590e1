"""The checker of P17, which reads what ``judge`` has recorded."""

from __future__ import annotations

from typing import Final

from sim.checkers.evidence import Evidence
from sim.checkers.verdict import Verdict, format_violation, verdict_from_findings
from sim.histories.records import REFERENCE, EntriesJudged, Unequal

P17: Final = "a stream's leader applies each log entry as the reference does"


def check_agrees_with_reference(evidence: Evidence) -> Verdict:
    """P17: check that no entry gave another result or state on its leader than in the reference."""
    findings = [
        format_violation(
            each.at,
            f"{each.field} in {each.group} at log index {each.index}",
            expected=f"{each.there} as in the reference",
            actual=f"{each.server} had {each.here}",
        )
        for each in evidence.of(Unequal)
        if each.other == REFERENCE
    ]
    return verdict_from_findings("P17", P17, findings, examined=sum(each.judged for each in evidence.of(EntriesJudged)))
