"""Traces that the generator of upgrades rarely draws."""

from refjs.conform.traces.builder import Object, TraceBuilder
from refjs.conform.traces.trace import Trace
from tests.release.upgrades.generator import EMPTY_TOKENS


def start_trace(consumers: str, **config: object) -> TraceBuilder:
    """Create a stream that transforms ``%.t.x`` to a subject with an empty token, and consumers without a filter."""
    builder = TraceBuilder()
    builder.create(subjects=["%.>"], storage="file", subject_transform=EMPTY_TOKENS, **config)  # type: ignore[arg-type]
    builder.wait(100)
    for name in consumers:
        consumer: Object = {"durable_name": name, "ack_policy": "explicit"}
        builder.ask(f"CONSUMER.CREATE.%S.{name}", {"stream_name": "%S", "config": consumer})
    return builder


def publish_empty_token_to_full_stream() -> Trace:
    """Version 0.3.0 drops the second message, and 0.4.0 lets it replace the first."""
    builder = start_trace("C", retention="interest", max_msgs=1)
    builder.publish("%.t.a", "first")
    builder.publish("%.t.x", "second")
    return builder.trace()
