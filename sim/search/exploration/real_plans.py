"""Turns the plans of the ``fuzz`` scenario into plans for nats-server, whose timeouts cannot be shortened.

Every time of a plan is stretched. Streams and consumers get further settings from the generator of the conformance
suite, which reads the server's own field tables. A field that is added to the server is therefore drawn here too.
"""

from collections.abc import Iterator
from enum import Enum, auto
from itertools import count, cycle
from typing import Final

from msgspec.structs import asdict, replace

from refjs.conform.generator.draft import Draft, Option
from refjs.conform.generator.values import draw_fields
from refjs.conform.traces.api_levels import api_level_of_field_or_header
from refjs.core.api_json.consumer_requests import CONSUMER_CONFIG
from refjs.core.api_json.stream_config_request import STREAM_CONFIG
from refjs.core.types.release_behaviour import ReleaseBehaviour
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from refjs.support.release_names import NEWEST, build_api_profile, version_of
from sim import faults as f
from sim.clients.workload import stream_config_of
from sim.deployments.real.route_cues import VISIBLE_CUES
from sim.nats_server.builder import read_checkout_release
from sim.nats_server.disk import FILE_EVENTS
from sim.plans import actions as a
from sim.plans.conditions import RESTARTS
from sim.plans.plan import Plan
from sim.plans.server_choice import ServerChoice
from sim.scenarios.coincidences import with_timed_fault_pattern
from sim.scenarios.field_generator import Scope, generate_fault_or_action
from sim.scenarios.options import Config, consumer_config_if_accepted, stream_config_if_accepted
from sim.scenarios.plan_generator import BEGIN_MS, generate_complete_plan, plan_names_and_time_range
from sim.scenarios.playable import replace_power_failure_with_kills
from sim.scenarios.survivable_faults import assess_survivability
from sim.world.choices import pick_one
from sim.world.setup import Setup

_STRETCH: Final = 6
"""The factor that turns the generator's time for an election into that of nats-server."""
_HEAL_MAX_MS: Final = 45_000
_RECOVERY_MS: Final = 50_000
"""The time for two elections of the meta leader, two of a stream's leader, and the clients' retries."""
_FORMED_MS: Final = 3_000
"""The time by which a new cluster has usually elected its meta leader."""
_STOP_MS: Final = 400
"""The length of a clean stop, before it is stretched."""
_ODDS: Final = 0.3
"""The probability that a plan uses a setting from the field tables."""
_DURATIONS: Final = ("ack_wait", "priority_timeout", "backoff")
_EXPIRING: Final = frozenset({"max_age", "duplicate_window"})
"""Real replicas apply these limits by their own clocks, so they may differ without a bug."""
_NOT_FOR_STREAMS: Final = _EXPIRING | {
    # The plan's clients and faults depend on these settings.
    "name", "subjects", "retention", "num_replicas", "placement", "mirror", "sources", "allow_direct", "mirror_direct",
    "allow_rollup_hdrs", "allow_atomic", "max_consumers", "consumer_limits", "no_ack", "sealed", "deny_purge",
    # The checkers cannot predict what these settings store or refuse.
    "first_seq", "max_msg_size", "discard_new_per_subject", "subject_transform", "republish", "allow_msg_counter",
    "subject_delete_marker_ttl", "persist_mode", "pedantic",
}  # fmt: skip
_NOT_FOR_CONSUMERS: Final = frozenset({
    # The plan's clients depend on these settings.
    "name", "durable_name", "ack_policy", "ack_wait", "backoff", "max_deliver", "headers_only", "flow_control",
    "deliver_subject", "deliver_group", "idle_heartbeat", "max_batch", "max_bytes", "max_waiting", "rate_limit_bps",
    "priority_groups", "priority_policy", "priority_timeout", "filter_subject", "filter_subjects", "direct", "sourcing",
    # The checkers cannot predict what these settings deliver, or what a restart leaves of the consumer.
    "deliver_policy", "opt_start_seq", "opt_start_time", "replay_policy", "pause_until", "mem_storage", "num_replicas",
})  # fmt: skip
_DAMAGE: Final = (f.BitFlips, f.LostDisk, f.Truncation, f.StaleRestore, f.MisdirectedWrites)


