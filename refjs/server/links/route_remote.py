"""Maintains an outbound route to a server that is either configured or discovered through a peer."""

import asyncio
import random
from dataclasses import replace
from typing import Final, Protocol, final

from refjs.configuration.options import ClusterConfig, TlsConfig
from refjs.configuration.ports import DEFAULT_ROUTE_PORT
from refjs.core.cluster.routes.frames import encode_handshake_error
from refjs.core.cluster.routes.hello import NOT_REFJS_TEXT, Hello
from refjs.core.cluster.routes.table import DUPLICATE, HANDSHAKE_TIMEOUT, RECONNECT_DELAY, RECONNECT_JITTER
from refjs.core.types.log_line import Level
from refjs.core.types.units import SECOND, Nanos
from refjs.server.layers.tls import TlsConfigError, client_context
from refjs.server.layers.tls_client import TlsClientLayer
from refjs.server.links.dialing import candidate_tls_server_names, describe_dial_failure, try_each_tls_name
from refjs.server.links.route_connection import DialedRoute, RouteCluster
from refjs.server.listen import at
from refjs.server.settings.urls import Url, parse_server_url, redact_url

_STEP_SECONDS: Final = HANDSHAKE_TIMEOUT / SECOND
_APART_MAX: Final[Nanos] = 30 * SECOND
"""The maximum delay between connection attempts if ``connect_backoff`` is enabled."""
_JITTER: Final = RECONNECT_JITTER / RECONNECT_DELAY
_REPORTED_FIRST: Final = 10
_REPORTED_EVERY: Final = 3600
_OR_FOR_CLIENTS: Final = "; check that this is not a client port"


class RouteKeeper(RouteCluster, Protocol):
    """The methods of ``Routes`` that a ``RouteRemote`` needs to maintain an outbound route."""

    @property
    def config(self) -> ClusterConfig:
        """The current cluster settings."""

    def has_route_to(self, server_id: str) -> bool:
        """Return whether a route to the given server already exists."""

    def find_incompatibility(self, theirs: Hello) -> str:
        """Return why the server that sent ``theirs`` cannot join this cluster, or an empty string if it can."""

    def has_no_routes(self) -> bool:
        """Return whether this server has no route at all."""

    def on_peer_identified(self) -> None:
        """Update the cluster state after a route handshake has identified the server at a route address."""

    def on_connect_attempt_ended(self) -> None:
        """Handle the end of a connection attempt."""


def parse_route_url(text: str) -> Url:
    """Parse a route URL or an address advertised by a peer. Invalid text yields a URL that cannot be dialed."""
    return parse_server_url(text) or Url("", redact_url(text))


def host_port_of(url: Url) -> str:
    """Return ``host:port`` of a URL."""
    return at(url.host, url.port or DEFAULT_ROUTE_PORT)


