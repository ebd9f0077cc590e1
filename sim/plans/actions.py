"""The client actions that a plan can contain, such as publishing, pulling, and creating streams and consumers.

Times are whole milliseconds since the start of the run. If an action uses a stream or consumer that the same plan
creates, the action waits until that stream or consumer exists. A plan therefore does not have to predict how long the
first election takes.
"""

from enum import StrEnum, unique
from typing import Annotated, Final, final

import msgspec

from refjs.support.wording import format_count
from sim.limits import (
    RATE_MAX,
    Count,
    HeaderText,
    Millis,
    Name,
    Number,
    Padding,
    PositiveMillis,
    Repeats,
    Size,
    Text,
    Token,
)

STREAM: Final = "ORDERS"
CONSUMER: Final = "worker"
ADMINISTRATOR: Final = "admin"
"""The endpoint name of the client that creates and updates streams and consumers."""
TRACE_PREFIX: Final = "xsmq"
"""The start of the names of a trace's streams and accounts."""
RECORDED_TRACES: Final = 1_000
"""The number of stored random traces of each kind. They have recorded responses (``sim.traces.adaptation``)."""


@unique
class Ids(StrEnum):
    """Selects how a publisher sets the ``Nats-Msg-Id`` header."""

    OWN = "own"
    """Each message has a unique ID, and is retried with the same ID until the server responds."""
    SHARED = "shared"
    """All publishers in this mode use the same ID for their n-th message, so only one of the messages is stored."""
    NONE = "none"
    """Messages have no IDs, so a publish with an unknown outcome is not retried, to avoid storing it twice."""


@unique
class Arrivals(StrEnum):
    """Selects how the messages of an `offer` are spread over time."""

    STEADY = "steady"
    POISSON = "poisson"
    """The messages arrive independently of each other."""


@unique
class Ending(StrEnum):
    """Selects how the servers are stopped when a trace restarts them."""

    KILL = "kill"
    POWER = "power"
    """The servers lose their unsynced writes. If the trace uses consumers, a standalone server is killed instead."""
    LOST_DISK = "lost_disk"
    """The servers are killed. If the streams have three or more replicas, one server restarts with an empty disk."""
    KILL_LEADER = "kill_leader"
    """Only a server that leads a stream is killed, and it restarts after the others have elected a leader."""
    STEP_DOWN = "step_down"
    """No server stops, but the leader of each stream steps down. This has no effect on streams with one replica."""


class _Action(msgspec.Struct, frozen=True, tag_field="do", forbid_unknown_fields=True):
    """The base class of all client actions, each of which has a start time."""

    at_ms: Millis


@final
class AddStream(_Action, tag="add_stream", frozen=True):
    """An administrator creates a stream, which can be a mirror or have sources.

    ``config`` holds any other stream settings, under their JetStream API names.
    """

    stream: Name = STREAM
    replicas: Count = 3
    mirror: Token = ""
    sources: tuple[Token, ...] = ()
    config: dict[str, object] = {}
    leaf_node: Token = ""
    """The leaf node that stores the stream, such as ``leaf1``. By default, the hub stores it."""


@final
class AddConsumer(_Action, tag="add_consumer", frozen=True):
    """An administrator creates a durable consumer. ``config`` holds any other consumer settings."""

    stream: Name = STREAM
    consumer: Name = CONSUMER
    config: dict[str, object] = {}


@final
class Scale(_Action, tag="scale", frozen=True):
    """An administrator changes the number of replicas of a stream."""

    replicas: Count
    stream: Name = STREAM


@final
class Publish(_Action, tag="publish", frozen=True):
    """A client publishes ``count`` messages, and waits ``every_ms`` after each response.

    If ``again_one_in`` is n, one in n messages is republished as a duplicate after it is acknowledged. The value 0
    disables duplicates.
    """

    client: Name
    count: Count
    every_ms: Millis = 200
    ids: Ids = Ids.OWN
    again_one_in: Number = 0
    again_after_ms: Millis = 0
    """The delay between an acknowledgement and the duplicate publish, if it should be longer than ``every_ms``."""
    stream: Name = STREAM
    subject: Token = ""
    """The subject to publish to. The default for the stream ``ORDERS`` is ``orders.new``."""
    padding: Padding = 0
    """The number of padding bytes that each message carries in a header."""
    from_ms: Millis = 0
    """With ``until_ms``, the time of the first publish. The client connects at ``at_ms``."""
    until_ms: Millis = 0
    """If set, the client stops at this time, and ``every_ms`` counts from each publish instead of from its response."""


