"""Judges of what consumers settled: C3 (the ack floor), C4 (at least once), C6 (double acks are final)."""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from typing import Final, NamedTuple

from refjs.types.units import SECOND, Nanos, Seq
from sim.checkers.delivery_order import sent_after
from sim.checkers.evidence import Evidence, Publish
from sim.checkers.expectations import Interest, Removals
from sim.checkers.leadership import leader_due
from sim.checkers.verdict import Kind, Verdict, conclude, seconds
from sim.histories.records import Acked, Action, Delivered, Outcome, Pulled, Unlogged
from sim.world.world import NEVER

C3: Final = "the ack floor never decreases and covers only delivered and acknowledged messages"
C4: Final = "every acknowledged publish is eventually delivered, and is redelivered until a client acks it"
C6: Final = "a message whose acknowledgement was confirmed is never redelivered"

STILL_AT_WORK_NS: Final[Nanos] = 3 * SECOND
"""A consumer that was given something new so long ago, and an ack wait, has no other work left."""


class _Given(NamedTuple):
    """A message that a client has been given, and not answered."""

    last: Delivered
    heard_at: Nanos
    """When it was last delivered, or a client last told that it is at work on it."""


def floors_monotone(evidence: Evidence) -> Verdict:
    """C3: as each server reports it, a consumer's ack floor only grows, and never past an unsettled message."""
    findings: list[str] = []
    delivered, acked = _first_deliveries(evidence), _done_with(evidence)
    stored = {consumer: _due(evidence, consumer) for consumer in {floor.consumer: None for floor in evidence.floors}}
    seen: dict[tuple[str, str], Seq] = {}
    for floor in evidence.floors:
        before = seen.get((floor.consumer, floor.server), 0)
        seen[floor.consumer, floor.server] = max(before, floor.floor)
        reported = f"{floor.server} reported ack floor {floor.floor} of {floor.consumer} at {seconds(floor.at)}"
        if floor.floor < before:
            findings.append(f"{reported}, but had already reported {before}")
        covered = stored[floor.consumer]
        news = covered[bisect_right(covered, before) : bisect_right(covered, floor.floor)]
        for state, times in (("delivered", delivered), ("acknowledged", acked)):
            known = times.get(floor.consumer, {}) if state == "delivered" or floor.consumer in times else None
            claimed = [] if known is None else [seq for seq in news if known.get(seq, NEVER) > floor.at]
            if claimed and not _may_be_given_up(evidence, floor.consumer, claimed):
                findings.append(f"{reported}, but sequence {claimed[0]} had not been {state}")
                break
    return conclude("C3", C3, findings, examined=len(evidence.floors))


def at_least_once(evidence: Evidence) -> Verdict:
    """C4: each consumer has received every message that it must be given, and no redelivery is awaited."""
    findings: list[str] = []
    examined = 0
    first = _first_deliveries(evidence)
    for consumer in evidence.consumers:
        if evidence.may_be_gone(consumer) or not _is_asked(evidence, consumer):
            continue
        received, interest = first.get(consumer, {}), Interest(evidence, consumer)
        due = _owed(evidence, interest)
        examined += len(due)
        after = _expected_progress(evidence, interest)
        missing = [publish for publish in due if publish.seq not in received and publish.seq <= after]
        if missing and not _may_be_given_up(evidence, consumer, [publish.seq for publish in missing]):
            findings += [f"{publish} was never delivered to {consumer}" for publish in missing]
        findings += _abandoned(evidence, interest, due)
    return conclude("C4", C4, findings, examined=examined, kind=Kind.LIVENESS)


def double_acks_final(evidence: Evidence) -> Verdict:
    """C6: after the server confirmed an acknowledgement, the message does not come again on that consumer."""
    findings: list[str] = []
    acked = {
        (record.consumer, record.seq): record for record in reversed(evidence.confirmed_acks)
    }  # the first one counts
    sent = sent_after(evidence) if acked else {}
    for delivered in evidence.delivered:
        record = acked.get((delivered.consumer, delivered.seq))
        if record is not None and sent.get((delivered.consumer, delivered.consumer_seq), delivered.at) > record.at:
            findings.append(
                f"the ack of sequence {delivered.seq} on {delivered.consumer} was confirmed at {seconds(record.at)}, "
                f"but the message was redelivered at {seconds(delivered.at)}"
            )
    findings += [
        f"the ack of sequence {each.seq} on {each.consumer} was confirmed at {seconds(each.confirmed)}, "
        "but is missing from the stream's Raft log"
        for each in evidence.of(Unlogged)
        if not evidence.may_be_gone(each.consumer)  # nothing is kept of one that is being deleted
    ]
    return conclude("C6", C6, findings, examined=len(acked))


