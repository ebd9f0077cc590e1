"""Traces in which several messages expire in one check."""

from typing import Final

from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder
from refjs.conform.traces.trace import Trace
from refjs.core.types.units import SECOND

_KINDS: Final[list[dict[str, str]]] = [{}, {"KV-Operation": "PURGE"}, {"Nats-Marker-Reason": ""}]
HEADERS: Final = [kind | ttl for kind in _KINDS for ttl in ({}, {"Nats-TTL": "2s"})]


def expire_together(first: dict[str, str], second: dict[str, str], subject: str, *, by_update: bool) -> Trace:
    """Return a trace in which two messages with these headers expire in one check, and which reads the markers."""
    config: dict[str, Json] = {"storage": "file", "subject_delete_marker_ttl": 2 * SECOND, "max_age": 2 * SECOND}
    builder = TraceBuilder()
    builder.create(**config | ({"max_age": 0} if by_update else {}))
    builder.publish("%.early", headers={"Nats-TTL": "2s"})  # Its expiry postpones the next check by 250 ms.
    builder.wait(125)  # The next two expire midway between those two checks, so a late timer still finds neither.
    builder.publish("%.a", headers=first)
    builder.publish(subject, headers=second | {"Nats-Msg-Id": "second"})
    builder.wait(2050)
    if by_update:
        builder.update(**config)
    builder.wait(500)
    builder.request_stream_info()
    for seq in (5, 6):
        builder.ask("STREAM.MSG.GET.%S", {"seq": seq})
    builder.publish("%.c", headers={"Nats-Expected-Last-Msg-Id": "second"})  # It fails if a marker was stored.
    return builder.trace()
