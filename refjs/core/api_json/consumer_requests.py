"""Field definitions and decoders for consumer API requests."""

from enum import StrEnum, unique
from typing import Final, final

from refjs.core.api_json.fields import (
    DURATION,
    DURATIONS,
    FLAG,
    INT,
    TEXT,
    TEXT_MAP,
    TEXTS,
    TIME,
    UINT64,
    Record,
    Struct,
    Word,
    decode_leniently,
    decode_optional_body,
    decode_request_body,
)
from refjs.core.errors.table import (
    CONSUMER_CREATE_FILTER_SUBJECT_MISMATCH,
    CONSUMER_DURABLE_NAME_NOT_MATCH_SUBJECT,
    CONSUMER_DURABLE_NAME_NOT_SET,
    CONSUMER_EPHEMERAL_WITH_DURABLE_NAME,
    CONSUMER_MULTIPLE_FILTERS_NOT_ALLOWED,
    CONSUMER_NAME_CONTAINS_PATH_SEPARATORS,
    INVALID_JSON,
    STREAM_MISMATCH,
    ApiError,
)
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.config import AckPolicy, ConsumerConfig, DeliverPolicy, PriorityPolicy, ReplayPolicy
from refjs.core.types.records import NEVER
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.units import Nanos, Seq

CONSUMER_CONFIG: Final = Struct(
    "server.ConsumerConfig",
    {
        "durable_name": TEXT,
        "name": TEXT,
        "description": TEXT,
        "deliver_policy": Word(
            ("all", "last", "new", "by_start_sequence", "by_start_time", "last_per_subject"),
            synonyms={"undefined": "all"},
        ),
        "opt_start_seq": UINT64,
        "opt_start_time": TIME,
        "ack_policy": Word(("none", "all", "explicit", "flow_control")),
        "ack_wait": DURATION,
        "max_deliver": INT,
        "backoff": DURATIONS,
        "filter_subject": TEXT,
        "filter_subjects": TEXTS,
        "replay_policy": Word(("instant", "original")),
        "rate_limit_bps": UINT64,
        "sample_freq": TEXT,
        "max_waiting": INT,
        "max_ack_pending": INT,
        "flow_control": FLAG,
        "headers_only": FLAG,
        "max_batch": INT,
        "max_expires": DURATION,
        "max_bytes": INT,
        "deliver_subject": TEXT,
        "deliver_group": TEXT,
        "idle_heartbeat": DURATION,
        "inactive_threshold": DURATION,
        "num_replicas": INT,
        "mem_storage": FLAG,
        "direct": FLAG,
        "sourcing": FLAG,
        "metadata": TEXT_MAP,
        "pause_until": TIME,
        "priority_groups": TEXTS,
        "priority_policy": Word(("none", "overflow", "pinned_client", "prioritized"), "unknown priority policy: {raw}"),
        "priority_timeout": DURATION,
    },
)
CREATE: Final = Struct(
    "server.CreateConsumerRequest",
    {
        "stream_name": TEXT,
        "config": CONSUMER_CONFIG,
        "action": Word(("", "create", "update"), "unknown consumer action: {raw}"),
        "pedantic": FLAG,
    },
)
PAUSE: Final = Struct("server.JSApiConsumerPauseRequest", {"pause_until": TIME})
UNPIN: Final = Struct("server.JSApiConsumerUnpinRequest", {"group": TEXT})
RESET: Final = Struct("server.JSApiConsumerResetRequest", {"seq": UINT64})
PAGE: Final = Struct("server.JSApiConsumersRequest", {"offset": INT})


@unique
class Action(StrEnum):
    """Whether a CONSUMER.CREATE request may create a consumer, update an existing consumer, or both (CON-API-008)."""

    CREATE_OR_UPDATE = ""
    CREATE = "create"
    UPDATE = "update"


@final
@dataclass(slots=True)
class ConsumerCreateRequest:
    """A CONSUMER.CREATE or CONSUMER.DURABLE.CREATE request, before defaults are applied to the configuration."""

    stream_name: str
    config: ConsumerConfig
    action: Action
    pedantic: bool


def decode_consumer_create(body: bytes, profile: ReleaseBehaviour) -> ConsumerCreateRequest | ApiError:
    """Decode the body of a CONSUMER.CREATE request."""
    record = decode_request_body(body, CREATE, profile)
    if isinstance(record, ApiError):
        return record
    config = record.get_record("config") or Record()
    return ConsumerCreateRequest(
        record.get_string("stream_name"),
        read_consumer_config(config),
        Action(record.get_string("action")),
        record.get_bool("pedantic"),
    )


def decode_consumer_list_offset(body: bytes, profile: ReleaseBehaviour) -> int | ApiError:
    """Decode the page offset from a CONSUMER.NAMES or CONSUMER.LIST request."""
    record = decode_optional_body(body, PAGE, profile)
    return record if isinstance(record, ApiError) else max(record.get_integer("offset"), 0)


def decode_consumer_pause(body: bytes, profile: ReleaseBehaviour) -> Nanos | ApiError | None:
    """Decode the pause deadline from a CONSUMER.PAUSE request (CON-PAU-001, STR-API-010).

    Return None if the request asks to resume the consumer. A pause request whose body is not JSON also resumes the
    consumer.
    """
    record = decode_optional_body(body, PAUSE, profile)
    return record if isinstance(record, ApiError) else _none_if_zero_time(record.get_time("pause_until"))


