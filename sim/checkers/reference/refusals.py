"""Asks the reference whether it would have carried out a request that a server has refused without a log entry.

A request that the reference refuses changes nothing. If one succeeds, the model has changed and must start again.
"""

from dataclasses import dataclass, replace
from typing import Any, Final, Literal

from refjs.core.account.config import JetStreamLimits
from refjs.core.engine.engine import Engine
from refjs.core.engine.server_quota import JetStreamBounds
from refjs.core.errors import table
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.types import config as core
from refjs.core.types.units import Nanos
from refjs.reference import counters
from refjs.reference.atomic_batch import AtomicBatches, check_commit
from refjs.reference.config import ConsumerConfig, StreamConfig
from refjs.reference.errors import CONSUMER_NOT_FOUND, ApiError
from refjs.reference.jetstream import JetStream
from refjs.reference.message import Message
from refjs.reference.pull import PullQueue
from refjs.reference.server import Server
from refjs.reference.stream import Stream
from refjs.reference.stream_validation import NAME_MAX
from refjs.reference.subjects import is_name
from sim.checkers.reference.conversion import convert_message, convert_stream_config
from sim.checkers.reference.model import UnmodelledError
from sim.checkers.reference.replay import Replay
from sim.checkers.reference.requests import Request, convert_fields, read_fields
from sim.checkers.reference.responses import read_get_request

OF_METADATA: Final = ("STREAM.CREATE", "STREAM.UPDATE", "STREAM.DELETE")
OF_CLUSTERS: Final = frozenset(
    each.code
    for each in (
        *(table.CLUSTER_NOT_AVAIL, table.CLUSTER_NO_PEERS, table.NOT_ENABLED_FOR_ACCOUNT, table.STREAM_OFFLINE),
        *(table.STREAM_OFFLINE_REASON, table.STREAM_MOVE_AND_SCALE, table.STREAM_MOVE_IN_PROGRESS),
        table.STREAM_RECONFIGURE_IN_PROGRESS,
    )
)
"""The errors of metadata requests that depend on other servers. L3, L6 and M3 judge the state of a cluster."""
OF_LIMITS: Final = frozenset(
    each.code
    for each in (
        *(table.ACCOUNT_RESOURCES_EXCEEDED, table.INSUFFICIENT_RESOURCES, table.NO_LIMITS, table.STREAM_INVALID_CONFIG),
        *(table.MAXIMUM_CONSUMERS_LIMIT, table.MAXIMUM_STREAMS_LIMIT, table.STREAM_MSG_DELETE_FAILED),
        *(table.MEMORY_RESOURCES_EXCEEDED, table.STORAGE_RESOURCES_EXCEEDED, table.STREAM_MAX_BYTES_REQUIRED),
        *(table.STREAM_MAX_STREAM_BYTES_EXCEEDED, table.CONSUMER_MAX_PENDING_ACK_EXCESS),
        table.CONSUMER_MAX_REQUEST_BATCH_EXCEEDED,
    )
)
"""The errors that a limit of the account, the server or the disk can cause."""
_REPLICAS_MAX: Final = 5


@dataclass(frozen=True)
class _Purge:
    filter: str = ""
    seq: int = 0
    keep: int = 0


@dataclass(frozen=True)
class _Delete:
    seq: int
    no_erase: bool = False


@dataclass(frozen=True)
class _Reset:
    seq: int = 0


@dataclass(frozen=True)
class _Pause:
    pause_until: int = 0


@dataclass(frozen=True)
class _Info:
    subjects_filter: str = ""
    deleted_details: bool = False


@dataclass(frozen=True)
class _Create:
    stream_name: str
    config: ConsumerConfig
    action: Literal["", "create", "update"] = ""


def has_limits(engine: Engine, streams: AccountStreams) -> bool:
    """Return whether the account, the server or its disk limits what clients may store. The reference has no limits."""
    account = streams.account.config
    is_limited = bool(account.jetstream_tiers) or account.jetstream not in (None, JetStreamLimits())
    return is_limited or engine.options.bounds != JetStreamBounds() or engine.logs.disk.is_low


def is_publish_refused(replay: Replay, batch: list[Request], now: Nanos, update: StreamConfig | None) -> bool:
    """Return whether the reference refuses the last message of ``batch``. The others belong to its atomic batch.

    ``update`` is a configuration that is not applied yet, but would precede the message in the log.
    """
    stream, js = replay.stream, _wrap_model(replay, now)
    messages = [convert_message(stream.last_seq + 1, each.at, each.message) for each in batch]
    messages = [each for each in messages[:-1] if stream.config.captures(each.subject)] + messages[-1:]
    *earlier, last = [replace(each, subject=stream.config.transform(each.subject)) for each in messages]
    last = replace(last, timestamp=now)
    if _exceeds_max_bytes(stream, stream.config, last) or (update and _exceeds_max_bytes(stream, update, last)):
        return True
    if not last.header("Nats-Batch-Id"):
        return isinstance(stream.publish(last, has_interest=js.has_interest(last.subject)), ApiError)
    batches = AtomicBatches()
    whole: list[Message] | ApiError = [batches.receive(stream, each) for each in (*earlier, last)][-1]
    return isinstance(whole, ApiError) or check_commit(stream, [replace(m, timestamp=now) for m in whole]) is not None


