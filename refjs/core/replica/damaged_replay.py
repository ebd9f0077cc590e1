"""Replays the entries after a checkpoint, some of which may be lost (docs/run-the-server/durability.md).

Up to the first damage, every entry is applied as usual. After it, the state is no longer the one in which the entries
were decided, so the replay applies only those whose effect does not depend on that state. It does not guess.

Standalone servers and clusters share this replay. Both record the stream's last sequence after each entry.
"""

from dataclasses import replace
from typing import final

from refjs.core.consumer.entries import Reconfigure, Reset
from refjs.core.replica.damaged_state import recount_consumer_pending
from refjs.core.replica.entries import (
    Adopt,
    CreateConsumer,
    DeleteConsumer,
    ForConsumer,
    GroupEntry,
    PublishBatch,
    Publishes,
    RestorePart,
)
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.replica.replica import Replica
from refjs.core.replica.stream_bodies import may_stored_body_differ
from refjs.core.stream import paging
from refjs.core.stream.copied import Copied, PassOver
from refjs.core.stream.entries import (
    Configure,
    DeleteMessage,
    Expire,
    Fire,
    MessageLost,
    Publish,
    Purge,
    PurgeRange,
    TrimRange,
)
from refjs.core.stream.stream import Stream
from refjs.core.subject.grammar import is_valid_pattern
from refjs.core.types.config import Discard, Retention, StreamConfig
from refjs.core.types.plain import decode_stream_config, encode_config
from refjs.core.types.units import Seq