@final
class Offer(_Action, tag="offer", frozen=True):
    """Messages arrive at a publisher at ``rate`` per second until ``until_ms``, even during an outage.

    The publisher holds up to ``buffer`` messages, and has up to ``in_flight`` of them awaiting an ack.
    """

    client: Name
    rate: Annotated[float, msgspec.Meta(gt=0, le=RATE_MAX)]
    until_ms: Millis
    from_ms: Millis = 0
    """When the messages start to arrive. The client connects at ``at_ms``."""
    count: Number = 0
    """The largest number of messages, or 0 for no limit."""
    arrivals: Arrivals = Arrivals.STEADY
    burst: Repeats = 1
    """The number of messages that arrive at once."""
    seed: Number = 0
    stream: Name = STREAM
    subject: Token = ""
    size: Size = 0
    """The size to which each payload is padded."""
    ids: bool = True
    """Whether each message has a ``Nats-Msg-Id``. Without one, a message that may be stored is not retried."""
    buffer: Count = 100_000
    in_flight: Repeats = 256
    timeout_ms: PositiveMillis = 2_000
    backoff_ms: Annotated[tuple[Millis, ...], msgspec.Meta(min_length=1)] = (250,)
    """The pause before each further attempt. The last value repeats."""
    attempts: Number = 0
    """The largest number of attempts, or 0 for no limit."""
    retries_timeouts: bool = True
    """Whether timeouts and transient errors are retried. "No responders" always is."""
    give_up_ms: PositiveMillis = 30_000
    """The time after its arrival from which a message is no longer sent."""
    switch_after_ms: PositiveMillis = 2_000
    """How long the server may leave every publish unanswered before the client connects to another."""


@final
class Fill(_Action, tag="fill", frozen=True):
    """An administrator stores ``count`` old messages with ``size`` bytes each, which the history does not record.

    A consumer with ``deliver_policy: new`` is created afterwards.
    """

    count: Count
    size: Size
    stream: Name = STREAM
    subject: Token = ""


@final
class Pull(_Action, tag="pull", frozen=True):
    """A client pulls batches of messages until the run ends.

    The client acknowledges each message after ``work_ms``, and waits for the server to confirm the ack.
    """

    client: Name
    batch: Count = 10
    work_ms: Millis = 0
    stream: Name = STREAM
    consumer: Name = CONSUMER


@final
class Crash(_Action, tag="crash", frozen=True):
    """A client crashes and restarts after ``lasting_ms``. The outcomes of its in-flight requests remain unknown."""

    client: Name
    lasting_ms: Millis


@final
class Ask(_Action, tag="ask", frozen=True):
    """An administrator sends an arbitrary JetStream API request, and retries it until it succeeds.

    The request is sent after all earlier setup requests. ``request`` is the subject without the ``$JS.API.`` prefix,
    such as ``STREAM.PURGE.ORDERS``, and ``body`` is the JSON payload.
    """

    request: Token
    body: dict[str, object] = {}


@final
class Contend(_Action, tag="contend", frozen=True):
    """A client performs compare-and-set writes on several keys in turn.

    The client reads a key's last message, and its write succeeds only if no other client has written to the key since.
    """

    client: Name
    count: Count
    every_ms: Millis = 300
    keys: Count = 2
    stream: Name = STREAM


@final
class KeyValue(_Action, tag="key_value", frozen=True):
    """A client uses a stream as a key-value bucket, and puts, updates, deletes and purges keys in turn.

    The stream must have ``allow_rollup_hdrs`` enabled.
    """

    client: Name
    count: Count
    every_ms: Millis = 300
    keys: Count = 2
    stream: Name = STREAM


