"""Checkers for delivery order: C1 (stream order), C2 (counts) and C7 (ordered consumers).

The checkers merge the deliveries seen by several workers by sorting on the consumer sequence. If consumer sequences
were not recorded, the deliveries stay in time order.
"""

from bisect import bisect_left, bisect_right
from typing import Final

from refjs.core.types.units import Nanos, Seq
from sim.checkers.evidence import Evidence, describe_delivery
from sim.checkers.expectations import Interest
from sim.checkers.verdict import Finding, Verdict, format_violation, seconds, verdict_from_findings
from sim.histories.records import Acked, Delivered

C1: Final = "first deliveries follow stream order"
C2: Final = "each delivery has the next consumer sequence, and delivery counts are exact"
C7: Final = "an ordered consumer receives the stream in order, with no gaps or duplicates"


def check_first_delivery_order(evidence: Evidence) -> Verdict:
    """C1: check that a consumer's first deliveries have increasing stream sequences.

    If two first deliveries have adjacent consumer sequences, the consumer must not have skipped a message between them.
    A skipped message counts only if it matches the consumer's filter and is still stored at the end of the run.
    """
    findings: list[Finding] = []
    examined = 0
    terms = evidence.consumer_terms()
    for consumer, deliveries in deliveries_by_consumer(evidence).items():
        is_whole = consumer in terms and terms[consumer].deliver_policy != "last_per_subject"
        there = _find_seqs_to_deliver(evidence, consumer) if is_whole else []
        highest: Delivered | None = None
        for delivered in deliveries:
            if delivered.delivery == 1:
                examined += 1
                if highest is not None and delivered.seq < highest.seq:
                    findings.append(_format_out_of_order_violation(delivered, highest))
                    continue
                if highest is not None and 0 < highest.consumer_seq == delivered.consumer_seq - 1:
                    findings += [
                        _format_skipped_seq_violation(delivered, seq)
                        for seq in _seqs_between_deliveries(there, highest, delivered)[:1]
                    ]
                highest = delivered
    return verdict_from_findings("C1", C1, findings, examined=examined)


def check_delivery_counts(evidence: Evidence) -> Verdict:
    """C2: check that no consumer sequence is reused and that each delivery increments the message's delivery count.

    A delivery that is lost in transit leaves a gap in the consumer sequences that clients see. A message's delivery
    count may skip values, but no more values than the number of consumer sequences that clients missed.
    """
    findings: list[Finding] = []
    examined = 0
    for deliveries in deliveries_by_consumer(evidence).values():
        previous = 0
        unseen = 0
        last: dict[Seq, tuple[Delivered, int]] = {}
        for delivered in deliveries:
            if not delivered.consumer_seq:
                continue
            examined += 1
            unseen += max(0, delivered.consumer_seq - previous - 1)
            if delivered.consumer_seq == previous:
                findings.append(
                    _format_delivery_violation(
                        delivered, f"a consumer sequence above {previous}", f"{previous} was reused"
                    )
                )
            previous = delivered.consumer_seq
            earlier, missed = last.get(delivered.seq, (None, 0))
            last[delivered.seq] = delivered, unseen
            skipped = delivered.delivery - (earlier.delivery if earlier else 0) - 1
            if not 0 <= skipped <= unseen - missed:
                before = f"after {_describe_delivery(earlier)}" if earlier else "with no earlier delivery"
                least = delivered.delivery - skipped
                most = f" to {least + unseen - missed}" if unseen > missed else ""
                actual = f"the delivery count was {delivered.delivery}"
                findings.append(_format_delivery_violation(delivered, f"delivery count {least}{most} {before}", actual))
    return verdict_from_findings("C2", C2, findings, examined=examined)


