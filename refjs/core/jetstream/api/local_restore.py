"""Restoring a stream from a backup on a standalone server.

The stream is added to the metadata log only after the restore is complete (docs/decisions/0027).
"""

from collections.abc import Callable
from typing import final

from refjs.core.engine.engine import Engine
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.api.metadata_log import MetadataLog
from refjs.core.jetstream.backups.restore import OnDone, RestoreTarget
from refjs.core.jetstream.streams.stream_host import StreamHost
from refjs.core.replica.entries import GroupEntry
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.stream.store import MessageStore
from refjs.core.types.config import StreamConfig
from refjs.core.types.plain import encode_config
from refjs.core.types.records import StreamInfo


@final
class LocalRestore(RestoreTarget):
    """Writes an uploaded backup to a new stream log, and then adds the restored stream to the metadata log."""

    def __init__(self, engine: Engine, meta: MetadataLog, streams: AccountStreams, config: StreamConfig) -> None:
        self._engine = engine
        self._meta = meta
        self._streams = streams
        self._config = config
        self._host: StreamHost | None = None
        """The partially restored stream."""

    def store(self) -> MessageStore:
        return self._get_or_create_stream_host().replica.stream.store

    def take(self, part: GroupEntry, kept: OnDone) -> None:
        self._get_or_create_stream_host().apply_restore_part(part)
        kept()

    def _get_or_create_stream_host(self) -> StreamHost:
        """Return the host of the stream being restored, creating the host and its log on first use."""
        if self._host is None:
            engine, streams, config = self._engine, self._streams, self._config
            group, peers = (
                streams.new_group_name(config.name, engine.rng),
                engine.logs.placement.choose_servers(config, []),
            )
            # If the stream cannot be placed on this server, ``check_can_create`` reports the error when the upload
            # ends.
            servers = [] if isinstance(peers, ApiError) else peers
            assignment = AssignStream(
                streams.account.name, config.name, encode_config(config), group, servers, b"", engine.now
            )
            engine.logs.mark_unassigned(assignment)
            self._host = StreamHost(engine, streams.account, assignment, config, streams.quota)
        return self._host

    def check_can_create(self, fault: str) -> ApiError | None:
        config, streams = self._config, self._streams  # Other streams may have changed since the restore request.
        if config.name in streams.assignments:
            return table.STREAM_NAME_EXIST_RESTORE_FAILED
        if fault:
            return table.STREAM_RESTORE.filled(fault)
        refused = streams.quota.check_new_stream(config)
        if refused is None:
            chosen = self._engine.logs.placement.choose_servers(config, [])
            refused = chosen if isinstance(chosen, ApiError) else None
        if refused is None and streams.overlaps(config):
            refused = table.STREAM_SUBJECT_OVERLAP
        return None if refused is None else restore_failed_error(refused)

    def finish(self, last: list[GroupEntry], reported: Callable[[ApiError | None], None]) -> None:
        host = self._get_or_create_stream_host()
        for entry in last:
            host.apply_restore_part(entry)
        self._streams.restored[host.assignment.group] = host
        self._meta.propose(host.assignment, reported)

    def discard_partial_stream(self, dropped: OnDone) -> None:
        if self._host is not None:
            self._host.discard()
            self._host = None
        dropped()

    def read_info(self, report: Callable[[StreamInfo], None]) -> None:
        host = self._streams.hosts[self._config.name]
        host.waiting.run_or_add(lambda: report(host.info()))


def restore_failed_error(refused: ApiError) -> ApiError:
    """Wrap an error from adding a stream in a "restore failed" error."""
    return table.STREAM_RESTORE.filled(f"error adding stream: {refused.text} ({refused.code})")
