"""The routes of a server: which servers are connected, by which of two connections, and what all are told.

Two servers may connect to each other at the same time; the connection that the one with the greater id made is the one
that stays.  Each server tells where others are, so that it is enough to know one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple, Protocol, final

from refjs.broker.clients.static_users import is_hashed
from refjs.cluster import frames
from refjs.cluster.bootstrap import Bootstrap
from refjs.cluster.events import ClusterBootstrapped, NodeEffect, PeerFound, PeerLost, PeersReceived
from refjs.cluster.hello import Hello, named_alike, why_not
from refjs.cluster.messages import PeerMessage
from refjs.engine.cluster_state import RouteView
from refjs.engine.events import Effect, Event
from refjs.server.connection import SocketConnection
from refjs.server.event_loop import EventLoop
from refjs.server.layers.listener_tls import tls_settings
from refjs.server.layers.tls import TlsSettings
from refjs.server.layers.tls_layer import TlsLayer, TlsStart
from refjs.server.links.leafnodes import UNCOMPRESSED
from refjs.server.links.route_connection import DUPLICATE, AcceptedRoute, DialedRoute, RouteConnection
from refjs.server.links.route_remote import RouteRemote, read_route, where
from refjs.server.listen import (
    BACKLOG,
    ListenError,
    Sockets,
    StartError,
    at,
    bound_port,
    reachable,
    split_address,
)
from refjs.server.log.protocol_trace import Tracer
from refjs.server.machine.descriptors import RejectedConnection
from refjs.server.options import ClusterConfig, Limits
from refjs.types.log_line import Level
from refjs.types.units import SECOND, ConnId, Nanos, ServerId

_PING_INTERVAL: Final[Nanos] = 2 * SECOND
_PING_MAX: Final = 2
_REPEATED: Final[Nanos] = 60 * SECOND
_ALIVE: Final[Nanos] = 3 * SECOND
"""A server that was heard of so recently is there."""


class Decide(Protocol):
    """Is told whether a server may come, or stay."""

    def __call__(self, *, matches: bool) -> None:
        """Let it, or not."""


def _server_tls(config: ClusterConfig) -> TlsSettings | None:
    """Return how servers that come are secured; raise ``StartError`` where the configuration is good for nothing."""
    return tls_settings(replace(config.tls, verify=True) if config.tls is not None else None)


def _secured(hello: Hello, config: ClusterConfig) -> Hello:
    """Return ``hello`` with what ``config`` asks of servers that come."""
    return replace(hello, auth_required=bool(config.user), tls_required=config.tls is not None)


class Endpoints(NamedTuple):
    """A cluster's name, and where clients, those by WebSocket and leaf nodes can go."""

    cluster: str = ""
    clients: tuple[str, ...] = ()
    websockets: tuple[str, ...] = ()
    leafnodes: tuple[str, ...] = ()


