"""Checkers for the Raft logs that the simulator recorded during a run: R2 to R10, and R13.

A log digest is a hash of all entries up to an index, so two logs can be compared by comparing their digests.
"""

from typing import Final

from refjs.core.types.units import SECOND, Nanos
from refjs.support.wording import format_count
from sim.checkers.evidence import Evidence
from sim.checkers.uptimes import Uptimes
from sim.checkers.verdict import Finding, Verdict, format_violation, seconds, verdict_from_findings
from sim.histories.records import REFERENCE, CutBack, Elected, Logged, Mark, Promised, Summed, Unequal, Voted

_LATE_NS: Final[Nanos] = 5 * SECOND
"""How long a leader may still count a follower's acknowledgement after that follower loses its disk."""

_DIGEST_SHOWN: Final = 16

R2: Final = "a leader only appends to its log"
R3: Final = "logs that agree on one entry agree on all earlier entries"
R4: Final = "every leader's log contains all entries committed before its election"
R5: Final = "no two servers commit different entries at the same index"
R6: Final = "a server's term never decreases, and the server votes at most once per term"
R7: Final = "the commit index never decreases, and no committed entry is truncated"
R8: Final = "every committed entry is on disk on a majority of the voters"
R9: Final = "the majorities of two consecutive Raft memberships always overlap"
R10: Final = "restoring a snapshot gives the same state as applying the log that it replaces"
R13: Final = "no server acknowledges data or sends a vote before it is durable on disk"

_PROMISES: Final = {
    "vote": ("vote", "term {}"),
    "log": ("acknowledgement of log entries", "index {}"),
    "stream": ("response to a publish", "sequence {}"),
    "ack": ("response to an ack", "the ack from {}"),
    "fence": ("return to voting after a data loss", "index {}"),
}


def check_leader_append_only(evidence: Evidence) -> Verdict:
    """R2: check that no server truncated its log while it was the leader."""
    findings = [
        _format_truncation_violation(cut, f"no truncation because it was the leader in term {cut.leading}")
        for cut in evidence.of(CutBack)
        if cut.leading
    ]
    led = sum(mark.mark is Mark.LED for mark in evidence.marks)
    return verdict_from_findings("R2", R2, findings, examined=led if evidence.of(Logged) else 0)


def _format_truncation_violation(cut: CutBack, expected: str) -> Finding:
    cause = "a leader told it to truncate" if cut.refused else "it truncated"
    actual = f"{cause} its log to index {cut.index}"
    return format_violation(cut.at, f"log update on {cut.server} in {cut.group}", expected=expected, actual=actual)


def check_log_matching(evidence: Evidence) -> Verdict:
    """R3: check that two logs with an entry of the same index and term have the same digest up to that entry."""
    findings: list[Finding] = []
    first: dict[tuple[str, int, int], Logged] = {}
    logs = evidence.of(Logged)
    for log in logs:
        other = first.setdefault((log.group, log.index, log.term), log)
        if other.digest != log.digest:
            expected = f"the same earlier entries as on {other.server}, which had this entry at {seconds(other.at)}"
            findings.append(
                format_violation(
                    log.at, _describe_log_event(log), expected=expected, actual="the earlier entries differed"
                )
            )
    return verdict_from_findings("R3", R3, findings, examined=len(logs))


def check_leader_completeness(evidence: Evidence) -> Verdict:
    """R4: check that a new leader's log contains every entry that any server knew to be committed."""
    elections = evidence.of(Elected)
    findings = [
        format_violation(
            won.at,
            f"election in {won.group} for term {won.term}",
            expected=f"a winner with all {won.due} committed entries",
            actual=f"{won.server} became leader with {f'only {won.index}' if won.index < won.due else 'other'} entries",
        )
        for won in elections
        if (won.index, won.digest) != (won.due, won.due_digest)
    ]
    return verdict_from_findings("R4", R4, findings, examined=len(elections))


def check_commits_agree(evidence: Evidence) -> Verdict:
    """R5: check that all servers that committed an index had the same log up to that index."""
    findings: list[Finding] = []
    first: dict[tuple[str, int], Logged] = {}
    commits = [log for log in evidence.of(Logged) if log.committed]
    for log in commits:
        other = first.setdefault((log.group, log.index), log)
        if other.digest != log.digest:
            expected = f"the entries that {other.server} committed up to this index at {seconds(other.at)}"
            actual = f"{log.server} committed different entries"
            findings.append(format_violation(log.at, _describe_log_event(log), expected=expected, actual=actual))
    return verdict_from_findings("R5", R5, findings, examined=len(commits))


