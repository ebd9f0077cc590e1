"""The API endpoints that back up and restore streams (STR-SNAP, STR-RST)."""

from typing import final

from refjs.core.api_json import answers
from refjs.core.api_json.backup import decode_restore_request, decode_snapshot_request
from refjs.core.api_json.fields import is_empty_request
from refjs.core.engine.engine import Engine
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.api.backup_sender import BackupSender
from refjs.core.jetstream.api.local_restore import LocalRestore, restore_failed_error
from refjs.core.jetstream.api.metadata_log import MetadataLog
from refjs.core.jetstream.api.request import ApiRequest
from refjs.core.jetstream.backups.restore import Restore, new_upload_subject
from refjs.core.jetstream.consumers.advisories import Advisories
from refjs.core.replica.metadata_entries import AssignStream, Upload
from refjs.core.stream import config as rules
from refjs.core.stream.origin_rules import check_filters
from refjs.core.subject.grammar import ANY_REST, is_server_handled_subject, is_valid_config_subject, is_valid_literal
from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.plain import encode_config


@final
class BackupApi:
    """The handlers for one account's STREAM.SNAPSHOT and STREAM.RESTORE requests."""

    def __init__(self, engine: Engine, meta: MetadataLog, streams: AccountStreams) -> None:
        self._engine = engine
        self._meta = meta
        self._streams = streams

    def snapshot(self, request: ApiRequest) -> None:
        """Start sending a backup of a stream to the client (STR-SNAP-001)."""
        host = self._streams.hosts.get(request.tokens[0])
        if is_empty_request(request.body):
            request.reply_with_error(table.BAD_REQUEST)
            return
        if host is None:
            request.reply_with_error(table.STREAM_NOT_FOUND)
            return
        asked = decode_snapshot_request(request.body, self._engine.profile)
        if isinstance(asked, ApiError):
            request.reply_with_error(asked)
            return
        target = asked.deliver_subject.encode()
        if not is_valid_literal(target) or not is_valid_config_subject(target) or is_server_handled_subject(target):
            request.reply_with_error(table.SNAPSHOT_DELIVER_SUBJECT_INVALID)
            return
        if host.replica.stream.config.storage is StorageKind.MEMORY and not self._engine.profile.backs_up_memory:
            request.reply_with_error(table.STREAM_SNAPSHOT.filled("no impl"))
            return
        if (lost := host.replica.stream.lost_totals.check_latest(ANY_REST)) is not None:
            request.reply_with_error(table.STREAM_SNAPSHOT.filled(lost.text))
            return
        client = self._engine.audit.requester_json(request.account)
        info = host.info()
        request.answer(answers.encode_stream_snapshot_response(info.config, info.state))
        host.advisories.snapshot_create(info.state, client)
        host.pause.read(BackupSender(self._engine, host, asked, client).start_when_client_subscribes())

    def restore(self, request: ApiRequest) -> None:
        """Start restoring a backup into a new stream (STR-RST-001)."""
        config = self._parse_restore_request(request)
        if isinstance(config, ApiError):
            request.reply_with_error(config)
            return
        client = self._engine.audit.requester_json(request.account)
        subject = new_upload_subject(config.name, self._engine.rng)
        # In a cluster, add the stream to the metadata log before the upload starts. The stream's Raft group has no
        # members to store the backup until the metadata log assigns servers to the group.
        if not self._engine.cluster_view.is_standalone:
            self._assign_stream_for_restore(request, config, Upload(request.reply, subject, client))
            return
        restore_target = LocalRestore(self._engine, self._meta, self._streams, config)
        quota = self._streams.quota
        restore = Restore(
            self._engine,
            request.account,
            config,
            quota=quota,
            restore_target=restore_target,
            subject=subject,
            client=client,
        )
        request.answer(answers.encode_stream_restore_response(subject))
        Advisories(self._engine, request.account, config.name).restore_create(client)
        restore.start_receiving_chunks()

    def _assign_stream_for_restore(self, request: ApiRequest, config: StreamConfig, upload: Upload) -> None:
        """Assign the stream to a new Raft group, whose leader receives the backup from the client (STR-RST-004)."""
        streams, engine = self._streams, self._engine
        chosen = engine.logs.placement.choose_servers(config, [])
        if isinstance(chosen, ApiError):
            request.reply_with_error(chosen)
            return
        group, encoded = streams.new_group_name(config.name, engine.rng), encode_config(config)
        entry = AssignStream(streams.account.name, config.name, encoded, group, chosen, b"", engine.now, upload=upload)

        def done(refused: ApiError | None) -> None:
            if refused is None:
                streams.api_total += 1
            else:
                request.reply_with_error(
                    restore_failed_error(refused) if refused == table.STREAM_SUBJECT_OVERLAP else refused
                )

        self._meta.propose(entry, done)

    def _parse_restore_request(self, request: ApiRequest) -> StreamConfig | ApiError:
        profile, name = self._engine.profile, request.tokens[0]
        config = decode_restore_request(request.body, profile)
        if isinstance(config, ApiError):
            return config
        config.name = config.name or name
        refused = rules.check_name_matches_request(config, name)
        if refused is not None:
            return refused
        filled = rules.with_defaults(config, profile, pedantic=False, others=self._streams.configs)
        if isinstance(filled, ApiError):
            return filled
        filled = rules.with_restored_metadata(filled, config.metadata, profile)
        refused = check_filters(filled) or self._streams.quota.check_new_stream(filled)
        return refused or (table.STREAM_NAME_EXIST_RESTORE_FAILED if name in self._streams.assignments else filled)
