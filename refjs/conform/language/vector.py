"""Parses conformance test vectors, which are JSON files that follow ``vector.schema.json``.

A test vector is a short protocol exchange with a server. The steps of a vector send data and expect responses on named
connections. Each vector also lists the specification rules that it checks. docs/test-an-implementation/vectors.md
explains how to write a vector runner in any language.

The JSON schema is the authoritative definition of the vector format. The dataclasses in this module use the field names
and defaults of the JSON schema, and a test checks that the two agree. ``load`` reports an invalid file in one sentence
that includes the location of the error.
"""

import json
from base64 import b64decode
from collections.abc import Callable, Iterator, Mapping
from dataclasses import field
from enum import StrEnum, unique
from pathlib import Path
from typing import Any, Final, NamedTuple, final

import jsonschema
from jsonschema.exceptions import ValidationError, best_match

from refjs.conform.language import json_file, limits
from refjs.conform.language.json_file import JsonFileError
from refjs.conform.language.matching import ABSENT, Json, PatternError, format_for_report, validate_pattern_syntax
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.units import HOUR, Nanos
from refjs.support.durations import parse_duration_with_days
from refjs.support.frames import encode_utf8_lossless

NO_RULE: Final = "GEN-000"
"""The requirement of a vector that was made from a random trace, and is about no particular rule."""
SCHEMA_PATH: Final = Path(__file__).parents[1] / "vector.schema.json"
SCHEMA: Final[Mapping[str, Json]] = json.loads(SCHEMA_PATH.read_text(encoding="utf-8"))
_SHOWN: Final = 200
_INTEGERS: Final = jsonschema.Draft202012Validator.TYPE_CHECKER.redefine("integer", lambda _, value: type(value) is int)
"""A strict integer check. JSON Schema accepts ``2.0`` and ``1e10`` as integers, but Python parses them as floats."""
_VALIDATOR: Final = jsonschema.validators.extend(jsonschema.Draft202012Validator, type_checker=_INTEGERS)(SCHEMA)  # type: ignore[no-untyped-call]


type _Object = dict[str, Any]
"""A JSON object that has passed schema validation, so its values are typed as ``Any`` and are not checked again."""


class VectorError(Exception):
    """A vector file is invalid. The message is one sentence that names the file and the location of the error."""


# ------------------------------------------------------------------------------------------------------- records


