"""Plays traces on refjs, in this process and in virtual time."""

import random
from collections.abc import Sequence
from typing import Final, NamedTuple, final

import msgspec

from refjs.conform.connections.inprocess import EPOCH, BrokerLink
from refjs.conform.connections.link import TargetError
from refjs.conform.traces.compare import Mismatch, Observations, normalize_recording
from refjs.conform.traces.play import play
from refjs.conform.traces.player import Recording
from refjs.conform.traces.replication import remove_replicas
from refjs.conform.traces.setup import Setup, jetstream_server_limits, security_config_of
from refjs.conform.traces.trace import Restart, Step, Trace, has_restarts
from refjs.core.broker.broker import Broker
from refjs.core.engine.options import BrokerOptions
from refjs.core.engine.turn import DEFAULT_LIMITS, TurnLimits
from refjs.core.storage.memory import MemoryDisk
from refjs.core.types.release_behaviour import DEFAULT, ReleaseBehaviour
from refjs.core.types.units import MILLISECOND, Nanos
from refjs.search.confirmation import Counts

TOLERANCE: Final = 120
"""The maximum allowed difference, in ms, between the times of the same event on two servers."""


_PACE: Final = 15
"""When step times are shifted at random, consecutive steps stay at least this many ms apart, unless their original gap
was smaller.
"""

PREFIX: Final = "x00q000000"
"""The prefix of stream names and subjects when a trace is played on refjs.

The prefix must be as long as the prefix that is used on the tested server, because subjects count towards a stream's
size in bytes.
"""


class TraceDeviation(NamedTuple):
    """A trace on which refjs and a server differ, with the first difference and the replies of both servers."""

    trace: Trace
    mismatch: Mismatch
    ours: Observations
    theirs: Observations
    inconclusive: bool = False
    """Whether the difference is unreliable, because the machine was overloaded or the difference changed between runs.
    """
    later: Sequence[Mismatch] = ()
    """The first difference in each other lane, in the order of the trace."""
    counts: Counts | None = None
    """If it is set, the server differs from a control, whose replies ``ours`` holds."""


def normalized_refjs_replies(trace: Trace, profile: ReleaseBehaviour = DEFAULT) -> Observations:
    """Play ``trace`` on a new refjs broker with the given profile, and return the normalised replies."""
    return normalize_recording(raw_refjs_recording(trace, PREFIX, profile))


def refjs_replies_or_error(trace: Trace, profile: ReleaseBehaviour = DEFAULT) -> Observations:
    """Play ``trace`` on refjs and return the replies. If refjs fails, return the error text as the only reply."""
    try:
        return normalized_refjs_replies(trace, profile)
    except TargetError as error:
        return {"refjs": [str(error)]}


def raw_refjs_recording(trace: Trace, prefix: str, profile: ReleaseBehaviour = DEFAULT) -> Recording:
    """Play ``trace`` on a new refjs broker and return the replies without normalising them.

    ``prefix`` replaces the ``%`` placeholder in the trace's names and subjects.
    """
    server = LocalServer(profile, has_disk=has_restarts(trace))
    (recording,) = play(server.link, [remove_replicas(trace)], [prefix], restart=server.restart)
    server.broker.check_invariants()
    return recording


@final
class LocalServer:
    """A refjs broker in this process that a trace can restart and configure."""

    def __init__(
        self, profile: ReleaseBehaviour, *, has_disk: bool, ping_interval: Nanos = 0, turn: TurnLimits = DEFAULT_LIMITS
    ) -> None:
        self._profile = profile
        self._turn = turn
        self._ping_interval = ping_interval or BrokerOptions().ping_interval
        self._disk = MemoryDisk() if has_disk else None
        self._setup = Setup()
        self._starts = 0
        self.broker = self._start_broker(EPOCH)
        self.link = BrokerLink(self.broker)

    def _start_broker(self, now: Nanos) -> Broker:
        security, bounds = security_config_of(self._setup), jetstream_server_limits(self._setup)
        options = BrokerOptions(server_name="refjs", profile=self._profile, security=security, bounds=bounds)
        options.ping_interval, options.turn = self._ping_interval, self._turn
        options.timed_checkpoints = False  # The generator aims its steps at the timers that clients can observe.
        self._starts += 1
        self.broker = Broker(options, now=now, seed=self._starts, disk=self._disk)
        return self.broker

    def restart(self, step: Restart) -> None:
        """Replace the broker with one that opens the same disk."""
        self._setup = step.setup or self._setup
        self.link.restart(self._start_broker, step.takes * MILLISECOND)


def with_jitter(trace: Trace, number: int, early: int, late: int) -> Trace:
    """Shift each step randomly by up to ``early`` ms earlier or ``late`` ms later, using ``number`` as the seed."""
    chance = random.Random(number)  # noqa: S311 (not a secret)
    steps: list[Step] = []
    last = previous = 0
    for step in trace.steps:
        last = max(last + min(step.at - previous, _PACE), step.at + chance.randint(-early, late))
        previous = step.at
        steps.append(msgspec.structs.replace(step, at=last))
    return Trace(steps=steps, end=max(last, trace.end))
