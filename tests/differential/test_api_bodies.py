"""refjs rejects the same malformed request bodies as nats-server, with the same messages."""

import json
from collections.abc import Callable, Iterator
from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from refjs.core.api_json import delivery_requests, stream_config_request, stream_requests
from refjs.core.api_json.consumer_requests import decode_consumer_create
from refjs.core.api_json.fields import is_empty_request
from refjs.core.errors.table import BAD_REQUEST, INVALID_JSON, NOT_EMPTY_REQUEST, ApiError
from refjs.core.jetstream.consumers.pull_requests import refusal_of
from refjs.core.types.config import ConsumerConfig, PriorityPolicy
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.testing.peer import RealServer, distributed_nats_server
from tests.differential.api_bodies import FIELDS, PULLS, SYNTAX, TIMES
from tests.released_server import followed
from tests.support.requester import Json, Requester, error_of

pytestmark = pytest.mark.peer

Decoder = Callable[[bytes, ReleaseBehaviour], object]

ENDPOINTS: Final[list[tuple[str, Decoder]]] = [
    ("STREAM.CREATE.Z", stream_config_request.decode_stream_config),
    ("STREAM.PURGE.Z", stream_requests.decode_purge),
    ("STREAM.MSG.GET.Z", stream_requests.decode_message_get),
    ("STREAM.MSG.DELETE.Z", stream_requests.decode_message_delete),
    ("STREAM.INFO.Z", stream_requests.decode_stream_info),
    ("STREAM.NAMES", stream_requests.decode_stream_names),
    ("STREAM.LIST", stream_requests.decode_stream_list),
]
PRIORITY_BODIES: Final = st.fixed_dictionaries(
    {},
    optional={
        "group": st.sampled_from(["g", "h", "x", ""]),
        "min_pending": st.sampled_from([0, 1, -1]),
        "min_ack_pending": st.sampled_from([0, 1, -1]),
        "id": st.sampled_from(["", "x"]),
        "batch": st.sampled_from([1, 5]),
        "priority": st.sampled_from([0, 9, 10, -1]),
        "idle_heartbeat": st.sampled_from([0, 1]),
    },
)
OF_THE_BODY: Final = (INVALID_JSON.code, BAD_REQUEST.code)


@pytest.fixture(scope="module")
def server() -> Iterator[Requester]:
    """A connection to the nats-server from PyPI, which was built with Go 1.27 and so words errors as refjs does."""
    with (
        RealServer(jetstream=True, binary=distributed_nats_server()) as process,
        Requester((process.host, process.port)) as requester,
    ):
        yield requester


def refusal(outcome: object) -> tuple[int, int, str] | None:
    """Return the error of refjs if it concerns the body itself."""
    if isinstance(outcome, ApiError) and outcome.code in OF_THE_BODY:
        return outcome.status, outcome.code, outcome.text
    return None


@pytest.mark.req(
    "STR-API-006", "STR-API-007", "STR-API-008", "STR-API-010", "STR-API-024", "STR-API-025", "STR-API-026",
    "STR-API-027", "STR-API-028", "STR-CRT-009", "STR-PRG-001", "STR-MGET-002", "STR-MDEL-003",
)  # fmt: skip
@pytest.mark.parametrize(("endpoint", "decoder"), ENDPOINTS)
def test_each_endpoint_rejects_the_same_malformed_bodies(server: Requester, endpoint: str, decoder: Decoder) -> None:
    """For every body, refjs and nats-server report the same error or both report none."""
    different = []
    for body in SYNTAX + FIELDS:
        theirs = error_of(server.ask(endpoint, body))
        theirs = theirs if theirs is not None and theirs[1] in OF_THE_BODY else None
        server.ask("STREAM.DELETE.Z")
        ours = refusal(decoder(body, followed()))
        if ours != theirs:
            different.append((body[:80], "real", theirs, "ours", ours))
    assert different == []


