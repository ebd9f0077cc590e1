"""Given the same state, refjs encodes an API response with the same bytes as nats-server."""

import json
from base64 import b64decode
from collections.abc import Iterator

import pytest

from refjs.core.api_json import answers
from refjs.core.api_json.answers import Page
from refjs.core.api_json.consumer_requests import decode_consumer_create
from refjs.core.api_json.stream_config_request import decode_stream_config
from refjs.core.errors.table import (
    CONSUMER_NOT_FOUND,
    NO_MESSAGE_FOUND,
    SEQUENCE_NOT_FOUND,
    STREAM_NOT_FOUND,
    STREAM_WRONG_LAST_SEQUENCE,
    ApiError,
)
from refjs.core.types.json_text import encode_int_map
from refjs.core.types.message import StoredMessage
from refjs.core.types.records import (
    AccountInfo,
    AccountLimitsInfo,
    ConsumerInfo,
    SequenceInfo,
    StreamInfo,
    StreamState,
)
from refjs.core.types.time_text import parse_time
from refjs.testing.peer import RealServer
from tests.released_server import followed
from tests.support.requester import Json, Requester

pytestmark = pytest.mark.peer

STREAM: dict[str, Json] = {
    "name": "A",
    "description": "a <b> & \u20ac",
    "subjects": ["a.>", "b.*"],
    "max_msgs": 100,
    "placement": {"cluster": "C", "tags": ["x"]},
    "consumer_limits": {"max_ack_pending": 50},
    "metadata": {"zone": "1", "app": "2"},
    "first_seq": 5,
}
CONSUMERS: list[dict[str, Json]] = [
    {
        "durable_name": "C",
        "description": "d",
        "ack_policy": "explicit",
        "backoff": [1_000_000_000, 2_000_000_000],
        "filter_subject": "a.1",
        "headers_only": True,
        "max_batch": 5,
        "max_expires": 1_000_000_000,
        "max_bytes": 100,
        "mem_storage": True,
        "metadata": {"a": "b"},
        "deliver_group": "g",
        "inactive_threshold": 1_000_000_000_000,
    },
    {
        "name": "P",
        "ack_policy": "all",
        "deliver_subject": "p.p",
        "flow_control": True,
        "idle_heartbeat": 1_000_000_000,
        "filter_subjects": ["a.1", "a.2"],
        "deliver_policy": "by_start_sequence",
        "opt_start_seq": 2,
        "replay_policy": "original",
    },
    {"name": "T", "deliver_policy": "by_start_time", "opt_start_time": "2020-01-01T00:00:00.5Z"},
]


@pytest.fixture(scope="module")
def server() -> Iterator[Requester]:
    """A connection to a nats-server that has a stream, some messages and consumers."""
    with RealServer(jetstream=True) as process, Requester((process.host, process.port)) as requester:
        requester.ask("STREAM.CREATE.A", STREAM)
        for subject, headers, payload in (
            ("a.1", b"", b"hello"),
            ("a.2", b"NATS/1.0\r\nK: v\r\n\r\n", b"x"),
            ("a.1", b"", b""),
            ("b.1", b"", b"z"),
        ):
            requester.request(subject, payload, headers)
        requester.ask("STREAM.MSG.DELETE.A", {"seq": 7})
        for config in CONSUMERS:
            name = config.get("durable_name") or config["name"]
            requester.ask(f"CONSUMER.CREATE.A.{name}", {"stream_name": "A", "config": config})
        yield requester


def member(value: Json, name: str) -> dict[str, Json]:
    """Return a field that is an object."""
    assert isinstance(value, dict)
    inner = value[name]
    assert isinstance(inner, dict)
    return inner


def number(value: Json, name: str) -> int:
    """Return a field that is a number, or 0 if it is missing."""
    assert isinstance(value, dict)
    found = value.get(name, 0)
    assert isinstance(found, int)
    return found


def text(value: Json, name: str) -> str:
    """Return a field that is a string."""
    assert isinstance(value, dict)
    found = value[name]
    assert isinstance(found, str)
    return found


def stored_metadata(config: dict[str, Json]) -> dict[str, str]:
    """Return the metadata in a response without the entries that the server adds."""
    shown = member(config, "metadata")
    return {key: str(value) for key, value in shown.items() if key not in ("_nats.ver", "_nats.level")}


