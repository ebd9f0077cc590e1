"""The stream API for readers: which endpoints exist, who may use them, and how responses are paged."""

import json
import socket
from itertools import product
from typing import Final

import pytest

from refjs.reference import subjects
from refjs.testing.peer import RealServer
from tests.differential.following import FollowingServer
from tests.differential.layouts.deployment import Deployment
from tests.differential.layouts.pool import Servers, connected
from tests.support.requester import Json, Requester

pytestmark = pytest.mark.peer

ENDPOINTS: Final = (
    *("INFO", "STREAM.CREATE.S", "STREAM.UPDATE.S", "STREAM.NAMES", "STREAM.LIST", "STREAM.INFO.S", "STREAM.DELETE.S"),
    *("STREAM.PURGE.S", "STREAM.SNAPSHOT.S", "STREAM.RESTORE.S", "STREAM.MSG.GET.S", "STREAM.MSG.DELETE.S"),
    *("STREAM.LEADER.STEPDOWN.S", "STREAM.PEER.REMOVE.S", "STREAM.PEER.EVACUATE.S", "STREAM.CANCEL_MOVE.S"),
)
SYSTEM: Final = """
accounts {
  A { jetstream: enabled, users: [{user: ann, password: plain}] }
  SYS { users: [{user: admin, password: plain}] }
}
system_account: SYS
"""


@pytest.mark.req("STR-API-002", "STR-API-004", "STR-API-005")
def test_each_api_subject_gets_a_response_of_its_own_type(servers: Servers) -> None:
    """Each API subject gets a response of its own type, about the stream that the subject names."""
    # A nats-server cluster does not respond to a snapshot request for a missing stream (docs/lists/differences.md).
    endpoints = [each for each in ENDPOINTS if servers.layout.hubs == 1 or "SNAPSHOT" not in each]
    with servers.pair() as pair, connected(pair) as both:
        answers = [[each.request(f"$JS.API.{endpoint}", b'{"x":1}') for endpoint in endpoints] for each in both]
    assert answers[1] == answers[0]
    kinds = [json.loads(answer)["type"] for answer in answers[0]]
    assert len(set(kinds)) == len(endpoints)


def _ask_as_admin(server: Deployment, endpoint: str) -> Json:
    with socket.create_connection((server.host, server.port), timeout=5) as client, client.makefile("rb") as lines:
        login = b'CONNECT {"verbose":false,"user":"admin","pass":"plain"}\r\n'
        client.sendall(login + b"SUB r 1\r\nPUB $JS.API.%b r 2\r\n{}\r\n" % endpoint.encode())
        line = lines.readline()
        while not line.startswith(b"MSG"):
            line = lines.readline()
        answer: Json = json.loads(lines.read(int(line.split()[-1])))
        return answer


@pytest.mark.req("STR-API-003", "STR-API-013")
@pytest.mark.layouts("standalone", "cluster", "operator", "callout")  # No leaf node links the system account.
def test_the_system_account_has_no_streams(servers: Servers) -> None:
    """Both servers tell a client of the system account that JetStream is unavailable, whatever the request."""
    with servers.pair(SYSTEM) as (real, ours):
        for endpoint in ("INFO", "STREAM.NAMES", "STREAM.MSG.GET.S", "STREAM.PEER.REMOVE.S", "CONSUMER.NAMES.S", "FOO"):
            assert _ask_as_admin(ours, endpoint) == _ask_as_admin(real, endpoint), endpoint


@pytest.mark.peer("2.15.4")
@pytest.mark.req("PRO-SUB-009", "STR-INF-012")
def test_stream_names_filter_matches_nats_server_for_every_short_pattern() -> None:
    """The filter may be malformed: it can have empty tokens, and ``>`` in any position."""
    filters = [".".join(("p", *rest)) for size in (1, 2, 3) for rest in product(("a", "*", ">", ""), repeat=size)]
    filters += ["p.b", "p.b.>", "p.>.b", "p.*.b"]
    captured = list(filter(subjects.is_valid, filters))
    found: list[set[tuple[str, str]]] = []
    for server in (RealServer(), FollowingServer()):
        with server as process, Requester((process.host, process.port)) as requester:
            found.append(set())
            for subject in captured:
                requester.ask("STREAM.CREATE.S", {"name": "S", "subjects": [subject], "storage": "memory"})
                found[-1] |= {(subject, f) for f in filters if requester.ask("STREAM.NAMES", {"subject": f})["total"]}
                requester.ask("STREAM.DELETE.S")
    assert ("p.a", "p.>.b") in found[0]
    assert found[1] == found[0]
    assert {pair for pair in product(captured, filters) if subjects.overlap(*pair)} == found[0]


@pytest.mark.slow
@pytest.mark.req("STR-INF-005", "STR-API-015")
def test_stream_info_pages_subjects_by_100000() -> None:
    """The first page has the first subjects in order, and later pages start at the requested offset."""
    shown: list[list[object]] = []
    for server in (RealServer(), FollowingServer()):
        with server as process, Requester((process.host, process.port)) as requester:
            requester.ask("STREAM.CREATE.S", {"name": "S", "subjects": ["s.*"], "storage": "memory"})
            for number in range(100_010):
                requester.publish(f"s.{number}", b"_R.ignored" if number % 1000 == 0 else b"_X")
            requester.request("s.last")
            pages: list[object] = []
            for offset in (0, 5, 100_005, 200_000):
                answer = requester.ask("STREAM.INFO.S", {"subjects_filter": ">", "offset": offset})
                state = answer["state"]
                assert isinstance(state, dict)
                found = state.get("subjects")
                subjects = list(found) if isinstance(found, dict) else []
                pages.append(
                    [answer["total"], answer["offset"], answer["limit"], len(subjects), subjects[:3], subjects[-3:]]
                )
            shown.append(pages)
    assert shown[1] == shown[0]
