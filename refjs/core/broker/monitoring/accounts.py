"""The ``/accountz`` and ``/accstatz`` pages, which show account details and traffic statistics (EVT-MON-008)."""

from typing import Final

from refjs.core.account.account import Account
from refjs.core.account.closed_counts import Tally
from refjs.core.account.config import (
    AccountConfig,
    MapTarget,
    ResponseType,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
)
from refjs.core.broker.monitoring.page_options import BadOptionError
from refjs.core.broker.monitoring.page_source import PageSource, sum_traffic, sum_traffic_counts
from refjs.core.broker.monitoring.subsz import add_sublist_stats
from refjs.core.types.json_members import Members, json_array
from refjs.core.types.json_text import encode_string_array, quote

_RESPONSES: Final = {
    ResponseType.SINGLETON: "Singleton",
    ResponseType.STREAM: "Streamed",
    ResponseType.CHUNKED: "Chunked",
}


def accountz(source: PageSource, name: str) -> str:
    """Return the ``/accountz`` page, which lists all accounts or shows the details of the account ``name``.

    Raise ``BadOptionError`` if the named account does not exist.
    """
    members = source.head()
    members.text("system_account", source.engine.accounts.system.name)
    if name:
        members.add_raw_json("account_detail", account_detail(source, name))
    else:
        members.add_raw_json("accounts", encode_string_array([account.name for account in source.accounts()]))
    return members.to_json()


def account_detail(source: PageSource, name: str) -> str:
    """Return the details of an account. Raise ``BadOptionError`` if the account does not exist."""
    account = source.engine.accounts.get(name)
    if account is None:
        raise BadOptionError(f"Account {name} does not exist")
    config = account.config
    members = Members()
    members.text("account_name", name)
    members.add_timestamp("update_time", source.process.facts().loaded)
    members.add_bool_if_true("is_system", value=account is source.engine.accounts.system)
    members.add_bool("expired", value=False)
    members.add_bool("complete", value=True)
    members.add_bool("jetstream_enabled", value=source.jetstream is not None and config.jetstream is not None)
    members.number("leafnode_connections", len(source.leaf_links(account)))
    members.number("client_connections", len(account.connections))
    members.number("subscriptions", len(account))
    members.add_raw_json_if_set("mappings", _mappings_json(config))
    members.add_raw_json_if_set("exports", _exports_json(config))
    members.add_raw_json_if_set("imports", _imports_json(config))
    members.add_string_if_set("jwt", config.token)
    members.add_string_if_set("issuer_key", config.issuer)
    members.text("name_tag", account.tag)
    members.add_strings_if_set("tags", list(config.tags))
    matching = Members()
    add_sublist_stats(matching, [account])
    members.add_raw_json("sublist_stats", matching.to_json())
    return members.to_json()


# -- mappings, exports and imports -----------------------------------------------------------------------------------


def _mappings_json(config: AccountConfig) -> str:
    members = [f"{quote(m.source)}:{_mapping_destinations_json(m.targets)}" for m in config.mappings]
    return "{" + ",".join(sorted(members)) + "}" if members else ""


def _mapping_destinations_json(targets: tuple[MapTarget, ...]) -> str:
    """Return the destinations of a subject mapping as JSON.

    The weight shown for a destination includes the weights of all earlier destinations for the same cluster.
    """
    shown: list[str] = []
    sums: dict[str, int] = {}
    for target in targets:
        sums[target.cluster] = sums.get(target.cluster, 0) + target.weight
        members = Members()
        members.text("subject", target.subject)
        members.number("weight", sums[target.cluster])
        members.add_string_if_set("cluster", target.cluster)
        shown.append(members.to_json())
    return json_array(shown)


def _exports_json(config: AccountConfig) -> str:
    shown = [_service_export_json(e) for e in config.service_exports] + [
        _stream_export_json(e) for e in config.stream_exports
    ]
    return json_array(shown) if shown else ""


