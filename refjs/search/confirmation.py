"""Decides from repeated plays whether a failure recurs, and whether a candidate server differs from a control.

Two servers also differ by chance, because of races within each of them. A difference therefore counts only if the two
show it at rates that chance cannot explain.
"""

from collections.abc import Callable, Sequence
from enum import StrEnum, unique
from math import comb
from typing import Final, NamedTuple, final

REPLAYS: Final = 3
"""The number of replays of a failure whose plays depend on real time."""
_CHANCE_MAX: Final = 1 / 900
"""Six plays that all show a difference are enough, if six plays of the control do not show it."""
_ROUNDS_MAX: Final = 20
_RARE: Final = 3
"""A difference is given up if fewer than one play in this many shows it, or the control shows it a third as often."""


class Replays(NamedTuple):
    """How often a failure recurred without a control, and how often its case was played again."""

    recurred: int = 0
    played: int = 0

    def describe(self) -> str:
        """Return both counts."""
        return f"The failure recurred in {self.recurred} of {self.played} replays."


@unique
class Side(StrEnum):
    """The server with which refjs agrees. On a degraded cluster, refjs is not asked about most differences."""

    CONTROL = "control"
    CANDIDATE = "candidate"
    NEITHER = "neither"
    UNASKED = "unasked"


@final
class Counts(NamedTuple):
    """How many of ``rounds`` plays on each server showed the candidate's behaviour, and with which refjs agrees."""

    side: Side
    candidate: int = 1
    control: int = 0
    rounds: int = 1

    @property
    def is_fix(self) -> bool:
        """Whether the candidate is probably right, so that the difference does not fail a run."""
        return self.side is Side.CANDIDATE

    def add_round(self, *, on_candidate: bool, on_control: bool) -> Counts:
        """Return the counts after one more play on each server."""
        return Counts(self.side, self.candidate + on_candidate, self.control + on_control, self.rounds + 1)

    @property
    def chance(self) -> float:
        """The probability that equal servers give counts that are so far apart (Fisher's exact test)."""
        shown, rounds = self.candidate + self.control, self.rounds
        ways = sum(comb(rounds, each) * comb(rounds, shown - each) for each in range(self.candidate, shown + 1))
        return ways / comb(2 * rounds, shown)

    @property
    def is_proven(self) -> bool:
        """Whether chance hardly ever explains the counts."""
        return self.chance <= _CHANCE_MAX

    @property
    def is_worth_a_round(self) -> bool:
        """Whether further plays could strengthen the evidence."""
        is_plausible = _RARE * self.candidate >= self.rounds and _RARE * self.control < self.candidate
        return is_plausible and self.rounds < _ROUNDS_MAX

    @property
    def needs_round(self) -> bool:
        """Whether the difference is not proven yet, and further plays could prove it."""
        return self.is_worth_a_round and not self.is_proven

    def play_until_decided(
        self, play_round: Callable[[], Sequence[bool]], is_over: Callable[[], bool] = lambda: False
    ) -> Counts:
        """Return the final counts. ``play_round`` says whether the candidate and the control show the behaviour."""
        counts = self
        while not counts.rounds or (counts.needs_round and not is_over()):
            on_candidate, on_control = play_round()
            counts = counts.add_round(on_candidate=on_candidate, on_control=on_control)
        return counts

    def describe(self) -> str:
        """Return both counts and the opinion of refjs."""
        opinion = "neither server" if self.side is Side.NEITHER else f"the {self.side}"
        plays = f"{self.candidate} of {self.rounds} plays, and the control in {self.control} of {self.rounds}"
        verdict = "" if self.side is Side.UNASKED else f" refjs agrees with {opinion}."
        return f"The candidate did this in {plays}.{verdict}"
