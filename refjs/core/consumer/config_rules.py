"""Validation of a consumer's acknowledgement, delivery, filter, start and priority settings (CON-CFG)."""

from collections import Counter
from string import ascii_letters, digits
from typing import Final

from refjs.core.errors.table import (
    CONSUMER_ACK_FC_REQUIRES_FC,
    CONSUMER_ACK_FC_REQUIRES_MAX_ACK_PENDING,
    CONSUMER_ACK_FC_REQUIRES_NO_ACK_WAIT,
    CONSUMER_ACK_FC_REQUIRES_NO_MAX_DELIVER,
    CONSUMER_ACK_FC_REQUIRES_PUSH,
    CONSUMER_ACK_WAIT_NEGATIVE,
    CONSUMER_BACK_OFF_NEGATIVE,
    CONSUMER_DELIVER_CYCLE,
    CONSUMER_DELIVER_TO_WILDCARDS,
    CONSUMER_DIRECT_REQUIRES_EPHEMERAL,
    CONSUMER_DIRECT_REQUIRES_PUSH,
    CONSUMER_DUPLICATE_FILTER_SUBJECTS,
    CONSUMER_EMPTY_FILTER,
    CONSUMER_EMPTY_GROUP_NAME,
    CONSUMER_FC_REQUIRES_PUSH,
    CONSUMER_HB_REQUIRES_PUSH,
    CONSUMER_INVALID_DELIVER_SUBJECT,
    CONSUMER_INVALID_GROUP_NAME,
    CONSUMER_INVALID_POLICY,
    CONSUMER_INVALID_SAMPLING,
    CONSUMER_MAX_DELIVER_BACKOFF,
    CONSUMER_MAX_PENDING_ACK_POLICY_REQUIRED,
    CONSUMER_MAX_REQUEST_EXPIRES_TOO_SMALL,
    CONSUMER_OVERLAPPING_SUBJECT_FILTERS,
    CONSUMER_PINNED_TTL_WITHOUT_PRIORITY_POLICY_NONE,
    CONSUMER_PRIORITY_GROUP_WITH_POLICY_NONE,
    CONSUMER_PRIORITY_POLICY_WITHOUT_GROUP,
    CONSUMER_PULL_REQUIRES_ACK,
    CONSUMER_PULL_WITH_RATE_LIMIT,
    CONSUMER_PUSH_MAX_WAITING,
    CONSUMER_PUSH_WITH_PRIORITY_GROUP,
    CONSUMER_SMALL_HEARTBEAT,
    CONSUMER_WITH_FLOW_CONTROL_NEEDS_HEARTBEATS,
    STREAM_INVALID_CONFIG,
    ApiError,
)
from refjs.core.subject.grammar import (
    has_wildcards,
    is_server_handled_subject,
    is_subset,
    is_valid_config_subject,
    patterns_overlap,
)
from refjs.core.subject.interest import Interest
from refjs.core.types.config import AckPolicy, ConsumerConfig, DeliverPolicy, PriorityPolicy, Retention, StreamConfig
from refjs.core.types.digits import parse_u64
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.units import MILLISECOND, SECOND, Nanos

SHORTEST_HEARTBEAT_NS: Final[Nanos] = 100 * MILLISECOND
FLOW_HEARTBEAT_NS: Final[Nanos] = SECOND
"""The default and shortest heartbeat interval for the ack policy ``flow_control`` (CON-CFG-030)."""
_LONGEST_FLOW_HEARTBEAT_NS: Final[Nanos] = 60 * SECOND

_I64_LIMIT: Final = 1 << 63
PINNED_DEFAULT_NS: Final[Nanos] = 120 * SECOND
GROUP_SIZE_MAX: Final = 16

_IN_GROUP: Final = ascii_letters + digits + "-_/="


def check_ack_and_backoff(config: ConsumerConfig, profile: ReleaseBehaviour) -> ApiError | None:
    """Validate ``ack_wait`` and ``backoff`` (CON-CFG-007, CON-CFG-009)."""
    if any(wait < 0 for wait in config.backoff):
        return CONSUMER_BACK_OFF_NEGATIVE
    if config.ack_wait < 0:
        return CONSUMER_ACK_WAIT_NEGATIVE
    refused = _check_flow_control_ack_policy(config, profile) if config.ack_policy is AckPolicy.FLOW_CONTROL else None
    if refused is not None:
        return refused
    too_few = config.max_deliver != -1 and len(config.backoff) > config.max_deliver
    return CONSUMER_MAX_DELIVER_BACKOFF if too_few else None


