"""JSON for stream backups: snapshot and restore requests, and the consumer records in a backup (STR-SNAP, STR-RST)."""

from dataclasses import field
from typing import Final, final

from refjs.core.api_json.config_json import consumer_config_json
from refjs.core.api_json.consumer_requests import CONSUMER_CONFIG, read_consumer_config
from refjs.core.api_json.fields import (
    FLAG,
    INT,
    INT64,
    TEXT,
    TIME,
    UINT64,
    Kind,
    Record,
    Struct,
    Value,
    decode_leniently,
    decode_request_body,
    is_empty_request,
)
from refjs.core.api_json.stream_config_request import STREAM_CONFIG, stream_config_of
from refjs.core.errors.table import BAD_REQUEST, ApiError
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.config import ConsumerConfig, StreamConfig
from refjs.core.types.digits import parse_u64_text
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.json_syntax import Json
from refjs.core.types.records import SequenceInfo
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.steps import Steps, sort_in_steps, split_into_chunks
from refjs.core.types.units import Nanos, Seq


@final
class _Counts(Kind):
    """A JSON object with unsigned integer values, which are decoded to decimal strings."""

    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        del old
        if node.kind == "null":
            return None
        if node.kind != "object":
            raise self.type_mismatch_error(node, path)
        counts: dict[str, str] = {}
        for key, item in zip(node.keys, node.items, strict=True):
            counts[key] = str(UINT64.decode_value(item, f"{path}.{key}", 0))
        return counts


@final
class _ByName(Kind):
    """A JSON object whose values are structs.

    The JSON object is decoded to a list of records, and each record stores its JSON key in the field ``key``.
    """

    def __init__(self, element: Struct) -> None:
        super().__init__(f"map[uint64]*{element.go_type}")
        self.element = element

    def decode_value(self, node: Json, path: str, old: Value) -> Value:
        del old
        if node.kind == "null":
            return None
        if node.kind != "object":
            raise self.type_mismatch_error(node, path)
        records: list[Record] = []
        for key, item in zip(node.keys, node.items, strict=True):
            record = self.element.decode_value(item, f"{path}.{key}", None)
            if isinstance(record, Record):
                record.values["key"] = key
                records.append(record)
        return records


_COUNTS: Final = _Counts("map[string]uint64")
SNAPSHOT: Final = Struct(
    "server.JSApiStreamSnapshotRequest",
    {"deliver_subject": TEXT, "no_consumers": FLAG, "chunk_size": INT, "window_size": INT, "jsck": FLAG},
)
_STATE: Final = Struct(
    "server.StreamState",
    {
        "messages": UINT64,
        "bytes": UINT64,
        "first_seq": UINT64,
        "first_ts": TIME,
        "last_seq": UINT64,
        "last_ts": TIME,
        "num_subjects": INT,
        "subjects": _COUNTS,
        "num_deleted": INT,
        "consumer_count": INT,
    },
)
_CONFIG: Final = Struct(
    "server.StreamConfig", {name: kind for name, kind in STREAM_CONFIG.fields.items() if name != "pedantic"}
)
_RESTORE: Final = Struct("server.JSApiStreamRestoreRequest", {"config": _CONFIG, "state": _STATE})
_SEQUENCE_FIELDS: Final = Struct("server.SequencePair", {"consumer_seq": UINT64, "stream_seq": UINT64})
_PENDING: Final = Struct("server.Pending", {"Sequence": UINT64, "Timestamp": INT64})
_CONSUMER: Final = Struct(
    "server.ConsumerBackup",
    {
        "config": CONSUMER_CONFIG,
        "state": Struct(
            "server.ConsumerState",
            {
                "delivered": _SEQUENCE_FIELDS,
                "ack_floor": _SEQUENCE_FIELDS,
                "pending": _ByName(_PENDING),
                "redelivered": _COUNTS,
            },
        ),
    },
)
_STREAM_FILE: Final = Struct("server.FileStreamInfo", {"name": TEXT})
# Without a field of its own, the store's ``Name`` would be read as the configuration's ``name``.
_CONSUMER_FILE: Final = Struct("server.FileConsumerInfo", {**CONSUMER_CONFIG.fields, "Name": TEXT})


@final
@dataclass(slots=True)
class SnapshotRequest:
    """A STREAM.SNAPSHOT request; a chunk or window size of 0 selects the server's default (STR-SNAP-002)."""

    deliver_subject: str
    no_consumers: bool
    chunk_size: int
    window_size: int


@final
@dataclass(slots=True)
class ConsumerBackup:
    """A consumer's configuration and delivery state, as stored in a backup."""

    config: ConsumerConfig
    delivered: SequenceInfo
    ack_floor: SequenceInfo
    pending: list[tuple[Seq, Seq, Nanos]] = field(default_factory=list)
    """The unacknowledged messages, as (stream sequence, consumer sequence of the first delivery, timestamp)."""
    redelivered: dict[Seq, int] = field(default_factory=dict)
    """The number of redeliveries of each message, by stream sequence."""


