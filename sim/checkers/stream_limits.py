"""Checkers for stream contents: P8 (limits), P9 (counts), P11 (removals persist) and P16 (space is released)."""

from bisect import bisect_right
from typing import Final, final

from refjs.core.subject.grammar import matches
from refjs.core.types.units import Nanos, Seq
from refjs.support.wording import format_count
from sim.checkers.evidence import Evidence, Publish, Request, describe_info_request, describe_reported_value
from sim.checkers.leadership import election_deadline
from sim.checkers.uptimes import Uptimes
from sim.checkers.verdict import Finding, Kind, Verdict, format_violation, seconds, verdict_from_findings
from sim.histories.records import Action, LeaksChecked, Observed, Outcome, Sized, StreamInfoSeen, StreamTerms
from sim.plans.actions import AddStream, Examination, Send, Vary
from sim.world.world import NEVER

P8: Final = "no stream exceeds its limits"
P9: Final = "a stream's first and last sequences never decrease, and its counts are consistent"
P11: Final = "purged and deleted messages stay removed"
P16: Final = "a server releases the disk space and memory that it no longer needs"


def check_stream_limits(evidence: Evidence) -> Verdict:
    """P8: check that every recorded size of a replica is within the limits of some configuration of its stream.

    The checker accepts the limits of any past stream configuration, because a replica may apply new limits after the
    client has seen the update succeed.
    """
    findings: list[Finding] = []
    examined = 0
    terms = {stream: evidence.all_terms(stream) for stream in {sized.stream for sized in evidence.of(Sized)}}
    for sized in evidence.of(Sized):
        if terms[sized.stream]:
            examined += 1
            excesses = [_find_exceeded_limits(sized, limits) for limits in terms[sized.stream]]
            findings += excesses[-1] if all(excesses) else []
    subjects = _subjects_by_value(evidence)
    for stream, nodes in evidence.observed.items():
        most = (evidence.stream_terms(stream) or StreamTerms()).max_msgs_per_subject
        for node in nodes if most > 0 else []:
            counts: dict[str, int] = {}
            for _, value in node.messages:
                counts[subjects.get(value, "")] = counts.get(subjects.get(value, ""), 0) + 1
            examined += len(counts)
            findings += [
                format_violation(
                    node.at,
                    f"final read of {stream} on {node.server}",
                    expected=f"at most {format_count(most, 'message')} per subject",
                    actual=f"{subject} had {count}",
                )
                for subject, count in counts.items()
                if count > most
            ]
    info = evidence.of(StreamInfoSeen)
    findings += [
        excess for each in info if each.terms is not None for excess in _check_reported_limits(each, each.terms)
    ]
    findings += _find_messages_past_max_age(evidence) + _find_expired_messages_in_info(evidence)
    return verdict_from_findings("P8", P8, findings, examined=examined + len(info))


def _check_reported_limits(info: StreamInfoSeen, terms: StreamTerms) -> list[Finding]:
    """Return a violation for each count in a stream info response that exceeds the limit in the same response."""
    excesses: list[tuple[str, str]] = []
    messages = format_count(info.messages, "message")
    if 0 < terms.max_msgs_per_subject * info.subjects < info.messages:
        limit = f"{format_count(terms.max_msgs_per_subject, 'message')} per subject"
        excesses.append((limit, f"{messages} on {format_count(info.subjects, 'subject')}"))
    if terms.discard == "old" and 0 < terms.max_msgs < info.messages:
        excesses.append((format_count(terms.max_msgs, "message"), messages))
    if terms.discard == "old" and 0 < terms.max_bytes < info.size:
        excesses.append((format_count(terms.max_bytes, "byte"), format_count(info.size, "byte")))
    return [
        format_violation(
            info.at,
            describe_info_request(info),
            expected=f"at most {limit}",
            actual=describe_reported_value(info, held),
        )
        for limit, held in excesses
    ]


def _find_messages_past_max_age(evidence: Evidence) -> list[Finding]:
    """Return violations for messages that are still stored at the end of the run, long after ``max_age`` passed."""
    findings: list[Finding] = []
    late = 2 * evidence.bounds.clock_ns
    if evidence.had_wrong_clocks():
        return findings
    for stream, nodes in evidence.observed.items():
        ages = [terms.max_age for terms in evidence.all_terms(stream)]
        if not ages or min(ages) <= 0:
            continue
        acked = {p.seq: p for p in evidence.publishes.get(stream, []) if p.outcome is Outcome.OK and not p.duplicate}
        for node in nodes if election_deadline(evidence) + late < evidence.ended_at else []:
            old = [acked[seq] for seq, _ in node.messages if seq in acked]
            old = [publish for publish in old if publish.effective_by + max(ages) + late < node.at]
            if old:
                expected = f"the message to expire after the max_age of {stream}, which is {seconds(max(ages))}"
                findings.append(
                    format_violation(node.at, old[0], expected=expected, actual=f"{node.server} still held it")
                )
    return findings


