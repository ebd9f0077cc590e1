"""Checkers for publish acknowledgements: P1 (linearizable appends), P2 (sequences) and P6 (deduplication).

A JetStream publish acknowledgement includes the stream sequence, so the linearizability checker does not have to search
for the order of the appends. The checker walks through the appends from the highest sequence to the lowest, tracking
the earliest completion time. An append that started after another append completed must have the higher sequence.
"""

from itertools import pairwise
from operator import attrgetter
from typing import Final, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos, Seq
from sim.checkers.evidence import Evidence, Publish, describe_delivery
from sim.checkers.stale_reads import count_stale_reads
from sim.checkers.verdict import Finding, Verdict, format_violation, verdict_from_findings
from sim.histories.records import Delivered, Observed, Outcome
from sim.world.world import NEVER

P1: Final = "appends are linearizable: their order by sequence agrees with real time"
P2: Final = "sequences are unique, are never reused, and increase along each server's log"
P6: Final = "within the duplicate window, a message ID is stored once and duplicates get the original sequence"

_APART_NS: Final = 200 * MILLISECOND
"""The maximum clock difference allowed between two consecutive leaders of a stream."""
_WRONG_NS: Final[Nanos] = 60 * SECOND
"""The maximum clock error assumed in a run with clock faults. Duplicate windows expire by the server's clock."""


@final
class _Append:  # A dataclass would be slower, because mypyc does not compile a generated ``__init__``.
    """An append to a stream that took effect within ``[earliest, latest]`` and was assigned sequence ``seq``."""

    __slots__ = ("earliest", "latest", "publish", "seq")

    def __init__(self, seq: Seq, earliest: Nanos, latest: Nanos, publish: Publish) -> None:
        self.seq = seq
        self.earliest = earliest
        self.latest = latest
        self.publish = publish


def check_linearizability(evidence: Evidence) -> Verdict:
    """P1: check that the sequence order of the appends is consistent with their real-time order."""
    findings: list[Finding] = []
    examined = 0
    for stream, publishes in evidence.publishes.items():
        appends = _collect_confirmed_appends(publishes, evidence.observed.get(stream, []))
        examined += len(appends)
        findings += _find_reordered_appends(appends)
    return verdict_from_findings("P1", P1, findings, examined=examined)


def check_unique_sequences(evidence: Evidence) -> Verdict:
    """P2: check that no sequence refers to two different messages, in any acknowledgement or on any server."""
    findings: list[Finding] = []
    examined = 0
    delivered: dict[str, list[Delivered]] = {}
    for delivery in evidence.delivered:
        delivered.setdefault(delivery.consumer.partition("/")[0], []).append(delivery)
    for stream, publishes in evidence.publishes.items():
        holder: dict[Seq, str] = {}
        for publish in publishes:
            if publish.outcome is Outcome.OK:
                examined += 1
                first = holder.setdefault(publish.seq, publish.value)
                if publish.seq < 1:
                    findings.append(
                        _format_wrong_ack_violation(publish, "a sequence number", "the acknowledgement had none")
                    )
                elif first != publish.value:
                    actual = f"it got sequence {publish.seq}, which was also given to {first}"
                    findings.append(_format_wrong_ack_violation(publish, "an unused sequence", actual))
        findings += [
            _format_reused_seq_violation(read.effective_by, read, read.seq, holder, f"the read returned {read.value}")
            for read in evidence.reads.get(stream, [])
            if read.seq and holder.setdefault(read.seq, read.value) != read.value
        ]
        findings += [
            _format_reused_seq_violation(
                each.at, describe_delivery(each), each.seq, holder, f"the consumer delivered {each.value}"
            )
            for each in delivered.get(stream, [])
            if holder.setdefault(each.seq, each.value) != each.value
        ]
        for observed in evidence.observed.get(stream, []):
            findings += _find_sequence_conflicts(observed, holder)
    stale, reads = count_stale_reads(evidence)
    note = f"stale reads: {stale} of {reads}" if reads else ""
    return verdict_from_findings("P2", P2, findings, examined=examined, note=note)


