"""The records of a history: what clients asked and were told, what befell the servers, what was seen inside them.

Most need not be there: a property whose evidence was not recorded is reported as not judged.  docs/histories.md tells
others how to write them.
"""

from __future__ import annotations

from enum import StrEnum, unique
from typing import Final, Literal, TypeAlias, final

import msgspec

from refjs.types.units import MINUTE, SECOND, Nanos, Seq

CONNECTION_BROKE: Final = "the connection broke"
"""The error of an operation whose answer may have been lost with the connection."""


@unique
class Outcome(StrEnum):
    """What a client knows of its operation; after UNKNOWN it may have happened, now or later, or not."""

    OK = "ok"
    FAIL = "fail"
    UNKNOWN = "unknown"


@final
class Began(msgspec.Struct, frozen=True, tag="began", omit_defaults=True):
    """The first line: which run this is, and its servers and clients; a consumer is named ``stream/consumer``.

    A simulated run can be repeated from its ``plan`` (``plan_of``); what was recorded elsewhere has none.  ``tags`` are
    those of each server.
    """

    scenario: str
    seed: int
    servers: tuple[str, ...]
    clients: tuple[str, ...]
    consumers: tuple[str, ...] = ()
    plan: dict[str, object] = {}
    tags: dict[str, tuple[str, ...]] = {}


@final
class Invoked(msgspec.Struct, frozen=True, tag="invoked", omit_defaults=True):
    """A client began to publish ``value`` on a subject that ``stream`` takes; ``operation`` is unique in the run.

    ``expects`` is the last sequence that the publish demands of its subject.  Publishes with one ``batch`` are stored
    together or not at all.  ``connection`` names the connection where several publishes were under way on it.  One that
    ``rolls_up`` removes what was on its subject before.
    """

    at: Nanos
    client: str
    operation: int
    stream: str
    value: str
    message_id: str = ""
    subject: str = ""
    expects: Seq | None = None
    batch: str = ""
    connection: str = ""
    rolls_up: bool = False


@final
class Completed(msgspec.Struct, frozen=True, tag="completed", omit_defaults=True, gc=False):
    """An operation ended; of a publish ``seq`` and ``duplicate`` are the acknowledgement's where the outcome is OK.

    ``value`` is what was read, where something was.
    """

    at: Nanos
    client: str
    operation: int
    outcome: Outcome
    seq: Seq = 0
    duplicate: bool = False
    attempts: int = 1
    error: str = ""
    value: str = ""


@final
class Delivered(msgspec.Struct, frozen=True, tag="delivered", omit_defaults=True):
    """A client received a stored message through ``stream/consumer``, for the ``delivery``-th time.

    ``consumer_seq`` counts the consumer's deliveries; ``pull`` is the client's pull that was answered.  The server says
    with it how many more messages there are for the consumer (``pending``), and when this one was ``stored``.
    """

    at: Nanos
    client: str
    consumer: str
    seq: Seq
    delivery: int
    value: str
    consumer_seq: Seq = 0
    pull: int = 0
    pending: int | None = None
    stored: Nanos = 0


@final
class Heard(msgspec.Struct, frozen=True, tag="heard", omit_defaults=True):
    """The server confirmed what a client had sent ``since``: that it wants a message again, or is still at work on it.

    ``delay`` is how long it wants to be left alone with that message.
    """

    at: Nanos
    client: str
    consumer: str
    seq: Seq
    kind: Literal["nak", "progress"]
    since: Nanos
    delay: Nanos = 0


@final
class AckConfirmed(msgspec.Struct, frozen=True, tag="settled", omit_defaults=True):
    """The server confirmed a client's acknowledgement (a double ack) of a delivered message."""

    at: Nanos
    client: str
    consumer: str
    seq: Seq


@final
class FloorSeen(msgspec.Struct, frozen=True, tag="floor", omit_defaults=True):
    """A server reported how far a consumer's acknowledgements have no gap, and how much is under way."""

    at: Nanos
    consumer: str
    server: str
    floor: Seq
    pending: int = 0
    """How many deliveries wait for their acknowledgement."""
    waiting: int = 0
    """How many pulls wait for messages."""


@unique
class Mark(StrEnum):
    """What can befall a server or the network."""

    LED = "led"
    DEPOSED = "deposed"
    TERM = "term"
    LEFT = "left"
    """The server belongs to the group no more."""
    STARTED = "started"
    KILLED = "killed"
    POWER_FAILED = "power failed"
    PAUSED = "paused"
    RESUMED = "resumed"
    CUT = "cut"
    HEALED = "healed"
    WIPED = "wiped"
    JOINED = "joined"
    """A server that was not there in the beginning has come, with nothing on its disk."""
    GONE = "gone"
    """The server is down, and will never be back."""
    REMOVED = "removed"
    """The cluster has confirmed that the server is no member any more."""
    WEATHER = "weather"
    CLEARED = "cleared"
    STRUCK = "struck"
    """Something else befell; ``detail`` says what."""
    MENDED = "mended"


