"""Recognises the differences from nats-server that no official client acts on, such as the wording of an error.

The tables in this module list what nats.go 1.55, nats-py and nats.js 3.4 read from a server. A difference outside
these tables only shows that the server does not imitate nats-server, so it fails a run only with ``--strict``.
"""

import json
import re
from enum import StrEnum, unique
from typing import Final

from refjs.conform.language.matching import Json
from refjs.core.types.release_behaviour import ADDITIONS

_READ_FIELDS: Final = frozenset(
    """
    ack_floor ack_policy ack_wait active allow_direct allow_rollup_hdrs alternates api backoff batch bytes cluster code
    compression config consumer consumer_count consumer_limits consumer_seq consumers count created current data
    deleted deleted_details deliver deliver_group deliver_policy deliver_subject delivered deny_delete deny_purge
    description dest direct discard discard_new_per_subject domain duplicate duplicate_window durable_name err_code
    error errors external filter_subject filter_subjects first_seq first_ts flow_control group hdrs headers_only
    idle_heartbeat inactive_threshold inflight lag last_active last_seq last_ts leader leader_since level limit limits
    lost max_ack_pending max_age max_batch max_bytes max_bytes_required max_consumers max_deliver max_expires
    max_memory max_msg_size max_msgs max_msgs_per_subject max_storage max_streams max_waiting mem_storage memory
    memory_max_stream_bytes message messages metadata mirror mirror_direct msgs name no_ack num_ack_pending num_deleted
    num_pending num_redelivered num_replicas num_subjects num_waiting offline offset opt_start_seq opt_start_time
    pause_remaining pause_until paused pinned_client_id pinned_ts placement priority_groups priority_policy
    priority_timeout purged push_bound raft_group rate_limit_bps replay_policy replicas republish reserved_memory
    reserved_storage reset_seq retention sample_freq sealed seq sources src state storage storage_max_stream_bytes
    stream stream_name stream_seq streams subject subject_transform subject_transforms subjects success tags
    template_owner tiers time total ts val
    """.split()  # noqa: SIM905 (one name per line would take 130 lines)
) | {name for each in ADDITIONS for name in each.stream_settings}
"""The fields of JetStream API responses that at least one official client decodes."""
_MAPS: Final = ("subjects", "metadata", "tiers")
"""The objects whose keys are data instead of field names."""
_SERVER_METADATA: Final = ("_nats.ver", "_nats.level", "_nats.req.level", "_nats.created.")
_BUILD_FIELDS: Final = ("go", "git_commit")
_READ_ERRORS: Final = (
    "authorization violation",
    "authentication expired",
    "authentication revoked",
    "maximum account active connections exceeded",
    "maximum connections exceeded",
    "maximum subscriptions exceeded",
    "permissions violation",
    "stale connection",
)
"""The phrases that clients look for in a lower-cased ``-ERR`` line, to decide whether to reconnect."""
_DENIED_SUBSCRIPTION: Final = re.compile(r'Subscription to "\S+"')
"""Clients use this case-sensitive pattern to find the subscription that a permissions violation refers to."""
_READ_STATUSES: Final = (
    "batch completed",
    "consumer deleted",
    "consumer is push based",
    "eob",
    "exceeded maxrequestbatch",
    "exceeded maxrequestexpires",
    "exceeded maxwaiting",
    "flowcontrol request",
    "idle heartbeat",
    "leadership change",
    "message not found",
    "message size exceeds maxbytes",
    "no results",
    "request timeout",
    "server shutdown",
    "stream deleted",
)
"""The phrases that clients look for in the lower-cased description of a status message."""
_CASE_SENSITIVE: Final = ("Idle", "Flow")
_ERR: Final = "-ERR "


@unique
class Imitation(StrEnum):
    """The kinds of difference that no official client acts on. The values are part of finding IDs."""

    ERROR_DESCRIPTION = "error-description"
    PROTOCOL_ERROR = "protocol-error-text"
    STATUS_DESCRIPTION = "status-description"
    JSON_LAYOUT = "json-layout"
    EXTRA_FIELD = "extra-field"
    OMITTED_DEFAULT = "omitted-default"
    SERVER_DETAIL = "server-detail"


