"""Test cases for the boundary values of each consumer configuration field, and for options that interact.

The configured durations are so long that the timing of a test case's steps cannot affect its result.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from refjs.conform.families.consumers.requests import (
    FAR,
    create_consumer,
    info,
    label_fields,
    ms,
    pairs_without_shared_fields,
    publish,
    pull,
)
from refjs.conform.language.matching import Json
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_NEVER: Final = "0001-01-01T00:00:00Z"
_PUSH: Final[Object] = {"deliver_subject": "%d.C"}


class Field(NamedTuple):
    """The values to test for one consumer field. If ``pushes`` is true, push consumers are tested as well."""

    rules: tuple[str, ...]
    values: Sequence[Json]
    pushes: bool = False


FIELDS: Final[Mapping[str, Field]] = {
    "description": Field(("CON-CFG-003",), ("", "d", "é<>&\u2028", "d" * 4096, "d" * 4097, 1)),
    "deliver_policy": Field(
        ("CON-CFG-004", "CON-CFG-005"),
        ("all", "last", "new", "last_per_subject", "by_start_sequence", "by_start_time", "", "ALL", 1),
    ),
    "opt_start_seq": Field(("CON-CFG-005",), (0, 1, -1, "1")),
    "opt_start_time": Field(("CON-CFG-005",), (_NEVER, "{@0}", "", "yesterday")),
    "ack_policy": Field(("CON-CFG-006",), (None, "none", "all", "explicit", "flow_control", "", "ACK"), pushes=True),
    "ack_wait": Field(("CON-CFG-007",), (-1, 0, ms(30_000), FAR, "30s")),
    "max_deliver": Field(("CON-CFG-008",), (-2, -1, 0, 1, 2, 1.5)),
    "backoff": Field(("CON-CFG-009",), ([], [FAR], [FAR, 2 * FAR], [2 * FAR, FAR], [-1], [FAR, -1], FAR)),
    "filter_subject": Field(
        ("CON-CFG-010", "CON-CFG-035"),
        ("", "%.a", "%.>", ">", "%.*", "%.z", "other", "%..a", "%.a b", "%.>.a", "%.", "*.*", ["%.a"]),
    ),
    "filter_subjects": Field(
        ("CON-CFG-011", "CON-CFG-035"),
        (
            *([], [""], ["%.a"], ["%.a", "%.b"], ["%.b", "%.a"], ["%.a", "%.a"], ["%.a", "%.>"], ["%.*", "%.z"]),
            *(["%.x.*", "%.*.a"], ["%.z", "%.y"], ["%.a", ""], ["%..a", "%.b"], [">"], "%.a"),
        ),
    ),
    "replay_policy": Field(("CON-CFG-012",), ("instant", "original", "", "Instant")),
    "rate_limit_bps": Field(("CON-CFG-013",), (0, 1, 1 << 40, -1), pushes=True),
    "sample_freq": Field(
        ("CON-CFG-014",), ("", "0", "1", "100", "100%", "101%", "-1", "abc", "5 %", "%", "99999999999999999999", 100)
    ),
    "max_waiting": Field(("CON-CFG-015",), (-1, 0, 1, 512, 513), pushes=True),
    "max_ack_pending": Field(("CON-CFG-016",), (-2, -1, 0, 1, 2, 1000), pushes=True),
    "deliver_subject": Field(
        ("CON-CFG-020", "CON-CFG-037"),
        (*("", "%d.C", "%d.*", "%d.>", "%d..C", "%d. C", "%.a", "$JS.API.INFO", "_R_.x", "%d"),),
        pushes=True,
    ),
    "deliver_group": Field(("CON-CFG-021",), ("", "g", "a b", "g.h"), pushes=True),
    "flow_control": Field(("CON-CFG-017",), (False, True), pushes=True),
    "idle_heartbeat": Field(("CON-CFG-017",), (-1, 0, 1, ms(100) - 1, ms(100), FAR), pushes=True),
    "headers_only": Field(("CON-CFG-018",), (False, True, "yes")),
    "max_batch": Field(("CON-CFG-019",), (-1, 0, 1, 2), pushes=True),
    "max_expires": Field(("CON-CFG-019",), (-1, 0, 1, ms(1) - 1, ms(1), FAR), pushes=True),
    "max_bytes": Field(("CON-CFG-019",), (-1, 0, 1, 1000), pushes=True),
    "inactive_threshold": Field(("CON-CFG-022",), (-1, 0, FAR, "1h")),
    "num_replicas": Field(("CON-CFG-023",), (-1, 0, 1, 2, 6)),
    "mem_storage": Field(("CON-CFG-024",), (False, True)),
    "metadata": Field(
        ("CON-CFG-025",), ({}, {"k": "v", "a": ""}, {"_nats.ver": "x"}, {"k": "v" * (128 << 10)}, {"k": 1})
    ),
    "pause_until": Field(("CON-CFG-027",), (_NEVER, "{@0}", "{@7200000}", "soon")),
    "direct": Field(("CON-CFG-029",), (False, True), pushes=True),
    "priority_policy": Field(("CON-CFG-028",), ("none", "overflow", "pinned_client", "prioritized", "", "x")),
    "priority_groups": Field(("CON-CFG-028",), ([], ["g"], [""], ["a b"], ["g" * 16], ["g" * 17])),
    "priority_timeout": Field(("CON-CFG-028",), (-1, 0, 1, FAR)),
    "name": Field(("CON-API-005", "CON-CFG-001"), ("", "C", "D", "a.b")),
    "durable_name": Field(("CON-API-005", "CON-CFG-001"), (None, "", "D", "a b", 1)),
    "nothing_known": Field(("CON-API-004",), (1,)),
}

_GROUPED: Final[Object] = {"priority_groups": ["g"]}

OPTIONS: Final[tuple[Object, ...]] = (
    {"ack_policy": "none"},
    {"ack_policy": "all"},
    {"ack_policy": "flow_control"},
    {"deliver_policy": "last"},
    {"deliver_policy": "last_per_subject"},
    {"deliver_policy": "new"},
    {"deliver_policy": "by_start_sequence", "opt_start_seq": 2},
    {"deliver_policy": "by_start_time", "opt_start_time": "{@0}"},
    {"opt_start_seq": 2},
    {"filter_subject": "%.a"},
    {"filter_subjects": ["%.a", "%.b"]},
    {"ack_wait": FAR},
    {"max_deliver": 1},
    {"max_deliver": 2},
    {"backoff": [ms(5000), FAR]},
    {"replay_policy": "original"},
    {"rate_limit_bps": 1 << 40},
    {"sample_freq": "100"},
    {"max_waiting": 1},
    {"max_ack_pending": 1},
    {"deliver_subject": "%d.C"},
    {"deliver_group": "g"},
    {"flow_control": True},
    {"idle_heartbeat": ms(5000)},
    {"headers_only": True},
    {"max_batch": 2},
    {"max_expires": FAR},
    {"max_bytes": 100},
    {"inactive_threshold": FAR},
    {"mem_storage": True},
    {"direct": True},
    {"pause_until": "{@7200000}"},
    {"priority_policy": "overflow", **_GROUPED},
    {"priority_policy": "pinned_client", **_GROUPED},
    {"priority_policy": "prioritized", **_GROUPED},
    {"priority_timeout": FAR},
    {"durable_name": None, "name": "C"},
)
"""Consumer options that are tested in every pairwise combination."""
_STARTS_LATE: Final = {"opt_start_time", "filter_subjects"}
"""The two consumer fields whose combination triggers a bug in nats-server 2.15.3 (docs/lists/nats-server-bugs.md)."""


def cases() -> Iterator[Case]:
    """Yield cases that create and update a consumer with each field value, and cases for each pair of options."""
    for field, (rules, values, pushes) in FIELDS.items():
        for value in values:
            for kind, base in _iter_base_consumer_configs(field, pushes=pushes):
                name = f"consumers/config/{label_fields({field: value})}/{kind}"
                yield _consumer_create_case(name, {**base, field: value}, rules)
                yield _consumer_update_case(name, base, {field: value}, rules)
            yield _build_create_update_variants_case(
                f"consumers/config/{label_fields({field: value})}", {field: value}, rules
            )
    for first, second in pairs_without_shared_fields(OPTIONS):
        config = {**first, **second}
        if config.keys() >= _STARTS_LATE:
            continue
        name = f"consumers/options/{label_fields(first)}/{label_fields(second)}"
        yield _combined_fields_case(name, config, " and ".join(config))


def _iter_base_consumer_configs(field: str, *, pushes: bool) -> Iterator[tuple[str, Object]]:
    """Yield the name and base configuration of each kind of consumer on which ``field`` is tested."""
    yield "pull", {}
    if pushes and field != "deliver_subject":
        yield "push", _PUSH
    if field.startswith("priority_"):
        yield "prioritized", {"priority_policy": "overflow", **_GROUPED}


def _consumer_create_case(name: str, config: Object, rules: tuple[str, ...]) -> Case:
    trace = TraceBuilder()
    trace.create()
    publish(trace, "abca")
    create_consumer(trace, config)
    _pull_ack_and_request_info(trace, config)
    return trace.case(f"{name}/create", "A consumer is created with the tested field value and then used.", *rules)


def _consumer_update_case(name: str, base: Object, change: Object, rules: tuple[str, ...]) -> Case:
    trace = TraceBuilder()
    trace.create(storage="file")
    publish(trace, "abca")
    create_consumer(trace, base)
    if not base:
        pull(trace)
    create_consumer(trace, {**base, **change})
    _pull_ack_and_request_info(trace, base, no_wait=True)  # A waiting pull would be served late after a filter change.
    create_consumer(trace, base)
    info(trace)
    return trace.case(
        f"{name}/update",
        "An update sets the tested consumer field, and a second update restores the original value.",
        *rules,
    )


def _build_create_update_variants_case(name: str, config: Object, rules: tuple[str, ...]) -> Case:
    """Send ``config`` in every form of create and update request. The first valid request creates the consumer."""
    trace = TraceBuilder()
    trace.create()
    create_consumer(trace, config, action="update")
    request: Object = {"stream_name": "%S", "config": {"durable_name": "D", "ack_policy": "explicit", **config}}
    trace.ask("CONSUMER.DURABLE.CREATE.%S.D", request)
    create_consumer(trace, config, action="create")
    create_consumer(trace, config, action="create")
    create_consumer(trace, {**config, "description": "another"}, action="create")
    create_consumer(trace, config, action="update")
    create_consumer(trace, config, "E", pedantic=True)
    trace.ask("CONSUMER.LIST.%S")
    return trace.case(
        f"{name}/forms", "The tested consumer field value is sent in every form of create and update request.", *rules
    )


def _combined_fields_case(name: str, config: Object, words: str) -> Case:
    trace = TraceBuilder()
    trace.create()
    publish(trace, "abca")
    create_consumer(trace, config)
    _pull_ack_and_request_info(trace, config)
    return trace.case(name, f"A consumer create request combines the fields {words}.", "CON-CFG-032", "CON-API-011")


def _pull_ack_and_request_info(trace: TraceBuilder, config: Object, **request: Json) -> None:
    """Pull and ack messages if the consumer allows pulls, and then request the consumer info.

    No pull request is sent to a consumer with the replay policy ``original``, because its deliveries depend on timing.
    """
    if "priority_groups" in config:
        request["group"] = "g"
    if "deliver_subject" not in config and config.get("replay_policy") != "original":
        pull(trace, 2, **request)
        trace.ack("%S.C", 0)
        pull(trace, 2, **request)
    info(trace)
