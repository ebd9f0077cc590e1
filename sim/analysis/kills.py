"""Says which kind of failure "killed" means in a run. The kind decides whether clients wait milliseconds or seconds."""

from typing import Final, NamedTuple

from refjs.core.cluster.groups.logs import META
from sim.histories.history import History
from sim.histories.records import Began, Mark, Marked
from sim.plans.actions import Converse, Play
from sim.plans.plan import plan_of


class KillKind(NamedTuple):
    """The words for a killed server, and a sentence that explains them."""

    words: str
    explanation: str


_UNKNOWN: Final = KillKind("killed", "")
_NOTICED: Final = KillKind("killed", "A killed server's routes close in this run, so its peers notice at once.")
_SILENT: Final = KillKind(
    "killed silently",
    "A silent kill is like a machine that disappears: its routes stay open, so its peers wait for a timeout.",
)


def kill_kind(history: History) -> KillKind:
    """Return the kind of the kills in a run. It has no explanation if it is unknown or cannot affect an election."""
    marks, plan = list(history.of(Marked)), plan_of(history)
    groups = {mark.group for mark in marks if mark.mark is Mark.LED}
    if plan is None or len(plan.server_names) == 1 or not groups or all(each.mark is not Mark.KILLED for each in marks):
        return _UNKNOWN
    if any(began.real for began in history.of(Began)):
        return _NOTICED
    if META not in groups:  # A Raft group without JetStream has no routes.
        return _SILENT
    if plan.setup is not None and plan.setup.routes_end:
        return _NOTICED
    # From the first kill by a trace or a vector on, the routes of every killed server close.
    return _UNKNOWN if any(isinstance(each, Play | Converse) for each in plan.clients or ()) else _SILENT
