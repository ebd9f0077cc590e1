"""System events, system requests and monitoring pages, from every server of a layout."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from typing import Final

import pytest

from tests.differential.layouts.deployment import Deployment, Network
from tests.differential.layouts.pool import Servers
from tests.differential.monitoring import Json, comparable
from tests.differential.system_client import SystemClient
from tests.differential.test_monitoring import PAGES
from tests.differential.test_system_requests import ABOUT_ACCOUNTS, CONFIG, OF_SERVER

pytestmark = pytest.mark.layouts("cluster", "operator", "callout", "leaf")

_TRAFFIC: Final = r"(sent|received|in_|out_).*"
_BY_TYPE: Final = re.compile(
    "|".join(
        (
            # These depend on the ports, on the moment, or on the number of requests that the harness has made.
            r".*\.(cluster_port|urls\[\]|rid|active|last_seen|pending|pending_size|http_req_stats\..*)",
            # These include the servers' own messages and subscriptions (docs/divergences.md, "Monitoring").
            rf".*(VARZ.*\.data|statsz|varz.*\[\]|routes\[\])\.(subscriptions|{_TRAFFIC})",
            r".*\.(wal|snapshot)\..*|.*\.(committed|applied|pindex|term|pterm|last_replicated_index)",
            # These include the responses to earlier requests of the test, whose sizes vary.
            r"\.\$SYS.*\.(connections\[\]\.out_(bytes|msgs)|subscriptions_list_detail\[\]\.msgs)",
        )
    )
)
"""The paths of the fields of which only the type is compared."""


def differences(real: Json, ours: Json, path: str = "") -> Iterator[str]:
    """Yield one line for each field in which two JSON values differ."""
    if isinstance(real, dict) and isinstance(ours, dict):
        for name in {**real, **ours}:
            yield from differences(real.get(name, "absent"), ours.get(name, "absent"), f"{path}.{name}")
    elif isinstance(real, list) and isinstance(ours, list) and len(real) == len(ours):
        for one, other in zip(real, ours, strict=True):
            yield from differences(one, other, f"{path}[]")
    elif type(real) is not type(ours) or (real != ours and not _BY_TYPE.fullmatch(path)):
        yield f"{path}: nats-server {str(real)[:150]}, refjs {str(ours)[:150]}"


def _assert_same(real: Json, ours: Json) -> None:
    found = list(dict.fromkeys(differences(comparable(real), comparable(ours))))
    assert not found, "\n".join(found)


@contextlib.contextmanager
def _clients(deployment: Deployment, *users: str) -> Iterator[list[SystemClient]]:
    with contextlib.ExitStack() as stack:
        yield [
            stack.enter_context(contextlib.closing(SystemClient(deployment.port, user, name=user))) for user in users
        ]


def _answers(client: SystemClient, subject: str, body: str = "") -> Json:
    """Return all responses to a request, ordered by the name of the server."""
    client.messages.clear()
    client.ask(subject, body)
    client.flush()
    return sorted((answer for _, answer in client.messages), key=_sender)


def _sender(message: Json) -> str:
    server = message.get("server", message) if isinstance(message, dict) else None
    return str(server.get("name")) if isinstance(server, dict) else ""


def _requests(deployment: Deployment, user: str, requests: list[tuple[str, str]]) -> Json:
    with _clients(deployment, user, "a", "a") as (asker, subscriber, publisher):
        subscriber.subscribe("foo.*")
        publisher.publish("foo.1", "12345")
        return {f"{subject} {body}": _answers(asker, subject, body) for subject, body in requests}


REQUESTS: Final = {
    "servers": ("sys", [(f"$SYS.REQ.SERVER.PING{kind}", body) for kind, body in OF_SERVER]),
    "accounts": ("sys", [(f"$SYS.REQ.ACCOUNT.{name}.{kind}", body) for name, kind, body in ABOUT_ACCOUNTS]),
    "own": (
        "a",
        [
            (f"$SYS.REQ.{kind}", "")
            for kind in ("USER.INFO", "ACCOUNT.PING.CONNZ", "SERVER.PING.CONNZ", "ACCOUNT.PING.STATZ", "SERVER.PING")
        ],
    ),
    "system": ("sys", [("$SYS.REQ.USER.INFO", ""), ("$SYS.DEBUG.SUBSCRIBERS", "foo.1"), ("$JS.API.INFO", "")]),
    "count": ("a", [("$SYS.DEBUG.SUBSCRIBERS", "foo.1"), ("$SYS.DEBUG.SUBSCRIBERS", "bar")]),
}


@pytest.mark.parametrize("group", REQUESTS)
def test_system_requests(servers: Servers, group: str) -> None:
    """The same servers respond to a system request, with the same fields and values."""
    with servers.pair(CONFIG) as pair:
        _assert_same(*(_requests(each, *REQUESTS[group]) for each in pair))


def _events(deployment: Deployment) -> Json:
    with _clients(deployment, "sys") as (watcher,):
        watcher.subscribe("$SYS.SERVER.*.CLIENT.AUTH.ERR")
        watcher.subscribe("$SYS.ACCOUNT.>")
        watcher.messages.clear()
        for _ in deployment.servers:
            with _clients(deployment, "b") as (client,):
                client.publish("x", "1234")
        with pytest.raises((AssertionError, ConnectionError)):
            SystemClient(deployment.port, "b", "wrong", name="refused")
        watcher.flush()
        events: dict[str, list[Json]] = {}
        for subject, event in watcher.messages:
            events.setdefault(
                f"{_sender(event)} {'.'.join(word for word in subject.split('.') if word[0] != 'N')}", []
            ).append(event)
        return dict(events)


def test_connection_events(servers: Servers) -> None:
    """A client that connects, disconnects or is rejected on any server causes the same events."""
    with servers.pair(CONFIG) as pair:
        _assert_same(*map(_events, pair))


def _pages(deployment: Deployment) -> Json:
    assert isinstance(deployment, Network)
    with _clients(deployment, "a", "a") as (subscriber, publisher):
        subscriber.subscribe("foo.*")
        publisher.publish("foo.1", "12345")
        return {
            path: [deployment.page(name, path.replace("$G", "A")) for name in deployment.servers]
            for path in PAGES
            if "callback" not in path
        }


def test_monitoring_pages(servers: Servers) -> None:
    """The pages of each server have the same fields and values."""
    with servers.pair(CONFIG) as pair:
        _assert_same(*map(_pages, pair))