def _check_flow_control_ack_policy(config: ConsumerConfig, profile: ReleaseBehaviour) -> ApiError | None:
    """Check the settings that the ack policy ``flow_control`` requires (CON-CFG-030)."""
    if not config.deliver_subject:
        return CONSUMER_ACK_FC_REQUIRES_PUSH
    if not config.flow_control:
        return CONSUMER_ACK_FC_REQUIRES_FC
    longest = _LONGEST_FLOW_HEARTBEAT_NS if profile.chooses_flow_heartbeat else FLOW_HEARTBEAT_NS
    if not FLOW_HEARTBEAT_NS <= config.idle_heartbeat <= longest:
        allowed = "between 1s and 1m0s" if profile.chooses_flow_heartbeat else "1s"
        return STREAM_INVALID_CONFIG.filled(f"flow control ack policy heartbeat needs to be {allowed}")
    if config.max_ack_pending <= 0:
        return CONSUMER_ACK_FC_REQUIRES_MAX_ACK_PENDING
    if config.ack_wait or config.backoff:
        return CONSUMER_ACK_FC_REQUIRES_NO_ACK_WAIT
    return CONSUMER_ACK_FC_REQUIRES_NO_MAX_DELIVER if config.max_deliver > 0 else None


def check_direct_consumer(config: ConsumerConfig) -> ApiError | None:
    """Check that a direct consumer is an ephemeral push consumer (CON-CFG-029)."""
    if not config.direct:
        return None
    if not config.deliver_subject:
        return CONSUMER_DIRECT_REQUIRES_PUSH
    return CONSUMER_DIRECT_REQUIRES_EPHEMERAL if config.durable_name else None


def check_push_pull_settings(config: ConsumerConfig, stream: StreamConfig) -> ApiError | None:
    """Validate the settings that apply only to push or only to pull consumers (CON-CFG-015 to CON-CFG-020)."""
    return _check_push_settings(config, stream) if config.deliver_subject else _check_pull_settings(config, stream)


def check_filters(config: ConsumerConfig) -> ApiError | None:
    """Check that each filter is a valid subject and that no filter contains another (CON-CFG-010, CON-CFG-011)."""
    if config.filter_subject and config.filter_subjects:
        return CONSUMER_DUPLICATE_FILTER_SUBJECTS
    if config.filter_subject and not is_valid_config_subject(config.filter_subject.encode()):
        return STREAM_INVALID_CONFIG.filled("invalid subject")
    filters = [name.encode() for name in config.filter_subjects]
    if b"" in filters:
        return CONSUMER_EMPTY_FILTER
    patterns: Interest[int] = Interest()
    # An invalid filter such as ``a.>.b`` contains the same subjects as ``a.>``.
    trimmed = [_trim_after_full_wildcard(one) for one in filters]
    for index, one in enumerate(trimmed):
        if is_valid_config_subject(one):
            patterns.insert(one, index)
    times = Counter(trimmed)
    for one in filters:
        if not is_valid_config_subject(one):
            return STREAM_INVALID_CONFIG.filled("invalid subject")
        if times[one] > 1 or any(
            other != one and is_subset(one, other) for other in patterns.overlapping_patterns(one)
        ):
            return CONSUMER_OVERLAPPING_SUBJECT_FILTERS
    return None


def _trim_after_full_wildcard(subject: bytes) -> bytes:
    tokens = subject.split(b".")
    return b".".join(tokens[: tokens.index(b">") + 1]) if b">" in tokens else subject


def check_start_position(config: ConsumerConfig) -> ApiError | None:
    """Check that the start sequence and the start time are consistent with the deliver policy (CON-CFG-005)."""
    reason = _find_deliver_policy_conflict(config)
    return CONSUMER_INVALID_POLICY.filled(f"consumer delivery policy is deliver {reason}") if reason else None


def check_sampling(config: ConsumerConfig) -> ApiError | None:
    """Check that ``sample_freq`` is a number with an optional percent sign (CON-CFG-014)."""
    if not config.sample_freq:
        return None
    number = config.sample_freq.removesuffix("%")
    digits = number[1:] if number[:1] in ("+", "-") else number
    if not (digits.isascii() and digits.isdigit()):
        return CONSUMER_INVALID_SAMPLING.filled(f'strconv.Atoi: parsing "{number}": invalid syntax')
    value, limit = parse_u64(digits.encode()), _I64_LIMIT + number.startswith("-")
    if value is None or value >= limit:
        return CONSUMER_INVALID_SAMPLING.filled(f'strconv.Atoi: parsing "{number}": value out of range')
    return CONSUMER_INVALID_SAMPLING.filled("<nil>") if number.startswith("-") and value else None


