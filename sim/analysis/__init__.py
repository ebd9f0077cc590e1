"""Analyses of a history other than verdicts: its figures, publish outcomes, failover times and per-server timelines."""

from sim.analysis.failover import failovers
from sim.analysis.figures import Figures, measure
from sim.analysis.lanes import Role, groups, lanes
from sim.analysis.outcomes import PublishOutcome, publish_outcomes
from sim.checkers.evidence import collect

__all__ = [
    "Figures",
    "PublishOutcome",
    "Role",
    "collect",
    "failovers",
    "groups",
    "lanes",
    "measure",
    "publish_outcomes",
]