@final
class Marked(msgspec.Struct, frozen=True, tag="marked", omit_defaults=True):
    """Something befell a server, or, with no server named, the network; ``term`` is the Raft term of leadership."""

    at: Nanos
    mark: Mark
    server: str = ""
    group: str = ""
    term: int = 0
    detail: str = ""


@final
class Quieted(msgspec.Struct, frozen=True, tag="quieted", omit_defaults=True):
    """From here on there are no faults: the second phase, in which what was promised must come true."""

    at: Nanos


@final
class Observed(msgspec.Struct, frozen=True, tag="observed", omit_defaults=True):
    """What a live server holds of a stream at the end: its digest and every message, as (seq, value).

    ``applied`` is the index up to which it has applied its group's log, where that is known; ``busy`` tells that a
    message was stored a moment ago, of which other servers may hear later.
    """

    at: Nanos
    server: str
    stream: str
    last_seq: Seq
    digest: str
    messages: tuple[tuple[Seq, str], ...]
    applied: int = 0
    busy: bool = False


@final
class Copies(msgspec.Struct, frozen=True, tag="copies", omit_defaults=True):
    """The stream ``copy`` copies ``origin``: a mirror keeps the sequences, another one only the order."""

    at: Nanos
    copy: str
    origin: str
    is_mirror: bool


@final
class Ended(msgspec.Struct, frozen=True, tag="ended", omit_defaults=True):
    """The last line; ``unseed`` is one more draw: a value that differs betrays a run that is not deterministic."""

    at: Nanos
    actions: int
    unseed: int


@final
class StreamTerms(msgspec.Struct, frozen=True, omit_defaults=True):
    """What was asked of a stream, under the names of its configuration; 0 and -1 stand for no limit."""

    subjects: tuple[str, ...] = ()
    retention: Literal["limits", "interest", "workqueue"] = "limits"
    discard: Literal["old", "new"] = "old"
    max_msgs: int = -1
    max_bytes: int = -1
    max_age: Nanos = 0
    max_msgs_per_subject: int = -1
    num_replicas: int = 1
    tags: tuple[str, ...] = ()
    """The tags that each server must have which keeps the stream."""
    duplicate_window: Nanos = 2 * MINUTE


@final
class ConsumerTerms(msgspec.Struct, frozen=True, omit_defaults=True):
    """What was asked of a consumer, under the names of its configuration; 0 and -1 stand for no limit."""

    ack_policy: Literal["explicit", "none", "all"] = "explicit"
    ack_wait: Nanos = 30 * SECOND
    backoff: tuple[Nanos, ...] = ()
    max_deliver: int = -1
    max_ack_pending: int = 1000
    max_waiting: int = 512
    deliver_policy: Literal["all", "last", "new", "by_start_sequence", "by_start_time", "last_per_subject"] = "all"
    opt_start_seq: Seq = 0
    filter_subject: str = ""
    priority_policy: str = ""
    ordered: bool = False
    """Whether this is a client's view, not one consumer: it asks for a new one wherever something is missing."""

    def longest_wait(self) -> Nanos:
        """Return after how long at most a message that was not answered is due again."""
        return max((self.ack_wait, *self.backoff))


@unique
class Action(StrEnum):
    """What a client can ask of the API."""

    CREATE_STREAM = "create stream"
    UPDATE_STREAM = "update stream"
    DELETE_STREAM = "delete stream"
    CREATE_CONSUMER = "create consumer"
    DELETE_CONSUMER = "delete consumer"
    PAUSE = "pause consumer"
    RESUME = "resume consumer"
    PURGE = "purge"
    DELETE = "delete message"
    REMOVE_PEER = "remove peer"
    MOVE = "move stream"
    CANCEL_MOVE = "cancel move"


@final
class Requested(msgspec.Struct, frozen=True, tag="requested", omit_defaults=True):
    """A client began to ask for an ``action`` on a stream, or on a ``stream/consumer``; ``Completed`` ends it.

    ``seq`` is the message to delete, or of a purge the first to keep (0: none is kept); ``subject`` narrows a purge,
    and ``keep`` is how many messages it leaves.  ``until`` is when a pause ends by itself, ``server`` which one is to
    keep the stream no more.
    """

    at: Nanos
    client: str
    operation: int
    action: Action
    target: str
    stream: StreamTerms | None = None
    consumer: ConsumerTerms | None = None
    seq: Seq = 0
    subject: str = ""
    until: Nanos = 0
    keep: int = 0
    server: str = ""