def first_answers(evidence: Evidence) -> dict[str, dict[Seq, Nanos]]:
    """Return when a client first was done with each sequence of each consumer, as far as answers were recorded."""
    first: dict[str, dict[Seq, Nanos]] = {}
    for record in evidence.of(Acked):
        if record.kind in {"ack", "term"}:
            first.setdefault(record.consumer, {}).setdefault(record.seq, record.at)
    for consumer, terms in evidence.consumer_terms().items():
        if terms.ack_policy == "all" and consumer in first:
            first[consumer] = _answered_below(first[consumer])
    return first


def _done_with(evidence: Evidence) -> dict[str, dict[Seq, Nanos]]:
    """Return when each consumer was done with each sequence: it was answered, or delivered as often as it may be."""
    done = first_answers(evidence)
    limits = {consumer: terms.max_deliver for consumer, terms in evidence.consumer_terms().items()}
    for delivered in evidence.delivered:
        if delivered.consumer in done and 0 < limits.get(delivered.consumer, 0) <= delivered.delivery:
            answers = done[delivered.consumer]
            answers[delivered.seq] = min(delivered.at, answers.get(delivered.seq, NEVER))
    return done


def _answered_below(answers: dict[Seq, Nanos]) -> dict[Seq, Nanos]:
    """Return the answers with those that they imply, where each is one to all messages before, too."""
    implied: dict[Seq, Nanos] = {}
    earliest = NEVER
    for seq in range(max(answers), 0, -1):
        earliest = min(earliest, answers.get(seq, NEVER))
        implied[seq] = earliest
    return implied


def _owed(evidence: Evidence, interest: Interest) -> list[Publish]:
    """Return the publishes that a consumer must be given.

    What is gone because of a limit or a request is not, nor what an interest stream need not have kept for a consumer
    that was yet to be created.
    """
    stream = _stream(interest.name)
    removals, held, since = Removals(evidence, stream), _held(evidence, stream), 0
    if removals.terms.retention == "interest":
        created = [r for r in evidence.asked(Action.CREATE_CONSUMER) if r.record.target == interest.name]
        since = min((request.completed for request in created), default=0)
    publishes = evidence.publishes.get(stream, [])
    early = {publish.value for publish in publishes if publish.invoked < since}  # a duplicate names what came before it
    return [
        publish
        for publish in publishes
        if publish.outcome is Outcome.OK and interest.covers(publish)
        if publish.seq in held or not (removals.any or publish.value in early)
    ]


def _unanswered(evidence: Evidence, interest: Interest) -> dict[Seq, _Given]:
    """Return what clients were given and have not answered, as far as answers were recorded."""
    answers = first_answers(evidence).get(interest.name)
    if answers is None or interest.terms.ack_policy != "explicit":
        return {}
    last = {d.seq: d for d in evidence.delivered if d.consumer == interest.name and d.seq not in answers}
    at_work = {a.seq: a.at for a in evidence.of(Acked) if a.consumer == interest.name and a.kind == "progress"}
    return {seq: _Given(delivered, max(delivered.at, at_work.get(seq, 0))) for seq, delivered in last.items()}


def _abandoned(evidence: Evidence, interest: Interest, due: list[Publish]) -> list[str]:
    """Return what was delivered, never acknowledged, and not delivered again though its ack wait is long over."""
    given, led = _unanswered(evidence, interest), leader_due(evidence)
    limit, bound = evidence.ended_at - interest.terms.longest_wait(), evidence.bounds.leader_ns
    overdue = {seq: each.last for seq, each in given.items() if max(each.heard_at + bound, led) < limit}
    over = given_up(evidence, interest, overdue) | _in_line(evidence, interest, overdue)
    return [
        f"{publish} was delivered to {interest.name} at {seconds(overdue[publish.seq].at)}, never acknowledged, and "
        "never delivered again"
        for publish in due
        if publish.seq in overdue and publish.seq not in over
    ]


def _in_line(evidence: Evidence, interest: Interest, overdue: dict[Seq, Delivered]) -> set[Seq]:
    """Return what has not had its turn: until the end, slow clients were given again what had been due before it."""
    previous: dict[Seq, Delivered] = {}
    turn = NEVER
    for each in evidence.delivered:
        if each.consumer == interest.name:
            if each.seq in previous and each.at >= evidence.ended_at - STILL_AT_WORK_NS:
                turn = previous[each.seq].consumer_seq
            previous[each.seq] = each
    return {seq for seq, last in overdue.items() if last.consumer_seq > turn}


