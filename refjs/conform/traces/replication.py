"""Converts between the trace that a cluster plays and the standalone trace whose replies it expects."""

from collections.abc import Callable, Sequence
from itertools import zip_longest
from typing import Final

from msgspec.structs import replace

from refjs.conform.language.matching import Json
from refjs.conform.traces.trace import SERVERS, Disrupt, Operate, Request, Step, Trace, needs_cluster

Fault = tuple[str, str]
"""The fields ``fault`` and ``server`` of a ``Disrupt`` step."""

TAKES_DOWN: Final = ("stop", "kill", "lame duck")
BRINGS_BACK: Final = ("start", "start empty")
_CONFIGURES: Final = ("$JS.API.STREAM.CREATE.", "$JS.API.STREAM.UPDATE.")
_RESTORES: Final = "$JS.API.STREAM.RESTORE."


def list_faults(trace: Trace) -> tuple[Fault, ...]:
    """Return the faults of whole servers that ``trace`` needs, in order."""
    return tuple((step.fault, step.server) for step in trace.steps if isinstance(step, Disrupt))


def add_replicas(trace: Trace) -> Trace:
    """Give each stream configuration the number of replicas that the latest ``scale`` step has chosen, or else all."""
    scales: dict[str, int] = {}
    steps: list[Step] = []
    for step, following in zip_longest(trace.steps, trace.steps[1:]):
        for each in (step, following) if isinstance(following, Operate) and following.is_combined else (step,):
            if isinstance(each, Operate) and each.action == "scale":
                scales[each.stream] = each.replicas
        if isinstance(step, Request):
            steps.append(_set_replicas(step, scales.get(step.subject.rpartition(".")[2], len(SERVERS))))
        else:
            steps.append(step)
    return Trace(steps=steps, end=trace.end)


def remove_replicas(trace: Trace) -> Trace:
    """Return the form of a trace that a standalone server accepts."""
    if not needs_cluster(trace):
        return trace
    steps = [_set_replicas(step, None) for step in trace.steps]
    return Trace(steps=steps, end=trace.end)


def _set_replicas(step: Step, count: int | None) -> Step:
    def change(config: dict[str, Json]) -> Json:
        others = {name: value for name, value in config.items() if name != "num_replicas"}
        return others if count is None else {**others, "num_replicas": count}

    return map_stream_config(step, change)


def map_stream_config(step: Step, change: Callable[[dict[str, Json]], Json]) -> Step:
    """Apply ``change`` to the configuration in a request that creates, updates or restores a stream."""
    if not isinstance(step, Request) or not isinstance(step.json, dict):
        return step
    if step.subject.startswith(_CONFIGURES):
        return replace(step, json=change(step.json))
    if step.subject.startswith(_RESTORES) and isinstance(config := step.json.get("config"), dict):
        return replace(step, json={**step.json, "config": change(config)})
    return step


def add_counterparts(steps: Sequence[Step], dropped: set[int]) -> set[int]:
    """Return the indexes ``dropped``, and those of the steps that undo them or that they undo.

    A server that stayed down, or a stream that stayed small, would leave a group without a quorum at the next fault.
    """
    begun: dict[str, int] = {}
    complete = set(dropped)
    for index, step in enumerate(steps):
        if isinstance(step, Disrupt) and step.fault in (*TAKES_DOWN, *BRINGS_BACK):
            name: str = step.server
        elif isinstance(step, Operate) and step.action == "scale":
            name = step.stream
        else:
            continue
        if name not in begun:
            begun[name] = index
        elif (pair := {begun.pop(name), index}) & dropped:
            complete |= pair
    return complete
