"""The generator of the ``configurations`` scenario covers everything that the API accepts."""

import dataclasses
import re
from collections.abc import Iterator
from enum import Enum
from functools import cache
from itertools import combinations
from pathlib import Path
from typing import Final, get_args, get_type_hints

import pytest

from refjs.core.types import config as types
from refjs.core.types.config import ConsumerConfig, StreamConfig
from refjs.core.types.rng import Rng
from sim.checkers.evidence import Evidence
from sim.checkers.origins import mirror_and_source_origins
from sim.histories.records import Listed, Observed
from sim.plans.actions import AddStream, Vary
from sim.plans.plan import Plan, check, parse_plan
from sim.scenarios import configurations, options
from sim.scenarios.options import consumer_config_if_accepted, stream_config_if_accepted
from sim.scenarios.plan_generator import is_feasible_and_survivable
from sim.scenarios.registry import SCENARIOS
from sim.scenarios.scenario import run
from sim.world.setup import Setup
from tests.compiled_core import needs_interpreted_core

ALWAYS_REJECTED: Final = {"Placement.preferred"}
NOT_FROM_PUBLISHERS: Final = {
    "Nats-Batch-",
    "Nats-Consumer-Stalled", "Nats-Counter-Sources", "Nats-Expected-", "Nats-Last-Consumer", "Nats-Last-Sequence",
    "Nats-Last-Stream", "Nats-Marker-Reason", "Nats-Msg-Size", "Nats-Num-Pending", "Nats-Sequence", "Nats-Stream",
    "Nats-Stream-Identity", "Nats-Stream-Source", "Nats-Subject", "Nats-Time-Stamp", "Nats-UpTo-Sequence",
}  # fmt: skip
"""The header names in the stream code that only a server sets, and two prefixes."""


@cache
def varied() -> list[Vary]:
    """Return the clients of enough generated plans for every option to occur."""
    plans = [configurations.generate_random_options_plan(Rng(seed)) for seed in range(120)]
    return [action for plan in plans for action in plan.clients or () if isinstance(action, Vary)]


def declared(kind: type) -> Iterator[str]:
    """Yield every field of a configuration class and of its nested classes, and every value of their enums."""
    for name, hint in get_type_hints(kind).items():
        yield f"{kind.__name__}.{name}"
        for inner in (hint, *get_args(hint)):
            if isinstance(inner, type) and issubclass(inner, Enum):
                yield from (f"{kind.__name__}.{name}={each.value}" for each in inner)
            elif isinstance(inner, type) and dataclasses.is_dataclass(inner):
                yield from declared(inner)


def used(config: object) -> Iterator[str]:
    """Yield the fields of a configuration that differ from their defaults, and its enum values."""
    if isinstance(config, list):
        yield from (name for each in config for name in used(each))
    elif dataclasses.is_dataclass(config) and not isinstance(config, type):
        kind, default = type(config).__name__, type(config)()
        for field in dataclasses.fields(config):
            value = getattr(config, field.name)
            yield from [f"{kind}.{field.name}"] if value != getattr(default, field.name) else []
            yield from [f"{kind}.{field.name}={value.value}"] if isinstance(value, Enum) else used(value)


def accepted(action: Vary) -> Iterator[StreamConfig | ConsumerConfig | None]:
    """Yield the configurations that the servers make of a client's create and update requests."""
    stream = stream_config_if_accepted(action.whole_config())
    assert stream is not None
    yield stream
    yield from (consumer_config_if_accepted(config, stream) for config in action.consumers)
    yield from (
        stream_config_if_accepted(body, stream) for subject, body in action.requests if "STREAM.UPDATE" in subject
    )


@pytest.mark.long
@needs_interpreted_core
def test_every_field_and_enum_value_of_the_api_is_generated() -> None:
    """A new field or enum value in ``refjs.core.types.config`` must be drawn, and accepted by the server."""
    generated = {name for action in varied() for config in accepted(action) for name in used(config)}

    assert {*declared(types.StreamConfig), *declared(types.ConsumerConfig)} - generated == ALWAYS_REJECTED


@pytest.mark.long
def test_every_publish_header_and_special_value_is_generated() -> None:
    """A new publish header needs an entry in ``sim.scenarios.options``."""
    root = Path(types.__file__).parents[1]
    sources = [path.read_text() for folder in ("stream", "jetstream/streams") for path in (root / folder).glob("*.py")]
    read = {name for text in sources for name in re.findall(r'b"(Nats-[\w-]+)"', text)}
    sent = {pair for action in varied() for each in action.headers for pair in each.items()}

    assert read - {name for name, _ in sent} <= NOT_FROM_PUBLISHERS
    assert {("Nats-TTL", "never"), ("Nats-Rollup", "all"), ("Nats-Batch-Commit", "eob")} <= sent


@pytest.mark.slow
def test_every_accepted_pair_of_stream_options_is_generated() -> None:
    """If the API accepts two options together, some generated stream has both."""
    base: options.Config = {"name": "own", "subjects": ["own.>"]}
    wanted = {
        frozenset(pair)
        for one, other in combinations(options.draw_stream_options(Rng(1)), 2)
        if all(stream_config_if_accepted(base | each) is not None for each in (one, other, one | other))
        for pair in combinations(one | other, 2)
    }
    plans = (configurations.generate_random_options_plan(Rng(seed)) for seed in range(1_500))
    streams = [action.config for plan in plans for action in plan.clients or () if isinstance(action, Vary)]

    assert wanted - {frozenset(pair) for config in streams for pair in combinations(config, 2)} == set()


def test_generated_plans_are_valid_and_copy_every_retention_policy() -> None:
    """Each plan is survivable, and mirrors and sources occur with all three retention policies."""
    plans, copied = [configurations.generate_plan(Rng(seed)) for seed in range(60)], set[tuple[bool, object]]()
    for plan in plans:
        check(plan)
        assert is_feasible_and_survivable(plan)
        configs = {each.stream: each.config for each in plan.clients or () if isinstance(each, AddStream)}
        copied |= {
            (o.is_mirror, configs[o.name].get("retention", "limits"))
            for o in mirror_and_source_origins(Evidence(plan=plan))
        }

    assert len(copied) == 6
    assert [parse_plan(plan.dump()) for plan in plans[:6]] == plans[:6]


def test_generated_client_creates_and_drains_its_work_queue() -> None:
    """A work queue is empty after the client's consumer has received every message, with all kinds of reply."""
    consumer: options.Config = {"name": "c", "durable_name": "c", "ack_policy": "explicit", "ack_wait": 10**8}
    action = Vary(0, "v1", 14, 10, "V", 1, {"retention": "workqueue"}, (consumer,), ({"Nats-Msg-Id": "{turn}"},) * 2)
    setup = Setup(servers=1)

    history = run(SCENARIOS["configurations"], 1, Plan(1, 9_000, (), (action,), setup)).history

    assert [each.names for each in history.of(Listed)] == [("V", "V/c")]
    assert [(each.last_seq, each.messages) for each in history.of(Observed)] == [(7, ())]