@dataclass(frozen=True, slots=True, kw_only=True)
class Body:
    """The bytes to send, given as text, base64 or JSON. The body is empty if none of the three is set."""

    text: str | None = None
    base64: str | None = None
    json: Json = ABSENT
    repeat: int = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class Outgoing(Body):
    """A message to publish."""

    on: str = "c"
    subject: str
    headers: Mapping[str, Json] = field(default_factory=dict)
    header_block: str | None = None


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Message:
    """A pattern that a received message must match. Fields that are ``ABSENT`` are not checked."""

    sub: Json = ABSENT
    subject: Json = ABSENT
    reply: Json = ABSENT
    status: Json = ABSENT
    description: Json = ABSENT
    headers: Json = ABSENT
    header_block: Json = ABSENT
    text: Json = ABSENT
    base64: Json = ABSENT
    json: Json = ABSENT
    size: Json = ABSENT


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Open:
    """A step that opens a raw connection."""

    on: str = "c"
    server: str = ""
    info: Json = ABSENT


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Connect:
    """A step that opens a connection and sends CONNECT. If ``options`` is None, the default options are sent."""

    on: str = "c"
    server: str = ""
    options: Mapping[str, Json] | None = None
    info: Json = ABSENT


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Close:
    """A step that closes a connection."""

    on: str = "c"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Send(Body):
    """A step that sends raw bytes unchanged."""

    on: str = "c"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Recv:
    """A step that expects specific bytes, or one line that matches a pattern."""

    on: str = "c"
    text: str | None = None
    base64: str | None = None
    line: Json = ABSENT
    within: str = "5s"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Closed:
    """A step that expects the server to close the connection."""

    on: str = "c"
    within: str = "5s"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Flush:
    """A step that waits until the server has processed all data sent on the connection.

    If ``peer`` names a connection to another server, the step also waits until that server knows this connection's
    subscriptions, and until the messages that ``peer`` has published have arrived.
    """

    on: str = "c"
    peer: str = ""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Sub:
    """A step that subscribes to a subject. If ``queue`` is empty, the subscription has no queue group."""

    on: str = "c"
    sub: str
    subject: str
    queue: str = ""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Unsub:
    """A step that unsubscribes after ``max`` messages, or immediately if ``max`` is 0."""

    sub: str
    max: int = 0


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Pub(Outgoing):
    """A step that publishes a message."""

    reply: str = ""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Request(Outgoing):
    """A step that sends a request and expects a response. The request is retried only if ``eventually`` is set."""

    expect: Message = field(default_factory=Message)
    eventually: str | None = None


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Expect:
    """A step that expects messages on one or more subscriptions."""

    sub: str | list[str]
    messages: list[Message]
    order: str = "exact"
    within: str = "5s"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Silent:
    """A step that checks that the subscriptions in ``sub`` receive no further messages.

    If ``sub`` is None, the step checks that the connection named ``on`` receives no further data.
    """

    on: str = "c"
    sub: str | list[str] | None = None
    wait: str | None = None


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Wait:
    """A step that waits for a given time."""

    time: str


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Repeat:
    """A step that runs a list of steps several times."""

    times: int
    counter: str = "i"
    steps: list[Step]


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Restart:
    """A step that stops or kills a server and starts it again with its existing store.

    All connections to the server are closed. If ``config`` is None, the server's configuration is unchanged.
    """

    server: str = ""
    kill: bool = False
    config: Mapping[str, Json] | None = None


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Stop:
    """A step that stops or kills a server, which closes all connections to that server."""

    server: str = ""
    kill: bool = False


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """A step that starts a stopped server."""

    server: str = ""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Reload:
    """A step that makes a running server load a new configuration."""

    server: str = ""
    config: Mapping[str, Json]


Operation = Restart | Stop | Start | Reload
"""The steps that require control over the server process."""


@unique
class Need(StrEnum):
    """The kind of control over the server that a vector needs.

    Each enum value is the text that appears in the report if the vector is skipped.
    """

    RESTART = "a server restart"
    CONFIGURATION = "a configuration change"
    CLUSTER = "a cluster"


Single = (
    Open
    | Connect
    | Close
    | Send
    | Recv
    | Closed
    | Flush
    | Sub
    | Unsub
    | Pub
    | Request
    | Expect
    | Silent
    | Wait
    | Operation
)
Step = Single | Repeat

STEPS: Final[Mapping[str, Callable[..., Step]]] = {
    "open": Open,
    "connect": Connect,
    "close": Close,
    "send": Send,
    "recv": Recv,
    "closed": Closed,
    "flush": Flush,
    "sub": Sub,
    "unsub": Unsub,
    "pub": Pub,
    "request": Request,
    "expect": Expect,
    "silent": Silent,
    "wait": Wait,
    "repeat": Repeat,
    "restart": Restart,
    "stop": Stop,
    "start": Start,
    "reload": Reload,
}


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Vector:
    """A protocol exchange that a conforming server must follow."""

    id: str
    title: str
    requirements: list[str]
    level: str = "MUST"
    since: str | None = None
    until: str | None = None
    features: list[str] = field(default_factory=list)
    servers: list[str] = field(default_factory=list)
    standalone: bool = False
    notes: str = ""
    steps: list[Step]
    cleanup: list[Step] = field(default_factory=list)

    @property
    def required_server_control(self) -> Need | None:
        """The highest level of server control that a step needs, or None if a client connection is enough."""
        if self.servers:
            return Need.CLUSTER
        operations = self.operations
        if any(not isinstance(each, Stop | Start) and each.config is not None for each in operations):
            return Need.CONFIGURATION
        return Need.RESTART if operations else None

    @property
    def flat_steps(self) -> list[Single]:
        """The steps, with each ``repeat`` replaced by one copy of its steps."""
        return list(_flatten_steps(self.steps))

    @property
    def operations(self) -> list[Operation]:
        """The steps that require control over the server process."""
        return [step for step in _flatten_steps(self.steps) if isinstance(step, Operation)]


