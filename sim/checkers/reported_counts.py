"""Checkers for values reported to clients: P13 (timestamps), P14 (stream counts) and C10 (consumer counts).

A reported message count is correct if it lies between the lowest and highest values that the true count could have had
during the client's request. If no operations are in flight, a reported count has exactly one correct value.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from typing import Final, NamedTuple, TypeAlias, final

from refjs.core.types.units import MILLISECOND, Nanos, Seq
from refjs.support.wording import format_count
from sim.checkers.delivery_order import deliveries_by_consumer
from sim.checkers.evidence import (
    CREATIONS,
    DELETIONS,
    Evidence,
    describe_delivery,
    describe_info_request,
    describe_reported_value,
)
from sim.checkers.expectations import Interest, Removals
from sim.checkers.leadership import had_stale_leader
from sim.checkers.origins import mirror_and_source_origins
from sim.checkers.stream_limits import Confirmed
from sim.checkers.verdict import Finding, Verdict, format_violation, seconds, verdict_from_findings
from sim.histories.records import (
    Acked,
    ConsumerInfoSeen,
    ConsumerTerms,
    Delivered,
    Mark,
    Outcome,
    Pulled,
    StreamInfoSeen,
)
from sim.world.world import NEVER

P13: Final = "message timestamps never decrease along a stream, and a message's timestamp never changes"
P14: Final = "the message counts that servers report for a stream are correct"
C10: Final = "the pending message counts that servers report for a consumer are correct"

_CLOCK_FAULTS_SHOWN: Final = 3
_FULL: Final = "maximum messages exceeded"
"""The error text for a publish that is rejected because the stream has reached ``max_msgs``."""

Range: TypeAlias = tuple[int, int]
"""The lower and upper bounds on a number of messages."""


def check_timestamp_order(evidence: Evidence) -> Verdict:
    """P13: check that message timestamps never decrease in stream order, across the deliveries of all consumers."""
    findings: list[Finding] = []
    stored: dict[str, dict[Seq, Delivered]] = {}
    for delivered in evidence.delivered:
        if not delivered.stored:
            continue
        stream = delivered.consumer.partition("/")[0]
        first = stored.setdefault(stream, {}).setdefault(delivered.seq, delivered)
        if first.stored != delivered.stored and first.value == delivered.value:
            findings.append(
                _format_timestamp_violation(evidence, delivered, f"the same timestamp as at {seconds(first.at)}", first)
            )
    for messages in stored.values():
        before: Delivered | None = None
        for _, delivered in sorted(messages.items()):
            if before is not None and delivered.stored < before.stored:
                expected = f"a timestamp no earlier than that of {before.value} at sequence {before.seq}"
                findings.append(_format_timestamp_violation(evidence, delivered, expected, before))
            before = delivered
    return verdict_from_findings("P13", P13, findings, examined=sum(map(len, stored.values())))


def _format_timestamp_violation(evidence: Evidence, delivered: Delivered, expected: str, other: Delivered) -> Finding:
    """Return a violation for a timestamp that conflicts with that of ``other``, and name the run's clock faults."""
    gap = delivered.stored - other.stored
    actual = f"its timestamp was {abs(gap) / MILLISECOND:,.3f} ms {'later' if gap > 0 else 'earlier'}"
    actual += _describe_clock_faults(evidence, delivered.at)
    expected += f" ({seconds(other.stored)})"
    return format_violation(delivered.at, describe_delivery(delivered), expected=expected, actual=actual)


def _describe_clock_faults(evidence: Evidence, at: Nanos) -> str:
    """Return a clause that names the clock faults closest to the time ``at``, or an empty string if there were none."""
    faults = [mark for mark in evidence.clock_faults() if mark.mark is Mark.STRUCK]
    nearest = sorted(faults, key=lambda mark: abs(mark.at - at))[:_CLOCK_FAULTS_SHOWN]
    named = [f"{mark.server}'s {mark.detail} at {seconds(mark.at)}" for mark in faults if mark in nearest]
    named += ["..."] if len(faults) > len(named) else []
    return f"; the run had {format_count(len(faults), 'clock fault')} ({', '.join(named)})" if faults else ""


