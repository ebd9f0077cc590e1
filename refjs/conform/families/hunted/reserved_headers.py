"""Test cases in which a client publishes headers that normally only a server sets."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from itertools import product
from typing import Final

from refjs.conform.families.consumers.requests import FAR, create_consumer, pull
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_HEADERS: Final = {
    "Nats-Stream": "OTHER",
    "Nats-Subject": "other",
    "Nats-Sequence": "99",
    "Nats-Last-Sequence": "98",
    "Nats-Time-Stamp": "yesterday",
    "Nats-Num-Pending": "7",
    "Nats-UpTo-Sequence": "97",
    "Nats-Msg-Size": "1000",
    "Nats-Stream-Source": "OTHER 99 > >",
    "Nats-Marker-Reason": "MaxAge",
    "Nats-Last-Consumer": "5",
    "Nats-Last-Stream": "5",
    "Nats-Consumer-Stalled": "other",
    "Nats-Pending-Messages": "3",
    "Nats-Counter-Sources": "[]",
    "Nats-Scheduler": "other",
    "Nats-Schedule-Next": "purge",
    "Status": "404",
    "Description": "No Messages",
}


def _publish_and_get_last_message(trace: TraceBuilder, headers: Mapping[str, str]) -> None:
    trace.create(allow_direct=True, max_msgs_per_subject=2)
    for _ in range(3):
        trace.publish("%.a", "x", headers=headers)
    trace.ask("STREAM.MSG.GET.%S", {"last_by_subj": "%.a"})
    trace.ask("DIRECT.GET.%S", {"last_by_subj": "%.a"})
    trace.request_stream_info()


def _publish_and_consume(trace: TraceBuilder, headers: Mapping[str, str]) -> None:
    trace.create()
    trace.publish("%.a", "x", headers=headers)
    trace.publish("%.a", "y")
    for name, headers_only in (("C", False), ("D", True)):
        create_consumer(trace, {"headers_only": headers_only, "ack_wait": FAR}, name)
        pull(trace, 2, name)


def _publish_with_republish(trace: TraceBuilder, headers: Mapping[str, str]) -> None:
    trace.subscribe("copy%.>")
    trace.create(republish={"src": "%.>", "dest": "copy%.>"})
    trace.publish("%.a", "x", headers=headers)
    trace.publish("%.a", "y")


def _make_mirror_or_source_action(field: str) -> Callable[[TraceBuilder, Mapping[str, str]], None]:
    def use(trace: TraceBuilder, headers: Mapping[str, str]) -> None:
        trace.create()
        trace.publish("%.a", "x", headers=headers)
        trace.publish("%.a", "y")
        trace.create("%T", subjects=None, **{field: {"name": "%S"} if field == "mirror" else [{"name": "%S"}]})
        trace.request_info_when_idle("%T")
        trace.ask("STREAM.MSG.GET.%T", {"seq": 1})

    return use


_USES: Final = {
    "stored and read": (_publish_and_get_last_message, "STR-PUB-001"),
    "delivered": (_publish_and_consume, "CON-DLV-001"),
    "republished": (_publish_with_republish, "STR-RPB-001"),
    "mirrored": (_make_mirror_or_source_action("mirror"), "STR-MIR-004"),
    "sourced": (_make_mirror_or_source_action("sources"), "STR-SRC-003"),
}


_ACTED_ON: Final = {
    "Nats-Msg-Id": "id",
    "Nats-Expected-Stream": "%S",
    "Nats-Expected-Last-Sequence": "1",
    "Nats-Expected-Last-Subject-Sequence": "1",
    "Nats-Rollup": "sub",
    "Nats-TTL": "1h",
}
"""Headers that change how a message is stored, with values that a stream accepts for its second message."""
_LOOKALIKES: Final[Mapping[str, Callable[[str], Mapping[str, str]]]] = {
    "a longer name": lambda name: {f"{name}-Note": "99"},
    "a prefixed name": lambda name: {f"X-{name}": "99"},
    "a name in lower case": lambda name: {name.lower(): "99"},
    "the name as a value": lambda name: {"Note": f"{name}: 99"},
}


def _lookalike_header_case(name: str, kind: str, order: str) -> Case:
    trace = TraceBuilder()
    real, other = {name: _ACTED_ON[name]}, _LOOKALIKES[kind](name)
    headers = {"alone": other, "first": {**other, **real}, "last": {**real, **other}}[order]
    trace.subscribe("copy%.>")
    ttl = True if name == "Nats-TTL" else None
    trace.create(allow_rollup_hdrs=True, allow_msg_ttl=ttl, republish={"src": "%.>", "dest": "copy%.>"})
    trace.publish("%.a", "x")
    for _ in range(2):
        trace.publish("%.a", "y", headers=headers)
    trace.request_stream_info()
    trace.create("%T", subjects=None, allow_rollup_hdrs=True, allow_msg_ttl=ttl, sources=[{"name": "%S"}])
    trace.request_info_when_idle("%T")
    trace.ask("STREAM.MSG.GET.%T", {"last_by_subj": "%.a"})
    title = "A header that only resembles one of the server's headers is stored unchanged and has no effect."
    return trace.case(f"reserved-headers/{name}/{kind}/{order}", title, "STR-PUB-001")


_ORIGINS: Final = {
    "null": "null",
    "a null stream": '{"%S":null}',
    "an empty stream": '{"%S":{}}',
    "a null total": '{"%S":{"%.a":null}}',
    "a total that is not a number": '{"%S":{"%.a":"x"}}',
    "a false total": '{"%S":{"%.a":"3"}}',
}
"""Values of ``Nats-Counter-Sources``, which a counter stream parses when it copies the next message.

refjs and nats-server differ if the value is neither an object nor null (docs/lists/differences.md).
"""


def _forged_counter_sources_case(kind: str) -> Case:
    trace = TraceBuilder()
    trace.create(allow_msg_counter=True)
    trace.publish("%.a", headers={"Nats-Incr": "5"})
    trace.create("%T", subjects=["sum%"], allow_msg_counter=True)
    trace.publish("sum%", headers={"Nats-Incr": "1", "Nats-Counter-Sources": _ORIGINS[kind]})
    source: Object = {"name": "%S", "subject_transforms": [{"src": "%.a", "dest": "sum%"}]}
    trace.update("%T", subjects=["sum%"], allow_msg_counter=True, sources=[source])
    trace.wait(600)
    trace.ask("STREAM.MSG.GET.%T", {"last_by_subj": "sum%"})
    title = "A counter stream copies from its source after a client has published a Nats-Counter-Sources header."
    return trace.case(f"reserved-headers/Nats-Counter-Sources/{kind}", title, "STR-CTR-004")


def cases() -> Iterator[Case]:
    """Yield a case for each reserved header and each way in which a server passes on a message."""
    yield from map(_forged_counter_sources_case, _ORIGINS)
    for name, kind, order in product(_ACTED_ON, _LOOKALIKES, ("alone", "first", "last")):
        yield _lookalike_header_case(name, kind, order)
    for (name, value), (action, (use, rule)) in product(_HEADERS.items(), _USES.items()):
        trace = TraceBuilder()
        use(trace, {name: value})
        title = f"A message with a header that is reserved for the server is {action}."
        yield trace.case(f"reserved-headers/{name}/{action}", title, rule)
