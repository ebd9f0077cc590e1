"""Field definitions and decoder for the stream configuration in STREAM.CREATE and STREAM.UPDATE requests."""

from typing import Final, final

from refjs.core.api_json.fields import (
    DURATION,
    FLAG,
    INT,
    INT32,
    INT64,
    TEXT,
    TEXT_MAP,
    TEXTS,
    TIME,
    UINT64,
    CompressionWord,
    Record,
    Struct,
    Structs,
    Word,
    decode_request_body,
)
from refjs.core.errors.table import ApiError
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.config import (
    Compression,
    ConsumerLimits,
    Discard,
    ExternalStream,
    PersistMode,
    Placement,
    Republish,
    Retention,
    SourceConsumer,
    StorageKind,
    StreamConfig,
    StreamSource,
    SubjectTransform,
)
from refjs.core.types.release_behaviour import ReleaseBehaviour

_TRANSFORM: Final = Struct("server.SubjectTransformConfig", {"src": TEXT, "dest": TEXT})
_EXTERNAL: Final = Struct("server.ExternalStream", {"api": TEXT, "deliver": TEXT})
_SOURCE_CONSUMER: Final = Struct("server.StreamConsumerSource", {"name": TEXT, "deliver_subject": TEXT})
_SOURCE: Final = Struct(
    "server.StreamSource",
    {
        "name": TEXT,
        "opt_start_seq": UINT64,
        "opt_start_time": TIME,
        "filter_subject": TEXT,
        "subject_transforms": Structs(_TRANSFORM),
        "external": _EXTERNAL,
        "consumer": _SOURCE_CONSUMER,
    },
)
PLACEMENT: Final = Struct("server.Placement", {"cluster": TEXT, "tags": TEXTS, "preferred": TEXT})
_REPUBLISH: Final = Struct("server.RePublish", {"src": TEXT, "dest": TEXT, "headers_only": FLAG})
_LIMITS: Final = Struct("server.StreamConsumerLimits", {"inactive_threshold": DURATION, "max_ack_pending": INT})

STREAM_CONFIG: Final = Struct(
    "server.StreamConfigRequest",
    {
        "name": TEXT,
        "description": TEXT,
        "subjects": TEXTS,
        "retention": Word(("limits", "interest", "workqueue")),
        "max_consumers": INT,
        "max_msgs": INT64,
        "max_bytes": INT64,
        "max_age": DURATION,
        "max_msgs_per_subject": INT64,
        "max_msg_size": INT32,
        "discard": Word(("old", "new"), any_case=True),
        "discard_new_per_subject": FLAG,
        "storage": Word(("file", "memory")),
        "num_replicas": INT,
        "no_ack": FLAG,
        "duplicate_window": DURATION,
        "placement": PLACEMENT,
        "mirror": _SOURCE,
        "sources": Structs(_SOURCE),
        "compression": CompressionWord("string"),
        "first_seq": UINT64,
        "subject_transform": _TRANSFORM,
        "republish": _REPUBLISH,
        "allow_direct": FLAG,
        "mirror_direct": FLAG,
        "sealed": FLAG,
        "deny_delete": FLAG,
        "deny_purge": FLAG,
        "allow_rollup_hdrs": FLAG,
        "consumer_limits": _LIMITS,
        "allow_msg_ttl": FLAG,
        "subject_delete_marker_ttl": DURATION,
        "allow_msg_counter": FLAG,
        "allow_atomic": FLAG,
        "allow_msg_schedules": FLAG,
        "persist_mode": Word(("", "default", "async")),
        "allow_batched": FLAG,
        "metadata": TEXT_MAP,
        "pedantic": FLAG,
    },
)


@final
@dataclass(slots=True)
class StreamConfigRequest:
    """A STREAM.CREATE or STREAM.UPDATE request, before defaults are applied to the configuration (STR-CFG-039)."""

    config: StreamConfig
    pedantic: bool
    names_storage: bool
    """Whether the request has the field ``storage``, which changes the order of the checks (STR-CRT-004)."""


def decode_stream_config(body: bytes, profile: ReleaseBehaviour) -> StreamConfigRequest | ApiError:
    """Decode the body of a STREAM.CREATE or STREAM.UPDATE request."""
    record = decode_request_body(body, STREAM_CONFIG, profile)
    if isinstance(record, ApiError):
        return record
    return StreamConfigRequest(
        stream_config_of(record), record.get_bool("pedantic"), record.get_string("storage") != ""
    )