def check_stream_counts(evidence: Evidence) -> Verdict:
    """P14: check that a stream's reported counts are consistent and match the recorded publishes and removals."""
    findings: list[Finding] = []
    all_reports = evidence.of(StreamInfoSeen)
    contents: dict[str, _Content] = {}
    for reports in all_reports:
        span = reports.last_seq - reports.first_seq + 1
        if reports.messages + reports.deleted != span and reports.last_seq:
            actual = f"{format_count(reports.messages, 'message')} and {format_count(reports.deleted, 'gap')}"
            findings.append(_format_wrong_info_violation(reports, f"messages and gaps to add up to {span}", actual))
        if reports.messages and reports.first_stored > reports.last_stored:
            actual = f"{seconds(reports.first_stored)} for the first and {seconds(reports.last_stored)} for the last"
            expected = "a first message that is no newer than the last"
            findings.append(
                _format_wrong_info_violation(reports, expected, actual + _describe_clock_faults(evidence, reports.at))
            )
        if reports.stream not in contents:
            contents[reports.stream] = _Content(evidence, reports.stream)
        content, since = (
            contents[reports.stream],
            _required_freshness_time(evidence, reports.stream, reports.server, reports.since, reports.at),
        )
        if _describes_deleted_stream(evidence, reports):
            continue
        least, most = content.message_count_bounds(0, 0, since, reports.at)
        if not least <= reports.messages <= most:
            findings.append(
                _format_wrong_info_violation(
                    reports, f"a message count of {_format_range(least, most)}", reports.messages
                )
            )
    refused = [
        (stream, publish)
        for stream, publishes in evidence.publishes.items()
        for publish in publishes
        if publish.outcome is Outcome.FAIL and _FULL in publish.error
    ]
    for stream, publish in refused:
        if stream not in contents:
            contents[stream] = _Content(evidence, stream)
        fewest = min([each.max_msgs for each in evidence.all_terms(stream) if each.max_msgs > 0], default=0)
        most = contents[stream].message_count_bounds(0, 0, publish.invoked, publish.ended)[1]
        if most < fewest:
            expected = f"success because {stream} had at most {format_count(most, 'message')}"
            actual = f"it was rejected for exceeding max_msgs of {fewest}"
            findings.append(format_violation(publish.ended, publish, expected=expected, actual=actual))
    return verdict_from_findings("P14", P14, findings, examined=len(all_reports) + len(refused))


def check_pending_counts(evidence: Evidence) -> Verdict:
    """C10: check the pending message count in each delivery and in each consumer info response."""
    findings: list[Finding] = []
    examined = 0
    terms = evidence.consumer_terms()
    pulled = {(pull.client, pull.pull): pull.at for pull in evidence.of(Pulled)}
    asked: dict[str, list[ConsumerInfoSeen]] = {}
    for reports in evidence.of(ConsumerInfoSeen):
        asked.setdefault(reports.consumer, []).append(reports)
    deliveries = deliveries_by_consumer(evidence)
    for consumer in dict.fromkeys([*deliveries, *asked]):
        numbered = [each for each in deliveries.get(consumer, []) if each.pending is not None]
        if terms.get(consumer, ConsumerTerms()).deliver_policy == "last_per_subject" or evidence.may_be_gone(consumer):
            # The records of a deleted stream were dropped, so the counts in its late deliveries cannot be checked.
            continue
        examined += len(numbered) + len(asked.get(consumer, []))
        if not numbered and consumer not in asked:
            continue
        content = _Content(evidence, consumer.partition("/")[0], Interest(evidence, consumer))
        for delivered, low, high in _bound_stream_positions(numbered):
            least, most = content.message_count_bounds(
                low, high, pulled.get((delivered.client, delivered.pull), 0), delivered.at
            )
            if delivered.pending is not None and not least <= delivered.pending <= most:
                expected, actual = (
                    f"num_pending {_format_range(least, most)}",
                    f"it had num_pending {delivered.pending}",
                )
                findings.append(
                    format_violation(delivered.at, describe_delivery(delivered), expected=expected, actual=actual)
                )
        for reports in asked.get(consumer, []):
            findings += _check_consumer_info(evidence, content, reports)
    return verdict_from_findings("C10", C10, findings, examined=examined)


