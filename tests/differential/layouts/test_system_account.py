"""System events, system requests and monitoring pages, from every server of a layout."""

import contextlib
import json
import re
import time
from collections.abc import Callable, Iterator
from typing import Final

import pytest

from tests.differential.layouts import claims
from tests.differential.layouts.deployment import Deployment, Network
from tests.differential.layouts.pool import Servers
from tests.differential.layouts.service_client import CALLOUT
from tests.differential.monitoring import Json, comparable
from tests.differential.monitoring_pages import PAGES
from tests.differential.system_client import SystemClient
from tests.differential.system_requests import ABOUT_ACCOUNTS, CONFIG, OF_SERVER
from tests.support.waiting import until

pytestmark = pytest.mark.layouts("cluster", "operator", "callout", "leaf")

_TRAFFIC: Final = r"(sent|received|in_|out_).*"
_NOT_COMPARED: Final = re.compile(
    "|".join(
        (
            # These depend on the ports, on the moment, or on the number of requests that the harness has made.
            r".*\.(cluster_port|urls\[\]|rid|active|last_seen|pending|pending_size|http_req_stats\..*)",
            r".*\.(meta|meta_cluster)\.replicas\[\]\.current",
            # These include the harness's own requests and JWTs, and earlier responses, whose sizes vary.
            r'.*({"state":1}|state=(closed|all|ALL)).*\.(in|out)_(bytes|msgs)',
            r"\.\$SYS.*\.(connections\[\]\.out_(bytes|msgs)|subscriptions_list_detail\[\]\.msgs)",
            r".*\.leafs\[\]\.compression",  # docs/lists/differences.md, "Leaf nodes"
            # refjs shows these for a closed connection only with ``auth`` (docs/lists/differences.md,
            # "Monitoring").
            r'.*({"state":1}|state=(closed|ALL)).*\.(issuer_key|name_tag)',
            # These include the servers' own messages, subscriptions and logs (docs/lists/differences.md,
            # "Monitoring").
            rf".*(VARZ.*\.data|statsz|varz.*\[\]|routes\[\]|leafs\[\])\.(subscriptions.*|{_TRAFFIC})",
            rf".*(account_statz\.(SYS|{claims.public('SYS')}|CALLOUT)|PING\.STATZ \[\].*)\.{_TRAFFIC}",
            r".*\.(wal|snapshot)\..*|.*\.(committed|applied|pindex|term|pterm|voted_for|last_replicated_index)",
        )
    )
)
_NAMES: Final = ("remote_name", "name", "account")
"""The fields by which the lists of routes and leaf nodes are sorted, which are in no particular order."""


def differences(real: Json, ours: Json, path: str = "") -> Iterator[str]:
    """Yield one line for each field in which two JSON values differ."""
    if _NOT_COMPARED.fullmatch(path):
        return
    if isinstance(real, list) and isinstance(ours, list):
        real, ours = _ordered(real, path), _ordered(ours, path)
    if isinstance(real, dict) and isinstance(ours, dict):
        if real.get("name") == CALLOUT:  # The connection of the harness's own service.
            return
        if real.get("kind") == "Leafnode":  # These include the other server's own services and their responses.
            own = ("subscriptions", "in_bytes") if path.startswith(".$SYS") else ("subscriptions",)
            ours = {**ours, **{name: value for name, value in real.items() if name.startswith(own)}}
        for name in {**real, **ours}:
            yield from differences(real.get(name, "absent"), ours.get(name, "absent"), f"{path}.{name}")
    elif isinstance(real, list) and isinstance(ours, list) and len(real) == len(ours):
        for one, other in zip(real, ours, strict=True):
            yield from differences(one, other, f"{path}[]")
    elif real != ours:
        yield f"{path}: nats-server {_brief(real)}, refjs {_brief(ours)}"


def _ordered(items: list[Json], path: str) -> Json:
    if path.endswith(".account_statz"):
        return {str(each["acc"]): each for each in items if isinstance(each, dict)}
    if path.endswith((".routes", ".leafs")):
        return sorted(items, key=_names)
    return sorted(items, key=_leaf_order) if path.endswith(".connections") else items


def _names(item: Json) -> str:
    return str([item.get(name) for name in _NAMES]) if isinstance(item, dict) else ""


def _leaf_order(item: Json) -> str:
    """Keep clients in their order, and sort the leaf node connections, which are opened concurrently."""
    is_leaf = isinstance(item, dict) and item.get("kind") == "Leafnode"
    return str([item.get(name) for name in ("account", "in_msgs", "out_msgs")]) if is_leaf else ""  # type: ignore[union-attr]


def _brief(value: Json) -> str:
    return f"{len(value)} items {value!s:.100}" if isinstance(value, list) else f"{value!s:.150}"


def _compare(servers: Servers, observe: Callable[[Deployment], Json]) -> None:
    with servers.pair(CONFIG) as pair:
        real, ours = (comparable(observe(each)) for each in pair)
    if found := list(dict.fromkeys(differences(real, ours))):
        pytest.fail("\n".join(found), pytrace=False)


def _in_layout(servers: Servers, text: str) -> str:
    """Replace the names of accounts with their public keys in operator mode."""
    is_operator = servers.layout.family == "operator"
    return re.sub(r"\b[AB]\b", lambda name: claims.public(name[0]), text) if is_operator else text


@contextlib.contextmanager
def _clients(deployment: Deployment, *users: str) -> Iterator[list[SystemClient]]:
    with contextlib.ExitStack() as stack:
        yield [
            stack.enter_context(contextlib.closing(SystemClient(deployment.port, each, name=each))) for each in users
        ]