@final
class Reading(msgspec.Struct, frozen=True, tag="reading", omit_defaults=True):
    """A client began to read the last message of ``subject``, or the message ``seq``.

    ``Completed`` ends it with the sequence and the value that was read, or with sequence 0 where there was none.
    """

    at: Nanos
    client: str
    operation: int
    stream: str
    subject: str = ""
    seq: Seq = 0


@final
class Acked(msgspec.Struct, frozen=True, tag="acked", omit_defaults=True):
    """A client sent an answer to a delivery: it is done with the message, wants it again, or is still at work on it."""

    at: Nanos
    client: str
    consumer: str
    seq: Seq
    kind: Literal["ack", "nak", "term", "progress"] = "ack"


@final
class Pulled(msgspec.Struct, frozen=True, tag="pulled", omit_defaults=True):
    """A client asked for up to ``batch`` messages; ``pull`` is unique among the client's."""

    at: Nanos
    client: str
    consumer: str
    pull: int
    batch: int


@final
class PullEnded(msgspec.Struct, frozen=True, tag="pull ended", omit_defaults=True):
    """The server told a client, on the same connection, that a pull is over."""

    at: Nanos
    client: str
    pull: int
    reason: str = ""


@final
class Sized(msgspec.Struct, frozen=True, tag="sized", omit_defaults=True):
    """What a server counts in its copy of a stream."""

    at: Nanos
    server: str
    stream: str
    first_seq: Seq
    last_seq: Seq
    messages: int
    size: int
    deleted: int = 0
    """How many sequences between the first and the last hold no message."""


@final
class StreamInfoSeen(msgspec.Struct, frozen=True, tag="stream told", omit_defaults=True):
    """What a server told a client of a stream, which had asked ``since``: its counts, and its configuration.

    ``first_stored`` and ``last_stored`` are when the first and the last message were stored.
    """

    at: Nanos
    client: str
    stream: str
    since: Nanos
    server: str
    first_seq: Seq
    last_seq: Seq
    messages: int
    size: int
    deleted: int = 0
    subjects: int = 0
    consumers: int = 0
    first_stored: Nanos = 0
    last_stored: Nanos = 0
    terms: StreamTerms | None = None


@final
class ConsumerInfoSeen(msgspec.Struct, frozen=True, tag="consumer told", omit_defaults=True):
    """What a server told a client of a consumer, which had asked ``since``.

    ``delivered`` and ``floor`` are sequences of the stream, ``consumer_seq`` is the last of the consumer's own.
    """

    at: Nanos
    client: str
    consumer: str
    since: Nanos
    server: str
    delivered: Seq = 0
    consumer_seq: Seq = 0
    floor: Seq = 0
    pending: int = 0
    """How many messages it has yet to deliver for the first time."""
    unanswered: int = 0
    """How many deliveries wait for their acknowledgement."""
    redelivered: int = 0
    paused: bool = False
    terms: ConsumerTerms | None = None


@final
class VectorPlayed(msgspec.Struct, frozen=True, tag="conversed", omit_defaults=True):
    """A client has held a conversation of the conformance corpus, played a script, or restored a backup.

    It began ``since``, and ``said`` is a digest of it.  Where the servers answered otherwise than ``vector`` has it,
    ``place`` is the first such step, with what was ``expected`` there and what ``came``.
    """

    at: Nanos
    client: str
    vector: str
    since: Nanos
    said: str = ""
    place: str = ""
    expected: str = ""
    came: str = ""


@final
class Reanswered(msgspec.Struct, frozen=True, tag="answered again", omit_defaults=True):
    """A client got one more answer to a request, before anything had befallen the servers; it begins so."""

    at: Nanos
    client: str
    answer: str


@final
class Placed(msgspec.Struct, frozen=True, tag="placed", omit_defaults=True):
    """The servers that were chosen to keep a stream."""

    at: Nanos
    stream: str
    servers: tuple[str, ...]


@final
class Listed(msgspec.Struct, frozen=True, tag="listed", omit_defaults=True):
    """The streams, and the consumers as ``stream/consumer``, that a live server knows of at the end."""

    at: Nanos
    server: str
    names: tuple[str, ...]


@final
class Position(msgspec.Struct, frozen=True, tag="position", omit_defaults=True):
    """Where a consumer stands on a server at the end: what it delivered, its ack floor, and its stream's last.

    ``start`` is the sequence with which it was told to begin, 0 if it was told none.
    """

    at: Nanos
    server: str
    consumer: str
    delivered: Seq
    floor: Seq
    last_seq: Seq
    start: Seq = 0


@final
class Voted(msgspec.Struct, frozen=True, tag="voted", omit_defaults=True):
    """A server entered a term of a Raft group, or gave its vote there to ``vote``."""

    at: Nanos
    server: str
    group: str
    term: int
    vote: str = ""


