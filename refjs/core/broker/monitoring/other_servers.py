"""The monitoring pages for routes, gateways, leaf nodes and internal queues.

The ``/gatewayz`` page is always empty because refjs has no gateways. The ``/ipqueuesz`` page is always empty because
refjs runs on a single thread and needs no queues between threads. The empty pages have the same format as on a
nats-server that has nothing to report.
"""

from typing import Final, final

from refjs.core.account.subscription import Subscription
from refjs.core.broker.leafnodes.leafnode_link import LeafLink
from refjs.core.broker.monitoring.page_options import PageOptions
from refjs.core.broker.monitoring.page_source import PageSource, format_time_span
from refjs.core.engine.cluster_state import RouteView
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.json_members import Members, json_array
from refjs.core.types.json_text import encode_string_array
from refjs.core.types.time_text import format_duration

NO_RAFT: Final = "No Raft nodes registered"


@final
@dataclass(slots=True)
class LeafzOptions:
    """The ``/leafz`` options, which filter by account and optionally include subscriptions."""

    subs: bool = False
    account: str = ""


def read_leafz_options(given: PageOptions) -> LeafzOptions:
    """Parse the ``/leafz`` options. Raise ``BadOptionError`` if an option is invalid."""
    return LeafzOptions(given.get_bool("subs"), given.get_string("acc", "account"))


def leafz(source: PageSource, options: LeafzOptions) -> str:
    """Return the ``/leafz`` page, which lists the inbound and outbound leaf node connections (EVT-MON-013)."""
    leaves = [link for link in source.leaf_links() if options.account in ("", link.connection.account.name)]
    members = source.head()
    members.number("leafnodes", len(leaves))
    members.add_raw_json("leafs", json_array([_leaf_json(leaf, subs=options.subs) for leaf in leaves]))
    return members.to_json()


def _leaf_json(link: LeafLink, *, subs: bool) -> str:
    leaf = link.connection
    members = Members()
    members.number("id", leaf.id)
    members.text("name", link.neighbour.name)
    members.add_bool("is_spoke", value=link.neighbour.is_hub)
    members.text("account", leaf.account.name)
    members.text("ip", leaf.host)
    members.number("port", leaf.port)
    members.text("rtt", format_duration(leaf.rtt))
    members.number("in_msgs", leaf.in_msgs)
    members.number("out_msgs", leaf.out_msgs)
    members.number("in_bytes", leaf.in_bytes)
    members.number("out_bytes", leaf.out_bytes)
    members.number("subscriptions", len(leaf.subs))
    if subs and leaf.subs:
        members.add_raw_json(
            "subscriptions_list", encode_string_array([s.subject.decode(errors="replace") for s in leaf.subs.values()])
        )
    members.text("compression", "off")
    return members.to_json()


def routez(source: PageSource, given: PageOptions) -> str:
    """Return the ``/routez`` page of cluster routes (EVT-MON-014). Raise ``BadOptionError`` for an invalid option."""
    shows_subjects = given.get_bool("subs")
    details = given.wants_subscription_details()
    routes = source.process.routes()
    members = Members()
    members.text("server_id", source.server_id)
    members.text("server_name", source.engine.options.server_name)
    members.add_timestamp("now", source.engine.now)
    members.number("num_routes", len(routes))
    members.add_raw_json(
        "routes", json_array([_route_json(source, route, subs=shows_subjects, details=details) for route in routes])
    )
    return members.to_json()


def _route_json(source: PageSource, route: RouteView, *, subs: bool, details: bool) -> str:
    now = source.engine.now
    members = Members()
    members.number("rid", route.number)
    members.text("remote_id", route.server_id)
    members.text("remote_name", route.name)
    members.add_bool("did_solicit", value=route.solicited)
    members.add_bool_if_true("is_configured", value=route.configured)
    members.text("ip", route.host)
    members.number("port", route.port)
    members.add_timestamp("start", route.started)
    members.add_timestamp("last_activity", route.active)
    members.text("rtt", format_duration(route.rtt))
    members.text("uptime", format_time_span(now - route.started))
    members.text("idle", format_time_span(now - route.active))
    members.number("pending_size", route.pending)
    members.number("in_msgs", route.in_msgs)
    members.number("out_msgs", route.out_msgs)
    members.number("in_bytes", route.in_bytes)
    members.number("out_bytes", route.out_bytes)
    theirs = [(one.name, each) for one in source.accounts() for each in one.subscriptions() if each.peer == route.name]
    members.number("subscriptions", len(theirs))
    if details and theirs:
        members.add_raw_json(
            "subscriptions_list_detail",
            json_array([_route_subscription_json(name, each, route) for name, each in theirs]),
        )
    elif subs and theirs:
        members.add_raw_json(
            "subscriptions_list", encode_string_array([each.subject.decode(errors="replace") for _, each in theirs])
        )
    members.text("compression", "off")
    return members.to_json()


def _route_subscription_json(account: str, subscription: Subscription, route: RouteView) -> str:
    subject, queue = subscription.subject.decode(errors="replace"), subscription.queue.decode(errors="replace")
    members = Members()
    members.text("subject", subject)
    members.add_string_if_set("qgroup", queue)
    members.text("sid", f"R {account} {subject} {queue}" if queue else f"R {account} {subject}")
    members.number("msgs", subscription.delivered)
    members.number("cid", route.number)
    return members.to_json()


def gatewayz(source: PageSource, given: PageOptions) -> str:
    """Return the ``/gatewayz`` page, which is always empty. Raise ``BadOptionError`` for an invalid option."""
    for name, in_body in (("subs", ""), ("accs", "accounts")):
        given.get_bool(name, in_body)
    members = source.head()
    members.add_raw_json("outbound_gateways", "{}")
    members.add_raw_json("inbound_gateways", "{}")
    return members.to_json()


def ipqueuesz(_source: PageSource, given: PageOptions) -> str:
    """Return the ``/ipqueuesz`` page, which is always empty. Raise ``BadOptionError`` for an invalid option."""
    given.get_bool("all")
    return "{}"
