"""Judges what damage after a stream's last checkpoint costs on a standalone server.

The promise is in docs/run-the-server/durability.md, and ``flips`` judges its first half. This judge plays traces with
mirrors, sources, consumers and timers, and copies the disk after each write. It then damages many ranges of the log,
one in each restart.
"""

import re
from itertools import pairwise
from random import Random
from typing import Final, NamedTuple
from unittest.mock import patch

from refjs.conform.connections.inprocess import BrokerLink, new_broker
from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import ANY_SERVER
from refjs.conform.traces.play import play
from refjs.conform.traces.run import PREFIX
from refjs.conform.traces.trace import Trace
from refjs.control.core_state import list_stream_hosts
from refjs.core.consumer.entries import Reconfigure, Reset
from refjs.core.engine.events import Effect, Event
from refjs.core.replica.damaged_replay import Replay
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
from refjs.core.stream.copied import Copied
from refjs.core.stream.entries import Expire, Fire, Publish
from refjs.core.types.config import DeliverPolicy
from refjs.core.types.internal_sizes import Sizes
from refjs.core.types.plain import decode_stream_config
from refjs.core.types.release_behaviour import DEFAULT
from refjs.core.types.units import Nanos, Seq
from tests.search.judge import Judge, Verdict
from tests.search.stream_contents import Content, read_messages, read_unacked

FIXED: Final = {**ANY_SERVER, Option.JETSTREAM: True, Option.FILE: True, Option.LONG: False, Option.LARGE: False}
_REWRITING: Final = re.compile(rb"Nats-(Incr|Schedule|TTL)")
_STARTS_AT_LAST: Final = (DeliverPolicy.LAST, DeliverPolicy.LAST_PER_SUBJECT)
_ALL: Final = "*"
_RESTARTS_MAX: Final = 100
_DAMAGED_ENTRIES: Final = (1, 2, 3)
"""The numbers of consecutive entries that one damaged range covers."""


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
    messages: dict[Seq, Content]
    unacked: dict[str, set[Seq]]
    last_seq: Seq
    history: dict[Seq, Content]
    """The messages of all moments up to this one."""
    oldest: int = 0
    """The index of the oldest assignment in the metadata. Compaction leaves only the latest one."""


class _RecordingBroker:
    """A broker that records a ``_Moment`` after each write to a stream's log."""

    def __init__(self) -> None:
        self._disk = MemoryDisk()
        self._broker = new_broker(disk=self._disk)
        self._broker.options.sizes = Sizes(write_bytes=1)  # A short trace's backup would otherwise fit into one entry.
        self._next_indexes: dict[str, int] = {}
        self._assignments: dict[str, dict[int, AssignStream]] = {}
        self._histories: dict[str, dict[Seq, Content]] = {}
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
            messages = read_messages(log.replica)
            history = self._histories[assignment.group] = self._histories.get(assignment.group, {}) | messages
            state = _read_entries(log), messages, read_unacked(log.replica), log.replica.stream.store.last_seq
            self.moments.append(_Moment(self._disk.fork(), [*assignments.values()], file, *state, history))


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


def _restart_with_damage(moment: _Moment, damaged: list[_Entry]) -> tuple[StreamLog, set[Seq]]:
    """Return the reopened log, and the messages that the stream held before its limits were applied again."""
    disk = moment.disk.fork()
    for at in [each.offset + FRAME_SIZE for each in damaged]:
        disk.overwrite(moment.file, at, bytes([disk.read_part(moment.file, at, 1)[0] ^ 1]))
    log, first = StreamLog(disk, moment.file.rpartition("/")[0], "", None), moment.assignments[moment.oldest]
    replayed, finish = set[Seq](), Replay.finish

    def record_and_finish(replay: Replay, hidden: int) -> None:
        replayed.update([each.seq for each in log.replica.stream.store.messages()])
        finish(replay, hidden)

    with patch.object(Replay, "finish", record_and_finish):
        log.open(decode_stream_config(first.config), first.timestamp, DEFAULT, moment.assignments[-1])
    if log.replica.revision:  # A restored stream enforces its limits only after it has adopted its configuration.
        log.replica.check_invariants()
    return log, replayed


