"""The ``/varz`` page of server configuration and statistics, and its short form ``statsz_json`` (EVT-MON-002)."""

from __future__ import annotations

from typing import Final

from refjs.account.claims.jwt import payload_of
from refjs.account.closed_counts import Tally
from refjs.broker.monitoring.page_source import (
    PageSource,
    add_tallies,
    format_ratio,
    format_seconds,
    format_time_span,
    total,
)
from refjs.broker.monitoring.raft import meta_group_json
from refjs.broker.monitoring.server_info import feature_flags
from refjs.engine.cluster_state import RouteView
from refjs.engine.process_info import ServerFacts
from refjs.types.config import StorageKind
from refjs.types.json_members import Members, array
from refjs.types.json_text import quote

_PROTOCOL: Final = 1
_TENTHS: Final = 10
_PEERS: Final = '{"clients":%d,"routes":0,"gateways":0,"leafs":0}'


def varz(source: PageSource) -> str:
    """Return the ``/varz`` page."""
    options, facts = source.engine.options, source.process.facts()
    members = Members()
    members.text("server_id", source.server_id)
    members.text("server_name", options.server_name)
    members.text("version", options.profile.release)
    members.number("proto", _PROTOCOL)
    members.text("git_commit", facts.build)
    members.text("go", facts.runtime)
    members.text("host", options.host)
    members.number("port", options.port)
    members.optional_flag("auth_required", value=source.clients.logins.authenticator.required)
    members.optional_flag("tls_required", value=facts.tls_required)
    members.optional_flag("tls_verify", value=facts.tls_verify)
    said = source.clients.announcement
    members.optional_texts("connect_urls", list(said.connect_urls))
    members.optional_texts("ws_connect_urls", list(said.ws_connect_urls))
    members.number("max_connections", options.max_connections)
    members.optional_number("max_subscriptions", facts.max_subscriptions)
    members.number("ping_interval", options.ping_interval)
    members.number("ping_max", options.ping_max)
    members.text("http_host", facts.http_host)
    members.number("http_port", facts.http_port)
    members.text("http_base_path", facts.http_base_path)
    members.number("https_port", facts.https_port)
    members.raw("auth_timeout", format_seconds(options.security.timeout))
    members.number("max_control_line", options.max_control_line)
    if options.profile.shows_connect_line:
        members.number("max_connect_line", facts.max_connect_line or options.max_control_line)
    members.number("max_payload", options.max_payload)
    members.number("max_pending", facts.max_pending)
    for name in ("cluster", "gateway", "leaf", "mqtt", "websocket"):
        members.raw(name, facts.varz_block(name))
    members.raw("jetstream", jetstream_varz_json(source, facts.store_dir))
    members.raw("tls_timeout", format_seconds(facts.tls_timeout))
    members.number("write_deadline", facts.write_deadline)
    members.time("start", facts.started)
    members.time("now", source.engine.now)
    members.text("uptime", format_time_span(source.engine.now - facts.started))
    _add_statistics(members, source)
    _add_configuration(members, source, facts)
    return members.to_json()


def _add_statistics(members: Members, source: PageSource) -> None:
    """Add the process's resource usage and the connection statistics to ``members``."""
    process, facts = source.process.figures(), source.process.facts()
    sums = _client_traffic(source)
    everybody = _total_traffic(source, sums)
    routes = source.process.routes()
    members.number("mem", process.memory)
    members.number("cores", facts.cores)
    members.number("gomaxprocs", 1)
    members.raw("cpu", format_ratio(process.cpu, _TENTHS))
    members.number("connections", len(source.connections()))
    members.number("total_connections", sums.connections)
    members.number("routes", len(routes))
    members.number("remotes", len({route.server_id for route in routes}))
    members.number("leafnodes", len(source.leaf_links()))
    for prefix in ("in", "out"):
        for whose, tally in (("", everybody), ("_client", sums)):
            msgs, size = (tally.in_msgs, tally.in_bytes) if prefix == "in" else (tally.out_msgs, tally.out_bytes)
            members.number(f"{prefix}{whose}_msgs", msgs)
            members.number(f"{prefix}{whose}_bytes", size)
    members.number("slow_consumers", sums.slow_consumers)
    members.number("stale_connections", sums.stale)
    members.number("stalled_clients", process.stalled)
    members.number("subscriptions", sum([len(account) for account in source.accounts()]))
    requests = [f"{quote(path)}:{process.requests[path]}" for path in sorted(process.requests)]
    members.raw("http_req_stats", "{" + ",".join(requests) + "}")


