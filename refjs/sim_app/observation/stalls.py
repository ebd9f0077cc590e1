"""Decides whether a part of an application has stalled, by comparing a run under faults with runs without them."""

from collections.abc import Sequence
from enum import Enum, auto, unique
from typing import Final, NamedTuple

from refjs.core.types.units import SECOND, Nanos
from refjs.sim_app.observation.output import generalise_cause

STALL_AFTER: Final[Nanos] = 60 * SECOND
"""The default silence that counts as a stall. It is twice the default ack wait, and twice a usual pull expiry."""
_DOUBT_SHARE: Final = 6
"""A silence of at least this fraction of the limit is worth a remark."""


@unique
class Role(Enum):
    """The parts of an application that can stall."""

    CONSUMER = auto()
    WATCHER = auto()
    TASK = auto()


class Silence(NamedTuple):
    """A part had work to do, did not do it, and never recovered. ``lasting`` counts from the end of the faults."""

    text: str
    could_be_done: bool
    """Whether a part that has finished its work looks the same."""
    lasting: Nanos = 0


class Conduct(NamedTuple):
    """What one part did in one run. ``group`` is a reader's stream, or the function of a task."""

    role: Role
    group: str
    name: str
    progress: int
    """The messages that the group has pulled, the values that were written to it, or its tasks that have returned."""
    longest: Nanos
    """The longest time for which a reader left data unread, even if it recovered. It is 1 for a task that has died."""
    silence: Silence | None


class Judgement(NamedTuple):
    """A stall, or else a silence that the end of the run has cut short. Each is a sentence or an empty string."""

    stall: str = ""
    doubt: str = ""


def has_suspect(run: Sequence[Conduct], limit: Nanos) -> bool:
    """Return whether ``judge_stalls`` could find anything, and therefore needs a run without faults."""
    return any(_is_suspect(each, limit) for each in run)


def _is_suspect(part: Conduct, limit: Nanos) -> bool:
    return part.silence is not None and (part.role is Role.TASK or part.silence.lasting * _DOUBT_SHARE >= limit)


def judge_stalls(run: Sequence[Conduct], controls: Sequence[Sequence[Conduct]], limit: Nanos) -> Judgement:
    """Return the first silence of at least ``limit`` that no run without faults explains. A dead task needs no time."""
    doubt = ""
    for part in sorted(run, key=lambda each: each.role is not Role.TASK):  # A dead task is the cause of the rest.
        if (
            part.silence
            and _is_suspect(part, limit)
            and controls
            and not any(_is_usual(part, run, x) for x in controls)
        ):
            if part.role is Role.TASK:
                return Judgement(part.silence.text)
            if part.silence.lasting >= limit:
                return Judgement(f"{part.silence.text} (for {part.silence.lasting // SECOND} s)")
            doubt = doubt or f"{part.silence.text}, but the run ended too soon to call that a stall"
    return Judgement(doubt=doubt)


def _is_usual(part: Conduct, run: Sequence[Conduct], control: Sequence[Conduct]) -> bool:
    """Return whether a run without faults explains a silence. A part that it lacks cannot be judged."""
    assert part.silence is not None
    group = _select_group(part, control)
    if not group:
        return True
    if part.role is Role.TASK:  # A function that returns many times handles one item, and its failure ends no loop.
        return any(each.longest or each.progress > 1 for each in group)
    namesakes = [each for each in group if generalise_cause(each.name) == generalise_cause(part.name)] or group
    if any(2 * each.longest >= part.silence.lasting for each in namesakes):
        return True
    return part.silence.could_be_done and _sum_progress(_select_group(part, run)) >= _sum_progress(group)


def _select_group(part: Conduct, run: Sequence[Conduct]) -> list[Conduct]:
    """Return the parts of the same group. Tests often give their streams random names."""
    group = generalise_cause(part.group)
    return [each for each in run if each.role is part.role and generalise_cause(each.group) == group]


def _sum_progress(group: Sequence[Conduct]) -> int:
    return sum({each.group: each.progress for each in group}.values())
