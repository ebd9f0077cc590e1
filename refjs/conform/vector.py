"""What a conformance vector is: plain JSON that fits ``vector.schema.json``, read into records.

A vector is a short conversation with a server: steps that send and steps that expect, on named connections.  It names
the requirements it stands for and runs against any server, in any language (docs/conformance.md tells how).  The
schema is the definition; the records below carry its names and its defaults (a test compares the two), and ``load``
says in one sentence what does not fit, and where.
"""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Callable, Iterator, Mapping
from dataclasses import field
from enum import StrEnum, unique
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias, final

import jsonschema
from jsonschema.exceptions import ValidationError, best_match

from refjs.conform import json_file, limits
from refjs.conform.frames import bytes_of
from refjs.conform.json_file import JsonFileError
from refjs.conform.matching import ABSENT, Json, PatternError, check_pattern, show
from refjs.lazy_dataclass import dataclass
from refjs.types.units import HOUR, MILLISECOND, MINUTE, SECOND, Nanos

SCHEMA_PATH: Final = Path(__file__).parent / "vector.schema.json"
SCHEMA: Final[Mapping[str, Json]] = json.loads(SCHEMA_PATH.read_text(encoding="utf-8"))
_SHOWN: Final = 200
_UNITS: Final = {"ms": MILLISECOND, "s": SECOND, "m": MINUTE, "h": HOUR}
_INTEGERS: Final = jsonschema.Draft202012Validator.TYPE_CHECKER.redefine("integer", lambda _, value: type(value) is int)
"""JSON Schema counts ``2.0`` and ``1e10`` as integers, but Python reads them as floats."""
_VALIDATOR: Final = jsonschema.validators.extend(jsonschema.Draft202012Validator, type_checker=_INTEGERS)(SCHEMA)  # type: ignore[no-untyped-call]


_Object: TypeAlias = dict[str, Any]
"""A JSON object that fits the schema: the only place where the type checker is asked to trust it."""


class VectorError(Exception):
    """A vector file does not fit its schema; ``str(error)`` is one sentence naming the file and the place."""


# ------------------------------------------------------------------------------------------------------- records


@dataclass(frozen=True, slots=True, kw_only=True)
class Body:
    """Bytes to send, in one of three spellings; none means no bytes."""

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
    """What a delivered message must be like; what is ``ABSENT`` does not matter."""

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
    """Open a raw connection."""

    on: str = "c"
    server: str = ""
    info: Json = ABSENT


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Connect:
    """Open a connection and send CONNECT; ``options`` None stands for the standard ones."""

    on: str = "c"
    server: str = ""
    options: Mapping[str, Json] | None = None
    info: Json = ABSENT


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Close:
    """Close a connection."""

    on: str = "c"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Send(Body):
    """Send bytes as they stand."""

    on: str = "c"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Recv:
    """Expect bytes, or a line."""

    on: str = "c"
    text: str | None = None
    base64: str | None = None
    line: Json = ABSENT
    within: str = "5s"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Closed:
    """Expect the server to close the connection."""

    on: str = "c"
    within: str = "5s"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Flush:
    """Wait until the server has read all that was sent."""

    on: str = "c"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Sub:
    """Subscribe; an empty ``queue`` is a plain subscription."""

    on: str = "c"
    sub: str
    subject: str
    queue: str = ""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Unsub:
    """Unsubscribe; ``max`` 0 means at once."""

    sub: str
    max: int = 0


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Pub(Outgoing):
    """Publish."""

    reply: str = ""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Request(Outgoing):
    """Publish and expect an answer; ``eventually`` None asks once."""

    expect: Message = field(default_factory=Message)
    eventually: str | None = None


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Expect:
    """Expect messages."""

    sub: str | list[str]
    messages: list[Message]
    order: str = "exact"
    within: str = "5s"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Silent:
    """Expect nothing more; ``sub`` None means the raw connection ``on``."""

    on: str = "c"
    sub: str | list[str] | None = None
    wait: str | None = None


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Wait:
    """Let time pass."""

    time: str


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Repeat:
    """Do steps several times."""

    times: int
    counter: str = "i"
    steps: list[Step]


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Restart:
    """End a server, or ``kill`` it, and start it again on what it stored; its connections are gone.

    ``config`` None leaves its configuration as it is.
    """

    server: str = ""
    kill: bool = False
    config: Mapping[str, Json] | None = None


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Stop:
    """End a server, or ``kill`` it; its connections are gone."""

    server: str = ""
    kill: bool = False


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """Start a server that was stopped."""

    server: str = ""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Reload:
    """Let a running server read another configuration."""

    server: str = ""
    config: Mapping[str, Json]


