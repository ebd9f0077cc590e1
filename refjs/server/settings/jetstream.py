"""Parses the ``jetstream`` block (CFG-JS-001, CFG-JS-002)."""

from dataclasses import field, replace
from typing import Final, final

from refjs.configuration.options import JetStreamConfig
from refjs.configuration.values import Location, Value
from refjs.core.engine.server_quota import BatchLimits
from refjs.core.lazy_dataclass import dataclass
from refjs.core.subject.functions import parse_integer
from refjs.core.types.quoting import go_quote
from refjs.core.types.time_text import parse_duration
from refjs.core.types.units import MINUTE, Nanos
from refjs.server.settings.accounts import parse_size_or_count_field
from refjs.server.settings.block import Block, Notes, format_value_like_go, go_type_name, invalid_duration_message

_UNITS: Final = {"K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40}
_CIPHERS: Final = {"aes": "aes", "chacha": "chacha", "chachapoly": "chacha"}
_IO: Final = (4, 8192)
_SYNC_INTERVAL: Final = 2 * MINUTE


@final
@dataclass(frozen=True, slots=True)
class JetStreamBlock:
    """The parsed ``jetstream`` block. ``store_at`` is the location of the store directory setting in the file."""

    enabled: bool = False
    store_dir: str = ""
    store_at: Location | None = None
    config: JetStreamConfig = field(default_factory=JetStreamConfig)


def parse_jetstream_block(value: Value | None, notes: Notes) -> JetStreamBlock:
    """Parse the ``jetstream`` setting, which is a block, a boolean or a word such as ``enabled``."""
    if value is None:
        return JetStreamBlock()
    match value.content:
        case bool():
            return JetStreamBlock(value.content)
        case str():
            word = value.content.lower()
            if word not in ("enabled", "enable", "disabled", "disable"):
                wanted = "Expected 'enabled' or 'disabled' for string value"
                notes.add_error(value.location, f"{wanted}, got '{value.content}'")
            return JetStreamBlock(word.startswith("enable"))
        case dict():
            return _parse_jetstream_block(Block(value, notes, types_at=value.location))
        case _:
            kind = go_type_name(value.content)
            notes.add_error(value.location, f"Expected map, bool or string to define JetStream, got {kind}")
            return JetStreamBlock()


def _parse_jetstream_block(block: Block) -> JetStreamBlock:
    _skip_tuning_settings(block)
    store_at = next(
        (block.field_location(name) for name in ("store_dir", "storedir", "store") if block.has_unparsed_field(name)),
        None,
    )
    interval, always = _parse_sync_interval(block)
    config = JetStreamConfig(
        max_memory=_parse_size(block, "max_mem_store", ("max_memory_store", "max_mem_store", "max_mem"), -1),
        max_storage=_parse_size(block, "max_file_store", ("max_file_store", "max_file"), -1),
        domain=block.take_string("domain"),
        extension_hint=block.take_string("extension_hint"),
        strict=_parse_strict_json_setting(block),
        sync_interval=interval or _SYNC_INTERVAL,
        sync_always=always,
        defers_fsync=interval > 0,
        unique_tag=block.take_string("unique_tag").strip(),
        request_queue_limit=max(parse_size_or_count_field(block, "request_queue_limit"), 0),
        info_queue_limit=max(parse_size_or_count_field(block, "info_queue_limit"), 0),
        by_block=True,
    )
    config = _parse_limits(block, _parse_encryption(block, config))
    found = JetStreamBlock(
        block.take_bool("enabled", "enable", default=True),
        block.take_file_path("store_dir", "storedir", "store"),
        store_at,
        config,
    )
    block.report_unknown_fields()
    return found


def _parse_encryption(block: Block, config: JetStreamConfig) -> JetStreamConfig:
    """Parse the settings for encryption at rest (CFG-JS-005)."""
    key, prev_key = (
        block.take_string("encryption_key", "key", "ek"),
        block.take_string("prev_key", "prev_ek", "prev_encryption_key"),
    )
    at = block.field_location("cipher")
    cipher = block.take_string("cipher", default="chacha")
    if cipher.lower() not in _CIPHERS:
        block.notes.add_error(at, f"Unknown cipher type: {go_quote(cipher)}")
    tpm = block.take_field("tpm")
    if tpm is not None and not isinstance(tpm.content, dict):
        block.add_error(tpm, f"Expected a map to define JetStreamLimits, got {go_type_name(tpm.content)}")
    elif tpm is not None and tpm.content:
        block.notes.add_unsupported(tpm.location, "tpm")
    return replace(config, cipher=_CIPHERS.get(cipher.lower(), "chacha"), key=key, prev_key=prev_key)


def _skip_tuning_settings(block: Block) -> None:
    """Validate and ignore the settings that only tune nats-server's internals."""
    for name in ("max_outstanding_catchup", "max_buffered_size", "meta_compact_size"):
        value = block.peek_field(name)
        if _parse_size(block, name, (name,), 0) < 0 and name == "meta_compact_size" and value is not None:
            block.add_error(
                value, f"Expected an absolute size for {go_quote(name)}, got {format_value_like_go(value.content)}"
            )
    parse_size_or_count_field(block, "max_buffered_msgs")
    _check_integer_range(block, "meta_compact", "", (0, 1 << 63))
    _check_integer_range(block, "max_concurrent_io", f" between {_IO[0]} and {_IO[1]}", _IO)
    block.take_bool("meta_compact_sync")


def _check_integer_range(block: Block, name: str, range_text: str, within: tuple[int, int]) -> None:
    value = block.take_field(name)
    if value is None:
        return
    number = value.content
    low, high = within
    if not isinstance(number, int) or isinstance(number, bool) or not low <= number <= high:
        block.add_error(
            value, f"Expected an absolute size for {go_quote(name)}{range_text}, got {format_value_like_go(number)}"
        )


def _parse_size(block: Block, called: str, names: tuple[str, ...], default: int) -> int:
    """Parse a size, which is an integer or a string with the suffix K, M, G or T (powers of 1024)."""
    value = block.take_field(*names)
    if value is None:
        return default
    match value.content:
        case bool():
            pass
        case int():
            return value.content
        case "":
            return 0
        case str():
            unit = _UNITS.get(value.content[-1:])
            number = parse_integer(value.content[:-1].encode())
            if number is None:
                wrong = go_quote(value.content[:-1])
                block.add_error(value, f"{called} strconv.ParseInt: parsing {wrong}: invalid syntax")
            elif unit is None:
                block.add_error(value, f"{called} sizes defined as strings must end in K, M, G, T")
            else:
                return number * unit
            return default
        case _:
            pass
    block.add_error(value, f"{called} must be int64 or string")
    return default


def _parse_strict_json_setting(block: Block) -> bool:
    value = block.take_field("strict")
    if value is None or isinstance(value.content, bool):
        return value is None or value.content is True
    shown = value.content if isinstance(value.content, str) else format_value_like_go(value.content)
    block.add_error(value, f"Expected 'true' or 'false' for bool value, got '{shown}'")
    return True


def _parse_sync_interval(block: Block) -> tuple[Nanos, bool]:
    """Return the configured duration or 0, and whether the setting is ``always``."""
    names = ("sync", "sync_interval")
    value = block.peek_field(*names)
    if value is not None and isinstance(value.content, str) and value.content.lower() == "always":
        block.take_field(*names)
        return 0, True
    return block.take_positive_duration(*names, default=0), False


def _parse_limits(outer: Block, config: JetStreamConfig) -> JetStreamConfig:
    value = outer.take_field("limits")
    if value is None:
        return config
    if not isinstance(value.content, dict):
        outer.add_error(value, f"Expected a map to define JetStreamLimits, got {go_type_name(value.content)}")
        return config
    block = Block(value, outer.notes, types_at=outer.types_at)
    limited = replace(
        config,
        max_ack_pending=block.take_integer("max_ack_pending"),
        max_ha_assets=block.take_integer("max_ha_assets"),
        max_request_batch=block.take_integer("max_request_batch"),
        duplicate_window=_parse_duration_field(block, "duplicate_window"),
        default_max_consumers=block.take_integer("default_max_consumers"),
        batches=_parse_batch_limits(block),
    )
    block.report_unknown_fields()
    return limited


def _parse_batch_limits(outer: Block) -> BatchLimits:
    value = outer.take_field("batch")
    if value is None:
        return BatchLimits()
    if not isinstance(value.content, dict):
        outer.add_error(value, f"Expected a map to define batch limits, got {go_type_name(value.content)}")
        return BatchLimits()
    block = Block(value, outer.notes, types_at=outer.types_at)
    limits = BatchLimits(
        block.take_integer("max_inflight_per_stream"),
        block.take_integer("max_inflight_total"),
        block.take_integer("max_msgs"),
        _parse_duration_field(block, "timeout"),
    )
    block.report_unknown_fields()
    return limits


def _parse_duration_field(block: Block, name: str) -> Nanos:
    location = block.field_location(name)
    text = block.take_string(name)
    if not text:
        return 0
    duration = parse_duration(text)
    if duration is None:
        block.notes.add_error_without_location(location, invalid_duration_message(text))
    return duration or 0