@final
class RouteRemote:
    """An address to which this server maintains an outbound route.

    After the first handshake, ``theirs`` identifies the server that listens at the address.
    """

    def __init__(self, url: Url, keeper: RouteKeeper, *, configured: bool) -> None:
        self.url = url
        self.configured = configured
        self.theirs: Hello | None = None
        self._keeper = keeper
        self._attempts = 0
        self._task: asyncio.Task[None] | None = None
        self.given_up = False

    @property
    def was_attempted(self) -> bool:
        """Whether the address is connected, leads to this server, or has failed an attempt."""
        peer = "" if self.theirs is None else self.theirs.server_id
        return self._attempts > 0 or peer == self._keeper.hello().server_id or self._keeper.has_route_to(peer)

    def start_connecting(self) -> None:
        """Start connecting to the address."""
        self._task = asyncio.create_task(self._reconnect_forever())

    def stop_reconnecting(self) -> None:
        """Stop reconnecting, but keep the current connection open."""
        if self._task is not None:
            self._task.cancel()

    async def _reconnect_forever(self) -> None:
        """Connect to the route address whenever this server has no route to the peer at that address.

        An address that has led back to this server is tried again while the server has no route, because it may be
        a load balancer. Reconnecting stops if the retry limit is reached.
        """
        while not self.given_up:
            peer = "" if self.theirs is None else self.theirs.server_id
            leads_back = peer == self._keeper.hello().server_id
            is_needed = self._keeper.has_no_routes() if leads_back else not self._keeper.has_route_to(peer)
            if is_needed:
                await self._connect_and_run_route()
            wait = RECONNECT_DELAY << (min(self._attempts, 5) if self._keeper.config.connect_backoff else 0)
            seconds = min(wait, _APART_MAX) / SECOND
            await asyncio.sleep(seconds * (1 + _JITTER * random.random()))  # noqa: S311 - jitter only

    async def _connect_and_run_route(self) -> None:
        """Make one connection attempt, and return when the attempt fails or the connection closes."""
        self._keeper.log.write(Level.DEBUG, f"Trying to connect to route on {host_port_of(self.url)}")
        names = candidate_tls_server_names(
            self.url.host, [parse_route_url(text).host for text in self._keeper.config.routes]
        )
        try:
            await try_each_tls_name(names, self._run_route_until_closed)
        except (TimeoutError, OSError, OverflowError, TlsConfigError) as error:
            self._log_connect_failure(error)
            self._keeper.on_connect_attempt_ended()

    async def _run_route_until_closed(self, tls_name: str) -> None:
        """Open a route, and return when it is rejected as a duplicate or closes."""
        route = DialedRoute(self._keeper)
        route.configured = self.configured
        route.address = host_port_of(self.url)
        try:
            if await self._connect(route, tls_name):
                self._attempts = 0
                await route.over
        finally:
            if route.connection_id and not route.joined:  # An accepted route stays open even if this task is cancelled.
                route.close("Client Closed")

    async def _connect(self, route: DialedRoute, tls_name: str) -> bool:
        """Dial the peer and return whether the route was accepted. A duplicate route is not accepted."""
        layer = TlsClientLayer(route)
        host, port = self.url.host, self.url.port or DEFAULT_ROUTE_PORT
        await asyncio.wait_for(asyncio.get_running_loop().create_connection(lambda: layer, host, port), _STEP_SECONDS)
        theirs = await asyncio.wait_for(route.greeting, _STEP_SECONDS)
        ours = self._keeper.hello()
        self.record_peer_identity(theirs)
        if theirs.server_id == ours.server_id:
            self._keeper.log.write(Level.DEBUG, f"Detected route to self, ignoring {host_port_of(self.url)}")
            return False
        reason = self._keeper.find_incompatibility(theirs)
        if reason:
            route.send(encode_handshake_error(reason))
            raise ConnectionRefusedError(reason + _OR_FOR_CLIENTS if reason == NOT_REFJS_TEXT else reason)
        if self._keeper.has_route_to(theirs.server_id):
            return False
        if theirs.tls_required:
            config = self._keeper.config.tls or TlsConfig()
            handshake = layer.perform_handshake(client_context(config), tls_name, config.pinned_certs)
            await asyncio.wait_for(handshake, config.timeout / SECOND)
        user, password = self.url.user, self.url.password or ""
        mine = (user, password) if user else (self._keeper.config.user, self._keeper.config.password)
        route.answer(replace(ours, user=mine[0], password=mine[1]), theirs)
        try:
            refused = await asyncio.wait_for(route.welcome, _STEP_SECONDS)
        except ConnectionResetError as error:
            raise ConnectionResetError(layer.failure or "connection closed before the peer responded") from error
        if refused not in ("", DUPLICATE):
            raise ConnectionRefusedError(refused)
        return not refused

    def record_peer_identity(self, theirs: Hello) -> None:
        """Record the identity of the server that responded at the route address."""
        known, self.theirs = self.theirs, theirs
        if known is None or known.server_id != theirs.server_id:
            self._keeper.on_peer_identified()

    def _log_connect_failure(self, error: Exception) -> None:
        """Log a failed attempt to open a route.

        If the address was learned from a peer instead of being configured, give up after ``connect_retries`` retries.
        The first 10 failed attempts and every 3,600th failed attempt are logged as errors. Failed attempts that are not
        logged as errors are logged at debug level.
        """
        self._attempts += 1
        often = self._attempts <= _REPORTED_FIRST or self._attempts % _REPORTED_EVERY == 0
        text = f"Error trying to connect to route (attempt {self._attempts})"
        self._keeper.log.write(
            Level.ERROR if often else Level.DEBUG,
            f"{text}: {describe_dial_failure(self.url.host, host_port_of(self.url), error)}",
        )
        self.given_up = not self.configured and self._attempts > self._keeper.config.connect_retries
