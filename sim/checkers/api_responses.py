"""Checkers for API responses: M5 (they follow the rules), M7 (one per request) and M8 (an error is true)."""

from typing import Final

from refjs.support.wording import join_with_and
from sim.checkers.evidence import Evidence
from sim.checkers.leadership import election_deadline
from sim.checkers.verdict import Finding, Verdict, format_violation, verdict_from_findings
from sim.histories.records import Reanswered, VectorPlayed

M5: Final = "every conformance vector and every trace gets the expected responses"
M7: Final = "each request gets only one response"
M8: Final = "a request that was refused never takes effect"


def check_conformance_vectors(evidence: Evidence) -> Verdict:
    """M5: check that servers pass the conformance vectors after the deadline for electing leaders.

    The check is skipped if any server clock was skewed, because message expiry and lookups by time depend on the clock.
    """
    if evidence.had_wrong_clocks():
        return verdict_from_findings("M5", M5, [], examined=0)
    findings: list[Finding] = []
    examined = 0
    stable_at = election_deadline(evidence)
    for talk in evidence.of(VectorPlayed):
        if talk.since < stable_at:
            continue
        examined += 1
        if talk.place:
            details = [talk.request] if talk.request else []
            if talk.restarts:
                steps = "step" if len(talk.restarts) == 1 else "steps"
                details.append(f"the servers restarted before {steps} {join_with_and(map(str, talk.restarts))}")
            request = f"{talk.place} of {talk.vector} by {talk.client}" + (
                f" ({'; '.join(details)})" if details else ""
            )
            actual = f"the client got {talk.came}"
            findings.append(format_violation(talk.failed_at or talk.at, request, expected=talk.expected, actual=actual))
    return verdict_from_findings("M5", M5, findings, examined=examined)


def check_single_response(evidence: Evidence) -> Verdict:
    """M7: check that no request gets a second response before the first fault occurs."""
    findings = [
        format_violation(
            each.at,
            f"request{f' to {each.request}' if each.request else ''} by {each.client}",
            expected="one response",
            actual=f"a second response arrived: {each.answer}",
        )
        for each in evidence.of(Reanswered)
        if not each.refusal
    ]
    return verdict_from_findings("M7", M7, findings, examined=len(evidence.requests))


def check_refused_not_executed(evidence: Evidence) -> Verdict:
    """M8: check that no server carries out an API request for which the client has received a definite error."""
    findings = [
        format_violation(
            each.at,
            f"request to {each.request} by {each.client}",
            expected=f"no effect, because the response was the error: {each.refusal}",
            actual="a server carried the request out",
        )
        for each in evidence.of(Reanswered)
        if each.refusal
    ]
    return verdict_from_findings("M8", M8, findings, examined=len(evidence.requests))
