"""The record types of a history: client operations, server faults, and observations of server state.

Most record types are optional. If a history lacks the records that a property needs, that property is not checked.
docs/study-failures/histories.md explains how to record a history from another system.
"""

from enum import StrEnum, unique
from typing import Final, Literal, final

import msgspec

from refjs.core.types.units import MINUTE, SECOND, Nanos, Seq
from refjs.sim_app.observation.records import AppEvent as AppEvent  # noqa: PLC0414 - a public name of this module
from refjs.sim_app.observation.records import AppRan as AppRan  # noqa: PLC0414
from sim.histories.file_change import FileChange
from sim.histories.scenario_checks import CrossingsChecked, FlowChecked

CONNECTION_BROKE: Final = "the connection broke"
"""The error text for an operation whose response may have been lost because the connection broke."""
GAVE_UP: Final = "gave up: "
"""The start of the error text of a publish that its client abandoned, and that no server has refused for good."""


@unique
class Outcome(StrEnum):
    """The outcome of an operation as seen by the client. An UNKNOWN operation may take effect at any time, or never."""

    OK = "ok"
    FAIL = "fail"
    UNKNOWN = "unknown"


@final
class Began(msgspec.Struct, frozen=True, tag="began", omit_defaults=True):
    """The first record of a history, which identifies the run and lists its servers, clients and consumers.

    Consumers are named ``stream/consumer``. The ``plan`` field holds the plan from which a simulated run can be
    reproduced (see ``plan_of``). ``tags`` holds each server's placement tags. ``real`` is true if the plan was played
    against real processes, whose leadership changes are sampled and therefore recorded late.
    """

    scenario: str
    seed: int
    servers: tuple[str, ...]
    clients: tuple[str, ...]
    consumers: tuple[str, ...] = ()
    plan: dict[str, object] = {}
    tags: dict[str, tuple[str, ...]] = {}
    real: bool = False


@final
class Invoked(msgspec.Struct, frozen=True, tag="invoked", omit_defaults=True):
    """A client started to publish ``value`` to ``stream``. The ``operation`` number is unique within the run.

    ``expects`` is the expected last sequence for the subject, if the publish is conditional. Publishes with the same
    ``batch`` are stored atomically. ``connection`` identifies the client's connection if the client pipelines
    publishes. If ``rolls_up`` is true, the message replaces all earlier messages on its subject.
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
    """An operation finished. For a successful publish, ``seq`` and ``duplicate`` come from the publish ack.

    For a read operation, ``value`` is the payload of the message that was read.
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
    """A client received a message from a consumer. ``delivery`` is the message's delivery count.

    ``consumer_seq`` is the consumer sequence of the delivery, and ``pull`` identifies the client's pull request.
    ``pending`` is the number of messages that the consumer has yet to deliver. ``stored`` is the time at which the
    stream stored the message.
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
    """The server confirmed a nak or in-progress acknowledgement that the client sent at time ``since``.

    ``delay`` is the redelivery delay that a nak requested.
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
    """The server confirmed a client's acknowledgement of a delivered message (a double ack)."""

    at: Nanos
    client: str
    consumer: str
    seq: Seq


@final
class FloorSeen(msgspec.Struct, frozen=True, tag="floor", omit_defaults=True):
    """A server reported a consumer's ack floor, unacknowledged deliveries and waiting pull requests."""

    at: Nanos
    consumer: str
    server: str
    floor: Seq
    pending: int = 0
    """The number of delivered messages that have not been acknowledged."""
    waiting: int = 0
    """The number of pull requests that are waiting for messages."""


@unique
class Mark(StrEnum):
    """The kinds of event that a history records for a server or the network."""

    LED = "led"
    DEPOSED = "deposed"
    TERM = "term"
    LEFT = "left"
    """The server is no longer a member of the group."""
    STARTED = "started"
    KILLED = "killed"
    POWER_FAILED = "power failed"
    PAUSED = "paused"
    RESUMED = "resumed"
    CUT = "cut"
    HEALED = "healed"
    WIPED = "wiped"
    EMPTIED = "emptied"
    """The server has stopped with the only copy of the memory stream in ``group``, which restarts empty."""
    JOINED = "joined"
    """A new server with an empty disk was added to the cluster."""
    GONE = "gone"
    """The server is permanently down."""
    REMOVED = "removed"
    """The cluster confirmed that the server is no longer a member."""
    WEATHER = "weather"
    CLEARED = "cleared"
    STRUCK = "struck"
    """Another kind of fault was injected, which the record's ``detail`` field describes."""
    MENDED = "mended"


