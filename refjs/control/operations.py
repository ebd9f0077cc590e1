"""The table of control operations, from which every interface of the control API is derived.

An operation named ``advance`` is served on the subject ``$REFJS.advance`` and at ``POST /refjs/api/advance``. It is
also the subcommand ``refjs ctl advance`` and the method ``Control.advance``.

To add an operation, write its handler and add a row to the table. The handler receives the ``Sandbox`` and one keyword
argument for each field. If its first parameter is called ``hub``, it receives the ``Hub`` there. It may be a coroutine
function. It returns the fields of the reply, including ``text``, a list of lines for people to read. It raises
``ControlError`` for bad input, before it has changed anything.

The table names each handler instead of importing it, so that a client does not load the server.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, final

from refjs.control.actions import FRAME_KINDS, ON_PROGRAM, Action
from refjs.control.fields import (
    BYTES,
    CHANCE,
    CONFIG,
    DURATION,
    FLAG,
    MOMENT,
    RELEASE,
    SUBJECT,
    TEXT,
    TEXTS,
    Field,
    Json,
    make_enum_field_type,
    make_integer_field_type,
)
from refjs.core.types.guarantee import Guarantee
from refjs.support.release_names import NEWEST

SUBJECT_PREFIX: Final = "$REFJS."
PAGE_PATH: Final = "/refjs/"
API_PATH: Final = "/refjs/api/"
TOKEN_VARIABLE: Final = "REFJS_TESTING_TOKEN"  # noqa: S105 - the name of an environment variable
ROOT: Final = "main"
"""The ID of the test server that starts with the process."""
SERVER: Final = Field("server", TEXT, "the ID of the test server (default: the server that receives the request)")
"""The field that every request may have."""


@final
@dataclass(frozen=True)
class Operation:
    """One operation. ``handler`` has the form ``module:function``, and ``reply`` has a schema for each reply field."""

    name: str
    summary: str
    handler: str
    fields: tuple[Field, ...] = ()
    reply: Mapping[str, Json] = field(default_factory=dict)


def make_field_schema(kind: str | list[str], description: str) -> Json:
    """Return the schema of a reply field with the JSON type ``kind``."""
    return {"type": kind, "description": description}


def make_object_array_schema(description: str, **fields: Json) -> Json:
    """Return the schema of a reply field that is a list of objects with the given fields."""
    item: dict[str, Any] = {"type": "object", "properties": fields, "required": list(fields)}
    return {"type": "array", "description": description, "items": item}


_TIMER: Final = {
    "kind": make_field_schema(
        "string", "redelivery, inactivity, pause, replay, rate_limit, pin, expiry, schedule, batch or fault"
    ),
    "stream": make_field_schema("string", "the stream, if any"),
    "consumer": make_field_schema("string", "the consumer, if any"),
    "at": make_field_schema("string", "the time of the timer, or of its first firing"),
}
_ADVANCED: Final = {
    "advanced": make_field_schema("string", "how far the clock moved"),
    "quiet": make_field_schema("boolean", "whether the clients became quiet at every step"),
    "fired": make_object_array_schema(
        "the timers that fired", **_TIMER, count=make_field_schema("integer", "how often the timer fired")
    ),
    "silent": make_object_array_schema(
        "the clients that did not react in time",
        client=make_field_schema("string", "the client's name, or its address"),
        missed=make_field_schema("string", "ping, delivery or reconnect"),
        stream=make_field_schema("string", "the stream of the delivery"),
        consumer=make_field_schema("string", "the consumer of the delivery"),
        count=make_field_schema("integer", "how many pings or deliveries got no reaction"),
    ),
}
_PACE: Final = (
    Field("wait", DURATION, "how long to wait, in real time, for a client to react to a delivery", "100ms"),
    Field("timeout", DURATION, "the real time after which to stop the clock and fail", "30s"),
)
_TIME: Final = (
    Operation(
        "advance",
        "move the clock forward in steps, and let clients react after each step",
        "refjs.control.advance:advance",
        (
            Field("duration", DURATION, "how far to move the clock", positional=True),
            Field("to", MOMENT, "the time to move the clock to, instead of a duration"),
            *_PACE,
        ),
        _ADVANCED,
    ),
    Operation(
        "next",
        "move the clock forward to the next event",
        "refjs.control.advance:advance_to_next",
        (Field("within", DURATION, "ignore events that are further away than this", "365d"), *_PACE),
        _ADVANCED,
    ),
    Operation(
        "hold",
        "keep advance and next from moving the clock while a handler works",
        "refjs.control.advance:hold_clock",
        (Field("name", TEXT, "what holds the clock, for error messages", "a handler", positional=True),),
        {"id": make_field_schema("integer", "the hold's ID, for release")},
    ),
    Operation(
        "release",
        "end a hold",
        "refjs.control.advance:release_clock",
        (Field("id", make_integer_field_type(1), "the hold to end", required=True, positional=True),),
    ),
    Operation("freeze", "stop the clock, so that only advance and next move it", "refjs.control.advance:freeze"),
    Operation("unfreeze", "let the clock run again", "refjs.control.advance:unfreeze"),
    Operation(
        "timers",
        "list the timers that advance would fire next",
        "refjs.control.advance:timers",
        reply={"timers": make_object_array_schema("the first 100 timers, earliest first", **_TIMER)},
    ),
)

_STATUS: Final = {
    "url": make_field_schema("string", "the URL for NATS clients; in a cluster, that of the first server"),
    "urls": {"type": "array", "items": {"type": "string"}, "description": "the client URL of each server"},
    "http_url": make_field_schema("string", "the URL of the monitoring port, which also serves the control API"),
    "frozen": make_field_schema("boolean", "whether the clock is frozen"),
    "seed": make_field_schema("integer", "the seed of the servers' random choices"),
    "release": make_field_schema("string", "the nats-server release that the servers behave like, or refjs"),
    "known_bugs": make_field_schema("array", "the bugs of that release that concern the streams, and may not show"),
    "used_guarantees": make_field_schema(
        "array", "the guarantees that only refjs gives, and that have affected a request"
    ),
    "members": make_object_array_schema(
        "the servers",
        name=make_field_schema("string", "the server's name"),
        url=make_field_schema("string", "the server's client URL"),
        state=make_field_schema("string", "up, paused or down"),
        leader=make_field_schema("boolean", "whether the server is the metadata leader"),
    ),
}
_CLOCK: Final = (
    Field("frozen", FLAG, "start with a frozen clock", default=False),
    Field("start", MOMENT, "the time at which the clock starts (default: now)"),
)
_NAME: Final = Field("name", TEXT, "the name of the snapshot", required=True, positional=True)
_SAVED: Final = {
    "name": make_field_schema("string", "the name of the snapshot"),
    "bytes": make_field_schema("integer", "its size"),
}
_SERVERS: Final = (
    Operation("status", "show a test server's URLs, clock and members", "refjs.control.servers:status", (), _STATUS),
    Operation(
        "create",
        "start a new test server or cluster with its own ports, clock and rules",
        "refjs.control.servers:create",
        (
            Field("size", make_integer_field_type(1, 7), "the number of servers (default: 1)"),
            *_CLOCK,
            Field("snapshot", TEXT, "start with the data and the clock of this snapshot"),
            Field(
                "seed",
                make_integer_field_type(0, (1 << 53) - 1),
                "the seed of the servers' random choices (default: random)",
            ),
            Field("sync_always", FLAG, "set `sync_interval: always`, which overrides `synced-acks`", default=False),
            Field("config", CONFIG, "accounts, users and limits, in the format of a configuration file"),
            Field(
                "release",
                RELEASE,
                f"the server to behave like (default: {NEWEST}, or that of serve --release)",
                former_name="profile",
            ),
            Field("without", TEXTS, f"behave like refjs, but without these guarantees: {', '.join(Guarantee)}"),
            Field(
                "idle_timeout", DURATION, "delete the server after this real time without use (default: 1h; 0: never)"
            ),
        ),
        _STATUS,
    ),
    Operation(
        "delete",
        "stop a test server that create has started",
        "refjs.control.servers:delete",
        reply={"notes": make_field_schema("array", "the lines that name the known bugs which concern its streams")},
    ),
    Operation(
        "servers",
        "list the test servers and the snapshots",
        "refjs.control.servers:servers",
        reply={
            "servers": make_object_array_schema(
                "the test servers", server=make_field_schema("string", "the ID"), url=_STATUS["url"]
            ),
            "snapshots": make_object_array_schema("the snapshots", **_SAVED),
        },
    ),
    Operation("reset", "delete all data and faults, and disconnect all clients", "refjs.control.servers:reset", _CLOCK),
    Operation("snapshot", "save the data and the clock under a name", "refjs.control.snapshots:take", (_NAME,), _SAVED),
    Operation(
        "restore",
        "return to a snapshot, end all faults, and disconnect all clients",
        "refjs.control.snapshots:restore",
        (_NAME,),
    ),
    Operation("forget", "delete a snapshot", "refjs.control.snapshots:forget", (_NAME,)),
    Operation(
        "save",
        "write a snapshot to a file",
        "refjs.control.snapshots:save",
        (_NAME,),
        {**_SAVED, "data": {**BYTES.schema, "description": "the content of the file"}},
    ),
    Operation(
        "load",
        "read a snapshot from a file",
        "refjs.control.snapshots:load",
        (_NAME, Field("data", BYTES, "the content of the file", required=True, positional=True)),
        _SAVED,
    ),
)

ACTIONS: Final = tuple(each.value for each in Action if each not in ON_PROGRAM)
_FAULT_ID: Final = {"id": make_field_schema("integer", "the fault's ID, for heal")}
_LASTING: Final = Field("duration", DURATION, "how long the fault lasts on the test clock (default: until heal)")
_WHOSE: Final = Field("stream", TEXT, "the stream whose leader or follower is meant (default: the metadata group)")
_TARGET: Final = Field("target", TEXT, "a server's name, leader or follower", "leader", positional=True)
_TARGETS: Final = Field("targets", TEXTS, "server names, leader, follower or all", ["leader"], positional=True)
_FAULTS: Final = (
    Operation(
        "fault",
        "add a rule that applies a fault to matching messages",
        "refjs.control.outages:add_rule",
        (
            Field(
                "action",
                make_enum_field_type(*ACTIONS),
                "what happens to a matching message",
                required=True,
                positional=True,
            ),
            Field("on", make_enum_field_type(*FRAME_KINDS), "the kind of message or frame to match", "publish"),
            Field("subject", SUBJECT, "match this subject"),
            Field("stream", TEXT, "match the messages of this stream"),
            Field("consumer", TEXT, "match the messages of this consumer"),
            Field("client", TEXT, "match the connections with this name"),
            Field("nth", make_integer_field_type(1), "apply only to the n-th match"),
            Field("every", make_integer_field_type(1), "apply only to every n-th match"),
            Field("chance", CHANCE, "apply to each match with this probability"),
            Field("seed", make_integer_field_type(0), "the seed for chance", 0),
            Field("skip", make_integer_field_type(0), "let this many matches pass first"),
            Field("limit", make_integer_field_type(1), "stop after this many hits"),
            Field("lasting", DURATION, "stop this long after the first hit"),
            Field("duration", DURATION, "the length of a delay, a pause or a crash, or the time until a disconnect"),
            Field("error", make_integer_field_type(1), "the JetStream error code for refuse (default: no responders)"),
            Field("text", TEXT, "the status for refuse, or the -ERR message before a disconnect"),
        ),
        _FAULT_ID,
    ),
    Operation(
        "faults",
        "list the faults, with the hits of each rule or its nearest miss",
        "refjs.control.outages:faults",
        reply={
            "faults": make_object_array_schema(
                "the rules and the server faults that are in force",
                **_FAULT_ID,
                fault=make_field_schema("string", "the fault and its conditions"),
                matches=make_field_schema("integer", "how many messages met the rule's conditions"),
                hits=make_field_schema("integer", "how often the fault was applied"),
                nearest_miss=make_field_schema("string", "why the most similar message did not match, if none matched"),
            )
        },
    ),
    Operation(
        "heal",
        "end one fault or all faults",
        "refjs.control.outages:heal",
        (Field("id", make_integer_field_type(1), "the fault to end (default: all)", positional=True),),
    ),
    Operation(
        "kill",
        "kill a server, which keeps its written data and restarts when the fault ends",
        "refjs.control.outages:kill",
        (_TARGET, _WHOSE, _LASTING),
        _FAULT_ID,
    ),
    Operation(
        "power_failure",
        "cut the power, so that servers lose their unsynced data and restart when the fault ends",
        "refjs.control.outages:power_failure",
        (_TARGETS, _WHOSE, _LASTING),
        _FAULT_ID,
    ),
    Operation(
        "pause",
        "suspend a server, as SIGSTOP does",
        "refjs.control.outages:pause",
        (_TARGET, _WHOSE, _LASTING),
        _FAULT_ID,
    ),
    Operation(
        "partition",
        "cut servers off from the rest of their cluster, but not from their clients",
        "refjs.control.outages:partition",
        (Field("isolated", TEXTS, "server names, leader or follower", ["leader"], positional=True), _WHOSE, _LASTING),
        _FAULT_ID,
    ),
    Operation(
        "disk_full",
        "make a server's writes fail until it restarts at the fault's end, or limit its disk to a capacity",
        "refjs.control.outages:disk_full",
        (_TARGET, _WHOSE, _LASTING, Field("capacity", make_integer_field_type(0), "the size of the disk in bytes")),
        _FAULT_ID,
    ),
    Operation(
        "slow_disk",
        "make a server's fsyncs or writes take longer",
        "refjs.control.outages:slow_disk",
        (
            _TARGET,
            _WHOSE,
            _LASTING,
            Field("sync", DURATION, "how long each fsync takes", "500ms"),
            Field("write", DURATION, "how long each write blocks the server", "0"),
        ),
        _FAULT_ID,
    ),
    Operation(
        "hand_over",
        "move the leadership of a stream or of the metadata group to another server",
        "refjs.control.outages:hand_over",
        (
            Field("stream", TEXT, "the stream (default: the metadata group)", positional=True),
            Field("to", TEXT, "the new leader (default: any other replica)"),
        ),
        {"leader": make_field_schema("string", "the new leader")},
    ),
)

_DECISIONS: Final = {
    "type": "array",
    "items": {"type": "object", "required": ["cause", "decision", "time"]},
    "description": "decisions of the server, as docs/test-an-application/test-servers.md describes them",
}
_ACCOUNT: Final = Field("account", TEXT, "the account, if several have a stream with this name")
_SYMPTOMS: Final = (
    *("nothing-arrives", "arrives-twice", "comes-again", "everything-again"),
    *("missing", "not-removed", "publish-fails"),
)
"""The values of ``refjs.explain_rules.causes.Symptom``. Importing them would load the core into ``refjs ctl``."""
_EXPLANATIONS: Final = (
    Operation(
        "explain",
        "explain what happened to a message, a consumer, a stream, a subject or a connection",
        "refjs.control.explanations:explain",
        (
            Field("stream", TEXT, "the stream"),
            Field("seq", make_integer_field_type(1), "the sequence of a message in the stream"),
            Field("msg_id", TEXT, "the Nats-Msg-Id of a message"),
            Field("consumer", TEXT, "the consumer, which may have been deleted"),
            Field("subject", TEXT, "the subject of a publish or a request"),
            Field("connection", TEXT, "the name or the ID of a connection"),
            _ACCOUNT,
            Field("symptom", make_enum_field_type(*_SYMPTOMS), "report only the causes of this symptom"),
        ),
        {
            "reasons": _DECISIONS,
            "history": _DECISIONS,
            "complete": make_field_schema("boolean", "whether the record still holds every decision"),
            "unusual": make_field_schema(
                "boolean", "whether any reason describes something other than normal operation"
            ),
        },
    ),
    Operation(
        "warnings",
        "list the mistakes that clients have made",
        "refjs.control.explanations:warnings",
        reply={"warnings": _DECISIONS},
    ),
    Operation(
        "problems",
        "list the decisions that are most likely to explain a failed test",
        "refjs.control.explanations:problems",
        reply={"problems": _DECISIONS},
    ),
    Operation(
        "overview",
        "list the streams, consumers and connections",
        "refjs.control.explanations:overview",
        (
            Field("stream", TEXT, "also list the latest messages of this stream"),
            _ACCOUNT,
            Field(
                "before", make_integer_field_type(0), "list the messages below this sequence instead of the latest", 0
            ),
            Field("consumer", TEXT, "also return the configuration of this consumer"),
            Field("seq", make_integer_field_type(1), "also return the message with this sequence"),
            Field("key", TEXT, "list the revisions of this key instead of the latest messages"),
            Field("find_stream", TEXT, "list only the streams whose names contain this text"),
            Field("find_item", TEXT, "list only the chosen stream's consumers and keys that contain this text"),
        ),
        {
            "streams": make_field_schema("array", "the first 200 streams, with their consumers"),
            "stream_count": make_field_schema("integer", "the number of streams"),
            "messages": make_field_schema("array", "the messages of the chosen stream"),
            "connections": make_field_schema("array", "the first 200 connections"),
            "problems": _DECISIONS,
            "problem_count": make_field_schema("integer", "the number of problems, of which the worst 200 are listed"),
            "placement": make_field_schema("array", "how many streams each server of a cluster holds and leads"),
            "offline_streams": make_field_schema("array", "the names of the streams that are unavailable"),
            "selected": make_field_schema(["object", "null"], "the chosen stream, with its configuration and its keys"),
        },
    ),
)

_SCHEMAS: Final = Operation(
    "schemas",
    "show the JSON schemas of all requests and replies",
    "refjs.control.schemas:show",
    reply={
        "schemas": make_field_schema(
            "object", "the schemas of each operation's request and reply, by the operation's name"
        )
    },
)

OPERATIONS: Final = {each.name: each for each in (*_TIME, *_SERVERS, *_FAULTS, *_EXPLANATIONS, _SCHEMAS)}
