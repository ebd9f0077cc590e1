"""Validation of stream configurations: defaults, conflicting options, and the changes that an update may make.

A stream configuration can break several rules, and the response reports only the first error. The checks run in the
same order as in nats-server, so that both servers report the same error (STR-CRT-001, STR-CFG-041, STR-UPD-003). The
functions in this module depend only on configurations, never on a stream's state.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from refjs.core.errors.table import (
    PEDANTIC,
    REPLICAS_COUNT_CANNOT_BE_NEGATIVE,
    STREAM_INVALID_CONFIG,
    STREAM_MIRROR_NOT_UPDATABLE,
    STREAM_MISMATCH,
    STREAM_NAME_CONTAINS_PATH_SEPARATORS,
    ApiError,
)
from refjs.core.stream.function_rules import (
    check_counter_options,
    check_feature_changes,
    check_feature_settings,
    check_transform,
    normalize_republish,
    required_api_level,
)
from refjs.core.stream.origin_rules import check_cycle, check_mirror, check_sources
from refjs.core.stream.sequence_limits import LAST_START, START_TOO_FAR
from refjs.core.subject.grammar import ANY_REST, is_subset, is_valid_config_subject, patterns_overlap
from refjs.core.subject.interest import Interest
from refjs.core.types.config import (
    NOT_IN_NAME,
    REQUIRED_LEVEL,
    SERVER_METADATA,
    Discard,
    Placement,
    Retention,
    StreamConfig,
)
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour
from refjs.core.types.units import MILLISECOND, MINUTE, Nanos, Subject

NAME_SIZE_MAX: Final = 255
DESCRIPTION_SIZE_MAX: Final = 4_096
METADATA_SIZE_MAX: Final = 131_072
REPLICAS_MAX: Final = 5
DUPLICATE_WINDOW_DEFAULT_NS: Final[Nanos] = 2 * MINUTE
SHORTEST_AGE_NS: Final[Nanos] = 100 * MILLISECOND

NO_OTHERS: Final[Mapping[str, StreamConfig]] = {}

_API_SPACES: Final = (b"$JS.>", b"$JSC.>", b"$NRG.>")
_EVENT_SPACE: Final = b"$JS.EVENT.>"
_SYSTEM_SPACE: Final = b"$SYS.>"
_ACCOUNT_SPACE: Final = b"$SYS.ACCOUNT.>"


def check_name_matches_request(config: StreamConfig, name: str) -> ApiError | None:
    """Return an error if ``config`` does not match the stream ``name`` of the request, or the name has a slash."""
    if config.name != name:
        return STREAM_MISMATCH
    if "/" in name or "\\" in name:
        return STREAM_NAME_CONTAINS_PATH_SEPARATORS
    return None


def check_allowed_on_create(config: StreamConfig) -> ApiError | None:
    """Return an error if ``config`` has an option that a new stream cannot have (STR-CRT-001).

    The options of a new stream are checked as the client sent them, before defaults are filled in.
    """
    if config.sealed:
        return _invalid_config_error("stream configuration for create can not be sealed")
    if config.mirror_direct and config.mirror is None:
        return _invalid_config_error("stream has no mirror but does have mirror direct")
    return None


def with_defaults(
    config: StreamConfig, profile: ReleaseBehaviour, *, pedantic: bool, others: Mapping[str, StreamConfig] = NO_OTHERS
) -> StreamConfig | ApiError:
    """Return ``config`` with its defaults filled in, or an error if the configuration is invalid (STR-CFG-041).

    In pedantic mode, the server rejects a configuration value that it would otherwise correct silently (STR-CFG-039).
    ``others`` holds the configurations of the streams that this stream could mirror or source.
    """
    refused = _check_text_fields(config) or _check_replicas(config)
    if refused is None and pedantic:
        refused = _check_pedantic_limits(config)
    if refused is not None:
        return refused
    filled = _copy_with_basic_defaults(config, profile)
    refused = (
        _check_first_seq(filled) or _check_max_age(filled) or _fill_duplicate_window(filled, profile, pedantic=pedantic)
    )
    refused = (
        refused
        or _check_rollup_allows_purge(filled)
        or check_counter_options(filled)
        or _check_discard_per_subject(filled)
    )
    refused = refused or check_feature_settings(filled, profile, pedantic=pedantic)
    refused = refused or check_mirror(filled, others, pedantic=pedantic) or check_sources(filled, others, profile)
    refused = refused or check_cycle(filled, others) or _check_subjects(filled)
    refused = refused or _check_transform_and_republish(filled, pedantic=pedantic) or _check_no_preferred_server(filled)
    if refused is None and profile.versioned_assets:
        filled.metadata[REQUIRED_LEVEL] = str(required_api_level(filled))
    return refused or filled


def with_restored_metadata(filled: StreamConfig, supplied: dict[str, str], profile: ReleaseBehaviour) -> StreamConfig:
    """Return ``filled`` with the metadata of a restore request, which the server stores unchanged (STR-CFG-037).

    The exception is a required API level that this release lacks, because that level would take the stream offline.
    """
    metadata = dict(supplied)
    supported = ["", *(str(level) for level in range(profile.api_level + 1))]
    if profile.versioned_assets and metadata.get(REQUIRED_LEVEL, "") not in supported:
        metadata[REQUIRED_LEVEL] = filled.metadata[REQUIRED_LEVEL]
    return replace(filled, metadata=metadata)


def with_required_level_of(known: StreamConfig, config: StreamConfig) -> StreamConfig:
    """Return ``config`` with the required API level of ``known``, which a repeated create ignores (STR-CRT-003)."""
    metadata = {key: value for key, value in config.metadata.items() if key != REQUIRED_LEVEL}
    if REQUIRED_LEVEL in known.metadata:
        metadata[REQUIRED_LEVEL] = known.metadata[REQUIRED_LEVEL]
    return replace(config, metadata=metadata)


def _check_first_seq(config: StreamConfig) -> ApiError | None:
    return _invalid_config_error(START_TOO_FAR) if config.first_seq > LAST_START else None


def _check_transform_and_republish(config: StreamConfig, *, pedantic: bool) -> ApiError | None:
    """Check the stream's subject transform and its republish configuration."""
    refused = None if config.subject_transform is None else check_transform(config.subject_transform)
    if refused is None and config.republish is not None:
        refused = normalize_republish(config.republish, config.subjects, config.subject_transform, pedantic=pedantic)
    return refused


