"""A stream that a group of servers keeps, filled from a backup by its first leader (STR-RST-004).

The metadata know of it from the beginning on, so that no other stream takes its name.  What came of the backup is in
the log of the group; its birth is the first ``Adopt`` in there.  A leader that finds a part of a backup cannot go on
with it, since only the one before knew what had come: it lets the metadata forget the stream, as it does where a backup
is broken or does not come.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable
from typing import Final, final

from refjs.account.account import Account
from refjs.api_json import answers
from refjs.engine.engine import Engine
from refjs.engine.timers import Timer
from refjs.errors import table
from refjs.errors.table import ApiError
from refjs.jetstream.account_quota import AccountQuota
from refjs.jetstream.backups.restore import OnDone, Restore, RestoreTarget
from refjs.jetstream.streams.sources import SourcingGroup
from refjs.replica.entries import Adopt, RestorePart
from refjs.replica.metadata_entries import AssignStream, Upload
from refjs.stream.store import MessageStore
from refjs.types.log_line import Level
from refjs.types.records import StreamInfo
from refjs.types.units import SECOND, Nanos

_RETRY_INTERVAL: Final[Nanos] = SECOND
"""How often the metadata are asked to forget the stream, until they do."""


class RestoringGroup(SourcingGroup):
    """What a restore asks of the group that keeps the stream."""

    assignment: AssignStream

    @abstractmethod
    def info(self) -> StreamInfo:
        """Return the stream as its info shows it."""


@final
class GroupRestore(RestoreTarget):
    """The time before the birth of a stream, on the server that leads its group."""

    def __init__(
        self, engine: Engine, account: Account, quota: AccountQuota, group: RestoringGroup, upload: Upload
    ) -> None:
        self._engine = engine
        self._account = account
        self._group = group
        self._upload = upload
        self._timer = Timer(self._retry)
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
        """Ask for the backup once the group has agreed to take it, unless it has a part of one already."""
        replica = self._group.replica
        if replica.restoring or replica.consumers or len(replica.stream.store):
            label = f"'{self._account.name} > {self._group.name}'"
            self._engine.log(Level.WARN, f"Restore failed for stream {label}: who led it before is gone")
            self.drop(lambda: None)
        else:
            self._group.propose(
                RestorePart([], 0, [], self._group.timestamp(), more=True), lambda _outcome: self._invite()
            )

    def _invite(self) -> None:
        """Tell the client where the backup is awaited."""
        self._restore.start()
        text, reply = answers.stream_restore(self._upload.subject), self._upload.reply
        if reply:
            self._engine.router.post(self._account, reply, b"", 0, text)
        self._engine.audit.answered(self._account, reply, text)
        self._group.advisories.restore_create(self._upload.client)

    def stop(self) -> None:
        """Do nothing more: this server leads the group no more, or the stream is gone, or born."""
        self._restore.close()
        self._engine.timers.drop(self._timer)
        if self._dropped is not None:
            self._dropped()

    # -- the restore target ---------------------------------------------------------------------------------------

    def store(self) -> MessageStore:
        return self._group.replica.stream.store

    def take(self, part: RestorePart, kept: OnDone) -> None:
        self._group.propose(part, lambda _outcome: kept())

    def why_not(self, fault: str) -> ApiError | None:
        return table.STREAM_RESTORE.filled(fault) if fault else None

    def finish(self, last: RestorePart, reported: Callable[[ApiError | None], None]) -> None:
        self._group.propose(last)
        known = self._group.assignment
        self._group.propose(
            Adopt(known.config, known.revision, self._group.timestamp()), lambda _outcome: reported(None)
        )

    def drop(self, dropped: OnDone) -> None:
        self._dropped = dropped
        self._retry(self._engine.now)

    def _retry(self, now: Nanos) -> None:
        self._engine.cluster_view.abandon(self._group.assignment)
        self._engine.timers.set(self._timer, now + _RETRY_INTERVAL)

    def info(self) -> StreamInfo:
        info = self._group.info()
        info.cluster = None  # which nats-server does not tell here
        return info


def begin_restore(engine: Engine, account: Account, quota: AccountQuota, group: RestoringGroup) -> GroupRestore | None:
    """Begin to fill the stream that ``group`` keeps, on its leader; return None where it was born already."""
    upload = group.assignment.upload
    if upload is None or group.replica.revision:
        return None
    restore = GroupRestore(engine, account, quota, group, upload)
    restore.start()
    return restore
