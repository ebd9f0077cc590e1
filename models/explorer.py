"""Breadth-first search that visits every reachable state of a model and finds the shortest counterexample.

During the search, a model returns successor states without describing the steps that lead to them. Step descriptions
are generated only for a counterexample, after the search has ended. States must be small and fast to hash, so a model
with large states should intern their parts.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final, final

PORTION: Final = 10_000
"""The number of states to expand between progress reports and between checks of the state limit."""


@final
@dataclass(frozen=True, slots=True)
class Found[S: Hashable]:
    """The result of expanding a batch of states.

    ``states`` lists the new states in order of discovery. ``bad`` is the first new state that violates a property.
    """

    states: list[S]
    transitions: int
    bad: S | None


@final
@dataclass(frozen=True, slots=True)
class Layer[S: Hashable]:
    """All states at one depth of the search, and the number of transitions out of the previous layer."""

    states: list[S]
    transitions: int


class LayerStore[S: Hashable](ABC):
    """Saves the layers of a breadth-first search, so that another process can resume the search."""

    @abstractmethod
    def load_saved_layers(self) -> list[Layer[S]]:
        """Return the saved layers, excluding the initial state. Call this method only once."""

    @abstractmethod
    def save_layer(self, layer: Layer[S]) -> None:
        """Save the next layer of the search."""


class Model[S: Hashable](ABC):
    """A state machine with one initial state and a set of invariants. Every method must be a pure function."""

    @abstractmethod
    def initial(self) -> S:
        """Return the initial state of the model."""

    @abstractmethod
    def successors(self, state: S) -> list[S]:
        """Return the states that are one step from ``state``, excluding ``state`` itself.

        If the returned list contains the same state several times, each occurrence counts as a separate transition.
        """

    @abstractmethod
    def violated_property(self, state: S) -> str:
        """Return the ID of a property that ``state`` violates, or an empty string if all properties hold."""

    @abstractmethod
    def explain(self, before: S, after: S) -> str:
        """Return a short description of the step from ``before`` to ``after``."""

    def add_successors(self, states: list[S], seen: set[S]) -> Found[S]:
        """Add the successors of ``states`` to ``seen``, and return the successors that are new.

        A model may override this method with a faster implementation.
        """
        found: list[S] = []
        transitions = 0
        for state in states:
            successors = self.successors(state)
            transitions += len(successors)
            for successor in successors:
                if successor not in seen:
                    seen.add(successor)
                    found.append(successor)
        return Found(found, transitions, next((state for state in found if self.violated_property(state)), None))


@final
@dataclass(frozen=True, slots=True)
class Violation:
    """A violated property, and the steps of the shortest counterexample."""

    property_id: str
    steps: tuple[str, ...]

    def __str__(self) -> str:
        lines = [f"{number:3}. {step}" for number, step in enumerate(self.steps, 1)]
        return "\n".join([f"{self.property_id} does not hold after {len(self.steps)} steps:", *lines])


@final
@dataclass(frozen=True, slots=True)
class Exploration:
    """The result of a search, with the numbers of distinct states and transitions and the maximum depth.

    ``complete`` is true if the search visited every reachable state. A search ends early if it finds a violation or
    reaches ``states_max``.
    """

    states: int
    transitions: int
    depth: int
    complete: bool
    violation: Violation | None


@final
@dataclass(frozen=True, slots=True)
class Progress:
    """The number of states found so far, the current depth, and the number of states still to be expanded."""

    states: int
    depth: int
    waiting: int


def ignore_progress(progress: Progress) -> None:
    """Discard a progress report."""


def explore[S: Hashable](
    model: Model[S],
    *,
    states_max: int,
    on_progress: Callable[[Progress], None] = ignore_progress,
    store: LayerStore[S] | None = None,
) -> Exploration:
    """Search ``model`` breadth-first, and stop after about ``states_max`` states.

    The search calls ``on_progress`` periodically. If ``store`` contains saved layers, the search resumes after the last
    saved layer.
    """
    start = model.initial()
    seen = {start}
    layers = [[start]]
    transitions = 0
    for known in [] if store is None else store.load_saved_layers():
        seen.update(known.states)
        layers.append(known.states)
        transitions += known.transitions
    bad = start if model.violated_property(start) else None
    while layers[-1] and bad is None and len(seen) < states_max:
        layer, found, before = layers[-1], list[S](), transitions
        layers.append(found)
        for at in range(0, len(layer), PORTION):
            added = model.add_successors(layer[at : at + PORTION], seen)
            found += added.states
            transitions += added.transitions
            bad = added.bad
            on_progress(Progress(len(seen), len(layers) - 1, len(layer) - at + len(found)))
            if bad is not None or len(seen) >= states_max:
                break
        else:
            if store is not None:
                store.save_layer(Layer(found, transitions - before))
    complete = not layers[-1] and bad is None
    if not layers[-1]:
        del layers[-1]
    violation = (
        None if bad is None else Violation(model.violated_property(bad), _trace_counterexample(model, layers, bad))
    )
    return Exploration(len(seen), transitions, len(layers) - 1, complete, violation)


def _trace_counterexample[S: Hashable](model: Model[S], layers: list[list[S]], bad: S) -> tuple[str, ...]:
    """Return the steps from the initial state to ``bad``, which must be in the last of ``layers``.

    The path is built backwards from the violating state, by choosing a predecessor at each earlier search depth.
    """
    steps: list[str] = []
    after = bad
    for layer in reversed(layers[:-1]):
        before, after = next(
            (state, successor) for state in layer for successor in model.successors(state) if successor == after
        )
        steps.append(model.explain(before, after))
        after = before
    return tuple(reversed(steps))
