"""What a backup of a stream holds: its state, its consumers, its messages (STR-SNAP-005).

Written piece by piece, in the order of sequences, so that a large stream never is in memory twice.  What is removed
while a backup is under way is missing in it, and what is stored meanwhile too.
"""

from __future__ import annotations

from typing import Final, final

from refjs.api_json.answers import state_json
from refjs.api_json.backup import ConsumerBackup, consumer_json, read_consumer, read_last_seq
from refjs.consumer import config as rules
from refjs.consumer.consumer import Consumer, Start
from refjs.consumer.snapshot import write_consumer
from refjs.errors.table import ApiError
from refjs.replica.entries import RestorePart
from refjs.replica.replica import Replica
from refjs.storage import archive, s2
from refjs.storage.archive import ArchiveReader, ArchiveRecord
from refjs.storage.codec import CorruptData, Writer
from refjs.storage.s2 import S2Reader
from refjs.stream.sequence_limits import COPIED_TOO_FAR, LAST_COPIED
from refjs.stream.store import MessageStore
from refjs.types.config import NOT_IN_NAME, StreamConfig
from refjs.types.message import LostMessage, StoredMessage
from refjs.types.profile import Profile
from refjs.types.records import StreamState
from refjs.types.units import Nanos, Seq

_STATE: Final = b"state.json"
_NOT_IN_SUBJECT: Final = b" \t\r\n"
"""What would end a subject on the wire; an empty token may be there, for transforms make some (STR-TRF-006)."""
_CONSUMERS: Final = b"consumers/"
_PIECE: Final = 1 << 18
_PART: Final = 1 << 20
"""How many bytes of messages an entry of the log takes, or one message more."""


@final
class BackupWriter:
    """The bytes of one backup; ``state`` is that of the stream as it is now."""

    def __init__(self, replica: Replica, state: StreamState, now: Nanos, *, consumers: bool) -> None:
        self._store = replica.stream.store
        self._next: Seq = state.first_seq
        self._last: Seq = state.last_seq
        self._ended = False
        kept = [each for each in replica.consumers.values() if consumers and not each.config.direct]
        state.consumer_count = len(kept)
        head = [archive.MAGIC, _text_record(_STATE, now, state_json(state))]
        head += [_text_record(_CONSUMERS + each.name.encode(), now, _consumer_json(replica, each)) for each in kept]
        self._pending = head
        self._marked = False
        self.piece = _PIECE
        """How many bytes are read at a time, or one message more."""
        self.losses: list[LostMessage] = []
        """What the disk has lost, and the backup therefore does not have."""

    def read(self) -> bytes:
        """Return the next piece; nothing behind the last one."""
        if self._ended:
            return b""
        pieces, size = self._pending, 0
        self._pending = []
        while size < self.piece:
            message = self._store.next_from(self._next)
            if message is None or message.seq > self._last:
                pieces.append(archive.END)
                self._ended = True
                break
            self._next = message.seq + 1
            loss = message.find_loss()
            if loss is not None:
                self.losses.append(loss)
                continue
            pieces.append(
                archive.write_record(message.subject, message.ts, message.seq, message.header_size, message.body)
            )
            size += len(pieces[-1])
        return self._framed(b"".join(pieces))

    def _framed(self, data: bytes) -> bytes:
        mark = b"" if self._marked else s2.MARK
        self._marked = True
        blocks = [s2.block(data[at : at + s2.BLOCK_MAX]) for at in range(0, len(data), s2.BLOCK_MAX)]
        return mark + b"".join(blocks)


def _text_record(name: bytes, now: Nanos, text: str) -> bytes:
    return archive.write_record(name, now, 0, 0, text.encode())


def _consumer_json(replica: Replica, consumer: Consumer) -> str:
    backup = ConsumerBackup(consumer.config, consumer.delivered, consumer.ack_floor)
    for seq, pending in consumer.pending.items():
        message = replica.stream.store.get(seq)
        backup.pending.append((seq, pending.consumer_seq, consumer.created if message is None else message.ts))
    backup.redelivered = {seq: count - 1 for seq, count in consumer.deliveries.items() if seq in consumer.pending}
    for seq in consumer.exhausted:
        backup.redelivered[seq] = consumer.deliveries.get(seq, 1)
    return consumer_json(backup)


