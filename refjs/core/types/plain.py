"""Canonical JSON encoding of stream and consumer configurations, for log entries, snapshots and digests.

Configurations are stored in a different JSON format from the one that the JetStream API uses. In a stored
configuration, every field is present, keys are sorted and values are not validated.
"""

import json
from dataclasses import fields
from enum import StrEnum
from functools import lru_cache
from typing import Final

from refjs.core.types.config import (
    ConsumerConfig,
    ConsumerLimits,
    ExternalStream,
    Placement,
    Republish,
    SourceConsumer,
    StreamConfig,
    StreamSource,
    SubjectTransform,
)

_READ_AGAIN: Final = 32
"""The number of parsed configurations to cache. A server decodes the same few configurations repeatedly."""


def encode_config(config: StreamConfig | ConsumerConfig) -> bytes:
    """Return the canonical encoding of ``config``."""
    values: dict[str, object] = {field.name: _to_json_value(getattr(config, field.name)) for field in fields(config)}
    return json.dumps(values, sort_keys=True, separators=(",", ":")).encode()


def decode_stream_config(data: bytes) -> StreamConfig:
    """Decode a stream configuration that ``encode_config`` encoded."""
    config = StreamConfig()
    _set_fields_from_json(config, _decode_stream_fields(data), _stream_defaults())
    return config


def decode_consumer_config(data: bytes) -> ConsumerConfig:
    """Decode a consumer configuration that ``encode_config`` encoded."""
    config = ConsumerConfig()
    _set_fields_from_json(config, _decode_non_default_fields(data, _consumer_defaults()), _consumer_defaults())
    return config


@lru_cache(1)
def _stream_defaults() -> dict[str, tuple[object, object]]:
    return _field_defaults(StreamConfig())


@lru_cache(1)
def _consumer_defaults() -> dict[str, tuple[object, object]]:
    return _field_defaults(ConsumerConfig())


def _field_defaults(config: StreamConfig | ConsumerConfig) -> dict[str, tuple[object, object]]:
    """Return the default of each configuration field, both as a Python value and as a JSON value."""
    values = {field.name: getattr(config, field.name) for field in fields(config)}
    return {name: (value, _to_json_value(value)) for name, value in values.items()}


def _set_fields_from_json(
    config: StreamConfig | ConsumerConfig, said: list[tuple[str, object]], defaults: dict[str, tuple[object, object]]
) -> None:
    for name, value in said:
        setattr(config, name, _from_json_value(name, defaults[name][0], _deep_copy(value)))


@lru_cache(_READ_AGAIN)
def _decode_stream_fields(data: bytes) -> list[tuple[str, object]]:
    """Return the non-default fields of a stream configuration. The result is cached and must not be modified."""
    return _decode_non_default_fields(data, _stream_defaults())


def _decode_non_default_fields(data: bytes, defaults: dict[str, tuple[object, object]]) -> list[tuple[str, object]]:
    """Return the fields of a configuration that differ from the defaults, ignoring fields from later releases."""
    values: dict[str, object] = json.loads(data)
    return [(name, value) for name, value in values.items() if name in defaults and value != defaults[name][1]]


def _deep_copy(value: object) -> object:
    """Return a deep copy of a JSON value."""
    if isinstance(value, list):
        return [_deep_copy(each) for each in value]
    if isinstance(value, dict):
        return {name: _deep_copy(each) for name, each in value.items()}
    return value


def _to_json_value(value: object) -> object:
    """Convert ``value`` to a JSON-serializable value."""
    match value:
        case Placement():
            return [value.cluster, value.tags, value.preferred]
        case ConsumerLimits():
            return [value.inactive_threshold, value.max_ack_pending]
        case SubjectTransform():
            return [value.src, value.dest]
        case Republish():
            return [value.src, value.dest, value.headers_only]
        case StreamSource():
            return _source_to_json(value)
        case list():
            return [_to_json_value(each) for each in value]
        case _:
            return value


def _source_to_json(source: StreamSource) -> dict[str, object]:
    external, consumer = source.external, source.consumer
    return {
        "name": source.name,
        "opt_start_seq": source.opt_start_seq,
        "opt_start_time": source.opt_start_time,
        "filter_subject": source.filter_subject,
        "subject_transforms": _to_json_value(source.subject_transforms),
        "external": None if external is None else [external.api, external.deliver],
        "consumer": None if consumer is None else [consumer.name, consumer.deliver_subject],
    }


def _from_json_value(name: str, default: object, value: object) -> object:
    """Convert a JSON value back to the type of the field ``name``, which reverses ``_to_json_value``."""
    if isinstance(default, StrEnum):
        return type(default)(str(value))
    if isinstance(value, list):
        match name:
            case "placement":
                return Placement(*value)
            case "consumer_limits":
                return ConsumerLimits(*value)
            case "subject_transform":
                return SubjectTransform(*value)
            case "republish":
                return Republish(*value)
            case "sources":
                return [_source_from_json(each) for each in value]
            case _:
                return value
    return _source_from_json(value) if name == "mirror" and value is not None else value


def _source_from_json(value: object) -> StreamSource:
    """Convert a JSON object back to a ``StreamSource``, which reverses ``_source_to_json``."""
    assert isinstance(value, dict), "a stream source must be encoded as a JSON object"
    external, consumer = value["external"], value["consumer"]
    records = {
        "subject_transforms": [SubjectTransform(*pair) for pair in value["subject_transforms"]],
        "external": None if external is None else ExternalStream(*external),
        "consumer": None if consumer is None else SourceConsumer(*consumer),
    }
    return StreamSource(**{**value, **records})
