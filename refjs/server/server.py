"""An in-process server, which consists of a broker, its listeners and the monitoring endpoint.

The server runs on the event loop on which it is started. Signals, exit codes and PID files are handled by
``refjs.server.commands``.
"""

# ruff: noqa: PLC0415 - rarely used features are imported on demand

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol, TypedDict, final

import refjs
from refjs.configuration.core_options import apply_placement_options, build_broker_options, build_cluster_options
from refjs.configuration.options import VERSION, ClusterConfig, ServerOptions
from refjs.configuration.values import ConfigError
from refjs.core.account.claims.claim_fields import ClaimsError
from refjs.core.account.config import SecurityConfig
from refjs.core.account.external_services import ClaimStore, ExternalServices, Identity, MemoryClaims
from refjs.core.broker.broker import Broker
from refjs.core.engine.announcement import Announcement
from refjs.core.engine.events import Announced, OptionsChanged, SecurityChanged
from refjs.core.engine.leaf_options import LeafOptions
from refjs.core.engine.options import BrokerOptions
from refjs.core.storage.cipher import Keyring, NoKeys, WrongKey
from refjs.core.storage.disk import DiskError, Unreadable
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.log_line import Level
from refjs.core.types.units import Nanos
from refjs.server.current_config import CurrentConfig, load_listener_tls
from refjs.server.default_store import find_jetstream_dir
from refjs.server.event_loop import EventLoop, Machine, reject_reload_without_file
from refjs.server.facts import config_for_monitoring
from refjs.server.greeting import jetstream_startup_log_lines, startup_notices
from refjs.server.hosts import choose_hosts, choose_hosts_for_reload
from refjs.server.links.leafnodes import LeafNodes
from refjs.server.listen import StartError, addresses
from refjs.server.listeners import Listeners
from refjs.server.log.logs import Log
from refjs.server.machine.capacity import measure_default_limits
from refjs.server.machine.clock import Clock
from refjs.server.machine.compression import choose_block_codec
from refjs.server.machine.crypto import LibraryCrypto
from refjs.server.machine.gauges import Gauges
from refjs.server.machine.zones import KnownZones
from refjs.server.server_id import RandomIdentity
from refjs.server.unreadable_metadata import retry_while_metadata_unreadable
from refjs.server.websocket_listener import websocket_auth_config
from refjs.support.core_build import CORE
from refjs.support.release_names import build_api_profile
lazy from refjs.server import operators
lazy from refjs.server.machine import encryption

if TYPE_CHECKING:
    from refjs.core.cluster.node import Node
    from refjs.server.imitation import WeakenedCore
    from refjs.server.links.routes import Endpoints, Routes
    from refjs.server.machine.files import FileDisk
    from refjs.server.monitor_http import Mount
    from refjs.server.monitor_listener import MonitorListener

_TEMPORARY: Final = "The option `default_js_domain` is a temporary backwards compatibility measure and will be removed"


class Dependencies(TypedDict):
    """The services, such as storage and cryptography, that the server passes to the broker's constructor."""

    crypto: LibraryCrypto
    outside: ExternalServices
    process: Gauges


class Harness(Protocol):
    """The owner of a test server's core, which supplies the clock and the disk instead of the operating system."""

    uses_store: bool
    """Whether the server must open its store directory, which then replaces the harness's disk."""

    @property
    def mount(self) -> Mount:
        """The handler for additional paths on the monitoring port."""

    def now(self) -> Nanos:
        """Return the time on the core's clock."""

    def machine(self, options: BrokerOptions, dependencies: Dependencies) -> Machine:
        """Return the object that receives the events of the server's sockets."""


def _create_server_identity(options: ServerOptions) -> Identity:
    """Return the server's identity, which has private keys only if the server may need to sign messages.

    The server also generates private keys if any user has an nkey, so that PyNaCl is loaded at startup instead of
    during a client's login.
    """
    security, resolver = options.security, options.resolver
    has_nkeys = any(user.nkey for account in security.accounts for user in account.users)
    if security.callout is None and not resolver.in_use and not has_nkeys:
        return RandomIdentity()
    from refjs.server.identity import ServerKeys

    return ServerKeys()


