"""What clients do in a run, as data: publish, pull, add a stream or a consumer, scale, crash.

Times are whole milliseconds since the beginning of the run.  An action that uses a stream or a consumer which the same
plan adds waits until it is there, so that a plan need not guess how long the first election takes.
"""

from __future__ import annotations

from enum import StrEnum, unique
from typing import Annotated, Final, TypeAlias, final

import msgspec

from sim.limits import Count, HeaderText, Millis, Name, Number, Padding, PositiveMillis, Repeats, Text, Token
from sim.wording import counted

STREAM: Final = "ORDERS"
CONSUMER: Final = "worker"
ADMINISTRATOR: Final = "admin"
"""The endpoint of the client that adds and changes streams and consumers."""
RECORDED_TRACES: Final = 1_000
"""Of so many random traces of each kind the answers are recorded (``refjs.conform.families.recorded``)."""


@unique
class Ids(StrEnum):
    """Which ``Nats-Msg-Id`` a publisher's messages carry."""

    OWN = "own"
    """Each message has an ID of its own, and is tried again under it until it is answered."""
    SHARED = "shared"
    """The n-th message has the ID of every other such publisher's n-th: one of them is stored."""
    NONE = "none"
    """No IDs: a publish whose outcome is unknown is not tried again, for that might store it twice."""


@unique
class Ending(StrEnum):
    """How servers end that a client has restarted."""

    KILL = "kill"
    POWER = "power"
    """They lose what they have not synced; a lone server only where the script has no consumers, else it is killed."""
    LOST_DISK = "lost_disk"
    """They are killed; where three or more keep the streams, one of them comes back with an empty disk."""


class _Action(msgspec.Struct, frozen=True, tag_field="do", forbid_unknown_fields=True):
    """What every action has: when it begins."""

    at_ms: Millis


@final
class AddStream(_Action, tag="add_stream", frozen=True):
    """A stream is created: one that is published to, one that is the mirror of another, or one with sources.

    ``config`` holds whatever else its configuration says, as the JetStream API spells it.
    """

    stream: Name = STREAM
    replicas: Count = 3
    mirror: Token = ""
    sources: tuple[Token, ...] = ()
    config: dict[str, object] = {}


@final
class AddConsumer(_Action, tag="add_consumer", frozen=True):
    """A durable consumer is created; ``config`` holds whatever else its configuration says."""

    stream: Name = STREAM
    consumer: Name = CONSUMER
    config: dict[str, object] = {}


@final
class Scale(_Action, tag="scale", frozen=True):
    """A stream gets another number of replicas."""

    replicas: Count
    stream: Name = STREAM


@final
class Publish(_Action, tag="publish", frozen=True):
    """A client publishes ``count`` messages, the next ``every_ms`` after the answer to the last.

    One message in ``again_one_in`` is published once more after its acknowledgement, as a duplicate; 0 is never.
    """

    client: Name
    count: Count
    every_ms: Millis = 200
    ids: Ids = Ids.OWN
    again_one_in: Number = 0
    again_after_ms: Millis = 0
    """How long after its acknowledgement a message comes again, where that is later than the next would."""
    stream: Name = STREAM
    subject: Token = ""
    """Where to, if not to ``orders.new`` for the stream ``ORDERS``."""
    padding: Padding = 0
    """How many bytes each message carries beside its value, in a header."""


@final
class Pull(_Action, tag="pull", frozen=True):
    """A client pulls batches until the end, and acknowledges each message ``work_ms`` after it came (a double ack)."""

    client: Name
    batch: Count = 10
    work_ms: Millis = 0
    stream: Name = STREAM
    consumer: Name = CONSUMER


@final
class Crash(_Action, tag="crash", frozen=True):
    """A client ends without a word, and starts again afterwards; what it waited for it never learns."""

    client: Name
    lasting_ms: Millis


