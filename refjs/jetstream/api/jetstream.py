"""JetStream on one server: which streams exist, which of them are kept here, and the log that decides both."""

# ruff: noqa: PLC0415 - what serves a stream is loaded with the first one

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, assert_never, final

from refjs.account.account import Account
from refjs.account.subscription import Subscription
from refjs.engine.accounts import AccountWatcher
from refjs.engine.engine import Engine
from refjs.engine.server_quota import JetStreamBounds, ServerQuota
from refjs.errors import table
from refjs.errors.table import ApiError
from refjs.jetstream.api.account_streams import AccountStreams
from refjs.jetstream.api.api_queue import ApiQueue
from refjs.jetstream.api.api_service import ApiService
from refjs.jetstream.api.metadata_log import Done, MetadataCompaction
from refjs.jetstream.streams.api_level import why_unsupported
from refjs.replica.metadata_entries import (
    AssignStream,
    FinalizeStream,
    MetaEntry,
    ReassignStream,
    RemoveStream,
    read_assignments,
    write_assignments,
)
from refjs.storage.disk import DiskError
from refjs.storage.log import Log
from refjs.subject.interest import Interest
from refjs.types.config import StorageKind, StreamConfig
from refjs.types.log_line import Level
from refjs.types.plain import decode_stream_config
from refjs.types.units import Subject

if TYPE_CHECKING:
    from refjs.jetstream.streams.stream_host import StreamHost


