"""Builds a timeline for each server that shows when it was leader, down, paused or partitioned."""

from bisect import bisect_right
from dataclasses import dataclass
from enum import StrEnum, unique
from typing import final

from refjs.core.cluster.groups.logs import META
from refjs.core.types.units import Nanos
from sim.checkers.evidence import Evidence
from sim.histories.records import Mark, Marked
from sim.world.capture import CapturedMessage


@unique
class Role(StrEnum):
    """The state of a server during one span of its timeline."""

    FOLLOWER = "up"
    LEADER = "leader"
    PAUSED = "paused"
    DOWN = "down"


@final
@dataclass(frozen=True, slots=True)
class Span:
    """An interval of a server's timeline in which its role and term did not change."""

    begin: Nanos
    end: Nanos
    role: Role
    term: int = 0


@final
@dataclass(frozen=True, slots=True)
class Lane:
    """One server's timeline for a whole run. ``cuts`` lists the intervals in which the server was partitioned."""

    server: str
    spans: tuple[Span, ...]
    cuts: tuple[tuple[Nanos, Nanos], ...]


def groups(evidence: Evidence) -> list[str]:
    """Return the Raft groups that ever had a leader, with the stream groups before the metadata group."""
    led = dict.fromkeys(mark.group for mark in evidence.marks if mark.mark is Mark.LED)
    return sorted(led, key=lambda group: group == META)


def lanes(evidence: Evidence, group: str) -> list[Lane]:
    """Return the timeline of each server, showing leadership of the Raft group ``group``."""
    marks: dict[str, list[Marked]] = {server: [] for server in evidence.servers}
    for mark in evidence.marks:
        if mark.server in marks and mark.group in {"", group}:
            marks[mark.server].append(mark)
    return [_build_server_timeline(server, found, evidence.ended_at) for server, found in marks.items()]


@final
class Downtimes:
    """The intervals in which each server had no process."""

    def __init__(self, evidence: Evidence) -> None:
        self._spans = {
            lane.server: [span for span in lane.spans if span.role is Role.DOWN] for lane in lanes(evidence, "")
        }

    def list_arrivals(self, message: CapturedMessage) -> list[Nanos]:
        """Return when a message reached its target. A capture also lists the arrivals at a stopped server."""
        spans = self._spans.get(message.target, [])
        return [at for at in message.arrivals if not _is_down_at(spans, at)]


def _is_down_at(spans: list[Span], at: Nanos) -> bool:
    index = bisect_right(spans, at, key=lambda span: span.begin)
    return index > 0 and at < spans[index - 1].end


def _build_server_timeline(server: str, marks: list[Marked], ended_at: Nanos) -> Lane:
    spans: list[Span] = []
    life = Role.DOWN if marks and marks[0].mark is Mark.JOINED else Role.FOLLOWER
    began, term, shown = 0, 0, (life, 0)
    for mark in marks:
        life, term = _server_state_after_event(mark, life, term)
        now_shown = (Role.LEADER, term) if life is Role.FOLLOWER and term else (life, 0)
        if now_shown != shown:
            spans.append(Span(began, mark.at, *shown))
            began, shown = mark.at, now_shown
    spans.append(Span(began, ended_at, *shown))
    return Lane(
        server, tuple(span for span in spans if span.end > span.begin), _find_partition_intervals(marks, ended_at)
    )


def _server_state_after_event(mark: Marked, life: Role, term: int) -> tuple[Role, int]:
    """Return a server's state (up, paused or down) after the event ``mark``, and the term in which the server leads.

    The returned term is 0 if the server is not the leader. A paused leader still acts as leader when it resumes, until
    it learns of a higher term.
    """
    match mark.mark:
        case Mark.LED:
            return life, mark.term
        case Mark.DEPOSED:
            return life, 0
        case Mark.KILLED | Mark.POWER_FAILED:
            return Role.DOWN, 0
        case Mark.STARTED | Mark.RESUMED:
            return Role.FOLLOWER, term
        case Mark.PAUSED:
            return Role.PAUSED, term
        case _:
            return life, term


def _find_partition_intervals(marks: list[Marked], ended_at: Nanos) -> tuple[tuple[Nanos, Nanos], ...]:
    """Return the intervals in which at least one partition affected the server."""
    cuts: list[tuple[Nanos, Nanos]] = []
    depth, since = 0, 0
    for mark in marks:
        if mark.mark is Mark.CUT:
            since = mark.at if depth == 0 else since
            depth += 1
        elif mark.mark is Mark.HEALED:
            depth -= 1
            if depth == 0:
                cuts.append((since, mark.at))
    return (*cuts, (since, ended_at)) if depth else tuple(cuts)
