"""Detects features that a server lacks entirely, so that a report can list each missing feature once."""

from typing import Final

from refjs.conform.reports.contrast import operation_name_of_step
from refjs.conform.running.interpreter import NOTHING_RECEIVED, Failure
from refjs.conform.traces.trace import Request, Step

_ENDPOINTS: Final = {
    "CONSUMER.CREATE": "consumers",
    "CONSUMER.MSG.NEXT": "pull requests",
    "DIRECT.GET": "direct gets",
    "STREAM.CREATE": "streams",
    "INFO": "account information",
}
_HEADERS: Final = {
    "Nats-Batch-Id": "atomic batches",
    "Nats-Schedule": "scheduled messages",
    "Nats-Incr": "counters",
    "Nats-TTL": "per-message TTLs",
}
_NO_RESPONDERS: Final = b"NATS/1.0 503"


def is_unanswered(failure: Failure) -> bool:
    """Return whether a request timed out or had no responders."""
    if failure.received_message is None:
        return failure.actual == NOTHING_RECEIVED
    return failure.received_message.headers.startswith(_NO_RESPONDERS)


def feature_used_by(step: Step | None) -> str:
    """Return the API endpoint or the header that selects the feature that a step uses, or else an empty string."""
    if not isinstance(step, Request):
        return ""
    asked = operation_name_of_step(step)
    return next((name for name in _HEADERS if name in step.headers), "") if asked == "publish" else asked


def feature_display_name(feature: str) -> str:
    """Return the name by which a report refers to a result of ``feature_used_by``."""
    return _ENDPOINTS.get(feature) or _HEADERS.get(feature, feature)
