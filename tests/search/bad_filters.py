"""A trace that creates consumers with invalid filters."""

from itertools import permutations

from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import TraceBuilder


def put_consumer(builder: TraceBuilder, name: str, **fields: Json) -> None:
    """Create or update a durable pull consumer with explicit acks."""
    config: Json = {"durable_name": name, "ack_policy": "explicit", **fields}
    builder.ask(f"CONSUMER.CREATE.%S.{name}", {"stream_name": "%S", "config": config})


def create_with_bad_filters(count: int) -> TraceBuilder:
    """Return steps that try to create a consumer with every order of ``count`` overlapping or invalid filters."""
    builder = TraceBuilder()
    builder.create()
    choices = ("%.x.a", "%.x.*", "%.a b", "%.>", "%..a", "", "%.>.a", "%.*.>.", "%..>", "%.x.*.")
    for filters in permutations(choices, count):
        put_consumer(builder, "C", filter_subjects=list(filters))
    return builder
