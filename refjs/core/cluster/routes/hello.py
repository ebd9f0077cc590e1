"""The route handshake: each server's JSON description, and the reasons for rejecting a remote server.

The accepting server sends ``INFO``, and the connecting server responds with ``CONNECT``. The ``INFO`` and ``CONNECT``
lines resemble nats-server's route handshake, so a nats-server that connects by mistake receives an error that it can
parse.
"""

import json
from typing import Final, final

from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.capability import ALL_CAPABILITIES, REQUIRED_CAPABILITIES, Capabilities, Capability
from refjs.core.types.rule_set import REQUIRED_RULES, RuleSet, can_follow_rules
from refjs.core.wire.record import parse_json_object

PROTOCOL: Final = 2
"""The version of the refjs route protocol. Servers with different versions cannot form a cluster.

A change that older servers can do without needs a new ``Capability``, not a new protocol version.
"""

NOT_REFJS_TEXT: Final = "refjs forms clusters with refjs servers only, not with nats-server"


@final
@dataclass(frozen=True, slots=True)
class Hello:
    """A server's description of itself, sent during the route handshake and again after any change."""

    server_id: str
    name: str
    cluster: str = ""
    dynamic: bool = False
    """Whether the server has no configured cluster name and therefore adopts the name that other servers use."""
    protocol: int = PROTOCOL
    """The route protocol version, or 0 if the remote server is not refjs."""
    release: str = ""
    route: str = ""
    """The ``host:port`` of the server's route listener, or an empty string if it is not advertised."""
    connect_urls: tuple[str, ...] = ()
    """The ``host:port`` addresses at which clients can connect to the server."""
    ws_connect_urls: tuple[str, ...] = ()
    leafnode_urls: tuple[str, ...] = ()
    """The ``host:port`` addresses at which leaf nodes can connect to the server."""
    routes: tuple[str, ...] = ()
    """The route addresses of the other servers that the sender knows."""
    jetstream: bool = False
    bootstrapped: bool = False
    """Whether the server is already a member of a JetStream cluster."""
    initial_members: tuple[str, ...] = ()
    """The sorted initial members that the server proposes for a new cluster (see ``cluster.routes.bootstrap``)."""
    user: str = ""
    password: str = ""
    auth_required: bool = False
    tls_required: bool = False
    capabilities: Capabilities = ALL_CAPABILITIES
    """The server's capabilities, without those that this version of refjs does not know."""

    def encode(self) -> bytes:
        """Encode the description as JSON, omitting empty and false fields."""
        keys: dict[str, object] = {
            "server_id": self.server_id,
            "server_name": self.name,
            "refjs_routes": self.protocol,
            "version": self.release,
            "cluster": self.cluster,
            "cluster_dynamic": self.dynamic,
            "route": self.route,
            "connect_urls": self.connect_urls,
            "ws_connect_urls": self.ws_connect_urls,
            "leafnode_urls": self.leafnode_urls,
            "routes": self.routes,
            "jetstream": self.jetstream,
            "founded": self.bootstrapped,
            "founders": self.initial_members,
            "user": self.user,
            "pass": self.password,
            "auth_required": self.auth_required,
            "tls_required": self.tls_required,
            "refjs_capabilities": sorted([each.value for each in self.capabilities]),
        }
        said = {key: value for key, value in keys.items() if value}
        return json.dumps(said, separators=(",", ":"), ensure_ascii=False).encode("utf-8", "surrogateescape")


def parse_hello(text: bytes) -> Hello | None:
    """Parse a server's description. Return None if ``text`` is not a JSON object or a field has the wrong type."""
    given = parse_json_object(text)
    if given is None:
        return None
    announced = given.get_strings("refjs_capabilities")
    hello = Hello(
        server_id=given.get_string("server_id"),
        name=given.get_string("server_name"),
        cluster=given.get_string("cluster"),
        dynamic=given.get_bool("cluster_dynamic"),
        protocol=given.get_int("refjs_routes"),
        release=given.get_string("version"),
        route=given.get_string("route"),
        connect_urls=tuple(given.get_strings("connect_urls")),
        ws_connect_urls=tuple(given.get_strings("ws_connect_urls")),
        leafnode_urls=tuple(given.get_strings("leafnode_urls")),
        routes=tuple(given.get_strings("routes")),
        jetstream=given.get_bool("jetstream"),
        bootstrapped=given.get_bool("founded"),
        initial_members=tuple(given.get_strings("founders")),
        user=given.get_string("user"),
        password=given.get_string("pass"),
        auth_required=given.get_bool("auth_required"),
        tls_required=given.get_bool("tls_required"),
        capabilities=frozenset([each for each in Capability if each.value in announced]),
    )
    return None if given.failed else hello


def incompatibility_reason(ours: Hello, theirs: Hello, rules: RuleSet = REQUIRED_RULES) -> str:
    """Return why two servers cannot form a cluster that follows ``rules``, or an empty string if they can."""
    if theirs.protocol == 0:
        return NOT_REFJS_TEXT
    if theirs.protocol != ours.protocol:
        return f"version {theirs.protocol} of refjs's route protocol is incompatible with version {ours.protocol}"
    if not theirs.server_id or not theirs.name or " " in theirs.name:
        return "a server must have an ID and a name without spaces"
    if not theirs.capabilities >= REQUIRED_CAPABILITIES:
        return (
            f'server "{theirs.name}" runs a version of refjs before 0.4.0, which is too old to form a cluster with '
            f'"{ours.name}"; upgrade one server at a time to 0.5.0 first, or stop all servers and upgrade them at once'
        )
    if theirs.cluster != ours.cluster and not (ours.dynamic or theirs.dynamic):
        return f'Rejecting connection, cluster name "{theirs.cluster}" does not match "{ours.cluster}"'
    if not can_follow_rules(theirs.capabilities, rules):
        return (
            f'server "{theirs.name}" runs an older version of refjs, which cannot follow the rules of store format '
            f'{rules} that this cluster has adopted; upgrade it to the version of "{ours.name}"'
        )
    if theirs.name == ours.name and theirs.server_id != ours.server_id:
        return duplicate_name_error(ours, theirs)
    return ""


def duplicate_name_error(one: Hello, other: Hello) -> str:
    """Return the error message for two servers with the same name, including their addresses and the fix."""
    positions = " and at ".join(sorted(each.route or f"an unknown address ({each.server_id})" for each in (one, other)))
    return f'Remote server has a duplicate name: "{one.name}" is at {positions}; give one of them another server_name'
