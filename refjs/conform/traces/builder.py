"""Defines ``TraceBuilder``, which builds a trace step by step, and ``Case``, which is a named trace."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from msgspec.structs import replace

from refjs.conform.language.matching import Json
from refjs.conform.traces.compare import UNORDERED
from refjs.conform.traces.setup import Setup
from refjs.conform.traces.trace import (
    REST,
    SETS_TIMER,
    Ack,
    Confirm,
    Request,
    Restart,
    Step,
    Subscribe,
    Trace,
    Unsubscribe,
)
from refjs.core.types.units import SECOND

Object = dict[str, Json]

STREAM: Final = "%S"
"""The name of the stream that most traces use."""
FULL_INFO: Final[Object] = {"subjects_filter": ">", "deleted_details": True}
"""The body of a STREAM.INFO request that asks for every detail."""

_PACE: Final = 12
_SETTLE: Final = 60
_LONG: Final = 60 * SECOND
"""A duration that is longer than any trace."""


class Case(NamedTuple):
    """A test case, which is a trace with a name, a title and the specification rules that it checks.

    For a random trace, the name, the title and the rules are empty. ``name`` is a stable identifier that looks like a
    path, such as ``streams/config/max_msgs=0/update``. ``title`` is one sentence in the present tense. ``rules`` lists
    IDs from the rule catalogue, with the most relevant rule first.
    """

    name: str
    title: str
    rules: tuple[str, ...]
    trace: Trace


class TraceBuilder:
    """Builds a trace. ``%`` in a name or subject is a placeholder for a prefix that is unique to the trace.

    Consecutive steps are ``pace`` ms apart, and the trace ends ``settle`` ms after the last step. The messages that one
    request or subscription receives are recorded in a named list, which is called a lane. Each method that sends a
    request or subscribes returns the name under which the received messages are recorded.
    """

    def __init__(self, pace: int = _PACE, settle: int = _SETTLE) -> None:
        self.steps: list[Step] = []
        self.now = 0
        """The time of the next step, in ms."""
        self.settle = settle
        self.account = ""
        """The account that performs the next steps, or an empty string for the first or only account."""
        self.pace = pace

    def add(self, step: Step) -> None:
        """Append ``step`` and advance the time."""
        self.steps.append(replace(step, account=self.account) if self.account else step)
        self.now += self.pace

    def lane(self, kind: str) -> str:
        """Return a unique name, starting with ``kind``, under which the next step's replies are recorded.

        If ``kind`` is empty, the name is empty, which means that the step is published without a reply subject.
        """
        return kind and f"{kind}{len(self.steps)}"

    def ask(
        self,
        endpoint: str,
        body: Json = None,
        kind: str = "ask",
        *,
        headers: Mapping[str, str] | None = None,
        text: str = "",
    ) -> str:
        """Send a request to ``$JS.API.<endpoint>``, and record the replies under a name that starts with ``kind``."""
        return self.request(self.lane(kind), f"$JS.API.{endpoint}", text, headers, body)

    def publish(
        self, subject: str, text: str = "", kind: str = "ask", *, headers: Mapping[str, str] | None = None
    ) -> str:
        """Publish ``text``, and record the acknowledgement under a name that starts with ``kind``."""
        return self.request(self.lane(kind), subject, text, headers)

    def request(
        self, lane: str, subject: str, text: str = "", headers: Mapping[str, str] | None = None, body: Json = None
    ) -> str:
        """Publish ``text`` or the JSON ``body``, and record the replies under the name ``lane``."""
        self.add(Request(at=self.now, lane=lane, subject=subject, headers=dict(headers or {}), json=body, text=text))
        return lane

    def create(self, name: str = STREAM, /, **config: Json) -> str:
        """Create a stream, with the defaults from ``stream_config``."""
        return self.ask(f"STREAM.CREATE.{name}", stream_config(name, config))

    def update(self, name: str = STREAM, /, **config: Json) -> str:
        """Update a stream to the given configuration, using the same defaults as ``create``."""
        return self.ask(f"STREAM.UPDATE.{name}", stream_config(name, config))

    def request_stream_info(self, name: str = STREAM, kind: str = "ask") -> str:
        """Request the full stream info."""
        return self.ask(f"STREAM.INFO.{name}", dict(FULL_INFO), kind)

    def request_info_when_idle(self, name: str = STREAM, ms: int = 30) -> None:
        """Request the stream info once the stream is idle.

        When the trace is played on refjs, the request is sent after ``ms`` milliseconds of virtual time. When the trace
        is played on a real server, the request is repeated until the response matches the response of refjs.
        """
        self.wait(ms)
        self.request_stream_info(name, REST)

    def publish_fast(self, subject: str, text: str, location: str, *, headers: Mapping[str, str] | None = None) -> str:
        """Publish one message of a fast batch publish.

        ``location`` becomes part of the reply subject and has the form ``<batch id>.<flow>.<gap
        mode>.<sequence>.<operation>`` (STR-FST-001).
        """
        return self.request(f"{self.lane('fast')}.{location}.$FI", subject, text, headers)

    def ack(self, consumer: str, nth: int, text: str = "+ACK", *, confirmed: bool = True) -> None:
        """Acknowledge the ``nth`` message that a consumer has delivered, counted in consumer sequence order.

        ``consumer`` has the form ``<stream>.<name>``.
        """
        self.add(Ack(at=self.now, lane=self.lane("ack") if confirmed else "", consumer=consumer, nth=nth, text=text))

    def subscribe(self, subject: str, queue: str = "", *, lane: str = "") -> str:
        """Subscribe to ``subject``."""
        lane = lane or self.lane("sub")
        self.add(Subscribe(at=self.now, lane=lane, subject=subject, queue=queue))
        return lane

    def subscribe_to_advisories(self, stream: str = STREAM) -> str:
        """Subscribe to all consumer advisories and metrics of ``stream``, which may arrive in any order."""
        return self.subscribe(f"$JS.EVENT.*.CONSUMER.*.{stream}.*", lane=f"{UNORDERED} {self.lane('event')}")

    def answer_flow_control(self, lane: str, headers: Mapping[str, str] | None = None) -> None:
        """Reply to the last flow-control request that the subscription named ``lane`` received.

        The docstring of ``Confirm`` lists the placeholders that ``headers`` may contain.
        """
        self.add(Confirm(at=self.now, lane=lane, headers=dict(headers or {})))

    def unsubscribe(self, lane: str) -> None:
        """Cancel the subscription named ``lane``."""
        self.add(Unsubscribe(at=self.now, lane=lane))

    def restart(self, *, kill: bool = False, setup: Setup | None = None) -> None:
        """Stop or kill the server and start it again. Streams with memory storage are empty after the restart."""
        self.account = ""
        self.add(Restart(at=self.now, kill=kill, setup=setup))

    def wait(self, ms: int) -> None:
        """Insert a pause of ``ms`` milliseconds before the next step or the end of the trace."""
        self.now += ms

    def trace(self) -> Trace:
        """Return the finished trace."""
        return Trace(steps=list(self.steps), end=self.now + self.settle)

    def case(self, name: str, title: str, *rules: str) -> Case:
        """Return the finished trace as a named test case."""
        return Case(name, title, rules, self.trace())


def stream_config(name: str, config: Mapping[str, Json]) -> Object:
    """Return a stream configuration that defaults to memory storage and the subject ``%.>``.

    Fields whose value is None are omitted.
    """
    whole: Object = {"name": name, "subjects": ["%.>"], "storage": "memory", **config}
    return {key: value for key, value in whole.items() if value is not None}


def has_pause(trace: Trace) -> bool:
    """Return whether ``trace`` contains a pause, which means that its steps must be sent at their scheduled times."""
    before = 0
    for step in trace.steps:
        rests = isinstance(step, Request) and step.lane.startswith(REST)
        if step.at - before > _PACE and not rests:
            return True
        before = step.at
    return trace.end - before > _PACE + _SETTLE


def has_message_or_id_expiry(trace: Trace) -> bool:
    """Return whether messages or message IDs can expire during ``trace``, so that the timing of steps matters."""
    bodies = [step.json for step in trace.steps if isinstance(step, Request) and SETS_TIMER not in step.lane]
    ages = (body.get(name) for body in bodies if isinstance(body, dict) for name in ("max_age", "duplicate_window"))
    return any(isinstance(age, int) and 0 < age < _LONG for age in ages)