def stream_info(answer: Json) -> StreamInfo:
    """Return the stream info in a response."""
    assert isinstance(answer, dict)
    config = member(answer, "config")
    request = decode_stream_config(json.dumps(config).encode(), followed())
    assert not isinstance(request, ApiError)
    request.config.metadata = stored_metadata(config)
    state = member(answer, "state")
    subjects, deleted = state.get("subjects"), state.get("deleted")
    return StreamInfo(
        request.config,
        parse_time(text(answer, "created")),
        StreamState(
            messages=number(state, "messages"),
            bytes=number(state, "bytes"),
            first_seq=number(state, "first_seq"),
            first_ts=parse_time(text(state, "first_ts")),
            last_seq=number(state, "last_seq"),
            last_ts=parse_time(text(state, "last_ts")),
            num_subjects=number(state, "num_subjects"),
            num_deleted=number(state, "num_deleted"),
            consumer_count=number(state, "consumer_count"),
            deleted=",".join(map(str, deleted)) if isinstance(deleted, list) else "",
            subjects=encode_int_map({name: number(subjects, name) for name in subjects})[1:-1]
            if isinstance(subjects, dict)
            else "",
        ),
        parse_time(text(answer, "ts")),
    )


def sequences(value: dict[str, Json]) -> SequenceInfo:
    """Return a pair of sequences."""
    active = parse_time(text(value, "last_active")) if "last_active" in value else 0
    return SequenceInfo(number(value, "consumer_seq"), number(value, "stream_seq"), active)


def consumer_info(answer: Json) -> ConsumerInfo:
    """Return the consumer info in a response."""
    assert isinstance(answer, dict)
    config = member(answer, "config")
    body = json.dumps({"stream_name": "A", "config": config}).encode()
    request = decode_consumer_create(body, followed())
    assert not isinstance(request, ApiError)
    request.config.metadata = stored_metadata(config)
    return ConsumerInfo(
        text(answer, "stream_name"),
        text(answer, "name"),
        parse_time(text(answer, "created")),
        request.config,
        sequences(member(answer, "delivered")),
        sequences(member(answer, "ack_floor")),
        number(answer, "num_ack_pending"),
        number(answer, "num_redelivered"),
        number(answer, "num_waiting"),
        number(answer, "num_pending"),
        parse_time(text(answer, "ts")),
    )


@pytest.mark.req("STR-API-023", "STR-CFG-040", "STR-CRT-002", "STR-UPD-010", "STR-CFG-037")
def test_stream_create_and_update_responses_are_byte_identical(server: Requester) -> None:
    """CREATE and UPDATE are answered with the same bytes."""
    body = json.dumps(STREAM).encode()
    created = server.request("$JS.API.STREAM.CREATE.A", body)
    assert answers.encode_stream_create_response(stream_info(json.loads(created)), followed()) == created
    updated = server.request("$JS.API.STREAM.UPDATE.A", body)
    assert answers.encode_stream_update_response(stream_info(json.loads(updated)), followed()) == updated


@pytest.mark.req("STR-INF-001", "STR-INF-002", "STR-INF-003", "STR-INF-004")
@pytest.mark.parametrize("asked", [b"", b'{"deleted_details":true}', b'{"subjects_filter":">"}'])
def test_stream_info_response_is_byte_identical(server: Requester, asked: bytes) -> None:
    """INFO is answered with the same bytes, with details and without."""
    shown = server.request("$JS.API.STREAM.INFO.A", asked)
    answer = json.loads(shown)
    page = Page(answer["total"], answer["offset"], answer["limit"])
    leader = answer["cluster"]["leader"]
    assert answers.stream_info(stream_info(answer), page, followed(), leader=leader) == shown


@pytest.mark.req("STR-INF-010", "STR-INF-011", "CON-API-014", "CON-API-015")
def test_names_and_list_responses_are_byte_identical(server: Requester) -> None:
    """NAMES and LIST of streams and consumers are answered with the same bytes, empty pages too."""
    names = server.request("$JS.API.STREAM.NAMES")
    assert answers.stream_names(Page(1, 0, 1024), ["A"]) == names
    assert answers.stream_names(Page(1, 1, 1024), []) == server.request("$JS.API.STREAM.NAMES", b'{"offset":5}')
    listed = server.request("$JS.API.STREAM.LIST")
    items = [answers.stream_list_item_json(stream_info(entry), followed()) for entry in json.loads(listed)["streams"]]
    assert answers.encode_stream_list_response(items, Page(1, 0, 256), [], {}) == listed
    assert answers.encode_consumer_names_response(Page(3, 0, 1024), ["C", "P", "T"]) == server.request(
        "$JS.API.CONSUMER.NAMES.A"
    )
    shown = server.request("$JS.API.CONSUMER.LIST.A")
    consumers = [consumer_info(entry) for entry in json.loads(shown)["consumers"]]
    assert answers.encode_consumer_list_response(Page(3, 0, 256), consumers) == shown
    assert answers.encode_consumer_list_response(Page(3, 3, 256), []) == server.request(
        "$JS.API.CONSUMER.LIST.A", b'{"offset":9}'
    )


