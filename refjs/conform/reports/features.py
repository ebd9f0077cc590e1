"""Features that a server may not have at all: one line for each, however many vectors ask for them."""

from __future__ import annotations

from typing import Final

from refjs.conform.interpreter import NOTHING_RECEIVED, Failure
from refjs.conform.reports.contrast import endpoint
from refjs.conform.traces.trace import Request, Step

_FEATURES: Final = {
    "CONSUMER.CREATE": "consumers",
    "CONSUMER.MSG.NEXT": "pull requests",
    "DIRECT.GET": "direct gets",
    "STREAM.CREATE": "streams",
    "INFO": "account information",
}
"""What a server does not have that leaves such a request without an answer; else it is that request alone."""

_HEADERS: Final = {
    "Nats-Batch-Id": "atomic batches",
    "Nats-Schedule": "scheduled messages",
    "Nats-Incr": "counters",
    "Nats-TTL": "per-message TTLs",
}
_NO_RESPONDERS: Final = b"NATS/1.0 503"


def feature_of(step: Step | None, failure: Failure) -> str:
    """Return what a server may not have at all that leaves a request without an answer; empty else."""
    silent = failure.received_message is None and failure.actual == NOTHING_RECEIVED
    nobody = failure.received_message is not None and failure.received_message.headers.startswith(_NO_RESPONDERS)
    return feature_in(step) if silent or nobody else ""


def feature_in(step: Step | None) -> str:
    """Return the feature that a request of the API needs; empty where it is nothing special."""
    if not isinstance(step, Request):
        return ""
    asked = endpoint(step)
    if asked == "publish":
        return next((feature for name, feature in _HEADERS.items() if name in step.headers), "")
    return _FEATURES.get(asked, asked)
