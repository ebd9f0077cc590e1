"""Test cases for priority groups, which check which pull requests are served under each priority policy."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import permutations, product
from typing import Final

from refjs.conform.families.consumers.requests import FAR, create_consumer, info, label_fields, publish, pull
from refjs.conform.traces.builder import Case, Object, TraceBuilder

_GROUP: Final[Object] = {"group": "g"}
_CONDITIONS: Final[Sequence[Object]] = (
    {},
    {"min_pending": 1},
    {"min_pending": 2},
    {"min_pending": 3},
    {"min_ack_pending": 1},
    {"min_ack_pending": 2},
    {"min_pending": 2, "min_ack_pending": 1},
    {"min_pending": -1},
)
_KINDS: Final[Sequence[Object]] = ({}, {"no_wait": True}, {"expires": FAR}, {"no_wait": True, "expires": FAR})
_POLICIES: Final = ("overflow", "pinned_client", "prioritized")
_GROUPS: Final[Sequence[Object]] = ({}, {"group": "g"}, {"group": "h"}, {"group": "x"}, {"group": ""})


def cases() -> Iterator[Case]:
    """Yield cases in which two or three clients pull from a priority group in different orders."""
    for first, second in product(_CONDITIONS, repeat=2):
        yield _overflow_waiting_pulls_case(first, second)
    for condition, kind in product(_CONDITIONS, _KINDS):
        yield _overflow_threshold_case(condition, kind)
        yield _overflow_redelivery_case(condition, kind)
    for order in sorted({*permutations((0, 1, 2)), (1, 1, 0), (9, 0, 9), (5, 5, 5)}):
        for batch in (1, 2):
            yield _prioritized_case(order, batch)
    for kind, ids in product(_KINDS, (("", ""), ("", "{pin}"), ("", "nobody"), ("nobody", ""), ("{pin}", "{pin}"))):
        yield _pinned_client_case(kind, ids)
    for policy in _POLICIES:
        for request in _GROUPS:
            yield _pull_priority_fields_case(policy, request)
        yield _build_unpin_case(policy)
        for other in (*_POLICIES, "none"):
            yield _policy_change_case(policy, other)


def _begin_trace_with_priority_consumer(policy: str, subjects: str = "", **config: str) -> TraceBuilder:
    trace = TraceBuilder()
    trace.create()
    create_consumer(trace, {"priority_policy": policy, "priority_groups": ["g", "h"], **config})
    trace.subscribe_to_advisories()
    publish(trace, subjects)
    return trace


def _overflow_waiting_pulls_case(first: Object, second: Object) -> Case:
    """Build a case in which two pull requests wait while messages are published one at a time."""
    trace = _begin_trace_with_priority_consumer("overflow")
    pull(trace, 2, **_GROUP, **first)
    pull(trace, 2, **_GROUP, **second)
    publish(trace, "aaa")
    info(trace)
    trace.ack("%S.C", 0)
    publish(trace, "a")
    info(trace)
    name = f"consumers/priorities/overflow/{label_fields(first) or 'any'}/{label_fields(second) or 'any'}"
    return trace.case(
        name,
        "A waiting pull request is served after its min_pending or min_ack_pending threshold is reached.",
        "CON-PRI-002",
        "CON-PRI-008",
    )


def _overflow_threshold_case(condition: Object, kind: Object) -> Case:
    trace = _begin_trace_with_priority_consumer("overflow", "aa")
    pull(trace, 1, **_GROUP)
    pull(trace, 2, **_GROUP, **condition, **kind)
    info(trace)
    publish(trace, "a")
    trace.ack("%S.C", 0, "-NAK")
    info(trace)
    name = f"consumers/priorities/overflow/{label_fields(condition) or 'any'}/after-one/{label_fields(kind) or 'waits'}"
    return trace.case(
        name,
        "A pull request is served only while its min_pending or min_ack_pending threshold is met.",
        "CON-PRI-002",
        "CON-PUL-007",
    )


def _overflow_redelivery_case(condition: Object, kind: Object) -> Case:
    """Build a case in which an overflow consumer redelivers messages before and after a new publish."""
    trace = _begin_trace_with_priority_consumer("overflow", "aa")
    pull(trace, 2, **_GROUP)
    trace.ack("%S.C", 0, "-NAK")
    pull(trace, 2, **_GROUP, **condition, **kind)
    info(trace)
    trace.ack("%S.C", 1, "-NAK")
    publish(trace, "a")
    info(trace)
    name = f"consumers/priorities/overflow/{label_fields(condition) or 'any'}/again/{label_fields(kind) or 'waits'}"
    return trace.case(
        name, "Messages that await redelivery count towards the overflow thresholds of a pull request.", "CON-PRI-002"
    )


def _prioritized_case(order: Sequence[int], batch: int) -> Case:
    trace = _begin_trace_with_priority_consumer("prioritized")
    for priority in order:
        pull(trace, batch, **_GROUP, priority=priority)
    publish(trace, "aabab")
    trace.ack("%S.C", 0, "-NAK")
    info(trace)
    name = f"consumers/priorities/prioritized/{'-'.join(map(str, order))}/batch={batch}"
    return trace.case(name, "The pull request with the lowest priority number is served first.", "CON-PRI-007")


def _pinned_client_case(kind: Object, ids: tuple[str, str]) -> Case:
    """Build a case that sends two pull requests with the given pin IDs, and then one request without an ID."""
    trace = _begin_trace_with_priority_consumer("pinned_client", "aa")
    for each in ids:
        pull(trace, 1, **_GROUP, **kind, **({"id": each} if each else {}))
    pull(trace, 1, **_GROUP)
    publish(trace, "a")
    info(trace)
    trace.ask("CONSUMER.UNPIN.%S.C", {"group": "g"})
    publish(trace, "a")
    info(trace)
    name = f"consumers/priorities/pinned/{label_fields(kind) or 'waits'}/{ids[0] or 'none'}-{ids[1] or 'none'}"
    return trace.case(
        name,
        "A consumer with priority policy pinned_client delivers messages only to the pinned client.",
        "CON-PRI-003",
        "CON-PRI-004",
    )


def _pull_priority_fields_case(policy: str, request: Object) -> Case:
    trace = _begin_trace_with_priority_consumer(policy, "ab")
    pull(trace, 1, **request)
    pull(trace, 1, no_wait=True, **request)
    trace.ask("CONSUMER.MSG.NEXT.%S.C", text="1")
    trace.ask("CONSUMER.UNPIN.%S.C", request)
    info(trace)
    name = f"consumers/priorities/groups/{policy}/{label_fields(request) or 'unnamed'}"
    return trace.case(
        name, "A pull or unpin request must name one of the consumer's priority groups.", "CON-PRI-001", "CON-PRI-005"
    )


def _build_unpin_case(policy: str) -> Case:
    trace = _begin_trace_with_priority_consumer(policy, "ab")
    for body in ({"group": "g"}, {"group": "g"}, {}, {"group": "x"}, {"group": 1}):
        trace.ask("CONSUMER.UNPIN.%S.C", body)
    trace.ask("CONSUMER.UNPIN.%S.C")
    trace.ask("CONSUMER.UNPIN.%S.D", {"group": "g"})
    info(trace)
    name = f"consumers/priorities/unpin/{policy}"
    return trace.case(name, "An unpin request must name an existing priority group.", "CON-PRI-005", "CON-PRI-004")


def _policy_change_case(policy: str, other: str) -> Case:
    """Build a case that changes the priority policy while no pull request is waiting."""
    trace = _begin_trace_with_priority_consumer(policy, "abab")
    pull(trace, 1, **_GROUP)
    groups: Object = {} if other == "none" else {"priority_groups": ["g"]}
    create_consumer(trace, {"priority_policy": other, **groups})
    pull(trace, 1, **_GROUP, no_wait=True)
    pull(trace, 1, no_wait=True)
    info(trace)
    name = f"consumers/priorities/changed/{policy}/{other}"
    return trace.case(name, "An update changes a consumer's priority policy.", "CON-PRI-004", "CON-CFG-028")
