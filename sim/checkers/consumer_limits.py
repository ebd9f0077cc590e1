"""Checkers for consumer limits: C5 (pending acks, waiting pulls and batch sizes) and C9 (pausing)."""

from typing import Final

from refjs.core.types.units import Nanos
from refjs.support.wording import format_count
from sim.checkers.delivery_order import earliest_send_times
from sim.checkers.evidence import Evidence, describe_delivery, describe_pull_request, describe_reported_value
from sim.checkers.leadership import election_deadline, had_stale_leader
from sim.checkers.verdict import Finding, Verdict, format_violation, seconds, verdict_from_findings
from sim.histories.records import Action, ConsumerTerms, Delivered, FloorSeen, Mark, Outcome, Pulled, PullEnded
from sim.world.world import NEVER

C5: Final = "consumers respect max_deliver, max_ack_pending, max_waiting, and each pull's batch size and expiry"
C9: Final = "a paused consumer delivers nothing"

DEPOSED: Final = "409 Leadership Change"
"""The status that a server sends after it stops being the consumer's leader (CLU-CON-002)."""


def check_consumer_limits(evidence: Evidence) -> Verdict:
    """C5: check that no consumer exceeds its limits, using both server reports and client observations."""
    terms = evidence.consumer_terms()
    findings: list[Finding] = []
    for floor in evidence.floors:
        limits = terms.get(floor.consumer, ConsumerTerms())
        for name, count, most in (
            ("pending acks", floor.pending, limits.max_ack_pending),
            ("waiting pulls", floor.waiting, limits.max_waiting),
        ):
            if 0 < most < count:
                findings.append(_format_info_count_violation(floor, f"at most {most} {name}", count))
    findings += [
        format_violation(
            each.at,
            describe_delivery(each),
            expected=f"a delivery count within max_deliver {most}",
            actual=f"the delivery count was {each.delivery}",
        )
        for each in evidence.delivered
        if 0 < (most := terms.get(each.consumer, ConsumerTerms()).max_deliver) < each.delivery
    ]
    pulls = evidence.of(Pulled)
    findings += _find_deliveries_beyond_pull(evidence, pulls) + _check_num_waiting(evidence, pulls)
    return verdict_from_findings("C5", C5, findings, examined=len(evidence.floors) + len(pulls))


def check_no_paused_delivery(evidence: Evidence) -> Verdict:
    """C9: check that a consumer sends no messages between a confirmed pause and the next resume request.

    The check is skipped if any server clock was skewed, because the server's clock determines when a pause ends.
    """
    findings: list[Finding] = []
    pauses = {} if evidence.had_wrong_clocks() else pause_intervals(evidence)
    sent = earliest_send_times(evidence) if pauses else {}
    for delivered in evidence.delivered:
        earliest = sent.get((delivered.consumer, delivered.consumer_seq), 0)
        for begin, end in pauses.get(delivered.consumer, []):
            if earliest > begin and delivered.at < end:
                request = f"pause of {delivered.consumer} (confirmed at {seconds(begin)})"
                actual = f"{delivered.client} received {_describe_delivery(delivered)}"
                findings.append(format_violation(delivered.at, request, expected="no delivery", actual=actual))
    return verdict_from_findings("C9", C9, findings, examined=sum(map(len, pauses.values())))


def _find_deliveries_beyond_pull(evidence: Evidence, pulls: list[Pulled]) -> list[Finding]:
    """Return a violation for each delivery that exceeded its pull's batch size or arrived after the pull ended.

    If a deposed leader ends a pull with a leadership change status, the new leader may still serve that pull.
    """
    findings: list[Finding] = []
    asked = {(pull.client, pull.pull): pull for pull in pulls}
    ends = {(end.client, end.pull): end for end in evidence.of(PullEnded)}
    counts: dict[tuple[str, int], int] = {}
    for delivered in evidence.delivered if pulls else []:
        key = delivered.client, delivered.pull
        pull = asked.get(key)
        if pull is None:
            continue
        counts[key] = counts.get(key, 0) + 1
        if counts[key] == pull.batch + 1:
            expected, actual = (
                f"at most {format_count(pull.batch, 'message')}",
                f"it also received {_describe_delivery(delivered)}",
            )
            findings.append(
                format_violation(delivered.at, describe_pull_request(pull), expected=expected, actual=actual)
            )
        end = ends.get(key)
        if end is not None and delivered.at > end.at and not _may_be_served_elsewhere(evidence, pull, end):
            expected = f"no message after the request ended at {seconds(end.at)} ({end.reason})"
            actual = f"it received {_describe_delivery(delivered)}"
            findings.append(
                format_violation(delivered.at, describe_pull_request(pull), expected=expected, actual=actual)
            )
    return findings


