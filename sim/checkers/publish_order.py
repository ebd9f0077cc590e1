"""Checkers for related publishes: P5 (order per connection), P7 (expected sequences) and P10 (atomic batches)."""

from __future__ import annotations

from typing import Final

from refjs.types.units import Seq
from sim.checkers.evidence import Evidence, Publish
from sim.checkers.expectations import Removals
from sim.checkers.verdict import Finding, Verdict, conclude, violation
from sim.histories.records import Observed, Outcome
from sim.wording import counted

P5: Final = "messages published on one connection are stored in the order in which they were sent"
P7: Final = "if several publishes expect the same last sequence, at most one is stored"
P10: Final = "an atomic batch is stored completely and contiguously, or not at all"


def ordered_by_connection(evidence: Evidence) -> Verdict:
    """P5: check that concurrent publishes on one connection get sequences in the order in which they were sent.

    The checker ignores publishes that the client retried and publishes that were acknowledged as duplicates.
    """
    findings: list[Finding] = []
    examined = 0
    for stream in evidence.publishes:
        latest: dict[str, Publish] = {}
        for publish in evidence.sent_one_way(stream):
            if publish.connection and publish.outcome is Outcome.OK and publish.attempts == 1 and not publish.duplicate:
                examined += 1
                before = latest.setdefault(publish.connection, publish)
                if publish.seq < before.seq:
                    expected = (
                        f"a sequence above {before.seq} because it was sent on {publish.connection} after {before}"
                    )
                    actual = f"it got sequence {publish.seq}"
                    findings.append(violation(publish.completed, publish, expected=expected, actual=actual))
                else:
                    latest[publish.connection] = publish
    return conclude("P5", P5, findings, examined=examined)


def conditions_met(evidence: Evidence) -> Verdict:
    """P7: check that a publish with an expected last sequence is stored directly after that sequence on its subject."""
    findings: list[Finding] = []
    examined = 0
    for stream, publishes in evidence.publishes.items():
        if all(publish.expects is None for publish in publishes):
            continue
        previous: dict[str, Publish] = {}
        there = stored(publishes, evidence.observed.get(stream, []))
        subjects = {publish.seq: publish.subject for publish in there}
        removals = Removals(evidence, stream)
        for publish in there:
            before = previous.get(publish.subject)
            if removals.stayed(publish.seq):  # A message may have been removed before the next publish arrived.
                previous[publish.subject] = publish
            if publish.expects is None:
                continue
            examined += 1
            is_last = publish.expects < publish.seq and (before is None or before.seq <= publish.expects)
            if not is_last or subjects.get(publish.expects, publish.subject) != publish.subject:
                follows = before or "no other message on its subject"
                at = publish.completed if publish.outcome is Outcome.OK else evidence.ended_at
                expected = f"a rejection unless the subject's last sequence is {publish.expects}"
                findings.append(violation(at, publish, expected=expected, actual=f"it had been stored after {follows}"))
    return conclude("P7", P7, findings, examined=examined)


def batches_whole(evidence: Evidence) -> Verdict:
    """P10: check that each server holds either all messages of a batch, contiguously, or none of them."""
    findings: list[Finding] = []
    examined = 0
    for stream, publishes in evidence.publishes.items():
        batches: dict[str, list[Publish]] = {}
        for publish in publishes:
            if publish.batch:
                batches.setdefault(publish.batch, []).append(publish)
        examined += len(batches)
        removals = Removals(evidence, stream)
        for node in evidence.observed.get(stream, []) if batches else []:
            positions = {value: seq for seq, value in node.messages}
            for name, members in batches.items():
                findings += _torn(name, members, positions, node, removals)
    return conclude("P10", P10, findings, examined=examined)


def stored(publishes: list[Publish], observed: list[Observed]) -> list[Publish]:
    """Return the publishes that were certainly stored, once each and sorted by sequence.

    An unacknowledged publish is included if a server holds its message.
    """
    known = {p.seq: p for p in publishes if p.outcome is Outcome.OK and not p.duplicate}
    open_ended = {p.value: p for p in publishes if p.outcome is Outcome.UNKNOWN}
    if open_ended:
        for node in observed:
            for seq, value in node.messages:
                if value in open_ended and seq not in known:
                    open_ended[value].seq = seq
                    known[seq] = open_ended[value]
    return [known[seq] for seq in sorted(known)]


def _torn(
    name: str, members: list[Publish], positions: dict[str, Seq], node: Observed, removals: Removals
) -> list[Finding]:
    """Return a violation if a server holds only part of a batch or holds the batch non-contiguously."""
    held = [positions[member.value] for member in members if member.value in positions]
    absent = [member for member in members if member.value not in positions and not removals.any_or_used]
    if not held:
        return []
    request = f"atomic batch {name} of {counted(len(members), 'message')} by {members[0].client}"
    if absent:
        actual = f"{node.server} held {len(held)} of them and was missing {absent[0]}"
        return [violation(node.at, request, expected="all or none of the messages", actual=actual)]
    if held != list(range(held[0], held[0] + len(held))) and not removals.any_or_used:
        actual = f"{node.server} held the batch at the sequences {', '.join(map(str, held))}"
        return [violation(node.at, request, expected="consecutive sequences", actual=actual)]
    return []
