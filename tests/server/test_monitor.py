"""The HTTP monitoring listener: routing, request counts and connection handling."""

import asyncio
import json
from collections.abc import Mapping
from functools import partial

import pytest

from refjs.core.broker.monitoring.pages import Answer
from refjs.core.engine.process_info import ServerFacts
from refjs.server import monitor_http
from refjs.server.machine.gauges import Gauges
from refjs.server.monitor import Monitor, Reply


def page(name: str, query: Mapping[str, str]) -> Answer | None:
    """Return a page that echoes its name and query."""
    if name == "connz" and query.get("limit") == "x":
        return Answer(400, "bad", is_json=False, unreadable=True)
    return Answer(200, json.dumps({name: dict(query)})) if name in ("connz", "varz", "subsz", "healthz") else None


def monitor(base_path: str = "") -> tuple[Monitor, Gauges]:
    """Return a monitor that serves ``page``, and its gauges."""
    gauges = Gauges(ServerFacts())
    return Monitor(page, gauges, base_path), gauges


@pytest.mark.req("EVT-MON-001")
def test_requests_are_routed_by_path_and_unknown_paths_get_404() -> None:
    """A page is looked up by name and gets the first value of each query parameter. Other paths are not found."""
    subject, _ = monitor()
    assert json.loads(subject.handle_monitoring_request("/connz?a=1&b=x%20y&a=2&c=").body) == {
        "connz": {"a": "1", "b": "x y", "c": ""}
    }
    assert json.loads(subject.handle_monitoring_request("/subscriptionsz").body) == {"subsz": {}}
    for path in ("/nope", "/varz/", "varz", "/%2Fvarz", "/debug"):
        assert subject.handle_monitoring_request(path) == Reply(
            404, "text/plain; charset=utf-8", b"404 page not found\n", shared=False
        )
    assert json.loads(subject.handle_monitoring_request("/connz?a=b;c=d&e=%zz&f=g+h").body) == {"connz": {"f": "g h"}}


@pytest.mark.req("EVT-MON-015")
@pytest.mark.parametrize(
    ("asked", "meant"),
    [
        ("//varz", "/varz"),
        ("//varz?a=1&b=%20", "/varz?a=1&b=%20"),
        ("/a/../connz", "/connz"),
        ("/./debug//vars", "/debug/vars"),
        ("//", "/"),
        ("/varz//", "/varz/"),
    ],
)
def test_non_canonical_path_is_redirected(asked: str, meant: str) -> None:
    """A path with doubled slashes or dots is redirected to its canonical form, with its query."""
    reply = monitor()[0].handle_monitoring_request(asked)
    assert (reply.status, reply.location) == (307, meant)
    assert reply.body.startswith(b'<a href="/')


@pytest.mark.req("EVT-MON-001", "EVT-MON-002")
def test_only_valid_requests_are_counted_per_endpoint() -> None:
    """Requests are counted under the endpoint's canonical name. Unknown paths and invalid queries are not."""
    subject, gauges = monitor()
    for path in ("/", "/varz", "/subsz", "/subscriptionsz", "/connz", "/connz?limit=x", "/nope", "/stacksz"):
        subject.handle_monitoring_request(path)
    assert gauges.figures().requests == {"/": 1, "/varz": 1, "/subsz": 2, "/connz": 1}


@pytest.mark.req("EVT-MON-001")
def test_endpoints_are_served_only_under_the_base_path() -> None:
    """With a base path, pages are below it and nowhere else."""
    subject, _ = monitor("/mon")
    assert subject.handle_monitoring_request("/mon/varz").status == 200
    assert subject.handle_monitoring_request("/varz").status == 404
    for index in ("/mon", "/mon/"):
        assert b"<a href=/mon/healthz>" in subject.handle_monitoring_request(index).body
    assert subject.handle_monitoring_request("/monitor/varz").status == 404


@pytest.mark.req("EVT-MON-001")
def test_pages_of_the_process() -> None:
    """``/stacksz`` names this function, and ``/debug/vars`` reports the memory use and the command line."""
    subject, _ = monitor()
    assert b"test_pages_of_the_process" in subject.handle_monitoring_request("/stacksz").body
    variables = json.loads(subject.handle_monitoring_request("/debug/vars").body)
    assert variables["memstats"]["Alloc"] > 0
    assert isinstance(variables["cmdline"], list)