def check_flow_control_heartbeat(config: ConsumerConfig) -> ApiError | None:
    """Check that a consumer with flow control also has idle heartbeats (CON-CFG-017)."""
    needs_heartbeat = config.flow_control and not config.idle_heartbeat
    return CONSUMER_WITH_FLOW_CONTROL_NEEDS_HEARTBEATS if needs_heartbeat else None


def _check_push_settings(config: ConsumerConfig, stream: StreamConfig) -> ApiError | None:
    subject = config.deliver_subject.encode()
    if not is_valid_config_subject(subject):
        return CONSUMER_INVALID_DELIVER_SUBJECT
    if has_wildcards(subject):
        return CONSUMER_DELIVER_TO_WILDCARDS
    if is_server_handled_subject(subject):
        return CONSUMER_INVALID_DELIVER_SUBJECT
    if any(patterns_overlap(subject, captured.encode()) for captured in stream.subjects):
        return CONSUMER_DELIVER_CYCLE
    if config.max_waiting:
        return CONSUMER_PUSH_MAX_WAITING
    if config.max_ack_pending > 0 and config.ack_policy is AckPolicy.NONE:
        return CONSUMER_MAX_PENDING_ACK_POLICY_REQUIRED
    return CONSUMER_SMALL_HEARTBEAT if 0 < config.idle_heartbeat < SHORTEST_HEARTBEAT_NS else None


def _check_pull_settings(config: ConsumerConfig, stream: StreamConfig) -> ApiError | None:
    if config.ack_policy is AckPolicy.NONE and stream.retention is Retention.WORK_QUEUE:
        return CONSUMER_PULL_REQUIRES_ACK
    if config.rate_limit_bps:
        return CONSUMER_PULL_WITH_RATE_LIMIT
    if config.idle_heartbeat:
        return CONSUMER_HB_REQUIRES_PUSH
    if config.flow_control:
        return CONSUMER_FC_REQUIRES_PUSH
    return CONSUMER_MAX_REQUEST_EXPIRES_TOO_SMALL if 0 < config.max_expires < MILLISECOND else None


def _find_deliver_policy_conflict(config: ConsumerConfig) -> str:
    """Return a description of the setting that conflicts with the deliver policy, or an empty string."""
    by_seq, by_time = config.opt_start_seq > 0, config.opt_start_time is not None
    match config.deliver_policy:
        case DeliverPolicy.BY_START_SEQUENCE:
            if not by_seq:
                return "by start sequence, but optional start sequence is not set"
            return "by start sequence, but optional start time is also set" if by_time else ""
        case DeliverPolicy.BY_START_TIME:
            if not by_time:
                return "by start time, but optional start time is not set"
            return "by start time, but optional start start sequence is also set" if by_seq else ""
        case DeliverPolicy.LAST_PER_SUBJECT if not config.filter_subject and not config.filter_subjects:
            missing = "last per subject, but optional filter subject is not set"
        case _:
            missing = ""
    name = config.deliver_policy.value.replace("_", " ")
    if by_seq:
        return f"{name}, but optional start sequence is also set"
    return f"{name}, but optional start time is also set" if by_time else missing


def fill_priority_defaults(config: ConsumerConfig) -> None:
    """Fill in the default of ``priority_timeout``, after which an inactive client is unpinned."""
    config.priority_timeout = max(config.priority_timeout, 0)
    if config.priority_policy is PriorityPolicy.PINNED_CLIENT and not config.priority_timeout:
        config.priority_timeout = PINNED_DEFAULT_NS


def check_priority_groups(config: ConsumerConfig) -> ApiError | None:
    """Return the first error in the priority group settings, or None."""
    if config.priority_policy is PriorityPolicy.NONE:
        if config.priority_groups:
            return CONSUMER_PRIORITY_GROUP_WITH_POLICY_NONE
        return CONSUMER_PINNED_TTL_WITHOUT_PRIORITY_POLICY_NONE if config.priority_timeout else None
    if config.deliver_subject:
        return CONSUMER_PUSH_WITH_PRIORITY_GROUP
    if not config.priority_groups:
        return CONSUMER_PRIORITY_POLICY_WITHOUT_GROUP
    for group in config.priority_groups:
        if not group:
            return CONSUMER_EMPTY_GROUP_NAME
        if not is_valid_group_name(group):
            return CONSUMER_INVALID_GROUP_NAME
    return None


def is_valid_group_name(name: str) -> bool:
    """Return whether ``name`` is a valid name for a priority group (CON-CFG-028)."""
    return 0 < len(name) <= GROUP_SIZE_MAX and all(letter in _IN_GROUP for letter in name)