def _check_consumer_info(evidence: Evidence, content: _Content, reports: ConsumerInfoSeen) -> list[Finding]:
    """Return a violation for each incorrect value in a consumer info response."""
    stream = reports.consumer.partition("/")[0]
    since = _required_freshness_time(evidence, stream, reports.server, reports.since, reports.at)
    least, most = content.message_count_bounds(reports.delivered, reports.delivered, since, reports.at)
    findings: list[Finding] = []
    if not least <= reports.pending <= most:
        findings.append(
            _format_wrong_info_violation(reports, f"num_pending {_format_range(least, most)}", reports.pending)
        )
    if reports.floor > reports.delivered:
        expected = f"an ack floor no higher than the last delivered sequence {reports.delivered}"
        findings.append(_format_wrong_info_violation(reports, expected, f"ack floor {reports.floor}"))
    return findings


@final
class _Stored(NamedTuple):
    """A stored message, with the interval in which it was appended and the time by which it was certainly removed."""

    seq: Seq
    invoked: Nanos
    completed: Nanos
    gone: Nanos
    stays: bool
    """Whether the message was certainly still stored until the time ``gone``."""


@final
class _Content:
    """The messages of a stream, or only the messages that match a consumer, sorted by sequence."""

    def __init__(self, evidence: Evidence, stream: str, interest: Interest | None = None) -> None:
        removals, confirmed = Removals(evidence, stream), Confirmed()
        for request in evidence.removals(stream):
            if request.outcome is Outcome.OK:
                confirmed.add_removal_request(request)
        held = {value: seq for node in evidence.observed.get(stream, []) for seq, value in node.messages}
        kept = {seq for node in evidence.observed.get(stream, []) for seq, _ in node.messages}
        terms = evidence.stream_terms(stream)
        forgets = terms is not None and terms.retention != "limits"
        answered = (
            {each.seq for each in evidence.of(Acked) if each.consumer.startswith(f"{stream}/")} if forgets else {}
        )
        done: dict[Seq, Nanos] = {}
        # A message also waits for the acks of mirrors and sources, whose times are not recorded. W1 checks those.
        if (
            terms is not None
            and terms.retention == "workqueue"
            and all(o.name != stream for o in mirror_and_source_origins(evidence))
        ):
            done = {
                each.seq: each.at
                for each in reversed(evidence.confirmed_acks)
                if each.consumer.startswith(f"{stream}/")
            }
        found: dict[Seq, _Stored] = {}
        known: set[str] = set()
        sent = Counter([publish.value for publish in evidence.publishes.get(stream, [])])
        for publish in evidence.publishes.get(stream, []):
            seq = publish.seq or (held.get(publish.value, 0) if sent[publish.value] == 1 else 0)
            if (
                not seq
                or (publish.outcome is Outcome.FAIL)
                or not (interest is None or interest.matches_filter(publish))
            ):
                continue
            removal = confirmed.find_removal_of(publish) if publish.outcome is Outcome.OK else None
            gone = min(NEVER if removal is None else removal.completed, done.get(seq, NEVER))
            stays = seq in kept or not (removals.any or (forgets and interest is None))
            stays = stays and not (forgets and seq in answered)
            completed = publish.completed if publish.outcome is Outcome.OK else NEVER
            known.add(publish.value)
            if seq not in found:  # Skip duplicates. A message resent after the duplicate window gets a new sequence.
                found[seq] = _Stored(seq, publish.invoked, completed, gone, stays)
        self._stored = sorted(found.values())
        self._seqs = [each.seq for each in self._stored]
        self._earliest = [NEVER] * (len(self._stored) + 1)
        """For each index, the earliest publish time among the messages at or after that index."""
        for index in range(len(self._stored) - 1, -1, -1):
            self._earliest[index] = min(self._earliest[index + 1], self._stored[index].invoked)
        self._unknown = [
            publish.invoked
            for publish in evidence.publishes.get(stream, [])
            if publish.outcome is Outcome.UNKNOWN and (sent[publish.value] > 1 or publish.value not in known)
        ]
        """The invocation times of publishes that may have been stored and later removed."""
        self._unknown += [  # if retries outlast the duplicate window, every attempt may be stored
            publish.invoked
            for publish in evidence.publishes.get(stream, [])
            if publish.outcome is Outcome.OK and not publish.duplicate
            for _ in range(1, publish.attempts)
        ]

    def message_count_bounds(self, low: Seq, high: Seq, since: Nanos, until: Nanos) -> Range:
        """Return bounds on the number of messages after a sequence, at some time from ``since`` to ``until``.

        The sequence after which messages are counted is only known to lie between ``low`` and ``high``.
        """
        least = most = 0
        index = bisect_right(self._seqs, low)
        while self._earliest[index] <= until:
            each = self._stored[index]
            most += each.invoked <= until and each.gone >= since
            least += each.seq > high and each.completed < since and each.stays
            index += 1
        return least, most + sum(invoked <= until for invoked in self._unknown)