def stream_config_of(record: Record) -> StreamConfig:
    """Build a stream configuration from decoded JSON fields, without applying defaults."""
    return StreamConfig(
        name=record.get_string("name"),
        description=record.get_string("description"),
        subjects=record.get_strings("subjects"),
        retention=Retention(record.get_string("retention", "limits")),
        max_consumers=record.get_integer("max_consumers"),
        max_msgs=record.get_integer("max_msgs"),
        max_bytes=record.get_integer("max_bytes"),
        max_age=record.get_integer("max_age"),
        max_msgs_per_subject=record.get_integer("max_msgs_per_subject"),
        max_msg_size=record.get_integer("max_msg_size"),
        discard=Discard(record.get_string("discard", "old")),
        discard_new_per_subject=record.get_bool("discard_new_per_subject"),
        storage=StorageKind(record.get_string("storage", "file")),
        num_replicas=record.get_integer("num_replicas"),
        no_ack=record.get_bool("no_ack"),
        duplicate_window=record.get_integer("duplicate_window"),
        placement=_read_placement(record.get_record("placement")),
        mirror=_read_optional_source(record.get_record("mirror")),
        sources=[_read_source(each) for each in record.get_records("sources")],
        compression=Compression(record.get_string("compression", "none")),
        first_seq=record.get_integer("first_seq"),
        subject_transform=_read_optional_transform(record.get_record("subject_transform")),
        republish=_read_republish(record.get_record("republish")),
        allow_direct=record.get_bool("allow_direct"),
        mirror_direct=record.get_bool("mirror_direct"),
        sealed=record.get_bool("sealed"),
        deny_delete=record.get_bool("deny_delete"),
        deny_purge=record.get_bool("deny_purge"),
        allow_rollup_hdrs=record.get_bool("allow_rollup_hdrs"),
        allow_msg_ttl=record.get_bool("allow_msg_ttl"),
        subject_delete_marker_ttl=record.get_integer("subject_delete_marker_ttl"),
        allow_msg_counter=record.get_bool("allow_msg_counter"),
        allow_atomic=record.get_bool("allow_atomic"),
        allow_msg_schedules=record.get_bool("allow_msg_schedules"),
        persist_mode=PersistMode(record.get_string("persist_mode") or "default"),
        allow_batched=record.get_bool("allow_batched"),
        consumer_limits=_read_consumer_limits(record.get_record("consumer_limits")),
        metadata=dict(record.get_string_map("metadata")),
    )


def _read_placement(record: Record | None) -> Placement | None:
    if record is None:
        return None
    tags = record.get_strings("tags") if record.values.get("tags") is not None else None
    return Placement(record.get_string("cluster"), tags, record.get_string("preferred"))


def _read_consumer_limits(record: Record | None) -> ConsumerLimits:
    if record is None:
        return ConsumerLimits()
    return ConsumerLimits(record.get_integer("inactive_threshold"), record.get_integer("max_ack_pending"))


def _read_optional_source(record: Record | None) -> StreamSource | None:
    return None if record is None else _read_source(record)


def _read_source(record: Record) -> StreamSource:
    external, consumer = record.get_record("external"), record.get_record("consumer")
    return StreamSource(
        name=record.get_string("name"),
        opt_start_seq=record.get_integer("opt_start_seq"),
        opt_start_time=record.get_time("opt_start_time"),
        filter_subject=record.get_string("filter_subject"),
        subject_transforms=[_read_transform(each) for each in record.get_records("subject_transforms")],
        external=None
        if external is None
        else ExternalStream(external.get_string("api"), external.get_string("deliver")),
        consumer=None
        if consumer is None
        else SourceConsumer(consumer.get_string("name"), consumer.get_string("deliver_subject")),
    )


def _read_optional_transform(record: Record | None) -> SubjectTransform | None:
    return None if record is None else _read_transform(record)


def _read_transform(record: Record) -> SubjectTransform:
    return SubjectTransform(record.get_string("src"), record.get_string("dest"))


def _read_republish(record: Record | None) -> Republish | None:
    if record is None:
        return None
    return Republish(record.get_string("src"), record.get_string("dest"), record.get_bool("headers_only"))
