"""Checkers for delivery timing (C11: not too early, C13: not too late) and for reported configurations (M4)."""

from collections.abc import Iterator
from itertools import accumulate, pairwise
from typing import Final

from msgspec.structs import asdict, replace

from refjs.core.types.units import Nanos, Seq
from refjs.support.wording import join_with_and
from sim.checkers.consumer_acks import first_ack_times
from sim.checkers.consumer_limits import pause_intervals
from sim.checkers.delivery_order import deliveries_by_consumer
from sim.checkers.evidence import Evidence, describe_delivery, describe_info_request, describe_reported_value
from sim.checkers.expectations import Interest, Removals
from sim.checkers.leadership import election_deadline
from sim.checkers.verdict import Finding, Verdict, format_violation, seconds, verdict_from_findings
from sim.histories.records import (
    Acked,
    Action,
    ConsumerInfoSeen,
    ConsumerTerms,
    Delivered,
    Heard,
    Mark,
    Outcome,
    Pulled,
    PullEnded,
    StreamInfoSeen,
    StreamTerms,
)
from sim.world.world import NEVER

C11: Final = "a message is not redelivered before its ack wait or NAK delay has elapsed"
C13: Final = "no pull request expires while a message is available for it"
M4: Final = "servers report the most recently requested configuration of each stream and consumer"


_RAN_OUT: Final = "408"
"""The status code that a server sends when a pull request expires."""


def check_no_early_redelivery(evidence: Evidence) -> Verdict:
    """C11: check that a message is redelivered only after its ack wait or its NAK delay has elapsed.

    Each in-progress ack restarts the ack wait. The check is skipped if any server clock was skewed.
    """
    findings: list[Finding] = []
    examined = 0
    if evidence.had_wrong_clocks():
        return verdict_from_findings("C11", C11, [], examined=0, note="server clocks were skewed")
    terms = evidence.consumer_terms()
    pulled = {(pull.client, pull.pull): pull.at for pull in evidence.of(Pulled)}
    heard = _collect_naks_and_progress(evidence)
    for consumer, deliveries in deliveries_by_consumer(evidence).items():
        limits = terms.get(consumer, ConsumerTerms())
        if limits.ack_policy != "explicit":
            continue
        last: dict[Seq, Delivered] = {}
        for delivered in deliveries:
            before = last.get(delivered.seq)
            last[delivered.seq] = delivered
            sent = None if before is None else pulled.get((before.client, before.pull))
            if before is None or sent is None or before.delivery != delivered.delivery - 1:
                continue
            examined += 1
            answers = [each for each in heard.get((consumer, delivered.seq), []) if _ack_sent_at(each) >= before.at]
            due = _earliest_redelivery(sent, limits.ack_wait, answers)
            if delivered.at < due - evidence.bounds.clock_ns:
                expected = f"no redelivery before {seconds(due)} after the delivery at {seconds(before.at)}"
                actual = "the message was delivered again"
                findings.append(
                    format_violation(delivered.at, describe_delivery(delivered), expected=expected, actual=actual)
                )
    return verdict_from_findings("C11", C11, findings, examined=examined)


def check_timely_delivery(evidence: Evidence) -> Verdict:
    """C13: check that no pull request expires while a new or overdue message has long been available.

    Timely delivery is required only before the first fault and after the deadline for electing leaders.
    """
    pulled = {(pull.client, pull.pull): pull for pull in evidence.of(Pulled)}
    in_vain: dict[str, list[tuple[Nanos, Nanos]]] = {}
    for end in evidence.of(PullEnded):
        pull = pulled.get((end.client, end.pull))
        if pull is not None and end.reason.startswith(_RAN_OUT):
            in_vain.setdefault(pull.consumer, []).append((pull.at, end.at))
    if evidence.had_wrong_clocks():
        return verdict_from_findings("C13", C13, [], examined=0, note="server clocks were skewed")
    findings: list[Finding] = []
    paused = {each.record.target for each in evidence.requests if each.record.action in {Action.PAUSE, Action.RESUME}}
    for consumer, waits in in_vain.items():
        terms = evidence.consumer_terms().get(consumer)
        if terms is None or terms.priority_policy or consumer in paused or evidence.may_be_gone(consumer):
            continue  # A priority policy can reserve messages for other clients.
        for what, since, until in _find_delivery_waits(evidence, consumer):
            late = [end for begin, end in waits if min(end, until) - max(begin, since) > evidence.bounds.clock_ns]
            if late:
                request, expected = f"pull request to {consumer}", f"a message because {what}"
                findings.append(format_violation(late[0], request, expected=expected, actual="the request expired"))
    return verdict_from_findings("C13", C13, findings, examined=sum(map(len, in_vain.values())))