def decode_snapshot_request(body: bytes, profile: ReleaseBehaviour) -> SnapshotRequest | ApiError:
    """Decode the body of a STREAM.SNAPSHOT request."""
    record = decode_request_body(body, SNAPSHOT, profile)
    if isinstance(record, ApiError):
        return record
    return SnapshotRequest(
        record.get_string("deliver_subject"),
        record.get_bool("no_consumers"),
        record.get_integer("chunk_size"),
        record.get_integer("window_size"),
    )


def decode_restore_request(body: bytes, profile: ReleaseBehaviour) -> StreamConfig | ApiError:
    """Decode the stream configuration from a STREAM.RESTORE request.

    The stream state in the request is ignored, because the restore uses the state that is stored in the backup.
    """
    if is_empty_request(body):
        return BAD_REQUEST
    record = decode_request_body(body, _RESTORE, profile)
    return record if isinstance(record, ApiError) else stream_config_of(record.get_record("config") or Record())


def last_seq_from_state_json(text: bytes) -> Seq | str:
    """Return the last sequence from a JSON stream state, or an error message if the JSON is invalid."""
    record = decode_leniently(text, _STATE)
    if isinstance(record, str):
        return record
    return max(record.get_integer("last_seq"), record.get_integer("first_seq") - 1, 0)


def decode_consumer_backup(text: bytes) -> ConsumerBackup | str:
    """Decode a consumer record from a backup, or return an error message if the record is invalid."""
    record = decode_leniently(text, _CONSUMER)
    if isinstance(record, str):
        return record
    config = read_consumer_config(record.get_record("config") or Record())
    state = record.get_record("state") or Record()
    backup = ConsumerBackup(
        config, _read_sequence_info(state.get_record("delivered")), _read_sequence_info(state.get_record("ack_floor"))
    )
    for each in state.get_records("pending"):
        key = each.get_string("key")
        seq = parse_u64_text(key)
        if seq is None:
            return f"invalid sequence {key}"
        backup.pending.append((seq, each.get_integer("Sequence"), each.get_integer("Timestamp")))
    backup.pending.sort()
    for key, count in state.get_string_map("redelivered").items():
        seq = parse_u64_text(key)
        if seq is not None:
            backup.redelivered[seq] = int(count)
    return backup


def decode_stream_file_name(text: bytes) -> str | None:
    """Return the name in a stream's ``meta.inf``, or None if the file is invalid (STR-SNAP-006)."""
    record = decode_leniently(text, _STREAM_FILE)
    return None if isinstance(record, str) else record.get_string("name")


def decode_consumer_file(text: bytes) -> ConsumerBackup | str:
    """Decode a consumer's ``meta.inf`` to a backup without a state, or return an error message (STR-SNAP-006)."""
    record = decode_leniently(text, _CONSUMER_FILE)
    if isinstance(record, str):
        return record
    return ConsumerBackup(read_consumer_config(record), SequenceInfo(), SequenceInfo())


def _read_sequence_info(record: Record | None) -> SequenceInfo:
    return (
        SequenceInfo()
        if record is None
        else SequenceInfo(record.get_integer("consumer_seq"), record.get_integer("stream_seq"))
    )


def consumer_backup_json(backup: ConsumerBackup, sizes: Sizes) -> Steps[list[bytes]]:
    """Encode a consumer as a JSON record for a backup. The result is in pieces, because it can be large."""
    config, delivered = consumer_config_json(backup.config, None), _sequence_pair_json(backup.delivered)
    head = f'{{"config":{config},"state":{{"delivered":{delivered},"ack_floor":{_sequence_pair_json(backup.ack_floor)}'
    pending = (f'"{seq}":{{"Sequence":{first},"Timestamp":{since}}}' for seq, first, since in backup.pending)
    redelivered = yield from sort_in_steps(list(backup.redelivered), sizes)
    counts = (f'"{seq}":{backup.redelivered[seq]}' for seq in redelivered)
    pieces = [head.encode()]
    for name, members in ((b"pending", pending), (b"redelivered", counts)):
        opening = b',"%b":{' % name
        for chunk in split_into_chunks(members, sizes.chunk):
            pieces.append(opening + ",".join(chunk).encode())
            opening = b","
            yield 4
        if opening == b",":
            pieces.append(b"}")
    return [*pieces, b"}}"]


def _sequence_pair_json(sequences: SequenceInfo) -> str:
    return f'{{"consumer_seq":{sequences.consumer_seq},"stream_seq":{sequences.stream_seq}}}'
