"""Counts the stale reads in a history, and checks that no read is more stale than JetStream allows (P15).

Stale reads are counted in one pass, using the order of the stream sequences. JetStream does not guarantee linearizable
reads: a follower or a deposed leader may return old data. A stale read is not a violation by itself, so the number of
stale reads is only reported as a note on property P2. The search in ``tests.sim.checkers.linearization`` cross-checks
``count_misordered_key_ops`` and ``count_misordered_appends``.
"""

from typing import Final, NamedTuple, final

from refjs.core.types.units import Nanos, Seq
from sim.checkers.evidence import DELETIONS, Evidence, Publish, Read
from sim.checkers.expectations import Removals
from sim.checkers.leadership import ENDS_LEAD, had_stale_leader
from sim.checkers.verdict import Finding, Verdict, format_violation, verdict_from_findings
from sim.faults import Upgrade
from sim.histories.records import Mark, Marked, Outcome
from sim.world.world import NEVER

P15: Final = "a read returns the latest message, unless an imitated leader was replaced without noticing"


@final
class _RegisterOperation(NamedTuple):
    """A read or write of one key. The write of a version sorts before the reads that returned that version."""

    seq: Seq
    is_read: bool
    invoked: Nanos
    effective_by: Nanos


def count_stale_reads(evidence: Evidence) -> tuple[int, int]:
    """Return the number of reads that conflict with real-time order, and the total number of reads."""
    stale = total = 0
    for stream, reads in evidence.reads.items():
        answered = [each for each in reads if each.outcome is Outcome.OK]
        writes = [publish for publish in evidence.publishes.get(stream, []) if publish.seq and not publish.duplicate]
        total += len(answered)
        stale += count_misordered_appends(writes, [each for each in answered if not each.record.subject])
        for subject in dict.fromkeys(each.record.subject for each in answered if each.record.subject):
            found = [each for each in answered if each.record.subject == subject]
            stale += count_misordered_key_ops([publish for publish in writes if publish.subject == subject], found)
    return stale, total


def count_misordered_key_ops(writes: list[Publish], reads: list[Read]) -> int:
    """Return the number of operations on a subject's last message whose version order conflicts with real time.

    In any valid linearization, the versions of a key appear in increasing order. An operation is out of order if it
    started after an operation on a higher version completed. A write is also out of order if it started after a client
    had already read the written value.
    """
    positions = [_RegisterOperation(publish.seq, False, publish.invoked, publish.effective_by) for publish in writes]  # noqa: FBT003
    positions += [_RegisterOperation(each.seq, True, each.invoked, each.effective_by) for each in reads]  # noqa: FBT003
    late = 0
    # The earliest completion times of the operations on higher versions of the key and on the current version.
    above, here, version = NEVER, NEVER, -1
    for position in sorted(positions, reverse=True):
        if position.seq != version:
            above, here, version = min(above, here), NEVER, position.seq
        late += position.invoked > (above if position.is_read else min(above, here))
        here = min(here, position.effective_by)
    return late


def count_misordered_appends(writes: list[Publish], reads: list[Read]) -> int:
    """Return the number of appends whose sequence order conflicts with real time, given reads of single messages.

    A successful read proves that the message was stored before the read completed. A read that finds no message proves
    that the message was not stored before the read started.
    """
    begins = {publish.seq: publish.invoked for publish in writes}
    ends = {publish.seq: publish.effective_by for publish in writes}
    for each in reads:
        seq = each.record.seq
        if each.seq and seq in ends:
            ends[seq] = min(ends[seq], each.effective_by)
        elif seq in begins:
            begins[seq] = max(begins[seq], each.invoked)
    late, above = 0, NEVER
    for seq in sorted(begins, reverse=True):
        above = min(above, ends[seq])
        late += begins[seq] > above
    return late