@final
class BackupReader:
    """Reads a backup that comes in pieces; ``fault`` says what is wrong with it, in nats-server's words."""

    def __init__(self, config: StreamConfig, profile: Profile) -> None:
        self.fault = ""
        self.bytes = 0
        """How much its messages take."""
        self._config = config
        self._profile = profile
        self._frames = S2Reader()
        self._archive = ArchiveReader()
        self._last_seq = -1
        self._last_taken: Seq = 0
        self._consumers: list[tuple[str, ConsumerBackup]] = []
        self._messages: list[StoredMessage] = []
        self._size = 0
        """How large the bodies of the messages are that were not taken yet."""

    def feed(self, data: bytes) -> None:
        """Take the next piece; nothing is done behind a fault, or behind the end."""
        if self.fault or self._archive.ended:
            return
        try:
            for record in self._archive.feed(self._frames.feed(data)):
                self._take(record)
        except CorruptData as error:
            self.fault = str(error)

    def end(self) -> None:
        """Note a fault where the backup is not complete."""
        try:
            if not self.fault and not self._archive.ended:
                self._frames.end()
                self._archive.end()
        except CorruptData as error:
            self.fault = str(error)

    def _take(self, record: ArchiveRecord) -> None:
        if self._last_seq < 0:
            seq = read_last_seq(record.data) if record.name == _STATE else "expected state.json first"
            if isinstance(seq, str):
                raise CorruptData(seq)
            _check_reach(seq)
            self._last_seq = seq
        elif record.seq:
            self._take_message(record)
        else:
            self._take_consumer(record)

    def _take_message(self, record: ArchiveRecord) -> None:
        if record.seq <= self._last_taken:
            raise CorruptData(f"message sequence {record.seq} out of order")
        _check_reach(record.seq)
        if not record.name or any(byte in record.name for byte in _NOT_IN_SUBJECT):
            raise CorruptData(f"message sequence {record.seq} has an invalid subject")
        body = record.headers + record.data
        self._last_taken = record.seq
        self._last_seq = max(self._last_seq, record.seq)
        self._messages.append(StoredMessage(record.seq, record.ts, record.name, len(record.headers), body))
        self.bytes += len(record.name) + len(body)
        self._size += len(body)

    def _take_consumer(self, record: ArchiveRecord) -> None:
        if not record.name.startswith(_CONSUMERS):
            raise CorruptData("expected message sequence")
        name = record.name[len(_CONSUMERS) :].decode(errors="replace")
        if not name or any(char in name for char in NOT_IN_NAME):
            raise CorruptData("invalid consumer name")
        backup = read_consumer(record.data)
        if isinstance(backup, str):
            raise CorruptData(f"consumer {name}: {backup}")
        for position in (backup.delivered, backup.ack_floor):
            _check_reach(max(position.consumer_seq, position.stream_seq))
        _check_reach(max(backup.redelivered.values(), default=0))
        if not rules.may_have_replicas(backup.config, self._config):  # the stream was scaled, or is restored to others
            backup.config.num_replicas = 0
        config = rules.with_defaults(backup.config, self._config, self._profile, pedantic=False)
        refused = config if isinstance(config, ApiError) else rules.check(config, self._config)
        if refused is not None:
            raise CorruptData(f"consumer {name}: {refused.text}")
        assert not isinstance(config, ApiError), "that was refused"
        backup.config = config
        self._consumers.append((name, backup))

    def take_part(self, now: Nanos) -> RestorePart | None:
        """Return, once, messages for the new stream, as soon as there are enough for an entry of its log."""
        if self._size < _PART:
            return None
        messages, self._messages, self._size = self._messages, [], 0
        return RestorePart(messages, messages[-1].seq, [], now, more=True)

    def last_part(self, store: MessageStore, now: Nanos) -> RestorePart:
        """Return what is left, and the consumers of the stream that has all before in its ``store``."""
        stored = {message.seq for message in self._messages}
        consumers = [_encoded(name, backup, store, stored, now) for name, backup in self._consumers]
        return RestorePart(self._messages, self._last_seq, consumers, now, more=False)


def _check_reach(seq: Seq) -> None:
    if seq > LAST_COPIED:
        raise CorruptData(COPIED_TOO_FAR)


def _encoded(name: str, backup: ConsumerBackup, store: MessageStore, more: set[Seq], now: Nanos) -> bytes:
    """Return the consumer of a backup; what waits in it for an ack, and is stored nowhere, does not wait any more."""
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
    return writer.done()
