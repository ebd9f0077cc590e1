"""Leaf node statistics: the messages that crossed a link, their accounts, and closed connections."""

import json
import re
from typing import Final

import pytest

from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.following import FollowingServer
from tests.differential.monitoring import Client, Json, comparable, fetch, wait_for

pytestmark = pytest.mark.peer

HUB: Final = 'server_name: HUB\nhttp: "127.0.0.1:-1"\nleafnodes { listen: "127.0.0.1:-1" }\n'
LEAF: Final = 'server_name: LEAF\nhttp: "127.0.0.1:-1"\nleafnodes { remotes: [{ url: "nats-leaf://127.0.0.1:%s" }] }\n'
PAGES: Final = ("/connz?sort=bytes_to", "/accstatz", "/leafz")
BY_MAKE: Final = frozenset(("subscriptions", "compression", "authorized_user"))
"""Fields that depend on a server's internal subscriptions, or on compression, which refjs does not support."""


def told(hub: ServerProcess, leaf: ServerProcess) -> list[Json]:
    """Return the pages of both servers after traffic in both directions, and the hub's after the leaf has left."""
    wait_for(hub, "/leafz", "leafnodes", 1)
    below, above = Client(leaf, b"below"), Client(hub, b"above")
    below.say(b"SUB down 1\r\n")
    above.say(b"SUB up 1\r\n")
    wait_for_interest(leaf, hub)
    for _ in range(3):
        above.put("down", "12345")
    for _ in range(2):
        below.put("up", "12")
    wait_for(hub, "/varz", "in_msgs", 5)
    wait_for(leaf, "/varz", "in_msgs", 5)
    pages = [json.loads(fetch(server, page).body) for server in (hub, leaf) for page in PAGES]
    for server in (hub, leaf):
        varz = json.loads(fetch(server, "/varz").body)
        pages.append({name: varz[name] for name in varz if name.startswith(("in_", "out_")) or "conn" in name})
    below.close()
    leaf.stop()
    wait_for(hub, "/connz?state=closed", "total", 1)
    closed = json.loads(fetch(hub, "/connz?state=closed").body)["connections"]
    above.close()
    return [*pages, [(connection["kind"], connection["reason"], connection["out_msgs"]) for connection in closed]]


def wait_for_interest(*servers: ServerProcess) -> None:
    """Wait until each server knows the subscriptions of the other."""
    for server in servers:
        for _ in range(500):
            (leaf,) = json.loads(fetch(server, "/leafz?subs=1").body)["leafs"]
            if {"up", "down"} & set(leaf.get("subscriptions_list", [])):
                break


def without(value: Json, names: frozenset[str]) -> Json:
    """Return ``value`` without the fields in ``names``."""
    if isinstance(value, dict):
        return {name: without(member, names) for name, member in value.items() if name not in names}
    return [without(item, names) for item in value] if isinstance(value, list) else value


@pytest.mark.req("EVT-MON-013", "EVT-MON-012", "EVT-MON-003", "EVT-MON-010")
def test_leaf_node_statistics_match_nats_server() -> None:
    """The hub and the leaf report their connection, its traffic and its closure."""
    seen: list[Json] = []
    for kind in (RealServer, FollowingServer):
        with kind(config=HUB, jetstream=False) as hub:
            port = re.findall(r"leafnode connections on \S*:(\d+)", hub.log)[0]
            with kind(config=LEAF % port, jetstream=False) as leaf:
                seen.append(without(comparable(list(told(hub, leaf))), BY_MAKE))
    assert seen[1] == seen[0]
