"""Requests and events of the system account are the same on both servers."""

import json
import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final, NamedTuple

import pytest

from refjs.configuration.options import ServerOptions
from refjs.configuration.ports import RANDOM_PORT
from refjs.core.account.config import (
    AccountConfig,
    JetStreamLimits,
    Permissions,
    SecurityConfig,
    SubjectRule,
    UserConfig,
)
from refjs.testing.peer import RealServer, ServerProcess
from tests.differential.following import FollowingServer
from tests.differential.monitoring import Json, comparable, keys
from tests.differential.system_client import SystemClient
from tests.differential.system_requests import (
    ABOUT_ACCOUNTS,
    ABOUT_UNUSED_ACCOUNTS,
    CONFIG,
    FOR_OTHER_SERVERS,
    OF_SERVER,
)
from tests.support.served_in_thread import ServedInThread
from tests.support.waiting import eventually

pytestmark = pytest.mark.peer
LIMITED: Final = Permissions(publish=SubjectRule(deny=("secret",)))
SECURITY: Final = SecurityConfig(
    accounts=(
        AccountConfig("SYS", users=(UserConfig("sys", "pw"),)),
        AccountConfig("A", users=(UserConfig("a", "pw", permissions=LIMITED),), jetstream=JetStreamLimits()),
        AccountConfig("B", users=(UserConfig("b", "pw"),)),
    ),
    system_account="SYS",
)

OPTIONS: Final = ServerOptions(host="127.0.0.1", port=RANDOM_PORT, name="S", jetstream=True, security=SECURITY)


class Side(NamedTuple):
    """One server, with a client in its system account and a client in account A."""

    port: int
    system: SystemClient
    user: SystemClient
    server_id: str


def side(port: int) -> Side:
    """Connect to a server, and generate some traffic as the user."""
    system, user = SystemClient(port, "sys", name="watcher"), SystemClient(port, "a", name="user")
    system.subscribe("watched.*")
    user.subscribe("foo.*")
    user.publish("foo.1", "12345")
    answer = system.ask("$SYS.REQ.SERVER.PING.IDZ")
    assert isinstance(answer, dict)
    return Side(port, system, user, str(answer["id"]))


class Pair(NamedTuple):
    """The released server and refjs."""

    real: Side
    ours: Side


@contextmanager
def _start_pair() -> Iterator[Pair]:
    with RealServer(config=CONFIG) as real, ServedInThread(OPTIONS) as ours:
        pair = Pair(side(real.port), side(ours.port))
        yield pair
        for each in pair:
            each.system.close()
            each.user.close()


@pytest.fixture(scope="module")
def pair() -> Iterator[Pair]:
    """Both servers with the same accounts, for tests that leave their connections and streams unchanged."""
    with _start_pair() as pair:
        yield pair


@pytest.fixture
def own_pair() -> Iterator[Pair]:
    """Both servers for one test. nats-server removes a connection in the background, which a later test could see."""
    with _start_pair() as pair:
        yield pair


def same(real: Json, ours: Json) -> None:
    """Assert that two responses have the same fields and order, and the same values where these are deterministic."""
    assert comparable(ours) == comparable(real)
    assert keys(ours) == keys(real)


COUNTED_ANEW: Final = ('{"cid":99}', '{"acc":"A","filter_subject":"bar"}', '{"user":"a","limit":1}')
"""CONNZ options that `total` respects since 2.15.3."""


