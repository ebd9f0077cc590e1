"""The contents of a stream backup: the stream's state, consumers and messages (STR-SNAP-005).

A backup is written incrementally in sequence order, so a large stream is never duplicated in memory. A backup omits
messages that are removed before the writer reaches them, and messages that are stored after the backup starts.
"""

from __future__ import annotations

from collections import deque
from typing import Final, final

from refjs.core.api_json.answers import stream_state_json
from refjs.core.api_json.backup import (
    ConsumerBackup,
    consumer_backup_json,
    decode_consumer_backup,
    last_seq_from_state_json,
)
from refjs.core.consumer import config as rules
from refjs.core.consumer.consumer import Consumer, Start
from refjs.core.consumer.snapshot import write_consumer
from refjs.core.errors.table import ApiError
from refjs.core.replica.entries import RestorePart
from refjs.core.replica.replica import Replica
from refjs.core.storage import archive, s2
from refjs.core.storage.archive import ArchiveReader, ArchiveRecord
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.storage.codec import CorruptData, Writer
from refjs.core.storage.s2 import S2Reader
from refjs.core.stream.lost_totals import describe_lost_total
from refjs.core.stream.sequence_limits import COPIED_TOO_FAR, LAST_COPIED
from refjs.core.stream.store import MessageStore
from refjs.core.subject.grammar import ANY_REST
from refjs.core.types.config import NOT_IN_NAME, StreamConfig
from refjs.core.types.internal_sizes import DEFAULT_SIZES, Sizes
from refjs.core.types.message import LostMessage, StoredMessage
from refjs.core.types.profile import Profile
from refjs.core.types.records import StreamState
from refjs.core.types.steps import Steps, finish
from refjs.core.types.units import Nanos, Seq

_STATE: Final = b"state.json"
_NOT_IN_SUBJECT: Final = b" \t\r\n"
"""The bytes that terminate a subject on the wire and are therefore invalid in a restored subject.

Empty subject tokens are allowed, because subject transforms can produce them (STR-TRF-006).
"""
_CONSUMERS: Final = b"consumers/"
_PIECE: Final = 1 << 18


@final
class BackupWriter:
    """Generates the bytes of one backup, given the current ``state`` of the stream."""

    def __init__(self, replica: Replica, state: StreamState, now: Nanos, *, consumers: bool) -> None:
        self._stream = replica.stream
        self._store = replica.stream.store
        self._next: Seq = state.first_seq
        self._last: Seq = state.last_seq
        self._ended = False
        kept = [each for each in replica.consumers.values() if consumers and not each.config.direct]
        state.consumer_count = len(kept)
        self._pending = deque(
            [archive.MAGIC, archive.encode_record(_STATE, now, 0, 0, stream_state_json(state).encode())]
        )
        self.consumer_steps = self._encode_consumers(replica, kept, now)
        """The encoding of the consumers, which must be finished before the replica changes."""
        self._marked = False
        self.piece = _PIECE
        """The approximate number of bytes that each call to ``encode_next_chunk`` returns.

        The result can be larger by one message.
        """
        self.losses: list[LostMessage] = []
        """The messages that were omitted from the backup because they could not be read from disk."""
        self._lost_total: ApiError | None = None
        self.read_error: UnreadableMessage | None = None
        """The failed read at which the last piece ended early. The next piece continues at the same message."""

    def _encode_consumers(self, replica: Replica, consumers: list[Consumer], now: Nanos) -> Steps[None]:
        for each in consumers:
            pieces = yield from _encode_consumer_backup_json(replica, each)
            size = sum(map(len, pieces))
            self._pending += [archive.encode_record_head(_CONSUMERS + each.name.encode(), now, 0, 0, size), *pieces]
            yield 2

    def encode_next_chunk(self) -> bytes:
        """Return the next piece of the backup, or empty bytes after the last piece."""
        if self._ended:
            return b""
        finish(self.consumer_steps)
        pieces, size, self.read_error = list[bytes](), 0, None
        while self._pending and size < self.piece:
            pieces.append(self._pending.popleft())
            size += len(pieces[-1])
        while size < self.piece:
            try:
                message = self._store.first_at_or_after(self._next)
                if message is None or message.seq > self._last:
                    pieces.append(archive.END)
                    self._ended = True
                    break
                loss = message.find_loss()
            except UnreadableMessage as error:
                self.read_error = error
                break
            self._next = message.seq + 1
            if loss is not None:
                self.losses.append(loss)
                if self._stream.is_latest_total(message):
                    self._lost_total = describe_lost_total(message.seq, message.subject)
                continue
            pieces.append(
                archive.encode_record(message.subject, message.ts, message.seq, message.header_size, message.body)
            )
            size += len(pieces[-1])
        return self._encode_s2_blocks(b"".join(pieces))

    def check_totals(self) -> ApiError | None:
        """Return an error if a counter would continue from an older total after a restore (STR-CTR-006)."""
        return self._lost_total or self._stream.lost_totals.check_latest(ANY_REST)

    def _encode_s2_blocks(self, data: bytes) -> bytes:
        mark = b"" if self._marked else s2.MARK
        self._marked = True
        blocks = [
            s2.encode_uncompressed_frame(data[at : at + s2.BLOCK_MAX]) for at in range(0, len(data), s2.BLOCK_MAX)
        ]
        return mark + b"".join(blocks)


