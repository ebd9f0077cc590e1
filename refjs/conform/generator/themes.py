"""Groups the features whose code in a server works on the same state.

Most bugs need three or four related features in one trace. If each feature is enabled on its own, they rarely meet. A
trace with a theme enables most of that theme's features, and performs its operations more often.
"""

from random import Random
from typing import Final

_THEMES: Final = {
    "expiry": """
        max_age allow_msg_ttl subject_delete_marker_ttl Nats-TTL KV-Operation Nats-Rollup rollups
        publish pass_time update_stream""",
    "deduplication": """
        Nats-Msg-Id Nats-Expected-Last-Msg-Id duplicate_window
        publish update_stream delete_message purge_stream""",
    "limits": """
        full equal max_msgs max_bytes max_msgs_per_subject discard
        publish update_stream delete_message""",
    "removals": """
        Nats-Rollup rollups first_seq seq keep filter two
        purge_stream delete_message get_message""",
    "conditions": """
        Nats-Expected-Last-Sequence Nats-Expected-Last-Subject-Sequence Nats-Expected-Last-Subject-Sequence-Subject
        conditions subject_transform two
        publish_atomic_batch""",
    "batches": """
        full equal conditions
        publish_atomic_batch publish_fast_batch""",
    "reads": """
        allow_direct max_msgs_per_subject
        get_directly get_message delete_message""",
    "rewriting": """
        subject_transform republish republished allow_msg_counter
        update_stream publish_schedule""",
    "copies": """
        copies Nats-Msg-Id opt_start_seq filter_subject subject_transforms
        publish update_stream purge_stream delete_message""",
    "retention": """
        consumers retention filter_subject Nats-Rollup rollups two
        create_consumer update_consumer delete_consumer acknowledge update_stream""",
    "redelivery": """
        consumers ack ack_wait backoff max_deliver max_ack_pending advisories
        acknowledge pull pass_time""",
    "positions": """
        consumers deliver_policy filter_subject filter_subjects max_msgs_per_subject two
        create_consumer reset_consumer delete_message purge_stream get_consumer_info""",
    "consumer updates": """
        consumers filter_subject max_deliver max_ack_pending description metadata
        update_consumer pause_consumer""",
    "pull requests": """
        consumers max_waiting max_batch max_bytes max_expires expires no_wait heartbeats
        pull unsubscribe pause_consumer""",
    "priorities": """
        consumers priorities priority_timeout expires advisories
        unpin_client pull pass_time""",
    "backups": """
        backups consumers
        back_up_and_restore""",
}
"""For each theme, the fields, headers and other features that it favours, and then its operations.

A word favours each feature whose name contains that word. ``consumers``, ``copies`` and ``backups`` enable options.
"""


def draw_theme(chance: Random) -> frozenset[str]:
    """Return the words of one or two themes. A third of the traces get none, so that no combination is ruled out."""
    chosen = chance.sample(sorted(_THEMES), chance.choice((0, 1, 2)))
    return frozenset(word for name in chosen for word in _THEMES[name].split())
