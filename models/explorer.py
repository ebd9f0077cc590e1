"""Breadth-first exploration: every reachable state of a model, and the shortest way to a broken property.

A model is asked for successors only, without labels: what a step was is explained afterwards, for the few steps of a
counterexample.  States must be small and quick to hash; a model with large states interns their parts.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final, Generic, TypeVar, final

S = TypeVar("S", bound=Hashable)

PORTION: Final = 10_000
"""So many states are expanded before progress is told, and the bound looked at."""


@final
@dataclass(frozen=True, slots=True)
class Found(Generic[S]):
    """Where some states lead to: new states in the order of discovery, transitions, and one new state that is bad."""

    states: list[S]
    transitions: int
    bad: S | None


@final
@dataclass(frozen=True, slots=True)
class Level(Generic[S]):
    """All states at one distance from the initial state, and how many transitions lead out of those before them."""

    states: list[S]
    transitions: int


class LevelStore(ABC, Generic[S]):
    """Remembers the levels of an exploration, so that another process can go on with it."""

    @abstractmethod
    def levels(self) -> list[Level[S]]:
        """Return, once, the levels that were added before, but for the initial state."""

    @abstractmethod
    def add(self, level: Level[S]) -> None:
        """Keep the next level."""


class Model(ABC, Generic[S]):
    """One initial state, the steps from a state, and the properties of a state; all of them pure functions."""

    @abstractmethod
    def initial(self) -> S:
        """Return the state in which everything begins."""

    @abstractmethod
    def successors(self, state: S) -> list[S]:
        """Return the states that one step leads to, without ``state`` itself; repetitions count as transitions."""

    @abstractmethod
    def broken(self, state: S) -> str:
        """Return the ID of a property that does not hold in ``state``, or nothing."""

    @abstractmethod
    def explain(self, before: S, after: S) -> str:
        """Return in a few words the step that leads from ``before`` to ``after``."""

    def expand(self, states: list[S], seen: set[S]) -> Found[S]:
        """Add to ``seen`` where ``states`` lead to, and return what is new; a model may know a faster way."""
        found: list[S] = []
        transitions = 0
        for state in states:
            successors = self.successors(state)
            transitions += len(successors)
            for successor in successors:
                if successor not in seen:
                    seen.add(successor)
                    found.append(successor)
        return Found(found, transitions, next((state for state in found if self.broken(state)), None))


@final
@dataclass(frozen=True, slots=True)
class Violation:
    """A property that does not hold, and the steps of a shortest way there."""

    property_id: str
    steps: tuple[str, ...]

    def __str__(self) -> str:
        lines = [f"{number:3}. {step}" for number, step in enumerate(self.steps, 1)]
        return "\n".join([f"{self.property_id} does not hold after {len(self.steps)} steps:", *lines])


@final
@dataclass(frozen=True, slots=True)
class Exploration:
    """What was seen: distinct states, transitions between them, the greatest distance from the initial state.

    ``complete`` tells that there are no other states; a violation or ``states_max`` ends an exploration early.
    """

    states: int
    transitions: int
    depth: int
    complete: bool
    violation: Violation | None


@final
@dataclass(frozen=True, slots=True)
class Progress:
    """How far an exploration is: states so far, steps from the initial state, states that are yet to be expanded."""

    states: int
    depth: int
    waiting: int


def ignore(progress: Progress) -> None:
    """Let ``progress`` pass untold."""


def explore(
    model: Model[S],
    *,
    states_max: int,
    on_progress: Callable[[Progress], None] = ignore,
    store: LevelStore[S] | None = None,
) -> Exploration:
    """Visit the states of ``model`` in order of their distance, about ``states_max`` of them at most.

    Now and then ``on_progress`` learns how far this is.  What ``store`` has kept is not explored again.
    """
    start = model.initial()
    seen = {start}
    levels = [[start]]
    transitions = 0
    for known in [] if store is None else store.levels():
        seen.update(known.states)
        levels.append(known.states)
        transitions += known.transitions
    bad = start if model.broken(start) else None
    while levels[-1] and bad is None and len(seen) < states_max:
        level, found, before = levels[-1], list[S](), transitions
        levels.append(found)
        for at in range(0, len(level), PORTION):
            added = model.expand(level[at : at + PORTION], seen)
            found += added.states
            transitions += added.transitions
            bad = added.bad
            on_progress(Progress(len(seen), len(levels) - 1, len(level) - at + len(found)))
            if bad is not None or len(seen) >= states_max:
                break
        else:
            if store is not None:
                store.add(Level(found, transitions - before))
    complete = not levels[-1] and bad is None
    if not levels[-1]:
        del levels[-1]
    violation = None if bad is None else Violation(model.broken(bad), _path_to(model, levels, bad))
    return Exploration(len(seen), transitions, len(levels) - 1, complete, violation)


def _path_to(model: Model[S], levels: list[list[S]], bad: S) -> tuple[str, ...]:
    """Return the steps to ``bad``, which is in the last of ``levels``: back from it, by what first led there."""
    steps: list[str] = []
    after = bad
    for level in reversed(levels[:-1]):
        before, after = next(
            (state, successor) for state in level for successor in model.successors(state) if successor == after
        )
        steps.append(model.explain(before, after))
        after = before
    return tuple(reversed(steps))