def _exceeds_max_bytes(stream: Stream, config: StreamConfig, message: Message) -> bool:
    """Return whether refjs refuses a message for which the reference would remove every other one (STR-SEQ-003)."""
    if config.discard != "old" or config.max_bytes <= 0:
        return False
    last = stream.find_last(message.subject)
    is_invalid = counters.check_increment(config, message) or counters.check_total(config, last)
    if message.header("Nats-Incr") and not is_invalid:
        message = counters.add_increment(message, last)
    return config.max_bytes < message.stored_size(config.storage)


def is_stream_request_refused(replay: Replay, words: str, names: list[str], body: bytes, now: Nanos) -> bool:
    """Return whether the reference refuses a request about a stream or a consumer. ``names`` end its subject."""
    js, fields, consumer = _wrap_model(replay, now), read_fields(body), replay.consumers.get(names[-1])
    result: object
    match words:
        case "STREAM.INFO":
            result = convert_fields(fields, _Info)
        case "STREAM.PURGE":
            purge = convert_fields(fields, _Purge)
            result = js.purge(purge.filter, purge.seq, purge.keep)
        case "STREAM.MSG.GET":
            result = js.get_message(read_get_request(body))
        case "STREAM.MSG.DELETE":
            result = js.delete_message(convert_fields(fields, _Delete).seq)
        case "CONSUMER.CREATE" | "CONSUMER.DURABLE.CREATE":
            result = _add_consumer(js, words, names, fields)
        case "CONSUMER.INFO" | "CONSUMER.DELETE" | "CONSUMER.NAMES" | "CONSUMER.LIST" if not fields:
            result = js.consumer_info(names[-1]) if names[1:] else None
        case "CONSUMER.PAUSE":
            result = js.pause_consumer(names[-1], convert_fields(fields, _Pause).pause_until)
        case "CONSUMER.RESET":
            result = (
                CONSUMER_NOT_FOUND if consumer is None else consumer.check_reset(convert_fields(fields, _Reset).seq)
            )
        case _:
            raise UnmodelledError("a request that the reference lacks")
    return isinstance(result, ApiError)


def _wrap_model(replay: Replay, now: Nanos) -> JetStream:
    js = JetStream(now=now)
    js.stream, js.queues = replay.stream, {name: PullQueue(each) for name, each in replay.consumers.items()}
    return js


def _add_consumer(js: JetStream, words: str, names: list[str], fields: dict[str, Any]) -> ApiError | None:
    config = fields.get("config")
    if not isinstance(config, dict):
        raise UnmodelledError("a request without settings")
    durable, given, name = config.pop("durable_name", ""), config.pop("name", ""), "".join(names[1:2])
    asked = convert_fields(fields | {"config": config | {"durable": bool(durable)}}, _Create)
    has_other_filter = names[2:] and ".".join(names[2:]) != asked.config.filter_subject
    has_other_name = durable not in ("", name) or given not in ("", name) or ("DURABLE" in words and not durable)
    if has_other_name or has_other_filter or asked.stream_name != names[0] or not is_name(name or "ephemeral"):
        raise UnmodelledError("a subject that contradicts the request")
    if len(name.encode()) > NAME_MAX or ("priority_timeout" in config and asked.config.priority_policy == "none"):
        raise UnmodelledError("a name or a setting that the reference does not check")
    if name in js.queues and (asked.action == "create" or asked.config.deliver_subject):
        raise UnmodelledError("a conflict with metadata or with a subscriber, which the model lacks")
    replicas = 0 if 0 < asked.config.num_replicas <= js.stream.config.num_replicas else asked.config.num_replicas
    if asked.config.num_replicas and js.stream.config.retention != "limits":
        raise UnmodelledError("a replica count that must equal the stream's")
    groups = asked.config.priority_groups or ()
    return js.add_consumer(name, replace(asked.config, num_replicas=replicas, priority_groups=groups), asked.action)


def is_metadata_request_refused(engine: Engine, streams: AccountStreams, words: str, name: str, body: bytes) -> bool:
    """Return whether the reference refuses to create, update or delete a stream, given the server's other streams."""
    server, fields, known = Server(), read_fields(body), streams.configs.get(name)
    for each in streams.configs.values():
        js = server.streams[each.name] = JetStream()
        js.stream = Stream(replace(convert_stream_config(each), num_replicas=1))
    if words == "STREAM.DELETE":
        return bool(fields) or server.delete_stream(name) is not None
    config = convert_fields(fields, StreamConfig)
    if fields.get("name") != name or (known is not None and _differs_beyond_reference(known, config, words)):
        raise UnmodelledError("a name or a setting that the reference cannot compare")
    can_replicate = config.persist_mode == "default" and not engine.cluster_view.is_standalone
    if can_replicate and 1 < config.num_replicas <= _REPLICAS_MAX:  # The reference is a standalone server.
        config = replace(config, num_replicas=1)
    return isinstance((server.add_stream if words == "STREAM.CREATE" else server.update_stream)(config), ApiError)


def _differs_beyond_reference(known: core.StreamConfig, asked: StreamConfig, words: str) -> bool:
    """Return whether a request for an existing stream can fail because of something that the reference lacks."""
    origins = [each for each in (known.mirror, *known.sources) if each is not None]
    if any(each.external or each.consumer for each in origins):
        return True
    if words == "STREAM.UPDATE":  # Only the stream's leader knows which consumers exceed the limits.
        return asked.consumer_limits != StreamConfig().consumer_limits
    has_metadata = any(not key.startswith("_nats.") for key in known.metadata)
    return has_metadata or known.placement is not None or known.num_replicas != (asked.num_replicas or 1)