@pytest.mark.req("CON-API-011", "CON-POS-008")
@pytest.mark.parametrize("name", ["C", "P", "T"])
def test_consumer_info_response_is_byte_identical(server: Requester, name: str) -> None:
    """INFO of a consumer is answered with the same bytes."""
    shown = server.request(f"$JS.API.CONSUMER.INFO.A.{name}")
    assert answers.consumer("consumer_info_response", consumer_info(json.loads(shown)), followed()) == shown


@pytest.mark.req("STR-MGET-001", "STR-DIR-005")
@pytest.mark.parametrize("seq", [5, 6, 8])
@pytest.mark.parametrize("no_headers", [False, True])
def test_message_get_response_is_byte_identical(server: Requester, seq: int, *, no_headers: bool) -> None:
    """MSG.GET is answered with the same bytes, whichever parts of the message are empty."""
    shown = server.request("$JS.API.STREAM.MSG.GET.A", json.dumps({"seq": seq, "no_hdr": no_headers}).encode())
    message = json.loads(shown)["message"]
    block, payload = b64decode(message.get("hdrs", "")), b64decode(message.get("data", ""))
    stored = StoredMessage(seq, parse_time(message["time"]), message["subject"].encode(), len(block), block + payload)
    assert answers.encode_stream_msg_get_response(stored, no_headers=no_headers) == shown


@pytest.mark.req("STR-API-020")
def test_account_info_response_is_byte_identical(server: Requester) -> None:
    """INFO of the account is answered with the same bytes."""
    shown = server.request("$JS.API.INFO")
    answer = json.loads(shown)
    counts = {name: answer[name] for name in ("memory", "storage", "reserved_memory", "reserved_storage")}
    info = AccountInfo(
        **counts,
        streams=answer["streams"],
        consumers=answer["consumers"],
        limits=AccountLimitsInfo(**answer["limits"]),
        api_total=answer["api"]["total"],
        api_errors=answer["api"]["errors"],
    )
    assert answers.encode_account_info(info, followed()) == shown


@pytest.mark.req("STR-API-030", "ERR-GEN-001", "STR-INF-006", "ERR-10059", "ERR-10014", "ERR-10037", "ERR-10043")
@pytest.mark.parametrize(
    ("endpoint", "kind", "body", "error"),
    [
        ("STREAM.INFO.X", "stream_info_response", b"", STREAM_NOT_FOUND),
        ("STREAM.PURGE.X", "stream_purge_response", b"", STREAM_NOT_FOUND),
        ("STREAM.DELETE.X", "stream_delete_response", b"", STREAM_NOT_FOUND),
        ("STREAM.MSG.GET.A", "stream_msg_get_response", b'{"seq":99}', NO_MESSAGE_FOUND),
        ("STREAM.MSG.DELETE.A", "stream_msg_delete_response", b'{"seq":7}', SEQUENCE_NOT_FOUND.filled(7)),
        ("CONSUMER.NAMES.X", "consumer_names_response", b"", STREAM_NOT_FOUND),
        ("CONSUMER.LIST.X", "consumer_list_response", b"", STREAM_NOT_FOUND),
        ("CONSUMER.INFO.A.X", "consumer_info_response", b"", CONSUMER_NOT_FOUND),
        ("CONSUMER.DELETE.A.X", "consumer_delete_response", b"", CONSUMER_NOT_FOUND),
    ],
)
def test_error_responses_are_byte_identical(
    server: Requester, endpoint: str, kind: str, body: bytes, error: ApiError
) -> None:
    """An error response has the same bytes, including the fields that its endpoint always has."""
    assert answers.encode_error_response(kind, error) == server.request(f"$JS.API.{endpoint}", body)


@pytest.mark.req("STR-PUB-002", "ERR-GEN-002")
def test_pub_acks_are_byte_identical(server: Requester) -> None:
    """A publish ack and a publish error have the same bytes."""
    prefix = answers.pub_ack_prefix("A", "")
    first = server.request("b.q", b"", b"NATS/1.0\r\nNats-Msg-Id: 1\r\n\r\n")
    seq = json.loads(first)["seq"]
    assert first == prefix + b"%d}" % seq
    wrong = server.request("b.q", b"", b"NATS/1.0\r\nNats-Expected-Last-Sequence: 999\r\n\r\n")
    assert wrong == answers.encode_pub_ack_error("A", STREAM_WRONG_LAST_SEQUENCE.filled(seq))
