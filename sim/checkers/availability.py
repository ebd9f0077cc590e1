"""The checker for L6: a connected majority serves while faults are still active.

The checker replays the fault marks of a history to find the servers that are healthy and can reach each other. It is
conservative. A server counts towards a majority only if no fault affects it, and a Raft group is checked only if its
membership never changed.
"""

from collections import Counter
from collections.abc import Iterator
from itertools import groupby
from typing import Final, NamedTuple, final

from refjs.core.types.units import MILLISECOND, SECOND, Nanos
from refjs.support.wording import join_with_and
from sim.checkers.evidence import Evidence
from sim.checkers.leadership import ENDS_LEAD, had_discard_new_limit, was_move_or_scale_requested
from sim.checkers.verdict import Finding, Kind, Verdict, format_violation, seconds, verdict_from_findings
from sim.faults import Bridge, Partition
from sim.histories.records import Action, Logged, Mark, Marked

L6: Final = "a connected majority of healthy servers elects a leader and serves while faults are active"

STEP_DOWN_NS: Final[Nanos] = 21 * SECOND
"""The time within which a leader that hears no majority steps down: two quorum checks of 10 s, and a margin.

Until then, the followers that still hear the leader do not start an election.
"""
_TRANSIENT: Final = frozenset({"slow", "slow links", "clogged", "disk full", "slow disk", "lame duck"})
"""The details of the ``struck`` marks whose effect ends with the matching ``mended`` mark."""
_STEP_DOWNS: Final = ("asked to step down", "whoever leads")
_NO_LINKS: Final = "0 links"


class _Period(NamedTuple):
    """The state of the cluster between two consecutive marks."""

    since: Nanos
    until: Nanos
    servers: int
    connected: tuple[frozenset[str], ...]
    """The majorities of the cluster whose servers are healthy and can all reach each other."""
    leaders: dict[str, frozenset[str]]
    """For each group that ever had a leader, the servers that act as leader and can reach a majority of its voters."""
    down: frozenset[str]
    is_interrupted: bool
    """Whether an operator asked a leader to step down at the start of the period."""


