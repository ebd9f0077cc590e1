"""Judges how a standalone server replays a stream's log after one range of it is damaged.

The storage model has one stream, no timers and a few faults in each trace. This judge plays traces with mirrors,
sources, consumers and timers, and copies the disk after each write. It then damages many ranges, one in each restart.
"""

from __future__ import annotations

from itertools import pairwise
from random import Random
from typing import Final, NamedTuple

import pytest

from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import ANY_SERVER
from refjs.conform.inprocess import BrokerLink, new_broker
from refjs.conform.traces.play import play
from refjs.conform.traces.run import PREFIX
from refjs.conform.traces.trace import Trace
from refjs.control.core_state import list_stream_hosts
from refjs.core.consumer.entries import Acknowledge, ExhaustDeliveries, Reconfigure, Reset, Terminate
from refjs.core.engine.events import Effect, Event
from refjs.core.jetstream.backups import backup_content
from refjs.core.replica.entries import (
    Adopt,
    CreateConsumer,
    DeleteConsumer,
    ForConsumer,
    GroupCodec,
    GroupEntry,
    PublishBatch,
    RestorePart,
)
from refjs.core.replica.metadata_entries import AssignStream
from refjs.core.replica.stream_bodies import MARK_SIZE
from refjs.core.replica.stream_log import StreamLog
from refjs.core.storage.body_store import SEGMENT_SHIFT
from refjs.core.storage.memory import MemoryDisk
from refjs.core.storage.records import FRAME_SIZE
from refjs.core.stream.copied import PassOver
from refjs.core.stream.entries import Expire, Fire, Publish, Purge
from refjs.core.stream.stream import Stream
from refjs.core.types.config import Retention, StreamConfig
from refjs.core.types.message import StoredMessage
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.profile import DEFAULT
from refjs.core.types.units import Nanos, Seq
from tests.search.judge import Judge, Verdict

FIXED: Final = {**ANY_SERVER, Option.JETSTREAM: True, Option.FILE: True, Option.LONG: False, Option.LARGE: False}
_RESTARTS_MAX: Final = 100
_DAMAGED_ENTRIES: Final = (1, 2, 3)
"""The numbers of consecutive entries that one damaged range covers."""


class _Message(NamedTuple):
    """The body is omitted, because a replay recomputes the totals of a counter."""

    subject: bytes
    timestamp: Nanos


class _Entry(NamedTuple):
    """A log entry, its position in its file, and the sequences that it used."""

    entry: GroupEntry
    offset: int
    seqs: range


class _Moment(NamedTuple):
    """The disk and one stream, at the end of a turn that wrote to the stream's log."""

    disk: MemoryDisk
    assignments: list[AssignStream]
    """Every assignment that the stream has had so far."""
    file: str
    entries: list[_Entry]
    messages: dict[Seq, _Message]
    unacked: dict[str, set[Seq]]
    last_seq: Seq
    previous: _Moment | None
    """The last moment before this one that has the same file."""
    oldest: int = 0
    """The index of the oldest assignment in the metadata. Compaction leaves only the latest one."""


class _RecordingBroker:
    """A broker that records a ``_Moment`` after each write to a stream's log."""

    def __init__(self) -> None:
        self._disk = MemoryDisk()
        self._broker = new_broker(disk=self._disk)
        self._next_indexes: dict[str, int] = {}
        self._assignments: dict[str, dict[int, AssignStream]] = {}
        self.max_payload, self.next_deadline = self._broker.max_payload, self._broker.next_deadline
        self.moments: list[_Moment] = []

    def step(self, event: Event, now: Nanos) -> list[Effect]:
        effects = self._broker.step(event, now)
        for host in list_stream_hosts(self._broker):
            if isinstance(host.log, StreamLog):
                self._record_if_written(host.assignment, host.log)
        return effects

    def _record_if_written(self, assignment: AssignStream, log: StreamLog) -> None:
        segments, assignments = log.body_store.segments, self._assignments.setdefault(assignment.group, {})
        assignments[assignment.revision] = assignment
        if self._next_indexes.get(assignment.group) != segments.next_index:
            self._next_indexes[assignment.group], file = segments.next_index, segments.name(segments.number)
            state = _read_entries(log), _read_messages(log), _read_unacked(log), log.replica.stream.store.last_seq
            previous = next((each for each in reversed(self.moments) if each.file == file), None)
            self.moments.append(_Moment(self._disk.fork(), [*assignments.values()], file, *state, previous))


def _read_unacked(log: StreamLog) -> dict[str, set[Seq]]:
    """Return the messages that each consumer has not acknowledged, whether or not it has delivered them."""
    messages, consumers = list(log.replica.stream.store.messages()), log.replica.consumers
    return {name: {each.seq for each in messages if consumers[name].needs_message(each)} for name in consumers}


