"""Defaults and validation for consumer configurations, including updates and the limits set by the stream.

A consumer configuration can break several rules, and the response reports only the first error. The checks run in the
same order as in nats-server, so that both servers report the same error (CON-API-004, CON-CFG-032). Validating a
consumer reads the stream's configuration but not the stream's state.
"""

from dataclasses import replace
from typing import Final

from refjs.core.consumer.config_rules import (
    FLOW_HEARTBEAT_NS,
    check_ack_and_backoff,
    check_direct_consumer,
    check_filters,
    check_flow_control_heartbeat,
    check_priority_groups,
    check_push_pull_settings,
    check_sampling,
    check_start_position,
    fill_priority_defaults,
)
from refjs.core.consumer.sourcing import is_sourcing_consumer
from refjs.core.errors.table import (
    CONSUMER_CREATE,
    CONSUMER_DESCRIPTION_TOO_LONG,
    CONSUMER_INACTIVE_THRESHOLD_EXCESS,
    CONSUMER_MAX_PENDING_ACK_EXCESS,
    CONSUMER_METADATA_LENGTH,
    CONSUMER_NAME_TOO_LONG,
    CONSUMER_REPLICAS_EXCEEDS_STREAM,
    CONSUMER_REPLICAS_SHOULD_MATCH_STREAM,
    CONSUMER_WQ_CONSUMER_NOT_DELIVER_ALL,
    CONSUMER_WQ_CONSUMER_NOT_UNIQUE,
    CONSUMER_WQ_MULTIPLE_UNFILTERED,
    CONSUMER_WQ_REQUIRES_EXPLICIT_ACK,
    PEDANTIC,
    REPLICAS_COUNT_CANNOT_BE_NEGATIVE,
    STREAM_INVALID_CONFIG,
    ApiError,
)
from refjs.core.subject.filters import have_overlap
from refjs.core.subject.grammar import ANY_REST
from refjs.core.types.config import (
    NOT_IN_NAME,
    REQUIRED_LEVEL,
    SERVER_METADATA,
    AckPolicy,
    ConsumerConfig,
    ConsumerLimits,
    DeliverPolicy,
    PriorityPolicy,
    Retention,
    StreamConfig,
)
from refjs.core.types.records import NEVER
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import SECOND, Nanos

DURABLE_SIZE_MAX: Final = 255
DESCRIPTION_SIZE_MAX: Final = 4_096
METADATA_SIZE_MAX: Final = 128 * 1_024
MAX_WAITING_DEFAULT: Final = 512
MAX_ACK_PENDING_DEFAULT: Final = 1_000
ACK_WAIT_DEFAULT_NS: Final[Nanos] = 30 * SECOND
INACTIVE_THRESHOLD_DEFAULT_NS: Final[Nanos] = 5 * SECOND


def with_defaults(
    config: ConsumerConfig,
    stream: StreamConfig,
    profile: ReleaseBehaviour,
    *,
    pedantic: bool,
    known: ConsumerConfig | None = None,
) -> ConsumerConfig | ApiError:
    """Return ``config`` with the defaults of the server and of ``stream`` filled in.

    In pedantic mode, return an error instead of silently correcting a value. For an update, ``known`` is the
    configuration of the existing consumer.
    """
    if pedantic:
        refused = _check_pedantic_mode_rules(config, stream)
        if refused is not None:
            return refused
    filled = replace(config, name=config.name or config.durable_name, metadata=metadata_with_api_level(config, profile))
    _fill_numeric_defaults(filled)
    is_durable = _is_durable(config, None if profile.threshold_from_request else known)
    _fill_inactive_threshold(filled, stream, is_durable=is_durable)
    _fill_ack_defaults(filled, stream)
    fill_priority_defaults(filled)
    if filled.ack_policy is AckPolicy.FLOW_CONTROL and not pedantic:
        filled.flow_control = True
        if not (filled.idle_heartbeat and profile.chooses_flow_heartbeat):
            filled.idle_heartbeat = FLOW_HEARTBEAT_NS
    return filled


