"""Checkers for the Raft logs that the simulator recorded during a run: R2 to R10, and R13.

A log digest is a hash of all entries up to an index, so two logs can be compared by comparing their digests.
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
"""How long a leader may still count a follower's acknowledgement after that follower loses its disk."""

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
    """R2: check that no server truncated its log while it was the leader."""
    findings = [
        f"{cut.server} led {cut.group} in term {cut.leading} but truncated its log to index {cut.index} at "
        f"{seconds(cut.at)}"
        for cut in evidence.of(CutBack)
        if cut.leading
    ]
    led = sum(mark.mark is Mark.LED for mark in evidence.marks)
    return conclude("R2", R2, findings, examined=led if evidence.of(Logged) else 0)


def logs_match(evidence: Evidence) -> Verdict:
    """R3: check that two logs with an entry of the same index and term have the same digest up to that entry."""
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
    """R4: check that a new leader's log contains every entry that any server knew to be committed."""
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
    """R5: check that all servers that committed an index had the same log up to that index."""
    findings: list[str] = []
    first: dict[tuple[str, int], Logged] = {}
    commits = [log for log in evidence.of(Logged) if log.committed]
    for log in commits:
        other = first.setdefault((log.group, log.index), log)
        if other.digest != log.digest:
            findings.append(f"{_describe(other)} and {_describe(log)} committed different entries")
    return conclude("R5", R5, findings, examined=len(commits))


def votes_once(evidence: Evidence) -> Verdict:
    """R6: check that a server's term never decreases and that the server votes once per term, even across restarts.

    A server that loses its disk counts as a new server, as does a server that leaves a group and rejoins it. A server
    with an empty log can safely forget its earlier votes, because its vote counts only in an election in which all
    servers vote.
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
    """R7: check that a running server's commit index never decreases and that no server truncates committed entries."""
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
    """R9: check that two consecutive memberships used by leaders cannot form disjoint majorities.

    Raft memberships are compared in log order, not in time order, because a stale leader may still use an old
    membership. The checker skips a membership that has permanently lost a majority of its voters, because an operator
    then forces the surviving servers to continue.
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
    """R10: check that servers at the same applied index have the same state, whether or not they used a snapshot."""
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
    """R13: check that a server makes each vote and each accepted entry durable before it notifies another server.

    A server that lost its disk must also have a durable log before it votes again. A standalone server with
    ``sync_interval: always`` must make each message and ack durable before it replies to a client.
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
