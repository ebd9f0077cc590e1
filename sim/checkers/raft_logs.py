"""Judges of Raft's logs, as a witness saw them: R2 to R10, and R13.

A digest stands for everything up to an index, so that two logs are compared by one number.
"""

from __future__ import annotations

from typing import Final

from refjs.types.units import SECOND, Nanos
from sim.checkers.evidence import Evidence
from sim.checkers.uptimes import Uptimes
from sim.checkers.verdict import Verdict, conclude, seconds
from sim.histories.records import CutBack, Elected, Logged, Mark, Promised, Summed, Unequal, Voted
from sim.wording import counted

_LATE_NS: Final[Nanos] = 5 * SECOND
"""How long a leader may still count on the answer of a server whose disk was lost since."""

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
    "vote": "sent its vote for term {told} while only term {stored} was durable",
    "log": "acknowledged its log up to index {told} while it was durable only up to {stored}",
    "stream": "replied to clients with its stream at sequence {told} while it was durable only up to {stored}",
    "ack": "replied to clients after an ack at time {told} while the last durable ack was from time {stored}",
    "fence": "resumed voting with its log durable only up to index {stored}; expected {told}",
}


def leader_appends(evidence: Evidence) -> Verdict:
    """R2: no server cut its log back in a term that it led."""
    findings = [
        f"{cut.server} led {cut.group} in term {cut.leading} but truncated its log to index {cut.index} at "
        f"{seconds(cut.at)}"
        for cut in evidence.of(CutBack)
        if cut.leading
    ]
    led = sum(mark.mark is Mark.LED for mark in evidence.marks)
    return conclude("R2", R2, findings, examined=led if evidence.of(Logged) else 0)


def logs_match(evidence: Evidence) -> Verdict:
    """R3: wherever two logs have an entry of the same index and term, they have the same digest up to it."""
    findings: list[str] = []
    first: dict[tuple[str, int, int], Logged] = {}
    logs = evidence.of(Logged)
    for log in logs:
        other = first.setdefault((log.group, log.index, log.term), log)
        if other.digest != log.digest:
            findings.append(
                f"{_describe(log)} and {_describe(other)} agree on entry {log.index}, but differ in earlier entries"
            )
    return conclude("R3", R3, findings, examined=len(logs))


def leaders_complete(evidence: Evidence) -> Verdict:
    """R4: when a server comes to lead, its log holds what any server knew to be committed."""
    elections = evidence.of(Elected)
    findings = [
        f"{won.server} became leader of {won.group} in term {won.term} at {seconds(won.at)} "
        + (
            f"with only {won.index} of {won.due} committed entries"
            if won.index < won.due
            else "with a log that differs from the committed entries"
        )
        for won in elections
        if (won.index, won.digest) != (won.due, won.due_digest)
    ]
    return conclude("R4", R4, findings, examined=len(elections))


def commits_agree(evidence: Evidence) -> Verdict:
    """R5: for every index, all servers that committed it had the same log up to there."""
    findings: list[str] = []
    first: dict[tuple[str, int], Logged] = {}
    commits = [log for log in evidence.of(Logged) if log.committed]
    for log in commits:
        other = first.setdefault((log.group, log.index), log)
        if other.digest != log.digest:
            findings.append(f"{_describe(other)} and {_describe(log)} committed different entries")
    return conclude("R5", R5, findings, examined=len(commits))


def votes_once(evidence: Evidence) -> Verdict:
    """R6: through restarts a server's terms only grow, and each has one vote; without its disk it is another server.

    So it is to a group that it leaves and joins anew: the vote of its empty log counts only where all servers vote.
    """
    findings: list[str] = []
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
        where = f"{voted.server} in {voted.group} at {seconds(voted.at)}"
        if voted.term < before.term:
            findings.append(f"{where} went back to term {voted.term}, after {before.term} had been reached")
        elif voted.term == before.term and before.vote and voted.vote != before.vote:
            findings.append(
                f"{where} voted for {voted.vote or 'nobody'} in term {voted.term}, but had already voted for "
                f"{before.vote}"
            )
    return conclude("R6", R6, findings, examined=len(votes))


