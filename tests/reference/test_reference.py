"""A whole server, driven through the JetStream API by generated traces, behaves like ``refjs.reference``."""

import os
from collections import Counter
from collections.abc import Mapping
from typing import Final

import pytest

from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import OPERATIONS, generate_trace
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import encode
from refjs.core.api_json.consumer_requests import CONSUMER_CONFIG
from refjs.core.api_json.stream_config_request import STREAM_CONFIG
from refjs.reference import JetStream, StreamConfig
from tests.search.reference import JUDGE, Comparison
from tests.support.wire_jetstream import VirtualLink, WireJetStream

TRACES: Final = 4000 if os.environ.get("HYPOTHESIS_PROFILE") == "nightly" else 300
MUST_BE_REACHED: Final = {
    *("duplicate", "redelivered", "exhausted", "paced", "full"),
    *("10054", "10060", "10070", "10071", "10077", "10100", "10109", "10111", "10116", "10165", "10166"),
    *("404 No Messages", "408 Request Timeout", "408 Requests Pending", "409 Consumer Deleted"),
    *("batch", "val", "marker", "fired", "copied", "pushed", "republished", "restart", "204 EOB"),
    *("100 Idle Heartbeat", "409 Message Size Exceeds MaxBytes", "409 Batch Completed"),
}


def enable(*features: str, stream: str = "", consumer: str = "", operations: str = "") -> dict[str, bool]:
    """Return the generator's names for some features, fields and operations, each mapped to True."""
    chosen = [each for each in OPERATIONS if each.perform.__name__ in operations.split()]
    assert len(chosen) == len(operations.split())
    names = [*features, *(each.perform.__qualname__ + each.option for each in chosen)]
    names += [f"{STREAM_CONFIG.go_type} {name}" for name in stream.split()]
    names += [f"{CONSUMER_CONFIG.go_type} {name}" for name in consumer.split()]
    return dict.fromkeys(names, True)


HEADERS: Final = (
    *("Nats-Msg-Id", "Nats-Expected-Stream", "Nats-Expected-Last-Sequence", "Nats-Expected-Last-Msg-Id"),
    *("Nats-Expected-Last-Subject-Sequence", "Nats-Expected-Last-Subject-Sequence-Subject", "Nats-Rollup", "Nats-TTL"),
)
_PUBLISHING: Final = {Option.CONSUMERS: False, Option.HEADERS: True}
_CONSUMING: Final = {Option.BOUNDARIES: False, "second stream": False} | enable(
    Option.CONSUMERS, operations="acknowledge"
)
_WAITING: Final = enable(" no_wait", " expires", "ack 0", operations="publish_burst")
FOCUSES: Final[tuple[Mapping[str, bool], ...]] = (
    {},
    _PUBLISHING | enable(*HEADERS, Option.BOUNDARIES, stream="allow_rollup_hdrs sealed", operations="update_stream"),
    _PUBLISHING | enable("Nats-Msg-Id", "Nats-TTL", Option.TIME, stream="duplicate_window max_age max_msg_size"),
    _PUBLISHING | enable(stream="discard max_msgs max_bytes max_msgs_per_subject", operations="update_stream"),
    _CONSUMING | _WAITING | enable(Option.TIME, consumer="ack_wait backoff max_deliver"),
    _CONSUMING | _WAITING | enable("retention", consumer="max_deliver"),
    _CONSUMING | enable("retention", consumer="filter_subject", operations="update_consumer delete_consumer"),
    _CONSUMING | _WAITING | enable(consumer="max_ack_pending", operations="pause_consumer delete_consumer"),
    _CONSUMING | _WAITING | enable(Option.TIME, consumer="replay_policy"),
    _CONSUMING | enable(consumer="deliver_policy filter_subject", operations="purge_stream delete_message"),
    _CONSUMING | enable("push", "ephemeral", Option.TIME, consumer="idle_heartbeat inactive_threshold"),
    _PUBLISHING | enable("Nats-TTL", Option.TIME, Option.COPIES, stream="subject_delete_marker_ttl max_age republish"),
)
"""The features that the traces enable in turn, because a few hundred traces would seldom combine them by chance."""


@pytest.mark.req(
    "STR-PUB-007", "STR-DUP-001", "STR-DUP-002", "STR-EXP-002", "STR-EXP-003", "STR-ROL-001", "STR-LIM-001",
    "STR-LIM-002", "STR-LIM-003", "STR-LIM-004", "STR-LIM-005", "STR-LIM-010", "STR-INF-007", "STR-UPD-007",
    "STR-RET-001", "STR-RET-002", "STR-RET-005", "STR-RET-006", "CON-POS-009", "CON-POS-011", "CON-DLV-007",
    "CON-DLV-008", "CON-ACK-004", "CON-ACK-005", "CON-ACK-011", "CON-ACK-012", "CON-ACK-013", "CON-PUL-012",
)  # fmt: skip
def test_a_server_behaves_like_the_reference() -> None:
    """Every reply, delivery, status and counter of a generated trace equals that of the reference."""
    seen, steps, judged = Counter[str](), 0, 0
    for number in range(2 * TRACES):
        # After a change of the generator, the first traces may not produce every rare result.
        if number >= TRACES and MUST_BE_REACHED.issubset(seen):
            break
        trace = generate_trace(0, number, {**JUDGE.fixed, **FOCUSES[number % len(FOCUSES)]}).trace
        comparison = Comparison(trace)
        verdict = comparison.decide()
        assert not verdict.failure, f"{verdict.failure}\n{encode(trace)}"
        seen += comparison.seen
        steps, judged = steps + len(trace.steps), judged + len(verdict.judged.steps)
    assert MUST_BE_REACHED - set(seen) == set()
    assert judged > 0.75 * steps


@pytest.mark.req("CON-ACK-011")
@pytest.mark.parametrize("backoff", [[0], [0, 50_000_000], [50_000_000, 0]])
def test_a_backoff_of_zero_redelivers_after_a_millisecond(backoff: list[int]) -> None:
    """Without the minimum wait, the reference would redeliver a message endlessly at one instant."""
    builder = TraceBuilder()
    builder.create()
    builder.publish("%.a", "x")
    builder.subscribe("p%")
    config = {"durable_name": "C", "ack_policy": "explicit", "deliver_subject": "p%", "backoff": backoff}
    builder.ask("CONSUMER.CREATE.%S.C", {"stream_name": "%S", "config": config})
    trace = builder.trace()
    verdict = Comparison(trace).decide()
    assert (verdict.failure, verdict.judged.steps) == ("", trace.steps)


@pytest.mark.parametrize("config", [StreamConfig(sealed=True), StreamConfig(max_age=1)])
def test_an_invalid_stream_is_rejected_with_the_servers_text(config: StreamConfig) -> None:
    """The reference cannot be created with settings that the server rejects."""
    with pytest.raises(ValueError, match=r"sealed|100ms") as server:
        WireJetStream(VirtualLink(), config)
    with pytest.raises(ValueError, match=str(server.value)):
        JetStream(config)
