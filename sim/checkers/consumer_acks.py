"""Checkers for consumer acks: C3 (ack floor), C4 (at-least-once delivery) and C6 (confirmed acks are final)."""

from bisect import bisect_right
from collections import Counter
from typing import Final, NamedTuple

from refjs.core.types.units import SECOND, Nanos, Seq
from sim.checkers.delivery_order import earliest_send_times
from sim.checkers.evidence import Evidence, Publish, describe_reported_value
from sim.checkers.expectations import Interest, Removals
from sim.checkers.leadership import election_deadline
from sim.checkers.verdict import Finding, Kind, Verdict, format_violation, seconds, verdict_from_findings
from sim.faults import Ambush, Blow, Kill, PowerFailure, StepDown
from sim.histories.records import Acked, Action, Delivered, Mark, Outcome, Position, Pulled, Unlogged
from sim.plans.actions import Crash
from sim.world.world import NEVER

C3: Final = "the ack floor never decreases and covers only delivered and acknowledged messages"
C4: Final = "every acknowledged publish is eventually delivered, and is redelivered until a client acks it"
C6: Final = "a message whose acknowledgement was confirmed is never redelivered"

STILL_AT_WORK_NS: Final[Nanos] = 3 * SECOND
"""A consumer counts as idle if it has delivered no new message for its ack wait plus ``STILL_AT_WORK_NS``."""


class _Given(NamedTuple):
    """A message that a client has received but not acknowledged."""

    last: Delivered
    heard_at: Nanos
    """The time of the message's latest delivery or latest in-progress ack."""


def check_ack_floors(evidence: Evidence) -> Verdict:
    """C3: check that a server's reported ack floor never decreases and never passes an unacknowledged message."""
    findings: list[Finding] = []
    delivered, acked = _first_delivery_times(evidence), _ack_or_max_deliver_times(evidence)
    stored = {
        consumer: _find_seqs_to_deliver(evidence, consumer)
        for consumer in {floor.consumer: None for floor in evidence.floors}
    }
    for consumer, terms in evidence.consumer_terms().items():
        if terms.ack_policy == "none":  # The floor rises when a delivery is recorded, and a stop can delay the sending.
            delivered[consumer] = dict.fromkeys(delivered.get(consumer, {}), 0)
            acked.pop(consumer, None)
    seen: dict[tuple[str, str], Seq] = {}
    for floor in evidence.floors:
        before = seen.get((floor.consumer, floor.server), 0)
        seen[floor.consumer, floor.server] = max(before, floor.floor)
        request, actual = (
            f"info request for consumer {floor.consumer}",
            describe_reported_value(floor, f"ack floor {floor.floor}"),
        )
        if floor.floor < before:
            expected = f"an ack floor of at least {before} as in an earlier response"
            findings.append(format_violation(floor.at, request, expected=expected, actual=actual))
        covered = stored[floor.consumer]
        news = covered[bisect_right(covered, before) : bisect_right(covered, floor.floor)]
        for state, times in (("delivered", delivered), ("acknowledged", acked)):
            known = times.get(floor.consumer, {}) if state == "delivered" or floor.consumer in times else None
            claimed = [] if known is None else [seq for seq in news if known.get(seq, NEVER) > floor.at]
            if claimed and not _may_have_hit_max_deliver(evidence, floor.consumer, claimed):
                expected = f"a lower ack floor because sequence {claimed[0]} had not been {state}"
                findings.append(format_violation(floor.at, request, expected=expected, actual=actual))
                break
    return verdict_from_findings("C3", C3, findings, examined=len(evidence.floors))


def check_at_least_once(evidence: Evidence) -> Verdict:
    """C4: check that each consumer delivered every required message and that no redelivery is overdue."""
    findings: list[Finding] = []
    examined = 0
    first = _first_delivery_times(evidence)
    for consumer in evidence.consumers:
        if evidence.may_be_gone(consumer) or not _may_have_waiting_client(evidence, consumer):
            continue
        received, interest = first.get(consumer, {}), Interest(evidence, consumer)
        due = _find_publishes_to_deliver(evidence, interest)
        examined += len(due)
        after = _required_delivered_seq(evidence, interest)
        missing = [publish for publish in due if publish.seq not in received and publish.seq <= after]
        if missing and not _may_have_hit_max_deliver(evidence, consumer, [publish.seq for publish in missing]):
            expected, actual = f"a delivery from {consumer}", "the run ended and the message was never delivered"
            findings += [
                format_violation(evidence.ended_at, each, expected=expected, actual=actual) for each in missing
            ]
        findings += _find_missed_redeliveries(evidence, interest, due)
    return verdict_from_findings("C4", C4, findings, examined=examined, kind=Kind.LIVENESS)