def _encode_consumer_backup_json(replica: Replica, consumer: Consumer) -> Steps[list[bytes]]:
    backup = ConsumerBackup(consumer.config, consumer.delivered, consumer.ack_floor)
    for seq, pending in consumer.pending.items():
        message = replica.stream.store.get(seq)
        backup.pending.append((seq, pending.consumer_seq, consumer.created if message is None else message.ts))
        if seq in consumer.deliveries:
            backup.redelivered[seq] = consumer.deliveries[seq] - 1
        yield 1
    for seq in consumer.exhausted:
        backup.redelivered[seq] = consumer.deliveries.get(seq, 1)
        yield 1
    return (yield from consumer_backup_json(backup, replica.sizes))


@final
class BackupReader:
    """An incremental parser for a stream backup.

    If the backup is invalid, ``fault`` holds an error message in nats-server's wording.
    """

    def __init__(self, config: StreamConfig, profile: Profile, sizes: Sizes = DEFAULT_SIZES) -> None:
        self.fault = ""
        self.bytes = 0
        """The total size in bytes of the messages that have been parsed so far."""
        self._config = config
        self._profile = profile
        self._entry_size = sizes.write_bytes
        """The approximate number of message bytes in one log entry. A log entry can be larger."""
        self._frames = S2Reader()
        self._archive = ArchiveReader()
        self._last_seq = -1
        self._last_taken: Seq = 0
        self._consumers: list[tuple[str, ConsumerBackup]] = []
        self._messages: list[StoredMessage] = []
        self._size = 0
        """The total body size of the parsed messages that ``take_entry_if_full`` has not returned yet."""

    def parse_chunk(self, data: bytes) -> None:
        """Parse the next piece of the backup, ignoring any data after an error or after the end marker."""
        if self.fault or self._archive.ended:
            return
        try:
            for record in self._archive.feed(self._frames.feed(data)):
                self._read_record(record)
        except CorruptData as error:
            self.fault = str(error)

    def end(self) -> None:
        """Record an error if the backup is truncated."""
        try:
            if not self.fault and not self._archive.ended:
                self._frames.end()
                self._archive.end()
        except CorruptData as error:
            self.fault = str(error)

    def _read_record(self, record: ArchiveRecord) -> None:
        if self._last_seq < 0:
            seq = last_seq_from_state_json(record.data) if record.name == _STATE else "expected state.json first"
            if isinstance(seq, str):
                raise CorruptData(seq)
            _check_seq_limit(seq)
            self._last_seq = seq
        elif record.seq:
            self._read_message(record)
        else:
            self._read_consumer(record)

    def _read_message(self, record: ArchiveRecord) -> None:
        if record.seq <= self._last_taken:
            raise CorruptData(f"message sequence {record.seq} out of order")
        _check_seq_limit(record.seq)
        if not record.name or any(byte in record.name for byte in _NOT_IN_SUBJECT):
            raise CorruptData(f"message sequence {record.seq} has an invalid subject")
        body = record.headers + record.data
        self._last_taken = record.seq
        self._last_seq = max(self._last_seq, record.seq)
        self._messages.append(StoredMessage(record.seq, record.ts, record.name, len(record.headers), body))
        self.bytes += len(record.name) + len(body)
        self._size += len(body)

    def _read_consumer(self, record: ArchiveRecord) -> None:
        if not record.name.startswith(_CONSUMERS):
            raise CorruptData("expected message sequence")
        name = record.name[len(_CONSUMERS) :].decode(errors="replace")
        if not name or any(char in name for char in NOT_IN_NAME):
            raise CorruptData("invalid consumer name")
        backup = decode_consumer_backup(record.data)
        if isinstance(backup, str):
            raise CorruptData(f"consumer {name}: {backup}")
        for position in (backup.delivered, backup.ack_floor):
            _check_seq_limit(max(position.consumer_seq, position.stream_seq))
        _check_seq_limit(max(backup.redelivered.values(), default=0))
        # The consumer's replica count may not suit the stream if the stream was scaled or is being restored with a
        # different replica count. In that case, the consumer inherits the stream's replica count.
        if not rules.has_valid_replica_count(backup.config, self._config):
            backup.config.num_replicas = 0
        config = rules.with_defaults(backup.config, self._config, self._profile, pedantic=False)
        refused = config if isinstance(config, ApiError) else rules.check(config, self._config, self._profile)
        if refused is not None:
            raise CorruptData(f"consumer {name}: {refused.text}")
        assert not isinstance(config, ApiError), "an invalid consumer configuration must have raised CorruptData"
        backup.config = config
        self._consumers.append((name, backup))

    def take_entry_if_full(self, now: Nanos) -> RestorePart | None:
        """Remove and return the parsed messages if there are enough for one log entry, and otherwise return None."""
        if self._size < self._entry_size:
            return None
        messages, self._messages, self._size = self._messages, [], 0
        return RestorePart(messages, messages[-1].seq, [], now, more=True)

    def build_final_restore_entry(self, store: MessageStore, now: Nanos) -> RestorePart:
        """Return the final log entry of a restore, which holds the remaining messages and all consumers.

        ``store`` must already contain the messages from all earlier log entries of the restore.
        """
        stored = {message.seq for message in self._messages}
        latest = dict(self._consumers).items()  # A replica would count a repeated name twice.
        consumers = [_encode_restored_consumer(name, backup, store, stored, now) for name, backup in latest]
        return RestorePart(self._messages, self._last_seq, consumers, now, more=False)