def with_update(old: StreamConfig, new: StreamConfig, profile: ReleaseBehaviour = DEFAULT) -> StreamConfig | ApiError:
    """Return the configuration after an update from ``old`` to ``new``, or an error for a forbidden change.

    The defaults of ``new`` must already be filled in (STR-UPD-003).
    """
    if new.max_consumers != old.max_consumers and not profile.updates_max_consumers:
        return _invalid_config_error("stream configuration update can not change MaxConsumers")
    # Validate the counter options again. Enabling delete markers also enables per-message TTLs, which a counter stream
    # must not use (STR-CFG-031).
    refused = check_counter_options(new)
    if refused is not None:
        return refused
    if old.storage is not new.storage:
        return _invalid_config_error("stream configuration update can not change storage type")
    if old.retention is not new.retention and Retention.WORK_QUEUE in (old.retention, new.retention):
        return _invalid_config_error("stream configuration update can not change retention policy to/from workqueue")
    if old.sealed and not new.sealed:
        return _invalid_config_error("stream configuration update can not unseal a sealed stream")
    if old.deny_delete and not new.deny_delete:
        return _invalid_config_error("stream configuration update can not cancel deny message deletes")
    if old.deny_purge and not new.deny_purge:
        return _invalid_config_error("stream configuration update can not cancel deny purge")
    if new.mirror != old.mirror and (new.mirror is not None or not profile.promotes_mirrors):
        return STREAM_MIRROR_NOT_UPDATABLE
    if old.allow_msg_ttl != new.allow_msg_ttl and not profile.switches_ttl_on:
        return _invalid_config_error("message TTL status can not be changed after stream creation")
    if old.allow_msg_ttl and not new.allow_msg_ttl:
        return _invalid_config_error("message TTL status can not be disabled")
    refused = check_feature_changes(old, new)
    if refused is not None:
        return refused
    return _copy_with_sealed_settings(new) if new.sealed else new


