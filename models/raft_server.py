"""One server of a group in one state, as the models keep it: the shipped ``Raft``, and what its disk has."""

from __future__ import annotations

from functools import cache
from typing import TypeAlias, final

from refjs.models.drive import LOG, Drive, Files, opened
from refjs.raft.durable_state import HardState, NullStore, Recovered
from refjs.raft.encoding import decode_entry, encode, encode_entry
from refjs.raft.messages import (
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
from refjs.raft.node import Raft
from refjs.raft.outbox import Ready

Line: TypeAlias = tuple[int, bytes]
"""An entry as the models compare it: its term, and all of its bytes."""


@final
class Server:
    """One state of one server: the machine, and what its disk would give back after a power failure."""

    __slots__ = ("applied", "drive", "durable", "raft", "ticket")

    def __init__(self, raft: Raft, durable: Recovered, ticket: int, drive: Drive | None = None) -> None:
        self.raft = raft
        self.drive = drive
        """Where the shipped store writes; without it the model keeps what it would."""
        self.durable = durable
        self.ticket = ticket
        self.applied: tuple[Line, ...] = ()
        """The state machine: it remembers every entry."""

    def fingerprint(self) -> tuple[object, ...]:
        """Return what tells this state from others."""
        raft, durable = self.raft, self.durable
        held = tuple(sorted({(wait, encode(message)) for wait, message in raft.state.outbox.held()}))
        is_new_group = raft.state.is_new_group and raft.last_index == 0
        known = (raft.me, raft.fingerprint(), is_new_group, held, self.waits_for_disk())
        snapshot = (_key(raft.state.snapshot), raft.state.snapshot_wanted)
        log = b"" if self.drive is None else self.drive.read(LOG)  # ballots are appended, and only the last one counts
        return (*known, self.applied, *snapshot, log, kept(durable), *self.after_power_failure())

    def after_power_failure(self) -> dict[tuple[object, ...], tuple[str, Files]]:
        """Return what may be left on the drive, where there is one, by what the store makes of it."""
        if self.drive is None:
            return {}
        return {_kept_in(frozenset(left[1].items())): left for left in self.drive.after_power_failure().items()}

    def log(self) -> tuple[Line, ...]:
        """Return the log from its first entry on: what is compacted is what the state machine remembers of it."""
        memory_log = self.raft.state.memory_log
        first = memory_log.base_index + 1
        return (*self.applied[: first - 1], *map(_line, memory_log.slice(first, memory_log.last_index)))

    def durable_log(self) -> tuple[Line, ...]:
        """Return the log, from its first entry on, that is left where the power fails now."""
        snapshot = self.durable.snapshot
        return (*(read(snapshot.data) if snapshot is not None else ()), *map(_line, self.durable.entries))

    def waits_for_disk(self) -> bool:
        """Tell whether a sync is under way."""
        return self.ticket > self.raft.state.outbox.synced

    def fork(self) -> Server:
        """Return an independent copy."""
        drive = None if self.drive is None else self.drive.fork()
        store = NullStore() if drive is None else opened(drive)[0]
        copy = Server(self.raft.fork(store), self.durable, self.ticket, drive)
        copy.applied = self.applied
        return copy

    def sync(self) -> None:
        """Let the sync end that is under way."""
        if self.drive is not None:
            self.drive.sync_now()
        self.durable = self.on_disk()
        self.raft.synced(self.ticket, self.raft.state.now)

    def on_disk(self) -> Recovered:
        """Return what the server has written so far."""
        if self.drive is not None:
            return opened(self.drive.fork())[1]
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
        """Put the state machine in the place of the log that led to it."""
        self.raft.compact(self.raft.state.applied, written(self.applied))

    def ready(self) -> Ready:
        """Return what is to be done, and let the state machine have what is for it."""
        ready = self.raft.ready()
        if ready.snapshot is not None:
            self.applied = read(ready.snapshot.data)
        self.applied += tuple(map(_line, ready.committed))
        return ready

    def take(self, *, slow_sync: bool = False) -> list[Message]:
        """Do what the server has ready; return what it sends.  With ``slow_sync`` a sync is begun, and takes time."""
        sent: list[Message] = []
        while True:
            ready = self.ready()
            sent += ready.messages
            if ready.sync:
                self.ticket = ready.sync
                if not slow_sync:
                    self.sync()
            if self.raft.state.snapshot_wanted:  # as ``GroupCompaction`` does
                self.compact()
                self.raft.offer(written(self.applied))
            elif ready.sync == 0 or slow_sync:
                return sent


def text_of(message: Message) -> str:
    """Return a message as the steps of a counterexample name it: no two that differ are told alike in one run."""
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


def written(applied: tuple[Line, ...]) -> bytes:
    """Return a state machine as a snapshot has it: a line for each entry, the newest first."""
    return b"\n".join([entry.hex().encode() for _, entry in reversed(applied)])


def read(data: bytes) -> tuple[Line, ...]:
    """Return the state machine of a snapshot."""
    return tuple([_line(decode_entry(bytes.fromhex(line.decode()))) for line in reversed(data.split())])


@cache
def _kept_in(files: frozenset[tuple[str, bytes]]) -> tuple[object, ...]:
    return kept(opened(Drive(dict(files)))[1])


def kept(recovered: Recovered) -> tuple[object, ...]:
    """Return what tells this from other things that a store remembers."""
    hard_state, entries = recovered.hard_state, [(entry.term, entry.data) for entry in recovered.entries]
    how = (recovered.fresh, recovered.damage, recovered.hard_state_lost, recovered.is_new_group)
    return (hard_state.term, hard_state.vote, hard_state.fence, *entries, _key(recovered.snapshot), how)


def _line(entry: Entry) -> Line:
    return entry.term, encode_entry(entry)


def _key(snapshot: Snapshot | None) -> tuple[int, int, bytes]:
    return (0, 0, b"") if snapshot is None else (snapshot.index, snapshot.term, snapshot.data)
