"""Scenarios that run a Raft group without JetStream under kills, power failures, pauses, partitions and packet loss.

The checkers verify that the Raft group never loses or reorders acknowledged entries, and that the servers' logs never
diverge.
"""

import dataclasses
from functools import partial
from typing import Final

from msgspec.structs import replace

from refjs.core.raft.config import RaftConfig, RaftRules
from refjs.core.raft.durable_state import NOBODY
from refjs.core.types.rng import Rng
from refjs.core.types.units import MILLISECOND
from sim.deployments.raft_group import RaftGroup
from sim.deployments.raft_steps import RaftSteps
from sim.faults import (
    Ambush,
    BadWeather,
    BitFlips,
    Blow,
    Bridge,
    Clog,
    Cue,
    Fault,
    Kill,
    LostDisk,
    Partition,
    Pause,
    PowerFailure,
    Reshape,
    SlowDisk,
    SlowLinks,
    StepDown,
)
from sim.histories.history import History
from sim.plans.actions import Action, appending
from sim.plans.plan import Plan
from sim.scenarios.chaos_plan import generate_chaos_plan
from sim.scenarios.exemptions import SHORT_RUN, properties_except
from sim.scenarios.field_generator import (
    Scope,
    generate_fault_or_action,
    random_log_uniform,
    repeat_recent_fault,
    time_soon_after_fault,
)
from sim.scenarios.plan_generator import is_feasible_and_survivable, with_event_triggered_fault, with_flapping_partition
from sim.scenarios.scenario import Scenario
from sim.world.choices import pick_one
from sim.world.network import Network
from sim.world.setup import Setup
from sim.world.world import World

_ELECTION_MS: Final = 200
"""The minimum election timeout."""
_BEGIN_MS: Final = 4 * _ELECTION_MS
_HEAL_MS: Final = 6_000
_END_MS: Final = 20_000
_FAULTS_MAX: Final = 16
_OFTEN: Final[tuple[type[Fault], ...]] = (Kill, Partition, PowerFailure, SlowDisk, SlowLinks, LostDisk, BadWeather)
_KINDS: Final[tuple[type[Fault], ...]] = (
    *_OFTEN,
    *_OFTEN,
    Partition,
    BitFlips,
    BitFlips,
    Bridge,
    Clog,
    Pause,
    Reshape,
    Reshape,
    StepDown,
)


def raft_group(rules: RaftRules | None = None, *, name: str = "raft_group") -> Scenario:
    """Return the scenario for a Raft group without JetStream.

    ``rules`` makes the servers deliberately deviate from the Raft protocol.
    """
    return Scenario(
        name=name,
        question="A bare Raft group runs under many overlapping faults. Does it keep every acknowledged entry?",
        deploy=partial(RaftGroup, rules=rules),
        plan=generate_chaos_plan,
        clients=appending(publishers=2),
    )


def raft_steps() -> Scenario:
    """Return the scenario that replays a model checker counterexample, one server step at a time."""
    return Scenario(
        name="raft_steps",
        question="Raft servers execute the exact steps in the plan. Do Raft's safety properties hold?",
        deploy=RaftSteps,
        plan=lambda _rng, _servers: Plan(1_000, 10_000),
        clients=(),
        properties=tuple(f"R{number}" for number in range(1, 10)),
    )


def raft_fuzz() -> Scenario:
    """Return the scenario that fuzzes Raft with limits so small that a short log needs a multi-part snapshot."""
    usual = raft_group()
    return dataclasses.replace(
        usual,
        name="raft_fuzz",
        question="A bare Raft group runs with random settings and back-to-back faults. Do all properties hold?",
        deploy=_deploy_with_random_config,
        plan=_generate_plan,
        properties=properties_except(SHORT_RUN),
    )


