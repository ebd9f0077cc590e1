"""The stream settings that the server rejects or adjusts.

If a configuration has several errors, each function returns the error that nats-server reports first.
"""

from collections.abc import Mapping
from dataclasses import replace
from itertools import combinations, permutations
from typing import Final

from refjs.reference.config import MILLISECOND, SECOND, Source, StreamConfig
from refjs.reference.errors import ApiError, first_error
from refjs.reference.subjects import is_name, is_valid, matches, overlap
from refjs.reference.transform import Transform

DESCRIPTION_MAX: Final = 4096
NAME_MAX: Final = 255
_REPLICAS_MAX: Final = 5


def _first_config_error(problems: Mapping[str, object]) -> ApiError | None:
    return first_error(*((applies, 10052, text) for text, applies in problems.items()))


def check_new_stream(config: StreamConfig, others: Mapping[str, StreamConfig] | None = None) -> ApiError | None:
    """Return the error with which a standalone server refuses to create a stream, or None."""
    problems = {
        "stream configuration for create can not be sealed": config.sealed,
        "stream has no mirror but does have mirror direct": config.mirror_direct and not config.mirror,
    }
    return _first_config_error(problems) or check_stream(config, others) or check_standalone(config.num_replicas)


def check_standalone(num_replicas: int) -> ApiError | None:
    """Reject replication, which needs a cluster (STR-CRT-007)."""
    return first_error((num_replicas > 1, 10074, "replicas > 1 not supported in non-clustered mode"))


def check_stream(config: StreamConfig, others: Mapping[str, StreamConfig] | None = None) -> ApiError | None:
    """Return the error with which the server rejects a stream configuration, or None if it is valid (STR-CFG-041).

    ``others`` holds the settings of the streams that this stream could mirror or source.
    """
    return (
        _check_name_description_replicas(config)
        or _check_ages_and_rollup(config)
        or _check_features(config)
        or _check_mirror(config, others or {})
        or _check_sources(config, others or {})
        or _check_sourcing_cycle(config, others or {})
        or _check_subjects(config)
        or _check_transforms(config)
    )


def _check_name_description_replicas(config: StreamConfig) -> ApiError | None:
    """Check the name, the description and the replica count (STR-CFG-001, STR-CFG-002)."""
    problems = {
        r"stream name is required and can not contain '.', '*', '>', '\', '/'": not is_name(config.name),
        f"stream name is too long, maximum allowed is {NAME_MAX}": len(config.name.encode()) > NAME_MAX,
        "stream description is too long, maximum allowed is 4096": len(config.description.encode()) > DESCRIPTION_MAX,
        f"maximum replicas is {_REPLICAS_MAX}": config.num_replicas > _REPLICAS_MAX,
    }
    return _first_config_error(problems) or first_error(
        (config.num_replicas < 0, 10133, "replicas count cannot be negative")
    )


def _check_ages_and_rollup(config: StreamConfig) -> ApiError | None:
    """Check the ages and the rollup permission (STR-CFG-012, STR-CFG-018, STR-CFG-027)."""
    return _first_config_error(
        {
            "max age can not be negative": config.max_age < 0,
            "max age needs to be >= 100ms": 0 < config.max_age < 100 * MILLISECOND,
            "duplicates window can not be negative": config.window() < 0,
            "duplicates window can not be larger then max age": 0 < config.max_age < config.window(),
            "duplicates window needs to be >= 100ms": 0 < config.window() < 100 * MILLISECOND,
            "roll-ups require the purge permission": config.allow_rollup_hdrs and config.deny_purge,
        }
    )


def _check_features(config: StreamConfig) -> ApiError | None:
    """Check the optional features (STR-CFG-014, STR-CFG-030, STR-CFG-031, STR-CFG-034, STR-CFG-035)."""
    is_counter, per_subject = config.allow_msg_counter, config.discard_new_per_subject
    marker_ttl, is_async = config.subject_delete_marker_ttl, config.persist_mode == "async"
    return _first_config_error(
        {
            "counter stream cannot use discard new": is_counter and config.discard == "new",
            "counter stream cannot use message TTLs": is_counter and config.allow_msg_ttl,
            "counter stream cannot use message schedules": is_counter and config.allow_msg_schedules,
            "counter stream can only use limits retention": is_counter and config.retention != "limits",
            "discard new per subject requires discard new policy to be set": per_subject and config.discard != "new",
            "discard new per subject requires max msgs per subject > 0": per_subject
            and config.max_msgs_per_subject <= 0,
            "subject delete marker TTL must not be negative": marker_ttl < 0,
            "subject delete marker TTL must be at least 1 second": 0 < marker_ttl < SECOND,
            "message scheduling cannot use discard new": config.allow_msg_schedules and config.discard == "new",
            "async persist mode is only supported on file storage": is_async and config.storage != "file",
            "async persist mode is not supported on replicated streams": is_async and config.num_replicas > 1,
            "async persist mode is not supported with atomic batch publish": is_async and config.allow_atomic,
        }
    )


