"""Defines what the storage judge adds to a trace: the servers, their options, and the events between the steps."""

from collections.abc import Collection, Sequence
from itertools import cycle
from random import Random
from typing import Final

from msgspec import Struct

from refjs.conform.traces.trace import Request, Trace

EVENTS: Final = {
    "pipeline": 3,
    "resend": 3,
    "interrupt": 3,
    "consume": 1,
    "restart": 2,
    "power_failure": 2,
    "lag": 2,
    "wipe": 1,
    "full_disk": 1,
    "damage": 2,
    "damage_everywhere": 1,
    "damage_index": 1,
}
"""The kinds of event, each with its weight. ``Faults`` has a method of each name."""
OPTIONS: Final = {"any_settings": 0.5, "encryption": 0.6, "small_sizes": 0.6, "wrap": 0.6, "scaled": 0.3}
"""The options of a run, each with its probability. Without ``any_settings``, the model can predict every request."""
READ_OUTAGE: Final = "read_outage"
"""An event that is drawn only on request and from its own random numbers, so that it changes no other schedule."""
END: Final = ""
"""The key of the events after the last step."""
_DRAWS: Final = 32


class Event(Struct, frozen=True, array_like=True):
    """A fault, or something that a client does besides the trace. ``draws`` decides its details."""

    name: str
    draws: list[int]


class Deployment(Struct, frozen=True, kw_only=True):
    """The servers of a run. ``seed`` decides their timing."""

    seed: int
    servers: int
    replicas: int
    compact_entries: int
    retain_entries: int
    sync_always: bool
    short_turns: bool = False
    """Whether a turn is so short that a few messages pause a stream, or are removed in steps."""
    features: list[str]


class Schedule(Struct, frozen=True):
    """A deployment, and the events before each step. The key of a step is its lane."""

    deployment: Deployment
    events: dict[str, list[Event]]


class Case(Struct, frozen=True):
    """Everything that a run depends on, so that it still tests the same after a change to the generator."""

    trace: Trace
    schedule: Schedule


class Draws:
    """Makes the choices of an event from its numbers."""

    def __init__(self, numbers: Sequence[int]) -> None:
        self._numbers = cycle(numbers or [0])

    def below(self, limit: int) -> int:
        """Return a number from zero to just below ``limit``."""
        return next(self._numbers) % limit

    def choice[T](self, choices: Sequence[T]) -> T:
        """Return one of ``choices``."""
        return choices[self.below(len(choices))]

    def happens(self, percent: int) -> bool:
        """Return True with the given probability."""
        return self.below(100) < percent


def draw_schedule(trace: Trace, seed: int, only: Collection[str] = (), always: Collection[str] = ()) -> Schedule:
    """Return a random schedule for ``trace``. It enables a random subset of the events and options in ``only``.

    It also enables those in ``always``. Each step has its own random numbers, so a shrunk trace keeps the events of the
    steps that remain.
    """
    rng = Random(seed)
    odds = {**dict.fromkeys(EVENTS, 0.6), **OPTIONS}
    features = [name for name in odds if (rng.random() < odds[name] and (name in only or not only)) or name in always]
    servers, replicas = rng.choice([(1, 1), (1, 1), (3, 3), (3, 3), (3, 3), (3, 1)])
    deployment = Deployment(
        seed=rng.getrandbits(32),
        servers=servers,
        replicas=replicas,
        compact_entries=rng.choice([3, 20, 10_000]),
        retain_entries=rng.choice([0, 256]),
        sync_always=rng.random() < 0.5,
        short_turns=rng.random() < 0.5,
        features=features,
    )
    names, rate = [each for each in EVENTS if each in features], rng.choice([0.15, 0.3, 0.45])
    steps = [step for step in trace.steps if isinstance(step, Request) and step.lane]
    events: dict[str, list[Event]] = {}
    for before, step in zip(steps, [*steps[1:], None], strict=True):
        lane = END if step is None else step.lane
        own, chosen = Random(f"{seed} {lane}"), list[str]()
        # A secure delete is durable even without ``sync_interval: always``.
        if ".MSG.DELETE." in before.subject and "power_failure" in names and servers == 1 and own.random() < 0.3:
            chosen.append("power_failure")
        while names and own.random() < rate:
            chosen += own.choices(names, [EVENTS[each] for each in names])
        if chosen:
            events[lane] = [Event(name, [own.getrandbits(24) for _ in range(_DRAWS)]) for name in chosen]
        own = Random(f"{seed} {lane} {READ_OUTAGE}")
        if READ_OUTAGE in always and (step is None or own.random() < rate):
            events.setdefault(lane, []).append(Event(READ_OUTAGE, [own.getrandbits(24) for _ in range(_DRAWS)]))
    return Schedule(deployment, events)