def classify_extra_field(parent: str, name: str, value: Json) -> Imitation | None:
    """Classify a field that nats-server does not send. ``parent`` is the path of the object that has the field."""
    if not parent.startswith("json"):
        return None
    if _is_server_metadata(name, value):
        return Imitation.SERVER_DETAIL
    if parent.endswith((*_MAPS, ".error")):  # nats-py passes the fields of an error to a constructor.
        return None
    # A client decodes an explicit zero value, such as `"duplicate":false`, in the same way as an absent field.
    return Imitation.EXTRA_FIELD if name not in _READ_FIELDS or not value else None


def classify_missing_field(parent: str, name: str, expected: Json) -> Imitation | None:
    """Classify a field that nats-server sends and the server omits."""
    if (parent == "info" and name in _BUILD_FIELDS) or _is_server_metadata(name, expected):
        return Imitation.SERVER_DETAIL
    # Every client treats an omitted setting as its zero value, but nats-py requires most fields outside `config`.
    is_setting = ".config" in parent and not parent.endswith(_MAPS)
    return Imitation.OMITTED_DEFAULT if is_setting and not expected else None


def classify_differing_value(location: str, expected: Json, actual: Json) -> Imitation | None:
    """Classify a value that differs from the value that nats-server sends."""
    if not isinstance(actual, str):
        return None
    if location.endswith(".error.description"):
        return Imitation.ERROR_DESCRIPTION
    if location == "description":
        return _classify_status_text(str(expected), actual)
    is_identity = location == "info.server_id" and bool(actual)
    is_build = location in {f"info.{name}" for name in _BUILD_FIELDS}
    if is_identity or is_build or location.partition(".metadata.")[2].startswith(_SERVER_METADATA):
        return Imitation.SERVER_DETAIL
    return None


def classify_error_line(expected: str, actual: str) -> Imitation | None:
    """Classify a protocol line that arrived in place of a ``-ERR`` line."""
    if not (expected.startswith(_ERR) and actual.startswith(_ERR)):
        return None
    if any((phrase in expected.lower()) != (phrase in actual.lower()) for phrase in _READ_ERRORS):
        return None
    same_subject = _DENIED_SUBSCRIPTION.findall(expected) == _DENIED_SUBSCRIPTION.findall(actual)
    return Imitation.PROTOCOL_ERROR if same_subject else None


def parse_api_response(text: Json) -> dict[str, Json] | None:
    """Parse ``text`` if it is a JetStream API response or a publish ack. Return None for any other text."""
    try:
        value = json.loads(text) if isinstance(text, str) else None
    except ValueError, RecursionError:
        return None
    return value if is_api_response(value) and isinstance(value, dict) else None


def is_api_response(value: Json) -> bool:
    """Return whether a JSON value was written by the server, as opposed to a payload that a client published."""
    if not isinstance(value, dict):
        return False
    return str(value.get("type")).startswith("io.nats.") or "error" in value or {"stream", "seq"} <= value.keys()


def _classify_status_text(expected: str, actual: str) -> Imitation | None:
    if any((phrase in expected.lower()) != (phrase in actual.lower()) for phrase in _READ_STATUSES):
        return None
    if any(expected.startswith(word) != actual.startswith(word) for word in _CASE_SENSITIVE):
        return None
    # nats.js compares some descriptions for equality.
    if expected.lower() in _READ_STATUSES and expected.lower() != actual.lower():
        return None
    return Imitation.STATUS_DESCRIPTION


def _is_server_metadata(name: str, value: Json) -> bool:
    if name == "metadata" and isinstance(value, dict):
        return bool(value) and all(key.startswith(_SERVER_METADATA) for key in value)
    return name.startswith(_SERVER_METADATA)
