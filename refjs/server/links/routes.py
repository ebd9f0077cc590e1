"""Manages a server's routes: accepts and dials connections, checks credentials and gossips cluster addresses.

Each server advertises the addresses of its peers, so one configured route is enough to join a cluster.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple, Protocol, final

from refjs.configuration.options import ClusterConfig
from refjs.core.broker.clients.static_users import is_bcrypt_hash
from refjs.core.cluster.routes import frames
from refjs.core.cluster.routes.events import (
    NodeEffect,
    PeerFound,
    PeerLost,
    PeersReceived,
)
from refjs.core.cluster.routes.hello import Hello, duplicate_name_error, incompatibility_reason
from refjs.core.cluster.routes.messages import PeerMessage
from refjs.core.cluster.routes.table import DUPLICATE, PING_INTERVAL, RouteTable, count_configured_peers, is_route_stale
from refjs.core.engine.cluster_state import RouteView
from refjs.core.engine.events import Effect, Event
from refjs.core.types.log_line import Level
from refjs.core.types.rule_set import REQUIRED_RULES
from refjs.core.types.units import SECOND, ConnId, Nanos, ServerId
from refjs.server.connection import SocketConnection
from refjs.server.current_config import CurrentConfig
from refjs.server.event_loop import EventLoop
from refjs.server.layers.tls_layer import TlsLayer, TlsStart
from refjs.server.links.leafnodes import UNCOMPRESSED
from refjs.server.links.route_connection import AcceptedRoute, DialedRoute, RouteConnection
from refjs.server.links.route_remote import RouteRemote, host_port_of, parse_route_url
from refjs.server.listen import (
    BACKLOG,
    ListenError,
    StartError,
    advertised_addresses,
    at,
    bind,
    bound_port,
    open_port,
    split_address,
)
from refjs.server.machine.descriptors import RejectedConnection
from refjs.support.write_buffers import WriteBuffers

_REPEATED: Final[Nanos] = 60 * SECOND
_FIRST_ATTEMPTS_SECONDS: Final = 0.5
"""How long a starting server waits for its first route attempts. Most clients wait two seconds for INFO."""


class Decide(Protocol):
    """A callback that receives the result of checking a peer's credentials."""

    def __call__(self, *, matches: bool) -> None:
        """Accept or reject the peer, depending on whether its credentials match."""


def _add_auth_and_tls_to_hello(hello: Hello, config: ClusterConfig) -> Hello:
    """Return ``hello`` with the authentication and TLS requirements from ``config``."""
    return replace(hello, auth_required=bool(config.user), tls_required=config.tls is not None)


class Endpoints(NamedTuple):
    """The cluster name and the URLs advertised to clients, WebSocket clients and leaf nodes."""

    cluster: str = ""
    clients: tuple[str, ...] = ()
    websockets: tuple[str, ...] = ()
    leafnodes: tuple[str, ...] = ()