@final
class Promised(msgspec.Struct, frozen=True, tag="promised", omit_defaults=True):
    """A server told what its disk did not have yet, so that a loss of power could have taken it back.

    It told its ``vote`` in the term ``told``, or that its ``log`` is stored up to that index, or it ended the ``fence``
    of a server that has lost its disk, which takes the log up to there.  Or it is alone, syncs always, and answered
    clients when its ``stream`` had come to that sequence, or it had heard an ``ack`` at that time.
    The disk had come to ``stored``.
    """

    at: Nanos
    server: str
    group: str
    what: Literal["vote", "log", "fence", "stream", "ack"]
    told: int
    stored: int


@final
class Logged(msgspec.Struct, frozen=True, tag="logged", omit_defaults=True):
    """What a server's log holds up to ``index``: an entry of ``term`` there, and ``digest`` over everything to it.

    ``committed`` says that the server knows all of it to be committed.  Where it leads and commits, ``voters`` are the
    members that it counts, ``durable`` those whose disks had the same log up to there.
    """

    at: Nanos
    server: str
    group: str
    index: int
    term: int
    digest: int
    committed: bool = False
    voters: tuple[str, ...] = ()
    durable: tuple[str, ...] = ()


@final
class Elected(msgspec.Struct, frozen=True, tag="elected", omit_defaults=True):
    """What the log of a new leader holds, as ``Logged`` says it, up to the last index that it should have.

    ``due`` is the last index that any server knew to be committed in the terms before, ``due_digest`` the digest up to
    there.  ``lacks`` is how many votes were missing for a quorum, of those that were told to it in this term.
    """

    at: Nanos
    server: str
    group: str
    term: int
    index: int
    digest: int
    due: int = 0
    due_digest: int = 0
    lacks: int = 0


@final
class CutBack(msgspec.Struct, frozen=True, tag="cut back", omit_defaults=True):
    """A server removed from its log all behind ``index``, of which it had known ``committed`` to be committed.

    ``leading`` is the term in which it led before and after, 0 where it did not.
    """

    at: Nanos
    server: str
    group: str
    index: int
    committed: int
    leading: int = 0


@final
class Summed(msgspec.Struct, frozen=True, tag="summed", omit_defaults=True):
    """What the state machine of a group comes to on a server that applied everything up to ``index``."""

    at: Nanos
    server: str
    group: str
    index: int
    digest: str
    snapshot: bool = False
    """Whether the server came there by a snapshot, not by the log."""


@final
class Unequal(msgspec.Struct, frozen=True, tag="unequal", omit_defaults=True):
    """A ``field`` of a group's state is ``here`` on a server, and ``there`` on the ``other`` that had come as far.

    Its log and its disk stand for another server, too; without any, ``there`` is what its own snapshot brings back.
    """

    at: Nanos
    server: str
    group: str
    index: int
    field: str
    here: str
    there: str
    other: str = ""


@final
class Unlogged(msgspec.Struct, frozen=True, tag="unlogged", omit_defaults=True):
    """A server ``confirmed`` a client's acknowledgement of a message, and no entry of the stream's log has it."""

    at: Nanos
    client: str
    consumer: str
    seq: Seq
    confirmed: Nanos


@final
class Erased(msgspec.Struct, frozen=True, tag="erased", omit_defaults=True):
    """A server confirmed that a message is erased, which alone had this ``text``."""

    at: Nanos
    client: str
    text: str


@final
class LeaksChecked(msgspec.Struct, frozen=True, tag="stocked", omit_defaults=True):
    """A server's disk and memory were looked through at the end; ``needless`` is what it keeps there for nothing."""

    at: Nanos
    server: str
    needless: tuple[str, ...] = ()


@final
class Failed(msgspec.Struct, frozen=True, tag="failed", omit_defaults=True):
    """A simulated run could not go on (``time``, ``core``), or its ``clients`` waited in vain for what they asked."""

    at: Nanos
    what: Literal["time", "core", "clients"]
    findings: tuple[str, ...]


Record: TypeAlias = (
    Began
    | Invoked
    | Completed
    | Reading
    | Requested
    | Delivered
    | Acked
    | Heard
    | AckConfirmed
    | Pulled
    | PullEnded
    | FloorSeen
    | Marked
    | Voted
    | Promised
    | Logged
    | Elected
    | CutBack
    | Summed
    | Unequal
    | Unlogged
    | Sized
    | Erased
    | LeaksChecked
    | StreamInfoSeen
    | ConsumerInfoSeen
    | VectorPlayed
    | Reanswered
    | Quieted
    | Observed
    | Copies
    | Placed
    | Listed
    | Position
    | Failed
    | Ended
)

# The names up to version 0.2.0.
Settled = AckConfirmed
StreamTold = StreamInfoSeen
ConsumerTold = ConsumerInfoSeen
Conversed = VectorPlayed
Stocked = LeaksChecked
