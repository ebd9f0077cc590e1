"""What a stream's host does after the log entries that do not occur once per message, and after long ones."""

from abc import abstractmethod
from typing import assert_never

from refjs.core.account.account import Account
from refjs.core.consumer.consumer import Consumer
from refjs.core.jetstream.consumers.consumer_host import ConsumerHost
from refjs.core.jetstream.consumers.leadership import Leadership
from refjs.core.jetstream.streams.expiry_timer import ExpiryTimer
from refjs.core.jetstream.streams.group_restore import GroupRestore, RestoringGroup
from refjs.core.jetstream.streams.leader_advisories import LeaderAdvisories
from refjs.core.jetstream.streams.scheduler import Scheduler
from refjs.core.jetstream.streams.stream_reports import publish_terminated
from refjs.core.jetstream.streams.subject_mapping import SubjectMapping
from refjs.core.replica.entries import (
    Adopt,
    BeginRemoval,
    CreateConsumer,
    DeleteConsumer,
    GroupEntry,
    PublishBatch,
    RareEntry,
    ReleaseForConsumer,
    RemoveUnneeded,
    RestorePart,
)
from refjs.core.replica.outcomes import (
    BatchStored,
    ConsumerMade,
    GroupOutcome,
)
from refjs.core.stream.copied import PassOver
from refjs.core.stream.entries import (
    Configure,
    DeleteMessage,
    Expire,
    Fire,
    MessageLost,
    Purge,
    PurgeRange,
    Removed,
    Stored,
    TrimPerSubject,
    TrimRange,
)
from refjs.core.types.records import GroupInfo
from refjs.core.types.steps import Steps, split_into_chunks
from refjs.core.types.units import Nanos, Seq


class ServedStream(RestoringGroup):
    """The part of a stream's host that no publish passes through, and what the follow-up of a rare entry needs."""

    account: Account
    consumers: dict[str, ConsumerHost]
    expiry: ExpiryTimer
    scheduler: Scheduler
    mapping: SubjectMapping | None
    restoring: GroupRestore | None

    @abstractmethod
    def follow_up_entry(self, index: int, entry: GroupEntry, before: Seq, outcome: GroupOutcome) -> None:
        """Do what follows from an applied entry. ``before`` is the stream's last sequence before it."""

    @abstractmethod
    def on_message_stored(self, stored: Stored) -> None:
        """Wake the consumers of a newly stored message, update the timers, and republish the message if configured."""

    @abstractmethod
    def on_removal_or_config_change(self, entry: RareEntry) -> None:
        """Update subscriptions, sources and the expiry timer after a message removal or a configuration change."""

    @abstractmethod
    def take_timestamps(self, count: int) -> Nanos:
        """Return the first of ``count`` timestamps after those of all stored and proposed messages (STR-SEQ-005)."""

    def timestamp(self) -> Nanos:
        """Return the current time, or a time just after the last entry if a previous leader's clock was ahead.

        A stored message gets its final timestamp from ``take_timestamps``.
        """
        now, latest = self.engine.now, self.replica.stream.timestamp
        return now if now + self.engine.message_clock.lead >= latest else latest + 1

    def resume_after_unreadable_message(self) -> None:
        """Continue the deliveries and schedules that waited for an unreadable message."""
        for consumer in self.consumers.values():
            consumer.wake()
        if self.leading and self.restoring is None:
            self.scheduler.stop_serving()
            self.scheduler.start_serving(self.replica.stream)

    def start_serving_consumer(self, consumer: Consumer, *, takes_over: bool = False) -> None:
        """Start to serve a consumer, or apply its updated configuration."""
        if consumer.name not in self.consumers:
            self.consumers[consumer.name] = ConsumerHost(self.engine, self.account, self, consumer)
        self.consumers[consumer.name].start_serving(takes_over=takes_over)

    def leader_advisory_publisher(self) -> LeaderAdvisories:
        """Return the publisher of leader advisories for this stream and its consumers."""
        return LeaderAdvisories(self.engine, self.account, self.replica, self.assignment.group)

    def cluster_info(self) -> GroupInfo | None:
        """Return the stream's leader and replicas, or None on a standalone server (CLU-INF-001)."""
        return self.engine.cluster_view.describe(self.assignment)

    def _silence_consumers(self, reason: str) -> dict[str, ConsumerHost]:
        """Make all consumers ignore their clients and timers, and return their hosts, which must be stopped."""
        hosts, self.consumers = self.consumers, {}
        self.leadership.end_reason, self.leadership = reason, Leadership()
        return hosts


