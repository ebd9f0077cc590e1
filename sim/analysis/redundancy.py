"""Finds the times in which a replica was catching up, and in which a stream had too few current replicas."""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterator
from itertools import groupby, pairwise
from typing import Final, NamedTuple

from refjs.core.types.units import SECOND, Nanos
from sim.analysis.fault_intervals import fault_intervals
from sim.checkers.evidence import Evidence
from sim.histories.records import Action, Mark, Outcome, Sized

type Interval = tuple[Nanos, Nanos]

_LAG_NS: Final[Nanos] = SECOND
"""How far a current replica may be behind."""
_SAMPLE_LIFE_NS: Final[Nanos] = 3 * SECOND
"""How long a sample counts. The counters are sampled every two seconds."""
_ABSENT: Final = (Mark.KILLED, Mark.POWER_FAILED, Mark.PAUSED, Mark.CUT)


class ReplicaSpan(NamedTuple):
    """A time in which a server that ran and was connected had a replica of a stream."""

    begin: Nanos
    end: Nanos
    server: str
    is_current: bool


def list_replica_spans(evidence: Evidence, stream: str) -> list[ReplicaSpan]:
    """Return one span for each sample of a replica's counters."""
    samples = [each for each in evidence.of(Sized) if each.stream == stream]
    times, faults = [each.at for each in samples], [each for each in fault_intervals(evidence) if each.mark in _ABSENT]

    def select_samples(begin: Nanos, end: Nanos) -> list[Sized]:
        return samples[bisect_left(times, begin) : bisect_right(times, end)]

    def find_highest_seq(begin: Nanos, end: Nanos) -> int:
        return max((each.last_seq for each in select_samples(begin, end)), default=0)

    spans: list[ReplicaSpan] = []
    for server in dict.fromkeys(each.server for each in samples):
        own, absences = [each for each in samples if each.server == server], [e for e in faults if e.server == server]
        previous, has_gap = 0, False
        for sample, following in zip(own, [*(each.at for each in own[1:]), evidence.ended_at], strict=True):
            at = sample.at
            # The sequence can go back on all replicas, so an earlier one is needed only while some replica has it.
            earlier = find_highest_seq(at - _LAG_NS - _SAMPLE_LIFE_NS, at - _LAG_NS)
            needed = min(earlier, find_highest_seq(at - _LAG_NS, at + _LAG_NS))
            if later := select_samples(at + _LAG_NS, at + _LAG_NS + _SAMPLE_LIFE_NS):
                has_gap = _lacks_old_messages(sample, later)
            is_current = sample.last_seq >= needed and not sample.is_unwritten and not has_gap
            # A server that is catching up can be too busy to answer in time.
            expiry = at + _SAMPLE_LIFE_NS if is_current or sample is own[-1] else following
            end = min([following, expiry, *(max(at, each.begin) for each in absences if each.end > at)])
            returned = max((each.end for each in absences if previous < each.end <= at), default=at)
            if at < end:
                spans.append(ReplicaSpan(at if is_current else returned, end, server, is_current))
            previous = at
    return spans


def _lacks_old_messages(sample: Sized, later: list[Sized]) -> bool:
    """Return whether most replicas still hold messages that this one has lost. A limit or an ack affects them all."""
    removed = sample.last_seq - sample.messages
    fuller = {e.server for e in later if e.last_seq >= sample.last_seq and e.last_seq - e.messages < removed}
    return 2 * len(fuller) > len({each.server for each in later})


def list_reduced_redundancy(evidence: Evidence) -> list[Interval]:
    """Return the times in which a replicated stream, once complete, had fewer current replicas than it should."""
    found: list[Interval] = []
    streams = {each.stream for each in evidence.of(Sized)}  # A stream that has vanished is not observed at the end.
    for begin, end in sorted(each for stream in streams for each in _list_shortages(evidence, stream)):
        if found and begin <= found[-1][1]:
            found[-1] = found[-1][0], max(end, found[-1][1])
        else:
            found.append((begin, end))
    return found


def _list_shortages(evidence: Evidence, stream: str) -> Iterator[Interval]:
    surplus, wanted = Counter[Nanos](), 0
    for request in evidence.asked(Action.CREATE_STREAM, Action.UPDATE_STREAM, Action.DELETE_STREAM):
        if request.record.target != stream:
            continue
        if request.record.action is Action.DELETE_STREAM:
            if request.outcome is Outcome.OK or stream not in evidence.observed:
                surplus[request.invoked] += wanted
                wanted = 0
        elif request.record.stream and request.outcome is Outcome.OK:
            replicas = request.record.stream.num_replicas if request.record.stream.num_replicas > 1 else 0
            surplus[request.effective_by] += wanted - replicas
            wanted = replicas
    created = min(surplus, default=0)
    for span in (each for each in list_replica_spans(evidence, stream) if each.is_current):
        surplus[span.begin] += 1
        surplus[span.end] -= 1
    total, states = 0, list[tuple[Nanos, bool]]()
    for at in sorted(surplus):
        total += surplus[at]
        if at < evidence.ended_at:
            states.append((at, total < 0))
    changes = [next(group) for _, group in groupby(states, key=lambda each: each[1])] + [(evidence.ended_at, False)]
    for (begin, is_short), (end, _) in pairwise(changes):
        if is_short and begin > created:  # A new stream has no samples yet.
            yield begin, end
