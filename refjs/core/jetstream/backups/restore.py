"""Receiving a backup from a client and restoring it as a new stream (STR-RST-002).

The client sends each chunk of the backup as a request. An empty request ends the upload, and the server then creates
the stream.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.api_json import answers
from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.account_quota import AccountQuota
from refjs.core.jetstream.backups.backup_reader import MESSAGE_OVERHEAD, BackupReader
from refjs.core.jetstream.consumers.advisories import Advisories
from refjs.core.jetstream.disk_space import has_disk_space
from refjs.core.replica.entries import GroupEntry, RestorePart
from refjs.core.storage.s2 import NO_COMPRESSION
from refjs.core.stream.entries import TrimPerSubject
from refjs.core.stream.sequence_limits import LAST_COPIED
from refjs.core.stream.store import MessageStore
from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.log_line import Level
from refjs.core.types.message import Message
from refjs.core.types.records import StreamInfo
from refjs.core.types.rng import Rng
from refjs.core.types.sizes import format_size
from refjs.core.types.time_text import format_duration
from refjs.core.types.units import SECOND, Nanos, Subject

_TIMEOUT: Final[Nanos] = 5 * SECOND
_OPEN_MAX: Final = 3
"""The number of parts that a cluster replicates while the client uploads the next one."""
_ID_SIZE: Final = 22
_KIND: Final = "stream_create_response"


def new_upload_subject(stream: str, rng: Rng) -> str:
    """Generate a unique subject on which the client uploads the chunks of a backup (STR-RST-001)."""
    return f"$JS.SNAPSHOT.RESTORE.{stream}.{rng.token(_ID_SIZE).decode()}"


type OnDone = Callable[[], None]
"""A completion callback, which may be called immediately or later."""


class RestoreTarget(ABC):
    """The stream that a restore writes to, which clients cannot see until the restore is complete (STR-RST-002)."""

    @abstractmethod
    def store(self) -> MessageStore:
        """Return the message store that holds the messages restored so far."""

    @abstractmethod
    def take(self, part: GroupEntry, kept: OnDone) -> None:
        """Store one entry of the restore, and call ``kept`` after the entry is safely stored."""

    @abstractmethod
    def check_can_create(self, fault: str) -> ApiError | None:
        """Return an error if the restored stream cannot be created.

        ``fault`` is the error message from parsing the backup, or an empty string if the backup is valid.
        """

    @abstractmethod
    def finish(self, last: list[GroupEntry], on_done: Callable[[ApiError | None], None]) -> None:
        """Store the last entries and create the stream, and then call ``on_done`` with None or an error."""

    @abstractmethod
    def discard_partial_stream(self, dropped: OnDone) -> None:
        """Discard the partially restored stream, and call ``dropped`` after all of its data is removed."""

    @abstractmethod
    def read_info(self, report: Callable[[StreamInfo], None]) -> None:
        """Report the info of the restored stream, once the messages that have expired in the backup are removed."""


@final
class Restore:
    """One restore in progress, which writes the chunks that arrive on ``subject`` to ``restore_target``.

    The restore removes its subscription and its timer when it completes, fails or times out.
    """

    def __init__(  # noqa: PLR0913 - a restore needs all of these arguments
        self,
        engine: Engine,
        account: Account,
        config: StreamConfig,
        *,
        quota: AccountQuota,
        restore_target: RestoreTarget,
        subject: str,
        client: str,
    ) -> None:
        self._engine = engine
        self._account = account
        self._config = config
        self._quota = quota
        self._restore_target = restore_target
        self._advisories = Advisories(engine, account, config.name)
        self._label = f"'{account.name} > {config.name}'"
        self._client = client
        self._started = engine.now
        self._received = 0
        self._backup = BackupReader(config, engine.profile, engine.options.sizes, engine.block_codec or NO_COMPRESSION)
        self._open = 0
        """The number of backup parts that have been submitted to the new stream but are not yet stored."""
        self._is_storing = False
        self._replies: list[Subject] = []
        """The reply subjects of the chunks that have not been acknowledged yet."""
        self._end: Subject = b""
        """The reply subject of the empty request that ended the upload."""
        self._refused: ApiError | None = None
        self._listening = False
        self._timer = Timer(self._abort_and_discard_stream)
        self._next_step = Timer(self._store_next_entries)
        self._chunks = Subscription(subject.encode(), sink=self._receive_chunk)

    def start_receiving_chunks(self) -> None:
        """Subscribe to the upload subject and wait for the first chunk."""
        self._engine.log(Level.INFO, f"Starting restore for stream {self._label}")
        self._listening = True
        self._account.subscribe(self._chunks)
        self._engine.timers.set(self._timer, self._engine.now + _TIMEOUT)

    def stop(self) -> None:
        """Stop receiving and parsing the backup."""
        self._engine.timers.cancel_and_release(self._next_step)
        self._stop_receiving_chunks()

    def _stop_receiving_chunks(self) -> None:
        if self._listening:
            self._listening = False
            self._engine.timers.cancel_and_release(self._timer)
            self._account.unsubscribe(self._chunks)

    def _receive_chunk(self, message: Message) -> bool:
        reply, body = message.reply, message.payload()  # An import adds a header.
        if not reply:
            text = f"restore for stream {self._label} requires reply subject for each chunk"
            self._engine.log(Level.WARN, text)
            self._abort_and_discard_stream(self._engine.now)
        elif body:
            self._received += len(body)
            self._replies.append(reply)
            if self._refused is None:
                self._backup.add_chunk(body, self._engine.options.flow.held_bytes)
            self._store_next_entries(self._engine.now)
        else:
            self._stop_receiving_chunks()
            self._end = reply
            self._ack_chunks_and_continue()
        return True

    def _store_next_entries(self, now: Nanos) -> None:
        """Parse and store one step of the backup. Fail the restore if the account or the server has no room."""
        self._is_storing = True  # An entry can be stored at once, but the restore continues only after this step.
        for entry in self._backup.take_entries(now):
            if isinstance(entry, RestorePart):
                size = sum([len(each.subject) + each.size + MESSAGE_OVERHEAD for each in entry.messages])
                if not has_disk_space(self._engine, self._config.storage, size):
                    self._fail_restore(table.STORAGE_RESOURCES_EXCEEDED)
                    break
                self._engine.logs.disk.accepted += size
            self._open += 1
            self._restore_target.take(entry, self._continue_after_part_stored)
        if self._refused is None and not self._quota.has_room(self._config, self._backup.bytes):
            in_memory = self._config.storage is StorageKind.MEMORY
            self._fail_restore(table.MEMORY_RESOURCES_EXCEEDED if in_memory else table.STORAGE_RESOURCES_EXCEEDED)
        self._is_storing = False
        self._ack_chunks_and_continue()

    def _fail_restore(self, error: ApiError) -> None:
        """Fail the restore, and release the part of the backup that is in memory."""
        self._refused = error
        self._backup = BackupReader(self._config, self._engine.profile, self._engine.options.sizes)

    def _continue_after_part_stored(self) -> None:
        self._open -= 1
        self._ack_chunks_and_continue()

    def _ack_chunks_and_continue(self) -> None:
        """Acknowledge the chunks after they are parsed, and then wait for more chunks or finish the restore."""
        must_wait = self._is_storing or self._open >= (1 if self._end else _OPEN_MAX)
        if must_wait or self._backup.has_work():
            # The client is waiting for the server to store a chunk, so suspend the upload timeout.
            self._engine.timers.set(self._timer, None)
            if not must_wait:
                self._engine.timers.set_for_next_turn(self._next_step)
            return
        replies, self._replies = self._replies, []
        for reply in replies:
            self._engine.router.post(self._account, reply, b"", 0, b"")
        if self._end:
            self._complete_restore(self._end)
        else:
            self._engine.timers.set(self._timer, self._engine.now + _TIMEOUT)

    def _complete_restore(self, reply: Subject) -> None:
        self._backup.end()
        if self._backup.has_work():
            self._engine.timers.set_for_next_turn(self._next_step)
            return
        self.stop()
        refused = self._refused or self._restore_target.check_can_create(self._backup.fault)
        if refused is not None:
            self._restore_target.discard_partial_stream(lambda: self._report_end_and_reply(reply, refused))
            return
        store, limit = self._restore_target.store(), self._config.max_msgs_per_subject
        last = self._backup.build_final_restore_entry(store, self._engine.now)
        entries: list[GroupEntry] = [last]
        # Adopting the configuration enforces the other limits. This one is enforced only if it changes.
        if limit > 0 and _exceeds_subject_limit(store, last, limit):
            first = store.first_seq if len(store) else last.messages[0].seq
            entries.append(TrimPerSubject(first, LAST_COPIED + 1, limit, last.timestamp))
        self._restore_target.finish(entries, lambda error: self._report_end_and_reply(reply, error))

    def _report_end_and_reply(self, reply: Subject, refused: ApiError | None) -> None:
        self._log_and_publish_restore_end(done=refused is None)
        if refused is not None:
            self._engine.router.post(self._account, reply, b"", 0, answers.encode_error_response(_KIND, refused))
        else:
            self._restore_target.read_info(lambda info: self._reply_with_info(reply, info))

    def _reply_with_info(self, reply: Subject, info: StreamInfo) -> None:
        text = answers.encode_restore_complete_response(info, self._engine.profile)
        self._engine.router.post(self._account, reply, b"", 0, text)

    def _abort_and_discard_stream(self, _now: Nanos) -> None:
        """Abort the restore, discard the partially restored stream and publish the advisory."""
        self.stop()
        self._restore_target.discard_partial_stream(lambda: None)
        self._log_and_publish_restore_end(done=False)

    def _log_and_publish_restore_end(self, *, done: bool) -> None:
        took = format_duration(self._engine.now - self._started)
        size = format_size(self._received)
        if done:
            self._engine.log(Level.INFO, f"Completed restore of {size} for stream {self._label} in {took}")
        else:
            self._engine.log(Level.WARN, f"Restore failed for {size} for stream {self._label} in {took}")
        self._advisories.restore_complete(self._started, self._received, self._client)


def _exceeds_subject_limit(store: MessageStore, last: RestorePart, limit: int) -> bool:
    """Return whether a subject has more than ``limit`` messages once ``last`` has been added to ``store``."""
    chains, added = store.subjects.values, dict[Subject, int]()
    for message in last.messages:
        added[message.subject] = added.get(message.subject, 0) + 1
    return any(chain.count > limit for chain in chains.values()) or any(
        count + (chains[subject].count if subject in chains else 0) > limit for subject, count in added.items()
    )
