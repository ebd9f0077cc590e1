"""The top-level JetStream state of a server: the metadata log, the stream assignments and the local replicas."""

# ruff: noqa: PLC0415 - the stream code is loaded when the first stream is created

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, assert_never, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.engine.accounts import AccountWatcher
from refjs.core.engine.engine import Engine
from refjs.core.engine.jobs import walk_values
from refjs.core.engine.server_quota import JetStreamBounds, ServerQuota
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.api.account_streams import AccountStreams
from refjs.core.jetstream.api.api_queue import ApiQueue
from refjs.core.jetstream.api.api_service import ApiService
from refjs.core.jetstream.api.metadata_log import Done, MetadataCompaction
from refjs.core.jetstream.api.read_retries import ReadRetries
from refjs.core.jetstream.api.request_owner import is_empty_move_target
from refjs.core.jetstream.api_level import unsupported_level_error
from refjs.core.replica.metadata_entries import (
    AssignStream,
    FinalizeStream,
    MetaEntry,
    RaiseRules,
    ReassignStream,
    RemoveStream,
    StreamMetaEntry,
    read_assignments,
    read_snapshot_rules,
    write_assignments,
)
from refjs.core.storage.body_store import UnreadableMessage
from refjs.core.storage.disk import DiskError
from refjs.core.storage.log import Log
from refjs.core.subject.interest import Interest
from refjs.core.types.config import StorageKind, StreamConfig
from refjs.core.types.log_line import Level
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.rule_set import REQUIRED_RULES, RuleSet
from refjs.core.types.units import Subject

if TYPE_CHECKING:
    from refjs.core.jetstream.streams.stream_host import StreamHost