def _add_configuration(members: Members, source: PageSource, facts: ServerFacts) -> None:
    sums = _client_traffic(source)
    members.time("config_load_time", facts.loaded)
    members.text("config_digest", facts.digest)
    members.optional_texts("tags", list(facts.tags))
    members.optional_map("metadata", dict(facts.metadata))
    members.raw("feature_flags", feature_flags(facts))
    trust = source.engine.options.security.trust
    operators = trust.operators if trust is not None else ()
    members.optional_texts("trusted_operators_jwt", list(operators))
    members.optional_raw(
        "trusted_operators_claim", array([payload_of(each) for each in operators]) if operators else ""
    )
    if source.engine.profile.shows_connect_line:
        members.optional_texts("allowed_algorithms", list(source.engine.options.security.allowed_algorithms))
        members.optional_texts("key_algorithms", ["ed25519"])
    members.text("system_account", source.engine.accounts.system.name)
    members.raw("slow_consumer_stats", _PEERS % sums.slow_consumers)
    members.raw("stale_connection_stats", _PEERS % sums.stale)
    members.raw("disk_io_wait_stats", '{"waiters":0,"waits":0,"wait_time":0,"max_wait_time":0}')
    members.optional_texts("not_served", list(facts.not_served))
    if facts.certificate_ends:
        members.time("tls_cert_not_after", facts.certificate_ends)


def _client_traffic(source: PageSource) -> Tally:
    return total(source.clients.closed.tally, source.connections())


def _total_traffic(source: PageSource, clients: Tally) -> Tally:
    """Return the sum of the traffic of ``clients``, leaf node connections and routes."""
    everybody = add_tallies(
        clients, total(source.clients.closed.leaf_tally, [link.connection for link in source.leaf_links()])
    )
    for routed in source.engine.router.route_traffic.values():
        everybody = add_tallies(everybody, routed)
    return everybody


# -- JetStream -------------------------------------------------------------------------------------------------------


def jetstream_varz_json(source: PageSource, store_dir: str) -> str:
    """Return JetStream's configuration, statistics and limits, or an empty object if JetStream is disabled."""
    if source.jetstream is None:
        return "{}"
    members = Members()
    members.raw("config", jetstream_config_json(source, store_dir))
    stats = Members()
    add_jetstream_stats(stats, source)
    members.raw("stats", stats.to_json())
    members.optional_raw("meta", meta_group_json(source, brief=not store_dir))
    members.optional_raw("limits", jetstream_limits_json(source))
    return members.to_json()


def jetstream_config_json(source: PageSource, store_dir: str) -> str:
    """Return the JetStream configuration as JSON, omitting ``store_dir`` if it is empty."""
    options, facts = source.engine.options, source.process.facts()
    members = Members()
    enabled = source.jetstream is not None
    members.number("max_memory", facts.max_memory if enabled else 0)
    members.number("max_storage", facts.max_storage if enabled else 0)
    if enabled:
        members.optional_text("store_dir", store_dir)
        members.optional_number("sync_interval", options.sync_interval)
        members.optional_text("domain", options.domain)
        members.optional_flag("compress_ok", value=facts.compress_ok and source.engine.cluster_view.is_standalone)
        members.optional_flag("strict", value=options.profile.strict_json)
    return members.to_json()


