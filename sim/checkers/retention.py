"""Checkers for ack-based retention: W1 (work queues), W2 (interest streams) and W3 (acked messages are removed)."""

from typing import Final

from refjs.core.types.units import Nanos, Seq
from sim.checkers.consumer_acks import first_ack_times
from sim.checkers.evidence import Evidence, Publish
from sim.checkers.expectations import Interest, Removals
from sim.checkers.origins import final_values_of_stream, mirror_and_source_origins, required_copy_cutoff_time
from sim.checkers.verdict import Finding, Kind, Verdict, format_violation, seconds, verdict_from_findings
from sim.histories.records import Acked, Action, Observed, Outcome
from sim.world.world import NEVER

W1: Final = "a work queue delivers each message to one consumer and keeps it until it is acknowledged"
W2: Final = "interest retention keeps the messages that a consumer still needs"
W3: Final = "a message is removed from every replica after its last required acknowledgement"


def check_work_queue(evidence: Evidence) -> Verdict:
    """W1: check that a work queue keeps every unacknowledged message and gives each message to only one consumer.

    A mirror or source acknowledges a message after it has stored the message, so a message that a copy holds may be
    gone from the work queue.
    """
    findings, examined = _describe_early_removals(evidence, "workqueue")
    queues = {stream for stream in evidence.publishes if _retention_policy(evidence, stream) == "workqueue"}
    owner: dict[tuple[str, Seq], Acked] = {}
    for acked in evidence.of(Acked):
        stream = acked.consumer.partition("/")[0]
        if stream in queues:
            first = owner.setdefault((stream, acked.seq), acked)
            if first.consumer != acked.consumer:
                request = f"delivery of sequence {acked.seq} from the work queue {stream}"
                expected = f"only {first.consumer} to process it, as it did at {seconds(first.at)}"
                actual = f"{acked.consumer} processed it too"
                findings.append(format_violation(acked.at, request, expected=expected, actual=actual))
    return verdict_from_findings("W1", W1, findings, examined=examined)


def check_interest_retention(evidence: Evidence) -> Verdict:
    """W2: check that an interest stream keeps a message until every consumer that predates it has acknowledged it."""
    findings, examined = _describe_early_removals(evidence, "interest")
    return verdict_from_findings("W2", W2, findings, examined=examined)


def check_acked_are_removed(evidence: Evidence) -> Verdict:
    """W3: check that a message is gone by the end of the run if every interested consumer has a confirmed ack for it.

    The checker ignores acks from the last moments of the run, because followers apply an ack slightly later than the
    leader.
    """
    findings: list[Finding] = []
    examined = 0
    acked: dict[str, dict[Seq, Nanos]] = {}
    known_by = evidence.ended_at - 2 * evidence.bounds.clock_ns if evidence.ended_at else NEVER
    for record in evidence.confirmed_acks:
        if record.at > known_by:
            continue
        acked.setdefault(record.consumer, {})[record.seq] = record.at
    given: dict[tuple[str, Seq], set[str]] = {}
    for delivered in evidence.delivered:
        given.setdefault((delivered.consumer.partition("/")[0], delivered.seq), set()).add(delivered.consumer)
    for stream, publishes in evidence.publishes.items():
        if _retention_policy(evidence, stream) == "limits":
            continue
        interests = _surviving_consumers(evidence, stream)
        if any(each.terms.ack_policy == "all" and each.terms.max_deliver > 0 for each, _ in interests):
            # With ack policy ``all``, a message that reached ``max_deliver`` stays despite later acks (CON-ACK-016).
            continue
        known = {publish.seq: publish for publish in publishes if publish.outcome is Outcome.OK}
        copied, awaited = _seqs_acked_or_needed_by_copies(evidence, stream, known)
        for node in evidence.observed.get(stream, []):
            examined += len(known)
            for seq, value in node.messages:
                publish = known.get(seq)
                wanted = {each.name for each, _ in interests if publish is not None and each.may_deliver(publish)}
                is_done = (wanted or seq in copied) and seq not in awaited
                if is_done and all(seq in acked.get(name, {}) for name in wanted | given.get((stream, seq), set())):
                    expected = f"its removal from {stream} because every consumer acknowledged it"
                    actual = f"{node.server} still held {value}"
                    findings.append(format_violation(node.at, publish, expected=expected, actual=actual))
    return verdict_from_findings("W3", W3, findings, examined=examined, kind=Kind.LIVENESS)


