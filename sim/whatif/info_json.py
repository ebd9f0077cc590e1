"""Reads the JSON that ``nats stream info --json`` and ``nats consumer info --json`` print."""

import re
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Final, Literal, final

import msgspec

from refjs.core.types.units import MINUTE
from refjs.support.validation_errors import format_validation_error
from sim.limits import PATTERNS
from sim.whatif.settings import BadSettingsError, Consumer, Settings, Span

STREAM_FIELDS: Final = ("num_replicas", "storage", "duplicate_window")
CONSUMER_FIELDS: Final = ("ack_policy", "ack_wait", "backoff", "max_deliver", "max_ack_pending")
_UNSET: Final[tuple[object, ...]] = (None, False, -1, "", [], {}, "0001-01-01T00:00:00Z")
_SETTING: Final = re.compile("[a-z_]{2,32}")
_STRING_OR_COMMENT: Final = re.compile(r'("(?:[^"\\\n]++|\\.)*+"?)|(?:#|//)[^\r\n]*|/\*.*?(?:\*/|\Z)', re.DOTALL)
_INFO_KEY: Final = re.compile(r'\A\s*\{\s*"(?:config|stream_name|type)"|"(?:num_replicas|ack_policy|stream_name)"\s*:')
"""Identifies damaged info, which the lenient grammar of ``nats.conf`` might accept."""
_BACKOFF_MAX: Final = 10_000
"""A list of this length always fits in the request that creates the consumer."""


@final
class _StreamConfig(msgspec.Struct, frozen=True):
    name: str
    num_replicas: Annotated[int, msgspec.Meta(ge=0, le=5)] = 1
    storage: Literal["file", "memory"] = "file"
    duplicate_window: Span = 0
    max_age: Span = 0
    retention: str = "limits"
    persist_mode: str = ""


@final
class _State(msgspec.Struct, frozen=True):
    first_seq: int = 0
    last_seq: int = 0
    first_ts: datetime | None = None
    last_ts: datetime | None = None


@final
class _Peer(msgspec.Struct, frozen=True):
    name: str = ""


@final
class _Cluster(msgspec.Struct, frozen=True):
    name: str = ""
    leader: str = ""
    replicas: tuple[_Peer, ...] | None = None


@final
class _Info(msgspec.Struct, frozen=True):
    config: dict[str, object]
    stream_name: str = ""
    name: str = ""
    state: _State = _State()
    cluster: _Cluster | None = None


@final
@dataclass(frozen=True, slots=True)
class StreamFile:
    """A stream's info. The server and consumer fields of ``settings`` have their defaults."""

    path: str
    settings: Settings
    is_clustered: bool
    ignored: tuple[str, ...]
    warnings: tuple[str, ...]
    holders: tuple[str, ...]
    """The names of the servers that have the replicas, or nothing if the info does not show all of them."""
    config: dict[str, object]


@final
@dataclass(frozen=True, slots=True)
class ConsumerFile:
    """A consumer's info. ``replicas`` is 0 if the consumer has as many replicas as its stream."""

    path: str
    stream: str
    consumer: Consumer
    replicas: int
    in_memory: bool
    ignored: tuple[str, ...]
    config: dict[str, object]


def parse_stream_or_consumer_info(text: str, path: str) -> StreamFile | ConsumerFile | None:
    """Return the info in ``text``, or None if the text is no info. Raise ``BadSettingsError`` if it is invalid."""
    text = _STRING_OR_COMMENT.sub(lambda found: found[1] or " ", text)
    try:
        data = msgspec.json.decode(text)
    except msgspec.DecodeError, RecursionError:
        if _INFO_KEY.search(text):
            raise BadSettingsError(f"{path} is not valid JSON; save the output of one `nats` command in it") from None
        return None
    if not isinstance(data, dict) or "config" not in data:
        return None
    try:
        info = msgspec.convert(data, _Info)
        if "ack_policy" in info.config and not info.stream_name:
            raise BadSettingsError(f"{path} describes a consumer but has no `stream_name`")
        return _parse_consumer_info(info, path) if info.stream_name else _parse_stream_info(info, path)
    except msgspec.ValidationError as error:
        problem = re.sub(r"value '.*'", "value", format_validation_error(error, patterns=PATTERNS))
        raise BadSettingsError(f"{path} is not valid stream or consumer info: {problem}") from None


def _parse_stream_info(info: _Info, path: str) -> StreamFile:
    config = msgspec.convert(info.config, _StreamConfig)
    window = config.duplicate_window or min(2 * MINUTE, config.max_age or 2 * MINUTE)
    settings = Settings(
        stream=config.name,
        num_replicas=config.num_replicas or 1,
        storage=config.storage,
        duplicate_window=window,
        average_rate=_average_message_rate(info.state),
    )
    warnings: list[str] = []
    if config.retention != "limits":
        warnings.append("`retention` is simulated as `limits`, so a loss also counts messages that were consumed.")
    if config.persist_mode == "async":
        warnings.append(
            "`persist_mode: async` is not simulated. With it, nats-server can lose acknowledged messages even if only "
            "its process is killed."
        )
    if info.config.get("mirror") or info.config.get("sources"):
        warnings.append("`mirror` and `sources` are not simulated. The clients publish to this stream directly.")
    is_clustered = settings.num_replicas > 1 or bool(info.cluster and info.cluster.name)
    cluster = info.cluster or _Cluster()
    names = sorted({cluster.leader, *(peer.name for peer in cluster.replicas or ())} - {""})
    holders = tuple(names) if len(names) == settings.num_replicas else ()
    ignored = _find_ignored_settings(info.config, "name", *STREAM_FIELDS)
    return StreamFile(path, settings, is_clustered, ignored, tuple(warnings), holders, info.config)


def _average_message_rate(state: _State) -> float | None:
    """Return the messages per second between the stream's first and last message."""
    first, last = state.first_ts, state.last_ts
    if first is None or last is None or (first.tzinfo is None) != (last.tzinfo is None):
        return None
    seconds = (last - first).total_seconds()
    return (
        (state.last_seq - state.first_seq) / seconds
        if seconds >= 1 and 0 < state.first_seq < state.last_seq < 2**64
        else None
    )


def _parse_consumer_info(info: _Info, path: str) -> ConsumerFile:
    config = info.config
    fields = {name: config[name] for name in CONSUMER_FIELDS if config.get(name)}
    fields |= {
        "name": info.name or config.get("durable_name") or "worker",
        "is_push": bool(config.get("deliver_subject")),
    }
    if fields.get("ack_policy") == "flow_control":
        raise BadSettingsError(f"{path} describes the internal consumer of a mirror or source; leave the file out")
    consumer = msgspec.convert(fields, Consumer)
    if (entries := len(consumer.backoff)) > _BACKOFF_MAX:
        raise BadSettingsError(f"`backoff` in {path} has {entries:,} entries; the limit is {_BACKOFF_MAX:,}")
    replicas = msgspec.convert(config.get("num_replicas") or 0, int) or (0 if config.get("durable_name") else 1)
    ignored = _find_ignored_settings(config, "name", "durable_name", "deliver_subject", *CONSUMER_FIELDS)
    return ConsumerFile(path, info.stream_name, consumer, replicas, bool(config.get("mem_storage")), ignored, config)


def _find_ignored_settings(config: dict[str, object], *used: str) -> tuple[str, ...]:
    """Return the names of the other settings that have a value."""
    others = (name for name, value in config.items() if name not in used and value not in _UNSET)
    return tuple(name for name in others if _SETTING.fullmatch(name))