def _flatten_steps(steps: list[Step]) -> Iterator[Single]:
    for step in steps:
        if isinstance(step, Repeat):
            yield from _flatten_steps(step.steps)
        else:
            yield step


# ------------------------------------------------------------------------------------------------------- reading


def parse_duration(text: str) -> Nanos:
    """Convert a duration that the schema has accepted to nanoseconds. Raise ``PatternError`` if it overflows."""
    duration = parse_duration_with_days(text.rstrip())  # The `$` in the schema's pattern allows a trailing newline.
    if duration is None:
        raise PatternError(f"the duration {text.rstrip()} is more than {limits.MAX_HOURS} hours")
    return duration


def load(path: Path, *, trusted: bool = False) -> Vector:
    """Load the vector in ``path``. Raise ``VectorError`` if the file is unreadable or invalid.

    Schema validation takes most of the loading time, so it is skipped if ``trusted`` is True. The built-in vectors are
    loaded without schema validation, because the test suite already validates them.
    """
    try:
        data = json_file.read_file_as_utf8(path)
        return build_vector_from_json(json.loads(data)) if trusted else parse_vector(data)
    except (JsonFileError, PatternError) as error:
        raise VectorError(f"{path}: {error}.") from error
    except RecursionError as error:
        raise VectorError(f"{path}: the steps are nested too deeply.") from error


def parse_vector(data: bytes) -> Vector:
    """Parse a vector. Raise ``JsonFileError`` for invalid JSON and ``PatternError`` for other errors."""
    value = json_file.parse_strict_json(data)
    misfit = best_match(_VALIDATOR.iter_errors(value))
    if misfit is not None:
        raise PatternError(_describe_schema_error(misfit))
    try:
        encode_utf8_lossless(json.dumps(value, ensure_ascii=False))
    except UnicodeEncodeError as error:
        raise PatternError(f"a string contains the unpaired surrogate {error.object[error.start]!a}") from error
    vector = build_vector_from_json(value)
    _check_total_cost_limits(_sum_step_costs([*vector.steps, *vector.cleanup]))
    return vector


class _Cost(NamedTuple):
    """An upper bound on the steps, bytes and time that a list of steps uses, counting each repetition."""

    steps: int
    size: int
    time: Nanos


def _sum_step_costs(steps: list[Step]) -> _Cost:
    costs = [_compute_and_check_step_cost(step) for step in steps]
    return _Cost(*map(sum, zip(*costs, strict=True)))


def _compute_and_check_step_cost(step: Step) -> _Cost:
    if isinstance(step, Repeat):
        return _Cost(*(step.times * each for each in _sum_step_costs(step.steps)))
    if isinstance(step, Request) and parse_duration(step.eventually or "0s") > limits.MAX_RETRY_TIME:
        raise PatternError(f"`eventually` is {step.eventually}, but the limit is {limits.MAX_RETRY_TIME // HOUR}h")
    size = 0
    if isinstance(step, Body):
        size = len(b64decode(step.base64 or "") or encode_utf8_lossless(step.text or ""))
        size = size if step.json is ABSENT else len(json.dumps(step.json, ensure_ascii=False, separators=(",", ":")))
        check_step_size(size := size * step.repeat)
    times = [getattr(step, name, None) or "0s" for name in ("time", "wait", "within", "eventually")]
    return _Cost(1, size, sum(map(parse_duration, times)))