def _find_delivery_waits(evidence: Evidence, consumer: str) -> Iterator[tuple[str, Nanos, Nanos]]:
    """Yield a description, a start time and an end time for each period in which a message awaited delivery.

    A message stops waiting when it is delivered or no longer needs to be delivered. A message's waiting time counts
    only if it began while no faults were active, because deliveries can be lost during faults.
    """
    stream = consumer.partition("/")[0]
    interest, removals = Interest(evidence, consumer), Removals(evidence, stream)
    terms, answered = interest.terms, first_ack_times(evidence).get(consumer, {})
    stable_at, slack = election_deadline(evidence), evidence.bounds.clock_ns
    troubled = min([mark.at for mark in evidence.marks if mark.mark is not Mark.LED or mark.term > 1], default=NEVER)
    said = {each.seq for each in evidence.of(Acked) if each.consumer == consumer and each.kind in {"nak", "progress"}}
    given: dict[Seq, list[Delivered]] = {}
    for delivered in deliveries_by_consumer(evidence).get(consumer, []):
        given.setdefault(delivered.seq, []).append(delivered)
    # A consumer that has reached ``max_ack_pending`` may hold back new messages.
    is_full = 0 < terms.max_ack_pending <= _peak_unacked_count(given, answered)
    for publish in [] if is_full else evidence.publishes.get(stream, []):
        actual = given[publish.seq][0].at if publish.seq in given else NEVER
        if (
            publish.outcome is Outcome.OK
            and actual - publish.effective_by > slack
            and not publish.duplicate
            and interest.must_deliver(publish)
            and removals.was_never_removed(publish.seq)
        ):
            if publish.effective_by >= stable_at:
                yield f"{publish} was available", publish.effective_by, actual
            elif publish.effective_by < troubled:
                yield f"{publish} was available", publish.effective_by, min(actual, troubled)
    if terms.ack_policy != "explicit":
        return
    for seq, deliveries in given.items():
        if seq in said or not removals.was_never_removed(seq):
            continue
        for one, following in pairwise([*deliveries, None]):
            assert one is not None
            due = one.at + terms.longest_wait()
            until = min(NEVER if following is None else following.at, answered.get(seq, NEVER))
            if until - due > slack and one.at >= stable_at and not 0 < terms.max_deliver <= one.delivery:
                yield f"{one.value} (sequence {seq}) had been due for redelivery since {seconds(due)}", due, until


def _peak_unacked_count(given: dict[Seq, list[Delivered]], answered: dict[Seq, Nanos]) -> int:
    """Return the largest number of unacknowledged messages that clients held at the same time."""
    changes = [(deliveries[0].at, 1) for deliveries in given.values()]
    changes += [(at, -1) for seq, at in answered.items() if seq in given]
    return max(accumulate(change for _, change in sorted(changes)), default=0)


def _collect_naks_and_progress(evidence: Evidence) -> dict[tuple[str, Seq], list[Heard | Acked]]:
    """Return the NAKs and in-progress acks that servers may have received, by consumer and sequence."""
    confirmed = {(each.client, each.consumer, each.seq, each.since) for each in evidence.of(Heard)}
    answers: dict[tuple[str, Seq], list[Heard | Acked]] = {}
    for heard in evidence.of(Heard):
        answers.setdefault((heard.consumer, heard.seq), []).append(heard)
    for acked in evidence.of(Acked):
        if acked.kind == "nak" and (acked.client, acked.consumer, acked.seq, acked.at) not in confirmed:
            answers.setdefault((acked.consumer, acked.seq), []).append(acked)
    for each in answers.values():
        each.sort(key=_ack_sent_at)
    return answers