def _invalid_config_error(reason: str) -> ApiError:
    return STREAM_INVALID_CONFIG.filled(reason)


def _check_text_fields(config: StreamConfig) -> ApiError | None:
    """Check the stream's name, description and metadata (STR-CFG-001, STR-CFG-002, STR-CFG-036)."""
    if not config.name or any(char in config.name for char in NOT_IN_NAME):
        return _invalid_config_error(r"stream name is required and can not contain '.', '*', '>', '\', '/'")
    if len(config.name.encode()) > NAME_SIZE_MAX:
        return _invalid_config_error(f"stream name is too long, maximum allowed is {NAME_SIZE_MAX}")
    if len(config.description.encode()) > DESCRIPTION_SIZE_MAX:
        return _invalid_config_error(f"stream description is too long, maximum allowed is {DESCRIPTION_SIZE_MAX}")
    if sum(len(key.encode()) + len(value.encode()) for key, value in config.metadata.items()) > METADATA_SIZE_MAX:
        return _invalid_config_error(f"stream metadata exceeds maximum size of {METADATA_SIZE_MAX} bytes")
    return None


def _check_replicas(config: StreamConfig) -> ApiError | None:
    if config.num_replicas > REPLICAS_MAX:
        return _invalid_config_error(f"maximum replicas is {REPLICAS_MAX}")
    return REPLICAS_COUNT_CANNOT_BE_NEGATIVE if config.num_replicas < 0 else None


def _check_pedantic_limits(config: StreamConfig) -> ApiError | None:
    """Reject stream limits below -1, which the server would change to -1 outside pedantic mode (STR-CFG-039)."""
    limits = (
        ("max_msgs", config.max_msgs),
        ("max_msgs_per_subject", config.max_msgs_per_subject),
        ("max_bytes", config.max_bytes),
        ("max_msg_size", config.max_msg_size),
        ("max_consumers", config.max_consumers),
    )
    for name, value in limits:
        if value < -1:
            return PEDANTIC.filled(f"{name} must be set to -1")
    return None


def _copy_with_basic_defaults(config: StreamConfig, profile: ReleaseBehaviour) -> StreamConfig:
    """Return a copy of ``config`` with the defaults that need no validation filled in."""
    ours = SERVER_METADATA if profile.versioned_assets else ()
    metadata = {key: value for key, value in config.metadata.items() if key not in ours}
    return replace(
        config,
        subjects=config.subjects or ([] if _has_mirror_or_sources(config) else [config.name]),
        num_replicas=config.num_replicas or 1,
        max_msgs=_normalize_limit(config.max_msgs),
        max_msgs_per_subject=_normalize_limit(config.max_msgs_per_subject),
        max_bytes=_normalize_limit(config.max_bytes),
        max_msg_size=_normalize_limit(config.max_msg_size),
        max_consumers=_normalize_limit(config.max_consumers),
        placement=None if config.placement == Placement() else config.placement,
        metadata=metadata,
    )


def _has_mirror_or_sources(config: StreamConfig) -> bool:
    """Return whether the stream is a mirror or has sources."""
    return config.mirror is not None or bool(config.sources)


def _normalize_limit(value: int) -> int:
    """Normalize a limit: 0 and all negative values become -1, which means unlimited (STR-CFG-008)."""
    return max(value, -1) or -1


def _check_max_age(config: StreamConfig) -> ApiError | None:
    if config.max_age < 0:
        return _invalid_config_error("max age can not be negative")
    if 0 < config.max_age < SHORTEST_AGE_NS:
        return _invalid_config_error("max age needs to be >= 100ms")
    return None