@final
class Replay:
    """One replay onto ``replica``. ``latest`` is the stream's assignment in the metadata, if that is known."""

    def __init__(self, replica: Replica, latest: AssignStream | None) -> None:
        self._replica = replica
        self._latest = latest
        self.is_damaged = False
        self._config = replica.stream.config
        """After damage, the newest known configuration. The stream has a copy of it that removes no message."""
        self._revision = 0
        self._was_updated = False
        """Whether the configuration has changed since the damage, so that an entry's configuration is unknown."""
        self._needs_interest = False
        """Whether the last configuration in the log before the current entry has interest retention."""
        self._unwanted: list[Seq] = []
        """The messages since the damage that had no consumer. They stay, because their consumer may have been lost."""
        self._is_adrift = False
        """Whether the sequence of the next message is unknown."""
        self._unplaced = 0
        """The number of sequences that the skipped entries may have used since the replay has been adrift."""

    def stop_trusting_state(self) -> None:
        """Apply only independent entries from now on, because the state lacks something."""
        if not self.is_damaged:
            self.is_damaged, self._revision = True, max(self._replica.revision, 1)
            self._config = self._replica.stream.config
            self._needs_interest = self._config.retention is Retention.INTEREST
            if self._latest is not None:
                self._adopt_if_newer(self._latest.config, self._latest.revision)
            self._suspend_removals()

    def skip_lost_entries(self) -> None:
        """Continue after entries that cannot be read."""
        self.stop_trusting_state()
        self._is_adrift = True
        self._replica.restoring = False  # A restore without its last part would empty the stream.

    def resume_at(self, last_seq: Seq, *, is_restore: bool = False) -> None:
        """Take the last sequence that was recorded before the next entry. Sequences that this skips count as lost.

        ``is_restore`` means that the stream began with a restore, which ignores the configured first sequence.
        """
        replica, stream = self._replica, self._replica.stream
        if not self._is_adrift:
            return
        self._is_adrift, self._unplaced = False, 0
        # The creation of the stream sets its first sequence, which a restore or an update can raise later.
        may_be_raised = is_restore or self._revision > 1 or last_seq < stream.store.last_seq
        if not replica.revision and not len(stream.store) and may_be_raised:
            config = replace(stream.config, first_seq=0)
            replica.stream = Stream(config, stream.created, stream.profile, stream.store.body_store, replica.sizes)
        replica.stream.lose(last_seq)

    def apply_entry(self, entry: GroupEntry, last_seq: Seq | None) -> None:
        """Apply an entry, after which the stream had the last sequence ``last_seq``. None means that it is unknown."""
        replica = self._replica
        if self.is_damaged:
            self._apply_if_independent(entry, last_seq)
        else:
            self._apply_as_usual(entry)
        if last_seq is not None and replica.stream.store.last_seq < last_seq:
            self.stop_trusting_state()
            replica.stream.lose(last_seq)
        paging.make_room(replica.stream.store)

    def finish(self, hidden: int = 0) -> None:
        """Give the stream its limits back. A damaged end of the log may have used ``hidden`` more sequences."""
        replica, config = self._replica, self._config
        if self.is_damaged:
            if self._is_adrift and config.mirror is None:  # A mirror requests the messages again.
                replica.stream.lose(replica.stream.store.last_seq + self._unplaced + hidden)
            # A change of the retention policy would remove the messages of a lost consumer.
            replica.stream.config = replace(replica.stream.config, retention=config.retention)
            # Replaced values must go first, or they would count towards the limits of the whole stream.
            replica.apply(Configure(encode_config(replace(config, max_msgs=-1, max_bytes=-1)), 0))
            if config.retention is Retention.INTEREST:
                self._remove_unwanted_above_limits()
            replica.apply(Configure(encode_config(config), 0))
            replica.revision = replica.revision if replica.restoring else self._revision
            recount_consumer_pending(replica)
        replica.terminated.clear()

    def _remove_unwanted_above_limits(self) -> None:
        config, store = self._config, self._replica.stream.store
        for seq in self._unwanted:
            if 0 < config.max_msgs < len(store) or 0 < config.max_bytes < store.bytes:
                self._replica.apply(TrimRange(seq, seq + 1, 0))

    def _apply_as_usual(self, entry: GroupEntry) -> None:
        """Apply an entry. If it needs a message that cannot be read, the messages that it stores are lost."""
        replica, store = self._replica, self._replica.stream.store
        before, failed_reads = store.last_seq, store.failed_reads
        replica.apply(entry)
        if store.failed_reads != failed_reads and store.last_seq > before:
            replica.apply(TrimRange(before + 1, store.last_seq + 1, 0))
            replica.stream.record_unknown_losses(list(range(before + 1, store.last_seq + 1)))
            self.stop_trusting_state()

    def _adopt_if_newer(self, config: bytes, revision: int) -> None:
        if revision > self._revision:
            self._config, self._revision, self._was_updated = decode_stream_config(config), revision, True

    def _suspend_removals(self) -> None:
        config = replace(self._config, max_msgs=-1, max_bytes=-1, max_msgs_per_subject=-1, retention=Retention.LIMITS)
        if self._was_updated:  # The log also holds the deletions and purges that were refused.
            config = replace(config, deny_delete=True, deny_purge=True)
        self._replica.stream.config = config

    def _apply_if_independent(self, entry: GroupEntry, last_seq: Seq | None) -> None:
        replica, messages = self._replica, _messages_in_entry(entry)
        if _is_independent_of_state(entry):
            replica.apply(entry)
        elif messages and self._stored_all_unchanged(entry, messages, last_seq):
            for message in messages:
                replica.apply_unchecked(entry if isinstance(entry, Copied) else message)
                if self._needs_interest and not replica.consumers_for_subject(message.subject):
                    self._unwanted.append(replica.stream.store.last_seq)
        else:
            for message in messages:
                replica.stream.store.add_stray(message.location)
            if isinstance(entry, Adopt):
                replica.restoring = False
                self._needs_interest = decode_stream_config(entry.config).retention is Retention.INTEREST
                self._adopt_if_newer(entry.config, entry.revision)
                self._suspend_removals()
            has_markers = isinstance(entry, Expire) and self._config.subject_delete_marker_ttl > 0
            if last_seq is None and (messages or has_markers or isinstance(entry, Fire)):
                self._is_adrift, self._unplaced = True, self._unplaced + max(len(messages), 1)

    def _stored_all_unchanged(self, entry: GroupEntry, messages: list[Publish], last_seq: Seq | None) -> bool:
        """Return whether it is certain that the stream accepted each message of an entry, and stored it as it is."""
        config, before = self._config, self._replica.stream.store.last_seq
        rewrites = self._was_updated or config.subject_delete_marker_ttl > 0
        if self._is_adrift or config.allow_msg_counter or (rewrites and any(map(may_stored_body_differ, messages))):
            return False
        if last_seq is None:
            is_plain = not isinstance(entry, Copied) and not any(each.header_size for each in messages)
            return is_plain and not self._was_updated and _accepts_plain_messages(config)
        return last_seq > before if isinstance(entry, Copied) else last_seq - before == len(messages)


def _accepts_plain_messages(config: StreamConfig) -> bool:
    is_bounded = config.max_msgs > 0 or config.max_bytes > 0 or config.discard_new_per_subject
    return not (config.sealed or config.max_msg_size >= 0 or (config.discard is Discard.NEW and is_bounded))


def _is_independent_of_state(entry: GroupEntry) -> bool:
    """Return whether an entry names all that it changes, so that it cannot remove a message by mistake."""
    if isinstance(entry, ForConsumer):
        return isinstance(entry.entry, (Reconfigure, Reset))
    if isinstance(entry, Purge):  # An invalid pattern moves consumers past messages whose deliveries are undone.
        return not entry.keep and is_valid_pattern(entry.subject or b">")
    return isinstance(
        entry,
        (CreateConsumer, DeleteConsumer, DeleteMessage, MessageLost, PassOver, PurgeRange, RestorePart, TrimRange),
    )


def _messages_in_entry(entry: GroupEntry) -> list[Publish]:
    if isinstance(entry, (Publishes, PublishBatch)):
        return entry.messages
    message = entry.message if isinstance(entry, Copied) else entry
    return [message] if isinstance(message, Publish) else []
