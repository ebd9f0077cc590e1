"""A stream hosted on this server: the replica, its log, and the client-facing logic that runs on the leader."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.subscription import Subscription
from refjs.core.api_json import answers
from refjs.core.consumer.consumer import Applied, Consumer
from refjs.core.engine.engine import Engine
from refjs.core.engine.logs import build_unreadable_log
from refjs.core.engine.observer import start_entry_and_notify
from refjs.core.engine.request_info import FAST_BATCH, original_reply
from refjs.core.engine.router import Router
from refjs.core.errors import table
from refjs.core.errors.table import ApiError
from refjs.core.jetstream.account_quota import AccountQuota
from refjs.core.jetstream.consumers.acks import Answer
from refjs.core.jetstream.consumers.advisories import Advisories
from refjs.core.jetstream.consumers.consumer_host import PendingChanges
from refjs.core.jetstream.consumers.leadership import Leadership
from refjs.core.jetstream.streams import atomic_batches
from refjs.core.jetstream.streams.admission import (
    check_file_message_size,
    check_fits_stream,
    check_storage_limits,
    name_dialect,
    strip_headers_for_storage,
    validate_no_interest_message,
)
from refjs.core.jetstream.streams.atomic_batches import AtomicBatches
from refjs.core.jetstream.streams.background_work import BackgroundWork
from refjs.core.jetstream.streams.batch_entries import (
    BatchAcks,
    choose_entry_ends,
    make_batch_entry,
    propose_fast_message,
)
from refjs.core.jetstream.streams.checkpoint_timer import CheckpointTimer
from refjs.core.jetstream.streams.consumer_stops import stop_consumers, stop_deleted_consumers
from refjs.core.jetstream.streams.counter_totals import check_total_readable, remove_total_if_lost
from refjs.core.jetstream.streams.direct_get import DirectGet, direct_get_subscriptions
from refjs.core.jetstream.streams.entry_stamps import stamp_entry
from refjs.core.jetstream.streams.expiring_entries import make_adopt_entry
from refjs.core.jetstream.streams.expiry_timer import ExpiryTimer
from refjs.core.jetstream.streams.fast_batches import FastBatches
from refjs.core.jetstream.streams.group_restore import GroupRestore, begin_restore
from refjs.core.jetstream.streams.pending_answers import PendingAnswers
from refjs.core.jetstream.streams.rare_entries import ServedStream, finish_entry, follow_up_rare_entry
from refjs.core.jetstream.streams.removals import delete_consumer, finish_begun_removals, remove_unmatched_messages
from refjs.core.jetstream.streams.rollup_purges import RollupPurges
from refjs.core.jetstream.streams.schedule_endings import raise_rules_if_ends_schedule
from refjs.core.jetstream.streams.scheduler import Scheduler
from refjs.core.jetstream.streams.sources import Sources
from refjs.core.jetstream.streams.stream_pause import StreamPause
from refjs.core.jetstream.streams.stream_reports import build_stream_info, encode_unstored_ack, publish_terminated
from refjs.core.jetstream.streams.subject_mapping import make_subject_mapping
from refjs.core.jetstream.waiting_requests import WaitingRequests
from refjs.core.replica.entries import (
    Adopt,
    DeleteConsumer,
    ForConsumer,
    GroupEntry,
    PublishBatch,
    Publishes,
    RareEntry,
)
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.replica.outcomes import (
    BatchStored,
    GroupOutcome,
    PublishOutcomes,
    Unfinished,
    list_rollup_purges,
)
from refjs.core.replica.replica import Replica
from refjs.core.stream import copying, counter
from refjs.core.stream.copied import Copied
from refjs.core.stream.entries import (
    Configure,
    MessageLost,
    Publish,
    Purge,
    Skipped,
    Stored,
)
from refjs.core.stream.publish_headers import msg_id_if_only_header
from refjs.core.types.config import Retention, StreamConfig
from refjs.core.types.log_line import Level
from refjs.core.types.message import LostMessage, Message
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.records import StreamInfo
from refjs.core.types.steps import Steps, finish
from refjs.core.types.units import Nanos, Seq, Subject
from refjs.core.wire import headers

_PLAIN_MAX: Final = 31 << 20
"""Messages with a body above this size need an exact check against the file storage size limit."""
_STORED_EXTRA_MAX: Final = 30
"""The most that a message without headers takes in a store, in addition to its subject and its body."""
_CONSUMER_START_WORK: Final = 4
type _Propose = "Callable[[Publish | Publishes, list[Subject]], None]"


@final
class StreamHost(ServedStream):
    """One stream hosted on this server."""

    __slots__ = (
        "_acks", "_answers", "_background", "_batch_acks", "_batches", "_buffer", "_checkpoints", "_forgotten",
        "_last_timestamp", "_limiting", "_listening_to", "_pending_answers", "_rollups", "_sources", "_subscriptions",
        "_was_open", "account", "advisories", "assignment", "consumers", "engine", "expiry", "fast_batches",
        "leadership", "leading", "log", "mapping", "name", "pause", "pending_changes", "quota", "replica", "restoring",
        "scheduler", "waiting",
    )  # fmt: skip

    def __init__(
        self, engine: Engine, account: Account, assignment: AssignStream, config: StreamConfig, quota: AccountQuota
    ) -> None:
        self.engine = engine
        self.account = account
        self.assignment = assignment
        self.name = config.name
        self.quota = quota
        self.advisories = Advisories(engine, account, config.name)
        self.consumers = {}
        self.leading = False
        self.leadership = Leadership()
        self.restoring: GroupRestore | None = None
        """The restore that this replica is running as leader, or None if no restore is in progress."""
        self.waiting = WaitingRequests(engine, self.receive, lambda backlog: self.log.report_backlog(backlog))  # noqa: PLW0108
        self.pause = StreamPause(self)
        self.scheduler = Scheduler(
            engine, self.propose, self.timestamp, self.transformed_subject, self.remove_unreadable_message, self.waiting
        )
        self._rollups = RollupPurges(self)
        self._last_timestamp: Nanos = 0
        self._limiting = config
        """The latest configuration that the leader has applied or proposed. Its ``max_bytes`` holds for proposals."""
        self.expiry = ExpiryTimer(self)
        self._background = BackgroundWork(self)
        self._checkpoints = CheckpointTimer(engine, lambda: self.log)
        self._subscriptions: list[Subscription] = []
        self._listening_to = config
        self.mapping = make_subject_mapping(engine, account, config)
        self._acks = PubAcks(engine, account, config.name)
        self._batch_acks = BatchAcks(self._acks.prefix, self._acks.send_raw, self._acks.send_error)
        self._buffer = PublishBuffer(
            engine.router, self._propose_messages, lambda row: choose_entry_ends(self.log, row, self.replica.sizes)
        )
        self._answers: dict[int, Answer] = {}
        self.pending_changes = PendingChanges()
        self._batches = AtomicBatches(
            engine, config.name, self.advisories, self._propose_atomic_batch, self._acks.send_raw
        )
        self.fast_batches = FastBatches(
            engine, config.name, self._propose_fast_message, self._acks.send_raw, self._batch_acks.acknowledge_batch
        )
        self._sources = Sources(engine, account, self)
        self._pending_answers = PendingAnswers(engine, account, self.advisories, self.info, self)
        self._pending_answers.queue_create_response(assignment.reply)
        self.replica: Replica
        self._forgotten: list[str] = []
        """The consumers that do not survive a server restart and must now be deleted (CON-CFG-024, CON-CFG-029)."""
        self._was_open = False
        self.open_log(config)

    def open_log(self, config: StreamConfig) -> None:
        """Recover the replica from its files, or create it. If that fails, ``log.fault`` is set."""
        self.log, self.replica = self.engine.logs.open_group(self.assignment, config, self.engine.profile)
        self.log.pause = self.pause
        self.engine.free_discarded_messages(self.replica.stream.store.discarded)  # The replay may have purged it.
        if not self._was_open:
            consumers, self._was_open = self.replica.consumers.values(), not self.log.fault
            self._forgotten = [each.name for each in consumers if each.config.mem_storage or each.config.direct]

    def close_log(self, read_error: str) -> None:
        """Discard the replica in memory, which a read error may have left half changed. May raise ``DiskError``."""
        self.pause.cancel()
        self.engine.logs.close_group(self.assignment)
        stream, self.log = self.replica.stream, build_unreadable_log(read_error)
        self.stop_serving()
        self._acks.forget()
        self.replica = Replica(stream.config, stream.created, self.engine.profile, None, self.replica.sizes)
        stream.free_memory()
        self.engine.free_discarded_messages(stream.store.discarded)

    # -- leadership ---------------------------------------------------------------------------------------------

    def process_log_changes(self) -> None:
        """Apply newly committed entries, and start or stop serving clients if leadership has changed.

        A deposed leader must stop serving before it applies new entries. A deposed leader could otherwise mistake an
        entry from the new leader for one of its own proposals.
        """
        snapshot = self.log.take_snapshot_to_restore()
        if snapshot is not None:
            self.pause.cancel()
            self.stop_serving()
            self.replica = self.engine.logs.restore(self.assignment, snapshot, self.engine.profile)
            # The server that created the snapshot has already replied to the pending create and update requests.
            if self.replica.revision >= self.assignment.revision:
                self._pending_answers.send_or_discard_queued(leading=False)
        was_paused = self.pause.is_on
        if was_paused:
            self._stop_serving_if_deposed()
            self.pause.continue_job()
        self.drain()
        if was_paused:
            self.pause.run_deferred()
        if self.log.leads() and not self.leading and not self.pause.is_on:
            self.leading = True
            self.restoring = begin_restore(self.engine, self.account, self.quota, self)
            self.quota.mark_usage_stale(self.name)
            if self.restoring is None:  # A standalone server starts its streams before it has clients.
                self._start_serving(may_pause=not self.engine.cluster_view.is_standalone)

    def apply_restore_part(self, part: GroupEntry) -> None:
        """Append and apply one entry of a restore, before the stream starts serving clients (STR-RST-003)."""
        stamp_entry(self, part)
        self.log.propose(part)
        self.drain()

    def discard(self) -> None:
        """Delete all local data of a stream that was removed or could not be restored."""
        self.pause.cancel()
        self._background.cancel()
        self.engine.timers.cancel_and_release(self._checkpoints.timer)
        self.engine.logs.drop_group(self.assignment)
        self.replica.stream.free_memory()
        self.engine.free_discarded_messages(self.replica.stream.store.discarded)

    def _start_serving(self, *, may_pause: bool = False) -> None:
        forgotten, self._forgotten = self._forgotten, []
        is_interest = self.replica.stream.config.retention is Retention.INTEREST
        for name in forgotten:
            self.propose(DeleteConsumer(name, keeps_messages=is_interest))
        self._subscribe_to_subjects()
        if may_pause and not self.pause.is_on:
            self.pause.read(self._take_over(is_elected=True))
        else:
            finish(self._take_over(is_elected=may_pause))

    def _take_over(self, *, is_elected: bool) -> Steps[None]:
        """Start the consumers and the stream's own work, unless this server is deposed meanwhile."""
        for consumer in list(self.replica.consumers.values()):
            self.start_serving_consumer(consumer, takes_over=True)
            yield _CONSUMER_START_WORK
            if not self.leading:
                return
        if is_elected:
            yield from remove_unmatched_messages(self)
        if not self.leading:
            return
        self.scheduler.start_serving(self.replica.stream)
        self._rollups.take_over()
        finish_begun_removals(self)
        # The update may have been confirmed without a leader, or an older leader may have begun its removals.
        self._propose_config_if_stale(pauses=len(self.replica.stream.store) > 0)
        self.expiry.start()
        self._sources.follow(self.replica.stream.config)
        self.engine.start_job(self.leader_advisory_publisher().publish_leader_elected(lambda: self.leading))

    def _propose_config_if_stale(self, *, pauses: bool = False) -> None:
        """Propose the latest stream configuration from the metadata log if the replica has an older revision."""
        if self.replica.revision < self.assignment.revision:
            self._limiting = decode_stream_config(self.assignment.config)
            self._propose_entry(make_adopt_entry(self.assignment, self.timestamp()), None, pauses=pauses)
        else:
            self._limiting = self.replica.stream.config  # This server's metadata can lag behind the stream's log.
            self._pending_answers.send_or_discard_queued(leading=self.leading)

    def stop_serving(self) -> None:
        """Stop serving clients, because this replica is no longer the leader or the stream was removed."""
        self.leading = False
        self.quota.mark_usage_stale(self.name)
        self.replica.stream.store.finish_deleted_seq_scans()
        if self.restoring is not None:
            self.restoring.stop()
            self.restoring = None
        for subscription in self._subscriptions:
            self.account.unsubscribe(subscription)
        self._subscriptions = []
        hosts = self._silence_consumers("Leadership Change")
        if hosts:
            self.engine.consumer_stops.run(stop_consumers(hosts, "Leadership Change"))
        self._buffer.forget()
        self.waiting.forget_publishes()
        self.pause.forget_deferred()
        self._answers.clear()
        self.pending_changes.clear_and_run_queued_requests()
        self._batches.close()
        self.fast_batches.close()
        self._sources.stop()
        self.scheduler.stop_serving()
        self.expiry.stop()

    def delete(self) -> None:
        """Stop serving a deleted stream and remove its data (STR-DEL-001)."""
        if self.leading and self.restoring is None and self.replica.consumers:
            self.engine.consumer_stops.run(stop_deleted_consumers(self, self._silence_consumers("Consumer Deleted")))
        if self.leading:
            self.advisories.stream_action("delete")
        self._sources.stop(for_good=True)
        self.remove_local_replica()

    def remove_local_replica(self) -> None:
        """Stop serving the stream and remove the local replica, for example after the stream has moved."""
        self.stop_serving()
        self.discard()

    def _subscribe_to_subjects(self) -> None:
        """Subscribe to the stream's configured subjects and direct get subjects."""
        config = self._listening_to = self.replica.stream.config
        self.mapping = make_subject_mapping(self.engine, self.account, config)
        for subscription in self._subscriptions:
            self.account.unsubscribe(subscription)
        self._subscriptions = [Subscription(s.encode(), sink=self.receive, stores=True) for s in config.subjects]
        direct = DirectGet(self, self.account)
        if config.allow_direct:
            self._subscriptions += direct_get_subscriptions(self.name, direct.receive)
        self._subscriptions += self._sources.mirror_direct_subscriptions(config, direct.receive)
        self.account.add_subscriptions(self._subscriptions)

    def apply_assignment(self, assignment: AssignStream, reply: Subject, kind: str) -> None:
        """Handle a new assignment, which results from a stream update or a repeated create request (STR-CRT-003)."""
        self.assignment = assignment
        if kind:
            self._pending_answers.queue_update_response(reply, kind)
        else:
            self._pending_answers.queue_already_exists_response(reply)
        has_copy = self.replica.revision or not assignment.is_moving_to(self.engine.options.server_name)
        if not self.leading and has_copy and self.engine.cluster_view.leaderless(assignment):
            self._pending_answers.send_latest()  # The metadata has the change, and the next leader applies it first.
        if self.leading and self.restoring is None:
            self._propose_config_if_stale()
        elif self.replica.revision >= assignment.revision:
            self._pending_answers.send_or_discard_queued(leading=self.leading)

    # -- proposing ----------------------------------------------------------------------------------------------

    def take_timestamps(self, count: int) -> Nanos:
        latest = max(self._last_timestamp, self.replica.stream.store.last_ts or 0)
        first = max(self.engine.message_clock.take_timestamps(self.engine.now, count), latest + 1)
        self._last_timestamp = first + count - 1
        return first

    def receive(self, message: Message) -> bool:
        """Store a published message, batching consecutive plain messages into one log entry (STR-PUB-001)."""
        if (self.engine.paused or self.waiting.must_wait) and self._hold_if_paused(message):
            return True
        router, reply = self.engine.router, message.reply
        if self.log.is_overloaded:
            self._refuse_publish(reply, table.STREAM_TOO_MANY_REQUESTS)
            return True
        is_due = self.quota.is_watched and self.quota.count_bytes_and_precheck(len(message.body))
        is_plain = not (
            message.header_size
            or is_due
            or len(message.body) > _PLAIN_MAX
            or 0 < self._limiting.max_bytes < len(message.body) + len(message.subject) + _STORED_EXTRA_MAX
            or router.trace is not None
            or reply.endswith(FAST_BATCH)
        )
        if not is_plain:
            if router.deferred is not None:
                router.propose_deferred()
            self._receive_publish_individually(message, is_due=is_due)
        else:
            subject = self.transformed_subject(message.subject)
            self._buffer.add(Publish(subject, 0, message.body, 0), reply)
        return True

    def _hold_if_paused(self, message: Message) -> bool:
        """Return whether a publish must wait. If so, it is passed to ``receive`` again afterwards."""
        trace = self.engine.router.trace
        if trace is not None and trace.only:
            return False
        if not self.waiting.must_wait:
            self.pause.await_room(message)
        if self.waiting.must_wait and self.waiting.is_overloaded():
            self._refuse_publish(message.reply, table.STREAM_TOO_MANY_REQUESTS)
        elif self.waiting.must_wait:
            self.waiting.add_publish(message)
        return self.waiting.must_wait

    def _propose_messages(self, entry: Publish | Publishes, publishers: list[Subject]) -> None:
        """Propose published messages to the log, unless this replica is not the leader."""
        messages = [entry] if isinstance(entry, Publish) else entry.messages
        if self.pause.defers:
            self.pause.defer(partial(self._buffer.propose_rows, messages, publishers))
            return
        timestamp = self.take_timestamps(len(messages))
        for message in messages:
            message.timestamp, timestamp = timestamp, timestamp + 1
        index = self.log.propose(entry)
        if index == 0:
            return
        config = self.replica.stream.config
        if not config.no_ack:
            self._acks.expect(index, publishers)
        if self.engine.router.trace is not None and isinstance(entry, Publish):
            self._answers[index] = self.engine.router.trace.defer_until_stored(self.name, entry.subject)
        if config.allow_rollup_hdrs and config.retention is Retention.INTEREST:
            self._rollups.anticipate(index, entry)
        self.drain()

    def _receive_publish_individually(self, published: Message, *, is_due: bool) -> None:
        """Store a message that needs individual handling, checking the storage limits first if ``is_due`` is true."""
        block = published.headers()
        needs_care = len(block) > 0 and (msg_id_if_only_header(block) is None or self.engine.router.trace is not None)
        control = original_reply(published) if needs_care else published.reply
        if needs_care:
            kept = strip_headers_for_storage(
                self.scheduler.clear_unknown_time_zone(block), is_traced=self.engine.router.trace is not None
            )
            published = published if kept == block else published.with_headers(kept)
        subject, reply = self.transformed_subject(published.subject), published.reply
        trace = self.engine.router.trace
        if trace is not None and trace.only:
            trace.stored(self.name, subject, interest=self.replica.would_retain_subject(subject))
            return
        message = Publish(subject, published.header_size, published.body, self.timestamp())
        config = self.replica.stream.config
        if config.allow_msg_schedules:
            raise_rules_if_ends_schedule(self.engine, message)
        if needs_care:
            name_dialect(self.engine, message)
        refused = check_file_message_size(config.storage, message) or check_fits_stream(
            self.engine, self.replica, self._limiting, message
        )
        is_atomic = needs_care and bool(headers.get(published.headers(), atomic_batches.ID))
        if refused is None and config.allow_msg_counter:
            refused = check_total_readable(self.engine, self.replica.stream, subject)
        if refused is None and is_due and not config.sealed:
            refused = self._check_storage_limits([message], is_atomic=is_atomic)
        is_fast = control.endswith(FAST_BATCH) and self.engine.profile.fast_batches
        if is_fast and (refused is None or self.fast_batches.can_report_error(refused, is_next=not self._answers)):
            self.fast_batches.receive(config, message, reply, control, refused)
        elif refused is not None:
            self._refuse_publish(reply, refused)
        elif is_atomic and self.engine.profile.atomic_batches:
            self._batches.receive(config, message, b"" if config.no_ack else reply)
        elif needs_care and (refused := validate_no_interest_message(self.replica, message)) is not None:
            self._refuse_publish(reply, refused)
        elif config.allow_msg_counter and (lost := remove_total_if_lost(self, self.assignment, subject)) is not None:
            self._refuse_publish(reply, lost)
        else:
            self._propose_messages(message, [reply])

    def _refuse_publish(self, reply: Subject, error: ApiError) -> None:
        if reply and not self.replica.stream.config.no_ack:
            self._acks.send_error(reply, error)

    def _check_storage_limits(self, messages: list[Publish], *, is_atomic: bool = False) -> ApiError | None:
        return check_storage_limits(self.engine, self.account, self.quota, self.replica, messages, is_atomic=is_atomic)

    def transformed_subject(self, subject: Subject) -> Subject:
        return subject if self.mapping is None else self.mapping.stored_as(subject)

    def check_can_store(self, message: Publish) -> ApiError | None:
        stream = self.replica.stream
        is_due = self.quota.is_watched and self.quota.count_bytes_and_precheck(len(message.body))
        over = is_due and self._check_storage_limits([message])
        over = over or check_fits_stream(self.engine, self.replica, self._limiting, message)
        return over or copying.check_can_store_copy(stream, message, mirrored=stream.config.mirror is not None)

    def propose(self, entry: GroupEntry, answer: Answer | None = None) -> None:
        """Propose a log entry, and call ``answer`` with the result after this replica applies the entry."""
        self._propose_entry(entry, answer, pauses=False)

    def propose_and_pause(self, entry: GroupEntry) -> None:
        self._propose_entry(entry, None, pauses=True)

    def _propose_entry(self, entry: GroupEntry, answer: Answer | None, *, pauses: bool) -> None:
        if self.pause.defers:
            self.pause.defer(partial(self._propose_entry, entry, answer, pauses=pauses))
            return
        if self.engine.router.witness is not None:
            self.engine.router.witness.on_entry_proposed(self.assignment.group, entry)
        stores_markers = stamp_entry(self, entry)
        index = self.log.propose(entry)
        if index == 0:
            return
        if pauses or stores_markers:
            self.pause.await_entry(index)
        if answer is not None:
            self._answers[index] = answer
        if isinstance(entry, (Publish, PublishBatch)):
            self._rollups.anticipate(index, entry)
        self.drain()

    def delete_consumer(self, name: str, answer: Answer) -> None:
        delete_consumer(self, name, answer)

    def remove_unreadable_message(self, loss: LostMessage) -> None:
        """Log that a message cannot be read from disk, and remove the message if no replica or origin has a copy."""
        repair = self.engine.logs.peer_repair
        is_requested = repair is not None and repair.request_lost_message(self.assignment, self.replica, loss)
        if not is_requested and not self._sources.take_over_lost_copy(loss):
            self.engine.log(Level.ERROR, f"JetStream stream '{self.account.name} > {self.name}': {loss}")
            self.propose(MessageLost(loss.seq, self.timestamp(), rules=self.engine.cluster_view.rules))

    # -- queries ------------------------------------------------------------------------------------------------

    def info(self) -> StreamInfo:
        """Return the stream's configuration and state for an API response (STR-INF-001)."""
        if self.engine.router.witness is not None:
            self.engine.router.witness.on_stream_counted(self.assignment.group)
        return self.monitoring_info()

    def monitoring_info(self) -> StreamInfo:
        """Return the stream's present configuration and state, even in the middle of a removal (EVT-MON-005)."""
        info = build_stream_info(self.engine, self.replica, self.assignment, is_leader=self.leading)
        self._sources.add_status_to_info(info)
        return info

    # -- applying -----------------------------------------------------------------------------------------------

    def drain(self) -> None:
        """Apply the newly committed entries and reply to the clients that are waiting for them."""
        pause = self.pause
        if pause.is_on:
            return
        committed = pause.unapplied or self.log.take_committed()
        if pause.unapplied:
            pause.unapplied = []
        self._stop_serving_if_deposed()
        if committed:
            self._checkpoints.has_new_entries = True
        if self._checkpoints.timer.deadline is None and self.log.needs_checkpoint():
            self._checkpoints.wait_until_idle()
        while committed:
            self._apply_entries(committed)
            if self.pause.is_on:
                return
            committed = self.log.take_committed()
        if self.replica.stream.store.must_spill and self._background.spilling.deadline is None:
            self.engine.timers.set_for_next_turn(self._background.spilling)

    def _stop_serving_if_deposed(self) -> None:
        if self.leading and not self.log.leads():
            self.stop_serving()
        if not self.leading and not self.log.hands_over():
            self._acks.forget()

    def _apply_entries(self, committed: list[tuple[int, GroupEntry]]) -> None:
        """Apply the entries in order, until the stream is paused."""
        replica, notify = self.replica, self.engine.on_entry_applied
        replica.applies_format_5 = self.log.took_format_5
        for at, (index, entry) in enumerate(committed):
            before = replica.stream.store.last_seq
            if notify is None:
                outcome = replica.start_entry(entry)
            else:
                outcome = start_entry_and_notify(notify, self.assignment, index, replica, entry)
            if isinstance(outcome, Unfinished):
                if self.engine.router.witness is not None:
                    self.engine.router.witness.on_long_entry_started(self.assignment.group, entry)
                self.pause.apply(finish_entry(self, index, entry, before, outcome.steps))
            else:
                self.follow_up_entry(index, entry, before, outcome)
            if self.pause.is_on:
                self.pause.unapplied = committed[at + 1 :] + self.pause.unapplied
                return
        replica.applies_format_5 = False

    def follow_up_entry(self, index: int, entry: GroupEntry, before: Seq, outcome: GroupOutcome) -> None:
        if self.quota.limits_bytes:
            self.quota.mark_usage_stale(self.name)
        if self.log.has_journal:
            self.log.record_last_seq_change(index, before, self.replica.stream.store.last_seq)
        if self.leading:
            self._on_entry_applied(index, entry, outcome)
        else:
            self.replica.terminated.clear()  # Only the leader publishes advisories for terminated deliveries.
            config = self.replica.stream.config
            self._acks.send_acks_after_stepdown(index, outcome, is_counter=config.allow_msg_counter)
            if config.allow_rollup_hdrs and isinstance(outcome, (Skipped, BatchStored)):
                self._rollups.add(list_rollup_purges(outcome), self.log)
        if not isinstance(entry, (Publish, Publishes)):
            self._follow_up_on_every_replica(entry)
        if self.pause.awaited:
            self.pause.note_applied(index)

    def _follow_up_on_every_replica(self, entry: GroupEntry) -> None:
        if isinstance(entry, Purge):
            self._rollups.on_purge_applied(entry)
        if isinstance(entry, Adopt):
            self._on_config_applied(entry)
        elif isinstance(entry, (Purge, DeleteConsumer)):
            self.engine.free_discarded_messages(self.replica.stream.store.discarded)
        self._checkpoints.expedite_if_change(entry)

    def check_invariants(self) -> None:
        """Assert the replica's invariants, and assert that a follower has no leftover leader state.

        State left over from an earlier term as leader would block the replica the next time it becomes the leader.
        """
        if not self.pause.is_on:
            self.replica.check_invariants()
        assert self.leading or not (
            self.expiry.is_proposed or self._answers or self.pending_changes.has_pending_change() or self.consumers
        )

    def _on_config_applied(self, entry: Adopt) -> None:
        """Start serving a stream whose restore has just completed, or send the pending responses to a stream update."""
        if self.restoring is not None:
            self.restoring.stop()
            self.restoring = None
            self.quota.mark_usage_stale(self.name)
            self._start_serving()
        elif entry.revision >= self.assignment.revision:
            self._pending_answers.send_or_discard_queued(leading=self.leading)

    def _on_entry_applied(self, index: int, entry: GroupEntry, outcome: GroupOutcome) -> None:
        if isinstance(entry, Publish):
            self._ack_publishes_and_notify(index, [outcome])
        elif isinstance(entry, Publishes):
            assert isinstance(outcome, PublishOutcomes)
            self._ack_publishes_and_notify(index, outcome.outcomes)
        elif isinstance(entry, ForConsumer):
            host = self.consumers.get(entry.name)
            if host is not None and isinstance(outcome, Applied):
                host.applied(entry.entry, outcome)
        elif isinstance(entry, Copied):
            if isinstance(outcome, Stored):
                self.on_message_stored(outcome)
        else:
            follow_up_rare_entry(self, entry, outcome)
        if isinstance(outcome, (Skipped, BatchStored)):
            self._rollups.add(list_rollup_purges(outcome), self.log)  # The loop in ``drain`` applies the purges.
        if self.replica.terminated:
            publish_terminated(self.replica.terminated, self.consumers, entry, outcome)
            self.replica.terminated.clear()
        if self._answers:
            answer = self._answers.pop(index, None)
            if answer is not None:
                answer(outcome)

    def _ack_publishes_and_notify(self, index: int, outcomes: Sequence[GroupOutcome]) -> None:
        """Send the publish acks for a log entry, and do what ``on_message_stored`` does for each message."""
        publishers = self._acks.pop_reply_subjects(index)
        is_counter = self.replica.stream.config.allow_msg_counter
        woken: tuple[Consumer, ...] = ()
        for number, outcome in enumerate(outcomes):
            if publishers and publishers[number]:
                self._acks.send(publishers[number], outcome, is_counter=is_counter)
            if isinstance(outcome, Stored):
                if self.consumers:
                    woken = self._wake_consumers(outcome.message.subject, woken)
                self._start_timers_and_republish(outcome)

    def on_message_stored(self, stored: Stored) -> None:
        if self.consumers:
            self._wake_consumers(stored.message.subject, ())
        self._start_timers_and_republish(stored)

    def _wake_consumers(self, subject: bytes, woken: tuple[Consumer, ...]) -> tuple[Consumer, ...]:
        """Wake and return the consumers of ``subject``. Consecutive messages often have the same ones, ``woken``."""
        consumers = self.replica.consumers_for_subject(subject)
        if consumers != woken:
            for consumer in consumers:
                self.engine.wake(self.consumers[consumer.name])
        return consumers

    def _start_timers_and_republish(self, stored: Stored) -> None:
        message, stream = stored.message, self.replica.stream
        may_have_ttl = message.header_size and stream.expiry.honours_ttl
        if may_have_ttl or (stream.config.max_age and self.expiry.timer.deadline is None):
            self.expiry.schedule_next_expiry()
        if stream.schedules.fired:
            self.scheduler.stored(message)
        if self.mapping is not None:
            self.mapping.republish_message(stored)

    def _propose_fast_message(self, message: Publish, answer: Answer) -> None:
        propose_fast_message(lambda: self.replica.stream, self.propose, message, answer, is_next=not self._answers)

    def _propose_atomic_batch(self, batch_id: bytes, messages: list[Publish], reply: Subject) -> None:
        """Propose an atomic batch as one log entry, and reply after the entry is applied (STR-BAT-003)."""
        size = sum([len(each.body) for each in messages])
        is_due = self.quota.is_watched and self.quota.count_bytes_and_precheck(size)
        entry = make_batch_entry(self.replica.stream, messages, self.timestamp())
        decided = (self._check_storage_limits(messages, is_atomic=True) if is_due else None) or entry
        if isinstance(decided, PublishBatch):
            self.propose(decided, partial(self._batch_acks.reply_to_commit, reply, batch_id) if reply else None)
        elif reply:
            self._acks.send_error(reply, decided)

    def on_removal_or_config_change(self, entry: RareEntry) -> None:
        # Every configuration update also checks for expired messages (STR-LIM-010).
        if isinstance(entry, Configure | Adopt):
            self.expiry.note_expiry_check()
        if self.replica.stream.config != self._listening_to:
            self._subscribe_to_subjects()
            self._sources.follow(self._listening_to)
            if not self._listening_to.allow_atomic:
                self._batches.close()
            if not self._listening_to.allow_batched:
                self.fast_batches.close()
        self.expiry.schedule_next_expiry()


