"""Checkers for leadership: R1 (one leader per term) and the liveness properties L1, L3 and L4."""

from bisect import bisect_left, bisect_right
from collections import Counter
from itertools import pairwise
from typing import Final

from refjs.core.cluster.clients.handover import PAUSE_TIMEOUT
from refjs.core.cluster.groups.logs import META
from refjs.core.types.units import MILLISECOND, Nanos
from refjs.support.wording import format_count
from sim.checkers.evidence import DELETIONS, Evidence, Publish, describe_pull_request
from sim.checkers.verdict import Finding, Kind, Verdict, format_violation, seconds, verdict_from_findings
from sim.histories.records import CONNECTION_BROKE, Action, Elected, Mark, Marked, Outcome, Pulled, PullEnded
from sim.plans.actions import Backup, Converse, Meddle, Play, Survey
from sim.world.world import NEVER

R1: Final = "at most one server leads a group in a term"
L1: Final = "every Raft group has a leader within the time limit after faults are healed"
L3: Final = "every publish and pull gets a response once the cluster has had time to recover"
L4: Final = "elections stop once the cluster has had time to recover"

ENDS_LEAD: Final = frozenset({Mark.DEPOSED, Mark.KILLED, Mark.POWER_FAILED})


def check_election_safety(evidence: Evidence) -> Verdict:
    """R1: check that each group has at most one leader per term, and that every leader had a quorum of votes."""
    findings: list[Finding] = []
    leaders: dict[tuple[str, int], Marked] = {}
    led = [mark for mark in evidence.marks if mark.mark is Mark.LED]
    for mark in led:
        first = leaders.setdefault((mark.group, mark.term), mark)
        if first.server != mark.server:
            request = f"election in {mark.group} for term {mark.term}"
            expected = f"only {first.server} (leader from {seconds(first.at)}) to win"
            findings.append(
                format_violation(mark.at, request, expected=expected, actual=f"{mark.server} became leader too")
            )
    for won in evidence.of(Elected):
        if won.lacks:
            request = f"election in {won.group} for term {won.term}"
            actual = f"{won.server} became leader {format_count(won.lacks, 'vote')} short of a quorum"
            findings.append(
                format_violation(won.at, request, expected="a quorum of votes for the winner", actual=actual)
            )
    return verdict_from_findings("R1", R1, findings, examined=len(led))


def check_leader_after_heal(evidence: Evidence) -> Verdict:
    """L1: check that each Raft group that ever had a leader has a leader again in time after faults are healed.

    The time limit for electing a stream leader starts only when the metadata group has a leader. The checker skips a
    Raft group whose election deadline falls after the end of the run, or while a client is changing the group.
    """
    has_led = any(mark.mark is Mark.LED for mark in evidence.marks)
    if evidence.quiet_at is None:
        return verdict_from_findings("L1", L1, [], examined=0, note="the run has no fault-free final phase")
    has_served = any(p.outcome is Outcome.OK for publishes in evidence.publishes.values() for p in publishes)
    if not has_led and (has_served or len(evidence.servers) == 1):
        return verdict_from_findings("L1", L1, [], examined=0, note="leadership changes were not recorded")
    if evidence.ended_at < evidence.quiet_at + evidence.bounds.leader_ns:
        return verdict_from_findings(
            "L1",
            L1,
            [
                _format_no_leader_violation(
                    evidence, evidence.ended_at, "the run ended before the time limit had elapsed"
                )
            ],
            examined=0,
            kind=Kind.LIVENESS,
        )
    findings = (
        [] if has_led else [_format_no_leader_violation(evidence, evidence.ended_at, "no group had ever had a leader")]
    )
    groups = _find_groups_that_must_have_leader(evidence)
    for group in groups:
        limit = election_deadline(evidence, group)
        is_due = limit <= evidence.ended_at and not _may_be_client_caused_election(evidence, group, limit)
        if is_due and not leaders_at(evidence.marks, limit).get(group):
            findings.append(_format_no_leader_violation(evidence, limit, f"{group} had no leader"))
    return verdict_from_findings("L1", L1, findings, examined=len(groups), kind=Kind.LIVENESS)


def _format_no_leader_violation(evidence: Evidence, at: Nanos, actual: str) -> Finding:
    request = f"elections after the faults were healed at {seconds(evidence.quiet_at or 0)}"
    return format_violation(
        at, request, expected=f"a leader within {seconds(evidence.bounds.leader_ns)}", actual=actual
    )