@final
class Routes:
    """Bound first, so that the port is known before anything is told; opened when there is a node to serve."""

    def __init__(self, config: ClusterConfig, hello: Hello, sockets: Sockets) -> None:
        """Take the socket; raise ``StartError`` where it, or the TLS configuration, cannot be had."""
        self._config = config
        self._tls = _server_tls(config)
        self._socket = None
        self.port = 0
        if config.port:
            try:
                self._socket = sockets.take(config.host, config.port)
            except ListenError as error:
                raise StartError(f"Error listening on router port: {config.port} - {error}") from error
            self.port = bound_port(self._socket)
        self._hello = _secured(replace(hello, route=self._advertised()), config)
        self._bootstrap = Bootstrap(hello.name)
        self._remotes: dict[str, RouteRemote] = {}
        self._links: dict[str, RouteConnection] = {}
        """The routes in use, by the name of the server."""
        self._server: asyncio.Server | None = None
        self._watch: asyncio.TimerHandle | None = None
        self._logged_errors: dict[int, Nanos] = {}
        """When the log last said why a server was not let in, by where it came from and what was said."""
        self._closed = False
        self._agreed = False
        """Whether we have founded a cluster with others, or asked for it."""
        self._announced = Endpoints()
        self.limits = Limits()
        self.tracer: Tracer | None = None
        self.stalled_clients = 0
        self.stalls = True
        self.announce: Callable[[Endpoints], None] = lambda _: None
        """Told whenever any of it changes."""

    def _advertised(self) -> str:
        if not self.port:
            return ""
        host, port = self._config.host, self.port
        if self._config.advertise:
            return at(*split_address(self._config.advertise, port))
        return reachable(host, port)[0]

    async def open(self, node: EventLoop) -> None:
        """Let servers in, and go to those that are configured."""
        self._node = node
        self.log = node.log
        self.limits = self._limits()
        self.log.note(f"Cluster name is {self._hello.cluster}")
        if self._hello.dynamic:
            self.log.write(Level.WARN, "Cluster name was dynamically generated, consider setting one")
        if self._config.compression not in UNCOMPRESSED:
            text = f'compression "{self._config.compression}" is not supported by refjs, routes are not compressed'
            self.log.write(Level.WARN, f"cluster: {text}")
        if self._socket is not None:
            loop = asyncio.get_running_loop()
            self._server = await loop.create_server(self._accept, sock=self._socket, backlog=BACKLOG)
            self.log.note(f"Listening for route connections on {at(self._config.host, self.port)}")
        self._go_where_configured()
        self._look_after()
        self._refresh()

    def check(self, config: ClusterConfig) -> None:
        """Raise ``StartError`` where ``reload`` would find TLS that is good for nothing."""
        _server_tls(config)

    def reload(self, config: ClusterConfig, urls: tuple[str, ...], ws_urls: tuple[str, ...]) -> None:
        """Go on with ``config``, whose TLS is ``check``ed; ``urls`` and ``ws_urls`` are where clients reach us now.

        We go to the servers that it names, and to others only as to those that one hears of.  A server that came with a
        user or a password that is wrong now has to leave; all others stay.
        """
        before, self._config = self._config, config
        self._tls = _server_tls(config)
        self.limits = self._limits()
        named = replace(self._hello, cluster=config.name, dynamic=False) if config.name else self._hello
        self._send_hello_update(replace(named, route=self._advertised(), connect_urls=urls, ws_connect_urls=ws_urls))
        for remote in self._remotes.values():
            remote.config, remote.configured = config, False
        self._go_where_configured()
        if (before.user, before.password) != (config.user, config.password):
            for route in list(self._links.values()):
                if isinstance(route, AcceptedRoute):
                    self._check_password(route, partial(self._stay, route))
        self._refresh()

    def _stay(self, route: AcceptedRoute, *, matches: bool) -> None:
        if not matches and not route.is_over:
            route.refuse("Authorization Violation")

    def _limits(self) -> Limits:
        limits = self._node.limits
        return replace(limits, write_deadline=self._config.write_deadline or limits.write_deadline)

    def _send_hello_update(self, hello: Hello) -> None:
        """Tell all servers what has changed of this one, if anything."""
        hello = _secured(hello, self._config)
        if hello != self._hello:
            self._hello = hello
            for route in self._links.values():
                route.send(frames.hello_update(hello))

    def _go_where_configured(self) -> None:
        for url in map(read_route, self._config.routes):
            known = self._remotes.get(where(url))
            if known is not None and known.url == url and not known.given_up:
                known.configured = True
                continue
            if known is not None:
                known.stop()
            self._remotes[where(url)] = remote = RouteRemote(url, self._config, self, configured=True)
            remote.start()

    def _accept(self) -> asyncio.Protocol:
        if not self._node.has_room():
            return RejectedConnection(self.log)
        route = AcceptedRoute(self)
        if self._tls is None:
            return route
        return TlsLayer(route, self._tls, TlsStart.AFTER_GREETING, "route connection")

    def close(self) -> None:
        """Leave the cluster."""
        self._closed = True
        if self._watch is not None:
            self._watch.cancel()
        for remote in self._remotes.values():
            remote.stop()
        if self._server is not None:
            self._server.close()
        elif self._socket is not None:
            self._socket.close()
        for route in list(self._links.values()):
            route.close("Server Shutdown")

    # -- what the node wants --------------------------------------------------------------------------------------

    def send_to_peers(self, effects: Sequence[NodeEffect]) -> Sequence[Effect]:
        """Write to each server what a turn has for it, in one piece, and return the rest.

        It is lost where there is no route.
        """
        here, batch = frames.split(effects)
        for peer, outgoing in batch.items():
            route = self._links.get(peer)
            if route is not None:
                route.send_to_peers(outgoing)
        return here

    def retire(self) -> None:
        """Let clients be sent here no more, and connect nowhere; the routes that are there stay."""
        self._hello = replace(self._hello, connect_urls=(), ws_connect_urls=(), leafnode_urls=())
        for remote in self._remotes.values():
            remote.stop()
        if self._server is not None:
            self._server.close()
        for route in self._links.values():
            route.send(frames.hello_update(self._hello))

    def views(self) -> list[RouteView]:
        """Return what monitoring shows of the routes in use."""
        return [route.view() for route in self._links.values()]

    # -- what connections want (``refjs.server.connection.Host``) -----------------------------------------------

    @property
    def congested(self) -> bool:
        """Whether writers should slow down."""
        return self._node.congested

    @congested.setter
    def congested(self, value: bool) -> None:
        self._node.congested = value

    @property
    def max_payload(self) -> int:
        """The largest message a client may publish, in bytes."""
        return self._node.max_payload

    def turn(self, event: Event) -> None:
        """Give the node an event."""
        self._node.turn(event)

    def label(self, _conn: ConnId) -> str:
        """Return nothing: the broker knows no routes."""
        return ""

    def enter(self, _conversation: SocketConnection) -> ConnId:
        """Give a new connection its number."""
        return self._node.number()

    def leave(self, conn: ConnId, reason: str) -> None:
        """Take notice that a connection is gone; where it was the route to a server, that server is."""
        for name, route in list(self._links.items()):
            if route.number == conn:
                del self._links[name]
                address = route.address or (route.theirs.route if route.theirs is not None else "")
                host = f", Host: {address}" if address else ""
                route.log(Level.INFO, f"Router connection closed: {reason} - Remote: {name}{host}")
                self._node.hear(PeerLost(ServerId(name)))
                self._refresh()

    # -- what routes want (``refjs.server.links.route_remote.Keeper``)
    # --------------------------------------------------

    def hello(self) -> Hello:
        """Return what this server says of itself."""
        return self._hello

    def now(self) -> Nanos:
        """Return the time."""
        return self._node.clock.now()

    def linked(self, server_id: str) -> bool:
        """Tell whether there is a route to a server already."""
        return any(route.theirs is not None and route.theirs.server_id == server_id for route in self._links.values())

    def reached(self) -> None:
        """Note that a remote knows now which server it leads to."""
        self._refresh()

    def on_messages(self, _route: RouteConnection, messages: list[PeerMessage]) -> None:
        """Take what another server said."""
        self._node.hear(PeersReceived(messages))

    def on_hello_update(self, route: RouteConnection) -> None:
        """Take notice that another server is not what it was."""
        self._learn(route)
        self._refresh()

    def check_peer(self, route: AcceptedRoute) -> None:
        """Accept the server that has answered the greeting, or not."""
        theirs = route.theirs
        assert theirs is not None, "whoever answers says who it is"
        route.credentials = theirs.user, theirs.password
        reason = why_not(self._hello, theirs)
        if reason:
            route.refuse(reason)
        else:
            self._check_password(route, partial(self._decide, route, theirs))

    def _check_password(self, route: AcceptedRoute, decide: Decide) -> None:
        """Let ``decide`` know whether a server came with the right user and password, now or a moment later."""
        config, (user, password) = self._config, route.credentials
        if not config.user and not config.password:
            decide(matches=True)
        elif not is_hashed(config.password):
            decide(matches=(user, password) == (config.user, config.password))
        else:
            given = password.encode("utf-8", "surrogateescape")
            done = self._node.passwords.matches(config.password.encode(), given)
            done.add_done_callback(
                lambda checked: decide(matches=not checked.cancelled() and checked.result() and user == config.user)
            )

    def _decide(self, route: AcceptedRoute, theirs: Hello, *, matches: bool) -> None:
        if route.is_over:  # while its password was checked: nothing would ever take it out again
            return
        if self._closed or not matches:
            route.refuse("Server Shutdown" if self._closed else "Authorization Violation")
        elif not self._is_needed(route, theirs):
            other = self._server_with_same_name(theirs)
            route.refuse(DUPLICATE if other is None else named_alike(other, theirs))
        else:
            route.welcome()
            self._adopt(route, theirs)

    def join(self, route: DialedRoute) -> bool:
        """Take a route that was welcomed; tell whether it is needed."""
        theirs = route.theirs
        if self._closed or theirs is None or not self._is_needed(route, theirs):
            return False
        self._adopt(route, theirs)
        return True

    def urgency(self, host: str, text: str) -> Level:
        """Return how loud it is to be said that a server at ``host`` and this one do not come together.

        It comes again every second, and is an error once a minute.
        """
        now, error_text = self.now(), hash((host, text))  # a stranger's text may be long
        self._logged_errors = {key: at for key, at in self._logged_errors.items() if now - at < _REPEATED}
        if error_text in self._logged_errors:
            return Level.DEBUG
        self._logged_errors[error_text] = now
        return Level.ERROR

    # -- connected servers -----------------------------------------------------------------------------------------

    def _is_needed(self, route: RouteConnection, theirs: Hello) -> bool:
        """Tell whether a new connection to a server is better than the one that there is, if any."""
        known = self._links.get(theirs.name)
        if known is None or known.theirs is None or known.is_over or self.now() - known.heard > _ALIVE:
            return True
        if known.theirs.server_id != theirs.server_id:
            return False
        if known.solicited == route.solicited:
            return True  # a server that connects again knows that the old route is gone
        return route.solicited == (self._hello.server_id > theirs.server_id)

    def _server_with_same_name(self, theirs: Hello) -> Hello | None:
        """Return the connected server that has the name of another; one at the same place was that server itself."""
        known = self._links.get(theirs.name)
        other = known.theirs if known is not None else None
        if other is None or other.server_id == theirs.server_id or other.route == theirs.route != "":
            return None
        return other

    def _adopt(self, route: RouteConnection, theirs: Hello) -> None:
        """Use a connection from now on."""
        known = self._links.get(theirs.name)
        self._links[theirs.name] = route
        if known is not None:
            known.close(DUPLICATE)
        where = f" ({route.address})" if route.address else ""
        route.log(Level.INFO, f"Route connection created{where} - Remote: {theirs.name}")
        self._node.hear(PeerFound(ServerId(theirs.name)))
        self._learn(route)
        route.send(frames.hello_update(self._hello))
        self._refresh()

    def _learn(self, route: RouteConnection) -> None:
        """Go to those that another server knows of, and that we do not."""
        theirs = route.theirs
        assert theirs is not None, "a route in use leads to somebody"
        for address in (theirs.route, *theirs.routes):
            remote = self._remotes.get(address)
            if remote is not None and address == theirs.route:
                remote.learn(theirs)
            if not address or address == self._hello.route or (remote is not None and not remote.given_up):
                continue
            remote = RouteRemote(read_route(address), self._config, self, configured=False)
            if address == theirs.route:
                remote.theirs = theirs
            self._remotes[address] = remote
            remote.start()

    def _refresh(self) -> None:
        """Found a cluster where it is time, and tell all servers what has changed of this one."""
        if self._closed:
            return
        theirs = [route.theirs for route in self._links.values() if route.theirs is not None]
        bootstrapped = self._node.bootstrapped
        if self._hello.jetstream and not bootstrapped and not self._agreed:
            positions = [remote.theirs for remote in self._remotes.values() if remote.configured]
            waited = self._bootstrap.waits_for_peers
            members = self._bootstrap.consider(theirs, positions)
            if self._bootstrap.waits_for_peers and not waited:
                self.log.note("JetStream is waiting for another server: all configured routes point to this server")
            self._agreed = bool(members)
            if members:
                self.log.note(f"JetStream cluster is bootstrapping with {', '.join(members)}")
                self._node.hear(ClusterBootstrapped(tuple(ServerId(name) for name in members)))
        cluster, dynamic = self._hello.cluster, self._hello.dynamic
        if dynamic:
            dynamic, cluster = min([(each.dynamic, each.cluster) for each in (self._hello, *theirs)])
        hello = replace(
            self._hello,
            cluster=cluster,
            dynamic=dynamic,
            bootstrapped=bootstrapped,
            initial_members=self._bootstrap.initial_members,
            routes=tuple(sorted(each.route for each in theirs if each.route)),
        )
        self._send_hello_update(hello)
        before = self._announced
        said = Endpoints(
            hello.cluster,
            self._elsewhere(hello.connect_urls, [each.connect_urls for each in theirs], before.clients),
            self._elsewhere(hello.ws_connect_urls, [each.ws_connect_urls for each in theirs], before.websockets),
            tuple(dict.fromkeys([url for each in (hello, *theirs) for url in each.leafnode_urls])),
        )
        if said != before:
            self._announced = said
            self.announce(said)

    def _elsewhere(
        self, ours: tuple[str, ...], theirs: list[tuple[str, ...]], before: tuple[str, ...]
    ) -> tuple[str, ...]:
        """Return what clients are told of where they can go: nothing where that was never but here (PRO-INF-007)."""
        others = [url for urls in theirs for url in urls]
        is_known = bool(others or before) and not self._config.no_advertise
        return tuple(dict.fromkeys((*ours, *others))) if is_known else ()

    def _look_after(self) -> None:
        """Ask every server for a sign of life, and give up those that gave none."""
        interval = self._config.ping_interval or _PING_INTERVAL
        allowed = interval * ((self._config.ping_max or _PING_MAX) + 1)
        for route in list(self._links.values()):
            if self.now() - route.heard > allowed:
                route.log(Level.INFO, "Stale Client Connection - Closing")
                route.cut("Stale Connection")
            else:
                route.ping()
        self._refresh()
        self._watch = asyncio.get_running_loop().call_later(interval / SECOND, self._look_after)