def _read_messages(log: StreamLog) -> dict[Seq, _Message]:
    return {each.seq: _Message(each.subject, each.ts) for each in log.replica.stream.store.messages()}


def _read_entries(log: StreamLog) -> list[_Entry]:
    """Return the entries that a restart would replay."""
    segments, codec = log.body_store.segments, GroupCodec()
    records = [(location, data) for location, index, data in segments.read_records(segments.number) if index]
    marks = [int.from_bytes(data[:MARK_SIZE], "little") for _, data in records] + [log.replica.stream.store.last_seq]
    entries = []
    for (location, data), (before, after) in zip(records, pairwise(marks), strict=True):
        entry = codec.decode(data[MARK_SIZE:])
        # A restore keeps the backup's sequences, even if they are below the stream's ``first_seq``.
        first = entry.messages[0].seq if isinstance(entry, RestorePart) and entry.messages else before + 1
        entries.append(_Entry(entry, location % (1 << SEGMENT_SHIFT), range(first, after + 1)))
    return entries


def _restart_with_damage(moment: _Moment, damaged: list[_Entry]) -> StreamLog:
    disk = moment.disk.fork()
    for at in [each.offset + FRAME_SIZE for each in damaged]:
        disk.overwrite(moment.file, at, bytes([disk.read_part(moment.file, at, 1)[0] ^ 1]))
    log, first = StreamLog(disk, moment.file.rpartition("/")[0], "", None), moment.assignments[moment.oldest]
    log.open(decode_stream_config(first.config), first.timestamp, DEFAULT, moment.assignments[-1])
    if log.replica.revision:  # A restored stream enforces its limits only after it has adopted its configuration.
        log.replica.check_invariants()
    return log


def _find_violation(moment: _Moment, damaged: list[_Entry]) -> tuple[str, list[Seq]] | None:
    """Return what is wrong with the stream after the restart, and the sequences that show it."""
    log = _restart_with_damage(moment, damaged)
    before, after, last_seq = moment.messages, _read_messages(log), log.replica.stream.store.last_seq
    # The stream makes delete markers and scheduled messages from other messages, so the log has no copy of them.
    made = [each for each in moment.entries if isinstance(each.entry, (Expire, Adopt, Fire))]
    intact = [seq for seq in before if not any(seq in each.seqs for each in (*damaged, *made))]
    configs = [decode_stream_config(each.config) for each in moment.assignments]
    moves_consumer = any(_sets_consumer_position(each.entry) for each in damaged)
    # The stream's own rules can remove intact messages in two cases (docs/run-the-server/durability.md).
    may_remove = bool(set(intact) - after.keys()) and (
        (_limits_its_size(configs, moment.entries) and _has_returned_message(moment, damaged))
        or (moves_consumer and any(each.retention is not Retention.LIMITS for each in configs))
    )
    unacked = {name: seqs - _find_revived_acks(moment, damaged, name) for name, seqs in moment.unacked.items()}
    skipped = {seq for name, seqs in _read_unacked(log).items() for seq in unacked.get(name, seqs) - seqs}
    released = set[Seq]().union(*moment.unacked.values()).difference(*unacked.values())
    retained = [seq for seq in intact if seq not in released or configs[-1].retention is Retention.LIMITS]
    is_no_op = all(isinstance(each.entry, PassOver) and not each.entry.seq for each in damaged)
    # The size of a damaged end bounds the number of its publishes, but not the sequences that other entries used.
    may_reuse = damaged[-1] is moment.entries[-1] and any(
        each.seqs and not isinstance(each.entry, (Publish, PublishBatch)) for each in damaged[:-1]
    )
    is_created = any(isinstance(each.entry, Adopt) for each in moment.entries)
    violations = {
        "sequences would be used again": [last_seq + 1] * (last_seq < moment.last_seq and not may_reuse),
        "a mirror skips sequences": [last_seq] * (last_seq > moment.last_seq and configs[-1].mirror is not None),
        "new messages have appeared": [seq for seq in after if seq > moment.last_seq],
        "messages have changed": [seq for seq in intact if after.get(seq, before[seq]) != before[seq]],
        "intact messages are lost": [seq for seq in retained if seq not in after and not may_remove],
        "a consumer skips messages": [seq for seq in intact if seq in skipped and seq in after and not moves_consumer],
        "a complete restore would be discarded": list(after) * (log.replica.restoring and is_created),
        "the state has changed": [last_seq] * (is_no_op and (after, _read_unacked(log)) != (before, moment.unacked)),
    }
    if violations["intact messages are lost"] and _has_longer_counter_total(moment, damaged, configs):
        del violations["intact messages are lost"]
    return next(((what, seqs) for what, seqs in violations.items() if seqs), None)


