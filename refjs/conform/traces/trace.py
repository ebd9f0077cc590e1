"""Defines the JSON format of a trace, which is a timed list of one client's operations.

A trace contains no expected replies. To test a server, the trace is played on both that server and refjs, and
``compare`` checks that their replies agree. Each step has an absolute time in ms since the start of the trace, so
removing a step does not shift the other steps. A step's ``lane`` field names the list in which the replies to that step
are recorded.

Subjects and payloads can contain these placeholders:

- ``%`` stands for a name prefix that is unique to the trace.
- ``{percent}`` stands for a percent sign.
- ``{lane}``, with a step's name in the braces, stands for the consumer name or pin ID that the server assigned in reply
  to that step.
- ``{pin}`` stands for the pin ID that the server assigned most recently.
- ``{@500}`` stands for the timestamp 500 ms after the start of the trace.
- ``{time lane}`` stands for the timestamp of the stored message in the STREAM.MSG.GET response of that step.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Final, Literal, final

import msgspec

from refjs.conform.language.matching import Json
from refjs.conform.traces.setup import Setup
from refjs.support.input_files import read_text_file

MARK: Final = "%"
"""The placeholder for a trace's unique name prefix."""
PERCENT: Final = "{percent}"
"""The placeholder for a percent sign."""

REST: Final = "rest"
"""The name prefix that marks a polling request, which is repeated on a real server until the server's state has
settled.
"""

AFTER_TIMERS: Final = f"{REST}_after_timers"
"""The name prefix of a polling request before which even a play in lockstep makes its pause, so that timers fire."""
SETS_TIMER: Final = "sets_timer"
"""A part of the name of each request that starts such a timer."""
FETCHES_REST: Final = "pull_rest"
"""The name prefix of a pull request for all available messages. A cluster may end it with the status 404 or 408."""

ARCHIVE: Final = "archive"
"""The name prefix that marks a subscription to a backup. The format differs, so only the end is compared."""

SERVERS: Final = ("n1", "n2", "n3")
"""The servers of a trace's cluster. The clients connect to the first one, which no step disrupts."""
SETTLED: Final = "settled"
"""The text that the lane of an ``Operate`` or a ``Disrupt`` step records if the cluster has done what it should."""

_BYTES_MAX: Final = 64 << 20
"""The largest number of payload bytes that one step may send."""
_Repetitions = Annotated[int, msgspec.Meta(ge=1, le=1 << 21)]


class TraceError(Exception):
    """A trace file or a state file is unreadable or invalid. The exception message is one sentence."""


class _Step(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True, tag_field="do"):
    """The base class of all steps. ``at`` is the step's time in ms since the trace began."""

    at: int
    account: str = ""
    """The account whose connection performs the step, or an empty string for the first or only account."""
    client: str = ""
    """The name of a further connection to that account, or an empty string for the account's main connection.

    The first step of a client opens its connection. After the connection has closed, only ``Connect`` opens it again.
    """


@final
class Request(_Step, frozen=True, kw_only=True, tag="request"):
    """A step that publishes ``json`` or ``text`` on ``subject`` and records the replies under the name ``lane``.

    If ``lane`` is empty, the message has no reply subject. The payload is ``text`` repeated ``repeat`` times. The
    message is published ``copies`` times in one write, and only the last copy has the reply subject.
    """

    lane: str = ""
    subject: str
    headers: dict[str, str] = {}
    json: Json = None
    text: str = ""
    repeat: _Repetitions = 1
    copies: _Repetitions = 1


@final
class Subscribe(_Step, frozen=True, kw_only=True, tag="subscribe"):
    """A step that subscribes to ``subject``, optionally in the queue group ``queue``."""

    lane: str
    subject: str
    queue: str = ""


@final
class Unsubscribe(_Step, frozen=True, kw_only=True, tag="unsubscribe"):
    """A step that cancels the subscription whose name is ``lane``, at once or after ``max`` messages in all."""

    lane: str
    max: int = 0


@final
class Ack(_Step, frozen=True, kw_only=True, tag="ack"):
    """A step that acknowledges a delivered message with ``text``. The step does nothing if nothing was delivered.

    ``consumer`` identifies the consumer in the form ``<stream>.<name>``. ``nth`` selects the message to acknowledge
    from the consumer's deliveries in consumer sequence order, and wraps around if it is out of range. The server's
    confirmation of the ack is recorded under the name ``lane``. If ``lane`` is empty, the ack is sent without a reply
    subject.
    """

    lane: str = ""
    consumer: str
    nth: int
    text: str