@final
class JetStream(AccountWatcher):
    """The streams of all accounts that have JetStream (CFG-JS-004)."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._quota = ServerQuota(engine.options.bounds, is_placing=engine.cluster_view.is_standalone)
        self.streams: dict[str, AccountStreams] = {}
        self._dormant: dict[tuple[str, str], AssignStream] = {}
        """Streams by account and name of accounts that do not have JetStream: kept, and not served."""
        self._taken: dict[str, Interest[str]] = {}
        """What those capture, by account."""
        self._asleep: dict[str, StreamHost] = {}
        """The hosts of such streams, by group."""
        self._services: dict[str, ApiService] = {}
        self._groups: dict[str, StreamHost] = {}
        self._waiting: dict[int, Done] = {}
        self.queue = ApiQueue(engine)
        self.ended = False
        """Whether JetStream is served no more."""
        self.fault = ""
        """Why not, where the disk is to blame."""
        self.meta: Log[MetaEntry]
        self.meta, held = engine.logs.open_meta()
        engine.accounts.watch(self)
        for _, entry in held:
            self._recover(entry)
        self._keeper = MetadataCompaction(engine, self.meta, self.snapshot)
        self.follow_meta()
        self._keeper.look()
        if self.meta.leads():
            engine.logs.clear_unassigned(self._known_groups())

    def _known_groups(self) -> set[str]:
        return {each.group for each in self.assignments()}

    # -- accounts -----------------------------------------------------------------------------------------------

    def account_added(self, account: Account) -> None:
        account.observers.append(self._interest_changed)
        if account.config.jetstream is not None:
            self._enable(account)
        else:
            self._refuse(account)

    def account_changed(self, account: Account) -> None:
        enabled = account.config.jetstream is not None and not self.ended
        known = self.streams.get(account.name)
        if known is not None and enabled:
            known.quota.refresh()
        elif known is not None:
            self._disable(account)
            self._refuse(account)
        elif enabled:
            self._services.pop(account.name).close()
            self._enable(account)

    def account_removed(self, account: Account) -> None:
        account.observers.remove(self._interest_changed)
        if account.name in self.streams:
            self._disable(account)
        elif account.name in self._services:
            self._services.pop(account.name).close()

    def shut_down(self, fault: str = "") -> None:
        """Serve JetStream in no account any more; what is kept stays as it is (PRO-LIV-003)."""
        self.ended, self.fault = True, fault
        for name in list(self.streams):
            self._disable(self.streams[name].account)

    def notify_shutdown(self) -> None:
        """Tell the clients that wait for messages of a consumer that the server stops (CON-PUL-021)."""
        for streams in self.streams.values():
            for host in streams.hosts.values():
                for consumer in host.consumers.values():
                    consumer.service.notify_shutdown()

    def bound(self, bounds: JetStreamBounds) -> None:
        """Hold all accounts together to ``bounds`` from now on (CFG-RLD-002)."""
        self._quota.bounds = bounds
        for streams in self.streams.values():
            streams.quota.refresh()

    def sleeping_accounts(self) -> list[str]:
        """Return the accounts that have streams, and no JetStream, perhaps because they were not asked for yet."""
        return list(dict.fromkeys([account for account, _ in self._dormant]))

    def _refuse(self, account: Account) -> None:
        """Answer in an account without JetStream that it has none (PRO-AUT-010)."""
        if not self.ended:
            self._services[account.name] = ApiService(
                self._engine, self, AccountStreams(account, self._quota), enabled=False
            )

    def _enable(self, account: Account) -> None:
        """Serve JetStream in ``account``, with the streams that were kept for it."""
        streams = AccountStreams(account, self._quota)
        self._quota.join(streams.quota)
        self.streams[account.name] = streams
        self._services[account.name] = ApiService(self._engine, self, streams)
        for name, stream in list(self._dormant):
            if name == account.name:
                self._apply(self._dormant.pop((name, stream)))
        self._taken.pop(account.name, None)

    def _disable(self, account: Account) -> None:
        """Serve JetStream in ``account`` no more; its streams are kept for the day it is enabled again."""
        streams = self.streams.pop(account.name)
        self.queue.late -= streams.forget_proposals()
        self._quota.leave(streams.quota)
        self._services.pop(account.name).close()
        for assignment in streams.assignments.values():
            self._engine.logs.count_assignment(assignment, -1)
            self._make_dormant(assignment)
        for host in streams.hosts.values():
            self._asleep[host.assignment.group] = self._groups.pop(host.assignment.group)
            host.stop_serving()

    def _interest_changed(self, subscription: Subscription, _: int) -> None:
        """Let push consumers look again whether any client listens on their deliver subject (CON-PSH-002)."""
        self._engine.interest_changed(subscription.subject)

    def _recover(self, entry: MetaEntry) -> None:
        """Apply what the metadata log held at the start; streams in memory did not survive (STR-SEQ-004)."""
        if isinstance(entry, AssignStream | ReassignStream):
            entry.reply = b""
        if isinstance(entry, AssignStream) and decode_stream_config(entry.config).storage is StorageKind.MEMORY:
            return
        self._apply(entry)

    # -- the metadata log ---------------------------------------------------------------------------------------

    def leads(self) -> bool:
        """Tell whether this server answers for what no single stream can answer for."""
        return self.meta.leads()

    def propose(self, entry: MetaEntry, done: Done | None = None) -> None:
        """Propose ``entry``; ``done`` is called once it is applied here and this server led all the while.

        Where too many wait for that already, the request is dropped, and nothing is proposed.
        """
        if done is not None and not self.queue.admits_change(len(self._waiting)):
            return
        try:
            index = self.meta.propose(entry)
            if index and done is not None:
                self._waiting[index] = done
                if isinstance(entry, AssignStream) and entry.account in self.streams:
                    self.streams[entry.account].coming[entry.name] = decode_stream_config(entry.config)
                elif isinstance(entry, ReassignStream) and entry.basis and entry.account in self.streams:
                    self.streams[entry.account].updates.setdefault(entry.name, deque())
            if index:
                self.follow_meta()
                self._keeper.look()
        except DiskError as error:
            self._engine.hooks.lose_disk(error)

    def postpone(self, again: Callable[[], None], late: deque[Callable[[], None]]) -> None:
        """Let a request wait among ``late`` ones for the change before it; it is dropped where too many wait."""
        self.queue.postpone(again, late, len(self._waiting))

    def follow_meta(self) -> None:
        """Apply what the metadata log committed."""
        snapshot = self.meta.take_snapshot()
        if snapshot is not None:
            self._restore(snapshot)
        committed = self.meta.take_committed()
        if self._waiting and not self.meta.leads():
            self._waiting.clear()
            for streams in self.streams.values():
                self.queue.late -= streams.forget_proposals()
        while committed:
            for index, entry in committed:
                refused = self._apply(entry)
                account = self.streams.get(entry.account)
                late = None if account is None else account.updates.pop(entry.name, None)
                if account is not None:
                    account.coming.pop(entry.name, None)
                done = self._waiting.pop(index, None)
                if done is not None:
                    done(refused)
                if account is not None and late:
                    account.go_on(entry.name, late)
            committed = self.meta.take_committed()

    def follow_group(self, group: str) -> None:
        """Let the stream of ``group`` follow its log."""
        host = self._groups.get(group)
        if host is not None:
            host.follow_log()

    def snapshot(self) -> bytes:
        """Return all assignments as canonical bytes."""
        return write_assignments(self.assignments())

    def _restore(self, snapshot: bytes) -> None:
        """Make the assignments those of ``snapshot``; a stream whose group is in none was deleted."""
        wanted = {entry.group: entry for entry in read_assignments(snapshot)}
        for streams in self.streams.values():
            for known in list(streams.assignments.values()):
                if known.group not in wanted:
                    self._remove(RemoveStream(known.account, known.name))
        for known in [each for each in self._dormant.values() if each.group not in wanted]:
            self._delete_dormant(known)
        # A sleeping host has no dormant assignment if ``_take_up`` skipped it because of an unreadable disk.
        for group in [group for group in self._asleep if group not in wanted]:
            self._asleep.pop(group).delete()
        self._engine.logs.drop_deleted(set(wanted))
        self._dormant, self._taken = {}, {}
        for entry in wanted.values():
            if entry.account not in self.streams:
                self._keep_dormant(entry)
                continue
            streams = self.streams[entry.account]
            if entry.name not in streams.assignments:
                self._assign(entry)
            elif streams.assignments[entry.name].revision < entry.revision:
                self._change(streams, entry, decode_stream_config(entry.config), b"", "stream_update_response")
            elif entry.move is None:
                self._finish_assignment(
                    FinalizeStream(entry.account, entry.name, entry.group, entry.revision, entry.term)
                )

    def size_of(self, group: str) -> int:
        """Return about how many bytes the state of the stream of ``group`` takes: those of its messages."""
        host = self._groups.get(group)
        return 0 if host is None else host.replica.stream.store.bytes

    def snapshot_of(self, group: str) -> bytes | None:
        """Return the state of the stream of ``group`` as canonical bytes."""
        host = self._groups.get(group)
        return None if host is None else host.replica.snapshot()

    def _apply(self, entry: MetaEntry) -> ApiError | None:
        """Apply a committed entry, or return why it is refused: what was proposed before it has changed the matter."""
        if entry.account not in self.streams:
            return self._keep_dormant(entry)
        match entry:
            case AssignStream():
                return self._assign(entry)
            case ReassignStream():
                return self._reassign(entry)
            case FinalizeStream():
                return self._finish_assignment(entry)
            case RemoveStream():
                return self._remove(entry)
            case _:
                assert_never(entry)

    def _keep_dormant(self, entry: MetaEntry) -> ApiError | None:
        """Apply an entry of an account that has no JetStream here."""
        key = (entry.account, entry.name)
        known = self._dormant.get(key)
        match entry:
            case AssignStream():
                if known is None and not self._overlaps_dormant(entry):
                    self._make_dormant(entry)
                    self._remove_dormant_replica(entry)
            case ReassignStream():
                if known is not None and not self._why_unchanged(known, entry) and not self._overlaps_dormant(entry):
                    self._forget_subjects(known)
                    self._make_dormant(entry.applied_to(known))
            case FinalizeStream():
                if known is not None and entry.finalizes(known):
                    self._dormant[key] = known.finalized(entry.term)
                    self._remove_dormant_replica(self._dormant[key])
            case RemoveStream():
                removed = self._dormant.pop(key, None) if known is not None and entry.means(known) else None
                if removed is not None:
                    self._forget_subjects(removed)
                    self._delete_dormant(removed)
            case _:
                assert_never(entry)
        return None

    def _overlaps_dormant(self, entry: AssignStream | ReassignStream) -> bool:
        """Tell what ``AccountStreams.overlaps`` tells where the account has JetStream: all servers must agree."""
        known, taken = self._dormant.get((entry.account, entry.name)), self._taken.get(entry.account)
        if taken is None:
            return False
        ours = [] if known is None else _subjects_of(known.config)
        colliding = (taken.patterns_colliding(subject) for subject in _subjects_of(entry.config))
        return any(pattern not in ours for patterns in colliding for pattern in patterns)

    def _make_dormant(self, assignment: AssignStream) -> None:
        """Keep a stream that is not served, and note what it captures."""
        self._dormant[assignment.account, assignment.name] = assignment
        taken = self._taken.setdefault(assignment.account, Interest())
        for subject in _subjects_of(assignment.config):
            taken.insert(subject, assignment.name)

    def _delete_dormant(self, assignment: AssignStream) -> None:
        """Remove what this server has of a sleeping stream: a replica, or files that it has not opened."""
        host = self._asleep.pop(assignment.group, None)
        if host is None:
            self._engine.logs.drop_group(assignment)
        else:
            host.delete()

    def _remove_dormant_replica(self, assignment: AssignStream) -> None:
        """Remove the replica of a sleeping stream that others keep by now."""
        host = self._asleep.get(assignment.group)
        if host is not None and not self._engine.logs.keeps(assignment, host.replica.revision):
            del self._asleep[assignment.group]
            host.leave()

    def _forget_subjects(self, assignment: AssignStream) -> None:
        for subject in _subjects_of(assignment.config):
            self._taken[assignment.account].remove(subject, assignment.name)

    def _why_unchanged(self, known: AssignStream | None, entry: ReassignStream) -> ApiError | None:
        """Return why ``entry`` does not change what is ``known``, the subjects aside."""
        if known is None or known.group != entry.group:
            return table.STREAM_NOT_FOUND
        if entry.basis not in (0, known.revision):  # it would undo what was decided in between
            return table.STREAM_RECONFIGURE_IN_PROGRESS
        if not entry.update:
            return table.STREAM_NAME_EXIST if known.config != entry.config else None
        from refjs.jetstream.api.stream_moves import is_placed_alike

        is_free = (
            self._engine.cluster_view.is_standalone or len(entry.peers) > 0
        )  # a lone server is all the choice there is
        if is_free or is_placed_alike(decode_stream_config(entry.config), decode_stream_config(known.config)):
            return None
        return table.STREAM_RECONFIGURE_IN_PROGRESS  # it was to stay where an update before it was not applied yet

    def _assign(self, entry: AssignStream) -> ApiError | None:
        streams = self.streams[entry.account]
        config = decode_stream_config(entry.config)
        known = streams.assignments.get(entry.name)
        if known is not None and entry.upload is not None:
            return table.STREAM_NAME_EXIST_RESTORE_FAILED
        if known is not None:
            return self._reassign(
                ReassignStream(entry.account, entry.name, entry.config, known.group, entry.reply, update=False)
            )
        if streams.overlaps(config):
            return table.STREAM_SUBJECT_OVERLAP
        streams.assign(entry, config)
        self._engine.logs.count_assignment(entry, 1)
        self._take_up(streams, entry, config)
        return None

    def _take_up(self, streams: AccountStreams, assignment: AssignStream, config: StreamConfig) -> None:
        """Host a replica if the assignment names this server, or if the disk has one from an earlier revision.

        An earlier replica is opened before it is removed, because its log may show that the assignment is out of date.
        """
        logs = self._engine.logs
        if logs.keeps(assignment) or logs.has_kept(assignment):
            self._host(streams, assignment, config)
            host = streams.hosts.get(assignment.name)
            if host is not None and not logs.keeps(assignment, host.replica.revision):
                self._forget(streams, host)

    def _host(self, streams: AccountStreams, assignment: AssignStream, config: StreamConfig) -> None:
        """Keep a replica of the stream on this server."""
        host = self._asleep.pop(assignment.group, None) or streams.restored.pop(assignment.group, None)
        if host is None:
            from refjs.jetstream.streams.stream_host import StreamHost

            host = StreamHost(self._engine, streams.account, assignment, config, streams.quota)
        else:
            host.assignment, host.quota = assignment, streams.quota
            self._engine.logs.follow(assignment)  # it may have moved on while its account had no JetStream
        streams.hosts[assignment.name] = host
        self._groups[assignment.group] = host
        reason = self._why_offline(streams, config, host)
        if host.log.fault:
            if len(assignment.holders()) <= 1:  # else others serve it
                streams.offline[config.name] = host.log.fault
        elif reason:
            streams.offline[config.name] = reason
            text = f"Detected unsupported stream '{streams.account.name} > {config.name}': {reason}"
            self._engine.log(Level.WARN, text)
        else:
            host.follow_log()

    def _why_offline(self, streams: AccountStreams, config: StreamConfig, host: StreamHost) -> str:
        """Return why this release cannot serve the stream, or one of its consumers; empty where it can."""
        profile = self._engine.profile
        reason = why_unsupported(config.metadata, profile)
        for name, consumer in host.replica.consumers.items():
            lacking = why_unsupported(consumer.config.metadata, profile)
            if lacking:
                streams.offline_consumers[config.name, name] = lacking
                reason = reason or f'stopped - unsupported consumer "{name}"'
        return reason

    def _reassign(self, entry: ReassignStream) -> ApiError | None:
        streams = self.streams[entry.account]
        known = streams.assignments.get(entry.name)
        refused = self._why_unchanged(known, entry)
        if refused is not None or known is None:
            return refused
        config = decode_stream_config(entry.config)
        if entry.update and streams.overlaps(config):
            return table.STREAM_SUBJECT_OVERLAP
        self._change(streams, entry.applied_to(known), config, entry.reply, entry.kind if entry.update else "")
        return None

    def _finish_assignment(self, entry: FinalizeStream) -> ApiError | None:
        """Note that a stream has arrived on its servers; who kept it before forgets it."""
        streams = self.streams[entry.account]
        known = streams.assignments.get(entry.name)
        if known is None or not entry.finalizes(known):
            return table.STREAM_NOT_FOUND
        final = known.finalized(entry.term)
        streams.assign(final, streams.configs[entry.name])
        host = streams.hosts.get(entry.name)
        if host is not None:
            host.assignment = final
            if self._engine.logs.keeps(final, host.replica.revision):
                self._engine.logs.follow(final)
            else:
                self._forget(streams, host)
        return None

    def _forget(self, streams: AccountStreams, host: StreamHost) -> None:
        """Remove the replica that this server has: others keep the stream."""
        del streams.hosts[host.name]
        del self._groups[host.assignment.group]
        streams.offline.pop(host.name, None)
        host.leave()

    def _change(
        self, streams: AccountStreams, assignment: AssignStream, config: StreamConfig, reply: Subject, kind: str
    ) -> None:
        """Put an assignment into the place of the known one; ``kind`` is that of the answer to an update, or empty."""
        self._engine.logs.count_assignment(streams.assignments[assignment.name], -1)
        self._engine.logs.count_assignment(assignment, 1)
        streams.assign(assignment, config)
        host = streams.hosts.get(assignment.name)
        if host is None:
            self._take_up(streams, assignment, config)
        elif self._engine.logs.keeps(assignment, host.replica.revision):
            self._engine.logs.follow(assignment)
            host.reassign(assignment, reply, kind)
        else:
            host.assignment = assignment
            self._forget(streams, host)

    def _remove(self, entry: RemoveStream) -> ApiError | None:
        streams = self.streams[entry.account]
        known = streams.assignments.get(entry.name)
        if known is None or not entry.means(known):
            return table.STREAM_NOT_FOUND
        streams.remove(entry.name)
        self._engine.logs.count_assignment(known, -1)
        host = streams.hosts.pop(entry.name, None)
        if host is not None:
            del self._groups[host.assignment.group]
            host.delete()
        else:  # files may be left from before the server was down, when it kept the stream
            self._engine.logs.drop_group(known)
        return None

    # -- looking ------------------------------------------------------------------------------------------------

    def free_space(self) -> dict[StorageKind, int]:
        """Return how many bytes are left for new streams, by storage; ``NO_LIMIT`` where there is no bound."""
        hosts = [host for streams in self.streams.values() for host in streams.hosts.values()]
        return self._quota.free_space([host.replica.stream.config for host in hosts])

    def know(self, account: str, about: str) -> list[tuple[str, bytes]]:
        """Return what this server knows of the streams of ``account`` that it leads."""
        streams = self.streams.get(account)
        led = [] if streams is None else [host for host in streams.hosts.values() if host.leading]
        from refjs.jetstream.api import leader_info

        return [(host.name, leader_info.of(host, about)) for host in led]

    def host_of(self, group: str) -> StreamHost | None:
        """Return the stream that is kept here by ``group``, unless its account has no JetStream."""
        return self._groups.get(group)

    def assignments(self) -> list[AssignStream]:
        """Return what is known of all streams, wherever they are kept, and whether they are served here or not."""
        awake = [each for streams in self.streams.values() for each in streams.assignments.values()]
        return [*awake, *self._dormant.values()]

    def assignment_of(self, group: str) -> AssignStream | None:
        """Return what is known of the stream that ``group`` keeps, wherever that is."""
        return next((each for each in self.assignments() if each.group == group), None)

    def check_invariants(self) -> None:
        """Assert every invariant of every stream kept here."""
        for streams in self.streams.values():
            for host in streams.hosts.values():
                host.check_invariants()


def _subjects_of(config: bytes) -> list[Subject]:
    return [subject.encode() for subject in decode_stream_config(config).subjects]
