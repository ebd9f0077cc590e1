"""Analyses of a history other than verdicts: publish outcomes, failover times and per-server timelines."""

from sim.analysis.failover import failovers
from sim.analysis.lanes import Role, groups, lanes
from sim.analysis.outcomes import PublishOutcome, publish_outcomes
from sim.checkers.evidence import collect

__all__ = ["PublishOutcome", "Role", "collect", "failovers", "groups", "lanes", "publish_outcomes"]