class _Disks(Enum):
    """What a plan does to the disks. A loss after a power failure or after damage is common, and would hide others."""

    INTACT = auto()
    DAMAGED = auto()
    LOSE_POWER = auto()


def generate_real_plans(rng: Rng, server: ServerChoice, upgrade_to: str = "") -> Iterator[Plan]:
    """Yield plans for ``server`` that a correct cluster survives. Some upgrade servers, if ``upgrade_to`` is given."""
    release = read_checkout_release(server.checkout) if server.checkout else server.release or NEWEST
    behaviour = build_api_profile(min(release, upgrade_to or release, key=version_of))
    for disks in cycle((_Disks.INTACT, _Disks.DAMAGED, _Disks.INTACT, _Disks.LOSE_POWER)):
        plans = (_generate_plan(rng, behaviour, disks, upgrade_to) for _ in count())
        yield server.apply(next(plan for plan in plans if plan.faults and _is_survivable_on_any_server(plan)))


def _generate_plan(rng: Rng, profile: ReleaseBehaviour, disks: _Disks, upgrade_to: str) -> Plan:
    while True:
        plan = with_timed_fault_pattern(rng, generate_complete_plan(rng))
        servers, heal_ms = (plan.setup or Setup()).servers, _stretch_time(plan.heal_ms)
        actions = [each for each in plan.clients or () if not isinstance(each, a.Examination | a.Send)]
        if servers > 1 and heal_ms <= _HEAL_MAX_MS and all(_is_supported(each, profile) for each in actions):
            break
    scope, clients = plan_names_and_time_range(plan), a.client_names(tuple(actions))
    actions = [each for each in actions if not isinstance(each, a.Crash) or each.client in clients]
    faults = [each for each in plan.faults if _can_be_judged(each) and {*each.named_clients()} <= {*clients}]
    if disks is not _Disks.LOSE_POWER:
        faults = [substitute for each in faults for substitute in replace_power_failure_with_kills(each)]
    faults = [each for each in faults if not isinstance(each, _DAMAGE)]
    if disks is _Disks.DAMAGED:
        faults += _generate_damage(rng, scope)
    elif rng.below(4) == 0:  # A clean stop writes snapshots, and the generator seldom draws one.
        faults.append(generate_fault_or_action(rng, f.LameDuck, scope))
    if upgrade_to and rng.below(3) == 0:
        faults.append(generate_fault_or_action(rng, f.Upgrade, scope, release=upgrade_to, lasting_ms=1_500))
    draft = Draft(rng.below(1 << 32), 0, profile, {Option.BOUNDARIES: False, Option.TIME: False})
    stretched = _add_drawn_settings(draft, [_stretch_settings(_stretch_step(each)) for each in actions])
    latency_ns = pick_one(rng, (1, 5, 20)) * MILLISECOND  # A high latency widens the windows for races.
    sync_interval = pick_one(rng, ("", "10s", "always", "always") if disks is _Disks.LOSE_POWER else ("", "always"))
    setup = Setup(servers, latency_ns, tags=(plan.setup or Setup()).tags, sync_interval=sync_interval, real=True)
    steps = tuple(map(_stretch_step, faults)), stretched
    return Plan(heal_ms, heal_ms + _RECOVERY_MS, *steps, setup, "fuzz", rng.below(1 << 32))


