"""What each server did throughout a run, as stretches of time: who led, who was down, whose links were cut."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum, unique
from typing import final

from refjs.cluster.logs import META
from refjs.types.units import Nanos
from sim.checkers.evidence import Evidence
from sim.histories.records import Mark, Marked


@unique
class Role(StrEnum):
    """What a lane shows."""

    FOLLOWER = "up"
    LEADER = "leader"
    PAUSED = "paused"
    DOWN = "down"


@final
@dataclass(frozen=True, slots=True)
class Span:
    """A stretch of one server's lane."""

    begin: Nanos
    end: Nanos
    role: Role
    term: int = 0


@final
@dataclass(frozen=True, slots=True)
class Lane:
    """One server's whole run; ``cuts`` are when its links were cut."""

    server: str
    spans: tuple[Span, ...]
    cuts: tuple[tuple[Nanos, Nanos], ...]


def groups(evidence: Evidence) -> list[str]:
    """Return the groups that ever had a leader, the streams' before the one that keeps the metadata."""
    led = dict.fromkeys(mark.group for mark in evidence.marks if mark.mark is Mark.LED)
    return sorted(led, key=lambda group: group == META)


def lanes(evidence: Evidence, group: str) -> list[Lane]:
    """Return what each server did throughout the run, as the marks tell; ``group`` is whose leadership is shown."""
    marks: dict[str, list[Marked]] = {server: [] for server in evidence.servers}
    for mark in evidence.marks:
        if mark.server in marks and mark.group in {"", group}:
            marks[mark.server].append(mark)
    return [_lane(server, found, evidence.ended_at) for server, found in marks.items()]


def _lane(server: str, marks: list[Marked], ended_at: Nanos) -> Lane:
    spans: list[Span] = []
    life = Role.DOWN if marks and marks[0].mark is Mark.JOINED else Role.FOLLOWER
    began, term, shown = 0, 0, (life, 0)
    for mark in marks:
        life, term = _after(mark, life, term)
        now_shown = (Role.LEADER, term) if life is Role.FOLLOWER and term else (life, 0)
        if now_shown != shown:
            spans.append(Span(began, mark.at, *shown))
            began, shown = mark.at, now_shown
    spans.append(Span(began, ended_at, *shown))
    return Lane(server, tuple(span for span in spans if span.end > span.begin), _cuts(marks, ended_at))


def _after(mark: Marked, life: Role, term: int) -> tuple[Role, int]:
    """Return whether a server is up, paused or down after a mark, and the term that it leads, 0 for none.

    A paused leader wakes as a leader, until it learns better.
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


def _cuts(marks: list[Marked], ended_at: Nanos) -> tuple[tuple[Nanos, Nanos], ...]:
    """Return when at least one cut separated the server."""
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