def check_ordered_consumers(evidence: Evidence) -> Verdict:
    """C7: check that an ordered consumer receives each stored message exactly once and in order, from its start."""
    findings: list[Finding] = []
    examined = 0
    terms = evidence.consumer_terms()
    for consumer, deliveries in deliveries_by_consumer(evidence).items():
        if consumer not in terms or not terms[consumer].ordered:
            continue
        there = _find_seqs_to_deliver(evidence, consumer)
        before: Delivered | None = None
        for delivered in sorted(deliveries, key=_delivery_time):
            examined += 1
            if before is not None and delivered.seq <= before.seq:
                findings.append(_format_out_of_order_violation(delivered, before))
                continue
            if before is not None:
                findings += [
                    _format_skipped_seq_violation(delivered, seq)
                    for seq in _seqs_between_deliveries(there, before, delivered)[:1]
                ]
            before = delivered
    return verdict_from_findings("C7", C7, findings, examined=examined)


def deliveries_by_consumer(evidence: Evidence) -> dict[str, list[Delivered]]:
    """Return the deliveries of each consumer, sorted by consumer sequence."""
    found: dict[str, list[Delivered]] = {}
    for delivered in evidence.delivered:
        found.setdefault(delivered.consumer, []).append(delivered)
    for deliveries in found.values():
        deliveries.sort(key=_delivery_consumer_seq)
    return found


def earliest_send_times(evidence: Evidence) -> dict[tuple[str, Seq], Nanos]:
    """Return a lower bound on the send time of each delivery, keyed by consumer and consumer sequence.

    A delivery can reach the client much later than the server sent it. A delivery is sent after all earlier deliveries
    and after its message was published. If the server clocks are correct, an unacknowledged message is redelivered only
    after its ack wait has expired. An earlier arrival refutes that: nats-server redelivers at once if it could not send
    a message, for example while a leaf node reconnects.
    """
    terms, naks = evidence.consumer_terms(), {acked.consumer for acked in evidence.of(Acked) if acked.kind == "nak"}
    exact = not evidence.had_wrong_clocks()
    published: dict[tuple[str, str], Nanos] = {}
    for stream, publishes in evidence.publishes.items():
        for publish in publishes:
            published.setdefault((stream, publish.value), publish.invoked)
    times: dict[tuple[str, Seq], Nanos] = {}
    for consumer, deliveries in deliveries_by_consumer(evidence).items():
        stream, latest = consumer.partition("/")[0], 0
        wait = terms[consumer].ack_wait if exact and consumer in terms and consumer not in naks else 0
        for delivered in deliveries:
            if delivered.consumer_seq:
                since = published.get((stream, delivered.value), 0)
                due = since + max(0, (delivered.delivery - 1) * wait - evidence.bounds.clock_ns)
                latest = max(latest, due if due <= delivered.at else since)
                times[consumer, delivered.consumer_seq] = latest
    return times


def _find_seqs_to_deliver(evidence: Evidence, consumer: str) -> list[Seq]:
    """Return the sequences that a consumer must deliver and that at least one server holds at the end of the run."""
    interest, stream = Interest(evidence, consumer), consumer.partition("/")[0]
    matching = {p.value for p in evidence.publishes.get(stream, []) if interest.must_deliver(p)}
    return sorted({s for node in evidence.observed.get(stream, []) for s, v in node.messages if v in matching})


def _seqs_between_deliveries(there: list[Seq], one: Delivered, other: Delivered) -> list[Seq]:
    return there[bisect_right(there, one.seq) : bisect_left(there, other.seq)]


def _format_delivery_violation(delivered: Delivered, expected: str, actual: str) -> Finding:
    return format_violation(delivered.at, describe_delivery(delivered), expected=expected, actual=actual)


def _format_out_of_order_violation(delivered: Delivered, before: Delivered) -> Finding:
    return _format_delivery_violation(
        delivered, f"a higher sequence after {_describe_delivery(before)}", f"sequence {delivered.seq} arrived"
    )


def _format_skipped_seq_violation(delivered: Delivered, seq: Seq) -> Finding:
    return _format_delivery_violation(
        delivered, f"the stored sequence {seq} first", f"the consumer had skipped sequence {seq}"
    )


def _describe_delivery(delivered: Delivered) -> str:
    return f"{delivered.value} (sequence {delivered.seq}, delivery {delivered.delivery}, at {seconds(delivered.at)})"


def _delivery_consumer_seq(delivered: Delivered) -> Seq:
    return delivered.consumer_seq


def _delivery_time(delivered: Delivered) -> Nanos:
    return delivered.at