@final
class Marked(msgspec.Struct, frozen=True, tag="marked", omit_defaults=True):
    """A fault or leadership change affected a server, or the network if ``server`` is empty.

    For a leadership change, ``term`` is the Raft term. ``files`` lists the damage to a real server's files.
    """

    at: Nanos
    mark: Mark
    server: str = ""
    group: str = ""
    term: int = 0
    detail: str = ""
    files: tuple[FileChange, ...] = ()


@final
class Quieted(msgspec.Struct, frozen=True, tag="quieted", omit_defaults=True):
    """All injected faults have ended, so the system must now recover and satisfy the liveness properties."""

    at: Nanos


@final
class Observed(msgspec.Struct, frozen=True, tag="observed", omit_defaults=True):
    """The final contents of a stream on a running server: a digest, and every message as a (seq, value) pair.

    ``applied`` is the server's applied index in the group's log, or 0 if unknown. ``busy`` is true if the last message
    was stored so recently that other replicas may not have it yet.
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
    """The stream ``copy`` mirrors or sources the stream ``origin``.

    A mirror preserves sequence numbers, whereas a source preserves only the order of messages.
    """

    at: Nanos
    copy: str
    origin: str
    is_mirror: bool


@final
class Ended(msgspec.Struct, frozen=True, tag="ended", omit_defaults=True):
    """The last record of a history.

    ``unseed`` is a random number that is generated at the end of the simulation. If two runs with the same seed end
    with different random numbers, the simulation is not deterministic.
    """

    at: Nanos
    actions: int
    unseed: int


@final
class StreamTerms(msgspec.Struct, frozen=True, omit_defaults=True):
    """A requested stream configuration, with the field names of the JetStream API. 0 and -1 mean unlimited."""

    subjects: tuple[str, ...] = ()
    retention: Literal["limits", "interest", "workqueue"] = "limits"
    discard: Literal["old", "new"] = "old"
    max_msgs: int = -1
    max_bytes: int = -1
    max_age: Nanos = 0
    max_msgs_per_subject: int = -1
    num_replicas: int = 1
    tags: tuple[str, ...] = ()
    """The placement tags that every server hosting the stream must have."""
    duplicate_window: Nanos = 2 * MINUTE


@final
class ConsumerTerms(msgspec.Struct, frozen=True, omit_defaults=True):
    """A requested consumer configuration, with the field names of the JetStream API. 0 and -1 mean unlimited."""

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
    """Whether this is a client-side ordered consumer, which creates a new server-side consumer after each gap."""

    def longest_wait(self) -> Nanos:
        """Return the longest time that an unacknowledged message can wait before it is due for redelivery."""
        return max((self.ack_wait, *self.backoff))


@unique
class Action(StrEnum):
    """The kinds of JetStream API request that a history records."""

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
    """A client sent an API request for a stream or a ``stream/consumer``. ``Completed`` records the result.

    For a message delete, ``seq`` is the message's sequence. For a purge, ``seq`` is the first sequence to keep (0 keeps
    none), ``subject`` is the filter, and ``keep`` is the number of messages to keep. For a pause, ``until`` is the time
    at which the pause expires. For a peer removal, ``server`` is the server to remove.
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
    """A client started to read either the last message on ``subject`` or the message with sequence ``seq``.

    The matching ``Completed`` record holds the message's sequence and value, or sequence 0 if no message was found.
    """

    at: Nanos
    client: str
    operation: int
    stream: str
    subject: str = ""
    seq: Seq = 0


@final
class Acked(msgspec.Struct, frozen=True, tag="acked", omit_defaults=True):
    """A client responded to a delivery with an ack, a nak, a term or an in-progress acknowledgement."""

    at: Nanos
    client: str
    consumer: str
    seq: Seq
    kind: Literal["ack", "nak", "term", "progress"] = "ack"


@final
class Pulled(msgspec.Struct, frozen=True, tag="pulled", omit_defaults=True):
    """A client sent a pull request for up to ``batch`` messages. The ``pull`` number is unique for that client."""

    at: Nanos
    client: str
    consumer: str
    pull: int
    batch: int


@final
class PullEnded(msgspec.Struct, frozen=True, tag="pull ended", omit_defaults=True):
    """The server notified a client, on the connection that sent a pull request, that the request has ended."""

    at: Nanos
    client: str
    pull: int
    reason: str = ""


@final
class Sized(msgspec.Struct, frozen=True, tag="sized", omit_defaults=True):
    """The sequence range, message count and size of one server's copy of a stream."""

    at: Nanos
    server: str
    stream: str
    first_seq: Seq
    last_seq: Seq
    messages: int
    size: int
    deleted: int = 0
    """The number of deleted messages between the stream's first and last sequence."""
    is_unwritten: bool = False
    """Whether the server's disk needs more than a second to write what the server has accepted."""