def _earliest_redelivery(sent: Nanos, wait: Nanos, answers: list[Heard | Acked]) -> Nanos:
    """Return the earliest time at which a message may be redelivered, ignoring acks that arrived too late."""
    due = sent + wait
    for answer in answers:
        if isinstance(answer, Acked):
            return 0  # The server may have received this unconfirmed NAK.
        if answer.at >= due:
            break
        due = answer.since + (wait if answer.kind == "progress" else answer.delay)
        if answer.kind == "nak":
            break
    return due


def _ack_sent_at(answer: Heard | Acked) -> Nanos:
    return answer.since if isinstance(answer, Heard) else answer.at


def check_configs_converge(evidence: Evidence) -> Verdict:
    """M4: check that servers report the most recently requested configuration after changes have propagated.

    A client may retry an update long after the faults have ended. Until the update is confirmed, servers may still
    report the previous configuration.
    """
    findings: list[Finding] = []
    examined = 0
    changes = (Action.CREATE_STREAM, Action.UPDATE_STREAM, Action.CREATE_CONSUMER, Action.PAUSE, Action.RESUME)
    changed = max((request.invoked for request in evidence.asked(*changes)), default=0)
    stable_at = max(election_deadline(evidence), changed + evidence.bounds.answer_ns)
    for reports in evidence.of(StreamInfoSeen):
        if reports.since < stable_at or reports.terms is None:
            continue
        examined += 1
        possible = [_strip_normalized_fields(terms) for terms in evidence.possible_terms(reports.stream, reports.since)]
        if possible and _strip_normalized_fields(reports.terms) not in possible:
            findings.append(_format_config_violation(reports, possible[-1], _strip_normalized_fields(reports.terms)))
    consumers, paused = evidence.consumer_terms(), pause_intervals(evidence)
    for of_consumer in evidence.of(ConsumerInfoSeen):
        if of_consumer.since >= stable_at and of_consumer.consumer in consumers:
            examined += 1
            allowed = _possible_consumer_configs(evidence, of_consumer)
            findings += _find_info_mismatches(of_consumer, allowed, paused.get(of_consumer.consumer, []))
    return verdict_from_findings("M4", M4, findings, examined=examined)


def _possible_consumer_configs(evidence: Evidence, info: ConsumerInfoSeen) -> list[ConsumerTerms]:
    """Return the last configuration that was confirmed before an info request, and those that were requested later."""
    asked = [each for each in evidence.asked(Action.CREATE_CONSUMER) if each.record.target == info.consumer]
    first = max((number for number, each in enumerate(asked) if each.effective_by < info.since), default=0)
    return [each.record.consumer for each in asked[first:] if each.record.consumer is not None]


def _find_info_mismatches(
    reports: ConsumerInfoSeen, terms: list[ConsumerTerms], paused: list[tuple[Nanos, Nanos]]
) -> list[Finding]:
    """Return a violation for each way in which a consumer info response differs from the requested state."""
    findings: list[Finding] = []
    if terms and reports.terms is not None and reports.terms not in terms:
        findings.append(_format_config_violation(reports, terms[-1], reports.terms))
    pauses = [begin for begin, end in paused if begin < reports.since and reports.at < end]
    if pauses and not reports.paused:
        expected, actual = (
            f"the pause from {seconds(pauses[0])}",
            describe_reported_value(reports, "that it is not paused"),
        )
        findings.append(format_violation(reports.at, describe_info_request(reports), expected=expected, actual=actual))
    return findings


def _format_config_violation(
    info: StreamInfoSeen | ConsumerInfoSeen, asked: StreamTerms | ConsumerTerms, reported: StreamTerms | ConsumerTerms
) -> Finding:
    """Return a violation that names the settings in which a reported configuration differs from the requested one."""
    wanted, actual = asdict(asked), asdict(reported)
    names = [name for name in wanted if wanted[name] != actual[name]]
    one, other = (join_with_and(f"{name} {config[name]}" for name in names) for config in (wanted, actual))
    return format_violation(
        info.at,
        describe_info_request(info),
        expected=f"the requested {one}",
        actual=describe_reported_value(info, other),
    )


def _strip_normalized_fields(terms: StreamTerms) -> StreamTerms:
    """Return a stream configuration without the fields that servers normalise or fill with default values."""
    return replace(terms, subjects=(), tags=(), duplicate_window=0)
