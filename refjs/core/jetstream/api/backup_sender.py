"""Delivery of a stream backup to a client, in chunks that are paced by the client's acks (STR-SNAP-002)."""

from typing import Final, final

from refjs.core.account.subscription import Subscription
from refjs.core.api_json.backup import SnapshotRequest
from refjs.core.engine.engine import Engine, Worker
from refjs.core.engine.timers import Timer
from refjs.core.jetstream.api.read_retries import RETRY_INTERVAL
from refjs.core.jetstream.backups.backup_writer import BackupWriter
from refjs.core.jetstream.consumers.advisories import Advisories
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.storage.s2 import NO_COMPRESSION
from refjs.core.types.log_line import Level
from refjs.core.types.message import Message
from refjs.core.types.sizes import format_size
from refjs.core.types.steps import Steps
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import SECOND, Nanos, Subject
from refjs.core.wire import headers

_CHUNK: Final = 128 << 10
_CHUNK_MIN: Final = 1 << 10
_CHUNK_MAX: Final = 1 << 20
_WINDOW: Final = 8 << 20
_WINDOW_MAX: Final = 32 << 20
_PARTS_PER_TURN: Final = 128
"""Encoding a byte of a backup costs this many times as much as delivering it."""
_INTEREST_WAIT: Final[Nanos] = 2 * SECOND
_FLOW_WAIT: Final[Nanos] = 5 * SECOND
_ID_SIZE: Final = 22