def check_no_redelivery_after_ack(evidence: Evidence) -> Verdict:
    """C6: check that a consumer never redelivers a message after the server has confirmed its ack."""
    findings: list[Finding] = []
    acked = {
        (record.consumer, record.seq): record for record in reversed(evidence.confirmed_acks)
    }  # the earliest confirmation wins
    sent = earliest_send_times(evidence) if acked else {}
    inconsistent: list[Finding] = []
    for delivered in evidence.delivered:
        record = acked.get((delivered.consumer, delivered.seq))
        earliest = sent.get((delivered.consumer, delivered.consumer_seq), delivered.at)
        if record is None or earliest <= record.at:
            continue
        ack, expected = _describe_ack(record.client, record.consumer, record.seq, record.at), "no further delivery"
        if delivered.at > record.at:
            findings.append(
                format_violation(delivered.at, ack, expected=expected, actual="the message was redelivered")
            )
        else:  # The delivery arrived before it can have been sent, for example because consumer sequences were reused.
            actual = (
                f"the message arrived with consumer sequence {delivered.consumer_seq}, which other records imply was "
                f"not sent before {seconds(earliest)}"
            )
            inconsistent.append(format_violation(delivered.at, ack, expected=expected, actual=actual))
    findings = findings or inconsistent
    findings += [
        format_violation(
            each.at,
            _describe_ack(each.client, each.consumer, each.seq, each.confirmed),
            expected="a committed log entry",
            actual="the ack was missing from the stream's Raft log",
        )
        for each in evidence.of(Unlogged)
        if not evidence.may_be_gone(each.consumer)  # a consumer that is being deleted need not persist acks
    ]
    return verdict_from_findings("C6", C6, findings, examined=len(acked))


def _describe_ack(client: str, consumer: str, seq: Seq, confirmed: Nanos) -> str:
    return f"ack of sequence {seq} on {consumer} by {client} (confirmed at {seconds(confirmed)})"


def first_ack_times(evidence: Evidence) -> dict[str, dict[Seq, Nanos]]:
    """Return the time at which a client first acknowledged or terminated each message of each consumer."""
    first: dict[str, dict[Seq, Nanos]] = {}
    for record in evidence.of(Acked):
        if record.kind in {"ack", "term"}:
            first.setdefault(record.consumer, {}).setdefault(record.seq, record.at)
    for consumer, terms in evidence.consumer_terms().items():
        if terms.ack_policy == "all" and consumer in first:
            first[consumer] = _add_acks_implied_by_ack_all(first[consumer])
    return first


def _ack_or_max_deliver_times(evidence: Evidence) -> dict[str, dict[Seq, Nanos]]:
    """Return the time at which each sequence of each consumer was acknowledged or reached ``max_deliver``."""
    done = first_ack_times(evidence)
    limits = {consumer: terms.max_deliver for consumer, terms in evidence.consumer_terms().items()}
    for delivered in evidence.delivered:
        if delivered.consumer in done and 0 < limits.get(delivered.consumer, 0) <= delivered.delivery:
            answers = done[delivered.consumer]
            answers[delivered.seq] = min(delivered.at, answers.get(delivered.seq, NEVER))
    return done


def _add_acks_implied_by_ack_all(answers: dict[Seq, Nanos]) -> dict[Seq, Nanos]:
    """Return the ack times including implied acks: under ack policy ``all``, an ack covers all earlier messages."""
    implied: dict[Seq, Nanos] = {}
    earliest = NEVER
    for seq in range(max(answers), 0, -1):
        earliest = min(earliest, answers.get(seq, NEVER))
        implied[seq] = earliest
    return implied


def _find_publishes_to_deliver(evidence: Evidence, interest: Interest) -> list[Publish]:
    """Return the publishes that a consumer must deliver.

    Messages removed by a limit or a request are excluded. On an interest stream, messages published before the consumer
    was created are also excluded.
    """
    stream = _consumer_stream_name(interest.name)
    removals, held, since = Removals(evidence, stream), _stored_seqs(evidence, stream), 0
    if removals.terms.retention == "interest":
        created = [r for r in evidence.asked(Action.CREATE_CONSUMER) if r.record.target == interest.name]
        since = min((request.effective_by for request in created), default=0)
    publishes = evidence.publishes.get(stream, [])
    # A publish that is acknowledged as a duplicate refers to an earlier publish of the same value.
    early = {publish.value for publish in publishes if publish.invoked < since}
    return [
        publish
        for publish in publishes
        if publish.outcome is Outcome.OK and interest.must_deliver(publish)
        if publish.seq in held or not (removals.any or publish.value in early)
    ]