def given_up(evidence: Evidence, interest: Interest, last: dict[Seq, Delivered]) -> set[Seq]:
    """Return what may have been delivered as often as it may be, if deliveries that no client has seen were of it."""
    most = interest.terms.max_deliver
    if most <= 0:
        return set()
    seen = {each.consumer_seq for each in evidence.delivered if each.consumer == interest.name}
    unseen = [number for number in range(1, max(seen, default=0)) if number not in seen]
    over: set[Seq] = set()
    for delivered in sorted(last.values(), key=_position, reverse=True):
        left = max(0, most - delivered.delivery)
        if len(unseen) - bisect_right(unseen, delivered.consumer_seq) >= left:
            del unseen[len(unseen) - left :]
            over.add(delivered.seq)
    return over


def _may_be_given_up(evidence: Evidence, consumer: str, missing: list[Seq]) -> bool:
    """Tell whether a consumer may have given up what no client has seen: each of its deliveries was lost on the way.

    Such deliveries leave gaps in the consumer's sequence; what is behind the last that was seen leaves none.
    """
    terms = evidence.consumer_terms().get(consumer)
    if terms is None or terms.max_deliver <= 0:
        return False
    seen = {each.consumer_seq: each.seq for each in evidence.delivered if each.consumer == consumer}
    last = max(seen.values(), default=0)
    return len({seq for seq in missing if seq < last}) <= max(seen, default=0) - len(seen)


def _is_asked(evidence: Evidence, consumer: str) -> bool:
    """Tell whether a client may still wait for messages: one whose last pull was filled is at work on that.

    Those who help out in an overflow group wait only for more than a few.
    """
    pulls = {pull.client: pull for pull in evidence.of(Pulled) if pull.consumer == consumer}
    counts = Counter([(each.client, each.pull) for each in evidence.delivered if each.consumer == consumer])
    waiting = [counts[client, pull.pull] < pull.batch for client, pull in pulls.items()]
    terms = evidence.consumer_terms().get(consumer)
    return all(waiting) or (any(waiting) and (terms is None or terms.priority_policy != "overflow"))


def _expected_progress(evidence: Evidence, interest: Interest) -> Seq:
    """Return up to where a consumer must have come: of one that is slow and still at work, that is where it is."""
    given = [delivered for delivered in evidence.delivered if delivered.consumer == interest.name]
    since = evidence.ended_at - interest.terms.longest_wait() - STILL_AT_WORK_NS
    is_slow = max((delivered.at for delivered in given if delivered.delivery == 1), default=-1) >= max(0, since)
    return max(delivered.seq for delivered in given) if is_slow or _is_full(evidence, interest) else NEVER


def _is_full(evidence: Evidence, interest: Interest) -> bool:
    """Tell whether a consumer awaits as many answers as it may, and gives nothing new until clients have caught up."""
    terms, held = interest.terms, _held(evidence, _stream(interest.name))
    over = evidence.ended_at - terms.longest_wait() - STILL_AT_WORK_NS
    awaited = [
        seq
        for seq, given in _unanswered(evidence, interest).items()
        if (seq in held or not held) and (given.heard_at >= over or not 0 < terms.max_deliver <= given.last.delivery)
    ]
    return 0 < terms.max_ack_pending <= len(awaited)


def _held(evidence: Evidence, stream: str) -> set[Seq]:
    """Return what any server holds of a stream at the end."""
    return {seq for node in evidence.observed.get(stream, []) for seq, _ in node.messages}


def _stream(consumer: str) -> str:
    """Return the stream of ``stream/consumer``."""
    return consumer.partition("/")[0]


def _due(evidence: Evidence, consumer: str) -> list[Seq]:
    """Return, sorted, the sequences that any server holds and that the consumer must be given."""
    stream, interest = _stream(consumer), Interest(evidence, consumer)
    held = _held(evidence, stream)
    if interest.terms.filter_subject or interest.terms.deliver_policy != "all":
        publishes = evidence.publishes.get(stream, [])
        held &= {publish.seq for publish in publishes if publish.outcome is Outcome.OK and interest.covers(publish)}
    return sorted(held)


def _first_deliveries(evidence: Evidence) -> dict[str, dict[Seq, Nanos]]:
    """Return when each consumer first received each sequence, or answered a later one, which stands for it."""
    first: dict[str, dict[Seq, Nanos]] = {}
    for record in evidence.delivered:
        first.setdefault(record.consumer, {}).setdefault(record.seq, record.at)
    for consumer, terms in evidence.consumer_terms().items():
        if terms.ack_policy == "all" and consumer in first:
            for seq, at in first_answers(evidence).get(consumer, {}).items():
                first[consumer][seq] = min(at, first[consumer].get(seq, NEVER))
    return first


def _position(delivered: Delivered) -> Seq:
    return delivered.consumer_seq
