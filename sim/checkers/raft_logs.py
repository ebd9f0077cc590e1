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

_LATE_NS: Final[Nanos] = 5 * SECOND
"""How long a leader may still count on the answer of a server whose disk was lost since."""

R2: Final = "a leader only appends to its log"
R3: Final = "logs that agree on one entry agree on all before it"
R4: Final = "every leader has what was committed before it"
R5: Final = "no two servers commit different entries at one index"
R6: Final = "a server's term never moves back, and it votes once a term"
R7: Final = "the commit index never moves back, and nothing committed is cut off"
R8: Final = "what is committed is on the disks of a majority"
R9: Final = "any majority of one membership meets any majority of the next"
R10: Final = "a snapshot equals the log that it replaces"
R13: Final = "no server tells what its disk may still lose"

_PROMISES: Final = {
    "vote": "told its vote in term {told}, when its disk had come to term {stored}",
    "log": "told that it has stored its log up to {told}, when its disk had it up to {stored}",
    "stream": "answered clients when its stream had come to {told}, and its disk to {stored}",
    "ack": "answered clients when it had heard an acknowledgement at {told}, and its disk the last one at {stored}",
    "fence": "may vote again, for which its disk must have the log up to {told}, and had it up to {stored}",
}


def leader_appends(evidence: Evidence) -> Verdict:
    """R2: no server cut its log back in a term that it led."""
    findings = [
        f"{cut.server} led {cut.group} in term {cut.leading} and cut its log back to {cut.index} at {seconds(cut.at)}"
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
                f"{_describe(log)} and {_describe(other)} agree on entry {log.index}, and not on those before it"
            )
    return conclude("R3", R3, findings, examined=len(logs))


def leaders_complete(evidence: Evidence) -> Verdict:
    """R4: when a server comes to lead, its log holds what any server knew to be committed."""
    elections = evidence.of(Elected)
    findings = [
        f"{won.server} came to lead {won.group} in term {won.term} at {seconds(won.at)} "
        + (
            f"with {won.index} of {won.due} committed entries"
            if won.index < won.due
            else "with other entries committed"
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
            findings.append(f"{where} went back to term {voted.term}, after {before.term}")
        elif voted.term == before.term and before.vote and voted.vote != before.vote:
            findings.append(f"{where} voted for {voted.vote or 'nobody'} in term {voted.term}, after {before.vote}")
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
            findings.append(f"{_describe(log)} went back, after {_describe(before)}")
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
            disks = ", ".join(log.durable) or "nobody"
            findings.append(f"{_describe(log)} committed it with the disks of {disks} alone, of {len(log.voters)}")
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
                    f"{log.group} counted {', '.join(log.voters)} at {seconds(log.at)}, "
                    f"after {', '.join(known.voters)}: both may decide alone"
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
            ways = [f"{each.server} by {'a snapshot' if each.snapshot else 'the log'}" for each in (other, summed)]
            findings.append(f"{summed.group} at {summed.index} is one state on {ways[0]} and another on {ways[1]}")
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
    other = f"{found.other} has" if found.other else "its own snapshot brings back"
    field = f"the {found.field} of {found.group} at {found.index}"
    return f"{found.server} has {found.here} as {field}, and {other} {found.there}"


def _describe(log: Logged) -> str:
    return f"{log.server} ({log.group} up to {log.index}, term {log.term}, at {seconds(log.at)})"
