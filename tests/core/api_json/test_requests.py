"""Decoding of API requests, and how it differs between releases."""

import pytest

from refjs.core.api_json.consumer_requests import decode_consumer_create, decode_consumer_pause
from refjs.core.api_json.delivery_requests import PullDemand, decode_nak_delay, decode_pull_request
from refjs.core.api_json.stream_config_request import decode_stream_config
from refjs.core.api_json.stream_requests import (
    MessageGetRequest,
    PurgeRequest,
    decode_message_get,
    decode_purge,
    decode_stream_names,
)
from refjs.core.errors.table import INVALID_JSON, ApiError
from refjs.core.types.config import DeliverPolicy, Discard, Placement
from refjs.core.types.release_behaviour import DEFAULT, profile
from refjs.core.types.units import SECOND


@pytest.mark.req("STR-API-006", "STR-API-007", "ERR-GEN-008")
def test_json_strictness_and_error_text_depend_on_the_release() -> None:
    """2.11 ignores unknown fields, 2.10 does not say what is wrong with broken JSON."""
    for body in (b'{"name":"Z","foo":1}', b'{"placement":{"foo":1},"sources":[{"name":"O","external":{"foo":1}}]}'):
        assert not isinstance(decode_stream_config(body, profile("2.11.0")), ApiError)
        assert isinstance(decode_stream_config(body, DEFAULT), ApiError)
    refused = decode_stream_config(b"{", profile("2.10.25"))
    assert isinstance(refused, ApiError)
    assert refused.has_same_error_code(INVALID_JSON)
    assert refused.text == "invalid JSON"


@pytest.mark.req("STR-API-006")
def test_field_from_a_later_release_is_treated_as_unknown() -> None:
    """A field that a later release added is ignored or rejected like any other unknown field."""
    body = b'{"name": "A", "allow_atomic": true, "sources": [{"name": "B", "consumer": {"name": "C"}}]}'
    ignored = decode_stream_config(body, profile("2.11.0"))
    assert not isinstance(ignored, ApiError)
    assert not ignored.config.allow_atomic
    assert ignored.config.sources[0].consumer is None
    refused = decode_stream_config(body, profile("2.12.0"))
    assert isinstance(refused, ApiError)
    assert refused.text == 'invalid JSON: json: unknown field "consumer"'


@pytest.mark.req("STR-API-024", "STR-API-027")
def test_repeated_struct_and_map_fields_are_merged() -> None:
    """Structs and maps are merged and all other values are replaced, even across several JSON values in one body."""
    request = decode_stream_config(
        b'{"placement":{"cluster":"C"},"metadata":{"a":"1"}} {"placement":{"tags":["t"]},"metadata":{"b":"2"}}', DEFAULT
    )
    assert not isinstance(request, ApiError)
    assert request.config.placement == Placement("C", ["t"])
    assert request.config.metadata == {"a": "1", "b": "2"}


@pytest.mark.req("STR-API-031")
def test_enum_values_are_matched_as_raw_json_text() -> None:
    """An escaped enum value is invalid, ``discard`` is case-insensitive, and ``undefined`` means deliver all."""
    said = decode_stream_config(b'{"discard":"NeW"}', DEFAULT)
    assert not isinstance(said, ApiError)
    assert said.config.discard is Discard.NEW
    for body in (b'{"discard":"n\\u0065w"}', b'{"retention":"limit\\u0073"}', b'{"storage":"File"}'):
        assert isinstance(decode_stream_config(body, DEFAULT), ApiError)
    policy = b'{"stream_name":"S","config":{"deliver_policy":"undefined"}}'
    request = decode_consumer_create(policy, DEFAULT)
    assert not isinstance(request, ApiError)
    assert request.config.deliver_policy is DeliverPolicy.ALL


@pytest.mark.req("STR-API-010", "STR-API-014")
def test_non_json_body_and_negative_offset_use_defaults() -> None:
    """An optional body that does not look like JSON counts as empty, and a negative offset counts as zero."""
    assert decode_purge(b"junk", DEFAULT) == PurgeRequest()
    page = decode_stream_names(b'{"offset":-5}', DEFAULT)
    assert not isinstance(page, ApiError)
    assert page.offset == 0


@pytest.mark.req("STR-MGET-001")
def test_message_get_accepts_seq_with_next_by_subj() -> None:
    """``next_by_subj`` may start at a sequence."""
    wanted = MessageGetRequest(seq=3, next_by_subj="a.*")
    assert decode_message_get(b'{"seq":3,"next_by_subj":"a.*"}', DEFAULT) == wanted


@pytest.mark.req("CON-PUL-002")
@pytest.mark.parametrize(
    ("body", "demand"),
    [
        (b"", PullDemand()),
        (b"5", PullDemand(5)),
        (b" +3\n", PullDemand(3)),
        (b"5x", PullDemand()),
        (b"99999999999999999999", PullDemand()),
        (b'{"batch":2,"foo":5}', PullDemand(2, is_json=True)),
        (b'{"BATCH":2,"no_wait":true,"expires":5}', PullDemand(2, expires=5, no_wait=True, is_json=True)),
    ],
)
def test_a_pull_request_is_a_number_or_json(body: bytes, demand: PullDemand) -> None:
    """A pull request that is neither a number nor JSON asks for one message."""
    assert decode_pull_request(body) == demand


@pytest.mark.req("CON-ACK-005")
@pytest.mark.parametrize(
    ("text", "delay"),
    [(b"", 0), (b' {"delay":5} ', 5), (b"1.5s", SECOND + SECOND // 2), (b"soon", 0), (b'{"delay":"x"}', 0)],
)
def test_nak_delay_is_parsed_from_json_or_a_duration(text: bytes, delay: int) -> None:
    """A NAK's delay is JSON or a duration, and any other text means no delay."""
    assert decode_nak_delay(text) == delay


@pytest.mark.req("CON-PAU-001", "STR-API-010")
def test_malformed_json_pause_request_is_rejected() -> None:
    """A JSON array is rejected, and only a body that does not look like JSON counts as empty."""
    assert [decode_consumer_pause(body, DEFAULT) for body in (b"", b"junk", b"{}")] == [None, None, None]
    for body in (b"[]", b" [1]", b"[", b'{"pause_until":5}'):
        assert isinstance(decode_consumer_pause(body, DEFAULT), ApiError)
