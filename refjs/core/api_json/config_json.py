"""JSON encoding of stream and consumer configurations for API responses (STR-CFG-040).

The field names, the field order and the omitted fields match nats-server. If the caller passes the profile of an
emulated nats-server release, the server version and API level are added to the configuration's metadata. Stream and
consumer list responses contain only the stored metadata, without the server version and API level (STR-CFG-037,
CON-CFG-025).
"""

from refjs.core.types.config import (
    ConsumerConfig,
    ConsumerLimits,
    ExternalStream,
    PersistMode,
    Placement,
    PriorityPolicy,
    Republish,
    SourceConsumer,
    StreamConfig,
    StreamSource,
    SubjectTransform,
)
from refjs.core.types.json_members import Members
from refjs.core.types.records import SourceInfo
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.time_text import format_time


def stream_config_json(config: StreamConfig, profile: ReleaseBehaviour | None) -> str:
    """Encode a stream configuration as a JSON object."""
    members = Members()
    members.text("name", config.name)
    members.add_string_if_set("description", config.description)
    members.add_strings_if_set("subjects", config.subjects)
    members.text("retention", config.retention)
    members.number("max_consumers", config.max_consumers)
    members.number("max_msgs", config.max_msgs)
    members.number("max_bytes", config.max_bytes)
    members.number("max_age", config.max_age)
    members.number("max_msgs_per_subject", config.max_msgs_per_subject)
    members.add_int_if_nonzero("max_msg_size", config.max_msg_size)
    members.text("discard", config.discard)
    members.text("storage", config.storage)
    members.number("num_replicas", config.num_replicas)
    members.add_bool_if_true("no_ack", value=config.no_ack)
    members.add_int_if_nonzero("duplicate_window", config.duplicate_window)
    if config.placement is not None:
        members.add_raw_json("placement", placement_json(config.placement))
    _add_mirror_and_sources(members, config)
    members.text("compression", config.compression)
    members.add_int_if_nonzero("first_seq", config.first_seq)
    if config.subject_transform is not None:
        members.add_raw_json("subject_transform", transform_json(config.subject_transform))
    if config.republish is not None:
        members.add_raw_json("republish", _republish_json(config.republish))
    members.add_bool("allow_direct", value=config.allow_direct)
    members.add_bool("mirror_direct", value=config.mirror_direct)
    members.add_bool_if_true("discard_new_per_subject", value=config.discard_new_per_subject)
    members.add_bool("sealed", value=config.sealed)
    members.add_bool("deny_delete", value=config.deny_delete)
    members.add_bool("deny_purge", value=config.deny_purge)
    members.add_bool("allow_rollup_hdrs", value=config.allow_rollup_hdrs)
    members.add_raw_json("consumer_limits", _consumer_limits_json(config.consumer_limits))
    if profile is None or profile.per_message_ttl:
        members.add_bool("allow_msg_ttl", value=config.allow_msg_ttl)
    _add_newer_stream_fields(members, config)
    members.add_map_if_set("metadata", _metadata_with_server_version(config.metadata, profile))
    return members.to_json()


def _add_mirror_and_sources(members: Members, config: StreamConfig) -> None:
    if config.mirror is not None:
        members.add_raw_json("mirror", source_config_json(config.mirror))
    if config.sources:
        members.add_raw_json("sources", "[" + ",".join([source_config_json(source) for source in config.sources]) + "]")


def _add_newer_stream_fields(members: Members, config: StreamConfig) -> None:
    members.add_int_if_nonzero("subject_delete_marker_ttl", config.subject_delete_marker_ttl)
    members.add_bool_if_true("allow_msg_counter", value=config.allow_msg_counter)
    members.add_bool_if_true("allow_atomic", value=config.allow_atomic)
    members.add_bool_if_true("allow_msg_schedules", value=config.allow_msg_schedules)
    if config.persist_mode is not PersistMode.DEFAULT:
        members.text("persist_mode", config.persist_mode)
    members.add_bool_if_true("allow_batched", value=config.allow_batched)


