"""The messages that Raft servers exchange, and the entries and snapshots that the messages carry.

Every message has a source, a target and a term. Messages may be lost, duplicated or reordered, so a receiver relies
only on the contents of each message.
"""

from dataclasses import field
from enum import IntEnum, unique
from typing import final

from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.units import ServerId

Peers = tuple[ServerId, ...]
"""A sorted tuple of servers in a group. Unless stated otherwise, the servers are the voting members."""


@final
@dataclass(frozen=True, slots=True)
class Members:
    """A group's membership. ``learners`` receive the log but, unlike ``voters``, do not count toward a quorum."""

    voters: Peers
    learners: Peers = ()

    def everybody(self) -> Peers:
        """Return all voters, followed by all learners."""
        return self.voters + self.learners


@unique
class EntryKind(IntEnum):
    """The type of a log entry."""

    NOOP = 0  # the no-op entry that starts a leader's term
    NORMAL = 1  # a command for the state machine
    PEERS = 2  # a membership change


@final
@dataclass(slots=True, init=False)
class Entry:
    """A Raft log entry, which is never modified after it is created."""

    index: int
    term: int
    kind: EntryKind
    data: bytes
    encoded: bytes = field(default=b"", compare=False, repr=False)
    """The entry's cached encoding (see ``raft.encoding``), which is reused for the disk and for every follower."""

    def __init__(self, index: int, term: int, kind: EntryKind, data: bytes, encoded: bytes = b"") -> None:
        self.index = index
        self.term = term
        self.kind = kind
        self.data = data
        self.encoded = encoded


@final
@dataclass(slots=True)
class Snapshot:
    """The state machine's data as of log index ``index``, with the term and the group membership at that index."""

    index: int
    term: int
    members: Members
    data: bytes


@final
@dataclass(slots=True)
class RequestVote:
    """A candidate's request for a vote in ``term``, or for a pre-vote if ``pre`` is set.

    ``transfer`` means that the current leader initiated the election to transfer leadership.
    """

    source: ServerId
    target: ServerId
    term: int
    last_index: int
    last_term: int
    pre: bool
    transfer: bool


@final
@dataclass(slots=True)
class VoteReply:
    """The response to a vote request.

    ``empty`` means that the voter may have lost data, so its vote counts only in a unanimous election. A granted
    pre-vote carries the term that the candidate proposed. A real vote or a rejection carries the voter's current term.
    """

    source: ServerId
    target: ServerId
    term: int
    granted: bool
    pre: bool
    empty: bool


@final
@dataclass(slots=True, init=False)
class AppendEntries:
    """The message that carries the leader's commit index and the log entries after ``prev_index``.

    A heartbeat is an AppendEntries message without entries.
    """

    source: ServerId
    target: ServerId
    term: int
    prev_index: int
    prev_term: int
    commit: int
    entries: list[Entry]

    def __init__(  # noqa: PLR0913, PLR0917 - one argument per message field
        self,
        source: ServerId,
        target: ServerId,
        term: int,
        prev_index: int,
        prev_term: int,
        commit: int,
        entries: list[Entry],
    ) -> None:
        self.source = source
        self.target = target
        self.term = term
        self.prev_index = prev_index
        self.prev_term = prev_term
        self.commit = commit
        self.entries = entries


@final
@dataclass(slots=True, init=False)
class AppendAccepted:
    """A follower's acknowledgement that its log is durable and matches the leader's log up to ``match``.

    ``fenced`` means that the follower has not yet regained its full voting rights (see the ``follower`` module).
    """

    source: ServerId
    target: ServerId
    term: int
    match: int
    fenced: bool

    def __init__(self, source: ServerId, target: ServerId, term: int, match: int, *, fenced: bool = False) -> None:
        self.source = source
        self.target = target
        self.term = term
        self.match = match
        self.fenced = fenced


@final
@dataclass(slots=True)
class AppendRejected:
    """A follower's rejection of AppendEntries, because of a log mismatch at ``prev_index`` or a stale term.

    The follower's log cannot match the leader's log beyond ``hint_index``. ``hint_term`` is the term of the follower's
    entry at ``hint_index``.
    """

    source: ServerId
    target: ServerId
    term: int
    prev_index: int
    hint_index: int
    hint_term: int


@final
@dataclass(slots=True)
class InstallSnapshot:
    """One chunk of the leader's snapshot, for a follower that needs entries that the leader has compacted.

    ``part`` is the zero-based chunk number, and ``parts`` is the total number of chunks. The follower responds with
    ``SnapshotHeld`` while chunks are missing, and with ``AppendAccepted`` once the snapshot is complete.
    """

    source: ServerId
    target: ServerId
    term: int
    snapshot: Snapshot
    part: int = 0
    parts: int = 1


@final
@dataclass(slots=True)
class SnapshotHeld:
    """A follower's report that it has received the first ``held`` chunks of the snapshot at ``index``.

    A follower requests a snapshot by sending ``SnapshotHeld`` with an ``index`` of 0.
    """

    source: ServerId
    target: ServerId
    term: int
    index: int
    held: int


@final
@dataclass(slots=True)
class TimeoutNow:
    """The leader's request that ``target`` start an election immediately, to transfer leadership."""

    source: ServerId
    target: ServerId
    term: int


Message = (
    AppendEntries
    | AppendAccepted
    | AppendRejected
    | RequestVote
    | VoteReply
    | InstallSnapshot
    | SnapshotHeld
    | TimeoutNow
)
