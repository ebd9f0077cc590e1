"""Reduces a plan to the steps that real servers can play, in simulated time or in real time."""

from dataclasses import dataclass
from typing import Final, final

from msgspec.structs import replace

from refjs.support.release_names import NEWEST, REFJS, describe_release
from sim import faults as f
from sim.deployments.real.route_cues import VISIBLE_CUES
from sim.nats_server.builder import read_checkout_release
from sim.plans.actions import Action, AddStream, Ask, Converse, Crash, Meddle, Play, Send, client_names, describe_action
from sim.plans.plan import BadPlanError, Plan
from sim.world.setup import Setup

SERVERS_MAX: Final = 15
_NEED_SIMULATED_SERVERS: Final = {
    "flow_control": "the limits of refjs",
    "leaf_clusters": "clusters of leaf nodes",
    "operator_mode": "servers in operator mode",
}
_PLAYED: Final = (
    f.Kill, f.Pause, f.RollingRestart, f.Upgrade, f.Reconfigure, f.LameDuck, f.Partition, f.Bridge, f.Ring, f.Clog,
    f.Swizzle, f.SlowLinks, f.SlowClient, f.BadWeather, f.LostDisk, f.BitFlips, f.Truncation, f.StaleRestore,
    f.StepDown, f.Reshape, f.HandOver, f.Move, f.Grow, f.Replace, f.Decommission, f.Quota, f.Rekey, f.RollingUpdate,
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


def check_playable(scenario: str, plan: Plan, *, has_programs: bool = False) -> None:
    """Raise ``BadPlanError`` if nothing meaningful would be left of a run on real servers."""
    if scenario in _NEED_SIMULATED_SERVERS:
        raise BadPlanError(f"{scenario} needs {_NEED_SIMULATED_SERVERS[scenario]}, so it cannot run on real servers")
    if not has_programs and not any(isinstance(each, AddStream | Send | Ask | Meddle) for each in plan.clients or ()):
        raise BadPlanError("the plan creates no stream that real servers could be tested with; add `add_stream`")
    setup = plan.setup or Setup()
    if (servers := len(plan.server_names) + setup.leaf_nodes) > SERVERS_MAX:
        raise BadPlanError(f"the plan has {servers} servers, but at most {SERVERS_MAX} real servers can run")
    if setup.supercluster and len({site.region or site.name for site in setup.sites if site.servers}) <= 1:
        raise BadPlanError("a supercluster needs servers in two regions; add sites, or remove `supercluster`")


def adapt_plan_to_simulated_time(plan: Plan) -> tuple[Plan, list[NotPlayed]]:
    """Return a plan with ``real`` as nats-server plays it, and the steps that were dropped or replaced."""
    plan, omitted = _adapt_clients_and_setup(plan)
    setup = plan.setup or Setup()
    if setup.release == REFJS or setup.without:
        raise BadPlanError("--real runs only nats-server; choose one of its releases, and remove `without`")
    upgrades = [each for each in plan.faults if isinstance(each, f.Upgrade) and each.release == REFJS]
    instead = f"an upgrade to {describe_release(NEWEST)}"
    omitted += [NotPlayed(f.describe(each), "refjs cannot join a real cluster", instead) for each in upgrades]
    faults = tuple(replace(each, release=NEWEST) if each in upgrades else each for each in plan.faults)
    release = read_checkout_release(setup.checkout) if setup.checkout else setup.release or NEWEST
    return replace(plan, setup=replace(setup, release=release), faults=faults), omitted


def adapt_plan_to_real_time(plan: Plan, *, can_upgrade: bool) -> tuple[Plan, list[NotPlayed]]:
    """Return the plan to play on processes without root, and the steps that were dropped or replaced."""
    plan, omitted = _adapt_clients_and_setup(plan)
    faults: list[f.Fault] = []
    for fault in plan.faults:
        substitutes, reason, instead = _substitute_fault(fault, can_upgrade=can_upgrade)
        faults += substitutes
        if reason:
            omitted.append(NotPlayed(f.describe(fault), reason, instead))
    setup = plan.setup or Setup()
    if setup.disk_bytes_per_second:
        omitted.append(NotPlayed("the speed of the disks", _DISK))
    setup = replace(setup, real=False, step_us=0, disk_bytes_per_second=0, written_back_ms=0)
    return replace(plan, setup=setup, faults=tuple(faults)), omitted


def _adapt_clients_and_setup(plan: Plan) -> tuple[Plan, list[NotPlayed]]:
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
    faults = [each for each in plan.faults if clients.issuperset(each.named_clients())]
    omitted += [NotPlayed(f.describe(each), "its client does not run") for each in plan.faults if each not in faults]
    if setup.without_jetstream:
        omitted.append(NotPlayed("the servers without JetStream", "only simulated servers can lack it"))
    end_ms = max(plan.end_ms, plan.heal_ms + _RECOVERY_MS) if setup.quicker else plan.end_ms
    setup = replace(setup, quicker=0, snapshot_entries=0, snapshot_part=0, small_sizes=(), without_jetstream=0)
    return replace(plan, setup=setup, clients=tuple(actions), faults=tuple(faults), end_ms=end_ms), omitted


def replace_power_failure_with_kills(fault: f.Fault) -> tuple[f.Fault, ...]:
    """Return faults that stop the same servers at the same times, but lose no write."""
    match fault:
        case f.PowerFailure():
            return tuple(f.Kill(fault.at_ms, fault.lasting_ms, each) for each in fault.targets)
        case f.RollingRestart():
            return (replace(fault, power=False),)
        case f.Ambush(blow=f.Blow.POWER_FAILURE):
            return (replace(fault, blow=f.Blow.KILL, writes=0),)
        case _:
            return (fault,)


def _substitute_fault(fault: f.Fault, *, can_upgrade: bool) -> tuple[tuple[f.Fault, ...], str, str]:
    """Return the faults to play for ``fault`` and, if they differ from it, the reason and their description."""
    match fault:
        case f.PowerFailure():
            return replace_power_failure_with_kills(fault), _UNSYNCED, "a kill"
        case f.RollingRestart(power=True):
            return replace_power_failure_with_kills(fault), _UNSYNCED, "a rolling restart"
        case f.Upgrade() if not can_upgrade:
            restart = f.RollingRestart(fault.at_ms, fault.lasting_ms, fault.targets, fault.down_ms)
            return (restart,), "--upgrade-to was not given", "a rolling restart"
        case f.Ambush(blow=f.Blow.POWER_FAILURE) if fault.cue in VISIBLE_CUES:
            return replace_power_failure_with_kills(fault), _UNSYNCED, "a kill"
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
