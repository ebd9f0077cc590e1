"""Generates the traces that a release plays before an upgrade.

The general generator covers the whole API, so few of its traces combine the features whose outcome a replay decides.
Every second trace therefore comes from a small generator that uses only those features.
"""

from collections.abc import Callable
from random import Random
from typing import Final

from refjs.conform.generator.draft import Option
from refjs.conform.generator.generate import random_trace
from refjs.conform.traces.builder import Object, TraceBuilder
from refjs.conform.traces.trace import Trace
from refjs.core.types.units import SECOND

EMPTY_TOKENS: Final[Object] = {"src": "%.t.*", "dest": "%.t.{{split(1,x)}}.end"}
"""A transform that stores ``%.t.x`` under a subject with an empty token."""
ALREADY_DUE: Final = "@at 2023-11-14T22:13:00Z"
"""A time just before each trace begins, which is still ahead of the clock with which the judge reopens a store."""
_GENERAL: Final = {Option.JETSTREAM: True, Option.FILE: True, Option.ACCOUNTS: False, Option.CORE: False}
_SUBJECTS: Final = ("%.a", "%.b", "%.t.a", "%.t.x", "%.t.x")
_FEATURES: Final[tuple[Object, ...]] = (
    {"subject_transform": EMPTY_TOKENS},
    {"allow_msg_schedules": True},
    {"allow_msg_ttl": True},
    {"allow_rollup_hdrs": True},
    {"allow_atomic": True},
)
_LIMITS: Final[tuple[Object, ...]] = (
    {"max_msgs": 1},
    {"max_msgs": 3},
    {"max_bytes": 400},
    {"max_msgs_per_subject": 2},
    {"discard": "new"},
    {"discard": "new", "discard_new_per_subject": True, "max_msgs_per_subject": 1},
    {"max_age": 2 * SECOND},
    {"subject_delete_marker_ttl": 2 * SECOND},
)
_HEADERS: Final = (
    {"Nats-Msg-Id": "1"},
    {"Nats-Msg-Id": "2"},
    {"Nats-Expected-Last-Msg-Id": "1"},
    {"Nats-Expected-Last-Subject-Sequence": "0"},
    {"Nats-Rollup": "sub"},
    {"Nats-Rollup": "all"},
    {"Nats-TTL": "1"},
    {"Nats-Marker-Reason": ""},
    {"Nats-Schedule-Next": "purge", "Nats-Scheduler": "%.a"},
    {"Padded": "  value"},
    {"Empty": ""},
)


def generate_trace(seed: int, number: int) -> Trace:
    """Return the trace with this seed and number."""
    return _Draft(Random(f"{seed}/{number}")).build_trace() if number % 2 else random_trace(seed, number, _GENERAL)


class _Draft:
    """One stream with two consumers, and perhaps a mirror or a source of it."""

    def __init__(self, chance: Random) -> None:
        self._chance, self._builder = chance, TraceBuilder()
        self._is_counter = chance.random() < 0.1
        self._features: Object = {"subjects": ["%.>"], "storage": "file", "allow_msg_counter": self._is_counter}
        for feature in _FEATURES:
            self._features |= feature if chance.random() < (0.3 if self._is_counter else 0.7) else {}

    def build_trace(self) -> Trace:
        operations: dict[Callable[[], object], int] = {
            self._publish: 10,
            self._publish_schedule: 3,
            self._publish_batch: 2,
            self._create_consumer: 2,
            self._consume: 4,
            self._remove_something: 2,
            self._create_copy: 1,
            lambda: self._builder.update(**self._draw_config()): 2,
            lambda: self._builder.wait(1_100): 2,
        }
        self._builder.create(**self._draw_config())
        self._builder.wait(100)  # A replicated stream needs a leader.
        self._create_consumer()
        for operation in self._chance.choices(
            list(operations), list(operations.values()), k=self._chance.randint(4, 25)
        ):
            operation()
        return self._builder.trace()

    def _draw_limits(self) -> Object:
        limits = self._chance.sample(_LIMITS, self._chance.randint(0, 2))
        return {name: value for limit in limits for name, value in limit.items()}

    def _draw_config(self) -> Object:
        retention = self._chance.choice(["limits", "limits", "interest", "interest", "workqueue"])
        return self._features | self._draw_limits() | {"retention": retention}

    def _draw_headers(self) -> dict[str, str]:
        chosen = self._chance.sample(_HEADERS, self._chance.choice([0, 0, 1, 1, 2]))
        return {name: value for each in chosen for name, value in each.items()}

    def _publish(self, headers: dict[str, str] | None = None) -> None:
        headers = self._draw_headers() | (headers or {}) | ({"Nats-Incr": "+1"} if self._is_counter else {})
        text = "" if self._is_counter else f"step {len(self._builder.steps)}"
        self._builder.publish(self._chance.choice(_SUBJECTS), text, headers=headers)

    def _publish_schedule(self) -> None:
        pattern = self._chance.choice(["@every 1s", ALREADY_DUE])
        options = [{}, {"Padded": " value"}, {"Nats-Schedule-Rollup": "sub"}, {"Nats-Schedule-Source": "%.b"}]
        target = self._chance.choice(_SUBJECTS)
        self._publish({"Nats-Schedule": pattern, "Nats-Schedule-Target": target} | self._chance.choice(options))

    def _publish_batch(self) -> None:
        batch = {"Nats-Batch-Id": f"batch{len(self._builder.steps)}"}
        self._publish(batch | {"Nats-Batch-Sequence": "1"})
        self._publish(batch | {"Nats-Batch-Sequence": "2", "Nats-Batch-Commit": "1"})

    def _create_consumer(self) -> None:
        name, subject = self._chance.choice("CD"), self._chance.choice(["", "", "", "%.a", "%.t.>"])
        policy = self._chance.choice(["explicit", "explicit", "all", "none"])
        config: Object = {"durable_name": name, "ack_policy": policy, "filter_subject": subject}
        self._builder.ask(f"CONSUMER.CREATE.%S.{name}", {"stream_name": "%S", "config": config})

    def _consume(self) -> None:
        name = self._chance.choice("CD")
        self._builder.ask(f"CONSUMER.MSG.NEXT.%S.{name}", {"batch": 2, "no_wait": True}, kind="pull")
        self._builder.ack(f"%S.{name}", self._chance.randint(1, 3), self._chance.choice(["+ACK", "+ACK", "+TERM"]))

    def _remove_something(self) -> None:
        requests: list[tuple[str, Object]] = [
            ("STREAM.PURGE.%S", {"filter": self._chance.choice(["%.a", "%.t.>"]), "keep": self._chance.randint(0, 1)}),
            ("STREAM.MSG.DELETE.%S", {"seq": self._chance.randint(1, 5), "no_erase": self._chance.random() < 0.5}),
            (f"CONSUMER.DELETE.%S.{self._chance.choice('CD')}", {}),
        ]
        endpoint, body = self._chance.choice(requests)
        self._builder.ask(endpoint, body if endpoint.startswith("STREAM") else None)

    def _create_copy(self) -> None:
        origins: list[Object] = [{"mirror": {"name": "%S"}}, {"sources": [{"name": "%S"}]}]
        config: Object = {"name": "%C", "storage": "file", "allow_rollup_hdrs": True, "duplicate_window": SECOND}
        self._builder.ask("STREAM.CREATE.%C", config | self._draw_limits() | self._chance.choice(origins))