def finish_entry(
    host: ServedStream, index: int, entry: GroupEntry, before: Seq, steps: Steps[GroupOutcome]
) -> Steps[None]:
    """Run the steps of an entry, and the parts of its follow-up that grow with the number of removed messages."""
    replica, few = host.replica, host.replica.sizes.chunk
    outcome = yield from steps
    if len(replica.terminated) > few:
        for chunk in split_into_chunks(replica.terminated, few):
            publish_terminated(chunk, host.consumers, entry, outcome)
            yield 4 * len(chunk)
        replica.terminated.clear()
    markers = outcome.markers if isinstance(outcome, Removed) else []
    if markers:
        host.engine.message_clock.take_timestamps(host.engine.now, len(markers))
    for marker in markers[:-few]:
        _on_marker_stored(host, marker)
        yield 2
    while replica.erased:
        yield from host.log.erase(replica.erased.pop())
    host.follow_up_entry(index, entry, before, outcome)
    for marker in markers[-few:]:
        _on_marker_stored(host, marker)


def _on_marker_stored(host: ServedStream, marker: Stored) -> None:
    """Wake the consumers of a delete marker, and republish it if configured."""
    if host.leading:
        for consumer in host.replica.consumers_for_subject(marker.message.subject):
            host.engine.wake(host.consumers[consumer.name])
        if host.mapping is not None:
            host.mapping.republish_message(marker)


def follow_up_rare_entry(host: ServedStream, entry: RareEntry, outcome: GroupOutcome) -> None:
    """Perform the leader's follow-up work for one of the less common types of log entry."""
    match entry:
        case PublishBatch():
            if isinstance(outcome, BatchStored):
                for stored in outcome.messages:
                    host.on_message_stored(stored)
        case CreateConsumer():
            assert isinstance(outcome, ConsumerMade)
            _on_consumer_created(host, outcome.consumer)
        case DeleteConsumer():
            _on_consumer_deleted(host, entry.name)
        case ReleaseForConsumer() | BeginRemoval():
            pass
        case Expire():
            host.expiry.on_expiry_applied()
            host.on_removal_or_config_change(entry)
        case Fire():
            _on_schedule_fired(host, entry.seq, outcome)
        case (
            Purge()
            | PurgeRange()
            | DeleteMessage()
            | MessageLost()
            | TrimRange()
            | TrimPerSubject()
            | RemoveUnneeded()
            | Configure()
            | Adopt()
            | RestorePart()
            | PassOver()
        ):
            host.on_removal_or_config_change(entry)
        case _:
            assert_never(entry)


def _on_consumer_created(host: ServedStream, consumer: Consumer) -> None:
    if consumer.name not in host.consumers:
        host.leader_advisory_publisher().publish_consumer_leader(consumer)
        host.advisories.consumer_action(consumer.name, "create")
    host.start_serving_consumer(consumer)


def _on_consumer_deleted(host: ServedStream, name: str) -> None:
    gone = host.consumers.pop(name, None)
    if gone is not None:
        gone.stop_serving("Consumer Deleted")
        host.advisories.consumer_action(name, "delete")


def _on_schedule_fired(host: ServedStream, seq: Seq, outcome: GroupOutcome) -> None:
    """Process the message that a schedule produced, and queue the schedule's next firing if there is one."""
    if isinstance(outcome, Stored):
        host.on_message_stored(outcome)
    schedule = host.replica.stream.store.get(seq)
    if schedule is not None:
        host.scheduler.stored(schedule)