def _find_groups_that_must_have_leader(evidence: Evidence) -> list[str]:
    """Return the groups that had a leader, except those of streams that were deleted or were created late."""
    first: dict[str, Nanos] = {}
    for mark in evidence.marks:
        if mark.mark is Mark.LED:
            first.setdefault(mark.group, mark.at)
    deletions = evidence.asked(Action.DELETE_STREAM)
    early = [each for each in evidence.asked(Action.CREATE_STREAM) if each.effective_by <= (evidence.quiet_at or 0)]
    return sorted(
        group
        for group, led in first.items()
        if not any(f"/{each.record.target}-" in group and each.effective_by > led for each in deletions)
        if "/" not in group
        or led <= election_deadline(evidence, group)
        or any(f"/{e.record.target}-" in group for e in early)
    )


def _may_be_client_caused_election(evidence: Evidence, group: str, when: Nanos) -> bool:
    """Return whether a client may have caused a group to lack or change its leader at ``when``, after the faults.

    Vectors, traces and backups create and delete streams, restart servers and ask leaders to step down. A stream that
    is created, scaled or moved elects a leader, and a server that leaves a group or the cluster hands over first.
    """
    slack, quiet_at = evidence.bounds.leader_ns, evidence.quiet_at or 0
    actions = () if evidence.plan is None else evidence.plan.clients or ()
    starts = [each.at_ms * MILLISECOND for each in actions if isinstance(each, Converse | Play | Backup | Survey)]
    starts += [each.try_ms * MILLISECOND for each in actions if isinstance(each, Meddle)]
    if any(start <= when for start in starts if start >= quiet_at) or (
        starts and _is_unplanned_stream_group(evidence, group)
    ):
        return True
    requests = evidence.asked(Action.CREATE_STREAM, Action.REMOVE_PEER, Action.MOVE, Action.CANCEL_MOVE)
    requests += [
        each
        for each in evidence.asked(Action.UPDATE_STREAM)
        if was_move_or_scale_requested(evidence, each.record.target)
    ]
    spans = [(each.invoked, each.effective_by) for each in requests if f"/{each.record.target}-" in group]
    spans += [
        (mark.at - slack, mark.at)
        for mark in evidence.marks
        if mark.mark in (Mark.JOINED, Mark.REMOVED) or (mark.mark is Mark.LEFT and mark.group == group)
    ]
    return any(since <= when <= until + slack and until > quiet_at for since, until in spans)


def _is_unplanned_stream_group(evidence: Evidence, group: str) -> bool:
    """Return whether a group belongs to a stream that a vector, a trace or a backup created."""
    created = evidence.asked(Action.CREATE_STREAM)
    return group != META and not any(f"/{each.record.target}-" in group for each in created)


def was_move_or_scale_requested(evidence: Evidence, stream: str) -> bool:
    """Return whether a client asked to change a stream's replica count or placement."""
    return len({(terms.num_replicas, terms.tags) for terms in evidence.all_terms(stream)}) > 1


def check_publishes_after_heal(evidence: Evidence) -> Verdict:
    """L3: check that no publish fails, times out or hangs after the deadline for electing leaders.

    A publish that was sent before the election deadline must also get a response. A publish with an expected last
    sequence may be rejected at any time. The checker skips deleted streams and streams that may reject messages when
    full.
    """
    if evidence.quiet_at is None:
        return verdict_from_findings("L3", L3, [], examined=0, note="the run has no fault-free final phase")
    since = election_deadline(evidence)
    there = [
        each
        for each in evidence.publishes
        if not evidence.may_be_gone(each) and not had_discard_new_limit(evidence, each)
    ]
    asked = [publish for stream in there for publish in _find_publishes_to_live_stream(evidence, stream)]
    late = [publish for publish in asked if publish.invoked >= since and not _failed_due_to_crash(evidence, publish)]
    waiting = _find_waiting_publishes(evidence, asked, since) + _find_abandoned_publishes(evidence, asked, since)
    findings = [
        _format_no_ack_violation(evidence, publish, since)
        for publish in late + waiting
        if not _has_normal_publish_response(publish)
    ]
    pulls = [] if evidence.had_wrong_clocks() else [each for each in evidence.of(Pulled) if each.at >= since]
    findings += _find_unanswered_pulls(evidence, pulls) + _find_unanswered_info_requests(evidence, since)
    return verdict_from_findings("L3", L3, findings, examined=len(late) + len(waiting) + len(pulls), kind=Kind.LIVENESS)