def _bound_stream_positions(deliveries: list[Delivered]) -> list[tuple[Delivered, Seq, Seq]]:
    """Return each delivery with lower and upper bounds on the consumer's stream position at that delivery."""
    following: list[Seq] = []
    first = NEVER
    for delivered in reversed(deliveries):
        following.append(first)
        first = min(first, delivered.seq) if delivered.delivery == 1 else first
    positions: list[tuple[Delivered, Seq, Seq]] = []
    highest = 0
    for delivered, after in zip(deliveries, reversed(following), strict=True):
        if delivered.delivery == 1:
            highest = delivered.seq
        # If a consumer's stream position moves backwards, the checker for property C1 reports the violation.
        ends = highest, highest if delivered.delivery == 1 else after - 1
        positions.append((delivered, min(ends), max(ends)))
    return positions


def _describes_deleted_stream(evidence: Evidence, report: StreamInfoSeen) -> bool:
    """Return whether the stream was deleted and not created again, so that the evidence lacks its publishes.

    A leader that is cut off from the others does not learn of the deletion, and still answers (CLU-RD-002).
    """
    requests = [each for each in evidence.asked(*CREATIONS, *DELETIONS) if each.record.target == report.stream]
    deletions = [each.invoked for each in requests if each.record.action in DELETIONS and each.outcome is Outcome.OK]
    creations = [each for each in requests if each.record.action in CREATIONS and each.invoked < report.at]
    return bool(deletions) and all(each.completed < max(deletions) for each in creations)


def _required_freshness_time(evidence: Evidence, stream: str, server: str, since: Nanos, until: Nanos) -> Nanos:
    """Return the time at which a response must have been up to date, or 0 for a possibly stale server (CLU-RD-002)."""
    return since if server and not had_stale_leader(evidence, stream, since, until) else 0


def _format_wrong_info_violation(info: StreamInfoSeen | ConsumerInfoSeen, expected: str, value: object) -> Finding:
    return format_violation(
        info.at, describe_info_request(info), expected=expected, actual=describe_reported_value(info, value)
    )


def _format_range(least: int, most: int) -> str:
    return f"{least}" if least == most else f"{least} to {most}"
