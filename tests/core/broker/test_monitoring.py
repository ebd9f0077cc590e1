"""Monitoring endpoints and events that can be tested without a real server."""

import json

import pytest

from refjs.core.account.config import GLOBAL
from refjs.core.broker.monitoring.events import next_statsz_time
from refjs.core.broker.monitoring.page_source import format_ratio, format_seconds, format_time_span
from refjs.core.engine.options import BrokerOptions
from refjs.core.types.json_members import indent_json
from refjs.core.types.units import MILLISECOND, SECOND
from refjs.testing.virtual import EPOCH, VirtualClient, VirtualServer

HOUR = 3600 * SECOND


def page(server: VirtualServer, name: str, **query: str) -> dict[str, object]:
    """Return the parsed response of a monitoring endpoint."""
    answer = server.broker.page(name, query, server.now)
    assert answer is not None
    assert answer.status == 200, answer.text
    value: dict[str, object] = json.loads(answer.text)
    return value


def connections(server: VirtualServer, **query: str) -> list[dict[str, object]]:
    """Return the connections that ``/connz`` shows."""
    shown = page(server, "connz", **query)["connections"]
    assert isinstance(shown, list)
    return shown


def connect(server: VirtualServer, **options: object) -> VirtualClient:
    """Return a client that has sent CONNECT."""
    client = server.connect()
    client.send(b"CONNECT %b\r\n" % json.dumps({"verbose": False, **options}).encode())
    return client


def create(client: VirtualClient, body: dict[str, object]) -> None:
    """Send a request to create a stream."""
    text = json.dumps(body).encode()
    client.send(b"PUB $JS.API.STREAM.CREATE.%b %d\r\n%b\r\n" % (str(body["name"]).encode(), len(text), text))


@pytest.mark.req("EVT-MON-002", "EVT-MON-005")
def test_streams_reserve_their_max_bytes() -> None:
    """JetStream reserves the sum of ``max_bytes`` for each storage type. Unlimited streams reserve nothing."""
    server = VirtualServer()
    client = server.connect()
    for name, storage, limit in (("A", "memory", 1_000), ("B", "memory", -1), ("C", "file", 20), ("D", "file", 3)):
        create(client, {"name": name, "storage": storage, "max_bytes": limit})
    jsz = page(server, "jsz")
    assert (jsz["reserved_memory"], jsz["reserved_storage"], jsz["streams"]) == (1_000, 23, 4)


@pytest.mark.req("EVT-MON-005", "STR-MIR-006", "STR-SRC-006")
def test_jsz_shows_mirrors_sources_and_direct_consumers() -> None:
    """Mirrors and sources report their progress. Their direct consumers are listed separately, on request."""
    server = VirtualServer()
    client = server.connect()
    create(client, {"name": "O", "subjects": ["o"]})
    create(client, {"name": "M", "mirror": {"name": "O"}})
    create(client, {"name": "S", "sources": [{"name": "O"}]})
    client.send(b"PUB o 1\r\nx\r\n")
    server.advance(SECOND)
    for query, apart in (({"consumers": "1"}, 0), ({"consumers": "1", "direct-consumers": "1"}, 2)):
        shown = page(server, "jsz", **query)
        assert shown["consumers"] == 0
        accounts = shown["account_details"]
        assert isinstance(accounts, list)
        origin, mirror, sourced = accounts[0]["stream_detail"]
        assert (len(origin.get("direct_consumer_detail", [])), "consumer_detail" in origin) == (apart, False)
        assert (mirror["mirror"]["name"], mirror["mirror"]["lag"]) == ("O", 0)
        assert [(each["name"], each["seq"]) for each in sourced["sources"]] == [("O", 1)]


@pytest.mark.req("EVT-MON-003", "EVT-MON-012")
def test_connz_reports_rtt_and_idle_time() -> None:
    """The first RTT is the time until CONNECT, and a PONG updates it. A PUB resets the idle time, a PONG does not."""
    server = VirtualServer()
    client = server.connect()
    server.advance(1_234_567)
    client.send(b'CONNECT {"verbose":false}\r\nPING\r\n')
    server.advance(120 * SECOND - 1_234_567)
    first = connections(server)[0]
    assert first["rtt"] == "1.234567ms"
    server.advance(2_567)
    client.send(b"PONG\r\n")
    connection = connections(server)[0]
    assert (connection["rtt"], connection["idle"], connection["uptime"]) == ("2\u00b5s", "1m59s", "2m0s")
    client.send(b"PUB x 1\r\ny\r\n")
    assert connections(server)[0]["idle"] == "0s"


