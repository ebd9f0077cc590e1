"""Writes a stream backup: the stream's state, consumers and messages (STR-SNAP-005).

A backup is written incrementally in sequence order, so a large stream is never duplicated in memory. A backup omits
messages that are removed before the writer reaches them, and messages that are stored after the backup starts.
"""

from collections import deque
from typing import Final, final

from refjs.core.api_json.answers import stream_state_json
from refjs.core.api_json.backup import (
    ConsumerBackup,
    consumer_backup_json,
)
from refjs.core.consumer.consumer import Consumer
from refjs.core.errors.table import ApiError
from refjs.core.replica.replica import Replica
from refjs.core.storage import archive, s2
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.stream.lost_totals import describe_lost_total
from refjs.core.stream.runs import list_run, read_run_bodies
from refjs.core.subject.grammar import ANY_REST
from refjs.core.types.message import LostMessage, StoredMessage
from refjs.core.types.records import StreamState
from refjs.core.types.steps import Steps, finish
from refjs.core.types.units import Nanos, Seq

_RUN: Final = 256
_RUN_MIN: Final = 8


@final
class BackupWriter:
    """Generates the bytes of one backup, given the current ``state`` of the stream."""

    def __init__(
        self, replica: Replica, state: StreamState, now: Nanos, codec: s2.BlockCodec, *, consumers: bool
    ) -> None:
        self._codec = codec
        self._stream = replica.stream
        self._store = replica.stream.store
        self._next: Seq = state.first_seq
        self._last: Seq = state.last_seq
        self._ended = False
        self._run = _RUN
        """The number of sequences to list for the next run. Listing more than fit into a piece is a waste."""
        kept = [each for each in replica.consumers.values() if consumers and not each.config.direct]
        state.consumer_count = len(kept)
        self._pending = deque(
            [archive.MAGIC, archive.encode_record(archive.STATE, now, 0, 0, stream_state_json(state).encode())]
        )
        self.consumer_steps = self._encode_consumers(replica, kept, now)
        """The encoding of the consumers, which must be finished before the replica changes."""
        self._marked = False
        self.piece = self._store.sizes.count_bytes_per_step()
        """The approximate number of bytes that each call to ``encode_next_chunk`` encodes, before compression.

        A piece can be larger by one message.
        """
        self.encoded = 0
        """The number of bytes encoded so far, before compression."""
        self.losses: list[LostMessage] = []
        """The messages that were omitted from the backup because they could not be read from disk."""
        self._lost_total: ApiError | None = None
        self.read_error: UnreadableMessage | None = None
        """The failed read at which the last piece ended early. The next piece continues at the same message."""

    def _encode_consumers(self, replica: Replica, consumers: list[Consumer], now: Nanos) -> Steps[None]:
        for each in consumers:
            pieces = yield from _encode_consumer_backup_json(replica, each)
            size = sum(map(len, pieces))
            self._pending += [
                archive.encode_record_head(archive.CONSUMERS + each.name.encode(), now, 0, 0, size),
                *pieces,
            ]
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
            if run := self._read_run(self.piece - size):
                records = [archive.encode_record(m.subject, m.ts, m.seq, m.header_size, m.body) for m in run]
                pieces += records
                size += sum(map(len, records))
                self._next = run[-1].seq + 1
                continue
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

    def _read_run(self, room: int) -> list[StoredMessage]:
        """Return the next messages whose bodies fit into ``room`` bytes and can be read together, if there are any."""
        run = list_run(self._store, self._next, self._run)
        for count, message in enumerate(run):
            room -= message.size
            if room < 0 or message.seq >= self._last:  # The caller finds the end of the backup.
                del run[count:]
                break
        self._run = min(2 * (run[-1].seq + 1 - self._next), _RUN) if run else _RUN_MIN
        return read_run_bodies(self._store, run)

    def check_totals(self) -> ApiError | None:
        """Return an error if a counter would continue from an older total after a restore (STR-CTR-006)."""
        return self._lost_total or self._stream.lost_totals.check_latest(ANY_REST)

    def _encode_s2_blocks(self, data: bytes) -> bytes:
        mark = b"" if self._marked else s2.MARK
        self._marked = True
        self.encoded += len(data)
        return mark + self._codec.encode_frames(data)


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
