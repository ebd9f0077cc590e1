"""Defines ``Ambush``, a fault that is triggered by an event on a server instead of at a fixed time."""

from enum import StrEnum, unique
from functools import partial
from typing import Final, assert_never, final

from refjs.core.types.units import MILLISECOND
from refjs.support.wording import format_count
from sim.faults.networks import Partition
from sim.faults.processes import Kill, Pause, PowerFailure
from sim.faults.targets import LEADER, FaultBase, FaultContext, Heal
from sim.limits import Count, Millis, Number, PositiveMillis
from sim.world.cues import Cue
from sim.world.disk import Fate


@unique
class Blow(StrEnum):
    """The kind of fault that an ambush injects; each value behaves like the fault of the same name."""

    KILL = "kill"
    POWER_FAILURE = "power_failure"
    PARTITION = "partition"
    PAUSE = "pause"
    SHUTDOWN = "shutdown"
    """The server exits cleanly and at once, as on SIGINT, and then behaves as if it had been killed."""


@unique
class Victim(StrEnum):
    """Selects the servers into which an ambush injects its fault."""

    ITSELF = "itself"
    """The victim is the server on which the event occurred."""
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
    Blow.SHUTDOWN: "shuts down",
}


@final
class Ambush(FaultBase, tag="ambush", frozen=True):
    """When the event ``cue`` occurs on a server, the fault ``blow`` is injected into ``victim`` for ``down_ms``.

    The ambush ignores ``skip`` events before each injection. It triggers at most ``times`` times, and its injections
    never overlap.
    """

    cue: Cue = Cue.WINS
    blow: Blow = Blow.KILL
    victim: Victim = Victim.ITSELF
    down_ms: PositiveMillis = 500
    times: Count = 1
    skip: Number = 0
    late_ms: Millis = 0
    """The delay between the triggering event and the fault."""
    fate: Fate = Fate.LOST
    writes: Number = 0
    """If not 0, a power failure interrupts the n-th write after the event, possibly within the same step."""

    def words(self) -> str:
        cue = self.cue.replace("_", " ") + (
            f" (after skipping {format_count(self.skip, 'occurrence')})" if self.skip else ""
        )
        late = f" {self.late_ms} ms later" if self.late_ms else ""
        write = f" during write {self.writes}" if self.writes and self.blow is Blow.POWER_FAILURE else ""
        often = f", up to {self.times} times" if self.times > 1 else ""
        blow = f"{_VICTIMS[self.victim]} {_BLOWS[self.blow]}{late}{write} for {self.down_ms / 1000:.3f} s"
        return f"when a server {cue}, {blow}{often}"

    def inject(self, context: FaultContext) -> Heal:
        waiting = _Waiting(self, context)
        context.world.cues.add_listener(self.cue, waiting.on_trigger_event)
        return waiting.deactivate_and_heal


@final
class _Waiting:
    """An active ambush that is waiting for its triggering event."""

    def __init__(self, ambush: Ambush, context: FaultContext) -> None:
        self._ambush = ambush
        self._context = context
        self._left = ambush.times
        self._heard = 0
        """The number of triggering events since the last injected fault was healed."""
        self._heals: list[Heal] = []

    def on_trigger_event(self, server: str) -> None:
        """Handle a triggering event on a server.

        The server finishes its current step first, unless a power failure must interrupt one of the step's writes.
        """
        ambush = self._ambush
        self._heard += 1
        if not self._left or self._heard != ambush.skip + 1:
            return
        if ambush.blow is Blow.POWER_FAILURE and ambush.writes and not ambush.late_ms:
            self._inject_triggered_faults(server)
        else:
            self._context.world.after(ambush.late_ms * MILLISECOND, partial(self._inject_triggered_faults, server))

    def deactivate_and_heal(self) -> None:
        """Deactivate the ambush and heal any fault that it has injected."""
        self._left = 0
        self._heal_injected_faults()

    def _inject_triggered_faults(self, server: str) -> None:
        if self._left:
            self._left -= 1
            victims = self._select_victims(server)
            if self._ambush.blow is Blow.SHUTDOWN:
                victims = self._prepare_shutdowns(victims)
            self._heals = [blow.inject(self._context) for blow in self._build_faults(victims)]
            self._context.world.after(self._ambush.down_ms * MILLISECOND, self._heal_injected_faults)

    def _prepare_shutdowns(self, victims: tuple[str, ...]) -> tuple[str, ...]:
        """Let the victims do their last step, and return their names."""
        hosts = self._context.resolve(victims)
        for host in hosts:
            host.prepare_shutdown()
        return tuple(host.name for host in hosts)

    def _heal_injected_faults(self) -> None:
        heals, self._heals, self._heard = self._heals, [], 0
        for heal in heals:
            heal()

    def _select_victims(self, server: str) -> tuple[str, ...]:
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

    def _build_faults(self, victims: tuple[str, ...]) -> list[FaultBase]:
        ambush = self._ambush
        when = self._context.world.now // MILLISECOND, ambush.down_ms
        match ambush.blow:
            case Blow.KILL | Blow.SHUTDOWN:
                return [Kill(*when, victim) for victim in victims]
            case Blow.POWER_FAILURE:
                return [PowerFailure(*when, victims, ambush.fate, ambush.writes)]
            case Blow.PARTITION:
                return [Partition(*when, (victim,)) for victim in victims]
            case Blow.PAUSE:
                return [Pause(*when, victim) for victim in victims]
            case _:
                assert_never(ambush.blow)