@final
class Burst(_Action, tag="burst", frozen=True):
    """A client publishes bursts of ``size`` messages without waiting for acknowledgements.

    If ``atomic`` is true, each burst is an atomic batch.
    """

    client: Name
    count: Count
    every_ms: Millis = 1_000
    size: Repeats = 5
    atomic: bool = False
    stream: Name = STREAM
    together: bool = False
    """If true, each burst is sent in a single write, so the server processes the burst in one step."""
    headed_one_in: Number = 0
    """One in n messages has a header, and therefore takes a different code path in the server."""


@final
class Send(_Action, tag="send", frozen=True):
    """A client creates its own stream and publishes messages that use special features of the server.

    ``config`` holds any other stream settings. ``headers`` holds the message headers, such as ``Nats-TTL``,
    ``Nats-Incr`` or ``Nats-Schedule``. At the end of the run, the client removes its schedules, and all replicas must
    have the same contents.
    """

    client: Name
    count: Count
    every_ms: Millis = 200
    stream: Name = "OWN"
    replicas: Count = 3
    keys: Count = 2
    """The number of subjects that the client publishes to in turn."""
    text: Text = ""
    headers: dict[HeaderText, HeaderText] = {}
    config: dict[str, object] = {}
    fast: bool = False
    """If true, the client sends fast batches (ADR-50) without waiting. The stream needs ``allow_batched``."""
    erase_one_in: Number = 0
    """One in n messages is securely erased soon after it is published, and must not remain in any file."""


@final
class Vary(_Action, tag="vary", frozen=True):
    """A client creates its own stream and consumers with any configuration, and publishes with any headers.

    The checkers do not predict the responses. They compare each replica with the other replicas, with its snapshots and
    with its disk.
    """

    client: Name
    count: Count
    every_ms: PositiveMillis = 50
    stream: Name = "OWN"
    replicas: Count = 3
    config: dict[str, object] = {}
    """Any other stream settings."""
    consumers: tuple[dict[str, object], ...] = ()
    """The configuration of each consumer, including its `name`. The client acks, naks and ignores their messages."""
    headers: tuple[dict[HeaderText, HeaderText], ...] = ()
    """The headers of the messages, in turn. `{turn}` counts the rounds, and `{last}` is the last confirmed sequence."""
    requests: tuple[tuple[Token, dict[str, object]], ...] = ()
    """API requests, as pairs of a subject without `$JS.API.` and a body. Each is sent once, between the messages."""
    keys: Count = 3
    """The number of subjects that the client publishes to in turn."""
    padding: Annotated[int, msgspec.Meta(ge=0, le=100_000)] = 0
    """The payloads have 0 to 4 times this number of padding bytes."""

    def whole_config(self) -> dict[str, object]:
        """Return the configuration with which the client creates its stream."""
        return {
            "name": self.stream,
            "subjects": [f"{self.stream.lower()}.>"],
            "num_replicas": self.replicas,
        } | self.config


@final
class Follow(_Action, tag="follow", frozen=True):
    """A client reads the whole stream through an ordered consumer until the run ends."""

    client: Name
    stream: Name = STREAM


@final
class Work(_Action, tag="work", frozen=True):
    """A client processes a consumer's messages until the run ends, and uses every kind of acknowledgement.

    ``nak_one_in``, ``term_one_in`` and ``forget_one_in`` make the client nak, terminate or ignore one in n messages on
    the first delivery. ``ignore_one_in`` makes the client ignore one in n messages on every delivery. The value 0
    disables each of these behaviours. For a push consumer, the client subscribes to the delivery subject and joins the
    queue group, if the consumer has one.
    """

    client: Name
    batch: Count = 10
    work_ms: Millis = 0
    progress_ms: Millis = 0
    """The interval between in-progress acks while the client works on a message; 0 disables them."""
    nak_one_in: Number = 0
    nak_delay_ms: Millis = 0
    """The redelivery delay that the client requests in a nak; 0 requests immediate redelivery."""
    term_one_in: Number = 0
    forget_one_in: Number = 0
    ignore_one_in: Number = 0
    is_deaf: bool = False
    """If true, the client ignores a status that ends its pull request, and waits for the request to time out."""
    stream: Name = STREAM
    consumer: Name = CONSUMER
    nak_again: Number = 0
    """The number of additional times that the client naks a message after the first nak."""
    work_p99_ms: Millis = 0
    """If set, the time for a delivery is log-normal, with the median ``work_ms`` and this 99th percentile."""
    work_ms_samples: tuple[Millis, ...] = ()
    """If set, the time for each delivery is drawn from these values."""
    work_seed: Number = 0
    """The seed of the drawn times."""