def jetstream_limits_json(source: PageSource) -> str:
    """Return the JetStream limits that apply to all accounts."""
    members = Members()
    members.optional_number("default_max_consumers", source.engine.profile.default_max_consumers)
    return members.to_json()


def add_jetstream_stats(members: Members, source: PageSource) -> None:
    """Add the total JetStream usage of all accounts to ``members``."""
    used, reserved = dict.fromkeys(StorageKind, 0), dict.fromkeys(StorageKind, 0)
    asked = failed = num_accounts = 0
    if source.jetstream is not None:
        for streams in source.jetstream.streams.values():
            num_accounts += 1
            asked += streams.api_total
            failed += streams.api_errors
            for host in streams.hosts.values():
                stream = host.replica.stream
                used[stream.store.storage] += stream.store.bytes
                reserved[stream.store.storage] += max(stream.config.max_bytes, 0)
    add_storage_usage(members, used, reserved)
    members.number("accounts", num_accounts)
    members.number("ha_assets", _count_ha_assets(source))
    level = source.engine.profile.api_level if source.jetstream is not None else 0
    members.raw("api", f'{{"level":{level},"total":{asked},"errors":{failed}}}')


def _count_ha_assets(source: PageSource) -> int:
    if source.jetstream is None or source.engine.cluster_view.is_standalone:
        return 0
    from refjs.broker.monitoring.assets import ha_assets  # noqa: PLC0415 - imports the stream modules

    return ha_assets(source)


def add_storage_usage(members: Members, used: dict[StorageKind, int], reserved: dict[StorageKind, int]) -> None:
    """Add the used and reserved memory and storage to ``members``, in bytes."""
    members.number("memory", used[StorageKind.MEMORY])
    members.number("storage", used[StorageKind.FILE])
    members.number("reserved_memory", reserved[StorageKind.MEMORY])
    members.number("reserved_storage", reserved[StorageKind.FILE])


# -- statsz ----------------------------------------------------------------------------------------------------------


def statsz_json(source: PageSource) -> str:
    """Return the statistics that a server publishes periodically in its STATSZ event (EVT-SYS-005)."""
    process, facts = source.process.figures(), source.process.facts()
    sums = _client_traffic(source)
    members = Members()
    members.time("start", facts.started)
    members.number("mem", process.memory)
    members.number("cores", facts.cores)
    members.raw("cpu", format_ratio(process.cpu, _TENTHS))
    members.number("connections", len(source.connections()))
    members.number("total_connections", sums.connections)
    system = source.engine.accounts.system  # always active, because the server itself uses it
    active = [each for each in source.accounts() if each.connections or each.leafnodes or each is system]
    members.number("active_accounts", len(active))
    members.number("subscriptions", sum([len(account) for account in source.accounts()]))
    everybody = _total_traffic(source, sums)
    for name, tally in (("sent", everybody), ("sent_to_clients", sums)):
        members.raw(name, f'{{"msgs":{tally.out_msgs},"bytes":{tally.out_bytes}}}')
    for name, tally in (("received", everybody), ("received_from_clients", sums)):
        members.raw(name, f'{{"msgs":{tally.in_msgs},"bytes":{tally.in_bytes}}}')
    members.number("slow_consumers", sums.slow_consumers)
    routes = source.process.routes()
    members.optional_raw("routes", array([_route_json(route) for route in routes]) if routes else "")
    members.number("active_servers", 1 + len({route.server_id for route in routes}))
    if source.jetstream is not None:
        members.raw("jetstream", jetstream_varz_json(source, ""))
    members.number("gomaxprocs", 1)
    return members.to_json()


def _route_json(route: RouteView) -> str:
    members = Members()
    members.number("rid", route.number)
    members.text("name", route.name)
    members.raw("sent", f'{{"msgs":{route.out_msgs},"bytes":{route.out_bytes}}}')
    members.raw("received", f'{{"msgs":{route.in_msgs},"bytes":{route.in_bytes}}}')
    members.number("pending", route.pending)
    return members.to_json()
