"""The ``/varz`` page of server configuration and statistics, and its short form ``statsz_json`` (EVT-MON-002)."""

from typing import Final

from refjs.core.account.claims.jwt import jwt_payload_json
from refjs.core.account.closed_counts import Tally
from refjs.core.broker.monitoring.page_source import (
    PageSource,
    format_ratio,
    format_seconds,
    format_time_span,
    sum_traffic,
    sum_traffic_counts,
)
from refjs.core.broker.monitoring.raft import meta_group_json
from refjs.core.broker.monitoring.server_info import feature_flags
from refjs.core.engine.cluster_state import RouteView
from refjs.core.engine.process_info import ServerFacts
from refjs.core.types.config import StorageKind
from refjs.core.types.json_members import Members, json_array
from refjs.core.types.json_text import quote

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
    members.add_bool_if_true("auth_required", value=source.clients.logins.authenticator.required)
    members.add_bool_if_true("tls_required", value=facts.tls_required)
    members.add_bool_if_true("tls_verify", value=facts.tls_verify)
    said = source.clients.announcement
    members.add_strings_if_set("connect_urls", list(said.connect_urls))
    members.add_strings_if_set("ws_connect_urls", list(said.ws_connect_urls))
    members.number("max_connections", options.max_connections)
    members.add_int_if_nonzero("max_subscriptions", facts.max_subscriptions)
    members.number("ping_interval", options.ping_interval)
    members.number("ping_max", options.ping_max)
    members.text("http_host", facts.http_host)
    members.number("http_port", facts.http_port)
    members.text("http_base_path", facts.http_base_path)
    members.number("https_port", facts.https_port)
    members.add_raw_json("auth_timeout", format_seconds(options.security.timeout))
    members.number("max_control_line", options.max_control_line)
    if options.profile.shows_connect_line:
        members.number("max_connect_line", facts.max_connect_line or options.max_control_line)
    members.number("max_payload", options.max_payload)
    members.number("max_pending", facts.max_pending)
    for name in ("cluster", "gateway", "leaf", "mqtt", "websocket"):
        members.add_raw_json(name, facts.varz_block(name))
    members.add_raw_json("jetstream", jetstream_varz_json(source, facts.store_dir))
    members.add_raw_json("tls_timeout", format_seconds(facts.tls_timeout))
    members.number("write_deadline", facts.write_deadline)
    members.add_timestamp("start", facts.started)
    members.add_timestamp("now", source.engine.now)
    members.text("uptime", format_time_span(source.engine.now - facts.started))
    _add_process_and_client_stats(members, source)
    _add_configuration(members, source, facts)
    return members.to_json()


def _add_process_and_client_stats(members: Members, source: PageSource) -> None:
    """Add the process's resource usage and the connection statistics to ``members``."""
    process, facts = source.process.figures(), source.process.facts()
    sums = _client_traffic(source)
    everybody = _total_traffic(source, sums)
    routes = source.process.routes()
    members.number("mem", process.memory)
    members.number("cores", facts.cores)
    members.number("gomaxprocs", 1)
    members.add_raw_json("cpu", format_ratio(process.cpu, _TENTHS))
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
    members.number("stalled_clients", source.engine.flow.stalls)
    members.number("subscriptions", sum([len(account) for account in source.accounts()]))
    requests = [f"{quote(path)}:{process.requests[path]}" for path in sorted(process.requests)]
    members.add_raw_json("http_req_stats", "{" + ",".join(requests) + "}")


def _add_configuration(members: Members, source: PageSource, facts: ServerFacts) -> None:
    sums = _client_traffic(source)
    members.add_timestamp("config_load_time", facts.loaded)
    members.text("config_digest", facts.digest)
    members.add_strings_if_set("tags", list(facts.tags))
    members.add_map_if_set("metadata", dict(facts.metadata))
    members.add_raw_json("feature_flags", feature_flags(facts))
    trust = source.engine.options.security.trust
    operators = trust.operators if trust is not None else ()
    members.add_strings_if_set("trusted_operators_jwt", list(operators))
    members.add_raw_json_if_set(
        "trusted_operators_claim", json_array([jwt_payload_json(each) for each in operators]) if operators else ""
    )
    if source.engine.profile.shows_connect_line:
        members.add_strings_if_set("allowed_algorithms", list(source.engine.options.security.allowed_algorithms))
        members.add_strings_if_set("key_algorithms", ["ed25519"])
    members.text("system_account", source.engine.accounts.system.name)
    members.add_raw_json("slow_consumer_stats", _PEERS % sums.slow_consumers)
    members.add_raw_json("stale_connection_stats", _PEERS % sums.stale)
    members.add_raw_json("disk_io_wait_stats", '{"waiters":0,"waits":0,"wait_time":0,"max_wait_time":0}')
    members.add_strings_if_set("not_served", list(facts.not_served))
    if facts.certificate_ends:
        members.add_timestamp("tls_cert_not_after", facts.certificate_ends)