def commits_persist(evidence: Evidence) -> Verdict:
    """R7: a running server's commit index only grows, and no server ever cuts off what it knew to be committed."""
    findings = [
        f"{cut.server} cut {cut.group} back to {cut.index} at {seconds(cut.at)}, of which {cut.committed} was committed"
        for cut in evidence.of(CutBack)
        if cut.index < cut.committed
    ]
    commits = [log for log in evidence.of(Logged) if log.committed]
    lives = Uptimes(evidence.marks)
    latest: dict[tuple[str, str], Logged] = {}
    for log in commits:
        before = latest.get((log.server, log.group), log)
        latest[log.server, log.group] = log
        if log.index < before.index and lives.began(log.server, log.at) <= before.at:
            findings.append(f"the commit index decreased from {_describe(before)} to {_describe(log)}")
    return conclude("R7", R7, findings, examined=len(commits))


def stored_by_majority(evidence: Evidence) -> Verdict:
    """R8: when a leader commits, the disks of a majority of the voters have the log up to there.

    A disk that was lost counts until a moment after, and until its server is heard of in the group again: what it had
    answered before may be long on its way, and no server knows better.  So does one that has left the group, as all
    do one after the other when the stream is deleted.  Where so many voters are gone for good that no majority is left,
    an operator lets the others go on, and most of those must have it.
    """
    logs, examined = evidence.of(Logged), 0
    ends = [mark for mark in evidence.marks if mark.mark in (Mark.WIPED, Mark.LEFT)]
    gone = [mark for mark in evidence.marks if mark.mark is Mark.GONE]
    heard: dict[tuple[str, str], Nanos] = {}
    findings: list[str] = []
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
            disks = ", ".join(log.durable) or "none"
            findings.append(
                f"{_describe(log)} committed an entry that was not durable on a majority of "
                f"{counted(len(log.voters), 'voter')} (durable on: {disks})"
            )
    return conclude("R8", R8, findings, examined=examined)


def majorities_meet(evidence: Evidence) -> Verdict:
    """R9: from one membership by which a leader counts to the next, no two majorities are disjoint.

    The next is that in the order of the log: a leader that was overtaken may count last what it was told long ago.
    Members of which most are gone for good decide nothing any more; the operator lets the rest go on.
    """
    gone = {mark.server: mark.at for mark in evidence.marks if mark.mark is Mark.GONE}
    findings: list[str] = []
    before: dict[str, Logged] = {}
    reports = [log for log in evidence.of(Logged) if log.voters]
    for log in sorted(reports, key=lambda log: (log.term, log.index)):
        known = before.get(log.group, log)
        before[log.group] = log
        if log.voters != known.voters:
            left = [voter for voter in known.voters if gone.get(voter, log.at) >= log.at]
            majorities = len(log.voters) // 2 + len(known.voters) // 2 + 2
            if majorities <= len({*log.voters, *known.voters}) and 2 * len(left) > len(known.voters):
                findings.append(
                    f"{log.group} changed its voters from {', '.join(known.voters)} to {', '.join(log.voters)} "
                    f"at {seconds(log.at)}, which allows two disjoint majorities"
                )
    return conclude("R9", R9, findings, examined=len(reports))


def snapshots_equal_logs(evidence: Evidence) -> Verdict:
    """R10: servers that have applied a group's log up to one index have the same state, by log or by snapshot."""
    findings: list[str] = []
    first: dict[tuple[str, int], Summed] = {}
    sums = evidence.of(Summed)
    for summed in sums:
        other = first.setdefault((summed.group, summed.index), summed)
        if other.digest != summed.digest:
            ways = [f"{each.server} (from {'a snapshot' if each.snapshot else 'the log'})" for each in (other, summed)]
            findings.append(
                f"the state of {summed.group} at index {summed.index} differs between {ways[0]} and {ways[1]}"
            )
    findings += [_parted(each) for each in evidence.of(Unequal)]
    return conclude("R10", R10, findings, examined=len(sums))


def promises_kept(evidence: Evidence) -> Verdict:
    """R13: each vote and each accepted entry is on the disk before another server hears of it.

    So is the log of a server that has lost its disk, before it may vote again, and each message and acknowledgement
    of a lone server that syncs always, before a client hears anything.
    """
    findings = [
        f"{each.server} in {each.group} at {seconds(each.at)} "
        + _PROMISES[each.what].format(told=each.told, stored=each.stored)
        for each in evidence.of(Promised)
    ]
    return conclude("R13", R13, findings, examined=len(evidence.of(Voted)))


def _parted(found: Unequal) -> str:
    other = f"{found.other} has" if found.other else "its own snapshot restores"
    field = f"the {found.field} of {found.group} at index {found.index}"
    return f"{found.server} has {found.here} as {field}, but {other} {found.there}"


def _describe(log: Logged) -> str:
    return f"{log.server} ({log.group} up to index {log.index}, term {log.term}, at {seconds(log.at)})"