def _find_expired_messages_in_info(evidence: Evidence) -> list[Finding]:
    """Return a violation for each stream info response whose first message should already have expired.

    Only responses after the deadline for electing leaders are checked.
    """
    acked, late = election_deadline(evidence), 2 * evidence.bounds.clock_ns
    ages: dict[str, Nanos] = {}
    findings: list[Finding] = []
    for info in [] if evidence.had_wrong_clocks() else evidence.of(StreamInfoSeen):
        if info.stream not in ages:
            asked = [terms.max_age for terms in evidence.all_terms(info.stream)]
            ages[info.stream] = max(asked) if asked and min(asked) > 0 else NEVER
        age = info.since - info.first_stored
        if info.messages and info.since >= acked + late and age > ages[info.stream] + late:
            expected = f"no message older than the max_age of {seconds(ages[info.stream])}"
            actual = describe_reported_value(info, f"a first message from {seconds(info.first_stored)}")
            findings.append(format_violation(info.at, describe_info_request(info), expected=expected, actual=actual))
    return findings


def check_replica_seqs_and_counts(evidence: Evidence) -> Verdict:
    """P9: check that a replica's first and last sequences never decrease and that its counts are consistent.

    Traces, vectors and concurrent administrators recreate their streams without a record in the history. Two counts of
    such a stream are not compared, because they may belong to different streams with the same name.
    """
    findings: list[Finding] = []
    actions = () if evidence.plan is None else evidence.plan.clients or ()
    planned = {action.stream for action in actions if isinstance(action, AddStream | Send | Vary)}
    is_recreating = any(isinstance(action, Examination) for action in actions)
    before: dict[tuple[str, str], Sized] = {}
    counts = evidence.of(Sized)
    unsure = {sized.stream for sized in counts} - planned if is_recreating else set()
    lives = Uptimes(evidence.marks)
    for sized in counts:
        earlier = sized if sized.stream in unsure else before.get((sized.server, sized.stream), sized)
        before[sized.server, sized.stream] = sized
        if lives.last_start_before(sized.server, sized.at) > earlier.at:
            earlier = sized  # A restarted server may report lower sequences until it has replayed its log.
        has_decreased = sized.first_seq < earlier.first_seq or sized.last_seq < earlier.last_seq
        if has_decreased and not _describes_deleted_stream(evidence, earlier):
            expected = f"no decrease from the sequence range {earlier.first_seq} to {earlier.last_seq}"
            findings.append(
                _format_replica_state_violation(sized, expected, f"the range {sized.first_seq} to {sized.last_seq}")
            )
        span = sized.last_seq - sized.first_seq + 1
        if sized.messages + sized.deleted != span and sized.last_seq:
            actual = f"{format_count(sized.messages, 'message')} and {format_count(sized.deleted, 'gap')}"
            findings.append(
                _format_replica_state_violation(
                    sized, f"messages and gaps to add up to {format_count(span, 'sequence')}", actual
                )
            )
        if (sized.messages == 0) != (sized.size == 0):
            actual = f"{format_count(sized.messages, 'message')} in {format_count(sized.size, 'byte')}"
            findings.append(
                _format_replica_state_violation(sized, "0 bytes if and only if there are no messages", actual)
            )
    findings += _check_byte_counts_agree([sized for sized in counts if sized.stream not in unsure])
    return verdict_from_findings("P9", P9, findings, examined=len(counts))


def _check_byte_counts_agree(counts: list[Sized]) -> list[Finding]:
    """Return a violation if two servers report different byte counts for the same messages at the same time."""
    findings: list[Finding] = []
    first: dict[tuple[Nanos, str, Seq, Seq, int], Sized] = {}
    for sized in counts:
        other = first.setdefault((sized.at, sized.stream, sized.first_seq, sized.last_seq, sized.messages), sized)
        if other.size != sized.size:
            messages = f"the same {format_count(sized.messages, 'message')}"
            expected = f"{format_count(other.size, 'byte')}, which {messages} occupy on {other.server}"
            findings.append(_format_replica_state_violation(sized, expected, format_count(sized.size, "byte")))
    return findings


def _describes_deleted_stream(evidence: Evidence, sized: Sized) -> bool:
    """Return whether a server has missed a stream's deletion, because it has more sequences than the new stream."""
    deletions = [each for each in evidence.asked(Action.DELETE_STREAM) if each.record.target == sized.stream]
    sent = sum(each.attempts for each in evidence.publishes.get(sized.stream, []) if each.invoked <= sized.at)
    return bool(deletions) and sized.last_seq > sent


def _format_replica_state_violation(sized: Sized, expected: str, held: str) -> Finding:
    request = f"state of {sized.stream} on {sized.server} after sequence {sized.last_seq}"
    return format_violation(sized.at, request, expected=expected, actual=f"it had {held}")


