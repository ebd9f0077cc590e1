"""The consumer settings that the server rejects or adjusts.

If a configuration has several errors, each function returns the error that nats-server reports first.
"""

import re
from dataclasses import replace
from typing import Final

from refjs.reference.config import (
    DEFAULT_ACK_WAIT,
    DEFAULT_INACTIVE_THRESHOLD,
    MILLISECOND,
    MINUTE,
    SECOND,
    ConsumerConfig,
    Retention,
    StreamConfig,
)
from refjs.reference.errors import ApiError, first_error
from refjs.reference.stream_validation import DESCRIPTION_MAX, check_standalone
from refjs.reference.subjects import is_literal, is_reserved, is_valid, matches, overlap
from refjs.reference.time_text import format_duration

INVALID_GROUP: Final = (
    10162,
    "Valid priority group name must match A-Z, a-z, 0-9, -_/=)+ and may not exceed 16 characters",
)


def inherit_defaults(config: ConsumerConfig, stream: StreamConfig) -> ConsumerConfig:
    """Return ``config`` with the defaults that come from the stream or from another setting (STR-CFG-028)."""
    limits = stream.consumer_limits
    threshold = max(config.inactive_threshold, 0) or limits.inactive_threshold  # CON-CFG-022
    if config.ack_policy == "flow_control":
        config = replace(config, flow_control=True, idle_heartbeat=max(config.idle_heartbeat, 0) or SECOND)
    return replace(
        config,
        max_ack_pending=max(config.max_ack_pending, -1) or limits.max_ack_pending,
        inactive_threshold=threshold or (0 if config.durable else DEFAULT_INACTIVE_THRESHOLD),
    )


def fill_defaults(config: ConsumerConfig) -> ConsumerConfig:
    """Return the settings as the server reports them (CON-CFG-007, CON-CFG-008, CON-CFG-016)."""
    default_wait = DEFAULT_ACK_WAIT if config.ack_policy in ("explicit", "all") else 0
    return replace(
        config,
        ack_wait=config.backoff[0] if config.backoff else config.ack_wait or default_wait,
        max_deliver=max(config.max_deliver, -1) or -1,
        max_ack_pending=config.max_ack_pending or (0 if config.ack_policy == "none" else 1000),
        max_waiting=0 if config.deliver_subject else config.waiting_limit(),
        max_batch=max(config.max_batch, 0),
        max_expires=max(config.max_expires, 0),
        max_bytes=max(config.max_bytes, 0),
        idle_heartbeat=max(config.idle_heartbeat, 0),
    )


def check_consumer(config: ConsumerConfig, retention: Retention, stream: StreamConfig | None = None) -> ApiError | None:
    """Return the error with which the server rejects a consumer configuration, or None (CON-CFG-032).

    ``retention`` is the retention policy of the consumer's stream, and ``stream`` supplies its other settings.
    """
    stream = stream or StreamConfig()
    limits, is_too_long = stream.consumer_limits, len(config.description.encode()) > DESCRIPTION_MAX
    longest = format_duration(max(limits.inactive_threshold, 1))
    return (
        check_standalone(config.num_replicas)  # CON-CFG-023
        or first_error((config.num_replicas < 0, 10133, "replicas count cannot be negative"))
        or _check_ack_settings(config)
        or first_error((is_too_long, 10107, "consumer description is too long, maximum allowed is 4096"))  # CON-CFG-003
        or (_check_push_settings(config, stream) if config.deliver_subject else _check_pull_settings(config, retention))
        or first_error(
            (
                0 < limits.max_ack_pending < config.max_ack_pending,
                *(10121, f"consumer max ack pending exceeds system limit of {limits.max_ack_pending}"),
            ),
            (
                0 < limits.inactive_threshold < config.inactive_threshold,
                *(10153, f"consumer inactive threshold exceeds system limit of {longest}"),
            ),
        )
        or _check_filters(config)
        or _check_start_position(config)
        or first_error(
            (
                config.flow_control and config.idle_heartbeat <= 0,
                10108,
                "consumer with flow control also needs heartbeats",
            )
        )
        or _check_priority(config)
    )


def _check_ack_settings(config: ConsumerConfig) -> ApiError | None:
    """Check the ack timers, and the settings of the ack policy ``flow_control`` (CON-CFG-009, CON-CFG-030)."""
    by_flow, prefix = config.ack_policy == "flow_control", "flow control ack policy"
    has_bad_heartbeat = not SECOND <= config.idle_heartbeat <= MINUTE
    return first_error(
        (any(wait < 0 for wait in config.backoff), 10184, "consumer backoff needs to be positive"),
        (config.ack_wait < 0 and not config.backoff, 10183, "consumer ack wait needs to be positive"),
        (by_flow and not config.deliver_subject, 10218, f"{prefix} requires a push based consumer"),
        (by_flow and has_bad_heartbeat, 10052, f"{prefix} heartbeat needs to be between 1s and 1m0s"),
        (by_flow and config.max_ack_pending < 0, 10220, f"{prefix} requires max ack pending"),
        (by_flow and (config.ack_wait or config.backoff), 10221, f"{prefix} requires unset ack wait"),
        (by_flow and config.max_deliver > 0, 10222, f"{prefix} requires unset max deliver"),
        # The server accepts a max_deliver that equals the number of backoff values, despite the error text.
        (
            0 < config.max_deliver < len(config.backoff),
            10116,
            "max deliver is required to be > length of backoff values",
        ),
    )


