"""The table of properties and their checkers, and the function that checks a whole history."""

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from sim.checkers.api_responses import check_conformance_vectors, check_refused_not_executed, check_single_response
from sim.checkers.availability import check_majority_available
from sim.checkers.client_guarantees import check_configs_converge, check_no_early_redelivery, check_timely_delivery
from sim.checkers.consumer_acks import check_ack_floors, check_at_least_once, check_no_redelivery_after_ack
from sim.checkers.consumer_limits import check_consumer_limits, check_no_paused_delivery
from sim.checkers.copies import check_mirrors_and_sources
from sim.checkers.delivery_order import (
    check_delivery_counts,
    check_first_delivery_order,
    check_ordered_consumers,
)
from sim.checkers.evidence import Bounds, Evidence, collect
from sim.checkers.leadership import (
    check_election_safety,
    check_leader_after_heal,
    check_publishes_after_heal,
    check_stable_leadership,
)
from sim.checkers.lost_messages import (
    check_consumers_within_stream,
    check_no_lost_messages,
    check_no_phantom_messages,
    check_replicas_caught_up,
    check_replicas_converge,
    check_servers_caught_up,
)
from sim.checkers.metadata import (
    check_create_configs_match,
    check_creations_persist,
    check_deletions_persist,
    check_placement,
)
from sim.checkers.monitoring import check_monitoring_pages
from sim.checkers.publish_acks import check_deduplication, check_linearizability, check_unique_sequences
from sim.checkers.publish_order import check_batch_atomicity, check_expected_last_seq, check_per_connection_order
from sim.checkers.raft_logs import (
    check_applied_states_match,
    check_commit_quorum,
    check_commits_agree,
    check_commits_persist,
    check_leader_append_only,
    check_leader_completeness,
    check_log_matching,
    check_one_vote_per_term,
    check_quorum_overlap,
    check_sync_before_reply,
)
from sim.checkers.reference.findings import (
    check_agrees_with_reference,
    check_consumer_state,
    check_deliver_policy,
    check_pending_counts,
)
from sim.checkers.reported_counts import check_stream_counts, check_timestamp_order
from sim.checkers.retention import check_acked_are_removed, check_interest_retention, check_work_queue
from sim.checkers.stale_reads import check_no_stale_reads
from sim.checkers.stream_limits import (
    check_removals_persist,
    check_replica_seqs_and_counts,
    check_space_reclaimed,
    check_stream_limits,
)
from sim.checkers.verdict import CheckResult, Verdict
from sim.histories.history import History

type Checker = Callable[[Evidence], Verdict]

PROPERTY_IDS: Final[Mapping[str, Checker]] = {
    "P1": check_linearizability,
    "P2": check_unique_sequences,
    "P3": check_no_lost_messages,
    "P4": check_no_phantom_messages,
    "P5": check_per_connection_order,
    "P6": check_deduplication,
    "P7": check_expected_last_seq,
    "P8": check_stream_limits,
    "P9": check_replica_seqs_and_counts,
    "P10": check_batch_atomicity,
    "P11": check_removals_persist,
    "P12": check_mirrors_and_sources,
    "P13": check_timestamp_order,
    "P14": check_stream_counts,
    "P15": check_no_stale_reads,
    "P16": check_space_reclaimed,
    "P17": check_agrees_with_reference,
    "C1": check_first_delivery_order,
    "C2": check_delivery_counts,
    "C3": check_ack_floors,
    "C4": check_at_least_once,
    "C5": check_consumer_limits,
    "C6": check_no_redelivery_after_ack,
    "C7": check_ordered_consumers,
    "C8": check_deliver_policy,
    "C9": check_no_paused_delivery,
    "C10": check_pending_counts,
    "C11": check_no_early_redelivery,
    "C12": check_consumer_state,
    "C13": check_timely_delivery,
    "W1": check_work_queue,
    "W2": check_interest_retention,
    "W3": check_acked_are_removed,
    "R1": check_election_safety,
    "R2": check_leader_append_only,
    "R3": check_log_matching,
    "R4": check_leader_completeness,
    "R5": check_commits_agree,
    "R6": check_one_vote_per_term,
    "R7": check_commits_persist,
    "R8": check_commit_quorum,
    "R9": check_quorum_overlap,
    "R10": check_applied_states_match,
    "R11": check_replicas_converge,
    "R12": check_consumers_within_stream,
    "R13": check_sync_before_reply,
    "M1": check_creations_persist,
    "M2": check_create_configs_match,
    "M3": check_placement,
    "M4": check_configs_converge,
    "M5": check_conformance_vectors,
    "M6": check_deletions_persist,
    "M7": check_single_response,
    "M8": check_refused_not_executed,
    "L1": check_leader_after_heal,
    "L2": check_replicas_caught_up,
    "L3": check_publishes_after_heal,
    "L4": check_stable_leadership,
    "L5": check_servers_caught_up,
    "L6": check_majority_available,
    "L7": check_monitoring_pages,
}
"""Maps each property ID to its checker, in the order in which reports list the properties."""


def check_history(
    history: History, *, properties: Iterable[str] = PROPERTY_IDS, bounds: Bounds | None = None
) -> CheckResult:
    """Check a history against the named properties, using one pass per property."""
    evidence = collect(history, bounds, without_deleted=True)
    return CheckResult(tuple(PROPERTY_IDS[name](evidence) for name in properties))