@final
class Routes:
    """A server's route listener and its routes to the other servers in the cluster.

    The constructor binds the listening socket, so that the server knows the actual port before advertising it. ``open``
    starts accepting connections after the broker has been created.
    """

    def __init__(self, current: CurrentConfig, hello: Hello) -> None:
        """Bind the socket. Raise ``StartError`` if binding fails."""
        self._current = current
        config = self.config
        self._socket = None
        self.port = 0
        if config.port:
            try:
                self._socket = bind(config.host, config.port)
            except ListenError as error:
                raise StartError(f"Error listening on router port: {config.port} - {error}") from error
            self.port = bound_port(self._socket)
        hello = _add_auth_and_tls_to_hello(replace(hello, route=self._advertised_address()), config)
        self._table = RouteTable[RouteConnection](hello)
        self._remotes: dict[str, RouteRemote] = {}
        self._server: asyncio.Server | None = None
        self._watch: asyncio.TimerHandle | None = None
        self._logged_errors: dict[int, Nanos] = {}
        """The time at which each route handshake error was last logged, keyed by a hash of the host and message."""
        self._closed = False
        self._all_tried = asyncio.Event()
        self._announced = Endpoints()
        self.settings = current.routes
        self.announce: Callable[[Endpoints], None] = lambda _: None
        """A callback that runs whenever the cluster name or the advertised URLs change."""

    @property
    def config(self) -> ClusterConfig:
        """The current cluster settings."""
        config = self._current.options.cluster
        assert config is not None, "a reload cannot remove the cluster block"
        return config

    def _advertised_address(self) -> str:
        if not self.port:
            return ""
        host, port = self.config.host, self.port
        if self.config.advertise:
            return at(*split_address(self.config.advertise, port))
        return advertised_addresses(host, port)[0]

    async def open(self, node: EventLoop) -> None:
        """Start accepting routes and dialing the configured routes."""
        self._node = node
        self.log = node.log
        self.log.write_info(f"Cluster name is {self._table.hello.cluster}")
        if self._table.hello.dynamic:
            self.log.write(Level.WARN, "Cluster name was dynamically generated, consider setting one")
        if self.config.compression not in UNCOMPRESSED:
            text = f'compression "{self.config.compression}" is not supported by refjs, routes are not compressed'
            self.log.write(Level.WARN, f"cluster: {text}")
        if self._socket is not None:
            loop = asyncio.get_running_loop()
            self._server = await loop.create_server(
                self._accept_connection, sock=open_port(self._socket), backlog=BACKLOG
            )
            self.log.write_info(f"Listening for route connections on {at(self.config.host, self.port)}")
        self._dial_configured_routes()
        self._ping_peers_and_close_stale()
        self._bootstrap_and_notify_peers()

    async def wait_for_first_attempts(self) -> None:
        """Wait until each known route has connected or failed once, but for at most half a second (PRO-INF-009).

        After this wait, the first INFO that a client receives lists the other servers of the cluster.
        """
        with suppress(TimeoutError):
            await asyncio.wait_for(self._all_tried.wait(), _FIRST_ATTEMPTS_SECONDS)

    def reconcile(self, urls: tuple[str, ...], ws_urls: tuple[str, ...]) -> None:
        """Make the routes and this server's ``Hello`` agree with the current configuration after a reload.

        ``urls`` and ``ws_urls`` are this server's current TCP and WebSocket client URLs. A route that was removed from
        the configuration is treated like a route that was discovered through gossip. An inbound route is closed if its
        user name, password or pinned certificate is no longer valid. All other routes stay open.
        """
        config = self.config
        named = replace(self._table.hello, cluster=config.name, dynamic=False) if config.name else self._table.hello
        hello = replace(named, route=self._advertised_address(), connect_urls=urls, ws_connect_urls=ws_urls)
        self._table.broadcast_hello_if_changed(_add_auth_and_tls_to_hello(hello, config))
        for remote in self._remotes.values():
            remote.configured = False
        self._dial_configured_routes()
        for route in list(self._table.routes.values()):
            if isinstance(route, AcceptedRoute):
                route.close_if_not_pinned(config.tls)
                self._check_peer_credentials(route, partial(self._close_if_unauthorized, route))
        self._bootstrap_and_notify_peers()

    def _close_if_unauthorized(self, route: AcceptedRoute, *, matches: bool) -> None:
        if not matches and not route.is_closing:
            route.refuse("Authorization Violation")

    def _dial_configured_routes(self) -> None:
        for url in map(parse_route_url, self.config.routes):
            known = self._remotes.get(host_port_of(url))
            if known is not None and known.url == url and not known.given_up:
                known.configured = True
                continue
            if known is not None:
                known.stop_reconnecting()
            self._remotes[host_port_of(url)] = remote = RouteRemote(url, self, configured=True)
            remote.start_connecting()

    def _accept_connection(self) -> asyncio.Protocol:
        if not self._node.can_accept_connection():
            return RejectedConnection(self.log)
        route, tls = AcceptedRoute(self), self._current.tls.routes
        return route if tls is None else TlsLayer(route, tls, TlsStart.AFTER_GREETING, "route connection")

    def close(self) -> None:
        """Close the route listener and all routes."""
        self._closed = True
        if self._watch is not None:
            self._watch.cancel()
        for remote in self._remotes.values():
            remote.stop_reconnecting()
        if self._server is not None:
            self._server.close()
        elif self._socket is not None:
            self._socket.close()
        for route in list(self._table.routes.values()):
            route.close("Server Shutdown")

    # -- called by the event loop ----------------------------------------------------------------------------------

    def send_to_peers(self, effects: Sequence[NodeEffect]) -> Sequence[Effect]:
        """Send the effects that are addressed to peers, and return the effects that this server must execute itself.

        All messages for one peer are sent in a single socket write. A message is dropped if this server has no route to
        the recipient.
        """
        here, batch = frames.split_local_and_peer_effects(effects)
        for peer, outgoing in batch.items():
            route = self._table.routes.get(peer)
            if route is not None:
                route.send_to_peers(outgoing)
        return here

    def stop_advertising(self) -> Endpoints:
        """Stop advertising this server and creating routes, and return the remaining URLs. Routes stay open."""
        for remote in self._remotes.values():
            remote.stop_reconnecting()
        if self._server is not None:
            self._server.close()
        hidden = replace(self._table.hello, connect_urls=(), ws_connect_urls=(), leafnode_urls=())
        self._table.broadcast_hello_if_changed(hidden)
        self._announced = self._collect_endpoints_to_advertise()
        return self._announced

    def monitoring_views(self) -> list[RouteView]:
        """Return the monitoring data for the active routes."""
        # As in nats-server, a route to a configured server counts as solicited, even if that server dialed first.
        configured = {each.theirs.server_id for each in self._remotes.values() if each.configured and each.theirs}
        views = [route.monitoring_view() for route in self._table.routes.values()]
        return [
            replace(each, solicited=True, configured=True) if each.server_id in configured else each for each in views
        ]

    # -- called by connections (``refjs.server.connection.Host``) --------------------------------------------------

    @property
    def write_buffers(self) -> WriteBuffers:
        """The connections whose write buffers are not empty."""
        return self._node.write_buffers

    @property
    def max_payload(self) -> int:
        """The maximum size of a published message, in bytes."""
        return self._node.max_payload

    def find_announced_limit(self, _conn: ConnId) -> int:
        """Return the server's ``max_payload``, because a route has no limit of its own."""
        return self.max_payload

    def turn(self, event: Event) -> None:
        """Pass an event to this server's event loop for processing."""
        self._node.turn(event)

    def connection_log_prefix(self, _conn: ConnId) -> str:
        """Return an empty log prefix, because the broker has no record of route connections."""
        return ""

    def register_connection(self, _conversation: SocketConnection) -> ConnId:
        """Return the ID for a new connection."""
        return self._node.number()

    def unregister_connection(self, conn: ConnId, reason: str) -> None:
        """Handle a closed connection. If the connection was an active route, report the peer as lost."""
        for name, route in list(self._table.routes.items()):
            if route.connection_id == conn:
                del self._table.routes[name]
                address = route.address or (route.theirs.route if route.theirs is not None else "")
                host = f", Host: {address}" if address else ""
                route.log(Level.INFO, f"Router connection closed: {reason} - Remote: {name}{host}")
                self._node.handle_cluster_event(PeerLost(ServerId(name)))
                self._bootstrap_and_notify_peers()

    # -- called by routes (``refjs.server.links.route_remote.RouteKeeper``) ----------------------------------------

    def hello(self) -> Hello:
        """Return the ``Hello`` message that describes this server."""
        return self._table.hello

    def find_incompatibility(self, theirs: Hello) -> str:
        """Return why the server that sent ``theirs`` cannot join this cluster, or an empty string if it can."""
        node = self._node.cluster
        return incompatibility_reason(self._table.hello, theirs, REQUIRED_RULES if node is None else node.rules)

    def now(self) -> Nanos:
        """Return the current time."""
        return self._node.clock.now()

    def has_route_to(self, server_id: str) -> bool:
        """Return whether a route to the given server already exists."""
        return self._table.has_route_to(server_id)

    def has_no_routes(self) -> bool:
        """Return whether this server has no route at all."""
        return not self._table.routes

    def on_peer_identified(self) -> None:
        """Update the cluster state after a route handshake has identified the server at a route address."""
        self._bootstrap_and_notify_peers()

    def on_connect_attempt_ended(self) -> None:
        """Wake ``wait_for_first_attempts`` once every route has tried to connect at least once."""
        if not self._all_tried.is_set() and all(remote.was_attempted for remote in self._remotes.values()):
            self._all_tried.set()

    def on_messages(self, _route: RouteConnection, messages: list[PeerMessage]) -> None:
        """Handle messages received from a peer."""
        self._node.handle_cluster_event(PeersReceived(messages))

    def on_hello_update(self, route: RouteConnection) -> None:
        """Handle a ``Hello`` message in which a connected peer updates its details."""
        self._dial_discovered_peers(route)
        self._bootstrap_and_notify_peers()

    def accept_or_reject_peer(self, route: AcceptedRoute) -> None:
        """Accept or reject an inbound route after the peer has sent its ``Hello`` handshake message."""
        theirs = route.theirs
        assert theirs is not None, "the peer must have sent its Hello"
        route.credentials = theirs.user, theirs.password
        reason = self.find_incompatibility(theirs)
        if reason:
            route.refuse(reason)
        else:
            self._check_peer_credentials(route, partial(self._accept_or_refuse_route, route, theirs))

    def _check_peer_credentials(self, route: AcceptedRoute, decide: Decide) -> None:
        """Check a peer's credentials and pass the result to the callback ``decide``.

        If the configured password is a bcrypt hash, ``decide`` is called asynchronously.
        """
        config, (user, password) = self.config, route.credentials
        if not config.user and not config.password:
            decide(matches=True)
        elif not is_bcrypt_hash(config.password):
            decide(matches=(user, password) == (config.user, config.password))
        else:
            given = password.encode("utf-8", "surrogateescape")
            done = self._node.passwords.verify_password(config.password.encode(), given)
            done.add_done_callback(
                lambda checked: decide(matches=not checked.cancelled() and checked.result() and user == config.user)
            )

    def _accept_or_refuse_route(self, route: AcceptedRoute, theirs: Hello, *, matches: bool) -> None:
        # Do not register a route that closed during the password check, because no later event would unregister the
        # route.
        if route.is_closing:
            return
        if self._closed or not matches:
            route.refuse("Server Shutdown" if self._closed else "Authorization Violation")
        elif not self._table.should_use_route(route, theirs, self.now()):
            other = self._table.find_peer_with_conflicting_name(theirs)
            route.refuse(DUPLICATE if other is None else duplicate_name_error(other, theirs))
        else:
            route.accept_route()
            self._activate_route(route, theirs)

    def join(self, route: DialedRoute) -> bool:
        """Register an outbound route that the peer accepted. Return False if the route is a duplicate."""
        theirs = route.theirs
        if self._closed or theirs is None or not self._table.should_use_route(route, theirs, self.now()):
            return False
        self._activate_route(route, theirs)
        return True

    def handshake_error_log_level(self, host: str, text: str) -> Level:
        """Return the log level for a failed route handshake with the server at ``host``.

        A rejected peer retries every second, so a repeated handshake failure is logged as an error only once per
        minute.
        """
        now, error_text = self.now(), hash((host, text))  # Store a hash, because the peer's text may be long.
        self._logged_errors = {key: at for key, at in self._logged_errors.items() if now - at < _REPEATED}
        if error_text in self._logged_errors:
            return Level.DEBUG
        self._logged_errors[error_text] = now
        return Level.ERROR

    # -- connected servers -----------------------------------------------------------------------------------------

    def _activate_route(self, route: RouteConnection, theirs: Hello) -> None:
        """Make this connection the active route to the peer."""
        known = self._table.routes.get(theirs.name)
        self._table.routes[theirs.name] = route
        if known is not None:
            known.close(DUPLICATE)
        where = f" ({route.address})" if route.address else ""
        route.log(Level.INFO, f"Route connection created{where} - Remote: {theirs.name}")
        self._node.handle_cluster_event(PeerFound(ServerId(theirs.name), theirs.capabilities))
        self._dial_discovered_peers(route)
        route.send(frames.encode_hello_update(self._table.hello))
        self._bootstrap_and_notify_peers()

    def _dial_discovered_peers(self, route: RouteConnection) -> None:
        """Open routes to the servers that a peer advertises, unless this server is already connecting to them."""
        theirs = route.theirs
        assert theirs is not None, "an active route must have a known peer"
        for address in (theirs.route, *theirs.routes):
            remote = self._remotes.get(address)
            if remote is not None and address == theirs.route:
                remote.record_peer_identity(theirs)
            if not address or address == self._table.hello.route or (remote is not None and not remote.given_up):
                continue
            remote = RouteRemote(parse_route_url(address), self, configured=False)
            if address == theirs.route:
                remote.theirs = theirs
            self._remotes[address] = remote
            remote.start_connecting()

    def _bootstrap_and_notify_peers(self) -> None:
        """Bootstrap the JetStream cluster if it is ready, and notify all peers if this server's details changed."""
        if self._closed:
            return
        table, waited = self._table, self._table.bootstrap.waits_for_peers
        configured = [remote.theirs for remote in self._remotes.values() if remote.configured]
        self._node.set_configured_peers(count_configured_peers(table.hello.name, configured))
        agreed = table.advance_bootstrap(configured, is_member=self._node.was_cluster_member)
        if table.bootstrap.waits_for_peers and not waited:
            self.log.write_info("JetStream is waiting for another server: all configured routes point to this server")
        if agreed is not None:
            self.log.write_info(f"JetStream cluster is bootstrapping with {', '.join(agreed.members)}")
            self._node.handle_cluster_event(agreed)
        said = self._collect_endpoints_to_advertise()
        if said != self._announced:
            self._announced = said
            self.announce(said)
        self.on_connect_attempt_ended()

    def _collect_endpoints_to_advertise(self) -> Endpoints:
        hello, before = self._table.hello, self._announced
        theirs = self._table.list_peers()
        return Endpoints(
            hello.cluster,
            self._urls_to_advertise(hello.connect_urls, [each.connect_urls for each in theirs], before.clients),
            self._urls_to_advertise(
                hello.ws_connect_urls, [each.ws_connect_urls for each in theirs], before.websockets
            ),
            tuple(dict.fromkeys([url for each in (hello, *theirs) for url in each.leafnode_urls])),
        )

    def _urls_to_advertise(
        self, ours: tuple[str, ...], theirs: list[tuple[str, ...]], before: tuple[str, ...]
    ) -> tuple[str, ...]:
        """Return the server URLs to advertise to clients (PRO-INF-007).

        No URLs are advertised if ``no_advertise`` is set or if no other server in the cluster has ever advertised a
        URL.
        """
        others = [url for urls in theirs for url in urls]
        is_known = bool(others or before) and not self.config.no_advertise
        return tuple(dict.fromkeys((*ours, *others))) if is_known else ()

    def _ping_peers_and_close_stale(self) -> None:
        """Ping every peer, and close the routes to peers that have stopped responding."""
        interval = self.config.ping_interval or PING_INTERVAL
        for route in list(self._table.routes.values()):
            if is_route_stale(route, self.now(), self.config.ping_interval, self.config.ping_max):
                route.log(Level.INFO, "Stale Client Connection - Closing")
                route.abort_connection("Stale Connection")
            else:
                route.ping()
        self._bootstrap_and_notify_peers()
        self._watch = asyncio.get_running_loop().call_later(interval / SECOND, self._ping_peers_and_close_stale)