def _find_unacked_messages(evidence: Evidence, interest: Interest) -> dict[Seq, _Given]:
    """Return the messages that clients received but did not acknowledge, according to the recorded acks."""
    answers = first_ack_times(evidence).get(interest.name)
    if answers is None or interest.terms.ack_policy != "explicit":
        return {}
    last = {d.seq: d for d in evidence.delivered if d.consumer == interest.name and d.seq not in answers}
    at_work = {a.seq: a.at for a in evidence.of(Acked) if a.consumer == interest.name and a.kind == "progress"}
    return {seq: _Given(delivered, max(delivered.at, at_work.get(seq, 0))) for seq, delivered in last.items()}


def _find_missed_redeliveries(evidence: Evidence, interest: Interest, due: list[Publish]) -> list[Finding]:
    """Return a violation for each unacknowledged message that was not redelivered long after its ack wait expired."""
    given, led = _find_unacked_messages(evidence, interest), election_deadline(evidence)
    limit, bound = evidence.ended_at - interest.terms.longest_wait(), evidence.bounds.leader_ns
    overdue = {seq: each.last for seq, each in given.items() if max(each.heard_at + bound, led) < limit}
    # Only a crash excuses the very last deliveries. Otherwise, a server could count them and send nothing.
    crashes = [each.at for each in evidence.marks if each.mark in (Mark.KILLED, Mark.POWER_FAILED)]
    is_cut_short = any(each.at < at for each in overdue.values() for at in crashes)
    counts = [each.deliveries for each in evidence.of(Position) if each.consumer == interest.name and is_cut_short]
    over = seqs_possibly_at_max_deliver(evidence, interest, overdue, max(counts, default=0))
    over |= _find_queued_redeliveries(evidence, interest, overdue)
    return [
        format_violation(
            evidence.ended_at,
            publish,
            expected=f"{interest.name} to repeat its unacknowledged delivery from {seconds(overdue[publish.seq].at)}",
            actual="the run ended and the message was never delivered again",
        )
        for publish in due
        if publish.seq in overdue and publish.seq not in over
    ]


def _find_queued_redeliveries(evidence: Evidence, interest: Interest, overdue: dict[Seq, Delivered]) -> set[Seq]:
    """Return the overdue sequences that were still queued behind earlier redeliveries when the run ended."""
    previous: dict[Seq, Delivered] = {}
    turn = NEVER
    for each in evidence.delivered:
        if each.consumer == interest.name:
            if each.seq in previous and each.at >= evidence.ended_at - STILL_AT_WORK_NS:
                turn = previous[each.seq].consumer_seq
            previous[each.seq] = each
    return {seq for seq, last in overdue.items() if last.consumer_seq > turn}


def seqs_possibly_at_max_deliver(
    evidence: Evidence, interest: Interest, last: dict[Seq, Delivered], made: int = 0
) -> set[Seq]:
    """Return the sequences that may have reached ``max_deliver`` through deliveries that no client received.

    Such a delivery leaves a gap before a later one, or before ``made``, the number that the consumer has counted.
    """
    most = interest.terms.max_deliver
    if most <= 0:
        return set()
    seen = {each.consumer_seq for each in evidence.delivered if each.consumer == interest.name}
    unseen = [number for number in range(1, max([made + 1, *seen])) if number not in seen]
    over: set[Seq] = set()
    for delivered in sorted(last.values(), key=_delivery_consumer_seq, reverse=True):
        left = max(0, most - delivered.delivery)
        if len(unseen) - bisect_right(unseen, delivered.consumer_seq) >= left:
            del unseen[len(unseen) - left :]
            over.add(delivered.seq)
    return over


def _may_have_hit_max_deliver(evidence: Evidence, consumer: str, missing: list[Seq]) -> bool:
    """Return whether the missing messages may have reached ``max_deliver`` with every delivery lost in transit.

    A lost delivery shows up as a gap in the consumer sequences only if a client received a later delivery. A server
    that stops is no excuse (CON-DLV-011).
    """
    terms = evidence.consumer_terms().get(consumer)
    if terms is None or terms.max_deliver <= 0 or _has_only_stops(evidence):
        return False
    seen = {each.consumer_seq: each.seq for each in evidence.delivered if each.consumer == consumer}
    last = max(seen.values(), default=0)
    return len({seq for seq in missing if seq < last}) <= max(seen, default=0) - len(seen)


