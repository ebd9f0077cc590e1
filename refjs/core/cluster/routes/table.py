"""A server's active routes: which of two duplicates stays, when a route is stale, and when the cluster bootstraps.

If two servers dial each other at the same time, the route dialed by the server with the greater ID is kept.
"""

from dataclasses import replace
from typing import Final, Protocol, final

from refjs.core.cluster.routes import frames
from refjs.core.cluster.routes.bootstrap import Bootstrap
from refjs.core.cluster.routes.events import ClusterBootstrapped
from refjs.core.cluster.routes.hello import Hello
from refjs.core.types.units import SECOND, Nanos, ServerId

PING_INTERVAL: Final[Nanos] = 2 * SECOND
RECONNECT_DELAY: Final[Nanos] = SECOND
RECONNECT_JITTER: Final[Nanos] = 3 * SECOND // 10
HANDSHAKE_TIMEOUT: Final[Nanos] = 2 * SECOND
"""How long a dialing server waits for each step: the TCP connection, the peer's INFO and the peer's decision."""
DUPLICATE: Final = "Duplicate Route"
_PING_MAX: Final = 2
_STANDSTILL_MAX: Final[Nanos] = 30 * SECOND
"""How long a route stays open by default if the peer is silent, but its operating system still acknowledges data."""
_ALIVE: Final[Nanos] = 3 * SECOND
"""A peer server is considered alive if it has sent data within the last three seconds."""


class Route(Protocol):
    """A connection to another server."""

    theirs: Hello | None
    heard: Nanos
    solicited: bool

    @property
    def is_closing(self) -> bool:
        """Whether the connection is closing or closed."""

    def send(self, data: bytes) -> None:
        """Write to the connection."""

    def is_peer_acking_tcp(self) -> bool:
        """Return whether the peer's operating system is known to acknowledge what it is sent."""


def is_route_stale(route: Route, now: Nanos, ping_interval: Nanos = 0, ping_max: int = 0) -> bool:
    """Return whether the peer has been silent for too long. A setting of 0 selects the default."""
    silence, is_default = now - route.heard, not (ping_interval or ping_max)
    if silence <= (ping_interval or PING_INTERVAL) * ((ping_max or _PING_MAX) + 1):
        return False
    return not (is_default and silence <= _STANDSTILL_MAX and route.is_peer_acking_tcp())


def count_configured_peers(me: str, configured: list[Hello | None]) -> int:
    """Return how many other servers the configured routes may lead to. None stands for an unknown server."""
    return len({each.name for each in configured if each is not None} - {me}) + configured.count(None)


@final
class RouteTable[R: Route]:
    """The routes of the server that ``hello`` describes."""

    def __init__(self, hello: Hello) -> None:
        self.hello = hello
        self.routes: dict[str, R] = {}
        """The active routes, keyed by the peer's server name."""
        self.bootstrap = Bootstrap(hello.name)
        self._has_agreed = False

    def list_peers(self) -> list[Hello]:
        """Return the descriptions of the connected servers."""
        return [route.theirs for route in self.routes.values() if route.theirs is not None]

    def has_route_to(self, server_id: str) -> bool:
        """Return whether a route to the given server already exists."""
        return any(each.server_id == server_id for each in self.list_peers())

    def should_use_route(self, route: R, theirs: Hello, now: Nanos) -> bool:
        """Return whether a new route should be used, given any existing route to the same peer."""
        known = self.routes.get(theirs.name)
        if known is None or known.theirs is None or known.is_closing or now - known.heard > _ALIVE:
            return True
        if known.theirs.server_id != theirs.server_id:
            return False
        if known.solicited == route.solicited:
            return True  # A server opens a second route to a peer only if its first route is dead.
        return route.solicited == (self.hello.server_id > theirs.server_id)

    def find_peer_with_conflicting_name(self, theirs: Hello) -> Hello | None:
        """Return the connected peer that uses the same server name as the new peer ``theirs``, if any.

        If the two peers also have the same route address, the new peer is assumed to be the old peer after a restart,
        and no name conflict is reported.
        """
        known = self.routes.get(theirs.name)
        other = known.theirs if known is not None else None
        if other is None or other.server_id == theirs.server_id or other.route == theirs.route != "":
            return None
        return other

    def broadcast_hello_if_changed(self, hello: Hello) -> None:
        """Make ``hello`` this server's description, and send it to all peers if it is new."""
        if hello != self.hello:
            self.hello = hello
            for route in self.routes.values():
                route.send(frames.encode_hello_update(hello))

    def advance_bootstrap(self, configured: list[Hello | None], *, is_member: bool) -> ClusterBootstrapped | None:
        """Bring this server's description up to date. Return the event for its node if a new cluster is agreed.

        ``configured`` lists the server that each configured route leads to, with None if that is not known yet.
        """
        peers, members = self.list_peers(), list[ServerId]()
        if self.hello.jetstream and not is_member and not self._has_agreed:
            members = [ServerId(name) for name in self.bootstrap.choose_initial_members(peers, configured)]
            self._has_agreed = bool(members)
        cluster, dynamic = self.hello.cluster, self.hello.dynamic
        if dynamic:
            dynamic, cluster = min([(each.dynamic, each.cluster) for each in (self.hello, *peers)])
        hello = replace(
            self.hello,
            cluster=cluster,
            dynamic=dynamic,
            bootstrapped=is_member,
            initial_members=self.bootstrap.initial_members,
            routes=tuple(sorted([each.route for each in peers if each.route])),
        )
        self.broadcast_hello_if_changed(hello)
        return ClusterBootstrapped(tuple(members)) if members else None
