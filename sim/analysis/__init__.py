"""What a history says besides verdicts: fates of publishes, times of failovers, lanes of what servers did."""

from sim.analysis.failover import failovers
from sim.analysis.lanes import Role, groups, lanes
from sim.analysis.outcomes import Became, PublishOutcome, fates, publish_outcomes
from sim.checkers.evidence import collect

__all__ = ["Became", "PublishOutcome", "Role", "collect", "failovers", "fates", "groups", "lanes", "publish_outcomes"]
