"""The ambush: a fault that waits for a moment in a server's work, and not for the clock."""

from __future__ import annotations

from enum import StrEnum, unique
from functools import partial
from typing import Final, assert_never, final

from refjs.types.units import MILLISECOND
from sim.faults.networks import Partition
from sim.faults.processes import Kill, Pause, PowerFailure
from sim.faults.targets import LEADER, FaultBase, FaultContext, Heal
from sim.limits import Count, Millis, Number, PositiveMillis
from sim.wording import counted
from sim.world.cues import Cue
from sim.world.disk import Fate


@unique
class Blow(StrEnum):
    """What an ambush does to servers, as the fault of that name."""

    KILL = "kill"
    POWER_FAILURE = "power_failure"
    PARTITION = "partition"
    PAUSE = "pause"


@unique
class Victim(StrEnum):
    """Whom an ambush strikes."""

    ITSELF = "itself"
    """The server that has given the cue."""
    LEADER = "leader"
    OTHERS = "others"
    ALL = "all"


_VICTIMS: Final = {
    Victim.ITSELF: "that server",
    Victim.LEADER: "the leader",
    Victim.OTHERS: "each other server",
    Victim.ALL: "every server",
}
_BLOWS: Final = {
    Blow.KILL: "is killed",
    Blow.POWER_FAILURE: "loses power",
    Blow.PARTITION: "is partitioned",
    Blow.PAUSE: "is paused",
}


@final
class Ambush(FaultBase, tag="ambush", frozen=True):
    """As long as it lasts, it waits until a server gives the ``cue``; then the ``blow`` falls, for ``down_ms``.

    It lets ``skip`` cues pass before each blow, and strikes so many ``times`` at most, one after the other.
    """

    cue: Cue = Cue.WINS
    blow: Blow = Blow.KILL
    victim: Victim = Victim.ITSELF
    down_ms: PositiveMillis = 500
    times: Count = 1
    skip: Number = 0
    late_ms: Millis = 0
    """How long after the step that gave the cue."""
    fate: Fate = Fate.LOST
    writes: Number = 0
    """Power fails in the middle of that write from then on, which may be one of the same step."""

    def words(self) -> str:
        cue = self.cue.replace("_", " ") + (
            f" (after skipping {counted(self.skip, 'occurrence')})" if self.skip else ""
        )
        late = f" {self.late_ms} ms later" if self.late_ms else ""
        write = f" during write {self.writes}" if self.writes and self.blow is Blow.POWER_FAILURE else ""
        often = f", up to {self.times} times" if self.times > 1 else ""
        blow = f"{_VICTIMS[self.victim]} {_BLOWS[self.blow]}{late}{write} for {self.down_ms / 1000:.3f} s"
        return f"when a server {cue}, {blow}{often}"

    def inject(self, context: FaultContext) -> Heal:
        waiting = _Waiting(self, context)
        context.world.cues.listen(self.cue, waiting.hear)
        return waiting.end


@final
class _Waiting:
    """An ambush that is laid."""

    def __init__(self, ambush: Ambush, context: FaultContext) -> None:
        self._ambush = ambush
        self._context = context
        self._left = ambush.times
        self._heard = 0
        """How many cues have come since the last blow was over."""
        self._heals: list[Heal] = []

    def hear(self, server: str) -> None:
        """Take a cue; the step that gives it goes on to its end, unless the power is to fail in one of its writes."""
        ambush = self._ambush
        self._heard += 1
        if not self._left or self._heard != ambush.skip + 1:
            return
        if ambush.blow is Blow.POWER_FAILURE and ambush.writes and not ambush.late_ms:
            self._inject(server)
        else:
            self._context.world.after(ambush.late_ms * MILLISECOND, partial(self._inject, server))

    def end(self) -> None:
        """Wait no more, and mend what is struck."""
        self._left = 0
        self._heal()

    def _inject(self, server: str) -> None:
        if self._left:
            self._left -= 1
            self._heals = [blow.inject(self._context) for blow in self._blows(self._victims(server))]
            self._context.world.after(self._ambush.down_ms * MILLISECOND, self._heal)

    def _heal(self) -> None:
        heals, self._heals, self._heard = self._heals, [], 0
        for heal in heals:
            heal()

    def _victims(self, server: str) -> tuple[str, ...]:
        everybody = tuple(host.name for host in self._context.deployment.hosts)
        match self._ambush.victim:
            case Victim.ITSELF:
                return (server,)
            case Victim.LEADER:
                return (LEADER,)
            case Victim.OTHERS:
                return tuple(name for name in everybody if name != server)
            case Victim.ALL:
                return everybody
            case _:
                assert_never(self._ambush.victim)

    def _blows(self, victims: tuple[str, ...]) -> list[FaultBase]:
        ambush = self._ambush
        when = self._context.world.now // MILLISECOND, ambush.down_ms
        match ambush.blow:
            case Blow.KILL:
                return [Kill(*when, victim) for victim in victims]
            case Blow.POWER_FAILURE:
                return [PowerFailure(*when, victims, ambush.fate, ambush.writes)]
            case Blow.PARTITION:
                return [Partition(*when, (victim,)) for victim in victims]
            case Blow.PAUSE:
                return [Pause(*when, victim) for victim in victims]
            case _:
                assert_never(ambush.blow)