@contextlib.contextmanager
def _history(deployment: Deployment, user: str) -> Iterator[SystemClient]:
    """Send one message between two servers, and yield a client of ``user``."""
    for name in "ab":  # In operator mode, a server knows an account only after it has been used.
        with _clients(deployment, *[name] * len(deployment.servers)):
            pass
    with _clients(deployment, user, "a", "a") as (asker, subscriber, publisher):
        subscriber.subscribe("foo.*")
        publisher.publish("foo.1", "12345")
        yield asker


def _elect_first_servers(deployment: Deployment) -> None:
    """Make ``n1`` and ``l1`` the meta leaders, because a leader's pages differ from a follower's."""
    assert isinstance(deployment, Network)
    for first in ("n1", "l1"):
        if first in deployment.servers and "meta_cluster" in deployment.page(first, "/jsz"):
            deployment.connect_next_to(first)
            with _clients(deployment, "sys") as (admin,):
                deadline = time.monotonic() + 60
                while (leader := deployment.page(first, "/jsz")["meta_cluster"].get("leader")) != first:
                    assert time.monotonic() < deadline, f"{first} does not become the meta leader"
                    if leader:
                        request = json.dumps({"placement": {"preferred": first}})
                        admin.ask("$JS.API.META.LEADER.STEPDOWN", request, may_be_ignored=True)
                    time.sleep(0.2)
    deployment.await_ready()
    # nats-server shows an accepted route as solicited only after its own next dial, which can be a second away.
    until(lambda: all(route["did_solicit"] for route in _routes(deployment)), "all routes are solicited")
    deployment.connect_next_to("l1" if "l1" in deployment.servers else "n1")


def _routes(network: Network) -> list[dict[str, Json]]:
    return [route for name in network.servers for route in network.page(name, "/routez").get("routes") or ()]


def _answers(client: SystemClient, subject: str, body: str) -> Json:
    """Return the first response of each server to a request, ordered by the name of the server."""
    client.messages.clear()
    client.ask(subject, body, may_be_ignored=True)
    client.flush()
    first = {
        _sender(answer) or str(number): answer for number, (_, answer) in reversed(list(enumerate(client.messages)))
    }
    # A nats-server hub responds to a leaf's USER.INFO too (docs/lists/differences.md). Leaves sort before hubs.
    return [first[name] for name in sorted(first)[: 1 if subject.endswith("USER.INFO") and "l1" in first else None]]


def _sender(message: Json) -> str:
    server = message.get("server", message) if isinstance(message, dict) else None
    return str(server.get("name", "")) if isinstance(server, dict) else ""


OWN: Final = ("ACCOUNT.PING.CONNZ", "SERVER.PING.CONNZ", "ACCOUNT.PING.STATZ", "SERVER.PING", "USER.INFO")
REQUESTS: Final = {
    "servers": ("sys", [(f"$SYS.REQ.SERVER.PING{kind}", body) for kind, body in OF_SERVER]),
    "accounts": ("sys", [(f"$SYS.REQ.ACCOUNT.{name}.{kind}", body) for name, kind, body in ABOUT_ACCOUNTS]),
    "own": ("a", [*((f"$SYS.REQ.{kind}", "") for kind in OWN), ("$SYS.DEBUG.SUBSCRIBERS", "foo.1")]),
    "system": ("sys", [("$SYS.REQ.USER.INFO", ""), ("$SYS.DEBUG.SUBSCRIBERS", "foo.1"), ("$JS.API.INFO", "")]),
}


@pytest.mark.parametrize("group", REQUESTS)
def test_system_request_responses_match_nats_server(servers: Servers, group: str) -> None:
    """The same servers respond to a system request, with the same fields and values."""
    user, requests = REQUESTS[group]

    def ask_all(deployment: Deployment) -> Json:
        if group == "servers":
            _elect_first_servers(deployment)
        with _history(deployment, user) as asker:
            return {
                f"{subject} {body}": _answers(asker, _in_layout(servers, subject), _in_layout(servers, body))
                for subject, body in requests
            }

    _compare(servers, ask_all)


def _events(deployment: Deployment) -> Json:
    with _clients(deployment, "sys") as (watcher,):
        watcher.subscribe("$SYS.SERVER.*.CLIENT.AUTH.ERR")
        watcher.subscribe("$SYS.ACCOUNT.*.CONNECT")
        watcher.subscribe("$SYS.ACCOUNT.*.DISCONNECT")
        for _ in deployment.servers:
            with _clients(deployment, "b") as (client,):
                client.publish("x", "1234")
        for _ in deployment.servers:
            with pytest.raises((AssertionError, ConnectionError)):
                SystemClient(deployment.port, "b", "wrong", name="refused")
        watcher.flush()
        events: dict[str, list[Json]] = {}
        for subject, event in watcher.messages:
            events.setdefault(f"{_sender(event)} {re.sub('N[A-Z2-7]{55}', 'ID', subject)}", []).append(event)
        return {**events}


def test_connection_events_match_nats_server(servers: Servers) -> None:
    """A client that connects, disconnects or is rejected on any server causes the same events."""
    _compare(servers, _events)


def test_monitoring_pages_match_nats_server(servers: Servers) -> None:
    """The pages of each server have the same fields and values."""
    unordered = "callback|sort=" + "|offset=1" * bool(servers.layout.leaves)  # Ties and leaf nodes have no order.
    paths = [path.replace("$G", "A") for path in PAGES if not re.search(unordered, path)]

    def read_all(deployment: Deployment) -> Json:
        assert isinstance(deployment, Network)
        _elect_first_servers(deployment)
        with _history(deployment, "a"):
            return {
                path: [deployment.page(name, _in_layout(servers, path)) for name in deployment.servers]
                for path in paths
            }

    _compare(servers, read_all)