@final
class Ask(_Action, tag="ask", frozen=True):
    """The JetStream API is asked for something else, until it agrees, after everything that was asked for before.

    ``request`` is the subject behind ``$JS.API.``, as in ``STREAM.PURGE.ORDERS``; ``body`` what it is asked with.
    """

    request: Token
    body: dict[str, object] = {}


@final
class Contend(_Action, tag="contend", frozen=True):
    """A client reads the last message of a key, and writes the next if no other client did; then another key's."""

    client: Name
    count: Count
    every_ms: Millis = 300
    keys: Count = 2
    stream: Name = STREAM


@final
class KeyValue(_Action, tag="key_value", frozen=True):
    """A client uses a stream as a key-value bucket: it puts and updates keys in turn, deletes them and purges them.

    The stream needs ``allow_rollup_hdrs``.
    """

    client: Name
    count: Count
    every_ms: Millis = 300
    keys: Count = 2
    stream: Name = STREAM


@final
class Burst(_Action, tag="burst", frozen=True):
    """A client sends ``size`` messages in a row without waiting for answers, as an atomic batch where it says so."""

    client: Name
    count: Count
    every_ms: Millis = 1_000
    size: Repeats = 5
    atomic: bool = False
    stream: Name = STREAM
    together: bool = False
    """Whether they leave in one write, so that the server has them in one turn."""
    headed_one_in: Number = 0
    """One in so many has a header, and takes another way through the server than those around it."""


@final
class Send(_Action, tag="send", frozen=True):
    """A client creates a stream of its own, and sends it messages that ask the servers for more than to be stored.

    ``config`` holds whatever else the stream's configuration says, ``headers`` what the messages ask for, such as
    ``Nats-TTL``, ``Nats-Incr`` or ``Nats-Schedule``.  In the end the client removes its schedules, and the replicas
    must agree on what has become of everything.
    """

    client: Name
    count: Count
    every_ms: Millis = 200
    stream: Name = "OWN"
    replicas: Count = 3
    keys: Count = 2
    """On how many subjects in turn."""
    text: Text = ""
    headers: dict[HeaderText, HeaderText] = {}
    config: dict[str, object] = {}
    fast: bool = False
    """Whether it sends fast batches (ADR-50) and waits for no answer; the stream needs ``allow_batched``."""
    erase_one_in: Number = 0
    """One in so many messages is a secret that it has erased a little later; in the end no file may have it."""


@final
class Follow(_Action, tag="follow", frozen=True):
    """A client looks at the whole stream by an ordered consumer, until the end."""

    client: Name
    stream: Name = STREAM


@final
class Work(_Action, tag="work", frozen=True):
    """A client works on what a consumer gives it until the end, as programs do that answer in every way there is.

    When they come for the first time, one message in so many is given back, is terminated, or is forgotten; 0 is never.
    One in ``ignore_one_in`` is never answered, however often it comes.
    Where the consumer pushes, the client listens to its subject, in its queue group if it has one.
    """

    client: Name
    batch: Count = 10
    work_ms: Millis = 0
    progress_ms: Millis = 0
    """How often it says of a message that it is still at work on it; 0 is never."""
    nak_one_in: Number = 0
    nak_delay_ms: Millis = 0
    """After which time it wants a message again that it gives back; 0 is at once."""
    term_one_in: Number = 0
    forget_one_in: Number = 0
    ignore_one_in: Number = 0
    is_deaf: bool = False
    """It takes no notice when a server ends its pull, and waits until that would have expired."""
    stream: Name = STREAM
    consumer: Name = CONSUMER
    nak_again: Number = 0
    """How many more times it gives back what it has given back before."""


@final
class Inspect(_Action, tag="inspect", frozen=True):
    """A client asks again and again, until the end, what the servers count and know of a stream and its consumers."""

    client: Name
    every_ms: PositiveMillis = 1_000
    stream: Name = STREAM