def check_step_size(size: int) -> None:
    """Raise ``PatternError`` if ``size`` exceeds the limit on the bytes that one step can send."""
    if size > limits.MAX_STEP_BYTES:
        raise PatternError(f"a step sends {size:,} bytes, but the limit is {limits.MAX_STEP_BYTES >> 20} MiB")


def _check_total_cost_limits(cost: _Cost) -> None:
    if cost.steps > limits.MAX_STEPS:
        raise PatternError(f"the vector has more than {limits.MAX_STEPS:,} steps, counting repetitions")
    if cost.size > limits.MAX_VECTOR_BYTES:
        raise PatternError(f"the vector sends more than {limits.MAX_VECTOR_BYTES >> 30} GiB, counting repetitions")
    if cost.time > limits.MAX_HOURS * HOUR:
        raise PatternError(f"the vector's waits and timeouts add up to more than {limits.MAX_HOURS} hours")


def build_vector_from_json(value: _Object) -> Vector:
    """Build a vector from schema-valid JSON. Raise ``PatternError`` for errors that the schema cannot detect."""
    if value["id"].split("/")[0] not in value["requirements"]:
        raise PatternError("at $.requirements: the list must include the requirement that the ID starts with")
    steps, cleanup = _parse_steps(value["steps"], "$.steps"), _parse_steps(value.get("cleanup", []), "$.cleanup")
    plain = {name: given for name, given in value.items() if name not in {"$schema", "steps", "cleanup"}}
    return Vector(**plain, steps=steps, cleanup=cleanup)


def _describe_schema_error(misfit: ValidationError) -> str:
    """Return a one-line description of a schema violation and its location."""
    if misfit.validator == "pattern":
        return (
            f"at {misfit.json_path}: {format_for_report(misfit.instance)} "
            f"does not match the pattern {misfit.validator_value}"
        )
    if misfit.validator == "maximum":
        return f"at {misfit.json_path}: the limit is {misfit.validator_value:,}"
    return f"at {misfit.json_path}: {misfit.message[:_SHOWN]}"


def _parse_steps(values: list[_Object], location: str) -> list[Step]:
    return [_parse_step(value, f"{location}[{number}]") for number, value in enumerate(values)]


def _parse_step(value: _Object, location: str) -> Step:
    """Build a step from schema-valid JSON. Raise ``PatternError`` for errors that the schema cannot detect."""
    members = {name: given for name, given in value.items() if name != "op"}
    for name in ("info", "line"):
        validate_pattern_syntax(members.get(name, ABSENT), f"{location}.{name}")
    _check_payload_fields(members, location, needed=value["op"] == "recv")
    try:
        b64decode(members.get("base64", ""))
    except ValueError as error:
        raise PatternError(f"at {location}.base64: the value is not valid base64") from error
    if "steps" in members:
        members["steps"] = _parse_steps(members["steps"], f"{location}.steps")
    if "expect" in members:
        members["expect"] = _parse_message_pattern(members["expect"], f"{location}.expect")
    if "messages" in members:
        messages = enumerate(members["messages"])
        members["messages"] = [
            _parse_message_pattern(each, f"{location}.messages[{number}]") for number, each in messages
        ]
    return STEPS[value["op"]](**members)


def _parse_message_pattern(value: _Object, location: str) -> Message:
    for name, pattern in value.items():
        validate_pattern_syntax(pattern, f"{location}.{name}")
    _check_payload_fields(value, location, needed=False)
    return Message(**value)


def _check_payload_fields(members: _Object, location: str, *, needed: bool) -> None:
    given = [name for name in ("text", "base64", "json", "line") if name in members]
    if len(given) > 1 or (needed and not given):
        problem = f"use only one of {' and '.join(given)}" if given else "one of text, base64 and line is required"
        raise PatternError(f"at {location}: {problem}")