@final
class StreamInfoSeen(msgspec.Struct, frozen=True, tag="stream told", omit_defaults=True):
    """A client received a stream info response to a request that it sent at time ``since``.

    ``first_stored`` and ``last_stored`` are the timestamps of the stream's first and last messages, and ``terms`` is
    the stream's configuration.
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
    """A client received a consumer info response to a request that it sent at time ``since``.

    ``delivered`` and ``floor`` are stream sequences, and ``consumer_seq`` is the consumer sequence of the last
    delivery.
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
    """The number of messages that the consumer has not delivered yet."""
    unanswered: int = 0
    """The number of delivered messages that have not been acknowledged."""
    redelivered: int = 0
    paused: bool = False
    terms: ConsumerTerms | None = None


@final
class VectorPlayed(msgspec.Struct, frozen=True, tag="conversed", omit_defaults=True):
    """A client ran a conformance test, played a script, or restored a backup.

    ``since`` is the time at which the test started, and ``said`` is a hash of the data that the client and the server
    exchanged. If a response was wrong, ``place`` identifies the first failing step, and ``expected`` and ``came`` hold
    the expected and actual responses. ``request`` describes that step, and ``failed_at`` is the time of its result.
    ``restarts`` lists the steps of a failed script before which the servers were restarted. ``skipped`` lists the steps
    of a script whose responses could not be compared.
    """

    at: Nanos
    client: str
    vector: str
    since: Nanos
    said: str = ""
    place: str = ""
    expected: str = ""
    came: str = ""
    request: str = ""
    failed_at: Nanos = 0
    restarts: tuple[int, ...] = ()
    skipped: tuple[int, ...] = ()


@final
class Reanswered(msgspec.Struct, frozen=True, tag="answered again", omit_defaults=True):
    """A client received a second response, which starts with ``answer``, to ``request`` before any fault or new leader.

    With ``refusal``, a server has instead carried out a request for which the client received that error, at any time.
    """

    at: Nanos
    client: str
    answer: str
    request: str = ""
    refusal: str = ""


@final
class AccountChangeSent(msgspec.Struct, frozen=True, tag="account change sent", omit_defaults=True):
    """The operator began to send a change to an account. Only ``open`` lets the account's users connect."""

    at: Nanos
    number: int
    account: str
    change: Literal["open", "close", "revoke", "delete"]


@final
class AccountChanged(msgspec.Struct, frozen=True, tag="account changed", omit_defaults=True):
    """A server confirmed the account change with this ``number``."""

    at: Nanos
    number: int
    server: str


@final
class LoginTried(msgspec.Struct, frozen=True, tag="login tried", omit_defaults=True):
    """A server answered a login, or a PING on an open connection, that was sent at ``since``.

    ``error`` is the server's error message, or an empty string if the user could use the connection.
    """

    at: Nanos
    since: Nanos
    server: str
    account: str
    error: str = ""


@final
class Placed(msgspec.Struct, frozen=True, tag="placed", omit_defaults=True):
    """The servers that were assigned to host a stream."""

    at: Nanos
    stream: str
    servers: tuple[str, ...]


@final
class Listed(msgspec.Struct, frozen=True, tag="listed", omit_defaults=True):
    """The streams and consumers (named ``stream/consumer``) that a running server lists at the end of the run."""

    at: Nanos
    server: str
    names: tuple[str, ...]


@final
class Position(msgspec.Struct, frozen=True, tag="position", omit_defaults=True):
    """A consumer's final state on a server: last delivered sequence, ack floor, and its stream's last sequence.

    ``start`` is the consumer's configured start sequence, or 0 if none was configured. ``deliveries`` is the consumer
    sequence of its last delivery, or 0 if that is unknown.
    """

    at: Nanos
    server: str
    consumer: str
    delivered: Seq
    floor: Seq
    last_seq: Seq
    start: Seq = 0
    deliveries: int = 0


@final
class Voted(msgspec.Struct, frozen=True, tag="voted", omit_defaults=True):
    """A server entered a new term in a Raft group, or voted for the server named in ``vote``."""

    at: Nanos
    server: str
    group: str
    term: int
    vote: str = ""


@final
class Promised(msgspec.Struct, frozen=True, tag="promised", omit_defaults=True):
    """A server confirmed a vote or a write that was not yet durable, so a power failure could have undone it.

    ``told`` is the term, index, sequence or time that the server confirmed, and ``stored`` is the corresponding value
    on disk. The ``what`` field identifies the kind of premature confirmation:

    - ``vote``: the server sent its vote for term ``told``.
    - ``log``: the server acknowledged log entries up to index ``told``.
    - ``fence``: a server that had lost data resumed voting before its log was durable up to index ``told``.
    - ``stream``: a standalone server with ``sync_interval: always`` responded to clients before sequence ``told`` was
      durable.
    - ``ack``: a standalone server with ``sync_interval: always`` responded to clients before the ack that it received
      at time ``told`` was durable.
    """

    at: Nanos
    server: str
    group: str
    what: Literal["vote", "log", "fence", "stream", "ack"]
    told: int
    stored: int


