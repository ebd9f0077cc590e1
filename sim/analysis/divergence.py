"""Finds the first record at which two histories differ, along with the records that precede it.

Differences in the plan or the seed are reported separately, because users usually compare two runs after changing the
plan or the seed on purpose.
"""

from dataclasses import dataclass
from itertools import zip_longest
from typing import Final, final

import msgspec

from sim.histories.history import History
from sim.histories.records import Began, Record

CONTEXT: Final = 5


@final
@dataclass(frozen=True, slots=True)
class Divergence:
    """The first pair of records that differ between two histories, and the common records before that pair.

    A record is None if its history has already ended.
    """

    line: int
    """The line number in the history file, starting at 1."""
    one: Record | None
    other: Record | None
    before: tuple[Record, ...]

    def differing_fields(self) -> dict[str, tuple[object, object]]:
        """Return both values of each field that differs, or an empty dict if the records have different types."""
        if self.one is None or self.other is None or type(self.one) is not type(self.other):
            return {}
        one, other = msgspec.structs.asdict(self.one), msgspec.structs.asdict(self.other)
        return {name: (value, other[name]) for name, value in one.items() if value != other[name]}


def first_divergence(one: History, other: History, context: int = CONTEXT) -> Divergence | None:
    """Return the first difference between two histories, ignoring plans and seeds, or None if there is none."""
    for number, (left, right) in enumerate(zip_longest(one.records, other.records)):
        if _strip_seed_and_plan(left) != _strip_seed_and_plan(right):
            return Divergence(number + 1, left, right, tuple(one.records[max(0, number - context) : number]))
    return None


def plan_differences(one: dict[str, object], other: dict[str, object]) -> list[str]:
    """Return a description of each difference between two plans. Lists are compared element by element."""
    found: list[str] = []
    for name in dict.fromkeys([*one, *other]):
        mine, theirs = one.get(name), other.get(name)
        if isinstance(mine, list) and isinstance(theirs, list):
            found += [f"{name}: only in the first: {step}" for step in mine if step not in theirs]
            found += [f"{name}: only in the second: {step}" for step in theirs if step not in mine]
        elif mine != theirs:
            found.append(f"{name}: {mine} vs. {theirs}")
    return found


def _strip_seed_and_plan(record: Record | None) -> Record | None:
    return msgspec.structs.replace(record, seed=0, plan={}) if isinstance(record, Began) else record


PROPERTY_IDS: Final = {"D1": first_divergence}
"""``refjs sim replay`` shows with this function where a second run of a seed has diverged."""