def _seqs_acked_or_needed_by_copies(
    evidence: Evidence, stream: str, known: dict[Seq, Publish]
) -> tuple[set[Seq], set[Seq]]:
    """Return the sequences that a copy must have acknowledged, and those that a copy may still need."""
    until = required_copy_cutoff_time(evidence)
    acked_by = -1 if until is None else until - 2 * evidence.bounds.clock_ns  # A copy acknowledges once a second.
    copied, awaited = set[Seq](), set[Seq]()
    for origin in mirror_and_source_origins(evidence):
        held = final_values_of_stream(evidence, origin.copy) if origin.name == stream else None
        for seq, publish in known.items() if held is not None else ():
            if (
                origin.must_copy_message(seq, publish.subject)
                and publish.value in (held or ())
                and publish.effective_by <= acked_by
            ):
                copied.add(seq)
            elif origin.may_copy_message(seq, publish.subject):
                awaited.add(seq)
    return copied, awaited


def _describe_early_removals(evidence: Evidence, retention: str) -> tuple[list[Finding], int]:
    """Return a violation for each early removal, and the number of publishes checked."""
    removed, examined = find_early_removals(evidence, retention)
    findings = [
        format_violation(
            node.at,
            publish,
            expected=f"{node.stream} to keep the message until {owner or 'a consumer'} acknowledges it",
            actual=f"{node.server} was missing it",
        )
        for node, publish, owner in removed
    ]
    return findings, examined


def find_early_removals(evidence: Evidence, retention: str) -> tuple[list[tuple[Observed, Publish, str]], int]:
    """Return the messages that a replica lacks although a consumer needs them, and the number of publishes checked.

    Each message comes with the replica and the consumer. The consumer's name is empty for a work queue.
    """
    removed: list[tuple[Observed, Publish, str]] = []
    examined = 0
    answers = first_ack_times(evidence)
    without_acks = {name for name, terms in evidence.consumer_terms().items() if terms.ack_policy == "none"}
    for delivered in evidence.delivered:
        if delivered.consumer in without_acks:  # The delivery releases the message.
            answers.setdefault(delivered.consumer, {}).setdefault(delivered.seq, delivered.at)
    for stream, publishes in evidence.publishes.items():
        if _retention_policy(evidence, stream) != retention:
            continue
        interests, removals = _surviving_consumers(evidence, stream), Removals(evidence, stream)
        taken = {seq for name, seqs in answers.items() if name.partition("/")[0] == stream for seq in seqs}
        acked = [p for p in publishes if p.outcome is Outcome.OK and not (removals.any and removals.may_be_removed(p))]
        if removals.per_subject:  # Only the reference knows which messages the limit has removed (P17).
            continue
        examined += len(acked)
        if retention == "workqueue":
            deletions = evidence.asked(Action.DELETE_CONSUMER)
            since = max((r.effective_by for r in deletions if r.record.target.partition("/")[0] == stream), default=-1)
            # Skip publishes from before a consumer deletion, because the records of that consumer's acks were dropped.
            new = [p for p in acked if p.invoked > since and not (p.duplicate and since >= 0)]
            owed = [(p, "") for p in new if p.seq not in taken]
        else:
            owed = [
                (p, owner)
                for p in acked
                if (owner := _find_consumer_needing_message(p, interests, answers)) is not None
            ]
        for node in evidence.observed.get(stream, []):
            held = dict(node.messages)
            excused = removals.may_be_missing_predicate(node, {publish.value: publish.subject for publish in acked})
            removed += [
                (node, publish, owner)
                for publish, owner in owed
                if publish.seq <= node.last_seq and held.get(publish.seq) != publish.value and not excused(publish)
            ]
    return removed, examined


def _find_consumer_needing_message(
    publish: Publish, interests: list[tuple[Interest, Nanos]], answers: dict[str, dict[Seq, Nanos]]
) -> str | None:
    """Return the name of a consumer that predates the message and still needs it, or None.

    Ordered consumers are ignored because they do not acknowledge messages.
    """
    return next(
        (
            interest.name
            for interest, since in interests
            if since < publish.invoked
            and not interest.terms.ordered
            and interest.must_deliver(publish)
            and publish.seq not in answers.get(interest.name, {})
        ),
        None,
    )


def _surviving_consumers(evidence: Evidence, stream: str) -> list[tuple[Interest, Nanos]]:
    """Return the consumers of a stream that were never deleted, each with its creation time."""
    deleted = {r.record.target for r in evidence.asked(Action.DELETE_CONSUMER)}
    since: dict[str, Nanos] = {}
    for request in evidence.asked(Action.CREATE_CONSUMER):
        name = request.record.target
        if name.partition("/")[0] == stream and name not in deleted:
            since[name] = min(since.get(name, NEVER), request.effective_by)
    return [(Interest(evidence, name), begin) for name, begin in since.items()]


def _retention_policy(evidence: Evidence, stream: str) -> str:
    terms = evidence.stream_terms(stream)
    return "limits" if terms is None else terms.retention