@final
class Converse(_Action, tag="converse", frozen=True):
    """A client holds conversations of the conformance corpus with a server, one after the other.

    ``vectors`` names them as ``refjs conform run --vector`` does, as in ``STR-DUP-001/1`` or ``consumers/ack*``.  What
    needs a server's operator is left out.
    """

    client: Name
    vectors: tuple[str, ...]
    config: dict[str, object] = {}
    """What streams are configured with beside what a conversation says itself."""


@final
class Play(_Action, tag="play", frozen=True):
    """A client plays scripts of the oracle, and must be answered as by one server to which nothing happens.

    ``scripts`` names generated cases, as in ``streams/limits/*``, or random traces, as ``random/streams/7`` and
    ``random/consumers/7``.  Their streams get so many ``replicas``.  With ``restarts`` they are stored in files, and
    all servers come to that ``ending`` up to so many times in each script, where the client waits for nothing.
    """

    client: Name
    scripts: tuple[str, ...]
    replicas: Count = 1
    restarts: Number = 0
    ending: Ending = Ending.KILL


@final
class Backup(_Action, tag="backup", frozen=True):
    """A client takes a backup of a stream, restores it as the stream ``copy``, and deletes that again."""

    client: Name
    stream: Name = STREAM
    copy: Name = "COPY"
    consumers: bool = False
    """Its consumers are restored, too; one that pushes sends what ``copy`` holds to the same clients."""
    compressed: bool = False
    """It comes back in compressed blocks, as nats-server writes them."""
    damaged: Annotated[int, msgspec.Meta(ge=0, le=100)] = 0
    """So many times it comes back damaged before, and must be refused."""


@final
class Meddle(_Action, tag="meddle", frozen=True):
    """A client asks ``count`` times, on three connections and without waiting, for changes of the streams M1 and M2.

    They are created, scaled, moved and deleted, and so are their consumers; ``wishes`` is what that is drawn from.  At
    ``try_ms`` those that are left must work and add up, and one must take another leader, another server and its end.
    """

    client: Name
    count: Repeats
    try_ms: Millis
    every_ms: Millis = 100
    wishes: Number = 0


@final
class Purge(_Action, tag="purge", frozen=True):
    """An administrator removes the messages of a stream, or those of a subject, keeping the last ``keep``.

    With ``seq`` those before that sequence are removed; it goes with ``subject``, and not with ``keep``.
    """

    stream: Name = STREAM
    subject: Token = ""
    keep: Number = 0
    seq: Number = 0


@final
class Update(_Action, tag="update", frozen=True):
    """An administrator changes a stream: ``config`` holds what is to be different from now on."""

    config: dict[str, object]
    stream: Name = STREAM


@final
class UpdateConsumer(_Action, tag="update_consumer", frozen=True):
    """An administrator changes a consumer that the plan has added: ``config`` holds what is to be different."""

    config: dict[str, object]
    stream: Name = STREAM
    consumer: Name = CONSUMER


@final
class PauseConsumer(_Action, tag="pause_consumer", frozen=True):
    """An administrator lets a consumer deliver nothing for ``lasting_ms``; with 0 it goes on at once."""

    lasting_ms: Millis
    stream: Name = STREAM
    consumer: Name = CONSUMER


@final
class DeleteMessages(_Action, tag="delete_messages", frozen=True):
    """An administrator deletes ``count`` messages of a stream one by one, each ``step`` behind the one before."""

    first: Count
    count: Repeats = 1
    step: Count = 1
    stream: Name = STREAM


@final
class Delete(_Action, tag="delete", frozen=True):
    """An administrator deletes a consumer, or, where none is named, the whole stream."""

    stream: Name = STREAM
    consumer: Token = ""


@final
class RemovePeer(_Action, tag="remove_peer", frozen=True):
    """An administrator takes a stream from a server, which is to be replaced; another one gets its replica."""

    server: Name
    stream: Name = STREAM


@final
class Step(_Action, tag="step", frozen=True):
    """A server of the scenario ``raft_steps`` does what ``event`` says; ``refjs models --plans`` writes such plans."""

    event: str