def check_one_vote_per_term(evidence: Evidence) -> Verdict:
    """R6: check that a server's term never decreases and that the server votes once per term, even across restarts.

    A server that loses its disk counts as a new server, as does a server that leaves a group and rejoins it. A server
    with an empty log can safely forget its earlier votes, because its vote counts only in an election in which all
    servers vote.
    """
    findings: list[Finding] = []
    latest: dict[tuple[str, str], Voted] = {}
    votes = evidence.of(Voted)
    forgets = [mark for mark in evidence.marks if mark.mark in {Mark.WIPED, Mark.LEFT}]
    for voted in votes:
        while forgets and forgets[0].at <= voted.at:
            lost = forgets.pop(0)
            latest = {
                (server, group): vote
                for (server, group), vote in latest.items()
                if server != lost.server or lost.group not in {"", group}
            }
        before = latest.setdefault((voted.server, voted.group), voted)
        latest[voted.server, voted.group] = voted
        request, earlier = f"vote of {voted.server} in {voted.group}", seconds(before.at)
        if voted.term < before.term:
            expected = f"at least term {before.term}, which it had reached at {earlier}"
            findings.append(
                format_violation(voted.at, request, expected=expected, actual=f"it went back to term {voted.term}")
            )
        elif voted.term == before.term and before.vote and voted.vote != before.vote:
            expected = f"the vote for {before.vote} in term {voted.term} that it had cast at {earlier}"
            actual = f"it voted for {voted.vote or 'nobody'}"
            findings.append(format_violation(voted.at, request, expected=expected, actual=actual))
    return verdict_from_findings("R6", R6, findings, examined=len(votes))


def check_commits_persist(evidence: Evidence) -> Verdict:
    """R7: check that a running server's commit index never decreases and that no server truncates committed entries."""
    findings = [
        _format_truncation_violation(cut, f"the committed entries up to index {cut.committed} to stay")
        for cut in evidence.of(CutBack)
        if cut.index < cut.committed
    ]
    commits = [log for log in evidence.of(Logged) if log.committed]
    lives = Uptimes(evidence.marks)
    latest: dict[tuple[str, str], Logged] = {}
    for log in commits:
        before = latest.get((log.server, log.group), log)
        latest[log.server, log.group] = log
        if log.index < before.index and lives.last_start_before(log.server, log.at) <= before.at:
            expected = f"a commit index of at least {before.index} as at {seconds(before.at)}"
            actual = f"the commit index decreased to {log.index}"
            findings.append(format_violation(log.at, _describe_log_event(log), expected=expected, actual=actual))
    return verdict_from_findings("R7", R7, findings, examined=len(commits))


def check_commit_quorum(evidence: Evidence) -> Verdict:
    """R8: check that a majority of the voters have an entry on disk when the leader commits it.

    A server that lost its disk still counts towards the majority for a short time, and until the server is next seen in
    the group. An acknowledgement that a follower sent before losing its disk may still be in flight, and the leader
    cannot know that the disk was lost. A server that has left the group is treated like a server that lost its disk.
    When a stream is deleted, all of its servers leave the stream's group one after another.

    If so many voters are permanently lost that no majority remains, an operator can force the surviving servers to
    continue. After an operator forces the surviving servers to continue, a majority of the surviving servers must have
    each committed entry.
    """
    logs, examined = evidence.of(Logged), 0
    ends = [mark for mark in evidence.marks if mark.mark in (Mark.WIPED, Mark.LEFT)]
    gone = [mark for mark in evidence.marks if mark.mark is Mark.GONE]
    heard: dict[tuple[str, str], Nanos] = {}
    findings: list[Finding] = []
    for log in logs:
        heard[log.server, log.group] = log.at
        if not log.voters:
            continue
        examined += 1
        since = {end.server: end.at for end in ends if end.at <= log.at and end.group in ("", log.group)}
        lost = {
            server for server, at in since.items() if log.at - _LATE_NS <= at or heard.get((server, log.group), 0) <= at
        }
        left = set(log.voters) - {mark.server for mark in gone if mark.at <= log.at}
        voters = left if 0 < 2 * len(left) <= len(log.voters) else set(log.voters)
        copies = {*log.durable, *lost}
        if 2 * len(copies & voters) <= len(voters) and 2 * len(copies & set(log.voters)) <= len(log.voters):
            expected = f"a durable copy on a majority of {format_count(len(log.voters), 'voter')}"
            actual = f"the entry was durable on {', '.join(log.durable) or 'no server'}"
            findings.append(format_violation(log.at, _describe_log_event(log), expected=expected, actual=actual))
    return verdict_from_findings("R8", R8, findings, examined=examined)


