"""Reduces a plan to the steps that can be played against real processes without root privileges."""

from dataclasses import dataclass
from typing import Final, final

from msgspec.structs import replace

from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.rng import Rng
from sim import faults as f
from sim.plans.actions import Action, AddStream, Converse, Crash, Play, Send, client_names, describe_action
from sim.plans.plan import Plan
from sim.real.route_cues import VISIBLE_CUES
from sim.world.setup import Setup

_PLAYED: Final = (
    f.Kill, f.Pause, f.RollingRestart, f.Upgrade, f.Reconfigure, f.LameDuck, f.Partition, f.Bridge, f.Ring, f.Clog,
    f.Swizzle, f.SlowLinks, f.SlowClient, f.BadWeather, f.LostDisk, f.BitFlips, f.Truncation, f.StaleRestore,
    f.StepDown, f.Reshape, f.HandOver, f.Move, f.Grow, f.Replace, f.Decommission,
)  # fmt: skip
_CLOCK: Final = "the servers share this machine's clock"
_DISK: Final = "a real disk cannot be controlled without root"
_UNSYNCED: Final = "the operating system keeps unsynced writes"
_REASONS: Final[dict[type[object], str]] = {
    f.ClockJump: _CLOCK,
    f.ClockDrift: _CLOCK,
    f.DiskFull: _DISK,
    f.SlowDisk: _DISK,
    f.MisdirectedWrites: _DISK,
    f.Ambush: "this event is not visible on the routes",
}
_RECOVERY_MS: Final = 35_000
"""The length of the recovery phase for a plan that was written for shortened timeouts."""


@final
@dataclass(frozen=True, slots=True)
class NotPlayed:
    """A step of a plan that was not played as written. ``instead`` describes its substitute, if it has one."""

    step: str
    reason: str
    instead: str = ""

    def __str__(self) -> str:
        return f"{self.step} ({self.reason}{self.instead and '; played as '}{self.instead})"


def generate_playable_plan(rng: Rng, profile: ReleaseBehaviour, *, can_upgrade: bool) -> Plan:
    """Return a plan of the simulator's generator that real servers can play, and that a correct cluster survives."""
    from sim.scenarios import real_time_plans  # noqa: PLC0415 - only a search needs the conformance suite's generator

    while True:
        whole = real_time_plans.generate_real_time_plan(rng, profile, can_upgrade=can_upgrade)
        plan, _ = adapt_plan_to_real_servers(whole, can_upgrade=can_upgrade)
        has_faults = not all(isinstance(each, f.HandOver) for each in plan.faults)
        if has_faults and real_time_plans.is_survivable_on_any_server(plan):
            return plan


def adapt_plan_to_real_servers(plan: Plan, *, can_upgrade: bool) -> tuple[Plan, list[NotPlayed]]:
    """Return the plan to play, and the steps that were dropped or replaced."""
    setup, omitted = plan.setup or Setup(), list[NotPlayed]()
    actions: list[Action] = []
    for action in plan.clients or ():
        if isinstance(action, Converse | Play):
            step = f"{action.at_ms / 1000:.3f} s: {describe_action(action)}"
            omitted.append(NotPlayed(step, "use `refjs conform` to run scripts on real servers"))
        else:
            actions.append(action)
    clients = set(client_names(tuple(actions)))
    actions = [each for each in actions if not isinstance(each, Crash) or each.client in clients]
    faults: list[f.Fault] = []
    for fault in plan.faults:
        substitutes, reason, instead = _substitute_fault(fault, can_upgrade=can_upgrade)
        if not clients.issuperset(fault.named_clients()):
            substitutes, reason = (), "its client does not run"
        faults += substitutes
        if reason:
            omitted.append(NotPlayed(f.describe(fault), reason, instead))
    end_ms = max(plan.end_ms, plan.heal_ms + _RECOVERY_MS) if setup.quicker else plan.end_ms
    setup = replace(setup, quicker=0, step_us=0, snapshot_entries=0, snapshot_part=0, small_sizes=())
    return replace(plan, setup=setup, clients=tuple(actions), faults=tuple(faults), end_ms=end_ms), omitted


def _substitute_fault(fault: f.Fault, *, can_upgrade: bool) -> tuple[tuple[f.Fault, ...], str, str]:
    """Return the faults to play for ``fault`` and, if they differ from it, the reason and their description."""
    match fault:
        case f.PowerFailure():
            return tuple(f.Kill(fault.at_ms, fault.lasting_ms, each) for each in fault.targets), _UNSYNCED, "a kill"
        case f.RollingRestart(power=True):
            return (replace(fault, power=False),), _UNSYNCED, "a rolling restart"
        case f.Upgrade() if not can_upgrade:
            restart = f.RollingRestart(fault.at_ms, fault.lasting_ms, fault.targets, fault.down_ms)
            return (restart,), "--upgrade-to was not given", "a rolling restart"
        case f.Ambush(blow=f.Blow.POWER_FAILURE) if fault.cue in VISIBLE_CUES:
            return (replace(fault, blow=f.Blow.KILL, writes=0),), _UNSYNCED, "a kill"
        case f.Ambush(blow=f.Blow.SHUTDOWN) if fault.cue in VISIBLE_CUES:
            return (replace(fault, blow=f.Blow.KILL),), "a clean exit takes too long to hit the event", "a kill"
        case f.Ambush() if fault.cue in VISIBLE_CUES:
            return (fault,), "", ""
        case f.Pause(deaf=True):
            return (fault,), "the servers decide when to drop a route", "a pause with a partition"
        case _ if isinstance(fault, _PLAYED):
            return (fault,), "", ""
        case _:
            return (), _REASONS.get(type(fault), "only the simulator implements this fault"), ""


def with_allow_direct(actions: tuple[Action, ...]) -> tuple[Action, ...]:
    """Return the actions with ``allow_direct`` enabled on new streams, so that each replica can be read at the end.

    The origin of a mirror gets the setting only at the end, because the mirror would otherwise answer in its place.
    """
    origins = {action.mirror for action in actions if isinstance(action, AddStream)}
    return tuple(
        replace(action, config={"allow_direct": True} | action.config)
        if isinstance(action, AddStream | Send) and action.stream not in origins
        else action
        for action in actions
    )