@final
class BackupSender(Worker):
    """The transfer of one backup to a client. The sender removes its subscription and timer when the transfer ends."""

    def __init__(self, engine: Engine, host: StreamHost, request: SnapshotRequest, client: str) -> None:
        self._engine = engine
        self._account = host.account
        self._pause = host.pause
        self._lose = host.remove_unreadable_message
        self._advisories: Advisories = host.advisories
        self._label = f"'{host.account.name} > {host.name}'"
        self._client = client
        self._started = engine.now
        self._host = host
        self._store = host.replica.stream.store
        self._size = self._store.bytes
        self._target: Subject = request.deliver_subject.encode()
        self._chunk = min(max(request.chunk_size, _CHUNK_MIN), _CHUNK_MAX) if request.chunk_size > 0 else _CHUNK
        window = min(request.window_size, _WINDOW_MAX) if request.window_size > 0 else _WINDOW
        self._slots = max(window // self._chunk, 1)
        self._sent = 0
        self._per_turn = max(engine.turn.limits.size // _PARTS_PER_TURN, 1)
        self._content = BackupWriter(
            host.replica,
            host.replica.stream.state(),
            engine.now,
            engine.block_codec or NO_COMPRESSION,
            consumers=not request.no_consumers,
        )
        self._content.piece = min(self._content.piece, self._per_turn)
        self._buffer = bytearray()
        self._read_all = False
        self._begun = False
        self._timer = Timer(self._send_more_or_time_out)
        self._prefix = b"$JS.SNAPSHOT.ACK.%b.%b.%d." % (host.name.encode(), engine.rng.token(_ID_SIZE), self._chunk)
        self._acks = Subscription(self._prefix + b"*", sink=self._on_chunk_ack)

    def start_when_client_subscribes(self) -> Steps[None]:
        """Wait briefly for the client to subscribe to the backup's deliver subject, and then start sending the backup.

        The subscription must name the deliver subject exactly, without wildcards. Many clients subscribe to the deliver
        subject only after they receive the API response.
        """
        yield from self._content.consumer_steps
        self._engine.log(Level.INFO, f"Starting snapshot for stream {self._label}")
        self._account.subscribe(self._acks)
        self._engine.watch_interest(self._target, self)
        self._engine.timers.set(self._timer, self._engine.now + _INTEREST_WAIT)
        self._engine.wake(self)

    def work(self) -> None:
        """Start or continue the transfer, or abort it if the deliver subject no longer has a subscriber."""
        if self._timer.dropped:
            return
        if not self._begun:
            if self._account.route(self._target).has_exact_subscription(self._target, b""):
                self._begun = True
                self._send_chunks()
        elif not self._account.has_interest(self._target):
            self._end_with_status("408 No Interest")
        elif self._slots:
            self._send_chunks()

    def _on_chunk_ack(self, _message: Message) -> bool:
        self._slots += 1
        # Send chunks only once per event loop turn, even if several acks arrive in the same turn.
        self._engine.timers.set_for_next_turn(self._timer)
        return True

    def _send_more_or_time_out(self, _now: Nanos) -> None:
        """Abort the transfer if the client has stopped acknowledging chunks, and otherwise send more chunks."""
        self._begun = True
        if self._slots == 0:
            self._end_with_status("408 No Flow Response")
        else:
            self._send_chunks()

    def _send_chunks(self) -> None:
        if self._store.is_gone:
            self._end_with_status("500 stream deleted")
            return
        if self._store is not self._host.replica.stream.store:  # A failed read of the old one would blame the new one.
            self._end_with_status("500 the replica was replaced during the backup")
            return
        if self._pause.is_on:
            self._engine.timers.set_for_next_turn(self._timer)
            return
        left = self._per_turn
        while self._slots and left > 0:
            left -= self._read_backup_into_buffer()
            if (lost := self._content.check_totals()) is not None:
                self._end_with_status(f"500 {lost.text}")
                return
            if self._read_all and len(self._buffer) < self._chunk:
                self._send_final_chunk_and_close()
                return
            if len(self._buffer) < self._chunk:
                if self._content.read_error is not None:
                    break
                continue
            self._sent += 1
            self._slots -= 1
            left -= self._chunk
            self._send_message(self._prefix + b"%d" % self._sent, bytes(self._buffer[: self._chunk]))
            del self._buffer[: self._chunk]
        if self._slots and self._content.read_error is None:
            self._engine.timers.set_for_next_turn(self._timer)
        else:
            self._engine.timers.set(self._timer, self._engine.now + (RETRY_INTERVAL if self._slots else _FLOW_WAIT))

    def _read_backup_into_buffer(self) -> int:
        """Read one piece of the backup unless the buffer holds a full chunk, and return its size before compression."""
        if self._read_all or len(self._buffer) >= self._chunk:
            return 0
        before = self._content.encoded
        piece = self._content.encode_next_chunk()
        while self._content.losses:
            self._lose(self._content.losses.pop())
        self._buffer += piece
        if self._content.read_error is not None:
            self._engine.hooks.await_message(self._content.read_error)
        else:
            self._read_all = not piece
        return self._content.encoded - before

    def _send_final_chunk_and_close(self) -> None:
        """Send the final partial chunk, which needs no ack, followed by the end-of-backup message."""
        if self._buffer:
            self._send_message(b"", bytes(self._buffer))
        if self._sent:
            self._send_status(b"204")
        else:
            self._send_message(b"", b"")
        took = format_duration(self._engine.now - self._started)
        size = format_size(self._size)
        self._engine.log(Level.INFO, f"Completed snapshot of {size} for stream {self._label} in {took}")
        self._close_transfer("")

    def _end_with_status(self, status: str) -> None:
        self._send_status(status.encode())
        self._close_transfer(status.partition(" ")[2].lower())

    def _close_transfer(self, error: str) -> None:
        self._engine.timers.cancel_and_release(self._timer)
        self._engine.unwatch_interest(self._target, self)
        self._account.unsubscribe(self._acks)
        self._advisories.snapshot_complete(self._started, self._client, error)

    def _send_message(self, reply: Subject, body: bytes) -> None:
        self._engine.router.post(self._account, self._target, reply, 0, body)

    def _send_status(self, status: bytes) -> None:
        block = headers.build(status, [])
        self._engine.router.post(self._account, self._target, b"", len(block), block)