def consumer_config_json(config: ConsumerConfig, profile: ReleaseBehaviour | None) -> str:
    """Encode a consumer configuration as a JSON object."""
    members = Members()
    members.add_string_if_set("durable_name", config.durable_name)
    members.add_string_if_set("name", config.name)
    members.add_string_if_set("description", config.description)
    members.text("deliver_policy", config.deliver_policy)
    members.add_int_if_nonzero("opt_start_seq", config.opt_start_seq)
    if config.opt_start_time is not None:
        members.text("opt_start_time", format_time(config.opt_start_time))
    members.text("ack_policy", config.ack_policy)
    members.add_int_if_nonzero("ack_wait", config.ack_wait)
    members.add_int_if_nonzero("max_deliver", config.max_deliver)
    if config.backoff:
        members.add_raw_json("backoff", "[" + ",".join([str(wait) for wait in config.backoff]) + "]")
    members.add_string_if_set("filter_subject", config.filter_subject)
    members.add_strings_if_set("filter_subjects", config.filter_subjects)
    members.text("replay_policy", config.replay_policy)
    members.add_int_if_nonzero("rate_limit_bps", config.rate_limit_bps)
    members.add_string_if_set("sample_freq", config.sample_freq)
    members.add_int_if_nonzero("max_waiting", config.max_waiting)
    members.add_int_if_nonzero("max_ack_pending", config.max_ack_pending)
    members.add_bool_if_true("flow_control", value=config.flow_control)
    members.add_bool_if_true("headers_only", value=config.headers_only)
    members.add_int_if_nonzero("max_batch", config.max_batch)
    members.add_int_if_nonzero("max_expires", config.max_expires)
    members.add_int_if_nonzero("max_bytes", config.max_bytes)
    members.add_string_if_set("deliver_subject", config.deliver_subject)
    members.add_string_if_set("deliver_group", config.deliver_group)
    members.add_int_if_nonzero("idle_heartbeat", config.idle_heartbeat)
    members.add_int_if_nonzero("inactive_threshold", config.inactive_threshold)
    members.number("num_replicas", config.num_replicas)
    members.add_bool_if_true("mem_storage", value=config.mem_storage)
    members.add_bool_if_true("direct", value=config.direct)
    members.add_bool_if_true("sourcing", value=config.sourcing)
    members.add_map_if_set("metadata", _metadata_with_server_version(config.metadata, profile))
    _add_newer_consumer_fields(members, config)
    return members.to_json()


def _add_newer_consumer_fields(members: Members, config: ConsumerConfig) -> None:
    """Add the consumer settings that were introduced in nats-server 2.11."""
    if config.pause_until is not None:
        members.text("pause_until", format_time(config.pause_until))
    if config.priority_policy is not PriorityPolicy.NONE:
        members.add_strings_if_set("priority_groups", config.priority_groups)
        members.text("priority_policy", config.priority_policy)
        members.add_int_if_nonzero("priority_timeout", config.priority_timeout)


def _metadata_with_server_version(stored: dict[str, str], profile: ReleaseBehaviour | None) -> dict[str, str]:
    """Return the stored metadata, plus the server version and API level if the emulated release reports them."""
    if profile is None or not profile.versioned_assets:
        return stored
    return {**stored, "_nats.ver": profile.release, "_nats.level": str(profile.api_level)}


def source_config_json(source: StreamSource) -> str:
    """Encode the configuration of a mirror or source as a JSON object."""
    members = Members()
    members.text("name", source.name)
    members.add_int_if_nonzero("opt_start_seq", source.opt_start_seq)
    if source.opt_start_time is not None:
        members.text("opt_start_time", format_time(source.opt_start_time))
    members.add_string_if_set("filter_subject", source.filter_subject)
    if source.subject_transforms:
        members.add_raw_json("subject_transforms", transforms_json(source.subject_transforms))
    if source.external is not None:
        members.add_raw_json("external", external_stream_json(source.external))
    if source.consumer is not None:
        members.add_raw_json("consumer", _source_consumer_json(source.consumer))
    return members.to_json()


def source_info_json(info: SourceInfo) -> str:
    """Encode the status of a mirror or source as a JSON object (STR-MIR-006, STR-SRC-006)."""
    members, source = Members(), info.source
    members.text("name", source.name)
    if source.external is not None:
        members.add_raw_json("external", external_stream_json(source.external))
    members.number("lag", info.lag)
    members.add_int_if_nonzero("seq", info.seq)
    members.number("active", info.active)
    members.add_raw_json_if_set("error", info.error)
    members.add_string_if_set("filter_subject", source.filter_subject)
    if source.subject_transforms:
        members.add_raw_json("subject_transforms", transforms_json(source.subject_transforms))
    return members.to_json()


def transform_json(transform: SubjectTransform) -> str:
    """Encode a subject transform as a JSON object."""
    members = Members()
    members.text("src", transform.src)
    members.text("dest", transform.dest)
    return members.to_json()


def transforms_json(transforms: list[SubjectTransform]) -> str:
    """Encode a list of subject transforms as a JSON array."""
    return "[" + ",".join([transform_json(transform) for transform in transforms]) + "]"


def external_stream_json(external: ExternalStream) -> str:
    """Encode the API prefix and delivery prefix of an external stream as a JSON object."""
    members = Members()
    members.text("api", external.api)
    members.text("deliver", external.deliver)
    return members.to_json()


def _source_consumer_json(consumer: SourceConsumer) -> str:
    members = Members()
    members.add_string_if_set("name", consumer.name)
    members.add_string_if_set("deliver_subject", consumer.deliver_subject)
    return members.to_json()


def _republish_json(republish: Republish) -> str:
    members = Members()
    members.add_string_if_set("src", republish.src)
    members.text("dest", republish.dest)
    members.add_bool_if_true("headers_only", value=republish.headers_only)
    return members.to_json()


def placement_json(placement: Placement) -> str:
    """Encode a stream's placement (cluster and tags) as a JSON object."""
    members = Members()
    members.add_string_if_set("cluster", placement.cluster)
    members.add_strings_if_set("tags", placement.tags or [])
    return members.to_json()


def _consumer_limits_json(limits: ConsumerLimits) -> str:
    members = Members()
    members.add_int_if_nonzero("inactive_threshold", limits.inactive_threshold)
    members.add_int_if_nonzero("max_ack_pending", limits.max_ack_pending)
    return members.to_json()
