"""Test cases with unusual characters in names, subjects, headers and text fields, and with extreme numbers."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import FAR, create_consumer, info, publish, pull
from refjs.conform.families.streams.shapes import STORAGES
from refjs.conform.traces.builder import Case, Object, TraceBuilder
from refjs.conform.traces.trace import PERCENT

_TOKENS: Final = {
    "an accent": "caf\u00e9",
    "Japanese": "\u65e5\u672c",
    "an emoji": "\U0001f600",
    "a no-break space": "a\u00a0b",
    "a quote": 'a"b',
    "a backslash": "a\\b",
    "a slash": "a/b",
    "markup": "<a&b",
    "an inner asterisk": "a*b",
    "an inner arrow": "a>b",
    "a dollar sign": "$1",
    "a percent sign": f"a{PERCENT}b",
    "a format verb": f"a{PERCENT}s{PERCENT}d",
    "a colon": "a:b",
    "an at sign": "a@b",
    "a control character": "a\x01b",
    "a DEL character": "a\x7fb",
    "a comma": "a,b=c",
    "digits only": "007",
    "200 characters": "x" * 200,
}
"""Texts that the client protocol can carry in a subject."""
_TEXTS: Final = {**_TOKENS, "a space": "a b", "a tab": "a\tb", "a dot": "a.b", "a header name": "Nats-Rollup: all"}
_MISHANDLED: Final = frozenset(
    {
        ("stream name", "a control character"),
        ("stream name", "a DEL character"),
        ("subject", "a DEL character"),
        ("transformed subject", "a DEL character"),
    }
)
"""The combinations that trigger a bug in nats-server (docs/lists/nats-server-bugs.md)."""
_NUMBERS: Final = (2**31 - 1, 2**31, 2**32, 2**53 + 1)
"""The numbers at which 32-bit integers and floating-point numbers go wrong."""
_STREAM_NUMBERS: Final = ("max_msgs", "max_msgs_per_subject", "max_consumers", "max_msg_size", "first_seq")
_CONSUMER_NUMBERS: Final = ("max_deliver", "max_ack_pending", "max_batch", "max_bytes", "opt_start_seq")
_REQUEST_NUMBERS: Final[Mapping[str, tuple[str, Object, Sequence[str]]]] = {
    "STREAM.PURGE.%S": ("STR-PRG-001", {"filter": "%.a"}, ("seq", "keep")),
    "STREAM.MSG.GET.%S": ("STR-MGET-005", {"next_by_subj": "%.*"}, ("seq",)),
    "STREAM.MSG.DELETE.%S": ("STR-MDEL-004", {}, ("seq",)),
    "DIRECT.GET.%S": ("STR-DIR-010", {"seq": 1, "batch": 2}, ("seq", "batch", "max_bytes")),
    "CONSUMER.MSG.NEXT.%S.C": ("CON-PUL-002", {"batch": 2, "expires": FAR}, ("batch", "max_bytes")),
}
"""The rule, an ordinary body and the numeric fields of each request."""


def _use_as_stream_name(trace: TraceBuilder, text: str, storage: str) -> None:
    trace.create(f"%{text}", storage=storage)
    trace.publish("%.a", "x", headers={"Nats-Expected-Stream": f"%{text}"})
    trace.publish("%.a", "x", headers={"Nats-Expected-Stream": "other"})
    trace.ask("STREAM.NAMES", {"subject": "%.a"})
    consumer: Object = {"durable_name": "C", "ack_policy": "explicit", "ack_wait": FAR}
    trace.ask(f"CONSUMER.CREATE.%{text}.C", {"stream_name": f"%{text}", "config": consumer})
    trace.ask(f"CONSUMER.MSG.NEXT.%{text}.C", {"batch": 1})
    trace.ack(f"%{text}.C", 0)
    trace.request_stream_info(f"%{text}")


def _use_as_consumer_name(trace: TraceBuilder, text: str, storage: str) -> None:
    trace.create(storage=storage)
    publish(trace, "a")
    create_consumer(trace, {"ack_wait": FAR}, text)
    trace.ask("CONSUMER.NAMES.%S")
    pull(trace, 1, text)
    trace.ack(f"%S.{text}", 0)
    info(trace, text)
    trace.ask(f"CONSUMER.DELETE.%S.{text}")


def _use_in_subject(trace: TraceBuilder, text: str, storage: str) -> None:
    subject = f"%.{text}.z"
    trace.create(storage=storage, max_msgs_per_subject=2)
    for each in (subject, "%.a.z", subject, subject, f"%.{text}"):
        trace.publish(each, "x")
    trace.request_stream_info()
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": subject})
    create_consumer(trace, {"filter_subject": subject, "ack_wait": FAR})
    pull(trace, 2, no_wait=True)
    trace.ask("STREAM.PURGE.%S", {"filter": f"%.{text}"})
    trace.request_stream_info()


def _use_in_transform(trace: TraceBuilder, text: str, storage: str) -> None:
    trace.create(storage=storage, subject_transform={"src": "%.*.*", "dest": "%.$2.$1"})
    trace.publish(f"%.{text}.z", "x")
    trace.request_stream_info()


def _use_as_header_value(trace: TraceBuilder, text: str, storage: str) -> None:
    trace.create(storage=storage, allow_rollup_hdrs=True)
    trace.publish("%.a", "x", headers={"Nats-Msg-Id": text})
    trace.publish("%.a", "x", headers={"Nats-Msg-Id": text})
    trace.publish("%.a", "x", headers={"Note": text, "Nats-Expected-Last-Msg-Id": text, "Nats-Msg-Id": f"{text}2"})
    trace.publish("%.a", "x", headers={"Nats-Expected-Last-Msg-Id": text})
    trace.ask("STREAM.MSG.GET.%S", {"seq": 2})
    trace.request_stream_info()


def _use_as_description(trace: TraceBuilder, text: str, storage: str) -> None:
    trace.create(storage=storage, description=text, metadata={text: text})
    create_consumer(trace, {"description": text, "metadata": {text: text}})
    trace.request_stream_info()


def _use_in_filter(trace: TraceBuilder, text: str, storage: str) -> None:
    trace.create(storage=storage)
    publish(trace, "ab")
    trace.ask("STREAM.INFO.%S", {"subjects_filter": f"%.{text}"})
    trace.ask("STREAM.MSG.GET.%S", {"next_by_subj": f"%.{text}"})
    trace.ask("STREAM.PURGE.%S", {"filter": f"%.{text}"})
    create_consumer(trace, {"filter_subject": f"%.{text}"})


def _use_as_header_name(trace: TraceBuilder, text: str, storage: str) -> None:
    trace.create(storage=storage, allow_direct=True)
    for _ in range(2):
        trace.publish("%.a", "x", headers={text: "1", "Nats-Msg-Id": "id"})
    trace.ask("DIRECT.GET.%S", {"seq": 1})
    create_consumer(trace, {"headers_only": True, "ack_wait": FAR})
    pull(trace)


def _use_in_deliver_subject(trace: TraceBuilder, text: str, storage: str) -> None:
    trace.subscribe(f"push%.{text}", text)
    trace.subscribe(f"copy%.{text}.*")
    trace.create(storage=storage, republish={"src": "%.*", "dest": f"copy%.{text}.$1"})
    publish(trace, "a")
    create_consumer(trace, {"deliver_subject": f"push%.{text}", "deliver_group": text, "ack_wait": FAR})


_USES: Final[Mapping[str, tuple[Callable[[TraceBuilder, str, str], None], Mapping[str, str], str]]] = {
    "stream name": (_use_as_stream_name, _TOKENS, "STR-CFG-001"),
    "consumer name": (_use_as_consumer_name, _TOKENS, "CON-API-004"),
    "subject": (_use_in_subject, _TOKENS, "STR-PUB-001"),
    "transformed subject": (_use_in_transform, _TOKENS, "STR-TRF-001"),
    "header name": (_use_as_header_name, _TOKENS, "STR-PUB-001"),
    "delivery subject": (_use_in_deliver_subject, _TOKENS, "CON-DLV-001"),
    "header value": (_use_as_header_value, _TEXTS, "STR-DUP-001"),
    "description": (
        _use_as_description,
        {**_TEXTS, "a line break": "a\r\nb", "a NUL character": "a\x00b"},
        "STR-CRT-002",
    ),
    "filter": (_use_in_filter, _TEXTS, "STR-MGET-005"),
}


def cases() -> Iterator[Case]:
    """Yield a case for each unusual text in each place, and for each extreme number in each numeric field."""
    for place, (use, texts, rule) in _USES.items():
        for (kind, text), storage in product(texts.items(), STORAGES):
            if (place, kind) in _MISHANDLED:
                continue
            trace = TraceBuilder()
            use(trace, text, storage)
            yield trace.case(f"odd-values/{place}/{kind}/{storage}", f"A {place} has unusual characters.", rule)
    for field, number in product((*_STREAM_NUMBERS, *_CONSUMER_NUMBERS), _NUMBERS):
        yield _extreme_number_case(field, number)
    for endpoint, (rule, body, fields) in _REQUEST_NUMBERS.items():
        for field, number, storage in product(fields, (*_NUMBERS, 2**63 - 1), STORAGES):
            trace = TraceBuilder()
            trace.create(storage=storage, allow_direct=True)
            publish(trace, "aba")
            create_consumer(trace, {"ack_wait": FAR})
            trace.ask(endpoint, body | {field: number})
            trace.request_stream_info()
            info(trace)
            name = f"odd-values/{endpoint.partition('.%')[0]}/{field}/{number}/{storage}"
            yield trace.case(name, f"The request field {field} has a very large value.", rule)


def _extreme_number_case(field: str, number: int) -> Case:
    trace = TraceBuilder()
    is_stream = field in _STREAM_NUMBERS
    trace.create(storage="file", **({field: number} if is_stream else {}))
    publish(trace, "ab")
    policy = {"deliver_policy": "by_start_sequence"} if field == "opt_start_seq" else {}
    create_consumer(trace, {"ack_wait": FAR, **({} if is_stream else {field: number, **policy})})
    pull(trace, 2, no_wait=True)
    trace.request_stream_info()
    rule = "STR-CRT-002" if is_stream else "CON-API-001"
    return trace.case(f"odd-values/{field}/{number}", f"The setting {field} has a very large value.", rule)
