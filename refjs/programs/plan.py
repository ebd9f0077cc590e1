"""The faults for one run of a program, and their generator. A plan holds no command, so reading one runs nothing."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum, unique
from hashlib import blake2b
from pathlib import Path
from typing import Annotated, Final, Literal, NamedTuple, final

import msgspec

from refjs.core.types.guarantee import Guarantee
from refjs.core.types.rng import Rng
from refjs.support.bad_input import BadInputError
from refjs.support.input_files import FileTooLargeError, read_text_file
from refjs.support.yaml_file import BadYamlError, dump_yaml, parse_yaml

Trigger = Literal["publish", "ack", "delivery", "api"]

_FAULTS_MAX: Final = 3
MILD_FAULTS_MAX: Final = 8
"""Mild faults are short, so a run can take more of them."""
_FILE_MAX: Final = 1 << 20
_WEIGHTS: Final = {"publish": 4, "ack": 4, "delivery": 2, "api": 1}


@unique
class FaultKind(StrEnum):
    """What happens to the message that triggers a fault."""

    LOST_REPLY = "lost_reply"
    LOST_REQUEST = "lost_request"
    NO_RESPONDERS = "no_responders"
    DUPLICATE = "duplicate"
    REDELIVERY = "redelivery"
    DISCONNECT = "disconnect"
    STEP_DOWN = "step_down"
    KILL_LEADER = "kill_leader"
    PAUSE_LEADER = "pause_leader"
    KILL_PROGRAM = "kill_program"
    SLOW_SERVER = "slow_server"
    RECONNECT = "reconnect"


@unique
class Level(StrEnum):
    """How much the faults of a search ask of the program."""

    MILD = "mild"
    """Only what an official client library absorbs."""
    MODERATE = "moderate"
    """What needs retries and idempotence. API requests are spared, because tests set up and clean up with them."""
    SEVERE = "severe"


MILD_FAULTS: Final = (FaultKind.SLOW_SERVER, FaultKind.RECONNECT)
"""The faults that lose no message, and that therefore suit every message."""


@final
class ProgramFault(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A fault at the program's ``nth`` message of the kind ``at``. Names are left out, because tests randomise them."""

    fault: FaultKind
    at: Trigger
    nth: Annotated[int, msgspec.Meta(ge=1)]
    lasting_ms: Annotated[int, msgspec.Meta(ge=0, le=3_600_000)] = 0


@final
class ProgramPlan(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The faults of one run, and the guarantees that its cluster does not give."""

    seed: int = 0
    without: tuple[Guarantee, ...] = ()
    faults: tuple[ProgramFault, ...] = ()

    def to_yaml(self) -> str:
        """Return the plan as YAML."""
        return "# Repeat with: refjs sim app --exec COMMAND --plan FILE\n" + dump_yaml(msgspec.to_builtins(self))


class Moment(NamedTuple):
    """A message of the run without faults, and the faults that such a message can meet in production."""

    at: Trigger
    nth: int
    stream: str
    faults: tuple[FaultKind, ...]
    precedes_silence: bool = False
    """Whether the program then sent and received nothing for long enough to reconnect unnoticed."""


def load_program_plan(path: Path) -> ProgramPlan:
    """Read a plan, or raise ``BadInputError``."""
    try:
        text = read_text_file(path, _FILE_MAX)
    except FileTooLargeError:
        raise BadInputError(f"{path} is larger than 1 MiB, so it is not a plan for --exec") from None
    try:
        return parse_yaml(text, ProgramPlan, choices={"fault": list(FaultKind)})
    except BadYamlError as error:
        raise BadInputError(f"{path} is not a valid plan for --exec: {error}") from error


def restrict_moments(moments: Sequence[Moment], level: Level) -> Sequence[Moment]:
    """Return the moments, and their faults, that belong to a level."""
    if level is Level.SEVERE:
        return moments
    kept = [each for each in moments if each.at != "api"]
    if level is Level.MODERATE:
        return kept
    return [each._replace(faults=MILD_FAULTS if each.precedes_silence else (FaultKind.SLOW_SERVER,)) for each in kept]


def generate_faults(
    seed: int, moments: Sequence[Moment], *, may_kill: bool, level: Level = Level.SEVERE
) -> tuple[ProgramFault, ...]:
    """Return the faults of a seed. The kind of message and its stream are drawn first, so that polling gets few."""
    rng = Rng(int.from_bytes(blake2b(f"{seed}/plan".encode(), digest_size=8).digest()))
    groups = dict[tuple[str, str, bool], list[Moment]]()
    for moment in moments:
        groups.setdefault((moment.at, moment.stream, FaultKind.RECONNECT in moment.faults), []).append(moment)
    weighted = [group for (at, _, _), group in groups.items() for _ in range(_WEIGHTS[at])]
    faults: dict[tuple[str, int], ProgramFault] = {}
    for _ in range(MILD_FAULTS_MAX if level is Level.MILD else 1 + rng.below(_FAULTS_MAX)):
        group = weighted[rng.below(len(weighted))]
        moment = group[rng.below(len(group))]
        faults[moment.at, moment.nth] = _generate_fault(rng, moment, may_kill=may_kill)
    return tuple(faults.values())


def _generate_fault(rng: Rng, moment: Moment, *, may_kill: bool) -> ProgramFault:
    kinds = list(moment.faults)
    if may_kill:
        kinds += [FaultKind.KILL_PROGRAM] * 3
    kind = kinds[rng.below(len(kinds))]
    has_duration = kind in (FaultKind.KILL_LEADER, FaultKind.PAUSE_LEADER)
    lasting_ms = 100 * rng.between(2, 30)  # Skipping this draw for other kinds would change the plan of a seed.
    if kind is FaultKind.SLOW_SERVER:
        return ProgramFault(kind, moment.at, moment.nth, lasting_ms // 20)
    return ProgramFault(kind, moment.at, moment.nth, lasting_ms if has_duration else 0)
