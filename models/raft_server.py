"""The state of one server in the Raft models, which consists of the production ``Raft`` object and its disk."""

from functools import cache
from typing import final

from refjs.core.raft.durable_state import HardState, NullStore, Recovered
from refjs.core.raft.encoding import decode_entry, encode, encode_entry
from refjs.core.raft.inspection import fingerprint_server, fork_server
from refjs.core.raft.messages import (
    AppendAccepted,
    AppendEntries,
    AppendRejected,
    Entry,
    InstallSnapshot,
    Message,
    RequestVote,
    Snapshot,
    SnapshotHeld,
    VoteReply,
)
from refjs.core.raft.node import Raft
from refjs.core.raft.outbox import Ready
from refjs.core.raft.snapshot_offers import offer_snapshot
from refjs.models.drive import LOG, Drive, Files, open_log_store

Line = tuple[int, bytes]
"""A log entry in the form that the models compare, which is its term and its encoded bytes."""


@final
class Server:
    """One state of one server, including the data that the server would recover after a power failure."""

    __slots__ = ("applied", "drive", "durable", "raft", "ticket")

    def __init__(self, raft: Raft, durable: Recovered, ticket: int, drive: Drive | None = None) -> None:
        self.raft = raft
        self.drive = drive
        """The drive used by the production log store, or None if the model uses an abstract disk."""
        self.durable = durable
        self.ticket = ticket
        self.applied: tuple[Line, ...] = ()
        """The state machine, which records every applied entry."""

    def fingerprint(self) -> tuple[object, ...]:
        """Return a hashable value that identifies this server state."""
        raft, durable = self.raft, self.durable
        held = tuple(sorted({(wait, encode(message)) for wait, message in raft.state.outbox.held_messages()}))
        is_new_group = raft.state.is_new_group and raft.last_index == 0
        known = (raft.me, fingerprint_server(raft), is_new_group, held, self.is_syncing())
        snapshot = (_snapshot_fingerprint(raft.state.snapshot), raft.state.snapshot_wanted)
        # The fingerprint omits the bytes of the hard state file, because only the last record affects recovery.
        log = b"" if self.drive is None else self.drive.read(LOG)
        return (*known, self.applied, *snapshot, log, recovered_fingerprint(durable), *self.power_failure_outcomes())

    def power_failure_outcomes(self) -> dict[tuple[object, ...], tuple[str, Files]]:
        """Return the possible drive contents after a power failure, keyed by the state that the store recovers."""
        if self.drive is None:
            return {}
        return {
            _recover_and_fingerprint(frozenset(left[1].items())): left
            for left in self.drive.power_failure_outcomes().items()
        }

    def log(self) -> tuple[Line, ...]:
        """Return the complete log, including the compacted entries, which are taken from the state machine."""
        memory_log = self.raft.state.memory_log
        first = memory_log.base_index + 1
        return (*self.applied[: first - 1], *map(_entry_fingerprint, memory_log.slice(first, memory_log.last_index)))

    def durable_log(self) -> tuple[Line, ...]:
        """Return the complete log that would survive if the power failed now."""
        snapshot = self.durable.snapshot
        return (
            *(decode_snapshot(snapshot.data) if snapshot is not None else ()),
            *map(_entry_fingerprint, self.durable.entries),
        )

    def is_syncing(self) -> bool:
        """Return whether an fsync is in progress."""
        return self.ticket > self.raft.state.outbox.synced

    def fork(self) -> Server:
        """Return an independent copy of the server."""
        drive = None if self.drive is None else self.drive.fork()
        store = NullStore() if drive is None else open_log_store(drive)[0]
        copy = Server(fork_server(self.raft, store), self.durable, self.ticket, drive)
        copy.applied = self.applied
        return copy

    def sync(self) -> None:
        """Complete the fsync that is in progress."""
        if self.drive is not None:
            self.drive.sync_now()
        self.durable = self.state_including_unsynced()
        self.raft.synced(self.ticket, self.raft.state.now)

    def state_including_unsynced(self) -> Recovered:
        """Return the state that the server has written so far, including unsynced writes."""
        if self.drive is not None:
            return open_log_store(self.drive.fork())[1]
        hard_state, memory_log, snapshot = (
            self.raft.state.hard_state,
            self.raft.state.memory_log,
            self.raft.state.snapshot,
        )
        first = snapshot.index + 1 if snapshot is not None else 1
        entries = memory_log.slice(first, memory_log.last_index)
        is_new_group = self.raft.state.is_new_group and self.raft.last_index == 0 and hard_state.fence == 0
        return Recovered(hard_state, snapshot, entries, fresh=hard_state == HardState(), is_new_group=is_new_group)

    def compact(self) -> None:
        """Replace the applied log entries with a snapshot of the state machine."""
        self.raft.compact(self.raft.state.applied, encode_snapshot(self.applied))

    def ready(self) -> Ready:
        """Return Raft's pending output, after applying its snapshot and committed entries to the state machine."""
        ready = self.raft.ready()
        if ready.snapshot is not None:
            self.applied = decode_snapshot(ready.snapshot.data)
        self.applied += tuple(map(_entry_fingerprint, ready.committed))
        return ready

    def take(self, *, slow_sync: bool = False) -> list[Message]:
        """Process all of Raft's pending output, and return the messages that the server sends.

        If ``slow_sync`` is true, a requested fsync starts but does not complete.
        """
        sent: list[Message] = []
        while True:
            ready = self.ready()
            sent += ready.messages
            if ready.sync:
                self.ticket = ready.sync
                if not slow_sync:
                    self.sync()
            if self.raft.state.snapshot_wanted:  # The production server also compacts and offers a snapshot here.
                self.compact()
                offer_snapshot(self.raft, encode_snapshot(self.applied))
            elif ready.sync == 0 or slow_sync:
                return sent