@final
class Confirm(_Step, frozen=True, kw_only=True, tag="confirm"):
    """A step that replies to the last flow-control request that a subscription received, if there was one.

    ``lane`` is the name of the subscription. In ``headers``, the placeholders ``{consumer}`` and ``{stream}`` are
    replaced with the consumer sequence and the stream sequence of the last message that the subscription received.
    """

    lane: str
    headers: dict[str, str] = {}


@final
class Restart(_Step, frozen=True, kw_only=True, tag="restart"):
    """A step that restarts the server, after which the client reconnects and restores its subscriptions.

    ``takes`` is the planned downtime of the server in ms. If the restart takes longer than planned, all later steps are
    delayed by the extra time. With ``kill``, the server is killed and gets no chance to flush its in-memory state.
    If ``setup`` is None, the server keeps its settings.
    """

    takes: int = 0
    kill: bool = False
    setup: Setup | None = None


@final
class Connect(_Step, frozen=True, kw_only=True, tag="connect"):
    """A step that gives ``client`` a new connection, with ``options`` added to the usual CONNECT options.

    ``lane`` records the connection's ``+OK`` and ``-ERR`` lines, its end, and the messages for subscriptions that
    ``Send`` has made.
    """

    lane: str
    options: dict[str, Json] = {}


@final
class Disconnect(_Step, frozen=True, kw_only=True, tag="disconnect"):
    """A step that closes the connection of ``client``. It records nothing, so ``lane`` is empty."""

    lane: str = ""


@final
class Send(_Step, frozen=True, kw_only=True, tag="send"):
    """A step that writes ``text`` to the connection of ``client``. ``lane`` takes over from the lane of ``Connect``."""

    lane: str
    text: str


@final
class Upload(_Step, frozen=True, kw_only=True, tag="upload"):
    """A step that sends the backup that the subscription ``archive`` has received, and records the final reply.

    ``restore`` names the STREAM.RESTORE request whose response has the subject for the upload.
    """

    lane: str
    archive: str
    restore: str


@final
class FormCluster(_Step, frozen=True, kw_only=True, tag="cluster"):
    """The first step of a trace that needs a cluster of ``SERVERS``. It records nothing, so ``lane`` is empty.

    Such a trace expects the replies that a standalone server sends if no request has ``num_replicas``.
    """

    lane: str = ""


@final
class Operate(_Step, frozen=True, kw_only=True, tag="operate"):
    """A step in which an operator changes the leader or the servers of one stream, and waits until that is complete.

    - ``lead`` sends step-downs until ``server`` leads the stream, or its consumer ``consumer``. The leader changes at
      least once. If ``server`` has no running replica, any other server may take over.
    - ``scale`` updates the stream's ``num_replicas`` to ``replicas``. With ``is_combined``, the update in the step
      before has asked for that number already.
    - ``compare`` changes nothing. It waits until all replicas of the stream and its consumers report the same state.
    - ``remove peer`` sends STREAM.PEER.REMOVE, and ``move`` sends ACCOUNT.STREAM.MOVE as the system account. For those
      two, ``server`` is ``leader`` or ``follower``.

    ``lane`` records ``SETTLED``, or a sentence that says what went wrong. Nothing happens if the stream or the consumer
    does not exist.
    """

    lane: str
    action: Literal["lead", "scale", "remove peer", "move", "compare"]
    stream: str
    consumer: str = ""
    server: str = ""
    replicas: Annotated[int, msgspec.Meta(ge=1, le=len(SERVERS))] = len(SERVERS)
    is_combined: bool = False


@final
class Disrupt(_Step, frozen=True, kw_only=True, tag="disrupt"):
    """A step that affects a whole server of the cluster, and waits until all streams and consumers have a leader.

    ``stop``, ``kill`` and ``lame duck`` take ``server`` down, until ``start`` or ``start empty`` brings it back with or
    without its store. ``pause`` suspends it for ten seconds. ``lead`` makes it the meta leader. ``lane`` records
    ``SETTLED``, or a sentence that says what went wrong.
    """

    lane: str
    fault: Literal["stop", "kill", "lame duck", "pause", "start", "start empty", "lead"]
    server: Literal["n2", "n3"]


ClusterStep = FormCluster | Operate | Disrupt
Step = Request | Subscribe | Unsubscribe | Ack | Confirm | Restart | Connect | Disconnect | Send | Upload | ClusterStep
_CLUSTER_PHRASES: Final = {
    "stop": "stop {}",
    "kill": "kill {}",
    "lame duck": "shut down {} in lame duck mode",
    "pause": "suspend {} for ten seconds",
    "start": "start {} again",
    "start empty": "start {} again with an empty store",
    "lead": "make {} the meta leader",
}