@final
class Inspect(_Action, tag="inspect", frozen=True):
    """A client polls the info of a stream and its consumers until the run ends."""

    client: Name
    every_ms: PositiveMillis = 1_000
    stream: Name = STREAM


@final
class Converse(_Action, tag="converse", frozen=True):
    """A client runs vectors from the conformance corpus against a server, one at a time.

    ``vectors`` takes the same patterns as ``refjs conform run --vector``, such as ``STR-DUP-001/1`` or
    ``consumers/ack*``. Vectors that need operator access to the server are skipped.
    """

    client: Name
    vectors: tuple[str, ...]
    config: dict[str, object] = {}
    """Additional settings for the streams that the vectors create."""


@final
class Play(_Action, tag="play", frozen=True):
    """A client runs conformance traces, and every response must match that of a single fault-free server.

    ``scripts`` names generated cases, such as ``streams/limits/*``, trace files, such as ``bug.json``, or random
    traces, such as ``random/7``, ``random/streams/7`` and ``random/consumers/7``. ``replicas`` sets the replica count
    of the traces' streams. If ``restarts`` is n, the servers are restarted up to n times per trace while the client
    is idle. ``ending`` selects how the servers are stopped. If all of them stop, the streams use file storage. The
    shrinker writes two more fields for an action with one trace: ``steps`` lists the steps to play, counted from 1,
    and ``restart_before`` lists steps before which the servers restart if the client is idle.
    """

    client: Name
    scripts: tuple[str, ...]
    replicas: Count = 1
    restarts: Number = 0
    ending: Ending = Ending.KILL
    steps: tuple[Count, ...] = ()
    restart_before: tuple[Count, ...] = ()
    traces: dict[str, dict[str, object]] = {}
    """The content of each trace file in ``scripts``, by name. A file that is missing here is read and added."""


@final
class Backup(_Action, tag="backup", frozen=True):
    """A client backs up a stream, restores the backup as the stream ``copy``, and then deletes the copy."""

    client: Name
    stream: Name = STREAM
    copy: Name = "COPY"
    consumers: bool = False
    """If true, consumers are restored too. A restored push consumer delivers to the same clients as the original."""
    compressed: bool = False
    """If true, the backup is uploaded in compressed blocks, as nats-server writes them."""
    damaged: Annotated[int, msgspec.Meta(ge=0, le=100)] = 0
    """The number of corrupted backups that the client uploads first, all of which the server must reject."""


@final
class Meddle(_Action, tag="meddle", frozen=True):
    """A client sends ``count`` rounds of conflicting changes to the streams M1 and M2 over three connections.

    Without waiting for responses, the client creates, scales, moves and deletes the streams and their consumers.
    ``wishes`` is the seed for these random requests. At ``try_ms``, the remaining streams must work and report
    consistent counts. One stream must then complete a leader change, a peer removal, and its own deletion.
    """

    client: Name
    count: Repeats
    try_ms: Millis
    every_ms: Millis = 100
    wishes: Number = 0


@final
class Survey(_Action, tag="survey", frozen=True):
    """A client checks core deliveries on shared subjects, stream lists and counter totals, on every server.

    The checks take about three seconds, and count only after the cluster has recovered from its faults. ``seed``
    selects the subscriptions and the increments.
    """

    client: Name
    seed: Number = 0


@final
class Purge(_Action, tag="purge", frozen=True):
    """An administrator purges a stream, or only ``subject``, and keeps the last ``keep`` messages.

    If ``seq`` is set, only the messages before that sequence are purged. ``seq`` can be combined with ``subject``, but
    not with ``keep``.
    """

    stream: Name = STREAM
    subject: Token = ""
    keep: Number = 0
    seq: Number = 0


@final
class Update(_Action, tag="update", frozen=True):
    """An administrator updates a stream. ``config`` holds the settings to change."""

    config: dict[str, object]
    stream: Name = STREAM


