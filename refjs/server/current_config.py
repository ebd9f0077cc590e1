"""The configuration that a running server uses now (CFG-RLD-010).

Every service keeps a reference to the server's one ``CurrentConfig``, and reads a setting when it needs it. A start and
a reload both go through ``CurrentConfig.replace``, so they cannot differ in what they derive from the options.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final, NamedTuple, final

from refjs.configuration.options import Limits, ServerOptions
from refjs.server.layers.listener_tls import load_tls_settings
from refjs.server.listen import StartError
from refjs.server.log.logs import Log
lazy from refjs.server.layers import tls
lazy from refjs.server.log import protocol_trace

_NO_MONITORING: Final = "Can't start monitoring: "


class ListenerTls(NamedTuple):
    """The loaded certificates and TLS settings of each listener, or None for a listener without TLS."""

    clients: tls.TlsSettings | None = None
    websocket: tls.TlsSettings | None = None
    leafnodes: tls.TlsSettings | None = None
    routes: tls.TlsSettings | None = None
    monitor: tls.TlsSettings | None = None


def load_listener_tls(options: ServerOptions) -> ListenerTls:
    """Read the certificates of all listeners. Raise ``StartError`` if one is invalid."""
    websocket, leafnodes, cluster = options.websocket, options.leafnodes, options.cluster
    return ListenerTls(
        load_tls_settings(options.tls),
        load_tls_settings(websocket.tls) if websocket and websocket.port else None,
        load_tls_settings(leafnodes.tls) if leafnodes and leafnodes.port else None,
        load_tls_settings(replace(cluster.tls, verify=True)) if cluster and cluster.port and cluster.tls else None,
        _load_monitor_tls(options) if options.monitor.tls_port and not options.monitor.port else None,
    )


def _load_monitor_tls(options: ServerOptions) -> tls.TlsSettings | None:
    """Load the client listener's certificate for HTTPS, which asks for no client certificate (CFG-TOP-009)."""
    if options.tls is None:
        raise StartError(f"{_NO_MONITORING}TLS cert and key required for HTTPS")
    return load_tls_settings(replace(options.tls, verify=False, verify_and_map=False), _NO_MONITORING)


@final
class ConnectionSettings:
    """The current settings of one kind of connection. They are plain attributes, because every write reads them."""

    def __init__(self) -> None:
        self.limits = Limits()
        self.tracer: protocol_trace.Tracer | None = None
        self.imitates_release = False


@final
class CurrentConfig:
    """The current options of one server, and everything that is derived from them outside the core."""

    def __init__(self, options: ServerOptions, log: Log) -> None:
        """Start without certificates, which the first call to ``replace`` supplies."""
        self._log = log
        self.clients = ConnectionSettings()
        """The settings of clients and leaf nodes."""
        self.routes = ConnectionSettings()
        self.replace(options, ListenerTls())

    def replace(self, options: ServerOptions, listener_tls: ListenerTls) -> None:
        """Make ``options`` the current options, with the certificates that ``load_listener_tls`` has read for them."""
        self.options, self.tls = options, listener_tls
        clients, limits = self.clients, options.limits
        clients.limits, clients.tracer = limits, None
        clients.imitates_release = options.imitates_release
        if options.trace:
            size = options.max_traced_size
            clients.tracer = protocol_trace.Tracer(self._log, shown_max=size, headers_only=options.trace_headers)
        own_deadline = 0 if options.cluster is None else options.cluster.write_deadline
        self.routes.limits = replace(limits, write_deadline=own_deadline or limits.write_deadline)
