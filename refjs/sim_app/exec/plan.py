"""The faults for one run of a program, and their generator. A plan holds no command, so reading one runs nothing."""

from collections.abc import Sequence
from enum import StrEnum, unique
from hashlib import blake2b
from typing import Final, NamedTuple, final

import msgspec

from refjs.control.actions import Action
from refjs.control.rules import Rule
from refjs.core.types.guarantee import Guarantee
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from refjs.support.release_names import NEWEST
from refjs.support.yaml_file import dump_yaml

_FAULTS_MAX: Final = 3
MILD_FAULTS_MAX: Final = 8
"""Mild faults are short, so a run can take more of them."""
_WEIGHTS: Final = {"publish": 4, "ack": 4, "delivery": 2, "api": 1}


@unique
class Intensity(StrEnum):
    """How much the faults of a search ask of the program."""

    MILD = "mild"
    """Only what an official client library absorbs."""
    MODERATE = "moderate"
    """What needs retries and idempotence. API requests are spared, because tests set up and clean up with them."""
    SEVERE = "severe"


MILD_FAULTS: Final = (Action.PAUSE, Action.RECONNECT)
"""The faults that lose no message, and that therefore suit every message."""


@final
class ProgramPlan(msgspec.Struct, frozen=True):
    """The faults of one run, the release of its cluster, and the guarantees that it lacks if that is refjs.

    A rule selects the program's ``nth`` message of its kind, or the next one that suits its action. It has no other
    condition, because tests randomise their names.
    """

    seed: int = 0
    without: tuple[Guarantee, ...] = ()
    faults: tuple[Rule, ...] = ()
    release: str = NEWEST

    def as_data(self) -> dict[str, object]:
        """Return the plan as it is saved."""
        without, faults = [each.value for each in self.without], [each.as_fields() for each in self.faults]
        return {"seed": self.seed, "release": self.release, "without": without, "faults": faults}

    def to_yaml(self) -> str:
        """Return the plan as YAML."""
        return "# Repeat with: refjs sim app --exec COMMAND --plan FILE\n" + dump_yaml(self.as_data())


class Moment(NamedTuple):
    """A message of the run without faults, and the faults that such a message can meet in production."""

    on: str
    nth: int
    stream: str
    faults: tuple[Action, ...]
    precedes_silence: bool = False
    """Whether the program then sent and received nothing for long enough to reconnect unnoticed."""


def restrict_moments(moments: Sequence[Moment], intensity: Intensity) -> Sequence[Moment]:
    """Return the moments, and their faults, that belong to an intensity."""
    if intensity is Intensity.SEVERE:
        return moments
    kept = [each for each in moments if each.on != "api"]
    if intensity is Intensity.MODERATE:
        return kept
    return [each._replace(faults=MILD_FAULTS if each.precedes_silence else (Action.PAUSE,)) for each in kept]


def generate_faults(
    seed: int, moments: Sequence[Moment], *, may_kill: bool, intensity: Intensity = Intensity.SEVERE
) -> tuple[Rule, ...]:
    """Return the faults of a seed. The kind of message and its stream are drawn first, so that polling gets few."""
    rng = Rng(int.from_bytes(blake2b(f"{seed}/plan".encode(), digest_size=8).digest()))
    groups = dict[tuple[str, str, bool], list[Moment]]()
    for moment in moments:
        groups.setdefault((moment.on, moment.stream, Action.RECONNECT in moment.faults), []).append(moment)
    weighted = [group for (on, _, _), group in groups.items() for _ in range(_WEIGHTS[on])]
    faults: dict[tuple[str, int], Rule] = {}
    for _ in range(MILD_FAULTS_MAX if intensity is Intensity.MILD else 1 + rng.below(_FAULTS_MAX)):
        group = weighted[rng.below(len(weighted))]
        moment = group[rng.below(len(group))]
        faults[moment.on, moment.nth] = _generate_fault(rng, moment, may_kill=may_kill)
    return tuple(faults.values())


def _generate_fault(rng: Rng, moment: Moment, *, may_kill: bool) -> Rule:
    actions = [*moment.faults, *([Action.KILL_PROGRAM] * 3 if may_kill else [])]
    action = actions[rng.below(len(actions))]
    drawn = 100 * MILLISECOND * rng.between(2, 30)  # Skipping this draw for other actions would change a seed's plan.
    duration = {Action.CRASH_AFTER_WRITE: drawn, Action.PAUSE_LEADER: drawn, Action.PAUSE: drawn // 20}.get(action, 0)
    return Rule(action, moment.on, nth=moment.nth, duration=duration)
