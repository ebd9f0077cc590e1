"""Reads: how many were stale, told from the order of sequences in one pass, and P15: whether they may be so stale.

JetStream promises no linearizable reads: a replica, or a leader that has been replaced, may answer from the past.  So
staleness is a measurement first, and stands in the note of P2.  ``sim.checkers.linearization`` is the
second opinion on both functions.
"""

from __future__ import annotations

from typing import Final, NamedTuple, final

from refjs.types.units import Nanos, Seq
from sim.checkers.evidence import Evidence, Publish, Read
from sim.checkers.expectations import Removals
from sim.checkers.leadership import ENDS_LEAD, led_by_two
from sim.checkers.verdict import Verdict, conclude
from sim.histories.records import Mark, Marked, Outcome
from sim.world.world import NEVER

P15: Final = "a read returns the latest message, or the latest as of when its server was replaced as leader"


@final
class _RegisterOperation(NamedTuple):
    """An operation on a register: at each version the write stands first, then the reads that found it."""

    seq: Seq
    is_read: bool
    invoked: Nanos
    completed: Nanos


def stale_reads(evidence: Evidence) -> tuple[int, int]:
    """Return how many reads are out of order with what others were told, and how many reads there are."""
    stale = total = 0
    for stream, reads in evidence.reads.items():
        answered = [each for each in reads if each.outcome is Outcome.OK]
        writes = [publish for publish in evidence.publishes.get(stream, []) if publish.seq and not publish.duplicate]
        total += len(answered)
        stale += disorder_of_log(writes, [each for each in answered if not each.record.subject])
        for subject in dict.fromkeys(each.record.subject for each in answered if each.record.subject):
            found = [each for each in answered if each.record.subject == subject]
            stale += disorder_of_key([publish for publish in writes if publish.subject == subject], found)
    return stale, total


def disorder_of_key(writes: list[Publish], reads: list[Read]) -> int:
    """Return how many operations on one subject's last message cannot stand where their versions put them.

    Whatever explains the answers has the versions in turn, so an operation that began after one at a higher version had
    ended is out of order, and so is a write that began after a client had read it.
    """
    positions = [_RegisterOperation(publish.seq, False, publish.invoked, publish.completed) for publish in writes]  # noqa: FBT003
    positions += [_RegisterOperation(each.seq, True, each.invoked, each.completed) for each in reads]  # noqa: FBT003
    late = 0
    above, here, version = NEVER, NEVER, -1  # the earliest end at higher versions, and at this one
    for position in sorted(positions, reverse=True):
        if position.seq != version:
            above, here, version = min(above, here), NEVER, position.seq
        late += position.invoked > (above if position.is_read else min(above, here))
        here = min(here, position.completed)
    return late


def disorder_of_log(writes: list[Publish], reads: list[Read]) -> int:
    """Return how many appends cannot stand in the order of their sequences, given what reads of single messages found.

    A read that found a message proves that it was there by then, and one that did not, that it was not there before.
    """
    begins = {publish.seq: publish.invoked for publish in writes}
    ends = {publish.seq: publish.completed for publish in writes}
    for each in reads:
        seq = each.record.seq
        if each.seq and seq in ends:
            ends[seq] = min(ends[seq], each.completed)
        elif seq in begins:
            begins[seq] = max(begins[seq], each.invoked)
    late, above = 0, NEVER
    for seq in sorted(begins, reverse=True):
        above = min(above, ends[seq])
        late += begins[seq] > above
    return late


def reads_recent(evidence: Evidence) -> Verdict:
    """P15: the leader answers with what was acknowledged last; one that was overtaken, with what was so until then.

    Nothing is said where it is not known which server led.
    """
    findings: list[str] = []
    examined = 0
    for stream, reads in evidence.reads.items():
        led = [mark for mark in evidence.marks if mark.mark is Mark.LED and f"/{stream}-" in mark.group]
        removals = Removals(evidence, stream)
        written: dict[str, list[Publish]] = {}
        for publish in evidence.publishes.get(stream, []):
            if publish.outcome is Outcome.OK and removals.stayed(publish.seq) and not removals.asked_for(publish):
                written.setdefault(publish.subject, []).append(publish)
        for read in reads if led else []:
            if read.outcome is not Outcome.OK or not read.record.subject:
                continue
            examined += 1
            last = _last(written.get(read.record.subject, []), read.invoked)
            if last is not None and read.seq < last.seq:
                last = _last(written[read.record.subject], _overtaken(evidence, stream, led, read))
            if last is not None and read.seq < last.seq:
                findings.append(f"{read} is stale: it should have seen {last}")
    return conclude("P15", P15, findings, examined=examined)


def _last(written: list[Publish], until: Nanos) -> Publish | None:
    """Return the last message that was acknowledged by then."""
    return max((publish for publish in written if publish.completed < until), key=_seq, default=None)


def _seq(publish: Publish) -> Seq:
    return publish.seq


def _overtaken(evidence: Evidence, stream: str, led: list[Marked], read: Read) -> Nanos:
    """Return until when the server that answered was the only leader, as far as can be said."""
    if not led_by_two(evidence, stream, read.invoked, read.completed):
        return read.invoked
    leading = [mark for mark in led if mark.at <= read.completed and _still_leads(evidence, mark, read.invoked)]
    return min(_following(led, mark) for mark in leading)


def _following(led: list[Marked], mark: Marked) -> Nanos:
    """Return when another server came to lead."""
    return min((other.at for other in led if other.term > mark.term), default=NEVER)


def _still_leads(evidence: Evidence, led: Marked, when: Nanos) -> bool:
    """Tell whether a server still took itself for the leader."""
    ends = (
        mark.at
        for mark in evidence.marks
        if mark.server == led.server and mark.at > led.at and mark.mark in ENDS_LEAD and mark.group in {"", led.group}
    )
    return min(ends, default=NEVER) >= when
