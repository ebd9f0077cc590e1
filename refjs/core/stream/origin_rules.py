"""Configuration rules for mirrors and sources (STR-MIR-002, STR-MIR-013, STR-SRC-002).

If a stream copies from another stream in the same account, the configurations of the two streams must be compatible.
The ``others`` argument holds the known configurations of the account's streams.
"""

from collections import deque
from collections.abc import Iterable, Mapping
from typing import Final

from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.stream.function_rules import transform_error
from refjs.core.stream.origins import source_key
from refjs.core.subject.grammar import is_subset, is_valid_config_subject, is_valid_literal, patterns_overlap
from refjs.core.subject.interest import Interest
from refjs.core.types.config import (
    NOT_IN_NAME,
    ExternalStream,
    SourceConsumer,
    StreamConfig,
    StreamSource,
    SubjectTransform,
)
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour

Others = Mapping[str, StreamConfig]

_API: Final = "$JS.API"
_CYCLE: Final = table.STREAM_INVALID_CONFIG.filled("detected cycle")


def check_mirror(config: StreamConfig, others: Others, *, pedantic: bool) -> ApiError | None:
    """Return an error if a stream's mirror configuration is invalid, or None.

    The mirror's ``mirror_direct`` option is set to the value of the origin stream's ``allow_direct`` option.
    """
    mirror = config.mirror
    if mirror is None:
        return None
    refused = _check_mirror_options(config) or _check_mirror_filters(config, mirror)
    if refused is None and mirror.external is not None:
        refused = _check_deliver_prefix(mirror.external) or _check_api_prefix(mirror.external)
    if refused is not None:
        return refused
    if _is_invalid_name(mirror.name):
        return table.MIRROR_INVALID_STREAM_NAME
    origin = None if mirror.external is not None else others.get(mirror.name)
    return None if origin is None else _check_and_inherit_direct(config, origin, pedantic=pedantic)


def _check_mirror_options(config: StreamConfig) -> ApiError | None:
    """Return the error for the first option that is not allowed on a mirror, or None."""
    conflicts = (
        (config.first_seq > 0, table.MIRROR_WITH_FIRST_SEQ),
        (bool(config.subjects), table.MIRROR_WITH_SUBJECTS),
        (bool(config.sources), table.MIRROR_WITH_SOURCES),
        (config.allow_msg_counter, table.MIRROR_WITH_COUNTERS),
        (config.allow_atomic, table.MIRROR_WITH_ATOMIC_PUBLISH),
        (config.allow_batched, table.MIRROR_WITH_BATCH_PUBLISH),
        (config.allow_msg_schedules, table.MIRROR_WITH_MSG_SCHEDULES),
    )
    return next((error for conflict, error in conflicts if conflict), None)


def _check_mirror_filters(config: StreamConfig, mirror: StreamSource) -> ApiError | None:
    if mirror.consumer is not None and not _is_valid_durable_consumer(mirror, mirror.consumer):
        return table.MIRROR_DURABLE_CONSUMER_CFG_INVALID
    if mirror.filter_subject and mirror.subject_transforms:
        return table.MIRROR_MULTIPLE_FILTERS_NOT_ALLOWED
    if config.subject_delete_marker_ttl:
        return table.STREAM_INVALID_CONFIG.filled("subject delete markers forbidden on mirrors")
    for transform in mirror.subject_transforms:
        if not _is_valid_filter(transform.src):
            return table.MIRROR_INVALID_SUBJECT_FILTER.filled(f"invalid subject {transform.src}")
        if fault := transform_error(transform):
            return table.MIRROR_INVALID_TRANSFORM_DESTINATION.filled(fault)
    return (
        table.MIRROR_OVERLAPPING_SUBJECT_FILTERS
        if _has_overlapping_filters(mirror.subject_transforms, partly=True)
        else None
    )


