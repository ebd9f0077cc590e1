"""Helpers that add common publishes and API requests to the traces of consumer test cases."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from refjs.conform.families.labels import label_value
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Object, TraceBuilder
from refjs.core.types.units import MILLISECOND, SECOND

FAR: Final = 3600 * SECOND
"""A duration of one hour, which is longer than any test case runs."""


def ms(time: int) -> int:
    """Convert milliseconds to nanoseconds, the unit of durations in API requests."""
    return time * MILLISECOND


def publish(trace: TraceBuilder, subjects: str) -> None:
    """Publish a message to ``%.<letter>`` for each letter of ``subjects``."""
    for subject in subjects:
        trace.publish(f"%.{subject}", subject)


def delete(trace: TraceBuilder, *seqs: int) -> None:
    """Delete the messages with the given sequence numbers from the stream."""
    for seq in seqs:
        trace.ask("STREAM.MSG.DELETE.%S", {"seq": seq})


def create_consumer(
    trace: TraceBuilder, config: Mapping[str, Json] | None = None, name: str = "C", /, **request: Json
) -> str:
    """Create or update the durable consumer ``name``, which uses explicit acks by default.

    The fields in ``config`` override the defaults. A field whose value is None is omitted from the request.
    """
    whole: Object = {"durable_name": name, "ack_policy": "explicit", **(config or {})}
    given: Object = {key: value for key, value in whole.items() if value is not None}
    return trace.ask(f"CONSUMER.CREATE.%S.{name}", {"stream_name": "%S", "config": given, **request})


def pull(trace: TraceBuilder, batch: int = 1, name: str = "C", /, **request: Json) -> str:
    """Send a pull request to the consumer ``name``."""
    return trace.ask(f"CONSUMER.MSG.NEXT.%S.{name}", {"batch": batch, **request})


def info(trace: TraceBuilder, *names: str) -> None:
    """Request the info of each named consumer, or of consumer ``C`` if no name is given."""
    for name in names or ("C",):
        trace.ask(f"CONSUMER.INFO.%S.{name}")


def pairs_without_shared_fields(values: Iterable[Object]) -> Iterable[tuple[Object, Object]]:
    """Yield each pair of objects that have no field in common."""
    known = list(values)
    for index, first in enumerate(known):
        yield from ((first, second) for second in known[index + 1 :] if not first.keys() & second.keys())


def label_fields(members: Mapping[str, Json]) -> str:
    """Format the fields in ``members`` for use in the name of a test case."""
    return ",".join(f"{key}={label_value(value)}" for key, value in members.items())
