"""Test cases for paged responses, including out-of-range offsets that crash some released servers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from refjs.conform.families.consumers.requests import create_consumer
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_REQUESTS: Final[Mapping[str, Object]] = {
    "STREAM.INFO.%S": {"subjects_filter": ">"},
    "STREAM.NAMES": {"subject": "%.a"},
    "STREAM.LIST": {"subject": "%.a"},
    "CONSUMER.NAMES.%S": {},
    "CONSUMER.LIST.%S": {},
}
_OFFSETS: Final = (0, 1, 2, 100, -1)


def cases() -> Iterator[Case]:
    """Yield a case for each paged endpoint and each offset, with the negative offsets last."""
    for offset in _OFFSETS:
        for endpoint, body in _REQUESTS.items():
            yield _paging_case(endpoint, {**body, "offset": offset})


def _paging_case(endpoint: str, body: Object) -> Case:
    trace = TraceBuilder()
    trace.create()
    create_consumer(trace)
    trace.publish("%.a")
    trace.publish("%.b")
    trace.ask(endpoint, body)
    trace.request_stream_info()
    kind = endpoint.removesuffix(".%S")
    title = f"A request to the endpoint {kind} specifies the page offset {body['offset']}."
    return trace.case(f"paging/{kind}/{body['offset']}", title, "STR-API-014", "STR-INF-005")
