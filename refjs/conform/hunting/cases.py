"""Classifies traces by what they need, and divides the slow ones among the searches of a hunt."""

from enum import Enum, unique
from typing import Final

from refjs.conform.traces.builder import has_message_or_id_expiry, has_pause
from refjs.conform.traces.trace import Trace, has_restarts, needs_cluster

BATCH: Final = 100
"""The number of consecutive traces with restarts that can share their restarts."""


@unique
class Need(Enum):
    """The extra capability that a test case needs, which is real time, server restarts, a cluster or nothing."""

    NOTHING = ""
    TIME = "time"
    RESTARTS = "restart"
    CLUSTER = "cluster"

    @property
    def description(self) -> str:
        """The words that tell these tests from the others, such as ``with restarts``."""
        return {"": "without timers", "time": "with timers", "restart": "with restarts", "cluster": "on clusters"}[
            self.value
        ]

    @property
    def traces_for_a_pass(self) -> int:
        """The number of such traces that a hunt must examine in order to pass."""
        return 100 if self is Need.NOTHING else 20


STANDALONE: Final = (Need.NOTHING, Need.TIME, Need.RESTARTS)


@unique
class Part(Enum):
    """A part of the traces with restarts or on clusters. Those mostly wait, so each part gets its own search."""

    ALL = ""
    STOPS = " that begin with a clean shutdown"
    KILLS = " that begin with a kill"
    SETUPS = " that configure the server"
    FAULTS = " that disrupt servers"
    DEGRADED = " that are degraded"


def restart_or_timing_requirement(trace: Trace) -> Need:
    """Return whether ``trace`` needs a cluster, server restarts, real time or only requests."""
    if needs_cluster(trace):
        return Need.CLUSTER
    if has_restarts(trace):
        return Need.RESTARTS
    return Need.TIME if has_pause(trace) or has_message_or_id_expiry(trace) else Need.NOTHING