def _find_violation(moment: _Moment, damaged: list[_Entry]) -> tuple[str, list[Seq]] | None:
    """Return the part of the promise that the restart has broken, and the sequences that show it."""
    log, replayed = _restart_with_damage(moment, damaged)
    stream, config = log.replica.stream, decode_stream_config(moment.assignments[-1].config)
    before, after, last_seq = moment.messages, read_messages(log.replica), stream.store.last_seq
    # A message that has returned can displace an older one: under a limit, or as the last message of its subject.
    newest_returned = max(replayed - before.keys(), default=0)
    displaced = {seq for seq in replayed if seq < newest_returned and seq not in stream.store}
    lost = [seq for seq in before if seq not in after and seq not in displaced]
    later = moment.entries[moment.entries.index(damaged[-1]) + 1 :]
    at_risk = [each.seqs for each in damaged] + [each.seqs for each in later if _derives_messages(each.entry)]
    changed, unacked = {_find_changed_consumer(each.entry) for each in damaged}, read_unacked(log.replica)
    kept = {name: seqs for name, seqs in moment.unacked.items() if name not in changed and _ALL not in changed}
    skipped = [
        seq
        for name, seqs in kept.items()
        for seq in (seqs - unacked.get(name, seqs)) & after.keys()
        if seq >= newest_returned or log.replica.consumers[name].config.deliver_policy not in _STARTS_AT_LAST
    ]
    # The size of a damaged end bounds the number of its publishes, but not the sequences that other entries used.
    ends_with_jump = not later and any(
        each.seqs and not isinstance(each.entry, (Publish, PublishBatch)) for each in damaged[:-1]
    )
    is_created = any(isinstance(each.entry, Adopt) for each in moment.entries)
    violations = {
        "messages have changed": [seq for seq, each in after.items() if moment.history.get(seq, each) != each],
        "new messages have appeared": [seq for seq in after if seq > moment.last_seq],
        "intact messages are lost": [seq for seq in lost if not any(seq in seqs for seqs in at_risk)],
        "a loss is not in state.lost": [seq for seq in lost if seq not in stream.lost and seq <= last_seq],
        "a loss is not logged": lost * (not any("lost" in line.text for line in log.lines)),
        "sequences would be used again": [last_seq + 1]
        * (last_seq < moment.last_seq and config.mirror is None and not ends_with_jump),
        "a mirror skips sequences": [last_seq] * (last_seq > moment.last_seq and config.mirror is not None),
        "a consumer is lost": [last_seq] * bool(kept.keys() - unacked.keys()),
        "a consumer skips messages": skipped,
        "a complete restore would be discarded": list(after) * (log.replica.restoring and is_created),
    }
    return next(((what, seqs) for what, seqs in violations.items() if seqs), None)


def _derives_messages(entry: GroupEntry) -> bool:
    """Return whether the server makes or rewrites the messages of ``entry``, so that the log has no copy of them."""
    if isinstance(entry, (Expire, Fire, Adopt)):
        return True
    message = entry.message if isinstance(entry, Copied) else entry
    messages = entry.messages if isinstance(entry, PublishBatch) else [message]
    return any(isinstance(each, Publish) and _REWRITING.search(each.body[: each.header_size]) for each in messages)


def _find_changed_consumer(entry: GroupEntry) -> str | None:
    """Return the consumer that ``entry`` creates, updates, resets or deletes."""
    if isinstance(entry, RestorePart):
        return _ALL
    is_change = isinstance(entry, ForConsumer) and isinstance(entry.entry, (Reconfigure, Reset))
    return entry.name if is_change or isinstance(entry, (CreateConsumer, DeleteConsumer)) else None


def _find_violation_after_compaction(moment: _Moment, damaged: list[_Entry]) -> tuple[str, list[Seq]] | None:
    """Restart with only the latest assignment in the metadata, so that the replay starts from its configuration."""
    latest = len(moment.assignments) - 1
    return _find_violation(moment._replace(oldest=latest), damaged) if latest else None


def decide(trace: Trace, seed: int) -> Verdict:
    """Play ``trace``, and damage each range at each moment. If those are too many, ``seed`` chooses a sample."""
    broker = _RecordingBroker()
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
