"""Defines the trace of a cluster: its layout, and the actions of an operator and of clients.

The cluster settles after each action, so actions have no times. An action names a server by its role, because any
server may win an election or be chosen for a stream. In subjects and bodies, ``{server}`` stands for the name of that
server, ``{server_id}`` for its peer ID, and ``{account}`` for the name or the public key of the account that
owns the streams.
"""

import json
from collections.abc import Sequence
from enum import StrEnum, unique
from typing import Final, final

import msgspec

from refjs.conform.language.endpoint import api_endpoint_of_subject
from refjs.conform.language.matching import Json
from refjs.conform.traces.setup import Account, Setup
from refjs.conform.traces.trace import TraceError

OWNER: Final = "A"
"""The account that owns the streams."""
IMPORTER: Final = "B"
IMPORTED_API: Final = "owner.API."
"""The prefix under which the account ``IMPORTER`` imports the owner's JetStream API."""
SERVER: Final = "{server}"
SERVER_ID: Final = "{server_id}"
ACCOUNT: Final = "{account}"

META_LEADER: Final = "the meta leader"
META_FOLLOWER: Final = "a follower of the meta leader"
LEADER: Final = "the leader of "
FOLLOWER: Final = "a follower of "
OUTSIDER: Final = "a server without "
ABSENTEE: Final = "a server that is down"
"""The roles of a server. Those that end in a space are followed by the name of a stream."""


@unique
class Verb(StrEnum):
    """The kinds of action."""

    REQUEST = "request"
    PUBLISH = "publish"
    FETCH = "fetch"
    RESTORE = "restore"
    STOP = "stop"
    KILL = "kill"
    LAME_DUCK = "lame duck"
    START = "start"
    START_EMPTY = "start empty"
    RESTART = "restart"
    PAUSE = "pause"
    RELOAD = "reload"
    ADD = "add"
    # Only a trace of a round has the following verbs (``clusters.rounds``).
    DRAIN = "enter lame duck"
    REMOVE = "remove"
    WAIT = "wait"
    SETTLE = "settle"
    LOOK = "look"


@unique
class Via(StrEnum):
    """The ways in which a request reaches the cluster."""

    OWNER = "owner"
    SYSTEM = "system account"
    IMPORT = "import"
    DOMAIN = "domain"
    LEAF = "leaf node"
    DISABLED = "account without JetStream"


class _Record(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The base class of the parts of a trace."""


@final
class Layout(_Record, frozen=True, kw_only=True):
    """The first servers of a cluster with their tags, and the settings that all servers share."""

    servers: dict[str, tuple[str, ...]]
    setup: Setup = Setup(accounts=(Account(name=OWNER),))
    domain: str = ""
    unique_tag: str = ""
    has_leaf: bool = False
    """Whether a leaf node without JetStream connects to the cluster."""
    lame_duck_seconds: int = 1
    """How long a server in lame duck mode keeps its clients."""


@final
class Action(_Record, frozen=True, kw_only=True):
    """One action. ``count`` is the number of messages to publish or fetch, and ``tags`` are a server's new tags."""

    do: Verb
    server: str = ""
    subject: str = ""
    json: Json = None
    count: int = 1
    headers: dict[str, str] = {}
    """The headers of a request, or of each message. With ``Nats-Batch-Id``, the messages form an atomic batch."""
    tags: tuple[str, ...] = ()
    via: Via = Via.OWNER
    entry: int = 0
    """Selects the running server to which the client is connected."""

    @property
    def name(self) -> str:
        """The endpoint of a request, or else the verb."""
        return api_endpoint_of_subject(self.subject) if self.do is Verb.REQUEST else self.do.value


@final
class Outcomes(_Record, frozen=True, kw_only=True):
    """The outcomes of the last action of a trace in a round (``clusters.rounds``)."""

    candidate: Json = None
    control: Json = None


@final
class ClusterTrace(_Record, frozen=True, kw_only=True):
    """A layout, and the actions to perform on a new cluster with that layout."""

    layout: Layout
    actions: Sequence[Action]
    outcomes: Outcomes | None = None
    """Set if the trace is played in a round."""


_DECODER: Final = msgspec.json.Decoder(ClusterTrace)
_PHRASES: Final = {
    Verb.STOP: "stop {server}",
    Verb.KILL: "kill {server}",
    Verb.LAME_DUCK: "put {server} into lame duck mode",
    Verb.START: "start {server}",
    Verb.START_EMPTY: "start {server} with an empty store",
    Verb.RESTART: "restart {server}",
    Verb.PAUSE: "pause {server} for ten seconds",
    Verb.RELOAD: "reload {server} with the tags {tags}",
    Verb.ADD: "add a server with the tags {tags}",
    Verb.DRAIN: "put {server} into lame duck mode, and keep it running",
    Verb.REMOVE: "remove {server} from the cluster",
    Verb.WAIT: "wait up to 15 s for a meta leader, and then for {count} s",
    Verb.SETTLE: "wait up to 5 s until the info of {subject} lists the right number of servers",
    Verb.LOOK: "look at {subject} of {server}",
    Verb.PUBLISH: "publish to {subject} (count {count}){headers}{via}",
    Verb.RESTORE: "back up, delete and restore stream {subject}",
    Verb.FETCH: "fetch from {subject} and acknowledge (batch {count}){via}",
    Verb.REQUEST: "request {subject}{body}{headers}{via}",
}


def describe_action(action: Action) -> str:
    """Return an imperative phrase for an action, such as ``stop the leader of S``."""
    body = "" if action.json is None else f" with {json.dumps(action.json)}".replace(SERVER, f"<{action.server}>")
    body = body.replace(SERVER_ID, f"<the ID of {action.server}>")
    return _PHRASES[action.do].format(
        server=action.server,
        tags=json.dumps(action.tags),
        subject=action.subject.removeprefix("$JS.API.").removeprefix("CONSUMER.MSG.NEXT.").replace(ACCOUNT, OWNER),
        count=action.count,
        body=body,
        headers=f" with the headers {json.dumps(action.headers)}" if action.headers else "",
        via="" if action.via is Via.OWNER else f" through the {action.via.value}",
    )


def describe_trace_actions(trace: ClusterTrace) -> list[str]:
    """Return an imperative phrase for the start of the cluster, and one for each action."""
    layout = trace.layout
    servers = ", ".join(f"{name} ({' '.join(tags)})" if tags else name for name, tags in layout.servers.items())
    settings = list(layout.setup.describe_settings())
    if layout.has_leaf:
        settings.append("a leaf node")
    settings += [f"{name} {value}" for name in ("domain", "unique_tag") if (value := getattr(layout, name))]
    return [f"start the servers {servers} with {', '.join(settings)}", *map(describe_action, trace.actions)]


def cluster_trace_to_json(trace: ClusterTrace) -> Json:
    """Return a trace as plain JSON values."""
    return json.loads(msgspec.json.encode(trace))


def cluster_trace_from_json(value: Json) -> ClusterTrace:
    """Decode a cluster trace from JSON.

    Raise ``TraceError`` if ``value`` is not a trace.
    """
    try:
        return _DECODER.decode(json.dumps(value))
    except msgspec.DecodeError as error:
        raise TraceError(f"The cluster trace is not valid: {error}.") from error