def _find_violation_after_compaction(moment: _Moment, damaged: list[_Entry]) -> tuple[str, list[Seq]] | None:
    """Restart with only the latest assignment in the metadata, so that the replay starts from its configuration."""
    configs = [decode_stream_config(each.config) for each in moment.assignments]
    creation = next((each for each in moment.entries if isinstance(each.entry, Adopt)), None)
    # No copy of the first configuration is left if its entry is damaged too (docs/run-the-server/durability.md).
    rewrites = [(each.subject_transform, each.allow_msg_ttl, each.subject_delete_marker_ttl) for each in configs]
    # A change to interest retention is a known bug, which ``test_lost_updates.py`` keeps as an expected failure.
    gains_interest = configs[0].retention is Retention.LIMITS and configs[-1].retention is Retention.INTEREST
    if len(configs) == 1 or (creation in damaged and (rewrites[0] != rewrites[-1] or gains_interest)):
        return None
    return _find_violation(moment._replace(oldest=len(configs) - 1), damaged)


def _has_returned_message(moment: _Moment | None, damaged: list[_Entry]) -> bool:
    """Return whether the damage brings back a removed message, even if a later entry removes it again."""
    while moment is not None and moment.entries and moment.entries[-1].offset >= damaged[-1].offset:
        if _read_messages(_restart_with_damage(moment, damaged)).keys() - moment.messages.keys():
            return True
        moment = moment.previous
    return False


def _has_longer_counter_total(moment: _Moment, damaged: list[_Entry], configs: list[StreamConfig]) -> bool:
    """Return whether a recomputed total makes its message larger, so that ``max_bytes`` can remove intact messages."""
    if not any(each.allow_msg_counter and each.max_bytes > 0 for each in configs):
        return False
    original = _measure_replayed_messages(moment, [])
    return any(size > original.get(seq, size) for seq, size in _measure_replayed_messages(moment, damaged).items())


def _measure_replayed_messages(moment: _Moment, damaged: list[_Entry]) -> dict[Seq, int]:
    """Return the size of each message that a restart stores, even if a limit then removes the message."""
    sizes, enforce_limits = dict[Seq, int](), Stream.enforce_limits

    def record_size(stream: Stream, message: StoredMessage, rollup: bytes) -> None:
        sizes[message.seq] = message.size
        enforce_limits(stream, message, rollup)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Stream, "enforce_limits", record_size)
        _restart_with_damage(moment, damaged)
    return sizes


def _find_revived_acks(moment: _Moment, damaged: list[_Entry], consumer: str) -> set[Seq]:
    """Return the messages whose ``ExhaustDeliveries`` entry is damaged, and which the client later acknowledged.

    With ack policy ``all``, the consumer ignored that ack only because of that entry (CON-ACK-016).
    """
    exhausted, acked = set[Seq](), set[Seq]()
    for each in moment.entries:
        entry = each.entry.entry if isinstance(each.entry, ForConsumer) and each.entry.name == consumer else None
        if isinstance(entry, ExhaustDeliveries) and each in damaged:
            exhausted.add(entry.seq)
        elif isinstance(entry, (Acknowledge, Terminate)) and each not in damaged:
            acked |= exhausted & {entry.seq}
    return acked


def _sets_consumer_position(entry: GroupEntry) -> bool:
    """Return whether ``entry`` decides which messages a consumer receives."""
    inner = entry.entry if isinstance(entry, ForConsumer) else entry
    return isinstance(inner, (CreateConsumer, DeleteConsumer, Reconfigure, Reset, RestorePart))


def _limits_its_size(configs: list[StreamConfig], entries: list[_Entry]) -> bool:
    """Return whether a message that returns to the stream can displace another one."""
    has_limit = any(max(each.max_msgs, each.max_bytes, each.max_msgs_per_subject) > 0 for each in configs)
    return has_limit or any(isinstance(each.entry, Purge) and each.entry.keep for each in entries)


def decide(trace: Trace, seed: int) -> Verdict:
    """Play ``trace``, and damage each range at each moment. If those are too many, ``seed`` chooses a sample."""
    broker = _RecordingBroker()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(backup_content, "_PART", 1)  # The backup of a short trace would otherwise fit into one entry.
        play(BrokerLink(broker), [trace], [PREFIX])
    cases = [
        (moment, moment.entries[at : at + size])
        for moment in broker.moments
        for size in _DAMAGED_ENTRIES
        for at in range(len(moment.entries) - size + 1)
    ]
    for moment, damaged in Random(seed).sample(cases, min(len(cases), _RESTARTS_MAX)):
        if violation := _find_violation(moment, damaged) or _find_violation_after_compaction(moment, damaged):
            kind = f"{violation[0]} after damage to {', '.join(type(each.entry).__name__ for each in damaged)}"
            place = f"entry {moment.entries.index(damaged[0]) + 1} of {len(moment.entries)} in {moment.file}"
            return Verdict(trace, f"{kind}: {violation[1]} ({place})", kind)
    return Verdict(trace, features=frozenset({"standalone", "damage"} if cases else ()))


JUDGE: Final = Judge("replay", FIXED, decide)