def _service_export_json(export: ServiceExport) -> str:
    members = _build_common_export_fields(export.subject, "service")
    members.add_strings_if_set("approved_accounts", list(export.accounts or ()))
    members.text("response_type", _RESPONSES[export.response])
    return members.to_json()


def _stream_export_json(export: StreamExport) -> str:
    members = _build_common_export_fields(export.subject, "stream")
    members.add_strings_if_set("approved_accounts", list(export.accounts or ()))
    return members.to_json()


def _build_common_export_fields(subject: str, kind: str) -> Members:
    members = Members()
    members.text("subject", subject)
    members.text("type", kind)
    return members


def _imports_json(config: AccountConfig) -> str:
    shown = [_stream_import_json(i) for i in config.stream_imports] + [
        _service_import_json(i) for i in config.service_imports
    ]
    return json_array(shown) if shown else ""


def _stream_import_json(imported: StreamImport) -> str:
    local = imported.to or (f"{imported.prefix}.{imported.subject}" if imported.prefix else imported.subject)
    return _import_json(imported.subject, imported.account, "", local, "stream", share=False)


def _service_import_json(imported: ServiceImport) -> str:
    local = imported.to or imported.subject
    return _import_json(imported.subject, imported.account, local, local, "service", share=imported.share)


def _import_json(subject: str, account: str, to: str, local: str, kind: str, *, share: bool) -> str:
    members = Members()
    members.text("subject", subject)
    members.text("account", account)
    members.add_string_if_set("to", to)
    members.text("local_subject", local)
    members.text("type", kind)
    members.add_bool("invalid", value=False)
    members.add_bool("share", value=share)
    members.add_bool("tracking", value=False)
    return members.to_json()


# -- statistics ------------------------------------------------------------------------------------------------------


def accstatz(source: PageSource, names: list[str], *, unused: bool) -> str:
    """Return the statistics of the accounts in ``names``, or of all accounts if ``names`` is empty.

    Accounts without connections are omitted unless ``unused`` is true.
    """
    chosen = [
        a
        for a in source.accounts()
        if (not names or a.name in names) and (unused or a.connections or source.leaf_links(a))
    ]
    members = source.head()
    members.add_raw_json(
        "account_statz", json_array([add_account_stats(source, account).to_json() for account in chosen])
    )
    return members.to_json()


def add_account_stats(source: PageSource, account: Account, members: Members | None = None) -> Members:
    """Append an account's connection and traffic statistics to ``members``, and return the result."""
    members = Members() if members is None else members
    leaves = [link.connection for link in source.leaf_links(account)]
    clients = sum_traffic(account.tally, source.connections_of(account))
    leafnodes = sum_traffic(account.leaf_tally, leaves)
    routes = source.engine.router.route_traffic.get(account.name) or Tally()
    everybody = sum_traffic_counts(sum_traffic_counts(clients, leafnodes), routes)
    members.text("acc", account.name)
    members.text("name", account.tag)
    members.number("conns", len(account.connections))
    members.number("leafnodes", len(leaves))
    members.number("total_conns", len(account.connections) + len(leaves))
    members.number("num_subscriptions", len(account))
    kinds = (everybody, routes, leafnodes)
    members.add_raw_json(
        "sent", _traffic_by_kind_json([_traffic_json(each.out_msgs, each.out_bytes) for each in kinds])
    )
    members.add_raw_json(
        "received", _traffic_by_kind_json([_traffic_json(each.in_msgs, each.in_bytes) for each in kinds])
    )
    members.number("slow_consumers", clients.slow_consumers + leafnodes.slow_consumers)
    return members


def _traffic_json(msgs: int, size: int) -> str:
    return f'{{"msgs":{msgs},"bytes":{size}}}'


def _traffic_by_kind_json(traffic: list[str]) -> str:
    """Return the total traffic as JSON, with a breakdown for gateways, routes and leaf nodes."""
    everybody, routes, leafnodes = traffic
    return f'{everybody[:-1]},"gateways":{_traffic_json(0, 0)},"routes":{routes},"leafs":{leafnodes}}}'