@final
class UpdateConsumer(_Action, tag="update_consumer", frozen=True):
    """An administrator updates a consumer that the plan created. ``config`` holds the settings to change."""

    config: dict[str, object]
    stream: Name = STREAM
    consumer: Name = CONSUMER


@final
class PauseConsumer(_Action, tag="pause_consumer", frozen=True):
    """An administrator pauses a consumer for ``lasting_ms``. The value 0 resumes the consumer immediately."""

    lasting_ms: Millis
    stream: Name = STREAM
    consumer: Name = CONSUMER


@final
class DeleteMessages(_Action, tag="delete_messages", frozen=True):
    """An administrator deletes ``count`` messages, starting at sequence ``first`` and advancing by ``step``."""

    first: Count
    count: Repeats = 1
    step: Count = 1
    stream: Name = STREAM


@final
class Delete(_Action, tag="delete", frozen=True):
    """An administrator deletes a consumer, or the whole stream if no consumer is given."""

    stream: Name = STREAM
    consumer: Token = ""


@final
class RemovePeer(_Action, tag="remove_peer", frozen=True):
    """An administrator removes a server from a stream's peers, and another server takes over the replica."""

    server: Name
    stream: Name = STREAM


@final
class Step(_Action, tag="step", frozen=True):
    """A server in the ``raft_steps`` scenario executes ``event``. ``refjs models --plans`` generates such plans."""

    event: str


@final
class CrashService(_Action, tag="crash_service", frozen=True):
    """A service of a user's application crashes, and restarts after ``lasting_ms``. See ``refjs sim app``."""

    service: str
    lasting_ms: Millis


@final
class Program(_Action, tag="program", frozen=True):
    """A user's coroutine or SimPy process starts. Only its `Experiment` has the code, and can run the plan."""

    client: Name


Administration = Purge | Update | UpdateConsumer | PauseConsumer | Delete | DeleteMessages | RemovePeer
"""The administrator actions that are sent only once, and are not retried after an error response."""

Action = (
    AddStream
    | AddConsumer
    | Scale
    | Ask
    | Purge
    | Update
    | UpdateConsumer
    | PauseConsumer
    | Delete
    | DeleteMessages
    | RemovePeer
    | Fill
    | Publish
    | Offer
    | Contend
    | KeyValue
    | Burst
    | Send
    | Vary
    | Pull
    | Work
    | Follow
    | Inspect
    | Converse
    | Play
    | Backup
    | Meddle
    | Survey
    | Crash
    | Step
    | CrashService
    | Program
)

Serving = Publish | Offer | Contend | KeyValue | Burst | Send | Vary | Pull | Work | Follow | Inspect
"""The workload actions that a named client performs."""
Examination = Converse | Play | Backup | Meddle | Survey
"""The actions that test the server step by step. Each of these actions starts after the previous one has finished."""


_ENDINGS: Final = {
    Ending.KILL: "the servers are killed",
    Ending.POWER: "the power fails",
    Ending.LOST_DISK: "the servers are killed and one loses its disk",
    Ending.KILL_LEADER: "a stream's leader is killed",
    Ending.STEP_DOWN: "the streams' leaders step down",
}


def default_workload(
    *, publishers: int = 2, workers: int = 1, every_ms: int = 200, count: int = 1_000, replicas: int = 3
) -> tuple[Action, ...]:
    """Return the default workload: one stream, publishers named ``p1`` onwards, and workers named ``c1`` onwards."""
    adding: list[Action] = [AddStream(0, replicas=replicas)]
    if workers:
        adding.append(AddConsumer(0, config={"ack_wait": 5_000_000_000}))
    publishing = [Publish(0, f"p{n}", count, every_ms, again_one_in=10) for n in range(1, publishers + 1)]
    return (*adding, *publishing, *(Pull(0, f"c{n}", work_ms=20) for n in range(1, workers + 1)))


def appending(*, publishers: int = 2, every_ms: int = 200, count: int = 1_000) -> tuple[Action, ...]:
    """Return a workload in which publishers append to a bare Raft log, without streams or message IDs."""
    return tuple(Publish(0, f"p{n}", count, every_ms, Ids.NONE) for n in range(1, publishers + 1))