def _generate_damage(rng: Rng, scope: Scope) -> list[f.Fault]:
    """Return damage to one server. Often a clean stop precedes it, after which the Raft log cannot repair a stream."""
    server, middle = pick_one(rng, scope.servers), (scope.from_ms + scope.until_ms) // 2
    stop = f.LameDuck(rng.between((scope.from_ms + middle) // 2, middle), _STOP_MS, server, _STOP_MS // 2)
    at_ms, down_ms = rng.between(middle + _STOP_MS, max(middle + _STOP_MS, scope.until_ms - 1)), rng.between(50, 500)
    files = pick_one(rng, (f.FileClass.STREAMS, f.FileClass.STREAMS, *f.FileClass))
    flips = f.BitFlips(at_ms, down_ms, server, files, rng.between(1, 3), last=not rng.below(6))
    damage = flips if rng.below(5) else f.LostDisk(at_ms, down_ms, server)
    return [stop, damage] if rng.below(4) else [damage]


def _can_be_judged(fault: f.Fault) -> bool:
    """Return whether nats-server supports a fault, and must keep all its data through it."""
    if isinstance(fault, f.Ambush):
        return fault.cue in (*VISIBLE_CUES, *FILE_EVENTS)
    return not isinstance(fault, f.Upgrade | f.Quota | f.Reconfigure)


def _is_survivable_on_any_server(plan: Plan) -> bool:
    """Count each removed peer as a lost disk, and each restart too if a stream is in memory.

    Damaged metadata counts as well, because nats-server then refuses to start.
    """
    actions = plan.clients or ()
    losses = [each.server for each in actions if isinstance(each, a.RemovePeer)]
    losses += [each.target for each in plan.faults if isinstance(each, f.BitFlips)]
    if any(isinstance(each, a.AddStream) and each.config.get("storage") == "memory" for each in actions):
        for fault in plan.faults:
            if isinstance(fault, RESTARTS):
                losses += fault.servers()
            elif isinstance(fault, f.Ambush) and fault.blow not in (f.Blow.PARTITION, f.Blow.PAUSE):
                return False
    worse = replace(plan, faults=(*plan.faults, *(f.LostDisk(0, 0, server) for server in losses)))
    return assess_survivability(worse, plan.setup or Setup()).survivable


def _is_supported(action: a.Action, profile: ReleaseBehaviour) -> bool:
    names = ["pause_until"] if isinstance(action, a.PauseConsumer) else list(getattr(action, "config", {}))
    if getattr(action, "config", {}).get("priority_policy") == "prioritized":
        names.append("priority")
    return all(api_level_of_field_or_header(name) <= profile.api_level for name in names)


def _stretch_time(at_ms: int) -> int:
    return _FORMED_MS + max(0, at_ms - BEGIN_MS) * _STRETCH


def _stretch_step[Timed: f.Fault | a.Action](step: Timed) -> Timed:
    times = {name: value * _STRETCH for name, value in asdict(step).items() if name.endswith("_ms")}
    return replace(step, **times | {"at_ms": _stretch_time(step.at_ms)})


def _stretch_settings(action: a.Action) -> a.Action:
    if not isinstance(action, a.AddStream | a.AddConsumer | a.Update):
        return action
    config = {name: value for name, value in action.config.items() if name not in _EXPIRING}
    for name in _DURATIONS:
        if isinstance(value := config.get(name), int):
            config[name] = value * _STRETCH
        elif isinstance(value, list):
            config[name] = [each * _STRETCH for each in value]
    return replace(action, config=config)


def _add_drawn_settings(draft: Draft, actions: list[a.Action]) -> tuple[a.Action, ...]:
    """Add drawn settings to each stream and consumer that is not a copy, unless a server would refuse them."""
    streams: dict[str, Config] = {}
    for index, action in enumerate(actions):
        if isinstance(action, a.AddStream) and not (action.mirror or action.sources):
            # A stream that is created again gets the same settings, because a retry may repeat either request.
            drawn: Config = {**draw_fields(draft, STREAM_CONFIG, _ODDS, without=_NOT_FOR_STREAMS)}
            varied = replace(action, config=streams.get(action.stream, drawn | action.config))
            if stream_config_if_accepted(stream_config_of(varied)) is not None:
                actions[index], streams[action.stream] = varied, varied.config
        elif isinstance(action, a.AddConsumer) and action.stream in streams:
            config = {**draw_fields(draft, CONSUMER_CONFIG, _ODDS, without=_NOT_FOR_CONSUMERS), **action.config}
            stream = stream_config_if_accepted({"name": action.stream} | streams[action.stream])
            whole = {"name": action.consumer, "durable_name": action.consumer, "ack_policy": "explicit"} | config
            if stream is not None and consumer_config_if_accepted(whole, stream) is not None:
                actions[index] = replace(action, config=config)
    return tuple(actions)
