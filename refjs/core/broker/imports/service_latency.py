"""Latency tracking for exported services, published as ``io.nats.server.metric.v1.service_latency`` (EVT-SYS-008)."""

from typing import Final, final

from refjs.core.account.account import Account
from refjs.core.account.config import LatencyConfig
from refjs.core.engine.connection import Connection
from refjs.core.engine.engine import Engine
from refjs.core.engine.event_header import begin_event_json
from refjs.core.engine.request_info import RequestInfo, client_json
from refjs.core.lazy_dataclass import dataclass
from refjs.core.types.json_text import encode_string_array, quote
from refjs.core.types.message import Client
from refjs.core.types.units import Nanos
from refjs.core.wire import headers

OK: Final = 200
BAD_REQUEST: Final = 400
REQUEST_TIMEOUT: Final = 408
UNAVAILABLE: Final = 503
SERVICE_TIMEOUT: Final = 504

_TYPE: Final = "io.nats.server.metric.v1.service_latency"
_BEGINNING: Final = b'{"type":"%b"' % _TYPE.encode()
_DESCRIPTIONS: Final = {
    BAD_REQUEST: "Bad Request",
    REQUEST_TIMEOUT: "Request Timeout",
    UNAVAILABLE: "Service Unavailable",
    SERVICE_TIMEOUT: "Service Timeout",
}
_PERCENT: Final = 100


@final
@dataclass(frozen=True, slots=True)
class Responder:
    """The client that replied to a request: its details as JSON, and its round-trip time."""

    json: str = ""
    rtt: Nanos = 0


def describe_responder(engine: Engine, connection: Connection) -> Responder:
    """Describe a client of this server as the responder of a request."""
    return Responder(client_json(connection, engine.options), connection.rtt)


@final
class LatencyProbe:
    """Measures the latency of one service request and publishes the result."""

    def __init__(self, engine: Engine, exporter: Account, subject: str, requester: RequestInfo, traced: str) -> None:
        self.requester = requester
        self.remote_responder = Responder()
        """The responder, if another server has reported it."""
        self._engine = engine
        self._exporter = exporter
        self._subject = subject.encode()
        self._traced = traced
        self._asked = engine.now

    def publish_latency(self, responder: Client | None) -> None:
        """Publish the latency of a successful request.

        ``responder`` is None if the reply did not come from a client of this server.
        """
        now, rtt = self._engine.now, self.requester.rtt
        who = (
            describe_responder(self._engine, responder) if isinstance(responder, Connection) else self.remote_responder
        )
        service = max(now - self._asked - who.rtt, 0)
        self._publish_latency(OK, who.json, service, service + rtt + who.rtt)

    def publish_failure(self, status: int) -> None:
        """Publish a latency metric for a request that received no reply."""
        self._publish_latency(status, "", 0, 0)

    def _publish_latency(self, status: int, responder: str, service: Nanos, total: Nanos) -> None:
        members = begin_event_json(_TYPE, self._engine.rng, self._engine.now)
        members.number("status", status)
        members.add_string_if_set("description", _DESCRIPTIONS.get(status, ""))
        members.add_raw_json("requestor", self.requester.json())
        members.add_raw_json_if_set("responder", responder)
        members.add_raw_json_if_set("header", self._traced)
        members.add_timestamp("start", self._asked - self.requester.rtt)
        members.number("service", service)
        members.number("system", 0)
        members.number("total", total)
        self._engine.router.post_unheld(self._exporter, self._subject, b"", 0, members.to_json().encode())


def is_latency_metric(payload: bytes) -> bool:
    """Return whether a message is itself a service latency metric."""
    return payload.startswith(_BEGINNING)


def start_latency_probe(
    engine: Engine, exporter: Account, config: LatencyConfig | None, requester: RequestInfo, block: bytes
) -> LatencyProbe | None:
    """Return a latency probe for a request with the header ``block``, or None if the request is not sampled."""
    if config is None:
        return None
    if config.sampling == 0:
        traced = _encode_trace_headers_if_sampled(block)
        return LatencyProbe(engine, exporter, config.subject, requester, traced) if traced else None
    if config.sampling < _PERCENT and engine.rng.below(_PERCENT) >= config.sampling:
        return None
    return LatencyProbe(engine, exporter, config.subject, requester, "")


def _encode_trace_headers_if_sampled(block: bytes) -> str:
    """Return a request's tracing headers as JSON, or an empty string if the headers do not request tracing."""
    given: dict[str, list[str]] = {}
    for name, value in headers.parse(block):
        words = [word.capitalize() for word in name.decode("utf-8", "replace").split("-")]
        given.setdefault("-".join(words), []).append(value.decode("utf-8", "replace").strip())
    for prefixes, asks in (
        (("Uber-Trace-Id", "Uberctx-"), _is_jaeger_sampled(given)),
        (("X-B3-",), _is_zipkin_sampled(given)),
        (("B3",), _is_b3_sampled(given)),
        (("Traceparent", "Tracestate"), _is_w3c_sampled(given)),
    ):
        if asks:
            shown = sorted(name for name in given if name.startswith(prefixes))
            return "{" + ",".join([f"{quote(name)}:{encode_string_array(given[name])}" for name in shown]) + "}"
    return ""


def _first_header_value(given: dict[str, list[str]], name: str) -> str:
    return given[name][0] if name in given else ""


def _is_jaeger_sampled(given: dict[str, list[str]]) -> bool:
    parts = _first_header_value(given, "Uber-Trace-Id").split(":")
    return len(parts) == 4 and _has_sampled_bit(parts[3])  # noqa: PLR2004 - trace, span, parent, flags


def _is_zipkin_sampled(given: dict[str, list[str]]) -> bool:
    if "X-B3-Sampled" in given:
        return _first_header_value(given, "X-B3-Sampled") == "1"
    return "X-B3-Traceid" in given


def _is_b3_sampled(given: dict[str, list[str]]) -> bool:
    parts = _first_header_value(given, "B3").split("-")
    sampled = parts[2] if len(parts) > 2 else parts[0]  # noqa: PLR2004 - trace, span, sampled
    return "B3" in given and sampled != "0"


def _is_w3c_sampled(given: dict[str, list[str]]) -> bool:
    parts = _first_header_value(given, "Traceparent").split("-")
    return len(parts) == 4 and _has_sampled_bit(parts[3])  # noqa: PLR2004 - version, trace, parent, flags


def _has_sampled_bit(flags: str) -> bool:
    """Return whether the lowest bit of a hexadecimal number is set."""
    return flags[-1:] in tuple("13579bdfBDF")