Administration: TypeAlias = Purge | Update | UpdateConsumer | PauseConsumer | Delete | DeleteMessages | RemovePeer
"""What is asked once: the answer counts, whatever it says."""

Action: TypeAlias = (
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
    | Publish
    | Contend
    | KeyValue
    | Burst
    | Send
    | Pull
    | Work
    | Follow
    | Inspect
    | Converse
    | Play
    | Backup
    | Meddle
    | Crash
    | Step
)

Serving: TypeAlias = Publish | Contend | KeyValue | Burst | Send | Pull | Work | Follow | Inspect
"""What a client of its own does, under its name."""
Examination: TypeAlias = Converse | Play | Backup | Meddle
"""What a client asks step by step, when those before it are done."""


_ENDINGS: Final = {
    Ending.KILL: "the servers are killed",
    Ending.POWER: "the power fails",
    Ending.LOST_DISK: "the servers are killed and one loses its disk",
}


def usual(
    *, publishers: int = 2, workers: int = 1, every_ms: int = 200, count: int = 1_000, replicas: int = 3
) -> tuple[Action, ...]:
    """Return what clients usually do: one stream, ``p1`` and so on that publish, ``c1`` and so on that pull."""
    adding: list[Action] = [AddStream(0, replicas=replicas)]
    if workers:
        adding.append(AddConsumer(0, config={"ack_wait": 5_000_000_000}))
    publishing = [Publish(0, f"p{n}", count, every_ms, again_one_in=10) for n in range(1, publishers + 1)]
    return (*adding, *publishing, *(Pull(0, f"c{n}", work_ms=20) for n in range(1, workers + 1)))


def appending(*, publishers: int = 2, every_ms: int = 200, count: int = 1_000) -> tuple[Action, ...]:
    """Return what is done to a log that knows neither streams nor IDs: ``p1`` and so on append to it."""
    return tuple(Publish(0, f"p{n}", count, every_ms, Ids.NONE) for n in range(1, publishers + 1))


def clients_of(actions: tuple[Action, ...]) -> tuple[str, ...]:
    """Return the names of the clients that publish or pull, in the order in which the plan names them."""
    return tuple(dict.fromkeys(action.client for action in actions if isinstance(action, Serving | Examination)))


def describe_action(action: Action) -> str:
    """Return what a client does, in words."""
    match action:
        case AddStream():
            copied = f" of {action.mirror or ', '.join(action.sources)}" if action.mirror or action.sources else ""
            kind = "mirror" if action.mirror else "copy" if copied else "stream"
            more = _more(action.config)
            return f"the {kind} {action.stream}{copied} is created with {_replicas(action.replicas)}{more}"
        case AddConsumer():
            return f"the consumer {action.consumer} is created on {action.stream}{_more(action.config)}"
        case Scale():
            return f"{action.stream} is scaled to {_replicas(action.replicas)}"
        case Ask():
            return f"the administrator sends {action.request}{_more(action.body)}"
        case Converse() | Play() | Backup() | Meddle():
            return f"{action.client} {_describe_examination(action)}"
        case Crash():
            return f"{action.client} crashes and restarts {action.lasting_ms / 1000:g} s later"
        case Step():
            return action.event
        case Purge() | Update() | UpdateConsumer() | PauseConsumer() | Delete() | DeleteMessages() | RemovePeer():
            return _describe_administration(action)
        case _:
            return f"{action.client} {_describe_serving(action)}"


def _describe_examination(action: Examination) -> str:
    match action:
        case Converse():
            return f"runs {counted(len(action.vectors), 'conformance vector')}"
        case Play():
            killing = (
                f", and {_ENDINGS[action.ending]} {counted(action.restarts, 'time')} per script"
                if action.restarts
                else ""
            )
            scripts = action.scripts[0] if len(action.scripts) == 1 else f"{len(action.scripts)} scripts"
            return f"plays {scripts} with {_replicas(action.replicas)}{killing}"
        case Backup():
            before = f" after {counted(action.damaged, 'corrupted attempt')}" if action.damaged else ""
            how = " compressed" if action.compressed else ""
            return f"backs up {action.stream} and restores it{how} as {action.copy}{before}"
        case Meddle():
            return f"makes {counted(action.count, 'random change')} to its own streams"


