"""After the same workload, both servers show monitoring pages with the same fields, order and values."""

import json
import re
import socket
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple
from urllib.parse import urlsplit

import pytest

from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.following import FollowingServer
from tests.differential.monitoring import comparable, fetch, keys, play
from tests.differential.monitoring_pages import PAGES

pytestmark = pytest.mark.peer


class Pair(NamedTuple):
    """The released server and refjs."""

    real: ServerProcess
    ours: ServerProcess


@pytest.fixture(scope="module")
def pair() -> Iterator[Pair]:
    """Both servers after the same workload."""
    with RealServer("-m", "-1", "-n", "S") as real, FollowingServer("-m", "-1", "-n", "S") as ours:
        clients = [*play(real), *play(ours)]
        yield Pair(real, ours)
        for client in clients:
            client.close()


COUNTED_ANEW = ["/connz?user=nobody", "/connz?cid=99"]
"""Pages whose `total` respects every option since 2.15.3."""


@pytest.mark.req(
    "EVT-MON-001", "EVT-MON-002", "EVT-MON-003", "EVT-MON-004", "EVT-MON-005", "EVT-MON-006", "EVT-MON-007"
)
@pytest.mark.req("EVT-MON-008", "EVT-MON-010", "EVT-MON-012", "EVT-MON-013")
@pytest.mark.parametrize(
    "path", [*PAGES, *[pytest.param(path, marks=pytest.mark.peer("2.15.3")) for path in COUNTED_ANEW]]
)
def test_monitoring_page_matches_nats_server(pair: Pair, path: str) -> None:
    """A page has the same status, fields and order, and the same values wherever the workload determines them."""
    real, ours = fetch(pair.real, path), fetch(pair.ours, path)
    assert (ours.status, ours.kind) == (real.status, real.kind)
    shown, expected = json.loads(ours.body), json.loads(real.body)
    if path.startswith("/varz"):  # nats-server has more internal subscriptions than refjs.
        assert expected.pop("subscriptions") > shown.pop("subscriptions") > 0
        assert expected.pop("http_req_stats").keys() == shown.pop("http_req_stats").keys()
    assert comparable(shown) == comparable(expected)
    assert keys(comparable(shown)) == keys(comparable(expected))


REFUSALS = [
    *[f"/connz?{option}" for option in ("auth=x", "subs=x", "offset=x", "limit=1.5", "cid=-1", "state=x", "sort=x")],
    *[f"/connz?sort={sort}" for sort in ("stop", "reason")],
    "/connz?limit=99999999999999999999",
    *[f"/subsz?{option}" for option in ("subs=x", "offset=x", "limit=x", "test=a..b", "test=a.*")],
    *[f"/jsz?{option}=x" for option in ("accounts", "streams", "consumers", "config", "raft", "leader-only", "limit")],
    *[f"/jsz?{option}=x" for option in ("stream-leader-only", "direct-consumers", "offset")],
    *[
        f"/healthz?{option}=x"
        for option in ("js-enabled", "js-enabled-only", "js-server-only", "js-meta-only", "details")
    ],
    "/routez?subs=x",
    "/gatewayz?subs=x",
    "/gatewayz?accs=x",
    "/leafz?subs=x",
    "/accstatz?unused=x",
    "/accountz?acc=NO",
    "/ipqueuesz?all=x",
    "/ipqueuesz",
    "/raftz",
    "/raftz?acc=$G",
    "/nope",
    "/varz/",
]


@pytest.mark.req("EVT-MON-001", "EVT-MON-007", "EVT-MON-009", "EVT-MON-011")
@pytest.mark.parametrize("path", REFUSALS)
def test_error_responses_match_nats_server(pair: Pair, path: str) -> None:
    """An invalid option, and a page with nothing to show, get the same bytes from both servers."""
    assert fetch(pair.ours, path) == fetch(pair.real, path)


@pytest.mark.req("EVT-MON-002")
def test_http_request_counts_match_nats_server(pair: Pair) -> None:
    """After the same requests, good and bad, the same pages are counted."""
    before = [json.loads(fetch(server, "/varz").body)["http_req_stats"] for server in pair]
    for path in [*PAGES, *REFUSALS, "/", "/stacksz", "/debug/vars"]:
        for server in pair:
            fetch(server, path)
    after = [json.loads(fetch(server, "/varz").body)["http_req_stats"] for server in pair]
    grown = [{path: b[path] - a.get(path, 0) for path in b} for a, b in zip(before, after, strict=True)]
    assert grown[1] == grown[0]


