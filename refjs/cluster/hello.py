"""How servers of a cluster meet: who each of them is, as JSON, and why one would not have the other.

The one that was connected to greets with ``INFO``, the other answers with ``CONNECT``; both lines look like those of
nats-server's routes, so that whichever server comes to the wrong door can be told so in words it understands.
"""

from __future__ import annotations

import json
from typing import Final, final

from refjs.lazy_dataclass import dataclass
from refjs.wire.record import read_record

PROTOCOL: Final = 2
"""The version of what refjs servers tell each other; those of different versions do not form a cluster."""

NOT_REFJS_TEXT: Final = "refjs forms clusters with refjs servers only, not with nats-server"


@final
@dataclass(frozen=True, slots=True)
class Hello:
    """What a server says of itself when it meets another, and again whenever something of it changes."""

    server_id: str
    name: str
    cluster: str = ""
    dynamic: bool = False
    """Whether the cluster has no configured name, so that it takes that of others."""
    protocol: int = PROTOCOL
    """0: the other side is no refjs."""
    release: str = ""
    route: str = ""
    """``host:port`` where other servers reach it; empty where it does not say."""
    connect_urls: tuple[str, ...] = ()
    """``host:port`` where clients reach it."""
    ws_connect_urls: tuple[str, ...] = ()
    leafnode_urls: tuple[str, ...] = ()
    """``host:port`` where leaf nodes reach it."""
    routes: tuple[str, ...] = ()
    """Where it knows that other servers are."""
    jetstream: bool = False
    bootstrapped: bool = False
    """Whether it is a member of a JetStream cluster already."""
    initial_members: tuple[str, ...] = ()
    """With whom it would found one (``cluster.founding``), sorted."""
    user: str = ""
    password: str = ""
    auth_required: bool = False
    tls_required: bool = False

    def encode(self) -> bytes:
        """Return the JSON record; what is empty or false is left out."""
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
        }
        said = {key: value for key, value in keys.items() if value}
        return json.dumps(said, separators=(",", ":"), ensure_ascii=False).encode("utf-8", "surrogateescape")


def parse_hello(text: bytes) -> Hello | None:
    """Return what a server says of itself; None where it is no JSON object, or holds a value of the wrong type."""
    given = read_record(text)
    if given is None:
        return None
    hello = Hello(
        server_id=given.text("server_id"),
        name=given.text("server_name"),
        cluster=given.text("cluster"),
        dynamic=given.flag("cluster_dynamic"),
        protocol=given.number("refjs_routes"),
        release=given.text("version"),
        route=given.text("route"),
        connect_urls=tuple(given.texts("connect_urls")),
        ws_connect_urls=tuple(given.texts("ws_connect_urls")),
        leafnode_urls=tuple(given.texts("leafnode_urls")),
        routes=tuple(given.texts("routes")),
        jetstream=given.flag("jetstream"),
        bootstrapped=given.flag("founded"),
        initial_members=tuple(given.texts("founders")),
        user=given.text("user"),
        password=given.text("pass"),
        auth_required=given.flag("auth_required"),
        tls_required=given.flag("tls_required"),
    )
    return None if given.failed else hello


def why_not(ours: Hello, theirs: Hello) -> str:
    """Return why these two do not form a cluster; empty where they do."""
    if theirs.protocol == 0:
        return NOT_REFJS_TEXT
    if theirs.protocol != ours.protocol:
        return f"version {theirs.protocol} of refjs's route protocol does not go together with version {ours.protocol}"
    if not theirs.server_id or not theirs.name or " " in theirs.name:
        return "a server has an id, and a name without spaces"
    if theirs.cluster != ours.cluster and not (ours.dynamic or theirs.dynamic):
        return f'Rejecting connection, cluster name "{theirs.cluster}" does not match "{ours.cluster}"'
    if theirs.name == ours.name and theirs.server_id != ours.server_id:
        return named_alike(ours, theirs)
    return ""


def named_alike(one: Hello, other: Hello) -> str:
    """Return what the operators of two servers with one name are told: who they are, and what to do."""
    positions = " and at ".join(sorted(each.route or f"an unknown address ({each.server_id})" for each in (one, other)))
    return f'Remote server has a duplicate name: "{one.name}" is at {positions}; give one of them another server_name'
