"""Builds the timeline of a simulated application from its plan and its history."""

from typing import Final

from refjs.core.types.units import MILLISECOND, Nanos
from refjs.sim_app.observation.timeline import format_timeline
from sim.faults import describe
from sim.histories.history import History
from sim.histories.records import AppRan, Mark, Marked
from sim.plans.actions import describe_action
from sim.plans.plan import Plan

_OUTAGES: Final = (Mark.KILLED, Mark.POWER_FAILED, Mark.PAUSED, Mark.CUT)


def timeline(plan: Plan, history: History, *, is_whole: bool = False) -> list[str]:
    """Return a few lines with the faults, the most relevant events and the failure, or else all."""
    ran = next(history.of(AppRan), None)
    if ran is None:
        return []
    victims = {each.at: each.server for each in history.of(Marked) if each.mark in _OUTAGES}
    lines: list[tuple[Nanos, str]] = []
    for fault in plan.faults:
        at, what = fault.at_ms * MILLISECOND, describe(fault).partition(": ")[2]
        what = what.replace("the leader", f"the leader {victims[at]}", 1) if at in victims else what
        lines.append((at, f"FAULT {what} ({fault.lasting_ms / 1000:g} s)"))
    lines += [(each.at_ms * MILLISECOND, f"FAULT {describe_action(each)}") for each in plan.clients or ()]
    return format_timeline(ran, lines, is_whole=is_whole)