def _find_publishes_to_live_stream(evidence: Evidence, stream: str) -> list[Publish]:
    """Return the publishes to a stream, except those that may have failed between its deletion and its recreation."""
    publishes = evidence.publishes[stream]
    created = [each.effective_by for each in evidence.asked(Action.CREATE_STREAM) if each.record.target == stream]
    for deletion in evidence.asked(Action.DELETE_STREAM):
        if deletion.record.target == stream:
            back = min((at for at in created if at > deletion.effective_by), default=deletion.effective_by)
            limit = back + evidence.bounds.answer_ns
            publishes = [
                p
                for p in publishes
                if _has_normal_publish_response(p)
                or p.invoked > back
                or not deletion.invoked <= p.waited_until <= limit
            ]
    return publishes


def _format_no_ack_violation(evidence: Evidence, publish: Publish, since: Nanos) -> Finding:
    expected = f"an acknowledgement because the cluster should have recovered by {seconds(since)}"
    if publish.waited_until == NEVER:
        return format_violation(
            evidence.ended_at, publish, expected=expected, actual="the run ended without a response"
        )
    actual = "the publish failed" if publish.outcome is Outcome.FAIL else "the client gave up without a response"
    return format_violation(publish.waited_until, publish, expected=expected, actual=actual)


def _find_unanswered_pulls(evidence: Evidence, pulls: list[Pulled]) -> list[Finding]:
    """Return a violation for each pull request that got neither a full batch nor a final status in time."""
    timeout = evidence.bounds.pull_ns
    if not timeout:
        return []
    over = {(each.client, each.pull) for each in evidence.of(PullEnded)}
    got = Counter([(each.client, each.pull) for each in evidence.delivered])
    asked: dict[str, list[Pulled]] = {}
    ends = _crash_times(evidence)
    for pull in pulls:
        asked.setdefault(pull.client, []).append(pull)
    return [
        format_violation(
            following.at,
            describe_pull_request(pull),
            expected=f"{format_count(pull.batch, 'message')} or a final status",
            actual=f"the client gave up with {format_count(got[pull.client, pull.pull], 'message')} and no status",
        )
        for each in asked.values()
        for pull, following in pairwise(each)
        if (pull.client, pull.pull) not in over and got[pull.client, pull.pull] < pull.batch
        if following.at - pull.at >= timeout
        if not any(pull.at - evidence.bounds.leader_ns <= end <= following.at for end in ends)
        if not _may_have_reached_dead_server(evidence, pull)
    ]


def _may_have_reached_dead_server(evidence: Evidence, pull: Pulled) -> bool:
    """Return whether a pull request for a deleted consumer may have been routed to a server that is gone.

    The only response to such a request is the status 503, which requires that no server has interest in its subject. A
    server that disappears without closing its routes still counts as interested.
    """
    if evidence.plan is None or (evidence.plan.setup is not None and evidence.plan.setup.routes_end):
        return False
    names = (pull.consumer, pull.consumer.partition("/")[0])
    return (
        any(mark.mark is Mark.GONE and mark.at <= pull.at for mark in evidence.marks)
        and any(each.record.target in names and each.invoked <= pull.at for each in evidence.asked(*DELETIONS))
        and evidence.may_be_gone(pull.consumer)
    )


def _crash_times(evidence: Evidence) -> list[Nanos]:
    """Return the times at which servers were killed or lost power."""
    return [mark.at for mark in evidence.marks if mark.mark in (Mark.KILLED, Mark.POWER_FAILED)]


def _failed_due_to_crash(evidence: Evidence, publish: Publish) -> bool:
    """Return whether a publish failed because a server stopped during or shortly before the publish.

    A conformance vector can stop a server even after the simulator has healed all faults. If a server lost power, the
    next publish on an existing connection to that server fails, however long after the power failure the client sends
    it.
    """
    if _has_normal_publish_response(publish):
        return False
    ends = _crash_times(evidence)
    since = publish.invoked - evidence.bounds.leader_ns
    if publish.error == CONNECTION_BROKE:
        theirs = [p.effective_by for each in evidence.publishes.values() for p in each if p.client == publish.client]
        since = max([0, *(at for at in theirs if at < publish.invoked)])
    return any(since <= at <= publish.waited_until for at in ends)


