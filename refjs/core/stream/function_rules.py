"""Configuration rules for delete markers, counters, schedules, the persist mode, subject transforms and republishing.

Delete markers, counters, schedules and the persist mode were added in nats-server 2.11 or later. Each function in this
module expects a stream configuration whose default subjects, limits and replica count are already filled in. If a
stream feature requires another option, the option is enabled automatically, except that a request in pedantic mode gets
an error (STR-CFG-039).
"""

from typing import Final

from refjs.core.errors.table import (
    PEDANTIC,
    STREAM_INVALID_CONFIG,
    STREAM_TRANSFORM_INVALID_DESTINATION,
    STREAM_TRANSFORM_INVALID_SOURCE,
    ApiError,
)
from refjs.core.subject.grammar import is_valid_config_subject, patterns_overlap
from refjs.core.subject.transform import parse_transform
from refjs.core.types.config import (
    Discard,
    PersistMode,
    Republish,
    Retention,
    StorageKind,
    StreamConfig,
    SubjectTransform,
)
from refjs.core.types.release_behaviour import ADDITIONS, ReleaseBehaviour
from refjs.core.types.units import SECOND

_EVERYTHING: Final = ">"
_DEFAULTS: Final = StreamConfig()


def required_api_level(config: StreamConfig) -> int:
    """Return the API level that a server needs to support the stream's options (STR-CFG-038)."""
    levels = [each.api_level for each in ADDITIONS for name in each.stream_settings if _is_set(config, name)]
    return max(levels, default=0)


def _is_set(config: StreamConfig, name: str) -> bool:
    """Return whether the setting ``name`` differs from its default."""
    value: object = getattr(config, name)
    default: object = getattr(_DEFAULTS, name)
    return value != default


def check_feature_settings(config: StreamConfig, profile: ReleaseBehaviour, *, pedantic: bool) -> ApiError | None:
    """Check delete markers, schedules and the persist mode, in that order (STR-CFG-030, STR-CFG-034, STR-CFG-035)."""
    return (
        _normalize_delete_markers(config, profile, pedantic=pedantic)
        or _enable_schedule_rollups(config, pedantic=pedantic)
        or _check_persist_mode(config)
    )


def _invalid_config_error(reason: str) -> ApiError:
    return STREAM_INVALID_CONFIG.filled(reason)


def check_counter_options(config: StreamConfig) -> ApiError | None:
    """Reject the options that are incompatible with a counter stream (STR-CFG-031)."""
    if not config.allow_msg_counter:
        return None
    if config.discard is Discard.NEW:
        return _invalid_config_error("counter stream cannot use discard new")
    if config.allow_msg_ttl:
        return _invalid_config_error("counter stream cannot use message TTLs")
    if config.allow_msg_schedules:
        return _invalid_config_error("counter stream cannot use message schedules")
    if config.retention is not Retention.LIMITS:
        return _invalid_config_error("counter stream can only use limits retention")
    return None


def _normalize_delete_markers(config: StreamConfig, profile: ReleaseBehaviour, *, pedantic: bool) -> ApiError | None:
    """Validate the delete marker TTL, and enable the TTLs and rollups that delete markers need (STR-CFG-030)."""
    ttl = config.subject_delete_marker_ttl
    if ttl < 0:
        return _invalid_config_error("subject delete marker TTL must not be negative")
    if ttl == 0:
        return None
    if ttl < SECOND:
        return _invalid_config_error("subject delete marker TTL must be at least 1 second")
    if not config.allow_msg_ttl and (pedantic or not profile.switches_ttl_on):
        return _invalid_config_error("subject delete marker cannot be set if message TTLs are disabled")
    config.allow_msg_ttl = True
    return _enable_required_rollups(config, "subject delete marker", pedantic=pedantic)


def _enable_schedule_rollups(config: StreamConfig, *, pedantic: bool) -> ApiError | None:
    """Enable rollups if the stream allows message schedules (STR-CFG-034).

    Schedules need rollups because a new schedule replaces the previous schedule on the same subject.
    """
    if not config.allow_msg_schedules:
        return None
    if config.discard is Discard.NEW:
        return _invalid_config_error("message scheduling cannot use discard new")
    return _enable_required_rollups(config, "message scheduling", pedantic=pedantic)


def _enable_required_rollups(config: StreamConfig, function: str, *, pedantic: bool) -> ApiError | None:
    if pedantic and not config.allow_rollup_hdrs:
        return _invalid_config_error(f"{function} cannot be set if roll-ups are disabled")
    if pedantic and config.deny_purge:
        return _invalid_config_error(f"{function} cannot be set if purge is denied")
    config.allow_rollup_hdrs, config.deny_purge = True, False
    return None


def _check_persist_mode(config: StreamConfig) -> ApiError | None:
    if config.persist_mode is not PersistMode.ASYNC:
        return None
    if config.storage is not StorageKind.FILE:
        return _invalid_config_error("async persist mode is only supported on file storage")
    if config.num_replicas > 1:
        return _invalid_config_error("async persist mode is not supported on replicated streams")
    if config.allow_atomic:
        return _invalid_config_error("async persist mode is not supported with atomic batch publish")
    return None


def check_transform(transform: SubjectTransform) -> ApiError | None:
    """Check the subject transform of a stream (STR-CFG-023)."""
    if transform.src and not is_valid_config_subject(transform.src.encode()):
        return STREAM_TRANSFORM_INVALID_SOURCE.filled(f"invalid subject {transform.src}")
    fault = transform_error(transform)
    return STREAM_TRANSFORM_INVALID_DESTINATION.filled(fault) if fault else None


def transform_error(transform: SubjectTransform) -> str:
    """Return why a subject transform is invalid, or an empty string if the transform is valid.

    The caller must already have checked that the transform's source is a valid subject pattern.
    """
    if not transform.dest:
        return ""
    parsed = parse_transform((transform.src or _EVERYTHING).encode(), transform.dest.encode())
    return parsed if isinstance(parsed, str) else ""


def normalize_republish(
    republish: Republish, subjects: list[str], transform: SubjectTransform | None, *, pedantic: bool
) -> ApiError | None:
    """Validate a stream's republish settings, and default the source subject to ``>`` (STR-CFG-024)."""
    if not republish.src:
        if pedantic:
            return PEDANTIC.filled("republish source can not be empty")
        republish.src = _EVERYTHING
    if republish.src == republish.dest == _EVERYTHING and transform is not None and subjects == [transform.src]:
        if pedantic:
            return PEDANTIC.filled("implicit republish based on subject transform")
        republish.src = republish.dest = transform.dest
    if not republish.dest:
        return None
    source, destination = republish.src.encode(), republish.dest.encode()
    if any(patterns_overlap(destination, subject.encode()) for subject in subjects):
        return _invalid_config_error("stream configuration for republish destination forms a cycle")
    if isinstance(parse_transform(source, destination), str):
        pair = f"from '{republish.src}' to '{republish.dest}'"
        return _invalid_config_error(f"stream configuration for republish with transform {pair} not valid")
    return None


def check_feature_changes(old: StreamConfig, new: StreamConfig) -> ApiError | None:
    """Reject forbidden changes to counters, schedules and the persist mode (STR-CFG-031, STR-CFG-034, STR-CFG-035)."""
    if old.allow_msg_counter is not new.allow_msg_counter:
        return _invalid_config_error("stream configuration update can not change message counter setting")
    if old.allow_msg_schedules and not new.allow_msg_schedules:
        return _invalid_config_error("message schedules can not be disabled")
    if old.persist_mode is not new.persist_mode:
        return _invalid_config_error("stream configuration update can not change persist mode")
    return None