@final
class Logged(msgspec.Struct, frozen=True, tag="logged", omit_defaults=True):
    """A server's Raft log has an entry from ``term`` at ``index``.

    ``digest`` is a hash of the log up to and including that entry. ``committed`` is true if the server knows that the
    entry is committed. If the server committed the entry as leader, ``voters`` lists the voting members, and
    ``durable`` lists the voters that had the same log prefix on disk.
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
    """A server became the leader. ``digest`` is a hash of the new leader's log up to ``index``.

    ``due`` is the highest index committed in earlier terms, which the new leader's log must contain. ``due_digest`` is
    the hash of the committed log up to index ``due``. ``index`` is the smaller of ``due`` and the last index of the new
    leader's log. ``lacks`` is the number of votes by which the leader fell short of a quorum in this term.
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
    """A server truncated its Raft log after ``index``. ``committed`` is its commit index before the truncation.

    ``leading`` is the server's term if the server was the leader throughout the truncation, and 0 otherwise. With
    ``refused``, a leader demanded the truncation, but the server kept its log.
    """

    at: Nanos
    server: str
    group: str
    index: int
    committed: int
    leading: int = 0
    refused: bool = False


@final
class Summed(msgspec.Struct, frozen=True, tag="summed", omit_defaults=True):
    """The digest of a group's state machine on one server, after the server applied all entries up to ``index``."""

    at: Nanos
    server: str
    group: str
    index: int
    digest: str
    snapshot: bool = False
    """Whether the server reached this state by restoring a snapshot rather than by applying log entries."""


REFERENCE: Final = "the reference"


@final
class Unequal(msgspec.Struct, frozen=True, tag="unequal", omit_defaults=True):
    """A field of a Raft group's state differs between ``server`` and ``other`` at the same log index.

    ``here`` is the field's value on ``server``, and ``there`` is its value on ``other``. That is a second server,
    ``the reference``, ``its disk``, or empty for the state restored from the server's own snapshot.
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
    """A server confirmed a client's ack at time ``confirmed``, but the ack is missing from the stream's log."""

    at: Nanos
    client: str
    consumer: str
    seq: Seq
    confirmed: Nanos


@final
class Erased(msgspec.Struct, frozen=True, tag="erased", omit_defaults=True):
    """A server confirmed the secure deletion of a message.

    ``text`` is the payload of the deleted message, which no other message contains.
    """

    at: Nanos
    client: str
    text: str


@final
class Monitored(msgspec.Struct, frozen=True, tag="monitored", omit_defaults=True):
    """A server's ``/healthz`` has changed to ``error``, which is empty if it is healthy, or its ``/jsz`` was wrong."""

    at: Nanos
    server: str
    error: str = ""
    wrong_totals: tuple[tuple[str, int, int], ...] = ()
    """The name of each wrong total, the sum over the server's streams, and the value on the page."""


@final
class EntriesJudged(msgspec.Struct, frozen=True, tag="judged", omit_defaults=True):
    """How many of a leader's entries the reference has judged, why it skipped others, and the responses it judged."""

    at: Nanos
    server: str
    entries: int
    judged: int
    stream: str = ""
    skipped: dict[str, int] = {}
    responses: dict[str, int] = {}


@final
class LeaksChecked(msgspec.Struct, frozen=True, tag="stocked", omit_defaults=True):
    """A server's disk and memory were checked for leaks at the end of the run. ``needless`` lists the leaks."""

    at: Nanos
    server: str
    needless: tuple[str, ...] = ()


@final
class Failed(msgspec.Struct, frozen=True, tag="failed", omit_defaults=True):
    """A run could not complete its work.

    The ``what`` field gives the cause of the failure. The cause is ``time`` if simulated time stopped advancing,
    ``core`` if the server code failed, ``server`` if a real server exited, or ``clients`` if a request never succeeded.
    With a user's application, any internal error has the cause ``simulator``. ``request`` names the event that a server
    was handling.
    """

    at: Nanos
    what: Literal["time", "core", "server", "clients", "simulator"]
    findings: tuple[str, ...]
    request: str = ""


Record = (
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
    | Monitored
    | EntriesJudged
    | LeaksChecked
    | StreamInfoSeen
    | ConsumerInfoSeen
    | VectorPlayed
    | Reanswered
    | AccountChangeSent
    | AccountChanged
    | LoginTried
    | Quieted
    | Observed
    | Copies
    | Placed
    | Listed
    | Position
    | CrossingsChecked
    | FlowChecked
    | AppRan
    | Failed
    | Ended
)