def check_quorum_overlap(evidence: Evidence) -> Verdict:
    """R9: check that two consecutive memberships used by leaders cannot form disjoint majorities.

    Raft memberships are compared in log order, not in time order, because a stale leader may still use an old
    membership. The checker skips a membership that has permanently lost a majority of its voters, because an operator
    then forces the surviving servers to continue. If every voter has lost its disk, the group starts a new log, whose
    memberships are compared only with each other.
    """
    gone = {mark.server: mark.at for mark in evidence.marks if mark.mark is Mark.GONE}
    findings: list[Finding] = []
    before: dict[tuple[str, Nanos], Logged] = {}
    reports = _pair_memberships_with_log_start(evidence)
    for start, log in sorted(reports, key=lambda report: (report[1].term, report[1].index)):
        known = before.get((log.group, start), log)
        before[log.group, start] = log
        if log.voters != known.voters:
            left = [voter for voter in known.voters if gone.get(voter, log.at) >= log.at]
            majorities = len(log.voters) // 2 + len(known.voters) // 2 + 2
            if majorities <= len({*log.voters, *known.voters}) and 2 * len(left) > len(known.voters):
                request = f"membership change in {log.group}"
                expected = f"voters whose majorities overlap those of {', '.join(known.voters)}"
                actual = f"the voters became {', '.join(log.voters)}, which allows two disjoint majorities"
                findings.append(format_violation(log.at, request, expected=expected, actual=actual))
    return verdict_from_findings("R9", R9, findings, examined=len(reports))


def _pair_memberships_with_log_start(evidence: Evidence) -> list[tuple[Nanos, Logged]]:
    """Pair each report of a membership with the time of the first report since all voters last lost their disks."""
    losses = [mark for mark in evidence.marks if mark.mark in (Mark.WIPED, Mark.GONE)]
    latest: dict[str, tuple[Nanos, Logged]] = {}
    reports: list[tuple[Nanos, Logged]] = []
    for log in evidence.of(Logged):
        if log.voters:
            start, previous = latest.get(log.group, (log.at, log))
            lost = {mark.server for mark in losses if previous.at <= mark.at < log.at}
            latest[log.group] = log.at if lost.issuperset(previous.voters) else start, log
            reports.append(latest[log.group])
    return reports


def check_applied_states_match(evidence: Evidence) -> Verdict:
    """R10: check that servers at the same applied index have the same state, whether or not they used a snapshot."""
    findings: list[Finding] = []
    first: dict[tuple[str, int], Summed] = {}
    sums = evidence.of(Summed)
    for summed in sums:
        other = first.setdefault((summed.group, summed.index), summed)
        if other.digest != summed.digest:
            ways = [f"{each.server} (from {'a snapshot' if each.snapshot else 'the log'})" for each in (other, summed)]
            request = f"state of {summed.group} at log index {summed.index}"
            expected = f"the digest {other.digest[:_DIGEST_SHOWN]} as on {ways[0]}"
            actual = f"{ways[1]} had the digest {summed.digest[:_DIGEST_SHOWN]}"
            findings.append(format_violation(summed.at, request, expected=expected, actual=actual))
    findings += [_format_divergence_violation(each) for each in evidence.of(Unequal) if each.other != REFERENCE]
    return verdict_from_findings("R10", R10, findings, examined=len(sums))


def check_sync_before_reply(evidence: Evidence) -> Verdict:
    """R13: check that a server makes each vote and each accepted entry durable before it notifies another server.

    A server that lost its disk must also have a durable log before it votes again. A standalone server with
    ``sync_interval: always`` must make each message and ack durable before it replies to a client.
    """
    findings = [_format_unsynced_reply_violation(each) for each in evidence.of(Promised)]
    return verdict_from_findings("R13", R13, findings, examined=len(evidence.of(Voted)))


def _format_unsynced_reply_violation(promise: Promised) -> Finding:
    action, position = _PROMISES[promise.what]
    sent, stored = [seconds(each) if promise.what == "ack" else str(each) for each in (promise.told, promise.stored)]
    return format_violation(
        promise.at,
        f"{action} by {promise.server} in {promise.group}",
        expected=f"{position.format(sent)} to be durable first",
        actual=f"the disk was durable only up to {position.format(stored)}",
    )


def _format_divergence_violation(found: Unequal) -> Finding:
    """Describe a field that differs between a server's memory and a second server, or its own log, disk or snapshot."""
    request = f"{found.field} in {found.group} at log index {found.index}"
    if found.other in ("", "its disk"):
        expected = f"{found.here or 'none'} as in the memory of {found.server}"
        actual = f"{'a restart from its disk' if found.other else 'its own snapshot'} restored {found.there or 'none'}"
    else:
        source = "as the log implies" if found.other == "its log" else f"as on {found.other}"
        expected, actual = f"{found.there} {source}", f"{found.server} had {found.here}"
    return format_violation(found.at, request, expected=expected, actual=actual)


def _describe_log_event(log: Logged) -> str:
    action = "commit" if log.committed else "append"
    return f"{action} of entry {log.index} (term {log.term}) by {log.server} in {log.group}"