@pytest.mark.req("EVT-MON-010")
def test_oldest_closed_connections_are_evicted_at_the_limit() -> None:
    """Only the most recently closed connections are kept, and the totals still count all of them."""
    server = VirtualServer(BrokerOptions(max_closed_clients=2))
    for name in ("a", "b", "c"):
        client = connect(server, name=name)
        client.send(b"PUB x 3\r\nabc\r\n")
        client.close()
    assert [connection["name"] for connection in connections(server, state="closed")] == ["b", "c"]
    assert (page(server, "varz")["in_msgs"], page(server, "varz")["total_connections"]) == (3, 3)


@pytest.mark.req("EVT-MON-010")
def test_closed_connection_lists_at_most_64_subscriptions() -> None:
    """A closed connection keeps its full subscription count, but not each of very many subscriptions."""
    server = VirtualServer()
    client = connect(server)
    client.send(b"".join(b"SUB a.%d %d\r\n" % (n, n) for n in range(200)))
    client.close()
    gone = connections(server, state="closed", subs="1")[0]
    assert (gone["subscriptions"], len(str(gone["subscriptions_list"]).split(","))) == (200, 64)


@pytest.mark.req("EVT-GEN-003", "EVT-GEN-005", "EVT-ADV-001")
def test_a_stream_may_capture_advisories() -> None:
    """A stream stores the advisories that it captures, including API audits, and each has the server's domain."""
    server = VirtualServer(BrokerOptions(domain="hub"))
    client = connect(server)
    create(client, {"name": "E", "subjects": ["$JS.EVENT.>"]})
    create(client, {"name": "S", "subjects": ["s"]})
    jetstream = server.broker.jetstream
    assert jetstream is not None
    store = jetstream.streams[GLOBAL].hosts["E"].replica.stream.store
    kept = {message.subject: json.loads(message.payload()) for message in store.messages()}
    assert b"$JS.EVENT.ADVISORY.STREAM.CREATED.S" in kept
    assert kept[b"$JS.EVENT.ADVISORY.API"]["subject"] == "$JS.API.STREAM.CREATE.S"
    assert {event["domain"] for event in kept.values()} == {"hub"}


@pytest.mark.req("EVT-SYS-005")
def test_statsz_interval_backs_off_to_ten_seconds() -> None:
    """STATSZ is sent a quarter of a second after the start, then after 1, 2, 4 and 8 s, then every 10 s."""
    times, now = [], EPOCH
    for _ in range(7):
        now = next_statsz_time(EPOCH, now)
        times.append((now - EPOCH) // MILLISECOND)
    assert times == [250, 1_250, 3_250, 7_250, 15_250, 25_250, 35_250]
    assert next_statsz_time(EPOCH, EPOCH + HOUR) == EPOCH + HOUR + 5_250 * MILLISECOND


def test_ratios_and_durations_are_formatted_for_monitoring() -> None:
    """Ratios have at most four decimals, and time spans are in whole seconds."""
    assert [format_ratio(*pair) for pair in ((0, 0), (1, 2), (5, 12), (4, 2), (1, 30_000))] == [
        "0",
        "0.5",
        "0.4166",
        "2",
        "0",
    ]
    assert [format_seconds(n * MILLISECOND) for n in (2_000, 50, 1_500)] == ["2", "0.05", "1.5"]
    assert [format_time_span(s * SECOND) for s in (0, 59, 3_600, 90_061)] == ["0s", "59s", "1h0m0s", "1d1h1m1s"]
    assert format_time_span(366 * 24 * HOUR) == "1y1d0h0m0s"


def test_json_is_indented_without_changing_values() -> None:
    """The indented JSON is the same as the output of ``json.dumps`` with an indent of 2."""
    text = '{"a":{},"b":[],"c":[1,{"d":"x,{\\"}: ["}],"e":null}'
    assert indent_json(text) == json.dumps(json.loads(text), indent=2)