def _client_traffic(source: PageSource) -> Tally:
    return sum_traffic(source.clients.closed.tally, source.connections())


def _total_traffic(source: PageSource, clients: Tally) -> Tally:
    """Return the sum of the traffic of ``clients``, leaf node connections and routes."""
    everybody = sum_traffic_counts(
        clients, sum_traffic(source.clients.closed.leaf_tally, [link.connection for link in source.leaf_links()])
    )
    for routed in source.engine.router.route_traffic.values():
        everybody = sum_traffic_counts(everybody, routed)
    return everybody


# -- JetStream -------------------------------------------------------------------------------------------------------


def jetstream_varz_json(source: PageSource, store_dir: str) -> str:
    """Return JetStream's configuration, statistics and limits, or an empty object if JetStream is disabled."""
    if source.jetstream is None:
        return "{}"
    members = Members()
    members.add_raw_json("config", jetstream_config_json(source, store_dir))
    stats = Members()
    add_jetstream_stats(stats, source)
    members.add_raw_json("stats", stats.to_json())
    members.add_raw_json_if_set("meta", meta_group_json(source, brief=not store_dir))
    members.add_raw_json_if_set("limits", jetstream_limits_json(source))
    return members.to_json()


def jetstream_config_json(source: PageSource, store_dir: str) -> str:
    """Return the JetStream configuration as JSON, omitting ``store_dir`` if it is empty."""
    options, facts = source.engine.options, source.process.facts()
    members = Members()
    enabled = source.jetstream is not None
    members.number("max_memory", facts.max_memory if enabled else 0)
    members.number("max_storage", facts.max_storage if enabled else 0)
    if enabled:
        members.add_string_if_set("store_dir", store_dir)
        members.add_int_if_nonzero("sync_interval", options.sync_interval)
        members.add_bool_if_true("sync_always", value=options.sync_always)
        members.add_string_if_set("domain", options.domain)
        members.add_bool_if_true("compress_ok", value=facts.compress_ok and source.engine.cluster_view.is_standalone)
        members.add_bool_if_true("strict", value=options.profile.strict_json)
    return members.to_json()


def jetstream_limits_json(source: PageSource) -> str:
    """Return the JetStream limits that apply to all accounts."""
    members = Members()
    members.add_int_if_nonzero("default_max_consumers", source.engine.profile.default_max_consumers)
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
    members.add_raw_json("api", f'{{"level":{level},"total":{asked},"errors":{failed}}}')


def _count_ha_assets(source: PageSource) -> int:
    if source.jetstream is None or source.engine.cluster_view.is_standalone:
        return 0
    from refjs.core.broker.monitoring.assets import ha_assets  # noqa: PLC0415 - imports the stream modules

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
    members.add_timestamp("start", facts.started)
    members.number("mem", process.memory)
    members.number("cores", facts.cores)
    members.add_raw_json("cpu", format_ratio(process.cpu, _TENTHS))
    members.number("connections", len(source.connections()))
    members.number("total_connections", sums.connections)
    system = source.engine.accounts.system  # always active, because the server itself uses it
    active = [each for each in source.accounts() if each.connections or each.leafnodes or each is system]
    members.number("active_accounts", len(active))
    members.number("subscriptions", sum([len(account) for account in source.accounts()]))
    everybody = _total_traffic(source, sums)
    for name, tally in (("sent", everybody), ("sent_to_clients", sums)):
        members.add_raw_json(name, f'{{"msgs":{tally.out_msgs},"bytes":{tally.out_bytes}}}')
    for name, tally in (("received", everybody), ("received_from_clients", sums)):
        members.add_raw_json(name, f'{{"msgs":{tally.in_msgs},"bytes":{tally.in_bytes}}}')
    members.number("slow_consumers", sums.slow_consumers)
    routes = source.process.routes()
    members.add_raw_json_if_set("routes", json_array([_route_json(route) for route in routes]) if routes else "")
    members.number("active_servers", 1 + len({route.server_id for route in routes}))
    if source.jetstream is not None:
        members.add_raw_json("jetstream", jetstream_varz_json(source, ""))
    members.number("gomaxprocs", 1)
    return members.to_json()


def _route_json(route: RouteView) -> str:
    members = Members()
    members.number("rid", route.number)
    members.text("name", route.name)
    members.add_raw_json("sent", f'{{"msgs":{route.out_msgs},"bytes":{route.out_bytes}}}')
    members.add_raw_json("received", f'{{"msgs":{route.in_msgs},"bytes":{route.in_bytes}}}')
    members.number("pending", route.pending)
    return members.to_json()
