"""Counts which pairs of features have occurred in one trace."""

from collections.abc import Collection, Iterator
from itertools import combinations
from typing import Final, final

from refjs.conform.hunting.symptoms import short_step_name
from refjs.conform.traces.trace import Request, Restart, Step, Trace

_UBIQUITOUS: Final = frozenset({"name", "subjects", "durable_name"})
_ENUMS: Final = {
    "storage": ("file", "memory"),
    "retention": ("interest", "workqueue"),
    "discard": ("new",),
    "ack_policy": ("none", "all", "explicit"),
}
"""The fields in which each of these values counts as a feature."""


def features_of(trace: Trace) -> frozenset[str]:
    """Return a trace's operations, headers, and settings of streams, consumers and the server."""
    return frozenset(feature for step in trace.steps for feature in _features(step))


def _features(step: Step) -> Iterator[str]:
    name = short_step_name(step)
    yield "ack" if name.startswith("ack ") and not name.endswith(("NAK", "WPI", "TERM", "NXT")) else name
    yield from ["further client"] * bool(step.client)
    if isinstance(step, Restart) and step.setup is not None:
        yield from step.setup.used_setting_kinds()
    if isinstance(step, Request):
        yield from (each for each in step.headers if each.startswith(("Nats-", "KV-")) and not each.endswith("-X"))
        yield from ["large message"] * (step.repeat > 1) + ["burst"] * (step.copies > 1)
        yield from ["fast batch"] * step.lane.endswith("$FI")
        if name.endswith((".CREATE", ".UPDATE")) and isinstance(step.json, dict):
            yield from _settings(name.partition(".")[0].lower(), step.json.get("config", step.json))


def _settings(owner: str, config: object) -> Iterator[str]:
    for field, value in config.items() if isinstance(config, dict) else ():
        if value in _ENUMS.get(field, ()):
            yield f"{owner} {field} {value}"
        elif value and field not in _UBIQUITOUS and field not in _ENUMS:
            yield f"{owner} {field}"


@final
class Pairs:
    """The features, and the pairs of features, that one judge has seen."""

    def __init__(self) -> None:
        self.features: set[str] = set()
        self._met: set[tuple[str, str]] = set()

    def add(self, features: Collection[str]) -> None:
        """Record the features of one trace."""
        self.features.update(features)
        self._met.update(combinations(sorted(features), 2))

    def unmet(self) -> list[tuple[str, str]]:
        """Return the pairs of features that have each been seen, but never in one trace."""
        return [pair for pair in combinations(sorted(self.features), 2) if pair not in self._met]

    def report(self, everything: Collection[str]) -> Iterator[str]:
        """Yield a line for each feature of ``everything`` that was never seen, and then one for each unmet pair."""
        yield from (f"never seen: {each}" for each in sorted(set(everything) - self.features))
        yield from (f"never together: {first} + {second}" for first, second in self.unmet())
