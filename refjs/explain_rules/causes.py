"""Which causes can produce each symptom, in which order they are reported, and how serious each cause is.

Within a symptom, a specific cause precedes a general one, and an event precedes a setting that merely permits it.
"""

from enum import IntEnum, StrEnum
from typing import Final


class Symptom(StrEnum):
    """What a user observes."""

    NOTHING_ARRIVES = "nothing-arrives"
    ARRIVES_TWICE = "arrives-twice"
    COMES_AGAIN = "comes-again"
    EVERYTHING_AGAIN = "everything-again"
    MISSING = "missing"
    NOT_REMOVED = "not-removed"
    PUBLISH_FAILS = "publish-fails"


class Severity(IntEnum):
    """How serious a finding is. The values are the exit codes of a monitoring check."""

    NOTE = 0
    WARNING = 1
    CRITICAL = 2


_OUTAGES: Final = """
    no_jetstream replicas_down no_quorum no_leader stream_elsewhere server_fault no_meta_leader stream_offline
    consumer_stopped consumer_offline
"""
_FIRST: Final = f"{_OUTAGES} fault power_failure lost_in_restart stream_deleted"
_NO_CONSUMER: Final = "deleted_for_inactivity consumer_deleted consumer_lost ordered_consumer_ended consumer_missing"
_NOT_COPIED: Final = "origin_unavailable origin_lost origin_filtered origin_silent origin_stalled"
_NOT_ROUTED: Final = "near_miss no_stream no_receiver subscriber_counts_as_responder wildcard_publish no_echo"
_REMOVED: Final = """
    no_interest removed_by_disk removed_by_purge removed_by_request removed_by_lost_interest removed_by_update
    removed_by_rollup removed_by_ttl removed_by_max_age removed_by_max_bytes removed_by_max_msgs
    removed_by_max_msgs_per_subject removed_by_schedule
"""
_REDELIVERED: Final = """
    delivery_too_large malformed_ack protocol_error nak_ignores_backoff nak nak_with_delay short_duration
    batch_too_large short_backoff late_ack held_for_closed_client never_acked acks_stopped redelivered
"""
_STORED_TWICE: Final = "header_case stored_twice overlapping_sources"
_COPIES: Final = "same_deliver_subject several_subscribers"
_RESTARTED: Final = "consumer_reset consumer_replaced"
_ORDERS: Final = {
    Symptom.NOTHING_ARRIVES: f"""
        {_FIRST} other_domain request_failed {_NO_CONSUMER} stream_missing never_created paused pull_rejected
        delivery_too_large ahead_of_stream filter_outside_stream filtered no_subscriber max_ack_pending flow_control
        pinned overflow max_waiting rate_limit replay_delay protocol_error slow_consumer {_NOT_COPIED} {_NOT_ROUTED}
        duplicate rejected max_deliver held_for_closed_client delayed started_later headers_only leader_changed
        terminated acked_by_later_ack needless_ack {_REMOVED} stream_full not_stored never_stored pull_limits
        awaiting_ack no_pull_request consumer_stalled stream_answers_first reply_unheard reused_sid no_reply_subject
        api_without_responder transformed shared partly_filtered core_subscriber removed_by_consumed caught_up
        no_consumer not_reached not_published
    """,
    Symptom.ARRIVES_TWICE: f"""
        fault {_STORED_TWICE} {_COPIES} {_REDELIVERED} {_RESTARTED} overlapping_consumers same_payload
        core_subscriber republished stream_answers_first ephemeral leader_changed redelivered_earlier
    """,
    Symptom.COMES_AGAIN: f"""
        fault power_failure {_REDELIVERED} {_RESTARTED} ack_without_consumer {_STORED_TWICE} {_COPIES} ephemeral
        overlapping_consumers started_from_beginning same_payload leader_changed redelivered_earlier awaiting_ack
        retained
    """,
    Symptom.EVERYTHING_AGAIN: f"""
        fault power_failure {_RESTARTED} {_REDELIVERED} ephemeral {_NO_CONSUMER} overlapping_consumers
        expires_when_idle started_from_beginning {_STORED_TWICE} same_payload awaiting_ack retained
    """,
    Symptom.MISSING: f"""
        {_FIRST} other_domain stream_missing duplicate rejected not_stored protocol_error slow_consumer {_NOT_COPIED}
        {_NOT_ROUTED} filter_outside_stream filtered max_deliver terminated key_deleted started_later {_REMOVED}
        stream_full acked_by_later_ack held_for_closed_client needless_ack shared {_NO_CONSUMER} request_failed
        pull_rejected max_ack_pending paused ahead_of_stream headers_only headers_stripped delayed awaiting_ack
        partly_filtered removed_by_consumed origin_partial transformed core_subscriber no_acks deduplicates
        message_size_limit stream_replaced server_restarted never_stored no_subscriber no_pull_request not_reached
        not_published forgotten caught_up acked
    """,
    Symptom.NOT_REMOVED: f"""
        {_FIRST} request_failed header_case no_ttl key_deleted delete_markers kept_by_copy kept_by_limits max_deliver
        malformed_ack ack_without_consumer unclaimed held_by_consumer no_consumer never_acked acks_stopped delayed
        awaiting_ack retained
    """,
    Symptom.PUBLISH_FAILS: f"""
        {_FIRST} other_domain protocol_error payload_too_large sealed stream_full rejected storage_full no_ack
        read_only_mirror stream_missing {_NOT_ROUTED} duplicate stream_answers_first reply_unheard request_failed
        api_without_responder subject_full not_stored permission_denied payload_limit message_size_limit key_exists
        slow_consumer never_stored deduplicates
    """,
}
RANKS: Final = {
    symptom: {cause: rank for rank, cause in enumerate(order.split())} for symptom, order in _ORDERS.items()
}
"""The position of each cause among the possible causes of a symptom."""

_CRITICAL: Final = f"""
    {_OUTAGES} power_failure lost_in_restart removed_by_disk stream_full storage_full ahead_of_stream
    origin_unavailable origin_lost max_ack_pending server_isolated
"""
_WARNINGS: Final = f"""
    fault replica_offline stream_missing stream_deleted deleted_for_inactivity consumer_lost consumer_missing
    never_created paused pull_rejected filter_outside_stream no_subscriber no_pull_request flow_control
    protocol_error payload_too_large slow_consumer origin_silent origin_filtered {_NOT_ROUTED} rejected max_deliver
    held_for_closed_client malformed_ack needless_ack short_duration batch_too_large late_ack never_acked
    nak_ignores_backoff {_STORED_TWICE} unclaimed held_by_consumer request_failed reused_sid
    no_reply_subject api_without_responder pull_without_consumer ack_without_consumer unknown_connect_option
    headers_stripped stream_answers_first reply_unheard server_down server_lagging replica_lagging domain_unreachable
    permission_denied origin_stalled consumer_stalled delivery_too_large acks_stopped
"""
SEVERITIES: Final = dict.fromkeys(_WARNINGS.split(), Severity.WARNING) | dict.fromkeys(
    _CRITICAL.split(), Severity.CRITICAL
)
"""The severity of each cause that is a problem by itself. Any other cause is a note."""

ORDINARY: Final = frozenset(
    {"retained", "caught_up", "delivering", "acked", "delivered", "stored", "replied", "handled", "connected"}
    | {"routed", "receivers", "nothing_unusual"}
)
"""The causes that describe normal operation."""

INCONCLUSIVE: Final = ORDINARY | {"deduplicates", "message_size_limit", "redelivered_earlier", "not_reached"}
"""The causes that hold for many healthy applications. Without a record of events, they do not explain a symptom."""