def _check_push_settings(config: ConsumerConfig, stream: StreamConfig) -> ApiError | None:
    """Check the settings of a push consumer (CON-CFG-015, CON-CFG-020)."""
    subject, lacks_acks = config.deliver_subject, config.max_ack_pending > 0 and config.ack_policy == "none"
    return first_error(
        (not is_valid(subject), 10112, "invalid push consumer deliver subject"),
        (not is_literal(subject), 10079, "consumer deliver subject has wildcards"),
        (is_reserved(subject), 10112, "invalid push consumer deliver subject"),
        (any(overlap(subject, each) for each in stream.subjects), 10081, "consumer deliver subject forms a cycle"),
        (config.max_waiting > 0, 10080, "consumer in push mode can not set max waiting"),
        (lacks_acks, 10082, "consumer requires ack policy for max ack pending"),
        (0 < config.idle_heartbeat < 100 * MILLISECOND, 10083, "consumer idle heartbeat needs to be >= 100ms"),
    )


def _check_pull_settings(config: ConsumerConfig, retention: Retention) -> ApiError | None:
    """Check the settings of a pull consumer (CON-CFG-013, CON-CFG-017, CON-CFG-019)."""
    lacks_acks = retention == "workqueue" and config.ack_policy == "none"
    return first_error(
        (lacks_acks, 10084, "consumer in pull mode requires explicit ack policy on workqueue stream"),
        (config.rate_limit_bps, 10086, "consumer in pull mode can not have rate limit set"),
        (config.idle_heartbeat > 0, 10088, "consumer idle heartbeat requires a push based consumer"),
        (config.flow_control, 10089, "consumer flow control requires a push based consumer"),
        (0 < config.max_expires < MILLISECOND, 10115, "consumer max request expires needs to be >= 1ms"),
    )


def _check_filters(config: ConsumerConfig) -> ApiError | None:
    """Check that the filters are valid, and that none of them contains another (CON-CFG-010, CON-CFG-011)."""
    one, several = config.filter_subject, config.filter_subjects
    checks: list[tuple[object, int, str]] = [
        (one and several, 10136, "consumer cannot have both FilterSubject and FilterSubjects specified"),
        ("" in several, 10139, "consumer filter in FilterSubjects cannot be empty"),
    ]
    for index, subject in enumerate(config.filters()):  # The server reports the first filter that fails a check.
        is_contained = any(matches(other, subject) for other in (*several[:index], *several[index + 1 :]))
        checks.append((not is_valid(subject), 10052, "invalid subject"))
        checks.append((is_contained, 10138, "consumer subject filters cannot overlap"))
    return first_error(*checks)


def _check_start_position(config: ConsumerConfig) -> ApiError | None:
    """Check that the start options fit the deliver policy (CON-CFG-005)."""
    policy, has_seq, has_time = config.deliver_policy, config.opt_start_seq > 0, config.opt_start_time is not None
    problems = {
        "start sequence is not set": policy == "by_start_sequence" and not has_seq,
        "start time is not set": policy == "by_start_time" and not has_time,
        "start start sequence is also set": policy == "by_start_time" and has_seq,
        "start sequence is also set": policy != "by_start_sequence" and has_seq,
        "start time is also set": policy != "by_start_time" and has_time,
        "filter subject is not set": policy == "last_per_subject" and not config.filters(),
    }
    prefix = f"consumer delivery policy is deliver {policy.replace('_', ' ')}, but optional"
    return first_error(*((applies, 10094, f"{prefix} {text}") for text, applies in problems.items()))


def _check_priority(config: ConsumerConfig) -> ApiError | None:
    """Check the priority policy and its groups (CON-CFG-028)."""
    groups = config.priority_groups
    if config.priority_policy == "none":
        return first_error((groups, 10196, "consumer can not have priority groups when policy is none"))
    return first_error(
        (config.deliver_subject, 10178, "priority groups can not be used with push consumers"),
        (groups == (), 10159, "Setting PriorityPolicy requires at least one PriorityGroup to be set"),
        ("" in (groups or ()), 10161, "Group name cannot be an empty string"),
        (not all(map(is_group_name, groups or ())), *INVALID_GROUP),
    )


def is_group_name(name: str) -> bool:
    """Return whether a priority group may have this name."""
    return bool(re.fullmatch(r"[a-zA-Z0-9/_=-]{1,16}", name))


def check_consumer_update(old: ConsumerConfig, new: ConsumerConfig) -> ApiError | None:
    """Return the reason why a consumer cannot change from ``old`` to ``new``, or None (CON-CFG-033)."""
    old, new = fill_defaults(old), fill_defaults(new)
    changes = {
        "deliver policy can not be updated": old.deliver_policy != new.deliver_policy,  # CON-CFG-004
        "storage type can not be updated": old.mem_storage != new.mem_storage,
        "start sequence can not be updated": old.opt_start_seq != new.opt_start_seq,
        "start time can not be updated": old.opt_start_time != new.opt_start_time,
        "ack policy can not be updated": old.ack_policy != new.ack_policy,  # CON-CFG-006
        "replay policy can not be updated": old.replay_policy != new.replay_policy,  # CON-CFG-012
        "heart beats can not be updated": old.idle_heartbeat != new.idle_heartbeat,
        "flow control can not be updated": old.flow_control != new.flow_control,
        "can not update pull consumer to push based": new.deliver_subject and not old.deliver_subject,
        "can not update push consumer to pull based": old.deliver_subject and not new.deliver_subject,
        "max waiting can not be updated": old.max_waiting != new.max_waiting,
    }
    return first_error(*((changed, 10012, text) for text, changed in changes.items()))