def _has_only_stops(evidence: Evidence) -> bool:
    """Return whether the plan only stops servers, and every client reads all that is sent to it."""
    plan = evidence.plan
    if plan is None or plan.setup is None or not (plan.setup.routes_end or plan.setup.servers == 1):
        return False
    return not any(isinstance(each, Crash) for each in plan.clients or ()) and all(
        isinstance(each, Kill | PowerFailure | StepDown)
        or (isinstance(each, Ambush) and each.blow not in (Blow.PARTITION, Blow.PAUSE))
        for each in plan.faults
    )


def _may_have_waiting_client(evidence: Evidence, consumer: str) -> bool:
    """Return whether a client may still be waiting for messages from the consumer.

    A client that received the full batch for its last pull request is still busy processing the batch. In a priority
    group with the overflow policy, a backup client receives messages only if the consumer's backlog exceeds the
    client's threshold.
    """
    pulls = {pull.client: pull for pull in evidence.of(Pulled) if pull.consumer == consumer}
    received = [*evidence.delivered, *evidence.repeated]
    counts = Counter([(each.client, each.pull) for each in received if each.consumer == consumer])
    waiting = [counts[client, pull.pull] < pull.batch for client, pull in pulls.items()]
    terms = evidence.consumer_terms().get(consumer)
    return all(waiting) or (any(waiting) and (terms is None or terms.priority_policy != "overflow"))


def _required_delivered_seq(evidence: Evidence, interest: Interest) -> Seq:
    """Return the highest sequence that a consumer must have delivered.

    If a consumer is still delivering new messages or has reached ``max_ack_pending``, only the messages up to its
    latest delivery are required.
    """
    given = [delivered for delivered in evidence.delivered if delivered.consumer == interest.name]
    since = evidence.ended_at - interest.terms.longest_wait() - STILL_AT_WORK_NS
    is_slow = max((delivered.at for delivered in given if delivered.delivery == 1), default=-1) >= max(0, since)
    return max(delivered.seq for delivered in given) if is_slow or _is_at_max_ack_pending(evidence, interest) else NEVER


def _is_at_max_ack_pending(evidence: Evidence, interest: Interest) -> bool:
    """Return whether a consumer has reached ``max_ack_pending`` and therefore cannot deliver new messages."""
    terms, held = interest.terms, _stored_seqs(evidence, _consumer_stream_name(interest.name))
    over = evidence.ended_at - terms.longest_wait() - STILL_AT_WORK_NS
    awaited = [
        seq
        for seq, given in _find_unacked_messages(evidence, interest).items()
        if (seq in held or not held) and (given.heard_at >= over or not 0 < terms.max_deliver <= given.last.delivery)
    ]
    return 0 < terms.max_ack_pending <= len(awaited)


def _stored_seqs(evidence: Evidence, stream: str) -> set[Seq]:
    """Return the sequences of a stream that at least one server holds at the end of the run."""
    return {seq for node in evidence.observed.get(stream, []) for seq, _ in node.messages}


def _consumer_stream_name(consumer: str) -> str:
    """Return the stream name from a name of the form ``stream/consumer``."""
    return consumer.partition("/")[0]


def _find_seqs_to_deliver(evidence: Evidence, consumer: str) -> list[Seq]:
    """Return the sorted sequences that the consumer must deliver and that at least one server holds."""
    stream, interest = _consumer_stream_name(consumer), Interest(evidence, consumer)
    held = _stored_seqs(evidence, stream)
    if interest.terms.filter_subject or interest.terms.deliver_policy != "all":
        publishes = evidence.publishes.get(stream, [])
        held &= {
            publish.seq for publish in publishes if publish.outcome is Outcome.OK and interest.must_deliver(publish)
        }
    return sorted(held)


def _first_delivery_times(evidence: Evidence) -> dict[str, dict[Seq, Nanos]]:
    """Return the time at which each consumer first delivered each sequence.

    Under ack policy ``all``, the ack of a later message counts as evidence of delivery.
    """
    first: dict[str, dict[Seq, Nanos]] = {}
    for record in evidence.delivered:
        first.setdefault(record.consumer, {}).setdefault(record.seq, record.at)
    for consumer, terms in evidence.consumer_terms().items():
        if terms.ack_policy == "all" and consumer in first:
            for seq, at in first_ack_times(evidence).get(consumer, {}).items():
                first[consumer][seq] = min(at, first[consumer].get(seq, NEVER))
    return first


def _delivery_consumer_seq(delivered: Delivered) -> Seq:
    return delivered.consumer_seq