@pytest.mark.req("EVT-REQ-001", "EVT-REQ-002", "EVT-SYS-007")
@pytest.mark.parametrize(
    ("kind", "body"),
    [
        pytest.param(kind, body, marks=pytest.mark.peer("2.15.3" if body in COUNTED_ANEW else "2.15.1"))
        for kind, body in OF_SERVER
    ],
)
def test_server_ping_requests_match_nats_server(pair: Pair, kind: str, body: str) -> None:
    """A request to all servers gets the same response, whatever options, filters or errors its body has."""
    subject = f"$SYS.REQ.SERVER.PING{kind}"
    real, ours = (each.system.ask(subject, body, may_be_ignored=body in FOR_OTHER_SERVERS) for each in pair)
    for answer in (real, ours):
        if isinstance(answer, dict) and kind in ("", ".STATSZ", ".VARZ"):
            page = answer.get("statsz", answer.get("data"))
            assert isinstance(page, dict) or "error" in answer
            if isinstance(page, dict):  # Ignore internal subscriptions and the traffic so far.
                for name in ("subscriptions", "sent", "sent_to_clients", "received", "received_from_clients"):
                    page.pop(name, None)
                for name in [name for name in page if name.startswith(("in_", "out_", "http_", "config_"))]:
                    del page[name]
    if kind == ".CONNZ":
        for answer in (real, ours):
            _without_traffic(answer)
    same(real, ours)


def _without_traffic(answer: Json) -> None:
    """Remove the connection statistics that this test's own requests affect."""
    if isinstance(answer, dict) and isinstance(answer.get("data"), dict):
        page = answer["data"]
        assert isinstance(page, dict)
        connections = page.get("connections")
        for connection in connections if isinstance(connections, list) else []:
            assert isinstance(connection, dict)
            for name in ("in_msgs", "out_msgs", "in_bytes", "out_bytes"):
                connection[name] = 0
            for subscription in connection.get("subscriptions_list_detail", []):  # type: ignore[union-attr]
                subscription["msgs"] = 0  # type: ignore[index,call-overload]


@pytest.mark.req("EVT-REQ-001")
@pytest.mark.parametrize("kind", ["IDZ", "STATSZ", "ROUTEZ", "HEALTHZ", "NOPE", "PING"])
def test_request_by_server_id_is_answered_only_by_that_server(pair: Pair, kind: str) -> None:
    """A server answers a request with its own ID. A request with an unknown ID has no responders."""
    real, ours = (each.system.ask(f"$SYS.REQ.SERVER.{each.server_id}.{kind}") for each in pair)
    assert (isinstance(ours, str), keys(ours)) == (isinstance(real, str), keys(real))
    assert [each.system.ask(f"$SYS.REQ.SERVER.XX.{kind}") for each in pair] == ["no responders"] * 2


@pytest.mark.req("EVT-REQ-003", "EVT-SYS-004")
@pytest.mark.parametrize(("account", "kind", "body"), ABOUT_ACCOUNTS)
def test_account_requests_match_nats_server(pair: Pair, account: str, kind: str, body: str) -> None:
    """Account requests get the same responses. Accounts without connections are included only on request."""
    subject, is_unused = f"$SYS.REQ.ACCOUNT.{account}.{kind}", (account, kind, body) in ABOUT_UNUSED_ACCOUNTS
    real, ours = (each.system.ask(subject, body, may_be_ignored=is_unused) for each in pair)
    same(real, ours)


@pytest.mark.req("EVT-REQ-003", "EVT-REQ-005")
@pytest.mark.parametrize(
    "subject",
    ["USER.INFO", "ACCOUNT.PING.CONNZ", "SERVER.PING.CONNZ", "ACCOUNT.PING.STATZ", "SERVER.PING", "ACCOUNT.A.CONNZ"],
)
def test_ordinary_user_sees_only_its_own_account(pair: Pair, subject: str) -> None:
    """A user of an ordinary account can get its own user info, and information about its own account only."""
    real, ours = (each.user.ask(f"$SYS.REQ.{subject}") for each in pair)
    for answer in (real, ours):
        _without_traffic(answer)
        if subject == "ACCOUNT.PING.STATZ":
            assert isinstance(answer, dict)
            figures = answer["data"]["account_statz"][0]  # type: ignore[index,call-overload]
            figures["sent"] = figures["received"] = 0  # type: ignore[index,call-overload]
    same(real, ours)