def _format_wrong_ack_violation(publish: Publish, expected: str, actual: str) -> Finding:
    return format_violation(publish.effective_by, publish, expected=expected, actual=actual)


def _format_reused_seq_violation(at: Nanos, request: object, seq: Seq, holder: dict[Seq, str], actual: str) -> Finding:
    return format_violation(at, request, expected=f"{holder[seq]}, to which sequence {seq} was assigned", actual=actual)


def check_deduplication(evidence: Evidence) -> Verdict:
    """P6: check that each message ID is stored at most once and is always acknowledged with the same sequence."""
    findings: list[Finding] = []
    examined = 0
    for stream, publishes in evidence.publishes.items():
        groups, window_ns = _group_by_msg_id(publishes), _min_duplicate_window(evidence, stream)
        examined += len(publishes)
        findings += [problem for group in groups for problem in _find_conflicting_acks(group, window_ns)]
        late = {publish.value for group in groups if _msg_id_group_time_span(group) > window_ns for publish in group}
        late |= {publish.value for publish in publishes if _retry_duration(publish) > window_ns}
        once = {publish.value for publish in publishes if publish.message_id} - late
        for observed in evidence.observed.get(stream, []):
            findings += _find_stored_duplicates(observed, once, publishes)
    return verdict_from_findings("P6", P6, findings, examined=examined)


def _min_duplicate_window(evidence: Evidence, stream: str) -> Nanos:
    """Return the shortest time for which a stream remembered message IDs, which is capped by ``max_age``."""
    windows = [min(each.duplicate_window, each.max_age or each.duplicate_window) for each in evidence.all_terms(stream)]
    if not windows:
        return evidence.bounds.dedup_window_ns
    off = _WRONG_NS if evidence.had_wrong_clocks() else _APART_NS
    return max(0, min(windows) - off)


def _collect_confirmed_appends(publishes: list[Publish], observed: list[Observed]) -> list[_Append]:
    """Return the appends that certainly happened, because they were acknowledged or a server holds them."""
    by_key: dict[str, _Append] = {}
    # These appends reuse an expired message ID. Property P6 checks that the ID did not expire too early.
    again: list[_Append] = []
    sources: dict[str, Nanos] = {}
    unsure: list[Publish] = []
    acknowledged = Outcome.OK
    for publish in publishes:
        key = publish.message_id or publish.value
        if publish.outcome is acknowledged:
            append = by_key.get(key)
            if append is None:
                append = by_key[key] = _Append(publish.seq, NEVER, publish.effective_by, publish)
            elif publish.seq != append.seq and not publish.duplicate:
                again.append(_Append(publish.seq, publish.invoked, publish.effective_by, publish))
                continue
            elif publish.effective_by < append.latest:
                append.latest = publish.effective_by
            if not publish.duplicate:
                append.earliest = publish.invoked
            elif publish.attempts > 1:
                sources[key] = min(sources.get(key, NEVER), publish.invoked)
        elif publish.outcome is Outcome.UNKNOWN:
            unsure.append(publish)
            sources[key] = min(sources.get(key, NEVER), publish.invoked)
    for key, invoked in sources.items():
        if key in by_key and by_key[key].earliest == NEVER:
            by_key[key].earliest = invoked
    unknown = {publish.value: publish for publish in unsure if publish.key not in by_key}
    found = {value: seq for node in observed for seq, value in node.messages if value in unknown} if unknown else {}
    late = [_Append(seq, unknown[value].invoked, NEVER, unknown[value]) for value, seq in found.items()]
    return sorted([*by_key.values(), *again, *late], key=attrgetter("seq"))


def _find_reordered_appends(appends: list[_Append]) -> list[Finding]:
    """Return a violation for each append that started after an append with the same or a higher sequence completed."""
    findings: list[Finding] = []
    ended, later = NEVER, None
    for append in reversed(appends):
        if append.latest < ended:
            ended, later = append.latest, append
        if append.earliest > ended and later is not None:
            findings.append(_format_append_order_violation(append, later))
    return findings[::-1]