def _fill_duplicate_window(config: StreamConfig, profile: ReleaseBehaviour, *, pedantic: bool) -> ApiError | None:
    """Set the default duplicate window if ``config`` has none, and validate the window (STR-CFG-018)."""
    if (
        config.duplicate_window == 0
        and _has_mirror_or_sources(config)
        and not (config.sources and profile.window_of_sources)
    ):
        # A mirror or sourcing stream has no duplicate window by default, so it copies every message regardless of the
        # message ID (STR-DUP-005).
        return None
    if config.duplicate_window == 0:
        config.duplicate_window = DUPLICATE_WINDOW_DEFAULT_NS
        if 0 < config.max_age < DUPLICATE_WINDOW_DEFAULT_NS:
            if pedantic:
                return PEDANTIC.filled("duplicate window cannot be bigger than max age")
            config.duplicate_window = config.max_age
    if config.duplicate_window < 0:
        return _invalid_config_error("duplicates window can not be negative")
    if config.max_age and config.duplicate_window > config.max_age:
        return _invalid_config_error("duplicates window can not be larger then max age")
    if config.duplicate_window < SHORTEST_AGE_NS:
        return _invalid_config_error("duplicates window needs to be >= 100ms")
    return None


def _check_rollup_allows_purge(config: StreamConfig) -> ApiError | None:
    """Reject a configuration that allows rollups but denies purges (STR-CFG-027)."""
    if config.deny_purge and config.allow_rollup_hdrs:
        return _invalid_config_error("roll-ups require the purge permission")
    return None


def _check_discard_per_subject(config: StreamConfig) -> ApiError | None:
    """Check that the options required by ``discard_new_per_subject`` are set (STR-CFG-014)."""
    if not config.discard_new_per_subject:
        return None
    if config.discard is not Discard.NEW:
        return _invalid_config_error("discard new per subject requires discard new policy to be set")
    if config.max_msgs_per_subject <= 0:
        return _invalid_config_error("discard new per subject requires max msgs per subject > 0")
    return None


def _check_subjects(config: StreamConfig) -> ApiError | None:
    """Check that each subject is valid and does not overlap a later subject (STR-CFG-003 to STR-CFG-005)."""
    subjects = [subject.encode() for subject in config.subjects]
    patterns: Interest[int] = Interest()
    first_invalid: Subject | None = None
    for index, subject in enumerate(subjects):
        if is_valid_config_subject(subject):
            patterns.insert(subject, index)
        elif first_invalid is None:
            first_invalid = subject
    repeated = len(set(subjects)) < len(subjects)
    for index, subject in enumerate(subjects):
        refused = _check_subject(subject, config)
        if refused is not None:
            return refused
        may_overlap = repeated or (first_invalid is not None and patterns_overlap(subject, first_invalid))
        if may_overlap or len(patterns.overlapping_patterns(subject)) > 1:  # Every subject collides with itself.
            refused = _check_subject_overlap(subject, subjects[index + 1 :])
            if refused is not None:
                return refused
    return None


def _check_subject_overlap(subject: Subject, others: list[Subject]) -> ApiError | None:
    for other in others:
        if patterns_overlap(subject, other):
            return _invalid_config_error(f'subject "{subject.decode()}" overlaps with "{other.decode()}"')
    return None


def _check_subject(subject: Subject, config: StreamConfig) -> ApiError | None:
    if not is_valid_config_subject(subject):
        return _invalid_config_error("invalid subject")
    if subject == ANY_REST:
        if not config.no_ack:
            return _invalid_config_error("capturing all subjects requires no-ack to be true")
        if config.num_replicas > 1:
            return _invalid_config_error("capturing all subjects requires replicas of 1")
    if config.no_ack:
        return None
    if any(patterns_overlap(subject, space) for space in _API_SPACES) and not is_subset(subject, _EVENT_SPACE):
        return _invalid_config_error("subjects that overlap with jetstream api require no-ack to be true")
    if patterns_overlap(subject, _SYSTEM_SPACE) and not is_subset(subject, _ACCOUNT_SPACE):
        return _invalid_config_error("subjects that overlap with system api require no-ack to be true")
    return None


def _check_no_preferred_server(config: StreamConfig) -> ApiError | None:
    if config.placement is not None and config.placement.preferred:
        return _invalid_config_error("preferred server not permitted in placement")
    return None


def _copy_with_sealed_settings(config: StreamConfig) -> StreamConfig:
    """Return a copy of ``config`` with the settings that every sealed stream must have (STR-UPD-004)."""
    return replace(config, max_age=0, discard=Discard.NEW, deny_delete=True, deny_purge=True, allow_rollup_hdrs=False)