@pytest.mark.req("EVT-REQ-005")
def test_user_info_of_a_system_user_matches_nats_server(pair: Pair) -> None:
    """A user of the system account can also get its own user info."""
    real, ours = (each.system.ask("$SYS.REQ.USER.INFO") for each in pair)
    same(real, ours)


@pytest.mark.req("EVT-REQ-006")
@pytest.mark.parametrize("body", ["", "watched.x", "watched.x q", "a..b", "nobody"])
def test_debug_subscribers_count_matches_nats_server(pair: Pair, body: str) -> None:
    """The response is the number of subscribers to a subject."""
    real, ours = (each.system.ask("$SYS.DEBUG.SUBSCRIBERS", body) for each in pair)
    assert ours == real


@pytest.mark.req("EVT-REQ-004")
@pytest.mark.parametrize("kind", ["KICK", "LDM"])
@pytest.mark.parametrize("body", ["", "x", "{}", '{"cid":0}', '{"cid":99}', '{"cid":"x"}'])
def test_kick_or_ldm_of_an_unknown_client_gets_the_same_error(pair: Pair, kind: str, body: str) -> None:
    """KICK and LDM fail in the same way for a client that does not exist."""
    is_malformed = body in ("", "x", '{"cid":"x"}')
    real, ours = (
        each.system.ask(f"$SYS.REQ.SERVER.{each.server_id}.{kind}", body, may_be_ignored=is_malformed) for each in pair
    )
    same(real, ours)


def _watch_connections(port: int) -> SystemClient:
    """Return a client that collects all events about connections, except those of its own login."""
    watcher = SystemClient(port, "sys", name="events")
    watcher.await_queued_events()
    watcher.subscribe("$SYS.SERVER.*.CLIENT.AUTH.ERR")
    watcher.subscribe("$SYS.ACCOUNT.>")
    return watcher


def _take_events(watcher: SystemClient, suffixes: Sequence[str], *, is_real: bool) -> list[tuple[str, Json]]:
    """Wait for the events of one client, and check that their subjects end in ``suffixes``, in that order.

    nats-server publishes DISCONNECT from a goroutine of its own, so that event can overtake the one before it.
    """
    for suffix in suffixes:
        watcher.await_message(suffix, suffixes.count(suffix))
    watcher.await_queued_events()
    events = [event for event in watcher.messages if ".ACCOUNT.SYS." not in event[0]]
    watcher.messages.clear()
    if is_real and len(events) > 1 and events[-2][0].endswith(".DISCONNECT"):
        events[-2:] = events[-1], events[-2]
    subjects = [subject for subject, _ in events]
    assert len(subjects) == len(suffixes), subjects
    assert all(map(str.endswith, subjects, suffixes, strict=True)), subjects
    return events


VISIT: Final = ("B.SERVER.CONNS", "B.CONNECT", "B.SERVER.CONNS", "B.DISCONNECT")
REFUSAL: Final = ("AUTH.ERR", "$G.DISCONNECT")


@pytest.mark.req(
    "EVT-SYS-001", "EVT-SYS-002", "EVT-SYS-003", "EVT-SYS-004", "EVT-GEN-001", "EVT-GEN-006", "EVT-REQ-004"
)
def test_connect_and_disconnect_events_match_nats_server(own_pair: Pair) -> None:
    """Clients that connect, are rejected, leave or are kicked cause the same events in the same order."""
    seen: list[list[tuple[str, Json]]] = []
    for port, system, _, server_id in own_pair:
        watcher = _watch_connections(port)
        take = partial(_take_events, watcher, is_real=port == own_pair.real.port)
        client = SystemClient(port, "b", name="comes")
        client.publish("x", "1234")
        client.close()
        events = take(VISIT)
        kicked = SystemClient(port, "b", name="kicked")
        listed = system.ask("$SYS.REQ.ACCOUNT.B.CONNZ")
        cid = listed["data"]["connections"][0]["cid"]  # type: ignore[index,call-overload]
        system.ask(f"$SYS.REQ.SERVER.{server_id}.KICK", f'{{"cid":{cid}}}')
        assert kicked.is_closed()
        kicked.close()
        events += take(VISIT)
        with pytest.raises((AssertionError, ConnectionError)):
            SystemClient(port, "b", "wrong", name="refused")
        events += take(REFUSAL)
        seen.append([(subject.replace(server_id, "ID"), comparable(value)) for subject, value in events])
        watcher.close()
    real, ours = seen
    assert ours == real