@pytest.mark.req("STR-API-029")
def test_timestamps_are_parsed_like_nats_server(server: Requester) -> None:
    """refjs accepts exactly the timestamps that nats-server accepts, and rejects others with the same message."""
    different = []
    for text in TIMES:
        config = {"name": "C", "deliver_policy": "by_start_time", "opt_start_time": text}
        body = json.dumps({"stream_name": "NONE", "config": config}).encode()
        theirs = error_of(server.ask("CONSUMER.CREATE.NONE.C", body))
        theirs = theirs if theirs is not None and theirs[1] in OF_THE_BODY else None
        ours = refusal(decode_consumer_create(body, followed()))
        if ours != theirs:
            different.append((text, "real", theirs, "ours", ours))
    assert different == []


@pytest.mark.req("STR-API-009", "CON-API-012")
def test_same_bodies_count_as_an_empty_request(server: Requester) -> None:
    """refjs treats a body as an empty request exactly if nats-server does."""
    for body in [b"", b"{}", b" {} ", b" {  } ", b'{"a":1}', b"[]", b"null", b" ", b"{}x", b"x", b"{"]:
        error = error_of(server.ask("STREAM.DELETE.NONE", body))
        assert error is not None
        assert is_empty_request(body) == (error[1] != NOT_EMPTY_REQUEST.code), body


@pytest.mark.req("CON-PUL-002", "CON-PUL-010", "CON-PUL-014", "CON-PRI-001")
def test_invalid_pull_requests_get_the_same_status(server: Requester) -> None:
    """An invalid pull request is answered with the same status line."""
    server.ask("STREAM.CREATE.P", {"name": "P"})
    server.ask("CONSUMER.CREATE.P.C", {"stream_name": "P", "config": {"name": "C"}})
    for body in PULLS:
        theirs = server.request("$JS.API.CONSUMER.MSG.NEXT.P.C", body)
        ours = refusal_of(delivery_requests.decode_pull_request(body), ConsumerConfig())
        assert theirs == b"NATS/1.0 %b\r\n\r\n" % ours, body
    server.ask("STREAM.DELETE.P")


@pytest.mark.req("CON-PRI-001")
def test_invalid_priority_group_pulls_get_the_same_status(server: Requester) -> None:
    """If a request has several errors, both servers report the same one under every policy."""
    server.ask("STREAM.CREATE.P", {"name": "P"})
    groups = ["g", "h"]
    for policy in PriorityPolicy:
        config: dict[str, Json] = {"durable_name": policy.value, "max_batch": 3}
        if policy is not PriorityPolicy.NONE:
            config.update(priority_policy=policy.value, priority_groups=list[Json](groups))
        server.ask(f"CONSUMER.CREATE.P.{policy}", {"stream_name": "P", "config": config})

    @given(policy=st.sampled_from(PriorityPolicy), body=PRIORITY_BODIES)
    def judge(*, policy: PriorityPolicy, body: dict[str, Json]) -> None:
        text = json.dumps({**body, "no_wait": True}).encode()
        theirs = server.request(f"$JS.API.CONSUMER.MSG.NEXT.P.{policy}", text)
        config = ConsumerConfig(priority_policy=policy, priority_groups=groups, max_batch=3)
        ours = refusal_of(delivery_requests.decode_pull_request(text), config)
        assert theirs == b"NATS/1.0 %b\r\n\r\n" % (ours or b"404 No Messages")

    judge()
    server.ask("STREAM.DELETE.P")


@pytest.mark.req("STR-DIR-003", "STR-DIR-004")
def test_invalid_direct_gets_get_the_same_status(server: Requester) -> None:
    """refjs rejects a direct get with the same status as nats-server, or both accept it."""
    server.ask("STREAM.CREATE.D", {"name": "D", "allow_direct": True})
    for body in SYNTAX + FIELDS:
        theirs = server.request("$JS.API.DIRECT.GET.D", body).split(b"\r\n")[0].decode()
        ours = delivery_requests.decode_direct_get(body).refusal or "404 Message Not Found"
        assert theirs in (f"NATS/1.0 {ours}", "NATS/1.0 404 No Results"), body[:80]
    server.ask("STREAM.DELETE.D")