def _check_subjects(config: StreamConfig) -> ApiError | None:
    """Check that the subjects are valid and disjoint (STR-CFG-003, STR-CFG-004, STR-CFG-005)."""
    for position, subject in enumerate(config.subjects):
        acks, overlapping = not config.no_ack, [s for s in config.subjects[position + 1 :] if overlap(subject, s)]
        has_api = any(overlap(subject, api) for api in ("$JS.>", "$JSC.>", "$NRG.>"))
        has_system = overlap(subject, "$SYS.>") and not matches("$SYS.ACCOUNT.>", subject)
        problems = {
            "invalid subject": not is_valid(subject),
            "capturing all subjects requires no-ack to be true": acks and subject == ">",
            "subjects that overlap with jetstream api require no-ack to be true": (
                acks and has_api and not matches("$JS.EVENT.>", subject)
            ),
            "subjects that overlap with system api require no-ack to be true": acks and has_system,
            f'subject "{subject}" overlaps with "{"".join(overlapping[:1])}"': overlapping,
        }
        if error := _first_config_error(problems):
            return error
    return None


def _check_transforms(config: StreamConfig) -> ApiError | None:
    """Check ``subject_transform`` and ``republish`` (STR-CFG-023, STR-CFG-024)."""
    if config.subject_transform and (error := _check_transform(config.subject_transform, "stream", 10155, 10156)):
        return error
    if not (republish := config.republish) or not republish.dest:
        return None
    pair = f"from '{republish.src or '>'}' to '{republish.dest}'"
    return _first_config_error(
        {
            "stream configuration for republish destination forms a cycle": any(
                overlap(republish.dest, subject) for subject in config.subjects
            ),
            f"stream configuration for republish with transform {pair} not valid": republish.check(),
        }
    )


def _check_transform(transform: Transform, owner: str, source_code: int, destination_code: int) -> ApiError | None:
    return first_error(
        (not is_valid(transform.src or ">"), source_code, f"{owner} transform source: invalid subject {transform.src}"),
        (transform.check(), destination_code, f"{owner} transform: {transform.check()}"),
    )


# -- mirrors and sources ------------------------------------------------------------------------------------------


def _check_mirror(config: StreamConfig, others: Mapping[str, StreamConfig]) -> ApiError | None:
    """Check a mirror, which must not have a setting that adds messages of its own (STR-MIR-002)."""
    if not (mirror := config.mirror):
        return None
    transforms = mirror.subject_transforms
    errors = (_check_transform(transform, "mirror", 10151, 10154) for transform in transforms)
    overlaps = any(overlap(one.src or ">", other.src or ">") for one, other in combinations(transforms, 2))
    return (
        first_error(
            (config.first_seq, 10143, "stream mirrors can not have first sequence configured"),
            (config.subjects, 10034, "stream mirrors can not contain subjects"),
            (config.sources, 10031, "stream mirrors can not also contain other sources"),
            (config.allow_msg_counter, 10173, "stream mirrors can not also calculate counters"),
            (config.allow_atomic, 10198, "stream mirrors can not also use atomic publishing"),
            (config.allow_batched, 10209, "stream mirrors can not also use batch publishing"),
            (config.allow_msg_schedules, 10186, "stream mirrors can not also schedule messages"),
            (mirror.filter_subject and transforms, 10150, f"mirror {_FILTER_AND_TRANSFORMS}"),
            (config.subject_delete_marker_ttl, 10052, "subject delete markers forbidden on mirrors"),
        )
        or next(filter(None, errors), None)
        or first_error(
            (overlaps, 10152, "mirror subject filters can not overlap"),
            (not is_name(mirror.name), 10142, "mirrored stream name is invalid"),
            (
                _is_max_msg_size_too_low(config, mirror, others),
                10030,
                "stream mirror must have max message size >= source",
            ),
        )
    )


_FILTER_AND_TRANSFORMS: Final = "with multiple subject transforms cannot also have a single subject filter"


def check_mirror_filter(config: StreamConfig) -> ApiError | None:
    """Check the filter of a new mirror, which the server does after all other checks of the configuration."""
    pattern = config.mirror.filter_subject if config.mirror else ""
    text = f"subject filter '{pattern}' for the mirror invalid subject"
    return first_error((not is_valid(pattern or ">"), 10049, text))


def _check_sources(config: StreamConfig, others: Mapping[str, StreamConfig]) -> ApiError | None:
    """Check each source in turn (STR-SRC-002)."""
    if config.sources and config.allow_msg_schedules:
        return ApiError(10187, "stream source can not also schedule messages")
    for position, source in enumerate(config.sources):
        transforms = source.subject_transforms
        errors = (
            _check_transform(each, "source", 10145, 10146) for each in transforms or [Transform(source.filter_subject)]
        )
        overlaps = any(matches(one.src or ">", other.src or ">") for one, other in permutations(transforms, 2))
        is_repeated = source.describe() in (each.describe() for each in config.sources[:position])
        if error := (
            first_error(
                (not is_name(source.name), 10141, "sourced stream name is invalid"),
                (source.filter_subject and transforms, 10144, f"source {_FILTER_AND_TRANSFORMS}"),
            )
            or next(filter(None, errors), None)
            or first_error(
                (overlaps, 10147, "source filters can not overlap"),
                (is_repeated, 10140, "duplicate source configuration detected"),
                (
                    _is_max_msg_size_too_low(config, source, others),
                    10046,
                    "stream source must have max message size >= target",
                ),
            )
        ):
            return error
    return None