@final
class Server:
    """A NATS server. Call ``start`` on a running event loop, and call ``close`` to stop the server.

    The future ``failure`` receives an exception after an internal error or a disk failure.
    """

    def __init__(self, options: ServerOptions, log: Log, harness: Harness | None = None) -> None:
        options = choose_hosts(options)
        self._config = CurrentConfig(options, log)
        self._harness = harness
        self.log = log
        self._keys = _create_server_identity(options)
        self._crypto = LibraryCrypto()
        self.server_id = self._keys.public
        self.name = options.name or self.server_id
        self.port = 0
        self.reread: Callable[[], Awaitable[str]] = reject_reload_without_file
        """A callback that reloads the configuration and returns an error message, or an empty string on success."""
        self.met: Callable[[], object] = lambda: None
        """A callback that runs after the first connection is accepted."""
        self._clock = Clock()
        self._started = (harness or self._clock).now()
        self._capacity = measure_default_limits(find_jetstream_dir(options.store_dir))
        facts = config_for_monitoring(options, self._capacity, started=self._started, loaded=self._started)
        self._gauges = Gauges(facts)
        self._node: EventLoop | None = None
        self._weakened: WeakenedCore | None = None
        self._given: BrokerOptions
        """The options that the core was last given."""
        self._disk: FileDisk | None = None
        self._retired = False
        """Whether the server is in lame duck mode, in which it is no longer advertised to clients."""
        self._listeners: Listeners | None = None
        self._leafnodes: LeafNodes | None = None
        self._routes: Routes | None = None
        self._monitor: MonitorListener | None = None
        self._elsewhere: tuple[tuple[str, ...], tuple[str, ...], tuple[str, ...]] = ((), (), ())
        """The cluster's URLs for clients, WebSocket clients and leaf nodes."""

    async def start(self) -> None:
        """Start the broker and open all configured listeners. Raise ``StartError`` on failure."""
        self.failure: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        if self._harness is None:  # Test servers share an event loop, whose errors are their hub's business.
            asyncio.get_running_loop().set_exception_handler(self._on_uncaught_exception)
        self._log_startup()
        if self.options.default_js_domains:
            self.log.write(Level.WARN, _TEMPORARY)
        security = self._set_up_security()
        if self.options.jetstream and (self._harness is None or self._harness.uses_store):
            self._open_store()
        self._config.replace(self.options, load_listener_tls(self.options))
        self._listeners = Listeners(self._config)
        self._leafnodes = LeafNodes(self._config)
        self._gauges.remotes = self._leafnodes.remote_monitoring_views
        self.port = self._listeners.client.port
        if self.options.cluster is not None and self.options.cluster.port:
            self._routes = self._create_route_manager(self.options.cluster)
        self._given = self._build_broker_options(self._listeners.advertised_endpoints(), security)
        machine, member = await retry_while_metadata_unreadable(
            self._create_broker_and_cluster_node, self._given, self._disk, self.log
        )
        self._node = EventLoop(
            machine,
            clock=self._clock,
            log=self.log,
            disk=self._disk,
            on_failure=self._stop_with_fatal_error,
            settings=self._config.clients,
        )
        self._node.cluster, self._node.peers = member, self._routes
        self._node.step_cluster = None if self._weakened is None else self._weakened.step_cluster
        self._node.find_announced_limit = lambda conn: self.broker.find_max_payload(conn)  # noqa: PLW0108 - a test server replaces it
        self._node.has_nested_turns = self._harness is not None
        if self._harness is None and member is None:
            self._node.syncs.is_awaited = self.broker.engine.router.fsyncs.is_fsync_awaited
        self._node.reload, self._node.met = self._reread_config, self.met
        self._update_monitor_info(loaded=self._started)
        self._gauges.closed_listeners = self._listeners.names()
        await self._open_ports(self._node)
        self._gauges.closed_listeners = ()

    async def _open_ports(self, node: EventLoop) -> None:
        """Open the client port last, so that an open client port means that the server is ready (CFG-CLI-015)."""
        if self.options.monitor.port or self.options.monitor.tls_port:
            await self._start_monitor(node)
        if self._leafnodes is not None:
            await self._leafnodes.start_accepting_and_dialing(node, self.log)
        if self._routes is not None:
            await self._routes.open(node)
            await self._routes.wait_for_first_attempts()
        await self.listeners.open(node, self.log)

    @property
    def options(self) -> ServerOptions:
        """The current options."""
        return self._config.options

    @property
    def listeners(self) -> Listeners:
        """The client listeners, which are available after ``start``."""
        assert self._listeners is not None, "the server must be started first"
        return self._listeners

    @property
    def event_loop(self) -> EventLoop:
        """The driver that connects the sockets to the core, which is available after ``start``."""
        assert self._node is not None, "the server must be started first"
        return self._node

    @property
    def store(self) -> FileDisk | None:
        """The store directory, while it is open."""
        return self._disk

    @property
    def monitor_port(self) -> int:
        """The port of the monitoring listener, or 0 if there is none."""
        return 0 if self._monitor is None else self._monitor.port

    def reload(self, options: ServerOptions) -> None:
        """Apply new options to the running server (CFG-RLD-002).

        If a changed setting cannot be reloaded, raise ``ConfigError`` and leave the server unchanged.
        """
        assert self._node is not None, "the server must be started first"
        from refjs.server.reload import check_and_describe_changes

        options = choose_hosts_for_reload(self.options, options)
        try:
            security = self._build_security_config(options)
            lines = check_and_describe_changes(self.options, options)
            listener_tls = load_listener_tls(options)
            if self._leafnodes is not None:
                self._leafnodes.check(options)
            self.log.configure(
                options.log_file,
                debug=options.debug,
                trace=options.trace,
                with_time=options.log_time,
                utc=options.log_time_utc,
            )
        except (StartError, OSError) as error:
            raise ConfigError(str(error)) from error
        before, node, announced = self.options, self._node, self._build_info_address_fields()
        self._config.replace(options, listener_tls)
        self._give_options_to_core(node, security, announced)
        # The rest makes the open connections agree with the configuration.
        if before.limits != options.limits:
            node.apply_current_limits()
        node.close_clients_not_pinned(options.tls)
        if self._leafnodes is not None:
            self._leafnodes.reconcile_remotes(node)
        if self._routes is not None:
            self._routes.reconcile(*self._advertised_addresses(self._routes.config))
        self._update_monitor_info(loaded=self._clock.now())
        for line in lines:
            self.log.write_info(line)
        if before.jetstream != options.jetstream:
            self._enable_or_disable_jetstream(node)
        self.log.write_info(f"Reloaded server configuration ({options.config_digest})")

    def _give_options_to_core(self, node: EventLoop, security: SecurityConfig, announced: Announcement) -> None:
        """Build the core's options as a start does, and pass on what has changed since ``announced`` was current."""
        old, options, announcement = self._given, self.options, self._build_info_address_fields()
        self._given = new = self._build_broker_options(announcement, security)
        # These three have their own events, because the core needs more than the new value.
        node.turn(
            OptionsChanged(
                old, replace(new, security=old.security, announcement=old.announcement, jetstream=old.jetstream)
            )
        )
        if node.cluster is not None:
            apply_placement_options(node.cluster.cluster, options)
        # In operator mode, every reload rereads the JWTs. With an auth callout, every reload checks the logins.
        if options.resolver.in_use or security.callout is not None or old.security != security:
            operators.reload_claim_store(self._outside.claims, options, security, self.log)
            node.turn(SecurityChanged(security))
        if (announced, old.leaf, old.cluster_name) != (announcement, new.leaf, new.cluster_name):
            node.turn(Announced(announcement))

    async def enter_lame_duck_mode(self) -> None:
        """Enter lame duck mode, and return after all clients have disconnected (PRO-LIV-003)."""
        from refjs.server.lame_duck import run_lame_duck_mode

        assert self._node is not None, "the server must be started first"
        self.log.write_info("Entering lame duck mode, stop accepting new clients")
        self._retired = True
        self.listeners.close()
        self._gauges.closed_listeners = self.listeners.names()
        if self._leafnodes is not None:
            self._leafnodes.stop_accepting_and_dialing()
            self._gauges.closed_listeners += ("leafnode",) if self._leafnodes.port else ()
        if self._routes is not None:
            others = self._routes.stop_advertising()
            self._elsewhere = (others.clients, others.websockets, others.leafnodes)
        announcement = self._build_info_address_fields(lame_duck=True)
        await run_lame_duck_mode(self._node, announcement)

    async def close(self) -> None:
        """Stop listening, close the store and close every connection.

        The clients are disconnected last. A client that sees its connection close can therefore rely on the data being
        durable and the store directory being unlocked (CFG-CLI-016).
        """
        if self._listeners is not None:
            self._listeners.close()
        if self._leafnodes is not None:
            self._leafnodes.stop_accepting_and_dialing()
        if self._monitor is not None:
            self._monitor.close()
        if self._node is not None:
            self._node.stop()
        if self._routes is not None:
            self._routes.close()
        await asyncio.sleep(0)  # asyncio closes the sockets in the next iteration of the event loop.
        self._close_store()
        if self._node is not None:
            self._node.close_connections()
            await asyncio.sleep(0)

    def set_disconnect_callback(self, left: Callable[[], None]) -> None:
        """Register a callback that runs after each closed connection has been cleaned up."""
        assert self._node is not None, "the server must be started first"
        self._node.left = left

    def ports(self) -> dict[str, list[str]]:
        """Return all listener URLs for the ports file, grouped by listener type."""
        ports = self._listeners.ports_file_urls() if self._listeners is not None else {}
        if self._routes is not None and self.options.cluster is not None:
            ports["cluster"] = [f"nats://{each}" for each in addresses(self.options.cluster.host, self._routes.port)]
        if self._monitor is not None:
            ports["monitoring"] = self._monitor.urls()
        return ports

    async def _reread_config(self) -> str:
        return await self.reread()

    def _update_monitor_info(self, loaded: Nanos) -> None:
        """Update the configuration and the bound ports that monitoring reports."""
        ports = {"leaf": self._leafnodes.port} if self._leafnodes is not None else {}
        if self.listeners.websocket is not None:
            ports["websocket"] = self.listeners.websocket.port
        if self._routes is not None:
            ports["cluster"] = self._routes.port
        self._gauges.set_reported_config(
            config_for_monitoring(self.options, self._capacity, started=self._started, loaded=loaded, ports=ports)
        )

    def _log_startup(self) -> None:
        self.log.write_info("Starting nats-server")
        self.log.write_info(f"  Version:  {build_api_profile(self.options.release).release}")
        self.log.write_info(f"  Engine:   refjs {refjs.__version__}, core {CORE}")
        self.log.write_info(f"  Name:     {self.name}")
        self.log.write_info(f"  ID:       {self.server_id}")
        for level, text in startup_notices(self.options):
            self.log.write(level, text)

    def _open_store(self) -> None:
        self.log.write_info("Starting JetStream")
        self._check_account_limit_totals()
        if Path(self.options.store_dir or "/").is_file():
            raise StartError("Can't start JetStream: storage directory is not a directory")
        from refjs.server.store.opening import open_store

        self._disk = open_store(self.options, self.log)
        self.log.write_info("---------------- JETSTREAM ----------------")
        for line in jetstream_startup_log_lines(self.options, self._capacity):
            self.log.write_info(line)
        self.log.write_info("-------------------------------------------")

    def _close_store(self) -> None:
        if self._disk is None:
            return
        self.log.write_info("Initiating JetStream Shutdown...")
        try:
            self._disk.close()
        except DiskError as error:
            self.log.write(Level.ERROR, f"JetStream could not sync all data at shutdown: {error}")
        self._disk = None
        self.log.write_info("JetStream Shutdown")

    def _enable_or_disable_jetstream(self, node: EventLoop) -> None:
        """Enable or disable JetStream while the server is running (CFG-RLD-007)."""
        if self.options.jetstream:
            self.log.write_info("Restarting JetStream")
            try:
                self._open_store()
            except StartError as error:
                self.log.write(Level.ERROR, str(error))
                # The next reload tries to enable JetStream again.
                self._config.replace(replace(self.options, jetstream=False), self._config.tls)
                return
        node.enable_or_disable_jetstream(self._disk if self.options.jetstream else None, self.build_store_keyring())
        if not self.options.jetstream:
            self._close_store()

    def _check_account_limit_totals(self) -> None:
        """Raise ``StartError`` if the account limits add up to more than the server's JetStream limits (CFG-JS-007)."""
        if self.options.cluster is not None and self.options.cluster.port:
            return  # An account's limits cover all servers of the cluster together.
        limits = [each.jetstream for each in self.options.security.accounts if each.jetstream is not None]
        failed = "Can't start JetStream: Error enabling jetstream on configured accounts"
        if self._capacity.max_memory(self.options.js) < sum(max(each.max_memory, 0) for each in limits):
            raise StartError(f"{failed}: insufficient memory resources available (10028)")
        if 0 <= self.options.js.max_storage < sum(max(each.max_storage, 0) for each in limits):
            raise StartError(f"{failed}: insufficient storage resources available (10047)")

    def _set_up_security(self) -> SecurityConfig:
        """Return the security configuration. In operator mode, also set up the storage for account JWTs."""
        security, resolver = self._build_security_config(self.options), self.options.resolver
        claims: ClaimStore = MemoryClaims()
        if resolver.in_use:
            operators.log_trusted_operators(security, resolver.preload, self._crypto.signature_matches, self.log)
            resolver = replace(resolver, preload=operators.filter_trusted_preload(resolver, security, self.log))
            claims = operators.open_claim_store(resolver, self.log, security.system_account)
        self._outside = ExternalServices(claims, self._keys, KnownZones(), choose_block_codec())
        return security

    def _build_security_config(self, options: ServerOptions) -> SecurityConfig:
        """Return the security configuration with the server's tags and any trusted operators added.

        Raise ``StartError`` if the operator settings are invalid.
        """
        in_use = options.resolver.in_use
        security = (
            operators.with_trusted_operators(options, self._crypto.signature_matches) if in_use else options.security
        )
        return replace(security, server_tags=options.tags) if options.tags else security

    def _advertised_addresses(self, config: ClusterConfig) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Return this server's TCP and WebSocket addresses, which its peers should advertise to clients."""
        return ((), ()) if config.no_advertise or self._retired else self.listeners.connect_urls()

    def _create_route_manager(self, config: ClusterConfig) -> Routes:
        """Create the ``Routes`` object for the cluster, without accepting or opening any routes yet."""
        import secrets

        from refjs.core.cluster.routes.hello import Hello
        from refjs.server.links.routes import Routes

        if self.options.jetstream and not config.routes:
            needed = "configured routes or solicited leafnode for the system account"
            raise StartError(f"Can't start JetStream: JetStream cluster requires {needed}")
        urls, ws_urls = self._advertised_addresses(config)
        routes = Routes(
            self._config,
            Hello(
                self.server_id,
                self.name,
                cluster=config.name or secrets.token_urlsafe(16),
                dynamic=not config.name,
                release=VERSION,
                connect_urls=urls,
                ws_connect_urls=ws_urls,
                leafnode_urls=self._leafnodes.options_for_broker().urls if self._leafnodes is not None else (),
                jetstream=self.options.jetstream,
            ),
        )
        routes.announce = self._advertise_urls
        self._gauges.routes = routes.monitoring_views
        return routes

    def _advertise_urls(self, positions: Endpoints) -> None:
        """Advertise the cluster's current URLs to clients and leaf nodes."""
        assert self._node is not None, "the server must be started first"
        self._elsewhere = (positions.clients, positions.websockets, positions.leafnodes)
        self.broker.options.cluster_name = positions.cluster
        self._node.turn(Announced(self._build_info_address_fields()))

    def _cluster_name(self) -> str:
        """Return the cluster name. A standalone server can have one too, by which a hub knows it (LEAF-CLU-003)."""
        if self._routes is not None:
            return self._routes.hello().cluster
        name = self.options.cluster.name if self.options.cluster is not None else ""
        is_leaf = self.options.leafnodes is not None and bool(self.options.leafnodes.remotes)
        return name or (self.name if is_leaf else "")

    def _build_info_address_fields(self, *, lame_duck: bool = False) -> Announcement:
        """Return the INFO fields with the addresses of this server and its cluster peers."""
        said = self.listeners.advertised_endpoints(lame_duck=lame_duck)
        urls, ws_urls, leafnode_urls = self._elsewhere
        return replace(said, connect_urls=urls, ws_connect_urls=ws_urls, leafnode_urls=leafnode_urls)

    def _build_broker_options(self, announcement: Announcement, security: SecurityConfig) -> BrokerOptions:
        return replace(
            build_broker_options(self.options, memory=self._capacity.memory, storage=self._capacity.storage),
            server_name=self.name,
            server_id=self.server_id,
            port=self.port,
            announcement=announcement,
            passwords_outside=True,
            security=security,
            xkey=self._keys.xkey,
            leaf=self._leafnodes.options_for_broker() if self._leafnodes is not None else LeafOptions(),
            websocket_security=websocket_auth_config(self.options),
            cluster_name=self._cluster_name(),
        )

    def _create_broker_and_cluster_node(self, options: BrokerOptions) -> tuple[Machine, Node | None]:
        """Create the core. Return it and its cluster node, which is None for a standalone server."""
        now, seed = self._clock.now(), int.from_bytes(os.urandom(8))
        seams: Dependencies = {"crypto": self._crypto, "outside": self._outside, "process": self._gauges}
        if self._harness is not None:
            return self._harness.machine(options, seams), None
        try:
            if self._routes is None and self._disk is not None and self._disk.list("_meta_/"):
                from refjs.core.cluster.detached import DetachedMember

                alone = DetachedMember(
                    options, disk=self._disk, keys=self.build_store_keyring(), now=now, seed=seed, **seams
                )
                self.broker = alone.broker
                return alone, None
            if self._routes is None:
                self.broker = Broker(
                    options, now=now, seed=seed, disk=self._disk, keys=self.build_store_keyring(), **seams
                )
                return self._imitate_release(self.broker, seed), None
            from refjs.core.cluster.node import Node

            cluster = build_cluster_options(self.options, self.name)
            if self.options.imitates_release:
                from refjs.server.imitation import build_weakening

                build_weakening(seed).adjust_options(cluster)
            member = Node(
                options,
                cluster,
                disk=self._disk if self._disk is not None else MemoryDisk(),
                now=now,
                seed=seed,
                keys=self.build_store_keyring(),
                **seams,
            )
        except Unreadable:
            raise
        except (DiskError, WrongKey) as error:
            raise StartError(f"Can't start JetStream: {error}") from error
        except ClaimsError as error:
            raise StartError(str(error)) from error
        self.broker = member.broker
        return self._imitate_release(member, seed), member

    def _imitate_release(self, core: Broker | Node, seed: int) -> Machine:
        """Return the core itself, or the core without the guarantees of refjs if the options name a release."""
        if not self.options.imitates_release:
            return core
        from refjs.server.imitation import WeakenedCore, build_weakening

        self._weakened = WeakenedCore(core, build_weakening(seed))
        kept = "but a restart or a power failure loses no more than on refjs; --testing imitates those losses too"
        self.log.write(Level.WARN, f"Behaving like nats-server {self.options.release}, {kept}")
        return self._weakened

    def build_store_keyring(self) -> Keyring:
        """Return the keys that encrypt the store."""
        js = self.options.js
        return encryption.ConfiguredKeys(js.cipher, js.key, js.prev_key) if js.key else NoKeys()

    async def _start_monitor(self, node: EventLoop) -> None:
        from refjs.server.monitor import Monitor
        from refjs.server.monitor_listener import MonitorListener

        is_private = self.options.is_private and not (self.options.monitor.host or self.options.monitor.tls_host)
        self._monitor = MonitorListener(self._config, is_private=is_private or self._harness is not None)
        monitor = Monitor(node.monitoring_page, self._gauges, self.options.monitor.base_path)
        await self._monitor.start_listening(monitor, self.log, None if self._harness is None else self._harness.mount)

    def _on_uncaught_exception(self, _loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        """Handle an uncaught exception from the event loop.

        An I/O error or an error in a single connection is logged and does not stop the server. An uncaught exception
        that is neither an I/O error nor specific to one connection is a bug and stops the server. Exceptions from the
        broker never reach this handler, because ``EventLoop`` catches them.
        """
        error = context.get("exception")
        if not isinstance(error, Exception) or isinstance(error, OSError) or "protocol" in context:
            self.log.write(Level.ERROR, f"{context.get('message')}: {error!r}")
        else:
            self._stop_with_fatal_error(error)

    def _stop_with_fatal_error(self, error: Exception) -> None:
        if not self.failure.done():
            self.failure.set_exception(error)