@final
class JetStream(AccountWatcher):
    """The streams of all accounts that have JetStream enabled (CFG-JS-004)."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._quota = ServerQuota(engine.options.bounds, engine.logs.disk, is_placing=engine.cluster_view.is_standalone)
        self.streams: dict[str, AccountStreams] = {}
        self._dormant: dict[tuple[str, str], AssignStream] = {}
        """Dormant streams, which are stored but not served because their account has JetStream disabled.

        Each key is a tuple of the account name and the stream name.
        """
        self._taken: dict[str, Interest[str]] = {}
        """The subjects of the streams that are not served because their account has JetStream disabled, by account
        name.
        """
        self._asleep: dict[str, StreamHost] = {}
        """The local replicas of streams whose account has JetStream disabled, by group name."""
        self._services: dict[str, ApiService] = {}
        self._oversized: dict[str, AccountStreams] = {}
        """The accounts that keep their old limits, because the server has no room for the configured ones."""
        self._groups: dict[str, StreamHost] = {}
        self.read_retries = ReadRetries(engine, self._groups, self._serve_after_log_replaced)
        self._waiting: dict[int, Done] = {}
        self.queue = ApiQueue(engine)
        self.ended = engine.is_jetstream_ended = False
        """Whether JetStream has been shut down on this server."""
        self.fault = ""
        """A description of the disk error that shut JetStream down, or an empty string."""
        self.recorded_rules: RuleSet = REQUIRED_RULES
        """The rule set that the applied metadata records. A standalone server records none."""
        self.meta: Log[MetaEntry]
        self.meta, held = engine.logs.open_meta()
        engine.accounts.add_watcher(self)
        self._keeper = MetadataCompaction(engine, self.meta, self.snapshot)
        for _, entry in held:
            self._replay_metadata_entry(entry)
        self.apply_committed_metadata()
        self._keeper.schedule_if_needed()
        if self.meta.leads():
            engine.logs.drop_unassigned_groups(self._assigned_group_names())

    def _assigned_group_names(self) -> set[str]:
        return {each.group for each in self.assignments()}

    # -- accounts -----------------------------------------------------------------------------------------------

    def on_account_added(self, account: Account) -> None:
        account.observers.append(self._on_push_interest_change)
        if account.config.jetstream is not None:
            self._enable_account(account)
        else:
            self._register_disabled_account_api(account)

    def on_account_changed(self, account: Account) -> None:
        enabled = account.config.jetstream is not None and not self.ended
        known = self.streams.get(account.name)
        if known is not None and enabled:
            self._adopt_account_limits(known)
        elif known is not None:
            self._disable_account(account)
            self._register_disabled_account_api(account)
        elif enabled:
            self._services.pop(account.name).close()
            self._enable_account(account)
        elif account.name in self._services and self._services[account.name].has_api_import_changed():
            self._services.pop(account.name).close()
            self._register_disabled_account_api(account)

    def _adopt_account_limits(self, streams: AccountStreams) -> None:
        """Apply an account's new limits, or keep the old ones until the server has room (CFG-JS-007)."""
        refused = streams.quota.adopt_limits()
        if refused is None:
            self._oversized.pop(streams.account.name, None)
            self._retry_oversized_limits()
        else:
            self._oversized[streams.account.name] = streams
            text = f"Error configuring jetstream for account [{streams.account.log_label}]"
            self._engine.log(Level.ERROR, f"{text}: {refused.text} ({refused.code})")

    def _retry_oversized_limits(self) -> None:
        """Apply the refused limits that fit now, so that the order of the accounts in a reload does not matter."""
        self._oversized = {name: each for name, each in self._oversized.items() if each.quota.adopt_limits()}

    def on_account_removed(self, account: Account) -> None:
        account.observers.remove(self._on_push_interest_change)
        if account.name in self.streams:
            self._disable_account(account)
        elif account.name in self._services:
            self._services.pop(account.name).close()

    def purge_account(self, name: str) -> None:
        """Delete an account's streams, even if the account was deleted or has lost JetStream (EVT-REQ-007)."""
        for stream in [each.name for each in self.assignments() if each.account == name]:
            self.propose(RemoveStream(name, stream))
        self.meta.request_compaction()  # The log still holds the configurations of the deleted streams.
        self._keeper.schedule_if_needed()

    def shut_down(self, fault: str = "") -> None:
        """Stop serving JetStream in all accounts, leaving the stored data unchanged (PRO-LIV-003)."""
        self.ended, self.fault, self._engine.is_jetstream_ended = True, fault, True
        for name in list(self.streams):
            self._disable_account(self.streams[name].account)

    def notify_pulls_of_shutdown(self) -> None:
        """Notify clients with waiting pull requests that the server is shutting down (CON-PUL-021)."""
        for streams in self.streams.values():
            for host in streams.hosts.values():
                for consumer in host.consumers.values():
                    consumer.service.notify_shutdown()

    def set_server_limits(self, bounds: JetStreamBounds) -> None:
        """Apply new server-wide JetStream limits, which all accounts share (CFG-RLD-002)."""
        self._quota.set_limits(bounds)
        for streams in self.streams.values():
            streams.quota.refresh_limit_check_flag()
        self._retry_oversized_limits()

    def disabled_accounts_with_streams(self) -> list[str]:
        """Return the accounts that have stored streams but for which JetStream is not running on this server.

        The list can include accounts that the server has not loaded yet.
        """
        return list(dict.fromkeys([account for account, _ in self._dormant]))

    def _register_disabled_account_api(self, account: Account) -> None:
        """Reply to an account's API requests with a "JetStream not enabled" error (PRO-AUT-010)."""
        if not self.ended:
            self._services[account.name] = ApiService(
                self._engine, self, AccountStreams(account, self._quota), enabled=False
            )

    def _enable_account(self, account: Account) -> None:
        """Enable JetStream for an account and resume serving the account's stored streams."""
        streams = AccountStreams(account, self._quota)
        self._quota.add_account(streams.quota)
        self.streams[account.name] = streams
        self._services[account.name] = ApiService(self._engine, self, streams)
        for name, stream in list(self._dormant):
            if name == account.name:
                self._apply_metadata_entry(self._dormant.pop((name, stream)))
        self._taken.pop(account.name, None)

    def _disable_account(self, account: Account) -> None:
        """Disable JetStream for an account, keeping its streams in case JetStream is enabled again."""
        streams = self.streams.pop(account.name)
        self.queue.late -= streams.discard_proposals()
        self._quota.remove_account(streams.quota)
        self._oversized.pop(account.name, None)
        self._retry_oversized_limits()
        self._services.pop(account.name).close()
        for assignment in streams.assignments.values():
            self._engine.logs.placement.count_assignment(assignment, -1)
            self._register_unserved_stream(assignment)
        for host in streams.hosts.values():
            self._asleep[host.assignment.group] = self._groups.pop(host.assignment.group)
            host.stop_serving()

    def _on_push_interest_change(self, subscription: Subscription, _: int) -> None:
        """Make push consumers check again whether their deliver subject has a subscriber (CON-PSH-002)."""
        self._engine.notify_interest_change(subscription.subject)

    def _replay_metadata_entry(self, entry: MetaEntry) -> None:
        """Replay a metadata log entry at startup, skipping memory streams, which a restart discards (STR-SEQ-004)."""
        if isinstance(entry, AssignStream | ReassignStream):
            entry.reply = b""
        if isinstance(entry, AssignStream) and decode_stream_config(entry.config).storage is StorageKind.MEMORY:
            return
        self._apply_metadata_entry(entry)

    # -- the metadata log ---------------------------------------------------------------------------------------

    def leads(self) -> bool:
        """Return whether this server is the metadata leader."""
        return self.meta.leads()

    def propose(self, entry: MetaEntry, done: Done | None = None) -> None:
        """Propose an entry to the metadata log.

        ``done`` is called after this server applies the entry, provided that this server has remained the leader. If
        the API queue is full, the client's request is dropped and no metadata entry is proposed.
        """
        if done is not None and not self.queue.try_admit_write_request(len(self._waiting)):
            return
        refused = self._engine.logs.check_metadata_change(entry)
        if refused is not None:
            if done is not None:
                done(refused)
            return
        try:
            index = self.meta.propose(entry)
            if index and done is not None:
                self._waiting[index] = done
                if isinstance(entry, AssignStream) and entry.account in self.streams:
                    if entry.name not in self.streams[entry.account].configs:
                        self.streams[entry.account].quota.proposed.set_stream(decode_stream_config(entry.config))
                elif isinstance(entry, ReassignStream) and entry.basis and entry.account in self.streams:
                    self.streams[entry.account].updates.setdefault(entry.name, deque())
            if index:
                self.apply_committed_metadata()
                self._keeper.schedule_if_needed()
        except DiskError as error:
            self._engine.hooks.lose_disk(error)

    def postpone_stream_update(self, again: Callable[[], None], late: deque[Callable[[], None]]) -> None:
        """Queue a stream update until an earlier change is applied, or drop the update if the API queue is full."""
        self.queue.postpone_update(again, late, len(self._waiting))

    def apply_committed_metadata(self) -> None:
        """Apply the newly committed entries of the metadata log."""
        snapshot = self.meta.take_snapshot_to_restore()
        if snapshot is not None:
            self._restore(snapshot)
        committed = self.meta.take_committed()
        if self._waiting and not self.meta.leads():
            self._waiting.clear()
            for streams in self.streams.values():
                self.queue.late -= streams.discard_proposals()
        while committed:
            for index, entry in committed:
                refused = self._apply_metadata_entry(entry)
                account = self.streams.get(entry.account)
                late = None if account is None else account.updates.pop(entry.name, None)
                if account is not None:
                    account.quota.proposed.remove_stream(entry.name)
                done = self._waiting.pop(index, None)
                if done is not None:
                    done(refused)
                if account is not None and late:
                    account.run_queued_updates(entry.name, late)
            committed = self.meta.take_committed()

    def apply_committed_for_stream(self, group: str) -> None:
        """Apply the newly committed entries of a stream's log, given the name of the stream's group."""
        host = self._groups.get(group)
        if host is not None:
            host.process_log_changes()

    def snapshot(self) -> bytes:
        """Serialize all stream assignments in a canonical encoding."""
        own = [each for each in self.assignments() if not self._engine.logs.is_borrowed(each)]
        return write_assignments(own, self.recorded_rules)

    def _adopt_rules(self, rules: RuleSet) -> None:
        view = self._engine.cluster_view
        self.recorded_rules, view.rules = max(self.recorded_rules, rules), max(view.rules, rules)

    def _restore(self, snapshot: bytes) -> None:
        """Load all stream assignments from a metadata snapshot, and delete streams that the snapshot omits."""
        self._adopt_rules(read_snapshot_rules(snapshot))
        wanted = {entry.group: entry for entry in read_assignments(snapshot)}
        for streams in self.streams.values():
            for known in list(streams.assignments.values()):
                if known.group not in wanted:
                    self._remove_stream(RemoveStream(known.account, known.name))
        for known in [each for each in self._dormant.values() if each.group not in wanted]:
            self._delete_unserved_stream(known)
        # Also delete unserved replicas that have no entry in ``_dormant``. A replica lacks that entry if
        # ``_open_replica_if_needed`` skipped the stream because the disk was unreadable.
        for group in [group for group in self._asleep if group not in wanted]:
            self._asleep.pop(group).delete()
        self._engine.logs.drop_deleted_groups(set(wanted))
        self._dormant, self._taken = {}, {}
        for entry in wanted.values():
            if entry.account not in self.streams:
                self._apply_disabled_account_entry(entry)
                continue
            streams = self.streams[entry.account]
            if entry.name not in streams.assignments:
                self._assign_stream(entry)
            elif streams.assignments[entry.name].revision < entry.revision:
                self._replace_assignment(
                    streams, entry, decode_stream_config(entry.config), b"", "stream_update_response"
                )
            elif entry.move is None:
                self._finish_stream_move(
                    FinalizeStream(entry.account, entry.name, entry.group, entry.revision, entry.term)
                )

    def stream_size_bytes(self, group: str) -> int:
        """Estimate the size of a stream's state as the total number of bytes in its messages."""
        host = self._groups.get(group)
        return 0 if host is None else host.replica.stream.store.bytes

    def _apply_metadata_entry(self, entry: MetaEntry) -> ApiError | None:
        """Apply a committed metadata entry, or return an error if an earlier entry has made the entry invalid."""
        if isinstance(entry, RemoveStream):
            known = self.streams.get(entry.account)
            self._keeper.note_stream_deleted(max(len(self._groups), 0 if known is None else len(known.assignments)))
        if isinstance(entry, RaiseRules):
            self._adopt_rules(entry.rules)
            return None
        if entry.account not in self.streams:
            return self._apply_disabled_account_entry(entry)
        match entry:
            case AssignStream():
                return self._assign_stream(entry)
            case ReassignStream():
                return self._reassign_stream(entry)
            case FinalizeStream():
                return self._finish_stream_move(entry)
            case RemoveStream():
                return self._remove_stream(entry)
            case _:
                assert_never(entry)

    def _apply_disabled_account_entry(self, entry: StreamMetaEntry) -> ApiError | None:
        """Apply a metadata entry for an account that has JetStream disabled on this server."""
        key = (entry.account, entry.name)
        known = self._dormant.get(key)
        match entry:
            case AssignStream():
                if known is None and not self._overlaps_unserved_stream(entry):
                    self._register_unserved_stream(entry)
                    self._remove_moved_unserved_replica(entry)
            case ReassignStream():
                if (
                    known is not None
                    and not self._check_update_conflict(known, entry)
                    and not self._overlaps_unserved_stream(entry)
                ):
                    self._release_stream_subjects(known)
                    self._register_unserved_stream(entry.resulting_assignment(known))
            case FinalizeStream():
                if known is not None and entry.completes_move_of(known):
                    self._dormant[key] = known.with_move_completed(entry.term)
                    self._remove_moved_unserved_replica(self._dormant[key])
            case RemoveStream():
                removed = (
                    self._dormant.pop(key, None) if known is not None and entry.is_for_same_stream(known) else None
                )
                if removed is not None:
                    self._release_stream_subjects(removed)
                    self._delete_unserved_stream(removed)
            case _:
                assert_never(entry)
        return None

    def _overlaps_unserved_stream(self, entry: AssignStream | ReassignStream) -> bool:
        """Return whether a stream's subjects overlap with another stream in an account that has JetStream disabled.

        This overlap check must give the same result as ``AccountStreams.overlaps``. All servers must accept or reject
        the same metadata entries, even if only some servers have JetStream enabled for the account.
        """
        known, taken = self._dormant.get((entry.account, entry.name)), self._taken.get(entry.account)
        if taken is None:
            return False
        ours = [] if known is None else _subjects_from_config(known.config)
        colliding = (taken.overlapping_patterns(subject) for subject in _subjects_from_config(entry.config))
        return any(pattern not in ours for patterns in colliding for pattern in patterns)

    def _register_unserved_stream(self, assignment: AssignStream) -> None:
        """Record the assignment and the subjects of a stream that is stored but not served."""
        self._dormant[assignment.account, assignment.name] = assignment
        self._engine.logs.defer_opening(assignment)
        taken = self._taken.setdefault(assignment.account, Interest())
        for subject in _subjects_from_config(assignment.config):
            taken.insert(subject, assignment.name)

    def _delete_unserved_stream(self, assignment: AssignStream) -> None:
        """Delete the local replica or the unopened files of a stream whose account has JetStream disabled."""
        host = self._asleep.pop(assignment.group, None)
        if host is None:
            self._engine.logs.drop_group(assignment)
        else:
            host.delete()

    def _remove_moved_unserved_replica(self, assignment: AssignStream) -> None:
        """Remove the local replica of a stored but unserved stream if the stream has moved to other servers."""
        host = self._asleep.get(assignment.group)
        if host is not None and not self._engine.logs.placement.holds_replica(assignment, host.replica.revision):
            del self._asleep[assignment.group]
            host.remove_local_replica()

    def _release_stream_subjects(self, assignment: AssignStream) -> None:
        for subject in _subjects_from_config(assignment.config):
            self._taken[assignment.account].remove(subject, assignment.name)

    def _check_update_conflict(self, known: AssignStream | None, entry: ReassignStream) -> ApiError | None:
        """Return an error if a metadata entry that updates a stream conflicts with the stream's current assignment.

        The caller checks separately whether the new subjects overlap with another stream.
        """
        if known is None or not entry.is_for_same_stream(known):
            return table.STREAM_NOT_FOUND
        if entry.is_stale(known):
            return table.STREAM_RECONFIGURE_IN_PROGRESS
        if not entry.update:
            return table.STREAM_NAME_EXIST if known.config != entry.config else None
        from refjs.core.jetstream.api.stream_moves import has_same_placement

        is_free = (
            self._engine.cluster_view.is_standalone or len(entry.peers) > 0
        )  # Without a cluster, every stream is placed on this server.
        if is_free or has_same_placement(decode_stream_config(entry.config), decode_stream_config(known.config)):
            return None
        # This update would leave the stream on its current servers. Those servers may no longer be suitable, because an
        # earlier update changed the stream's placement or replica count.
        return table.STREAM_RECONFIGURE_IN_PROGRESS

    def _assign_stream(self, entry: AssignStream) -> ApiError | None:
        streams = self.streams[entry.account]
        config = decode_stream_config(entry.config)
        known = streams.assignments.get(entry.name)
        if known is not None and entry.upload is not None:
            return table.STREAM_NAME_EXIST_RESTORE_FAILED
        if known is not None:
            return self._reassign_stream(
                ReassignStream(entry.account, entry.name, entry.config, known.group, entry.reply, update=False)
            )
        if streams.overlaps(config):
            return table.STREAM_SUBJECT_OVERLAP
        streams.record_assignment(entry, config)
        self._engine.logs.placement.count_assignment(entry, 1)
        self._open_replica_if_needed(streams, entry, config)
        return None

    def _open_replica_if_needed(self, streams: AccountStreams, assignment: AssignStream, config: StreamConfig) -> None:
        """Open a replica if the stream is assigned to this server, or if an old replica is still on disk.

        The server opens an old replica before removing it, because the replica's log may show that the stream's
        assignment is out of date.
        """
        logs = self._engine.logs
        if logs.placement.holds_replica(assignment) or logs.placement.has_earlier_replica(assignment):
            self._host_replica(streams, assignment, config)
            host = streams.hosts.get(assignment.name)
            if host is not None and not logs.placement.holds_replica(assignment, host.replica.revision):
                self._remove_moved_replica(streams, host)

    def _host_replica(self, streams: AccountStreams, assignment: AssignStream, config: StreamConfig) -> None:
        """Start hosting a replica of the stream on this server."""
        host = self._asleep.pop(assignment.group, None) or streams.restored.pop(assignment.group, None)
        if host is None:
            from refjs.core.jetstream.streams.stream_host import StreamHost

            host = StreamHost(self._engine, streams.account, assignment, config, streams.quota)
        else:
            host.assignment, host.quota = assignment, streams.quota
            # The stream's assignment may have changed while JetStream was disabled for the account.
            self._engine.logs.follow_assignment(assignment)
        streams.add_local_replica(host)
        self._groups[assignment.group] = host
        self._serve_or_mark_offline(streams, host, config)

    def _serve_after_log_replaced(self, host: StreamHost) -> None:
        """Follow up after a stream has been closed because of a read error, or has been opened again."""
        streams = self.streams[host.account.name]
        streams.offline.pop(host.name, None)
        self._serve_or_mark_offline(streams, host, streams.configs[host.name])
        streams.request_order.release_all_requests()  # The response that they wait for may never be sent.

    def _serve_or_mark_offline(self, streams: AccountStreams, host: StreamHost, config: StreamConfig) -> None:
        self.read_retries.reopen_later_if_unreadable(host)
        reason = self._unsupported_stream_reason(streams, config, host)
        if host.log.fault:
            if len(host.assignment.replica_servers()) <= 1:  # Other replicas would still serve the stream.
                streams.offline[config.name] = host.log.fault
        elif reason:
            streams.offline[config.name] = reason
            text = f"Detected unsupported stream '{streams.account.name} > {config.name}': {reason}"
            self._engine.log(Level.WARN, text)
        else:
            try:
                host.process_log_changes()
            except UnreadableMessage as error:  # The remaining metadata entries must still be applied.
                self.read_retries.close_stream(host.assignment.group, str(error))

    def _unsupported_stream_reason(self, streams: AccountStreams, config: StreamConfig, host: StreamHost) -> str:
        """Return why the emulated nats-server version cannot serve a stream or its consumers, or an empty string."""
        profile = self._engine.profile
        reason = unsupported_level_error(config.metadata, profile)
        for name, consumer in host.replica.consumers.items():
            lacking = unsupported_level_error(consumer.config.metadata, profile)
            if lacking:
                streams.offline_consumers[config.name, name] = lacking
                reason = reason or f'stopped - unsupported consumer "{name}"'
        return reason

    def _reassign_stream(self, entry: ReassignStream) -> ApiError | None:
        streams = self.streams[entry.account]
        known = streams.assignments.get(entry.name)
        refused = self._check_update_conflict(known, entry)
        if refused is not None or known is None:
            return refused
        config = decode_stream_config(entry.config)
        if entry.update and streams.overlaps(config):
            return table.STREAM_SUBJECT_OVERLAP
        self._replace_assignment(
            streams, entry.resulting_assignment(known), config, entry.reply, entry.kind if entry.update else ""
        )
        return None

    def _finish_stream_move(self, entry: FinalizeStream) -> ApiError | None:
        """Complete a stream move, and remove the local replica if this server has left the stream's peer set."""
        streams = self.streams[entry.account]
        known = streams.assignments.get(entry.name)
        if known is None or not entry.completes_move_of(known):
            return table.STREAM_NOT_FOUND
        final = known.with_move_completed(entry.term)
        streams.record_assignment(final, streams.configs[entry.name])
        host = streams.hosts.get(entry.name)
        if host is not None:
            host.assignment = final
            if self._engine.logs.placement.holds_replica(final, host.replica.revision):
                self._engine.logs.follow_assignment(final)
            else:
                self._remove_moved_replica(streams, host)
        return None

    def _remove_moved_replica(self, streams: AccountStreams, host: StreamHost) -> None:
        """Remove the local replica of a stream that has moved to other servers."""
        streams.pop_local_replica(host.name)
        del self._groups[host.assignment.group]
        streams.offline.pop(host.name, None)
        host.remove_local_replica()

    def _replace_assignment(
        self, streams: AccountStreams, assignment: AssignStream, config: StreamConfig, reply: Subject, kind: str
    ) -> None:
        """Replace the current assignment of a stream.

        ``kind`` is the type of the API response if a client updated the stream. ``kind`` is an empty string if a client
        repeated the request that created the stream.
        """
        self._engine.logs.placement.count_assignment(streams.assignments[assignment.name], -1)
        self._engine.logs.placement.count_assignment(assignment, 1)
        streams.record_assignment(assignment, config)
        host = streams.hosts.get(assignment.name)
        if host is None:
            self._open_replica_if_needed(streams, assignment, config)
        elif self._engine.logs.placement.holds_replica(assignment, host.replica.revision):
            self._engine.logs.follow_assignment(assignment)
            try:
                host.apply_assignment(assignment, reply, kind)
            except UnreadableMessage as error:  # The remaining metadata entries must still be applied.
                self.read_retries.close_stream(assignment.group, str(error))
        else:
            host.assignment = assignment
            self._remove_moved_replica(streams, host)

    def _remove_stream(self, entry: RemoveStream) -> ApiError | None:
        streams = self.streams[entry.account]
        known = streams.assignments.get(entry.name)
        if known is None or not entry.is_for_same_stream(known):
            return table.STREAM_NOT_FOUND
        streams.remove(entry.name)
        self._engine.logs.placement.count_assignment(known, -1)
        host = streams.pop_local_replica(entry.name)
        if host is not None:
            del self._groups[host.assignment.group]
            host.delete()
        else:  # If this server hosted the stream before a restart, the stream's files may still be on disk.
            self._engine.logs.drop_group(known)
        return None

    # -- queries ------------------------------------------------------------------------------------------------

    @property
    def server_quota(self) -> ServerQuota:
        """The server-wide limits, which all accounts share."""
        return self._quota

    def free_space(self) -> dict[StorageKind, int]:
        """Return the bytes available for new streams in each storage type, using ``NO_LIMIT`` for unlimited storage."""
        hosted = [streams.hosted.reserved for streams in self.streams.values()]
        return self._quota.unreserved_bytes(
            {kind: sum(each.total_for_storage_type(kind) for each in hosted) for kind in StorageKind}
        )

    def answer_meta_leader_query(
        self, account: str, about: str, send: Callable[[list[tuple[str, bytes]]], None]
    ) -> None:
        """Answer the metadata leader's query ``about`` for ``account``'s streams that have no other leader."""
        from refjs.core.jetstream.api import leader_info

        streams, view = self.streams.get(account), self._engine.cluster_view

        def is_ours(host: StreamHost) -> bool:
            return host.leading or (view.leaderless(host.assignment) and not is_empty_move_target(host))

        hosts = walk_values({} if streams is None else streams.hosts)
        self._engine.start_job(leader_info.answer_meta_query(hosts, is_ours, about, send))

    def local_replica_for_group(self, group: str) -> StreamHost | None:
        """Return the local replica for a Raft group name, or None if this server does not serve the group's stream."""
        return self._groups.get(group)

    def assignments(self) -> list[AssignStream]:
        """Return the assignments of all streams in the cluster, including streams that this server does not serve."""
        awake: list[AssignStream] = []
        for streams in self.streams.values():
            awake += streams.assignments.values()
        return [*awake, *self._dormant.values()]

    def walk_assignments(self) -> Iterator[AssignStream]:
        """Yield the latest assignment of each stream that exists at the start, for a job that takes several turns."""
        for each in self.assignments():
            streams = self.streams.get(each.account)
            latest = streams.assignments.get(each.name) if streams else self._dormant.get((each.account, each.name))
            if latest is not None:
                yield latest

    def walk_local_replicas(self) -> Iterator[StreamHost]:
        """Yield the replicas that this server serves, for a job that takes several turns."""
        return walk_values(self._groups)

    def unserved_stream_assignments(self) -> list[AssignStream]:
        """Return the assignments of the streams whose account has no JetStream on this server."""
        return list(self._dormant.values())

    def assignment_for_group(self, group: str) -> AssignStream | None:
        """Return the stream assignment for a group name, whether or not this server hosts the stream."""
        for streams in self.streams.values():
            if group in streams.by_group:
                return streams.by_group[group]
        return next((each for each in self._dormant.values() if each.group == group), None)

    def check_invariants(self) -> None:
        """Assert the invariants of every stream hosted on this server."""
        for streams in self.streams.values():
            streams.quota.check_invariants()
            for host in streams.hosts.values():
                host.check_invariants()


def _subjects_from_config(config: bytes) -> list[Subject]:
    return [subject.encode() for subject in decode_stream_config(config).subjects]
