"""Analyses of a history other than verdicts: publish outcomes, failover times and per-server timelines."""

from sim.analysis.failover import failovers
from sim.analysis.lanes import Role, groups, lanes
from sim.analysis.outcomes import Became, PublishOutcome, fates, publish_outcomes
from sim.checkers.evidence import collect

__all__ = ["Became", "PublishOutcome", "Role", "collect", "failovers", "fates", "groups", "lanes", "publish_outcomes"]
