"""Converts the server options into the values that the monitoring endpoints report (EVT-MON-002)."""

import os
from pathlib import Path

from refjs.configuration.options import ClusterConfig, LeafConfig, ServerOptions, TlsConfig, WebSocketConfig
from refjs.core.engine.process_info import ServerFacts
from refjs.core.types.json_members import Members, json_array
from refjs.core.types.json_text import encode_string_array
from refjs.core.types.units import SECOND, Nanos
from refjs.server.default_store import find_jetstream_dir
from refjs.server.machine.capacity import Capacity
from refjs.server.machine.gauges import format_build_version, runtime_version
lazy from refjs.server.layers import certificates


def config_for_monitoring(
    options: ServerOptions,
    capacity: Capacity,
    *,
    started: Nanos,
    loaded: Nanos,
    ports: dict[str, int] | None = None,
) -> ServerFacts:
    """Return the configuration details for monitoring.

    ``ports`` maps ``leaf``, ``websocket`` and ``cluster`` to the ports that are actually bound.
    """
    ports = ports or {}
    blocks: list[tuple[str, str]] = []
    if options.leafnodes is not None:
        blocks.append(
            ("leaf", _encode_leafnode_config_json(options.leafnodes, ports.get("leaf", options.leafnodes.port)))
        )
    if options.websocket is not None:
        blocks.append(
            (
                "websocket",
                _encode_websocket_config_json(options.websocket, ports.get("websocket", options.websocket.port)),
            )
        )
    if options.cluster is not None:
        blocks.append(
            ("cluster", _encode_cluster_config_json(options.cluster, ports.get("cluster", options.cluster.port)))
        )
    tls = options.tls
    return ServerFacts(
        started=started,
        loaded=loaded,
        digest=options.config_digest,
        build=format_build_version(),
        runtime=runtime_version(),
        cores=os.cpu_count() or 1,
        tags=options.tags,
        metadata=options.metadata,
        feature_flags=options.feature_flags,
        not_served=tuple(each.name for each in options.not_served),
        http_host=options.monitor.host or options.host,
        http_port=options.monitor.port,
        http_base_path=options.monitor.base_path,
        https_port=options.monitor.tls_port,
        tls_required=tls is not None and not options.allow_non_tls,
        tls_verify=tls is not None and tls.verify,
        tls_timeout=2 * SECOND if tls is None else tls.timeout,
        certificate_ends=_read_cert_expiry(tls),
        max_connect_line=options.limits.max_connect_line,
        max_pending=options.limits.max_pending,
        max_subscriptions=options.limits.max_subscriptions,
        write_deadline=options.limits.write_deadline,
        max_memory=capacity.max_memory(options.js),
        max_storage=capacity.max_storage(options.js),
        store_dir=str(find_jetstream_dir(options.store_dir)),
        compress_ok=options.js.by_block and not (options.leafnodes is not None and options.leafnodes.remotes),
        blocks=tuple(blocks),
    )


def _encode_leafnode_config_json(config: LeafConfig, port: int) -> str:
    members = Members()
    if config.port:
        members.text("host", config.host)
        members.number("port", port)
        tls_timeout = (2 * SECOND if config.tls is None else config.tls.timeout) // SECOND
        members.number("auth_timeout", config.auth_timeout // SECOND if config.tls is None else tls_timeout + 1)
        members.number("tls_timeout", tls_timeout)
        members.add_bool_if_true("tls_required", value=config.tls is not None)
        members.add_bool_if_true("tls_verify", value=config.tls is not None and config.tls.verify)
        _add_cert_expiry(members, config.tls)
    remotes: list[str] = []
    for remote in config.remotes:
        shown = Members()
        shown.text("local_account", remote.account or "$G")
        shown.add_raw_json("urls", encode_string_array([_strip_scheme_and_user(url) for url in remote.urls]))
        remotes.append(shown.to_json())
    members.add_raw_json_if_set("remotes", json_array(remotes) if remotes else "")
    return members.to_json()


def _strip_scheme_and_user(url: str) -> str:
    return url.rpartition("://")[2].rpartition("@")[2]


def _encode_websocket_config_json(config: WebSocketConfig, port: int) -> str:
    members = Members()
    members.text("host", config.host)
    members.number("port", port)
    members.add_string_if_set("advertise", config.advertise)
    if config.handshake_timeout != WebSocketConfig().handshake_timeout:
        members.number("handshake_timeout", config.handshake_timeout)
    members.add_bool_if_true("no_tls", value=config.tls is None)
    members.add_bool_if_true("same_origin", value=config.same_origin)
    members.add_strings_if_set("allowed_origins", list(config.allowed_origins))
    members.add_bool_if_true("compression", value=config.compression)
    _add_cert_expiry(members, config.tls)
    return members.to_json()


def _add_cert_expiry(members: Members, tls: TlsConfig | None) -> None:
    if tls is not None and tls.pairs():
        members.add_timestamp("tls_cert_not_after", _read_cert_expiry(tls))


def _read_cert_expiry(tls: TlsConfig | None) -> Nanos:
    """Return the expiry time of the first certificate, or 0 if the certificate is missing or unreadable.

    This function ignores an unreadable certificate, because creating the TLS context reports the same error.
    """
    if tls is None or not tls.pairs():
        return 0
    try:
        return certificates.certificate_expiry(Path(tls.pairs()[0][0]).read_bytes())
    except OSError, ValueError:
        return 0


def _encode_cluster_config_json(config: ClusterConfig, port: int) -> str:
    members = Members()
    members.add_string_if_set("name", config.name)
    members.text("addr", config.host)
    members.number("cluster_port", port)
    members.number("auth_timeout", config.auth_timeout // SECOND)
    members.add_strings_if_set("urls", [_strip_scheme_and_user(url) for url in config.routes])
    members.number("tls_timeout", (2 * SECOND if config.tls is None else config.tls.timeout) // SECOND)
    members.add_int_if_nonzero("pool_size", config.pool_size)
    return members.to_json()