@final
class PublishBuffer:
    """The messages that a stream received in the current event loop turn and has not proposed to its log yet."""

    def __init__(self, router: Router, propose: _Propose, row_ends: Callable[[list[Publish]], list[int]]) -> None:
        """``row_ends`` splits the buffered messages into log entries, and returns the end position of each entry."""
        self._row_ends = row_ends
        self._router = router
        self._propose = propose
        self._messages: list[Publish] = []
        self._publishers: list[Subject] = []
        """The reply subject of each buffered message."""

    def add(self, message: Publish, publisher: Subject) -> None:
        """Buffer a message so that it is proposed together with the messages that immediately follow it."""
        if not self._messages:
            self._router.defer_proposal(self._propose_buffered_messages)
        self._messages.append(message)
        self._publishers.append(publisher)

    def forget(self) -> None:
        """Discard the buffered messages, for example because this server is no longer the leader."""
        self._messages, self._publishers = [], []

    def _propose_buffered_messages(self) -> None:
        messages, publishers = self._messages, self._publishers
        self._messages, self._publishers = [], []
        self.propose_rows(messages, publishers)

    def propose_rows(self, messages: list[Publish], publishers: list[Subject]) -> None:
        """Propose ``messages`` in as few entries as the log allows."""
        if len(messages) == 1:
            self._propose(messages[0], publishers)
        elif messages:
            begin = 0
            for end in self._row_ends(messages):
                row = messages[begin:end]
                self._propose(row[0] if len(row) == 1 else Publishes(row), publishers[begin:end])
                begin = end


