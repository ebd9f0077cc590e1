"""Monitoring shows a leaf node connection in the same way on refjs and nats-server, as hub and as leaf."""

import asyncio
import json
import re
import urllib.request
from typing import Any

import pytest

from tests.support.leafnode_sides import SECONDS, Kind, RealSide, RefjsSide, Side, answer, connected
from tests.support.waiting import until

HUB = 'server_name: hub\nhttp: "127.0.0.1:-1"\nleafnodes: {listen: "127.0.0.1:-1", compression: off}'
LEAF = 'server_name: leaf\nhttp: "127.0.0.1:-1"\nleafnodes: {remotes: [{url: "nats-leaf://127.0.0.1:PORT"}]}'
CHANCE = frozenset(("id", "port", "rtt", "subscriptions", "subscriptions_list"))
FIGURES = ("conns", "leafnodes", "total_conns", "sent", "received")
MONITOR = re.compile(r"Starting http monitor on 127\.0\.0\.1:(\d+)")


def page(side: Side, name: str) -> dict[str, Any]:
    """Return a monitoring page."""
    found = MONITOR.search(side.log)
    assert found is not None, side.log
    with urllib.request.urlopen(f"http://127.0.0.1:{found[1]}/{name}", timeout=SECONDS) as response:
        read: dict[str, Any] = json.load(response)
    return read


def has_remote_interest(side: Side, subject: str) -> bool:
    """Return whether the other end of the leaf node connection has announced a subscription to ``subject``."""
    return any(subject in link.get("subscriptions_list", ()) for link in page(side, "leafz?subs=1")["leafs"])


async def talk(hub: Side, leaf: Side) -> None:
    """Send exactly one request in each direction. A request that had to be repeated would change the counters."""
    async with connected(hub) as above, connected(leaf) as below:
        await answer(above, "svc.hub", b"yes")
        await answer(below, "svc.leaf", b"yes")
        until(lambda: has_remote_interest(leaf, "svc.hub") and has_remote_interest(hub, "svc.leaf"), seconds=SECONDS)
        await below.request("svc.hub", b"x", timeout=SECONDS, headers={"Asked": "yes"})
        await above.request("svc.leaf", b"x", timeout=SECONDS, headers={"Asked": "yes"})


def looked_at(kind: Kind) -> list[object]:
    """Return what the pages of a hub and a leaf of ``kind`` show after some traffic."""
    seen: list[object] = []
    with kind(HUB) as hub, kind(LEAF.replace("PORT", str(hub.leaf_port))) as leaf:
        assert leaf.logs("JetStream using domains"), leaf.log
        asyncio.run(asyncio.wait_for(talk(hub, leaf), SECONDS))
        for side in (hub, leaf):
            links = page(side, "leafz?subs=1")
            seen.append(links["leafnodes"])
            for link in links["leafs"]:
                seen.append({key: value for key, value in link.items() if key not in CHANCE})
                seen.append(sorted(link))
            shown = page(side, "varz")
            seen.append([shown["leafnodes"], sorted(shown["leaf"])])
            seen.append([each["kind"] for each in page(side, "connz?state=all")["connections"]])
            account = page(side, "accountz?acc=$G")["account_detail"]
            seen.append([account["leafnode_connections"], account["client_connections"]])
            seen += [[each[key] for key in FIGURES] for each in page(side, "accstatz")["account_statz"]]
    return seen


@pytest.mark.peer
@pytest.mark.req("EVT-MON-013", "EVT-MON-008")
def test_monitoring_pages_show_leaf_links_like_nats_server() -> None:
    """``/leafz`` has the same names, counters and keys, and other pages have the same link counts."""
    assert looked_at(RefjsSide) == looked_at(RealSide)