def _find_unanswered_info_requests(evidence: Evidence, since: Nanos) -> list[Finding]:
    """Return a violation for each long period in which a client's consumer info requests got no response.

    A consumer info response must arrive promptly if no fault occurs. After a fault, the servers get more time to
    respond, measured from the deadline for electing leaders. The checker tolerates one unanswered consumer info
    request, because the client then switches to another server.
    """
    pause = evidence.bounds.floor_ns
    if not pause:
        return []
    reports: dict[str, list[Nanos]] = {}
    for request in evidence.asked(Action.CREATE_CONSUMER):
        if request.outcome is Outcome.OK and request.record.target in evidence.consumers:
            reports.setdefault(request.record.target, [request.effective_by])
    for floor in evidence.floors:
        if floor.consumer in reports:
            reports[floor.consumer].append(floor.at)
    ends = _crash_times(evidence)
    disturbed = [mark.at for mark in evidence.marks if mark.mark is not Mark.LED or mark.term > 1]
    findings: list[Finding] = []
    for consumer, times in reports.items():
        if evidence.may_be_gone(consumer):
            continue
        for last, following in pairwise([*times, evidence.ended_at]):
            soon = last + 2 * pause + evidence.bounds.clock_ns
            is_fault_free = bisect_left(disturbed, last) == bisect_right(disturbed, soon)
            led = max([since, *(end + evidence.bounds.leader_ns for end in ends if end <= following)])
            if following > (soon if is_fault_free else max(last, led) + 2 * pause + evidence.bounds.answer_ns):
                polls, expected = f"info requests for consumer {consumer}", f"a response every {seconds(pause)}"
                actual = f"there had been no response since {seconds(last)}"
                findings.append(format_violation(following, polls, expected=expected, actual=actual))
    return findings


def had_discard_new_limit(evidence: Evidence, stream: str) -> bool:
    """Return whether a stream ever had a limit with the discard policy ``new``."""
    limited = [terms for terms in evidence.all_terms(stream) if terms.max_msgs > 0 or terms.max_bytes > 0]
    return any(terms.discard == "new" for terms in limited)


def _find_waiting_publishes(evidence: Evidence, asked: list[Publish], since: Nanos) -> list[Publish]:
    """Return each client's last publish if it was sent before ``since`` and is still waiting for a response."""
    if evidence.ended_at < since + evidence.bounds.answer_ns:
        return []
    latest = {publish.client: publish for publish in asked}
    return [publish for publish in latest.values() if publish.waited_until == NEVER and publish.invoked < since]


def _find_abandoned_publishes(evidence: Evidence, asked: list[Publish], since: Nanos) -> list[Publish]:
    """Return the publishes that were sent before ``since`` and that clients abandoned long after that time.

    A publish normally gets a grace period after ``since`` in which to receive its response. The checker allows no grace
    period if no publish at all succeeded after faults were healed.
    """
    healed = evidence.quiet_at or 0
    is_served = any(publish.outcome is Outcome.OK and publish.effective_by > healed for publish in asked)
    limit = since + evidence.bounds.answer_ns if is_served else since
    return [
        p for p in asked if p.invoked < since and limit < p.waited_until < NEVER and not _has_normal_publish_response(p)
    ]


def _has_normal_publish_response(publish: Publish) -> bool:
    """Return whether a publish got a normal response. A conditional publish may lose a race and be rejected."""
    return publish.acknowledged or (publish.outcome is Outcome.FAIL and publish.expects is not None)