@pytest.mark.req("EVT-MON-001")
def test_json_indentation_matches_nats_server(pair: Pair) -> None:
    """A page has the same line breaks and indentation."""
    real, ours = (fetch(server, "/connz?cid=99").body.splitlines() for server in pair)
    assert [line.split(":")[0] for line in ours] == [line.split(":")[0] for line in real]


@pytest.mark.req("EVT-MON-004")
def test_subsz_lists_the_same_client_subscriptions(pair: Pair) -> None:
    """Client subscriptions are listed with the same details. ``test`` selects those that a message would reach."""
    for path in ("/subsz?subs=1&acc=$G", "/subsz?subs=1&test=foo.2"):
        listed = [json.loads(fetch(server, path).body)["subscriptions_list"] for server in pair]
        of_clients = [
            sorted(json.dumps(entry) for entry in entries if entry["subject"].startswith(("foo", "bar", "baz")))
            for entries in listed
        ]
        assert [text.split('"cid"')[0] for text in of_clients[1]] == [text.split('"cid"')[0] for text in of_clients[0]]


@pytest.mark.req("EVT-MON-008")
def test_accountz_detail_has_the_same_fields(pair: Pair) -> None:
    """The details of an account have the same fields."""
    real, ours = (json.loads(fetch(server, "/accountz?acc=$G").body)["account_detail"] for server in pair)
    assert list(ours) == [name for name in real if name != "imports"]
    assert (ours["client_connections"], ours["jetstream_enabled"], ours["complete"]) == (2, True, True)
    accounts = [json.loads(fetch(server, "/accountz").body) for server in pair]
    assert [sorted(page["accounts"]) for page in accounts] == [["$G", "$SYS"]] * 2


REQUESTS = [
    b"GET //varz?a=1 HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /a/../healthz HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET http://x/healthz HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /healthz HTTP/1.1\nHost: x\n\n",
    b"GET /healthz HTTP/1.1\r\n\r\n",
    b"GET /healthz HTTP/1.0\r\n\r\n",
    b"GET /healthz HTTP/1.0\r\nConnection: keep-alive\r\n\r\n" * 2,
    b"GET /healthz HTTP/1.1\r\nHost: x\r\nConnection: foo, close\r\n\r\n",
    b"POST /healthz HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n" * 2,
    b"POST /healthz HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nab" * 2,
    b"POST /healthz HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nab",
    b"GET /healthz?js-enabled-only=x;y HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /health%zz HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /connz?acc=\xc3\xa4 HTTP/2.0\r\nHost: x\r\n\r\n",
    b"GET /healthz HTTP/1.1\r\nHost: x\r\nA: " + b"x" * 900_000 + b"\r\n\r\n",
    b"GET /healthz HTTP/1.1\r\nHost: x\r\nA: " + b"x" * 1_100_000 + b"\r\n\r\n",
    b"nonsense\r\n\r\n",
]


@pytest.mark.req("EVT-MON-015")
@pytest.mark.parametrize("request_bytes", REQUESTS, ids=lambda data: repr(data[:60]))
def test_raw_http_requests_get_the_same_bytes(pair: Pair, request_bytes: bytes) -> None:
    """Requests that exporters, proxies and probes may send get identical responses, apart from the date."""
    real, ours = (_exchange(server, request_bytes) for server in pair)
    assert ours == real


def _exchange(server: ServerProcess, data: bytes) -> bytes:
    """Return the responses to ``data`` and to a final request, without dates."""
    with socket.create_connection(("127.0.0.1", urlsplit(server.monitor_url).port), timeout=60) as connection:
        connection.sendall(data)
        with suppress(OSError):  # The server may have closed the connection already.
            connection.sendall(b"GET /nope HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        answer = b""
        with suppress(ConnectionResetError):
            while more := connection.recv(1 << 16):
                answer += more
    return re.sub(rb"Date: [^\r]*\r\n", b"", answer)


@pytest.mark.req("CFG-JS-002")
@pytest.mark.long
@pytest.mark.parametrize(("ours", "real"), [("", "always"), ("always", "always"), ("10s", "10s")])
def test_fsync_policy_is_reported_like_the_same_policy_of_nats_server(ours: str, real: str) -> None:
    """The default of refjs shows as ``sync_interval: always`` does on nats-server."""
    reported = []
    for kind, interval in ((FollowingServer, ours), (RealServer, real)):
        with kind("-m", "-1", config=f"jetstream {{ sync_interval: {interval!r} }}" if interval else "") as server:
            config = json.loads(fetch(server, "/jsz").body)["config"]
        reported.append([each for each in config.items() if each[0].startswith("sync")])
    assert reported[0] == reported[1]
