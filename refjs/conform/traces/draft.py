"""Defines ``Draft``, a trace builder with a seeded random number generator, which builds all random traces.

A random trace depends only on a seed and a trace number. If a trace generator changes the order or the number of its
random choices, the simulator's results change and ``families/recorded.txt`` becomes outdated.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import Self, TypeAlias

from refjs.conform.matching import Json
from refjs.conform.traces.builder import Object, TraceBuilder

Choices: TypeAlias = Mapping[str, Sequence[Json]]
"""The values that each field may take."""


class Draft(TraceBuilder):
    """The state of the generator while it builds the random trace with the given seed and number."""

    def __init__(self, seed: int, number: int, pace: int, settle: int) -> None:
        super().__init__(pace, settle)
        self.chance = Random(f"{seed}/{number}")  # noqa: S311 - not a secret
        self.timed = False
        """Whether messages and message IDs may expire during this trace."""
        self.batch = 0
        self.streams: Sequence[str] = ("%S", "%S", "%S", "%T")
        """The stream names that requests choose from. A repeated name is chosen more often."""
        self.gone: dict[str, None] = {}
        """The streams that the trace has deleted or removed from a list of sources. nats-server may keep stale state
        for a deleted stream or a removed source (docs/divergences.md).
        """
        self.configs: dict[str, Object] = {}
        """The configuration of each stream."""

    def some(self, choices: Choices, most: int) -> Object:
        """Choose up to ``most`` random fields and a random value for each field."""
        names = self.chance.sample(list(choices), min(self.chance.randint(0, most), len(choices)))
        return {name: self.chance.choice(choices[name]) for name in names}

    def actions(
        self, weights: Mapping[Callable[[Self], None], int], least: int, most: int
    ) -> list[Callable[[Self], None]]:
        """Choose between ``least`` and ``most`` random actions, with probabilities proportional to their weights."""
        return self.chance.choices(tuple(weights), tuple(weights.values()), k=self.chance.randint(least, most))

    def stream(self) -> str:
        """Choose a random stream for a request."""
        return self.chance.choice(self.streams)

    def happens(self, probability: float) -> bool:
        """Return True with the given probability."""
        return self.chance.random() < probability

    def often(self) -> bool:
        """Return True nine times out of ten. Trace generators use this method to keep most requests valid."""
        return self.happens(0.9)

    def rarely(self) -> bool:
        """Return True one time out of ten."""
        return self.happens(0.1)
