"""Checkers for related publishes: P5 (order per connection), P7 (expected sequences) and P10 (atomic batches)."""

from typing import Final, final

from refjs.core.types.units import Nanos, Seq
from refjs.support.wording import format_count
from sim.checkers.evidence import Evidence, Publish
from sim.checkers.expectations import Removals
from sim.checkers.verdict import Finding, Verdict, format_violation, verdict_from_findings
from sim.faults.disks import CORRUPTIONS
from sim.histories.records import Logged, Mark, Observed, Outcome

P5: Final = "messages published on one connection are stored in the order in which they were sent"
P7: Final = "if several publishes expect the same last sequence, at most one is stored"
P10: Final = "an atomic batch is stored completely and contiguously, or not at all"


def check_per_connection_order(evidence: Evidence) -> Verdict:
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
                    findings.append(format_violation(publish.effective_by, publish, expected=expected, actual=actual))
                else:
                    latest[publish.connection] = publish
    return verdict_from_findings("P5", P5, findings, examined=examined)


def check_expected_last_seq(evidence: Evidence) -> Verdict:
    """P7: check that a publish with an expected last sequence is stored directly after that sequence on its subject."""
    findings: list[Finding] = []
    examined = 0
    for stream, publishes in evidence.publishes.items():
        if all(publish.expects is None for publish in publishes):
            continue
        previous: dict[str, Publish] = {}
        there = find_stored_publishes(publishes, evidence.observed.get(stream, []))
        subjects = {publish.seq: publish.subject for publish in there}
        removals = Removals(evidence, stream)
        for publish in there:
            before = previous.get(publish.subject)
            if removals.was_never_removed(
                publish.seq
            ):  # A message may have been removed before the next publish arrived.
                previous[publish.subject] = publish
            if publish.expects is None:
                continue
            examined += 1
            is_last = publish.expects < publish.seq and (before is None or before.seq <= publish.expects)
            if not is_last or subjects.get(publish.expects, publish.subject) != publish.subject:
                follows = before or "no other message on its subject"
                at = publish.effective_by if publish.outcome is Outcome.OK else evidence.ended_at
                expected = f"a rejection unless the subject's last sequence is {publish.expects}"
                findings.append(
                    format_violation(at, publish, expected=expected, actual=f"it had been stored after {follows}")
                )
    return verdict_from_findings("P7", P7, findings, examined=examined)


def check_batch_atomicity(evidence: Evidence) -> Verdict:
    """P10: check that each server holds either all messages of a batch, contiguously, or none of them.

    A member may be missing if its sequence was assigned, and a limit, a request or an ack may have removed it. A member
    may also be missing if corruption may have destroyed all its copies.
    """
    findings: list[Finding] = []
    examined = 0
    for stream, publishes in evidence.publishes.items():
        batches: dict[str, list[Publish]] = {}
        for publish in publishes:
            if publish.batch:
                batches.setdefault(publish.batch, []).append(publish)
        if not batches:
            continue
        examined += len(batches)
        removals, corrupted_until = Removals(evidence, stream), _last_corruption_loss_time(evidence, stream)
        subjects = {publish.value: publish.subject for publish in publishes}
        for node in evidence.observed.get(stream, []):
            contents = _FinalContents(node, removals, subjects, corrupted_until)
            for name, members in batches.items():
                findings += contents.check(name, members)
    return verdict_from_findings("P10", P10, findings, examined=examined)


def find_stored_publishes(publishes: list[Publish], observed: list[Observed]) -> list[Publish]:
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


def _last_corruption_loss_time(evidence: Evidence, stream: str) -> Nanos:
    """Return the last time at which corruption may have destroyed every copy of a message, or -1 if it cannot have.

    A committed message is stored on a quorum, so one copy survives unless a quorum of the replicas has lost data.
    """
    holders = {node.server for node in evidence.observed.get(stream, [])}
    holders |= {mark.server for mark in evidence.marks if f"/{stream}-" in mark.group}
    holders |= {voter for log in evidence.of(Logged) if f"/{stream}-" in log.group for voter in log.voters}
    marks = [mark for mark in evidence.marks if mark.server in holders]
    corruptions = [mark for mark in marks if any(phrase in mark.detail for phrase in CORRUPTIONS)]
    losses = [mark for mark in marks if mark.mark in (Mark.WIPED, Mark.GONE)]
    replicas = min((terms.num_replicas for terms in evidence.all_terms(stream)), default=len(holders))
    if len({mark.server for mark in corruptions + losses}) <= replicas // 2:
        return -1
    return max((mark.at for mark in corruptions), default=-1)


@final
class _FinalContents:
    """The messages that one server holds at the end of a run, and the reasons why others may be missing."""

    def __init__(self, node: Observed, removals: Removals, subjects: dict[str, str], corrupted_until: Nanos) -> None:
        self._node = node
        self._seqs = {value: seq for seq, value in node.messages}
        self._taken = {seq for seq, _ in node.messages}
        self._acks_remove = removals.terms.retention != "limits"
        self._may_be_removed = removals.may_be_missing_predicate(node, subjects)
        self._corrupted_until = corrupted_until

    def check(self, name: str, members: list[Publish]) -> list[Finding]:
        """Return a violation if the server holds only part of a batch or holds the batch non-contiguously."""
        node, seqs = self._node, self._seqs
        starts = {seqs[member.value] - offset for offset, member in enumerate(members) if member.value in seqs}
        if not starts:
            return []
        held = [seqs[member.value] for member in members if member.value in seqs]
        request = f"atomic batch {name} of {format_count(len(members), 'message')} by {members[0].client}"
        for seq, member in enumerate(members, max(starts)):
            if member.value not in seqs and not self._may_lack_batch_message(member, seq):
                actual = f"{node.server} held {len(held)} of them and was missing {member}"
                return [format_violation(node.at, request, expected="all or none of the messages", actual=actual)]
        if len(starts) > 1:
            actual = f"{node.server} held the batch at the sequences {', '.join(map(str, held))}"
            return [format_violation(node.at, request, expected="consecutive sequences", actual=actual)]
        return []

    def _may_lack_batch_message(self, member: Publish, seq: Seq) -> bool:
        """Return whether a member may have been stored at ``seq`` and then removed or destroyed."""
        if seq < 1 or seq in self._taken:
            return False
        # A replica with unreadable messages reports a last sequence just before the first of them.
        if member.invoked <= self._corrupted_until:
            return True
        # An unacknowledged member has no sequence of its own, so the other members determine it.
        placed = Publish(member.client, member.value, member.invoked, subject=member.subject)
        placed.seq = seq
        return seq <= self._node.last_seq and (self._acks_remove or self._may_be_removed(placed))