def check_removals_persist(evidence: Evidence) -> Verdict:
    """P11: check that no server still holds a deleted or purged message at the end of the run.

    A message must be gone only if its publish was acknowledged before the client sent the successful delete or purge
    request.
    """
    findings: list[Finding] = []
    confirmed: dict[str, Confirmed] = {}
    for stream in dict.fromkeys([*evidence.publishes, *evidence.observed]):
        for request in evidence.removals(stream):
            if request.outcome is Outcome.OK:
                confirmed.setdefault(stream, Confirmed()).add_removal_request(request)
    for stream, removals in confirmed.items():
        acked = {p.value: p for p in evidence.publishes.get(stream, []) if p.outcome is Outcome.OK}
        for node in evidence.observed.get(stream, []):
            for seq, value in node.messages:
                publish = acked.get(value)
                removal = None if publish is None or publish.seq != seq else removals.find_removal_of(publish)
                if removal is not None:
                    expected, actual = f"the removal of {publish}", f"{node.server} still held {value}"
                    findings.append(format_violation(node.at, removal, expected=expected, actual=actual))
    for stream, nodes in evidence.observed.items():
        keeping = [each for each in evidence.removals(stream) if each.record.keep and each.outcome is Outcome.OK]
        findings += [
            problem for node in nodes for each in keeping for problem in _check_purge_keep(evidence, node, each)
        ]
    return verdict_from_findings("P11", P11, findings, examined=sum(removals.count for removals in confirmed.values()))


def _check_purge_keep(evidence: Evidence, node: Observed, purge: Request) -> list[Finding]:
    """Return a violation if more messages survived a purge on a server than the ``keep`` option allows."""
    subject = purge.record.subject.encode()
    before = {
        publish.seq
        for publish in evidence.publishes.get(node.stream, [])
        if publish.outcome is Outcome.OK and publish.effective_by < purge.invoked and not publish.duplicate
        if not subject or (publish.subject and matches(subject, publish.subject.encode()))
    }
    left = [value for seq, value in node.messages if seq in before]
    if len(left) <= purge.record.keep:
        return []
    expected = f"at most {format_count(purge.record.keep, 'earlier message')} to remain"
    actual = f"{node.server} still held {left[0]} and {len(left) - 1} more"
    return [format_violation(node.at, purge, expected=expected, actual=actual)]


@final
class Confirmed:
    """The successful deletes and purges of one stream, indexed so that each message needs only one lookup.

    A purge with the ``keep`` option is ignored, because the history does not show which messages the purge kept.
    """

    def __init__(self) -> None:
        self.count = 0
        self._deletes: dict[Seq, Request] = {}
        self._purges: dict[str, list[Request]] = {}
        """The purge requests for each subject filter, without those that a later purge covers completely.

        The purges for one subject filter are stored in decreasing order of their end sequence.
        """

    def add_removal_request(self, request: Request) -> None:
        """Add a delete or purge request. Requests must be added in the order in which clients sent them."""
        self.count += 1
        if request.record.action is Action.DELETE:
            self._deletes[request.record.seq] = request
            return
        if request.record.keep:
            return
        purges = self._purges.setdefault(request.record.subject, [])
        while purges and _first_unpurged_seq(purges[-1]) <= _first_unpurged_seq(request):
            purges.pop()
        purges.append(request)

    def find_removal_of(self, publish: Publish) -> Request | None:
        """Return a delete or purge of the message that was sent after the publish was acknowledged, or None."""
        deleted = self._deletes.get(publish.seq)
        if deleted is not None and deleted.invoked > publish.effective_by:
            return deleted
        for subject, purges in self._purges.items():
            if subject and not matches(subject.encode(), publish.subject.encode()):
                continue
            at = bisect_right(purges, publish.effective_by, key=_invocation_time)
            if at < len(purges) and publish.seq < _first_unpurged_seq(purges[at]):
                return purges[at]
        return None


def _invocation_time(request: Request) -> Nanos:
    return request.invoked


def _first_unpurged_seq(request: Request) -> Seq:
    """Return the first sequence that a purge did not remove."""
    return request.record.seq or NEVER


def _find_exceeded_limits(sized: Sized, limits: StreamTerms) -> list[Finding]:
    findings: list[Finding] = []
    if 0 < limits.max_msgs < sized.messages:
        findings.append(
            _format_replica_state_violation(
                sized, f"at most {format_count(limits.max_msgs, 'message')}", str(sized.messages)
            )
        )
    if 0 < limits.max_bytes < sized.size:
        findings.append(
            _format_replica_state_violation(sized, f"at most {format_count(limits.max_bytes, 'byte')}", str(sized.size))
        )
    return findings


def _subjects_by_value(evidence: Evidence) -> dict[str, str]:
    """Return a mapping from each published value to its subject."""
    return {publish.value: publish.subject for publishes in evidence.publishes.values() for publish in publishes}


def check_space_reclaimed(evidence: Evidence) -> Verdict:
    """P16: check that servers end the run with little unused space and with no data of deleted streams."""
    stocks = list(evidence.of(LeaksChecked))
    findings = [
        format_violation(
            stock.at, f"final leak check of {stock.server}", expected="no unused data", actual=f"it held {what}"
        )
        for stock in stocks
        for what in stock.needless
    ]
    return verdict_from_findings("P16", P16, findings, examined=len(stocks), kind=Kind.LIVENESS)