@final
class Trace(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A list of steps sorted by time. Replies are recorded until ``end``, in ms since the start."""

    steps: Sequence[Step]
    end: int


_DECODER: Final = msgspec.json.Decoder(Trace)
"""Created at import, because msgspec can crash if two threads analyse the same types at once."""


def has_restarts(trace: Trace) -> bool:
    """Return whether ``trace`` restarts the server."""
    return any(isinstance(step, Restart) for step in trace.steps)


def needs_cluster(trace: Trace) -> bool:
    """Return whether ``trace`` runs on a cluster."""
    return bool(trace.steps) and isinstance(trace.steps[0], FormCluster)


def describe_cluster_step(step: ClusterStep) -> str:
    """Return an imperative phrase for a step, such as ``make n2 the leader of stream S``."""
    if isinstance(step, FormCluster):
        return f"start a cluster of the servers {', '.join(SERVERS)}, and connect to {SERVERS[0]}"
    if isinstance(step, Disrupt):
        return _CLUSTER_PHRASES[step.fault].format(step.server)
    stream = f"stream {step.stream.replace(MARK, '')}"
    group = f"consumer {step.consumer} of {stream}" if step.consumer else stream
    return {
        "lead": f"make {step.server} the leader of {group}",
        "scale": f"{'wait until the update has scaled' if step.is_combined else 'scale'} {stream} to R{step.replicas}",
        "compare": f"read /jsz on each server, and compare the replicas of {stream} and its consumers",
        "remove peer": f"remove the {step.server} of {stream} from its peers",
        "move": f"move {stream} off the server of its {step.server}",
    }[step.action]


def setups_of(trace: Trace) -> list[Setup]:
    """Return the set-ups that ``trace`` gives the server, in order."""
    return [step.setup for step in trace.steps if isinstance(step, Restart) and step.setup is not None]


def is_server_config_step(step: Step) -> bool:
    """Return whether ``step`` changes the server's settings."""
    return isinstance(step, FormCluster) or (isinstance(step, Restart) and step.setup is not None)


def restarts_of(trace: Trace) -> tuple[Restart, ...]:
    """Return the restarts of ``trace``, without the details in which traces that share those restarts may differ."""
    steps = (step for step in trace.steps if isinstance(step, Restart))
    return tuple(Restart(at=0, kill=step.kill, setup=step.setup and step.setup.server_sharing_key()) for step in steps)


def encode(trace: Trace) -> str:
    """Encode ``trace`` as JSON with one step per line."""
    lines = ",\n".join(f"  {msgspec.json.encode(step).decode()}" for step in trace.steps)
    return f'{{"end": {trace.end}, "steps": [\n{lines}\n]}}\n'


def decode(data: bytes | str, name: str = "the trace") -> Trace:
    """Parse a trace from JSON. Raise ``TraceError`` if the trace is invalid."""
    try:
        trace = _DECODER.decode(data)
    except (msgspec.DecodeError, RecursionError) as error:
        raise TraceError(f"{name} is not a valid trace: {error}.") from error
    times = [step.at for step in trace.steps]
    if times != sorted(times):
        raise TraceError(f"{name} is not a valid trace: its steps must be sorted by time.")
    others: list[str] = []
    for step in trace.steps:
        if isinstance(step, Restart) and step.setup is not None:
            others = [account.name for account in step.setup.accounts[1:]]
        elif step.account and step.account not in others:
            raise TraceError(f"{name} is not a valid trace: no set-up has {step.account!r} as a further account.")
        if isinstance(step, ClusterStep) and (not needs_cluster(trace) or has_restarts(trace)):
            raise TraceError(f"{name} is not a valid trace: it must begin with a cluster step, and have no restart.")
        if isinstance(step, Connect | Disconnect | Send) and not step.client:
            raise TraceError(f"{name} is not a valid trace: the step at {step.at} ms must name a client.")
        if isinstance(step, Request) and (len(step.subject) + len(step.text) * step.repeat) * step.copies > _BYTES_MAX:
            raise TraceError(f"{name} is not a valid trace: the step at {step.at} ms sends more than 64 MiB.")
    return trace


def read(path: Path) -> Trace:
    """Read a trace from a file. Raise ``TraceError`` if the file is unreadable or invalid."""
    try:
        return decode(read_text_file(path), str(path))
    except OSError as error:
        raise TraceError(f"{path} cannot be read: {error.strerror}.") from error