Operation: TypeAlias = Restart | Stop | Start | Reload
"""What only the operator of a server can do."""


@unique
class Need(StrEnum):
    """The control over the server that a vector needs, in words that follow "needs"."""

    RESTART = "a server restart"
    CONFIGURATION = "a configuration change"
    CLUSTER = "a cluster"


Single: TypeAlias = (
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
Step: TypeAlias = Single | Repeat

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
    """One conversation that a conforming server carries on as written."""

    id: str
    title: str
    requirements: list[str]
    level: str = "MUST"
    since: str | None = None
    until: str | None = None
    features: list[str] = field(default_factory=list)
    servers: list[str] = field(default_factory=list)
    notes: str = ""
    steps: list[Step]
    cleanup: list[Step] = field(default_factory=list)

    @property
    def need(self) -> Need | None:
        """The most that a step needs of the operator of a server; None where any server will do."""
        if self.servers:
            return Need.CLUSTER
        operations = list(_operations(self.steps))
        if any(not isinstance(each, Stop | Start) and each.config is not None for each in operations):
            return Need.CONFIGURATION
        return Need.RESTART if operations else None


def _operations(steps: list[Step]) -> Iterator[Operation]:
    for step in steps:
        if isinstance(step, Operation):
            yield step
        elif isinstance(step, Repeat):
            yield from _operations(step.steps)


# ------------------------------------------------------------------------------------------------------- reading


def duration(text: str) -> Nanos:
    """Return a duration such as ``300ms`` in nanoseconds."""
    text = text.rstrip()  # the `$` in the schema's pattern allows a final line feed
    digits = text.rstrip("msh")
    return int(digits) * _UNITS[text[len(digits) :]]


def load(path: Path, *, trusted: bool = False) -> Vector:
    """Return the vector in ``path``; raise ``VectorError`` if the file is unreadable or invalid.

    A ``trusted`` file is one that the tests validate.  It is not validated again, because that takes most of the time.
    """
    try:
        data = json_file.read_bytes(path)
        return build(json.loads(data)) if trusted else parse(data)
    except (JsonFileError, PatternError) as error:
        raise VectorError(f"{path}: {error}.") from error
    except RecursionError as error:
        raise VectorError(f"{path}: the steps are nested too deeply.") from error


def parse(data: bytes) -> Vector:
    """Return the vector in ``data``; raise ``JsonFileError`` for invalid JSON, ``PatternError`` for other faults."""
    value = json_file.decode(data)
    misfit = best_match(_VALIDATOR.iter_errors(value))
    if misfit is not None:
        raise PatternError(_sentence(misfit))
    try:
        bytes_of(json.dumps(value, ensure_ascii=False))
    except UnicodeEncodeError as error:
        raise PatternError(f"a string contains the unpaired surrogate {error.object[error.start]!a}") from error
    vector = build(value)
    _check_totals(_cost([*vector.steps, *vector.cleanup]))
    return vector


class _Cost(NamedTuple):
    """What steps take at most, with each repetition counted."""

    steps: int
    size: int
    time: Nanos


def _cost(steps: list[Step]) -> _Cost:
    costs = [_cost_of_step(step) for step in steps]
    return _Cost(*map(sum, zip(*costs, strict=True)))


def _cost_of_step(step: Step) -> _Cost:
    if isinstance(step, Repeat):
        return _Cost(*(step.times * each for each in _cost(step.steps)))
    if isinstance(step, Request) and duration(step.eventually or "0s") > limits.MAX_RETRY_TIME:
        raise PatternError(f"`eventually` is {step.eventually}, but the limit is {limits.MAX_RETRY_TIME // HOUR}h")
    size = 0
    if isinstance(step, Body):
        size = len(b64decode(step.base64 or "") or bytes_of(step.text or ""))
        size = size if step.json is ABSENT else len(json.dumps(step.json, ensure_ascii=False, separators=(",", ":")))
        check_step_size(size := size * step.repeat)
    times = [getattr(step, name, None) or "0s" for name in ("time", "wait", "within", "eventually")]
    return _Cost(1, size, sum(map(duration, times)))


def check_step_size(size: int) -> None:
    """Raise ``PatternError`` if one step may not send ``size`` bytes."""
    if size > limits.MAX_STEP_BYTES:
        raise PatternError(f"a step sends {size:,} bytes, but the limit is {limits.MAX_STEP_BYTES >> 20} MiB")


def _check_totals(cost: _Cost) -> None:
    if cost.steps > limits.MAX_STEPS:
        raise PatternError(f"the vector has more than {limits.MAX_STEPS:,} steps, counting repetitions")
    if cost.size > limits.MAX_VECTOR_BYTES:
        raise PatternError(f"the vector sends more than {limits.MAX_VECTOR_BYTES >> 30} GiB, counting repetitions")
    if cost.time > limits.MAX_HOURS * HOUR:
        raise PatternError(f"the vector's waits and timeouts add up to more than {limits.MAX_HOURS} hours")


def build(value: _Object) -> Vector:
    """Return the vector of a JSON object that fits the schema; raise ``PatternError`` for what a schema cannot say."""
    if value["id"].split("/")[0] not in value["requirements"]:
        raise PatternError("at $.requirements: the list must include the requirement that the ID starts with")
    steps, cleanup = _steps(value["steps"], "$.steps"), _steps(value.get("cleanup", []), "$.cleanup")
    plain = {name: given for name, given in value.items() if name not in {"$schema", "steps", "cleanup"}}
    return Vector(**plain, steps=steps, cleanup=cleanup)


def _sentence(misfit: ValidationError) -> str:
    """Return what does not fit, and where, in one line."""
    if misfit.validator == "pattern":
        return f"at {misfit.json_path}: {show(misfit.instance)} does not match the pattern {misfit.validator_value}"
    if misfit.validator == "maximum":
        return f"at {misfit.json_path}: the limit is {misfit.validator_value:,}"
    return f"at {misfit.json_path}: {misfit.message[:_SHOWN]}"


def _steps(values: list[_Object], location: str) -> list[Step]:
    return [_step(value, f"{location}[{number}]") for number, value in enumerate(values)]


def _step(value: _Object, location: str) -> Step:
    """Return the record of a step that fits the schema; raise ``PatternError`` for what a schema cannot say."""
    members = {name: given for name, given in value.items() if name != "op"}
    for name in ("info", "line"):
        check_pattern(members.get(name, ABSENT), f"{location}.{name}")
    _check_spellings(members, location, needed=value["op"] == "recv")
    try:
        b64decode(members.get("base64", ""))
    except ValueError as error:
        raise PatternError(f"at {location}.base64: the value is not valid base64") from error
    if "steps" in members:
        members["steps"] = _steps(members["steps"], f"{location}.steps")
    if "expect" in members:
        members["expect"] = _message(members["expect"], f"{location}.expect")
    if "messages" in members:
        messages = enumerate(members["messages"])
        members["messages"] = [_message(each, f"{location}.messages[{number}]") for number, each in messages]
    return STEPS[value["op"]](**members)


def _message(value: _Object, location: str) -> Message:
    for name, pattern in value.items():
        check_pattern(pattern, f"{location}.{name}")
    _check_spellings(value, location, needed=False)
    return Message(**value)


def _check_spellings(members: _Object, location: str, *, needed: bool) -> None:
    given = [name for name in ("text", "base64", "json", "line") if name in members]
    if len(given) > 1 or (needed and not given):
        problem = f"use only one of {' and '.join(given)}" if given else "one of text, base64 and line is required"
        raise PatternError(f"at {location}: {problem}")