def _check_seq_limit(seq: Seq) -> None:
    if seq > LAST_COPIED:
        raise CorruptData(COPIED_TOO_FAR)


def _encode_restored_consumer(
    name: str, backup: ConsumerBackup, store: MessageStore, more: set[Seq], now: Nanos
) -> bytes:
    """Serialize a consumer from a backup, dropping pending acks for messages that are not in the restored stream."""
    consumer = Consumer(name, backup.config, now, Start(backup.delivered.stream_seq + 1, 0, []))
    consumer.delivered = backup.delivered
    floor = backup.ack_floor
    floor.consumer_seq = min(floor.consumer_seq, consumer.delivered.consumer_seq)
    for seq, first, since in backup.pending:
        if (seq in more or seq in store) and floor.stream_seq < seq < consumer.next_seq:
            again = backup.redelivered.get(seq, 0)
            consumer.pending.add(seq, first, since + consumer.ack_wait(again + 1))
            if again:
                consumer.deliveries[seq] = again + 1
    for seq, count in backup.redelivered.items():
        if (seq in more or seq in store) and seq not in consumer.pending:
            consumer.exhausted[seq] = None
            consumer.deliveries[seq] = count
    consumer.ack_floor = floor
    writer = Writer()
    write_consumer(writer, consumer)
    return writer.to_bytes()