def _describe_serving(action: Serving) -> str:
    match action:
        case Publish():
            pace = f", one every {action.every_ms / 1000:g} s" if action.count > 1 else ""
            ids = {Ids.OWN: "", Ids.SHARED: ", with IDs shared between publishers", Ids.NONE: ", without IDs"}[
                action.ids
            ]
            messages = f"{action.count:,} messages" if action.count > 1 else "one message"
            return f"publishes {messages} to {action.stream}{pace}{ids}"
        case Contend():
            often, keys = counted(action.count, "time"), counted(action.keys, "key")
            return f"attempts compare-and-set {often} on {keys} of {action.stream}"
        case KeyValue():
            often, keys = counted(action.count, "time"), counted(action.keys, "key")
            return f"writes {often} to {keys} of the bucket {action.stream}"
        case Burst():
            bursts = counted(action.count, "atomic batch" if action.atomic else "burst")
            return f"publishes {bursts} of {counted(action.size, 'message')} to {action.stream}"
        case Send():
            asked = f" with the headers {', '.join(action.headers)}" if action.headers else ""
            messages = f"{counted(action.count, 'message')}{' in fast batches' if action.fast else ''}"
            erasing = f", and erases one in {action.erase_one_in}" if action.erase_one_in else ""
            return f"sends {messages} to its own stream {action.stream}{_more(action.config)}{asked}{erasing}"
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
            kept = f", keeping the last {counted(action.keep, 'message')}" if action.keep else ""
            before = f" before sequence {action.seq}" if action.seq else ""
            return f"{what} is purged{kept}{before}"
        case Update():
            return f"{action.stream} is updated{_more(action.config)}"
        case UpdateConsumer():
            return f"{action.stream}/{action.consumer} is updated{_more(action.config)}"
        case PauseConsumer():
            name = f"{action.stream}/{action.consumer}"
            return f"{name} is paused for {action.lasting_ms / 1000:g} s" if action.lasting_ms else f"{name} is resumed"
        case Delete():
            return f"{action.stream}{action.consumer and '/'}{action.consumer} is deleted"
        case RemovePeer():
            return f"{action.server} is removed as a peer of {action.stream}"
        case DeleteMessages():
            each = f", in steps of {action.step}" if action.count > 1 and action.step > 1 else ""
            messages = counted(action.count, "message")
            verb = "is" if action.count == 1 else "are"
            return f"{messages} of {action.stream} {verb} deleted, starting at sequence {action.first}{each}"


def _describe_ack_behaviour(work: Work) -> str:
    """Return how a client treats what it is given."""
    slowly = f", {work.work_ms / 1000:g} s on each message" if work.work_ms else ""
    delay = f" with a delay of {work.nak_delay_ms / 1000:g} s" if work.nak_delay_ms else ""
    again = f" {work.nak_again + 1} times" if work.nak_again else ""
    manners = (
        (work.nak_one_in, f"naks one in {work.nak_one_in}{again}{delay}"),
        (work.term_one_in, f"terminates one in {work.term_one_in}"),
        (work.forget_one_in, f"ignores the first delivery of one in {work.forget_one_in}"),
        (work.ignore_one_in, f"never acknowledges one in {work.ignore_one_in}"),
    )
    return slowly + "".join(f", {words}" for often, words in manners if often)


def _replicas(number: int) -> str:
    return "one replica" if number == 1 else f"{number} replicas"


def _more(config: dict[str, object]) -> str:
    return f" ({', '.join(f'{name} {value}' for name, value in config.items())})" if config else ""