def describe_message(message: Message) -> str:
    """Describe a message for a counterexample. Different messages in one run get different descriptions."""
    name = type(message).__name__
    text = f"{name} of term {message.term} from {message.source}"
    match message:
        case AppendEntries():
            terms = ",".join(str(entry.term) for entry in message.entries)
            return f"{text} (after {message.prev_index}/{message.prev_term}: [{terms}], commit {message.commit})"
        case AppendAccepted():
            return f"{text} (up to {message.match})"
        case AppendRejected():
            return f"{text} (after {message.prev_index}, try {message.hint_index}/{message.hint_term})"
        case InstallSnapshot():
            part = f", part {message.part + 1} of {message.parts}" if message.parts > 1 else ""
            return f"{text} (up to {message.snapshot.index}/{message.snapshot.term}{part})"
        case SnapshotHeld():
            return f"{text} ({message.held} parts up to {message.index})"
        case RequestVote():
            return f"{text} (log {message.last_index}/{message.last_term}{', pre' if message.pre else ''})"
        case VoteReply():
            return f"{text} ({'granted' if message.granted else 'refused'}{', pre' if message.pre else ''})"
        case _:
            return text


def encode_snapshot(applied: tuple[Line, ...]) -> bytes:
    """Encode a state machine as a snapshot, with one line per entry and the newest entry first."""
    return b"\n".join([entry.hex().encode() for _, entry in reversed(applied)])


def decode_snapshot(data: bytes) -> tuple[Line, ...]:
    """Decode the state machine from a snapshot."""
    return tuple([_entry_fingerprint(decode_entry(bytes.fromhex(line.decode()))) for line in reversed(data.split())])


@cache
def _recover_and_fingerprint(files: frozenset[tuple[str, bytes]]) -> tuple[object, ...]:
    return recovered_fingerprint(open_log_store(Drive(dict(files)))[1])


def recovered_fingerprint(recovered: Recovered) -> tuple[object, ...]:
    """Return a hashable value that identifies the state recovered by a log store."""
    hard_state, entries = recovered.hard_state, [(entry.term, entry.data) for entry in recovered.entries]
    how = (recovered.fresh, recovered.damage, recovered.hard_state_lost, recovered.is_new_group)
    return (
        hard_state.term,
        hard_state.vote,
        hard_state.fence,
        *entries,
        _snapshot_fingerprint(recovered.snapshot),
        how,
    )


def _entry_fingerprint(entry: Entry) -> Line:
    return entry.term, encode_entry(entry)


def _snapshot_fingerprint(snapshot: Snapshot | None) -> tuple[int, int, bytes]:
    return (0, 0, b"") if snapshot is None else (snapshot.index, snapshot.term, snapshot.data)