@pytest.mark.req("EVT-SYS-005")
@pytest.mark.long
def test_statsz_event_has_the_same_fields(own_pair: Pair) -> None:
    """A server publishes its statistics soon after a client subscribes."""
    for _, system, _, server_id in own_pair:
        system.subscribe(f"$SYS.SERVER.{server_id}.STATSZ")
    real, ours = (each.system.await_message(".STATSZ")[0] for each in own_pair)
    assert keys(ours) == keys(real)


API_REQUESTS: Final = [
    ("STREAM.CREATE.S", '{"name":"S","subjects":["s.*"],"storage":"memory"}'),
    ("STREAM.UPDATE.S", '{"name":"S","subjects":["s.*"],"storage":"memory","max_msgs":5}'),
    ("STREAM.CREATE.S", "{"),
    ("STREAM.INFO.S", ""),
    ("STREAM.INFO.NO", ""),
    ("STREAM.MSG.GET.S", '{"seq":1}'),
    ("STREAM.MSG.GET.S", '{"seq":9}'),
    ("STREAM.LEADER.STEPDOWN.S", ""),
    ("STREAM.NAMES", ""),
    ("INFO", ""),
    ("NOPE", ""),
    ("STREAM.DELETE.S", ""),
]


@pytest.mark.req("EVT-ADV-001", "EVT-GEN-002", "EVT-GEN-006")
def test_api_audit_advisories_match_nats_server(own_pair: Pair) -> None:
    """Every API request except a successful message get causes an advisory with its client and its response."""
    reported: list[list[dict[str, Json]]] = []
    for port, *_ in own_pair:
        client = SystemClient(port, "a", name="auditor")
        client.subscribe("$JS.EVENT.ADVISORY.API")
        audited = 0
        for subject, body in API_REQUESTS:
            client.ask(f"$JS.API.{subject}", body, may_be_ignored=subject == "NOPE")
            # nats-server publishes an advisory after the response, so the next request could overtake it.
            audited += subject != "NOPE" and body != '{"seq":1}'
            client.await_message("ADVISORY.API", audited)
            client.ask("s.1", "1")
        reported.append(
            [value for subject, value in client.messages if subject.endswith(".API") and isinstance(value, dict)]
        )
        client.close()
    for events in reported:
        for event in events:
            event["response"] = json.loads(str(event["response"])).get("error", "an answer")
    real, ours = ([comparable(event) for event in events] for events in reported)
    assert ours == real
    assert [keys(event) for event in ours] == [keys(event) for event in real]


@pytest.mark.req("EVT-SYS-006")
def test_shutdown_event_is_published_before_exit() -> None:
    """A stopping server publishes a shutdown event to its clients. nats-server 2.15.3 no longer does."""
    with ServedInThread(OPTIONS) as server:
        watcher = SystemClient(server.port, "sys")
        watcher.subscribe("$SYS.SERVER.*.SHUTDOWN")
    (said,) = watcher.await_message(".SHUTDOWN")
    watcher.close()
    assert keys(said)[:4] == ["name", "host", "id", "ver"]


@pytest.mark.req("EVT-REQ-007")
def test_only_the_system_account_can_purge_an_account(own_pair: Pair) -> None:
    """Only the system account may delete all streams of an account."""
    for port, system, *_ in own_pair:
        client = SystemClient(port, "a", name="owner")
        client.ask("$JS.API.STREAM.CREATE.P", '{"name":"P","storage":"memory"}')
        assert client.ask("$JS.API.ACCOUNT.PURGE.A", may_be_ignored=True) is None
        assert keys(client.ask("$JS.API.STREAM.INFO.P"))[1] == "total"
        for account in ("NO", "A"):
            answer = system.ask(f"$JS.API.ACCOUNT.PURGE.{account}")
            assert answer == {"type": "io.nats.jetstream.api.v1.account_purge_response", "initiated": True}
        answer = eventually(partial(client.ask, "$JS.API.STREAM.INFO.P"), lambda info: "error" in keys(info))
        assert "error" in keys(answer), "the stream is still there"
        client.close()