@final
class _Cluster:
    """Tracks the faults and leaders that the marks of a history describe."""

    def __init__(self, evidence: Evidence, voters: dict[str, frozenset[str]]) -> None:
        self._servers = frozenset(evidence.servers)
        self._voters = voters
        faults = () if evidence.plan is None else evidence.plan.faults
        self._bridges = {fault.at_ms * MILLISECOND for fault in faults if isinstance(fault, Bridge)}
        self._are_cuts_real = not any(mark.mark is Mark.CUT and mark.detail == _NO_LINKS for mark in evidence.marks)
        self._leaders: dict[str, set[str]] = {}
        self._paused: set[str] = set()
        self._cuts = Counter[str]()
        self._sides: dict[str, bool] = {}
        """For each server whose only partition is a bridge, the half of the cluster that it belongs to."""
        self._struck = Counter[tuple[str, str]]()
        self._is_lossy = False
        self.down: set[str] = set()
        self.is_unknown = False
        """Whether a fault has occurred after which the marks no longer show which servers must serve."""

    def apply_events(self, marks: list[Marked]) -> None:
        """Apply the marks that were recorded at one instant."""
        for mark in marks:
            self._update_leaders(mark)
            self._update_process_states(mark)
            self._update_server_health(mark)
        cut = [mark.server for mark in marks if mark.mark is Mark.CUT]
        if marks[0].at in self._bridges and len(cut) == len(set(cut)) == len(self._servers) - 1:
            self._sides |= {server: index < len(cut) // 2 for index, server in enumerate(cut)}
        self._sides = {server: side for server, side in self._sides.items() if self._cuts[server] == 1}
        if len(self._sides) < len(self._servers) - 1:
            self._sides = {}

    def _update_leaders(self, mark: Marked) -> None:
        if mark.mark is Mark.LED and mark.group in self._voters:
            self._leaders.setdefault(mark.group, set()).add(mark.server)
        elif mark.mark in ENDS_LEAD:
            for group, leaders in self._leaders.items():
                if mark.group in {"", group}:
                    leaders.discard(mark.server)

    def _update_process_states(self, mark: Marked) -> None:
        if mark.mark in (Mark.KILLED, Mark.POWER_FAILED):
            self.down.add(mark.server)
            self._paused.discard(mark.server)
        elif mark.mark is Mark.STARTED:
            self.down.discard(mark.server)
        elif mark.mark is Mark.PAUSED:
            self._paused.add(mark.server)
        elif mark.mark is Mark.RESUMED:
            self._paused.discard(mark.server)

    def _update_server_health(self, mark: Marked) -> None:
        if mark.mark in (Mark.CUT, Mark.HEALED):
            self._cuts[mark.server] += 1 if mark.mark is Mark.CUT else -1
        elif mark.mark in (Mark.WEATHER, Mark.CLEARED):
            self._is_lossy = mark.mark is Mark.WEATHER
        elif mark.mark in (Mark.STRUCK, Mark.WIPED) and mark.server:
            self._struck[mark.server, mark.detail] += 1
        elif mark.mark is Mark.MENDED and mark.detail in _TRANSIENT:
            self._struck[mark.server, mark.detail] -= 1
        elif mark.mark in (Mark.STRUCK, Mark.JOINED, Mark.GONE):
            self.is_unknown |= not mark.detail.startswith((*_STEP_DOWNS, "slow client"))

    def healthy_majorities(self) -> tuple[frozenset[str], ...]:
        """Return the majorities of the cluster whose servers are healthy and can all reach each other."""
        struck = {server for (server, _), times in self._struck.items() if times > 0}
        healthy = set() if self._is_lossy else self._servers - self.down - self._paused - struck
        whole = {server for server in healthy if self._cuts[server] <= 0}
        sides = [whole | {each for each in healthy if self._sides.get(each) is side} for side in (True, False)]
        return tuple(dict.fromkeys(frozenset(side) for side in sides if 2 * len(side) > len(self._servers)))

    def leaders_with_quorum(self) -> dict[str, frozenset[str]]:
        """Return the leaders of each group that can reach a majority of its voters."""
        return {
            group: frozenset(each for each in leaders if self._has_quorum(each, self._voters[group]))
            for group, leaders in self._leaders.items()
        }

    def _has_quorum(self, leader: str, voters: frozenset[str]) -> bool:
        reached = [voter for voter in voters if self._is_responsive(voter) and self._may_reach(leader, voter)]
        return self._is_responsive(leader) and 2 * len(reached) > len(voters)

    def _is_responsive(self, server: str) -> bool:
        return server not in self.down and server not in self._paused and self._struck[server, "clogged"] <= 0

    def _may_reach(self, one: str, other: str) -> bool:
        if self._sides:
            return self._sides.get(one) is None or self._sides.get(other) in (None, self._sides[one])
        return not self._are_cuts_real or (self._cuts[one] > 0) == (self._cuts[other] > 0)


def check_majority_available(evidence: Evidence) -> Verdict:
    """L6: check that a connected majority has a leader, and acknowledges publishes, before faults are healed.

    A group may be without a working leader for twice the election deadline, because a restarted server first waits for
    the meta group. The limit is ``STEP_DOWN_NS`` longer if a partition may let followers hear a leader that cannot hear
    them. If all other servers are down, each publish must also end within ``Bounds.answer_ns`` after that limit.
    """
    voters = _voters_of_unchanged_groups(evidence)
    periods = list(_split_fault_phase_into_periods(evidence, voters)) if voters and len(evidence.servers) > 1 else []
    limit = 2 * evidence.bounds.leader_ns + (STEP_DOWN_NS if _may_hear_stale_leader(evidence) else 0)
    findings = [
        finding
        for group, members in voters.items()
        for finding in _find_leaderless_periods(periods, group, members, limit)
    ]
    findings += _find_stalled_publishes(evidence, periods, voters, limit + evidence.bounds.answer_ns)
    everybody = (frozenset(evidence.servers),)
    examined = sum(bool(period.connected) and period.connected != everybody for period in periods)
    return verdict_from_findings("L6", L6, findings, examined=examined, kind=Kind.LIVENESS)


def _may_hear_stale_leader(evidence: Evidence) -> bool:
    """Return whether a partition may have let followers hear a leader that could not hear a majority."""
    if evidence.plan is None:
        return any(mark.mark is Mark.CUT for mark in evidence.marks)
    faults = evidence.plan.faults
    # A leader on one side of a bridge can lose its majority to another fault while the bridge still hears it.
    is_bridged = len(faults) > 1 and any(isinstance(fault, Bridge) for fault in faults)
    return is_bridged or any(isinstance(fault, Partition) and fault.heard for fault in faults)


def _voters_of_unchanged_groups(evidence: Evidence) -> dict[str, frozenset[str]]:
    """Return the voters of each group whose membership never changed and was never asked to change."""
    seen: dict[str, set[frozenset[str]]] = {}
    for logged in evidence.of(Logged):
        if logged.voters:
            seen.setdefault(logged.group, set()).add(frozenset(logged.voters))
    changes = evidence.asked(Action.DELETE_STREAM, Action.REMOVE_PEER, Action.MOVE, Action.CANCEL_MOVE)
    changes += [
        each
        for each in evidence.asked(Action.UPDATE_STREAM)
        if was_move_or_scale_requested(evidence, each.record.target)
    ]
    changed = {request.record.target for request in changes}
    left = {mark.group for mark in evidence.marks if mark.mark is Mark.LEFT}
    return {
        group: voters
        for group, (voters, *others) in seen.items()
        if not others and group not in left and not any(f"/{stream}-" in group for stream in changed)
    }


def _split_fault_phase_into_periods(evidence: Evidence, voters: dict[str, frozenset[str]]) -> Iterator[_Period]:
    """Yield the periods between the marks of the fault phase, in order."""
    cluster, end = _Cluster(evidence, voters), evidence.quiet_at or evidence.ended_at
    instants = [list(marks) for at, marks in groupby(evidence.marks, key=lambda mark: mark.at) if at < end]
    for marks, until in zip(instants, [*(marks[0].at for marks in instants[1:]), end], strict=False):
        cluster.apply_events(marks)
        if cluster.is_unknown:
            return
        is_interrupted = any(mark.detail.startswith(_STEP_DOWNS) for mark in marks)
        state = cluster.healthy_majorities(), cluster.leaders_with_quorum(), frozenset(cluster.down)
        yield _Period(marks[0].at, until, len(evidence.servers), *state, is_interrupted)


def _find_leaderless_periods(periods: list[_Period], group: str, voters: frozenset[str], limit: Nanos) -> list[Finding]:
    """Return a violation if one majority stayed connected for longer than ``limit`` while the group had no leader."""
    began: dict[frozenset[str], Nanos] = {}
    for period in periods:
        if period.is_interrupted or period.leaders.get(group, voters):
            began = {}
            continue
        still = {servers & now: since for now in period.connected for servers, since in began.items()}
        began = {
            servers: since
            for servers, since in (dict.fromkeys(period.connected, period.since) | still).items()
            if 2 * len(servers & voters) > len(voters) and 2 * len(servers) > period.servers
        }
        for servers, since in began.items():
            if period.until - since > limit:
                return [
                    format_violation(
                        period.until,
                        f"elections in {group} while {join_with_and(sorted(servers))} were healthy and connected",
                        expected=f"a leader that can reach a majority by {seconds(since + limit)}",
                        actual=f"the group had had none since {seconds(since)}",
                    )
                ]
    return []


def _find_stalled_publishes(
    evidence: Evidence, periods: list[_Period], voters: dict[str, frozenset[str]], limit: Nanos
) -> list[Finding]:
    """Return a violation for each publish that waited longer than ``limit`` while only healthy servers were up."""
    if any(mark.detail.startswith("slow client") for mark in evidence.marks):
        return []
    findings: list[Finding] = []
    for up, run in groupby(periods, key=lambda period: _running_servers_if_majority(evidence, period)):
        span = list(run)
        since, until = span[0].since, span[-1].until
        for stream, publishes in evidence.publishes.items() if up and until - since > limit else ():
            groups = [members for group, members in voters.items() if f"/{stream}-" in group]
            if len(groups) != 1 or 2 * len(groups[0] & up) <= len(groups[0]) or had_discard_new_limit(evidence, stream):
                continue
            findings += [
                format_violation(
                    max(since, publish.invoked) + limit,
                    publish,
                    expected=f"a response from {join_with_and(sorted(up))}, "
                    f"healthy and connected since {seconds(since)}",
                    actual="the client was still waiting",
                )
                for publish in publishes
                if min(until, publish.waited_until) - max(since, publish.invoked) > limit
            ]
    return findings


def _running_servers_if_majority(evidence: Evidence, period: _Period) -> frozenset[str]:
    """Return the running servers if they form a connected majority, and otherwise an empty set."""
    up = frozenset(evidence.servers) - period.down
    return up if up in period.connected and not period.is_interrupted else frozenset()
