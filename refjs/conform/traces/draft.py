"""``Draft``: a trace builder with a seeded random generator.  Every random trace is written with one.

A random trace depends only on a seed and a number.  The simulator and ``families/recorded.txt`` rely on that, so a
change to the order or the number of random choices changes their results.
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
    """Trace ``number`` of ``seed`` while it is being generated."""

    def __init__(self, seed: int, number: int, pace: int, settle: int) -> None:
        super().__init__(pace, settle)
        self.chance = Random(f"{seed}/{number}")  # noqa: S311 - not a secret
        self.timed = False
        """Whether messages and message IDs may expire."""
        self.batch = 0
        self.streams: Sequence[str] = ("%S", "%S", "%S", "%T")
        """The streams that requests choose from.  A repeated name is chosen more often."""
        self.gone: dict[str, None] = {}
        """Streams that were deleted or removed as a source.  nats-server may keep their state (docs/divergences.md)."""
        self.configs: dict[str, Object] = {}
        """The configuration of each stream."""

    def some(self, choices: Choices, most: int) -> Object:
        """Choose at most ``most`` fields and a value for each."""
        names = self.chance.sample(list(choices), min(self.chance.randint(0, most), len(choices)))
        return {name: self.chance.choice(choices[name]) for name in names}

    def actions(
        self, weights: Mapping[Callable[[Self], None], int], least: int, most: int
    ) -> list[Callable[[Self], None]]:
        """Choose between ``least`` and ``most`` actions, each in proportion to its weight."""
        return self.chance.choices(tuple(weights), tuple(weights.values()), k=self.chance.randint(least, most))

    def stream(self) -> str:
        """Choose the stream for a request."""
        return self.chance.choice(self.streams)

    def happens(self, probability: float) -> bool:
        """Return True with the given probability."""
        return self.chance.random() < probability

    def often(self) -> bool:
        """Return True nine times out of ten.  Generators use it to keep most requests valid."""
        return self.happens(0.9)

    def rarely(self) -> bool:
        """Return True one time out of ten."""
        return self.happens(0.1)
