"""The sources of the choices and the numbers of a run: unknowns (``paths``), a recording or a random generator."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple, final

from refjs.core.types.rng import Rng


class PremiseError(Exception):
    """The inputs do not satisfy a premise, so the run says nothing."""


class Number(NamedTuple):
    """A kind of number, which is at least ``least``. A proof covers all its values, and a history uses ``samples``."""

    least: int
    samples: tuple[int, ...] = ()

    def list_premises(self, number: int) -> Iterator[bool]:
        """Yield the conditions that a number of this kind satisfies."""
        yield number >= self.least
        if self.least < 0:  # It is a limit. The server replaces a limit of 0 with its default.
            yield number != 0


class Recording(NamedTuple):
    """The choices and the numbers of one run."""

    choices: tuple[int, ...]
    numbers: dict[str, int]


class Inputs(ABC):
    """Supplies the inputs of one run."""

    @abstractmethod
    def choose[T](self, options: Sequence[T]) -> T:
        """Return one of ``options``."""

    def choose_among_equals[T](self, options: Sequence[T]) -> T:
        """Return one of ``options``, which differ only in their names. A proof needs only the first."""
        return self.choose(options[:1])

    @abstractmethod
    def draw_number(self, name: str, kind: Number) -> int:
        """Return a number of this kind."""

    def assume(self, premises: Iterable[bool]) -> None:
        """Raise ``PremiseError`` unless all premises are true."""
        if not all(premises):
            raise PremiseError


@final
class RecordedInputs(Inputs):
    """Repeats a run with plain integers."""

    def __init__(self, recording: Recording) -> None:
        self._choices = iter(recording.choices)
        self._numbers = recording.numbers

    def choose[T](self, options: Sequence[T]) -> T:
        return options[next(self._choices)]

    def draw_number(self, name: str, kind: Number) -> int:
        return self._numbers[name]


@final
class RandomInputs(Inputs):
    """Draws small random inputs."""

    def __init__(self, seed: int) -> None:
        self._rng = Rng(seed)

    def choose[T](self, options: Sequence[T]) -> T:
        if not options:
            raise PremiseError
        return options[self._rng.below(len(options))]

    def choose_among_equals[T](self, options: Sequence[T]) -> T:
        return self.choose(options)

    def draw_number(self, name: str, kind: Number) -> int:
        return self.choose(kind.samples)
