"""Plays traces on refjs, in this process and in virtual time."""

from __future__ import annotations

import random
from typing import Final, NamedTuple

import msgspec

from refjs.broker.broker import Broker
from refjs.conform.inprocess import EPOCH, BrokerLink
from refjs.conform.link import TargetError
from refjs.conform.traces.compare import Mismatch, Observations, compare, observe
from refjs.conform.traces.play import Recording, play
from refjs.conform.traces.trace import Step, Trace, has_restarts
from refjs.engine.options import BrokerOptions
from refjs.storage.memory import MemoryDisk
from refjs.types.profile import DEFAULT, Profile
from refjs.types.units import MILLISECOND, Nanos

TOLERANCE: Final = 120
"""By how many ms two servers may differ in when something happens."""

LATENESS: Final = 60
"""The steps of a steady trace may be this many ms late without changing the replies."""

_EARLINESS: Final = 40
"""By how many ms a server's timers may be late, which is as if the steps came early."""

_SHIFTS: Final = 4
_PACE: Final = 15
"""So many ms at most a shifted step keeps from the one before."""

_PREFIX: Final = "x00q000000"
"""As long as the prefixes used on a server, because names count towards the bytes of a stream."""


class Finding(NamedTuple):
    """A trace in which refjs and a server differ, the first difference, and the replies of both."""

    trace: Trace
    mismatch: Mismatch
    ours: Observations
    theirs: Observations
    inconclusive: bool = False
    """Whether the machine was too busy to trust the difference, or the difference changed between runs."""


def play_here(trace: Trace, profile: Profile = DEFAULT) -> Observations:
    """Return what refjs does in ``trace`` as the release of ``profile``, on a new broker, in virtual time."""
    return observe(record_here(trace, _PREFIX, profile))


def try_here(trace: Trace, profile: Profile = DEFAULT) -> Observations:
    """Return what ``play_here`` does; where refjs fails, that is what it does."""
    try:
        return play_here(trace, profile)
    except TargetError as error:
        return {"refjs": [str(error)]}


def record_here(trace: Trace, prefix: str, profile: Profile = DEFAULT) -> Recording:
    """Return every message that refjs sends in ``trace``, as ``play_here`` plays it; names begin with ``prefix``."""
    disk = MemoryDisk() if has_restarts(trace) else None
    brokers: list[Broker] = []

    def start(now: Nanos) -> Broker:
        options = BrokerOptions(server_name="refjs", profile=profile)
        brokers.append(Broker(options, now=now, seed=len(brokers) + 1, disk=disk))
        return brokers[-1]

    link = BrokerLink(start(EPOCH))
    (recording,) = play(link, [trace], [prefix], restart=lambda step: link.restart(start, step.takes * MILLISECOND))
    brokers[-1].check_invariants()
    return recording


def steady(trace: Trace) -> bool:
    """Tell whether refjs does the same in ``trace`` when its steps come a little early or late."""
    punctual = play_here(trace)
    others = (play_here(shifted(trace, number, _EARLINESS, LATENESS)) for number in range(_SHIFTS))
    return all(compare(punctual, each, TOLERANCE) is None for each in others)


def shifted(trace: Trace, number: int, early: int, late: int) -> Trace:
    """Return ``trace`` with its steps up to ``early`` ms earlier or ``late`` ms later, as the ``number`` has it."""
    chance = random.Random(number)  # noqa: S311 (not a secret)
    steps: list[Step] = []
    last = previous = 0
    for step in trace.steps:
        last = max(last + min(step.at - previous, _PACE), step.at + chance.randint(-early, late))
        previous = step.at
        steps.append(msgspec.structs.replace(step, at=last))
    return Trace(steps=steps, end=max(last, trace.end))
