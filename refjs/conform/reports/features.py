"""Detects features that a server lacks entirely, so that a report can list each missing feature once."""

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
"""Maps an API endpoint to the feature that is missing if the endpoint never responds."""

_HEADERS: Final = {
    "Nats-Batch-Id": "atomic batches",
    "Nats-Schedule": "scheduled messages",
    "Nats-Incr": "counters",
    "Nats-TTL": "per-message TTLs",
}
_NO_RESPONDERS: Final = b"NATS/1.0 503"


def feature_of(step: Step | None, failure: Failure) -> str:
    """Return the name of the feature that the server may lack, if a request timed out or had no responders.

    Returns an empty string for any other kind of failure.
    """
    silent = failure.received_message is None and failure.actual == NOTHING_RECEIVED
    nobody = failure.received_message is not None and failure.received_message.headers.startswith(_NO_RESPONDERS)
    return feature_in(step) if silent or nobody else ""


def feature_in(step: Step | None) -> str:
    """Return the name of the feature that a request uses, or an empty string for plain publishes and non-requests."""
    if not isinstance(step, Request):
        return ""
    asked = endpoint(step)
    if asked == "publish":
        return next((feature for name, feature in _HEADERS.items() if name in step.headers), "")
    return _FEATURES.get(asked, asked)