def check_no_stale_reads(evidence: Evidence) -> Verdict:
    """P15: check that a leader's response to a read includes the most recently acknowledged message.

    In an imitated release, a leader that was replaced without noticing may return the message that was the latest at
    the time of its replacement. The check is skipped if leadership changes were not recorded.
    """
    findings: list[Finding] = []
    examined = 0
    for stream, reads in evidence.reads.items():
        led = [mark for mark in evidence.marks if mark.mark is Mark.LED and f"/{stream}-" in mark.group]
        removals = Removals(evidence, stream)
        findings += _find_wrong_values(evidence, stream, reads)
        written: dict[str, list[Publish]] = {}
        for publish in evidence.publishes.get(stream, []):
            if (
                publish.outcome is Outcome.OK
                and removals.was_never_removed(publish.seq)
                and not removals.may_be_removed(publish)
            ):
                written.setdefault(publish.subject, []).append(publish)
        for read in reads if led else []:
            if read.outcome is not Outcome.OK or not read.record.subject:
                continue
            examined += 1
            last = _last_acked_publish(written.get(read.record.subject, []), read.invoked)
            if last is not None and read.seq < last.seq and not _promises_fresh_reads(evidence):
                last = _last_acked_publish(
                    written[read.record.subject], _last_sole_leader_time(evidence, stream, led, read)
                )
            if last is not None and read.seq < last.seq:
                actual = f"it found {read.value} at sequence {read.seq}" if read.seq else "it found nothing"
                findings.append(
                    format_violation(read.effective_by, read, expected=f"the value of {last}", actual=actual)
                )
    return verdict_from_findings("P15", P15, findings, examined=examined)


def _promises_fresh_reads(evidence: Evidence) -> bool:
    """Return whether every server of the run is refjs with all its guarantees."""
    plan = evidence.plan
    if plan is None or plan.setup is None or plan.setup.without:
        return False
    releases = {plan.setup.release, *(each.release for each in plan.faults if isinstance(each, Upgrade))}
    return releases <= {"", "refjs"}


def _find_wrong_values(evidence: Evidence, stream: str, reads: list[Read]) -> list[Finding]:
    """Return a violation for each read whose value is not the one that was acknowledged with its sequence."""
    if any(each.record.target == stream for each in evidence.asked(*DELETIONS)):
        return []  # A stream that is created again uses its sequences again.
    acked = {p.seq: p for p in evidence.publishes.get(stream, []) if p.outcome is Outcome.OK and not p.duplicate}
    return [
        format_violation(
            read.effective_by, read, expected=f"the value of {acked[read.seq]}", actual=f"it found {read.value}"
        )
        for read in reads
        if read.value and read.seq in acked and read.value != acked[read.seq].value
    ]


def _last_acked_publish(written: list[Publish], until: Nanos) -> Publish | None:
    """Return the publish with the highest sequence that was acknowledged before ``until``."""
    return max((publish for publish in written if publish.effective_by < until), key=_publish_seq, default=None)


def _publish_seq(publish: Publish) -> Seq:
    return publish.seq


def _last_sole_leader_time(evidence: Evidence, stream: str, led: list[Marked], read: Read) -> Nanos:
    """Return the latest time at which the server that served a read was certainly the only leader."""
    if not had_stale_leader(evidence, stream, read.invoked, read.effective_by):
        return read.invoked
    leading = [
        mark for mark in led if mark.at <= read.effective_by and _believes_it_is_leader(evidence, mark, read.invoked)
    ]
    return min(_next_election_time(led, mark) for mark in leading)


def _next_election_time(led: list[Marked], mark: Marked) -> Nanos:
    """Return the time at which a leader was first elected in a later term than ``mark``."""
    return min((other.at for other in led if other.term > mark.term), default=NEVER)


def _believes_it_is_leader(evidence: Evidence, led: Marked, when: Nanos) -> bool:
    """Return whether a server still believed that it was the leader at time ``when``."""
    ends = (
        mark.at
        for mark in evidence.marks
        if mark.server == led.server and mark.at > led.at and mark.mark in ENDS_LEAD and mark.group in {"", led.group}
    )
    return min(ends, default=NEVER) >= when