def _deploy_with_random_config(
    world: World, network: Network, history: History, setup: Setup, actions: tuple[Action, ...]
) -> RaftGroup:
    """Build a Raft group with a random configuration, which may disable pre-vote or make split votes likely."""
    rng, election = world.stream("tuning"), _ELECTION_MS * MILLISECOND
    careful = rng.below(2) == 0
    tuning = RaftConfig(
        NOBODY,
        (),
        election_min=election,
        election_max=election + election // pick_one(rng, (1, 1, 8)),
        heartbeat=election // 4,
        quorum_check=election * pick_one(rng, (3, 10)),
        transfer_timeout=election // 2,
        prevote=careful,
        sticky=careful,
        prompt_commit=rng.below(2) == 0,
        batch_entries=pick_one(rng, (1, 3, 256)),
        window=pick_one(rng, (1, 2, 8)),
        snapshot_part=pick_one(rng, (50, 200, 64 * 1024)),
        snapshot_window=pick_one(rng, (1, 4)),
        snapshot_beats=pick_one(rng, (2, 10)),
        retain_entries=pick_one(rng, (0, 3, 256)),
    )
    return RaftGroup(world, network, history, setup, actions, tuning=tuning)


def _generate_plan(rng: Rng, servers: tuple[str, ...]) -> Plan:
    """Generate faults of a few kinds, most of which start just after an earlier fault starts or ends."""
    del servers
    latency = pick_one(rng, (1, 5, 15)) * MILLISECOND
    setup = Setup(pick_one(rng, (3, 3, 5)), latency, snapshot_entries=pick_one(rng, (5, 20, 1_000)))
    clients = appending(publishers=pick_one(rng, (2, 4)), every_ms=pick_one(rng, (20, 50)), count=100)
    plan = Plan(_HEAL_MS, _END_MS, (), clients, setup)
    scope = Scope(setup.server_names, (), (), (), _BEGIN_MS, _HEAL_MS - 1)
    kinds = [pick_one(rng, _KINDS) for _ in range(rng.between(2, 6))]
    ambushes = pick_one(rng, (0, 1, 2, 3))
    for _ in range(ambushes):
        plan = with_event_triggered_fault(rng, plan, _BEGIN_MS)
    for _ in range(random_log_uniform(rng, _FAULTS_MAX) if ambushes else rng.between(4, _FAULTS_MAX)):
        kind = pick_one(rng, kinds)
        fault: Fault = generate_fault_or_action(
            rng, kind, scope, **_generate_fault_timing(rng, plan.faults), **_generate_network_disk_delays(rng, kind)
        )
        if plan.faults and rng.below(4) == 0:
            fault = repeat_recent_fault(rng, plan.faults)
        more = replace(plan, faults=(*plan.faults, fault))
        if fault.at_ms < _HEAL_MS and is_feasible_and_survivable(more):
            plan = more
    if rng.below(8) == 0:
        plan = replace(plan, faults=(*plan.faults, _generate_new_leader_isolation(rng)))
    return with_flapping_partition(rng, plan, _BEGIN_MS) if rng.below(4) == 0 else plan


def _generate_new_leader_isolation(rng: Rng) -> Ambush:
    """Generate a fault that isolates each new leader with unreplicated entries, forcing log truncations."""
    away, reign = rng.between(2 * _ELECTION_MS, 3 * _ELECTION_MS), rng.between(20, _ELECTION_MS)
    return Ambush(0, _HEAL_MS, Cue.WINS, Blow.PARTITION, down_ms=away, times=_FAULTS_MAX, late_ms=reign)


def _generate_network_disk_delays(rng: Rng, kind: type[Fault]) -> dict[str, int]:
    """Generate network and disk delays of up to three election timeouts, so messages arrive in a later term."""
    late = rng.between(_ELECTION_MS // 10, 3 * _ELECTION_MS)
    fields = {"delay_ms": late, "sync_ms": late, "jitter_us": late * 1_000}
    return {name: value for name, value in fields.items() if name in kind.__struct_fields__}


def _generate_fault_timing(rng: Rng, earlier: tuple[Fault, ...]) -> dict[str, int]:
    """Generate a fault's start time and duration. A fault is either very short or lasts several election timeouts."""
    timing = {
        "lasting_ms": pick_one(
            rng, (random_log_uniform(rng, _ELECTION_MS), rng.between(_ELECTION_MS, 8 * _ELECTION_MS))
        )
    }
    if earlier and rng.below(4):
        timing["at_ms"] = time_soon_after_fault(rng, earlier)
    return timing
