"""The table of properties and their checkers, and the function that checks a whole history."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final, TypeAlias

from sim.checkers.api_responses import answered_as_written, answered_once, refusals_hold
from sim.checkers.availability import majority_serves
from sim.checkers.client_guarantees import ack_wait_respected, configs_converge, delivered_in_time
from sim.checkers.consumer_acks import at_least_once, double_acks_final, floors_monotone
from sim.checkers.consumer_limits import bounds_kept, silent_while_paused
from sim.checkers.consumer_state import deliveries_accounted_for
from sim.checkers.copies import copied
from sim.checkers.delivery_order import counted_exactly, exact_order, in_stream_order, start_as_asked
from sim.checkers.evidence import Bounds, Evidence, collect
from sim.checkers.leadership import answered_after_heal, elections_end, leader_in_time, one_leader_a_term
from sim.checkers.lost_messages import (
    caught_up,
    consumers_within_streams,
    converged,
    no_phantoms,
    nothing_lost,
    recovered,
)
from sim.checkers.metadata import deletions_persist, nothing_vanishes, one_creation_wins, placed_as_asked
from sim.checkers.publish_acks import deduplicated, linearizable, sequences
from sim.checkers.publish_order import batches_whole, conditions_met, ordered_by_connection
from sim.checkers.raft_logs import (
    commits_agree,
    commits_persist,
    leader_appends,
    leaders_complete,
    logs_match,
    majorities_meet,
    promises_kept,
    snapshots_equal_logs,
    stored_by_majority,
    votes_once,
)
from sim.checkers.reported_counts import consumer_counts_true, stream_counts_true, times_rise
from sim.checkers.retention import interest_keeps, no_ghosts, queue_keeps
from sim.checkers.stale_reads import reads_recent
from sim.checkers.stream_limits import counts_add_up, limits_hold, removals_persist, space_given_back
from sim.checkers.verdict import CheckResult, Verdict
from sim.histories.history import History

Checker: TypeAlias = Callable[[Evidence], Verdict]

PROPERTY_IDS: Final[Mapping[str, Checker]] = {
    "P1": linearizable,
    "P2": sequences,
    "P3": nothing_lost,
    "P4": no_phantoms,
    "P5": ordered_by_connection,
    "P6": deduplicated,
    "P7": conditions_met,
    "P8": limits_hold,
    "P9": counts_add_up,
    "P10": batches_whole,
    "P11": removals_persist,
    "P12": copied,
    "P13": times_rise,
    "P14": stream_counts_true,
    "P15": reads_recent,
    "P16": space_given_back,
    "C1": in_stream_order,
    "C2": counted_exactly,
    "C3": floors_monotone,
    "C4": at_least_once,
    "C5": bounds_kept,
    "C6": double_acks_final,
    "C7": exact_order,
    "C8": start_as_asked,
    "C9": silent_while_paused,
    "C10": consumer_counts_true,
    "C11": ack_wait_respected,
    "C12": deliveries_accounted_for,
    "C13": delivered_in_time,
    "W1": queue_keeps,
    "W2": interest_keeps,
    "W3": no_ghosts,
    "R1": one_leader_a_term,
    "R2": leader_appends,
    "R3": logs_match,
    "R4": leaders_complete,
    "R5": commits_agree,
    "R6": votes_once,
    "R7": commits_persist,
    "R8": stored_by_majority,
    "R9": majorities_meet,
    "R10": snapshots_equal_logs,
    "R11": converged,
    "R12": consumers_within_streams,
    "R13": promises_kept,
    "M1": nothing_vanishes,
    "M2": one_creation_wins,
    "M3": placed_as_asked,
    "M4": configs_converge,
    "M5": answered_as_written,
    "M6": deletions_persist,
    "M7": answered_once,
    "M8": refusals_hold,
    "L1": leader_in_time,
    "L2": caught_up,
    "L3": answered_after_heal,
    "L4": elections_end,
    "L5": recovered,
    "L6": majority_serves,
}
"""Maps each property ID to its checker, in the order in which reports list the properties."""


def check_history(
    history: History, *, properties: Iterable[str] = PROPERTY_IDS, bounds: Bounds | None = None
) -> CheckResult:
    """Check a history against the named properties, using one pass per property."""
    evidence = collect(history, bounds, without_deleted=True)
    return CheckResult(tuple(PROPERTY_IDS[name](evidence) for name in properties))


judge: Final = check_history
"""An alias for ``check_history``, which had this name up to version 0.2.0."""
