"""Cases in which random traces showed a difference from nats-server."""

import pytest

from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.compare import json_body_of
from refjs.conform.traces.run import normalized_refjs_replies


@pytest.mark.req("STR-TRF-006")
def test_subject_with_an_empty_token_counts_as_pending() -> None:
    """If the count missed the message, it would become negative at the delivery."""
    builder = TraceBuilder()
    builder.create(subject_transform={"src": "%.*.*", "dest": "%.{{split(1,x)}}.{{wildcard(2)}}"})
    builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": {"durable_name": "C"}})
    builder.publish("%.x.a")
    lane = builder.ask("CONSUMER.INFO.%S.C")
    assert json_body_of(normalized_refjs_replies(builder.trace())[lane][0])["num_pending"] == 1


@pytest.mark.req("STR-BAT-001")
def test_a_message_with_an_empty_batch_id_is_stored_at_once() -> None:
    """The stream does not even have to allow atomic batches."""
    builder = TraceBuilder()
    builder.create()
    lane = builder.publish("%.a", headers={"Nats-Batch-Id": ""})
    assert json_body_of(normalized_refjs_replies(builder.trace())[lane][0]) == {"stream": "%S", "seq": 1}


@pytest.mark.req("STR-MIR-002")
def test_pedantic_mode_rejects_mirror_direct_if_origin_lacks_direct() -> None:
    """Without pedantic mode, the server clears the setting."""
    builder = TraceBuilder()
    builder.create()
    lane = builder.create("%C", subjects=None, mirror={"name": "%S"}, mirror_direct=True, pedantic=True)
    assert "'err_code': 10157" in str(normalized_refjs_replies(builder.trace())[lane][0])