def _is_max_msg_size_too_low(config: StreamConfig, source: Source, others: Mapping[str, StreamConfig]) -> bool:
    return source.name in others and 0 < config.max_msg_size < others[source.name].max_msg_size


def _check_sourcing_cycle(config: StreamConfig, others: Mapping[str, StreamConfig]) -> ApiError | None:
    """Reject a stream whose origins lead to a stream that the search has already visited (STR-MIR-003, STR-SRC-009)."""
    visited, queue = set[str](), [config]
    for reader in queue:
        is_first_visit = reader.name not in visited
        visited.add(reader.name)
        for source in reader.origins():
            pattern = "" if reader.mirror else source.filter_subject
            if source.name in visited:
                if not pattern or any(overlap(pattern, subject) for subject in reader.subjects):
                    return ApiError(10052, "detected cycle")
            elif source.name in others and is_first_visit:
                queue.append(others[source.name])
    return None


# -- updates and adjustments --------------------------------------------------------------------------------------


def check_stream_update(old: StreamConfig, new: StreamConfig) -> ApiError | None:
    """Return the reason why a stream cannot change from ``old`` to ``new``, or None (STR-UPD-003).

    The permissions can only be tightened (STR-CFG-026). An update can remove a mirror but not add one (STR-UPD-005).
    """
    error, new, prefix = check_stream(new), enable_implied(new), "stream configuration update can not"
    changes_work_queue = (old.retention == "workqueue") != (new.retention == "workqueue")
    return (error or check_standalone(new.num_replicas)) or first_error(
        (new.allow_msg_counter and new.allow_msg_ttl, 10052, "counter stream cannot use message TTLs"),
        (old.storage != new.storage, 10052, f"{prefix} change storage type"),  # STR-CFG-015
        (changes_work_queue, 10052, f"{prefix} change retention policy to/from workqueue"),  # STR-CFG-006
        (old.sealed and not new.sealed, 10052, f"{prefix} unseal a sealed stream"),
        (old.deny_delete and not new.deny_delete, 10052, f"{prefix} cancel deny message deletes"),
        (old.deny_purge and not new.deny_purge, 10052, f"{prefix} cancel deny purge"),
        (new.mirror not in (None, old.mirror), 10055, "stream mirror configuration can not be updated"),
        (old.allow_msg_ttl and not new.allow_msg_ttl, 10052, "message TTL status can not be disabled"),  # STR-CFG-029
        (old.allow_msg_counter != new.allow_msg_counter, 10052, f"{prefix} change message counter setting"),
        (old.allow_msg_schedules and not new.allow_msg_schedules, 10052, "message schedules can not be disabled"),
        (old.persist_mode != new.persist_mode, 10052, f"{prefix} change persist mode"),
    )


def enable_implied(config: StreamConfig) -> StreamConfig:
    """Return ``config`` with the settings that delete markers and schedules need."""
    if config.subject_delete_marker_ttl > 0:
        config = replace(config, allow_msg_ttl=True)
    if config.subject_delete_marker_ttl > 0 or config.allow_msg_schedules:
        config = replace(config, allow_rollup_hdrs=True, deny_purge=False)
    return config


def with_sealed_settings(config: StreamConfig) -> StreamConfig:
    """Return ``config`` with the settings that the server forces on a sealed stream (STR-UPD-004)."""
    frozen = replace(config, duplicate_window=config.window(), max_age=0, discard="new")
    return replace(frozen, deny_delete=True, deny_purge=True, allow_rollup_hdrs=False)


def fill_defaults(config: StreamConfig) -> StreamConfig:
    """Return the settings as the server reports them, with -1 for each unlimited limit.

    Rules STR-CFG-007, STR-CFG-008, STR-CFG-009 and STR-CFG-010 describe the limits.
    """
    return replace(
        enable_implied(config) if not config.sealed else config,
        max_consumers=max(config.max_consumers, -1) or -1,
        max_msgs=max(config.max_msgs, -1) or -1,
        max_bytes=max(config.max_bytes, -1) or -1,
        max_msgs_per_subject=max(config.max_msgs_per_subject, -1) or -1,
        max_msg_size=max(config.max_msg_size, -1) or -1,
        duplicate_window=config.window(),
        num_replicas=config.num_replicas or 1,
    )


def is_same(one: StreamConfig, other: StreamConfig) -> bool:
    """Return whether two configurations are equal after the defaults are filled in."""
    return fill_defaults(one) == fill_defaults(other)