def replica_count(config: ConsumerConfig, stream: StreamConfig) -> int:
    """Return the number of replicas that a consumer requests (CLU-PLC-005).

    A consumer on an interest or work queue stream always has the stream's replica count. On other streams, that count
    is the default for a durable consumer, and an ephemeral consumer has one replica by default. A consumer never has
    more replicas than its stream, even if the stream was scaled down later.
    """
    if stream.retention is not Retention.LIMITS:
        return stream.num_replicas
    return min(config.num_replicas, stream.num_replicas) or (stream.num_replicas if config.durable_name else 1)


def check(
    config: ConsumerConfig,
    stream: StreamConfig,
    profile: ReleaseBehaviour = DEFAULT,
    over_quota: ApiError | None = None,
) -> ApiError | None:
    """Return the first validation error in a consumer configuration, or None (CON-CFG-032).

    The caller must first fill in the consumer's defaults with ``with_defaults``. If the configuration exceeds a limit
    of the server or the account, the caller passes that error as ``over_quota``.
    """
    return (
        _check_names(config)
        or _check_replicas(config, stream)
        or check_ack_and_backoff(config, profile)
        or _check_description_length(config)
        or check_push_pull_settings(config, stream)
        or over_quota
        or _check_stream_limits(config, stream)
        or check_direct_consumer(config)
        or check_filters(config)
        or check_start_position(config)
        or check_sampling(config)
        or check_flow_control_heartbeat(config)
        or _check_metadata_size(config)
        or check_priority_groups(config)
    )


def check_new(config: ConsumerConfig, stream: StreamConfig, others: list[list[str]]) -> ApiError | None:
    """Return the error with which a work queue rejects a new consumer, or None (STR-RET-002).

    ``others`` holds the filters of each existing consumer.
    """
    if stream.retention is not Retention.WORK_QUEUE or is_sourcing_consumer(config):
        return None
    if config.ack_policy not in (AckPolicy.EXPLICIT, AckPolicy.FLOW_CONTROL):
        return CONSUMER_WQ_REQUIRES_EXPLICIT_ACK
    if config.deliver_policy is not DeliverPolicy.ALL:
        return CONSUMER_WQ_CONSUMER_NOT_DELIVER_ALL
    return _check_work_queue_filter_overlap(config, others, needs_filter=True)


def check_work_queue_overlap(
    config: ConsumerConfig, stream: StreamConfig, others: list[list[str]], profile: ReleaseBehaviour = DEFAULT
) -> ApiError | None:
    """Return an error if an updated consumer overlaps another consumer of a work queue (STR-RET-002).

    An overlap is reported before changes to immutable fields.
    """
    if stream.retention is not Retention.WORK_QUEUE or is_sourcing_consumer(config):
        return None
    return _check_work_queue_filter_overlap(config, others, needs_filter=profile.keeps_work_queue_filter)


def _check_work_queue_filter_overlap(
    config: ConsumerConfig, others: list[list[str]], *, needs_filter: bool
) -> ApiError | None:
    if needs_filter and others and not filters_of(config):
        return CONSUMER_WQ_MULTIPLE_UNFILTERED
    filters = [one.encode() for one in filters_of(config)]
    theirs = [two for other in others for two in [name.encode() for name in other] or [ANY_REST]]
    return CONSUMER_WQ_CONSUMER_NOT_UNIQUE if have_overlap(filters, theirs) else None


def is_same_config(one: ConsumerConfig, other: ConsumerConfig) -> bool:
    """Return whether two configurations are equal, ignoring the metadata that the server adds (CON-API-009)."""
    return replace(one, metadata=_client_metadata(one)) == replace(other, metadata=_client_metadata(other))


def _client_metadata(config: ConsumerConfig) -> dict[str, str]:
    return {key: value for key, value in config.metadata.items() if key not in SERVER_METADATA}


def check_immutable_fields(old: ConsumerConfig, new: ConsumerConfig) -> ApiError | None:
    """Return an error if a consumer update changes an immutable field, or None (CON-CFG-033).

    The defaults must already be filled in for both the old and the new configuration.
    """
    fixed = (
        ("deliver policy", old.deliver_policy is not new.deliver_policy),
        ("storage type", old.mem_storage != new.mem_storage),
        ("start sequence", old.opt_start_seq != new.opt_start_seq),
        ("start time", old.opt_start_time != new.opt_start_time),
        ("sourcing", old.sourcing != new.sourcing),
        ("ack policy", old.ack_policy is not new.ack_policy),
        ("replay policy", old.replay_policy is not new.replay_policy),
        ("heart beats", old.idle_heartbeat != new.idle_heartbeat),
        ("flow control", old.flow_control != new.flow_control),
    )
    for name, changed in fixed:
        if changed:
            return CONSUMER_CREATE.filled(f"{name} can not be updated")
    if new.deliver_subject and not old.deliver_subject:
        return CONSUMER_CREATE.filled("can not update pull consumer to push based")
    if old.deliver_subject and not new.deliver_subject:
        return CONSUMER_CREATE.filled("can not update push consumer to pull based")
    return CONSUMER_CREATE.filled("max waiting can not be updated") if old.max_waiting != new.max_waiting else None