def exchange(data: bytes, *, stays: bool = False) -> bytes:
    """Return the monitor's response to ``data`` until it closes. With ``stays``, the client keeps its side open."""

    pages = monitor()[0]

    async def main() -> bytes:
        server = await asyncio.start_server(
            partial(monitor_http.serve_connection, lambda target, _host: pages.handle_monitoring_request(target)),
            "127.0.0.1",
            0,
        )
        reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        writer.write(data)
        if not stays:
            writer.write_eof()
        answer = await asyncio.wait_for(reader.read(), 60)
        writer.close()
        await writer.wait_closed()
        server.close()
        await server.wait_closed()
        return answer

    return asyncio.run(main())


@pytest.mark.req("EVT-MON-015")
def test_keep_alive_serves_several_requests_on_one_connection() -> None:
    """The connection stays open even after a request body. HEAD gets no body, and every method is answered."""
    answer = exchange(
        b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\nHEAD /healthz HTTP/1.1\r\nHost: x\r\n\r\n"
        b"POST /healthz HTTP/1.1\r\nHost: x\r\ncontent-length: 2\r\n\r\n{}"
        b"PUT /healthz HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n2;a=b\r\n{}\r\n0\r\nT: x\r\n\r\n"
        b"GET http://proxy:80/healthz?b=\xc3\xa4 HTTP/1.1\nHost: x\n\n"
    )
    assert answer.count(b"HTTP/1.1 200 OK\r\n") == 5
    assert answer.count(b'{"healthz": {}}') == 3
    assert answer.count(b"Content-Length: 15\r\n") == 4
    assert b"Connection:" not in answer


HEALTH = b"GET /healthz HTTP/1.%d\r\nHost: x\r\n%b\r\n"


@pytest.mark.req("EVT-MON-015")
@pytest.mark.parametrize(
    ("version", "headers", "answers", "said"),
    [
        (1, b"Connection: foo, Close\r\n", 1, b"Connection: close"),
        (1, b"X-Connection: close\r\n", 2, b"HTTP/1.1 200"),
        (0, b"", 1, b"HTTP/1.0 200"),
        (0, b"Connection: Keep-Alive\r\n", 2, b"Connection: keep-alive"),
        (1, b"Content-Length: 999\r\n", 1, b"Connection: close"),
        (1, b"Expect: miracles\r\n", 1, b"HTTP/1.1 417"),
        (1, b"Content-Length: 300000\r\n", 1, b"Connection: close"),
        (1, b"Host: y\r\n", 1, b"HTTP/1.1 400"),
        (1, b"Transfer-Encoding: gzip\r\n", 1, b"HTTP/1.1 501"),
        (1, b"A: " + bytes(b"x" * (1 << 21)) + b"\r\n", 1, b"HTTP/1.1 431"),
        (2, b"", 2, b"HTTP/1.1 200"),
    ],
)
def test_keep_alive_follows_the_http_version_and_headers(
    version: int, headers: bytes, answers: int, said: bytes
) -> None:
    """A second request is answered if the version and headers allow keep-alive, and the response says so."""
    answer = exchange(HEALTH % (version, headers) + HEALTH % (version, b""))
    assert answer.count(b"HTTP/1.") == answers
    assert said in answer


@pytest.mark.req("EVT-MON-015")
def test_expect_100_continue_gets_the_response_and_a_close() -> None:
    """A client that waits before it sends a body gets the final response, and the connection is closed."""
    answer = exchange(HEALTH % (1, b"Expect: 100-continue\r\nContent-Length: 9\r\n"), stays=True)
    assert answer.endswith(b'Connection: close\r\n\r\n{"healthz": {}}')


@pytest.mark.parametrize(
    "data", [b"\r\n\r\n", b"nonsense\r\n\r\n", b"\x16\x03\x01", b"GET / HTTP/1.1\r\n", b"x" * 99_999]
)
def test_malformed_request_gets_400_or_a_close(data: bytes) -> None:
    """Input that is not an HTTP request gets the status 400 or a closed connection."""
    assert exchange(data)[:25] in (b"", b"HTTP/1.1 400 Bad Request\r")


def test_idle_connection_is_closed_after_the_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """A connection is closed if no request arrives in time."""
    monkeypatch.setattr(monitor_http, "TIMEOUT_SECONDS", 0.0)
    assert exchange(b"", stays=True) == b""