def _check_and_inherit_direct(config: StreamConfig, origin: StreamConfig, *, pedantic: bool) -> ApiError | None:
    """Check a mirror against its origin, and enable direct gets if the origin allows them (STR-CFG-025)."""
    if 0 < config.max_msg_size < origin.max_msg_size:
        return table.MIRROR_MAX_MESSAGE_SIZE_TOO_BIG
    if pedantic and origin.allow_direct != config.mirror_direct:
        return table.PEDANTIC.filled("origin stream has direct get set, mirror has it disabled")
    config.mirror_direct = origin.allow_direct
    return None


def check_sources(config: StreamConfig, others: Others, profile: ReleaseBehaviour = DEFAULT) -> ApiError | None:
    """Return an error if any source in ``config`` is invalid, or None."""
    if config.sources and config.allow_msg_schedules:
        return table.SOURCE_WITH_MSG_SCHEDULES
    seen: set[str] = set()
    consumers: set[str] = set()
    for source in config.sources:
        refused = _check_source(source, profile) or _check_unique_and_record_source(
            source_key(source), source, seen, consumers
        )
        refused = refused or _check_origin_max_msg_size(config, source, others)
        if refused is not None:
            return refused
    elsewhere = [source.external for source in config.sources if source.external is not None]
    return _first_error(_check_deliver_prefix(external) for external in elsewhere) or _first_error(
        map(_check_api_prefix, elsewhere)
    )


def _first_error(errors: Iterable[ApiError | None]) -> ApiError | None:
    return next((error for error in errors if error is not None), None)


def _check_source(source: StreamSource, profile: ReleaseBehaviour) -> ApiError | None:
    if _is_invalid_name(source.name):
        return table.SOURCE_INVALID_STREAM_NAME
    if source.filter_subject and source.subject_transforms:
        return table.SOURCE_MULTIPLE_FILTERS_NOT_ALLOWED
    if profile.checks_source_filter_early and not _is_valid_filter(source.filter_subject):
        return table.SOURCE_INVALID_SUBJECT_FILTER.filled(f"invalid subject {source.filter_subject}")
    for transform in source.subject_transforms:
        if not _is_valid_filter(transform.src):
            return table.SOURCE_INVALID_SUBJECT_FILTER.filled(f"invalid subject {transform.src}")
        if fault := transform_error(transform):
            return table.SOURCE_INVALID_TRANSFORM_DESTINATION.filled(fault)
    return (
        table.SOURCE_OVERLAPPING_SUBJECT_FILTERS
        if _has_overlapping_filters(source.subject_transforms, partly=False)
        else None
    )


def _check_unique_and_record_source(
    key: str, source: StreamSource, seen: set[str], consumers: set[str]
) -> ApiError | None:
    """Return an error if a source duplicates an earlier source of the stream or uses the same durable consumer.

    Two sources count as duplicates even if their start positions differ.
    """
    if key in seen:
        return table.SOURCE_DUPLICATE_DETECTED
    seen.add(key)
    if source.consumer is None:
        return None
    if not _is_valid_durable_consumer(source, source.consumer):
        return table.SOURCE_DURABLE_CONSUMER_CFG_INVALID
    consumer = key.partition(" ")[0]
    if consumer in consumers:
        return table.SOURCE_DURABLE_CONSUMER_DUPLICATE_DETECTED
    consumers.add(consumer)
    return None


def _check_origin_max_msg_size(config: StreamConfig, source: StreamSource, others: Others) -> ApiError | None:
    origin = None if source.external is not None else others.get(source.name)
    if origin is not None and 0 < config.max_msg_size < origin.max_msg_size:
        return table.SOURCE_MAX_MESSAGE_SIZE_TOO_BIG
    return None