@pytest.mark.req("EVT-REQ-007")
@pytest.mark.parametrize(
    "subject",
    ["META.LEADER.STEPDOWN", "SERVER.REMOVE", "SERVER.EVACUATE", "META.RESCUE", "ACCOUNT.STREAM.MOVE.A.S"],
)
def test_standalone_server_ignores_cluster_only_requests(pair: Pair, subject: str) -> None:
    """A standalone server does not respond to requests that need a cluster."""
    clients = [client for each in pair for client in (each.system, each.user)]
    asked = [client.ask(f"$JS.API.{subject}", "{}", may_be_ignored=True) for client in clients]
    assert asked == [None] * 4


OPEN_TO_ALL: Final = "accounts { $SYS { users: [{user: sys, password: pw}] } }\n"
CLOSED_TO_SOME: Final = (
    "accounts { $SYS { users: [{user: sys, password: pw}] }, A { users: [{user: a, password: pw}] } }\n"
)
_ADMITTED: Final = ("$G.CONNECT", "$G.DISCONNECT")
_GONE: Final = ("$G.DISCONNECT",)
STRANGERS: Final[dict[bytes, dict[str, tuple[str, ...]]]] = {
    b"": {OPEN_TO_ALL: _GONE, CLOSED_TO_SOME: _GONE},
    b"PING\r\n": {OPEN_TO_ALL: _ADMITTED, CLOSED_TO_SOME: REFUSAL},
    b'CONNECT {"verbose":false}\r\nPING\r\n': {OPEN_TO_ALL: _ADMITTED, CLOSED_TO_SOME: REFUSAL},
    b"NONSENSE\r\n": {OPEN_TO_ALL: _ADMITTED, CLOSED_TO_SOME: REFUSAL},
    b"CONNECT {\r\n": {OPEN_TO_ALL: _GONE, CLOSED_TO_SOME: _GONE},
}
"""What each anonymous client sends, and the events that it causes in each configuration."""


def told_of_strangers(server: ServerProcess, config: str) -> list[tuple[str, Json, Json]]:
    """Connect and disconnect anonymous clients. Return the subject, the reason and the account of each event."""
    watcher = _watch_connections(server.port)
    published: list[tuple[str, Json]] = []
    for sent, suffixes in STRANGERS.items():
        with socket.create_connection((server.host, server.port)) as unknown:
            unknown.recv(1 << 16)
            if sent:
                unknown.sendall(sent)
                unknown.recv(1 << 16)
        published += _take_events(watcher, suffixes[config], is_real=isinstance(server, RealServer))
    events: list[tuple[str, Json, Json]] = []
    for subject, event in published:
        assert isinstance(event, dict)
        client = event["client"]
        assert isinstance(client, dict)
        reason = event.get("reason")
        gone = reason in ("Read Error", "Client Closed")  # Which one depends on the last read.
        events.append((".".join(subject.split(".")[-2:]), "gone" if gone else reason, client["acc"]))
    watcher.close()
    return events


@pytest.mark.req("EVT-SYS-001", "EVT-SYS-002", "EVT-SYS-003", "EVT-SYS-004")
@pytest.mark.parametrize("config", [OPEN_TO_ALL, CLOSED_TO_SOME])
def test_events_for_anonymous_clients_match_nats_server(config: str) -> None:
    """Anonymous clients cause events in the global account, even if they send nothing."""
    with RealServer(config=config, jetstream=False) as real, FollowingServer(config=config, jetstream=False) as ours:
        assert told_of_strangers(ours, config) == told_of_strangers(real, config)