def decode_consumer_unpin(body: bytes) -> str | ApiError:
    """Decode the name of the priority group from a CONSUMER.UNPIN request (CON-PRI-005)."""
    record = decode_leniently(body, UNPIN)
    if isinstance(record, str):
        return INVALID_JSON.filled(record)
    return record.get_string("group") or INVALID_JSON.filled("consumer group not specified")


def decode_consumer_reset(body: bytes) -> Seq | ApiError:
    """Decode the start sequence from a CONSUMER.RESET request (CON-RST-001).

    A start sequence of 0 resets the consumer to its ack floor.
    """
    record = decode_leniently(body, RESET) if body else Record()
    return INVALID_JSON.filled(record) if isinstance(record, str) else record.get_integer("seq")


def set_name_from_subject(
    request: ConsumerCreateRequest, tokens: list[str], *, durable: bool = False
) -> ApiError | None:
    """Copy the consumer name from the subject of a create request into the consumer configuration.

    Return an error if the request subject contradicts the request body (CON-API-004 to CON-API-006).

    ``tokens`` are the subject tokens after ``CONSUMER.CREATE``, or after ``CONSUMER.DURABLE.CREATE`` if ``durable`` is
    true. The subject tokens give the stream name, the consumer name and the filter subject, in that order.
    """
    stream, config = tokens[0], request.config
    if request.stream_name != stream:
        return STREAM_MISMATCH
    named = len(tokens) > 1
    if named:
        config.name = tokens[1]
    if "/" in config.name or "\\" in config.name:
        return CONSUMER_NAME_CONTAINS_PATH_SEPARATORS
    return _check_durable_matches_subject(config, named=named, durable=durable) or _check_filter_matches_subject(
        config, ".".join(tokens[2:])
    )


def _check_durable_matches_subject(config: ConsumerConfig, *, named: bool, durable: bool) -> ApiError | None:
    """Check that the durable name in the request body is consistent with the request subject (CON-API-005)."""
    if not named:
        return CONSUMER_EPHEMERAL_WITH_DURABLE_NAME if config.durable_name else None
    if durable and not config.durable_name:
        return CONSUMER_DURABLE_NAME_NOT_SET
    differs = config.durable_name not in ("", config.name)
    return CONSUMER_DURABLE_NAME_NOT_MATCH_SUBJECT if differs else None


def _check_filter_matches_subject(config: ConsumerConfig, subject: str) -> ApiError | None:
    """Check that the filter in the request body matches the filter in the request subject (CON-API-006)."""
    if not subject:
        return None
    if config.filter_subjects:
        return CONSUMER_MULTIPLE_FILTERS_NOT_ALLOWED
    return CONSUMER_CREATE_FILTER_SUBJECT_MISMATCH if config.filter_subject != subject else None


def read_consumer_config(record: Record) -> ConsumerConfig:
    """Build a consumer configuration from decoded JSON fields, without applying defaults."""
    return ConsumerConfig(
        durable_name=record.get_string("durable_name"),
        name=record.get_string("name"),
        description=record.get_string("description"),
        deliver_policy=DeliverPolicy(record.get_string("deliver_policy", "all")),
        opt_start_seq=record.get_integer("opt_start_seq"),
        opt_start_time=record.get_time("opt_start_time"),
        ack_policy=AckPolicy(record.get_string("ack_policy", "none")),
        ack_wait=record.get_integer("ack_wait"),
        max_deliver=record.get_integer("max_deliver"),
        backoff=record.get_integers("backoff"),
        filter_subject=record.get_string("filter_subject"),
        filter_subjects=record.get_strings("filter_subjects"),
        replay_policy=ReplayPolicy(record.get_string("replay_policy", "instant")),
        rate_limit_bps=record.get_integer("rate_limit_bps"),
        sample_freq=record.get_string("sample_freq"),
        max_waiting=record.get_integer("max_waiting"),
        max_ack_pending=record.get_integer("max_ack_pending"),
        deliver_subject=record.get_string("deliver_subject"),
        deliver_group=record.get_string("deliver_group"),
        flow_control=record.get_bool("flow_control"),
        idle_heartbeat=record.get_integer("idle_heartbeat"),
        headers_only=record.get_bool("headers_only"),
        max_batch=record.get_integer("max_batch"),
        max_expires=record.get_integer("max_expires"),
        max_bytes=record.get_integer("max_bytes"),
        inactive_threshold=record.get_integer("inactive_threshold"),
        num_replicas=record.get_integer("num_replicas"),
        mem_storage=record.get_bool("mem_storage"),
        metadata=dict(record.get_string_map("metadata")),
        pause_until=record.get_time("pause_until"),
        direct=record.get_bool("direct"),
        sourcing=record.get_bool("sourcing"),
        priority_groups=record.get_strings("priority_groups"),
        priority_policy=PriorityPolicy(record.get_string("priority_policy", "none")),
        priority_timeout=record.get_integer("priority_timeout"),
    )


def _none_if_zero_time(time: Nanos | None) -> Nanos | None:
    """Return ``time``, or None if ``time`` is Go's zero time, which means that the field is unset."""
    return None if time == NEVER else time
