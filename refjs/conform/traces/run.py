"""Traces run on refjs in virtual time and on a server in real time, and judged."""

from __future__ import annotations

import random
import time
from collections.abc import Sequence
from typing import Final, NamedTuple, final

import msgspec
from hypothesis import HealthCheck, Phase, given, seed, settings

from refjs.broker.broker import Broker
from refjs.conform.inprocess import EPOCH, BrokerLink
from refjs.conform.link import SocketLink, TargetError
from refjs.conform.traces.compare import Mismatch, Observations, compare, observe
from refjs.conform.traces.play import Recording, is_prompt, play
from refjs.conform.traces.strategy import traces
from refjs.conform.traces.trace import Request, Step, Trace, has_restarts
from refjs.engine.options import BrokerOptions
from refjs.storage.memory import MemoryDisk
from refjs.types.profile import DEFAULT, Profile
from refjs.types.units import MILLISECOND, Nanos

TOLERANCE: Final = 120
"""By how many ms two servers may differ in when something happens."""

LATENESS: Final = 60
"""By how many ms the steps of a steady trace may be late; where one was later than that, the run tells nothing."""

_EARLINESS: Final = 40
"""By how many ms a server's timers may be late, which is as if the steps came early."""

_SHIFTS: Final = 4
_PACE: Final = 15
"""So many ms at most a shifted step keeps from the one before."""

_TRIES: Final = 12
_CONFIRMATIONS: Final = 4
"""How often a difference must show, and never once not: a busy server takes up in another order what it was sent."""

_AT_ONCE: Final = 60
"""How many traces are played at the same time at first; each further try has half as many, down to the least."""

_AT_ONCE_LEAST: Final = 4


class Finding(NamedTuple):
    """A trace in which two servers differ, where, and what each of them did."""

    trace: Trace
    mismatch: Mismatch
    ours: Observations
    theirs: Observations


class TraceVerdict(NamedTuple):
    """What came of a trace: ``told`` is False where the server was not in time often enough to say."""

    finding: Finding | None
    told: bool = True


def play_here(trace: Trace, profile: Profile = DEFAULT) -> Observations:
    """Return what refjs does in ``trace`` as the release of ``profile``, on a new broker, in virtual time."""
    return observe(record_here(trace, _prefix("0", 0), profile))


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


def generate(count: int, number: int) -> list[Trace]:
    """Return ``count`` traces, always the same for the same ``number``; some of them may not be steady."""
    found: list[Trace] = []

    @seed(number)
    @settings(
        max_examples=count,
        database=None,
        deadline=None,
        phases=(Phase.generate,),
        suppress_health_check=list(HealthCheck),
    )
    @given(traces())
    def note(trace: Trace) -> None:
        found.append(trace)

    note()
    return found[:count]


@final
class Judge:
    """Compares refjs with the server at ``url``; ``salt``, two letters, keeps its streams apart from others."""

    def __init__(self, url: str, salt: str) -> None:
        self._url = url
        self._salt = salt
        self._count = 0

    def judge(self, candidates: Sequence[Trace], *, confirm: bool = True) -> list[TraceVerdict]:
        """Return the verdict on each trace; with ``confirm`` a difference counts only where it shows every time."""
        needed = _CONFIRMATIONS if confirm else 1
        verdicts = [TraceVerdict(None, told=False)] * len(candidates)
        shown = [0] * len(candidates)
        undecided = list(range(len(candidates)))
        for number in range(_TRIES):
            tried = self._try([candidates[index] for index in undecided], max(_AT_ONCE_LEAST, _AT_ONCE >> number))
            for index, verdict in zip(undecided, tried, strict=True):
                if verdict.told:
                    verdicts[index] = verdict
                    shown[index] = needed if verdict.finding is None else shown[index] + 1
            undecided = [index for index in undecided if shown[index] < needed]
            if not undecided:
                break
        for index in undecided:
            verdicts[index] = TraceVerdict(None, told=False)
        return verdicts

    def _try(self, candidates: Sequence[Trace], at_once: int) -> list[TraceVerdict]:
        verdicts: list[TraceVerdict] = []
        for at in range(0, len(candidates), at_once):
            batch = candidates[at : at + at_once]
            verdicts += [self._compare(*pair) for pair in zip(batch, self._play_there(batch), strict=True)]
        return verdicts

    def _play_there(self, batch: Sequence[Trace]) -> list[Recording]:
        link = SocketLink(self._url)
        prefixes = [_prefix(self._salt, self._count + index) for index in range(len(batch))]
        self._count += len(batch)
        try:
            return play(link, batch, prefixes, time.time_ns() - time.monotonic_ns())
        finally:
            link.close_all()

    def _compare(self, trace: Trace, recording: Recording) -> TraceVerdict:
        if recording.late > LATENESS * MILLISECOND:
            return TraceVerdict(None, told=False)
        ours, theirs = play_here(trace), observe(recording)
        mismatch = compare(ours, theirs, TOLERANCE)
        if mismatch is not None and _laggard(trace, theirs):
            return TraceVerdict(None, told=False)
        return TraceVerdict(None if mismatch is None else Finding(trace, mismatch, ours, theirs))


def _laggard(trace: Trace, theirs: Observations) -> bool:
    """Tell whether a server was so late with a plain answer that it may have taken up the next step before."""
    for step in trace.steps:
        answers = theirs.get(step.lane, ()) if isinstance(step, Request) and is_prompt(step.subject) else ()
        for answer in answers[:1]:
            if isinstance(answer, dict) and int(str(answer["at"])[1:]) - step.at >= _PACE:
                return True
    return False


def _prefix(salt: str, number: int) -> str:
    """Return a prefix; all have the same length, because names count in the bytes of a stream."""
    return f"x{salt:0>2}q{number:06d}"