def check_stable_leadership(evidence: Evidence) -> Verdict:
    """L4: check that leadership does not change after the deadline for electing leaders, unless a client causes it."""
    if evidence.quiet_at is None:
        return verdict_from_findings("L4", L4, [], examined=0, note="the run has no fault-free final phase")
    after = [mark for mark in evidence.marks if mark.mark is Mark.LED and mark.at >= evidence.quiet_at]
    first = {mark.group: mark for mark in reversed(evidence.marks) if mark.mark is Mark.LED}
    needed = _find_groups_that_must_have_leader(evidence)
    after = [mark for mark in after if mark is not first[mark.group] or mark.group in needed]
    due = {mark.group: election_deadline(evidence, mark.group) for mark in after}
    late = [
        mark
        for mark in after
        if mark.at >= due[mark.group] and not _may_be_client_caused_election(evidence, mark.group, mark.at)
    ]
    late = [mark for mark in late if not _may_be_requested_handover(evidence, mark)]
    findings = [
        format_violation(
            m.at,
            f"election in {m.group} for term {m.term}",
            expected=f"elections to have stopped by {seconds(due[m.group])}",
            actual=f"{m.server} became leader",
        )
        for m in late
    ]
    examined = sum(mark.mark is Mark.LED for mark in evidence.marks)
    return verdict_from_findings("L4", L4, findings, examined=examined, kind=Kind.LIVENESS)


def _may_be_requested_handover(evidence: Evidence, led: Marked) -> bool:
    """Return whether an election may complete a handover that an operator requested before faults were healed.

    A leader prepares a handover for up to ``PAUSE_TIMEOUT``, which ``quicker`` does not shorten.
    """
    name = "the metadata" if led.group == META else led.group.partition("/")[2].rpartition("-")[0]
    requests = (f"whoever leads {name} ", f"whoever leads {name}/", "asked to step down")
    is_soon = led.at <= (evidence.quiet_at or 0) + PAUSE_TIMEOUT + evidence.bounds.leader_ns
    return is_soon and any(mark.mark is Mark.STRUCK and mark.detail.startswith(requests) for mark in evidence.marks)


def election_deadline(evidence: Evidence, group: str = "") -> Nanos:
    """Return the deadline by which a group must have a leader, or by which all groups must if ``group`` is empty.

    The election deadline is ``NEVER`` if the run never heals its faults. The metadata group must elect a leader before
    the stream groups can. A restarted server learns which stream groups it belongs to only after the metadata group has
    a leader.
    """
    if evidence.quiet_at is None:
        return NEVER
    due = evidence.quiet_at + evidence.bounds.leader_ns
    led = [mark.at for mark in evidence.marks if mark.mark is Mark.LED and mark.group == META and mark.at < due]
    return due if group == META or not led else max(due, led[-1] + evidence.bounds.leader_ns)


def had_time_to_recover(evidence: Evidence) -> bool:
    """Return whether the run continued long enough after healing to add servers, remove servers and move streams.

    If an operator forces the surviving servers to continue without a quorum, the time allowed for recovery starts
    again. The operator can force the surviving servers to continue only after the old leader has stepped down.
    """
    rescues = [mark.at + evidence.bounds.leader_ns for mark in evidence.marks if mark.detail.startswith("rescued")]
    return max([election_deadline(evidence, META), *rescues]) + evidence.bounds.answer_ns <= evidence.ended_at


def had_stale_leader(evidence: Evidence, stream: str, since: Nanos, until: Nanos) -> bool:
    """Return whether a stale leader of the stream was active at any time between ``since`` and ``until``.

    A stale leader is a server that still acts as leader although another server has won a later election. Client
    requests reach both the stale leader and the new leader, or only the stale leader if the new leader is down.
    """
    moments = [since, *(mark.at for mark in evidence.marks if mark.mark is Mark.LED and since < mark.at <= until)]
    return any(
        len(terms) > 1 or min(terms.values()) < _latest_term(evidence.marks, group, moment)
        for moment in moments
        for group, terms in leaders_at(evidence.marks, moment).items()
        if terms and f"/{stream}-" in group
    )


def _latest_term(marks: list[Marked], group: str, when: Nanos) -> int:
    """Return the highest term in which a group had elected a leader by time ``when``."""
    return max([mark.term for mark in marks if mark.mark is Mark.LED and mark.group == group and mark.at <= when])


def leaders_at(marks: list[Marked], when: Nanos) -> dict[str, dict[str, int]]:
    """Return the servers that act as leader of each group at time ``when``, with their terms."""
    leaders: dict[str, dict[str, int]] = {}
    for mark in marks:
        if mark.at > when:
            break
        if mark.mark is Mark.LED:
            leaders.setdefault(mark.group, {})[mark.server] = mark.term
        elif mark.mark in ENDS_LEAD:
            for group, terms in leaders.items():
                if mark.group in {"", group}:
                    terms.pop(mark.server, None)
    return leaders