def exceeds_consumer_limits(config: ConsumerConfig, limits: ConsumerLimits) -> bool:
    """Return whether a consumer's configuration exceeds the stream's ``consumer_limits`` (STR-CFG-028)."""
    return (
        0 < limits.max_ack_pending < config.max_ack_pending or 0 < limits.inactive_threshold < config.inactive_threshold
    )


def filters_of(config: ConsumerConfig) -> list[str]:
    """Return the filters from ``filter_subjects`` or ``filter_subject``. An empty list matches all subjects."""
    return config.filter_subjects or ([config.filter_subject] if config.filter_subject else [])


def _check_pedantic_mode_rules(config: ConsumerConfig, stream: StreamConfig) -> ApiError | None:
    """Return a pedantic-mode error for the first field that would need a silent correction (CON-CFG-031)."""
    limits = stream.consumer_limits
    default_ack_wait = ACK_WAIT_DEFAULT_NS if config.ack_policy in {AckPolicy.EXPLICIT, AckPolicy.ALL} else 0
    ack_wait = config.ack_wait or default_ack_wait
    corrections = (
        ("max_deliver must be set to -1", config.max_deliver < -1),
        ("max_waiting must not be negative", config.max_waiting < 0),
        ("max_ack_pending must be set to -1", config.max_ack_pending < -1),
        ("max_batch must not be negative", config.max_batch < 0),
        ("max_expires must not be negative", config.max_expires < 0),
        ("max_bytes must not be negative", config.max_bytes < 0),
        ("idle_heartbeat must not be negative", config.idle_heartbeat < 0),
        ("inactive_threshold must not be negative", config.inactive_threshold < 0),
        ("priority_timeout must not be negative", config.priority_timeout < 0),
        (
            "first backoff value has to equal batch AckWait",
            config.backoff != [] and ack_wait != config.backoff[0],
        ),
        (
            "max_ack_pending must be set if it's configured in stream limits",
            config.max_ack_pending == 0 and limits.max_ack_pending > 0,
        ),
        (
            "inactive_threshold must be set if it's configured in stream limits",
            config.inactive_threshold == 0 and limits.inactive_threshold > 0,
        ),
    )
    for reason, needed in corrections:
        if needed:
            return PEDANTIC.filled(reason)
    return None


def _fill_numeric_defaults(config: ConsumerConfig) -> None:
    """Replace negative and unset numeric fields with their defaults."""
    config.max_deliver = max(config.max_deliver, -1) or -1
    config.max_waiting = max(config.max_waiting, 0)
    config.inactive_threshold = max(config.inactive_threshold, 0)
    if not config.deliver_subject and config.max_waiting == 0:
        config.max_waiting = MAX_WAITING_DEFAULT
    config.max_ack_pending = max(config.max_ack_pending, -1)
    config.max_batch = max(config.max_batch, 0)
    config.max_expires = max(config.max_expires, 0)
    config.max_bytes = max(config.max_bytes, 0)
    config.idle_heartbeat = max(config.idle_heartbeat, 0)


def _is_durable(config: ConsumerConfig, known: ConsumerConfig | None) -> bool:
    """Return whether the consumer is kept while it has no clients.

    If a consumer is being updated, its existing configuration (``known``) determines whether it is durable.
    """
    return bool(config.durable_name) if known is None else bool(known.durable_name) or not known.inactive_threshold


def _fill_inactive_threshold(config: ConsumerConfig, stream: StreamConfig, *, is_durable: bool) -> None:
    """Default ``inactive_threshold`` to the stream's limit, or else to 5 s for an ephemeral consumer (CON-CFG-022)."""
    if config.inactive_threshold == 0:
        config.inactive_threshold = stream.consumer_limits.inactive_threshold
    if config.inactive_threshold == 0 and not is_durable:
        config.inactive_threshold = INACTIVE_THRESHOLD_DEFAULT_NS