def check_filters(config: StreamConfig) -> ApiError | None:
    """Return an error if the filter of a mirror or source is not a valid subject, or None.

    nats-server checks the filter of a mirror last, after the rest of the stream configuration has been validated.
    Releases up to 2.15.3 do the same for a source.
    """
    mirror = config.mirror
    if mirror is not None and not _is_valid_filter(mirror.filter_subject):
        return table.STREAM_CREATE.filled(f"subject filter '{mirror.filter_subject}' for the mirror invalid subject")
    for source in config.sources:
        if not _is_valid_filter(source.filter_subject):
            text = f"subject filter '{source.filter_subject}' for the source: invalid subject"
            return table.STREAM_CREATE.filled(text)
    return None


def _is_invalid_name(name: str) -> bool:
    return not name or any(char in name for char in NOT_IN_NAME)


def _is_valid_filter(subject: str) -> bool:
    return not subject or is_valid_config_subject(subject.encode())


def _is_literal_subject(subject: str) -> bool:
    return is_valid_literal(subject.encode()) and is_valid_config_subject(subject.encode())


def _is_valid_durable_consumer(source: StreamSource, consumer: SourceConsumer) -> bool:
    """Return whether the durable consumer of a mirror or source is configured correctly.

    The durable consumer of a mirror or source needs a valid name and deliver subject. A source that uses a durable
    consumer must not have its own filter or start position, because the consumer determines both.
    """
    if _is_invalid_name(consumer.name) or not _is_literal_subject(consumer.deliver_subject):
        return False
    return not (source.filter_subject or source.opt_start_seq or source.opt_start_time is not None)


def _has_overlapping_filters(transforms: list[SubjectTransform], *, partly: bool) -> bool:
    """Return whether one filter covers another. With ``partly``, one common subject is enough."""
    sources = [(transform.src or ">").encode() for transform in transforms]
    patterns: Interest[int] = Interest()
    for index, source in enumerate(sources):
        patterns.insert(source, index)
    repeated = len(set(sources)) < len(sources)
    return repeated or any(
        other != source and (partly or is_subset(source, other))
        for source in sources
        for other in patterns.overlapping_patterns(source)
    )


def _check_deliver_prefix(external: ExternalStream) -> ApiError | None:
    """Check the delivery prefix of an external origin stream (STR-MIR-013)."""
    if external.deliver and not _is_literal_subject(external.deliver):
        return table.STREAM_INVALID_EXTERNAL_DELIVERY_SUBJ.filled(external.deliver)
    return None


def _check_api_prefix(external: ExternalStream) -> ApiError | None:
    """Check the API prefix of an external origin stream (STR-MIR-013)."""
    if external.api and not _is_literal_subject(external.api):
        reason = f'stream external api prefix "{external.api}" must be a valid subject without wildcards'
        return table.STREAM_INVALID_CONFIG.filled(reason)
    return table.STREAM_EXTERNAL_API_OVERLAP.filled(external.api, _API) if external.api == _API else None


def check_cycle(config: StreamConfig, others: Others) -> ApiError | None:
    """Return an error if the stream's mirror or sources form a cycle within the account (STR-SRC-009).

    The cycle check visits the origin streams breadth first, in the order in which they are configured. A reference to a
    stream that was already visited counts as a cycle, even if the reference is only a second path to the same stream. A
    filtered source does not count as a cycle if its filter overlaps none of the subjects of the stream that copies from
    it.
    """
    waiting, seen, followed = deque([config]), set[str](), set[str]()
    while waiting:
        reader = waiting.popleft()
        seen.add(reader.name)
        for source in [*reader.sources, *([] if reader.mirror is None else [reader.mirror])]:
            if source.external is not None:
                continue
            if source.name in seen:
                if _can_form_cycle(reader, source):
                    return _CYCLE
            elif source.name in others and reader.name not in followed:
                waiting.append(others[source.name])
        followed.add(reader.name)
    return None


def _can_form_cycle(reader: StreamConfig, source: StreamSource) -> bool:
    if source is reader.mirror:
        return True
    wanted = source.filter_subject.encode()
    return not wanted or any(patterns_overlap(subject.encode(), wanted) for subject in reader.subjects)