def _check_num_waiting(evidence: Evidence, pulls: list[Pulled]) -> list[Finding]:
    """Return a violation for each consumer info response that reports too few waiting pull requests.

    Only pull requests sent after the deadline for electing leaders are counted. A pull request must also have been open
    for some time before and after the consumer info response. The time margin ensures that neither the pull request nor
    its final response was in transit when the server counted.
    """
    slack, acked = evidence.bounds.clock_ns // 2, election_deadline(evidence)
    over: dict[tuple[str, int], Nanos] = {(end.client, end.pull): end.at for end in evidence.of(PullEnded)}
    for delivered in evidence.delivered:
        key = delivered.client, delivered.pull
        over[key] = min(over.get(key, NEVER), delivered.at)
    waits: dict[str, list[tuple[Nanos, Nanos]]] = {}
    for pull in pulls:
        end = over.get((pull.client, pull.pull))
        if pull.at >= acked and end is not None:
            waits.setdefault(pull.consumer, []).append((pull.at + slack, end - slack))
    findings: list[Finding] = []
    for floor in evidence.floors if waits else []:
        least = sum(begin < floor.at < end for begin, end in waits.get(floor.consumer, []))
        if floor.waiting < least:
            findings.append(
                _format_info_count_violation(floor, f"at least {format_count(least, 'waiting pull')}", floor.waiting)
            )
    return findings


def _may_be_served_elsewhere(evidence: Evidence, pull: Pulled, end: PullEnded) -> bool:
    """Return whether another server may still serve a pull that a former leader has ended.

    A pull request can reach two servers if both servers believe that they are the leader. A pull request that a network
    partition delayed can also reach the new leader after the former leader has ended the request.
    """
    stream = pull.consumer.partition("/")[0]
    return end.reason == DEPOSED and (
        had_stale_leader(evidence, stream, pull.at, end.at) or _has_any_partition_at(evidence, pull.at)
    )


def _has_any_partition_at(evidence: Evidence, when: Nanos) -> bool:
    """Return whether any two servers are partitioned from each other at time ``when``."""
    links = {
        mark.server: mark.mark for mark in evidence.marks if mark.mark in {Mark.CUT, Mark.HEALED} and mark.at <= when
    }
    return Mark.CUT in links.values()


def pause_intervals(evidence: Evidence) -> dict[str, list[tuple[Nanos, Nanos]]]:
    """Return the intervals in which each consumer was certainly paused, allowing for clock differences."""
    pauses: dict[str, list[tuple[Nanos, Nanos]]] = {}
    for request in evidence.requests:
        windows = pauses.setdefault(request.record.target, [])
        if request.record.action is Action.PAUSE and request.outcome is Outcome.OK:
            ends = request.record.until or NEVER
            windows.append((request.effective_by, ends - evidence.bounds.clock_ns))
        elif request.record.action in {Action.RESUME, Action.PAUSE, Action.DELETE_CONSUMER} and windows:
            windows[-1] = windows[-1][0], min(windows[-1][1], request.invoked)
    return {consumer: windows for consumer, windows in pauses.items() if windows}


def _describe_delivery(delivered: Delivered) -> str:
    return f"{delivered.value} (sequence {delivered.seq})"


def _format_info_count_violation(floor: FloorSeen, expected: str, count: int) -> Finding:
    request = f"info request for consumer {floor.consumer}"
    return format_violation(floor.at, request, expected=expected, actual=describe_reported_value(floor, count))