@final
class PubAcks:
    """Sends the publish acks for one stream."""

    def __init__(self, engine: Engine, account: Account, name: str) -> None:
        self._router = engine.router
        self._account = account
        self._name = name
        self.prefix = answers.pub_ack_prefix(name, engine.options.domain)
        self._awaited: dict[int, list[Subject]] = {}

    def expect(self, index: int, replies: list[Subject]) -> None:
        """Record the reply subject (possibly empty) of each message in the log entry at ``index``."""
        self._awaited[index] = replies

    def forget(self) -> None:
        """Discard all pending publish acks, because another server is now the leader."""
        self._awaited.clear()

    def pop_reply_subjects(self, index: int) -> list[Subject] | None:
        """Remove and return the reply subjects for the log entry at ``index``, or return None if there are none."""
        publishers = self._awaited.get(index)
        if publishers is not None:
            del self._awaited[index]
        return publishers

    def send_acks_after_stepdown(self, index: int, outcome: GroupOutcome, *, is_counter: bool) -> None:
        """Send any pending publish acks for the log entry at ``index`` after this replica has lost leadership."""
        if not self._awaited:
            return
        outcomes = outcome.outcomes if isinstance(outcome, PublishOutcomes) else [outcome]
        for reply, each in zip(self.pop_reply_subjects(index) or (), outcomes, strict=False):
            if reply:
                self.send(reply, each, is_counter=is_counter)

    def send(self, reply: Subject, outcome: GroupOutcome, *, is_counter: bool) -> None:
        """Send an ack or an error to one publisher."""
        if isinstance(outcome, Stored):
            message = outcome.message
            total = b',"val":"%b"' % (counter.value_from_message(message) or b"") if is_counter else b""
            self.send_raw(reply, b"%b%d%b}" % (self.prefix, message.seq, total))
        elif body := encode_unstored_ack(self._name, self.prefix, outcome):
            self.send_raw(reply, body)

    def send_error(self, reply: Subject, error: ApiError) -> None:
        """Send a publisher the error that explains why its message was not stored."""
        self.send_raw(reply, answers.encode_pub_ack_error(self._name, error))

    def send_raw(self, reply: Subject, body: bytes) -> None:
        """Send ``body`` to a publisher."""
        self._router.queue_server_message(self._account, Message(reply, b"", 0, body), self._name)
