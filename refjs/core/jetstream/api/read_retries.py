"""Retries the reads that the disk has failed, and reports them to the operator.

A failed read says nothing about the data, so it never counts as a loss. There are two ways to wait:

- A delivery, a get, a backup or a schedule has changed nothing when its read fails. It calls ``await_message``, and the
  stream keeps serving everything else.
- Any other operation may be half done, such as the application of a log entry. The error propagates to the code that
  began the operation, which calls ``close_stream``. The stream is then opened again from its files, as after a crash.

A ``DamagedPage`` takes the same two ways, but nothing waits for it. Opening the stream again rebuilds the page, and a
replica can also be restored from its peers.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, final

from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.storage.body_store import DamagedPage, UnreadableMessage
from refjs.core.storage.disk import DiskError
from refjs.core.types.log_line import Level
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.units import SECOND, Nanos, Seq

if TYPE_CHECKING:
    from refjs.core.jetstream.streams.stream_host import StreamHost
    from refjs.core.replica.metadata_entries import AssignStream

RETRY_INTERVAL: Final[Nanos] = SECOND
_REPAIR_DELAY: Final[Nanos] = 3 * SECOND
"""How long a replica waits for its own disk before it fetches a message from the other replicas."""
_SEQS_MAX: Final = 8
"""The number of a stream's messages that each retry reads. A read of a bad sector can take seconds."""


@final
class _Outage:
    """The failing reads of one stream."""

    def __init__(self, since: Nanos) -> None:
        self.since = since
        self.reason = ""
        self.seqs: dict[Seq, None] = {}
        """The messages that could not be read at the last attempt."""
        self.has_failed = True
        """Whether a read has failed since the last retry began."""


@final
class ReadRetries:
    """The streams of one server whose reads are failing.

    ``hosts`` holds the local replicas by group name. ``on_log_replaced`` is called after a stream is closed or opened.
    """

    def __init__(
        self, engine: Engine, hosts: dict[str, StreamHost], on_log_replaced: Callable[[StreamHost], None]
    ) -> None:
        self._engine = engine
        self._hosts = hosts
        self._on_log_replaced = on_log_replaced
        self._outages: dict[str, _Outage] = {}
        self._timer = Timer(self._retry_reads)

    def list_failures(self) -> list[tuple[AssignStream, str]]:
        """Return the streams whose reads are failing, each with its latest error."""
        hosts = self._hosts
        return [(hosts[group].assignment, each.reason) for group, each in self._outages.items() if group in hosts]

    def find_group(self, error: UnreadableMessage) -> str:
        """Return the group of the stream in which a read has failed, or an empty string if it is no longer served."""
        for group in [*self._outages, *self._hosts]:
            host = self._hosts.get(group)
            if host is not None and host.replica.stream.store.body_store is error.body_store:
                return group
        return ""

    def await_message(self, error: UnreadableMessage) -> None:
        """Read a message again until that succeeds or the message is removed, and then resume the stream's work."""
        group = self.find_group(error)
        if group and isinstance(error, DamagedPage):
            logs = self._engine.logs
            if logs.peer_repair is not None:
                logs.peer_repair.request_new_index(self._hosts[group].assignment, str(error))
            else:
                logs.failed_reads.append((group, str(error)))  # The caller is still using the stream.
        elif group:
            seqs = self._record_failure(group, str(error)).seqs
            if len(seqs) < _SEQS_MAX:
                seqs[error.seq] = None

    def close_stream(self, group: str, reason: str) -> None:
        """Discard a stream's state in memory, and open the stream again later. May raise ``DiskError``."""
        host = self._hosts.get(group)
        if host is not None and not host.log.fault:
            self._record_failure(group, reason).seqs = {}
            host.close_log(reason)
            self._on_log_replaced(host)

    def reopen_later_if_unreadable(self, host: StreamHost) -> None:
        """Schedule another attempt to open a stream, if a read error has kept it closed."""
        if host.log.read_error:
            self._record_failure(host.assignment.group, host.log.read_error)

    def _record_failure(self, group: str, reason: str) -> _Outage:
        engine, outage = self._engine, self._outages.get(group)
        if outage is None:
            outage = self._outages[group] = _Outage(engine.now)
            label = self._hosts[group].assignment.log_label
            engine.log(Level.ERROR, f"JetStream stream {label} cannot be read, and waits for the disk: {reason}")
        outage.reason, outage.has_failed = reason, True
        if self._timer.deadline is None:
            engine.timers.set(self._timer, engine.now + RETRY_INTERVAL)
        return outage

    def _retry_reads(self, now: Nanos) -> None:
        self._engine.timers.set(self._timer, now + RETRY_INTERVAL)
        for group, outage in list(self._outages.items()):
            host = self._hosts.get(group)
            if host is not None and (outage.has_failed or host.log.read_error):
                outage.has_failed = False
                try:
                    self._retry_stream(host, outage)
                except DiskError as error:  # Opening a stream also writes to its files.
                    self._engine.hooks.lose_disk(error)
                continue
            # The resumed work has had a whole interval in which to fail again, so the log does not flap.
            del self._outages[group]
            if (repair := self._engine.logs.peer_repair) is not None:
                repair.forget_read_errors(group)
            if host is not None:
                self._engine.log(
                    Level.INFO, f"JetStream stream {host.assignment.log_label} no longer waits for the disk"
                )
        if not self._outages:
            self._engine.timers.set(self._timer, None)

    def _retry_stream(self, host: StreamHost, outage: _Outage) -> None:
        if host.log.read_error:
            host.open_log(decode_stream_config(host.assignment.config))
            self._on_log_replaced(host)
            return
        seqs, outage.seqs = outage.seqs, {}
        for seq in seqs:
            try:
                message = host.replica.stream.store.get(seq)
                if message is not None:
                    message.find_loss()
            except UnreadableMessage as error:
                self.await_message(error)
                repair, is_due = self._engine.logs.peer_repair, self._engine.now - outage.since >= _REPAIR_DELAY
                if repair is not None and is_due and not isinstance(error, DamagedPage):
                    repair.fetch_from_peers(host.assignment, host.replica, error)
        host.resume_after_unreadable_message()