def client_names(actions: tuple[Action, ...]) -> tuple[str, ...]:
    """Return the names of a plan's clients, in order of first appearance."""
    return tuple(
        dict.fromkeys(action.client for action in actions if isinstance(action, Serving | Examination | Program))
    )


def describe_action(action: Action) -> str:
    """Return a one-line description of a client action."""
    match action:
        case AddStream():
            copied = f" of {action.mirror or ', '.join(action.sources)}" if action.mirror or action.sources else ""
            kind = "mirror" if action.mirror else "copy" if copied else "stream"
            more = (action.leaf_node and f" on {action.leaf_node}") + _format_config(action.config)
            return f"the {kind} {action.stream}{copied} is created with {_format_replica_count(action.replicas)}{more}"
        case AddConsumer():
            return f"the consumer {action.consumer} is created on {action.stream}{_format_config(action.config)}"
        case Scale():
            return f"{action.stream} is scaled to {_format_replica_count(action.replicas)}"
        case Ask():
            return f"the administrator sends {action.request}{_format_config(action.body)}"
        case Converse() | Play() | Backup() | Meddle() | Survey():
            return f"{action.client} {_describe_test_action(action)}"
        case Crash():
            return f"{action.client} crashes and restarts {action.lasting_ms / 1000:g} s later"
        case CrashService():
            return f"{action.service} crashes, and restarts after {action.lasting_ms / 1000:g} s"
        case Step():
            return action.event
        case Fill():
            return f"{action.stream} is filled with {format_count(action.count, 'message')} of {action.size:,} bytes"
        case Program():
            return f"the program {action.client} starts"
        case Purge() | Update() | UpdateConsumer() | PauseConsumer() | Delete() | DeleteMessages() | RemovePeer():
            return _describe_administration(action)
        case _:
            return f"{action.client} {_describe_workload_action(action)}"


def _describe_test_action(action: Examination) -> str:
    match action:
        case Converse():
            return f"runs {format_count(len(action.vectors), 'conformance vector')}"
        case Play():
            return _describe_trace_action(action)
        case Backup():
            before = f" after {format_count(action.damaged, 'corrupted attempt')}" if action.damaged else ""
            how = " compressed" if action.compressed else ""
            return f"backs up {action.stream} and restores it{how} as {action.copy}{before}"
        case Meddle():
            return f"makes {format_count(action.count, 'random change')} to its own streams"
        case Survey():
            return "checks core deliveries, stream lists and counter totals"


def _describe_workload_action(action: Serving) -> str:
    match action:
        case Publish():
            pace = f", one every {action.every_ms / 1000:g} s" if action.count > 1 else ""
            ids = {Ids.OWN: "", Ids.SHARED: ", with IDs shared between publishers", Ids.NONE: ", without IDs"}[
                action.ids
            ]
            messages = f"{action.count:,} messages" if action.count > 1 else "one message"
            pace += f", from {action.from_ms / 1000:g} s until {action.until_ms / 1000:g} s" if action.until_ms else ""
            return f"publishes {messages} to {action.stream}{pace}{ids}"
        case Offer():
            span = f"from {action.from_ms / 1000:g} s until {action.until_ms / 1000:g} s"
            return f"gets {action.rate:g} messages per second for {action.stream} ({action.arrivals}), {span}"
        case Contend():
            often, keys = format_count(action.count, "time"), format_count(action.keys, "key")
            return f"attempts compare-and-set {often} on {keys} of {action.stream}"
        case KeyValue():
            often, keys = format_count(action.count, "time"), format_count(action.keys, "key")
            return f"writes {often} to {keys} of the bucket {action.stream}"
        case Burst():
            bursts = format_count(action.count, "atomic batch" if action.atomic else "burst")
            return f"publishes {bursts} of {format_count(action.size, 'message')} to {action.stream}"
        case Send():
            asked = f" with the headers {', '.join(action.headers)}" if action.headers else ""
            messages = f"{format_count(action.count, 'message')}{' in fast batches' if action.fast else ''}"
            erasing = f", and erases one in {action.erase_one_in}" if action.erase_one_in else ""
            return f"sends {messages} to its own stream {action.stream}{_format_config(action.config)}{asked}{erasing}"
        case Vary():
            names = dict.fromkeys(name for each in action.headers for name in each)
            asked = f", with the headers {', '.join(names)}" if names else ""
            more = (
                f"{format_count(len(action.consumers), 'consumer')} and "
                f"{format_count(len(action.requests), 'API request')}"
            )
            messages = format_count(action.count, "message")
            return f"sends {messages} to its own stream {action.stream}{_format_config(action.config)}{asked}, {more}"
        case Pull():
            slowly = f", working {action.work_ms / 1000:g} s on each message" if action.work_ms else ""
            return f"pulls from {action.stream}/{action.consumer}{slowly}"
        case Work():
            return f"processes messages from {action.stream}/{action.consumer}{_describe_ack_behaviour(action)}"
        case Follow():
            return f"reads {action.stream} with an ordered consumer"
        case Inspect():
            return f"requests stream and consumer info for {action.stream} every {action.every_ms / 1000:g} s"