def _fill_ack_defaults(config: ConsumerConfig, stream: StreamConfig) -> None:
    """Fill in the defaults of ``ack_wait`` and ``max_ack_pending`` (CON-CFG-007, CON-CFG-016)."""
    if config.backoff:
        config.ack_wait = config.backoff[0]
    acknowledged = config.ack_policy is not AckPolicy.NONE
    timed = acknowledged and config.ack_policy is not AckPolicy.FLOW_CONTROL
    if timed and config.ack_wait == 0 and not config.backoff:
        config.ack_wait = ACK_WAIT_DEFAULT_NS
    if config.max_ack_pending == 0:
        default = MAX_ACK_PENDING_DEFAULT if acknowledged else 0
        config.max_ack_pending = stream.consumer_limits.max_ack_pending or default


def metadata_with_api_level(config: ConsumerConfig, profile: ReleaseBehaviour) -> dict[str, str]:
    """Return the client's metadata plus the API level that the configuration requires (CON-CFG-026)."""
    if not profile.versioned_assets:
        return config.metadata
    return {**_client_metadata(config), REQUIRED_LEVEL: _required_api_level(config)}


def _required_api_level(config: ConsumerConfig) -> str:
    if config.ack_policy is AckPolicy.FLOW_CONTROL:
        return "4"
    prioritized = config.priority_policy is not PriorityPolicy.NONE or config.priority_groups or config.priority_timeout
    return "1" if prioritized or config.pause_until not in {None, NEVER} else "0"


def _check_names(config: ConsumerConfig) -> ApiError | None:
    if any(char in config.name for char in NOT_IN_NAME):
        return STREAM_INVALID_CONFIG.filled(r"consumer name can not contain '.', '*', '>', '\', '/'")
    if any(char in config.durable_name for char in NOT_IN_NAME):
        return STREAM_INVALID_CONFIG.filled(r"consumer durable name can not contain '.', '*', '>', '\', '/'")
    too_long = len(config.durable_name.encode()) > DURABLE_SIZE_MAX
    return CONSUMER_NAME_TOO_LONG.filled(DURABLE_SIZE_MAX) if too_long else None


def has_valid_replica_count(config: ConsumerConfig, stream: StreamConfig) -> bool:
    """Return whether the consumer's ``num_replicas`` is valid for ``stream``."""
    return _check_replicas(config, stream) is None


def _check_replicas(config: ConsumerConfig, stream: StreamConfig) -> ApiError | None:
    if config.num_replicas > stream.num_replicas:
        return CONSUMER_REPLICAS_EXCEEDS_STREAM
    if config.num_replicas < 0:
        return REPLICAS_COUNT_CANNOT_BE_NEGATIVE
    differs = config.num_replicas not in (0, stream.num_replicas)
    return CONSUMER_REPLICAS_SHOULD_MATCH_STREAM if differs and stream.retention is not Retention.LIMITS else None


def _check_description_length(config: ConsumerConfig) -> ApiError | None:
    if len(config.description.encode()) > DESCRIPTION_SIZE_MAX:
        return CONSUMER_DESCRIPTION_TOO_LONG.filled(DESCRIPTION_SIZE_MAX)
    return None


def _check_stream_limits(config: ConsumerConfig, stream: StreamConfig) -> ApiError | None:
    """Check the configuration against the stream's ``consumer_limits`` (STR-CFG-028)."""
    limits = stream.consumer_limits
    if 0 < limits.max_ack_pending < config.max_ack_pending:
        return CONSUMER_MAX_PENDING_ACK_EXCESS.filled(limits.max_ack_pending)
    if 0 < limits.inactive_threshold < config.inactive_threshold:
        return CONSUMER_INACTIVE_THRESHOLD_EXCESS.filled(format_duration(limits.inactive_threshold))
    return None


def _check_metadata_size(config: ConsumerConfig) -> ApiError | None:
    size = sum(len(key.encode()) + len(value.encode()) for key, value in config.metadata.items())
    return CONSUMER_METADATA_LENGTH.filled("128KB") if size > METADATA_SIZE_MAX else None