def _format_append_order_violation(append: _Append, later: _Append) -> Finding:
    if append is later or append.earliest == NEVER:
        expected = "a new sequence because no original could have been stored yet"
        return _format_wrong_ack_violation(append.publish, expected, "it was acknowledged as a duplicate")
    return format_violation(
        append.latest if append.latest < NEVER else append.earliest,
        append.publish,
        expected=f"a sequence above {later.seq} because it was sent after {later.publish}",
        actual=f"it got sequence {append.seq}",
    )


def _find_sequence_conflicts(observed: Observed, holder: dict[Seq, str]) -> list[Finding]:
    """Return violations if a server's log is out of order or conflicts with an acknowledgement or another server."""
    findings: list[Finding] = []
    previous, request = 0, f"final read of {observed.stream} on {observed.server}"
    for seq, value in observed.messages:
        if seq <= previous:
            expected, actual = f"a higher sequence after {previous}", f"sequence {seq} followed out of order"
            findings.append(format_violation(observed.at, request, expected=expected, actual=actual))
        previous = seq
        known = holder.setdefault(seq, value)
        if known != value:
            findings.append(
                _format_reused_seq_violation(observed.at, request, seq, holder, f"{observed.server} held {value} there")
            )
    return findings


def _group_by_msg_id(publishes: list[Publish]) -> list[list[Publish]]:
    """Return the groups of publishes that share a message ID."""
    groups: dict[str, list[Publish]] = {}
    first: dict[str, Publish] = {}
    for publish in publishes:
        if publish.message_id and first.setdefault(publish.message_id, publish) is not publish:
            groups.setdefault(publish.message_id, [first[publish.message_id]]).append(publish)
    return list(groups.values())


def _msg_id_group_time_span(group: list[Publish]) -> Nanos:
    """Return the time span covered by a group of publishes with the same message ID."""
    return max(p.effective_by if p.effective_by < NEVER else p.invoked for p in group) - group[0].invoked


def _retry_duration(publish: Publish) -> Nanos:
    """Return how long the client may have kept retrying a publish."""
    return 0 if publish.attempts == 1 and publish.waited_until < NEVER else publish.waited_until - publish.invoked


def _find_conflicting_acks(group: list[Publish], window_ns: Nanos) -> list[Finding]:
    """Return a violation if publishes with the same message ID got conflicting acks within the duplicate window."""
    acked = [publish for publish in group if publish.outcome is Outcome.OK]
    moved = [
        (acked[0], other)
        for other in acked
        if other.seq != acked[0].seq and _msg_id_group_time_span(group) <= window_ns
    ]
    new = [publish for publish in acked if not publish.duplicate]
    again = [(one, other) for one, other in pairwise(new) if _msg_id_group_time_span([one, other]) <= window_ns]
    for one, other in (moved or again)[:1]:
        expected = f"a duplicate of {one}, which has the same message ID"
        actual = f"it got sequence {other.seq}" if moved else "it was acknowledged as new"
        return [_format_wrong_ack_violation(other, expected, actual)]
    return []


def _find_stored_duplicates(observed: Observed, once: set[str], publishes: list[Publish]) -> list[Finding]:
    """Return a violation for each value in ``once`` that a server holds more than once."""
    if len({value for _, value in observed.messages}) == len(observed.messages):
        return []
    seen: set[str] = set()
    again: dict[str, int] = {}
    for _, value in observed.messages:
        if value in seen:
            again[value] = again.get(value, 1) + 1
        seen.add(value)
    return [
        format_violation(
            observed.at,
            next(publish for publish in publishes if publish.value == value),
            expected="one copy because the message has an ID",
            actual=f"{observed.server} held {times} copies",
        )
        for value, times in again.items()
        if value in once
    ]