def _describe_administration(action: Administration) -> str:
    match action:
        case Purge():
            what = f"{action.subject} in {action.stream}" if action.subject else action.stream
            kept = f", keeping the last {format_count(action.keep, 'message')}" if action.keep else ""
            before = f" before sequence {action.seq}" if action.seq else ""
            return f"{what} is purged{kept}{before}"
        case Update():
            return f"{action.stream} is updated{_format_config(action.config)}"
        case UpdateConsumer():
            return f"{action.stream}/{action.consumer} is updated{_format_config(action.config)}"
        case PauseConsumer():
            name = f"{action.stream}/{action.consumer}"
            return f"{name} is paused for {action.lasting_ms / 1000:g} s" if action.lasting_ms else f"{name} is resumed"
        case Delete():
            return f"{action.stream}{action.consumer and '/'}{action.consumer} is deleted"
        case RemovePeer():
            return f"{action.server} is removed as a peer of {action.stream}"
        case DeleteMessages():
            each = f", in steps of {action.step}" if action.count > 1 and action.step > 1 else ""
            messages = format_count(action.count, "message")
            verb = "is" if action.count == 1 else "are"
            return f"{messages} of {action.stream} {verb} deleted, starting at sequence {action.first}{each}"


def _describe_ack_behaviour(work: Work) -> str:
    """Describe how a worker acknowledges the messages that it receives."""
    slowly = f", {work.work_ms / 1000:g} s on each message" if work.work_ms else ""
    if work.work_ms_samples:
        slowly = f", {min(work.work_ms_samples) / 1000:g} to {max(work.work_ms_samples) / 1000:g} s on each message"
    elif work.work_p99_ms:
        slowly += f" in the median and {work.work_p99_ms / 1000:g} s at the 99th percentile"
    delay = f" with a delay of {work.nak_delay_ms / 1000:g} s" if work.nak_delay_ms else ""
    again = f" {work.nak_again + 1} times" if work.nak_again else ""
    manners = (
        (work.nak_one_in, f"naks one in {work.nak_one_in}{again}{delay}"),
        (work.term_one_in, f"terminates one in {work.term_one_in}"),
        (work.forget_one_in, f"ignores the first delivery of one in {work.forget_one_in}"),
        (work.ignore_one_in, f"never acknowledges one in {work.ignore_one_in}"),
    )
    return slowly + "".join(f", {words}" for often, words in manners if often)


def _describe_trace_action(action: Play) -> str:
    names = action.scripts[0] if len(action.scripts) == 1 else f"{len(action.scripts)} traces"
    steps = f"{format_count(len(action.steps), 'step')} of " if action.steps else ""
    times = [f"{format_count(action.restarts, 'time')} per trace"] if action.restarts else []
    times += [f"before step {number}" for number in action.restart_before]
    restarts = f", and {_ENDINGS[action.ending]} {' and '.join(times)}" if times else ""
    return f"plays {steps}{names} with {_format_replica_count(action.replicas)}{restarts}"


def _format_replica_count(number: int) -> str:
    return "one replica" if number == 1 else f"{number} replicas"


def _format_config(config: dict[str, object]) -> str:
    return f" ({', '.join(f'{name} {value}' for name, value in config.items())})" if config else ""
