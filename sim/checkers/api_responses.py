"""Judges of what servers answer: M5 (as the rules say, whatever has befallen them before), M7 (once)."""

from __future__ import annotations

from typing import Final

from sim.checkers.evidence import Evidence
from sim.checkers.leadership import leader_due
from sim.checkers.verdict import Verdict, conclude, seconds
from sim.histories.records import Reanswered, VectorPlayed

M5: Final = "every conformance vector and every script gets the expected responses"
M7: Final = "each request gets only one response"


def answered_as_written(evidence: Evidence) -> Verdict:
    """M5: once every group must have its leader again, servers answer as the conformance corpus has it.

    Where clocks were set or ran wrong nothing can be said: messages go by their age, and are found by their time.
    """
    if evidence.had_wrong_clocks():
        return conclude("M5", M5, [], examined=0)
    findings: list[str] = []
    examined = 0
    stable_at = leader_due(evidence)
    for talk in evidence.of(VectorPlayed):
        if talk.since < stable_at:
            continue
        examined += 1
        if talk.place:
            which = f"{talk.vector}, which {talk.client} started at {seconds(talk.since)}"
            findings.append(f"{which}, failed at {talk.place}: expected {talk.expected}, got {talk.came}")
    return conclude("M5", M5, findings, examined=examined)


def answered_once(evidence: Evidence) -> Verdict:
    """M7: before anything befalls the servers, no request is answered again."""
    findings = [
        f"{each.client} got a second response to one request at {seconds(each.at)}: {each.answer}"
        for each in evidence.of(Reanswered)
    ]
    return conclude("M7", M7, findings, examined=len(evidence.requests))
