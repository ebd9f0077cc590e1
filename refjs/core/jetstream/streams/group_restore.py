"""Restoring a stream from a backup in a cluster, on the first leader of the stream's Raft group (STR-RST-004).

The stream is added to the metadata log before the upload starts, so that no other stream can take its name. The leader
appends the backup to the group's log in parts. The restored stream becomes visible to clients when its first
configuration entry (``Adopt``) is applied.

A new leader cannot resume a partial restore, because only the previous leader knew how much of the upload had arrived.
A new leader that finds a partial restore removes the stream from the metadata. The leader also removes the stream if
the backup is corrupt or the upload times out.
"""

from abc import abstractmethod
from collections.abc import Callable
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.api_json import answers
from refjs.core.engine.engine import Engine
from refjs.core.engine.timers import Timer
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.account_quota import AccountQuota
from refjs.core.jetstream.backups.restore import OnDone, Restore, RestoreTarget
from refjs.core.jetstream.streams.expiring_entries import make_adopt_entry
from refjs.core.jetstream.streams.sources import SourcingGroup
from refjs.core.replica.entries import GroupEntry, RestorePart
from refjs.core.replica.metadata_entries import AssignStream, Upload
from refjs.core.stream.store import MessageStore
from refjs.core.types.log_line import Level
from refjs.core.types.records import StreamInfo
from refjs.core.types.units import SECOND, Nanos

_RETRY_INTERVAL: Final[Nanos] = SECOND
"""The interval between attempts to remove the stream of a failed restore from the metadata."""


class RestoringGroup(SourcingGroup):
    """The operations that a restore needs from the stream's Raft group."""

    assignment: AssignStream

    @abstractmethod
    def info(self) -> StreamInfo:
        """Return the stream's configuration and state for an API response."""


@final
class GroupRestore(RestoreTarget):
    """A restore in progress on the leader of the stream's Raft group."""

    def __init__(
        self, engine: Engine, account: Account, quota: AccountQuota, group: RestoringGroup, upload: Upload
    ) -> None:
        self._engine = engine
        self._account = account
        self._group = group
        self._upload = upload
        self._timer = Timer(self._retry_abandoning_restore)
        self._dropped: OnDone | None = None
        self._restore = Restore(
            engine,
            account,
            group.replica.stream.config,
            quota=quota,
            restore_target=self,
            subject=upload.subject,
            client=upload.client,
        )

    def start(self) -> None:
        """Request the backup from the client after the Raft group commits the start of the restore.

        If the replica already contains part of a backup, abort the restore instead.
        """
        replica = self._group.replica
        if replica.restoring or replica.consumers or len(replica.stream.store):
            label = f"'{self._account.name} > {self._group.name}'"
            self._engine.log(Level.WARN, f"Restore failed for stream {label}: the leader changed during the upload")
            self.discard_partial_stream(lambda: None)
        else:
            self._group.propose(
                RestorePart([], 0, [], self._group.timestamp(), more=True), lambda _outcome: self._send_upload_subject()
            )

    def _send_upload_subject(self) -> None:
        """Send the client the subject on which to upload the backup."""
        self._restore.start_receiving_chunks()
        text, reply = answers.encode_stream_restore_response(self._upload.subject), self._upload.reply
        if reply:
            self._engine.router.post(self._account, reply, b"", 0, text)
        self._engine.audit.publish_advisory(self._account, reply, text)
        self._group.advisories.restore_create(self._upload.client)

    def stop(self) -> None:
        """Stop the restore because it has completed, the stream was deleted, or this server is no longer the leader."""
        self._restore.stop()
        self._engine.timers.cancel_and_release(self._timer)
        if self._dropped is not None:
            self._dropped()

    # -- the restore target ---------------------------------------------------------------------------------------

    def store(self) -> MessageStore:
        return self._group.replica.stream.store

    def take(self, part: GroupEntry, kept: OnDone) -> None:
        self._group.propose(part, lambda _outcome: kept())

    def check_can_create(self, fault: str) -> ApiError | None:
        return table.STREAM_RESTORE.filled(fault) if fault else None

    def finish(self, last: list[GroupEntry], reported: Callable[[ApiError | None], None]) -> None:
        def announce(_outcome: object) -> None:
            reported(None)
            for name in self._group.replica.consumers:
                self._group.advisories.consumer_action(name, "create")

        for entry in last:
            self._group.propose(entry)
        self._group.propose(make_adopt_entry(self._group.assignment, self._group.timestamp()), announce)

    def discard_partial_stream(self, dropped: OnDone) -> None:
        self._dropped = dropped
        self._retry_abandoning_restore(self._engine.now)

    def _retry_abandoning_restore(self, now: Nanos) -> None:
        self._engine.cluster_view.abandon(self._group.assignment)
        self._engine.timers.set(self._timer, now + _RETRY_INTERVAL)

    def read_info(self, report: Callable[[StreamInfo], None]) -> None:
        self._group.waiting.run_or_add(lambda: report(self._build_info()))

    def _build_info(self) -> StreamInfo:
        info = self._group.info()
        info.cluster = None  # nats-server omits the cluster info from the restore response.
        return info


def begin_restore(engine: Engine, account: Account, quota: AccountQuota, group: RestoringGroup) -> GroupRestore | None:
    """Start a restore on the stream leader, or return None if the stream is not waiting for a backup."""
    upload = group.assignment.upload
    if upload is None or group.replica.revision:
        return None
    restore = GroupRestore(engine, account, quota, group, upload)
    restore.start()
    return restore
